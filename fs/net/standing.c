#include "standing.h"

#include "fs/base/limits.h"

struct tally {
    /* The log of a copy may be older than the growth of its cluster, so this is the largest number
     * that anybody knows. */
    size_t voters;
    size_t accept;
    size_t know;
    size_t call_outdated;
    size_t hear_original;
    uint64_t term;
    uint64_t accused_ms;
};

static struct tally count_testimonies(const struct testimony *voters, size_t count)
{
    struct tally tally = {.voters = count};
    uint64_t latest_ms = 0;
    for (size_t i = 0; i < count; i++)
        if (voters[i].at_ms > latest_ms)
            latest_ms = voters[i].at_ms;
    for (const struct testimony *voter = voters; voter < voters + count; voter++) {
        if (voter->view.voters > tally.voters)
            tally.voters = voter->view.voters;
        tally.accept += voter->kind == TESTIMONY_ACCEPTS || voter->kind == TESTIMONY_KNOWS;
        tally.know += voter->kind == TESTIMONY_KNOWS;
        tally.hear_original += voter->kind == TESTIMONY_ORIGINAL_RUNS;
        if (voter->kind == TESTIMONY_KNOWS && voter->view.term > tally.term)
            tally.term = voter->view.term;
        if (voter->kind != TESTIMONY_OUTDATED || voter->at_ms + LIMIT_ABSTAIN_MS <= latest_ms)
            continue;
        tally.call_outdated++;
        if (voter->at_ms > tally.accused_ms)
            tally.accused_ms = voter->at_ms;
    }
    return tally;
}

static bool is_in_each_majority(size_t some, size_t voters)
{
    return some && voters - some <= voters / 2;
}

void standing_weigh(struct standing *standing, const struct testimony *voters, size_t count)
{
    const struct tally tally = count_testimonies(voters, count);
    const bool is_copy = standing->state != STANDING_ORIGINAL;

    /* One voter may be wrong, so its word ends nothing for good, unless this node knows by itself
     * that it is a copy. That voter may also be right, so an original abstains meanwhile. */
    standing->abstains_until_ms = tally.call_outdated ? tally.accused_ms + LIMIT_ABSTAIN_MS : 0;
    if (tally.call_outdated >= 2 || (is_copy && (tally.call_outdated || tally.hear_original))) {
        standing->state = STANDING_REFUSED;
    } else if (standing->state == STANDING_COPY_ASKS &&
               is_in_each_majority(tally.accept, tally.voters)) {
        standing->state = STANDING_COPY_ACCEPTED;
    } else if (standing->state == STANDING_COPY_ANNOUNCES &&
               is_in_each_majority(tally.know, tally.voters)) {
        standing->state = STANDING_COPY_CATCHES_UP;
        standing->term_min = tally.term;
    }
}

static bool is_of_election(const struct raft_message *message)
{
    return message->type == RAFT_MESSAGE_PRE_VOTE || message->type == RAFT_MESSAGE_PRE_VOTE_REPLY ||
           message->type == RAFT_MESSAGE_VOTE || message->type == RAFT_MESSAGE_VOTE_REPLY;
}

bool standing_begin_announcing(struct standing *standing, const struct raft_message *message)
{
    if (standing->state != STANDING_COPY_ACCEPTED || is_of_election(message))
        return false;
    standing->state = STANDING_COPY_ANNOUNCES;
    return true;
}

bool standing_takes_part(const struct standing *standing)
{
    return standing->state == STANDING_ORIGINAL || standing->state == STANDING_COPY_CATCHES_UP;
}

bool standing_may_send(const struct standing *standing, const struct raft_message *message,
                       uint64_t now_ms)
{
    const bool elects = is_of_election(message);
    /* A copy may lack entries that its original has acknowledged, and would then help to elect a
     * leader that lacks them too. */
    if (standing->state == STANDING_COPY_CATCHES_UP)
        return !elects && message->term >= standing->term_min;
    return standing->state == STANDING_ORIGINAL &&
           !(elects && now_ms < standing->abstains_until_ms);
}
