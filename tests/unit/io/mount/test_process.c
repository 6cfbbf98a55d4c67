/*
 * Tests fs/io/mount/process.c, which finds a thread's process and its ancestors, checks whether a
 * process is alive, and sends it signals.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "fs/io/mount/process.h"
#include "tests/lib/privileges.h"
#include "tests/lib/tap.h"

#define NOBODY 65534

/* A child process that reports through a pipe. */
struct child {
    pid_t pid;
    int pipe;
};

/* Runs `body` in a child, and returns when it has called child_ready(). The child then waits to be
 * killed. */
static struct child child_start(void (*body)(int pipe))
{
    int ends[2];

    if (pipe(ends) != 0)
        abort();
    struct child child = {fork(), ends[0]};
    if (child.pid < 0)
        abort();
    if (child.pid == 0) {
        close(ends[0]);
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        body(ends[1]);
        for (;;)
            pause();
    }
    close(ends[1]);
    return child;
}

static void child_tell(int pipe, const void *data, size_t size)
{
    if (write(pipe, data, size) != (ssize_t)size)
        abort();
}

static bool child_hear(const struct child *child, void *data, size_t size)
{
    return read(child->pipe, data, size) == (ssize_t)size;
}

static void child_stop(struct child *child)
{
    kill(child->pid, SIGKILL);
    waitpid(child->pid, NULL, 0);
    close(child->pipe);
}

static struct process identify(uint32_t tid, int expected)
{
    struct process process;

    memset(&process, 0xff, sizeof process);
    tap_equal(process_identify(tid, &process), expected, "identify thread %u", tid);
    return process;
}

static void body_wait(int pipe)
{
    (void)pipe;
}

/* Any number that no thread has, below the largest pid there can be. */
static uint32_t unused_tid(void)
{
    struct child child = child_start(body_wait);
    uint32_t tid = (uint32_t)child.pid;

    child_stop(&child);
    return tid;
}

static void test_unknown(void)
{
    struct process process = identify(0, 0);
    tap_ok(process.pid == 0 && process.start == 0 && process.comm[0] == '\0',
           "a caller outside the pid namespace is unknown, and no error");
    process = identify(unused_tid(), -ESRCH);
    tap_ok(process.pid == 0 && process.comm[0] == '\0', "a thread that is gone is unknown");
    tap_ok(!process_alive(0, 0), "pid 0 is not alive");
    tap_equal(process_signal(&process, 0, 0), -ESRCH, "an unknown process gets no signal");
}

static void *thread_identify(void *result)
{
    uint32_t tid = (uint32_t)syscall(SYS_gettid);

    prctl(PR_SET_NAME, "a thread");
    *(struct process *)result = identify(tid, 0);
    tap_ok(tid != (uint32_t)getpid(), "the test runs on a second thread");
    return NULL;
}

static void test_thread(void)
{
    struct process of_thread = {0};
    pthread_t thread;

    struct process own = identify((uint32_t)getpid(), 0);
    tap_equal(own.pid, getpid(), "the first thread is its process");
    char comm[16] = "";
    prctl(PR_GET_NAME, comm);
    tap_ok(strcmp(own.comm, comm) == 0, "the process has its name: '%s'", own.comm);

    if (pthread_create(&thread, NULL, thread_identify, &of_thread) != 0)
        abort();
    pthread_join(thread, NULL);
    tap_equal(of_thread.pid, own.pid, "another thread is the same process");
    tap_equal(of_thread.start, own.start, "another thread has the start time of its process");
    tap_ok(strcmp(of_thread.comm, own.comm) == 0,
           "another thread has the name of its process: '%s'", of_thread.comm);
}

/* Field 22 of /proc/PID/stat, by another road than fs/io/mount/process.c: the kernel's clock ticks
 * since boot cannot be far from now. */
static void test_start_time(void)
{
    struct timespec before;
    struct timespec after;
    double ticks = (double)sysconf(_SC_CLK_TCK);

    clock_gettime(CLOCK_BOOTTIME, &before);
    struct child child = child_start(body_wait);
    clock_gettime(CLOCK_BOOTTIME, &after);
    struct process process = identify((uint32_t)child.pid, 0);
    double start = (double)process.start / ticks;
    tap_ok(start >= (double)before.tv_sec - 1 && start <= (double)after.tv_sec + 1,
           "start time %.2f s lies in %ld..%ld s", start, (long)before.tv_sec, (long)after.tv_sec);
    child_stop(&child);
}

static const char odd_names[][16] = {
    "a) Z 1 (b", "\nTgid:\t1\n", "((()))", ")", " ", "", "name\n) R 2 3 4", "fifteen bytes..",
};
static const char *odd_name;

static void body_odd_name(int pipe)
{
    prctl(PR_SET_NAME, odd_name);
    child_tell(pipe, "", 1);
}

static void *thread_tell_and_wait(void *pipe)
{
    uint32_t tid = (uint32_t)syscall(SYS_gettid);

    child_tell(*(int *)pipe, &tid, sizeof tid);
    for (;;)
        pause();
    return NULL;
}

static void body_odd_name_thread(int pipe)
{
    static int kept;
    pthread_t thread;

    kept = pipe;
    prctl(PR_SET_NAME, odd_name);
    if (pthread_create(&thread, NULL, thread_tell_and_wait, &kept) != 0)
        abort();
}

static void test_odd_names(void)
{
    for (size_t i = 0; i < sizeof odd_names / sizeof odd_names[0]; i++) {
        char byte;
        odd_name = odd_names[i];
        struct child child = child_start(body_odd_name);
        tap_ok(child_hear(&child, &byte, 1), "name %zu is set", i);
        struct process process = identify((uint32_t)child.pid, 0);
        tap_ok(strcmp(process.comm, odd_name) == 0, "name %zu is read as it was set", i);
        tap_ok(process_alive(process.pid, process.start),
               "a process with an odd name is seen to be alive");
        struct process ancestors[2];
        size_t count = process_ancestors(process.pid, ancestors, 2);
        tap_ok(count == 2 && ancestors[1].pid == (uint32_t)getpid(),
               "the parent of a process with an odd name is found");
        child_stop(&child);

        uint32_t tid;
        child = child_start(body_odd_name_thread);
        tap_ok(child_hear(&child, &tid, sizeof tid), "a thread of a process with an odd name runs");
        process = identify(tid, 0);
        tap_equal(process.pid, child.pid,
                  "the thread is traced to its process despite the odd name");
        child_stop(&child);
    }
}

/* A child of a child of this process, which tells the pids of both. */
static void body_grandchild(int pipe)
{
    pid_t pids[2] = {getpid(), 0};

    const pid_t grandchild = fork();
    if (grandchild < 0)
        abort();
    if (grandchild > 0)
        return;
    /* The test may kill the parent as soon as it knows the PIDs, so ask for the signal first. */
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    pids[1] = getpid();
    child_tell(pipe, pids, sizeof pids);
}

static unsigned guarded_reads;

static bool count_read(uint32_t pid, void (*function)(void *data), void *data, size_t size)
{
    (void)pid;
    (void)size;
    guarded_reads++;
    function(data);
    return true;
}

/* Also counts the reads that the daemon would hand to another thread. */
static struct lineage lineage_of(enum node_op op, pid_t caller, pid_t number)
{
    const struct node_request request = {
        .op = op, .process = identify((uint32_t)caller, 0), .pid_namespace.pid = 1};
    struct lineage lineage;

    guarded_reads = 0;
    proc_set_runner(count_read);
    if (!process_lineage(&request, &(struct node_needs){.number = (uint32_t)number}, &lineage))
        abort();
    proc_set_runner(NULL);
    return lineage;
}

static void test_lineage(void)
{
    pid_t pids[2] = {0, 0};

    struct child child = child_start(body_grandchild);
    tap_ok(child_hear(&child, pids, sizeof pids), "two nested subshells run");
    struct lineage lineage = lineage_of(NODE_OP_CREATE, getpid(), 0);
    tap_ok(lineage.count == 1 && guarded_reads == 1,
           "a program that creates a lockfile costs one read of /proc");
    lineage = lineage_of(NODE_OP_CREATE, pids[1], 0);
    tap_ok(lineage.count == 3 && guarded_reads == 3,
           "subshells are followed only up to their script");
    lineage = lineage_of(NODE_OP_WRITE, pids[1], pids[1]);
    tap_ok(lineage.named.process.pid == (uint32_t)pids[1] && guarded_reads == 0 &&
               !lineage.is_spared,
           "a process that writes its own PID is judged without a read that may block");
    tap_ok(lineage_of(NODE_OP_WRITE, pids[1], 1).is_spared, "process 1 would be spared");
    lineage = lineage_of(NODE_OP_WRITE, pids[1], getpid());
    tap_ok(lineage.count == 3 && lineage.named.process.pid == (uint32_t)getpid(),
           "the ancestors end with the script whose PID is written");
    lineage_of(NODE_OP_WRITE, pids[1], getppid());
    tap_ok(guarded_reads > 4, "the search for another PID goes on beyond the script");
    child_stop(&child);
}

static void test_ancestors(void)
{
    struct process ancestors[LIMIT_ANCESTORS];
    struct process few[2];
    pid_t pids[2] = {0, 0};

    struct child child = child_start(body_grandchild);
    tap_ok(child_hear(&child, pids, sizeof pids), "a grandchild runs");
    size_t count = process_ancestors((uint32_t)pids[1], ancestors, LIMIT_ANCESTORS);
    if (tap_ok(count >= 3, "a grandchild has at least three ancestors: %zu", count)) {
        tap_equal(ancestors[0].pid, pids[1], "the first ancestor is the process itself");
        tap_equal(ancestors[1].pid, pids[0], "the second ancestor is the parent");
        tap_equal(ancestors[2].pid, getpid(), "the third ancestor is the grandparent");
        bool older = true;
        for (size_t i = 1; i < count; i++)
            older = older && ancestors[i].start <= ancestors[i - 1].start;
        tap_ok(older, "no ancestor is younger than its child");
        tap_note("the last one is %u", ancestors[count - 1].pid);
        struct process same = identify((uint32_t)pids[0], 0);
        tap_ok(same.start == ancestors[1].start && strcmp(same.comm, ancestors[1].comm) == 0,
               "an ancestor equals what process_identify() returns");
    }
    tap_equal(process_ancestors((uint32_t)pids[1], few, 2), 2,
              "the ancestors stop at the size of the array");
    tap_equal(process_ancestors((uint32_t)pids[1], few, 0), 0, "an empty array gets no ancestors");
    tap_equal(process_ancestors(1, few, 2), 1, "the first process has no parent");
    tap_equal(process_ancestors(0, few, 2), 0, "pid 0 has no ancestors");
    kill(pids[1], SIGKILL);
    child_stop(&child);
    tap_equal(process_ancestors(unused_tid(), few, 2), 0,
              "a process that is gone has no ancestors");
}

static unsigned readable_ancestors = UINT_MAX;

static bool read_some(uint32_t pid, void (*function)(void *data), void *data, size_t size)
{
    return guarded_reads < readable_ancestors && count_read(pid, function, data, size);
}

/* Returns whether process_cache_ancestors() has read /proc. */
static bool reads_ancestors(const struct process *process, bool may_reuse, uint64_t now_ms)
{
    static struct process_cache cache;

    guarded_reads = 0;
    proc_set_runner(read_some);
    process_cache_ancestors(&cache, process, may_reuse, now_ms);
    proc_set_runner(NULL);
    return guarded_reads != 0;
}

static void test_reused_ancestors(void)
{
    const struct process own = identify((uint32_t)getpid(), 0);
    /* The ancestors of this process lead to PID 1 even if the test has entered a container. */
    const struct process first = identify(1, 0);
    const struct process namesake = {.pid = 1, .start = first.start + 1};

    tap_ok(reads_ancestors(&first, true, 100) &&
               !reads_ancestors(&first, true, 99 + LIMIT_ANCESTORS_MS),
           "the ancestors of a process are read once for several requests");
    tap_ok(reads_ancestors(&first, true, 100 + LIMIT_ANCESTORS_MS),
           "the ancestors are read again when old");
    tap_ok(reads_ancestors(&first, false, 111),
           "the ancestors are read again for a request that needs that");
    tap_ok(reads_ancestors(&namesake, true, 111),
           "the ancestors are read again if the PID was reused");
    tap_ok(reads_ancestors(&(struct process){.pid = own.pid, .start = first.start}, true, 111),
           "the ancestors are read again for another process");
    readable_ancestors = 1;
    reads_ancestors(&own, true, 200);
    tap_ok(reads_ancestors(&own, true, 200),
           "the ancestors are read again if the list was cut short");
}

static void body_ready(int pipe)
{
    child_tell(pipe, "", 1);
}

static void wait_zombie(pid_t pid)
{
    siginfo_t info;

    if (waitid(P_PID, (id_t)pid, &info, WEXITED | WNOWAIT) != 0)
        abort();
}

static void test_alive(void)
{
    char byte;
    struct child child = child_start(body_ready);
    child_hear(&child, &byte, 1);
    struct process process = identify((uint32_t)child.pid, 0);
    tap_ok(process_alive(process.pid, process.start), "a process that waits lives");
    tap_ok(!process_alive(process.pid, process.start + 1),
           "a pid with another start time is not alive");
    kill(child.pid, SIGSTOP);
    tap_ok(process_alive(process.pid, process.start), "a stopped process is alive");
    kill(child.pid, SIGKILL);
    wait_zombie(child.pid);
    tap_ok(!process_alive(process.pid, process.start), "a zombie is not alive");
    tap_equal(process_signal(&process, 0, 0), -ESRCH, "a zombie gets no signal");
    child_stop(&child);
    tap_ok(!process_alive(process.pid, process.start), "a reaped process is not alive");
    tap_equal(process_signal(&process, SIGTERM, 0), -ESRCH, "a reaped process gets no signal");
}

/* The first thread ends, another goes on. */
static void body_leader_ends(int pipe)
{
    static int kept;
    pthread_t thread;

    kept = pipe;
    if (pthread_create(&thread, NULL, thread_tell_and_wait, &kept) != 0)
        abort();
    pthread_exit(NULL);
}

static char state_of(pid_t pid)
{
    char path[64];
    char text[512];
    char state = '?';

    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    FILE *file = fopen(path, "re");
    if (file != NULL && fgets(text, sizeof text, file) != NULL)
        state = strrchr(text, ')')[2];
    if (file != NULL)
        fclose(file);
    return state;
}

static void test_leader_ended(void)
{
    const struct timespec pause_10ms = {.tv_nsec = 10 * 1000 * 1000};
    uint32_t tid;

    struct child child = child_start(body_leader_ends);
    tap_ok(child_hear(&child, &tid, sizeof tid), "a second thread runs");
    for (int i = 0; i < 3000 && state_of(child.pid) != 'Z'; i++)
        nanosleep(&pause_10ms, NULL);
    tap_ok(state_of(child.pid) == 'Z', "the first thread has ended");
    struct process process = identify(tid, 0);
    tap_equal(process.pid, child.pid, "the second thread is traced to its process");
    tap_ok(process_alive(process.pid, process.start),
           "a process is alive after its first thread has ended");
    kill(child.pid, SIGKILL);
    wait_zombie(child.pid);
    tap_ok(!process_alive(process.pid, process.start), "the process is not alive after SIGKILL");
    child_stop(&child);
}

static void test_signal(void)
{
    char byte;
    int status = 0;
    struct child child = child_start(body_ready);
    child_hear(&child, &byte, 1);
    struct process process = identify((uint32_t)child.pid, 0);
    struct process other = process;
    other.start++;
    tap_equal(process_signal(&other, SIGKILL, 0), -ESRCH,
              "a process with the same pid and another start time gets no signal");
    tap_equal(process_signal(&process, 0, 0), 0, "the process survives the misdirected signal");
    tap_equal(process_signal(&process, 1000, 0), -EINVAL, "there is no signal 1000");
    tap_equal(process_signal(&process, SIGTERM, 0), 0, "a signal to the right process is sent");
    waitpid(child.pid, &status, 0);
    tap_ok(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM, "the signal arrives");
    close(child.pipe);
}

/* Where the daemon is not root, the processes of others must be found all the same. */
static void test_other_user(void)
{
    if (tap_skips_without_root("the processes of other users"))
        return;
    pid_t parent = getpid();
    pid_t child = fork();

    if (child == 0) {
        struct process process;
        if (setuid(NOBODY) != 0)
            _exit(2);
        _exit(process_identify((uint32_t)parent, &process) == 0 &&
                      process.pid == (uint32_t)parent && process.start != 0
                  ? 0
                  : 1);
    }
    int status = 0;
    waitpid(child, &status, 0);
    tap_equal(status, 0, "another user's process is identified");
}

static void test_boot_id(void)
{
    uint8_t boot_id[BOOT_ID_BYTES];
    char shown[64];
    char expected[64] = "";
    char *end = shown;

    tap_equal(process_boot_id(boot_id), 0, "there is a boot id");
    for (size_t i = 0; i < sizeof boot_id; i++)
        end += sprintf(end, "%s%02x", i == 4 || i == 6 || i == 8 || i == 10 ? "-" : "", boot_id[i]);
    FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
    tap_ok(file != NULL && fgets(expected, sizeof expected, file) != NULL,
           "the kernel's boot id is readable");
    if (file != NULL)
        fclose(file);
    expected[strcspn(expected, "\n")] = '\0';
    tap_ok(strcmp(shown, expected) == 0, "the boot id equals the kernel's: %s", shown);
}

/* The cache */

static bool is_same(const struct process *a, const struct process *b)
{
    return a->pid == b->pid && a->start == b->start && strcmp(a->comm, b->comm) == 0;
}

/* Twice from the cache, and from /proc: returns whether all of it is the same. */
static bool agrees(struct process_cache *cache, uint32_t tid)
{
    struct process expected, first, second;
    int error = process_identify(tid, &expected);

    memset(&first, 0xff, sizeof first);
    memset(&second, 0xff, sizeof second);
    return process_cache_identify(cache, tid, 0, &first) == error && is_same(&first, &expected) &&
           process_cache_identify(cache, tid, 0, &second) == error && is_same(&second, &expected);
}

static bool is_known(const struct process_cache *cache, uint32_t pid)
{
    return cache->known[pid % LIMIT_PROCESSES_KNOWN].tid == pid;
}

/* Changes its name by prctl, and then by exec, each time on a signal. */
static void body_renames(int pipe)
{
    int signal_number;
    sigset_t set;

    sigemptyset(&set);
    sigaddset(&set, SIGUSR1);
    sigprocmask(SIG_BLOCK, &set, NULL);
    child_tell(pipe, "", 1);
    sigwait(&set, &signal_number);
    prctl(PR_SET_NAME, "renamed");
    child_tell(pipe, "", 1);
    sigwait(&set, &signal_number);
    fcntl(pipe, F_SETFD, 0);
    if (dup2(pipe, STDOUT_FILENO) >= 0)
        execlp("sh", "sh", "-c", "echo; kill -STOP $$", (char *)NULL);
}

static void test_cache_rename(struct process_cache *cache)
{
    char byte;
    struct process process;
    struct child child = child_start(body_renames);

    child_hear(&child, &byte, 1);
    tap_ok(agrees(cache, (uint32_t)child.pid), "the cache identifies a process");
    kill(child.pid, SIGUSR1);
    child_hear(&child, &byte, 1);
    process_cache_identify(cache, (uint32_t)child.pid, 0, &process);
    tap_ok(strcmp(process.comm, "renamed") == 0, "the cache shows the new name: %s", process.comm);
    kill(child.pid, SIGUSR1);
    child_hear(&child, &byte, 1);
    process_cache_identify(cache, (uint32_t)child.pid, 0, &process);
    tap_ok(strcmp(process.comm, "sh") == 0, "the cache shows the name after exec: %s",
           process.comm);
    tap_ok(agrees(cache, (uint32_t)child.pid) && is_known(cache, (uint32_t)child.pid),
           "the cache keeps the start time over exec");
    child_stop(&child);
    tap_ok(agrees(cache, (uint32_t)child.pid), "the cache notices a reaped process");
}

static bool agrees_often(struct process_cache *cache, uint32_t tid)
{
    bool all = true;

    for (int i = 0; i < LIMIT_BUSY_REQUESTS; i++)
        all = all && agrees(cache, tid);
    return all;
}

static bool has_name(struct process_cache *cache, pid_t pid, uint64_t now_ms, const char *name)
{
    struct process process;

    process_cache_identify(cache, (uint32_t)pid, now_ms, &process);
    return strcmp(process.comm, name) == 0;
}

static void test_cache_busy(struct process_cache *cache)
{
    char byte;
    struct child child = child_start(body_renames);

    child_hear(&child, &byte, 1);
    tap_ok(agrees_often(cache, (uint32_t)child.pid), "the cache identifies a busy process");
    kill(child.pid, SIGUSR1);
    child_hear(&child, &byte, 1);
    tap_ok(!has_name(cache, child.pid, LIMIT_BUSY_NAME_MS - 1, "renamed"),
           "the name of a busy process is not read each time");
    tap_ok(has_name(cache, child.pid, LIMIT_BUSY_NAME_MS, "renamed"),
           "the name of a busy process is read after LIMIT_BUSY_NAME_MS");
    kill(child.pid, SIGUSR1);
    child_hear(&child, &byte, 1);
    tap_ok(has_name(cache, child.pid, LIMIT_BUSY_NAME_MS, "sh"),
           "the name is read each time after it has changed");
    agrees_often(cache, (uint32_t)child.pid);
    child_stop(&child);
    tap_ok(agrees(cache, (uint32_t)child.pid), "the end of a busy process is noticed at once");
}

static void test_cache_odd_names(struct process_cache *cache)
{
    bool all = true;

    for (size_t i = 0; i < sizeof odd_names / sizeof odd_names[0]; i++) {
        char byte;
        odd_name = odd_names[i];
        struct child child = child_start(body_odd_name);
        child_hear(&child, &byte, 1);
        all = all && agrees(cache, (uint32_t)child.pid) && is_known(cache, (uint32_t)child.pid);
        child_stop(&child);
    }
    tap_ok(all, "odd names are the same from the cache");
}

/* The next process or thread of this pid namespace gets the number 300. */
static bool next_is_300(void)
{
    FILE *file = fopen("/proc/sys/kernel/ns_last_pid", "we");

    return file != NULL && fputs("299", file) >= 0 && fclose(file) == 0;
}

/* The kernel keeps a number for a moment after whoever had it has ended. */
static struct child child_300(void)
{
    for (;;) {
        if (!next_is_300())
            abort();
        struct child child = child_start(body_wait);
        if (child.pid == 300)
            return child;
        child_stop(&child);
    }
}

static void *thread_300_agrees(void *cache)
{
    uint32_t tid = (uint32_t)syscall(SYS_gettid);

    return tid == 300 && agrees_often(cache, tid) && is_known(cache, tid) ? cache : NULL;
}

/* The first process of a new pid namespace makes a thread, has it end, and makes a process with the
 * same number; that one ends, and another one gets the number. */
static bool reuses_number(struct process_cache *cache)
{
    struct process first, second;
    pthread_t thread;
    void *agreed;

    if (mount("proc", "/proc", "proc", 0, NULL) != 0 || !next_is_300() ||
        pthread_create(&thread, NULL, thread_300_agrees, cache) != 0)
        return false;
    pthread_join(thread, &agreed);
    if (agreed == NULL)
        return false;
    for (int i = 0; i < 2; i++) {
        struct child child = child_300();
        struct process *process = i == 0 ? &first : &second;
        bool ok = agrees_often(cache, 300) && is_known(cache, 300);
        process_cache_identify(cache, 300, 0, process);
        nanosleep(&(struct timespec){.tv_nsec = 30 * 1000 * 1000}, NULL); /* ticks of start times */
        child_stop(&child);
        if (!ok)
            return false;
    }
    return first.pid == second.pid && first.start != second.start;
}

/* Looks up thread 300 and this process, as the I/O layer does for a group of requests. */
static bool agrees_in_group(struct process_cache *cache)
{
    const uint32_t tids[] = {300, (uint32_t)getpid()};

    process_cache_check(cache, tids, 2);
    return agrees(cache, tids[0]) && agrees(cache, tids[1]);
}

static void *thread_300_is_checked(void *context)
{
    struct process_cache *cache = context;

    if (!thread_300_agrees(cache) || !agrees_often(cache, (uint32_t)getpid()) ||
        !agrees_in_group(cache))
        return NULL;
    /* Kernels before 6.9 have no pidfd for a thread. */
    const struct process_known *known = &cache->known[300 % LIMIT_PROCESSES_KNOWN];
    return !known->pidfd_tracks_thread || known->check == cache->checks ? cache : NULL;
}

/* The same for callers that are checked together. */
static bool reuses_number_in_group(struct process_cache *cache)
{
    pthread_t thread;
    void *agreed;

    if (mount("proc", "/proc", "proc", 0, NULL) != 0 || !next_is_300() ||
        pthread_create(&thread, NULL, thread_300_is_checked, cache) != 0)
        return false;
    pthread_join(thread, &agreed);
    bool all = agreed != NULL;
    for (int i = 0; i < 2; i++) {
        struct child child = child_300();
        all = all && agrees_in_group(cache) && agrees_often(cache, 300) && agrees_in_group(cache);
        nanosleep(&(struct timespec){.tv_nsec = 30 * 1000 * 1000}, NULL); /* ticks of start times */
        child_stop(&child);
    }
    return all;
}

static int in_pid_namespace(bool (*body)(struct process_cache *cache))
{
    int status = 0;
    pid_t outer = fork();

    if (outer == 0) {
        static struct process_cache cache;
        if (unshare(CLONE_NEWPID | CLONE_NEWNS) != 0 ||
            mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0)
            _exit(2);
        pid_t inner = fork();
        if (inner == 0)
            _exit(body(&cache) ? 0 : 1);
        waitpid(inner, &status, 0);
        _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 3);
    }
    waitpid(outer, &status, 0);
    return status;
}

/* See tests/tests.mk. */
static bool has_no_thread_pidfds;
int __real_sys_pidfd_open(pid_t pid, unsigned flags);
int __wrap_sys_pidfd_open(pid_t pid, unsigned flags);

int __wrap_sys_pidfd_open(pid_t pid, unsigned flags)
{
    if (!has_no_thread_pidfds || flags == 0)
        return __real_sys_pidfd_open(pid, flags);
    errno = EINVAL;
    return -1;
}

static void test_cache_reuse(void)
{
    if (skips_without_namespaces("the reuse of process ids"))
        return;
    tap_equal(in_pid_namespace(reuses_number), 0,
              "the cache notices a reused thread or process id");
    tap_equal(in_pid_namespace(reuses_number_in_group), 0,
              "the cache notices a reused id in a group of requests");
    has_no_thread_pidfds = true;
    tap_equal(in_pid_namespace(reuses_number), 0,
              "the cache notices a reused id without pidfds for threads");
    tap_equal(in_pid_namespace(reuses_number_in_group), 0,
              "the cache notices a reused id in a group without pidfds for threads");
    has_no_thread_pidfds = false;
}

/* Two processes of a new pid namespace: its first one, which makes one more, and one whose parent
 * is outside, as that of `docker exec` is. */
static void body_namespace(int pipe)
{
    pid_t pids[2];

    if (unshare(CLONE_NEWPID) != 0)
        abort();
    for (int i = 0; i < 2; i++) {
        pids[i] = fork();
        if (pids[i] == 0) {
            prctl(PR_SET_PDEATHSIG, SIGKILL);
            if (i == 0 && fork() < 0)
                abort();
            for (;;)
                pause();
        }
    }
    child_tell(pipe, pids, sizeof pids);
}

/* The first child of a process, which makes one. */
static uint32_t child_of(pid_t pid)
{
    char path[64];
    char line[64] = "";

    snprintf(path, sizeof path, "/proc/%d/task/%d/children", pid, pid);
    while (line[0] == 0) {
        FILE *file = fopen(path, "re");
        if (file == NULL)
            abort();
        if (fgets(line, sizeof line, file) == NULL)
            sched_yield();
        fclose(file);
    }
    return (uint32_t)strtoul(line, NULL, 10);
}

static uint32_t namespace_of(struct process_cache *cache, uint32_t pid)
{
    struct process process;

    process_cache_identify(cache, pid, 0, &process);
    return process_cache_namespace(cache, pid, &process).pid;
}

/* See tests/tests.mk. */
static bool kernel_is_old;
int __real_ioctl(int file, unsigned long request, ...);
int __wrap_ioctl(int file, unsigned long request, ...);

int __wrap_ioctl(int file, unsigned long request, ...)
{
    va_list arguments;

    va_start(arguments, request);
    unsigned long argument = va_arg(arguments, unsigned long);
    va_end(arguments);
    if (!kernel_is_old)
        return __real_ioctl(file, request, argument);
    errno = ENOTTY;
    return -1;
}

static void test_namespaces(void)
{
    static struct process_cache cache;
    static struct process_cache empty;
    pid_t pids[2];

    tap_equal(namespace_of(&cache, (uint32_t)getpid()), 1,
              "the test's own pid namespace is known by process 1");
    tap_equal(namespace_of(&cache, 0), 0, "the pid namespace of pid 0 is unknown");
    if (skips_without_namespaces("other pid namespaces"))
        return;
    for (int round = 0; round < 6; round++) {
        kernel_is_old = round >= 3;
        struct child child = child_start(body_namespace);
        child_hear(&child, pids, sizeof pids);
        const uint32_t first = (uint32_t)pids[0];
        /* A process that has joined from outside has no ancestor in the namespace. */
        const uint32_t joined = namespace_of(round % 3 == 1 ? &empty : &cache, (uint32_t)pids[1]);
        tap_equal(joined, first,
                  "a process that joined a pid namespace is traced to its first process");
        tap_equal(namespace_of(&cache, child_of(pids[0])), first,
                  "a child of the first process is in the same pid namespace");
        tap_equal(namespace_of(&cache, first), first,
                  "the first process is in its own pid namespace");
        tap_equal(namespace_of(&cache, (uint32_t)child.pid), 1,
                  "the creator of a pid namespace stays outside");
        child_stop(&child);
    }
    process_cache_close(&cache);
    process_cache_close(&empty);

    /* Without the permission to inspect the namespaces of other users. */
    pid_t parent = getpid();
    pid_t child = fork();
    int status = 0;
    if (child == 0)
        _exit(setuid(NOBODY) == 0 && namespace_of(&cache, (uint32_t)parent) == 1 ? 0 : 1);
    waitpid(child, &status, 0);
    tap_equal(status, 0, "another user finds the pid namespace of a root process");
}

static void *thread_agrees(void *cache)
{
    uint32_t tid = (uint32_t)syscall(SYS_gettid);

    tap_ok(agrees(cache, tid) && is_known(cache, tid), "the cache identifies a second thread");
    return NULL;
}

static int open_files(void)
{
    int count = 0;

    for (int file = 0; file < 4096; file++)
        count += fcntl(file, F_GETFD) != -1;
    return count;
}

static void test_cache(void)
{
    static struct process_cache cache;
    struct child children[2 * LIMIT_PROCESSES_KNOWN];
    pthread_t thread;
    bool all = true;
    char byte;

    int before = open_files();
    tap_ok(agrees(&cache, 0), "the cache treats pid 0 as unknown");
    tap_ok(agrees(&cache, unused_tid()), "the cache treats a thread that is gone as unknown");
    if (pthread_create(&thread, NULL, thread_agrees, &cache) != 0)
        abort();
    pthread_join(thread, NULL);
    test_cache_rename(&cache);
    test_cache_busy(&cache);
    test_cache_odd_names(&cache);

    struct child zombie = child_start(body_ready);
    child_hear(&zombie, &byte, 1);
    tap_ok(agrees(&cache, (uint32_t)zombie.pid),
           "the cache identifies a process before it is a zombie");
    kill(zombie.pid, SIGKILL);
    wait_zombie(zombie.pid);
    tap_ok(agrees(&cache, (uint32_t)zombie.pid), "the cache agrees with /proc about a zombie");
    child_stop(&zombie);

    for (size_t i = 0; i < sizeof children / sizeof children[0]; i++) {
        children[i] = child_start(body_wait);
        all = all && agrees(&cache, (uint32_t)children[i].pid);
    }
    for (size_t i = 0; i < sizeof children / sizeof children[0]; i++)
        all = all && agrees(&cache, (uint32_t)children[i].pid);
    tap_ok(all, "the cache is right for twice as many processes as it holds");
    /* Where others start processes meanwhile, two of these may come to one place of it. */
    int known = 0;
    int files = 0;
    for (size_t i = 0; i < LIMIT_PROCESSES_KNOWN; i++) {
        known += cache.known[i].tid != 0;
        files += cache.known[i].tid && fcntl(cache.known[i].file, F_GETFD) == FD_CLOEXEC;
    }
    tap_ok(known > LIMIT_PROCESSES_KNOWN / 2 && files == known,
           "the cache is well filled, and its descriptors close on exec");
    for (size_t i = 0; i < sizeof children / sizeof children[0]; i++)
        child_stop(&children[i]);
    process_cache_close(&cache);
    tap_equal(open_files(), before, "no descriptor is left");
    test_cache_reuse();
}

static void *thread_cost(void *unused)
{
    struct timespec before;
    struct timespec after;
    struct process process;
    static struct process_cache cache;
    const int count = 2000;

    (void)unused;
    static const char *const names[] = {"first thread", "other thread", "first thread, known",
                                        "other thread, known"};
    for (int i = 0; i < 4; i++) {
        uint32_t tid = i % 2 == 1 ? (uint32_t)syscall(SYS_gettid) : (uint32_t)getpid();
        clock_gettime(CLOCK_MONOTONIC, &before);
        for (int n = 0; n < count; n++)
            i >= 2 ? process_cache_identify(&cache, tid, 0, &process)
                   : process_identify(tid, &process);
        clock_gettime(CLOCK_MONOTONIC, &after);
        tap_note("%s: %.1f us", names[i],
                 ((double)(after.tv_sec - before.tv_sec) * 1e6 +
                  (double)(after.tv_nsec - before.tv_nsec) / 1e3) /
                     count);
    }
    return NULL;
}

int main(void)
{
    pthread_t thread;

    test_unknown();
    test_thread();
    test_start_time();
    test_odd_names();
    test_ancestors();
    test_reused_ancestors();
    test_lineage();
    test_alive();
    test_leader_ended();
    test_signal();
    test_other_user();
    test_boot_id();
    test_cache();
    test_namespaces();
    if (pthread_create(&thread, NULL, thread_cost, NULL) == 0)
        pthread_join(thread, NULL);
    return tap_done();
}
