/*
 * The profile `damage`: disks that lose the end of the log after reporting it as durable. The log's
 * summary (term, vote and highest entry; fs/io/store/wal.h) survives. There are three cases:
 *
 * - damaged: a record of the last batch is unreadable, so the log ends before it.
 * - lost: the last batch was never written, so the entries that it replaced are back.
 * - misdirected: a write meant for another location has overwritten the last batches.
 *
 * Damage elsewhere makes the daemon refuse to start, which tests/unit/io/store/test_wal_damage.c
 * covers.
 */
#include "sim.h"

enum { MISDIRECTED_ENTRIES_MAX = 30 };

static bool lacks_tail(const struct disk *disk)
{
    const uint64_t term = entries_term_at(&disk->log, disk->log.last);

    return term != disk->high_water.term ? term < disk->high_water.term
                                         : disk->log.last < disk->high_water.index;
}

static bool is_any_unrepaired(const struct sim *sim)
{
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (sim->servers[slot].disk.before_damage.last != 0 && lacks_tail(&sim->servers[slot].disk))
            return true;
    return false;
}

/* Returns true if the cluster is guaranteed to survive this server's loss of the entries from
 * `first` on (see "Lost tails" in raft/README.md). */
static bool may_lose(const struct server *server, uint64_t first)
{
    const struct raft *raft = server->sim->kind->get_raft(server);
    const struct disk *disk = &server->disk;
    size_t fewest = RAFT_VOTERS_MAX;
    size_t most = 0;

    if (first <= disk->log.base || first <= raft_get_log_base(raft) ||
        (disk->snapshot != NULL && first <= disk->snapshot->index))
        return false;
    /* The configurations below come from the Raft core, so its log must match the one on disk. */
    if (raft_get_term_at(raft, disk->log.last) != entries_term_at(&disk->log, disk->log.last))
        return false;
    for (uint64_t index = first - 1; index <= disk->log.last; index++) {
        struct raft_member members[RAFT_MEMBERS_MAX];
        const size_t count = raft_get_members_at(raft, index, members);
        size_t voters = 0;
        for (size_t i = 0; i < count; i++)
            voters += members[i].voter;
        fewest = voters < fewest ? voters : fewest;
        most = voters > most ? voters : most;
    }
    return fewest >= 3 || (fewest == 2 && most == 2);
}

void damage_strike(struct server *server)
{
    struct sim *sim = server->sim;
    struct disk *disk = &server->disk;
    uint64_t first = disk->batch_first;
    uint64_t *counter = &sim->stats->writes_lost;

    if (server->state != SERVER_UP || first == 0 || is_any_unrepaired(sim))
        return;
    const uint64_t how = rng_below(&sim->rng, 3);
    if (how == 0) {
        counter = &sim->stats->writes_damaged;
        first = rng_between(&sim->rng, first, disk->log.last);
    } else if (how == 1) {
        const uint64_t more = rng_skewed(&sim->rng, 1, MISDIRECTED_ENTRIES_MAX);
        counter = &sim->stats->writes_misdirected;
        first = more < first ? first - more : 1;
    }
    if (!may_lose(server, first))
        return;
    ++*counter;
    trace_say(sim, server, "its disk loses the entries %llu to %llu", first, disk->log.last, 0);
    server->reboots = true;
    server_crash(server, sim->now_us + rng_skewed(&sim->rng, 100, 1000 * sim->plan.election_ms));
    disk_lose_tail(disk, first);
}
