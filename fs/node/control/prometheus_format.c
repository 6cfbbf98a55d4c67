/* Formats samples and labels in the Prometheus text format. */
#include <string.h>

#include "control.h"

void control__begin_sample(struct text *text, const char *type, const char *name, const char *help,
                           const char *labels)
{
    const char *const head[] = {"# HELP ", name, " ", help, "\n# TYPE ", name, " ", type, "\n"};
    for (size_t i = 0; help && i < sizeof head / sizeof head[0]; i++)
        text_string(text, head[i]);
    text_string(text, name);
    if (labels) {
        text_string(text, "{");
        text_string(text, labels);
        text_string(text, "}");
    }
    text_string(text, " ");
}

void control__add_sample(struct text *text, const char *type, const char *name, const char *help,
                         const char *labels, uint64_t value)
{
    control__begin_sample(text, type, name, help, labels);
    text_number(text, value);
    text_string(text, "\n");
}

/* Prometheus rejects a whole scrape if a single byte is invalid UTF-8. Such bytes, control
 * characters and backslashes are therefore written as a backslash and three octal digits. */
bool control__add_label_value(struct text *text, struct span value, size_t room)
{
    const size_t end = text->len + room;
    for (size_t at = 0; at < value.len;) {
        char next[5] = "";
        uint32_t character = 0;
        memcpy(next, value.data + at, value.len - at < 4 ? value.len - at : 4);
        const size_t len = text_utf8_length(next, &character);
        const bool is_plain = len && !text_is_control(character) && character != '\\';
        if (text->len + sizeof "\\\\ooo" > end)
            return false;
        if (!is_plain || character == '"')
            text_string(text, "\\");
        if (is_plain)
            text_add(text, (struct span){next, len});
        else
            text_field(text, (struct span){next, 1});
        at += is_plain ? len : 1;
    }
    return true;
}
