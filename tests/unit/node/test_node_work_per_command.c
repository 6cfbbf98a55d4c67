/*
 * Runs the most expensive commands that an ordinary user can cause on a complete node, including
 * the resulting events and replies (rule C28). The test checks the size of the events; CPU time is
 * only printed.
 */
#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

/* HANDLES and WAITERS are roughly one user's quota of a node's open files and requests. */
enum { USER = 1000, HANDLES = 30000, WAITERS = 30000, MEASURED_SLOT = 1 << 16 };

static struct fixture *fixture;
static struct node_reply reply; /* the last one in slot 0 */
static bool is_ordinary;        /* the file lies below files/ */
static uint32_t ended_waits;
static uint64_t lock, inode, events;
static char name[LIMIT_NAME_BYTES];

static void on_reply(const struct node_reply *next)
{
    if (next->slot)
        ended_waits += next->slot != MEASURED_SLOT;
    else
        reply = *next;
}

static void ask(uint32_t slot, struct node_request request)
{
    request.slot = slot;
    request.uid = request.account = USER;
    request.process = (struct process){.pid = 10 + slot, .start = 1};
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    assert(reply.type != NODE_REPLY_ERROR);
}

#define ASK(slot, ...) ask(slot, (struct node_request){__VA_ARGS__})

/* The lock has the longest path, and each of its bytes is escaped in an event. */
static void begin(void)
{
    fixture = fixture_open(&node_limits_default);
    fixture->creates_default_directory = true;
    fixture_restart(fixture, &node_limits_default);
    lock = NODE_ROOT_INODE;
    if (is_ordinary)
        fixture_lookup(fixture, lock, "files", &lock);
    fixture_lookup(fixture, NODE_ROOT_INODE, ".lockfs", &events);
    fixture_lookup(fixture, events, "events", &events);
    fixture->on_reply = on_reply;
    ended_waits = 0;
    memset(name, 0xff, sizeof name);
    for (int i = is_ordinary; i < LIMIT_DEPTH; i++) {
        ASK(0, .op = NODE_OP_MKDIR, .inode = lock, .name = {name, sizeof name}, .mode = 0755);
        lock = reply.inode;
    }
}

static uint64_t open_file(void)
{
    ASK(0, .op = NODE_OP_CREATE, .inode = lock, .name = {name, sizeof name}, .mode = 0644,
        .open.write = true);
    inode = reply.inode;
    return reply.handle;
}

static void flock_file(uint32_t slot, uint64_t handle, enum node_flock how)
{
    ASK(slot, .op = NODE_OP_FLOCK, .inode = inode, .handle = handle, .flock = {how, slot != 0});
}

static void lock_bytes(uint32_t slot, uint64_t handle, uint64_t start, uint64_t end)
{
    ASK(slot, .op = NODE_OP_SETLK, .inode = inode, .handle = handle,
        .fcntl = {NODE_FLOCK_EXCLUSIVE, slot != 0, handle, start, end});
}

static uint64_t events_bytes(void)
{
    ASK(0, .op = NODE_OP_GETATTR, .inode = events);
    return reply.attr.size;
}

static void measure(const char *what, struct node_request request)
{
    const uint64_t before = events_bytes();
    const clock_t began = clock();
    request.inode = inode;
    fixture->auto_persist = false; /* the commands that follow from this one are not applied yet */
    ask(MEASURED_SLOT, request);
    fixture_persist_until(fixture, fixture->write);
    tap_note("%6.1f ms: %s, which ends %u waits", (double)(clock() - began) * 1000 / CLOCKS_PER_SEC,
             what, ended_waits);
    const uint64_t after = events_bytes();
    fixture->auto_persist = true;
    tap_ok(after > before && after - before < 2 * (uint64_t)LIMIT_EVENTS_BYTES,
           "%s writes few more events than the ring keeps", what);
    ASK(0, .op = NODE_OP_MKDIR, .inode = NODE_ROOT_INODE, .name = {"next", 4}, .mode = 0755);
    tap_ok(events_bytes() > after, "the next command writes its event");
    fixture_close(fixture);
}

#define MEASURE(what, ...) measure(what, (struct node_request){__VA_ARGS__})

static uint64_t begin_with_ranges(void)
{
    begin();
    const uint64_t handle = open_file();
    for (uint64_t i = 0; i < LIMIT_FILE_RANGES; i++)
        lock_bytes(0, handle, 2 * i, 2 * i);
    return handle;
}

static void test_ranges(void)
{
    uint64_t handle = begin_with_ranges();
    MEASURE("a close with all ranges", .op = NODE_OP_RELEASE, .handle = handle);
    handle = begin_with_ranges();
    MEASURE("a lock over all ranges", .op = NODE_OP_SETLK, .handle = handle,
            .fcntl = {NODE_FLOCK_SHARED, false, handle, 0, 2 * LIMIT_FILE_RANGES - 2});
    if (is_ordinary)
        return; /* only the owner of files/ may break locks there */
    handle = begin_with_ranges();
    MEASURE("a break of all ranges", .op = NODE_OP_IOC_FORCE, .handle = handle);
}

static void test_grants(void)
{
    begin();
    const uint64_t handle = open_file();
    flock_file(0, handle, NODE_FLOCK_EXCLUSIVE);
    for (uint32_t slot = 1; slot <= HANDLES; slot++)
        flock_file(slot, open_file(), NODE_FLOCK_SHARED);
    MEASURE("a release before shared waiters", .op = NODE_OP_RELEASE, .handle = handle);
}

static void test_waiters_of_one_handle(void)
{
    begin();
    const uint64_t other = open_file();
    const uint64_t handle = open_file();
    flock_file(0, other, NODE_FLOCK_SHARED);
    ASK(0, .op = NODE_OP_SETLK, .inode = inode, .handle = handle,
        .fcntl = {NODE_FLOCK_SHARED, false, handle, 0, UINT64_MAX});
    for (uint32_t slot = 1; slot <= WAITERS; slot++)
        flock_file(slot, handle, NODE_FLOCK_EXCLUSIVE);
    MEASURE("a break of a handle with waiters", .op = NODE_OP_IOC_FORCE, .handle = other);
}

static void end_process(uint32_t pid)
{
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED,
                                               .process_ended = {.pid = pid, .start = 1}});
}

/* Runs the timers of a minute, and prints the time of the dearest. */
static void run_timers(const char *what)
{
    clock_t most = 0;
    for (const uint64_t end_ms = fixture->now_ms + 60000;
         fixture->timer_at_ms && fixture->now_ms < end_ms;) {
        const clock_t began = clock();
        fixture->now_ms =
            fixture->timer_at_ms > fixture->now_ms ? fixture->timer_at_ms : fixture->now_ms + 1;
        fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
        most = clock() - began > most ? clock() - began : most;
    }
    tap_note("%6.1f ms: a timer that %s", (double)most * 1000 / CLOCKS_PER_SEC, what);
}

/* A script has called ln(1) many times. */
static void test_lockfiles_of_one_script(void)
{
    enum { SCRIPT = 7, LOCKFILES = 25000 };
    struct lineage lineage = {.ancestors[1].process = {.pid = SCRIPT, .start = 1}, .count = 2};
    begin();
    for (uint32_t i = 1; i <= LOCKFILES; i++) {
        lineage.ancestors[0].process = (struct process){.pid = SCRIPT + i, .start = 1};
        ASK(0, .op = NODE_OP_SYMLINK, .inode = NODE_ROOT_INODE,
            .name = {name, (size_t)snprintf(name, sizeof name, "%u.lock", i)},
            .symlink.target = {"host", 4}, .lineage = &lineage);
    }
    run_timers("watches new holders");
    fixture->watches = 0;
    end_process(SCRIPT);
    end_process(fixture->watched.pid);
    tap_ok(fixture->watches <= LIMIT_HOLDER_STEPS,
           "the end of a script begins few watches at once");
    run_timers("watches their next processes");
    tap_equal(fixture->watches, LOCKFILES, "timers begin the others");
    for (uint32_t i = 1; i <= LOCKFILES; i++)
        end_process(SCRIPT + i);
    run_timers("reports their ends");
    tap_equal(lock_table_used(node_table(fixture->node), POOL_HOLDERS), 0, "all ends are reported");
    fixture_close(fixture);
}

int main(void)
{
    for (int variant = 0; variant < 2; variant++) {
        is_ordinary = !variant;
        tap_note("%s", is_ordinary ? "an ordinary file" : "a file of a lock");
        test_ranges();
        test_grants();
    }
    test_waiters_of_one_handle();
    test_lockfiles_of_one_script();
    return tap_done();
}
