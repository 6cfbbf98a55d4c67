/*
 * A test harness with several Raft servers, each with a simulated disk, and a queue of their
 * messages. The test decides which messages are delivered and which writes become durable, and
 * when.
 *
 * The harness checks Raft's guarantees at every action, independently of the core:
 * - A term has at most one leader, which has every committed entry (thesis 3.4, 3.6.3).
 * - No two servers commit different entries at one index, and a snapshot holds what was committed.
 * - No message is sent before the writes that it depends on are durable (3.8).
 * - A read sees everything that was committed before it began (6.4).
 */
#ifndef TESTS_RAFT_CLUSTER_H
#define TESTS_RAFT_CLUSTER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/raft.h"

enum {
    CLUSTER_SERVERS_MAX = 9,
    CLUSTER_LOG_MAX = 8192,
    CLUSTER_WRITES_MAX = 4096,
    CLUSTER_QUEUE_MAX = 8192,
    CLUSTER_TERMS_MAX = 8192,
    CLUSTER_READS_MAX = 8192,
    CLUSTER_CHUNK_BYTES = 10,
    CLUSTER_ELECTION_MS = 1000,
    CLUSTER_HEARTBEAT_MS = 100,
    CLUSTER_DRIFT_PERMILLE = 50,
};

/* A log entry. `name` is a number that is unique among all entries. */
struct cluster_entry {
    struct raft_entry raft;
    uint64_t name;
};

struct cluster_snapshot {
    uint64_t index; /* last index covered; 0: there is no snapshot */
    uint64_t term;
    uint64_t name; /* unique number of the entry at that index */
    uint64_t bytes;
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t members_count;
};

struct cluster_message {
    struct raft_message raft;
    struct cluster_entry *entries; /* the entries of an APPEND */
    struct cluster_snapshot snapshot;
};

struct cluster_write {
    enum raft_action_type type;
    uint64_t term; /* `term` and `vote` are for RAFT_ACTION_PERSIST_STATE */
    uint64_t vote;
    uint64_t first; /* index of the first entry, or the new base after a reset */
    uint64_t last;
    struct cluster_entry *entries;
};

struct cluster_log {
    uint64_t base; /* entries up to this index have been dropped */
    uint64_t last;
    struct cluster_entry entries[CLUSTER_LOG_MAX];
};

struct cluster_server {
    uint64_t id;   /* transcripts show 1 as A, 2 as B, and so on */
    bool founding; /* the server knows the cluster's first configuration */
    void *memory;
    struct raft *raft;
    bool started;
    bool cut; /* all messages to and from this server are lost */
    uint64_t now_ms;
    struct cluster_log log; /* includes entries that are not durable yet */
    uint64_t commit;
    /* The highest commit index that this server has sent since it last became leader. */
    uint64_t commit_sent;
    enum raft_role role;

    uint64_t issued;
    uint64_t reported;
    struct cluster_write writes[CLUSTER_WRITES_MAX]; /* indexed by write number, from 1 */

    uint64_t disk_term;
    uint64_t disk_vote;
    uint64_t high_water_index; /* where the log ended before its tail was lost */
    uint64_t high_water_term;
    struct cluster_log disk;
    struct cluster_snapshot snapshot;

    struct cluster_snapshot incoming;
    uint64_t incoming_bytes;
    bool incoming_whole;

    uint64_t reads; /* id of the latest read */
    uint64_t read_floor[CLUSTER_READS_MAX];
    uint64_t reads_done;
};

struct cluster {
    size_t servers_count;
    struct cluster_server *servers[CLUSTER_SERVERS_MAX];
    struct raft_member members[CLUSTER_SERVERS_MAX];
    size_t members_count;
    uint32_t drift_permille;
    uint64_t seed;

    struct cluster_message *queue[CLUSTER_QUEUE_MAX];
    size_t queue_count;

    uint64_t names;
    uint64_t committed_last;
    struct cluster_entry committed[CLUSTER_LOG_MAX];
    uint64_t leaders[CLUSTER_TERMS_MAX]; /* id of the leader of each term */

    long violations;
    /* Optional callback after each action. For a SEND, `message` is the message sent. */
    void (*watch)(void *context, const struct cluster_server *server,
                  const struct raft_action *action, const struct cluster_message *message);
    void *watch_context;
};

struct cluster *cluster_new(size_t voters, size_t joining);
void cluster_free(struct cluster *cluster);
/* Adds a server without starting it. Only a founding server knows the first configuration. */
struct cluster_server *cluster_add(struct cluster *cluster, bool founding);
struct cluster_server *cluster_server(struct cluster *cluster, uint64_t id);

/* Passes one event to the server at its current time, and carries out the resulting actions. */
enum raft_error cluster_step(struct cluster *cluster, struct cluster_server *server,
                             struct raft_event event);
enum raft_error cluster_start(struct cluster *cluster, struct cluster_server *server);
void cluster_turn_end(struct cluster *cluster, struct cluster_server *server);
/* Replaces the server's process by one that has recovered from the disk, but is not started. The
 * writes up to `kept` have reached the disk, even if they were not reported. Returns false if
 * the core refuses the disk. */
bool cluster_restart(struct cluster *cluster, struct cluster_server *server, uint64_t kept);
/* Makes all writes up to number `write` durable, and reports that to the core. */
enum raft_error cluster_persisted(struct cluster *cluster, struct cluster_server *server,
                                  uint64_t write);
/* Makes a durable snapshot on the server, and drops the entries up to `log_base`. */
enum raft_error cluster_snapshot(struct cluster *cluster, struct cluster_server *server,
                                 uint64_t index, uint64_t log_base, uint64_t bytes);
/* Makes the completely received snapshot durable. */
enum raft_error cluster_installed(struct cluster *cluster, struct cluster_server *server);
enum raft_error cluster_read(struct cluster *cluster, struct cluster_server *server);

/* Takes a message out of the queue. The caller must free it. */
struct cluster_message *cluster_take(struct cluster *cluster, size_t at);
/* Puts a copy of a message at the end of the queue. */
void cluster_put(struct cluster *cluster, const struct cluster_message *message);
void cluster_message_free(struct cluster_message *message);
/* Delivers a message. The caller still owns it. */
void cluster_deliver(struct cluster *cluster, const struct cluster_message *message);
/* Delivers messages, completes writes and ends turns until nothing is left to do. No time
 * passes, and the writes of servers that are cut off stay pending. */
void cluster_settle(struct cluster *cluster);

#endif
