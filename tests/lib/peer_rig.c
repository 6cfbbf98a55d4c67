/*
 * A test rig for fs/io/net: endpoints that connect over loopback and record their callbacks, and
 * raw sockets with which tests send arbitrary bytes.
 */
#include "peer_rig.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "fs/io/net/peer_frame.h"
#include "fs/io/net/peer_internal.h"
#include "fs/io/store/disk_format.h"

static uv_loop_t loop;
static bool loop_is_open;
static uv_timer_t tick;
static char frame_buffer[RIG_FRAME_BYTES];

const struct peer_keys rig_common_key = {{{"the key that all nodes have here", 1}}, 1, 0};
const struct peer_keys *rig_key = &rig_common_key;
uint64_t rig_learner;

uint64_t rig_now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void on_tick(uv_timer_t *timer)
{
    (void)timer;
}

uv_loop_t *rig_loop(void)
{
    if (!loop_is_open) {
        uv_loop_init(&loop);
        uv_timer_init(&loop, &tick);
        uv_timer_start(&tick, on_tick, 2, 2);
        loop_is_open = true;
    }
    return &loop;
}

void rig_turn(void)
{
    uv_run(rig_loop(), UV_RUN_ONCE);
}

bool rig_end(void)
{
    uv_close((uv_handle_t *)&tick, NULL);
    uv_run(&loop, UV_RUN_DEFAULT);
    loop_is_open = false;
    return uv_loop_close(&loop) == 0;
}

/* Handlers */

/* Called first in each callback. Closes or reconnects the node if the test has asked for that. */
static void called(struct rig_node *node, enum rig_call call)
{
    if (node->closed)
        node->calls_after_close++;
    if (node->closes_in & call)
        peer_rig_close(node);
    if (node->hello_again_in & call && !node->closed) {
        node->hello_again_in = 0;
        strcat(node->carried, "'");
        peers_reconnect(node->peers);
    }
}

static void make_hello(void *context, struct peer_hello *hello)
{
    struct rig_node *node = context;
    hello->identity = node->id;
    hello->carried = (struct span){node->carried, strlen(node->carried)};
    called(node, RIG_MAKE_HELLO);
}

static void hello(void *context, const char *address, const struct peer_hello *said,
                  struct peer_answer *answer)
{
    (void)address;
    struct rig_node *node = context;
    const uint64_t now_ms = rig_now_ms();
    node->hello_pause_ms = now_ms - node->hello_ms;
    node->hello_ms = now_ms;
    node->hello = *said;
    snprintf(node->heard_carried, sizeof node->heard_carried, "%.*s", (int)said->carried.len,
             said->carried.data);
    node->hellos++;
    answer->refusal = node->refuses;
    snprintf(answer->reason, sizeof answer->reason, "not with node %u", (unsigned)node->id);
    answer->welcome.identity = node->id;
    answer->welcome.carried = (struct span){node->carried, strlen(node->carried)};
    called(node, RIG_HELLO);
}

static bool welcomed(void *context, uint64_t peer, const struct peer_welcome *welcome)
{
    struct rig_node *node = context;
    node->welcomes++;
    node->wrong += welcome->from != peer || welcome->identity != peer;
    snprintf(node->welcome_carried, sizeof node->welcome_carried, "%.*s", (int)welcome->carried.len,
             welcome->carried.data);
    called(node, RIG_WELCOMED);
    return !node->refuses_welcome;
}

static void connected(void *context, uint64_t peer)
{
    struct rig_node *node = context;
    node->connects++;
    if (node->sends_when_connected)
        rig_send(node, peer, 10);
    called(node, RIG_CONNECTED);
}

static void disconnected(void *context, uint64_t peer)
{
    struct rig_node *node = context;
    node->disconnected = peer;
}

static void refused(void *context, uint64_t peer, enum peer_refusal refusal, const char *reason)
{
    struct rig_node *node = context;
    (void)peer;
    node->refusals++;
    node->refusal = refusal;
    snprintf(node->reason, sizeof node->reason, "%s", reason);
    called(node, RIG_REFUSED);
}

static char pattern(uint64_t number, size_t i)
{
    return (char)(number * 31 + i * 7 + (i >> 8));
}

static void message(void *context, uint64_t from, struct span bytes)
{
    static struct codec_peer_message decoded;
    struct rig_node *node = context;
    node->messages++;
    node->message_bytes += bytes.len;
    if (!codec_decode_message(bytes, &decoded) || decoded.message.from != from ||
        decoded.message.to != node->id) {
        node->wrong++;
    } else {
        const uint64_t number = decoded.message.snapshot.index;
        node->gaps += number != node->next[from];
        node->next[from] = number + 1;
        for (size_t i = 0; i < decoded.chunk.len; i++)
            if (decoded.chunk.data[i] != pattern(number, i)) {
                node->wrong++;
                break;
            }
    }
    called(node, RIG_MESSAGE);
}

static void turn_end(void *context)
{
    struct rig_node *node = context;
    node->turn_ends++;
    called(node, RIG_TURN_END);
    if (!node->closed)
        peers_flush(node->peers);
}

/* Counts a hello from an unknown node, and refuses it. */
static void unknown_peer(void *context, const char *address, const struct peer_hello *hello,
                         struct peer_answer *answer)
{
    struct rig_node *node = context;
    (void)address;
    node->hello = *hello;
    if (node->refuses)
        answer->refusal = node->refuses;
    node->unknown_hellos++;
}

static const struct peers_handler handler = {.make_hello = make_hello,
                                             .hello = hello,
                                             .unknown_peer = unknown_peer,
                                             .welcomed = welcomed,
                                             .connected = connected,
                                             .disconnected = disconnected,
                                             .refused = refused,
                                             .message = message,
                                             .turn_end = turn_end};

/* Nodes */

const char *rig_host(void)
{
    static char host[32];
    const unsigned pid = (unsigned)getpid();
    snprintf(host, sizeof host, "127.%u.%u.%u", 1 + (pid >> 16) % 254, (pid >> 8) & 255, pid & 255);
    return host;
}

static struct sockaddr_in address_of(uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    inet_pton(AF_INET, rig_host(), &address.sin_addr);
    return address;
}

static void check(bool ok, const char *what)
{
    if (ok)
        return;
    perror(what);
    abort();
}

/* All ports stay bound until the last is chosen, because the kernel could hand out a freed port
 * again. */
void rig_ports(uint16_t *ports, size_t count)
{
    int files[RIG_PORTS_MAX];
    assert(count <= RIG_PORTS_MAX);
    for (size_t i = 0; i < count; i++) {
        struct sockaddr_in address = address_of(0);
        socklen_t size = sizeof address;
        files[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        check(files[i] >= 0, "socket");
        check(!bind(files[i], (struct sockaddr *)&address, sizeof address), "bind");
        check(!getsockname(files[i], (struct sockaddr *)&address, &size), "getsockname");
        ports[i] = ntohs(address.sin_port);
    }
    for (size_t i = 0; i < count; i++)
        close(files[i]);
}

int rig_open_with(struct rig_node *node, const struct peers_options *options, char *said,
                  size_t size)
{
    struct peers_options with_key = *options;
    with_key.keys = rig_key;
    node->id = options->id;
    return peers_open(rig_loop(), &with_key, &handler, node, said, size, &node->peers);
}

int peer_rig_open(struct rig_node *node, uint64_t id, const uint16_t *ports, size_t count)
{
    struct peer_endpoint peers[RIG_PORTS_MAX];
    struct peers_options options = {.id = id,
                                    .only_dials = id == rig_learner,
                                    .peers = peers,
                                    .election_ms = RIG_ELECTION_MS,
                                    .heartbeat_ms = RIG_HEARTBEAT_MS,
                                    .seed = id};
    char said[512];
    assert(count <= RIG_PORTS_MAX);
    for (size_t i = 0; i < count; i++) {
        struct peer_address *address = &options.listen;
        if (i + 1 != id) {
            peers[options.peers_count].id = i + 1;
            peers[options.peers_count].learner = rig_learner && i + 1 >= rig_learner;
            address = &peers[options.peers_count++].address;
        }
        snprintf(address->host, sizeof address->host, "%s", rig_host());
        address->port = ports[i];
    }
    if (!node->carried[0])
        snprintf(node->carried, sizeof node->carried, "of %u", (unsigned)id);
    int error = rig_open_with(node, &options, said, sizeof said);
    if (error)
        fprintf(stderr, "%s\n", said);
    node->closed = false;
    return error;
}

void peer_rig_close(struct rig_node *node)
{
    if (!node->closed)
        peers_close(node->peers);
    node->closed = true;
}

struct peer_status rig_status(const struct rig_node *node, size_t i)
{
    struct peer_status status;
    check(peers_get_status(node->peers, i, &status), "status");
    return status;
}

struct accept_counts rig_counts(const struct rig_node *node)
{
    struct accept_counts counts;
    peers_get_accept_counts(node->peers, &counts);
    return counts;
}

/* Messages */

size_t rig_frame_message(char *frame, uint64_t from, uint64_t to, uint64_t number, size_t bytes)
{
    struct raft_message out = {.type = RAFT_MESSAGE_SNAPSHOT, .from = from, .to = to, .term = 1};
    char *payload = frame + PEER_FRAME_HEADER_BYTES;
    out.snapshot.index = number;
    out.snapshot.bytes = (uint32_t)bytes;
    size_t len = codec_encode_message(&out, payload);
    for (size_t i = 0; i < bytes; i++)
        payload[len++] = pattern(number, i);
    peer_frame_seal(frame, len);
    return PEER_FRAME_HEADER_BYTES + len;
}

/* Passes the message in three parts, one of them empty, to test that they are joined correctly. */
void rig_send(struct rig_node *node, uint64_t to, size_t bytes)
{
    const char *payload = frame_buffer + PEER_FRAME_HEADER_BYTES;
    const size_t len = rig_frame_message(frame_buffer, node->id, to, node->numbers[to]++, bytes) -
                       PEER_FRAME_HEADER_BYTES;
    const size_t cut = len / 3;
    struct span parts[] = {{payload, cut}, {NULL, 0}, {payload + cut, len - cut}};
    peers_send(node->peers, to, parts, 3);
}

size_t rig_frame_hello(char *frame, uint64_t from, uint64_t to)
{
    struct peer_hello said = {.from = from, .to = to, .identity = from};
    const size_t len = peer_encode_hello(&said, frame + PEER_FRAME_HEADER_BYTES);
    peer_frame_seal(frame, len);
    return PEER_FRAME_HEADER_BYTES + len;
}

size_t rig_frame_answer(char *frame, const struct peer_answer *answer)
{
    const size_t len = peer_encode_answer(answer, frame + PEER_FRAME_HEADER_BYTES);
    peer_frame_seal(frame, len);
    return PEER_FRAME_HEADER_BYTES + len;
}

/* Sockets */

/* The TLS state of a raw socket. Tests just close the socket, and the state is discarded when its
 * descriptor is reused. */
struct encryption {
    struct peer__tls *tls;
    struct peer__buffer out;
};

static struct encryption encryptions[RIG_FILES_MAX];

static int forget(int file)
{
    assert(file < RIG_FILES_MAX);
    if (file < 0)
        return file;
    struct encryption *encryption = &encryptions[file];
    peer__tls_free(encryption->tls);
    free(encryption->out.data);
    *encryption = (struct encryption){.tls = NULL};
    return file;
}

uint32_t rig_other_host(void)
{
    static uint32_t host = 0x7f100000;
    return ++host;
}

int rig_connect(uint16_t port)
{
    return rig_connect_from(rig_other_host(), port);
}

int rig_connect_from(uint32_t host, uint16_t port)
{
    return rig_connect_from_port(host, 0, port);
}

int rig_connect_from_port(uint32_t host, uint16_t from_port, uint16_t port)
{
    struct sockaddr_in address = address_of(port);
    const struct sockaddr_in from = {
        .sin_family = AF_INET, .sin_port = htons(from_port), .sin_addr.s_addr = htonl(host)};
    int file = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    check(file >= 0, "socket");
    check(!setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &(int){from_port != 0}, sizeof(int)),
          "SO_REUSEADDR");
    check(!bind(file, (const struct sockaddr *)&from, sizeof from), "bind");
    check(!connect(file, (struct sockaddr *)&address, sizeof address), "connect");
    check(!setsockopt(file, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)), "TCP_NODELAY");
    return forget(file);
}

int rig_listen(uint16_t port)
{
    const int one = 1;
    struct sockaddr_in address = address_of(port);
    int file = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    check(file >= 0, "socket");
    check(!setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one), "SO_REUSEADDR");
    check(!bind(file, (struct sockaddr *)&address, sizeof address), "bind");
    check(!listen(file, 64), "listen");
    return file;
}

int rig_accept(int listener)
{
    int file = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    check(file >= 0 || errno == EAGAIN, "accept");
    return forget(file);
}

static void write_sealed(int file)
{
    struct peer__buffer *out = &encryptions[file].out;
    rig_write_raw(file, out->data, out->len);
    out->len = 0;
}

/* Returns the TLS context for an id and its keys. Contexts are never freed, since connections may
 * still use them. */
static struct peer__tls_context *context_of(uint64_t id, const struct peer_keys *keys)
{
    static struct {
        uint64_t id;
        const struct peer_keys *keys;
        struct peer__tls_context *context;
    } kept[256];
    size_t at = 0;
    while (kept[at].context && (kept[at].id != id || kept[at].keys != keys)) {
        at++;
        assert(at < sizeof kept / sizeof *kept);
    }
    if (!kept[at].context) {
        kept[at].id = id;
        kept[at].keys = keys;
        kept[at].context = peer__tls_context_new(id, keys, NULL);
    }
    return kept[at].context;
}

void rig_encrypt(int file, uint64_t from, uint64_t to)
{
    struct encryption *encryption = &encryptions[file];
    encryption->tls = peer__tls_new(context_of(from, rig_key), to, &encryption->out);
    check(encryption->tls, "TLS");
    if (to)
        rig_write(file, NULL, 0);
}

void rig_encrypt_invited(int file, const struct join_token *join_token)
{
    static struct peer__tls_context *context;
    static struct join_token copy;
    struct encryption *encryption = &encryptions[file];
    copy = *join_token;
    if (!context)
        context = peer__tls_context_new(PEER_JOINING, NULL, &copy);
    encryption->tls = peer__tls_new(context, PEER_JOINING, &encryption->out);
    check(encryption->tls, "TLS");
    rig_write(file, NULL, 0);
}

struct span rig_seal(int file, const void *bytes, size_t len)
{
    struct encryption *encryption = &encryptions[file];
    size_t taken;
    encryption->out.len = 0;
    peer__tls_put(encryption->tls, (struct span){bytes, len}, &taken);
    check(taken == len, "TLS: the handshake is not complete");
    return (struct span){encryption->out.data, encryption->out.len};
}

static bool is_greeted(int file)
{
    char nothing[1];
    size_t len = 0;
    return rig_read(file, nothing, 0, &len) || peer__tls_is_ready(encryptions[file].tls);
}

void rig_write(int file, const void *bytes, size_t len)
{
    struct encryption *encryption = &encryptions[file];
    size_t taken;
    if (!encryption->tls) {
        rig_write_raw(file, bytes, len);
        return;
    }
    if (len)
        check(rig_until(is_greeted(file)), "TLS handshake");
    peer__tls_put(encryption->tls, (struct span){bytes, len}, &taken);
    write_sealed(file);
}

void rig_write_raw(int file, const void *bytes, size_t len)
{
    const char *next = bytes;
    while (len) {
        ssize_t done = send(file, next, len, MSG_NOSIGNAL);
        if (done < 0 && (errno == EPIPE || errno == ECONNRESET))
            return;
        check(done > 0, "send");
        next += done;
        len -= (size_t)done;
    }
}

/* Decrypts received bytes, and appends them at `*len`. Returns false if the TLS connection has
 * ended. */
static bool decrypt(int file, struct span sealed, char *bytes, size_t size, size_t *len)
{
    struct peer__tls *tls = encryptions[file].tls;
    static char rest[4096];
    size_t done;
    bool fine;
    peer__tls_take(tls, sealed);
    do {
        const bool has_room = *len < size;
        fine = peer__tls_read(tls, has_room ? bytes + *len : rest,
                              has_room ? size - *len : sizeof rest, &done);
        if (has_room)
            *len += done;
    } while (fine && done);
    write_sealed(file);
    return fine;
}

bool rig_read(int file, char *bytes, size_t size, size_t *len)
{
    for (;;) {
        char rest[4096];
        const bool is_plain = !encryptions[file].tls;
        const bool has_room = is_plain && *len < size;
        ssize_t done = recv(file, has_room ? bytes + *len : rest,
                            has_room ? size - *len : sizeof rest, MSG_DONTWAIT);
        if (done < 0 && errno == EAGAIN)
            return false;
        if (done <= 0)
            return true;
        if (has_room)
            *len += (size_t)done;
        else if (!is_plain && !decrypt(file, (struct span){rest, (size_t)done}, bytes, size, len))
            return true;
    }
}
