/* The node and the log: proposals go in, and committed commands come out. */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "replica_internal.h"

static struct pending *pending_at(const struct replica *replica, uint64_t index)
{
    return &replica->pending[index & (replica->step->limits.pending_entries - 1)];
}

static uint64_t pending_count(const struct replica *replica)
{
    return replica->pending_last + 1 - replica->pending_first;
}

void replica_get_free(const struct replica *replica, uint64_t *ret_entries, uint64_t *ret_bytes)
{
    *ret_entries = replica->step->limits.pending_entries - pending_count(replica);
    *ret_bytes = (uint64_t)(replica->pending_chunks.capacity - replica->pending_chunks.used) *
                 CHUNK_COMMAND_BYTES;
}

/* The data of a new entry. */
struct proposal {
    struct span data;
    uint32_t growth; /* the most bytes that it can add to a snapshot */
    bool urgent;     /* somebody waits for it */
    bool ends_message;
};

static void forget(struct replica *replica, uint64_t index)
{
    struct pending *pending = pending_at(replica, index);
    chunks_resize(&replica->pending_chunks, &pending->chunks, pending->len, 0);
    replica->pending_growth -= pending->growth;
}

/* Evicts durable entries from memory. They are read back from disk when they are committed. */
static void leave_to_disk(struct replica *replica)
{
    const uint64_t durable = raft_get_durable(replica->raft);
    for (; replica->pending_first <= durable && replica->pending_first <= replica->pending_last;
         replica->pending_first++) {
        const uint64_t growth = pending_at(replica, replica->pending_first)->growth;
        forget(replica, replica->pending_first);
        replica->pending_growth += growth;
        replica->on_disk_growth += growth;
        replica->on_disk_last = replica->pending_first;
    }
}

static bool has_memory_for(const struct replica *replica, size_t entries, uint64_t bytes)
{
    uint64_t chunks = bytes / CHUNK_COMMAND_BYTES + entries;
    return pending_count(replica) + entries < replica->step->limits.pending_entries &&
           replica->pending_chunks.used + chunks <= replica->pending_chunks.capacity;
}

bool replica__has_room_for(const struct replica *replica, size_t entries, uint64_t bytes)
{
    return has_memory_for(replica, entries, bytes) &&
           replica->step->log_room >=
               bytes + entries * LIMIT_RECORD_OVERHEAD_BYTES + LIMIT_LOG_START_BYTES;
}

bool replica__make_room_for(struct replica *replica, size_t entries, uint64_t bytes)
{
    if (!has_memory_for(replica, entries, bytes))
        leave_to_disk(replica);
    return replica__has_room_for(replica, entries, bytes);
}

/* Keeps the entry that is about to be persisted until it is applied and durable. */
static void remember(struct replica *replica, uint64_t index, const struct raft_entry *entry,
                     const struct proposal *proposal)
{
    struct span data = proposal->data;
    if (index <= replica->pending_last)
        replica__drop_entries(replica, index);
    /* Nobody checks the room for a new leader's no-op entry. Evicting makes room for it, because
     * all entries from before the election are durable. */
    if (!has_memory_for(replica, 1, data.len))
        leave_to_disk(replica);
    assert(index == replica->pending_last + 1);
    assert(pending_count(replica) < replica->step->limits.pending_entries);
    replica->pending_last = index;
    struct pending *pending = pending_at(replica, index);
    *pending = (struct pending){.term = entry->term,
                                .len = (uint32_t)data.len,
                                .entry_type = entry->type,
                                .growth = proposal->growth};
    replica->pending_growth += proposal->growth;
    bool fits = chunks_resize(&replica->pending_chunks, &pending->chunks, 0, data.len);
    assert(fits); /* by session__check_room() or replica__make_room_for() */
    chunks_write(&replica->pending_chunks, pending->chunks, 0, data);
}

/* A leader keeps its latest entries for the nodes that get them later (raft/thrift.c), as long as
 * they take little of the memory. Reading them back from the disk would cost more than it saves. */
static bool keeps_for_others(const struct replica *replica)
{
    return pending_count(replica) <= 2 * RAFT_APPEND_ENTRIES_MAX &&
           pending_count(replica) < replica->step->limits.pending_entries / 16 &&
           replica->pending_chunks.used < replica->pending_chunks.capacity / 16 &&
           replica_is_leader(replica) && !raft_is_alone(replica->raft);
}

void replica_forget_entries(struct replica *replica)
{
    if (replica->applied >= replica->on_disk_last) {
        replica->pending_growth -= replica->on_disk_growth;
        replica->on_disk_growth = 0;
    }
    uint64_t last = raft_get_durable(replica->raft);
    if (last > replica->applied)
        last = replica->applied;
    while (replica->pending_first <= last && replica->pending_first <= replica->pending_last &&
           !keeps_for_others(replica))
        forget(replica, replica->pending_first++);
}

void replica__drop_entries(struct replica *replica, uint64_t first)
{
    for (; replica->pending_last >= first && replica->pending_last >= replica->pending_first;
         replica->pending_last--)
        forget(replica, replica->pending_last);
    if (replica->on_disk_last >= first) {
        replica->on_disk_last = replica->pending_last = first - 1;
        replica->pending_first = first;
    }
    if (replica->started_last >= first)
        replica->started_last = first - 1;
}

bool replica_copy_entry(const struct replica *replica, uint64_t index, char *buffer,
                        size_t *ret_len, uint64_t *ret_term, uint32_t *ret_type)
{
    if (index < replica->pending_first || index > replica->pending_last)
        return false;
    const struct pending *pending = pending_at(replica, index);
    chunks_read(&replica->pending_chunks, pending->chunks, 0, buffer, pending->len);
    *ret_len = pending->len;
    *ret_term = pending->term;
    *ret_type = pending->entry_type;
    return true;
}

bool replica_peek_command(const struct replica *replica, uint64_t index,
                          struct codec_storage *storage, struct command *ret_command)
{
    char buffer[LIMIT_COMMAND_BYTES];
    size_t len;
    uint64_t term;
    uint32_t type;
    return replica_copy_entry(replica, index, buffer, &len, &term, &type) &&
           type == RAFT_ENTRY_COMMAND && term == raft_get_term(replica->raft) &&
           codec_decode_command((struct span){buffer, len}, storage, ret_command);
}

/* Returns the data of an entry that is about to be applied, as a copy in replica->recalled. */
static struct span recall(struct replica *replica, uint64_t index)
{
    struct pending *pending = pending_at(replica, index);
    chunks_read(&replica->pending_chunks, pending->chunks, 0, replica->recalled, pending->len);
    /* From now on the size of the lock table accounts for this entry. */
    replica->pending_growth -= pending->growth;
    pending->growth = 0;
    return (struct span){replica->recalled, pending->len};
}

/* An entry that is committed, and not yet applied. */
struct entry {
    uint32_t type; /* enum raft_entry_type */
    struct span data;
};

/* Returns false if no entry is left to apply, or if it must first be read back from the disk. */
static bool next_entry(struct replica *replica, struct entry *ret_entry)
{
    const uint64_t index = replica->applied + 1;
    if (index > replica->commit || replica->step->failed)
        return false;
    if (index > replica->on_disk_last) {
        const enum raft_entry_type type = pending_at(replica, index)->entry_type;
        *ret_entry = (struct entry){type, recall(replica, index)};
        return true;
    }
    if (replica->replayed) {
        *ret_entry = (struct entry){replica->replayed->replayed.entry_type,
                                    replica->replayed->replayed.data};
        replica->replayed = NULL;
        if (index == replica->replay_last)
            replica->replay_last = 0;
        return true;
    }
    if (!replica->replay_last) {
        replica->replay_last =
            replica->commit < replica->on_disk_last ? replica->commit : replica->on_disk_last;
        const struct node_action action = {.type = NODE_ACTION_REPLAY,
                                           .replay = {index, replica->replay_last}};
        step_emit(replica->step, &action);
    }
    return false;
}

bool replica_next_command(struct replica *replica, struct command *ret_command)
{
    struct entry entry;
    replica_forget_entries(replica);
    while (next_entry(replica, &entry)) {
        replica->applied++;
        replica->applied_ms = replica->step->now_ms;
        if (entry.type == RAFT_ENTRY_COMMAND) {
            if (codec_decode_command(entry.data, &replica->storage, ret_command) &&
                (ret_command->type != COMMAND_FORMAT ||
                 ret_command->target <= replica->step->config.format))
                return true;
            step_fail(replica->step, "the log has an entry that only a newer version of lockfsd "
                                     "knows: install that version on this machine");
        }
        replica_forget_entries(replica);
    }
    replica->replayed = NULL;
    return false;
}

void replica__replayed(struct replica *replica, const struct node_event *event)
{
    if (event->replayed.index == replica->applied + 1 &&
        event->replayed.index <= replica->replay_last)
        replica->replayed = event;
    else
        step_fail(replica->step, "the log was read back in a wrong order");
}

static void persist_entry(struct replica *replica, uint64_t write, uint64_t index,
                          const struct raft_entry *entry, const struct proposal *proposal)
{
    struct span data = proposal->data;
    struct node_action out = {.type = NODE_ACTION_PERSIST_ENTRY,
                              .persist_entry = {.write = write,
                                                .index = index,
                                                .term = entry->term,
                                                .entry_type = entry->type,
                                                .urgent = proposal->urgent,
                                                .ends_message = proposal->ends_message}};
    out.persist_entry.data = data;
    remember(replica, index, entry, proposal);
    uint64_t cost = data.len + LIMIT_RECORD_OVERHEAD_BYTES;
    replica->step->log_room -= cost < replica->step->log_room ? cost : replica->step->log_room;
    replica->entries_written++;
    replica->bytes_written += data.len;
    step_emit(replica->step, &out);
}

/* Persists either the last entries of a leader's message, or one entry of this node: a proposal, a
 * leader's no-op, or a change of members. */
static void persist_entries(struct replica *replica, const struct raft_action *action,
                            const struct proposal *proposal)
{
    const uint64_t write = action->persist_entries.write;
    const uint64_t first = action->persist_entries.first;
    const uint64_t last = action->persist_entries.last;
    if (!replica->message_under_way || replica_is_leader(replica)) {
        char change[CODEC_CHANGE_BYTES];
        struct proposal own = *proposal;
        const struct raft_entry *entry = &action->persist_entries.entry;
        assert(first == last);
        if (entry->type == RAFT_ENTRY_CHANGE)
            own.data = (struct span){change, codec_encode_change(&entry->change, change)};
        persist_entry(replica, write, first, entry, &own);
        return;
    }
    const struct codec_peer_message *message = replica->message;
    for (uint64_t index = first; index <= last; index++) {
        size_t at = (size_t)(index - message->message.append.prev_index - 1);
        /* Only the last entry carries the number of the write, so that Raft is told when all of
         * them are durable. */
        const struct proposal theirs = {.data = message->data[at],
                                        .growth = LIMIT_SNAPSHOT_GROWTH_BYTES,
                                        .urgent = true,
                                        .ends_message = index == last};
        persist_entry(replica, index == last ? write : write - 1, index, &message->entries[at],
                      &theirs);
    }
}

static void on_role(struct replica *replica, enum raft_role role)
{
    if (raft_has_forgotten(replica->raft)) {
        step_emit(replica->step, &(struct node_action){.type = NODE_ACTION_OUTDATED});
        step_fail(replica->step,
                  "the log lacks what this node had confirmed to the leader: it is an older "
                  "copy, or its disk loses writes. This node must not vote again");
    }
    if (raft_has_diverged(replica->raft))
        step_fail(replica->step,
                  "the voters have lost entries that this node has applied: check their disks. If "
                  "this node fails like this at its next start, empty its data directory and use "
                  "'lockfs member replace'");
    if (role == RAFT_FAILED)
        step_fail(replica->step, "a write to the log failed");
}

/* Carries out the actions of one raft step. */
static void carry_out(struct replica *replica, const struct raft_actions *actions,
                      const struct proposal *proposal)
{
    for (size_t i = 0; i < actions->count; i++) {
        const struct raft_action *action = &actions->items[i];
        switch (action->type) {
        case RAFT_ACTION_PERSIST_STATE: {
            struct node_action out = {.type = NODE_ACTION_PERSIST_STATE,
                                      .persist_state = {action->persist_state.write,
                                                        action->persist_state.term,
                                                        action->persist_state.vote}};
            step_emit(replica->step, &out);
            break;
        }
        case RAFT_ACTION_PERSIST_ENTRIES:
            persist_entries(replica, action, proposal);
            break;
        case RAFT_ACTION_COMMIT:
            replica->commit = action->commit.index;
            break;
        case RAFT_ACTION_ROLE:
            on_role(replica, action->role.role);
            break;
        case RAFT_ACTION_PERSIST_RESET:
            replica__reset_log(replica, action);
            break;
        case RAFT_ACTION_SEND:
            replica__send(replica, action);
            break;
        case RAFT_ACTION_SNAPSHOT_CHUNK:
            replica__snapshot_chunk(replica, action);
            break;
        case RAFT_ACTION_RESTORE:
            replica__restore_wanted(replica, action);
            break;
        case RAFT_ACTION_READ_READY:
            replica->read_ready = action->read_ready.id;
            replica->read_index = action->read_ready.index;
            break;
        case RAFT_ACTION_READ_FAILED:
            break; /* handled with the change of role */
        }
    }
    replica_forget_entries(replica);
}

static const struct proposal no_proposal = {.urgent = true};

static void notice_tail(struct replica *replica, bool lacked_tail)
{
    if (raft_lacks_tail(replica->raft) == lacked_tail)
        return;
    const struct node_action action = {
        .type = NODE_ACTION_NOTICE,
        .notice = {.type = lacked_tail ? NODE_NOTICE_TAIL_REPLACED : NODE_NOTICE_TAIL_LOST}};
    step_emit(replica->step, &action);
}

void replica_step(struct replica *replica, struct raft_event *event)
{
    const bool lacked_tail = raft_lacks_tail(replica->raft);
    struct raft_actions actions;
    event->now_ms = replica->step->now_ms;
    enum raft_error error = raft_step(replica->raft, event, &actions);
    const bool recovers = event->type <= RAFT_EVENT_START;
    if (error != RAFT_OK && error != RAFT_ERR_FAILED && recovers) {
        step_fail(replica->step, raft_error_text(error));
        return;
    }
    notice_tail(replica, lacked_tail);
    carry_out(replica, &actions, &no_proposal);
}

enum raft_error replica_change(struct replica *replica, const struct raft_change *change)
{
    struct raft_event event = {
        .type = RAFT_EVENT_CHANGE, .now_ms = replica->step->now_ms, .change = *change};
    struct raft_actions actions;
    if (!replica__has_room_for(replica, 1, CODEC_CHANGE_BYTES))
        return RAFT_ERR_FULL;
    enum raft_error error = raft_step(replica->raft, &event, &actions);
    if (error == RAFT_OK)
        carry_out(replica, &actions, &no_proposal);
    return error;
}

enum raft_error replica_append(struct replica *replica, struct span data, uint64_t growth,
                               bool urgent)
{
    struct raft_event event = {
        .type = RAFT_EVENT_PROPOSE,
        .now_ms = replica->step->now_ms,
        .propose = {.count = 1, .bytes = (uint32_t)data.len, .quiet = true, .deferred = !urgent}};
    struct raft_actions actions;
    enum raft_error error = raft_step(replica->raft, &event, &actions);
    if (error != RAFT_OK)
        return error;
    struct proposal proposal = {.data = data, .growth = (uint32_t)growth, .urgent = urgent};
    if (urgent)
        replica->deferred_ms = 0;
    else if (!replica->deferred_ms)
        replica->deferred_ms = replica->step->now_ms + LIMIT_DEFERRED_MS;
    carry_out(replica, &actions, &proposal);
    return RAFT_OK;
}

void replica_write_deferred(struct replica *replica)
{
    struct raft_event event = {.type = RAFT_EVENT_SEND_DEFERRED};
    replica->deferred_ms = 0;
    step_emit(replica->step, &(struct node_action){.type = NODE_ACTION_WRITE_DEFERRED});
    replica_step(replica, &event);
}

bool replica_is_deferred(const struct replica *replica)
{
    return replica->deferred_ms != 0;
}

/* Deferred entries are written even if this node is no longer the leader. */
void replica_tick(struct replica *replica)
{
    if (replica->deferred_ms && replica->step->now_ms >= replica->deferred_ms)
        replica_write_deferred(replica);
    step_arm_timer(replica->step, replica->deferred_ms);
}
