/*
 * Compares a lock table with the naive model, a simple reference implementation, using all queries
 * of fs/state/lock_table.h.
 */
#ifndef TESTS_NAIVE_COMPARE_H
#define TESTS_NAIVE_COMPARE_H

#include "naive_model.h"

/* The caller sets the first six members, and zeroes the rest. */
struct naive_compare {
    const struct lock_table *table;
    const struct naive_model *model; /* the comparison writes to the `mark` fields of its records */
    uint64_t random;          /* random state, for sampling where a full comparison is too slow */
    uint64_t nodes;           /* number of nodes, whose ids begin at 1 */
    const struct span *names; /* all names that commands may have used */
    size_t names_count;

    uint64_t highest_file;
    uint64_t highest_position;
    uint64_t obstacles; /* number of sampled fcntl requests that had a conflict */
    uint64_t free_ways; /* number of those that had none */
    const char *query;  /* the current query, for the failure message */
    uint64_t query_lock;
    const char *query_name;
    char message[512];
};

/* Returns false and sets the message at the first difference. */
bool naive_compare(struct naive_compare *c);

#endif
