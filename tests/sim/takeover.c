/*
 * Simulates live restarts (rule C18). After each step, a server commits the node's state to a
 * checkpoint. When the server dies, its callers survive, and the next server continues from that
 * checkpoint.
 *
 * In addition to the profile's crashes, a server can die after any single write of such a commit.
 * The write is chosen at random; with --every-write, the run forks and tries each one.
 */
#include <assert.h>
#include <setjmp.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "server_node.h"
#include "tests/lib/node_inspect.h"

/* The fatal write is chosen among this many first writes of a commit. A shorter commit may
 * survive. */
enum { WRITES_MAX = 600 };
/* A server dies in one of this many steps that handle a caller's request. */
enum { REQUESTS_OF_DEATH = 100 };

static void *map(size_t bytes)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert(memory != MAP_FAILED);
    return memory;
}

static void drop_image(const struct takeover *takeover, struct mirror_image **image)
{
    if (*image != NULL)
        munmap(*image, takeover->image_bytes);
    *image = NULL;
}

static void let_go(struct server *server)
{
    struct takeover *takeover = &node_kind_of(server)->takeover;
    drop_image(takeover, &takeover->inherited);
    for (size_t i = 0; i < takeover->held_count; i++)
        free(takeover->held[i].data);
    free(takeover->held);
    *takeover = (struct takeover){.mirror = NULL};
    callers_daemon_gone(server);
}

/* Keeps the undelivered replies and notices for the next server. The real daemon has them in a file
 * that both processes share. */
static void hold_replies(struct node_server *own)
{
    struct takeover *takeover = &own->takeover;
    for (size_t i = own->next; i < own->actions_count; i++) {
        const enum node_action_type type = own->actions[i].action.type;
        if (type != NODE_ACTION_REPLY && type != NODE_ACTION_LOST && type != NODE_ACTION_NOTICE)
            continue;
        takeover->held = sim_grow(takeover->held, &takeover->held_capacity,
                                  takeover->held_count + 1, sizeof(*takeover->held));
        takeover->held[takeover->held_count++] = own->actions[i];
        own->actions[i].data = NULL;
    }
}

void takeover_server_gone(struct server *server, bool for_good)
{
    struct node_server *own = node_kind_of(server);
    struct takeover *takeover = &own->takeover;

    if (takeover->mirror != NULL)
        munmap(takeover->mirror, mirror_size());
    takeover->mirror = NULL;
    if (takeover->inherited == NULL) {
        takeover->inherited = takeover->image;
        takeover->image = NULL;
    }
    drop_image(takeover, &takeover->image);
    if (takeover->inherited == NULL || for_good || own->failed || server->reboots ||
        server->held_down || (!server->is_killed && rng_below(&server->sim->rng, 8) == 0)) {
        let_go(server);
        return;
    }
    hold_replies(own);
    takeover->catches_up = true;
    own->callers.watched_count = 0;
    own->callers.probing = false;
}

bool takeover_is_possible(struct server *server)
{
    const struct takeover *takeover = &node_kind_of(server)->takeover;
    if (takeover->inherited != NULL && server->reboots)
        let_go(server);
    return takeover->inherited != NULL;
}

void takeover_start(struct server *server)
{
    struct node_server *own = node_kind_of(server);
    struct takeover *takeover = &own->takeover;

    if (!server->sim->options.takeovers)
        return;
    takeover->mirror = mirror_init(map(mirror_size()));
    node_mirror(own->node, takeover->mirror);
    takeover->image_bytes = mirror_image_size(takeover->mirror);
    if (takeover->inherited == NULL)
        return;
    if (!mirror_can_load(takeover->mirror, takeover->inherited, takeover->image_bytes) ||
        !mirror_recover(takeover->inherited, takeover->image_bytes))
        sim_fail(server->sim, SIM_SAFETY, "server %u finds the mirror damaged",
                 (unsigned)server->id);
    node_take_over(own->node, takeover->inherited);
}

void takeover_done(struct server *server)
{
    struct node_server *own = node_kind_of(server);
    struct takeover *takeover = &own->takeover;

    trace_say(server->sim, server, "takes over, with %llu things to tell", takeover->held_count, 0,
              0);
    server->sim->stats->takeovers++;
    for (size_t i = 0; i < takeover->held_count; i++) {
        own->actions = sim_grow(own->actions, &own->actions_capacity, own->actions_count + 1,
                                sizeof(*own->actions));
        own->actions[own->actions_count++] = takeover->held[i];
    }
    takeover->held_count = 0;
    takeover->catches_up = false;
    server_post(server, (struct item){.type = ITEM_PROBE});
}

/* With --every-write, forks the run. Returns true in the child, where this server's death is the
 * last fault. */
static bool branches_here(struct server *server)
{
    struct sim *sim = server->sim;

    if (!sim->options.every_write || sim->stats->steps >= sim->plan.events || !sim_branch(sim))
        return false;
    sim->plan.events = 0;
    sim->rng.state = rng_mix(sim->rng.state + sim->stats->branches);
    return true;
}

static jmp_buf death;

static void count_write(void *context)
{
    struct takeover *takeover = &node_kind_of(context)->takeover;
    if (++takeover->writes == takeover->deadly_write || branches_here(context))
        longjmp(death, 1);
}

/* Commits the checkpoint. Returns false if the server has died in the middle of that. */
static bool commit(struct server *server)
{
    struct takeover *takeover = &node_kind_of(server)->takeover;
    /* No server takes over from a node that has failed, so inject no death then. */
    mirror_observe(takeover->mirror, node_kind_of(server)->failed ? NULL : count_write, server);
    if (setjmp(death) != 0)
        return false;
    mirror_commit(takeover->mirror, takeover->image);
    return true;
}

/* Kills the server's process. In the profile `calm` no claim may be lost, so deaths are spaced far
 * enough apart for an election. */
static void die(struct server *server, bool is_awaited)
{
    struct sim *sim = server->sim;
    const struct node_server *own = node_kind_of(server);

    sim->stats->deaths_in_commit++;
    world_of(sim)->spared_until_us =
        sim->now_us + (sim->plan.profile == PROFILE_CALM ? 1000 * (uint64_t)sim->plan.ttl_ms : 1);
    if (is_awaited) /* with the whole log, the next server needs no leader to take over */
        node_kind_save_log(server);
    server->is_killed = true;
    server_crash(server, sim->now_us + rng_skewed(&sim->rng, 100, 20000));
    server->is_killed = false;
    if (!is_awaited)
        return;
    server_start_at_once(server);
    if (own->replay_first != 0)
        node_kind_replay(server);
    if (own->takeover.catches_up)
        sim_fail(sim, SIM_LIVENESS, "server %u has the whole log, and does not take over",
                 (unsigned)server->id);
}

/* Returns n so that the server dies in one of n steps like the last one. Rare and delicate steps
 * get a higher chance. */
static uint64_t steps_of_death(const struct node_server *own)
{
    if (own->restored)
        return 2;
    for (size_t i = own->next; i < own->actions_count; i++)
        if (own->actions[i].action.type == NODE_ACTION_REPLY)
            return 12;
    return 60;
}

/* Checks that a live restart has not extended the lease. No other node can have confirmed a renewal
 * within that step. */
static void check_lease(struct server *server)
{
    const struct takeover *takeover = &node_kind_of(server)->takeover;
    const uint64_t before_ms = mirror_peek(takeover->inherited, "session", "own.lease_from_ms");
    if (!node_is_only_voter(node_of(server)) &&
        mirror_peek(takeover->image, "session", "own.lease_from_ms") > before_ms)
        sim_fail(server->sim, SIM_SAFETY, "server %u extends its lease by taking over",
                 (unsigned)server->id);
}

bool takeover_commit(struct server *server, size_t first_action, bool is_awaited)
{
    struct sim *sim = server->sim;
    struct takeover *takeover = &node_kind_of(server)->takeover;

    takeover->writes = 0;
    if (takeover->mirror == NULL || takeover->catches_up)
        return true;
    if (takeover->image == NULL)
        takeover->image = map(takeover->image_bytes);
    const bool dies = !sim->options.every_write && !sim->recovering &&
                      sim->now_us >= world_of(sim)->spared_until_us &&
                      rng_below(&sim->rng, is_awaited ? REQUESTS_OF_DEATH
                                                      : steps_of_death(node_kind_of(server))) == 0;
    takeover->deadly_write = dies ? rng_skewed(&sim->rng, 1, WRITES_MAX) : 0;
    if (!commit(server)) {
        if (!mutants_answer_before_commit())
            node_kind_drop_actions(server, first_action);
        die(server, is_awaited);
        return false;
    }
    if (takeover->inherited != NULL)
        check_lease(server);
    drop_image(takeover, &takeover->inherited);
    return true;
}

void takeover_committed(struct server *server, bool is_awaited)
{
    if (node_kind_of(server)->takeover.writes != 0 && branches_here(server))
        die(server, is_awaited);
}
