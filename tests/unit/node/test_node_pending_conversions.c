/*
 * The holder of an fcntl lock converts its bytes, and the node learns of the new claim before it
 * may answer. The holder still relies on the bytes, so it must keep them (rule C8), stay fenced,
 * and be told if it loses them (rule C30), whether the node applies the log or restores a snapshot.
 */
#include "interleavings.h"

enum { HOLDER = 7, OTHER = 8, SIGNAL = 10, LATER_MS = 500 };

/* What happens to the holder's shared lock on the bytes 0 to 9 while its node is behind. */
enum history { AT_ONCE, QUEUED, REFUSED, ALREADY_HELD, UNLOCKED, TWICE, HALVES, WAITS, HISTORIES };

static const char *const histories[] = {[AT_ONCE] = "an upgrade",
                                        [QUEUED] = "an upgrade that had to wait",
                                        [REFUSED] = "a refusal and an upgrade",
                                        [ALREADY_HELD] = "the same lock again and an upgrade",
                                        [UNLOCKED] = "an unlock of a half and an upgrade",
                                        [TWICE] = "an upgrade and a downgrade",
                                        [HALVES] = "an upgrade of each half",
                                        [WAITS] = "the end of a wait for each half"};

static struct nodes *nodes;
static struct nodes_file own;   /* on N */
static struct nodes_file other; /* on C */
static uint32_t earlier, last;  /* the slots of the holder's requests */

static uint32_t ask(const struct nodes_file *file, enum node_flock how, bool wait, uint64_t start,
                    uint64_t end)
{
    const struct node_request request = {.op = NODE_OP_SETLK,
                                         .inode = file->inode,
                                         .handle = file->handle,
                                         .fcntl = {how, wait, 1, start, end}};
    const uint32_t slot = nodes_ask(nodes, file->at, request, file == &own ? HOLDER : OTHER);
    nodes_run(nodes, 50);
    return slot;
}

static int set(const struct nodes_file *file, enum node_flock how, uint64_t start, uint64_t end)
{
    return nodes_wait(nodes, file->at, ask(file, how, false, start, end), LATER_MS);
}

/* The file is an ordinary one, so its claims expire only if somebody wants them. */
static void begin(bool is_fenced)
{
    nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, ".lockfs", "settings", is_fenced ? "fence on\n" : "fence off\n");
    nodes_set(nodes, A, "l", ".release", "never");
    nodes_run(nodes, LATER_MS);
    nodes_open_file(nodes, N, "l", "data", HOLDER, &own);
    nodes_open_file(nodes, C, "l", "data", OTHER, &other);
    set(&own, NODE_FLOCK_SHARED, 0, 9);
}

static void convert_unseen(enum history history)
{
    const bool by_halves = history == HALVES || history == WAITS;
    if (history == QUEUED || history == REFUSED || history == WAITS)
        set(&other, NODE_FLOCK_SHARED, 0, 9);
    if (history != WAITS)
        nodes_lose(nodes, 0, N, NODES_ENTRIES);
    earlier = NODE_NO_SLOT;
    if (history == REFUSED) {
        ask(&own, NODE_FLOCK_EXCLUSIVE, false, 0, 9);
        set(&other, NODE_FLOCK_UNLOCK, 0, 9);
    } else if (history == UNLOCKED) {
        ask(&own, NODE_FLOCK_UNLOCK, false, 0, 4);
    } else if (history == ALREADY_HELD) {
        earlier = ask(&own, NODE_FLOCK_SHARED, true, 0, 9);
    } else if (history == TWICE || by_halves) {
        earlier = ask(&own, NODE_FLOCK_EXCLUSIVE, true, 0, by_halves ? 4 : 9);
    }
    last = ask(&own, history == TWICE ? NODE_FLOCK_SHARED : NODE_FLOCK_EXCLUSIVE, true,
               by_halves || history == UNLOCKED ? 5 : 0, 9);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    set(&other, NODE_FLOCK_UNLOCK, 0, 9);
}

/* N gets the entries or a snapshot, but no renewal of its lease. */
static void catch_up(bool by_snapshot)
{
    for (uint32_t at = A; by_snapshot && at <= C; at++)
        nodes_make_snapshot(nodes, at);
    nodes_let_go_all(nodes);
    nodes_lose(nodes, 0, N, NODES_RENEWED);
    nodes_reconnect(nodes, N, A);
    for (int ms = 0; ms < LATER_MS && nodes_applied(nodes, N) < nodes_applied(nodes, A); ms += 10)
        nodes_run(nodes, 10);
    tap_equal(nodes_applied(nodes, N), nodes_applied(nodes, A), "the node catches up");
}

static void interrupt(void)
{
    if (earlier != NODE_NO_SLOT && nodes_answer(nodes, N, earlier) == -EINPROGRESS)
        nodes_interrupt(nodes, N, earlier);
    if (nodes_answer(nodes, N, last) == -EINPROGRESS)
        nodes_interrupt(nodes, N, last);
}

static void check_still_holds(const char *when, enum history history, bool by_snapshot)
{
    nodes_let_go_all(nodes);
    nodes_run(nodes, NODES_TTL_MS / 2);
    tap_ok(set(&other, NODE_FLOCK_EXCLUSIVE, 9, 9) == -EAGAIN && !nodes_at(nodes, N)->losses,
           "%s: the holder keeps its bytes after %s, snapshot: %d", when, histories[history],
           by_snapshot);
    set(&own, NODE_FLOCK_UNLOCK, 0, 9);
    tap_ok(!set(&other, NODE_FLOCK_EXCLUSIVE, 0, 9) && !nodes_fence(nodes, N, HOLDER)->id,
           "the holder's unlock leaves no claim and no fence");
    nodes_close(nodes);
}

static bool is_paused(struct nodes *cluster, const void *context)
{
    (void)context;
    return nodes_verdict(cluster, N, HOLDER) == FENCE_PAUSE;
}

static void test_paused(enum history history, bool by_snapshot)
{
    begin(true);
    convert_unseen(history);
    nodes_lose(nodes, 0, N, NODES_RENEWED);
    nodes_run_until(nodes, is_paused, NULL, NODES_TTL_MS);
    nodes_report(nodes, N, HOLDER, FENCE_PAUSED, true);
    nodes_run(nodes, NODES_TTL_MS);
    catch_up(by_snapshot);
    tap_ok(is_paused(nodes, NULL), "the holder stays paused after %s, snapshot: %d",
           histories[history], by_snapshot);
    interrupt();
    check_still_holds("interrupted in a pause", history, by_snapshot);
}

static void test_draining(enum history history, bool by_snapshot, bool is_fenced)
{
    begin(is_fenced);
    convert_unseen(history);
    nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_DRAIN});
    catch_up(by_snapshot);
    check_still_holds(is_fenced ? "draining" : "draining without fences", history, by_snapshot);
}

/* A holder that has asked for a signal is not fenced, but its grants also wait while other holders
 * are being paused. */
static void test_signalled(bool by_snapshot, bool is_interrupted)
{
    begin(true);
    convert_unseen(AT_ONCE);
    nodes_lose(nodes, 0, N, NODES_RENEWED);
    nodes_run_until(nodes, is_paused, NULL, NODES_TTL_MS);
    const struct node_request on_loss = {.op = NODE_OP_IOC_ON_LOSS,
                                         .inode = own.inode,
                                         .handle = own.handle,
                                         .signal = {.number = SIGNAL}};
    tap_equal(nodes_answer(nodes, N, nodes_ask(nodes, N, on_loss, HOLDER)), 0,
              "the holder asks for a signal");
    catch_up(by_snapshot);
    if (is_interrupted) {
        interrupt();
        check_still_holds("interrupted without a fence", AT_ONCE, by_snapshot);
        return;
    }
    nodes_run(nodes, NODES_TTL_MS);
    tap_equal(nodes_at(nodes, N)->losses, 1, "the holder is told when its lease ends, snapshot: %d",
              by_snapshot);
    nodes_close(nodes);
}

int main(void)
{
    for (int by_snapshot = 0; by_snapshot < 2; by_snapshot++) {
        for (enum history history = 0; history < HISTORIES; history++) {
            test_paused(history, by_snapshot);
            test_draining(history, by_snapshot, false);
            test_draining(history, by_snapshot, true);
        }
        test_signalled(by_snapshot, false);
        test_signalled(by_snapshot, true);
    }
    return tap_done();
}
