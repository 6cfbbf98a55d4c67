/*
 * Tests lockfiles in the lock table (rule C21): which files are lockfiles, when they expire, and
 * who may not change them.
 */
#include <errno.h>
#include <string.h>

#include "fs/state/sessions.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/tap.h"

enum { LIFETIME_MS = ROOT_TTL_MS + LIMIT_LOCKFILE_GRACE_MS, OTHER_BOOT = 9 };

static void begin(void)
{
    root_begin(&table_fixture_limits);
}

static uint32_t count_lockfiles(void)
{
    struct lockfile_view view = {.id = 0};
    uint32_t count = 0;
    while (lock_table_next_lockfile(root.fixture->table, 0, view.id, &view))
        count++;
    return count;
}

static int64_t create_with(const char *path, const char *content)
{
    const int64_t inode = root_create(path);
    root_write(inode, content);
    return inode;
}

static uint32_t count_sessions(void)
{
    struct session_view session;
    uint32_t count = 0;
    for (uint32_t cursor = 0; lock_table_walk_sessions(root.fixture->table, &cursor, &session);)
        count++;
    return count;
}

/* Which names are lockfiles */

static void test_names(void)
{
    static const char *const locks[] = {"a.lock", "a.LOCK", "a.lck",      "a.Lck",
                                        "a.pid",  ".lock",  "LCK..ttyS0", "files/a.PID"};
    static const char *const others[] = {"lock", "alock", "a.locks", "a.lock.1", "a.pid~", "LCK.x"};
    begin();
    for (size_t i = 0; i < sizeof locks / sizeof *locks; i++)
        tap_ok(root_create(locks[i]) > 0 && root_is_lockfile(locks[i]),
               "O_EXCL of %s makes a lockfile", locks[i]);
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        tap_ok(root_create(others[i]) > 0 && !root_is_lockfile(others[i]),
               "O_EXCL of %s makes an ordinary file", others[i]);
    tap_ok(count_lockfiles() == 8 && !root_counts().claims && !root_counts().token,
           "lockfiles are counted, and are no claims");
}

static void test_ways(void)
{
    static struct lockfile_view view;
    begin();
    tap_ok(root_link(root_create("temporary"), "link.lock") > 0 && root_is_lockfile("link.lock") &&
               !root_is_lockfile("temporary"),
           "link makes a lockfile of the new name only");
    tap_ok(root_symlink("host", "symlink.lock") > 0 && root_is_lockfile("symlink.lock"),
           "symlink makes a lockfile");
    tap_ok(root_mkdir("files/d.lock") > 0 && root_is_lockfile("files/d.lock"),
           "mkdir outside the root makes a lockfile");
    tap_ok(root_mkdir("d.lock") > 0 && !root_is_lockfile("d.lock"),
           "mkdir in the root makes no lockfile");
    tap_ok(root_open("open.lock") > 0 && !root_is_lockfile("open.lock"),
           "O_CREAT without O_EXCL makes no lockfile");
    tap_ok(!root_rename("temporary", "moved.lock") && !root_is_lockfile("moved.lock"),
           "rename makes no lockfile");
    tap_ok(lock_table_next_lockfile(root.fixture->table, 0, 0, &view) && view.node == 1 &&
               view.uid == root.user && view.process.pid == 42 && view.stamp_ms == root.now_ms &&
               strcmp(view.process.comm, "program") == 0,
           "a lockfile records its creator and time");
    root.node = 2;
    tap_equal(root_create("link.lock"), -EEXIST, "another node cannot make a lockfile that exists");
    root.node = 1;
    tap_ok(!root_unlink("link.lock") && !root_unlink("symlink.lock") &&
               !root_rmdir("files/d.lock") && !count_lockfiles(),
           "a lockfile ends when its creator removes it");
    root_create("undone.lock");
    root_submit((struct command){.type = COMMAND_FILE_UNDO,
                                 .undo.incarnation = root.fixture->incarnations[1],
                                 .undo.seq = table_fixture_seq(root.fixture, 1)});
    tap_ok(!root_find("undone.lock") && !count_lockfiles(), "a lockfile can be undone");
}

/* Ordinary for good */

static void check_stays(const char *path, const char *why)
{
    root_expire(1, UINT32_MAX);
    tap_ok(root_find(path) && !root_is_lockfile(path), "a lockfile outlasts its machine %s", why);
}

static void test_files_become_ordinary(void)
{
    begin();
    root_flock(root_create("flock.lock"), 1);
    root_close(1);
    check_stays("flock.lock", "after a flock");
    root_lock(root_create("files/fcntl.lock"), 1, CLAIM_FCNTL, false);
    check_stays("files/fcntl.lock", "after an fcntl lock");
    const int64_t linked = root_create("temporary");
    root_flock(linked, 2);
    root_link(linked, "linked.lock");
    check_stays("linked.lock", "if it is a link to a locked file");

    const int64_t large = root_create("large.lock");
    root_truncate(large, LIMIT_LOCKFILE_BYTES);
    tap_ok(root_is_lockfile("large.lock"), "a lockfile may have 1 KiB");
    root_truncate(large, LIMIT_LOCKFILE_BYTES + 1);
    root_truncate(large, 0);
    check_stays("large.lock", "if it has ever been larger");

    root_create("from.lock");
    root_rename("from.lock", "to.lock");
    check_stays("to.lock", "after a rename");
    root_create("replaced.lock");
    root_rename("to.lock", "replaced.lock");
    check_stays("replaced.lock", "after a rename has replaced it");

    root_flock(root_open("mailbox"), 3);
    root_create("mailbox.lock");
    tap_ok(root_is_lockfile("mailbox.lock"), "a dotlock beside a locked file is a lockfile");
}

static void test_directories_become_ordinary(void)
{
    begin();
    root_mkdir("files/a.lock");
    root_flock(root_open("files/a.lock/f"), 1);
    check_stays("files/a.lock", "if a file in it was locked");
    root_mkdir("files/b.lock");
    root_truncate(root_open("files/b.lock/f"), LIMIT_LOCKFILE_BYTES + 1);
    check_stays("files/b.lock", "if a file in it is large");
    root_mkdir("files/c.lock");
    root_mkdir("files/c.lock/d");
    check_stays("files/c.lock", "if it has a subdirectory");
    root_mkdir("files/e.lock");
    root_open("files/e.lock/f");
    root_rename("files/b.lock/f", "files/e.lock/f");
    check_stays("files/e.lock", "if a large file has replaced one in it");
    root_mkdir("files/f.lock");
    root.node = 2;
    root_open("files/f.lock/f");
    check_stays("files/f.lock", "if another node has made a name in it");
}

/* Expiry */

static void test_expiry(void)
{
    begin();
    const int64_t inode = create_with("a.pid", "42\n");
    root_create("data");
    root.node = 2;
    root_create("other.lock");
    root_expire(1, LIFETIME_MS - 1);
    tap_ok(root_find("a.pid") == inode, "a lockfile stays until the TTL and 15 seconds are over");
    root_expire(1, LIFETIME_MS);
    const struct effect *effect = table_fixture_effect(root.fixture, EFFECT_LOCKFILE_REMOVED);
    tap_ok(!root_find("a.pid"), "a lockfile goes after the TTL and 15 seconds");
    tap_ok(effect && effect->cause == CAUSE_EXPIRED && effect->node == 1 &&
               root.fixture->effects_count == 1,
           "an effect reports the expiry");
    tap_ok(root_find("data") && root_find("other.lock"),
           "ordinary files and the lockfiles of other nodes stay");
    tap_equal(root_flock(inode, 1), -ESTALE, "an expired lockfile cannot be locked");
    tap_equal(root_write(inode, "x"), -ESTALE, "an expired lockfile cannot be written");
    tap_ok(root_create("a.pid") > inode, "another node can make an expired lockfile anew");
}

static void test_expiry_of_several_names(void)
{
    begin();
    const int64_t linked = create_with("temporary", "42");
    root_link(linked, "a.lock");
    root_link(linked, "b.lock");
    const int64_t directory = root_mkdir("files/d.lock");
    const int64_t within = root_open("files/d.lock/owner");
    root_create("files/d.lock/inner.pid");
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find("a.lock") && !root_find("b.lock") &&
               root_stat(root_find("temporary")).size == 2,
           "the ordinary name of a lockfile stays, with the content");
    tap_equal(root_flock(linked, 1), -ESTALE, "a linked lockfile cannot be locked by its old id");
    tap_ok(!root_find("files/d.lock") && !count_lockfiles() && !root_stat(directory).id,
           "a directory expires with the files in it");
    tap_ok(!root_stat(within).id, "a file in an expired directory gets a new id");
}

static void set_on_files(struct command command)
{
    command.type = COMMAND_SET_LOCK;
    command.lock = (uint64_t)root_find("files");
    root.user = 0;
    root_submit(command);
}

static uint32_t lifetime_ms(void)
{
    struct lockfile_survey survey = {.cursor = 0};
    struct session_view view;
    uint32_t cursor = 0;
    lock_table_survey_lockfiles(root.fixture->table, &survey);
    while (lock_table_walk_sessions(root.fixture->table, &cursor, &view))
        if (view.node == 1 && view.current)
            return survey.lifetimes_ms[cursor];
    return 0;
}

static void test_lifetimes(void)
{
    begin();
    root_create("a.lock");
    root_create("files/b.lock");
    set_on_files((struct command){.set.attributes = ATTRIBUTE_TTL, .set.ttl_ms = 60000});
    tap_equal(lifetime_ms(), LIFETIME_MS, "the leader gets the shortest lifetime");
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find("a.lock") && root_find("files/b.lock"), "each directory's TTL counts");
    set_on_files((struct command){.set.attributes = ATTRIBUTE_DELAY, .set.delay_ms = 1});
    tap_equal(lifetime_ms(), 75000, "a short delay does not shorten the 15 seconds");
    set_on_files((struct command){.set.attributes = ATTRIBUTE_DELAY, .set.delay_ms = 40000});
    root_expire(1, 99999);
    tap_ok(root_find("files/b.lock") != 0, "a longer delay takes the place of the 15 seconds");
    root_expire(1, 100000);
    tap_ok(!root_find("files/b.lock"), "a lockfile goes after the TTL and that delay");
}

static struct command expiry_of_node_1(enum command_type type)
{
    return (struct command){.type = type,
                            .session.node = 1,
                            .session.incarnation = root.fixture->incarnations[1],
                            .session.silent_ms = LIFETIME_MS};
}

/* `command` is an INCARNATION without its numbers. */
static void test_same_boot(const char *what, struct command command)
{
    begin();
    root_create("a.lock");
    root_flock(root_open("f"), 1);
    const struct command late = expiry_of_node_1(COMMAND_EXPIRE_LOCKFILES);
    command.type = COMMAND_INCARNATION;
    command.node = command.start.boot_id[0] = command.start.boot_id[1] = 1;
    command.start.replaces = root.fixture->incarnations[1];
    command.incarnation = ++root.fixture->incarnations[1];
    table_fixture_apply(root.fixture, &command);
    root_submit(late);
    tap_ok(root_is_lockfile("a.lock"), "a late expiry is void after %s", what);
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find("a.lock"), "the new session has the lockfile after %s", what);
}

static void test_expired_session(void)
{
    begin();
    root_create("a.lock");
    tap_ok(!root_submit(expiry_of_node_1(COMMAND_EXPIRE_SESSION)) && root_is_lockfile("a.lock"),
           "a lockfile outlasts the lease of its node");
    table_fixture_start(root.fixture, 1, 1);
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find("a.lock"), "the session after an expired one has its lockfiles");
}

static void test_reboot(void)
{
    begin();
    create_with("old.pid", "42");
    const struct command expiry = expiry_of_node_1(COMMAND_EXPIRE_LOCKFILES);
    table_fixture_start(root.fixture, 1, OTHER_BOOT);
    root_create("new.lock");
    tap_ok(root_is_lockfile("old.pid") && count_sessions() == ROOT_NODES + 1,
           "a lockfile stays with the session of its boot");
    root_submit(expiry);
    tap_ok(!root_find("old.pid") && root_find("new.lock"), "only the old boot's lockfiles expire");
    tap_equal(count_sessions(), ROOT_NODES, "the old session ends with its last lockfile");
    tap_equal(root_submit(expiry), -ESTALE, "an expiry of a session that has ended is void");

    table_fixture_start(root.fixture, 1, OTHER_BOOT + 1);
    tap_ok(!root_unlink("new.lock") && count_sessions() == ROOT_NODES,
           "an old session ends, too, when a program removes its last lockfile");
}

/* The expired session is no longer the current one, and stays only for its lockfile. */
static void test_reboot_after_expiry(void)
{
    begin();
    root_create("old.lock");
    root_submit(expiry_of_node_1(COMMAND_EXPIRE_SESSION));
    table_fixture_start(root.fixture, 1, OTHER_BOOT);
    const unsigned wrong_before = root_wrong_snapshots;
    root_create("data");
    tap_ok(root_wrong_snapshots == wrong_before && root_is_lockfile("old.lock") &&
               count_sessions() == ROOT_NODES + 1,
           "a snapshot restores the expired session of an earlier boot with its lockfile");
}

static void test_too_many_boots(void)
{
    char name[16];
    int error = 0;
    begin();
    for (uint8_t boot = OTHER_BOOT; !error && boot < 100; boot++) {
        snprintf(name, sizeof name, "%u.lock", boot);
        root_create(name);
        error = table_fixture_start(root.fixture, 1, boot);
    }
    tap_equal(error, -EAGAIN, "a boot waits if those before it have filled the table of sessions");
    root_expire(1, LIFETIME_MS);
    tap_equal(table_fixture_start(root.fixture, 1, 100), 0,
              "a boot begins when lockfiles have gone");
}

/* Protection */

static bool is_protected(const char *path)
{
    root.node = 2;
    const int64_t error = root_unlink(path);
    root.node = 1;
    return error == -EBUSY;
}

static void test_what_is_protected(void)
{
    begin();
    create_with("plain.pid", "42\n");
    create_with("LCK..tty", "        42\n");
    create_with("host.lock", "host:42");
    create_with("ordinary", "42");
    root_symlink("42@host", "number.lock");
    root_symlink("host@42", "host.lck");
    root_create("empty.lock");
    tap_ok(is_protected("plain.pid"), "a lockfile that begins with a digit is protected");
    tap_ok(is_protected("LCK..tty"), "a lockfile with blanks before a digit is protected");
    tap_ok(is_protected("number.lock"), "a symlink whose target begins with a digit is protected");
    tap_ok(!is_protected("host.lock") && !is_protected("host.lck"),
           "another node can remove a lockfile that begins with a letter");
    tap_ok(!is_protected("ordinary"), "another node can remove an ordinary file with a number");
    root.now_ms -= 1000;
    tap_ok(is_protected("empty.lock"), "an empty lockfile is protected if the clock has gone back");
    root.now_ms += 1000 + LIMIT_LOCKFILE_EMPTY_MS - 1;
    tap_ok(is_protected("empty.lock"), "an empty lockfile is protected for five seconds");
    root.now_ms++;
    tap_ok(!is_protected("empty.lock"), "an empty lockfile is not protected after five seconds");
    tap_ok(is_protected("plain.pid"), "a lockfile with a number is protected at any age");
}

static void test_what_is_refused(void)
{
    begin();
    const int64_t inode = create_with("a.pid", "42");
    const int64_t empty = root_create("empty.pid");
    struct command truncating = root_naming(COMMAND_FILE_CREATE, "a.pid");
    truncating.file.truncates = true;
    root.node = 2;
    root_create("other");
    tap_equal(root_rename("a.pid", "b"), -EBUSY, "another node cannot rename a protected lockfile");
    tap_equal(root_rename("other", "a.pid"), -EBUSY,
              "another node cannot replace a protected lockfile");
    tap_equal(root_write(inode, "7"), -EBUSY, "another node cannot write to a protected lockfile");
    tap_equal(root_truncate(inode, 0), -EBUSY, "another node cannot truncate a protected lockfile");
    tap_equal(root_submit(truncating), -EBUSY,
              "another node cannot open a protected lockfile with O_TRUNC");
    tap_equal(root_submit((struct command){.type = COMMAND_FILE_SETATTR,
                                           .inode = (uint64_t)inode,
                                           .file.set.attributes = ATTRIBUTE_MTIME}),
              -EBUSY, "another node cannot set the time of a protected lockfile");
    tap_equal(root_open("a.pid"), inode, "another node can open a protected lockfile");
    tap_equal(root_truncate(empty, 0), 0, "another node can truncate an empty lockfile");
    tap_equal(root_write(empty, "7"), -EBUSY, "another node cannot fill an empty lockfile");
    root.node = 1;
    root.pid_namespace = (struct pid_namespace){.pid = 7, .start = 70};
    tap_equal(root_unlink("a.pid"), -EBUSY,
              "another pid namespace cannot remove a protected lockfile");
    create_with("container.pid", "1");
    root.pid_namespace.start++;
    tap_equal(root_unlink("container.pid"), -EBUSY, "a namespace is known by its start, too");
    root.pid_namespace.start--;
    tap_equal(root_unlink("container.pid"), 0, "the creator's namespace can remove a lockfile");
    root.node = 2;
    tap_ok(root_flock(inode, 1) > 0, "another node can lock a protected lockfile");
    tap_equal(root_unlink("a.pid"), -EBUSY, "a lockfile stays protected from a node that locks it");
}

static void test_protected_directories(void)
{
    begin();
    root_mkdir("files/empty.lock");
    root_mkdir("files/pid.lock");
    const int64_t pid = create_with("files/pid.lock/pid", "42");
    root_mkdir("files/host.lock");
    create_with("files/host.lock/owner", "host");
    root.node = 2;
    tap_equal(root_rmdir("files/empty.lock"), -EBUSY, "a new, empty directory is protected");
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    tap_equal(root_rmdir("files/empty.lock"), 0, "an old, empty directory is not protected");
    tap_equal(root_unlink("files/pid.lock/pid"), -EBUSY, "a number in a directory is protected");
    tap_equal(root_truncate(pid, 0), -EBUSY, "a number in a directory cannot be truncated");
    tap_equal(root_rename("files/pid.lock", "files/stale"), -EBUSY,
              "a directory with a number cannot be renamed");
    tap_ok(!root_unlink("files/host.lock/owner") && !root_rmdir("files/host.lock"),
           "a directory without a number can be taken over");
}

/* Operators */

static void test_break(void)
{
    begin();
    const int64_t inode = create_with("a.pid", "42");
    root_create("ordinary");
    root_mkdir("files/d.lock");
    create_with("files/d.lock/pid", "42");
    root.node = 2;
    tap_equal(root_break("ordinary"), -ENODATA, "an ordinary file cannot be broken");
    root.user = 1001;
    tap_equal(root_break("a.pid"), -EPERM, "another user cannot break a lockfile");
    root.user = 1000;
    tap_equal(root_break("a.pid"), 0, "the owner can break a lockfile from another node");
    const struct effect *effect = table_fixture_effect(root.fixture, EFFECT_LOCKFILE_REMOVED);
    tap_ok(effect && effect->cause == CAUSE_FORCED && effect->node == 1 && !root_find("a.pid"),
           "an effect reports that a lockfile was broken");
    tap_equal(root_flock(inode, 1), -ESTALE, "a broken lockfile cannot be locked");
    root.user = 0;
    tap_ok(!root_break("files/d.lock") && !root_find("files/d.lock"),
           "root can break a directory with files in it");
}

static void test_backup(void)
{
    begin();
    root_link(create_with("first.lock", "42"), "second");
    root_link(root_create("temporary"), "link.lock");
    root_flock(root_create("locked.lock"), 1);
    root_mkdir("files/d.lock");
    root_open("files/d.lock/pid");
    root_open("files/data");
    tap_ok(root_restore_backup(), "a backup of a table with lockfiles is restored");
    tap_ok(!root_find("first.lock") && !root_find("link.lock") && !root_find("files/d.lock") &&
               !count_lockfiles(),
           "a backup leaves lockfiles out, and the files in them");
    tap_ok(root_stat(root_find("second")).size == 2 && root_find("temporary") &&
               root_find("locked.lock") && root_find("files/data"),
           "a backup has the ordinary names, also those of a lockfile's inode");
}

static void test_reader(const char *lockfile, const char *locked)
{
    begin();
    root_mkdir("files/d.lock");
    const int64_t inode = root_create(locked);
    root.node = 2;
    root.only_reads = true;
    root_flock(inode, 1);
    root_lock(inode, 2, CLAIM_FLOCK, true);
    root_close(1);
    root_expire(1, LIFETIME_MS);
    tap_ok(root_is_lockfile(lockfile) && root_find(locked) == inode,
           "%s stays while a reader has locked it", locked);
    tap_equal(lifetime_ms(), UINT32_MAX, "no expiry is due meanwhile");
    root_close(2);
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find(lockfile) && root_flock(inode, 3) == -ESTALE,
           "%s expires when the readers have gone", lockfile);
}

static void test_what_readers_leave(void)
{
    begin();
    const int64_t empty = root_open("empty");
    const int64_t small = root_open("small");
    root_write(small, "data");
    root.only_reads = true;
    root_flock(empty, 1);
    root_close(1);
    tap_ok(!lock_table_is_only_for_locking(root.fixture->table, (uint64_t)empty),
           "a reader does not make a file one that is removed when it is idle");
    root_flock(small, 1);
    root_unlink("small");
    tap_equal(root_flock(root_open("small"), 5), -EWOULDBLOCK,
              "a reader's lock outlasts the removal of a flock file");
}

int main(void)
{
    test_reader("a.lock", "a.lock");
    test_reader("files/d.lock", "files/d.lock/pid");
    test_what_readers_leave();
    test_names();
    test_ways();
    test_files_become_ordinary();
    test_directories_become_ordinary();
    test_expiry();
    test_expiry_of_several_names();
    test_lifetimes();
    test_same_boot("a restart", (struct command){.start.file_device = 8, .start.file_inode = 101});
    test_same_boot("a restart that proves nothing", (struct command){0});
    test_same_boot("a lapse of the lease", (struct command){.start.lapsed = true});
    test_expired_session();
    test_reboot();
    test_reboot_after_expiry();
    test_too_many_boots();
    test_what_is_protected();
    test_what_is_refused();
    test_protected_directories();
    test_break();
    test_backup();
    tap_equal(root_wrong_snapshots, 0, "a snapshot after any of the commands gives the same table");
    root_end();
    return tap_done();
}
