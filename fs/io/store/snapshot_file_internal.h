/*
 * The snapshot file format, and the state shared by the source files that handle snapshots:
 *
 *     snapshot_file.c          decides when to take a snapshot; forks the child that writes it
 *     snapshot_file_tasks.c    sequences the tasks that run on libuv's thread pool
 *     snapshot_file_rename.c   gives a complete snapshot its final name
 *     snapshot_file_load.c     finds and loads the newest snapshot at startup
 *     snapshot_file_send.c     reads a snapshot in order to send it to another node
 *     snapshot_file_receive.c  stores a snapshot received from the leader
 *     snapshot_file_reserve.c  manages the reserve, a file preallocated for the next snapshot
 *     snapshot_file_format.c   encodes and decodes a whole file
 *
 * A file consists of a header and one frame per record. The records are defined in
 * fs/node/replicated_log/snapshot.c. All integers are little-endian.
 *
 *     header, 48 bytes                 frame
 *      0  magic "lockfs\nS"             0  running CRC32C of all lengths and payloads so far,
 *      8  CRC32C of bytes 12 to 47         seeded with the header's CRC
 *     12  format version                4  payload length
 *     16  index of the last entry       8  payload: one record
 *     24  term of the last entry
 *     32  zeros
 *
 * The file ends with a frame whose length field is UINT32_MAX, and whose 8-byte payload is the
 * number of records.
 */
#ifndef FS_IO_STORE_SNAPSHOT_FILE_INTERNAL_H
#define FS_IO_STORE_SNAPSHOT_FILE_INTERNAL_H

#include "disk.h"
#include "fs/io/os/background.h"
#include "fs/wire/peer_codec.h"
#include "snapshot_file.h"

enum {
    SNAPSHOT__VERSION = 3, /* version of the file layout, not of the records' content */
    SNAPSHOT__HEADER_BYTES = 48,
    SNAPSHOT__FRAME_BYTES = 8,
    SNAPSHOT__COUNT_BYTES = 8,
    SNAPSHOT__NAME_BYTES = 48,
    SNAPSHOT__BUFFER_BYTES = DISK_WINDOW_BYTES,
    /* A snapshot is synced each time this many bytes have been written, so that a sync of the log
     * never has to wait for more snapshot data than this. */
    SNAPSHOT__SYNC_BYTES = 8 << 20,
    SNAPSHOT__RETRY_MS_MIN = 1000, /* retry delay after a failure; doubles with each failure */
    SNAPSHOT__RETRY_MS_MAX = 300 * 1000,
};
#define SNAPSHOT__END UINT32_MAX

/* The suffixes of file names. */
#define SNAPSHOT__RECEIVED   ".received"
#define SNAPSHOT__UNFINISHED ".new"

struct snapshot_file__path {
    char text[4096];
};
struct snapshot_file__path snapshot_file__path(const char *directory, uint64_t index,
                                               const char *suffix);
struct snapshot_file__path snapshot_file__info_path(const char *directory,
                                                    const struct snapshot_info *info);

/* The file to which a snapshot is written. Its buffer gathers records into large writes. */
struct snapshot_file__output {
    const struct disk *disk;
    int file;
    uint64_t offset; /* file offset at which `buffer` will be written */
    uint64_t synced;
    size_t used;
    uint32_t crc;
    uint64_t count;
    char buffer[SNAPSHOT__BUFFER_BYTES];
};

/* Writes and syncs a whole snapshot of `node` as `path`, reusing the space of an existing file. It
 * is safe in a child of fork() if the functions of `disk` are. */
int snapshot_file__write(struct snapshot_file__output *output, const struct disk *disk,
                         const char *path, const struct node *node, uint64_t index, uint64_t term);

struct snapshot_file__path snapshot_file__reserve_path(const char *directory);

/* Resizes the reserve file to `wanted` bytes. `there` is the number of bytes that are already
 * allocated. If the disk is too full, the file grows as far as it can. Returns the resulting
 * size. */
uint64_t snapshot_file__reserve(const struct disk *disk, const char *directory, uint64_t there,
                                uint64_t wanted);

/* Receives one record. Returns false if it is invalid, which means that the file is damaged. */
typedef bool snapshot_file__visitor(void *context, struct span record);

/* Reads and verifies the file `path`, which must be the snapshot with index `index`, and passes
 * each record to `visitor`. Returns 0 or a negative errno. */
int snapshot_file__read(const struct disk *disk, const char *path, uint64_t index,
                        snapshot_file__visitor *visitor, void *context,
                        struct snapshot_info *ret_info, char *message, size_t message_size);

enum snapshot_file__stage {
    SNAPSHOT__IDLE,
    SNAPSHOT__WRITING, /* the child is writing, or its file waits to be renamed */
    SNAPSHOT__ON_POOL, /* the thread pool is finishing a snapshot or resizing the reserve file */
};

/* What the thread pool should do with the file that the child has written. In every case it then
 * resizes the reserve file. */
enum snapshot_file__work {
    SNAPSHOT__RENAME_WRITTEN,
    SNAPSHOT__GIVE_UP,
    SNAPSHOT__OVERTAKEN, /* discard the file, because a received snapshot is at least as new */
    SNAPSHOT__RESERVE_ONLY,
};

/* Arguments and results of the thread pool task that finishes a locally written snapshot. */
struct snapshot_file__finishing {
    struct pool_task *task;
    enum snapshot_file__work work;
    int error;
    uint64_t bytes;
    uint64_t reserve_there;
    uint64_t reserve_wanted;
};

/* The child process that writes a snapshot, and the handle through which the event loop waits for
 * its exit. Freed when `poll` is closed. */
struct snapshot_file__child {
    uv_poll_t poll;
    int pidfd;
    pid_t pid;
    struct snapshot_writer *writer;
};

/* What the thread pool should do next with a snapshot received from the leader. */
enum snapshot_file__step {
    SNAPSHOT__NOTHING,
    SNAPSHOT__CHECK, /* write and sync the file, then verify it by loading it */
    SNAPSHOT__RENAME_RECEIVED,
    SNAPSHOT__REMOVE, /* delete a snapshot that is refused */
    SNAPSHOT__FORGET, /* free the old lock table, which the snapshot has replaced */
};

/* Arguments and results of the thread pool task that stores a received snapshot. */
struct snapshot_file__storing {
    struct pool_task *task;
    enum snapshot_file__step step;
    int error;
    struct snapshot_file__path path; /* temporary name of the snapshot file */
    struct snapshot_info info;
    struct node_restoring restoring;
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t members_count;
    char message[512];
};

/* A snapshot that is being received from the leader. It is buffered in memory, so that the event
 * loop does not wait for the disk. Once `progress` reaches SNAPSHOT__WHOLE, the thread pool owns
 * the buffer. */
struct snapshot_file__receiving {
    uint64_t index; /* log index of the snapshot; 0 if none is being received */
    uint64_t term;
    uint64_t offset; /* expected offset of the next chunk */
    char *bytes;
    size_t capacity;
    enum {
        SNAPSHOT__PARTIAL,
        SNAPSHOT__WHOLE,   /* the last chunk has arrived */
        SNAPSHOT__CHECKED, /* the snapshot has been written, synced and loaded */
    } progress;
    bool rejected; /* the snapshot will be discarded, for the reason in `why` */
    char why[512];
};

struct snapshot_writer {
    uv_loop_t *loop;
    const struct disk *disk;
    char *directory;
    struct snapshot_options options;
    struct node *node;
    const struct snapshot_handler *handler;
    void *context;

    struct snapshot_info last;   /* the newest durable snapshot */
    uint64_t last_written_bytes; /* wal_written_bytes() when `last` was begun */
    uint64_t last_ms;            /* when `last` was completed; 0 if before this writer was opened */
    uint64_t written_bytes;      /* the latest wal_written_bytes() */

    enum snapshot_file__stage stage;
    struct snapshot_info current;
    uint64_t current_written_bytes;
    uint64_t current_work; /* node_applied_work() when `current` was begun */
    uint64_t last_work; /* node_applied_work() when the last locally written snapshot was begun */
    struct snapshot_file__child *child;
    struct snapshot_file__finishing finishing;
    /* The rename of `current` is waiting for the rename of a received snapshot, or for the log to
     * become durable. */
    bool rename_waits;
    char why[256]; /* why writing has failed */

    struct snapshot_file__receiving receiving;
    struct snapshot_file__storing storing;

    uint64_t retry_at_ms;
    uint64_t retry_ms;

    uint64_t needed_bytes;  /* the largest size that the next snapshot can have */
    uint64_t reserve_bytes; /* size of the reserve file, even while the child is writing into it */
    uint64_t reserve_retry_at_ms;

    struct snapshot_file__output output; /* large, and untouched until the first snapshot */
};

static inline uint64_t snapshot_file__now_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* snapshot_file_tasks.c: these functions run on the event loop. */

/* Starts renaming the file that the child has completed. The rename is deferred while a received
 * snapshot is being renamed, or the local log has not caught up with the snapshot. */
void snapshot_file__finish_written(struct snapshot_writer *writer);
/* Starts the next step for the snapshot being received, unless it has to wait. */
void snapshot_file__continue_receiving(struct snapshot_writer *writer);
/* Starts the thread pool task that finishes a locally written snapshot, or only resizes the reserve
 * file. */
void snapshot_file__finish(struct snapshot_writer *writer, enum snapshot_file__work work);

/* Completion callbacks of the thread pool tasks `finishing` and `storing`. */
void snapshot_file__finished(void *context);
void snapshot_file__stored(void *context);

/* snapshot_file_receive.c */

void snapshot_file__close_receiving(struct snapshot_writer *writer);
/* Appends a received chunk to the memory buffer. Unlike snapshot_receive_chunk(), it does not start
 * storing the snapshot. */
void snapshot_file__take_chunk(struct snapshot_writer *writer, uint64_t index, uint64_t term,
                               uint64_t offset, const char *data, size_t len, bool done);
struct snapshot_file__path snapshot_file__unfinished_path(const struct snapshot_writer *writer);
/* Marks the snapshot that is being received as rejected. Only the first reason given is kept. */
__attribute__((format(printf, 2, 3))) void snapshot_file__reject(struct snapshot_writer *writer,
                                                                 const char *format, ...);
void snapshot_file__store_on_pool(void *context);

/* snapshot_file_rename.c: these functions run on the thread pool. */

/* Durably renames the unfinished file to be the newest snapshot, and removes the previous one.
 * Blocks. Must not run for a written and a received snapshot at the same time. */
int snapshot_file__rename(const struct snapshot_writer *writer, const char *unfinished,
                          const char *path);
void snapshot_file__finish_on_pool(void *context);

/* snapshot_file_reserve.c */

uint64_t snapshot_file__wanted_reserve(const struct snapshot_writer *writer);
/* Whether the reserve file should grow. The file is kept larger than the next snapshot by a safety
 * margin, and grows once a quarter of that margin is used up. This threshold keeps resizing rare,
 * and still lets the node's state grow while a snapshot is being written. */
bool snapshot_file__is_reserve_short(const struct snapshot_writer *writer);
/* Whether the reserve file is much larger than needed, and should shrink to free disk space. This
 * happens after a node has caught up with the log: until then it reserves the worst-case growth for
 * every unapplied entry, which can be many times the size of its state. */
bool snapshot_file__is_reserve_excessive(const struct snapshot_writer *writer);

#endif
