/* Finds the mount that contains a path, and the other mounts of the same lockfs. */
#include "mount_table.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/base/defaults.h"
#include "fs/io/os/compat.h"
#include "tool.h"

/* How long is_dead() waits for a mount to answer. Calls fail immediately if the daemon has exited,
 * so a mount that blocks this long counts as alive. */
enum { PROBE_MS = 1000 };

/* Returns the next mount below `parent` that a lookup of `path` enters, or the outermost one if
 * `parent` is NULL. */
static const struct mount_line *next_on_path(const struct mount_table *table,
                                             const struct mount_line *parent, const char *path)
{
    const struct mount_line *next = NULL;

    for (size_t i = 0; i < table->count; i++) {
        const struct mount_line *mount = &table->lines[i];
        /* Skip anything mounted on top of "/", because path lookup never enters a mount that covers
         * the process's root directory. */
        if (parent != NULL && (mount->parent != parent->id || strcmp(mount->point, "/") == 0))
            continue;
        if (path_is_within(path, mount->point) &&
            (next == NULL || strlen(mount->point) < strlen(next->point) ||
             next->parent == mount->id))
            next = mount;
    }
    return next;
}

/* Finds the mount that contains `path` by descending from mount to mount, as a path lookup does.
 * The order of lines in mountinfo does not show which mount covers which, since mounts can be
 * moved. */
const struct mount_line *mount_table_find(const struct mount_table *table, const char *path)
{
    static const struct mount_line none = {0, 0, 0, 0, "", "/", "", "", "unknown", "", ""};
    const struct mount_line *found = &none;
    const struct mount_line *next = NULL;

    for (size_t i = 0; i < table->count && (next = next_on_path(table, next, path)) != NULL; i++)
        found = next;
    return found;
}

enum rank { RANK_COVERED, RANK_FORBIDDEN, RANK_PART, RANK_READ_ONLY, RANK_WHOLE };

static enum rank rank_of(const struct mount_table *table, const struct mount_line *mount)
{
    struct stat status;

    if (mount_table_find(table, mount->point) != mount)
        return RANK_COVERED;
    if (stat_by_lookup(AT_FDCWD, mount->point, &status) != 0 && errno == EACCES)
        return RANK_FORBIDDEN;
    if (strcmp(mount->root, "/") != 0)
        return RANK_PART;
    return strncmp(mount->flags, "ro", 2) == 0 ? RANK_READ_ONLY : RANK_WHOLE;
}

const struct mount_line *mount_table_best(const struct mount_table *table,
                                          const struct mount_line *mount)
{
    const struct mount_line *best = NULL;
    enum rank best_rank = RANK_COVERED;

    for (size_t i = 0; i < table->count && best_rank != RANK_WHOLE; i++) {
        if (strcmp(table->lines[i].device, mount->device) != 0)
            continue;
        const enum rank rank = rank_of(table, &table->lines[i]);
        if (rank > best_rank) {
            best = &table->lines[i];
            best_rank = rank;
        }
    }
    return best;
}

bool location_find(const char *path, struct location *ret_location)
{
    struct mount_table table;

    mountinfo_read(MOUNTINFO_OWN, &table);
    const struct mount_line *mount = mount_table_find(&table, path);
    const bool is_whole = strcmp(mount->root, "/") == 0;
    const bool is_found =
        strcmp(mount->type, LOCKFS_TYPE) == 0 &&
        snprintf(ret_location->path, PATH_MAX, "%s%s", is_whole ? "" : mount->root,
                 path + strnlen(path, strlen(mount->point))) < PATH_MAX;
    if (is_found) {
        const struct mount_line *best = is_whole ? mount : mount_table_best(&table, mount);
        snprintf(ret_location->point, PATH_MAX, "%s", mount->point);
        snprintf(ret_location->whole, PATH_MAX, "%s",
                 best != NULL && strcmp(best->root, "/") == 0 ? best->point : "");
        snprintf(ret_location->device, sizeof ret_location->device, "%s", mount->device);
        ret_location->is_read_only = strncmp(mount->flags, "ro", 2) == 0;
    }
    mountinfo_free(&table);
    return is_found;
}

const char *location_top(const struct location *location)
{
    return location->whole[0] != '\0' ? location->whole : location->point;
}

/* Translates `path` to a mount of the whole lockfs, and compares inode numbers to verify that the
 * result leads to the same file. The kernel does not learn of renames on other nodes, so the path
 * that mountinfo lists as the root of a bind mount may now belong to a different file. */
bool path_in_whole(const char *path, char ret_path[PATH_MAX])
{
    struct location location;
    struct stat bound;
    struct stat named;
    char root[PATH_MAX];

    if (!location_find(path, &location) || location.whole[0] == '\0' ||
        snprintf(ret_path, PATH_MAX, "%s%s", location.whole, location.path) >= PATH_MAX)
        return false;
    strcpy(root, ret_path);
    root[strlen(root) - strlen(path + strlen(location.point))] = '\0';
    return lstat(location.point, &bound) == 0 && lstat(root, &named) == 0 &&
           bound.st_dev == named.st_dev && bound.st_ino == named.st_ino;
}

bool mount_is_personal(const struct mount_line *mount)
{
    return strcmp(mount->type, LOCKFS_TYPE) == 0 && strstr(mount->options, "allow_other") == NULL;
}

/* Detects another user's personal mount by trying to access it, which the kernel denies without
 * asking the daemon. The mount option user_id is not used, because it would be misleading in a user
 * namespace. */
bool mount_is_of_other_user(const struct mount_line *mount)
{
    struct stat status;

    return mount_is_personal(mount) && stat_by_lookup(AT_FDCWD, mount->point, &status) != 0 &&
           errno == EACCES;
}

/* Whether the mount at `point` has lost its daemon. A child process makes the test, because a call
 * to a hung daemon cannot be interrupted. */
static bool is_dead(const char *point)
{
    struct statfs filesystem;
    bool dead = false;
    int ends[2];

    if (pipe2(ends, O_CLOEXEC) != 0)
        return false;
    const pid_t probe = fork();
    if (probe == 0) {
        dup2(ends[1], 0);
        close_from(1);
        dead = statfs(point, &filesystem) != 0 && errno == ENOTCONN;
        _exit(write(0, &dead, sizeof dead) < 0);
    }
    struct pollfd answer = {.fd = ends[0], .events = POLLIN};
    if (probe > 0 && poll(&answer, 1, PROBE_MS) == 1 && read(ends[0], &dead, sizeof dead) > 0)
        waitpid(probe, NULL, 0);
    else if (probe > 0)
        kill(probe, SIGKILL);
    close(ends[0]);
    close(ends[1]);
    return dead;
}

bool mount_is_stale(const struct mount_table *table, const struct mount_line *mount)
{
    /* Never report the daemon's own mount as stale, because the daemon may be about to restart.
     * That mount is recognized by the guard underneath it: the placeholder mount that lockfsd
     * leaves on its mount point. */
    const struct mount_line *parent = mountinfo_find(table, mount->parent);

    return (parent == NULL || strcmp(parent->source, GUARD_SOURCE) != 0) && is_dead(mount->point);
}
