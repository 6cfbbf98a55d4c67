/*
 * Checks that a joining node's port is reachable. The admitting member connects to it and sends a
 * probe, a line of text with the node's identity.
 */
#include "peer_probe.h"

#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fs/base/limits.h"
#include "fs/io/os/background.h"
#include "fs/membership/peer_address.h"
#include "listener.h"

enum { PAYLOAD_BYTES = 32, BACKLOG = 64 };

struct probe {
    struct peer_address address;
    char payload[PAYLOAD_BYTES];
};

struct peer_probe_listener {
    int socket;
    char payload[PAYLOAD_BYTES];
    bool was_reached;
};

static atomic_int probes;

static void make_payload(uint64_t identity, char ret_payload[PAYLOAD_BYTES])
{
    snprintf(ret_payload, PAYLOAD_BYTES, "lockfs knocks %016" PRIx64 "\n", identity);
}

/* Resolves a host and port into socket addresses. Returns 0, or an error code of getaddrinfo(3). */
static int resolve(const struct peer_address *address, struct addrinfo **ret_found)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    char port[8];
    snprintf(port, sizeof port, "%u", (unsigned)address->port);
    return getaddrinfo(address->host, port, &hints, ret_found);
}

static void send_to(const struct addrinfo *address, const char payload[PAYLOAD_BYTES])
{
    const struct timeval limit = {.tv_sec = LIMIT_PEER_JOIN_MS / 1000};
    const int file = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (file < 0)
        return;
    /* On Linux, the send timeout also applies to connect(2). */
    if (setsockopt(file, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) == 0 &&
        connect(file, address->ai_addr, address->ai_addrlen) == 0)
        send(file, payload, strlen(payload), MSG_NOSIGNAL);
    close(file);
}

static void run_probe(void *argument)
{
    struct probe *probe = argument;
    struct addrinfo *found;
    if (resolve(&probe->address, &found) == 0) {
        for (const struct addrinfo *one = found; one; one = one->ai_next)
            send_to(one, probe->payload);
        freeaddrinfo(found);
    }
    free(probe);
    atomic_fetch_sub(&probes, 1);
}

/* Each probe is sent from a thread of its own, because libuv's thread pool must stay free for the
 * daemon's file I/O. */
void peer_probe_send(const char *address, uint64_t identity)
{
    struct probe *probe = atomic_load(&probes) < LIMIT_PEER_PROBES ? malloc(sizeof *probe) : NULL;
    uv_thread_t thread;
    if (!probe)
        return;
    make_payload(identity, probe->payload);
    if (peer_address_parse(address, &probe->address, NULL, 0) != 0 ||
        thread_start(&thread, run_probe, probe) != 0) {
        free(probe);
        return;
    }
    atomic_fetch_add(&probes, 1);
    pthread_detach(thread);
}

struct peer_probe_listener *peer_probe_listen(const char *address, uint64_t identity, char *message,
                                              size_t size)
{
    struct peer_address parsed;
    struct addrinfo *found;
    if (peer_address_parse(address, &parsed, message, size) != 0)
        return NULL;
    const int error = resolve(&parsed, &found);
    if (error) {
        snprintf(message, size, "%s cannot be resolved: %s", address, gai_strerror(error));
        return NULL;
    }
    struct peer_probe_listener *listener = calloc(1, sizeof *listener);
    const int file = listener ? listener_at(found, BACKLOG) : -ENOMEM;
    freeaddrinfo(found);
    if (!listener || file < 0) {
        snprintf(message, size, "cannot listen on %s: %s", address, uv_strerror(file));
        free(listener);
        return NULL;
    }
    /* With this, accept(2) returns a connection only once its bytes have arrived. */
    setsockopt(file, IPPROTO_TCP, TCP_DEFER_ACCEPT, &(int){LIMIT_PEER_PROBE_MS / 1000},
               sizeof(int));
    listener->socket = file;
    make_payload(identity, listener->payload);
    return listener;
}

bool peer_probe_poll(struct peer_probe_listener *listener)
{
    for (int i = 0; i < BACKLOG && !listener->was_reached; i++) {
        char payload[PAYLOAD_BYTES] = "";
        const int file = accept4(listener->socket, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (file < 0)
            break;
        listener->was_reached =
            read(file, payload, sizeof payload - 1) > 0 && strcmp(payload, listener->payload) == 0;
        close(file);
    }
    return listener->was_reached;
}

void peer_probe_close(struct peer_probe_listener *listener)
{
    if (listener)
        close(listener->socket);
    free(listener);
}
