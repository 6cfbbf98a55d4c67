/*
 * Outgoing connections. This node sends on them, and a learner also receives on them. The file
 * covers retry timing, name resolution, and the hello with which this node identifies itself.
 */
#include <assert.h>
#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>

#include "fs/base/memory.h"
#include "peer_internal.h"

/* The first retry delay of a joining node that waits to be admitted. Each further delay is longer
 * by this much. */
enum { JOIN_PAUSE_MS = 20 };

static void on_timer(uv_timer_t *timer);
static void dial(struct peer *peer);
static void next_address(struct peer *peer, const char *why);
static void drop_addresses(struct peer *peer);

int peer__dial_open(struct peer *peer)
{
    int error = uv_timer_init(peer->peers->loop, &peer->timer);
    if (error)
        return error;
    peer->timer.data = peer;
    peer->resolve.data = peer;
    peer->peers->alive++;
    peer__set_state(peer, peer->learner ? PEER__IDLE : PEER__WAITING);
    return peer->learner ? 0 : uv_timer_start(&peer->timer, on_timer, 0, 0);
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct peer *peer = handle->data;
    peer->timer_is_closed = true;
    peer__release(peer->peers);
}

bool peer__dial_close(struct peer *peer)
{
    const bool resolves =
        peer->state == PEER__RESOLVING && uv_cancel((uv_req_t *)&peer->resolve) != 0;
    if (peer->out)
        peer__connection_close(peer->out);
    drop_addresses(peer);
    if (peer->state)
        uv_close((uv_handle_t *)&peer->timer, on_timer_closed);
    return resolves;
}

/* When to dial */

static uint64_t random_between(struct peers *peers, uint64_t low, uint64_t high)
{
    assert(low <= high);
    peers->random++;
    return low + hash_number(peers->random) % (high - low + 1);
}

static void become_idle(struct peer *peer)
{
    if (peer->out)
        peer__connection_close(peer->out);
    drop_addresses(peer);
    uv_timer_stop(&peer->timer);
    peer__set_state(peer, PEER__IDLE);
}

static void wait_ms(struct peer *peer, uint64_t ms)
{
    become_idle(peer);
    peer__set_state(peer, PEER__WAITING);
    uv_timer_start(&peer->timer, on_timer, ms, 0);
}

/* Returns the pause before the next attempt. The first retry is almost immediate. Later attempts
 * begin at most an election timeout apart, however long a partition lasts, because leases run out
 * meanwhile. The pause is random, so that nodes do not all dial at once. */
static uint64_t pause_ms(struct peer *peer)
{
    struct peers *peers = peer->peers;
    if (peer->failures == 1)
        return random_between(peers, 0, peers->heartbeat_ms / 4);
    const uint64_t apart_ms = random_between(peers, peers->election_ms / 2, peers->election_ms);
    const uint64_t passed_ms = uv_now(peers->loop) - peer->dialled_ms;
    return passed_ms < apart_ms ? apart_ms - passed_ms : 0;
}

/* Handles the failure of an outgoing connection. If it was still being set up, tries the peer's
 * next address. Otherwise logs the loss and schedules a reconnect. */
static void on_lost(struct peer__connection *connection, const char *why)
{
    struct peer *peer = connection->peer;
    struct peers *peers = peer->peers;
    if (peer->state != PEER__CONNECTED) {
        peer->was_hung_up = peer->state == PEER__GREETING;
        next_address(peer, why);
        return;
    }
    peer->reported_away = true;
    report_limited(&peer->lost_limit, REPORT_WARNING, "the connection to %s is lost: %s",
                   peer->name, why);
    /* Reset the failure count only if the connection has lasted a while. Otherwise two daemons with
     * the same id would displace each other in a tight loop. */
    if (uv_now(peers->loop) - peer->connected_ms >= LIMIT_PEER_STEADY_MS)
        peer->failures = 0;
    peer->failures++;
    wait_ms(peer, pause_ms(peer));
}

/* Reports that the peer could not be reached at any of its addresses, and schedules another
 * attempt. A learner's query to any member (PEER_ANYONE) is not retried. */
static void cannot_reach(struct peer *peer, const char *why)
{
    const struct peers_handler *handler = peer->peers->handler;
    if (handler->unreachable)
        handler->unreachable(peer->peers->context, why);
    if (peer->id == PEER_ANYONE) {
        become_idle(peer);
        return;
    }
    if (!handler->unreachable && !peer->reported_unreachable) {
        peer->reported_unreachable = peer->reported_away = true;
        report_limited(&peer->lost_limit, REPORT_WARNING, "%s cannot be reached: %s; still trying",
                       peer->name, why);
    }
    peer->failures++;
    wait_ms(peer, pause_ms(peer));
}

static void wait_after_refusal(struct peer *peer)
{
    peer->counts.refusals++;
    if (peer->id == PEER_ANYONE)
        become_idle(peer);
    else
        wait_ms(peer,
                random_between(peer->peers, LIMIT_PEER_REFUSED_MS, LIMIT_PEER_REFUSED_MS * 5 / 4));
}

/* If the peer has refused this node as "too new", appends upgrade advice to `answer->reason`. The
 * peer runs an older release, and cannot give that advice itself. */
static void add_advice(struct peer_answer *answer)
{
    const size_t len = strlen(answer->reason);
    if (answer->refusal == PEER_REFUSED_VERSION && strstr(answer->reason, "too new"))
        snprintf(answer->reason + len, sizeof answer->reason - len, ". " FORMAT_HOW_TO_MOVE);
}

static void take_refusal(struct peer *peer, enum peer_refusal refusal, const char *reason)
{
    struct peers *peers = peer->peers;
    if (peer_handshake_has_failed(refusal) &&
        ++peer->keys_refused < peer__tls_choices(peers->tls)) {
        wait_ms(peer, 0);
        return;
    }
    peer->keys_refused = 0;
    wait_after_refusal(peer);
    if ((refusal == PEER_REFUSED_YET || refusal == PEER_REFUSED_UNREACHED) &&
        peer->counts.refusals * JOIN_PAUSE_MS < LIMIT_PEER_REFUSED_MS)
        wait_ms(peer, peer->counts.refusals * JOIN_PAUSE_MS);
    peers->handler->refused(peers->context, peer->id, refusal, reason);
}

static void on_handshake_failed(struct peer__connection *connection, const char *why)
{
    take_refusal(connection->peer, peer__tls_refusal(connection->tls), why);
}

void peer__redial(struct peer *peer)
{
    if (peer->state == PEER__RESOLVING || peer->state == PEER__IDLE || peer->learner)
        return;
    peer->failures = 0;
    wait_ms(peer, 0);
}

void peer__dial_stop(struct peer *peer)
{
    if (peer->state != PEER__RESOLVING)
        become_idle(peer);
}

void peer__redial_for_hello(struct peer *peer)
{
    /* There is no need to redial while TCP is still connecting. The hello has not been built yet,
     * so it will be up to date. */
    if (peer->state != PEER__CONNECTING)
        peer__redial(peer);
}

static bool is_established(const struct peer__connection *connection)
{
    struct sockaddr_storage address;
    int size = sizeof address;
    return uv_tcp_getpeername(&connection->tcp, (struct sockaddr *)&address, &size) == 0;
}

/* Doubles the time allowed for the peer to answer the next hello, up to a limit. A handshake takes
 * several event loop iterations on both nodes, so with a fixed timeout an overloaded node would
 * start one handshake after another and never complete any. */
static void double_answer_timeout(struct peer *peer)
{
    const uint32_t first_ms = peer__timeout_ms(peer->peers);
    const uint32_t doubled_ms = 2 * (first_ms + peer->extra_wait_ms);
    peer->extra_wait_ms = MIN(doubled_ms, peer__greeting_limit_ms(peer->peers)) - first_ms;
}

static void on_timer(uv_timer_t *timer)
{
    struct peer *peer = timer->data;
    char why[96];
    if (peer->state == PEER__WAITING) {
        dial(peer);
        return;
    }
    assert(peer->state == PEER__CONNECTING || peer->state == PEER__GREETING);
    /* Ignore the timeout if the connect has in fact succeeded. libuv runs timers before I/O
     * callbacks, so after a slow iteration on_connected() may simply not have run yet. */
    if (peer->state == PEER__CONNECTING && is_established(peer->out))
        return;
    /* The hello went unanswered, so allow more time for the next attempt. The exception is a
     * learner's query to any member (PEER_ANYONE), whose next attempt goes to a different
     * address. */
    if (peer->state == PEER__GREETING && peer->id != PEER_ANYONE)
        double_answer_timeout(peer);
    snprintf(why, sizeof why, "no answer within %" PRIu64 " ms%s",
             uv_now(peer->peers->loop) - peer->dialled_ms,
             peer->id == PEER_JOINING ? "" : ", a limit that follows from --election-ms");
    next_address(peer, why);
}

/* Resolving the peer's host name and connecting */

static void on_resolved(uv_getaddrinfo_t *request, int status, struct addrinfo *addresses)
{
    struct peer *peer = request->data;
    struct peers *peers = peer->peers;
    peer->resolves = false;
    if (peers->closed || peer->removed) {
        uv_freeaddrinfo(addresses);
        peer__set_state(peer, PEER__IDLE);
    } else if (status) {
        cannot_reach(peer, uv_strerror(status));
    } else {
        peer->addresses = addresses;
        peer->next_address = addresses;
        next_address(peer, "it has no address");
    }
    peer__release(peers);
}

/* Starts an attempt to connect to the peer. The host name is resolved anew for each attempt, since
 * its address may have changed. The lookup has no timeout other than the resolver's own. */
static void dial(struct peer *peer)
{
    struct peers *peers = peer->peers;
    struct addrinfo hints = {.ai_family = AF_UNSPEC,
                             .ai_socktype = SOCK_STREAM,
                             .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    char port[8];

    assert(!peer->out && !peer->addresses);
    peer->dialled_ms = uv_now(peers->loop);
    snprintf(port, sizeof port, "%u", (unsigned)peer->address.port);
    if (getaddrinfo(peer->address.host, port, &hints, &peer->addresses) == 0) {
        peer->next_address = peer->addresses;
        next_address(peer, "it has no address");
        return;
    }
    peer->addresses = NULL;
    hints.ai_flags = AI_NUMERICSERV;
    peer__set_state(peer, PEER__RESOLVING);
    int error =
        uv_getaddrinfo(peers->loop, &peer->resolve, on_resolved, peer->address.host, port, &hints);
    if (error)
        cannot_reach(peer, uv_strerror(error));
    else
        peers->alive++;
}

static void drop_addresses(struct peer *peer)
{
    uv_freeaddrinfo(peer->addresses);
    peer->addresses = NULL;
    peer->next_address = NULL;
}

static int connect_to(struct peer *peer, const struct addrinfo *address);

/* Tries to connect to the peer's next address. If none is left, reports the peer as unreachable.
 * `why` says why the previous address failed. */
static void next_address(struct peer *peer, const char *why)
{
    if (peer->out)
        peer__connection_close(peer->out);
    while (peer->next_address) {
        const struct addrinfo *address = peer->next_address;
        peer->next_address = address->ai_next;
        int error = connect_to(peer, address);
        if (!error)
            return;
        why = uv_strerror(error);
        if (peer->out)
            peer__connection_close(peer->out);
    }
    cannot_reach(peer, why);
}

/* Tries to bind the socket to a privileged source port; on failure an ordinary port is used. The
 * peer limits the rate of connections from each address, and any user of this machine could exhaust
 * that limit. Connections from privileged ports are counted separately, so they still get
 * through. */
static void bind_privileged(struct peers *peers, int file, int family)
{
    enum { PORT_FIRST = 914, PORT_LAST = 952 }; /* no known service uses these ports */
    const uint16_t port = htons((uint16_t)random_between(peers, PORT_FIRST, PORT_LAST));
    const struct sockaddr_in ipv4 = {.sin_family = AF_INET, .sin_port = port};
    const struct sockaddr_in6 ipv6 = {.sin6_family = AF_INET6, .sin6_port = port};
    setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (family == AF_INET)
        (void)bind(file, (const struct sockaddr *)&ipv4, sizeof ipv4);
    else
        (void)bind(file, (const struct sockaddr *)&ipv6, sizeof ipv6);
}

static int set_options(struct peer *peer, int family)
{
    const uv_tcp_t *tcp = &peer->out->tcp;
    uv_os_fd_t file;
    int error = uv_fileno((const uv_handle_t *)tcp, &file);
    if (!error)
        error = peer__connection_set_timeout(peer->out);
    if (error)
        return error;
    /* If the peer hung up on the last attempt, perhaps because of its rate limit, use a privileged
     * source port. Do so for one attempt only, because a firewall may drop packets from such
     * ports. */
    if (peer->was_hung_up)
        bind_privileged(peer->peers, file, family);
    peer->was_hung_up = false;
    return uv_tcp_nodelay(&peer->out->tcp, 1);
}

static void on_connected(uv_connect_t *request, int status);
static void on_answer(struct peer__connection *connection, struct span payload);

static int connect_to(struct peer *peer, const struct addrinfo *address)
{
    static const struct peer__connection_handler handler = {
        .greeting = on_answer, .handshake_failed = on_handshake_failed, .lost = on_lost};
    int error = 0;
    struct peer__connection *connection =
        peer__connection_new(peer->peers, peer, address->ai_family, &handler, &error);
    if (!connection)
        return error;
    peer->out = connection;
    peer__tls_choose_key(connection->tls, peer->keys_refused);
    error = set_options(peer, address->ai_family);
    if (!error)
        error =
            uv_tcp_connect(&connection->connect, &connection->tcp, address->ai_addr, on_connected);
    if (error)
        return error;
    peer__set_state(peer, PEER__CONNECTING);
    const uint32_t limit_ms =
        peer->id == PEER_JOINING ? LIMIT_PEER_JOIN_MS : peer->peers->election_ms;
    return uv_timer_start(&peer->timer, on_timer, limit_ms, 0);
}

/* Hello and its answer */

static void send_hello(struct peer *peer)
{
    struct peers *peers = peer->peers;
    struct peer__connection *connection = peer->out;
    struct peer_hello hello = {.from = peers->id, .to = peer->id};
    char buffer[LIMIT_PEER_HELLO_BYTES];

    peer__set_state(peer, PEER__GREETING);
    peers->handler->make_hello(peers->context, &hello);
    if (connection->closing)
        return;
    hello.from = peers->id;
    hello.to = peer->id;
    uv_timer_start(&peer->timer, on_timer, peer__timeout_ms(peers) + peer->extra_wait_ms, 0);
    const size_t len = peer_encode_hello(&hello, buffer);
    if (!peer__put_frame(connection, (struct span){buffer, len}))
        peer__lost(connection, uv_strerror(UV_ENOMEM));
    else
        peer__flush(connection);
}

static void on_connected(uv_connect_t *request, int status)
{
    struct peer__connection *connection = request->data;
    if (connection->closing)
        return;
    if (!status)
        status = peer__connection_read(connection);
    if (status)
        peer__lost(connection, uv_strerror(status));
    else
        send_hello(connection->peer);
}

static void welcomed(struct peer *peer, const struct peer_welcome *welcome)
{
    struct peers *peers = peer->peers;
    struct peer__connection *connection = peer->out;
    const bool accepted = peers->handler->welcomed(peers->context, peer->id, welcome);
    if (connection->closing)
        return;
    if (!accepted) {
        wait_after_refusal(peer);
        return;
    }
    uv_timer_stop(&peer->timer);
    drop_addresses(peer);
    peer__set_state(peer, PEER__CONNECTED);
    peer->keys_refused = 0;
    peer->connected_ms = uv_now(peers->loop);
    if (peers->only_dials) {
        peer->in = connection;
        connection->frame_bytes_max = LIMIT_PEER_FRAME_BYTES;
    }
    if (peer->reported_away)
        report_limited(&peer->reached_limit, REPORT_INFO, "%s is reachable", peer->name);
    peer->reported_unreachable = peer->reported_away = false;
    peer->counts.connects++;
    peers->in_turn = true;
    peers->handler->connected(peers->context, peer->id);
}

static void on_answer(struct peer__connection *connection, struct span payload)
{
    struct peer *peer = connection->peer;
    struct peer_carried carried;
    struct peer_answer answer;

    peer->extra_wait_ms = 0;
    if (peer->state != PEER__GREETING) {
        peer__fault(connection, "it sent an unexpected reply");
    } else if (!peer_decode_answer(payload, &carried, &answer)) {
        peer__fault(connection, "its reply to the hello is invalid");
    } else if (answer.refusal != PEER_WELCOME) {
        add_advice(&answer);
        take_refusal(peer, answer.refusal, answer.reason);
    } else if (peer->id != PEER_JOINING && peer->id != PEER_ANYONE &&
               answer.welcome.from != peer->id) {
        peer__fault(connection, "it is another node");
    } else {
        welcomed(peer, &answer.welcome);
    }
}
