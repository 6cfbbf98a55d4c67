/*
 * Sends an sd_notify(3) message to systemd or another service manager. Used by both the daemon and
 * the `lockfs` tool.
 */
#ifndef FS_IO_OS_NOTIFY_H
#define FS_IO_OS_NOTIFY_H

#include <stdbool.h>

#include "datagram.h"

/* Sends a state such as "READY=1", which must fit into DATAGRAM_TEXT_BYTES, together with
 * duplicates of `count` descriptors. Returns false only if NOTIFY_SOCKET names a socket and sending
 * to it fails. */
bool notify_send(const char *state, const int *files, size_t count);

#endif
