/*
 * The kernel does not pass flock on a directory to FUSE, so lockfs redirects some opens of a lock
 * directory to a lock file. These tests check when that happens, and for which processes (rule A7).
 */
#include <errno.h>
#include <string.h>

#include "fs/base/limits.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { LOCKER = 101, OTHER = 102, LAST = 200 };

static struct fixture *fixture;
static uint64_t job;

static int open_to_flock(uint32_t thread, uint64_t inode, struct span submounts)
{
    const struct node_request request = {.op = NODE_OP_OPENDIR,
                                         .inode = inode,
                                         .thread = thread,
                                         .open = {.opener = OPENER_LOCKER, .submounts = submounts}};
    const struct node_reply *reply = fixture_request(fixture, request, 0, thread);
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int begin(uint32_t thread)
{
    return open_to_flock(thread, job, span_of(""));
}

static const struct node_reply *ask(uint32_t thread, enum node_op op, uint64_t inode,
                                    const char *name)
{
    const struct node_request request = {
        .op = op, .inode = inode, .name = span_of(name), .thread = thread};
    return fixture_request(fixture, request, 0, thread);
}

/* These return the inode, or 0 if the lookup finds nothing of that type. */
static uint64_t find(uint32_t thread, uint64_t parent, const char *name, enum node_file_type type)
{
    const struct node_reply *reply = ask(thread, NODE_OP_LOOKUP, parent, name);
    return reply->type == NODE_REPLY_ENTRY && reply->attr.type == type ? reply->inode : 0;
}

static uint64_t find_link(uint32_t thread)
{
    return find(thread, NODE_ROOT_INODE, "job", NODE_SYMLINK);
}

static uint64_t find_file(uint32_t thread)
{
    return find(thread, job, "flock", NODE_FILE);
}

static void pass(uint64_t ms)
{
    fixture->now_ms += ms;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
}

static void test_redirect(void)
{
    fixture_mkdir(fixture, NODE_ROOT_INODE, "beside", NULL);
    tap_equal(begin(LOCKER), -ESTALE, "the kernel is told to walk the path again");
    tap_ok(!find_link(OTHER), "another thread finds no link");
    tap_ok(find(LOCKER, NODE_ROOT_INODE, "beside", NODE_DIRECTORY), "other locks are not swapped");
    const uint64_t link = find_link(LOCKER);
    tap_ok(link && find_link(LOCKER) == link && !fixture_reply(fixture, 0)->entry_valid_ms,
           "the thread finds a link, whose name is not cached");
    tap_equal(ask(LOCKER, NODE_OP_SETATTR, link, "")->error, -EPERM,
              "the lock cannot be changed through the link");
    const struct span target = ask(LOCKER, NODE_OP_READLINK, link, "")->data;
    tap_ok(target.len == 9 && memcmp(target.data, "job/flock", 9) == 0, "the link has its target");
    tap_equal(find(LOCKER, NODE_ROOT_INODE, "job", NODE_DIRECTORY), job,
              "the target leads through the directory");
    const uint64_t file = find_file(LOCKER);
    tap_ok(file && find_file(LOCKER) == file && !find_file(OTHER),
           "the free name exists for this thread only");
    ask(LOCKER, NODE_OP_OPEN, file, "");
    tap_ok(!find_file(LOCKER), "the OPEN of the file ends the swap");
}

static void test_walks_without_an_open(void)
{
    begin(LOCKER);
    tap_equal(begin(LOCKER), -EOPNOTSUPP, "a path that needs no lookup is refused");
    tap_ok(!find_link(LOCKER), "the refusal ends the swap");

    begin(LOCKER);
    fixture->notices_count = 0;
    pass(2 * LIMIT_REDIRECT_IDLE_MS);
    ask(LOCKER, NODE_OP_READLINK, find_link(LOCKER), "");
    pass(2 * LIMIT_REDIRECT_IDLE_MS);
    tap_ok(find_file(LOCKER), "a walk may be slow");
    pass(LIMIT_REDIRECT_IDLE_MS);
    tap_ok(!find_file(LOCKER), "a swap ends if its file is not opened");
    tap_ok(fixture->notices_count == 1 && strcmp(fixture->notice_path, "job/") == 0,
           "the log names the lock");
}

static void test_submounts(void)
{
    static const char beside[] = "\0jobs/\0other/job/", below[] = "jobs/\0job/inner/";
    tap_equal(open_to_flock(LOCKER, job, (struct span){NULL, 0}), -ERESTART,
              "the open waits for a search for mounts");
    begin(LOCKER);
    tap_equal(open_to_flock(LOCKER, job, (struct span){NULL, 0}), -EOPNOTSUPP,
              "an open that is refused anyway needs no search");
    tap_equal(open_to_flock(LOCKER, job, (struct span){below, sizeof below}), -EBUSY,
              "a mount below the lock forbids the swap");
    tap_equal(open_to_flock(LOCKER, job, (struct span){beside, sizeof beside}), -ESTALE,
              "mounts elsewhere allow the swap");
    begin(LOCKER);
}

static void test_room(void)
{
    for (uint32_t i = 0; i <= fixture_limits.requests; i++)
        begin(LAST + i);
    tap_ok(!find_link(LAST) && find_link(LAST + 1), "a full table forgets its oldest swap");
}

static void test_lock_made_again(void)
{
    begin(LOCKER);
    fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, "job", OTHER);
    fixture_mkdir(fixture, NODE_ROOT_INODE, "job", NULL);
    tap_ok(find_link(LOCKER), "a swap goes on with a lock that is made again during it");
}

int main(void)
{
    fixture = fixture_open(&fixture_limits);
    fixture_mkdir(fixture, NODE_ROOT_INODE, "job", &job);
    test_redirect();
    test_walks_without_an_open();
    test_submounts();
    test_room();
    test_lock_made_again();
    fixture_close(fixture);
    return tap_done();
}
