/*
 * A test rig for the write-ahead log, on a disk that simulates power failures. A list of all
 * appended records serves as the model. After each open, the log must hold a prefix of that list,
 * including every record that was reported durable.
 */
#ifndef TESTS_WAL_RIG_H
#define TESTS_WAL_RIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <uv.h>

#include "fs/io/store/wal.h"
#include "fs/io/store/wal_internal.h"
#include "powerless_disk.h"

#define RIG_DIRECTORY "/data/log"

struct rig_record {
    uint64_t write;
    uint64_t index; /* for an entry: its log index */
    uint64_t term;
    uint64_t vote; /* for a state record: the vote */
    size_t len;
    uint64_t content; /* seed from which the entry's data is generated */
    uint32_t type;
    bool is_entry;
};

struct rig_entry {
    uint64_t index;
    uint64_t term;
};

struct rig {
    uv_loop_t loop;
    struct powerless_disk *disk;
    uint64_t segment_bytes;
    size_t fixed_len; /* length of each random entry; 0: random lengths */
    struct wal *wal;  /* NULL while the log is closed */
    uint64_t random;
    char message[512];

    /* The model. */
    struct rig_record *records;
    size_t records_count;
    size_t records_capacity;
    size_t durable_count;
    uint64_t write;
    uint64_t term;
    /* Last term and vote recovered from the log's summary, without their record. */
    struct rig_record summarized;

    /* What wal_open() has recovered. */
    size_t states_count;
    uint64_t state_term;
    uint64_t state_vote;
    struct rig_entry *entries;
    size_t entries_count;
    size_t entries_capacity;

    uint64_t durable_calls;
    bool holds; /* the `durable` callback calls wal_hold() */
    uint64_t durable_write;
    unsigned failed_calls;
    int failed_error;
    char failed_file[256];
    bool close_when_failed;

    char error[512]; /* the first error; empty if there is none */
};

/* Returns $SEED, or the time. Also limits libuv's pool to one thread, so that runs can be
 * repeated. */
uint64_t rig_seed(void);

void rig_init(struct rig *rig, uint64_t seed, uint64_t segment_bytes);
/* Closes the log and frees everything. */
void rig_free(struct rig *rig);

uint64_t rig_random(struct rig *rig, uint64_t end);

/* Calls wal_open(). On success, compares the recovered records with the model, and cuts the
 * model to them. */
int rig_open(struct rig *rig);
void rig_close(struct rig *rig);

/* These append one record. With `same_write` it belongs to the same write as the previous one. */
void rig_state(struct rig *rig, bool same_write, uint64_t term, uint64_t vote);
void rig_entry(struct rig *rig, bool same_write, uint64_t index, size_t len);
/* These append the next entry, or a random record. */
void rig_next_entry(struct rig *rig, size_t len);
void rig_random_record(struct rig *rig);
/* Calls wal_flush(), so that the next record belongs to a new write. */
void rig_flush(struct rig *rig);
uint64_t rig_last_index(const struct rig *rig);

/* Appends one batch of entries, and waits until it is durable. */
void rig_batch(struct rig *rig, size_t count, size_t len);
/* Closes and reopens the log, and compares its records and their contents with the model. */
bool rig_reopen(struct rig *rig);

/* Runs the loop until nothing is in flight. */
void rig_run(struct rig *rig);

/* Reads back all entries that have not been overwritten, and compares them with the model. */
bool rig_check_contents(struct rig *rig);

/* If `ok` is false, stores the message unless there is an earlier error. Returns `ok`. */
__attribute__((format(printf, 3, 4))) bool rig_check(struct rig *rig, bool ok, const char *format,
                                                     ...);

#endif
