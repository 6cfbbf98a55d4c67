/* What the subcommands of `lockfs` share: exit codes, failures, and reading small files. */
#ifndef TOOL_H
#define TOOL_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "fs/base/exit_codes.h"
#include "fs/os/clock.h"

/* An exit code with a message. The function that fails fills it in, and a caller decides whether to
 * print it. */
struct failure {
    int code;
    int error; /* the errno behind it; 0: there is none, or it does not matter */
    char text[700];
};

/* Fills in a failure, and returns `code`. */
__attribute__((format(printf, 3, 4))) int fail(struct failure *ret_failure, int code,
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

/* The errno for a control file that lies outside the mounted part of its lockfs. */
#define PART_ONLY_ERROR EREMOTE

/* These return the exit code and the message for the positive errno of a call on a lock. */
int exit_code_of(int error);
const char *explain(int error);
/* Like explain(), for calls that change a lock or revoke a claim. They may still take effect after
 * ETIMEDOUT. */
const char *explain_change(int error);
/* While there is no leader every path into the mount waits, even that of `.lockfs`, for up to
 * --op-timeout. Until then the tool cannot tell these causes apart. */
#define NO_ANSWER_CAUSES "an election, no quorum, or a hung lockfsd"

/* lockfs_clock_ns() in milliseconds. The tool uses it for its deadlines. */
int64_t now_ms(void);
/* Sleeps. A signal that has a handler ends that early. */
void pause_for(int64_t ms);

/* How long the daemon may take to answer a request that does not wait for a lock. It is longer than
 * the default --op-timeout. */
#define ANSWER_MS 15000
/* A call to a daemon that hangs cannot be interrupted. So expect_answers() starts a watchdog, which
 * exits with a message after ANSWER_MS unless have_answers() was called. */
void expect_answers(void);
void have_answers(void);
/* A part of a long answer has come, so the daemon gets that time once more. */
void expect_more_answers(void);

/* Prints a pointer to --help, and returns EXIT_USAGE. The caller has printed what is wrong. */
int usage_error(const char *command);
/* Prints what is wrong, and then does the same. */
__attribute__((format(printf, 2, 3))) int refuse_usage(const char *command, const char *format,
                                                       ...);
/* Flushes stdout. Returns 0, or prints a message and returns EXIT_SYSTEM if output was lost. */
int finish_output(void);

/* Parses a number that consists of decimal digits only. */
bool parse_number(const char *text, uint64_t *ret_number);
/* Parses the value of `option` as a duration, such as 10s. Prints a message and returns false if it
 * is invalid. */
bool parse_duration(const char *option, const char *text, int64_t *ret_ms);
/* Copies the value of `option`, such as --reason, into a text of lockfs.h that has `size` bytes.
 * Prints a message and returns false if it is too long, or is not plain text. */
bool parse_text(const char *option, const char *text, char *ret_text, size_t size);

/* The name of a user on this machine, or else the number. It is plain text without blanks, and is
 * valid until the next call. */
const char *user_name(uid_t uid);

/* Whether `path` is `directory` or lies below it. Both are absolute. */
bool path_is_within(const char *path, const char *directory);

/* Like fstatat(2) without following a link, but only for type, owner, device and inode number. It
 * saves a request to the daemon by using what the kernel was told last. For an ordinary file that
 * is the answer to this lookup of `path`. An empty path means `directory` itself. */
int stat_by_lookup(int directory, const char *path, struct stat *ret_status);

/* Reads a whole small file, such as a control file, at most `size` - 1 bytes, and ends it with a
 * zero byte. Returns the length, or a negative errno (EFBIG). */
ssize_t read_file(const char *path, char *buffer, size_t size);
/* Like read_file(), but allocates the buffer, which the caller frees. */
ssize_t read_whole_file(const char *path, char **ret_text);
/* The same for what is left of an open file. With `is_long`, each part that arrives gives the
 * daemon ANSWER_MS once more. */
ssize_t read_to_end(int fd, bool is_long, char **ret_text);
/* Writes in one call. Returns 0 or a negative errno. */
int write_file(const char *path, const char *text);

#endif
