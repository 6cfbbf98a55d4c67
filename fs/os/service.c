/* See service.h. The protocol is one datagram, which sd_notify(3) describes and promises to keep.
 */
#include "service.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "datagram.h"
#include "report.h"

/* The first descriptor that systemd passes on: sd_listen_fds(3). */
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

static void notify(const char *state, const int *files, size_t count)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const char *path = getenv("NOTIFY_SOCKET");

    if (!path || (path[0] != '/' && path[0] != '@') || strlen(path) >= sizeof address.sun_path)
        return;
    const size_t len = strlen(path);
    memcpy(address.sun_path, path, len);
    if (path[0] == '@')
        address.sun_path[0] = '\0'; /* an abstract one has no file */
    int file = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (file < 0 ||
        connect(file, (const struct sockaddr *)&address,
                (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len)) < 0 ||
        datagram_send(file, state, files, count) != 0)
        report_warning("NOTIFY_SOCKET does not take messages: the service manager will think that "
                       "this start has failed");
    if (file >= 0)
        close(file);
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
