/*
 * The daemon's interface to systemd, or to another service manager that supports sd_notify(3):
 * state notifications and the file descriptor store.
 */
#ifndef FS_IO_OS_SERVICE_H
#define FS_IO_OS_SERVICE_H

#include <stdbool.h>

/* Whether a service manager is listening for notifications, that is, NOTIFY_SOCKET is set. */
bool service_is_managed(void);

/* Whether this process was started directly by the system instance of systemd, as opposed to a user
 * instance. */
bool service_is_of_system(void);

/* Sets the name of the calling process, which is meant to keep running while systemd restarts the
 * unit. Under a service manager the name is put in parentheses, because systemd otherwise reports
 * the leftover process as a sign of unclean termination. */
void service_name_survivor(const char *name);

/* Sends a state such as "READY=1". Does nothing if NOTIFY_SOCKET is not set. */
void service_notify(const char *state);

/* service_store() asks systemd to keep a duplicate of a descriptor for the unit's next start, and
 * service_remove_stored() asks it to close that duplicate. If the unit's descriptor store is full,
 * systemd silently closes the duplicate at once. */
void service_store(const char *name, int file);
void service_remove_stored(const char *name);

/* Returns the descriptor that an earlier run of the unit stored under `name`, or -1 if there is
 * none. */
int service_stored(const char *name);

#endif
