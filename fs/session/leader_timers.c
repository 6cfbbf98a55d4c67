/*
 * The leader's timers for delays (rule C11), the quarantine, manual claims and orphans. Leases
 * expire in leader_expiry.c. A new leader restarts each delay in full. An expiry is a command, so
 * all nodes apply it at the same place in the log.
 */
#include <assert.h>
#include <string.h>

#include "fs/state/inodes.h"
#include "fs/state/manual_claims.h"
#include "session_internal.h"

enum { RETRY_MS = 100, QUARANTINE_STEP_MS = 10 * 1000 };

static void wake_at(struct session *session, uint64_t at_ms)
{
    if (!session->leader.timers_ms || at_ms < session->leader.timers_ms)
        session->leader.timers_ms = at_ms;
}

static const size_t delay_links = offsetof(struct timed_delay, links);

void session__leader_layout(struct leader *leader, struct arena *arena,
                            const struct node_limits *limits)
{
    leader->lessees = arena_take(arena, sizeof *leader->lessees * limits->table.sessions);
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

void session__stop_delay_timer(struct session *session, uint64_t id)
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
        index_add(&session->leader.delays_by_id, hash_number(delay->id), slot);
        list_append(&session->leader.delays, delay_links, &session->leader.delays_timed, slot);
        wake_at(session, delay->deadline_ms);
    }
}

static void end_due_delays(struct session *session)
{
    for (uint32_t slot = session->leader.delays_timed.head; slot;) {
        struct timed_delay *delay = slab_at(&session->leader.delays, slot);
        uint32_t next = delay->links.next;
        if (delay->deadline_ms <= session->step->now_ms) {
            struct command command = {.type = COMMAND_END_DELAY, .delay.id = delay->id};
            /* The log has room reserved for this, but memory may be full for a moment. */
            if (session__log(session, &command)) {
                forget_delay(session, slot);
                slot = next;
                continue;
            }
            delay->deadline_ms = session->step->now_ms + RETRY_MS;
        }
        wake_at(session, delay->deadline_ms);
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
        session__log(session, &(struct command){.type = COMMAND_QUARANTINE_LEFT,
                                                .cluster.quarantine_ms = left_ms});
        leader->quarantine_due_ms =
            now_ms + (left_ms && left_ms < QUARANTINE_STEP_MS ? left_ms : QUARANTINE_STEP_MS);
    }
    wake_at(session, leader->quarantine_due_ms);
}

/* Manual claims (rule C27). The leader logs how much time has passed, for all of them at once. Time
 * that is not logged when its term ends is not counted, so no claim ends early. */

void session__manual_times_changed(struct session *session)
{
    session->leader.manual.due_ms = session->step->now_ms;
    wake_at(session, session->step->now_ms);
}

static uint64_t next_id(const struct session *session)
{
    struct lock_table_counts counts;
    lock_table_get_counts(session->table, &counts);
    return counts.next_id;
}

/* The next check follows when the entry is applied. */
static void log_passed_time(struct session *session, uint64_t passed_ms)
{
    struct manual_timer *timer = &session->leader.manual;
    struct command command = {.type = COMMAND_COUNT_TIME, .count = {passed_ms, timer->before_id}};
    if (!session__log(session, &command)) {
        timer->due_ms = session->step->now_ms + RETRY_MS;
        return;
    }
    timer->logged_ms += passed_ms;
    timer->index = raft_get_last_index(replica_raft(session->replica));
    if (timer->batch.before_id && timer->logged_ms >= timer->batch.at_ms) {
        timer->before_id = timer->batch.before_id;
        timer->batch.before_id = 0;
    }
}

/* A change of the leader adds at most one step to a claim, so short claims get short steps. */
static uint64_t step_for(const struct session *session, uint64_t left_ms)
{
    const uint64_t election_ms = step_election_ms(session->step);
    const uint64_t step_ms = left_ms / 4 > election_ms ? left_ms / 4 : election_ms;
    return step_ms < LIMIT_MANUAL_STEP_MS ? step_ms : LIMIT_MANUAL_STEP_MS;
}

static void count_manual_time(struct session *session)
{
    struct manual_timer *timer = &session->leader.manual;
    const uint64_t now_ms = session->step->now_ms;
    timer->due_ms = 0;
    if (timer->index > replica_applied(session->replica))
        return;
    const struct manual_times times = lock_table_manual_times(session->table, timer->before_id);
    if (!times.shortest_ms) {
        /* One millisecond is added because now_ms was rounded down. */
        if (times.has_later)
            *timer = (struct manual_timer){
                .from_ms = now_ms + 1, .before_id = next_id(session), .due_ms = now_ms + 1};
        return;
    }
    /* At least `total_ms` have passed on every node's clock, even if the leader's is the
     * fastest. */
    const uint64_t rate = 1000 + (uint64_t)step_max_drift_permille(session->step);
    const uint64_t total_ms = now_ms > timer->from_ms ? (now_ms - timer->from_ms) * 1000 / rate : 0;
    const uint64_t passed_ms = total_ms - timer->logged_ms;
    const uint64_t step_ms = step_for(session, times.shortest_ms);
    if (times.has_later && !timer->batch.before_id) {
        timer->batch.before_id = next_id(session);
        timer->batch.at_ms = total_ms + LIMIT_MANUAL_BATCH_MS;
    }
    uint64_t needed_ms = times.shortest_ms;
    if (timer->batch.before_id && timer->batch.at_ms - timer->logged_ms < needed_ms)
        needed_ms = timer->batch.at_ms - timer->logged_ms;
    /* An entry that only records progress must not use the room that is reserved for releases (rule
     * C10). */
    if (passed_ms >= needed_ms ||
        (passed_ms >= step_ms && session__has_room(session, LIMIT_COMMAND_BYTES))) {
        log_passed_time(session, passed_ms);
        return;
    }
    const uint64_t next_ms = (passed_ms / step_ms + 1) * step_ms;
    const uint64_t until_ms = timer->logged_ms + (next_ms < needed_ms ? next_ms : needed_ms);
    timer->due_ms = timer->from_ms + (until_ms * rate + 999) / 1000;
}

/* Orphans. The table records no times, only the order in which orphans were used. So the leader
 * samples the table's `next_id` at intervals, and ends the orphans that were last used before the
 * oldest sample. No caller waits for that, so this arms no timer. */
static void end_old_orphans(struct session *session)
{
    struct leader *leader = &session->leader;
    const uint32_t configured_ms = session->step->config.orphan_ms;
    struct command command = {.type = COMMAND_END_ORPHANS,
                              .orphans.before_id = leader->orphan_checks[0]};
    struct lock_table_counts counts;
    const uint64_t oldest = lock_table_oldest_orphan(session->table);
    lock_table_get_counts(session->table, &counts);
    if (oldest && oldest < command.orphans.before_id &&
        session__has_room(session, LIMIT_COMMAND_BYTES) && session__log(session, &command) &&
        counts.orphans > lock_table_batch(session->table)) {
        leader->orphans_ms = session->step->now_ms + RETRY_MS; /* for the next batch */
        return;
    }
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
    session->leader.manual = (struct manual_timer){.before_id = 0};
    session__manual_times_changed(session);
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
    if (session->leader.manual.due_ms && session->step->now_ms >= session->leader.manual.due_ms)
        count_manual_time(session);
    if (session->leader.manual.due_ms)
        wake_at(session, session->leader.manual.due_ms);
}
