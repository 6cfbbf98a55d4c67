/* The names that lockfs keeps for itself: control files, and the directory .lockfs in the root.
 * Pure. */
#ifndef FS_BASE_RESERVED_NAMES_H
#define FS_BASE_RESERVED_NAMES_H

#include <stdbool.h>

#include "limits.h"
#include "span.h"

/*
 * The control files, one in each row: enumerator, name, mode, and the functions that serve it (see
 * struct control_file in control/control_files.c). FENCE and the rows before LOCKFS are in every
 * lock, and the others in the directory `.lockfs`. A new row goes last: inode numbers and the
 * mirror contain the position of a row.
 *
 * The root is an exception: its `holders` is the symbolic link HOLDERS_LINK to ALL_HOLDERS, and its
 * own HOLDERS is in `.lockfs`. Programs that copy, search or clean a tree do not follow a link.
 *
 * In a lock, a file can be read by those who may read the lock. Files with the mode 0400 name the
 * holders of all locks. A write to a file with the mode 0666 needs no privilege, or checks its own.
 */
/* clang-format off */
#define CONTROL_FILES(X) \
    X(TOKEN, "token", 0666, .next_line = control__next_of_token, .write = control__check_token) \
    X(LAST, "last", 0444, .show = show_last) \
    X(HOLDERS, "holders", 0444, .next_line = control__next_holder) \
    X(WAITERS, "waiters", 0444, .next_line = control__next_waiter) \
    X(LIMIT, ".limit", 0644, .show = show_limit, .write = control__write_setting) \
    X(TTL, ".ttl", 0644, .show = show_ttl, .write = control__write_setting) \
    X(RELEASE, ".release", 0644, .show = show_release, .write = control__write_setting) \
    X(DELAY, ".delay", 0644, .show = show_delay, .write = control__write_setting) \
    X(LOCKFS, ".lockfs", 0555, .show = NULL) \
    X(STATUS, "status", 0444, .show = control__show_status) \
    X(LOCKS, "locks", 0666, .show = control__show_index, .next_line = control__next_of_locks, \
      .write = write_start) \
    X(EVENTS, "events", 0400, .read = control__read_events) \
    X(METRICS, "metrics", 0444, .next_line = control__next_metric) \
    X(SETTINGS, "settings", 0644, .show = control__show_settings, .write = control__write_settings) \
    X(MEMBERS, "members", 0644, .next_line = control__next_member, .write = control__write_members) \
    X(BACKUP, "backup", 0400, .next_line = next_of_backup, .read = control__read_backup) \
    X(USERS, "users", 0444, .next_line = next_user) \
    X(JOBS, "jobs", 0666, .show = control__show_stale, .next_line = control__next_of_jobs, \
      .write = control__write_jobs) \
    X(HISTORY, "history", 0666, .show = control__show_history_head, \
      .next_line = control__next_of_history, .write = write_start) \
    X(FENCE, ".fence", 0644, .show = show_fence, .write = control__write_fence) \
    X(ALL_HOLDERS, "all-holders", 0444, .next_line = control__next_of_all_holders) \
    X(HOLDERS_LINK, "holders", 0777, .show = NULL)
/* clang-format on */

#define CONTROL_ENUMERATOR(id, ...) CONTROL_##id,
enum control {
    CONTROL_NONE = 0, /* not a control file */
    CONTROL_FILES(CONTROL_ENUMERATOR) CONTROL_COUNT,
};

#define NAMES_HOLDERS_TARGET ".lockfs/all-holders"

/* Whether this is `.lockfs`, a file that is only there, or the link to one. */
static inline bool names_is_of_lockfs(enum control control)
{
    return control >= CONTROL_LOCKFS && control != CONTROL_FENCE;
}

/* Whether this is what the name `holders` leads to. Some ioctls work on these files. */
static inline bool names_is_holders(enum control control)
{
    return control == CONTROL_HOLDERS || control == CONTROL_ALL_HOLDERS;
}

/* The prefix of the extended attributes of lockfs. */
#define NAMES_XATTR_PREFIX "user.lockfs."
/* A directory has this attribute, followed by NAME, for the job of each NAME in it. "." is the
 * directory's own job. */
#define NAMES_XATTR_JOB NAMES_XATTR_PREFIX "job."
/* The same for a caller who does not ask for LOCKFS_RUN_ANY_OWNER. */
#define NAMES_XATTR_OWN_JOB NAMES_XATTR_PREFIX "own."
/* A lock has this attribute, followed by the name of a page: see control/fence_pages.c. */
#define NAMES_XATTR_FENCES NAMES_XATTR_PREFIX "fences."

/* The name that flock(2) of a lock's directory claims in it: see operations/directory_flock.c. */
#define NAMES_STAND_IN "flock"

/* A lockfile that is set aside is named by this and a number. */
#define SET_ASIDE_PREFIX ".lost-"

/* The kind of directory in which a name is looked up. */
enum names_place {
    NAMES_LOCK,   /* a lock's directory */
    NAMES_ROOT,   /* the mount's root, a lock's directory too */
    NAMES_LOCKFS, /* .lockfs */
};

/* The control file `name` of a place, or CONTROL_NONE. */
enum control names_control(enum names_place place, struct span name);

/* The name of a control file. */
struct span names_of_control(enum control control);

/* The mode in the row of a control file. */
uint32_t names_mode_of_control(enum control control);

/* Whether the content of a control file depends on claims, and not only on settings. */
bool names_shows_claims(enum control control);

/* Whether a place lists a control file when it is read: `numbered` says whether the lock has a
 * numeric limit. */
bool names_listed(enum names_place place, bool numbered, enum control control);

/* Checks the name of a new file or lock. Returns 0, -EEXIST if it is always reserved, -EPERM or
 * -ENAMETOOLONG. With `refuse_hidden`, names that begin with a dot get -EPERM too, because an
 * editor's temporary file would otherwise acquire a lock whose limit is a number. */
int names_check(enum names_place place, bool refuse_hidden, struct span name);

#endif
