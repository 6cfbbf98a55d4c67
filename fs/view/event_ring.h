/*
 * The events that `.lockfs/events` shows: lines of JSON in a ring of bytes. A new line overwrites
 * the oldest ones if it needs their room. Pure.
 *
 * The position of a line never changes. It is the number of bytes that were ever written before the
 * line, including those that are overwritten by now.
 */
#ifndef FS_REQUESTS_EVENT_RING_H
#define FS_REQUESTS_EVENT_RING_H

#include "fs/base/mirror.h"
#include "fs/step/events.h"

struct events {
    struct node_event_lines *lines;
    char *line;     /* LIMIT_CONTROL_LINE_BYTES, for the line that is being written */
    uint64_t begin; /* position of the oldest whole line */
    uint64_t end;
    uint64_t count;  /* lines ever written */
    int64_t last_ms; /* of the last line */
};

enum { EVENT_VALUE_BYTES = 32 };

/* Who did something. `process` is NULL if it runs on another node or is not known. */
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
    const char *node_name;    /* NULL: it has none, and its number is written */
    struct event_actor actor; /* who has the claim; if there is no claim, who did it */
    struct event_actor by;    /* who took it away */
};

void events_layout(struct events *events, struct arena *arena);

/* Mirrors the positions only. The lines are the next server's if they lie in shared memory. */
void events_mirror(struct events *events, struct mirror *mirror);
/* After the mirror was loaded: gives up the lines that are not there, or that the last server has
 * overwritten in a step that was not committed. */
void events_take_over(struct events *events);

void events_add(struct events *events, const struct event *event);

/* Copies at most `size` bytes from `*position` on, and advances the position. If the position is
 * overwritten by now, reading begins at the oldest line. Returns 0 at the end. */
size_t events_read(const struct events *events, uint64_t *position, char *buffer, size_t size);

/* Copies the rest of the line in which the position is, and nothing if the position is between two
 * lines. `buffer` has LIMIT_CONTROL_LINE_BYTES. */
size_t events_read_rest(const struct events *events, uint64_t *position, char *buffer);

#endif
