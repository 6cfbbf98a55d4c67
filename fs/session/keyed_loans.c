/*
 * Connects the session to Raft's keyed read leases, which let a distant node read some parts of the
 * state without asking the leader (rule C12). The leader reports to Raft each entry's write set,
 * the keys that the entry may change. The leaseholder checks whether its lease covers a read.
 *
 * The leader commits a leaseholder's own commands without waiting for its acknowledgement (rule L11
 * in raft/loans.c). In return, the leaseholder does not use the lease at all while it has an
 * unapplied command that changes files, locks or their names, and does not use it to read claims
 * while it has any unapplied command.
 */
#include <assert.h>
#include <string.h>

#include "fs/state/footprint.h"
#include "session_internal.h"

static_assert((int)LIMIT_FOOTPRINT_KEYS <= (int)RAFT_FOOTPRINT_KEYS_MAX,
              "Raft takes any footprint");

/* The sender does not track an INCARNATION command, which has no sequence number. It is excluded
 * here because its write set is unbounded. */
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
