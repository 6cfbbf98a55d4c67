/* Internals of the simulated server that runs a node. */
#ifndef TESTS_SIM_SERVER_NODE_H
#define TESTS_SIM_SERVER_NODE_H

#include "node_kind.h"
#include "tests/lib/node_inspect.h"

/* An action, kept until it is carried out. */
struct kept_action {
    struct node_action action;
    struct message *message; /* of SEND, SEND_SESSION */
    struct entry entry;      /* of PERSIST_ENTRY */
    uint64_t prev_term;
    char *data; /* of SNAPSHOT_CHUNK, and of a REPLY with data */
};

/* See takeover.c. */
struct takeover {
    struct mirror *mirror;
    struct mirror_image *image; /* NULL before the first commit */
    struct mirror_image *inherited;
    size_t image_bytes;
    bool catches_up;       /* callers wait for the next server */
    uint64_t writes;       /* of the last commit */
    uint64_t deadly_write; /* 0: none */
    struct kept_action *held;
    size_t held_count, held_capacity;
};

struct node_server {
    struct node *node; /* NULL: not running */
    void *memory;
    size_t size;
    struct kept_action *actions;
    size_t actions_count, actions_capacity;
    size_t next;
    uint64_t now_ms;
    uint64_t timer_at_ms;                  /* 0: none */
    uint64_t kept_seq, kept_ms;            /* the first command that is kept back, and since when */
    uint64_t stop_us;                      /* when it was told to stop; 0: it was not */
    uint64_t answered_ms[SIM_SERVERS_MAX]; /* when it last had an answer as a leader, by slot */
    uint64_t lost_vote_us;                 /* when it was last demoted while it was not running */
    /* The dead voter that this leader could replace by a spare, or 0, and since when. */
    struct {
        uint64_t id, term, since_ms, checked_ms;
    } replaceable;
    bool drained;
    bool failed;
    bool leader_was_full; /* the last answer to a renewal said that the leader has no room */
    bool restored;        /* in this step, from the newest snapshot */
    uint64_t replay_first, replay_last;
    bool asking; /* node_kind_ask() is in progress */
    bool answered_at_once;
    struct node_reply answer;

    struct entries log;
    struct machine machine;
    uint64_t commit;
    struct disk_write *lazy; /* writes that nobody waits for yet */
    size_t lazy_count, lazy_capacity;

    struct blob *snapshot; /* the one that the core knows of */
    bool making_snapshot;
    uint8_t *received;
    size_t received_bytes, received_capacity;
    uint64_t received_index;
    struct blob *read; /* the one that is being restored */
    size_t read_bytes;
    struct node_restoring restoring;

    /* These belong to the machine, and outlive the node. */
    struct fencer fencer;
    size_t scripts[HOLDERS_SCRIPTS];
    uint8_t boot_id[BOOT_ID_BYTES];
    uint64_t file_inode;              /* of the data directory's locked file */
    struct promised_handles promised; /* in the file `holders` */
    struct node_removal removals[64]; /* in the file `holders` */
    size_t removals_count;
    uint32_t format; /* the newest one that its daemon knows; 0: it announces none */
    bool has_booted; /* since it was last ready */
    /* The latest lease that the node has had. Its holders may rely on it even if the node does not.
     */
    struct {
        uint64_t incarnation;
        uint64_t began_us; /* in true time, at the earliest */
    } lease;

    struct node_callers callers;
    struct takeover takeover;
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
/* The first snapshot of an old cluster: as records, and as a blob (see struct server_kind). */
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
/* Keeps an action until it is carried out. */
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
/* Drops the entries that the node needs no longer. */
void node_kind_drop_log(struct server *server);
bool node_kind_carry_out(struct server *server);

/* server_node.c */
extern const struct node_limits node_kind_limits;
void node_kind_maybe_begin_snapshot(struct server *server);
/* Fills in the event for an item that comes from the disk. */
void node_kind_event_of_disk(struct server *server, const struct item *item,
                             struct node_event *event);
/* Forgets the node, and what was in memory of its log and snapshots. */
void node_kind_forget(struct server *server);

/* takeover.c */

/* The server has died. Its callers wait for the next one, or lose all that they have. */
void takeover_server_gone(struct server *server, bool for_good);
/* The first is called before a start, and the second after node_init(). */
bool takeover_is_possible(struct server *server);
void takeover_start(struct server *server);
/* Handles NODE_ACTION_TOOK_OVER. */
void takeover_done(struct server *server);
/* Commits the mirror after a step whose actions begin at `first_action`. Returns false if the
 * server has died instead. With `is_awaited`, a caller is in the middle of an operation, so the
 * next server takes over before this returns. */
bool takeover_commit(struct server *server, size_t first_action, bool is_awaited);
/* Is called when the oracles have seen the committed step. The server may die here, too. */
void takeover_committed(struct server *server, bool is_awaited);

#endif
