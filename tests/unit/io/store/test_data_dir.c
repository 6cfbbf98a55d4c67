/*
 * Tests how the data directory is created, locked and identified, and that unsuitable directories
 * are refused.
 */
#include "fs/io/os/compat.h"
#include "fs/io/os/machine.h"
#include "fs/io/store/cluster_file.h"
#include "fs/io/store/data_dir.h"
#include "fs/io/store/disk.h"
#include "fs/io/store/disk_format.h"
#include "fs/wire/format.h"
#include "tests/lib/files.h"
#include "tests/lib/tap.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

static char scratch[] = "/tmp/test_data_dir.XXXXXX";
static char message[512];

/* The next four functions take the place of the real ones, so that a test can choose their results.
 */
static struct machine machine = {.name = "test", .id = "1", .id_lasts = true, .boot = "boot"};
static const char *removed_before_flock;
static int filesystem_type = EXT4_SUPER_MAGIC;

struct machine machine_identify(void)
{
    return machine;
}

bool machine_may_share(const char *path)
{
    (void)path;
    return filesystem_type != EXT4_SUPER_MAGIC;
}

int flock(int file, int operation)
{
    if (removed_before_flock)
        unlink(removed_before_flock);
    removed_before_flock = NULL;
    return (int)syscall(SYS_flock, file, operation);
}

int fstatfs(int file, struct statfs *ret_status)
{
    (void)file;
    *ret_status = (struct statfs){.f_type = filesystem_type};
    return 0;
}

static const char *in_scratch(const char *name)
{
    static char path[512];
    snprintf(path, sizeof path, "%s/%s", scratch, name);
    return path;
}

static void write_file(const char *name, const char *text)
{
    int file = open(in_scratch(name), O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert(file >= 0);
    ssize_t done = write(file, text, strlen(text));
    assert(done == (ssize_t)strlen(text));
    close(file);
}

static size_t read_file(const char *name, char *text, size_t size)
{
    int file = open(in_scratch(name), O_RDONLY);
    ssize_t len = file < 0 ? 0 : read(file, text, size - 1);
    if (file >= 0)
        close(file);
    assert(len >= 0);
    text[len] = '\0';
    return (size_t)len;
}

static int try_open(const char *name, struct data_dir *ret_data_dir)
{
    message[0] = '\0';
    return data_dir_open(in_scratch(name), NULL, message, sizeof message, ret_data_dir);
}

static void expect_refused(const char *name, int error, const char *word, const char *what)
{
    struct data_dir data_dir = {.lock_file = -1};
    int result = try_open(name, &data_dir);
    tap_ok(result == error && strstr(message, word) && strstr(message, scratch), "%s: %s", what,
           message);
    if (!result)
        data_dir_close(&data_dir);
}

static bool is_taken_for_clone(const char *name)
{
    struct data_dir data_dir;
    const int error = try_open(name, &data_dir);
    assert(!error);
    data_dir_close(&data_dir);
    return data_dir.is_clone;
}

static void test_written_over(void)
{
    /* The clock of the filesystem may not advance during this test, so the original is made old. */
    const struct timespec long_ago[2] = {{.tv_sec = 1}, {.tv_sec = 1}};
    char identity[200];

    utimensat(AT_FDCWD, in_scratch("other/identity"), long_ago, 0);
    unlink(in_scratch("other/original"));
    is_taken_for_clone("other");
    chmod(in_scratch("other/identity"), 0640);
    tap_ok(!is_taken_for_clone("other"), "a change of permissions makes no copy");
    read_file("other/identity", identity, sizeof identity);
    write_file("other/identity", identity);
    tap_ok(is_taken_for_clone("other"), "files that were written over their originals are a copy");
}

static void test_make(void)
{
    struct data_dir data_dir;
    struct stat status;

    tap_equal(try_open("state/lockfs/data", &data_dir), 0, "a directory is made, with its parents");
    tap_ok(stat(in_scratch("state/lockfs/data"), &status) == 0 && (status.st_mode & 0777) == 0700,
           "the directory is for its owner alone");
    uint64_t identity = data_dir.identity;
    tap_ok(identity != 0, "a new directory gets an identity");
    tap_ok(fcntl(data_dir.lock_file, F_GETFD) & FD_CLOEXEC, "programs do not inherit the lock");
    data_dir_close(&data_dir);
    tap_equal(try_open("state/lockfs/data/", &data_dir), 0, "the directory is opened again");
    tap_ok(data_dir.identity == identity, "a reopened directory has the same identity");
    data_dir_close(&data_dir);
    tap_equal(try_open("other", &data_dir), 0, "a second directory is made");
    tap_ok(data_dir.identity != identity, "a second directory has another identity");
    data_dir_close(&data_dir);
}

static void test_lock(void)
{
    struct data_dir data_dir;
    char expected[64];
    int opened[2];
    int done[2];
    char byte;

    int error = pipe(opened) || pipe(done);
    assert(!error);
    pid_t child = fork();
    if (child == 0) {
        struct data_dir mine;
        close(done[1]);
        byte = try_open("locked", &mine) == 0;
        if (write(opened[1], &byte, 1) != 1)
            _exit(1);
        (void)!read(done[0], &byte, 1);
        _exit(0);
    }
    ssize_t len = read(opened[0], &byte, 1);
    tap_ok(len == 1 && byte, "a process locks the directory");
    snprintf(expected, sizeof expected, "(PID %ld)", (long)child);
    expect_refused("locked", -EBUSY, expected, "a second process is refused");
    expect_refused("locked", -EBUSY, expected, "a second process is refused again");
    unlink(in_scratch("locked/lock"));
    expect_refused("locked", -EBUSY, "was removed",
                   "the directory stays locked without its file 'lock'");
    expect_refused("locked", -EBUSY, "was removed",
                   "the directory stays locked with a new file 'lock'");
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    tap_equal(try_open("locked", &data_dir), 0, "the directory is free once the process is killed");
    expect_refused("locked", -EBUSY, "is in use", "a second open in the same process is refused");
    data_dir_close(&data_dir);
    close(opened[0]), close(opened[1]), close(done[0]), close(done[1]);
}

static void test_identity(void)
{
    struct data_dir data_dir;
    char good[128];
    char bad[128];
    bool refused = true;

    int error = try_open("identity", &data_dir);
    assert(!error);
    uint64_t identity = data_dir.identity;
    data_dir_close(&data_dir);
    size_t len = read_file("identity/identity", good, sizeof good);
    for (size_t i = 0; i < len; i++) {
        memcpy(bad, good, sizeof good);
        bad[i] ^= 1;
        write_file("identity/identity", bad);
        error = try_open("identity", &data_dir);
        if (error != -EBADMSG && error != -EPROTO) {
            refused = false;
            tap_note("byte %zu: %d %s", i, error, message);
        }
        if (!error)
            data_dir_close(&data_dir);
    }
    tap_ok(refused, "each flipped bit is refused");
    write_file("identity/identity", "");
    expect_refused("identity", -EBADMSG, "damaged", "an empty identity");
    memcpy(bad, good, sizeof good);
    bad[len - 1] = '\0';
    write_file("identity/identity", bad);
    expect_refused("identity", -EBADMSG, "damaged", "a short identity");
    write_file("identity/identity", "lockfs-data 2 something else\n");
    expect_refused("identity", -EPROTO, "version 2", "a version from the future");
    write_file("identity/identity", good);
    write_file("identity/identity.new", "left over");
    tap_ok(try_open("identity", &data_dir) == 0 && data_dir.identity == identity,
           "an undamaged identity is read back");
    data_dir_close(&data_dir);
    unlink(in_scratch("identity/identity"));
    write_file("identity/log-0000000000000001", "");
    expect_refused("identity", -EBADMSG, "missing", "a log without an identity");
    unlink(in_scratch("identity/log-0000000000000001"));
    write_file("identity/reserve", "");
    expect_refused("identity", -EBADMSG, "missing", "a reserve without an identity");
    unlink(in_scratch("identity/reserve"));
    write_file("identity/mine", "of somebody");
    expect_refused("identity", -ENOTEMPTY, "mine", "a directory with foreign files");
    len = read_file("identity/mine", bad, sizeof bad);
    tap_ok(len == 11 && strcmp(bad, "of somebody") == 0, "foreign files are left alone");
    unlink(in_scratch("identity/mine"));
    tap_ok(try_open("identity", &data_dir) == 0 && data_dir.made && data_dir.identity != identity,
           "an emptied directory gets a new identity");
    data_dir_close(&data_dir);
}

static void test_not_fit(void)
{
    char name[5000];

    write_file("file", "");
    expect_refused("file", -ENOTDIR, "Not a directory", "a file");
    expect_refused("file/below", -ENOTDIR, "Not a directory", "below a file");
    memset(name, 'x', sizeof name - 1);
    name[sizeof name - 1] = '\0';
    struct data_dir data_dir;
    int error = data_dir_open(name, NULL, message, sizeof message, &data_dir);
    tap_equal(error, -ENAMETOOLONG, "an overlong name is refused");
    memset(stpcpy(name, in_scratch("missing")), '/', PATH_MAX);
    name[PATH_MAX - NAME_MAX] = '\0';
    tap_equal(data_dir_open(name, NULL, message, sizeof message, &data_dir), -ENAMETOOLONG,
              "a path that leaves no room for the names of its files is refused");
    mkdir(in_scratch("shared"), 0700);
    chmod(in_scratch("shared"), 0770);
    expect_refused("shared", -EPERM, "770", "a directory that others can write to");
    error = data_dir_open("/proc/self/lockfs", NULL, message, sizeof message, &data_dir);
    tap_ok(error && strstr(message, "cannot be created"),
           "a directory that cannot be made is refused: %s", message);
    error = data_dir_open("/sys/kernel", NULL, message, sizeof message, &data_dir);
    tap_ok(error && strstr(message, geteuid() ? "belongs to" : "does not belong to lockfs"),
           "a directory of the system is refused: %s", message);
    if (geteuid() == 0) {
        mkdir(in_scratch("foreign"), 0700);
        error = chown(in_scratch("foreign"), 12345, 12345);
        assert(!error);
        expect_refused("foreign", -EPERM, "user 12345", "another user's directory");
        return;
    }
    mkdir(in_scratch("readonly"), 0500);
    expect_refused("readonly", -EACCES, "cannot be written",
                   "a directory without write permission");
}

static void test_not_new(void)
{
    struct data_dir data_dir;
    const char *path = in_scratch("not-new");
    tap_equal(data_dir_open(path, "say so", message, sizeof message, &data_dir), -ENOENT,
              "a new directory is refused where none may be made");
    tap_ok(strstr(message, "is new: say so") != NULL, "the refusal has the caller's advice: %s",
           message);
    tap_equal(data_dir_open(path, "say so", message, sizeof message, &data_dir), -ENOENT,
              "the new directory is refused a second time");
    tap_ok(access(in_scratch("not-new/lock"), F_OK) != 0, "the refusal leaves no file");
    path = in_scratch("not-new");
    tap_equal(data_dir_open(path, NULL, message, sizeof message, &data_dir), 0,
              "a new directory is accepted where one may be made");
    tap_ok(data_dir.made && !data_dir.has_log, "the new directory is reported as made");
    data_dir_close(&data_dir);
    tap_equal(data_dir_open(path, "say so", message, sizeof message, &data_dir), 0,
              "the directory is not new the next time");
    data_dir_close(&data_dir);
}

/* Only what this test can have made. */
static void remove_all(void)
{
    static const char *const names[] = {
        "state/lockfs/data/lock",
        "state/lockfs/data/host",
        "state/lockfs/data/original",
        "state/lockfs/data/identity",
        "state/lockfs/data",
        "state/lockfs",
        "state",
        "other/lock",
        "other/host",
        "other/original",
        "other/identity",
        "other",
        "locked/lock",
        "locked/host",
        "locked/original",
        "locked/identity",
        "locked",
        "identity/lock",
        "identity/host",
        "identity/original",
        "identity/identity",
        "identity/identity.new",
        "identity/mine",
        "identity",
        "not-new/lock",
        "not-new/host",
        "not-new/original",
        "not-new/identity",
        "not-new",
        "file",
        "shared",
        "lock",
        "host",
        "original",
        "identity",
        "foreign",
        "readonly",
    };
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        remove(in_scratch(names[i]));
    tap_ok(rmdir(scratch) == 0, "no other file was left");
}

static void test_tags(void)
{
    struct data_dir data_dir;
    char tags[MACHINE_TAGS_BYTES];
    int error = try_open("tagged", &data_dir);
    for (data_dir.identity = 1; !error && data_dir.identity <= LIMIT_MACHINE_TAGS + 1;
         data_dir.identity++)
        error = data_dir_finish_join(&data_dir, in_scratch("tagged"), OLD_DATA_SET_ASIDE);
    data_dir_read_tags(&data_dir, false, tags);
    tap_ok(!error && strtol(tags, NULL, 16) == LIMIT_MACHINE_TAGS + 1 &&
               strcmp(strrchr(tags, ','), ",00000002") == 0,
           "a join beyond LIMIT_MACHINE_TAGS drops the oldest tag");
    data_dir_discard(&data_dir, in_scratch("tagged"));
    data_dir_close(&data_dir);
    tap_equal(rmdir(in_scratch("tagged")), 0, "a directory that is discarded loses its tags");
}

static struct data_dir must_open(const char *name)
{
    struct data_dir data_dir;
    const int error = try_open(name, &data_dir);
    assert(!error);
    return data_dir;
}

/* Offers a secret that begins with `drawn`. Returns the first byte of the one to use, or a negative
 * errno. */
static int attempt(struct data_dir *data_dir, uint64_t id, unsigned char drawn)
{
    unsigned char secret[JOIN_SECRET_BYTES] = {drawn};
    const int error = data_dir_begin_replacement(data_dir, id, secret);
    return error ? error : secret[0];
}

static void remove_directory(struct data_dir *data_dir, const char *name)
{
    data_dir_close(data_dir);
    nftw(in_scratch(name), files_remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

static void test_attempts(void)
{
    struct data_dir data_dir = must_open("retired");
    tap_ok(attempt(&data_dir, 3, 1) == 1 && !data_dir_is_invited(data_dir.directory),
           "a replacement does not mark the directory as joining");
    data_dir_close(&data_dir);
    data_dir = must_open("retired");
    tap_equal(attempt(&data_dir, 3, 2), 1, "the next start repeats the stored attempt");
    tap_equal(attempt(&data_dir, 4, 3), 3, "an attempt to replace another id is not repeated");

    usleep(30 * 1000); /* the filesystem's clock must advance */
    struct data_dir copy = must_open("copy");
    tap_ok(linkat(data_dir.directory, "successor", copy.directory, "successor", 0) == 0 &&
               attempt(&copy, 4, 4) == 4,
           "a copy does not repeat its original's attempt");
    data_dir_set_invited(data_dir.directory, false);
    tap_equal(attempt(&data_dir, 4, 5), 5, "a finished attempt is not repeated");
    mkdirat(data_dir.directory, "identity.new", 0700);
    tap_ok(attempt(&data_dir, 5, 6) < 0, "an attempt that cannot be stored fails");
    remove_directory(&copy, "copy");
    remove_directory(&data_dir, "retired");
}

static void test_old_data(enum old_data old_data, const char *what)
{
    const bool replaces = old_data == OLD_DATA_REPLACED;
    char before[MACHINE_TAGS_BYTES];
    char after[MACHINE_TAGS_BYTES];
    struct data_dir data_dir = must_open("old");
    write_file("old/cluster", "key");
    write_file("old/log-0000000000000001", "entries");
    write_file("old/tags", "0000abcd");
    int error = data_dir_mark_as_clone(&data_dir);
    data_dir_close(&data_dir);
    data_dir = must_open("old");
    tap_ok(!error && data_dir.is_clone && data_dir.has_log,
           "a marked directory is a copy before %s", what);
    attempt(&data_dir, 3, 1);
    data_dir.identity = 7;
    error = data_dir_finish_join(&data_dir, in_scratch("old"), old_data);
    data_dir_close(&data_dir);
    data_dir = must_open("old");
    tap_ok(!error && !data_dir.is_clone && !data_dir.has_log && data_dir.identity == 7,
           "%s leaves an original with the new identity and no log", what);
    tap_equal(files_count(in_scratch("old"), "cluster"), replaces, "%s %s the file 'cluster'", what,
              replaces ? "keeps" : "removes");
    tap_equal(files_count(in_scratch("old"), "abandoned-*"), old_data == OLD_DATA_SET_ASIDE,
              "%s sets the old data aside only if they are of another cluster", what);
    data_dir_read_tags(&data_dir, false, before);
    tap_equal(strstr(before, "0000abcd") != NULL, replaces, "%s %s the original's tag", what,
              replaces ? "keeps" : "drops");
    if (replaces) {
        tap_equal(attempt(&data_dir, 3, 2), 1, "the attempt outlasts the old log");
        error = data_dir_finish_join(&data_dir, in_scratch("old"), old_data);
        data_dir_read_tags(&data_dir, false, after);
        tap_ok(!error && strcmp(before, after) == 0, "a repeated replacement adds no second tag");
    }
    remove_directory(&data_dir, "old");
}

static void test_unsuitable_files(void)
{
    struct data_dir data_dir = must_open("odd");
    struct data_dir peeked;
    char text[MACHINE_TAGS_BYTES];

    data_dir_peek(in_scratch("odd"), message, sizeof message, &peeked);
    tap_ok(peeked.is_in_use, "data_dir_peek() sees that a directory is locked");
    data_dir_close(&peeked);
    write_file("odd/tags", "0000abcd\nrubbish");
    data_dir_read_tags(&data_dir, false, text);
    tap_ok(strcmp(text, "0000abcd") == 0, "the tags end at the first invalid character");
    cluster_store(data_dir.directory, &(struct cluster){.id = 1, .format = format_oldest - 1});
    data_dir_close(&data_dir);
    expect_refused("odd", -EPROTO, "cannot be used", "data of an earlier format");
    unlink(in_scratch("odd/cluster"));
    chmod(in_scratch("odd"), 0702);
    expect_refused("odd", -EPERM, "702", "a directory that everybody can write to");
    chmod(in_scratch("odd"), 0700);

    char zero[64] = "lockfs-data 1 0000000000000000";
    sprintf(zero + strlen(zero), " %08x\n", crc32c(0, zero, strlen(zero)));
    write_file("odd/identity", zero);
    expect_refused("odd", -EBADMSG, "damaged", "an identity of 0 with a valid checksum");
    write_file("odd/replacing", "");
    tap_equal(data_dir_open(in_scratch("odd"), "no", message, sizeof message, &data_dir), -EBADMSG,
              "a daemon that may not begin anew does not replace a damaged identity");
    int error = unlink(in_scratch("odd/identity")) || symlink("tags", in_scratch("odd/identity"));
    expect_refused("odd", -ELOOP, "cannot be read", "a symbolic link as the file 'identity'");
    error |= unlink(in_scratch("odd/lock")) || symlink("tags", in_scratch("odd/lock"));
    assert(!error);
    expect_refused("odd", -ELOOP, "cannot be written", "a symbolic link as the file 'lock'");
    tap_equal(disk_real.open(NULL, in_scratch("odd/lock"), O_RDWR), -ELOOP,
              "a symbolic link is not opened as a segment or snapshot");
    remove_directory(&data_dir, "odd");

    mkdir(in_scratch("odd"), 0700);
    write_file("odd/mine", "");
    write_file("odd/unserved", "");
    tap_ok(try_open("odd", &data_dir) == -ENOTEMPTY &&
               data_dir_begin_replacing(in_scratch("odd"), message, sizeof message) == -ENOTEMPTY &&
               files_count(in_scratch("odd"), "[lmru]*") == 2 &&
               files_count(in_scratch("odd"), "unserved"),
           "neither a start nor a restore changes a directory with foreign files");
    write_file("odd/identity", "");
    expect_refused("odd", -ENOTEMPTY, "mine", "foreign files beside a cluster that never served");
    write_file("odd/snapshot-0000000000000001", "");
    expect_refused("odd", -EBADMSG, "missing", "a snapshot without an identity");
    remove_directory(&data_dir, "odd");
}

static void test_live_restart(void)
{
    struct data_dir data_dir = must_open("live");
    const int lock = dup(data_dir.lock_file);

    data_dir_set_unserved(&data_dir, true);
    data_dir_close(&data_dir);
    tap_equal(data_dir_inherit(in_scratch("live"), lock, message, sizeof message, &data_dir), 0,
              "a live restart inherits the lock, and never discards the data");
    data_dir_close(&data_dir);
    unlink(in_scratch("live/lock"));
    write_file("live/lock", "");
    tap_equal(data_dir_inherit(in_scratch("live"), lock, message, sizeof message, &data_dir),
              -ESTALE, "a live restart refuses a directory with another file 'lock'");
    close(lock);
    remove_directory(&data_dir, "live");
}

static void test_copies(void)
{
    struct data_dir data_dir = must_open("moved");
    struct stat status;
    char text[200];

    read_file("moved/identity", text, sizeof text);
    stat(in_scratch("moved/identity"), &status);
    usleep(30 * 1000); /* the filesystem's clock must advance */
    write_file("moved/copy", text);
    utimensat(data_dir.directory, "copy", (struct timespec[]){status.st_atim, status.st_mtim}, 0);
    renameat(data_dir.directory, "copy", data_dir.directory, "identity");
    data_dir_close(&data_dir);
    tap_ok(is_taken_for_clone("moved"), "a copy that preserves modification times is recognized");
    unlink(in_scratch("moved/original"));
    is_taken_for_clone("moved");
    machine.id[0]++;
    tap_ok(is_taken_for_clone("moved"), "the same files under another machine ID are a copy");
    write_file("moved/original", "");
    is_taken_for_clone("moved");
    tap_ok(is_taken_for_clone("moved"), "a start does not turn a copy into an original");
    remove_directory(&data_dir, "moved");
}

/* Like attempt(), for a join with a join token. */
static int join(const struct data_dir *data_dir, uint64_t join_token, unsigned char drawn)
{
    struct join_attempt offered = {.cluster = 1, .join_token = join_token, .secret = {drawn}};
    const int error = data_dir_resume_join(data_dir, &offered);
    return error ? error : offered.secret[0];
}

static void test_joins(void)
{
    struct data_dir data_dir = must_open("joins");

    write_file("joins/log-0000000000000001", "");
    tap_equal(data_dir_begin_join(&data_dir, in_scratch("joins"), message, sizeof message),
              -EBADMSG, "a directory with a log does not join unless it is marked");
    data_dir.is_replacing = true;
    mkdirat(data_dir.directory, "cluster.new", 0700);
    tap_equal(data_dir_begin_join(&data_dir, in_scratch("joins"), message, sizeof message), -EISDIR,
              "a join does not begin if the file 'cluster' could not be stored");
    join(&data_dir, 1, 1);
    tap_equal(join(&data_dir, 1, 2), 1, "a forced join repeats the stored attempt");
    tap_equal(join(&data_dir, 2, 3), 3, "an attempt with another join token is not repeated");
    tap_ok(truncate(in_scratch("joins/joining"), sizeof(struct join_attempt) - 1) == 0 &&
               join(&data_dir, 2, 4) == 4,
           "a truncated attempt is not repeated");
    data_dir.is_of_other_machine = true;
    tap_equal(join(&data_dir, 2, 5), 5, "the attempt of another machine is not repeated");
    data_dir.is_of_other_machine = data_dir.is_replacing = false;
    tap_equal(join(&data_dir, 2, 6), 6, "a join that is not forced repeats no attempt");
    attempt(&data_dir, 3, 1);
    machine.id_lasts = false;
    tap_equal(attempt(&data_dir, 3, 2), 2,
              "a machine without an ID does not repeat the replacement of one with an ID");
    machine.id_lasts = true;
    remove_directory(&data_dir, "joins");
}

static void test_network_filesystem(void)
{
    struct data_dir data_dir = must_open("remote");

    tap_ok(data_dir.file_inode, "a lock on a local filesystem proves that the last daemon is dead");
    data_dir_close(&data_dir);
    filesystem_type = 0x6969; /* NFS */
    data_dir = must_open("remote");
    tap_ok(!data_dir.file_inode, "a lock on NFS does not prove that the last daemon is dead");
    remove_directory(&data_dir, "remote");
}

static void test_lock_removed_meanwhile(void)
{
    char path[512];

    removed_before_flock = strcpy(path, in_scratch("raced/lock"));
    struct data_dir data_dir = must_open("raced");
    removed_before_flock = NULL;
    tap_equal(access(path, F_OK), 0,
              "a file 'lock' that is removed before it is locked is created again");
    remove_directory(&data_dir, "raced");
}

static bool toggle_immutable(int file)
{
    unsigned flags = 0;

    return ioctl(file, FS_IOC_GETFLAGS, &flags) == 0 &&
           ioctl(file, FS_IOC_SETFLAGS, &(unsigned){flags ^ FS_IMMUTABLE_FL}) == 0;
}

static void test_immutable_cluster(void)
{
    struct data_dir data_dir = must_open("immutable");
    const int file = openat(data_dir.directory, "cluster", O_RDONLY | O_CREAT, 0600);

    data_dir.is_invited = true;
    if (toggle_immutable(file)) {
        const int error =
            data_dir_begin_join(&data_dir, in_scratch("immutable"), message, sizeof message);
        toggle_immutable(file);
        tap_equal(error, -EPERM, "a join does not begin if the file 'cluster' is immutable");
    } else {
        tap_ok(true, "an immutable file 'cluster' # SKIP cannot set the flag: %s", strerror(errno));
    }
    close(file);
    remove_directory(&data_dir, "immutable");
}

int main(void)
{
    if (!mkdtemp(scratch))
        return 1;
    test_make();
    test_written_over();
    test_lock();
    test_lock_removed_meanwhile();
    test_identity();
    test_not_new();
    test_tags();
    test_attempts();
    test_unsuitable_files();
    test_live_restart();
    test_copies();
    test_joins();
    test_immutable_cluster();
    test_network_filesystem();
    test_old_data(OLD_DATA_REPLACED, "a replacement");
    test_old_data(OLD_DATA_DELETED, "a rejoin");
    test_old_data(OLD_DATA_SET_ASIDE, "a join elsewhere");
    test_not_fit();
    remove_all();
    return tap_done();
}
