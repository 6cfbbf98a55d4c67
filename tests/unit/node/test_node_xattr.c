/* Tests the extended attributes of a claim: their values, and who may read them. */
#include <errno.h>
#include <string.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

#define TOKEN "user.lockfs.token"
#define NODE  "user.lockfs.node"
#define MODE  "user.lockfs.mode"

static const char all_names[] = TOKEN "\0" NODE "\0" MODE;

/* Both leave the answer in fixture->data[0]. */
static int get(struct fixture *fixture, uint64_t inode, const char *name)
{
    struct node_request request = {
        .op = NODE_OP_GETXATTR, .inode = inode, .name = {name, strlen(name)}};
    const struct node_reply *reply = fixture_request(fixture, request, 0, 9);
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int list(struct fixture *fixture, uint64_t inode)
{
    struct node_request request = {.op = NODE_OP_LISTXATTR, .inode = inode};
    const struct node_reply *reply = fixture_request(fixture, request, 0, 9);
    return reply->type == NODE_REPLY_ERROR ? reply->error : (int)reply->data.len;
}

static void is(struct fixture *fixture, uint64_t inode, const char *name, const char *value)
{
    int error = get(fixture, inode, name);
    tap_ok(!error && strcmp(fixture->data[0], value) == 0, "%s is %s: %s", name, value,
           error ? strerror(-error) : fixture->data[0]);
}

static void has_none(struct fixture *fixture, uint64_t inode, const char *what)
{
    tap_equal(get(fixture, inode, TOKEN), -ENODATA, "%s: no token", what);
    tap_equal(get(fixture, inode, NODE), -ENODATA, "%s: no node", what);
    tap_equal(get(fixture, inode, MODE), -ENODATA, "%s: no mode", what);
    tap_equal(list(fixture, inode), 0, "%s: nothing to list", what);
}

static void test_one_claim(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, plain, handle;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    has_none(fixture, lock, "a lock");
    has_none(fixture, NODE_ROOT_INODE, "the root");
    fixture_lookup(fixture, lock, "holders", &inode);
    has_none(fixture, inode, "a control file");
    fixture_create(fixture, lock, "f", false, 7, &inode, &plain);
    has_none(fixture, inode, "an open file that nobody claims");

    fixture_create(fixture, lock, "f", true, 8, &inode, &handle);
    is(fixture, inode, TOKEN, "1");
    is(fixture, inode, NODE, "1");
    is(fixture, inode, MODE, "exclusive");
    tap_equal(list(fixture, inode), sizeof all_names, "all three attributes are listed");
    tap_ok(memcmp(fixture->data[0], all_names, sizeof all_names) == 0,
           "the list has the names of the attributes");
    tap_equal(get(fixture, inode, TOKEN "s"), -ENODATA, "a longer attribute name gets ENODATA");
    tap_equal(get(fixture, inode, "user.lockfs."), -ENODATA,
              "a shorter attribute name gets ENODATA");
    has_none(fixture, lock, "the lock of a claim");

    size_t entries = fixture->entries_count;
    for (int i = 0; i < 100; i++)
        get(fixture, inode, TOKEN);
    tap_equal(fixture->entries_count, entries, "getxattr writes nothing to the log");

    fixture_flock(fixture, 1, inode, plain, NODE_FLOCK_SHARED, true, 7);
    fixture->auto_persist = false;
    fixture_release(fixture, inode, handle);
    has_none(fixture, inode, "a closed file whose release is not durable");
    fixture->auto_persist = true;
    fixture_persist(fixture);
    is(fixture, inode, TOKEN, "2");
    is(fixture, inode, MODE, "shared");
    fixture_release(fixture, inode, plain);
    has_none(fixture, inode, "a free file whose inode the kernel still knows");

    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, "l", 7), 0,
              "the lock is removed");
    tap_equal(get(fixture, inode, TOKEN), -ESTALE, "getxattr in a removed lock gets ESTALE");
    tap_equal(list(fixture, inode), -ESTALE, "listxattr in a removed lock gets ESTALE");
    tap_equal(get(fixture, 12345, TOKEN), -ESTALE, "getxattr of an unknown inode gets ESTALE");
    fixture_close(fixture);
}

/* The newest describes the file, as long as its caller has it. */
static void test_several_claims(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, a, b, c;
    fixture_create(fixture, NODE_ROOT_INODE, "other", true, 1, NULL, NULL);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 1, &inode, &a);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 2, &inode, &b);
    fixture_create(fixture, NODE_ROOT_INODE, "f", false, 3, &inode, &c);
    fixture_flock(fixture, 1, inode, a, NODE_FLOCK_SHARED, false, 1);
    fixture_flock(fixture, 1, inode, b, NODE_FLOCK_SHARED, false, 2);
    fixture_flock(fixture, 1, inode, c, NODE_FLOCK_SHARED, false, 3);
    fixture_create(fixture, NODE_ROOT_INODE, "another", true, 1, NULL, NULL);
    is(fixture, inode, TOKEN, "4");
    fixture->auto_persist = false;
    fixture_release(fixture, inode, c);
    is(fixture, inode, TOKEN, "3");
    fixture_release(fixture, inode, a);
    is(fixture, inode, TOKEN, "3");
    fixture->auto_persist = true;
    fixture_persist(fixture);
    is(fixture, inode, TOKEN, "3");
    fixture_flock(fixture, 1, inode, b, NODE_FLOCK_EXCLUSIVE, false, 2);
    is(fixture, inode, TOKEN, "6");
    is(fixture, inode, MODE, "exclusive");
    fixture_release(fixture, inode, b);
    tap_equal(get(fixture, inode, TOKEN), -ESTALE, "getxattr of a cached free name gets ESTALE");
    has_none(fixture, inode, "a file that all have closed");

    /* By creating and by flock through one handle: it goes by the larger number. */
    fixture_create(fixture, NODE_ROOT_INODE, "f", true, 1, &inode, &a);
    fixture_flock(fixture, 1, inode, a, NODE_FLOCK_SHARED, false, 1);
    is(fixture, inode, TOKEN, "8");
    is(fixture, inode, MODE, "shared");
    fixture_flock(fixture, 1, inode, a, NODE_FLOCK_UNLOCK, false, 1);
    is(fixture, inode, TOKEN, "7");
    is(fixture, inode, MODE, "exclusive");
    fixture_close(fixture);
}

static int get_as(struct fixture *fixture, uint64_t inode, uint32_t uid, uint32_t gid,
                  uint32_t group, bool listed)
{
    struct node_request request = {.op = listed ? NODE_OP_LISTXATTR : NODE_OP_GETXATTR,
                                   .inode = inode,
                                   .name = {TOKEN, strlen(TOKEN)},
                                   .uid = uid,
                                   .gid = gid};
    if (group && node_needs_of(fixture->node, &request).groups) {
        request.groups = &group;
        request.groups_count = 1;
    }
    const struct node_reply *reply = fixture_request(fixture, request, 0, 9);
    return reply->type == NODE_REPLY_ERROR ? reply->error : (int)reply->data.len;
}

static void test_who_may_read(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    fixture_create(fixture, lock, "f", true, 7, &inode, NULL);
    struct node_request change = {
        .op = NODE_OP_SETATTR,
        .inode = lock,
        .mode = 0,
        .setattr = {.valid = NODE_SET_MODE | NODE_SET_UID | NODE_SET_GID, .uid = 10, .gid = 20}};
    for (uint32_t mode = 0; mode <= 0777; mode++) {
        change.mode = mode;
        fixture_request(fixture, change, 0, 0);
        struct {
            uint32_t uid, gid, group, right;
        } callers[] = {{0, 0, 0, 0777},   {10, 1, 0, 0400},  {10, 20, 0, 0400}, {11, 20, 0, 0040},
                       {11, 1, 20, 0040}, {11, 1, 21, 0004}, {11, 1, 0, 0004}};
        for (size_t i = 0; i < sizeof callers / sizeof *callers; i++) {
            bool may = callers[i].right == 0777 || (mode & callers[i].right);
            int got =
                get_as(fixture, inode, callers[i].uid, callers[i].gid, callers[i].group, false);
            int listed =
                get_as(fixture, inode, callers[i].uid, callers[i].gid, callers[i].group, true);
            if (got != (may ? 1 : -EACCES) || listed != (may ? (int)sizeof all_names : 0))
                tap_ok(false, "attributes follow the mode %03o for caller %zu: %d, %d", mode, i,
                       got, listed);
        }
    }
    tap_ok(true, "only callers who may read the lock's directory see the attributes");
    fixture_close(fixture);
}

int main(void)
{
    test_one_claim();
    test_several_claims();
    test_who_may_read();
    return tap_done();
}
