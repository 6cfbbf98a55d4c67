/*
 * A small cluster of whole nodes, driven by hand: each with a clock, a disk and callers of its own,
 * and the messages between them in a queue. Nothing happens but what a test says. So a test can
 * build one interleaving, to the millisecond: hold messages back, lose, repeat and reorder them, by
 * kind; stop a daemon like SIGSTOP does, kill it, or cut the power of its machine; hold writes
 * back.
 *
 * nodes_run() and nodes_run_until() are the fair schedule: time passes for all alike, everything
 * that is not held back is delivered, everything written is durable. With files under watch it is
 * checked at each millisecond that no two of them are valid claims at once, as their nodes answer.
 */
#ifndef TESTS_NODE_CLUSTER_H
#define TESTS_NODE_CLUSTER_H

#include "fs/node.h"
#include "raft/raft.h"

enum {
    NODES_MAX = 6,
    NODES_SLOTS = 1600,
    NODES_WATCHED = 8,
    NODES_RULES = 16,
    NODES_NOTICES = 32,
    NODES_TTL_MS = 10000,
    NODES_ELECTION_MS = 500,
    NODES_HEARTBEAT_MS = 100,
    NODES_OP_TIMEOUT_MS = 5000,
    NODES_PATIENCE_MS = 4000, /* of those who wait for an answer here */
};

/* Kinds of messages, as a set of bits. */
enum nodes_kind {
    NODES_VOTE = 1,      /* votes, pre-votes and the answers to them */
    NODES_HEARTBEAT = 2, /* an append without entries */
    NODES_APPEND = 4,    /* with entries */
    NODES_APPEND_REPLY = 8,
    NODES_SNAPSHOT = 16, /* and the answers to it */
    NODES_GO_AHEAD = 32, /* of a transfer */
    NODES_RENEW = 64,
    NODES_RENEWED = 128,
    NODES_COMMANDS = 256, /* commands to a leader */
    NODES_LOOK = 512,     /* the question of a look, to a leader */
    NODES_LOOKED = 1024,
    NODES_WANT = 2048, /* a leader says which command it takes next */
    NODES_OTHER = 4096,
    NODES_ENTRIES = NODES_APPEND | NODES_SNAPSHOT, /* all by which a log grows */
    NODES_ALL = 8191,
};

struct nodes_message {
    uint64_t from; /* ids */
    uint64_t to;
    enum nodes_kind kind;
    uint64_t sent_ms; /* true time */
    char *bytes;
    size_t len;
    struct nodes_message *next;
};

/* What becomes of messages; from, to: 0: of anybody. */
struct nodes_rule {
    uint64_t from;
    uint64_t to;
    uint32_t kinds;
    bool lose; /* else they are held back */
};

struct nodes_entry {
    uint64_t term;
    uint32_t type;
    size_t len;
    char *data;
};

struct nodes_log {
    uint64_t base; /* entries up to here are gone */
    size_t count;
    size_t capacity;
    struct nodes_entry *entries;
};

struct nodes_snapshot {
    uint64_t index; /* 0: none */
    uint64_t term;
    char *bytes; /* records, each behind its length */
    size_t len;
};

struct nodes_write {
    enum node_action_type type;
    uint64_t number;
    uint64_t index;
    uint64_t term;
    uint64_t vote;
    struct nodes_entry entry;
};

struct nodes_slot {
    bool asked;
    bool answered;
    struct node_reply reply;
    char *text; /* of DATA, and the names of DIRENTS, each with a newline */
};

struct nodes_server {
    uint64_t id;
    struct node *node; /* NULL: it is down */
    void *memory;
    const char *failed;
    bool is_mirrored; /* from its next start on, so that nodes_take_over() is possible */
    struct mirror *mirror;
    struct mirror_image *inherited;

    /* As clock_ms(): it runs while the daemon is stopped, and beside the true time by its rate. */
    uint64_t now_ms;
    int64_t drift_rest;
    uint64_t stale_ms; /* the reading that the next event carries; 0: one that is made then */
    uint64_t timer_at_ms;
    int32_t drift_permille;

    uint32_t ttl_ms; /* `--ttl` */
    uint32_t format; /* the latest one that its daemon knows */
    uint64_t compare_ms;
    /* What its edge says of the others: that they are up, unless the test says otherwise. */
    struct node_edge_peer peers[NODES_MAX];
    bool stopped; /* like SIGSTOP */
    bool cut;     /* its messages are lost, both ways */
    bool holds_writes;
    bool holds_snapshots; /* that arrive: they take long to be restored and made durable */

    /* The disk. */
    uint8_t host; /* of the machine, and which boot of it */
    uint8_t boot;
    bool log_grows;
    uint64_t term;
    uint64_t vote;
    struct nodes_log log; /* as written */
    uint64_t durable_term;
    uint64_t durable_vote;
    struct nodes_log durable;
    struct nodes_write *writes;
    size_t writes_count;
    size_t writes_capacity;
    uint64_t write; /* the last one asked for */
    struct nodes_snapshot snapshot;
    struct nodes_snapshot received;
    uint64_t file_device;
    uint64_t file_inode;
    uint64_t log_room;
    uint64_t snapshot_room;

    /* What is to be done behind a step. */
    uint64_t replay_first;
    uint64_t replay_last;
    bool snapshot_arrived;
    struct node_restoring restoring;
    size_t restored_bytes;

    /* What came out. */
    uint64_t messages; /* sent by it or to it, whether they arrive or not */
    uint64_t message_bytes;
    uint64_t flushes;
    bool ready;
    bool drained;
    uint32_t next_slot;
    uint64_t incarnation;
    struct nodes_slot slots[NODES_SLOTS];
    uint64_t lost_handle; /* the last one */
    uint32_t watched_pid; /* of the last process that it wants to hear the end of */
    uint32_t on_loss_pid; /* of the last process that its supervisor is to signal at a loss */
    uint32_t losses;
    size_t notices_count;
    enum node_notice_type notices[NODES_NOTICES];
};

/* An open file of a caller, at a server. */
struct nodes_file {
    uint32_t at;
    uint64_t inode;
    uint64_t handle;
};

struct nodes {
    struct node_limits limits;
    uint64_t true_ms;
    uint32_t latency_ms; /* of messages */
    bool loses_loans;    /* a leader's answers arrive without the loan that they carry */
    uint32_t ttl_ms;
    uint32_t count; /* of those that begin the cluster: servers 1 and so on */
    uint32_t voters;
    uint64_t incarnations;
    struct nodes_server *servers[NODES_MAX + 1]; /* by place; server i has id i, copies excepted */
    struct nodes_message *first;
    struct nodes_message **last;
    struct nodes_rule rules[NODES_RULES];
    size_t rules_count;
    struct nodes_file watched[NODES_WATCHED];
    size_t watched_count;
    uint64_t valid_ms; /* how often one of these was found valid */
};

/* node_cluster.c: clocks, disks, lives. */

/* `voters` servers that vote, numbered from 1, and `learners` more. All are started; nobody leads
 * yet. `ttl_ms`: `--ttl`. */
struct nodes *nodes_open(uint32_t voters, uint32_t learners, uint32_t ttl_ms);
/* With memory for so many entries under way. */
struct nodes *nodes_open_small(uint32_t voters, uint32_t learners, uint32_t ttl_ms,
                               uint32_t pending_entries);
void nodes_close(struct nodes *nodes);
struct nodes_server *nodes_at(const struct nodes *nodes, uint32_t at);
struct raft *nodes_raft(const struct nodes *nodes, uint32_t at);

/* The daemon dies; with `power_loss` its machine does, what was not durable is lost, and a start is
 * another boot. */
void nodes_crash(struct nodes *nodes, uint32_t at, bool power_loss);
void nodes_start(struct nodes *nodes, uint32_t at);
/* The server dies, and the next one takes over from its mirror after the cluster has run for
 * `pause_ms` (rule C18). */
void nodes_take_over(struct nodes *nodes, uint32_t at, uint64_t pause_ms);
/* The data directory of a server is copied, as it is on the disk: the copy has its id. It is down;
 * its boot id and file are the same until the test says otherwise. */
void nodes_copy(struct nodes *nodes, uint32_t at, uint32_t copy);

/* Its clock runs, its events wait. */
void nodes_stop(struct nodes *nodes, uint32_t at);
/* The same, behind the reading of the clock for the first event that it takes when it goes on. */
void nodes_stop_after_reading(struct nodes *nodes, uint32_t at);
void nodes_continue(struct nodes *nodes, uint32_t at);

/* One event, behind the TIMER that is due. */
void nodes_event(struct nodes *nodes, uint32_t at, struct node_event *event);
/* TIMER, where that is due. */
void nodes_timer(struct nodes *nodes, uint32_t at);
/* Reports as durable what was written and held back. */
void nodes_persist(struct nodes *nodes, uint32_t at);
/* The snapshot that was held back is durable now. */
void nodes_install(struct nodes *nodes, uint32_t at);
/* A snapshot of what is applied is made, and the log behind it is dropped. */
void nodes_make_snapshot(struct nodes *nodes, uint32_t at);
void nodes_transfer(struct nodes *nodes, uint32_t to);

/* Clocks alone go on: no event, not even TIMER. */
void nodes_pass(struct nodes *nodes, uint64_t ms);
void nodes_pass_at(struct nodes *nodes, uint32_t at, uint64_t ms);
void nodes_run(struct nodes *nodes, uint64_t ms);
typedef bool nodes_condition(struct nodes *nodes, const void *context);
/* False where it did not come true within so long. */
bool nodes_run_until(struct nodes *nodes, nodes_condition *condition, const void *context,
                     uint64_t max_ms);

/* Runs until no server has a loan of a leader's lease, so that reads go to the leader again and
 * commits wait for a majority only. */
void nodes_end_loans(struct nodes *nodes);

/* The running server that leads in the highest term, 0: none. */
uint32_t nodes_leader(const struct nodes *nodes);
/* Runs until a server leads, is ready, and so are all others that run. */
void nodes_lead(struct nodes *nodes, uint32_t at);
/* Runs until somebody leads whom enough others follow, beside `but` (0: whoever). 0: nobody. */
uint32_t nodes_elect(struct nodes *nodes, uint32_t but);

/* node_cluster_net.c: messages. */

/* Sent by a server's step. Its bytes are copied. */
void nodes_send(struct nodes *nodes, uint64_t from, uint64_t to, struct span bytes);
/* Delivers whatever may be, and what comes of it, without time passing. */
void nodes_settle(struct nodes *nodes);
/* From now on, messages of these kinds wait, or are lost. */
void nodes_hold(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
void nodes_lose(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
/* Ends that, as it was said. Those that were held back will be delivered. */
void nodes_let_go(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
void nodes_let_go_all(struct nodes *nodes);
uint32_t nodes_count(const struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
/* The first such message that waits; it is the test's, NULL: there is none. What takes a message
 * does nothing with none, so that a test may go on to say what it did not get. */
struct nodes_message *nodes_take(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
const struct nodes_message *nodes_first(const struct nodes *nodes, uint64_t from, uint64_t to,
                                        uint32_t kinds);
/* Delivers a copy of it now, whatever the rules say. */
void nodes_give(struct nodes *nodes, const struct nodes_message *message);
struct nodes_message *nodes_duplicate(const struct nodes_message *message);
void nodes_free(struct nodes_message *message);
void nodes_drop(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
void nodes_cut(struct nodes *nodes, uint32_t at);
void nodes_heal(struct nodes *nodes, uint32_t at);
/* The connection of two servers is lost, with what is under way on it, and made anew. */
void nodes_reconnect(struct nodes *nodes, uint32_t one, uint32_t other);
/* It is made (again). */
void nodes_connect(struct nodes *nodes, uint32_t one, uint32_t other);

/* node_cluster_calls.c: callers. Each call gives 0 or a negative errno, -EINPROGRESS where there is
 * no answer yet. Those with a slot do not wait; the others run the cluster for as long as
 * NODES_PATIENCE_MS. */
uint32_t nodes_ask(struct nodes *nodes, uint32_t at, struct node_request request, uint32_t pid);
int nodes_answer(const struct nodes *nodes, uint32_t at, uint32_t slot);
const struct node_reply *nodes_reply(const struct nodes *nodes, uint32_t at, uint32_t slot);
int nodes_wait(struct nodes *nodes, uint32_t at, uint32_t slot, uint64_t max_ms);
void nodes_interrupt(struct nodes *nodes, uint32_t at, uint32_t slot);
/* Takes the file from the answer of nodes_ask_create(). */
void nodes_file_of(const struct nodes *nodes, uint32_t at, uint32_t slot,
                   struct nodes_file *ret_file);

uint32_t nodes_ask_lookup(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name);
uint32_t nodes_ask_create(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name,
                          bool exclusive, uint32_t pid);
uint32_t nodes_ask_flock(struct nodes *nodes, const struct nodes_file *file, enum node_flock how,
                         bool wait, uint32_t pid);
uint32_t nodes_ask_fcntl(struct nodes *nodes, const struct nodes_file *file, enum node_flock how,
                         bool wait, uint64_t owner, uint32_t pid);

int nodes_mkdir(struct nodes *nodes, uint32_t at, const char *name);
/* The inode of a lock of the root there, 0: none. */
uint64_t nodes_lock(struct nodes *nodes, uint32_t at, const char *name);
int nodes_lookup(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name);
/* O_EXCL; and a plain open. */
int nodes_claim(struct nodes *nodes, uint32_t at, const char *lock, const char *name, uint32_t pid,
                struct nodes_file *ret_file);
int nodes_open_file(struct nodes *nodes, uint32_t at, const char *lock, const char *name,
                    uint32_t pid, struct nodes_file *ret_file);
int nodes_flock(struct nodes *nodes, const struct nodes_file *file, enum node_flock how, bool wait,
                uint32_t pid);
int nodes_unlink(struct nodes *nodes, uint32_t at, const char *lock, const char *name,
                 uint32_t pid);
void nodes_release(struct nodes *nodes, const struct nodes_file *file);
/* Revokes; answered when what is revoked has ended. */
uint32_t nodes_ask_force(struct nodes *nodes, const struct nodes_file *file, uint64_t token);
/* The answer of ioctl, at once or not (-EINPROGRESS). */
int nodes_token(struct nodes *nodes, const struct nodes_file *file, uint64_t *ret_token);
int nodes_lease(struct nodes *nodes, const struct nodes_file *file, uint64_t *ret_ms);
/* A control file of a lock, as `pid` reads it; its parent is `parent_pid`, 0: none. */
int nodes_read(struct nodes *nodes, uint32_t at, const char *lock, const char *control,
               uint32_t pid, uint32_t parent_pid, char *ret_text, size_t size);
int nodes_set(struct nodes *nodes, uint32_t at, const char *lock, const char *control,
              const char *value);
void nodes_process_ended(struct nodes *nodes, uint32_t at, uint32_t pid);
/* It is checked from now on that no two of these are valid at once. */
void nodes_watch(struct nodes *nodes, const struct nodes_file *file);
void nodes_check_watched(struct nodes *nodes);

/* Looks into a server. */
/* Entries of its log with a command of this type, written or gone; of a node (0: of any). */
uint32_t nodes_logged(const struct nodes *nodes, uint32_t at, enum command_type type,
                      uint64_t node);
/* The last such command, where its entry is still there; without the bytes that it points to. */
bool nodes_last_logged(const struct nodes *nodes, uint32_t at, enum command_type type,
                       uint64_t node, struct command *ret_command);
/* Claims of a node (0: of any) on the files of a lock, as the table there has them. */
uint32_t nodes_claims(const struct nodes *nodes, uint32_t at, const char *lock, uint64_t node);
uint32_t nodes_waiters(const struct nodes *nodes, uint32_t at, const char *lock, uint64_t node);
uint64_t nodes_applied(const struct nodes *nodes, uint32_t at);
bool nodes_noticed(const struct nodes *nodes, uint32_t at, enum node_notice_type type);

#endif
