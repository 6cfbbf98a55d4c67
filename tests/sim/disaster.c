/*
 * The profile `restore`: a cluster loses its quorum permanently, and a new cluster is started from
 * an earlier backup or from a survivor's lock table (rule C14). The survivors and their callers
 * keep running beside it.
 *
 * The oracle checks that every token of the new cluster is larger than all tokens of the old one,
 * and that the new cluster grants nothing while an old node still reports a claim as held.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "fs/state/saving/backup.h"
#include "server_node.h"

struct disaster {
    struct sim *old;
    struct node *node; /* never started; only holds the initial state of the new cluster */
    struct backup_restoring restoring;
    uint64_t backup_token;
};

static void back_up(struct disaster *disaster, const struct server *server)
{
    static char buffer[LIMIT_CONTROL_LINE_BYTES];
    struct text line = {.data = buffer, .size = sizeof(buffer)};
    struct backup_cursor cursor = {.part = 0};
    struct lock_table *table = node_first_table(disaster->node);
    const int64_t now_ms = (int64_t)(server->sim->now_us / 1000);

    lock_table_clear(table);
    disaster->restoring = (struct backup_restoring){.is_whole = false};
    for (; backup_save(node_table(node_of(server)), &cursor, now_ms, &line); line.len = 0)
        if (!backup_restore(table, &disaster->restoring, (struct span){line.data, line.len}))
            sim_fail(server->sim, SIM_SAFETY, "a backup cannot be restored: %.*s", (int)line.len,
                     line.data);
}

struct disaster *disaster_prepare(struct sim *sim)
{
    const struct server *server = &sim->servers[rng_below(&sim->rng, sim->plan.servers)];
    const struct node_config config = {.id = 1, .incarnation = 1};

    if (server->state != SERVER_UP)
        return NULL;
    struct disaster *disaster = sim_alloc(sizeof(*disaster));
    void *memory = mmap(NULL, node_size(&node_kind_limits), PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    *disaster =
        (struct disaster){.old = sim, .node = node_init(memory, &node_kind_limits, &config)};
    back_up(disaster, server);
    return disaster;
}

void disaster_strike(struct disaster *disaster, struct sim *successor)
{
    struct sim *old = disaster->old;
    const unsigned servers = old->plan.servers;
    const bool others_stopped = rng_below(&old->rng, 4) == 0;
    const unsigned survivors = others_stopped ? 0 : (servers - 1) / 2;

    for (unsigned slot = survivors; slot < servers; slot++) {
        old->servers[slot].held_down = true;
        server_crash(&old->servers[slot], old->now_us);
    }
    if (old->servers[0].state == SERVER_UP && rng_below(&old->rng, 2) == 0)
        back_up(disaster, &old->servers[0]); /* use a survivor's table instead of the backup */
    struct lock_table_counts counts = lock_table_get_counts(node_table(disaster->node));
    disaster->backup_token = counts.token;
    /* The longest TTL of this run replaces the real maximum of one hour. Simulated time begins at
     * 0, so the clock is too small to determine the first token. */
    backup_begin_cluster(node_first_table(disaster->node), &disaster->restoring,
                         (int64_t)(old->now_us / 1000), true,
                         others_stopped ? 0 : old->plan.ttl_ms + world_of(old)->longest_ttl_ms);
    counts = lock_table_get_counts(node_table(disaster->node));
    successor->disaster = disaster;
    successor->now_us = old->now_us;
    successor->old = (struct old_age){.token = counts.token, .index = 1, .term = 1};
    world_of(successor)->dirs_made = world_of(old)->dirs_made;
    trace_say(old, NULL, "a new cluster begins above token %llu, and waits for %llu ms",
              counts.token, counts.quarantine_ms, 0);
}

void disaster_each_record(const struct disaster *disaster, old_age_visitor *visitor, void *context)
{
    struct node_cursor cursor = {.part = 0};
    char record[LIMIT_SNAPSHOT_RECORD_BYTES];

    for (size_t len; (len = node_save(disaster->node, &cursor, record)) > 0;)
        visitor(context, (struct span){record, len});
}

static bool check_is_lost(struct server *server, struct caller_file *file, void *context)
{
    bool known;

    (void)context;
    if (oracle_ask_held(server, file, &known) && known)
        sim_fail(server->sim, SIM_SAFETY,
                 "the new cluster grants while claim %" PRIu64 " of the old one is held",
                 file->token);
    return true;
}

void disaster_check_grant(const struct sim *sim, uint64_t token)
{
    struct sim *old = sim->disaster->old;

    if (token <= world_of(old)->token)
        sim_fail(old, SIM_SAFETY,
                 "the new cluster grants token %" PRIu64 ", and the old one has granted %" PRIu64,
                 token, world_of(old)->token);
    old->now_us = sim->now_us;
    oracle_each_claim(old, check_is_lost, NULL);
}

void disaster_destroy(struct disaster *disaster)
{
    munmap(disaster->node, node_size(&node_kind_limits));
    free(disaster);
}
