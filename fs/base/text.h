/* Formats and parses numbers, durations and escaped names, without stdio or allocation. */
#ifndef FS_BASE_TEXT_H
#define FS_BASE_TEXT_H

#include <stdbool.h>
#include <stdint.h>

#include "span.h"

/* An output buffer of `size` bytes, of which `len` are used. Whatever does not fit is dropped. No
 * NUL is appended. */
struct text {
    char *data;
    size_t size;
    size_t len;
};

void text_add(struct text *text, struct span span);
void text_string(struct text *text, const char *string);
void text_number(struct text *text, uint64_t number);

/* Adds a space and a number, as the next field of a line. */
void text_next_number(struct text *text, uint64_t number);

/* Writes a number to a buffer that has room for TEXT_NUMBER_BYTES. Returns the end of the digits.
 */
enum { TEXT_NUMBER_BYTES = 20 };
char *text_put_number(char *to, uint64_t number);

/* Returns the plural suffix for a noun that follows `count`: "s", or "" for 1. */
static inline const char *text_plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* Appends milliseconds as seconds, such as "2" or "2.500". */
void text_seconds(struct text *text, uint64_t ms);

/* Appends microseconds as seconds, such as "2" or "2.000500". */
void text_micros(struct text *text, uint64_t us);

/* Adds a name as one field of a line. Space, backslash and whatever is not printable ASCII become a
 * backslash and three octal digits, as in /proc/self/mountinfo. */
void text_field(struct text *text, struct span span);
/* Decodes a field written by text_field(), and appends it to `text`. Returns false if the field is
 * malformed or does not fit. */
bool text_parse_field(struct span field, struct text *text);
/* If `text` begins with an octal escape such as \040, returns the byte that it encodes. Otherwise
 * returns 0. */
unsigned char escaped_byte(const char *text);
/* Decodes the octal escapes in `field` in place. Other characters are unchanged. */
void field_decode(char *field);

/* Decodes the first UTF-8 character of `string`, and returns its length in bytes. Returns 0 for
 * invalid UTF-8, including overlong forms, surrogates and values above U+10FFFF. */
size_t text_utf8_length(const char *string, uint32_t *ret_character);

/* These accept only ASCII. Unlike those of <ctype.h>, their results do not depend on the locale, so
 * all nodes agree on them. */
static inline bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static inline bool is_letter(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

/* Whether a character can move the cursor, control a terminal, or reorder the text around it. */
bool text_is_control(uint32_t character);

/* Whether `span` is valid UTF-8 without control characters, as all strings in lockfs.h must be. */
bool text_is_plain(struct span span);

/* Extracts the string from a char array of `size` bytes. Returns false unless it is NUL-terminated
 * and passes text_is_plain(). */
bool text_from_array(const char *array, size_t size, struct span *ret_text);

/* Whether a span has the same bytes as a string. */
bool text_equals(struct span span, const char *string);

/* Whether `line` begins with `word` followed by a space or tab. If so, `*ret_rest` is everything
 * after the word. */
bool text_begins_with_word(struct span line, const char *word, struct span *ret_rest);

/* Returns the span without white space at its ends. */
struct span text_trim(struct span span);

/* Parses a duration such as 500ms, 10s, 2.5m, 2h or 1d. The default unit is seconds. Returns false
 * if the text is malformed, is not a whole number of milliseconds, or exceeds a hundred years. */
bool text_parse_duration(struct span span, uint64_t *ret_ms);

/* Parses a number with up to three decimal places. For example, "2.5" yields 2500. */
bool text_parse_decimal(struct span span, uint64_t *ret_thousandths);

/* Parses an unsigned decimal integer, which may be surrounded by white space. Returns false for
 * anything else. */
bool text_parse_number(struct span span, uint64_t *ret_number);

#endif
