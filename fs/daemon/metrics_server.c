/*
 * Serves /metrics and /healthz on an HTTP thread, which asks the event loop for a new report
 * whenever its cached one is too old.
 */
#include "metrics_server.h"

#include <assert.h>
#include <errno.h>
#include <microhttpd.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum {
    CONNECTIONS_MAX = 16,
    CONNECTIONS_MAX_OF_ADDRESS = 8,
    CONNECTION_BYTES = 8 << 10, /* memory for the request and response headers */
    CONNECTION_IDLE_S = 5,
};

struct metrics_server {
    struct MHD_Daemon *http;
    uv_async_t wanted; /* wakes the event loop to ask for a report */
    int written;       /* eventfd that tells the HTTP thread that the report is ready */
    atomic_bool closing;
    void (*write_report)(void *context, struct metrics_report *ret_report);
    void *context;

    /* The fields below belong to the HTTP thread. */
    bool asked; /* a request is pending, during which the loop owns `report` */
    uint64_t fresh_until_ns;
    struct metrics_report report;
};

static void on_wanted(uv_async_t *wanted)
{
    struct metrics_server *server = wanted->data;
    server->write_report(server->context, &server->report);
    int error = eventfd_write(server->written, 1);
    assert(!error);
}

/* Gets a fresh report. Returns false if the loop does not answer; the report must then not be
 * read. */
static bool refresh(struct metrics_server *server)
{
    struct pollfd written = {.fd = server->written, .events = POLLIN};
    eventfd_t count;
    /* Discard a report that arrived after the previous client had timed out. It is too old for the
     * current client. */
    if (server->asked && eventfd_read(server->written, &count) == 0)
        server->asked = false;
    /* The read above may have consumed the one wakeup that metrics_server_close() sends, so check
     * for shutdown now. */
    if (atomic_load(&server->closing))
        return false;
    if (!server->asked && uv_hrtime() < server->fresh_until_ns)
        return true;
    if (!server->asked) {
        server->asked = true;
        uv_async_send(&server->wanted);
    }
    if (poll(&written, 1, METRICS_SERVER_WAIT_MS) != 1 || atomic_load(&server->closing) ||
        eventfd_read(server->written, &count) != 0)
        return false;
    server->asked = false;
    server->fresh_until_ns = uv_hrtime() + METRICS_SERVER_FRESH_MS * UINT64_C(1000000);
    return true;
}

/* Queues an HTTP response. The text is copied, because a client may read it slowly. */
static enum MHD_Result answer(struct MHD_Connection *connection, unsigned status, const char *type,
                              const char *text, size_t len)
{
    /* Cast away the const, because older versions of libmicrohttpd take a non-const pointer. */
    struct MHD_Response *response =
        MHD_create_response_from_buffer(len, (void *)(uintptr_t)text, MHD_RESPMEM_MUST_COPY);
    if (!response)
        return MHD_NO;
    MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, type);
    /* Disable keep-alive, so that an idle client cannot occupy one of the few connections. */
    MHD_add_response_header(response, MHD_HTTP_HEADER_CONNECTION, "close");
    if (status == MHD_HTTP_METHOD_NOT_ALLOWED)
        MHD_add_response_header(response, MHD_HTTP_HEADER_ALLOW, "GET, HEAD");
    enum MHD_Result result = MHD_queue_response(connection, status, response);
    MHD_destroy_response(response);
    return result;
}

static enum MHD_Result say(struct MHD_Connection *connection, unsigned status, const char *sentence)
{
    char line[256];
    int len = snprintf(line, sizeof line, "%s\n", sentence);
    assert(len > 0 && (size_t)len < sizeof line);
    return answer(connection, status, "text/plain; charset=utf-8", line, (size_t)len);
}

static enum MHD_Result on_request(void *context, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_size, void **request)
{
    struct metrics_server *server = context;
    const bool wants_health = strcmp(url, "/healthz") == 0;
    (void)version;
    (void)upload;
    (void)upload_size;
    (void)request;
    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
        return say(connection, MHD_HTTP_METHOD_NOT_ALLOWED, "Only GET and HEAD are served.");
    if (!wants_health && strcmp(url, "/metrics") != 0)
        return say(connection, MHD_HTTP_NOT_FOUND, "Only /metrics and /healthz are served.");
    if (!refresh(server))
        return say(connection, MHD_HTTP_SERVICE_UNAVAILABLE,
                   "The event loop of lockfsd has not answered for a second.");
    const struct metrics_report *report = &server->report;
    if (!wants_health)
        return answer(connection, MHD_HTTP_OK, "text/plain; version=0.0.4; charset=utf-8",
                      report->metrics, report->metrics_len);
    return say(connection, report->problem ? MHD_HTTP_SERVICE_UNAVAILABLE : MHD_HTTP_OK,
               report->problem ? report->problem : "This node can grant locks.");
}

/* Starts the HTTP thread with all signals blocked, because the event loop handles them. */
static struct MHD_Daemon *start_http(struct metrics_server *server, int listener)
{
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    struct MHD_Daemon *http = MHD_start_daemon(
        MHD_USE_EPOLL_INTERNAL_THREAD | MHD_USE_ITC, 0, NULL, NULL, on_request, server,
        MHD_OPTION_LISTEN_SOCKET, listener, MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX,
        MHD_OPTION_PER_IP_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX_OF_ADDRESS,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONNECTION_BYTES, MHD_OPTION_CONNECTION_TIMEOUT,
        (unsigned)CONNECTION_IDLE_S, MHD_OPTION_END);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return http;
}

static void free_server(uv_handle_t *wanted)
{
    struct metrics_server *server = wanted->data;
    close(server->written);
    free(server);
}

int metrics_server_open(uv_loop_t *loop, int listener,
                        void (*report)(void *context, struct metrics_report *ret_report),
                        void *context, struct metrics_server **ret_server)
{
    struct metrics_server *server = calloc(1, sizeof *server);
    if (!server)
        goto no_server;
    server->write_report = report;
    server->context = context;
    server->written = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (server->written < 0)
        goto no_eventfd;
    if (uv_async_init(loop, &server->wanted, on_wanted) != 0)
        goto no_async;
    server->wanted.data = server;
    uv_unref((uv_handle_t *)&server->wanted);
    server->http = start_http(server, listener);
    if (!server->http) {
        uv_close((uv_handle_t *)&server->wanted, free_server);
        /* Do not close `listener`: libmicrohttpd has done so, or the process is about to exit. */
        return -ENOMEM;
    }
    *ret_server = server;
    return 0;

no_async:
    close(server->written);
no_eventfd:
    free(server);
no_server:
    close(listener);
    return -ENOMEM;
}

void metrics_server_close(struct metrics_server *server)
{
    if (!server)
        return;
    atomic_store(&server->closing, true);
    eventfd_write(server->written, 1);
    MHD_stop_daemon(server->http);
    uv_close((uv_handle_t *)&server->wanted, free_server);
}
