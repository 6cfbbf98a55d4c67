/*
 * Computes the cluster time, which is the median of the voters' wall clocks (rule C29). Each node
 * does this for itself from the times in pings, so the leader's clock counts no more than any other
 * voter's.
 */
#include "session_internal.h"

/* How far some members' wall clocks are ahead of this machine's, in ascending order. */
struct offsets {
    size_t count;
    int64_t ms[RAFT_VOTERS_MAX + LIMIT_WALL_CLOCK_TIEBREAKERS];
};

static bool is_error(int64_t offset_ms)
{
    return offset_ms > LIMIT_WALL_CLOCK_ERROR_MS || offset_ms < -LIMIT_WALL_CLOCK_ERROR_MS;
}

/* Stores how far a member's wall clock is ahead of this machine's. Returns false if the member has
 * not sent its time recently. */
static bool find_offset(const struct step *step, uint64_t id, int64_t *ret_ms)
{
    const struct node_io_peer *peer = step_io_peer(step, id);
    *ret_ms = 0;
    if (id == step->config.id)
        return true;
    if (!peer || !peer->wall_received_ms ||
        step->now_ms >= peer->wall_received_ms + LIMIT_SILENT_MS)
        return false;
    /* Treat a small offset as 0. Otherwise timestamps would jitter with the latency of pings. */
    const int64_t ahead_ms = step_wall_clock_ahead_ms(step, peer);
    if (ahead_ms < -LIMIT_WALL_CLOCK_SLACK_MS ||
        peer->wall_ms - step->own_wall_ms > LIMIT_WALL_CLOCK_SLACK_MS)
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

/* Adds tiebreakers: the spares' times, and the last known times of unreachable members. Learners
 * are not trusted, so they are left out (rule C24). */
static void add_tiebreakers(const struct session *session, struct offsets *offsets)
{
    const struct step *step = session->step;
    const struct node_io_peer *peers = step->config.io_peers;
    const size_t most = offsets->count + LIMIT_WALL_CLOCK_TIEBREAKERS;
    for (size_t i = 0; i < step->config.io_peers_count && peers[i].id && offsets->count < most;
         i++) {
        int64_t ms;
        if (peers[i].learner)
            continue;
        const bool is_recent = find_offset(step, peers[i].id, &ms);
        if (is_recent && !session_is_voter(session, peers[i].id))
            add_offset(offsets, ms);
        else if (!is_recent && peers[i].wall_received_ms)
            add_offset(offsets, step_wall_clock_ahead_ms(step, &peers[i]));
    }
}

/* Estimates the cluster time from the other members' last known times, for a node that is cut
 * off. Such a node still needs a time, because its commands may be committed later. The result is
 * never WALL_CLOCK_WRONG, because all clocks may have been set since those times were sent. */
static enum wall_clock_verdict compare_last_readings(const struct session *session,
                                                     struct offsets *offsets, size_t voters_count,
                                                     int64_t *ret_offset_ms)
{
    add_tiebreakers(session, offsets);
    if (offsets->count <= voters_count / 2 || is_error(middle_gap_ms(offsets)))
        return WALL_CLOCK_UNKNOWN;
    if (!is_error(median_ms(offsets)))
        return WALL_CLOCK_RIGHT;
    *ret_offset_ms = median_ms(offsets);
    return WALL_CLOCK_UNKNOWN;
}

static enum wall_clock_verdict compare_clocks(const struct session *session, int64_t *ret_offset_ms)
{
    struct offsets offsets = {.count = 0};
    uint64_t voters[RAFT_VOTERS_MAX];
    const size_t count = raft_get_voters(replica_raft(session->replica), voters);
    for (size_t i = 0; i < count; i++) {
        int64_t ms;
        if (find_offset(session->step, voters[i], &ms))
            add_offset(&offsets, ms);
    }
    /* A node that has just started waits for the times of a quorum. Later, one other voter has to
     * be enough, because a node can work while it reaches only the leader. */
    const bool is_new = session->step->now_ms < session->cluster_time.first_ms + LIMIT_SILENT_MS;
    const size_t others = offsets.count - session_is_voter(session, session->step->config.id);
    *ret_offset_ms = 0;
    if (offsets.count <= count / 2 && (is_new || !others))
        return is_new ? WALL_CLOCK_UNKNOWN
                      : compare_last_readings(session, &offsets, count, ret_offset_ms);
    if (middle_gap_ms(&offsets) > LIMIT_WALL_CLOCK_SLACK_MS)
        add_tiebreakers(session, &offsets);
    *ret_offset_ms = median_ms(&offsets);
    if (is_error(middle_gap_ms(&offsets)))
        return WALL_CLOCK_DISPUTED;
    return is_error(*ret_offset_ms) ? WALL_CLOCK_WRONG : WALL_CLOCK_RIGHT;
}

int64_t session_update_cluster_time(struct session *session)
{
    const struct step *step = session->step;
    struct cluster_time *time = &session->cluster_time;
    if (!step->started || !step->config.compares_wall_clocks)
        return step->own_wall_ms;
    if (!time->first_ms)
        time->first_ms = step->now_ms;
    /* Reuse the result for all steps within the same millisecond. */
    if (time->at_ms != step->now_ms || time->own_wall_ms != step->own_wall_ms) {
        time->at_ms = step->now_ms;
        time->own_wall_ms = step->own_wall_ms;
        time->verdict = compare_clocks(session, &time->offset_ms);
    }
    return step->own_wall_ms + time->offset_ms;
}

enum wall_clock_verdict session_wall_clock_verdict(const struct session *session)
{
    return session->cluster_time.verdict;
}

int64_t session_wall_clock_error_s(const struct session *session, uint64_t id)
{
    int64_t ms;
    if (session->cluster_time.verdict == WALL_CLOCK_UNKNOWN || !find_offset(session->step, id, &ms))
        return 0;
    ms -= session->cluster_time.offset_ms;
    return is_error(ms) ? ms / 1000 : 0;
}

/* A periodic job may start only if this node's clock agrees with the cluster's, and the run's due
 * time is not in the future. The caller may have computed `due_s` before a wrong clock was
 * corrected. A due time in the past is fine, because the run may have waited for its lock. */
bool session_wall_clock_allows(const struct session *session, const struct run_begin *begin)
{
    if (!begin->period_end_s || !session->step->config.compares_wall_clocks)
        return true;
    return session->cluster_time.verdict == WALL_CLOCK_RIGHT &&
           begin->due_s <= (session->step->wall_ms + LIMIT_WALL_CLOCK_ERROR_MS) / 1000;
}
