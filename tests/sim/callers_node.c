/*
 * Callers that sit on a node, whichever it is. Each works on one descriptor with one request at a
 * time, and knows only what it was told. To rely on a claim is to have been told of it, and to have
 * asked for nothing since that ends it.
 */
#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "members.h"
#include "node_kind.h"

enum { USERS = 4 };

void desk_set_name(struct name *name, char letter, uint64_t number)
{
    int len = snprintf(name->text, sizeof(name->text), "%c%" PRIu64, letter, number);

    name->span = (struct span){name->text, (size_t)len};
}

void desk_file_name(struct name *name, const struct place *place)
{
    desk_set_name(name, (place->name & PLACE_LOOKED) != 0 ? 'g' : 'f', place->name & ~PLACE_LOOKED);
}

uint64_t desk_draw(struct server *server, uint64_t count)
{
    return rng_below(&server->sim->rng, count);
}

struct process desk_process(const struct server *server, uint32_t pid)
{
    return (struct process){
        .pid = pid, .start = 1000 * desk_of(server)->lives[pid - 1] + pid, .comm = "caller"};
}

int desk_error(const struct node_reply *reply)
{
    if (reply->uncommitted)
        return -ETIMEDOUT; /* for the oracles, the release takes effect at an unknown time */
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

void desk_forget_inode(struct server *server, uint64_t inode)
{
    struct node_event event = {.type = NODE_EVENT_FORGET, .forget = {inode, 1}};

    node_kind_step(server, &event);
}

struct node_reply desk_ask_handle(struct server *server, enum node_op op, uint64_t inode,
                                  uint64_t handle, uint32_t pid)
{
    struct node_request request = {
        .op = op, .process = desk_process(server, pid), .inode = inode, .handle = handle};

    return node_kind_ask(server, &request);
}

/* Whether a process may hold something else than what it asks for through a file. */
static bool may_hold_more(const struct desk *desk, const struct process *process, int but)
{
    for (int i = 0; i < DESK_FILES; i++) {
        const struct desk_file *file = &desk->files[i];
        if (file->used && i != but && file->pid == process->pid)
            return true;
    }
    return false;
}

/* Who is waited for by those before him does not wait for his turn. Nobody here knows who waits for
 * whom, but it takes a process that has more than one thing. */
static void note_passers(struct desk *desk, uint32_t slot, const struct process *process)
{
    struct desk_ask *ask = &desk->asks[slot];

    if (may_hold_more(desk, process, ask->file))
        ask->passes = true;
    for (uint32_t i = 1; i < DESK_SLOTS; i++)
        if (i != slot && desk->asks[i].used && desk->asks[i].file >= 0 &&
            desk->files[desk->asks[i].file].pid == process->pid)
            desk->asks[i].passes = true;
}

uint32_t desk_send(struct server *server, const struct desk_ask *ask,
                   const struct node_request *from)
{
    struct sim *sim = server->sim;
    struct desk *desk = desk_of(server);
    struct world *world = world_of(sim);
    struct node_event event = {.type = NODE_EVENT_REQUEST, .request = *from};
    uint32_t slot = 1;

    event.request.account = from->process.pid % USERS; /* 0 is root */
    event.is_followed = server->in_turn && rng_below(&sim->rng, 2) == 0;

    while (slot < DESK_SLOTS && desk->asks[slot].used)
        slot++;
    if (slot == DESK_SLOTS)
        return 0;
    desk->asks[slot] = *ask;
    desk->asks[slot].used = true;
    desk->asks[slot].op = from->op;
    desk->asks[slot].order = ++world->asked;
    desk->asks[slot].token = world->token;
    desk->asks[slot].began_us = sim->now_us;
    desk->asks[slot].lapses = desk->lapses;
    desk->asks[slot].recovering = sim->recovering;
    if (ask->file >= 0)
        desk->files[ask->file].slot = slot;
    if (ask->acquires)
        note_passers(desk, slot, &from->process);
    event.request.slot = slot;
    if (event.request.mode == 0)
        event.request.mode = 0755;
    sim->stats->requests++;
    trace_say(sim, server, "a caller asks: operation %llu, slot %llu, file %llu", from->op, slot,
              (uint64_t)ask->file);
    if (ask->file >= 0 || ask->place.name != 0)
        trace_say(sim, server, "  on f%llu in d%llu, lock %llu", ask->place.name, ask->place.dir,
                  (uint64_t)ask->how + (ask->waits ? 10 : 0));
    node_kind_step(server, &event);
    return slot;
}

void desk_interrupt(struct server *server, uint32_t slot)
{
    struct node_event event = {.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = slot}};

    server->sim->stats->interrupts++;
    desk_of(server)->asks[slot].interrupted = true;
    node_kind_step(server, &event);
}

/* Processes */

bool desk_is_alive(const struct server *server, const struct process *process)
{
    return process->pid >= 1 && process->pid <= DESK_PIDS &&
           desk_process(server, process->pid).start == process->start;
}

static void say_ended(struct server *server, const struct process *process)
{
    struct node_event event = {.type = NODE_EVENT_PROCESS_ENDED, .process_ended = *process};

    server->sim->stats->processes_ended++;
    node_kind_step(server, &event);
}

void desk_watch(struct server *server, const struct process *process)
{
    struct desk *desk = desk_of(server);

    if (!desk_is_alive(server, process)) {
        say_ended(server, process);
        return;
    }
    for (size_t i = 0; i < desk->watched_count; i++)
        if (desk->watched[i].pid == process->pid && desk->watched[i].start == process->start)
            return;
    assert(desk->watched_count < DESK_WATCHED);
    desk->watched[desk->watched_count++] = *process;
}

static void tell_of_dead(struct server *server)
{
    struct desk *desk = desk_of(server);

    for (size_t i = 0; i < desk->watched_count;) {
        const struct process process = desk->watched[i];
        if (desk_is_alive(server, &process)) {
            i++;
            continue;
        }
        desk->watched[i] = desk->watched[--desk->watched_count];
        say_ended(server, &process);
    }
}

/* A process ends: what it waits for is given up, and all that it has open is closed. */
static void die(struct server *server, uint32_t pid)
{
    struct desk *desk = desk_of(server);

    server->sim->stats->deaths++;
    for (int i = 0; i < DESK_FILES; i++) {
        struct desk_file *file = &desk->files[i];
        if (!file->used || file->pid != pid)
            continue;
        if (file->slot != 0) {
            struct desk_ask *asked = &desk->asks[file->slot];
            if (!asked->acquires && asked->op != NODE_OP_CREATE)
                continue; /* is answered soon */
            desk_interrupt(server, file->slot);
            if (asked->op == NODE_OP_CREATE)
                continue; /* there is nothing to close */
            asked->file = -1;
            file->slot = 0;
        }
        desk_close(server, file);
    }
    desk->lives[pid - 1]++;
    tell_of_dead(server);
}

/* The daemon */

void desk_ready(struct server *server)
{
    struct sim *sim = server->sim;
    struct world *world = world_of(sim);
    struct desk *desk = desk_of(server);
    struct process process;
    uint32_t cursor = 0;

    trace_say(sim, server, "serves callers", 0, 0, 0);
    sim->stats->desks_opened++;
    desk->ready = true;
    oracle_claims(server);
    while (node_next_lost_process(node_of(server), &cursor, &process))
        if (!desk_is_alive(server, &process))
            say_ended(server, &process);
    if (desk_keeps_locks(sim) && world->names_from != 0)
        return;
    /* What others left behind blocks the names that they used, and locks; for some time. */
    world->names_from++;
    if (rng_below(&sim->rng, 4) == 0)
        world->dirs[1 + rng_below(&sim->rng, WORLD_DIRS - 1)].usable = false;
}

void desk_daemon_gone(struct server *server)
{
    struct sim *sim = server->sim;
    struct desk *desk = desk_of(server);
    struct desk next;

    for (int i = 0; i < DESK_FILES; i++) {
        struct desk_file *file = &desk->files[i];
        struct linear *linear;
        if (!file->used)
            continue;
        linear = desk_linear(server, file->looked, file->looked_number);
        if (linear != NULL && file->claim >= 0 && file->slot != 0 &&
            desk->asks[file->slot].acquires)
            linear_unanswered(linear, file->claim);
        else if (linear != NULL && file->claim >= 0)
            linear_ends(linear, file->claim, false);
    }
    for (uint32_t slot = 1; slot < DESK_SLOTS; slot++)
        if (desk->asks[slot].used && desk->asks[slot].look >= 0)
            desk_did_not_see(server, &desk->asks[slot]);
    for (unsigned i = 0; i < WORLD_LOOKS; i++)
        linear_node_gone(&world_of(sim)->looked[i].linear, server->id);
    memset(&next, 0, sizeof(next));
    memcpy(next.lives, desk->lives, sizeof(next.lives));
    if (server->reboots) {
        for (unsigned i = 0; i < DESK_PIDS; i++)
            next.lives[i]++;
    } else {
        next.lives[rng_below(&sim->rng, DESK_PIDS)]++; /* somebody goes meanwhile */
    }
    *desk = next;
}

void desk_notice(struct server *server, const struct node_notice *notice)
{
    struct sim *sim = server->sim;
    const uint64_t calm_us = 1000 * (3 * (uint64_t)sim->plan.ttl_ms + 20 * sim->plan.election_ms);
    /* A removal that waits for claims may end long after the faults. */
    const bool calm = sim->plan.profile == PROFILE_CALM ||
                      (sim->plan.profile == PROFILE_STORM && !sim->options.takeovers) ||
                      (sim->recovering && sim->now_us > sim->recovering_us + calm_us &&
                       !members_has_left(server));

    switch (notice->type) {
    case NODE_NOTICE_SESSION_LAPSED:
        sim->stats->sessions_lapsed++;
        desk_of(server)->lapses++;
        trace_say(sim, server, "its session lapses", 0, 0, 0);
        if (calm)
            sim_fail(sim, SIM_LIVENESS,
                     "server %" PRIu64 " loses its session, and nothing is wrong", server->id);
        break;
    case NODE_NOTICE_LEASE_RAN_OUT:
        sim->stats->leases_ran_out++;
        if (calm)
            sim_fail(sim, SIM_LIVENESS,
                     "claim %" PRIu64 " of server %" PRIu64 " runs out, and nothing is wrong",
                     notice->token, server->id);
        break;
    case NODE_NOTICE_LOST_BY_RESTART:
        sim->stats->claims_lost_by_restart++;
        break;
    case NODE_NOTICE_FORCED:
        sim->stats->claims_forced++;
        break;
    default:
        break;
    }
}

/* What they do */

static void knock(struct server *server)
{
    const struct desk_ask asked = {.file = -1, .job = -1, .claim = -1, .look = -1};
    const struct node_request request = {
        .op = NODE_OP_GETATTR, .process = desk_process(server, 1), .inode = NODE_ROOT_INODE};

    server->sim->stats->requests_not_ready += !desk_of(server)->ready;
    desk_send(server, &asked, &request);
}

void desk_act(struct server *server)
{
    struct desk *desk = desk_of(server);
    const uint64_t what = desk_draw(server, 100);
    const int at = (int)desk_draw(server, DESK_FILES);

    if (siege_silences(server))
        return;
    if (!desk->ready) {
        if (!desk_keeps_locks(server->sim) || what < 10)
            knock(server);
        return;
    }
    if (server->sim->plan.profile == PROFILE_LOANS && desk_draw(server, 4) == 0) {
        desk_question(server);
        return;
    }
    if (server->sim->plan.workload == PROFILE_FILES) {
        desk_files_act(server);
        return;
    }
    if (server->sim->plan.workload == PROFILE_ROOT) {
        desk_root_act(server);
        return;
    }
    if (what < 35)
        desk_claim(server);
    else if (what < 78) {
        if (desk->files[at].used)
            desk_use(server, at);
    } else if (what < 86)
        desk_look(server);
    else if (what == 86)
        desk_remove_dir(server);
    else if (what < 90)
        desk_make_dir(server);
    else if (what < 92)
        desk_change_setting(server);
    else if (what < 94)
        desk_read_control(server);
    else if (what < 97)
        oracle_present_old(server->sim);
    else if (what == 97)
        knock(server);
    else
        die(server, 2 + (uint32_t)desk_draw(server, DESK_PIDS - 1));
}

void desk_wind_down(struct server *server)
{
    struct desk *desk = desk_of(server);

    if (!desk->ready)
        return;
    for (int i = 0; i < DESK_FILES; i++) {
        struct desk_file *file = &desk->files[i];
        if (file->used && file->slot == 0)
            desk_close(server, file);
    }
    for (uint32_t pid = 2; pid <= DESK_PIDS; pid++)
        desk->lives[pid - 1]++;
    tell_of_dead(server);
    if (server->sim->plan.workload == PROFILE_ROOT)
        desk_root_wind_down(server);
    else
        desk_files_wind_down(server);
}

bool desk_is_busy(const struct server *server, char *ret_why, size_t why_size)
{
    const struct desk *desk = desk_of(server);

    for (uint32_t slot = 1; slot < DESK_SLOTS; slot++) {
        const struct desk_ask *ask = &desk->asks[slot];
        if (!ask->used)
            continue;
        snprintf(ret_why, why_size,
                 "server %" PRIu64 " does not answer slot %" PRIu32 ", operation %d on f%" PRIu64
                 " in d%" PRIu64 ", asked %" PRIu64 " ms ago",
                 server->id, slot, (int)ask->op, ask->place.name, ask->place.dir,
                 (server->sim->now_us - ask->began_us) / 1000);
        return true;
    }
    return false;
}

/* Answers */

static void count_answer(struct server *server, const struct desk_ask *asked, int error)
{
    struct sim_stats *stats = server->sim->stats;

    if (error == 0) {
        stats->requests_done++;
        if (asked->acquires || asked->op == NODE_OP_UNLINK || asked->op == NODE_OP_MKDIR)
            server->sim->oracles.done_count++;
        return;
    }
    stats->requests_refused++;
    if (error == -ETIMEDOUT)
        stats->requests_timed_out++;
    if (asked->waits && error == -ETIMEDOUT)
        sim_fail(server->sim, SIM_SAFETY, "server %" PRIu64 ": a wait times out", server->id);
}

void desk_reply(struct server *server, const struct node_reply *reply)
{
    struct sim *sim = server->sim;
    struct desk *desk = desk_of(server);
    const struct desk_ask asked = desk->asks[reply->slot];
    const int error = desk_error(reply);

    trace_say(sim, server, "  . answers slot %llu: type %llu, error %llu", reply->slot, reply->type,
              (uint64_t)-error);
    if (!asked.used)
        sim_fail(sim, SIM_SAFETY, "server %" PRIu64 " answers slot %" PRIu32 ", where nobody asks",
                 server->id, reply->slot);
    desk->asks[reply->slot].used = false;
    count_answer(server, &asked, error);
    if (asked.question.inode != 0) {
        desk_question_answered(server, &asked, reply);
        return;
    }
    if (asked.program != 0 && sim->plan.workload == PROFILE_ROOT) {
        desk_root_told(server, asked.program, asked.op, reply);
        return;
    }
    if (asked.program != 0) {
        desk_files_told(server, asked.program, asked.op, reply);
        return;
    }
    if (asked.op == NODE_OP_UNLINK)
        desk->unlinking = false;
    if (asked.job >= 0)
        desk_job_told(server, &asked, reply);
    else if (asked.look >= 0)
        desk_looked(server, &asked, reply);
    else if (asked.file >= 0)
        desk_file_told(server, &asked, reply);
    else if (asked.op == NODE_OP_MKDIR || asked.op == NODE_OP_RMDIR || asked.op == NODE_OP_LOOKUP)
        desk_dir_told(server, &asked, reply);
    else
        desk_give_back(server, &asked, reply);
}

void desk_lost(struct server *server, uint64_t handle)
{
    struct desk *desk = desk_of(server);

    for (uint32_t slot = 1; slot < DESK_SLOTS; slot++)
        if (desk->asks[slot].closed_handle == handle)
            desk->asks[slot].closes = 0; /* a close does not wait for the end of a lost claim */
    for (int i = 0; i < DESK_FILES; i++) {
        struct desk_file *file = &desk->files[i];
        if (file->used && file->handle == handle) {
            file->woken = true;
            desk_file_lost(server, file);
        }
    }
}
