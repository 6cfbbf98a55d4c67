/* What the files fuse_*.c share. Each uses only those that are listed after it. */
#ifndef FS_MOUNT_FUSE_INTERNAL_H
#define FS_MOUNT_FUSE_INTERNAL_H

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>
#include <sys/uio.h>

#include "accounts.h"
#include "announcer.h"
#include "fs/base/quota.h"
#include "fuse_edge.h"
#include "gatekeeper.h"
#include "process.h"
#include "submounts.h"

enum {
    /* The kernel divides longer writes and reads into pieces of this size. It sends no more than
     * 256 pages at once. Only a write that arrives in one piece can be refused as a whole. */
    FUSE_EDGE_WRITE_BYTES = LIMIT_FILE_BYTES,
    /* The oldest protocol that is served, 7.31 (Linux 5.2). */
    FUSE_EDGE_PROTOCOL_MINOR = 31,
    /* From 7.35 on (Linux 5.16), a FUSE_NOTIFY_STORE of no bytes leaves a file's size as it is and
     * makes the kernel ask for it again. */
    FUSE_EDGE_FORGETS_SIZE_MINOR = 35,
    /* At most this many of a caller's groups are considered. */
    FUSE_EDGE_GROUPS = 1024,
    /* The largest reply to READDIR. */
    FUSE_EDGE_DIRENTS_BYTES = 32 << 10,
    /* The size of a directory entry with the longest name in such a reply. */
    FUSE_EDGE_DIRENT_BYTES = 24 + LIMIT_NAME_BYTES + 7,
    /* The id of a mount that is unknown. */
    FUSE_NO_MOUNT = -1,
};

static_assert((int)FUSE_EDGE_WRITE_BYTES > (int)LIMIT_CONTENT_BYTES, "EFBIG comes before any byte");
static_assert((int)FUSE_EDGE_DIRENTS_BYTES >= (int)LIMIT_DIRENTS * (int)FUSE_EDGE_DIRENT_BYTES,
              "what the node lists at once fits");

#define FUSE_NO_SLOT UINT32_MAX

enum fuse_slot_state {
    FUSE_SLOT_FREE = 0,
    FUSE_SLOT_ASKED,    /* the node owes an answer */
    FUSE_SLOT_ANSWERED, /* the answer is on its way to the kernel */
    FUSE_SLOT_REFUSED,  /* the reply reached nobody, so its grant must be undone */
    FUSE_SLOT_KEPT,     /* facts about it are missing, or the node has deferred it */
    FUSE_SLOT_GATED,    /* an OPENDIR that the node has granted, and whose gate is not shut yet */
};

/* A request from its admission until its reply has reached the kernel. */
struct fuse_slot {
    fuse_req_t request;
    uint64_t unique;   /* the kernel's number for it */
    uint64_t asked_ns; /* by uv_hrtime(); 0: it does not ask for a claim */
    uint64_t inode;
    uint64_t handle;
    uint32_t account;     /* whose quota it is charged to */
    uint32_t tid;         /* the calling thread; 0: unknown */
    uint32_t size;        /* READ, READDIR, GETXATTR, LISTXATTR: the bytes that were asked for */
    uint32_t open_flags;  /* OPENDIR */
    uint32_t next;        /* link in the free list */
    uint32_t next_due;    /* link in the queue of slots that have an event due */
    uint8_t state;        /* enum fuse_slot_state */
    uint8_t op;           /* enum node_op */
    bool unlock;          /* FLOCK, SETLK */
    bool exclusive;       /* SETLK */
    bool wait;            /* SETLK */
    uint64_t owner;       /* SETLK; and its range */
    uint64_t range_start; /* of a kept READ, too */
    uint64_t range_end;
    uint64_t kept_ns; /* when the node deferred it, by uv_hrtime() */
    uint32_t uid;
    uint32_t gid;
    bool interrupted; /* the reply may be EINTR */
    bool due;
    bool gives; /* the answer gives something that must be given back if it reaches nobody */
};

/* Whether the caller of a slot waits for an answer. */
static inline bool fuse_edge__is_unanswered(const struct fuse_slot *slot)
{
    return slot->state == FUSE_SLOT_ASKED || slot->state == FUSE_SLOT_KEPT ||
           slot->state == FUSE_SLOT_GATED;
}

/* The kernel's poll of a handle. */
struct fuse_poller {
    uint64_t handle;
    uint64_t kernel_handle; /* by which the pollers are woken */
    uint64_t cached;        /* an inode of which the kernel should forget size and times; 0: none */
};

struct fuse_gates {
    uint32_t timeout_ms; /* fuse_edge_options.gate_timeout_ms */
    bool are_possible;
    bool need_paths;
    uint64_t device;  /* of the mount; 0: unknown */
    uint64_t address; /* in the name of the gatekeeper's socket; 0: none yet */
    /* By the low half of a handle: the inode of the open directory that has a gate or waits for it.
     * 0: the handle is no such directory. */
    uint64_t *directories;
    struct mirror_array *mirrored;
    uint32_t directories_end;
    uint32_t open;         /* directories */
    uint32_t awaited;      /* slots in the state GATED */
    uv_pipe_t *connection; /* NULL: none */
    uv_timer_t timer;
    struct gate_message received;
    pid_t child; /* the gatekeeper that this server has started and not reaped */
    uint32_t silent_ms;
    uint32_t breaks; /* of the connection, since the last answer */
    int last_error;  /* why the last gate could not be shut; 0: it was shut */
};

/* Requests that were waiting together. All are read before the first is handled, so that one system
 * call checks all their callers, and the node's code stays in the processor's cache. */
struct fuse_group {
    struct fuse_buf requests[LIMIT_GROUP_REQUESTS];
    uint32_t callers[LIMIT_GROUP_REQUESTS];
    unsigned count;
    unsigned handled;
};

struct fuse_edge {
    const struct fuse_edge_handler *handler;
    void *context;

    struct fuse_session *session;
    struct fuse_buf buffer; /* the request that was read last */
    void *own_buffer;       /* the memory of `buffer` while there is no shared file */
    struct process_cache processes;
    struct accounts accounts;
    struct submounts submounts;
    struct announcer announcer;
    gid_t groups[FUSE_EDGE_GROUPS];
    struct process ancestors[LIMIT_ANCESTORS];
    struct lineage lineage;
    char *mount_point; /* its real path */
    char source[32];   /* what mountinfo names it by */
    int mount_id;      /* or FUSE_NO_MOUNT */
    bool mounted;

    bool init_seen;    /* the kernel's offer was read */
    bool init_refused; /* the offer lacks something that lockfs needs */
    uint64_t offered;  /* the kernel's flags */
    bool caches_names; /* the kernel may cache free names, because it can be told to forget a file's
                          size */
    struct fuse_request_timeout request_timeout;

    uv_poll_t readable;
    struct fuse_group group;
    uv_idle_t continuing; /* active while a part of `group` waits for the next turn */
    uv_idle_t giving_back;
    uv_idle_cb on_giving_back; /* libuv asks for it at each start of `giving_back` */
    uv_timer_t rechecking;
    int handles_open;
    bool working;        /* in the descriptor's callback, or in that of the queue */
    bool in_step;        /* in the handler's `event` */
    bool unmount_wanted; /* as soon as `working` ends */
    uint64_t requests_read;
    uint32_t late_replies; /* in this turn, to requests that had to wait */
    uint32_t rechecked;    /* the slot whose caller was checked last */
    struct histogram *acquire_times;

    struct fuse_slot *slots;
    uint32_t slots_max;
    uint32_t slots_used;
    uint32_t slots_touched; /* slots from here on were never used, and take no memory yet */
    uint32_t slots_free;    /* head of a list, UINT32_MAX: empty */
    uint32_t due_head;
    uint32_t due_tail;
    struct quota requests; /* the slots of each user */

    struct fuse_poller *pollers; /* by the low half of the handle */
    uint32_t handle_slots;
    struct fuse_gates gates;

    /* fuse_takeover.c */
    struct shared_file *shared; /* NULL: no other server will take over */
    struct mirror_array *slots_mirrored;
    struct mirror_array *pollers_mirrored;
    uint64_t requests_handled;
    uint32_t group_requests; /* the requests of this group that were read */
    size_t group_words;      /* their size in the shared file */
    uint64_t outputs;
    struct fuse_slot *reviving;
    bool holds_output;
    bool in_group;   /* requests were handled that are not committed yet */
    bool catches_up; /* the mirror is not loaded yet */

    char dirents[FUSE_EDGE_DIRENTS_BYTES];
};

/* fuse_ops.c */

extern const struct fuse_lowlevel_ops fuse_edge__ops;

/* fuse_init.c */

void fuse_edge__init(void *userdata, struct fuse_conn_info *conn);
/* Answers the FUSE_INIT in `buffer`. Returns 0 or a negative errno. */
int fuse_edge__answer_init(struct fuse_edge *edge);
/* Tells libfuse and the edge what the first server has agreed on with the kernel. Returns 0 or a
 * negative errno. */
int fuse_edge__repeat_init(struct fuse_edge *edge);

/* fuse_requests.c */

/* Passes an event to the owner. */
void fuse_edge__deliver(struct fuse_edge *edge, struct node_event *event);

/* Gives the request a slot and passes it to the owner. `size`: the room that the caller has for an
 * answer, if that matters. */
void fuse_edge__submit(struct fuse_edge *edge, fuse_req_t request, struct node_event *event,
                       size_t size);

/* Like fuse_edge__submit(), for a READ into the kernel's cache. The READ fails with EINVAL if the
 * caller would find old contents there next time. */
void fuse_edge__submit_cached_read(struct fuse_edge *edge, fuse_req_t request,
                                   struct node_event *event);
/* Adds the facts that the node needs to a request. If these are ancestors or a namespace, its
 * process must have been identified. */
void fuse_edge__add_facts(fuse_req_t request, struct node_request *asked,
                          const struct node_needs *needs);

/* Keeps the poll handle (NULL: none) in place of the handle's earlier one. */
void fuse_edge__set_poller(struct fuse_edge *edge, uint64_t handle,
                           struct fuse_pollhandle *pollhandle);

/* Makes the kernel ask again for the size and times of a file that was opened under a cached name.
 * This happens at the first request through the handle, when open(2) is complete. */
void fuse_edge__forget_size(struct fuse_edge *edge, uint64_t handle);

/* A handle that the kernel has, or may be given. */
static inline bool fuse_edge__is_handle(const struct fuse_edge *edge, uint64_t handle)
{
    return (uint32_t)handle != 0 && (uint32_t)handle <= edge->handle_slots;
}

/* Delivers the events that are due for queued slots. */
void fuse_edge__serve_due_slots(struct fuse_edge *edge);
/* Calls fuse_edge__serve_due_slots() in a turn of its own, for slots that were queued outside the
 * edge's callbacks. */
void fuse_edge__on_giving_back(uv_idle_t *giving_back);
/* Checks the callers of interrupted and kept requests again, in `ms` at the latest. */
void fuse_edge__recheck_in(struct fuse_edge *edge, uint64_t ms);

/* fuse_unmount.c */

/* fuse_edge_unmount(), when no callback of the edge is running. */
void fuse_edge__unmount_now(struct fuse_edge *edge);
void fuse_edge__close_session(struct fuse_edge *edge);
void fuse_edge__deallocate(struct fuse_edge *edge);

/* fuse_gates.c */

void fuse_edge__begin_gates(struct fuse_edge *edge, uv_loop_t *loop);
/* After a takeover, before the first request is handled. */
void fuse_edge__resume_gates(struct fuse_edge *edge);
/* The gates stay shut for as long as they are needed. `on_closed` is called for one handle. */
void fuse_edge__end_gates(struct fuse_edge *edge, uv_close_cb on_closed);
/* Answers an OPENDIR, for which the node has given `handle`, once the directory's gate is shut. */
void fuse_edge__shut_gate(struct fuse_edge *edge, struct fuse_slot *slot, uint64_t handle);
void fuse_edge__release_gate(struct fuse_edge *edge, uint64_t handle);
/* Reports that there is no gate, because of the errno `why`. Returns the errno for a thread that
 * opens a directory with `flags`, or 0 if it is unlikely to flock it. */
int fuse_edge__refusal_without_gate(struct fuse_edge *edge, int why, uint32_t flags, uint32_t tid);

/* fuse_reply.c */

/* The errno that the caller is told. For fcntl(2), ENOLCK becomes ETIMEDOUT: some programs, such as
 * apt, take ENOLCK for a filesystem without locks and go on without one. */
int fuse_edge__errno(enum node_op op, int error);

/* Sends the answer and ends the request. The slot may be free afterwards. */
void fuse_edge__send(struct fuse_edge *edge, struct fuse_slot *slot,
                     const struct node_reply *reply);
/* Answers the request in `buffer`, which has no slot, with 0 or a positive errno. */
void fuse_edge__send_status(fuse_req_t request, int error);
/* Answers the OPENDIR in `buffer`, which has no slot, with the handle 0. */
void fuse_edge__send_no_handle(fuse_req_t request);
/* Sends a notification. `code` is an enum fuse_notify_code. */
void fuse_edge__notify(struct fuse_edge *edge, int code, void *notice, size_t len);

/* fuse_takeover.c */

void fuse_edge__mirror(struct fuse_edge *edge, struct mirror *mirror);
void fuse_edge__use_shared(struct fuse_edge *edge, struct shared_file *shared);
/* Sends what is held. From now on replies go straight to the kernel, and nobody can take over. */
void fuse_edge__end_sharing(struct fuse_edge *edge);
/* The next request is read to the beginning of the shared file. All earlier ones are committed. */
void fuse_edge__begin_group(struct fuse_edge *edge);
/* As read(2), into the shared file. */
ssize_t fuse_edge__read_shared(struct fuse_edge *edge, int fd);
/* Whether one more request may be read before the next commit. */
bool fuse_edge__group_has_room(const struct fuse_edge *edge);
/* Writes to the kernel, and then calls fuse_edge__answered() unless `slot` is FUSE_NO_SLOT. With a
 * shared file, both wait for the next commit. */
void fuse_edge__write(struct fuse_edge *edge, const struct iovec *parts, int count, uint32_t slot);
/* Whether `buffer` has a request that the last server has read, and that is still to be handled. */
bool fuse_edge__find_unhandled(struct fuse_edge *edge);

/* fuse_slots.c */

/* Asserts that the transition is allowed. */
void fuse_edge__set_state(struct fuse_slot *slot, enum fuse_slot_state state);
/* Returns NULL if all slots are in use. */
struct fuse_slot *fuse_edge__take_slot(struct fuse_edge *edge, uint32_t account);
void fuse_edge__free_slot(struct fuse_edge *edge, struct fuse_slot *slot);
/* Queues a slot for fuse_edge__serve_due_slots(), unless it is queued already. */
void fuse_edge__queue_slot(struct fuse_edge *edge, struct fuse_slot *slot);
/* The answer of a slot was written to the kernel. `arrived`: the kernel has accepted the answer. */
void fuse_edge__answered(struct fuse_edge *edge, struct fuse_slot *slot, bool arrived);
void fuse_edge__on_interrupt(fuse_req_t request, void *data);

#endif
