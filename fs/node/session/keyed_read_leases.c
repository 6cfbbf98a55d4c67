/*
 * Connects the session to Raft's keyed read leases, which let a distant node read some parts of the
 * state without asking the leader (rule C12). The leader reports to Raft each entry's write set,
 * the keys that the entry may change. The leaseholder checks whether its lease covers a read.
 *
 * The leader commits a leaseholder's own commands without waiting for its acknowledgement (rule L11
 * in raft/read_leases.c). In return, the leaseholder does not use the lease at all while it has an
 * unapplied command that changes files, locks or their names, and does not use it to read claims
 * while it has any unapplied command.
 */
#include <assert.h>
#include <string.h>

#include "fs/state/write_set.h"
#include "session_internal.h"

static_assert((int)LIMIT_WRITE_SET_KEYS <= (int)RAFT_WRITE_SET_KEYS_MAX,
              "Raft takes any write set");

/* Whether the command's sender stops using its read lease for the affected keys until it has
 * applied the command. That is not true of INCARNATION, which starts a session and has no sequence
 * number by which to track it. Its write set is unbounded, so the test below excludes it. */
bool session__is_known_to_sender(const struct command *command, const struct write_set *write_set)
{
    return command_is_for_names(command->type) ||
           (write_set->extent == WRITE_SET_CLAIMS && !command_is_leaders(command->type));
}

bool session_report_write_set(struct session *session)
{
    const struct raft *raft = replica_raft(session->replica);
    const uint64_t commit = raft_get_commit(raft);
    if (!raft_wants_write_set(raft) || replica_applied(session->replica) != commit ||
        session->step->failed)
        return false;
    struct raft_write_set reported = {.index = commit + 1, .is_unbounded = true};
    struct codec_storage storage;
    struct command command;
    if (replica_peek_command(session->replica, reported.index, &storage, &command)) {
        const struct write_set write_set = lock_table_write_set(session->table, &command);
        reported.known_to = session__is_known_to_sender(&command, &write_set) ? command.node : 0;
        reported.is_unbounded = write_set.extent == WRITE_SET_UNBOUNDED;
        reported.count = write_set.count;
        memcpy(reported.keys, write_set.keys, sizeof write_set.keys);
    }
    replica_step(session->replica,
                 &(struct raft_event){.type = RAFT_EVENT_WRITE_SET, .write_set = &reported});
    return raft_get_commit(raft) != commit;
}

bool session_has_keys(const struct session *session, const struct read_keys *keys,
                      uint64_t *ret_index)
{
    return !session_was_paused(session) &&
           raft_knows_keyed_index(replica_raft(session->replica), session->step->now_ms,
                                  keys->items, keys->count, ret_index);
}

bool session_has_keyed_read_lease(const struct session *session)
{
    uint64_t index;
    return session_has_keys(session, &(struct read_keys){.count = 0}, &index);
}

bool session_may_be_changing(const struct session *session, const struct read_keys *keys)
{
    return (keys->has_claims ? session->seq : session->names_seq) > session->own.applied;
}
