/*
 * Identifies the processes behind FUSE requests, using /proc, pidfds and a cache of recent callers.
 * Also finds their PID namespaces and ancestors, and signals them safely.
 */
#include "process.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/nsfs.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fs/io/os/compat.h"
#include "fs/io/os/logging.h"
#include "fs/io/proc/decide.h"
#include "fs/io/proc/read.h"

/* NS_GET_TGID_FROM_PIDNS, which linux/nsfs.h defines only since Linux 6.11. */
#define GET_TGID_FROM_PIDNS _IOR(NSIO, 0x7, int)
/* PIDFD_THREAD, which linux/pidfd.h defines only since Linux 6.9. */
#define PIDFD_OF_THREAD O_EXCL

static int identify_process(uint32_t pid, struct process *ret_process)
{
    struct proc_stat status;
    int error = proc_read_stat(pid, &status);

    if (error == 0)
        *ret_process = status.process;
    return error;
}

int process_identify(uint32_t tid, struct process *ret_process)
{
    uint32_t pid;

    memset(ret_process, 0, sizeof *ret_process);
    if (tid == 0)
        return 0;
    int error = process_of_thread(tid, &pid);
    return error != 0 ? error : identify_process(pid, ret_process);
}

/* Tests thread membership with tgkill(2), which is ten times cheaper than reading /proc. The kernel
 * checks permissions only after it has found the thread in the process, so EPERM also means yes. */
static bool is_thread_of(uint32_t pid, uint32_t tid)
{
    return sys_tgkill((pid_t)pid, (pid_t)tid, 0) == 0 || errno != ESRCH;
}

int process_of_thread(uint32_t tid, uint32_t *ret_pid)
{
    struct proc_status status = {.pid = tid};
    const int error = is_thread_of(tid, tid) ? 0 : proc_read_status(tid, &status);

    *ret_pid = status.pid;
    return error;
}

bool process_cannot_identify(void)
{
    char text[2];
    const int error = proc_read_file("/proc/self/stat", text, sizeof text);

    return error == -EMFILE || error == -ENFILE || error == -ENOMEM;
}

bool process_may_keep_open(int file)
{
    struct rlimit limit;

    return getrlimit(RLIMIT_NOFILE, &limit) == 0 && (rlim_t)file < limit.rlim_cur / 2;
}

/* Returns `file`, or closes it and returns -1 if the cache must do without it. */
static int keep_if_spare(int file)
{
    if (file < 0 || process_may_keep_open(file))
        return file;
    close(file);
    return -1;
}

/*
 * The cache detects PID reuse by keeping /proc/PID/comm open. That descriptor is tied to one
 * process, and reads fail once the process has been reaped. To validate an entry, the cache first
 * checks that the thread belongs to the cached PID, and then reads the descriptor to prove that the
 * PID has not been reused.
 *
 * A pidfd gives the same proof several times faster. The file is still needed for the process name,
 * which can change.
 */

/* Reads the process name without its newline. `ret_comm` must have LIMIT_COMM_BYTES + 1 zero
 * bytes. */
static bool read_comm(int file, char *ret_comm)
{
    char text[LIMIT_COMM_BYTES + 2];
    ssize_t len = pread(file, text, sizeof text, 0);

    if (len <= 0)
        return false;
    size_t comm_len = (size_t)len - (text[len - 1] == '\n');
    memcpy(ret_comm, text, comm_len < LIMIT_COMM_BYTES ? comm_len : LIMIT_COMM_BYTES);
    return true;
}

static void forget(struct process_known *known)
{
    if (known->tid != 0)
        close(known->file);
    if (known->tid != 0 && known->pidfd >= 0)
        close(known->pidfd);
    memset(known, 0, sizeof *known);
}

static bool is_in_process(const struct process_known *known)
{
    return known->tid == known->pid || is_thread_of(known->pid, known->tid);
}

static void open_pidfd(struct process_known *known)
{
    if (known->tid != known->pid)
        known->pidfd = keep_if_spare(sys_pidfd_open((pid_t)known->tid, PIDFD_OF_THREAD));
    known->pidfd_tracks_thread = known->pidfd >= 0;
    if (known->pidfd_tracks_thread)
        return;
    known->pidfd = keep_if_spare(sys_pidfd_open((pid_t)known->pid, 0));
    known->pidfd_tracks_thread = known->pidfd >= 0 && known->tid == known->pid;
}

void process_cache_check(struct process_cache *cache, const uint32_t *tids, size_t count)
{
    struct process_known *busy[LIMIT_GROUP_REQUESTS];
    struct pollfd pidfds[LIMIT_GROUP_REQUESTS];
    nfds_t busy_count = 0;

    assert(count <= LIMIT_GROUP_REQUESTS);
    cache->checks++;
    for (size_t i = 0; i < count; i++) {
        struct process_known *known = &cache->known[tids[i] % LIMIT_PROCESSES_KNOWN];
        if (known->tid == tids[i] && known->pidfd_tracks_thread) {
            busy[busy_count] = known;
            pidfds[busy_count++] = (struct pollfd){.fd = known->pidfd, .events = POLLIN};
        }
    }
    /* Skip the poll if there are fewer than two threads to check. For a single thread it would save
     * no system call, and the request may not need the process's identity at all. */
    if (busy_count < 2 || poll(pidfds, busy_count, 0) < 0)
        return;
    for (nfds_t i = 0; i < busy_count; i++)
        if (pidfds[i].revents == 0)
            busy[i]->check = cache->checks;
}

static bool has_passed_check(const struct process_cache *cache, const struct process_known *known)
{
    return known->check != 0 && known->check == cache->checks;
}

void process_cache_pid(const struct process_cache *cache, uint32_t tid, uint32_t *ret_pid)
{
    const struct process_known *known = &cache->known[tid % LIMIT_PROCESSES_KNOWN];

    if (known->tid == tid && has_passed_check(cache, known))
        *ret_pid = known->pid;
    else
        process_of_thread(tid, ret_pid);
}

/* Whether a cached thread still belongs to the same process. Rereads the process name if it may be
 * out of date. */
static bool is_still_there(const struct process_cache *cache, struct process_known *known,
                           uint64_t now_ms)
{
    const bool is_busy = known->same_names >= LIMIT_BUSY_REQUESTS;
    const bool keeps_name = is_busy && now_ms < known->read_ms + LIMIT_BUSY_NAME_MS;
    char comm[LIMIT_COMM_BYTES + 1] = "";

    if (keeps_name && has_passed_check(cache, known))
        return true;
    if (keeps_name && known->pidfd >= 0 && (known->pidfd_tracks_thread || is_in_process(known)) &&
        sys_pidfd_send_signal(known->pidfd, 0) == 0)
        return true;
    /* Open the pidfd first. The checks below then prove that it refers to the same process as
     * `known->file`. */
    if (is_busy && known->pidfd < 0)
        open_pidfd(known);
    if (!is_in_process(known))
        return false;
    if (!read_comm(known->file, comm))
        return false;
    known->same_names = strcmp(comm, known->comm) == 0 ? known->same_names + !is_busy : 1;
    known->read_ms = now_ms;
    known->real_user = 0;
    memcpy(known->comm, comm, sizeof comm);
    return true;
}

int process_cache_identify(struct process_cache *cache, uint32_t tid, uint64_t now_ms,
                           struct process *ret_process)
{
    struct process_known *known = &cache->known[tid % LIMIT_PROCESSES_KNOWN];
    char comm[LIMIT_COMM_BYTES + 1] = "";
    char path[PROC_PATH_BYTES];
    uint32_t pid;

    memset(ret_process, 0, sizeof *ret_process);
    if (tid == 0)
        return 0;
    if (known->tid == tid && is_still_there(cache, known, now_ms)) {
        *ret_process = (struct process){.pid = known->pid, .start = known->start};
        memcpy(ret_process->comm, known->comm, sizeof known->comm);
        return 0;
    }
    forget(known);
    int error = process_of_thread(tid, &pid);
    if (error != 0)
        return error;

    proc_path(pid, "comm", path);
    int file = keep_if_spare(open(path, O_RDONLY | O_CLOEXEC));
    error = identify_process(pid, ret_process);
    if (file < 0)
        return error;
    /* If the open /proc file is still readable, the PID has not been reused, so the start time
     * belongs to the same process. */
    if (error != 0 || !read_comm(file, comm)) {
        close(file);
        return error;
    }
    *known = (struct process_known){
        .tid = tid, .pid = pid, .start = ret_process->start, .file = file, .pidfd = -1};
    return 0;
}

uint32_t process_cache_real_user(struct process_cache *cache, uint32_t tid, uint32_t uid)
{
    struct process_known *known = &cache->known[tid % LIMIT_PROCESSES_KNOWN];
    struct proc_status status;

    if (tid == 0)
        return 0;
    if (known->tid == tid && known->real_user != 0 && known->uid == uid)
        return known->real_user;
    if (proc_read_status(tid, &status) != 0)
        return 0;
    if (known->tid == tid && known->same_names >= LIMIT_BUSY_REQUESTS) {
        known->uid = uid;
        known->real_user = status.real + 1;
    }
    return status.real + 1;
}

/* PID namespaces */

/* Returns how deeply a process's PID namespace is nested: 1 for the daemon's own namespace, or 0 if
 * unknown. */
static uint32_t depth_of(uint32_t pid)
{
    struct proc_status status;

    return proc_read_status(pid, &status) == 0 ? status.depth : 0;
}

/* Whether a process is in a PID namespace at this nesting depth, and has the PID `number` there. */
static bool has_number(uint32_t pid, uint32_t depth, uint32_t number)
{
    struct proc_status status;

    return depth != 0 && proc_read_status(pid, &status) == 0 && status.depth == depth &&
           status.pids[depth - 1] == number;
}

uint64_t process_namespace_inode(uint32_t pid)
{
    char target[PATH_MAX];

    return proc_read_link(pid, "ns/pid", target) ? strtoull(target + strlen("pid:["), NULL, 10) : 0;
}

/* Arguments and results for translating a PID out of another process's namespace. */
struct namespace_read {
    char path[PROC_PATH_BYTES];
    uint32_t number; /* the PID in that namespace; `found` receives the PID in ours */
    uint32_t found;
    bool is_translated;
};

static void translate_number(void *data)
{
    struct namespace_read *task = data;
    const int file = open(task->path, O_RDONLY | O_CLOEXEC);

    if (file < 0) {
        proc_note_failure();
        return;
    }
    const int found = ioctl(file, GET_TGID_FROM_PIDNS, (unsigned long)task->number);
    task->is_translated = found > 0 || errno == ESRCH;
    task->found = found > 0 ? (uint32_t)found : 0;
    close(file);
}

/* Asks the kernel to translate the PID `number` from the namespace of process `pid` into ours.
 * `ret_found` is 0 if there is no such process. Returns false if the kernel cannot do this, as
 * before Linux 6.11. */
static bool ask_kernel_for(uint32_t pid, uint32_t number, uint32_t *ret_found)
{
    struct namespace_read task = {.number = number};

    proc_path(pid, "ns/pid", task.path);
    proc_run_read(pid, translate_number, &task, sizeof task);
    *ret_found = task.found;
    return task.is_translated;
}

/* Returns the PID of the init process of the PID namespace that `pid` runs in, or 0 if none is
 * found. `inode` identifies that namespace. The init process is an ancestor of `pid`, unless `pid`
 * was started from another namespace, as by `docker exec`. */
static uint32_t find_init(uint32_t pid, uint64_t inode)
{
    const uint32_t depth = depth_of(pid);
    struct proc_status status;
    uint32_t found = 0;

    if (ask_kernel_for(pid, 1, &found))
        return found;
    for (int i = 0; i < LIMIT_ANCESTORS && proc_read_status(pid, &status) == 0; i++) {
        if (has_number(pid, depth, 1) && process_namespace_inode(pid) == inode)
            return pid;
        pid = status.parent;
    }
    DIR *processes = opendir("/proc");
    if (!processes)
        proc_note_failure();
    while (proc_next(processes, &pid))
        if (found == 0 && process_namespace_inode(pid) == inode && has_number(pid, depth, 1))
            found = pid;
    return found;
}

static struct pid_namespace find_namespace(struct process_cache *cache, uint32_t pid)
{
    struct proc_stat first;
    uint64_t inode = process_namespace_inode(pid);

    /* Without CAP_SYS_PTRACE, /proc/PID/ns/pid may be unreadable. A namespace nesting depth of 1
     * still shows that the process is in the daemon's own namespace. */
    if (inode == 0 && depth_of(pid) == 1)
        inode = process_namespace_inode((uint32_t)getpid());
    if (inode == 0)
        return (struct pid_namespace){0};
    struct namespace_known *known = &cache->namespaces[inode % LIMIT_NAMESPACES_KNOWN];
    if (known->inode == inode &&
        (known->pid_namespace.pid == 1 ||
         process_alive(known->pid_namespace.pid, known->pid_namespace.start)))
        return known->pid_namespace;

    const uint32_t found =
        inode == process_namespace_inode((uint32_t)getpid()) ? 1 : find_init(pid, inode);
    if (found == 0 || proc_read_stat(found, &first) != 0)
        return (struct pid_namespace){0};
    *known = (struct namespace_known){inode, {found, first.process.start}};
    return known->pid_namespace;
}

struct pid_namespace process_cache_namespace(struct process_cache *cache, uint32_t tid,
                                             const struct process *process)
{
    struct process_known *known = &cache->known[tid % LIMIT_PROCESSES_KNOWN];

    if (process->pid == 0)
        return tid != 0 && proc_is_ours() ? find_namespace(cache, tid) : (struct pid_namespace){0};
    if (known->pid != process->pid || known->start != process->start)
        return find_namespace(cache, process->pid);
    if (known->pid_namespace.pid == 0)
        known->pid_namespace = find_namespace(cache, process->pid);
    return known->pid_namespace;
}

void process_cache_close(struct process_cache *cache)
{
    for (size_t i = 0; i < LIMIT_PROCESSES_KNOWN; i++)
        forget(&cache->known[i]);
    memset(cache, 0, sizeof *cache);
}

size_t process_ancestors(uint32_t pid, struct process *ret_processes, size_t max)
{
    struct proc_stat status;
    size_t count = 0;

    while (pid != 0 && count < max && proc_read_stat(pid, &status) == 0) {
        /* A parent cannot be younger than its child. If it seems so, the real parent has died and
         * its PID was reused. */
        if (count > 0 && status.process.start > ret_processes[count - 1].start)
            break;
        ret_processes[count++] = status.process;
        if (pid == 1)
            break;
        pid = status.parent;
    }
    return count;
}

size_t process_cache_ancestors(struct process_cache *cache, const struct process *process,
                               bool may_reuse, uint64_t now_ms)
{
    if (may_reuse && now_ms < cache->ancestors_until_ms &&
        cache->ancestors[0].pid == process->pid && cache->ancestors[0].start == process->start)
        return cache->ancestors_count;
    cache->ancestors_count = process_ancestors(process->pid, cache->ancestors, LIMIT_ANCESTORS);
    /* Do not reuse a list that was cut short, as by the exit of an ancestor during the search or by
     * a lack of descriptors. It may lack an ancestor that is still there. */
    const bool is_whole =
        cache->ancestors_count && cache->ancestors[cache->ancestors_count - 1].pid == 1;
    cache->ancestors_until_ms = is_whole ? now_ms + LIMIT_ANCESTORS_MS : 0;
    return cache->ancestors_count;
}

static bool status_alive(const struct proc_stat *status, uint64_t start)
{
    return status->process.start == start && !proc_has_ended(status);
}

bool process_stays(uint32_t pid, uint64_t start)
{
    struct proc_stat status;

    return proc_read_stat(pid, &status) == 0 && status_alive(&status, start) &&
           (status.flags & PROC_FLAG_EXITING) == 0;
}

bool process_was_killed(uint32_t tid)
{
    const uint64_t pf_signaled = 0x400; /* PF_SIGNALED in linux/sched.h */
    struct proc_status first;
    struct proc_stat status;

    /* Read /proc/TID/stat only after /proc/TID/status has shown that the thread has released its
     * memory. Otherwise the thread might be closing files in execve(2), and reading `stat` would
     * block. */
    return tid != 0 && proc_read_status(tid, &first) == 0 && !first.has_memory &&
           proc_read_stat(tid, &status) == 0 && (status.flags & pf_signaled) != 0;
}

/* Whether `number` is the system call number of sendfile, sendfile64, splice or copy_file_range in
 * a 32-bit program. */
static bool splices_in_32_bits(long number)
{
#if defined __x86_64__
    return number == 187 || number == 239 || number == 313 || number == 377;
#elif defined __aarch64__
    return number == 187 || number == 239 || number == 340 || number == 391;
#else
    (void)number;
    return false;
#endif
}

/* Guesses whether a program is 32-bit from its stack pointer and program counter, the last two
 * fields of /proc/PID/syscall. */
static bool has_32_bits(const char *text)
{
    const char *counter = strrchr(text, ' ');
    const char *stack = counter ? memrchr(text, ' ', (size_t)(counter - text)) : NULL;

    return stack && (strtoull(stack, NULL, 16) | strtoull(counter, NULL, 16)) <= UINT32_MAX;
}

enum process_call process_call_of(uint32_t tid)
{
    char text[PROC_TEXT_BYTES];

    if (tid == 0 || proc_read_guarded(tid, "syscall", text) != 0)
        return PROCESS_CALL_OTHER;
    if (strcmp(text, "running\n") == 0)
        return PROCESS_CALL_HIDDEN;
    const long number = strtol(text, NULL, 10);
    if (has_32_bits(text))
        return splices_in_32_bits(number) ? PROCESS_CALL_SPLICES : PROCESS_CALL_OTHER;
    return number == SYS_sendfile || number == SYS_splice || number == SYS_copy_file_range
               ? PROCESS_CALL_SPLICES
               : PROCESS_CALL_OTHER;
}

bool process_is_being_killed(uint32_t tid)
{
    struct proc_status status;

    return proc_read_status(tid, &status) == 0 && status.is_being_killed;
}

bool process_is_traced(uint32_t tid)
{
    struct proc_status status;

    return tid != 0 && proc_read_status(tid, &status) == 0 && status.tracer != 0;
}

bool process_is_busy(uint32_t pid)
{
    struct proc_status status;

    return proc_read_status(pid, &status) == 0 && (status.state == 'R' || status.state == 'D');
}

uint32_t process_sender(uint32_t pid, uint32_t asks_as)
{
    struct proc_status users;

    return asks_as != 0 && proc_read_status(pid, &users) == 0 ? users.real : asks_as;
}

static int check_sender(uint32_t pid, uint32_t sender)
{
    static struct report_limit limit;
    struct proc_status users;

    if (sender == 0)
        return 0;
    const int error = proc_read_status(pid, &users);
    if (error != 0 || sender == users.real || sender == users.saved)
        return error;
    report_limited(&limit, REPORT_WARNING,
                   "process %u gets no signal for its lost claim: user %u asked for it, but the "
                   "process now belongs to user %u",
                   pid, sender, users.real);
    return -EPERM;
}

int process_signal(const struct process *process, int signal_number, uint32_t sender)
{
    if (process->pid == 0)
        return -ESRCH;
    int fd = sys_pidfd_open((pid_t)process->pid, 0);
    if (fd < 0)
        return -errno;
    /* The start time is checked after pidfd_open(), so a reused PID never gets the signal. */
    struct proc_stat status;
    int error = proc_read_stat(process->pid, &status);
    if (error == 0 && !status_alive(&status, process->start))
        error = -ESRCH;
    /* -EAGAIN means that the start time is unreadable because the process is in execve(2). Signal
     * it anyway, since a holder that missed its signal would keep running without its lock. */
    if (error == 0 || error == -EAGAIN)
        error = check_sender(process->pid, sender);
    if (error == 0 && sys_pidfd_send_signal(fd, signal_number) != 0)
        error = -errno;
    close(fd);
    return error;
}

/* The relatives of a process that creates a lockfile or writes a PID into one */

static struct relative relative_of(const struct proc_stat *status)
{
    const uint64_t pf_forknoexec = 0x40; /* PF_FORKNOEXEC in linux/sched.h */

    return (struct relative){.process = status->process,
                             .parent = status->parent,
                             .is_subshell = (status->flags & pf_forknoexec) != 0,
                             .is_interactive = proc_is_interactive(status)};
}

/* Translates the PID `lineage->number` from the caller's namespace into the daemon's. Returns 0 if
 * it cannot be found. */
static uint32_t find_named(const struct lineage *lineage)
{
    const uint32_t caller = lineage->ancestors[0].process.pid;
    const uint32_t depth = depth_of(caller);
    uint32_t children[LIMIT_PID_CHILDREN];
    size_t budget = LIMIT_PID_CHILDREN;
    uint32_t found = 0;

    if (depth <= 1)
        return lineage->number;
    if (ask_kernel_for(caller, lineage->number, &found))
        return found;
    for (size_t i = 0; i < lineage->count; i++) {
        const uint32_t pid = lineage->ancestors[i].process.pid;
        if (has_number(pid, depth, lineage->number))
            return pid;
        const ssize_t count = proc_read_children(pid, children, budget);
        for (ssize_t k = 0; k < count; k++, budget--)
            if (has_number(children[k], depth, lineage->number))
                return children[k];
    }
    return 0;
}

/* Whether kill(2) would allow the process `sender`, whose effective UID is `uid`, to signal
 * `pid`. */
static bool may_signal(uint32_t sender, uint32_t uid, uint32_t pid)
{
    struct proc_status from;
    struct proc_status to;

    return uid == 0 || pid == sender ||
           (proc_read_status(sender, &from) == 0 && proc_read_status(pid, &to) == 0 &&
            (uid == to.real || uid == to.saved || from.real == to.real || from.real == to.saved));
}

/* Each read of /proc/PID/stat costs two thread switches, so this reads only the ancestors that can
 * affect which process counts as the lockfile's holder. */
static bool read_lineage(const struct node_request *request, uint32_t number,
                         struct lineage *ret_lineage)
{
    const uint32_t pid = request->process.pid;
    const bool shares_pids = request->pid_namespace.pid == 1;
    bool seeks_number = number != 0;
    struct proc_stat child;
    struct proc_stat status;

    *ret_lineage = (struct lineage){.number = number};
    if (shares_pids && number == pid) {
        ret_lineage->named.process = request->process;
        ret_lineage->ancestors[ret_lineage->count++] = ret_lineage->named;
        ret_lineage->may_signal = true;
        return true;
    }
    if (pid == 0 || proc_read_stat(pid, &status) != 0)
        return false;
    do {
        child = status;
        ret_lineage->ancestors[ret_lineage->count++] = relative_of(&child);
        seeks_number &= !shares_pids || child.process.pid != number;
    } while ((seeks_number ||
              lineage_acts_for_parent(ret_lineage, ret_lineage->count - 1, request->op)) &&
             ret_lineage->count < LIMIT_ANCESTORS && proc_read_stat(child.parent, &status) == 0 &&
             status.session == child.session && status.process.start <= child.process.start);
    const uint32_t found = number == 0 || shares_pids ? number : find_named(ret_lineage);
    uint32_t named;
    int error = found != 0 ? process_of_thread(found, &named) : -ESRCH;
    if (error == 0 && (error = proc_read_stat(named, &status)) == 0) {
        ret_lineage->named = relative_of(&status);
        ret_lineage->may_signal = may_signal(pid, request->uid, named);
        return true;
    }
    return error != -EAGAIN && !proc_hides(found);
}

bool process_lineage(const struct node_request *request, const struct node_needs *needs,
                     struct lineage *ret_lineage)
{
    if (!read_lineage(request, needs->number, ret_lineage))
        return false;
    struct seen_process named = {.process = ret_lineage->named.process};
    const struct fence fence = {.kind = FENCE_LOCKFILE};
    const bool is_read = ret_lineage->may_signal && read_holder_status(&named);
    ret_lineage->real_user = is_read ? named.real + 1 : 0;
    ret_lineage->is_spared = !is_read || decide_why_spared(&fence, &named) ||
                             (named.process.pid != request->process.pid &&
                              proc_have_same_executable(named.process.pid, (uint32_t)getpid()));
    if (ret_lineage->named.parent == 0)
        ret_lineage->named.parent = named.parent;
    return true;
}

int process_boot_id(uint8_t ret_boot_id[BOOT_ID_BYTES])
{
    char text[64] = "";
    const char *cursor = text;

    const int error = proc_read_file("/proc/sys/kernel/random/boot_id", text, sizeof text);
    if (error != 0)
        return error;
    for (size_t i = 0; i < BOOT_ID_BYTES; i++, cursor += 2) {
        cursor += *cursor == '-';
        if (!isxdigit((uint8_t)cursor[0]) || !isxdigit((uint8_t)cursor[1]))
            return -EPROTO;
        ret_boot_id[i] = (uint8_t)strtoul((char[]){cursor[0], cursor[1], '\0'}, NULL, 16);
    }
    return 0;
}
