/*
 * Checks that a node's records of open files, inodes, requests and fences are consistent. The
 * daemon's own assertions look at one record at a time; these checks recount all of them.
 */
#ifndef TESTS_NODE_INVARIANTS_H
#define TESTS_NODE_INVARIANTS_H

struct node;

/* Returns the source location and text of the first broken invariant, or NULL. Call it between two
 * steps. It changes nothing in the node, not even its checkpoint or its work counter. To keep the
 * average cost low, some calls skip a node that has many records. */
const char *node_broken_invariant(const struct node *node);
/* Like node_broken_invariant(), but ends the test if an invariant is broken. */
void node_require_invariants(const struct node *node);
/* Resets the choice of which calls are skipped, so that a repeated run checks the same ones. */
void node_invariants_rewind(void);

#endif
