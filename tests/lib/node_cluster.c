/*
 * The core of the test harness for several nodes: starts, suspends and crashes them, advances their
 * clocks, and carries out their actions on simulated disks.
 */
#include "node_cluster.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "fs/base/checkpoint.h"
#include "fs/wire/command_codec.h"
#include "fs/wire/peer_codec.h"
#include "node_cluster_disk.h"
#include "node_fixture.h"
#include "node_inspect.h"
#include "node_invariants.h"
#include "rewindable.h"

static const struct node_limits limits = {
    .table =
        {
            .jobs = 4,
            .locks = 64,
            .claims = 2048,
            .waiters = 2000,
            .labels = 64,
            .sessions = 16,
            .results = 8 * LIMIT_WINDOW,
            .files = 256,
            .file_bytes = LIMIT_FILE_BYTES,
            .names_bytes = 256 << 10,
            .contents_bytes = 256 << 10,
            .history_pages = 6,
        },
    .handles = NODES_SLOTS,
    .requests = NODES_SLOTS,
    .inodes = 4096,
    .pending_entries = 8192,
    .pending_bytes = 8 << 20,
};

struct nodes_server *nodes_at(const struct nodes *nodes, uint32_t at)
{
    assert(at && at <= NODES_MAX && nodes->servers[at]);
    return nodes->servers[at];
}

struct raft *nodes_raft(const struct nodes *nodes, uint32_t at)
{
    return node_inspect_raft(nodes_at(nodes, at)->node);
}

/* Messages as bytes */

static struct span entry_bytes(const struct nodes_server *server, uint64_t index, char *buffer,
                               uint64_t *ret_term, uint32_t *ret_type)
{
    size_t len;
    if (node_copy_entry(server->node, index, buffer, &len, ret_term, ret_type))
        return (struct span){buffer, len};
    const struct nodes_entry *entry = nodes__log_at(&server->log, index);
    assert(entry);
    *ret_term = entry->term;
    *ret_type = entry->type;
    return (struct span){entry->data, entry->len};
}

static void send_raft(struct nodes *nodes, struct nodes_server *server,
                      const struct raft_message *message)
{
    static char bytes[1 << 20];
    static char buffer[LIMIT_COMMAND_BYTES];
    struct raft_message copy = *message;
    size_t len;
    if (message->type == RAFT_MESSAGE_SNAPSHOT && message->snapshot.bytes > 0) {
        const struct nodes_snapshot *snapshot = &server->snapshot;
        assert(snapshot->index == message->snapshot.index);
        if (message->snapshot.offset > snapshot->len)
            return;
        copy.snapshot.done = snapshot->len - message->snapshot.offset <= message->snapshot.bytes;
        if (copy.snapshot.done)
            copy.snapshot.bytes = (uint32_t)(snapshot->len - message->snapshot.offset);
        len = codec_encode_message(&copy, bytes);
        memcpy(bytes + len, snapshot->bytes + message->snapshot.offset, copy.snapshot.bytes);
        len += copy.snapshot.bytes;
    } else {
        len = codec_encode_message(&copy, bytes);
        uint32_t count = message->type == RAFT_MESSAGE_APPEND ? message->append.count : 0;
        for (uint32_t i = 0; i < count; i++) {
            uint64_t term;
            uint32_t type;
            struct span data =
                entry_bytes(server, message->append.prev_index + 1 + i, buffer, &term, &type);
            len += codec_encode_entry(term, type, (uint32_t)data.len, bytes + len);
            assert(len + data.len < sizeof bytes - CODEC_PEER_ENTRY_BYTES);
            memcpy(bytes + len, data.data, data.len);
            len += data.len;
        }
    }
    nodes_send(nodes, server->id, message->to, (struct span){bytes, len});
}

/* Actions */

struct sinking {
    struct nodes *nodes;
    struct nodes_server *server;
};

static void take_chunk(struct nodes_server *server, const struct node_action *action)
{
    struct nodes_snapshot *received = &server->received;
    uint64_t offset = action->snapshot_chunk.offset;
    if (offset == 0)
        received->len = 0;
    assert(offset == received->len);
    received->bytes = realloc(received->bytes, received->len + action->snapshot_chunk.data.len + 1);
    assert(received->bytes);
    memcpy(received->bytes + offset, action->snapshot_chunk.data.data,
           action->snapshot_chunk.data.len);
    received->len += action->snapshot_chunk.data.len;
    received->index = action->snapshot_chunk.index;
    received->term = action->snapshot_chunk.term;
    server->snapshot_arrived = action->snapshot_chunk.done;
    if (server->snapshot_arrived)
        node_begin_restore(server->node);
}

static void take_reply(struct nodes_server *server, const struct node_reply *reply)
{
    if (reply->slot == NODE_NO_SLOT)
        return;
    assert(reply->slot < NODES_SLOTS);
    struct nodes_slot *slot = &server->slots[reply->slot];
    assert(slot->asked && !slot->answered); /* each request is answered exactly once */
    slot->answered = true;
    slot->reply = *reply;
    free(slot->text);
    slot->text = NULL;
    if (reply->type == NODE_REPLY_DATA) {
        slot->text = nodes__copy_bytes(reply->data.data, reply->data.len);
        slot->text[reply->data.len] = 0;
        server->has_texts = true;
    }
}

static void take_notice(struct nodes_server *server, const struct node_notice *notice)
{
    if (server->notices_count < NODES_NOTICES)
        server->notices[server->notices_count++] = notice->type;
}

static void sink(void *context, const struct node_action *action)
{
    const struct sinking *sinking = context;
    struct nodes_server *server = sinking->server;
    switch (action->type) {
    case NODE_ACTION_PERSIST_STATE:
        server->term = action->persist_state.term;
        server->vote = action->persist_state.vote;
        nodes__note_write(server, (struct nodes_write){.type = action->type,
                                                       .number = action->persist_state.write,
                                                       .term = action->persist_state.term,
                                                       .vote = action->persist_state.vote});
        break;
    case NODE_ACTION_PERSIST_ENTRY: {
        struct span data = action->persist_entry.data;
        struct nodes_entry entry = {.term = action->persist_entry.term,
                                    .type = action->persist_entry.entry_type,
                                    .len = data.len,
                                    .data = nodes__copy_bytes(data.data, data.len)};
        nodes__log_put(&server->log, action->persist_entry.index, nodes__copy_entry(&entry));
        nodes__note_write(server, (struct nodes_write){.type = action->type,
                                                       .number = action->persist_entry.write,
                                                       .index = action->persist_entry.index,
                                                       .entry = entry});
        break;
    }
    case NODE_ACTION_PERSIST_RESET:
        nodes__log_reset(&server->log, action->persist_reset.index);
        nodes__note_write(server, (struct nodes_write){.type = action->type,
                                                       .number = action->persist_reset.write,
                                                       .index = action->persist_reset.index});
        break;
    case NODE_ACTION_SEND:
        send_raft(sinking->nodes, server, action->send.message);
        break;
    case NODE_ACTION_SEND_SESSION:
        nodes_send(sinking->nodes, server->id, action->send_session.to, action->send_session.bytes);
        break;
    case NODE_ACTION_ON_LOSS:
        server->on_loss_pid = action->signal.number ? action->signal.process.pid : 0;
        break;
    case NODE_ACTION_NOTE_REMOVAL:
        if (server->removals_count < sizeof server->removals / sizeof *server->removals)
            server->removals[server->removals_count++] = action->removal;
        break;
    case NODE_ACTION_FORGET_REMOVALS:
        server->removals_count = 0;
        break;
    case NODE_ACTION_FENCE:
        if (action->fence.row < NODES_FENCES)
            server->fences[action->fence.row] = *action->fence.fence;
        break;
    case NODE_ACTION_FENCE_LEASE:
        server->heard_ms = action->heard_ms;
        break;
    case NODE_ACTION_TOOK_OVER:
    case NODE_ACTION_PROMISE:
    case NODE_ACTION_OPEN_FILE:
    case NODE_ACTION_FORGET_PROMISES:
    case NODE_ACTION_BACKUP_TASK:
    case NODE_ACTION_DIGEST:
    case NODE_ACTION_MEMBER_TASK:
    case NODE_ACTION_ANNOUNCE:
    case NODE_ACTION_PRUNE:
    case NODE_ACTION_TRIM:
        break;
    case NODE_ACTION_SNAPSHOT_CHUNK:
        take_chunk(server, action);
        break;
    case NODE_ACTION_RESTORED:
        break;
    case NODE_ACTION_REPLAY:
        server->replay_first = action->replay.first;
        server->replay_last = action->replay.last;
        break;
    case NODE_ACTION_REPLY:
        take_reply(server, &action->reply);
        break;
    case NODE_ACTION_READY:
        server->ready = true;
        break;
    case NODE_ACTION_LOST:
        server->lost_handle = action->lost.handle;
        server->losses++;
        break;
    case NODE_ACTION_WATCH:
        server->watched_pid = action->watch.pid;
        break;
    case NODE_ACTION_TIMER:
        server->timer_at_ms = action->timer.at_ms;
        break;
    case NODE_ACTION_NOTICE:
        take_notice(server, &action->notice);
        break;
    case NODE_ACTION_DRAINED:
        server->drained = true;
        break;
    case NODE_ACTION_OUTDATED: /* a NODE_ACTION_FAILED follows */
        break;
    case NODE_ACTION_FAILED:
        server->failed = action->failed.reason;
        break;
    case NODE_ACTION_WRITE_DEFERRED: /* writes become durable at once, or when the test says so */
    case NODE_ACTION_SIGNAL:
        break;
    }
}

/* Steps */

int64_t nodes_wall_ms(const struct nodes *nodes)
{
    return (int64_t)(1700000000000 + nodes->true_ms);
}

static void step(struct nodes *nodes, struct nodes_server *server, struct node_event *event)
{
    struct sinking sinking = {nodes, server};
    event->now_ms = server->stale_ms ? server->stale_ms : server->now_ms;
    event->wall_ms = nodes_wall_ms(nodes) + server->wall_ahead_ms;
    event->log_room = server->log_room;
    event->log_grows = server->log_grows;
    event->snapshot_room = server->snapshot_room;
    node_step(server->node, event, sink, &sinking);
    node_require_invariants(server->node);
}

/* Restores the next record of a snapshot. Returns false if there are no more. */
static bool restore_record(struct nodes_server *server, const struct nodes_snapshot *snapshot)
{
    uint32_t len;
    if (server->restored_bytes == snapshot->len)
        return false;
    memcpy(&len, snapshot->bytes + server->restored_bytes, sizeof len);
    server->restored_bytes += sizeof len;
    const struct span record = {snapshot->bytes + server->restored_bytes, len};
    bool restored = node_restore(server->node, &server->restoring, record);
    assert(restored);
    server->restored_bytes += len;
    return true;
}

static void restore_rest(struct nodes_server *server, const struct nodes_snapshot *snapshot)
{
    while (restore_record(server, snapshot))
        ;
    bool whole = node_is_restored(server->node, &server->restoring);
    assert(whole);
    server->restored_bytes = 0;
    server->restoring = (struct node_restoring){.has_node = false};
}

static void read_members(const struct nodes_snapshot *snapshot, struct raft_member *ret_members,
                         size_t *ret_count)
{
    bool found = false;
    *ret_count = 0;
    for (size_t at = 0; at < snapshot->len;) {
        uint32_t len;
        memcpy(&len, snapshot->bytes + at, sizeof len);
        at += sizeof len;
        found |=
            node_read_members((struct span){snapshot->bytes + at, len}, ret_members, ret_count);
        at += len;
    }
    assert(found);
}

static void replay(struct nodes *nodes, struct nodes_server *server)
{
    uint64_t first = server->replay_first;
    uint64_t last = server->replay_last;
    server->replay_first = server->replay_last = 0;
    for (uint64_t index = first; index <= last && !server->failed; index++) {
        const struct nodes_entry *entry = nodes__log_at(&server->log, index);
        assert(entry);
        step(nodes, server,
             &(struct node_event){.type = NODE_EVENT_REPLAYED,
                                  .replayed = {index, entry->type, {entry->data, entry->len}}});
    }
}

static void install(struct nodes *nodes, struct nodes_server *server)
{
    static struct raft_member members[RAFT_MEMBERS_MAX];
    restore_rest(server, &server->received);
    server->snapshot_arrived = false;
    free(server->snapshot.bytes);
    server->snapshot = server->received;
    server->received = (struct nodes_snapshot){0};
    struct node_event event = {
        .type = NODE_EVENT_SNAPSHOT_DURABLE,
        .snapshot_durable = {server->snapshot.index, server->snapshot.term, members, 0}};
    read_members(&server->snapshot, members, &event.snapshot_durable.members_count);
    step(nodes, server, &event);
}

static void fail(struct nodes_server *server);

/* Does the work that a step has left, such as replays, writes and the end of the turn, until none
 * remains. */
static void finish(struct nodes *nodes, struct nodes_server *server)
{
    /* Restore one record per event, to imitate the daemon's concurrent restore thread. */
    if (server->snapshot_arrived)
        restore_record(server, &server->received);
    for (;;) {
        if (server->failed) {
            fail(server);
            return;
        }
        if (server->replay_first) {
            replay(nodes, server);
        } else if (server->snapshot_arrived && !server->holds_snapshots) {
            install(nodes, server);
        } else if (server->writes_count && !server->holds_writes) {
            nodes__make_durable(server);
            step(nodes, server,
                 &(struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {server->write}});
        } else if (node_wants_turn_end(server->node)) {
            step(nodes, server, &(struct node_event){.type = NODE_EVENT_TURN_END});
        } else {
            break;
        }
    }
    nodes__log_drop(&server->log, raft_get_log_base(node_inspect_raft(server->node)));
}

void nodes_timer(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    uint64_t now_ms = server->stale_ms ? server->stale_ms : server->now_ms;
    if (!server->node || server->stopped || !server->timer_at_ms || server->timer_at_ms > now_ms)
        return;
    server->timer_at_ms = 0;
    step(nodes, server, &(struct node_event){.type = NODE_EVENT_TIMER});
    finish(nodes, server);
}

void nodes_event(struct nodes *nodes, uint32_t at, struct node_event *event)
{
    struct nodes_server *server = nodes_at(nodes, at);
    assert(server->node && !server->stopped);
    nodes_timer(nodes, at);
    if (!server->node)
        return;
    step(nodes, server, event);
    finish(nodes, server);
    server->stale_ms = 0;
}

void nodes_persist(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    uint64_t write = server->write;
    nodes__make_durable(server);
    nodes_event(nodes, at,
                &(struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {write}});
}

void nodes_install(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    server->holds_snapshots = false;
    nodes_timer(nodes, at);
    finish(nodes, server);
}

void nodes_make_snapshot(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    struct nodes_snapshot made = {0};
    struct node_cursor cursor = {.part = 0};
    node_get_applied(server->node, &made.index, &made.term);
    for (size_t size; (size = node_save(server->node, &cursor, record)) > 0;) {
        const uint32_t len = (uint32_t)size;
        made.bytes = realloc(made.bytes, made.len + sizeof len + len);
        assert(made.bytes);
        memcpy(made.bytes + made.len, &len, sizeof len);
        memcpy(made.bytes + made.len + sizeof len, record, len);
        made.len += sizeof len + len;
    }
    free(server->snapshot.bytes);
    server->snapshot = made;
    nodes_event(nodes, at,
                &(struct node_event){.type = NODE_EVENT_COMPACTED, .compacted = {made.index}});
    nodes__log_drop(&server->durable, server->log.base);
}

void nodes_transfer(struct nodes *nodes, uint32_t to)
{
    uint32_t leader = nodes_leader(nodes);
    assert(leader);
    nodes_event(nodes, leader, &(struct node_event){.type = NODE_EVENT_TRANSFER, .transfer = {to}});
}

/* Starts and crashes */

static void forget_answers(struct nodes_server *server)
{
    for (uint32_t i = 0; i < NODES_SLOTS; i++)
        free(server->slots[i].text);
    memset(server->slots, 0, sizeof server->slots);
}

static void bury(struct nodes_server *server)
{
    if (server->memory)
        munmap(server->memory, server->memory_size);
    server->memory = NULL;
    server->node = NULL;
    server->ready = server->drained = server->stopped = false;
    server->snapshot_arrived = false;
    server->restored_bytes = 0;
    server->restoring = (struct node_restoring){.has_node = false};
    server->replay_first = 0;
    server->timer_at_ms = server->stale_ms = 0;
    free(server->received.bytes);
    server->received = (struct nodes_snapshot){0};
}

/* Ends the daemon of a node that has reported a fatal failure. */
static void fail(struct nodes_server *server)
{
    nodes__make_durable(server);
    bury(server);
}

static void lose_writes(struct nodes_server *server)
{
    nodes__forget_writes(server);
    nodes__log_copy(&server->log, &server->durable);
    server->term = server->durable_term;
    server->vote = server->durable_vote;
}

void nodes_crash(struct nodes *nodes, uint32_t at, bool power_loss)
{
    struct nodes_server *server = nodes_at(nodes, at);
    if (power_loss) {
        lose_writes(server);
        server->boot++;
        memset(server->fences, 0, sizeof server->fences);
    } else { /* the page cache survives, and the next daemon syncs it */
        nodes__make_durable(server);
    }
    bury(server);
    nodes_drop(nodes, 0, server->id, NODES_ALL);
}

void nodes_drop_log(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    assert(!server->node);
    nodes__log_reset(&server->log, 0);
    nodes__log_reset(&server->durable, 0);
    free(server->snapshot.bytes);
    server->snapshot = (struct nodes_snapshot){0};
    server->term = server->durable_term = server->vote = server->durable_vote = 0;
    server->dropped_log = server->never_votes = true;
}

static void recover(struct nodes *nodes, struct nodes_server *server)
{
    if (server->term)
        step(nodes, server,
             &(struct node_event){.type = NODE_EVENT_RECOVERED_STATE,
                                  .recovered_state = {server->term, server->vote}});
    if (server->snapshot.index) {
        restore_rest(server, &server->snapshot);
        step(nodes, server,
             &(struct node_event){
                 .type = NODE_EVENT_RECOVERED_SNAPSHOT,
                 .recovered_snapshot = {server->snapshot.index, server->snapshot.term}});
    }
    for (size_t i = 0; i < server->log.count; i++) {
        const struct nodes_entry *entry = &server->log.entries[i];
        step(nodes, server,
             &(struct node_event){.type = NODE_EVENT_RECOVERED_ENTRY,
                                  .recovered_entry = {server->log.base + 1 + i,
                                                      entry->term,
                                                      entry->type,
                                                      {entry->data, entry->len}}});
    }
    if (server->high_water.term)
        step(nodes, server,
             &(struct node_event){
                 .type = NODE_EVENT_RECOVERED_HIGH_WATER,
                 .recovered_high_water = {server->high_water.index, server->high_water.term}});
    for (uint32_t row = 1; row < NODES_FENCES && !server->inherited; row++)
        node_add_fence(server->node, &server->fences[row]);
    memset(server->fences, 0, sizeof server->fences);
    step(nodes, server, &(struct node_event){.type = NODE_EVENT_START});
}

static void start_checkpoint(struct nodes_server *server)
{
    free(server->checkpoint);
    server->checkpoint = checkpoint_init(calloc(1, checkpoint_size()));
    node_checkpoint(server->node, server->checkpoint);
    if (!server->inherited)
        return;
    const bool is_sound =
        checkpoint_recover(server->inherited, checkpoint_image_size(server->checkpoint));
    assert(is_sound);
    node_take_over(server->node, server->inherited);
}

void nodes_start(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    struct raft_member members[NODES_MAX];
    assert(!server->node);
    for (uint32_t i = 0; i < nodes->count; i++)
        members[i] = (struct raft_member){.id = i + 1, .voter = i < nodes->voters};
    server->incarnation = ++nodes->incarnations * 1000 + server->id;
    struct node_config config = {
        .id = server->id,
        .pid_namespace = 1 + server->pid_namespace,
        .incarnation = server->incarnation,
        .boot_id = {server->host, server->boot},
        .ttl_ms = server->ttl_ms,
        .format = server->format,
        .compare_ms = server->compare_ms,
        .creates_default_directory = server->creates_default_directory,
        .ttl_min_ms = 10 * NODES_ELECTION_MS,
        .op_timeout_ms = NODES_OP_TIMEOUT_MS,
        .version = "test",
        .has_fencer = true,
        .io_counts = &server->io_counts,
        .members = members,
        .members_count = server->dropped_log ? 0 : nodes->count,
        .joins = server->dropped_log,
        .never_votes = server->never_votes,
        .election_ms = NODES_ELECTION_MS,
        .heartbeat_ms = NODES_HEARTBEAT_MS,
        .max_drift_permille = NODE_MAX_DRIFT_PERMILLE_DEFAULT,
        .file_device = server->file_device,
        .file_inode = server->file_inode,
        .removals = server->removals,
        .removals_count = server->removals_count,
        .io_peers = server->peers,
        .io_peers_count = NODES_MAX,
        .compares_wall_clocks = server->compares_wall_clocks,
    };
    if (server->host_name)
        strcpy(config.host, server->host_name);
    server->memory_size = node_size(&nodes->limits);
    server->memory = fixture_memory(server->memory_size);
    if (!server->inherited) /* callers and their requests survive a live restart */
        forget_answers(server);
    server->failed = NULL;
    server->write = 0;
    server->node = node_init(server->memory, &nodes->limits, &config);
    assert(server->node);
    if (server->is_checkpointed)
        start_checkpoint(server);
    recover(nodes, server);
    finish(nodes, server);
    for (uint32_t other = 1; other <= NODES_MAX; other++)
        if (nodes->servers[other] && nodes->servers[other]->id != server->id)
            nodes_connect(nodes, at, other);
}

void nodes_take_over(struct nodes *nodes, uint32_t at, uint64_t pause_ms)
{
    struct nodes_server *server = nodes_at(nodes, at);
    server->inherited = calloc(1, checkpoint_image_size(server->checkpoint));
    assert(server->inherited);
    checkpoint_commit(server->checkpoint, server->inherited);
    if (server->dies_before_writing)
        lose_writes(server);
    nodes_crash(nodes, at, false);
    nodes_run(nodes, pause_ms);
    nodes_start(nodes, at);
    /* A node with a complete log has loaded the checkpoint by now. One that has lost writes must
     * catch up first. */
    if (server->dies_before_writing)
        nodes_run(nodes, NODES_ELECTION_MS);
    free(server->inherited);
    server->inherited = NULL;
}

static struct nodes_server *add_server(struct nodes *nodes, uint32_t at, uint64_t id)
{
    struct nodes_server *server = rewindable_alloc(sizeof *server);
    assert(!nodes->servers[at]);
    nodes->servers[at] = server;
    server->id = id;
    server->now_ms = 1000000 + 12345 * at;
    server->host = (uint8_t)at;
    server->boot = 1;
    server->file_device = 8;
    server->file_inode = 1000 + at;
    server->log_room = server->snapshot_room = UINT64_MAX / 2;
    server->ttl_ms = nodes->ttl_ms;
    for (uint32_t other = 0; other < NODES_MAX; other++)
        server->peers[other] = (struct node_io_peer){.id = other + 1, .up = true};
    return server;
}

struct nodes *nodes_open(uint32_t voters, uint32_t learners, uint32_t ttl_ms)
{
    return nodes_open_small(voters, learners, ttl_ms, limits.pending_entries);
}

struct nodes *nodes_open_small(uint32_t voters, uint32_t learners, uint32_t ttl_ms,
                               uint32_t pending_entries)
{
    struct nodes *nodes = calloc(1, sizeof *nodes);
    assert(nodes);
    nodes->limits = limits;
    nodes->limits.pending_entries = pending_entries;
    nodes->last = &nodes->first;
    nodes->ttl_ms = ttl_ms;
    nodes->voters = voters;
    nodes->count = voters + learners;
    for (uint32_t at = 1; at <= nodes->count; at++)
        add_server(nodes, at, at);
    for (uint32_t at = 1; at <= nodes->count; at++)
        nodes_start(nodes, at);
    return nodes;
}

void nodes_clone(struct nodes *nodes, uint32_t at, uint32_t copy)
{
    const struct nodes_server *from = nodes_at(nodes, at);
    struct nodes_server *to = add_server(nodes, copy, from->id);
    to->now_ms = from->now_ms;
    to->host = from->host;
    to->boot = from->boot;
    to->file_device = from->file_device;
    to->file_inode = from->file_inode;
    to->term = to->durable_term = from->durable_term;
    to->vote = to->durable_vote = from->durable_vote;
    nodes__log_copy(&to->log, &from->durable);
    nodes__log_copy(&to->durable, &from->durable);
    to->snapshot = from->snapshot;
    if (from->snapshot.index)
        to->snapshot.bytes = nodes__copy_bytes(from->snapshot.bytes, from->snapshot.len);
}

void nodes_roll_back(struct nodes *nodes, uint32_t at, uint32_t copy)
{
    const struct nodes_server *from = nodes_at(nodes, copy);
    struct nodes_server *to = nodes_at(nodes, at);
    assert(!to->node && !to->snapshot.index && !from->snapshot.index);
    to->boot++;
    to->term = to->durable_term = from->durable_term;
    to->vote = to->durable_vote = from->durable_vote;
    nodes__log_copy(&to->log, &from->durable);
    nodes__log_copy(&to->durable, &from->durable);
}

void nodes_close(struct nodes *nodes)
{
    nodes->rules_count = 0;
    nodes_drop(nodes, 0, 0, NODES_ALL);
    for (uint32_t at = 1; at <= NODES_MAX; at++) {
        struct nodes_server *server = nodes->servers[at];
        if (!server)
            continue;
        bury(server);
        nodes__forget_writes(server);
        free(server->writes);
        forget_answers(server);
        nodes__log_free(&server->log);
        nodes__log_free(&server->durable);
        free(server->snapshot.bytes);
        free(server->checkpoint);
        free(server);
    }
    free(nodes);
}

void nodes_stop(struct nodes *nodes, uint32_t at)
{
    nodes_at(nodes, at)->stopped = true;
}

void nodes_stop_after_reading(struct nodes *nodes, uint32_t at)
{
    nodes_stop(nodes, at);
    nodes_at(nodes, at)->stale_ms = nodes_at(nodes, at)->now_ms;
}

void nodes_continue(struct nodes *nodes, uint32_t at)
{
    nodes_at(nodes, at)->stopped = false;
}

/* Time */

void nodes_pass_at(struct nodes *nodes, uint32_t at, uint64_t ms)
{
    struct nodes_server *server = nodes_at(nodes, at);
    server->now_ms += ms;
    server->drift_rest += (int64_t)ms * server->drift_permille;
    server->now_ms = (uint64_t)((int64_t)server->now_ms + server->drift_rest / 1000);
    server->drift_rest %= 1000;
}

void nodes_pass(struct nodes *nodes, uint64_t ms)
{
    nodes->true_ms += ms;
    for (uint32_t at = 1; at <= NODES_MAX; at++)
        if (nodes->servers[at])
            nodes_pass_at(nodes, at, ms);
}

void nodes_run(struct nodes *nodes, uint64_t ms)
{
    nodes_settle(nodes);
    for (uint64_t i = 0; i < ms; i++) {
        nodes_pass(nodes, 1);
        for (uint32_t at = 1; at <= NODES_MAX; at++)
            if (nodes->servers[at])
                nodes_timer(nodes, at);
        nodes_settle(nodes);
        nodes_check_watched(nodes);
    }
}

bool nodes_run_until(struct nodes *nodes, nodes_condition *condition, const void *context,
                     uint64_t max_ms)
{
    nodes_settle(nodes);
    for (uint64_t i = 0; i < max_ms && !condition(nodes, context); i++)
        nodes_run(nodes, 1);
    return condition(nodes, context);
}

/* Leaders */

uint32_t nodes_leader(const struct nodes *nodes)
{
    uint32_t leader = 0;
    uint64_t term = 0;
    for (uint32_t at = 1; at <= NODES_MAX; at++) {
        const struct nodes_server *server = nodes->servers[at];
        if (!server || !server->node)
            continue;
        const struct raft *raft = node_inspect_raft(server->node);
        if (raft_get_role(raft) == RAFT_LEADER && raft_get_term(raft) > term) {
            leader = at;
            term = raft_get_term(raft);
        }
    }
    return leader;
}

/* Returns true if a server other than `*but` leads, has committed an entry of its term, and is
 * followed by a quorum. */
static bool is_led(struct nodes *nodes, const void *but)
{
    uint32_t leader = nodes_leader(nodes);
    uint32_t followers = 0;
    if (!leader || leader == *(const uint32_t *)but || nodes_at(nodes, leader)->stopped)
        return false;
    const struct raft *raft = nodes_raft(nodes, leader);
    for (uint32_t at = 1; at <= nodes->voters; at++)
        followers +=
            nodes->servers[at]->node && raft_get_term(nodes_raft(nodes, at)) == raft_get_term(raft);
    return 2 * followers > nodes->voters &&
           raft_get_term_at(raft, raft_get_commit(raft)) == raft_get_term(raft);
}

uint32_t nodes_elect(struct nodes *nodes, uint32_t but)
{
    return nodes_run_until(nodes, is_led, &but, 20000) ? nodes_leader(nodes) : 0;
}

static bool all_ready(struct nodes *nodes, const void *leader)
{
    for (uint32_t at = 1; at <= NODES_MAX; at++) {
        const struct nodes_server *server = nodes->servers[at];
        if (server && server->node && !server->cut && !server->stopped && !server->ready)
            return false;
    }
    return nodes_leader(nodes) == *(const uint32_t *)leader;
}

void nodes_end_read_leases(struct nodes *nodes)
{
    nodes_run(nodes, NODES_ELECTION_MS * RAFT_READ_LEASE_PERCENT / 100);
}

void nodes_lead(struct nodes *nodes, uint32_t at)
{
    for (uint32_t tries = 0; tries < 10; tries++) {
        uint32_t leader = nodes_elect(nodes, 0);
        if (leader == at && nodes_run_until(nodes, all_ready, &at, 10000))
            return;
        if (leader && leader != at) {
            nodes_transfer(nodes, at);
            nodes_run(nodes, 3 * NODES_ELECTION_MS);
        }
    }
    fprintf(stderr, "server %u does not come to lead\n", at);
    abort();
}
