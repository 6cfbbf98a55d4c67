/*
 * The names that lockfs reserves: the directory .lockfs in the root, and the control files, which
 * are virtual files that show or change the state of a lock or of the cluster.
 */
#ifndef FS_BASE_RESERVED_NAMES_H
#define FS_BASE_RESERVED_NAMES_H

#include <stdbool.h>

#include "limits.h"
#include "setting_lists.h"
#include "span.h"

/*
 * The table of control files, apart from the settings of a lock (LOCK_SETTINGS). Each row has an
 * enumerator, its number, a name, a mode, and the functions that serve the file (struct
 * control_file in fs/node/control/control_files.c). The settings and the rows before LOCKFS exist
 * in every lock directory, and the others in `.lockfs`. A new file gets the next number that
 * neither list uses. Never change a number, because inode numbers and the checkpoint contain it.
 *
 * The root is an exception: its `holders` is a symbolic link (HOLDERS_LINK) to ALL_HOLDERS, and its
 * own HOLDERS is in `.lockfs`. It is a link because programs that copy, search or clean a tree do
 * not follow links.
 *
 * The control files of a lock are readable by those who may read the lock. Files that reveal the
 * holders of all locks have mode 0400. Writing to a file with mode 0666 either needs no privilege,
 * or the write function checks permissions itself.
 */
/* clang-format off */
#define CONTROL_FILES(X) \
    X(TOKEN, 1, "token", 0666, .next_line = control__next_of_token, .write = control__check_token) \
    X(LAST, 2, "last", 0444, .show = show_last) \
    X(HOLDERS, 3, "holders", 0444, .next_line = control__next_holder) \
    X(WAITERS, 4, "waiters", 0444, .next_line = control__next_waiter) \
    X(LOCKFS, 9, ".lockfs", 0555, .show = NULL) \
    X(STATUS, 10, "status", 0444, .show = control__show_status) \
    X(LOCKS, 11, "locks", 0666, .show = control__show_index, .next_line = control__next_of_locks, \
      .write = write_start) \
    X(EVENTS, 12, "events", 0400, .read = control__read_events) \
    X(METRICS, 13, "metrics", 0444, .next_line = control__next_metric) \
    X(SETTINGS, 14, "settings", 0644, .show = control__show_settings, \
      .write = control__write_settings) \
    X(MEMBERS, 15, "members", 0644, .next_line = control__next_member, \
      .write = control__write_members) \
    X(BACKUP, 16, "backup", 0400, .next_line = next_of_backup, .read = control__read_backup) \
    X(USERS, 17, "users", 0444, .next_line = next_user) \
    X(JOBS, 18, "jobs", 0666, .show = control__show_stale, .next_line = control__next_of_jobs, \
      .write = control__write_jobs) \
    X(HISTORY, 19, "history", 0666, .show = control__show_history_head, \
      .next_line = control__next_of_history, .write = write_start) \
    X(ALL_HOLDERS, 21, "all-holders", 0444, .next_line = control__next_of_all_holders) \
    X(HOLDERS_LINK, 22, "holders", 0777, .show = NULL)

#define CONTROL_ENUMERATOR(id, number, ...) CONTROL_##id = (number),
#define CONTROL_OF_SETTING(id, member, since, wire, number, ...) CONTROL_##id = (number),
#define CONTROL_PLUS_ONE(...) +1 /* NOLINT(bugprone-macro-parentheses): a term of a sum */
enum control {
    CONTROL_NONE = 0, /* not a control file */
    CONTROL_FILES(CONTROL_ENUMERATOR)
    LOCK_SETTINGS(CONTROL_OF_SETTING, CONTROL_OF_SETTING)
    CONTROL_COUNT =
        1 CONTROL_FILES(CONTROL_PLUS_ONE) LOCK_SETTINGS(CONTROL_PLUS_ONE, CONTROL_PLUS_ONE),
};
/* clang-format on */

/* Whether `control` shows and changes a setting of a lock. */
bool names_is_setting(enum control control);

#define NAMES_HOLDERS_TARGET ".lockfs/all-holders"

/* Whether `control` is `.lockfs` itself, a file that exists only there, or the link to such a
 * file. */
static inline bool names_is_of_lockfs(enum control control)
{
    return control >= CONTROL_LOCKFS && !names_is_setting(control);
}

/* Whether `control` is a file that can be opened under the name `holders`. Some ioctls work on
 * these files. */
static inline bool names_is_holders(enum control control)
{
    return control == CONTROL_HOLDERS || control == CONTROL_ALL_HOLDERS;
}

/* Whether `control` has a line for each holder or waiter, and so can be empty or very long. */
static inline bool names_lists_claims(enum control control)
{
    return names_is_holders(control) || control == CONTROL_WAITERS || control == CONTROL_TOKEN;
}

/* The prefix of the extended attributes of lockfs. */
#define NAMES_XATTR_PREFIX "user.lockfs."
/* The extended attribute "user.lockfs.job.NAME" of a directory describes the job (the recorded runs
 * of `lockfs run`) of the directory's entry NAME. The name "." selects the directory's own job. */
#define NAMES_XATTR_JOB NAMES_XATTR_PREFIX "job."
/* Like NAMES_XATTR_JOB, for a caller that does not accept another user's job (no
 * LOCKFS_RUN_ANY_OWNER). */
#define NAMES_XATTR_OWN_JOB NAMES_XATTR_PREFIX "own."
/* The prefix of the extended attributes that list a lock's fencing state. The list is split into
 * pages, and each attribute's name is this prefix followed by the name of a page
 * (fs/node/control/fence_pages.c). */
#define NAMES_XATTR_FENCES NAMES_XATTR_PREFIX "fences."

/* flock(2) on a lock directory is redirected to the file with this name in it
 * (fs/node/operations/directory_flock.c). */
#define NAMES_LOCK_FILE "flock"

/* A lockfile that lockfs moves out of the way is renamed to this prefix followed by a number. */
#define SET_ASIDE_PREFIX ".lost-"

/* The kind of directory in which a name is looked up. */
enum names_place {
    NAMES_LOCK,   /* a lock's directory */
    NAMES_ROOT,   /* the root of the mount, which is also a lock directory */
    NAMES_LOCKFS, /* the directory .lockfs */
};

/* Returns the control file called `name` in this kind of directory, or CONTROL_NONE. */
enum control names_control(enum names_place place, struct span name);

/* The name of a control file. */
struct span names_of_control(enum control control);

/* Returns the permission bits of a control file, as given in CONTROL_FILES. */
uint32_t names_mode_of_control(enum control control);

/* Whether the content of a control file depends on claims, and not only on settings. */
bool names_shows_claims(enum control control);

/* Whether readdir(3) shows `control` in this kind of directory. `numbered` says whether the lock
 * has a numeric limit. */
bool names_listed(enum names_place place, bool numbered, enum control control);

/* Checks the name of a new file or lock. Returns 0, -EEXIST if it is always reserved, -EPERM or
 * -ENAMETOOLONG. With `refuse_hidden`, names that begin with a dot get -EPERM too, because an
 * editor's temporary file would otherwise acquire a lock whose limit is a number. */
int names_check(enum names_place place, bool refuse_hidden, struct span name);

#endif
