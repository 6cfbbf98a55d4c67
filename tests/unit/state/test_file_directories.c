/*
 * Tests that a directory for ordinary files never turns into a lock directory by accident (rule
 * A6).
 */
#include <errno.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/tap.h"

static void begin(void)
{
    root_begin(&table_fixture_limits);
    root.user = 0;
}

static int64_t set_release(const char *path, enum release_mode release)
{
    return root_submit((struct command){.type = COMMAND_SET_LOCK,
                                        .lock = (uint64_t)root_find(path),
                                        .set.attributes = ATTRIBUTE_RELEASE,
                                        .set.release = release});
}

static struct lock_view view_of(const char *path)
{
    struct lock_view view = {.id = 0};
    lock_table_get_lock(root.fixture->table, (uint64_t)root_find(path), &view);
    return view;
}

static void test_removal(void)
{
    begin();
    tap_equal(root_rmdir("files"), -EBUSY, "`files` cannot be removed");
    tap_equal(set_release("files", RELEASE_CLOSE), -EINVAL, "`files` cannot become a lock");
    root_mkdir("more");
    set_release("more", RELEASE_NEVER);
    tap_equal(root_rmdir("more"), -EBUSY, "another directory for files cannot be removed");
    tap_ok(root_restore_backup() && root_rmdir("files") == -EBUSY && root_rmdir("more") == -EBUSY,
           "restored directories for files cannot be removed");
    tap_ok(!set_release("more", RELEASE_CLOSE) && !root_rmdir("more"),
           "a directory that was made a lock can be removed");
}

/* Release 0.9.0 has let `files` become a lock, and its backups say so. */
static void test_last_release(void)
{
    begin();
    struct lock_table *table = root.fixture->table;
    struct lock *files = lock_at(table, lock_table__lock(table, (uint64_t)root_find("files")));
    lock_table__end_inode(table, lock_table__inode(table, files->id));
    files->release = RELEASE_CLOSE;
    tap_ok(root_restore_backup() && view_of("files").release == RELEASE_CLOSE,
           "a lock named `files` is restored as a lock");
    tap_ok(!root_rmdir("files") && root_restore_backup(), "a lock named `files` can be removed");
    root.user = 1000;
    root_mkdir("files");
    const struct lock_view made = view_of("files");
    tap_ok(made.release == RELEASE_NEVER && made.mode == 01777 && made.uid == 0,
           "any user's mkdir makes a missing `files` as a new cluster has it");
    tap_equal(set_release("files", RELEASE_NEVER), -EPERM, "the creator does not own `files`");
}

int main(void)
{
    test_removal();
    test_last_release();
    tap_equal(root_wrong_snapshots, 0, "a snapshot after any of the commands gives the same table");
    root_end();
    return tap_done();
}
