/*
 * Access to the fields of one line of a control file. A line is either a flat JSON object or a row
 * of space-separated columns.
 */
#ifndef FIELDS_H
#define FIELDS_H

#include "fs/base/text.h"

/* An object with more than FIELDS_MAX members is treated as damaged. */
enum { FIELDS_MAX = 64, FIELD_KEY_MAX = 32 };

struct fields {
    size_t count;
    struct field {
        const char *key;
        const char *value; /* already decoded, so it may contain any byte except NUL */
        bool is_number;    /* `value` is the text of a JSON integer */
    } fields[FIELDS_MAX];
};

/* The value of `key`, or `absent` if the line has none. */
const char *fields_text(const struct fields *fields, const char *key, const char *absent);
/* Whether `key` has this value. */
bool fields_has(const struct fields *fields, const char *key, const char *value);
/* Returns the numeric value of `key`, or 0 if it is absent or not a number. */
uint64_t fields_value(const struct fields *fields, const char *key);
/* Parses the value of `key` as a decimal number. Returns false, and leaves `*ret_number` unchanged,
 * if the key is absent or its value is not such a number. */
bool fields_number(const struct fields *fields, const char *key, uint64_t *ret_number);

/* The position of `word` in a list such as "off on all", counted from 1, or 0 if it is not there.
 * It turns a word into an enum that has the same order. */
int word_position(const char *word, const char *words);
/* The number of newlines in `text`, plus one. */
size_t count_lines(const char *text);
/* Consumes the next line of `*text`, and splits it in place into `count` columns. Missing columns
 * are set to "-". Returns false at the end of the text. */
bool columns_take_line(char **text, const char *ret_columns[], size_t count);

/* Copies `field` into a buffer of `size` bytes, decodes its octal escapes, and returns the
 * buffer. */
char *field_copy_decoded(char *ret_copy, size_t size, const char *field);
/* Decodes in place only those octal escapes that stand for printable characters, so that the field
 * is readable but still safe to print. */
void field_make_readable(char *field);
/* The length in bytes of the first character of `text`. It is 0 for a backslash or a control
 * character, which must be shown as \ooo. */
size_t printable_length(const char *text);

#endif
