/*
 * Searches the mount namespaces of all processes. See submounts.h.
 *
 * The links in /proc/PID/ns would tell namespaces apart more cheaply, but they may wait for a
 * process in execve(2).
 */
#include "submounts.h"

#include <errno.h>
#include <libmount.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/proc/proc.h"

enum { ID_MAP_BYTES = 64 };

struct submount_search {
    uv_work_t work;
    struct submounts *known; /* NULL: it is closed */
    void (*done)(void *context);
    void *context;
    /* The rest belongs to the pool while the search runs. */
    int mount_id;
    dev_t device; /* of this filesystem */
    struct submounts found;
    FILE *paths;
    char own_id_map[ID_MAP_BYTES];
    void *namespaces; /* a tree of tsearch(3): the id of each one's first mount */
};

/* A process may end, or hide from a daemon that is not root. */
static bool succeeds(struct submount_search *search, int error)
{
    if (error == -ENOMEM || error == -EMFILE || error == -ENFILE)
        search->found.error = error;
    return error == 0;
}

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

/* Returns false if the table cannot be read, as when its process has ended. */
static bool search_namespace(struct submount_search *search, const char *mountinfo)
{
    struct libmnt_table *table = mnt_new_table();
    struct libmnt_iter *lines = mnt_new_iter(MNT_ITER_FORWARD);
    struct libmnt_fs *mount;

    const bool is_read =
        succeeds(search, table && lines ? mnt_table_parse_file(table, mountinfo) : -ENOMEM);
    if (is_read) {
        if (!search->device && (mount = find_mount(table, search->mount_id)))
            search->device = mnt_fs_get_devno(mount);
        while (mnt_table_next_fs(table, lines, &mount) == 0)
            if (mnt_fs_get_devno(mount) == search->device)
                add_children(search->paths, table, mount);
    }
    mnt_free_iter(lines);
    mnt_unref_table(table);
    return is_read;
}

/* Any user can mount in a user namespace, and could so keep everybody from locking a directory.
 * Only root can put root into the map of one. */
static bool is_trusted(struct submount_search *search, uint32_t pid)
{
    char map[ID_MAP_BYTES];
    char *outside;
    size_t len;

    const int error = proc_read(pid, "uid_map", map, sizeof map, &len);
    if (!succeeds(search, error))
        return !search->own_id_map[0]; /* the kernel has no user namespaces */
    (void)strtoul(map, &outside, 10);
    return strcmp(map, search->own_id_map) == 0 || (len && strtoul(outside, NULL, 10) == 0);
}

static int compare_ids(const void *left, const void *right)
{
    return (*(const uint64_t *)left > *(const uint64_t *)right) -
           (*(const uint64_t *)left < *(const uint64_t *)right);
}

static void search_process(struct submount_search *search, uint32_t pid)
{
    char path[PROC_PATH_BYTES];
    char line[16];
    const char *cursor = line;
    size_t len;

    proc_path(pid, "mountinfo", path);
    if (!succeeds(search, proc_read_file(path, line, sizeof line, &len)))
        return;
    const uint64_t first_mount = proc_number(&cursor);
    if (tfind(&first_mount, &search->namespaces, compare_ids) || !is_trusted(search, pid) ||
        !search_namespace(search, path))
        return;
    uint64_t *kept = malloc(sizeof *kept);
    if (kept &&
        !tsearch(memcpy(kept, &first_mount, sizeof *kept), &search->namespaces, compare_ids))
        free(kept);
}

static void search_on_pool(uv_work_t *work)
{
    struct submount_search *search = work->data;
    DIR *processes = opendir("/proc");
    uint32_t pid;
    size_t len;

    succeeds(search, processes ? 0 : -errno);
    succeeds(search, proc_read_file("/proc/self/uid_map", search->own_id_map, ID_MAP_BYTES, &len));
    search_namespace(search, "/proc/self/mountinfo");
    while (proc_next(processes, &pid))
        search_process(search, pid);
    tdestroy(search->namespaces, free);
}

static void on_searched(uv_work_t *work, int status)
{
    struct submount_search *search = work->data;

    succeeds(search, fclose(search->paths) == 0 && status == 0 ? 0 : -ENOMEM);
    if (search->known) {
        free(search->known->paths);
        *search->known = search->found;
        search->done(search->context);
    } else {
        free(search->found.paths);
    }
    free(search);
}

bool submounts_search(struct submounts *known, uv_loop_t *loop, int mount_id,
                      void (*done)(void *context), void *context)
{
    if (known->running)
        return true;
    struct submount_search *search = malloc(sizeof *search);
    if (!search)
        return false;
    *search = (struct submount_search){.work.data = search,
                                       .known = known,
                                       .done = done,
                                       .context = context,
                                       .mount_id = mount_id,
                                       .found.began_ns = uv_hrtime()};
    search->paths = open_memstream(&search->found.paths, &search->found.len);
    if (!search->paths) {
        free(search);
        return false;
    }
    known->running = search;
    uv_queue_work(loop, &search->work, search_on_pool, on_searched);
    return true;
}

void submounts_close(struct submounts *known)
{
    if (known->running)
        known->running->known = NULL;
    free(known->paths);
    *known = (struct submounts){.paths = NULL};
}
