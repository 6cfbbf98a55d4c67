/*
 * A test fixture for fs/membership/: machines with a fake edge, whose disk is a struct and whose
 * network does nothing by itself. The test chooses each connection and each ping.
 *
 * Each membership reads a real node of node_cluster.h. Those nodes stay connected and healthy, and
 * their actions do not reach the membership: the test calls membership_act().
 */
#ifndef TESTS_MEMBERSHIP_FIXTURE_H
#define TESTS_MEMBERSHIP_FIXTURE_H

#include "fs/membership/membership.h"
#include "node_cluster.h"

enum { SITE_IDS = 16, SITE_MACHINES = 12, SITE_CLUSTER = 77, SITE_FIRST_KEY = 1 };

/* What a membership has asked of its network. The arrays are indexed by the id of a member. */
struct peers {
    struct peers_options options;
    struct peer_endpoint first; /* of options.peers */
    bool is_connected[SITE_IDS];
    bool is_wanted[SITE_IDS];
    bool has_ping[SITE_IDS];
    struct peer_ping pings[SITE_IDS]; /* the last one */
    unsigned raft_messages;
    unsigned session_messages;
    unsigned reconnects;
    unsigned moves;
    int connect_error;
    char asked[512]; /* the hosts of a learner's search, each with a blank after it */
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
    uint64_t events; /* a bit for each type of event that was meant for the node */
    enum { TASK_UNANSWERED, TASK_DONE, TASK_FAILED } task;
    char answer[INVITATION_BYTES];
    bool has_hung_up;
    char probed[CLUSTER_ADDRESS_BYTES];  /* where the last probe was sent */
    char listens[CLUSTER_ADDRESS_BYTES]; /* for a probe */
};

struct machine {
    struct site *site;
    uint64_t id; /* of its node, and in its address 10.0.0.ID:7101 */
    struct membership_config config;
    struct membership_edge edge; /* a test may replace functions, such as by one that fails */
    struct invitation invitation;
    bool is_mute; /* site_run() does not deliver its pings */
    bool was_probed;
    int open_error;
    int random_error;
    struct daemon_run run; /* cleared by each start */
    /* The data directory. */
    struct membership_data data;
    int load_error;
    bool disk_hangs; /* no write in the background ends */
    int store_error;
    int change_error;
    unsigned stores;
    struct cluster file;
};

struct site {
    struct nodes *nodes;
    uint64_t random;
    /* The first members_count have the index of their id. Copies and new machines follow. */
    struct machine *machines[SITE_MACHINES];
    size_t members_count;
};

/* Makes the data of a cluster whose ids are given to the voters, the spares and the learners in
 * this order. Node 1 leads. No machine has started. */
struct site *site_open(uint32_t voters, uint32_t spares, uint32_t learners);
/* Also starts all machines, and connects them as a network would. */
struct site *site_open_running(uint32_t voters, uint32_t spares, uint32_t learners);
void site_close(struct site *site);
void site_connect(struct site *site);
/* Lets time pass, with timers, writes in the background, and pings between connected members. */
void site_run(struct site *site, uint64_t ms);
/* Adds a machine with a copy of the data of another. */
struct machine *site_copy(const struct machine *original);
/* Adds a machine with an empty data directory. */
struct machine *site_add(struct site *site);

/* Begins a start, and returns the result of membership_start(). */
int machine_begin(struct machine *machine, enum membership_purpose purpose);
/* A whole start that asks nobody. Returns its first error. */
int machine_start(struct machine *machine);
/* Gives it an invitation that names these hosts, up to a NULL. */
void machine_invite(struct machine *machine, const char *const *hosts);
const struct cluster *machine_cluster(const struct machine *machine);
/* The record of a member in its file `cluster`. */
struct cluster_member *machine_stored(struct machine *machine, uint64_t id);
/* The record of a member in the lock table of its node, which is made if there is none. No command
 * explains what the test changes there, so the nodes must not run afterwards. */
struct member_view *machine_record(const struct machine *machine, uint64_t id);
/* What its node is told of a member. */
const struct node_edge_peer *machine_peer(const struct machine *machine, uint64_t id);
bool machine_said(const struct machine *machine, const char *words);
bool machine_stepped(const struct machine *machine, enum node_event_type type);
/* Completes the writes in the background, unless the disk hangs. The functions below all do that.
 */
void machine_finish_writes(struct machine *machine);
void machine_end_turn(struct machine *machine);
void machine_act(struct machine *machine, struct node_action action);
/* Raft wants to send this message. Returns whether it has left. */
bool machine_sends(struct machine *machine, uint64_t to, enum raft_message_type type);
void machine_do_task(struct machine *machine, struct node_member_task task);

/* One attempt to connect, with the handshake, the hello and its answer, and a second one if a write
 * was in the way. A welcome that `from` does
 * not accept counts as PEER_REFUSED_CLUSTER. */
enum peer_refusal machine_dial(struct machine *from, struct machine *to);
/* Ends all its connections, at both ends. */
void machine_cut(struct machine *machine);
/* Delivers the last ping, if there is one. */
void machine_ping(struct machine *from, struct machine *to);
/* A node sends a hello with this description of itself. */
enum peer_refusal machine_hear(struct machine *machine, const struct cluster *speaker,
                               struct cluster_view view);
/* A node answers a hello in this way. */
void machine_hear_welcome(struct machine *machine, const struct cluster *speaker,
                          struct cluster_view view);

#endif
