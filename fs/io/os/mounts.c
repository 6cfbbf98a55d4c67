/*
 * Resolves mount points and lists the mounts on them, without accessing the mounted filesystems,
 * which may be unresponsive.
 */
#include "mounts.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include "compat.h"

/* The number of consecutive symlinks to follow, the same as the kernel's limit. */
#define LINKS_MAX 40

/* Removes trailing slashes and "." components from a path. */
static void strip_end(char *path)
{
    size_t len = strlen(path);

    for (;;) {
        while (len > 1 && path[len - 1] == '/')
            len--;
        if (len < 2 || path[len - 1] != '.' || path[len - 2] != '/')
            break;
        len--;
    }
    path[len] = '\0';
}

static int join(char *buffer, const char *directory, const char *name)
{
    const char *slash = strcmp(directory, "/") == 0 ? "" : "/";

    return snprintf(buffer, PATH_MAX, "%s%s%s", directory, slash, name) < PATH_MAX ? 0
                                                                                   : -ENAMETOOLONG;
}

int mounts_resolve(const char *path, char *ret_path)
{
    char current[PATH_MAX];
    char directory[PATH_MAX];
    char joined[PATH_MAX];
    char target[PATH_MAX];

    if (strlen(path) >= sizeof current)
        return -ENAMETOOLONG;
    if (path[0] == '\0')
        return -ENOENT;
    strcpy(current, path);
    for (int links = 0; links <= LINKS_MAX; links++) {
        strip_end(current);
        if (strcmp(current, "/") == 0) {
            strcpy(ret_path, current);
            return 0;
        }
        /* getcwd() does not access the directory, so it cannot block. */
        if (strcmp(current, ".") == 0)
            return getcwd(ret_path, PATH_MAX) != NULL ? 0 : -errno;

        char *slash = strrchr(current, '/');
        const char *name = slash != NULL ? slash + 1 : current;
        const char *parent = slash == NULL ? "." : slash == current ? "/" : current;
        if (slash != NULL && slash != current)
            *slash = '\0';
        if (realpath(parent, directory) == NULL)
            return -errno;
        if (strcmp(name, "..") == 0) {
            strcpy(ret_path, dirname(directory));
            return 0;
        }

        int error = join(joined, directory, name);
        if (error != 0)
            return error;
        ssize_t len = readlink(joined, target, sizeof target);
        if (len < 0 && errno == EINVAL) { /* not a symlink; this works on a dead mount too */
            strcpy(ret_path, joined);
            return 0;
        }
        if (len < 0)
            return -errno;
        if ((size_t)len == sizeof target)
            return -ENAMETOOLONG;
        target[len] = '\0';
        if (target[0] == '/') {
            strcpy(current, target);
        } else {
            error = join(current, directory, target);
            if (error != 0)
                return error;
        }
    }
    return -ELOOP;
}

/* Finds the ID of the mount that contains the parent directory of `path`. */
static int parent_mount_id(const char *path, int *ret_id)
{
    char parent[PATH_MAX];
    struct sys_statx status;

    assert(strlen(path) < sizeof parent);
    strcpy(parent, path);
    if (sys_statx(AT_FDCWD, dirname(parent), AT_STATX_DONT_SYNC, STATX_MNT_ID, &status) != 0)
        return -errno;
    if ((status.stx_mask & STATX_MNT_ID) == 0)
        return -EOPNOTSUPP; /* Linux before 5.8 does not report mount IDs */
    *ret_id = (int)status.stx_mnt_id;
    return 0;
}

int mounts_on(const char *path, struct mount_stack *ret_stack)
{
    assert(path[0] == '/' && path[1] != '\0');

    struct mount_table table;
    int parent_id;
    int error = parent_mount_id(path, &parent_id);
    if (error == 0)
        error = mountinfo_read(MOUNTINFO_OWN, &table);
    if (error != 0)
        return error;
    error = mounts_collect(&table, parent_id, path, ret_stack);
    mountinfo_free(&table);
    return error;
}

static const struct mount_line *child_on(const struct mount_table *table, int parent_id,
                                         const char *path)
{
    for (size_t i = 0; i < table->count; i++) {
        const struct mount_line *mount = &table->lines[i];
        if (mount->parent == parent_id && mount->id != parent_id && strcmp(mount->point, path) == 0)
            return mount;
    }
    return NULL;
}

/* Builds the stack by following parent IDs, since each mount is the child of the one below it. The
 * order of the table's lines cannot be used, because mounts can be moved. */
int mounts_collect(const struct mount_table *table, int parent_id, const char *path,
                   struct mount_stack *ret_stack)
{
    struct mount_stack stack = {.count = 0};

    for (const struct mount_line *mount; (mount = child_on(table, parent_id, path)) != NULL;
         parent_id = mount->id) {
        if (stack.count == MOUNTS_STACK_MAX)
            return -E2BIG;
        struct mount_entry *entry = &stack.entries[stack.count++];
        entry->id = mount->id;
        snprintf(entry->type, sizeof entry->type, "%s", mount->type);
        snprintf(entry->source, sizeof entry->source, "%s", mount->source);
    }
    *ret_stack = stack;
    return 0;
}

const struct mount_entry *mounts_top(const struct mount_stack *stack)
{
    return stack->count == 0 ? NULL : &stack->entries[stack->count - 1];
}

struct mount_entry mounts_find_top(const char *path)
{
    struct mount_stack stack = {.count = 0};
    const struct mount_entry *top = mounts_on(path, &stack) == 0 ? mounts_top(&stack) : NULL;

    return top != NULL ? *top : (struct mount_entry){.id = -1};
}

int mounts_detach(const char *path)
{
    char program[] = "fusermount3";
    char options[] = "-quz";
    char copy[PATH_MAX];
    char *argv[] = {program, options, copy, NULL};
    pid_t helper;
    int status = 0;

    if (umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0)
        return 0;
    if (errno != EPERM)
        return -errno;
    snprintf(copy, sizeof copy, "%s", path);
    if (posix_spawnp(&helper, program, NULL, NULL, argv, environ) != 0)
        return -EPERM;
    while (waitpid(helper, &status, 0) < 0 && errno == EINTR)
        continue;
    return status == 0 ? 0 : -EPERM;
}

/* Whether the namespace of PID 1 contains this mount, or a mount to which it propagates. Returns
 * true if that cannot be determined. Mount IDs can be compared because they are unique across
 * namespaces. */
static bool reaches_init(const struct mount_line *own)
{
    const int group = own->peer_group;
    struct mount_table table;
    bool reaches = mountinfo_read("/proc/1/mountinfo", &table) != 0;

    for (size_t i = 0; i < table.count && !reaches; i++) {
        const struct mount_line *mount = &table.lines[i];
        reaches = mount->id == own->id ||
                  (group != 0 && (mount->peer_group == group || mount->master == group));
    }
    mountinfo_free(&table);
    return reaches;
}

bool mounts_would_be_private(const char *path)
{
    struct mount_stack stack = {.count = 0};
    struct mount_table table;
    int id = 0;

    if (strcmp(path, "/") == 0 || parent_mount_id(path, &id) != 0 || mounts_on(path, &stack) != 0)
        return false;
    if (stack.count > 0)
        id = stack.entries[stack.count - 1].id;
    mountinfo_read(MOUNTINFO_OWN, &table);
    const struct mount_line *mount = mountinfo_find(&table, id);
    const bool is_private = mount != NULL && !reaches_init(mount);
    mountinfo_free(&table);
    return is_private;
}

bool mounts_drop_unused_names(const char *path)
{
    const int context = sys_fspick(AT_FDCWD, path, FSPICK_CLOEXEC);

    if (context < 0)
        return false;
    const bool is_done = sys_fsconfig(context, FSCONFIG_CMD_RECONFIGURE, NULL, NULL) == 0;
    close(context);
    return is_done;
}
