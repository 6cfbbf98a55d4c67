/* Opens listening TCP sockets, for other nodes and for HTTP clients. */
#ifndef FS_IO_NET_LISTENER_H
#define FS_IO_NET_LISTENER_H

#include <netdb.h>

#include "fs/membership/peer_address.h"

/* Listens on the first of `addresses` that belongs to this machine. Returns a non-blocking socket
 * or a negative errno. */
int listener_at(const struct addrinfo *addresses, int backlog);

/* Finds the numeric address to which a socket is bound. Returns false if there is none. */
bool listener_address(int listener, struct peer_address *ret_address);

/* Listens on `text`, which is HOST:PORT. Returns a non-blocking socket, or a negative errno with an
 * explanation in `message`. `what` names the service in that explanation. */
int listener_open(const char *text, int backlog, const char *what, char *message,
                  size_t message_size);

#endif
