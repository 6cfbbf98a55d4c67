/* Opens non-blocking listening TCP sockets, for other nodes and for HTTP clients. */
#include "listener.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static int listen_at_one(const struct addrinfo *at, int backlog)
{
    const int on = 1;
    int file = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (file < 0)
        return -errno;
    setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (at->ai_family == AF_INET6)
        setsockopt(file, IPPROTO_IPV6, IPV6_V6ONLY, &(int){0}, sizeof(int));
    if (bind(file, at->ai_addr, at->ai_addrlen) == 0 && listen(file, backlog) == 0)
        return file;
    int error = -errno;
    close(file);
    return error;
}

int listener_at(const struct addrinfo *addresses, int backlog)
{
    int file = -EADDRNOTAVAIL;
    for (const struct addrinfo *at = addresses;
         at && (file == -EADDRNOTAVAIL || file == -EAFNOSUPPORT); at = at->ai_next)
        file = listen_at_one(at, backlog);
    return file;
}

bool listener_address(int listener, struct peer_address *ret_address)
{
    struct sockaddr_storage bound;
    socklen_t size = sizeof bound;
    char port[8];
    if (getsockname(listener, (struct sockaddr *)&bound, &size) != 0 ||
        getnameinfo((struct sockaddr *)&bound, size, ret_address->host, sizeof ret_address->host,
                    port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV) != 0)
        return false;
    ret_address->port = (uint16_t)strtoul(port, NULL, 10);
    return true;
}

int listener_open(const char *text, int backlog, const char *what, char *message,
                  size_t message_size)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct peer_address address;
    struct addrinfo *found;
    char port[8];
    int file = peer_address_parse(text, &address, message, message_size);
    if (file < 0)
        return file;
    snprintf(port, sizeof port, "%u", (unsigned)address.port);
    int unknown = getaddrinfo(address.host, port, &hints, &found);
    if (unknown) {
        snprintf(message, message_size, "cannot serve %s on %s: %s", what, text,
                 gai_strerror(unknown));
        return -EADDRNOTAVAIL;
    }
    file = listener_at(found, backlog);
    freeaddrinfo(found);
    if (file < 0)
        snprintf(message, message_size, "cannot serve %s on %s: %s", what, text, strerror(-file));
    return file;
}
