/*
 * Identifies and inspects the processes that send FUSE requests. A request carries only a thread
 * ID, whereas a claim records the PID together with the process's start time, because PIDs are
 * reused.
 *
 * Some of these functions run for every lock acquisition, so they allocate memory only for callers
 * in a container.
 */
#ifndef FS_IO_MOUNT_PROCESS_H
#define FS_IO_MOUNT_PROCESS_H

#include "fs/io/proc/proc.h"
#include "fs/node/events/events.h"

/* Finds the process to which thread `tid` belongs. A `tid` of 0 means that the caller is outside
 * the daemon's PID namespace, which is not an error. Returns 0, -ESRCH if the thread has exited, or
 * another error from /proc. If the process is unknown for any of these reasons, `ret_process` is
 * zeroed. */
int process_identify(uint32_t tid, struct process *ret_process);
/* Like process_identify(), but finds only the PID, and never blocks on a process that is in
 * execve(2). */
int process_of_thread(uint32_t tid, uint32_t *ret_pid);

/* Whether the daemon lacks the descriptors or the memory to identify any process, even itself. */
bool process_cannot_identify(void);

/* Whether the daemon can afford to keep a descriptor open for some process. Any user can cause
 * processes to be cached or watched, so half of RLIMIT_NOFILE is reserved for the log, peers and
 * reads of /proc. The kernel always assigns the lowest free descriptor, so the value of `file`
 * shows how many are in use. */
bool process_may_keep_open(int file);

/* A cache of the threads that sent earlier requests, indexed by thread ID modulo its size.
 * Initialize it to zeros. */
struct process_cache {
    struct process_known {
        uint32_t tid; /* 0 if this entry is unused */
        uint32_t pid;
        uint64_t start;
        int file;  /* open descriptor of /proc/PID/comm */
        int pidfd; /* for faster liveness checks; -1 until the thread has made many requests */
        bool pidfd_tracks_thread; /* the pidfd refers to the thread, not just to its process */
        uint64_t check;           /* value of `checks` when the thread was last seen alive, or 0 */
        char comm[LIMIT_COMM_BYTES + 1];
        uint32_t same_names; /* consecutive reads that returned the same `comm` */
        uint64_t read_ms;    /* when `comm` was last read */
        /* The real user that went with the effective user `uid` since then, or 0. */
        uint32_t uid, real_user;
        /* The process's PID namespace. `pid_namespace.pid` is 0 until the namespace has been looked
         * up. */
        struct pid_namespace pid_namespace;
    } known[LIMIT_PROCESSES_KNOWN];
    struct namespace_known {
        uint64_t inode; /* inode of /proc/PID/ns/pid; 0 if this entry is unused */
        struct pid_namespace pid_namespace;
    } namespaces[LIMIT_NAMESPACES_KNOWN];
    uint64_t checks; /* number of calls to process_cache_check() */
    /* The latest result of process_cache_ancestors(), and until when it may be used again. */
    struct process ancestors[LIMIT_ANCESTORS];
    size_t ancestors_count;
    uint64_t ancestors_until_ms;
};

/* Like process_identify(), but about ten times faster for a cached thread. Once a thread has sent
 * LIMIT_BUSY_REQUESTS requests under the same process name, the returned name may be up to
 * LIMIT_BUSY_NAME_MS old. */
int process_cache_identify(struct process_cache *cache, uint32_t tid, uint64_t now_ms,
                           struct process *ret_process);
/* Validates the cache entries of several threads with a single system call, by checking that the
 * threads are still alive. Only those of `tids` that send requests frequently are checked. Until
 * the next check, process_cache_identify() needs no system call for these threads. The result stays
 * correct for all requests that were read before this call, because a thread cannot exit before its
 * request is answered. `count` is at most LIMIT_GROUP_REQUESTS. */
void process_cache_check(struct process_cache *cache, const uint32_t *tids, size_t count);
/* Like process_of_thread(), but needs no system call if the last process_cache_check() verified the
 * thread. */
void process_cache_pid(const struct process_cache *cache, uint32_t tid, uint32_t *ret_pid);
void process_cache_close(struct process_cache *cache);

/* Returns the inode of the process's PID namespace, or 0 if it is unknown. The kernel reuses the
 * inodes of namespaces that have ended. */
uint64_t process_namespace_inode(uint32_t pid);
/* The PID namespace of the process that process_cache_identify() has found for `tid`. If it has
 * found none, this still recognizes a cached namespace, which needs no descriptor. */
struct pid_namespace process_cache_namespace(struct process_cache *cache, uint32_t tid,
                                             const struct process *process);

/* Stores the process `pid`, its parent, and so on up to PID 1, but at most `max` processes. Returns
 * their number, which is 0 if the process does not exist. */
size_t process_ancestors(uint32_t pid, struct process *ret_processes, size_t max);
/* Like process_ancestors(), but stores the processes in `cache->ancestors`. If `may_reuse` is set,
 * it keeps those of the last call, provided that they are of the same process, lead to PID 1, and
 * were read less than LIMIT_ANCESTORS_MS ago. An ancestor that has exited since then is still
 * listed. */
size_t process_cache_ancestors(struct process_cache *cache, const struct process *process,
                               bool may_reuse, uint64_t now_ms);

/* Describes the caller of a request, its relevant ancestors, and the process whose PID is
 * `needs->number` in the caller's namespace (0 for none). This is used to check the PID in a
 * lockfile. Returns false if the caller has exited, or if /proc hides either process. */
bool process_lineage(const struct node_request *request, const struct node_needs *needs,
                     struct lineage *ret_lineage);

/* Whether this process is running and not about to end. */
bool process_stays(uint32_t pid, uint64_t start);

/* What a thread was doing when it caused the kernel to read a file into the page cache. */
enum process_call {
    PROCESS_CALL_OTHER,   /* a page fault, for example; or the daemon is not allowed to find out */
    PROCESS_CALL_SPLICES, /* sendfile(2), splice(2) or copy_file_range(2) */
    /* Not known yet: /proc shows a thread's system call only while the thread sleeps. */
    PROCESS_CALL_HIDDEN,
};

enum process_call process_call_of(uint32_t tid);

/* Whether the thread has a pending signal that will end its process. False if that is unknown. */
bool process_is_being_killed(uint32_t tid);
/* Returns the real UID plus one of a thread whose effective UID is `uid`, or 0 if it is unknown.
 * Call process_cache_identify() first. For a busy caller, the result may be as old as its name. */
uint32_t process_cache_real_user(struct process_cache *cache, uint32_t tid, uint32_t uid);
/* Whether a tracer, such as the fencer, has attached to a thread. */
bool process_is_traced(uint32_t tid);

/* Whether the main thread of a process runs, or waits for a CPU or a disk. */
bool process_is_busy(uint32_t pid);

/* Returns the UID with whose permissions to send a signal that process `pid` has requested for
 * later. `asks_as` is the UID under which the process made the request. The result is root if
 * `asks_as` is root, and otherwise the process's real UID, which seteuid(2) does not change. */
uint32_t process_sender(uint32_t pid, uint32_t asks_as);

/* Whether the thread is exiting because of a signal. False if that is unknown. */
bool process_was_killed(uint32_t tid);

/* Sends a signal to a process. Returns -ESRCH if it has exited, even if its PID has been reused.
 * Returns -EPERM and logs a warning if the user `sender` would not be allowed to kill(2) it, for
 * example because it has executed a set-user-ID program. */
int process_signal(const struct process *process, int signal_number, uint32_t sender);

/* Reads the machine's boot ID. Together with it, a PID and start time identify a process across
 * reboots. */
int process_boot_id(uint8_t ret_boot_id[BOOT_ID_BYTES]);

#endif
