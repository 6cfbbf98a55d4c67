/*
 * Tests a write-ahead log that the leader overwrites: replaced entries, resets of the whole log,
 * and starting from a received snapshot.
 */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/lib/powerless_disk.h"
#include "tests/lib/tap.h"
#include "tests/lib/wal_inspect.h"
#include "tests/lib/wal_rig.h"

enum { SEGMENT_BYTES = 24 << 10, ENTRY_BYTES = 5000 };

struct log {
    uv_loop_t loop;
    struct powerless_disk *disk;
    struct wal *wal;
    uint64_t write;
    char message[512];
    struct wal_found found;
};

static int open_log(struct log *log, uint64_t snapshot_index, bool received)
{
    struct wal_options options = {.segment_bytes = SEGMENT_BYTES,
                                  .snapshot_index = snapshot_index,
                                  .snapshot_received = received};
    log->found = (struct wal_found){.durable = log->found.durable};
    return wal_open(&log->loop, powerless_disk_calls(log->disk), RIG_DIRECTORY, &options,
                    &wal_inspect_handler, &log->found, log->message, sizeof log->message,
                    &log->wal);
}

static void close_log(struct log *log)
{
    wal_close(log->wal);
    log->wal = NULL;
    uv_run(&log->loop, UV_RUN_DEFAULT);
}

/* Closes it, takes the power away, and opens it again. */
static int reopen(struct log *log, uint64_t snapshot_index, bool received)
{
    close_log(log);
    powerless_disk_cut(log->disk, log->write);
    return open_log(log, snapshot_index, received);
}

static void begin(struct log *log)
{
    *log = (struct log){.disk = powerless_disk_new(1)};
    if (uv_loop_init(&log->loop) || open_log(log, 0, false))
        abort();
    wal_append_state(log->wal, ++log->write, 3, 2);
}

static void end(struct log *log)
{
    close_log(log);
    powerless_disk_free(log->disk);
    if (uv_loop_close(&log->loop))
        abort();
}

static void settle(struct log *log)
{
    wal_flush(log->wal);
    wal_want_room(log->wal, SEGMENT_BYTES);
    uv_run(&log->loop, UV_RUN_DEFAULT);
}

static void entries(struct log *log, uint64_t first, uint64_t last, uint64_t term)
{
    char data[ENTRY_BYTES] = "";
    for (uint64_t index = first; index <= last; index++) {
        wal_append_entry(log->wal, ++log->write, index, term, 2, data, sizeof data);
        settle(log);
    }
}

static void reset(struct log *log, uint64_t index, uint64_t term)
{
    wal_append_reset(log->wal, ++log->write, index, term);
}

static uint64_t first_file(const struct log *log)
{
    uint64_t first, last;
    wal_inspect_files(log->disk, RIG_DIRECTORY, &first, &last);
    return first;
}

static bool count_entry(void *context, uint64_t index, uint64_t term, uint32_t type,
                        const char *data, size_t len)
{
    uint64_t *terms = context;
    (void)index;
    (void)type;
    (void)data;
    (void)len;
    *terms = *terms * 10 + term;
    return true;
}

static void test_replace(void)
{
    struct log log;
    uint64_t terms = 0;
    char data[8] = "";

    begin(&log);
    entries(&log, 1, 12, 3);
    tap_equal(wal_durable_index(log.wal), 12, "12 entries are durable");
    wal_append_entry(log.wal, ++log.write, 5, 4, 2, data, sizeof data);
    tap_equal(wal_durable_index(log.wal), 4, "replacing the fifth entry leaves 4 durable");
    wal_append_entry(log.wal, ++log.write, 6, 4, 2, data, sizeof data);
    wal_flush(log.wal);
    wal_append_entry(log.wal, ++log.write, 6, 5, 2, data, sizeof data);
    while (log.found.durable < log.write - 1)
        uv_run(&log.loop, UV_RUN_ONCE);
    tap_equal(wal_durable_index(log.wal), 5, "an entry that is replaced again is not durable");
    settle(&log);
    tap_equal(wal_durable_index(log.wal), 6, "the second replacement becomes durable");
    tap_equal(wal_read(log.wal, 3, 6, count_entry, &terms, log.message, sizeof log.message), 0,
              "the replaced entries are read back");
    tap_equal(terms, 3345, "the entries have the terms of their last writes");
    tap_equal(wal_read(log.wal, 6, 7, count_entry, &terms, log.message, sizeof log.message),
              -ENODATA, "an entry that was cut off is not read: %s", log.message);
    tap_ok(reopen(&log, 0, false) == 0 && log.found.first == 1 && log.found.last == 6 &&
               log.found.last_term == 5 && !log.found.out_of_order,
           "a start finds the replaced entries");
    tap_equal(wal_durable_index(log.wal), 6, "the recovered entries are durable");
    end(&log);
}

static void test_reset(void)
{
    struct log log;
    uint64_t terms = 0;

    begin(&log);
    entries(&log, 1, 30, 3);
    uint64_t files = log.wal->segments_count;
    tap_ok(files > 5, "the log has many files: %d", (int)files);
    reset(&log, 100, 7);
    tap_equal(wal_durable_index(log.wal), 0, "no entry counts as durable during a reset");
    tap_equal(first_file(&log), 1, "no file is dropped before the reset is durable");
    settle(&log);
    tap_equal(log.found.durable, log.write, "the reset becomes durable");
    tap_equal(wal_durable_index(log.wal), 100, "up to the index of the reset all is durable");
    settle(&log);
    tap_ok(log.wal->segments_count < files && first_file(&log) > 5,
           "the files before the reset are dropped");
    tap_equal(wal_read(log.wal, 30, 30, count_entry, &terms, log.message, sizeof log.message),
              -ENODATA, "an entry from before the reset is not read");
    tap_ok(reopen(&log, 100, true) == 0 && !log.found.first && log.found.term == 3 &&
               log.found.vote == 2,
           "a start after the reset finds term and vote, and no entry: %s", log.message);
    entries(&log, 101, 103, 8);
    tap_equal(wal_read(log.wal, 101, 103, count_entry, &terms, log.message, sizeof log.message), 0,
              "entries after the reset are read");
    tap_equal(terms, 888, "entries after the reset have their term");
    tap_equal(reopen(&log, 0, false), -EBADMSG, "a reset log is refused without its snapshot: %s",
              log.message);
    tap_equal(reopen(&log, 99, true), -EBADMSG,
              "a reset log is refused with an older received snapshot: %s", log.message);
    tap_equal(reopen(&log, 99, false), -EBADMSG,
              "a reset log is refused with an older local snapshot: %s", log.message);
    tap_equal(reopen(&log, 104, false), -EBADMSG,
              "a log is refused with a local snapshot beyond its end: %s", log.message);
    tap_ok(reopen(&log, 102, false) == 0 && log.found.first == 101 && log.found.last == 103,
           "a log opens with a local snapshot within it");
    tap_ok(reopen(&log, 104, true) == 0 && log.found.last == 103,
           "a log opens with a received snapshot beyond its end");
    end(&log);
}

/* Behind a snapshot that was received. */
static void test_received(void)
{
    struct log log;

    begin(&log);
    entries(&log, 1, 10, 3);
    tap_equal(reopen(&log, 20, false), -EBADMSG,
              "a local snapshot of entries that the log lacks is refused: %s", log.message);
    tap_ok(reopen(&log, 20, true) == 0 && log.found.first == 1 && log.found.last == 10 &&
               log.found.term == 3,
           "a log that ends before a received snapshot is handed over");
    wal_append_state(log.wal, ++log.write, 4, 0);
    reset(&log, 20, 4);
    settle(&log);
    tap_ok(reopen(&log, 20, true) == 0 && !log.found.first && log.found.term == 4 &&
               !log.found.vote,
           "the reset after a received snapshot survives a restart");
    entries(&log, 21, 40, 4);
    reset(&log, 30, 5);
    wal_append_entry(log.wal, ++log.write, 31, 5, 2, "", 0);
    settle(&log);
    tap_ok(reopen(&log, 30, true) == 0 && log.found.first == 31 && log.found.last == 31 &&
               log.found.last_term == 5,
           "a reset to an index within the log drops the later entries");
    reset(&log, 30, 5);
    settle(&log);
    tap_ok(reopen(&log, 30, true) == 0 && !log.found.first,
           "a second reset to the same index empties the log");
    end(&log);
}

/* A reset that is on its way drops nothing yet. */
static void test_drop_waits_for_reset(void)
{
    struct log log;

    begin(&log);
    entries(&log, 1, 30, 3);
    wal_append_state(log.wal, ++log.write, 4, 1);
    settle(&log);
    reset(&log, 15, 4);
    wal_drop_until(log.wal, 15);
    uv_run(&log.loop, UV_RUN_DEFAULT);
    uint64_t first = first_file(&log);
    tap_ok(first > 1 && first < 8, "files that the snapshot covers are dropped during a reset");
    tap_ok(reopen(&log, 15, true) == 0 && log.found.first <= 15 && log.found.last == 30,
           "entries stay until the reset that voids them is durable");
    end(&log);
}

/* No file is dropped while the entry with which the remaining files would begin is not durable. */
static void test_drop_waits_for_entry(void)
{
    struct log log = {.disk = powerless_disk_new(1)};
    char data[ENTRY_BYTES] = "";

    if (uv_loop_init(&log.loop) || open_log(&log, 0, false))
        abort();
    settle(&log);
    for (; log.wal->segment == 0; log.write++)
        wal_append_entry(log.wal, log.write + 1, log.write + 1, 3, 2, data, sizeof data);
    uint64_t index = log.write;
    wal_drop_until(log.wal, index);
    wal_flush(log.wal);
    while (log.found.durable < index - 1)
        uv_run(&log.loop, UV_RUN_ONCE);
    tap_equal(first_file(&log), 1, "the previous file stays while the next entry is not durable");
    settle(&log);
    tap_equal(first_file(&log), 2, "the previous file is dropped when the entry is durable");
    tap_ok(reopen(&log, index, true) == 0 && log.found.first == index && log.found.last == index,
           "the log then consists of the one entry");
    end(&log);
}

/* A follower that starts appends nothing. */
static void test_drop_before_first_write(void)
{
    struct log log;

    begin(&log);
    entries(&log, 1, 30, 3);
    close_log(&log);
    open_log(&log, 28, false);
    wal_drop_until(log.wal, 28);
    settle(&log);
    tap_equal(first_file(&log), 1, "the file with term and vote stays");
    entries(&log, 31, 31, 3);
    settle(&log);
    settle(&log);
    tap_ok(first_file(&log) > 5, "the old file is dropped when term and vote are written again");
    tap_ok(reopen(&log, 28, false) == 0 && log.found.term == 3 && log.found.last == 31,
           "a start finds the rewritten term and vote");
    end(&log);
}

static unsigned failures;

static void on_stopped(void *context, int error, const char *file)
{
    (void)context;
    (void)error;
    (void)file;
    failures++;
}

/* At each change of the disk the power fails: a start finds the log from before the reset, or the
 * one behind it, and that one where it was reported. */
static void test_power_loss(void)
{
    struct wal_handler stopped = wal_inspect_handler;
    unsigned wrong = 0, before = 0, after = 0, unreported = 0;

    stopped.failed = on_stopped;
    for (uint64_t n = 1; n <= 160; n++) {
        struct log log;
        begin(&log);
        entries(&log, 1, 20, 3);
        wal_append_state(log.wal, ++log.write, 6, 1);
        settle(&log);
        log.wal->handler = &stopped;
        powerless_disk_stop_at(log.disk, 1 + n % 16);
        reset(&log, 15, 6);
        wal_append_entry(log.wal, ++log.write, 16, 6, 2, "", 0);
        wal_flush(log.wal);
        uv_run(&log.loop, UV_RUN_DEFAULT);
        bool reported = log.found.durable == log.write;
        close_log(&log);
        powerless_disk_cut(log.disk, n);
        powerless_disk_stop_at(log.disk, 0);
        int error = open_log(&log, 15, true);
        bool is_reset = log.found.last == 16 && log.found.first == 16 && log.found.last_term == 6;
        bool is_reset_only = !log.found.first; /* the entry is torn off */
        bool is_whole = log.found.first == 1 && log.found.last == 20;
        wrong += error || log.found.term != 6 || log.found.vote != 1;
        wrong += reported ? !is_reset : !is_reset && !is_reset_only && !is_whole;
        before += is_whole;
        after += is_reset;
        unreported += is_reset && !reported;
        end(&log);
    }
    tap_equal(wrong, 0, "a reset is atomic, and is there once it was reported");
    tap_ok(before && after && unreported,
           "%u times the log from before, %u times the one behind it, %u times unreported", before,
           after, unreported);
}

/* A damaged one is no reset. */
static void test_damage(void)
{
    struct log log;
    unsigned wrong = 0, taken = 0;

    begin(&log);
    entries(&log, 1, 3, 3);
    uint64_t at = log.wal->offset;
    size_t segment = log.wal->segment;
    reset(&log, 50, 4);
    settle(&log);
    close_log(&log);
    struct wal__path path = wal__path(RIG_DIRECTORY, segment + 1, "");
    char bytes[WAL__RECORD_FIXED_BYTES];
    bool there = powerless_disk_peek(log.disk, path.text, at, bytes, sizeof bytes);
    tap_ok(there, "a reset has %zu bytes", sizeof bytes);
    for (size_t i = 0; i < sizeof bytes; i++) {
        char flipped = (char)(bytes[i] ^ 16);
        powerless_disk_poke(log.disk, path.text, at + i, &flipped, 1);
        int error = open_log(&log, 50, true);
        wrong += error != 0 || log.found.last != 3; /* the last batch, torn */
        taken += error == 0 && !log.found.first;
        if (!error)
            close_log(&log);
        powerless_disk_poke(log.disk, path.text, at, bytes, sizeof bytes);
    }
    tap_ok(!wrong && !taken, "a reset with any byte damaged counts as a torn record");
    tap_ok(open_log(&log, 50, true) == 0 && !log.found.first, "the undamaged reset counts");
    end(&log);
}

int main(void)
{
    rig_seed();
    test_replace();
    test_reset();
    test_received();
    test_drop_waits_for_reset();
    test_drop_waits_for_entry();
    test_drop_before_first_write();
    test_power_loss();
    test_damage();
    return tap_done();
}
