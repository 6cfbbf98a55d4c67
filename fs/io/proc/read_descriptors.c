/*
 * Searches /proc/PID/fd for descriptors of the fenced files, and asks the kernel which of them
 * share an open file description.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/kcmp.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "fs/base/inode_numbers.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "read_internal.h"

struct seen_file *read_watch_file(struct reader *reader, uint64_t inode)
{
    struct seen_file *file = facts_file(&reader->facts, inode);

    if (!file && !(file = facts_add_file(&reader->facts, inode)))
        return NULL;
    file->watchers++;
    file->watched_pass = reader->facts.pass + 1;
    return file;
}

void read_unwatch_file(struct reader *reader, struct seen_file *file)
{
    if (--file->watchers == 0)
        facts_remove_file(&reader->facts, file);
}

/* Scanning the descriptors of one process */

enum { FIRST_DESCRIPTORS = 16 };

/* Whether a descriptor with this link target in /proc/PID/fd could refer to a fenced file. This
 * rules out most descriptors cheaply: reading the link costs a third as much as reading fdinfo, and
 * the saving is far greater for epoll descriptors. */
static bool may_be_file(const char *link)
{
    return link[0] == '/' && strcmp(link, "/dev/null") != 0 &&
           strncmp(link, "/dev/pts/", strlen("/dev/pts/")) != 0;
}

/*
 * Records the descriptor `fd` if it refers to a fenced file. `name` is its name in `directory`,
 * which is /proc/PID/fd. Returns false if the descriptor could not be examined or recorded.
 *
 * The inode number in /proc/PID/fdinfo is checked first, to avoid most calls of statx(2), for which
 * some filesystems contact their server despite AT_STATX_DONT_SYNC. This check is skipped before
 * Linux 5.14, where fdinfo has no inode number, and on 32-bit machines, where the number is folded
 * to 32 bits.
 */
static bool examine(struct reader *reader, struct seen_process *process, int directory,
                    const char *name, uint32_t fd)
{
    const struct facts *facts = &reader->facts;
    char path[PROC_PATH_BYTES];
    char link[16] = "";
    char text[256];
    struct sys_statx status;

    reader->reads++;
    if (readlinkat(directory, name, link, sizeof link - 1) < 0 && errno == EACCES)
        return false;
    if (link[0] && !may_be_file(link))
        return true;
    snprintf(path, sizeof path, "/proc/%u/fdinfo/%u", process->reading.task, fd);
    const int error = proc_read_file(path, text, sizeof text);
    if (error)
        return error == -ENOENT || error == -ESRCH;
    const char *flags = strstr(text, "\nflags:");
    const char *inode = sizeof(long) < sizeof(uint64_t) ? NULL : strstr(text, "\nino:");
    if ((flags && (strtoul(flags + strlen("\nflags:"), NULL, 8) & O_PATH)) ||
        (inode && !facts_file(facts, ino_true(strtoull(inode + strlen("\nino:"), NULL, 10)))))
        return true;
    if (sys_statx(directory, name, AT_STATX_DONT_SYNC, STATX_INO, &status) != 0 ||
        makedev(status.stx_dev_major, status.stx_dev_minor) != reader->device)
        return true;
    struct seen_file *file = facts_file(facts, ino_true(status.stx_ino));
    const struct seen_descriptor found = {process, fd, DESCRIPTION_UNKNOWN, facts->pass};
    return !file || facts_add_descriptor(file, found);
}

/* Examines the next twenty or so descriptors in /proc/PID/fd, and returns false at the end. With
 * readdir(3), the kernel would first prepare more than a thousand. */
static bool examine_some(struct reader *reader, struct seen_process *process, int directory)
{
    /* A record of getdents64(2), which is padded to a multiple of eight bytes. */
    struct record {
        uint64_t inode;
        int64_t next_position;
        uint16_t size;
        uint8_t type;
        char name[];
    };
    _Alignas(struct record) char buffer[512];
    const long len = syscall(SYS_getdents64, directory, buffer, sizeof buffer);

    for (long at = 0; at < len;) {
        const struct record *record = (const void *)(buffer + at);
        const char *cursor = record->name;
        const uint32_t fd = (uint32_t)proc_number(&cursor);
        if (*cursor == '\0' && !examine(reader, process, directory, record->name, fd))
            process->reading.has_missed = true;
        process->reading.position = (long)record->next_position;
        at += record->size;
    }
    return len > 0;
}

bool read__descriptors(void *context, struct seen_process *process)
{
    const uint64_t end_ms = clock_ms() + LIMIT_FINDER_SLICE_MS;
    const bool is_first_look = !process->read_pass[FACT_DESCRIPTORS] && !process->reading.scan_pass;
    struct reader *reader = context;
    char path[PROC_PATH_BYTES];

    if (!read__is_frozen(process, FACT_STATUS) && !read__status(reader, process))
        return true;
    if (!process->reading.scan_pass) {
        process->reading.scan_pass = reader->facts.pass;
        process->reading.position = 0;
        process->reading.has_missed = false;
    }
    proc_path(process->reading.task, "fd", path);
    const int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool has_more = directory >= 0 && lseek(directory, process->reading.position, SEEK_SET) >= 0;
    process->reading.has_missed |= !has_more && errno != ENOENT;
    /* Most holders have their lock among their first descriptors. The first look at a process ends
     * after those, so that processes with very many do not delay the look at the others. */
    const uint64_t last_read = is_first_look ? reader->reads + FIRST_DESCRIPTORS : UINT64_MAX;
    while (has_more && reader->reads < last_read && clock_ms() < end_ms)
        has_more = examine_some(reader, process, directory);
    if (directory >= 0)
        close(directory);
    if (has_more) {
        reader->is_behind |= is_first_look;
        return is_first_look;
    }
    process->is_opaque = process->reading.has_missed;
    process->read_pass[FACT_DESCRIPTORS] = process->reading.scan_pass;
    process->reading.scan_pass = 0;
    return true;
}

/* Dropping descriptors */

/* Sorts by process and descriptor, with the newest record of each descriptor first. */
static int compare_records(const void *left, const void *right)
{
    const struct seen_descriptor *a = left;
    const struct seen_descriptor *b = right;

    if (a->process->process.pid != b->process->process.pid)
        return a->process->process.pid < b->process->process.pid ? -1 : 1;
    if (a->fd != b->fd)
        return a->fd < b->fd ? -1 : 1;
    return (a->read_pass < b->read_pass) - (a->read_pass > b->read_pass);
}

/* Whether the process has exited, or a later scan has not found the descriptor again. */
static bool is_closed(const struct seen_descriptor *descriptor)
{
    const enum fact fact =
        descriptor->description == DESCRIPTION_MAPPING ? FACT_MAPPINGS : FACT_DESCRIPTORS;

    return descriptor->process->life != LIFE_ALIVE ||
           descriptor->read_pass < descriptor->process->read_pass[fact];
}

static void drop_from(const struct facts *facts, struct seen_file *file,
                      uint32_t charged[LIMIT_FINDER_USERS])
{
    struct seen_descriptor *all = file->descriptors;
    uint32_t kept = 0;

    if (file->has_changed && file->count > 1)
        qsort(all, file->count, sizeof *all, compare_records);
    file->is_unsteady = false;
    for (uint32_t i = 0; i < file->count; i++) {
        struct seen_process *process = all[i].process;
        if (i && process == all[i - 1].process && all[i].fd == all[i - 1].fd)
            continue;
        if (is_closed(&all[i]))
            file->is_unsteady = true;
        else if (kept < LIMIT_FINDER_FREE_DESCRIPTORS * file->watchers ||
                 charged[facts_quota_of(facts, process->real)]++ < LIMIT_FINDER_DESCRIPTORS)
            all[kept++] = all[i];
        else
            process->is_opaque = process->reading.has_missed = true;
    }
    file->has_changed |= kept != file->count;
    file->count = kept;
}

void read__drop_old_descriptors(struct reader *reader)
{
    uint32_t charged[LIMIT_FINDER_USERS] = {0};

    for (uint32_t i = 0; i < reader->facts.file_count; i++)
        drop_from(&reader->facts, reader->facts.files[i], charged);
}

/* Numbering the open file descriptions */

/* Returns 0 if two descriptors share their description, 1 if that of `a` sorts first, 2 if that of
 * `b` does, and -1 on error. */
static long ask_kernel(const struct seen_descriptor *a, const struct seen_descriptor *b)
{
    return syscall(SYS_kcmp, a->process->reading.task, b->process->reading.task, KCMP_FILE,
                   (unsigned long)a->fd, (unsigned long)b->fd);
}

/* An item of the search tree that has one descriptor of each description. */
struct sample {
    const struct seen_descriptor *descriptor;
    struct seen_file *file;
};

static int compare_samples(const void *left, const void *right)
{
    const struct sample *a = left;
    const struct sample *b = right;
    const long order = ask_kernel(a->descriptor, b->descriptor);

    a->file->is_split |= order < 0;
    return order == 0 ? 0 : order == 1 ? -1 : 1;
}

static void keep_sample(void *sample)
{
    (void)sample;
}

/* Whether kcmp(2) works for a descriptor. It would block for a process that is in execve(2). */
static bool is_comparable(struct reader *reader, struct seen_file *file,
                          const struct seen_descriptor *descriptor)
{
    if (!read__is_frozen(descriptor->process, FACT_STATUS) &&
        !read__status(reader, descriptor->process)) {
        file->is_unsteady = true;
        return false;
    }
    if (ask_kernel(descriptor, descriptor) == 0)
        return true;
    file->is_unsteady |= errno == EBADF || errno == ESRCH;
    return false;
}

static void number_descriptions(struct reader *reader, struct seen_file *file)
{
    struct sample *samples = calloc(file->count + 1, sizeof *samples);
    uint32_t next = DESCRIPTION_FIRST;
    void *root = NULL;

    file->is_split = false;
    file->is_unsteady |= !samples;
    for (uint32_t i = 0; i < file->count; i++) {
        struct seen_descriptor *descriptor = &file->descriptors[i];
        if (descriptor->description == DESCRIPTION_MAPPING)
            continue;
        descriptor->description = DESCRIPTION_UNKNOWN;
        if (!samples || !is_comparable(reader, file, descriptor))
            continue;
        samples[i] = (struct sample){descriptor, file};
        struct sample *const *same = tsearch(&samples[i], &root, compare_samples);
        if (same)
            descriptor->description =
                *same == &samples[i] ? next++ : (*same)->descriptor->description;
    }
    tdestroy(root, keep_sample);
    free(samples);
}

void read__number_descriptions(struct reader *reader)
{
    for (uint32_t i = 0; i < reader->facts.file_count; i++) {
        struct seen_file *file = reader->facts.files[i];
        if (file->has_changed && reader->has_kcmp)
            number_descriptions(reader, file);
        file->has_changed = file->is_unsteady || file->is_split;
    }
}
