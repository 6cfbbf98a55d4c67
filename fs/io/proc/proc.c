/* Reads and parses the files in /proc that describe processes. */
#include "proc.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <mntent.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "fs/io/os/compat.h"

static _Atomic uint32_t shortages;

uint32_t proc_shortages(void)
{
    return shortages;
}

int proc_note_failure(void)
{
    if (errno == EMFILE || errno == ENFILE || errno == ENOMEM)
        shortages++;
    return -errno;
}

bool proc_is_ours(void)
{
    static _Atomic bool is_ours;
    char text[32] = "";
    const char *cursor = text;

    if (!is_ours && readlink("/proc/self", text, sizeof text - 1) > 0)
        is_ours = proc_number(&cursor) == (uint64_t)getpid();
    return is_ours;
}

bool proc_may_hide(void)
{
    struct mntent entry;
    char line[4096];
    bool hides = true;
    FILE *mounts = proc_is_ours() ? setmntent("/proc/self/mounts", "re") : NULL;

    if (!mounts)
        return true;
    while (getmntent_r(mounts, &entry, line, sizeof line))
        if (strcmp(entry.mnt_dir, "/proc") == 0)
            hides = strstr(entry.mnt_opts, "hidepid=") != NULL;
    endmntent(mounts);
    return hides;
}

/* Whether a process or a zombie has this PID. kill(2) answers this even if /proc hides the
 * process. */
static bool exists(uint32_t pid)
{
    return pid != 0 && pid <= INT32_MAX && (kill((pid_t)pid, 0) == 0 || errno != ESRCH);
}

bool proc_runs(uint32_t pid)
{
    struct pollfd end = {.fd = sys_pidfd_open((pid_t)pid, 0), .events = POLLIN};

    if (end.fd < 0)
        return exists(pid);
    const bool has_ended = poll(&end, 1, 0) > 0;
    close(end.fd);
    return !has_ended;
}

bool proc_hides(uint32_t pid)
{
    char first[2];
    const int error = proc_read(pid, "comm", first, sizeof first);

    return error != 0 && error != -ESRCH && proc_runs(pid);
}

bool process_alive(uint32_t pid, uint64_t start)
{
    struct proc_stat status;

    if (pid == 0)
        return false;
    const int error = proc_read_stat(pid, &status);
    if (error != 0)
        return error != -ESRCH && proc_runs(pid);
    return (start == PROC_ANY_START || start == status.process.start) && !proc_has_ended(&status);
}

/* By how many ticks this time namespace shifts the start times in /proc. */
static int64_t start_shift;

bool process_correct_start_times(void)
{
    static const char clock[] = "boottime";
    char text[256];
    char ours[64] = "";
    char of_children[64] = "";

    /* If this file is missing, the kernel has no time namespaces. The file shows the offsets of the
     * namespace for new children, so check that this is also our own namespace. */
    if (proc_read_file("/proc/self/timens_offsets", text, sizeof text) != 0)
        return true;
    if (readlink("/proc/self/ns/time", ours, sizeof ours - 1) < 0 ||
        readlink("/proc/self/ns/time_for_children", of_children, sizeof of_children - 1) < 0 ||
        strcmp(ours, of_children) != 0)
        return false;
    char *offset = strstr(text, clock);
    if (offset == NULL)
        return false;
    int64_t seconds = strtoll(offset + strlen(clock), &offset, 10);
    int64_t nanoseconds = strtoll(offset, NULL, 10);
    int64_t ticks_per_second = sysconf(_SC_CLK_TCK);
    int64_t tick_ns = 1000000000 / ticks_per_second;
    if (nanoseconds % tick_ns != 0)
        return false;
    start_shift = seconds * ticks_per_second + nanoseconds / tick_ns;
    return true;
}

uint64_t process_start_of_now(void)
{
    const int64_t ticks_per_second = sysconf(_SC_CLK_TCK);
    struct timespec now;

    clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)(now.tv_sec * ticks_per_second + now.tv_nsec * ticks_per_second / 1000000000 -
                      start_shift);
}

static _Thread_local proc_runner *own_runner;

void proc_set_runner(proc_runner *runner)
{
    own_runner = runner;
}

bool proc_run_read(uint32_t pid, void (*function)(void *data), void *data, size_t size)
{
    if (own_runner)
        return own_runner(pid, function, data, size);
    function(data);
    return true;
}

struct text_read {
    uint32_t pid;
    char name[PROC_PATH_BYTES];
    int error;
    char text[PROC_TEXT_BYTES];
};

static void read_text(void *data)
{
    struct text_read *task = data;

    task->error = proc_read(task->pid, task->name, task->text, sizeof task->text);
}

int proc_read_guarded(uint32_t pid, const char *name, char ret_text[PROC_TEXT_BYTES])
{
    struct text_read task = {.pid = pid, .error = -EAGAIN};

    assert(strlen(name) < sizeof task.name);
    strcpy(task.name, name);
    proc_run_read(pid, read_text, &task, sizeof task);
    strcpy(ret_text, task.text);
    return task.error;
}

/* Reads the symlink whose path is in the buffer `data`, and overwrites the buffer with the link's
 * target, or with "" on failure. */
static void read_link(void *data)
{
    char path[PROC_PATH_BYTES];
    char *text = data;
    const ssize_t len = readlink(strcpy(path, text), text, PATH_MAX - 1);

    if (len < 0)
        proc_note_failure();
    text[len > 0 ? len : 0] = '\0';
}

bool proc_read_link(uint32_t pid, const char *name, char ret_target[PATH_MAX])
{
    proc_path(pid, name, ret_target);
    if (!proc_run_read(pid, read_link, ret_target, PATH_MAX))
        ret_target[0] = '\0';
    return ret_target[0] != '\0';
}

/* The fields of /proc/PID/stat, counted from 1 as proc(5) does. */
enum {
    FIELD_STATE = 3,
    FIELD_PARENT = 4,
    FIELD_GROUP = 5,
    FIELD_SESSION = 6,
    FIELD_TERMINAL = 7,
    FIELD_FLAGS = 9,
    FIELD_THREADS = 20,
    FIELD_START = 22,
    FIELD_IGNORED = 33,
    FIELD_CAUGHT = 34,
};

int proc_read_stat(uint32_t pid, struct proc_stat *ret_status)
{
    struct proc_stat status = {.process.pid = pid};
    char text[PROC_TEXT_BYTES];
    char name[PROC_PATH_BYTES] = "stat";

    /* qemu-user (7.2) makes up a process's own file, with a later start time than other processes
     * see. The fencer would then take the daemon for dead. The main thread's file is genuine. */
    if (pid == (uint32_t)getpid())
        snprintf(name, sizeof name, "task/%u/stat", pid);
    int error = proc_read_guarded(pid, name, text);
    if (error != 0)
        return error;
    /* The process name is in parentheses and may itself contain ')'. No later field can, so search
     * for the last ')' in the line. */
    const char *open = strchr(text, '(');
    const char *close = strrchr(text, ')');
    if (open == NULL || close == NULL || close < open)
        return -EPROTO;
    size_t comm_len = (size_t)(close - open) - 1;
    if (comm_len > LIMIT_COMM_BYTES)
        comm_len = LIMIT_COMM_BYTES;
    memcpy(status.process.comm, open + 1, comm_len);

    const char *cursor = close + 1;
    uint64_t fields[FIELD_CAUGHT + 1];
    for (int field = FIELD_STATE; field <= FIELD_CAUGHT; field++) {
        if (*cursor != ' ')
            return -EPROTO;
        cursor++;
        fields[field] = field == FIELD_STATE ? (uint8_t)*cursor : proc_number(&cursor);
        while (*cursor != ' ' && *cursor != '\n' && *cursor != '\0')
            cursor++;
    }
    status.state = (char)fields[FIELD_STATE];
    status.parent = (uint32_t)fields[FIELD_PARENT];
    status.group = (uint32_t)fields[FIELD_GROUP];
    status.session = fields[FIELD_SESSION];
    status.terminal = fields[FIELD_TERMINAL];
    status.flags = fields[FIELD_FLAGS];
    status.threads = fields[FIELD_THREADS];
    status.process.start = fields[FIELD_START] - (uint64_t)start_shift;
    status.ignored_signals = fields[FIELD_IGNORED];
    status.caught_signals = fields[FIELD_CAUGHT];
    *ret_status = status;
    return 0;
}

uint64_t proc_number(const char **cursor)
{
    uint64_t number = 0;

    for (; **cursor >= '0' && **cursor <= '9'; (*cursor)++)
        number = 10 * number + (uint64_t)(**cursor - '0');
    return number;
}

int proc_read(uint32_t pid, const char *name, char *buffer, size_t size)
{
    char path[PROC_PATH_BYTES];

    proc_path(pid, name, path);
    const int error =
        pid != PROC_SELF && proc_is_ours() ? proc_read_file(path, buffer, size) : -ENOENT;
    if (error != -ENOENT)
        return error;
    return exists(pid) ? -EACCES : -ESRCH;
}

void proc_path(uint32_t pid, const char *name, char *ret_path)
{
    const int len = pid == PROC_SELF
                        ? snprintf(ret_path, PROC_PATH_BYTES, "/proc/self/%s", name)
                        : snprintf(ret_path, PROC_PATH_BYTES, "/proc/%u/%s", pid, name);

    assert(len < PROC_PATH_BYTES);
}

int proc_read_file(const char *path, char *buffer, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return proc_note_failure();
    ssize_t len = read(fd, buffer, size - 1);
    int error = len < 0 ? proc_note_failure() : 0;
    close(fd);
    if (error == 0)
        buffer[len] = '\0';
    return error;
}

bool proc_has_ended(const struct proc_stat *status)
{
    /* Check the thread count too, because a process whose main thread has exited looks like a
     * zombie while its other threads are still running. */
    return (status->state == 'Z' || status->state == 'X') && status->threads <= 1;
}

bool proc_is_interactive(const struct proc_stat *status)
{
    return status->terminal != 0 && status->group == status->process.pid &&
           (status->ignored_signals & SIGNAL_BIT(SIGTSTP)) != 0 &&
           (status->ignored_signals & SIGNAL_BIT(SIGTTOU)) != 0 &&
           ((status->ignored_signals | status->caught_signals) & SIGNAL_BIT(SIGTERM)) != 0;
}

/* Returns the text after `key` in the content of /proc/PID/status, or "" if there is no such line.
 * The kernel escapes newlines in the process name, so a process cannot forge a line. */
static const char *value_of(const char *text, const char *key)
{
    const char *found = strstr(text, key);

    return found == NULL ? "" : found + strlen(key) + strspn(found + strlen(key), " \t");
}

static uint32_t number_of(const char *text, const char *key, int column)
{
    const char *cursor = value_of(text, key);
    uint64_t number = proc_number(&cursor);

    while (column-- > 0 && *cursor++ == '\t')
        number = proc_number(&cursor);
    return (uint32_t)number;
}

static uint64_t signals_of(const char *text, const char *key)
{
    return strtoull(value_of(text, key), NULL, 16);
}

/* Whether a pending signal will terminate the process. Looking for SIGKILL is not enough, because
 * the kernel turns a fatal signal into SIGKILL only for a thread that has no other signal
 * pending. */
static bool has_fatal_signal(const char *text)
{
    const uint64_t harmless = SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGCONT) | SIGNAL_BIT(SIGURG) |
                              SIGNAL_BIT(SIGWINCH) | SIGNAL_BIT(SIGSTOP) | SIGNAL_BIT(SIGTSTP) |
                              SIGNAL_BIT(SIGTTIN) | SIGNAL_BIT(SIGTTOU);
    const uint64_t pending = signals_of(text, "\nSigPnd:") | signals_of(text, "\nShdPnd:");

    if ((pending & ~harmless) == 0 || strchr(value_of(text, "\nSigCgt:"), '\n') == NULL)
        /* Nothing fatal is pending, or the text is truncated before the end of SigCgt. */
        return false;
    return (pending & ~(harmless | signals_of(text, "\nSigBlk:") | signals_of(text, "\nSigIgn:") |
                        signals_of(text, "\nSigCgt:"))) != 0;
}

/* The buffer size for /proc/PID/status. It is large because a long list of groups can precede the
 * fields that are needed. */
enum { STATUS_BYTES = 16 << 10 };

static int parse_status(const char *text, struct proc_status *ret_status)
{
    const char *cursor = value_of(text, "\nNSpid:");

    *ret_status = (struct proc_status){.state = *value_of(text, "\nState:"),
                                       .pid = number_of(text, "\nTgid:", 0),
                                       .parent = number_of(text, "\nPPid:", 0),
                                       .tracer = number_of(text, "\nTracerPid:", 0),
                                       .real = number_of(text, "\nUid:", 0),
                                       .saved = number_of(text, "\nUid:", 2),
                                       .has_memory = *value_of(text, "\nVmSize:") != '\0',
                                       .is_in_exec = *value_of(text, "\nVmExe:") == '0' &&
                                                     *value_of(text, "\nVmLib:") == '0',
                                       .pending = signals_of(text, "\nShdPnd:"),
                                       .ignored = signals_of(text, "\nSigIgn:"),
                                       .is_being_killed = has_fatal_signal(text)};
    _Static_assert(LIMIT_COMM_BYTES >= 15, "the name fits");
    sscanf(text, "Name:%*c%15[^\n]", ret_status->name);
    for (; isdigit((uint8_t)*cursor) && ret_status->depth < PROC_NAMESPACES_MAX;
         cursor += *cursor == '\t')
        ret_status->pids[ret_status->depth++] = (uint32_t)proc_number(&cursor);
    return ret_status->pid != 0 ? 0 : -ESRCH;
}

int proc_read_status(uint32_t tid, struct proc_status *ret_status)
{
    char text[STATUS_BYTES];
    const int error = proc_read(tid, "status", text, sizeof text);

    return error != 0 ? error : parse_status(text, ret_status);
}

bool proc_read_shown_status(uint32_t shown, struct proc_status *ret_status)
{
    char path[PROC_PATH_BYTES];
    char text[STATUS_BYTES];

    proc_path(shown, "status", path);
    return proc_read_file(path, text, sizeof text) == 0 && parse_status(text, ret_status) == 0;
}

/* Visits up to `max` children of a thread. */
static bool visit_children(uint32_t pid, uint32_t tid, size_t max, proc_child_visitor *visitor,
                           void *context)
{
    char path[PROC_PATH_BYTES];
    char word[PROC_PATH_BYTES];

    snprintf(word, sizeof word, "task/%u/children", tid);
    proc_path(pid, word, path);
    if (pid != PROC_SELF && !proc_is_ours())
        return false;
    FILE *children = fopen(path, "re");
    if (children == NULL) {
        proc_note_failure();
        return false;
    }
    for (; max > 0 && fscanf(children, "%15s", word) == 1; max--)
        visitor(context, (uint32_t)strtoul(word, NULL, 10));
    fclose(children);
    return true;
}

bool proc_visit_children(uint32_t pid, proc_child_visitor *visitor, void *context)
{
    bool is_listed = false;
    uint32_t tid;

    for (DIR *threads = proc_list(pid, "task"); proc_next(threads, &tid);)
        is_listed |= visit_children(pid, tid, SIZE_MAX, visitor, context);
    return is_listed;
}

/* Sets the PID at `context` to 0 if it is that of the child. */
static void cross_out_child(void *context, uint32_t child)
{
    uint32_t *wanted = context;

    if (*wanted == child)
        *wanted = 0;
}

bool proc_is_child_of_thread(uint32_t pid, uint32_t tid, uint32_t child)
{
    struct proc_stat parent;

    /* The list of children may skip one while another exits, and some kernels lack it. It is not
     * needed for a parent with a single thread, such as a shell. */
    if (pid == tid && proc_read_stat(pid, &parent) == 0 && parent.threads == 1)
        return true;
    visit_children(pid, tid, SIZE_MAX, cross_out_child, &child);
    return child == 0;
}

static void append_child(void *context, uint32_t child)
{
    uint32_t **end = context;

    *(*end)++ = child;
}

ssize_t proc_read_children(uint32_t pid, uint32_t *ret_pids, size_t max)
{
    uint32_t *end = ret_pids;

    return visit_children(pid, pid, max, append_child, &end) ? end - ret_pids : -1;
}

bool proc_has_descriptor(uint32_t pid, size_t max, proc_descriptor_test *matches, void *context)
{
    char name[sizeof "fd/4294967295"];
    uint32_t fd;

    for (DIR *files = proc_list(pid, "fd"); proc_next(files, &fd);) {
        snprintf(name, sizeof name, "fd/%u", fd);
        const bool is_found = matches(context, pid, name);
        if (is_found || --max == 0) {
            closedir(files);
            return is_found;
        }
    }
    return false;
}

DIR *proc_list(uint32_t pid, const char *name)
{
    char path[PROC_PATH_BYTES];

    proc_path(pid, name, path);
    return opendir(path);
}

const struct dirent *proc_next(DIR *directory, uint32_t *ret_number)
{
    if (directory == NULL)
        return NULL;
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        const char *cursor = entry->d_name;
        *ret_number = (uint32_t)proc_number(&cursor);
        if (*cursor == '\0')
            return entry;
    }
    closedir(directory);
    return NULL;
}

static bool read_executable(uint32_t pid, char ret_path[PATH_MAX])
{
    static const char replaced[] = " (deleted)";

    if (pid == 0 || !proc_read_link(pid, "exe", ret_path))
        return false;
    const size_t len = strlen(ret_path);
    if (len >= sizeof replaced && strcmp(ret_path + len - strlen(replaced), replaced) == 0)
        ret_path[len - strlen(replaced)] = '\0';
    return true;
}

bool proc_have_same_executable(uint32_t pid, uint32_t other)
{
    char path[PATH_MAX];
    char others[PATH_MAX];

    return read_executable(other, others) && read_executable(pid, path) &&
           strcmp(path, others) == 0;
}

bool proc_is_fencer(const struct proc_status *tracer)
{
    return strcmp(tracer->name, "lockfsd") == 0 || strcmp(tracer->name, "(lockfsd)") == 0;
}

void proc_describe(const struct process *process, char *ret_text, size_t size)
{
    snprintf(ret_text, size, "%s (%u)", process->comm, process->pid);
    /* A process chooses its own name, so keep it from sending escape sequences to root's
     * terminal. */
    for (char *c = ret_text; *c != '\0'; c++)
        if (*c < ' ' || *c > '~')
            *c = '?';
}

/* In /proc/locks, a waiter's line looks like "1: -> FLOCK ADVISORY WRITE 4711 00:2d:1 0 EOF". */
size_t proc_flock_waiters(dev_t device, size_t lines, uint32_t *ret_pids, size_t max)
{
    FILE *locks = fopen("/proc/locks", "re");
    char wanted[32];
    char line[256];
    size_t count = 0;

    if (!locks)
        return 0;
    snprintf(wanted, sizeof wanted, " %02x:%02x:", major(device), minor(device));
    for (; lines && count < max && fgets(line, sizeof line, locks); lines--) {
        char *end = strstr(line, "-> FLOCK") ? strstr(line, wanted) : NULL;
        if (!end)
            continue;
        *end = '\0';
        const char *pid = strrchr(line, ' ') + 1;
        ret_pids[count++] = (uint32_t)proc_number(&pid);
    }
    fclose(locks);
    return count;
}
