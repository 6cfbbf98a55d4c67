/*
 * Tests that a node's work for one event does not grow with the number of claims that it holds
 * (rule C28): when it is idle, in a network cut, and afterwards. The work is the number of local
 * records that the node visits.
 */
#include "interleavings.h"
#include "tests/lib/node_inspect.h"

enum {
    FEW = 100,
    MANY = 8 * FEW,
    GROWTH_MAX = 2, /* a search in a tree takes a little longer with more in it */
    FIRST_PID = 100,
    SHORT_TTL_MS = NODES_TTL_MS / 2,
};

static struct nodes *nodes;
static struct nodes_file files[MANY];
static uint32_t count;

/* Node N takes `count` claims of all three kinds. The last one has the shortest TTL. */
static void begin(void)
{
    static const enum claim_kind kinds[] = {CLAIM_CREATE, CLAIM_FLOCK, CLAIM_FCNTL};
    nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", "fence on\n");
    nodes_set(nodes, A, "l", ".limit", "unlimited");
    for (uint32_t i = 0; i < count; i++) {
        char name[16];
        snprintf(name, sizeof name, "%u", (unsigned)i);
        if (i == count - 1)
            nodes_set(nodes, A, "l", ".ttl", "5");
        rows_hold(nodes, N, name, kinds[i % 3], FIRST_PID + i, &files[i]);
    }
    nodes_run(nodes, NODES_TTL_MS / 5);
}

static void report(uint32_t first, uint32_t end, enum fence_outcome outcome, bool is_found)
{
    for (uint32_t i = first; i < end; i++)
        nodes_report(nodes, N, FIRST_PID + i, outcome, is_found);
}

static void release(uint32_t first, uint32_t end)
{
    for (uint32_t i = first; i < end; i++) {
        nodes_release(nodes, &files[i]);
        nodes_process_ended(nodes, N, FIRST_PID + i);
    }
}

/* The phases. Those that end claims each take a fifth of them. */

static void rest(void)
{
    nodes_run(nodes, SHORT_TTL_MS);
}

static void cut_and_pause(void)
{
    for (uint32_t at = A; at <= N; at++)
        nodes_cut(nodes, at);
    nodes_run(nodes, SHORT_TTL_MS);
    report(count - 1, count, FENCE_PAUSED, true);
    nodes_run(nodes, NODES_TTL_MS - SHORT_TTL_MS);
    report(0, count - 1, FENCE_PAUSED, true);
    nodes_run(nodes, LIMIT_FENCE_REPORT_MS);
    tap_equal(nodes_at(nodes, N)->losses, 0, "all paused holders keep their claims");
}

static void release_in_doubt(void)
{
    release(0, count / 5);
}

static void kill_holders(void)
{
    report(count / 5, count / 5 * 2, FENCE_KILLED, true);
}

static void miss_holders(void)
{
    report(count / 5 * 2, count / 5 * 3, FENCE_PAUSED, false);
    nodes_timer(nodes, N);
    tap_equal(nodes_at(nodes, N)->losses, count / 5 * 3,
              "holders that are not found lose their claims without delay");
    report(count / 5 * 2, count / 5 * 3, FENCE_KILLED, false);
}

static void find_lost_lock(void)
{
    const uint32_t slot = nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "l");
    tap_equal(nodes_wait(nodes, N, slot, 2 * NODES_OP_TIMEOUT_MS), 0,
              "a lock with lost claims is shown without a quorum");
    for (uint32_t i = 0; i < count; i++)
        nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "l");
}

static void resume(void)
{
    for (uint32_t at = A; at <= N; at++)
        nodes_heal(nodes, at);
    rest();
    report(count / 5 * 3, count, FENCE_RESUMED, true);
    tap_equal(nodes_claims(nodes, A, "l", N), count / 5 * 2, "the other claims survive the cut");
    tap_ok(node_lease(nodes_at(nodes, N)->node).shortest_ms < SHORT_TTL_MS,
           "the node knows its shortest TTL again");
}

static void release_all(void)
{
    nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_DRAIN});
    release(count / 5, count);
    rest();
    tap_ok(node_lease(nodes_at(nodes, N)->node).shortest_ms > SHORT_TTL_MS,
           "the node forgets the TTL of a released claim");
}

static const struct {
    const char *name;
    void (*run)(void);
    bool is_per_claim;
} phases[] = {
    {"holding claims", rest, false},
    {"a pause", cut_and_pause, true},
    {"staying paused", rest, false},
    {"a release in doubt", release_in_doubt, true},
    {"a kill", kill_holders, true},
    {"a holder that is not found", miss_holders, true},
    {"a lookup after a loss", find_lost_lock, true},
    {"resuming a holder", resume, true},
    {"a release while the daemon stops", release_all, true},
    {"resting after all releases", rest, false},
};

enum { PHASES = sizeof phases / sizeof *phases };

static void measure(uint32_t claims, uint64_t ret_work[PHASES])
{
    count = claims;
    begin();
    for (size_t i = 0; i < PHASES; i++) {
        ret_work[i] = 0;
        node_inspect_count_visits(nodes_at(nodes, N)->node, &ret_work[i]);
        phases[i].run();
        ret_work[i] /= phases[i].is_per_claim ? count : 1;
    }
    nodes_close(nodes);
}

int main(void)
{
    uint64_t few[PHASES], many[PHASES];
    measure(FEW, few);
    measure(MANY, many);
    for (size_t i = 0; i < PHASES; i++)
        tap_ok(many[i] <= GROWTH_MAX * few[i],
               "the work of %s does not grow with the number of claims: %llu, then %llu",
               phases[i].name, (unsigned long long)few[i], (unsigned long long)many[i]);
    return tap_done();
}
