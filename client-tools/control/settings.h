/*
 * Reads and writes the settings of a lock, which are control files such as `.limit` and `.ttl` in
 * its directory.
 */
#ifndef SETTINGS_H
#define SETTINGS_H

#include "fs/base/setting_lists.h"
#include "lock_path.h"

/* The settings, in the order in which they are applied and shown. */
#define SETTING_ENUMERATOR(id, ...) SETTING_##id,
enum { LOCK_SETTINGS(SETTING_ENUMERATOR, SETTING_ENUMERATOR) SETTINGS_COUNT };

struct setting_text {
    const char *name;  /* without the leading dot */
    const char *valid; /* the values that the daemon accepts, for error messages */
};

/* Each table ends with a row whose name is NULL. */
extern const struct setting_text lock_settings[], cluster_settings[];

/* Writes a setting. `is_new` says that the lock was just created, which only affects the error
 * message. Returns 0 or an exit code. */
int setting_write(const struct lock_path *lock_path, const char *name, const char *value,
                  bool is_new, struct failure *ret_failure);
/* Reads a setting into `buffer`, without the newline. Returns 0 or a negative errno. */
int setting_read(const struct lock_path *lock_path, const char *name, char *buffer, size_t size);
/* Reads the settings that `lockfs status` shows, which are all but `fence`. A setting that the
 * daemon is too old to have is left empty too. Returns 0 or a negative errno. */
int settings_read(const struct lock_path *lock_path, char ret_values[SETTINGS_COUNT][64]);
/* Whether the lock path's directory is known to contain ordinary files (release=never), as the root
 * does. */
bool setting_keeps_files(const struct lock_path *lock_path);
/* Whether fencing is on for the lock, by its own setting and the cluster's. */
bool setting_may_fence(const struct lock_path *lock_path);

/* Describes the values that the setting `name` of a table accepts. Returns NULL for an unknown
 * name. */
const char *setting_valid_values(const struct setting_text *table, const char *name);

#endif
