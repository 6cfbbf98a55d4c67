/* What the subcommands share. See tool.h. */
#include "tool.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "fs/base/no_cluster.h"
#include "fs/base/text.h"
#include "fs/lockfs.h"

int fail(struct failure *ret_failure, int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(ret_failure->text, sizeof ret_failure->text, format, args);
    va_end(args);
    ret_failure->code = code;
    return code;
}

int failure_tell(const struct failure *failure)
{
    tell("%s", failure->text);
    return failure->code;
}

void tell(const char *format, ...)
{
    char text[sizeof((struct failure *)NULL)->text + PATH_MAX];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    /* The line is printed in one call, because the command of `run` writes to stderr too. */
    fprintf(stderr, "lockfs: %s\n", text);
}

int64_t now_ms(void)
{
    return lockfs_clock_ns() / 1000000;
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
    default: /* ENOTCONN, EROFS, ENOTTY, ETIMEDOUT, ENOLCK, ENOSPC, EOPNOTSUPP and their like */
        return EXIT_UNAVAILABLE;
    }
}

const char *explain(int error)
{
    switch (error) {
    case ENOTCONN:
    case ECONNABORTED:
    case EROFS:
        return "lockfsd is not running there";
    case NO_CLUSTER_ERROR:
        return NO_CLUSTER_REASON;
    case ENOTTY:
        return "this is not on a lockfs";
    case ETIMEDOUT:
        return "no majority of the nodes, or no disk, has answered in time; nothing was done "
               "(lockfs status and lockfs member tell why)";
    case ENOLCK:
        return "this node is being stopped or removed (lockfs status tells), or lockfsd or this "
               "user has reached a limit";
    case ESTALE:
        return "the claim was lost, perhaps by a parent process that still has the file open, or "
               "the lock was removed";
    case ENODATA:
        return "nothing is held";
    case EOPNOTSUPP:
        return "this version of lockfsd cannot do that";
    case EDQUOT:
        return "this user has his share of the cluster (.lockfs/users tells who has what)";
    case ENOSPC:
        return "lockfsd has no room for it: the leader's disk is full, or there are too many locks "
               "(lockfs top tells)";
    default:
        return strerror(error);
    }
}

const char *explain_change(int error)
{
    switch (error) {
    case ETIMEDOUT:
        return "no majority of the nodes, or no disk, has answered in time; it may still be done "
               "later (lockfs status and lockfs member tell why)";
    case EACCES:
    case EPERM:
        return "only the owner of the lock, and root, may do that";
    default:
        return explain(error);
    }
}

const char *explain_state(const char *state)
{
    static const char *const texts[][2] = {
        {"stalled", "no majority, or no disk, answers: check nodes, network, disks"},
        {"full", "the leader's disk is full: make room for its data directory"},
        {"disk_full", "this node's disk is full: make room for its data directory"},
        {"voters_full", "the disks of too many voters are full: see lockfs member"},
        {"quarantined", "the cluster was restored, and waits: see lockfs(7)"},
        {"draining", "this node is being stopped or removed, and waits for holders"},
        {"failed", "lockfsd has failed: its log tells why"},
        {NO_CLUSTER_STATE, "there is no cluster yet: run 'lockfs init' or 'lockfs join'"},
    };

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        if (strcmp(state, texts[i][0]) == 0)
            return texts[i][1];
    }
    return NULL;
}

void status_value(const char *text, const char *key, char *ret_value, size_t size)
{
    size_t length = strlen(key);

    snprintf(ret_value, size, "-");
    for (const char *line = text; line != NULL; line = strchr(line, '\n')) {
        line += *line == '\n';
        if (strncmp(line, key, length) == 0 && line[length] == ' ') {
            line += length + 1;
            snprintf(ret_value, size, "%.*s", (int)strcspn(line, "\n"), line);
            return;
        }
    }
}

static atomic_bool answered;

static void *wait_for_answers(void *context)
{
    struct timespec pause = {.tv_sec = ANSWER_MS / 1000};

    (void)context;
    while (nanosleep(&pause, &pause) != 0)
        continue;
    if (atomic_load(&answered))
        return NULL;
    tell("lockfsd does not answer");
    _exit(EXIT_UNAVAILABLE);
}

void expect_answers(void)
{
    pthread_t thread;

    /* If the thread cannot be created, the tool runs without a timeout. */
    if (pthread_create(&thread, NULL, wait_for_answers, NULL) == 0)
        pthread_detach(thread);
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

int help_or_usage_error(int option, const char *help, const char *command)
{
    if (option != 'h')
        return usage_error(command);
    fputs(help, stdout);
    return finish_output();
}

int finish_output(void)
{
    if (fflush(stdout) == 0 && !ferror(stdout))
        return 0;
    tell("cannot write the output: %s", strerror(errno));
    return EXIT_SYSTEM;
}

bool parse_number(const char *text, uint64_t *ret_number)
{
    return text_parse_number((struct span){text, strlen(text)}, ret_number);
}

bool parse_duration(const char *option, const char *text, int64_t *ret_ms)
{
    uint64_t ms;

    if (!text_parse_duration((struct span){text, strlen(text)}, &ms)) {
        tell("%s: '%s' is not a duration, such as 10s, 500ms or 2h", option, text);
        return false;
    }
    *ret_ms = (int64_t)ms;
    return true;
}

/* Reads until the end or until `size` bytes are there: the kernel gives a control file in pieces.
 */
static ssize_t read_up_to(int fd, char *buffer, size_t size)
{
    size_t length = 0;

    while (length < size) {
        ssize_t got = read(fd, buffer + length, size - length);
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0)
            return -errno;
        if (got == 0)
            break;
        length += (size_t)got;
    }
    return (ssize_t)length;
}

ssize_t read_file(const char *path, char *buffer, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);

    if (fd < 0)
        return -errno;
    ssize_t length = read_up_to(fd, buffer, size);
    close(fd);
    if (length == (ssize_t)size)
        return -EFBIG;
    if (length >= 0)
        buffer[length] = '\0';
    return length;
}

ssize_t read_whole_file(const char *path, char **ret_text)
{
    size_t size = 4096;

    for (;;) {
        char *text = malloc(size);
        if (text == NULL)
            return -ENOMEM;
        ssize_t length = read_file(path, text, size);
        if (length >= 0) {
            *ret_text = text;
            return length;
        }
        free(text);
        if (length != -EFBIG || size > SIZE_MAX / 4)
            return length;
        size *= 4;
    }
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
