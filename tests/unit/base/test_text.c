/* Tests the parsers of durations and other values that users type, with valid and invalid input. */
#include <string.h>

#include "fs/base/text.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

static void test_durations(void)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } rows[] = {
        {"0", 0},
        {"10", 10000},
        {"2.5", 2500},
        {" 7\n", 7000},
        {"500ms", 500},
        {"10s", 10000},
        {"0.001s", 1},
        {"1.5m", 90000},
        {"2h", 7200000},
        {"1d", 86400000},
        {"0.5d", 43200000},
        {"2.000ms", 2},
        {"36600d", UINT64_C(3162240000000)},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        uint64_t ms = 0;
        tap_ok(text_parse_duration(span_of(rows[i].text), &ms) && ms == rows[i].ms,
               "'%s' is %llu ms", i == 3 ? "7 in white space" : rows[i].text,
               (unsigned long long)rows[i].ms);
    }
}

static void test_no_durations(void)
{
    static const char *const texts[] = {
        "",
        " ",
        "s",
        "ms",
        ".5",
        "1.",
        "1.s",
        "1.2345",
        "-1",
        "+1",
        "1e3",
        "0x1",
        "10 min",
        "10S",
        "1h30m",
        "0.5ms",
        "36601d",
        "1,5",
        "1..5",
        "99999999999999999999",
        "18446744073709551615h",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        uint64_t ms = 7;
        tap_ok(!text_parse_duration(span_of(texts[i]), &ms) && ms == 7, "'%s' is no duration",
               texts[i]);
    }
}

static void test_plain_texts(void)
{
    static const struct {
        const char *what;
        char array[8];
        bool plain;
    } rows[] = {
        {"an empty text", "", true},
        {"blanks and a backslash", "a \\ b", true},
        {"characters of two and four bytes", "\303\244\360\237\224\222", true},
        {"a text without a NUL", {'1', '2', '3', '4', '5', '6', '7', '8'}, false},
        {"a newline", "a\n", false},
        {"an escape", "\033[2J", false},
        {"DEL", "\177", false},
        {"CSI as UTF-8", "\302\233", false},
        {"CSI as one byte", "\233", false},
        {"an overlong escape", "\300\233", false},
        {"half a character", "a\342\202", false},
        {"a line separator", "\342\200\250", false},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct span text;
        tap_ok(text_from_array(rows[i].array, sizeof rows[i].array, &text) == rows[i].plain,
               "%s: %s", rows[i].what, rows[i].plain ? "plain" : "refused");
    }
    tap_ok(!text_is_plain((struct span){"\303\244", 1}), "nothing behind a span is read");
}

int main(void)
{
    test_plain_texts();
    test_durations();
    test_no_durations();
    return tap_done();
}
