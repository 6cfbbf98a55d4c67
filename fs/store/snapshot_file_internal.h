/*
 * What the files of the snapshots share: the format, and the state of all that happens to them.
 *
 *     snapshot_file.c          when one is made, and the child that writes it
 *     snapshot_file_jobs.c     the order of the jobs on the pool
 *     snapshot_file_name.c     renaming a complete snapshot
 *     snapshot_file_load.c     which one a start finds, and restoring the node from it
 *     snapshot_file_send.c     the bytes for other servers
 *     snapshot_file_receive.c  a leader's
 *     snapshot_file_reserve.c  room for the next one
 *     snapshot_file_format.c   writing and reading a whole file
 *
 * All numbers are little-endian.
 *
 *     header, 48 bytes                     frame
 *      0  magic "lockfs\nS"                 0  CRC32C of all lengths and payloads up to here,
 *      8  CRC32C of bytes 12 to 47             begun with the header's
 *     12  format version                    4  payload length
 *     16  index of the last entry           8  payload: a record, see replica/snapshot.c
 *     24  its term
 *     32  0
 *
 * Behind the last record stands a frame of length UINT32_MAX, whose payload is the number of
 * records (8); and there the file ends.
 */
#ifndef FS_STORE_SNAPSHOT_FILE_INTERNAL_H
#define FS_STORE_SNAPSHOT_FILE_INTERNAL_H

#include "disk.h"
#include "fs/os/worker.h"
#include "fs/wire/peer_codec.h"
#include "snapshot_file.h"

enum {
    SNAPSHOT__VERSION = 3, /* of the layout, as in wal_internal.h */
    SNAPSHOT__HEADER_BYTES = 48,
    SNAPSHOT__FRAME_BYTES = 8,
    SNAPSHOT__COUNT_BYTES = 8,
    SNAPSHOT__NAME_BYTES = 48,
    SNAPSHOT__BUFFER_BYTES = DISK_WINDOW_BYTES,
    /* A snapshot is synced in pieces of this size, so that a sync of the log waits for one at
     * most. */
    SNAPSHOT__SYNC_BYTES = 8 << 20,
    SNAPSHOT__RETRY_MS_MIN = 1000, /* after a failure; doubled by each further one */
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
    uint64_t offset; /* of the buffer in the file */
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

/* Grows the reserve from `there` to `wanted` bytes, as far as the disk has room, or cuts it to
 * that size. Returns its size. */
uint64_t snapshot_file__reserve(const struct disk *disk, const char *directory, uint64_t there,
                                uint64_t wanted);

/* Receives one record. Returns false if it is invalid, which means that the file is damaged. */
typedef bool snapshot_file__visitor(void *context, struct span record);

/* Reads and checks all of a file, which should be the snapshot `index`. 0 or a negative errno. */
int snapshot_file__read(const struct disk *disk, const char *path, uint64_t index,
                        snapshot_file__visitor *visitor, void *context,
                        struct snapshot_info *ret_info, char *message, size_t message_size);

enum snapshot_file__stage {
    SNAPSHOT__IDLE,
    SNAPSHOT__WRITING, /* the child is writing, or its file waits to be renamed */
    SNAPSHOT__ON_POOL, /* see enum snapshot_file__work */
};

/* What the pool does with the child's file. In every case it then refills the reserve. */
enum snapshot_file__work {
    SNAPSHOT__RENAME_WRITTEN,
    SNAPSHOT__GIVE_UP,
    SNAPSHOT__OVERTAKEN, /* discard it, because a received snapshot covers as much */
    SNAPSHOT__RESERVE_ONLY,
};

/* The pool's job for a snapshot written here. */
struct snapshot_file__finishing {
    struct pool_job *job;
    enum snapshot_file__work work;
    int error;
    uint64_t bytes;
    uint64_t reserve_there;
    uint64_t reserve_wanted;
};

/* The child, as the loop sees it. Freed when its handle is closed. */
struct snapshot_file__child {
    uv_poll_t poll;
    int pidfd;
    pid_t pid;
    struct snapshot_writer *writer;
};

/* What the pool does with a received snapshot. */
enum snapshot_file__step {
    SNAPSHOT__NOTHING,
    SNAPSHOT__CHECK, /* write, restore and sync */
    SNAPSHOT__RENAME_RECEIVED,
    SNAPSHOT__REMOVE, /* delete a snapshot that is refused */
    SNAPSHOT__FORGET, /* free the lock table that it has replaced */
};

/* The pool's job for a received snapshot. */
struct snapshot_file__storing {
    struct pool_job *job;
    enum snapshot_file__step step;
    int error;
    struct snapshot_file__path path; /* of the unfinished file */
    struct snapshot_info info;
    struct node_restoring restoring;
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t members_count;
    char message[512];
};

/* The snapshot that is being received from a leader. It is gathered in memory, so that the loop
 * does not wait for the disk. The pool owns it from SNAPSHOT__WHOLE on. */
struct snapshot_file__receiving {
    uint64_t index; /* 0: nothing */
    uint64_t term;
    uint64_t offset; /* of the next chunk */
    char *bytes;
    size_t capacity;
    enum {
        SNAPSHOT__PARTIAL,
        SNAPSHOT__WHOLE,   /* the last chunk has arrived */
        SNAPSHOT__CHECKED, /* it is also written, restored and synced */
    } progress;
    bool rejected; /* it will be refused */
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

    struct snapshot_info last;   /* the newest one that is durable */
    uint64_t last_written_bytes; /* wal_written_bytes() when `last` was begun */
    uint64_t last_ms;            /* when it was complete; 0: before the writer was opened */
    uint64_t written_bytes;      /* the latest wal_written_bytes() */

    enum snapshot_file__stage stage;
    struct snapshot_info current;
    uint64_t current_written_bytes;
    uint64_t current_work; /* node_applied_work() when `current` was begun */
    uint64_t last_work;    /* the same for the last snapshot that this node has written */
    struct snapshot_file__child *child;
    struct snapshot_file__finishing finishing;
    bool rename_waits; /* for the rename of a received snapshot, or for the log */
    char why[256];     /* why writing has failed */

    struct snapshot_file__receiving receiving;
    struct snapshot_file__storing storing;

    uint64_t retry_at_ms;
    uint64_t retry_ms;

    uint64_t needed_bytes;  /* the largest size that the next snapshot can have */
    uint64_t reserve_bytes; /* still counted while the child writes into the reserve */
    uint64_t reserve_retry_at_ms;

    struct snapshot_file__output output; /* large, and untouched until the first snapshot */
};

static inline uint64_t snapshot_file__now_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* snapshot_file_jobs.c: on the loop. */

/* Renames the file that the child has completed, at once or after the rename of a received
 * snapshot. */
void snapshot_file__finish_written(struct snapshot_writer *writer);
/* Starts the next step for the snapshot being received, unless it has to wait. */
void snapshot_file__continue_receiving(struct snapshot_writer *writer);
/* Starts the pool's job for the snapshot that was written here, or for the reserve alone. */
void snapshot_file__finish(struct snapshot_writer *writer, enum snapshot_file__work work);

/* These handle the results of the jobs `finishing` and `storing`. */
void snapshot_file__finished(void *context);
void snapshot_file__stored(void *context);

/* snapshot_file_receive.c: a snapshot from a leader. */

void snapshot_file__close_receiving(struct snapshot_writer *writer);
/* snapshot_receive_chunk(), without starting the next step. */
void snapshot_file__take_chunk(struct snapshot_writer *writer, uint64_t index, uint64_t term,
                               uint64_t offset, const char *data, size_t len, bool done);
struct snapshot_file__path snapshot_file__unfinished_path(const struct snapshot_writer *writer);
/* Marks the snapshot to be refused. Only the first reason is kept. */
__attribute__((format(printf, 2, 3))) void snapshot_file__reject(struct snapshot_writer *writer,
                                                                 const char *format, ...);
void snapshot_file__store_on_pool(void *context);

/* snapshot_file_name.c: on the pool. */

/* Durably renames the unfinished file to be the newest snapshot, and removes the previous one.
 * Blocks. Must not run for a written and a received snapshot at the same time. */
int snapshot_file__rename(const struct snapshot_writer *writer, const char *unfinished,
                          const char *path);
void snapshot_file__finish_on_pool(void *context);

/* snapshot_file_reserve.c: the size of the reserve. */

uint64_t snapshot_file__wanted_reserve(const struct snapshot_writer *writer);
/* The reserve is refilled when a quarter of its margin is used. That is rare enough, and leaves
 * room for the state to grow while a snapshot is written. */
bool snapshot_file__is_reserve_short(const struct snapshot_writer *writer);
/* A node that catches up reserves the most that each unapplied entry could add, which can be many
 * times its state. That room must be given back, since other files need the disk too. */
bool snapshot_file__is_reserve_excessive(const struct snapshot_writer *writer);

#endif
