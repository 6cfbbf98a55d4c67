/*
 * Passes on what a service tells its service manager by sd_notify(3), apart from MAINPID=.
 *
 * Many services send that together with READY=1. systemd would then signal the service instead of
 * `lockfs run`, and at a stop kill both at once, since it waits only for a child of its own.
 */
#ifndef NOTIFY_RELAY_H
#define NOTIFY_RELAY_H

#include "fs/os/notify.h"

/* The latest STATUS= of a service. */
struct service_status {
    char text[DATAGRAM_TEXT_BYTES];
    bool is_hidden; /* a new one is only noted here, and not passed on */
};

/* Returns a socket, or -1 if no service manager listens or none can be made. */
int notify_relay_open(void);
/* Writes the assignment that makes NOTIFY_SOCKET name that socket, or nothing if there is none. */
void notify_relay_assignment(int relay, char *ret_text, size_t size);
/* Passes waiting messages on. Returns whether one of them has READY=1. */
bool notify_relay_pass_on(int relay, struct service_status *status);

#endif
