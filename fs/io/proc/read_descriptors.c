/*
 * Searches /proc/PID/fd for descriptors of the files whose lock holders are being fenced. One pass
 * serves all fences. Each open file that the daemon knows is a "row", which names the processes
 * that opened and locked it.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "finder_internal.h"
#include "fs/base/inode_numbers.h"
#include "fs/io/os/compat.h"

static bool is_about_file(const struct fence *fence)
{
    return fence->kind == FENCE_OPEN_FILE || fence->kind == FENCE_LOCKER;
}

bool finder__needs_descriptors(const struct fence *fence)
{
    return fence->kind == FENCE_OPEN_FILE ||
           (fence->kind == FENCE_LOCKER && fence->processes[FENCE_CLOSER_AT].pid);
}

size_t finder__first_row(const struct finder *finder, uint64_t inode)
{
    size_t low = 0;

    for (size_t high = finder->row_count; low < high;) {
        const size_t middle = (low + high) / 2;
        if (finder->rows[middle].file.inode < inode)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool finder__is_wanted(const struct finder *finder, uint64_t inode)
{
    const size_t first = finder__first_row(finder, inode);

    return first < finder->row_count && finder->rows[first].file.inode == inode;
}

static int compare_rows(const void *left, const void *right)
{
    const struct row *a = left;
    const struct row *b = right;

    if (a->file.inode != b->file.inode)
        return COMPARE(a->file.inode, b->file.inode);
    return a->file.handle != b->file.handle ? COMPARE(a->file.handle, b->file.handle)
                                            : COMPARE(b->verdict, a->verdict);
}

/* Builds the sorted list of the open files of all fenced inodes. Each fence also contributes its
 * own open file, which the mount may no longer list. */
static bool collect_rows(struct finder *finder, const struct finder_mount *mount)
{
    struct row *rows =
        reallocarray(finder->rows, finder->tree_count + mount->file_count, sizeof *rows);
    size_t count = 0;

    finder->row_count = 0;
    if (!rows)
        return false;
    finder->rows = rows;
    for (size_t i = 0; i < finder->tree_count; i++) {
        const struct finder_tree *tree = &finder->trees[i].shown;
        const struct fence *fence = &tree->fence;
        if (is_about_file(fence) && tree->state != FINDER_KILLED)
            rows[count++] = (struct row){.file = {fence->handle, fence->inode,
                                                  fence->processes[FENCE_OPENER_AT],
                                                  fence->processes[FENCE_LOCKER_AT]},
                                         .verdict = tree->verdict};
    }
    qsort(rows, count, sizeof *rows, compare_rows);
    finder->row_count = count;
    for (size_t i = 0; i < mount->file_count; i++)
        if (mount->files[i].handle && finder__is_wanted(finder, mount->files[i].inode))
            rows[count++] = (struct row){.file = mount->files[i], .is_open = true};
    qsort(rows, count, sizeof *rows, compare_rows);
    finder->row_count = 0;
    for (size_t i = 0; i < count; i++)
        if (i == 0 || rows[i].file.handle != rows[i - 1].file.handle ||
            rows[i].file.inode != rows[i - 1].file.inode)
            rows[finder->row_count++] = rows[i];
        else
            rows[finder->row_count - 1].is_open |= rows[i].is_open;
    return true;
}

/*
 * Returns the inode of a descriptor if it refers to a fenced file, and 0 otherwise.
 *
 * The inode number in /proc/PID/fdinfo is checked first, to avoid most calls of statx(2), for which
 * some filesystems contact their server despite AT_STATX_DONT_SYNC. This check is skipped before
 * Linux 5.14, where fdinfo has no inode number, and on 32-bit machines, where the number is folded
 * to 32 bits.
 */
static uint64_t wanted_inode(const struct finder *finder, uint32_t task, uint32_t fd)
{
    char path[PROC_PATH_BYTES];
    char text[256];
    struct sys_statx file;

    snprintf(path, sizeof path, "/proc/%u/fdinfo/%u", task, fd);
    if (proc_read_file(path, text, sizeof text) != 0)
        return 0;
    const char *flags = strstr(text, "\nflags:");
    const char *inode = sizeof(long) < sizeof(uint64_t) ? NULL : strstr(text, "\nino:");
    if ((flags && (strtoul(flags + strlen("\nflags:"), NULL, 8) & O_PATH)) ||
        (inode &&
         !finder__is_wanted(finder, ino_true(strtoull(inode + strlen("\nino:"), NULL, 10)))))
        return 0;
    snprintf(path, sizeof path, "/proc/%u/fd/%u", task, fd);
    if (sys_statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &file) != 0 ||
        makedev(file.stx_dev_major, file.stx_dev_minor) != finder->device)
        return 0;
    const uint64_t number = ino_true(file.stx_ino);
    return finder__is_wanted(finder, number) ? number : 0;
}

bool finder__is_still_open(const struct finder *finder, const struct descriptor *descriptor)
{
    return wanted_inode(finder, descriptor->entry->task, descriptor->fd) == descriptor->inode;
}

static int compare_descriptors(const void *left, const void *right)
{
    const struct descriptor *a = left;
    const struct descriptor *b = right;

    if (a->inode != b->inode)
        return COMPARE(a->inode, b->inode);
    return a->entry->pid != b->entry->pid ? COMPARE(a->entry->pid, b->entry->pid)
                                          : COMPARE(a->fd, b->fd);
}

/* Notes that a descriptor of `inode` was found, and returns whether it counts against its user's
 * descriptor limit. The first descriptor of each file does not, so that a holder is found however
 * many locks it has. The node already limits the number of such files. */
static bool is_counted(struct finder *finder, uint64_t inode)
{
    struct row *first = &finder->rows[finder__first_row(finder, inode)];
    const bool had_descriptor = first->has_descriptor;

    first->has_descriptor = true;
    return had_descriptor;
}

/* Records the descriptor `fd` if it refers to a fenced file and is not known yet. The first
 * `sorted` items of `finder->descriptors` are from earlier rounds. */
static void note(struct finder *finder, size_t sorted, struct entry *entry, uint32_t fd)
{
    const struct descriptor found = {wanted_inode(finder, entry->task, fd), entry, fd, 0,
                                     finder->round};
    struct descriptor *all = finder->descriptors;

    if (!found.inode || (sorted && bsearch(&found, all, sorted, sizeof found, compare_descriptors)))
        return;
    const bool counts = is_counted(finder, found.inode);
    all = !counts || finder->charged_user->descriptors < LIMIT_FINDER_DESCRIPTORS
              ? array_grow(all, finder->descriptor_count, sizeof found)
              : NULL;
    if (!all) {
        entry->is_opaque = entry->has_missed = true;
        return;
    }
    finder->charged_user->descriptors += counts;
    finder->descriptors = all;
    all[finder->descriptor_count++] = found;
}

/* Whether a descriptor with this link target in /proc/PID/fd could refer to a fenced file. This
 * rules out most descriptors cheaply: reading the link costs a third as much as reading fdinfo, and
 * the saving is far greater for epoll descriptors. */
static bool may_be_file(const char *link)
{
    return link[0] == '/' && strcmp(link, "/dev/null") != 0 &&
           strncmp(link, "/dev/pts/", strlen("/dev/pts/")) != 0;
}

static void search(struct finder *finder, size_t sorted, struct entry *entry)
{
    uint32_t fd;

    if (!finder__may_work(finder, entry->status.real) || !finder__refresh(finder, entry) ||
        entry->status.is_in_exec)
        return;
    DIR *files = proc_list(entry->task, "fd");
    if (!entry->searching_round) {
        entry->searching_round = finder->round;
        entry->has_missed = !files && errno != ENOENT;
    } else if (files) {
        seekdir(files, entry->position);
    }
    for (const struct dirent *name; files && (name = proc_next(files, &fd));) {
        char link[16] = "";
        const bool has_link = readlinkat(dirfd(files), name->d_name, link, sizeof link - 1) > 0;
        if (!has_link && errno == EACCES)
            entry->is_opaque = entry->has_missed = true;
        else if (!has_link || may_be_file(link))
            note(finder, sorted, entry, fd);
        if (!finder__may_work(finder, entry->status.real)) {
            entry->position = telldir(files);
            closedir(files);
            return;
        }
    }
    entry->is_opaque = entry->has_missed;
    entry->searched_round = entry->searching_round;
    entry->searching_round = 0;
}

/* Drops the descriptors that are closed or whose file is no longer fenced, and charges the
 * remaining ones to their users' quotas. */
static void review(struct finder *finder)
{
    size_t kept = 0;

    for (size_t i = 0; i < finder->descriptor_count; i++) {
        const struct descriptor descriptor = finder->descriptors[i];
        if (descriptor.fd == FD_CLOSED || descriptor.entry->is_gone ||
            !finder__is_wanted(finder, descriptor.inode))
            continue;
        finder__may_work(finder, descriptor.entry->status.real);
        finder->charged_user->descriptors += is_counted(finder, descriptor.inode);
        finder->charged_user = NULL;
        finder->descriptors[kept++] = descriptor;
    }
    finder->descriptor_count = kept;
}

void finder__search_descriptors(struct finder *finder, const struct finder_mount *mount)
{
    uint64_t oldest_start = UINT64_MAX;
    uint64_t needed_round = 0;
    uint64_t wanted_round = 0;

    finder->is_listed &= collect_rows(finder, mount);
    for (size_t i = 0; i < finder->tree_count; i++) {
        const struct proc_tree *tree = &finder->trees[i];
        if (!tree->is_active)
            continue;
        needed_round = MAX(needed_round, tree->first_round);
        wanted_round = MAX(wanted_round, tree->verdict_round);
        if (tree->wide_round)
            oldest_start = 0;
        else if (finder__needs_descriptors(&tree->shown.fence))
            oldest_start = MIN(oldest_start, tree->shown.fence.processes[FENCE_OPENER_AT].start);
    }
    finder__renew_budgets(finder);
    review(finder);
    const size_t sorted = finder->descriptor_count;
    /* Search the processes that opened or locked the files before all others. The first pass covers
     * the handles that are being fenced, and the second the remaining handles, such as waiters. */
    for (int of_trees = 1; of_trees >= 0; of_trees--)
        for (size_t i = 0; i < 2 * finder->row_count; i++) {
            const struct row *row = &finder->rows[i / 2];
            if ((row->verdict != FENCE_RUN) != of_trees)
                continue;
            struct entry *entry =
                finder__look_up(finder, i % 2 ? row->file.opener.pid : row->file.locker.pid);
            if (!entry)
                continue;
            entry->named_round = finder->round;
            if (entry->searched_round < wanted_round)
                search(finder, sorted, entry);
        }
    /* Search the other processes in three passes: those never searched, those not searched since
     * the newest fence was added, and those not searched since the last verdict changed. The third
     * pass catches descriptors that were passed to another process after the search for
     * FENCE_PREPARE. No result waits for that pass. */
    const uint64_t rounds[] = {1, needed_round, wanted_round};
    for (size_t i = 0; i < sizeof rounds / sizeof *rounds; i++)
        for (struct entry *entry = finder->entries; entry; entry = entry->next)
            if (entry->read_round && entry->searched_round < rounds[i] &&
                entry->stat.process.start >= oldest_start && !proc_has_ended(&entry->stat))
                search(finder, sorted, entry);
    if (finder->descriptor_count > sorted)
        qsort(finder->descriptors, finder->descriptor_count, sizeof *finder->descriptors,
              compare_descriptors);
}
