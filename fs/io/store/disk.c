/*
 * Implements struct disk with real system calls, retrying after EINTR and partial transfers. Also
 * has helpers for buffered reads and for small files.
 */
#include "disk.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

static int real_open(void *context, const char *path, int flags)
{
    (void)context;
    assert(!(flags & ~(O_ACCMODE | O_CREAT | O_EXCL)));
    int file = open(path, flags | O_CLOEXEC | O_NOFOLLOW, 0600);
    return file < 0 ? -errno : file;
}

static void real_close(void *context, int file)
{
    (void)context;
    close(file);
}

static int real_size(void *context, int file, uint64_t *ret_size)
{
    (void)context;
    struct stat status;
    if (fstat(file, &status) < 0)
        return -errno;
    *ret_size = (uint64_t)status.st_size;
    return 0;
}

static int real_read(void *context, int file, void *buffer, size_t len, uint64_t offset)
{
    (void)context;
    char *to = buffer;
    while (len) {
        ssize_t done = pread(file, to, len, (off_t)offset);
        if (done < 0 && errno == EINTR)
            continue;
        if (done < 0)
            return -errno;
        if (done == 0)
            return -EIO; /* unexpected end of file */
        to += done;
        len -= (size_t)done;
        offset += (uint64_t)done;
    }
    return 0;
}

static int real_write(void *context, int file, const void *data, size_t len, uint64_t offset)
{
    (void)context;
    const char *from = data;
    while (len) {
        ssize_t done = pwrite(file, from, len, (off_t)offset);
        if (done < 0 && errno == EINTR)
            continue;
        if (done < 0)
            return -errno;
        if (done == 0)
            return -EIO;
        from += done;
        len -= (size_t)done;
        offset += (uint64_t)done;
    }
    return 0;
}

static int real_allocate(void *context, int file, uint64_t offset, uint64_t len)
{
    (void)context;
    int error;
    do
        error = posix_fallocate(file, (off_t)offset, (off_t)len);
    while (error == EINTR);
    return -error;
}

static int real_truncate(void *context, int file, uint64_t size)
{
    (void)context;
    return ftruncate(file, (off_t)size) < 0 ? -errno : 0;
}

/* fdatasync is never retried, even after EINTR: a second call may succeed although data was
 * lost. */
static int real_sync(void *context, int file)
{
    (void)context;
    return fdatasync(file) < 0 ? -errno : 0;
}

static int real_sync_directory(void *context, const char *path)
{
    (void)context;
    int error = 0;
    int file = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (file < 0)
        return -errno;
    if (fsync(file) < 0)
        error = -errno;
    close(file);
    return error;
}

static int real_rename(void *context, const char *from, const char *to)
{
    (void)context;
    return rename(from, to) < 0 ? -errno : 0;
}

static int real_unlink(void *context, const char *path)
{
    (void)context;
    return unlink(path) < 0 ? -errno : 0;
}

static int real_list(void *context, const char *path, disk_visitor *visitor, void *visitor_context)
{
    (void)context;
    DIR *directory = opendir(path);
    if (!directory)
        return -errno;
    struct dirent *entry;
    while (errno = 0, (entry = readdir(directory)) != NULL) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            visitor(visitor_context, entry->d_name);
    }
    int error = -errno;
    closedir(directory);
    return error;
}

const struct disk disk_real = {
    .open = real_open,
    .close = real_close,
    .size = real_size,
    .read = real_read,
    .write = real_write,
    .allocate = real_allocate,
    .truncate = real_truncate,
    .sync = real_sync,
    .sync_directory = real_sync_directory,
    .rename = real_rename,
    .unlink = real_unlink,
    .list = real_list,
};

int disk_window_open(struct disk_window *window, const struct disk *disk, const char *path)
{
    *window = (struct disk_window){.disk = disk, .bytes = malloc(DISK_WINDOW_BYTES)};
    window->file = window->bytes ? disk->open(disk->context, path, O_RDONLY) : -ENOMEM;
    const int error = window->file < 0 ? window->file : 0;
    if (error)
        disk_window_close(window);
    return error;
}

void disk_window_close(struct disk_window *window)
{
    if (window->file >= 0)
        window->disk->close(window->disk->context, window->file);
    window->file = -1;
    free(window->bytes);
    window->bytes = NULL;
}

int disk_window_at(struct disk_window *window, uint64_t offset, size_t len, char **ret_bytes)
{
    assert(len <= DISK_WINDOW_BYTES && offset + len <= window->size);
    if (offset < window->start || offset + len > window->start + window->len) {
        uint64_t rest = window->size - offset;
        size_t want = rest < DISK_WINDOW_BYTES ? (size_t)rest : DISK_WINDOW_BYTES;
        window->len = 0;
        int error =
            window->disk->read(window->disk->context, window->file, window->bytes, want, offset);
        if (error)
            return error;
        window->start = offset;
        window->len = want;
    }
    *ret_bytes = window->bytes + (offset - window->start);
    return 0;
}

int disk_read_file(int directory, const char *name, char *ret_text, size_t size)
{
    const int file = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    const ssize_t got = file < 0 ? -1 : read(file, ret_text, size - 1);
    const int len = got < 0 ? -errno : (int)got;

    if (file >= 0)
        close(file);
    ret_text[len > 0 ? len : 0] = '\0';
    return len;
}

int disk_replace_file(int directory, const char *name, const char *next_name, const void *data,
                      size_t len)
{
    int file =
        openat(directory, next_name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (file < 0)
        return -errno;
    int error = 0;
    ssize_t done = write(file, data, len);
    if (done != (ssize_t)len)
        error = done < 0 ? -errno : -ENOSPC;
    else if (fsync(file) < 0)
        error = -errno;
    close(file);
    if (!error && renameat(directory, next_name, directory, name) < 0)
        error = -errno;
    if (!error && fsync(directory) < 0)
        error = -errno;
    return error;
}

int disk_random_id(uint64_t *ret_id)
{
    uint64_t id;
    do {
        if (getrandom(&id, sizeof id, 0) != sizeof id)
            return -EIO;
    } while (id == 0);
    *ret_id = id;
    return 0;
}
