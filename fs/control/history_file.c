/* `.lockfs/history`: the history of the lock table as lines of words key=value (rule C26). */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "control.h"
#include "fs/state/jobs/history.h"

/* Each byte of an event takes at most four as text, and the keys take the rest. */
enum { EVENT_LINE_BYTES = 4 * LIMIT_HISTORY_PAGE_BYTES + 512 };
static_assert(2 * (int)EVENT_LINE_BYTES <= (int)LIMIT_CONTROL_LINE_BYTES, "several lines fit");
static_assert((int)LIMIT_CONTROL_LINE_BYTES <= (int)NODE_DATA_BYTES, "the lines fit in a reply");

static void add_word(struct text *line, const char *key, const char *word)
{
    if (!word)
        return;
    control__add_key(line, key);
    text_string(line, word);
}

static void add_positive(struct text *line, const char *key, int64_t number)
{
    if (number <= 0)
        return;
    control__add_key(line, key);
    text_number(line, (uint64_t)number);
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
    };
    const struct history_head *head = &event->head;
    text_string(line, "kind=event seq=");
    text_number(line, head->seq);
    control__add_key(line, "time");
    text_number(line, head->time_ms > 0 ? (uint64_t)head->time_ms : 0);
    add_word(line, "event", event_name(head->type));
    for (size_t key = 0; key < HISTORY_KEYS; key++) {
        if (!event->texts[key].len)
            continue;
        control__add_key(line, keys[key]);
        text_field(line, event->texts[key]);
    }
    add_positive(line, "token", (int64_t)head->token);
    add_word(line, "mode", modes[head->mode]);
    add_positive(line, "pid", head->pid);
    if (head->has_uid) {
        control__add_key(line, "uid");
        text_number(line, head->uid);
    }
    add_word(line, "cause",
             head->type == EVENT_KILLED   ? fence_cause_name(head->cause)
             : head->type == EVENT_SPARED ? fence_spared_name(head->cause)
                                          : event_cause_name(head->cause));
    add_positive(line, "since", head->since_ms);
    text_string(line, "\n");
}

/* The lines that come before the events. */
static void add_preface(const struct requests *requests, struct text *lines)
{
    const int64_t plain_ms = history_complete_after_ms(requests->table, HISTORY_PLAIN);
    const int64_t notable_ms = history_complete_after_ms(requests->table, HISTORY_NOTABLE);
    control__add_stale(requests, lines);
    if (plain_ms <= 0 && notable_ms <= 0)
        return;
    text_string(lines, "kind=begin");
    add_positive(lines, "plain", plain_ms);
    add_positive(lines, "notable", notable_ms);
    text_string(lines, "\n");
}

/* One read, while it walks over the history. */
struct reading {
    const struct requests *requests;
    const struct node_request *request;
    struct reader *reader;
    struct text *lines;
};

/* An event without a path is about the cluster. */
static bool may_see(const struct reading *reading, const struct history_event *event)
{
    const struct requests *requests = reading->requests;
    const struct node_request *request = reading->request;
    return !request->uid || request->uid == requests->step->config.uid ||
           request->uid == event->head.uid || !event->texts[HISTORY_PATH].len ||
           control__may_read_holders(requests, request, event->head.lock);
}

static bool take_event(void *context, const struct history_event *event)
{
    const struct reading *reading = context;
    struct reader *reader = reading->reader;
    reader->key = event->head.seq;
    if (may_see(reading, event))
        add_event(reading->lines, event);
    return --reader->steps && reading->lines->len + EVENT_LINE_BYTES <= reading->lines->size;
}

/* Renders the lines behind the event `reader->key`. If the reader may see none of these events, a
 * line `kind=skipped` is added, because an empty read would end the file. */
static void refill(const struct requests *requests, const struct node_request *request,
                   struct reader *reader, struct text *lines)
{
    struct reading reading = {requests, request, reader, lines};
    reader->steps = LIMIT_HISTORY_STEPS;
    history_walk(requests->table, reader->key, take_event, &reading);
    if (!lines->len && !reader->steps) {
        text_string(lines, "kind=skipped seq=");
        text_number(lines, reader->key);
        text_string(lines, "\n");
    }
    reader->ended = !lines->len;
    reader->line_len = lines->len;
    reader->line_used = 0;
}

/* The position is the number of an event, which means the same after a snapshot or a takeover. */
int control__read_history(struct requests *requests, const struct node_request *request,
                          struct reader *reader)
{
    struct text lines = {.data = control__line_of(requests, reader),
                         .size = LIMIT_CONTROL_LINE_BYTES};
    if (!reader->started || !request->read.offset) {
        *reader = (struct reader){.started = true,
                                  .offset = request->read.offset,
                                  .key = reader->after_seq,
                                  .after_seq = reader->after_seq};
        add_preface(requests, &lines);
    }
    if (request->read.offset != reader->offset)
        return -EINVAL;
    if (reader->line_used == reader->line_len && !reader->ended)
        refill(requests, request, reader, &lines);
    assert(reader->line_used <= reader->line_len && reader->line_len <= LIMIT_CONTROL_LINE_BYTES);
    const size_t rest = reader->line_len - reader->line_used;
    const struct span data = {lines.data + reader->line_used,
                              rest < request->read.size ? rest : request->read.size};
    reader->line_used += data.len;
    reader->offset += data.len;
    memcpy(requests->data, data.data, data.len);
    return view__reply_data(requests, request->slot, (struct span){requests->data, data.len});
}

int control__write_history(struct requests *requests, const struct node_request *request,
                           const struct handle *handle)
{
    struct reader *reader = slab_at(&requests->readers, handle->reader);
    struct span rest;
    uint64_t seq;
    if (!text_begins_with_word(request->write.data, "after", &rest) ||
        !text_parse_number(rest, &seq))
        return -EINVAL;
    *reader = (struct reader){.after_seq = seq};
    return view__reply_written(requests, request->slot, request->write.data.len);
}
