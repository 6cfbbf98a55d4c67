/*
 * The log on disk: what Raft must not forget, in segments, which are files filled with zeros.
 *
 * A segment has LIMIT_SEGMENT_BYTES. It is filled with zeros before its first use, so an append
 * changes no metadata and costs one fdatasync. Each record has a length, a CRC32C, its number, and
 * the number of the first record of the batch with which it was written. Batches are written one
 * after another by a thread of the log's own, each with one fdatasync. Records that are appended
 * meanwhile go into the next batch, which is written after the next wal_flush().
 *
 * The same fdatasync makes a summary durable in another block: the latest term and vote, and the
 * high-water mark, which says how far the entries have ever reached.
 *
 * Recovery reads record after record, and the first one that is not valid ends the log. If a later
 * batch follows, the disk has lost data, and the log is refused. Otherwise the rest is cut off. If
 * the summary does not cover that rest, a crash interrupted the batch before it was reported
 * durable. If it does, the disk may have damaged or lost what was reported. Term and vote are then
 * taken from the summary, and wal_high_water() lies beyond the last entry, also after later starts.
 *
 * An entry replaces everything that the log has from its index on, and a reset replaces all
 * entries, when a follower takes over its leader's log. Replaced records stay in the files and are
 * ignored.
 *
 * io_uring would be faster, but Linux finishes synchronous direct writes on workers that all
 * programs share. On a busy machine these may stall until leases run out.
 *
 * Whole segments are deleted from the front of the log when a snapshot covers them, or when they
 * precede a reset.
 *
 * All functions run on the loop's thread, apart from the writing thread and the work that libuv's
 * pool does.
 */
#ifndef FS_STORE_WAL_H
#define FS_STORE_WAL_H

#include <uv.h>

#include "fs/base/histogram.h"
#include "fs/wire/command.h"

struct wal;
struct disk; /* disk.h: the calls that reach the disk, replaced by tests */

/* Callbacks to the owner. `context` is that of wal_open(). */
struct wal_handler {
    /* During wal_open(), in the order of the log: the latest term and vote, and each entry. `state`
     * may be NULL, and so may `durable`. */
    void (*state)(void *context, uint64_t term, uint64_t vote);
    void (*entry)(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                  size_t len);
    /* From the loop: all records up to `write` are durable. */
    void (*durable)(void *context, uint64_t write);
    /* From the loop, once: a write or fdatasync has failed with `error`, a negative errno. Nothing
     * that was not reported durable before counts, and the log accepts no more records. `file` is
     * valid during the call. */
    void (*failed)(void *context, int error, const char *file);
};

enum wal_access {
    WAL_READ_WRITE,
    WAL_READ_ONLY, /* wal_open() changes no file, and only wal_close() may follow */
    /* The same, while a daemon may be appending. The log ends before the first missing record,
     * even if later records appear while it is read. */
    WAL_READ_IN_USE,
};

struct wal_options {
    enum wal_access access;
    uint64_t segment_bytes;  /* of new segments; 0: LIMIT_SEGMENT_BYTES */
    uint64_t snapshot_index; /* of the last entry that the snapshot covers; 0: there is none */
    bool snapshot_received;  /* it came from a leader, see snapshot_file.h */
    /* In this boot, the last owner has halted the log and left it idle, and has synced the
     * directory after all its own renames. Then nothing needs to be repaired or synced. */
    bool was_left_durable;
    struct histogram *sync_times; /* the caller's; NULL: not counted */
};

/*
 * Opens the log in `directory`, or makes it there, and recovers it. The caller has locked the
 * directory. An interrupted batch is overwritten with zeros, and the last valid batch is written
 * and synced again, before any of it is reported. Blocks. Returns 0, or a negative errno with a
 * sentence in `message` that names file and offset: -EBADMSG if the log has lost data, -ENOSPC if
 * there is no room for the reserve that a start needs.
 *
 * A log must begin with the first entry, or have the last one that the snapshot covers; otherwise
 * it has lost data. After a snapshot from a leader it may end anywhere, and may contradict the
 * snapshot; the owner then resets it. `options` may be NULL.
 */
int wal_open(uv_loop_t *loop, const struct disk *disk, const char *directory,
             const struct wal_options *options, const struct wal_handler *handler, void *context,
             char *message, size_t message_size, struct wal **ret_wal);

/* The latest term that any entry or reset has had, and the highest index that was written since
 * that term first appeared. Zeros if the log was always empty. */
struct log_position wal_high_water(const struct wal *wal);

/* Receives one entry. Returns false to stop. */
typedef bool wal_visitor(void *context, uint64_t index, uint64_t term, uint32_t type,
                         const char *data, size_t len);

/* Reads the entries `first` to `last` back from disk, in order. Blocks. 0 or a negative errno. */
int wal_read(struct wal *wal, uint64_t first, uint64_t last, wal_visitor *visitor, void *context,
             char *message, size_t message_size);

/* Copies where the entries are now, for wal_read() on another thread while `wal` is open. Nothing
 * else may be called on the copy. Returns NULL if there is no memory. */
struct wal *wal_copy_for_reading(const struct wal *wal);
/* Whether files of the copy have been deleted since, which explains a failed read. */
bool wal_copy_is_outdated(const struct wal *copy, const struct wal *wal);
void wal_free_copy(struct wal *copy); /* NULL is allowed */

/* Add a record to the next batch, and copy its bytes. `write` is what `durable` reports, and never
 * decreases. There must be room for the record, see wal_room(). An entry follows the last one, or
 * replaces an earlier one and all after that, but never one at or below the index of a reset or a
 * snapshot. */
void wal_append_state(struct wal *wal, uint64_t write, uint64_t term, uint64_t vote);
void wal_append_entry(struct wal *wal, uint64_t write, uint64_t index, uint64_t term, uint32_t type,
                      const char *data, size_t len);

/* Empties the log. Its next entry follows entry `index`, which has the term `term` and is covered
 * by a durable snapshot. The files before are deleted when this is durable. */
void wal_append_reset(struct wal *wal, uint64_t write, uint64_t index, uint64_t term);

/* The highest index up to which every entry is durable and is not being replaced, or 0. Entries
 * that were dropped count as durable. A snapshot that this node writes must not cover more. */
uint64_t wal_durable_index(const struct wal *wal);

/* Writes the queued records: at once, or as soon as the batch before is durable. Call this once in
 * each turn of the loop, after everything was queued. */
void wal_flush(struct wal *wal);

/* Ends wal_hold(). What was queued after the last wal_flush() is written with the next one. */
void wal_resume(struct wal *wal);

/* Call this from the `durable` callback. No further write begins before wal_flush() or
 * wal_resume(), which the owner calls at the end of this turn of the loop. So the rest of the turn
 * goes into the same batch. */
void wal_hold(struct wal *wal);

/* Writes the queued records, and runs the loop until they are durable or the log has failed.
 * Callbacks are called meanwhile. */
void wal_settle(struct wal *wal);

/* No further batch is written, ever. Records are still accepted, and are lost with the process. */
void wal_halt(struct wal *wal);

/* Whether no batch is being written, and no segment is being made or deleted. */
bool wal_is_idle(const struct wal *wal);

/* The number of bytes that can be appended without more room from the filesystem. A record with
 * `len` bytes of data takes at most `len` + LIMIT_RECORD_OVERHEAD_BYTES. */
uint64_t wal_room(const struct wal *wal);

/* Asks for at least this much room. Segments are made in advance on libuv's pool until there is
 * enough, or the filesystem is full; then it tries again once a second while this is called.
 * Returns at once. */
void wal_want_room(struct wal *wal, uint64_t bytes);

/* Whether the filesystem had no room when the log asked last. */
bool wal_is_short_of_room(const struct wal *wal);

/* A snapshot that covers entries up to `index` is durable: delete the files that only these need,
 * oldest first, on libuv's pool. Entry `index` itself stays, so that a start can see that log and
 * snapshot belong together, and so do the latest term and vote. Returns at once. May wait for the
 * next record. */
void wal_drop_until(struct wal *wal, uint64_t index);

/* The bytes of all records that wal_open() found and that were appended since. Never decreases. */
uint64_t wal_written_bytes(const struct wal *wal);

/* How long the write in progress has taken so far, or 0 if there is none. */
uint64_t wal_write_ms(const struct wal *wal);

/* For status: the size of the log on disk. */
uint64_t wal_disk_bytes(const struct wal *wal);

/* Waits for the batch that is being written, writes no other one, and frees the log. NULL is
 * allowed. */
void wal_close(struct wal *wal);

#endif
