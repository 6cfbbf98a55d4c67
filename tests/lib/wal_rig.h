/*
 * A test rig with a write-ahead log on a powerless disk, and a list of the appended records as
 * its model. After each open, the log must hold a prefix of the list that includes every record
 * reported durable.
 */
#ifndef TESTS_WAL_RIG_H
#define TESTS_WAL_RIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <uv.h>

#include "fs/store/wal.h"
#include "fs/store/wal_internal.h"
#include "powerless_disk.h"

#define RIG_DIRECTORY "/data/log"

struct rig_record {
    uint64_t write;
    uint64_t index; /* of an entry */
    uint64_t term;
    uint64_t vote; /* of a state */
    size_t len;
    uint64_t content; /* seed of the data */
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
    size_t fixed_len; /* of each random entry, 0: at random */
    struct wal *wal;  /* NULL: closed */
    uint64_t random;
    char message[512];

    /* The model. */
    struct rig_record *records;
    size_t records_count;
    size_t records_capacity;
    size_t durable_count;
    uint64_t write;
    uint64_t term;
    struct rig_record summarized; /* the last state that was handed over without its record */

    /* What wal_open() handed over. */
    size_t states_count;
    uint64_t state_term;
    uint64_t state_vote;
    struct rig_entry *entries;
    size_t entries_count;
    size_t entries_capacity;

    uint64_t durable_calls;
    bool holds; /* `durable` calls wal_hold() */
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
/* As wal_flush(): what is appended next belongs to another write. */
void rig_flush(struct rig *rig);
uint64_t rig_last_index(const struct rig *rig);

/* Appends one batch of entries, and waits until it is durable. */
void rig_batch(struct rig *rig, size_t count, size_t len);
/* Closes, opens and compares, contents too. */
bool rig_reopen(struct rig *rig);

/* Runs the loop until nothing is in flight. */
void rig_run(struct rig *rig);

/* Reads all living entries back and compares them with the model. */
bool rig_check_contents(struct rig *rig);

/* Notes the first error. Returns `ok`. */
__attribute__((format(printf, 3, 4))) bool rig_check(struct rig *rig, bool ok, const char *format,
                                                     ...);

#endif
