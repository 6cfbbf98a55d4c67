/* Tests whether a process was started under an O_EXCL claim, or has the claim's descriptor. */
#include "claim_relation.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "fs/io/os/compat.h"
#include "fs/io/proc/proc.h"

/* PIDs are assigned in ascending order, and wrap around at kernel.pid_max, which is 32,768 or more
 * by default. If two PIDs of one clock tick differ by more than this, they have wrapped around. */
enum { PIDS_PER_TICK_MAX = 16384 };

struct fork_moment fork_moment_now(void)
{
    static int file = -1;
    struct fork_moment moment = {.tick = process_start_of_now()};
    char text[16] = "";

    if (file < 0)
        file = open("/proc/sys/kernel/ns_last_pid", O_RDONLY | O_CLOEXEC);
    if (file >= 0 && pread(file, text, sizeof text - 1, 0) > 0)
        moment.last_pid = (uint32_t)strtoul(text, NULL, 10);
    return moment;
}

bool fork_moment_precedes(struct fork_moment moment, const struct process *process)
{
    if (process->start != moment.tick || !moment.last_pid)
        return process->start >= moment.tick;
    const bool has_wrapped = llabs((int64_t)process->pid - moment.last_pid) > PIDS_PER_TICK_MAX;
    return (process->pid > moment.last_pid) != has_wrapped;
}

/* Returns the child of the claim's creator that is the caller or its ancestor, or NULL. */
static const struct process *child_of_creator(const struct node_request *request,
                                              const struct claim_origin *claim)
{
    for (size_t i = 1; i < request->ancestors_count; i++)
        if (request->ancestors[i].pid == claim->creator.pid &&
            request->ancestors[i].start == claim->creator.start)
            return &request->ancestors[i - 1];
    return NULL;
}

/* The arguments and the result of search_descriptors(), which may run on a helper thread. */
struct descriptor_search {
    uint32_t thread;
    uint64_t device;
    struct claim_origin claim;
    char name[LIMIT_NAME_BYTES + 1];
    bool is_found;
};

/* Whether a link in /proc/PID/fd ends in the claim's name. The kernel appends " (deleted)" for an
 * earlier file of that name. But many kernels also do so for the present one after a lookup has
 * failed, as in an outage, so that mark matters only if there is an earlier file. */
static bool has_claims_name(const struct descriptor_search *search, const char *target)
{
    const char *slash = strrchr(target, '/');
    const size_t len = strlen(search->name);

    if (!slash || strncmp(slash + 1, search->name, len) != 0)
        return false;
    const char *mark = slash + 1 + len;
    return !*mark || (!search->claim.has_earlier_files && strcmp(mark, " (deleted)") == 0);
}

/* Compares the name first, because statx(2) of a file on another filesystem might block. */
static bool is_claims_descriptor(void *context, uint32_t thread, const char *descriptor)
{
    const struct descriptor_search *search = context;
    char path[PROC_PATH_BYTES];
    char target[PATH_MAX] = "";
    struct sys_statx file;
    struct stat link;

    proc_path(thread, descriptor, path);
    if (readlink(path, target, sizeof target - 1) < 0 || !has_claims_name(search, target) ||
        lstat(path, &link) != 0)
        return false;
    /* The link's mode shows the descriptor's access mode. With O_PATH it has neither bit. */
    if (search->claim.is_writable ? !(link.st_mode & S_IWUSR)
                                  : (link.st_mode & (S_IRUSR | S_IWUSR)) != S_IRUSR)
        return false;
    return sys_statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &file) == 0 &&
           makedev(file.stx_dev_major, file.stx_dev_minor) == search->device &&
           file.stx_ino == search->claim.ino;
}

static void search_descriptors(void *data)
{
    struct descriptor_search *search = data;

    search->is_found = proc_has_descriptor(search->thread, LIMIT_UNLINKER_DESCRIPTORS,
                                           is_claims_descriptor, search);
}

enum claim_relation claim_relation_of(const struct node_request *request,
                                      const struct claim_origin *claim, uint64_t device)
{
    const struct process *child = child_of_creator(request, claim);
    struct descriptor_search search = {
        .thread = request->thread, .device = device, .claim = *claim};

    if (child && fork_moment_precedes(claim->moment, child))
        return proc_is_child_of_thread(claim->creator.pid, claim->thread, child->pid)
                   ? RELATION_ACQUIRING_THREAD
                   : RELATION_OTHER_THREAD;
    snprintf(search.name, sizeof search.name, "%.*s", (int)request->name.len, request->name.data);
    if (claim->ino)
        proc_run_read(request->process.pid, search_descriptors, &search, sizeof search);
    return search.is_found ? RELATION_HAS_DESCRIPTOR : RELATION_NONE;
}
