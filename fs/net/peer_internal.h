/*
 * What the files of the connections share. peer.c opens, closes and sends; peer_dial.c makes
 * connections, and peer_accept.c accepts them; peer_connection.c sends and receives bytes.
 */
#ifndef FS_NET_PEER_INTERNAL_H
#define FS_NET_PEER_INTERNAL_H

#include <net/if.h>
#include <netinet/in.h>

#include "fs/os/report.h"
#include "fs/wire/format.h"
#include "peer.h"

/* An address without a port, as text: with the interface, where it is only valid there. */
enum { PEER__FROM_BYTES = INET6_ADDRSTRLEN + IF_NAMESIZE };

/* Bytes that grow. */
struct peer__buffer {
    char *data;
    size_t len;
    size_t size;
};

struct peer__tls_context;
struct peer__tls;

struct peer__connection {
    struct peers *peers;
    struct peer *peer; /* whose it is; accepted: NULL until it is welcomed */
    bool dialled;
    bool closing;
    bool ends_when_sent; /* nothing that comes counts any more */
    uv_tcp_t tcp;
    uv_connect_t connect;
    uv_write_t write;
    struct peer__tls *tls;
    struct peer__buffer queue;   /* since the last flush */
    struct peer__buffer sealed;  /* the same, encrypted, and what belongs to the handshake */
    struct peer__buffer sending; /* what libuv has */
    struct peer__buffer held;    /* a frame of which a part has come; `size` is what is awaited */
    size_t frame_bytes_max;
    uint64_t accepted_ms;
    bool is_privileged;             /* accepted: it comes from a port that only root can have */
    char address[PEER__FROM_BYTES]; /* accepted: where it comes from, without the port */
    struct peer__connection *next;  /* among the strangers, oldest first */
};

/* An address whose behaviour was reported recently. */
struct peer__told {
    char address[PEER__FROM_BYTES];
    uint64_t told_ms; /* 0: nobody's place */
    uint64_t left_out;
};

/* An address that has connected lately, and how often since `since_ms`. */
struct peer__caller {
    char address[PEER__FROM_BYTES];
    bool is_privileged; /* root is counted apart from the users of its machine */
    uint64_t since_ms;
    uint32_t calls;
};

enum { PEER__CALLERS = 32 };

enum peer__state {
    PEER__WAITING = 1, /* for the timer, to dial */
    PEER__RESOLVING,
    PEER__CONNECTING,
    PEER__GREETING, /* hello is said */
    PEER__CONNECTED,
};

struct peer {
    struct peers *peers;
    uint64_t id;
    struct peer_address address;
    char address_text[PEER_ADDRESS_BYTES];
    char member_name[LIMIT_MEMBER_NAME_BYTES + 1];                /* at first its id */
    char name[LIMIT_MEMBER_NAME_BYTES + PEER_ADDRESS_BYTES + 16]; /* both, for messages */
    enum peer__state state;
    uv_timer_t timer; /* of the state */
    uv_getaddrinfo_t resolve;
    struct addrinfo *addresses;
    const struct addrinfo *next_address; /* to try after the present one */
    struct peer__connection *out;
    struct peer__connection *in;
    uint32_t failures; /* in a row */
    uint64_t dialled_ms;
    uint64_t connected_ms;
    bool was_hung_up; /* the last attempt ended before its hello was answered */
    bool told_unreachable;
    bool told_away; /* that, or that a connection was lost */
    uint64_t heard_ms;
    struct peer_counts counts;
    struct report_limit lost_limit;
    struct report_limit reached_limit;
    struct report_limit fault_limit;
    bool removed;
    bool resolves; /* removed: its name is still being resolved */
    struct peer *next_removed;
};

struct peers {
    uv_loop_t *loop;
    const struct peers_handler *handler;
    void *context;
    uint64_t id;
    uint32_t format; /* of the cluster */
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint64_t random;
    struct peer__tls_context *tls;
    uint32_t alive; /* handles and requests that libuv still has */
    bool closed;
    bool in_turn; /* a turn_end() is due */
    uint16_t port;
    uv_tcp_t listener;
    uv_tcp_t hung_up; /* a connection without memory for it */
    bool hangs_up;
    bool is_called;          /* meanwhile, by another one */
    uv_timer_t accept_timer; /* begins the next turn of the loop */
    uint32_t accepts;        /* in this one */
    bool is_postponed;       /* a connection waits for the next one */
    uv_timer_t strangers_timer;
    struct peer__connection *strangers;
    uint32_t strangers_count;
    struct peers_counts counts;
    struct peer__told told[LIMIT_PEER_TOLD];
    struct peer__caller callers[PEER__CALLERS];
    struct report_limit accept_limit;
    /* The message that is being built. */
    struct peer__connection *building;
    size_t building_start;
    bool building_fails;
    char read_buffer[LIMIT_PEER_READ_BYTES];
    char sealed_buffer[LIMIT_PEER_READ_BYTES]; /* the same of what is to be decrypted */
    size_t peers_count;
    struct peer *peers[LIMIT_PEERS];
    uint64_t ids[LIMIT_PEERS]; /* of these, close together for peer__find() */
    struct peer *removed;
};

/* One handle or request of libuv has ended. The last one frees the peers. */
void peer__gone(struct peers *peers);
struct peer *peer__find(struct peers *peers, uint64_t id);
/* How long to wait for a hello, its answer, and an acknowledgement. */
uint32_t peer__patience_ms(const struct peers *peers);
/* A call of the owner's may be followed by a turn_end(). */
void peer__end_turn(struct peers *peers);

/* Adds bytes; false where there is no memory. */
bool peer__buffer_add(struct peer__buffer *buffer, struct span bytes);

/* Encryption, without I/O. A context is for all connections of this node; its arguments are those
 * of struct peers_options. NULL where there is no memory, or OpenSSL lacks what is needed. */
struct peer__tls_context *peer__tls_context_new(uint64_t id, const struct peer_keys *keys,
                                                const struct invitation *invitation);
void peer__tls_context_free(struct peer__tls_context *context);
/* One connection, to a node that was dialled, or accepted (`to` is 0). What is to be sent is added
 * to `out`, which outlives it. */
struct peer__tls *peer__tls_new(const struct peer__tls_context *context, uint64_t to,
                                struct peer__buffer *out);
void peer__tls_free(struct peer__tls *tls);
/* Whether the handshake is complete: the other side has the key. */
bool peer__tls_is_ready(const struct peer__tls *tls);
/* Of an accepted connection: whether the other side has an invitation instead of a key, and the
 * number of the one or the other. */
bool peer__tls_is_invited(const struct peer__tls *tls);
uint64_t peer__tls_credential(const struct peer__tls *tls);
/* Whether its PSK was derived from a key that this node no longer has. */
bool peer__tls_is_void(const struct peer__tls *tls);
/* Continues the handshake, and once that is complete encrypts all of `plain`; before that,
 * nothing. False where the connection has failed. */
bool peer__tls_put(struct peer__tls *tls, struct span plain, size_t *ret_taken);
/* What has come. peer__tls_read() must follow until it gives nothing more. */
void peer__tls_take(struct peer__tls *tls, struct span bytes);
/* Decrypts as much of that as has room. False where the connection has failed. */
bool peer__tls_read(struct peer__tls *tls, char *buffer, size_t size, size_t *ret_len);
/* Why it has failed: what the other side does, such as "has another key". */
const char *peer__tls_fault(const struct peer__tls *tls);

/* Connections. `dialled`: the node that it goes to; NULL: it was accepted. Returns NULL, or a
 * negative errno, if libuv fails or there is no memory. */
struct peer__connection *peer__connection_new(struct peers *peers, struct peer *dialled, int family,
                                              int *ret_error);
/* Closes a connection in any state. The caller must not use it afterwards. */
void peer__connection_close(struct peer__connection *connection);
int peer__connection_read(struct peer__connection *connection);
/* Adds one frame to the queue. False if there is no room. */
bool peer__put_frame(struct peer__connection *connection, struct span payload);
bool peer__put(struct peer__connection *connection, struct span bytes);
/* Passes the queue to the kernel. This may end the connection. */
void peer__flush(struct peer__connection *connection);
size_t peer__queued(const struct peer__connection *connection);

/* A whole frame has come. */
void peer__take_answer(struct peer__connection *connection, struct span payload);
void peer__take_hello(struct peer__connection *connection, struct span payload);
/* The connection must end, because of the network or of what the other side has sent. */
void peer__lost(struct peer__connection *connection, const char *why);
void peer__fault(struct peer__connection *connection, const char *why);

/* Dialling. */
int peer__dial_open(struct peer *peer);
/* Returns whether the resolution of a name is still running. */
bool peer__dial_close(struct peer *peer);
void peer__dial_again(struct peer *peer);
/* The same, and gives up an attempt that is under way. */
void peer__dial_anew(struct peer *peer);
/* The connection that this node has made has ended, or could not be made. */
void peer__dial_lost(struct peer *peer, const char *why);
/* The node that was dialled refuses this one, or the two cannot agree on a key. */
void peer__dial_refused(struct peer *peer, enum peer_refusal refusal, const char *sentence);

/* Accepting. */
/* Reports what a stranger has done, once in a while for each address. */
__attribute__((format(printf, 2, 3))) void
peer__tell_of_stranger(const struct peer__connection *connection, const char *format, ...);
/* Refuses a stranger without the key: `why` says what it does. */
void peer__refuse_handshake(struct peer__connection *connection, const char *why);
int peer__accept_open(struct peers *peers, const struct peers_options *options, char *message,
                      size_t size);
void peer__accept_close(struct peers *peers);
void peer__stranger_remove(struct peer__connection *connection);

#endif
