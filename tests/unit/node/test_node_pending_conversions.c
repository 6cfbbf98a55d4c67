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
    const uint32_t slot = nodes_ask(nodes, file->at, request, file->at == N ? HOLDER : OTHER);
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

static void ask_for_signal(const struct nodes_file *file)
{
    const struct node_request on_loss = {.op = NODE_OP_IOC_ON_LOSS,
                                         .inode = file->inode,
                                         .handle = file->handle,
                                         .signal = {.number = SIGNAL}};
    tap_equal(nodes_answer(nodes, N, nodes_ask(nodes, N, on_loss, HOLDER)), 0,
              "the holder asks for a signal");
}

/* A holder that has asked for a signal is not fenced, but its grants also wait while other holders
 * are being paused. */
static void test_signalled(bool by_snapshot, bool is_interrupted)
{
    begin(true);
    convert_unseen(AT_ONCE);
    nodes_lose(nodes, 0, N, NODES_RENEWED);
    nodes_run_until(nodes, is_paused, NULL, NODES_TTL_MS);
    ask_for_signal(&own);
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

static uint64_t token_of(const struct nodes_file *file)
{
    uint64_t token = 0;
    nodes_token(nodes, file, &token);
    return token;
}

/* Locks other bytes through a second descriptor, which has a shorter TTL and is not fenced. */
static uint64_t lock_other_bytes(void)
{
    const uint32_t ttl_ms = NODES_TTL_MS / 2;
    struct nodes_file second;
    nodes_open_file(nodes, N, "l", "data", HOLDER, &second);
    const struct node_request set_ttl = {.op = NODE_OP_IOC_TTL,
                                         .inode = second.inode,
                                         .handle = second.handle,
                                         .structure = {(const char *)&ttl_ms, sizeof ttl_ms}};
    nodes_ask(nodes, N, set_ttl, HOLDER);
    ask_for_signal(&second);
    set(&second, NODE_FLOCK_SHARED, 20, 29);
    return token_of(&second);
}

static void test_after_other_loss(enum history history, bool by_snapshot, bool is_interrupted_first)
{
    begin(true);
    const uint64_t token = lock_other_bytes();
    nodes_lose(nodes, 0, N, NODES_RENEWED);
    convert_unseen(history);
    nodes_ask_force(nodes, &other, token);
    nodes_run_until(nodes, is_paused, NULL, NODES_TTL_MS);
    tap_equal(nodes_at(nodes, N)->losses, 1, "the second descriptor loses its lock");
    nodes_at(nodes, N)->losses = 0;
    if (is_interrupted_first)
        interrupt();
    catch_up(by_snapshot);
    tap_ok(is_paused(nodes, NULL), "after another loss, it stays paused after %s, snapshot: %d",
           histories[history], by_snapshot);
    interrupt();
    check_still_holds("after another loss", history, by_snapshot);
}

/* `lockfs break --dead` ends a claim although its lease lasts. */
static void check_killed_by_break(uint64_t token, const char *what, bool by_snapshot)
{
    const struct node_request dead = {
        .op = NODE_OP_IOC_DEAD, .inode = other.inode, .handle = other.handle, .force = {token}};
    nodes_ask_force(nodes, &other, token);
    nodes_run(nodes, LATER_MS);
    tap_equal(nodes_wait(nodes, C, nodes_ask(nodes, C, dead, OTHER), NODES_TIMEOUT_MS), 0,
              "the node is declared dead");
    catch_up(by_snapshot);
    tap_equal(nodes_verdict(nodes, N, HOLDER), FENCE_KILL, "%s hides no loss, snapshot: %d", what,
              by_snapshot);
    nodes_close(nodes);
}

static void test_declared_dead(enum history history, const char *what, bool by_snapshot)
{
    begin(true);
    const uint64_t token = token_of(&own);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    if (history != AT_ONCE)
        set(&other, NODE_FLOCK_SHARED, 0, 9);
    ask(&own, history == ALREADY_HELD ? NODE_FLOCK_SHARED : NODE_FLOCK_EXCLUSIVE,
        history != REFUSED, 0, 9);
    check_killed_by_break(token + (history == AT_ONCE), what, by_snapshot);
}

static void begin_with_flock(void)
{
    begin(true);
    set(&own, NODE_FLOCK_UNLOCK, 0, 9);
    nodes_flock(nodes, &own, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
}

static void test_flock_declared_dead(enum node_flock how, bool by_snapshot)
{
    begin_with_flock();
    const uint64_t token = token_of(&own);
    nodes_ask_flock(nodes, &own, how, true, HOLDER);
    nodes_run(nodes, LATER_MS);
    check_killed_by_break(token, how == NODE_FLOCK_SHARED ? "a downgrade" : "the same flock again",
                          by_snapshot);
}

static void test_flock_downgrade(bool by_snapshot)
{
    begin_with_flock();
    earlier = NODE_NO_SLOT;
    last = nodes_ask_flock(nodes, &own, NODE_FLOCK_SHARED, true, HOLDER);
    nodes_lose(nodes, 0, N, NODES_RENEWED);
    nodes_run_until(nodes, is_paused, NULL, NODES_TTL_MS);
    nodes_report(nodes, N, HOLDER, FENCE_PAUSED, true);
    nodes_run(nodes, NODES_TTL_MS);
    catch_up(by_snapshot);
    interrupt();
    tap_ok(is_paused(nodes, NULL), "a flock's holder stays paused, snapshot: %d", by_snapshot);
    nodes_let_go_all(nodes);
    nodes_run(nodes, NODES_TTL_MS / 2);
    tap_equal(nodes_flock(nodes, &other, NODE_FLOCK_EXCLUSIVE, false, OTHER), -EAGAIN,
              "an interrupted downgrade leaves the flock");
    nodes_close(nodes);
}

/* The new claim inherits the longer TTL, so recording it early does not end the holder's lease. */
static void test_shorter_ttl(bool by_snapshot)
{
    begin(false);
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5s"), 0, "the TTL is halved");
    nodes_run(nodes, NODES_TTL_MS / 10);
    convert_unseen(AT_ONCE);
    nodes_lose(nodes, 0, N, NODES_RENEWED);
    nodes_run(nodes, NODES_TTL_MS / 2);
    catch_up(by_snapshot);
    check_still_holds("with a shorter TTL", AT_ONCE, by_snapshot);
}

/* One thread closes a descriptor while another thread's lock is being granted. The close releases
 * that lock, which is no loss. */
static void test_closed_meanwhile(bool by_snapshot)
{
    begin(true);
    struct nodes_file second;
    nodes_open_file(nodes, N, "l", "data", HOLDER, &second);
    const struct node_request flush = {
        .op = NODE_OP_FLUSH, .inode = second.inode, .handle = second.handle, .fcntl.owner = 1};
    nodes_hold(nodes, 0, N, NODES_ENTRIES);
    last = ask(&own, NODE_FLOCK_EXCLUSIVE, true, 0, 9);
    nodes_hold(nodes, N, 0, NODES_COMMANDS);
    nodes_ask(nodes, N, flush, HOLDER);
    nodes_let_go(nodes, 0, N, NODES_ENTRIES);
    tap_equal(nodes_wait(nodes, N, last, LATER_MS), 0, "the lock is granted before the close");
    nodes_let_go_all(nodes);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    nodes_run(nodes, LATER_MS);
    catch_up(by_snapshot);
    tap_ok(!nodes_at(nodes, N)->losses && !nodes_fence(nodes, N, HOLDER)->id,
           "the close leaves no loss and no fence, snapshot: %d", by_snapshot);
    nodes_close(nodes);
}

/* An owner that has unlocked everything relies on nothing that its later requests convert. */
static void test_unlocked_first(bool by_snapshot)
{
    begin(true);
    nodes_lose(nodes, 0, N, NODES_ENTRIES | NODES_RENEWED);
    ask(&own, NODE_FLOCK_UNLOCK, false, 0, 9);
    earlier = ask(&own, NODE_FLOCK_SHARED, true, 0, 4);
    last = ask(&own, NODE_FLOCK_EXCLUSIVE, true, 0, 4);
    nodes_run(nodes, NODES_OP_TIMEOUT_MS + LATER_MS);
    interrupt();
    nodes_run(nodes, LATER_MS);
    catch_up(by_snapshot);
    nodes_let_go_all(nodes);
    nodes_run(nodes, LATER_MS);
    tap_ok(!set(&other, NODE_FLOCK_EXCLUSIVE, 0, 9) && !nodes_at(nodes, N)->losses,
           "two interrupted requests after an unlock leave nothing, snapshot: %d", by_snapshot);
    nodes_close(nodes);
}

/* Three threads lock at once. The second finds its bytes already held under the claim of the first,
 * and the third converts some of them. Only the second is not interrupted. */
static void test_confirmed_between(bool by_snapshot)
{
    begin(true);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    earlier = ask(&own, NODE_FLOCK_SHARED, true, 0, 19);
    const uint32_t confirmed = ask(&own, NODE_FLOCK_SHARED, true, 0, 19);
    last = ask(&own, NODE_FLOCK_EXCLUSIVE, true, 10, 19);
    interrupt();
    nodes_run(nodes, LATER_MS);
    catch_up(by_snapshot);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, confirmed, LATER_MS), 0, "the second request succeeds");
    nodes_run(nodes, LATER_MS);
    tap_equal(set(&other, NODE_FLOCK_EXCLUSIVE, 19, 19), -EAGAIN,
              "the caller holds all the bytes that it asked for, snapshot: %d", by_snapshot);
    nodes_close(nodes);
}

/* Two interrupted requests leave a claim on bytes that the owner had unlocked, and a waiting
 * request keeps it from being released. No record is reserved for that claim. */
static void test_records_full(bool by_snapshot)
{
    begin(false);
    set(&own, NODE_FLOCK_UNLOCK, 2, 4);
    set(&other, NODE_FLOCK_EXCLUSIVE, 4, 4);
    const uint32_t waiting = ask(&own, NODE_FLOCK_SHARED, true, 3, 4);
    nodes_hold(nodes, 0, N, NODES_ENTRIES);
    earlier = ask(&own, NODE_FLOCK_SHARED, true, 2, 3);
    last = ask(&own, NODE_FLOCK_SHARED, true, 2, 3);
    interrupt();
    nodes_run(nodes, LATER_MS);
    nodes_let_go_all(nodes);
    nodes_run(nodes, LATER_MS);
    uint64_t byte = 20;
    while (!set(&own, NODE_FLOCK_SHARED, byte, byte))
        byte += 2;
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    set(&other, NODE_FLOCK_SHARED, 10, 10);
    catch_up(by_snapshot);
    set(&other, NODE_FLOCK_UNLOCK, 4, 4);
    tap_equal(nodes_wait(nodes, N, waiting, LATER_MS), 0,
              "the waiting request gets the last record, snapshot: %d", by_snapshot);
    nodes_close(nodes);
}

/* The node is releasing such a claim when it catches up. The owner loses nothing by that. */
static void test_leftover_released(bool by_snapshot)
{
    begin(true);
    set(&own, NODE_FLOCK_UNLOCK, 0, 4);
    nodes_hold(nodes, 0, N, NODES_ENTRIES);
    earlier = ask(&own, NODE_FLOCK_SHARED, true, 0, 4);
    last = ask(&own, NODE_FLOCK_SHARED, true, 0, 4);
    nodes_interrupt(nodes, N, last);
    nodes_run(nodes, LATER_MS);
    nodes_lose(nodes, N, 0, NODES_COMMANDS);
    nodes_interrupt(nodes, N, earlier);
    nodes_let_go(nodes, 0, N, NODES_ENTRIES);
    nodes_run(nodes, LATER_MS);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    set(&other, NODE_FLOCK_SHARED, 10, 10);
    catch_up(by_snapshot);
    nodes_let_go_all(nodes);
    nodes_run(nodes, NODES_TTL_MS / 2);
    tap_ok(!set(&other, NODE_FLOCK_EXCLUSIVE, 0, 4) && !nodes_at(nodes, N)->losses,
           "the release of a leftover claim is no loss, snapshot: %d", by_snapshot);
    nodes_close(nodes);
}

int main(void)
{
    for (int by_snapshot = 0; by_snapshot < 2; by_snapshot++) {
        for (enum history history = 0; history < HISTORIES; history++) {
            test_paused(history, by_snapshot);
            test_draining(history, by_snapshot, false);
            test_draining(history, by_snapshot, true);
            test_after_other_loss(history, by_snapshot, false);
            test_after_other_loss(history, by_snapshot, true);
        }
        test_declared_dead(AT_ONCE, "an upgrade", by_snapshot);
        test_declared_dead(QUEUED, "a waiting upgrade", by_snapshot);
        test_declared_dead(REFUSED, "a refused upgrade", by_snapshot);
        test_declared_dead(ALREADY_HELD, "the same lock again", by_snapshot);
        test_flock_declared_dead(NODE_FLOCK_SHARED, by_snapshot);
        test_flock_declared_dead(NODE_FLOCK_EXCLUSIVE, by_snapshot);
        test_flock_downgrade(by_snapshot);
        test_shorter_ttl(by_snapshot);
        test_unlocked_first(by_snapshot);
        test_closed_meanwhile(by_snapshot);
        test_confirmed_between(by_snapshot);
        test_leftover_released(by_snapshot);
        test_records_full(by_snapshot);
        test_signalled(by_snapshot, false);
        test_signalled(by_snapshot, true);
    }
    return tap_done();
}
