/*
 * Checks the detection of voters and spares whose whole disk was rolled back (rule C33).
 *
 * Each peer records the highest log position that a member has reported in its pings, stores it
 * when the member falls silent, and reports it back to the member. If a rolled-back member hears of
 * that position before it votes, all other checks stay in force. Otherwise committed entries may be
 * lost, and with them mutual exclusion and the order of tokens.
 */
#include <inttypes.h>
#include <string.h>

#include "daemons.h"

static bool is_before(struct log_position one, struct log_position other)
{
    return one.term != other.term ? one.term < other.term : one.index < other.index;
}

static bool record_positions(const struct host *host, uint64_t other)
{
    const struct known_member *members = host->sim->site->members;

    return !members[host_id(host)].is_learner && !members[other].is_learner;
}

/* The peer that records log positions */

void oracle_progress_sent(struct host *host, uint64_t to, struct log_position progress)
{
    const struct log_position due =
        host->run.marks.is_clone ? (struct log_position){0, 0} : node_get_progress(host->base.node);

    require(host,
            !record_positions(host, to) || (!is_before(progress, due) && !is_before(due, progress)),
            "does not report its progress to %" PRIu64, to);
}

void oracle_progress_received(struct host *host, uint64_t from, struct log_position progress)
{
    struct log_position *known = &host->run.observed.progress[from];

    if (record_positions(host, from) && !host->run.stops && is_before(*known, progress))
        *known = progress;
}

void oracle_progress_reported(struct host *host, uint64_t to, struct log_position progress)
{
    require(host, !is_before(progress, host->run.observed.progress[to]),
            "has forgotten the progress of %" PRIu64, to);
}

/* Checks that a member's log position is stored if the member was already silent when the daemon's
 * timer last ran. */
void oracle_progress_stored(struct host *host, const struct cluster_member *stored)
{
    const struct observations *observed = &host->run.observed;

    require(host,
            !is_before(stored->progress, observed->progress[stored->id]) ||
                observed->timer_ms < observed->heard_ms[stored->id] + LIMIT_SILENT_MS,
            "does not store the progress of %" PRIu64 ", which is silent", stored->id);
}

/* The member that may have been rolled back */

void oracle_reverts(struct host *host)
{
    struct site *site = host->sim->site;

    /* Two rolled-back members may have been the only ones that had a committed entry. */
    EACH_HOST (other, host->sim)
        site->may_have_lost_entries |= other != host && other->data.lacks_entries;
    site->has_reverted_voter = host->data.lacks_entries = true;
}

/* Checks that the daemon notices a reboot since its last session. A new data directory is exempt,
 * because it has no log that could be rolled back. */
void oracle_boot(struct host *host)
{
    if (host_cluster(host)->is_new)
        memcpy(host->data.session_boot, host->base.boot_id, BOOT_ID_BYTES);
    require(host,
            host->run.config.has_booted ||
                memcmp(host->data.session_boot, host->base.boot_id, BOOT_ID_BYTES) == 0,
            "does not notice that its machine has booted");
}

void oracle_session_begins(struct host *host)
{
    if (host->run.is_dying)
        return;
    memcpy(host->data.session_boot, host->base.boot_id, BOOT_ID_BYTES);

    host->data.lacks_entries = false;
}

void oracle_position_heard(struct host *host, uint64_t from, struct log_position progress)
{
    struct observations *observed = &host->run.observed;

    if (!record_positions(host, from) || host->run.stops)
        return;
    require(host, !is_before(observed->recorded, progress),
            "does not tell its node what %" PRIu64 " has witnessed", from);
}

void oracle_position_recorded(struct host *host, struct log_position progress)
{
    struct observations *observed = &host->run.observed;

    if (is_before(observed->recorded, progress))
        observed->recorded = progress;
}

void oracle_votes(struct host *host)
{
    struct site *site = host->sim->site;
    const struct raft *raft = node_inspect_raft(host->base.node);

    if (!host->data.lacks_entries || raft_is_rolled_back(raft))
        return;
    if (site->may_have_lost_entries)
        return;
    trace_say(host->sim, host->server, "votes on a disk that was rolled back, without a witness", 0,
              0, 0);
    host->sim->stats->reversions_undetected++;
    site->may_have_lost_entries = true;
}
