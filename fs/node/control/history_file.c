/*
 * Renders `.lockfs/history`, the cluster's record of past events, with one JSON object per line
 * (rule C26).
 */
#include <assert.h>

#include "control.h"
#include "fs/state/jobs/history.h"

/* The longest line for one event. Each stored byte takes at most five when escaped, and the rest is
 * for the JSON keys. */
enum { EVENT_LINE_BYTES = 5 * LIMIT_HISTORY_PAGE_BYTES + 1024 };
static_assert(2 * (int)EVENT_LINE_BYTES <= (int)LIMIT_CONTROL_LINE_BYTES, "several lines fit");

/* Whether a field is a number in JSON, although the history stores it as text. */
static bool is_number(enum history_key key)
{
    return key == HISTORY_CODE || key == HISTORY_OVERTIME || key == HISTORY_BY_UID ||
           key == HISTORY_BY_PID || key == HISTORY_LATE_MS;
}

static void add_event(struct text *line, const struct history_event *event)
{
    static const char *const modes[HISTORY_MODES] = {[HISTORY_SHARED] = "shared",
                                                     [HISTORY_EXCLUSIVE] = "exclusive",
                                                     [HISTORY_LOCKFILE] = "lockfile",
                                                     [HISTORY_MANUAL] = "manual"};
    static const char *const keys[HISTORY_KEYS] = {
        [HISTORY_PATH] = "path",
        [HISTORY_FILE] = "file",
        [HISTORY_NODE] = "node",
        [HISTORY_COMMAND] = "command",
        [HISTORY_REASON] = "reason",
        [HISTORY_HOLDER] = "holder",
        [HISTORY_END] = "end",
        [HISTORY_CODE] = "code",
        [HISTORY_OVERTIME] = "overtime",
        [HISTORY_MEMBER] = "member",
        [HISTORY_SETTING] = "setting",
        [HISTORY_VALUE] = "value",
        [HISTORY_BY_NODE] = "by_node",
        [HISTORY_BY_UID] = "by_uid",
        [HISTORY_BY_PID] = "by_pid",
        [HISTORY_BY_COMMAND] = "by_command",
        [HISTORY_PROCESSES] = "processes",
        [HISTORY_LATE_MS] = "late_ms",
    };
    const struct history_head *head = &event->head;
    struct json json = control__begin_json(line, "event");
    json_number(&json, "seq", head->seq);
    json_number(&json, "time", head->time_ms > 0 ? (uint64_t)head->time_ms : 0);
    json_word(&json, "event", event_name(head->type));
    for (enum history_key key = 0; key < HISTORY_KEYS; key++) {
        uint64_t number;
        if (!is_number(key))
            json_name(&json, keys[key], event->texts[key]);
        else if (event->texts[key].len && text_parse_number(event->texts[key], &number))
            json_number(&json, keys[key], number);
    }
    if (head->token)
        json_number(&json, "token", head->token);
    json_word(&json, "mode", modes[head->mode]);
    json_positive(&json, "pid", head->pid);
    if (head->has_uid)
        json_number(&json, "uid", head->uid);
    json_word(&json, "cause",
              head->type == EVENT_KILLED   ? fence_cause_name(head->cause)
              : head->type == EVENT_SPARED ? fence_spared_name(head->cause)
                                           : event_cause_name(head->cause));
    json_positive(&json, "since", head->since_ms);
    control__end_json(&json, line);
}

void control__show_history_head(const struct rendering *file, struct text *lines)
{
    const struct requests *requests = file->requests;
    const int64_t plain_ms = history_complete_after_ms(requests->table, HISTORY_PLAIN);
    const int64_t notable_ms = history_complete_after_ms(requests->table, HISTORY_NOTABLE);
    control__show_stale(file, lines);
    if (plain_ms <= 0 && notable_ms <= 0)
        return;
    struct json json = control__begin_json(lines, "begin");
    json_positive(&json, "plain", plain_ms);
    json_positive(&json, "notable", notable_ms);
    control__end_json(&json, lines);
}

/* The context that history_walk() passes to take_event() during one read. */
struct reading {
    const struct rendering *file;
    struct text *lines;
};

static bool take_event(void *context, const struct history_event *event)
{
    const struct reading *reading = context;
    const struct rendering *file = reading->file;
    struct reader *reader = file->reader;
    reader->key = event->head.seq;
    /* An event without a path concerns the whole cluster, and everybody may see it. */
    if (!event->texts[HISTORY_PATH].len ||
        control__may_see(file->requests, file->request, event->head.uid, event->head.lock))
        add_event(reading->lines, event);
    return --reader->steps && reading->lines->len + EVENT_LINE_BYTES <= reading->lines->size;
}

/* Adds the lines for one read. The reader's position is an event's sequence number, which stays
 * valid across snapshots and live restarts. If the reader may see none of the events, a line of the
 * kind "skipped" is added, because an empty read would mean end of file. */
bool control__next_of_history(const struct rendering *file, struct text *lines)
{
    struct reader *reader = file->reader;
    struct reading reading = {file, lines};
    reader->steps = LIMIT_HISTORY_STEPS;
    reader->pauses = true;
    history_walk(file->requests->table, reader->key ? reader->key : reader->start, take_event,
                 &reading);
    if (!lines->len && !reader->steps) {
        struct json json = control__begin_json(lines, "skipped");
        json_number(&json, "seq", reader->key);
        control__end_json(&json, lines);
    }
    return lines->len;
}
