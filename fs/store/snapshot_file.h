/*
 * Snapshots on disk: the state after the entries of the log up to some index, so that these entries
 * can be dropped.
 *
 * A snapshot is a file "snapshot-" and the 16 decimal digits of that index. A child process writes
 * it as "snapshot-....new", from its copy of the memory, while the daemon keeps running. When the
 * file is complete and durable, it gets its final name. Then the snapshot before it is deleted, and
 * then the entries of the log that are no longer needed. If there are two snapshots, the newer one
 * counts.
 *
 * A follower whose log ends before its leader's begins is sent the leader's snapshot. Such a file
 * ends with ".received" in its name: it was not made from this log. So the log may end before it,
 * or contradict it, without having lost anything. A thread of libuv's pool checks the file and
 * restores it into a second lock table, while the node keeps working.
 *
 * A damaged snapshot is an error. No older one is used instead, because the entries between them
 * are gone.
 *
 * Disk space for the next snapshot is reserved by a preallocated file, "reserve", which is at least
 * as large as a snapshot of the present state can be. The child writes into this file, and a new
 * one is made when the snapshot has its name. The reserve grows before the state may grow. If the
 * disk has no room for that, new work is refused, and there is still room for the next snapshot.
 */
#ifndef FS_STORE_SNAPSHOT_FILE_H
#define FS_STORE_SNAPSHOT_FILE_H

#include <sys/types.h>

#include <uv.h>

#include "fs/node.h"

struct disk;

struct snapshot_info {
    uint64_t index; /* of the last entry that it covers; 0: there is no snapshot */
    uint64_t term;  /* of that entry */
    uint64_t bytes;
    bool received; /* from a leader */
};

/* Finds the newest snapshot in `directory`, checks it, and restores `node` from it, which must be
 * as node_init() made it. Deletes older and unfinished snapshots. Blocks. Returns 0 or a negative
 * errno, with a sentence in `message` that names file and offset: -EBADMSG if it is damaged. The
 * snapshot's name may not be durable until wal_open() has synced the directory. */
int snapshot_load(const struct disk *disk, const char *directory, struct node *node,
                  struct snapshot_info *ret_info, char *message, size_t message_size);
/* Like snapshot_load(), but changes no file. */
int snapshot_peek(const struct disk *disk, const char *directory, struct node *node,
                  struct snapshot_info *ret_info, char *message, size_t message_size);

struct snapshot_writer;

struct snapshot_options {
    /* A snapshot is made when the log has grown by this many bytes since the last one, or by twice
     * the size of that one, whichever is more. 0: LIMIT_SNAPSHOT_LOG_BYTES. */
    uint64_t log_bytes;
    /* When the last snapshot is this old, LIMIT_SNAPSHOT_OLD_LOG_BYTES replaces `log_bytes`. 0:
     * never. A snapshot of an earlier server counts as old. Otherwise short-lived servers would
     * write none, and each would have more log to read than the one before. */
    uint32_t old_ms;
    /* Disk space that is reserved beyond the size of the next snapshot and an eighth more. 0:
     * LIMIT_SNAPSHOT_AHEAD_BYTES. */
    uint64_t ahead_bytes;
    /* For tests. `fork` replaces fork(2) unless it is NULL. `in_process` writes without a child,
     * which could not reach a simulated disk. */
    pid_t (*fork)(void);
    bool in_process;
};

/* Callbacks to the owner, from the loop. */
struct snapshot_handler {
    /* A snapshot is durable: the log up to `index` may be deleted. */
    void (*done)(void *context, uint64_t index);
    /* Writing a snapshot has failed. Nothing is lost, and it is tried again later. `why` is valid
     * during the call. */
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

/* Creates the writer, which saves `node` and restores a leader's snapshots into it. `last` is what
 * snapshot_load() found. Allocates the reserve, as far as the disk has room. Blocks. Returns 0 or a
 * negative errno. */
int snapshot_writer_open(uv_loop_t *loop, const struct disk *disk, const char *directory,
                         const struct snapshot_options *options, const struct snapshot_info *last,
                         struct node *node, const struct snapshot_handler *handler, void *context,
                         struct snapshot_writer **ret_writer);

/* Begins a snapshot of `node` if one is due and none is being written, and enlarges the reserve if
 * it is too small. While a snapshot is sent to another node, the log may grow by more before the
 * next one is due. `written_bytes` is wal_written_bytes(), `short_of_room` is
 * wal_is_short_of_room(). Call this after each step, except while the node reads its log back or
 * has still to be restored. A snapshot of entries that are not yet durable in the log is completed
 * by a later call, once they are. */
void snapshot_writer_consider(struct snapshot_writer *writer, const struct node *node,
                              uint64_t written_bytes, bool short_of_room);

/* False while this node makes a snapshot, or the reserve for the next one. */
bool snapshot_writer_is_idle(const struct snapshot_writer *writer);
/* Whether a snapshot is getting its final name, which is not durable yet. */
bool snapshot_writer_is_renaming(const struct snapshot_writer *writer);

/* The largest size that the next snapshot may have. node_snapshot_bytes() must not exceed it. */
uint64_t snapshot_writer_room(const struct snapshot_writer *writer);
/* Whether the disk had all the room that the reserve last asked for. */
bool snapshot_writer_room_grows(const struct snapshot_writer *writer);

/* Some bytes of a snapshot on disk. */
struct snapshot_part {
    const struct disk *disk;
    const char *directory; /* the writer's */
    struct snapshot_info info;
    uint64_t offset;
    size_t len;
    bool done; /* they are the last ones */
};

/* Finds up to `size` bytes of the newest durable snapshot from `offset` on. Returns false if that
 * is not the one up to `index`. Then send nothing: the node will ask for the newest one. */
bool snapshot_find_part(const struct snapshot_writer *writer, uint64_t index, uint64_t offset,
                        size_t size, struct snapshot_part *ret_part);
/* Blocks. Any thread may call this while the writer is open. Returns 0 or a negative errno; -ENOENT
 * if a newer snapshot has replaced this one. */
int snapshot_read_part(const struct snapshot_part *part, char *buffer);

/* Takes a part of a leader's snapshot. The parts come in order, from offset 0 to the one that is
 * `done`; if offset 0 comes again, a new snapshot begins, and the earlier parts are dropped. After
 * the last part, `received` or `refused` is called from the loop, and until then no other part may
 * come. A failed write is reported then, too. The parts stay in memory until libuv's pool
 * writes them all. That does not use the reserve. */
void snapshot_receive_chunk(struct snapshot_writer *writer, uint64_t index, uint64_t term,
                            uint64_t offset, const char *data, size_t len, bool done);

/* Abandons snapshots that are being written or received, and frees the writer. NULL is allowed. */
void snapshot_writer_close(struct snapshot_writer *writer);

#endif
