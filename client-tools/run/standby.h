/*
 * Reports the state of `lockfs run --standby` to systemd or another service manager, using the
 * sd_notify(3) protocol.
 *
 * A service that gets its lock at once reports its own readiness. If it has to wait, a separate
 * "reporter" process sends READY=1, so that the unit finishes starting. The reporter also shows who
 * holds the lock, since any call on the mount may hang. The unit needs NotifyAccess=all for this.
 */
#ifndef STANDBY_H
#define STANDBY_H

#include <sys/types.h>

#include "notify_relay.h"
#include "run_options.h"

/* The default delay between retries (--retry-every) when --standby is given. */
#define STANDBY_RETRY_MS 2000

/* The states of a started service, as shown in STATUS=. */
enum service_state {
    SERVICE_ACTIVE,
    SERVICE_PAUSED,   /* lockfsd has paused the service, because its lease ran low */
    SERVICE_STOPPING, /* the service is being stopped, and still has its lock */
    SERVICE_LOST,     /* the service is being stopped, because its lock is lost or at risk */
};

struct standby {
    pid_t reporter; /* the reporter's PID, or 0 */
    int relay;      /* the socket that receives the service's own notifications, or -1 */
    int64_t began_ms;
    int64_t watchdog_ms; /* when to turn systemd's watchdog back on, or INT64_MAX */
    const char *lock;    /* the lock's path; NULL until the service starts */
    enum service_state state;
    struct service_status status; /* the last STATUS=, which is restored after a pause */
};

/* Starts the reporter process, which tells the service manager that the service is on standby. Call
 * this before the lock is requested. Without --standby, this and the next two functions have no
 * effect. */
struct standby standby_begin(const struct options *options);
/* Stops the reporter process, opens the socket for the service's own notifications, and reports the
 * service as active. Call this when the lock is held and the command is about to start. */
void standby_end(struct standby *standby, const struct options *options, uint64_t token);
/* Reports a change of `state` to the service manager, forwards the service's own notifications, and
 * turns the watchdog back on when that is due. Call this at `watchdog_ms`, and whenever `relay` is
 * readable or the state has changed. */
void standby_update(struct standby *standby, enum service_state state);

/* Call this in the process that executes the command, with or without --standby. It updates
 * the variables in which systemd names `run`, so that the command can use the sockets and the
 * watchdog of the unit. */
void standby_export(pid_t run);

#endif
