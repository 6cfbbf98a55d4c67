/*
 * Derives the plan of a run from its seed: the profile, the cluster size, timeouts, delays and
 * fault rates. Each choice depends only on the seed, so overriding one with an option does not
 * change the others.
 */
#include <string.h>

#include "sim.h"

static const char *const profile_names[PROFILES_COUNT] = {
    [PROFILE_CALM] = "calm",
    [PROFILE_LOSSY] = "lossy",
    [PROFILE_CRASHY] = "crashy",
    [PROFILE_DISKS] = "disks",
    [PROFILE_CLOCKS] = "clocks",
    [PROFILE_MEMBERS] = "members",
    [PROFILE_HUNTED] = "hunted",
    [PROFILE_ALL] = "all",
    [PROFILE_BEYOND] = "beyond",
    [PROFILE_LEASES] = "leases",
    [PROFILE_STORM] = "storm",
    [PROFILE_WAITS] = "waits",
    [PROFILE_ATTACK] = "attack",
    [PROFILE_EXPIRY] = "expiry",
    [PROFILE_NAMES] = "names",
    [PROFILE_RESTORE] = "restore",
    [PROFILE_FILES] = "files",
    [PROFILE_OPERATOR] = "operator",
    [PROFILE_BUSY] = "busy",
    [PROFILE_DAMAGE] = "damage",
    [PROFILE_READ_LEASES] = "read-leases",
    [PROFILE_ROOT] = "root",
    [PROFILE_VOTES] = "votes",
    [PROFILE_MANUAL] = "manual",
    [PROFILE_JOBS] = "jobs",
    [PROFILE_HOLDERS] = "holders",
    [PROFILE_FENCES] = "fences",
    [PROFILE_PID_FILES] = "pid-files",
};

/* Relative frequencies of the profiles, for servers that run only the Raft core. */
static const unsigned core_profile_weights[PROFILES_COUNT] = {
    [PROFILE_CALM] = 1,   [PROFILE_LOSSY] = 3,  [PROFILE_CRASHY] = 3,
    [PROFILE_DISKS] = 3,  [PROFILE_CLOCKS] = 3, [PROFILE_MEMBERS] = 3,
    [PROFILE_HUNTED] = 4, [PROFILE_ALL] = 8,    [PROFILE_BEYOND] = 1,
};

/* Relative frequencies of the profiles, for servers that run a node. */
static const unsigned node_profile_weights[PROFILES_COUNT] = {
    [PROFILE_CALM] = 1,   [PROFILE_LOSSY] = 2,   [PROFILE_CRASHY] = 3, [PROFILE_DISKS] = 1,
    [PROFILE_CLOCKS] = 4, [PROFILE_MEMBERS] = 2, [PROFILE_HUNTED] = 1, [PROFILE_ALL] = 6,
    [PROFILE_BEYOND] = 1, [PROFILE_LEASES] = 8,  [PROFILE_STORM] = 1,
};

/* Relative frequencies of the faults in each profile. */
static const uint8_t weights[PROFILES_COUNT][FAULTS_COUNT] = {
    [PROFILE_CALM] = {[FAULT_SNAPSHOT] = 1, [FAULT_TRANSFER] = 1},
    [PROFILE_LOSSY] = {[FAULT_PARTITION] = 4,
                       [FAULT_ONE_WAY_CUT] = 4,
                       [FAULT_ISOLATE_LEADER] = 4,
                       [FAULT_SLOW_TYPE] = 3,
                       [FAULT_LOSS] = 2,
                       [FAULT_SNAPSHOT] = 2,
                       [FAULT_TRANSFER] = 1,
                       [FAULT_HUNT] = 2,
                       [FAULT_DEAFEN] = 3,
                       [FAULT_WAKE_LEADER] = 1},
    [PROFILE_CRASHY] = {[FAULT_CRASH] = 4,
                        [FAULT_CRASH_LEADER] = 4,
                        [FAULT_POWER_LOSS] = 2,
                        [FAULT_SLOW_DISK] = 2,
                        [FAULT_ISOLATE_LEADER] = 2,
                        [FAULT_HUNT] = 3,
                        [FAULT_DUEL] = 4,
                        [FAULT_TRANSFER] = 1,
                        [FAULT_STRIKE] = 3,
                        [FAULT_SNAPSHOT] = 2},
    [PROFILE_DISKS] = {[FAULT_CRASH] = 2,
                       [FAULT_POWER_LOSS] = 2,
                       [FAULT_WRITE_ERROR] = 3,
                       [FAULT_WRITE_ERROR_LEADER] = 4,
                       [FAULT_SLOW_DISK] = 6,
                       [FAULT_FULL_DISK] = 1,
                       [FAULT_PARTITION] = 2,
                       [FAULT_HUNT] = 2,
                       [FAULT_STRIKE] = 6,
                       [FAULT_SNAPSHOT] = 3},
    [PROFILE_CLOCKS] = {[FAULT_PAUSE] = 4,
                        [FAULT_PAUSE_LEADER] = 4,
                        [FAULT_STALL] = 6,
                        [FAULT_RATE] = 2,
                        [FAULT_ISOLATE_LEADER] = 2,
                        [FAULT_ONE_WAY_CUT] = 2,
                        [FAULT_TRANSFER] = 3,
                        [FAULT_SLOW_TYPE] = 3,
                        [FAULT_HUNT] = 3,
                        [FAULT_DEAFEN] = 3,
                        [FAULT_WAKE_LEADER] = 4},
    [PROFILE_MEMBERS] = {[FAULT_CHANGE] = 20,
                         [FAULT_CRASH] = 2,
                         [FAULT_CRASH_LEADER] = 2,
                         [FAULT_PARTITION] = 3,
                         [FAULT_ISOLATE_LEADER] = 3,
                         [FAULT_TRANSFER] = 2,
                         [FAULT_SNAPSHOT] = 4},
    [PROFILE_OPERATOR] = {[FAULT_CHANGE] = 30,
                          [FAULT_CRASH] = 4,
                          [FAULT_CRASH_LEADER] = 1,
                          [FAULT_PARTITION] = 3,
                          [FAULT_ISOLATE_LEADER] = 1,
                          [FAULT_TRANSFER] = 1,
                          [FAULT_SNAPSHOT] = 4},
    [PROFILE_VOTES] = {[FAULT_VOTES] = 12,
                       [FAULT_CHANGE] = 20,
                       [FAULT_CRASH_LEADER] = 1,
                       [FAULT_PARTITION] = 1,
                       [FAULT_ONE_WAY_CUT] = 1,
                       [FAULT_PAUSE_LEADER] = 1,
                       [FAULT_SLOW_DISK] = 1,
                       [FAULT_TRANSFER] = 1,
                       [FAULT_SNAPSHOT] = 2},
    [PROFILE_HUNTED] = {[FAULT_HUNT] = 6,
                        [FAULT_PARTITION] = 3,
                        [FAULT_ISOLATE_LEADER] = 2,
                        [FAULT_CRASH_LEADER] = 1,
                        [FAULT_SLOW_DISK] = 1},
    [PROFILE_DAMAGE] = {[FAULT_DAMAGE] = 6,
                        [FAULT_STRIKE] = 6,
                        [FAULT_POWER_LOSS] = 2,
                        [FAULT_CRASH] = 2,
                        [FAULT_PARTITION] = 2,
                        [FAULT_DEAFEN] = 1,
                        [FAULT_SLOW_DISK] = 2,
                        [FAULT_HUNT] = 2,
                        [FAULT_DUEL] = 1,
                        [FAULT_TRANSFER] = 1,
                        [FAULT_CHANGE] = 2,
                        [FAULT_SNAPSHOT] = 1},
    [PROFILE_READ_LEASES] = {[FAULT_READ_LEASES] = 40,
                             [FAULT_TRANSFER] = 4,
                             [FAULT_CHANGE] = 4,
                             [FAULT_DAMAGE] = 2,
                             [FAULT_CRASH] = 1,
                             [FAULT_PAUSE] = 1,
                             [FAULT_STALL] = 1,
                             [FAULT_PARTITION] = 1,
                             [FAULT_ONE_WAY_CUT] = 1,
                             [FAULT_SLOW_TYPE] = 1,
                             [FAULT_FULL_DISK] = 1,
                             [FAULT_RATE] = 3,
                             [FAULT_SNAPSHOT] = 2},
    [PROFILE_LEASES] = {[FAULT_LONG_PAUSE] = 6,
                        [FAULT_LONG_PARTITION] = 3,
                        [FAULT_LONG_CUT] = 6,
                        [FAULT_RESTART_DAEMON] = 4,
                        [FAULT_REBOOT] = 2,
                        [FAULT_LAG] = 2,
                        [FAULT_LATE_SESSION] = 6,
                        [FAULT_PAUSE] = 4,
                        [FAULT_STALL] = 4,
                        [FAULT_RATE] = 1,
                        [FAULT_TRANSFER] = 2,
                        [FAULT_ONE_WAY_CUT] = 2,
                        [FAULT_SNAPSHOT] = 2,
                        [FAULT_WAKE_LEADER] = 6},
    [PROFILE_NAMES] = {[FAULT_LONG_PAUSE] = 3,
                       [FAULT_LONG_PARTITION] = 1,
                       [FAULT_LONG_CUT] = 3,
                       [FAULT_RESTART_DAEMON] = 4,
                       [FAULT_REBOOT] = 1,
                       [FAULT_LAG] = 6,
                       [FAULT_LATE_SESSION] = 3,
                       [FAULT_PAUSE] = 3,
                       [FAULT_STALL] = 3,
                       [FAULT_CRASH] = 1,
                       [FAULT_SLOW_DISK] = 2,
                       [FAULT_FULL_DISK] = 1,
                       [FAULT_TRANSFER] = 3,
                       [FAULT_ONE_WAY_CUT] = 2,
                       [FAULT_SNAPSHOT] = 4},
    [PROFILE_ROOT] = {[FAULT_ABSENCE] = 6,
                      [FAULT_CHANGE] = 4,
                      [FAULT_LONG_PAUSE] = 1,
                      [FAULT_LONG_CUT] = 2,
                      [FAULT_RESTART_DAEMON] = 4,
                      [FAULT_REBOOT] = 2,
                      [FAULT_LAG] = 3,
                      [FAULT_LATE_SESSION] = 1,
                      [FAULT_STALL] = 2,
                      [FAULT_SLOW_DISK] = 1,
                      [FAULT_FULL_DISK] = 1,
                      [FAULT_RATE] = 1,
                      [FAULT_TRANSFER] = 1,
                      [FAULT_SNAPSHOT] = 3},
    [PROFILE_MANUAL] = {[FAULT_LONG_PAUSE] = 2,
                        [FAULT_LONG_CUT] = 2,
                        [FAULT_RESTART_DAEMON] = 2,
                        [FAULT_REBOOT] = 2,
                        [FAULT_LAG] = 3,
                        [FAULT_PAUSE] = 2,
                        [FAULT_STALL] = 2,
                        [FAULT_ISOLATE_LEADER] = 2,
                        [FAULT_FULL_DISK] = 1,
                        [FAULT_RATE] = 1,
                        [FAULT_TRANSFER] = 8,
                        [FAULT_SNAPSHOT] = 3},
    [PROFILE_JOBS] = {[FAULT_LONG_PAUSE] = 2,
                      [FAULT_LONG_PARTITION] = 1,
                      [FAULT_LONG_CUT] = 5,
                      [FAULT_RESTART_DAEMON] = 1,
                      [FAULT_REBOOT] = 1,
                      [FAULT_LAG] = 4,
                      [FAULT_LATE_SESSION] = 2,
                      [FAULT_PAUSE] = 2,
                      [FAULT_STALL] = 2,
                      [FAULT_CRASH] = 1,
                      [FAULT_ISOLATE_LEADER] = 2,
                      [FAULT_ONE_WAY_CUT] = 2,
                      [FAULT_SLOW_DISK] = 1,
                      [FAULT_FULL_DISK] = 2,
                      [FAULT_RATE] = 1,
                      [FAULT_TRANSFER] = 2,
                      [FAULT_SNAPSHOT] = 3},
    [PROFILE_FENCES] = {[FAULT_FENCES] = 12,
                        [FAULT_LONG_PAUSE] = 2,
                        [FAULT_LONG_PARTITION] = 1,
                        [FAULT_LONG_CUT] = 5,
                        [FAULT_RESTART_DAEMON] = 2,
                        [FAULT_LAG] = 3,
                        [FAULT_LATE_SESSION] = 3,
                        [FAULT_STALL] = 2,
                        [FAULT_SLOW_DISK] = 1,
                        [FAULT_FULL_DISK] = 1,
                        [FAULT_RATE] = 1,
                        [FAULT_TRANSFER] = 1,
                        [FAULT_SNAPSHOT] = 3},
    [PROFILE_BUSY] = {[FAULT_LONG_PAUSE] = 1,
                      [FAULT_LONG_CUT] = 1,
                      [FAULT_RESTART_DAEMON] = 1,
                      [FAULT_LAG] = 1,
                      [FAULT_PAUSE] = 2,
                      [FAULT_STALL] = 2,
                      [FAULT_ISOLATE_LEADER] = 1,
                      [FAULT_SLOW_DISK] = 2,
                      [FAULT_FULL_DISK] = 3,
                      [FAULT_TRANSFER] = 2,
                      [FAULT_SNAPSHOT] = 1},
    [PROFILE_RESTORE] = {[FAULT_PAUSE] = 2,
                         [FAULT_PARTITION] = 2,
                         [FAULT_RESTART_DAEMON] = 1,
                         [FAULT_LAG] = 1,
                         [FAULT_RATE] = 1},
    [PROFILE_WAITS] = {[FAULT_SILENCE] = 4, [FAULT_FULL_LEADER] = 2, [FAULT_SNAPSHOT] = 1},
    [PROFILE_ATTACK] = {[FAULT_ATTACK] = 12, [FAULT_RESTART_DAEMON] = 1, [FAULT_TRANSFER] = 1},
    [PROFILE_EXPIRY] = {[FAULT_ATTACK] = 24, [FAULT_TRANSFER] = 1},
};

/* Frequencies of the faults that the mixed profiles add when servers run a node. */
static const uint8_t node_weights[FAULTS_COUNT] = {
    [FAULT_LONG_PAUSE] = 3,     [FAULT_LONG_PARTITION] = 1, [FAULT_LONG_CUT] = 3,
    [FAULT_RESTART_DAEMON] = 3, [FAULT_REBOOT] = 1,         [FAULT_LAG] = 1,
    [FAULT_LATE_SESSION] = 2,
};

static const uint8_t *weights_of(enum profile profile)
{
    if (profile == PROFILE_HOLDERS)
        return weights[PROFILE_ROOT];
    if (profile == PROFILE_PID_FILES)
        return weights[PROFILE_FENCES];
    return weights[profile == PROFILE_FILES ? PROFILE_NAMES : profile];
}

const char *profile_name(enum profile profile)
{
    return profile_names[profile];
}

static void choose_faults(struct plan *plan, struct rng *rng)
{
    for (unsigned fault = 0; fault < FAULTS_OF_CORE; fault++) {
        if (plan->profile != PROFILE_ALL && plan->profile != PROFILE_BEYOND)
            plan->weights[fault] = weights_of(plan->profile)[fault];
        else if (rng_below(rng, 3) != 0) /* use a random subset of all faults */
            plan->weights[fault] = (uint32_t)rng_between(rng, 1, 10);
    }
    plan->weights[FAULT_DAMAGE] = weights_of(plan->profile)[FAULT_DAMAGE];
    plan->weights[FAULT_READ_LEASES] = weights_of(plan->profile)[FAULT_READ_LEASES];
    plan->weights[FAULT_SNAPSHOT]++; /* at least one weight must be above 0 */
    plan->fault_us = 1000 * plan->election_ms * rng_between(rng, 1, 12) / 4;
}

/* Plans about 5,000 releases per second for several lease periods, with networks and disks that are
 * fast enough. */
static void make_storm(struct plan *plan, struct rng *rng)
{
    plan->election_ms = 50;
    plan->heartbeat_ms = 10;
    plan->ttl_ms = 500;
    plan->call_us = 25;
    plan->fault_us = 500000;
    plan->turn_max_us = 50;
    plan->delay_min_us = 20;
    plan->delay_max_us = rng_between(rng, 50, 500);
    plan->sync_min_us = 50;
    plan->sync_max_us = rng_between(rng, 100, 1000);
    plan->snapshot_entries = 2000;
}

/* Plans calls that come faster than commits, and leases so short that a run covers several. */
static void make_busy(struct plan *plan, struct rng *rng)
{
    plan->election_ms = 50;
    plan->heartbeat_ms = 10;
    plan->ttl_ms = 500;
    plan->call_us = rng_between(rng, 200, 2000);
    plan->batch_max = 40;
    plan->reads_percent = 10;
    plan->fault_us = rng_between(rng, 100000, 400000);
    plan->delay_min_us = 50;
    plan->delay_max_us = rng_between(rng, 200, 3000);
    plan->late_max_us = 4000 * plan->election_ms;
    plan->sync_min_us = 100;
    plan->sync_max_us = rng_between(rng, 500, 5000);
    /* A snapshot transfer must finish before the next snapshot is taken. The real daemon waits for
     * that, but a simulated server does not. */
    plan->snapshot_entries = rng_between(rng, 500, 2000);
    plan->chunk_bytes = 4000;
}

/* Plans long leases, so that much happens between the moment when a server is suspected and the end
 * of its session. Removes all other causes of delay. */
static void make_waits(struct plan *plan, struct rng *rng)
{
    if (plan->servers < 3)
        plan->servers = 3;
    plan->ttl_ms = 60 * plan->election_ms;
    plan->fault_us = 10000 * plan->election_ms;
    plan->call_us = 1000 * plan->election_ms / rng_between(rng, 4, 12);
    plan->loss = plan->repeat = plan->late = 0;
    plan->stall_chance = 0;
    plan->rate_min = plan->rate_max = 1000000;
    plan->max_drift_permille = 50;
}

/* Plans sessions that outlast a claim with a TTL of one second by several election timeouts, and
 * enough servers that the leader and one follower are not a quorum. */
static void make_expiry(struct plan *plan, struct rng *rng)
{
    if (plan->servers < 4)
        plan->servers = 5;
    plan->election_ms = (uint32_t)rng_between(rng, 50, 100);
    plan->heartbeat_ms = plan->election_ms / 2 - 1;
    plan->ttl_ms = plan->election_ms * (uint32_t)rng_between(rng, 30, 40);
    plan->fault_us = 100 * (uint64_t)plan->ttl_ms;
    plan->call_us = 1000 * plan->election_ms / rng_between(rng, 1, 3);
    plan->delay_min_us = 100;
    plan->delay_max_us = rng_between(rng, 200, 2000);
    plan->sync_min_us = 100;
    plan->sync_max_us = rng_between(rng, 200, 2000);
    plan->loss = plan->repeat = plan->late = 0;
    plan->stall_chance = 0;
}

/* Plans sessions that are longer than the TTLs of locks, so that many grants have to wait for a
 * renewal. */
static void make_names(struct plan *plan, struct rng *rng)
{
    plan->ttl_ms *= (uint32_t)rng_between(rng, 1, 4);
    plan->fault_us *= 2;
    plan->call_us /= 2;
}

/* Plans few events per second, so that lockfiles expire several times in a run, and leaders last
 * long enough for that. */
static void make_root(struct plan *plan, struct rng *rng)
{
    plan->workload = PROFILE_ROOT;
    plan->election_ms = (uint32_t)rng_between(rng, 300, 500);
    plan->heartbeat_ms = plan->election_ms / 2 - 1;
    plan->ttl_ms = plan->election_ms * (uint32_t)rng_between(rng, 10, 20);
    plan->fault_us = 1000000 * rng_between(rng, 2, 8);
    plan->call_us = 1000 * plan->election_ms / rng_between(rng, 2, 8);
    plan->batch_max = 8;
}

/* Plans few events per second, so that a vote has usually moved before the next server stops. */
static void make_votes(struct plan *plan, struct rng *rng)
{
    /* Votes move after fixed times, which would take too many events with short timeouts. */
    const uint32_t election_ms = (uint32_t)rng_between(rng, 800, 1500);

    plan->ttl_ms = plan->ttl_ms / plan->election_ms * election_ms;
    plan->election_ms = election_ms;
    plan->heartbeat_ms = plan->election_ms / (uint32_t)rng_between(rng, 3, 5);
    plan->fault_us = 250 * (uint64_t)plan->election_ms * rng_between(rng, 3, 10);
    plan->call_us = 1000 * plan->election_ms / rng_between(rng, 1, 4);
}

/* Plans the profiles `fences` and `pid-files`. A quarter of the runs have only outages of the whole
 * cluster, which must not cost any holder its lock. */
static void make_fences(struct plan *plan, struct rng *rng, bool has_live_restarts)
{
    if (rng_below(rng, 2) == 0) { /* longer timeouts let the run cover several long outages */
        plan->ttl_ms = plan->ttl_ms / plan->election_ms * 700;
        plan->election_ms = 700;
    }
    plan->heartbeat_ms = plan->election_ms / 3;
    plan->fault_us = 250 * (uint64_t)plan->ttl_ms * rng_between(rng, 1, 6);
    plan->call_us = 1000 * plan->election_ms / rng_between(rng, 2, 8);
    plan->batch_max = 4;
    if (plan->profile == PROFILE_PID_FILES)
        plan->weights[FAULT_REBOOT] = 2;
    plan->has_only_outages = rng_below(rng, 4) == 0 && !has_live_restarts;
    if (!plan->has_only_outages)
        return;
    memset(plan->weights, 0, sizeof(plan->weights));
    plan->weights[FAULT_FENCES] = 1;
    plan->loss = plan->late = 0;
}

/* The workloads `root` and `files` get no fencers, because their oracles do not expect holders to
 * be killed. */
static bool has_fencers(const struct plan *plan, const struct options *options)
{
    if (!options->nodes || plan->workload == PROFILE_ROOT || plan->workload == PROFILE_FILES)
        return false;
    return plan->workload == PROFILE_FENCES || options->fence ||
           (options->all_profiles && options->seed % 5 < 2);
}

/* Plans several reads per server in each read lease period, and usually enough time to recover
 * between two faults. */
static void make_read_leases(struct plan *plan, struct rng *rng)
{
    static const enum profile workloads[] = {PROFILE_READ_LEASES, PROFILE_NAMES, PROFILE_FILES,
                                             PROFILE_ROOT};

    plan->workload = workloads[rng_below(rng, sizeof(workloads) / sizeof(workloads[0]))];
    plan->call_us = 1000 * plan->election_ms / rng_between(rng, 15, 60);
    plan->reads_percent = (uint32_t)rng_between(rng, 60, 90);
    plan->batch_max = (uint32_t)rng_between(rng, 1, 8);
    plan->fault_us = 1000 * plan->election_ms * rng_between(rng, 2, 5);
}

/* Decides whether some nodes get a long network delay. The profiles that are not listed expect
 * quick answers, or depend on their own delays. */
static bool has_far_nodes(const struct plan *plan, const struct options *options)
{
    const uint64_t draw = rng_mix(options->seed * 8 + 7) / 2;

    if (options->nodes ? options->far : plan->profile != PROFILE_READ_LEASES)
        return options->nodes;
    switch (plan->profile) {
    case PROFILE_READ_LEASES:
        return draw % 2 == 0;
    case PROFILE_NAMES:
    case PROFILE_FILES:
    case PROFILE_ROOT:
    case PROFILE_HOLDERS:
    case PROFILE_MANUAL:
    case PROFILE_JOBS:
    case PROFILE_MEMBERS:
    case PROFILE_OPERATOR:
    case PROFILE_LEASES:
    case PROFILE_ALL:
        return options->all_profiles && draw % 3 == 0;
    default:
        return false;
    }
}

/* Plans a round trip for far nodes that is much longer than a commit, but a small part of a read
 * lease. */
static void make_far(struct plan *plan, struct rng *rng)
{
    const uint64_t election_us = 1000 * (uint64_t)plan->election_ms;

    plan->far_us = election_us / rng_between(rng, 8, 20);
    plan->delay_min_us = plan->sync_min_us = 20;
    plan->delay_max_us = plan->sync_max_us = election_us / 200;
    if (plan->call_us > election_us / 15)
        plan->call_us = election_us / 15;
}

/* Adapts the plan to servers that run a node. Their leases last ten election timeouts or more, so
 * calls and faults must be further apart. */
static void choose_for_nodes(struct plan *plan, struct rng *rng)
{
    const bool mixed = plan->profile == PROFILE_ALL || plan->profile == PROFILE_BEYOND ||
                       plan->profile == PROFILE_CRASHY || plan->profile == PROFILE_CLOCKS;

    plan->ttl_ms = plan->election_ms * (uint32_t)rng_between(rng, 10, 20);
    for (unsigned fault = FAULTS_OF_CORE; fault < FAULTS_COUNT; fault++) {
        plan->weights[fault] = weights_of(plan->profile)[fault];
        if (mixed && fault < FAULTS_DRAWN && rng_below(rng, 3) != 0)
            plan->weights[fault] = node_weights[fault];
    }
    plan->fault_us *= rng_between(rng, 1, 4);
    plan->call_us = 1000 * plan->election_ms / rng_between(rng, 2, 20);
    if (plan->profile == PROFILE_CALM && rng_below(rng, 2) == 0)
        plan->call_us *= 10; /* nodes send little but renewals */
    if (plan->profile == PROFILE_NAMES || plan->profile == PROFILE_FILES)
        make_names(plan, rng);
    if (plan->profile == PROFILE_ROOT || plan->profile == PROFILE_HOLDERS)
        make_root(plan, rng);
    if (plan->profile == PROFILE_VOTES)
        make_votes(plan, rng);
    if (plan->profile == PROFILE_STORM)
        make_storm(plan, rng);
    if (plan->profile == PROFILE_BUSY)
        make_busy(plan, rng);
    if (plan->profile == PROFILE_WAITS)
        make_waits(plan, rng);
    if (plan->profile == PROFILE_EXPIRY)
        make_expiry(plan, rng);
}

static void choose_network(struct plan *plan, struct rng *rng)
{
    const bool calm = plan->profile == PROFILE_CALM || plan->profile == PROFILE_STORM;

    plan->delay_min_us = rng_skewed(rng, 10, 2000);
    plan->delay_max_us = plan->delay_min_us + rng_skewed(rng, 10, 300 * plan->heartbeat_ms);
    plan->late_max_us = 4000 * plan->election_ms;
    plan->in_order = rng_below(rng, 3) == 0;
    if (calm)
        return;
    if (rng_below(rng, 2) == 0)
        plan->loss = rng_skewed(rng, 100, plan->profile == PROFILE_LOSSY ? 200000 : 20000);
    if (rng_below(rng, 2) == 0)
        plan->repeat = rng_skewed(rng, 100, 50000);
    if (rng_below(rng, 2) == 0)
        plan->late = rng_skewed(rng, 100, 20000);
}

static void choose_clocks(struct plan *plan, struct rng *rng)
{
    uint64_t drift;

    plan->max_drift_permille = (uint32_t)(rng_below(rng, 3) == 0 ? rng_below(rng, 200) : 50);
    drift = plan->profile == PROFILE_CLOCKS || plan->profile == PROFILE_READ_LEASES ||
                    rng_below(rng, 3) == 0
                ? plan->max_drift_permille
                : 0;
    plan->clocks_beyond = plan->profile == PROFILE_BEYOND;
    if (plan->clocks_beyond)
        drift = plan->max_drift_permille + rng_between(rng, 100, 1500);
    plan->rate_min = rng_between(rng, 900000, 1000000);
    plan->rate_max = plan->rate_min + plan->rate_min * drift / 1000;
    plan->read_clock_often = rng_below(rng, 2) == 0;
    if (plan->profile == PROFILE_CLOCKS || plan->profile == PROFILE_ALL || plan->clocks_beyond)
        plan->stall_chance = rng_skewed(rng, 0, 2000);
}

static unsigned choose_servers(struct rng *rng)
{
    static const unsigned servers[] = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5, 7};

    return servers[rng_below(rng, sizeof(servers) / sizeof(servers[0]))];
}

static enum profile choose_profile(struct rng *rng, const unsigned profile_weights[PROFILES_COUNT])
{
    unsigned all = 0;
    unsigned profile = 0;
    uint64_t at;

    for (unsigned i = 0; i < PROFILES_COUNT; i++)
        all += profile_weights[i];
    at = rng_below(rng, all);
    while (at >= profile_weights[profile])
        at -= profile_weights[profile++];
    return (enum profile)profile;
}

/* Adapts the plan to a large cluster. Each call or heartbeat causes steps on all members, so calls
 * are rarer and the run is longer. Snapshots and their chunks are larger. */
static void add_learners(struct plan *plan, const struct options *options)
{
    plan->learners = options->members - plan->servers;
    plan->call_us *= 1 + plan->learners / 128;
    plan->chunk_bytes *= 1 + plan->learners / 64;
    plan->snapshot_entries += 2 * (uint64_t)plan->learners;
    if (options->events == 0)
        plan->events *= 1 + plan->learners / 16;
}

unsigned plan_members(const struct plan *plan)
{
    return plan->servers + plan->learners;
}

void plan_make(struct plan *plan, const struct options *options)
{
    struct rng rng = {.state = rng_mix(options->seed * 8)};

    memset(plan, 0, sizeof(*plan));
    if (options->daemons) {
        daemons_plan(plan, options);
        return;
    }
    plan->servers = choose_servers(&rng);
    plan->profile =
        choose_profile(&rng, options->nodes ? node_profile_weights : core_profile_weights);
    plan->events = rng_between(&rng, 5000, 40000);
    if (options->nodes && rng_mix(options->seed * 8 + 6) % 4 == 0)
        plan->profile = PROFILE_NAMES;
    /* Two seeds in a row get the same profile, since some have one variant for each parity. */
    if (options->all_profiles && options->seed % 4 < 2)
        plan->profile =
            (enum profile)(options->seed / 4 % (options->nodes ? PROFILES_COUNT : PROFILE_LEASES));
    if (options->profile >= 0)
        plan->profile = (enum profile)options->profile;
    plan->workload = plan->profile == PROFILE_PID_FILES ? PROFILE_FENCES : plan->profile;
    if (plan->profile == PROFILE_READ_LEASES && options->seed % 5 == 0)
        plan->servers = 1; /* read leases have a special rule for a single voter */
    if (options->servers != 0)
        plan->servers = options->servers;
    if (options->events != 0)
        plan->events = options->events;

    plan->election_ms = (uint32_t)rng_between(&rng, 50, 500);
    plan->heartbeat_ms =
        (uint32_t)rng_between(&rng, plan->election_ms / 10, plan->election_ms / 2 - 1);
    rng.state = rng_mix(options->seed * 8 + 1);
    choose_network(plan, &rng);
    rng.state = rng_mix(options->seed * 8 + 2);
    choose_clocks(plan, &rng);
    rng.state = rng_mix(options->seed * 8 + 3);
    choose_faults(plan, &rng);

    rng.state = rng_mix(options->seed * 8 + 4);
    plan->sync_min_us = rng_skewed(&rng, 10, 3000);
    plan->sync_max_us = plan->sync_min_us + rng_skewed(&rng, 10, 200 * plan->heartbeat_ms);
    plan->turn_max_us = rng_skewed(&rng, 1, 2000);
    plan->applies_late = rng_below(&rng, 3) == 0;
    plan->join_reports = rng_below(&rng, 4) != 0;
    plan->call_us = 1000 * plan->election_ms / rng_between(&rng, 5, 100);
    plan->replays = rng_below(&rng, 2) == 0 ? 0 : (uint64_t)1 << rng_between(&rng, 0, 8);
    plan->batch_max = (uint32_t)rng_skewed(&rng, 1, 40);
    /* Often use large entries, so that a lagging server needs several messages to catch up. */
    plan->entry_bytes_max =
        (uint32_t)(rng_below(&rng, 3) == 0 ? RAFT_ENTRY_BYTES_MAX
                                           : rng_skewed(&rng, 1, RAFT_ENTRY_BYTES_MAX));
    if (plan->profile == PROFILE_HUNTED) {
        plan->batch_max = 40;
        plan->replays = (uint64_t)1 << rng_between(&rng, 0, 5);
        plan->entry_bytes_max = RAFT_ENTRY_BYTES_MAX;
    }
    plan->reads_percent = (uint32_t)rng_between(&rng, 10, 80);
    plan->snapshot_entries = rng_skewed(&rng, 20, 2000);
    plan->snapshot_bytes_max = (uint32_t)rng_skewed(&rng, 0, 20000);
    plan->chunk_bytes = (uint32_t)rng_between(&rng, 200, 4000);
    /* Snapshots either all have the same size, or vary freely. */
    plan->snapshot_bytes_min = rng_below(&rng, 2) == 0 ? plan->snapshot_bytes_max : 0;
    rng.state = rng_mix(options->seed * 8 + 5);
    if (options->nodes)
        choose_for_nodes(plan, &rng);
    if (plan->profile == PROFILE_READ_LEASES)
        make_read_leases(plan, &rng);
    if (options->nodes && plan->workload == PROFILE_FENCES)
        make_fences(plan, &rng, options->live_restarts);
    plan->has_fencers = has_fencers(plan, options);
    if (has_far_nodes(plan, options))
        make_far(plan, &rng);
    /* Comparing all possible answers makes a run about a seventh slower, so not all runs do it. */
    plan->compares_answers =
        !plan->clocks_beyond && (plan->profile == PROFILE_READ_LEASES || plan->far_us != 0 ||
                                 rng_mix(options->seed * 8 + 7) % 2 == 0);
    if ((plan->profile == PROFILE_STORM || plan->profile == PROFILE_WAITS ||
         plan->profile == PROFILE_EXPIRY) &&
        options->events == 0)
        plan->events *= 2;
    if (options->members > plan->servers)
        add_learners(plan, options);
}
