/*
 * No fencing token may be granted twice (promise B2). If the only voter has lost the end of its
 * log, the lost entries may have granted tokens, so it skips past them when it becomes leader
 * again.
 */
#include "session_internal.h"

/* Returns an upper bound on the tokens granted so far, including those granted by lost log entries,
 * or 0 if no entries were lost. The lost entries can have granted at most one token for each entry,
 * plus one for each request that is still waiting in the table. */
static uint64_t floor_by_lost_tail(const struct raft *raft, const struct lock_table_counts *counts)
{
    const uint64_t lost = raft_count_lost_entries(raft);
    return lost ? counts->token + lost + counts->waiters : 0;
}

void session__skip_lost_tokens(struct session *session)
{
    const struct raft *raft = replica_raft(session->replica);
    struct lock_table_counts counts = lock_table_get_counts(session->table);
    struct command command = {.type = COMMAND_TOKEN_FLOOR,
                              .cluster.token_floor = floor_by_lost_tail(raft, &counts)};
    session->leader.has_skipped_tokens = command.cluster.token_floor != 0;
    if (session->leader.has_skipped_tokens && !session__log(session, &command))
        step_fail(session->step, "no room in the log to skip the tokens of lost grants");
}
