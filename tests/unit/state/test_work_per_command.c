/*
 * Tests that no command costs more than LIMIT_COMMAND_WORK, whatever a user has created (rule C28),
 * and that each limit which ensures this has the expected effect. The test counts units of work;
 * CPU time is only printed. An argument selects one scenario by name.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fs/base/hash.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/state/saving/backup.h"
#include "tests/lib/greedy_user.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

/* Roughly one user's quota of waiters and of ordinary files. */
enum { WAITERS = 60000, FILES = 120000 };

static clock_t began;

static int64_t report(const char *what, int64_t result)
{
    tap_note("%6.1f ms: %s", (double)(clock() - began) * 1000 / CLOCKS_PER_SEC, what);
    return result;
}

#define TIMED(what, call) (began = clock(), report(what, (call)))
#define LOCK(...)         greedy_lock((struct greedy_request){.lock = lock, __VA_ARGS__})
#define UNLOCK(...)       greedy_unlock((struct greedy_request){.lock = lock, __VA_ARGS__})

static int64_t close_handle(uint64_t handle)
{
    root_close(handle);
    return 0;
}

/* Each event in the history has the path of its lock, so the longest one costs most. */
static int64_t make_deep_lock(void)
{
    int64_t lock = LOCK_TABLE_ROOT;
    for (int i = 0; i < LIMIT_DEPTH; i++)
        lock = greedy_make_lock(lock, greedy_path("%0*d", LIMIT_NAME_BYTES, i));
    return lock;
}

/* Ordinary files */

/* Returns the result of the last link. */
static int64_t fill_with_links(int count)
{
    root_mkdir("files/x.lock");
    const int64_t file = root_create("files/x.lock/f");
    int64_t result = root_write(file, "x");
    for (int i = 1; i < count; i++)
        result = root_link(file, greedy_path("files/x.lock/%d", i));
    return result;
}

static void links(void)
{
    tap_ok(fill_with_links(LIMIT_LOCKFILE_NAMES) > 0 && root_is_lockfile("files/x.lock"),
           "a directory with LIMIT_LOCKFILE_NAMES names is a lockfile");
    const int64_t file = root_find("files/x.lock/f");
    root_link(file, "files/x.lock/more");
    tap_ok(!root_is_lockfile("files/x.lock"), "one more name makes it an ordinary directory");
    int64_t result = 1;
    for (int i = 0; result > 0 && i < FILES; i++)
        result = root_link(file, greedy_path("files/%d", i));
    tap_ok(result == -EMLINK && root_stat(file).links == LIMIT_LINKS,
           "a file gets LIMIT_LINKS names, and then EMLINK");
}

static void large_tree(void)
{
    root_mkdir("files/a");
    root_mkdir("files/b");
    for (int i = 0; i < FILES; i++)
        root_mkdir(greedy_path("files/a/%d", i));
    root.node = GREEDY_LEARNER;
    tap_equal(TIMED("rename of a large tree on a learner", root_rename("files/a", "files/b/a")),
              -EPERM, "a learner cannot rename more than LIMIT_WALK_STEPS names");
    root.node = 1;
    tap_equal(TIMED("rename of a large tree", root_rename("files/a", "files/b/a")), 0,
              "a voter renames the large tree");
}

static void lockfiles_and_orphans(void)
{
    for (int i = 0; i < FILES; i++)
        root_create(greedy_path("%0200d.lock", i));
    const uint32_t files = root_counts().files;
    TIMED("expiry of lockfiles", root_expire(1, UINT32_MAX));
    tap_equal(files - root_counts().files, LIMIT_BATCH, "one expiry removes a batch of lockfiles");
    for (int i = 0; i < FILES / LIMIT_BATCH; i++)
        root_expire(1, UINT32_MAX);
    tap_equal(root_counts().orphans, FILES, "further expiries remove the rest");
    root_submit((struct command){.type = COMMAND_END_ORPHANS, .orphans.before_id = UINT64_MAX});
    tap_equal(root_counts().orphans, FILES - LIMIT_BATCH, "one command ends a batch of orphans");
}

static void growth_among_orphans(void)
{
    for (int i = 0; i < LIMIT_FILES - 100; i++) {
        root_write(root_create("files/small"), "x");
        root_unlink("files/small");
    }
    uint32_t most = 0;
    for (int i = 0; i < LIMIT_ALL_FILES_BYTES / LIMIT_FILE_BYTES; i++) {
        const int64_t file = root_create("files/large");
        const uint32_t before = root_counts().orphans;
        began = clock();
        root_truncate(file, LIMIT_FILE_BYTES);
        if (before - root_counts().orphans > most)
            most = (uint32_t)report("truncate among tiny orphans", before - root_counts().orphans);
        root_unlink("files/large");
    }
    tap_ok(root_counts().orphans < 100, "files grow at the cost of orphans");
    tap_ok(most <= LIMIT_BATCH + LIMIT_FILE_BYTES / LIMIT_ORPHAN_EXTRA_BYTES,
           "one command does not end them all");
}

/* The holders of lockfiles */

static void be_process(uint32_t pid)
{
    root.holder = (struct holder_verdict){.processes = {{pid, 1}}};
}

static void expire_all(void)
{
    TIMED("expiry of a batch", root_expire(1, UINT32_MAX));
    for (int i = 0; i < LIMIT_FILES / LIMIT_BATCH; i++)
        root_expire(1, UINT32_MAX);
}

static void many_holders(void)
{
    be_process(7);
    for (int i = 0; root_create(greedy_path("files/%d.pid", i)) > 0;)
        i++;
    expire_all();
    root.user = 0;
    for (int i = 0; root_create(greedy_path("%d.pid", i)) > 0;)
        i++;
    tap_equal(TIMED("refusal of one more holder", root_create("more.pid")), -ENOSPC,
              "LIMIT_LOCKFILE_HOLDERS holders fill their pool");
    root.user = 1000;
    TIMED("eviction of a user's losers", root_create("more.pid"));
    tap_ok(table_fixture_restore(root.fixture), "a snapshot restores the holders");
}

static void losers_of_one_path(void)
{
    static const struct process ancestors[LIMIT_ANCESTORS];
    const struct file_changer caller = {1, ancestors, LIMIT_ANCESTORS};
    root.user = 0;
    for (uint32_t i = 1; i <= 30000; i++) {
        be_process(i);
        root_mkdir("files/d");
        root_create("files/d/x.lock");
        root_rename("files/d", greedy_path("files/%u", i));
    }
    expire_all();
    root_mkdir("files/d");
    TIMED("lockfile of a path with 30,000 losers", root_mkdir("files/d/x.lock"));
    const int64_t file = root_create("files/d/x.lock/f");
    for (int i = 1; i < LIMIT_LOCKFILE_NAMES; i++)
        root_link(file, greedy_path("files/d/x.lock/%d", i));
    const uint64_t work = lock_table_work(root.fixture->table);
    tap_equal(
        TIMED("search for a caller among them",
              lock_table_find_loss(root.fixture->table, &caller, (uint64_t)file, span_of(""))),
        LOSS_OF_OTHER_PROCESS, "a process that has lost nothing may change the file");
    tap_ok(lock_table_work(root.fixture->table) - work < 8ULL * 30000,
           "the search for a loss does not visit the losers again for each name");
}

/* Returns the work. */
static int64_t back_up(void)
{
    static char bytes[LIMIT_CONTROL_LINE_BYTES];
    const uint64_t work = lock_table_work(root.fixture->table);
    struct backup_cursor cursor = {.part = 0};
    struct text line = {.data = bytes, .size = sizeof bytes};
    while (backup_save(root.fixture->table, &cursor, 1, &line))
        line.len = 0;
    return (int64_t)(lock_table_work(root.fixture->table) - work);
}

/* Each file in the directory 0.lock gets a name in 255 other lockfiles. */
static void spread_and_back_up(int64_t work_of_name)
{
    for (int i = 1; i < LIMIT_LINKS; i++)
        root_mkdir(greedy_path("files/%d.lock", i));
    for (int k = 0; k < LIMIT_LOCKFILE_NAMES; k++)
        for (int i = 1; i < LIMIT_LINKS; i++)
            root_link(root_find(greedy_path("files/0.lock/%d", k)),
                      greedy_path("files/%d.lock/%d", i, k));
    tap_ok(TIMED("backup of 16,384 names in lockfiles", back_up()) <
               work_of_name * LIMIT_LINKS * LIMIT_LOCKFILE_NAMES,
           "a backup does not read a directory again for each of its names");
}

/* Only its last word shows that this text is no document. */
static void texts_in_lockfiles(void)
{
    be_process(7);
    root_mkdir("files/0.lock");
    for (int k = 0; k < LIMIT_LOCKFILE_NAMES; k++)
        root_write(root_create(greedy_path("files/0.lock/%d", k)),
                   greedy_path("x\n%1000s", "pid 1"));
    spread_and_back_up(100);
    root.holder.number = 7;
    tap_equal(TIMED("PID for 256 directories", root_write(root_find("files/0.lock/63"), "7")), 0,
              "one write gives a PID to all directories of a file");
    expire_all();
}

/* Each tail of the target leads far down before it fails. */
static void symlinks_in_lockfiles(void)
{
    char target[LIMIT_LOCKFILE_BYTES] = "";
    struct text text = {.data = target, .size = sizeof target};
    for (int i = 1; i < LIMIT_DEPTH; i++) {
        text_string(&text, "/files");
        root_mkdir(target + 1);
    }
    text_string(&text, "/1");
    be_process(7);
    root_mkdir("files/0.lock");
    for (int k = 0; k < LIMIT_LOCKFILE_NAMES; k++)
        root_symlink(target, greedy_path("files/0.lock/%d", k));
    spread_and_back_up(3000);
    expire_all();
}

/* Claims */

/* Locks every second byte through handle 1. Returns the result of the last request. */
static int64_t lock_ranges(int64_t lock, uint32_t file, uint64_t count)
{
    int64_t result = 0;
    for (uint64_t i = 0; i < count; i++)
        result = LOCK(.file = file, .handle = 1 + file, .owner = 1, .start = 2 * i, .bytes = 1,
                      .is_shared = true);
    return result;
}

static void many_ranges(void)
{
    const int64_t lock = make_deep_lock();
    LOCK(.handle = 1, .owner = 1, .start = 1000000, .bytes = 3);
    tap_ok(lock_ranges(lock, 0, LIMIT_FILE_RANGES - 1) > 0,
           "a file takes LIMIT_FILE_RANGES ranges");
    tap_equal(LOCK(.handle = 2, .owner = 2, .start = 1, .bytes = 1), -ENOLCK,
              "one more is refused");
    tap_equal(LOCK(.handle = 2, .owner = 2, .waits = true), -ENOLCK, "a wait is refused");
    tap_equal(UNLOCK(.handle = 1, .owner = 1, .start = 1000001, .bytes = 1), -ENOLCK,
              "a hole is refused");
    tap_ok(LOCK(.handle = 1, .owner = 1, .bytes = 1) > 0, "a range can still change its mode");
    tap_ok(TIMED("flock beside all ranges", LOCK(.handle = 1)) > 0,
           "the handle of the ranges gets a flock");
    TIMED("close with all ranges", close_handle(1));
    lock_ranges(lock, 0, LIMIT_FILE_RANGES);
    tap_ok(TIMED("lock over all ranges",
                 LOCK(.handle = 1, .owner = 1, .bytes = 2 * LIMIT_FILE_RANGES - 1)) > 0,
           "one range replaces them all");
    TIMED("unlock of that", UNLOCK(.handle = 1, .owner = 1));
    tap_equal(root_counts().claims, 0, "no claim is left");
}

/* Each claim lies in a hole of the one before it. */
static void nested_ranges(void)
{
    const int64_t lock = make_deep_lock();
    for (uint64_t i = 0; i < LIMIT_FILE_RANGES / 2 - 1; i++)
        LOCK(.handle = 1 + i % 2, .owner = 1, .start = i, .bytes = LIMIT_FILE_RANGES - 2 * i,
             .is_shared = i % 2);
    TIMED("close with nested ranges", close_handle(1));
}

static void many_grants(void)
{
    const int64_t lock = make_deep_lock();
    LOCK(.handle = 1);
    for (uint64_t i = 0; i < WAITERS; i++)
        LOCK(.handle = 2 + i, .is_shared = true, .waits = true);
    TIMED("release before 60,000 shared waiters", close_handle(1));
    tap_ok(root_counts().claims > LIMIT_BATCH / 2 && root_counts().claims <= LIMIT_BATCH,
           "a release grants a batch of waiters");
    tap_equal(LOCK(.handle = 1, .is_shared = true), -EWOULDBLOCK, "nobody passes the others");
    tap_ok(table_fixture_restore(root.fixture), "a snapshot restores that state");
    tap_ok(greedy_end_delays() && root_counts().claims == WAITERS,
           "the ends of delays grant the rest");
    tap_equal(greedy_force(lock, 0), -ENOLCK, "60,000 claims cannot be revoked at once");
    tap_equal(TIMED("limit of a lock with 60,000 claims", greedy_set_limit(lock, 2)), 0,
              "the limit above 60,000 claims can be raised");
    greedy_set_limit(lock, 1);
    for (uint64_t i = WAITERS; i <= LIMIT_WALK_STEPS; i++)
        LOCK(.handle = 2 + i, .is_shared = true);
    tap_equal(greedy_set_limit(lock, 2), -EINVAL,
              "the limit above more than LIMIT_WALK_STEPS claims cannot be raised");
    TIMED("restart of their daemon", table_fixture_start(root.fixture, 1, 1));
    tap_equal(root_counts().claims, LIMIT_WALK_STEPS + 1 - LIMIT_BATCH,
              "a restart ends a batch of claims");
}

static void waiters_on_many_files(void)
{
    const int64_t lock = make_deep_lock();
    LOCK(.handle = 1);
    root.node = 3;
    for (uint32_t i = 0; i < WAITERS; i++)
        LOCK(.file = i, .handle = 1 + i, .waits = true);
    TIMED("suspicion of 60,000 waiters", (greedy_suspect(3, true), 0));
    root.node = 1;
    LOCK(.handle = 2, .waits = true);
    close_handle(1);
    greedy_end_delays();
    tap_equal(root_counts().waiters, WAITERS, "a waiter passes those of a suspect");
    TIMED("restart of their daemon", table_fixture_start(root.fixture, 3, 3));
}

static void waiters_of_one_handle(void)
{
    const int64_t lock = make_deep_lock();
    greedy_set_limit(lock, 0);
    LOCK(.handle = 1);
    for (uint64_t i = 0; i < WAITERS; i++)
        LOCK(.handle = 2, .owner = i < LIMIT_FILE_RANGES / 4 ? 1 + i : 0, .is_shared = true,
             .waits = true);
    TIMED("release before 60,000 waiters of one handle", close_handle(1));
    TIMED("close of that handle", close_handle(2));
}

/* Each waiter is compared with all ranges of its owner before the one in its way is found. */
static void waiters_with_ranges(void)
{
    const int64_t lock = make_deep_lock();
    const uint64_t ranges = LIMIT_FILE_RANGES - LIMIT_RANGE_WAITERS;
    lock_ranges(lock, 0, ranges);
    LOCK(.handle = 2, .owner = 2, .start = 2 * ranges, .bytes = 2);
    for (uint64_t i = 1; i < LIMIT_RANGE_WAITERS; i++)
        LOCK(.handle = 1, .owner = i % 2, .waits = true);
    TIMED("unlock before waiters with many ranges",
          UNLOCK(.handle = 2, .owner = 2, .start = 2 * ranges, .bytes = 1));
    TIMED("release before them", close_handle(2));
    greedy_end_delays();
    tap_equal(root_counts().waiters, 0, "all of these waiters are granted");
}

/* Each grant is a downgrade that frees the bytes of the waiter before it. */
static void chain_of_grants(void)
{
    const int64_t lock = make_deep_lock();
    for (uint64_t i = 1; i <= LIMIT_RANGE_WAITERS; i++)
        LOCK(.handle = i, .owner = i, .start = i, .bytes = 1);
    for (uint64_t i = 1; i < LIMIT_RANGE_WAITERS; i++)
        LOCK(.handle = i, .owner = i, .start = i, .bytes = 2, .is_shared = true, .waits = true);
    TIMED("release before a chain of downgrades", close_handle(LIMIT_RANGE_WAITERS));
    greedy_end_delays();
    tap_equal(root_counts().waiters, 0, "the whole chain is granted");
}

/* The owner that starts the search holds many byte ranges, and each waiter is compared with
 * them. */
static void search_for_deadlock(void)
{
    const int64_t lock = make_deep_lock();
    const uint64_t bytes = LIMIT_FILE_RANGES;
    for (uint32_t file = 0; file < 16; file++) {
        LOCK(.file = file, .handle = 1 + file, .owner = 1, .bytes = bytes, .is_shared = true);
        for (uint64_t i = 1; i < bytes; i += 2)
            UNLOCK(.file = file, .handle = 1 + file, .owner = 1, .start = i, .bytes = 1);
    }
    for (uint64_t i = 0; i < LIMIT_RANGE_WAITERS; i++)
        LOCK(.handle = 100 + i, .owner = 100 + i, .start = bytes, .bytes = 1, .waits = true);
    TIMED("search for a deadlock",
          LOCK(.handle = 1, .owner = 1, .start = bytes, .bytes = 1, .waits = true));
}

/* The next handle after `handle` that shares a bucket with handle 1 in an index without a secret.
 */
static uint64_t next_colliding(uint64_t handle, uint64_t buckets)
{
    const uint64_t session = (uint64_t)GREEDY_LEARNER << 48;
    while ((hash_number(++handle ^ session) ^ hash_number(1 ^ session)) & (buckets - 1))
        ;
    return handle;
}

/* A learner chooses the numbers of its handles. */
static void colliding_handles(void)
{
    const int64_t lock = make_deep_lock();
    root.node = GREEDY_LEARNER;
    for (uint64_t i = 0, handle = 1; i < 4096; i++, handle = next_colliding(handle, 4096))
        LOCK(.handle = handle, .is_shared = true);
    root.node = 1;
    tap_equal(TIMED("limit of a lock with chosen handles", greedy_set_limit(lock, 2)), 0,
              "the owners of a lock are counted");
}

/* Each claim has a run of the same job, which ends with it. */
static void many_runs(void)
{
    const int64_t lock = greedy_make_lock(LOCK_TABLE_ROOT, "job");
    enum { RUNS = 7000 };
    for (uint32_t i = 0; i < RUNS; i++) {
        const int64_t token =
            LOCK(.file = i % 2, .handle = 1 + i % 2, .owner = 1, .start = i, .bytes = 1);
        root_submit((struct command){.type = COMMAND_BEGIN_RUN, .token = (uint64_t)token});
    }
    tap_equal(root_counts().runs, RUNS, "a job has thousands of runs in progress");
    tap_ok(table_fixture_restore(root.fixture) &&
               lock_table_work(root.fixture->table) < 1000ULL * RUNS,
           "restoring them is not quadratic");
    TIMED("close with 3,500 runs", close_handle(1));
}

static void many_locks(void)
{
    root.node = GREEDY_LEARNER;
    const int64_t lock = greedy_make_lock(LOCK_TABLE_ROOT, "top");
    tap_equal(greedy_chmod(lock, 0755), 0, "a learner changes the mode of its lock");
    for (int i = 0; i <= LIMIT_WALK_STEPS; i++)
        greedy_make_lock(lock, greedy_path("%d", i));
    tap_equal(TIMED("chmod above many locks on a learner", greedy_chmod(lock, 0700)), -EPERM,
              "a learner changes no mode above more than LIMIT_WALK_STEPS locks");
}

#define SCENE(function)                                                                            \
    {                                                                                              \
#function, function                                                                        \
    }

static const struct {
    const char *name;
    void (*run)(void);
} scenes[] = {
    SCENE(links),
    SCENE(large_tree),
    SCENE(lockfiles_and_orphans),
    SCENE(growth_among_orphans),
    SCENE(many_holders),
    SCENE(losers_of_one_path),
    SCENE(texts_in_lockfiles),
    SCENE(symlinks_in_lockfiles),
    SCENE(many_ranges),
    SCENE(nested_ranges),
    SCENE(many_grants),
    SCENE(waiters_on_many_files),
    SCENE(waiters_of_one_handle),
    SCENE(waiters_with_ranges),
    SCENE(chain_of_grants),
    SCENE(search_for_deadlock),
    SCENE(colliding_handles),
    SCENE(many_runs),
    SCENE(many_locks),
};

int main(int argc, char **argv)
{
    for (size_t i = 0; i < sizeof scenes / sizeof *scenes; i++) {
        if (argc > 1 && strcmp(argv[1], scenes[i].name) != 0)
            continue;
        greedy_begin();
        scenes[i].run();
        tap_ok(root.fixture->most_work <= LIMIT_COMMAND_WORK,
               "%s: the work of each command is bounded: %" PRIu64, scenes[i].name,
               root.fixture->most_work);
    }
    root_end();
    return tap_done();
}
