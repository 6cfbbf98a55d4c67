/* Helpers and names of nodes for the tests of the rows of README.md. */
#ifndef TESTS_UNIT_INTERLEAVINGS_H
#define TESTS_UNIT_INTERLEAVINGS_H

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "tests/lib/node_cluster.h"
#include "tests/lib/tap.h"

/* Voters, the first of which leads at first; a node that only holds. */
enum { A = 1, B = 2, C = 3, N = 4, COPY = 5 };

/* A cluster led by A, in which everybody is ready and knows lock `l`. */
static inline struct nodes *rows_begin(uint32_t ttl_ms)
{
    struct nodes *nodes = nodes_open(3, 1, ttl_ms);
    nodes_lead(nodes, A);
    int error = nodes_mkdir(nodes, A, "l");
    nodes_run(nodes, 300);
    if (error || !nodes_lock(nodes, N, "l"))
        tap_ok(false, "a new cluster makes a lock that its learner sees");
    nodes_end_loans(nodes);
    return nodes;
}

/* A claim on lock `l` by creating, under watch. */
static inline void rows_claim(struct nodes *nodes, uint32_t at, const char *name, uint32_t pid,
                              struct nodes_file *ret_file)
{
    *ret_file = (struct nodes_file){at, 0, 0};
    tap_equal(nodes_claim(nodes, at, "l", name, pid, ret_file), 0, "server %u claims %s",
              (unsigned)at, name);
    nodes_watch(nodes, ret_file);
}

/* Asks for an exclusive claim of a kind on a name of lock `l`, and returns the slot. For flock and
 * fcntl it opens the file first. The owner of an fcntl lock is the pid. */
static inline uint32_t rows_ask_claim(struct nodes *nodes, uint32_t at, const char *name,
                                      enum claim_kind kind, bool wait, uint32_t pid,
                                      struct nodes_file *ret_file)
{
    *ret_file = (struct nodes_file){at, 0, 0};
    if (kind == CLAIM_CREATE)
        return nodes_ask_create(nodes, at, nodes_lock(nodes, at, "l"), name, true, pid);
    nodes_open_file(nodes, at, "l", name, pid, ret_file);
    return kind == CLAIM_FLOCK
               ? nodes_ask_flock(nodes, ret_file, NODE_FLOCK_EXCLUSIVE, wait, pid)
               : nodes_ask_fcntl(nodes, ret_file, NODE_FLOCK_EXCLUSIVE, wait, pid, pid);
}

/* The same, for a claim that must be granted. It is not under watch. */
static inline void rows_hold(struct nodes *nodes, uint32_t at, const char *name,
                             enum claim_kind kind, uint32_t pid, struct nodes_file *ret_file)
{
    const uint32_t slot = rows_ask_claim(nodes, at, name, kind, false, pid, ret_file);
    if (nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS))
        tap_ok(false, "server %u gets a claim of kind %d on %s", (unsigned)at, (int)kind, name);
    else if (kind == CLAIM_CREATE)
        nodes_file_of(nodes, at, slot, ret_file);
}

/* From now on, nodes_take_over() is possible for a server that holds nothing yet. */
static inline void rows_mirror(struct nodes *nodes, uint32_t at)
{
    nodes_crash(nodes, at, false);
    nodes_at(nodes, at)->is_mirrored = true;
    nodes_start(nodes, at);
    nodes_run(nodes, NODES_ELECTION_MS);
}

static inline int rows_token(struct nodes *nodes, const struct nodes_file *file)
{
    uint64_t token;
    return nodes_token(nodes, file, &token);
}

static inline bool rows_is_lost(struct nodes *nodes, const void *file)
{
    return rows_token(nodes, file) == -ESTALE;
}

/* There is a connection anew: a node renews at once, and has the acknowledgement. */
static inline void rows_renew(struct nodes *nodes, uint32_t at, uint32_t leader)
{
    nodes_connect(nodes, at, leader);
    nodes_run(nodes, 20);
}

/* Sends N a snapshot of the entries that it has missed. */
static inline void rows_give_snapshot(struct nodes *nodes)
{
    nodes_run(nodes, 100);
    for (uint32_t at = A; at <= C; at++)
        nodes_make_snapshot(nodes, at);
    nodes_let_go_all(nodes);
    nodes_reconnect(nodes, N, A);
    nodes_run(nodes, 500);
}

/* The disks of B and C take long: nothing commits, while heartbeats are answered. */
static inline void rows_hold_disks(struct nodes *nodes)
{
    nodes_at(nodes, B)->holds_writes = nodes_at(nodes, C)->holds_writes = true;
}

static inline void rows_let_disks_go(struct nodes *nodes)
{
    for (uint32_t at = B; at <= C; at++) {
        nodes_at(nodes, at)->holds_writes = false;
        nodes_persist(nodes, at);
    }
}

/* Somebody tries to claim until that works, while it is watched that the old claim is not valid
 * beside the new one. Returns after how long; UINT64_MAX: not within that time. */
static inline uint64_t rows_claim_at_last(struct nodes *nodes, uint32_t at, const char *name,
                                          uint32_t pid, uint64_t max_ms,
                                          struct nodes_file *ret_file)
{
    uint64_t begin_ms = nodes->true_ms;
    while (nodes->true_ms < begin_ms + max_ms) {
        if (nodes_claim(nodes, at, "l", name, pid, ret_file) == 0) {
            nodes_watch(nodes, ret_file);
            nodes_check_watched(nodes);
            return nodes->true_ms - begin_ms;
        }
        nodes_run(nodes, 10);
    }
    return UINT64_MAX;
}

#endif
