/*
 * The private state of the connections between nodes. From top to bottom: peer.c opens, closes and
 * sends. peer_dial.c makes outgoing connections, and peer_accept.c accepts incoming ones.
 * peer_connection.c moves the bytes of one connection. Below these are peer_unidentified.c,
 * peer_set.c, peer_tls.c and peer_buffer.c.
 *
 * After the TLS handshake, the connecting node identifies itself with a hello. Until that is
 * accepted, an incoming connection is called unidentified. A turn is one iteration of the event
 * loop.
 */
#ifndef FS_IO_NET_PEER_INTERNAL_H
#define FS_IO_NET_PEER_INTERNAL_H

#include <net/if.h>
#include <netinet/in.h>

#include "fs/io/os/logging.h"
#include "fs/wire/format.h"
#include "peer.h"

/* The size of an address without a port, as text. A link-local address includes its interface. */
enum { PEER__FROM_BYTES = INET6_ADDRSTRLEN + IF_NAMESIZE };

/* A buffer that grows on demand. */
struct peer__buffer {
    char *data;
    size_t len;
    size_t size;
};

struct peer__tls_context;
struct peer__tls;

struct peer__connection;

/* Callbacks from a connection to its owner, which is peer_dial.c or peer_accept.c. */
struct peer__connection_handler {
    /* Handles a frame of the opening exchange: the hello on an accepted connection, or the answer
     * to the hello on an outgoing connection. */
    void (*greeting)(struct peer__connection *connection, struct span payload);
    /* handshake_failed() reports a failed TLS handshake, and lost() reports any other failure. Both
     * must close the connection. `why` is a reason for the operator. */
    void (*handshake_failed)(struct peer__connection *connection, const char *why);
    void (*lost)(struct peer__connection *connection, const char *why);
};

struct peer__connection {
    struct peers *peers;
    const struct peer__connection_handler *handler;
    struct peer *peer; /* NULL for an accepted connection until its hello is accepted */
    bool closing;
    bool ends_when_sent; /* close after the queue is sent; input is ignored */
    /* Whether the last read filled its buffer. If so, a learner's connection skips its next read,
     * so that it cannot monopolize the event loop. */
    bool has_had_turn;
    uv_tcp_t tcp;
    uv_connect_t connect;
    uv_write_t write;
    struct peer__tls *tls;
    struct peer__buffer queue;   /* plain text that was queued since the last flush */
    struct peer__buffer sealed;  /* encrypted bytes, including those of the handshake */
    struct peer__buffer sending; /* the bytes that libuv is writing */
    /* The received part of an incomplete frame. Parsing resumes when it has `held.size` bytes. */
    struct peer__buffer held;
    size_t frame_bytes_max;
    /* The number of bytes waiting to be sent, if the other side is a learner. They count against a
     * limit that all learners share. */
    size_t backlog;
    uint64_t accepted_ms;
    bool is_privileged;             /* incoming from a port that only root can bind */
    char address[PEER__FROM_BYTES]; /* the source of an incoming connection, without the port */
    struct peer__connection *next;  /* link in the list of unidentified connections, oldest first */
};

/* Rate-limits the log messages about one source address. */
struct peer__reported {
    char address[PEER__FROM_BYTES];
    uint64_t reported_ms; /* time of the last message; 0 if this slot is free */
    uint64_t left_out;
};

/* Counts the connections from one address since `since_ms`, to limit their rate. */
struct peer__source {
    char address[PEER__FROM_BYTES];
    /* This entry counts connections from privileged source ports, which have a separate limit. */
    bool is_privileged;
    uint64_t since_ms;
    uint32_t count;
};

enum { PEER__SOURCES = 32 };

enum peer__state {
    PEER__WAITING = 1, /* waiting for the timer before dialling */
    PEER__RESOLVING,
    PEER__CONNECTING,
    PEER__GREETING, /* the hello is sent, and its answer is awaited */
    PEER__CONNECTED,
    PEER__IDLE, /* not dialled, because the peer is a learner or is not wanted */
};

struct peer {
    struct peers *peers;
    uint64_t id;
    bool learner;
    struct peer_address address;
    char address_text[PEER_ADDRESS_BYTES];
    char member_name[LIMIT_MEMBER_NAME_BYTES + 1]; /* the id, until a name is set */
    /* Name and address, for log messages. */
    char name[LIMIT_MEMBER_NAME_BYTES + PEER_ADDRESS_BYTES + 16];
    enum peer__state state;
    uv_timer_t timer; /* the timeout or retry delay of the current state */
    uv_getaddrinfo_t resolve;
    struct addrinfo *addresses;
    const struct addrinfo *next_address; /* tried if the current address fails */
    /* The connections for sending and for receiving. They are the same if either side is a
     * learner. */
    struct peer__connection *out;
    struct peer__connection *in;
    /* `refunds` counts how often this learner has connected in the second that began at
     * `refunds_since_ms`. Its first few connections in each second do not count against the rate
     * limit of its address. */
    uint64_t refunds_since_ms;
    uint32_t refunds;
    uint32_t failures;     /* consecutive failures to connect */
    uint32_t keys_refused; /* how many of this node's keys the peer has refused in a row */
    /* Extra time that the peer gets to answer a hello, because earlier hellos timed out. */
    uint32_t extra_wait_ms;
    uint64_t dialled_ms;
    uint64_t connected_ms;
    bool was_hung_up; /* the last attempt ended before its hello was answered */
    bool reported_unreachable;
    bool reported_away; /* the peer was reported as unreachable or disconnected */
    uint64_t heard_ms;
    struct peer_counts counts;
    struct report_limit lost_limit;
    struct report_limit reached_limit;
    struct report_limit fault_limit;
    bool timer_is_closed;
    bool is_unflushed;
    bool removed;
    bool resolves; /* the peer has been removed, but a lookup of its host name is still running */
    struct peer *next_removed;
};

struct peers {
    uv_loop_t *loop;
    const struct peers_handler *handler;
    void *context;
    uint64_t id;
    uint32_t format; /* the cluster's format version */
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint64_t random;
    struct peer__tls_context *tls;
    uint32_t alive; /* reference count: libuv handles and requests still open */
    bool only_dials;
    bool closed;
    /* A connection or message has been reported to the handler, and its turn_end() has not been
     * called since. */
    bool in_turn;
    uint16_t port;
    uv_tcp_t *listener; /* NULL if this node does not listen */
    /* A reserve handle, used to accept and immediately close a connection when there is no memory
     * for it. */
    uv_tcp_t hung_up;
    enum {
        PEER__HUNG_UP_FREE,
        PEER__HUNG_UP_CLOSING,
        /* `hung_up` is still closing, and another connection is waiting to be accepted. */
        PEER__HUNG_UP_AWAITED,
    } hung_up_state;
    uv_timer_t accept_timer; /* resets `accepts` in the next event loop iteration */
    uint32_t accepts;        /* connections accepted in this event loop iteration */
    bool is_postponed;       /* a connection waits to be accepted in the next iteration */
    uv_timer_t unidentified_timer;
    struct peer__connection *unidentified;
    uint32_t unidentified_count;
    /* How many more bytes may be queued for learners before LIMIT_LEARNERS_QUEUE_BYTES is
     * reached. */
    int64_t learners_room;
    struct accept_counts counts;
    struct peer_counts former_counts; /* totals of the peers that were removed */
    struct peer__reported reported[LIMIT_PEER_LOGGED];
    struct peer__source sources[PEER__SOURCES];
    struct report_limit accept_limit;
    /* The message that is being built. */
    struct peer__connection *building;
    size_t building_start;
    bool building_fails;
    char read_buffer[LIMIT_PEER_READ_BYTES];
    char sealed_buffer[LIMIT_PEER_READ_BYTES]; /* encrypted input */
    size_t peers_count;
    struct peer *peers[LIMIT_PEERS]; /* sorted by id */
    uint64_t ids[LIMIT_PEERS];       /* the same ids in a compact array, for fast searches */
    size_t unflushed_count;
    struct peer *unflushed[LIMIT_PEERS]; /* peers with messages since the last flush */
    struct peer *removed;
};

/* Drops a reference when a libuv handle or request has ended. The last call frees `peers`. */
void peer__release(struct peers *peers);
/* Returns the index in `peers->peers` of the first peer whose id is greater than or equal to
 * `id`. */
size_t peer__lower_bound(const struct peers *peers, uint64_t id);
/* Changes the peer's state, and asserts that the transition is allowed. */
void peer__set_state(struct peer *peer, enum peer__state state);
struct peer *peer__find(struct peers *peers, uint64_t id);
/* The timeout for TCP acknowledgements, which is also the initial timeout for the answer to a
 * hello. */
uint32_t peer__timeout_ms(const struct peers *peers);
/* The maximum time for the TLS handshake and the hello together. */
uint32_t peer__greeting_limit_ms(const struct peers *peers);
/* Calls the handler's turn_end(), if a connection or a message has been reported to the handler
 * since turn_end() was last called. */
void peer__end_turn(struct peers *peers);

/* Appends bytes. Returns false if there is no memory. */
bool peer__buffer_add(struct peer__buffer *buffer, struct span bytes);

/* Empties the buffer, and frees its memory if that is larger than a usual burst needs. */
void peer__buffer_clear(struct peer__buffer *buffer);

/* Creates the TLS context that all of this node's connections share. The arguments are as in struct
 * peers_options. The TLS functions work on buffers, and do no I/O. Returns NULL if there is no
 * memory or OpenSSL lacks a required algorithm. */
struct peer__tls_context *peer__tls_context_new(uint64_t id, const struct peer_keys *keys,
                                                const struct join_token *join_token);
void peer__tls_context_free(struct peer__tls_context *context);
/* Creates the TLS state of a connection to the node `to`, or of an accepted one if `to` is 0. Bytes
 * to send are appended to `out`, which must outlive the state. */
struct peer__tls *peer__tls_new(const struct peer__tls_context *context, uint64_t to,
                                struct peer__buffer *out);
/* Chooses the key for an outgoing connection, before its handshake. `refused` is the number of keys
 * that the other node has refused in a row. peer__tls_choices() returns how many keys there are to
 * try. */
void peer__tls_choose_key(struct peer__tls *tls, size_t refused);
size_t peer__tls_choices(const struct peer__tls_context *context);
void peer__tls_free(struct peer__tls *tls);
/* Whether the handshake is complete: the other side has the key. */
bool peer__tls_is_ready(const struct peer__tls *tls);
/* For an accepted connection, peer__tls_is_invited() returns whether the other side used a join
 * token instead of a key. peer__tls_credential() returns the number that identifies that token or
 * key. */
bool peer__tls_is_invited(const struct peer__tls *tls);
uint64_t peer__tls_credential(const struct peer__tls *tls);
/* The id of the learner that has opened the connection; 0 if no learner has. */
uint64_t peer__tls_learner(const struct peer__tls *tls);
/* The id that the dialling node has named in the handshake, or 0 if it used a join token. */
uint64_t peer__tls_from(const struct peer__tls *tls);
/* Whether the connection's pre-shared key was derived from a key that this node no longer has. */
bool peer__tls_is_void(const struct peer__tls *tls);
/* Encrypts `plain` for sending, and stores the number of bytes consumed in `ret_taken`. An
 * unfinished handshake is continued first. No bytes are consumed until the handshake is complete,
 * and after that all of them are. Returns false if the connection has failed. */
bool peer__tls_put(struct peer__tls *tls, struct span plain, size_t *ret_taken);
/* Passes in received bytes. Then call peer__tls_read() until it returns no more. */
void peer__tls_take(struct peer__tls *tls, struct span bytes);
/* Decrypts as many received bytes as fit. Returns false if the connection has failed. */
bool peer__tls_read(struct peer__tls *tls, char *buffer, size_t size, size_t *ret_len);
/* Why the connection has failed, as a phrase about the other side, such as "has another key". */
const char *peer__tls_fault(const struct peer__tls *tls);
/* After a failed handshake, returns the reason as a refusal code. */
enum peer_refusal peer__tls_refusal(const struct peer__tls *tls);

/* Creates an outgoing connection to the peer `dialled`, or an incoming connection if `dialled` is
 * NULL. Returns NULL, with a negative errno in `ret_error`, if libuv fails or there is no
 * memory. */
struct peer__connection *peer__connection_new(struct peers *peers, struct peer *dialled, int family,
                                              const struct peer__connection_handler *handler,
                                              int *ret_error);
/* Closes a connection in any state. The caller must not use it afterwards. */
void peer__connection_close(struct peer__connection *connection);
int peer__connection_read(struct peer__connection *connection);
/* Makes the kernel end the connection if what is sent is not acknowledged in time. */
int peer__connection_set_timeout(struct peer__connection *connection);
/* Adds one frame to the send queue. Returns false if there is no room. */
bool peer__put_frame(struct peer__connection *connection, struct span payload);
bool peer__put(struct peer__connection *connection, struct span bytes);
/* Encrypts the send queue and writes it to the socket. An error closes the connection. */
void peer__flush(struct peer__connection *connection);
size_t peer__queued(const struct peer__connection *connection);

/* These close a connection that has failed. Use peer__lost() after a network error, and
 * peer__fault() after invalid input. */
void peer__lost(struct peer__connection *connection, const char *why);
void peer__fault(struct peer__connection *connection, const char *why);

/* Outgoing connections (peer_dial.c) */
int peer__dial_open(struct peer *peer);
/* Closes the peer's outgoing connection and timer. Returns whether a name lookup is still
 * running. */
bool peer__dial_close(struct peer *peer);
/* Reconnects so that the peer gets an up-to-date hello. Unlike peer__redial(), it does not
 * interrupt a TCP connect in progress, since that connection has yet to send its hello. */
void peer__redial_for_hello(struct peer *peer);
/* Closes the connection or gives up the attempt, and dials at once. Does nothing for a peer that is
 * idle or being resolved. */
void peer__redial(struct peer *peer);
/* Closes the connection, and does not reconnect until peers_set_wanted() asks for it. */
void peer__dial_stop(struct peer *peer);

/* Incoming connections (peer_accept.c, peer_unidentified.c) */
/* Logs a message about an unidentified connection, rate-limited per address. */
__attribute__((format(printf, 2, 3))) void
peer__report_unidentified(const struct peer__connection *connection, const char *format, ...);
int peer__accept_open(struct peers *peers, const struct peers_options *options, char *message,
                      size_t size);
void peer__accept_close(struct peers *peers);
void peer__unidentified_remove(struct peer__connection *connection);

#endif
