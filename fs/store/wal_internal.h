/*
 * What the files of the log share: the format, and the log's state.
 *
 *     wal.c          opening, closing, and writing a batch
 *     wal_recover.c  what wal_open() does with the log that it finds
 *     wal_read.c     reading entries back
 *     wal_drop.c     dropping what a snapshot covers
 *     wal_append.c   collecting records in batches
 *     wal_segments.c the list of segments, and segments made in advance
 *     wal_format.c   segments and records as bytes
 *     wal_summary.c  what must be known even if the last records are lost
 *
 * A segment is a file "log-" and 16 decimal digits. All numbers are little-endian.
 *
 *     segment header, one block        record, aligned to 8 bytes
 *      0  magic "lockfs\nL"             0  CRC32C of the bytes from 4 to the end of the padding
 *      8  CRC32C of bytes 12 to 47      4  payload length; 0: no record
 *     12  format version                8  number, consecutive over all segments, from 1
 *     16  number of the segment        16  number of the first record of its batch
 *     24  size of the file             24  mark of the segment
 *     32  mark                         32  payload: kind (4), entry's type (4), then
 *     40  0                                state: term (8), vote (8)
 *                                          entry: index (8), term (8), data
 *                                          reset: index (8), term (8)
 *
 * The header's block also has two equal copies of the summary, from byte 976 on. They are zeros
 * until the first batch of the segment is written.
 *
 *      0  CRC32C of bytes 4 to 47      16  term       32  index of the high-water mark
 *      8  mark of the segment          24  vote       40  term of the high-water mark
 *
 * The mark is a random number. Recovery searches for records behind a damaged one, and the log
 * contains users' data unchanged. Without the mark, a user could forge a record there.
 *
 * A batch never spans segments. A record that does not fit into a segment begins the next one, and
 * zeros are left at the end.
 */
#ifndef FS_STORE_WAL_INTERNAL_H
#define FS_STORE_WAL_INTERNAL_H

#include <assert.h>

#include <uv.h>

#include "disk.h"
#include "fs/base/limits.h"
#include "fs/os/worker.h"
#include "wal.h"

enum {
    WAL__VERSION = 3, /* of the layout; what entries mean is the format's, see wire/format.h */
    WAL__SEGMENT_HEADER_BYTES = 4096, /* a block of its own, not rewritten with the first records */
    WAL__RECORD_HEADER_BYTES = 32,
    WAL__FIXED_PAYLOAD_BYTES = 24,
    WAL__RECORD_FIXED_BYTES = WAL__RECORD_HEADER_BYTES + WAL__FIXED_PAYLOAD_BYTES,
    WAL__ALIGNMENT = 8,
    WAL__RECORD_BYTES_MAX = WAL__RECORD_FIXED_BYTES + LIMIT_COMMAND_BYTES,
    WAL__NAME_BYTES = 32, /* of a segment's file, a suffix included */
};

static_assert(WAL__RECORD_FIXED_BYTES + WAL__ALIGNMENT - 1 <= LIMIT_RECORD_OVERHEAD_BYTES,
              "what wal.h says of a record's size");
static_assert(WAL__RECORD_BYTES_MAX % WAL__ALIGNMENT == 0, "the largest record needs no padding");
static_assert((int)DISK_WINDOW_BYTES >= (int)WAL__RECORD_BYTES_MAX,
              "a window shows a whole record");

struct wal__segment {
    uint64_t number;
    uint64_t size;
    uint64_t mark;        /* 0: the header is zero, and there is no record */
    uint64_t end;         /* offset at which its durable records end */
    uint64_t first_index; /* of its first entry; 0 if it has none; 1 after a durable reset */
    bool has_state;       /* a term and vote is durable in it */
    int file;             /* open if the segment is or will be written, else -1 */
};

/* Term, vote and high-water mark never go back. So two summaries are merged by taking the later
 * term with its vote, and the higher mark. */
struct wal__summary {
    uint64_t term; /* 0: no term and vote yet */
    uint64_t vote;
    struct log_position high_water;
};

/* Record `number` replaced the entries from `index` on; 0: it is a reset, which replaced all. */
struct wal__cut {
    uint64_t number;
    uint64_t index;
};

enum wal__stage {
    WAL__IDLE,
    WAL__ON_POOL,
    WAL__WRITING,   /* on the writer's thread */
    WAL__REPORTING, /* a handler is being called */
    WAL__CLOSED,    /* that handler has closed the log, which is freed when it returns */
};

/* Work on another thread, one piece at a time. Other threads access only this and those fields of
 * the log that never change. */
struct wal__work {
    struct pool_job *job; /* NULL for the writer, which has a thread of its own */
    enum wal__stage stage;
    int error;
    uint64_t begun_ns;           /* when the write began, by uv_hrtime() */
    uint64_t ended_ns;           /* when it ended */
    struct wal__batch *batch;    /* the batch to write */
    struct wal__segment segment; /* the segment to write to, or to create */
    uint64_t first_number;       /* the first segment to delete */
    size_t count;                /* how many segments to delete */
    size_t dropped;              /* how many were deleted */
};

/* Records that follow each other in one segment, and share one fdatasync. */
struct wal__batch {
    struct wal__batch *next;
    size_t segment; /* position in `segments` */
    uint64_t offset;
    uint64_t first_number;
    uint64_t write; /* the write number to report when it is durable */
    bool split;     /* the next batch has the rest of the last write */
    bool has_state;
    uint64_t reset_index;        /* of its last reset, 0: none */
    uint64_t lowest_index;       /* of its entries; 1 if it has a reset; 0 if it has neither */
    uint64_t last_index;         /* of the log after this batch */
    struct wal__summary summary; /* of the log after this batch */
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
    uint64_t segment_bytes; /* of new segments */
    uint64_t snapshot_index;
    struct histogram *sync_times; /* NULL: not counted */

    struct wal__segment *segments;
    size_t segments_count;
    size_t segments_capacity;

    /* In order of both number and index: a cut removes earlier ones with a higher index. */
    struct wal__cut *cuts;
    size_t cuts_count;
    size_t cuts_capacity;

    /* The next record. */
    size_t segment; /* position in `segments` */
    uint64_t offset;
    uint64_t number;
    uint64_t last_index; /* 0: no entry yet */
    uint64_t base_index; /* of the last reset; 0: none */
    uint64_t durable_index;

    uint64_t write;          /* of the last record appended */
    uint64_t previous_write; /* the last write number below `write` */
    uint64_t reported_write;

    struct wal__batch *queue;
    struct wal__batch *queue_tail;
    struct wal__batch *idle_batch; /* kept for its buffer */
    struct worker *writer;
    struct wal__work writing;
    struct wal__work making;
    struct wal__work dropping;

    int error; /* why the log has failed, or 0 */
    bool out_of_memory;
    bool urgent; /* the queue is to be written without delay */
    bool held;   /* see wal_hold() */
    bool halted; /* see wal_halt() */
    enum wal_access access;
    bool was_left_durable; /* see struct wal_options */
    bool snapshot_received;
    bool short_of_room; /* the last try to make a segment failed */
    bool state_queued;  /* wal__append_state_again() is not durable yet */

    uint64_t wanted_bytes;
    uint64_t retry_at_ms; /* no segment is made before this time, after a failure */
    uint64_t written_bytes;

    struct wal__summary summary; /* of all records, also the queued ones */

    uint64_t drop_index;       /* 0: there is nothing to drop */
    uint64_t drop_retry_at_ms; /* nothing is deleted before this time, after a failure */
};

enum {
    WAL__RETRY_MS = 1000, /* after the filesystem has refused something */
};

/* wal_append.c */
/* Appends term and vote again, so that older segments can be deleted. */
void wal__append_state_again(struct wal *wal);
/* Starts writing the first queued batch, if a flush was requested and no write is in progress. */
void wal__write_next(struct wal *wal);

/* wal_segments.c */
struct wal__segment wal__next_segment(const struct wal *wal);
/* The two halves of the job `making`. */
void wal__make_on_pool(void *context);
void wal__made(void *context);
/* Notes the index of a record's entry. False if there is no memory. */
bool wal__note_entry(struct wal *wal, size_t segment, uint64_t number, uint64_t index);
/* Notes that a record is a reset. False if there is no memory. */
bool wal__note_reset(struct wal *wal, uint64_t number, uint64_t index);

/* Makes room for one more item in `segments`. False if there is no memory. */
bool wal__reserve_segment(struct wal *wal);

/* wal_drop.c: continues what wal_drop_until() began. */
void wal__drop(struct wal *wal);
/* The two halves of the job `dropping`. */
void wal__drop_on_pool(void *context);
void wal__dropped(void *context);

/* wal_recover.c: finds the segments, checks and repairs them, and reports their records, see wal.h.
 * Does nothing if the directory has no segment. */
int wal__recover(struct wal *wal, char *message, size_t message_size);

/* wal_read.c: whether the entry of record `number` was never replaced. */
bool wal__is_live(const struct wal *wal, uint64_t number, uint64_t index);
/* The first segment that is needed to read the entries from `index` on. */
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
    uint64_t index; /* of an entry or a reset */
    uint64_t term;
    uint64_t vote; /* of a state */
    const char *data;
    size_t len;
    size_t bytes; /* on disk */
};

size_t wal__record_bytes(size_t len);
/* Encodes a record into `bytes`, which must have room for wal__record_bytes(). */
void wal__encode_record(const struct wal__record *record, uint64_t mark, char *bytes);

/* Returns 1 and the record at that place, in the window; 0 if there is none; or a negative errno.
 * `mark` is that of the segment. */
int wal__record_at(struct disk_window *window, uint64_t mark, uint64_t offset,
                   struct wal__record *ret_record);

bool wal__is_zero(const char *bytes, size_t len);

/* Writes zeros over a part of a file. */
int wal__write_zeros(const struct disk *disk, int file, uint64_t offset, uint64_t end);
int wal__write_header(const struct disk *disk, int file, const struct wal__segment *segment);
/* Creates segment->file with the number segment->number, durably and under its final name. Leaves
 * nothing behind if it fails. */
int wal__make_segment(const struct disk *disk, const char *directory, struct wal__segment *segment);

enum wal__header {
    WAL__HEADER_GOOD, /* `number`, `size` and `mark` are read */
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
/* Merges the summary of a segment into `summary`. False if both of its copies are damaged. */
bool wal__read_summary(char *header_block, uint64_t mark, struct wal__summary *summary);

#endif
