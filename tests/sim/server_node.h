/*
 * Private state and functions of a simulated server that runs the real node. Shared by the files
 * that drive the node, encode its data and simulate live restarts.
 */
#ifndef TESTS_SIM_SERVER_NODE_H
#define TESTS_SIM_SERVER_NODE_H

#include "node_kind.h"
#include "tests/lib/node_inspect.h"

/* An action of the node with copies of its data, queued until it is carried out. */
struct kept_action {
    struct node_action action;
    struct message *message; /* the message for SEND and SEND_SESSION */
    struct entry entry;      /* the entry for PERSIST_ENTRY */
    uint64_t prev_term;
    char *data; /* the payload for SNAPSHOT_CHUNK, and for a REPLY with data */
};

/* State for live restarts, in which a new server continues from the checkpoint of one that has
 * died. */
struct live_restart {
    struct checkpoint *checkpoint;
    struct checkpoint_image *image; /* the checkpoint; NULL before it is first written */
    struct checkpoint_image *inherited;
    size_t image_bytes;
    bool catches_up;       /* callers are waiting for the new server to take over */
    uint64_t writes;       /* number of writes in the last commit of the checkpoint */
    uint64_t deadly_write; /* the write at which the server is to die, or 0 */
    struct kept_action *held;
    size_t held_count, held_capacity;
};

struct node_server {
    struct node *node; /* NULL if the node is not running */
    void *memory;
    size_t size;
    struct kept_action *actions;
    size_t actions_count, actions_capacity;
    size_t next;
    uint64_t now_ms;
    uint64_t timer_at_ms; /* when the node's timer is due; 0: not set */
    struct kept_commands {
        uint64_t first;     /* the oldest command that the node defers, or 0 */
        uint64_t next;      /* the first command that the oracle has not seen */
        uint64_t due_ms;    /* when the most urgent of them must be sent */
        uint64_t directory; /* where callers have queued meanwhile, or 0 */
    } kept;
    uint64_t stop_us; /* when the server was asked to stop, or 0 */
    /* On a leader: when each server last acknowledged the whole log. */
    uint64_t answered_ms[SIM_SERVERS_MAX];
    uint64_t lost_vote_us; /* when it was last demoted while it was not running */
    /* The dead voter that this leader could replace by a spare, or 0, and since when. */
    struct {
        uint64_t id, term, since_ms, checked_ms;
    } replaceable;
    bool drained;
    bool failed;
    bool leader_was_full; /* the last answer to a renewal said that the leader has no room */
    bool restored;        /* this step has restored the newest snapshot */
    uint64_t replay_first, replay_last;
    bool asking; /* node_kind_ask() is in progress */
    bool answered_at_once;
    struct node_reply answer;

    struct entries log;
    struct machine machine;
    uint64_t commit;
    struct disk_write *lazy; /* writes that nobody waits for yet */
    size_t lazy_count, lazy_capacity;

    struct blob *snapshot; /* the snapshot that the Raft core knows of */
    bool making_snapshot;
    uint8_t *received;
    size_t received_bytes, received_capacity;
    uint64_t received_index;
    struct blob *read; /* the snapshot that is being restored */
    size_t read_bytes;
    struct node_restoring restoring;

    /* The following members belong to the machine, and survive a crash of the node. */
    struct fencer fencer;
    size_t scripts[HOLDERS_SCRIPTS];
    uint8_t boot_id[BOOT_ID_BYTES];
    uint64_t file_inode; /* inode of the data directory's lock file, which changes in a clone */
    /* Handles with a promised lease, as stored in the file `holders`. */
    struct promised_handles promised;
    /* Deferred removals of lockfiles, as stored in the file `holders`. */
    struct node_removal removals[64];
    size_t removals_count;
    uint32_t format; /* newest data format that the daemon knows; 0: it announces none */
    /* The latest lease that the node has had. Its holders may rely on it even if the node does not.
     */
    struct {
        uint64_t incarnation;
        uint64_t began_us; /* earliest simulated time at which the lease can have begun */
    } lease;

    struct node_callers callers;
    struct live_restart live_restart;
};

static inline struct node_server *node_kind_of(const struct server *server)
{
    return server->kind;
}

/* node_bytes.c */
/* Returns an entry's data. Entries that the simulator does not keep as bytes are encoded into
 * `buffer`. */
struct span node_kind_entry_bytes(const struct sim *sim, const struct entry *entry,
                                  char buffer[CODEC_CHANGE_BYTES]);
/* Decodes an entry. Returns false if the bytes are invalid. */
bool node_kind_entry(struct sim *sim, uint64_t term, uint32_t type, struct span data,
                     struct entry *ret_entry);
struct message *node_kind_message(struct server *server, const struct raft_message *raft);
struct message *node_kind_session(struct server *server, uint64_t to, struct span bytes);
struct blob *node_kind_snapshot(struct server *server);
/* Saves a node whose state is that of `machine`. */
struct blob *node_kind_save(struct node *node, const struct machine *machine);
/* Loads a snapshot into a node that belongs to no server. */
void node_kind_load(struct node *node, const struct blob *blob);
/* Produce the first snapshot of a cluster that starts with existing state, record by record or as a
 * blob. */
void node_kind_each_old(const struct sim *sim, old_age_visitor *visitor, void *context);
struct blob *node_kind_save_old(struct sim *sim, const struct machine *machine);
/* Restores the next records of a snapshot, at most `count`. */
void node_kind_read(struct server *server, const struct blob *blob, size_t count);
/* Restores all remaining records. */
void node_kind_restore(struct server *server, const struct blob *blob);
/* Abandons a restore. */
void node_kind_stop_reading(struct server *server);
/* Reads the members from a snapshot's records, as the node does. */
void node_kind_members(const struct blob *blob, struct raft_member *ret_members, size_t *ret_count);
/* Updates the simulator's own state machine after a restore. */
void node_kind_restored(struct server *server, const struct blob *blob);

/* server_node_actions.c */
/* The callback for node_step(). Queues an action until it is carried out. */
void node_kind_sink(void *context, const struct node_action *action);
void node_kind_forget_actions(struct server *server);
void node_kind_drop_actions(struct server *server, size_t first);
/* Makes all writes durable at once, also those whose actions are not carried out yet. */
void node_kind_save_log(struct server *server);
/* Gives the node the entries that it has asked to replay from the disk. */
void node_kind_replay(struct server *server);
/* Hands the deferred writes to the disk. */
void node_kind_flush(struct server *server);
void node_kind_persist(struct server *server, struct disk_write write, bool urgent);
/* Carries out a NODE_ACTION_SNAPSHOT_CHUNK with these bytes. */
void node_kind_take_chunk(struct server *server, const struct node_action *action,
                          const char *data);
/* Drops the log entries that the node no longer needs. */
void node_kind_drop_log(struct server *server);
bool node_kind_carry_out(struct server *server);

/* server_node.c */
extern const struct node_limits node_kind_limits;
void node_kind_maybe_begin_snapshot(struct server *server);
/* Fills in the event for an item that comes from the disk. */
void node_kind_event_of_disk(struct server *server, const struct item *item,
                             struct node_event *event);
/* Discards the node and the in-memory state of its log and snapshots, as a crash does. */
void node_kind_forget(struct server *server);

/* live_restart.c */

/* Handles the death of a server. Its callers either wait for a live restart, or lose their open
 * files and claims. */
void live_restart_server_gone(struct server *server, bool for_good);
/* live_restart_is_possible() says before a start whether it can be a live restart.
 * live_restart_start() is called after node_init(). */
bool live_restart_is_possible(struct server *server);
void live_restart_start(struct server *server);
/* Handles NODE_ACTION_TOOK_OVER. */
void live_restart_done(struct server *server);
/* Commits the checkpoint after a step whose actions begin at `first_action`. Returns false if the
 * server has died instead. With `is_awaited`, a caller is in the middle of an operation, so the
 * next server takes over before this function returns. */
bool live_restart_commit(struct server *server, size_t first_action, bool is_awaited);
/* Called after the oracles have checked the committed step. The server may also die at this
 * point. */
void live_restart_committed(struct server *server, bool is_awaited);

#endif
