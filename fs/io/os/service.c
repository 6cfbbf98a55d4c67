/* Sends state notifications to the service manager, and uses systemd's file descriptor store. */
#include "service.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "logging.h"
#include "notify.h"

/* The number of the first descriptor that systemd passes to a service; see sd_listen_fds(3). */
enum { FIRST_PASSED = 3 };

bool service_is_managed(void)
{
    return getenv("NOTIFY_SOCKET") != NULL;
}

bool service_is_of_system(void)
{
    const char *pid = getenv("SYSTEMD_EXEC_PID");

    return pid && strtol(pid, NULL, 10) == getpid() && getppid() == 1;
}

void service_name_survivor(const char *name)
{
    char enclosed[16]; /* the kernel limits a process name to 15 bytes */

    snprintf(enclosed, sizeof enclosed, "(%.13s)", name);
    prctl(PR_SET_NAME, service_is_managed() ? enclosed : name);
}

static void notify(const char *state, const int *files, size_t count)
{
    if (!notify_send(state, files, count))
        report_warning("NOTIFY_SOCKET does not accept messages: the service manager will think "
                       "that this start has failed");
}

void service_notify(const char *state)
{
    notify(state, NULL, 0);
}

/* Without FDPOLL=0, systemd would wake up for every request that arrives on /dev/fuse. */
void service_store(const char *name, int file)
{
    char state[64];

    snprintf(state, sizeof state, "FDSTORE=1\nFDPOLL=0\nFDNAME=%s", name);
    notify(state, &file, 1);
}

void service_remove_stored(const char *name)
{
    char state[64];

    snprintf(state, sizeof state, "FDSTOREREMOVE=1\nFDNAME=%s", name);
    service_notify(state);
}

int service_stored(const char *name)
{
    const char *pid = getenv("LISTEN_PID");
    const char *names = getenv("LISTEN_FDNAMES");

    if (!pid || !names || strtol(pid, NULL, 10) != getpid())
        return -1;
    for (int file = FIRST_PASSED; *names; file++) {
        const size_t len = strcspn(names, ":");
        if (len == strlen(name) && memcmp(names, name, len) == 0)
            return file;
        names += len + (names[len] == ':');
    }
    return -1;
}
