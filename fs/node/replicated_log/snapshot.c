/*
 * Saves and restores a node's snapshot, which consists of the lock table's records
 * (fs/state/saving/snapshot.c) followed by the Raft configuration and the latest terms.
 */
#include <assert.h>

#include <pb_decode.h>
#include <pb_encode.h>

#include "lockfs.pb.h"
#include "replica_internal.h"

enum { MEMBERS_PER_RECORD = sizeof((lockfs_SnapshotNode *)0)->members / sizeof(lockfs_Member) };
static_assert(pb_arraysize(lockfs_SnapshotNode, terms) == TERMS_KEPT, "see lockfs.options");

enum part {
    PART_TABLE = 0, /* all records of the lock table */
    PART_NODE = lockfs_SnapshotRecord_node_tag,
    PART_END,
};

/* Saving */

static size_t encode(const lockfs_SnapshotRecord *record, char *buffer)
{
    pb_ostream_t stream = pb_ostream_from_buffer((pb_byte_t *)buffer, LIMIT_SNAPSHOT_RECORD_BYTES);
    bool fits = pb_encode(&stream, lockfs_SnapshotRecord_fields, record);
    assert(fits);
    return stream.bytes_written;
}

static size_t save_node(const struct replica *replica, struct node_cursor *cursor, char *buffer)
{
    lockfs_SnapshotRecord record;
    lockfs_SnapshotNode *message = &record.record.node;
    record.which_record = PART_NODE;
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(replica->raft, replica->applied, members);
    const struct log_position *starts = replica->terms.items;
    message->members_count = message->terms_count = 0;
    for (size_t i = 0; i < TERMS_KEPT && starts[i].term; i++)
        message->terms[message->terms_count++] =
            (lockfs_TermStart){starts[i].index, starts[i].term};
    while (cursor->members < count && message->members_count < MEMBERS_PER_RECORD) {
        const struct raft_member *member = &members[cursor->members++];
        message->members[message->members_count++] = (lockfs_Member){member->id, member->voter};
    }
    if (message->members_count < MEMBERS_PER_RECORD)
        cursor->part = PART_END;
    return encode(&record, buffer);
}

size_t replica_save(const struct replica *replica, struct node_cursor *cursor, char *buffer)
{
    if (cursor->part == PART_TABLE) {
        size_t len = lock_table_save(replica->table, &cursor->table, buffer);
        if (len)
            return len;
        cursor->part = PART_NODE;
    }
    return cursor->part == PART_NODE ? save_node(replica, cursor, buffer) : 0;
}

uint64_t replica_snapshot_bytes(const struct replica *replica)
{
    const uint64_t node_records = raft_count_members(replica->raft) / MEMBERS_PER_RECORD + 1;
    return LIMIT_SNAPSHOT_ENDS_BYTES + lock_table_snapshot_bytes(replica->table) +
           node_records * (lockfs_SnapshotNode_size + LIMIT_SNAPSHOT_EXTRA_BYTES) +
           replica->pending_growth;
}

/* Restoring */

/* Appends the members of a record. Returns false if they are too many. */
static bool take_members(const lockfs_SnapshotNode *message, struct raft_member *members,
                         size_t *count)
{
    if (*count + message->members_count > RAFT_MEMBERS_MAX)
        return false;
    for (pb_size_t i = 0; i < message->members_count; i++)
        members[(*count)++] =
            (struct raft_member){message->members[i].id, message->members[i].voter};
    return true;
}

bool replica_read_members(struct span bytes, struct raft_member *members, size_t *count)
{
    pb_istream_t stream = pb_istream_from_buffer((const pb_byte_t *)bytes.data, bytes.len);
    lockfs_SnapshotRecord record;
    return pb_decode(&stream, lockfs_SnapshotRecord_fields, &record) &&
           record.which_record == PART_NODE && take_members(&record.record.node, members, count);
}

static bool restore_node(struct replica *replica, struct node_restoring *restoring,
                         const lockfs_SnapshotNode *message)
{
    const size_t members_before = restoring->members;
    if (restoring->has_node || members_before + message->members_count > RAFT_MEMBERS_MAX)
        return false;
    restoring->has_node = message->members_count < MEMBERS_PER_RECORD;
    replica->restored_terms = (struct term_starts){0};
    for (pb_size_t i = 0; i < message->terms_count; i++)
        replica->restored_terms.items[i] =
            (struct log_position){message->terms[i].index, message->terms[i].term};
    restoring->members += message->members_count;
    if (replica->step->started)
        return true;
    replica->members_count = members_before;
    return take_members(message, replica->members, &replica->members_count);
}

bool replica_restore(struct replica *replica, struct lock_table *table,
                     struct node_restoring *restoring, struct span bytes)
{
    pb_istream_t stream = pb_istream_from_buffer((const pb_byte_t *)bytes.data, bytes.len);
    pb_istream_t begin = stream;
    pb_wire_type_t wire_type;
    uint32_t tag;
    bool eof;
    lockfs_SnapshotRecord record;

    if (!pb_decode_tag(&begin, &wire_type, &tag, &eof))
        return false;
    if (tag != PART_NODE)
        return !restoring->has_node && lock_table_restore(table, &restoring->table, bytes);
    return pb_decode(&stream, lockfs_SnapshotRecord_fields, &record) &&
           record.which_record == PART_NODE &&
           restore_node(replica, restoring, &record.record.node);
}
