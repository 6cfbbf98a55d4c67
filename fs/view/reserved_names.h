/* The names that lockfs keeps for itself: control files, and what the root has besides. Pure. */
#ifndef FS_REQUESTS_RESERVED_NAMES_H
#define FS_REQUESTS_RESERVED_NAMES_H

#include <stdbool.h>
#include <stdint.h>

#include "fs/base/limits.h"
#include "fs/base/span.h"

enum control {
    CONTROL_NONE = 0, /* not a control file */
    /* In every lock. */
    CONTROL_TOKEN,
    CONTROL_LAST,
    CONTROL_HOLDERS,
    CONTROL_WAITERS,
    CONTROL_LIMIT,
    CONTROL_TTL,
    CONTROL_RELEASE,
    CONTROL_DELAY,
    /* At the root: the directory .lockfs, and what is in it. */
    CONTROL_LOCKFS,
    CONTROL_STATUS,
    CONTROL_LOCKS,
    CONTROL_EVENTS,
    CONTROL_METRICS,
    CONTROL_SETTINGS,
    CONTROL_MEMBERS,
    CONTROL_BACKUP,
    CONTROL_USERS,
    CONTROL_COUNT,
};

/* The prefix of the extended attributes of lockfs. */
#define NAMES_XATTR_PREFIX "user.lockfs."

/* Where a name is looked for. */
enum names_place {
    NAMES_LOCK,   /* a lock's directory */
    NAMES_ROOT,   /* the mount's root, a lock's directory too */
    NAMES_LOCKFS, /* .lockfs */
};

/* The control file `name` of a place, or CONTROL_NONE. */
enum control names_control(enum names_place place, struct span name);

/* The name of a control file. */
struct span names_of_control(enum control control);

/* Whether a place lists a control file when it is read: `numbered` says whether the lock has a
 * numeric limit. */
bool names_listed(enum names_place place, bool numbered, enum control control);

/* Checks the name of a new file or lock. Returns 0, -EEXIST if it is reserved, -EPERM or
 * -ENAMETOOLONG. With `refuse_hidden`, names that begin with a dot get -EPERM too, because an
 * editor's temporary file would otherwise acquire a lock whose limit is a number. */
int names_check(enum names_place place, bool refuse_hidden, struct span name);

#endif
