/* Helpers for all subcommands: error messages, the watchdog for a hung daemon, and file access. */
#include "tool.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <pwd.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "fs/base/learner_refusal.h"
#include "fs/base/no_cluster.h"
#include "fs/base/text.h"
#include "fs/io/os/compat.h"
#include "fs/lockfs.h"

/* A long reply is read in parts of this size. Each part shows that the daemon is still working, and
 * extends the watchdog's deadline. */
enum { PART_BYTES = 64 << 10 };

enum { MESSAGE_BYTES = sizeof((struct failure *)NULL)->text + PATH_MAX };

int fail(struct failure *ret_failure, int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(ret_failure->text, sizeof ret_failure->text, format, args);
    va_end(args);
    ret_failure->code = code;
    ret_failure->error = 0;
    return code;
}

int fail_with_errno(struct failure *ret_failure, int error, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(ret_failure->text, sizeof ret_failure->text, format, args);
    va_end(args);
    ret_failure->code = exit_code_of(error);
    ret_failure->error = error;
    return ret_failure->code;
}

int fail_by_errno(struct failure *ret_failure, const char *path, int error)
{
    return fail_with_errno(ret_failure, error, "%s: %s", path, explain(error));
}

bool failure_is_outage(const struct failure *failure)
{
    switch (failure->error) {
    case PART_ONLY_ERROR:
    case LOCAL_PATH_ERROR:
    case EOPNOTSUPP: /* the daemon, the directory or this machine lacks what the request needs */
    case EBADMSG:    /* the job's record cannot be parsed */
    case EXDEV:      /* the job has another time zone, which this user cannot read */
        return false;
    default:
        return failure->code == EXIT_UNAVAILABLE;
    }
}

int print_errno(const char *path, int error)
{
    return print_fatal(exit_code_of(error), "%s: %s", path, explain(error));
}

int failure_print(const struct failure *failure)
{
    return print_fatal(failure->code, "%s", failure->text);
}

__attribute__((format(printf, 1, 0))) static void print_line(const char *format, va_list args)
{
    char text[MESSAGE_BYTES];

    vsnprintf(text, sizeof text, format, args);
    /* The line is printed in one call, because the command of `run` writes to stderr too. */
    fprintf(stderr, "lockfs: %s\n", text);
}

void print_message(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    print_line(format, args);
    va_end(args);
}

int print_fatal(int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    print_line(format, args);
    va_end(args);
    return code;
}

int64_t now_ms(void)
{
    return lockfs_clock_ns() / 1000000;
}

void pause_for(int64_t ms)
{
    nanosleep(&(struct timespec){.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000}, NULL);
}

int exit_code_of(int error)
{
    switch (error) {
    case EWOULDBLOCK:
    case EEXIST:
    case EBUSY:
        return EXIT_NOT_ACQUIRED;
    case ESTALE:
        return EXIT_LOST;
    case ENOENT:
    case ENOTDIR:
    case EISDIR:
    case ENOTEMPTY:
    case ENAMETOOLONG:
    case ELOOP:
    case EINVAL:
    case ENODATA:
        return EXIT_NO_LOCK;
    case EACCES:
    case EPERM:
        return EXIT_NO_PERMISSION;
    case ENOMEM:
    case EMFILE:
    case ENFILE:
        return EXIT_SYSTEM;
    default: /* ENOTCONN, EROFS, ENOTTY, ETIMEDOUT, ENOLCK, ENOSPC, EOPNOTSUPP and similar */
        return EXIT_UNAVAILABLE;
    }
}

const char *explain(int error)
{
    switch (error) {
    case ENOTCONN:
    case ECONNABORTED:
        return "lockfsd is not running; start it, or run 'lockfs doctor' to find out why";
    case EROFS:
        return "the mount is read-only here, or lockfsd is not running; a systemd service may need "
               "ReadWritePaths=";
    case NO_CLUSTER_ERROR:
        return "this machine belongs to no cluster, or waits to rejoin one, so it grants no locks. "
               "On a new machine, run 'lockfs init' or 'lockfs join JOIN_TOKEN' as root. Otherwise "
               "see 'lockfs doctor'";
    case ENOTTY:
        return "not on a lockfs filesystem";
    case PART_ONLY_ERROR:
        return "only part of this lockfs is mounted here; run the command where all of it is "
               "mounted";
    case ETIMEDOUT:
        return "timed out: there is no quorum, or a disk is too slow; nothing was done. Run "
               "'lockfs "
               "doctor' to find out why";
    case ENOLCK:
        return "no locks available: this node is being stopped or removed, or lockfsd or this user "
               "has reached a limit; check 'lockfs status'";
    case ESTALE:
        return "the lock was lost or removed; if a parent process still has the file open, close "
               "it there";
    case EPERM:
        return "Operation not permitted. Even for root, " LEARNER_REFUSAL;
    case ENODATA:
        return "the lock is not held";
    case EOPNOTSUPP:
        return "not supported by this version of lockfsd; upgrade it";
    case EDQUOT:
        return "quota exceeded for this user or this learner; .lockfs/users shows who uses how "
               "much";
    case ENOSPC:
        return "no space left: the leader's disk is full, or there are too many locks; check "
               "'lockfs top'";
    default:
        return strerror(error);
    }
}

const char *explain_change(int error)
{
    switch (error) {
    case ETIMEDOUT:
        return "timed out: there is no quorum, or a disk is too slow; the change may still take "
               "effect "
               "later. Run 'lockfs doctor' to find out why";
    case EACCES:
        return "permission denied: only the owner of the lock or root may do that";
    case EPERM:
        return geteuid() == 0 ? explain(error)
                              : "permission denied: only the owner of the lock or root may do "
                                "that; if this node is a learner, try a voter";
    default:
        return explain(error);
    }
}

static atomic_bool answered;
static atomic_bool progressed;

static void *wait_for_answers(void *context)
{
    (void)context;
    do {
        struct timespec pause = {.tv_sec = ANSWER_MS / 1000};
        while (nanosleep(&pause, &pause) != 0)
            continue;
    } while (atomic_exchange(&progressed, false));
    if (atomic_load(&answered))
        return NULL;
    print_message("lockfsd does not answer; run 'lockfs doctor' to find out why");
    _exit(EXIT_UNAVAILABLE);
}

void expect_answers(void)
{
    pthread_t thread;

    /* If the thread cannot be created, the tool runs without a timeout. */
    if (pthread_create(&thread, NULL, wait_for_answers, NULL) == 0)
        pthread_detach(thread);
}

void expect_more_answers(void)
{
    atomic_store(&progressed, true);
}

void have_answers(void)
{
    atomic_store(&answered, true);
}

int usage_error(const char *command)
{
    fprintf(stderr, "Try '%s --help'.\n", command);
    return EXIT_USAGE;
}

int refuse_usage(const char *command, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    print_line(format, args);
    va_end(args);
    return usage_error(command);
}

int finish_output(void)
{
    if (fflush(stdout) == 0 && !ferror(stdout))
        return 0;
    return print_fatal(EXIT_SYSTEM, "cannot write the output: %s", strerror(errno));
}

bool parse_number(const char *text, uint64_t *ret_number)
{
    return text_parse_number((struct span){text, strlen(text)}, ret_number);
}

bool parse_duration(const char *option, const char *text, int64_t *ret_ms)
{
    uint64_t ms;

    if (!text_parse_duration((struct span){text, strlen(text)}, &ms)) {
        print_message(
            "%s: '%s' is not a duration: give one number and its unit, such as 500ms, 10s, 90m, 2h "
            "or 7d",
            option, text);
        return false;
    }
    *ret_ms = (int64_t)ms;
    return true;
}

/* Validates an option's value and copies it to `ret_text`. The error messages do not quote the
 * value, which may be huge or contain terminal escapes. */
bool parse_text(const char *option, const char *text, char *ret_text, size_t size)
{
    const size_t length = strlen(text);

    if (length >= size) {
        print_message("%s: the text has %zu bytes, and at most %zu are allowed", option, length,
                      size - 1);
        return false;
    }
    if (!text_is_plain((struct span){text, length})) {
        print_message(
            "%s: the text must be one line of UTF-8, without tabs, escapes or other control "
            "characters",
            option);
        return false;
    }
    memcpy(ret_text, text, length + 1);
    return true;
}

/* Looks up the name of a user. Names are cached, because a listing may show the same few users a
 * million times, and each lookup may query a directory server. */
const char *user_name(uid_t uid)
{
    static struct {
        uid_t uid;
        char name[64];
    } known[251];
    const size_t at = uid % (sizeof known / sizeof *known);

    if (known[at].name[0] != '\0' && known[at].uid == uid)
        return known[at].name;
    const struct passwd *user = getpwuid(uid);
    const char *name = user != NULL ? user->pw_name : "";
    const size_t length = strlen(name);
    known[at].uid = uid;
    if (length > 0 && length < sizeof known[at].name && strchr(name, ' ') == NULL &&
        text_is_plain((struct span){name, length}))
        memcpy(known[at].name, name, length + 1);
    else
        snprintf(known[at].name, sizeof known[at].name, "%lu", (unsigned long)uid);
    return known[at].name;
}

/* Reads until end of file or until `size` bytes have arrived. A control file may take several
 * reads. */
static ssize_t read_up_to(int fd, char *buffer, size_t size, bool is_long)
{
    size_t length = 0;

    while (length < size) {
        ssize_t got =
            read(fd, buffer + length, is_long ? MIN(size - length, PART_BYTES) : size - length);
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0)
            return -errno;
        if (got == 0)
            break;
        length += (size_t)got;
        if (is_long)
            expect_more_answers();
    }
    return (ssize_t)length;
}

bool path_is_within(const char *path, const char *directory)
{
    size_t length = strlen(directory);

    while (length > 0 && directory[length - 1] == '/')
        length--;
    return strncmp(path, directory, length) == 0 && (path[length] == '/' || path[length] == '\0');
}

int stat_by_lookup(int directory, const char *path, struct stat *ret_status)
{
    const int flags = AT_STATX_DONT_SYNC | AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH;
    struct sys_statx found;

    if (sys_statx(directory, path, flags, STATX_TYPE | STATX_UID | STATX_INO, &found) != 0)
        return -1;
    *ret_status = (struct stat){.st_dev = makedev(found.stx_dev_major, found.stx_dev_minor),
                                .st_ino = found.stx_ino,
                                .st_mode = found.stx_mode,
                                .st_uid = found.stx_uid};
    return 0;
}

ssize_t read_file(const char *path, char *buffer, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);

    if (fd < 0)
        return -errno;
    ssize_t length = read_up_to(fd, buffer, size, false);
    close(fd);
    if (length == (ssize_t)size)
        return -EFBIG;
    if (length >= 0)
        buffer[length] = '\0';
    return length;
}

ssize_t read_to_end(int fd, bool is_long, char **ret_text)
{
    char *text = NULL;
    size_t length = 0;

    for (size_t size = 4096;; size *= 2) {
        char *larger = size < SIZE_MAX / 4 ? realloc(text, size) : NULL;
        text = larger != NULL ? larger : text;
        const ssize_t got =
            larger != NULL ? read_up_to(fd, text + length, size - length, is_long) : -ENOMEM;
        if (got < 0) {
            free(text);
            return got;
        }
        length += (size_t)got;
        if (length < size)
            break;
    }
    text[length] = '\0';
    *ret_text = text;
    return (ssize_t)length;
}

ssize_t read_whole_file(const char *path, char **ret_text)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);

    if (fd < 0)
        return -errno;
    const ssize_t length = read_to_end(fd, false, ret_text);
    close(fd);
    return length;
}

int write_file(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    int error = 0;

    if (fd < 0)
        return -errno;
    ssize_t written = write(fd, text, strlen(text));
    if (written < 0)
        error = -errno;
    else if ((size_t)written != strlen(text))
        error = -EIO;
    if (close(fd) != 0 && error == 0)
        error = -errno;
    return error;
}
