/*
 * The shared file is an in-memory file through which a worker process passes its state to the next
 * worker in a live restart (rule C18).
 *
 * It starts with struct shared_header, followed by space for two images of the checkpoint
 * (fs/base/checkpoint.h). A new worker loads one image and writes to the other, so that a valid
 * image exists at all times.
 */
#ifndef FS_IO_MOUNT_SHARED_FILE_H
#define FS_IO_MOUNT_SHARED_FILE_H

#include <limits.h>

#include "fs/base/checkpoint.h"
#include "fs/base/limits.h"
#include "fs/node/events/events.h"

/* SHARED_REQUEST_BYTES is the buffer size that the kernel requires for reading one request. Several
 * requests may be read between two checkpoint commits, and SHARED_GROUP_BYTES is the extra space
 * for all but the last of them. */
enum { SHARED_REQUEST_BYTES = LIMIT_FILE_BYTES + (8 << 10), SHARED_GROUP_BYTES = 16 << 10 };

/* Properties that stay constant for the lifetime of the mount. */
struct shared_mount {
    char point[PATH_MAX];
    uint64_t init[32]; /* a copy of the kernel's FUSE_INIT request */
    int32_t id;
    uint32_t timeout_s; /* the kernel's FUSE request timeout; 0 if there is none */
    char timeout_sysctl[64];
};

/* The start of the shared file. `requests` holds the requests most recently read from the kernel,
 * and `output` the replies and signals that wait for a commit. Any change to this layout requires a
 * new `version`. */
struct shared_header {
    uint64_t version;
    volatile uint64_t current; /* which checkpoint image is valid: 1, 2, or 0 for neither */
    uint64_t image_bytes[2];
    struct shared_mount mount;
    uint64_t mount_sum;
    volatile uint64_t first_request; /* sequence number of the first request in `requests` */
    volatile uint64_t
        last_request; /* sequence number of the request that was read last, or is being read */
    /* The sequence number of the last request that was retried after a live restart. It is used to
     * detect a request that crashes two workers in a row. */
    volatile uint64_t repeated_request;
    volatile uint64_t output_number;
    volatile uint64_t output_len;
    volatile uint64_t output_sent;
    uint64_t requests[(SHARED_GROUP_BYTES + SHARED_REQUEST_BYTES) / 8];
    char output[LIMIT_HELD_REPLIES_BYTES];
    struct node_event_lines events;
};

struct shared_file {
    int fd;
    struct shared_header *header; /* NULL: the file is not open */
    struct checkpoint *checkpoint;
    /* The checkpoint image left by the previous worker. NULL if there was no previous worker, and
     * after this worker's first commit. */
    struct checkpoint_image *inherited;
    size_t inherited_bytes;
    struct checkpoint_image *image;
    uint64_t own; /* which image this worker writes, 1 or 2 */
};

/* shared_file_create(), shared_file_open() and shared_file_begin() return 0 or a negative errno.
 * Call shared_file_close() even if they fail. */

/* Creates a new shared file and an empty checkpoint. */
int shared_file_create(struct shared_file *ret_file);
/* Opens the shared file of another worker, which may still be running, and creates an empty
 * checkpoint. Takes ownership of `fd`. Returns -EPROTO if the file has another version, and
 * -EBADMSG if it is damaged or has no valid image. */
int shared_file_open(struct shared_file *ret_file, int fd);
/* Locks the file, recovers the inherited image, and prepares this worker's own image. Call this
 * after all state has been registered with the checkpoint. Returns -EBUSY if another worker is
 * still running, -EPROTO for an unknown format, and -EBADMSG for a damaged image. */
int shared_file_begin(struct shared_file *file);

/* Whether this worker can load the inherited image. Call this after all state has been registered
 * with the checkpoint. */
bool shared_file_can_load(const struct shared_file *file);
/* Atomically writes the changed state to this worker's image, and makes that image the valid
 * one. */
void shared_file_commit(struct shared_file *file);
/* Returns pages of zeros to the kernel (fs/io/os/zero_pages.h), from the next part of this worker's
 * image that takes memory. `*offset` must start at 0, and is advanced. Returns false if no part was
 * left. */
bool shared_file_release_zeros(const struct shared_file *file, size_t *offset);
/* Marks the file as having no valid image, so that no worker can take over until the next
 * commit. */
void shared_file_invalidate(struct shared_file *file);
/* Unmaps and closes the file. Does nothing if the struct is zeroed. */
void shared_file_close(struct shared_file *file);

#endif
