/*
 * An in-memory `struct disk` that simulates power failures. For file contents and for names, it
 * tracks what is durable and what is only written.
 *
 * At a power failure, each 512-byte sector of each unsynced write survives or is lost at random,
 * but a later write to a sector never survives without the earlier ones. A random subset of the
 * unsynced name changes survives. An allocation counts as a write of zeros, and an unsynced
 * truncation may or may not survive. A failed sync loses writes as Linux does: they stay readable,
 * no later sync writes them, and they are gone after the next power failure.
 *
 * Paths form one flat set of strings, and a file's directory is simply the part before its last
 * slash. All functions are thread-safe. For repeatable runs, limit libuv's pool to one thread
 * (UV_THREADPOOL_SIZE=1).
 */
#ifndef TESTS_POWERLESS_DISK_H
#define TESTS_POWERLESS_DISK_H

#include "fs/io/store/disk.h"

#include <stdbool.h>

struct powerless_disk;

/* The calls that can be counted and made to fail. */
enum powerless_call {
    POWERLESS_CREATE, /* open with O_CREAT */
    POWERLESS_OPEN,   /* open without O_CREAT */
    POWERLESS_READ,
    POWERLESS_WRITE,
    POWERLESS_ALLOCATE,
    POWERLESS_TRUNCATE,
    POWERLESS_SYNC,
    POWERLESS_SYNC_DIRECTORY,
    POWERLESS_RENAME,
    POWERLESS_UNLINK,
    POWERLESS_LIST,
    POWERLESS_CALLS,
};

/* Creates an empty disk. */
struct powerless_disk *powerless_disk_new(uint64_t seed);
void powerless_disk_free(struct powerless_disk *disk);

/* The interface for the code under test. It is valid as long as the disk. */
const struct disk *powerless_disk_calls(struct powerless_disk *disk);

/* Makes the disk fail from the n-th modifying call on (create, write, allocate, truncate, sync,
 * sync_directory, rename, unlink). That call may do a part of its work. It and all later calls,
 * reads included, fail with EIO until the power is back. 0 turns this off. */
void powerless_disk_stop_at(struct powerless_disk *disk, uint64_t n);
bool powerless_disk_stopped(struct powerless_disk *disk);
/* Returns the number of modifying calls so far. */
uint64_t powerless_disk_changes(struct powerless_disk *disk);

/* Simulates a power failure, and turns the power back on. All files must be closed. */
void powerless_disk_cut(struct powerless_disk *disk, uint64_t seed);
/* Simulates the death of the process alone: nothing is lost, and nothing is synced. All files must
 * be closed. */
void powerless_disk_kill(struct powerless_disk *disk);

/* Makes `times` consecutive calls of one kind fail with `error`, a negative errno, beginning with
 * the n-th from now (n >= 1). A failed write or sync may have done part of its work. */
void powerless_disk_fail(struct powerless_disk *disk, enum powerless_call call, uint64_t n,
                         uint64_t times, int error);
uint64_t powerless_disk_count(struct powerless_disk *disk, enum powerless_call call);

/* Limits the total size of all files; a write or allocation beyond it fails with -ENOSPC. A new
 * disk has no limit. */
void powerless_disk_set_capacity(struct powerless_disk *disk, uint64_t bytes);
uint64_t powerless_disk_used(struct powerless_disk *disk);

/* These read or damage a file directly, in both the cache and the durable copy. They return
 * false if the file or the bytes do not exist. */
bool powerless_disk_peek(struct powerless_disk *disk, const char *path, uint64_t offset,
                         void *bytes, size_t len);
bool powerless_disk_poke(struct powerless_disk *disk, const char *path, uint64_t offset,
                         const void *bytes, size_t len);
bool powerless_disk_remove(struct powerless_disk *disk, const char *path);
bool powerless_disk_truncate(struct powerless_disk *disk, const char *path, uint64_t size);

#endif
