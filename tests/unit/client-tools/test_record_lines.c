/*
 * Tests that the lockfs tool parses the daemon's JSON records without loss, and rejects damaged
 * ones.
 */
#include <stdio.h>
#include <string.h>

#include "client-tools/control/record_lines.h"
#include "fs/node/control/control.h"
#include "tests/lib/tap.h"

static bool parses_members(size_t count)
{
    struct fields fields;
    char line[1024] = "{";

    for (size_t i = 0; i < count; i++)
        snprintf(line + strlen(line), sizeof line - strlen(line), "\"k%zu\":1%s", i,
                 i + 1 < count ? "," : "}");
    return record_parse(line, &fields);
}

static void round_trip(void)
{
    static char line[LIMIT_CONTROL_LINE_BYTES];
    static char name[LIMIT_JOB_PATH_BYTES + 1];
    struct text text = {.data = line, .size = sizeof line - 1};
    struct json json = control__begin_json(&text, "job");
    struct fields fields;

    for (size_t i = 0; i < LIMIT_JOB_PATH_BYTES; i++)
        name[i] = (char)(1 + i % 255);
    json_word(&json, "path", name);
    json_word(&json, "reason", "\\101");
    json_number(&json, "token", UINT64_MAX - 1);
    control__end_json(&json, &text);
    tap_ok(record_parse(line, &fields) && fields.count == 4,
           "the tool reads what the daemon writes");
    tap_ok(fields_has(&fields, "path", name), "the longest name keeps all its bytes");
    tap_ok(fields_has(&fields, "reason", "\\101"), "a value is decoded only once");
    tap_ok(fields_value(&fields, "token") == UINT64_MAX - 1, "a token keeps its 64 bits");
}

int main(void)
{
    static const char *const damaged[] = {"",   "kind=job", "7",           "null",
                                          "[]", "{\"a\":1", "{\"a\":\"b}", "{\"a\"}"};
    char line[100] =
        "{\"a\":\"7\",\"b\":7,\"c\":\"\",\"d\":-1,\"e\":[1],\"f\":null,\"g\":1e99,\"h\":true}\n";
    struct fields fields;
    uint64_t number = 0;

    tap_ok(record_parse(line, &fields) && fields.count == 4, "members of other types are left out");
    tap_ok(!fields.fields[0].is_number && fields.fields[1].is_number,
           "a string of digits stays a string");
    tap_ok(fields_has(&fields, "c", "") && !fields_has(&fields, "zone", ""),
           "an empty value differs from an absent one");
    tap_ok(!fields_number(&fields, "d", &number), "a negative number is not taken for a large one");
    for (size_t i = 0; i < sizeof damaged / sizeof *damaged; i++) {
        snprintf(line, sizeof line, "%s", damaged[i]);
        tap_ok(!record_parse(line, &fields), "damaged line %zu is refused", i);
    }
    tap_ok(parses_members(FIELDS_MAX) && !parses_members(FIELDS_MAX + 1),
           "too many members are refused");
    round_trip();
    return tap_done();
}
