/*
 * Assesses the health of this node and its cluster, for `.lockfs/status`, `.lockfs/metrics` and
 * /healthz.
 */
#include <string.h>

#include "control.h"

uint64_t control__age_ms(const struct requests *requests)
{
    bool current = session_leads(requests->session) && !session_is_stalled(requests->session) &&
                   !requests->step->failed;
    return current ? 0 : requests->step->now_ms - replica_status(requests->replica)->applied_ms;
}

void control__show_stale(const struct rendering *file, struct text *line)
{
    const struct requests *requests = file->requests;
    if (file->request->freshness != NODE_FRESHNESS_STALE)
        return;
    struct json json = control__begin_json(line, "stale");
    json_number(&json, "age_ms", control__age_ms(requests));
    control__end_json(&json, line);
}

struct voter_counts control__count_voters(const struct requests *requests)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = replica_members(requests->replica, members);
    struct voter_counts voters = {.all = 0};
    for (size_t i = 0; i < count; i++) {
        voters.all += members[i].voter;
        if (members[i].voter && step_peer_is_up(requests->step, members[i].id))
            voters.by_disk[session_disk_health(requests->session, members[i].id)]++;
        voters.working +=
            members[i].voter && session_member_works(requests->session, members[i].id);
        voters.wrong_clocks += session_clock_is_wrong(requests->session, members[i].id);
    }
    voters.quorum = voters.all / 2 + 1;
    return voters;
}

bool control__disks_stop_commits(const struct requests *requests, enum disk_health disk)
{
    const struct voter_counts voters = control__count_voters(requests);
    const uint64_t *up = voters.by_disk;
    return up[disk] && up[DISK_WORKS] < voters.quorum &&
           up[DISK_WORKS] + up[DISK_FULL] + up[DISK_HANGS] >= voters.quorum;
}

/* Whether a request has timed out, and the full disks of voters do not explain that. */
static bool lacks_answer(const struct requests *requests)
{
    return session_is_stalled(requests->session) &&
           !control__disks_stop_commits(requests, DISK_FULL);
}

bool control__waits_for_room(const struct requests *requests)
{
    const struct session *session = requests->session;
    return session_disk_is_full(session) && !session_leads(session) &&
           (lacks_answer(requests) || !session_is_covered(session));
}

bool control__is_stalled(const struct requests *requests)
{
    return lacks_answer(requests) || control__disks_stop_commits(requests, DISK_HANGS);
}

bool control__lacks_descriptors(const struct requests *requests)
{
    const struct node_io_counts *io = requests->step->config.io_counts;
    return io && io->lacks_descriptors;
}

bool control__needs_fencer(const struct requests *requests)
{
    return step_lacks_fencer(requests->step) &&
           session_settings(requests->session).fence != FENCE_OFF;
}

enum zone_loss control__weigh_zone_loss(const struct requests *requests,
                                        char ret_zone[LIMIT_ZONE_BYTES + 1])
{
    char zones[RAFT_VOTERS_MAX][LIMIT_ZONE_BYTES + 1];
    struct member_view record = {.id = 0};
    size_t working = 0;
    size_t most = 0;
    bool are_used = false;
    ret_zone[0] = '\0';
    while (lock_table_next_member(requests->table, record.id, &record)) {
        are_used = are_used || (record.zone[0] && !record.learner);
        if (!session_is_voter(requests->session, record.id) ||
            !session_member_works(requests->session, record.id))
            continue;
        size_t beside = 0;
        memcpy(zones[working++], record.zone, sizeof record.zone);
        for (size_t i = 0; i < working; i++)
            beside += text_equals((struct span){record.zone, strlen(record.zone)}, zones[i]);
        if (beside > most) {
            most = beside;
            memcpy(ret_zone, record.zone, sizeof record.zone);
        }
    }
    if (!are_used)
        return ZONES_UNUSED;
    return working - most >= control__count_voters(requests).quorum ? ZONE_LOSS_SURVIVED
                                                                    : ZONE_LOSS_FATAL;
}

uint64_t control__us_since(const struct requests *requests, int64_t stamp_ms)
{
    return stamp_ms < requests->step->wall_ms
               ? (uint64_t)(requests->step->wall_ms - stamp_ms) * 1000
               : 0;
}

const char *requests_log_problem(const struct requests *requests)
{
    const struct session *session = requests->session;
    if (requests->step->failed)
        return "This node has failed and is stopping.";
    /* Test `leaving` before `draining`, because a node that is being removed has both flags set. */
    if (requests->leaving)
        return "This node is being removed from the cluster.";
    if (requests->draining)
        return "This node is being stopped.";
    if (!raft_get_leader(replica_raft(requests->replica)))
        return "No leader is known: a quorum cannot be reached, or an election is in progress.";
    if (control__waits_for_room(requests))
        return "The disk of this node's data directory is full.";
    if (control__is_stalled(requests) ||
        session_disk_health(session, requests->step->config.id) == DISK_HANGS)
        return "No quorum, or no disk, has answered within --op-timeout.";
    if (!session_has_begun(session) || !session_is_covered(session))
        return "No leader has confirmed the session of this node within its TTL.";
    if (session_is_full(session))
        return "The disk of the leader's data directory has no space for new claims.";
    if (control__disks_stop_commits(requests, DISK_FULL))
        return "The disks of so many voters are full that the others are not a quorum.";
    if (session_is_stuck(session, requests->step->config.id))
        return "This node stores nothing of what the leader sends.";
    return NULL;
}

const char *requests_problem(const struct requests *requests)
{
    const char *problem = requests_log_problem(requests);
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    if (problem)
        return problem;
    if (counts.quarantine_ms)
        return "This cluster was restored, and waits until the claims of the old one have expired.";
    if (control__lacks_descriptors(requests))
        return "lockfsd has run out of file descriptors or memory. Check its limit of open files "
               "(ulimit -n).";
    if (control__needs_fencer(requests))
        return "lockfsd cannot start its fencer. Check the machine's memory, and the limits of "
               "lockfsd.";
    return NULL;
}
