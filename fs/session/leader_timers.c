/*
 * The leader's timers for delays (rule C11). Leases expire in leader.c. A new leader restarts each
 * timer in full. An expiry is a command, so all nodes apply it at the same place in the log.
 */
#include <assert.h>
#include <string.h>

#include "fs/state/inodes.h"
#include "session_internal.h"

enum { RETRY_MS = 100, QUARANTINE_STEP_MS = 10 * 1000 };

static void due(struct session *session, uint64_t at_ms)
{
    if (!session->leader.timers_ms || at_ms < session->leader.timers_ms)
        session->leader.timers_ms = at_ms;
}

static const size_t delay_links = offsetof(struct timed_delay, links);

void session__leader_layout(struct leader *leader, struct arena *arena,
                            const struct node_limits *limits)
{
    leader->lessees = arena_take(arena, sizeof *leader->lessees * LIMIT_SESSIONS);
    /* Every lock and every file can have a delay: see struct lock_table. */
    slab_layout(&leader->delays, arena, sizeof(struct timed_delay),
                limits->table.locks + limits->table.claims + 2 * limits->table.waiters);
    index_layout(&leader->delays_by_id, arena, &leader->delays,
                 offsetof(struct timed_delay, by_id));
}

/* Delays */

static void forget_delay(struct session *session, uint32_t slot)
{
    const struct timed_delay *delay = slab_at(&session->leader.delays, slot);
    index_remove(&session->leader.delays_by_id, hash_number(delay->id), slot);
    list_remove(&session->leader.delays, delay_links, &session->leader.delays_timed, slot);
    slab_give(&session->leader.delays, slot);
}

void session__delay_over(struct session *session, uint64_t id)
{
    uint32_t slot = index_find(&session->leader.delays_by_id, offsetof(struct timed_delay, id), id);
    if (slot)
        forget_delay(session, slot);
}

void session__time_delays(struct session *session, uint64_t after)
{
    struct delay_view view = {.id = after};
    while (lock_table_next_delay(session->table, view.id, &view)) {
        uint32_t slot = slab_take(&session->leader.delays);
        assert(slot); /* as many as the table can have */
        struct timed_delay *delay = slab_at(&session->leader.delays, slot);
        delay->id = view.id;
        /* One millisecond is added because now_ms was rounded down. */
        delay->deadline_ms = session->step->now_ms + view.delay_ms + 1;
        if (!after && FS_MUTANT(DELAY_CUT_SHORT))
            delay->deadline_ms = session->step->now_ms;
        index_add(&session->leader.delays_by_id, hash_number(delay->id), slot);
        list_append(&session->leader.delays, delay_links, &session->leader.delays_timed, slot);
        due(session, delay->deadline_ms);
    }
}

static void end_due_delays(struct session *session)
{
    for (uint32_t slot = session->leader.delays_timed.head; slot;) {
        struct timed_delay *delay = slab_at(&session->leader.delays, slot);
        uint32_t next = delay->links.next;
        if (delay->deadline_ms <= session->step->now_ms) {
            struct command command = {.type = COMMAND_END_DELAY, .target = delay->id};
            /* The log has room reserved for this, but memory may be full for a moment. */
            if (session__log(session, &command)) {
                forget_delay(session, slot);
                slot = next;
                continue;
            }
            delay->deadline_ms = session->step->now_ms + RETRY_MS;
        }
        due(session, delay->deadline_ms);
        slot = next;
    }
}

/* The quarantine of a restored cluster (rule C14) */

static uint32_t quarantine_ms(const struct session *session)
{
    struct lock_table_counts counts;
    lock_table_get_counts(session->table, &counts);
    return counts.quarantine_ms;
}

/* Progress is logged, so that a restart or a new leader does not begin the whole hour again. */
static void count_quarantine(struct session *session)
{
    struct leader *leader = &session->leader;
    const uint64_t now_ms = session->step->now_ms;
    if (!quarantine_ms(session))
        return;
    if (now_ms >= leader->quarantine_due_ms) {
        const uint32_t left_ms =
            leader->quarantine_end_ms > now_ms ? (uint32_t)(leader->quarantine_end_ms - now_ms) : 0;
        session__log(session,
                     &(struct command){.type = COMMAND_QUARANTINE_LEFT, .delay_ms = left_ms});
        leader->quarantine_due_ms =
            now_ms + (left_ms && left_ms < QUARANTINE_STEP_MS ? left_ms : QUARANTINE_STEP_MS);
    }
    due(session, leader->quarantine_due_ms);
}

/* Orphans. The table knows only the order in which they were used, so the leader notes from time to
 * time how far that order has come. Nothing waits for their end, which needs no timer of its own.
 */
static void end_old_orphans(struct session *session)
{
    struct leader *leader = &session->leader;
    const uint32_t configured_ms = session->step->config.orphan_ms;
    struct command command = {.type = COMMAND_END_ORPHANS, .target = leader->orphan_checks[0]};
    struct lock_table_counts counts;
    const uint64_t oldest = lock_table_oldest_orphan(session->table);
    if (oldest && oldest < command.target && session__has_room(session, LIMIT_COMMAND_BYTES))
        session__log(session, &command);
    lock_table_get_counts(session->table, &counts);
    memmove(leader->orphan_checks, leader->orphan_checks + 1,
            sizeof leader->orphan_checks - sizeof *leader->orphan_checks);
    leader->orphan_checks[LIMIT_ORPHAN_CHECKS - 1] = counts.next_id;
    leader->orphans_ms = session->step->now_ms + 1 +
                         (configured_ms ? configured_ms : LIMIT_ORPHAN_MS) / LIMIT_ORPHAN_CHECKS;
}

void session__timers_begin(struct session *session)
{
    /* One millisecond is added because now_ms was rounded down. */
    session->leader.quarantine_end_ms = session->step->now_ms + quarantine_ms(session) + 1;
    session->leader.quarantine_due_ms = 0;
    count_quarantine(session);
    session__time_delays(session, 0);
}

void session__timers_end(struct session *session)
{
    while (session->leader.delays_timed.head)
        forget_delay(session, session->leader.delays_timed.head);
    session->leader.timers_ms = 0;
}

void session__timers_tick(struct session *session)
{
    if (session->step->now_ms >= session->leader.orphans_ms)
        end_old_orphans(session);
    if (!session->leader.timers_ms || session->step->now_ms < session->leader.timers_ms)
        return;
    session->leader.timers_ms = 0;
    end_due_delays(session);
    count_quarantine(session);
}
