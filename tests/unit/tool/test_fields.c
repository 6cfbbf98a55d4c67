/* The tool reads lines of words `key=value`, and refuses those that are damaged. */
#include <stdio.h>
#include <string.h>

#include "client-tools/base/fields.h"
#include "tests/lib/tap.h"

static bool parses_words(size_t count)
{
    struct fields fields;
    char line[1024] = "k0=1";

    for (size_t i = 1; i < count; i++)
        snprintf(line + strlen(line), sizeof line - strlen(line), " k%zu=1", i);
    return fields_parse(line, &fields);
}

int main(void)
{
    static const char *const damaged[] = {"",
                                          "kind",
                                          "=job",
                                          "a=1  b=2",
                                          "a=1 a=2",
                                          "a=\\0",
                                          "a=\\000",
                                          "a=\\400",
                                          "a=\033",
                                          "a=1\nb=2",
                                          "a23456789012345678901234567890123=1"};
    char line[80] = "kind=job path=/a\\040b=\\134101 uid=1000 reason= big=99999999999999999999\n";
    struct fields fields;
    uint64_t number = 0;

    tap_ok(fields_parse(line, &fields) && fields.count == 5, "a line has its five words");
    tap_ok(fields_has(&fields, "path", "/a b=\\101"), "a value is decoded, and only once");
    tap_ok(fields_has(&fields, "reason", "") && !fields_has(&fields, "zone", ""),
           "an empty value differs from an absent one");
    tap_ok(fields_number(&fields, "uid", &number) && !fields_number(&fields, "big", &number) &&
               !fields_number(&fields, "kind", &number) && number == 1000,
           "only a number that fits is a number");
    for (size_t i = 0; i < sizeof damaged / sizeof *damaged; i++) {
        snprintf(line, sizeof line, "%s", damaged[i]);
        tap_ok(!fields_parse(line, &fields), "damaged line %zu is refused", i);
    }
    tap_ok(parses_words(FIELDS_MAX) && !parses_words(FIELDS_MAX + 1), "too many words are refused");
    return tap_done();
}
