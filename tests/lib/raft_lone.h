/*
 * A test harness for a single Raft server. Its peers exist only as the messages that the test
 * writes, which need not be valid. For several real servers, use raft_cluster.h.
 *
 * A server from lone_new_only_voter() also has a simulated disk, which keeps a prefix of its writes
 * at a power failure. Each of its steps is checked against what is durable.
 */
#ifndef TESTS_RAFT_LONE_H
#define TESTS_RAFT_LONE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/internal.h"
#include "raft/raft.h"
#include "tap.h"

enum {
    LONE_ELECTION_MS = 1000,
    LONE_HEARTBEAT_MS = 100,
    LONE_THRIFTY_DELAY_MS = 10,
    LONE_DRIFT_PERMILLE = 50,
    RECORDS_MAX = 4096,
};

/* Counts the failures of check(), which is for conditions that are tested too often to print a test
 * point for each. no_violations() reports the count. */
extern long violations;

#define check(condition)                                                                           \
    do {                                                                                           \
        if (!(condition) && violations++ < 20)                                                     \
            tap_note("%s:%d: violated: %s", __FILE__, __LINE__, #condition);                       \
    } while (0)

/* One record on the disk: a term and vote (index 0), or an entry. */
struct record {
    uint64_t write; /* number of the write; 0: recovered at a restart */
    uint64_t term;
    uint64_t vote;
    uint64_t index;
    uint64_t name; /* a number that is unique among all entries */
};

struct lone {
    void *memory;
    struct raft *raft;
    struct raft_actions actions; /* the actions of the last step */
    uint64_t now_ms;
    uint64_t issued; /* the number of the last write */
    bool has_disk;   /* the disk is simulated, and the members below are valid */

    /* What actions and events have shown since the last start. */
    enum raft_role role;
    uint64_t term;
    uint64_t commit;
    uint64_t reported; /* the last write that was reported durable */

    /* The disk. */
    struct record records[RECORDS_MAX];
    size_t records_count;
    size_t entry_at[RECORDS_MAX]; /* the position of each entry's record, by index */
    uint64_t last;

    /* Kept across restarts. */
    uint64_t names;
    uint64_t leader_term_max;
    uint64_t entry_term_max;
    uint64_t committed[RECORDS_MAX]; /* `name` of the entry committed at each index */
    uint64_t committed_max;
};

extern const struct raft_event start_event;
extern const struct raft_event failed_event;
struct raft_event propose_event(uint32_t count);
struct raft_event persisted_event(uint64_t write);
struct raft_event state_event(uint64_t term, uint64_t vote);
struct raft_event entry_event(uint64_t index, uint64_t term);
struct raft_event snapshot_event(uint64_t index, uint64_t term);
/* Returns the event which says that a snapshot covers the log up to `index`, and that these entries
 * were dropped. */
struct raft_event compacted_event(uint64_t index);
/* A configuration whose only voter is server 1. */
struct raft_config only_voter(void);

/* Creates server 1 of the configuration `members`, without starting it. */
struct lone *lone_new(const struct raft_member *members, size_t count);
/* Creates server 1 of the servers 1 to `count`, of which the first `voters` vote. */
struct lone *lone_new_of(size_t voters, size_t count);
/* Both create a sole voter with a disk. The second also elects it and commits its first entry. */
struct lone *lone_new_only_voter(void);
struct lone *lone_new_only_leader(void);
void lone_free(struct lone *lone);

enum raft_error lone_step(struct lone *lone, struct raft_event event);
enum raft_error lone_start(struct lone *lone);
void lone_tick(struct lone *lone, uint64_t now_ms);
void lone_turn_end(struct lone *lone);
/* Reports all writes as durable. */
void lone_persisted(struct lone *lone);
enum raft_error lone_propose(struct lone *lone, uint32_t count, uint32_t bytes);
enum raft_error lone_change(struct lone *lone, enum raft_change_type type, uint64_t id);
enum raft_error lone_read(struct lone *lone, uint64_t id);
/* Delivers a message. Its receiver defaults to server 1, and its term to the current one. */
void lone_message(struct lone *lone, struct raft_message message);
void lone_append(struct lone *lone, struct raft_message message, const struct raft_entry *entries);
/* Delivers a reply to an append. */
void lone_reply(struct lone *lone, uint64_t from, uint64_t match, uint64_t round);
/* Lets the voters elect the server for the next term. Nothing is committed yet. */
bool lone_lead(struct lone *lone);
/* Lets all voters acknowledge the whole log, in reply to the heartbeat round `round`. */
void lone_all_match(struct lone *lone, uint64_t round);

/* These find an action of the last step, or a message that it sent. NULL: there is none. */
const struct raft_action *lone_action(const struct lone *lone, enum raft_action_type type);
const struct raft_message *lone_sent(const struct lone *lone, enum raft_message_type type,
                                     uint64_t to);
/* Returns action number `at` of the last step, or an action of an invalid type if there were
 * fewer. */
const struct raft_action *lone_action_at(const struct lone *lone, size_t at);

/* These three need a disk. A restart simulates a power loss that the first `kept` records survive;
 * those that were reported durable must be among them. */
void lone_add_record(struct lone *lone, struct record record);
void lone_restart(struct lone *lone, size_t kept);
size_t lone_records_reported(const struct lone *lone);

/* Whether the event fails with `error` and leaves the core's memory unchanged. */
bool lone_is_refused(struct lone *lone, struct raft_event event, enum raft_error error);
/* Whether the event trips an assertion. It is tried in a child process. */
bool lone_is_stopped(struct lone *lone, struct raft_event event);

/* These are static because tap.h counts test points in the including file. */
__attribute__((unused)) static void refuses(struct lone *lone, struct raft_event event,
                                            enum raft_error error, const char *what)
{
    tap_ok(lone_is_refused(lone, event, error), "%s: refused (%s), state as it was", what,
           raft_error_text(error));
}

__attribute__((unused)) static void aborts(struct lone *lone, struct raft_event event,
                                           const char *what)
{
    tap_ok(lone_is_stopped(lone, event), "%s: stopped by an assertion", what);
}

__attribute__((unused)) static void no_violations(const char *what)
{
    tap_equal(violations, 0, "%s: no violation", what);
    violations = 0;
}

#endif
