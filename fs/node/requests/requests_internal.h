/*
 * Private declarations of fs/node/requests/, most of them for linearizable reads.
 *
 * Before it answers a read, a node must know that it has applied every committed entry. It learns
 * that from a round trip to the leader, or from a *read lease*, which the leader grants for a short
 * time. A distant node gets only a *keyed* read lease, which is limited to certain *keys*: hashes
 * that stand for names, files or directories.
 */
#ifndef FS_NODE_REQUESTS_REQUESTS_INTERNAL_H
#define FS_NODE_REQUESTS_REQUESTS_INTERNAL_H

#include "fs/node/operations/operations.h"
#include "requests.h"

/* How many confirmed round trips can be remembered while they wait for their read index to be
 * applied. */
enum { READS_KEPT = 4 };

/* The sizes for saving a request that must wait: the saved part of the struct, and the total
 * including everything that the struct points to. */
enum {
    NODE_REQUEST_SAVED_BYTES = offsetof(struct node_request, lineage),
    NODE_SAVED_BYTES = NODE_REQUEST_SAVED_BYTES + LIMIT_NAME_BYTES + LIMIT_CONTENT_BYTES +
                       LIMIT_ANCESTORS * sizeof(struct process) + sizeof(uint32_t) + 64,
};

/* The keys of this node's recent reads, newest first. The node requests a read lease for them. */
struct wanted_keys {
    struct raft_keys keys;
    uint8_t ages[RAFT_KEYS_MAX]; /* round trips to the leader since each key was last used */
    uint64_t listed; /* the id of the listed directory whose entries' keys are prefetched */
    uint64_t listed_until_ms;
};

struct linearizable_reads {
    struct wanted_keys wanted;
    struct raft_keys sent_keys; /* the keys requested in `sent_round` */
    uint64_t next_round;        /* number of the next round trip to the leader */
    uint64_t sent_round;        /* number of the round trip in flight, or 0 */
    uint64_t sent_round_ms;
    uint64_t round_read; /* on the leader: Raft's number for the read in flight, or 0 */
    struct {
        uint64_t number;
        uint64_t index;
        uint64_t sent_ms;
        bool by_read_lease;  /* confirmed by a read lease, without asking the leader */
    } confirmed[READS_KEPT]; /* round trips that were answered, and whose index is not applied
                                yet */
    uint32_t confirmed_count;
    /* Log index of an entry for which a read under a read lease has waited too long. */
    uint64_t overdue_index;
    /* The last value of session_lease_low_ms() for which early timeouts were considered. */
    uint64_t handled_low_ms;
    char *saved; /* scratch buffer of NODE_SAVED_BYTES for one serialized request */
};

struct drain {
    bool drained;
    bool hands_over; /* a live restart was requested (NODE_EVENT_HAND_OVER) */
};

/* The file or directory to which a request refers. It is valid until the lock table or the inode
 * tree changes. */
struct target {
    enum {
        TARGET_IN_LOCK,  /* a lock, a name in it, or one of its control files */
        TARGET_LOCKFS,   /* the directory `.lockfs`, or a file in it */
        TARGET_ORDINARY, /* an ordinary file or directory, or a name in one (rule A6) */
        TARGET_GONE,     /* the inode is unknown, or its name now refers to a different file */
    } type;
    /* The negative errno to reply with if the name now refers to a different file; else 0. */
    int error;
    const struct node_request *request;
    /* A copy of `request`. For operations that act on a file's name, its `inode` is the inode that
     * represents the name instead of the file (see local__find_names()). Not set for
     * TARGET_ORDINARY. */
    struct node_request named;
};

/* Facts about a caller that cost a read of /proc. operation_table.c lists the facts that each
 * operation may need, and caller_facts.c decides which of them a given request needs. There is no
 * bit for the caller's ancestor processes, because caller_facts.c alone decides when those are
 * needed. */
enum caller_fact {
    CALLER_GROUPS = 1,
    CALLER_NAMESPACE = 2,
};

/* results.c */
/* Handles the result of one of this node's commands, and answers its request if that is still
 * waiting. */
void requests__applied(struct requests *requests, const struct command *command,
                       const struct command_result *result, enum replaced_claims replaced);
/* Returns who has asked for a command that can end other processes' claims. */
struct initiator requests__initiator_of(const struct requests *requests,
                                        const struct command *command);
/* Answers FORCE requests whose revoked claims have ended. */
void requests__answer_forcing(struct requests *requests);

/* linearizable_reads.c */
/* The first function serves the reads whose index is now applied, and is called after applying
 * entries. The second retries round trips, and is called at the end of each step. */
void requests__reads_advanced(struct requests *requests);
void requests__reads_tick(struct requests *requests);
/* Serves the request at once, or after a linearizable read is confirmed. */
void requests__read_linearizably(struct requests *requests, struct target *target);
/* Serves the request after the next round trip to the leader, whether or not it is a read. */
void requests__wait_for_quorum(struct requests *requests, const struct node_request *request);
/* Forgets a request that waits for a read, because it is served or given up. */
void requests__drop_read(struct requests *requests, struct request *request);
/* Handles the timeout of a waiting read. The read fails, is answered from local state, or waits for
 * another period. */
void requests__read_timed_out(struct requests *requests, struct request *request);

/* repeated_changes.c */
/* If the request is a change to a lockfile that must not fail in a short network cut, stops waiting
 * for its command, queues it until there is a quorum, and returns true. Call this when the request
 * has timed out or its session ends, after arranging to undo any name that it creates. */
bool requests__repeat_change(struct requests *requests, struct request *request);

/* operation_table.c */
void requests__find_target(const struct requests *requests, const struct node_request *request,
                           struct target *ret_target);
/* Whether the request needs a linearizable read, so that its answer must wait until this node has
 * applied all committed entries. */
bool requests__needs_read(const struct requests *requests, const struct target *target);
/* Serves a request from the state that this node has applied. Returns false for a READ or GETATTR
 * of a control file that has used up this step's work, and must go on with control__rest_of(). */
bool requests__serve(struct requests *requests, struct target *target,
                     enum node_freshness freshness);
/* Returns the facts about the calling process that an operation may need, as bits of enum
 * caller_fact. */
unsigned requests__caller_facts(enum node_op op);

/* caller_facts.c */
/* Whether a request reads information about many locks, so that the permission checks need all
 * groups of the calling user. */
bool requests__needs_all_groups(const struct node_request *request);

/* unfenceable.c */

/* Returns -ENOLCK, and logs why, if a new request could lead to a holder that should be fenced but
 * cannot be. Otherwise returns 0. */
int requests__check_fenceable(struct requests *requests, const struct node_request *request);

/* unaffected_reads.c */
/* Whether this node knows, without asking other nodes, that its answer to this read is up to date:
 * no entry that may be committed but is not yet applied would change it. */
bool requests__is_unaffected(struct requests *requests, const struct target *target);

/* read_keys.c */
/* Finds the keys on which the answer to a read depends. Returns false if a keyed read lease cannot
 * serve that read. */
bool requests__keys_of(const struct requests *requests, const struct target *target,
                       struct read_keys *ret_keys);
void requests__want_keys(struct requests *requests, const struct read_keys *keys);
/* Prefetches read lease keys: if a program is visiting the names of a directory that it has listed,
 * the keys of the next names are requested in advance. Call this for a directory listing, and for a
 * read that needs the leader. */
void requests__want_keys_ahead(struct requests *requests, const struct node_request *request);
/* Returns the keys to request in the next round trip to the leader. Keys that no read has used for
 * LIMIT_KEY_QUESTIONS round trips are dropped. */
struct raft_keys requests__ask_for_keys(struct requests *requests);

#endif
