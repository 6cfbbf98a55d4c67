/*
 * Checks that released claims have left nothing in the tables or the nodes at the end of a run.
 * Only the profile `names` does so; the others leave much behind on purpose.
 */
#include <inttypes.h>
#include <stdio.h>

#include "node_kind.h"
#include "pid_files.h"
#include "tests/lib/node_inspect.h"

static bool is_lock_free(const struct server *server, uint64_t number, char *ret_why,
                         size_t why_size)
{
    const struct lock_table *table = node_table(node_of(server));
    struct name name = {.text = ""};
    struct file_view file;
    struct claim_view claim;
    uint64_t lock;

    callers_set_name(&name, 'd', number);
    lock = lock_table_find(table, LOCK_TABLE_ROOT, name.span);
    if (lock == 0 || !lock_table_next_file(table, lock, 0, &file))
        return true;
    claim = (struct claim_view){.token = 0};
    lock_table_prev_claim_on(table, lock, (struct span){file.name, file.name_len}, 0, &claim);
    snprintf(ret_why, why_size,
             "%.*s in d%" PRIu64 " is left in the table of server %" PRIu64 ", claim %" PRIu64
             " of server %" PRIu64 ", kind %d, handle %" PRIx64,
             (int)file.name_len, file.name, number, server->id, claim.token, claim.node,
             (int)claim.kind, claim.handle);
    return false;
}

bool oracle_nothing_left(struct sim *sim, char *ret_why, size_t why_size)
{
    const struct world *world = world_of(sim);

    if (sim->plan.profile == PROFILE_FILES || sim->plan.profile == PROFILE_ROOT)
        return oracle_no_files_left(sim, ret_why, why_size);
    if (sim->plan.profile == PROFILE_HOLDERS)
        return oracle_no_holders_left(sim, ret_why, why_size) &&
               oracle_no_files_left(sim, ret_why, why_size);
    if (sim->plan.profile == PROFILE_PID_FILES &&
        !oracle_pid_files_are_free(sim, ret_why, why_size))
        return false;
    if (sim->plan.workload == PROFILE_FENCES)
        return oracle_no_fences_left(sim, ret_why, why_size);
    if (sim->plan.profile == PROFILE_JOBS)
        return jobs_are_true(sim, ret_why, why_size);
    if (sim->plan.profile != PROFILE_NAMES)
        return true;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        const struct server *server = &sim->servers[slot];
        if (server->state != SERVER_UP || !callers_of(server)->ready)
            continue;
        for (unsigned dir = 1; dir < WORLD_DIRS; dir++)
            if (world->dirs[dir].usable &&
                !is_lock_free(server, world->dirs[dir].number, ret_why, why_size))
                return false;
        if (node_inspect_files(node_of(server)) > 0) {
            snprintf(ret_why, why_size,
                     "server %" PRIu64 " keeps %" PRIu32 " files that nobody has open", server->id,
                     node_inspect_files(node_of(server)));
            return false;
        }
    }
    return true;
}
