/* A streaming JSON writer that works in a buffer supplied by the caller. */
#include "json.h"

#include <assert.h>
#include <string.h>

/* The buffer space that is always kept free for punctuation, a number or one escaped character. */
enum { SPARE_BYTES = 32 };

static inline bool make_room(struct json *json, size_t bytes)
{
    if (json->text.size - json->text.len >= bytes + SPARE_BYTES)
        return true;
    if (json->flush)
        json->flush(&json->text);
    return json->text.size - json->text.len >= bytes + SPARE_BYTES;
}

static inline void put(struct json *json, const char *bytes, size_t len)
{
    memcpy(json->text.data + json->text.len, bytes, len);
    json->text.len += len;
}

static void put_string(struct json *json, const char *string)
{
    static const char hex[] = "0123456789abcdef";
    put(json, "\"", 1);
    while (*string && make_room(json, 0)) {
        uint32_t code = 0;
        const size_t len = text_utf8_length(string, &code);
        if (len == 0)
            put(json, "\xef\xbf\xbd", 3);
        else if (text_is_control(code))
            put(json,
                (char[]){'\\', 'u', hex[code >> 12], hex[code >> 8 & 15], hex[code >> 4 & 15],
                         hex[code & 15]},
                6);
        else if (code == '"' || code == '\\')
            put(json, (char[]){'\\', *string}, 2);
        else
            put(json, string, len);
        string += len ? len : 1;
    }
    put(json, "\"", 1);
}

static void new_line(struct json *json)
{
    put(json, "\n", 1);
    for (unsigned i = 0; make_room(json, 0) && i < json->depth; i++)
        put(json, "  ", 2);
}

/* Writes the comma and the key, and makes room for a value of `bytes`. */
static inline void begin_value(struct json *json, const char *key, size_t bytes)
{
    json->text.data[json->text.len] = ',';
    json->text.len += json->has_members;
    json->has_members = true;
    if (json->indents) {
        if (json->depth)
            new_line(json);
        if (key) {
            put_string(json, key);
            put(json, ": ", 2);
        }
        key = NULL;
    }
    const size_t len = key ? strlen(key) : 0;
    const bool fits = make_room(json, len + bytes);
    assert(fits);
    if (key) {
        put(json, "\"", 1);
        put(json, key, len);
        put(json, "\":", 2);
    }
}

void json_open(struct json *json, const char *key, char bracket)
{
    json_literal(json, key, (char[]){bracket, 0});
    json->depth++;
    json->has_members = false;
}

void json_close(struct json *json, char bracket)
{
    assert(json->depth > 0);
    json->depth--;
    if (json->indents && json->has_members)
        new_line(json);
    json->has_members = true;
    text_add(&json->text, (struct span){(char[]){bracket, '\n'}, json->depth ? 1 : 2});
    if (json->flush)
        json->flush(&json->text);
}

void json_literal(struct json *json, const char *key, const char *value)
{
    const size_t len = strlen(value);
    begin_value(json, key, len);
    put(json, value, len);
}

void json_number(struct json *json, const char *key, uint64_t number)
{
    begin_value(json, key, 0);
    text_number(&json->text, number);
}

void json_string(struct json *json, const char *key, const char *value)
{
    begin_value(json, key, 0);
    put_string(json, value);
}

void json_name(struct json *json, const char *key, struct span name)
{
    if (!name.len)
        return;
    begin_value(json, key, 5 * name.len);
    char *end = json->text.data + json->text.len;
    *end++ = '"';
    for (size_t i = 0; i < name.len; i++) {
        const unsigned char byte = (unsigned char)name.data[i];
        if (byte <= ' ' || byte >= 0x7f || byte == '\\') {
            const char escape[] = {'\\', '\\', (char)('0' + (byte >> 6)),
                                   (char)('0' + (byte >> 3 & 7)), (char)('0' + (byte & 7))};
            end = (char *)memcpy(end, escape, sizeof escape) + sizeof escape;
            continue;
        }
        if (byte == '"')
            *end++ = '\\';
        *end++ = (char)byte;
    }
    *end++ = '"';
    json->text.len = (size_t)(end - json->text.data);
}

void json_word(struct json *json, const char *key, const char *name)
{
    json_name(json, key, (struct span){name, name ? strlen(name) : 0});
}

void json_positive(struct json *json, const char *key, int64_t number)
{
    if (number > 0)
        json_number(json, key, (uint64_t)number);
}
