/* What the simulator sees inside of a node. */
#ifndef TESTS_SIM_NODE_LOOK_H
#define TESTS_SIM_NODE_LOOK_H

#include <stdbool.h>
#include <stdint.h>

#include "fs/base/span.h"

struct node;
struct raft;

struct raft *node_look_raft(const struct node *node);
/* Whether it has entries in memory, beyond the few that a leader keeps for others, or counts what
 * they will take in a snapshot. */
bool node_look_keeps_entries(const struct node *node);
/* For how long it would call a claim held if it heard nothing more, by its count. */
uint64_t node_look_held_ms(const struct node *node, uint64_t handle);
/* The same of any claim with this TTL. */
uint64_t node_look_lease_left_ms(const struct node *node, uint32_t ttl_ms);
/* Open files, and inodes of files. */
uint32_t node_look_files(const struct node *node);
/* Whether what users have adds up to what there is. */
bool node_look_adds_up(const struct node *node);
/* Whether its clock has missed some time, and no renewal has made up for that yet. */
bool node_look_was_paused(const struct node *node);
/* The number by which the kernel knows a lock, or the file that has a name by this claim by
 * creating (0: by none). 0: the kernel knows no such inode. */
uint64_t node_look_lock_inode(const struct node *node, uint64_t lock);
uint64_t node_look_file_inode(const struct node *node, uint64_t lock, struct span name,
                              uint64_t claim);
/* Whether it answers stat(2) of a lock as the kernel's cache would, with what it saw a moment ago.
 */
bool node_look_caches_locks(const struct node *node);
/* Whether it has given up waiting for a majority. */
bool node_look_is_stalled(const struct node *node);
uint64_t node_look_incarnation(const struct node *node);
/* The number of the first command that it does not try to send yet; 0: there is none. */
uint64_t node_look_kept_back(const struct node *node);
/* Whether a batch of its commands is under way. */
bool node_look_has_batch(const struct node *node);
/* Returns the lock of an open file. Its name is put into `buffer`, which has LIMIT_NAME_BYTES. */
uint64_t node_look_file_of(const struct node *node, uint64_t handle, char *buffer,
                           struct span *ret_name);

#endif
