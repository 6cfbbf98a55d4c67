/*
 * Forwards a service's sd_notify(3) messages to the service manager, with MAINPID= removed.
 *
 * Many services send MAINPID= together with READY=1. systemd would then signal the service instead
 * of `lockfs run`. When stopping the unit it would kill both at once, because it only waits for a
 * main process that is its own child.
 */
#ifndef NOTIFY_RELAY_H
#define NOTIFY_RELAY_H

#include "fs/io/os/notify.h"

/* The latest STATUS= of a service. */
struct service_status {
    char text[DATAGRAM_TEXT_BYTES];
    bool is_hidden; /* a new STATUS= is only stored here, and not forwarded */
};

/* Returns the socket that the service should send to, or -1 if there is no service manager or the
 * socket cannot be created. */
int notify_relay_open(void);
/* Writes "NOTIFY_SOCKET=..." with the address of `relay`, or "" if `relay` is -1. */
void notify_relay_assignment(int relay, char *ret_text, size_t size);
/* Forwards pending messages. Returns whether one of them contained READY=1. */
bool notify_relay_pass_on(int relay, struct service_status *status);

#endif
