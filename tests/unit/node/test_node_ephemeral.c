/*
 * Tests when ephemeral members are removed from the cluster automatically, and that they leave no
 * state behind (rule C15). Also tests a learner whose machine was rolled back.
 */
#include <stdlib.h>

#include "fixture_calls.h"
#include "fs/wire/command_codec.h"
#include "fs/wire/session_codec.h"
#include "interleavings.h"
#include "raft/poison.h"
#include "tests/lib/node_cluster_disk.h"
#include "tests/lib/node_inspect.h"
#include "tests/lib/unchecked.h"

enum {
    AWAY_MS = 10 * NODES_ELECTION_MS,
    SLACK_MS = 8 * NODES_ELECTION_MS,
    LOCKFILE_MS = NODES_TTL_MS + 15000,
    JOIN_TOKEN = 7,
    CHURN = 3000,
};

static const struct lock_table *table_of(const struct nodes *nodes)
{
    return node_table(nodes_at(nodes, nodes_leader(nodes))->node);
}

static void order(struct nodes *nodes, struct command command)
{
    nodes_event(
        nodes, A,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_settle(nodes);
}

/* Returns the id of the new member. */
static uint64_t take_in(struct nodes *nodes)
{
    const uint64_t identity = 1000 + lock_table_last_member(table_of(nodes));
    order(nodes, (struct command){.type = COMMAND_JOIN,
                                  .member.join_token = JOIN_TOKEN,
                                  .member.identity = identity});
    return lock_table_last_member(table_of(nodes));
}

/* Three voters, the ephemeral member N, and the lock `l`. */
static struct nodes *begin(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    for (uint32_t at = A; at <= C; at++) {
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "host:1";
    }
    order(nodes, (struct command){.type = COMMAND_INVITE,
                                  .invite.number = JOIN_TOKEN,
                                  .invite.uses = UINT32_MAX,
                                  .invite.valid_ms = INT32_MAX,
                                  .invite.ephemeral = true});
    order(nodes, (struct command){.type = COMMAND_SET_AWAY, .cluster.away_ms = AWAY_MS});
    nodes_run(nodes, NODES_ELECTION_MS);
    if (take_in(nodes) != N)
        tap_ok(false, "the learner gets its record");
    for (uint32_t at = A; at <= N; at++)
        nodes_make_snapshot(nodes, at);
    nodes_run(nodes, 3 * NODES_ELECTION_MS);
    return nodes;
}

static bool is_staying(const struct nodes *nodes, uint64_t id)
{
    struct member_view record;
    return lock_table_get_member(table_of(nodes), id, &record) && !record.leaves;
}

static bool has_left(struct nodes *nodes, const void *id)
{
    return node_member_has_left(nodes_at(nodes, nodes_leader(nodes))->node, *(const uint64_t *)id);
}

static bool leaves_within(struct nodes *nodes, uint64_t id, uint64_t ms)
{
    return nodes_run_until(nodes, has_left, &id, ms);
}

static bool is_drained(struct nodes *nodes, const void *context)
{
    (void)context;
    return nodes_at(nodes, N)->drained;
}

static bool stop(struct nodes *nodes, enum node_event_type how)
{
    nodes_event(nodes, N, &(struct node_event){.type = how});
    return nodes_run_until(nodes, is_drained, NULL, SLACK_MS);
}

static void test_stop(void)
{
    struct nodes *nodes = begin();
    struct nodes_file file;
    nodes_run(nodes, 4 * AWAY_MS);
    tap_ok(is_staying(nodes, N), "an idle ephemeral member stays");
    rows_claim(nodes, N, "f", 7, &file);
    tap_ok(!stop(nodes, NODE_EVENT_DRAIN) && is_staying(nodes, N),
           "an ephemeral member stays while it drains");
    nodes_release(nodes, &file);
    tap_ok(nodes_run_until(nodes, is_drained, NULL, NODES_ELECTION_MS) && !is_staying(nodes, N),
           "an ephemeral member begins to leave when it is drained");
    nodes_crash(nodes, N, false);
    tap_ok(leaves_within(nodes, N, AWAY_MS / 2),
           "a stopped ephemeral member is removed without waiting for `away`");
    nodes_close(nodes);

    nodes = begin();
    tap_ok(stop(nodes, NODE_EVENT_HAND_OVER) && !leaves_within(nodes, N, SLACK_MS),
           "a reload does not remove an ephemeral member");
    nodes_close(nodes);

    nodes = begin();
    nodes_cut(nodes, N);
    tap_ok(stop(nodes, NODE_EVENT_DRAIN), "an ephemeral member that is cut off can stop");
    nodes_close(nodes);
}

static void test_node_down(void)
{
    struct nodes *nodes = begin();
    struct nodes_file file;
    const uint64_t never_ran = take_in(nodes);
    rows_claim(nodes, N, "f", 7, &file);
    rows_renew(nodes, N, A);
    nodes_crash(nodes, N, true);
    nodes_run(nodes, AWAY_MS - NODES_ELECTION_MS);
    tap_ok(is_staying(nodes, never_ran), "a member that never ran stays for `away`");
    tap_ok(leaves_within(nodes, never_ran, SLACK_MS),
           "a member that never ran leaves after `away`");
    tap_ok(is_staying(nodes, N) && nodes_claims(nodes, A, "l", N),
           "a silent member stays while it has a claim");
    tap_ok(leaves_within(nodes, N, NODES_TTL_MS) && !nodes_claims(nodes, A, "l", N),
           "a silent member leaves when its claim has ended");
    nodes_close(nodes);
}

static void test_lockfile(bool can_expire)
{
    struct nodes *nodes = begin();
    nodes_set(nodes, A, ".lockfs", "settings", can_expire ? "fence off" : "fence on");
    nodes_set(nodes, A, "l", ".release", "never");
    nodes_run(nodes, NODES_ELECTION_MS);
    const uint32_t slot = nodes_ask_create(nodes, N, nodes_lock(nodes, N, "l"), "j.lock", true, 7);
    tap_equal(nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS), 0,
              "an ephemeral member makes a lockfile");
    tap_ok(stop(nodes, NODE_EVENT_DRAIN), "the daemon with a lockfile stops");
    nodes_crash(nodes, N, false);
    if (!can_expire) {
        tap_ok(leaves_within(nodes, N, NODES_TTL_MS + SLACK_MS),
               "a lockfile that stays does not delay the expiry of its member");
        nodes_run(nodes, LOCKFILE_MS);
        tap_ok(!lock_table_held_by(table_of(nodes), N).lockfiles &&
                   nodes_lookup(nodes, A, nodes_lock(nodes, A, "l"), "j.lock") == -ENOENT,
               "the expiry of the member frees that lockfile");
        nodes_close(nodes);
        return;
    }
    nodes_run(nodes, 2 * AWAY_MS);
    nodes_start(nodes, N);
    nodes_run(nodes, 2 * LOCKFILE_MS);
    tap_ok(is_staying(nodes, N) && lock_table_held_by(table_of(nodes), N).lockfiles,
           "the member and its lockfile survive a restart");
    nodes_crash(nodes, N, true);
    tap_ok(leaves_within(nodes, N, LOCKFILE_MS + SLACK_MS) &&
               !lock_table_held_by(table_of(nodes), N).lockfiles,
           "the member leaves when its lockfile has ended");
    nodes_close(nodes);
}

/* Sends a command to the leader on behalf of a member for which the test runs no node. */
static void speak(struct nodes *nodes, uint64_t id, uint64_t number, struct command command)
{
    char encoded[LIMIT_COMMAND_BYTES];
    char bytes[CODEC_SESSION_BYTES];
    command.node = command.incarnation = id;
    command.seq = number;
    const struct session_message message = {
        .type = SESSION_COMMAND,
        .from = id,
        .incarnation = id,
        .number = number,
        .command = {encoded, codec_encode_command(&command, encoded)}};
    nodes_event(nodes, A,
                &(struct node_event){.type = NODE_EVENT_MESSAGE,
                                     .message = {bytes, codec_encode_session(&message, bytes)}});
    nodes_settle(nodes);
}

static bool is_added(struct nodes *nodes, const void *id)
{
    return raft_get_member(nodes_raft(nodes, A), *(const uint64_t *)id) != NULL;
}

/* Returns the id of a new member that has a session and a name, or 0. */
static uint64_t run_member(struct nodes *nodes)
{
    const uint64_t id = take_in(nodes);
    if (!nodes_run_until(nodes, is_added, &id, SLACK_MS))
        return 0;
    speak(nodes, id, 0, (struct command){.type = COMMAND_INCARNATION});
    speak(nodes, id, 1,
          (struct command){.type = COMMAND_DESCRIBE, .describe.host = span_of("web")});
    return lock_table_member_name(table_of(nodes), id) ? id : 0;
}

static uint32_t count_members(const struct nodes *nodes)
{
    return lock_table_get_counts(table_of(nodes)).members;
}

static uint32_t count_sessions(const struct nodes *nodes)
{
    struct session_view view;
    uint32_t count = 0;
    for (uint32_t cursor = 0; lock_table_walk_sessions(table_of(nodes), &cursor, &view);)
        count++;
    return count;
}

/* In each round one member runs and stops, sooner after the last one than an election timeout, and
 * four never run. Now and then one runs and falls silent. */
static void test_churn(void)
{
    struct nodes *nodes = begin();
    const uint64_t bytes_before = node_snapshot_bytes(nodes_at(nodes, A)->node);
    uint32_t most = 0;
    uint32_t failures = 0;
    for (uint32_t round = 0; round < CHURN / 5 && !failures; round++) {
        const uint64_t id = run_member(nodes);
        failures += !id;
        if (round % 50)
            speak(nodes, id, 2,
                  (struct command){.type = COMMAND_LEAVE, .member.id = id, .member.drains = true});
        for (uint32_t i = 0; i < 4; i++)
            take_in(nodes);
        nodes_run(nodes, NODES_ELECTION_MS * 4 / 5);
        for (uint32_t at = A; at <= N; at++)
            if (node_wants_snapshot(nodes_at(nodes, at)->node))
                nodes_make_snapshot(nodes, at);
        most = count_members(nodes) > most ? count_members(nodes) : most;
    }
    tap_ok(!failures && lock_table_last_member(table_of(nodes)) == N + CHURN,
           "%d members join, and those that run get a session and a name", CHURN);
    tap_ok(most < 100, "members leave as fast as they join: %u at most", (unsigned)most);
    nodes_run(nodes, AWAY_MS + SLACK_MS);
    tap_equal(count_members(nodes), N, "departed members leave no record");
    tap_equal(count_sessions(nodes), N, "departed members leave no session");
    tap_equal(node_inspect_tracked_sessions(nodes_at(nodes, A)->node), N,
              "departed members leave no lease in the leader's memory");
    tap_equal(node_snapshot_bytes(nodes_at(nodes, A)->node), bytes_before,
              "departed members leave nothing in a snapshot");
    tap_equal(lock_table_digest(node_table(nodes_at(nodes, N)->node)),
              lock_table_digest(table_of(nodes)),
              "a learner has the leader's state after the churn");

    const uint64_t first = run_member(nodes);
    speak(nodes, first, 2,
          (struct command){.type = COMMAND_LEAVE, .member.id = first, .member.drains = true});
    const char *name = lock_table_member_name(table_of(nodes), run_member(nodes));
    tap_ok(name && strcmp(name, "web") == 0, "a machine that is back at once has its name again");
    nodes_close(nodes);
}

/* The memory and disk of a node, as a snapshot of its virtual machine would save them. */
struct image {
    char *memory;
    struct nodes_log log;
    uint64_t write;
};

static struct image save_image(const struct nodes *nodes)
{
    const struct nodes_server *server = nodes_at(nodes, N);
    const size_t bytes = node_size(&nodes->limits);
    struct image image = {.memory = unchecked_copy(malloc(bytes), server->memory, bytes),
                          .write = server->write};
    nodes__log_copy(&image.log, &server->log);
    return image;
}

static void revert(struct nodes *nodes, struct image *image)
{
    struct nodes_server *server = nodes_at(nodes, N);
    UNPOISON(server->memory, node_size(&nodes->limits)); /* other slots are free in the image */
    memcpy(server->memory, image->memory, node_size(&nodes->limits));
    nodes__log_copy(&server->log, &image->log);
    nodes__log_copy(&server->durable, &image->log);
    server->write = image->write;
    server->timer_at_ms = server->now_ms;
    free(image->memory);
    nodes__log_free(&image->log);
}

/* A new leader does not know what the learner had confirmed, so Raft notices nothing. */
static void test_reverted_memory(bool asks_again)
{
    struct nodes *nodes = begin();
    struct nodes_file file;
    const uint64_t lock = nodes_lock(nodes, N, "l");
    struct image image = save_image(nodes);
    tap_equal(nodes_claim(nodes, N, "l", "f", 7, &file), 0, "a learner is granted a claim");
    nodes_cut(nodes, N);
    nodes_lead(nodes, B);
    revert(nodes, &image);
    const uint32_t slot = asks_again ? nodes_ask_create(nodes, N, lock, "g", true, 8) : 0;
    nodes_heal(nodes, N);
    nodes_run(nodes, SLACK_MS);
    const char *why = nodes_at(nodes, N)->failed;
    tap_ok(why && strstr(why, "rolled back"),
           "a reverted learner detects the rollback from the log");
    if (asks_again)
        tap_ok(nodes_answer(nodes, N, slot) != 0,
               "the forgotten grant does not answer a new request");
    nodes_close(nodes);
}

static void test_dropped_log(void)
{
    struct nodes *nodes = begin();
    struct nodes_file file;
    uint64_t before = 0;
    uint64_t after = 0;
    rows_claim(nodes, N, "f", 7, &file);
    nodes_token(nodes, &file, &before);
    nodes_release(nodes, &file);
    nodes_run(nodes, NODES_ELECTION_MS);
    nodes_crash(nodes, N, true);
    nodes_drop_log(nodes, N);
    nodes_start(nodes, N);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    tap_ok(node_wants_snapshot(nodes_at(nodes, A)->node),
           "a learner that has dropped its log needs a snapshot beyond what it had confirmed");
    nodes_make_snapshot(nodes, A);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    tap_ok(nodes_at(nodes, N)->ready && nodes_claim(nodes, N, "l", "f", 8, &file) == 0 &&
               nodes_token(nodes, &file, &after) == 0 && after > before,
           "the learner catches up, and its tokens grow");
    nodes_close(nodes);
}

int main(void)
{
    test_stop();
    test_node_down();
    test_lockfile(true);
    test_lockfile(false);
    test_churn();
    test_reverted_memory(false);
    test_reverted_memory(true);
    test_dropped_log();
    return tap_done();
}
