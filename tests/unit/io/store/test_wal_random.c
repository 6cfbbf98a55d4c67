/*
 * Tests the log of a follower under random operations: entries that replace others, resets, votes,
 * local and received snapshots, and dropped files. At random points the power fails, the process is
 * killed, or the disk fails. The test keeps a list of all appends. After each start the log must
 * equal the result of a prefix of that list, and the prefix must include all that was reported
 * durable.
 *
 * SEED replays a run, POINTS says how many starts there are.
 */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <uv.h>

#include "fs/base/limits.h"
#include "fs/io/store/wal.h"
#include "tests/lib/powerless_disk.h"
#include "tests/lib/tap.h"
#include "tests/lib/wal_inspect.h"

#define DIRECTORY "/data"

enum {
    POINTS_DEFAULT = 3000,
    POINTS_OF_ONE_DISK = 40,
    SEGMENT_BYTES = 24 << 10,
    OPS_MAX = 20000,
    LOG_MAX = 20000,
    DATA_MAX = 1500,
};

enum kind {
    STATE,
    ENTRY,
    RESET,
};

struct op {
    enum kind kind;
    uint64_t write;
    uint64_t index;
    uint64_t term;
    uint64_t vote;
    size_t len;
    uint64_t content;
};

/* A log consists of the entries base + 1 to last. The entries at or below `known_from` are not
 * checked. */
struct log {
    uint64_t term;
    uint64_t vote;
    uint64_t first; /* 0: no entry */
    uint64_t last;
    struct op entries[LOG_MAX]; /* by index; kind ENTRY */
};

struct follower {
    uv_loop_t loop;
    struct powerless_disk *disk;
    struct wal *wal;
    uint64_t random;

    struct op ops[OPS_MAX];
    size_t ops_count;
    uint64_t write;
    uint64_t durable_write;
    bool failed;

    uint64_t commit; /* what is not replaced any more */
    uint64_t term;
    uint64_t snapshot_index;
    uint64_t snapshot_term;
    bool snapshot_received;

    struct log found;
    const char *broken;
    char message[512];
};

static struct {
    uint64_t points, starts, failed_starts, replaced, resets, void_logs, own, received, matching;
    uint64_t dropped_files, undurable_found, undurable_gone, reads, short_starts;
} counts;

static struct log expected; /* large */

static uint64_t below(struct follower *follower, uint64_t end)
{
    return rng_advance(&follower->random) % end;
}

static bool check(struct follower *follower, bool ok, const char *what)
{
    if (!ok && !follower->broken)
        follower->broken = what;
    return ok;
}

static void fill(uint64_t content, char *data, size_t len)
{
    for (size_t i = 0; i < len; i++)
        data[i] = (char)rng_advance(&content);
}

/* The model */

/* What the first `count` operations lead to. */
static void replay(const struct follower *follower, size_t count, struct log *log)
{
    log->term = log->vote = log->first = log->last = 0;
    for (size_t i = 0; i < count; i++) {
        const struct op *op = &follower->ops[i];
        switch (op->kind) {
        case STATE:
            log->term = op->term;
            log->vote = op->vote;
            break;
        case ENTRY:
            assert(op->index < LOG_MAX);
            log->entries[op->index] = *op;
            if (!log->first || op->index < log->first)
                log->first = op->index;
            log->last = op->index;
            break;
        case RESET:
            log->first = 0;
            log->last = op->index;
            break;
        }
    }
}

/* What may be dropped need not be there. The last entry of a snapshot of its own must. */
static bool is_what_was_found(const struct follower *follower, const struct log *log)
{
    const struct log *found = &follower->found;

    if (!log->first)
        return !found->first;
    if (!found->first)
        return log->last < follower->snapshot_index;
    if (found->last != log->last || found->first < log->first)
        return false;
    if (found->first > log->first && found->first > follower->snapshot_index + 1)
        return false;
    if (follower->snapshot_index && !follower->snapshot_received &&
        found->first > follower->snapshot_index)
        return false;
    for (uint64_t index = found->first; index <= log->last; index++)
        if (found->entries[index].term != log->entries[index].term ||
            found->entries[index].len != log->entries[index].len ||
            found->entries[index].content != log->entries[index].content)
            return false;
    return true;
}

static size_t durable_ops(const struct follower *follower)
{
    size_t count = 0;
    while (count < follower->ops_count && follower->ops[count].write <= follower->durable_write)
        count++;
    return count;
}

/* The summary may have a term and vote whose record is gone. */
static const struct op *find_later_state(const struct follower *follower, size_t from)
{
    for (size_t i = from; i < follower->ops_count; i++) {
        const struct op *op = &follower->ops[i];
        if (op->kind == STATE && op->term == follower->found.term &&
            op->vote == follower->found.vote)
            return op;
    }
    return NULL;
}

/* Cuts the list to what is there. */
static void compare(struct follower *follower)
{
    size_t durable = durable_ops(follower);

    for (size_t count = follower->ops_count + 1; count-- > durable;) {
        replay(follower, count, &expected);
        const struct op *later = find_later_state(follower, count);
        const bool has_state =
            follower->found.term == expected.term && follower->found.vote == expected.vote;
        if ((!has_state && !later) || !is_what_was_found(follower, &expected))
            continue;
        counts.undurable_found += count - durable;
        counts.undurable_gone += follower->ops_count - count;
        if (!has_state)
            follower->ops[count++] = *later;
        follower->ops_count = count;
        return;
    }
    check(follower, false,
          "the log is no beginning of what was appended, or lacks what was durable");
}

/* The log under test */

static void on_state(void *context, uint64_t term, uint64_t vote)
{
    struct follower *follower = context;
    check(follower, !follower->found.term, "two states are handed over");
    follower->found.term = term;
    follower->found.vote = vote;
}

static void take_entry(struct follower *follower, struct log *log, uint64_t index, uint64_t term,
                       const char *data, size_t len)
{
    char wanted[DATA_MAX];
    struct op op = {.kind = ENTRY, .index = index, .term = term, .len = len};

    check(follower, !log->first || index == log->last + 1, "entries are handed over in order");
    if (index >= LOG_MAX || len > sizeof wanted || len < sizeof op.content) {
        check(follower, false, "an entry is damaged");
        return;
    }
    memcpy(&op.content, data, sizeof op.content);
    fill(op.content, wanted, len);
    check(follower,
          memcmp(data + sizeof op.content, wanted + sizeof op.content, len - sizeof op.content) ==
              0,
          "an entry's bytes are damaged");
    log->entries[index] = op;
    log->first = log->first ? log->first : index;
    log->last = index;
}

static void on_entry(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                     size_t len)
{
    struct follower *follower = context;
    check(follower, type == 2, "an entry's type");
    take_entry(follower, &follower->found, index, term, data, len);
}

static void on_durable(void *context, uint64_t write)
{
    struct follower *follower = context;
    check(follower, write >= follower->durable_write, "durable goes back");
    follower->durable_write = write;
}

static void on_failed(void *context, int error, const char *file)
{
    (void)error;
    (void)file;
    ((struct follower *)context)->failed = true;
}

static const struct wal_handler handler = {on_state, on_entry, on_durable, on_failed};

static struct op *append(struct follower *follower, enum kind kind)
{
    assert(follower->ops_count < OPS_MAX);
    struct op *op = &follower->ops[follower->ops_count++];
    *op = (struct op){.kind = kind, .write = ++follower->write};
    return op;
}

static void append_state(struct follower *follower)
{
    struct op *op = append(follower, STATE);
    op->term = ++follower->term;
    op->vote = below(follower, 4);
    wal_append_state(follower->wal, op->write, op->term, op->vote);
}

static void append_entry(struct follower *follower, uint64_t index)
{
    char data[DATA_MAX];
    struct op *op = append(follower, ENTRY);

    op->index = index;
    op->term = follower->term;
    op->len = sizeof op->content + below(follower, 5) * below(follower, 300);
    op->content = rng_advance(&follower->random);
    fill(op->content, data, op->len);
    memcpy(data, &op->content, sizeof op->content);
    wal_append_entry(follower->wal, op->write, index, op->term, 2, data, op->len);
}

static void append_reset(struct follower *follower)
{
    struct op *op = append(follower, RESET);
    op->index = follower->snapshot_index;
    op->term = follower->snapshot_term;
    wal_append_reset(follower->wal, op->write, op->index, op->term);
    counts.resets++;
}

static bool has_entry(const struct log *log, uint64_t index, uint64_t term)
{
    return log->first && index >= log->first && index <= log->last &&
           log->entries[index].term == term;
}

/* Up to where the entries of the whole list are those of what is durable of it. */
static uint64_t durable_index(struct follower *follower)
{
    static struct log all;
    uint64_t index;

    replay(follower, follower->ops_count, &all);
    replay(follower, durable_ops(follower), &expected);
    if (!all.first || !expected.first || all.first < expected.first)
        return 0;
    for (index = all.first - 1; index < all.last && index < expected.last; index++)
        if (all.entries[index + 1].content != expected.entries[index + 1].content)
            break;
    return index < all.first ? 0 : index;
}

static void check_durable_index(struct follower *follower)
{
    uint64_t is = wal_durable_index(follower->wal);
    uint64_t durable = durable_index(follower);

    /* What is only a reset, and entries that a snapshot covers, are of no interest. */
    check(follower, is <= durable || is <= follower->snapshot_index,
          "more is called durable than is");
    check(follower, is >= durable || follower->failed, "less is called durable than is");
}

static void own_snapshot(struct follower *follower)
{
    uint64_t index = wal_durable_index(follower->wal);

    if (index > follower->commit)
        index = follower->commit;
    if (index <= follower->snapshot_index)
        return;
    index -= below(follower, index - follower->snapshot_index);
    replay(follower, follower->ops_count, &expected);
    follower->snapshot_index = index;
    follower->snapshot_term = expected.entries[index].term;
    follower->snapshot_received = false;
    wal_drop_until(follower->wal, index);
    counts.own++;
}

/* Of entries that this log has, or of others. */
static void received_snapshot(struct follower *follower)
{
    replay(follower, follower->ops_count, &expected);
    uint64_t end = expected.last + 20;
    uint64_t index = follower->commit + 1 + below(follower, end - follower->commit);
    bool matches = expected.first && index >= expected.first && index <= expected.last &&
                   below(follower, 2) == 0;

    follower->snapshot_index = follower->commit = index;
    follower->snapshot_received = true;
    if (matches) {
        follower->snapshot_term = expected.entries[index].term;
        counts.matching++;
    } else {
        if (below(follower, 2) == 0 || follower->snapshot_term == follower->term)
            append_state(follower);
        follower->snapshot_term = follower->term;
        append_reset(follower);
    }
    if (below(follower, 2) == 0)
        wal_drop_until(follower->wal, index);
    counts.received++;
}

static bool has_room(const struct follower *follower)
{
    return wal_room(follower->wal) >= 4 * (DATA_MAX + LIMIT_RECORD_OVERHEAD_BYTES);
}

static void one_op(struct follower *follower)
{
    replay(follower, follower->ops_count, &expected);
    uint64_t last = expected.last;
    switch (below(follower, 40)) {
    case 0:
        append_state(follower);
        break;
    case 1:
        if (below(follower, 4) == 0)
            received_snapshot(follower);
        break;
    case 2:
    case 3:
        own_snapshot(follower);
        break;
    case 4:
    case 5:
        if (last > follower->commit) {
            append_state(follower); /* of another leader */
            append_entry(follower, follower->commit + 1 + below(follower, last - follower->commit));
            counts.replaced++;
        }
        break;
    case 6:
    case 7:
    case 8:
        if (last > follower->commit)
            follower->commit += 1 + below(follower, last - follower->commit);
        break;
    default:
        append_entry(follower, last + 1);
        break;
    }
}

struct reading {
    struct follower *follower;
    struct log *log;
};

static bool on_read(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                    size_t len)
{
    struct reading *reading = context;
    (void)type;
    take_entry(reading->follower, reading->log, index, term, data, len);
    return true;
}

/* Reads back some of the durable entries. */
static void read_some(struct follower *follower)
{
    static struct log read;
    struct reading reading = {follower, &read};

    replay(follower, follower->ops_count, &expected);
    uint64_t durable = wal_durable_index(follower->wal);
    uint64_t low = expected.first;
    if (low < follower->snapshot_index)
        low = follower->snapshot_index; /* the rest may be gone */
    if (follower->snapshot_received)
        low++;
    if (!expected.first || low < expected.first || durable < low || durable > expected.last)
        return;
    uint64_t first = low + below(follower, durable - low + 1);
    uint64_t last = first + below(follower, durable - first + 1);
    read.first = read.last = 0;
    int error = wal_read(follower->wal, first, last, on_read, &reading, follower->message,
                         sizeof follower->message);
    if (powerless_disk_stopped(follower->disk))
        return;
    check(follower, !error && read.first == first && read.last == last, "entries are read back");
    for (uint64_t index = first; index <= last && !follower->broken; index++)
        check(follower, read.entries[index].content == expected.entries[index].content,
              "an entry is read back that was replaced");
    counts.reads++;
}

static void work(struct follower *follower)
{
    uint64_t before, after, last;
    wal_inspect_files(follower->disk, DIRECTORY, &before, &last);

    for (int round = 0; round < 40 && !follower->failed && !follower->broken &&
                        !powerless_disk_stopped(follower->disk);
         round++) {
        uint64_t count = below(follower, 14);
        for (uint64_t i = 0; i < count && has_room(follower) && follower->ops_count < OPS_MAX - 8;
             i++) {
            one_op(follower);
            if (below(follower, 6) == 0)
                wal_flush(follower->wal);
        }
        check_durable_index(follower);
        wal_flush(follower->wal);
        wal_want_room(follower->wal, 30000);
        uv_run(&follower->loop, below(follower, 3) ? UV_RUN_DEFAULT : UV_RUN_NOWAIT);
        check_durable_index(follower);
        if (below(follower, 4) == 0)
            read_some(follower);
    }
    wal_inspect_files(follower->disk, DIRECTORY, &after, &last);
    counts.dropped_files += after - before;
}

/* As raft starts: a log that does not reach a received snapshot, or contradicts it, is void. One
 * without entries does not say where it begins. */
static void start(struct follower *follower)
{
    replay(follower, follower->ops_count, &expected);
    follower->term = expected.term;
    follower->commit = follower->snapshot_index;
    if (!follower->snapshot_index || !follower->snapshot_received)
        return;
    if (expected.last < follower->snapshot_index)
        counts.short_starts++;
    if (has_entry(&expected, follower->snapshot_index, follower->snapshot_term))
        return;
    /* Or it begins just behind the snapshot. */
    if (expected.first == follower->snapshot_index + 1)
        return;
    append_reset(follower);
    counts.void_logs++;
    wal_drop_until(follower->wal, follower->snapshot_index);
}

static void set_trap(struct follower *follower)
{
    switch (below(follower, 8)) {
    case 0:
        powerless_disk_stop_at(follower->disk, 1 + below(follower, 8));
        break;
    case 1:
        powerless_disk_fail(follower->disk, POWERLESS_SYNC, 1 + below(follower, 20), 1, -EIO);
        break;
    case 2:
        powerless_disk_fail(follower->disk, POWERLESS_UNLINK, 1, 1, -EIO);
        powerless_disk_stop_at(follower->disk, 1 + below(follower, 200));
        break;
    default:
        powerless_disk_stop_at(follower->disk, 1 + below(follower, 200));
        break;
    }
}

static void one_point(struct follower *follower, bool last)
{
    const struct wal_options options = {.segment_bytes = SEGMENT_BYTES,
                                        .snapshot_index = follower->snapshot_index,
                                        .snapshot_received = follower->snapshot_received};
    counts.points++;
    if (!last)
        set_trap(follower);
    follower->found.first = follower->found.last = follower->found.term = follower->found.vote = 0;
    follower->failed = false;
    int error =
        wal_open(&follower->loop, powerless_disk_calls(follower->disk), DIRECTORY, &options,
                 &handler, follower, follower->message, sizeof follower->message, &follower->wal);
    if (error) {
        check(follower, !last && (error == -EIO || error == -ENOSPC), "the log is refused");
        counts.failed_starts++;
    } else {
        counts.starts++;
        compare(follower);
        if (follower->ops_count)
            follower->durable_write = follower->ops[follower->ops_count - 1].write;
        start(follower);
        if (!follower->broken && !last)
            work(follower);
    }
    wal_close(follower->wal);
    follower->wal = NULL;
    uv_run(&follower->loop, UV_RUN_DEFAULT);
    if (below(follower, 3) == 0)
        powerless_disk_kill(follower->disk);
    else
        powerless_disk_cut(follower->disk, rng_advance(&follower->random));
    powerless_disk_fail(follower->disk, POWERLESS_SYNC, 1, 0, 0);
    powerless_disk_fail(follower->disk, POWERLESS_UNLINK, 1, 0, 0);
}

static bool one_disk(uint64_t seed)
{
    static struct follower follower; /* large */

    memset(&follower, 0, sizeof follower);
    follower.random = seed;
    int error = uv_loop_init(&follower.loop);
    assert(!error);
    follower.disk = powerless_disk_new(rng_advance(&follower.random));
    for (int i = 0; i < POINTS_OF_ONE_DISK && !follower.broken; i++)
        one_point(&follower, false);
    powerless_disk_stop_at(follower.disk, 0);
    if (!follower.broken)
        one_point(&follower, true);
    if (follower.broken)
        tap_note("disk %llu: %s: %s", (unsigned long long)seed, follower.broken, follower.message);
    powerless_disk_free(follower.disk);
    error = uv_loop_close(&follower.loop);
    assert(!error);
    return !follower.broken;
}

int main(void)
{
    bool good = wal_inspect_disks("POINTS", POINTS_DEFAULT, &counts.points, one_disk);
    tap_ok(good, "%llu points: each start recovers a prefix of what was appended",
           (unsigned long long)counts.points);
    tap_note("%llu starts, %llu that failed; %llu entries replaced others, %llu resets",
             (unsigned long long)counts.starts, (unsigned long long)counts.failed_starts,
             (unsigned long long)counts.replaced, (unsigned long long)counts.resets);
    tap_note("%llu snapshots of its own, %llu received, %llu of them of this log; %llu starts on a "
             "void log, %llu on one that ended early; %llu files dropped",
             (unsigned long long)counts.own, (unsigned long long)counts.received,
             (unsigned long long)counts.matching, (unsigned long long)counts.void_logs,
             (unsigned long long)counts.short_starts, (unsigned long long)counts.dropped_files);
    tap_note("not durable: %llu found, %llu gone; %llu times read",
             (unsigned long long)counts.undurable_found, (unsigned long long)counts.undurable_gone,
             (unsigned long long)counts.reads);
    tap_ok(counts.failed_starts && counts.replaced > counts.points && counts.resets &&
               counts.own > counts.points && counts.matching && counts.void_logs &&
               counts.short_starts && counts.dropped_files > counts.points / 4 &&
               counts.undurable_found && counts.undurable_gone && counts.reads,
           "the runs covered every kind of event");
    return tap_done();
}
