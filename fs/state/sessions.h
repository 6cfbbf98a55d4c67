/* Queries about sessions. A session belongs to one incarnation of a node's daemon, and owns that
 * daemon's claims, its waiters and the results of its recent commands. lock_table.h describes how
 * sessions begin and end. Functions with an output return false if they find nothing. */
#ifndef FS_STATE_SESSIONS_H
#define FS_STATE_SESSIONS_H

#include "queries.h"

struct session_view {
    uint64_t node;
    uint64_t incarnation;
    uint64_t seq; /* of the last command applied */
    uint64_t acked;
    uint8_t boot_id[BOOT_ID_BYTES];
    uint64_t file_device;
    uint64_t file_inode;
    bool current;
    bool ended;
    bool suspect;
    uint32_t silent_ms; /* as leaders have logged it (rule C1) */
    uint32_t format;    /* the latest one that its daemon knows */
    uint32_t claims_count;
    uint32_t waiters_count;
    uint32_t lockfiles_count;
};

/* The current session of a node, even if it has ended. */
bool lock_table_get_session(const struct lock_table *table, uint64_t node,
                            struct session_view *ret_view);
/* Whether there is a session of this incarnation, current or not. */
bool lock_table_has_session(const struct lock_table *table, uint64_t node, uint64_t incarnation);
/* The result of command `seq` of a node's current session, if it is still kept. */
bool lock_table_get_result(const struct lock_table *table, uint64_t node, uint64_t seq,
                           struct command_result *ret_result);

/* What the sessions of a node hold. Manual claims belong to no node. */
struct held_counts {
    uint32_t claims;
    uint32_t lockfiles;
    uint32_t all;
};
struct held_counts lock_table_held_by(const struct lock_table *table, uint64_t node);

/* All sessions, in no particular order. `cursor` is 0 at first. False at the end. */
bool lock_table_walk_sessions(const struct lock_table *table, uint32_t *cursor,
                              struct session_view *ret_view);
/* The next claim of a session after `after_token`, in order of token, or its next waiter, in order
 * of position; 0 begins at the start. This is fast if `after` still exists, or is one less than the
 * next. */
bool lock_table_next_claim_of(const struct lock_table *table, uint64_t node, uint64_t incarnation,
                              uint64_t after_token, struct claim_view *ret_view);
bool lock_table_next_waiter_of(const struct lock_table *table, uint64_t node, uint64_t incarnation,
                               uint64_t after_position, struct claim_view *ret_view);

/* The claim that command `seq` of a handle of a node's current session has led to. */
bool lock_table_find_claim(const struct lock_table *table, uint64_t node, uint64_t handle,
                           uint64_t seq, struct claim_view *ret_view);
/* Any claim of a handle, or else any of its waiters. */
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
/* The token of a claim of `node` whose file was opened by the earliest possible one of `processes`,
 * or 0. Claims that the first process has asked for do not count. */
uint64_t lock_table_token_of_nearest(const struct lock_table *table, uint64_t node,
                                     const struct process *processes, size_t count);

#endif
