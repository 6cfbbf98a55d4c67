/*
 * The FUSE I/O layer, which connects the node to the kernel. It mounts the filesystem, reads
 * requests, converts them into events for node_step(), and sends the node's replies back. It deals
 * with the kernel's quirks (see README.md), and knows nothing about locks.
 *
 * For live restarts, it keeps its state in a checkpoint in the shared file, an in-memory file that
 * the next worker process inherits.
 */
#ifndef FS_IO_MOUNT_FUSE_IO_H
#define FS_IO_MOUNT_FUSE_IO_H

#include <uv.h>

#include "fs/node/node.h"
#include "shared_file.h"

struct fuse_io;

struct fuse_io_options {
    const char *mount_point;
    /* Other users may use the mount: needs root, or user_allow_other in fuse.conf. */
    bool allow_other;
    /* Start a flock blocker process, which prevents local flocks on directories. Set this only in
     * lockfsd, because the blocker is started by executing the same program. */
    bool has_blocker;
    bool blocker_needs_paths; /* the flock blocker is not root, so it must open directories by path
                               */
    /* Opening a directory fails if the flock blocker does not answer in this time. */
    uint32_t blocker_wait_ms;
    uint32_t requests_max; /* maximum number of requests in flight (node_limits.requests) */
    uint32_t handle_slots; /* size of the node's table of open files (node_handle_slots()) */
    /* NULL to create a new mount. For a live restart, `inherited` is the previous worker's shared
     * file, and `inherited_fd` is its /dev/fuse connection. The node must already have registered
     * its state with the checkpoint. */
    struct shared_file *inherited;
    int inherited_fd;
    uint32_t init_timeout_ms;        /* how long to wait for the kernel's first request */
    struct histogram *acquire_times; /* records the latency of grants; may be NULL */
};

/* Callbacks to the owner of the I/O layer. They run on the event loop, and are never nested. Any of
 * them may call fuse_io_unmount(). */
struct fuse_io_handler {
    /* Delivers an event. The owner fills in `now_ms`, `wall_ms` and `log_room`, calls node_step(),
     * and performs the resulting actions. */
    void (*event)(void *context, struct node_event *event);
    /* Called after all waiting requests have been delivered. The owner can now flush their log
     * entries to disk. */
    void (*turn_end)(void *context);
    /* Asks which facts about the calling process the node needs for a request, using
     * node_needs_of(). */
    struct node_needs (*needs)(void *context, const struct node_request *request);
    /* Appends a directory's path to `path`, using node_add_directory_path(). Called only if
     * `blocker_needs_paths` is set. */
    void (*add_path)(void *context, uint64_t inode, struct text *path);
    /* Called when somebody else has unmounted the filesystem, or the connection has broken. `error`
     * is a negative errno. Any further events only release resources. The owner must still call
     * fuse_io_unmount(). */
    void (*gone)(void *context, int error);
};

/* Mounts the filesystem and completes the FUSE handshake with the kernel. Requests are read from
 * the next iteration of the event loop on. Returns 0, or a negative errno with an explanation in
 * `message`. The error is -ENOSYS if this kernel would grant locks locally instead of asking
 * lockfs. */
int fuse_io_mount(struct fuse_io **ret_io, uv_loop_t *loop, const struct fuse_io_options *options,
                  const struct fuse_io_handler *handler, void *context, char *message,
                  size_t message_size);

/* The kernel's FUSE request timeout, which is fixed at mount time. If any request stays unanswered
 * for longer, the kernel aborts the connection, and this node loses all its claims. */
struct fuse_request_timeout {
    uint32_t s;         /* timeout in seconds; 0 if there is none */
    const char *sysctl; /* name of the sysctl that imposes the timeout */
};

struct fuse_request_timeout fuse_io_request_timeout(const struct fuse_io *io);

/* Call this at the end of an event loop iteration. If several waiting callers were answered in it,
 * this reads their next requests right away, so that those join the batch of log entries that is
 * about to be written. `io` may be NULL. */
void fuse_io_read_next_requests(struct fuse_io *io);

/* Returns how many requests have been read since fuse_io_mount(). */
uint64_t fuse_io_requests(const struct fuse_io *io);

/* Sends the node's reply to a request (NODE_ACTION_REPLY). May be called during any step of the
 * node. */
void fuse_io_reply(struct fuse_io *io, const struct node_reply *reply);

/* Makes the kernel drop its unused dentries and inodes (NODE_ACTION_TRIM). The work runs on libuv's
 * thread pool. */
void fuse_io_trim(struct fuse_io *io, uv_loop_t *loop);

/* fuse_io_clear_slot() zeroes a request slot if it is free and has been used since it was last
 * zeroed, and returns whether it did. `index` must be below fuse_io_slots_end(), which is 0 if `io`
 * is NULL. */
uint32_t fuse_io_slots_end(const struct fuse_io *io);
bool fuse_io_clear_slot(struct fuse_io *io, uint32_t index);

/* Has the announcer process trigger inotify events for a change (NODE_ACTION_ANNOUNCE). `io` may
 * be NULL. */
void fuse_io_announce(struct fuse_io *io, const struct announcement *announcement);

/* Asks the kernel to drop the unused dentries of one inode (NODE_ACTION_PRUNE). */
void fuse_io_prune(struct fuse_io *io, uint64_t inode);

/* Resubmits the requests that the node has deferred with ERESTART. Must not be called from within
 * node_step(). */
void fuse_io_retry_kept(struct fuse_io *io);

/* Wakes the processes that poll an open file whose lock was lost (NODE_ACTION_LOST). */
void fuse_io_lost(struct fuse_io *io, uint64_t handle);

/* Unmounts, even if files are open, and fails all unanswered requests with ECONNABORTED. Afterwards
 * `io` must not be used, and no more callbacks occur. If called from a callback, it takes effect
 * when the callback returns. The memory is freed in later iterations of the event loop. NULL is
 * allowed. */
void fuse_io_unmount(struct fuse_io *io);

/* Sends signal `number` to a process, with the permissions of the user `sender`
 * (NODE_ACTION_SIGNAL). `io` may be NULL. */
void fuse_io_signal(struct fuse_io *io, const struct process *process, int number, uint32_t sender);

/* Live restart, in which a new worker process continues this one's work (rule C18) */

/* Returns the descriptor of /dev/fuse. The mount stays alive as long as any process has it open. */
int fuse_io_fd(const struct fuse_io *io);

/* Enables live restarts: from now on, everything that the next worker needs is kept in `shared`.
 * Call this right after mounting, once the node has registered its state with the checkpoint.
 * Returns 0, or a negative errno, in which case the mount works without live restarts. The error is
 * -ENOSYS if the kernel does not reject duplicate replies as expected. */
int fuse_io_share(struct fuse_io *io, struct shared_file *shared);

/* Commits the checkpoint, and then sends the replies and signals that were held back. Call this
 * after each node_step(). Does nothing if there is no shared file or `io` is NULL. */
void fuse_io_commit(struct fuse_io *io);

/* Whether this program can load the checkpoint format in `options->inherited`. Does not modify the
 * file. */
bool fuse_io_can_take_over(const struct fuse_io_options *options);

/* Restores the previous worker's unanswered requests and sends its unsent replies, once the
 * checkpoint is loaded (NODE_ACTION_TOOK_OVER). Until this is called, fuse_io_unmount() leaves
 * the mount in place. */
void fuse_io_took_over(struct fuse_io *io);

/* Resumes service after a live restart: handles the requests that the previous worker read but did
 * not handle, and starts reading new requests. Call this after the node_step() that produced
 * NODE_ACTION_TOOK_OVER. */
void fuse_io_resume(struct fuse_io *io);

#endif
