/*
 * Tests how the data directory is created, locked and identified, and that unsuitable directories
 * are refused.
 */
#include "fs/io/store/data_dir.h"
#include "tests/lib/files.h"
#include "tests/lib/tap.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

static char scratch[] = "/tmp/test_data_dir.XXXXXX";
static char message[512];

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

int main(void)
{
    if (!mkdtemp(scratch))
        return 1;
    test_make();
    test_written_over();
    test_lock();
    test_identity();
    test_not_new();
    test_tags();
    test_attempts();
    test_old_data(OLD_DATA_REPLACED, "a replacement");
    test_old_data(OLD_DATA_DELETED, "a rejoin");
    test_old_data(OLD_DATA_SET_ASIDE, "a join elsewhere");
    test_not_fit();
    remove_all();
    return tap_done();
}
