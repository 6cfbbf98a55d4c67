/*
 * Tests which messages a node sends at once, and which ones it defers until the next message. A
 * message that no caller waits for costs as much as any other. nodes_settle() lets no time pass, so
 * no heartbeat can deliver a deferred message there.
 */
#include "fs/node/requests/requests_internal.h"
#include "interleavings.h"

static struct nodes_file open_there(struct nodes *nodes, uint32_t at, const char *name)
{
    struct nodes_file file = {0};
    tap_equal(nodes_open_file(nodes, at, "l", name, 7 + at, &file), 0, "node %u opens %s",
              (unsigned)at, name);
    return file;
}

static void test_release(uint32_t at)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    uint64_t lock = nodes_lock(nodes, at, "l");
    uint32_t logged = nodes_logged(nodes, A, COMMAND_RELEASE, 0);

    rows_claim(nodes, at, "web", 7, &file);
    nodes_release(nodes, &file);
    nodes_settle(nodes);
    tap_equal(nodes_logged(nodes, A, COMMAND_RELEASE, 0), logged,
              "a release without waiters is not sent at once");
    uint32_t slot = nodes_ask_create(nodes, at, lock, "web", true, 7);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, at, slot), 0, "the next acquire on the node succeeds at once");
    tap_equal(nodes_logged(nodes, A, COMMAND_RELEASE, 0), logged + 1,
              "the next acquire takes the deferred release along");

    nodes_file_of(nodes, at, slot, &file);
    nodes_release(nodes, &file);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    tap_equal(nodes_claims(nodes, A, "l", 0), 0,
              "a deferred release is sent after LIMIT_DEFERRED_MS");

    rows_claim(nodes, at, "web", 7, &file);
    nodes_release(nodes, &file);
    nodes_event(nodes, at, &(struct node_event){.type = NODE_EVENT_DRAIN});
    nodes_settle(nodes);
    tap_equal(nodes_claims(nodes, A, "l", 0), 0, "a drain sends a deferred release at once");
    nodes_close(nodes);
}

/* The holder's node is notified of waiters, and then sends its release at once. */
static void test_hand_off(uint32_t holder, uint32_t waiter)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file held = open_there(nodes, holder, "f");
    struct nodes_file wanted = open_there(nodes, waiter, "f");
    nodes_run(nodes, 200);
    tap_equal(nodes_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, true, 7), 0,
              "the holder gets the flock");
    uint32_t slot = nodes_ask_flock(nodes, &wanted, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_run(nodes, LIMIT_DEFERRED_MS); /* a request that only queues is not urgent */
    tap_equal(nodes_answer(nodes, waiter, slot), -EINPROGRESS, "a second flock waits");
    nodes_release(nodes, &held);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, waiter, slot), 0,
              "the waiter is granted as soon as the holder closes");
    nodes_close(nodes);
}

/* A place in the queue costs no write of its own: its entry goes with that of the unlock. */
static void test_queue(uint32_t holder, uint32_t waiter)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file held = open_there(nodes, holder, "f");
    struct nodes_file wanted = open_there(nodes, waiter, "f");
    struct nodes_file next = open_there(nodes, waiter, "f");
    tap_equal(nodes_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, true, 7), 0,
              "the holder gets the flock");
    nodes_run(nodes, 200);
    nodes_hold(nodes, A, 0, NODES_APPEND);
    uint32_t slot = nodes_ask_flock(nodes, &wanted, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_settle(nodes);
    tap_equal(nodes_count(nodes, A, C, NODES_APPEND), 0,
              "a request that will queue is not replicated at once");
    nodes_ask_flock(nodes, &held, NODE_FLOCK_UNLOCK, true, 7);
    nodes_settle(nodes);
    tap_equal(nodes_count(nodes, A, C, NODES_APPEND), 1,
              "the queued request is replicated with the unlock");
    uint32_t later = nodes_ask_flock(nodes, &next, NODE_FLOCK_EXCLUSIVE, true, 9);
    nodes_settle(nodes);
    tap_equal(nodes_count(nodes, A, C, NODES_APPEND), 1,
              "a request behind the unlock is not replicated at once");
    nodes_let_go_all(nodes);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, waiter, slot), 0,
              "the unlock hands the lock to the first waiter");
    nodes_ask_flock(nodes, &wanted, NODE_FLOCK_UNLOCK, true, 8);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, waiter, later), 0,
              "the next unlock hands the lock to the second waiter");
    nodes_close(nodes);
}

/* It found the lock held, of which the end was on its way already. */
static void test_queue_is_gone(uint32_t holder, uint32_t waiter)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file held = open_there(nodes, holder, "f");
    struct nodes_file wanted = open_there(nodes, waiter, "f");
    tap_equal(nodes_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, true, 7), 0,
              "the holder gets the flock");
    nodes_run(nodes, 200);
    nodes_hold(nodes, A, 0, NODES_APPEND);
    nodes_ask_flock(nodes, &held, NODE_FLOCK_UNLOCK, true, 7);
    nodes_settle(nodes);
    uint32_t slot = nodes_ask_flock(nodes, &wanted, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_settle(nodes);
    nodes_let_go_all(nodes);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, waiter, slot), 0,
              "a request behind an unlock in flight is granted without a timer");
    nodes_close(nodes);
}

/* All nodes learn that a lock is waited for; not of each one who waits. */
static void test_first_waiter(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file held = open_there(nodes, B, "f");
    struct nodes_file first = open_there(nodes, A, "f");
    struct nodes_file second = open_there(nodes, A, "f");
    tap_equal(nodes_flock(nodes, &held, NODE_FLOCK_EXCLUSIVE, true, 7), 0,
              "the holder gets the flock");
    nodes_end_read_leases(nodes);
    nodes_hold(nodes, A, 0, NODES_HEARTBEAT);
    nodes_ask_flock(nodes, &first, NODE_FLOCK_EXCLUSIVE, true, 8);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    tap_equal(nodes_count(nodes, A, B, NODES_HEARTBEAT), 1,
              "the holder's node is notified of the first waiter");
    nodes_ask_flock(nodes, &second, NODE_FLOCK_EXCLUSIVE, true, 9);
    nodes_run(nodes, LIMIT_DEFERRED_MS);
    tap_equal(nodes_count(nodes, A, B, NODES_HEARTBEAT), 1,
              "the holder's node is not notified of the second waiter");
    nodes_close(nodes);
}

static void test_commit_index(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file = open_there(nodes, B, "f");
    nodes_run(nodes, 200);
    nodes_hold(nodes, A, 0, NODES_HEARTBEAT);
    nodes_at(nodes, A)->holds_writes = true; /* or the commit index would go with the entry */
    uint32_t slot = nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_settle(nodes);
    nodes_at(nodes, A)->holds_writes = false;
    nodes_persist(nodes, A);
    nodes_settle(nodes);
    tap_equal(nodes_count(nodes, A, B, NODES_HEARTBEAT), 1,
              "the requester's node gets the commit index at once");
    tap_equal(nodes_count(nodes, A, C, NODES_HEARTBEAT), 0,
              "other nodes do not get the commit index at once");
    nodes_hold(nodes, B, A, NODES_APPEND_REPLY);
    nodes_let_go(nodes, A, 0, NODES_HEARTBEAT);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, B, slot), 0, "the commit index completes the flock");
    tap_equal(nodes_count(nodes, B, A, NODES_APPEND_REPLY), 0,
              "the message with the commit index gets no reply");
    nodes_let_go_all(nodes);
    nodes_run(nodes, NODES_HEARTBEAT_MS + 1);
    tap_equal(nodes_applied(nodes, C), nodes_applied(nodes, A),
              "the next heartbeat brings the commit index to the others");
    nodes_close(nodes);
}

/* A force is answered when what it revoked has ended, which only a third node's command says. */
static void test_force(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file = open_there(nodes, B, "f");
    struct nodes_file other = open_there(nodes, C, "f");
    nodes_run(nodes, 200);
    tap_equal(nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7), 0, "B gets the flock");
    nodes_run(nodes, 200);
    uint32_t slot = nodes_ask_force(nodes, &other, 0);
    nodes_settle(nodes);
    tap_equal(nodes_answer(nodes, C, slot), 0, "the force request is answered without a timer");
    nodes_close(nodes);
}

/* The kernel asks for a lock's attributes on the way to each claim in it. */
static void test_attributes(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct node_request request = {.op = NODE_OP_GETATTR, .inode = nodes_lock(nodes, B, "l")};
    nodes_end_read_leases(nodes);
    nodes->loses_read_leases = true;
    nodes_hold(nodes, B, A, NODES_READ);
    uint32_t slot = nodes_ask(nodes, B, request, 7);
    tap_equal(nodes_answer(nodes, B, slot), -EINPROGRESS, "getattr of a lock asks the leader");
    nodes_let_go_all(nodes);
    nodes_settle(nodes);
    const struct node_reply *reply = nodes_reply(nodes, B, slot);
    tap_ok(reply && reply->attr_valid_ms == NODE_LOCK_ATTR_VALID_MS,
           "the kernel may cache a lock's attributes");
    nodes_hold(nodes, B, A, NODES_READ);
    nodes_pass(nodes, NODE_LOCK_ATTR_VALID_MS - 1);
    slot = nodes_ask(nodes, B, request, 7);
    reply = nodes_reply(nodes, B, slot);
    tap_ok(reply && reply->attr_valid_ms == 1,
           "the node reuses a lock's attributes while they are valid");
    nodes_pass(nodes, 1);
    slot = nodes_ask(nodes, B, request, 7);
    tap_equal(nodes_answer(nodes, B, slot), -EINPROGRESS,
              "the node asks the leader when the attributes have expired");
    slot = nodes_ask_lookup(nodes, B, request.inode, "f");
    tap_equal(nodes_answer(nodes, B, slot), -EINPROGRESS,
              "a lookup of a claim always asks the leader");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, B, slot, 100), -ENOENT,
              "the lookup is answered after the leader's reply");
    nodes_close(nodes);
}

int main(void)
{
    test_release(A);
    test_release(B);
    test_hand_off(A, B);
    test_hand_off(B, A);
    test_hand_off(B, C);
    test_queue(A, A);
    test_queue(A, B);
    test_queue(B, A);
    test_queue(B, C);
    test_queue_is_gone(A, A);
    test_queue_is_gone(A, B);
    test_queue_is_gone(B, A);
    test_queue_is_gone(B, C);
    test_first_waiter();
    test_commit_index();
    test_force();
    test_attributes();
    return tap_done();
}
