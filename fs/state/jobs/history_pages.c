/*
 * Stores the events of the history in pages, and decides which ones to drop (rule C26).
 *
 * There are two *classes* of events, each with its own pages: plain ones such as grants, and
 * notable ones such as losses. Each event is charged to a *source*, the user or group of learners
 * that caused it, and goes into one of that source's *lanes*. A lane is a list of pages. If a class
 * has no free page, the source with the most pages loses the oldest page of its longest lane. So a
 * source that causes many events displaces only its own, and only those in the same lane.
 */
#include <assert.h>
#include <endian.h>
#include <string.h>

#include "fs/state/lock_table_internal.h"

static_assert(sizeof(struct history_head) == 56, "snapshots have these bytes, without padding");

enum { DAY_MS = 24 * 3600 * 1000 };

static const size_t in_lane = offsetof(struct history_page, in_lane);
static const size_t in_order = offsetof(struct history_page, in_order);
static const size_t in_class = offsetof(struct history_source, in_class);

static const uint64_t kept_days[HISTORY_CLASSES] = {
    [HISTORY_PLAIN] = LIMIT_HISTORY_PLAIN_DAYS, [HISTORY_NOTABLE] = LIMIT_HISTORY_NOTABLE_DAYS};

void history__lay_out(struct history *history, struct arena *arena, uint32_t pages)
{
    assert(pages <= LIMIT_HISTORY_PAGES && (!pages || pages >= 3));
    history->classes[HISTORY_NOTABLE].pages_max = pages / 3;
    history->classes[HISTORY_PLAIN].pages_max = pages - pages / 3;
    slab_layout(&history->pages, arena, sizeof(struct history_page), pages);
    slab_layout(&history->sources, arena, sizeof(struct history_source), pages);
    history->bytes = arena_take(arena, (size_t)pages * LIMIT_HISTORY_PAGE_BYTES);
}

/* Sources and their pages */

static struct history_source *source_at(const struct history *history, uint32_t slot)
{
    return SLAB_ITEM(struct history_source, &history->sources, slot);
}

static uint64_t key_of(const struct history_place *place)
{
    return (uint64_t)place->who << 2 | (uint64_t)place->is_learner << 1 | place->kind;
}

static uint32_t find_source(const struct history *history, const struct history_place *place)
{
    return index_find(&history->sources_by_key, offsetof(struct history_source, key),
                      key_of(place));
}

/* Adds an empty page to a lane. The class must have room. */
static uint32_t add_page(struct history *history, const struct history_place *place, uint64_t day)
{
    uint32_t owner = find_source(history, place);
    if (!owner) {
        owner = slab_take(&history->sources);
        source_at(history, owner)->key = key_of(place);
        index_add(&history->sources_by_key, hash_number(key_of(place)), owner);
        list_append(&history->sources, in_class, &history->classes[place->kind].sources, owner);
    }
    struct history_source *source = source_at(history, owner);
    const uint32_t slot = slab_take(&history->pages);
    assert(owner && slot);
    UNPOISON(history_bytes_at(history, slot), LIMIT_HISTORY_PAGE_BYTES);
    *history_page_at(history, slot) =
        (struct history_page){.day = day, .place = *place, .source = owner};
    list_append(&history->pages, in_lane, &source->lanes[place->lane].pages, slot);
    list_append(&history->pages, in_order, &history->pages_in_order, slot);
    source->lanes[place->lane].count++;
    source->pages_count++;
    history->classes[place->kind].pages_count++;
    return slot;
}

static bool is_for_refusals(const struct history_place *place)
{
    return place->kind == HISTORY_NOTABLE && place->lane == HISTORY_LANE_REFUSALS;
}

static void drop_page(struct history *history, uint32_t slot)
{
    const struct history_page *page = history_page_at(history, slot);
    const enum history_class kind = page->place.kind;
    struct history_source *source = source_at(history, page->source);
    /* Refusals are only sampled, so the history counts as complete without them. */
    if (page->last_seq > history->classes[kind].dropped_seq && !is_for_refusals(&page->place)) {
        history->classes[kind].dropped_seq = page->last_seq;
        history->classes[kind].dropped_ms = page->last_ms;
    }
    list_remove(&history->pages, in_lane, &source->lanes[page->place.lane].pages, slot);
    list_remove(&history->pages, in_order, &history->pages_in_order, slot);
    source->lanes[page->place.lane].count--;
    history->classes[kind].pages_count--;
    if (!--source->pages_count) {
        index_remove(&history->sources_by_key, hash_number(source->key), page->source);
        list_remove(&history->sources, in_class, &history->classes[kind].sources, page->source);
        slab_give(&history->sources, page->source);
    }
    slab_give(&history->pages, slot);
    POISON(history_bytes_at(history, slot), LIMIT_HISTORY_PAGE_BYTES);
}

/* Dropping pages when the history is full */

/* Ranks a source: the one with the highest weight loses a page. Root on trusted nodes is exempt
 * while it has at most half of the pages, however many other sources there are. The source's key
 * breaks ties, because all nodes must choose alike and snapshots do not preserve the order of the
 * sources. */
static uint64_t weight_of(const struct history_source *source, uint32_t pages_max)
{
    const bool is_spared = source->key < HISTORY_CLASSES && source->pages_count <= pages_max / 2;
    return is_spared ? 0 : (uint64_t)source->pages_count << 40 | source->key;
}

static uint32_t page_to_drop(const struct history *history, enum history_class kind)
{
    const uint32_t pages_max = history->classes[kind].pages_max;
    const struct history_source *largest = source_at(history, history->classes[kind].sources.head);
    for (uint32_t slot = largest->in_class.next; slot;
         slot = source_at(history, slot)->in_class.next)
        if (weight_of(source_at(history, slot), pages_max) > weight_of(largest, pages_max))
            largest = source_at(history, slot);
    uint32_t longest = 0;
    for (uint32_t lane = 1; lane < HISTORY_LANES; lane++)
        if (largest->lanes[lane].count >= largest->lanes[longest].count)
            longest = lane;
    return largest->lanes[longest].pages.head;
}

/* Drops a page if necessary. A lane of plain events may use at most a quarter of that class's
 * pages, so that one busy lock does not fill the history and inflate every snapshot. A lane of
 * refusals is shorter still, since each refusal searches it. */
static void make_room(struct history *history, const struct history_place *place)
{
    const struct history_source *source = source_at(history, find_source(history, place));
    const uint32_t pages_max = history->classes[place->kind].pages_max;
    const uint32_t count = source->lanes[place->lane].count;
    if ((place->kind == HISTORY_PLAIN && 4 * count >= pages_max) ||
        (is_for_refusals(place) && count >= LIMIT_HISTORY_REFUSAL_PAGES))
        drop_page(history, source->lanes[place->lane].pages.head);
    else if (history->classes[place->kind].pages_count == pages_max)
        drop_page(history, page_to_drop(history, place->kind));
}

/* Dropping pages by age */

/* Returns for how many days a page accepts new events. The page is kept that much longer than the
 * retention time. */
static uint64_t open_days(enum history_class kind)
{
    return kept_days[kind] / 4;
}

static void drop_old_pages(struct history *history, int64_t now_ms)
{
    for (uint32_t slot = history->pages_in_order.head, next; slot; slot = next) {
        const struct history_page *page = history_page_at(history, slot);
        const uint64_t days = kept_days[page->place.kind];
        next = page->in_order.next;
        if (history->days - page->day >= days + open_days(page->place.kind) &&
            now_ms > page->last_ms && (uint64_t)now_ms - (uint64_t)page->last_ms > days * DAY_MS)
            drop_page(history, slot);
    }
}

/* Advances the day count by which pages age. Event times come from the clocks of all nodes, and any
 * of them may be wrong. So a small step forward counts as elapsed days, a small step back is
 * ignored, and a large jump in either direction counts as no time. A wrong clock thus adds at most
 * one small step. */
static void count_days(struct history *history, int64_t now_ms)
{
    const uint64_t date = (uint64_t)now_ms / DAY_MS;
    const uint64_t step = date - history->today;
    if (history->today - date <= LIMIT_HISTORY_STEP_DAYS)
        return;
    history->today = date;
    if (step > LIMIT_HISTORY_STEP_DAYS)
        return;
    history->days += step;
    drop_old_pages(history, now_ms);
}

/* Pages are little-endian, since snapshots and digests take their bytes as they are. This converts
 * in either direction. */
static struct history_head little_endian(struct history_head head)
{
    head.seq = htole64(head.seq);
    head.time_ms = (int64_t)htole64((uint64_t)head.time_ms);
    head.since_ms = (int64_t)htole64((uint64_t)head.since_ms);
    head.token = htole64(head.token);
    head.lock = htole64(head.lock);
    head.uid = htole32(head.uid);
    head.pid = htole32(head.pid);
    head.bytes = htole32(head.bytes);
    return head;
}

static struct history_head head_at(const char *bytes)
{
    struct history_head stored;
    memcpy(&stored, bytes, sizeof stored);
    return little_endian(stored);
}

/* Writing */

void history__append(struct history *history, const struct history_place *place,
                     struct history_head *head, struct span texts)
{
    if (!history->pages.capacity)
        return;
    count_days(history, head->time_ms);
    head->seq = ++history->seq;
    head->bytes = (uint32_t)(sizeof *head + texts.len);
    assert(head->bytes <= LIMIT_HISTORY_PAGE_BYTES);
    uint32_t slot = source_at(history, find_source(history, place))->lanes[place->lane].pages.tail;
    struct history_page *page = history_page_at(history, slot);
    if (!slot || page->used + head->bytes > LIMIT_HISTORY_PAGE_BYTES ||
        history->days - page->day >= open_days(place->kind)) {
        make_room(history, place);
        slot = add_page(history, place, history->days);
        page = history_page_at(history, slot);
    }
    char *to = history_bytes_at(history, slot) + page->used;
    const struct history_head stored = little_endian(*head);
    memcpy(to, &stored, sizeof stored);
    memcpy(to + sizeof *head, texts.data, texts.len);
    page->used += head->bytes;
    page->last_seq = head->seq;
    page->last_ms = head->time_ms;
}

/* Reading */

/* Decodes the event at the start of `bytes`. Returns false if it is invalid. */
static bool decode(struct span bytes, struct history_event *ret_event)
{
    struct history_head *head = &ret_event->head;
    *ret_event = (struct history_event){.head.seq = 0};
    if (bytes.len < sizeof *head)
        return false;
    *head = head_at(bytes.data);
    if (head->bytes > bytes.len || !head->type || head->type >= EVENT_TYPES ||
        head->mode >= HISTORY_MODES)
        return false;
    /* The cause of a kill is not validated, because it is stored as its node reported it. */
    if (head->type != EVENT_KILLED && head->type != EVENT_SPARED && head->cause &&
        !event_cause_name(head->cause))
        return false;
    size_t at = sizeof *head;
    while (at + HISTORY_TEXT_HEAD_BYTES <= head->bytes) {
        const uint8_t *text = (const uint8_t *)bytes.data + at;
        const size_t len = text[1] | (size_t)text[2] << 8;
        if (text[0] >= HISTORY_KEYS)
            return false;
        ret_event->texts[text[0]] = (struct span){bytes.data + at + HISTORY_TEXT_HEAD_BYTES, len};
        at += HISTORY_TEXT_HEAD_BYTES + len;
    }
    return at == head->bytes;
}

bool history__restore_page(struct history *history, const struct history_place *place, uint64_t day,
                           struct span bytes)
{
    if (place->kind >= HISTORY_CLASSES || place->lane >= HISTORY_LANES || day > history->days ||
        !bytes.len ||
        history->classes[place->kind].pages_count == history->classes[place->kind].pages_max)
        return false;
    const uint32_t slot = add_page(history, place, day);
    struct history_page *page = history_page_at(history, slot);
    struct history_event event;
    if (page->in_lane.prev)
        page->last_seq = history_page_at(history, page->in_lane.prev)->last_seq;
    for (; page->used < bytes.len; page->used += event.head.bytes) {
        if (!decode((struct span){bytes.data + page->used, bytes.len - page->used}, &event) ||
            event.head.seq <= page->last_seq || event.head.seq > history->seq)
            return false;
        page->last_seq = event.head.seq;
        page->last_ms = event.head.time_ms;
    }
    memcpy(history_bytes_at(history, slot), bytes.data, bytes.len);
    return true;
}

bool history__walk_lane(const struct history *history, const struct history_place *place,
                        history_visitor *visit, void *context)
{
    uint32_t slot = source_at(history, find_source(history, place))->lanes[place->lane].pages.tail;
    for (; slot; slot = history_page_at(history, slot)->in_lane.prev) {
        const char *bytes = history_bytes_at(history, slot);
        const size_t used = history_page_at(history, slot)->used;
        struct history_event event;
        for (size_t at = 0; decode((struct span){bytes + at, used - at}, &event);
             at += event.head.bytes)
            if (!visit(context, &event))
                return false;
    }
    return true;
}

/* The next unread event in a page. history_walk() merges the pages with a min-heap of these. */
struct position {
    uint64_t seq;
    uint32_t slot;
    uint32_t offset;
};

/* Advances to the first event after `after_seq`, which the page must have. */
static void seek(const struct history *history, struct position *position, uint64_t after_seq)
{
    for (struct history_head head;; position->offset += head.bytes) {
        head = head_at(history_bytes_at(history, position->slot) + position->offset);
        position->seq = head.seq;
        if (head.seq > after_seq)
            return;
    }
}

static void sift_down(struct position *heap, size_t count, size_t at)
{
    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count && heap[child + 1].seq < heap[child].seq;
        if (heap[at].seq <= heap[child].seq)
            return;
        const struct position moved = heap[at];
        heap[at] = heap[child];
        heap[child] = moved;
    }
}

void history_walk(const struct lock_table *table, uint64_t after_seq, history_visitor *visit,
                  void *context)
{
    const struct history *history = &table->history;
    struct position heap[LIMIT_HISTORY_PAGES];
    size_t count = 0;
    for (uint32_t slot = history->pages_in_order.head; slot;
         slot = history_page_at(history, slot)->in_order.next) {
        if (history_page_at(history, slot)->last_seq <= after_seq)
            continue;
        heap[count] = (struct position){.slot = slot};
        seek(history, &heap[count++], after_seq);
    }
    for (size_t at = count / 2; at--;)
        sift_down(heap, count, at);
    while (count) {
        const struct history_page *page = history_page_at(history, heap->slot);
        const struct span rest = {history_bytes_at(history, heap->slot) + heap->offset,
                                  page->used - heap->offset};
        struct history_event event;
        const bool is_valid = decode(rest, &event);
        assert(is_valid);
        if (!visit(context, &event))
            return;
        if (heap->seq == page->last_seq)
            *heap = heap[--count];
        else
            seek(history, heap, heap->seq);
        sift_down(heap, count, 0);
    }
}

int64_t history_complete_after_ms(const struct lock_table *table, enum history_class kind)
{
    return table->history.classes[kind].dropped_ms;
}

uint64_t history_bytes(const struct lock_table *table)
{
    return (uint64_t)table->history.pages.used * LIMIT_HISTORY_PAGE_BYTES;
}
