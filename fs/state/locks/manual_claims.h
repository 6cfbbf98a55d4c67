/*
 * Manual claims: the claims that people take with `lockfs lock`, and that need no running process
 * (rule C27).
 *
 * The command KEEP detaches an exclusive flock claim from its session. The claim keeps its token
 * and file and conflicts as before, but its node, incarnation and process become 0. It now belongs
 * to a user and a *holder*, which is just a text. It ends only by GIVE_BACK, by FORCE, or when its
 * time is over, and no delay follows.
 *
 * An ordinary file can have a manual claim only in the root, where flock and fcntl exclude each
 * other. Such a file keeps its names until the claim ends, so that nobody can lock a new file of
 * the same name.
 *
 * Time. The table stores how much time each claim has left. The leader measures elapsed time and
 * subtracts it with COUNT_TIME, but only from claims that were taken or renewed before the
 * measurement began. Each KEEP gets an id for this purpose. For example, if a claim is renewed
 * during a measurement of 10 s, its new id exempts it from that COUNT_TIME.
 */
#ifndef FS_STATE_LOCKS_MANUAL_CLAIMS_H
#define FS_STATE_LOCKS_MANUAL_CLAIMS_H

#include "fs/state/lock_table.h"

struct manual_view {
    uint64_t token;
    uint64_t left_ms;   /* remaining time; 0 if the claim has no time limit */
    int64_t counted_ms; /* when `left_ms` was set, by the wall clock, for display */
    bool by_learner;    /* only learners have taken or renewed the claim, so learners may end it */
    char node[LIMIT_MEMBER_NAME_BYTES + 1]; /* the node that last took or renewed the claim */
    char holder[LIMIT_HOLDER_BYTES + 1];
    char reason[LIMIT_REASON_BYTES + 1];
};

/* Returns the manual claim that a KEEP would renew or a GIVE_BACK would release, or NULL. */
const struct manual_view *lock_table_manual_for(const struct lock_table *table,
                                                const struct command *command);

struct manual_times {
    /* The shortest remaining time among the claims last taken or renewed before `before_id`. 0 if
     * none of them has a time limit. */
    uint64_t shortest_ms;
    bool has_later; /* a claim with a time limit was taken or renewed since `before_id` */
};

/* Summarizes the remaining times of the manual claims. `before_id` is an earlier value of the
 * table's `next_id`. The cost is linear in the number of manual claims. */
struct manual_times lock_table_manual_times(const struct lock_table *table, uint64_t before_id);

#endif
