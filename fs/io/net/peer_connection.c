/*
 * Sends and receives frames on one TCP connection between two nodes, and closes it. All data passes
 * through send_bytes() and take_bytes(), with encryption (peer_tls.c) between them and the socket.
 */
#include <assert.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>

#include "fs/io/os/clock.h"
#include "fs/wire/peer_codec.h"
#include "peer_frame.h"
#include "peer_internal.h"

struct peer__connection *peer__connection_new(struct peers *peers, struct peer *dialled, int family,
                                              const struct peer__connection_handler *handler,
                                              int *ret_error)
{
    struct peer__connection *connection = calloc(1, sizeof *connection);
    int error = connection ? 0 : -ENOMEM;
    if (!error) {
        connection->tls = peer__tls_new(peers->tls, dialled ? dialled->id : 0, &connection->sealed);
        error = connection->tls ? 0 : -ENOMEM;
    }
    if (!error)
        error = uv_tcp_init_ex(peers->loop, &connection->tcp, (unsigned)family);
    if (error) {
        if (connection)
            peer__tls_free(connection->tls);
        free(connection);
        *ret_error = error;
        return NULL;
    }
    connection->peers = peers;
    connection->peer = dialled;
    connection->handler = handler;
    connection->tcp.data = connection;
    connection->connect.data = connection;
    connection->write.data = connection;
    connection->frame_bytes_max = LIMIT_PEER_HELLO_BYTES;
    peers->alive++;
    return connection;
}

static void on_closed(uv_handle_t *handle)
{
    struct peer__connection *connection = handle->data;
    struct peers *peers = connection->peers;
    peer__tls_free(connection->tls);
    free(connection->queue.data);
    free(connection->sealed.data);
    free(connection->sending.data);
    free(connection->held.data);
    free(connection);
    peer__release(peers);
}

void peer__connection_close(struct peer__connection *connection)
{
    struct peer *peer = connection->peer;
    if (connection->closing)
        return;
    assert(connection->peers->building != connection);
    connection->closing = true;
    connection->peers->learners_room += (int64_t)connection->backlog;
    if (!peer)
        peer__unidentified_remove(connection);
    if (peer && peer->out == connection)
        peer->out = NULL;
    if (peer && peer->in == connection)
        peer->in = NULL;
    if (peer && peer->learner)
        peer__set_state(peer, PEER__IDLE);
    uv_close((uv_handle_t *)&connection->tcp, on_closed);
}

/* Sets TCP_USER_TIMEOUT, so that a stalled connection is dropped and replaced. After a network
 * partition, reconnecting is faster than waiting for TCP's retransmissions, whose intervals keep
 * doubling. If a NAT router has forgotten the connection, they may never arrive at all. */
int peer__connection_set_timeout(struct peer__connection *connection)
{
    const unsigned timeout_ms = peer__timeout_ms(connection->peers);
    uv_os_fd_t file;
    const int error = uv_fileno((const uv_handle_t *)&connection->tcp, &file);
    if (error)
        return error;
    return setsockopt(file, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms) < 0
               ? uv_translate_sys_error(errno)
               : 0;
}

void peer__lost(struct peer__connection *connection, const char *why)
{
    struct peer *peer = connection->peer;
    if (connection->closing)
        return;
    if (peer && peer->learner)
        report_limited(&peer->lost_limit, REPORT_INFO, "the connection from %s is lost: %s",
                       peer->name, why);
    connection->handler->lost(connection, why);
}

void peer__fault(struct peer__connection *connection, const char *why)
{
    struct peers *peers = connection->peers;
    struct peer *peer = connection->peer;
    if (peer) {
        peer->counts.faults++;
        report_limited(&peer->fault_limit, REPORT_WARNING,
                       "%s sent invalid data: %s; the connection is closed", peer->name, why);
    } else {
        peers->counts.faults++;
        peer__report_unidentified(connection, "sent invalid data: %s; it is closed", why);
    }
    peer__lost(connection, why);
}

/* Sending */

size_t peer__queued(const struct peer__connection *connection)
{
    return connection->queue.len +
           uv_stream_get_write_queue_size((const uv_stream_t *)&connection->tcp);
}

bool peer__put(struct peer__connection *connection, struct span bytes)
{
    return bytes.len <= LIMIT_PEER_QUEUE_BYTES - connection->queue.len &&
           peer__queued(connection) + bytes.len <= LIMIT_PEER_QUEUE_BYTES &&
           peer__buffer_add(&connection->queue, bytes);
}

bool peer__put_frame(struct peer__connection *connection, struct span payload)
{
    static const char header[PEER_FRAME_HEADER_BYTES];
    const size_t start = connection->queue.len;
    if (!peer__put(connection, (struct span){header, sizeof header}) ||
        !peer__put(connection, payload))
        return false;
    peer_frame_seal(connection->queue.data + start, payload.len);
    return true;
}

static void sent_all(struct peer__connection *connection)
{
    if (connection->ends_when_sent)
        peer__connection_close(connection);
}

static bool has_to_send(const struct peer__connection *connection)
{
    return connection->queue.len || connection->sealed.len;
}

static void on_written(uv_write_t *write, int status)
{
    struct peer__connection *connection = write->data;
    peer__buffer_clear(&connection->sending);
    if (connection->closing)
        return;
    if (status < 0) {
        peer__lost(connection, uv_strerror(status));
        return;
    }
    if (!has_to_send(connection))
        sent_all(connection);
    peer__flush(connection);
}

/* Encrypts the queue into `sealed`. During the handshake the queue is left as it is. */
static bool seal(struct peer__connection *connection)
{
    struct peer__buffer *queue = &connection->queue;
    size_t taken;
    if (!peer__tls_put(connection->tls, (struct span){queue->data, queue->len}, &taken))
        return false;
    if (taken)
        peer__buffer_clear(queue);
    return true;
}

/* Encrypts the queued bytes and writes them to the socket. It tries a direct write first, which
 * usually avoids a libuv write request. */
static int send_bytes(struct peer__connection *connection)
{
    uv_stream_t *stream = (uv_stream_t *)&connection->tcp;
    struct peer__buffer *queue = &connection->sealed;
    if (!seal(connection))
        return UV_EPROTO;
    if (!queue->len)
        return 0;
    if (connection->peer)
        connection->peer->counts.writes++;
    uv_buf_t whole = uv_buf_init(queue->data, (unsigned)queue->len);
    int sent = uv_try_write(stream, &whole, 1);
    if (sent == UV_EAGAIN)
        sent = 0;
    if (sent < 0)
        return sent;
    if ((size_t)sent == queue->len) {
        peer__buffer_clear(queue);
        return 0;
    }
    const struct peer__buffer spare = connection->sending;
    connection->sending = *queue;
    *queue = spare;
    uv_buf_t rest = uv_buf_init(connection->sending.data + sent,
                                (unsigned)(connection->sending.len - (size_t)sent));
    return uv_write(&connection->write, stream, &rest, 1, on_written);
}

static bool is_from_learner(const struct peer__connection *connection)
{
    return connection->peer && connection->peer->learner;
}

static struct peer__connection *longest_backlog(const struct peers *peers)
{
    struct peer__connection *longest = NULL;
    for (size_t i = 0; i < peers->peers_count; i++) {
        struct peer__connection *connection = peers->peers[i]->in;
        if (connection && (!longest || connection->backlog > longest->backlog))
            longest = connection;
    }
    assert(longest && longest->backlog);
    return longest;
}

/* Updates the total of unsent bytes for all learners with this connection's backlog. While the
 * total is over its limit, closes the connection with the largest backlog. The limit is needed
 * because one join token can admit hundreds of learners, which could all refuse to read. */
static void count_backlog(struct peer__connection *connection)
{
    struct peers *peers = connection->peers;
    const size_t backlog = connection->queue.len + connection->sending.len;
    if (connection->closing || !is_from_learner(connection))
        return;
    peers->learners_room += (int64_t)connection->backlog - (int64_t)backlog;
    connection->backlog = backlog;
    while (peers->learners_room < 0) {
        struct peer__connection *longest = longest_backlog(peers);
        longest->peer->counts.overflows++;
        peer__lost(longest, "the send queue for learners is full");
    }
}

void peer__flush(struct peer__connection *connection)
{
    if (!connection->closing && has_to_send(connection) && !connection->sending.len) {
        const int error = send_bytes(connection);
        if (error)
            peer__lost(connection, uv_strerror(error));
        else if (!connection->sending.len)
            sent_all(connection);
    }
    count_backlog(connection);
}

/* Receiving */

/* Returns the buffer into which to decrypt the next bytes. This is normally a buffer that all
 * connections share. A connection that has received part of a frame uses its own `held` buffer
 * instead. */
static uv_buf_t frames_buffer(struct peer__connection *connection)
{
    struct peer__buffer *held = &connection->held;
    return held->len ? uv_buf_init(held->data + held->len, (unsigned)(held->size - held->len))
                     : uv_buf_init(connection->peers->read_buffer, LIMIT_PEER_READ_BYTES);
}

/* Gives libuv the buffer for the next read. libuv keeps reading from a socket as long as each read
 * fills the buffer. So that a learner cannot monopolize the event loop, its connection gets a
 * zero-length buffer after a full read, which makes libuv turn to other work. */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buffer)
{
    struct peer__connection *connection = handle->data;
    const unsigned size = !is_from_learner(connection) ? LIMIT_PEER_READ_BYTES
                          : connection->has_had_turn   ? 0
                                                       : LIMIT_LEARNER_READ_BYTES;
    (void)suggested;
    *ret_buffer = uv_buf_init(connection->peers->sealed_buffer, size);
}

/* Saves the first `len` bytes of an incomplete frame in `connection->held`. Parsing resumes when a
 * total of `awaited` bytes has arrived. */
static void hold(struct peer__connection *connection, const char *bytes, size_t len, size_t awaited)
{
    struct peer__buffer held = {malloc(awaited), len, awaited};
    if (!held.data) {
        peer__lost(connection, uv_strerror(UV_ENOMEM));
        return;
    }
    memcpy(held.data, bytes, len);
    connection->held = held;
}

static void take_frame(struct peer__connection *connection, struct span payload);

static void take_frames(struct peer__connection *connection, char *bytes, size_t len)
{
    while (len && !connection->closing && !connection->ends_when_sent) {
        struct peer_frame frame;
        const enum peer_frame_state state =
            peer_frame_read(bytes, len, connection->frame_bytes_max, &frame);
        if (state == PEER_FRAME_PART) {
            hold(connection, bytes, len, frame.bytes);
            return;
        }
        if (state != PEER_FRAME_WHOLE) {
            peer__fault(connection, peer_frame_fault(state));
            return;
        }
        take_frame(connection, frame.payload);
        bytes += frame.bytes;
        len -= frame.bytes;
    }
}

/* Handles `len` bytes that were decrypted into frames_buffer(). */
static void take_bytes(struct peer__connection *connection, size_t len)
{
    struct peer__buffer held = connection->held;
    if (!held.len) {
        take_frames(connection, connection->peers->read_buffer, len);
        return;
    }
    held.len += len;
    if (held.len < held.size) {
        connection->held = held;
        return;
    }
    connection->held = (struct peer__buffer){.data = NULL};
    take_frames(connection, held.data, held.len);
    free(held.data);
}

static void tls_failed(struct peer__connection *connection)
{
    const char *why = peer__tls_fault(connection->tls);
    if (peer__tls_is_ready(connection->tls))
        peer__fault(connection, why);
    else
        connection->handler->handshake_failed(connection, why);
}

static void take_sealed(struct peer__connection *connection, size_t len)
{
    struct peer__tls *tls = connection->tls;
    const bool greets = !peer__tls_is_ready(tls);
    if (connection->ends_when_sent)
        return;
    peer__tls_take(tls, (struct span){connection->peers->sealed_buffer, len});
    do {
        const uv_buf_t buffer = frames_buffer(connection);
        if (!peer__tls_read(tls, buffer.base, buffer.len, &len)) {
            tls_failed(connection);
            return;
        }
        if (len)
            take_bytes(connection, len);
    } while (len && !connection->closing && !connection->ends_when_sent);
    if (greets)
        peer__flush(connection);
}

static void end_input(struct peer__connection *connection, const char *why)
{
    struct peers *peers = connection->peers;
    const struct peer *peer = connection->peer;
    const uint64_t from = peer && peer->in == connection ? peer->id : 0;
    peer__lost(connection, why);
    if (!from || !peers->handler->disconnected)
        return;
    peers->in_turn = true;
    peers->handler->disconnected(peers->context, from);
}

static void on_read(uv_stream_t *stream, ssize_t count, const uv_buf_t *buffer)
{
    struct peer__connection *connection = stream->data;
    struct peers *peers = connection->peers;
    connection->has_had_turn = count > 0 && (size_t)count == buffer->len;
    if (count == UV_EOF)
        end_input(connection, "the other side closed it");
    else if (count < 0 && count != UV_ENOBUFS)
        end_input(connection, uv_strerror((int)count));
    else if (count > 0)
        take_sealed(connection, (size_t)count);
    peer__end_turn(peers);
}

int peer__connection_read(struct peer__connection *connection)
{
    return uv_read_start((uv_stream_t *)&connection->tcp, on_alloc, on_read);
}

static void take_message(struct peer__connection *connection, struct span payload)
{
    struct peers *peers = connection->peers;
    struct peer *peer = connection->peer;
    struct peer_ping ping;
    const bool is_ping = peer_decode_ping(payload, &ping);
    if (!is_ping && codec_sender(payload) != peer->id) {
        peer__fault(connection, "a message has the wrong sender");
        return;
    }
    peer->counts.messages_received++;
    peer->counts.bytes_received += PEER_FRAME_HEADER_BYTES + payload.len;
    peer->heard_ms = clock_ms();
    peers->in_turn = true;
    if (!is_ping)
        peers->handler->message(peers->context, peer->id, payload);
    else if (peers->handler->ping)
        peers->handler->ping(peers->context, peer->id, &ping);
}

static void take_frame(struct peer__connection *connection, struct span payload)
{
    if (connection->peer && connection->peer->in == connection)
        take_message(connection, payload);
    else
        connection->handler->greeting(connection, payload);
}
