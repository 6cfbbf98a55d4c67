/*
 * Tests a real follower and its storage under changing leaders. Its log is appended to, overwritten
 * and replaced by snapshots, it takes its own snapshots, and the power fails at random points. Each
 * restart must succeed and find everything that the follower acknowledged as durable.
 *
 * A leader is simulated by the list of its entries' terms. SEED replays a run, and CUTS sets the
 * number of restarts.
 */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <uv.h>

#include "fs/io/store/snapshot_file.h"
#include "fs/io/store/snapshot_file_internal.h"
#include "fs/io/store/wal.h"
#include "fs/node/node_internal.h"
#include "fs/node/replicated_log/replica_internal.h"
#include "fs/wire/peer_codec.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/powerless_disk.h"
#include "tests/lib/tap.h"
#include "tests/lib/wal_inspect.h"

#define DIRECTORY "/data"

enum {
    CUTS_DEFAULT = 1500,
    CUTS_OF_ONE_DISK = 30,
    SEGMENT_BYTES = 24 << 10,
    INDEX_MAX = 60000,
    ENTRY_BYTES = 200,
    SNAPSHOT_MAX = 16384,
};

static const struct raft_member members[] = {{1, true}, {2, true}, {3, true}};

/* The cluster as far as the follower sees it. */
struct leader {
    uint64_t id;
    uint64_t term;
    uint64_t terms[INDEX_MAX]; /* of its entries */
    uint64_t last;
    uint64_t committed;
    uint64_t round;
    uint64_t acked; /* the follower has acknowledged all entries up to here */
};

struct follower {
    uv_loop_t loop;
    struct powerless_disk *disk;
    struct wal *wal;
    struct snapshot_writer *snapshots;
    struct node *node;
    void *memory;
    uint64_t incarnation;
    bool started;
    bool failed;
    bool urgent;
    bool restoring;
    uint64_t replay_first, replay_last;
    uint64_t told_term; /* the highest that it has sent */
    struct leader leader;
    /* What a start found. */
    struct snapshot_info snapshot;
    uint64_t found_term;
    uint64_t found[INDEX_MAX]; /* terms */
    char sending[SNAPSHOT_MAX];
    size_t sending_len;
    const char *broken;
    char message[512];
};

static uint64_t random_state;
static struct fixture *fixture; /* whose state is in the leaders' snapshots */
static struct {
    uint64_t cuts, failed_starts, acked, resets, received, received_matching, refused, own,
        replayed, from_received, from_own, void_starts, terms;
} counts;

static uint64_t below(uint64_t end)
{
    return rng_advance(&random_state) % end;
}

static void check(struct follower *follower, bool ok, const char *what)
{
    if (!ok && !follower->broken)
        follower->broken = what;
}

static void step(struct follower *follower, struct node_event *event);

/* What the node says */

static void on_send(struct follower *follower, const struct raft_message *message)
{
    struct leader *leader = &follower->leader;

    if (message->term > follower->told_term)
        follower->told_term = message->term;
    if (message->type != RAFT_MESSAGE_APPEND_REPLY || message->append_reply.rejected ||
        message->term != leader->term || message->to != leader->id)
        return;
    check(follower, message->append_reply.match <= leader->last,
          "more is acknowledged than is there");
    if (message->append_reply.match > leader->acked)
        leader->acked = message->append_reply.match;
    counts.acked++;
}

static void sink(void *context, const struct node_action *action)
{
    struct follower *follower = context;
    switch (action->type) {
    case NODE_ACTION_PERSIST_STATE:
        wal_append_state(follower->wal, action->persist_state.write, action->persist_state.term,
                         action->persist_state.vote);
        follower->urgent = true;
        break;
    case NODE_ACTION_PERSIST_ENTRY:
        wal_append_entry(follower->wal, action->persist_entry.write, action->persist_entry.index,
                         action->persist_entry.term, action->persist_entry.entry_type,
                         action->persist_entry.data.data, action->persist_entry.data.len);
        follower->urgent = true;
        break;
    case NODE_ACTION_PERSIST_RESET:
        wal_append_reset(follower->wal, action->persist_reset.write, action->persist_reset.index,
                         action->persist_reset.term);
        follower->urgent = true;
        counts.resets++;
        counts.void_starts += !follower->started;
        break;
    case NODE_ACTION_SEND:
        on_send(follower, action->send.message);
        break;
    case NODE_ACTION_SNAPSHOT_CHUNK:
        snapshot_receive_chunk(follower->snapshots, action->snapshot_chunk.index,
                               action->snapshot_chunk.term, action->snapshot_chunk.offset,
                               action->snapshot_chunk.data.data, action->snapshot_chunk.data.len,
                               action->snapshot_chunk.done);
        break;
    case NODE_ACTION_REPLAY:
        follower->replay_first = action->replay.first;
        follower->replay_last = action->replay.last;
        break;
    case NODE_ACTION_FAILED:
        follower->failed = true;
        check(follower, follower->started && powerless_disk_stopped(follower->disk),
              action->failed.reason);
        break;
    default:
        break;
    }
}

static void step_once(struct follower *follower, struct node_event *event)
{
    event->now_ms = 1000;
    event->wall_ms = 1000;
    event->log_room = follower->wal ? wal_room(follower->wal) : 0;
    event->snapshot_room = snapshot_writer_room(follower->snapshots);
    node_step(follower->node, event, sink, follower);
}

static bool replay_entry(void *context, uint64_t index, uint64_t term, uint32_t type,
                         const char *data, size_t len)
{
    struct follower *follower = context;
    check(follower, term == follower->leader.terms[index], "another entry is replayed");
    counts.replayed++;
    step_once(follower, &(struct node_event){.type = NODE_EVENT_REPLAYED,
                                             .replayed = {index, type, {data, len}}});
    return !follower->failed;
}

/* What the daemon's loop has to do, in this order. */
static void step(struct follower *follower, struct node_event *event)
{
    step_once(follower, event);
    while (!follower->failed && follower->replay_first) {
        uint64_t first = follower->replay_first;
        follower->replay_first = 0;
        int error = wal_read(follower->wal, first, follower->replay_last, replay_entry, follower,
                             follower->message, sizeof follower->message);
        follower->failed = follower->failed || error;
        check(follower, !error || powerless_disk_stopped(follower->disk),
              "what is replayed is not there");
    }
    if (!follower->wal || !follower->started || follower->failed)
        return;
    wal_want_room(follower->wal, 40000);
    snapshot_writer_consider(follower->snapshots, follower->node, wal_written_bytes(follower->wal),
                             wal_is_short_of_room(follower->wal));
}

static void end_turn(struct follower *follower)
{
    if (follower->urgent)
        wal_flush(follower->wal);
    follower->urgent = false;
}

/* The edges */

static void on_state(void *context, uint64_t term, uint64_t vote)
{
    struct follower *follower = context;
    follower->found_term = term;
    step(follower,
         &(struct node_event){.type = NODE_EVENT_RECOVERED_STATE, .recovered_state = {term, vote}});
}

static void on_entry(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                     size_t len)
{
    struct follower *follower = context;
    assert(index < INDEX_MAX);
    follower->found[index] = term;
    step(follower, &(struct node_event){.type = NODE_EVENT_RECOVERED_ENTRY,
                                        .recovered_entry = {index, term, type, {data, len}}});
}

static void on_durable(void *context, uint64_t write)
{
    step(context, &(struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {write}});
    end_turn(context);
}

static void on_write_failed(void *context, int error, const char *file)
{
    (void)error;
    (void)file;
    step(context, &(struct node_event){.type = NODE_EVENT_PERSIST_FAILED});
}

static const struct wal_handler wal_handler = {on_state, on_entry, on_durable, on_write_failed};

static void on_own_snapshot(void *context, uint64_t index)
{
    struct follower *follower = context;
    counts.own++;
    if (follower->failed)
        return;
    step(follower, &(struct node_event){.type = NODE_EVENT_COMPACTED, .compacted = {index}});
    wal_drop_until(follower->wal, index);
    end_turn(follower);
}

static void on_own_failed(void *context, const char *why)
{
    struct follower *follower = context;
    (void)why;
    check(follower, powerless_disk_stopped(follower->disk), "a snapshot is given up");
}

static void on_received(void *context, const struct snapshot_info *info,
                        const struct raft_member *of, size_t count)
{
    struct follower *follower = context;
    uint64_t resets = counts.resets;
    uint64_t applied, term;

    counts.received++;
    if (follower->failed)
        return;
    step(follower, &(struct node_event){.type = NODE_EVENT_SNAPSHOT_DURABLE,
                                        .snapshot_durable = {info->index, info->term, of, count}});
    node_get_applied(follower->node, &applied, &term);
    if (!follower->failed && resets == counts.resets) {
        counts.received_matching++;
        if (applied == info->index)
            wal_drop_until(follower->wal, info->index);
    }
    end_turn(follower);
}

static void on_refused(void *context, const char *why)
{
    struct follower *follower = context;
    (void)why;
    counts.refused++;
    if (!follower->failed)
        step(follower, &(struct node_event){.type = NODE_EVENT_SNAPSHOT_REFUSED});
    end_turn(follower);
}

static const struct snapshot_handler snapshot_handler = {on_own_snapshot, on_own_failed,
                                                         on_received, on_refused};

/* Starting */

static bool boot(struct follower *follower)
{
    static const struct snapshot_options options = {
        .log_bytes = 20000, .ahead_bytes = 65536, .in_process = true};
    struct node_config config = {.id = 2,
                                 .incarnation = ++follower->incarnation,
                                 .boot_id = {1},
                                 .file_device = 1,
                                 .file_inode = 1,
                                 .ttl_ms = 10000,
                                 .op_timeout_ms = 5000,
                                 .members = members,
                                 .members_count = 3};
    const struct disk *disk = powerless_disk_calls(follower->disk);

    follower->memory = calloc(1, node_size(&fixture_limits));
    follower->node = node_init(follower->memory, &fixture_limits, &config);
    assert(follower->node);
    follower->started = follower->failed = follower->urgent = false;
    follower->replay_first = 0;
    follower->found_term = 0;
    memset(follower->found, 0, sizeof follower->found);
    int error = snapshot_load(disk, DIRECTORY, follower->node, &follower->snapshot,
                              follower->message, sizeof follower->message);
    if (!error)
        error =
            snapshot_writer_open(&follower->loop, disk, DIRECTORY, &options, &follower->snapshot,
                                 follower->node, &snapshot_handler, follower, &follower->snapshots);
    if (!error && follower->snapshot.index)
        step(follower, &(struct node_event){.type = NODE_EVENT_RECOVERED_SNAPSHOT,
                                            .recovered_snapshot = {follower->snapshot.index,
                                                                   follower->snapshot.term}});
    struct wal_options wal_options = {.segment_bytes = SEGMENT_BYTES,
                                      .snapshot_index = follower->snapshot.index,
                                      .snapshot_received = follower->snapshot.received};
    if (!error)
        error = wal_open(&follower->loop, disk, DIRECTORY, &wal_options, &wal_handler, follower,
                         follower->message, sizeof follower->message, &follower->wal);
    if (error) {
        check(follower, powerless_disk_stopped(follower->disk), "the follower does not start");
        return false;
    }
    step(follower, &(struct node_event){.type = NODE_EVENT_START});
    follower->started = true;
    counts.from_received += follower->snapshot.index && follower->snapshot.received;
    counts.from_own += follower->snapshot.index && !follower->snapshot.received;
    if (follower->snapshot.index && !follower->failed) {
        uint64_t index = follower->snapshot.index;
        step(follower, &(struct node_event){.type = NODE_EVENT_COMPACTED, .compacted = {index}});
        wal_drop_until(follower->wal, index);
    }
    end_turn(follower);
    return true;
}

/* Checks that the follower still has all that it acknowledged. */
static void compare(struct follower *follower)
{
    const struct leader *leader = &follower->leader;
    const struct snapshot_info *snapshot = &follower->snapshot;

    check(follower, follower->found_term >= follower->told_term,
          "the follower has forgotten a term");
    check(follower,
          !snapshot->index || (snapshot->index <= leader->committed &&
                               snapshot->term == leader->terms[snapshot->index]),
          "the follower's snapshot has uncommitted entries");
    for (uint64_t index = snapshot->index + 1; index <= leader->acked; index++)
        check(follower, follower->found[index] == leader->terms[index],
              "the follower has lost what it reported durable");
}

static void die(struct follower *follower)
{
    snapshot_writer_close(follower->snapshots);
    follower->snapshots = NULL;
    wal_close(follower->wal);
    follower->wal = NULL;
    uv_run(&follower->loop, UV_RUN_DEFAULT);
    free(follower->memory);
}

/* Leaders */

static void grow(struct leader *leader, uint64_t count)
{
    for (; count && leader->last < INDEX_MAX - 1; count--)
        leader->terms[++leader->last] = leader->term;
}

/* Some of what was not committed is gone. */
static void elect(struct leader *leader)
{
    uint64_t kept = leader->committed + below(leader->last - leader->committed + 1);
    leader->id = below(2) ? 1 : 3;
    leader->term += 1 + below(2);
    leader->last = kept;
    leader->round = 0;
    if (leader->acked > kept)
        leader->acked = kept;
    grow(leader, 1 + below(10));
    counts.terms++;
}

static void deliver(struct follower *follower, const char *bytes, size_t len)
{
    step(follower, &(struct node_event){.type = NODE_EVENT_MESSAGE, .message = {bytes, len}});
    while (!follower->failed && node_wants_turn_end(follower->node))
        step(follower, &(struct node_event){.type = NODE_EVENT_TURN_END});
    end_turn(follower);
}

static void send_append(struct follower *follower)
{
    static char bytes[64 << 10];
    static const char data[ENTRY_BYTES];
    struct leader *leader = &follower->leader;
    uint64_t prev = leader->acked + below(8);
    prev -= prev < 4 ? prev : below(5);
    prev = prev > leader->last ? leader->last : prev;
    uint64_t count = below(30);
    count = count > leader->last - prev ? leader->last - prev : count;
    struct raft_message message = {.type = RAFT_MESSAGE_APPEND,
                                   .from = leader->id,
                                   .to = 2,
                                   .term = leader->term,
                                   .append = {.prev_index = prev,
                                              .prev_term = leader->terms[prev],
                                              .commit = leader->committed,
                                              .committed = leader->committed,
                                              .round = ++leader->round,
                                              .count = (uint32_t)count}};
    size_t len = codec_encode_message(&message, bytes);
    for (uint64_t i = 1; i <= count; i++) {
        len +=
            codec_encode_entry(leader->terms[prev + i], RAFT_ENTRY_NOOP, sizeof data, bytes + len);
        memcpy(bytes + len, data, sizeof data);
        len += sizeof data;
    }
    deliver(follower, bytes, len);
}

/* Returns where the leader's latest terms up to `index` begin, as a snapshot lists them. */
static struct term_starts terms_until(const struct leader *leader, uint64_t index)
{
    struct term_starts starts = {0};
    for (size_t count = 0; index > 0 && count < TERMS_KEPT; index--)
        if (leader->terms[index] != leader->terms[index - 1])
            starts.items[count++] = (struct log_position){index, leader->terms[index]};
    return starts;
}

/* The state is always the same one: here it is the log that counts. */
static void make_snapshot(struct follower *follower, uint64_t index)
{
    static struct snapshot_file__output output;
    struct powerless_disk *disk = powerless_disk_new(1);
    struct snapshot_file__path path = snapshot_file__path("/leader", index, "");
    fixture->node->replica->terms = terms_until(&follower->leader, index);
    int error = snapshot_file__write(&output, powerless_disk_calls(disk), path.text, fixture->node,
                                     index, follower->leader.terms[index]);
    follower->sending_len = (size_t)powerless_disk_used(disk);
    bool read = powerless_disk_peek(disk, path.text, 0, follower->sending, follower->sending_len);
    assert(!error && read);
    powerless_disk_free(disk);
}

static void run_a_little(struct follower *follower)
{
    uv_run(&follower->loop, below(4) ? UV_RUN_NOWAIT : UV_RUN_DEFAULT);
}

/* All of it, or not all of it; sometimes damaged. */
static void send_snapshot(struct follower *follower)
{
    char bytes[SNAPSHOT_MAX + CODEC_PEER_HEADER_BYTES];
    struct leader *leader = &follower->leader;
    uint64_t ahead = leader->committed < 60 ? leader->committed : 60;
    uint64_t index = leader->committed - below(ahead);
    size_t at = 0;

    make_snapshot(follower, index);
    if (below(8) == 0)
        follower->sending[below(follower->sending_len)] ^= 1;
    while (at < follower->sending_len && !follower->failed && below(40)) {
        size_t part = follower->sending_len - at;
        if (below(4))
            part = 1 + below(part);
        struct raft_message message = {.type = RAFT_MESSAGE_SNAPSHOT,
                                       .from = leader->id,
                                       .to = 2,
                                       .term = leader->term,
                                       .snapshot = {.index = index,
                                                    .index_term = leader->terms[index],
                                                    .offset = at,
                                                    .bytes = (uint32_t)part,
                                                    .done = at + part == follower->sending_len,
                                                    .round = ++leader->round}};
        size_t len = codec_encode_message(&message, bytes);
        memcpy(bytes + len, follower->sending + at, part);
        deliver(follower, bytes, len + part);
        at += part;
        if (below(3) == 0)
            run_a_little(follower);
        if (below(6) == 0 && !follower->failed)
            send_append(follower);
    }
}

static void work(struct follower *follower)
{
    struct leader *leader = &follower->leader;

    for (int turn = 0; turn < 120 && !follower->failed && !follower->broken; turn++) {
        switch (below(16)) {
        case 0:
            elect(leader);
            break;
        case 1:
        case 2:
            grow(leader, below(60));
            break;
        case 3:
        case 4:
        case 5:
            /* Only what is of the leader's own term is committed by counting. */
            if (leader->terms[leader->last] == leader->term)
                leader->committed += below(leader->last - leader->committed + 1);
            break;
        case 6:
            if (leader->committed > 0)
                send_snapshot(follower);
            break;
        default:
            send_append(follower);
            break;
        }
        if (below(3) == 0)
            run_a_little(follower);
    }
}

static bool one_disk(uint64_t seed)
{
    static struct follower follower;

    memset(&follower, 0, sizeof follower);
    random_state = seed;
    if (uv_loop_init(&follower.loop))
        abort();
    follower.disk = powerless_disk_new(seed);
    follower.leader = (struct leader){.id = 1, .term = 1};
    grow(&follower.leader, 5);
    for (int i = 0; i <= CUTS_OF_ONE_DISK && !follower.broken; i++) {
        powerless_disk_stop_at(follower.disk, i == CUTS_OF_ONE_DISK ? 0 : 1 + below(300));
        if (boot(&follower)) {
            compare(&follower);
            work(&follower);
        } else {
            counts.failed_starts++;
        }
        die(&follower);
        counts.cuts++;
        if (below(4) == 0)
            powerless_disk_kill(follower.disk);
        else
            powerless_disk_cut(follower.disk, below(UINT64_MAX));
    }
    if (follower.broken)
        tap_note("disk %llu: %s: %s", (unsigned long long)seed, follower.broken, follower.message);
    powerless_disk_free(follower.disk);
    if (uv_loop_close(&follower.loop))
        abort();
    return !follower.broken;
}

int main(void)
{
    fixture = fixture_open(&fixture_limits);
    bool good = wal_inspect_disks("CUTS", CUTS_DEFAULT, &counts.cuts, one_disk);
    fixture_close(fixture);
    tap_ok(good, "%llu starts: all that a follower reported durable is there",
           (unsigned long long)counts.cuts);
    tap_note(
        "%llu starts failed, %llu were from a leader's snapshot, %llu from one of its own, %llu "
        "found the log void; %llu leaders",
        (unsigned long long)counts.failed_starts, (unsigned long long)counts.from_received,
        (unsigned long long)counts.from_own, (unsigned long long)counts.void_starts,
        (unsigned long long)counts.terms);
    tap_note("%llu acknowledgements, %llu resets, %llu entries replayed; snapshots: %llu received, "
             "%llu of them without a reset, %llu refused, %llu of its own",
             (unsigned long long)counts.acked, (unsigned long long)counts.resets,
             (unsigned long long)counts.replayed, (unsigned long long)counts.received,
             (unsigned long long)counts.received_matching, (unsigned long long)counts.refused,
             (unsigned long long)counts.own);
    tap_ok(counts.failed_starts && counts.from_received && counts.from_own && counts.void_starts &&
               counts.acked > counts.cuts && counts.resets > counts.void_starts &&
               counts.replayed && counts.received_matching && counts.refused &&
               counts.own > counts.cuts / 10,
           "the runs covered every kind of event");
    return tap_done();
}
