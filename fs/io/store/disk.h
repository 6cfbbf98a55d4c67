/*
 * File I/O for the log and the snapshots. The system calls go through a table of function pointers,
 * so that tests can substitute a simulated disk.
 *
 * Files are identified by small integers, and errors are returned as negative errnos. `read` and
 * `write` either transfer all bytes or fail. All functions in the table are thread-safe.
 */
#ifndef FS_IO_STORE_DISK_H
#define FS_IO_STORE_DISK_H

#include <stddef.h>
#include <stdint.h>

typedef void disk_visitor(void *visitor_context, const char *name);

struct disk {
    void *context; /* passed as the first argument to each function below */
    /* Opens a file and returns its descriptor. `flags` may contain only an access mode, O_CREAT and
     * O_EXCL. New files get mode 0600. */
    int (*open)(void *context, const char *path, int flags);
    void (*close)(void *context, int file);
    int (*size)(void *context, int file, uint64_t *ret_size);
    int (*read)(void *context, int file, void *buffer, size_t len, uint64_t offset);
    int (*write)(void *context, int file, const void *data, size_t len, uint64_t offset);
    /* Allocates disk space for a byte range, so that later writes to it cannot run out of space. If
     * the range extends past the end, the file is extended with zeros. Existing data is kept. A
     * failed call may have allocated part of the range. */
    int (*allocate)(void *context, int file, uint64_t offset, uint64_t len);
    /* Shortens the file to `size` bytes. */
    int (*truncate)(void *context, int file, uint64_t size);
    /* Makes the file's data durable, like fdatasync(2). After a failure, nothing written since the
     * last successful sync may be considered durable, even if later calls succeed. */
    int (*sync)(void *context, int file);
    int (*sync_directory)(void *context, const char *path);
    int (*rename)(void *context, const char *from, const char *to);
    int (*unlink)(void *context, const char *path);
    /* Visits every name in a directory except "." and "..", in no particular order. */
    int (*list)(void *context, const char *path, disk_visitor *visitor, void *visitor_context);
};

/* The implementation that performs real system calls. */
extern const struct disk disk_real;

/* A window is a read buffer that holds one part of a file, and is refilled when a read falls
 * outside that part. */
enum { DISK_WINDOW_BYTES = 64 << 10 };
struct disk_window {
    const struct disk *disk;
    int file;      /* -1 if no file is open */
    uint64_t size; /* size of the file, which the caller must set */
    uint64_t start;
    size_t len;
    char *bytes;
};

/* Opens `path` for reading through a window. Returns 0 or a negative errno. It is safe to call
 * disk_window_close() even after a failure. */
int disk_window_open(struct disk_window *window, const struct disk *disk, const char *path);
void disk_window_close(struct disk_window *window);
/* Points `ret_bytes` at the `len` bytes at `offset`, which must lie within the file. The pointer is
 * valid until the next call. Returns 0 or a negative errno. */
int disk_window_at(struct disk_window *window, uint64_t offset, size_t len, char **ret_bytes);

/* Reads up to `size` - 1 bytes of the file `name` in `directory`, and appends a NUL. Does not
 * follow a symlink. Returns the length or a negative errno. */
int disk_read_file(int directory, const char *name, char *ret_text, size_t size);

/* Atomically replaces the small file `name` in `directory`, by writing the temporary file
 * `next_name` and renaming it. Returns 0 once the new content is durable, or a negative errno. */
int disk_replace_file(int directory, const char *name, const char *next_name, const void *data,
                      size_t len);

/* Generates a random nonzero ID for a file or a directory. Returns 0 or -EIO. */
int disk_random_id(uint64_t *ret_id);

#endif
