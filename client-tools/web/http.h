/*
 * Answers the requests of browsers. Every address begins with /SECRET/, and continues with
 *
 *     nothing, or a name of page/     the page and its files
 *     state                           what each source has, and how old that is
 *     status, members, locks, jobs    the last output of that source
 *     history?version=V&from=BYTE     lines of the history
 *
 * The secret is the only credential. Unlike a cookie it is not sent to other ports of the machine,
 * and a foreign site does not have it, even if its name resolves to this address.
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

    /* All browsers get the same copy of a source, which is compressed once. */
    struct shared_answer {
        uint64_t version;
        struct MHD_Response *response;
    } shared[SOURCE_COUNT][ENCODING_COUNT];

    /* A ring of the latest connections. Those that have shown the secret, or are closed, are NULL.
     */
    struct MHD_Connection *strangers[WEB_STRANGERS];
    size_t next_stranger;
};

/* Makes up a secret, and begins to serve on the socket. Returns false if that fails. */
bool http_start(struct http *http, int listener, struct sources *sources);
/* Fills in what to wait for. Returns the timeout for poll(2). */
int http_prepare_poll(const struct http *http, struct pollfd *ret_poll);
/* Serves what has come. It never blocks. */
void http_advance(struct http *http);

#endif
