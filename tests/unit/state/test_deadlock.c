/*
 * Tests deadlock detection in the lock table: which requests complete a cycle of waits, and which
 * do not.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/state/locks/conflict_queries.h"
#include "fs/state/saving/snapshot.h"
#include "tests/lib/tap.h"

#define END UINT64_MAX

static const struct lock_table_limits limits = {
    .locks = 10,
    .claims = 3000,
    .waiters = 3000,
    .sessions = 8,
    .names_bytes = 20000,
    .contents_bytes = 1000,
};

struct world {
    void *memory;
    struct lock_table *table;
    uint64_t seqs[4]; /* by node */
    uint64_t granted; /* owners' bits, of the last command */
    size_t deadlocks; /* that the table has reported */
    uint64_t deadlock_handle;
};

static void keep_effect(void *context, const struct effect *effect)
{
    struct world *world = context;
    if (effect->type == EFFECT_GRANTED && effect->owner < 64)
        world->granted |= UINT64_C(1) << effect->owner;
    if (effect->type == EFFECT_DEADLOCK) {
        world->deadlocks++;
        world->deadlock_handle = effect->handle;
    }
}

static struct command_result apply(struct world *world, struct command command)
{
    if (!command.node && !command_is_leaders(command.type))
        command.node = 1;
    command.incarnation = command.node * 100;
    if (command.type != COMMAND_INCARNATION && command.node)
        command.seq = ++world->seqs[command.node];
    world->granted = 0;
    world->deadlocks = 0;
    return lock_table_apply(world->table, &command, keep_effect, world);
}

static void world_init(struct world *world)
{
    memset(world, 0, sizeof *world);
    world->memory = calloc(1, lock_table_size(&limits));
    world->table = lock_table_init(world->memory, &limits);
    for (uint64_t node = 1; node <= 3; node++)
        apply(world, (struct command){.type = COMMAND_INCARNATION, .node = node});
}

static void world_free(struct world *world)
{
    free(world->memory);
}

/* Owners, and files, are numbered from 1. Each pair has a handle of its own. */
static struct command fcntl_request(uint64_t owner, uint64_t file, enum claim_mode mode)
{
    static const char names[] = "abcdefghij";
    return (struct command){.type = COMMAND_ACQUIRE,
                            .lock = LOCK_TABLE_ROOT,
                            .name = {&names[file - 1], 1},
                            .handle = owner * 100 + file,
                            .claim.owner = owner,
                            .claim.kind = CLAIM_FCNTL,
                            .claim.mode = mode,
                            .claim.range_end = END,
                            .process = {.pid = (uint32_t)owner, .start = 7},
                            .claim.wait = true};
}

static struct command_result acquire(struct world *world, uint64_t owner, uint64_t file)
{
    return apply(world, fcntl_request(owner, file, CLAIM_EXCLUSIVE));
}

static void release(struct world *world, uint64_t owner, uint64_t file)
{
    struct command command = fcntl_request(owner, file, CLAIM_EXCLUSIVE);
    command.type = COMMAND_UNLOCK;
    apply(world, command);
}

static struct command_result flock(struct world *world, uint64_t process, uint64_t file)
{
    struct command command = fcntl_request(process, file, CLAIM_EXCLUSIVE);
    command.claim.kind = CLAIM_FLOCK;
    return apply(world, command);
}

/* Each holds a file, and asks for the next one's. */
static void test_cycles(void)
{
    for (uint64_t n = 2; n <= 6; n++) {
        struct world world;
        int victims = 0;
        int waits = 0;
        world_init(&world);
        for (uint64_t i = 1; i <= n; i++)
            acquire(&world, i, i);
        for (uint64_t i = 1; i <= n; i++) {
            struct command_result result = acquire(&world, i, i % n + 1);
            victims += result.error == -EDEADLK;
            waits += result.queued;
        }
        tap_ok(victims == 1 && waits == (int)n - 1, "a cycle of %d has one victim", (int)n);
        release(&world, n, n);
        tap_ok(world.granted == UINT64_C(1) << (n - 1),
               "the cycle resolves when the victim releases");
        world_free(&world);
    }
}

static void test_ranges(void)
{
    struct world world;
    world_init(&world);
    struct command a = fcntl_request(1, 1, CLAIM_EXCLUSIVE);
    struct command b = fcntl_request(2, 1, CLAIM_EXCLUSIVE);
    a.claim.range_end = b.claim.range_start = 4;
    b.claim.range_start++;
    apply(&world, a);
    apply(&world, b);
    struct command next = a;
    next.claim.range_start = next.claim.range_end = 9;
    tap_ok(apply(&world, next).queued, "an owner waits for another range of the same file");
    next = b;
    next.claim.range_start = next.claim.range_end = 2;
    tap_equal(apply(&world, next).error, -EDEADLK, "a cycle over ranges of one file gets EDEADLK");
    next.claim.wait = false;
    tap_equal(apply(&world, next).error, -EWOULDBLOCK, "a non-blocking request closes no cycle");
    next.claim.owner = 3;
    next.handle = 300;
    next.claim.wait = true;
    tap_ok(apply(&world, next).queued, "a third owner's request closes no cycle");
    world_free(&world);
}

/* Two readers that both want to write. */
static void test_upgrades(void)
{
    struct world world;
    world_init(&world);
    apply(&world, fcntl_request(1, 1, CLAIM_SHARED));
    apply(&world, fcntl_request(2, 1, CLAIM_SHARED));
    tap_ok(acquire(&world, 1, 1).queued, "an upgrade waits for another reader");
    tap_equal(acquire(&world, 2, 1).error, -EDEADLK, "the second reader's upgrade gets EDEADLK");
    release(&world, 2, 1);
    tap_ok(world.granted == 1 << 1, "the first upgrade is granted when the second reader releases");
    world_free(&world);

    world_init(&world);
    apply(&world, fcntl_request(1, 1, CLAIM_SHARED));
    tap_ok(acquire(&world, 2, 1).queued, "row 18: a writer waits for a reader");
    tap_ok(acquire(&world, 1, 1).token != 0,
           "a reader's upgrade past a waiting writer is no deadlock");
    world_free(&world);
}

/* What is no cycle. */
static void test_none(void)
{
    struct world world;
    world_init(&world);
    acquire(&world, 1, 1);
    acquire(&world, 2, 2);
    tap_ok(acquire(&world, 2, 1).queued && acquire(&world, 3, 2).queued &&
               acquire(&world, 4, 2).queued && acquire(&world, 4, 1).queued,
           "chains are no cycles");
    tap_equal(acquire(&world, 1, 2).error, -EDEADLK,
              "a request that closes the chain gets EDEADLK");
    acquire(&world, 1, 3);
    tap_ok(acquire(&world, 5, 3).queued, "a request from outside the chain only waits");
    world_free(&world);

    /* 2 waits behind the other thread of 1, which 3 can let in: nobody of a cycle need move. */
    world_init(&world);
    acquire(&world, 3, 1);
    acquire(&world, 2, 2);
    tap_ok(acquire(&world, 1, 1).queued && acquire(&world, 2, 1).queued,
           "two owners queue for one file");
    tap_ok(acquire(&world, 1, 2).queued,
           "waiting behind a waiter that can be granted is no deadlock");
    world_free(&world);

    /* A waiter that is stuck holds back who is behind it. */
    world_init(&world);
    acquire(&world, 1, 1);
    acquire(&world, 2, 2);
    acquire(&world, 4, 3);
    tap_ok(acquire(&world, 3, 1).queued && acquire(&world, 2, 1).queued,
           "two owners queue for a held file");
    tap_equal(acquire(&world, 1, 2).error, -EDEADLK,
              "a whole queue depends on the holder, so the cycle gets EDEADLK");
    world_free(&world);
}

static uint64_t make_lock(struct world *world, uint32_t limit)
{
    struct command command = {
        .type = COMMAND_MKDIR, .lock = LOCK_TABLE_ROOT, .name = {"semaphore", 9}};
    uint64_t lock = apply(world, command).lock;
    apply(world, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = lock,
                                  .set.attributes = ATTRIBUTE_LIMIT,
                                  .set.limit = limit});
    return lock;
}

static struct command_result take_place(struct world *world, uint64_t lock, uint64_t owner)
{
    struct command command = fcntl_request(owner, owner, CLAIM_EXCLUSIVE);
    command.lock = lock;
    command.handle += 5000;
    return apply(world, command);
}

/* k of n: a cycle needs all that could let the waiter in. */
static void test_semaphores(void)
{
    struct world world;
    world_init(&world);
    uint64_t lock = make_lock(&world, 2);
    acquire(&world, 3, 1);
    tap_ok(take_place(&world, lock, 1).token && take_place(&world, lock, 2).token,
           "two owners hold a semaphore");
    tap_ok(acquire(&world, 1, 1).queued, "one holder waits for a third owner");
    tap_ok(take_place(&world, lock, 3).queued,
           "the third owner waits for a place that the other holder may free");
    tap_ok(acquire(&world, 2, 1).error == -EDEADLK,
           "the other holder's wait for the third owner gets EDEADLK");
    world_free(&world);

    world_init(&world);
    lock = make_lock(&world, 2);
    acquire(&world, 3, 1);
    take_place(&world, lock, 1);
    take_place(&world, lock, 2);
    acquire(&world, 1, 1);
    acquire(&world, 2, 1);
    tap_equal(take_place(&world, lock, 3).error, -EDEADLK,
              "a request for a place gets EDEADLK when both holders wait for its owner");
    tap_ok(take_place(&world, lock, 4).queued, "an owner that holds nothing is no victim");
    world_free(&world);
}

static bool is_marked(const struct world *world, uint64_t handle)
{
    struct claim_view view = {0};
    while (lock_table_next_waiter(world->table, LOCK_TABLE_ROOT, view.position, &view))
        if (view.handle == handle)
            return view.deadlock;
    return false;
}

static void test_flock(void)
{
    for (uint64_t n = 2; n <= 6; n++) {
        struct world world;
        size_t told = 0;
        size_t waits = 0;
        world_init(&world);
        for (uint64_t i = 1; i <= n; i++)
            flock(&world, i, i);
        for (uint64_t i = 1; i <= n; i++) {
            waits += flock(&world, i, i % n + 1).queued;
            told += world.deadlocks;
        }
        tap_ok(waits == n && told == 1 && world.deadlock_handle == n * 100 + 1,
               "flock: the last waiter of a cycle of %d is reported, and waits", (int)n);
        tap_ok(is_marked(&world, n * 100 + 1) && !is_marked(&world, 102),
               "flock: the waiter that closed the cycle is marked");
        apply(&world, (struct command){.type = COMMAND_RELEASE, .handle = n * 100 + 1});
        struct command anew = fcntl_request(n, 7, CLAIM_EXCLUSIVE);
        anew.claim.kind = CLAIM_FLOCK;
        apply(&world, anew);
        tap_ok(!is_marked(&world, n * 100 + 1) && world.deadlocks == 0,
               "flock: the mark ends with the wait");
        world_free(&world);
    }
    struct world world;
    world_init(&world);
    flock(&world, 1, 1);
    struct command twice = fcntl_request(1, 1, CLAIM_EXCLUSIVE);
    twice.claim.kind = CLAIM_FLOCK;
    twice.handle = 9;
    tap_ok(apply(&world, twice).queued && world.deadlocks == 1,
           "a process that waits for itself through another descriptor is reported");
    world_free(&world);
}

/* A cycle that goes over a flock claim, which may be unlocked elsewhere, is not sure. */
static void test_mixed(void)
{
    struct world world;
    world_init(&world);
    acquire(&world, 1, 1);
    flock(&world, 2, 2);
    tap_ok(acquire(&world, 1, 2).queued && world.deadlocks == 0, "fcntl waits for flock");
    tap_ok(flock(&world, 2, 1).queued && world.deadlocks == 1,
           "a flock that closes a cycle with fcntl is reported");
    world_free(&world);

    world_init(&world);
    acquire(&world, 1, 1);
    flock(&world, 2, 2);
    flock(&world, 2, 1);
    tap_ok(acquire(&world, 1, 2).queued && world.deadlocks == 1,
           "an fcntl request that closes a cycle with flock is reported, without EDEADLK");
    world_free(&world);
}

static void test_suspects(void)
{
    struct world world;
    world_init(&world);
    struct command other = fcntl_request(2, 2, CLAIM_EXCLUSIVE);
    other.node = 2;
    acquire(&world, 1, 1);
    apply(&world, other);
    other = fcntl_request(2, 1, CLAIM_EXCLUSIVE);
    other.node = 2;
    tap_ok(apply(&world, other).queued, "an owner on another node waits");
    apply(&world,
          (struct command){.type = COMMAND_SUSPECT, .session.node = 2, .session.incarnation = 200});
    tap_equal(acquire(&world, 1, 2).error, -EDEADLK,
              "the claims of a suspect count toward a deadlock");
    world_free(&world);
}

static struct command bytes(uint64_t owner, uint64_t file, enum claim_mode mode, uint64_t start,
                            uint64_t end, bool wait)
{
    struct command command = fcntl_request(owner, file, mode);
    command.claim.range_start = start;
    command.claim.range_end = end;
    command.claim.wait = wait;
    return command;
}

/* Owner 1 holds byte 0. Owner 2 waits for the whole file, and owner 3 waits behind it for byte 5,
 * which is free. */
static void begin_line(struct world *world)
{
    world_init(world);
    apply(world, bytes(1, 1, CLAIM_EXCLUSIVE, 0, 0, true));
    apply(world, bytes(2, 1, CLAIM_EXCLUSIVE, 0, END, true));
    tap_ok(apply(world, bytes(3, 1, CLAIM_EXCLUSIVE, 5, 5, true)).queued,
           "a third owner queues behind the waiter");
}

/* The order of a queue refuses nobody what nobody holds, and makes no deadlock. */
static void test_turns(void)
{
    for (int wait = 0; wait <= 1; wait++) {
        struct world world;
        begin_line(&world);
        tap_ok(apply(&world, bytes(1, 1, CLAIM_EXCLUSIVE, 5, 5, wait)).token != 0,
               "the owner that blocks the first waiter bypasses the queue by %s",
               wait ? "F_SETLKW" : "F_SETLK");
        release(&world, 1, 1);
        tap_equal((long long)world.granted, 1 << 2, "the queue keeps its order after the bypass");
        world_free(&world);
    }

    struct world world;
    begin_line(&world);
    tap_ok(apply(&world, bytes(4, 1, CLAIM_EXCLUSIVE, 5, 5, true)).queued,
           "an owner that blocks nobody waits for its turn");
    tap_ok(apply(&world, bytes(5, 1, CLAIM_EXCLUSIVE, 5, 5, false)).token != 0,
           "a non-blocking request for a free byte bypasses the queue");
    tap_ok(apply(&world, bytes(1, 1, CLAIM_EXCLUSIVE, 5, 5, true)).queued,
           "an owner that may bypass the queue still waits for a holder");
    release(&world, 5, 1);
    tap_equal((long long)world.granted, 1 << 1, "the bypassing owner is granted first");
    world_free(&world);

    /* Through another file: 2 holds a byte of it, and waits for 1. */
    world_init(&world);
    acquire(&world, 1, 1);
    apply(&world, bytes(2, 2, CLAIM_EXCLUSIVE, 0, 0, true));
    acquire(&world, 2, 1);
    acquire(&world, 3, 2);
    tap_ok(apply(&world, bytes(1, 2, CLAIM_EXCLUSIVE, 5, 5, true)).token != 0,
           "an owner bypasses a queue that waits for it through another file");
    world_free(&world);

    /* The same, but the last one to ask is 2: it is 1 who waits for a turn, and then does not. */
    world_init(&world);
    acquire(&world, 1, 1);
    apply(&world, bytes(2, 2, CLAIM_EXCLUSIVE, 0, 0, true));
    acquire(&world, 3, 2);
    tap_ok(apply(&world, bytes(1, 2, CLAIM_EXCLUSIVE, 5, 5, true)).queued,
           "a request waits for its turn");
    tap_ok(acquire(&world, 2, 1).queued, "a cycle through the order of a queue is no deadlock");
    tap_equal((long long)world.granted, 1 << 1,
              "a cycle through the order of a queue grants the waiter out of turn");
    world_free(&world);

    /* Readers queue behind a writer, and the writer waits for a holder that waits for the readers'
     * process. */
    for (int wait = 0; wait <= 1; wait++) {
        world_init(&world);
        flock(&world, 1, 1);
        struct command reads = fcntl_request(2, 2, CLAIM_SHARED);
        reads.claim.kind = CLAIM_FLOCK;
        apply(&world, reads);
        flock(&world, 2, 1);
        tap_ok(flock(&world, 3, 2).queued, "flock: a writer waits for a reader");
        reads.handle = 499;
        reads.process.pid = 4;
        reads.claim.wait = wait;
        tap_ok(apply(&world, reads).token == 0,
               "flock: a reader does not overtake a waiting writer");
        reads.handle = 199;
        reads.process.pid = 1;
        tap_ok(apply(&world, reads).token != 0,
               "flock: a reader overtakes a writer that waits for the reader's process");
        tap_equal((long long)world.deadlocks, 0,
                  "flock: overtaking the writer reports no deadlock");
        world_free(&world);
    }
}

/* In a semaphore, a reader would fit beside the other readers, but a writer is ahead of it in the
 * queue. */
static void test_turns_for_places(void)
{
    struct world world;
    world_init(&world);
    uint64_t lock = make_lock(&world, 2);
    acquire(&world, 1, 1);
    struct command reader = fcntl_request(2, 2, CLAIM_SHARED);
    reader.lock = lock;
    apply(&world, reader);
    take_place(&world, lock, 3);
    tap_ok(take_place(&world, lock, 4).queued, "a writer waits at a full semaphore");
    tap_ok(acquire(&world, 2, 1).queued, "one holder waits for owner 1");
    reader = fcntl_request(1, 2, CLAIM_SHARED);
    reader.lock = lock;
    tap_ok(apply(&world, reader).queued, "owner 1 waits for a turn that the other holder can give");
    tap_ok(acquire(&world, 3, 1).queued, "the other holder waits for owner 1 too");
    tap_equal((long long)world.granted, 1 << 1,
              "owner 1 is granted out of turn when both holders wait for it");
    world_free(&world);
}

/* Nobody waits for a graph to be searched. */
static void test_cost(void)
{
    struct world world;
    bool ok = true;
    double slowest = 0;
    world_init(&world);
    enum { MANY = 2000 };
    /* All readers of one file, each of which then waits to write it, but the last. */
    for (int pass = 0; pass < 2; pass++)
        for (uint64_t i = 1; i <= MANY - (unsigned)pass; i++) {
            struct command command =
                fcntl_request(1000 + i, 1, pass ? CLAIM_EXCLUSIVE : CLAIM_SHARED);
            command.claim.range_start = pass ? 10 * i : 0;
            clock_t start = clock();
            struct command_result result = apply(&world, command);
            double seconds = (double)(clock() - start) / CLOCKS_PER_SEC;
            ok = ok && (pass && i > 1 ? result.error == -EDEADLK : !result.error);
            slowest = seconds > slowest ? seconds : slowest;
        }
    tap_ok(ok, "of %d upgrading readers one waits, and the others get EDEADLK", (int)MANY);
    tap_ok(slowest < 1, "each search for a cycle is fast: %.3f s at most", slowest);
    world_free(&world);
}

/* Whose waits are part of a deadlock now, as bits. */
static uint64_t stuck(struct world *world)
{
    struct claim_view waiter = {.position = 0};
    uint64_t processes = 0;
    while (lock_table_next_waiter(world->table, LOCK_TABLE_ROOT, waiter.position, &waiter))
        if (lock_table_is_in_deadlock(world->table, waiter.position))
            processes |= UINT64_C(1) << waiter.process.pid;
    return processes;
}

/* All who wait in a cycle are found, and nobody else; and none once it is broken. */
static void test_who_is_in_it(void)
{
    struct world world;
    world_init(&world);
    for (uint64_t i = 1; i <= 4; i++)
        flock(&world, i, i);
    flock(&world, 1, 2);
    flock(&world, 2, 3);
    flock(&world, 5, 1); /* has nothing */
    flock(&world, 4, 1); /* has something that nobody wants */
    tap_equal((long long)stuck(&world), 0, "a chain of waits is no deadlock");
    flock(&world, 3, 1);
    tap_equal((long long)world.deadlocks, 1, "process 3 closes a cycle");
    tap_equal((long long)stuck(&world), 1 << 1 | 1 << 2 | 1 << 3,
              "all three processes of the cycle are found");
    const uint64_t digest = lock_table_digest(world.table);
    stuck(&world);
    tap_ok(digest == lock_table_digest(world.table), "the search for cycles changes nothing");

    struct command cancel = fcntl_request(2, 3, CLAIM_EXCLUSIVE);
    cancel.type = COMMAND_CANCEL;
    cancel.cancel.seq = world.seqs[1] - 3;
    tap_equal(apply(&world, cancel).error, 0, "one waiter of the cycle cancels");
    tap_equal((long long)stuck(&world), 0, "the cancel ends the deadlock");
    flock(&world, 2, 3);
    tap_equal((long long)stuck(&world), 1 << 1 | 1 << 2 | 1 << 3,
              "the repeated request restores the deadlock");
    world_free(&world);
}

int main(void)
{
    test_who_is_in_it();
    test_cycles();
    test_ranges();
    test_upgrades();
    test_none();
    test_semaphores();
    test_flock();
    test_mixed();
    test_suspects();
    test_turns();
    test_turns_for_places();
    test_cost();
    return tap_done();
}
