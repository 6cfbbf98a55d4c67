/*
 * Helpers for all subcommands of `lockfs`: error messages and exit codes, a watchdog for a hung
 * daemon, parsing of option values, and reading small files.
 */
#ifndef TOOL_H
#define TOOL_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "fs/base/exit_codes.h"
#include "fs/io/os/clock.h"

/* An exit code with a message. The function that fails fills it in, and a caller decides whether to
 * print it. */
struct failure {
    int code;
    int error; /* the underlying errno, or 0 if there is none or it does not matter */
    char text[700];
};

/* Fills in a failure, and returns `code`. */
__attribute__((format(printf, 3, 4))) int fail(struct failure *ret_failure, int code,
                                               const char *format, ...);
/* Like fail(), with the exit code for the errno `error`, which is recorded too. */
__attribute__((format(printf, 3, 4))) int fail_with_errno(struct failure *ret_failure, int error,
                                                          const char *format, ...);
/* Fills in the failure for the errno of a call on `path`, and returns its exit code. */
int fail_by_errno(struct failure *ret_failure, const char *path, int error);
/* Prints what fail_by_errno() would fill in, and returns the exit code. */
int print_errno(const char *path, int error);
/* Prints the message on stderr after "lockfs: ", and returns the exit code. */
int failure_print(const struct failure *failure);
__attribute__((format(printf, 1, 2))) void print_message(const char *format, ...);
/* Prints the message that ends a subcommand, like print_message(), and returns the exit `code`. */
__attribute__((format(printf, 2, 3))) int print_fatal(int code, const char *format, ...);

/* The errno for a control file that is unreachable because only a subtree of its lockfs is mounted
 * here. */
#define PART_ONLY_ERROR EREMOTE
/* The errno for a path that is not on a lockfs, and will not be when lockfsd has started. */
#define LOCAL_PATH_ERROR EMEDIUMTYPE

/* Whether lockfs is unavailable for a reason that may pass, so that --retry-every applies. */
bool failure_is_outage(const struct failure *failure);

/* Translate the (positive) errno of an operation on a lock into an exit code and a message. */
int exit_code_of(int error);
const char *explain(int error);
/* Like explain(), for calls that change a lock or revoke a claim. They may still take effect after
 * ETIMEDOUT. */
const char *explain_change(int error);
/* The possible reasons why the mount does not answer. While there is no leader, every path lookup
 * in it blocks for up to --op-timeout, even that of `.lockfs`, so the tool cannot tell which reason
 * applies. */
#define NO_ANSWER_CAUSES "an election, no quorum, or a hung lockfsd"

/* lockfs_clock_ns() in milliseconds. The tool uses it for its deadlines. */
int64_t now_ms(void);
/* Sleeps for `ms` milliseconds, or until a signal handler runs. */
void pause_for(int64_t ms);

/* How long the daemon may take to answer a request that does not wait for a lock. It is longer than
 * the default --op-timeout. */
#define ANSWER_MS 15000
/* A call to a daemon that hangs cannot be interrupted. So expect_answers() starts a watchdog, which
 * exits with a message after ANSWER_MS unless have_answers() was called. */
void expect_answers(void);
void have_answers(void);
/* Extends the watchdog by ANSWER_MS. Call this when part of a long reply has arrived. */
void expect_more_answers(void);

/* Prints a pointer to --help, and returns EXIT_USAGE. The caller has printed what is wrong. */
int usage_error(const char *command);
/* Prints an error message and a pointer to --help, and returns EXIT_USAGE. */
__attribute__((format(printf, 2, 3))) int refuse_usage(const char *command, const char *format,
                                                       ...);
/* Flushes stdout. Returns 0, or prints a message and returns EXIT_SYSTEM if output was lost. */
int finish_output(void);

/* Parses a number that consists of decimal digits only. */
bool parse_number(const char *text, uint64_t *ret_number);
/* Parses the value of `option` as a duration, such as 10s. Prints a message and returns false if it
 * is invalid. */
bool parse_duration(const char *option, const char *text, int64_t *ret_ms);
/* Copies the value of `option`, such as --reason, into a string member of a lockfs.h struct, which
 * has `size` bytes. Prints a message and returns false if the value is too long, is not UTF-8 or
 * contains control characters. */
bool parse_text(const char *option, const char *text, char *ret_text, size_t size);

/* Returns the user's name on this machine, or else the UID as text. The result contains no spaces
 * or control characters, and is valid until the next call. */
const char *user_name(uid_t uid);

/* Whether `path` is `directory` or lies below it. Both are absolute. */
bool path_is_within(const char *path, const char *directory);

/* Like fstatat(2) with AT_SYMLINK_NOFOLLOW, but only yields the type, owner, device and inode
 * number. It uses the kernel's cached attributes, which saves a request to the daemon. For an
 * ordinary file they are still fresh, because the kernel fetches them while it looks up `path`. An
 * empty path means `directory` itself. */
int stat_by_lookup(int directory, const char *path, struct stat *ret_status);

/* Reads a whole file of at most `size` - 1 bytes, and appends a NUL. Returns the length or a
 * negative errno, which is -EFBIG if the file is too large. */
ssize_t read_file(const char *path, char *buffer, size_t size);
/* Like read_file(), but allocates the buffer, which the caller frees. */
ssize_t read_whole_file(const char *path, char **ret_text);
/* Like read_whole_file(), for the rest of an open file. With `is_long`, each part that arrives
 * extends the watchdog by ANSWER_MS. */
ssize_t read_to_end(int fd, bool is_long, char **ret_text);
/* Writes `text` to a file with a single write(2). Returns 0 or a negative errno. */
int write_file(const char *path, const char *text);

#endif
