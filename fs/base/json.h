/*
 * A streaming JSON writer that does not allocate memory. The caller opens and closes objects and
 * arrays, and the writer adds commas, quotes and indentation.
 */
#ifndef FS_BASE_JSON_H
#define FS_BASE_JSON_H

#include "text.h"

struct json {
    struct text text;
    /* Called to drain `text` when it is full and at the end. If this is NULL, all output must fit
     * into `text`, except that a final json_string() is truncated so that its object can still be
     * closed. */
    void (*flush)(struct text *text);
    bool indents; /* pretty-print; if false, the output is one line and keys are not escaped */
    bool has_members;
    unsigned depth;
};

/* Opens an object or an array, depending on whether `bracket` is '{' or '['. In all functions,
 * `key` is NULL for array elements and for the outermost value. Closing the outermost value appends
 * a newline. */
void json_open(struct json *json, const char *key, char bracket);
void json_close(struct json *json, char bracket);
/* Writes a value that is already valid JSON, such as true or null. */
void json_literal(struct json *json, const char *key, const char *value);
void json_number(struct json *json, const char *key, uint64_t number);
/* Writes a quoted string. Bytes that are not valid UTF-8 are replaced by U+FFFD. */
void json_string(struct json *json, const char *key, const char *value);

/* The following functions are for the daemon's control files. They omit the member if its value is
 * empty, NULL or not positive. A name may contain arbitrary bytes, which are preserved as octal
 * escapes, as in text_field(). The buffer must have room for five bytes per byte of the name. */
void json_name(struct json *json, const char *key, struct span name);
void json_word(struct json *json, const char *key, const char *name);
void json_positive(struct json *json, const char *key, int64_t number);

#endif
