/*
 * Checks that the lock of `lockfs run`, and the directories and symbolic links that lead to it,
 * belong to the caller, to root, or to the owner of the mount. Any other owner could break or
 * replace the lock.
 */
#include "trusted_owners.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client-tools/base/mount_table.h"
#include "client-tools/control/settings.h"

/* The kernel's limit for symbolic links in one path. */
enum { LINKS_MAX = 40 };

/* The state of resolving a path one component at a time. realpath(3) cannot be used, since it does
 * not reveal which symbolic links it has followed. */
struct walk {
    char done[PATH_MAX]; /* the part already resolved, without symbolic links; "" for "/" */
    char rest[PATH_MAX];
    int links;
    enum trust trust;
    /* The top directory of the mount if the lock is a file directly in that directory, and
     * otherwise NULL. If this is set, the directory's owner can be read from the kernel's attribute
     * cache, because looking up the lock has just refreshed the cache. */
    const char *root;
    dev_t device;     /* the device number of the lockfs */
    bool has_entered; /* the walk has reached the lockfs */
    /* A user who is trusted like root: the owner of the lockfs, once the walk has reached it. Until
     * then it is the owner of "/", since root may appear under another UID in a user namespace. */
    uid_t administrator;
};

static bool is_trusted(const struct walk *walk, uid_t owner)
{
    return owner == 0 || owner == geteuid() || owner == walk->administrator;
}

static int check_owner(const struct walk *walk, const char *path, uid_t owner,
                       struct failure *ret_failure)
{
    if (is_trusted(walk, owner))
        return 0;
    return fail(ret_failure, EXIT_NO_PERMISSION,
                "%s belongs to the user %s, who could make the command run twice or not at all; "
                "run it as that user, remove the lock, have root share it with 'lockfs create "
                "--group', or pass --any-owner",
                path, user_name(owner));
}

/* Removes the symbolic link at the end of `done`, and prepends its target to `rest`. Returns 0 or
 * an errno. */
static int follow_link(struct walk *walk)
{
    char target[PATH_MAX];
    const ssize_t length = readlink(walk->done, target, sizeof target);
    const size_t rest = strlen(walk->rest);

    if (length <= 0)
        return length < 0 ? errno : ENOENT;
    if (++walk->links > LINKS_MAX)
        return ELOOP;
    if ((size_t)length + rest >= sizeof walk->rest)
        return ENAMETOOLONG;
    memmove(walk->rest + length, walk->rest, rest + 1);
    memcpy(walk->rest, target, (size_t)length);
    *(target[0] == '/' ? walk->done : strrchr(walk->done, '/')) = '\0';
    return 0;
}

/* Moves the first name of `rest` to `done`, and checks its owner. Returns 0 or an exit code. */
static int step(struct walk *walk, struct failure *ret_failure)
{
    const char *name = walk->rest + strspn(walk->rest, "/");
    const size_t length = strcspn(name, "/");
    const size_t used = strlen(walk->done);
    const bool is_dots = length <= 2 && strspn(name, ".") == length;
    struct stat status;

    if (used + 1 + length >= sizeof walk->done)
        return fail_by_errno(ret_failure, walk->done, ENAMETOOLONG);
    if (!is_dots)
        snprintf(walk->done + used, sizeof walk->done - used, "/%.*s", (int)length, name);
    else if (length == 2 && used > 0)
        *strrchr(walk->done, '/') = '\0';
    memmove(walk->rest, name + length, strlen(name + length) + 1);
    if (is_dots)
        return 0;
    const bool is_root = walk->root != NULL && strcmp(walk->done, walk->root) == 0;
    if ((is_root ? stat_by_lookup(AT_FDCWD, walk->done, &status) : lstat(walk->done, &status)) != 0)
        return fail_by_errno(ret_failure, walk->done, errno);
    const bool is_inside = status.st_dev == walk->device;
    if (is_inside && !walk->has_entered)
        walk->administrator = status.st_uid;
    walk->has_entered = walk->has_entered || is_inside;
    if (((is_inside && walk->trust == TRUST_OWN) || S_ISLNK(status.st_mode)) &&
        check_owner(walk, walk->done, status.st_uid, ret_failure) != 0)
        return ret_failure->code;
    const int error = S_ISLNK(status.st_mode) ? follow_link(walk) : 0;
    return error != 0 ? fail_by_errno(ret_failure, walk->done, error) : 0;
}

/* Checks each component of `path` up to the lock directory, or up to the directory that contains
 * the lock's file. */
static int check_path(struct walk *walk, const char *path, const struct lock_path *lock_path,
                      struct failure *ret_failure)
{
    struct stat root;
    struct stat lock;

    if (stat("/", &root) != 0 || stat_by_lookup(AT_FDCWD, lock_path->directory, &lock) != 0)
        return fail_by_errno(ret_failure, path, errno);
    *walk =
        (struct walk){.trust = walk->trust, .device = lock.st_dev, .administrator = root.st_uid};
    walk->root = lock_path->is_in_root ? lock_path->directory : NULL;
    if (snprintf(walk->rest, sizeof walk->rest, "%s", path) >= (int)sizeof walk->rest)
        return fail_by_errno(ret_failure, path, ENAMETOOLONG);
    if (lock_path->file[0] != '\0')
        *strrchr(walk->rest, '/') = '\0';
    while (walk->rest[0] != '\0')
        if (step(walk, ret_failure) != 0)
            return ret_failure->code;
    return 0;
}

static int fail_as_replaced(const char *path, struct failure *ret_failure)
{
    return fail(ret_failure, EXIT_UNAVAILABLE,
                "%s: was removed or replaced while it was being locked", path);
}

/* Gets the file's owner, through `held` unless that is -1. For a held file in the top directory the
 * kernel's cached attributes are enough, because the caller has either just looked the file up, or
 * created it without a name. */
static int stat_file(const char *file, const struct lock_path *lock_path, int held,
                     struct stat *ret_status)
{
    if (held < 0)
        return stat_by_lookup(AT_FDCWD, file, ret_status);
    return lock_path->is_in_root ? stat_by_lookup(held, "", ret_status) : fstat(held, ret_status);
}

/* Checks the owner of the file, if it is an ordinary file. A file in a lock directory only
 * represents a claim, and its owner is merely a holder. */
static int check_file(const struct walk *walk, const char *file, const struct lock_path *lock_path,
                      int held, struct failure *ret_failure)
{
    struct stat status;
    char release[16];

    if (!lock_path->is_in_root && lock_path->route != ROUTE_IN_PART &&
        strchr(lock_path->file, '/') == NULL) {
        const bool is_known = setting_read(lock_path, "release", release, sizeof release) == 0;
        /* Skip the check unless the directory contains ordinary files (release=never). If that
         * setting is unreadable, put the check off until we hold the lock, when the file can no
         * longer represent another user's claim. */
        if (is_known ? strcmp(release, "never") != 0 : held < 0)
            return 0;
    }
    if (stat_file(file, lock_path, held, &status) != 0)
        return held < 0 && errno == ENOENT ? 0 : fail_by_errno(ret_failure, file, errno);
    if (is_trusted(walk, status.st_uid))
        return 0;
    /* Another user's lockfile is no threat: it only occupies the name, and `run` never locks it. */
    if (held < 0 && (!S_ISREG(status.st_mode) || file_has_role(file, -1, "lockfile")))
        return 0;
    return check_owner(walk, file, status.st_uid, ret_failure);
}

/* Checks the owners along the lock's second path. This is needed when `path` leads into a bind
 * mount of a part of the lockfs, but the file is actually locked through a mount of the whole
 * lockfs. */
static int check_path_in_whole(struct walk *walk, const char *path,
                               const struct lock_path *lock_path, struct failure *ret_failure)
{
    char bound[2 * PATH_MAX];
    char whole[PATH_MAX];

    snprintf(bound, sizeof bound, "%s%s", walk->done, strrchr(path, '/'));
    return path_in_whole(bound, whole) ? check_path(walk, whole, lock_path, ret_failure)
                                       : fail_as_replaced(path, ret_failure);
}

/* Refuses a manual lock by root if the lock belongs to an untrusted user and allows more than one
 * holder. Taking one of several slots would block nobody, and the owner may have raised the limit
 * for that very purpose. Returns 0 or an exit code. */
static int check_single_slot(const struct walk *walk, const struct lock_path *lock_path,
                             struct failure *ret_failure)
{
    struct stat status;
    char limit[32];

    if (lock_path->unlimited)
        return 0;
    if (stat(lock_path->directory, &status) != 0)
        return fail_by_errno(ret_failure, lock_path->directory, errno);
    if (is_trusted(walk, status.st_uid))
        return 0;
    const int error = -setting_read(lock_path, "limit", limit, sizeof limit);
    if (error != 0)
        return fail_by_errno(ret_failure, lock_path->directory, error);
    if (strcmp(limit, "1") == 0)
        return 0;
    return fail(ret_failure, EXIT_NO_PERMISSION,
                "%s belongs to the user %s, and has %s slots; set its limit to 1 to block all of "
                "them, or pass --any-owner to take one slot",
                lock_path->directory, user_name(status.st_uid), limit);
}

int trust_check(enum trust trust, const char *path, const struct lock_path *lock_path, int held,
                struct failure *ret_failure)
{
    struct walk walk = {.trust = trust};
    char locked[PATH_MAX];

    if (check_path(&walk, path, lock_path, ret_failure) != 0 ||
        (lock_path->route == ROUTE_BY_WHOLE &&
         check_path_in_whole(&walk, path, lock_path, ret_failure) != 0))
        return ret_failure->code;
    if (!lock_path_join(lock_path, lock_path->file, locked, sizeof locked))
        return fail_by_errno(ret_failure, path, ENAMETOOLONG);
    /* The path that was checked must still lead to the lock that we hold. */
    const size_t length = (size_t)(strrchr(locked, '/') - locked);
    if (held >= 0 && (strlen(walk.done) != length || memcmp(walk.done, locked, length) != 0))
        return fail_as_replaced(path, ret_failure);
    if (trust == TRUST_TO_FREEZE)
        return check_single_slot(&walk, lock_path, ret_failure);
    return lock_path->file[0] != '\0' && lock_path->unlimited
               ? check_file(&walk, locked, lock_path, held, ret_failure)
               : 0;
}
