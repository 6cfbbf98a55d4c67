/* When the name of a lock leads to its stand-in, and for whom (rule A7). */
#include <errno.h>
#include <string.h>

#include "fs/base/limits.h"
#include "tests/lib/node_bench.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { LOCKER = 101, OTHER = 102, LAST = 200 };

static struct bench *bench;
static uint64_t job;

static int open_to_flock(uint32_t thread, uint64_t inode, struct span submounts)
{
    const struct node_request request = {
        .op = NODE_OP_OPENDIR,
        .inode = inode,
        .thread = thread,
        .open = {.exclusive = true, .to_flock = true, .submounts = submounts}};
    const struct node_reply *reply = bench_request(bench, request, 0, thread);
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int begin(uint32_t thread)
{
    return open_to_flock(thread, job, span_of(""));
}

static const struct node_reply *look_up(uint32_t thread, const char *name)
{
    const struct node_request request = {
        .op = NODE_OP_LOOKUP, .inode = NODE_ROOT_INODE, .name = span_of(name), .thread = thread};
    return bench_request(bench, request, 0, thread);
}

static bool finds_file(uint32_t thread)
{
    const struct node_reply *reply = look_up(thread, "job");
    return reply->type == NODE_REPLY_ENTRY && reply->attr.type == NODE_FILE;
}

static void pass(uint64_t ms)
{
    bench->now_ms += ms;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
}

static void test_swap(void)
{
    bench_mkdir(bench, NODE_ROOT_INODE, "beside", NULL);
    tap_equal(begin(LOCKER), -ESTALE, "the kernel is told to walk the path again");
    tap_ok(!finds_file(OTHER), "another thread finds the directory");
    tap_equal(look_up(LOCKER, "beside")->attr.type, NODE_DIRECTORY, "other locks are not swapped");
    const struct node_reply found = *look_up(LOCKER, "job");
    tap_ok(found.attr.type == NODE_FILE && !found.entry_valid_ms,
           "the thread finds a file, whose name is not cached");
    bench_request(bench,
                  (struct node_request){.op = NODE_OP_OPEN, .inode = found.inode, .thread = LOCKER},
                  0, LOCKER);
    tap_ok(!finds_file(LOCKER), "the OPEN of the file ends the swap");
}

static void test_walks_without_an_open(void)
{
    begin(LOCKER);
    tap_equal(begin(LOCKER), -EOPNOTSUPP, "a path that needs no lookup is refused");
    tap_ok(!finds_file(LOCKER), "the refusal ends the swap");

    begin(LOCKER);
    bench->notices_count = 0;
    const int swapped = finds_file(LOCKER) + finds_file(LOCKER);
    tap_ok(swapped == 2 && !finds_file(LOCKER), "an undisturbed walk has two lookups at most");
    tap_ok(bench->notices_count == 1 && strcmp(bench->notice_path, "job/") == 0,
           "the log names the lock");

    begin(LOCKER);
    int count = 0;
    while (!finds_file(OTHER) && count <= LIMIT_SWAP_LOOKUPS && finds_file(LOCKER))
        count++;
    tap_equal(count, LIMIT_SWAP_LOOKUPS, "a disturbed one has more, up to the limit");

    begin(LOCKER);
    finds_file(OTHER);
    pass(2 * LIMIT_SWAP_IDLE_MS);
    tap_ok(finds_file(LOCKER), "a thread may be slow to begin its walk");
    finds_file(LOCKER);
    tap_ok(bench->timer_at_ms <= bench->now_ms + LIMIT_SWAP_IDLE_MS, "a timer is armed");
    pass(LIMIT_SWAP_IDLE_MS);
    tap_ok(!finds_file(LOCKER), "a pause after the second lookup ends the swap");
}

static void test_submounts(void)
{
    static const char beside[] = "\0jobs/\0other/job/", below[] = "jobs/\0job/inner/";
    tap_equal(open_to_flock(LOCKER, job, (struct span){below, sizeof below}), -EBUSY,
              "a mount below the lock forbids the swap");
    tap_equal(open_to_flock(LOCKER, job, (struct span){beside, sizeof beside}), -ESTALE,
              "mounts elsewhere allow the swap");
    begin(LOCKER);
}

static void test_room(void)
{
    for (uint32_t i = 0; i <= bench_limits.requests; i++)
        begin(LAST + i);
    tap_ok(!finds_file(LAST) && finds_file(LAST + 1), "a full table forgets its oldest swap");
}

static void test_lock_made_again(void)
{
    tap_ok(look_up(OTHER, "job")->entry_valid_ms, "the kernel caches the name of an old lock");
    bench_named(bench, NODE_OP_RMDIR, NODE_ROOT_INODE, "job", OTHER);
    bench_mkdir(bench, NODE_ROOT_INODE, "job", NULL);
    tap_ok(begin(LOCKER) == -ESTALE && finds_file(LOCKER),
           "one ESTALE leads from a removed lock to the stand-in of the new one");
}

int main(void)
{
    bench = bench_open(&bench_limits);
    bench_mkdir(bench, NODE_ROOT_INODE, "job", &job);
    test_swap();
    test_walks_without_an_open();
    test_submounts();
    test_room();
    test_lock_made_again();
    bench_close(bench);
    return tap_done();
}
