/*
 * The on-disk format of the write-ahead log, and the state shared by its source files:
 *
 *     wal.c           opens and closes the log, and writes batches
 *     wal_recover.c   verifies and repairs an existing log in wal_open()
 *     wal_read.c      reads entries back from disk
 *     wal_drop.c      deletes segments that a snapshot covers
 *     wal_append.c    collects records into batches
 *     wal_segments.c  keeps the list of segments, and preallocates new ones
 *     wal_format.c    encodes and decodes segment headers and records
 *     wal_summary.c   stores what must be known even if the last records are lost
 *
 * The log consists of segment files, named "log-" and 16 decimal digits. A record is a state (term
 * and vote), a Raft entry, or a reset, which discards all earlier entries. The caller gives each
 * record a write number, by which it later learns what is durable. All integers are little-endian.
 *
 *     segment header, one block     record, aligned to 8 bytes
 *      0  magic "lockfs\nL"          0  CRC32C of the bytes from 4 to the end of the padding
 *      8  CRC32C of bytes 12 to 47   4  payload length; 0 if there is no record
 *     12  format version             8  record number, consecutive over all segments, from 1
 *     16  segment number            16  number of the first record in the same batch
 *     24  file size                 24  the segment's mark
 *     32  mark                      32  payload: kind (4), entry type (4), then
 *     40  zeros                           state: term (8), vote (8)
 *                                         entry: index (8), term (8), data
 *                                         reset: index (8), term (8)
 *
 * The header block also has two identical copies of the summary, starting at byte 976. They are all
 * zeros until the segment's first batch is written.
 *
 *      0  CRC32C of bytes 4 to 47   16  term       32  index of the high-water mark
 *      8  the segment's mark        24  vote       40  term of the high-water mark
 *
 * A segment's mark is a random salt. Recovery searches for valid records after a damaged one, and
 * the log contains users' data verbatim. Without the salt, a user could embed a forged record in
 * that data.
 *
 * A batch never spans segments. If a record does not fit, the rest of the segment stays zero and
 * the record starts the next segment.
 */
#ifndef FS_IO_STORE_WAL_INTERNAL_H
#define FS_IO_STORE_WAL_INTERNAL_H

#include <assert.h>

#include <uv.h>

#include "disk.h"
#include "fs/base/limits.h"
#include "fs/io/os/background.h"
#include "wal.h"

enum {
    /* Version of the file layout. The content of entries is versioned separately
     * (fs/wire/format.h). */
    WAL__VERSION = 3,
    /* The segment header fills a whole block, so that writing the first records does not rewrite
     * the header. */
    WAL__SEGMENT_HEADER_BYTES = 4096,
    WAL__RECORD_HEADER_BYTES = 32,
    WAL__FIXED_PAYLOAD_BYTES = 24,
    WAL__RECORD_FIXED_BYTES = WAL__RECORD_HEADER_BYTES + WAL__FIXED_PAYLOAD_BYTES,
    WAL__ALIGNMENT = 8,
    WAL__RECORD_BYTES_MAX = WAL__RECORD_FIXED_BYTES + LIMIT_COMMAND_BYTES,
    WAL__NAME_BYTES = 32, /* maximum size of a segment's file name, including any suffix */
};

static_assert(WAL__RECORD_FIXED_BYTES + WAL__ALIGNMENT - 1 <= LIMIT_RECORD_OVERHEAD_BYTES,
              "what wal.h says of a record's size");
static_assert(WAL__RECORD_BYTES_MAX % WAL__ALIGNMENT == 0, "the largest record needs no padding");
static_assert((int)DISK_WINDOW_BYTES >= (int)WAL__RECORD_BYTES_MAX,
              "a window shows a whole record");

struct wal__segment {
    uint64_t number;
    uint64_t size;
    uint64_t mark;        /* random salt; 0 if the header is all zeros and there are no records */
    uint64_t end;         /* offset at which the segment's durable records end */
    uint64_t first_index; /* index of the first entry; 0 if none; 1 after a durable reset */
    bool has_state;       /* the segment contains a durable record of term and vote */
    int file;             /* open if the segment is or will be written, else -1 */
};

/* The latest term and vote, and the furthest position that the log has reached. None of these ever
 * moves backwards, so two summaries are merged by taking the later term with its vote, and the
 * higher high-water mark. */
struct wal__summary {
    uint64_t term; /* 0 if no term and vote have been stored yet */
    uint64_t vote;
    struct log_position high_water;
};

/* A truncation of the log: record `number` has replaced all entries from `index` on. `index` is 0
 * for a reset, which replaces every entry. */
struct wal__cut {
    uint64_t number;
    uint64_t index;
};

enum wal__stage {
    WAL__IDLE,
    WAL__ON_POOL,
    WAL__WRITING,   /* the writer thread is writing a batch */
    WAL__REPORTING, /* a callback of struct wal_handler is running */
    WAL__CLOSED,    /* the callback has closed the log, which is freed when it returns */
};

/* Arguments and results of one background task. The thread that runs it may access only this struct
 * and the fields of struct wal that never change. */
struct wal__work {
    struct pool_task *task; /* NULL for the writer, which has a thread of its own */
    enum wal__stage stage;
    int error;
    uint64_t begun_ns;           /* when the write began, by uv_hrtime() */
    uint64_t ended_ns;           /* when the write ended */
    struct wal__batch *batch;    /* the batch to write */
    struct wal__segment segment; /* the segment to write to, or to create */
    uint64_t first_number;       /* the first segment to delete */
    size_t count;                /* how many segments to delete */
    size_t dropped;              /* how many were deleted */
};

/* Records that follow each other in one segment, and share one fdatasync. */
struct wal__batch {
    struct wal__batch *next;
    size_t segment; /* index into the log's `segments` array */
    uint64_t offset;
    uint64_t first_number;
    uint64_t write; /* write number to report once the batch is durable */
    /* The batch ends in the middle of a group of records that share a write number. The rest of the
     * group follows in the next batch. */
    bool split;
    bool has_state;
    uint64_t reset_index; /* index of the last reset in the batch; 0 if none */
    /* Lowest entry index in the batch; 1 if it has a reset; 0 if it has neither entries nor a
     * reset. */
    uint64_t lowest_index;
    uint64_t last_index;         /* the log's last index after this batch */
    struct wal__summary summary; /* the log's summary after this batch */
    size_t len;
    size_t capacity;
    char *bytes;
};

struct wal {
    uv_loop_t *loop;
    const struct disk *disk;
    const struct wal_handler *handler;
    void *context;
    char *directory;
    uint64_t segment_bytes; /* size of newly created segments */
    uint64_t snapshot_index;
    struct histogram *sync_times; /* durations of batch writes; may be NULL */

    struct wal__segment *segments;
    size_t segments_count;
    size_t segments_capacity;

    /* The truncations that are still in effect. They are sorted by both record number and index,
     * because a new one removes earlier ones with a higher index. */
    struct wal__cut *cuts;
    size_t cuts_count;
    size_t cuts_capacity;

    /* The position and number of the next record to be appended. */
    size_t segment; /* index into `segments` */
    uint64_t offset;
    uint64_t number;
    uint64_t last_index; /* index of the last entry; 0 if there is none yet */
    uint64_t base_index; /* index of the last reset; 0 if none */
    uint64_t durable_index;

    uint64_t write;          /* write number of the last record appended */
    uint64_t previous_write; /* the write number that was in use before `write` */
    uint64_t reported_write;

    struct wal__batch *queue;
    struct wal__batch *queue_tail;
    struct wal__batch *idle_batch; /* a finished batch, kept to reuse its buffer */
    struct runner *writer;
    struct wal__work writing;
    struct wal__work making;
    struct wal__work dropping;

    int error; /* why the log has failed, or 0 */
    bool out_of_memory;
    bool urgent; /* a flush was requested, so write the queue as soon as possible */
    bool held;   /* start no write until wal_flush() or wal_resume() */
    bool halted; /* never start another write */
    enum wal_access access;
    /* Recovery can skip syncing, because the previous owner synced everything. */
    bool was_left_durable;
    bool snapshot_received;
    bool short_of_room; /* the last attempt to create a segment failed */
    bool state_queued;  /* the record from wal__append_state_again() is not yet durable */

    uint64_t wanted_bytes;
    uint64_t retry_at_ms; /* after a failure, create no segment before this time */
    uint64_t written_bytes;

    struct wal__summary summary; /* covers all records, including queued ones */

    /* Segments that precede the entry with this index are to be deleted. 0 if no deletion is
     * pending. */
    uint64_t drop_index;
    uint64_t drop_retry_at_ms; /* after a failed deletion, the earliest time for the next attempt */
};

enum {
    WAL__RETRY_MS = 1000, /* retry delay after creating or deleting a segment has failed */
};

/* wal_append.c */
/* Appends term and vote again, so that older segments can be deleted. */
void wal__append_state_again(struct wal *wal);
/* Starts writing the first queued batch, if a flush was requested and no write is in progress. */
void wal__write_next(struct wal *wal);

/* wal_segments.c */
struct wal__segment wal__next_segment(const struct wal *wal);
/* The task that preallocates a segment: its work on the thread pool, and its completion
 * callback. */
void wal__make_on_pool(void *context);
void wal__made(void *context);
/* Updates the log's bookkeeping for record `number`, which is entry `index`. Returns false if
 * memory runs out. */
bool wal__note_entry(struct wal *wal, size_t segment, uint64_t number, uint64_t index);
/* Updates the log's bookkeeping for record `number`, which is a reset to `index`. Returns false if
 * memory runs out. */
bool wal__note_reset(struct wal *wal, uint64_t number, uint64_t index);

/* Makes room for one more item in `segments`. False if there is no memory. */
bool wal__reserve_segment(struct wal *wal);

/* wal_drop.c: starts deleting the segments before `drop_index`, if that is possible now. */
void wal__drop(struct wal *wal);
/* The task that deletes segments: its work on the thread pool, and its completion callback. */
void wal__drop_on_pool(void *context);
void wal__dropped(void *context);

/* wal_recover.c: finds the existing segments, verifies and repairs them, and passes their records
 * to the handler. Does nothing if the directory has no segment. */
int wal__recover(struct wal *wal, char *message, size_t message_size);

/* wal_read.c: whether the entry `index` in record `number` is still part of the log. It is not if a
 * later record has replaced it. */
bool wal__is_live(const struct wal *wal, uint64_t number, uint64_t index);
/* Returns the position in `segments` at which to start reading the entries from `index` on. */
size_t wal__find_segment(const struct wal *wal, uint64_t index);

/* wal_format.c */

struct wal__path {
    char text[4096];
};
struct wal__path wal__path(const char *directory, uint64_t segment, const char *suffix);

enum wal__kind {
    WAL__STATE = 1,
    WAL__ENTRY = 2,
    WAL__RESET = 3,
};

struct wal__record {
    uint64_t number;
    uint64_t batch;
    enum wal__kind kind;
    uint32_t entry_type;
    uint64_t index; /* log index; only for WAL__ENTRY and WAL__RESET */
    uint64_t term;
    uint64_t vote; /* only for WAL__STATE */
    const char *data;
    size_t len;
    size_t bytes; /* size of the whole record on disk */
};

size_t wal__record_bytes(size_t len);
/* Encodes a record into `bytes`, which must have room for wal__record_bytes(). */
void wal__encode_record(const struct wal__record *record, uint64_t mark, char *bytes);

/* Decodes the record at `offset` in a segment whose salt is `mark`. Returns 1 on success, 0 if
 * there is no valid record, or a negative errno. The record's `data` points into the window. */
int wal__record_at(struct disk_window *window, uint64_t mark, uint64_t offset,
                   struct wal__record *ret_record);

bool wal__is_zero(const char *bytes, size_t len);

/* Writes zeros over a part of a file. */
int wal__write_zeros(const struct disk *disk, int file, uint64_t offset, uint64_t end);
int wal__write_header(const struct disk *disk, int file, const struct wal__segment *segment);
/* Durably creates the zero-filled file for segment->number, and leaves it open as segment->file. On
 * failure, removes the file and returns a negative errno. */
int wal__make_segment(const struct disk *disk, const char *directory, struct wal__segment *segment);

enum wal__header {
    WAL__HEADER_GOOD, /* the segment's `number`, `size` and `mark` have been filled in */
    WAL__HEADER_ZERO,
    WAL__HEADER_BAD,
    WAL__HEADER_OTHER_VERSION, /* the version is in `ret_version` */
};
enum wal__header wal__decode_header(char *bytes, struct wal__segment *ret_segment,
                                    uint32_t *ret_version);

/* wal_summary.c */
void wal__summarize(struct wal__summary *summary, const struct wal__record *record);
void wal__merge_summary(struct wal__summary *summary, const struct wal__summary *other);
int wal__write_summary(const struct disk *disk, const struct wal__segment *segment,
                       const struct wal__summary *summary);
/* Reads the summary from a segment's header block, and merges it into `summary`. Returns false if
 * both copies in the block are damaged. */
bool wal__read_summary(char *header_block, uint64_t mark, struct wal__summary *summary);

#endif
