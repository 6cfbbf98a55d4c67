/* Formats and parses numbers, durations, escaped names and UTF-8. */
#include "text.h"

#include <string.h>

void text_add(struct text *text, struct span span)
{
    size_t room = text->size - text->len;
    size_t len = span.len < room ? span.len : room;
    if (len)
        memcpy(text->data + text->len, span.data, len);
    text->len += len;
}

bool text_equals(struct span span, const char *string)
{
    return strlen(string) == span.len && (!span.len || memcmp(span.data, string, span.len) == 0);
}

void text_string(struct text *text, const char *string)
{
    text_add(text, (struct span){string, strlen(string)});
}

/* Writes `number` in decimal. It produces two digits per division for speed, since every logged
 * event contains several numbers. */
char *text_put_number(char *to, uint64_t number)
{
    static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                                "25262728293031323334353637383940414243444546474849"
                                "50515253545556575859606162636465666768697071727374"
                                "75767778798081828384858687888990919293949596979899";
    size_t len = 1;
    for (uint64_t least = 10; len < TEXT_NUMBER_BYTES && number >= least; least *= 10)
        len++;
    for (size_t at = len; at >= 2; at -= 2, number /= 100)
        memcpy(to + at - 2, pairs + 2 * (number % 100), 2);
    if (len % 2)
        *to = (char)('0' + number);
    return to + len;
}

void text_number(struct text *text, uint64_t number)
{
    char digits[TEXT_NUMBER_BYTES];
    text_add(text, (struct span){digits, (size_t)(text_put_number(digits, number) - digits)});
}

void text_next_number(struct text *text, uint64_t number)
{
    text_string(text, " ");
    text_number(text, number);
}

/* Appends the quotient `number` / `unit` in decimal. `unit` must be a power of ten. A whole number
 * is written without a fraction; otherwise all decimal places are written, including trailing
 * zeros. */
static void add_fraction(struct text *text, uint64_t number, uint32_t unit)
{
    text_number(text, number / unit);
    if (number % unit == 0)
        return;
    text_string(text, ".");
    for (uint32_t place = unit / 10; place; place /= 10)
        text_number(text, number / place % 10);
}

void text_seconds(struct text *text, uint64_t ms)
{
    add_fraction(text, ms, 1000);
}

void text_micros(struct text *text, uint64_t us)
{
    add_fraction(text, us, 1000000);
}

void text_field(struct text *text, struct span span)
{
    for (size_t i = 0; i < span.len; i++) {
        unsigned char byte = (unsigned char)span.data[i];
        if (byte > ' ' && byte < 0x7f && byte != '\\') {
            text_add(text, (struct span){span.data + i, 1});
        } else {
            char octal[4] = {'\\', (char)('0' + (byte >> 6)), (char)('0' + (byte >> 3 & 7)),
                             (char)('0' + (byte & 7))};
            text_add(text, (struct span){octal, sizeof octal});
        }
    }
}

static bool is_octal(char c)
{
    return c >= '0' && c <= '7';
}

unsigned char escaped_byte(const char *text)
{
    if (text[0] != '\\' || text[1] < '0' || text[1] > '3' || !is_octal(text[2]) ||
        !is_octal(text[3]))
        return 0;
    return (unsigned char)((text[1] - '0') * 64 + (text[2] - '0') * 8 + (text[3] - '0'));
}

void field_decode(char *field)
{
    char *out = field;

    while (*field != '\0') {
        const unsigned char byte = escaped_byte(field);
        *out++ = byte != 0 ? (char)byte : *field;
        field += byte != 0 ? 4 : 1;
    }
    *out = '\0';
}

bool text_parse_field(struct span field, struct text *text)
{
    for (size_t i = 0; i < field.len; i++) {
        unsigned byte = (unsigned char)field.data[i];
        if (byte <= ' ' || text->len == text->size)
            return false;
        if (byte == '\\') {
            byte = 0;
            for (int digits = 0; digits < 3; digits++) {
                if (++i == field.len || field.data[i] < '0' || field.data[i] > '7')
                    return false;
                byte = byte * 8 + (unsigned)(field.data[i] - '0');
            }
        }
        if (byte > UINT8_MAX)
            return false;
        text->data[text->len++] = (char)byte;
    }
    return true;
}

static bool is_space(char c)
{
    return c == ' ' || c == '\n' || c == '\t' || c == '\r';
}

struct span text_trim(struct span span)
{
    while (span.len && is_space(span.data[span.len - 1]))
        span.len--;
    while (span.len && is_space(*span.data)) {
        span.data++;
        span.len--;
    }
    return span;
}

bool text_parse_number(struct span span, uint64_t *ret_number)
{
    span = text_trim(span);
    if (!span.len)
        return false;
    uint64_t number = 0;
    for (size_t i = 0; i < span.len; i++) {
        unsigned digit = (unsigned)(span.data[i] - '0');
        if (digit > 9 || number > (UINT64_MAX - digit) / 10)
            return false;
        number = number * 10 + digit;
    }
    *ret_number = number;
    return true;
}

bool text_parse_decimal(struct span span, uint64_t *ret_thousandths)
{
    span = text_trim(span);
    const char *point = span.len ? memchr(span.data, '.', span.len) : NULL;
    struct span whole = {span.data, point ? (size_t)(point - span.data) : span.len};
    uint64_t number;
    uint64_t thousandths = 0;
    if (!text_parse_number(whole, &number) || number > UINT64_MAX / 1000 - 1)
        return false;
    if (point) {
        size_t digits = span.len - whole.len - 1;
        if (!digits || digits > 3 ||
            !text_parse_number((struct span){point + 1, digits}, &thousandths))
            return false;
        for (; digits < 3; digits++)
            thousandths *= 10;
    }
    *ret_thousandths = number * 1000 + thousandths;
    return true;
}

bool text_parse_duration(struct span span, uint64_t *ret_ms)
{
    static const struct {
        const char *name;
        uint64_t ms;
    } units[] = {
        {"ms", 1}, {"s", 1000}, {"m", 60 * 1000}, {"h", 3600 * 1000}, {"d", 24 * 3600 * 1000},
        {"", 1000}};
    const uint64_t ms_max = UINT64_C(100) * 366 * 24 * 3600 * 1000;
    span = text_trim(span);
    size_t i = 0;
    size_t len;
    /* The loop terminates, because the last unit is the empty string, which always matches. */
    while (len = strlen(units[i].name),
           span.len < len || memcmp(span.data + span.len - len, units[i].name, len) != 0)
        i++;
    uint64_t thousandths;
    if (!text_parse_decimal((struct span){span.data, span.len - len}, &thousandths) ||
        thousandths > ms_max || thousandths * units[i].ms % 1000 ||
        thousandths * units[i].ms / 1000 > ms_max)
        return false;
    *ret_ms = thousandths * units[i].ms / 1000;
    return true;
}

size_t text_utf8_length(const char *string, uint32_t *ret_character)
{
    const unsigned char *bytes = (const unsigned char *)string;
    static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
    size_t len = bytes[0] < 0x80             ? 1
                 : (bytes[0] & 0xe0) == 0xc0 ? 2
                 : (bytes[0] & 0xf0) == 0xe0 ? 3
                 : (bytes[0] & 0xf8) == 0xf0 ? 4
                                             : 0;
    if (len == 0)
        return 0;
    uint32_t character = len == 1 ? bytes[0] : bytes[0] & (0x7fu >> len);
    for (size_t i = 1; i < len; i++) {
        if ((bytes[i] & 0xc0) != 0x80)
            return 0;
        character = character << 6 | (bytes[i] & 0x3fu);
    }
    if (character < least[len] || character > 0x10ffff ||
        (character >= 0xd800 && character <= 0xdfff))
        return 0;
    *ret_character = character;
    return len;
}

bool text_is_control(uint32_t character)
{
    return character < ' ' || (character >= 0x7f && character <= 0x9f) ||
           (character >= 0x2028 && character <= 0x202e) ||
           (character >= 0x2066 && character <= 0x2069);
}

bool text_is_plain(struct span span)
{
    for (size_t at = 0; at < span.len;) {
        char bytes[4] = {0}; /* work on a copy, since the span need not be NUL-terminated */
        uint32_t character;
        memcpy(bytes, span.data + at, span.len - at < sizeof bytes ? span.len - at : sizeof bytes);
        const size_t len = text_utf8_length(bytes, &character);
        if (!len || text_is_control(character))
            return false;
        at += len;
    }
    return true;
}

bool text_from_array(const char *array, size_t size, struct span *ret_text)
{
    const char *end = memchr(array, '\0', size);
    *ret_text = (struct span){array, end ? (size_t)(end - array) : 0};
    return end && text_is_plain(*ret_text);
}

bool text_begins_with_word(struct span line, const char *word, struct span *ret_rest)
{
    const size_t len = strlen(word);
    if (line.len <= len || memcmp(line.data, word, len) != 0 ||
        (line.data[len] != ' ' && line.data[len] != '\t'))
        return false;
    *ret_rest = (struct span){line.data + len, line.len - len};
    return true;
}
