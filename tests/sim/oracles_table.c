/*
 * Checks that all lock tables are equal at the same log index, and that they contain every claim
 * that a caller holds. This file also stores the payloads of log entries.
 */
#include <inttypes.h>
#include <isa-l/crc64.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node_kind.h"
#include "pid_files.h"

struct world *world_of(struct sim *sim)
{
    if (sim->world == NULL) {
        sim->world = sim_alloc(sizeof(*sim->world));
        memset(sim->world, 0, sizeof(*sim->world));
        sim->world->dirs[0] = (struct world_dir){.usable = true};
        for (unsigned i = 0; i < WORLD_OBSERVED; i++)
            linear_begin(&sim->world->observed[i].linear);
    }
    return sim->world;
}

void world_end(struct sim *sim)
{
    struct world *world = sim->world;

    if (world == NULL)
        return;
    for (size_t i = 0; i < world->stored_count; i++)
        free(world->stored[i].data);
    free(world->stored);
    free(world->stored_by_hash);
    sparse_free(&world->tokens);
    free(world->tables);
    free(world->stores);
    free(world->kept);
    free(world->runs);
    for (unsigned i = 0; i < WORLD_OBSERVED; i++)
        linear_destroy(&world->observed[i].linear);
    free(world->limits);
    free(world->membership);
    ledger_destroy(world->ledger);
    answers_oracle_destroy(world->answers);
    files_oracle_destroy(world->files);
    root_oracle_destroy(world->root);
    pid_world_destroy(world->pid_files);
    holders_destroy(world->holders);
    free(world);
    sim->world = NULL;
}

/* Payloads of log entries */

static uint64_t checksum(uint64_t seed, const void *data, size_t len)
{
    return crc64_ecma_refl(seed, data, len);
}

static uint64_t hash_of(struct span data)
{
    return checksum(0, data.data, data.len);
}

static void add_hash(struct world *world, uint64_t hash, uint32_t number)
{
    size_t at = hash & (world->hash_size - 1);

    while (world->stored_by_hash[at] != 0)
        at = (at + 1) & (world->hash_size - 1);
    world->stored_by_hash[at] = number;
}

static void grow_hash(struct world *world)
{
    world->hash_size = world->hash_size == 0 ? 1024 : 2 * world->hash_size;
    free(world->stored_by_hash);
    world->stored_by_hash = sim_alloc(world->hash_size * sizeof(*world->stored_by_hash));
    memset(world->stored_by_hash, 0, world->hash_size * sizeof(*world->stored_by_hash));
    for (uint32_t i = 0; i < world->stored_count; i++)
        add_hash(world, hash_of((struct span){world->stored[i].data, world->stored[i].len}), i + 1);
}

uint64_t world_store(struct sim *sim, struct span data)
{
    struct world *world = world_of(sim);
    const uint64_t hash = hash_of(data);
    struct stored *stored;

    if (data.len == 0)
        return 0;
    if (2 * world->stored_count >= world->hash_size)
        grow_hash(world);
    for (size_t at = hash & (world->hash_size - 1); world->stored_by_hash[at] != 0;
         at = (at + 1) & (world->hash_size - 1)) {
        stored = &world->stored[world->stored_by_hash[at] - 1];
        if (stored->len == data.len && memcmp(stored->data, data.data, data.len) == 0)
            return world->stored_by_hash[at];
    }
    world->stored = sim_grow(world->stored, &world->stored_capacity, world->stored_count + 1,
                             sizeof(*world->stored));
    stored = &world->stored[world->stored_count++];
    stored->len = (uint32_t)data.len;
    stored->data = sim_alloc(data.len);
    memcpy(stored->data, data.data, data.len);
    add_hash(world, hash, (uint32_t)world->stored_count);
    return world->stored_count;
}

struct span world_stored(const struct sim *sim, uint64_t number)
{
    const struct stored *stored;

    if (number == 0)
        return (struct span){"", 0};
    stored = &sim->world->stored[number - 1];
    return (struct span){stored->data, stored->len};
}

/* Tables */

/*
 * Checks that no session ends in the profile `calm`. A session without claims restarts silently, so
 * only the table shows that.
 *
 * Also notes that the waiters of a node which is suspected to be down may lose their places. A
 * grant may have come too late to be reported, and the node then queues the request again.
 */
static void check_sessions(struct server *server)
{
    const struct sim *sim = server->sim;
    const struct lock_table *table = node_table(node_of(server));

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        const struct server *other = &sim->servers[slot];
        struct session_view session;
        if (other->state != SERVER_UP || !lock_table_get_session(table, other->id, &session))
            continue;
        if (session.ended && sim->plan.profile == PROFILE_CALM)
            sim_fail(server->sim, SIM_LIVENESS,
                     "the session of server %" PRIu64 " is ended, and nothing is wrong", other->id);
        if (session.suspect)
            callers_of(other)->lapses++;
    }
}

void oracle_table(struct server *server)
{
    struct sim *sim = server->sim;
    struct world *world = world_of(sim);
    const uint64_t applied = sim->kind->get_machine(server)->applied;
    const uint64_t index = applied - sim->old.index;
    const size_t before = world->tables_capacity;

    /* Digests are slow in a large cluster, so each learner is checked at only some indexes. */
    if (server->slot >= SIM_VOTERS_MAX &&
        rng_mix(index + server->id) % (1 + sim->plan.learners / 16) != 0)
        return;
    const uint64_t digest = lock_table_digest_by(node_table(node_of(server)), checksum);

    world->tables =
        sim_grow(world->tables, &world->tables_capacity, index + 1, sizeof(*world->tables));
    memset(world->tables + before, 0, (world->tables_capacity - before) * sizeof(*world->tables));
    if (world->tables[index].known && world->tables[index].digest != digest)
        sim_fail(sim, SIM_SAFETY,
                 "the lock table of server %" PRIu64 " at entry %" PRIu64
                 " is another one than elsewhere",
                 server->id, applied);
    if (!world->tables[index].known)
        oracle_no_conflict(server);
    check_sessions(server);
    sim->stats->tables_compared += world->tables[index].known;
    world->tables[index] = (struct known_table){.known = true, .digest = digest};
}

/* Claims */

static bool check_there(struct server *server, struct caller_file *file, void *context)
{
    struct sim *sim = server->sim;
    struct server *where = context;
    const struct lock_table *table = node_table(node_of(where));
    struct claim_view view = {.token = 0};
    char name[32];
    uint64_t lock = LOCK_TABLE_ROOT;

    if (sim->kind->get_machine(where)->applied < file->index || file->unsure)
        return true;
    if (file->place.dir != 0) {
        int len = snprintf(name, sizeof(name), "d%" PRIu64, file->place.dir);
        lock = lock_table_find(table, LOCK_TABLE_ROOT, (struct span){name, (size_t)len});
    }
    if (lock == 0 || !lock_table_get_claim(table, lock, file->token, &view) ||
        view.node != server->id || view.handle != file->handle) {
        bool known;
        /* A missing claim is acceptable if its node no longer confirms it, or cannot be asked. */
        if (file->ended || !oracle_ask_held(server, file, &known) || !known ||
            sim->plan.clocks_beyond)
            return true;
        sim_fail(sim, SIM_SAFETY,
                 "claim %" PRIu64 ", which a caller of server %" PRIu64
                 " holds, is not in the table of server %" PRIu64 " at entry %" PRIu64,
                 file->token, server->id, where->id, sim->kind->get_machine(where)->applied);
    }
    sim->stats->claims_found++;
    return true;
}

void oracle_claims(struct server *server)
{
    oracle_each_claim(server->sim, check_there, server);
}
