/*
 * Tests non-blocking flock and fcntl requests ("tries"): which ones a node refuses without a log
 * entry (rule C12), and that such a refusal is never based on stale state (rule B6).
 * test_node_heartbeat_age.c tests tries for a lock whose holder's node is down.
 */
#include "interleavings.h"

enum { HOLDER = 7, TRIER = 8, RTT_MS = 40, USER = 1000, GROUP = 77 };

struct scene {
    struct nodes *nodes;
    enum claim_kind kind;
    struct nodes_file held;
    struct nodes_file tried;
};

static uint32_t ask(const struct scene *scene, const struct nodes_file *file, enum node_flock how,
                    uint32_t pid)
{
    return scene->kind == CLAIM_FLOCK ? nodes_ask_flock(scene->nodes, file, how, false, pid)
                                      : nodes_ask_fcntl(scene->nodes, file, how, false, pid, pid);
}

static uint32_t ask_try(const struct scene *scene)
{
    return ask(scene, &scene->tried, NODE_FLOCK_EXCLUSIVE, TRIER);
}

static int finish(const struct scene *scene, uint32_t slot)
{
    return nodes_wait(scene->nodes, scene->tried.at, slot, NODES_TIMEOUT_MS);
}

static int try_as(const struct scene *scene, enum node_flock how)
{
    return finish(scene, ask(scene, &scene->tried, how, TRIER));
}

static int change_held(const struct scene *scene, enum node_flock how)
{
    return nodes_wait(scene->nodes, scene->held.at, ask(scene, &scene->held, how, HOLDER),
                      NODES_TIMEOUT_MS);
}

static uint32_t acquires(const struct scene *scene)
{
    return nodes_logged(scene->nodes, A, COMMAND_ACQUIRE, 0);
}

/* Sets up a file in `lock` that node `holder` has locked and node `at` has open. No node has a read
 * lease. */
static struct scene begin_in(struct nodes *nodes, const char *lock, enum claim_kind kind,
                             uint32_t holder, uint32_t at)
{
    struct scene scene = {.nodes = nodes, .kind = kind};
    if (nodes_open_file(nodes, holder, lock, "f", HOLDER, &scene.held) ||
        change_held(&scene, NODE_FLOCK_EXCLUSIVE) ||
        nodes_open_file(nodes, at, lock, "f", TRIER, &scene.tried))
        tap_ok(false, "one program holds a file, and another one opens it");
    nodes_end_read_leases(nodes);
    return scene;
}

static struct scene begin(enum claim_kind kind, uint32_t holder, uint32_t at)
{
    return begin_in(rows_begin(NODES_TTL_MS), "l", kind, holder, at);
}

static void test_polling(enum claim_kind kind, const char *lock, uint32_t at)
{
    const struct scene scene = begin_in(rows_begin(NODES_TTL_MS), lock, kind, C, at);
    struct nodes *nodes = scene.nodes;
    static char metrics[16385];
    const uint64_t applied = nodes_applied(nodes, A);
    int refused = 0;
    nodes->loses_read_leases = true;
    for (int i = 0; i < 5; i++)
        refused += try_as(&scene, NODE_FLOCK_EXCLUSIVE) == -EWOULDBLOCK;
    tap_ok(refused == 5 && nodes_applied(nodes, A) == applied,
           "node %u refuses tries of kind %d in '%s' without a read lease, and logs nothing", at,
           (int)kind, lock);
    nodes_read(nodes, at, ".lockfs", "metrics", TRIER, 0, metrics, sizeof metrics);
    tap_ok(strstr(metrics, "lockfs_refusals_total{reason=\"EWOULDBLOCK\"} 5\n"),
           "the metrics count those refusals");
    nodes_close(nodes);
}

static void test_free(enum claim_kind kind)
{
    const struct scene scene = begin(kind, C, N);
    change_held(&scene, NODE_FLOCK_UNLOCK);
    nodes_run(scene.nodes, NODES_HEARTBEAT_MS);
    nodes_lose(scene.nodes, N, A, NODES_READ);
    tap_equal(try_as(&scene, NODE_FLOCK_EXCLUSIVE), 0, "a try for a free lock needs no read");
    nodes_close(scene.nodes);
}

static void test_old_table(enum claim_kind kind)
{
    const struct scene scene = begin(kind, C, N);
    nodes_hold(scene.nodes, A, N, NODES_ENTRIES | NODES_HEARTBEAT);
    change_held(&scene, NODE_FLOCK_UNLOCK);
    const uint32_t slot = ask_try(&scene);
    tap_equal(nodes_wait(scene.nodes, N, slot, RTT_MS), -EINPROGRESS,
              "a node that has missed an unlock does not refuse a try");
    nodes_let_go_all(scene.nodes);
    tap_equal(finish(&scene, slot), 0, "a try gets the lock once its node has caught up");
    nodes_close(scene.nodes);
}

static void test_own_close(enum claim_kind kind)
{
    const struct scene scene = begin(kind, N, N);
    nodes_hold(scene.nodes, N, A, NODES_COMMANDS);
    const uint32_t slot = ask_try(&scene);
    nodes_release(scene.nodes, &scene.held);
    nodes_run(scene.nodes, RTT_MS);
    nodes_let_go_all(scene.nodes);
    tap_equal(finish(&scene, slot), 0, "a claim that is closed during the read refuses no try");
    nodes_close(scene.nodes);
}

static void test_own_unlock(enum claim_kind kind)
{
    const struct scene scene = begin(kind, N, N);
    nodes_hold(scene.nodes, N, A, NODES_COMMANDS);
    const uint32_t unlock = ask(&scene, &scene.held, NODE_FLOCK_UNLOCK, HOLDER);
    tap_equal(nodes_wait(scene.nodes, N, unlock, NODES_OP_TIMEOUT_MS + 1), 0,
              "an unlock succeeds without its commit");
    rows_renew(scene.nodes, N, A);
    const uint32_t slot = ask_try(&scene);
    nodes_run(scene.nodes, RTT_MS);
    nodes_let_go_all(scene.nodes);
    tap_equal(finish(&scene, slot), 0, "a try on the same node is ordered behind that unlock");
    nodes_close(scene.nodes);
}

static void test_upgrade(enum claim_kind kind)
{
    const struct scene scene = begin(kind, C, N);
    change_held(&scene, NODE_FLOCK_SHARED);
    tap_equal(try_as(&scene, NODE_FLOCK_SHARED), 0, "a shared try passes a shared claim");
    const uint32_t before = acquires(&scene);
    tap_equal(try_as(&scene, NODE_FLOCK_EXCLUSIVE), -EWOULDBLOCK, "an upgrade is refused");
    if (kind == CLAIM_FLOCK)
        tap_equal(nodes_claims(scene.nodes, A, "l", N), 0, "flock has ended the shared claim");
    else
        tap_ok(nodes_claims(scene.nodes, A, "l", N) == 1 && acquires(&scene) == before,
               "fcntl has kept the shared claim, and has logged nothing");
    nodes_close(scene.nodes);
}

static int try_bytes(const struct scene *scene, const struct nodes_file *file, uint64_t start,
                     uint64_t end, uint32_t pid)
{
    const struct node_request request = {.op = NODE_OP_SETLK,
                                         .inode = file->inode,
                                         .handle = file->handle,
                                         .fcntl = {NODE_FLOCK_EXCLUSIVE, false, pid, start, end}};
    return nodes_wait(scene->nodes, file->at, nodes_ask(scene->nodes, file->at, request, pid),
                      NODES_TIMEOUT_MS);
}

static void test_bytes(void)
{
    const struct scene scene = begin(CLAIM_FCNTL, C, N);
    change_held(&scene, NODE_FLOCK_UNLOCK);
    try_bytes(&scene, &scene.held, 10, 19, HOLDER);
    const uint32_t before = acquires(&scene);
    tap_ok(try_bytes(&scene, &scene.tried, 0, 10, TRIER) == -EWOULDBLOCK &&
               try_bytes(&scene, &scene.tried, 19, 30, TRIER) == -EWOULDBLOCK &&
               acquires(&scene) == before,
           "tries that share one byte with a claim are refused without an entry");
    tap_ok(!try_bytes(&scene, &scene.tried, 0, 9, TRIER) &&
               !try_bytes(&scene, &scene.tried, 20, 30, TRIER),
           "tries for the bytes beside it succeed");
    nodes_close(scene.nodes);
}

static void test_semaphore(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file second;
    nodes_set(nodes, A, "l", ".limit", "2");
    const struct scene scene = begin_in(nodes, "l", CLAIM_FCNTL, C, N);
    rows_hold(nodes, B, "g", CLAIM_FLOCK, HOLDER, &second);
    nodes_run(nodes, NODES_HEARTBEAT_MS);
    const uint32_t before = acquires(&scene);
    tap_ok(try_as(&scene, NODE_FLOCK_EXCLUSIVE) == -EWOULDBLOCK && acquires(&scene) == before,
           "a try for a full semaphore is refused without an entry");
    tap_equal(try_bytes(&scene, &scene.tried, 0, 9, TRIER), -EINVAL,
              "a try for a part of it is still invalid");
    nodes_flock(nodes, &second, NODE_FLOCK_UNLOCK, false, HOLDER);
    tap_equal(try_as(&scene, NODE_FLOCK_EXCLUSIVE), 0, "a try gets its last place");
    nodes_close(nodes);
}

static void test_delay(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, "l", ".delay", "3");
    const struct scene scene = begin_in(nodes, "l", CLAIM_FCNTL, C, N);
    nodes_crash(nodes, C, false);
    nodes_start(nodes, C);
    nodes_run(nodes, 1000);
    const uint32_t before = acquires(&scene);
    tap_ok(!nodes_claims(nodes, A, "l", 0) &&
               try_as(&scene, NODE_FLOCK_EXCLUSIVE) == -EWOULDBLOCK && acquires(&scene) == before,
           "a try during a delay is refused without an entry");
    nodes_run(nodes, 3000);
    tap_equal(try_as(&scene, NODE_FLOCK_EXCLUSIVE), 0, "a try after the delay succeeds");
    nodes_close(nodes);
}

static void test_no_majority(void)
{
    const struct scene scene = begin(CLAIM_FCNTL, C, N);
    nodes_cut(scene.nodes, N);
    tap_equal(nodes_wait(scene.nodes, N, ask_try(&scene), NODES_OP_TIMEOUT_MS + 1), -ETIMEDOUT,
              "a try without a majority times out");
    tap_equal(nodes_answer(scene.nodes, N, ask_try(&scene)), -ETIMEDOUT,
              "the next try fails at once");
    nodes_close(scene.nodes);
}

static void test_signals(void)
{
    const struct scene scene = begin(CLAIM_FLOCK, C, N);
    struct nodes *nodes = scene.nodes;
    nodes_hold(nodes, A, N, NODES_READ_INDEX);
    const uint32_t slot = ask_try(&scene);
    nodes_event(nodes, N,
                &(struct node_event){.type = NODE_EVENT_INTERRUPT,
                                     .interrupt = {.slot = slot, .caller_survives = true}});
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS, "a handled signal does not end a try");
    nodes_interrupt(nodes, N, slot);
    tap_equal(nodes_answer(nodes, N, slot), -EINTR, "a fatal signal ends a try");
    change_held(&scene, NODE_FLOCK_UNLOCK);
    nodes_let_go_all(nodes);
    nodes_run(nodes, NODES_ELECTION_MS);
    tap_equal(nodes_claims(nodes, A, "l", 0), 0, "a killed try leaves no claim");
    nodes_close(nodes);
}

static void test_live_restart(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    rows_checkpoint(nodes, N);
    const struct scene scene = begin_in(nodes, "l", CLAIM_FCNTL, C, N);
    const uint32_t before = acquires(&scene);
    nodes_lose(nodes, N, A, NODES_READ);
    const uint32_t slot = ask_try(&scene);
    nodes_take_over(nodes, N, 10);
    nodes_let_go_all(nodes);
    tap_ok(finish(&scene, slot) == -EWOULDBLOCK && acquires(&scene) == before,
           "the next worker refuses a try that waited for its read");
    nodes_close(nodes);
}

/* Only its group lets the caller write the file, and so be more than a reader (rule C19). */
static void test_groups(void)
{
    struct scene scene = begin_in(rows_begin(NODES_TTL_MS), "", CLAIM_FLOCK, C, N);
    struct nodes *nodes = scene.nodes;
    const uint32_t groups[] = {GROUP - 1, GROUP};
    struct command logged;
    struct node_request request = {
        .op = NODE_OP_SETATTR,
        .inode = scene.tried.inode,
        .mode = 0664,
        .setattr = {.valid = NODE_SET_MODE | NODE_SET_GID, .gid = GROUP}};
    finish(&scene, nodes_ask(nodes, N, request, TRIER));
    request = (struct node_request){.op = NODE_OP_OPEN, .inode = request.inode, .uid = USER};
    uint32_t slot = nodes_ask(nodes, N, request, TRIER);
    request.handle = nodes_reply(nodes, N, slot)->handle;
    request.op = NODE_OP_FLOCK;
    request.flock.how = NODE_FLOCK_EXCLUSIVE;
    request.groups = groups;
    request.groups_count = 2;
    nodes_hold(nodes, N, A, NODES_READ);
    slot = nodes_ask(nodes, N, request, TRIER);
    change_held(&scene, NODE_FLOCK_UNLOCK);
    nodes_let_go_all(nodes);
    tap_ok(!finish(&scene, slot) && nodes_last_logged(nodes, A, COMMAND_ACQUIRE, N, &logged) &&
               !logged.claim.by_reader,
           "a try that has waited for a read keeps the rights of its caller's groups");
    nodes_close(nodes);
}

int main(void)
{
    for (enum claim_kind kind = CLAIM_FLOCK; kind <= CLAIM_FCNTL; kind++) {
        test_polling(kind, "l", A);
        test_polling(kind, "l", B);
        test_polling(kind, "l", N);
        test_polling(kind, "", N);
        test_free(kind);
        test_old_table(kind);
        test_own_close(kind);
        test_own_unlock(kind);
        test_upgrade(kind);
    }
    test_bytes();
    test_semaphore();
    test_delay();
    test_no_majority();
    test_signals();
    test_live_restart();
    test_groups();
    return tap_done();
}
