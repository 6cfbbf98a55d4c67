/*
 * The lock table has no clock, so the leader runs its timers and logs a command when one expires.
 * All nodes then apply the expiry at the same place in the log. Leases are handled in
 * leader_expiry.c, and this file times the rest:
 * - Lock delays, which keep a lock closed for a while after its holder failed (rule C11). A new
 *   leader restarts each delay in full.
 * - The quarantine, during which a cluster that was restored from a backup grants no locks.
 * - Manual claims, which `lockfs lock` takes and which no session holds.
 * - Orphans, which are removed files that may still be open.
 */
#include <assert.h>
#include <string.h>

#include "fs/state/locks/manual_claims.h"
#include "session_internal.h"

enum { BLOCK_DELAYS = 256, RETRY_MS = 100, QUARANTINE_STEP_MS = 10 * 1000 };

static void wake_at(struct session *session, uint64_t at_ms)
{
    if (!session->leader.timers_ms || at_ms < session->leader.timers_ms)
        session->leader.timers_ms = at_ms;
}

/* The number of timer blocks needed if every lock and every file has a delay. */
static size_t blocks_max(const struct node_limits *limits)
{
    return (limits->table.locks + limits->table.claims + 2 * limits->table.waiters) / BLOCK_DELAYS +
           1;
}

void session__leader_layout(struct leader *leader, struct arena *arena,
                            const struct node_limits *limits)
{
    leader->tracked = arena_take(arena, sizeof *leader->tracked * limits->table.sessions);
    leader->delays = arena_take(arena, sizeof *leader->delays * BLOCK_DELAYS * blocks_max(limits));
    leader->blocks_ms = arena_take(arena, sizeof *leader->blocks_ms * blocks_max(limits));
}

/* Delays. Their timers are grouped in blocks, and only blocks that are due are examined. */

static void start_timer(struct session *session, uint32_t slot)
{
    const struct delay_length delay = lock_table_delay_in(session->table, slot);
    assert(slot / BLOCK_DELAYS < blocks_max(&session->step->limits));
    /* One millisecond is added because now_ms was rounded down. */
    session->leader.delays[slot] =
        (struct timed_delay){delay.id, session->step->now_ms + delay.ms + 1};
}

void session__time_delay(struct session *session, uint64_t id)
{
    const uint32_t slot = lock_table_delay_slot(session->table, id);
    uint64_t *block_ms = &session->leader.blocks_ms[slot / BLOCK_DELAYS];
    start_timer(session, slot);
    if (session->leader.delays[slot].deadline_ms < *block_ms)
        *block_ms = session->leader.delays[slot].deadline_ms;
    wake_at(session, *block_ms ? *block_ms : session->step->now_ms);
}

static void end_delay(struct session *session, struct timed_delay *delay)
{
    struct command command = {.type = COMMAND_END_DELAY, .delay.id = delay->id};
    if (!lock_table_delay_slot(session->table, delay->id)) {
        delay->id = 0; /* a newer delay has replaced this one */
    } else if (session__log(session, &command)) {
        session__add_to_batch(session, &session->leader.delays_batch, 1);
        delay->id = 0;
    } else {
        /* Retry soon. Disk space is reserved for END_DELAY, but the memory for log entries may be
         * full for a moment. */
        delay->deadline_ms = session->step->now_ms + RETRY_MS;
    }
}

static void check_block(struct session *session, uint32_t block)
{
    struct leader *leader = &session->leader;
    const uint32_t last = lock_table_last_delay_slot(session->table);
    uint64_t first_ms = UINT64_MAX;
    for (uint32_t slot = block * BLOCK_DELAYS; slot / BLOCK_DELAYS == block && slot <= last;
         slot++) {
        struct timed_delay *delay = &leader->delays[slot];
        if (!leader->blocks_ms[block])
            start_timer(session, slot);
        if (delay->id && delay->deadline_ms <= session->step->now_ms &&
            session__batch_has_room(session, &leader->delays_batch))
            end_delay(session, delay);
        if (delay->id && delay->deadline_ms < first_ms)
            first_ms = delay->deadline_ms;
    }
    leader->blocks_ms[block] = first_ms;
}

/* Ends the lock delays that are due. The blocks of timers are checked round-robin, so that one
 * user's many delays do not keep others from ending. */
static void end_due_delays(struct session *session)
{
    struct leader *leader = &session->leader;
    const uint32_t blocks = lock_table_last_delay_slot(session->table) / BLOCK_DELAYS + 1;
    const uint32_t first = leader->next_block;
    for (uint32_t i = 0, steps = 0; i < blocks; i++) {
        const uint32_t block = (first + i) % blocks;
        if (leader->blocks_ms[block] <= session->step->now_ms && steps < LIMIT_TIMER_STEPS &&
            session__batch_has_room(session, &leader->delays_batch)) {
            check_block(session, block);
            steps += BLOCK_DELAYS;
            leader->next_block = block + 1;
        }
        if (leader->blocks_ms[block] <= session->step->now_ms) {
            wake_at(session, session__poll_ms(session));
            return;
        }
        if (leader->blocks_ms[block] != UINT64_MAX)
            wake_at(session, leader->blocks_ms[block]);
    }
}

/* The quarantine of a restored cluster (rule C14) */

/* Counts down the quarantine. The remaining time is logged periodically, so that a restart or a new
 * leader does not start the whole hour again. */
static void count_quarantine(struct session *session)
{
    struct leader *leader = &session->leader;
    const uint64_t now_ms = session->step->now_ms;
    if (!lock_table_get_counts(session->table).quarantine_ms)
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

/* Logs elapsed time for the manual claims. Applying the entry triggers the next check. */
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

/* Returns the interval at which elapsed time is logged. A leader change can prolong a claim by up
 * to one interval, so short claims get short intervals. */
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
            *timer =
                (struct manual_timer){.from_ms = now_ms + 1,
                                      .before_id = lock_table_get_counts(session->table).next_id,
                                      .due_ms = now_ms + 1};
        return;
    }
    /* Reduce the elapsed time by the allowed clock drift, so that at least `total_ms` have passed
     * on every node's clock, even if the leader's is the fastest. */
    const uint64_t rate = 1000 + (uint64_t)step_max_drift_permille(session->step);
    const uint64_t total_ms = now_ms > timer->from_ms ? (now_ms - timer->from_ms) * 1000 / rate : 0;
    const uint64_t passed_ms = total_ms - timer->logged_ms;
    const uint64_t step_ms = step_for(session, times.shortest_ms);
    if (times.has_later && !timer->batch.before_id) {
        timer->batch.before_id = lock_table_get_counts(session->table).next_id;
        timer->batch.at_ms = total_ms + LIMIT_MANUAL_BATCH_MS;
    }
    uint64_t needed_ms = times.shortest_ms;
    if (timer->batch.before_id && timer->batch.at_ms - timer->logged_ms < needed_ms)
        needed_ms = timer->batch.at_ms - timer->logged_ms;
    /* Log the elapsed time if a claim ends or a batch of new claims starts to count. Otherwise the
     * entry only records progress, and is logged only if there is room beyond the space reserved
     * for releases (rule C10). */
    if (passed_ms >= needed_ms ||
        (passed_ms >= step_ms && session__has_room(session, LIMIT_COMMAND_BYTES))) {
        log_passed_time(session, passed_ms);
        return;
    }
    const uint64_t next_ms = (passed_ms / step_ms + 1) * step_ms;
    const uint64_t until_ms = timer->logged_ms + (next_ms < needed_ms ? next_ms : needed_ms);
    timer->due_ms = timer->from_ms + (until_ms * rate + 999) / 1000;
}

/* Logs the deletion of orphans (removed files that may still be open) that have long been unused.
 * The table records no times, only the order in which orphans were used. So the leader samples the
 * table's `next_id` at intervals, and deletes the orphans that were last used before the oldest
 * sample. No caller waits for that, so this arms no timer. */
static void end_old_orphans(struct session *session)
{
    struct leader *leader = &session->leader;
    const uint32_t configured_ms = session->step->config.orphan_ms;
    struct command command = {.type = COMMAND_END_ORPHANS,
                              .orphans.before_id = leader->orphan_checks[0]};
    const uint64_t oldest = lock_table_oldest_orphan(session->table);
    const struct lock_table_counts counts = lock_table_get_counts(session->table);
    if (oldest && oldest < command.orphans.before_id &&
        session__has_room(session, LIMIT_COMMAND_BYTES) && session__log(session, &command) &&
        counts.orphans > lock_table_batch(session->table)) {
        leader->orphans_ms = session->step->now_ms + RETRY_MS; /* more orphans remain */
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
    session->leader.quarantine_end_ms =
        session->step->now_ms + lock_table_get_counts(session->table).quarantine_ms + 1;
    session->leader.quarantine_due_ms = 0;
    count_quarantine(session);
    memset(session->leader.blocks_ms, 0,
           sizeof *session->leader.blocks_ms * blocks_max(&session->step->limits));
    session->leader.delays_batch = (struct timer_batch){.count = 0};
    session->leader.timers_ms = session->step->now_ms;
    session->leader.manual = (struct manual_timer){.before_id = 0};
    session__manual_times_changed(session);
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
