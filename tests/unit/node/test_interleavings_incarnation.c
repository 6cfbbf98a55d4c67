/*
 * Tests races around the start of a daemon (a new incarnation): when the start proves that the
 * previous daemon is dead, and which claims it ends. The functions are named after the rows of the
 * table in README.md.
 */
#include "interleavings.h"

static bool is_ready(struct nodes *nodes, const void *at)
{
    return nodes_at(nodes, *(const uint32_t *)at)->ready;
}

static bool wait_ready(struct nodes *nodes, uint32_t at, uint64_t max_ms)
{
    return nodes_run_until(nodes, is_ready, &at, max_ms);
}

static bool incarnation_held(struct nodes *nodes, const void *context)
{
    (void)context;
    return nodes_count(nodes, N, A, NODES_COMMANDS) > 0;
}

/* A's table has the session of the daemon that N runs now. */
static bool has_begun(struct nodes *nodes, const void *context)
{
    struct session_view session = {0};
    (void)context;
    lock_table_get_session(node_table(nodes_at(nodes, A)->node), N, &session);
    return session.incarnation == nodes_at(nodes, N)->incarnation;
}

/* A node that was cut off holds a claim while a copy of its data directory starts elsewhere. */
static void clone_is_started(bool same_host)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 1000);
    nodes_cut(nodes, N);
    nodes_clone(nodes, N, CLONE);
    nodes_at(nodes, CLONE)->file_inode = 77;
    if (!same_host)
        nodes_at(nodes, CLONE)->host = CLONE;
    nodes_start(nodes, CLONE);
    tap_ok(wait_ready(nodes, CLONE, 3000), "the copy starts");
    tap_equal(rows_token(nodes, &file), 0, "the old daemon calls its claim valid");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the table keeps the claim of the old daemon");
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 30000, &other);
    tap_ok(took_ms > 4000 && took_ms < 30000,
           "the old daemon's claim ends by its lease, after %llu ms", (unsigned long long)took_ms);
    tap_equal(rows_token(nodes, &file), -ESTALE,
              "the old daemon reports the loss before the next grant");
    nodes_close(nodes);
}

/* The volume of a node that was cut off is attached to another host. */
static void row_05_volume_on_another_host(void)
{
    clone_is_started(false);
}

/* The data directory is copied, and a second daemon starts on it on the same boot. */
static void row_28_copied_directory(void)
{
    clone_is_started(true);
}

/* A machine is back before the lease of what it held ran out. What its control files tell is what
 * names and requests meet: that it is held. */
static void held_before_reboot(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    char text[256];
    rows_claim(nodes, N, "web", 7, &file);
    nodes->watched_count = 0;
    nodes_crash(nodes, N, true);
    nodes_start(nodes, N);
    tap_ok(wait_ready(nodes, N, 3000), "the node is ready after a reboot");
    tap_equal(nodes_claim(nodes, N, "l", "other", 8, &other), -EEXIST,
              "a claim from before the reboot excludes local callers");
    tap_equal(nodes_lookup(nodes, N, nodes_lock(nodes, N, "l"), "web"), 0,
              "the claim's name is visible after the reboot");
    nodes_read(nodes, N, "l", "holders", 8, 0, text, sizeof text);
    tap_ok(strstr(text, " web ") != NULL, "`holders` lists the claim from before the reboot");
    tap_ok(nodes_read(nodes, N, "l", "token", 8, 0, text, sizeof text) >= 0,
           "`token` is readable after the reboot");
    tap_equal(nodes_set(nodes, N, "l", "token", text), -ESTALE,
              "the token from before the reboot is stale on its node");
    nodes_close(nodes);
}

/* Opens `token`. Returns a read of it by a process whose parent, the holder, has ended. */
static struct node_request read_as_orphan(struct nodes *nodes)
{
    uint32_t slot = nodes_ask_lookup(nodes, N, nodes_lock(nodes, N, "l"), "token");
    nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS);
    const uint64_t inode = nodes_reply(nodes, N, slot)->inode;
    slot = nodes_ask(nodes, N, (struct node_request){.op = NODE_OP_OPEN, .inode = inode}, 17);
    nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS);
    return (struct node_request){.op = NODE_OP_READ,
                                 .inode = inode,
                                 .handle = nodes_reply(nodes, N, slot)->handle,
                                 .opener_ended = true,
                                 .read = {.size = 64}};
}

/* A job that inherited the descriptor gets ESTALE too, even after its parent has ended. */
static void row_06_token_of_inherited(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    struct nodes_file control;
    char text[64];
    rows_claim(nodes, N, "web", 7, &file);
    const struct node_request read = read_as_orphan(nodes);
    tap_equal(node_needs_of(nodes_at(nodes, N)->node, &read).openers[0].pid, 7,
              "the node asks whether the holder has ended, since a read may outlast the lock");
    nodes_open_file(nodes, B, "l", "web", 9, &control);
    nodes_ask_force(nodes, &control, 0);
    tap_ok(rows_claim_at_last(nodes, C, "other", 8, 1000, &other) < 1000, "somebody else claims");
    tap_equal(nodes_read(nodes, N, "l", "token", 50, 1, text, sizeof text), 0,
              "a bystander reads `token` while the former holder lives");
    tap_equal(node_needs_of(nodes_at(nodes, N)->node, &read).openers[0].pid, 7,
              "the node asks whether the former holder has ended");
    tap_equal(nodes_wait(nodes, N, nodes_ask(nodes, N, read, 17), NODES_TIMEOUT_MS), -ESTALE,
              "a process that inherited the handle reads ESTALE after the holder has ended");
    nodes_release(nodes, &file);
    tap_equal(nodes_wait(nodes, N, nodes_ask(nodes, N, read, 17), NODES_TIMEOUT_MS), 0,
              "`token` is readable when the inherited handle is released");
    nodes_close(nodes);
}

/* A daemon that starts anew still replays, and knows a claim that was given up since. */
static void row_07_replaying_daemon(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    char text[256];
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 200);
    nodes_make_snapshot(nodes, N);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    nodes_release(nodes, &file);
    nodes->watched_count = 0;
    tap_ok(rows_claim_at_last(nodes, C, "other", 8, 1000, &other) < 1000,
           "the claim is given up, and another one holds");
    nodes_crash(nodes, N, false);
    nodes_start(nodes, N);
    nodes_run(nodes, 4000);
    tap_equal(nodes_claims(nodes, N, "l", N), 1,
              "the daemon that starts finds the claim on its disk");
    tap_ok(!nodes_at(nodes, N)->ready, "the daemon is not ready before its incarnation is applied");
    uint32_t slot = nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "l");
    nodes_run(nodes, 100);
    tap_ok(nodes_answer(nodes, N, slot) != 0, "no lookup is answered during the replay");
    nodes_let_go_all(nodes);
    tap_ok(wait_ready(nodes, N, 5000), "the daemon is ready when its incarnation is applied");
    tap_equal(nodes_read(nodes, N, "l", "holders", 9, 0, text, sizeof text), 0,
              "`holders` is readable after the replay");
    tap_ok(strstr(text, " other ") && !strstr(text, " web "),
           "`holders` lists only the current holder: %s", text);
    nodes_close(nodes);
}

/* A copy of an incarnation is logged when claims have been made under it, or under a later one. */
static void row_27_late_copy_of_incarnation(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    nodes_crash(nodes, N, false);
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    nodes_start(nodes, N);
    tap_ok(nodes_run_until(nodes, incarnation_held, NULL, 3000), "an incarnation is sent");
    struct nodes_message *copy = nodes_duplicate(nodes_first(nodes, N, A, NODES_COMMANDS));
    nodes_let_go_all(nodes);
    tap_ok(wait_ready(nodes, N, 3000), "the incarnation is applied");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_give(nodes, copy);
    nodes_run(nodes, 500);
    tap_equal(rows_token(nodes, &file), 0, "a late copy of an incarnation ends no claim");
    tap_equal(nodes_claims(nodes, A, "l", N), 1,
              "the table keeps the claim after a late copy of an incarnation");

    nodes->watched_count = 0;
    nodes_crash(nodes, N, false);
    nodes_start(nodes, N);
    tap_ok(wait_ready(nodes, N, 3000), "a third daemon becomes ready");
    rows_claim(nodes, N, "db", 7, &file);
    nodes_give(nodes, copy);
    nodes_lead(nodes, B);
    nodes_give(nodes, copy);
    copy->to = B;
    nodes_give(nodes, copy);
    nodes_run(nodes, 500);
    tap_equal(rows_token(nodes, &file), 0, "the claim of the third daemon lives");
    tap_equal(nodes_claims(nodes, B, "l", N), 1, "the table keeps the claim of the third daemon");
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), 0, "the session of the third daemon is renewed");
    tap_ok(!nodes_at(nodes, N)->failed, "the third daemon has not failed");
    nodes_free(copy);
    nodes_close(nodes);
}

/* An incarnation is logged, and its session expires before its node has applied it. */
static void row_44_expires_unapplied(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct command expiry = {.session.incarnation = 0};
    nodes_crash(nodes, N, false);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    nodes_start(nodes, N);
    tap_ok(nodes_run_until(nodes, has_begun, NULL, 3000), "a session has begun");
    nodes_lose(nodes, N, A, NODES_COMMANDS | NODES_RENEW);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_ok(nodes_last_logged(nodes, A, COMMAND_EXPIRE_SESSION, N, &expiry) &&
               expiry.session.incarnation == nodes_at(nodes, N)->incarnation,
           "the session expires without renewals");
    tap_ok(!nodes_at(nodes, N)->ready, "the node is not ready before it applies its incarnation");
    nodes_let_go_all(nodes);
    tap_ok(wait_ready(nodes, N, 5000), "the node logs another incarnation and becomes ready");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), 0, "the claims of the new incarnation stay valid");
    nodes_close(nodes);
}

/* A daemon restarts while disks are slow. Its session has a whole TTL from when the leader applied
 * the start, not from when the leader received it (rule C1). */
static void counted_from_applied_start(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_make_snapshot(nodes, N); /* so that the next daemon knows at once what it replaces */
    nodes_crash(nodes, N, false);
    rows_hold_disks(nodes);
    const uint32_t before = nodes_logged(nodes, A, COMMAND_INCARNATION, N);
    nodes_start(nodes, N);
    nodes_run(nodes, NODES_TTL_MS - 2000);
    tap_ok(nodes_logged(nodes, A, COMMAND_INCARNATION, N) > before, "a start is in the log");
    nodes_lose(nodes, N, A, NODES_RENEW);
    rows_let_disks_go(nodes);
    tap_ok(wait_ready(nodes, N, 500), "the incarnation is applied when the disks resume");
    nodes_run(nodes, NODES_TTL_MS - 1000);
    tap_equal(nodes_logged(nodes, A, COMMAND_EXPIRE_SESSION, N), 0,
              "the session has a whole TTL from its applied start");
    nodes_run(nodes, 2000);
    tap_equal(nodes_logged(nodes, A, COMMAND_EXPIRE_SESSION, N), 1,
              "the session expires one TTL after its applied start");
    nodes_close(nodes);
}

/* The INCARNATION that ends the claims of N also grants the lock to a waiter on C. */
static void restart_grants_to_other_node(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file holder;
    struct nodes_file waiter;
    rows_hold(nodes, N, "f", CLAIM_FLOCK, 7, &holder);
    const uint32_t slot = rows_ask_claim(nodes, C, "f", CLAIM_FLOCK, true, 8, &waiter);
    tap_equal(nodes_wait(nodes, C, slot, 100), -EINPROGRESS,
              "a flock waits for the holder on another node");
    nodes_crash(nodes, N, false);
    nodes_start(nodes, N);
    tap_equal(nodes_wait(nodes, C, slot, NODES_TTL_MS / 4), 0,
              "a waiter is answered when the restart of the holder's daemon frees the lock");
    nodes_close(nodes);
}

int main(void)
{
    row_05_volume_on_another_host();
    held_before_reboot();
    row_06_token_of_inherited();
    row_07_replaying_daemon();
    row_27_late_copy_of_incarnation();
    row_28_copied_directory();
    row_44_expires_unapplied();
    counted_from_applied_start();
    restart_grants_to_other_node();
    return tap_done();
}
