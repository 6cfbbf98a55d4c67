/*
 * Reads information about processes from /proc. Used by both the daemon and the `lockfs` tool.
 *
 * Functions that return an int return 0 or a negative errno. Only -ESRCH means that the process
 * does not exist. -EACCES means that /proc hides it (hidepid), is not mounted, or belongs to
 * another PID namespace.
 */
#ifndef FS_IO_PROC_PROC_H
#define FS_IO_PROC_PROC_H

#include <dirent.h>
#include <limits.h>
#include <sys/types.h>

#include "fs/wire/command.h"

#define SIGNAL_BIT(number) (UINT64_C(1) << ((number)-1))

/* Stands for the calling process, even if /proc belongs to another PID namespace. It can be passed
 * to the functions that build paths or list children, and to proc_read_shown_status(). */
#define PROC_SELF UINT32_MAX

/* Counts the reads of /proc, on any thread, that have failed for lack of descriptors or memory.
 * Most functions answer as for a hidden process then. To tell the two apart, compare the count
 * before and after. Code that opens a file of /proc itself calls proc_note_failure() if that fails,
 * which returns the negated errno. */
uint32_t proc_shortages(void);
int proc_note_failure(void);

/* Whether /proc belongs to the caller's PID namespace, so that its PIDs match those in system
 * calls. After `unshare --pid`, for example, it does not. */
bool proc_is_ours(void);
/* Whether /proc may omit processes, because it is mounted with hidepid or belongs to another PID
 * namespace. */
bool proc_may_hide(void);
/* Whether a process with this PID exists and has not exited. Works without /proc. */
bool proc_runs(uint32_t pid);
/* Whether a process with this PID is running although /proc does not show it. */
bool proc_hides(uint32_t pid);
/* process_alive() returns whether the process with this PID and start time is still running. A
 * zombie is not. If the start time cannot be read, because /proc hides the process or no descriptor
 * is left, any running process with that PID counts. PROC_ANY_START matches every start time. */
#define PROC_ANY_START UINT64_MAX
bool process_alive(uint32_t pid, uint64_t start);

/* Call this before reading any start time. /proc shows start times relative to the reader's time
 * namespace. After this call that offset is subtracted, so that a daemon restarted in another time
 * namespace still recognizes the processes of earlier claims. Returns false if the offset cannot be
 * determined. */
bool process_correct_start_times(void);
/* Returns the start time, in clock ticks, that a process would have if it were created now. */
uint64_t process_start_of_now(void);

/* Reading a symlink in /proc/PID, or a file such as `stat`, can block on the target process.
 * proc_run_read() calls `function` to perform such a read. If the thread has installed a runner
 * with proc_set_runner() (fs/io/mount/proc_reader.h), the runner may abandon a blocked read.
 * proc_run_read() then returns false and leaves `data` unchanged. `function` may be given a copy of
 * `data` and may outlive the call, so it must not use any other memory of the caller. */
enum { PROC_READ_BYTES = PATH_MAX + 128 }; /* the largest `size` for proc_run_read() */
typedef bool proc_runner(uint32_t pid, void (*function)(void *data), void *data, size_t size);
bool proc_run_read(uint32_t pid, void (*function)(void *data), void *data, size_t size);
void proc_set_runner(proc_runner *runner);

/* Reads the beginning of /proc/PID/`name` through proc_run_read(). Returns -EAGAIN if the read
 * blocked and was abandoned. */
enum { PROC_TEXT_BYTES = 1024 };
int proc_read_guarded(uint32_t pid, const char *name, char ret_text[PROC_TEXT_BYTES]);
/* Reads the symlink /proc/PID/`name` through proc_run_read(). On failure, returns false and stores
 * "". */
bool proc_read_link(uint32_t pid, const char *name, char ret_target[PATH_MAX]);

enum { PROC_FLAG_EXITING = 4 }; /* the kernel's PF_EXITING, a bit in the flags of /proc/PID/stat */

/* The fields of /proc/PID/stat that are used. */
struct proc_stat {
    struct process process;
    uint32_t parent;
    uint32_t group;
    char state;
    uint64_t flags;
    uint64_t threads;
    uint64_t session;
    uint64_t terminal;
    uint64_t ignored_signals;
    uint64_t caught_signals;
};

int proc_read_stat(uint32_t pid, struct proc_stat *ret_status);
/* Whether all threads have ended, so that the process only waits to be reaped. */
bool proc_has_ended(const struct proc_stat *status);
/* Whether a process behaves like an interactive shell: it has a terminal, leads a process group,
 * ignores SIGTSTP and SIGTTOU, and survives SIGTERM. All of these tests are needed, because scripts
 * often ignore SIGTSTP, and the commands in a $(...) at a prompt inherit both ignored signals. */
bool proc_is_interactive(const struct proc_stat *status);

enum { PROC_NAMESPACES_MAX = 33 }; /* PID namespaces nest up to 32 levels below the first */

/* The fields of /proc/PID/status that are used. Reading that file never waits for the process. */
struct proc_status {
    char name[LIMIT_COMM_BYTES + 1];
    char state;
    uint32_t pid; /* PID of the whole process, even if one of its threads was read */
    uint32_t parent;
    uint32_t tracer;
    /* The real and saved UIDs. Besides root, these two users may signal the process. */
    uint32_t real;
    uint32_t saved;
    /* The process is in the middle of execve(2). There it closes descriptors, which can block on a
     * filesystem, while holding a kernel lock that blocks kcmp(2) and many reads of /proc/PID. */
    bool is_in_exec;
    /* False for an exiting thread, which releases its memory before it closes its files. */
    bool has_memory;
    bool is_being_killed; /* a pending signal will end the process */
    uint64_t pending;     /* bit N - 1 is set if signal N is pending for the whole process */
    uint64_t ignored;     /* likewise for the signals that it ignores */
    /* The process's PIDs in `depth` nested namespaces, from the namespace of /proc inwards to its
     * own. */
    uint32_t depth;
    uint32_t pids[PROC_NAMESPACES_MAX];
};

int proc_read_status(uint32_t tid, struct proc_status *ret_status);
/* Like proc_read_status(), but takes a PID as /proc shows it, which may belong to an outer PID
 * namespace. Returns false on failure. */
bool proc_read_shown_status(uint32_t shown, struct proc_status *ret_status);

/* Whether two processes run the executable at the same path, even if an upgrade has replaced that
 * file in between. Returns false if either PID is 0 or may not be examined. */
bool proc_have_same_executable(uint32_t pid, uint32_t other);
/* Whether a tracer has exactly the name that a fencer gives itself. Its executable does not tell,
 * because an ordinary user may not examine that, and the fencer of another mount may have its own.
 * The answer spares nobody: it only says that the traced process need not be killed at once. */
bool proc_is_fencer(const struct proc_status *tracer);

/* Writes a text such as "ssh-agent (1234)", in printable ASCII. */
void proc_describe(const struct process *process, char *ret_text, size_t size);

enum { PROC_PATH_BYTES = 48 };
void proc_path(uint32_t pid, const char *name, char *ret_path);
/* These read the beginning of a file, or of /proc/PID/`name`, as a NUL-terminated string. */
int proc_read_file(const char *path, char *buffer, size_t size);
int proc_read(uint32_t pid, const char *name, char *buffer, size_t size);
/* Parses a decimal number, and advances the cursor past its digits. */
uint64_t proc_number(const char **cursor);

/* Finds up to `max` processes that wait in the kernel for a flock(2) on the filesystem `device`.
 * Returns their number. Only the first `lines` of /proc/locks are read. */
size_t proc_flock_waiters(dev_t device, size_t lines, uint32_t *ret_pids, size_t max);

/* Visits the children of a process, including those that /proc hides. Returns false if they cannot
 * be listed. For PROC_SELF, the children's PIDs are those of the namespace of /proc. */
typedef void proc_child_visitor(void *context, uint32_t child);
bool proc_visit_children(uint32_t pid, proc_child_visitor *visitor, void *context);
/* Whether `child`, a child of the process `pid`, is known to belong to its thread `tid`. That is
 * the thread that started it, unless that thread has ended. */
bool proc_is_child_of_thread(uint32_t pid, uint32_t tid, uint32_t child);
/* Reads up to `max` children of the main thread, the oldest first. Returns their number, or -1. */
ssize_t proc_read_children(uint32_t pid, uint32_t *ret_pids, size_t max);

/* Whether `matches` returns true for any of the first `max` descriptors of a process. `matches`
 * receives each descriptor's path relative to /proc/PID, such as "fd/3". */
typedef bool proc_descriptor_test(void *context, uint32_t pid, const char *name);
bool proc_has_descriptor(uint32_t pid, size_t max, proc_descriptor_test *matches, void *context);

/* Opens the directory /proc/PID/`name`. */
DIR *proc_list(uint32_t pid, const char *name);
/* Returns the next directory entry whose name is a number, and stores that number. At the end it
 * closes the directory and returns NULL. A NULL `directory` is treated as empty. */
const struct dirent *proc_next(DIR *directory, uint32_t *ret_number);

#endif
