/*
 * The private state of the replicated log, shared by the files of this folder. events.c calls
 * actions.c, which calls log.c.
 */
#ifndef FS_NODE_REPLICATED_LOG_REPLICA_INTERNAL_H
#define FS_NODE_REPLICATED_LOG_REPLICA_INTERNAL_H

#include "fs/wire/peer_codec.h"
#include "replica.h"

/* An entry that is kept in memory until it is both applied and durable. */
struct pending_entry {
    uint64_t term;
    uint32_t chunks;
    uint32_t len;
    enum raft_entry_type entry_type;
    uint32_t growth; /* upper bound on the bytes that the entry adds to a snapshot */
};

/* The data of a new entry. */
struct proposal {
    struct span data;
    uint32_t growth; /* upper bound on the bytes that the entry adds to a snapshot */
    bool urgent;     /* somebody waits for the entry, so write it at once */
    bool ends_message;
};

enum { TERMS_KEPT = 32 };

/* The first entry of each of the latest terms, newest first. Unused items are zero. */
struct term_starts {
    struct log_position items[TERMS_KEPT];
};

struct replica {
    struct step *step;
    struct lock_table *table;
    struct raft *raft;

    /* The entries in memory: those that are not applied or not durable yet, and the latest ones
     * that a leader keeps for sending. */
    struct pending_entry *pending; /* a ring buffer, by log index */
    struct slab pending_chunks;
    uint64_t pending_first;  /* index of the oldest entry in memory */
    uint64_t pending_last;   /* index of the newest entry */
    uint64_t pending_growth; /* total `growth` of the entries in memory, plus on_disk_growth */
    uint64_t on_disk_last;   /* entries up to this index are read back from disk */
    uint64_t on_disk_growth; /* `growth` of the entries evicted from memory */
    struct replica_status status;
    uint64_t commit;
    uint64_t applied;
    uint64_t replay_last; /* last index of the entries being read back from disk, or 0 */
    const struct node_event *replayed; /* the next entry, as read back from disk */
    uint64_t deferred_ms; /* when deferred entries must be written; 0 if there are none */

    struct term_starts terms;          /* of the applied entries */
    struct term_starts restored_terms; /* of the snapshot that is being restored */

    struct raft_member *members; /* the recovered snapshot's members; RAFT_MEMBERS_MAX slots */
    size_t members_count;
    struct codec_peer_message *message;
    bool restoring; /* a leader's snapshot is replacing the lock table */

    char recalled[LIMIT_COMMAND_BYTES];
    struct codec_storage storage;
};

/* log.c */
/* Copies a new entry into memory, where it stays until it is applied and durable. */
void replica__keep_entry(struct replica *replica, uint64_t index, const struct raft_entry *entry,
                         const struct proposal *proposal);
/* Discards the entries from index `first` on. */
void replica__drop_entries(struct replica *replica, uint64_t first);
/* Whether this many more entries and bytes fit in memory and in the log. */
bool replica__has_room_for(const struct replica *replica, size_t entries, uint64_t bytes);
/* Like replica__has_room_for(), but first evicts durable entries if memory is short. */
bool replica__make_room_for(struct replica *replica, size_t entries, uint64_t bytes);
/* Handles NODE_EVENT_REPLAYED: an entry was read back from the disk. */
void replica__replayed(struct replica *replica, const struct node_event *event);

#endif
