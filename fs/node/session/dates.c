/*
 * Computes the cluster's date, which is the median of the voters' wall clocks (rule C29). Each node
 * does this for itself from the dates in pings, so the leader's clock counts no more than any other
 * voter's.
 */
#include "session_internal.h"

/* How far some members' wall clocks are ahead of this machine's, in ascending order. */
struct offsets {
    size_t count;
    int64_t ms[RAFT_VOTERS_MAX + LIMIT_DATE_TIEBREAKERS];
};

static bool is_error(int64_t offset_ms)
{
    return offset_ms > LIMIT_DATE_ERROR_MS || offset_ms < -LIMIT_DATE_ERROR_MS;
}

/* Stores how far a member's wall clock is ahead of this machine's. Returns false if the member has
 * not sent its time recently. */
static bool find_offset(const struct step *step, uint64_t id, int64_t *ret_ms)
{
    const struct node_io_peer *peer = step_io_peer(step, id);
    *ret_ms = 0;
    if (id == step->config.id)
        return true;
    if (!peer || !peer->dated_ms || step->now_ms >= peer->dated_ms + LIMIT_SILENT_MS)
        return false;
    /* Treat a small offset as 0. Otherwise timestamps would jitter with the latency of pings. */
    const int64_t ahead_ms = step_date_ahead_ms(step, peer);
    if (ahead_ms < -LIMIT_DATE_SLACK_MS || peer->date_ms - step->own_wall_ms > LIMIT_DATE_SLACK_MS)
        *ret_ms = ahead_ms;
    return true;
}

static void add_offset(struct offsets *offsets, int64_t ms)
{
    size_t at = offsets->count++;
    for (; at && offsets->ms[at - 1] > ms; at--)
        offsets->ms[at] = offsets->ms[at - 1];
    offsets->ms[at] = ms;
}

/* The difference between the two middle offsets; 0 if the count is odd. */
static int64_t middle_gap_ms(const struct offsets *offsets)
{
    return offsets->ms[offsets->count / 2] - offsets->ms[(offsets->count - 1) / 2];
}

/* Returns the median offset. With an even count, this is whichever of the two middle offsets is
 * closer to 0. */
static int64_t median_ms(const struct offsets *offsets)
{
    const int64_t low_ms = offsets->ms[(offsets->count - 1) / 2];
    const int64_t high_ms = offsets->ms[offsets->count / 2];
    return low_ms + high_ms > 0 ? low_ms : high_ms;
}

/* Adds tiebreakers: the spares' dates, and the last known dates of unreachable members. Learners
 * are not trusted, so they are left out (rule C24). */
static void add_tiebreakers(const struct session *session, struct offsets *offsets)
{
    const struct step *step = session->step;
    const struct node_io_peer *peers = step->config.io_peers;
    const size_t most = offsets->count + LIMIT_DATE_TIEBREAKERS;
    for (size_t i = 0; i < step->config.io_peers_count && peers[i].id && offsets->count < most;
         i++) {
        int64_t ms;
        if (peers[i].learner)
            continue;
        const bool is_recent = find_offset(step, peers[i].id, &ms);
        if (is_recent && !session_is_voter(session, peers[i].id))
            add_offset(offsets, ms);
        else if (!is_recent && peers[i].dated_ms)
            add_offset(offsets, step_date_ahead_ms(step, &peers[i]));
    }
}

/* Estimates the cluster's date from the other members' last known dates, for a node that is cut
 * off. Such a node still needs a date, because its commands may be committed later. The result is
 * never DATE_WRONG, because all clocks may have been set since those dates were sent. */
static enum date_verdict compare_last_dates(const struct session *session, struct offsets *offsets,
                                            size_t voters_count, int64_t *ret_offset_ms)
{
    add_tiebreakers(session, offsets);
    if (offsets->count <= voters_count / 2 || is_error(middle_gap_ms(offsets)))
        return DATE_UNKNOWN;
    if (!is_error(median_ms(offsets)))
        return DATE_RIGHT;
    *ret_offset_ms = median_ms(offsets);
    return DATE_UNKNOWN;
}

static enum date_verdict compare_dates(const struct session *session, int64_t *ret_offset_ms)
{
    struct offsets offsets = {.count = 0};
    uint64_t voters[RAFT_VOTERS_MAX];
    const size_t count = raft_get_voters(replica_raft(session->replica), voters);
    for (size_t i = 0; i < count; i++) {
        int64_t ms;
        if (find_offset(session->step, voters[i], &ms))
            add_offset(&offsets, ms);
    }
    /* A node that has just started waits for the dates of a quorum. Later, one other voter has to
     * be enough, because a node can work while it reaches only the leader. */
    const bool is_new = session->step->now_ms < session->dates.first_ms + LIMIT_SILENT_MS;
    const size_t others = offsets.count - session_is_voter(session, session->step->config.id);
    *ret_offset_ms = 0;
    if (offsets.count <= count / 2 && (is_new || !others))
        return is_new ? DATE_UNKNOWN : compare_last_dates(session, &offsets, count, ret_offset_ms);
    if (middle_gap_ms(&offsets) > LIMIT_DATE_SLACK_MS)
        add_tiebreakers(session, &offsets);
    *ret_offset_ms = median_ms(&offsets);
    if (is_error(middle_gap_ms(&offsets)))
        return DATE_DISPUTED;
    return is_error(*ret_offset_ms) ? DATE_WRONG : DATE_RIGHT;
}

int64_t session_judge_date(struct session *session)
{
    const struct step *step = session->step;
    struct dates *dates = &session->dates;
    if (!step->started || !step->config.compares_dates)
        return step->own_wall_ms;
    if (!dates->first_ms)
        dates->first_ms = step->now_ms;
    /* Reuse the result for all steps within the same millisecond. */
    if (dates->at_ms != step->now_ms || dates->own_wall_ms != step->own_wall_ms) {
        dates->at_ms = step->now_ms;
        dates->own_wall_ms = step->own_wall_ms;
        dates->verdict = compare_dates(session, &dates->offset_ms);
    }
    return step->own_wall_ms + dates->offset_ms;
}

enum date_verdict session_date_verdict(const struct session *session)
{
    return session->dates.verdict;
}

int64_t session_date_error_s(const struct session *session, uint64_t id)
{
    int64_t ms;
    if (session->dates.verdict == DATE_UNKNOWN || !find_offset(session->step, id, &ms))
        return 0;
    ms -= session->dates.offset_ms;
    return is_error(ms) ? ms / 1000 : 0;
}

/* A periodic job may start only if this node's date agrees with the cluster's, and the run's due
 * time is not in the future. The caller may have computed `due_s` before a wrong clock was
 * corrected. A due time in the past is fine, because the run may have waited for its lock. */
bool session_date_allows(const struct session *session, const struct run_begin *begin)
{
    if (!begin->period_end_s || !session->step->config.compares_dates)
        return true;
    return session->dates.verdict == DATE_RIGHT &&
           begin->due_s <= (session->step->wall_ms + LIMIT_DATE_ERROR_MS) / 1000;
}
