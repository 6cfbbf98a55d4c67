/* Creates a lock directory and applies its settings, or removes it again if that fails. */
#include "new_lock.h"

#include <errno.h>
#include <grp.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/base/hash.h"

/* The mode for --group. The set-group-ID bit tells lockfsd that the group's members also share the
 * record of the job that runs under this lock (rule C25). */
enum { MODE_OF_GROUP = 03775 };

static int set_all(const struct new_lock *options, gid_t group, struct failure *ret_failure)
{
    struct lock_path lock_path;
    int code = lock_path_find(options->lock, &lock_path, ret_failure);

    if (code == 0 && lock_path.file[0] != '\0')
        code = fail(ret_failure, EXIT_NO_LOCK,
                    "%s: a directory inside %s is always an ordinary one, without settings of its "
                    "own. Make it with mkdir, or choose a path in the top directory of the mount",
                    options->lock, lock_path.directory);
    for (size_t i = 0; code == 0 && i < SETTINGS_COUNT; i++) {
        if (options->settings[i] != NULL)
            code = setting_write(&lock_path, lock_settings[i].name, options->settings[i], true,
                                 ret_failure);
    }
    if (code == 0 && options->has_mode && chmod(lock_path.directory, options->mode) != 0)
        code = fail(ret_failure, exit_code_of(errno), "--mode: %s", explain(errno));
    if (code == 0 && options->group != NULL &&
        (chown(lock_path.directory, 0, group) != 0 ||
         chmod(lock_path.directory, MODE_OF_GROUP) != 0))
        code = fail(ret_failure, exit_code_of(errno), "--group: %s", explain(errno));
    return code;
}

/* Resolves the value of --group to a GID, and checks that the caller is root. A shared lock must
 * belong to root, since an ordinary owner could make the other members' commands run twice or not
 * at all. */
static int find_group(const char *name, gid_t *ret_group, struct failure *ret_failure)
{
    const struct group *entry = getgrnam(name);
    uint64_t number = entry != NULL ? entry->gr_gid : 0;

    if (entry == NULL && (!parse_number(name, &number) || number >= (gid_t)-1))
        return fail(ret_failure, EXIT_USAGE,
                    "--group: there is no group '%s'; if it is not in /etc/group, give its GID",
                    name);
    if (geteuid() != 0)
        return fail(ret_failure, EXIT_NO_PERMISSION,
                    "--group needs root, because the owner of a lock could make the other members' "
                    "commands run twice or not at all");
    *ret_group = (gid_t)number;
    return 0;
}

/* Removes a lock whose setup has failed. A directory of ordinary files (release=never) refuses
 * rmdir(2), so it is first set back to release=close. */
static void remove_again(const char *path)
{
    struct failure ignored;
    struct lock_path lock_path;
    int error = rmdir(path) == 0 ? 0 : errno;

    if (error == EBUSY && lock_path_find(path, &lock_path, &ignored) == 0 &&
        setting_write(&lock_path, "release", "close", true, &ignored) == 0)
        error = rmdir(path) == 0 ? 0 : errno;
    if (error != 0)
        print_message("%s: cannot remove the incomplete lock: %s", path, explain(error));
}

int lock_create(const struct new_lock *options, struct failure *ret_failure)
{
    struct lock_path lock_path;
    char path[PATH_MAX];
    size_t length = strlen(options->lock);
    gid_t group = 0;

    if (options->group != NULL && find_group(options->group, &group, ret_failure) != 0)
        return ret_failure->code;
    /* Strip trailing slashes so that the path can be resolved as a file name, which need not exist
     * yet. Resolving it checks that it is on a lockfs. */
    while (length > 1 && options->lock[length - 1] == '/')
        length--;
    if (length >= sizeof path)
        return fail(ret_failure, EXIT_NO_LOCK, "%s: %s", options->lock, explain(ENAMETOOLONG));
    memcpy(path, options->lock, length);
    path[length] = '\0';
    if (lock_path_find(path, &lock_path, ret_failure) != 0)
        return ret_failure->code;
    /* Remove an empty file left behind by flock(1) or `lockfs run`. If another process locks it
     * before the unlink, the name stays in use and mkdir fails (rule C22). */
    if (lock_path.file[0] != '\0' && lock_path_is_root(&lock_path) &&
        file_has_role(path, -1, "idle"))
        unlink(path);
    /* With --mode or --group, only the owner has access until all settings are written. */
    if (mkdir(path, options->has_mode        ? options->mode & 0700
                    : options->group != NULL ? 0700
                                             : 0777) != 0) {
        int error = errno;
        return fail_with_errno(ret_failure, error, "%s: %s", path,
                               error == EEXIST ? "the name already exists or is in use"
                                               : explain(error));
    }
    int code = set_all(options, group, ret_failure);
    if (code != 0)
        remove_again(path);
    return code;
}

struct lock_summary lock_summarize(const char *path)
{
    struct lock_summary summary = {""};
    struct failure failure;
    struct lock_path lock_path;
    struct stat status;
    char values[SETTINGS_COUNT][64] = {""};

    if (lock_path_find(path, &lock_path, &failure) == 0 && settings_read(&lock_path, values) == 0 &&
        lstat(path, &status) == 0)
        snprintf(summary.text, sizeof summary.text, "%llu %o %u %u %lld.%ld %llx",
                 (unsigned long long)status.st_ino, status.st_mode, status.st_uid, status.st_gid,
                 (long long)status.st_mtim.tv_sec, (long)status.st_mtim.tv_nsec,
                 (unsigned long long)hash_bytes(0, values, sizeof values));
    return summary;
}

bool lock_is_gone(const struct lock_path *lock_path)
{
    struct stat status;

    if (lock_path->inode == 0)
        return false;
    if (stat(lock_path->directory, &status) != 0)
        return errno == ENOENT || errno == ESTALE;
    return status.st_ino != lock_path->inode;
}
