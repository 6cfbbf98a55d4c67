/*
 * Resolves a path from the command line to a "lock path": the directory that has the lock's control
 * files (recognized by `.limit`), and optionally a file below it.
 */
#include "lock_path.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "client-tools/base/mount_table.h"
#include "fs/base/reserved_names.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/kernel.h"
#include "fs/lockfs.h"

/* Returned within this file instead of EXIT_UNAVAILABLE if a directory has no `.limit`. */
enum { NO_SETTINGS = -1 };

/* Splits a path into directory and file. Only the directory is resolved, because the file need
 * not exist. */
static int split_file(const char *path, struct lock_path *lock_path, struct failure *ret_failure)
{
    char directory[PATH_MAX];
    const char *slash = strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;
    size_t length = slash == NULL ? 0 : (size_t)(slash - path);

    lock_path->inode = 0;
    if (name[0] == '\0')
        return fail_by_errno(ret_failure, path, ENOENT);
    if (length >= sizeof directory || strlen(name) >= sizeof lock_path->file)
        return fail_by_errno(ret_failure, path, ENAMETOOLONG);
    snprintf(directory, sizeof directory, "%.*s", (int)length, path);
    if (slash == path)
        strcpy(directory, "/");
    else if (slash == NULL)
        strcpy(directory, ".");
    if (realpath(directory, lock_path->directory) == NULL)
        return fail_by_errno(ret_failure, directory, errno);
    strcpy(lock_path->file, name);
    return 0;
}

static bool may_have_lock_above(int code)
{
    return code == NO_SETTINGS || code == EXIT_UNAVAILABLE;
}

/* Makes the lock path relative to the parent directory: the directory "/a/b" with the file "c"
 * becomes "/a" with "b/c". Returns false if that is not possible. */
static bool step_up(struct lock_path *lock_path)
{
    char *slash = strrchr(lock_path->directory, '/');
    char file[sizeof lock_path->file];
    struct statfs filesystem;

    if (slash == NULL || slash == lock_path->directory ||
        (statfs(lock_path->directory, &filesystem) == 0 ? filesystem.f_type != FUSE_SUPER_MAGIC
                                                        : errno != ENOENT) ||
        snprintf(file, sizeof file, "%s%s%s", slash + 1, lock_path->file[0] != '\0' ? "/" : "",
                 lock_path->file) >= (int)sizeof file)
        return false;
    strcpy(lock_path->file, file);
    *slash = '\0';
    lock_path->inode = 0;
    return true;
}

static bool is_lockfs_root(const char *directory)
{
    struct location location;

    return location_find(directory, &location) && location.path[0] == '\0';
}

/* Whether the lock path's directory is the `.lockfs` directory of a mount. */
static bool is_of_node(const struct lock_path *lock_path)
{
    char limit_path[PATH_MAX];
    const char *slash = strrchr(lock_path->directory, '/');

    return slash != NULL && strcmp(slash, "/.lockfs") == 0 &&
           lock_path_join(lock_path, "../.limit", limit_path, sizeof limit_path) &&
           access(limit_path, F_OK) == 0;
}

/* Reports a path that is not on a lockfs. For a bare name it suggests the full path, because users
 * copy such names from `lockfs jobs` and `lockfs log`. */
static int fail_as_elsewhere(const char *path, struct failure *ret_failure)
{
    char mount[PATH_MAX] = "";

    if (strchr(path, '/') == NULL && path[0] != '.')
        lock_path_find_mount(mount, sizeof mount, ret_failure);
    if (mount[0] != '\0')
        return fail(ret_failure, EXIT_UNAVAILABLE,
                    "%s: not on a lockfs filesystem; give the full path, such as %s/%s", path,
                    mount, path);
    return fail(ret_failure, EXIT_UNAVAILABLE,
                "%s: not on a lockfs filesystem; check the path, and that lockfsd is running",
                path);
}

/* Whether `path`, whose directory is not on a lockfs, stays local even if lockfsd starts. That is
 * so if the directory has entries, because lockfsd mounts only on an empty one. */
static bool stays_local(const char *path, const char *directory)
{
    struct statfs filesystem;
    size_t count = 0;

    /* The file itself may be bound from a lockfs that does not answer. */
    if (statfs(path, &filesystem) == 0 ? filesystem.f_type == FUSE_SUPER_MAGIC : errno != ENOENT)
        return false;
    DIR *stream = opendir(directory);
    if (stream == NULL)
        return false;
    /* Check the type again, since lockfsd may have mounted just now. */
    if (fstatfs(dirfd(stream), &filesystem) == 0 && filesystem.f_type != FUSE_SUPER_MAGIC)
        while (count <= 2 && readdir(stream) != NULL)
            count++;
    closedir(stream);
    return count > 2; /* more than "." and ".." */
}

static int read_limit(const char *path, struct lock_path *lock_path, struct failure *ret_failure)
{
    char limit_path[PATH_MAX];
    char limit[32] = "";
    struct statfs filesystem;
    uint64_t number;

    if (statfs(lock_path->directory, &filesystem) != 0)
        return fail_by_errno(ret_failure, path, errno);
    if (filesystem.f_type != FUSE_SUPER_MAGIC) {
        fail_as_elsewhere(path, ret_failure);
        ret_failure->error = stays_local(path, lock_path->directory) ? LOCAL_PATH_ERROR : ENOTTY;
        return NO_SETTINGS;
    }
    lock_path->is_read_only = (filesystem.f_flags & ST_RDONLY) != 0;
    /* For a file in the root of the lockfs, skip reading `.limit`: it is always "unlimited" there,
     * and the read may cost a round trip. Do read it if the lookup of the path has failed, to find
     * out why. */
    lock_path->is_in_root = lock_path->was_looked_up && lock_path->file[0] != '\0' &&
                            is_lockfs_root(lock_path->directory);
    if (lock_path->is_in_root) {
        lock_path->unlimited = true;
        return 0;
    }
    if (!lock_path_join(lock_path, ".limit", limit_path, sizeof limit_path))
        return fail_by_errno(ret_failure, path, ENAMETOOLONG);
    int fd = open(limit_path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    if (fd < 0 && errno == EACCES)
        /* Not an error: locking needs no read permission, and the locking code checks again that
         * the file is on a lockfs. */
        return 0;
    if (fd < 0 && errno == ENOENT && is_of_node(lock_path))
        return fail(ret_failure, EXIT_NO_LOCK,
                    "%s: not a lock: .lockfs holds the control files of the node and the cluster",
                    path);
    if (fd < 0 && errno == ENOENT) {
        fail_by_errno(ret_failure, path, ENOTTY);
        return NO_SETTINGS;
    }
    if (fd < 0)
        return fail_by_errno(ret_failure, path, errno);
    int error = ioctl(fd, LOCKFS_IOC_TOKEN, &number) == 0 ? 0 : errno;
    ssize_t length = read(fd, limit, sizeof limit - 1);
    if (length < 0)
        error = errno;
    close(fd);
    if (error == ENOTTY || error == ENOSYS) {
        const char *obstacle = kernel_obstacle(KERNEL_FOR_IOCTLS);
        return obstacle != NULL ? fail(ret_failure, EXIT_SYSTEM, "%s: %s", path, obstacle)
                                : fail_by_errno(ret_failure, path, ENOTTY);
    }
    if (length < 0)
        return fail_by_errno(ret_failure, path, error);
    lock_path->unlimited = strncmp(limit, "unlimited", strlen("unlimited")) == 0;
    return 0;
}

/* Whether the lock path is anywhere inside a lockfs. */
static bool is_on_lockfs(const char *path, struct lock_path lock_path)
{
    struct failure failure;
    struct location location;

    if (location_find(lock_path.directory, &location))
        return true;
    /* A chroot may have no /proc, so also search upwards for `.limit`. */
    int code = read_limit(path, &lock_path, &failure);
    while (may_have_lock_above(code) && step_up(&lock_path))
        code = read_limit(path, &lock_path, &failure);
    return code == 0;
}

static int split(const char *path, struct lock_path *lock_path, struct failure *ret_failure)
{
    struct stat status;
    struct failure failure;

    if (path[0] == '\0')
        return fail(ret_failure, EXIT_USAGE, "the path of a lock is empty");
    int error = stat_by_lookup(AT_FDCWD, path, &status) == 0 ? 0 : errno;
    const bool is_link = error == 0 && S_ISLNK(status.st_mode);
    /* On a lockfs a symbolic link may be a lockfile, and is not followed. */
    if (is_link && split_file(path, lock_path, &failure) == 0 && is_on_lockfs(path, *lock_path))
        return 0;
    lock_path->file[0] = '\0';
    if (is_link || (error == 0 && S_ISDIR(status.st_mode)))
        error = stat(path, &status) == 0 ? 0 : errno;
    lock_path->was_looked_up = error == 0 || error == ENOENT;
    if (error == ENOTCONN || error == ECONNABORTED)
        return fail_by_errno(ret_failure, path, error);
    /* Report a symbolic link that may not be followed as a permission error. With
     * fs.protected_symlinks, the kernel refuses to follow another user's link in a sticky
     * directory, even for root. If the path ends in a slash, the first lookup above has already
     * failed that way, so `is_link` is false. */
    if (error == EACCES && (is_link || path[strlen(path) - 1] == '/'))
        return fail(ret_failure, EXIT_NO_PERMISSION, "%s: %s", path, strerror(error));
    if (error == 0 && S_ISDIR(status.st_mode)) {
        lock_path->inode = status.st_ino;
        return realpath(path, lock_path->directory) != NULL
                   ? 0
                   : fail_by_errno(ret_failure, path, errno);
    }
    /* Refuse a symbolic link that is outside a lockfs and does not lead to a directory. The file
     * that it points to would exist only while the lock is held. */
    if (is_link)
        return fail(ret_failure, EXIT_NO_LOCK,
                    "%s: is a symbolic link; give the path of the lockfile itself", path);
    return split_file(path, lock_path, ret_failure);
}

static int find_directly(const char *path, struct lock_path *ret_lock_path,
                         struct failure *ret_failure)
{
    struct lock_path lock_path = {.unlimited = false};
    int code = split(path, &lock_path, ret_failure);

    if (code == 0)
        code = read_limit(path, &lock_path, ret_failure);
    /* If the directory has no `.limit`, search upwards. It may be an ordinary directory, whose
     * locks are listed by relative path in the control files of an ancestor. */
    struct failure failure;
    int above = code;
    while (may_have_lock_above(above) && step_up(&lock_path))
        above = read_limit(path, &lock_path, &failure);
    /* If `path` named an ordinary directory that has just been removed, resolve it again as the
     * name of a file. */
    if (above == EXIT_NO_LOCK && split_file(path, &lock_path, &failure) == 0)
        above = read_limit(path, &lock_path, &failure);
    if (above == 0 && lock_path.unlimited && !lock_path_is_reserved(&lock_path))
        code = 0;
    if (code == 0)
        *ret_lock_path = lock_path;
    return code;
}

/* Whether a path without symbolic links is in a bind mount of an ordinary directory or file. */
static bool is_in_ordinary_part(const char *path)
{
    struct location location;
    struct stat status;
    char limit[PATH_MAX + sizeof "/.limit"];

    if (!location_find(path, &location) || strcmp(location.point, location.whole) == 0)
        return false;
    snprintf(limit, sizeof limit, "%s/.limit", location.point);
    return lstat(limit, &status) != 0 && (errno == ENOENT || errno == ENOTDIR) &&
           lstat(location.point, &status) == 0;
}

int lock_path_find(const char *path, struct lock_path *ret_lock_path, struct failure *ret_failure)
{
    struct lock_path lock_path = {.unlimited = true, .route = ROUTE_IN_PART};
    struct failure failure;
    char real[PATH_MAX];
    char whole[PATH_MAX];
    const int code = find_directly(path, ret_lock_path, ret_failure);

    /* Go on to check for a bind mount only if `.limit` was missing. Other failures are final, since
     * each attempt may block while it waits for a quorum. */
    if (code != NO_SETTINGS)
        return code;
    if (split(path, &lock_path, &failure) != 0 ||
        !lock_path_join(&lock_path, lock_path.file, real, sizeof real) ||
        !is_in_ordinary_part(real))
        return ret_failure->code;
    if (path_in_whole(real, whole)) {
        if (find_directly(whole, &lock_path, ret_failure) != 0)
            return ret_failure->code;
        lock_path.route = ROUTE_BY_WHOLE;
    } else if (!is_in_ordinary_part(lock_path.directory)) {
        /* Refuse a bind mount of a single file. Without access to its directory, we could not
         * verify that the file still has the name that others lock. */
        return fail_with_errno(
            ret_failure, PART_ONLY_ERROR,
            "%s: only this one file of a lockfs is mounted here; mount its directory instead",
            path);
    }
    *ret_lock_path = lock_path;
    return 0;
}

bool lock_path_is_root(const struct lock_path *lock_path)
{
    char path[PATH_MAX];

    return lock_path_join(lock_path, ".lockfs/status", path, sizeof path) &&
           access(path, F_OK) == 0;
}

int lock_path_open(const struct lock_path *lock_path, const char *name, int flags)
{
    char path[PATH_MAX];

    if (!lock_path_join(lock_path, name, path, sizeof path))
        return -ENAMETOOLONG;
    const int fd = open(path, flags | O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NOFOLLOW, 0666);
    return fd < 0 ? -errno : fd;
}

int lock_path_stat(const struct lock_path *lock_path, const char *name, struct stat *ret_status)
{
    char path[PATH_MAX];

    if (!lock_path_join(lock_path, name, path, sizeof path))
        return -ENAMETOOLONG;
    return lstat(path, ret_status) == 0 ? 0 : -errno;
}

bool lock_path_is_reserved(const struct lock_path *lock_path)
{
    const struct span name = {lock_path->file, strlen(lock_path->file)};

    return (name.data[0] == '.' && !lock_path->unlimited) ||
           names_control(NAMES_ROOT, name) != CONTROL_NONE;
}

int lock_path_refuse_reserved(const char *path, const struct lock_path *lock_path,
                              struct failure *ret_failure)
{
    if (lock_path->file[0] == '\0' || !lock_path_is_reserved(lock_path))
        return 0;
    return fail(ret_failure, EXIT_NO_LOCK, "%s: the name '%s' is reserved; choose another name",
                path, lock_path->file);
}

int lock_path_refuse_many(const char *path, const struct lock_path *lock_path,
                          struct failure *ret_failure)
{
    if (lock_path->file[0] != '\0' || !lock_path->unlimited)
        return 0;
    return fail(ret_failure, EXIT_NO_LOCK,
                "%s: this directory is not a lock, but each file in it is; name a file in it (it "
                "need not exist)",
                path);
}

/* Returns the number of distinct lockfs filesystems that are mounted here. It ignores the personal
 * mounts of other users and, with `skips_stale`, mounts whose daemon has exited. Stores the
 * preferred mount point of the last filesystem found in `ret_path`. */
static size_t count_daemons(const struct mount_table *table, bool skips_stale, char *ret_path,
                            size_t size)
{
    size_t count = 0;

    for (size_t i = 0; i < table->count; i++) {
        const struct mount_line *mount = &table->lines[i];
        if (strcmp(mount->type, LOCKFS_TYPE) != 0 || mount_table_best(table, mount) != mount ||
            mount_is_of_other_user(mount) || (skips_stale && mount_is_stale(table, mount)))
            continue;
        snprintf(ret_path, size, "%s", mount->point);
        count++;
    }
    return count;
}

int lock_path_find_mount(char *ret_path, size_t size, struct failure *ret_failure)
{
    struct mount_table table;
    struct location location;
    char here[PATH_MAX];

    if (getcwd(here, sizeof here) != NULL && location_find(here, &location)) {
        snprintf(ret_path, size, "%s", location_top(&location));
        return 0;
    }
    const int error = mountinfo_read(MOUNTINFO_OWN, &table);
    if (error != 0)
        return fail(ret_failure, EXIT_SYSTEM, "/proc/self/mountinfo: %s", strerror(-error));
    size_t count = count_daemons(&table, false, ret_path, size);
    if (count > 1)
        count = count_daemons(&table, true, ret_path, size);
    mountinfo_free(&table);
    if (count == 0)
        return fail(ret_failure, EXIT_UNAVAILABLE,
                    "no lockfs is mounted here; start lockfsd, or run 'lockfs doctor'");
    if (count > 1)
        return fail(ret_failure, EXIT_USAGE,
                    "%zu lockfs filesystems are mounted here; name one, such as %s", count,
                    ret_path);
    return 0;
}

bool lock_path_join(const struct lock_path *lock_path, const char *name, char *ret_path,
                    size_t size)
{
    bool is_root = strcmp(lock_path->directory, "/") == 0;
    int length = snprintf(ret_path, size, "%s/%s", is_root ? "" : lock_path->directory, name);

    return length >= 0 && (size_t)length < size;
}

int lock_path_read_status(const struct lock_path *lock_path, struct node_status *ret_status)
{
    struct location location;
    char above[PATH_MAX];

    strcpy(above,
           location_find(lock_path->directory, &location) ? location.whole : lock_path->directory);
    if (above[0] == '\0') {
        node_status_parse("", ret_status);
        return -PART_ONLY_ERROR;
    }
    /* Search upwards for `.lockfs/status`, because the mount point is unknown if /proc is
     * missing. */
    for (;;) {
        const int error = node_status_read(above, ret_status);
        char *slash = strrchr(above, '/');
        if (error == 0 || slash == NULL || slash == above)
            return error;
        *slash = '\0';
    }
}

struct presence lock_path_presence(const struct lock_path *lock_path)
{
    struct presence presence = {.type = NULL};
    char path[PATH_MAX];
    char attribute[sizeof "user.lockfs.creator." + NAME_MAX];
    struct stat status;

    if (lock_path->file[0] == '\0')
        return (struct presence){.type = "directory", .is_directory = true, .is_lock = true};
    if (!lock_path_join(lock_path, lock_path->file, path, sizeof path) || lstat(path, &status) != 0)
        return presence;
    presence.is_directory = S_ISDIR(status.st_mode);
    presence.is_lock = S_ISREG(status.st_mode) && file_has_role(path, -1, "idle");
    presence.type = presence.is_directory     ? "directory"
                    : S_ISLNK(status.st_mode) ? "symbolic link"
                                              : "file";
    /* Read the attribute from the parent directory, since the kernel allows no user attributes on
     * symbolic links. */
    char *slash = strrchr(path, '/');
    snprintf(attribute, sizeof attribute, "user.lockfs.creator.%s", slash + 1);
    slash[1] = '\0';
    if (getxattr(path, attribute, presence.creator, sizeof presence.creator - 1) < 0)
        presence.creator[0] = '\0';
    return presence;
}

const char *lock_path_advice(const struct lock_path *lock_path, bool may_break)
{
    char path[PATH_MAX];
    struct stat status;

    if (!lock_path_join(lock_path, lock_path->file, path, sizeof path) || lstat(path, &status) != 0)
        return NULL;
    if (strncmp(strrchr(path, '/') + 1, SET_ASIDE_PREFIX, strlen(SET_ASIDE_PREFIX)) == 0)
        return "it is the lockfile of a node that went down, set aside because it may contain "
               "data; 'lockfs log' shows its former name";
    if (S_ISDIR(status.st_mode))
        return "it is an ordinary directory; if it blocks a script, check its contents and remove "
               "it";
    /* Prefer `lockfs break`, because rm would remove the file even if somebody has just locked
     * it. */
    if (may_break && status.st_size == 0)
        return "it is an empty file; if it blocks a script, remove it with 'lockfs break'";
    return "it is an ordinary file; if it blocks a script, check its contents and remove it with "
           "rm";
}

bool file_has_role(const char *path, int fd, const char *role)
{
    static const char attribute[] = "user.lockfs.role";
    char value[16] = "";
    const ssize_t length = path != NULL ? lgetxattr(path, attribute, value, sizeof value - 1)
                                        : fgetxattr(fd, attribute, value, sizeof value - 1);

    return length > 0 && strcmp(value, role) == 0;
}
