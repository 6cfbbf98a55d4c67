/* A lock table on a workbench: commands under the right numbers, effects kept. */
#ifndef TESTS_TABLE_BENCH_H
#define TESTS_TABLE_BENCH_H

#include "fs/state/lock_table.h"

enum { TABLE_BENCH_NODES = 4, TABLE_BENCH_EFFECTS = 32 };

extern const struct lock_table_limits table_bench_limits;

struct table_bench {
    struct lock_table_limits limits;
    void *memory;
    struct lock_table *table;
    uint64_t incarnations[TABLE_BENCH_NODES + 1]; /* by node; 0: it has begun none */
    uint64_t seqs[TABLE_BENCH_NODES + 1];
    struct effect effects[TABLE_BENCH_EFFECTS]; /* of the last command, without names */
    uint32_t effects_count;
};

struct table_bench *table_bench_open(void);
struct table_bench *table_bench_open_with(const struct lock_table_limits *limits);
void table_bench_close(struct table_bench *bench);

/* As it is. */
struct command_result table_bench_apply(struct table_bench *bench, const struct command *command);
/* A command of a node, or a leader's (`node` 0): who says so is filled in, and its number. */
struct command_result table_bench_say(struct table_bench *bench, uint64_t node,
                                      struct command command);
/* The number of the command that a node has said last. */
uint64_t table_bench_seq(const struct table_bench *bench, uint64_t node);
/* A daemon starts: another incarnation, which names the one that the table has. `host` tells the
 * machine and the file: equal ones prove that the last daemon is dead. */
int table_bench_start(struct table_bench *bench, uint64_t node, uint8_t host);
/* The lock, made by node 1. */
uint64_t table_bench_mkdir(struct table_bench *bench, const char *name);
struct command table_bench_acquire(uint64_t lock, const char *name, uint64_t handle,
                                   enum claim_kind kind, enum claim_mode mode, bool wait);
/* The same for an fcntl request of an owner. */
struct command table_bench_fcntl(uint64_t lock, const char *name, uint64_t handle, uint64_t owner,
                                 enum claim_mode mode, bool wait);
/* The first effect of this type of the last command, NULL: there was none. */
const struct effect *table_bench_effect(const struct table_bench *bench, enum effect_type type);
/* A table that is what a snapshot of this one says, in its place. False where it cannot be. */
bool table_bench_restore(struct table_bench *bench);

#endif
