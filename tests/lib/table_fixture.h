/* A test fixture for a lock table. It numbers the commands of each node, and keeps their effects.
 */
#ifndef TESTS_TABLE_FIXTURE_H
#define TESTS_TABLE_FIXTURE_H

#include "fs/state/lock_table.h"

enum { TABLE_FIXTURE_NODES = 4, TABLE_FIXTURE_EFFECTS = 32 };

extern const struct lock_table_limits table_fixture_limits;

struct table_fixture {
    struct lock_table_limits limits;
    void *memory;
    struct lock_table *table;
    uint64_t incarnations[TABLE_FIXTURE_NODES + 1]; /* by node id; 0: not started yet */
    uint64_t seqs[TABLE_FIXTURE_NODES + 1];
    /* Effects of the last command, without their names. */
    struct effect effects[TABLE_FIXTURE_EFFECTS];
    uint32_t effects_count;
    bool drops_effects;  /* ignore effects beyond TABLE_FIXTURE_EFFECTS instead of failing */
    uint64_t most_work;  /* the most work that any single command has taken */
    bool was_distrusted; /* the last command was refused because a learner has sent it */
};

struct table_fixture *table_fixture_open(void);
struct table_fixture *table_fixture_open_with(const struct lock_table_limits *limits);
void table_fixture_close(struct table_fixture *fixture);

/* Applies the command as it is. Ends the test if the command changes anything outside its predicted
 * write set, or breaks the invariant of lockfiles. */
struct command_result table_fixture_apply(struct table_fixture *fixture,
                                          const struct command *command);
/* Applies a command of a node, or of the leader if `node` is 0. Fills in its session and number. */
struct command_result table_fixture_submit(struct table_fixture *fixture, uint64_t node,
                                           struct command command);
/* The number of the node's last command. */
uint64_t table_fixture_seq(const struct table_fixture *fixture, uint64_t node);
/* Applies the INCARNATION of a restarted daemon. `host` stands for its machine and lock file;
 * the same value as before proves that the previous daemon is dead. */
int table_fixture_start(struct table_fixture *fixture, uint64_t node, uint8_t host);
/* Creates a lock as node 1, and returns its id. */
uint64_t table_fixture_mkdir(struct table_fixture *fixture, const char *name);
struct command table_fixture_acquire(uint64_t lock, const char *name, uint64_t handle,
                                     enum claim_kind kind, enum claim_mode mode, bool wait);
/* Builds the ACQUIRE command for an fcntl request of `owner`. */
struct command table_fixture_fcntl(uint64_t lock, const char *name, uint64_t handle, uint64_t owner,
                                   enum claim_mode mode, bool wait);
/* Returns the last command's first effect of this type, or NULL. */
const struct effect *table_fixture_effect(const struct table_fixture *fixture,
                                          enum effect_type type);
/* Replaces the table by one restored from its snapshot. Returns false if that fails. */
bool table_fixture_restore(struct table_fixture *fixture);

#endif
