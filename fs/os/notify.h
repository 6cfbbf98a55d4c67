/* One message to systemd, or to another service manager: sd_notify(3). The tool uses it too. */
#ifndef FS_OS_NOTIFY_H
#define FS_OS_NOTIFY_H

#include <stdbool.h>

#include "datagram.h"

/* Sends a state such as "READY=1", of DATAGRAM_TEXT_BYTES at most, with copies of the descriptors.
 * Returns false if NOTIFY_SOCKET
 * names a socket that does not take it. */
bool notify_send(const char *state, const int *files, size_t count);

#endif
