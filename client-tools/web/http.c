/*
 * Handles the HTTP requests of `lockfs web` with libmicrohttpd: checks the secret in the URL, and
 * serves the page and its JSON data.
 */
#include "http.h"

#include <inttypes.h>
#include <isa-l/igzip_lib.h>
#include <microhttpd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

#include "client-tools/base/tool.h"
#include "page_files.h"

#define JSON_TYPE "application/json"

/* Building responses */

/* Security headers: the page may not load anything from other origins, turn text into markup, or
 * reveal its secret URL as a referrer. */
static const char *const common_headers[][2] = {
    {"Content-Security-Policy",
     "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
     "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for "
     "'script'"},
    {"Referrer-Policy", "no-referrer"},
    {"X-Content-Type-Options", "nosniff"},
    {"Cross-Origin-Resource-Policy", "same-origin"},
    {"Cache-Control", "no-store"},
};

/* The following functions return NULL if out of memory, and propagate a NULL response. */
static struct MHD_Response *with_header(struct MHD_Response *response, const char *name,
                                        const char *value)
{
    if (response == NULL || MHD_add_response_header(response, name, value) == MHD_YES)
        return response;
    MHD_destroy_response(response);
    return NULL;
}

static struct MHD_Response *response_of(const char *type, struct span body)
{
    /* The cast is for older versions of libmicrohttpd, which take a non-const pointer. */
    struct MHD_Response *response = MHD_create_response_from_buffer(
        body.len, (void *)(uintptr_t)body.data, MHD_RESPMEM_MUST_COPY);

    for (size_t i = 0; i < sizeof common_headers / sizeof *common_headers; i++)
        response = with_header(response, common_headers[i][0], common_headers[i][1]);
    return with_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, type);
}

static struct MHD_Response *text_response(const char *type, const char *text)
{
    return response_of(type, (struct span){text, strlen(text)});
}

static struct MHD_Response *sentence_response(const char *sentence)
{
    return text_response("text/plain; charset=utf-8", sentence);
}

/* Compresses the body if the client accepts gzip and the result is not larger. */
static struct MHD_Response *json_response(struct span body, enum encoding encoding)
{
    static struct isal_zstream stream;
    static uint8_t work[ISAL_DEF_LVL1_DEFAULT];
    char *packed = encoding == ENCODING_GZIP && body.len > 0 ? malloc(body.len) : NULL;

    isal_deflate_stateless_init(&stream);
    stream.gzip_flag = IGZIP_GZIP;
    stream.level = 1;
    stream.level_buf = work;
    stream.level_buf_size = sizeof work;
    stream.next_in = (uint8_t *)(uintptr_t)body.data;
    stream.next_out = (uint8_t *)packed;
    stream.avail_in = stream.avail_out = (uint32_t)body.len;
    struct MHD_Response *response =
        packed != NULL && isal_deflate_stateless(&stream) == COMP_OK
            ? with_header(response_of(JSON_TYPE, (struct span){packed, stream.total_out}),
                          MHD_HTTP_HEADER_CONTENT_ENCODING, "gzip")
            : response_of(JSON_TYPE, body);
    free(packed);
    return response;
}

static enum MHD_Result send_once(struct MHD_Connection *connection, unsigned status,
                                 struct MHD_Response *response)
{
    if (response == NULL)
        return MHD_NO;
    const enum MHD_Result result = MHD_queue_response(connection, status, response);
    MHD_destroy_response(response);
    return result;
}

/* Request handlers */

static enum encoding encoding_of(struct MHD_Connection *connection)
{
    const char *accepted =
        MHD_lookup_connection_value(connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_ACCEPT_ENCODING);

    return accepted != NULL && strstr(accepted, "gzip") != NULL ? ENCODING_GZIP : ENCODING_PLAIN;
}

static enum MHD_Result send_state(struct http *http, struct MHD_Connection *connection)
{
    /* The buffer allows for JSON escaping, which can turn one byte into six. */
    static char buffer[6 * (SOURCE_COUNT * WEB_MESSAGE_BYTES + PATH_MAX) + 4096];
    struct json json = {.text = {buffer, sizeof buffer, 0}};

    sources_want(http->sources);
    json_open(&json, NULL, '{');
    json_number(&json, "time", (uint64_t)clock_wall_ms());
    json_string(&json, "mount", http->sources->mount);
    json_number(&json, "uid", geteuid());
    json_string(&json, "user", http->user);
    sources_print_json(&json, http->sources);
    json_close(&json, '}');
    return send_once(connection, MHD_HTTP_OK,
                     response_of(JSON_TYPE, (struct span){buffer, json.text.len}));
}

static bool number_argument(struct MHD_Connection *connection, const char *name,
                            uint64_t *ret_number)
{
    const char *value = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, name);

    return value != NULL && parse_number(value, ret_number);
}

static enum MHD_Result send_history(struct http *http, struct MHD_Connection *connection)
{
    uint64_t version;
    uint64_t from;

    if (!number_argument(connection, "version", &version) ||
        !number_argument(connection, "from", &from))
        return send_once(connection, MHD_HTTP_BAD_REQUEST,
                         sentence_response("The history needs 'version' and 'from'.\n"));
    const bool is_same = version == http->sources->all[SOURCE_HISTORY].version;
    const struct span lines = is_same ? sources_history(http->sources, from) : (struct span){"", 0};
    return send_once(connection, MHD_HTTP_OK, json_response(lines, encoding_of(connection)));
}

static enum MHD_Result send_source(struct http *http, struct MHD_Connection *connection,
                                   enum source_id id)
{
    const struct source *source = &http->sources->all[id];
    const enum encoding encoding = encoding_of(connection);
    struct shared_answer *shared = &http->shared[id][encoding];
    char time[24];

    if (id == SOURCE_HISTORY)
        return send_history(http, connection);
    if (source->version == 0)
        return send_once(connection, MHD_HTTP_SERVICE_UNAVAILABLE,
                         sentence_response("This has not been read yet.\n"));
    if (shared->response == NULL || shared->version != source->version) {
        if (shared->response != NULL)
            MHD_destroy_response(shared->response); /* freed once nobody is receiving it */
        snprintf(time, sizeof time, "%" PRId64, source->text_wall_ms);
        shared->response =
            with_header(json_response((struct span){source->text.data, source->text.len}, encoding),
                        "Lockfs-Time", time);
        shared->version = source->version;
    }
    return shared->response != NULL ? MHD_queue_response(connection, MHD_HTTP_OK, shared->response)
                                    : MHD_NO;
}

static enum MHD_Result send_named(struct http *http, struct MHD_Connection *connection,
                                  const char *name)
{
    const struct page_file *file = page_file_find(name);

    if (file != NULL)
        return send_once(connection, MHD_HTTP_OK, text_response(file->type, file->text));
    if (strcmp(name, "state") == 0)
        return send_state(http, connection);
    for (enum source_id id = 0; id < SOURCE_COUNT; id++) {
        if (strcmp(name, http->sources->all[id].name) == 0)
            return send_source(http, connection, id);
    }
    return send_once(connection, MHD_HTTP_NOT_FOUND, sentence_response("There is no such page.\n"));
}

/* Access control */

/* Returns the part of the URL after /SECRET/, or NULL if the secret is wrong. The comparison takes
 * constant time. */
static const char *after_secret(const struct http *http, const char *url)
{
    const size_t len = sizeof http->secret - 1;
    volatile int difference = 0;

    if (strlen(url) < len + 2 || url[0] != '/' || url[len + 1] != '/')
        return NULL;
    for (size_t i = 0; i < len; i++)
        difference |= url[i + 1] ^ http->secret[i];
    return difference == 0 ? url + len + 2 : NULL;
}

static void forget_unidentified(struct http *http, const struct MHD_Connection *connection)
{
    for (size_t i = 0; i < WEB_UNIDENTIFIED; i++) {
        if (http->unidentified[i] == connection)
            http->unidentified[i] = NULL;
    }
}

/* Keeps clients without the secret from using up all connections: each new connection closes the
 * oldest unauthenticated one in the ring. A limit per address would not work on loopback, and an
 * occasional byte defeats a timeout. */
static void on_connection(void *context, struct MHD_Connection *connection, void **socket_context,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http *http = context;
    struct MHD_Connection **oldest = &http->unidentified[http->next_unidentified];

    (void)socket_context;
    if (code != MHD_CONNECTION_NOTIFY_STARTED) {
        forget_unidentified(http, connection);
        return;
    }
    if (*oldest != NULL)
        shutdown(MHD_get_connection_info(*oldest, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd,
                 SHUT_RDWR);
    *oldest = connection;
    http->next_unidentified = (http->next_unidentified + 1) % WEB_UNIDENTIFIED;
}

/* libmicrohttpd calls this for the header of a request, for each part of its body, and at its end.
 * A reply to the first call makes it close the connection, so only refusals are sent then, and
 * valid requests are answered at the last call. */
static enum MHD_Result on_request(void *context, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_size, void **request)
{
    struct http *http = context;
    const char *name = after_secret(http, url);

    (void)version;
    (void)upload;
    if (name == NULL)
        return send_once(connection, MHD_HTTP_FORBIDDEN,
                         sentence_response("Open the full URL that 'lockfs web' printed.\n"));
    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
        return send_once(connection, MHD_HTTP_METHOD_NOT_ALLOWED,
                         with_header(sentence_response("Only GET and HEAD are served.\n"),
                                     MHD_HTTP_HEADER_ALLOW, "GET, HEAD"));
    if (*request != NULL)
        return *upload_size == 0 ? send_named(http, connection, name) : MHD_NO;
    forget_unidentified(http, connection);
    *request = http;
    return MHD_YES;
}

bool http_start(struct http *http, int listener, struct sources *sources)
{
    unsigned char secret[WEB_SECRET_BYTES];

    *http = (struct http){.sources = sources, .user = user_name(geteuid())};
    if (getrandom(secret, sizeof secret, 0) != sizeof secret)
        return false;
    for (size_t i = 0; i < sizeof secret; i++)
        snprintf(http->secret + 2 * i, 3, "%02x", secret[i]);
    http->daemon = MHD_start_daemon(
        MHD_USE_EPOLL, 0, NULL, NULL, on_request, http, MHD_OPTION_LISTEN_SOCKET, listener,
        MHD_OPTION_CONNECTION_LIMIT, (unsigned)WEB_CONNECTIONS, MHD_OPTION_CONNECTION_TIMEOUT,
        (unsigned)WEB_IDLE_S, MHD_OPTION_NOTIFY_CONNECTION, on_connection, http, MHD_OPTION_END);
    return http->daemon != NULL;
}

int http_prepare_poll(const struct http *http, struct pollfd *ret_poll)
{
    MHD_UNSIGNED_LONG_LONG ms;

    *ret_poll =
        (struct pollfd){.fd = MHD_get_daemon_info(http->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd,
                        .events = POLLIN};
    return MHD_get_timeout(http->daemon, &ms) == MHD_YES ? (int)MIN(ms, INT_MAX) : -1;
}

void http_advance(struct http *http)
{
    MHD_run(http->daemon);
}
