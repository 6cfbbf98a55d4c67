/*
 * Tests where a PID is found in a lockfile, and how a write or rename takes a lockfile that was not
 * created exclusively (rule C21).
 */
#include <errno.h>
#include <stdio.h>

#include "fs/state/files/lockfile_holders.h"
#include "fs/state/files/pid_files.h"
#include "fs/state/saving/backup.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { LIFETIME_MS = ROOT_TTL_MS + LIMIT_LOCKFILE_GRACE_MS };

/* The following calls come from a process that puts its own PID into a file. */
static void be(uint64_t node, uint32_t pid)
{
    root.node = node;
    root.pid = pid;
    root.holder =
        (struct holder_verdict){.number = pid, .processes = {{pid, 0}}, .takes_lockfile = true};
}

static void begin(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.files = 1024;
    root_begin(&limits);
    be(1, 7);
}

/* Like `printf TEXT >PATH`. */
static int64_t put(const char *path, const char *text)
{
    const int64_t inode = root_open(path);
    const int64_t error = root_truncate(inode, 0);
    return error ? error : root_write(inode, text);
}

static int64_t put_by_rename(const char *path, const char *text)
{
    root.holder.takes_lockfile = false;
    put("temporary", text);
    root.holder.takes_lockfile = true;
    return root_rename("temporary", path);
}

static struct holder_view holder_of(const char *path)
{
    struct holder_view holder = {.id = 0};
    lock_table_get_holder_of(root.fixture->table, (uint64_t)root_find(path), &holder);
    return holder;
}

static void end_holder(const char *path)
{
    root_submit(
        (struct command){.type = COMMAND_HOLDER_ENDED, .holder_end.id = holder_of(path).id});
}

static void test_parser(void)
{
    static const struct {
        const char *text;
        uint32_t alone, first_word, in_text;
        const char *host;
    } rows[] = {
        {"        77\n", 77, 77, 77, ""},
        {"\n77\r\n", 77, 0, 77, ""},
        {"77 backup", 0, 77, 77, ""},
        {"77\n78\n", 0, 77, 77, ""},
        {"{\"pid\":77}", 0, 0, 77, ""},
        {"ppid: 5\nPID='77'\n", 0, 0, 77, ""},
        {"{\"comment\": \"a description that is longer than sixty-four bytes\", \"pid\": 77}", 0, 0,
         77, ""},
        {"1798761600 pid=77", 0, 0, 77, ""},
        {"web-1.example 77 1798761600", 0, 0, 77, "web-1.example"},
        {"10:15:00 pid=77", 0, 10, 77, ""},
        {"77@web1", 0, 77, 77, ""},
        {"parent_pid: 5\npid: 77", 0, 0, 77, ""},
        {"owner_pid: 77", 0, 0, 77, ""},
        {"3f2a:77", 0, 0, 77, "3f2a"},
        {"web1\n77\n", 0, 0, 77, "web1"},
        {"{\"rapid\": 77}", 0, 0, 0, ""},
        {"pid = \"77.0.1\"", 0, 0, 0, ""},
        {"pid: 77ab", 0, 0, 0, ""},
        {"pid", 0, 0, 0, ""},
        {" ", 0, 0, 0, ""},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const struct span text = span_of(rows[i].text);
        const struct found_pid found = lockfile_find_pid(text, PID_IN_TEXT, 0);
        tap_ok(lockfile_find_pid(text, PID_ALONE, 0).number == rows[i].alone &&
                   lockfile_find_pid(text, PID_FIRST_WORD, 0).number == rows[i].first_word &&
                   found.number == rows[i].in_text &&
                   (found.host.len ? text_equals(found.host, rows[i].host) : !*rows[i].host),
               "each syntax finds the right number in text %zu", i);
    }
    tap_equal(lockfile_find_pid(span_of("2 parent_pid=5 pid=77"), PID_IN_TEXT, 77).number, 77,
              "of several numbers, the expected one is found");
}

static void test_life(int64_t (*take)(const char *, const char *), const char *path)
{
    begin();
    take(path, "7\n");
    be(2, 8);
    tap_ok(take(path, "8\n") == -EBUSY && root_unlink(path) == -EBUSY, "%s is protected", path);
    be(1, 7);
    const uint64_t record = holder_of(path).id;
    tap_ok(!take(path, "7\n") && holder_of(path).id == record,
           "a holder keeps its record when it writes again");
    end_holder(path);
    be(2, 8);
    tap_equal(take(path, "8\n"), 0, "another node takes the stale file over");
    root_expire(1, LIFETIME_MS);
    be(3, 9);
    tap_equal(take(path, "9\n"), -EBUSY,
              "a file that was taken over is protected again, and outlives its first node");
    root_expire(2, LIFETIME_MS);
    tap_ok(!root_find(path), "a file that was taken over goes with its second node");
}

static void test_races(void)
{
    begin();
    const int64_t removed = root_open("a.pid");
    const int64_t replaced = root_open("b.pid");
    const int64_t data = root_open("data");
    be(2, 8);
    root_unlink("a.pid");
    root_unlink("data");
    put_by_rename("b.pid", "8");
    be(1, 7);
    tap_equal(root_write(removed, "7"), -ESTALE,
              "a PID is refused if a rival has removed the file");
    tap_equal(root_write(replaced, "7"), -ESTALE,
              "a PID is refused if a rival has replaced the file");
    tap_equal(root_write(data, "7"), 0, "a PID is accepted in a removed file with another name");
    root.holder.takes_lockfile = false;
    tap_equal(root_write(removed, "7"), -ESTALE,
              "a creator's PID is refused although its node has not seen the removal");
    tap_equal(lock_table_syntax_to_take(root.fixture->table, (uint64_t)removed, 0, span_of("")),
              PID_IN_TEXT, "a node looks for a labelled PID in a removed lockfile");
    be(1, 7);

    const int64_t moved = root_open("moved.pid");
    root.holder.takes_lockfile = false;
    root_rename("moved.pid", "stale");
    root_unlink("stale");
    be(1, 7);
    tap_equal(root_write(moved, "7"), -ESTALE,
              "a PID is refused if a rival has moved the file away and removed it");

    put("pid", "7");
    root_truncate(root_find("pid"), 0);
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    be(2, 8);
    tap_equal(put("pid", "8"), -EBUSY, "a file stays protected while its holder rewrites it");

    be(1, 4711);
    put("long.pid", "4711\n");
    end_holder("long.pid");
    be(2, 8);
    root_write(root_find("long.pid"), "8\n");
    be(3, 9);
    tap_equal(root_write(root_find("long.pid"), "9\n"), -EBUSY,
              "a second PID is refused while the first is being completed");
    be(2, 8);
    root_truncate(root_find("long.pid"), 2);
    tap_ok(root_is_lockfile("long.pid"), "a longer PID may be overwritten first and cut off later");

    root.holder.processes[0].start = 5;
    put("long.pid", "8\n");
    tap_equal(holder_of("long.pid").processes[0].start, 5,
              "a new process with the same PID becomes the holder");
}

static void test_exceptions(void)
{
    static const char *const paths[] = {"more.lock",  "label.lock", "grown.lock", "locked.lock",
                                        "later.lock", "other.lock", "name"};
    begin();
    put("more.lock", "7 packages");
    put_by_rename("label.lock", "pid: 7");
    root_write(root_open("grown.lock"), "7");
    root_write(root_find("grown.lock"), "7 packages");
    root_flock(root_open("locked.lock"), 1);
    put("locked.lock", "7");
    put("later.lock", "7");
    root_flock(root_find("later.lock"), 2);
    put("later.lock", "7");
    root_close(1);
    root_close(2);
    put("name", "7");
    put("other.lock", "7");
    be(1, 8);
    root.holder.takes_lockfile = false;
    put("other.lock", "8");
    root_expire(1, LIFETIME_MS);
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++)
        tap_ok(root_find(paths[i]) && !root_is_lockfile(paths[i]), "%s outlives its node",
               paths[i]);
}

static void test_exclusive(void)
{
    begin();
    root.holder = (struct holder_verdict){.processes = {{7, 0}}};
    const int64_t inode = root_create("a.lock");
    root_write(inode, "a: b\nc: d\n");
    root_write(root_create("copy.lock"), "a: b\npid: 99\n");
    root.holder.number = 7;
    root_write(inode, "a: b\nc: d\npid: 7\n");
    tap_ok(root_is_lockfile("a.lock"), "a PID may come after lines that looked like data");
    tap_ok(!root_is_lockfile("copy.lock"), "several lines with another process's PID are data");
    end_holder("a.lock");
    be(2, 8);
    put("a.lock", "a: b\npid: 8\n");
    put("copy.lock", "a: b\npid: 8\n");
    tap_ok(root_is_lockfile("a.lock"), "a stale lockfile is taken over in the form that it had");
    tap_ok(!root_is_lockfile("copy.lock"), "a data file is not, although O_EXCL has created it");
}

static void test_prepared_file(void)
{
    begin();
    root.user = 0;
    const int64_t inode = root_open("files/app.pid");
    root.user = 1000;
    root_write(inode, "7");
    tap_ok(root_is_lockfile("files/app.pid"), "a user takes a file that root has prepared");
    root_expire(1, LIFETIME_MS);
    be(2, 8);
    tap_ok(root_write(inode, "8") == -ESTALE && !root_write(root_find("files/app.pid"), "8") &&
               root_is_lockfile("files/app.pid"),
           "after its node's death, the file is free but still there");
}

static void test_refusals(void)
{
    char path[32];
    begin();
    put("a.pid", "7");
    root_restore_backup();
    backup_begin_cluster(root.fixture->table, &(struct backup_restoring){0}, root.now_ms, false,
                         ROOT_TTL_MS);
    tap_ok(!root_find("a.pid") && put("a.pid", "7") == -EBUSY,
           "no PID file is taken in the quarantine after a restore");

    begin();
    root.skips_snapshots = true;
    int64_t error = 0;
    for (int i = 0; !error && (!i || root_is_lockfile(path)); i++) {
        snprintf(path, sizeof path, "%d.pid", i);
        error = put(path, "7");
    }
    tap_ok(error == -EDQUOT && root_find(path),
           "a PID is refused if its holder cannot be recorded");
}

static void test_learner(void)
{
    begin();
    root_submit((struct command){.type = COMMAND_MEMBER, .member = {.id = 1, .identity = 11}});
    root_add_learner(2, "/files/own");
    root_mkdir("files/own");
    root_link(root_open("files/a.pid"), "files/own/alias");
    put("files/own/held.pid", "7");
    be(2, 8);
    tap_ok(!put("files/own/b.pid", "8") && root_is_lockfile("files/own/b.pid"),
           "a learner takes a lockfile within its path");
    tap_equal(put("files/own/alias", "8"), -EPERM,
              "a learner takes no lockfile outside its path through a hard link");
    tap_equal(root_rename("files/own/b.pid", "files/own/held.pid"), -EBUSY,
              "a learner's rename onto a held lockfile fails as on a voter");
    root_submit((struct command){.type = COMMAND_LEAVE, .member.id = 2});
    root.node = 1;
    root.holder = (struct holder_verdict){.number = 0};
    root_write(root_open("files/own/c.pid"), "x");
    be(2, 8);
    tap_equal(root_write(root_find("files/own/c.pid"), "8"), -ENOLCK,
              "a member that leaves takes no lockfile");
    tap_ok(!put("files/own/d.pid", "8") && root_is_lockfile("files/own/d.pid"),
           "a member that leaves can complete a lockfile that it has created");
}

static void test_old_format(void)
{
    begin();
    root_submit((struct command){.type = COMMAND_FORMAT, .cluster.format = FORMAT_PID_FILES - 1});
    put("a.pid", "7");
    put_by_rename("b.pid", "7");
    tap_ok(!root_is_lockfile("a.pid") && !root_is_lockfile("b.pid"),
           "in the old format, only exclusive creation makes a lockfile");
    root_write(root_create("c.lock"), "a: b\npid: 99\n");
    tap_ok(root_is_lockfile("c.lock"),
           "in the old format, a file with any labelled PID is a lockfile");
}

/* A creation times out, and its node undoes it only after another node has taken the file. */
static void test_late_undo(void)
{
    begin();
    root.holder = (struct holder_verdict){.number = 0};
    root_create("job.pid");
    const struct command undo = {
        .type = COMMAND_FILE_UNDO,
        .undo = {root.fixture->incarnations[1], table_fixture_seq(root.fixture, 1)}};
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    be(2, 8);
    tap_equal(put("job.pid", "8\n"), 0, "another node takes a lockfile that has stayed empty");
    root_truncate(root_find("job.pid"), 0); /* the holder is about to write its PID again */
    be(1, 7);
    root_submit(undo);
    tap_ok(root_find("job.pid") > 0, "a late undo of its creation leaves it to its new holder");
}

int main(void)
{
    test_parser();
    test_life(put, "job.pid");
    test_life(put, "files/lock");
    test_life(put_by_rename, "LCK..modem");
    test_races();
    test_late_undo();
    test_exceptions();
    test_exclusive();
    test_prepared_file();
    test_refusals();
    test_learner();
    test_old_format();
    tap_equal(root_wrong_snapshots, 0, "every snapshot restores the same table");
    root_end();
    return tap_done();
}
