/*
 * The limits of `lockfs web`. Its server gets its data by running `lockfs` subcommands, and admits
 * only requests whose URL contains a random secret.
 */
#ifndef WEB_LIMITS_H
#define WEB_LIMITS_H

enum {
    WEB_SECRET_BYTES = 16,

    WEB_CONNECTIONS = 512,
    /* Only this many of the latest connections that have not presented the secret stay open. */
    WEB_UNIDENTIFIED = 64,
    WEB_IDLE_S = 15,

    /* The shortest interval between two runs of a subcommand, however many browsers ask. */
    WEB_INTERVAL_MS = 900,
    /* The interval is also at least this many times the CPU time of the subcommand's last run. */
    WEB_INTERVAL_FACTOR = 10,
    /* How long `lockfs log --follow` keeps running after the last request from a browser. */
    WEB_FOLLOW_MS = 10000,

    /* The maximum size of a subcommand's output. */
    WEB_OUTPUT_BYTES = 256 << 20,
    /* When the buffered history reaches this size, the server discards it and reads it again. That
     * frees the old events that the cluster itself no longer keeps. */
    WEB_HISTORY_BYTES = 64 << 20,
    /* The maximum amount of history in one HTTP response. */
    WEB_HISTORY_CHUNK_BYTES = 1 << 20,
    /* How much of the end of a subcommand's stderr is kept. */
    WEB_MESSAGE_BYTES = 2048,
};

#endif
