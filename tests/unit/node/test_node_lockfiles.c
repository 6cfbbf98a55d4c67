/*
 * Directories for old programs on a node: names that are claimed by link, symlink and mkdir, which
 * nobody has open.
 *
 * SEED repeats the random part, STEPS says how long it is.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/node_internal.h"
#include "fs/requests/requests_internal.h"
#include "lockfiles.h"
#include "tests/lib/dice.h"

/* The directory that each cluster has, also one that began before there was such a thing. */
static void test_default_directory(void)
{
    uint64_t lock;
    char text[32];
    struct bench *bench = bench_open(&bench_limits);
    tap_equal(bench_lookup(bench, NODE_ROOT_INODE, "lockfiles", &lock), -ENOENT,
              "a data directory without it");
    bench->creates_default_directory = true;
    bench_restart(bench, &bench_limits);
    tap_equal(bench_lookup(bench, NODE_ROOT_INODE, "lockfiles", &lock), 0, "gets it");
    tap_equal((long long)attr_of(bench, lock).mode, 01777, "for everybody");
    static const char *const settings[][2] = {
        {".limit", "unlimited\n"}, {".release", "unlink\n"}, {".delay", "15\n"}};
    for (size_t i = 0; i < 3; i++) {
        bench_control(bench, lock, settings[i][0], 1, 0, text, sizeof text);
        tap_ok(!strcmp(text, settings[i][1]), "%s: %s", settings[i][0], text);
    }
    tap_equal(error_of(bench_request(bench, symlink_of(lock, "t", "s"), 1, 1)), 0, "it is used");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "s", 1), 0, "and free again");
    bench_restart(bench, &bench_limits);
    tap_equal(bench_lookup(bench, NODE_ROOT_INODE, "lockfiles", &lock), 0, "it stays");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, NODE_ROOT_INODE, "lockfiles", 1), 0, "removed");
    bench_restart(bench, &bench_limits);
    tap_equal(bench_lookup(bench, NODE_ROOT_INODE, "lockfiles", &lock), -ENOENT, "it stays so");
    tap_equal(bench_mkdir(bench, NODE_ROOT_INODE, "lockfiles", NULL), 0, "its name is a name");
    bench_close(bench);
}

/* As lockfile-create does it: a file of its own, which is linked to the name. */
static void test_link(void)
{
    uint64_t lock, temporary, handle, linked;
    struct bench *bench = open_world("unlink", &lock);
    tap_equal(bench_create(bench, lock, ".lk1", true, 1, &temporary, &handle), 0, "a temporary");
    tap_equal(bench_write(bench, temporary, handle, "pid 1"), 0, "with a pid in it");
    bench_release(bench, temporary, handle);
    const struct node_reply *reply = bench_request(bench, link_of(lock, temporary, "l"), 1, 1);
    tap_equal(error_of(reply), 0, "is linked to the name");
    linked = reply->inode;
    tap_ok(reply->attr.nlink == 2 && attr_of(bench, temporary).nlink == 2 &&
               reply->attr.ino == attr_of(bench, temporary).ino && reply->attr.size == 5,
           "two links of one file");
    tap_equal(error_of(bench_request(bench, link_of(lock, temporary, "l"), 1, 2)), -EEXIST,
              "the next one: EEXIST");
    tap_equal(bench_create(bench, lock, "l", true, 2, NULL, NULL), -EEXIST, "by O_EXCL, too");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, ".lk1", 1), 0, "the temporary goes");
    tap_equal(attr_of(bench, linked).nlink, 1, "one link is left");
    struct node_request open = {.op = NODE_OP_OPEN, .inode = linked, .open = {.write = true}};
    handle = bench_request(bench, open, 0, 3)->handle;
    tap_equal(bench_write(bench, linked, handle, "PID"), 0, "who opens it writes into it");
    struct node_request read = {
        .op = NODE_OP_READ, .inode = linked, .handle = handle, .read = {.size = 100}};
    bench_request(bench, read, 0, 3);
    tap_ok(!strcmp(bench->data[0], "PID 1"), "and reads: %s", bench->data[0]);
    bench_release(bench, linked, handle);
    tap_equal(claims_of(bench), 1, "closing it ends nothing");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "l", 4), 0, "anybody here unlinks it");
    tap_equal(claims_of(bench), 0, "and it ends");
    tap_equal(error_of(bench_request(bench, link_of(lock, temporary, "l"), 1, 2)), -ENOENT,
              "there is nothing to link to any more");
    tap_equal(error_of(bench_request(bench, link_of(lock, lock, "l"), 1, 2)), -EOPNOTSUPP,
              "nor is there ever to a directory");
    bench_close(bench);
}

/* As emacs does it. */
static void test_symlink(void)
{
    uint64_t lock;
    struct bench *bench = open_world("unlink", &lock);
    const char *target = "me@host.1:2";
    const struct node_reply *reply = bench_request(bench, symlink_of(lock, target, ".#f"), 1, 1);
    tap_ok(!error_of(reply) && reply->attr.type == NODE_SYMLINK && reply->attr.mode == 0777 &&
               reply->attr.size == strlen(target),
           "a symbolic link");
    uint64_t inode = reply->inode;
    tap_equal(error_of(bench_request(bench, symlink_of(lock, "x", ".#f"), 1, 2)), -EEXIST,
              "another one: EEXIST");
    bench_request(bench, (struct node_request){.op = NODE_OP_READLINK, .inode = inode}, 2, 2);
    tap_ok(!strcmp(bench->data[2], target), "it leads to: %s", bench->data[2]);
    reply =
        bench_request(bench, (struct node_request){.op = NODE_OP_READLINK, .inode = lock}, 2, 2);
    tap_equal(error_of(reply), -EINVAL, "a directory does not");
    char text[200];
    bench_control(bench, lock, "holders", 2, 0, text, sizeof text);
    tap_ok(strstr(text, ".#f") != NULL, "it has a holder");
    static char long_target[LIMIT_CONTENT_BYTES + 2];
    memset(long_target, 't', LIMIT_CONTENT_BYTES + 1);
    tap_equal(error_of(bench_request(bench, symlink_of(lock, long_target, "g"), 1, 1)),
              -ENAMETOOLONG, "a target that is too long");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, ".#f", 1), 0, "unlink ends it");
    tap_equal(claims_of(bench), 0, "it is gone");
    bench_close(bench);
}

static void test_mkdir(void)
{
    uint64_t lock, inode, handle;
    struct bench *bench = open_world("unlink", &lock);
    const struct node_reply *reply = bench_request(bench, mkdir_of(lock, "f.lock"), 1, 1);
    tap_ok(!error_of(reply) && reply->attr.type == NODE_DIRECTORY && reply->attr.nlink == 2,
           "a directory");
    inode = reply->inode;
    tap_ok(token_of(bench, "f.lock") != 0, "which is a claim");
    tap_equal(bench_mkdir(bench, lock, "f.lock", NULL), -EEXIST, "another one: EEXIST");
    tap_equal(bench_lookup(bench, inode, "x", NULL), -ENOENT, "there is nothing in it");
    struct node_request list = {.op = NODE_OP_OPENDIR, .inode = inode};
    handle = bench_request(bench, list, 2, 1)->handle;
    list = (struct node_request){.op = NODE_OP_READDIR, .inode = inode, .handle = handle};
    reply = bench_request(bench, list, 2, 1);
    tap_ok(reply->type == NODE_REPLY_DIRENTS && reply->dirents_count == 2, "it lists itself only");
    bench_request(bench, (struct node_request){.op = NODE_OP_RELEASEDIR, .handle = handle}, 2, 1);
    list = (struct node_request){.op = NODE_OP_READDIR, .inode = lock, .readdir = {2}};
    bench_request(bench, list, 2, 1);
    tap_ok(strstr(bench->data[2], "f.lock") != NULL, "and is listed");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "f.lock", 1), -EISDIR, "unlink: EISDIR");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "f.lock", 1), 0, "rmdir ends it");
    tap_equal(claims_of(bench), 0, "it is gone");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "f.lock", 1), -ENOENT, "rmdir once more");
    bench_close(bench);
}

/* Programs that lock by mkdir put small files into the directory. */
static void test_within(void)
{
    uint64_t lock, directory, inode, handle, other;
    struct bench *bench = open_world("unlink", &lock);
    directory = bench_request(bench, mkdir_of(lock, "d"), 1, 1)->inode;
    tap_equal(bench_create(bench, directory, "pid", true, 1, &inode, &handle), 0, "a file in it");
    tap_equal(bench_write(bench, inode, handle, "1234"), 0, "is written");
    tap_ok(!read_text(bench, inode, handle) && !strcmp(bench->data[2], "1234"), "and read");
    tap_equal(bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1), 0,
              "and locked");
    bench_release(bench, inode, handle);
    tap_equal((long long)attr_of(bench, inode).size, 4, "it outlives its descriptor");
    tap_equal(claims_of(bench), 1, "the claim is the directory");
    tap_equal(bench_create(bench, directory, "pid", true, 2, NULL, NULL), -EEXIST, "it exists");
    tap_equal(bench_create(bench, directory, "pid", false, 2, &other, &handle), 0, "opened");
    tap_ok(other == inode, "as the same");
    bench_release(bench, other, handle);
    struct node_request open = {
        .op = NODE_OP_OPEN, .inode = inode, .open = {.write = true, .truncate = true}};
    handle = bench_request(bench, open, 2, 1)->handle;
    tap_equal((long long)attr_of(bench, inode).size, 0, "and emptied");
    struct node_request cut = {.op = NODE_OP_SETATTR,
                               .inode = inode,
                               .mode = 0600,
                               .setattr = {.valid = NODE_SET_SIZE, .size = 7}};
    tap_equal(error_of(bench_request(bench, cut, 2, 1)), 0, "its size is set");
    cut.setattr.valid = NODE_SET_MODE;
    tap_equal(error_of(bench_request(bench, cut, 2, 1)), 0, "its mode");
    tap_ok(attr_of(bench, inode).size == 7 && attr_of(bench, inode).mode == 0600, "both are so");
    tap_equal(renamed(bench, directory, "pid", directory, "token"), 0, "renamed, also like that");
    tap_equal(bench_write(bench, inode, handle, "56"), 0, "it is written to as before");
    tap_equal(bench_lookup(bench, directory, "token", &other), 0, "found");
    tap_ok(other == inode, "as the same");
    tap_equal(renamed(bench, directory, "token", lock, "x"), -EBUSY, "it does not leave");
    bench_create(bench, directory, "more", true, 1, NULL, NULL);

    struct node_request list = {.op = NODE_OP_READDIR, .inode = directory};
    bench_request(bench, list, 2, 1);
    tap_ok(!strcmp(bench->data[2], ".\n..\ntoken\nmore\n"), "listed: %s", bench->data[2]);
    const struct node_reply *reply = bench_reply(bench, 2);
    list.readdir.offset = reply->dirents[2].next;
    bench_request(bench, list, 2, 1);
    tap_ok(!strcmp(bench->data[2], "more\n"), "from the middle, too: %s", bench->data[2]);

    tap_equal(renamed(bench, lock, "d", lock, "e"), 0, "the directory is renamed");
    tap_equal(bench_lookup(bench, lock, "e", &directory), 0, "found");
    tap_equal(bench_lookup(bench, directory, "more", NULL), 0, "with what is in it");
    tap_equal(bench_write(bench, inode, handle, "78"), 0, "which is open still");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "e", 1), -ENOTEMPTY, "ENOTEMPTY");
    bench->log_room = node_log_reserve(bench->node) + 1000;
    tap_equal(bench_create(bench, directory, "late", true, 1, NULL, NULL), -ENOSPC, "a full log");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, directory, "token", 1), 0, "unlink goes");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, directory, "token", 1), -ENOENT, "once");
    tap_equal(bench_write(bench, inode, handle, "9"), -ENOSPC, "writing does not");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, directory, "more", 1), 0, "the other");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "e", 1), 0, "then rmdir does");
    tap_equal(claims_of(bench), 0, "nothing is left");
    tap_ok(!bench->failed, "%s", bench->failed ? bench->failed : "the node goes on");
    bench_close(bench);
}

/* Rule C10: emptying a claimed directory is part of a release, but takes no other claim's room. */
static void test_within_keeps_reserve(void)
{
    uint64_t lock, inner, inodes[4], handles[4];
    struct bench *bench = open_world("unlink", &lock);
    const uint64_t directory = bench_request(bench, mkdir_of(lock, "d"), 1, 1)->inode;
    bench_mkdir(bench, directory, "in", &inner);
    bench_create(bench, inner, "f", true, 1, NULL, NULL);
    for (int i = 0; i < 4; i++)
        bench_create(bench, NODE_ROOT_INODE, (char[]){(char)('a' + i), 0}, true, 2, &inodes[i],
                     &handles[i]);
    const size_t entries = bench->entries_count;
    bench->log_room = node_log_reserve(bench->node) + 1000;
    tap_equal(bench_named(bench, NODE_OP_RMDIR, directory, "in", 1), -ENOTEMPTY, "rmdir fails");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "d", 1), -ENOTEMPTY, "also of the claim");
    tap_ok(bench->entries_count == entries, "and takes nothing from a full log");

    const struct node_request unlink = {.op = NODE_OP_UNLINK, .inode = inner, .name = span_of("f")};
    int error = -EINPROGRESS;
    bench->auto_persist = false;
    for (uint32_t slot = 1; error == -EINPROGRESS; slot = slot % (BENCH_SLOTS - 1) + 1) {
        error = error_of(bench_request(bench, unlink, slot, 1));
        if (slot < BENCH_SLOTS - 1)
            continue;
        bench->now_ms += 6000;
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    }
    tap_equal(error, -ENOLCK, "unlinks pile up behind a slow disk until they are refused");
    for (int i = 0; i < 4; i++)
        bench_release(bench, inodes[i], handles[i]);
    tap_ok(!bench->failed, "%s", bench->failed ? bench->failed : "releases still find room");
    bench_close(bench);
}

/* The longest path: a claimed directory is one level more than the locks have. */
static void test_within_deepest(void)
{
    struct bench *bench = bench_open(&node_limits_default);
    char name[LIMIT_NAME_BYTES + 1] = "";
    uint64_t lock = NODE_ROOT_INODE, inode, handle;
    memset(name, '\t', LIMIT_NAME_BYTES);
    for (int level = 0; level < LIMIT_DEPTH; level++)
        bench_mkdir(bench, lock, name, &lock);
    set(bench, lock, ".limit", "unlimited");
    set(bench, lock, ".release", "unlink");
    const uint64_t directory = bench_request(bench, mkdir_of(lock, name), 1, 1)->inode;
    tap_equal(bench_create(bench, directory, name, true, 1, &inode, &handle), 0,
              "the deepest file");
    tap_equal(bench_flock(bench, 1, inode, handle, NODE_FLOCK_EXCLUSIVE, false, 1), 0, "is locked");
    const struct node_request force = {.op = NODE_OP_IOC_FORCE, .inode = inode, .handle = handle};
    tap_equal(error_of(bench_request(bench, force, 1, 2)), 0, "and its lock is broken");
    bench_close(bench);
}

/* Rule C19: O_EXCL times out in a claimed directory. */
static void test_within_given_up(void)
{
    uint64_t lock, directory;
    struct bench *bench = open_world("unlink", &lock);
    directory = bench_request(bench, mkdir_of(lock, "d"), 1, 1)->inode;
    const struct node_request create = {.op = NODE_OP_CREATE,
                                        .inode = directory,
                                        .name = span_of("f"),
                                        .open = {.exclusive = true}};
    bench->auto_persist = false;
    tap_ok(!bench_request(bench, create, 1, 1), "on its way");
    bench->now_ms += 6000;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal(error_of(bench_reply(bench, 1)), -ETIMEDOUT, "out of time");
    bench->auto_persist = true;
    bench_persist(bench);
    tap_equal(bench_named(bench, NODE_OP_UNLINK, directory, "f", 1), -ENOENT, "it is undone");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "d", 1), 0, "and can be removed");
    tap_ok(!bench->failed && !claims_of(bench), "nothing is left");
    bench_close(bench);
}

/* Rule C19: link(2) times out in a file directory, and its caller looks at the link count. */
static void test_ordinary_link_given_up(void)
{
    uint64_t lock, inode, other;
    struct bench *bench = open_world("never", &lock);
    bench_create(bench, lock, "mine", true, 1, &inode, NULL);
    bench_create(bench, lock, "other", true, 1, &other, NULL);
    struct node_request link = {
        .op = NODE_OP_LINK, .inode = lock, .name = span_of("a"), .link = {inode}};
    const struct node_request stat = {.op = NODE_OP_GETATTR, .inode = inode};
    bench->auto_persist = false;
    bench_request(bench, link, 1, 1);
    bench->now_ms += 3000;
    link.name = span_of("b");
    link.link.inode = other;
    bench_request(bench, link, 3, 1);
    bench->now_ms += 3000;
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal(error_of(bench_reply(bench, 1)), -ETIMEDOUT, "a link times out");
    tap_equal(error_of(bench_request(bench, stat, 2, 1)), -ETIMEDOUT, "its links are not told");
    bench->auto_persist = true;
    bench_persist(bench);
    tap_equal(error_of(bench_reply(bench, 3)), 0, "a link to another file is not concerned");
    tap_equal(bench_lookup(bench, lock, "a", NULL), -ENOENT, "the first one is undone");
    bench_lookup(bench, lock, "mine", &inode);
    tap_equal(attr_of(bench, inode).nlink, 1, "and not counted");
    bench_close(bench);
}

/* Rule C19: a lock is revoked while its holder and somebody else are writing. */
static void test_ordinary_write_meets_loss(void)
{
    uint64_t lock, inode, holder, other;
    struct bench *bench = open_world("never", &lock);
    bench_create(bench, lock, "f", false, 1, &inode, &holder);
    bench_create(bench, lock, "f", false, 2, &inode, &other);
    bench_flock(bench, 1, inode, holder, NODE_FLOCK_EXCLUSIVE, false, 1);
    struct node_request write = {.op = NODE_OP_WRITE,
                                 .inode = inode,
                                 .handle = holder,
                                 .write = {.append = true, .data = {"late", 4}}};
    bench->auto_persist = false;
    bench_request(bench,
                  (struct node_request){.op = NODE_OP_IOC_FORCE, .inode = inode, .handle = other},
                  1, 2);
    bench_request(bench, write, 2, 1);
    write.handle = other;
    write.write.data = span_of("other");
    bench_request(bench, write, 3, 2);
    bench->auto_persist = true;
    bench_persist(bench);
    tap_equal(error_of(bench_reply(bench, 2)), -ESTALE, "the holder's write fails");
    tap_equal(error_of(bench_reply(bench, 3)), 0, "the other one succeeds");
    tap_ok(!read_text(bench, inode, other) && !strcmp(bench->data[2], "other"), "alone, and once");
    bench_close(bench);
}

/* As git does it: what was written under NAME.lock is NAME. */
static void test_rename(void)
{
    uint64_t lock, inode, handle, other;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "f.lock", true, 1, &inode, &handle);
    bench_write(bench, inode, handle, "new");
    bench_release(bench, inode, handle);
    uint64_t token = token_of(bench, "f.lock");
    tap_equal(renamed(bench, lock, "f.lock", lock, "f"), 0, "renamed");
    tap_ok(token_of(bench, "f") > token && !token_of(bench, "f.lock"), "a claim on the new name");
    tap_equal(claims_of(bench), 1, "instead of that on the old one");
    tap_equal(bench_lookup(bench, lock, "f", &inode), 0, "it is found");
    tap_equal((long long)attr_of(bench, inode).size, 3, "with what was written");
    tap_equal(bench_create(bench, lock, "f.lock", true, 2, &other, &handle), 0, "the next one");
    tap_equal(renamed(bench, lock, "f.lock", lock, "f"), -EBUSY, "does not replace it");
    tap_equal(bench_write(bench, other, handle, "x"), 0, "and keeps what it has");

    /* Whoever has it open goes on. */
    tap_equal(renamed(bench, lock, "f.lock", lock, "g"), 0, "renamed while it is open");
    tap_equal(bench_write(bench, other, handle, "xyz"), 0, "it is written to");
    tap_equal((long long)attr_of(bench, other).size, 3, "and looked at, as before");
    tap_equal(bench_flock(bench, 1, other, handle, NODE_FLOCK_EXCLUSIVE, false, 2), 0, "locked");
    tap_equal(bench_create(bench, lock, "f.lock", true, 3, NULL, NULL), 0,
              "the old name is anybody's");
    tap_equal(bench_write(bench, other, handle, "wxyz"), 0, "which is another file");
    bench_lookup(bench, lock, "g", &inode);
    tap_equal((long long)attr_of(bench, inode).size, 4, "than the renamed one");
    tap_equal(renamed(bench, lock, "g", lock, "f.lock"), -EBUSY, "held: EBUSY");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "f.lock", 1), 0, "free");
    tap_equal(renamed(bench, lock, "g", lock, "f.lock"), 0, "there and back again");
    tap_equal(renamed(bench, lock, "f.lock", lock, "g"), 0, "and again");
    bench_release(bench, other, handle);
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "g", 1), 0, "unlink ends it");
    tap_equal(claims_of(bench), 1, "the first is left");

    /* What nobody ever had open. */
    bench_request(bench, mkdir_of(lock, "d1"), 1, 1);
    tap_equal(renamed(bench, lock, "d1", lock, "d2"), 0, "a directory");
    tap_equal(renamed(bench, lock, "d2", lock, "d3"), 0, "twice");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "d3", 1), 0, "and removed");
    bench_lookup(bench, lock, "f", &inode);
    bench_request(bench, link_of(lock, inode, "f2"), 1, 1);
    tap_equal(renamed(bench, lock, "f", lock, "f2"), 0, "onto a name of the same file");
    tap_equal(claims_of(bench), 2, "nothing is done");

    bench_mkdir(bench, NODE_ROOT_INODE, "other", &other);
    tap_equal(renamed(bench, lock, "f", other, "f"), -EBUSY, "into another lock");
    tap_equal(renamed(bench, lock, "f", lock, "token"), -EBUSY, "onto a control file");
    tap_equal(renamed(bench, lock, "token", lock, "x"), -EPERM, "a control file");
    char name[LIMIT_NAME_BYTES + 2] = "";
    memset(name, 'n', LIMIT_NAME_BYTES + 1);
    tap_equal(renamed(bench, lock, "f", lock, name), -ENAMETOOLONG, "a name that is too long");
    bench_named(bench, NODE_OP_UNLINK, lock, "f", 1);
    bench_named(bench, NODE_OP_UNLINK, lock, "f2", 1);
    tap_equal(claims_of(bench), 0, "nothing is left");
    bench_close(bench);
}

/* A rename that was given up leaves neither name, and who has the file open knows (rule C8). */
static void test_rename_given_up(void)
{
    uint64_t lock, inode, handle, token;
    struct bench *bench = open_world("unlink", &lock);
    for (int i = 0; i < 4; i++) {
        const bool open = i & 1;
        const bool interrupted = i & 2;
        bench_create(bench, lock, "a", true, 1, &inode, &handle);
        if (!open)
            bench_release(bench, inode, handle);
        bench->auto_persist = false;
        bench_request(bench, rename_of(lock, "a", lock, "b"), 1, 1);
        if (interrupted) {
            bench_step(bench, &(struct node_event){.type = NODE_EVENT_INTERRUPT,
                                                   .interrupt = {.slot = 1}});
        } else {
            bench->now_ms += 6000;
            bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
        }
        tap_equal(error_of(bench_reply(bench, 1)), interrupted ? -EINTR : -ETIMEDOUT, "given up");
        tap_equal(error_of(bench_request(bench, rename_of(lock, "a", lock, "c"), 2, 1)), -EBUSY,
                  "its outcome is not known yet");
        bench->auto_persist = true;
        bench_persist(bench);
        tap_equal(claims_of(bench), 0, "neither name is held");
        if (!open)
            continue;
        tap_equal(bench_token(bench, inode, handle, &token), -ESTALE, "its handle knows");
        tap_equal((long long)bench->lost_handle, (long long)handle, "and was woken");
        bench_release(bench, inode, handle);
    }
    /* With all that is in it. */
    bench_request(bench, mkdir_of(lock, "d"), 1, 1);
    bench_create(bench, bench_reply(bench, 1)->inode, "pid", true, 1, NULL, NULL);
    bench->auto_persist = false;
    bench_request(bench, rename_of(lock, "d", lock, "e"), 1, 1);
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 1}});
    bench->auto_persist = true;
    bench_persist(bench);
    tap_equal(claims_of(bench), 0, "nor that of a directory with a file");
    /* One that fails costs nothing. */
    bench_create(bench, lock, "a", true, 1, &inode, &handle);
    bench_create(bench, lock, "b", true, 1, NULL, NULL);
    bench->auto_persist = false;
    bench_request(bench, rename_of(lock, "a", lock, "b"), 1, 1);
    bench_step(bench, &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 1}});
    bench->auto_persist = true;
    bench_persist(bench);
    tap_equal(bench_token(bench, inode, handle, &token), 0, "not renamed, it is held as before");
    tap_equal(claims_of(bench), 2, "and so is the other one");
    tap_ok(!bench->failed, "the node goes on");
    bench_close(bench);
}

/* Rule C8: what was given up ends, whenever it is granted. */
static void test_given_up(void)
{
    uint64_t lock, file;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "file", true, 1, &file, NULL);
    const struct node_request asked[] = {link_of(lock, file, "a"), symlink_of(lock, "t", "b"),
                                         mkdir_of(lock, "c")};
    for (uint32_t i = 0; i < 3; i++) {
        bench->auto_persist = false;
        tap_ok(!bench_request(bench, asked[i], 1, 1), "on its way");
        bench_step(bench,
                   &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 1}});
        tap_equal(error_of(bench_reply(bench, 1)), -EINTR, "and interrupted");
        tap_ok(!bench_request(bench, asked[i], 1, 1), "on its way again");
        bench->now_ms += 6000;
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
        tap_equal(error_of(bench_reply(bench, 1)), -ETIMEDOUT, "and out of time");
        bench->auto_persist = true;
        bench_persist(bench);
        tap_equal(claims_of(bench), 1 + i, "neither has anything");
        tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "abc", 1), -ENOENT, "others go on");
        tap_equal(error_of(bench_request(bench, asked[i], 1, 1)), 0, "the name is free");
    }
    tap_equal(claims_of(bench), 4, "three more claims");
    bench_close(bench);
}

/* The caller of a request was killed before it heard what it got. */
static void test_answer_to_nobody(void)
{
    uint64_t lock, file, handle, token;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "file", true, 1, &file, &handle);
    const struct node_request asked[] = {link_of(lock, file, "a"), symlink_of(lock, "t", "b"),
                                         mkdir_of(lock, "c"), rename_of(lock, "file", lock, "d")};
    struct node_request back = {.op = NODE_OP_GIVE_BACK};
    for (uint32_t i = 0; i < 4; i++) {
        const struct node_reply *reply = bench_request(bench, asked[i], 1, 1);
        tap_equal(error_of(reply), 0, "granted");
        back.handle = reply->handle;
        bench_request(bench, back, 2, 1);
        tap_equal(claims_of(bench), i < 3, "given back");
        bench_request(bench, back, 2, 1);
        tap_equal(claims_of(bench), i < 3, "once");
    }
    tap_equal(bench_token(bench, file, handle, &token), -ESTALE,
              "who has what was renamed open is told");
    tap_ok(!bench->failed, "the node goes on");
    bench_close(bench);
}

/* Rule C5: `unlink` claims survive a restart, and its node knows them. */
static void test_restart(void)
{
    uint64_t lock, inode;
    struct bench *bench = open_world("unlink", &lock);
    bench_request(bench, symlink_of(lock, "target", "s"), 1, 1);
    bench_request(bench, mkdir_of(lock, "d"), 1, 1);
    uint64_t token = token_of(bench, "s");
    bench->claims_survive = true;
    bench_restart(bench, &bench_limits);
    bench_lookup(bench, NODE_ROOT_INODE, "dir", &lock);
    tap_ok(token_of(bench, "s") == token && claims_of(bench) == 2, "both go on");
    tap_equal(bench_lookup(bench, lock, "s", &inode), 0, "and are there");
    tap_equal((long long)attr_of(bench, inode).type, NODE_SYMLINK, "a symbolic link");
    bench_request(bench, (struct node_request){.op = NODE_OP_READLINK, .inode = inode}, 2, 2);
    tap_ok(!strcmp(bench->data[2], "target"), "to where it was");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "s", 9), 0, "unlink ends one");
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "d", 9), 0, "rmdir the other");
    tap_equal(claims_of(bench), 0, "both are gone");
    bench_close(bench);
}

static void test_force(void)
{
    uint64_t lock, file, handle;
    struct bench *bench = open_world("unlink", &lock);
    bench_create(bench, lock, "file", true, 1, &file, &handle);
    bench_release(bench, file, handle);
    const struct node_reply *reply = bench_request(bench, link_of(lock, file, "s"), 1, 1);
    uint64_t inode = reply->inode;
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode};
    handle = bench_request(bench, open, 2, 2)->handle;
    struct node_request force = {.op = NODE_OP_IOC_FORCE, .inode = inode, .handle = handle};
    tap_equal(error_of(bench_request(bench, force, 2, 2)), 0, "revoked");
    tap_equal(claims_of(bench), 1, "it has ended");
    tap_equal(bench_lookup(bench, lock, "s", NULL), -ENOENT, "the name is gone");
    tap_equal(attr_of(bench, file).nlink, 1, "the other name is not");
    tap_ok(!bench->failed, "and the node goes on");
    bench_close(bench);
}

/* Rule C11: a touch claim that is not touched is lost. */
static void test_touch(void)
{
    uint64_t lock, touched, inode;
    struct bench *bench = open_world("touch", &lock);
    set(bench, lock, ".ttl", "20");
    touched = bench_request(bench, mkdir_of(lock, "touched"), 1, 1)->inode;
    inode = bench_request(bench, mkdir_of(lock, "left"), 1, 1)->inode;
    for (int i = 0; i < 30; i++) {
        bench->now_ms += 1000;
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
        struct node_request touch = {
            .op = NODE_OP_SETATTR, .inode = touched, .setattr = {.valid = NODE_SET_TIMES}};
        if (error_of(bench_request(bench, touch, 1, 1)))
            tap_ok(false, "touch %d", i);
    }
    tap_ok(token_of(bench, "touched") && !token_of(bench, "left"), "who is not touched ends");
    tap_equal(attr_of(bench, inode).nlink, 0, "it has no name any more");
    tap_ok(!bench->failed, "and the node goes on");
    bench_close(bench);
}

/* Handles are room, too; and draining refuses what is new. */
static void test_room(void)
{
    uint64_t lock;
    struct bench *bench = open_world("unlink", &lock);
    char name[16];
    int error = 0;
    int count = 0;
    for (; !error && count < 200; count++) {
        snprintf(name, sizeof name, "s%d", count);
        error = error_of(bench_request(bench, symlink_of(lock, "t", name), 1, 1));
    }
    tap_equal(error, -ENOLCK, "no room at %d", count);
    tap_equal(claims_of(bench), (long long)bench_limits.table.claims, "all claims are taken");
    tap_equal(bench_named(bench, NODE_OP_UNLINK, lock, "s0", 1), 0, "one goes");
    tap_equal(error_of(bench_request(bench, mkdir_of(lock, "d"), 1, 1)), 0, "another comes");
    bench->log_room = node_log_reserve(bench->node) + 1000;
    tap_equal(error_of(bench_request(bench, symlink_of(lock, "t", "x"), 1, 1)), -ENOSPC,
              "the log is full");
    for (int i = 1; i < (int)bench_limits.table.claims; i++) {
        snprintf(name, sizeof name, "s%d", i);
        if (bench_named(bench, NODE_OP_UNLINK, lock, name, 1))
            tap_ok(false, "unlink %d", i);
    }
    tap_equal(bench_named(bench, NODE_OP_RMDIR, lock, "d", 1), 0, "all can be given back");
    tap_equal(claims_of(bench), 0, "nothing is left");
    tap_ok(!bench->failed, "%s", bench->failed ? bench->failed : "in the room that was kept");
    bench_close(bench);
}

/* Random requests, given up at random; nothing must be left in the end. */

enum { NAMES = 6, SLOTS = 8 };

/* Files that are open: by slot, as the request in it made them. */
static struct {
    uint64_t inode;
    uint64_t handle; /* 0: none */
    uint64_t ino;    /* as fstat said first */
} opened[SLOTS];

/* What the requests under way are about, by slot: two inodes each. */
static uint64_t asked[SLOTS][2];

static void close_file(struct bench *bench, uint32_t at)
{
    if (opened[at].handle)
        bench_release(bench, opened[at].inode, opened[at].handle);
    opened[at].handle = 0;
}

static void note_opened(struct bench *bench, uint32_t slot)
{
    struct node_reply *reply = &bench->replies[slot];
    if (!bench->answered[slot] || reply->type != NODE_REPLY_CREATED)
        return;
    close_file(bench, slot - 8);
    opened[slot - 8].inode = reply->inode;
    opened[slot - 8].handle = reply->handle;
    opened[slot - 8].ino = reply->attr.ino;
    reply->type = NODE_REPLY_DONE;
}

static bool is_claimed(const struct bench *bench, uint64_t ino)
{
    const struct lock_table *table = node_table(bench->node);
    const uint64_t lock = lock_table_find(table, LOCK_TABLE_ROOT, span_of("dir"));
    struct file_view file = {.id = 0};
    while (lock_table_next_file(table, lock, file.id, &file))
        if (file.create_token && file.inode == ino)
            return true;
    return false;
}

/* Somebody opens what he has found by its name. */
static void open_file(struct bench *bench, uint64_t inode, uint32_t at)
{
    const struct node_attr attr = attr_of(bench, inode);
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    if (attr.type != NODE_FILE || !attr.ino)
        return;
    close_file(bench, at);
    const struct node_reply *reply = bench_request(bench, open, 0, 4);
    opened[at].inode = inode;
    opened[at].handle = error_of(reply) ? 0 : reply->handle;
    opened[at].ino = attr.ino;
}

/* Who has no claim writes into what he has opened, if into anything. */
static void check_writes(struct bench *bench, uint32_t at, uint64_t *written)
{
    const struct handle *handle = requests__handle(bench->node->requests, opened[at].handle);
    if (!handle || handle->type != HANDLE_FILE || handle->lost || handle->unlinked ||
        requests__handle_holds(handle))
        return;
    const uint64_t holder = requests__writes_for(bench->node->requests, handle);
    const struct lock_table *table = node_table(bench->node);
    const uint64_t lock = lock_table_find(table, LOCK_TABLE_ROOT, span_of("dir"));
    struct file_view file = {.id = 0};
    while (holder && lock_table_next_file(table, lock, file.id, &file)) {
        if (!file.create_token || file.create_handle != holder)
            continue;
        ++*written;
        if (file.inode != opened[at].ino)
            tap_ok(false, "who has opened another file writes into this one");
    }
}

/* Who holds a claim by creating sees its own file, whatever that is called by now; who has lost one
 * sees nobody's. */
static void check_opened(struct bench *bench, uint64_t *seen)
{
    for (uint32_t at = 0; at < SLOTS; at++) {
        check_writes(bench, at, &seen[2]);
        const struct handle *handle = requests__handle(bench->node->requests, opened[at].handle);
        const bool lost = handle && (handle->lost || handle->unlinked);
        if (!handle || !(lost || handle->create_token))
            continue;
        const uint64_t ino = attr_of(bench, opened[at].inode).ino;
        seen[lost]++;
        if (lost ? is_claimed(bench, ino) : ino != opened[at].ino)
            tap_ok(false, "%s", lost ? "who has lost sees another's" : "who holds sees another's");
    }
}

/* Something with an open file, in a slot of another one. */
static struct node_request some_use(uint32_t at)
{
    const enum node_flock how = (enum node_flock)(1 + random_below(3));
    struct node_request request = {
        .op = NODE_OP_FLOCK, .inode = opened[at].inode, .handle = opened[at].handle};
    if (random_below(3) == 0) {
        request.op = NODE_OP_WRITE;
        request.write.data = span_of("text");
    } else if (random_below(2) == 0) {
        request.op = NODE_OP_SETLK;
        request.fcntl.how = how;
        request.fcntl.wait = random_below(2);
        request.fcntl.start = random_below(3);
        request.fcntl.end = random_below(2) ? UINT64_MAX : 2 + random_below(3);
        request.fcntl.owner = 1 + random_below(2);
    } else {
        request.flock.how = how;
        request.flock.wait = random_below(2);
    }
    return request;
}

/* In what may be a directory. */
static struct node_request something_within(uint64_t directory, const char *name, const char *other)
{
    struct node_request request = {.op = NODE_OP_CREATE,
                                   .inode = directory,
                                   .name = span_of(name),
                                   .open = {.exclusive = true}};
    if (random_below(4) == 0)
        request = rename_of(directory, name, directory, other);
    else if (random_below(3) == 0)
        request =
            (struct node_request){.op = NODE_OP_UNLINK, .inode = directory, .name = span_of(name)};
    return request;
}

static void some_request(struct bench *bench, uint64_t lock)
{
    uint32_t slot = 8 + (uint32_t)random_below(SLOTS);
    char name[] = {(char)('a' + random_below(NAMES)), 0};
    char other[] = {(char)('a' + random_below(NAMES)), 0};
    uint64_t from = lock;
    if (bench->answered[slot] == false && bench->replies[slot].type)
        return; /* it is under way */
    note_opened(bench, slot);
    const uint32_t at = (uint32_t)random_below(SLOTS);
    if (random_below(8) == 0)
        close_file(bench, at);
    if (bench_lookup(bench, lock, other, &from))
        from = lock;
    if (from != lock && random_below(6) == 0)
        open_file(bench, from, at);
    struct node_request request = random_below(3) == 0   ? link_of(lock, from, name)
                                  : random_below(2) == 0 ? symlink_of(lock, "target", name)
                                                         : mkdir_of(lock, name);
    if (random_below(2) == 0)
        request = (struct node_request){.op = random_below(2) ? NODE_OP_UNLINK : NODE_OP_RMDIR,
                                        .inode = lock,
                                        .name = span_of(name)};
    if (random_below(4) == 0)
        request = rename_of(lock, other, lock, name);
    if (random_below(5) == 0)
        request = (struct node_request){.op = NODE_OP_CREATE,
                                        .inode = lock,
                                        .name = span_of(name),
                                        .open = {.exclusive = random_below(4) != 0}};
    if (random_below(4) == 0 && from != lock)
        request = something_within(from, name, other);
    if (random_below(4) == 0 && opened[at].handle)
        request = some_use(at);
    asked[slot - 8][0] = request.inode;
    asked[slot - 8][1] = request.op == NODE_OP_LINK ? request.link.inode : 0;
    bench->replies[slot].type = NODE_REPLY_DONE; /* asked */
    bench_request(bench, request, slot, 1 + (uint32_t)random_below(3));
}

/* The kernel forgets what it does not use, in any order. */
static void forget_some(struct bench *bench, uint32_t first, uint32_t count)
{
    for (uint64_t inode = first; inode < first + count && inode < BENCH_INODES; inode++) {
        bool used = inode <= NODE_ROOT_INODE || !bench->known[inode];
        for (uint32_t at = 0; at < SLOTS && !used; at++) {
            const bool under_way = !bench->answered[at + 8] && bench->replies[at + 8].type;
            used = (opened[at].handle && opened[at].inode == inode) ||
                   (under_way && (asked[at][0] == inode || asked[at][1] == inode));
        }
        if (!used)
            bench_forget(bench, inode);
    }
}

static void some_step(struct bench *bench, uint64_t *lock)
{
    uint32_t slot = 8 + (uint32_t)random_below(SLOTS);
    switch (random_below(20)) {
    case 0:
        if (!bench->answered[slot] && bench->replies[slot].type)
            bench_step(bench, &(struct node_event){.type = NODE_EVENT_INTERRUPT,
                                                   .interrupt = {.slot = slot}});
        break;
    case 1:
        bench->now_ms += random_below(4000);
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_TIMER});
        break;
    case 2:
        if (random_below(10) == 0) {
            bench_restart(bench, &bench_limits);
            memset(bench->replies, 0, sizeof bench->replies);
            memset(opened, 0, sizeof opened);
            bench_lookup(bench, NODE_ROOT_INODE, "dir", lock);
        }
        break;
    case 3:
    case 4:
    case 5:
        bench_persist(bench);
        break;
    case 6:
        forget_some(bench, (uint32_t)random_below(BENCH_INODES), BENCH_INODES / 4);
        bench_lookup(bench, NODE_ROOT_INODE, "dir", lock);
        break;
    default:
        some_request(bench, *lock);
        break;
    }
}

static bool all_seen(const uint64_t seen[3])
{
    return seen[0] && seen[1] && seen[2];
}

static void test_random(uint64_t steps)
{
    uint64_t lock;
    uint64_t most = 0;
    uint64_t most_within = 0;
    uint64_t seen[3] = {0};
    struct bench *bench = open_world("unlink", &lock);
    bench->auto_persist = false;
    bench->claims_survive = true;
    /* Few seeds need more steps until all of that has come up. */
    for (uint64_t i = 0; !bench->failed && (i < steps || (!all_seen(seen) && i < 20 * steps));
         i++) {
        some_step(bench, &lock);
        check_opened(bench, seen);
        struct lock_table_counts counts;
        lock_table_get_counts(node_table(bench->node), &counts);
        most = counts.claims > most ? counts.claims : most;
        most_within = counts.directory_files > most_within ? counts.directory_files : most_within;
    }
    bench->auto_persist = true;
    bench_persist(bench);
    tap_ok(!bench->failed, "%s", bench->failed ? bench->failed : "the node goes on");
    for (uint32_t i = 0; i < SLOTS; i++) {
        bench_step(bench, &(struct node_event){.type = NODE_EVENT_INTERRUPT,
                                               .interrupt = {.slot = 8 + i}});
        note_opened(bench, 8 + i);
        close_file(bench, i);
    }
    const uint32_t other = 99; /* a process that has lost nothing */
    for (char name[] = "a"; name[0] < 'a' + NAMES; name[0]++) {
        uint64_t inode;
        for (char within[] = "a"; within[0] < 'a' + NAMES; within[0]++)
            if (!bench_lookup(bench, lock, name, &inode))
                bench_named(bench, NODE_OP_UNLINK, inode, within, other);
        bench_named(bench, NODE_OP_UNLINK, lock, name, other);
        bench_named(bench, NODE_OP_RMDIR, lock, name, other);
    }
    tap_ok(most >= NAMES - 1, "%" PRIu64 " claims at most", most);
    tap_ok(seen[0] && seen[1], "%" PRIu64 " looks by who holds, %" PRIu64 " by who has lost",
           seen[0], seen[1]);
    tap_ok(seen[2], "%" PRIu64 " times somebody else may write", seen[2]);
    tap_ok(most_within > 2, "%" PRIu64 " files in directories", most_within);
    tap_equal(claims_of(bench), 0, "all can be ended");
    tap_equal(node_claims_held(bench->node), 0, "and the node knows of none");
    tap_equal(tree_at(&bench->node->requests->tree, tree_slot(lock))->lost, 0,
              "nobody has lost any");
    forget_some(bench, 0, BENCH_INODES);
    tap_equal(bench->node->requests->tree.inodes.used, 1, "all inodes but the root's are free");
    bench_restart(bench, &bench_limits);
    tap_ok(!bench->failed, "nor after a restart");
    bench_close(bench);
}

static uint64_t number_from(const char *name, uint64_t otherwise)
{
    const char *value = getenv(name);
    return value ? strtoull(value, NULL, 10) : otherwise;
}

int main(void)
{
    uint64_t seed = number_from("SEED", (uint64_t)time(NULL));
    printf("# SEED=%" PRIu64 "\n", seed);
    random_state = seed | 1;
    test_default_directory();
    test_link();
    test_symlink();
    test_mkdir();
    test_within();
    test_within_keeps_reserve();
    test_within_deepest();
    test_within_given_up();
    test_ordinary_link_given_up();
    test_ordinary_write_meets_loss();
    test_rename();
    test_rename_given_up();
    test_given_up();
    test_answer_to_nobody();
    test_restart();
    test_force();
    test_touch();
    test_room();
    test_random(number_from("STEPS", 20000));
    return tap_done();
}
