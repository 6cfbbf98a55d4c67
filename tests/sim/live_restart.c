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

static void drop_image(const struct live_restart *live_restart, struct checkpoint_image **image)
{
    if (*image != NULL)
        munmap(*image, live_restart->image_bytes);
    *image = NULL;
}

static void let_go(struct server *server)
{
    struct live_restart *live_restart = &node_kind_of(server)->live_restart;
    drop_image(live_restart, &live_restart->inherited);
    for (size_t i = 0; i < live_restart->held_count; i++)
        free(live_restart->held[i].data);
    free(live_restart->held);
    *live_restart = (struct live_restart){.checkpoint = NULL};
    callers_daemon_gone(server);
}

/* Keeps the undelivered replies and notices for the next server. The real daemon has them in a file
 * that both processes share. */
static void hold_replies(struct node_server *own)
{
    struct live_restart *live_restart = &own->live_restart;
    for (size_t i = own->next; i < own->actions_count; i++) {
        const enum node_action_type type = own->actions[i].action.type;
        if (type != NODE_ACTION_REPLY && type != NODE_ACTION_LOST && type != NODE_ACTION_NOTICE)
            continue;
        live_restart->held = sim_grow(live_restart->held, &live_restart->held_capacity,
                                      live_restart->held_count + 1, sizeof(*live_restart->held));
        live_restart->held[live_restart->held_count++] = own->actions[i];
        own->actions[i].data = NULL;
    }
}

void live_restart_server_gone(struct server *server, bool for_good)
{
    struct node_server *own = node_kind_of(server);
    struct live_restart *live_restart = &own->live_restart;

    if (live_restart->checkpoint != NULL)
        munmap(live_restart->checkpoint, checkpoint_size());
    live_restart->checkpoint = NULL;
    if (live_restart->inherited == NULL) {
        live_restart->inherited = live_restart->image;
        live_restart->image = NULL;
    }
    drop_image(live_restart, &live_restart->image);
    if (live_restart->inherited == NULL || for_good || own->failed || server->reboots ||
        server->held_down || (!server->is_killed && rng_below(&server->sim->rng, 8) == 0)) {
        let_go(server);
        return;
    }
    hold_replies(own);
    live_restart->catches_up = true;
    own->callers.watched_count = 0;
    own->callers.probing = false;
}

bool live_restart_is_possible(struct server *server)
{
    const struct live_restart *live_restart = &node_kind_of(server)->live_restart;
    if (live_restart->inherited != NULL && server->reboots)
        let_go(server);
    return live_restart->inherited != NULL;
}

void live_restart_start(struct server *server)
{
    struct node_server *own = node_kind_of(server);
    struct live_restart *live_restart = &own->live_restart;

    if (!server->sim->options.live_restarts)
        return;
    live_restart->checkpoint = checkpoint_init(map(checkpoint_size()));
    node_checkpoint(own->node, live_restart->checkpoint);
    live_restart->image_bytes = checkpoint_image_size(live_restart->checkpoint);
    if (live_restart->inherited == NULL)
        return;
    if (!checkpoint_can_load(live_restart->checkpoint, live_restart->inherited,
                             live_restart->image_bytes) ||
        !checkpoint_recover(live_restart->inherited, live_restart->image_bytes))
        sim_fail(server->sim, SIM_SAFETY, "server %u finds the checkpoint damaged",
                 (unsigned)server->id);
    node_take_over(own->node, live_restart->inherited);
}

void live_restart_done(struct server *server)
{
    struct node_server *own = node_kind_of(server);
    struct live_restart *live_restart = &own->live_restart;

    trace_say(server->sim, server, "takes over, with %llu things to tell", live_restart->held_count,
              0, 0);
    server->sim->stats->live_restarts++;
    for (size_t i = 0; i < live_restart->held_count; i++) {
        own->actions = sim_grow(own->actions, &own->actions_capacity, own->actions_count + 1,
                                sizeof(*own->actions));
        own->actions[own->actions_count++] = live_restart->held[i];
    }
    live_restart->held_count = 0;
    live_restart->catches_up = false;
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
    struct live_restart *live_restart = &node_kind_of(context)->live_restart;
    if (++live_restart->writes == live_restart->deadly_write || branches_here(context))
        longjmp(death, 1);
}

/* Commits the checkpoint. Returns false if the server has died in the middle of that. */
static bool commit(struct server *server)
{
    struct live_restart *live_restart = &node_kind_of(server)->live_restart;
    /* No server takes over from a node that has failed, so inject no death then. */
    checkpoint_observe(live_restart->checkpoint, node_kind_of(server)->failed ? NULL : count_write,
                       server);
    if (setjmp(death) != 0)
        return false;
    checkpoint_commit(live_restart->checkpoint, live_restart->image);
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
    if (own->live_restart.catches_up)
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
    const struct live_restart *live_restart = &node_kind_of(server)->live_restart;
    const uint64_t before_ms =
        checkpoint_peek(live_restart->inherited, "session", "own.lease_from_ms");
    if (!node_is_only_voter(node_of(server)) &&
        checkpoint_peek(live_restart->image, "session", "own.lease_from_ms") > before_ms)
        sim_fail(server->sim, SIM_SAFETY, "server %u extends its lease by taking over",
                 (unsigned)server->id);
}

bool live_restart_commit(struct server *server, size_t first_action, bool is_awaited)
{
    struct sim *sim = server->sim;
    struct live_restart *live_restart = &node_kind_of(server)->live_restart;

    live_restart->writes = 0;
    if (live_restart->checkpoint == NULL || live_restart->catches_up)
        return true;
    if (live_restart->image == NULL)
        live_restart->image = map(live_restart->image_bytes);
    const bool dies = !sim->options.every_write && !sim->recovering &&
                      sim->now_us >= world_of(sim)->spared_until_us &&
                      rng_below(&sim->rng, is_awaited ? REQUESTS_OF_DEATH
                                                      : steps_of_death(node_kind_of(server))) == 0;
    live_restart->deadly_write = dies ? rng_skewed(&sim->rng, 1, WRITES_MAX) : 0;
    if (!commit(server)) {
        if (!mutants_answer_before_commit())
            node_kind_drop_actions(server, first_action);
        die(server, is_awaited);
        return false;
    }
    if (live_restart->inherited != NULL)
        check_lease(server);
    drop_image(live_restart, &live_restart->inherited);
    return true;
}

void live_restart_committed(struct server *server, bool is_awaited)
{
    if (node_kind_of(server)->live_restart.writes != 0 && branches_here(server))
        die(server, is_awaited);
}
