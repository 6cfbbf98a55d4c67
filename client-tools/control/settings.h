/*
 * Reads and writes the settings of a lock, which are control files such as `.limit` and `.ttl` in
 * its directory.
 */
#ifndef SETTINGS_H
#define SETTINGS_H

#include "lock_path.h"

/* The names of the settings, without the leading dot, in the order in which they are applied and
 * shown. `lockfs status` shows the first SETTINGS_COUNT. */
#define SETTINGS_COUNT 4
#define SETTINGS_KNOWN 5
extern const char *const settings_names[SETTINGS_KNOWN];

/* Writes a setting. `is_new` says that the lock was just created, which only affects the error
 * message. Returns 0 or an exit code. */
int setting_write(const struct lock_path *lock_path, const char *name, const char *value,
                  bool is_new, struct failure *ret_failure);
/* Reads a setting into `buffer`, without the newline. Returns 0 or a negative errno. */
int setting_read(const struct lock_path *lock_path, const char *name, char *buffer, size_t size);
/* Whether the lock path's directory is known to contain ordinary files (release=never), as the root
 * does. */
bool setting_keeps_files(const struct lock_path *lock_path);
/* Whether fencing is on for the lock, by its own setting and the cluster's. */
bool setting_may_fence(const struct lock_path *lock_path);

/* Returns the index of `name` in `settings_names`, or -1 if there is no such setting. */
int setting_index(const char *name);

#endif
