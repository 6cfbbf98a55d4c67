/*
 * Tests a graceful stop (drain). The node refuses new claims and waits for its current ones to end.
 * A leader then hands over leadership before it reports that it has drained (rule C13).
 */
#include <string.h>

#include "interleavings.h"

enum { OFFERS_MS = 2 * NODES_ELECTION_MS };

static void drain(struct nodes *nodes, uint32_t at)
{
    nodes_event(nodes, at, &(struct node_event){.type = NODE_EVENT_DRAIN});
}

static bool is_drained(struct nodes *nodes, const void *at)
{
    return nodes_at(nodes, *(const uint32_t *)at)->drained;
}

/* Whether it is drained within so long, and after how long. */
static uint64_t drained_after(struct nodes *nodes, uint32_t at)
{
    uint64_t begin_ms = nodes->true_ms;
    nodes_run_until(nodes, is_drained, &at, 30000);
    return nodes->true_ms - begin_ms;
}

static bool leads(const struct nodes *nodes, uint32_t at)
{
    return raft_get_role(nodes_raft(nodes, at)) == RAFT_LEADER;
}

static void test_leader(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    drain(nodes, A);
    tap_ok(!nodes_at(nodes, A)->drained, "a leader is not drained at once");
    uint64_t took_ms = drained_after(nodes, A);
    tap_ok(nodes_at(nodes, A)->drained && took_ms < 100,
           "an idle leader is drained soon: after %llu ms", (unsigned long long)took_ms);
    tap_ok(!leads(nodes, A), "a drained leader has stepped down");
    nodes_run(nodes, 50);
    tap_equal(nodes_leader(nodes), B, "another voter leads without an election timeout");
    tap_equal(nodes_lookup(nodes, C, nodes_lock(nodes, C, "l"), "web"), -ENOENT,
              "the new leader serves reads");
    nodes_close(nodes);
}

static void test_others(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    drain(nodes, B);
    tap_ok(nodes_at(nodes, B)->drained, "a follower is drained at once");
    drain(nodes, N);
    tap_ok(nodes_at(nodes, N)->drained, "a learner is drained at once");
    tap_ok(leads(nodes, A), "draining other nodes leaves the leader in place");
    nodes_close(nodes);

    nodes = nodes_open(1, 1, NODES_TTL_MS);
    nodes_lead(nodes, A);
    drain(nodes, A);
    tap_ok(nodes_at(nodes, A)->drained && leads(nodes, A),
           "the only voter is drained at once and still leads");
    nodes_close(nodes);
}

/* Leadership stays while anything is held. */
static void test_holder(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_claim(nodes, A, "web", 7, &file);
    drain(nodes, A);
    nodes_run(nodes, 5000);
    tap_ok(leads(nodes, A) && !nodes_at(nodes, A)->drained,
           "a draining leader with a claim keeps leading");
    nodes->watched_count = 0;
    nodes_release(nodes, &file);
    tap_ok(drained_after(nodes, A) < 100 && !leads(nodes, A),
           "the leader hands over when its claim is released");
    nodes_close(nodes);
}

/* What is held when the time is over is lost there, and free for others at once: not when its lease
 * has run out, too. */
static void test_not_waited_for(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file, next;
    uint64_t token;
    rows_claim(nodes, A, "web", 7, &file);
    drain(nodes, A);
    nodes_run(nodes, 1000);
    tap_ok(!nodes_at(nodes, A)->drained, "a drain waits for the leader's claim");
    drain(nodes, A);
    tap_equal(nodes_token(nodes, &file, &token), -ESTALE,
              "a second drain event makes the claim lost");
    tap_ok(drained_after(nodes, A) < 100 && !leads(nodes, A),
           "the leader hands over when its claim is lost");
    nodes_run(nodes, 50);
    rows_claim(nodes, B, "web", 8, &next);
    nodes_close(nodes);
}

/* A voter that is not connected gets the offer of leadership last. */
static void test_down(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_at(nodes, A)->peers[B - 1].up = false;
    drain(nodes, A);
    tap_ok(drained_after(nodes, A) < 100, "a leader with one link down is drained soon");
    nodes_run(nodes, 50);
    tap_equal(nodes_leader(nodes), C, "the voter whose link is up leads");
    nodes_close(nodes);
}

/* The first one does not take it. */
static void test_next(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_lose(nodes, A, B, NODES_GO_AHEAD);
    drain(nodes, A);
    uint64_t took_ms = drained_after(nodes, A);
    tap_ok(took_ms >= NODES_ELECTION_MS && took_ms < NODES_ELECTION_MS + 100,
           "one offer is lost: drained after %llu ms", (unsigned long long)took_ms);
    nodes_run(nodes, 50);
    tap_equal(nodes_leader(nodes), C, "the next voter leads");
    nodes_close(nodes);
}

/* No voter accepts the leadership. */
static void test_nobody(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_lose(nodes, A, 0, NODES_GO_AHEAD);
    drain(nodes, A);
    uint64_t took_ms = drained_after(nodes, A);
    tap_ok(took_ms >= OFFERS_MS && took_ms < OFFERS_MS + 50,
           "a leader without a successor is drained after %llu ms", (unsigned long long)took_ms);
    tap_ok(leads(nodes, A), "a leader without a successor still leads");
    nodes_close(nodes);

    nodes = nodes_open(2, 0, NODES_TTL_MS);
    nodes_lead(nodes, A);
    nodes_lose(nodes, A, B, NODES_GO_AHEAD);
    drain(nodes, A);
    nodes_run(nodes, NODES_ELECTION_MS / 2);
    nodes_let_go_all(nodes);
    took_ms = drained_after(nodes, A);
    tap_ok(took_ms < OFFERS_MS && !leads(nodes, A), "the only other voter is asked again");
    nodes_close(nodes);
}

/* Without a quorum it steps down, or its time is over. */
static void test_cut_off(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_cut(nodes, A);
    drain(nodes, A);
    tap_ok(drained_after(nodes, A) <= OFFERS_MS + 50,
           "a leader that is cut off is drained in time");
    nodes_close(nodes);
}

/* What was given back cannot get into the log: it ends with its lease, whoever waits for that. */
static void test_given_back_in_vain(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_claim(nodes, B, "web", 7, &file);
    nodes_cut(nodes, B);
    drain(nodes, B);
    nodes_run(nodes, 4 * NODES_ELECTION_MS);
    tap_ok(!nodes_at(nodes, B)->drained, "a node that is cut off waits for its holder");
    nodes->watched_count = 0;
    nodes_release(nodes, &file);
    uint64_t took_ms = drained_after(nodes, B);
    tap_ok(took_ms <= 4 * NODES_ELECTION_MS,
           "a drain does not wait long for a release to commit: %llu ms",
           (unsigned long long)took_ms);
    nodes_close(nodes);

    nodes = rows_begin(NODES_TTL_MS);
    rows_claim(nodes, B, "web", 7, &file);
    nodes_at(nodes, B)->peers[A - 1].up = nodes_at(nodes, B)->peers[C - 1].up = false;
    nodes_cut(nodes, B);
    nodes_run(nodes, 3 * NODES_ELECTION_MS);
    nodes->watched_count = 0;
    nodes_release(nodes, &file);
    drain(nodes, B);
    tap_ok(drained_after(nodes, B) < 10,
           "a node without connections is drained at once after a release");
    nodes_close(nodes);
}

/* While another one is elected, it waits. */
static void test_election(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_claim(nodes, B, "web", 7, &file);
    nodes_crash(nodes, A, false);
    nodes->watched_count = 0;
    nodes_release(nodes, &file);
    drain(nodes, B);
    drained_after(nodes, B);
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, C, "l", B), 0, "a claim released during an election is free");
    nodes_close(nodes);
}

static bool has_problem(const struct nodes *nodes, uint32_t at, const char *words)
{
    const char *problem = node_problem(nodes_at(nodes, at)->node);
    return problem && strstr(problem, words);
}

static struct nodes *begin_with_records(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    /* The leader logs a record of each member whose identity it knows. */
    for (uint32_t at = A; at <= C; at++) {
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "192.0.2.1:7101";
    }
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    nodes_run(nodes, 300);
    return nodes;
}

static void leave(struct nodes *nodes, uint32_t at)
{
    const struct command command = {.type = COMMAND_LEAVE, .member.id = at, .member.drains = true};
    nodes_event(
        nodes, A,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_run(nodes, 300);
}

/* A removal ends with the same drain as a stop, and /healthz must tell the two apart. */
static void test_removed(void)
{
    struct nodes *nodes = begin_with_records();
    struct nodes_file file;
    rows_claim(nodes, B, "web", 7, &file);
    leave(nodes, B);
    tap_ok(has_problem(nodes, B, "being removed"),
           "a leaving member reports that it is being removed");
    drain(nodes, B);
    tap_ok(has_problem(nodes, B, "being removed"),
           "a leaving member reports its removal also during its drain");
    drain(nodes, C);
    tap_ok(has_problem(nodes, C, "being stopped"),
           "a draining member that stays reports that it is being stopped");
    nodes_close(nodes);
}

static const struct way {
    const char *name;
    enum claim_kind kind;
} ways[] = {{"O_EXCL", CLAIM_CREATE}, {"flock", CLAIM_FLOCK}, {"fcntl", CLAIM_FCNTL}};

static void test_no_new_claims(const struct way *way, const char *who,
                               void (*begin)(struct nodes *nodes, uint32_t at))
{
    struct nodes *nodes = begin_with_records();
    struct nodes_file file;
    nodes_set(nodes, A, "l", ".limit", "unlimited\n");
    rows_hold(nodes, B, "kept", way->kind, 7, &file);
    rows_hold(nodes, C, "taken", way->kind, 8, &file);
    const uint32_t waiter = rows_ask_claim(nodes, B, "taken", way->kind, true, 9, &file);
    nodes_run(nodes, 50);
    nodes_hold(nodes, B, A, NODES_COMMANDS);
    const uint32_t late = rows_ask_claim(nodes, B, "taken", way->kind, true, 10, &file);
    begin(nodes, B);
    nodes_let_go_all(nodes);
    if (way->kind != CLAIM_CREATE) {
        tap_equal(nodes_wait(nodes, B, waiter, 100), -ENOLCK, "%s ends a wait by %s", who,
                  way->name);
        tap_equal(nodes_wait(nodes, B, late, 100), -ENOLCK,
                  "%s ends a wait by %s that was in flight", who, way->name);
    }
    for (int wait = 0; wait <= 1; wait++) {
        const uint32_t slot = rows_ask_claim(nodes, B, "free", way->kind, wait, 11, &file);
        tap_equal(nodes_wait(nodes, B, slot, 100), -ENOLCK,
                  "%s refuses %s of a free name (wait: %d)", who, way->name, wait);
    }
    nodes_close(nodes);
}

/* The holder must learn of its loss before the daemon ends, also if the log is out of reach. */
static void test_waited_for(const struct way *way)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_hold(nodes, B, "web", way->kind, 7, &file);
    nodes_cut(nodes, B);
    drain(nodes, B);
    nodes_run(nodes, NODES_TTL_MS / 2);
    tap_ok(!nodes_at(nodes, B)->drained, "a drain waits for a claim by %s", way->name);
    drain(nodes, B);
    tap_equal(rows_token(nodes, &file), -ESTALE,
              "a claim by %s is lost when the drain is cut short", way->name);
    nodes_close(nodes);
}

int main(void)
{
    for (const struct way *way = ways; way < ways + sizeof ways / sizeof *ways; way++) {
        test_no_new_claims(way, "a node that is stopped", drain);
        test_no_new_claims(way, "a member that is to leave", leave);
        test_waited_for(way);
    }
    test_given_back_in_vain();
    test_election();
    test_leader();
    test_others();
    test_holder();
    test_not_waited_for();
    test_down();
    test_next();
    test_nobody();
    test_cut_off();
    test_removed();
    return tap_done();
}
