/*
 * Tests how the lock table tracks the holders of lockfiles (rule C21). It covers lockfiles with a
 * PID, data files that are only named like lockfiles, files that are set aside instead of removed,
 * and the lockfiles that replace lost ones.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/state/files/lockfile_holders.h"
#include "fs/state/files/pid_files.h"
#include "fs/state/quotas.h"
#include "fs/state/sessions.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { LIFETIME_MS = ROOT_TTL_MS + LIMIT_LOCKFILE_GRACE_MS, FILES = 1024 };

static void be(uint64_t node, uint32_t pid)
{
    root.node = node;
    root.holder = (struct holder_verdict){.processes = {{pid, pid}}};
}

static void begin(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.files = FILES;
    limits.batch = 16;
    root_begin(&limits);
    be(1, 7);
}

/* Writes `text` to the file. The write identifies the holder if it has the caller's PID. */
static int64_t write_text(int64_t inode, const char *text)
{
    const uint32_t pid = root.holder.processes[0].pid;
    root.holder.number = lockfile_find_pid(span_of(text), PID_IN_TEXT, 0).number == pid ? pid : 0;
    const int64_t error = root_write(inode, text);
    root.holder.number = 0;
    return error;
}

static int64_t make(const char *path, const char *text)
{
    const int64_t inode = root_create(path);
    write_text(inode, text);
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    return inode;
}

static void report(uint64_t id)
{
    root_submit((struct command){.type = COMMAND_HOLDER_ENDED, .holder_end.id = id});
}

/* The caller's node reports the end of all holders, also of those of other nodes. */
static void end_holders(void)
{
    for (uint64_t id = 0; (id = lock_table_next_holder(root.fixture->table, id));)
        report(id);
}

static uint64_t count_holders(void)
{
    return lock_table_used(root.fixture->table, POOL_HOLDERS);
}

/* The first inode in `files` that was set aside; 0: none. */
static int64_t find_set_aside(void)
{
    struct dentry_view name = {.id = 0};
    while (
        lock_table_next_dentry(root.fixture->table, (uint64_t)root_find("files"), name.id, &name))
        if (name.name_len > 6 && memcmp(name.name, ".lost-", 6) == 0)
            return (int64_t)name.inode;
    return 0;
}

static const char *numbered(const char *before, uint64_t number, const char *after)
{
    static char path[64];
    snprintf(path, sizeof path, "%s%llu%s", before, (unsigned long long)number, after);
    return path;
}

static void test_first_words(void)
{
    static const char *const pid_texts[] = {"7",      "7\n",    "         7\n", "7 host",
                                            "7@host", "7:1700", "7.host",       "007"};
    static const char *const others[] = {"",   "0\n", "7a3f",  "7.1",     "7-12-28",
                                         "-7", "\n7", "pid 7", "4194305", "4294967303"};
    for (size_t i = 0; i < sizeof pid_texts / sizeof *pid_texts; i++)
        tap_equal(lockfile_find_pid(span_of(pid_texts[i]), PID_FIRST_WORD, 0).number, 7,
                  "text %zu names the PID 7", i);
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        tap_equal(lockfile_find_pid(span_of(others[i]), PID_FIRST_WORD, 0).number, 0,
                  "text %zu names no process", i);
}

enum fate { REMOVED, SET_ASIDE, STAYS };

static void check_expiry(enum fate fate, const char *what)
{
    static const char *const words[] = {"is removed", "is set aside", "stays"};
    const int64_t inode = root_find("files/x.lock");
    const uint32_t size = root_stat(inode).size;
    root_expire(1, LIFETIME_MS);
    const int64_t kept = fate == STAYS ? root_find("files/x.lock") : find_set_aside();
    tap_ok(inode && !kept == (fate == REMOVED) && (!kept || root_stat(kept).size == size) &&
               !root_find("files/x.lock") == (fate != STAYS) &&
               !root_stat(inode).id == (fate != STAYS) &&
               !lock_table_held_by(root.fixture->table, 1).all,
           "when its machine is gone, %s %s", what, words[fate]);
}

static void test_contents(void)
{
    static const struct {
        const char *text;
        enum fate with_holder;
        enum fate without;
        const char *what;
    } rows[] = {
        {"", REMOVED, STAYS, "an empty file"},
        {"7\n", REMOVED, REMOVED, "a file with a PID"},
        {"7\n/var/lib\n", REMOVED, REMOVED, "a file with a PID and a second line"},
        {"8\n", SET_ASIDE, STAYS, "a file with another number"},
        {"one line\n\n", SET_ASIDE, STAYS, "a file of one line"},
        {"host: a\nPid: 7\n", REMOVED, REMOVED, "a description of its holder"},
        {"host: a\nPid: 8\n", STAYS, STAYS, "a description of another process"},
        {"name = \"pid\"\nrapid = 1", STAYS, STAYS, "a document"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        for (int manner = 0; manner < 4; manner++) {
            const bool in_directory = manner & 1;
            const bool ends = manner & 2;
            tap_note("in a directory: %d, its holder has ended: %d", in_directory, ends);
            begin();
            if (in_directory)
                root_mkdir("files/x.lock");
            make(in_directory ? "files/x.lock/file" : "files/x.lock", rows[i].text);
            if (ends)
                end_holders();
            check_expiry(ends ? rows[i].without : rows[i].with_holder, rows[i].what);
            end_holders();
            tap_equal(count_holders(), 0, "no record outlasts both its lockfile and its holder");
        }
}

static void test_symbolic_links(void)
{
    static const char *const links[] = {"db1",         "./d/../db1", "../db2", "/locks/files/db1",
                                        "/etc/passwd", "new.lock"};
    static const char *const locks[] = {"me@host.8", "host/effffffc:8", "/proc/8",
                                        "/locks/files/host.8"};
    const size_t count = sizeof links / sizeof *links;
    for (size_t i = 0; i < count + sizeof locks / sizeof *locks; i++) {
        const char *target = i < count ? links[i] : locks[i - count];
        begin();
        root_symlink(target, "files/x.lock");
        root_mkdir("files/d");
        root_open("files/db1");
        check_expiry(i < count ? STAYS : SET_ASIDE, target);
    }
}

static void test_protection(void)
{
    begin();
    const int64_t inode = make("signed.lock", "7\n");
    make("zero.lock", "0\n");
    make("rewritten.lock", "7\n");
    root_truncate(root_find("rewritten.lock"), 0);
    root_create("young.lock");
    be(2, 8);
    end_holders();
    tap_equal(root_unlink("signed.lock"), -EBUSY, "no other node can report the end of a holder");
    tap_equal(root_unlink("rewritten.lock"), -EBUSY,
              "a file with a PID that is emptied stays protected");
    tap_equal(root_unlink("young.lock"), -EBUSY, "a young, empty file is protected");
    tap_equal(root_unlink("zero.lock"), 0, "a number that names no holder protects nothing");
    be(1, 9);
    const uint64_t first = lock_table_next_holder(root.fixture->table, 0);
    end_holders();
    write_text(inode, "9\n");
    report(first);
    be(2, 8);
    tap_equal(root_unlink("rewritten.lock"), 0, "the protection ends with the holder");
    tap_equal(root_unlink("signed.lock"), -EBUSY,
              "a late report does not end the next holder's lockfile");
    be(1, 9);
    end_holders();
    be(2, 8);
    tap_ok(!write_text(inode, "8\n") && !root_is_lockfile("signed.lock"),
           "a lockfile that another machine has taken over does not go with the first one");
}

static void test_successor(int how, const char *text)
{
    tap_note("loss %d", how);
    begin();
    root_mkdir("files/d");
    make("files/d/x.lock", "mine");
    root_open("files/other");
    be(2, 8);
    tap_ok(!(how == 0   ? root_expire(1, LIFETIME_MS)
             : how == 1 ? root_break("files/d/x.lock")
             : how == 2 ? root_unlink("files/d/x.lock")
                        : root_rename("files/d/x.lock", "files/stale")),
           "a lockfile is taken away");
    root_rename("files/d", "files/old");
    root_mkdir("files/d");
    const int64_t next = make("files/d/x.lock", text);
    be(1, 7);
    tap_ok(root_unlink("files/d/x.lock") == -ESTALE &&
               root_rename("files/d/x.lock", "files/x") == -ESTALE &&
               root_rename("files/other", "files/d/x.lock") == -ESTALE &&
               root_write(next, "a") == -ESTALE && root_truncate(next, 0) == -ESTALE,
           "the loser's machine cannot change the successor");
    tap_ok(root_create("files/d/x.lock") == -EEXIST && root_open("files/d/x.lock") == next,
           "the loser can try the lock, and open it");
    root.node = 1 + (uint64_t)how % 2;
    end_holders();
    root.node = 1;
    tap_equal(root_unlink("files/d/x.lock"), 0,
              "the successor can be removed when either holder has ended");
}

static void test_young_successor(void)
{
    begin();
    make("x.lock", "");
    root_expire(1, LIFETIME_MS);
    be(2, 8);
    const int64_t next = root_create("x.lock");
    be(1, 7);
    tap_equal(root_truncate(next, 0), -ESTALE,
              "a loser cannot renew an empty successor by O_TRUNC");
}

static void test_successor_directory(void)
{
    begin();
    root_mkdir("files/x.lock");
    root_expire(1, LIFETIME_MS);
    be(2, 8);
    root_mkdir("files/x.lock");
    make("files/x.lock/owner", "b");
    be(1, 7);
    tap_ok(root_unlink("files/x.lock/owner") == -ESTALE && root_open("files/x.lock/pid") == -ESTALE,
           "a loser changes nothing in the next holder's directory");
    root_break("files/x.lock");
    root_mkdir("files/x.lock");
    root_rmdir("files/x.lock");
    tap_equal(count_holders(), 1, "a process that has held the name again is no loser");
}

static void test_successor_with_two_names(void)
{
    begin();
    make("a.lock", "");
    make("b.lock", "");
    root_expire(1, LIFETIME_MS);
    be(1, 9);
    const int64_t file = make("a.lock", "");
    be(2, 8);
    root_link(file, "b.lock");
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    be(1, 7);
    tap_equal(root_write(file, "a"), -ESTALE,
              "a loss to a neighbour does not hide a loss to another machine");
}

static void test_joining_anew(void)
{
    begin();
    root_submit((struct command){.type = COMMAND_MEMBER, .member = {.id = 1, .identity = 1}});
    root_add_learner(2, "");
    root_add_learner(3, "");
    be(3, 8);
    make("x.lock", "");
    root_expire(3, LIFETIME_MS);
    be(1, 7);
    make("x.lock", "");
    root_submit((struct command){.type = COMMAND_LEAVE, .member.id = 3});
    root_submit((struct command){.type = COMMAND_LEFT, .member.id = 3});
    root_add_learner(4, "");
    table_fixture_start(root.fixture, 4, 3);
    be(4, 8);
    tap_equal(root_unlink("x.lock"), -ESTALE, "a machine that joins anew is still the loser");
}

static void test_converted_after_reboot(void)
{
    begin();
    const int64_t file = make("a.lock", "web1");
    table_fixture_start(root.fixture, 1, 9);
    write_text(file, "web2");
    tap_ok(!root_is_lockfile("a.lock") && !count_holders(),
           "a holder of an earlier boot is forgotten when its lockfile becomes ordinary");
}

static void test_hard_links(void)
{
    begin();
    root_link(make("files/temporary", ""), "files/x.lock");
    check_expiry(REMOVED, "a link to a temporary file");
    for (int restores = 0; restores < 2; restores++) {
        begin();
        const int64_t inode = make("files/new.lock", "");
        end_holders();
        root_link(inode, "files/x.lock");
        if (restores)
            tap_ok(root_restore_backup() && root_find("files/x.lock"), "a backup has an alias");
        else
            check_expiry(STAYS, "an alias of an ordinary file");
    }
}

static void test_backup(void)
{
    begin();
    root_mkdir("files/d.lock");
    make("files/d.lock/file", "a\nb\n");
    make("Cargo.lock", "a\nb\n");
    make("job.lock", "7\n");
    tap_ok(root_restore_backup() && root_find("files/d.lock/file") && root_find("Cargo.lock") &&
               !root_find("job.lock"),
           "a backup has the documents of a living program, and not its lockfiles");
}

/* Makes lockfiles until that fails, and returns the error. */
static int64_t fill(uint32_t user, const char *text)
{
    static uint64_t count;
    int64_t result;
    root.user = user;
    while ((result = make(numbered("files/", ++count, ".lock"), text)) > 0)
        continue;
    return result;
}

static void test_limit(void)
{
    begin();
    root.skips_snapshots = true;
    const uint64_t capacity = lock_table_capacity(root.fixture->table, POOL_HOLDERS);
    tap_ok(fill(1000, "") == -EDQUOT && count_holders() < capacity / 2,
           "a user has a quota of holders");
    tap_ok(fill(0, "") == -ENOSPC && count_holders() == capacity, "root reaches the limit");
    while (lock_table_held_by(root.fixture->table, 1).lockfiles)
        root_expire(1, LIFETIME_MS);
    const uint32_t losers = lock_table_used_by(root.fixture->table, 1000, POOL_HOLDERS);
    be(2, 8);
    fill(0, "");
    tap_equal(lock_table_held_by(root.fixture->table, 2).lockfiles, capacity - losers,
              "the losers of a user give way to that user's new lockfiles, and to nobody else's");
}

static void begin_fenced(void)
{
    begin();
    root_submit((struct command){.type = COMMAND_SET_FENCE, .cluster.fence = FENCE_ALL});
}

static void test_fenced_losers_stay(void)
{
    begin_fenced();
    root.skips_snapshots = true;
    fill(1000, "");
    while (lock_table_held_by(root.fixture->table, 1).lockfiles)
        root_expire(1, LIFETIME_MS);
    be(2, 8);
    tap_equal(root_create("job.lock"), -EDQUOT,
              "a loser that is yet to be killed does not give way");
    be(1, 7);
    end_holders();
    tap_ok(root_create("job.lock") > 0, "the end of fenced losers makes room");
}

static void test_revocation(void)
{
    struct holder_view holder;
    struct fenced_holder fenced;
    begin_fenced();
    const int64_t inode = make("job.lock", "mine");
    root_submit((struct command){.type = COMMAND_MEMBER, .member = {.id = 1, .identity = 1}});
    root_add_learner(2, "");
    be(2, 8);
    tap_equal(root_break("job.lock"), -EPERM, "a learner has no job of another node killed");
    be(1, 8);
    root_break("job.lock");
    tap_ok(lock_table_get_holder_of(root.fixture->table, (uint64_t)inode, &holder) &&
               holder.is_revoked &&
               lock_table_get_fenced(root.fixture->table, 1, holder.fence_key, &fenced) ==
                   FATE_HOLDS &&
               fenced.fence.breaker == root.user,
           "a break revokes a fenced lockfile, and records the user");
    const struct command confirmation = {.type = COMMAND_HOLDER_ENDED,
                                         .holder_end = {holder.id, ENDING_STOPPED}};
    be(2, 8);
    root_submit(confirmation);
    tap_ok(root_is_lockfile("job.lock"), "another node cannot confirm a revocation");
    be(1, 7);
    root_flock(inode, 1);
    root_submit(confirmation);
    tap_ok(root_find("job.lock") && lock_table_get_fenced(root.fixture->table, 1, holder.fence_key,
                                                          &fenced) == FATE_LOST,
           "another process's lock keeps the name, but does not undo a revocation");
}

static struct holder_view holder_of(const char *path)
{
    struct holder_view holder = {.id = 0};
    lock_table_get_holder_of(root.fixture->table, (uint64_t)root_find(path), &holder);
    return holder;
}

static void report_as(const char *path, enum holder_ending how)
{
    root_submit(
        (struct command){.type = COMMAND_HOLDER_ENDED, .holder_end = {holder_of(path).id, how}});
}

static enum holder_fate fate_of(uint64_t key)
{
    struct fenced_holder fenced;
    return lock_table_get_fenced(root.fixture->table, 1, key, &fenced);
}

static const char outer[] = "files/d.lock", inner[] = "files/d.lock/b.pid";

/* Returns the key of the inner lockfile, which has another holder and was made under `ttl_ms`. */
static uint64_t begin_nested(uint32_t ttl_ms)
{
    begin_fenced();
    root_mkdir(outer);
    make("files/d.lock/pid", "7");
    be(1, 8);
    root_submit((struct command){.type = COMMAND_SET_TTL, .cluster.ttl_ms = ttl_ms});
    make(inner, "8");
    root_submit((struct command){.type = COMMAND_SET_TTL, .cluster.ttl_ms = ROOT_TTL_MS});
    return holder_of(inner).fence_key;
}

static bool is_walked(uint64_t key)
{
    uint64_t found;
    for (uint32_t cursor = 0; lock_table_walk_fences(root.fixture->table, &cursor, &found);)
        if (found == key)
            return true;
    return false;
}

static void test_walk(void)
{
    const uint64_t key = begin_nested(ROOT_TTL_MS);
    root.skips_snapshots = true; /* a restored table has no freed slots */
    tap_ok(is_walked(key), "a walk of the fences finds the key of a holder");
    report_as(inner, ENDING_EXITED);
    report_as(outer, ENDING_KILLED);
    tap_ok(!is_walked(key), "a walk of the fences omits the key of a dropped holder");
    root.skips_snapshots = false;
}

static void test_nested(void)
{
    uint64_t key = begin_nested(ROOT_TTL_MS);
    report_as(outer, ENDING_KILLED);
    tap_equal(fate_of(key), FATE_HOLDS, "a killed job's directory stays for a living holder in it");
    report_as(inner, ENDING_EXITED);
    report_as(outer, ENDING_KILLED);
    tap_ok(!root_find(outer), "a killed job's directory goes after the end of both holders");

    begin_nested(ROOT_TTL_MS);
    root_break(outer);
    report_as(outer, ENDING_STOPPED);
    tap_ok(holder_of(inner).is_revoked, "the break of a directory waits for each job in it");
    report_as(inner, ENDING_STOPPED);
    report_as(outer, ENDING_STOPPED);
    tap_ok(!root_find(outer), "the break of a directory ends when both jobs are killed");

    key = begin_nested(ROOT_TTL_MS);
    root_break(outer);
    root_submit((struct command){.type = COMMAND_FILE_BREAK,
                                 .lock = (uint64_t)root_find("files"),
                                 .inode = (uint64_t)root_find(outer),
                                 .file.is_dead = true});
    tap_equal(fate_of(key), FATE_LOST, "--dead makes losers of the holders in a directory");

    begin_nested(ROOT_TTL_MS);
    report_as(outer, ENDING_EXITED);
    tap_equal(root_break(outer), -EBUSY,
              "a stale directory is not broken around a fenced lockfile");

    key = begin_nested(2 * ROOT_TTL_MS);
    root_expire(1, LIFETIME_MS);
    tap_equal(fate_of(key), FATE_HOLDS, "a directory does not expire before a lockfile in it");
}

static void test_removed_member(void)
{
    begin_fenced();
    root_submit((struct command){.type = COMMAND_MEMBER, .member = {.id = 1, .identity = 1}});
    make("job.lock", "7");
    root_submit((struct command){.type = COMMAND_LEFT, .member.id = 1});
    tap_equal(fate_of(holder_of("job.lock").fence_key), FATE_LOST,
              "a holder is lost if its node can no longer renew the lockfile");
}

static void test_room_aside(void)
{
    begin();
    root.skips_snapshots = true;
    make("files/x.lock", "a");
    for (uint64_t number = 0; number < 100; number++)
        root_link(root_open("target"), numbered("files/.lost-", 100 + number, ""));
    const uint32_t before = lock_table_used_by(root.fixture->table, 1000, POOL_FILES);
    root_expire(1, LIFETIME_MS);
    tap_ok(table_fixture_restore(root.fixture) &&
               lock_table_used_by(root.fixture->table, 1000, POOL_FILES) == before,
           "what is set aside takes a free name, and counts for its owner");
    root.user = 0;
    while (make("files/x.lock", "a") > 0)
        root_expire(1, LIFETIME_MS);
    tap_ok(
        root_find("files/x.lock") &&
            lock_table_used_by(root.fixture->table, 0, POOL_FILES) == FILES / 2 + 1,
        "root's files are set aside until they take half of the room, and then keep their names");
}

int main(void)
{
    test_first_words();
    test_contents();
    test_symbolic_links();
    test_protection();
    for (int how = 0; how < 4; how++) {
        test_successor(how, "");
        test_successor(how, "two\nlines\n");
    }
    test_young_successor();
    test_successor_directory();
    test_successor_with_two_names();
    test_joining_anew();
    test_converted_after_reboot();
    test_hard_links();
    test_backup();
    test_limit();
    test_fenced_losers_stay();
    test_revocation();
    test_walk();
    test_nested();
    test_removed_member();
    test_room_aside();
    tap_equal(root_wrong_snapshots, 0, "a snapshot after any of the commands gives the same table");
    root_end();
    return tap_done();
}
