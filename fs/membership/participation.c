/*
 * Tallies the voters' assessments of this node's data directory. They decide when a clone (a node
 * on a copied data directory) may take part in the cluster, and when an outdated original must
 * stop.
 */
#include "participation.h"

#include <sys/param.h>

#include "fs/base/limits.h"

struct tally {
    /* The largest number of voters that anybody has reported, because the cluster may have grown
     * since a clone's log was written. */
    size_t voters;
    size_t accept;
    size_t know;
    size_t call_outdated;
    size_t hear_original;
    uint64_t term;
    uint64_t accused_ms;
};

static struct tally count_assessments(const struct assessment *voters, size_t count)
{
    struct tally tally = {.voters = count};
    uint64_t latest_ms = 0;
    for (size_t i = 0; i < count; i++)
        latest_ms = MAX(latest_ms, voters[i].at_ms);
    for (const struct assessment *voter = voters; voter < voters + count; voter++) {
        tally.voters = MAX(tally.voters, voter->view.voters);
        tally.accept += voter->kind == ASSESSMENT_ACCEPTS || voter->kind == ASSESSMENT_KNOWS;
        tally.know += voter->kind == ASSESSMENT_KNOWS;
        tally.hear_original += voter->kind == ASSESSMENT_ORIGINAL_RUNS;
        if (voter->kind == ASSESSMENT_KNOWS && voter->view.term > tally.term)
            tally.term = voter->view.term;
        if (voter->kind != ASSESSMENT_OUTDATED || voter->at_ms + LIMIT_ABSTAIN_MS <= latest_ms)
            continue;
        tally.call_outdated++;
        tally.accused_ms = MAX(tally.accused_ms, voter->at_ms);
    }
    return tally;
}

static bool is_in_each_majority(size_t some, size_t voters)
{
    return some && voters - some <= voters / 2;
}

bool participation_counts_as_voter(const struct participation *participation,
                                   const struct assessment *assessment, bool votes_by_log)
{
    if (participation->state == PARTICIPATION_ORIGINAL || assessment->kind == ASSESSMENT_NONE)
        return votes_by_log;
    return assessment->view.voters || assessment->kind == ASSESSMENT_OUTDATED ||
           assessment->kind == ASSESSMENT_ORIGINAL_RUNS;
}

void participation_update(struct participation *participation, const struct assessment *voters,
                          size_t count)
{
    const struct tally tally = count_assessments(voters, count);
    const bool is_clone = participation->state != PARTICIPATION_ORIGINAL;

    /* An original is excluded permanently only if two voters call its data outdated, because a
     * single voter may be wrong. That voter may also be right, so the original abstains from
     * elections while the objection lasts. A clone is excluded after a single objection. */
    participation->abstains_until_ms =
        tally.call_outdated ? tally.accused_ms + LIMIT_ABSTAIN_MS : 0;
    if (tally.call_outdated >= 2 || (is_clone && (tally.call_outdated || tally.hear_original))) {
        participation->state = PARTICIPATION_REFUSED;
    } else if (participation->state == PARTICIPATION_CLONE_ASKS &&
               is_in_each_majority(tally.accept, tally.voters)) {
        participation->state = PARTICIPATION_CLONE_ACCEPTED;
    } else if (participation->state == PARTICIPATION_CLONE_ANNOUNCES &&
               is_in_each_majority(tally.know, tally.voters)) {
        participation->state = PARTICIPATION_CLONE_CATCHES_UP;
        participation->term_min = tally.term;
    }
}

void participation_doubt_only_voter(struct participation *participation, bool spare_has_later_term)
{
    if (!participation->had_other_voters || spare_has_later_term)
        participation->state = PARTICIPATION_REFUSED;
}

static bool is_of_election(const struct raft_message *message)
{
    return message->type == RAFT_MESSAGE_PRE_VOTE || message->type == RAFT_MESSAGE_PRE_VOTE_REPLY ||
           message->type == RAFT_MESSAGE_VOTE || message->type == RAFT_MESSAGE_VOTE_REPLY;
}

bool participation_begin_announcing(struct participation *participation,
                                    const struct raft_message *message)
{
    if (participation->state != PARTICIPATION_CLONE_ACCEPTED || is_of_election(message))
        return false;
    participation->state = PARTICIPATION_CLONE_ANNOUNCES;
    return true;
}

bool participation_is_allowed(const struct participation *participation)
{
    return participation->state == PARTICIPATION_ORIGINAL ||
           participation->state == PARTICIPATION_CLONE_CATCHES_UP;
}

bool participation_may_send(const struct participation *participation,
                            const struct raft_message *message, uint64_t now_ms)
{
    const bool elects = is_of_election(message);
    /* A clone stays out of elections. It may lack entries that its original has acknowledged, and
     * could help to elect a leader that lacks them too. */
    if (participation->state == PARTICIPATION_CLONE_CATCHES_UP)
        return !elects && message->term >= participation->term_min;
    return participation->state == PARTICIPATION_ORIGINAL &&
           !(elects && now_ms < participation->abstains_until_ms);
}
