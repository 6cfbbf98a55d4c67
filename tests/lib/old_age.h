/*
 * Clusters that are old when a test begins: nothing is locked in them, and the numbers that grow
 * with age are as large as after years. `OLD=33` and `OLD=62` choose how old; see tests/README.md.
 */
#ifndef TESTS_LIB_OLD_AGE_H
#define TESTS_LIB_OLD_AGE_H

#include "fs/node.h"

/* The last value that each counter has handed out. */
struct old_age {
    uint64_t token;
    uint64_t id; /* of locks, files, waiters, and so on */
    uint64_t index;
    uint64_t term;
};

/* The next tokens will pass 2 to the power of `age`. Returns false for an unsupported age. */
bool old_age_get(uint64_t age, struct old_age *ret_old);

typedef void old_age_visitor(void *context, struct span record);

/* Visits the snapshot records of such a cluster, with the members of `config`. */
void old_age_save(const struct old_age *old, const struct node_limits *limits,
                  const struct node_config *config, old_age_visitor *visitor, void *context);

#endif
