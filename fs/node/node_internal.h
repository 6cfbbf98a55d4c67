/*
 * The definition of struct node, which ties the lock table, the replicated log, the session and the
 * request handling together.
 */
#ifndef FS_NODE_NODE_INTERNAL_H
#define FS_NODE_NODE_INTERNAL_H

#include "fs/node/requests/requests.h"
#include "node.h"

struct node {
    struct step step; /* time, configuration and action sink, shared by all parts */
    struct lock_table *table;
    struct lock_table *other_table; /* a leader's snapshot is restored into this table */
    bool other_is_whole;            /* other_table is completely restored */
    struct replica *replica;
    struct session *session;
    struct fencing *fencing;
    struct requests *requests;
    struct checkpoint *checkpoint; /* checkpoint for a live restart, or NULL */
    const struct checkpoint_image
        *inherited; /* the previous worker's checkpoint, until it is loaded */
    /* The last entry that had been applied when the checkpoint was committed. */
    struct {
        uint64_t index;
        uint64_t term;
        bool led_alone; /* this node was the leader, and the only voter */
    } checkpointed;
    uint64_t applied_work;
    uint64_t advanced;  /* the last applied index that `session` and `requests` were notified of */
    bool is_unfinished; /* the last event postponed finish_step() to the next event */
};

#endif
