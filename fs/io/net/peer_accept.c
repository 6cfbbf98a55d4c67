/*
 * Listens for and accepts connections from other nodes. Messages arrive on these connections, and
 * messages to a learner also leave on them.
 *
 * After the TLS handshake, the other side must identify itself with a hello. Until then it is
 * "unidentified". To resist floods, the number of such connections is limited, and so are their
 * time and the bytes that they may send.
 */
#include <errno.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fs/io/os/clock.h"
#include "listener.h"
#include "peer_internal.h"

enum {
    /* The maximum number of connections per second from one address. A node needs only a few, and
     * each handshake can take 0.2 ms away from serving locks. */
    CONNECTIONS_PER_S = 50,
    /* Each learner may make this many authenticated connections per second that do not count
     * against its address's limit. */
    REFUNDS_PER_S = 3,
    /* The maximum number of connections accepted per event loop iteration, so that a flood does not
     * delay lock requests. */
    ACCEPTS_PER_TURN = 8,
};

/* Listening */

static bool set_host(struct peer_address *address, const struct sockaddr *host, socklen_t size)
{
    return getnameinfo(host, size, address->host, sizeof address->host, NULL, 0, NI_NUMERICHOST) ==
           0;
}

/* Sets the host in `address` to the local IP address that this machine would use to reach the IP
 * address `far`. It finds out by connecting a UDP socket, which sends no packets. Returns false on
 * failure. */
static bool guess_by_route(struct peer_address *address, const char *far)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICHOST};
    struct addrinfo *found;
    struct sockaddr_storage source;
    socklen_t size = sizeof source;
    if (getaddrinfo(far, "9", &hints, &found) != 0)
        return false;
    const int file = socket(found->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    const bool fine = file >= 0 && connect(file, found->ai_addr, found->ai_addrlen) == 0 &&
                      getsockname(file, (struct sockaddr *)&source, &size) == 0;
    if (file >= 0)
        close(file);
    freeaddrinfo(found);
    return fine && set_host(address, (struct sockaddr *)&source, size);
}

/* Sets the host in `address` to the IP address of the first interface that is up and not loopback,
 * or returns false if there is none. Link-local IPv6 addresses are skipped, because another machine
 * cannot use them without naming its own interface. */
static bool guess_by_interface(struct peer_address *address, int family)
{
    const socklen_t size =
        family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
    struct ifaddrs *all;
    bool found = false;
    if (getifaddrs(&all) != 0)
        return false;
    for (const struct ifaddrs *one = all; one && !found; one = one->ifa_next)
        found = one->ifa_addr && one->ifa_addr->sa_family == family &&
                (one->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP &&
                set_host(address, one->ifa_addr, size) && !strchr(address->host, '%');
    freeifaddrs(all);
    return found;
}

void peers_guess_host(struct peer_address *address)
{
    /* These addresses are reserved for documentation, so they match only the default route. */
    static const char far_ipv4[] = "203.0.113.1";
    static const char far_ipv6[] = "2001:db8::1";
    const bool prefers_ipv6 = strchr(address->host, ':') != NULL;
    const bool allows_ipv6 = prefers_ipv6 || !address->host[0];
    const bool found = (prefers_ipv6 && guess_by_route(address, far_ipv6)) ||
                       guess_by_route(address, far_ipv4) ||
                       (allows_ipv6 && guess_by_route(address, far_ipv6)) ||
                       (prefers_ipv6 && guess_by_interface(address, AF_INET6)) ||
                       guess_by_interface(address, AF_INET) ||
                       (allows_ipv6 && guess_by_interface(address, AF_INET6));
    if (!found)
        strcpy(address->host, "127.0.0.1");
}

static void on_connection(uv_stream_t *stream, int status);

static void on_handle_closed(uv_handle_t *handle)
{
    peer__release(handle->data);
}

static uint16_t port_of(const struct sockaddr_storage *address)
{
    return ntohs(address->ss_family == AF_INET6
                     ? ((const struct sockaddr_in6 *)(const void *)address)->sin6_port
                     : ((const struct sockaddr_in *)(const void *)address)->sin_port);
}

static bool is_bound_to(int file, const struct addrinfo *address)
{
    struct sockaddr_storage bound;
    socklen_t size = sizeof bound;
    return getsockname(file, (struct sockaddr *)&bound, &size) == 0 &&
           size == address->ai_addrlen && memcmp(&bound, address->ai_addr, size) == 0;
}

static void on_listener_closed(uv_handle_t *handle)
{
    peer__release(handle->data);
    free(handle);
}

static void close_listener(uv_tcp_t *listener)
{
    if (listener)
        uv_close((uv_handle_t *)listener, on_listener_closed);
}

int peers_set_listener(struct peers *peers, int file)
{
    struct peer_address bound;
    uv_tcp_t *listener = malloc(sizeof *listener);
    if (!listener) {
        close(file);
        return -ENOMEM;
    }
    uv_tcp_init(peers->loop, listener);
    listener->data = peers;
    peers->alive++;
    int error = uv_tcp_open(listener, file);
    if (error)
        close(file);
    else
        error = uv_listen((uv_stream_t *)listener, PEERS_BACKLOG, on_connection);
    if (error) {
        close_listener(listener);
        return error;
    }
    close_listener(peers->listener);
    peers->listener = listener;
    if (listener_address(file, &bound))
        peers->port = bound.port;
    /* Forget any connection that was waiting to be accepted, since it belonged to the old
     * socket. */
    peers->is_postponed = false;
    if (peers->hung_up_state == PEER__HUNG_UP_AWAITED)
        peers->hung_up_state = PEER__HUNG_UP_CLOSING;
    return 0;
}

static int copy_of(int file)
{
    const int copy = fcntl(file, F_DUPFD_CLOEXEC, 0);
    return copy < 0 ? -errno : copy;
}

/* Returns a socket that listens on one of `addresses`, or a negative errno. If `inherited`, the
 * previous worker's socket, is already bound to the first address, it is duplicated instead of
 * creating a new socket. */
static int bind_listener(const struct addrinfo *addresses, int inherited)
{
    if (inherited > 0 && is_bound_to(inherited, addresses))
        return copy_of(inherited);
    /* Shut the inherited socket down, because its address may overlap the new one, and close(2)
     * would not free the port while another process has the socket. */
    if (inherited > 0)
        shutdown(inherited, SHUT_RDWR);
    return listener_at(addresses, PEERS_BACKLOG);
}

/* Whether to reuse the previous worker's listening socket without resolving the host name. A live
 * restart must not wait for the resolver, because leases run out meanwhile. If the name's address
 * has changed, name_watch.c replaces the socket later. A wildcard socket does not qualify, since it
 * occupies the port on all addresses, so no replacement could be bound. */
static bool inherits_without_lookup(const struct peers_options *options)
{
    struct peer_address bound;
    return peer_address_is_name(&options->listen) && options->inherited_listener > 0 &&
           listener_address(options->inherited_listener, &bound) &&
           bound.port == options->listen.port && !peer_address_is_any(&bound);
}

int peer__accept_open(struct peers *peers, const struct peers_options *options, char *message,
                      size_t size)
{
    const struct peer_address *address = &options->listen;
    const struct addrinfo hints = {.ai_family = AF_UNSPEC,
                                   .ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_PASSIVE | AI_NUMERICSERV};
    uv_getaddrinfo_t request;
    char text[PEER_ADDRESS_BYTES];
    char port[8];
    int file;

    uv_timer_init(peers->loop, &peers->unidentified_timer);
    uv_timer_init(peers->loop, &peers->accept_timer);
    peers->unidentified_timer.data = peers;
    peers->accept_timer.data = peers;
    peers->alive += 2;
    if (peers->only_dials)
        return 0;

    peer_address_format(address, text);
    snprintf(port, sizeof port, "%u", (unsigned)address->port);
    if (inherits_without_lookup(options)) {
        file = copy_of(options->inherited_listener);
    } else {
        const int unknown =
            uv_getaddrinfo(peers->loop, &request, NULL, address->host, port, &hints);
        if (unknown)
            return describe_error(message, size, -EADDRNOTAVAIL, "%s cannot be resolved: %s", text,
                                  uv_strerror(unknown));
        file = bind_listener(request.addrinfo, options->inherited_listener);
        uv_freeaddrinfo(request.addrinfo);
    }
    const int error = file < 0 ? file : peers_set_listener(peers, file);
    if (error)
        snprintf(message, size, "cannot listen on %s: %s", text, uv_strerror(error));
    return error;
}

void peer__accept_close(struct peers *peers)
{
    close_listener(peers->listener);
    peers->listener = NULL;
    uv_close((uv_handle_t *)&peers->unidentified_timer, on_handle_closed);
    uv_close((uv_handle_t *)&peers->accept_timer, on_handle_closed);
    while (peers->unidentified)
        peer__connection_close(peers->unidentified);
    for (size_t i = 0; i < peers->peers_count; i++)
        if (peers->peers[i]->in)
            peer__connection_close(peers->peers[i]->in);
}

/* Unidentified connections */

static void on_unidentified_timer(uv_timer_t *timer);

/* Arms the timer for the timeout of the oldest unidentified connection. */
static void set_timer(struct peers *peers)
{
    if (!peers->unidentified) {
        uv_timer_stop(&peers->unidentified_timer);
        return;
    }
    const uint64_t age = uv_now(peers->loop) - peers->unidentified->accepted_ms;
    const uint64_t timeout_ms = peer__greeting_limit_ms(peers);
    uv_timer_start(&peers->unidentified_timer, on_unidentified_timer,
                   age < timeout_ms ? timeout_ms - age : 0, 0);
}

static void on_unidentified_timer(uv_timer_t *timer)
{
    struct peers *peers = timer->data;
    const uint64_t now = uv_now(peers->loop);
    while (peers->unidentified &&
           now - peers->unidentified->accepted_ms >= peer__greeting_limit_ms(peers)) {
        peers->counts.silent++;
        peer__report_unidentified(peers->unidentified,
                                  "is refused: it did not identify itself in time");
        peer__connection_close(peers->unidentified);
    }
    set_timer(peers);
}

static void unidentified_add(struct peer__connection *connection)
{
    struct peers *peers = connection->peers;
    struct peer__connection **place = &peers->unidentified;
    while (*place)
        place = &(*place)->next;
    *place = connection;
    peers->unidentified_count++;
    connection->accepted_ms = uv_now(peers->loop);
    if (!uv_is_active((const uv_handle_t *)&peers->unidentified_timer))
        set_timer(peers);
}

/* Closes one unidentified connection if there are too many. The oldest connection is chosen if it
 * has been open for peer__timeout_ms() or longer. Otherwise the oldest connection from the same
 * address as `newest` is preferred, so an address that floods this node displaces its own
 * connections first. */
static void limit_unidentified(const struct peer__connection *newest)
{
    struct peers *peers = newest->peers;
    struct peer__connection *oldest = peers->unidentified;
    if (peers->unidentified_count <= LIMIT_PEER_UNIDENTIFIED)
        return;
    const bool is_slow = newest->accepted_ms - oldest->accepted_ms >= peer__timeout_ms(peers);
    while (!is_slow && strcmp(oldest->address, newest->address) != 0)
        oldest = oldest->next;
    peers->counts.crowded++;
    if (oldest == newest)
        oldest = peers->unidentified;
    peer__report_unidentified(oldest,
                              "is refused: too many connections have not identified themselves");
    peer__connection_close(oldest);
}

static bool is_source(const struct peer__source *source, const struct peer__connection *connection)
{
    return source->is_privileged == connection->is_privileged &&
           strcmp(source->address, connection->address) == 0;
}

/* Counts a new connection against the rate limit of its source address. Returns true if the limit
 * is exceeded. If the address is not in `peers->sources` yet, it replaces the oldest entry
 * there. */
static bool count_connection(struct peers *peers, const struct peer__connection *connection)
{
    const uint64_t now_ms = uv_now(peers->loop);
    struct peer__source *source = &peers->sources[0];
    for (size_t i = 0; i < PEER__SOURCES; i++) {
        struct peer__source *other = &peers->sources[i];
        if (is_source(other, connection)) {
            source = other;
            break;
        }
        if (other->since_ms < source->since_ms)
            source = other;
    }
    if (!is_source(source, connection) || now_ms - source->since_ms >= 1000) {
        strcpy(source->address, connection->address);
        source->is_privileged = connection->is_privileged;
        source->since_ms = now_ms;
        source->count = 0;
    }
    if (source->count == CONNECTIONS_PER_S)
        return true;
    source->count++;
    return false;
}

/* Undoes count_connection() for an authenticated learner, so that the connection does not count
 * against the rate limit of its source address. Any number of learners may share one NAT address,
 * and all of them connect when a voter starts. */
static void refund_connection(struct peer *learner, const struct peer__connection *connection)
{
    struct peers *peers = learner->peers;
    const uint64_t now_ms = uv_now(peers->loop);
    if (now_ms - learner->refunds_since_ms >= 1000) {
        learner->refunds_since_ms = now_ms;
        learner->refunds = 0;
    }
    if (++learner->refunds > REFUNDS_PER_S)
        return;
    for (size_t i = 0; i < PEER__SOURCES; i++)
        if (is_source(&peers->sources[i], connection) && peers->sources[i].count)
            peers->sources[i].count--;
}

static void accept_failed(struct peers *peers, int error)
{
    report_limited(&peers->accept_limit, REPORT_WARNING, "a node cannot connect to this one: %s",
                   uv_strerror(error));
}

static void on_hung_up(uv_handle_t *handle)
{
    struct peers *peers = handle->data;
    const bool is_awaited = peers->hung_up_state == PEER__HUNG_UP_AWAITED && !peers->closed;
    peers->hung_up_state = PEER__HUNG_UP_FREE;
    if (is_awaited)
        on_connection((uv_stream_t *)peers->listener, 0);
    peer__release(peers);
}

/* Accepts a connection only to close it, because libuv reports no further connection until this one
 * is accepted. */
static void hang_up(struct peers *peers)
{
    if (peers->hung_up_state != PEER__HUNG_UP_FREE) {
        peers->hung_up_state = PEER__HUNG_UP_AWAITED;
        return;
    }
    peers->hung_up_state = PEER__HUNG_UP_CLOSING;
    peers->alive++;
    uv_tcp_init(peers->loop, &peers->hung_up);
    peers->hung_up.data = peers;
    uv_accept((uv_stream_t *)peers->listener, (uv_stream_t *)&peers->hung_up);
    uv_close((uv_handle_t *)&peers->hung_up, on_hung_up);
}

/* Records the connection's source address, and whether its source port is privileged. Call this
 * right after accepting, since the address cannot be read once the other side has disconnected. */
static void note_address(struct peer__connection *connection)
{
    struct sockaddr_storage from;
    int size = sizeof from;
    strcpy(connection->address, "an unknown address");
    if (uv_tcp_getpeername(&connection->tcp, (struct sockaddr *)&from, &size) != 0)
        return;
    connection->is_privileged = port_of(&from) < IPPORT_RESERVED;
    getnameinfo((struct sockaddr *)&from, (socklen_t)size, connection->address,
                sizeof connection->address, NULL, 0, NI_NUMERICHOST);
}

static void on_next_turn(uv_timer_t *timer)
{
    struct peers *peers = timer->data;
    const bool is_postponed = peers->is_postponed;
    peers->accepts = 0;
    peers->is_postponed = false;
    if (is_postponed)
        on_connection((uv_stream_t *)peers->listener, 0);
}

/* Limits the number of connections accepted per event loop iteration. Returns true if the new
 * connection must wait for the next iteration. Leaving it unaccepted makes libuv turn to other
 * work. Without this limit, libuv would do nothing but accept for as long as connections keep
 * arriving. */
static bool postpone(struct peers *peers)
{
    if (!peers->accepts)
        uv_timer_start(&peers->accept_timer, on_next_turn, 0, 0);
    peers->is_postponed = peers->accepts == ACCEPTS_PER_TURN;
    peers->accepts += !peers->is_postponed;
    return peers->is_postponed;
}

static void on_lost(struct peer__connection *connection, const char *why)
{
    (void)why;
    peer__connection_close(connection);
}

static void on_hello(struct peer__connection *connection, struct span payload);
static void on_handshake_failed(struct peer__connection *connection, const char *why);

static void on_connection(uv_stream_t *stream, int status)
{
    static const struct peer__connection_handler handler = {
        .greeting = on_hello, .handshake_failed = on_handshake_failed, .lost = on_lost};
    struct peers *peers = stream->data;
    if (status) {
        accept_failed(peers, status);
        return;
    }
    if (postpone(peers))
        return;
    struct peer__connection *connection =
        peer__connection_new(peers, NULL, AF_UNSPEC, &handler, &status);
    if (!connection) {
        accept_failed(peers, status);
        hang_up(peers);
        return;
    }
    unidentified_add(connection);
    peers->counts.accepted++;
    status = uv_accept(stream, (uv_stream_t *)&connection->tcp);
    if (!status)
        note_address(connection);
    if (count_connection(peers, connection)) {
        peers->counts.crowded++;
        peer__report_unidentified(connection, "is refused: that address connects too often");
        peer__connection_close(connection);
        return;
    }
    limit_unidentified(connection);
    if (!status)
        status = uv_tcp_nodelay(&connection->tcp, 1);
    if (!status)
        status = peer__connection_read(connection);
    if (status) {
        accept_failed(peers, status);
        peer__connection_close(connection);
    }
}

/* Checking the hello */

static void send_answer(struct peer__connection *connection, const struct peer_answer *answer)
{
    char buffer[LIMIT_PEER_HELLO_BYTES];
    const size_t len = peer_encode_answer(answer, buffer);
    if (!peer__put_frame(connection, (struct span){buffer, len}))
        peer__connection_close(connection);
    else
        peer__flush(connection);
}

/* Sends the answer and then closes the connection. Until then it still counts as unidentified, and
 * its timeout applies. */
static void answer_and_end(struct peer__connection *connection, const struct peer_answer *answer)
{
    connection->ends_when_sent = true;
    send_answer(connection, answer);
}

static void refuse_unknown(struct peer__connection *connection, const struct peer_answer *refusal)
{
    struct peers *peers = connection->peers;
    peers->counts.refusals++;
    peer__report_unidentified(connection, "is refused: %s", refusal->reason);
    answer_and_end(connection, refusal);
}

/* Logs a failed TLS handshake, and closes the connection. The output is flushed first, because
 * OpenSSL may have an alert to send. */
static void on_handshake_failed(struct peer__connection *connection, const char *why)
{
    connection->peers->counts.refusals++;
    peer__report_unidentified(connection, "is refused: it %s", why);
    peer__flush(connection);
    peer__connection_close(connection);
}

static void send_to_learner(struct peer__connection *connection)
{
    struct peers *peers = connection->peers;
    struct peer *peer = connection->peer;
    const int error = peer__connection_set_timeout(connection);
    if (error) {
        peer__lost(connection, uv_strerror(error));
        return;
    }
    refund_connection(peer, connection);
    peer->out = connection;
    peer__set_state(peer, PEER__CONNECTED);
    peer->counts.connects++;
    peers->in_turn = true;
    peers->handler->connected(peers->context, peer->id);
}

/* Accepts a peer's hello, and sends the answer. `connection` replaces the peer's previous incoming
 * connection, even if the previous connection still seems to be open. */
static void welcome(struct peer__connection *connection, struct peer *peer,
                    struct peer_answer *welcome)
{
    if (peer->in)
        peer__connection_close(peer->in);
    peer__unidentified_remove(connection);
    connection->peer = peer;
    connection->frame_bytes_max =
        peer->learner ? LIMIT_LEARNER_FRAME_BYTES : LIMIT_PEER_FRAME_BYTES;
    peer->in = connection;
    peer->heard_ms = clock_ms();
    peer->counts.accepts++;
    welcome->welcome.from = peer->peers->id;
    send_answer(connection, welcome);
    if (peer->learner && !connection->closing)
        send_to_learner(connection);
}

static void take_known(struct peer__connection *connection, struct peer *peer,
                       const struct peer_hello *hello)
{
    struct peers *peers = connection->peers;
    struct peer_answer answer = {.refusal = PEER_WELCOME};
    peers->handler->hello(peers->context, connection->address, hello, &answer);
    if (connection->closing)
        return;
    if (answer.refusal == PEER_WELCOME) {
        welcome(connection, peer, &answer);
    } else {
        peer->counts.accept_refusals++;
        answer_and_end(connection, &answer);
    }
}

/* Passes a hello from an unknown node to the unknown_peer() callback. If the callback adds the node
 * to the peers, returns the new peer. Otherwise answers the hello and returns NULL. */
static struct peer *take_unknown_peer(struct peer__connection *connection,
                                      const struct peer_hello *hello)
{
    struct peers *peers = connection->peers;
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    snprintf(answer.reason, sizeof answer.reason, "node %llu knows of no other node %llu",
             (unsigned long long)peers->id, (unsigned long long)hello->from);
    /* A hello that claims this node's own id is always refused. */
    if (peers->handler->unknown_peer && hello->from != peers->id)
        peers->handler->unknown_peer(peers->context, connection->address, hello, &answer);
    struct peer *peer = peer__find(peers, hello->from);
    if (connection->closing || peer)
        return connection->closing ? NULL : peer;
    answer.welcome.from = peers->id;
    if (answer.refusal == PEER_WELCOME || answer.refusal == PEER_REFUSED_YET ||
        answer.refusal == PEER_REFUSED_UNREACHED)
        answer_and_end(connection, &answer);
    else
        refuse_unknown(connection, &answer);
    return NULL;
}

/* Answers a learner's query for the list of voters, which is a hello addressed to PEER_ANYONE. This
 * connection is then closed, and does not replace the learner's regular connection. */
static void take_question(struct peer__connection *connection, const struct peer_hello *hello)
{
    struct peers *peers = connection->peers;
    struct peer *peer = peer__find(peers, hello->from);
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    if (peer)
        refund_connection(peer, connection);
    if (peers->handler->unknown_peer)
        peers->handler->unknown_peer(peers->context, connection->address, hello, &answer);
    answer.welcome.from = peers->id;
    if (!connection->closing)
        answer_and_end(connection, &answer);
}

/* Checks a hello against the identity that the TLS handshake has authenticated, and fills in the
 * hello's fields that come from the handshake. Returns NULL, or an error message if the hello and
 * the handshake disagree. */
static const char *take_proof(const struct peer__connection *connection, struct peer_hello *hello)
{
    const struct peer *known = peer__find(connection->peers, hello->from);
    const uint64_t learner = peer__tls_learner(connection->tls);
    const bool is_invited = peer__tls_is_invited(connection->tls);
    if (is_invited != (hello->from == PEER_JOINING))
        return "a join token can only be used to join, and a key only by members";
    if (learner && learner != hello->from)
        return "a learner claims to be another member";
    if (known && known->learner != (learner != 0))
        return "its key does not match its role";
    hello->credential = peer__tls_credential(connection->tls);
    hello->learner = learner != 0;
    if (is_invited)
        hello->identity = join_token_identity(hello->secret);
    return NULL;
}

/* Refuses a node that does not know the cluster's format, or expects an earlier member at this
 * address. If that node was removed, it is told so instead, because it may have no other way to
 * find out. */
static void refuse_outright(struct peer__connection *connection, const struct peer_answer *refusal)
{
    struct peers *peers = connection->peers;
    const struct peer_hello hello = {.from = peer__tls_from(connection->tls), .to = peers->id};
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    if (peers->handler->unknown_peer && hello.from && hello.from != PEER_JOINING &&
        !peer__find(peers, hello.from))
        peers->handler->unknown_peer(peers->context, connection->address, &hello, &answer);
    refuse_unknown(connection, answer.refusal == PEER_REFUSED_REMOVED ? &answer : refusal);
}

static void on_hello(struct peer__connection *connection, struct span payload)
{
    struct peers *peers = connection->peers;
    const unsigned long long own = peers->id;
    struct peer_carried carried;
    struct peer_hello hello;
    struct peer_answer refusal = {.refusal = PEER_REFUSED_VERSION};
    uint32_t latest = 0;

    switch (peer_decode_hello(payload, peers->format, &carried, &hello, &latest)) {
    case PEER_NO_HELLO:
        peer__fault(connection, "it does not begin with a hello");
        return;
    case PEER_OTHER_FORMAT:
        snprintf(refusal.reason, sizeof refusal.reason,
                 "its lockfsd is too %s for node %llu: it knows format %u, and the cluster uses "
                 "format %u%s",
                 latest < peers->format ? "old" : "new", own, (unsigned)latest,
                 (unsigned)peers->format, latest < format_oldest ? ". " FORMAT_HOW_TO_MOVE : "");
        refuse_outright(connection, &refusal);
        return;
    case PEER_DECODED:
        break;
    }
    const char *fault = take_proof(connection, &hello);
    if (fault) {
        peer__fault(connection, fault);
        return;
    }
    if (hello.learner && hello.to == PEER_ANYONE) {
        take_question(connection, &hello);
        return;
    }
    if (hello.from != PEER_JOINING && hello.to != peers->id) {
        refusal.refusal = PEER_REFUSED_NOT_ME;
        snprintf(refusal.reason, sizeof refusal.reason, "this is node %llu, not node %llu", own,
                 (unsigned long long)hello.to);
        refuse_outright(connection, &refusal);
        return;
    }
    struct peer *peer = peer__find(peers, hello.from);
    if (peer || (peer = take_unknown_peer(connection, &hello)))
        take_known(connection, peer, &hello);
}
