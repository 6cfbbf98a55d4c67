/*
 * Splits a name from the command line into a mount point and a path within the lockfs, without
 * looking anything up in the lockfs.
 */
#include "mount_path.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Appends the first component of `name` to `path`, resolving "." and "..", and returns the rest of
 * `name`. The root is the empty path. The caller must have checked that there is room. */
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

bool mount_path_follow(const char *name, struct location *ret_location)
{
    char whole[2 * PATH_MAX] = "";
    char path[PATH_MAX] = "";
    char real[PATH_MAX];

    if (strlen(name) >= PATH_MAX || (name[0] != '/' && getcwd(whole, PATH_MAX) == NULL))
        return false;
    sprintf(whole + strlen(whole), "/%s", name);
    for (const char *rest = whole; rest[0] != '\0';) {
        if (strlen(path) + strlen(rest) + 2 > sizeof path)
            return false;
        rest = step(path, rest);
        if (!location_find(path, ret_location) && realpath(path, real) != NULL &&
            strcmp(path, real) != 0 && strlen(real) + strlen(rest) + 2 <= sizeof real) {
            /* `path` is a symbolic link. Start over with its target, which may lie deep inside a
             * lockfs. */
            sprintf(real + strlen(real), "/%s", rest);
            return mount_path_follow(real, ret_location);
        }
    }
    return location_find(path, ret_location);
}

int mount_path_fail_read_only(const char *path, struct failure *ret_failure)
{
    struct location location;

    return fail(ret_failure, EXIT_NO_PERMISSION,
                "%s: lockfs is mounted read-only here; bind it read-write, or for a systemd "
                "service, set ReadWritePaths=%s",
                path, mount_path_follow(path, &location) ? location.point : path);
}

int mount_path_choose(char mount[PATH_MAX], struct failure *ret_failure)
{
    struct location location;

    if (mount[0] == '\0' && lock_path_find_mount(mount, PATH_MAX, ret_failure) != 0)
        return ret_failure->code;
    /* If the path is not on a lockfs, leave it unchanged and succeed. The caller's attempt to read
     * from it will give the best error message. */
    if (!mount_path_follow(mount, &location))
        return 0;
    if (location.whole[0] == '\0')
        return fail(ret_failure, EXIT_UNAVAILABLE, "%s: %s", mount, explain(PART_ONLY_ERROR));
    strcpy(mount, location.whole);
    return 0;
}

int mount_path_find(const char *mount, const char *name, struct mount_path *ret_found,
                    struct failure *ret_failure)
{
    struct location named;
    struct location chosen;

    if (name != NULL && name[0] == '\0')
        return fail(ret_failure, EXIT_USAGE, "the name is empty");
    if (name == NULL)
        name = "/";
    if (strlen(name) + 2 > PATH_MAX || (mount != NULL && strlen(mount) >= PATH_MAX))
        return fail(ret_failure, EXIT_USAGE, "the name is too long");
    const bool leads_in = mount_path_follow(name, &named);
    strcpy(ret_found->mount, mount != NULL ? mount : leads_in ? named.point : "");
    if (mount_path_choose(ret_found->mount, ret_failure) != 0)
        return ret_failure->code;
    copy_without_dots(ret_found->listed, name);
    strcpy(ret_found->path, ret_found->listed);
    if (!leads_in)
        return 0;
    if (location_find(ret_found->mount, &chosen) && strcmp(named.device, chosen.device) == 0) {
        copy_without_dots(ret_found->path, named.path);
    } else if (name[0] == '/') {
        return fail(ret_failure, EXIT_USAGE, "%s is not on the lockfs of --mount", name);
    }
    if (name[0] == '/' || strncmp(name, "./", 2) == 0 || strncmp(name, "../", 3) == 0)
        strcpy(ret_found->listed, ret_found->path);
    return 0;
}
