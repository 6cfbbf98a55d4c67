/*
 * The names of events, of their causes and of settings. The control file `.lockfs/events` and the
 * history both use them.
 */
#ifndef FS_STATE_JOBS_EVENT_NAMES_H
#define FS_STATE_JOBS_EVENT_NAMES_H

#include "fs/base/text.h"
#include "fs/state/lock_table.h"

/* These numbers are part of the snapshot format. */
enum event_type {
    EVENT_GRANTED = 1,
    EVENT_RELEASED,
    EVENT_LOST,
    EVENT_REVOKED,
    EVENT_DECLARED_DEAD,
    EVENT_LOCKFILE_REMOVED,
    EVENT_MKDIR,
    EVENT_RMDIR,
    EVENT_SETTING,
    EVENT_RESTART,
    EVENT_MEMBER,
    EVENT_RESTORED,
    EVENT_KEPT,
    EVENT_RAN,
    EVENT_FORGOT,
    EVENT_KILLED,
    EVENT_RESUMED,
    EVENT_SPARED,
    EVENT_REFUSED,
    EVENT_TYPES,
};

const char *event_name(enum event_type type);
/* Returns the name of a cause, or NULL for CAUSE_NONE and for an invalid value. */
const char *event_cause_name(enum effect_cause cause);

const char *fence_mode_name(enum fence_mode mode);
bool fence_mode_parse(struct span name, enum fence_mode *ret_mode);

/* Whether the end of a claim is a loss for its holder. An unlink is a loss unless the holder's own
 * process has done it. */
bool event_is_loss(const struct command *command, const struct effect *ended);

/* A setting that a command changes, with its value in the form that its control file takes. */
struct event_setting {
    uint32_t place, row; /* iteration state of event_next_setting(); start with 0 */
    const char *name;
    struct span value;
    char buffer[LIMIT_LOCKFILE_PATTERNS_BYTES];
};

/* Whether the command changes the settings of a lock, as opposed to those of the cluster. */
bool event_sets_lock(const struct command *command);
/* Fills `setting` with the next setting that the command changes. Returns false after the last
 * one. */
bool event_next_setting(const struct lock_table *table, const struct command *command,
                        struct event_setting *setting);

#endif
