/*
 * Encodes and sends messages to other nodes. A Raft message only refers to log entries or a
 * snapshot chunk, and this file attaches the actual data.
 *
 * A lagging node may need data that is only on disk. Such a message is queued while a thread reads
 * the data, and later Raft messages to the same node are queued after it to preserve their order.
 * If the queue is full or the read fails, the message is dropped, and Raft sends it again.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "fs/io/os/array.h"
#include "fs/io/os/background.h"
#include "loop_internal.h"

/* The maximum number of queued messages per node: a full Raft window, plus the heartbeats in
 * between. */
enum { QUEUED_MAX = 2 * (RAFT_INFLIGHT_MAX + RAFT_CHUNKS_MAX) };

struct bytes {
    char *data;
    size_t len;
    size_t capacity;
    bool has_failed; /* an allocation has failed */
};

/* A message that waits for a disk read. It is sent as the concatenation of `head`, `read` and
 * `tail`. */
struct queued_message {
    struct queued_message *next;
    uint64_t to;
    char head[CODEC_PEER_HEADER_BYTES];
    size_t head_len;
    struct snapshot_part part; /* the snapshot chunk to read; its `len` is 0 if there is none */
    /* A read-only copy of the log for reading entries `first` to `last`, or NULL. */
    struct wal *log;
    uint64_t first;
    uint64_t last;
    struct bytes read;
    /* The message's remaining log entries, which were still in memory and need no disk read. */
    struct bytes tail;
    int error;
};

/* Returns room for `len` more bytes, or NULL. */
static char *extend(struct bytes *bytes, size_t len)
{
    bytes->has_failed =
        bytes->has_failed || !array_reserve(&bytes->data, &bytes->capacity, bytes->len + len, 1);
    if (bytes->has_failed)
        return NULL;
    bytes->len += len;
    return bytes->data + bytes->len - len;
}

static bool add_entry(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                      size_t len)
{
    char head[CODEC_PEER_ENTRY_BYTES];
    const size_t head_len = codec_encode_entry(term, type, (uint32_t)len, head);
    char *room = extend(context, head_len + len);
    (void)index;
    if (room)
        memcpy(mempcpy(room, head, head_len), data, len);
    return room != NULL;
}

static void free_queued(struct queued_message *queued)
{
    wal_free_copy(queued->log);
    free(queued->read.data);
    free(queued->tail.data);
    free(queued);
}

static bool needs_disk(const struct queued_message *queued)
{
    return queued->log || queued->part.len;
}

/* Reads the data for the first queued message. Runs on the reader thread, which owns that message
 * except for `next` and `to`. */
static void read_first(void *context)
{
    struct send_queue *queue = &((struct daemon *)context)->send_queue;
    struct queued_message *queued = queue->first;
    if (queued->log)
        queued->error = wal_read(queued->log, queued->first, queued->last, add_entry, &queued->read,
                                 queue->problem, sizeof queue->problem);
    else if (queued->part.len && extend(&queued->read, queued->part.len))
        queued->error = snapshot_read_part(&queued->part, queued->read.data);
}

static void send_first(struct daemon *daemon)
{
    struct queued_message *queued = daemon->send_queue.first;
    const struct span parts[] = {{queued->head, queued->head_len},
                                 {queued->read.data ? queued->read.data : "", queued->read.len},
                                 {queued->tail.data ? queued->tail.data : "", queued->tail.len}};
    if (queued->error && queued->log && !wal_copy_is_outdated(queued->log, daemon->wal))
        report_error("%s", daemon->send_queue.problem);
    if (!queued->error && !queued->read.has_failed && !queued->tail.has_failed && daemon->peers)
        peers_send(daemon->peers, queued->to, parts, 3);
    daemon->send_queue.first = queued->next;
    free_queued(queued);
}

static void on_read(void *context)
{
    struct daemon *daemon = context;
    struct send_queue *queue = &daemon->send_queue;
    do
        send_first(daemon);
    while (queue->first && !needs_disk(queue->first));
    daemon->turn_end_wanted = true;
    if (queue->first)
        runner_begin(queue->reader);
}

int loop__open_send_queue(struct daemon *daemon)
{
    return runner_open(&daemon->loop, read_first, on_read, daemon, &daemon->send_queue.reader);
}

void loop__close_send_queue(struct daemon *daemon)
{
    struct send_queue *queue = &daemon->send_queue;
    runner_close(queue->reader);
    queue->reader = NULL;
    while (queue->first) {
        struct queued_message *queued = queue->first;
        queue->first = queued->next;
        free_queued(queued);
    }
}

/* Returns the index of the last log entry in `message` that must be read from disk, or 0 if all of
 * its entries are still in memory. */
static uint64_t last_on_disk(const struct daemon *daemon, const struct raft_message *message)
{
    char buffer[LIMIT_COMMAND_BYTES];
    size_t len;
    uint64_t term;
    uint32_t type;
    for (uint32_t i = message->type == RAFT_MESSAGE_APPEND ? message->append.count : 0; i > 0; i--)
        if (!node_copy_entry(daemon->node, message->append.prev_index + i, buffer, &len, &term,
                             &type))
            return message->append.prev_index + i;
    return 0;
}

/* Passes the entries of a message that follow `after` to `visitor`. They must be in memory. */
static void visit_entries(const struct daemon *daemon, const struct raft_message *message,
                          uint64_t after, wal_visitor *visitor, void *context)
{
    char buffer[LIMIT_COMMAND_BYTES];
    if (message->type != RAFT_MESSAGE_APPEND)
        return;
    for (uint64_t index = MAX(after, message->append.prev_index) + 1;
         index <= message->append.prev_index + message->append.count; index++) {
        size_t len;
        uint64_t term;
        uint32_t type;
        const bool is_copied = node_copy_entry(daemon->node, index, buffer, &len, &term, &type);
        assert(is_copied);
        visitor(context, index, term, type, buffer, len);
    }
}

static bool has_chunk(const struct raft_message *message)
{
    return message->type == RAFT_MESSAGE_SNAPSHOT && message->snapshot.bytes > 0;
}

/* Fills in `queued` from `message`, and returns false on failure. A snapshot chunk fails if its
 * offset is beyond the end of the snapshot, or if a newer snapshot exists. In the latter case, the
 * node will ask for the newer snapshot to be sent instead. */
static bool prepare(const struct daemon *daemon, struct raft_message message, uint64_t on_disk,
                    struct queued_message *queued)
{
    if (has_chunk(&message)) {
        if (!daemon->snapshots ||
            !snapshot_find_part(daemon->snapshots, message.snapshot.index, message.snapshot.offset,
                                message.snapshot.bytes, &queued->part))
            return false;
        message.snapshot.bytes = (uint32_t)queued->part.len;
        message.snapshot.done = queued->part.done;
    } else if (on_disk) {
        queued->first = message.append.prev_index + 1;
        queued->last = on_disk;
        if (!(queued->log = wal_copy_for_reading(daemon->wal)))
            return false;
    }
    queued->to = message.to;
    queued->head_len = codec_encode_message(&message, queued->head);
    visit_entries(daemon, &message, on_disk, add_entry, &queued->tail);
    return true;
}

static bool send_entry(void *context, uint64_t index, uint64_t term, uint32_t type,
                       const char *data, size_t len)
{
    char head[CODEC_PEER_ENTRY_BYTES];
    (void)index;
    peers_add(context, (struct span){head, codec_encode_entry(term, type, (uint32_t)len, head)});
    peers_add(context, (struct span){data, len});
    return true;
}

static void send_now(struct daemon *daemon, const struct raft_message *message)
{
    char head[CODEC_PEER_HEADER_BYTES];
    if (!peers_begin(daemon->peers, message->to))
        return;
    peers_add(daemon->peers, (struct span){head, codec_encode_message(message, head)});
    visit_entries(daemon, message, 0, send_entry, daemon->peers);
    peers_commit(daemon->peers);
}

void loop__send_raft(void *context, const struct raft_message *message)
{
    struct daemon *daemon = context;
    struct send_queue *queue = &daemon->send_queue;
    const uint64_t on_disk = last_on_disk(daemon, message);
    struct queued_message **end = &queue->first;
    size_t ahead = 0;

    for (; *end; end = &(*end)->next)
        ahead += (*end)->to == message->to;
    if (!ahead && !on_disk && !has_chunk(message)) {
        send_now(daemon, message);
        return;
    }
    if (ahead == QUEUED_MAX || !queue->reader || !peers_is_connected(daemon->peers, message->to))
        return;
    struct queued_message *queued = calloc(1, sizeof *queued);
    if (!queued)
        return;
    if (!prepare(daemon, *message, on_disk, queued)) {
        free_queued(queued);
        return;
    }
    *end = queued;
    if (queued == queue->first)
        runner_begin(queue->reader);
}

void loop__send_ping(void *context, uint64_t to, const struct peer_ping *ping)
{
    struct daemon *daemon = context;
    char buffer[PEER_PING_BYTES];
    const struct span bytes = {buffer, peer_encode_ping(ping, buffer)};
    peers_send(daemon->peers, to, &bytes, 1);
    daemon->turn_end_wanted = true;
}
