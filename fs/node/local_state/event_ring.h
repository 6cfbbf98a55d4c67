/*
 * The ring buffer behind `.lockfs/events`. Each event is one line of JSON, and new lines overwrite
 * the oldest ones when the ring is full.
 *
 * A line's *position* is the total number of bytes written before it, including those that have
 * since been overwritten. It therefore never changes.
 */
#ifndef FS_NODE_LOCAL_STATE_EVENT_RING_H
#define FS_NODE_LOCAL_STATE_EVENT_RING_H

#include "fs/base/checkpoint.h"
#include "fs/node/events/events.h"

struct event_ring {
    struct node_event_lines *lines;
    char *line;     /* scratch buffer of LIMIT_CONTROL_LINE_BYTES for formatting a line */
    uint64_t begin; /* position of the oldest whole line */
    uint64_t end;
    uint64_t count;  /* lines ever written */
    int64_t last_ms; /* the time of the newest event */
};

enum { EVENT_VALUE_BYTES = LIMIT_LOCKFILE_PATTERNS_BYTES }; /* the longest setting */

/* The process that caused an event, or that it concerns. `process` is NULL if it runs on another
 * node or is not known. */
struct event_actor {
    const struct process *process;
    uint32_t uid;
};

/* One event. Members that are NULL, 0 or empty are omitted from its JSON line. */
struct event {
    int64_t time_ms;
    uint64_t index;
    const char *what;
    struct span lock; /* the lock's path, where "/" is the mount point */
    struct span file;
    uint64_t token;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    const char *cause;
    const char *setting;
    struct span value; /* for example a setting's new value; at most EVENT_VALUE_BYTES */
    uint64_t node;
    const char *node_name; /* if NULL, the node's id is written instead */
    /* The holder of the claim; without a claim, the process that caused the event. */
    struct event_actor actor;
    struct label label;
    struct span processes; /* the processes that fencing has killed or resumed */
    struct event_actor by; /* the process that took the claim away */
};

void event_ring_layout(struct event_ring *events, struct arena *arena);

/* Adds the ring's positions to the checkpoint for a live restart. The text is not included, so the
 * next worker finds it only if it is in shared memory. */
void event_ring_checkpoint(struct event_ring *events, struct checkpoint *checkpoint);
/* Call this after loading the checkpoint. It drops the lines that are missing, and those that the
 * previous worker overwrote after its last checkpoint. */
void event_ring_take_over(struct event_ring *events);

void event_ring_add(struct event_ring *events, const struct event *event);

/* Copies up to `size` bytes starting at `*position`, and advances the position. If those bytes have
 * been overwritten, reading starts at the oldest line. Returns the number of bytes, which is 0 at
 * the end. */
size_t event_ring_read(const struct event_ring *events, uint64_t *position, char *buffer,
                       size_t size);

/* Copies the rest of the line that contains `*position`, or nothing if the position is between two
 * lines. `buffer` must hold LIMIT_CONTROL_LINE_BYTES. */
size_t event_ring_read_rest(const struct event_ring *events, uint64_t *position, char *buffer);

#endif
