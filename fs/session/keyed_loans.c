/*
 * The session's part in keyed loans (rule C12): a leader tells Raft the footprint of each entry,
 * and a borrower finds out whether its loan serves a read.
 *
 * The leader does not wait for a borrower to acknowledge that borrower's own commands (rule L11 of
 * raft/loans.c). In return the borrower reads nothing by its loan while one of its commands for
 * names is not applied, and nothing about claims while any of its commands is not.
 */
#include <assert.h>
#include <string.h>

#include "fs/state/footprint.h"
#include "session_internal.h"

static_assert((int)LIMIT_FOOTPRINT_KEYS <= (int)RAFT_FOOTPRINT_KEYS_MAX,
              "Raft takes any footprint");

/* An INCARNATION has no number in a session, and its footprint is unbounded. */
bool session__is_known_to_sender(const struct command *command, const struct footprint *footprint)
{
    return command_is_for_names(command->type) ||
           (footprint->extent == FOOTPRINT_CLAIMS && !command_is_leaders(command->type));
}

bool session_report_footprint(struct session *session)
{
    const struct raft *raft = replica_raft(session->replica);
    const uint64_t commit = raft_get_commit(raft);
    if (!raft_wants_footprint(raft) || replica_applied(session->replica) != commit ||
        session->step->failed)
        return false;
    struct raft_footprint reported = {.index = commit + 1, .is_unbounded = true};
    struct codec_storage storage;
    struct command command;
    if (replica_peek_command(session->replica, reported.index, &storage, &command)) {
        const struct footprint footprint = lock_table_footprint(session->table, &command);
        reported.known_to = session__is_known_to_sender(&command, &footprint) ? command.node : 0;
        reported.is_unbounded = footprint.extent == FOOTPRINT_UNBOUNDED;
        reported.count = footprint.count;
        memcpy(reported.keys, footprint.keys, sizeof footprint.keys);
    }
    replica_step(session->replica,
                 &(struct raft_event){.type = RAFT_EVENT_FOOTPRINT, .footprint = &reported});
    return raft_get_commit(raft) != commit;
}

bool session_has_keys(const struct session *session, const struct read_keys *keys,
                      uint64_t *ret_index)
{
    return !session_was_paused(session) &&
           raft_knows_keyed_index(replica_raft(session->replica), session->step->now_ms,
                                  keys->items, keys->count, ret_index);
}

bool session_has_keyed_loan(const struct session *session)
{
    uint64_t index;
    return session_has_keys(session, &(struct read_keys){.count = 0}, &index);
}

bool session_may_be_changing(const struct session *session, const struct read_keys *keys)
{
    return (keys->has_claims ? session->seq : session->names_seq) > session->own.applied;
}
