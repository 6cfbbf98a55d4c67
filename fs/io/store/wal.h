/*
 * The write-ahead log (WAL), which stores Raft's persistent state: log entries, term and vote.
 *
 * The log is a sequence of segment files of LIMIT_SEGMENT_BYTES each. A segment is filled with
 * zeros before use, so that an append changes no metadata and costs only one fdatasync. A dedicated
 * thread writes records in batches, one batch and one fdatasync at a time. Records appended in the
 * meantime form the next batch, which is written after the next wal_flush(). Each record has a
 * length, a CRC32C, a sequence number, and the number of the first record in its batch.
 *
 * The same fdatasync also stores a summary in a different disk block. The summary has the latest
 * term and vote, and the high-water mark, which is the furthest position that the log has ever
 * reached.
 *
 * Recovery reads records until it finds an invalid one. If a later batch follows that record, the
 * disk has lost data and the log is rejected. Otherwise the tail is truncated, and there are two
 * cases:
 * - The summary does not include the tail. A crash interrupted the batch before it was reported as
 *   durable, so nothing is lost.
 * - The summary includes the tail. The disk may have damaged or lost records that were reported as
 *   durable. Term and vote are taken from the summary, and wal_high_water() lies beyond the last
 *   entry, even after further restarts.
 *
 * A follower must sometimes overwrite its log to match the leader's. An entry record therefore
 * supersedes all entries from its index on, and a reset record supersedes all entries. Superseded
 * records stay in the files and are ignored. Whole segments are deleted from the front of the log
 * once a snapshot covers them or a reset follows them.
 *
 * io_uring would be faster, but Linux completes synchronous direct writes on kernel threads that
 * all programs share. On a busy machine those can stall until leases expire.
 *
 * Unless noted otherwise, call all functions from the event loop's thread.
 */
#ifndef FS_IO_STORE_WAL_H
#define FS_IO_STORE_WAL_H

#include <uv.h>

#include "fs/base/histogram.h"
#include "fs/wire/command.h"

struct wal;
struct disk; /* the file operations, which tests can replace (disk.h) */

/* Callbacks to the owner of the log. They receive the `context` that was passed to wal_open(). */
struct wal_handler {
    /* wal_open() calls `state` with the latest term and vote, and then `entry` for each entry in
     * log order. `state` and `durable` may be NULL. */
    void (*state)(void *context, uint64_t term, uint64_t vote);
    void (*entry)(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                  size_t len);
    /* Called on the event loop when all records appended with a write number up to `write` are
     * durable. */
    void (*durable)(void *context, uint64_t write);
    /* Called once, on the event loop, when a write or fdatasync has failed with the negative errno
     * `error`. Records not yet reported as durable must be considered lost, and the log accepts no
     * more. `file` is valid only during the call. */
    void (*failed)(void *context, int error, const char *file);
};

enum wal_access {
    WAL_READ_WRITE,
    WAL_READ_ONLY, /* wal_open() changes no file, and only wal_close() may follow */
    /* Like WAL_READ_ONLY, but a running daemon may be appending. The log is taken to end before the
     * first missing record, even if later records appear while it is being read. */
    WAL_READ_IN_USE,
};

struct wal_options {
    enum wal_access access;
    uint64_t segment_bytes;  /* size of new segments; 0 selects LIMIT_SEGMENT_BYTES */
    uint64_t snapshot_index; /* last entry that the snapshot covers; 0 without a snapshot */
    bool snapshot_received;  /* the snapshot came from a leader, not from this log */
    /* Skips repairing and syncing. Set this only if, since the machine booted, the previous owner
     * has halted the log, waited until it was idle, and synced the directory after all its
     * renames. */
    bool was_left_durable;
    struct histogram *sync_times; /* the caller's histogram of batch write times; may be NULL */
};

/*
 * Opens and recovers the log in `directory`, or creates a new log. The caller must have locked the
 * directory. Before any record is passed to `handler`, a torn batch is overwritten with zeros, and
 * the last valid batch is rewritten and synced. `options` may be NULL. Blocks.
 *
 * The log must start with the very first entry, or contain the last entry that the snapshot covers.
 * Otherwise it has lost data. The exception is a snapshot received from a leader: the log may then
 * end anywhere or conflict with the snapshot, and the owner resets it.
 *
 * Returns 0, or a negative errno with the file and offset in `message`: -EBADMSG if the log has
 * lost data, and -ENOSPC if the disk lacks the space that the daemon needs to start.
 */
int wal_open(uv_loop_t *loop, const struct disk *disk, const char *directory,
             const struct wal_options *options, const struct wal_handler *handler, void *context,
             char *message, size_t message_size, struct wal **ret_wal);

/* Returns the high-water mark: the latest term of any entry or reset ever written, and the highest
 * index written since that term first appeared. Both are 0 if the log has always been empty. */
struct log_position wal_high_water(const struct wal *wal);

/* Receives one entry. Returns false to stop. */
typedef bool wal_visitor(void *context, uint64_t index, uint64_t term, uint32_t type,
                         const char *data, size_t len);

/* Reads the entries `first` to `last` from disk, and passes them to `visitor` in order. Blocks.
 * Returns 0 or a negative errno. */
int wal_read(struct wal *wal, uint64_t first, uint64_t last, wal_visitor *visitor, void *context,
             char *message, size_t message_size);

/* Copies the log's in-memory list of segments, so that another thread can call wal_read() on the
 * copy while `wal` stays open. The copy cannot be used for anything else. Returns NULL if memory
 * runs out. */
struct wal *wal_copy_for_reading(const struct wal *wal);
/* Whether segments may have been deleted since the copy was taken, which would explain a failed
 * read from it. */
bool wal_copy_is_outdated(const struct wal *copy, const struct wal *wal);
void wal_free_copy(struct wal *copy); /* `copy` may be NULL */

/*
 * These functions copy a record into the next batch. `write` is a number chosen by the caller,
 * which the `durable` callback reports back, and which must never decrease. The caller must have
 * checked wal_room().
 *
 * An entry either follows the last entry, or replaces an earlier entry and all those after it. It
 * must not replace an entry at or below the index of a reset or a snapshot.
 */
void wal_append_state(struct wal *wal, uint64_t write, uint64_t term, uint64_t vote);
void wal_append_entry(struct wal *wal, uint64_t write, uint64_t index, uint64_t term, uint32_t type,
                      const char *data, size_t len);

/* Discards all entries. The log continues after entry `index` with term `term`, which a durable
 * snapshot must cover. Earlier segments are deleted once the reset is durable. */
void wal_append_reset(struct wal *wal, uint64_t write, uint64_t index, uint64_t term);

/* Returns the highest index up to which all entries are durable and not about to be replaced, or 0.
 * Entries deleted after a snapshot count as durable. A locally written snapshot must not go beyond
 * this index. */
uint64_t wal_durable_index(const struct wal *wal);

/* Starts writing the queued records, immediately or as soon as the previous batch is durable. Call
 * this once per iteration of the event loop, after all records have been appended. */
void wal_flush(struct wal *wal);

/* Cancels wal_hold() without requesting a flush. Records queued since the last wal_flush() are
 * written with the next one. */
void wal_resume(struct wal *wal);

/* Delays the next write until wal_flush() or wal_resume(). Call wal_hold() from the `durable`
 * callback, and wal_flush() or wal_resume() at the end of the event loop iteration. All records
 * appended in between then join the same batch. */
void wal_hold(struct wal *wal);

/* Writes the queued records, and runs the loop until they are durable or the log has failed.
 * Callbacks are called meanwhile. */
void wal_settle(struct wal *wal);

/* Stops writing batches permanently. Records can still be appended, but never reach the disk. */
void wal_halt(struct wal *wal);

/* Whether no batch is being written, and no segment is being created or deleted. */
bool wal_is_idle(const struct wal *wal);

/* Returns how many bytes can be appended without allocating more disk space. A record with `len`
 * bytes of data takes at most `len` + LIMIT_RECORD_OVERHEAD_BYTES. */
uint64_t wal_room(const struct wal *wal);

/* Requests that wal_room() be at least `bytes`, and returns immediately. libuv's thread pool
 * preallocates segments until there is enough room. If the filesystem is full, later calls retry at
 * most once per second. */
void wal_want_room(struct wal *wal, uint64_t bytes);

/* Whether the last attempt to preallocate a segment failed, typically because the disk is full. */
bool wal_is_short_of_room(const struct wal *wal);

/* Call this when a snapshot up to `index` is durable. It returns immediately, and libuv's thread
 * pool deletes the obsolete segments, oldest first, though possibly only after the next record is
 * written. The latest term and vote are kept. So is entry `index`, which lets recovery verify that
 * the log matches the snapshot. */
void wal_drop_until(struct wal *wal, uint64_t index);

/* Returns the total size of the records that wal_open() found and of all those appended since.
 * Never decreases. */
uint64_t wal_written_bytes(const struct wal *wal);

/* How long the write in progress has taken so far, or 0 if there is none. */
uint64_t wal_write_ms(const struct wal *wal);

/* Returns the size of the log on disk, for status output. */
uint64_t wal_disk_bytes(const struct wal *wal);

/* Waits for the batch that is being written, writes no other one, and frees the log. NULL is
 * allowed. */
void wal_close(struct wal *wal);

#endif
