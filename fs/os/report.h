/*
 * Messages to the operator. In the foreground each is a line on stderr with the time and a level,
 * in the background it goes to syslog(3).
 *
 * Reporting never blocks. Up to LIMIT_REPORT_BYTES of messages wait for syslog, or for the reader
 * of stderr. If there are more, one message reports how many are missing.
 *
 * Names in a message may come from anybody who can make a file. Control characters, invalid UTF-8,
 * and characters that change the direction of a line or break it are shown as \xNN, and a backslash
 * as \\, so that nobody can forge a line.
 */
#ifndef FS_OS_REPORT_H
#define FS_OS_REPORT_H

#include <stddef.h>

#include "fs/base/report_limit.h"

enum report_level {
    REPORT_INFO = 1,
    REPORT_WARNING,
    REPORT_ERROR,
};

/* Where messages go. While a daemon for the background starts, they go to both, unless stderr is
 * the journal, which also receives them from syslog. */
enum report_target {
    REPORT_STDERR = 1,
    REPORT_SYSLOG = 2,
    REPORT_BOTH = REPORT_STDERR | REPORT_SYSLOG,
};

enum report_format {
    REPORT_TEXT,
    REPORT_JSON, /* one object on each line */
};

/* Call this once in the process that will serve. Before that, and in other processes, each message
 * is written to stderr at once. Returns 0 or a negative errno. */
int report_open(enum report_target target, enum report_format format);

/* Instead of report_open(), in a process that must have no threads. Each message is written by a
 * child, which ends within a second; the caller reaps it. */
void report_by_children(enum report_target target, enum report_format format);

/* From now on messages go to syslog only. `pipe` is closed when stderr has received all earlier
 * ones. */
void report_leave_stderr(int pipe);

/* For another process of the daemon: where messages go once it has started, and in which form. */
enum report_target report_lasting_target(void);
enum report_format report_line_format(void);

/* Call this before the process ends: waits up to a second until the messages are read. */
void report_finish(void);

/* One line each, without a newline at the end. */
#define report_info(...)    report_limited(NULL, REPORT_INFO, __VA_ARGS__)
#define report_warning(...) report_limited(NULL, REPORT_WARNING, __VA_ARGS__)
#define report_error(...)   report_limited(NULL, REPORT_ERROR, __VA_ARGS__)

/* A message to the user who typed the command, before the daemon runs: `lockfsd: ...` on stderr. If
 * the daemon starts for the background, it also goes to syslog, because at boot nobody may read
 * stderr. */
__attribute__((format(printf, 1, 2))) void report_answer(const char *format, ...);
/* Explains a failure like report_answer(), and has the value `result`, such as an exit code. */
#define report_fatal(result, ...) (report_answer(__VA_ARGS__), (result))

/* Reports one line, unless that exceeds `limit`, which may be NULL. A message also reports how many
 * were left out before it. */
__attribute__((format(printf, 3, 4))) void
report_limited(struct report_limit *limit, enum report_level level, const char *format, ...);

/* Formats a sentence about `error` into `message`, for a caller to report. Returns `error`. */
__attribute__((format(printf, 4, 5))) int describe_error(char *message, size_t size, int error,
                                                         const char *format, ...);

/* Writes the text as it is shown, shortened with "..." if it does not fit. */
void report_escape(char *buffer, size_t size, const char *text);

#endif
