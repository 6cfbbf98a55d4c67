/*
 * Tests ordinary files in the root that programs lock with flock (rule C22). Unlinking such a file
 * must never give its name two holders, and unused files must not accumulate.
 */
#include <errno.h>

#include "fs/node/node.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/tap.h"

static void begin(void)
{
    root_begin(&table_fixture_limits);
}

static const char *numbered(unsigned number)
{
    static char name[16];
    snprintf(name, sizeof name, "n%u", number);
    return name;
}

/* As `flock PATH true` does it. Returns the inode, or a negative errno. */
static int64_t lock_once(const char *path)
{
    const int64_t inode = root_open(path);
    const int64_t token = inode > 0 ? root_flock(inode, 99) : inode;
    root_close(99);
    return token > 0 ? inode : token;
}

/* The root */

static void test_namespace(void)
{
    struct lock_view view;
    begin();
    const int64_t lock = root_mkdir("lock");
    const int64_t file = root_open("file");
    tap_ok(lock_table_get_lock(root.fixture->table, (uint64_t)lock, &view) && view.limit == 1 &&
               view.release == RELEASE_CLOSE,
           "mkdir in the root makes a lock");
    tap_equal(root_mkdir("file"), -EEXIST, "mkdir does not take the name of a file");
    tap_equal(root_create("lock"), -EEXIST, "O_EXCL does not take the name of a lock");
    tap_equal(root_link(file, "lock"), -EEXIST, "link does not take the name of a lock");
    tap_equal(root_symlink("x", "lock"), -EEXIST, "symlink does not take the name of a lock");
    tap_equal(root_open("lock"), -EISDIR, "O_CREAT does not open a lock");
    tap_equal(root_rename("file", "lock"), -EISDIR, "rename does not replace a lock");
    tap_equal(root_unlink("lock"), -EISDIR, "unlink does not remove a lock");
    tap_ok(!root_rmdir("lock") && root_open("lock") > 0,
           "a file can have the name of a removed lock");

    struct command directory = root_naming(COMMAND_FILE_CREATE, "directory");
    directory.file.type = FILE_DIRECTORY;
    directory.file.exclusive = true;
    tap_equal(root_submit(directory), -EPERM, "the root has no ordinary directories");
    tap_equal(root_submit(table_fixture_acquire(LOCK_TABLE_ROOT, "name", 1, CLAIM_FLOCK,
                                                CLAIM_EXCLUSIVE, false)),
              -ESTALE, "the root has no claims by name");
    root.user = 0;
    tap_equal(root_submit((struct command){.type = COMMAND_SET_LOCK,
                                           .lock = LOCK_TABLE_ROOT,
                                           .set.attributes = ATTRIBUTE_RELEASE,
                                           .set.release = RELEASE_CLOSE}),
              -EINVAL, "the root stays a directory for files");
}

static void test_kinds(void)
{
    begin();
    const int64_t in_root = root_open("f");
    const int64_t below = root_open("files/f");
    root_flock(in_root, 1);
    root_flock(below, 2);
    root.node = 2;
    tap_ok(root_lock(below, 2, CLAIM_FCNTL, false) > 0, "outside the root, fcntl ignores flock");
    tap_equal(root_lock(in_root, 1, CLAIM_FCNTL, false), -EWOULDBLOCK,
              "in the root, flock excludes fcntl");
    root_lock(in_root, 1, CLAIM_FCNTL, true);
    root.node = 1;
    root_close(1);
    tap_ok(table_fixture_effect(root.fixture, EFFECT_GRANTED) != NULL,
           "in the root, fcntl is granted when the flock ends");
    tap_equal(root_flock(in_root, 1), -EWOULDBLOCK, "in the root, fcntl excludes flock");
}

/* Former names */

static void test_unlink_while_open(void)
{
    begin();
    const int64_t inode = root_open("f");
    root_unlink("f");
    tap_ok(root_flock(inode, 1) > 0, "an old descriptor of an unlinked flock file can be locked");
    root.node = 2;
    tap_equal(root_flock(root_open("f"), 1), -EWOULDBLOCK, "an old descriptor excludes a new one");

    const int64_t ended = root_open("g");
    root_unlink("g");
    root_submit((struct command){.type = COMMAND_END_ORPHANS, .orphans.before_id = UINT64_MAX});
    tap_ok(root_open("g") > ended, "a former name ends with its orphan");
    tap_equal(root_flock(ended, 2), -ESTALE, "an orphan that has ended cannot be locked");
}

enum way { BY_O_CREAT, BY_O_EXCL, BY_LINK, BY_SYMLINK, BY_RENAME, BY_MKDIR };

static int64_t take_name(enum way way)
{
    switch (way) {
    case BY_O_CREAT:
        return root_open("f");
    case BY_O_EXCL:
        return root_create("f");
    case BY_LINK:
        return root_link(root_find("other"), "f");
    case BY_SYMLINK:
        return root_symlink("other", "f");
    case BY_RENAME:
        return root_rename("other", "f");
    default:
        return root_mkdir("f");
    }
}

static int64_t open_with(const char *path, uint32_t mode, bool writes)
{
    struct command create = root_naming(COMMAND_FILE_CREATE, path);
    create.file.mode = mode;
    create.file.writes = writes;
    return root_submit(create);
}

static void test_delay(void)
{
    begin();
    root.user = 0;
    root_submit((struct command){.type = COMMAND_SET_LOCK,
                                 .lock = LOCK_TABLE_ROOT,
                                 .set.attributes = ATTRIBUTE_DELAY,
                                 .set.delay_ms = 1000});
    const int64_t token = root_flock(root_open("f"), 1);
    root_submit((struct command){.type = COMMAND_LOSE, .token = (uint64_t)token});
    root_unlink("f");
    tap_equal(root_flock(root_open("f"), 2), -EWOULDBLOCK, "an unlink does not end a delay");
}

/* Files that are recreated while the unlinked file is still open */

static void end_orphans(void)
{
    while (lock_table_oldest_orphan(root.fixture->table))
        root_submit((struct command){.type = COMMAND_END_ORPHANS, .orphans.before_id = UINT64_MAX});
}

/* Makes a file, locks it through the handle 1, and removes it. */
static int64_t hold_removed(const char *path, uint64_t size)
{
    const int64_t inode = root_open(path);
    root_truncate(inode, size);
    root_flock(inode, 1);
    root_unlink(path);
    return inode;
}

static bool is_held(int64_t inode)
{
    return root_flock(inode, 98) == -EWOULDBLOCK;
}

static void test_recreated(const char *what, enum way way)
{
    char name[INODE_LOCK_NAME_BYTES], path[LIMIT_PATH_BYTES];
    begin();
    root_create("other");
    const int64_t old = hold_removed("f", LIMIT_LOCKFILE_BYTES + 1);
    tap_ok(take_name(way) >= 0 && root_find("f") != old && is_held(root_find("f")),
           "%s gives a new file the old lock", what);
    tap_equal(root_create("f"), -EEXIST, "O_EXCL fails after %s", what);
    root_unlink("other");
    root_unlink("f");
    end_orphans();
    tap_ok(is_held(root_open("f")), "the lock passes on again after %s", what);
    tap_equal(root_stat(old).size, LIMIT_LOCKFILE_BYTES + 1, "the holder keeps its content");
    tap_ok(text_equals(lock_table_shown_name(root.fixture->table,
                                             inode_lock_name((uint64_t)old, name), path),
                       "f"),
           "the claim is shown under the name");
    root_close(1);
    end_orphans();
    tap_ok(!root_stat(old).id && root_flock(root_find("f"), 2) > 0 && is_held(old),
           "the lock outlasts its first inode");
}

static void test_not_inherited(void)
{
    begin();
    root_flock(root_create("other"), 2);
    const int64_t old = hold_removed("f", 0);
    for (enum way way = BY_LINK; way <= BY_MKDIR; way++)
        tap_equal(take_name(way), -EEXIST, "way %d gives an empty, held file's name no other lock",
                  (int)way);
    root_write(old, "data");
    tap_equal(take_name(BY_RENAME), 0, "a locked file replaces removed data");
    root_close(1);
    tap_equal(root_flock(old, 1), -ESTALE, "the removed file cannot be locked again then");
}

static void test_idle_lock(void)
{
    begin();
    const int64_t old = lock_once("f");
    root_write(old, "text");
    root_unlink("f");
    const int64_t recreated = root_create("f");
    tap_ok(root_stat(old).size == 4 && root_flock(old, 1) > 0 && is_held(recreated),
           "an idle file keeps its content, and shares its lock with the recreated file");
    root_close(1);
    root_unlink("f");
    const int64_t hidden = open_with("f", 0600, true);
    tap_ok(root_flock(old, 1) == -ESTALE && root_flock(recreated, 1) == -ESTALE,
           "an idle lock does not pass to a more private file");
    root_unlink("f");
    root.user = 1001;
    root_open("f");
    tap_equal(root_flock(hidden, 1), -ESTALE, "an idle lock does not pass to another user");
}

static void test_long_chain(void)
{
    unsigned failures = 0;
    begin();
    const uint32_t before = root_counts().files;
    hold_removed("f", 1);
    for (uint64_t handle = 2; handle < 3 * (uint64_t)table_fixture_limits.files; handle++) {
        failures += root_lock(root_open("f"), handle, CLAIM_FLOCK, true) != 0;
        root_unlink("f");
        root_close(handle - 1);
    }
    tap_equal(failures, 0,
              "a lock that is never idle passes through more files than there is room for");
    tap_equal(root_counts().files - before, 1, "only the holder's file is counted");
}

static void test_recreated_private(void)
{
    begin();
    const int64_t old = hold_removed("f", 0);
    root.user = 1001;
    const int64_t recreated = open_with("f", 0600, true);
    tap_ok(root_stat(recreated).uid == 1001 && root_stat(recreated).mode == 0600 &&
               is_held(recreated),
           "a held lock passes to another user's private file");
    root.user = 1000;
    root_close(1);
    tap_equal(root_flock(old, 1), -ESTALE, "the first user cannot take that lock again");
    hold_removed("g", 0);
    tap_equal(root_link(recreated, "g"), -EEXIST,
              "a link does not get a user the lock of a private file");
}

static void test_recreated_as_lockfile(void)
{
    begin();
    const int64_t old = hold_removed("f.lock", 0);
    root.node = 2;
    root_create("f.lock");
    root_submit((struct command){
        .type = COMMAND_FILE_UNDO,
        .undo = {root.fixture->incarnations[2], table_fixture_seq(root.fixture, 2)}});
    tap_ok(!root_find("f.lock"), "an O_EXCL is undone although a predecessor is locked");
    const int64_t broken = root_create("f.lock");
    tap_ok(!root_break("f.lock") && root_find("f.lock") == broken && is_held(broken),
           "a held lock outlasts an undo and a break, which keeps the name");
    root_unlink("f.lock");
    tap_ok(is_held(root_create("f.lock")), "the lock passes to the next lockfile of that name");
    root_expire(2, UINT32_MAX - 1);
    root.node = 1;
    root_close(1);
    root_flock(old, 1);
    tap_ok(root_is_lockfile("f.lock"),
           "a lockfile stays one, and does not expire, while a predecessor is locked");
    root_close(1);
    root_expire(2, UINT32_MAX - 1);
    tap_ok(!root_find("f.lock") && root_flock(old, 1) == -ESTALE,
           "the lockfile expires afterwards, and its lock ends");
}

static void test_loss(void)
{
    begin();
    const int64_t old = hold_removed("f", 0);
    const int64_t recreated = root_open("f");
    root_submit((struct command){.type = COMMAND_LOSE, .token = (uint64_t)root_flock(old, 1)});
    tap_ok(root_stat(old).losses == 1 && root_stat(recreated).losses == 1,
           "a loss voids the writes in flight to the holder's file and to the recreated one");
}

/* Makes the claim of the handle 1 a manual one. */
static int64_t keep(int64_t inode, int64_t token)
{
    char name[INODE_LOCK_NAME_BYTES];
    return root_submit((struct command){.type = COMMAND_KEEP,
                                        .lock = LOCK_TABLE_ROOT,
                                        .name = inode_lock_name((uint64_t)inode, name),
                                        .handle = 1,
                                        .token = (uint64_t)token,
                                        .manual = {.holder = {"me", 2}, .duration_ms = 60000}});
}

static void test_keep_when_recreated(bool is_symlink)
{
    const char *path = is_symlink ? "symlink" : "f.lock";
    begin();
    const int64_t old = hold_removed(path, 1);
    root.user = 1001;
    if (is_symlink)
        root_symlink("target", path);
    else
        root_create(path);
    root.user = 1000;
    tap_equal(keep(old, root_flock(old, 1)), -ESTALE,
              "a removed file gives no manual claim on the new %s", path);
    root.user = 1001;
    tap_equal(root_unlink(path), 0, "the creator of %s can remove it", path);
}

static void test_keep(void)
{
    begin();
    struct command create = root_naming(COMMAND_FILE_CREATE, "f");
    create.file.mode = 01644;
    create.file.unnamed = true;
    const int64_t first = root_submit(create);
    const int64_t token = root_flock(first, 1);
    root.user = 1001;
    const int64_t second = root_submit(create);
    tap_ok(is_held(second) && lock_table_is_unnamed(root.fixture->table, (uint64_t)first),
           "two unnamed files stand for one name");
    root.user = 1000;
    keep(first, token);
    tap_ok(root_find("f") == first && is_held(second),
           "a manual claim gives the name to its own file");
}

/* Idle files */

static void test_idle_files(void)
{
    const unsigned most = table_fixture_limits.idle_files;
    begin();
    root_open("never locked");
    root_write(lock_once("filled"), "text");
    root_write(lock_once("emptied"), "text");
    root_truncate(root_find("emptied"), 0);
    root_flock(root_open("held"), 1);
    lock_once("files/below");
    root.user = 1001;
    lock_once("another user's");
    root.user = 1000;
    for (unsigned i = 0; i < most; i++)
        lock_once(numbered(i));
    const int64_t oldest = root_find(numbered(1));
    tap_ok(root_find(numbered(0)) && oldest, "a user keeps as many idle files as the limit says");
    lock_once(numbered(0));
    lock_once("one more");
    tap_ok(!root_find(numbered(1)) && root_find(numbered(0)) && root_find(numbered(2)),
           "a further file removes the least recently locked one, and no other");
    tap_ok(root_flock(oldest, 2) > 0 && root_flock(root_open(numbered(1)), 3) == -EWOULDBLOCK,
           "a file that was removed as idle remembers its name");
    for (unsigned i = most; i < 100; i++)
        lock_once(numbered(i));
    tap_ok(root_find("never locked") != 0, "a file that was never locked is not idle");
    tap_ok(root_find("filled") != 0, "a file with content is not idle");
    tap_ok(root_find("emptied") != 0, "a file that has had content is not idle");
    tap_ok(root_find("held") != 0, "a file that is held is not idle");
    tap_ok(root_find("files/below") != 0, "a file outside the root is not idle");
    tap_ok(root_find("another user's") != 0, "no user removes another one's idle files");
}

static void test_user_quota(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    unsigned failures = 0;
    unsigned number = 0;
    int64_t error;
    limits.idle_files = LIMIT_IDLE_FILES;
    root_begin(&limits);
    for (; number < 3 * limits.files; number++)
        failures += lock_once(numbered(number)) < 0;
    tap_equal(failures, 0, "idle files give way when the user's quota is full");
    while ((error = root_open(numbered(number))) > 0)
        number++;
    tap_equal(error, -EDQUOT, "files that were never locked fill the user's quota");
    root.user = 1001;
    tap_ok(lock_once("next") > 0, "the next user finds room");
}

static void test_million_names(void)
{
    enum { NAMES = 1000 * 1000 };
    unsigned failures = 0;
    root_begin(&node_limits_default.table);
    root.skips_snapshots = true;
    const uint32_t before = root_counts().files;
    for (unsigned i = 0; i < NAMES; i++)
        failures += lock_once(numbered(i)) < 0;
    tap_equal(failures, 0, "a million names are each locked once");
    tap_equal(root_counts().files - before, LIMIT_IDLE_FILES, "10,000 of a million files are left");
    tap_ok(root_find(numbered(NAMES - LIMIT_IDLE_FILES)) != 0,
           "the remaining files are the newest");
    tap_ok(table_fixture_restore(root.fixture),
           "a snapshot after a million names gives the same table");
}

/* A program that empties the root unlinks the names that it has read, and then reads on. */
static void test_listing(void)
{
    struct dentry_view name;
    begin();
    root_open("first");
    const uint64_t second = (uint64_t)root_open("second");
    lock_table_next_dentry(root.fixture->table, LOCK_TABLE_ROOT, 0, &name);
    root_unlink("first");
    tap_ok(lock_table_next_dentry(root.fixture->table, LOCK_TABLE_ROOT, name.id, &name) &&
               name.inode == second,
           "a listing continues after a flock file that was unlinked meanwhile");
}

static void test_backup(void)
{
    begin();
    root_mkdir("lock");
    root_write(root_open("data"), "text");
    lock_once("idle");
    root_flock(root_open("former"), 1);
    root_unlink("former");
    tap_ok(root_restore_backup(), "a backup of the root is restored");
    tap_ok(root_stat(root_find("data")).size == 4 && root_find("lock") && root_find("idle") &&
               root_stat(root_find("files")).type == FILE_DIRECTORY,
           "a backup has the files and the locks of the root");
    tap_ok(!root_find("former"), "a backup has no former names");
    tap_ok(lock_once("idle") > 0 &&
               lock_table_is_only_for_locking(root.fixture->table, (uint64_t)root_find("idle")),
           "a flock file is one again after a restoration");
}

int main(void)
{
    test_namespace();
    test_kinds();
    test_unlink_while_open();
    test_recreated("O_CREAT", BY_O_CREAT);
    test_recreated("O_EXCL", BY_O_EXCL);
    test_recreated("link", BY_LINK);
    test_recreated("symlink", BY_SYMLINK);
    test_recreated("rename", BY_RENAME);
    test_not_inherited();
    test_idle_lock();
    test_long_chain();
    test_recreated_private();
    test_recreated_as_lockfile();
    test_loss();
    test_keep();
    test_keep_when_recreated(true);
    test_keep_when_recreated(false);
    test_delay();
    test_idle_files();
    test_user_quota();
    test_million_names();
    test_listing();
    test_backup();
    tap_equal(root_wrong_snapshots, 0, "a snapshot after any of the commands gives the same table");
    root_end();
    return tap_done();
}
