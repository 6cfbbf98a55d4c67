/* Which file it is that somebody has open, or was told of, when its claim has ended or has another
 * name, and its old name is another one's. */
#include "fs/requests/requests_internal.h"
#include "lockfiles.h"

/* A name goes on to another one, and is taken by a third: who has the first open means that one. */
static void test_renamed_in_turn(void)
{
    uint64_t lock, inode, handle;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "b", true, 1, &inode, &handle);
    tap_equal(renamed(bench, lock, "b", lock, "c"), 0, "b becomes c");
    bench_create(bench, lock, "a", true, 2, NULL, NULL);
    tap_equal(renamed(bench, lock, "a", lock, "b"), 0, "a becomes b");
    struct node_request request = {.op = NODE_OP_SETLK,
                                   .inode = inode,
                                   .handle = handle,
                                   .fcntl = {NODE_FLOCK_EXCLUSIVE, .end = UINT64_MAX, .owner = 1}};
    tap_equal(error_of(bench_request(bench, request, 1, 1)), 0, "c is locked, too");
    tap_equal(claims_of(bench), 3, "beside both claims");
    request.op = NODE_OP_FLUSH;
    bench_request(bench, request, 1, 1);
    bench->now_ms += LIMIT_DEFERRED_MS;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal(claims_of(bench), 2, "until its process closes it");
    bench_close(bench);
}

/* Of an open file that is looked at, the kernel names the inode alone (fstat): that stays what it
 * is, wherever its name went, and whoever has the old ones. */
static void test_renamed_is_looked_at(void)
{
    uint64_t lock, inode, handle, other;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "a", true, 1, &inode, &handle);
    bench_write(bench, inode, handle, "xyz");
    const uint64_t ino = attr_of(bench, inode).ino;
    static const char *const names[] = {"a", "b", "a", "c", "b"};
    for (int i = 1; i < 5; i++) {
        tap_equal(renamed(bench, lock, names[i - 1], lock, names[i]), 0, "it is %s now", names[i]);
        tap_equal(bench_create(bench, lock, names[i - 1], true, 2, &other, NULL), 0,
                  "and %s another one", names[i - 1]);
        tap_ok(attr_of(bench, inode).ino == ino, "its descriptor is of what it was");
        tap_ok(attr_of(bench, other).ino != ino, "that of the other one, too");
        tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, names[i - 1], 2), 0, "which goes");
    }
    bench_close(bench);
}

/* The names in a directory, as a descriptor of it lists them. */
static const char *listed(struct bench *bench, uint64_t directory)
{
    const struct node_request request = {.op = NODE_OP_READDIR, .inode = directory};
    const int error = error_of(bench_request(bench, request, 0, 1));
    return error ? strerror(-error) : bench->data[0];
}

/* A directory is renamed, and its old name is another directory's. Who has it open stays in it. */
static void test_renamed_directory(void)
{
    uint64_t lock, first, second, third, pid, file;
    struct bench *bench = open_world("unlink", &lock);
    bench_request(bench, mkdir_of(lock, "d"), 1, 1);
    first = bench_reply(bench, 1)->inode;
    bench_create(bench, first, "pid", true, 1, &pid, NULL);
    tap_equal(renamed(bench, lock, "d", lock, "e"), 0, "d becomes e");
    bench_request(bench, mkdir_of(lock, "d"), 1, 2);
    third = bench_reply(bench, 1)->inode;
    bench_create(bench, third, "other", true, 2, NULL, NULL);
    tap_equal(bench_lookup(bench, lock, "e", &second), 0, "there is another d");
    tap_equal(bench_lookup(bench, second, "pid", &file), 0, "the file is in e");
    tap_equal(bench_create(bench, second, "pid", false, 1, NULL, NULL), 0, "and can be opened");
    tap_equal(bench_lookup(bench, first, "pid", &file), 0, "also by who had that open");
    tap_ok(file == pid, "it is the same one");
    tap_equal(bench_lookup(bench, first, "other", NULL), -ENOENT, "what is in d now is not there");
    tap_ok(!strcmp(listed(bench, first), ".\n..\npid\n"), "nor listed: %s", listed(bench, first));
    tap_equal(bench_create(bench, first, "more", true, 1, NULL, NULL), 0, "a file that is made");
    tap_equal(bench_lookup(bench, second, "more", NULL), 0, "is in e");
    tap_equal(bench_lookup(bench, third, "more", NULL), -ENOENT, "and not in d");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, first, "other", 1), -ENOENT,
              "nor is anything removed there");

    bench_named(bench, NODE_OP_UNLINK, first, "more", 1);
    bench_named(bench, NODE_OP_UNLINK, first, "pid", 1);
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "e", 1), 0, "e is removed");
    tap_equal(attr_of(bench, pid).nlink, 0, "its file is gone");
    tap_equal(bench_create(bench, first, "x", true, 1, NULL, NULL), -ENOENT, "none is made in it");
    tap_equal(renamed(bench, lock, "d", lock, "e"), 0, "the other one takes its name, too");
    tap_equal(attr_of(bench, first).nlink, 0, "who had it open does not see that one");
    tap_equal(bench_create(bench, first, "x", true, 1, NULL, NULL), -ENOENT, "makes nothing there");
    tap_equal(bench_lookup(bench, first, "other", NULL), -ENOENT, "and finds nothing");
    tap_ok(!strcmp(listed(bench, first), strerror(ENOENT)), "nor lists it");
    tap_ok(!strcmp(listed(bench, third), ".\n..\nother\n"), "whose owner goes on in it");
    bench_close(bench);
}

/* The claim on a file has ended, and another one has its name: who had the first open, or looks at
 * it by that, reaches nothing of the second. */
static void test_replaced(bool is_renamed, const char *release)
{
    uint64_t lock, inode, handle, other, second, token;
    struct bench *bench = open_world(release, &lock);
    const char *name = is_renamed ? "g" : "f";
    bench_create(bench, lock, "f", true, 1, &inode, &handle);
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    const uint64_t reader = bench_request(bench, open, 0, 9)->handle;
    if (is_renamed)
        tap_equal(renamed(bench, lock, "f", lock, "g"), 0, "renamed");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, name, 5), 0, "%s, unlinked", release);
    tap_equal(bench_create(bench, lock, name, true, 2, &other, &second), 0,
              "its name is another's");
    bench_write(bench, other, second, "secret");
    const struct node_attr before = attr_of(bench, other);
    const struct node_attr attr = attr_of(bench, inode);
    tap_ok(!attr.size && !attr.nlink && attr.ino != before.ino, "which fstat does not show");
    struct node_request request = {.op = NODE_OP_READ, .inode = inode, .read = {.size = 100}};
    for (int i = 0; i < 2; i++) {
        request.handle = i ? reader : handle;
        const struct node_reply *answer = bench_request(bench, request, 0, 1);
        tap_equal(error_of(answer), i ? 0 : -ESTALE, "nor read");
        tap_ok(!i || !answer->data.len, "by others neither");
        tap_equal(bench_write(bench, inode, request.handle, "x"), i ? -EPERM : -ESTALE,
                  "nor write");
    }
    bench->now_ms += 1000;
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
        {-ENOENT, link_of(lock, inode, "link")},
        {-ENODATA, {.op = NODE_OP_GETXATTR, .inode = inode, .name = span_of("user.lockfs.token")}},
    };
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++)
        tap_equal(error_of(bench_request(bench, changes[i].request, 0, 1)), changes[i].error,
                  "change %zu", i);
    const struct node_attr after = attr_of(bench, other);
    tap_ok(after.mode == before.mode && after.size == 6 && !after.set_mtime_ns,
           "nothing is changed");
    tap_equal(bench_token(bench, inode, handle, &token), -ESTALE, "its number is lost");
    request = (struct node_request){.op = NODE_OP_IOC_FORCE, .inode = inode, .handle = reader};
    tap_equal(error_of(bench_request(bench, request, 0, 9)), -ENODATA, "there is none to revoke");
    tap_ok(token_of(bench, name) != 0, "and that of the other one stays");
    /* Who has it open may lock the name, when that is free. */
    tap_equal(bench_flock(bench, 4, inode, reader, NODE_FLOCK_EXCLUSIVE, true, 9), -EINPROGRESS,
              "a reader waits for the name");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, name, 2), 0, "it is free");
    tap_equal(error_of(bench_reply(bench, 4)), 0, "and the reader's");
    tap_equal(attr_of(bench, inode).nlink, 1, "whose file has it now");
    bench_close(bench);
}

/* A claim that is not touched is lost, and another process of its node gets the name: who lost it,
 * and has it open still, cannot keep that one's by touching it, be it by descriptor or by path. */
static void test_lost_holder_touches(void)
{
    uint64_t lock, inode, handle, other;
    struct bench *bench = open_world("touch", &lock);
    set(bench, lock, ".ttl", "10");
    bench_create(bench, lock, "f", true, 1, &inode, &handle);
    bench->now_ms += 11000;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    const struct node_request touch = {
        .op = NODE_OP_SETATTR, .inode = inode, .setattr = {.valid = NODE_SET_TIMES}};
    tap_ok(error_of(bench_request(bench, touch, 2, 1)) < 0, "who has lost it cannot touch it");
    tap_equal(bench_create(bench, lock, "f", true, 2, &other, NULL), 0, "the name is another's");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "f", 1), -ESTALE,
              "who has lost it cannot unlink that");
    tap_equal(renamed(bench, lock, "f", lock, "g"), -ESTALE, "nor rename it");
    struct node_request by_path = touch;
    by_path.inode = other;
    tap_equal(error_of(bench_request(bench, by_path, 2, 3)), 0, "anybody else may touch it");
    for (int i = 0; i < 15; i++) {
        bench->now_ms += 1000;
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
        const int error = token_of(bench, "f") ? -ESTALE : -EPERM; /* it is free again */
        if (error_of(bench_request(bench, touch, 2, 1)) != error)
            tap_ok(false, "touch %d", i);
        if (error_of(bench_request(bench, by_path, 2, 1)) != error)
            tap_ok(false, "touch %d by path", i);
    }
    tap_ok(!token_of(bench, "f"), "it ends, untouched by its own");
    bench_create(bench, lock, "f", true, 1, &by_path.inode, NULL);
    tap_equal(error_of(bench_request(bench, by_path, 2, 1)), 0,
              "a new claim of its own it may touch");
    bench_named(bench, NODE_OP_UNLINK, lock, "f", 1);
    bench_create(bench, lock, "g", true, 1, &by_path.inode, NULL);
    bench_request(bench, rename_of(lock, "g", lock, "f"), 1, 2);
    tap_equal(error_of(bench_request(bench, by_path, 2, 1)), 0,
              "also one that others have renamed so");
    bench_close(bench);
}

/* Between LOOKUP and OPEN of a name that was another file's the claim ends that made it visible.
 * Who opens it then must get that name, and not what the other file is called now. */
static void test_old_name_is_opened(bool is_open)
{
    uint64_t lock, inode, other, handle, seen;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, is_open ? "f" : "f.new", true, 1, &inode, NULL);
    if (is_open)
        bench_request(bench, (struct node_request){.op = NODE_OP_OPEN, .inode = inode}, 0, 9);
    else
        renamed(bench, lock, "f.new", lock, "f");
    renamed(bench, lock, "f", lock, "f.old");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "f.old", 1), 0, "a file is gone");
    bench_create(bench, lock, "f", false, 2, &other, &handle);
    tap_equal(bench_flock(bench, 1, other, handle, NODE_FLOCK_EXCLUSIVE, false, 2), 0,
              "the name that it had once is locked");
    tap_equal(bench_lookup(bench, lock, "f", &seen), 0, "somebody else looks for it");
    tap_equal(bench_flock(bench, 1, other, handle, NODE_FLOCK_UNLOCK, false, 2), 0, "unlocked");
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = seen, .open = {.write = true}};
    const uint64_t second = bench_request(bench, open, 0, 3)->handle;
    tap_equal(bench_flock(bench, 1, seen, second, NODE_FLOCK_EXCLUSIVE, false, 3), 0,
              "opened and locked");
    tap_equal(bench_flock(bench, 1, other, handle, NODE_FLOCK_EXCLUSIVE, false, 2), -EWOULDBLOCK,
              "the first one cannot have it, too");
    bench_close(bench);
}

/* Two renames in turn, as a log is rotated, and the name between them is another's. */
static void test_name_between_is_taken(void)
{
    uint64_t lock, inode, other, now;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "x", true, 1, &inode, NULL);
    const uint64_t number = attr_of(bench, inode).ino;
    renamed(bench, lock, "x", lock, "f");
    renamed(bench, lock, "f", lock, "f.old");
    bench_create(bench, lock, "y", true, 2, &other, NULL);
    tap_equal(renamed(bench, lock, "y", lock, "f"), 0, "a second file gets the name of the first");
    bench_lookup(bench, lock, "f.old", &now);
    tap_ok(attr_of(bench, now).ino == number, "which is found by its last one");
    tap_ok(attr_of(bench, inode).ino == number, "and by its descriptor");
    bench_close(bench);
}

/* Who has a file open that another process renames has it still, whatever becomes of its old name,
 * and the claim on it lives by being touched. */
static void test_reader_goes_along(void)
{
    uint64_t lock, inode, other, token;
    uint64_t handle;
    struct bench *bench = open_world("touch", &lock);
    set(bench, lock, ".ttl", "10");
    bench_create(bench, lock, "f", true, 1, &inode, &handle);
    const uint64_t number = attr_of(bench, inode).ino;
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    const uint64_t reader = bench_request(bench, open, 0, 9)->handle;
    renamed(bench, lock, "f", lock, "f.old");
    bench_create(bench, lock, "f", true, 2, &other, NULL);
    tap_equal(bench_write(bench, inode, reader, "x"), 0, "who had it open writes to it");
    tap_ok(other != inode && attr_of(bench, inode).ino == number, "a reader keeps the file");
    for (int i = 0; i < 15; i++) {
        const struct node_request touch = {.op = NODE_OP_SETATTR, .inode = inode};
        bench->now_ms += 1000;
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
        bench_request(bench, touch, 2, 1);
    }
    tap_equal(bench_token(bench, inode, handle, &token), 0, "who touches its file has it still");
    tap_ok(token_of(bench, "f.old") && !token_of(bench, "f"),
           "and the other, untouched, has ended");
    bench_close(bench);
}

/* Who waits for a name whose file is renamed gets the name, and the file goes. When he has given it
 * back, and another one has claimed it, he reaches nothing of that. */
static void test_waits_for_old_name(void)
{
    uint64_t lock, inode, other, second;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "f", true, 1, &inode, NULL);
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    const uint64_t waiter = bench_request(bench, open, 0, 9)->handle;
    tap_equal(bench_flock(bench, 4, inode, waiter, NODE_FLOCK_EXCLUSIVE, true, 9), -EINPROGRESS,
              "somebody waits for the name");
    tap_equal(renamed(bench, lock, "f", lock, "g"), 0, "whose file gets another one");
    tap_equal(error_of(bench_reply(bench, 4)), 0, "it is the waiter's");
    bench_flock(bench, 4, inode, waiter, NODE_FLOCK_UNLOCK, false, 9);
    tap_equal(bench_create(bench, lock, "f", true, 2, &other, &second), 0, "then a third one's");
    bench_write(bench, other, second, "secret");
    tap_equal(read_text(bench, inode, waiter), 0, "which the waiter does not read");
    tap_equal(bench_write(bench, inode, waiter, "x"), -EPERM, "nor write");
    bench_close(bench);
}

/* Who has opened a name that nobody had claimed writes nothing into the claim that comes. */
static void test_opened_before(void)
{
    uint64_t lock, inode, handle, other, second;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "f", false, 9, &inode, &handle);
    tap_equal(bench_create(bench, lock, "f", true, 2, &other, &second), 0, "claimed while open");
    bench_write(bench, other, second, "secret");
    tap_equal(bench_write(bench, inode, handle, "x"), -EPERM, "who had it open cannot write");
    const struct node_request cut = {.op = NODE_OP_SETATTR,
                                     .inode = inode,
                                     .handle = handle,
                                     .setattr = {.valid = NODE_SET_SIZE}};
    tap_equal(error_of(bench_request(bench, cut, 2, 9)), -EPERM, "nor cut it");
    tap_equal((long long)attr_of(bench, other).size, 6, "it is untouched");
    bench_close(bench);
}

/* Between the kernel's look for a name and its request another node has claimed it, or has ended
 * that. The kernel would drop a descriptor of what is no plain file, and never close it. It looks
 * again after ESTALE, but only once. */
static void test_changed_since_lookup(void)
{
    uint64_t lock, symlink;
    struct bench *bench = open_world("unlink", &lock);
    bench_request(bench, mkdir_of(lock, "d"), 1, 1);
    symlink = bench_request(bench, symlink_of(lock, "target", "s"), 1, 1)->inode;
    tap_equal(bench_create(bench, lock, "d", false, 2, NULL, NULL), -EISDIR, "open a directory");
    tap_equal(bench_create(bench, lock, "s", false, 2, NULL, NULL), -ESTALE, "a symbolic link");
    bench_named(bench, NODE_OP_UNLINK, lock, "s", 1);
    const struct node_request readlink = {.op = NODE_OP_READLINK, .inode = symlink};
    tap_equal(error_of(bench_request(bench, readlink, 2, 2)), -ENOENT, "follow one that is gone");
    const uint64_t directory = bench_request(bench, mkdir_of(lock, "e"), 1, 1)->inode;
    uint64_t inode, handle;
    bench_named(bench, NODE_OP_RMDIR, lock, "e", 1);
    bench_create(bench, lock, "e", false, 2, &inode, &handle);
    bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 2);
    const struct node_request touch = {
        .op = NODE_OP_SETATTR, .inode = directory, .setattr = {.valid = NODE_SET_TIMES}};
    tap_equal(error_of(bench_request(bench, touch, 2, 1)), -ESTALE, "touch a directory");
    bench_close(bench);
}

/* The kernel may trust the name of a lock for a while, and then must look again when that is
 * another one's: so ESTALE, but only of what has been there for as long. */
static void test_removed_lock(bool is_old)
{
    uint64_t lock;
    struct bench *bench = bench_open(&bench_limits);
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &lock);
    tap_equal(bench_reply(bench, 0)->entry_valid_ms, 0, "the name of a new lock is not trusted");
    bench->now_ms += is_old ? NODE_LOCK_ENTRY_VALID_MS : NODE_LOCK_ENTRY_VALID_MS - 1;
    bench_lookup(bench, NODE_ROOT_INODE, "l", &lock);
    tap_equal(bench_reply(bench, 0)->entry_valid_ms, is_old ? NODE_LOCK_ENTRY_VALID_MS : 0,
              "that of an older one is");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, NODE_ROOT_INODE, "l", 1), 0, "removed");
    const int error = is_old ? -ESTALE : -ENOENT;
    const struct node_request open = {.op = NODE_OP_OPENDIR, .inode = lock};
    tap_equal(error_of(bench_request(bench, open, 0, 1)), error, "open it");
    tap_equal(bench_lookup(bench, lock, "x", NULL), -ENOENT, "look for something in it");
    tap_equal(bench_create(bench, lock, "x", true, 1, NULL, NULL), error, "claim something in it");

    uint64_t again, below;
    bench_mkdir(bench, NODE_ROOT_INODE, "l", &again);
    bench_mkdir(bench, again, "y", &below);
    tap_equal(bench_lookup(bench, lock, "x", NULL), -ENOENT, "look for what its successor lacks");
    tap_equal(bench_lookup(bench, lock, "y", NULL), error, "look for what its successor has");
    bench_close(bench);
}

int main(void)
{
    test_removed_lock(false);
    test_removed_lock(true);
    test_renamed_in_turn();
    test_renamed_is_looked_at();
    test_old_name_is_opened(true);
    test_old_name_is_opened(false);
    test_name_between_is_taken();
    test_reader_goes_along();
    test_waits_for_old_name();
    test_opened_before();
    test_changed_since_lookup();
    test_renamed_directory();
    test_replaced(false, "unlink");
    test_replaced(true, "unlink");
    test_replaced(true, "touch");
    test_lost_holder_touches();
    return tap_done();
}
