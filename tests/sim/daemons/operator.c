/*
 * What the simulated operator does when `lockfs doctor` shows a retired node, or when the quorum is
 * lost (rules C14 and C15). The recovery follows fs/daemon/restore.c, but is never interrupted.
 */
#include <assert.h>
#include <string.h>
#include <sys/mman.h>

#include "daemons.h"
#include "fs/state/saving/backup.h"
#include "fs/wire/command_codec.h"
#include "fs/wire/format.h"

enum {
    ANSWER_US = 250000,
    /* Takes the place of LIMIT_RECOVERY_ID_GAP, because a run has few ids. */
    ID_GAP = 8,
};

bool operator_confirm_moves(struct sim *sim)
{
    bool has_confirmed = false;

    EACH_HOST (host, sim) {
        if (!host->data.was_only_moved)
            continue;
        trace_say(sim, host->server, "its file `original` is removed", 0, 0, 0);
        host->data.was_only_moved = host->data.marks.is_clone = false;
        host_restart(host);
        sim->stats->moves_confirmed++;
        has_confirmed = true;
    }
    return has_confirmed;
}

static bool order_join_token(const struct host *host, struct host *voter)
{
    const uint64_t id = host_id(host);
    const struct member_view *record = lock_table_member(node_table(voter->base.node), id);

    if (record->id != 0 && !record->leaves && !(recovery_census(host->sim).originals & bit(id)))
        return callers_order(voter, "replace %s", cluster_name(host_cluster(voter), id).text);
    return callers_order(voter, cluster_is_learner(&host->data.file) ? "add learner" : "add");
}

void operator_rejoin(struct host *host, struct host *voter)
{
    struct sim *sim = host->sim;
    const uint64_t id = host_id(host);

    sim->site->join_token.number = 0;
    if (!order_join_token(host, voter))
        return;
    while (voter->run.order[0])
        sim_run_for(sim, ANSWER_US);
    if (sim->site->join_token.number == 0 || host_id(host) != id)
        return;
    host_restart(host);
    host->join_token = sim->site->join_token;
    host->joins_by_hand = !host->was_helped &&
                          (host->data.file.removed || !host_is_abandoned(host)) &&
                          rng_below(&sim->rng, 2) == 0;
    host->was_helped = true;
    trace_say(sim, host->server, "runs `lockfs join`; with --force: %llu", !host->joins_by_hand, 0,
              0);
    sim->stats->rejoins_by_hand++;
    if (host->joins_by_hand)
        return;
    disk_wipe(&host->server->disk);
    host->data.has_file = host->data.was_only_moved = false;
    data_create(host);
}

/* `lockfs recover` */

bool operator_can_recover(const struct host *host)
{
    return host->sim->site->old.number == 0 && host->data.has_file &&
           !cluster_is_learner(&host->data.file) && host->server->disk.log.last != 0;
}

static struct node *make_empty_node(const struct host *host)
{
    const struct node_config config = {.id = host_id(host), .incarnation = 1};
    void *memory =
        mmap(NULL, host->base.size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    assert(memory != MAP_FAILED);
    return node_init(memory, &node_kind_limits, &config);
}

static void ignore_effect(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

static void read_own_data(const struct host *host, struct node *node)
{
    static struct codec_storage storage;
    const struct disk *disk = &host->server->disk;
    uint64_t index = 0;

    if (disk->snapshot != NULL) {
        node_kind_load(node, disk->snapshot);
        index = disk->snapshot->index;
        const struct entry *covered = entries_at(&disk->log, index);
        if (covered != NULL && covered->raft.term != disk->snapshot->term)
            return;
    }
    for (const struct entry *entry; (entry = entries_at(&disk->log, ++index)) != NULL;) {
        char buffer[CODEC_CHANGE_BYTES];
        struct command command;
        if (entry->raft.type == RAFT_ENTRY_COMMAND &&
            codec_decode_command(node_kind_entry_bytes(host->sim, entry, buffer), &storage,
                                 &command))
            lock_table_apply(node_first_table(node), &command, ignore_effect, NULL);
    }
}

static void restore_own_backup(const struct host *host, struct lock_table *table)
{
    static char buffer[LIMIT_CONTROL_LINE_BYTES];
    struct text line = {.data = buffer, .size = sizeof(buffer)};
    struct backup_cursor cursor = {.part = 0};
    struct backup_restoring restoring = {.is_whole = false};
    struct node *node = make_empty_node(host);

    read_own_data(host, node);
    for (; backup_save(node_table(node), &cursor, host_wall_ms(host), &line); line.len = 0)
        require(host, backup_restore(table, &restoring, (struct span){line.data, line.len}),
                "cannot restore its own backup");
    munmap(node, host->base.size);
    /* The TTL of this run replaces the real maximum of one hour. */
    backup_begin_cluster(table, &restoring, host_wall_ms(host), false, host->sim->plan.ttl_ms);
}

static void abandon_cluster(struct site *site, const struct cluster *former, uint64_t identity)
{
    site->old.number = former->number;
    site->old.survivor = former->id;
    site->old.identity = site->members[former->id].identity;
    site->old.history = site->history;
    site->history = (struct cluster_history){.token = site->history.token};
    site->members[former->id].identity = identity;
    site->join_token.number = 0;
}

void operator_recover(struct host *host)
{
    static struct cluster former;
    struct sim *sim = host->sim;
    struct data *data = &host->data;
    const struct cluster_seed seed = {.number = rng_next(&sim->rng)};

    host_restart(host);
    trace_say(sim, host->server, "runs `lockfs recover` as member %llu", host_id(host), 0, 0);
    struct node *node = make_empty_node(host);
    restore_own_backup(host, node_first_table(node));
    cluster_copy(&former, &data->file);
    data->marks = (struct membership_data){.identity = rng_next(&sim->rng) | 1, .has_log = true};
    data->was_only_moved = data->has_forgotten = data->has_lost_id = host->was_reverted = false;
    cluster_clear(&data->file);
    data->file.settings = former.settings;
    data->file.format = format_oldest;
    cluster_begin(&data->file, data->marks.identity, &seed);
    cluster_recover(&data->file, &former);
    /* So small a gap must begin at the highest id of the run, which the survivor may not know. */
    backup_skip_members(node_first_table(node), sim->site->last_id + ID_GAP);
    require(host,
            data->file.id == former.id && data->file.number != former.number &&
                data->file.keys.items[0].number == former.keys.items[0].number &&
                strcmp(data->file.listen, former.listen) == 0,
            "recovers a cluster that the old members cannot reach, or cannot tell from theirs");
    disk_wipe(&host->server->disk);
    disk_begin_old(host->server,
                   node_kind_save(node, &(struct machine){.applied = 1, .applied_term = 1}));
    munmap(node, host->base.size);
    abandon_cluster(sim->site, &former, data->marks.identity);
    sim->stats->clusters_recovered++;
}
