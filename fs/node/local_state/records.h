/*
 * The local state that a node keeps beside the replicated lock table: open files, unanswered
 * requests, and their indexes.
 *
 * The lock table says what the cluster has granted. These records say what has been reported to the
 * *callers*, the programs that use this node's mount.
 *
 * - A *claim* is one holder's hold on a lock, and its *token* identifies it. It is acquired with
 *   flock, with fcntl, or by creating a file in a lock directory (an *O_EXCL claim*).
 * - A claim is *reported* from the successful reply to its request until the caller releases or
 *   loses it.
 * - A command is *in flight* from its proposal until this node applies it. Its *seq* is its
 *   sequence number in the node's session.
 * - A *fence* is the record from which the fencer process pauses or kills a holder's process tree.
 * - Records are stored in slabs and refer to each other by *slot*, where 0 means none.
 */
#ifndef FS_NODE_LOCAL_STATE_RECORDS_H
#define FS_NODE_LOCAL_STATE_RECORDS_H

#include <string.h>

#include "event_ring.h"
#include "fs/base/recent.h"
#include "fs/base/text.h"
#include "fs/lockfs.h"
#include "fs/node/fencing/fencing.h"
#include "fs/state/files/inodes.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/state/jobs/jobs.h"
#include "fs/state/locks/manual_claims.h"
#include "fs/state/saving/backup.h"
#include "fs/wire/format.h"
#include "tree.h"

/* A handle number consists of a slot and a generation, which tells successive uses of the slot
 * apart. This is the largest generation, after which the count wraps to 0. The count starts just
 * below this limit, so that tests exercise the wraparound. */
#define NODE_GENERATIONS INT32_MAX

enum handle_type {
    HANDLE_FILE = 1, /* a file through which claims can be acquired */
    HANDLE_CONTROL,
    HANDLE_DIRECTORY,
};

/* The life cycle of an open file's handle. open_files.c asserts the transitions. */
enum handle_state {
    HANDLE_FREE = 0,
    HANDLE_OPEN, /* a caller has the file open, or waits for the reply to its CREATE */
    /* The file was closed, or its open failed. The handle is kept until its commands are applied
     * and no claim or waiter in the lock table refers to it. */
    HANDLE_CLOSED,
};

/* Whether a claim was taken away from an open handle. In every state but the first, requests
 * through the handle fail with ESTALE until it is closed. */
enum claims_state {
    CLAIMS_INTACT = 0, /* no claim was taken away; the handle may hold none */
    CLAIMS_UNLINKED,   /* the holder itself unlinked its O_EXCL claim, which is not a loss */
    CLAIMS_LOST,
};

/* The properties of a handle that determine in which indexes claims_by_process.c lists it. */
struct handle_role {
    /* A copy of the handle's `token`; 0 unless it holds a claim or handle_is_stale() is true. */
    uint64_t token;
    bool holds;
    bool lost;
};

/* The two processes that count as holders of a handle's claims: the one that opened the file, and
 * the one that last locked it. */
enum handle_user { USER_OPENER, USER_LOCKER, HANDLE_USERS };

#define PROMISED_TO_MANY UINT32_MAX

/* HANDLE_CONTROL: an open control file, such as `holders`. */
struct handle_control {
    enum control file; /* which control file is open; also set for the directory .lockfs */
    uint32_t reader;   /* the slot of the file's read state in `readers` */
};

/* HANDLE_DIRECTORY: the state of a listing by readdir(3). */
struct handle_listing {
    /* Entries with this id or a higher one were created after the listing began. */
    uint64_t end;
    /* The upper bits of the entry ids in the last READDIR reply. They do not fit into a 32-bit
     * directory offset, so they are kept here for the next READDIR
     * (fs/node/operations/dirent_offsets.c). */
    uint64_t era;
};

/* HANDLE_FILE: the claim that open(2) with O_CREAT | O_EXCL has acquired. */
struct handle_create {
    uint64_t token;      /* the token of the reported O_EXCL claim, or 0 */
    uint32_t fence;      /* the row of the claim's fence; 0: none */
    bool was_granted;    /* an O_EXCL claim was reported, though it may have ended since */
    uint64_t granted_ms; /* when the O_EXCL claim was reported to the caller */
    /* The mtime that utimens(2) has set on the file of the O_EXCL claim, or 0. */
    int64_t mtime_ns;
    /* The thread that called open(2), and when it did. `thread` is 0 if these are unknown. */
    uint32_t thread;
    struct fork_moment moment;
};

/* HANDLE_FILE: the claim acquired by flock(2), and the commands in flight that may change it. */
struct handle_flock {
    uint64_t token;           /* the token of the reported flock claim, or 0 */
    uint32_t fence;           /* the row of the claim's fence; 0: none */
    uint32_t unlocks_pending; /* how many flock UNLOCK commands of this handle are in flight */
    /* The seq of the last command that unlocks or upgrades the flock claim, or 0. */
    uint64_t unlock_seq;
    /* The seq of the last command that requests a shared flock claim, or 0. */
    uint64_t shared_seq;
    /* The seq of the first command in flight that is certain to release the flock claim: an UNLOCK,
     * or the upgrade of a shared claim. It has no meaning once that command is applied. */
    uint64_t give_back_seq;
};

/* HANDLE_FILE: the byte-range claims acquired by fcntl(2). */
struct handle_fcntl {
    struct list records; /* the reported fcntl claims, as struct fcntl_record */
    uint64_t flushed_by; /* the fcntl owner that last closed a descriptor of this open file */
    /* An fcntl owner that used this handle to lock bytes which it already held through another
     * handle, or 0. */
    uint64_t shares_with;
};

/* HANDLE_FILE: what the caller has chosen by ioctl(2) for the claims that it will request. */
struct handle_options {
    uint32_t label;  /* the slot of its LOCKFS_IOC_LABEL texts in `labels`, or 0 */
    uint32_t ttl_ms; /* the TTL for future claims (LOCKFS_IOC_TTL); 0 selects the default */
    /* Hints for the deadlock detector, which LOCKFS_NESTING_DECLARE sets and which are copied into
     * the ACQUIRE commands for flock. `outer_token` identifies a claim whose holder is waiting for
     * this request, as an outer `lockfs run` waits for a nested one, or is 0. `yields` means that
     * the caller gives up its own claims if it has to wait for long. */
    uint64_t outer_token;
    bool yields;
    /* The caller is a standby that expects to wait for a long time, so reports of long waits omit
     * it (LOCKFS_IOC_STANDBY). */
    bool is_standby;
};

/* HANDLE_FILE: the run of a --once-per job that is in progress under the claim. */
struct handle_run {
    /* The token of the job run that is in progress under this handle, until its END_RUN is
     * proposed. Otherwise 0. */
    uint64_t token;
    uint64_t seq; /* the seq of the BEGIN_RUN command that began this run */
};

/* HANDLE_FILE: how the caller wants to learn that a claim is lost (LOCKFS_IOC_ON_LOSS). */
struct handle_on_loss {
    struct process process; /* the process that wants a signal when a claim is lost */
    int32_t signal;         /* the signal to send when a claim is lost, or 0 */
    uint32_t sender;        /* the user with whose permissions the signal is sent */
    bool guards_command;    /* the locker supervises a child command (LOCKFS_ON_LOSS_PAUSE) */
};

/* HANDLE_FILE: the lease that LOCKFS_IOC_LEASE has reported, and on which a process may rely. */
struct handle_promise {
    /* The PID to which LOCKFS_IOC_LEASE has reported the remaining lease, or 0. It is
     * PROMISED_TO_MANY for several processes or an unknown one. */
    uint32_t pid;
    uint64_t until_ms; /* the latest end of a lease that was reported */
    /* The sequence number of this promise's record. The record has been written to its file once
     * the I/O layer's `promises_written` reaches this number. */
    uint64_t number;
};

/* An open file. Its `number` consists of a generation and the slot, and identifies the owner of a
 * claim in the lock table. */
struct handle {
    uint64_t number;
#if FORMAT_AHEAD
    uint64_t ahead; /* for upgrade tests: shifts all other members, as a later release might */
#endif
    enum handle_state state;
    /* Whether a claim was taken away from the handle. Always CLAIMS_INTACT if the handle is not
     * open. */
    enum claims_state claims;
    enum handle_type type; /* 0 if the handle is free */
    uint32_t account;      /* the user whose quota is charged for the handle and its claims */
    /* The open name, lock or directory, as a slot in the table of inodes (tree.h). The handle holds
     * a reference that keeps this inode from being freed. */
    uint32_t inode;
    struct process opener;
    uint32_t commands; /* how many commands of this handle are in flight */

    /* The parts for each kind of open file. They are not a union: a part that does not apply stays
     * zero, so code can ask any handle whether it holds a claim, for example. */
    struct handle_control control;
    struct handle_listing listing;
    struct handle_create create;
    struct handle_flock flock;
    struct handle_fcntl fcntl;
    struct handle_options options;
    struct handle_run run;
    struct handle_on_loss on_loss;
    struct handle_promise promise;

    /* The remaining members describe a HANDLE_FILE and all its claims together. */

    /* The slot of the inode by which the kernel knows the file, or 0. The handle pins that
     * inode. */
    uint32_t file;
    bool is_writable; /* `file` was opened with O_WRONLY or O_RDWR */
    /* The opener had permission to acquire the lock. Any process that inherits the descriptor
     * inherits that permission. */
    bool may_claim;
    /* The opener, or a later caller, had permission to change the file, as local__may_write()
     * determines it. */
    bool may_write;
    /* If the open ordinary file has replaced an unlinked file of the same name, and shares that
     * file's lock (rule C22), this is the inode id of the open file. Otherwise it is 0. */
    uint64_t recreated;
    uint32_t ttl_ms; /* the shortest TTL among the handle's claims */
    uint64_t token;  /* the largest token that the handle was granted since it last held no claim */
    /* The seq of the last UNLINK, which may end all claims of the handle, or 0. */
    uint64_t unlink_seq;
    /* For an ordinary file, the hash of its path at the last grant. Otherwise 0. */
    uint64_t path;
    struct process locker; /* the process that last asked for a lock by flock or fcntl */
    /* If this is not 0, the caller has been notified of a loss, but the claims are withheld from
     * other holders until this time at the latest, because the old holder may still be running. */
    uint64_t withheld_until_ms;
    uint32_t breaker;          /* the user who has revoked the claims with `lockfs break`, or 0 */
    struct handle_role listed; /* how the last local__handle_changed() indexed the handle */
    struct {
        struct link as[HANDLE_USERS];
    } in_claimant;
    /* Links of the indexes in struct requests. */
    struct shared_chain by_token;
    struct shared_chain by_name;
    struct shared_chain by_path;
};

static inline bool handle_is_open(const struct handle *handle)
{
    return handle->state == HANDLE_OPEN;
}

static inline bool handle_is_lost(const struct handle *handle)
{
    return handle->claims == CLAIMS_LOST;
}

/* Whether a claim was lost or unlinked, so that requests through the handle fail with ESTALE. */
static inline bool handle_is_stale(const struct handle *handle)
{
    return handle->claims != CLAIMS_INTACT;
}

enum summary_flag {
    SUMMARY_CHANGED = 1 << 0, /* the handle has changed since its summary was written */
    SUMMARY_BUSY = 1 << 1,    /* it has a command in flight, or waits for a lock */
    SUMMARY_LOST = 1 << 2,    /* it has lost a claim */
};

/* What the last review of a handle has found (handle_summaries.c). The summary of several handles
 * has all their flags, and the least value of each time. A time of 0 means "none". */
struct handle_summary {
    uint64_t due_ms;         /* the deadline of claims that are in doubt or withheld */
    uint32_t ttl_ms;         /* the TTL of the claims that are held */
    uint32_t covered_ttl_ms; /* the same, unless they are in doubt */
    uint32_t flags;          /* a set of enum summary_flag */
};

struct summary_slot {
    struct handle_summary own;
    struct handle_summary subtree;
};

/* An fcntl claim that was reported to its caller. It was acquired through a handle, but belongs to
 * the lock owner that the kernel passed with the request. */
struct fcntl_record {
    uint64_t token;
    uint64_t owner;
    uint64_t handle;
    /* The granted bytes that the owner has not asked to unlock (fcntl_bytes.c). A later claim of
     * the owner may have taken over some of them. */
    uint64_t start;
    uint64_t end;
    struct list holes;
    uint32_t inode;
    bool is_conversion;  /* the claim has taken over bytes of earlier ones */
    bool unlocking;      /* an UNLOCK of the whole claim is in flight */
    uint64_t cut_seq;    /* the seq of the last UNLOCK of any of the claim's bytes, or 0 */
    uint64_t unlock_seq; /* the seq of the last UNLOCK that may end the whole claim */
    uint32_t pid;        /* the process that requested the claim */
    uint32_t fence;      /* the row of the claim's fence, or 0 */
    uint64_t process_start;
    struct chain by_token;
    struct shared_chain by_owner;
    struct shared_chain by_process;
    struct link in_handle;
};

/* Whether the owner has asked to unlock all bytes of the claim. */
static inline bool fcntl_record_is_empty(const struct fcntl_record *record)
{
    return record->start > record->end;
}

/* Bytes in the middle of an fcntl claim that its owner has asked to unlock. */
struct fcntl_hole {
    uint64_t start;
    uint64_t end;
    struct link in_record;
};

/* Counts how often one name, or any name in a directory, was opened without O_EXCL in quick
 * succession. cached_names.c lets the kernel cache the names that are opened often. */
struct opened_name {
    uint64_t hash;
    uint64_t first_ms;
    uint64_t last_ms;
    /* The number of opens, counted up to NODE_OPENED_OFTEN; 0 if the entry is free. */
    uint32_t opens;
};

/* `opened_names` is a set-associative table. These are its total size and the size of each set. */
enum { NODE_OPENED_NAMES = 1024, NODE_OPENED_WAYS = 8 };

/* A sequence of consecutive lookups of ordinary files by one thread. rename_lookups.c uses it to
 * recognize the two lookups that precede a rename. */
struct lookup_sequence {
    struct recent recent;
    uint64_t last_name;     /* hash of the directory and the name */
    uint64_t last_number;   /* the inode number that the last lookup returned */
    uint64_t number_before; /* the inode number returned for the previous name, or 0 */
};

/* The last creation or removal of a lockfile in a directory. busy_directories.c uses it to detect
 * that callers contend for the directory. */
struct directory_use {
    struct recent recent; /* the key is the directory's st_ino */
    uint64_t name;        /* the hash of the lockfile's name */
    uint64_t last_ms;
    uint64_t busy_until_ms;
    uint32_t thread;
};

/* The progress of a struct restarted_call. local__set_restart_state() asserts the transitions. */
enum restart_state {
    RESTART_NEW = 0,
    RESTART_PREPARED, /* the first attempt got ESTALE, and nothing has been changed yet */
    RESTART_PROPOSED, /* a GETATTR of the second attempt is waiting for the commit */
    RESTART_DONE,     /* the command has succeeded, but the system call has not returned yet */
    RESTART_OVERDUE,  /* the caller has not come back for the result in time */
};

/* An open(2) or unlink(2) of a lockfile that the node has made the kernel restart. The second
 * attempt can wait for the commit without holding the kernel's lock on the directory.
 * fs/node/operations/retried_calls.c describes the steps. */
struct restarted_call {
    struct recent recent; /* the key is the calling thread */
    enum restart_state state;
    enum node_op op; /* CREATE or UNLINK */
    struct process process;
    uint64_t began_ms;
    uint64_t due_ms;
    uint64_t directory; /* the inode ids of the directory and the lockfile */
    uint64_t file;
    struct undo_command made_by;     /* for CREATE: the command that created the file */
    struct node_attr directory_attr; /* the directory's attributes at the first attempt */
    struct node_attr file_attr;      /* for UNLINK: the file's attributes at the first attempt */
    uint32_t uid;
    uint32_t mode;
    uint32_t slot; /* in RESTART_PROPOSED: the request slot of the waiting GETATTR */
    /* The system call may already have returned, so further requests from its thread may belong to
     * other calls. */
    bool may_have_ended;
    bool is_uncommitted; /* UNLINK: the removal was deferred for lack of a quorum */
    uint8_t lookups;     /* how often the name has been looked up since the command */
    struct copied_name name;
};

struct restarts {
    /* The last lockfile change in each directory, as struct directory_use. */
    struct recent_table directories;
    /* The restarted system call of each thread, as struct restarted_call. */
    struct recent_table calls;
    struct command *commands; /* the prepared command for each slot of `calls` */
    /* The threads that have received ESTALE for any reason. The kernel restarts a call only once,
     * so these may already be in their last attempt. */
    struct recent_table threads;
    /* While the session collects commands: the inode id of their directory. */
    uint64_t collecting;
};

/* A process with open files that hold a claim in a lock, or have lost one there. */
struct claimant {
    uint64_t lock;
    uint64_t start;
    uint32_t pid;
    uint32_t holding; /* how many of the process's open files hold a claim */
    /* The largest token that the process has released since it last held no claim in this lock, or
     * 0. This keeps the process's fencing token from decreasing when it holds two claims and
     * releases the newer claim first. */
    uint64_t released;
    struct {
        struct list as[HANDLE_USERS];
    } handles;
    struct chain by_process;
    struct shared_chain by_released;
};

/* Why requests for claims were refused, for the metrics. */
enum refusal {
    REFUSED_EEXIST,
    REFUSED_EWOULDBLOCK,
    REFUSED_ENOLCK,
    REFUSED_ENOSPC,
    REFUSED_ETIMEDOUT,
    REFUSED_EINTR,
    REFUSED_ESTALE,
    REFUSED_OTHER,
    REFUSAL_COUNT,
};

/* Counts since the start of the daemon, for the metrics. */
struct node_counts {
    /* The first counters cover the claims and waits of the whole cluster. */
    uint64_t grants[CLAIM_FCNTL + 1]; /* the number of grants, for each enum claim_kind */
    uint64_t releases;
    uint64_t lost_unlinked;
    uint64_t lost_forced;
    uint64_t lost_by_restart;
    uint64_t lost_by_lease;
    uint64_t forces;
    uint64_t waits;
    uint64_t waits_granted;
    uint64_t waits_interrupted;
    struct histogram wait_times; /* only waits that ended with a grant */
    struct histogram hold_times;
    uint64_t commands; /* the number of commands applied */
    /* The remaining counters cover only this node. */
    uint64_t refusals[REFUSAL_COUNT];
    uint64_t over_quota[NODE_RESOURCES];
    uint64_t short_claims;
    uint64_t read_round_trips; /* round trips to the leader that a read had to wait for */
};

/* The size of the hash table `marks` below. It keeps collisions rare while a few hundred entries
 * are unapplied. */
enum { NODE_MARKS = 4096 };

/* Records what the unapplied log entries may change, so that unrelated reads need not wait for
 * them. Every member except `term` is a log index. */
struct in_flight {
    uint64_t marked;  /* the last entry that was examined */
    uint64_t term;    /* the Raft term in which `marked` was examined */
    uint64_t files;   /* the last entry that changes ordinary files */
    uint64_t names;   /* the last entry that may change the name of any ordinary file */
    uint64_t creates; /* the last entry that creates a file, which may evict idle flock files */
    uint64_t marks[NODE_MARKS];
};

enum request_state {
    REQUEST_FREE = 0,
    REQUEST_COMMAND, /* the request's command is in flight */
    REQUEST_WAITING, /* the request waits in the queue of a lock */
    /* The claim is granted or already held, but the reply waits for a lease renewal. */
    REQUEST_GRANTED,
    REQUEST_FORCING,    /* the request has revoked claims, and waits for them to end */
    REQUEST_READING,    /* the request waits for a linearizable read to be confirmed */
    REQUEST_RETRYING,   /* the request lost its place in a queue, and is retried in this step */
    REQUEST_BACKING_UP, /* the request waits for backup data from the I/O layer */
};

/* How a request in REQUEST_GRANTED obtained its claim. */
enum grant_origin {
    GRANT_NEW = 0,
    GRANT_CONVERTED,    /* the claim replaces claims of the same handle or fcntl owner */
    GRANT_ALREADY_HELD, /* the claim was granted to another request of that handle or owner */
};

/* What a request's command asks for. The kind determines how the request is retried and
 * cancelled. */
enum request_kind {
    KIND_OTHER = 0, /* no command, or one that needs no special handling */
    KIND_CREATE,    /* acquire a claim with O_EXCL */
    KIND_FLOCK,     /* acquire a claim with flock */
    KIND_FCNTL,     /* acquire a claim with fcntl */
    KIND_MKDIR,     /* create a lock directory */
    KIND_UNLOCK,    /* release claims by an unlock, a FLUSH or an unlink */
    KIND_BEGIN_RUN,
};

/* A FUSE request that cannot be answered at once. inflight__set_state() asserts the transitions of
 * its state. */
struct request {
    enum request_state state;
    uint16_t op;   /* a value of enum node_op */
    uint16_t kind; /* a value of enum request_kind */
    uint64_t seq;
    uint64_t deadline_ms; /* when the request times out; 0 if it never does */
    uint64_t inode;
    uint64_t handle;
    enum node_flock how;   /* FLOCK and SETLK: shared, exclusive or unlock */
    uint64_t written;      /* WRITE: the number of bytes that the reply reports */
    uint64_t linked;       /* LINK of an ordinary file: the id of that file */
    uint64_t target_token; /* FORCE, REVOKE and GIVE_BACK: the claim to end */
    uint64_t duration_ms;  /* KEEP: how long the manual lock is to last */
    uint64_t owner; /* SETLK: the fcntl lock owner; the next two members are the byte range */
    uint64_t range_start;
    uint64_t range_end;
    uint32_t uid;
    uint32_t account;
    bool bypasses_queue; /* the request may overtake waiters; copied from its command */
    /* The request tries to acquire a claim, so the metrics count an error as a refusal. This is set
     * when the request arrives. */
    bool acquires;
    uint32_t thread;    /* the calling thread, from arrival to reply; 0 if unknown */
    uint32_t real_user; /* the caller's real user; see real_uid_or() */
    bool is_traced;     /* in REQUEST_READING: a copy from the kernel's request */
    bool can_be_undone; /* the command creates a name that must be removed if the request fails */
    bool must_not_wait; /* see lockfiles_must_not_wait() */
    struct process process;
    /* For MKDIR, the id of the parent lock, which a CANCEL needs. For FORCE, the id of the claim's
     * lock. */
    uint64_t parent;
    uint32_t name; /* the name within `parent`, stored in the inode tree's chunks */
    uint32_t name_len;
    /* The number of the round trip that the request waits for. That goes to the leader in
     * REQUEST_READING, and to the I/O layer in REQUEST_BACKING_UP. */
    uint64_t round;
    /* Chunks in `saved_chunks`. They hold the kernel's request in REQUEST_READING, and the data of
     * a long WRITE to an ordinary file. */
    uint32_t saved;
    uint32_t saved_len;
    /* A long WRITE is split into several commands. This counts the commands that have already been
     * proposed after command number `seq`. */
    uint32_t followers;
    /* In REQUEST_GRANTED: the granted claim, which the next three members describe. */
    uint64_t token;
    uint32_t ttl_ms;
    enum claim_kind claim_kind;
    enum grant_origin origin;
    uint32_t handle_slot; /* 0 if the request has no handle */
    bool is_of_owner; /* an fcntl request that is indexed by its lock owner, in requests_by_owner */
    /* This request asks for some bytes of an fcntl claim that was granted to a cancelled request
     * and never reported. That claim is kept for now, so inflight__end_leftovers() must run again
     * when this request finishes. */
    bool keeps_leftover;
    struct chain by_seq;
    struct shared_chain by_handle;
    struct shared_chain by_owner;
    struct shared_chain by_token;
    struct link in_deadlines;
    /* A FLOCK or SETLK whose caller asked to wait. This is set from its arrival to its reply, and
     * the request is in the list `waits` meanwhile. */
    bool blocking;
    uint64_t asked_ms; /* when the request arrived */
    struct link in_waits;
    struct link in_list; /* links the requests that are in the same state */
};

/* A caller's permissions in a lock directory. The values are the x, w and r bits of the directory's
 * mode (rule A4). */
enum node_right {
    NODE_RIGHT_TO_SEARCH = 1,
    NODE_RIGHT_TO_CLAIM = 2,
    NODE_RIGHT_TO_READ = 4,
};

enum { NODE_DATA_BYTES = 64 << 10 };

/* The size that the kernel stores for a control file that is empty or has not been measured.
 * stat(2) does not show it. It must not be 0; see keep_stored_size() in
 * fs/io/mount/fuse_reply.c. */
enum { NODE_CONTROL_PAGE_BYTES = 4096 };

/* For how long the kernel may cache the name of a lock, the attributes of a lock, and the
 * attributes in a CREATE reply. The attributes of a lock do not show its claims, but the kernel
 * needs them whenever it walks the path to a claim. */
enum {
    NODE_LOCK_ENTRY_VALID_MS = 1000,
    NODE_LOCK_ATTR_VALID_MS = 10,
    NODE_CREATE_ATTR_VALID_MS = 10,
    /* The kernel may cache a name that nobody holds for NODE_NAME_CACHED_MS once it was opened
     * NODE_OPENED_OFTEN times without O_EXCL. The count restarts if nothing in its directory is
     * opened for NODE_OPENED_AGAIN_MS. */
    NODE_OPENED_OFTEN = 3,
    NODE_OPENED_AGAIN_MS = 100,
    NODE_NAME_CACHED_MS = 1000,
};

enum watchable_state {
    WATCHABLE_IDLE = 0,
    WATCHABLE_DUE,       /* the inode may have lost a name, which is checked at `due_ms` */
    WATCHABLE_SENT,      /* the announcer process must trigger the inotify event by `due_ms` */
    WATCHABLE_ANNOUNCED, /* the kernel knows that the inode was removed */
};

/* An inode that the kernel has looked up, and that a program may therefore be watching with
 * inotify(7). */
struct watchable {
    uint64_t number;
    /* For an ordinary file: the kernel's reference count, and the file's name and size at the last
     * lookup. */
    uint64_t lookups;
    uint64_t name_id;
    uint32_t size;
    enum watchable_state state;
    uint64_t due_ms;
    uint64_t cached_until_ms; /* until when the kernel may cache the inode's name */
    struct chain by_number;
    struct link in_list;
    uint8_t type;   /* a value of enum node_file_type */
    uint8_t change; /* the enum announcement_kind to use if the inode still has a name */
};

struct announcements {
    struct slab files; /* contains struct watchable */
    struct index by_number;
    struct list due;
    struct list sent;
    uint32_t sent_count;
    /* After a snapshot, the records in `files` up to this slot remain to be checked. */
    uint32_t unchecked;
    bool wants_trim;
};

/* The state of the node's request handling. Higher layers, such as fs/node/inflight/, define their
 * parts in their own headers. Those parts are opaque pointers here, so that no layer can use the
 * members of a higher one. */
struct requests {
    struct inflight_part *inflight;
    struct lockfiles *lockfiles;
    struct control_part *control;
    struct operations_part *operations;
    struct linearizable_reads *reads; /* private to fs/node/requests/ */
    struct drain *drain;              /* private to fs/node/requests/ */

    struct step *step;
    struct lock_table *table;
    struct replica *replica;
    struct session *session;
    struct fencing *fencing;

    uint64_t visits; /* local records visited so far, as a measure of work */

    struct tree tree;
    struct slab slots; /* contains struct request; the I/O layer's slot n is slot n + 1 here */
    struct list waits; /* blocking requests, in the order of arrival */
    /* The kernel's timeout for FUSE requests, from NODE_EVENT_MOUNTED, or 0 if it has none. */
    uint32_t request_timeout_s;
    const char *request_timeout_by; /* the name of the sysctl that sets `request_timeout_s` */
    /* How many fcntl records are reserved for requests that are not answered yet. */
    uint32_t fcntl_requests;
    /* The daemon is stopping, and waits for its callers to release their claims. */
    bool draining;
    bool leaving; /* this node is being removed from the cluster, and takes no new claims */

    /* Open files and their claims. */
    struct slab handles;
    uint32_t generation; /* counter that forms the high 32 bits of each new handle's number */
    struct slab labels;  /* contains struct lockfs_label */
    /* A struct summary_slot for each handle, under the same slot number. None is ever freed. */
    struct slab summaries;
    int64_t summaries_heard_ms; /* the start of the lease at the last review */
    struct slab fcntl_records;
    struct slab fcntl_holes;
    struct index fcntl_by_token;
    struct index fcntl_by_owner;
    struct index fcntl_by_process;
    struct slab claimants;
    struct index claimants_by_process;
    struct index claimants_by_released;
    struct index handles_by_token; /* handles that hold a claim or are stale */
    struct index lost_handles;     /* handles that have lost a claim, by the inode of their name */
    /* Handles that have lost a claim, by their `path` or, without one, by their lock. */
    struct index lost_by_path;
    struct opened_name opened_names[NODE_OPENED_NAMES];
    struct recent_table lookup_sequences;
    struct recent_table closed_claims;
    struct restarts restarts;
    struct announcements announcements;

    /* Per-user quotas. The quota of commands is kept by the session, and that of inodes by
     * `tree`. */
    struct quota open_files;
    struct quota control_files;
    struct quota fcntl_hole_quota;
    /* The latest refusal for exceeding a quota. Its member `refusals` counts those that have not
     * been logged yet. */
    struct node_notice refused;
    uint64_t refusal_logged_ms; /* when a refusal was last logged */
    /* When this many inodes are in use, the kernel is asked to forget the unused ones. */
    uint64_t trim_from;
    uint64_t trimmed_ms;
    uint32_t peak_handles; /* the most handles that were in use since then */

    struct list reading; /* the requests in REQUEST_READING */
    /* Everything that was committed before this time is applied here. */
    uint64_t seen_ms;
    struct in_flight in_flight;

    /* The data behind the control files: metrics, events, and the state of each reader. */
    struct node_counts counts;
    struct event_ring events;
    struct slab readers;

    /* The buffer for the data of replies. */
    char *data; /* holds LIMIT_FILE_BYTES; text replies use only NODE_DATA_BYTES */
};

/* Returns how many records have been visited so far, locally and in the lock table. This measure is
 * used to bound the work of one step (rule C28). */
static inline uint64_t local__work(const struct requests *requests)
{
    return lock_table_work(requests->table) + requests->visits;
}

/* Whether a long read has used up its budget of work and must yield. `before` is the result of
 * local__work() when it began. */
static inline bool local__must_pause(const struct requests *requests, uint64_t before)
{
    return local__work(requests) - before >= LIMIT_READ_WORK;
}

/* Returns how long a request may wait for a lock, which is half the kernel's request timeout, or 0
 * for no limit. */
static inline uint32_t local__wait_max_ms(const struct requests *requests)
{
    return requests->request_timeout_s * 1000 / 2;
}

static inline struct handle *local__handle_at(const struct requests *requests, uint32_t slot)
{
    return slab_at(&requests->handles, slot);
}

/* Like local__handle_at(), but returns NULL if the slot is not in use. */
static inline struct handle *local__handle_in(const struct requests *requests, uint32_t slot)
{
    return slab_has(&requests->handles, slot) ? local__handle_at(requests, slot) : NULL;
}

/* Returns the handle's slot in `handles`, counted from 1. */
static inline uint32_t local__handle_slot(const struct requests *requests,
                                          const struct handle *handle)
{
    size_t offset = (size_t)((const char *)handle - requests->handles.items);
    return (uint32_t)(offset / requests->handles.item_bytes);
}

/* Returns the command and reason that LOCKFS_IOC_LABEL has set on the handle. The texts are valid
 * until the end of this step. */
static inline struct label local__label_of(const struct requests *requests,
                                           const struct handle *handle)
{
    if (!handle->options.label)
        return (struct label){{NULL, 0}, {NULL, 0}};
    const struct lockfs_label *label = slab_at(&requests->labels, handle->options.label);
    return (struct label){{label->command, strlen(label->command)},
                          {label->reason, strlen(label->reason)}};
}

static inline struct request *local__request_at(const struct requests *requests, uint32_t slot)
{
    return slab_at(&requests->slots, slot + 1);
}

/* Returns the request for a link in a list or index. Links begin at 1, and 0 gives NULL. */
static inline struct request *local__linked(const struct requests *requests, uint32_t link)
{
    return link ? slab_at(&requests->slots, link) : NULL;
}

static inline uint32_t local__link_of(const struct requests *requests,
                                      const struct request *request)
{
    return (uint32_t)((size_t)((const char *)request - requests->slots.items) / sizeof *request);
}

/* A `for` loop over a list of items in `slab`, which are chained by their member `link`. It
 * declares `type *item`. The body may remove that item from the list, but no other one. The outer
 * loop runs once and only declares the cursor, so `break` and `continue` work as usual. */
#define EACH_IN_LIST(type, item, slab, list, link)                                                 \
    for (uint32_t item##_next = (list).head; item##_next; item##_next = 0)                         \
        for (__typeof__(type) *(item); item##_next && ((item) = slab_at(slab, item##_next),        \
                                                      item##_next = (item)->link.next, true);)
/* EACH_IN_LIST for a list of requests. */
#define EACH_REQUEST(item, requests, list, link)                                                   \
    EACH_IN_LIST (struct request, item, &(requests)->slots, list, link)
/* EACH_IN_LIST for the fcntl claims that were acquired through a handle. */
#define EACH_FCNTL_RECORD(item, requests, handle)                                                  \
    EACH_IN_LIST (struct fcntl_record, item, &(requests)->fcntl_records, (handle)->fcntl.records,  \
                  in_handle)

/* Returns the slot by which the I/O layer knows the request. Replies must use this number. */
static inline uint32_t local__slot_of(const struct requests *requests,
                                      const struct request *request)
{
    return local__link_of(requests, request) - 1;
}

/* Whether a request reads `.lockfs/jobs` or `.lockfs/history`. These files show each user only the
 * records that the user may see. */
static inline bool local__reads_records(const struct node_request *request)
{
    return request->op == NODE_OP_READ && tree_is_control(request->inode) &&
           (tree_control(request->inode) == CONTROL_JOBS ||
            tree_control(request->inode) == CONTROL_HISTORY);
}

/* Whether a request reads the list of the holders of all locks, whose content depends on the
 * caller's permissions. */
static inline bool local__reads_all_holders(const struct node_request *request)
{
    return (request->op == NODE_OP_READ || request->op == NODE_OP_GETATTR) &&
           tree_is_control(request->inode) && tree_control(request->inode) == CONTROL_ALL_HOLDERS;
}

/* Whether the reply covers every lock that the caller may see, so that all of the caller's groups
 * are needed. */
static inline bool local__reads_many_locks(const struct node_request *request)
{
    return local__reads_records(request) || local__reads_all_holders(request) ||
           (request->op == NODE_OP_READ && tree_is_control(request->inode) &&
            tree_control(request->inode) == CONTROL_LOCKS);
}

/* Whether both processes are known, and are the same. */
static inline bool local__same_process(const struct process *a, const struct process *b)
{
    return a->pid && a->pid == b->pid && a->start == b->start;
}

#endif
