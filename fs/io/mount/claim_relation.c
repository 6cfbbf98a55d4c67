/* Tests whether a process was started under an O_EXCL claim, or has the claim's descriptor. */
#include "claim_relation.h"

#include <fcntl.h>
#include <linux/kcmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "fs/io/os/compat.h"
#include "fs/io/proc/ability.h"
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
    struct node_needs needs;
    char name[LIMIT_NAME_BYTES + 1];
    unsigned long candidate; /* the caller's descriptor that is being examined */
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
    return !*mark || (!search->needs.claim.has_earlier_files && strcmp(mark, " (deleted)") == 0);
}

/* Compares the name first, because statx(2) of a file on another filesystem might block. */
static bool looks_like_claim(void *context, uint32_t thread, const char *descriptor)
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
    if (search->needs.claim.is_writable ? !(link.st_mode & S_IWUSR)
                                        : (link.st_mode & (S_IRUSR | S_IWUSR)) != S_IRUSR)
        return false;
    return sys_statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &file) == 0 &&
           makedev(file.stx_dev_major, file.stx_dev_minor) == search->device &&
           file.stx_ino == search->needs.claim.ino;
}

static unsigned long number_of(const char *descriptor)
{
    return strtoul(descriptor + strlen("fd/"), NULL, 10);
}

static bool take_as_candidate(void *context, uint32_t thread, const char *descriptor)
{
    struct descriptor_search *search = context;

    search->candidate = number_of(descriptor);
    return looks_like_claim(search, thread, descriptor);
}

/* Whether a descriptor of `pid` is the same open file as the candidate, or cannot be compared. */
static bool may_be_candidate(void *context, uint32_t pid, const char *descriptor)
{
    const struct descriptor_search *search = context;

    return looks_like_claim(context, pid, descriptor) &&
           syscall(SYS_kcmp, pid, search->thread, KCMP_FILE, number_of(descriptor),
                   search->candidate) <= 0;
}

/* A descriptor that looks right is the claim's if every other opener, such as a standby that waits
 * for a PID file, still has the file open, and shares no open file with the caller. */
static void search_descriptors(void *data)
{
    struct descriptor_search *search = data;
    const size_t most = LIMIT_UNLINKER_DESCRIPTORS;

    search->is_found = proc_has_descriptor(search->thread, most, take_as_candidate, search);
    for (size_t i = 0; search->is_found && i < search->needs.openers_count; i++) {
        const uint32_t pid = search->needs.openers[i].pid;
        search->is_found = !proc_has_descriptor(pid, most, may_be_candidate, search) &&
                           proc_has_descriptor(pid, most, looks_like_claim, search);
    }
}

/* Asks only once, because under a seccomp filter the answer costs a fork. */
static bool has_kcmp(void)
{
    static int answer = -1;

    if (answer < 0)
        answer = ability_has_call(SYS_kcmp);
    return answer;
}

enum claim_relation claim_relation_of(const struct node_request *request,
                                      const struct node_needs *needs, uint64_t device)
{
    const struct claim_origin *claim = &needs->claim;
    const struct process *child = child_of_creator(request, claim);
    struct descriptor_search search = {
        .thread = request->thread, .device = device, .needs = *needs};

    if (child && fork_moment_precedes(claim->moment, child))
        return proc_is_child_of_thread(claim->creator.pid, claim->thread, child->pid)
                   ? RELATION_ACQUIRING_THREAD
                   : RELATION_OTHER_THREAD;
    snprintf(search.name, sizeof search.name, "%.*s", (int)request->name.len, request->name.data);
    if (claim->ino && !request->opener_ended && (!needs->openers_count || has_kcmp()))
        proc_run_read(request->process.pid, search_descriptors, &search, sizeof search);
    return search.is_found ? RELATION_HAS_DESCRIPTOR : RELATION_NONE;
}
