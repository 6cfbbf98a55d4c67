/*
 * The HTTP interface of `lockfs web`. A "source" is the cached output of one `lockfs` subcommand.
 * Every URL path begins with /SECRET/, followed by one of:
 *
 *     nothing, or a file in page/     the page and its assets
 *     state                           the version and age of each source
 *     status, members, locks, jobs    the latest output of that source
 *     history?version=V&from=BYTE     lines of the history
 *
 * The secret is the only credential. Unlike a cookie, it is not sent to other ports of the machine,
 * and another site does not know it, even if that site's name resolves to this address.
 */
#ifndef HTTP_H
#define HTTP_H

#include "sources.h"

enum encoding { ENCODING_PLAIN, ENCODING_GZIP, ENCODING_COUNT };

struct http {
    struct MHD_Daemon *daemon;
    struct sources *sources;
    const char *user;
    char secret[2 * WEB_SECRET_BYTES + 1];

    /* The response for one data source. It is compressed once and shared by all browsers. */
    struct shared_answer {
        uint64_t version;
        struct MHD_Response *response;
    } shared[SOURCE_COUNT][ENCODING_COUNT];

    /* A ring of the latest connections that have not presented the secret. An entry becomes NULL
     * when its connection does so, or is closed. */
    struct MHD_Connection *unidentified[WEB_UNIDENTIFIED];
    size_t next_unidentified;
};

/* Generates a random secret, and starts serving on the listening socket. Returns false on
 * failure. */
bool http_start(struct http *http, int listener, struct sources *sources);
/* Fills in the descriptor to poll, and returns the timeout for poll(2). */
int http_prepare_poll(const struct http *http, struct pollfd *ret_poll);
/* Handles pending connections and requests without blocking. */
void http_advance(struct http *http);

#endif
