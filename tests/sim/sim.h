/*
 * The deterministic simulator, which runs a whole cluster in one process on virtual time. The same
 * seed and options always give the same run. Callers generate load, faults disturb the cluster, and
 * oracles (checks that can see all servers) verify the results. A profile selects the mix of
 * callers and faults.
 *
 * The simulator counts "true time" in microseconds. Servers cannot see it: each has its own clock,
 * with its own offset and rate. Everything happens as a scheduled event. A server is driven like
 * the daemon's event loop: input collects in its inbox, a turn processes all of it in steps, and
 * the resulting actions are carried out on the simulated network and disk. A server's "slot" is its
 * index in sim->servers.
 *
 *   main.c         parses options, forks each run, and reports how to replay a failure
 *   run.c          one run: a phase with faults, then one in which the cluster must recover
 *   plan.c         derives the profile, sizes and fault rates from the seed
 *   schedule.c     the event queue
 *   network.c      delays, loses and duplicates messages, and cuts links
 *   disk.c         durable data, and which other writes survive a crash
 *   entries.c      the log container for disks and servers
 *   machine.c      a minimal state machine, and its snapshots
 *   server.c       a server's start, turns, pauses, crashes and clock
 *   server_raft.c  a "plain Raft server": the Raft core with the minimal state machine
 *   write_sets.c   the keys that the commands of such servers write
 *   callers.c      clients that propose and read
 *   node_kind.h    a server that runs the real node, with its callers and oracles
 *   daemons/       a server that also runs fs/membership/, with faults of its own
 *   faults.c       random faults
 *   adversary.c    scripted faults against Raft; adversary_*.c do the same for leases
 *   disaster.c     restores a new cluster from a backup while part of the old one runs
 *   damage.c       disks that lose the end of a log
 *   oracles.c      checks each step and each answer; oracles_*.c cover one subject each
 *   mutants.c      switches on a deliberate bug
 *   trace.c        records and prints the last events
 */
#ifndef TESTS_SIM_SIM_H
#define TESTS_SIM_SIM_H

#include <stdalign.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/raft.h"
#include "tests/lib/old_age.h"
#include "tests/lib/rng.h"

/* The most servers that start as learners. Reserving room for them would slow down every run, so
 * only the program sim-large has any. */
#ifndef SIM_LEARNERS_MAX
#define SIM_LEARNERS_MAX 0
#endif

enum {
    SIM_SERVERS_MAX = 12 + SIM_LEARNERS_MAX, /* servers that exist at the same time */
    /* Members, including removed ones. */
    SIM_MEMBERS_MAX = SIM_LEARNERS_MAX ? RAFT_MEMBERS_MAX : 128,
    SIM_VOTERS_MAX = 7,      /* voters at the start of a run */
    SIM_IDS_MAX = 4096,      /* server ids used in one run */
    SIM_TRACE_LINES = 400,   /* trace lines printed after a failure */
    SIM_MESSAGE_CHARS = 512, /* maximum length of a failure message */
};

/* The simulator's exit statuses. */
enum sim_exit {
    SIM_OK = 0,
    SIM_USAGE = 2,
    SIM_CRASH = 3,    /* an assertion failed, or a signal killed the run */
    SIM_SAFETY = 4,   /* a safety guarantee was violated */
    SIM_LIVENESS = 5, /* the cluster made no progress after the faults had ended */
    SIM_UNSEEN = 6,   /* no failure, but a required counter is 0 */
};

/* The counters of a run. To show that the runs cover a situation, `make check-sim` requires some
 * counters to be above 0. The second column says when: 0 never, 1 in general, 2 only for nodes, and
 * 3 only for daemons. */
#define SIM_COUNTERS(X)                                                                            \
    X(elections, 1)                                                                                \
    X(entries_committed, 1)                                                                        \
    X(early_commits, 1)                                                                            \
    X(proposals_done, 1)                                                                           \
    X(proposals_refused, 1)                                                                        \
    X(proposals_lost, 1)                                                                           \
    X(reads_answered, 1)                                                                           \
    X(reads_answered_at_once, 1)                                                                   \
    X(reads_by_read_lease, 0)                                                                      \
    X(keyed_read_leases, 0)                                                                        \
    X(leaseholders_passed, 0)                                                                      \
    X(read_leases_checked, 0)                                                                      \
    X(commits_held, 0)                                                                             \
    X(grantors_deposed, 0)                                                                         \
    X(clocks_stopped, 0)                                                                           \
    X(questions_of_changes, 0)                                                                     \
    X(answers_compared, 0)                                                                         \
    X(write_sets_checked, 0)                                                                       \
    X(keyed_answers_of_voters, 0)                                                                  \
    X(keyed_answers_of_learners, 0)                                                                \
    X(answers_from_behind, 0)                                                                      \
    X(reads_failed, 1)                                                                             \
    X(messages_sent, 1)                                                                            \
    X(messages_lost, 1)                                                                            \
    X(messages_repeated, 1)                                                                        \
    X(messages_late, 1)                                                                            \
    X(writes, 1)                                                                                   \
    X(writes_joined, 1)                                                                            \
    X(writes_failed, 1)                                                                            \
    X(writes_torn, 1)                                                                              \
    X(writes_rotten, 1)                                                                            \
    X(writes_damaged, 0)                                                                           \
    X(writes_lost, 0)                                                                              \
    X(writes_misdirected, 0)                                                                       \
    X(summaries_ahead, 0)                                                                          \
    X(writes_gone, 1)                                                                              \
    X(writes_left_by_crash, 1)                                                                     \
    X(entries_truncated, 1)                                                                        \
    X(log_resets, 1)                                                                               \
    X(crashes, 1)                                                                                  \
    X(crashes_in_recovery, 1)                                                                      \
    X(power_losses, 1)                                                                             \
    X(restarts, 1)                                                                                 \
    X(pauses, 1)                                                                                   \
    X(stalls, 1)                                                                                   \
    X(partitions, 1)                                                                               \
    X(one_way_cuts, 1)                                                                             \
    X(leaders_isolated, 1)                                                                         \
    X(leaders_woken, 1)                                                                            \
    X(duels, 1)                                                                                    \
    X(strikes, 1)                                                                                  \
    X(slow_disks, 1)                                                                               \
    X(disks_hung, 1)                                                                               \
    X(power_lost_ahead, 1)                                                                         \
    X(full_disks, 1)                                                                               \
    X(older_kept, 2)                                                                               \
    X(session_delays, 2)                                                                           \
    X(silences, 0)                                                                                 \
    X(manual_kept, 0)                                                                              \
    X(manual_renewed, 0)                                                                           \
    X(manual_renewed_by_token, 0)                                                                  \
    X(manual_expired, 0)                                                                           \
    X(manual_given_back, 0)                                                                        \
    X(manual_forced, 0)                                                                            \
    X(runs_begun, 0)                                                                               \
    X(runs_tried_again, 0)                                                                         \
    X(runs_acknowledged, 0)                                                                        \
    X(runs_found_done, 0)                                                                          \
    X(runs_used_up, 0)                                                                             \
    X(runs_too_old, 0)                                                                             \
    X(runs_given_up, 0)                                                                            \
    X(labels_checked, 0)                                                                           \
    X(own_ttls_checked, 0)                                                                         \
    X(waits_watched, 0)                                                                            \
    X(long_pauses, 2)                                                                              \
    X(long_cuts, 2)                                                                                \
    X(daemons_restarted, 2)                                                                        \
    X(live_restarts, 0)                                                                            \
    X(deaths_in_request, 0)                                                                        \
    X(branches, 0)                                                                                 \
    X(deaths_in_commit, 0)                                                                         \
    X(rate_changes, 1)                                                                             \
    X(snapshots_made, 1)                                                                           \
    X(snapshot_chunks, 1)                                                                          \
    X(chunks_rejected, 1)                                                                          \
    X(snapshots_installed, 1)                                                                      \
    X(snapshots_refused, 1)                                                                        \
    X(snapshots_not_there, 0)                                                                      \
    X(learners_added, 1)                                                                           \
    X(learners_promoted, 1)                                                                        \
    X(voters_demoted, 1)                                                                           \
    X(members_removed, 1)                                                                          \
    X(stops_completed, 0)                                                                          \
    X(votes_handed_over, 0)                                                                        \
    X(votes_of_absent, 0)                                                                          \
    X(votes_spread, 0)                                                                             \
    X(dead_for_good, 0)                                                                            \
    X(members_replaced, 0)                                                                         \
    X(members_expired, 0)                                                                          \
    X(join_tokens_refused, 0)                                                                      \
    X(changes_refused, 1)                                                                          \
    X(transfers_asked, 1)                                                                          \
    X(transfers_refused, 1)                                                                        \
    X(transfers_done, 1)                                                                           \
    X(assertions_failed, 0)                                                                        \
    X(invariants_broken, 0)                                                                        \
    X(connections, 2)                                                                              \
    X(session_messages, 2)                                                                         \
    X(reboots, 2)                                                                                  \
    X(copies, 2)                                                                                   \
    X(probes, 2)                                                                                   \
    X(probes_lost, 0)                                                                              \
    X(probes_after_pause, 2)                                                                       \
    X(clocks_broke_exclusion, 0)                                                                   \
    X(tokens_presented, 2)                                                                         \
    X(tokens_refused, 0)                                                                           \
    X(tokens_refused_old, 2)                                                                       \
    X(ranges_asked, 2)                                                                             \
    X(parts_unlocked, 2)                                                                           \
    X(delays_checked, 2)                                                                           \
    X(deadlocks_reported, 0)                                                                       \
    X(cluster_ttls_set, 0)                                                                         \
    X(lockfiles_made, 0)                                                                           \
    X(removals_deferred, 0)                                                                        \
    X(lockfiles_locked, 0)                                                                         \
    X(lockfiles_expired, 0)                                                                        \
    X(commands_collected, 0)                                                                       \
    X(creates_restarted, 0)                                                                        \
    X(unlinks_restarted, 0)                                                                        \
    X(expired_asked_for, 0)                                                                        \
    X(flock_files_locked, 0)                                                                       \
    X(flock_files_evicted, 0)                                                                      \
    X(creators_invisible, 0)                                                                       \
    X(with_pid_protected, 0)                                                                       \
    X(with_pid_broken, 0)                                                                          \
    X(with_pid_expired, 0)                                                                         \
    X(empty_expired, 0)                                                                            \
    X(without_pid_set_aside, 0)                                                                    \
    X(containers_ended, 0)                                                                         \
    X(data_kept, 0)                                                                                \
    X(holders_reported, 0)                                                                         \
    X(losers_reported, 0)                                                                          \
    X(losers_refused, 0)                                                                           \
    X(workers_resumed, 0)                                                                          \
    X(killed_at_loss, 0)                                                                           \
    X(killed_at_break, 0)                                                                          \
    X(killed_at_stop, 0)                                                                           \
    X(leases_promised, 0)                                                                          \
    X(pid_owners_killed, 0)                                                                        \
    X(pid_files_renamed, 0)                                                                        \
    X(pid_files_taken_over, 0)                                                                     \
    X(pid_files_labelled, 0)                                                                       \
    X(pid_files_by_pattern, 0)                                                                     \
    X(pid_files_locked, 0)                                                                         \
    X(pid_files_in_directory, 0)                                                                   \
    X(pid_files_expired, 0)                                                                        \
    X(pid_files_in_old_format, 0)                                                                  \
    X(pid_writes_refused, 0)                                                                       \
    X(pid_data_written, 0)                                                                         \
    X(outages, 0)                                                                                  \
    X(file_reads, 2)                                                                               \
    X(file_reads_checked, 2)                                                                       \
    X(lists_checked, 2)                                                                            \
    X(observed_files, 2)                                                                           \
    X(observed_files_skipped, 0)                                                                   \
    X(controls_read, 2)                                                                            \
    X(settings_changed, 2)                                                                         \
    X(contents_read, 2)                                                                            \
    X(claims_lost, 2)                                                                              \
    X(claims_reported_late, 0)                                                                     \
    X(claims_forced, 2)                                                                            \
    X(claims_lost_by_restart, 2)                                                                   \
    X(processes_ended, 0)                                                                          \
    X(sessions_lapsed, 2)                                                                          \
    X(leases_ran_out, 2)                                                                           \
    X(nodes_failed, 2)                                                                             \
    X(nodes_ready, 2)                                                                              \
    X(requests, 2)                                                                                 \
    X(requests_done, 2)                                                                            \
    X(requests_refused, 2)                                                                         \
    X(requests_timed_out, 2)                                                                       \
    X(requests_not_ready, 2)                                                                       \
    X(claims_reported, 2)                                                                          \
    X(waits_granted, 2)                                                                            \
    X(claims_found, 2)                                                                             \
    X(interrupts, 2)                                                                               \
    X(closes, 2)                                                                                   \
    X(deaths, 2)                                                                                   \
    X(dirs_removed, 2)                                                                             \
    X(steps_followed, 2)                                                                           \
    X(turns_keeping_back, 2)                                                                       \
    X(turns_behind_batch, 2)                                                                       \
    X(refused_as_taken, 2)                                                                         \
    X(refused_after_read, 2)                                                                       \
    X(refused_by_fcntl, 2)                                                                         \
    X(refused_as_full, 0)                                                                          \
    X(tables_compared, 2)                                                                          \
    X(hellos_accepted, 3)                                                                          \
    X(hellos_refused, 3)                                                                           \
    X(handshakes_failed, 3)                                                                        \
    X(machines_joined, 3)                                                                          \
    X(machines_joined_anew, 3)                                                                     \
    X(machines_removed, 3)                                                                         \
    X(machines_moved, 3)                                                                           \
    X(moves_by_hand, 3)                                                                            \
    X(keys_changed, 3)                                                                             \
    X(key_changes_failed, 3)                                                                       \
    X(key_changes_overlapping, 3)                                                                  \
    X(machines_locked_out, 3)                                                                      \
    X(copies_started, 3)                                                                           \
    X(nodes_retired, 3)                                                                            \
    X(self_replacements, 3)                                                                        \
    X(replacements_refused, 3)                                                                     \
    X(clone_hellos_refused, 3)                                                                     \
    X(ids_lost_on_full_disk, 3)                                                                    \
    X(rejoins_by_hand, 3)                                                                          \
    X(moves_confirmed, 3)                                                                          \
    X(clusters_recovered, 3)                                                                       \
    X(old_members_stopped, 3)                                                                      \
    X(voters_cloned, 3)                                                                            \
    X(learners_reverted, 3)                                                                        \
    X(learners_cloned, 3)                                                                          \
    X(learners_started_over, 3)                                                                    \
    X(voters_reverted, 3)                                                                          \
    X(logs_lost, 3)                                                                                \
    X(stores_failed, 3)                                                                            \
    X(stores_lost, 3)                                                                              \
    X(deaths_at_write, 3)                                                                          \
    X(lies, 3)                                                                                     \
    X(grants, 3)                                                                                   \
    X(runs_healed, 3)                                                                              \
    X(runs_beyond_assumption, 0)                                                                   \
    X(runs_excused, 0)                                                                             \
    X(runs_with_old_quorum, 0)                                                                     \
    X(runs_without_survivor, 0)                                                                    \
    X(steps, 1)                                                                                    \
    X(virtual_ms, 1)

/* The command that has taken the most work. */
struct sim_costliest {
    uint64_t work;
    uint64_t seed;
    unsigned type;
};

struct sim_stats {
    struct sim_costliest costliest;
#define X(name, wanted) uint64_t name;
    SIM_COUNTERS(X)
#undef X
};

/* A snapshot or other serialized data. Disks and messages share it by reference counting. */
struct blob {
    unsigned refs;
    bool own; /* created by the server that stores it, not received from a leader */
    uint64_t index;
    uint64_t term;
    uint32_t size;
    alignas(uint64_t) uint8_t bytes[];
};

/* A log entry. Its data is a number that identifies the command. */
struct entry {
    struct raft_entry raft;
    uint64_t command; /* 0 if the entry has no command */
};

/* A log that holds the entries from index `base` + 1 to `last`. */
struct entries {
    uint64_t base;
    uint64_t base_term;
    uint64_t last;
    struct entry *items; /* items[gone] is entry base + 1 */
    size_t gone;
    size_t capacity;
};

/* The state machine. Its register holds the command that was applied last. */
struct machine {
    uint64_t applied;
    uint64_t applied_term;
    uint64_t hash; /* hash of all entries up to `applied` */
    uint64_t commands;
    uint64_t register_command;
    uint64_t register_index;
    uint32_t members_count;
    struct raft_member members[SIM_MEMBERS_MAX]; /* derived from the entries, not from the core */
};

struct message {
    unsigned refs;
    struct raft_message raft;
    struct blob *snapshot;
    const struct raft_entry *entries; /* the entries of an APPEND; `commands` has their data */
    const uint64_t *commands;
    char *bytes; /* the encoded message, if a node sent it */
    size_t bytes_size;
    /* The sender's `boot` counter in the first message of a session and in a request for a read
     * lease; otherwise 0. */
    uint64_t boot;
    bool session; /* a session message; `raft` has only the sender and the receiver */
    struct raft_read_lease
        read_lease;     /* plain Raft servers: a read lease, or a request for one if `ms` is 0 */
    uint32_t first_key; /* selects the keys of that request, by write_sets_keys_from() */
};

/* A request of a client to its local server. */
struct call {
    enum call_type {
        CALL_PROPOSE,
        CALL_READ,
        CALL_CHANGE,
        CALL_TRANSFER,
        CALL_SNAPSHOT,
        CALL_STOP,   /* graceful shutdown; only for servers that run a node */
        CALL_CLONED, /* plain Raft servers only: a clone of the server `to` has connected */
    } type;
    uint64_t began_us;
    uint64_t first; /* number of the first proposed command, or id of a read */
    uint32_t count;
    uint64_t floor;     /* the least index that a read must see */
    uint64_t committed; /* the last entry that any server had committed when a read began */
    struct raft_change change;
    uint64_t to;
};

/* An element of a server's inbox. */
struct item {
    enum item_type {
        ITEM_NONE,
        ITEM_MESSAGE,
        ITEM_CALL,
        ITEM_PERSISTED,
        ITEM_PERSIST_FAILED,
        ITEM_SNAPSHOT_STORED, /* a snapshot that the server has created itself is durable */
        ITEM_SNAPSHOT_RECEIVED,
        ITEM_SNAPSHOT_REFUSED,
        ITEM_APPLY, /* continue to apply entries */
        ITEM_TICK,
        ITEM_TURN_END,
        ITEM_CONNECTED, /* the types from here on are only for servers that run a node */
        ITEM_PROBE,
        ITEM_QUESTION,
        ITEM_FENCED,
        ITEM_PACKET, /* only for servers of the kind `daemon` */
    } type;
    struct message *message;
    struct call call;
    uint64_t write; /* number of a disk write; for ITEM_CONNECTED, the peer's id */
    struct blob *blob;
};

struct items {
    struct item *list;
    size_t count;
    size_t capacity;
};

struct disk_write {
    enum {
        DISK_STATE,
        DISK_ENTRIES,
        DISK_RESET,
    } type;
    uint64_t number;
    uint64_t index; /* the first entry, or the base after a reset */
    uint64_t term;
    uint64_t vote;
    struct entry *entries;
    size_t count;
    bool rotten; /* the write is corrupt, and recovery ends before it */
};

struct disk_state {
    uint64_t term;
    uint64_t vote;
};

struct disk {
    /* The durable state, which survives a power failure. */
    struct disk_state state;
    struct entries log;
    struct {
        uint64_t index;
        uint64_t term;
    } high_water;
    struct blob *snapshot;
    uint64_t drop_wanted; /* entries up to this index may be dropped */
    /* Each state that was ever durable here, for the oracles. */
    struct disk_state *states;
    size_t states_count;
    size_t states_capacity;
    /* The first index of the last synced batch, or 0, and the entries that this batch replaced.
     * damage.c uses them to undo the batch. */
    uint64_t batch_first;
    struct entries replaced;
    struct entries before_damage; /* the undamaged log, which the server may have acknowledged */
    /* Writes that are not durable yet, in order. The first `syncing` of them are being synced. */
    struct disk_write *pending;
    size_t pending_count;
    size_t pending_capacity;
    size_t syncing;
    bool fail_next;
    bool full;
    uint64_t slow_until_us;
    uint64_t stuck_until_us; /* no sync completes before this time */
    uint64_t full_until_us;
};

enum server_state {
    SERVER_UNUSED,
    SERVER_DOWN,
    SERVER_RECOVERING,
    SERVER_UP,
};

struct server {
    struct sim *sim;
    unsigned slot;
    uint64_t id;
    enum server_state state;
    bool starts_cluster; /* the server belongs to the initial configuration */
    bool was_member;     /* the server has been in a committed configuration */
    uint64_t boot;       /* counts starts and crashes; events with an older value are ignored */
    struct disk disk;

    /* The server's clock showed `local_us` at the true time `true_us`, and advances by `rate`
     * microseconds per true second. */
    uint64_t true_us;
    uint64_t local_us;
    uint64_t rate;

    struct items inbox;
    struct items batch; /* the items of the current turn */
    size_t batch_next;
    struct item item; /* the item that is being processed */
    bool in_turn;
    bool tick_first;
    bool tick_done;
    unsigned turn_ends;
    bool turn_scheduled;
    uint64_t turn_us;          /* true time at which the current turn began */
    uint64_t now_ms;           /* the server's clock, as read for this turn */
    uint64_t timer_us;         /* when the earliest scheduled timer fires; UINT64_MAX: none */
    uint64_t paused_until;     /* true time at which a pause ends; 0: not paused */
    uint64_t stopped_clock_us; /* if not 0, the clock's value when the pause ends */
    uint64_t missed_ms;        /* time that the clock has missed, reported in the next step */
    uint64_t stall_us;         /* if not 0, the length of a pause in the middle of the next step */
    bool stops;                /* a write has failed, so the server is about to exit */
    bool held_down;            /* a scripted fault or the recovery phase keeps the server down */
    bool is_killed;            /* only the process crashes, and a live restart follows */
    bool reboots;              /* nodes only: the whole machine is down */
    uint64_t early_ms;         /* a clock reading that a mutant has taken too early, or 0 */

    void *kind; /* the state that belongs to its server_kind */
};

/* The operations that each kind of server implements: plain Raft server, node or daemon. */
struct server_kind {
    const char *name;
    void (*create)(struct server *server);
    void (*destroy)(struct server *server);
    /* Starts from what the disk holds, all of which is durable. */
    void (*start)(struct server *server, uint64_t now_ms);
    /* Discards all in-memory state, as a crash does. */
    void (*forget)(struct server *server);
    /* Passes one item to the server. Its actions wait for carry_out(). */
    void (*step)(struct server *server, const struct item *item, uint64_t now_ms);
    /* Carries out the step's actions. Returns false if the server was paused or crashed
     * meanwhile. */
    bool (*carry_out)(struct server *server);
    bool (*wants_turn_end)(const struct server *server);
    uint64_t (*get_deadline_ms)(const struct server *server);
    struct raft *(*get_raft)(const struct server *server);
    /* Returns false while the server ignores its leader lease or read lease because its clock has
     * missed some time. NULL means always true. */
    bool (*trusts_clock)(const struct server *server);
    struct machine *(*get_machine)(const struct server *server);
    /* Creates the initial snapshot for a cluster that starts with existing state. */
    struct blob *(*save_old)(struct sim *sim, const struct machine *machine);
    /* Whether a request made after the faults has succeeded. If NULL, any completed command
     * counts. */
    bool (*is_served)(struct sim *sim);
    void (*end)(struct sim *sim); /* frees shared state after a run; may be NULL */
    size_t (*get_waiting)(const struct server *server); /* counts unanswered callers; may be NULL */
    /* Makes callers release what they hold. Returns true once no caller waits. May be NULL. */
    bool (*wind_down)(struct sim *sim, char *ret_why, size_t why_size);
};

extern const struct server_kind server_raft;
extern const struct server_kind server_node;
extern const struct server_kind server_daemon;

enum fault {
    FAULT_CRASH,
    FAULT_CRASH_LEADER,
    FAULT_POWER_LOSS, /* several servers crash at once */
    FAULT_PAUSE,
    FAULT_PAUSE_LEADER,
    FAULT_STALL, /* a server is paused in the middle of a step */
    FAULT_PARTITION,
    FAULT_ONE_WAY_CUT,
    FAULT_ISOLATE_LEADER,
    FAULT_SLOW_TYPE, /* messages of one type are late */
    FAULT_LOSS,
    FAULT_WRITE_ERROR,
    FAULT_WRITE_ERROR_LEADER,
    FAULT_SLOW_DISK,
    FAULT_FULL_DISK,
    FAULT_RATE,
    FAULT_SNAPSHOT,
    FAULT_CHANGE,
    FAULT_TRANSFER,
    FAULT_WAKE_LEADER, /* from here to FAULT_DEAFEN: scripted faults of adversary.c */
    FAULT_HUNT,
    FAULT_DUEL,
    FAULT_STRIKE,
    FAULT_DEAFEN,
    FAULTS_OF_CORE,
    /* A pause about as long as a lease; faults from here on need nodes. */
    FAULT_LONG_PAUSE = FAULTS_OF_CORE,
    FAULT_LONG_PARTITION,
    FAULT_LONG_CUT,       /* one server is isolated for about as long as a lease */
    FAULT_RESTART_DAEMON, /* a daemon crashes and restarts at once */
    FAULT_REBOOT,
    FAULT_LATE_SESSION, /* session messages to a node are delayed, then lost */
    FAULT_LAG,          /* a follower gets nothing for a while, and then a snapshot */
    FAULTS_DRAWN,       /* mixed profiles choose at random from the faults above */
    /* All messages of one server are lost for longer than a lease. */
    FAULT_SILENCE = FAULTS_DRAWN,
    FAULT_FULL_LEADER, /* the leader's disk is full for many election timeouts */
    FAULT_ATTACK,      /* a scripted attack on the lease of one node */
    FAULT_DAMAGE,      /* a disk loses the end of its log; also for plain Raft servers */
    FAULT_READ_LEASES, /* a scripted attack on read leases; also for plain Raft servers */
    FAULT_ABSENCE,     /* a node is away until its lockfiles are about to expire */
    FAULT_VOTES,       /* servers stop or stay away, so that their votes move */
    FAULT_FENCES,      /* faults that make the fencer pause or kill holders */
    FAULTS_COUNT,
};

enum profile {
    PROFILE_CALM,
    PROFILE_LOSSY,
    PROFILE_CRASHY,
    PROFILE_DISKS,
    PROFILE_CLOCKS,
    PROFILE_MEMBERS,
    PROFILE_HUNTED, /* new leaders are deposed at once, with many uncommitted entries */
    PROFILE_ALL,
    PROFILE_BEYOND,      /* like PROFILE_ALL, with more clock drift than lockfs allows */
    PROFILE_DAMAGE,      /* disks lose the end of a log: damage.c */
    PROFILE_READ_LEASES, /* all servers read, and the faults target read leases */
    PROFILE_LEASES,      /* faults outlast leases; profiles from here on need nodes */
    PROFILE_STORM,       /* no faults, and very many short claims */
    PROFILE_WAITS,       /* long waits, while one server at a time is silent or has a full disk */
    PROFILE_ATTACK,      /* scripted attacks on the lease of one node */
    PROFILE_EXPIRY,      /* scripted attacks on a leader that logs an expiry */
    PROFILE_NAMES,       /* like `leases`, in locks without a limit, and with a leak check */
    PROFILE_RESTORE,     /* the quorum is lost, and a new cluster starts from a backup */
    PROFILE_FILES,       /* the faults of `names`, with programs that lock ordinary files */
    PROFILE_OPERATOR,    /* members are invited, replaced and drained: members.c */
    PROFILE_BUSY,        /* so many callers that commands are sent in batches, under faults */
    PROFILE_ROOT,        /* lockfiles and flock files, and long absences: root.h */
    PROFILE_VOTES,       /* servers stop and are away, and their votes move: votes.c */
    PROFILE_MANUAL,      /* callers also take manual claims: manual.c */
    PROFILE_JOBS,        /* callers also run jobs, and choose labels and TTLs: jobs.c */
    PROFILE_HOLDERS,     /* scripts write their PIDs into lockfiles, lose them and exit */
    PROFILE_FENCES,      /* programs work under their locks until they are stopped: fences.h */
    PROFILE_PID_FILES,   /* scripts write PID files in many ways, and are fenced: pid_files.h */
    PROFILES_COUNT,
};

const char *profile_name(enum profile profile);

/* The options of the command line. */
struct options {
    uint64_t seed;
    uint64_t events;   /* length of the fault phase in steps; 0: chosen by the seed */
    unsigned servers;  /* initial voters; 0: chosen by the seed */
    unsigned members;  /* voters plus learners; 0: the same as `servers` */
    int profile;       /* an enum profile; -1: chosen by the seed */
    bool all_profiles; /* half of the seeds cycle through all profiles */
    bool trace;
    const char *mutant; /* name of the deliberate bug to switch on, or NULL */
    bool every_write;   /* fork the run at each checkpoint write, and crash the server there */
    bool live_restarts; /* simulate live restarts, which callers survive */
    bool fence;         /* nodes have fencers */
    bool far;
    bool nodes;   /* servers run the real node, not just the Raft core */
    bool daemons; /* servers also run fs/membership/ */
    uint64_t old; /* start with large tokens, terms and indices (old_age_get()); or 0 */
};

/* The parameters of a run. The seed chooses those that the options leave open. */
struct plan {
    uint64_t events;
    unsigned servers;  /* number of initial voters */
    unsigned learners; /* further members; nodes join, plain Raft servers exist from the start */
    enum profile profile;
    enum profile workload; /* callers of nodes act as in this profile */
    bool has_fencers;
    bool has_only_outages; /* the only faults are outages of all servers at once */

    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint32_t ttl_ms; /* TTL of the nodes' sessions */
    uint32_t max_drift_permille;
    bool clocks_beyond;    /* drift exceeds the bound, so reads may be stale */
    bool compares_answers; /* check the answers that nodes could give, even if nobody reads */
    uint64_t rate_min, rate_max;

    uint64_t delay_min_us, delay_max_us;
    uint64_t far_us;             /* extra delay to and from a far server; 0: no server is far */
    uint64_t loss, repeat, late; /* lost, duplicated and late messages per million */
    uint64_t late_max_us;
    bool in_order; /* messages arrive in order, except for late ones */

    uint64_t sync_min_us, sync_max_us;
    uint64_t turn_max_us;
    uint64_t stall_chance; /* stalls per million steps */
    bool read_clock_often;
    bool applies_late;
    bool join_reports;
    uint64_t replays; /* one in so many acknowledgements is delivered again; 0: none */

    uint64_t call_us; /* average time between two client calls */
    uint32_t batch_max;
    uint32_t entry_bytes_max;
    uint32_t reads_percent;

    uint64_t snapshot_entries; /* entries between two snapshots */
    uint32_t snapshot_bytes_min, snapshot_bytes_max;
    uint32_t chunk_bytes;

    uint32_t weights[FAULTS_COUNT];
    uint64_t fault_us;
};

unsigned plan_members(const struct plan *plan);
void plan_make(struct plan *plan, const struct options *options);

enum event_type {
    EVENT_DELIVER,
    EVENT_TURN,
    EVENT_TIMER,
    EVENT_RESUME,
    EVENT_SYNCED,
    EVENT_SNAPSHOT_STORED,
    EVENT_SNAPSHOT_RECEIVED,
    EVENT_STOP,
    EVENT_RESTART,
    EVENT_RECOVERED,
    EVENT_CALL,
    EVENT_FAULT,
    EVENT_SCENARIO,
    EVENT_STRIKE,
    EVENT_DUEL,
    EVENT_CHECK,
    EVENT_CONNECT, /* two nodes try to reconnect */
    EVENT_ATTACK,
    EVENT_DEPOSAL,
    EVENT_FENCER,
    EVENT_FENCER_REPORT,
    EVENT_PACKET, /* a packet from one daemon reaches another */
};

enum strike {
    STRIKE_ISOLATE,
    STRIKE_CRASH,
    STRIKE_COMMIT,
    STRIKE_SILENCE, /* isolate the server for longer than a lease */
};

struct event {
    uint64_t us;
    uint64_t order; /* breaks ties between events at the same time */
    enum event_type type;
    unsigned slot;
    uint64_t boot;
    union {
        struct message *message;
        struct blob *blob;
        bool failed; /* EVENT_SYNCED: the sync has failed */
        enum strike strike;
        unsigned peer; /* EVENT_CONNECT: the other server's slot */
    };
};

struct schedule {
    struct event *heap;
    size_t count;
    size_t capacity;
    uint64_t order;
};

struct network {
    /* When the cut of the link [from][to] ends. */
    uint64_t cut_until[SIM_SERVERS_MAX][SIM_SERVERS_MAX];
    uint64_t last_us[SIM_SERVERS_MAX][SIM_SERVERS_MAX];
    /* Set if the connection between two nodes is down and has lost messages. Indexed by [lower
     * slot][higher slot]. */
    bool broken[SIM_SERVERS_MAX][SIM_SERVERS_MAX];
    uint64_t lossy_until;
    uint64_t
        session_delay_until[SIM_SERVERS_MAX]; /* by slot: session messages are delayed until then */
    uint64_t session_delay_us[SIM_SERVERS_MAX];
    uint64_t slow_until;
    enum raft_message_type slow_type;
};

struct callers {
    uint64_t commands; /* the number of the last command */
    uint64_t reads;
    uint64_t quiet_until; /* until then, callers only read */
    bool stopped;
};

/* State of FAULT_WAKE_LEADER, which isolates and pauses a leader, and wakes it after its successor
 * has committed entries. */
struct scenario {
    enum {
        SCENARIO_NONE,
        SCENARIO_CUT,
        SCENARIO_STOPPED,
    } step;
    unsigned slot;
    uint64_t boot;
    uint64_t next_us;
    uint64_t give_up_us;
    uint64_t term;
    uint64_t done_before;
};

enum {
    ADVERSARY_OLD_MESSAGES = 128,
};

struct adversary {
    uint64_t hunt_until;
    uint64_t hand_over_until;
    uint64_t strike_until;
    uint64_t deaf_until;
    uint64_t commit_term; /* the term of the latest commit */
    struct message *old[ADVERSARY_OLD_MESSAGES];
    unsigned old_next;
    enum {
        DUEL_NONE,
        DUEL_ARMED,
        DUEL_HELD,     /* a candidate is paused, and its vote requests are held back */
        DUEL_RELEASED, /* the requests are being delivered */
    } duel;
    bool duel_won; /* another candidate has won the term */
    bool duel_crashes;
    bool duel_transfers;
    unsigned duelist;
    uint64_t duel_term;
    uint64_t duel_until;
    struct message *held[SIM_SERVERS_MAX];
    unsigned held_count;
};

/* State of a scripted fault that deposes a leader just after it has granted a read lease. */
struct deposal {
    enum {
        DEPOSAL_NONE,
        DEPOSAL_QUIET,   /* nobody writes, so that all logs become equal */
        DEPOSAL_UNHEARD, /* the leader's messages are lost */
        DEPOSAL_HIDDEN,  /* a candidate is cut off, and the others follow the leader again */
        DEPOSAL_OPEN,    /* the leader reaches the candidate, and a leaseholder is cut off */
    } step;
    unsigned leader, candidate;      /* slots of these two servers */
    uint64_t until_us;               /* when this step ends */
    struct message *acknowledgement; /* the last acknowledgement sent to the leader */
    struct message *vote;            /* the candidate's vote request to the leader */
};

struct known_entry {
    uint64_t term;
    uint64_t prev_term;
    uint64_t command;
    enum raft_entry_type type;
    struct raft_change change;
    struct known_entry *next; /* next entry with the same index but another term */
};

struct committed_entry {
    uint64_t term;
    uint64_t command;
    uint64_t in_term; /* the term in which it was first known as committed */
};

struct applied_entry {
    uint64_t hash;
    uint64_t command;
};

/* A map for keys with large gaps, such as terms or tokens. */
struct sparse {
    uint64_t *keys; /* in ascending order */
    char *items;
    size_t count;
    size_t keys_capacity;
    size_t items_capacity;
};

/* Returns the item with this key, which is all zeros at first. It is valid until the next call. */
void *sparse_at(struct sparse *sparse, uint64_t key, size_t item_size);
void sparse_free(struct sparse *sparse);

struct known_leader {
    uint64_t id;
    uint64_t boot;
};

struct known_command {
    uint64_t applied_index; /* the command's log index; 0: not applied anywhere yet */
    uint64_t done_index;    /* the index reported to its caller; 0: no answer yet */
};

struct server_marks {
    uint64_t boot;
    uint64_t term;
    uint64_t commit;
    uint64_t now_ms;
    struct disk_state vote; /* the last term and vote that the core asked to persist */
    size_t members_count;
    uint64_t removed_ms; /* when this leader last removed a member */
    /* The entry whose commit waits for holders of keyed read leases, a hash of their ids, and when
     * the wait began. */
    uint64_t held_index, holders, held_ms;
};

/* Records when the latest leader first sent each entry to one server, by the leader's clock. */
struct sent_entries {
    uint64_t term;
    uint64_t acknowledged; /* highest index that the server has acknowledged in this term */
    uint64_t met_index;    /* last entry whose write set overlapped the server's leased keys */
    uint64_t *ms;          /* send time of each entry, by index */
    size_t capacity;
};

/* What the oracles have recorded of the run. */
struct oracles {
    /* Arrays that are indexed by log position begin at the index of the cluster's initial state. */
    struct known_entry **known;
    size_t known_capacity;
    struct committed_entry *committed;
    uint64_t committed_count;
    size_t committed_capacity;
    struct applied_entry *applied;
    uint64_t applied_count;
    size_t applied_capacity;
    struct sparse leaders; /* struct known_leader, by term */
    struct known_command *commands;
    size_t commands_capacity;
    uint64_t floor; /* the highest index in any answer to a caller */
    uint64_t done_count;
    uint64_t last_term_led;
    uint64_t last_term_given; /* last term whose election was started by a leadership transfer */
    struct machine newest;    /* the state machine after the latest membership change */
    struct server_marks marks[SIM_SERVERS_MAX];
    uint64_t commit_max; /* highest commit index of any core, even if not yet acted on */
    struct sent_entries sent[SIM_SERVERS_MAX];
};

/* These are in memory shared with the parent process, which reports how a run ended. */
struct trace_record;
struct sim_shared;

/* State of PROFILE_WAITS, which checks that waiters get a free lock while one server is silent. */
struct waits {
    unsigned slot; /* slot of the silent server */
    uint64_t until_us;
    uint64_t state;   /* hash of the cluster's state at the last check */
    uint64_t calm_us; /* since when that state is known to be unchanged */
};

struct sim {
    struct options options;
    struct old_age old; /* initial token, index and term; all zeros for a new cluster */
    struct plan plan;
    struct rng rng;
    uint64_t now_us;
    bool recovering;          /* the faults have ended, and the cluster must recover */
    uint64_t absent_until_us; /* when the current FAULT_ABSENCE ends; they never overlap */
    uint64_t recovering_us;
    uint64_t phase_done;
    struct schedule schedule;
    const struct server_kind *kind;
    struct server servers[SIM_SERVERS_MAX];
    unsigned servers_count;
    bool is_growing; /* learners join, before calls and faults begin */
    uint64_t ids;
    unsigned slot_of_id[SIM_IDS_MAX]; /* SIM_SERVERS_MAX if the server no longer exists */
    struct raft_member first_members[SIM_VOTERS_MAX + SIM_LEARNERS_MAX];
    struct network network;
    struct callers callers;
    struct scenario scenario;
    struct adversary adversary;
    struct deposal deposal;
    struct waits waits;
    struct oracles oracles;
    struct world *world;       /* shared state of callers and oracles, if servers are nodes */
    struct site *site;         /* shared state of all machines, if servers are daemons */
    struct attack *attack;     /* NULL before the first attack */
    uint32_t format;           /* the newest format; daemons are upgraded one after another */
    struct sim *old_cluster;   /* in a cluster restored from a backup, the old cluster; else NULL */
    struct disaster *disaster; /* in such a cluster, the state of the restore; else NULL */
    struct sim_stats *stats;
    struct sim_shared *shared;
};

/* run.c */
void sim_run(const struct options *options, struct sim_shared *shared);
/* Handles the events of the next `us` microseconds. */
void sim_run_for(struct sim *sim, uint64_t us);
/* Grows an array to at least `wanted` items. Both functions end the program if memory runs out. */
void *sim_grow(void *list, size_t *capacity, size_t wanted, size_t item_size);
void *sim_alloc(size_t size);

/* trace.c */
struct sim_shared *sim_shared_make(void);
struct sim_stats *sim_shared_stats(struct sim_shared *shared);
const char *sim_shared_message(const struct sim_shared *shared);
uint64_t sim_shared_digest(const struct sim_shared *shared);
void trace_begin(struct sim_shared *shared, bool print);
/* Forks the run. Returns true in the child, and afterwards false in the original. If the child
 * fails, so does the original, with the child's trace. */
bool sim_branch(struct sim *sim);
void trace_print(const struct sim_shared *shared);
void trace_step(struct server *server, const struct raft_event *event, enum raft_error error);
void trace_action(struct server *server, const struct raft_action *action);
void trace_drop(struct sim *sim, const struct raft_message *message);
/* Adds a line to the trace. `format` must be static, and may use up to three numbers. */
void trace_say(struct sim *sim, const struct server *server, const char *format, uint64_t a,
               uint64_t b, uint64_t c);
/* Ends the run, because a caller got a wrong answer or the cluster makes no progress. */
__attribute__((format(printf, 3, 4), noreturn)) void sim_fail(struct sim *sim, enum sim_exit exit,
                                                              const char *format, ...);
/* Reports a broken invariant and ends the run. With a mutant it only counts, because the bug
 * must show in the answers to callers. */
__attribute__((format(printf, 3, 4))) void sim_broken(struct sim *sim, const struct server *server,
                                                      const char *format, ...);

/* mutants.c */
const char *mutants_name(unsigned at); /* name of mutant number `at`; NULL after the last */
const char *mutants_text(unsigned at);
/* Switches on the named mutant. Failed assertions in the mutated code then increment `*failed`
 * instead of ending the run. */
void mutants_choose(const char *name, uint64_t *failed);
/* Returns true if the mutant ARRIVAL_BEFORE_EVENT is on, with which a server reads its clock too
 * early. */
bool mutants_read_clock_early(void);
/* Returns true if the mutant CLOCK_IS_SLEWED is on, with which clocks drift more than allowed. */
bool mutants_slew_clock(void);
bool mutants_answer_before_commit(void);

/* schedule.c */
void schedule_add(struct sim *sim, uint64_t us, struct event event);
bool schedule_next(struct sim *sim, struct event *ret_event);
void schedule_destroy(struct sim *sim);

/* entries.c */
void entries_reset(struct entries *entries, uint64_t base, uint64_t base_term);
/* NULL if not in the log. */
struct entry *entries_at(const struct entries *entries, uint64_t index);
uint64_t entries_term_at(const struct entries *entries, uint64_t index); /* 0 if unknown */
/* Replaces the entries from `first` on. No gap may result. */
void entries_write(struct entries *entries, uint64_t first, const struct entry *list, size_t count);
void entries_drop(struct entries *entries, uint64_t base);
void entries_destroy(struct entries *entries);

/* machine.c */
void machine_init(struct machine *machine, const struct raft_member *members, size_t count);
void machine_apply(struct machine *machine, uint64_t index, const struct entry *entry);
/* Creates a snapshot. `members` is the Raft core's configuration at that index, and `salt` makes
 * the bytes differ between servers. */
struct blob *machine_save(const struct machine *machine, const struct raft_member *members,
                          size_t members_count, uint32_t padding, uint64_t salt);
/* Like machine_save(), with `bytes` in place of the padding. */
struct blob *machine_save_with(const struct machine *machine, const struct raft_member *members,
                               size_t members_count, const void *bytes, size_t size);
const void *machine_saved_bytes(const struct blob *blob, size_t *ret_size);
/* Loads a snapshot, and stores the Raft core's configuration in `ret_members`. Returns false if the
 * bytes are damaged. */
bool machine_load(struct machine *machine, const struct blob *blob, struct raft_member *ret_members,
                  size_t *ret_members_count);
struct blob *blob_make(uint32_t size);
struct blob *blob_ref(struct blob *blob);
void blob_unref(struct blob *blob); /* accepts NULL */

/* disk.c */
/* Gives a server a snapshot and an empty log before its first start. Takes the reference. */
void disk_begin_old(struct server *server, struct blob *snapshot);
/* Takes ownership of the entries. */
void disk_write(struct server *server, struct disk_write write);
void disk_synced(struct server *server, bool failed);
/* Starts a sync if writes are pending. */
void disk_start_sync(struct server *server);
void disk_store_snapshot(struct server *server, struct blob *blob, bool own);
void disk_snapshot_stored(struct server *server, struct blob *blob, bool own);
void disk_drop_log(struct server *server, uint64_t base);
/* Simulates a crash: only a random prefix of the pending writes survives. */
void disk_crash(struct server *server);
/* Makes everything durable that is still readable. */
void disk_recover(struct server *server);
/* Removes the entries from `first` on, and all pending writes. The disk's server must be down. */
void disk_lose_tail(struct disk *disk, uint64_t first);
void disk_wipe(struct disk *disk);
/* Copies the durable state of `from`, without its pending writes. */
void disk_copy(struct disk *to, const struct disk *from);
bool disk_voted(const struct disk *disk, uint64_t term, uint64_t vote);
/* Returns true if the entry is durable, either in the log or as part of a snapshot. */
bool disk_has(const struct disk *disk, uint64_t index, uint64_t term);

/* damage.c: crashes the server and damages its log, unless that is more than a cluster survives. */
void damage_strike(struct server *server);

/* network.c */
struct message *message_make(const struct raft_message *raft, size_t entries_count);
/* Shortens a chunk so that it ends within the server's snapshot `blob`. Returns false if there is
 * nothing to send. */
bool message_fit_chunk(struct server *server, const struct blob *blob, struct raft_message *chunk);
void message_unref(struct message *message);
/* Sends a message, subject to the network's faults. Takes over the caller's reference. */
void network_send(struct server *server, struct message *message);
/* Delivers even across a cut link. Takes over the reference. */
void network_deliver_soon(struct sim *sim, struct message *message);
void network_deliver(struct sim *sim, unsigned slot, struct message *message);
void network_cut(struct sim *sim, unsigned from, unsigned to, uint64_t until_us);
bool network_is_far(const struct server *server);
void network_heal(struct sim *sim);
/* Breaks a connection. Session messages are lost until both nodes have noticed a new one. */
void network_break(struct sim *sim, unsigned a, unsigned b);
void network_break_all(struct server *server);
void network_connect(struct sim *sim, const struct event *event);

/* server.c */
void server_create(struct sim *sim, unsigned slot, bool starts_cluster);
void server_destroy(struct server *server);
void server_post(struct server *server, struct item item);
void server_event(struct server *server, const struct event *event);
void server_crash(struct server *server, uint64_t restart_us);
/* Starts a server that has just crashed. Its first actions wait for its next turn. */
void server_start_at_once(struct server *server);
void server_restart(struct server *server);
void server_pause(struct server *server, uint64_t until_us);
/* Pauses a virtual machine. Its clock stops too, which the server notices when it resumes. */
void server_stop_clock(struct server *server, uint64_t until_us);
/* Whether the server would answer a read without a round trip now, and at which index. */
bool server_knows_read_index(const struct server *server, uint64_t *ret_index);
/* The same for a read of `keys` under a keyed read lease. Only for plain Raft servers. */
bool server_knows_keyed_index(const struct server *server, const uint32_t *keys, size_t count,
                              uint64_t *ret_index);
void server_resume(struct server *server);
/* Called in the middle of a step. Returns true if the process is paused here. */
bool server_stalls(struct server *server);
void server_change_rate(struct server *server);
uint64_t server_clock_ms(const struct server *server);
bool server_leads(const struct server *server);
struct server *server_by_id(struct sim *sim, uint64_t id); /* NULL if it no longer exists */
/* Returns the leader with the highest term, or NULL. */
struct server *sim_leader(struct sim *sim);
void item_release(struct item *item);

/* callers.c */
void callers_event(struct sim *sim);
void callers_propose(struct server *server, uint32_t count);
void callers_read(struct server *server);
void callers_transfer(struct server *server);
uint32_t callers_command_bytes(const struct sim *sim, uint64_t command);

/* write_sets.c */
struct raft_write_set write_set_of(uint64_t index, uint64_t command);
/* The first returns a random key that one of the next commands may write. The second expands such a
 * key into the keys of a read lease request. */
uint32_t write_sets_draw_key(struct sim *sim);
struct raft_keys write_sets_keys_from(uint32_t first);

/* faults.c */
void faults_event(struct sim *sim);
void faults_end(struct sim *sim);
/* Asks the leader for a membership change, which may fail. */
void faults_ask_change(struct server *leader, enum raft_change_type type, uint64_t id);
void faults_tidy_members(struct sim *sim);

/* adversary.c */
void adversary_isolate(struct server *server, uint64_t until_us);
/* Cuts all links of the server, in both directions. */
void adversary_cut_off(struct server *server, uint64_t until_us);
void adversary_begin_wake(struct sim *sim);
void adversary_wake_event(struct sim *sim);
void adversary_deafen(struct sim *sim);
void adversary_begin_duel(struct sim *sim);
void adversary_duel_event(struct sim *sim);
void adversary_strike(struct sim *sim, const struct event *event);
/* Called before each message is sent. Returns true if the adversary holds the message back. */
bool adversary_sends(struct server *server, struct message *message);
void adversary_elected(struct server *server, uint64_t term);
void adversary_committed(struct server *server);
void adversary_end(struct sim *sim);
void adversary_destroy(struct sim *sim);

/* adversary_read_leases.c */
void read_leases_strike(struct sim *sim);
void deposal_event(struct sim *sim);
/* Called before each Raft message is sent, so that the scripted deposal of a leader can react to
 * it. */
void deposal_sees(struct server *server, struct message *message);
void deposal_end(struct sim *sim);

/* daemons/ */
void daemons_plan(struct plan *plan, const struct options *options);
/* Runs the fault phase and the recovery phase for a cluster of daemons. */
void daemons_run(struct sim *sim);
/* Handles EVENT_PACKET. */
void daemons_deliver(struct sim *sim, const struct event *event);

/* disaster.c */
/* Takes a backup on a random server. Returns NULL if that server is down. */
struct disaster *disaster_prepare(struct sim *sim);
/* Destroys the old cluster's quorum, and prepares `successor`, which has no servers yet, to replace
 * it. */
void disaster_strike(struct disaster *disaster, struct sim *successor);
/* Visits the records of the snapshot with which the new cluster begins. */
void disaster_each_record(const struct disaster *disaster, old_age_visitor *visitor, void *context);
/* Checks a grant that a caller of the new cluster has received. */
void disaster_check_grant(const struct sim *sim, uint64_t token);
void disaster_destroy(struct disaster *disaster);

/* adversary_leases.c */
void attack_begin(struct sim *sim);
void attack_event(struct sim *sim);
/* Called before each message is sent. Returns true if the attack holds the message back. */
bool attack_sends(struct server *server, struct message *message);
/* Whether the attack keeps the callers of this server idle. */
bool attack_silences(const struct server *server);
void attack_end(struct sim *sim);
void attack_destroy(struct sim *sim);

/* oracles.c */
void oracles_destroy(struct sim *sim);
void oracle_after_step(struct server *server);
void oracle_led(struct server *server, uint64_t term);
void oracle_persist_state(struct server *server, uint64_t term, uint64_t vote);
void oracle_started(struct server *server);
void oracle_applied(struct server *server, uint64_t index, const struct entry *entry);
void oracle_restored(struct server *server, const struct raft_member *members, size_t count);
void oracle_done(struct server *server, uint64_t command, uint64_t index);
uint64_t oracle_floor(const struct sim *sim);
void oracle_read(struct server *server, const struct call *call);
/* Whether all members that run have applied the entries up to `index`. */
bool oracle_caught_up(struct sim *sim, uint64_t index, char *ret_why, size_t why_size);
bool oracle_converged(struct sim *sim, char *ret_why, size_t why_size);
/* Returns the leader of a term; all zeros if it has none. */
struct known_leader *oracle_leader(struct sim *sim, uint64_t term);

/* oracles_log.c */
void oracle_logged(struct server *server, uint64_t index, const struct entry *entry,
                   uint64_t prev_term);
void oracle_commit(struct server *server, const struct entries *log, uint64_t from, uint64_t to);
void oracle_leader_complete(struct server *server, const struct entries *log, uint64_t term);
void oracle_send(struct server *server, const struct message *message, const struct entries *log);

/* oracles_read_leases.c */
void oracle_read_confirmed(const struct server *server, const struct call *read, uint64_t index);
/* Records that a clone has replaced one of the server's peers. */
void oracle_leaseholder_cloned(const struct server *server);
void oracle_read_leases_after_step(struct server *server);
void oracle_read_leases_committed(struct sim *sim);
void oracle_read_leases_append(struct server *server, const struct raft_message *append);

/* oracles_waits.c; these do nothing outside PROFILE_WAITS */
void waits_silence(struct server *server);
void waits_fill(struct sim *sim);
/* Checks all current waiters. */
void waits_check(struct sim *sim);

#endif
