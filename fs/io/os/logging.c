/*
 * Formats and escapes log messages, and writes them to stderr or syslog. Each destination is an
 * "outlet" with its own queue and thread, so that logging never blocks the caller.
 */
#include "logging.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "background.h"
#include "clock.h"
#include "compat.h"
#include "fs/base/json.h"
#include "fs/base/limits.h"

/* Buffer sizes for a message before and after escaping. They are large enough for a path of
 * PATH_MAX bytes. */
#define MESSAGE_BYTES 6144
#define LINE_BYTES    16384

/* How long an exiting process waits for its last messages to be read. */
#define LAST_WAIT_MS 1000

static_assert(LIMIT_REPORT_BYTES > LINE_BYTES, "a message has room where none waits");

/*
 * A destination of messages, and the thread that writes to it. If syslog or the reader of stderr
 * stalls, only this thread blocks.
 */
struct outlet {
    int file; /* duplicate of stderr, since the daemon later detaches from the original */
    uv_mutex_t mutex;
    uv_cond_t changed;
    bool is_open;
    bool writes;
    bool ends;     /* the thread should exit once the queue is empty */
    int ends_pipe; /* closed when the thread exits */
    /* Bytes used in `lines`, where each message is a level byte and a NUL-terminated line. */
    size_t waiting;
    uint64_t left_out; /* messages dropped after those in `lines` */
    char lines[LIMIT_REPORT_BYTES];
    char written[LIMIT_REPORT_BYTES]; /* the thread's copy of the lines that it is writing */
};

/* Where the messages of this process go. */
static enum report_target targets = REPORT_STDERR;
static struct outlet to_stderr;
static struct outlet to_syslog;
static enum report_format line_format = REPORT_TEXT;
static bool by_children;
static pid_t last_child;
static bool to_journal; /* stderr is connected to the journal */

static const struct {
    const char *name;
    int priority;
} levels[] = {
    [REPORT_INFO] = {"info", LOG_INFO},
    [REPORT_WARNING] = {"warning", LOG_WARNING},
    [REPORT_ERROR] = {"error", LOG_ERR},
};

static int outlet_open(struct outlet *outlet);
static bool stderr_is_journal(void);

void report_by_children(enum report_target target, enum report_format format)
{
    by_children = true;
    targets = target;
    line_format = format;
}

int report_open(enum report_target target, enum report_format format)
{
    by_children = false;
    line_format = format;
    to_journal = stderr_is_journal();
    to_stderr.file = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    if (to_stderr.file < 0)
        return -errno;
    int error = outlet_open(&to_stderr);
    if (!error && (target & REPORT_SYSLOG)) {
        openlog("lockfsd", LOG_PID, LOG_DAEMON);
        error = outlet_open(&to_syslog);
    }
    targets = target == REPORT_BOTH && to_journal ? REPORT_SYSLOG : target;
    return error;
}

/* Whether stderr is connected to the journal, which also receives everything sent to syslog. In
 * that case systemd puts the device and inode of stderr into JOURNAL_STREAM; see
 * systemd.exec(5). */
static bool stderr_is_journal(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat status;
    char own[64];

    if (!stream || fstat(STDERR_FILENO, &status) < 0)
        return false;
    snprintf(own, sizeof own, "%ju:%ju", (uintmax_t)status.st_dev, (uintmax_t)status.st_ino);
    return strcmp(stream, own) == 0;
}

enum report_target report_lasting_target(void)
{
    return targets == REPORT_BOTH ? REPORT_SYSLOG : targets;
}

enum report_format report_line_format(void)
{
    return line_format;
}

void report_leave_stderr(int pipe)
{
    targets = REPORT_SYSLOG;
    uv_mutex_lock(&to_stderr.mutex);
    to_stderr.ends = true;
    to_stderr.ends_pipe = pipe;
    uv_cond_broadcast(&to_stderr.changed);
    uv_mutex_unlock(&to_stderr.mutex);
}

static void outlet_finish(struct outlet *outlet, uint64_t end_ns);

void report_finish(void)
{
    const uint64_t end_ns = uv_hrtime() + LAST_WAIT_MS * UINT64_C(1000000);

    if (by_children && last_child > 0)
        waitpid(last_child, NULL, 0);
    outlet_finish(&to_syslog, end_ns);
    outlet_finish(&to_stderr, end_ns);
}

/* Message queues and their threads */

static void run(void *argument);

static int outlet_open(struct outlet *outlet)
{
    uv_thread_t thread;

    int error = uv_mutex_init(&outlet->mutex);
    if (!error)
        error = uv_cond_init(&outlet->changed);
    if (!error)
        error = thread_start(&thread, run, outlet);
    outlet->is_open = !error;
    return error;
}

/* Queues a message for the outlet's thread. If the queue is full, this message and all later
 * messages are dropped and counted until the thread empties the queue. The number of dropped
 * messages thus appears in the log exactly where they are missing. */
static void outlet_put(struct outlet *outlet, enum report_level level, const char *line)
{
    const size_t size = strlen(line) + 1;

    uv_mutex_lock(&outlet->mutex);
    if (outlet->left_out || outlet->waiting + 1 + size > sizeof outlet->lines) {
        outlet->left_out++;
    } else {
        outlet->lines[outlet->waiting] = (char)level;
        memcpy(outlet->lines + outlet->waiting + 1, line, size);
        outlet->waiting += 1 + size;
        uv_cond_broadcast(&outlet->changed);
    }
    uv_mutex_unlock(&outlet->mutex);
}

static void write_taken(struct outlet *outlet, size_t taken, uint64_t left_out);

static void run(void *argument)
{
    struct outlet *outlet = argument;

    uv_mutex_lock(&outlet->mutex);
    while (outlet->waiting || !outlet->ends) {
        if (!outlet->waiting) {
            uv_cond_wait(&outlet->changed, &outlet->mutex);
            continue;
        }
        const size_t taken = outlet->waiting;
        const uint64_t left_out = outlet->left_out;
        memcpy(outlet->written, outlet->lines, taken);
        outlet->waiting = 0;
        outlet->left_out = 0;
        outlet->writes = true;
        uv_mutex_unlock(&outlet->mutex);
        write_taken(outlet, taken, left_out);
        uv_mutex_lock(&outlet->mutex);
        outlet->writes = false;
        uv_cond_broadcast(&outlet->changed);
    }
    uv_mutex_unlock(&outlet->mutex);
    close(outlet->file);
    close(outlet->ends_pipe);
}

static void make_line(const struct outlet *outlet, enum report_level level, const char *message,
                      char line[LINE_BYTES]);

static void write_file(int file, const char *line, int wait_ms);

static void write_line(const struct outlet *outlet, enum report_level level, const char *line)
{
    if (outlet == &to_syslog)
        syslog(levels[level].priority, "%s", line);
    else
        write_file(outlet->file, line, -1);
}

static void write_taken(struct outlet *outlet, size_t taken, uint64_t left_out)
{
    char message[128];
    char line[LINE_BYTES];

    for (size_t at = 0; at < taken; at += 1 + strlen(outlet->written + at + 1) + 1)
        write_line(outlet, (enum report_level)outlet->written[at], outlet->written + at + 1);
    if (!left_out)
        return;
    snprintf(message, sizeof message,
             "%" PRIu64 " messages were dropped here, because the log was not read fast enough",
             left_out);
    make_line(outlet, REPORT_WARNING, message, line);
    write_line(outlet, REPORT_WARNING, line);
}

static void outlet_finish(struct outlet *outlet, uint64_t end_ns)
{
    if (!outlet->is_open)
        return;
    uv_mutex_lock(&outlet->mutex);
    for (uint64_t now_ns = uv_hrtime(); (outlet->waiting || outlet->writes) && now_ns < end_ns;
         now_ns = uv_hrtime())
        uv_cond_timedwait(&outlet->changed, &outlet->mutex, end_ns - now_ns);
    uv_mutex_unlock(&outlet->mutex);
}

/* Writes a line with a single write(2) if possible, so that the output of several daemons does not
 * interleave. */
static void write_file(int file, const char *line, int wait_ms)
{
    struct pollfd out = {.fd = file, .events = POLLOUT};
    const size_t len = strlen(line);

    for (size_t done = 0; done < len;) {
        if (poll(&out, 1, wait_ms) == 0)
            return;
        ssize_t got = write(file, line + done, len - done);
        if (got < 0 && errno != EINTR && errno != EAGAIN)
            return; /* logging itself has failed, so the error cannot be reported */
        if (got > 0)
            done += (size_t)got;
    }
}

/* Formatting and delivering messages */

static void put_stderr(enum report_level level, const char *line);

static void put_outlets(enum report_level level, const char *message)
{
    char line[LINE_BYTES];

    assert(level >= REPORT_INFO && level <= REPORT_ERROR);
    if (targets & REPORT_SYSLOG) {
        make_line(&to_syslog, level, message, line);
        outlet_put(&to_syslog, level, line);
    }
    if (targets & REPORT_STDERR) {
        make_line(&to_stderr, level, message, line);
        put_stderr(level, line);
    }
}

static void deliver(enum report_level level, const char *message)
{
    if (!by_children) {
        put_outlets(level, message);
        return;
    }
    last_child = fork();
    if (last_child != 0)
        return;
    close_from(STDERR_FILENO + 1);
    if (report_open(targets, line_format) == 0)
        put_outlets(level, message);
    report_finish();
    _exit(0);
}

/* Queues a line for the thread that writes to stderr. If report_open() has not started that thread,
 * writes the line directly. */
static void put_stderr(enum report_level level, const char *line)
{
    if (to_stderr.is_open)
        outlet_put(&to_stderr, level, line);
    else
        write_file(STDERR_FILENO, line, LAST_WAIT_MS);
}

static size_t put_time(char *buffer, size_t size);

/* Formats a message as a NUL-terminated JSON object. An overlong message is truncated so that the
 * JSON stays valid. */
static void put_json(char *buffer, size_t size, enum report_level level, const char *message)
{
    char time[64];
    char shown[LINE_BYTES];
    struct json json = {.text = {buffer, size, 0}};

    put_time(time, sizeof time);
    report_escape(shown, sizeof shown, message);
    json_open(&json, NULL, '{');
    json_string(&json, "time", time);
    json_string(&json, "level", levels[level].name);
    json_number(&json, "priority", levels[level].priority);
    json_number(&json, "pid", getpid());
    json_string(&json, "message", shown);
    json_close(&json, '}');
    buffer[json.text.len - 1] = '\0'; /* overwrite the trailing newline */
}

/* Formats a message for an outlet. Lines for syslog(3) and the journal get no timestamp prefix,
 * because those add their own. The journal reads the priority from a "<N>" prefix; see
 * sd-daemon(3). */
static void make_line(const struct outlet *outlet, enum report_level level, const char *message,
                      char line[LINE_BYTES])
{
    const size_t size = LINE_BYTES - strlen("\n");
    size_t len = 0;

    if (outlet == &to_stderr && to_journal) {
        len = (size_t)snprintf(line, size, "<%d>", levels[level].priority);
    } else if (outlet == &to_stderr && line_format == REPORT_TEXT) {
        len = put_time(line, size);
        len += (size_t)snprintf(line + len, size - len, " %s: ", levels[level].name);
    }
    if (line_format == REPORT_JSON)
        put_json(line + len, size - len, level, message);
    else
        report_escape(line + len, size - len, message);
    if (outlet == &to_stderr)
        strcat(line, "\n");
}

/* Formats the current local time like 2026-01-31T23:59:59.123+01:00, and returns the length. */
static size_t put_time(char *buffer, size_t size)
{
    struct timespec now;
    struct tm local;
    char zone[8];

    clock_gettime(CLOCK_REALTIME, &now);
    localtime_r(&now.tv_sec, &local);
    size_t len = strftime(buffer, size, "%Y-%m-%dT%H:%M:%S", &local);
    strftime(zone, sizeof zone, "%z", &local);
    len += (size_t)snprintf(buffer + len, size - len, ".%03d%.3s:%.2s",
                            (int)(now.tv_nsec / 1000000), zone, zone + 3);
    return len;
}

void report_answer(const char *format, ...)
{
    char message[MESSAGE_BYTES];
    char line[LINE_BYTES] = "lockfsd: ";
    va_list args;

    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    if (by_children || (targets == REPORT_SYSLOG && !to_journal)) {
        deliver(REPORT_ERROR, message);
        return;
    }
    if (to_journal || line_format == REPORT_JSON) {
        make_line(&to_stderr, REPORT_ERROR, message, line);
    } else {
        report_escape(line + strlen(line), sizeof line - strlen(line) - 1, message);
        strcat(line, "\n");
    }
    put_stderr(REPORT_ERROR, line);
    if (targets == REPORT_BOTH) {
        make_line(&to_syslog, REPORT_ERROR, message, line);
        outlet_put(&to_syslog, REPORT_ERROR, line);
    }
}

void report_limited(struct report_limit *limit, enum report_level level, const char *format, ...)
{
    char message[MESSAGE_BYTES];
    char note[64] = "";
    uint64_t left_out = 0;
    va_list args;

    if (limit && !report_limit_take(limit, clock_ms(), &left_out))
        return;
    if (left_out > 0)
        snprintf(note, sizeof note, " (%llu more like this were left out)",
                 (unsigned long long)left_out);
    size_t room = sizeof message - strlen(note);
    va_start(args, format);
    vsnprintf(message, room, format, args);
    va_end(args);
    strcat(message, note);
    deliver(level, message);
}

int describe_error(char *message, size_t size, int error, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(message, size, format, args);
    va_end(args);
    return error;
}

/* Whether a character may be logged unescaped. Control characters may not, nor may invisible marks
 * such as those that set the text direction. */
static bool printable(uint32_t character)
{
    return !text_is_control(character) && character != 0x061c && character != 0x200e &&
           character != 0x200f && character != 0xfeff;
}

void report_escape(char *buffer, size_t size, const char *text)
{
    static const char cut[] = "...";
    const unsigned char *from = (const unsigned char *)text;
    size_t len = 0;
    size_t fits = 0; /* longest prefix of the output that leaves room for "..." */

    assert(size >= sizeof cut);
    while (*from != '\0') {
        uint32_t character = 0;
        char shown[20] = "";
        size_t taken = text_utf8_length((const char *)from, &character);
        size_t shown_len = 0;
        if (character == '\\') {
            strcpy(shown, "\\\\");
            shown_len = 2;
        } else if (taken > 0 && printable(character)) {
            memcpy(shown, from, taken);
            shown_len = taken;
        } else {
            taken = taken > 0 ? taken : 1;
            for (size_t i = 0; i < taken; i++)
                shown_len += (size_t)sprintf(shown + shown_len, "\\x%02x", (unsigned)from[i]);
        }
        if (len + shown_len >= size) {
            memcpy(buffer + fits, cut, sizeof cut);
            return;
        }
        memcpy(buffer + len, shown, shown_len);
        len += shown_len;
        if (len + sizeof cut <= size)
            fits = len;
        from += taken;
    }
    buffer[len] = '\0';
}
