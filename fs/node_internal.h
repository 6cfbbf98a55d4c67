/* The parts of a node. */
#ifndef FS_NODE_INTERNAL_H
#define FS_NODE_INTERNAL_H

#include "fs/requests/requests.h"
#include "node.h"

struct node {
    struct step step; /* what the parts share */
    struct lock_table *table;
    struct lock_table *other_table; /* where a leader's snapshot is restored */
    bool other_is_whole;            /* other_table is completely restored */
    struct replica *replica;
    struct session *session;
    struct fencing *fencing;
    struct requests *requests;
    struct mirror *mirror;                /* NULL: no other server will take over */
    const struct mirror_image *inherited; /* while step.catches_up */
    /* The last entry that was applied when the mirror was committed. */
    struct {
        uint64_t index;
        uint64_t term;
        bool led_alone; /* this node was the leader, and the only voter */
    } mirrored;
    uint64_t applied_work;
    uint64_t advanced;  /* the applied index at the last advance() */
    bool is_unfinished; /* the last event has left finish_step() to the next one */
};

#endif
