/*
 * Compares elections after a leader's death with and without RAFT_EVENT_DISCONNECTED, on disks and
 * networks of several speeds. Without the event, only the random timers decide. Time is simulated,
 * and the seeds are fixed.
 */
#include <sys/param.h>

#include "tests/lib/raft_cluster.h"
#include "tests/lib/rng.h"
#include "tests/lib/tap.h"

/* FIRST is the voter that campaigns first when LEADER disconnects. */
enum { LEADER = 1, FIRST = 2, VOTERS = 3, TRIES = 200, IN_FLIGHT_MAX = 256 };

/* Where split votes are equally likely, their numbers can differ this much by chance. */
enum { SPLITS_NOISE = TRIES / 40 };

enum handicap { HEALTHY, BEHIND, HEARD_EARLIER, SLOW, HANDICAPS };

static const char *const handicaps[] = {"is healthy", "is behind", "missed a heartbeat",
                                        "has the slowest disk"};

struct scene {
    uint64_t sync_ms;
    uint64_t round_trip_ms;
    enum handicap first;
};

struct totals {
    uint64_t ms;     /* from the last heartbeat to the next leader */
    uint64_t splits; /* elections that needed more than one term */
    uint64_t early;  /* campaigns that began within the election timeout */
};

static struct world {
    struct cluster *cluster;
    struct rng rng;
    uint64_t now_ms;
    struct {
        uint64_t due_ms; /* 0 if the disk is idle */
        uint64_t write;
    } syncs[CLUSTER_SERVERS_MAX + 1];
    struct {
        uint64_t due_ms;
        struct cluster_message *message;
    } in_flight[IN_FLIGHT_MAX];
    size_t in_flight_count;
} the;

static struct cluster_server *server(uint64_t id)
{
    return cluster_server(the.cluster, id);
}

static void set_time(uint64_t now_ms)
{
    the.now_ms = now_ms;
    for (uint64_t id = 1; id <= the.cluster->servers_count; id++)
        server(id)->now_ms = now_ms;
}

static uint64_t deadline_ms(uint64_t id)
{
    return raft_get_deadline_ms(server(id)->raft);
}

static void tick(uint64_t id)
{
    cluster_step(the.cluster, server(id), (struct raft_event){.type = RAFT_EVENT_TICK});
}

static void run_timer(uint64_t id)
{
    set_time(deadline_ms(id));
    tick(id);
    cluster_settle(the.cluster);
}

static void disconnect(uint64_t id, uint64_t from)
{
    cluster_step(the.cluster, server(id),
                 (struct raft_event){.type = RAFT_EVENT_DISCONNECTED, .disconnected = {from}});
}

/* Restarts all servers with new seeds, and runs until LEADER leads and has sent a heartbeat. */
static void begin(enum handicap first, uint64_t seed)
{
    the.rng.state = seed;
    the.cluster->seed = rng_next(&the.rng);
    for (uint64_t id = 1; id <= the.cluster->servers_count; id++) {
        server(id)->cut = false;
        the.syncs[id].due_ms = 0;
        cluster_restart(the.cluster, server(id), server(id)->reported);
        cluster_start(the.cluster, server(id));
    }
    while (server(LEADER)->role != RAFT_LEADER)
        run_timer(LEADER);
    server(FIRST)->cut = first == HEARD_EARLIER;
    run_timer(LEADER);
    server(FIRST)->cut = first == BEHIND;
    if (first == BEHIND)
        cluster_step(
            the.cluster, server(LEADER),
            (struct raft_event){.type = RAFT_EVENT_PROPOSE, .propose = {.count = 1, .bytes = 1}});
    cluster_settle(the.cluster);
    server(FIRST)->cut = false;
}

static void drop_messages(void)
{
    while (the.in_flight_count)
        cluster_message_free(the.in_flight[--the.in_flight_count].message);
    while (the.cluster->queue_count)
        cluster_message_free(cluster_take(the.cluster, 0));
}

static void end(void)
{
    if (the.cluster->violations)
        tap_ok(false, "the elections keep Raft's guarantees");
    cluster_free(the.cluster);
}

static uint64_t in_about(uint64_t ms)
{
    return the.now_ms + rng_between(&the.rng, ms - ms / 4, ms + ms / 4);
}

static void run_network(const struct scene *scene)
{
    size_t kept = 0;
    for (size_t i = 0; i < the.in_flight_count; i++) {
        if (the.in_flight[i].due_ms > the.now_ms) {
            the.in_flight[kept++] = the.in_flight[i];
            continue;
        }
        cluster_deliver(the.cluster, the.in_flight[i].message);
        cluster_message_free(the.in_flight[i].message);
    }
    for (; the.cluster->queue_count && kept < IN_FLIGHT_MAX; kept++) {
        the.in_flight[kept].due_ms = in_about(scene->round_trip_ms / 2);
        the.in_flight[kept].message = cluster_take(the.cluster, 0);
    }
    the.in_flight_count = kept;
}

static void run_disk(const struct scene *scene, uint64_t id)
{
    if (the.syncs[id].due_ms == the.now_ms) {
        the.syncs[id].due_ms = 0;
        cluster_persisted(the.cluster, server(id), the.syncs[id].write);
    }
    if (!the.syncs[id].due_ms && server(id)->reported < server(id)->issued) {
        the.syncs[id].write = server(id)->issued;
        the.syncs[id].due_ms =
            in_about(scene->sync_ms + (id == FIRST && scene->first == SLOW ? 600 : 0));
    }
}

static uint64_t next_event_ms(void)
{
    uint64_t next_ms = the.cluster->queue_count ? the.now_ms : UINT64_MAX;
    for (size_t i = 0; i < the.in_flight_count; i++)
        next_ms = MIN(next_ms, the.in_flight[i].due_ms);
    for (uint64_t id = FIRST; id <= the.cluster->servers_count; id++) {
        next_ms = MIN(next_ms, deadline_ms(id));
        if (the.syncs[id].due_ms)
            next_ms = MIN(next_ms, the.syncs[id].due_ms);
    }
    return next_ms;
}

static void elect(const struct scene *scene, struct totals *totals)
{
    const uint64_t died_ms = the.now_ms;
    for (;;) {
        set_time(next_event_ms());
        run_network(scene);
        for (uint64_t id = FIRST; id <= VOTERS; id++) {
            if (deadline_ms(id) <= the.now_ms)
                tick(id);
            run_disk(scene, id);
            totals->early +=
                server(id)->role == RAFT_CANDIDATE && the.now_ms <= died_ms + CLUSTER_ELECTION_MS;
            if (server(id)->role == RAFT_LEADER) {
                totals->ms += the.now_ms - died_ms;
                totals->splits +=
                    raft_get_term(server(id)->raft) > raft_get_term(server(LEADER)->raft) + 1;
                return;
            }
        }
    }
}

static struct totals measure(const struct scene *scene, bool disconnects)
{
    struct totals totals = {0};
    the.cluster = cluster_new(VOTERS, 0);
    for (uint64_t seed = 1; seed <= TRIES; seed++) {
        begin(scene->first, seed);
        server(LEADER)->cut = true;
        for (uint64_t id = FIRST; disconnects && id <= VOTERS; id++)
            disconnect(id, LEADER);
        elect(scene, &totals);
        drop_messages();
    }
    end();
    return totals;
}

static void test_scene(const struct scene *scene)
{
    const struct totals before = measure(scene, false);
    const struct totals after = measure(scene, true);
    const bool is_fast = scene->first != SLOW && scene->sync_ms + scene->round_trip_ms < 10;
    tap_ok(after.ms * 100 <= before.ms * (is_fast ? 85 : 100) &&
               after.splits <= before.splits + SPLITS_NOISE && !after.early,
           "the election is %s with sync %u ms, round trip %u ms, if the first %s: "
           "%u ms and %u split votes, then %u and %u",
           is_fast ? "faster" : "no worse", (unsigned)scene->sync_ms,
           (unsigned)scene->round_trip_ms, handicaps[scene->first], (unsigned)(before.ms / TRIES),
           (unsigned)before.splits, (unsigned)(after.ms / TRIES), (unsigned)after.splits);
}

/* A leader that only stalls must have as much time as ever, whatever connections ended earlier. */
static void test_living_leader(void)
{
    the.cluster = cluster_new(VOTERS, 0);
    begin(HEALTHY, 1);
    const uint64_t first_ms = deadline_ms(FIRST);
    const uint64_t second_ms = deadline_ms(FIRST + 1);
    run_timer(LEADER);
    const uint64_t next_ms = deadline_ms(FIRST);
    end();

    the.cluster = cluster_new(VOTERS, 0);
    begin(HEALTHY, 1);
    disconnect(FIRST, FIRST + 1);
    tap_equal(deadline_ms(FIRST), first_ms, "the end of a follower's connection changes no timer");
    disconnect(FIRST + 1, LEADER);
    tap_equal(deadline_ms(FIRST + 1), second_ms, "the second voter keeps its random timer");
    disconnect(FIRST, LEADER);
    tap_ok(deadline_ms(FIRST) < first_ms && deadline_ms(FIRST) > the.now_ms + CLUSTER_ELECTION_MS,
           "the first voter campaigns sooner, but only after the leader's lease");
    run_timer(LEADER);
    tap_equal(deadline_ms(FIRST), next_ms, "the next heartbeat restores the random timer");
    end();
}

static void test_five_voters(void)
{
    the.cluster = cluster_new(5, 0);
    begin(HEALTHY, 1);
    const uint64_t first_ms = deadline_ms(FIRST);
    disconnect(FIRST, LEADER);
    tap_equal(deadline_ms(FIRST), first_ms, "the first of five voters keeps its random timer");
    end();
}

int main(void)
{
    /* The harness has twice the daemon's election timeout, so these times count half. */
    static const uint64_t speeds[][2] = {{2, 2},  {20, 2},  {200, 2}, {600, 2},
                                         {2, 40}, {2, 160}, {2, 400}, {600, 400}};
    test_living_leader();
    test_five_voters();
    for (enum handicap first = HEALTHY; first < HANDICAPS; first++)
        for (size_t i = 0; i < sizeof speeds / sizeof *speeds; i++)
            test_scene(&(struct scene){speeds[i][0], speeds[i][1], first});
    return tap_done();
}
