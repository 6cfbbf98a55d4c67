/*
 * lockfs-web TOOL MOUNT HOST:PORT: the HTTP server that `lockfs web` executes. It is
 * single-threaded, and runs until a signal kills it. Its child processes then exit too, because
 * their pipes are closed.
 */
#include <errno.h>
#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "client-tools/base/tool.h"
#include "fs/io/net/listener.h"
#include "fs/membership/peer_address.h"
#include "http.h"

/* Prints the address of the page, as the only line of stdout. Returns 0 or an exit code. */
static int announce(int listener, const char *secret)
{
    struct sockaddr_storage bound;
    socklen_t len = sizeof bound;
    struct peer_address address = {.port = 0};
    char port[8];
    char text[PEER_ADDRESS_BYTES];

    if (getsockname(listener, (struct sockaddr *)&bound, &len) != 0 ||
        getnameinfo((struct sockaddr *)&bound, len, address.host, sizeof address.host, port,
                    sizeof port, NI_NUMERICHOST | NI_NUMERICSERV) != 0)
        return print_fatal(EXIT_SYSTEM, "cannot determine the listening address");
    address.port = (uint16_t)strtoul(port, NULL, 10);
    const bool is_loopback = peer_address_is_loopback(&address);
    if (peer_address_is_any(&address))
        gethostname(address.host, sizeof address.host - 1);
    peer_address_format(&address, text);
    if (!is_loopback)
        print_message("nothing is encrypted: anyone who can watch the network can read the page");
    else if (getenv("SSH_CONNECTION") != NULL)
        print_message("to open the page on your own machine, connect with: ssh -L %s:%s ...", port,
                      text);
    printf("http://%s/%s/\n", text, secret);
    return finish_output();
}

/* Returns a descriptor that becomes readable when a child ends, or -1. */
static int watch_children(void)
{
    sigset_t signals;

    signal(SIGCHLD, SIG_DFL); /* if SIGCHLD were ignored, exit statuses would be lost */
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    return signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
}

static int serve(struct http *http, struct sources *sources, int children)
{
    for (;;) {
        struct pollfd polls[2 + SOURCES_POLLS] = {{.fd = children, .events = POLLIN}};
        struct signalfd_siginfo ended;
        /* As an unsigned number, -1 (no timeout) is the largest, so MIN() picks the right value. */
        const unsigned http_ms = (unsigned)http_prepare_poll(http, &polls[1]);
        const unsigned sources_ms = (unsigned)sources_prepare_poll(sources, &polls[2]);
        if (poll(polls, sizeof polls / sizeof *polls, (int)MIN(http_ms, sources_ms)) < 0 &&
            errno != EINTR)
            return print_fatal(EXIT_SYSTEM, "cannot wait for requests: %s", strerror(errno));
        while (read(children, &ended, sizeof ended) > 0)
            continue;
        sources_advance(sources);
        http_advance(http);
    }
}

int main(int argc, char *argv[])
{
    static struct sources sources;
    static struct http http;
    char message[600];

    if (argc != 4)
        return refuse_usage("lockfs web",
                            "this program is started by 'lockfs web'; run that instead");
    const int listener =
        listener_open(argv[3], WEB_CONNECTIONS, "the page", message, sizeof message);
    if (listener < 0) {
        print_message("%s", message);
        return listener == -EINVAL ? usage_error("lockfs web") : EXIT_UNAVAILABLE;
    }
    sources_init(&sources, argv[1], argv[2]);
    const int children = watch_children();
    /* Change to "/", because a working directory in the mount would keep the mount busy. */
    if (children < 0 || chdir("/") != 0 || !http_start(&http, listener, &sources))
        return print_fatal(EXIT_SYSTEM, "cannot start the web server: %s", strerror(errno));
    const int code = announce(listener, http.secret);
    return code != 0 ? code : serve(&http, &sources, children);
}
