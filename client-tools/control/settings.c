/* Reads and writes a lock's settings through its control files, and explains rejected values. */
#include "settings.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define LOCK_ROW(id, member, since, wire, control, name, value, help, valid, ...) {name, valid},
#define CLUSTER_ROW(id, member, since, wire, name, value, help, valid, ...)       {name, valid},
const struct setting_text lock_settings[] = {LOCK_SETTINGS(LOCK_ROW, LOCK_ROW){0}};
const struct setting_text cluster_settings[] = {CLUSTER_SETTINGS(CLUSTER_ROW, CLUSTER_ROW){0}};

const char *setting_valid_values(const struct setting_text *table, const char *name)
{
    while (table->name != NULL && strcmp(name, table->name) != 0)
        table++;
    return table->valid;
}

static bool path_of(const struct lock_path *lock_path, const char *name, char *ret_path,
                    size_t size)
{
    char file[32];

    snprintf(file, sizeof file, ".%s", name);
    return lock_path_join(lock_path, file, ret_path, size);
}

int setting_write(const struct lock_path *lock_path, const char *name, const char *value,
                  bool is_new, struct failure *ret_failure)
{
    char path[PATH_MAX];
    char text[64];

    if (lock_path->route == ROUTE_IN_PART)
        return fail(ret_failure, EXIT_UNAVAILABLE, "%s: %s", lock_path->directory,
                    explain(PART_ONLY_ERROR));
    if (!path_of(lock_path, name, path, sizeof path))
        return fail(ret_failure, EXIT_NO_LOCK, "%s: %s", lock_path->directory,
                    explain(ENAMETOOLONG));
    int length = snprintf(text, sizeof text, "%s\n", value);
    int error = length < (int)sizeof text ? write_file(path, text) : -EINVAL;
    if (error == -EINVAL)
        return fail(ret_failure, EXIT_USAGE, "%s=%s: not accepted for %s; valid values are %s%s",
                    name, value, lock_path->directory, setting_valid_values(lock_settings, name),
                    strcmp(name, "limit") == 0 && !is_new
                        ? ". The limit cannot drop below the number of holders, or change to or "
                          "from unlimited while the lock is in use"
                        : "");
    /* Give a specific message for the root directory, whose limit is fixed. The only other cause of
     * EPERM is that this node is a learner, since missing write permission already fails in
     * open(2). */
    if (error == -EPERM && strcmp(name, "limit") == 0 && lock_path_is_root(lock_path))
        return fail(ret_failure, EXIT_NO_PERMISSION,
                    "limit=%s: %s is the top directory, whose limit is fixed; create a lock in it "
                    "with 'lockfs create', and set the limit there",
                    value, lock_path->directory);
    if (error != 0)
        return fail(ret_failure, exit_code_of(-error), "%s=%s: %s: %s", name, value,
                    lock_path->directory, explain_change(-error));
    return 0;
}

int setting_read(const struct lock_path *lock_path, const char *name, char *buffer, size_t size)
{
    char path[PATH_MAX];

    if (lock_path->route == ROUTE_IN_PART)
        return -PART_ONLY_ERROR;
    if (!path_of(lock_path, name, path, sizeof path))
        return -ENAMETOOLONG;
    ssize_t length = read_file(path, buffer, size);
    if (length < 0)
        return (int)length;
    buffer[strcspn(buffer, "\n")] = '\0';
    return 0;
}

int settings_read(const struct lock_path *lock_path, char ret_values[SETTINGS_COUNT][64])
{
    for (size_t i = 0; i < SETTINGS_COUNT; i++) {
        ret_values[i][0] = '\0';
        if (i == SETTING_FENCE)
            continue;
        int error =
            setting_read(lock_path, lock_settings[i].name, ret_values[i], sizeof *ret_values);
        /* Every release has the settings up to `fence`. */
        if (error != 0 && (error != -ENOENT || i < SETTING_FENCE))
            return error;
    }
    return 0;
}

bool setting_keeps_files(const struct lock_path *lock_path)
{
    char release[32];

    return setting_read(lock_path, "release", release, sizeof release) == 0 &&
           strcmp(release, "never") == 0;
}

bool setting_may_fence(const struct lock_path *lock_path)
{
    char fence[32];

    return setting_read(lock_path, "fence", fence, sizeof fence) == 0 && strcmp(fence, "off") != 0;
}
