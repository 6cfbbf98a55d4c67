/*
 * Tracks whether the holders of locks have been paused or killed, and decides how long the node
 * waits to hear of that (rule C30).
 *
 * A *fence* describes one holder to the *fencer*, the separate process that pauses or kills the
 * holder's process tree and reports the outcome. After its lease has run out, a claim is kept for a
 * *grace period* if its holder is paused or about to be.
 */
#include "fencing_internal.h"
#include "fs/base/lease_timeline.h"

/* The deadline for a claim whose holder is paused. It is so far in the future that it is never
 * reached. UINT64_MAX would not do, because that value means "no deadline". With a finite deadline
 * the node keeps checking the claim, so the session does not lapse and a lease renewal is
 * noticed. */
#define WHILE_PAUSED_MS ((uint64_t)INT64_MAX)

/* The node limits its wait for the fencer's confirmation of a pause by counting intervals of this
 * length. If the node itself stalls and cannot read the report, the stall uses up only one
 * interval, however long it lasts. */
enum { REPORT_STEP_MS = LIMIT_FENCE_REPORT_MS / 3 };

/* Returns how many intervals of REPORT_STEP_MS the node waits for the fencer's report. The fencer
 * handles each fence separately, so one interval is added for every thousand fences. */
static uint32_t report_steps(const struct fencing *fencing)
{
    return LIMIT_FENCE_REPORT_MS / REPORT_STEP_MS + fencing->records.used / 1000;
}

/*
 * Returns when the grace period of a fence ends, or 0 if it has none.
 *
 * If the lease was renewed since the fencer reported a pause, the holder may have been resumed, so
 * the node waits for a new report. A wait is timed from the call that starts it and not from the
 * end of the lease, because the fencer may have been unable to run, for example while the machine
 * slept.
 */
uint64_t fencing_grace_until_ms(struct fencing *fencing, uint32_t row)
{
    struct fence_record *record = fencing__at(fencing, row);
    if (record->state >= HOLDER_KILLING)
        return 0;
    if (record->state == HOLDER_RUNNING || record->heard_ms != session_heard_ms(fencing->session)) {
        fencing__set_state(fencing, row, HOLDER_PAUSING);
        record->report_steps = report_steps(fencing);
        record->report_due_ms = 0;
    }
    if (record->state != HOLDER_PAUSING)
        return record->state == HOLDER_PAUSED ? WHILE_PAUSED_MS : 0;
    if (record->report_steps && record->report_due_ms <= fencing->step->now_ms) {
        record->report_steps--;
        record->report_due_ms = fencing->step->now_ms + REPORT_STEP_MS;
    }
    return record->report_due_ms;
}

static void holder_paused(struct fencing *fencing, const struct fence_report *report)
{
    const struct fence_record *record = fencing__at(fencing, report->row);
    if (record->state >= HOLDER_KILLING || report->heard_ms != session_heard_ms(fencing->session))
        return;
    fencing__set_state(fencing, report->row, report->count ? HOLDER_PAUSED : HOLDER_NOT_FOUND);
}

bool fencing_take_report(struct fencing *fencing, const struct fence_report *report,
                         uint32_t late_ms)
{
    const bool is_killed = report->outcome == FENCE_KILLED;
    fencing__note_report(fencing, report, late_ms);
    for (uint32_t i = 0; is_killed && i < report->named && i < LIMIT_FENCE_NAMED; i++)
        fencing_add_killed(fencing, process_id_of(&report->processes[i]));
    const struct fence_record *record = fencing_at(fencing, report->row);
    if (!record || record->fence.id != report->fence.id || record->state == HOLDER_KILLED)
        return false;
    if (report->outcome == FENCE_PAUSED)
        holder_paused(fencing, report);
    else if (is_killed)
        fencing__set_state(fencing, report->row, HOLDER_KILLED);
    return is_killed && record->uses;
}

/* Whether a process that has exited may have been killed by the fencer, whose report can arrive
 * later. That is possible if the node has ordered a kill, or if a lease is nearly over, when the
 * fencer may kill on its own. */
bool fencing_may_kill_be_unreported(const struct fencing *fencing)
{
    enum { PARTS = LEASE_WHOLE / LEASE_KILL_POSSIBLE };
    const uint64_t lease_ms = session_shortest_lease_ms(fencing->session);
    const uint32_t period_ms =
        lease_ms < LIMIT_LOCKFILE_GRACE_MS ? (uint32_t)lease_ms : LIMIT_LOCKFILE_GRACE_MS;
    return fencing->killing ||
           (fencing->records.used &&
            !session_was_heard_within(fencing->session, period_ms / PARTS * (PARTS - 1)));
}

struct fencing_counts fencing_counts(const struct fencing *fencing)
{
    return (struct fencing_counts){fencing->killing, fencing->notes.paused_count,
                                   fencing->notes.dropped};
}
