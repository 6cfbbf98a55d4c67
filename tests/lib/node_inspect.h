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
/* Returns how long the node would treat the handle's claim as held without another renewal, by its
 * own clock. */
uint64_t node_inspect_held_ms(const struct node *node, uint64_t handle);
/* The same for any claim with this TTL. */
uint64_t node_inspect_lease_left_ms(const struct node *node, uint32_t ttl_ms);
/* Returns the number of open files plus the number of file inodes. */
uint32_t node_inspect_files(const struct node *node);
/* Whether the usage of all users adds up to the totals. */
bool node_inspect_adds_up(const struct node *node);
/* Returns true if the node's clock has missed some time, and it has not renewed its lease since. */
bool node_inspect_was_paused(const struct node *node);
/* These return the kernel's inode number of a lock or a file, or 0 if the kernel knows none.
 * `claim` is the claim that created the file, or 0. */
uint64_t node_inspect_lock_inode(const struct node *node, uint64_t lock);
uint64_t node_inspect_file_inode(const struct node *node, uint64_t lock, struct span name,
                                 uint64_t claim);
/* Whether the node answers stat(2) of a lock from recent data, as the kernel's cache would. */
bool node_inspect_caches_locks(const struct node *node);
/* Returns the number of the read round trip to the leader that is in flight, or 0. */
uint64_t node_inspect_read_round(const struct node *node);
bool node_inspect_has_keyed_read_lease(const struct node *node, uint64_t now_ms);
/* Returns true if the node has given up waiting for a quorum. */
bool node_inspect_is_stalled(const struct node *node);
uint64_t node_inspect_incarnation(const struct node *node);
/* Returns the sequence number of the node's last command. */
uint64_t node_inspect_seq(const struct node *node);
bool node_inspect_has_deferred_removals(const struct node *node);
/* Makes the node treat a directory as busy, so that it has the kernel retry creates and unlinks
 * there (rule C34). It also records `queued` restarted calls whose threads never come back. Only
 * this function and the next change a node. */
void node_inspect_make_busy(struct node *node, uint64_t inode, uint64_t queued);
/* From now on, adds each visit to a handle, a handle's summary or a fence to `*visits`. */
void node_inspect_count_visits(struct node *node, uint64_t *visits);
/* Counts the restarted calls in the directory with this inode id, or in all if it is 0. */
unsigned node_inspect_restarted_calls(const struct node *node, uint64_t directory);
/* Returns the inode id of the directory in which the unapplied command `seq` may create, fill or
 * remove a lockfile, or 0 if it does something else. With `has_applied`, the file of a write may
 * have changed since the node looked at it, so the node's own answer is returned. */
uint64_t node_inspect_lockfile_directory(const struct node *node, uint64_t seq, bool has_applied);
/* Returns the sequence number of the first command that the node is deferring, or 0. */
uint64_t node_inspect_kept_back(const struct node *node);
/* Returns true if a batch of the node's commands is in flight. */
bool node_inspect_has_batch(const struct node *node);
/* How many sessions the node tracks as the leader. */
unsigned node_inspect_tracked_sessions(const struct node *node);
/* Returns the lock id of an open file, and stores the file's name in `buffer`, which must hold
 * LIMIT_NAME_BYTES. */
uint64_t node_inspect_file_of(const struct node *node, uint64_t handle, char *buffer,
                              struct span *ret_name);

#endif
