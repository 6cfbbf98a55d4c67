/*
 * What `lockfs run --standby` tells systemd, or another service manager: sd_notify(3).
 *
 * A service that gets its lock at once reports its readiness itself. For one that has to wait, a
 * separate process does, so that the start of the unit ends. That process also reports who holds
 * the lock, since any call on the mount may hang. The unit needs NotifyAccess=all for that process.
 */
#ifndef STANDBY_H
#define STANDBY_H

#include <sys/types.h>

#include "notify_relay.h"
#include "run_options.h"

/* With --standby, --retry-every has this default. */
#define STANDBY_RETRY_MS 2000

/* What the status says about a service that has been started. */
enum service_state {
    SERVICE_ACTIVE,
    SERVICE_PAUSED,   /* its lease has run low */
    SERVICE_STOPPING, /* it is being ended, and still has its lock */
    SERVICE_LOST,     /* it is being ended because of its lock */
};

struct standby {
    pid_t reporter; /* 0: there is none */
    int relay;      /* see notify_relay.h; -1: there is none */
    int64_t began_ms;
    int64_t watchdog_ms; /* when the watchdog is turned on again, or INT64_MAX */
    const char *lock;    /* NULL until the service starts */
    enum service_state state;
    struct service_status status; /* is shown again after a pause */
};

/* Call this before the lock is requested. Without --standby, none of these functions has an effect.
 */
struct standby standby_begin(const struct options *options);
/* The lock is held, and the command is about to start. */
void standby_end(struct standby *standby, const struct options *options, uint64_t token);
/* Call this at `watchdog_ms`, and whenever `relay` is readable or the state has changed. */
void standby_tend(struct standby *standby, enum service_state state);

/* For the process that executes the command, with or without --standby: lets it use the sockets and
 * the watchdog that the service manager has meant for `run`. */
void standby_export(pid_t run);

#endif
