/*
 * Tests the rule that lockfs takes a lockfile only from a holder that it stops, and stops a holder
 * only if the lock can then pass on (rule C21).
 */
#include <errno.h>

#include "fs/base/own_join_token.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/state/members.h"
#include "fs/state/sessions.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { HOLDER = 7, OLD_FORMAT = FORMAT_LOCKFILES_STAY - 1, A_YEAR_MS = UINT32_MAX - 1 };

#define PATH "files/a.lock"

static void set_fence(uint64_t lock, enum fence_mode mode)
{
    root_submit((struct command){.type = COMMAND_SET_FENCE, .lock = lock, .cluster.fence = mode});
}

static void set_format(uint32_t format)
{
    root_submit((struct command){.type = COMMAND_FORMAT, .cluster.format = format});
}

static void begin(enum fence_mode mode)
{
    root_begin(&table_fixture_limits);
    for (uint64_t id = ROOT_NODES; id; id--)
        root_submit((struct command){.type = COMMAND_MEMBER, .member = {id, .identity = 10 + id}});
    set_fence(0, mode);
    root.pid = HOLDER;
    root.holder = (struct holder_verdict){.processes = {{.pid = HOLDER}}};
}

static struct lockfile_view first_lockfile(void)
{
    struct lockfile_view view = {.id = 0};
    lock_table_next_lockfile(root.fixture->table, 0, 0, &view);
    return view;
}

static struct holder_view holder_of(const char *path)
{
    struct holder_view holder = {.id = 0};
    lock_table_get_holder_of(root.fixture->table, (uint64_t)root_find(path), &holder);
    return holder;
}

static void report_end(const char *path, enum holder_ending how)
{
    root_submit(
        (struct command){.type = COMMAND_HOLDER_ENDED, .holder_end = {holder_of(path).id, how}});
}

static int64_t write_pid(int64_t inode)
{
    root.holder.number = HOLDER;
    root.holder.takes_lockfile = true;
    return root_write(inode, "7\n");
}

static void expire(uint64_t incarnation)
{
    root_submit(
        (struct command){.type = COMMAND_EXPIRE_LOCKFILES, .session = {1, incarnation, A_YEAR_MS}});
}

/* The kinds of lockfiles */

static void stoppable(void)
{
    write_pid(root_create(PATH));
}

static void empty(void)
{
    root_create(PATH);
}

static void with_text(void)
{
    root_write(root_create(PATH), "web|7|x");
}

static void directory(void)
{
    root_mkdir(PATH);
}

static void invisible(void)
{
    root.holder = (struct holder_verdict){.number = 0};
    root_write(root_create(PATH), "7\n");
}

static void spared(void)
{
    root.is_spared = true;
    stoppable();
}

static void ended(void)
{
    stoppable();
    report_end(PATH, ENDING_EXITED);
}

static void from_last_release(void)
{
    set_format(OLD_FORMAT);
    spared(); /* that release never said that a holder can be stopped */
    set_format(FORMAT_LOCKFILES_STAY);
}

static void around_spared(void)
{
    root_mkdir(PATH);
    write_pid(root_create(PATH "/pid"));
    root.is_spared = true;
    root.holder.processes[0].pid = root.holder.number = HOLDER + 1;
    root_write(root_create(PATH "/b.pid"), "8\n");
}

static void around_ended(void)
{
    around_spared();
    report_end(PATH "/b.pid", ENDING_EXITED);
}

static const struct kind {
    void (*make)(void);
    const char *name;
    bool stays_with_on, stays_with_all;
} kinds[] = {
    {stoppable, "a lockfile whose holder is stopped", false, false},
    {empty, "an empty lockfile", true, false},
    {with_text, "a lockfile without a recognized PID", true, false},
    {directory, "a directory without a PID", true, false},
    {invisible, "the lockfile of an invisible process", true, true},
    {spared, "the lockfile of a spared process", true, false},
    {ended, "the lockfile of a process that has ended", true, false},
    {from_last_release, "a lockfile from release 0.12.0", true, false},
    {around_spared, "a directory with the lockfile of a spared process", true, false},
    {around_ended, "a directory with the lockfile of a process that has ended", false, false},
};

static void test_cut(const struct kind *kind, enum fence_mode mode, const char *setting, bool stays)
{
    begin(mode);
    kind->make();
    tap_equal(lock_table_has_expiring_lockfile(root.fixture->table, 1), !stays,
              "with %s, %s %s the removal of its member", setting, kind->name,
              stays ? "does not delay" : "delays");
    const bool was_stranded = first_lockfile().is_stranded;
    root_submit((struct command){.type = COMMAND_EXPIRE_SESSION,
                                 .session = {1, root.fixture->incarnations[1], 0}});
    const bool is_stranded = first_lockfile().is_stranded;
    expire(root.fixture->incarnations[1]);
    tap_ok(!was_stranded && is_stranded == stays && root_is_lockfile(PATH) == stays &&
               !root_find(PATH) == !stays,
           "with %s, %s %s when its node is down", setting, kind->name,
           stays ? "stays" : "expires");
}

static void test_ways_out(const struct kind *kind)
{
    begin(FENCE_ON);
    kind->make();
    const uint64_t incarnation = root.fixture->incarnations[1];
    table_fixture_start(root.fixture, 1, 1);
    expire(incarnation);
    expire(root.fixture->incarnations[1]);
    tap_ok(root_is_lockfile(PATH), "%s stays after a restart of its daemon", kind->name);
    const uint64_t restarted = root.fixture->incarnations[1];
    table_fixture_start(root.fixture, 1, 9);
    expire(restarted);
    tap_ok(!root_find(PATH), "%s goes after a reboot", kind->name);

    begin(FENCE_ON);
    kind->make();
    root_submit((struct command){.type = COMMAND_LEFT, .member.id = 1});
    expire(root.fixture->incarnations[1]);
    tap_ok(!root_find(PATH), "%s goes with its member", kind->name);
}

static void test_replacement(const struct kind *kind, bool is_by_itself)
{
    const uint64_t join_token = is_by_itself ? own_join_token_number(1) : 9;
    const bool stays = kind->stays_with_on && is_by_itself;
    begin(FENCE_ON);
    kind->make();
    root_submit((struct command){.type = COMMAND_INVITE,
                                 .invite.number = join_token,
                                 .invite.uses = 1,
                                 .invite.valid_ms = JOIN_TOKEN_FOR_EVER,
                                 .invite.replaces = 1});
    root_submit((struct command){
        .type = COMMAND_JOIN, .member.join_token = join_token, .member.identity = 20});
    root_submit((struct command){.type = COMMAND_LEFT, .member.id = 1});
    expire(root.fixture->incarnations[1]);
    expire(root.fixture->incarnations[1]); /* a lockfile in a directory comes after that */
    tap_ok(!root_find(PATH) == !stays && !lock_table_held_by(root.fixture->table, 1).lockfiles,
           "when its member is replaced by %s, %s %s", is_by_itself ? "itself" : "an operator",
           kind->name, stays ? "becomes an ordinary file" : "expires");
}

static void test_settings(void)
{
    begin(FENCE_ON);
    empty();
    set_fence(0, FENCE_ALL);
    root_expire(1, A_YEAR_MS);
    tap_ok(root_find(PATH),
           "`fence all` does not free the lockfile of an earlier, unfenced holder");

    begin(FENCE_ON);
    root.user = 0;
    set_fence((uint64_t)root_find("files"), FENCE_ALL);
    empty();
    root_create("b.lock");
    root_expire(1, A_YEAR_MS);
    tap_ok(!root_find(PATH) && root_find("b.lock"), "`fence all` applies to a single directory");
    tap_ok(root_restore_backup() &&
               lock_table_fence_of(root.fixture->table, (uint64_t)root_find("files")) == FENCE_ALL,
           "a backup has that setting");

    begin(FENCE_ON);
    set_format(OLD_FORMAT);
    root.user = 0;
    set_fence((uint64_t)root_find("files"), FENCE_ALL);
    tap_equal(lock_table_fence_of(root.fixture->table, (uint64_t)root_find("files")), FENCE_ON,
              "in the older format, a directory follows the cluster");
    spared();
    tap_ok(first_lockfile().is_fenced, "in the older format, a spared holder has a fence");
    root_expire(1, A_YEAR_MS);
    tap_ok(!root_find(PATH), "in the older format, its lockfile expires");
}

/* A holder is not stopped if its lock would stay. */
static void test_directory_lock(const char *path, bool is_exclusive, enum fence_mode mode)
{
    begin(mode);
    root_submit(
        (struct command){.type = COMMAND_FILE_CREATE,
                         .inode = (uint64_t)root_find("files"),
                         .name = span_of("lock.d"),
                         .file = {.type = FILE_DIRECTORY, .exclusive = true, .mode = 0755}});
    const int64_t inode = is_exclusive ? root_create(path) : root_open(path);
    root.holder.made_directory = true;
    write_pid(inode);
    root_expire(1, A_YEAR_MS);
    const bool is_left_alone = root_is_lockfile(path) && !first_lockfile().is_fenced;
    root.node = 2;
    tap_ok(is_left_alone && root_unlink(path) == -EBUSY,
           "the %s file %s in its holder's directory is protected, and no more, in mode %d",
           is_exclusive ? "exclusive" : "plain", path, mode);
    const uint64_t incarnation = root.fixture->incarnations[1];
    table_fixture_start(root.fixture, 1, 9);
    expire(incarnation);
    tap_ok(!root_is_lockfile(path) && root_find(path),
           "a reboot ends that lockfile, and leaves the PID for the script's own rule");
}

static void test_break_of_locked_file(void (*make)(void), bool is_node_down, const char *whose)
{
    begin(FENCE_ON);
    make();
    root.node = 2;
    root.pid = HOLDER + 1;
    root_flock(root_find(PATH), 1);
    root_break(PATH);
    root.node = 1;
    if (is_node_down)
        root_expire(1, A_YEAR_MS);
    else if (holder_of(PATH).is_revoked)
        report_end(PATH, ENDING_STOPPED);
    tap_ok(first_lockfile().is_lost && !holder_of(PATH).is_revoked &&
               !(root.is_spared && first_lockfile().is_fenced),
           "a break takes a locked lockfile from %s, but leaves its name", whose);
}

static void test_earlier_lock(void)
{
    begin(FENCE_ON);
    const int64_t inode = root_open(PATH);
    root_flock(inode, 1);
    write_pid(inode);
    tap_ok(!lock_table_is_lockfile(root.fixture->table, (uint64_t)inode),
           "a PID in a file that is locked is only information");
    root_close(1);
    write_pid(inode);
    root.node = 2;
    tap_equal(write_pid(inode), -EBUSY, "a PID counts in a file that was locked earlier");
}

int main(void)
{
    for (const struct kind *kind = kinds; kind < kinds + sizeof kinds / sizeof *kinds; kind++) {
        test_cut(kind, FENCE_ON, "fence on", kind->stays_with_on);
        test_cut(kind, FENCE_ALL, "fence all", kind->stays_with_all);
        test_cut(kind, FENCE_OFF, "fence off", false);
        if (kind->stays_with_on)
            test_ways_out(kind);
        test_replacement(kind, true);
        test_replacement(kind, false);
    }
    test_settings();
    for (enum fence_mode mode = FENCE_ON; mode <= FENCE_ALL; mode++) {
        test_directory_lock("files/lock.d/pid", false, mode);
        test_directory_lock("files/lock.d/pid", true, mode);
        test_directory_lock("files/lock.d/owner.pid", false, mode);
    }
    test_break_of_locked_file(stoppable, false, "a killed holder");
    test_break_of_locked_file(stoppable, true, "a holder whose node is down");
    test_break_of_locked_file(spared, false, "a spared holder");
    test_earlier_lock();
    tap_equal(root_wrong_snapshots, 0, "every snapshot restores the same table");
    root_end();
    return tap_done();
}
