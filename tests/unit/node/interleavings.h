/*
 * Node names and helpers for tests that drive a simulated cluster step by step. The prefix `rows_`
 * refers to the table of interleavings in README.md.
 */
#ifndef TESTS_UNIT_INTERLEAVINGS_H
#define TESTS_UNIT_INTERLEAVINGS_H

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "tests/lib/node_cluster.h"
#include "tests/lib/tap.h"

/* Node IDs. A, B and C are voters, and A is the first leader. N is a learner. The last ID is for a
 * clone. */
enum { A = 1, B = 2, C = 3, N = 4, CLONE = 5 };

/* Returns a running cluster that is led by A and has the lock `l`. All nodes are ready. */
static inline struct nodes *rows_begin(uint32_t ttl_ms)
{
    struct nodes *nodes = nodes_open(3, 1, ttl_ms);
    nodes_lead(nodes, A);
    int error = nodes_mkdir(nodes, A, "l");
    nodes_run(nodes, 300);
    if (error || !nodes_lock(nodes, N, "l"))
        tap_ok(false, "a new cluster makes a lock that its learner sees");
    nodes_end_read_leases(nodes);
    return nodes;
}

/* Acquires lock `l` on node `at` by creating `name` with O_EXCL. The harness then watches the
 * claim, and fails the test if a conflicting claim is valid at the same time. */
static inline void rows_claim(struct nodes *nodes, uint32_t at, const char *name, uint32_t pid,
                              struct nodes_file *ret_file)
{
    *ret_file = (struct nodes_file){at, 0, 0};
    tap_equal(nodes_claim(nodes, at, "l", name, pid, ret_file), 0, "node %u claims %s",
              (unsigned)at, name);
    nodes_watch(nodes, ret_file);
}

/* Requests an exclusive claim on the file `name` in lock `l`, and returns the request's slot
 * without waiting for the reply. For flock and fcntl, the file is opened first. `pid` also serves
 * as the owner of an fcntl lock. */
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

/* Like rows_ask_claim(), but waits for the reply and fails the test unless the claim is granted.
 * The harness does not watch this claim for conflicts. */
static inline void rows_hold(struct nodes *nodes, uint32_t at, const char *name,
                             enum claim_kind kind, uint32_t pid, struct nodes_file *ret_file)
{
    const uint32_t slot = rows_ask_claim(nodes, at, name, kind, false, pid, ret_file);
    if (nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS))
        tap_ok(false, "node %u gets a claim of kind %d on %s", (unsigned)at, (int)kind, name);
    else if (kind == CLAIM_CREATE)
        nodes_file_of(nodes, at, slot, ret_file);
}

/* Restarts node `at` with a checkpoint, so that nodes_take_over() can later simulate a live
 * restart. The node must not hold any claim yet. */
static inline void rows_checkpoint(struct nodes *nodes, uint32_t at)
{
    nodes_crash(nodes, at, false);
    nodes_at(nodes, at)->is_checkpointed = true;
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

/* Reports a new connection to the leader, which makes node `at` renew its lease immediately, and
 * waits for the acknowledgement. */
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

/* Stalls the disks of B and C. Nothing can commit, but both nodes still answer heartbeats. */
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

/* Retries a claim on node `at` until it is granted, and checks that no watched earlier claim is
 * still valid. Returns the milliseconds that this took, or UINT64_MAX if `max_ms` passed first. */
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
