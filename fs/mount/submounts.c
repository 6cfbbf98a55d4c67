/*
 * Searches the mount namespaces of all processes. See submounts.h.
 *
 * The links in /proc/PID/ns would tell namespaces apart more cheaply. But they may wait for a
 * process in execve(2), which may in turn wait for this daemon to close a file.
 */
#include "submounts.h"

#include <libmount.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <uv.h>

#include "fs/base/limits.h"
#include "fs/fence/proc.h"

enum { ID_MAP_BYTES = 64 };

struct search {
    struct submounts *known;
    int mount_id;
    FILE *paths;
    char own_id_map[ID_MAP_BYTES];
    uint32_t namespaces[LIMIT_SUBMOUNT_NAMESPACES]; /* each by the id of its first mount */
    size_t namespace_count;
};

static struct libmnt_fs *find_mount(struct libmnt_table *table, int id)
{
    struct libmnt_iter *lines = mnt_new_iter(MNT_ITER_FORWARD);
    struct libmnt_fs *mount = NULL;

    while (lines && mnt_table_next_fs(table, lines, &mount) == 0 && mnt_fs_get_id(mount) != id)
        mount = NULL;
    mnt_free_iter(lines);
    return mount;
}

/* `parent` may be a bind mount of a directory below the root. The kernel calls that directory
 * deleted during a swap. */
static void add_path(FILE *paths, struct libmnt_fs *parent, struct libmnt_fs *child)
{
    const char *root = mnt_fs_get_root(parent) + 1;
    const char *deleted = strstr(root, "//deleted");
    const int root_len = (int)(deleted ? (size_t)(deleted - root) : strlen(root));
    const char *below = mnt_fs_get_target(child) +
                        strnlen(mnt_fs_get_target(child), strlen(mnt_fs_get_target(parent)));

    below += below[0] == '/';
    fprintf(paths, "%.*s%s%s%s%c", root_len, root, root_len ? "/" : "", below, below[0] ? "/" : "",
            '\0');
}

static void add_children(FILE *paths, struct libmnt_table *table, struct libmnt_fs *parent)
{
    struct libmnt_iter *lines = mnt_new_iter(MNT_ITER_FORWARD);
    struct libmnt_fs *child;

    while (lines && mnt_table_next_fs(table, lines, &child) == 0)
        if (child != parent && mnt_fs_get_parent_id(child) == mnt_fs_get_id(parent))
            add_path(paths, parent, child);
    mnt_free_iter(lines);
}

static void search_namespace(struct search *search, const char *mountinfo)
{
    struct libmnt_table *table = mnt_new_table_from_file(mountinfo);
    struct libmnt_iter *lines = mnt_new_iter(MNT_ITER_FORWARD);
    struct libmnt_fs *mount;

    if (table && !search->known->device && (mount = find_mount(table, search->mount_id)))
        search->known->device = mnt_fs_get_devno(mount);
    while (table && lines && mnt_table_next_fs(table, lines, &mount) == 0)
        if (mnt_fs_get_devno(mount) == search->known->device)
            add_children(search->paths, table, mount);
    mnt_free_iter(lines);
    mnt_unref_table(table);
}

/* Any user can mount in a user namespace, and could so keep everybody from locking a directory.
 * Only root can put root into the map of one. */
static bool is_trusted(const struct search *search, uint32_t pid)
{
    char map[ID_MAP_BYTES];
    char *outside;
    size_t len;

    if (proc_read(pid, "uid_map", map, sizeof map, &len) != 0)
        return false;
    (void)strtoul(map, &outside, 10);
    return strcmp(map, search->own_id_map) == 0 || (len && strtoul(outside, NULL, 10) == 0);
}

static bool has_new_namespace(struct search *search, uint32_t pid)
{
    char line[16];
    const char *cursor = line;
    size_t len;

    if (proc_read(pid, "mountinfo", line, sizeof line, &len) != 0)
        return false;
    const uint32_t first_mount = (uint32_t)proc_number(&cursor);
    for (size_t i = 0; i < search->namespace_count; i++)
        if (search->namespaces[i] == first_mount)
            return false;
    if (search->namespace_count == LIMIT_SUBMOUNT_NAMESPACES || !is_trusted(search, pid))
        return false;
    search->namespaces[search->namespace_count++] = first_mount;
    return true;
}

/* Time in which the daemon waits for a processor must not cut a search short. */
static uint64_t processor_ns(void)
{
    struct timespec used = {0, 0};

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static void search_processes(struct search *search, uint64_t end_ns)
{
    DIR *processes = opendir("/proc");
    char path[PROC_PATH_BYTES];
    uint32_t pid;
    size_t len;

    (void)proc_read_file("/proc/self/uid_map", search->own_id_map, ID_MAP_BYTES, &len);
    if (!search->known->device)
        search_namespace(search, "/proc/self/mountinfo");
    while (proc_next(processes, &pid)) {
        proc_path(pid, "mountinfo", path);
        if (has_new_namespace(search, pid))
            search_namespace(search, path);
        if (processor_ns() >= end_ns) {
            closedir(processes);
            return;
        }
    }
}

struct span submounts_find(struct submounts *known, int mount_id)
{
    const uint64_t began_ns = uv_hrtime();

    if (began_ns < known->valid_until_ns)
        return (struct span){known->paths, known->len};
    const uint64_t used_ns = processor_ns();
    submounts_close(known);
    struct search search = {
        .known = known, .mount_id = mount_id, .paths = open_memstream(&known->paths, &known->len)};
    if (search.paths) {
        search_processes(&search, used_ns + LIMIT_SUBMOUNT_SEARCH_MS * UINT64_C(1000000));
        fclose(search.paths);
    }
    known->valid_until_ns = began_ns + (processor_ns() - used_ns) * LIMIT_SUBMOUNT_REUSE;
    return (struct span){known->paths, known->len};
}

void submounts_close(struct submounts *known)
{
    free(known->paths);
    known->paths = NULL;
    known->len = 0;
}
