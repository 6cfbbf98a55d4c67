/* Sockets that listen, for other nodes and for clients of HTTP. */
#ifndef FS_NET_LISTENER_H
#define FS_NET_LISTENER_H

#include <netdb.h>

#include "fs/membership/peer_address.h"

/* Listens on the first of the addresses that this machine has. Returns a socket that does not
 * block, or a negative errno. */
int listener_at(const struct addrinfo *addresses, int backlog);

/* Finds the numeric address to which a socket is bound. Returns false if there is none. */
bool listener_address(int listener, struct peer_address *ret_address);

/* Listens on `text`, which is HOST:PORT. Returns a socket that does not block, or a negative errno
 * with a sentence in `message`, which says that `what` cannot be served. */
int listener_open(const char *text, int backlog, const char *what, char *message,
                  size_t message_size);

#endif
