/*
 * A test fixture for fs/membership/. A "site" is a set of machines with a fake I/O layer: the disk
 * is a struct, and the network does nothing until the test makes a connection or delivers a ping.
 *
 * Each machine's membership module reads a real node from node_cluster.h. These nodes stay
 * connected and healthy. Their actions are not passed to the module; the test calls
 * membership_act() itself.
 */
#ifndef TESTS_MEMBERSHIP_FIXTURE_H
#define TESTS_MEMBERSHIP_FIXTURE_H

#include "fs/membership/membership.h"
#include "node_cluster.h"

enum { SITE_IDS = 16, SITE_MACHINES = 12, SITE_CLUSTER = 77, SITE_FIRST_KEY = 1 };

/* The fake network, which records what the membership module asks of it. The arrays are indexed by
 * member id. */
struct peers {
    struct peers_options options;
    struct peer_endpoint first; /* copy of the first element of options.peers */
    bool is_connected[SITE_IDS];
    bool is_wanted[SITE_IDS];
    bool has_ping[SITE_IDS];
    struct peer_ping pings[SITE_IDS]; /* the last ping sent to each member */
    unsigned raft_messages;
    unsigned session_messages;
    unsigned reconnects;
    unsigned moves;
    int connect_error;
    char asked[512]; /* hosts that a searching learner has asked, each followed by a space */
};

struct daemon_run {
    struct membership *membership;
    struct peers peers;
    struct node_config node_config; /* set by machine_start() */
    const struct cluster *storing;
    uint64_t timer_ms;
    char log[8192];
    bool has_stopped;
    enum exit_code exit_code;
    uint64_t events; /* a bit for each type of event sent to the node */
    enum { TASK_UNANSWERED, TASK_DONE, TASK_FAILED } task;
    char answer[JOIN_TOKEN_BYTES];
    bool has_hung_up;
    char probed[CLUSTER_ADDRESS_BYTES];  /* where the last probe was sent */
    char listens[CLUSTER_ADDRESS_BYTES]; /* the address on which the daemon waits for a probe */
};

struct machine {
    struct site *site;
    uint64_t id; /* its node id; its address is 10.0.0.ID:7101 */
    struct membership_config config;
    struct membership_io io; /* a test may replace callbacks, for example to make one fail */
    struct join_token join_token;
    bool is_mute; /* site_run() does not deliver this machine's pings */
    bool was_probed;
    uint8_t boot;
    int open_error;
    int random_error;
    struct daemon_run run; /* cleared by each start */
    /* The data directory. */
    struct membership_data data;
    uint64_t successor;       /* the identity with which a retired directory asks for a new id */
    uint64_t former_identity; /* the identity that is still stored meanwhile, or 0 */
    unsigned failing_write;   /* if not 0, the n-th write from now on fails with EIO */
    int load_error;
    bool disk_hangs; /* background writes never complete */
    int store_error;
    int change_error;
    unsigned stores;
    struct cluster file;
};

struct site {
    struct nodes *nodes;
    uint64_t random;
    /* The `members_count` members are indexed by their ids. Clones and new machines follow them. */
    struct machine *machines[SITE_MACHINES];
    size_t members_count;
};

/* Creates the data directories of a cluster, without starting any machine. Ids go to the voters
 * first, then the spares, then the learners. Node 1 leads. */
struct site *site_open(uint32_t voters, uint32_t spares, uint32_t learners);
/* Like site_open(), but also starts and connects all machines. */
struct site *site_open_running(uint32_t voters, uint32_t spares, uint32_t learners);
void site_close(struct site *site);
void site_connect(struct site *site);
/* Lets time pass, with timers, writes in the background, and pings between connected members. */
void site_run(struct site *site, uint64_t ms);
/* Adds a machine with a copy of another machine's data directory. */
struct machine *site_clone(const struct machine *original);
/* Adds a machine with an empty data directory. */
struct machine *site_add(struct site *site);

/* Begins to start the daemon, and returns the result of membership_start(). */
int machine_begin(struct machine *machine, enum membership_purpose purpose);
/* Runs a complete start that needs no answer from a peer. Returns 0 or the first error. */
int machine_start(struct machine *machine);
/* Gives the machine a join token that names `hosts`, a list that ends with NULL. */
void machine_invite(struct machine *machine, const char *const *hosts);
const struct cluster *machine_cluster(const struct machine *machine);
/* Returns a member's record in the machine's stored file `cluster`. */
struct cluster_member *machine_stored(struct machine *machine, uint64_t id);
/* Returns a member's record in the lock table of the machine's node, and creates it if necessary.
 * Changes to it bypass the log, so the nodes must not run afterwards. */
struct member_view *machine_record(const struct machine *machine, uint64_t id);
/* Returns the status of a member, as it is reported to the machine's node. */
const struct node_io_peer *machine_peer(const struct machine *machine, uint64_t id);
bool machine_said(const struct machine *machine, const char *words);
bool machine_stepped(const struct machine *machine, enum node_event_type type);
/* Completes the background writes, unless the disk hangs. All functions below do this too. */
void machine_finish_writes(struct machine *machine);
void machine_end_turn(struct machine *machine);
void machine_act(struct machine *machine, struct node_action action);
/* Asks the machine to send a Raft message of this type. Returns true if it was sent. */
bool machine_sends(struct machine *machine, uint64_t to, enum raft_message_type type);
void machine_do_task(struct machine *machine, struct node_member_task task);

/* Connects `from` to `to`: the handshake, the hello and its answer. Retries once if a pending write
 * caused a refusal. If `from` rejects the welcome, the result is PEER_REFUSED_CLUSTER. */
enum peer_refusal machine_dial(struct machine *from, struct machine *to);
/* Closes all connections of the machine, at both ends. */
void machine_cut(struct machine *machine);
/* Delivers the last ping, if there is one. */
void machine_ping(struct machine *from, struct machine *to);
/* Delivers a hello from a node whose state is `speaker`. */
enum peer_refusal machine_hear(struct machine *machine, const struct cluster *speaker);
/* Delivers a welcome, the answer to a hello, from such a node. */
void machine_hear_welcome(struct machine *machine, const struct cluster *speaker);

#endif
