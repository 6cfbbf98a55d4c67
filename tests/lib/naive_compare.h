/* Compares a lock table with the naive model, through all queries of fs/state/lock_table.h. */
#ifndef TESTS_NAIVE_COMPARE_H
#define TESTS_NAIVE_COMPARE_H

#include "naive_model.h"

/* The caller sets the first six members, and zeroes the rest. */
struct naive_compare {
    const struct lock_table *table;
    const struct naive_model *model; /* the comparison changes its marks */
    uint64_t random;                 /* picks samples where a full comparison is too slow */
    uint64_t nodes;                  /* how many; they are numbered from 1 */
    const struct span *names;        /* that may be in use */
    size_t names_count;

    uint64_t highest_file;
    uint64_t highest_position;
    uint64_t obstacles; /* counts the requests that met an obstacle */
    uint64_t free_ways; /* counts those that met none */
    const char *query;  /* the current query, for the message */
    uint64_t query_lock;
    const char *query_name;
    char message[512];
};

/* Returns false and sets the message at the first difference. */
bool naive_compare(struct naive_compare *c);

#endif
