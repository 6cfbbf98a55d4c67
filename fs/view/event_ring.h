/*
 * The events that `.lockfs/events` shows: lines of JSON in a ring of bytes. A new line overwrites
 * the oldest ones if it needs their room. Pure.
 *
 * The position of a line never changes. It is the number of bytes that were ever written before the
 * line, including those that are overwritten by now.
 */
#ifndef FS_VIEW_EVENT_RING_H
#define FS_VIEW_EVENT_RING_H

#include "fs/base/mirror.h"
#include "fs/step/events.h"

struct event_ring {
    struct node_event_lines *lines;
    char *line;     /* LIMIT_CONTROL_LINE_BYTES, for the line that is being written */
    uint64_t begin; /* position of the oldest whole line */
    uint64_t end;
    uint64_t count;  /* lines ever written */
    int64_t last_ms; /* of the last line */
};

enum { EVENT_VALUE_BYTES = 32 };

/* The process that caused an event, or that it concerns. `process` is NULL if it runs on another
 * node or is not known. */
struct event_actor {
    const struct process *process;
    uint32_t uid;
};

/* One event. Members that are NULL, 0 or empty are left out. */
struct event {
    int64_t time_ms;
    uint64_t index;
    const char *what;
    struct span lock; /* its path; "/" is the mount point */
    struct span file;
    uint64_t token;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    const char *cause;
    const char *setting;
    struct span value; /* of the setting, or of something else; at most EVENT_VALUE_BYTES */
    uint64_t node;
    const char *node_name; /* NULL: the node's number is written instead */
    /* The holder of the claim; without a claim, the process that caused the event. */
    struct event_actor actor;
    struct label label;
    struct span processes; /* of a job that was killed or resumed */
    struct event_actor by; /* the process that took the claim away */
};

void event_ring_layout(struct event_ring *events, struct arena *arena);

/* Mirrors the positions only. The next server finds the lines if they are in shared memory. */
void event_ring_mirror(struct event_ring *events, struct mirror *mirror);
/* Call this after the mirror was loaded. Drops the lines that are missing, and those that the last
 * server has overwritten in a step that it did not commit. */
void event_ring_take_over(struct event_ring *events);

void event_ring_add(struct event_ring *events, const struct event *event);

/* Copies at most `size` bytes from `*position` on, and advances the position. If the position is
 * overwritten by now, reading begins at the oldest line. Returns 0 at the end. */
size_t event_ring_read(const struct event_ring *events, uint64_t *position, char *buffer,
                       size_t size);

/* Copies the rest of the line in which the position is, and nothing if the position is between two
 * lines. `buffer` has LIMIT_CONTROL_LINE_BYTES. */
size_t event_ring_read_rest(const struct event_ring *events, uint64_t *position, char *buffer);

#endif
