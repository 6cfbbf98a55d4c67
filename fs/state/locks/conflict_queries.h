/* Queries about conflicts: whether a request would be granted, which claims block it, and which
 * byte ranges an fcntl owner holds. A node uses them to answer calls such as F_GETLK without
 * writing to the log. lock_table.h defines when two claims conflict. */
#ifndef FS_STATE_LOCKS_CONFLICT_QUERIES_H
#define FS_STATE_LOCKS_CONFLICT_QUERIES_H

#include "fs/state/queries.h"

/* Whether a request for file `name` by somebody who holds nothing there would conflict. */
bool lock_table_is_taken(const struct lock_table *table, uint64_t lock, struct span name,
                         enum claim_mode mode);

/* Whether a claim or a delay is in the way of an ACQUIRE by flock or fcntl, so that one which does
 * not wait would be refused and change nothing. The answer is false if only waiters are in the way.
 * The rights of the sender are not checked. */
bool lock_table_would_refuse(const struct lock_table *table, const struct command *acquire);

/* Whether a waiter is part of a cycle of waits now, whoever closed it. This costs as much as
 * queueing a request, and nothing if no waiter has ever closed a cycle. What it writes into the
 * table is not part of the state. */
bool lock_table_is_in_deadlock(struct lock_table *table, uint64_t position);

/* Whether there is a waiter for exactly this name. */
bool lock_table_is_waited_for(const struct lock_table *table, uint64_t lock, struct span name);
/* The number of waiters for the resource of file `name`: 0, 1, or 2 for any number above. */
uint32_t lock_table_count_waiters(const struct lock_table *table, uint64_t lock, struct span name);

/* The next range of bytes of a claim. Adjacent bytes of one mode are one range. `start` is 0 at
 * first, then the byte after the last range. False at the end. */
struct range_view {
    uint64_t start;
    uint64_t end;
    enum claim_mode mode;
};

bool lock_table_next_range(const struct lock_table *table, uint64_t token, uint64_t start,
                           struct range_view *ret_view);

/* The claim that has the first byte between `start` and `end` that an fcntl owner of a node holds
 * on a file. `ret_last` is the last byte of that piece of the claim. */
bool lock_table_next_held(const struct lock_table *table, uint64_t node, uint64_t owner,
                          uint64_t lock, struct span name, uint64_t start, uint64_t end,
                          struct claim_view *ret_view, uint64_t *ret_last);

/* Whether an fcntl owner of a node has held something on a file ever since `token` was granted, and
 * none of its claims there has expired or been broken in that time. */
bool lock_table_has_kept(const struct lock_table *table, uint64_t node, uint64_t owner,
                         uint64_t lock, struct span name, uint64_t token);

/* A request by fcntl. */
struct fcntl_request {
    uint64_t node;
    uint64_t handle;
    uint64_t owner;
    enum claim_mode mode;
    uint64_t start;
    uint64_t end;
};

/* For F_GETLK: the first range after `after` (NULL: the first of all) that conflicts with a request
 * for file `name`. Owners come in the order in which they began to hold something of their file,
 * and their ranges in order of bytes. `ret_view` describes the claim that has the first conflicting
 * byte; its range and mode are those of all bytes that the owner holds around that one, without a
 * gap and in one mode, by whatever claims. */
bool lock_table_get_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                             const struct fcntl_request *request, const struct claim_view *after,
                             struct claim_view *ret_view);
/* Whether there is any such range, which takes less time to find out. */
bool lock_table_has_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                             const struct fcntl_request *by);

/* The first range within the bytes of a request that its own owner holds, by a claim that `counts`
 * accepts. It is described as by lock_table_get_obstacle(). */
bool lock_table_get_own_range(const struct lock_table *table, uint64_t lock, struct span name,
                              const struct fcntl_request *by, claim_filter *counts,
                              const void *context, struct claim_view *ret_view);

/* Like lock_table_get_obstacle(), but returns any conflicting range of a claim that `counts`
 * accepts. Where there are very many, this is faster than finding the first. */
bool lock_table_find_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                              const struct fcntl_request *request, claim_filter *counts,
                              const void *context, struct claim_view *ret_view);

/* Whether such a request would be granted in a lock whose limit is a number, if only those claims
 * existed that `counts` accepts. The cost is linear in the number of the lock's claims. */
bool lock_table_fits_beside(const struct lock_table *table, uint64_t lock, struct span name,
                            const struct fcntl_request *request, claim_filter *counts,
                            const void *context);

#endif
