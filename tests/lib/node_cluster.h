/*
 * A test harness with a small cluster of real nodes in one process. Each node runs on a "server"
 * with its own clock, disk and callers, and messages wait in a queue. The parameter `at` selects a
 * server, counted from 1.
 *
 * Nothing happens unless the test asks for it, so a test can build an exact interleaving. It can
 * delay, lose, duplicate and reorder messages by kind, delay writes, suspend or kill a daemon, and
 * cut a machine's power.
 *
 * nodes_run() and nodes_run_until() run the cluster normally: time passes on all nodes, and
 * messages and writes complete unless they are held back. Every millisecond they check that at most
 * one of the files given to nodes_watch() has a valid claim.
 */
#ifndef TESTS_NODE_CLUSTER_H
#define TESTS_NODE_CLUSTER_H

#include "fs/node/node.h"
#include "raft/raft.h"

enum {
    NODES_MAX = 6,
    NODES_SLOTS = 1600,
    NODES_WATCHED = 8,
    NODES_RULES = 16,
    NODES_NOTICES = 32,
    NODES_FENCES = 1024, /* fences recorded per server; any beyond these are ignored */
    NODES_TTL_MS = 10000,
    NODES_ELECTION_MS = 500,
    NODES_HEARTBEAT_MS = 100,
    NODES_OP_TIMEOUT_MS = 5000,
    NODES_TIMEOUT_MS = 4000, /* how long the blocking calls below wait */
};

/* Kinds of messages, as a set of bits. */
enum nodes_kind {
    NODES_VOTE = 1,      /* votes, pre-votes and the answers to them */
    NODES_HEARTBEAT = 2, /* an append without entries */
    NODES_APPEND = 4,    /* an append with entries */
    NODES_APPEND_REPLY = 8,
    NODES_SNAPSHOT = 16, /* snapshot chunks and their replies */
    NODES_GO_AHEAD = 32, /* TimeoutNow, which starts a leadership transfer */
    NODES_RENEW = 64,
    NODES_RENEWED = 128,
    NODES_COMMANDS = 256, /* commands to a leader */
    NODES_READ = 512,     /* the request of a linearizable read (ReadIndex) */
    NODES_READ_INDEX = 1024,
    NODES_WANT = 2048, /* a leader names the command that it expects next */
    NODES_OTHER = 4096,
    NODES_ENTRIES = NODES_APPEND | NODES_SNAPSHOT, /* all messages that extend a log */
    NODES_ALL = 8191,
};

struct nodes_message {
    uint64_t from; /* `from` and `to` are node ids */
    uint64_t to;
    enum nodes_kind kind;
    uint64_t sent_ms; /* by the harness's clock, nodes->true_ms */
    char *bytes;
    size_t len;
    struct nodes_message *next;
};

/* Matching messages are lost or held back. A `from` or `to` of 0 matches any node. */
struct nodes_rule {
    uint64_t from;
    uint64_t to;
    uint32_t kinds;
    bool lose; /* true: drop the messages; false: hold them back */
};

struct nodes_entry {
    uint64_t term;
    uint32_t type;
    size_t len;
    char *data;
};

struct nodes_log {
    uint64_t base; /* entries up to this index have been dropped */
    size_t count;
    size_t capacity;
    struct nodes_entry *entries;
};

struct nodes_snapshot {
    uint64_t index; /* last index covered; 0: there is no snapshot */
    uint64_t term;
    char *bytes; /* records, each preceded by its length */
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
    char *text; /* payload of a DATA reply, or the names of DIRENTS, one per line */
};

struct nodes_server {
    uint64_t id;
    struct node *node; /* NULL while the server is down */
    void *memory;
    size_t memory_size; /* saved because a test may change the limits meanwhile */
    const char *failed;
    struct checkpoint *checkpoint;
    struct checkpoint_image *inherited;

    /* The node's clock_ms(). It runs while the daemon is stopped, and drifts from the true time. */
    uint64_t now_ms;
    int64_t drift_rest;
    uint64_t stale_ms; /* an old clock reading for the next event; 0: none */
    uint64_t timer_at_ms;
    int32_t drift_permille;

    uint32_t ttl_ms; /* the daemon's option --ttl */
    uint32_t format; /* newest data format that the daemon supports */
    uint64_t compare_ms;
    uint64_t pid_namespace; /* change this to start the daemon in another PID namespace */
    bool is_checkpointed;   /* keep a checkpoint from the next start on, for nodes_take_over() */
    bool creates_default_directory;
    /* Compare wall clocks from the next start on; the test sets them in `peers`. */
    bool compares_wall_clocks;
    /* The peers as the network layer reports them. They are up unless the test changes that. */
    struct node_io_peer peers[NODES_MAX];
    const char *host_name; /* if set at its start, the node reports itself in its member record */
    int64_t wall_ahead_ms;
    bool stopped; /* the daemon is suspended, as by SIGSTOP */
    bool cut;     /* all messages to and from this server are lost */
    bool holds_writes;
    bool dies_before_writing; /* nodes_take_over() loses the writes that are held back */
    bool holds_snapshots;     /* received snapshots wait for nodes_install() */

    /* The disk. */
    uint8_t host; /* identifies the machine; `boot` counts its boots */
    uint8_t boot;
    bool log_grows;
    bool dropped_log;
    bool never_votes;
    struct log_position high_water; /* reported at each start, unless it is zero */
    uint64_t term;
    uint64_t vote;
    struct nodes_log log; /* includes entries that are not durable yet */
    uint64_t durable_term;
    uint64_t durable_vote;
    struct nodes_log durable;
    struct nodes_write *writes;
    size_t writes_count;
    size_t writes_capacity;
    uint64_t write; /* the number of the last write */
    struct nodes_snapshot snapshot;
    struct nodes_snapshot received;
    uint64_t file_device;
    uint64_t file_inode;
    uint64_t log_room;
    uint64_t snapshot_room;
    struct node_removal removals[8];
    size_t removals_count;

    /* Work that follows the current step. */
    uint64_t replay_first;
    uint64_t replay_last;
    bool snapshot_arrived;
    struct node_restoring restoring;
    size_t restored_bytes;

    /* What the node has produced. */
    uint64_t messages; /* messages sent by or to this server, including lost ones */
    uint64_t message_bytes;
    uint64_t flushes;
    bool ready;
    bool drained;
    bool has_texts; /* some slot may have an allocated `text` */
    uint32_t next_slot;
    uint64_t incarnation;
    struct nodes_slot slots[NODES_SLOTS];
    uint64_t lost_handle; /* the handle that was last reported as lost */
    uint32_t watched_pid; /* the last process whose exit the node asked to watch */
    uint32_t on_loss_pid; /* the last process registered to get a signal if it loses its lock */
    uint32_t losses;
    struct node_io_counts io_counts;
    struct fence fences[NODES_FENCES];
    int64_t heard_ms;
    size_t notices_count;
    enum node_notice_type notices[NODES_NOTICES];
};

/* A file that a caller has open on server `at`. */
struct nodes_file {
    uint32_t at;
    uint64_t inode;
    uint64_t handle;
};

struct nodes {
    struct node_limits limits;
    uint64_t true_ms;
    uint32_t latency_ms; /* one-way delay of messages */
    uint32_t far;        /* the id of a server whose messages take `far_latency_ms` instead */
    uint32_t far_latency_ms;
    bool loses_read_leases; /* strip read leases from the leader's answers */
    uint32_t ttl_ms;
    uint32_t count; /* number of initial servers */
    uint32_t voters;
    uint64_t incarnations;
    struct nodes_server *servers[NODES_MAX + 1]; /* server i has the id i, unless it is a clone */
    struct nodes_message *first;
    struct nodes_message **last;
    struct nodes_rule rules[NODES_RULES];
    size_t rules_count;
    struct nodes_file watched[NODES_WATCHED];
    size_t watched_count;
    uint64_t valid_ms; /* total time in which a watched file had a valid claim */
    struct nodes_checkpoint *checkpoint;
};

/* node_cluster.c: clocks, disks, starts and crashes. */

/* Starts a cluster of `voters` voters, numbered from 1, followed by `learners` learners. There is
 * no leader yet. `ttl_ms` is the option --ttl. */
struct nodes *nodes_open(uint32_t voters, uint32_t learners, uint32_t ttl_ms);
/* Like nodes_open(), with room for only `pending_entries` entries in flight. */
struct nodes *nodes_open_small(uint32_t voters, uint32_t learners, uint32_t ttl_ms,
                               uint32_t pending_entries);
void nodes_close(struct nodes *nodes);
struct nodes_server *nodes_at(const struct nodes *nodes, uint32_t at);
struct raft *nodes_raft(const struct nodes *nodes, uint32_t at);

/* Kills the daemon. With `power_loss`, writes that are not durable are lost, and the next start
 * has a new boot id. */
void nodes_crash(struct nodes *nodes, uint32_t at, bool power_loss);
void nodes_start(struct nodes *nodes, uint32_t at);
/* Discards the log and the snapshot of a learner that is down. */
void nodes_drop_log(struct nodes *nodes, uint32_t at);
/* Performs a live restart: kills the daemon, runs the cluster for `pause_ms`, and starts a new
 * daemon from the old one's checkpoint (rule C18). */
void nodes_take_over(struct nodes *nodes, uint32_t at, uint64_t pause_ms);
/* Clones a server's durable data into the server number `copy`. The clone is down, and has the same
 * id, boot id and lock file until the test changes them. */
void nodes_clone(struct nodes *nodes, uint32_t at, uint32_t copy);
/* Rolls the disk of a server that is down back to that of its clone. Neither may have a snapshot.
 * The next start counts as a reboot. */
void nodes_roll_back(struct nodes *nodes, uint32_t at, uint32_t copy);

/* Stops the daemon like SIGSTOP: its clock runs, and its events wait. */
void nodes_stop(struct nodes *nodes, uint32_t at);
/* Like nodes_stop(), but just after the daemon has read the clock, so its next event has a stale
 * time. */
void nodes_stop_after_reading(struct nodes *nodes, uint32_t at);
void nodes_continue(struct nodes *nodes, uint32_t at);

/* Delivers one event, after a TIMER if that is due. */
void nodes_event(struct nodes *nodes, uint32_t at, struct node_event *event);
/* Delivers a TIMER if it is due. */
void nodes_timer(struct nodes *nodes, uint32_t at);
/* Reports the writes that were held back as durable. */
void nodes_persist(struct nodes *nodes, uint32_t at);
/* Makes the received snapshot that was held back durable. */
void nodes_install(struct nodes *nodes, uint32_t at);
/* Takes a snapshot of the applied entries, and drops them from the log. */
void nodes_make_snapshot(struct nodes *nodes, uint32_t at);
void nodes_transfer(struct nodes *nodes, uint32_t to);

/* Advances clocks without delivering any event, not even a TIMER. */
void nodes_pass(struct nodes *nodes, uint64_t ms);
void nodes_pass_at(struct nodes *nodes, uint32_t at, uint64_t ms);
void nodes_run(struct nodes *nodes, uint64_t ms);
typedef bool nodes_condition(struct nodes *nodes, const void *context);
/* Returns false if the condition does not hold within `max_ms`. */
bool nodes_run_until(struct nodes *nodes, nodes_condition *condition, const void *context,
                     uint64_t max_ms);

/* Runs until no server holds a read lease, so that reads go to the leader again and commits wait
 * only for a quorum. */
void nodes_end_read_leases(struct nodes *nodes);

/* Returns the running leader with the highest term, or 0. */
uint32_t nodes_leader(const struct nodes *nodes);
/* Runs until the server `at` leads and all running servers are ready. */
void nodes_lead(struct nodes *nodes, uint32_t at);
/* Runs until a server other than `but` leads a quorum. Returns that server, or 0. */
uint32_t nodes_elect(struct nodes *nodes, uint32_t but);

/* node_cluster_checkpoint.c: saving and restoring the whole cluster. */

/* Saves the state of the cluster, which must have no write or message in flight. Afterwards no
 * server may start or crash, and the cluster cannot be closed. */
void nodes_checkpoint(struct nodes *nodes);
/* Restores the saved state. Repeating the same calls then has the same effects. */
void nodes_rewind(struct nodes *nodes);

/* node_cluster_net.c: messages. */

/* Queues a copy of a message that a server sends. */
void nodes_send(struct nodes *nodes, uint64_t from, uint64_t to, struct span bytes);
/* Delivers all messages that are not held back, and those that they cause. No time passes. */
void nodes_settle(struct nodes *nodes);
/* Add a rule that holds back, or drops, all matching messages from now on. */
void nodes_hold(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
void nodes_lose(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
/* Removes the rule with these arguments. Messages that it held back will be delivered. */
void nodes_let_go(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
void nodes_let_go_all(struct nodes *nodes);
uint32_t nodes_count(const struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
/* Takes the first matching message from the queue, or returns NULL. The test must free it. The
 * functions that take a message accept NULL, so that a test can continue and report the failure. */
struct nodes_message *nodes_take(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
const struct nodes_message *nodes_first(const struct nodes *nodes, uint64_t from, uint64_t to,
                                        uint32_t kinds);
/* Delivers a copy of the message now, regardless of the rules. */
void nodes_give(struct nodes *nodes, const struct nodes_message *message);
struct nodes_message *nodes_duplicate(const struct nodes_message *message);
void nodes_free(struct nodes_message *message);
void nodes_drop(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds);
void nodes_cut(struct nodes *nodes, uint32_t at);
void nodes_heal(struct nodes *nodes, uint32_t at);
/* Breaks the connection of two servers, which loses its messages, and connects them again. */
void nodes_reconnect(struct nodes *nodes, uint32_t one, uint32_t other);
/* Tells both servers that they are connected. */
void nodes_connect(struct nodes *nodes, uint32_t one, uint32_t other);

/* node_cluster_calls.c: requests. The nodes_ask functions return a slot without waiting. The
 * others run the cluster for up to NODES_TIMEOUT_MS, and return 0, a negative errno, or
 * -EINPROGRESS if there is no reply yet. */
uint32_t nodes_ask(struct nodes *nodes, uint32_t at, struct node_request request, uint32_t pid);
int nodes_answer(const struct nodes *nodes, uint32_t at, uint32_t slot);
const struct node_reply *nodes_reply(const struct nodes *nodes, uint32_t at, uint32_t slot);
int nodes_wait(struct nodes *nodes, uint32_t at, uint32_t slot, uint64_t max_ms);
void nodes_interrupt(struct nodes *nodes, uint32_t at, uint32_t slot);
/* Fills in `ret_file` from the reply to nodes_ask_create(). */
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
/* Returns the inode of a lock in the root on that server, or 0. */
uint64_t nodes_lock(struct nodes *nodes, uint32_t at, const char *name);
int nodes_lookup(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name);
/* The first creates with O_EXCL, and the second opens without it. */
int nodes_claim(struct nodes *nodes, uint32_t at, const char *lock, const char *name, uint32_t pid,
                struct nodes_file *ret_file);
int nodes_open_file(struct nodes *nodes, uint32_t at, const char *lock, const char *name,
                    uint32_t pid, struct nodes_file *ret_file);
int nodes_flock(struct nodes *nodes, const struct nodes_file *file, enum node_flock how, bool wait,
                uint32_t pid);
int nodes_unlink(struct nodes *nodes, uint32_t at, const char *lock, const char *name,
                 uint32_t pid);
void nodes_release(struct nodes *nodes, const struct nodes_file *file);
/* Revokes a claim. The reply comes when the claim has ended. */
uint32_t nodes_ask_force(struct nodes *nodes, const struct nodes_file *file, uint64_t token);
/* These ioctls do not wait; they return -EINPROGRESS instead. */
int nodes_token(struct nodes *nodes, const struct nodes_file *file, uint64_t *ret_token);
int nodes_lease(struct nodes *nodes, const struct nodes_file *file, uint64_t *ret_ms);
/* Reads a control file of a lock as the process `pid`, whose parent is `parent_pid` (0: none). */
int nodes_read(struct nodes *nodes, uint32_t at, const char *lock, const char *control,
               uint32_t pid, uint32_t parent_pid, char *ret_text, size_t size);
int nodes_set(struct nodes *nodes, uint32_t at, const char *lock, const char *control,
              const char *value);
void nodes_process_ended(struct nodes *nodes, uint32_t at, uint32_t pid);
/* Adds a file to those of which at most one may have a valid claim at a time. */
void nodes_watch(struct nodes *nodes, const struct nodes_file *file);
void nodes_check_watched(struct nodes *nodes);

/* node_cluster_fencer.c: returns the fence, the record by which the fencer watches the process
 * `pid`. Its id is 0 if there is none. */
const struct fence *nodes_fence(const struct nodes *nodes, uint32_t at, uint32_t pid);
enum fence_verdict nodes_verdict(const struct nodes *nodes, uint32_t at, uint32_t pid);
/* Sends the node a fencer's report: what was done to the process, and whether it was found. */
void nodes_report(struct nodes *nodes, uint32_t at, uint32_t pid, enum fence_outcome outcome,
                  bool is_found);

/* The rest inspects a server without changing it. */
/* Counts the commands in the log of this type from `node` (0: from any). */
uint32_t nodes_logged(const struct nodes *nodes, uint32_t at, enum command_type type,
                      uint64_t node);
/* Finds the last such command that is still in the log. Its pointers are not valid. */
bool nodes_last_logged(const struct nodes *nodes, uint32_t at, enum command_type type,
                       uint64_t node, struct command *ret_command);
/* These count the claims or waiters of `node` (0: of any) in a lock, in the table of the server
 * `at`. */
uint32_t nodes_claims(const struct nodes *nodes, uint32_t at, const char *lock, uint64_t node);
uint32_t nodes_waiters(const struct nodes *nodes, uint32_t at, const char *lock, uint64_t node);
uint64_t nodes_applied(const struct nodes *nodes, uint32_t at);
bool nodes_noticed(const struct nodes *nodes, uint32_t at, enum node_notice_type type);

/* Returns the correct Unix time, without the offset of any server's wall clock. */
int64_t nodes_wall_ms(const struct nodes *nodes);

#endif
