/*
 * The life of a lockfile as a state machine (rule C21). Every name of an ordinary file is in one
 * phase of enum lockfile_phase. The other files of this folder report what has happened to a name
 * as an event, and never set its phase themselves. README.md has the table of phases and events.
 *
 * Here a `slot` is that of a dentry. Only the lock table's own files may include this header.
 */
#ifndef FS_STATE_FILES_LOCKFILE_PHASES_H
#define FS_STATE_FILES_LOCKFILE_PHASES_H

#include "fs/state/lock_table_internal.h"

/* A *lock* in these comments is a flock or fcntl lock on the file, or on a file in the lockfile
 * directory. */
enum lockfile_event {
    /* These two concern a name that is not a lockfile. The caller has recorded its new holder, and
     * reports LOCKFILE_CHANGED next. */
    LOCKFILE_CREATED, /* a lockfile's name was created exclusively */
    LOCKFILE_TAKEN,   /* a process has put its own PID under such a name by a write or rename */

    /* These three concern a name in any phase but LOCKFILE_ORDINARY. */
    LOCKFILE_CHANGED,           /* the holder's node has changed the content */
    LOCKFILE_PID_WRITTEN,       /* likewise, and the caller has recorded a new holder for the PID */
    LOCKFILE_CHANGED_ELSEWHERE, /* another node has changed it, or the holder is gone */

    /* These two concern any name, and are ignored for slot 0. */
    LOCKFILE_IS_DATA, /* the file has turned out to be no lock, for example by its size */
    LOCKFILE_REMOVED, /* the name is unlinked, moved or replaced, or lockfs has freed it */

    /* The remaining ones concern a lockfile. */
    LOCKFILE_HOLDER_LOCKS,
    LOCKFILE_HOLDER_UNLOCKS,    /* and nobody is waiting for the lock */
    LOCKFILE_HOLDER_HANDS_OVER, /* it unlocks the file while others are waiting */
    LOCKFILE_OTHERS_UNLOCK,     /* another process's lock ends, and nobody is waiting */
    LOCKFILE_HOLDER_LOSES_LOCK,
    LOCKFILE_LOCK_BROKEN,  /* the holder loses its lock by `lockfs break` */
    LOCKFILE_HOLDER_ENDED, /* the caller has set its record to HOLDER_ENDED */
    /* These three take the lockfile from its holder but keep its name, so they must not be reported
     * if lock_table__must_remove() is true. */
    LOCKFILE_HOLDER_KILLED,
    LOCKFILE_BROKEN,
    LOCKFILE_EXPIRES,
};

/* Whether the caller must remove the lockfile or set it aside, instead of reporting one of the last
 * three events. */
bool lock_table__must_remove(const struct lock_table *table, uint32_t slot,
                             enum lockfile_event event);
/* Moves a name to the phase that follows an event. When it becomes a lockfile or stops being one,
 * this also updates its session, its holder record and the history. `sender` is the session whose
 * command has caused the event. It owns the name if that becomes a lockfile, and may be 0 for all
 * events from LOCKFILE_CHANGED_ELSEWHERE on. */
void lock_table__advance_lockfile(struct lock_table *table, uint32_t slot,
                                  enum lockfile_event event, uint32_t sender);
/* Adds a lockfile to the table's list and to the count of its session. Only the loader of snapshots
 * needs this, since it restores the phase without an event. */
void lock_table__list_lockfile(struct lock_table *table, uint32_t slot, uint32_t session);
/* Whether a lockfile, a file in it, or an unlinked file that shares its lock is locked. The name
 * must then stay, or another program could create and lock a new file of that name (rule C19). */
bool lock_table__is_in_use(const struct lock_table *table, uint32_t slot);

#endif
