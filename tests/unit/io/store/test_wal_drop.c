/*
 * Tests dropping the part of the write-ahead log that a snapshot covers: which files are deleted,
 * in which order, and what is kept.
 */
#include <errno.h>
#include <stdio.h>

#include "tests/lib/tap.h"
#include "tests/lib/wal_inspect.h"
#include "tests/lib/wal_rig.h"

enum { SEGMENT_BYTES = 24 << 10, ENTRY_BYTES = 5000, ENTRIES = 30 };

/* A state, and then entries in many small files. */
static void fill(struct rig *rig)
{
    rig_init(rig, 1, SEGMENT_BYTES);
    rig_open(rig);
    rig_state(rig, false, 7, 3);
    for (int i = 0; i < ENTRIES; i++) {
        rig_batch(rig, 1, ENTRY_BYTES);
        wal_want_room(rig->wal, SEGMENT_BYTES);
        rig_run(rig);
    }
}

static bool files(struct rig *rig, uint64_t *ret_first, uint64_t *ret_last)
{
    return wal_inspect_files(rig->disk, RIG_DIRECTORY, ret_first, ret_last);
}

/* Opens the log as a start with a snapshot does, and closes it. */
static int look(struct rig *rig, uint64_t snapshot_index, struct wal_found *ret_found)
{
    struct wal_options options = {.segment_bytes = SEGMENT_BYTES, .snapshot_index = snapshot_index};
    struct wal *wal = NULL;
    *ret_found = (struct wal_found){0};
    rig_close(rig);
    int error = wal_open(&rig->loop, powerless_disk_calls(rig->disk), RIG_DIRECTORY, &options,
                         &wal_inspect_handler, ret_found, rig->message, sizeof rig->message, &wal);
    wal_close(wal);
    rig_run(rig);
    return error;
}

static void test_drop(void)
{
    struct rig rig;
    struct wal_found found;
    uint64_t first, last, before;

    fill(&rig);
    files(&rig, &first, &before);
    tap_ok(before > 6, "the log has many files: %d", (int)before);
    wal_drop_until(rig.wal, 1);
    rig_run(&rig);
    files(&rig, &first, &last);
    tap_equal(first, 1, "the file with the last entry of the snapshot stays");
    wal_drop_until(rig.wal, ENTRIES - 5);
    rig_run(&rig);
    tap_ok(files(&rig, &first, &last) && first > 3 && last >= before,
           "the files before the snapshot's last entry are dropped");
    tap_equal(rig.durable_write, rig.write - 1, "no write is reported that nobody made");
    rig_batch(&rig, 3, ENTRY_BYTES);
    tap_equal(look(&rig, ENTRIES - 5, &found), 0, "the remaining files are a valid log");
    tap_ok(found.term == 7 && found.vote == 3,
           "term and vote are not lost with the file they were in");
    tap_ok(found.first <= ENTRIES - 5 && found.last == ENTRIES + 3,
           "no later entry is lost with the dropped files");
    tap_equal(look(&rig, 0, &found), -EBADMSG,
              "the shortened log is refused without a snapshot: %s", rig.message);
    tap_equal(look(&rig, 2, &found), -EBADMSG,
              "the shortened log is refused with an older snapshot: %s", rig.message);
    tap_equal(look(&rig, ENTRIES + 4, &found), -EBADMSG,
              "the log is refused with a snapshot beyond its end: %s", rig.message);
    rig_free(&rig);
}

/* Term and vote are written once more when the file that has them goes. Where that begins the next
 * file, the write before is durable without it. */
static void test_state_in_next_file(void)
{
    struct rig rig;

    fill(&rig);
    uint64_t rest = SEGMENT_BYTES - rig.wal->offset;
    while (rest > ENTRY_BYTES + 200) {
        rig_batch(&rig, 1, 1000);
        rest = SEGMENT_BYTES - rig.wal->offset;
    }
    rig_next_entry(&rig, (size_t)rest - WAL__RECORD_FIXED_BYTES);
    tap_equal(rig.wal->offset, SEGMENT_BYTES, "an entry ends a file");
    wal_drop_until(rig.wal, ENTRIES - 5);
    tap_ok(rig.wal->state_queued && rig.wal->queue, "term and vote go into the next file");
    tap_equal(rig.wal->writing.batch->write, rig.wal->write,
              "the entry is reported without waiting for term and vote");
    rig_free(&rig);
}

/* What cannot be removed stays, and so does all behind it. */
static void test_failures(enum powerless_call call, const char *name)
{
    struct rig rig;
    struct wal_found found;
    uint64_t first, last;

    fill(&rig);
    powerless_disk_fail(rig.disk, call, call == POWERLESS_UNLINK ? 2 : 3, 1, -EIO);
    wal_drop_until(rig.wal, ENTRIES - 5);
    rig_run(&rig);
    bool whole = files(&rig, &first, &last);
    tap_ok(whole && first > 1 && first < 5, "%s: the files before the failure are gone", name);
    tap_equal(rig.failed_calls, 0, "%s: the log keeps working", name);
    rig.wal->drop_retry_at_ms = 0;
    rig_batch(&rig, 1, ENTRY_BYTES);
    tap_ok(files(&rig, &first, &last) && first >= 5, "%s: the next try drops the rest", name);
    tap_equal(look(&rig, ENTRIES - 5, &found), 0, "%s: the remaining files are a valid log", name);
    rig_free(&rig);
}

/* A worker that leaves relies on this when it tells the next one that the log is durable. */
static void test_halt(void)
{
    struct rig rig;

    fill(&rig);
    tap_ok(wal_is_idle(rig.wal), "a log without work is idle");
    wal_want_room(rig.wal, wal_room(rig.wal) + (uint64_t)2 * SEGMENT_BYTES);
    tap_ok(!wal_is_idle(rig.wal), "a log that creates a file is not idle");
    rig_run(&rig);
    wal_want_room(rig.wal, 0);
    rig_state(&rig, false, 8, 3);
    rig_flush(&rig);
    tap_ok(!wal_is_idle(rig.wal), "a log that writes a batch is not idle");
    rig_run(&rig);
    wal_drop_until(rig.wal, ENTRIES - 5);
    tap_ok(!wal_is_idle(rig.wal), "a log that drops files is not idle");
    rig_run(&rig);
    wal_halt(rig.wal);
    rig_state(&rig, false, 9, 3);
    rig_flush(&rig);
    tap_ok(wal_is_idle(rig.wal), "a halted log begins no write");
    rig_free(&rig);
}

/* A start needs the order of the deletions, since it refuses a log with a missing file. */
static void test_power_failure(void)
{
    unsigned refused = 0;

    for (uint64_t call = 1; call <= 20; call++) {
        struct rig rig;
        struct wal_found found;
        fill(&rig);
        powerless_disk_stop_at(rig.disk, call);
        wal_drop_until(rig.wal, ENTRIES - 5);
        rig_run(&rig);
        rig_close(&rig);
        powerless_disk_cut(rig.disk, call);
        refused += look(&rig, ENTRIES - 5, &found) != 0 || found.vote != 3;
        rig_free(&rig);
    }
    tap_equal(refused, 0, "a power failure at any step of a drop leaves a valid log with its vote");
}

int main(void)
{
    rig_seed();
    test_drop();
    test_halt();
    test_power_failure();
    test_state_in_next_file();
    test_failures(POWERLESS_UNLINK, "a file that cannot be removed");
    test_failures(POWERLESS_SYNC_DIRECTORY, "a directory that cannot be synced");
    return tap_done();
}
