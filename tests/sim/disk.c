/*
 * Simulated disks. A write is queued, and becomes durable when a sync covers it together with
 * others. A crash keeps a random prefix of the queued writes, the last of which may be torn. A
 * starting server first makes all surviving writes durable (raft.h, duty 2), and may crash again
 * while it does so.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "sim.h"

static void write_release(struct disk_write *write)
{
    free(write->entries);
    write->entries = NULL;
}

void disk_write(struct server *server, struct disk_write write)
{
    struct disk *disk = &server->disk;

    disk->pending = sim_grow(disk->pending, &disk->pending_capacity, disk->pending_count + 1,
                             sizeof(*disk->pending));
    disk->pending[disk->pending_count++] = write;
    server->sim->stats->writes++;
    disk_start_sync(server);
}

void disk_start_sync(struct server *server)
{
    struct sim *sim = server->sim;
    struct disk *disk = &server->disk;
    const struct plan *plan = &sim->plan;
    uint64_t us;
    bool failed;

    if (disk->syncing > 0 || disk->pending_count == 0 || server->stops ||
        server->state != SERVER_UP || server->paused_until > sim->now_us)
        return;
    disk->syncing = disk->pending_count;
    if (rng_below(&sim->rng, 4) == 0)
        disk->syncing = rng_between(&sim->rng, 1, disk->pending_count);
    us = rng_skewed(&sim->rng, plan->sync_min_us, plan->sync_max_us);
    if (!sim->recovering && sim->now_us < disk->slow_until_us)
        us = us * rng_between(&sim->rng, 10, 50) + 10000;
    if (!sim->recovering && sim->now_us < disk->stuck_until_us)
        us += disk->stuck_until_us - sim->now_us;
    failed = disk->fail_next;
    disk->fail_next = false;
    schedule_add(
        sim, sim->now_us + us,
        (struct event){
            .type = EVENT_SYNCED, .slot = server->slot, .boot = server->boot, .failed = failed});
}

static void raise_high_water(struct disk *disk, uint64_t index, uint64_t term)
{
    if (term > disk->high_water.term || index > disk->high_water.index)
        disk->high_water.index = index;
    if (term > disk->high_water.term)
        disk->high_water.term = term;
}

/* Updates the log's summary: the term, the vote and the highest entry ever written. As in
 * fs/io/store/wal.h, these never go backwards. */
static void summarize(struct disk *disk, const struct disk_write *write)
{
    switch (write->type) {
    case DISK_STATE:
        if (write->term < disk->state.term || (write->term == disk->state.term && write->vote == 0))
            break;
        disk->state.term = write->term;
        disk->state.vote = write->vote;
        disk->states = sim_grow(disk->states, &disk->states_capacity, disk->states_count + 1,
                                sizeof(*disk->states));
        disk->states[disk->states_count++] = disk->state;
        break;
    case DISK_ENTRIES:
        for (size_t i = 0; i < write->count; i++)
            raise_high_water(disk, write->index + i, write->entries[i].raft.term);
        break;
    case DISK_RESET:
        raise_high_water(disk, write->index, write->term);
        break;
    }
}

static void copy_entries(struct entries *to, const struct entries *from, uint64_t first)
{
    entries_reset(to, first - 1, entries_term_at(from, first - 1));
    entries_write(to, first, entries_at(from, first), from->last + 1 - first);
}

static void make_durable(struct disk *disk, const struct disk_write *write)
{
    summarize(disk, write);
    if (write->type == DISK_RESET) {
        disk->batch_first = 0;
        entries_reset(&disk->log, write->index, write->term);
    } else if (write->type == DISK_ENTRIES) {
        if (disk->batch_first == 0 || write->index < disk->batch_first) {
            disk->batch_first = write->index;
            copy_entries(&disk->replaced, &disk->log, write->index);
        }
        entries_write(&disk->log, write->index, write->entries, write->count);
    }
}

void disk_begin_old(struct server *server, struct blob *snapshot)
{
    const struct disk_write state = {.type = DISK_STATE, .term = snapshot->term};

    make_durable(&server->disk, &state);
    server->disk.snapshot = snapshot;
    entries_reset(&server->disk.log, snapshot->index, snapshot->term);
}

/* Drops the log prefix that a snapshot covers, but only when all earlier writes are durable. */
static void drop_log(struct disk *disk)
{
    if (disk->pending_count == 0 && disk->snapshot != NULL &&
        disk->drop_wanted <= disk->snapshot->index && disk->drop_wanted <= disk->log.last) {
        entries_drop(&disk->log, disk->drop_wanted);
        disk->drop_wanted = 0;
    }
}

/* Frees the first `count` pending writes, and removes them from the queue. */
static void forget_pending(struct disk *disk, size_t count)
{
    if (count == 0)
        return;
    for (size_t i = 0; i < count; i++)
        write_release(&disk->pending[i]);
    disk->pending_count -= count;
    memmove(disk->pending, disk->pending + count, disk->pending_count * sizeof(*disk->pending));
}

void disk_synced(struct server *server, bool failed)
{
    struct sim *sim = server->sim;
    struct disk *disk = &server->disk;
    uint64_t first;
    uint64_t last;

    assert(disk->syncing > 0 && disk->syncing <= disk->pending_count);
    first = disk->pending[0].number;
    last = disk->pending[disk->syncing - 1].number;
    if (failed) {
        /* The writes stay pending. The crash that follows decides which of them survive. */
        sim->stats->writes_failed++;
        server->stops = true;
        server_post(server, (struct item){.type = ITEM_PERSIST_FAILED});
        return;
    }
    disk->batch_first = 0;
    for (size_t i = 0; i < disk->syncing; i++)
        make_durable(disk, &disk->pending[i]);
    forget_pending(disk, disk->syncing);
    disk->syncing = 0;
    drop_log(disk);
    if (!sim->plan.join_reports)
        for (uint64_t number = first; number < last; number++)
            server_post(server, (struct item){.type = ITEM_PERSISTED, .write = number});
    else if (first < last)
        sim->stats->writes_joined++;
    server_post(server, (struct item){.type = ITEM_PERSISTED, .write = last});
    disk_start_sync(server);
}

void disk_store_snapshot(struct server *server, struct blob *blob, bool own)
{
    struct sim *sim = server->sim;
    uint64_t us = rng_skewed(&sim->rng, sim->plan.sync_min_us, sim->plan.sync_max_us * 10);

    schedule_add(sim, sim->now_us + us,
                 (struct event){.type = own ? EVENT_SNAPSHOT_STORED : EVENT_SNAPSHOT_RECEIVED,
                                .slot = server->slot,
                                .boot = server->boot,
                                .blob = blob});
}

/* Completes the storing of a snapshot. This is atomic, like renaming a file into place. */
void disk_snapshot_stored(struct server *server, struct blob *blob, bool own)
{
    struct disk *disk = &server->disk;
    struct machine machine;
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t members_count;
    bool newer = disk->snapshot == NULL || disk->snapshot->index < blob->index;
    bool good = machine_load(&machine, blob, members, &members_count);

    assert(!own || good);
    /* Sometimes simulate a disk error. That is safe, because the snapshot is not acknowledged
     * yet. */
    if (!own && rng_below(&server->sim->rng, 20) == 0)
        good = false;
    if (!newer || !good) {
        if (!own)
            server_post(server, (struct item){.type = ITEM_SNAPSHOT_REFUSED});
        blob_unref(blob);
        return;
    }
    blob_unref(disk->snapshot);
    blob->own = own;
    disk->snapshot = blob_ref(blob);
    server_post(server, (struct item){.type = own ? ITEM_SNAPSHOT_STORED : ITEM_SNAPSHOT_RECEIVED,
                                      .blob = blob});
}

void disk_drop_log(struct server *server, uint64_t base)
{
    /* The real log drops only whole files, so it often keeps more entries than it has to. */
    if (rng_below(&server->sim->rng, 3) != 0)
        server->disk.drop_wanted = base;
    drop_log(&server->disk);
}

void disk_crash(struct server *server)
{
    struct sim *sim = server->sim;
    struct disk *disk = &server->disk;
    size_t kept = rng_between(&sim->rng, 0, disk->pending_count);
    size_t gone;

    /* The log's summary may reach the disk even though its batch of writes does not. */
    if (sim->plan.profile == PROFILE_DAMAGE && !sim->recovering && disk->syncing > kept &&
        rng_below(&sim->rng, 2) == 0) {
        for (size_t i = 0; i < disk->syncing; i++)
            summarize(disk, &disk->pending[i]);
        sim->stats->summaries_ahead++;
    }
    disk->syncing = 0;
    disk->fail_next = false;
    disk->drop_wanted = 0;
    if (kept < disk->pending_count && disk->pending[kept].type == DISK_ENTRIES &&
        disk->pending[kept].count > 1 && rng_below(&sim->rng, 2) == 0) {
        disk->pending[kept].count = rng_between(&sim->rng, 1, disk->pending[kept].count - 1);
        sim->stats->writes_torn++;
        kept++;
    } else if (kept < disk->pending_count && rng_below(&sim->rng, 4) == 0) {
        disk->pending[kept].rotten = true;
        sim->stats->writes_rotten++;
        kept = disk->pending_count;
    }
    gone = disk->pending_count - kept;
    for (size_t i = kept; i < disk->pending_count; i++)
        write_release(&disk->pending[i]);
    disk->pending_count = kept;
    sim->stats->writes_gone += gone;
    sim->stats->writes_left_by_crash += kept;
}

void disk_recover(struct server *server)
{
    struct disk *disk = &server->disk;

    for (size_t i = 0; i < disk->pending_count && !disk->pending[i].rotten; i++)
        make_durable(disk, &disk->pending[i]);
    forget_pending(disk, disk->pending_count);
    disk->syncing = 0;
}

void disk_lose_tail(struct disk *disk, uint64_t first)
{
    const struct entries *replaced = &disk->replaced;

    forget_pending(disk, disk->pending_count);
    copy_entries(&disk->before_damage, &disk->log, first);
    entries_write(&disk->log, first, entries_at(replaced, first),
                  first == disk->batch_first ? replaced->last - replaced->base : 0);
    disk->batch_first = 0;
}

void disk_copy(struct disk *to, const struct disk *from)
{
    disk_wipe(to);
    to->state = from->state;
    to->high_water = from->high_water;
    to->snapshot = from->snapshot == NULL ? NULL : blob_ref(from->snapshot);
    copy_entries(&to->log, &from->log, from->log.base + 1);
}

void disk_wipe(struct disk *disk)
{
    forget_pending(disk, disk->pending_count);
    free(disk->pending);
    free(disk->states);
    entries_destroy(&disk->log);
    entries_destroy(&disk->replaced);
    entries_destroy(&disk->before_damage);
    blob_unref(disk->snapshot);
    memset(disk, 0, sizeof(*disk));
}

bool disk_voted(const struct disk *disk, uint64_t term, uint64_t vote)
{
    for (size_t i = disk->states_count; i > 0 && disk->states[i - 1].term >= term; i--)
        if (disk->states[i - 1].term == term && disk->states[i - 1].vote == vote)
            return true;
    return false;
}

bool disk_has(const struct disk *disk, uint64_t index, uint64_t term)
{
    if (disk->snapshot != NULL && index <= disk->snapshot->index)
        return true;
    return entries_term_at(&disk->log, index) == term ||
           entries_term_at(&disk->before_damage, index) == term;
}
