/*
 * The profile `manual`: callers also turn flock claims into manual claims, which need no process,
 * and renew and release them (rule C27). The oracles check that:
 *
 * - A revoked claim does not become manual.
 * - A manual claim ends only when its holder releases it, when it is broken, or when its time is
 *   over, allowing for clock drift. Until then it counts towards the limit of its lock (promise
 *   B1).
 * - A renewal or release names the claim by its token, or by the holder that first took it.
 * - The claim keeps its token (promise B2), and no longer belongs to the caller's handle.
 *
 * All manual claims here have a time limit. If one fails to expire, its waiters are still blocked
 * at the end, and the run fails.
 */
#include <inttypes.h>
#include <string.h>

#include "fs/lockfs.h"
#include "node_kind.h"

static uint64_t lock_of(struct sim *sim, const struct place *place)
{
    struct name directory;

    callers_set_name(&directory, 'd', place->dir);
    return place->dir == 0 ? LOCK_TABLE_ROOT
                           : lock_table_find(ledger_table(sim), LOCK_TABLE_ROOT, directory.span);
}

/* Callers */

static void ask(struct server *server, int at, enum node_op op, uint64_t token)
{
    struct caller_file *file = &callers_of(server)->files[at];
    const struct plan *plan = &server->sim->plan;
    const struct lockfs_manual manual = {
        .duration_ms = rng_between(&server->sim->rng, 1, 2 * (uint64_t)plan->ttl_ms),
        .token = token,
        .holder = {(char)('a' + callers_draw(server, 2))}};
    const struct caller_request asked = {
        .file = at, .job = -1, .claim = -1, .read = -1, .place = file->place};
    const struct node_request request = {.op = op,
                                         .process = callers_process(server, file->pid),
                                         .inode = file->inode,
                                         .handle = file->handle,
                                         .structure = {(const char *)&manual, sizeof(manual)}};

    file->mode = 0;
    file->ended = true;
    callers_send(server, &asked, &request);
}

bool manual_is_wanted(struct server *server, unsigned one_in)
{
    return server->sim->plan.profile == PROFILE_MANUAL && !server->sim->recovering &&
           callers_draw(server, one_in) == 0;
}

void manual_keep(struct server *server, int at)
{
    ask(server, at, NODE_OP_IOC_KEEP, 0);
}

/* Returns the token of a manual claim in the same lock as `place`, or 0 if there is none. */
static uint64_t token_near(struct sim *sim, const struct place *place)
{
    struct claim_view claim = {.token = 0};

    while (lock_table_next_claim(ledger_table(sim), lock_of(sim, place), claim.token, &claim))
        if (claim.manual)
            return claim.token;
    return 0;
}

void manual_renew_or_give_back(struct server *server, int at)
{
    const struct place *place = &callers_of(server)->files[at].place;
    const uint64_t token = callers_draw(server, 3) == 0 ? 0 : token_near(server->sim, place);

    ask(server, at, callers_draw(server, 2) == 0 ? NODE_OP_IOC_KEEP : NODE_OP_IOC_GIVE_BACK, token);
}

void manual_reply(struct server *server, const struct caller_file *file,
                  const struct node_reply *reply)
{
    const struct world *world = world_of(server->sim);
    struct node_request request = {.op = NODE_OP_IOC_TOKEN,
                                   .process = callers_process(server, file->pid),
                                   .inode = file->inode,
                                   .handle = file->handle};
    struct lockfs_manual answer = {.token = 0};
    bool is_known = reply->type != NODE_REPLY_DATA;

    if (!is_known)
        memcpy(&answer, reply->data.data, reply->data.len);
    for (size_t i = 0; i < world->kept_count; i++)
        is_known = is_known || world->kept[i].token == answer.token;
    if (!is_known)
        sim_fail(server->sim, SIM_SAFETY,
                 "a caller of server %" PRIu64 " is told of claim %llu, which nobody has kept",
                 server->id, answer.token);
    if (file->token != 0 && node_kind_ask_now(server, &request).type == NODE_REPLY_NUMBER)
        sim_fail(server->sim, SIM_SAFETY,
                 "server %" PRIu64 " still answers for claim %" PRIu64 " after its KEEP",
                 server->id, file->token);
}

/* Oracles */

static struct kept_claim *find(struct world *world, uint64_t token)
{
    for (size_t i = world->kept_count; i > 0; i--)
        if (world->kept[i - 1].token == token)
            return &world->kept[i - 1];
    return NULL;
}

static bool names(const struct command *command, const struct kept_claim *claim)
{
    return command->token != 0 && !command->manual.prefers_held
               ? command->token == claim->token
               : command->manual.holder.data[0] == claim->holder;
}

static void kept(struct sim *sim, const struct command *command, uint64_t token, uint64_t from_us)
{
    struct world *world = world_of(sim);
    struct kept_claim *claim = find(world, token);
    struct claim_view view;

    if (claim == NULL && (token != command->token ||
                          !lock_table_find_token(ledger_table(sim), token, &view) || view.revoked))
        sim_fail(sim, SIM_SAFETY, "claim %" PRIu64 " becomes manual, which its caller has lost",
                 token);
    sim->stats->manual_kept += claim == NULL;
    sim->stats->manual_renewed += claim != NULL;
    if (claim == NULL) {
        world->kept = sim_grow(world->kept, &world->kept_capacity, world->kept_count + 1,
                               sizeof(*world->kept));
        claim = &world->kept[world->kept_count++];
        *claim = (struct kept_claim){.token = token, .holder = command->manual.holder.data[0]};
    }
    if (!names(command, claim))
        sim_fail(sim, SIM_SAFETY,
                 "manual claim %" PRIu64 " is renewed by a command for another claim", token);
    sim->stats->manual_renewed_by_token += command->manual.holder.data[0] != claim->holder;
    claim->until_us = from_us + 1000 * command->manual.duration_ms * 1000000 / sim->plan.rate_min;
}

static void ended(struct sim *sim, const struct command *command, const struct kept_claim *claim)
{
    if (command->type == COMMAND_COUNT_TIME && sim->now_us >= claim->until_us)
        sim->stats->manual_expired++;
    else if (command->type == COMMAND_GIVE_BACK && names(command, claim))
        sim->stats->manual_given_back++;
    else if (command->type == COMMAND_FORCE)
        sim->stats->manual_forced++;
    else
        sim_fail(sim, SIM_SAFETY,
                 "manual claim %" PRIu64 " is ended by a command of type %d, %" PRId64
                 " us before its time",
                 claim->token, (int)command->type, (int64_t)(claim->until_us - sim->now_us));
}

void manual_take_effect(struct sim *sim, const struct command *command, const struct effect *effect,
                        uint64_t oldest_reading_us)
{
    if (effect->type == EFFECT_KEPT)
        kept(sim, command, effect->token, oldest_reading_us);
    else if (effect->type == EFFECT_ENDED && find(world_of(sim), effect->token) != NULL)
        ended(sim, command, find(world_of(sim), effect->token));
}

uint32_t manual_count_claims(struct sim *sim, const struct place *place)
{
    struct claim_view claim = {.token = 0};
    struct name file;
    uint32_t count = 0;

    if (sim->plan.profile != PROFILE_MANUAL)
        return 0;
    const struct lock_table *table = ledger_table(sim);
    callers_file_name(&file, place);
    const uint64_t lock = lock_of(sim, place);
    while (lock_table_next_claim(table, lock, claim.token, &claim))
        count += find(world_of(sim), claim.token) != NULL &&
                 (world_limit(sim, place->dir) != 0 || strcmp(claim.name, file.text) == 0);
    return count;
}
