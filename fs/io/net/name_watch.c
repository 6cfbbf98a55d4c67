/*
 * Rebinds a listening socket when its host name gets a new address. A thread looks the name up
 * periodically, and sends the results to the event loop.
 */
#include "name_watch.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fs/base/limits.h"
#include "fs/io/os/background.h"
#include "fs/io/os/logging.h"
#include "listener.h"

/* The result of one lookup. The resolver thread sends it to the event loop over a socket, so that
 * the two share no memory and either can end first. */
struct answer {
    int error; /* from getaddrinfo(3); after an error, `hosts` is from the last success */
    size_t count;
    char hosts[LIMIT_NAME_WATCH_ADDRESSES][PEER_HOST_BYTES + 1];
};

struct resolver {
    struct peer_address name;
    int channel;
};

struct name_watch {
    struct name_watch_options options;
    struct peer_address bound; /* the socket's address; the host is empty if there is no socket */
    int channel;
    uv_poll_t poll;
    int reported_error; /* the last error, so that a lasting one is reported only once */
};

/* The resolver thread */

static void look_up(const char *name, struct answer *answer)
{
    struct addrinfo *all;
    answer->error = getaddrinfo(name, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &all);
    if (answer->error)
        return;
    answer->count = 0;
    for (const struct addrinfo *one = all; one && answer->count < LIMIT_NAME_WATCH_ADDRESSES;
         one = one->ai_next)
        answer->count += getnameinfo(one->ai_addr, one->ai_addrlen, answer->hosts[answer->count],
                                     sizeof *answer->hosts, NULL, 0, NI_NUMERICHOST) == 0;
    freeaddrinfo(all);
}

/* The resolver thread's main function. Looks up the host name periodically and sends each result to
 * the event loop, until the event loop closes its end of the socket pair. */
static void run_resolver(void *argument)
{
    struct resolver *resolver = argument;
    struct answer answer = {.count = 0};
    do {
        look_up(resolver->name.host, &answer);
        send(resolver->channel, &answer, sizeof answer, MSG_NOSIGNAL);
    } while (poll(&(struct pollfd){.fd = resolver->channel}, 1, LIMIT_NAME_WATCH_MS) <= 0);
    close(resolver->channel);
    free(resolver);
}

/* Starts the resolver thread. Returns the socket on which the event loop receives its results, or
 * -1 on failure. */
static int start_resolver(const struct peer_address *name)
{
    struct resolver *resolver = malloc(sizeof *resolver);
    uv_thread_t thread;
    int ends[2];
    if (resolver &&
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0) {
        *resolver = (struct resolver){*name, ends[1]};
        if (thread_start(&thread, run_resolver, resolver) == 0) {
            pthread_detach(thread);
            return ends[0];
        }
        close(ends[0]);
        close(ends[1]);
    }
    free(resolver);
    return -1;
}

/* The event loop's side */

/* Opens a listening socket on `host`, with the same port as before. `host` is a numeric address, so
 * no lookup can block. Returns the socket or a negative errno. */
static int listen_on(const struct name_watch *watch, const char *host)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    struct addrinfo *address;
    char port[8];
    snprintf(port, sizeof port, "%u", (unsigned)watch->bound.port);
    if (getaddrinfo(host, port, &hints, &address) != 0)
        return -EADDRNOTAVAIL;
    const int listener = listener_at(address, watch->options.backlog);
    freeaddrinfo(address);
    return listener;
}

/* Tests whether this machine still has the bound address, by binding it again. That fails with
 * EADDRINUSE if it does, and with EADDRNOTAVAIL if not. */
static bool has_lost_address(const struct name_watch *watch)
{
    const int second = listen_on(watch, watch->bound.host);
    if (second >= 0)
        close(second);
    return second == -EADDRNOTAVAIL;
}

static bool can_stay(const struct name_watch *watch, const struct answer *answer)
{
    for (size_t i = 0; i < answer->count; i++)
        if (strcmp(answer->hosts[i], watch->bound.host) == 0)
            return !has_lost_address(watch);
    return false;
}

static int move_to(struct name_watch *watch, const char *host)
{
    const struct name_watch_options *options = &watch->options;
    char text[PEER_ADDRESS_BYTES];
    const int listener = listen_on(watch, host);
    const int error = listener < 0 ? listener : options->replace(options->context, listener);
    if (error)
        return error;
    strcpy(watch->bound.host, host);
    peer_address_format(&watch->bound, text);
    report_info("listening for %s on %s, the current address of %s", options->purpose, text,
                options->name.host);
    return 0;
}

/* Replaces the listening socket if necessary, so that it follows the host name to the addresses in
 * `answer`. Returns 0 if the socket is now bound to one of the name's addresses, and otherwise the
 * most informative negative errno. */
static int follow(struct name_watch *watch, const struct answer *answer)
{
    int error = can_stay(watch, answer) ? 0 : -EADDRNOTAVAIL;
    for (size_t i = 0; error && i < answer->count; i++) {
        const int result = move_to(watch, answer->hosts[i]);
        if (result != -EADDRNOTAVAIL)
            error = result;
    }
    return error;
}

static void report_problem(const struct name_watch *watch, const struct answer *answer, int error)
{
    const struct name_watch_options *options = &watch->options;
    if (answer->error)
        report_warning("cannot look up %s, on which this node listens for %s: %s; still trying",
                       options->name.host, options->purpose, gai_strerror(answer->error));
    else
        report_warning("cannot listen for %s on %s (%s): %s; still trying", options->purpose,
                       options->name.host, answer->hosts[0],
                       error == -EADDRNOTAVAIL ? "this machine does not have that address"
                                               : strerror(-error));
}

static void on_answer(uv_poll_t *handle, int status, int events)
{
    struct name_watch *watch = handle->data;
    struct answer answer;
    (void)status;
    (void)events;
    if (recv(watch->channel, &answer, sizeof answer, 0) != (ssize_t)sizeof answer)
        return;
    const int error = follow(watch, &answer);
    if (error && error != watch->reported_error)
        report_problem(watch, &answer, error);
    watch->reported_error = error;
}

struct name_watch *name_watch_open(uv_loop_t *loop, const struct name_watch_options *options)
{
    if (!peer_address_is_name(&options->name))
        return NULL;
    struct name_watch *watch = calloc(1, sizeof *watch);
    if (!watch)
        goto no_resolver;
    watch->channel = start_resolver(&options->name);
    if (watch->channel < 0)
        goto no_resolver;
    if (uv_poll_init(loop, &watch->poll, watch->channel) != 0)
        goto no_poll;
    watch->options = *options;
    if (!listener_address(options->listener, &watch->bound))
        watch->bound = (struct peer_address){.port = options->name.port};
    watch->poll.data = watch;
    uv_poll_start(&watch->poll, UV_READABLE, on_answer);
    return watch;

no_poll:
    close(watch->channel);
no_resolver:
    free(watch);
    report_warning("cannot follow the address of %s: out of memory, threads or descriptors",
                   options->name.host);
    return NULL;
}

static void free_watch(uv_handle_t *handle)
{
    struct name_watch *watch = handle->data;
    close(watch->channel);
    free(watch);
}

void name_watch_close(struct name_watch *watch)
{
    if (watch)
        uv_close((uv_handle_t *)&watch->poll, free_watch);
}
