/* The limits of `lockfs web`. */
#ifndef WEB_LIMITS_H
#define WEB_LIMITS_H

enum {
    WEB_SECRET_BYTES = 16,

    WEB_CONNECTIONS = 512,
    /* Of the connections that have not shown the secret, only the latest stay open. */
    WEB_STRANGERS = 64,
    WEB_IDLE_S = 15,

    /* A source is read at most so often, however many browsers ask. */
    WEB_INTERVAL_MS = 900,
    /* A source that is costly waits so many times the processor time of its last reading. */
    WEB_INTERVAL_FACTOR = 10,
    /* The history is followed for so long after the last request. */
    WEB_FOLLOW_MS = 10000,

    /* A longer output of the tool is refused. */
    WEB_OUTPUT_BYTES = 256 << 20,
    /* When the followed history has grown to this size, it is read anew, which drops what the
     * cluster has dropped. */
    WEB_HISTORY_BYTES = 64 << 20,
    /* One answer has at most so much of the history. */
    WEB_HISTORY_PIECE_BYTES = 1 << 20,
    /* So much is kept of the end of the tool's messages. */
    WEB_MESSAGE_BYTES = 2048,
};

#endif
