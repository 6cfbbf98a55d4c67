/*
 * Tests what --restore and --recover check in a backup and in the data directory before they
 * replace a cluster. tests/cluster/restore.t tests the cluster that results.
 */
#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>

#include "fs/daemon/restore.h"
#include "fs/io/os/clock.h"
#include "fs/io/store/cluster_file.h"
#include "fs/io/store/disk.h"
#include "fs/wire/format.h"
#include "raft/raft.h"
#include "tests/lib/files.h"
#include "tests/lib/tap.h"
#include "tests/lib/wal_inspect.h"

enum { DAY_MS = 24 * 3600 * 1000 };

static struct config config;
static struct cluster cluster;
static char said[4096];

static void must(bool is_done)
{
    assert(is_done);
}

/* Returns whether the daemon may start, or the step of the `lockfs` tool succeeds, and leaves its
 * messages in `said`. */
static bool starts(void)
{
    const int before = dup(STDERR_FILENO);
    const int output = dup(STDOUT_FILENO);
    const bool is_step =
        config.prepare == CONFIG_STEP_PLAN || config.prepare == CONFIG_STEP_REPLACE;
    const int file = open("said", O_WRONLY | O_CREAT | O_TRUNC, 0600);

    must(before >= 0 && file >= 0 && dup2(file, STDERR_FILENO) >= 0);
    must(output >= 0 && fflush(stdout) == 0 && dup2(file, STDOUT_FILENO) >= 0);
    const bool may_start =
        is_step ? restore_run_step(&config) == EXIT_DONE : restore_prepare(&config);
    must(fflush(stdout) == 0 && dup2(output, STDOUT_FILENO) >= 0 && close(output) == 0);
    must(dup2(before, STDERR_FILENO) >= 0 && close(before) == 0 && close(file) == 0);
    disk_read_file(AT_FDCWD, "said", said, sizeof said);
    return may_start;
}

static void expect_refused(const char *words, const char *what)
{
    const size_t before = files_count("data", "re*ing");
    if (!tap_ok(!starts() && strstr(said, words) && !files_count("data", "abandoned-*") &&
                    files_count("data", "re*ing") == before,
                "%s is refused before anything is replaced", what))
        tap_note("%s", said);
}

static void prepare_restore(void)
{
    nftw("data", files_remove_one, 8, FTW_DEPTH | FTW_PHYS);
    config = (struct config){.data = "/proc/self/cwd/data",
                             .restore = "backup",
                             .cluster.settings = {10000, 500, 100, 50}};
    files_put_backup("backup", 1, 1);
}

static void test_backups(void)
{
    prepare_restore();
    FILE *file = fopen("backup", "a");
    must(file && fputs("more", file) >= 0 && fclose(file) == 0);
    expect_refused("damaged", "a backup with text after its end");
    files_put("backup", "lockfs-backup 1\n");
    expect_refused("truncated", "a backup without its end");
    files_put_backup("backup", clock_wall_ms() + DAY_MS, 1);
    expect_refused("in the future", "a backup from the future");
    files_put_backup("backup", 1, (uint64_t)clock_wall_ms() * 1000);
    expect_refused("so recently", "a backup whose tokens have caught up with the clock");
    prepare_restore();
    config.cluster.settings.ttl_ms = 1;
    expect_refused("ttl", "a restore with inconsistent settings");

    prepare_restore();
    tap_ok(starts() && files_count("data", "restored"), "an intact backup is restored");
    tap_ok(starts() && strstr(said, "does nothing"), "a backup is not restored a second time");
    unlink("data/restored");
    expect_refused("has the data of a cluster", "a restore over a cluster's data");
}

static void test_interrupted(void)
{
    config.restore[0] = '\0';
    files_put("data/restoring", "lockfs-backup 1\n");
    expect_refused("truncated", "an interrupted restore with a damaged backup");
    files_put_backup("data/restoring", clock_wall_ms() + DAY_MS, 1);
    expect_refused("in the future", "an interrupted restore after the clock was set back");
    files_put_backup("data/restoring", 1, 1);
    files_put("data/replacing", "");
    tap_ok(starts() && files_count("data", "restoring"),
           "a start leaves an interrupted `lockfs restore` to that command");
    config.prepare = CONFIG_STEP_INIT;
    expect_refused("interrupted", "`lockfs init` after an interrupted `lockfs restore`");
    config.prepare = CONFIG_STEP_LEAVE;
    expect_refused("interrupted", "`lockfs join` after an interrupted `lockfs restore`");
    config.prepare = CONFIG_STEP_NONE;
    unlink("data/replacing");
    tap_ok(starts() && files_count("data", "restored"),
           "a start finishes an interrupted --restore");
}

static void answer(uint64_t identity)
{
    char word[32];
    snprintf(word, sizeof word, "abandon-%06" PRIx64, identity & 0xffffff);
    files_put("answer", word);
    must(freopen("answer", "r", stdin) != NULL);
}

/* Leaves a cluster whose snapshot ends with entry 1 of term 1, and confirms its recovery. */
static void prepare_recovery(void)
{
    prepare_restore();
    must(starts() && cluster_load_from(AT_FDCWD, "data/cluster", &cluster) == 0);
    config.restore[0] = '\0';
    config.recover = config.ignores_clock = true;
    answer(cluster.members[0].identity);
}

static void store_cluster(void)
{
    const int directory = open("data", O_RDONLY | O_DIRECTORY);
    must(cluster_store(directory, &cluster) == 0 && close(directory) == 0);
}

static void remove_log(void)
{
    for (char name[] = "data/log-0000000000000001"; unlink(name) == 0;)
        name[sizeof name - 2]++;
}

/* Replaces the log by two entries that are not commands of this version. */
static void write_unknown_entries(uint64_t term)
{
    struct wal_found found = {0};
    struct wal *wal = NULL;
    uv_loop_t loop;

    remove_log();
    must(uv_loop_init(&loop) == 0 && wal_open(&loop, &disk_real, "data", NULL, &wal_inspect_handler,
                                              &found, said, sizeof said, &wal) == 0);
    for (uint64_t index = 1; index <= 2; index++)
        wal_append_entry(wal, index, index, term, RAFT_ENTRY_COMMAND, "\xff", 1);
    wal_settle(wal);
    wal_close(wal);
    uv_run(&loop, UV_RUN_DEFAULT);
    uv_loop_close(&loop);
}

static void test_own_data(void)
{
    prepare_recovery();
    config.ignores_clock = false;
    expect_refused("so recently", "a recovery right after a restore");
    config.ignores_clock = true;
    answer(cluster.members[0].identity + 1);
    expect_refused("not confirmed", "a recovery with the word of another directory");
    files_put("data/log-0000000000000001", "");
    expect_refused("too early", "a recovery from a damaged log");
    remove_log();
    expect_refused("no log", "a recovery without a log");
    write_unknown_entries(1);
    expect_refused("another version", "a recovery from a log with an unknown command");
    write_unknown_entries(2);
    answer(cluster.members[0].identity);
    tap_ok(starts() && strstr(said, "term 1 with entry 1,"),
           "a recovery ignores a log that conflicts with a leader's snapshot");
    tap_ok(starts() && !strstr(said, "abandon-"), "recovered data is not recovered again");
    files_put("data/original", "");
    tap_ok(starts() && strstr(said, "abandon-"), "a copy of recovered data can be recovered");

    prepare_recovery();
    cluster.format = format_latest + 1;
    store_cluster();
    expect_refused("another version", "a recovery from data of a later format");
    cluster.format = format_latest;
    cluster.members[0].learner = true;
    store_cluster();
    tap_ok(starts() && strstr(said, "lacks the cluster key"),
           "a recovery does not take a learner's key for the cluster's");
}

static void expect_plan_and_replacement(const char *what)
{
    files_put("data/replacing", "");
    config.prepare = CONFIG_STEP_PLAN;
    tap_ok(starts() && !files_count("data", "abandoned-*") && files_count("data", "replacing"),
           "the plan of %s replaces nothing", what);
    config.prepare = CONFIG_STEP_REPLACE;
    tap_ok(starts() && files_count("data", "abandoned-*") && !files_count("data", "re*ing"),
           "%s sets the old data aside, and lets the daemon start", what);
}

static void test_restore_command(void)
{
    prepare_restore();
    config.prepare = CONFIG_STEP_PLAN;
    tap_ok(starts() && !files_count(".", "data"), "a plan creates no data directory");
    config.restore[0] = '\0';
    expect_refused("join token", "a forced join without a join token");

    prepare_restore();
    must(starts());
    config.prepare = CONFIG_STEP_REPLACE;
    strcpy(config.restore, "/proc/self/cwd/data/restored");
    expect_refused("move it out", "`lockfs restore` of a file in the data directory");
    strcpy(config.restore, "backup");
    files_put("backup", "lockfs-backup 1\n");
    expect_refused("truncated", "`lockfs restore` of a truncated backup");
    files_put_backup("backup", clock_wall_ms() + DAY_MS, 1);
    expect_refused("in the future", "`lockfs restore` of a backup from the future");
    files_put_backup("backup", 1, 1);
    config.cluster.settings.ttl_ms = 1;
    expect_refused("ttl", "`lockfs restore` with inconsistent settings");
    config.cluster.settings.ttl_ms = 10000;
    files_put_backup("data/restoring", 1, (uint64_t)(clock_wall_ms() + DAY_MS) * 1000);
    expect_refused("so recently", "`lockfs restore` over tokens that are ahead of the clock");
    unlink("data/restoring");
    config.ignores_clock = true;
    expect_plan_and_replacement("`lockfs restore`");
}

static void test_recover_command(void)
{
    prepare_recovery();
    config.prepare = CONFIG_STEP_REPLACE;
    config.ignores_clock = false;
    expect_refused("so recently", "`lockfs recover` right after a restore");
    config.ignores_clock = true;
    config.cluster.settings.ttl_ms = 1;
    expect_refused("ttl", "`lockfs recover` with inconsistent settings");
    config.cluster.settings.ttl_ms = 10000;
    expect_plan_and_replacement("`lockfs recover`");
    config.ignores_clock = false;
    files_put("data/joining", "");
    tap_ok(starts() && files_count("data", "abandoned-*") == 1 && !files_count("data", "joining"),
           "a repeated `lockfs recover` keeps the cluster, and cancels a join");

    prepare_recovery();
    config.prepare = CONFIG_STEP_REPLACE;
    files_put("data/log-0000000000000001", "");
    expect_refused("too early", "`lockfs recover` from a damaged log");
    files_put_backup("data/restoring", 1, 1);
    expect_refused("interrupted", "`lockfs recover` after an interrupted restore");
    must(rename("data/restoring", "data/recovering") == 0);
    expect_plan_and_replacement("a resumed `lockfs recover`");
}

int main(void)
{
    char scratch[] = "/tmp/test_restore.XXXXXX";

    must(mkdtemp(scratch) && chdir(scratch) == 0);
    test_backups();
    test_interrupted();
    test_own_data();
    test_restore_command();
    test_recover_command();
    return nftw(scratch, files_remove_one, 8, FTW_DEPTH | FTW_PHYS) ? 1 : tap_done();
}
