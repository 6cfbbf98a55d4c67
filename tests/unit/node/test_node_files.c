/*
 * Tests that an open file keeps its identity when its claim has ended and another claim has its
 * name. Changes of ordinary files are undone when their requests time out.
 */
#include "fixture_calls.h"
#include "fs/node/requests/requests_internal.h"

/* The claim on a file has ended, and another claim has its name. No descriptor of the first file
 * reaches the second. */
static void test_replaced(void)
{
    uint64_t lock, inode, handle, other, second, token;
    struct fixture *fixture = open_world("close", &lock);
    const char *name = "f";
    fixture_create(fixture, lock, "f", true, 1, &inode, &handle);
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    const uint64_t reader = fixture_request(fixture, open, 0, 9)->handle;
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, name, 5), 0, "a claim is unlinked");
    tap_equal(fixture_create(fixture, lock, name, true, 2, &other, &second), 0,
              "another process claims the name");
    fixture_write(fixture, other, second, "secret");
    const struct node_attr before = attr_of(fixture, other);
    const struct node_attr attr = attr_of(fixture, inode);
    tap_ok(!attr.size && !attr.nlink && attr.ino != before.ino,
           "fstat of the old file does not show the new claim");
    struct node_request request = {.op = NODE_OP_READ, .inode = inode, .read = {.size = 100}};
    for (int i = 0; i < 2; i++) {
        request.handle = i ? reader : handle;
        const struct node_reply *answer = fixture_request(fixture, request, 0, 1);
        tap_equal(error_of(answer), i ? 0 : -ESTALE,
                  "read of the old file fails only for its former holder");
        tap_ok(!i || !answer->data.len, "a reader of the old file gets none of the new content");
        tap_equal(fixture_write(fixture, inode, request.handle, "x"), i ? -EPERM : -ESTALE,
                  "write to the old file fails");
    }
    fixture->now_ms += 1000;
    const struct {
        int error;
        struct node_request request;
    } changes[] = {
        {-ESTALE, {.op = NODE_OP_SETATTR, .inode = inode, .setattr = {.valid = NODE_SET_MODE}}},
        {-ESTALE,
         {.op = NODE_OP_SETATTR,
          .inode = inode,
          .setattr = {.valid = NODE_SET_TIMES, .mtime_ns = 5}}},
        {-ESTALE, {.op = NODE_OP_SETATTR, .inode = inode, .setattr = {.valid = NODE_SET_SIZE}}},
        {0, open}, /* whose claim has ended is a file without a name, as on any disk */
        {-ENODATA, {.op = NODE_OP_GETXATTR, .inode = inode, .name = span_of("user.lockfs.token")}},
    };
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++)
        tap_equal(error_of(fixture_request(fixture, changes[i].request, 0, 1)), changes[i].error,
                  "change %zu of the old file has the expected result", i);
    const struct node_attr after = attr_of(fixture, other);
    tap_ok(after.mode == before.mode && after.size == 6 && !after.set_mtime_ns,
           "changes of the old file leave the new one untouched");
    tap_equal(fixture_token(fixture, inode, handle, &token), -ESTALE,
              "the token of the old file is stale");
    request = (struct node_request){.op = NODE_OP_IOC_FORCE, .inode = inode, .handle = reader};
    tap_equal(error_of(fixture_request(fixture, request, 0, 9)), -ENODATA,
              "force on the old file finds no claim");
    tap_ok(token_of(fixture, name) != 0, "the new claim keeps its token");
    /* A process that has the old file open may lock the name when it is free. */
    tap_equal(fixture_flock(fixture, 4, inode, reader, NODE_FLOCK_EXCLUSIVE, true, 9), -EINPROGRESS,
              "a reader waits for the name");
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, lock, name, 2), 0,
              "the new holder unlinks its claim");
    tap_equal(error_of(fixture_reply(fixture, 4)), 0, "the waiting reader gets the name");
    tap_equal(attr_of(fixture, inode).nlink, 1, "the reader's file is linked again");
    fixture_close(fixture);
}

/* A process that opened a free name cannot write into a later claim on it. */
static void test_opened_before(void)
{
    uint64_t lock, inode, handle, other, second;
    struct fixture *fixture = open_world("close", &lock);
    fixture_create(fixture, lock, "f", false, 9, &inode, &handle);
    tap_equal(fixture_create(fixture, lock, "f", true, 2, &other, &second), 0,
              "a name is claimed while another process has it open");
    fixture_write(fixture, other, second, "secret");
    tap_equal(fixture_write(fixture, inode, handle, "x"), -EPERM,
              "the earlier opener cannot write");
    const struct node_request cut = {.op = NODE_OP_SETATTR,
                                     .inode = inode,
                                     .handle = handle,
                                     .setattr = {.valid = NODE_SET_SIZE}};
    tap_equal(error_of(fixture_request(fixture, cut, 2, 9)), -EPERM,
              "the earlier opener cannot truncate");
    tap_equal((long long)attr_of(fixture, other).size, 6, "the content of the claim is untouched");
    fixture_close(fixture);
}

/* The kernel may cache the name of a lock, and ESTALE makes it look the name up again after a
 * removal. Only a lock that is old enough to be cached gives ESTALE. */
static void test_removed_lock(bool is_old)
{
    uint64_t lock;
    struct fixture *fixture = fixture_open(&fixture_limits);
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    tap_equal(fixture_reply(fixture, 0)->entry_valid_ms, 0,
              "the kernel may not cache the name of a new lock");
    fixture->now_ms += is_old ? NODE_LOCK_ENTRY_VALID_MS : NODE_LOCK_ENTRY_VALID_MS - 1;
    fixture_lookup(fixture, NODE_ROOT_INODE, "l", &lock);
    tap_equal(fixture_reply(fixture, 0)->entry_valid_ms, is_old ? NODE_LOCK_ENTRY_VALID_MS : 0,
              "the kernel may cache the name of a lock only when it is old enough");
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, NODE_ROOT_INODE, "l", 1), 0,
              "the lock is removed");
    const int error = is_old ? -ESTALE : -ENOENT;
    const struct node_request open = {.op = NODE_OP_OPENDIR, .inode = lock};
    tap_equal(error_of(fixture_request(fixture, open, 0, 1)), error,
              "opendir of a removed lock fails");
    tap_equal(fixture_lookup(fixture, lock, "x", NULL), -ENOENT,
              "a lookup in a removed lock gets ENOENT");
    tap_equal(fixture_create(fixture, lock, "x", true, 1, NULL, NULL), error,
              "a create in a removed lock fails");

    uint64_t again, below;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &again);
    fixture_mkdir(fixture, again, "y", &below);
    tap_equal(fixture_lookup(fixture, lock, "x", NULL), -ENOENT,
              "a lookup of a name that the successor lacks gets ENOENT");
    tap_equal(fixture_lookup(fixture, lock, "y", NULL), error,
              "a lookup of a name that the successor has fails");
    fixture_close(fixture);
}

/* Rule C19: O_EXCL times out in a file directory. */
static void test_ordinary_create_given_up(void)
{
    uint64_t lock, directory;
    struct fixture *fixture = open_world("never", &lock);
    directory = fixture_request(fixture, mkdir_of(lock, "d"), 1, 1)->inode;
    const struct node_request create = {.op = NODE_OP_CREATE,
                                        .inode = directory,
                                        .name = span_of("f"),
                                        .open = {.exclusive = true}};
    fixture->auto_persist = false;
    tap_ok(!fixture_request(fixture, create, 1, 1), "the create waits for the disk");
    fixture->now_ms += 6000;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal(error_of(fixture_reply(fixture, 1)), -ETIMEDOUT, "the create times out");
    fixture->auto_persist = true;
    fixture_persist(fixture);
    tap_equal(fixture_named(fixture, NODE_OP_UNLINK, directory, "f", 1), -ENOENT,
              "the timed-out create is undone");
    tap_equal(fixture_named(fixture, NODE_OP_RMDIR, lock, "d", 1), 0,
              "the directory can be removed after the undo");
    tap_ok(!fixture->failed && !claims_of(fixture), "the timed-out create leaves no claim");
    fixture_close(fixture);
}

/* Rule C19: link(2) times out in a file directory, and its caller checks the link count. */
static void test_ordinary_link_given_up(void)
{
    uint64_t lock, inode, other;
    struct fixture *fixture = open_world("never", &lock);
    fixture_create(fixture, lock, "mine", true, 1, &inode, NULL);
    fixture_create(fixture, lock, "other", true, 1, &other, NULL);
    struct node_request link = {
        .op = NODE_OP_LINK, .inode = lock, .name = span_of("a"), .link = {inode}};
    const struct node_request stat = {.op = NODE_OP_GETATTR, .inode = inode};
    fixture->auto_persist = false;
    fixture_request(fixture, link, 1, 1);
    fixture->now_ms += 3000;
    link.name = span_of("b");
    link.link.inode = other;
    fixture_request(fixture, link, 3, 1);
    fixture->now_ms += 3000;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal(error_of(fixture_reply(fixture, 1)), -ETIMEDOUT, "a link times out");
    tap_equal(error_of(fixture_request(fixture, stat, 2, 1)), -ETIMEDOUT,
              "stat times out while the link is in doubt");
    fixture->auto_persist = true;
    fixture_persist(fixture);
    tap_equal(error_of(fixture_reply(fixture, 3)), 0, "a link to another file is not concerned");
    tap_equal(fixture_lookup(fixture, lock, "a", NULL), -ENOENT, "the timed-out link is undone");
    fixture_lookup(fixture, lock, "mine", &inode);
    tap_equal(attr_of(fixture, inode).nlink, 1, "the undone link is not counted");
    fixture_close(fixture);
}

/* Rule C19: a lock is revoked while its holder and somebody else are writing. */
static void test_ordinary_write_meets_loss(void)
{
    uint64_t lock, inode, holder, other;
    struct fixture *fixture = open_world("never", &lock);
    fixture_create(fixture, lock, "f", false, 1, &inode, &holder);
    fixture_create(fixture, lock, "f", false, 2, &inode, &other);
    fixture_flock(fixture, 1, inode, holder, NODE_FLOCK_EXCLUSIVE, false, 1);
    struct node_request write = {.op = NODE_OP_WRITE,
                                 .inode = inode,
                                 .handle = holder,
                                 .write = {.append = true, .data = {"late", 4}}};
    fixture->auto_persist = false;
    fixture_request(fixture,
                    (struct node_request){.op = NODE_OP_IOC_FORCE, .inode = inode, .handle = other},
                    1, 2);
    fixture_request(fixture, write, 2, 1);
    write.handle = other;
    write.write.data = span_of("other");
    fixture_request(fixture, write, 3, 2);
    fixture->auto_persist = true;
    fixture_persist(fixture);
    tap_equal(error_of(fixture_reply(fixture, 2)), -ESTALE, "the holder's write fails");
    tap_equal(error_of(fixture_reply(fixture, 3)), 0, "the other process's write succeeds");
    tap_ok(!read_text(fixture, inode, other) && !strcmp(fixture->data[2], "other"),
           "the file holds only the other process's write");
    fixture_close(fixture);
}

int main(void)
{
    test_removed_lock(false);
    test_removed_lock(true);
    test_opened_before();
    test_replaced();
    test_ordinary_create_given_up();
    test_ordinary_link_given_up();
    test_ordinary_write_meets_loss();
    return tap_done();
}
