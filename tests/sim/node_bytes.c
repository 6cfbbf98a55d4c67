/*
 * Converts between the simulator's structures and the real encoding of a node's log entries,
 * messages and snapshots.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "server_node.h"

/* Entries as bytes */

struct span node_kind_entry_bytes(const struct sim *sim, const struct entry *entry,
                                  char buffer[CODEC_CHANGE_BYTES])
{
    if (entry->raft.type == RAFT_ENTRY_CHANGE)
        return (struct span){buffer, codec_encode_change(&entry->raft.change, buffer)};
    return world_stored(sim, entry->command);
}

bool node_kind_entry(struct sim *sim, uint64_t term, uint32_t type, struct span data,
                     struct entry *ret_entry)
{
    *ret_entry = (struct entry){
        .raft = {.term = term, .type = (enum raft_entry_type)type, .bytes = (uint32_t)data.len}};
    if (type == RAFT_ENTRY_CHANGE)
        return codec_decode_change(data, &ret_entry->raft.change);
    ret_entry->command = world_store(sim, data);
    return true;
}

/* Reads a log entry from the node's memory or, failing that, from its disk. Returns false if
 * neither has it. */
static bool read_entry(struct server *server, uint64_t index, struct entry *ret_entry)
{
    struct node_server *own = node_kind_of(server);
    const struct entry *entry = entries_at(&own->log, index);
    char buffer[LIMIT_COMMAND_BYTES];
    uint64_t term;
    uint32_t type;
    size_t len;

    if (node_copy_entry(own->node, index, buffer, &len, &term, &type))
        return node_kind_entry(server->sim, term, type, (struct span){buffer, len}, ret_entry);
    if (entry == NULL || entries_term_at(&server->disk.log, index) != entry->raft.term)
        return false;
    *ret_entry = *entry;
    return true;
}

/* Messages as bytes */

static void put(struct message *message, size_t *capacity, const void *bytes, size_t size)
{
    message->bytes = sim_grow(message->bytes, capacity, message->bytes_size + size, 1);
    if (size > 0)
        memcpy(message->bytes + message->bytes_size, bytes, size);
    message->bytes_size += size;
}

static void put_entries(struct server *server, struct message *message, size_t *capacity)
{
    struct sim *sim = server->sim;

    for (uint32_t i = 0; i < message->raft.append.count; i++) {
        const uint64_t index = message->raft.append.prev_index + 1 + i;
        char head[CODEC_PEER_ENTRY_BYTES];
        char change[CODEC_CHANGE_BYTES];
        struct entry entry = {.command = 0};
        struct span data;
        if (!read_entry(server, index, &entry)) {
            sim_broken(sim, server, "sends entry %llu that it does not have",
                       (unsigned long long)index);
            return;
        }
        data = node_kind_entry_bytes(sim, &entry, change);
        put(message, capacity, head,
            codec_encode_entry(entry.raft.term, entry.raft.type, (uint32_t)data.len, head));
        put(message, capacity, data.data, data.len);
        ((struct raft_entry *)(uintptr_t)message->entries)[i] = entry.raft;
        ((uint64_t *)(uintptr_t)message->commands)[i] = entry.command;
    }
}

struct message *node_kind_message(struct server *server, const struct raft_message *raft)
{
    struct node_server *own = node_kind_of(server);
    struct message *message =
        message_make(raft, raft->type == RAFT_MESSAGE_APPEND ? raft->append.count : 0);
    char head[CODEC_PEER_HEADER_BYTES];
    size_t capacity = 0;

    if (raft->type == RAFT_MESSAGE_SNAPSHOT) {
        if (!message_fit_chunk(server, own->snapshot, &message->raft)) {
            message_unref(message);
            return NULL;
        }
        put(message, &capacity, head, codec_encode_message(&message->raft, head));
        put(message, &capacity, own->snapshot->bytes + raft->snapshot.offset,
            message->raft.snapshot.bytes);
        return message;
    }
    put(message, &capacity, head, codec_encode_message(raft, head));
    if (raft->type == RAFT_MESSAGE_APPEND)
        put_entries(server, message, &capacity);
    return message;
}

struct message *node_kind_session(struct server *server, uint64_t to, struct span bytes)
{
    const struct raft_message raft = {.from = server->id, .to = to};
    struct message *message = message_make(&raft, 0);
    size_t capacity = 0;

    put(message, &capacity, bytes.data, bytes.len);
    message->session = true;
    return message;
}

/* Snapshots */

/* A buffer of snapshot records, each preceded by its length. */
struct records {
    uint8_t *bytes;
    size_t size;
    size_t capacity;
};

static void add_record(void *context, struct span record)
{
    struct records *records = context;
    const uint32_t head = (uint32_t)record.len;

    records->bytes =
        sim_grow(records->bytes, &records->capacity, records->size + sizeof(head) + record.len, 1);
    memcpy(records->bytes + records->size, &head, sizeof(head));
    memcpy(records->bytes + records->size + sizeof(head), record.data, record.len);
    records->size += sizeof(head) + record.len;
}

void node_kind_each_old(const struct sim *sim, old_age_visitor *visitor, void *context)
{
    const struct node_config config = {.id = sim->first_members[0].id,
                                       .incarnation = 1,
                                       .ttl_ms = sim->plan.ttl_ms,
                                       .members = sim->first_members,
                                       .members_count = sim->plan.servers};

    if (sim->disaster != NULL)
        disaster_each_record(sim->disaster, visitor, context);
    else
        old_age_save(&sim->old, &node_kind_limits, &config, visitor, context);
}

struct blob *node_kind_save_old(struct sim *sim, const struct machine *machine)
{
    struct records records = {NULL, 0, 0};
    struct blob *blob;

    node_kind_each_old(sim, add_record, &records);
    blob = machine_save_with(machine, sim->first_members, machine->members_count, records.bytes,
                             records.size);
    free(records.bytes);
    return blob;
}

struct blob *node_kind_save(struct node *node, const struct machine *machine)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    const struct raft *raft = node_inspect_raft(node);
    struct node_cursor cursor = {.part = 0};
    char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    struct records records = {NULL, 0, 0};
    size_t count;
    struct blob *blob;

    for (size_t len; (len = node_save(node, &cursor, record)) > 0;)
        add_record(&records, (struct span){record, len});
    count = raft_get_members_at(raft, MIN(machine->applied, raft_get_last_index(raft)), members);
    assert(records.bytes != NULL); /* there is at least the record of the node itself */
    blob = machine_save_with(machine, members, count, records.bytes, records.size);
    free(records.bytes);
    return blob;
}

struct blob *node_kind_snapshot(struct server *server)
{
    struct blob *blob = node_kind_save(node_of(server), &node_kind_of(server)->machine);
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t count;

    node_kind_members(blob, members, &count);
    if (!server->sim->options.daemons)
        oracle_restored(server, members, count); /* check the members that a restore would find */
    return blob;
}

static bool next_record(const uint8_t *bytes, size_t size, size_t *at, struct span *ret_record)
{
    uint32_t len;

    if (*at == size)
        return false;
    memcpy(&len, bytes + *at, sizeof(len));
    *ret_record = (struct span){(const char *)bytes + *at + sizeof(len), len};
    *at += sizeof(len) + len;
    return true;
}

void node_kind_load(struct node *node, const struct blob *blob)
{
    struct node_restoring restoring = {0};
    size_t size;
    const uint8_t *bytes = machine_saved_bytes(blob, &size);
    struct span record;
    bool good = true;

    for (size_t at = 0; good && next_record(bytes, size, &at, &record);)
        good = node_restore(node, &restoring, record);
    good = good && node_is_restored(node, &restoring);
    assert(good);
}

void node_kind_read(struct server *server, const struct blob *blob, size_t count)
{
    struct node_server *own = node_kind_of(server);
    size_t size;
    const uint8_t *bytes = machine_saved_bytes(blob, &size);
    struct span record;

    while (count-- > 0 && next_record(bytes, size, &own->read_bytes, &record))
        if (!node_restore(own->node, &own->restoring, record))
            sim_fail(server->sim, SIM_SAFETY, "server %u cannot restore a record of snapshot %llu",
                     (unsigned)server->id, (unsigned long long)blob->index);
}

void node_kind_stop_reading(struct server *server)
{
    struct node_server *own = node_kind_of(server);

    blob_unref(own->read);
    own->read = NULL;
    own->read_bytes = 0;
    memset(&own->restoring, 0, sizeof(own->restoring));
}

void node_kind_restore(struct server *server, const struct blob *blob)
{
    struct node_server *own = node_kind_of(server);

    node_kind_read(server, blob, SIZE_MAX);
    if (!node_is_restored(own->node, &own->restoring))
        sim_fail(server->sim, SIM_SAFETY, "server %u finds snapshot %llu incomplete",
                 (unsigned)server->id, (unsigned long long)blob->index);
    node_kind_stop_reading(server);
}

/* Decodes the members from a snapshot's records, with the node's own decoder. */
void node_kind_members(const struct blob *blob, struct raft_member *ret_members, size_t *ret_count)
{
    size_t size;
    const uint8_t *bytes = machine_saved_bytes(blob, &size);
    struct span record;
    size_t at = 0;
    bool found = false;

    *ret_count = 0;
    while (next_record(bytes, size, &at, &record))
        found = node_read_members(record, ret_members, ret_count) || found;
    assert(found);
}

void node_kind_restored(struct server *server, const struct blob *blob)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t count = 0;
    bool good = machine_load(&node_kind_of(server)->machine, blob, members, &count);

    assert(good);
    node_kind_members(blob, members, &count);
    oracle_restored(server, members, count);
}
