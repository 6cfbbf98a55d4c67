/*
 * Helpers for tests in which a user tries to make commands as expensive as possible. They use the
 * lock table of root_rig.h, with the real daemon's limits and an additional learner.
 */
#ifndef TESTS_GREEDY_USER_H
#define TESTS_GREEDY_USER_H

#include "root_rig.h"

enum { GREEDY_LEARNER = 2 }; /* the learner's id; the other nodes are trusted */

void greedy_begin(void);

/* A lock request. It uses flock if `owner` is 0, and covers the whole file if `bytes` is 0. Each
 * handle belongs to a separate process. */
struct greedy_request {
    int64_t lock;
    uint32_t file; /* the file's name, as a number */
    uint64_t handle;
    uint64_t owner;
    uint64_t start;
    uint64_t bytes;
    bool is_shared;
    bool waits;
};

/* Each of these applies one command, and returns an id, a token, 0 or a negative errno. */
int64_t greedy_lock(struct greedy_request request);
int64_t greedy_unlock(struct greedy_request request);
int64_t greedy_force(int64_t lock, uint32_t file);
int64_t greedy_set_limit(int64_t lock, uint32_t limit);
int64_t greedy_chmod(int64_t lock, uint32_t mode);
int64_t greedy_make_lock(int64_t parent, const char *name);

/* Applies the leader's command that marks a node as suspected to be down, or clears that mark. */
void greedy_suspect(uint64_t node, bool is_suspect);
/* Ends all lock delays, and returns how many there were. */
uint32_t greedy_end_delays(void);

/* Formats a path in one of two static buffers, so the result survives one further call. */
__attribute__((format(printf, 1, 2))) const char *greedy_path(const char *format, ...);

#endif
