/*
 * Which tokens a new leader skips, because entries that granted them may be lost (promise B2).
 *
 * After a rollback nobody knows how many those are (rule C33). But a term that has leapt is a date,
 * so tokens leap to a multiple of it, which no earlier grant can have reached. Each later leader
 * checks that floor too, since the one that has leapt may have died before it could log it.
 */
#include "session_internal.h"

/* A smaller term, as a date, is before 2001. */
#define DATE_MS_MIN UINT64_C(1000000000000)

/* A restored cluster counts from the date in microseconds (rule C14). All others stay far below
 * that, so that they can be restored at any moment. */
static uint64_t tokens_per_ms(uint64_t term, uint64_t token)
{
    return token / term >= 500 ? 1000 : LIMIT_TOKENS_PER_MS;
}

static uint64_t floor_by_term(const struct raft *raft, uint64_t token, int64_t date_ms)
{
    const uint64_t term = raft_get_term(raft);
    const bool is_date = term >= DATE_MS_MIN && term <= RAFT_DATE_MS_MAX;
    const uint64_t rate = tokens_per_ms(term, token);
    const uint64_t by_date = is_date ? term * rate : 0;
    if (raft_has_leapt(raft)) {
        /* The clock is behind now, or was ahead at an earlier leap. */
        const bool is_date_useless =
            by_date <= token || (int64_t)term - LIMIT_DATE_ERROR_MS > date_ms;
        return is_date_useless && by_date < token + LIMIT_TOKEN_GAP ? token + LIMIT_TOKEN_GAP
                                                                    : by_date;
    }
    /* Ordinary elections raise the term too, but by far less than a leap. */
    return by_date > token + rate * RAFT_TERM_LEAP / 2 ? by_date : 0;
}

/* Each grant in the lost end of the only voter's log went to the request of a lost entry, or to one
 * that is still waiting. */
static uint64_t floor_by_lost_tail(const struct raft *raft, const struct lock_table_counts *counts)
{
    const uint64_t lost = raft_count_lost_entries(raft);
    return lost ? counts->token + lost + counts->waiters : 0;
}

void session__skip_lost_tokens(struct session *session)
{
    const struct raft *raft = replica_raft(session->replica);
    struct lock_table_counts counts;
    lock_table_get_counts(session->table, &counts);
    const uint64_t by_term = floor_by_term(raft, counts.token, session->step->wall_ms);
    const uint64_t by_tail = floor_by_lost_tail(raft, &counts);
    struct command command = {.type = COMMAND_TOKEN_FLOOR,
                              .cluster.token_floor = by_term > by_tail ? by_term : by_tail};
    session->leader.has_skipped_tokens = command.cluster.token_floor != 0;
    if (!session->leader.has_skipped_tokens)
        return;
    if (!session__log(session, &command))
        step_fail(session->step, "no room in the log to skip the tokens of lost grants");
    else if (by_term)
        step_emit(session->step,
                  &(struct node_action){.type = NODE_ACTION_NOTICE,
                                        .notice = {.type = NODE_NOTICE_TOKENS_LEAP}});
}
