/* Command lines as tables. See syntax.h. */
#include "syntax.h"

#include <assert.h>
#include <getopt.h>
#include <stdio.h>
#include <string.h>

#include "tool.h"

#define HELP_COLUMNS 80
#define FIRST_CODE   (UCHAR_MAX + 1) /* getopt_long() returns this for the name of the first row */

bool option_take_flag(const char *option, const char *value, void *target)
{
    (void)option, (void)value;
    *(bool *)target = true;
    return true;
}

bool option_take_string(const char *option, const char *value, void *target)
{
    (void)option;
    *(const char **)target = value;
    return true;
}

bool option_take_duration(const char *option, const char *value, void *target)
{
    return parse_duration(option, value, target);
}

bool option_refuse(const char *option, const char *value, const char *why)
{
    tell("%s: '%.80s' %s", option, value, why);
    return false;
}

bool option_apply(const struct option_row *row, const char *value, void *target)
{
    char option[64] = {'-', row->letter};

    if (row->name != NULL)
        snprintf(option, sizeof option, "--%s", row->name);
    return row->take == NULL || row->take(option, value, (char *)target + row->offset);
}

static int count_options(const struct syntax *syntax)
{
    const struct option_row *rows = syntax->options;
    int count = 0;

    while (rows != NULL && (rows[count].name != NULL || rows[count].letter != 0))
        count++;
    assert(count <= SYNTAX_OPTIONS_MAX);
    return count;
}

const struct option_row *syntax_find(const struct syntax *syntax, const char *option)
{
    for (int i = 0; i < count_options(syntax) && option[0] == '-' && option[1] != '\0'; i++) {
        const struct option_row *row = &syntax->options[i];
        if (option[1] == '-' ? row->name != NULL && strcmp(option + 2, row->name) == 0
                             : option[1] == row->letter && option[2] == '\0')
            return row;
    }
    return NULL;
}

/* Writes the left column of --help, such as "  -w, --timeout TIME", and returns its length. */
static int spell(const struct option_row *row, char *ret_text, size_t size)
{
    const char letter[] = {'-', row->letter, '\0'};
    const bool has_letter = row->letter != 0, has_name = row->name != NULL;

    return snprintf(ret_text, size, "  %s%s%s%s%s", has_letter ? letter : "  ",
                    has_name ? (has_letter ? ", --" : "  --") : "", has_name ? row->name : "",
                    row->value != NULL ? " " : "", row->value != NULL ? row->value : "");
}

static void print_option(const struct option_row *row, int indent)
{
    const size_t room = (size_t)(HELP_COLUMNS - indent);
    char left[HELP_COLUMNS];

    spell(row, left, sizeof left);
    for (const char *text = row->help; *text != '\0'; text += strspn(text, " ")) {
        const char *blank = strlen(text) > room ? memrchr(text, ' ', room + 1) : NULL;
        const size_t length = blank != NULL ? (size_t)(blank - text) : strlen(text);
        printf("%-*s%.*s\n", indent, left, (int)length, text);
        left[0] = '\0';
        text += length;
    }
}

static int print_help(const struct syntax *syntax)
{
    const int count = count_options(syntax);
    int widest = 0;

    for (int i = 0; i < count; i++) {
        const int width = spell(&syntax->options[i], NULL, 0);
        if (syntax->options[i].help != NULL && width > widest)
            widest = width;
    }
    printf("%s%s", syntax->usage, widest > 0 ? "\n" : "");
    for (int i = 0; i < count; i++) {
        if (syntax->options[i].help != NULL)
            print_option(&syntax->options[i], widest + 2);
    }
    printf("\n%s", syntax->notes);
    return finish_output();
}

int syntax_parse(const struct syntax *syntax, int argc, char *argv[], void *target)
{
    struct option names[SYNTAX_OPTIONS_MAX + 2] = {{"help", no_argument, NULL, 'h'}};
    char letters[2 * SYNTAX_OPTIONS_MAX + 3] = "+h";
    size_t name_count = 1, letter_count = 2;
    int code;

    for (int i = 0; i < count_options(syntax); i++) {
        const struct option_row *row = &syntax->options[i];
        if (row->name != NULL)
            names[name_count++] = (struct option){
                row->name, row->value ? required_argument : no_argument, NULL, FIRST_CODE + i};
        if (row->letter != 0)
            letters[letter_count++] = row->letter;
        if (row->letter != 0 && row->value != NULL)
            letters[letter_count++] = ':';
    }
    while ((code = getopt_long(argc, argv, syntax->options_come_first ? letters : letters + 1,
                               names, NULL)) != -1) {
        if (code == 'h')
            return print_help(syntax);
        const struct option_row *row = code >= FIRST_CODE
                                           ? &syntax->options[code - FIRST_CODE]
                                           : syntax_find(syntax, (char[]){'-', (char)code, '\0'});
        if (row == NULL || !option_apply(row, row->value != NULL ? optarg : NULL, target))
            return usage_error(argv[0]);
    }
    return -1;
}
