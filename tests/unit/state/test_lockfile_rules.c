/*
 * Tests special cases of lockfiles in the lock table: locks taken on a lockfile, files named just
 * `lock` or `pid`, and the exit of the holder's container (rule C21).
 */
#include <errno.h>

#include "fs/state/files/lockfile_holders.h"
#include "fs/state/files/pid_files.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { LIFETIME_MS = ROOT_TTL_MS + LIMIT_LOCKFILE_GRACE_MS, HOLDER = 7, OTHER = 8, CONTAINER = 50 };

static void be(uint64_t node, uint32_t pid)
{
    root.node = node;
    root.pid = pid;
    root.holder = (struct holder_verdict){.processes = {{pid, 0}}};
}

static void begin(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.files = 1024;
    root_begin(&limits);
    root_submit((struct command){.type = COMMAND_SET_FENCE, .cluster.fence = FENCE_ON});
    be(1, HOLDER);
}

static int64_t write_text(int64_t inode, const char *text)
{
    root.holder.number =
        lockfile_find_pid(span_of(text), PID_FIRST_WORD, 0).number == root.pid ? root.pid : 0;
    const int64_t error = root_write(inode, text);
    root.holder.number = 0;
    return error;
}

static int64_t make(const char *path, const char *text)
{
    const int64_t inode = root_create(path);
    write_text(inode, text);
    return inode;
}

static uint64_t fence_of(int64_t inode)
{
    struct holder_view holder = {.fence_key = 0};
    lock_table_get_holder_of(root.fixture->table, (uint64_t)inode, &holder);
    return holder.fence_key;
}

static enum holder_fate fate_of(uint64_t key)
{
    struct fenced_holder fenced;
    return lock_table_get_fenced(root.fixture->table, 1, key, &fenced);
}

static bool is_protected(const char *path)
{
    be(3, OTHER);
    return root_unlink(path) == -EBUSY;
}

/* Locks of other processes */

static void test_probe(uint64_t node, enum claim_kind kind, const char *text)
{
    tap_note("node %u, kind %d, text \"%s\"", (unsigned)node, kind, text);
    begin();
    const int64_t inode = make("files/a.lock", text);
    const uint64_t key = fence_of(inode);
    be(node, OTHER);
    tap_ok(root_lock(inode, 1, kind, false) > 0 && root_is_lockfile("files/a.lock") &&
               is_protected("files/a.lock"),
           "a lockfile is listed and protected while another process has locked it");
    be(node, OTHER);
    root_close(1);
    tap_ok(root_is_lockfile("files/a.lock") && is_protected("files/a.lock") &&
               (!*text || fate_of(key) == FATE_HOLDS),
           "a lockfile and its fence are unchanged after that lock");
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find("files/a.lock") == (*text != 0),
           "a lockfile that was probed goes with its node, provided that it has a PID");
}

/* Node 2 has the lockfile of node 1 locked when that is due to expire. */
static int64_t begin_outlasting_probe(const char *text, uint64_t *ret_key)
{
    begin();
    const int64_t inode = make("a.lock", text);
    *ret_key = fence_of(inode);
    be(2, OTHER);
    root_flock(inode, 1);
    root_expire(1, LIFETIME_MS - 1);
    tap_equal(write_text(inode, "8"), -EBUSY, "a lock lets nobody in before the holder is paused");
    root_expire(1, LIFETIME_MS);
    return inode;
}

static void test_probe_outlasts_node(void)
{
    uint64_t key;
    int64_t inode = begin_outlasting_probe("7", &key);
    tap_ok(root_find("a.lock") == inode && fate_of(key) == FATE_LOST,
           "the holder loses a lockfile that cannot be removed because it is locked");
    root_close(1);
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find("a.lock"), "the lockfile goes when it is unlocked");

    inode = begin_outlasting_probe("7", &key);
    tap_ok(!write_text(inode, "8") && fate_of(key) == FATE_LOST,
           "the locker can write its PID, and the former holder does not resume");
    root_close(1);
    root_expire(1, LIFETIME_MS);
    tap_ok(root_find("a.lock") == inode, "the locker's PID does not go with the other node");

    begin_outlasting_probe("7", &key);
    tap_ok(!root_unlink("a.lock") && fate_of(key) == FATE_LOST,
           "the locker can remove the lockfile, and the former holder does not resume");

    inode = begin_outlasting_probe("", &key);
    root_close(1);
    root_expire(1, LIFETIME_MS);
    tap_ok(root_find("a.lock") == inode,
           "a locked lockfile without a PID stays as an ordinary file");
}

/* The holder's own lock */

static int64_t begin_locked(const char *path)
{
    begin();
    root_mkdir("files/d.lock");
    const int64_t inode = root_open("files/d.lock/pid");
    const int64_t file = root_find(path) ? inode : root_create(path);
    root_flock(file, 1);
    write_text(file, "7");
    return file;
}

static void test_own_lock(const char *lockfile, const char *path)
{
    tap_note("%s", path);
    begin_locked(path);
    tap_ok(!root_is_lockfile(lockfile),
           "a lockfile that its holder has locked is listed only as a claim");
    root_close(1);
    tap_ok(root_is_lockfile(lockfile), "a lockfile with a PID outlasts its holder's lock");
    be(2, OTHER);
    const int64_t inode = root_find(path);
    root_flock(inode, 2);
    tap_ok(write_text(inode, "8") == -EBUSY && is_protected(path),
           "a later lock lets nobody change it");
    be(2, OTHER);
    root_close(2);
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find(lockfile), "a lockfile that its holder had locked goes with its node");

    begin_locked(path);
    tap_ok(root_restore_backup() && root_stat(root_find(path)).size == 1,
           "a backup has a lockfile that its holder has locked");
}

static void expire_claim(int64_t token)
{
    root_submit((struct command){.type = COMMAND_EXPIRE_CLAIM,
                                 .token = (uint64_t)token,
                                 .session.node = 1,
                                 .session.incarnation = root.fixture->incarnations[1]});
}

static void test_standby(bool node_dies, uint32_t writer)
{
    tap_note("the node dies: %d; process %u writes the PID", node_dies, writer);
    begin();
    const int64_t inode = root_create("a.pid");
    const int64_t token = root_flock(inode, 1);
    be(1, writer);
    write_text(inode, writer == HOLDER ? "7" : "9");
    be(2, OTHER);
    root_lock(inode, 2, CLAIM_FLOCK, true);
    tap_equal(write_text(inode, "8"), -EBUSY, "a standby cannot write while it waits");
    be(1, HOLDER);
    if (node_dies)
        expire_claim(token);
    else
        root_close(1);
    be(2, OTHER);
    tap_equal(root_unlink("a.pid"), -EBUSY, "a waiter cannot remove a living holder's lockfile");
    tap_ok(!root_truncate(inode, 0) && !write_text(inode, "8") && !root_is_lockfile("a.pid"),
           "a standby that has got the lock writes its PID");
}

static void test_waiting_probe(void)
{
    const int64_t inode = begin_locked("a.lock");
    be(2, OTHER);
    root_lock(inode, 2, CLAIM_FLOCK, true);
    be(1, HOLDER);
    root_close(1);
    be(2, OTHER);
    root_close(2);
    root_flock(inode, 3);
    tap_ok(root_is_lockfile("a.lock") && write_text(inode, "8") == -EBUSY,
           "a waiter that writes nothing leaves the lockfile as it was");
    tap_ok(root_restore_backup() && !root_find("a.lock"),
           "a backup omits a lockfile that is only probed");
}

/* A holder that unlocks while its node is cut off is paused only for the lockfile, much later. */
static void test_lost_lock(void)
{
    begin();
    const int64_t inode = root_create("a.pid");
    const int64_t token = root_flock(inode, 1);
    write_text(inode, "7");
    const uint64_t key = fence_of(inode);
    expire_claim(token);
    be(2, OTHER);
    root_flock(inode, 2);
    root_close(2);
    tap_ok(write_text(inode, "8") == -EBUSY && is_protected("a.pid") && fate_of(key) == FATE_HOLDS,
           "a lockfile is protected after its holder's lock has expired");
    be(2, OTHER);
    root_flock(inode, 3);
    tap_ok(!write_text(inode, "8") && fate_of(key) == FATE_LOST,
           "a standby can write after a probe, and the former holder does not resume");
}

static void test_lock_of_other_user(void)
{
    begin();
    const int64_t inode = root_create("a.pid");
    be(1, OTHER);
    root.user++;
    root.only_reads = true;
    const int64_t token = root_flock(inode, 1);
    root.user--;
    be(1, HOLDER);
    write_text(inode, "7");
    const bool is_listed = root_is_lockfile("a.pid");
    expire_claim(token);
    be(2, OTHER);
    root_flock(inode, 2);
    tap_ok(is_listed && write_text(inode, "8") == -EBUSY,
           "another user's lock is not the holder's, even if it is older than the PID");
}

static void test_standby_on_same_node(void)
{
    const int64_t inode = begin_locked("a.pid");
    be(1, OTHER);
    root_lock(inode, 2, CLAIM_FLOCK, true);
    root_close(1);
    write_text(inode, "8");
    be(1, HOLDER);
    root.pid_namespace.pid = CONTAINER;
    tap_equal(write_text(inode, "7"), -EBUSY, "a standby's PID is protected from other containers");
}

/* The names `lock` and `pid` */

static void check_ordinary(const char *path, const char *what)
{
    const int64_t inode = root_find(path);
    const bool is_listed = root_is_lockfile(path) || fate_of(fence_of(inode)) == FATE_HOLDS;
    root_expire(1, LIFETIME_MS);
    be(2, OTHER);
    tap_ok(inode && !is_listed && root_find(path) == inode && !root_rename(path, "files/away"),
           "%s is ordinary", what);
}

static void test_bare_names(enum fence_mode fence)
{
    static const char *const paths[] = {"lock", "LOCK", "files/Pid"};
    static const char *const texts[] = {"", "8", "data"};
    for (size_t i = 0; i < 3; i++) {
        begin();
        root_submit((struct command){.type = COMMAND_SET_FENCE, .cluster.fence = fence});
        const int64_t inode = root_create(paths[i]);
        root_create("newer.lock");
        write_text(inode, "7");
        tap_ok(root_is_lockfile(paths[i]) && root_is_lockfile("newer.lock") &&
                   is_protected(paths[i]) && fate_of(fence_of(inode)) == FATE_HOLDS,
               "%s with its holder's PID is listed, protected and fenced", paths[i]);
        root_expire(1, LIFETIME_MS);
        tap_ok(!root_find(paths[i]), "%s goes with its node", paths[i]);
        be(1, HOLDER);
        make("files/lock", texts[i]);
        check_ordinary("files/lock", "`lock` without its holder's PID");
        be(1, HOLDER);
        const int64_t changed = make("files/pid", "7");
        root_truncate(changed, 0);
        write_text(changed, *texts[i] ? texts[i] : "\n");
        check_ordinary("files/pid", "`pid` whose PID was overwritten");
    }
}

static void test_ways_to_bare_names(void)
{
    begin();
    root.holder.number = HOLDER;
    root_symlink("7@host", "lock");
    make("temporary", "7");
    root.holder.number = HOLDER;
    root_link(root_find("temporary"), "pid");
    tap_ok(root_is_lockfile("lock") && root_is_lockfile("pid"),
           "symlink and link make such lockfiles");
    root_truncate(root_find("pid"), 0);
    write_text(root_find("pid"), "7");
    tap_ok(root_is_lockfile("pid"), "a holder can write its PID again");
    make("files/lock", "7");
    make("files/new", "7");
    root_rename("files/new", "files/lock");
    check_ordinary("files/lock", "a file that is renamed to `lock`");
    begin();
    root_mkdir("files/lock");
    write_text(root_open("files/lock/owner"), "7");
    check_ordinary("files/lock", "a directory `lock`");
    begin();
    root_mkdir("files/d.lock");
    make("files/d.lock/pid", "7");
    tap_ok(root_is_lockfile("files/d.lock") && !root_is_lockfile("files/d.lock/pid") &&
               is_protected("files/d.lock/pid"),
           "`pid` in a lockfile is a part of that one");
    begin();
    const int64_t shared = root_create("files/lock");
    be(2, OTHER);
    write_text(shared, "8");
    be(1, HOLDER);
    write_text(shared, "7");
    check_ordinary("files/lock", "`lock` that another node has written");
}

/* The end of a holder, and of its container */

static uint64_t last_holder(void)
{
    uint64_t last = 0;
    for (uint64_t id = 0; (id = lock_table_next_holder(root.fixture->table, id));)
        last = id;
    return last;
}

static void report(uint64_t id, enum holder_ending how)
{
    root.node = 1;
    root_submit((struct command){.type = COMMAND_HOLDER_ENDED, .holder_end = {id, how}});
}

/* Returns the first process of the container that the node must watch next; 0: none. */
static uint32_t end_holder(void)
{
    struct holder_view holder = {.id = 0};
    report(last_holder(), ENDING_EXITED);
    lock_table_get_holder(root.fixture->table, last_holder(), &holder);
    return holder.processes[0].pid;
}

static void test_killed_while_locked(void)
{
    begin();
    const int64_t inode = make("a.pid", "7");
    be(2, OTHER);
    root_flock(inode, 1);
    report(last_holder(), ENDING_KILLED);
    be(2, OTHER);
    tap_ok(root_find("a.pid") == inode &&
               !root_submit((struct command){.type = COMMAND_FILE_SETATTR,
                                             .inode = (uint64_t)inode,
                                             .file.set.attributes = ATTRIBUTE_MTIME}),
           "a locked lockfile stays after its holder was killed, but is not protected");
    root_close(1);
    report(last_holder(), ENDING_KILLED);
    tap_ok(!root_find("a.pid"), "a killed holder's lockfile goes when it is unlocked");
}

/* A modified daemon may report another boot, and later the first one again. */
static void test_boot_returns(void)
{
    begin();
    root_mkdir("files/d.lock");
    const int64_t inode = root_open("files/d.lock/pid");
    root_flock(inode, 1);
    root_close(1);
    table_fixture_start(root.fixture, 1, 9);
    be(2, OTHER);
    write_text(root_open("files/d.lock/data"), "data");
    table_fixture_start(root.fixture, 1, 1);
    be(1, HOLDER);
    write_text(inode, "7");
    root_expire(1, LIFETIME_MS);
    tap_ok(root_find("files/d.lock/data"), "another node's data never become part of a lockfile");
}

static int64_t begin_in(uint32_t container, const char *text)
{
    begin();
    root.pid_namespace.pid = container;
    return make("a.pid", text);
}

static void test_containers(void)
{
    begin_in(1, "7");
    tap_equal(end_holder(), 0, "the daemon's own PID namespace is not watched");
    begin_in(CONTAINER, "data");
    tap_ok(!end_holder() && root_find("a.pid"), "a file without a PID outlasts its container");

    int64_t inode = begin_in(CONTAINER, "7");
    tap_ok(end_holder() == CONTAINER && root_is_lockfile("a.pid"),
           "a lockfile stays while its container runs");
    be(2, OTHER);
    root_flock(inode, 1);
    report(last_holder(), ENDING_CONTAINER);
    tap_ok(root_find("a.pid") == inode, "the lockfile of a container stays while it is locked");
    be(2, OTHER);
    root_close(1);
    report(last_holder(), ENDING_CONTAINER);
    const struct effect *effect = table_fixture_effect(root.fixture, EFFECT_LOCKFILE_REMOVED);
    tap_ok(!root_find("a.pid") && effect && effect->cause == CAUSE_CONTAINER,
           "a lockfile goes with its container");

    for (int is_reported = 0; is_reported < 2; is_reported++) {
        inode = begin_in(CONTAINER, "7");
        if (is_reported)
            end_holder();
        const uint64_t old = last_holder();
        root.ended_namespace = root.pid_namespace;
        root.pid_namespace.pid++;
        root_write(inode, "7");
        report(old, ENDING_CONTAINER);
        tap_ok(end_holder() == CONTAINER + 1 && root_find("a.pid") == inode,
               "a lockfile passes to the next container that writes the same PID");
    }
}

/* A script or its child works on, and one of its steps runs in a sandbox. */
static void test_sandboxed_step(uint32_t creator, bool has_pid, const char *text)
{
    begin();
    root.pid_namespace.pid = creator;
    root_mkdir("files/d.lock");
    if (has_pid) {
        make("files/d.lock/pid", "7");
        end_holder();
    } else {
        root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    }
    root.pid_namespace.pid = CONTAINER + 1;
    const int64_t inode = root_create("files/d.lock/note");
    const bool is_written = inode > 0 && write_text(inode, text) == 0;
    tap_ok(is_written && !end_holder() && root_is_lockfile("files/d.lock"),
           "%s lockfile of %s outlasts another container that writes \"%s\" into it",
           has_pid ? "a PID" : "a plain", creator == 1 ? "the host" : "a container", text);
}

int main(void)
{
    for (uint64_t node = 1; node <= 2; node++) {
        test_probe(node, CLAIM_FLOCK, "7");
        test_probe(node, CLAIM_FCNTL, "7");
        test_probe(node, CLAIM_FLOCK, "");
    }
    test_probe_outlasts_node();
    test_own_lock("a.lock", "a.lock");
    test_own_lock("files/d.lock", "files/d.lock/pid");
    for (int node_dies = 0; node_dies < 2; node_dies++) {
        test_standby(node_dies, HOLDER);
        test_standby(node_dies, 9);
    }
    test_waiting_probe();
    test_lost_lock();
    test_lock_of_other_user();
    test_standby_on_same_node();
    test_bare_names(FENCE_ON);
    test_bare_names(FENCE_ALL);
    test_ways_to_bare_names();
    test_killed_while_locked();
    test_boot_returns();
    test_containers();
    for (uint32_t creator = 1; creator <= CONTAINER; creator += CONTAINER - 1) {
        test_sandboxed_step(creator, true, "text");
        test_sandboxed_step(creator, true, "7");
        test_sandboxed_step(creator, false, "7");
    }
    tap_equal(root_wrong_snapshots, 0, "a snapshot after any of the commands gives the same table");
    root_end();
    return tap_done();
}
