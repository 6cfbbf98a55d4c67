/*
 * Checks ordinary files in the profile `files` (rules A6 and C19):
 *
 * - After each log entry, the lock table agrees with a simple reference filesystem.
 * - Each name is a linearizable register whose value is an inode. The log gives the order of the
 *   values, so a reply must show one that the name had between the request and the reply.
 * - At most one program is in its critical section for each inode. The same holds for each name, as
 *   long as no program removes or replaces it.
 * - Nothing is written through a handle that holds no lock at that log entry.
 * - A name whose creation timed out is gone by the time a later command of its node is applied.
 * - At the end, no orphaned inode is left, and the usage counters are back at zero.
 *
 * This file also injects two faults: it isolates a node that has created a name and may not know it
 * yet, and it crashes a node right after an unlink.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node_kind.h"
#include "tests/lib/naive_files.h"

struct history {
    struct version {
        uint64_t inode;
        uint64_t epoch;
    } * versions;
    size_t count, capacity;
};

struct files_oracle {
    struct naive_files *naive;
    struct history names[FILES_NAMES];
    uint64_t spared_until_us;
};

static void add_version(struct history *history, struct version version)
{
    history->versions =
        sim_grow(history->versions, &history->capacity, history->count + 1, sizeof version);
    history->versions[history->count++] = version;
}

static struct files_oracle *oracle_of(struct sim *sim)
{
    struct world *world = world_of(sim);

    if (world->files == NULL) {
        world->files = sim_alloc(sizeof(*world->files));
        memset(world->files, 0, sizeof(*world->files));
        for (unsigned i = 0; i < FILES_NAMES; i++)
            add_version(&world->files->names[i], (struct version){0, 0});
    }
    return world->files;
}

void files_oracle_destroy(struct files_oracle *oracle)
{
    if (oracle == NULL)
        return;
    for (unsigned i = 0; i < FILES_NAMES; i++)
        free(oracle->names[i].versions);
    naive_files_close(oracle->naive);
    free(oracle);
}

uint64_t files_top(const struct lock_table *table)
{
    return lock_table_find(table, LOCK_TABLE_ROOT, (struct span){"files", 5});
}

static void note_names(struct files_oracle *oracle, const struct lock_table *table,
                       const struct command *command)
{
    const bool by_program =
        command->type == COMMAND_FILE_UNLINK || command->type == COMMAND_FILE_RENAME;

    for (unsigned i = 0; i < FILES_NAMES; i++) {
        const struct version last = oracle->names[i].versions[oracle->names[i].count - 1];
        struct name name = {.text = ""};
        callers_set_name(&name, 'g', i);
        const uint64_t inode = lock_table_look_up(table, files_top(table), name.span);
        if (inode != last.inode)
            add_version(&oracle->names[i], (struct version){inode, last.epoch + by_program});
    }
}

static bool writer_holds(const struct lock_table *table, const struct command *command)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    struct claim_view claim;

    return lock_table_prev_claim_on(table, files_top(table),
                                    inode_lock_name(command->inode, buffer), 0, &claim) &&
           claim.incarnation == command->incarnation && claim.handle == command->handle &&
           !claim.revoked;
}

bool files_are_spared(struct sim *sim)
{
    return sim->now_us < oracle_of(sim)->spared_until_us;
}

static void strike(const struct server *server, uint64_t after_us, enum strike how)
{
    schedule_add(
        server->sim, server->sim->now_us + after_us,
        (struct event){
            .type = EVENT_STRIKE, .slot = server->slot, .boot = server->boot, .strike = how});
}

void files_maybe_deafen(struct server *server, bool ends_session)
{
    struct sim *sim = server->sim;
    const uint64_t election_us = 1000 * (uint64_t)sim->plan.election_ms;

    if (sim->recovering || server_leads(server) || files_are_spared(sim) ||
        rng_below(&sim->rng, ends_session ? 10 : 2) != 0)
        return;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        network_cut(sim, slot, server->slot, sim->now_us + 5 * election_us);
    oracle_of(sim)->spared_until_us = sim->now_us + 7 * election_us;
    if (ends_session)
        strike(server, election_us, STRIKE_SILENCE);
}

void oracle_files_entry(struct sim *sim, const struct lock_table *table,
                        const struct command *command, const struct command_result *result,
                        bool counts)
{
    if (sim->plan.workload != PROFILE_FILES || files_top(table) == 0 ||
        (command_is_for_files(command->type) && !counts))
        return;
    struct files_oracle *oracle = oracle_of(sim);
    if (oracle->naive == NULL)
        oracle->naive = naive_files_open(files_top(table));
    const char *wrong = naive_files_follow(oracle->naive, table, command, result);
    if (command->type == COMMAND_FILE_WRITE && result->error == 0 && !writer_holds(table, command))
        wrong = "a write counts whose lock is lost";
    if ((command->type == COMMAND_FILE_UNLINK || command->type == COMMAND_FILE_RENAME) &&
        result->error == 0 && command->handle != 0 &&
        !lock_table_handle_holds(table, command->node, command->incarnation, command->handle, 0))
        wrong = "a name is removed under a lock that is lost";
    if (wrong != NULL)
        sim_fail(sim, SIM_SAFETY, "command %d of server %" PRIu64 ", error %d: %s",
                 (int)command->type, command->node, -result->error, wrong);
    note_names(oracle, table, command);
    const struct server *sender =
        command->type == COMMAND_FILE_UNLINK ? server_by_id(sim, command->node) : NULL;
    if (sender != NULL && rng_below(&sim->rng, 100) == 0)
        strike(sender, 0, STRIKE_CRASH);
}

size_t oracle_name_version(struct sim *sim, uint64_t name)
{
    return oracle_of(sim)->names[name].count - 1;
}

uint64_t oracle_name_seen(struct server *server, const struct program *program, uint64_t inode)
{
    const struct history *history = &oracle_of(server->sim)->names[program->name];
    size_t at = program->since;

    while (at < history->count && history->versions[at].inode != inode)
        at++;
    if (at == history->count)
        sim_fail(server->sim, SIM_SAFETY,
                 "server %" PRIu64 " says that g%" PRIu64 " is inode %" PRIu64
                 ", which it was not at any time since the request",
                 server->id, program->name, inode);
    return history->versions[at].epoch;
}

bool oracle_program_holds(struct server *server, const struct program *program)
{
    struct node_request request = {
        .op = NODE_OP_IOC_TOKEN, .inode = program->inode, .handle = program->handle};

    return node_kind_can_be_asked(server) &&
           node_kind_ask_now(server, &request).type == NODE_REPLY_NUMBER;
}

void oracle_program_enters(struct server *server, const struct program *program)
{
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *there = &server->sim->servers[slot];
        for (unsigned i = 0; there->state == SERVER_UP && i < FILES_PROGRAMS; i++) {
            const struct program *other = &callers_of(there)->ordinary.programs[i];
            const bool same = other->inode == program->inode ||
                              (other->name == program->name && other->epoch == program->epoch);
            if (other != program && other->step == PROGRAM_INSIDE && same &&
                oracle_program_holds(there, other) && oracle_program_holds(server, program))
                sim_fail(server->sim, SIM_SAFETY,
                         "programs on servers %" PRIu64 " and %" PRIu64 " are inside g%" PRIu64,
                         server->id, there->id, program->name);
        }
    }
}

void oracle_names_undone(struct server *server)
{
    const struct lock_table *table = node_table(node_of(server));
    struct programs *callers = &callers_of(server)->ordinary;

    while (callers->given_up_count > 0) {
        struct name name = {.text = ""};
        callers_set_name(&name, 'g', callers->given_up[--callers->given_up_count]);
        if (lock_table_look_up(table, files_top(table), name.span) != 0)
            sim_fail(server->sim, SIM_SAFETY,
                     "%s stays, although server %" PRIu64 " has said ETIMEDOUT", name.text,
                     server->id);
    }
}

bool oracle_no_files_left(struct sim *sim, char *ret_why, size_t why_size)
{
    const struct server *leader = sim_leader(sim);
    struct lock_table_counts counts = {.files = 0};

    if (leader != NULL)
        counts = lock_table_get_counts(node_table(node_of(leader)));
    snprintf(ret_why, why_size,
             "%" PRIu32 " files with the two tops, %" PRIu32 " bytes and %" PRIu32
             " orphans are left",
             counts.files, counts.file_bytes, counts.orphans);
    return counts.files == 2 && counts.file_bytes == 0 && counts.orphans == 0;
}
