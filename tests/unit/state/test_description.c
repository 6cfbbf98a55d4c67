/*
 * Tests every saved field that fs/state/saving/description.h lists: its largest value or length is
 * accepted, and anything larger is rejected. Fields that are 0 take no bytes and unknown fields are
 * skipped, so that a later format can add fields.
 */
#include <string.h>

#include "fs/state/saving/description.h"
#include "fs/wire/flat_codec.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

static const struct lock_table *table;
static struct saved saved;
static char record[LIMIT_SNAPSHOT_RECORD_BYTES];

static size_t encode_empty(enum snapshot_part part)
{
    saved_clear(part, &saved);
    return saved_encode(table, part, &saved, record);
}

/* Decodes a record with a single field. Its bytes, if it has any, are all `fill`. */
static bool decodes(enum snapshot_part part, uint32_t number, enum flat_wire wire, uint64_t value,
                    char fill)
{
    static char data[LIMIT_SNAPSHOT_RECORD_BYTES];
    uint32_t found = 0;
    encode_empty(part);
    memset(data, fill, sizeof data);
    char *start = record + (record[0] & 0x80 ? 2 : 1);
    const char *end = flat_put_field(start + 1, number, wire, value, data);
    end = flat_put_length(start, (size_t)(end - start) - 1);
    return saved_decode(table, (struct span){record, (size_t)(end - record)}, &found, &saved) &&
           found == part;
}

static bool keeps_to_its_range(enum snapshot_part part, const struct saved_field *field,
                               uint32_t number)
{
    const bool has_bytes = field->type >= SAVED_TEXT;
    const enum flat_wire wire = has_bytes ? FLAT_BYTES : FLAT_VARINT;
    if (decodes(part, number, has_bytes ? FLAT_VARINT : FLAT_BYTES, 1, 'x'))
        return false;
    if (field->type == SAVED_GROUP || field->type == SAVED_LIST)
        return !decodes(part, number, wire, 1, 'x');
    if (field->type == SAVED_REFERENCE)
        return !decodes(part, number, wire, 4711, 0);
    if (field->type == SAVED_TEXT && decodes(part, number, wire, 1, '\0'))
        return false;
    if (field->max != UINT64_MAX && decodes(part, number, wire, field->max + 1, 'x'))
        return false;
    return decodes(part, number, wire, field->max, 'x') &&
           (field->type > SAVED_WORD ||
            flat_load((const char *)&saved + field->offset, field->size) == field->max);
}

int main(void)
{
    struct table_fixture *fixture = table_fixture_open();
    table = fixture->table;
    for (enum snapshot_part part = 0; part < PARTS; part++) {
        const struct saved_fields fields = saved_fields_of(part);
        uint32_t number = 1;
        uint32_t wrong = 0;
        for (const struct saved_field *field = fields.begin; field < fields.end; field++, number++)
            if (!keeps_to_its_range(part, field, number))
                wrong = number;
        tap_equal(wrong, 0, "part %d: no member accepts a value outside its range", (int)part);
        tap_ok(decodes(part, number, FLAT_VARINT, 1, 0), "part %d: an unknown field is skipped",
               (int)part);
    }
    tap_equal(encode_empty(PART_LOCKS), 2, "members that are 0 or empty take no bytes");
    tap_ok(!decodes(PART_RESULTS, 8, FLAT_VARINT, 2, 0), "a bool cannot be 2");
    table_fixture_close(fixture);
    return tap_done();
}
