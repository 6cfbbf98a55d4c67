/*
 * Logs messages for the operator. In the foreground each message is a line on stderr with a
 * timestamp and a level. In the background it goes to syslog(3).
 *
 * Logging never blocks. Up to LIMIT_REPORT_BYTES of messages are queued for syslog or for the
 * reader of stderr. Further messages are dropped, and a later message says how many.
 *
 * A message may contain a name chosen by any user who can create a file. So that nobody can forge a
 * log line, control characters, invalid UTF-8, line breaks and characters that change the text
 * direction are escaped as \xNN, and a backslash as \\.
 */
#ifndef FS_IO_OS_LOGGING_H
#define FS_IO_OS_LOGGING_H

#include <stddef.h>

#include "fs/base/report_limit.h"

enum report_level {
    REPORT_INFO = 1,
    REPORT_WARNING,
    REPORT_ERROR,
};

/* Where messages go. A daemon that is going into the background logs to both targets during
 * startup, unless stderr is the journal, which already receives the messages through syslog. */
enum report_target {
    REPORT_STDERR = 1,
    REPORT_SYSLOG = 2,
    REPORT_BOTH = REPORT_STDERR | REPORT_SYSLOG,
};

enum report_format {
    REPORT_TEXT,
    REPORT_JSON, /* one JSON object per line */
};

/* Starts the threads that write messages. Call this once, in the worker process. Before that, and
 * in processes that never call it, each message is written directly to stderr. Returns 0 or a
 * negative errno. */
int report_open(enum report_target target, enum report_format format);

/* The alternative to report_open() for a process that must not have threads. Each message is
 * written by a forked child, which exits within a second. The caller must reap these children. */
void report_by_children(enum report_target target, enum report_format format);

/* Sends all further messages to syslog only. Closes the descriptor `pipe` once all earlier messages
 * have been written to stderr. */
void report_leave_stderr(int pipe);

/* Return the target and the format that apply after startup, so that they can be passed to the
 * daemon's other processes. */
enum report_target report_lasting_target(void);
enum report_format report_line_format(void);

/* Waits up to one second for queued messages to be written. Call this before the process exits. */
void report_finish(void);

/* Each of these logs one line. They take a printf(3) format without a trailing newline. */
#define report_info(...)    report_limited(NULL, REPORT_INFO, __VA_ARGS__)
#define report_warning(...) report_limited(NULL, REPORT_WARNING, __VA_ARGS__)
#define report_error(...)   report_limited(NULL, REPORT_ERROR, __VA_ARGS__)

/* Reports a startup error to the user who ran the command, as `lockfsd: ...` on stderr. A daemon
 * that is going into the background also sends it to syslog, because at boot nobody may be reading
 * stderr. */
__attribute__((format(printf, 1, 2))) void report_answer(const char *format, ...);
/* Explains a failure like report_answer(), and has the value `result`, such as an exit code. */
#define report_fatal(result, ...) (report_answer(__VA_ARGS__), (result))

/* Logs one line unless the rate limit `limit` (NULL for none) is exceeded. The next message that
 * gets through says how many were suppressed. */
__attribute__((format(printf, 3, 4))) void
report_limited(struct report_limit *limit, enum report_level level, const char *format, ...);

/* Formats an error message into `message` without logging it, and returns `error`. This lets a
 * function fail with `return describe_error(...)`. */
__attribute__((format(printf, 4, 5))) int describe_error(char *message, size_t size, int error,
                                                         const char *format, ...);

/* Copies `text` to `buffer` with the escaping used in log lines. If the result does not fit, it is
 * truncated and ends with "...". */
void report_escape(char *buffer, size_t size, const char *text);

#endif
