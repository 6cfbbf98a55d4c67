/*
 * Tests the order in which the small files of the data directory are synced, renamed and removed,
 * and that a failed sync fails the operation. These files do not go through struct disk, so the
 * simulated power failures never reach them, and a killed process does not show a missing sync.
 * The linker redirects the system calls to this file.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "fs/daemon/restore.h"
#include "fs/io/mount/closed_directory.h"
#include "fs/io/mount/guard.h"
#include "fs/io/store/data_dir.h"
#include "fs/io/store/disk.h"
#include "tests/lib/files.h"
#include "tests/lib/tap.h"

/* The tested functions need an absolute path. */
#define DATA "/proc/self/cwd/data"
#define LOG  "log-0000000000000001"
/* The steps by which a file of the data directory gets new contents. */
#define STORE(name) "sync identity.new; rename to " name "; sync data; "

static char scratch[] = "/tmp/sync-order.XXXXXX";
static char message[512];
static struct data_dir data_dir;

static char steps[4096];
static unsigned syncs;
static unsigned failing_sync; /* counts from 1; 0 if none fails */

static int note(int result, const char *verb, const char *name)
{
    const size_t len = strlen(steps);
    if (result == 0)
        snprintf(steps + len, sizeof steps - len, "%s %s; ", verb, name);
    return result;
}

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker's names */
__typeof__(fsync) __wrap_fsync, __wrap_fdatasync;
__typeof__(renameat) __wrap_renameat, __real_renameat;
__typeof__(unlinkat) __wrap_unlinkat, __real_unlinkat;
int __wrap_fuse_session_mount(struct fuse_session *session, const char *path);

int __wrap_fsync(int file)
{
    char link[32];
    char path[PATH_MAX] = "";

    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) < 0)
        abort();
    errno = EIO;
    return note(++syncs == failing_sync ? -1 : 0, "sync", strrchr(path, '/') + 1);
}

int __wrap_fdatasync(int file)
{
    return __wrap_fsync(file);
}

int __wrap_renameat(int old, const char *from, int next, const char *to)
{
    return note(__real_renameat(old, from, next, to), old == next ? "rename to" : "move", to);
}

int __wrap_unlinkat(int directory, const char *name, int flags)
{
    return note(__real_unlinkat(directory, name, flags), "remove", name);
}

int __wrap_fuse_session_mount(struct fuse_session *session, const char *path)
{
    (void)session;
    return note(0, "mount on", path);
}
/* NOLINTEND(bugprone-reserved-identifier) */

/* prove(1) shows standard error, where expected messages would look like a failure. */
static int hide_errors(void)
{
    const int errors = dup(STDERR_FILENO);
    dup2(STDOUT_FILENO, STDERR_FILENO);
    return errors;
}

static void show_errors(int errors)
{
    dup2(errors, STDERR_FILENO);
    close(errors);
}

/* The operations. Each gets an open data directory with a log, and returns 0 if it succeeds. */

static int reopen(void)
{
    data_dir_close(&data_dir);
    return data_dir_open(DATA, NULL, message, sizeof message, &data_dir);
}

static int create(void)
{
    nftw(DATA, files_remove_one, 8, FTW_DEPTH | FTW_PHYS);
    return reopen();
}

static int replace_file(void)
{
    return disk_replace_file(data_dir.directory, "tags", "identity.new", "new", 3);
}

static int mark_and_unmark(void)
{
    return data_dir_set_invited(data_dir.directory, true) ||
           data_dir_set_invited(data_dir.directory, false);
}

static int mark_as_clone(void)
{
    return data_dir_mark_as_clone(&data_dir);
}

static int discard_unserved(void)
{
    files_put("data/unserved", "");
    return reopen();
}

static int finish_join(enum old_data old_data)
{
    data_dir.identity++;
    data_dir.has_old_data = true;
    return data_dir_finish_join(&data_dir, DATA, old_data);
}

static int replace_member(void)
{
    return finish_join(OLD_DATA_REPLACED);
}

static int join_elsewhere(void)
{
    /* With many files, `cluster` is unlikely to be the first in the directory by chance. */
    for (char name[] = "data/a"; name[5] <= 'z'; name[5]++)
        files_put(name[5] == 'm' ? "data/cluster" : name, "");
    return finish_join(OLD_DATA_SET_ASIDE);
}

static int finish_recovery(void)
{
    static const struct config config = {.data = DATA, .cluster.settings = {10000, 500, 100, 50}};

    files_put_backup("data/recovering", 1, 1);
    files_put("data/" DATA_DIR_FORMER_CLUSTER, "");
    data_dir_close(&data_dir);
    const int errors = hide_errors();
    const bool is_done = restore_prepare(&config);
    show_errors(errors);
    return !is_done;
}

static int note_serving(void)
{
    chmod(DATA, S_ISUID | 0700); /* the mark of a mount point that has not served */
    guard_note_serving(DATA);
    return 0;
}

/* An ordinary user guards a mount point by removing its permissions, and restores them briefly in
 * order to mount. */
static int guard_without_root(void)
{
    const uid_t before = geteuid();
    const uid_t user = before ? before : 65534;
    bool is_immutable;
    char path[sizeof scratch + sizeof "/mount"];

    if (chmod(".", 0755) || mkdir("mount", 0700) || chown("mount", user, (gid_t)-1) ||
        seteuid(user))
        return -errno;
    snprintf(path, sizeof path, "%s/mount", scratch);
    const int errors = hide_errors();
    const int error = guard_install(path, &is_immutable, message, sizeof message) ||
                      closed_directory_mount(NULL, path, message, sizeof message);
    show_errors(errors);
    return seteuid(before) || rmdir("mount") || error;
}

static int run(int (*operation)(void), unsigned failing)
{
    failing_sync = 0;
    const int error = create();
    assert(!error);
    files_put("data/" LOG, "");
    steps[0] = '\0';
    syncs = 0;
    failing_sync = failing;
    return operation();
}

/* `pattern` is for fnmatch(3). The operation may ignore the failure of `optional` syncs, such as
 * the two of the file `original`. */
static void check(const char *what, int (*operation)(void), unsigned optional, const char *pattern)
{
    unsigned ignored = 0;

    if (!tap_ok(run(operation, 0) == 0 && fnmatch(pattern, steps, 0) == 0,
                "%s syncs each step before those that depend on it", what))
        tap_note("%s", steps);
    for (unsigned failing = syncs; failing > 0; failing--)
        ignored += run(operation, failing) == 0;
    tap_equal(ignored, optional, "%s fails if a necessary sync fails", what);
}

static void test_incomplete_files(void)
{
    struct rlimit before;
    char text[16];

    tap_ok(run(replace_file, 1) == -EIO && !steps[0], "a file that is not synced is not renamed");
    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &before);
    setrlimit(RLIMIT_FSIZE, &(struct rlimit){1, before.rlim_max});
    const int error = replace_file();
    setrlimit(RLIMIT_FSIZE, &before);
    tap_ok(error && !steps[0], "a file that is written only in part is not renamed");
    files_put("data/identity.new", "left over");
    replace_file();
    tap_equal(disk_read_file(data_dir.directory, "tags", text, sizeof text), 3,
              "a file keeps no bytes of an interrupted attempt");
}

int main(void)
{
    if (!mkdtemp(scratch) || chdir(scratch) != 0)
        return 1;
    data_dir.directory = data_dir.lock_file = -1;
    check("replacing a file", replace_file, 0, STORE("tags"));
    check("a first start", create, 2, "sync sync-order.*; " STORE("identity") STORE("original"));
    check("a later start", reopen, 0, "sync data; ");
    check("marking a join", mark_and_unmark, 0, "sync data; remove joining; sync data; ");
    check("marking a clone", mark_as_clone, 0, "sync original; ");
    check("marking a mount point", note_serving, 1, "sync *; ");
    check("guarding a mount point", guard_without_root, 2, "sync mount; mount on *; sync mount; ");
    check("discarding a cluster that never served", discard_unserved, 2,
          "remove " LOG "; sync data; *remove identity; remove unserved; sync data; *");
    check("replacing a member", replace_member, 2,
          STORE("tags") "remove " LOG "; sync data; " STORE("identity") STORE("original"));
    check("joining another cluster", join_elsewhere, 2,
          "*rename to identity; sync abandoned-????????????????; move cluster; "
          "sync abandoned-????????????????; sync data; "
          "move *; sync abandoned-????????????????; " STORE("identity") STORE("original"));
    check("a recovery", finish_recovery, 2,
          "*sync " LOG "; sync snapshot-*; sync data; sync cluster.new; rename to cluster; "
          "sync data; rename to recovered; sync data; remove former-cluster; ");
    test_incomplete_files();
    data_dir_close(&data_dir);
    return nftw(scratch, files_remove_one, 8, FTW_DEPTH | FTW_PHYS) ? 1 : tap_done();
}
