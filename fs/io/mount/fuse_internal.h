/*
 * The internal state of the FUSE I/O layer, shared by the files fuse_*.c. Each file calls only the
 * files whose sections come after its own.
 *
 * A slot holds one kernel request until it is answered. A handle identifies an open file, and its
 * low 32 bits are a table index. The shared file is an in-memory file with a checkpoint from which
 * the next worker process continues after a live restart. The flock blocker is a helper process
 * that holds a blocking flock on every open directory, so that the kernel cannot grant one locally.
 */
#ifndef FS_IO_MOUNT_FUSE_INTERNAL_H
#define FS_IO_MOUNT_FUSE_INTERNAL_H

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>
#include <sys/uio.h>

#include "accounts.h"
#include "announcer.h"
#include "flock_blocker.h"
#include "fs/base/quota.h"
#include "fuse_io.h"
#include "process.h"
#include "submounts.h"

enum {
    /* The kernel splits longer reads and writes into requests of this size, and never sends more
     * than 256 pages at once. A write can be rejected as a whole only if it arrives as one
     * request. */
    FUSE_IO_WRITE_BYTES = LIMIT_FILE_BYTES,
    /* The oldest supported FUSE protocol is 7.31 (Linux 5.2). */
    FUSE_IO_PROTOCOL_MINOR = 31,
    /* Since protocol 7.35 (Linux 5.16), an empty FUSE_NOTIFY_STORE invalidates the kernel's cached
     * size of a file without changing it. */
    FUSE_IO_FORGETS_SIZE_MINOR = 35,
    /* At most this many of a caller's groups are considered. */
    FUSE_IO_GROUPS = 1024,
    /* The largest reply to READDIR. */
    FUSE_IO_DIRENTS_BYTES = 32 << 10,
    /* The size that a directory entry with the longest name takes in a reply to READDIR. */
    FUSE_IO_DIRENT_BYTES = 24 + LIMIT_NAME_BYTES + 7,
    /* Stands for an unknown mount ID. */
    FUSE_NO_MOUNT = -1,
};

static_assert((int)FUSE_IO_WRITE_BYTES > (int)LIMIT_CONTENT_BYTES, "EFBIG comes before any byte");
static_assert((int)FUSE_IO_DIRENTS_BYTES >= (int)LIMIT_DIRENTS * (int)FUSE_IO_DIRENT_BYTES,
              "what the node lists at once fits");

#define FUSE_NO_SLOT UINT32_MAX

enum fuse_slot_state {
    FUSE_SLOT_FREE = 0,
    FUSE_SLOT_ASKED,    /* passed to the node, which has not replied yet */
    FUSE_SLOT_ANSWERED, /* the answer is on its way to the kernel */
    FUSE_SLOT_REFUSED,  /* the reply could not be delivered; undo what it granted */
    /* Set aside for a retry, because the node deferred it or the caller's system call is not known
     * yet. */
    FUSE_SLOT_KEPT,
    FUSE_SLOT_BLOCKER, /* a successful OPENDIR that waits for the flock blocker */
};

/* A slot tracks one FUSE request from the time it is accepted until its reply has reached the
 * kernel. */
struct fuse_slot {
    fuse_req_t request;
    uint64_t unique;   /* the kernel's ID for the request */
    uint64_t asked_ns; /* arrival time by uv_hrtime(); 0 unless the request asks for a lock */
    uint64_t inode;
    uint64_t handle;
    uint32_t account;     /* the user whose quota the request is charged to */
    uint32_t tid;         /* the calling thread; 0: unknown */
    uint32_t size;        /* READ, READDIR, GETXATTR, LISTXATTR: the bytes that were asked for */
    uint32_t open_flags;  /* the open(2) flags of an OPENDIR */
    uint32_t next_due;    /* next slot in the queue that fuse_io__serve_due_slots() processes */
    uint8_t state;        /* enum fuse_slot_state */
    uint8_t op;           /* enum node_op */
    bool unlock;          /* the request releases a lock */
    bool exclusive;       /* a SETLK asks for a write lock */
    bool wait;            /* a SETLK may block */
    uint64_t owner;       /* lock owner of a SETLK */
    uint64_t range_start; /* start of a SETLK's byte range, or offset of a deferred READ */
    uint64_t range_end;
    uint64_t kept_ns; /* when the node deferred the request, by uv_hrtime() */
    uint32_t uid;
    uint32_t gid;
    bool interrupted; /* the caller got a signal, so the reply may be EINTR */
    bool due;
    /* Whether the reply grants an inode reference, a handle or a lock, which must be released again
     * if the reply cannot be delivered. */
    bool gives;
};

/* Whether the slot holds a request whose caller is still waiting for a reply. */
static inline bool fuse_io__is_unanswered(const struct fuse_slot *slot)
{
    return slot->state == FUSE_SLOT_ASKED || slot->state == FUSE_SLOT_KEPT ||
           slot->state == FUSE_SLOT_BLOCKER;
}

/* Per-handle state for notifications to the kernel. */
struct fuse_poller {
    uint64_t handle;
    uint64_t kernel_handle; /* the kernel's ID for waking processes that poll this file */
    uint64_t cached;        /* inode whose cached size and times must be invalidated; 0 if none */
};

/* The worker's connection to the flock blocker, and the directories that need a blocking flock. */
struct fuse_blocker {
    uint32_t timeout_ms; /* how long to wait for an answer from the flock blocker */
    bool is_enabled;
    bool needs_paths;
    uint64_t address; /* random part of the flock blocker's socket name; 0 if not chosen yet */
    /* Indexed by the low 32 bits of a handle. For an open directory that has or awaits a blocking
     * flock, this is its inode. For other handles it is 0. */
    uint64_t *directories;
    struct checkpoint_array *checkpointed;
    uint32_t directories_end;
    uint32_t open;         /* number of nonzero items in `directories` */
    uint32_t awaited;      /* number of OPENDIR requests that wait for the flock blocker */
    uv_pipe_t *connection; /* NULL if not connected */
    uv_timer_t timer;
    struct blocker_message received;
    pid_t child; /* the flock blocker that this worker has started and not yet reaped */
    uint32_t stalled_ms;
    uint32_t breaks; /* how often the connection has broken since the last answer */
    int last_error;  /* errno of the last attempt to take a blocking flock; 0 on success */
};

/* A group of requests that were waiting at the same time. All of them are read before the first is
 * handled, so that one system call can check all their callers, and the node's code stays in the
 * CPU cache. */
struct fuse_group {
    struct fuse_buf requests[LIMIT_GROUP_REQUESTS];
    uint32_t callers[LIMIT_GROUP_REQUESTS];
    unsigned count;
    unsigned handled;
};

struct fuse_io {
    const struct fuse_io_handler *handler;
    void *context;

    struct fuse_session *session;
    struct fuse_buf buffer; /* the request that was read last */
    void *own_buffer;       /* the memory of `buffer` while there is no shared file */
    struct process_cache processes;
    uint32_t shortages; /* proc_shortages() before the current request */
    struct accounts accounts;
    struct submounts submounts;
    struct announcer announcer;
    gid_t groups[FUSE_IO_GROUPS];
    struct lineage lineage;
    char *mount_point; /* resolved path, without symlinks */
    char source[32];   /* the mount's source name in /proc/self/mountinfo */
    uint64_t device;   /* device number of the mount; 0 if unknown */
    int mount_id;      /* ID in the mount table, or FUSE_NO_MOUNT */
    bool mounted;

    bool init_seen;    /* the kernel's FUSE_INIT has been processed */
    bool init_refused; /* the kernel lacks a feature that lockfs needs */
    uint64_t offered;  /* the feature flags that the kernel offered in FUSE_INIT */
    /* Whether to let the kernel cache the names of frequently opened files that nobody has locked.
     * This needs a kernel that can invalidate just the size and times of a file. */
    bool caches_names;
    struct fuse_request_timeout request_timeout;

    uv_poll_t readable;
    struct fuse_group group;
    /* Handles the remaining requests of `group` in the next event loop iteration, if time ran out
     * in this iteration. */
    uv_idle_t continuing;
    uv_idle_t giving_back;
    /* Callback of `giving_back`. It serves the queued slots after a reply has failed to reach the
     * kernel, so that whatever the reply granted is released. */
    uv_idle_cb on_giving_back;
    uv_timer_t rechecking;
    int handles_open;
    bool working;        /* currently handling kernel requests or queued slots */
    bool in_step;        /* currently inside `handler->event` */
    bool unmount_wanted; /* unmount as soon as `working` becomes false */
    uint64_t requests_read;
    /* libfuse may be keeping up to this many interrupts of requests that were already answered. */
    uint32_t late_interrupts;
    uint32_t late_replies; /* replies sent in this loop iteration to requests that had to wait */
    struct histogram *acquire_times;

    struct fuse_slot *slots;
    uint32_t slots_max;
    uint32_t slots_used;
    uint32_t slots_touched; /* slots from here on were never used, and take no memory yet */
    /* The last slot visited by the periodic scan for interrupted and deferred requests. The next
     * scan continues after it. */
    uint32_t rechecked;
    uint32_t
        *free_slots; /* a stack of the `slots_touched - slots_used` slots that are free again */
    uint32_t due_head;
    uint32_t due_tail;
    struct quota requests; /* how many slots each user occupies */

    struct fuse_poller *pollers; /* indexed by the low 32 bits of the handle */
    uint32_t handle_slots;
    struct fuse_blocker blocker;

    /* fuse_live_restart.c */
    struct shared_file *shared; /* NULL if live restarts are not possible */
    struct checkpoint_array *slots_checkpointed;
    struct checkpoint_array *pollers_checkpointed;
    uint64_t requests_handled;
    uint32_t group_requests; /* number of requests read so far in the current group */
    size_t group_words;      /* size of those requests in the shared file, in 8-byte words */
    uint64_t outputs;
    struct fuse_slot *reviving;
    bool holds_output;
    bool in_group;   /* some handled requests are not committed to the checkpoint yet */
    bool catches_up; /* a live restart is in progress, and the checkpoint is not loaded yet */

    char dirents[FUSE_IO_DIRENTS_BYTES];
};

/* fuse_ops.c */

extern const struct fuse_lowlevel_ops fuse_io__ops;

/* fuse_init.c */

void fuse_io__init(void *userdata, struct fuse_conn_info *conn);
/* Answers the FUSE_INIT in `buffer`. Returns 0 or a negative errno. */
int fuse_io__answer_init(struct fuse_io *io);
/* After a live restart, replays the saved FUSE_INIT to libfuse, and restores the settings that the
 * first worker negotiated with the kernel. Returns 0 or a negative errno. */
int fuse_io__repeat_init(struct fuse_io *io);

/* fuse_requests.c */

/* Passes an event to the node by calling `io->handler->event`. */
void fuse_io__deliver(struct fuse_io *io, struct node_event *event);

/* Allocates a slot for the request and passes it to the node. `size` is the size of the caller's
 * buffer, for operations that return data. */
void fuse_io__submit(struct fuse_io *io, fuse_req_t request, struct node_event *event, size_t size);

/* Like fuse_io__submit(), for a READ that fills the page cache. The READ fails with EINVAL if the
 * caller could later get stale data from that cache. */
void fuse_io__submit_cached_read(struct fuse_io *io, fuse_req_t request, struct node_event *event);
/* Looks up the facts about the caller that `needs` asks for, and adds them to the request. For
 * ancestors or the PID namespace, `asked->process` must already be filled in. */
void fuse_io__add_facts(fuse_req_t request, struct node_request *asked,
                        const struct node_needs *needs);

/* Remembers how to wake processes that poll `handle`, replacing any earlier poll handle. NULL
 * clears it. Takes ownership of `pollhandle`. */
void fuse_io__set_poller(struct fuse_io *io, uint64_t handle, struct fuse_pollhandle *pollhandle);

/* If the file was opened under a name that the kernel caches, invalidates its cached size and
 * times, so that stat(2) asks the daemon again. Called for requests on `handle`, because the first
 * of them shows that open(2) is complete. */
void fuse_io__forget_size(struct fuse_io *io, uint64_t handle);

/* Whether `handle` is within the range of valid handles. */
static inline bool fuse_io__is_handle(const struct fuse_io *io, uint64_t handle)
{
    return (uint32_t)handle != 0 && (uint32_t)handle <= io->handle_slots;
}

/* Processes the queued slots: reports interrupts to the node, retries deferred requests, and undoes
 * grants whose reply could not be delivered. */
void fuse_io__serve_due_slots(struct fuse_io *io);
/* An idle callback that runs fuse_io__serve_due_slots() for slots that were queued from outside
 * this layer's own callbacks. */
void fuse_io__on_giving_back(uv_idle_t *giving_back);
/* Schedules another check of interrupted and deferred requests, at most `ms` from now. */
void fuse_io__recheck_in(struct fuse_io *io, uint64_t ms);

/* fuse_unmount.c */

/* Does the work of fuse_io_unmount(). No callback of this layer may be running. */
void fuse_io__unmount_now(struct fuse_io *io);
void fuse_io__close_session(struct fuse_io *io);
void fuse_io__deallocate(struct fuse_io *io);

/* fuse_blocker.c */

void fuse_io__begin_blocker(struct fuse_io *io, uv_loop_t *loop);
/* Reconnects to the flock blocker after a live restart. Call this before handling the first
 * request. */
void fuse_io__resume_blocker(struct fuse_io *io);
/* Disconnects from the flock blocker, which keeps its locks for as long as they are needed.
 * `on_closed` is called once, for the timer's libuv handle. */
void fuse_io__end_blocker(struct fuse_io *io, uv_close_cb on_closed);
/* Asks the flock blocker to lock a directory that the node has opened as `handle`, and answers the
 * OPENDIR once it has done so. */
void fuse_io__block_flock(struct fuse_io *io, struct fuse_slot *slot, uint64_t handle);
void fuse_io__unblock_flock(struct fuse_io *io, uint64_t handle);
/* Decides whether a directory may be opened even though no blocking flock could be taken on it.
 * `why` is the errno of that failure, and is logged. Returns 0 if the open `flags` suggest that the
 * caller will not flock the directory, and otherwise the errno with which the OPENDIR must fail. */
int fuse_io__refuse_unblocked(struct fuse_io *io, int why, uint32_t flags, uint32_t tid);

/* fuse_reply.c */

/* Converts the node's negative error into the positive errno for the caller. For fcntl(2), ENOLCK
 * becomes ETIMEDOUT, because some programs, such as apt, take ENOLCK to mean that the filesystem
 * has no locks, and continue without one. */
int fuse_io__errno(enum node_op op, int error);

/* Sends the node's reply to the kernel, and frees libfuse's request object. The slot may already
 * have been freed when this returns. */
void fuse_io__send(struct fuse_io *io, struct fuse_slot *slot, const struct node_reply *reply);
/* Replies to the current request (`io->buffer`) with just a status, which is 0 or a positive errno.
 * Use this for requests that were not given a slot. */
void fuse_io__send_status(fuse_req_t request, int error);
/* Replies with success and file handle 0 to the current request (`io->buffer`), which is an OPENDIR
 * that was not given a slot. */
void fuse_io__send_no_handle(fuse_req_t request);
/* Sends a notification. `code` is an enum fuse_notify_code. */
void fuse_io__notify(struct fuse_io *io, int code, void *notice, size_t len);

/* fuse_live_restart.c */

/* Makes libfuse create a request object without involving the kernel, and stores it in
 * `slot->request`, which stays unchanged if libfuse refuses. The caller must end the request. */
void fuse_io__make_request(struct fuse_io *io, struct fuse_slot *slot);
void fuse_io__checkpoint(struct fuse_io *io, struct checkpoint *checkpoint);
void fuse_io__use_shared(struct fuse_io *io, struct shared_file *shared);
/* Sends the replies that were held back, and stops using the shared file. From now on replies go
 * straight to the kernel, and no live restart is possible. */
void fuse_io__end_sharing(struct fuse_io *io);
/* Starts a new group of requests at the beginning of the shared file's request buffer. All earlier
 * requests must be committed. */
void fuse_io__begin_group(struct fuse_io *io);
/* Reads the next request from `fd` directly into the shared file. Returns what read(2) returns. */
ssize_t fuse_io__read_shared(struct fuse_io *io, int fd);
/* Whether one more request may be read before the next checkpoint commit. */
bool fuse_io__group_has_room(const struct fuse_io *io);
/* Writes a reply or notification to the kernel, and then calls fuse_io__answered() unless `slot` is
 * FUSE_NO_SLOT. If there is a shared file, the write and the call are postponed until the next
 * checkpoint commit. */
void fuse_io__write(struct fuse_io *io, const struct iovec *parts, int count, uint32_t slot);
/* After a live restart, finds the next request that the previous worker read but did not handle,
 * and points `buffer` at it. Returns false if none is left. */
bool fuse_io__find_unhandled(struct fuse_io *io);

/* fuse_slots.c */

/* Changes a slot's state, and asserts that the transition is allowed. */
void fuse_io__set_state(struct fuse_slot *slot, enum fuse_slot_state state);
/* Allocates a slot and charges it to `account`. Returns NULL if all slots are in use. */
struct fuse_slot *fuse_io__take_slot(struct fuse_io *io, uint32_t account);
void fuse_io__free_slot(struct fuse_io *io, struct fuse_slot *slot);
/* Queues a slot for fuse_io__serve_due_slots(), unless it is queued already. */
void fuse_io__queue_slot(struct fuse_io *io, struct fuse_slot *slot);
/* Finishes a request after its reply has been written. `arrived` says whether the kernel accepted
 * the reply. Frees the slot, or queues it if an undelivered grant must be undone. */
void fuse_io__answered(struct fuse_io *io, struct fuse_slot *slot, bool arrived);
void fuse_io__on_interrupt(fuse_req_t request, void *data);

#endif
