/*
 * Tests the state that a new worker process takes over in a live restart (rule C18). The lease is
 * restarted only on a node that was the only voter the whole time.
 */
#include <signal.h>

#include "interleavings.h"

/* A leads alone, with a checkpoint, and holds a claim. B and C do not vote yet. */
static struct nodes *begin_alone(struct nodes_file *ret_held)
{
    struct nodes *nodes = nodes_open(1, 2, NODES_TTL_MS);
    nodes_crash(nodes, A, false);
    nodes_at(nodes, A)->is_checkpointed = true;
    nodes_start(nodes, A);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    rows_claim(nodes, A, "a", 1, ret_held);
    return nodes;
}

static bool all_vote(struct nodes *nodes, const void *context)
{
    (void)context;
    return node_has_voter(nodes_at(nodes, B)->node, B) &&
           node_has_voter(nodes_at(nodes, B)->node, C);
}

/* The leader makes records for members whose data directories it knows, and then gives them votes.
 */
static void give_votes(struct nodes *nodes)
{
    for (uint32_t at = A; at <= C; at++) {
        nodes_at(nodes, A)->peers[at - 1].identity = at;
        nodes_at(nodes, A)->peers[at - 1].address = "192.0.2.1:7101";
    }
    nodes_take_over(nodes, A, 0);
    tap_ok(nodes_run_until(nodes, all_vote, NULL, NODES_TTL_MS),
           "the cluster grows to three voters");
    nodes_run(nodes, NODES_ELECTION_MS);
}

static void test_only_voter(void)
{
    struct nodes_file held;
    struct nodes *nodes = begin_alone(&held);
    tap_equal(node_lease(nodes_at(nodes, A)->node).first_loss_ms, 0,
              "the supervisor of the only voter gets no deadline");
    for (int i = 1; i <= 2; i++) {
        nodes_take_over(nodes, A, 2 * NODES_TTL_MS);
        tap_equal(rows_token(nodes, &held), 0,
                  "the only voter keeps its claim at late live restart %d", i);
    }
    nodes_close(nodes);
}

static void test_former_only_voter(void)
{
    struct nodes_file held;
    struct nodes *nodes = begin_alone(&held);
    give_votes(nodes);
    const struct nodes_server *server = nodes_at(nodes, A);
    const uint64_t until_ms = node_lease(server->node).first_loss_ms;
    tap_ok(until_ms > server->now_ms && until_ms < server->now_ms + NODES_TTL_MS,
           "once others vote, the supervisor gets a deadline within the TTL");
    nodes_take_over(nodes, A, NODES_TTL_MS / 4);
    tap_equal(rows_token(nodes, &held), 0,
              "one of three voters keeps its claim at an early live restart");
    nodes_run(nodes, NODES_TTL_MS / 4);
    nodes_take_over(nodes, A, 2 * NODES_TTL_MS);
    tap_equal(rows_token(nodes, &held), -ESTALE,
              "one of three voters loses its claim at a late live restart");
    nodes_close(nodes);
}

static struct nodes *begin_checkpointed(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    rows_checkpoint(nodes, N);
    return nodes;
}

/* A shortened lease stays short after a live restart, and the new worker reports its end without
 * being asked. */
static void test_lease_runs_on(const char *what, const char *ttl, uint64_t paused_ms)
{
    struct nodes *nodes = begin_checkpointed();
    struct nodes_file held;
    uint64_t before_ms = 0, after_ms = 0;
    nodes_set(nodes, A, "l", ".ttl", ttl);
    rows_claim(nodes, N, "a", 1, &held);
    nodes_cut(nodes, N);
    nodes_event(nodes, N,
                &(struct node_event){.type = NODE_EVENT_TURN_END, .paused_ms = paused_ms});
    nodes_lease(nodes, &held, &before_ms);
    nodes_take_over(nodes, N, 100);
    nodes_lease(nodes, &held, &after_ms);
    tap_equal(after_ms, before_ms - 100, "%s runs on through a live restart", what);
    nodes->watched_count = 0;
    nodes_run(nodes, after_ms + 1);
    tap_equal(nodes_at(nodes, N)->losses, 1, "the next worker reports the end of %s", what);
    nodes_close(nodes);
}

/* The kernel may send no FLUSH for a lock that follows one, so the node watches its process. */
static uint32_t lock_after_flush(struct nodes *nodes, const char *name, uint32_t pid,
                                 struct nodes_file *ret_file)
{
    nodes_open_file(nodes, N, "l", name, pid, ret_file);
    nodes_ask(nodes, N,
              (struct node_request){.op = NODE_OP_FLUSH,
                                    .inode = ret_file->inode,
                                    .handle = ret_file->handle,
                                    .fcntl.owner = pid},
              pid);
    const uint32_t slot = nodes_ask_fcntl(nodes, ret_file, NODE_FLOCK_EXCLUSIVE, true, pid, pid);
    nodes_run(nodes, NODES_ELECTION_MS);
    return slot;
}

/* The new worker's I/O layer does not know which processes the previous worker watched, so the node
 * must register them again. */
static void test_processes(void)
{
    struct nodes *nodes = begin_checkpointed();
    struct nodes_server *server = nodes_at(nodes, N);
    struct nodes_file held, wanted;
    lock_after_flush(nodes, "a", 5, &held);
    nodes_ask(nodes, N,
              (struct node_request){.op = NODE_OP_IOC_ON_LOSS,
                                    .inode = held.inode,
                                    .handle = held.handle,
                                    .signal.number = SIGTERM},
              6);
    server->watched_pid = server->on_loss_pid = 0;
    nodes_take_over(nodes, N, 0);
    tap_equal(server->watched_pid, 5, "the next worker watches the holder of an fcntl lock");
    tap_equal(server->on_loss_pid, 6,
              "the next worker tells its supervisor which process wants a signal");
    const uint32_t slot = lock_after_flush(nodes, "b", 7, &wanted);
    server->watched_pid = 0;
    nodes_take_over(nodes, N, 0);
    tap_equal(server->watched_pid, 7,
              "the next worker watches a process that waits for an fcntl lock");
    nodes_process_ended(nodes, N, 5);
    tap_equal(nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS), 0,
              "a waiter of the last worker gets the lock of a process that has ended");
    nodes_close(nodes);
}

static void test_old_read_index(void)
{
    struct nodes *nodes = begin_checkpointed();
    nodes_hold(nodes, A, N, NODES_READ_INDEX | NODES_ENTRIES);
    nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "new");
    nodes_run(nodes, 20);
    struct nodes_message *old = nodes_take(nodes, A, N, NODES_READ_INDEX);
    nodes_mkdir(nodes, A, "new");
    nodes_take_over(nodes, N, 0);
    const uint32_t slot = nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "new");
    nodes_run(nodes, 2 * NODES_HEARTBEAT_MS);
    nodes_give(nodes, old);
    nodes_let_go_all(nodes);
    tap_ok(old && nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS) == 0,
           "the leader's answer to the last worker serves no later read");
    nodes_free(old);
    nodes_close(nodes);
}

static void test_command_in_flight(const char *what, uint32_t lost)
{
    struct nodes *nodes = begin_checkpointed();
    const uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_lose(nodes, 0, 0, lost);
    const uint32_t slot = nodes_ask_create(nodes, N, lock, "a", true, 1);
    nodes_run(nodes, 20);
    nodes_let_go_all(nodes);
    nodes_take_over(nodes, N, 0);
    tap_equal(nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS), 0,
              "the next worker answers an acquire that %s", what);
    tap_equal(nodes_logged(nodes, A, COMMAND_ACQUIRE, N), 1, "an acquire that %s is logged once",
              what);
    nodes_close(nodes);
}

int main(void)
{
    test_lease_runs_on("a lease", "10\n", 0);
    test_lease_runs_on("the lease of a short TTL", "5\n", 0);
    test_lease_runs_on("a lease that a pause has shortened", "10\n", NODES_TTL_MS / 2);
    test_processes();
    test_old_read_index();
    test_command_in_flight("the leader never got", NODES_COMMANDS);
    test_command_in_flight("only the leader has", NODES_ENTRIES);
    test_only_voter();
    test_former_only_voter();
    return tap_done();
}
