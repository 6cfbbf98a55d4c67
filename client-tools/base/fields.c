/* Looks up and decodes the fields of a line from a control file. */
#include "fields.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

char *field_copy_decoded(char *ret_copy, size_t size, const char *field)
{
    snprintf(ret_copy, size, "%s", field);
    field_decode(ret_copy);
    return ret_copy;
}

/* Whether it is safe to print UTF-8. A terminal with another character set may interpret its bytes
 * as control characters. Only the locale's name is checked, because the locale may not be
 * installed. */
static bool output_takes_utf8(void)
{
    static const char *const variables[] = {"LC_ALL", "LC_CTYPE", "LANG"};
    const char *locale = "";

    for (size_t i = 0; i < sizeof variables / sizeof *variables && locale[0] == '\0'; i++) {
        const char *value = getenv(variables[i]);
        locale = value != NULL ? value : "";
    }
    return strcasestr(locale, "utf-8") != NULL || strcasestr(locale, "utf8") != NULL ||
           !(isatty(STDOUT_FILENO) || isatty(STDERR_FILENO));
}

size_t printable_length(const char *text)
{
    uint32_t character;
    const size_t length = text_utf8_length(text, &character);

    if (length == 0 || text_is_control(character) || character == '\\')
        return 0;
    return length == 1 || output_takes_utf8() ? length : 0;
}

void field_make_readable(char *field)
{
    char *out = field;

    while (*field != '\0') {
        char bytes[5] = "";
        for (size_t i = 0; i < 4 && escaped_byte(field + 4 * i) != 0; i++)
            bytes[i] = (char)escaped_byte(field + 4 * i);
        const size_t length = printable_length(bytes);
        if (length == 0)
            *out++ = *field++;
        out = mempcpy(out, bytes, length);
        field += 4 * length;
    }
    *out = '\0';
}

const char *fields_text(const struct fields *fields, const char *key, const char *absent)
{
    for (size_t i = 0; i < fields->count; i++) {
        if (strcmp(fields->fields[i].key, key) == 0)
            return fields->fields[i].value;
    }
    return absent;
}

bool fields_has(const struct fields *fields, const char *key, const char *value)
{
    const char *found = fields_text(fields, key, NULL);

    return found != NULL && strcmp(found, value) == 0;
}

bool fields_number(const struct fields *fields, const char *key, uint64_t *ret_number)
{
    const char *value = fields_text(fields, key, "");

    return text_parse_number((struct span){value, strlen(value)}, ret_number);
}

uint64_t fields_value(const struct fields *fields, const char *key)
{
    uint64_t number = 0;

    fields_number(fields, key, &number);
    return number;
}

int word_position(const char *word, const char *words)
{
    for (int position = 1; *words != '\0'; position++) {
        const size_t length = strcspn(words, " ");
        if (strlen(word) == length && strncmp(word, words, length) == 0)
            return position;
        words += length + (words[length] == ' ');
    }
    return 0;
}

size_t count_lines(const char *text)
{
    size_t lines = 1;

    for (; *text != '\0'; text++)
        lines += *text == '\n';
    return lines;
}

bool columns_take_line(char **text, const char *ret_columns[], size_t count)
{
    char *line = strsep(text, "\n");

    if (line == NULL || *line == '\0')
        return false;
    for (size_t i = 0; i < count; i++)
        ret_columns[i] = line != NULL ? strsep(&line, " ") : "-";
    return true;
}
