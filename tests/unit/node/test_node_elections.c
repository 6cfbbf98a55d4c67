/*
 * Tests that the voters elect a leader even if every disk sync takes longer than the election
 * timeout, and that they do so early if the leader's connections end.
 */
#include "tests/lib/node_cluster.h"
#include "tests/lib/tap.h"

enum { VOTERS_MAX = 5, TRIES = 10, GIVE_UP_MS = 60000 };

/* Node 1 leads at first, and then dies. */
struct scene {
    const char *name;
    uint32_t voters;
    uint64_t sync_ms[VOTERS_MAX + 1]; /* by node */
    uint32_t also_dead;               /* another node that dies, or 0 */
    uint64_t limit_ms;
};

/* Runs for a millisecond. A sync begins with the first write that is waiting. */
static void run_disks(struct nodes *nodes, const struct scene *scene, uint64_t *busy_ms)
{
    nodes_run(nodes, 1);
    for (uint32_t at = 2; at <= scene->voters; at++)
        if (nodes_at(nodes, at)->writes_count && ++busy_ms[at] >= scene->sync_ms[at]) {
            busy_ms[at] = 0;
            nodes_persist(nodes, at);
        }
}

static bool has_committed_in_own_term(const struct nodes *nodes)
{
    const uint32_t leader = nodes_leader(nodes);
    const struct raft *raft = leader ? nodes_raft(nodes, leader) : NULL;
    return raft && raft_get_term_at(raft, raft_get_commit(raft)) == raft_get_term(raft);
}

/* Returns the time from the leader's death to the first commit of the next one. */
static uint64_t time_to_recover_ms(struct nodes *nodes, const struct scene *scene)
{
    uint64_t busy_ms[VOTERS_MAX + 1] = {0};
    uint64_t ms = 0;
    for (uint32_t at = 1; at <= scene->voters; at++) {
        if (at == 1 || at == scene->also_dead)
            nodes_crash(nodes, at, false);
        else
            nodes_at(nodes, at)->holds_writes = true;
    }
    for (; ms < GIVE_UP_MS && !has_committed_in_own_term(nodes); ms++)
        run_disks(nodes, scene, busy_ms);
    return ms;
}

static void test_scene(const struct scene *scene)
{
    uint64_t worst_ms = 0;
    for (uint64_t i = 0; i < TRIES; i++) {
        struct nodes *nodes = nodes_open(scene->voters, 0, NODES_TTL_MS);
        nodes_lead(nodes, 1);
        nodes_run(nodes, 200 + 137 * i); /* so that the random timeouts differ between the tries */
        const uint64_t ms = time_to_recover_ms(nodes, scene);
        worst_ms = ms > worst_ms ? ms : worst_ms;
        nodes_close(nodes);
    }
    tap_ok(worst_ms <= scene->limit_ms, "a new leader commits when %s: after %llu ms at most",
           scene->name, (unsigned long long)worst_ms);
}

static void test_disconnected(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_lead(nodes, 1);
    nodes_mkdir(nodes, 1, "l");
    nodes_crash(nodes, 1, false);
    nodes_settle(nodes);
    for (uint32_t at = 2; at <= 3; at++)
        nodes_event(nodes, at,
                    &(struct node_event){.type = NODE_EVENT_DISCONNECTED, .disconnected = {1}});
    nodes_run(nodes, NODES_ELECTION_MS + NODES_ELECTION_MS / 20);
    tap_ok(has_committed_in_own_term(nodes),
           "a leader that has disconnected is replaced just after the election timeout");
    nodes_close(nodes);
}

int main(void)
{
    static const struct scene scenes[] = {
        {"each sync takes 1.2 s", 3, {0, 0, 1200, 1200}, 0, 7000},
        {"each sync takes 3 s", 3, {0, 0, 3000, 3000}, 0, 16000},
        {"one of two survivors needs 3 s", 3, {0, 0, 1, 3000}, 0, 16000},
        {"four survivors need 3 s", 5, {0, 0, 3000, 3000, 3000, 3000}, 0, 30000},
        {"three survivors differ in speed", 5, {0, 0, 1, 1200, 3000}, 5, 30000},
    };
    for (size_t i = 0; i < sizeof scenes / sizeof *scenes; i++)
        test_scene(&scenes[i]);
    test_disconnected();
    return tap_done();
}
