/*
 * The connections between the nodes of a cluster: TLS over TCP, on the daemon's libuv event loop.
 *
 * Each node connects to each of its peers. It sends only on its outgoing connections and receives
 * only on the accepted ones, so the two directions need no coordination. Learners are the
 * exception, because they may be unreachable from outside: a learner has no port, and its outgoing
 * connection carries both directions.
 *
 * The connecting node first sends a hello, which the other accepts or refuses. After that, each
 * frame is a message. The messages on one connection arrive in order and without gaps. Those sent
 * without a connection, or shortly before it ends, are lost. The node is notified of each new
 * connection (NODE_EVENT_CONNECTED), and resends what must arrive.
 *
 * Rules for the caller:
 * 1. Call peers_flush() at the end of each event loop iteration (a "turn") that may have sent
 *    something. Nothing is transmitted before that, so each peer gets the messages of a turn
 *    together.
 * 2. Handlers may call any function here except peers_disconnect(). Between peers_begin() and
 *    peers_commit(), call only peers_add().
 * 3. A handler's arguments are valid only until it returns.
 */
#ifndef FS_IO_NET_PEER_H
#define FS_IO_NET_PEER_H

#include <uv.h>

#include "fs/membership/peer_address.h"
#include "fs/membership/peer_hello.h"
#include "fs/membership/peer_options.h"
#include "fs/membership/peer_ping.h"
#include "join_token.h"
#include "round_trip.h"

enum { PEERS_BACKLOG = 256 };

struct peers;

/* The caller's callbacks. They are called from the event loop, never from within a function of this
 * header. */
struct peers_handler {
    /* Fills in the hello for another node, except `from` and `to`. `carried` must stay valid until
     * the next callback. */
    void (*make_hello)(void *context, struct peer_hello *hello);
    /* A known node has connected from `address`. To accept it, fill in answer->welcome except for
     * `from`. To refuse it, set `refusal` and `reason`. `answer` is initially zeroed. */
    void (*hello)(void *context, const char *address, const struct peer_hello *hello,
                  struct peer_answer *answer);
    /* A node has connected that is not among the peers, or that wants to join. It is refused by
     * default, and always if this callback is NULL. The callback can accept it in two ways:
     * - To make the node a peer, call peers_connect() for it. hello() is called next.
     * - To admit a joining node, fill in answer->welcome except `from`, and set answer->refusal to
     *   PEER_WELCOME. Do the same to answer a learner's query from peers_ask(), which also arrives
     *   here. */
    void (*unknown_peer)(void *context, const char *address, const struct peer_hello *hello,
                         struct peer_answer *answer);
    /* The node `peer` has accepted this node's hello. If its answer is unacceptable, report why and
     * return false; the connection is then retried as after a refusal. */
    bool (*welcomed)(void *context, uint64_t peer, const struct peer_welcome *welcome);
    /* Called after welcomed() has returned true, or hello() has accepted a learner. Messages to
     * `peer` now use the new connection. */
    void (*connected)(void *context, uint64_t peer);
    /* The connection that brings the messages of `peer` was closed by the other side, or has
     * failed. This follows the last of its messages. The callback may be NULL. */
    void (*disconnected)(void *context, uint64_t peer);
    /* The node `peer` has refused this node's hello, which will be retried at a slow rate. `reason`
     * comes from that node. After a failed TLS handshake it is instead a phrase about that node,
     * such as "has another key". */
    void (*refused)(void *context, uint64_t peer, enum peer_refusal refusal, const char *reason);
    /* A connection attempt has failed at all of a peer's addresses. If this is NULL, a warning is
     * logged instead. */
    void (*unreachable)(void *context, const char *why);
    /* A message has arrived from the node `from`. The sender named inside the message has been
     * checked to match. */
    void (*message)(void *context, uint64_t from, struct span bytes);
    /* Marks the end of a batch of callbacks, so that one fdatasync and one send can serve the whole
     * batch. A batch is a call to connected() or disconnected(), or all messages that were read
     * together. */
    void (*turn_end)(void *context);
    /* A ping has arrived from the node `from`. If this is NULL, pings are ignored. */
    void (*ping)(void *context, uint64_t from, const struct peer_ping *ping);
};

/* Replaces the wildcard host in `address` with the local address that other machines can most
 * likely reach. An empty host allows both address families, and prefers IPv4. */
void peers_guess_host(struct peer_address *address);

/* Starts to listen and to connect. `handler` is not copied. Returns 0, or a negative errno with an
 * explanation in `message`. After an error, the event loop must run once more to close handles. */
int peers_open(uv_loop_t *loop, const struct peers_options *options,
               const struct peers_handler *handler, void *context, char *message, size_t size,
               struct peers **ret_peers);

/* Adds a peer, which must not exist yet, and connects to it. Returns 0 or a negative errno, which
 * is -EINVAL if the address has no port. */
int peers_connect(struct peers *peers, const struct peer_endpoint *option);
/* Changes the address of an existing peer, and reconnects. */
void peers_move(struct peers *peers, const struct peer_endpoint *option);
/* Sets the name by which log messages refer to an existing peer, instead of its id. */
void peers_set_name(struct peers *peers, uint64_t id, const char *name);
/* Skips the retry delay for a peer that is known to be up. */
void peers_dial_now(struct peers *peers, uint64_t id);
/* On a node with `only_dials`, sets whether to stay connected to peer `id`, which is the default.
 * Passing false has no effect while that peer's name is being resolved. */
void peers_set_wanted(struct peers *peers, uint64_t id, bool is_wanted);
/* Sends a learner's query for the list of voters to whichever member is at `address`. The query is
 * a single hello addressed to PEER_ANYONE. The answer goes to refused(), or to welcomed(), which
 * must return false. Returns false without doing anything while the previous query is in flight. */
bool peers_ask(struct peers *peers, const struct peer_address *address);
/* Removes an existing peer: closes its connections, and refuses it from now on. */
void peers_disconnect(struct peers *peers, uint64_t id);

/* Closes everything. No more handlers are called, and unflushed messages are dropped. The memory is
 * freed once the event loop has finished with it. Returns true if a name lookup is still running,
 * which can keep the event loop from finishing indefinitely. `peers` may be NULL. */
bool peers_close(struct peers *peers);

/* The port on which this node listens. */
uint16_t peers_port(const struct peers *peers);
/* The listening socket, or -1. It is open until it is replaced, or until peers_close(). */
int peers_listener(const struct peers *peers);
/* Replaces the listening socket with `file`, keeping the existing connections. Returns 0, or closes
 * `file` and returns a negative errno. */
int peers_set_listener(struct peers *peers, int file);

/* Queues one message, the concatenation of `parts`, of at most LIMIT_PEER_FRAME_BYTES. It is
 * dropped if there is no connection. */
void peers_send(struct peers *peers, uint64_t to, const struct span *parts, size_t count);

/* Sends a message in steps: peers_begin(), peers_add() for each part, and peers_commit().
 * If peers_begin() returns false, there is no connection, and
 * the others must not be called. */
bool peers_begin(struct peers *peers, uint64_t to);
void peers_add(struct peers *peers, struct span part);
void peers_commit(struct peers *peers);

void peers_flush(struct peers *peers);

/* Closes and at once reopens all connections on which this node sends, so that the peers get a new
 * hello. Call this when the content that make_hello() provides has changed. */
void peers_reconnect(struct peers *peers);

/* Call this after switching to a new key. It closes all connections that used an older key or a
 * join token, and reconnects at once. */
void peers_key_changed(struct peers *peers);

/* Sets the cluster's format version. Nodes that do not support it are refused from now on. */
void peers_set_format(struct peers *peers, uint32_t format);

struct peer_counts {
    uint64_t messages_sent; /* counted when they are queued */
    uint64_t bytes_sent;    /* including frame headers */
    uint64_t writes;        /* system calls for sending */
    uint64_t messages_dropped;
    uint64_t messages_received;
    uint64_t bytes_received;
    uint64_t connects;        /* hellos of this node that were accepted */
    uint64_t refusals;        /* hellos of this node that were refused, or got a bad answer */
    uint64_t accepts;         /* hellos of the other node that were accepted */
    uint64_t accept_refusals; /* hellos of the other node that were refused */
    uint64_t overflows;       /* connections closed because the send queue was full */
    uint64_t faults;          /* connections closed because of invalid input */
};

struct peer_status {
    uint64_t id;
    const char *address; /* valid for as long as `peers` is */
    bool sends;          /* there is a connection for sending to the peer */
    bool receives;       /* there is a connection for receiving from it */
    uint64_t heard_ms;   /* clock_ms() at the peer's last message or hello, or 0 */
    uint64_t queued_bytes;
    struct round_trip round_trip; /* measured on the connection for sending */
    struct peer_counts counts;
};

/* Gets the status of the i-th peer, in order of id. Returns false if there is no such peer. */
bool peers_get_status(const struct peers *peers, size_t i, struct peer_status *ret_status);

/* The sums of the counts of all peers, including former ones. */
struct peer_counts peers_sum_counts(const struct peers *peers);

/* Whether there is a connection on which messages to this node are sent. */
bool peers_is_connected(struct peers *peers, uint64_t to);

/* Counts accepted connections that have not sent a valid hello of a known node. */
struct accept_counts {
    uint64_t accepted;
    uint64_t faults;   /* closed because of invalid input */
    uint64_t refusals; /* refused for a wrong version, wrong receiver or unknown sender */
    uint64_t silent;   /* closed because no hello arrived in time */
    uint64_t crowded;  /* closed because there were too many connections */
};

void peers_get_accept_counts(const struct peers *peers, struct accept_counts *ret_counts);

#endif
