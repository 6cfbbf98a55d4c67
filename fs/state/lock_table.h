/*
 * The lock table is the replicated state machine. Its state depends only on the commands that were
 * applied: it reads no clock, does no I/O, and allocates nothing after lock_table_init().
 *
 * Terms. A *lock* is a directory; lock 1 is the root of the mount. A *claim* is held by a *handle*
 * of a *node*, on a *file* of a lock. Requests compete for a *resource*: the whole lock if its
 * limit is a number, else a single file. The *owner* of a claim is its handle, or for fcntl
 * whatever the command names, as a rule a process, on one file. A *claim by creating* was made
 * together with its file, as by O_EXCL; the other kinds are made by flock and by fcntl.
 *
 * Conflicts. Claims by creating and by flock cover all bytes of a file, those by fcntl a range. Two
 * claims conflict if they have a byte in common and are not both shared; if the limit of the lock
 * is 1, also when they are on different files. If the limit is more than 1, owners are counted
 * instead: as many may hold claims as the limit says. There, all shared owners together count as
 * one, an owner with any exclusive claim counts as exclusive, and fcntl can lock whole files only
 * (EINVAL).
 *
 * A request never conflicts with its *own* claims. These are the claims of its owner. For an fcntl
 * request they include what its handle holds by creating and by flock. For any other request they
 * include the fcntl claims of an owner that holds nothing on the resource except through the
 * request's handle. Two fcntl owners that share a handle, such as parent and child, do conflict.
 * The fcntl claims of one process on two files of a resource conflict, too.
 *
 * ACQUIRE takes these steps:
 *
 *  1. It fails with ESTALE if the lock is gone or the name belongs to a lock in it, and with EINVAL
 *     if the handle has a claim or a wait on another file.
 *  2. If the handle already has a flock claim of the same mode, or a single fcntl claim of the
 *     owner covers the range in that mode, nothing changes, and the result has that claim's token.
 *     An exclusive flock claim becomes shared on request, and keeps its token. A shared flock claim
 *     ends before an exclusive request, which may grant waiters, and the request continues like a
 *     new one. So an upgrade by flock that fails has lost the lock, as flock(2) says. What the
 *     owner of an fcntl request holds in the range is replaced when the request is granted, and
 *     stays if it is refused or waits. What it holds beside the range keeps its token. A claim ends
 *     with its last byte.
 *  3. The request is granted if it conflicts with no claim, no delay is in force, and no waiter
 *     comes before it. An earlier waiter comes before it if the two ask for conflicting bytes,
 *     unless one of the request's own claims has a byte for which that waiter waits. Where owners
 *     are counted, every waiter comes before the request, unless the request has a claim of its own
 *     there. A request by creating is refused, too, if its file has any claim, or its handle holds
 *     anything.
 *  4. Otherwise a request that does not wait is refused: EEXIST for CLAIM_CREATE, which never
 *     waits, and EWOULDBLOCK for the others. An fcntl request that would close a deadlock fails
 *     with EDEADLK. All others join the end of the resource's FIFO queue.
 *
 * No waiter comes before an fcntl request that does not wait, nor before a request by fcntl or
 * flock whose command has `bypasses_queue`. A request also does not wait behind a waiter that
 * cannot be granted before the requester itself gives something up; see Deadlocks.
 *
 * ENOLCK means that there is no room. A claim needs one of `claims`, a wait one of `waiters`, and
 * together they stay below the sum of both, so that every waiter can become a claim. A wait also
 * needs fewer than LIMIT_RANGE_WAITERS waits on its resource if parts of files are locked there,
 * and a new file needs room for its name. An upgrade by flock that finds no room has lost its
 * claim. Claims are stored in pieces (see locks/pieces.c), of which there are always enough to lock
 * and unlock whole files; some are kept for unlocks that leave a hole.
 *
 * Granting waiters. A command first ends whatever it ends. Then it checks each resource where a
 * claim, a part of one, a wait or a delay has ended, where the limit was raised, or where the
 * handle or owner of a waiter has got another claim. It grants the first waiter that conflicts with
 * nothing and has no other one before it, and repeats this until there is none. Two threads may
 * wait through one handle: if the waiter then finds its lock held, as in step 2, that claim stays,
 * and the effect has `already_held`, with its token. A shared flock claim ends before an exclusive
 * one is granted, as converted. locks/grants.c bounds the work of all this.
 *
 * CANCEL ends the claim that its target was granted, if it was by creating or by flock. Of an fcntl
 * claim, it takes back those bytes that the owner has neither locked again nor unlocked since. They
 * return to the mode that the owner held before or to the mode granted, whichever is weaker, under
 * the same token (rule C8). A target that found its lock already held was granted nothing, so its
 * CANCEL ends nothing.
 *
 * Deadlocks. A waiting request closes a cycle if it cannot be granted before its own actor gives
 * something up, regardless of what all other actors do that are not waiting for this one.
 * locks/deadlock.c defines actors, and which cycles are found. An fcntl request that closes a cycle
 * of fcntl claims alone fails with EDEADLK. Any other request is queued and marked, and
 * EFFECT_DEADLOCK names it. The mark stays while it waits, even if the cycle is broken;
 * lock_table_is_in_deadlock() tells whether a waiter is in a cycle now. A cycle that exists only
 * because waiters keep their order is no deadlock: the waiters in it that hold something bypass
 * their queues.
 *
 * Sessions. Each node has one *current* session, which belongs to its latest incarnation. Older
 * ones exist as long as they have claims. INCARNATION replaces the current session and decides
 * about its claims:
 *
 *  - If the older daemon is proved dead (same boot and same file, see wire/command.h), its claims
 *    end at once, as unclean. But claims whose handles the command lists as promised stay, as in
 *    the last case.
 *  - If the same daemon begins a new session because its lease had run out (`lapsed`), the claims
 *    end at once, as unclean, since their holders have been told of the loss. Claims with a token
 *    above the command's `token` end as clean, because no caller was ever told of their grants.
 *  - Otherwise the claims stay until their leases run out, one by one. The older session is no
 *    longer current: its commands are ignored, and only commands of a leader and FORCE affect its
 *    claims.
 *
 * If more than LIMIT_BATCH claims are to end, the command ends that many and fails with
 * EINPROGRESS. The older session stays current, and the node repeats the command.
 *
 * An INCARNATION that is current already, or that replaces another one than the current, changes
 * nothing (ESTALE). EXPIRE_SESSION leaves a record of the session, marked as `ended`. Its waits are
 * dropped, its commands are ignored, and the node's next INCARNATION must name it.
 *
 * The results of a session's commands are kept until the node acknowledges them with `acked`, which
 * never decreases; at most the latest LIMIT_WINDOW are kept, and a node never has more commands
 * under way.
 *
 * The waiters of a *suspect* session keep their places, but block nobody and are not granted. SOUND
 * ends the suspicion, and grants its waiters where possible. New requests of a suspect session are
 * treated like anybody's.
 *
 * A *revoked* claim (FORCE) is held until its node sends LOSE or its lease runs out. The effect
 * REVOKED informs the node. All else that its handle holds is revoked with it, and the handle's
 * waits are dropped at once. A revoked claim cannot be written (EPERM).
 *
 * A claim ends *unclean* by INCARNATION, by EXPIRE_CLAIM, and by LOSE unless the command has
 * `clean` or the claim was revoked. If the lock has a delay, nobody is granted the resource until
 * END_DELAY names that delay; a new delay replaces an older one. A lock with a delay in force
 * cannot be removed.
 *
 * The TTL of a claim is that of its lock when it is granted; if that is 0, the cluster's; and while
 * there are no settings yet, that of the request. A grant by fcntl has no shorter TTL than the
 * claims that it replaces.
 *
 * Tokens come from one counter for the whole table, so each grant has a larger one than all before.
 *
 * The content of a file ends with its last claim, before anybody else is granted one. A conversion
 * by fcntl keeps it.
 */
#ifndef FS_STATE_LOCK_TABLE_H
#define FS_STATE_LOCK_TABLE_H

#include "effects.h"
#include "fs/base/reserved_names.h"
#include "fs/base/text.h"
#include "fs/wire/command.h"
#include "fs/wire/format.h"

/*
 * This header creates a table and applies commands to it. The headers that read it are:
 *
 *   queries.h                 locks, claimed files, claims, waiters and delays
 *   locks/conflict_queries.h  what blocks a request; byte ranges
 *   sessions.h                sessions and what they hold
 *   members.h                 nodes and join tokens
 *   quotas.h                  capacity and usage
 *   files/inodes.h            ordinary files
 *   jobs/jobs.h               jobs and their runs
 *   saving/snapshot.h         snapshots and the digest
 */
struct lock_table;

#define LOCK_TABLE_ROOT 1

/* Sizes, as a rule those of base/limits.h. Tests use smaller ones. */
struct lock_table_limits {
    uint32_t locks;
    uint32_t claims;
    uint32_t waiters;
    uint32_t labels;
    uint32_t sessions; /* half of them for older ones, see LIMIT_SESSIONS */
    uint32_t results;  /* of all nodes together; each node gets an equal part */
    uint32_t files;    /* ordinary ones, see files/inodes.h */
    uint32_t file_bytes;
    uint32_t idle_files;    /* of each user */
    uint32_t jobs;          /* see jobs/jobs.h */
    uint32_t history_pages; /* 0: no history is kept; else at least 3 */
    uint32_t batch;         /* 0: LIMIT_BATCH */
    uint64_t names_bytes;
    uint64_t contents_bytes;
    /* A random number that keeps users from choosing the shape of indexes and trees. It changes no
     * result, so each node has its own. */
    uint64_t secret;
};

size_t lock_table_size(const struct lock_table_limits *limits);

/* Counts the visits of records. The difference across a command or a query is its *work* (rule
 * C28). It differs a little between nodes, so no result may depend on it. */
uint64_t lock_table_work(const struct lock_table *table);
/* Whether a command concerns a resource that is so crowded that it may take much work. */
bool lock_table_may_be_dear(const struct lock_table *table, const struct command *command);
/* The value of LIMIT_BATCH that is in force. */
uint32_t lock_table_batch(const struct lock_table *table);

/* Makes a table that has only the root. `memory` has lock_table_size() bytes, all zero, is aligned
 * to 16, and remains the caller's. */
struct lock_table *lock_table_init(void *memory, const struct lock_table_limits *limits);
/* Empties the table, as lock_table_init() made it. */
void lock_table_clear(struct lock_table *table);
/* Exchanges the contents of two tables with the same limits, in constant time. */
void lock_table_swap(struct lock_table *table, struct lock_table *other);
/* Empties the table, and returns the memory of its records. The caller may zero any part of that
 * memory, and must call lock_table_clear() before it uses the table again. */
void *lock_table_release(struct lock_table *table, size_t *ret_bytes);

struct command_result lock_table_apply(struct lock_table *table, const struct command *command,
                                       effect_sink *sink, void *context);

/* Like lock_table_apply(), but also reports the result in its place among the effects: after the
 * effects for what the command has ended, and before the grants that follow from it. Both sinks may
 * query the table. */
typedef void result_sink(void *context, const struct command_result *result);

struct command_result lock_table_apply_in_order(struct lock_table *table,
                                                const struct command *command,
                                                result_sink *on_result, effect_sink *sink,
                                                void *context);

enum name_change {
    NAME_REMOVED, /* an inode has lost one of its names, or its id */
    NAME_MOVED,   /* a name of an inode was renamed */
    NAME_OF_LOCK_REMOVED,
};

/* Called in the middle of a command, so it must not query the table. `id` is that of the inode or
 * the lock. */
typedef void name_sink(void *context, enum name_change change, uint64_t id);

/* Makes the following commands report the names that they take away; NULL: none. */
void lock_table_report_names(struct lock_table *table, name_sink *sink, void *context);

/* The name of a release mode, as `.release` shows it. */
const char *lock_table_release_name(enum release_mode release);

/* The settings of the cluster: those of its first leader, with the latest TTL and `away`. */
struct settings_view {
    uint32_t ttl_ms; /* 0: there are no settings yet */
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint32_t max_drift_permille;
    uint32_t away_ms; /* after so much silence a member is away (rule C15); 0: never set */
    /* It is created once, when the cluster begins, and may have been removed since. */
    bool default_directory_created;
    uint32_t format; /* see wire/format.h; 0: no member has reported one yet */
    enum fence_mode fence;
};

struct settings_view lock_table_get_settings(const struct lock_table *table);
/* The fencing of what is granted in a lock, or in its ordinary files, from now on. */
enum fence_mode lock_table_fence_of(const struct lock_table *table, uint64_t lock);
/* Whether the cluster has reached this format. Until then its rules must not apply, and its
 * commands must stay out of the log, because some members are not upgraded yet. */
bool lock_table_has_format(const struct lock_table *table, uint32_t format);

#endif
