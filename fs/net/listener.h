/* A socket for a server of HTTP. */
#ifndef FS_NET_LISTENER_H
#define FS_NET_LISTENER_H

#include <stddef.h>

/* Listens on `text`, which is HOST:PORT. Returns a socket that does not block, or a negative errno
 * with a sentence in `message`, which says that `what` cannot be served. */
int listener_open(const char *text, int backlog, const char *what, char *message,
                  size_t message_size);

#endif
