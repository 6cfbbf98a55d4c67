/*
 * A test rig for fs/io/net: endpoints that connect over loopback on one event loop, and raw sockets
 * that send invalid data. Each process has its own loopback address, so its ports are free.
 */
#ifndef TESTS_PEER_RIG_H
#define TESTS_PEER_RIG_H

#include "fs/io/net/peer.h"
#include "fs/wire/peer_codec.h"

enum {
    RIG_ELECTION_MS = 100,
    RIG_HEARTBEAT_MS = 20,
    RIG_WAIT_MS = 20 * 1000,
    RIG_PORTS_MAX = 16,
    RIG_FILES_MAX = 4096
};

/* One bit for each callback that the network layer makes. */
enum rig_call {
    RIG_MAKE_HELLO = 1,
    RIG_HELLO = 2,
    RIG_WELCOMED = 4,
    RIG_CONNECTED = 8,
    RIG_REFUSED = 16,
    RIG_MESSAGE = 32,
    RIG_TURN_END = 64,
};

/* Settings for the nodes that are opened afterwards. */
extern const struct peer_keys *rig_key;
extern const struct peer_keys rig_common_key; /* the initial value of rig_key */
extern uint64_t rig_learner;                  /* peers from this id on count as learners; 0: none */

struct rig_node {
    struct peers *peers;
    uint64_t id;
    char carried[32]; /* the payload of this node's hellos and welcomes */
    /* Behaviour that the test sets. */
    enum peer_refusal refuses; /* the refusal with which the node answers hellos, if any */
    uint32_t closes_in;        /* enum rig_call bits: callbacks in which the node closes itself */
    uint32_t hello_again_in;   /* enum rig_call bits: callbacks in which it reconnects, once */
    /* What the node has observed. */
    uint32_t calls_after_close;
    uint32_t hellos;
    uint32_t unknown_hellos; /* hellos from nodes that are not among its peers */
    uint32_t gaps;           /* messages that arrived out of sequence */
    uint64_t hello_ms;       /* when the last hello arrived; below, the time since the one before */
    uint64_t hello_pause_ms;
    struct peer_hello hello; /* the last hello; its payload is in `heard_carried` */
    char heard_carried[32];
    char welcome_carried[32];
    uint32_t welcomes;
    uint32_t connects;
    uint32_t refusals;
    uint32_t messages;
    uint64_t message_bytes;
    uint32_t turn_ends;
    uint32_t wrong;       /* messages that arrived corrupted */
    uint64_t next[16];    /* the next message number expected from each sender */
    uint64_t numbers[16]; /* the next message number to send to each receiver */
    enum peer_refusal refusal;
    uint64_t disconnected; /* the last peer that was reported as disconnected */
    char reason[LIMIT_PEER_REASON_BYTES + 1];
    bool closed; /* peer_rig_close() was called */
    bool refuses_welcome;
    bool sends_when_connected;
};

uv_loop_t *rig_loop(void);
/* Return this process's loopback address, such as 127.1.2.3, and distinct free ports on it. */
const char *rig_host(void);
void rig_ports(uint16_t *ports, size_t count);

/* Opens node `id` of a cluster of `count` nodes that listen on `ports`. All the others are its
 * peers. */
int peer_rig_open(struct rig_node *node, uint64_t id, const uint16_t *ports, size_t count);
/* Opens a node with options that the test provides. */
int rig_open_with(struct rig_node *node, const struct peers_options *options, char *message,
                  size_t size);
void peer_rig_close(struct rig_node *node);
/* Runs the loop until it is idle, and closes it. Returns true if no handle was left. The next
 * rig_loop() makes a new loop. */
bool rig_end(void);

/* Runs the event loop until the condition holds. Yields false after RIG_WAIT_MS. */
#define rig_until(condition)                                                                       \
    ({                                                                                             \
        const uint64_t rig__end_ms = rig_now_ms() + RIG_WAIT_MS;                                   \
        bool rig__holds;                                                                           \
        while (!(rig__holds = (condition)) && rig_now_ms() < rig__end_ms)                          \
            rig_turn();                                                                            \
        rig__holds;                                                                                \
    })

uint64_t rig_now_ms(void);
/* Runs one iteration of the event loop, which takes a few milliseconds at most. */
void rig_turn(void);

struct peer_status rig_status(const struct rig_node *node, size_t i);
struct accept_counts rig_counts(const struct rig_node *node);

/* Queues a numbered message with `bytes` bytes that its receiver can verify. It is not flushed. */
void rig_send(struct rig_node *node, uint64_t to, size_t bytes);
/* These encode a frame into `frame`, which must be large enough, and return its length. */
size_t rig_frame_message(char *frame, uint64_t from, uint64_t to, uint64_t number, size_t bytes);
size_t rig_frame_hello(char *frame, uint64_t from, uint64_t to);
size_t rig_frame_answer(char *frame, const struct peer_answer *answer);
enum { RIG_FRAME_BYTES = LIMIT_PEER_FRAME_BYTES + 8 };

/* Raw sockets. These functions abort if a system call fails. */
int rig_connect(uint16_t port);
/* Returns a new local address, because nodes rate-limit connections from one address. */
uint32_t rig_other_host(void);
/* Connects from another local address, such as 0x7f000002 for 127.0.0.2. */
int rig_connect_from(uint32_t host, uint16_t port);
int rig_connect_from_port(uint32_t host, uint16_t from_port, uint16_t port);
int rig_listen(uint16_t port);
/* Returns -1 if no connection is waiting. */
int rig_accept(int listener);
/* Makes rig_write() and rig_read() use TLS as the node `from`: as the client of the node `to`,
 * or as the server if `to` is 0. */
void rig_encrypt(int file, uint64_t from, uint64_t to);
/* Like rig_encrypt(), as a client that authenticates with a join token. */
void rig_encrypt_invited(int file, const struct join_token *join_token);
/* Returns the encrypted form of `bytes` without sending it. */
struct span rig_seal(int file, const void *bytes, size_t len);
/* Writes without encrypting. */
void rig_write_raw(int file, const void *bytes, size_t len);
void rig_write(int file, const void *bytes, size_t len);
/* Appends the bytes received so far at `*len`. Returns true if the other side has closed. */
bool rig_read(int file, char *bytes, size_t size, size_t *len);

#endif
