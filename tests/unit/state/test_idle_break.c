/*
 * Tests that `lockfs break` removes a file that is empty and unused, but no other file (rule C4).
 */
#include <errno.h>

#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/tap.h"

static int64_t break_idle(int64_t inode)
{
    return root_submit((struct command){.type = COMMAND_FILE_BREAK,
                                        .lock = root_stat(inode).lock,
                                        .inode = (uint64_t)inode,
                                        .file.if_idle = true});
}

static void test_place(const char *path, const char *other)
{
    root_begin(&table_fixture_limits);
    const int64_t inode = root_open(path);
    root_flock(inode, 1);
    tap_equal(break_idle(inode), -ENODATA, "%s stays while it is locked", path);
    root_close(1);
    root_write(inode, "x");
    tap_equal(break_idle(inode), -ENODATA, "%s stays while it has content", path);
    root_truncate(inode, 0);
    tap_equal(root_break(path), -ENODATA, "%s stays if a lockfile was meant", path);
    root.user = 1001;
    tap_equal(break_idle(inode), -EPERM, "another user cannot remove %s", path);
    root.user = 1000;
    tap_ok(!break_idle(inode) && !root_find(path), "the owner removes %s", path);

    const int64_t next = root_open(path);
    tap_ok(root_flock(next, 2) > 0 && root_flock(inode, 3) < 0,
           "an old descriptor of %s gets no lock beside the next holder", path);
    root_close(2);
    root_open(other);
    root_rename(other, path);
    tap_ok(break_idle(next) == -ENODATA && root_find(path), "a file that has replaced %s stays",
           path);
    root_unlink(path);
    tap_ok(break_idle(root_create(path)) == -ENODATA && root_is_lockfile(path),
           "a new, empty lockfile %s stays", path);
}

static void test_other_files(void)
{
    root_begin(&table_fixture_limits);
    tap_equal(break_idle(root_open("files/.keep")), -ENODATA,
              "outside the root, a file stays that has nothing to do with locking");
    tap_equal(break_idle(root_mkdir("files/d")), -ENODATA, "a directory stays");
    tap_equal(break_idle(root_link(root_open("one"), "two")), -ENODATA,
              "a file with two names stays");

    const int64_t inode = root_open("job");
    root.user = 0;
    root_submit((struct command){.type = COMMAND_SET_LOCK,
                                 .lock = LOCK_TABLE_ROOT,
                                 .set.attributes = ATTRIBUTE_MODE,
                                 .set.mode = 0755});
    root.user = 1000;
    tap_equal(break_idle(inode), -EPERM, "the owner needs the right to write the directory");
    root.user = 0;
    tap_equal(break_idle(inode), 0, "root removes any user's file");
    const int64_t outside = root_open("outside");
    root_submit((struct command){.type = COMMAND_MEMBER, .member = {.id = 1, .identity = 1}});
    root_add_learner(2, "/files");
    root.node = 2;
    tap_equal(break_idle(outside), -EPERM, "a learner removes nothing outside its path");
}

int main(void)
{
    test_place("job.lock", "new");
    test_place("files/job.lock", "files/new");
    test_other_files();
    tap_equal(root_wrong_snapshots, 0, "a snapshot after any of the commands gives the same table");
    root_end();
    return tap_done();
}
