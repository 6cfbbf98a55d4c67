/*
 * Finds an ordinary user's data directory, BASE/HOST@ID/NAME, in a home directory that several
 * machines may share. It is found even if this machine's host name or machine ID has changed.
 */
#include "user_data.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/base/hash.h"
#include "fs/io/os/machine.h"
#include "fs/io/store/host_file.h"

enum { ID_DIGITS = 8 };

/* How well a data directory matches this machine. Higher values are better matches. */
enum owner {
    OWNER_NONE, /* contains no node, or another machine's node */
    OWNER_UNCLEAR,
    OWNER_RENAMED,   /* belonged to this machine before its host name or ID changed */
    OWNER_THIS_BOOT, /* this machine has used the directory since it booted */
};

struct search {
    struct machine machine;
    char folder[MACHINE_NAME_BYTES + ID_DIGITS + 1]; /* this machine's HOST@ID */
    bool id_is_unique;
};

/* Whether a data directory has the file `cluster`. A failed join leaves a directory without it. */
static bool has_node(const char *path)
{
    char file[PATH_MAX + sizeof "/cluster"];
    struct stat status;

    snprintf(file, sizeof file, "%s/cluster", path);
    return stat(file, &status) == 0;
}

static bool is_unused(int directory)
{
    const int file = openat(directory, "lock", O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    const bool is_free = file < 0 || flock(file, LOCK_SH | LOCK_NB) == 0;

    if (file >= 0)
        close(file);
    return is_free;
}

/* Whether a name has the form HOST@ID. This excludes directories that the user has renamed, for
 * example to HOST@ID.old. */
static bool is_machine_folder(const char *folder)
{
    const char *id = strchr(folder, '@');
    return id && strlen(id + 1) == ID_DIGITS;
}

static enum owner owner_of(const struct search *search, const char *folder, const char *path)
{
    const char *id = strchr(folder, '@');
    if (!is_machine_folder(folder))
        return OWNER_NONE;
    const bool has_name = strncmp(folder, search->folder, (size_t)(id + 1 - folder)) == 0;
    const bool has_id = strcmp(id, strchr(search->folder, '@')) == 0;
    if (!has_name && !has_id)
        return OWNER_NONE;
    const int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    enum owner owner = OWNER_UNCLEAR;
    if (directory < 0)
        return OWNER_NONE;
    /* Accept a directory that this machine has used since it booted even if it contains no node, so
     * that an interrupted restore finds its directory again. */
    if (!(has_name && has_id) && host_file_read(directory).is_this_boot)
        owner = OWNER_THIS_BOOT;
    else if (!has_node(path))
        owner = OWNER_NONE;
    else if ((has_id ? search->id_is_unique : !search->machine.id_lasts) && is_unused(directory))
        owner = OWNER_RENAMED;
    close(directory);
    return owner;
}

/* Finds the directory that best matches this machine. A tie counts as OWNER_UNCLEAR. */
static enum owner find_best(const struct search *search, const char *base, const char *name,
                            char ret_path[PATH_MAX])
{
    enum owner best = OWNER_NONE;
    bool is_tied = false;
    char path[PATH_MAX];
    const struct dirent *entry;

    DIR *folders = opendir(base);
    if (!folders)
        return best;
    while ((entry = readdir(folders)) != NULL) {
        if (snprintf(path, sizeof path, "%s/%s/%s", base, entry->d_name, name) >= PATH_MAX)
            continue;
        const enum owner owner = owner_of(search, entry->d_name, path);
        if (owner == OWNER_NONE || owner < best)
            continue;
        is_tied = owner == best;
        best = owner;
        strcpy(ret_path, path);
    }
    closedir(folders);
    return is_tied && best > OWNER_UNCLEAR ? OWNER_UNCLEAR : best;
}

bool user_data_find(const char *base, const char *name, bool joins, char ret_path[PATH_MAX],
                    struct other_data *ret_other)
{
    struct search search = {.machine = machine_identify()};
    const struct machine *machine = &search.machine;
    char found[PATH_MAX] = "";

    strcpy(ret_other->base, base);
    snprintf(search.folder, sizeof search.folder, "%s@%0*" PRIx32, machine->name, ID_DIGITS,
             (uint32_t)hash_bytes(0, machine->id, strlen(machine->id)));
    if (snprintf(ret_path, PATH_MAX, "%s/%s/%s", base, search.folder, name) >= PATH_MAX)
        return false;
    if (has_node(ret_path))
        return true;
    /* Machines from one image share their machine ID. Trust the ID only if nothing suggests a
     * second machine: the home directory is local, and we are not joining. */
    search.id_is_unique = machine->id[0] && !joins && !machine_may_share(base);
    const enum owner owner = find_best(&search, base, name, found);
    strcpy(owner > OWNER_UNCLEAR ? ret_path : ret_other->similar, found);
    return true;
}

bool user_data_find_other(const struct other_data *other, const char *own, char ret_path[PATH_MAX])
{
    const struct dirent *entry;
    char path[PATH_MAX];
    bool is_found = false;

    DIR *folders = opendir(other->base);
    if (!folders)
        return false;
    while (!is_found && (entry = readdir(folders)) != NULL) {
        if (!is_machine_folder(entry->d_name) ||
            snprintf(path, sizeof path, "%s/%s%s", other->base, entry->d_name, strrchr(own, '/')) >=
                PATH_MAX ||
            !realpath(path, ret_path) || strcmp(ret_path, own) == 0)
            continue;
        const int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (directory < 0)
            continue;
        is_found = !is_unused(directory) || has_node(path);
        close(directory);
    }
    closedir(folders);
    return is_found;
}
