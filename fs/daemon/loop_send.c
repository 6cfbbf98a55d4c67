/* Encodes what this node sends to other members, and adds the entries or the part of the snapshot
 * that a message of Raft names. */
#include <assert.h>

#include "fs/os/report.h"
#include "loop_internal.h"

/* The position while entries are added to a message. */
struct adding {
    struct daemon *daemon;
    uint64_t next;
};

static bool add_entry(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                      size_t len)
{
    struct adding *adding = context;
    char head[CODEC_PEER_ENTRY_BYTES];
    size_t head_len = codec_encode_entry(term, type, (uint32_t)len, head);
    assert(index == adding->next);
    peers_add(adding->daemon->peers, (struct span){head, head_len});
    peers_add(adding->daemon->peers, (struct span){data, len});
    adding->next++;
    return true;
}

/* Adds entries to the message, from memory or else from disk. Returns false if one cannot be
 * read. */
static bool add_entries(struct daemon *daemon, uint64_t first, uint32_t count)
{
    struct adding adding = {.daemon = daemon, .next = first};
    char buffer[LIMIT_COMMAND_BYTES];
    while (adding.next < first + count) {
        size_t len;
        uint64_t term;
        uint32_t type;
        uint64_t from = adding.next;
        if (node_copy_entry(daemon->node, from, buffer, &len, &term, &type)) {
            add_entry(&adding, from, term, type, buffer, len);
            continue;
        }
        uint64_t last = from;
        while (last + 1 < first + count &&
               !node_copy_entry(daemon->node, last + 1, buffer, &len, &term, &type))
            last++;
        int error = wal_read(daemon->wal, from, last, add_entry, &adding, daemon->message,
                             sizeof daemon->message);
        if (error || adding.next != last + 1) {
            report_error("%s", error ? daemon->message : "the log lacks an entry");
            return false;
        }
    }
    return true;
}

static void send_append(struct daemon *daemon, const struct raft_message *message)
{
    char head[CODEC_PEER_HEADER_BYTES];
    size_t len = codec_encode_message(message, head);
    if (!peers_begin(daemon->peers, message->to))
        return;
    peers_add(daemon->peers, (struct span){head, len});
    if (add_entries(daemon, message->append.prev_index + 1, message->append.count))
        peers_commit(daemon->peers);
    else
        peers_cancel(daemon->peers);
}

/* Sends nothing beyond the end of the snapshot, or if a newer one has replaced it. The node will
 * then ask to send the newer one. */
static void send_chunk(struct daemon *daemon, const struct raft_message *message)
{
    static char chunk[RAFT_CHUNK_BYTES_MAX];
    char head[CODEC_PEER_HEADER_BYTES];
    struct raft_message filled = *message;
    size_t len;
    bool done;
    if (!daemon->snapshots ||
        snapshot_read(daemon->snapshots, message->snapshot.index, message->snapshot.offset, chunk,
                      message->snapshot.bytes, &len, &done) != 0)
        return;
    filled.snapshot.bytes = (uint32_t)len;
    filled.snapshot.done = done;
    const struct span parts[] = {{head, codec_encode_message(&filled, head)}, {chunk, len}};
    peers_send(daemon->peers, message->to, parts, 2);
}

void loop__send_raft(void *context, const struct raft_message *message)
{
    struct daemon *daemon = context;
    char head[CODEC_PEER_HEADER_BYTES];
    if (message->type == RAFT_MESSAGE_APPEND && message->append.count > 0) {
        send_append(daemon, message);
    } else if (message->type == RAFT_MESSAGE_SNAPSHOT && message->snapshot.bytes > 0) {
        send_chunk(daemon, message);
    } else {
        const struct span part = {head, codec_encode_message(message, head)};
        peers_send(daemon->peers, message->to, &part, 1);
    }
}

void loop__send_ping(void *context, uint64_t to, const struct peer_ping *ping)
{
    struct daemon *daemon = context;
    char buffer[PEER_PING_BYTES];
    const struct span bytes = {buffer, peer_encode_ping(ping, buffer)};
    peers_send(daemon->peers, to, &bytes, 1);
    daemon->turn_end_wanted = true;
}
