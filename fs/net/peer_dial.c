/*
 * Connections that this node makes, on which it sends. In order: when to connect, how a name
 * becomes a connection, and the hello with its answer.
 */
#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "fs/base/memory.h"
#include "peer_internal.h"

/* The first pause of a node that waits for its record to be committed; each is longer by this. */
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
    peer->state = PEER__WAITING;
    return uv_timer_start(&peer->timer, on_timer, 0, 0);
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct peer *peer = handle->data;
    peer__gone(peer->peers);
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

static void wait_ms(struct peer *peer, uint64_t ms)
{
    if (peer->out)
        peer__connection_close(peer->out);
    drop_addresses(peer);
    peer->state = PEER__WAITING;
    uv_timer_start(&peer->timer, on_timer, ms, 0);
}

/* The first time almost at once; then an attempt begins up to an election timeout after the last
 * one, however long a partition lasts: leases run out until a new connection is there. At random,
 * so that nodes that lost each other do not dial together. */
static uint64_t pause_ms(struct peer *peer)
{
    struct peers *peers = peer->peers;
    if (peer->failures == 1)
        return random_between(peers, 0, peers->heartbeat_ms / 4);
    const uint64_t apart_ms = random_between(peers, peers->election_ms / 2, peers->election_ms);
    const uint64_t passed_ms = uv_now(peers->loop) - peer->dialled_ms;
    return passed_ms < apart_ms ? apart_ms - passed_ms : 0;
}

void peer__dial_lost(struct peer *peer, const char *why)
{
    struct peers *peers = peer->peers;
    if (peer->state != PEER__CONNECTED) {
        peer->was_hung_up = peer->state == PEER__GREETING;
        next_address(peer, why);
        return;
    }
    peer->told_away = true;
    report_limited(&peer->lost_limit, REPORT_WARNING, "the connection to %s is lost: %s",
                   peer->name, why);
    /* Else two daemons that call themselves the same would push each other out without a pause. */
    if (uv_now(peers->loop) - peer->connected_ms >= LIMIT_PEER_STEADY_MS)
        peer->failures = 0;
    peer->failures++;
    wait_ms(peer, pause_ms(peer));
}

/* No address is left. */
static void cannot_reach(struct peer *peer, const char *why)
{
    if (!peer->told_unreachable) {
        peer->told_unreachable = peer->told_away = true;
        report_limited(&peer->lost_limit, REPORT_WARNING,
                       "%s cannot be reached: %s; it is tried again until it can", peer->name, why);
    }
    peer->failures++;
    wait_ms(peer, pause_ms(peer));
}

static void wait_after_refusal(struct peer *peer)
{
    peer->counts.refusals++;
    wait_ms(peer,
            random_between(peer->peers, LIMIT_PEER_REFUSED_MS, LIMIT_PEER_REFUSED_MS * 5 / 4));
}

void peer__dial_refused(struct peer *peer, enum peer_refusal refusal, const char *sentence)
{
    struct peers *peers = peer->peers;
    wait_after_refusal(peer);
    if (refusal == PEER_REFUSED_YET &&
        peer->counts.refusals * JOIN_PAUSE_MS < LIMIT_PEER_REFUSED_MS)
        wait_ms(peer, peer->counts.refusals * JOIN_PAUSE_MS);
    peers->handler->refused(peers->context, peer->id, refusal, sentence);
}

void peer__dial_anew(struct peer *peer)
{
    if (peer->state == PEER__RESOLVING)
        return;
    peer->failures = 0;
    wait_ms(peer, 0);
}

void peer__dial_again(struct peer *peer)
{
    /* Where hello is not said yet, it will be the new one. */
    if (peer->state != PEER__CONNECTING)
        peer__dial_anew(peer);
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
    snprintf(why, sizeof why, "no answer within %" PRIu64 " ms%s",
             uv_now(peer->peers->loop) - peer->dialled_ms,
             peer->id == PEER_JOINING ? "" : ", a limit that follows from --election-ms");
    next_address(peer, why);
}

/* From a name to a connection */

static void on_resolved(uv_getaddrinfo_t *request, int status, struct addrinfo *addresses)
{
    struct peer *peer = request->data;
    struct peers *peers = peer->peers;
    peer->resolves = false;
    if (peers->closed || peer->removed) {
        uv_freeaddrinfo(addresses);
    } else if (status) {
        cannot_reach(peer, uv_strerror(status));
    } else {
        peer->addresses = addresses;
        peer->next_address = addresses;
        next_address(peer, "it has no address");
    }
    peer__gone(peers);
}

/* Anew each time: a name may lead elsewhere by now. The resolver's own time-outs count. */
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
    peer->state = PEER__RESOLVING;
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

/* `why` the last one was no good. */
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

/* A node hangs up on an address that connects too often, which any user of this machine can bring
 * about. It counts the ports that only root can have apart. If none is to be had, another will do.
 */
static void bind_privileged(struct peers *peers, int file, int family)
{
    enum { PORT_FIRST = 914, PORT_LAST = 952 }; /* no service is known by these */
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
    /* After a partition has healed, a new connection is there sooner than the next retransmission
     * on an old one, whose pauses have doubled all the while. */
    const unsigned patience_ms = peer__patience_ms(peer->peers);
    uv_os_fd_t file;
    int error = uv_fileno((const uv_handle_t *)tcp, &file);
    if (error)
        return error;
    if (setsockopt(file, IPPROTO_TCP, TCP_USER_TIMEOUT, &patience_ms, sizeof patience_ms) < 0)
        return uv_translate_sys_error(errno);
    /* For one attempt only, since a firewall may drop what comes from such a port. */
    if (peer->was_hung_up)
        bind_privileged(peer->peers, file, family);
    peer->was_hung_up = false;
    return uv_tcp_nodelay(&peer->out->tcp, 1);
}

static void on_connected(uv_connect_t *request, int status);

static int connect_to(struct peer *peer, const struct addrinfo *address)
{
    int error = 0;
    struct peer__connection *connection =
        peer__connection_new(peer->peers, peer, address->ai_family, &error);
    if (!connection)
        return error;
    peer->out = connection;
    error = set_options(peer, address->ai_family);
    if (!error)
        error =
            uv_tcp_connect(&connection->connect, &connection->tcp, address->ai_addr, on_connected);
    if (error)
        return error;
    peer->state = PEER__CONNECTING;
    const uint32_t limit_ms =
        peer->id == PEER_JOINING ? LIMIT_PEER_JOIN_MS : peer->peers->election_ms;
    return uv_timer_start(&peer->timer, on_timer, limit_ms, 0);
}

/* Hello and its answer */

static void say_hello(struct peer *peer)
{
    struct peers *peers = peer->peers;
    struct peer__connection *connection = peer->out;
    struct peer_hello hello = {.from = peers->id, .to = peer->id};
    char buffer[LIMIT_PEER_HELLO_BYTES];

    peer->state = PEER__GREETING;
    peers->handler->make_hello(peers->context, &hello);
    if (connection->closing)
        return;
    hello.from = peers->id;
    hello.to = peer->id;
    uv_timer_start(&peer->timer, on_timer, peer__patience_ms(peers), 0);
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
        say_hello(connection->peer);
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
    peer->state = PEER__CONNECTED;
    peer->connected_ms = uv_now(peers->loop);
    if (peer->told_away)
        report_limited(&peer->reached_limit, REPORT_INFO, "%s is reached", peer->name);
    peer->told_unreachable = peer->told_away = false;
    peer->counts.connects++;
    peers->in_turn = true;
    peers->handler->connected(peers->context, peer->id);
}

void peer__take_answer(struct peer__connection *connection, struct span payload)
{
    struct peer *peer = connection->peer;
    struct peer_carried carried;
    struct peer_answer answer;

    if (peer->state != PEER__GREETING) {
        peer__fault(connection, "it answers what was not asked");
    } else if (!peer_decode_answer(payload, &carried, &answer)) {
        peer__fault(connection, "the answer to the hello is none");
    } else if (answer.refusal != PEER_WELCOME) {
        peer__dial_refused(peer, answer.refusal, answer.sentence);
    } else if (peer->id != PEER_JOINING && answer.welcome.from != peer->id) {
        peer__fault(connection, "it is another node");
    } else {
        welcomed(peer, &answer.welcome);
    }
}
