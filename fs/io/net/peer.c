/*
 * The public functions of the network layer: adding and removing peers, sending messages, and
 * reporting the status of connections.
 */
#include "peer.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "peer_frame.h"
#include "peer_internal.h"

static int open_all(struct peers *peers, const struct peers_options *options, char *message,
                    size_t size)
{
    int error = peer__accept_open(peers, options, message, size);
    for (size_t i = 0; !error && i < options->peers_count; i++) {
        const struct peer_endpoint *option = &options->peers[i];
        error = peers_connect(peers, option);
        if (error == -EINVAL)
            snprintf(message, size, "node %llu (%s) has no port", (unsigned long long)option->id,
                     option->address.host);
        else if (error)
            snprintf(message, size, "%s", uv_strerror(error));
    }
    return error;
}

int peers_open(uv_loop_t *loop, const struct peers_options *options,
               const struct peers_handler *handler, void *context, char *message, size_t size,
               struct peers **ret_peers)
{
    assert(options->id != 0 && options->peers_count <= LIMIT_PEERS);
    assert(options->heartbeat_ms > 0 && options->heartbeat_ms <= options->election_ms);
    struct peers *peers = calloc(1, sizeof *peers);
    if (!peers)
        return describe_error(message, size, -ENOMEM, "%s", uv_strerror(UV_ENOMEM));
    peers->loop = loop;
    peers->handler = handler;
    peers->context = context;
    peers->id = options->id;
    peers->only_dials = options->only_dials;
    peers->format = options->format ? options->format : format_oldest;
    peers->election_ms = options->election_ms;
    peers->heartbeat_ms = options->heartbeat_ms;
    peers->random = options->seed;
    peers->learners_room = LIMIT_LEARNERS_QUEUE_BYTES;
    peers->tls = peer__tls_context_new(options->id, options->keys, options->join_token);
    if (!peers->tls) {
        snprintf(message, size, "OpenSSL cannot do TLS 1.3 with ChaCha20-Poly1305 and X25519");
        free(peers);
        return -ENOTSUP;
    }
    int error = open_all(peers, options, message, size);
    if (error)
        peers_close(peers);
    else
        *ret_peers = peers;
    return error;
}

static void describe(struct peer *peer)
{
    if (peer->id == PEER_JOINING || peer->id == PEER_ANYONE)
        snprintf(peer->name, sizeof peer->name, "the cluster at %s", peer->address_text);
    else
        snprintf(peer->name, sizeof peer->name, "node %s (%s)", peer->member_name,
                 peer->address_text);
}

static void set_address(struct peer *peer, const struct peer_endpoint *option)
{
    peer->address = option->address;
    if (peer->learner)
        strcpy(peer->address_text, peer->address.host);
    else
        peer_address_format(&peer->address, peer->address_text);
    describe(peer);
}

void peers_set_name(struct peers *peers, uint64_t id, const char *name)
{
    struct peer *peer = peer__find(peers, id);
    assert(peer);
    snprintf(peer->member_name, sizeof peer->member_name, "%s", name);
    describe(peer);
}

int peers_connect(struct peers *peers, const struct peer_endpoint *option)
{
    assert(option->id != 0 && !peer__find(peers, option->id) &&
           (option->id == peers->id) == (option->id == PEER_JOINING));
    if (option->address.port == 0 && !option->learner)
        return -EINVAL;
    struct peer *peer = peers->peers_count < LIMIT_PEERS ? calloc(1, sizeof *peer) : NULL;
    if (!peer)
        return -ENOMEM;
    peer->peers = peers;
    peer->id = option->id;
    peer->learner = option->learner;
    snprintf(peer->member_name, sizeof peer->member_name, "%llu", (unsigned long long)peer->id);
    set_address(peer, option);
    int error = peer__dial_open(peer);
    if (error) {
        free(peer);
        return error;
    }
    size_t at = peers->peers_count++;
    for (; at > 0 && peers->ids[at - 1] > peer->id; at--) {
        peers->peers[at] = peers->peers[at - 1];
        peers->ids[at] = peers->ids[at - 1];
    }
    peers->ids[at] = peer->id;
    peers->peers[at] = peer;
    return 0;
}

void peers_move(struct peers *peers, const struct peer_endpoint *option)
{
    struct peer *peer = peer__find(peers, option->id);
    assert(peer);
    set_address(peer, option);
    peer->reported_unreachable = false;
    peer__redial(peer);
}

void peers_dial_now(struct peers *peers, uint64_t id)
{
    struct peer *peer = peer__find(peers, id);
    if (peer && peer->state == PEER__WAITING)
        peer__redial_for_hello(peer);
}

void peers_set_wanted(struct peers *peers, uint64_t id, bool is_wanted)
{
    struct peer *peer = peer__find(peers, id);
    assert(peers->only_dials && peer);
    if (!is_wanted) {
        peer__dial_stop(peer);
    } else if (peer->state == PEER__IDLE) {
        peer__set_state(peer, PEER__WAITING);
        peer__redial(peer);
    }
}

bool peers_ask(struct peers *peers, const struct peer_address *address)
{
    const struct peer_endpoint option = {.id = PEER_ANYONE, .address = *address};
    struct peer *peer = peer__find(peers, PEER_ANYONE);
    assert(peers->only_dials);
    if (!peer)
        return peers_connect(peers, &option) == 0;
    if (peer->state != PEER__IDLE)
        return false;
    set_address(peer, &option);
    peers_set_wanted(peers, PEER_ANYONE, true);
    return true;
}

/* Frees the peers that were disconnected earlier, and that libuv has finished with. */
static void free_removed(struct peers *peers)
{
    for (struct peer **place = &peers->removed; *place;) {
        struct peer *peer = *place;
        if (!peer->timer_is_closed || peer->state == PEER__RESOLVING) {
            place = &peer->next_removed;
            continue;
        }
        *place = peer->next_removed;
        free(peer);
    }
}

static void add_counts(struct peer_counts *sum, const struct peer_counts *counts)
{
    sum->messages_sent += counts->messages_sent;
    sum->bytes_sent += counts->bytes_sent;
    sum->writes += counts->writes;
    sum->messages_dropped += counts->messages_dropped;
    sum->messages_received += counts->messages_received;
    sum->bytes_received += counts->bytes_received;
    sum->connects += counts->connects;
    sum->refusals += counts->refusals;
    sum->accepts += counts->accepts;
    sum->accept_refusals += counts->accept_refusals;
    sum->overflows += counts->overflows;
    sum->faults += counts->faults;
}

struct peer_counts peers_sum_counts(const struct peers *peers)
{
    struct peer_counts sum = peers->former_counts;
    for (size_t i = 0; i < peers->peers_count; i++)
        add_counts(&sum, &peers->peers[i]->counts);
    return sum;
}

void peers_disconnect(struct peers *peers, uint64_t id)
{
    size_t at = peer__lower_bound(peers, id);
    assert(peer__find(peers, id) && !peers->building && !peers->closed);
    struct peer *peer = peers->peers[at];
    add_counts(&peers->former_counts, &peer->counts);
    for (size_t i = 0; i < peers->unflushed_count; i++)
        if (peers->unflushed[i] == peer)
            peers->unflushed[i] = peers->unflushed[--peers->unflushed_count];
    peers->peers_count--;
    for (; at < peers->peers_count; at++) {
        peers->peers[at] = peers->peers[at + 1];
        peers->ids[at] = peers->ids[at + 1];
    }
    if (peer->in)
        peer__connection_close(peer->in);
    peer->resolves = peer__dial_close(peer);
    free_removed(peers);
    peer->removed = true;
    peer->next_removed = peers->removed;
    peers->removed = peer;
}

bool peers_close(struct peers *peers)
{
    bool resolves = false;
    if (!peers)
        return false;
    assert(!peers->closed && !peers->building);
    peers->closed = true;
    for (size_t i = 0; i < peers->peers_count; i++)
        resolves = peer__dial_close(peers->peers[i]) || resolves;
    for (const struct peer *peer = peers->removed; peer; peer = peer->next_removed)
        resolves = resolves || peer->resolves;
    peer__accept_close(peers);
    return resolves;
}

/* Sending */

bool peers_begin(struct peers *peers, uint64_t to)
{
    static const char header[PEER_FRAME_HEADER_BYTES];
    struct peer *peer = peer__find(peers, to);
    assert(!peers->building && !peers->closed);
    if (!peer)
        return false;
    if (peer->state != PEER__CONNECTED) {
        peer->counts.messages_dropped++;
        return false;
    }
    peers->building = peer->out;
    peers->building_start = peer->out->queue.len;
    peers->building_fails = false;
    peers_add(peers, (struct span){header, sizeof header});
    return true;
}

void peers_add(struct peers *peers, struct span part)
{
    assert(peers->building);
    if (!peers->building_fails && !peer__put(peers->building, part))
        peers->building_fails = true;
}

void peers_commit(struct peers *peers)
{
    struct peer__connection *connection = peers->building;
    assert(connection);
    struct peer *peer = connection->peer;
    peers->building = NULL;
    if (peers->building_fails) {
        /* Close the connection instead of just dropping the message, because the node resends only
         * after a reconnect. */
        peer->counts.overflows++;
        peer->counts.messages_dropped++;
        peer__lost(connection, "the send queue is full");
        return;
    }
    const size_t bytes = connection->queue.len - peers->building_start;
    peer_frame_seal(connection->queue.data + peers->building_start,
                    bytes - PEER_FRAME_HEADER_BYTES);
    peer->counts.messages_sent++;
    peer->counts.bytes_sent += bytes;
    if (!peer->is_unflushed)
        peers->unflushed[peers->unflushed_count++] = peer;
    peer->is_unflushed = true;
}

void peers_send(struct peers *peers, uint64_t to, const struct span *parts, size_t count)
{
    if (!peers_begin(peers, to))
        return;
    for (size_t i = 0; i < count; i++)
        peers_add(peers, parts[i]);
    peers_commit(peers);
}

static void flush_some(struct peers *peers, bool to_learners)
{
    for (size_t i = 0; i < peers->unflushed_count; i++) {
        struct peer *peer = peers->unflushed[i];
        if (peer->learner != to_learners)
            continue;
        peer->is_unflushed = false;
        if (peer->state == PEER__CONNECTED)
            peer__flush(peer->out);
    }
}

/* Learners are flushed last, because a commit does not wait for a learner unless it holds a read
 * lease. */
void peers_flush(struct peers *peers)
{
    assert(!peers->building);
    flush_some(peers, false);
    flush_some(peers, true);
    peers->unflushed_count = 0;
}

void peers_reconnect(struct peers *peers)
{
    assert(!peers->building && !peers->closed);
    for (size_t i = 0; i < peers->peers_count; i++) {
        struct peer *peer = peers->peers[i];
        if (peer->learner && peer->in)
            peer__connection_close(peer->in);
        peer__redial_for_hello(peer);
    }
}

void peers_key_changed(struct peers *peers)
{
    for (struct peer__connection *connection = peers->unidentified, *next; connection;
         connection = next) {
        next = connection->next;
        if (peer__tls_is_void(connection->tls))
            peer__connection_close(connection);
    }
    for (size_t i = 0; i < peers->peers_count; i++) {
        struct peer *peer = peers->peers[i];
        /* Close the incoming connection only if it uses an obsolete key. A learner may already have
         * connected with the new key. */
        if (peer->in && peer__tls_is_void(peer->in->tls))
            peer__connection_close(peer->in);
        if (!peers->only_dials || !peer->in)
            peer__redial(peer);
    }
}

void peers_set_format(struct peers *peers, uint32_t format)
{
    peers->format = format;
}

/* Status */

uint16_t peers_port(const struct peers *peers)
{
    return peers->port;
}

int peers_listener(const struct peers *peers)
{
    int file = -1;
    if (peers->listener)
        uv_fileno((const uv_handle_t *)peers->listener, &file);
    return file;
}

static struct round_trip round_trip_to(const struct peer *peer)
{
    uv_os_fd_t file;
    if (peer->state != PEER__CONNECTED ||
        uv_fileno((const uv_handle_t *)&peer->out->tcp, &file) != 0)
        return (struct round_trip){0, 0};
    return round_trip_of(file);
}

bool peers_get_status(const struct peers *peers, size_t i, struct peer_status *ret_status)
{
    if (i >= peers->peers_count)
        return false;
    const struct peer *peer = peers->peers[i];
    *ret_status = (struct peer_status){
        .id = peer->id,
        .address = peer->address_text,
        .sends = peer->state == PEER__CONNECTED,
        .receives = peer->in != NULL,
        .heard_ms = peer->heard_ms,
        .queued_bytes = peer->out ? peer__queued(peer->out) : 0,
        .round_trip = round_trip_to(peer),
        .counts = peer->counts,
    };
    return true;
}

bool peers_is_connected(struct peers *peers, uint64_t to)
{
    const struct peer *peer = peer__find(peers, to);
    return peer && peer->state == PEER__CONNECTED;
}

void peers_get_accept_counts(const struct peers *peers, struct accept_counts *ret_counts)
{
    *ret_counts = peers->counts;
}
