/*
 * Lets a test start with an "old" cluster, in which nothing is locked but tokens, ids, terms and
 * log indices are already very large. The environment settings `OLD=33` and `OLD=62` choose the
 * age: tokens begin just below 2 to that power.
 */
#ifndef TESTS_LIB_OLD_AGE_H
#define TESTS_LIB_OLD_AGE_H

#include "fs/node/node.h"

/* The last value that each counter has handed out. */
struct old_age {
    uint64_t token;
    uint64_t id; /* last id given to a lock, file, waiter or other record */
    uint64_t index;
    uint64_t term;
};

/* Chooses counters so that tokens will soon pass 2 to the power of `age`. Returns false unless
 * `age` is 33 or 62. */
bool old_age_get(uint64_t age, struct old_age *ret_old);

typedef void old_age_visitor(void *context, struct span record);

/* Passes each snapshot record of an old cluster to `visitor`. The members are those of `config`. */
void old_age_save(const struct old_age *old, const struct node_limits *limits,
                  const struct node_config *config, old_age_visitor *visitor, void *context);

#endif
