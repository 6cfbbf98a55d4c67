/*
 * Tests flow control while a snapshot is sent. Two Raft cores are connected by a simulated link
 * with a given latency and bandwidth. The tests count round trips and bytes, and measure how long
 * heartbeats are delayed.
 */
#include <stdlib.h>

#include "tests/lib/raft_lone.h"

enum { CHUNK = RAFT_CHUNK_BYTES_MAX, QUEUE_MAX = 4096, RECEIVER = 3, SENDER = 2 };

/* One direction of the link. */
struct queue {
    size_t first;
    size_t count;
    struct {
        struct raft_message message;
        uint64_t sent_ms;
        uint64_t arrives_ms;
    } items[QUEUE_MAX];
};

struct link {
    struct lone *leader;
    struct lone *follower;
    uint64_t snapshot_bytes;
    uint64_t round_trip_ms;
    uint64_t bytes_per_ms;
    uint64_t busy_until; /* in the times of one byte */
    uint64_t lost_chunk; /* the number of a chunk that gets lost, from 1; 0: none */
    struct queue out;
    struct queue back;

    uint64_t chunks;          /* that were sent */
    uint64_t written;         /* bytes of the follower's file */
    uint64_t written_index;   /* of that file */
    bool whole;               /* likewise */
    uint64_t in_flight;       /* chunks in `out` */
    uint64_t most_in_flight;  /* at any time */
    uint64_t longest_wait_ms; /* of a message in `out`, beyond the delay */
};

static void put(struct link *link, struct queue *queue, struct raft_message message,
                uint64_t leaves_ms)
{
    const size_t at = (queue->first + queue->count++) % QUEUE_MAX;

    if (queue->count > QUEUE_MAX)
        abort();
    queue->items[at].message = message;
    queue->items[at].sent_ms = link->leader->now_ms;
    queue->items[at].arrives_ms = leaves_ms + link->round_trip_ms / 2;
}

static bool take(const struct link *link, struct queue *queue, struct raft_message *ret_message,
                 uint64_t *ret_waited_ms)
{
    if (queue->count == 0 || queue->items[queue->first].arrives_ms > link->leader->now_ms)
        return false;
    *ret_message = queue->items[queue->first].message;
    *ret_waited_ms =
        link->leader->now_ms - queue->items[queue->first].sent_ms - link->round_trip_ms / 2;
    queue->first = (queue->first + 1) % QUEUE_MAX;
    queue->count--;
    return true;
}

static bool has_bytes(const struct raft_message *message)
{
    return message->type == RAFT_MESSAGE_SNAPSHOT && message->snapshot.bytes > 0;
}

static void send_out(struct link *link, struct raft_message message)
{
    const uint64_t now = link->leader->now_ms * link->bytes_per_ms;

    if (link->busy_until < now)
        link->busy_until = now;
    if (has_bytes(&message)) {
        if (message.snapshot.offset >= link->snapshot_bytes)
            return;
        message.snapshot.done = link->snapshot_bytes - message.snapshot.offset <= CHUNK;
        link->busy_until += message.snapshot.bytes;
        if (++link->chunks == link->lost_chunk)
            return;
        if (++link->in_flight > link->most_in_flight)
            link->most_in_flight = link->in_flight;
    }
    put(link, &link->out, message, link->busy_until / link->bytes_per_ms);
}

static void receive(struct link *link, struct raft_message message)
{
    struct lone *follower = link->follower;

    message.from = SENDER;
    message.to = 1;
    lone_message(follower, message);
    const struct raft_action *write = lone_action(follower, RAFT_ACTION_SNAPSHOT_CHUNK);
    if (write != NULL) {
        check(write->snapshot_chunk.offset == 0 || write->snapshot_chunk.offset == link->written);
        link->written = write->snapshot_chunk.offset + message.snapshot.bytes;
        link->written_index = write->snapshot_chunk.index;
        link->whole = write->snapshot_chunk.done;
    }
    const struct raft_message *reply = lone_sent(follower, RAFT_MESSAGE_SNAPSHOT_REPLY, SENDER);
    if (reply != NULL)
        put(link, &link->back, *reply, link->leader->now_ms);
}

/* The other voter answers everything at once. */
static void pass_ms(struct link *link)
{
    struct lone *leader = link->leader;
    struct raft_message message;
    uint64_t waited_ms;

    lone_tick(leader, leader->now_ms + 1);
    link->follower->now_ms = leader->now_ms;
    lone_reply(leader, 2, raft_get_last_index(leader->raft), leader->raft->round);
    while (take(link, &link->out, &message, &waited_ms)) {
        link->in_flight -= has_bytes(&message);
        if (!has_bytes(&message) && link->longest_wait_ms < waited_ms)
            link->longest_wait_ms = waited_ms;
        receive(link, message);
    }
    while (take(link, &link->back, &message, &waited_ms)) {
        message.from = RECEIVER;
        message.to = 1;
        lone_message(leader, message);
    }
    while (raft_wants_turn_end(leader->raft)) {
        lone_turn_end(leader);
        const struct raft_message *sent = lone_sent(leader, RAFT_MESSAGE_SNAPSHOT, RECEIVER);
        if (sent != NULL)
            send_out(link, *sent);
    }
}

static void make_snapshot(struct lone *leader)
{
    check(lone_propose(leader, 1, 1) == RAFT_OK);
    lone_persisted(leader);
    const uint64_t last = raft_get_last_index(leader->raft);
    lone_reply(leader, 2, last, 1);
    check(lone_step(leader, (struct raft_event){.type = RAFT_EVENT_COMPACTED,
                                                .compacted = {last, last}}) == RAFT_OK);
}

static struct link *link_new(uint64_t chunks, uint64_t round_trip_ms, uint64_t bytes_per_ms)
{
    struct link *link = calloc(1, sizeof(*link));

    if (link == NULL)
        abort();
    link->snapshot_bytes = chunks * CHUNK;
    link->round_trip_ms = round_trip_ms;
    link->bytes_per_ms = bytes_per_ms;
    link->leader = lone_new_of(3, 3);
    check(lone_start(link->leader) == RAFT_OK && lone_lead(link->leader));
    make_snapshot(link->leader);
    link->follower = lone_new_of(3, 3);
    check(lone_step(link->follower, state_event(raft_get_term(link->leader->raft), 0)) == RAFT_OK);
    check(lone_start(link->follower) == RAFT_OK);
    return link;
}

static void link_free(struct link *link)
{
    lone_free(link->leader);
    lone_free(link->follower);
    free(link);
}

/* Returns the time that passes until so many chunks are written. */
static uint64_t run_until(struct link *link, uint64_t chunks)
{
    const uint64_t began_ms = link->leader->now_ms;

    while (link->written < chunks * CHUNK && link->leader->now_ms < began_ms + 1000 * 1000)
        pass_ms(link);
    return link->leader->now_ms - began_ms;
}

static void at_most(uint64_t got, uint64_t most, const char *what)
{
    tap_ok(got <= most, "%s: %llu, at most %llu", what, (unsigned long long)got,
           (unsigned long long)most);
}

enum { FAST = 1000 * 1000 };

static void test_distance(void)
{
    struct link *link = link_new(640, 40, FAST);

    at_most(run_until(link, 640) / 40, 24, "round trips for 80 MiB at 40 ms");
    tap_equal(link->chunks, 640, "no chunk is sent twice");
    tap_equal(link->most_in_flight, RAFT_CHUNKS_MAX, "the window grows to RAFT_CHUNKS_MAX chunks");
    for (int i = 0; i < 1000; i++)
        pass_ms(link);
    tap_equal(link->chunks, 640, "nothing is sent again while the receiver checks the whole");
    link_free(link);

    link = link_new(640, 300, FAST);
    at_most(run_until(link, 640) / 300, 28, "round trips for 80 MiB at 300 ms");
    tap_equal(link->chunks, 640, "heartbeats within a round trip repeat no chunk");
    link_free(link);
}

static void test_thin_links(void)
{
    static const uint64_t speeds[] = {100, 1000, 10000}; /* kB/s */

    for (size_t i = 0; i < sizeof(speeds) / sizeof(speeds[0]); i++) {
        struct link *link = link_new(100, 40, speeds[i]);
        const uint64_t chunk_ms = CHUNK / speeds[i];
        tap_note("%llu kB/s", (unsigned long long)speeds[i]);
        at_most(run_until(link, 100), 105 * chunk_ms + 3 * 40, "ms on a thin link, which is busy");
        at_most(link->longest_wait_ms, LONE_HEARTBEAT_MS + 2 * chunk_ms + 40,
                "ms that a heartbeat waits on a thin link");
        tap_equal(link->chunks, 100, "no chunk is sent twice on a thin link");
        link_free(link);
    }

    struct link *link = link_new(400, 40, FAST);
    run_until(link, 200);
    link->bytes_per_ms = 1000;
    link->busy_until = 0;
    run_until(link, 350);
    link->longest_wait_ms = 0;
    run_until(link, 400);
    at_most(link->longest_wait_ms, LONE_HEARTBEAT_MS + 2 * CHUNK / 1000,
            "ms that a heartbeat waits after the link has become thin");
    link_free(link);
}

static void test_losses(void)
{
    struct link *link = link_new(320, 40, FAST);

    link->lost_chunk = 100;
    at_most(run_until(link, 320) / 40, 18, "round trips with a lost chunk");
    at_most(link->chunks, 320 + RAFT_CHUNKS_MAX, "chunks sent when one is lost");
    link_free(link);

    link = link_new(320, 40, FAST);
    link->lost_chunk = 320;
    at_most(run_until(link, 320) / 40, 18, "round trips if the last chunk is lost");
    tap_equal(link->chunks, 321, "only the last chunk is sent again");
    link_free(link);

    link = link_new(320, 40, FAST);
    run_until(link, 100);
    link->out.count = link->back.count = link->in_flight = 0;
    lone_step(link->leader,
              (struct raft_event){.type = RAFT_EVENT_CONNECTED, .connected = {RECEIVER}});
    pass_ms(link);
    tap_equal(link->in_flight, 1, "a new connection gets a chunk at once");
    at_most(run_until(link, 320) / 40, 12, "round trips for the rest on a new connection");
    at_most(link->chunks, 320 + RAFT_CHUNKS_MAX + 1, "chunks with a new connection");
    link_free(link);
}

static void test_newer_snapshot(void)
{
    struct link *link = link_new(320, 40, FAST);

    run_until(link, 100);
    make_snapshot(link->leader);
    at_most(run_until(link, 320) / 40, 16, "round trips for a newer snapshot");
    tap_ok(link->whole && link->written_index == link->leader->raft->snapshot_index,
           "the newer snapshot arrives whole");
    at_most(link->most_in_flight, RAFT_CHUNKS_MAX + 1, "chunks of both snapshots in flight");
    link_free(link);
}

static void test_troubled_receiver(void)
{
    struct link *link = link_new(320, 40, FAST);

    run_until(link, 100);
    const uint64_t written = link->written / CHUNK;
    link->round_trip_ms = 1000 * 1000;
    for (int i = 0; i < 10 * 1000; i++)
        pass_ms(link);
    at_most(link->chunks - written, 2 * RAFT_CHUNKS_MAX, "chunks for a receiver that has frozen");
    link_free(link);

    link = link_new(100, 40, FAST);
    for (int refusals = 0; refusals <= RAFT_SETBACKS_MAX; refusals++) {
        link->most_in_flight = link->written = 0;
        run_until(link, 100);
        tap_equal(link->most_in_flight, refusals < RAFT_SETBACKS_MAX ? RAFT_CHUNKS_MAX : 1,
                  "the window has the expected size after %d refusals of the snapshot", refusals);
        for (int i = 0; i < 40; i++)
            pass_ms(link);
        link->whole = false;
        lone_step(link->follower, (struct raft_event){.type = RAFT_EVENT_SNAPSHOT_REFUSED});
    }
    link_free(link);
}

int main(void)
{
    test_distance();
    test_thin_links();
    test_losses();
    test_newer_snapshot();
    test_troubled_receiver();
    no_violations("snapshots over a link");
    return tap_done();
}
