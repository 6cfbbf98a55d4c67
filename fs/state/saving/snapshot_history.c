/* The history in a snapshot. Its pages are copied as they are. */
#include <string.h>

#include "snapshot.h"

static_assert(sizeof(((lockfs_SnapshotHistoryPage *)0)->events.bytes) == LIMIT_HISTORY_PAGE_BYTES &&
                  sizeof(((lockfs_SnapshotHistory *)0)->dropped_seq) ==
                      HISTORY_CLASSES * sizeof(uint64_t),
              "wire/lockfs.options");

void lock_table__save_history(const struct history *history, lockfs_SnapshotHistory *ret_message)
{
    *ret_message = (lockfs_SnapshotHistory){.seq = history->seq,
                                            .today = history->today,
                                            .days = history->days,
                                            .pages = history->pages.used,
                                            .dropped_seq_count = HISTORY_CLASSES,
                                            .dropped_ms_count = HISTORY_CLASSES};
    for (size_t i = 0; i < HISTORY_CLASSES; i++) {
        ret_message->dropped_seq[i] = history->classes[i].dropped_seq;
        ret_message->dropped_ms[i] = (uint64_t)history->classes[i].dropped_ms;
    }
}

bool lock_table__save_history_page(const struct history *history, struct lock_table_cursor *cursor,
                                   lockfs_SnapshotHistoryPage *ret_message)
{
    cursor->slot = cursor->slot ? history_page_at(history, cursor->slot)->in_order.next
                                : history->pages_in_order.head;
    if (!cursor->slot)
        return false;
    const struct history_page *page = history_page_at(history, cursor->slot);
    ret_message->kind = page->place.kind;
    ret_message->is_learner = page->place.is_learner;
    ret_message->who = page->place.who;
    ret_message->lane = page->place.lane;
    ret_message->day = page->day;
    ret_message->events.size = (pb_size_t)page->used;
    memcpy(ret_message->events.bytes, history_bytes_at(history, cursor->slot), page->used);
    return true;
}

bool lock_table__restore_history(struct history *history, const lockfs_SnapshotHistory *message)
{
    history->seq = message->seq;
    history->today = message->today;
    history->days = message->days;
    for (size_t i = 0; i < message->dropped_seq_count; i++)
        history->classes[i].dropped_seq = message->dropped_seq[i];
    for (size_t i = 0; i < message->dropped_ms_count; i++)
        history->classes[i].dropped_ms = (int64_t)message->dropped_ms[i];
    return !(message->seq >> 63);
}

bool lock_table__restore_history_page(struct history *history,
                                      const lockfs_SnapshotHistoryPage *message)
{
    const struct history_place place = {.kind = message->kind,
                                        .is_learner = message->is_learner,
                                        .who = message->who,
                                        .lane = message->lane};
    return history__restore_page(
        history, &place, message->day,
        (struct span){(const char *)message->events.bytes, message->events.size});
}
