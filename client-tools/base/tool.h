/* What the subcommands of `lockfs` share: exit codes, failures, and where a lock is. */
#ifndef TOOL_H
#define TOOL_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "fs/base/exit_codes.h"

/* One for each subcommand: `argv[0]` is "lockfs NAME"; returns the exit code. */
int run_main(int argc, char *argv[]);
int lock_main(int argc, char *argv[]);
int unlock_main(int argc, char *argv[]);
int wait_main(int argc, char *argv[]);
int status_main(int argc, char *argv[]);
int ls_main(int argc, char *argv[]);
int jobs_main(int argc, char *argv[]);
int log_main(int argc, char *argv[]);
int top_main(int argc, char *argv[]);
int token_main(int argc, char *argv[]);
int check_main(int argc, char *argv[]);
int release_main(int argc, char *argv[]);
int break_main(int argc, char *argv[]);
int complete_main(int count, char *words[]);
int create_main(int argc, char *argv[]);
int set_main(int argc, char *argv[]);
int init_main(int argc, char *argv[]);
int join_main(int argc, char *argv[]);
int member_main(int argc, char *argv[]);
int doctor_main(int argc, char *argv[]);
int backup_main(int argc, char *argv[]);

/* An exit code with a message. The function that fails fills it in, and a caller decides whether to
 * print it. */
struct failure {
    int code;
    char text[700];
};

/* Fills in a failure, and returns `code`. */
__attribute__((format(printf, 3, 4))) int fail(struct failure *ret_failure, int code,
                                               const char *format, ...);
/* Prints the message on stderr after "lockfs: ", and returns the exit code. */
int failure_tell(const struct failure *failure);
__attribute__((format(printf, 1, 2))) void tell(const char *format, ...);

/* The errno for a control file that lies outside the mounted part of its lockfs. */
#define PART_ONLY_ERROR EREMOTE

/* These return the exit code and the message for the positive errno of a call on a lock. */
int exit_code_of(int error);
const char *explain(int error);
/* Like explain(), for calls that change a lock or revoke a claim. They may still take effect after
 * ETIMEDOUT. */
const char *explain_change(int error);
/* Why a node in this `state` grants no locks, and what to do. Returns NULL if it grants them. */
const char *explain_state(const char *state);
/* While there is no leader every path into the mount waits, even that of `.lockfs`, for up to
 * --op-timeout. Until then the tool cannot tell these causes apart. */
#define NO_ANSWER_CAUSES "an election, no majority, or lockfsd hangs"

/* Copies the value of `key` from the text of `.lockfs/status`, or "-" if it has none. */
void status_value(const char *text, const char *key, char *ret_value, size_t size);

/* lockfs_clock_ns() in milliseconds. The tool uses it for its deadlines. */
int64_t now_ms(void);
/* Unix milliseconds. */
int64_t wall_ms(void);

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
/* For an option that a subcommand does not handle itself: prints `help` for 'h', and else is
 * usage_error(). Returns the exit code. */
int help_or_usage_error(int option, const char *help, const char *command);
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
/* The same for what is left of an open file. */
ssize_t read_to_end(int fd, char **ret_text);
/* Writes in one call. Returns 0 or a negative errno. */
int write_file(const char *path, const char *text);

/* An ordinary directory has no control files, so a bind mount of it does not show those of its
 * locks. */
enum place_route {
    ROUTE_DIRECT,
    ROUTE_BY_WHOLE, /* the path is in such a mount, and the place in a mount of the whole tree */
    ROUTE_IN_PART,  /* both are in such a mount: files can be locked, but not listed */
};

/* Where a lock is: either a directory whose limit is a number, or a file in a directory. */
struct place {
    char directory[PATH_MAX]; /* absolute, without symbolic links */
    char file[NAME_MAX + 1];  /* empty: the lock is the directory */
    bool unlimited;           /* each file of `directory` is a lock of its own */
    bool was_looked_up;       /* the lookup of the path has found it, or has failed with ENOENT */
    bool is_in_root;          /* `directory` is known to be the root of a lockfs */
    enum place_route route;
};

/* Resolves a path, which must be on a lockfs. A file need not exist. Returns 0 or an exit code. */
int place_find(const char *path, struct place *ret_place, struct failure *ret_failure);
/* Whether its file has a name that no claim can have. */
bool place_is_reserved(const struct place *place);
/* Returns an exit code if the file name is reserved, else 0. */
int place_refuse_reserved(const char *path, const struct place *place, struct failure *ret_failure);
/* Returns an exit code if the place is a directory in which each file is a lock of its own, else
 * 0. */
int place_refuse_many(const char *path, const struct place *place, struct failure *ret_failure);
/* Finds a mount point of the lockfs that contains the working directory, or else of the only
 * lockfs, and prefers one of the whole tree. Returns 0 or an exit code. If there are several
 * daemons, it fails, but writes the mount point of one. */
int place_find_mount(char *ret_path, size_t size, struct failure *ret_failure);
/* Reads `.lockfs/status` of the mount that contains the place, as read_file() does. */
ssize_t place_read_status(const struct place *place, char *buffer, size_t size);

/* The file that exists under the name of a place, so that mkdir(2) fails there. */
struct presence {
    const char *type; /* "directory", "symbolic link" or "file"; NULL: nothing */
    bool is_directory;
    char maker[80]; /* the node that made an ordinary file; empty: not known */
};

struct presence place_presence(const struct place *place);
/* What to do about an ordinary file that nobody holds, or NULL if the place has none. It may be the
 * unsigned lockfile of a killed program. `may_break` is false if `lockfs break` has failed on it.
 */
const char *place_advice(const struct place *place, bool may_break);
/* Whether the attribute user.lockfs.role has this value: that of `fd`, or of `path` if that is not
 * NULL. */
bool file_has_role(const char *path, int fd, const char *role);
/* Creates a lock directory, and sets its limit unless that is NULL. Returns 0 or an exit code,
 * which is EXIT_NOT_ACQUIRED if the name exists. */
int lock_create(const char *path, const char *limit, struct failure *ret_failure);

/* A text that changes when a lock is granted, changed or replaced. It is empty after a failure. */
struct lock_summary {
    char text[256];
};

struct lock_summary lock_summarize(const char *path);
/* Whether the directory of a place was removed. Keeps errno. */
bool lock_is_gone(const struct place *place);
/* Writes the path of `name` in the place's directory. Returns false if it is too long. */
bool place_join(const struct place *place, const char *name, char *ret_path, size_t size);

#endif
