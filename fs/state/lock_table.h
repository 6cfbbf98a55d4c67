/*
 * The lock table is the replicated state machine. Its state depends only on the commands that have
 * been applied: it reads no clock, does no I/O, and allocates nothing after lock_table_init().
 *
 * Terms. A *lock* is a directory; lock 1 is the root of the mount. Its *limit* is the number of
 * holders that it admits. A *claim* is a hold on a *file* in a lock, taken through a *handle*,
 * which is an open file on some node. A *waiter* is a queued request for a claim. Requests compete
 * for a *resource*: the whole lock if its limit is a number, or a single file if it is unlimited.
 * There are three kinds of claims: an *O_EXCL claim* is taken by creating the file, and the others
 * by flock or fcntl. The *owner* of a claim is its handle, except for fcntl, where it is the lock
 * owner named in the command (usually a process) on one file. Each grant has a *token* from one
 * counter for the whole table, so it is larger than all earlier tokens.
 *
 * Conflicts. O_EXCL and flock claims cover all bytes of a file, and fcntl claims cover a range. Two
 * claims conflict if they have a byte in common and are not both shared. If the lock's limit is 1,
 * this applies even if they are on different files. If the limit is higher, owners are counted
 * instead, and as many may hold claims as the limit allows. In that case all shared owners together
 * count as one, an owner with any exclusive claim counts as exclusive, and fcntl can lock only
 * whole files (EINVAL).
 *
 * A request never conflicts with its *own* claims, which are those of its owner. For an fcntl
 * request, they also include the O_EXCL and flock claims of its handle. For any other request, they
 * also include the fcntl claims of an owner that holds nothing on the resource except through the
 * request's handle. Two fcntl owners that share a handle, such as parent and child, do conflict. So
 * do the fcntl claims of one process on two files of the same resource.
 *
 * ACQUIRE proceeds as follows:
 *
 * 1. It fails with ESTALE if the lock is gone or the name belongs to a child lock, and with EINVAL
 *    if the handle holds or waits for a claim on another file.
 * 2. If the handle already has a flock claim of the same mode, or a single fcntl claim of the owner
 *    covers the range in that mode, nothing changes, and the result has that claim's token. A flock
 *    downgrade changes the mode and keeps the token. A flock upgrade first ends the shared claim,
 *    which may grant waiters, and then continues as a new request. A failed upgrade therefore loses
 *    the lock, as flock(2) documents. With fcntl, whatever the owner holds within the range is
 *    replaced when the request is granted, and stays while the request waits or if it is refused.
 *    The bytes outside the range keep their token. A claim ends when its last byte is gone.
 * 3. The request is granted if it conflicts with no claim, no delay is in force, and no waiter is
 *    ahead of it. An earlier waiter is ahead if the two want conflicting bytes, unless that waiter
 *    is waiting for a byte of the request's own claims. Where owners are counted, every waiter is
 *    ahead, unless the request has a claim of its own on the resource. An O_EXCL request is also
 *    refused if its file has any claim, or if its handle holds anything.
 * 4. Otherwise a non-blocking request is refused: with EEXIST for O_EXCL, which never waits, and
 *    with EWOULDBLOCK for the others. An fcntl request that would cause a deadlock fails with
 *    EDEADLK. All other requests join the end of the resource's FIFO queue.
 *
 * Waiters are never ahead of a non-blocking fcntl request, or of an fcntl or flock request with
 * `bypasses_queue`. Nor does a request queue behind a waiter that cannot be granted until the
 * requester itself releases something (see Deadlocks below).
 *
 * ENOLCK means that the table is full. A claim counts against the limit `claims`, and a waiter
 * against `waiters`. Together they stay below the sum of both limits, so that every waiter can
 * become a claim. If parts of files are locked on a resource, it takes at most LIMIT_RANGE_WAITERS
 * waiters. A new file also needs room for its name. A flock upgrade that finds no room has lost its
 * claim. Claims are stored as byte ranges (fs/state/locks/range_storage.c). There are always enough
 * of these records to lock and unlock whole files, and some are reserved for unlocks that split a
 * range.
 *
 * Granting waiters. A command first ends all the claims and waits that it is going to end. Then it
 * examines each resource on which a claim, part of a claim, a wait or a delay has ended, the limit
 * was raised, or the handle or owner of a waiter has gained another claim. It grants the first
 * waiter that conflicts with nothing and has nobody ahead of it, and repeats this until there is
 * none. Two threads may wait through one handle, so a waiter may find its lock already held, as in
 * step 2. The existing claim then stays, and the effect has `already_held` and that claim's token.
 * A shared flock claim ends, with the cause "converted", before an exclusive one is granted to its
 * handle. fs/state/locks/grants.c limits how much of this work one command does.
 *
 * CANCEL ends the O_EXCL or flock claim that was granted to the cancelled request. From an fcntl
 * claim it takes back only those bytes that the owner has neither locked again nor unlocked since.
 * They return to the weaker of the granted mode and the mode that the owner held before, under the
 * same token (rule C8). A request that found its lock already held was granted nothing, so
 * cancelling it ends nothing.
 *
 * Deadlocks. An *actor* is whoever can release a claim, usually a process. A waiting request closes
 * a cycle if it cannot be granted until its own actor releases something, no matter what the actors
 * do that are not waiting for this one. fs/state/locks/deadlock.c says which cycles are detected.
 * An fcntl request that closes a cycle consisting only of fcntl claims fails with EDEADLK. Any
 * other such request is queued, marked, and reported by EFFECT_DEADLOCK. The mark stays while the
 * request waits, even if the cycle is broken; lock_table_is_in_deadlock() says whether a waiter is
 * in a cycle now. A cycle that exists only because of the FIFO order is not a deadlock: the waiters
 * in it that hold something bypass their queues.
 *
 * Sessions. A session is the table's record of one *incarnation* of a node, which begins when its
 * daemon starts (except in a live restart) or its lease has expired. Each node has one *current*
 * session, and older ones exist for as long as they have claims. INCARNATION replaces the current
 * session, whose claims are treated in one of three ways:
 *
 * - If the previous daemon is known to be dead (same boot and same locked file, see struct
 *   session_start), its claims end at once, uncleanly. Claims whose handles were promised a lease
 *   stay, as in the last case.
 * - If the same daemon begins a new session because its lease has expired (`lapsed`), the claims
 *   end at once, uncleanly, since the loss has been reported to their holders. Claims with a token
 *   above `last_reported_token` end cleanly, because their grants were never reported to a caller.
 * - Otherwise each claim stays until its lease expires. The older session's commands are ignored,
 *   and only FORCE and the commands of a leader affect its claims.
 *
 * If more than LIMIT_BATCH claims have to end, the command ends that many and fails with
 * EINPROGRESS. The older session stays current, and the node repeats the command.
 *
 * An INCARNATION fails with ESTALE and changes nothing if it is already current, or if it replaces
 * a session other than the current one. EXPIRE_SESSION keeps the session's record, marked as
 * `ended`. Its waiters are dropped, its commands are ignored, and the node's next INCARNATION must
 * name it as the one to replace.
 *
 * The results of a session's commands are kept until the node acknowledges them with `acked`, which
 * never decreases. At most the latest LIMIT_WINDOW results are kept, and a node never has more
 * commands than that in flight.
 *
 * A session is *suspect* if the leader has not heard from it for a while. Its waiters keep their
 * places in the queues, but block nobody and are not granted. SOUND ends the suspicion and grants
 * them where possible. New requests of a suspect session are treated like any others.
 *
 * A claim that FORCE has *revoked* is still held until its node sends LOSE or its lease expires.
 * EFFECT_REVOKED informs the node. All other claims of the same handle are revoked with it, and the
 * handle's waiters are dropped at once. Writing under a revoked claim fails with EPERM.
 *
 * A claim ends *uncleanly* by INCARNATION, by EXPIRE_CLAIM, and by LOSE unless that command has
 * `clean` or the claim was revoked. If the lock has a `.delay` setting, a *delay* then begins: the
 * resource is granted to nobody until END_DELAY names that delay. A new delay replaces an older
 * one. A lock cannot be removed during a delay.
 *
 * A claim gets the TTL that its lock has at the time of the grant. If the lock has none, it gets
 * the cluster's TTL, or the request's if the caller chose one or the cluster has no settings yet.
 * An fcntl grant never has a shorter TTL than the claims that it replaces.
 *
 * A file's content is discarded when its last claim ends, before anybody else is granted one.
 * Changing the mode of an fcntl claim keeps the content.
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

/* The capacities of a table. The daemon takes them from fs/base/limits.h; tests use smaller
 * ones. */
struct lock_table_limits {
    uint32_t locks;
    uint32_t claims;
    uint32_t waiters;
    uint32_t labels;
    uint32_t sessions; /* half of these are for sessions that are no longer current */
    uint32_t results;  /* stored command results in total, divided equally among the nodes */
    uint32_t files;    /* ordinary files, as opposed to the claimed files in locks */
    uint32_t file_bytes;
    uint32_t idle_files;    /* empty files left by flock that each user may keep */
    uint32_t jobs;          /* job records of `lockfs run` */
    uint32_t history_pages; /* at least 3, or 0 to keep no history */
    uint32_t batch;         /* records that one command grants or expires; 0: LIMIT_BATCH */
    uint64_t names_bytes;
    uint64_t contents_bytes;
    /* A random seed for hash indexes and trees, so that users cannot provoke collisions or
     * unbalanced trees. It affects no result, so each node has its own. */
    uint64_t secret;
};

/* Returns the number of bytes that lock_table_init() needs. */
size_t lock_table_size(const struct lock_table_limits *limits);

/* Returns a running count of the records visited. Its increase during a command or query measures
 * the *work* done (rule C28). The count differs slightly between nodes, so no result may depend on
 * it. */
uint64_t lock_table_work(const struct lock_table *table);
/* Whether a command may be expensive to apply, because its resource has very many ranges, claims or
 * waiters. */
bool lock_table_may_be_expensive(const struct lock_table *table, const struct command *command);
/* Returns how many records one command grants or expires at most. This is LIMIT_BATCH unless the
 * table's limits override it. */
uint32_t lock_table_batch(const struct lock_table *table);

/* Creates a table that contains only the root. `memory` must have lock_table_size() bytes, be
 * zeroed and be aligned to 16 bytes. The caller keeps ownership of it. */
struct lock_table *lock_table_init(void *memory, const struct lock_table_limits *limits);
/* Resets the table to its state after lock_table_init(). */
void lock_table_clear(struct lock_table *table);
/* Exchanges the contents of two tables with the same limits, in constant time. */
void lock_table_swap(struct lock_table *table, struct lock_table *other);
/* Empties the table, and returns the memory of its records. The caller may zero any part of that
 * memory, and must call lock_table_clear() before it uses the table again. */
void *lock_table_release(struct lock_table *table, size_t *ret_bytes);

/* Applies one committed command, passes its effects to `sink`, and returns its result. */
struct command_result lock_table_apply(struct lock_table *table, const struct command *command,
                                       effect_sink *sink, void *context);

/* lock_table_apply_in_order() is like lock_table_apply(), but also passes the result to `on_result`
 * at its proper place among the effects: after the effects for what the command has ended, and
 * before the grants that follow from that. Both callbacks may query the table. */
typedef void result_sink(void *context, const struct command_result *result);

struct command_result lock_table_apply_in_order(struct lock_table *table,
                                                const struct command *command,
                                                result_sink *on_result, effect_sink *sink,
                                                void *context);

enum name_change {
    NAME_REMOVED, /* an inode has lost one of its names, or was given a new id */
    NAME_MOVED,   /* a name of an inode was renamed */
    NAME_OF_LOCK_REMOVED,
};

/* Reports that the inode or lock `id` has lost a name. It is called in the middle of a command, so
 * it must not query the table. */
typedef void name_sink(void *context, enum name_change change, uint64_t id);

/* Sets the callback to which later commands report removed and renamed names. NULL turns the
 * reports off. */
void lock_table_report_names(struct lock_table *table, name_sink *sink, void *context);

/* The settings of the cluster. They start as those of its first leader; some, such as the TTL and
 * `away`, can be changed later. */
struct settings_view {
    /* Each is 0 if it was never set. If `ttl_ms` is 0, there are no settings yet. */
    CLUSTER_SETTINGS(SETTING_MEMBER, SKIP_SETTING)
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint32_t max_drift_permille;
    /* Whether the directory `files` has been created, which happens once, when the cluster is
     * founded. The flag stays set even if the directory is missing later. */
    bool default_directory_created;
    uint32_t format; /* the cluster's format version; 0: no member has reported one yet */
    enum fence_mode fence;
};

struct settings_view lock_table_get_settings(const struct lock_table *table);
/* Returns the fencing mode that applies to future grants in a lock, or on its ordinary files. */
enum fence_mode lock_table_fence_of(const struct lock_table *table, uint64_t lock);
/* Whether the cluster has switched to this format version or a later one. Until then some members
 * may not be upgraded, so the version's new rules must not be applied, and its new commands must
 * stay out of the log. */
bool lock_table_has_format(const struct lock_table *table, uint32_t format);

#endif
