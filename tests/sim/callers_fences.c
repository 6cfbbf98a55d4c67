/*
 * The callers and faults of the profile `fences`. A "worker" is a simulated program that takes a
 * lock and works under it until it releases the lock, or until the fencer pauses or kills it.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "fs/lockfs.h"
#include "fs/node/local_state/tree.h"
#include "pid_files.h"
#include "server_node.h"

/* The files that workers lock. The first is in a lock directory, and the others are in the root. */
enum { FILE_IN_LOCK, FIRST_LOCKFILE = 4, FILES = 6 };
enum { FIRST_PID = 100, PID_STEP = 4 }; /* these PIDs are charged to root's quota */

bool worker_lives(const struct worker *worker)
{
    return worker->state == WORKER_RUNS || worker->state == WORKER_PAUSED;
}

bool worker_relies(const struct worker *worker)
{
    return (worker->modes[0] | worker->modes[1] | worker->modes[2]) != 0;
}

bool worker_has_handle(const struct worker *worker, uint64_t handle)
{
    return worker->handles[0] == handle || worker->handles[1] == handle;
}

bool workers_is_alive(const struct server *server, const struct process *process)
{
    for (unsigned i = 0; i < WORKERS; i++)
        if (fencer_of(server)->workers[i].process.pid == process->pid)
            return true;
    return false;
}

static struct span name_of(const struct worker *worker)
{
    static const struct span names[FILES] = {{"w0", 2}, {"w1", 2},      {"w2", 2},
                                             {"w3", 2}, {"w4.lock", 7}, {"w5.lock", 7}};

    return names[worker->file];
}

uint64_t worker_look_up(const struct lock_table *table, const struct worker *worker)
{
    if (worker->script != 0)
        return pid_files_look_up(table, worker->file);
    return lock_table_look_up(table, LOCK_TABLE_ROOT, name_of(worker));
}

/* Requests */

void workers_hide_result(struct server *server)
{
    struct sim *sim = server->sim;

    callers_lag(server);
    if (!sim->recovering && callers_draw(server, 2) == 0)
        schedule_add(sim, sim->now_us + 250 * sim->plan.election_ms,
                     (struct event){.type = EVENT_STRIKE,
                                    .slot = server->slot,
                                    .boot = server->boot,
                                    .strike = STRIKE_SILENCE});
}

static void send(struct server *server, struct worker *worker, struct node_request request)
{
    const struct caller_request asked = {.file = -1,
                                         .job = -1,
                                         .claim = -1,
                                         .read = -1,
                                         .worker =
                                             1 + (unsigned)(worker - fencer_of(server)->workers)};

    request.process = worker->process;
    request.thread = worker->process.pid;
    const struct node_needs needs = node_needs_of(node_of(server), &request);
    const struct relative self = {.process = worker->process, .parent = 1};
    struct lineage lineage = {
        .ancestors = {self}, .count = 1, .number = needs.number, .may_signal = true};
    lineage.is_spared = worker->reach == REACH_HIDDEN;
    if (needs.number == worker->process.pid)
        lineage.named = self;
    request.lineage = needs.lineage ? &lineage : NULL;
    request.ancestors = &worker->process;
    request.ancestors_count = needs.ancestors;
    trace_say(server->sim, server, "worker %llu asks: operation %llu, handle %llx",
              worker->process.pid, request.op, request.handle);
    if (request.op == NODE_OP_SETLK && !server->sim->plan.has_only_outages &&
        callers_draw(server, 40) == 0)
        workers_hide_result(server);
    worker->slot = NODE_NO_SLOT; /* the oracles see the step before the slot is known */
    worker->slot = callers_send(server, &asked, &request);
}

static struct node_request on_handle(const struct worker *worker, enum node_op op, unsigned at)
{
    return (struct node_request){.op = op,
                                 .process = worker->process,
                                 .inode = worker->inode,
                                 .handle = worker->handles[at]};
}

static void send_by_name(struct server *server, struct worker *worker, struct node_request request)
{

    request.inode = worker->file == FILE_IN_LOCK ? fencer_of(server)->lock_inode : NODE_ROOT_INODE;
    request.name = name_of(worker);
    if (request.inode == 0) {
        request.op = callers_draw(server, 2) ? NODE_OP_LOOKUP : NODE_OP_MKDIR;
        request.inode = NODE_ROOT_INODE;
    }
    send(server, worker, request);
}

static void open_file(struct server *server, struct worker *worker)
{
    const bool exclusive = worker->manner == WORKS_BY_EXCL || worker->manner == WORKS_BY_LOCKFILE;

    send_by_name(server, worker,
                 (struct node_request){.op = NODE_OP_CREATE,
                                       .mode = 0644,
                                       .open = {.exclusive = exclusive, .write = true}});
}

static void write_pid(struct server *server, struct worker *worker)
{
    struct node_request request = on_handle(worker, NODE_OP_WRITE, 0);
    char text[16];

    request.write.data =
        (struct span){text, (size_t)snprintf(text, sizeof(text), "%u\n", worker->process.pid)};
    send(server, worker, request);
}

/* Lockfiles are broken through the root's file `holders`. */
static void open_holders(struct server *server, struct worker *worker)
{
    worker->inode = tree_number(tree_slot(NODE_ROOT_INODE), CONTROL_HOLDERS);
    send(server, worker, on_handle(worker, NODE_OP_OPEN, 0));
}

/* Breaks the lock on the worker's file. While a machine is cut off, lockfiles are rarely broken, so
 * that they get a chance to expire. */
static void break_lock(struct server *server, struct worker *worker)
{
    struct node_request request = on_handle(worker, NODE_OP_IOC_FORCE, 0);

    if (worker->file >= FIRST_LOCKFILE) {
        const uint64_t inode = worker_look_up(node_table(node_of(server)), worker);
        if (inode == 0 ||
            (server->sim->now_us < server->sim->absent_until_us && callers_draw(server, 1000) != 0))
            return;
        request.force.token = NODE_LOCKFILE | inode;
        oracle_may_kill_pid_owner(server->sim, inode);
    }
    send(server, worker, request);
}

/* Sends a flock or fcntl request. Until the reply, the worker relies at most on the weaker of its
 * current and its requested mode. */
static void lock(struct server *server, struct worker *worker, enum node_flock how, bool is_whole)
{
    const bool by_fcntl = worker->manner == WORKS_BY_FCNTL;
    const bool waits = how != NODE_FLOCK_UNLOCK && callers_draw(server, 2) == 0;
    struct node_request request = on_handle(worker, by_fcntl ? NODE_OP_SETLK : NODE_OP_FLOCK,
                                            worker->handles[1] != 0 && callers_draw(server, 2));

    worker->wanted = how;
    worker->first = is_whole ? 0 : (unsigned)callers_draw(server, WORKER_PARTS);
    worker->last = WORKER_PARTS - 1 -
                   (is_whole ? 0 : (unsigned)callers_draw(server, WORKER_PARTS - worker->first));
    for (unsigned part = worker->first; part <= worker->last; part++)
        if (how == NODE_FLOCK_UNLOCK || (!by_fcntl && how > worker->modes[part]))
            worker->modes[part] = 0;
        else if (how < worker->modes[part])
            worker->modes[part] = how;
    if (by_fcntl) {
        request.fcntl.how = how;
        request.fcntl.wait = waits;
        request.fcntl.owner = worker->process.pid;
        request.fcntl.start = worker->first;
        request.fcntl.end = worker->last == WORKER_PARTS - 1 ? UINT64_MAX : worker->last;
    } else {
        request.flock.how = how;
        request.flock.wait = waits;
    }
    trace_say(server->sim, server, "worker %llu wants %llu of the parts %02llu",
              worker->process.pid, how + (waits ? 10 : 0), 10 * worker->first + worker->last);
    send(server, worker, request);
}

static void lock_somehow(struct server *server, struct worker *worker)
{
    lock(server, worker, callers_draw(server, 2) ? NODE_FLOCK_SHARED : NODE_FLOCK_EXCLUSIVE,
         worker->manner != WORKS_BY_FCNTL || callers_draw(server, 3) == 0);
}

/* May set a TTL and a signal on loss for the worker's handle. Returns false if the node refuses the
 * signal. */
static bool choose_options(struct server *server, const struct worker *worker)
{
    const struct plan *plan = &server->sim->plan;
    const uint32_t ttl_ms =
        10 * plan->election_ms + (uint32_t)callers_draw(server, 2 * plan->ttl_ms);
    struct node_request request = on_handle(worker, NODE_OP_IOC_TTL, 0);

    request.structure = (struct span){(const char *)&ttl_ms, sizeof(ttl_ms)};
    if (callers_draw(server, 3) == 0)
        node_kind_ask(server, &request);
    if (worker->manner != WORKS_GUARDED && worker->reach != REACH_EXEMPT)
        return true;
    request = on_handle(worker, NODE_OP_IOC_ON_LOSS, 0);
    request.signal.number = SIGTERM | (worker->reach == REACH_EXEMPT ? 0 : LOCKFS_ON_LOSS_PAUSE);
    return node_kind_ask(server, &request).type != NODE_REPLY_ERROR;
}

/* Returns true if the node can answer a query for the worker's lease at once, which requires that
 * no unlock is in flight. */
static bool can_ask_lease(const struct worker *worker)
{
    return worker_lives(worker) && worker->step == WORKER_HOLDS &&
           worker->manner != WORKS_BY_LOCKFILE && worker->handles[1] == 0 && worker->slot == 0 &&
           !worker->is_ahead && worker_relies(worker);
}

/* Asks the node how long the lease is guaranteed to last. This also happens while the worker is
 * paused, since the query may come from a process that the fencer does not stop. */
static void ask_lease(struct server *server, struct worker *worker)
{
    struct sim *sim = server->sim;
    struct node_request request = on_handle(worker, NODE_OP_IOC_LEASE, 0);
    const struct node_reply reply = node_kind_ask(server, &request);

    trace_say(sim, server, "worker %llu is promised %llu ms, error %llu", worker->process.pid,
              reply.number, (uint64_t)-callers_error(&reply));
    if (reply.type != NODE_REPLY_NUMBER)
        return;
    sim->stats->leases_promised++;
    if (reply.number > 1) /* the node's clock is rounded down */
        worker->promised_us = sim->now_us + (reply.number - 1) * 1000000000 / sim->plan.rate_max;
    oracle_works_alone(server, worker);
}

/* The life of a worker */

static void begin_step(struct server *server, struct worker *worker, enum worker_step step)
{
    const uint64_t ttl_us = 1000 * (uint64_t)server->sim->plan.ttl_ms;

    worker->step = step;
    worker->until_us = server->sim->now_us +
                       callers_draw(server, callers_draw(server, 3) ? ttl_us / 4 : 4 * ttl_us);
}

static void begin(struct server *server, struct worker *worker)
{
    static const enum worker_manner manners[] = {WORKS_BY_FLOCK, WORKS_BY_FCNTL, WORKS_BY_FCNTL,
                                                 WORKS_GUARDED};
    const struct worker *parent = &fencer_of(server)->workers[callers_draw(server, WORKERS)];
    const uint32_t pid = FIRST_PID + PID_STEP * (uint32_t)++world_of(server->sim)->markers;
    const uint64_t reach = callers_draw(server, 12);

    *worker = (struct worker){.state = WORKER_RUNS, .process = {pid, pid, "worker"}};
    worker->file = (unsigned)callers_draw(server, FILES);
    worker->manner = manners[callers_draw(server, sizeof(manners) / sizeof(*manners))];
    worker->reach = reach <= REACH_EXEMPT ? (enum worker_reach)reach : REACH_TRACEABLE;
    if (worker->file == FILE_IN_LOCK && worker->reach != REACH_EXEMPT && callers_draw(server, 2))
        worker->manner = WORKS_BY_EXCL;
    if (worker->file >= FIRST_LOCKFILE) {
        worker->manner = WORKS_BY_LOCKFILE;
        if (reach >= 9)
            worker->reach = reach == 9 ? REACH_HIDDEN : REACH_EXEMPT;
    }
    if (callers_draw(server, 16) == 0)
        worker->manner = WORKS_AS_BREAKER;
    worker->wanted = NODE_FLOCK_EXCLUSIVE;
    worker->last = WORKER_PARTS - 1;
    begin_step(server, worker, WORKER_OPENS);
    if (parent->state == WORKER_RUNS && parent->step == WORKER_HOLDS &&
        parent->manner == WORKS_BY_FCNTL && worker->manner == WORKS_BY_FCNTL &&
        parent->reach == REACH_TRACEABLE && worker->reach == REACH_TRACEABLE) {
        worker->file = parent->file;
        worker->inode = parent->inode;
        worker->handles[0] = parent->handles[0];
        worker->may_be_killed = parent->may_be_killed;
        worker->step = WORKER_LOCKS;
    }
    trace_say(server->sim, server, "worker %llu begins on w%llu, manner and reach %02llu", pid,
              worker->file, 10 * worker->manner + worker->reach);
}

bool workers_have_open(const struct server *server, uint64_t handle)
{
    for (unsigned i = 0; i < WORKERS; i++)
        if (worker_has_handle(&fencer_of(server)->workers[i], handle))
            return true;
    return false;
}

static void close_files(struct server *server, struct worker *worker)
{
    trace_say(server->sim, server, "worker %llu closes its files", worker->process.pid, 0, 0);
    for (unsigned at = 0; at < WORKER_HANDLES && worker->handles[at] != 0; at++) {
        struct node_request release = on_handle(worker, NODE_OP_RELEASE, at);
        struct node_event flush = {.type = NODE_EVENT_REQUEST,
                                   .request = on_handle(worker, NODE_OP_FLUSH, at)};
        flush.request.slot = NODE_NO_SLOT;
        flush.request.fcntl.owner = worker->process.pid;
        node_kind_step(server, &flush);
        worker->handles[at] = 0;
        if (workers_have_open(server, release.handle))
            continue;
        node_kind_ask(server, &release);
        if (worker->file == FILE_IN_LOCK)
            callers_forget_inode(server, release.inode);
    }
}

static void give_back(struct server *server, struct worker *worker)
{
    memset(worker->modes, 0, sizeof(worker->modes));
    if (worker->manner != WORKS_BY_LOCKFILE && callers_draw(server, 2) == 0)
        close_files(server, worker);
    else if (worker->manner == WORKS_BY_EXCL || worker->manner == WORKS_BY_LOCKFILE)
        send_by_name(server, worker, (struct node_request){.op = NODE_OP_UNLINK});
    else
        lock(server, worker, NODE_FLOCK_UNLOCK, true);
    begin_step(server, worker, WORKER_LINGERS);
}

static void take_locks_for_stop(struct server *server)
{
    trace_say(server->sim, server, "waits for its workers no more", 0, 0, 0);
    oracle_may_kill(server, 0);
    node_kind_step(server, &(struct node_event){.type = NODE_EVENT_DRAIN});
}

/* Changes the mode of a worker's lock. Sometimes the request races with a shutdown of the node, or
 * with an expiry that the node only learns of from a snapshot. */
static void convert(struct server *server, struct worker *worker)
{
    struct sim *sim = server->sim;
    const uint64_t what = callers_draw(server, 40);

    lock_somehow(server, worker);
    if (sim->recovering || sim->plan.has_only_outages)
        return;
    if (what == 0 && node_kind_of(server)->stop_us == 0) {
        node_kind_step(server, &(struct node_event){.type = NODE_EVENT_DRAIN});
        node_kind_of(server)->stop_us = sim->now_us;
        take_locks_for_stop(server);
    } else if (what < 4 && sim->now_us > world_of(sim)->lag_until_us) {
        world_of(sim)->lag_until_us = sim->now_us + 2000 * (uint64_t)sim->plan.ttl_ms;
        adversary_isolate(server, world_of(sim)->lag_until_us);
    }
}

static void hold(struct server *server, struct worker *worker)
{
    const uint64_t what = callers_draw(server, 24);

    if (worker->manner == WORKS_BY_FCNTL && what < 2)
        lock(server, worker, NODE_FLOCK_UNLOCK, false);
    else if (worker->manner == WORKS_BY_FCNTL ? what < 7
                                              : worker->manner == WORKS_BY_FLOCK && !what)
        convert(server, worker);
    else if (worker->manner == WORKS_BY_FCNTL && what == 7 && worker->reach == REACH_TRACEABLE &&
             worker->handles[1] == 0)
        open_file(server, worker);
}

static void go_on(struct server *server, struct worker *worker, bool is_over)
{
    if (worker->manner == WORKS_BY_LOCKFILE && worker->step != WORKER_LOCKS &&
        kernel_has_locked(server, NODE_ROOT_INODE))
        return;
    if (is_over && worker->step == WORKER_HOLDS)
        give_back(server, worker);
    else if (is_over && (worker->step != WORKER_LOCKS || worker->manner != WORKS_BY_LOCKFILE))
        worker->state = WORKER_ENDED;
    else if (worker->step == WORKER_OPENS && worker->manner == WORKS_AS_BREAKER &&
             worker->file >= FIRST_LOCKFILE)
        open_holders(server, worker);
    else if (worker->step == WORKER_OPENS && worker->manner == WORKS_BY_EXCL &&
             callers_draw(server, 4) == 0) /* a careless script cleans up what it does not hold */
        send_by_name(server, worker, (struct node_request){.op = NODE_OP_UNLINK});
    else if (worker->step == WORKER_OPENS)
        open_file(server, worker);
    else if (worker->step == WORKER_HOLDS)
        hold(server, worker);
    else if (worker->step == WORKER_LOCKS && worker->manner == WORKS_AS_BREAKER)
        break_lock(server, worker);
    else if (worker->step == WORKER_LOCKS && worker->manner == WORKS_BY_LOCKFILE)
        write_pid(server, worker);
    else if (worker->step == WORKER_LOCKS && choose_options(server, worker))
        lock_somehow(server, worker);
}

static void act(struct server *server, struct worker *worker)
{
    const struct sim *sim = server->sim;
    const bool is_over = sim->callers.stopped || sim->now_us > worker->until_us;
    const bool asks_often = worker->reach >= REACH_HIDDEN || worker->manner == WORKS_GUARDED;

    if (worker->state == WORKER_NONE && !sim->callers.stopped)
        begin(server, worker);
    if (can_ask_lease(worker) && callers_draw(server, asks_often ? 4 : 300) == 0)
        ask_lease(server, worker);
    if (worker->slot != 0) {
        if (worker->step == WORKER_HOLDS && !sim->plan.has_only_outages &&
            callers_draw(server, 24) == 0)
            callers_lag(server);
        /* A pause interrupts a call, as a signal does. */
        if ((is_over || callers_draw(server, worker->state == WORKER_RUNS ? 24 : 8) == 0) &&
            !callers_of(server)->asks[worker->slot].interrupted)
            callers_interrupt(server, worker->slot);
    } else if (worker->state == WORKER_RUNS) {
        go_on(server, worker, sim->callers.stopped || sim->now_us > worker->until_us);
    } else if (worker->state == WORKER_ENDED) {
        close_files(server, worker);
        *worker = (struct worker){.state = WORKER_NONE};
        callers_tell_of_dead(server);
    }
}

void workers_act(struct server *server)
{
    /* The root accepts ordinary files only after the directory `files` has been created. */
    for (unsigned i = 0; i < WORKERS && files_top(node_table(node_of(server))) != 0; i++)
        if (server->sim->plan.profile == PROFILE_PID_FILES)
            pid_script_act(server, &fencer_of(server)->workers[i]);
        else
            act(server, &fencer_of(server)->workers[i]);
    if (node_kind_of(server)->stop_us != 0 && callers_draw(server, 2) == 0)
        take_locks_for_stop(server);
}

static void granted(struct server *server, struct worker *worker)
{
    for (unsigned part = worker->first; part <= worker->last; part++)
        worker->modes[part] = worker->wanted;
    if (worker->step != WORKER_HOLDS)
        begin_step(server, worker, WORKER_HOLDS);
    if (worker->manner == WORKS_BY_LOCKFILE && callers_draw(server, 3) == 0)
        worker->until_us += callers_draw(server, 4000 * LIMIT_LOCKFILE_GRACE_MS);
    worker->promised_us = 0;
    worker->is_ahead = false;
    world_of(server->sim)->served |= server->sim->recovering;
    server->sim->stats->claims_reported++;
    if (oracle_is_working(server->sim, worker))
        oracle_works_alone(server, worker);
}

static void opened(struct server *server, struct worker *worker, const struct node_reply *reply)
{
    if (worker->step == WORKER_HOLDS && reply->inode != worker->inode) {
        callers_ask_handle(server, NODE_OP_RELEASE, reply->inode, reply->handle, 1);
        return;
    }
    if (reply->type == NODE_REPLY_CREATED)
        worker->inode = reply->inode;
    worker->handles[worker->step == WORKER_HOLDS] = reply->handle;
    if (worker->manner == WORKS_BY_EXCL ||
        (worker->manner == WORKS_BY_LOCKFILE && worker->reach == REACH_EXEMPT))
        granted(server, worker);
    else if (worker->step == WORKER_OPENS)
        begin_step(server, worker, WORKER_LOCKS);
}

/* Fails the run if a timeout leaves a lock behind: the holder could not unlink its claim, or could
 * not write its PID into a lockfile that is still there. */
static void check_timeout(struct server *server, const struct worker *worker, enum node_op op)
{
    const struct lock_table *table = node_table(node_of(server));

    if (op == NODE_OP_UNLINK && node_inspect_held_ms(node_of(server), worker->handles[0]))
        sim_fail(server->sim, SIM_LIVENESS, "worker %u cannot unlink its claim",
                 worker->process.pid);
    if (op == NODE_OP_WRITE && lock_table_is_lockfile(table, tree_ordinary_id(worker->inode)))
        sim_fail(server->sim, SIM_LIVENESS, "worker %u cannot write its PID", worker->process.pid);
}

void workers_reply(struct server *server, unsigned number, enum node_op op,
                   const struct node_reply *reply)
{
    struct worker *worker = &fencer_of(server)->workers[number - 1];
    const int error = reply->type == NODE_REPLY_ERROR ? reply->error : 0;

    if (worker->script != 0) {
        pid_script_reply(server, worker, reply);
        return;
    }
    trace_say(server->sim, server, "worker %llu is answered: error %llu", worker->process.pid,
              (uint64_t)-error, 0);
    if (error == -ETIMEDOUT)
        check_timeout(server, worker, op);
    worker->slot = 0;
    worker->is_ahead |= callers_error(reply) != 0 && error != -EAGAIN;
    if (op == NODE_OP_IOC_FORCE || error == -EEXIST || (op == NODE_OP_WRITE && error != 0))
        worker->state = WORKER_ENDED;
    else if (error != 0)
        worker->is_unsure |= error != -EAGAIN && worker->step >= WORKER_HOLDS;
    else if (op == NODE_OP_LOOKUP || op == NODE_OP_MKDIR)
        fencer_of(server)->lock_inode = reply->inode;
    else if (op == NODE_OP_CREATE || op == NODE_OP_OPEN)
        opened(server, worker, reply);
    else if (op != NODE_OP_UNLINK && worker->wanted != NODE_FLOCK_UNLOCK)
        granted(server, worker);
}

/* Handles the end of the daemon. Workers that the fencer has not killed keep working, but their
 * descriptors are dead. */
void workers_daemon_gone(struct server *server)
{
    fencer_mount_ended(server);
    fencer_of(server)->lock_inode = 0;
    for (unsigned i = 0; i < WORKERS; i++) {
        struct worker *worker = &fencer_of(server)->workers[i];
        if (worker_lives(worker) && worker->promised_us != 0 && worker->handles[0] != 0)
            promised_add(&node_kind_of(server)->promised, worker->handles[0]);
        if (worker->script != 0)
            pid_script_daemon_gone(server, worker);
        worker->is_unsure |= worker->slot != 0;
        worker->handles[0] = worker->handles[1] = worker->slot = 0;
        if (worker->manner != WORKS_BY_LOCKFILE || worker->step != WORKER_HOLDS)
            worker->step = WORKER_LINGERS;
        if (server->reboots)
            *worker = (struct worker){.state = WORKER_NONE};
    }
}

/* Faults */

/* Cuts all servers off from each other, or pauses them all. */
static void begin_outage(struct sim *sim, uint64_t until_us)
{
    const bool hangs = rng_below(&sim->rng, 2) == 0;

    sim->stats->outages++;
    for (unsigned slot = 0; slot < sim->plan.servers; slot++)
        if (hangs)
            server_pause(&sim->servers[slot], until_us);
        else
            adversary_cut_off(&sim->servers[slot], until_us);
}

/* Isolates one machine, preferably one that holds a lockfile. Its workers keep their locks until
 * after the cut. */
static void isolate_holders(struct server *server, uint64_t until_us)
{
    struct sim *sim = server->sim;

    for (unsigned at = 0; at < sim->plan.servers * WORKERS; at++) {
        const struct worker *worker =
            &fencer_of(&sim->servers[at / WORKERS])->workers[at % WORKERS];
        if (worker->manner == WORKS_BY_LOCKFILE && worker_lives(worker) && worker_relies(worker))
            server = &sim->servers[at / WORKERS];
    }
    for (unsigned i = 0; i < WORKERS; i++)
        fencer_of(server)->workers[i].until_us = until_us;
    adversary_isolate(server, until_us);
}

void workers_strike(struct server *server)
{
    struct sim *sim = server->sim;
    const uint64_t long_us = 45 * UINT64_C(1000000);
    const uint64_t ttl_us = 1000 * (uint64_t)sim->plan.ttl_ms;
    const uint64_t what = sim->plan.has_only_outages ? 0 : callers_draw(server, 8);
    uint64_t for_us = callers_draw(server, callers_draw(server, 4) ? 2 * ttl_us : long_us);

    if (callers_draw(server, 4) == 0)
        for_us = long_us + callers_draw(server, 2 * ttl_us);
    else if (what == 4)
        for_us = 1000 * LIMIT_LOCKFILE_GRACE_MS + ttl_us + callers_draw(server, 2 * ttl_us);
    if (sim->now_us < sim->absent_until_us && callers_draw(server, 4) != 0)
        return;
    if (what == 7) {
        fencer_dies(server);
    } else if (what >= 5) {
        server_post(server, (struct item){.type = ITEM_CALL, .call = {.type = CALL_STOP}});
    } else if (sim->now_us >= sim->absent_until_us) {
        sim->absent_until_us = sim->now_us + for_us + 3 * ttl_us;
        if (what < 2)
            begin_outage(sim, sim->now_us + for_us);
        else
            isolate_holders(server, sim->now_us + for_us);
    }
}
