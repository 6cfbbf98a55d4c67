/*
 * Processes as the kernel knows them. A FUSE request names a thread, and a claim names the process
 * with its start time, because process numbers are used again.
 *
 * Some of this runs for each acquire. So it allocates memory only for callers in a container.
 */
#ifndef FS_MOUNT_PROCESS_H
#define FS_MOUNT_PROCESS_H

#include "fs/proc/proc.h"
#include "fs/step/events.h"

/* Finds the process of the thread `tid`. Always writes `ret_process`. Its pid is 0, and the rest
 * unknown, if `tid` is 0, which means that the caller is outside the daemon's pid namespace
 * (success), and if the thread has ended (-ESRCH, or the error of /proc). */
int process_identify(uint32_t tid, struct process *ret_process);
/* Finds only the number of the process, and never waits for one that is in execve(2). */
int process_of_thread(uint32_t tid, uint32_t *ret_pid);

/* Threads of earlier requests, one for each number modulo the limit. All zeros at first. */
struct process_cache {
    struct process_known {
        uint32_t tid; /* 0: nobody */
        uint32_t pid;
        uint64_t start;
        int file;                 /* /proc/PID/comm */
        int pidfd;                /* -1 until the thread has made many requests */
        bool pidfd_tracks_thread; /* the pidfd refers to the thread, not just to its process */
        uint64_t check;           /* the last check that found the thread alive; 0: none */
        char comm[LIMIT_COMM_BYTES + 1];
        uint32_t same_names;                /* how often in a row `comm` was read */
        uint64_t read_ms;                   /* when it was read last */
        struct pid_namespace pid_namespace; /* pid 0: not looked up yet */
    } known[LIMIT_PROCESSES_KNOWN];
    struct namespace_known {
        uint64_t inode; /* of /proc/PID/ns/pid; 0: nothing is known */
        struct pid_namespace pid_namespace;
    } namespaces[LIMIT_NAMESPACES_KNOWN];
    uint64_t checks; /* calls of process_cache_check() */
};

/* The same as process_identify(). For a thread of an earlier request it takes a tenth of the time.
 * The name may be LIMIT_BUSY_NAME_MS old if the thread has made LIMIT_BUSY_REQUESTS requests under
 * that name. */
int process_cache_identify(struct process_cache *cache, uint32_t tid, uint64_t now_ms,
                           struct process *ret_process);
/* Checks with one system call that busy threads are still the same, so that
 * process_cache_identify() needs none for them until the next check. That is exact if their
 * requests were read before this call: a thread cannot end before its answer. At most
 * LIMIT_GROUP_REQUESTS. */
void process_cache_check(struct process_cache *cache, const uint32_t *tids, size_t count);
/* The same as process_of_thread(), without a system call if the last check has found the thread. */
void process_cache_pid(const struct process_cache *cache, uint32_t tid, uint32_t *ret_pid);
void process_cache_close(struct process_cache *cache);

/* Returns the inode of the process's pid namespace, or 0 if it is unknown. The kernel reuses the
 * inodes of namespaces that have ended. */
uint64_t process_namespace_inode(uint32_t pid);
/* The pid namespace of the process that process_cache_identify() has found for `tid`. */
struct pid_namespace process_cache_namespace(struct process_cache *cache, uint32_t tid,
                                             const struct process *process);

/* Writes the process `pid`, its parent, and so on, up to the first process of the namespace, or
 * `max` of them. Returns how many; 0 if there is no such process. */
size_t process_ancestors(uint32_t pid, struct process *ret_processes, size_t max);

/* Describes the caller of a request, and the process that it knows by `number` (0: none). Returns
 * false if the caller has ended, or if /proc hides one of the two. */
bool process_lineage(const struct node_request *request, uint32_t number,
                     struct lineage *ret_lineage);

/* Whether this process is running and not about to end. */
bool process_stays(uint32_t pid, uint64_t start);

/* What a thread is doing that has made the kernel read a file into its cache. */
enum process_call {
    PROCESS_CALL_OTHER,   /* a page fault, for example; or the daemon is not allowed to find out */
    PROCESS_CALL_SPLICES, /* sendfile(2), splice(2) or copy_file_range(2) */
    PROCESS_CALL_HIDDEN,  /* the kernel shows the call only once the thread sleeps */
};

enum process_call process_call_of(uint32_t tid);

/* Whether the thread has a pending signal that will end its process. False if that is unknown. */
bool process_is_being_killed(uint32_t tid);

/* Whether the first thread of a process runs, or waits for a processor or a disk. */
bool process_is_busy(uint32_t pid);

/* A process asks, as the user `asks_as`, for a signal to be sent to it later. Returns the user with
 * whose rights that signal is sent: root if `asks_as` is root, else the real user of the process,
 * which seteuid(2) does not change. */
uint32_t process_sender(uint32_t pid, uint32_t asks_as);

/* Whether the thread is exiting because of a signal. False if that is unknown. */
bool process_was_killed(uint32_t tid);

/* Sends a signal to this process. -ESRCH if it has ended, even if its number is in use again.
 * -EPERM, with a warning, if kill(2) would refuse it to the user `sender`: the process may have
 * executed a set-user-ID program. */
int process_signal(const struct process *process, int signal_number, uint32_t sender);

/* The id of the machine's present boot. With it, pid and start time are unique. */
int process_boot_id(uint8_t ret_boot_id[BOOT_ID_BYTES]);

#endif
