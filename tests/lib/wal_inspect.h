/*
 * Helpers for tests of the write-ahead log that need no model of its contents. They show what a
 * start recovers and which files exist, and run a test on many random disks.
 */
#ifndef TESTS_WAL_INSPECT_H
#define TESTS_WAL_INSPECT_H

#include <stdbool.h>
#include <stdint.h>

#include "fs/io/store/wal.h"
#include "powerless_disk.h"
#include "rng.h"

struct wal_found {
    uint64_t term;
    uint64_t vote;
    uint64_t first; /* index of the first recovered entry; 0: none */
    uint64_t last;
    uint64_t last_term;
    bool out_of_order;
    uint64_t durable; /* number of the last write reported as durable */
};

/* Callbacks that fill in their context, a zeroed struct wal_found. A failed write fails the
 * test. */
extern const struct wal_handler wal_inspect_handler;

/* Finds the numbers of the first and the last log file in `directory`, or 0 if there is none.
 * Returns false if a file between them is missing. */
bool wal_inspect_files(struct powerless_disk *disk, const char *directory, uint64_t *ret_first,
                       uint64_t *ret_last);

/* Prints SEED, and calls `one_disk` with new seeds until it has increased `*starts` to a limit. The
 * limit comes from the environment variable `name`, or else is `starts_default`. Returns false if a
 * call fails. */
bool wal_inspect_disks(const char *name, uint64_t starts_default, const uint64_t *starts,
                       bool (*one_disk)(uint64_t seed));

#endif
