/*
 * Decides whether a command fits in memory, in the log on disk and in a snapshot. Some space is
 * reserved for releases, and other commands ("new work") may not use it, so that locks can be
 * released even on a full disk (rule C10).
 */
#include <errno.h>

#include "session_internal.h"

uint64_t session_log_reserve(const struct session *session)
{
    const struct lock_table_counts counts = lock_table_get_counts(session->table);
    return LIMIT_LOG_RESERVE_BYTES +
           (uint64_t)LIMIT_RELEASE_BYTES * ((uint64_t)counts.claims + counts.waiters +
                                            counts.delays + counts.runs + session->acquires);
}

bool session__has_room(const struct session *session, uint64_t bytes)
{
    return (session->step->log_grows ||
            session->step->log_room >= session_log_reserve(session) + bytes) &&
           session->step->snapshot_room >= replica_snapshot_bytes(session->replica) + bytes;
}

bool session__has_room_to_lead(const struct session *session)
{
    return session__has_room(session, 2 * (uint64_t)LIMIT_HANDOVER_BYTES);
}

/* Whether the log has room for a command that is not a release. This assumes the largest command
 * size, so that a full log refuses small and large commands alike. */
static bool log_takes_new_work(const struct session *session)
{
    return session->step->log_room >= LIMIT_COMMAND_BYTES + LIMIT_RECORD_OVERHEAD_BYTES +
                                          session_log_reserve(session) + LIMIT_RELEASE_BYTES;
}

static bool snapshot_takes(const struct session *session, uint64_t growth)
{
    return session->step->snapshot_room >= replica_snapshot_bytes(session->replica) + growth;
}

/* Whether the log has room for the largest APPEND, since a follower accepts either all entries of a
 * message or none. Doubling the payload size allows for the record headers and for the space that
 * the follower keeps free. */
static bool log_takes_any_message(const struct session *session)
{
    return session->step->log_room >= 2 * (uint64_t)RAFT_APPEND_BYTES_MAX;
}

bool session_disk_is_full(const struct session *session)
{
    const bool log_has_room = replica_is_leader(session->replica) ? log_takes_new_work(session)
                                                                  : log_takes_any_message(session);
    return !(session->step->log_grows || log_has_room) ||
           !(session->step->snapshot_grows || snapshot_takes(session, LIMIT_SNAPSHOT_GROWTH_BYTES));
}

enum disk_health session_disk_health(const struct session *session, uint64_t id)
{
    const struct node_config *config = &session->step->config;
    const struct node_io_peer *peer = step_io_peer(session->step, id);
    if (id != config->id)
        return peer ? peer->disk : DISK_WORKS;
    if (config->io_counts && config->io_counts->log_write_ms > config->op_timeout_ms)
        return DISK_HANGS;
    return session_disk_is_full(session) ? DISK_FULL : DISK_WORKS;
}

bool session_is_full(const struct session *session)
{
    if (!replica_is_leader(session->replica))
        return session->full_leader &&
               session->full_leader == raft_get_leader(replica_raft(session->replica));
    return session_disk_is_full(session);
}

void session_note_room(struct session *session, const struct session_message *renewed)
{
    session->full_leader = renewed->full ? renewed->from : 0;
    session->leader_refuses = renewed->refuses;
}

bool session__refuses_all(const struct session *session)
{
    if (!replica_is_leader(session->replica))
        return session->leader_refuses && session_is_full(session);
    return !log_takes_new_work(session) && session_disk_is_full(session) &&
           session->step->now_ms >= session->room_end_ms;
}

int session__request_room(struct session *session, size_t len, uint64_t growth, bool is_release)
{
    uint64_t entries_free;
    uint64_t bytes_free;
    replica_get_free(session->replica, &entries_free, &bytes_free);
    /* Reserve a quarter of the in-memory log entries for releases. */
    uint64_t entries_kept = is_release ? 0 : session->step->limits.pending_entries / 4;

    bool log_full = is_release ? session->step->log_room < len + LIMIT_RECORD_OVERHEAD_BYTES
                               : !log_takes_new_work(session);
    bool snapshot_full = !snapshot_takes(session, LIMIT_SNAPSHOT_GROWTH_BYTES);
    if (log_full && !snapshot_full && !is_release && session->step->log_grows)
        return -EAGAIN;
    if (!is_release && session->step->snapshot_grows &&
        (snapshot_full || !snapshot_takes(session, growth)))
        return -EAGAIN;
    bool full = log_full || snapshot_full;
    if (!is_release && full != session->reported_full) {
        step_notice(session->step, (struct node_notice){.type = full ? NODE_NOTICE_LOG_FULL
                                                                     : NODE_NOTICE_LOG_ROOM});
        session->reported_full = full;
    }
    if (!is_release && growth > LIMIT_SNAPSHOT_GROWTH_BYTES)
        snapshot_full = !snapshot_takes(session, growth);
    if (log_full || (snapshot_full && growth))
        return -ENOSPC;
    if (entries_free <= entries_kept + 1 || bytes_free < 2 * (len + CHUNK_COMMAND_BYTES))
        return -ENOLCK;
    return 0;
}
