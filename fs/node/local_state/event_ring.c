/* Formats events as lines of JSON, and stores them in the ring buffer behind `.lockfs/events`. */
#include "event_ring.h"

#include <assert.h>
#include <string.h>

#include "fs/base/json.h"

void event_ring_layout(struct event_ring *events, struct arena *arena)
{
    events->lines = arena_take(arena, sizeof *events->lines);
    events->line = arena_take(arena, LIMIT_CONTROL_LINE_BYTES);
}

void event_ring_checkpoint(struct event_ring *events, struct checkpoint *checkpoint)
{
    checkpoint_add_constant(checkpoint, LIMIT_EVENTS_BYTES);
    CHECKPOINT_VALUE(checkpoint, "events", events, begin);
    CHECKPOINT_VALUE(checkpoint, "events", events, end);
    CHECKPOINT_VALUE(checkpoint, "events", events, last_ms);
}

/* Adds the event's time as Unix seconds with three decimal places. */
static void add_time(struct json *json, uint64_t ms)
{
    char seconds[TEXT_NUMBER_BYTES + 5];
    char *point = text_put_number(seconds, ms / 1000);
    *text_put_number(point, 1000 + ms % 1000) = '\0';
    *point = '.'; /* overwrite the 1 of the 1000 that was added for zero padding */
    json_literal(json, "time", seconds);
}

/* Adds the processes that are involved in the event. The name of a process is omitted if only its
 * PID is known. */
static void add_actors(struct json *json, const struct event *event)
{
    if (event->actor.process) {
        json_number(json, "pid", event->actor.process->pid);
        json_number(json, "uid", event->actor.uid);
        json_word(json, "comm", event->actor.process->comm);
    }
    json_name(json, "command", event->label.command);
    json_name(json, "reason", event->label.reason);
    json_name(json, "processes", event->processes);
    if (event->by.process) {
        json_number(json, "by_pid", event->by.process->pid);
        json_number(json, "by_uid", event->by.uid);
        json_word(json, "by_comm", event->by.process->comm);
    }
}

/* Formats an event into `line`, and returns its length. Every event fits into
 * LIMIT_CONTROL_LINE_BYTES. */
static size_t write_event(char *line, const struct event *event)
{
    static const char *const kinds[] = {
        [CLAIM_CREATE] = "create", [CLAIM_FLOCK] = "flock", [CLAIM_FCNTL] = "fcntl"};
    struct json json = {.text = {.data = line, .size = LIMIT_CONTROL_LINE_BYTES}};
    char node_id[TEXT_NUMBER_BYTES + 1] = "";
    json_open(&json, NULL, '{');
    add_time(&json, event->time_ms > 0 ? (uint64_t)event->time_ms : 0);
    json_number(&json, "index", event->index);
    json_word(&json, "event", event->what);
    json_name(&json, "lock", event->lock);
    json_name(&json, "file", event->file);
    if (event->token)
        json_number(&json, "token", event->token);
    if (event->kind && event->kind <= CLAIM_FCNTL) {
        json_word(&json, "kind", kinds[event->kind]);
        json_word(&json, "mode", event->claim_mode == CLAIM_SHARED ? "shared" : "exclusive");
    }
    json_word(&json, "cause", event->cause);
    json_word(&json, "setting", event->setting);
    json_name(&json, "value", event->value);
    if (event->node && !event->node_name)
        text_put_number(node_id, event->node);
    json_word(&json, "node", event->node_name ? event->node_name : node_id);
    add_actors(&json, event);
    json_close(&json, '}');
    return json.text.len;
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
    const size_t len = write_event(events->line, event);
    assert(len <= LIMIT_CONTROL_LINE_BYTES && events->begin <= events->end);
    while (events->end + len - events->begin > LIMIT_EVENTS_BYTES)
        events->begin = end_of_line(events, events->begin);

    if (events->lines->reached < events->end + len)
        events->lines->reached = events->end + len;
    /* Keep the compiler from moving the update of `reached` after the copy. If this process dies
     * during the copy, the next worker learns from `reached` which lines may be overwritten. */
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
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
    /* Check the length, because the worker before a live restart may have left a damaged ring. */
    return end - *position <= LIMIT_CONTROL_LINE_BYTES ? copy(events, position, end, buffer) : 0;
}
