/*
 * Tests who may release or change a claim whose holder is in another PID namespace, and when
 * anybody may.
 */
#include "fixture_calls.h"

enum { HERE = 1, CONTAINER = 20 };

static struct pid_namespace space(uint32_t pid)
{
    return (struct pid_namespace){pid, pid * 10};
}

/* From a process of a namespace, which knows that another one has ended. */
static int by(struct fixture *fixture, struct node_request request, uint32_t own, uint32_t ended)
{
    request.pid_namespace = space(own);
    request.ended_namespace = space(ended);
    return error_of(fixture_request(fixture, request, 4, 7));
}

static uint64_t inode_of(struct fixture *fixture, uint64_t lock, const char *name)
{
    uint64_t inode = 0;
    tap_equal(fixture_lookup(fixture, lock, name, &inode), 0, "%s is there", name);
    return inode;
}

static bool wants(struct fixture *fixture, const struct node_request *request, uint32_t creators)
{
    const struct node_needs needs = node_needs_of(fixture->node, request);
    return needs.pid_namespace && needs.creators.pid == creators;
}

/* Each way to end or change what a container has claimed. */
static void test_out_of_reach(void)
{
    uint64_t lock;
    struct fixture *fixture = open_world("close", &lock);
    struct node_request create = {
        .op = NODE_OP_CREATE, .inode = lock, .name = span_of("f"), .open = {.exclusive = true}};
    tap_ok(wants(fixture, &create, 0), "the node asks for the creator's pid namespace");
    tap_equal(by(fixture, create, CONTAINER, 0), 0, "a container makes a claim");
    const uint64_t file = inode_of(fixture, lock, "f");
    const struct {
        struct node_request request;
        int error;
    } cases[] = {
        {{.op = NODE_OP_UNLINK, .inode = lock, .name = span_of("f")}, -EBUSY},
        {{.op = NODE_OP_SETATTR, .inode = file, .setattr = {.valid = NODE_SET_TIMES}}, -EPERM},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct node_request *request = &cases[i].request;
        tap_ok(wants(fixture, request, CONTAINER),
               "request %zu: the node asks about the holder's pid namespace", i);
        tap_equal(by(fixture, *request, HERE, 0), cases[i].error,
                  "a request from another pid namespace is refused");
        tap_equal(by(fixture, *request, HERE, 30), cases[i].error,
                  "the request is refused also when a third namespace has ended");
        tap_equal(by(fixture, *request, 0, 0), cases[i].error,
                  "a request from an unknown pid namespace is refused");
    }
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = file, .open = {.write = true}};
    struct node_request writes = open;
    writes.pid_namespace = space(HERE);
    const uint64_t handle = fixture_request(fixture, writes, 4, 7)->handle;
    tap_equal(fixture_write(fixture, file, handle, "1"), -EPERM,
              "another pid namespace cannot write the file");
    tap_equal(fixture_flock(fixture, 5, file, handle, NODE_FLOCK_EXCLUSIVE, false, 7), -EWOULDBLOCK,
              "a flock from another pid namespace only finds the name held");
    fixture_release(fixture, file, handle);

    tap_equal(by(fixture, cases[0].request, CONTAINER, 0), 0, "the container may remove its claim");
    tap_equal(by(fixture, create, CONTAINER, 0), 0, "the container claims the name again");
    tap_equal(by(fixture, cases[0].request, HERE, CONTAINER), 0,
              "anybody may remove the claim when the container has ended");
    fixture_close(fixture);
}

/* Callers outside the daemon's own namespace: nothing is known of theirs. */
static void test_unknown(void)
{
    uint64_t lock;
    struct fixture *fixture = open_world("close", &lock);
    const struct node_request create = {
        .op = NODE_OP_CREATE, .inode = lock, .name = span_of("f"), .open = {.exclusive = true}};
    const struct node_request removal = {.op = NODE_OP_UNLINK, .inode = lock, .name = create.name};
    tap_equal(by(fixture, create, 0, 0), 0, "a caller of an unknown pid namespace makes a claim");
    tap_equal(by(fixture, removal, HERE, 0), -EBUSY,
              "a caller of the daemon's namespace cannot remove an outsider's claim");
    tap_equal(by(fixture, removal, 0, 0), 0, "another outsider may remove an outsider's claim");
    fixture_close(fixture);
}

int main(void)
{
    test_out_of_reach();
    test_unknown();
    return tap_done();
}
