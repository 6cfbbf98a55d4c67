/*
 * Sends the requests of simulated programs (callers) to a node, and dispatches the replies. Each
 * caller has one descriptor and one request at a time, and knows only what its replies say. It
 * relies on a claim from the reply that grants it until it sends a request that ends it.
 */
#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "members.h"
#include "node_kind.h"

enum { USERS = 4 };

void callers_set_name(struct name *name, char letter, uint64_t number)
{
    int len = snprintf(name->text, sizeof(name->text), "%c%" PRIu64, letter, number);

    name->span = (struct span){name->text, (size_t)len};
}

void callers_file_name(struct name *name, const struct place *place)
{
    callers_set_name(name, (place->name & PLACE_OBSERVED) != 0 ? 'g' : 'f',
                     place->name & ~PLACE_OBSERVED);
}

uint64_t callers_draw(struct server *server, uint64_t count)
{
    return rng_below(&server->sim->rng, count);
}

struct process callers_process(const struct server *server, uint32_t pid)
{
    return (struct process){
        .pid = pid, .start = 1000 * callers_of(server)->lives[pid - 1] + pid, .comm = "caller"};
}

int callers_error(const struct node_reply *reply)
{
    if (reply->uncommitted)
        return -ETIMEDOUT; /* for the oracles, the release takes effect at an unknown time */
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

void callers_forget_inode(struct server *server, uint64_t inode)
{
    struct node_event event = {.type = NODE_EVENT_FORGET, .forget = {inode, 1}};

    node_kind_step(server, &event);
}

struct node_reply callers_ask_handle(struct server *server, enum node_op op, uint64_t inode,
                                     uint64_t handle, uint32_t pid)
{
    struct node_request request = {
        .op = op, .process = callers_process(server, pid), .inode = inode, .handle = handle};

    return node_kind_ask(server, &request);
}

/* Returns true if the process has a descriptor other than `but`, and so may hold another claim. */
static bool may_hold_more(const struct node_callers *callers, const struct process *process,
                          int but)
{
    for (int i = 0; i < CALLERS_FILES; i++) {
        const struct caller_file *file = &callers->files[i];
        if (file->used && i != but && file->pid == process->pid)
            return true;
    }
    return false;
}

/* Marks the requests that may overtake the queue. A process may do so if earlier waiters are
 * waiting for it. The simulator does not track who waits for whom, so it allows this for every
 * process with several descriptors. */
static void note_passers(struct node_callers *callers, uint32_t slot, const struct process *process)
{
    struct caller_request *ask = &callers->asks[slot];

    if (may_hold_more(callers, process, ask->file))
        ask->passes = true;
    for (uint32_t i = 1; i < CALLERS_SLOTS; i++)
        if (i != slot && callers->asks[i].used && callers->asks[i].file >= 0 &&
            callers->files[callers->asks[i].file].pid == process->pid)
            callers->asks[i].passes = true;
}

uint32_t callers_send(struct server *server, const struct caller_request *ask,
                      const struct node_request *from)
{
    struct sim *sim = server->sim;
    struct node_callers *callers = callers_of(server);
    struct world *world = world_of(sim);
    struct node_event event = {.type = NODE_EVENT_REQUEST, .request = *from};
    uint32_t slot = 1;

    event.request.account = from->process.pid % USERS; /* account 0 is root */
    event.is_followed = server->in_turn && rng_below(&sim->rng, 2) == 0;

    /* Now and then, clear the free slots as the daemon does in order to return their memory. */
    for (uint32_t i = 1; world->asked % 8 == 0 && i < CALLERS_SLOTS; i++)
        if (!callers->asks[i].used)
            node_clear_slot(node_kind_of(server)->node, i);
    while (slot < CALLERS_SLOTS && callers->asks[slot].used)
        slot++;
    if (slot == CALLERS_SLOTS)
        return 0;
    callers->asks[slot] = *ask;
    callers->asks[slot].used = true;
    callers->asks[slot].op = from->op;
    callers->asks[slot].order = ++world->asked;
    callers->asks[slot].token = world->token;
    callers->asks[slot].began_us = sim->now_us;
    callers->asks[slot].lapses = callers->lapses;
    callers->asks[slot].recovering = sim->recovering;
    if (ask->file >= 0)
        callers->files[ask->file].slot = slot;
    if (ask->acquires)
        note_passers(callers, slot, &from->process);
    event.request.slot = slot;
    if (event.request.mode == 0)
        event.request.mode = 0755;
    sim->stats->requests++;
    trace_say(sim, server, "a caller asks: operation %llu, slot %llu, file %llu", from->op, slot,
              (uint64_t)ask->file);
    if (ask->file >= 0 || ask->place.name != 0)
        trace_say(sim, server, "  on f%llu in d%llu, lock %llu", ask->place.name, ask->place.dir,
                  (uint64_t)ask->how + (ask->waits ? 10 : 0));
    kernel_begin_call(server, &event.request);
    node_kind_step(server, &event);
    return slot;
}

void callers_interrupt(struct server *server, uint32_t slot)
{
    struct node_event event = {.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = slot}};

    server->sim->stats->interrupts++;
    callers_of(server)->asks[slot].interrupted = true;
    node_kind_step(server, &event);
}

/* Processes */

bool callers_is_alive(const struct server *server, const struct process *process)
{
    if (server->sim->plan.profile == PROFILE_HOLDERS && process->pid > CALLERS_PIDS)
        return holders_is_alive(server->sim, process);
    if (server->sim->plan.workload == PROFILE_FENCES)
        return workers_is_alive(server, process);
    return process->pid >= 1 && process->pid <= CALLERS_PIDS &&
           callers_process(server, process->pid).start == process->start;
}

static void say_ended(struct server *server, const struct process *process)
{
    struct node_event event = {.type = NODE_EVENT_PROCESS_ENDED, .process_ended = *process};

    server->sim->stats->processes_ended++;
    node_kind_step(server, &event);
}

void callers_watch(struct server *server, const struct process *process)
{
    struct node_callers *callers = callers_of(server);

    if (!callers_is_alive(server, process)) {
        say_ended(server, process);
        return;
    }
    for (size_t i = 0; i < callers->watched_count; i++)
        if (callers->watched[i].pid == process->pid && callers->watched[i].start == process->start)
            return;
    assert(callers->watched_count < CALLERS_WATCHED);
    callers->watched[callers->watched_count++] = *process;
}

void callers_tell_of_dead(struct server *server)
{
    struct node_callers *callers = callers_of(server);

    for (size_t i = 0; i < callers->watched_count;) {
        const struct process process = callers->watched[i];
        if (callers_is_alive(server, &process)) {
            i++;
            continue;
        }
        callers->watched[i] = callers->watched[--callers->watched_count];
        say_ended(server, &process);
    }
}

/* Lets a process exit: interrupts its waiting requests, and closes its descriptors. */
static void die(struct server *server, uint32_t pid)
{
    struct node_callers *callers = callers_of(server);

    server->sim->stats->deaths++;
    for (int i = 0; i < CALLERS_FILES; i++) {
        struct caller_file *file = &callers->files[i];
        if (!file->used || file->pid != pid)
            continue;
        if (file->slot != 0) {
            struct caller_request *asked = &callers->asks[file->slot];
            if (!asked->acquires && asked->op != NODE_OP_CREATE)
                continue; /* this request does not block, and is answered soon */
            callers_interrupt(server, file->slot);
            if (asked->op == NODE_OP_CREATE)
                continue; /* there is nothing to close */
            asked->file = -1;
            file->slot = 0;
        }
        callers_close(server, file);
    }
    callers->lives[pid - 1]++;
    callers_tell_of_dead(server);
}

/* Start and end of the daemon */

void callers_ready(struct server *server)
{
    struct sim *sim = server->sim;
    struct world *world = world_of(sim);
    struct node_callers *callers = callers_of(server);

    trace_say(sim, server, "serves callers", 0, 0, 0);
    sim->stats->nodes_ready++;
    callers->ready = true;
    oracle_claims(server);
    if (callers_keeps_locks(sim) && world->names_from != 0)
        return;
    /* The claims of the previous daemon block their names and locks for a while, so move on to new
     * ones. */
    world->names_from++;
    if (rng_below(&sim->rng, 4) == 0)
        world->dirs[1 + rng_below(&sim->rng, WORLD_DIRS - 1)].usable = false;
}

void callers_daemon_gone(struct server *server)
{
    struct sim *sim = server->sim;
    struct node_callers *callers = callers_of(server);
    struct node_callers next;

    for (int i = 0; i < CALLERS_FILES; i++) {
        struct caller_file *file = &callers->files[i];
        struct linear *linear;
        if (!file->used)
            continue;
        linear = callers_linear(server, file->observed, file->observed_number);
        if (linear != NULL && file->claim >= 0 && file->slot != 0 &&
            callers->asks[file->slot].acquires)
            linear_unanswered(linear, file->claim);
        else if (linear != NULL && file->claim >= 0)
            linear_ends(linear, file->claim, false);
    }
    for (uint32_t slot = 1; slot < CALLERS_SLOTS; slot++)
        if (callers->asks[slot].used && callers->asks[slot].read >= 0)
            callers_cancel_read(server, &callers->asks[slot]);
    for (unsigned i = 0; i < WORLD_OBSERVED; i++)
        linear_node_gone(&world_of(sim)->observed[i].linear, server->id);
    if (sim->plan.profile == PROFILE_HOLDERS)
        callers_holders_daemon_gone(server);
    workers_daemon_gone(server);
    memset(&next, 0, sizeof(next));
    memcpy(next.lives, callers->lives, sizeof(next.lives));
    if (server->reboots) {
        for (unsigned i = 0; i < CALLERS_PIDS; i++)
            next.lives[i]++;
    } else {
        /* One process exits while the daemon is down. */
        next.lives[rng_below(&sim->rng, CALLERS_PIDS)]++;
    }
    *callers = next;
}

void callers_notice(struct server *server, const struct node_notice *notice)
{
    struct sim *sim = server->sim;
    const uint64_t calm_us = 1000 * (3 * (uint64_t)sim->plan.ttl_ms + 20 * sim->plan.election_ms);
    /* Removed members are exempt, because a removal that waits for claims may complete long after
     * the faults. */
    const bool calm = sim->plan.profile == PROFILE_CALM ||
                      (sim->plan.profile == PROFILE_STORM && !sim->options.live_restarts) ||
                      (sim->recovering && sim->now_us > sim->recovering_us + calm_us &&
                       !members_has_left(server));

    switch (notice->type) {
    case NODE_NOTICE_SESSION_LAPSED:
        sim->stats->sessions_lapsed++;
        callers_of(server)->lapses++;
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
    case NODE_NOTICE_RESTARTED:
        sim->stats->claims_lost_by_restart++;
        break;
    case NODE_NOTICE_FORCED:
        sim->stats->claims_forced++;
        break;
    default:
        break;
    }
}

/* Choosing the next action */

static void knock(struct server *server)
{
    const struct caller_request asked = {.file = -1, .job = -1, .claim = -1, .read = -1};
    const struct node_request request = {
        .op = NODE_OP_GETATTR, .process = callers_process(server, 1), .inode = NODE_ROOT_INODE};

    server->sim->stats->requests_not_ready += !callers_of(server)->ready;
    callers_send(server, &asked, &request);
}

void callers_act(struct server *server)
{
    struct node_callers *callers = callers_of(server);
    const uint64_t what = callers_draw(server, 100);
    const int at = (int)callers_draw(server, CALLERS_FILES);

    if (attack_silences(server))
        return;
    if (!callers->ready) {
        if (!callers_keeps_locks(server->sim) || what < 10)
            knock(server);
        return;
    }
    kernel_resume_calls(server);
    /* A far node mostly reads, because its own commands keep it from using its read lease. */
    if (network_is_far(server)
            ? callers_draw(server, 8) != 0
            : server->sim->plan.profile == PROFILE_READ_LEASES && callers_draw(server, 4) == 0) {
        callers_question(server);
        return;
    }
    if (server->sim->plan.workload == PROFILE_FILES) {
        callers_files_act(server);
        return;
    }
    if (server->sim->plan.profile == PROFILE_HOLDERS && callers->ordinary.top != 0) {
        callers_holders_act(server);
        return;
    }
    if (server->sim->plan.workload == PROFILE_ROOT) {
        callers_root_act(server);
        return;
    }
    if (server->sim->plan.workload == PROFILE_FENCES) {
        workers_act(server);
        return;
    }
    if (jobs_act(server))
        return;
    if (what < 35)
        callers_claim(server);
    else if (what < 78) {
        if (callers->files[at].used)
            callers_use(server, at);
    } else if (what < 86)
        callers_observe(server);
    else if (what == 86)
        callers_remove_dir(server);
    else if (what < 90)
        callers_make_dir(server);
    else if (what < 92)
        callers_change_setting(server);
    else if (what < 94)
        callers_read_control(server);
    else if (what < 97)
        oracle_present_old(server->sim);
    else if (what == 97)
        knock(server);
    else
        die(server, 2 + (uint32_t)callers_draw(server, CALLERS_PIDS - 1));
}

void callers_wind_down(struct server *server)
{
    struct node_callers *callers = callers_of(server);

    if (!callers->ready)
        return;
    kernel_resume_calls(server);
    for (int i = 0; i < CALLERS_FILES; i++) {
        struct caller_file *file = &callers->files[i];
        if (file->used && file->slot == 0)
            callers_close(server, file);
    }
    for (uint32_t pid = 2; pid <= CALLERS_PIDS; pid++)
        if (!kernel_is_in_call(server, pid))
            callers->lives[pid - 1]++;
    callers_tell_of_dead(server);
    if (server->sim->plan.profile == PROFILE_HOLDERS)
        callers_holders_wind_down(server);
    else if (server->sim->plan.workload == PROFILE_FENCES)
        workers_act(server);
    else if (server->sim->plan.workload == PROFILE_ROOT)
        callers_root_wind_down(server);
    else
        callers_files_wind_down(server);
}

bool callers_is_busy(const struct server *server, char *ret_why, size_t why_size)
{
    const struct node_callers *callers = callers_of(server);

    for (uint32_t slot = 1; slot < CALLERS_SLOTS; slot++) {
        const struct caller_request *ask = &callers->asks[slot];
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

/* Handling replies */

static void count_answer(struct server *server, const struct caller_request *asked, int error)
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

static void tell_caller(struct server *server, const struct node_reply *reply)
{
    struct sim *sim = server->sim;
    struct node_callers *callers = callers_of(server);
    const struct caller_request asked = callers->asks[reply->slot];
    const int error = callers_error(reply);

    trace_say(sim, server, "  . answers slot %llu: type %llu, error %llu", reply->slot, reply->type,
              (uint64_t)-error);
    if (!asked.used)
        sim_fail(sim, SIM_SAFETY, "server %" PRIu64 " answers slot %" PRIu32 ", where nobody asks",
                 server->id, reply->slot);
    callers->asks[reply->slot].used = false;
    count_answer(server, &asked, error);
    oracle_try_answered(server, &asked.attempt, error);
    if (asked.question.inode != 0) {
        callers_question_answered(server, &asked, reply);
        return;
    }
    if (asked.worker != 0) {
        workers_reply(server, asked.worker, asked.op, reply);
        return;
    }
    if (asked.script != 0) {
        callers_holders_reply(server, asked.script, asked.op, reply);
        return;
    }
    if (asked.program != 0 && sim->plan.workload == PROFILE_ROOT) {
        callers_root_reply(server, asked.program, asked.op, reply);
        return;
    }
    if (asked.program != 0) {
        callers_files_reply(server, asked.program, asked.op, reply);
        return;
    }
    if (asked.op == NODE_OP_UNLINK)
        callers->unlinking = false;
    if (asked.job >= 0)
        callers_job_reply(server, &asked, reply);
    else if (asked.read >= 0)
        callers_observe_reply(server, &asked, reply);
    else if (asked.file >= 0)
        callers_file_reply(server, &asked, reply);
    else if (asked.op == NODE_OP_MKDIR || asked.op == NODE_OP_RMDIR || asked.op == NODE_OP_LOOKUP)
        callers_dir_reply(server, &asked, reply);
    else
        callers_give_back(server, &asked, reply);
}

void callers_reply(struct server *server, const struct node_reply *reply)
{
    struct node_reply told = *reply;

    if (!callers_of(server)->asks[reply->slot].used || !kernel_continues_call(server, &told))
        tell_caller(server, &told);
}

void callers_lost(struct server *server, uint64_t handle)
{
    struct node_callers *callers = callers_of(server);

    for (uint32_t slot = 1; slot < CALLERS_SLOTS; slot++)
        if (callers->asks[slot].closed_handle == handle)
            callers->asks[slot].closes = 0; /* a close does not wait for the end of a lost claim */
    for (int i = 0; i < CALLERS_FILES; i++) {
        struct caller_file *file = &callers->files[i];
        if (file->used && file->handle == handle) {
            file->woken = true;
            callers_file_lost(server, file);
        }
    }
}
