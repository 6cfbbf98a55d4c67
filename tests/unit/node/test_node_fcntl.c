/*
 * Tests fcntl locks on a single node while several threads concurrently convert locks, close
 * descriptors and are interrupted.
 */
#include <errno.h>

#include "fixture_fcntl.h"
#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"

/* Rule C8: CANCEL returns only what its owner has not locked since. */
static void test_interrupted_conversion(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, a, b;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_create(fixture, lock, "f", false, 1, &inode, &a);
    fixture_create(fixture, lock, "f", false, 2, &inode, &b);
    tap_equal(setlk(fixture, 1, inode, a, NODE_FLOCK_SHARED, false, 1, 0), 0,
              "process 1 gets a shared lock");
    fixture->auto_persist = false;
    setlk(fixture, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(fixture, 2, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    interrupt(fixture, 1);
    tap_equal(result(fixture, 1), -EINTR, "one thread's conversion is interrupted");
    fixture_persist(fixture);
    tap_equal(result(fixture, 2), 0, "the other thread's conversion succeeds");
    fixture->auto_persist = true;
    fixture_persist(fixture);
    tap_equal(setlk(fixture, 3, inode, b, NODE_FLOCK_SHARED, false, 2, 0), -EWOULDBLOCK,
              "the converted lock excludes process 2");
    fixture_close(fixture);
}

/* The kernel says EBADF to a thread whose descriptor is closed while it waits, be it granted. */
static void test_closed_while_waiting(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, a, b, c;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 2, &inode, &c);
    setlk(fixture, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(fixture, 2, inode, b, NODE_FLOCK_EXCLUSIVE, true, 2, 0);
    setlk(fixture, 3, inode, c, NODE_FLOCK_EXCLUSIVE, true, 2, 0);
    setlk(fixture, 4, inode, b, NODE_FLOCK_EXCLUSIVE, true, 3, 0);
    flush(fixture, inode, b, 2);
    tap_equal(result(fixture, 2), -EBADF, "a wait through a descriptor that is closed is over");
    tap_equal(result(fixture, 3), -EINPROGRESS,
              "a wait through another open file survives the close");
    tap_equal(result(fixture, 4), -EINPROGRESS,
              "another process's wait on the same open file survives the close");
    fixture_release(fixture, inode, c);
    setlk(fixture, 1, inode, a, NODE_FLOCK_UNLOCK, false, 1, 0);
    tap_equal(result(fixture, 4), 0, "the remaining waiter is granted");
    flush(fixture, inode, b, 3);
    const struct lock_table_counts counts = lock_table_get_counts(node_table(fixture->node));
    tap_equal(counts.claims + counts.waiters, 0, "no claim or waiter is left");
    fixture_close(fixture);
}

/* The kernel sends the close before the lock request. Only the end of the process then releases the
 * lock. */
static void test_closed_before_asking(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, a, b;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 3, &inode, &b);
    flush(fixture, inode, a, 2);
    tap_equal(setlk(fixture, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 2, 0), 0,
              "a process locks by a descriptor of which it has closed a copy");
    const struct process other = {.pid = 1, .start = 10};
    const struct process process = {.pid = 2, .start = 20};
    fixture_step(fixture,
                 &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = other});
    tap_equal(setlk(fixture, 1, inode, b, NODE_FLOCK_EXCLUSIVE, false, 3, 0), -EWOULDBLOCK,
              "the end of another process leaves the lock held");
    fixture_step(fixture,
                 &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = process});
    tap_equal(setlk(fixture, 1, inode, b, NODE_FLOCK_EXCLUSIVE, false, 3, 0), 0,
              "the lock ends with its process, although others have the file open");
    fixture_close(fixture);
}

/* Write permission on a lock is the right to claim. */
static void test_permission_by_unlock(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, a, b, c;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock); /* 0755 or stricter, of root */
    fixture_create(fixture, lock, "f", true, 1, &inode, &a);
    fixture_create(fixture, lock, "f", false, 2, NULL, &b);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .uid = 1000, .gid = 1000};
    c = fixture_request(fixture, open, 0, 3)->handle;
    setlk(fixture, 2, inode, b, NODE_FLOCK_EXCLUSIVE, true, 2, 0); /* waits */
    struct node_request request = {
        .op = NODE_OP_FLOCK, .inode = inode, .handle = c, .uid = 1000, .gid = 1000};
    request.flock.how = NODE_FLOCK_EXCLUSIVE;
    request.flock.wait = true;
    const struct node_reply *reply = fixture_request(fixture, request, 4, 3);
    tap_ok(reply && reply->error == -EACCES, "user 1000 may not claim");
    fixture->auto_persist = false;
    setlk(fixture, 3, inode, c, NODE_FLOCK_UNLOCK, false, 3, 1000);
    reply = fixture_request(fixture, request, 5, 3);
    tap_ok(reply && reply->error == -EACCES,
           "user 1000 may not claim while its empty unlock is pending");
    fixture_close(fixture);
}

/* Rule A2: closing any descriptor of a file drops what the process has on it by fcntl. */
static void test_fcntl_by_creator(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    struct node_request create = {.op = NODE_OP_CREATE,
                                  .inode = lock,
                                  .name = {"f", 1},
                                  .mode = 0644,
                                  .open = {.exclusive = true, .write = true}};
    struct node_reply made = *fixture_request(fixture, create, 0, 1);
    tap_equal(setlk(fixture, 1, made.inode, made.handle, NODE_FLOCK_EXCLUSIVE, false, 1, 0), 0,
              "the creator also locks the file by fcntl");
    /* A child has inherited the descriptor; process 1 ends, and the kernel sends what it may. */
    if (!made.no_flush)
        flush(fixture, made.inode, made.handle, 1);
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED,
                                               .process_ended = {.pid = 1, .start = 10}});
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, "f", 2), 0,
              "the child removes the file");
    tap_equal(fixture_create(fixture, lock, "g", true, 2, NULL, NULL), 0,
              "the lock is free after the unlink");
    fixture_close(fixture);
}

/* A request is granted, and in the same command converted by what its process waits for. */
static void test_granted_and_converted(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, control, a, b, q, r;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_lookup(fixture, lock, ".limit", &control);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = control, .open = {.write = true}};
    fixture_write(fixture, control, fixture_request(fixture, open, 0, 1)->handle, "2");
    fixture_create(fixture, lock, "f", true, 1, &inode, &a);
    fixture_create(fixture, lock, "f", false, 1, NULL, &b);
    fixture_create(fixture, lock, "f", false, 2, NULL, &q);
    fixture_create(fixture, lock, "f", false, 3, NULL, &r);
    tap_equal(setlk(fixture, 1, inode, r, NODE_FLOCK_SHARED, false, 3, 0), 0,
              "process 3 gets a shared lock");
    tap_equal(setlk(fixture, 2, inode, q, NODE_FLOCK_EXCLUSIVE, true, 2, 0), -EINPROGRESS,
              "process 2 waits for an exclusive lock");
    tap_equal(setlk(fixture, 3, inode, b, NODE_FLOCK_SHARED, true, 1, 0), -EINPROGRESS,
              "process 1 waits behind process 2");
    tap_equal(setlk(fixture, 4, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1, 0), 0,
              "process 1 is granted through the handle that it created");
    tap_equal(result(fixture, 3), 0, "the waiting request of process 1 is granted too");
    tap_equal(fixture_lookup(fixture, lock, "f", NULL), 0, "the file is there");
    tap_equal(fixture->node->requests->fcntl_records.used, 2,
              "processes 1 and 3 have a claim each");
    tap_equal(setlk(fixture, 5, inode, b, NODE_FLOCK_UNLOCK, false, 1, 0), 0, "process 1 unlocks");
    tap_equal(fixture->node->requests->fcntl_records.used, 1,
              "only process 3 has a claim after the unlock");
    uint64_t token = 0;
    tap_equal(fixture_token(fixture, inode, b, &token), -ENODATA,
              "the descriptor that process 1 waited on has no token: %llu",
              (unsigned long long)token);
    tap_equal(fixture_lookup(fixture, lock, "f", NULL), 0,
              "the file is still there after the unlock");
    fixture_close(fixture);
}

static int getlk(struct fixture *fixture, uint64_t inode, uint64_t handle, uint32_t owner,
                 enum node_flock how, uint32_t *ret_pid)
{
    struct node_request request = {.op = NODE_OP_GETLK, .inode = inode, .handle = handle};
    request.fcntl.how = how;
    request.fcntl.end = UINT64_MAX;
    request.fcntl.owner = owner;
    const struct node_reply *reply = fixture_request(fixture, request, 0, owner);
    *ret_pid = reply->pid;
    return (int)reply->number;
}

/* What this node has given back is in nobody's way here, before the table says so. */
static void test_getlk_after_close(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, handles[6];
    uint32_t pid;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    set(fixture, lock, ".limit", "2");
    for (uint32_t i = 1; i < 6; i++)
        fixture_create(fixture, lock, "f", false, i, &inode, &handles[i]);
    setlk(fixture, 1, inode, handles[1], NODE_FLOCK_EXCLUSIVE, false, 1, 0);
    setlk(fixture, 2, inode, handles[2], NODE_FLOCK_EXCLUSIVE, false, 2, 0);
    tap_equal(getlk(fixture, inode, handles[3], 3, NODE_FLOCK_EXCLUSIVE, &pid),
              NODE_FLOCK_EXCLUSIVE, "F_GETLK reports a conflict when both places are held");
    tap_equal(pid, 1, "F_GETLK names the first holder");
    tap_equal(getlk(fixture, inode, handles[1], 1, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "F_GETLK reports no conflict to a holder");
    fixture->auto_persist = false;
    fixture_release(fixture, inode, handles[1]);
    tap_equal(getlk(fixture, inode, handles[3], 3, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "F_GETLK reports no conflict right after a holder's close");
    fixture_persist(fixture);
    fixture->auto_persist = true;
    fixture_persist(fixture);

    /* Shared ones have one place together. */
    setlk(fixture, 3, inode, handles[3], NODE_FLOCK_SHARED, false, 3, 0);
    setlk(fixture, 4, inode, handles[4], NODE_FLOCK_SHARED, false, 4, 0);
    fixture->auto_persist = false;
    flush(fixture, inode, handles[3], 3);
    tap_equal(getlk(fixture, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid),
              NODE_FLOCK_EXCLUSIVE,
              "F_GETLK reports a conflict to a writer while one reader is left");
    tap_ok(pid == 2 || pid == 4, "F_GETLK names a holder: %u", pid);
    tap_equal(getlk(fixture, inode, handles[5], 5, NODE_FLOCK_SHARED, &pid), NODE_FLOCK_UNLOCK,
              "F_GETLK reports no conflict to a reader");
    flush(fixture, inode, handles[4], 4);
    tap_equal(getlk(fixture, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "F_GETLK reports no conflict when both readers have closed");

    /* A process has a place for each of its files. */
    fixture->auto_persist = true;
    fixture_persist(fixture);
    uint64_t other, second;
    fixture_create(fixture, lock, "g", false, 2, &other, &second);
    setlk(fixture, 2, other, second, NODE_FLOCK_EXCLUSIVE, false, 2, 0);
    tap_equal(getlk(fixture, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid),
              NODE_FLOCK_EXCLUSIVE, "a process that has locked two files takes both places");
    fixture->auto_persist = false;
    flush(fixture, other, second, 2);
    tap_equal(getlk(fixture, inode, handles[5], 5, NODE_FLOCK_EXCLUSIVE, &pid), NODE_FLOCK_UNLOCK,
              "closing one of the two files frees its place at once");
    fixture_close(fixture);
}

/* Rule A5: what blocks waits through a log that stands still; what does not gets ETIMEDOUT. */
static void test_setlkw_stalled(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, a, b, token;
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    fixture_create(fixture, NODE_ROOT_INODE, "g", false, 2, NULL, &b);
    fixture->auto_persist = false;
    setlk(fixture, 1, inode, a, NODE_FLOCK_EXCLUSIVE, true, 1, 0);
    setlk(fixture, 2, inode, b, NODE_FLOCK_EXCLUSIVE, false, 2, 0);
    for (int i = 0; i < 3; i++) {
        fixture->now_ms += 5000;
        fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    }
    tap_equal(result(fixture, 2), -ETIMEDOUT, "F_SETLK gets ETIMEDOUT");
    tap_equal(result(fixture, 1), -EINPROGRESS, "F_SETLKW waits while the log stalls");
    tap_equal(setlk(fixture, 3, inode, a, NODE_FLOCK_SHARED, false, 3, 0), -ETIMEDOUT,
              "a later F_SETLK gets ETIMEDOUT at once");
    tap_equal(setlk(fixture, 4, inode, a, NODE_FLOCK_SHARED, true, 4, 0), -EINPROGRESS,
              "a later F_SETLKW waits");
    fixture->auto_persist = true;
    fixture_persist(fixture);
    tap_equal(result(fixture, 1), 0, "F_SETLKW is granted when the log resumes");
    tap_equal(result(fixture, 4), -EINPROGRESS, "the later F_SETLKW waits behind the first");
    tap_equal(fixture_token(fixture, inode, a, &token), 0,
              "the lock granted after the stall has a token");
    interrupt(fixture, 4);
    tap_equal(result(fixture, 4), -EINTR, "the later F_SETLKW can be interrupted");
    fixture_close(fixture);
}

int main(void)
{
    test_interrupted_conversion();
    test_closed_while_waiting();
    test_closed_before_asking();
    test_permission_by_unlock();
    test_fcntl_by_creator();
    test_granted_and_converted();
    test_getlk_after_close();
    test_setlkw_stalled();
    return tap_done();
}
