/* Queries about sessions. A session belongs to one incarnation of a node's daemon, and owns that
 * daemon's claims, its waiters and the results of its recent commands. lock_table.h describes how
 * sessions begin and end. Functions with an output return false if they find nothing. */
#ifndef FS_STATE_SESSIONS_H
#define FS_STATE_SESSIONS_H

#include "queries.h"

struct session_view {
    uint64_t node;
    uint64_t incarnation;
    uint64_t seq; /* sequence number of the last command applied */
    uint64_t acked;
    uint8_t boot_id[BOOT_ID_BYTES];
    uint64_t file_device;
    uint64_t file_inode;
    bool current;
    bool ended;
    bool suspect;
    uint32_t silent_ms; /* time since the last heartbeat, as last logged by a leader */
    uint32_t format;    /* the latest format version that the session's daemon knows */
    uint32_t claims_count;
    uint32_t waiters_count;
    uint32_t lockfiles_count;
};

/* Gets the current session of a node, even if that session has ended. */
bool lock_table_get_session(const struct lock_table *table, uint64_t node,
                            struct session_view *ret_view);
/* Whether there is a session of this incarnation, current or not. */
bool lock_table_has_session(const struct lock_table *table, uint64_t node, uint64_t incarnation);
/* Gets the result of command `seq` of a node's current session. Returns false if the result has not
 * been stored or has already been discarded. */
bool lock_table_get_result(const struct lock_table *table, uint64_t node, uint64_t seq,
                           struct command_result *ret_result);

/* How much all sessions of a node hold together. Manual claims belong to no node, and are not
 * counted. */
struct held_counts {
    uint32_t claims;
    uint32_t lockfiles;
    uint32_t all;
};
struct held_counts lock_table_held_by(const struct lock_table *table, uint64_t node);

/* Iterates over all sessions, in no particular order. Start with `*cursor` set to 0. Returns false
 * at the end. */
bool lock_table_walk_sessions(const struct lock_table *table, uint32_t *cursor,
                              struct session_view *ret_view);
/* These get a session's first claim with a token above `after_token`, and its first waiter with a
 * queue position above `after_position`. Pass 0 to begin an iteration. The lookup is fast if the
 * session has a claim or waiter whose token or position is the value passed, or that value plus
 * one. */
bool lock_table_next_claim_of(const struct lock_table *table, uint64_t node, uint64_t incarnation,
                              uint64_t after_token, struct claim_view *ret_view);
bool lock_table_next_waiter_of(const struct lock_table *table, uint64_t node, uint64_t incarnation,
                               uint64_t after_position, struct claim_view *ret_view);

/* Finds the claim that was granted to `handle` for command `seq` of a node's current session. */
bool lock_table_find_claim(const struct lock_table *table, uint64_t node, uint64_t handle,
                           uint64_t seq, struct claim_view *ret_view);
/* Finds any claim of a handle or, if it has none, any of its waiters. */
bool lock_table_find_by_handle(const struct lock_table *table, uint64_t node, uint64_t incarnation,
                               uint64_t handle, struct claim_view *ret_view);
/* How many claims an incarnation of a node has. */
uint32_t lock_table_count_held(const struct lock_table *table, uint64_t node, uint64_t incarnation);
/* These return whether a handle has a claim whose token is not `except`, and whether the handle
 * waits for a claim. */
bool lock_table_handle_holds(const struct lock_table *table, uint64_t node, uint64_t incarnation,
                             uint64_t handle, uint64_t except);
bool lock_table_handle_waits(const struct lock_table *table, uint64_t node, uint64_t incarnation,
                             uint64_t handle);
/* Finds the claim under which a process is running. `processes` lists the process, its parent, its
 * grandparent and so on. Among the claims of `node` whose files were opened by one of these
 * processes, returns the token of the claim whose opener comes first in the list, or 0 if none is
 * found. Claims that `processes[0]` has requested itself are ignored. */
uint64_t lock_table_token_of_nearest(const struct lock_table *table, uint64_t node,
                                     const struct process *processes, size_t count);
/* Whether one of `processes` has acquired or opened one of the latest claims of `node`, and that
 * claim admits nobody else: it is exclusive, and not one slot of several. */
bool lock_table_has_mutex_of(const struct lock_table *table, uint64_t node,
                             const struct process *processes, size_t count);

#endif
