/*
 * Creates, maps and locks the in-memory file that passes a worker's state to the next worker in a
 * live restart. The file has three parts: a header and two checkpoint images.
 */
#include "shared_file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/io/os/lazy_memory.h"
#include "fs/io/os/zero_pages.h"

#define VERSION UINT64_C(0x6c6f636b66730004)
/* The space reserved for the header and for each of the two images. The file is sparse, so only
 * touched pages use memory. */
#define PART_BYTES (INT64_C(1) << 34)
#define FILE_BYTES (3 * PART_BYTES)

/* Maps one part of the file, or returns NULL and sets errno. The mapping is excluded from core
 * dumps, which would make the kernel allocate every page. */
static void *map(const struct shared_file *file, uint64_t part, size_t bytes)
{
    void *memory =
        mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file->fd, (off_t)part * PART_BYTES);
    if (memory == MAP_FAILED)
        return NULL;
    madvise(memory, bytes, MADV_DONTDUMP);
    madvise(memory, bytes, MADV_DONTFORK);
    return memory;
}

static int erase(const struct shared_file *file, uint64_t part)
{
    return fallocate(file->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)part * PART_BYTES,
                     PART_BYTES);
}

static int map_header(struct shared_file *file)
{
    void *memory = lazy_memory_alloc(checkpoint_size());
    if (!memory)
        return -ENOMEM;
    file->checkpoint = checkpoint_init(memory);
    file->header = map(file, 0, sizeof *file->header);
    return file->header ? 0 : -errno;
}

static uint64_t mount_sum(const struct shared_header *header)
{
    return hash_bytes(0, &header->mount, sizeof header->mount);
}

int shared_file_create(struct shared_file *ret_file)
{
    *ret_file = (struct shared_file){.fd = memfd_create("lockfs-shared", MFD_CLOEXEC), .own = 1};
    if (ret_file->fd < 0 || ftruncate(ret_file->fd, FILE_BYTES) != 0)
        return -errno;
    const int error = map_header(ret_file);
    if (ret_file->header)
        ret_file->header->version = VERSION;
    return error;
}

int shared_file_open(struct shared_file *ret_file, int fd)
{
    struct stat status;
    *ret_file = (struct shared_file){.fd = fd, .own = 1};
    if (fstat(fd, &status) != 0 || status.st_size != FILE_BYTES)
        return -EPROTO;
    const int error = map_header(ret_file);
    const struct shared_header *header = ret_file->header;
    if (!header)
        return error;
    if (header->version != VERSION)
        return -EPROTO;
    const uint64_t current = header->current;
    if ((current != 1 && current != 2) || header->image_bytes[current - 1] > (uint64_t)PART_BYTES ||
        header->mount_sum != mount_sum(header))
        return -EBADMSG;
    ret_file->own = 3 - current;
    ret_file->inherited_bytes = header->image_bytes[current - 1];
    ret_file->inherited = map(ret_file, current, ret_file->inherited_bytes);
    return ret_file->inherited ? 0 : -errno;
}

bool shared_file_can_load(const struct shared_file *file)
{
    return checkpoint_can_load(file->checkpoint, file->inherited, file->inherited_bytes);
}

/* Faults in the request buffer, and locks it in memory if the limit allows. If the worker were
 * killed while a read(2) from /dev/fuse was waiting for a page, the kernel would fail that request
 * with EIO. */
static void pin_requests(struct shared_header *header)
{
    volatile uint64_t *words = header->requests;
    for (size_t i = 0; i < sizeof header->requests / sizeof *words; i++)
        words[i] += 0;
    mlock(header->requests, sizeof header->requests);
}

int shared_file_begin(struct shared_file *file)
{
    /* Lock the whole file to exclude other workers. Note that this process loses an fcntl lock as
     * soon as it closes any descriptor of the file. */
    const struct flock lock = {.l_type = F_WRLCK};
    const size_t bytes = checkpoint_image_size(file->checkpoint);
    if (fcntl(file->fd, F_SETLK, &lock) != 0 || file->header->current == file->own)
        return -EBUSY;
    if (file->inherited && !shared_file_can_load(file))
        return -EPROTO;
    if (file->inherited &&
        (!file->header->current || !checkpoint_recover(file->inherited, file->inherited_bytes)))
        return -EBADMSG;
    if (erase(file, file->own) != 0 || !(file->image = map(file, file->own, bytes)))
        return -errno;
    file->header->image_bytes[file->own - 1] = bytes;
    file->header->mount_sum = mount_sum(file->header);
    pin_requests(file->header);
    return 0;
}

void shared_file_commit(struct shared_file *file)
{
    /* These barriers keep the compiler from moving other writes to the file across the commit. */
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    checkpoint_commit(file->checkpoint, file->image);
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    file->header->current = file->own;
    if (!file->inherited)
        return;
    munmap(file->inherited, file->inherited_bytes);
    file->inherited = NULL;
    erase(file, 3 - file->own);
}

bool shared_file_release_zeros(const struct shared_file *file, size_t *offset)
{
    if (!file->image)
        return false;
    const size_t bytes = checkpoint_image_size(file->checkpoint);
    const off_t image_at = (off_t)file->own * PART_BYTES;
    const off_t data_at = lseek(file->fd, image_at + (off_t)*offset, SEEK_DATA);
    if (data_at < 0 || (size_t)(data_at - image_at) >= bytes)
        return false;
    *offset = (size_t)(data_at - image_at);
    zero_pages_release((char *)file->image + *offset, bytes - *offset, ZERO_PAGES_SHARED);
    *offset += ZERO_PAGES_STEP_BYTES;
    return true;
}

void shared_file_invalidate(struct shared_file *file)
{
    file->header->current = 0;
}

void shared_file_close(struct shared_file *file)
{
    if (file->image)
        munmap(file->image, checkpoint_image_size(file->checkpoint));
    if (file->inherited)
        munmap(file->inherited, file->inherited_bytes);
    if (file->header)
        munmap(file->header, sizeof *file->header);
    if (file->own && file->fd >= 0)
        close(file->fd);
    lazy_memory_free(file->checkpoint);
    *file = (struct shared_file){.header = NULL};
}
