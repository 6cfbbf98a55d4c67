/*
 * The connections between the nodes of a cluster: TLS over TCP, by libuv on the daemon's loop.
 *
 * Each node connects to each of its peers and sends only on the connections that it has made; it
 * receives on those that it has accepted. So the two directions are independent, and nothing has to
 * be agreed. A learner is the exception, since nobody may be able to connect to it: it has no port,
 * and the connection that it makes carries the messages of both directions.
 *
 * On a new connection the connecting node sends a hello, and the other one accepts or refuses it.
 * After that, each frame is a message. Messages on one connection arrive in order and without gaps
 * until it ends. Messages that were sent without a connection, or shortly before it ended, are
 * lost. The node is told of each new connection (NODE_EVENT_CONNECTED) and sends again what must
 * arrive.
 *
 * The caller's duties:
 *  1. Call peers_flush() at the end of each turn in which something may have been sent. Nothing
 *     leaves before, so all messages of a turn go to a node together.
 *  2. Handlers may call everything here, except peers_disconnect(), and except between
 *     peers_begin() and peers_commit().
 *  3. What a handler receives is valid until it returns.
 */
#ifndef FS_NET_PEER_H
#define FS_NET_PEER_H

#include <uv.h>

#include "fs/membership/peer_address.h"
#include "fs/membership/peer_hello.h"
#include "fs/membership/peer_options.h"
#include "fs/membership/peer_ping.h"
#include "invitation.h"
#include "round_trip.h"

enum { PEERS_BACKLOG = 256 };

struct peers;

/* Callbacks to the owner. They are called from the loop, never from within a function of this file.
 */
struct peers_handler {
    /* Fills in the hello for another node, except `from` and `to`. `carried` must stay valid until
     * the next callback. */
    void (*make_hello)(void *context, struct peer_hello *hello);
    /* A known node has connected from `address`. To accept it, fill in answer->welcome except
     * `from`; to refuse it, `refusal` and `reason`. Everything is zero before. */
    void (*hello)(void *context, const char *address, const struct peer_hello *hello,
                  struct peer_answer *answer);
    /* A node has connected that is not among the peers, or wants to join. By default it is refused.
     * To accept it as a peer, call peers_connect() for it, and hello() follows. To admit a node
     * that joins, fill in answer->welcome except `from`, and set answer->refusal to PEER_WELCOME. A
     * learner's hello to PEER_ANYONE also arrives here, and is answered in that second way. If this
     * is NULL, all such nodes are refused. */
    void (*stranger)(void *context, const char *address, const struct peer_hello *hello,
                     struct peer_answer *answer);
    /* The node `peer` has accepted this one's hello. Return false if its answer is not acceptable,
     * and report that; the next attempt follows as after a refusal. */
    bool (*welcomed)(void *context, uint64_t peer, const struct peer_welcome *welcome);
    /* Called after welcomed() has returned true, or hello() has accepted a learner. Messages to
     * `peer` now use the new connection. */
    void (*connected)(void *context, uint64_t peer);
    /* The node `peer` has refused this one's hello. Further attempts follow slowly. `reason`
     * comes from the other node; after a failed handshake it is a phrase about that node, such as
     * "has another key". */
    void (*refused)(void *context, uint64_t peer, enum peer_refusal refusal, const char *reason);
    /* An attempt to connect has failed at all addresses. NULL: that is reported instead. */
    void (*unreachable)(void *context, const char *why);
    /* A message from the node `from`. The message itself names the same node. */
    void (*message)(void *context, uint64_t from, struct span bytes);
    /* Called after one connected(), or after all messages that were read together, so that one
     * fdatasync and one send can serve them all. */
    void (*turn_end)(void *context);
    /* A ping from the node `from`. NULL: pings are ignored. */
    void (*ping)(void *context, uint64_t from, const struct peer_ping *ping);
};

/* Replaces the host of `address`, which stands for all addresses of this machine, by the one that
 * other machines most likely reach. An empty host stands for both families, IPv4 first. */
void peers_guess_host(struct peer_address *address);

/* Listens, and begins to connect. Returns 0, or a negative errno with a sentence in `message`; the
 * loop must then run once more to close handles. The handler is not copied. */
int peers_open(uv_loop_t *loop, const struct peers_options *options,
               const struct peers_handler *handler, void *context, char *message, size_t size,
               struct peers **ret_peers);

/* Connects to one more node; the node `id` must not be there yet. Returns 0 or a negative errno:
 * EINVAL if the address has no port. */
int peers_connect(struct peers *peers, const struct peer_endpoint *option);
/* Connects to a node, which must be there, at another address from now on. */
void peers_move(struct peers *peers, const struct peer_endpoint *option);
/* Sets the name that messages use instead of the id. The node must be a peer. */
void peers_set_name(struct peers *peers, uint64_t id, const char *name);
/* Ends the pause before the next attempt to connect to a node, because it is known to be up. */
void peers_dial_now(struct peers *peers, uint64_t id);
/* On a node that only dials: sets whether it keeps a connection to the node `id`, as it does at
 * first. A call with false has no effect while the name of that node is being resolved. */
void peers_set_wanted(struct peers *peers, uint64_t id, bool is_wanted);
/* Makes one attempt to send a hello to PEER_ANYONE at an address. Only a learner may. Its answer
 * goes to welcomed(), which must return false, or to refused(). Returns false, and does nothing,
 * while the previous attempt is under way. */
bool peers_ask(struct peers *peers, const struct peer_address *address);
/* Ends the connections with a node, which must be there, and refuses it from now on. */
void peers_disconnect(struct peers *peers, uint64_t id);

/* Ends everything. No handler is called any more, and messages that were not flushed are dropped.
 * The memory is freed when the loop has nothing left to do. Returns whether that must wait for the
 * resolution of a name, which may take indefinitely. NULL is allowed. */
bool peers_close(struct peers *peers);

/* The port on which this node listens. */
uint16_t peers_port(const struct peers *peers);
/* The listening socket, or -1. It is open until it is replaced, or until peers_close(). */
int peers_listener(const struct peers *peers);
/* Accepts connections on this socket instead of the present one. Existing connections stay. Returns
 * 0, or closes `file` and returns a negative errno. */
int peers_set_listener(struct peers *peers, int file);

/* Sends one message, made of these parts, to a node. At most LIMIT_PEER_FRAME_BYTES. Dropped if
 * there is no connection. */
void peers_send(struct peers *peers, uint64_t to, const struct span *parts, size_t count);

/* Sends a message in steps: peers_begin(), peers_add() for each part, and peers_commit().
 * If peers_begin() returns false, there is no connection, and
 * the others must not be called. */
bool peers_begin(struct peers *peers, uint64_t to);
void peers_add(struct peers *peers, struct span part);
void peers_commit(struct peers *peers);

void peers_flush(struct peers *peers);

/* Closes all connections on which this node sends, so that they are made again at once, because the
 * answer of make_hello() has changed. */
void peers_reconnect(struct peers *peers);

/* Another key is in use. Closes all connections that were made with an older one, or with an
 * invitation, and connects again at once. */
void peers_key_changed(struct peers *peers);

/* The cluster's format has changed: nodes that do not know it are refused from now on. */
void peers_set_format(struct peers *peers, uint32_t format);

struct peer_counts {
    uint64_t messages_sent; /* put into the queue of a connection */
    uint64_t bytes_sent;    /* with the frames */
    uint64_t writes;        /* calls of the kernel that sent some of them */
    uint64_t messages_dropped;
    uint64_t messages_received;
    uint64_t bytes_received;
    uint64_t connects;        /* hellos of this node that were accepted */
    uint64_t refusals;        /* hellos of this node that were refused, or got a bad answer */
    uint64_t accepts;         /* hellos of the other node that were accepted */
    uint64_t accept_refusals; /* hellos of the other node that were refused */
    uint64_t overflows;       /* connections ended because too much waited to be sent */
    uint64_t faults;          /* connections ended because of what the other sent */
};

struct peer_status {
    uint64_t id;
    const char *address; /* as text; valid as long as `peers` */
    bool sends;          /* there is a connection to it */
    bool receives;       /* there is one from it */
    uint64_t heard_ms;   /* clock_ms() of the last message or hello from it; 0: there was none */
    uint64_t queued_bytes;
    struct round_trip round_trip; /* of the connection to it */
    struct peer_counts counts;
};

/* Describes the other nodes, in the order of their ids. False after the last one. */
bool peers_get_status(const struct peers *peers, size_t i, struct peer_status *ret_status);

/* The sums of the counts of all peers, including former ones. */
struct peer_counts peers_sum_counts(const struct peers *peers);

/* Whether there is a connection on which messages to this node are sent. */
bool peers_is_connected(struct peers *peers, uint64_t to);

/* Counts accepted connections that have not sent a valid hello of a known node. */
struct stranger_counts {
    uint64_t accepted;
    uint64_t faults;   /* closed because of what they sent */
    uint64_t refusals; /* another version, or a hello for another node or from an unknown one */
    uint64_t silent;   /* closed because nothing came in time */
    uint64_t crowded;  /* closed because there were too many */
};

void peers_get_stranger_counts(const struct peers *peers, struct stranger_counts *ret_counts);

#endif
