/*
 * Tests that a node identifies a process by its PID and start time, and never signals a process
 * that it cannot identify.
 */
#include <errno.h>
#include <stdlib.h>

#include "fixture_calls.h"

/* A request for a signal must fail if the signal could not be sent. */
static void test_signal_to_unknown(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct node_request request = {.op = NODE_OP_IOC_ON_LOSS, .signal = {.number = 10}};
    fixture_create(fixture, NODE_ROOT_INODE, "f", true, 1, &request.inode, &request.handle);
    tap_equal(fixture_request(fixture, request, 1, 1)->type, NODE_REPLY_DONE,
              "a known process can ask for a signal");
    tap_equal(fixture_request(fixture, request, 1, 0)->error, -EOPNOTSUPP,
              "a process outside the pid namespace cannot ask for a signal");
    fixture_close(fixture);
}

static int read_token(struct fixture *fixture, uint64_t lock, uint32_t pid, uint64_t start)
{
    struct process reader = {.pid = pid, .start = start};
    uint64_t inode;
    fixture_lookup(fixture, lock, "token", &inode);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode};
    uint64_t handle = fixture_request(fixture, open, 0, pid)->handle;
    struct node_request read = {.op = NODE_OP_READ,
                                .inode = inode,
                                .handle = handle,
                                .ancestors = &reader,
                                .ancestors_count = 1,
                                .read.size = 4096};
    const struct node_reply *reply = fixture_request(fixture, read, 0, pid);
    int got = reply->type == NODE_REPLY_ERROR ? reply->error : atoi(fixture->data[0]);
    fixture_release(fixture, inode, handle);
    return got;
}

/* A number of a process is given again: its start time tells it from the one before. */
static void test_pid_again(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, handle, token = 0;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_create(fixture, lock, "f", true, 7, NULL, NULL);
    fixture_named(fixture, NODE_OP_UNLINK, lock, "f", 9);
    fixture_create(fixture, lock, "f", true, 8, &inode, &handle);
    fixture_token(fixture, inode, handle, &token);
    tap_equal(read_token(fixture, lock, 8, 80), (long long)token, "process 8 reads its own token");
    tap_equal(read_token(fixture, lock, 7, 70), -ESTALE, "process 7 has lost its claim");
    tap_equal(read_token(fixture, lock, 7, 99), (long long)token, "a new process 7 is a bystander");
    fixture_close(fixture);
}

int main(void)
{
    test_signal_to_unknown();
    test_pid_again();
    return tap_done();
}
