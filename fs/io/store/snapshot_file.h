/*
 * Snapshot files. A snapshot holds the replicated state as of some log index, so that the log
 * entries up to that index can be deleted.
 *
 * The file is named "snapshot-" followed by the index in 16 decimal digits. A forked child writes
 * it from its copy of the daemon's memory, under the name "snapshot-....new", while the daemon
 * keeps running. Once the file is complete and durable, it is renamed. Then the previous snapshot
 * is deleted, and finally the log entries that are no longer needed. If two snapshots exist, the
 * newer one is used.
 *
 * If a follower needs entries that the leader has already deleted, the leader sends its snapshot.
 * The follower stores it with the suffix ".received", which shows that it was not derived from the
 * local log. The log may then end before the snapshot or conflict with it, and this does not
 * indicate data loss. A thread of libuv's pool verifies the file and loads it into a second lock
 * table while the node keeps working.
 *
 * A damaged snapshot is an error. Falling back to an older one is impossible, because the log
 * entries between the two are gone.
 *
 * So that a full disk cannot prevent the next snapshot, its space is preallocated in the file
 * "reserve", which is at least as large as a snapshot of the current state can be. The child writes
 * into this file, and a new reserve is allocated after the rename. The state may grow only after
 * the reserve has grown. If the disk has no space for that, new work is refused.
 */
#ifndef FS_IO_STORE_SNAPSHOT_FILE_H
#define FS_IO_STORE_SNAPSHOT_FILE_H

#include <sys/types.h>

#include <uv.h>

#include "fs/node/node.h"

struct disk;

struct snapshot_info {
    uint64_t index; /* index of the last log entry included; 0 if there is no snapshot */
    uint64_t term;  /* term of the last log entry included */
    uint64_t bytes;
    bool received; /* the snapshot was received from a leader */
};

/*
 * Finds the newest snapshot in `directory`, verifies it, and loads it into `node`, which must be
 * fresh from node_init(). Deletes older and unfinished snapshots. Blocks. The snapshot's directory
 * entry may not be durable until wal_open() has synced the directory.
 *
 * Returns 0, or a negative errno with the file and offset in `message`. The error is -EBADMSG if
 * the snapshot is damaged.
 */
int snapshot_load(const struct disk *disk, const char *directory, struct node *node,
                  struct snapshot_info *ret_info, char *message, size_t message_size);
/* Like snapshot_load(), but changes no file. */
int snapshot_peek(const struct disk *disk, const char *directory, struct node *node,
                  struct snapshot_info *ret_info, char *message, size_t message_size);

struct snapshot_writer;

struct snapshot_options {
    /* A snapshot is taken when the log has grown by this many bytes since the last snapshot, or by
     * twice that snapshot's size if that is more. 0 selects LIMIT_SNAPSHOT_LOG_BYTES. */
    uint64_t log_bytes;
    /* Once the last snapshot is this old, the threshold is LIMIT_SNAPSHOT_OLD_LOG_BYTES instead of
     * `log_bytes`. 0 disables this. A snapshot from an earlier worker process always counts as old.
     * Otherwise short-lived workers would never write one, and each would have more log to replay
     * than the one before. */
    uint32_t old_ms;
    /* The reserve file has room for the next snapshot, plus an eighth of its size, plus this many
     * bytes. 0 selects LIMIT_SNAPSHOT_AHEAD_BYTES. */
    uint64_t ahead_bytes;
    /* For tests. If `fork` is not NULL, it replaces fork(2). `in_process` writes the snapshot
     * without forking, because a child could not write to a simulated disk. */
    pid_t (*fork)(void);
    bool in_process;
};

/* Callbacks to the owner of the snapshot writer. They run on the event loop. */
struct snapshot_handler {
    /* A snapshot is durable: the log up to `index` may be deleted. */
    void (*done)(void *context, uint64_t index);
    /* Writing a snapshot has failed. No data is lost, and the writer retries later. `why` is valid
     * only during the call. */
    void (*failed)(void *context, const char *why);
    /* A leader's snapshot is complete, checked, restored and durable, and has replaced any older
     * one. The owner must send NODE_EVENT_SNAPSHOT_DURABLE at once. `members` is valid during the
     * call. May be NULL if the owner never receives snapshots. */
    void (*received)(void *context, const struct snapshot_info *info,
                     const struct raft_member *members, size_t members_count);
    /* A leader's snapshot was discarded: it is damaged, is not newer than the present one, or could
     * not be written. `why` is valid during the call. */
    void (*refused)(void *context, const char *why);
};

/* Creates the snapshot writer, which takes snapshots of `node` and loads snapshots from a leader
 * into it. `last` is the result of snapshot_load(). Allocates as much of the reserve file as the
 * disk has space for. Blocks. Returns 0 or a negative errno. */
int snapshot_writer_open(uv_loop_t *loop, const struct disk *disk, const char *directory,
                         const struct snapshot_options *options, const struct snapshot_info *last,
                         struct node *node, const struct snapshot_handler *handler, void *context,
                         struct snapshot_writer **ret_writer);

/*
 * Starts a snapshot of `node` if one is due and none is being written, and grows the reserve file
 * if it is too small. While a snapshot is being sent to another node, the log may grow further than
 * usual before the next one is due. Pass wal_written_bytes() as `written_bytes`, and
 * wal_is_short_of_room() as `short_of_room`.
 *
 * Call this after each node_step(), except while the node is replaying its log or has yet to be
 * restored. If a snapshot includes entries that are not yet durable in the local log, a later call
 * completes it once they are.
 */
void snapshot_writer_consider(struct snapshot_writer *writer, const struct node *node,
                              uint64_t written_bytes, bool short_of_room);

/* Returns false while a snapshot is being written or the reserve file is being resized. */
bool snapshot_writer_is_idle(const struct snapshot_writer *writer);
/* Whether a thread of the pool may be writing to the node's memory, as it does with a snapshot from
 * the leader. */
bool snapshot_writer_is_restoring(const struct snapshot_writer *writer);
/* Whether a snapshot is being renamed to its final name, and the rename is not yet durable. */
bool snapshot_writer_is_renaming(const struct snapshot_writer *writer);

/* Returns the disk space reserved for the next snapshot, in bytes. The caller must keep
 * node_snapshot_bytes() from exceeding it. */
uint64_t snapshot_writer_room(const struct snapshot_writer *writer);
/* Whether the last attempt to grow the reserve file got all the space it asked for. */
bool snapshot_writer_room_grows(const struct snapshot_writer *writer);

/* A byte range of a snapshot file that is to be sent to another node. */
struct snapshot_part {
    const struct disk *disk;
    const char *directory; /* owned by the snapshot writer */
    struct snapshot_info info;
    uint64_t offset;
    size_t len;
    bool done; /* the range reaches the end of the file */
};

/* Describes up to `size` bytes at `offset` of the snapshot with index `index`, without reading
 * them. Returns false if that is not the newest durable snapshot. The caller should then send
 * nothing, since the node will ask for the newest one. */
bool snapshot_find_part(const struct snapshot_writer *writer, uint64_t index, uint64_t offset,
                        size_t size, struct snapshot_part *ret_part);
/* Reads the bytes of `part` into `buffer`. Blocks, and may be called from any thread while the
 * writer is open. Returns 0 or a negative errno, which is -ENOENT if a newer snapshot has replaced
 * this one. */
int snapshot_read_part(const struct snapshot_part *part, char *buffer);

/*
 * Accepts one chunk of a snapshot from the leader. Chunks must arrive in order, from offset 0 to
 * the one with `done` set. A chunk at offset 0 starts a new snapshot and discards any earlier
 * chunks.
 *
 * The chunks are buffered in memory, and written together on libuv's thread pool without using the
 * reserve file. The event loop then calls the handler's `received`, or `refused` if anything has
 * failed. Between the last chunk and that callback, no further chunk may be passed in.
 */
void snapshot_receive_chunk(struct snapshot_writer *writer, uint64_t index, uint64_t term,
                            uint64_t offset, const char *data, size_t len, bool done);

/* Abandons snapshots that are being written or received, and frees the writer. NULL is allowed. */
void snapshot_writer_close(struct snapshot_writer *writer);

#endif
