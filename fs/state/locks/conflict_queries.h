/* Queries about conflicts: whether a request would be granted, which claims block it, and which
 * byte ranges an fcntl owner holds. A node uses them to answer calls such as F_GETLK without
 * writing to the log. lock_table.h defines when two claims conflict. */
#ifndef FS_STATE_LOCKS_CONFLICT_QUERIES_H
#define FS_STATE_LOCKS_CONFLICT_QUERIES_H

#include "fs/state/queries.h"

/* Whether a claim or a delay would block a request for the file `name` from somebody who holds
 * nothing there. */
bool lock_table_is_taken(const struct lock_table *table, uint64_t lock, struct span name,
                         enum claim_mode mode);

/* Whether a claim or a delay blocks this flock or fcntl ACQUIRE, so that a non-blocking request
 * would be refused without changing anything. Returns false if only waiters are in the way. The
 * sender's permissions are not checked. */
bool lock_table_would_refuse(const struct lock_table *table, const struct command *acquire);

/* Whether the waiter at `position` is now part of a cycle of waits, no matter who closed the cycle.
 * This costs as much as queueing a request, and nothing if no present waiter has closed a cycle. It
 * writes only to scratch space, not to the replicated state. */
bool lock_table_is_in_deadlock(struct lock_table *table, uint64_t position);

/* Whether there is a waiter for exactly this name. */
bool lock_table_is_waited_for(const struct lock_table *table, uint64_t lock, struct span name);
/* Counts the waiters for the resource of the file `name`. Returns 0, 1, or 2 for two or more. */
uint32_t lock_table_count_waiters(const struct lock_table *table, uint64_t lock, struct span name);

/* lock_table_next_range() iterates over the byte ranges of the claim `token`, merging adjacent
 * bytes of the same mode. Pass 0 as `start` at first, and then the byte after the previous range.
 * It returns false at the end. */
struct range_view {
    uint64_t start;
    uint64_t end;
    enum claim_mode mode;
};

bool lock_table_next_range(const struct lock_table *table, uint64_t token, uint64_t start,
                           struct range_view *ret_view);

/* Finds the first byte from `start` to `end` that an fcntl owner of `node` holds on a file.
 * `ret_view` receives the claim that has this byte, and `ret_last` the end of that claim's range
 * around the byte. */
bool lock_table_next_held(const struct lock_table *table, uint64_t node, uint64_t owner,
                          uint64_t lock, struct span name, uint64_t start, uint64_t end,
                          struct claim_view *ret_view, uint64_t *ret_last);

/* Whether an fcntl owner of a node has held something on a file ever since `token` was granted, and
 * none of its claims there has expired or been broken in that time. */
bool lock_table_has_kept(const struct lock_table *table, uint64_t node, uint64_t owner,
                         uint64_t lock, struct span name, uint64_t token);

/* An fcntl lock request, as the conflict queries below take it. */
struct fcntl_request {
    uint64_t node;
    uint64_t handle;
    uint64_t owner;
    enum claim_mode mode;
    uint64_t start;
    uint64_t end;
};

/* For F_GETLK: iterates over the ranges that conflict with a request for the file `name`. `after`
 * is the previous result, or NULL at first. Owners come in the order in which they began to hold
 * something on their file, and the ranges of one owner in byte order. `ret_view` describes the
 * claim that has the first conflicting byte. Its range is extended to all adjacent bytes that the
 * owner holds in the same mode, even under other claims. */
bool lock_table_get_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                             const struct fcntl_request *request, const struct claim_view *after,
                             struct claim_view *ret_view);
/* Whether lock_table_get_obstacle() would find a conflicting range. This is faster than getting
 * it. */
bool lock_table_has_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                             const struct fcntl_request *by);

/* Finds the first range within the requested bytes that the requesting owner itself holds, under a
 * claim that `counts` accepts. `ret_view` is filled as by lock_table_get_obstacle(). */
bool lock_table_get_own_range(const struct lock_table *table, uint64_t lock, struct span name,
                              const struct fcntl_request *by, claim_filter *counts,
                              const void *context, struct claim_view *ret_view);

/* Like lock_table_get_obstacle(), but returns any conflicting range of a claim that `counts`
 * accepts. Where there are very many, this is faster than finding the first. */
bool lock_table_find_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                              const struct fcntl_request *request, claim_filter *counts,
                              const void *context, struct claim_view *ret_view);

/* Whether `request` would be granted in a lock with a numeric limit, if only the claims that
 * `counts` accepts existed. The cost is linear in the number of the lock's claims. */
bool lock_table_fits_beside(const struct lock_table *table, uint64_t lock, struct span name,
                            const struct fcntl_request *request, claim_filter *counts,
                            const void *context);

#endif
