/*
 * Reads private members of a node, for the harnesses. They cannot include the node's internal
 * headers, whose names clash with their own.
 */
#ifndef TESTS_NODE_INSPECT_H
#define TESTS_NODE_INSPECT_H

#include <stdbool.h>
#include <stdint.h>

#include "fs/base/span.h"

struct node;
struct raft;

struct raft *node_inspect_raft(const struct node *node);
/* Whether the node has entries in memory, beyond the few that a leader keeps for followers, or
 * still reserves snapshot room for any. */
bool node_inspect_keeps_entries(const struct node *node);
/* How long the node would treat the claim as held without a further renewal, by its own clock. */
uint64_t node_inspect_held_ms(const struct node *node, uint64_t handle);
/* The same for any claim with this TTL. */
uint64_t node_inspect_lease_left_ms(const struct node *node, uint32_t ttl_ms);
/* Counts open files and inodes of files. */
uint32_t node_inspect_files(const struct node *node);
/* Whether the usage of all users adds up to the totals. */
bool node_inspect_adds_up(const struct node *node);
/* Whether its clock has missed some time, and no renewal has made up for that yet. */
bool node_inspect_was_paused(const struct node *node);
/* These return the kernel's inode number of a lock or a file, or 0 if the kernel knows none.
 * `claim` is the claim that created the file, or 0. */
uint64_t node_inspect_lock_inode(const struct node *node, uint64_t lock);
uint64_t node_inspect_file_inode(const struct node *node, uint64_t lock, struct span name,
                                 uint64_t claim);
/* Whether the node answers stat(2) of a lock from recent data, as the kernel's cache would. */
bool node_inspect_caches_locks(const struct node *node);
/* The number of the round trip for reads that is under way; 0: there is none. */
uint64_t node_inspect_read_round(const struct node *node);
bool node_inspect_has_keyed_loan(const struct node *node, uint64_t now_ms);
/* Whether it has given up waiting for a majority. */
bool node_inspect_is_stalled(const struct node *node);
uint64_t node_inspect_incarnation(const struct node *node);
/* The number of its last command. */
uint64_t node_inspect_seq(const struct node *node);
bool node_inspect_has_deferred_removals(const struct node *node);
/* Makes the node take a directory for busy (rule C34). No other function here changes a node. */
void node_inspect_make_busy(struct node *node, uint64_t inode);
/* The number of the first command that it does not try to send yet; 0: there is none. */
uint64_t node_inspect_kept_back(const struct node *node);
/* Whether a batch of its commands is under way. */
bool node_inspect_has_batch(const struct node *node);
/* How many sessions the node tracks as the leader. */
unsigned node_inspect_lessees(const struct node *node);
/* Returns the lock of an open file. Its name is put into `buffer`, which has LIMIT_NAME_BYTES. */
uint64_t node_inspect_file_of(const struct node *node, uint64_t handle, char *buffer,
                              struct span *ret_name);

#endif
