/*
 * Manual claims in the lock table: those that people take by `lockfs lock` (rule C27).
 *
 * KEEP takes an exclusive flock claim out of its session. It stays a claim like any other, with its
 * token and its file, but its node, incarnation and process are 0. It belongs to a user and to a
 * *holder*, which is a text, and ends only by GIVE_BACK, by FORCE, or when its time is over. No
 * delay follows. A user and holder have at most one on each resource.
 *
 * Ordinary files can have one only in the root, where flock and fcntl exclude each other. Such a
 * file keeps its names until the claim ends, so that nobody can lock a new file of the same name.
 *
 * Time. The table knows how much of each claim's time is left. With COUNT_TIME, the leader
 * subtracts the time that it has measured from the claims that were kept before the measurement
 * began. Each KEEP gets an id for this purpose. For example, if a claim is renewed during a
 * measurement of 10 s, its new id exempts it from that COUNT_TIME.
 */
#ifndef FS_STATE_LOCKS_MANUAL_CLAIMS_H
#define FS_STATE_LOCKS_MANUAL_CLAIMS_H

#include "fs/state/lock_table.h"

struct manual_view {
    uint64_t token;
    uint64_t left_ms;   /* 0: it has no time limit */
    int64_t counted_ms; /* when `left_ms` was set, by the wall clock, for display */
    bool by_learner;    /* only learners have kept it, and so learners may end it (rule C24) */
    char node[LIMIT_MEMBER_NAME_BYTES + 1]; /* the name of the member that has kept it last */
    char holder[LIMIT_HOLDER_BYTES + 1];
    char reason[LIMIT_REASON_BYTES + 1];
};

/* The one that a KEEP or GIVE_BACK would change; NULL if there is none. */
const struct manual_view *lock_table_manual_for(const struct lock_table *table,
                                                const struct command *command);

struct manual_times {
    /* The least time left among claims kept before `before_id`; 0: none has a time limit. */
    uint64_t shortest_ms;
    bool has_later; /* a claim with a time limit was kept since `before_id` */
};

/* `before_id` is a value of `next_id`. The cost is linear in the number of manual claims. */
struct manual_times lock_table_manual_times(const struct lock_table *table, uint64_t before_id);

#endif
