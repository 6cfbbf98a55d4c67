/* The ring of events, and how an event is written as a line of JSON. */
#include "event_ring.h"

#include <assert.h>
#include <string.h>

#include "fs/base/text.h"

void event_ring_layout(struct event_ring *events, struct arena *arena)
{
    events->lines = arena_take(arena, sizeof *events->lines);
    events->line = arena_take(arena, LIMIT_CONTROL_LINE_BYTES);
}

void event_ring_mirror(struct event_ring *events, struct mirror *mirror)
{
    mirror_add_constant(mirror, LIMIT_EVENTS_BYTES);
    MIRROR_VALUE(mirror, "events", events, begin);
    MIRROR_VALUE(mirror, "events", events, end);
    MIRROR_VALUE(mirror, "events", events, last_ms);
}

/* Every node writes two lines for each lock that is taken anywhere in the cluster, and base/json.h
 * is too slow for that. The next functions do not check for room, since the longest line fits into
 * LIMIT_CONTROL_LINE_BYTES. Each returns the end of what it has written. */

#define PUT(end, literal) ((char *)memcpy(end, literal, sizeof(literal) - 1) + sizeof(literal) - 1)
#define KEY(end, key)     PUT(end, ",\"" key "\":")

/* For a string that needs no escaping. */
static char *put_word(char *end, const char *word)
{
    *end++ = '"';
    while (*word)
        *end++ = *word++;
    return PUT(end, "\"");
}

/* A name in the form of text_field(), so that no byte is lost. */
static char *put_name(char *end, struct span name)
{
    *end++ = '"';
    for (const char *byte = name.data; byte < name.data + name.len; byte++) {
        if (*byte > ' ' && *byte < 0x7f && *byte != '\\' && *byte != '"') {
            *end++ = *byte;
            continue;
        }
        const unsigned char code = (unsigned char)*byte;
        if (code == '"') {
            end = PUT(end, "\\\"");
            continue;
        }
        end = PUT(end, "\\\\");
        *end++ = (char)('0' + (code >> 6));
        *end++ = (char)('0' + (code >> 3 & 7));
        *end++ = (char)('0' + (code & 7));
    }
    return PUT(end, "\"");
}

static char *put_seconds(char *end, uint64_t ms)
{
    char *point = text_put_number(end, ms / 1000);
    end = text_put_number(point, 1000 + ms % 1000);
    *point = '.'; /* overwrites the leading 1 that kept the zeros */
    return end;
}

/* The name of a process is missing if only its pid is known. */
static char *put_actors(char *end, const struct event *event)
{
    const struct process *actor = event->actor.process;
    const struct process *by = event->by.process;
    if (actor) {
        end = text_put_number(KEY(end, "pid"), actor->pid);
        end = text_put_number(KEY(end, "uid"), event->actor.uid);
    }
    if (actor && actor->comm[0])
        end = put_name(KEY(end, "comm"), (struct span){actor->comm, strlen(actor->comm)});
    if (event->label.command.len)
        end = put_name(KEY(end, "command"), event->label.command);
    if (event->label.reason.len)
        end = put_name(KEY(end, "reason"), event->label.reason);
    if (event->processes.len)
        end = put_name(KEY(end, "processes"), event->processes);
    if (by) {
        end = text_put_number(KEY(end, "by_pid"), by->pid);
        end = text_put_number(KEY(end, "by_uid"), event->by.uid);
    }
    if (by && by->comm[0])
        end = put_name(KEY(end, "by_comm"), (struct span){by->comm, strlen(by->comm)});
    return end;
}

static char *put_event(char *end, const struct event *event)
{
    static const char *const kinds[] = {
        [CLAIM_CREATE] = "create", [CLAIM_FLOCK] = "flock", [CLAIM_FCNTL] = "fcntl"};
    end = put_seconds(PUT(end, "{\"time\":"), event->time_ms > 0 ? (uint64_t)event->time_ms : 0);
    end = text_put_number(KEY(end, "index"), event->index);
    end = put_word(KEY(end, "event"), event->what);
    if (event->lock.len)
        end = put_name(KEY(end, "lock"), event->lock);
    if (event->file.len)
        end = put_name(KEY(end, "file"), event->file);
    if (event->token)
        end = text_put_number(KEY(end, "token"), event->token);
    if (event->kind && event->kind <= CLAIM_FCNTL) {
        end = KEY(put_word(KEY(end, "kind"), kinds[event->kind]), "mode");
        end =
            event->claim_mode == CLAIM_SHARED ? PUT(end, "\"shared\"") : PUT(end, "\"exclusive\"");
    }
    if (event->cause)
        end = put_word(KEY(end, "cause"), event->cause);
    if (event->setting)
        end = put_word(KEY(end, "setting"), event->setting);
    if (event->value.len)
        end = put_name(KEY(end, "value"), event->value);
    if (event->node && event->node_name)
        end = put_word(KEY(end, "node"), event->node_name);
    else if (event->node_name) /* of a manual claim, and perhaps from a backup */
        end = put_name(KEY(end, "node"), (struct span){event->node_name, strlen(event->node_name)});
    else if (event->node)
        end = PUT(text_put_number(PUT(KEY(end, "node"), "\""), event->node), "\"");
    return PUT(put_actors(end, event), "}\n");
}

/* The ring */

static size_t at(uint64_t position)
{
    return (size_t)(position % LIMIT_EVENTS_BYTES);
}

/* The end of the line to which the byte at `position` belongs. */
static uint64_t end_of_line(const struct event_ring *events, uint64_t position)
{
    while (position < events->end) {
        uint64_t left = events->end - position;
        size_t run = LIMIT_EVENTS_BYTES - at(position);
        const char *from = events->lines->ring + at(position);
        const char *newline = memchr(from, '\n', left < run ? (size_t)left : run);
        if (newline)
            return position + (uint64_t)(newline - from) + 1;
        position += left < run ? left : run;
    }
    return events->end;
}

void event_ring_add(struct event_ring *events, const struct event *event)
{
    assert(event->lock.len + event->file.len <= LIMIT_PATH_BYTES &&
           event->value.len <= EVENT_VALUE_BYTES);
    const size_t len = (size_t)(put_event(events->line, event) - events->line);
    assert(len <= LIMIT_CONTROL_LINE_BYTES && events->begin <= events->end);
    while (events->end + len - events->begin > LIMIT_EVENTS_BYTES)
        events->begin = end_of_line(events, events->begin);

    if (events->lines->reached < events->end + len)
        events->lines->reached = events->end + len;
    __atomic_signal_fence(__ATOMIC_SEQ_CST); /* the process may die at any byte */
    size_t from = at(events->end);
    size_t run = LIMIT_EVENTS_BYTES - from < len ? LIMIT_EVENTS_BYTES - from : len;
    memcpy(events->lines->ring + from, events->line, run);
    memcpy(events->lines->ring, events->line + run, len - run);
    events->end += len;
    events->count++;
    events->last_ms = event->time_ms;
}

void event_ring_take_over(struct event_ring *events)
{
    const uint64_t reached = events->lines->reached;
    if (reached < events->end)
        events->begin = events->end;
    else if (reached - events->begin > LIMIT_EVENTS_BYTES)
        events->begin = end_of_line(events, reached - LIMIT_EVENTS_BYTES);
}

static size_t copy(const struct event_ring *events, uint64_t *position, uint64_t end, char *buffer)
{
    size_t copied = 0;
    while (*position < end) {
        uint64_t left = end - *position;
        size_t run = LIMIT_EVENTS_BYTES - at(*position);
        if (run > left)
            run = (size_t)left;
        memcpy(buffer + copied, events->lines->ring + at(*position), run);
        copied += run;
        *position += run;
    }
    return copied;
}

size_t event_ring_read(const struct event_ring *events, uint64_t *position, char *buffer,
                       size_t size)
{
    if (*position < events->begin)
        *position = events->begin;
    if (*position >= events->end)
        return 0;
    uint64_t left = events->end - *position;
    return copy(events, position, *position + (left < size ? left : size), buffer);
}

size_t event_ring_read_rest(const struct event_ring *events, uint64_t *position, char *buffer)
{
    bool inside = *position > events->begin && *position < events->end &&
                  events->lines->ring[at(*position - 1)] != '\n';
    const uint64_t end = inside ? end_of_line(events, *position) : *position;
    /* The length is checked because an earlier server may have left a damaged ring. */
    return end - *position <= LIMIT_CONTROL_LINE_BYTES ? copy(events, position, end, buffer) : 0;
}
