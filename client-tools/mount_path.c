/* A mount point and a path within it. See mount_path.h. */
#include "mount_path.h"

#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static bool is_mount_point(const char *path)
{
    FILE *mounts = setmntent("/proc/self/mounts", "re");
    const struct mntent *entry;
    bool found = false;

    while (mounts != NULL && !found && (entry = getmntent(mounts)) != NULL)
        found = strcmp(entry->mnt_type, "fuse.lockfs") == 0 && strcmp(entry->mnt_dir, path) == 0;
    if (mounts != NULL)
        endmntent(mounts);
    return found;
}

/* Goes from `path` to the first component of `name`, and returns the rest of `name`. The root is
 * the empty path. The caller has checked that there is room. */
static const char *step(char path[PATH_MAX], const char *name)
{
    const size_t length = strcspn(name, "/");
    char *slash = strrchr(path, '/');

    if (length == 2 && strncmp(name, "..", 2) == 0)
        *(slash != NULL ? slash : path) = '\0';
    else if (length > 1 || (length == 1 && name[0] != '.'))
        sprintf(path + strlen(path), "/%.*s", (int)length, name);
    return name + length + (name[length] == '/');
}

static void copy_without_dots(char ret_path[PATH_MAX], const char *name)
{
    ret_path[0] = '\0';
    while (name[0] != '\0')
        name = step(ret_path, name);
    if (ret_path[0] == '\0')
        strcpy(ret_path, "/");
}

bool mount_path_follow(const char *name, struct mount_path *ret_found)
{
    char whole[2 * PATH_MAX] = "";
    char path[PATH_MAX] = "";
    char real[PATH_MAX];
    size_t mount_length = 0;

    if (name[0] != '/' && getcwd(whole, PATH_MAX) == NULL)
        return false;
    sprintf(whole + strlen(whole), "/%s", name);
    for (const char *rest = whole; rest[0] != '\0';) {
        if (strlen(path) + strlen(rest) + 2 > sizeof path)
            return false;
        rest = step(path, rest);
        if (strlen(path) < mount_length)
            mount_length = 0;
        if (mount_length > 0)
            continue;
        if (!is_mount_point(path) && realpath(path, real) != NULL && strcmp(path, real) != 0 &&
            strlen(real) + strlen(rest) + 2 <= sizeof real) {
            /* The link may lead deep into a lockfs, so its target is walked from the root. */
            sprintf(real + strlen(real), "/%s", rest);
            return mount_path_follow(real, ret_found);
        }
        mount_length = is_mount_point(path) ? strlen(path) : 0;
    }
    if (mount_length == 0)
        return false;
    copy_without_dots(ret_found->path, path + mount_length);
    path[mount_length] = '\0';
    strcpy(ret_found->mount, path);
    return true;
}

int mount_path_find(const char *mount, const char *name, struct mount_path *ret_found,
                    struct failure *ret_failure)
{
    struct mount_path named;

    if (name != NULL && name[0] == '\0')
        return fail(ret_failure, EXIT_USAGE, "the name is empty");
    if (name == NULL)
        name = "/";
    if (strlen(name) + 2 > PATH_MAX || (mount != NULL && strlen(mount) >= PATH_MAX))
        return fail(ret_failure, EXIT_USAGE, "the name is too long");
    if (mount != NULL && !mount_path_follow(mount, ret_found))
        strcpy(ret_found->mount, mount);
    copy_without_dots(ret_found->listed, name);
    strcpy(ret_found->path, ret_found->listed);
    if (!mount_path_follow(name, &named))
        return mount != NULL ? 0 : place_find_mount(ret_found->mount, PATH_MAX, ret_failure);
    if (mount == NULL || strcmp(named.mount, ret_found->mount) == 0) {
        strcpy(ret_found->mount, named.mount);
        strcpy(ret_found->path, named.path);
    } else if (name[0] == '/') {
        return fail(ret_failure, EXIT_USAGE, "%s is not on the lockfs of --mount", name);
    }
    if (name[0] == '/' || strncmp(name, "./", 2) == 0 || strncmp(name, "../", 3) == 0)
        strcpy(ret_found->listed, ret_found->path);
    return 0;
}
