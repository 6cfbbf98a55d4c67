/*
 * Tests that a node's commands are applied once and in order, even when some are refused, lost or
 * repeated, or when very many are in flight. The functions are named after the rows of the table in
 * README.md.
 */
#include "interleavings.h"

#include "fs/wire/command_codec.h"
#include "fs/wire/session_codec.h"

/* An acquire finds no room at the leader; what comes behind it must not wait for it. */
static void row_15_refusal_is_no_gap(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    rows_claim(nodes, N, "web", 7, &file);
    struct nodes_server *leader = nodes_at(nodes, A);
    uint64_t root = NODE_ROOT_INODE;
    const uint64_t full = node_log_reserve(leader->node) + LIMIT_RELEASE_BYTES;
    /* Or one of the others would take it. */
    nodes_at(nodes, B)->log_room = nodes_at(nodes, C)->log_room = full;
    nodes_run(nodes, 200);
    leader->log_room = full;
    uint32_t slot = nodes_ask_create(nodes, N, root, "more", true, 8);
    nodes_release(nodes, &file); /* sent right behind it */
    int error = nodes_wait(nodes, N, slot, 3000);
    tap_ok(error == -ENOSPC || error == -ENOLCK, "the acquire is refused: %d", error);
    nodes_run(nodes, 200);
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "the release behind a refused acquire is applied");
    leader->log_room = UINT64_MAX / 2;
    nodes_run(nodes, NODES_ELECTION_MS); /* N learns of the room */
    tap_equal(nodes_claim(nodes, N, "l", "web", 7, &other), 0,
              "the session can claim again after a refusal");
    nodes_close(nodes);
}

/* Resent commands are applied once, and not zero times. */
static void row_25_resent_release(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file again;
    struct nodes_file other;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 200);

    nodes_hold(nodes, N, A, NODES_COMMANDS);
    nodes_release(nodes, &file);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    struct nodes_message *release = nodes_take(nodes, N, A, NODES_COMMANDS);
    tap_ok(release != NULL, "a release is sent, and lost with its connection");
    nodes_let_go_all(nodes);
    nodes_reconnect(nodes, N, A);
    nodes_run(nodes, 200);
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "the lost release is sent again and applied");

    rows_claim(nodes, N, "web", 7, &again);
    nodes_give(nodes, release);
    nodes_reconnect(nodes, N, A);
    nodes_give(nodes, release);
    nodes_run(nodes, 200);
    tap_equal(rows_token(nodes, &again), 0, "late copies of a release end no claim");

    /* Servers that have a snapshot only of what was applied know as much. */
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    nodes_release(nodes, &again);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    struct nodes_message *second = nodes_duplicate(nodes_first(nodes, N, A, NODES_COMMANDS));
    nodes_let_go_all(nodes);
    nodes_run(nodes, 100);
    tap_equal(nodes_claim(nodes, N, "l", "web", 7, &again), 0,
              "the name is claimed again after its release");
    nodes_run(nodes, 100);
    for (uint32_t at = A; at <= C; at++)
        nodes_make_snapshot(nodes, at);
    nodes_crash(nodes, B, true);
    nodes_start(nodes, B);
    nodes_lead(nodes, B);
    if (second)
        second->to = B;
    nodes_give(nodes, second);
    if (release)
        release->to = B;
    nodes_give(nodes, release);
    nodes_run(nodes, 300);
    tap_equal(rows_token(nodes, &again), 0,
              "late copies of a release end no claim at a new leader with a snapshot");
    tap_equal(nodes_claims(nodes, B, "l", N), 1, "the new leader's table keeps the claim");
    tap_equal(nodes_claim(nodes, C, "l", "other", 8, &other), -EEXIST,
              "the claim still excludes other nodes");
    nodes_release(nodes, &again);
    nodes_run(nodes, 200);
    tap_equal(nodes_claims(nodes, B, "l", N), 0, "the session can release after the late copies");
    nodes_free(release);
    nodes_free(second);
    nodes_close(nodes);
}

/* A grant is applied, its node does not know yet, and the leader changes: the node sends the
 * acquire again. */
static void row_25_resent_acquire(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    uint64_t lock = nodes_lock(nodes, N, "l");
    uint64_t token = 0;
    nodes_end_read_leases(nodes);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    uint32_t slot = nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_claims(nodes, B, "l", N), 1, "the table grants the claim");
    for (uint32_t at = A; at <= C; at++)
        nodes_make_snapshot(nodes, at);
    nodes_crash(nodes, A, true);
    nodes_let_go_all(nodes);
    tap_ok(nodes_elect(nodes, A) != 0, "another leader is elected after the snapshots");
    tap_equal(nodes_wait(nodes, N, slot, 4000), 0, "the resent acquire succeeds");
    nodes_file_of(nodes, N, slot, &file);
    tap_equal(nodes_token(nodes, &file, &token), 0, "the handle of the resent acquire has a token");
    tap_equal(token, 1, "the token is that of the first grant");
    tap_equal(nodes_claims(nodes, nodes_leader(nodes), "l", N), 1,
              "the resent acquire makes only one claim");
    nodes_release(nodes, &file);
    nodes_run(nodes, 300);
    tap_equal(nodes_claims(nodes, nodes_leader(nodes), "l", N), 0,
              "the claim of the resent acquire can be released");
    nodes_close(nodes);
}

/* More waiters than the window is wide, and then the unlock that lets them in. */
static void row_34_window_full_of_waiters(void)
{
    enum { WAITERS = LIMIT_WINDOW + 200 };
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    static struct nodes_file files[WAITERS];
    static uint32_t slots[WAITERS];
    struct nodes_file holder;
    bool opened = true;
    nodes_open_file(nodes, N, "", "f", 7, &holder);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_EXCLUSIVE, true, 7), 0,
              "the first process gets the flock");
    for (uint32_t i = 0; i < WAITERS; i++)
        opened = opened && nodes_open_file(nodes, N, "", "f", 100 + i, &files[i]) == 0;
    tap_ok(opened, "%u more processes open the file", (unsigned)WAITERS);

    /* All at once, and nothing is applied meanwhile. */
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    for (uint32_t i = 0; i < WAITERS; i++)
        slots[i] = nodes_ask_flock(nodes, &files[i], NODE_FLOCK_EXCLUSIVE, true, 100 + i);
    uint32_t unlock = nodes_ask_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 7);
    tap_ok(nodes_count(nodes, N, A, NODES_COMMANDS) <= LIMIT_WINDOW,
           "the window bounds what is in flight");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, unlock, 3000), 0, "the unlock gets through");
    uint32_t granted = 0;
    for (uint32_t i = 0; i < WAITERS; i++) {
        if (nodes_wait(nodes, N, slots[i], 1000))
            break;
        granted++;
        nodes_release(nodes, &files[i]);
    }
    tap_equal(granted, WAITERS, "each waiter is granted in turn");
    nodes_close(nodes);
}

/* One command is lost with its connection, the next comes on the new one. */
static void row_35_gap_under_one_leader(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file one;
    nodes_open_file(nodes, N, "", "one", 8, &one);
    rows_claim(nodes, N, "web", 7, &file);
    nodes_lose(nodes, N, A, NODES_COMMANDS);
    nodes_release(nodes, &file);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    nodes_let_go_all(nodes);
    nodes_lose(nodes, A, N, NODES_WANT); /* which would tell the node at once */
    uint32_t slot = nodes_ask_flock(nodes, &one, NODE_FLOCK_EXCLUSIVE, false, 8);
    nodes_settle(nodes);
    tap_equal(nodes_claims(nodes, A, "", N), 0, "what comes behind a gap is not applied before it");
    nodes_reconnect(nodes, N, A);
    tap_equal(nodes_wait(nodes, N, slot, 1000), 0,
              "the command behind the gap succeeds after a reconnect");
    tap_equal(nodes_claims(nodes, A, "l", N), 0, "the lost release is applied after a reconnect");
    nodes_close(nodes);
}

/* A command is lost, and neither node notices a new connection. */
static void row_35_gap_unnoticed(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file one;
    nodes_open_file(nodes, N, "", "one", 8, &one);
    rows_claim(nodes, N, "web", 7, &file);
    nodes_lose(nodes, N, A, NODES_COMMANDS);
    nodes_release(nodes, &file);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    nodes_let_go_all(nodes);
    uint32_t slot = nodes_ask_flock(nodes, &one, NODE_FLOCK_EXCLUSIVE, true, 8);
    tap_equal(nodes_wait(nodes, N, slot, 4000), 0, "the gap is filled without a reconnect");
    tap_equal(nodes_claims(nodes, A, "l", N), 0,
              "the lost release is applied before the next command");
    nodes_close(nodes);
}

/* All start with another `--ttl`; one replays a grant, the other one has it in a snapshot. */
static void row_29_restarted_with_another_ttl(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_claim(nodes, A, "web", 7, &file);
    nodes_run(nodes, 200);
    nodes->watched_count = 0;
    nodes_make_snapshot(nodes, C);
    for (uint32_t at = A; at <= N; at++)
        nodes_crash(nodes, at, true);
    for (uint32_t at = A; at <= N; at++) {
        nodes_at(nodes, at)->ttl_ms = 2 * NODES_TTL_MS;
        nodes_start(nodes, at);
    }
    tap_ok(nodes_elect(nodes, 0) != 0, "a leader is elected after the restart of all nodes");
    nodes_run(nodes, 500);
    struct settings_view settings;
    for (uint32_t at = A; at <= N; at++) {
        struct claim_view claim = {.token = 0};
        const struct lock_table *table = node_table(nodes_at(nodes, at)->node);
        settings = lock_table_get_settings(table);
        tap_equal(settings.ttl_ms, NODES_TTL_MS, "node %u: the settings are the cluster's",
                  (unsigned)at);
        if (lock_table_find_token(table, 1, &claim))
            tap_equal(claim.ttl_ms, NODES_TTL_MS, "the claim has the TTL of its grant");
    }
    nodes_run(nodes, 1000);
    tap_equal(lock_table_digest(node_table(nodes_at(nodes, A)->node)),
              lock_table_digest(node_table(nodes_at(nodes, C)->node)),
              "the replayed state equals the state from the snapshot");
    nodes_close(nodes);
}

/* A node may speak for itself only: not for another one, nor for a leader. */
static void speaks_for_another(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct session_view own;
    struct session_view others;
    char bytes[LIMIT_COMMAND_BYTES];
    char sent[CODEC_SESSION_BYTES];
    rows_claim(nodes, C, "web", 8, &file);
    nodes_run(nodes, 300);
    const struct lock_table *table = node_table(nodes_at(nodes, A)->node);
    lock_table_get_session(table, N, &own);
    lock_table_get_session(table, C, &others);
    const uint64_t seq = own.seq + 1;
    /* In each, one thing is wrong. */
    const struct {
        enum command_type type;
        uint64_t node;
        uint64_t incarnation;
        uint64_t seq;
    } cases[] = {
        {COMMAND_LOSE, C, own.incarnation, seq},     {COMMAND_LOSE, N, others.incarnation, seq},
        {COMMAND_LOSE, N, own.incarnation, seq + 1}, {COMMAND_SUSPECT, N, own.incarnation, seq},
        {COMMAND_REFUSED, N, own.incarnation, seq},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const uint32_t logged = nodes_logged(nodes, A, cases[i].type, 0);
        const struct command command = {.type = cases[i].type,
                                        .node = cases[i].node,
                                        .incarnation = cases[i].incarnation,
                                        .seq = cases[i].seq};
        struct session_message message = {
            .type = SESSION_COMMAND,
            .from = N,
            .incarnation = own.incarnation,
            .number = seq,
            .command = {bytes, codec_encode_command(&command, bytes)}};
        nodes_send(nodes, N, A, (struct span){sent, codec_encode_session(&message, sent)});
        nodes_run(nodes, 300);
        tap_equal(nodes_logged(nodes, A, command.type, 0), logged, "command %zu is not logged", i);
    }
    tap_equal(rows_token(nodes, &file), 0, "C keeps its claim despite the forged commands");
    nodes_close(nodes);
}

int main(void)
{
    row_15_refusal_is_no_gap();
    row_25_resent_release();
    row_25_resent_acquire();
    row_29_restarted_with_another_ttl();
    row_34_window_full_of_waiters();
    row_35_gap_under_one_leader();
    row_35_gap_unnoticed();
    speaks_for_another();
    return tap_done();
}
