/*
 * Searches all mount namespaces for submounts, which are mounts on top of directories of this
 * filesystem.
 *
 * A namespace is recognized by the ID of its first mount. The symlinks in /proc/PID/ns would be
 * cheaper, but reading them can block on a process that is in execve(2).
 */
#include "submounts.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <sched.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <unistd.h>

#include "fs/base/hash.h"
#include "fs/io/os/background.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/logging.h"
#include "fs/io/os/mountinfo.h"
#include "fs/io/os/privilege.h"
#include "fs/io/proc/ability.h"
#include "fs/io/proc/proc.h"

/* The size of the cache of other filesystems' mount IDs. Each mount that does not fit costs one
 * extra system call. */
enum { FOREIGN_MOUNTS = 32768 };

struct submount_search {
    uv_work_t work;
    struct submounts *known; /* receives the result; NULL after submounts_close() */
    void (*done)(void *context);
    void *context;
    /* While the search is running, only the thread pool may access the remaining fields. */
    int mount_id;
    char device[24]; /* "major:minor" of this filesystem, as in the mount table */
    struct submounts found;
    FILE *paths;
    const char *to_enter; /* path of the mount namespace for search_from_within() to enter */
    /* The namespaces searched so far, as a tsearch(3) tree. Each is identified by the ID of its
     * first mount. */
    void *namespaces;
};

/* Marks the search as incomplete, unless the error is harmless. It is harmless if the process being
 * examined has exited. A permission error is harmless too if the daemon is not root, because other
 * users' processes cannot access its mount. */
static void note_error(struct submount_search *search, int error)
{
    if (error != ENOENT && error != ESRCH && error != EINVAL &&
        (geteuid() == 0 || (error != EPERM && error != EACCES)))
        search->found.error = error;
}

/* Records where `child` is mounted, relative to the root of lockfs. `parent` may be a bind mount of
 * a subdirectory. A "//deleted" suffix on that subdirectory is stripped: the kernel adds it while
 * lockfs briefly redirects a directory's name to its lock file, to support flock. */
static void add_path(FILE *paths, const struct mount_line *parent, const struct mount_line *child)
{
    const char *root = parent->root + 1;
    const char *deleted = strstr(root, "//deleted");
    const int root_len = (int)(deleted ? (size_t)(deleted - root) : strlen(root));
    const char *below = child->point + strnlen(child->point, strlen(parent->point));

    below += below[0] == '/';
    fprintf(paths, "%.*s%s%s%s%c", root_len, root, root_len ? "/" : "", below, below[0] ? "/" : "",
            '\0');
}

static void add_children(FILE *paths, const struct mount_table *table,
                         const struct mount_line *parent)
{
    for (size_t i = 0; i < table->count; i++)
        if (&table->lines[i] != parent && table->lines[i].parent == parent->id)
            add_path(paths, parent, &table->lines[i]);
}

static int compare_ids(const void *left, const void *right)
{
    return strcmp(left, right);
}

/* Searches the mount table in the stream `mountinfo` for submounts, and closes the stream. If the
 * stream could not be opened, pass NULL with errno still set. */
static void search_table(struct submount_search *search, FILE *mountinfo)
{
    struct mount_table table = {.count = 0};
    char first[16] = "";

    if (!mountinfo) {
        note_error(search, errno);
        return;
    }
    /* Read only the first mount ID, bypassing the stream's buffer. That is cheap, because the
     * kernel formats only as many lines as are read. */
    if (pread(fileno(mountinfo), first, sizeof first - 1, 0) < 0)
        note_error(search, errno);
    first[strcspn(first, " ")] = '\0';
    if (first[0] && !tfind(first, &search->namespaces, compare_ids)) {
        char *kept = strdup(first);
        if (kept && !tsearch(kept, &search->namespaces, compare_ids))
            free(kept);
        if (mountinfo_parse(mountinfo, &table) != 0)
            note_error(search, ENOMEM);
    }
    for (size_t i = 0; i < table.count; i++)
        if (strcmp(table.lines[i].device, search->device) == 0)
            add_children(search->paths, &table, &table.lines[i]);
    mountinfo_free(&table);
    fclose(mountinfo);
}

/* Searches the mount namespace `search->to_enter` for submounts. If a namespace has no processes,
 * the only way to read its mount table is to enter it. This runs on a temporary thread, which never
 * leaves the namespace. */
static void search_from_within(void *argument)
{
    struct submount_search *search = argument;
    const int self = open("/proc/thread-self", O_PATH | O_CLOEXEC);
    const int namespace = open(search->to_enter, O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (self >= 0 && namespace >= 0 && unshare(CLONE_FS) == 0 && setns(namespace, CLONE_NEWNS) == 0)
        search_table(search, fdopen(openat(self, "mountinfo", O_RDONLY | O_CLOEXEC), "r"));
    else
        search->found.error = errno;
    close(namespace);
    close(self);
}

/* Finds this filesystem's device number in the daemon's own mount table. Then searches the
 * namespaces that are kept alive by a bind mount in that table, as created by `unshare
 * --mount=FILE` and snapd. Only root can enter those. */
static void search_own_table(struct submount_search *search)
{
    struct mount_table table;
    uv_thread_t thread;

    mountinfo_read(MOUNTINFO_OWN, &table);
    const struct mount_line *own = mountinfo_find(&table, search->mount_id);
    if (own)
        snprintf(search->device, sizeof search->device, "%s", own->device);
    else
        search->found.error = ENODEV;
    for (size_t i = 0; own && geteuid() == 0 && i < table.count; i++) {
        search->to_enter = table.lines[i].point;
        if (strncmp(table.lines[i].root, "mnt:", strlen("mnt:")) == 0 &&
            (thread_start(&thread, search_from_within, search) || uv_thread_join(&thread)))
            note_error(search, EAGAIN);
    }
    mountinfo_free(&table);
}

/* Whether a mount is certain to belong to another filesystem, or to have nothing mounted on it. */
static bool is_harmless(struct submount_search *search, uint64_t namespace, uint64_t id)
{
    uint64_t *foreign = &search->found.foreign_mounts[id % FOREIGN_MOUNTS], child;
    struct sys_statmount mount;
    char device[sizeof search->device];

    if (*foreign == id)
        return true;
    if (sys_statmount(namespace, id, &mount) != 0)
        return false;
    snprintf(device, sizeof device, "%u:%u", mount.sb_dev_major, mount.sb_dev_minor);
    if (strcmp(device, search->device) == 0)
        return sys_listmount(namespace, id, &child, 1) == 0;
    *foreign = id;
    return true;
}

/*
 * Whether a namespace is certain to have no submounts.
 *
 * listmount(2) omits the mounts outside the namespace's root directory, so the result depends on
 * how many mounts are missing from its list. The kernel's own root mount is always missing. If
 * exactly one other mount is missing, that mount is covered by the root directory, and is checked
 * by following the parent IDs. If more are missing, they could hide a submount, so the result is
 * false.
 */
static bool is_clear(struct submount_search *search, const struct sys_mnt_ns_info *info)
{
    const uint64_t namespace = info->mnt_ns_id;
    uint64_t *ids = calloc(info->nr_mounts, sizeof *ids);
    const int count = ids ? sys_listmount(namespace, SYS_LSMT_ROOT, ids, info->nr_mounts) : 0;
    const int omitted = (int)info->nr_mounts - MAX(count, 0);
    struct sys_statmount mount = {.mnt_parent_id = omitted == 2 && count > 0 ? ids[0] : 0};
    bool clear = omitted <= 2;

    for (int i = 0; clear && i < count; i++)
        clear = is_harmless(search, namespace, ids[i]);
    for (uint64_t id = 0; clear && id != mount.mnt_parent_id;) {
        id = mount.mnt_parent_id;
        clear = is_harmless(search, namespace, id) && sys_statmount(namespace, id, &mount) == 0;
    }
    free(ids);
    return clear;
}

/* Walks the kernel's list of mount namespaces in both directions from the daemon's own, and returns
 * a hash of their IDs and sizes. Returns 0 on error, or if `search` is not NULL and some namespace
 * may have a submount. */
static uint64_t walk_namespaces(struct submount_search *search)
{
    struct sys_mnt_ns_info info = {.size = sizeof info};
    uint64_t hash = 0;
    bool ok = true;

    for (int back = 0; ok && back < 2; back++) {
        int at = open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC);
        ok = at >= 0 && ioctl(at, SYS_NS_MNT_GET_INFO, &info) == 0;
        for (int next; at >= 0; at = next) {
            hash = hash_bytes(hash, &info, sizeof info);
            ok = ok && (!search || is_clear(search, &info));
            next = ok ? ioctl(at, back ? SYS_NS_MNT_GET_PREV : SYS_NS_MNT_GET_NEXT, &info) : -1;
            ok = ok && (next >= 0 || errno == ENOENT);
            close(at);
        }
    }
    return ok ? hash : 0;
}

/* Whether the kernel's lists of namespaces and mounts prove that there are no submounts, so that
 * /proc need not be searched. This needs full privileges, because the kernel silently skips
 * namespaces that the caller may not administer. The namespaces are walked twice, to detect a
 * process that moved its mounts to a new namespace during the first walk. */
static bool kernel_rules_out_submounts(struct submount_search *search)
{
    if (search->found.error || !privilege_has(CAP_SYS_ADMIN) || privilege_is_in_user_namespace())
        return false;
    if (!search->found.foreign_mounts)
        search->found.foreign_mounts = calloc(FOREIGN_MOUNTS, sizeof(uint64_t));
    const uint64_t hash = search->found.foreign_mounts ? walk_namespaces(search) : 0;
    return hash != 0 && walk_namespaces(NULL) == hash;
}

static void search_processes(struct submount_search *search)
{
    DIR *processes = opendir("/proc");
    char path[PROC_PATH_BYTES];
    uint32_t pid;

    if (!processes)
        search->found.error = errno;
    while (proc_next(processes, &pid)) {
        proc_path(pid, "mountinfo", path);
        search_table(search, fopen(path, "re"));
    }
}

static void search_on_pool(uv_work_t *work)
{
    struct submount_search *search = work->data;

    if (ability_is_under_hidepid())
        note_error(search, EACCES);
    search_own_table(search);
    if (!kernel_rules_out_submounts(search))
        search_processes(search);
    tdestroy(search->namespaces, free);
}

static void on_searched(uv_work_t *work, int status)
{
    static struct report_limit limit;
    struct submount_search *search = work->data;

    if (fclose(search->paths) != 0 || status != 0)
        note_error(search, ENOMEM);
    if (search->found.error)
        report_limited(
            &limit, REPORT_WARNING,
            "flock of a lock directory is refused, because it might detach a mount in a namespace "
            "that this daemon cannot inspect (%s). Lock the file 'flock' in it instead, which is "
            "equivalent",
            strerror(search->found.error));
    if (search->known) {
        free(search->known->paths);
        *search->known = search->found;
        search->done(search->context);
    } else {
        free(search->found.paths);
        free(search->found.foreign_mounts);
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
                                       .found.foreign_mounts = known->foreign_mounts,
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
    else
        free(known->foreign_mounts);
    free(known->paths);
    *known = (struct submounts){.paths = NULL};
}
