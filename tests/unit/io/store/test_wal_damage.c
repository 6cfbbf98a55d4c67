/*
 * Tests damage to the log on disk: a torn tail is cut off, and a log with damage in the middle is
 * refused.
 */
#include "fs/io/store/disk_format.h"
#include "tests/lib/tap.h"
#include "tests/lib/wal_inspect.h"
#include "tests/lib/wal_rig.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include <isa-l/crc.h>

#define LOG_1 RIG_DIRECTORY "/log-0000000000000001"
#define LOG_2 RIG_DIRECTORY "/log-0000000000000002"
#define LOG_3 RIG_DIRECTORY "/log-0000000000000003"

enum {
    SMALL_SEGMENT_BYTES = 32 << 10,
    FIRST = WAL__SEGMENT_HEADER_BYTES, /* where the first record of a segment is */
};

static uint64_t seed;

static void start(struct rig *rig, uint64_t segment_bytes)
{
    rig_init(rig, seed, segment_bytes);
    if (rig_open(rig))
        tap_ok(false, "the log opens: %s", rig->message);
}

/* The last point of each test. */
static void finish(struct rig *rig, const char *what)
{
    if (!tap_ok(rig->error[0] == '\0', "%s", what))
        tap_note("%s", rig->error);
    rig_free(rig);
}

/* A whole file, and back: what a test has done to it is undone. */
static char *save(struct rig *rig, const char *path, size_t size)
{
    char *bytes = malloc(size);
    assert(bytes);
    bool good = powerless_disk_peek(rig->disk, path, 0, bytes, size);
    assert(good);
    return bytes;
}

static void restore(struct rig *rig, const char *path, const char *bytes, size_t size)
{
    bool good = powerless_disk_poke(rig->disk, path, 0, bytes, size);
    assert(good);
}

/* A torn tail */

/* The number of whole records in the first `len` bytes of what was appended after record `from`. */
static size_t whole_records(const struct rig *rig, size_t from, size_t len)
{
    size_t whole = from;
    size_t bytes = 0;
    while (whole < rig->records_count) {
        bytes += wal__record_bytes(rig->records[whole].len);
        if (bytes > len)
            break;
        whole++;
    }
    return whole;
}

static size_t bytes_of(const struct rig *rig, size_t from, size_t to)
{
    size_t bytes = 0;
    for (size_t i = from; i < to; i++)
        bytes += wal__record_bytes(rig->records[i].len);
    return bytes;
}

/* Two batches: three records that were durable, five that are torn. */
static void test_torn_tail(void)
{
    enum { DURABLE = 3, TORN = 5 };
    struct rig rig;
    unsigned opened = 0;

    start(&rig, SMALL_SEGMENT_BYTES);
    rig_batch(&rig, DURABLE, 100);
    rig_batch(&rig, TORN, 333);
    struct rig_record records[DURABLE + TORN];
    memcpy(records, rig.records, sizeof records);
    uint64_t from = FIRST + bytes_of(&rig, 0, DURABLE);
    size_t len = bytes_of(&rig, DURABLE, DURABLE + TORN);
    rig_close(&rig);
    char *good = save(&rig, LOG_1, SMALL_SEGMENT_BYTES);
    char *torn = malloc(len);
    assert(torn);
    /* What is missing is at first zeros from some byte on, then one of the sectors, then garbage.
     */
    size_t first_sector = (size_t)(from / 512);
    size_t sectors = (size_t)((from + len - 1) / 512) - first_sector + 1;
    for (size_t i = 0; i < len + sectors + len / 16 && !rig.error[0]; i++) {
        size_t expected;
        memcpy(torn, good + from, len);
        if (i < len) {
            memset(torn + i, 0, len - i);
            expected = i;
        } else if (i < len + sectors) {
            uint64_t sector = (first_sector + (i - len)) * 512;
            size_t begin = sector > from ? (size_t)(sector - from) : 0;
            size_t end = (size_t)(sector + 512 - from) < len ? (size_t)(sector + 512 - from) : len;
            memset(torn + begin, 0, end - begin);
            expected = begin;
        } else {
            expected = (i - len - sectors) * 16;
            for (size_t j = expected; j < len; j++)
                torn[j] = (char)~torn[j];
        }
        restore(&rig, LOG_1, good, SMALL_SEGMENT_BYTES);
        powerless_disk_poke(rig.disk, LOG_1, from, torn, len);
        memcpy(rig.records, records, sizeof records);
        rig.records_count = DURABLE + TORN;
        rig.durable_count = whole_records(&rig, DURABLE, expected);
        /* A last record that ends in zeros is whole without them. */
        size_t wanted = rig.durable_count;
        if (!rig_check(&rig, rig_open(&rig) == 0, "at %zu: %s", i, rig.message))
            break;
        rig_check(&rig, rig.records_count == wanted || rig.records_count == wanted + 1,
                  "at %zu: %zu records wanted, %zu recovered", i, wanted, rig.records_count);
        rig_check_contents(&rig);
        rig_batch(&rig, 1, 40);
        rig_close(&rig);
        powerless_disk_cut(rig.disk, seed + i);
        rig_check(&rig, rig_open(&rig) == 0, "at %zu, again: %s", i, rig.message);
        rig_check_contents(&rig);
        rig_close(&rig);
        opened++;
    }
    tap_note("%u torn tails", opened);
    free(torn);
    free(good);
    finish(&rig, "a tail torn at each byte and in each sector is cut, and the log goes on");
}

/* The last batch of the log begins a segment, and is torn: the log ends in the segment before. */
static void test_torn_first_batch_of_segment(void)
{
    struct rig rig;
    start(&rig, SMALL_SEGMENT_BYTES);
    while (rig.wal->segment == 0)
        rig_batch(&rig, 1, 8000);
    rig_batch(&rig, 3, 200);
    size_t before = rig.records_count - 4;
    rig_close(&rig);
    /* Three of the four records are in one batch of its own, the first batch has one: tear both. */
    char zeros[3000] = {0};
    powerless_disk_poke(rig.disk, LOG_2, FIRST, zeros, sizeof zeros);
    rig_check(&rig, rig_open(&rig) == -EBADMSG, "a later batch is there");
    size_t first = wal__record_bytes(8000);
    char *rest = calloc(1, SMALL_SEGMENT_BYTES);
    assert(rest);
    powerless_disk_poke(rig.disk, LOG_2, FIRST + first, rest, SMALL_SEGMENT_BYTES - FIRST - first);
    free(rest);
    rig.durable_count = before;
    rig_check(&rig, rig_open(&rig) == 0, "opened: %s", rig.message);
    tap_equal(rig.records_count, before, "the log ends in the segment before");
    rig_batch(&rig, 2, 8000);
    rig_reopen(&rig);
    finish(&rig, "a torn batch at the start of a segment");
}

/* Stale records of a torn batch, of the very size of new ones, behind a recovery whose fdatasync
 * failed: the page cache shows zeros that never reached the disk. */
static bool try_stale_records(uint64_t run, bool next_segment, unsigned *stale)
{
    const size_t record = wal__record_bytes(1000);
    char zeros[1100] = {0};
    struct rig rig;

    rig_init(&rig, seed + run, SMALL_SEGMENT_BYTES);
    rig_check(&rig, rig_open(&rig) == 0, "opened: %s", rig.message);
    rig_batch(&rig, next_segment ? (SMALL_SEGMENT_BYTES - FIRST) / record : 2, 1000);
    const char *file = next_segment ? LOG_2 : LOG_1;
    uint64_t torn_at = next_segment ? FIRST : rig.wal->offset;
    size_t durable = rig.records_count;
    rig_batch(&rig, 6, 1000);
    rig_close(&rig);
    powerless_disk_poke(rig.disk, file, torn_at, zeros, record);
    rig.durable_count = durable;
    powerless_disk_fail(rig.disk, POWERLESS_SYNC, next_segment ? 2 : 1, 1, -EIO);
    rig_check(&rig, rig_open(&rig) == -EIO, "a failed fdatasync is ignored");
    powerless_disk_kill(rig.disk);
    rig_check(&rig, rig_open(&rig) == 0, "opened: %s", rig.message);
    rig_batch(&rig, 1, 1000);
    rig_close(&rig);
    powerless_disk_cut(rig.disk, run);
    char byte = 0;
    for (size_t at = record; at < 6 * record && !byte; at++)
        powerless_disk_peek(rig.disk, file, torn_at + at, &byte, 1);
    *stale += byte != 0;
    rig_check(&rig, rig_open(&rig) == 0, "opened again: %s", rig.message);
    rig_check(&rig, rig.records_count == durable + 1, "%zu records", rig.records_count);
    bool good = !rig.error[0] && rig_check_contents(&rig);
    if (!good)
        tap_note("%s", rig.error);
    rig_free(&rig);
    return good;
}

static void test_stale_records(void)
{
    bool good = true;
    unsigned stale = 0;
    for (uint64_t run = 0; run < 100 && good; run++)
        good = try_stale_records(run, run % 2, &stale);
    tap_ok(good, "stale records never count");
    tap_equal(stale, 0, "stale records are not left on the disk");
}

/* A tail that was durable */

enum {
    SECTOR_BYTES = 512,
    SUMMARY_AT = 976,
    SUMMARY_COPY_BYTES = 48,
};

/* Three batches of three entries. The last one begins with term 7 and a vote for server 2. */
static void write_three_batches(struct rig *rig)
{
    start(rig, SMALL_SEGMENT_BYTES);
    rig->term = 6;
    rig_state(rig, false, rig->term, 1);
    rig_batch(rig, 3, 150);
    rig_batch(rig, 3, 150);
    rig_state(rig, false, ++rig->term, 2);
    rig_batch(rig, 3, 150);
    rig_close(rig);
    rig->durable_count = 0; /* any record may be lost from now on */
}

static bool knows_what_was_written(struct rig *rig)
{
    if (rig_open(rig) != 0)
        return false;
    const struct log_position high_water = wal_high_water(rig->wal);
    return high_water.index == 9 && high_water.term == 7 && rig->state_term == 7 &&
           rig->state_vote == 2;
}

static void test_flipped_bit_in_tail(void)
{
    unsigned wrong = 0;
    for (size_t i = 0; i < wal__record_bytes(0) + 3 * wal__record_bytes(150); i += 7) {
        struct rig rig;
        char byte;
        write_three_batches(&rig);
        const uint64_t at = FIRST + bytes_of(&rig, 0, 7) + i;
        powerless_disk_peek(rig.disk, LOG_1, at, &byte, 1);
        byte ^= 1;
        powerless_disk_poke(rig.disk, LOG_1, at, &byte, 1);
        wrong += !knows_what_was_written(&rig) || rig.entries_count == 9 || rig.error[0];
        rig_free(&rig);
    }
    tap_equal(wrong, 0,
              "after a flipped bit in the last batch, vote and high-water mark are known");
}

static void test_lost_batch(void)
{
    static const char zeros[1000];
    struct rig rig;
    write_three_batches(&rig);
    powerless_disk_poke(rig.disk, LOG_1, FIRST + bytes_of(&rig, 0, 7), zeros, sizeof zeros);
    tap_ok(knows_what_was_written(&rig) && rig.entries_count == 6,
           "after a write that left no trace, vote and high-water mark are known");
    rig_close(&rig);
    powerless_disk_cut(rig.disk, seed);
    tap_ok(knows_what_was_written(&rig),
           "vote and high-water mark are known after another loss of power");
    rig_batch(&rig, 1, 10);
    rig_close(&rig);
    tap_ok(knows_what_was_written(&rig) && rig.entries_count == 7,
           "vote and high-water mark are known when some lost entries are written again");
    finish(&rig, "a lost last batch");
}

/* Each sector of the header's block and of the records is written over each other one. */
static void test_misdirected_writes(void)
{
    enum { SECTORS = FIRST / SECTOR_BYTES + 5 };
    unsigned silent = 0;
    unsigned shortened = 0;
    for (uint64_t i = 0; i < (uint64_t)SECTORS * SECTORS; i++) {
        struct rig rig;
        char sector[SECTOR_BYTES];
        write_three_batches(&rig);
        powerless_disk_peek(rig.disk, LOG_1, i / SECTORS * SECTOR_BYTES, sector, sizeof sector);
        powerless_disk_poke(rig.disk, LOG_1, i % SECTORS * SECTOR_BYTES, sector, sizeof sector);
        silent += !knows_what_was_written(&rig) && rig.wal;
        shortened += rig.wal && rig.entries_count < 9;
        rig_free(&rig);
    }
    tap_ok(!silent && shortened,
           "a misdirected sector is refused, or the loss is known (%u silent)", silent);
}

static void test_damaged_summary(void)
{
    struct rig rig;
    write_three_batches(&rig);
    powerless_disk_poke(rig.disk, LOG_1, FIRST + bytes_of(&rig, 0, 7), "damage", 6);
    powerless_disk_poke(rig.disk, LOG_1, SUMMARY_AT, "damage", 6);
    tap_ok(knows_what_was_written(&rig), "one copy of the summary is enough");
    rig_close(&rig);
    powerless_disk_poke(rig.disk, LOG_1, SUMMARY_AT + SUMMARY_COPY_BYTES - 3, "damage", 6);
    tap_ok(rig_open(&rig) == -EBADMSG && strstr(rig.message, "summary"),
           "a log with two damaged copies is refused: %s", rig.message);
    finish(&rig, "a damaged summary");
}

/* Damage in the middle */

static void expect_refused(struct rig *rig, const char *file, uint64_t offset, const char *what)
{
    char place[300];
    int error = rig_open(rig);
    snprintf(place, sizeof place, "%s, byte %llu:", file, (unsigned long long)offset);
    rig_check(rig, error == -EBADMSG, "%s: %d, %s", what, error, rig->message);
    rig_check(rig, strstr(rig->message, place) != NULL, "%s: '%s' does not name %s", what,
              rig->message, place);
    if (!error)
        rig_close(rig);
}

static void test_damage_in_the_middle(void)
{
    struct rig rig;
    start(&rig, SMALL_SEGMENT_BYTES);
    rig_batch(&rig, 1, 100);
    rig_batch(&rig, 2, 77);
    size_t early = bytes_of(&rig, 0, 3);
    rig_batch(&rig, 1, 10);
    while (rig.wal->segment == 0)
        rig_batch(&rig, 1, 5000);
    rig_batch(&rig, 3, 100);
    rig_close(&rig);
    char *good = save(&rig, LOG_1, SMALL_SEGMENT_BYTES);
    char *second = save(&rig, LOG_2, SMALL_SEGMENT_BYTES);
    for (size_t i = 0; i < early && !rig.error[0]; i++) {
        char flipped = (char)(good[FIRST + i] ^ 1 << i % 8);
        uint64_t record = FIRST + bytes_of(&rig, 0, whole_records(&rig, 0, i));
        powerless_disk_poke(rig.disk, LOG_1, FIRST + i, &flipped, 1);
        expect_refused(&rig, LOG_1, record, "a flipped bit");
        powerless_disk_poke(rig.disk, LOG_1, FIRST + i, good + FIRST + i, 1);
    }
    tap_ok(!rig.error[0], "each flipped bit of an early batch is refused, with file and offset");
    tap_note("%s", rig.message);

    char zeros[200] = {0};
    powerless_disk_poke(rig.disk, LOG_1, FIRST, zeros, wal__record_bytes(100));
    expect_refused(&rig, LOG_1, FIRST, "a lost batch");
    restore(&rig, LOG_1, good, SMALL_SEGMENT_BYTES);

    powerless_disk_poke(rig.disk, LOG_2, FIRST + 60, "damage", 6);
    expect_refused(&rig, LOG_2, FIRST, "the first record of a segment");
    tap_note("%s", rig.message);
    restore(&rig, LOG_2, second, SMALL_SEGMENT_BYTES);

    size_t last_of_first = rig.records_count - 5;
    uint64_t offset = FIRST + bytes_of(&rig, 0, last_of_first);
    powerless_disk_poke(rig.disk, LOG_1, offset + 40, "damage", 6);
    expect_refused(&rig, LOG_1, offset, "the last record of a segment");
    restore(&rig, LOG_1, good, SMALL_SEGMENT_BYTES);

    powerless_disk_poke(rig.disk, LOG_1, 20, "damage", 6);
    expect_refused(&rig, LOG_1, 0, "a header");
    restore(&rig, LOG_1, good, SMALL_SEGMENT_BYTES);
    char *no_header = calloc(1, FIRST);
    assert(no_header);
    powerless_disk_poke(rig.disk, LOG_1, 0, no_header, FIRST);
    expect_refused(&rig, LOG_1, FIRST, "a header of zeros in a file that was used");
    restore(&rig, LOG_1, second, SMALL_SEGMENT_BYTES);
    expect_refused(&rig, LOG_1, 0, "the header of another file");
    restore(&rig, LOG_1, good, SMALL_SEGMENT_BYTES);

    rig_check(&rig, rig_open(&rig) == 0 && rig_check_contents(&rig), "unharmed: %s", rig.message);
    rig_close(&rig);
    powerless_disk_poke(rig.disk, LOG_3, 0, no_header, FIRST);
    rig_check(&rig, rig_open(&rig) == 0 && rig_check_contents(&rig), "a spare of zeros: %s",
              rig.message);
    for (int i = 0; i < 8; i++)
        rig_batch(&rig, 1, 7000);
    rig_check(&rig, rig.wal->segment >= 2, "the spare is not used");
    rig_reopen(&rig);
    free(no_header);
    free(good);
    free(second);
    finish(&rig, "damage in the middle is refused, an unused spare of zeros is not");
}

static void test_missing_and_short_files(void)
{
    struct rig rig;
    start(&rig, SMALL_SEGMENT_BYTES);
    for (int i = 0; i < 20; i++) {
        rig_batch(&rig, 1, 5000);
        wal_want_room(rig.wal, 40000);
        rig_run(&rig);
    }
    rig_close(&rig);
    char *good = save(&rig, LOG_2, SMALL_SEGMENT_BYTES);
    powerless_disk_truncate(rig.disk, LOG_2, 1000);
    tap_ok(rig_open(&rig) == -EBADMSG && strstr(rig.message, LOG_2),
           "a short segment is refused: %s", rig.message);
    powerless_disk_truncate(rig.disk, LOG_2, 20000);
    rig_open(&rig);
    powerless_disk_remove(rig.disk, LOG_2);
    tap_ok(rig_open(&rig) == -EBADMSG && strstr(rig.message, LOG_2),
           "a missing second segment is refused: %s", rig.message);
    powerless_disk_remove(rig.disk, LOG_1);
    tap_ok(rig_open(&rig) == -EBADMSG && strstr(rig.message, LOG_1),
           "a missing first segment is refused: %s", rig.message);
    free(good);
    finish(&rig, "missing and short files are refused");
}

static void test_other_version(void)
{
    struct rig rig;
    start(&rig, SMALL_SEGMENT_BYTES);
    rig_batch(&rig, 1, 10);
    rig_close(&rig);
    unsigned char *header = (unsigned char *)save(&rig, LOG_1, 48);
    header[12] = 99;
    uint32_t crc = ~crc32_iscsi(header + 12, 36, UINT32_MAX);
    for (int i = 0; i < 4; i++)
        header[8 + i] = (unsigned char)(crc >> 8 * i);
    restore(&rig, LOG_1, (char *)header, 48);
    free(header);
    int error = rig_open(&rig);
    tap_ok(error == -EPROTO && strstr(rig.message, "version 99"),
           "a segment of another version is refused: %s", rig.message);
    finish(&rig, "a log of another version is refused");
}

/* What a user writes may look like records. */
static void test_forged_records(void)
{
    struct rig rig;
    char data[LIMIT_COMMAND_BYTES];
    start(&rig, SMALL_SEGMENT_BYTES);
    rig_batch(&rig, 1, 64);
    rig_close(&rig);
    memset(data, 0, sizeof data);
    struct wal__record forged = {.number = 900, .batch = 900, .kind = WAL__STATE, .term = 9};
    for (uint64_t at = 0; at + 64 <= sizeof data; at += 64)
        wal__encode_record(&forged, at % 128 ? 0 : rig_random(&rig, UINT64_MAX), data + at);
    powerless_disk_poke(rig.disk, LOG_1, FIRST + wal__record_bytes(64), data, sizeof data);
    rig_check(&rig, rig_open(&rig) == 0 && rig_check_contents(&rig), "opened: %s", rig.message);
    finish(&rig, "what looks like records without the segment's mark does not count");
}

/* Records with valid checksums that contradict each other or the snapshot */

/* clang-format off */
#define RECORD(k, n, b, i) {.kind = (k), .number = (n), .batch = (b), .index = (i), .term = 1}
#define ENTRY(number, index) RECORD(WAL__ENTRY, number, number, index)
#define RESET(number, index) RECORD(WAL__RESET, number, number, index)
#define OWN(index)      .options = {.snapshot_index = (index)}
#define RECEIVED(index) .options = {.snapshot_index = (index), .snapshot_received = true}

static const struct written_log {
    const char *label;
    int result; /* the last entry that is recovered, or a negative errno */
    struct wal__record records[2][3]; /* of the first two segments */
    struct wal_options options;
} written_logs[] = {
    {"a log continues in the next segment", 2, .records = {{ENTRY(1, 1)}, {ENTRY(2, 2)}}},
    {"a gap between records is refused", -EBADMSG, .records = {{ENTRY(1, 1), ENTRY(3, 2)}}},
    {"a gap between entries is refused", -EBADMSG, .records = {{ENTRY(1, 1), ENTRY(2, 3)}}},
    {"a record of an unknown kind ends the log", 1,
     .records = {{ENTRY(1, 1), RECORD(99, 2, 1, 2), RECORD(WAL__ENTRY, 3, 1, 2)}}},
    {"a record of an earlier batch ends the log", 2,
     .records = {{ENTRY(1, 1), ENTRY(2, 2), RECORD(WAL__ENTRY, 3, 1, 3)}}},
    {"a batch does not continue in the next segment", 1,
     .records = {{ENTRY(1, 1)}, {RECORD(WAL__ENTRY, 2, 1, 2)}}},
    {"a segment does not begin in the middle of a batch", 1,
     .records = {{ENTRY(1, 1)}, {RECORD(WAL__ENTRY, 3, 2, 2)}}},
    {"a log does not continue after a segment with a damaged end", 1,
     .records = {{ENTRY(1, 1), ENTRY(1, 1)}, {ENTRY(2, 2)}}},
    {"an entry may follow a reset", 6, {{RESET(1, 5), ENTRY(2, 6)}}, RECEIVED(5)},
    {"an entry below a reset is refused", -EBADMSG, {{RESET(1, 5), ENTRY(2, 5)}}, RECEIVED(5)},
    {"a reset to entry 0 is refused", -EBADMSG, {{RESET(1, 0)}}, RECEIVED(5)},
    {"a reset below the last one is refused", -EBADMSG, {{RESET(1, 5), RESET(2, 4)}}, RECEIVED(5)},
    {"a reset beyond the snapshot is refused", -EBADMSG, {{RESET(1, 6)}}, RECEIVED(5)},
    {"a gap after a leader's snapshot is refused", -EBADMSG, {{ENTRY(1, 7)}}, RECEIVED(5)},
    {"a log may begin with the last entry of its own snapshot", 5, {{ENTRY(1, 5)}}, OWN(5)},
    {"a log that begins after its own snapshot is refused", -EBADMSG, {{ENTRY(1, 6)}}, OWN(5)},
    {"a log that ends before its own snapshot is refused", -EBADMSG, {{ENTRY(1, 4)}}, OWN(5)},
    {"a log with its own snapshot but no entry is refused", -EBADMSG, {{RESET(1, 5)}}, OWN(5)},
};
/* clang-format on */

/* Opens and closes the log without the rig's model. Returns its last entry, or a negative errno. */
static int last_entry(struct rig *rig, struct wal_options options)
{
    struct wal_found found = {0};
    struct wal *wal = NULL;

    options.segment_bytes = SMALL_SEGMENT_BYTES;
    const int error =
        wal_open(&rig->loop, powerless_disk_calls(rig->disk), RIG_DIRECTORY, &options,
                 &wal_inspect_handler, &found, rig->message, sizeof rig->message, &wal);
    wal_close(wal);
    uv_run(&rig->loop, UV_RUN_DEFAULT);
    return error ? error : (int)found.last;
}

static void put_record(struct rig *rig, const char *file, size_t place, struct wal__record record)
{
    char bytes[WAL__RECORD_BYTES_MAX];
    powerless_disk_peek(rig->disk, file, 32, bytes, 8); /* the segment's mark */
    wal__encode_record(&record, get64(bytes), bytes);
    powerless_disk_poke(rig->disk, file, FIRST + place * wal__record_bytes(0), bytes,
                        wal__record_bytes(0));
}

static void test_written_logs(void)
{
    for (size_t i = 0; i < sizeof written_logs / sizeof *written_logs; i++) {
        const struct written_log *log = &written_logs[i];
        struct rig rig;
        start(&rig, SMALL_SEGMENT_BYTES);
        rig_close(&rig);
        for (size_t segment = 0; segment < 2; segment++)
            for (size_t at = 0; at < 3 && log->records[segment][at].number; at++)
                put_record(&rig, segment ? LOG_2 : LOG_1, at, log->records[segment][at]);
        tap_equal(last_entry(&rig, log->options), log->result, "%s", log->label);
        rig_free(&rig);
    }
}

static void test_headers(void)
{
    struct rig rig;
    unsigned accepted = 0;

    write_three_batches(&rig);
    char *good = save(&rig, LOG_1, FIRST);
    for (size_t at = 0; at < 48; at++) {
        powerless_disk_poke(rig.disk, LOG_1, at, &(char){(char)(good[at] ^ 1)}, 1);
        accepted += last_entry(&rig, (struct wal_options){0}) != -EBADMSG;
        restore(&rig, LOG_1, good, FIRST);
    }
    tap_equal(accepted, 0, "a header with any damaged byte is refused");
    powerless_disk_poke(rig.disk, LOG_2, SUMMARY_AT, good + SUMMARY_AT,
                        (size_t)2 * SUMMARY_COPY_BYTES);
    expect_refused(&rig, LOG_2, 0, "the summary of another segment");
    powerless_disk_truncate(rig.disk, LOG_1, FIRST);
    expect_refused(&rig, LOG_1, FIRST, "a segment that has only its header");
    free(good);
    finish(&rig, "a header that does not match its segment is refused");
}

static void test_unreadable_log(void)
{
    static const enum powerless_call calls[] = {POWERLESS_LIST, POWERLESS_OPEN, POWERLESS_READ,
                                                POWERLESS_SYNC_DIRECTORY};
    struct rig rig;
    unsigned ignored = 0;

    write_three_batches(&rig);
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        const uint64_t before = powerless_disk_count(rig.disk, calls[i]);
        last_entry(&rig, (struct wal_options){0});
        for (uint64_t n = powerless_disk_count(rig.disk, calls[i]) - before; n > 0; n--) {
            powerless_disk_fail(rig.disk, calls[i], n, 1, -EIO);
            ignored += last_entry(&rig, (struct wal_options){0}) != -EIO;
        }
    }
    tap_equal(ignored, 0, "a start fails if it cannot list, open, read or sync what it needs");
    const uint64_t changes = powerless_disk_changes(rig.disk);
    tap_ok(last_entry(&rig, (struct wal_options){.access = WAL_READ_ONLY}) == 9 &&
               powerless_disk_changes(rig.disk) == changes,
           "a log that is opened for reading is not changed");
    rig_free(&rig);
}

static void test_repairs(void)
{
    static const char zeros[FIRST];
    char bytes[8];
    struct rig rig;

    write_three_batches(&rig);
    const struct disk *disk = powerless_disk_calls(rig.disk);
    disk->close(disk->context,
                disk->open(disk->context, RIG_DIRECTORY "/log-0000000000001.gz", O_CREAT));
    powerless_disk_poke(rig.disk, LOG_2, FIRST, "leftover", sizeof bytes);
    tap_equal(last_entry(&rig, (struct wal_options){0}), 9,
              "a file with a similar name is ignored");
    powerless_disk_peek(rig.disk, LOG_2, FIRST, bytes, sizeof bytes);
    tap_ok(wal__is_zero(bytes, sizeof bytes), "a start erases stray bytes in an unused segment");
    restore(&rig, LOG_2, zeros, sizeof zeros);
    last_entry(&rig, (struct wal_options){.was_left_durable = true});
    powerless_disk_peek(rig.disk, LOG_2, 0, bytes, sizeof bytes);
    tap_ok(!wal__is_zero(bytes, sizeof bytes), "even a reload writes a segment's missing header");
    rig_free(&rig);
}

static void test_record_lengths(void)
{
    static const struct {
        uint64_t segment_bytes, at;
        uint32_t length;
    } cases[] = {{SMALL_SEGMENT_BYTES, FIRST, 0},
                 {(uint64_t)2 * DISK_WINDOW_BYTES, FIRST, DISK_WINDOW_BYTES},
                 {SMALL_SEGMENT_BYTES, SMALL_SEGMENT_BYTES - 512, 1000}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char bytes[WAL__RECORD_BYTES_MAX];
        struct rig rig;
        start(&rig, cases[i].segment_bytes);
        wal__encode_record(&(struct wal__record)ENTRY(1, 1), rig.wal->segments[0].mark, bytes);
        rig_close(&rig);
        put32(bytes + 4, cases[i].length);
        put32(bytes, crc32c(0, bytes + 4, WAL__RECORD_HEADER_BYTES - 4));
        powerless_disk_poke(rig.disk, LOG_1, cases[i].at, bytes, WAL__RECORD_FIXED_BYTES);
        tap_equal(last_entry(&rig, (struct wal_options){0}), 0,
                  "a record with the impossible length %u is ignored", cases[i].length);
        rig_free(&rig);
    }
}

static void damage_first_record(void *disk, uint64_t term, uint64_t vote)
{
    (void)term;
    (void)vote;
    powerless_disk_poke(disk, LOG_1, FIRST, "damage", 6);
}

static void test_lost_log(void)
{
    static const struct wal_handler handler = {.state = damage_first_record};
    static const char zeros[FIRST];
    struct rig rig;

    rig_init(&rig, seed, SMALL_SEGMENT_BYTES);
    tap_equal(
        last_entry(&rig, (struct wal_options){.snapshot_index = 5, .snapshot_received = true}),
        -EBADMSG, "a leader's snapshot without any log is refused, since the vote is lost");
    rig_free(&rig);
    write_three_batches(&rig);
    tap_equal(wal_open(&rig.loop, powerless_disk_calls(rig.disk), RIG_DIRECTORY, NULL, &handler,
                       rig.disk, rig.message, sizeof rig.message, &rig.wal),
              -EBADMSG, "a record that reads differently the second time is refused");
    restore(&rig, LOG_1, zeros, sizeof zeros);
    tap_equal(last_entry(&rig, (struct wal_options){0}), -EBADMSG,
              "a log whose only used segment has lost its header is not taken for an empty one");
    rig_free(&rig);
}

static void test_unwritten_summary(void)
{
    static const char zeros[2 * SUMMARY_COPY_BYTES];
    struct rig rig;

    write_three_batches(&rig);
    powerless_disk_poke(rig.disk, LOG_1, SUMMARY_AT, zeros, sizeof zeros);
    last_entry(&rig, (struct wal_options){0});
    powerless_disk_poke(rig.disk, LOG_1, FIRST + bytes_of(&rig, 0, 7), "damage", 6);
    tap_ok(knows_what_was_written(&rig), "a start writes the summary that a crash has prevented");
    powerless_disk_fail(rig.disk, POWERLESS_WRITE, 2, 1, -EIO);
    rig_next_entry(&rig, 10);
    rig_flush(&rig);
    rig_run(&rig);
    tap_equal(rig.failed_calls, 1, "a batch fails if its summary cannot be written");
    rig_free(&rig);
}

/* A summary that is ahead of the records would make the node believe that its disk has lost data.
 */
static void test_kill_between_writes(void)
{
    struct rig rig;

    start(&rig, SMALL_SEGMENT_BYTES);
    powerless_disk_fail(rig.disk, POWERLESS_WRITE, 2, 1, -EIO);
    rig_next_entry(&rig, 5000);
    rig_flush(&rig);
    rig_run(&rig);
    rig_close(&rig);
    tap_ok(rig_open(&rig) == 0 && wal_high_water(rig.wal).index == rig.entries_count,
           "a batch's records are written before its summary");
    rig_free(&rig);
}

int main(void)
{
    seed = rig_seed();
    tap_note("SEED=%llu", (unsigned long long)seed);

    test_torn_tail();
    test_torn_first_batch_of_segment();
    test_stale_records();
    test_flipped_bit_in_tail();
    test_lost_batch();
    test_misdirected_writes();
    test_damaged_summary();
    test_damage_in_the_middle();
    test_missing_and_short_files();
    test_other_version();
    test_written_logs();
    test_headers();
    test_unreadable_log();
    test_repairs();
    test_record_lengths();
    test_lost_log();
    test_kill_between_writes();
    test_unwritten_summary();
    test_forged_records();
    return tap_done();
}
