/* Notifications to systemd, or to another service manager that has started the daemon:
 * sd_notify(3). */
#ifndef FS_OS_SERVICE_H
#define FS_OS_SERVICE_H

#include <stdbool.h>

/* Whether a service manager listens. */
bool service_is_managed(void);

/* Whether the systemd of the system, and not that of a user, has started this very process. */
bool service_is_of_system(void);

/* Names a process that keeps running while systemd restarts the unit. systemd reports each such
 * process as a sign of an unclean termination, unless its name is in parentheses, so under a
 * service manager it gets those. */
void service_name_survivor(const char *name);

/* Sends a state such as "READY=1". Does nothing if NOTIFY_SOCKET is not set. */
void service_notify(const char *state);

/* Asks systemd to keep a copy of a descriptor for the next start of the unit, or to close it. A
 * unit without room in its store closes the copy at once, without an error. */
void service_store(const char *name, int file);
void service_remove_stored(const char *name);

/* The descriptor that was stored under this name before this start; -1: none. */
int service_stored(const char *name);

#endif
