/*
 * One file on the disk that simulates power failures: its readable contents, its durable contents,
 * and its unsynced writes. Only powerless_disk.c uses this, and provides the locking.
 */
#ifndef TESTS_POWERLESS_FILE_H
#define TESTS_POWERLESS_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PAGE_BYTES = 4096,
    SECTOR_BYTES = 512,
};

/* One page of a file. A page that was never written is not allocated, and reads as zeros. */
struct page {
    unsigned char seen[PAGE_BYTES];
    unsigned char durable[PAGE_BYTES];
};

struct pending {
    uint64_t offset;
    size_t len;
    char *bytes; /* NULL for a write of zeros */
};

struct file {
    struct file *next;
    uint64_t size_seen;
    uint64_t size_durable;
    struct page **pages;
    size_t pages_count;
    struct pending *pending; /* writes that are not synced yet */
    size_t pending_count;
    size_t pending_capacity;
    bool is_cut;         /* the file was truncated since the last sync */
    unsigned char *lost; /* during a power failure: bitmap of the sectors that have lost a write */
};

enum side {
    FILE_SEEN,
    FILE_DURABLE,
};

void file_put(struct file *file, enum side side, uint64_t offset, const char *bytes, size_t len);
/* Reads what a program would see, including unsynced writes. */
void file_get(const struct file *file, uint64_t offset, char *bytes, size_t len);
/* The change is readable at once, and durable after file_sync(). */
void file_write(struct file *file, const char *bytes, size_t len, uint64_t offset);
/* The new size is visible at once, and durable after file_sync(). */
void file_truncate(struct file *file, uint64_t size);
void file_sync(struct file *file);
/* Makes `percent` of the unsynced sectors durable, and drops the other writes. The readable
 * contents do not change. */
void file_lose(struct file *file, uint64_t *random, uint64_t percent);
void file_see_durable(struct file *file);
void file_free(struct file *file);

/* These abort if memory runs out. */
void *powerless__must(void *memory);
void *powerless__grow(void *items, size_t *capacity, size_t count, size_t item_bytes);
/* Returns a number below `end`. `random` is the generator's state. */
uint64_t powerless__random(uint64_t *random, uint64_t end);

#endif
