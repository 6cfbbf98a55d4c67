/*
 * Creates a lock directory with its settings, and detects whether anybody has used or changed it
 * since.
 */
#ifndef NEW_LOCK_H
#define NEW_LOCK_H

#include "settings.h"

struct new_lock {
    const char *lock;
    const char *settings[SETTINGS_COUNT]; /* NULL keeps the default */
    /* The name or GID of a group that shares the lock, or NULL. Cannot be combined with `mode`. */
    const char *group;
    mode_t mode;
    bool has_mode;
};

/* Creates a lock directory and applies its settings. Returns 0 or an exit code, which is
 * EXIT_NOT_ACQUIRED if the name exists. */
int lock_create(const struct new_lock *options, struct failure *ret_failure);

/* A fingerprint that changes when the lock is granted, modified or replaced. It is empty if the
 * lock could not be read. */
struct lock_summary {
    char text[256];
};

struct lock_summary lock_summarize(const char *path);
/* Whether a lock directory was removed, even if another one has its name by now. */
bool lock_is_gone(const struct lock_path *lock_path);

#endif
