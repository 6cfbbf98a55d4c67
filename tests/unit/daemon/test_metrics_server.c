/* Tests the HTTP server for metrics, both when the event loop answers it and when it does not. */
#include "fs/daemon/metrics_server.h"

#include <arpa/inet.h>
#include <assert.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fs/io/net/listener.h"
#include "tests/lib/tap.h"

static uv_loop_t loop;
static uv_prepare_t other; /* the server alone does not keep the loop alive */
static const char *problem;
static int reports;

static void report(void *context, struct metrics_report *ret_report)
{
    (void)context;
    reports++;
    strcpy(ret_report->metrics, "lockfs_test 1\n");
    ret_report->metrics_len = strlen(ret_report->metrics);
    ret_report->problem = problem;
}

static void do_nothing(uv_prepare_t *handle)
{
    (void)handle;
}

static uint16_t free_port(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    const int file = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(file, (struct sockaddr *)&address, len) < 0 ||
        getsockname(file, (struct sockaddr *)&address, &len) < 0)
        abort();
    close(file);
    return ntohs(address.sin_port);
}

static int connect_to(uint16_t port)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int client = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(client, (const struct sockaddr *)&address, sizeof address) < 0)
        abort();
    return client;
}

static void send_request(int client, const char *path)
{
    char request[128];
    const int len =
        snprintf(request, sizeof request, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path);
    if (write(client, request, (size_t)len) != len)
        abort();
}

static int ask(uint16_t port, const char *path)
{
    const int client = connect_to(port);
    send_request(client, path);
    return client;
}

/* Reads the whole answer, while the loop runs or not. */
static const char *answer(int client, bool runs)
{
    static char text[4096];
    size_t len = 0;
    for (;;) {
        struct pollfd readable = {.fd = client, .events = POLLIN};
        if (runs)
            uv_run(&loop, UV_RUN_NOWAIT);
        if (poll(&readable, 1, runs ? 1 : -1) == 0)
            continue;
        const ssize_t got = read(client, text + len, sizeof text - 1 - len);
        if (got <= 0)
            break;
        len += (size_t)got;
    }
    close(client);
    text[len] = '\0';
    return text;
}

static bool has_status(const char *text, const char *status)
{
    return strncmp(text, "HTTP/1.1 ", 9) == 0 && strncmp(text + 9, status, 3) == 0;
}

int main(void)
{
    struct metrics_server *server;
    char message[256];
    char address[32];
    const uint16_t port = free_port();
    snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    uv_loop_init(&loop);
    uv_prepare_init(&loop, &other);
    uv_prepare_start(&other, do_nothing);
    const int listener =
        listener_open(address, METRICS_SERVER_BACKLOG, "metrics", message, sizeof message);
    tap_equal(metrics_server_open(&loop, listener, report, NULL, &server), 0,
              "the metrics server listens");

    const char *text = answer(ask(port, "/metrics"), true);
    tap_ok(has_status(text, "200") && strstr(text, "\r\n\r\nlockfs_test 1\n"),
           "/metrics returns the report");
    for (int i = 0; i < 20; i++)
        answer(ask(port, "/metrics"), true);
    tap_ok(reports < 20, "many requests do not make as many reports: %d", reports);

    text = answer(ask(port, "/healthz"), false);
    tap_ok(has_status(text, "200") || has_status(text, "503"),
           "/healthz answers right after the event loop has");
    usleep(2 * METRICS_SERVER_FRESH_MS * 1000);
    text = answer(ask(port, "/healthz"), false);
    tap_ok(has_status(text, "503") && strstr(text, "event loop"),
           "/healthz is 503 while the event loop is stuck");
    text = answer(ask(port, "/metrics"), false);
    tap_ok(has_status(text, "503"), "/metrics is 503 while the event loop is stuck");

    uv_run(&loop, UV_RUN_NOWAIT); /* answers what nobody waits for any more */
    usleep(2 * METRICS_SERVER_FRESH_MS * 1000);
    problem = "It is broken.";
    text = answer(ask(port, "/healthz"), true);
    tap_ok(has_status(text, "503") && strstr(text, "\r\n\r\nIt is broken.\n"),
           "clients get a new report when the event loop resumes");

    /* The thread sees all requests that come while it serves the first one together. */
    usleep(2 * METRICS_SERVER_FRESH_MS * 1000);
    int waiting[6];
    for (size_t i = 0; i < 6; i++)
        waiting[i] = connect_to(port);
    usleep(100 * 1000);
    for (size_t i = 0; i < 6; i++)
        send_request(waiting[i], "/metrics");
    usleep(METRICS_SERVER_WAIT_MS * 1000 + 300 * 1000);
    const uint64_t begun_ns = uv_hrtime();
    metrics_server_close(server);
    const unsigned took_ms = (unsigned)((uv_hrtime() - begun_ns) / 1000000);
    tap_ok(took_ms < METRICS_SERVER_WAIT_MS, "many clients do not delay the end: %u ms", took_ms);
    for (size_t i = 0; i < 6; i++)
        close(waiting[i]);
    uv_close((uv_handle_t *)&other, NULL);
    uv_run(&loop, UV_RUN_DEFAULT);
    tap_equal(uv_loop_close(&loop), 0, "the server closes while clients wait");
    return tap_done();
}
