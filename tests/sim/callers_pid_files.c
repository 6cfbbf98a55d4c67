/*
 * The scripts of the profile `pid-files`. Each follows a recipe, and works if all its steps have
 * succeeded. After an error it lingers, as a program does that has other things to do.
 *
 * A script can see the processes of its own machine, so it leaves a name alone while another one
 * there uses it. Every file from another machine looks stale to it.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "fs/wire/format.h"
#include "pid_files.h"
#include "server_node.h"

/* All PIDs have six digits, and are charged to root's quota. */
enum { UNRELATED_PID = 100000, HELPER_OFFSET = 4, PID_STEP = 8 };
enum { OWN_HANDLE, GUARD_HANDLE };

const struct pid_name pid_names[PID_NAMES] = {
    {.text = "job.pid", .custom = BY_PID},
    {.text = "pid", .custom = BY_PID, .is_in_files = true},
    {.text = "job.run", .custom = BY_PID, .is_in_files = true, .needs_pattern = true},
    {.text = "lock", .custom = BY_LOCKED_PID},
    {.text = "app.lock", .custom = BY_LOCKED_PID, .is_in_files = true},
    {.text = "daemon.pid", .custom = BY_FLOCK},
    {.text = "PID", .custom = BY_DIRECTORY, .is_in_files = true},
};

static const struct pid_recipe recipes[] = {
    {BY_PID | BY_LOCKED_PID, 6, TEXT_PID, {DO_TRUNCATE, DO_WRITE}},
    {BY_PID | BY_LOCKED_PID, 4, TEXT_PID, {DO_REMOVE, DO_TRUNCATE, DO_WRITE}},
    {BY_PID | BY_LOCKED_PID, 4, TEXT_PID, {DO_OPEN_TEMPORARY, DO_WRITE, DO_RENAME}},
    {BY_PID | BY_LOCKED_PID, 2, TEXT_PID, {DO_REMOVE, DO_CREATE, DO_WRITE}},
    {BY_PID, 2, TEXT_PID, {DO_OPEN, DO_WRITE}},
    {BY_PID, 1, TEXT_LABELLED, {DO_REMOVE, DO_CREATE, DO_WRITE}},
    {BY_PID, 1, TEXT_AFTER_HOST, {DO_REMOVE, DO_CREATE, DO_WRITE}},
    /* These store data, or a PID that is only information. */
    {BY_PID, 1, TEXT_PID, {DO_TRUNCATE, DO_APPEND}},
    {BY_PID, 1, TEXT_PID, {DO_OPEN, DO_APPEND}},
    {BY_PID, 1, TEXT_PID, {DO_TRUNCATE, DO_WRITE, DO_WRITE_MORE}},
    {BY_PID, 1, TEXT_PID, {DO_OPEN_GUARD, DO_LOCK_GUARD, DO_TRUNCATE, DO_WRITE}},
    {BY_PID, 1, TEXT_PID_1, {DO_TRUNCATE, DO_WRITE}},
    {BY_PID, 1, TEXT_LABELLED, {DO_TRUNCATE, DO_WRITE}},
    {BY_PID, 1, TEXT_PID_AND_DATA, {DO_TRUNCATE, DO_WRITE}},
    {BY_PID, 1, TEXT_PID_AND_DATA, {DO_OPEN_TEMPORARY, DO_WRITE, DO_RENAME}},
    {BY_PID, 1, TEXT_UNRELATED_PID, {DO_TRUNCATE, DO_WRITE}},
    {BY_PID, 1, TEXT_UNRELATED_PID, {DO_OPEN_TEMPORARY, DO_WRITE, DO_RENAME}},
    {BY_PID, 1, TEXT_DATA, {DO_TRUNCATE, DO_WRITE}},
    {BY_PID, 1, TEXT_DATA, {DO_REMOVE, DO_CREATE, DO_WRITE}},
    /* A runtime such as .NET locks every file that it opens, also to read it. */
    {BY_LOCKED_PID, 3, TEXT_PID, {DO_REMOVE, DO_CREATE, DO_WRITE, DO_LOCK}},
    {BY_LOCKED_PID, 3, TEXT_PID, {DO_REMOVE, DO_CREATE, DO_WRITE, DO_LOCK, DO_UNLOCK}},
    {BY_LOCKED_PID, 3, TEXT_PID, {DO_CREATE, DO_LOCK, DO_WRITE, DO_UNLOCK}},
    {BY_LOCKED_PID, 3, TEXT_PID, {DO_OPEN, DO_LOCK}},
    /* Daemons, and their standbys. */
    {BY_FLOCK, 2, TEXT_PID, {DO_OPEN, DO_LOCK, DO_WRITE}},
    {BY_FLOCK, 2, TEXT_PID, {DO_TRUNCATE, DO_WRITE, DO_LOCK}},
    {BY_FLOCK, 1, TEXT_PID, {DO_CREATE, DO_LOCK, DO_WRITE}},
    {BY_FLOCK, 1, TEXT_PID, {DO_CREATE, DO_WRITE, DO_LOCK}},
    /* These first clear away what an earlier script has left. */
    {BY_DIRECTORY, 1, TEXT_PID, {DO_REMOVE, DO_RMDIR, DO_MKDIR, DO_TRUNCATE, DO_WRITE}},
    {BY_DIRECTORY, 1, TEXT_PID, {DO_REMOVE, DO_RMDIR, DO_MKDIR, DO_CREATE, DO_WRITE}},
};

static size_t add_script(struct pid_world *world, struct pid_script script)
{
    world->scripts = sim_grow(world->scripts, &world->scripts_capacity, world->scripts_count + 1,
                              sizeof(script));
    world->scripts[world->scripts_count] = script;
    return world->scripts_count++;
}

struct pid_world *pid_world_of(struct sim *sim)
{
    struct world *world = world_of(sim);

    if (world->pid_files == NULL) {
        world->pid_files = sim_alloc(sizeof(*world->pid_files));
        memset(world->pid_files, 0, sizeof(*world->pid_files));
        add_script(world->pid_files, (struct pid_script){.name = PID_NAMES, .pid = UNRELATED_PID});
    }
    return world->pid_files;
}

void pid_world_destroy(struct pid_world *world)
{
    if (world == NULL)
        return;
    sparse_free(&world->origins);
    sparse_free(&world->locked);
    free(world->scripts);
    free(world);
}

/* In a quarter of the runs, one node knows only format 15 until it restarts in the second half. */
void pid_files_configure(struct server *server, struct node_config *config)
{
    const struct sim *sim = server->sim;
    const bool is_old = rng_mix(sim->options.seed) % 4 == 0 && server->slot == 0 &&
                        sim->stats->steps < sim->plan.events / 2;

    config->format = is_old ? FORMAT_OLDEST : FORMAT;
    snprintf(config->host, sizeof(config->host), "host%u", server->slot);
}

static struct span span_from(const char *text)
{
    return (struct span){text, strlen(text)};
}

uint64_t pid_files_look_up(const struct lock_table *table, unsigned name)
{
    return lock_table_look_up(table,
                              pid_names[name].is_in_files ? files_top(table) : LOCK_TABLE_ROOT,
                              span_from(pid_names[name].text));
}

bool pid_script_does(const struct pid_script *script, enum pid_step step)
{
    const enum pid_step *at = script->recipe->steps;

    while (*at != DO_WORK && *at != step)
        at++;
    return *at == step;
}

static struct pid_script *script_of(struct server *server, const struct worker *worker)
{
    return &pid_world_of(server->sim)->scripts[worker->script];
}

/* Requests */

/* Sometimes keeps a node from hearing the result of a write, for so long that the write fails. */
static void disturb(struct server *server)
{
    struct sim *sim = server->sim;
    const uint64_t until_us = sim->now_us + callers_draw(server, 12000 * sim->plan.election_ms);

    if (sim->recovering || sim->plan.has_only_outages || callers_draw(server, 60) != 0)
        return;
    if (callers_draw(server, 2) == 0) {
        workers_hide_result(server);
        return;
    }
    for (unsigned slot = 0; slot < sim->plan.servers; slot++)
        if (slot != server->slot)
            network_cut(sim, slot, server->slot, until_us);
}

static void send(struct server *server, struct worker *worker, struct node_request request)
{
    const struct pid_script *script = script_of(server, worker);
    const unsigned number = 1 + (unsigned)(worker - fencer_of(server)->workers);
    const struct caller_request asked = {
        .file = -1, .job = -1, .claim = -1, .read = -1, .worker = number};
    const struct relative self = {.process = worker->process, .parent = 1};
    struct lineage lineage = {.may_signal = true};

    if (script->has_helper && (request.op == NODE_OP_WRITE || request.op == NODE_OP_RENAME))
        lineage.ancestors[lineage.count++] =
            (struct relative){.process = {script->pid + HELPER_OFFSET, worker->script, "mv"},
                              .parent = script->pid,
                              .is_subshell = request.op == NODE_OP_WRITE};
    lineage.ancestors[lineage.count++] = self;
    const struct process ancestors[] = {lineage.ancestors[0].process, lineage.ancestors[1].process};
    request.process = ancestors[0];
    request.thread = request.process.pid;
    request.gid = (uint32_t)worker->script;

    const struct node_needs needs = node_needs_of(node_of(server), &request);
    if (needs.pid_namespace && script->has_container)
        request.pid_namespace = (struct pid_namespace){script->pid, worker->script};
    if (!workers_is_alive(server, &(struct process){.pid = needs.creators.pid}))
        request.ended_namespace = needs.creators;
    lineage.number = needs.number;
    if (needs.number == (script->recipe->text == TEXT_PID_1 ? 1 : script->pid))
        lineage.named = self;
    else if (needs.number == UNRELATED_PID)
        lineage.named = (struct relative){.process.pid = UNRELATED_PID, .parent = 1};
    request.lineage = needs.lineage ? &lineage : NULL;
    request.ancestors = ancestors;
    request.ancestors_count = needs.ancestors ? lineage.count : 0;
    trace_say(server->sim, server, "script %llu on name %llu asks: operation %llu", worker->script,
              script->name, request.op);
    if (request.op == NODE_OP_WRITE || request.op == NODE_OP_RENAME)
        disturb(server);
    worker->slot = callers_send(server, &asked, &request);
}

static struct node_request by_name(struct server *server, const struct worker *worker,
                                   enum node_op op, struct span name)
{
    return (struct node_request){.op = op,
                                 .inode = pid_names[worker->file].is_in_files
                                              ? callers_of(server)->ordinary.top
                                              : NODE_ROOT_INODE,
                                 .name = name,
                                 .mode = 0644};
}

static struct node_request by_handle(struct server *server, const struct worker *worker,
                                     enum node_op op, unsigned at)
{
    return (struct node_request){.op = op,
                                 .process = worker->process,
                                 .inode = at == GUARD_HANDLE ? script_of(server, worker)->guard
                                                             : worker->inode,
                                 .handle = worker->handles[at]};
}

/* The kernel sends OPEN for a name that it has found, and otherwise CREATE. */
static struct node_request open_request(struct server *server, struct worker *worker,
                                        enum pid_step step, struct span name)
{
    const uint64_t found = pid_files_look_up(node_table(node_of(server)), worker->file);
    struct node_request request = by_name(server, worker, NODE_OP_CREATE, name);

    if (found != 0 && (step == DO_TRUNCATE || step == DO_OPEN) && callers_draw(server, 4) != 0) {
        worker->inode = found | TREE_ORDINARY;
        request = by_handle(server, worker, NODE_OP_OPEN, OWN_HANDLE);
    }
    request.open.write = true;
    request.open.exclusive = step == DO_CREATE;
    request.open.truncate = step == DO_TRUNCATE || step == DO_OPEN_TEMPORARY;
    return request;
}

static void take_step(struct server *server, struct worker *worker, enum pid_step step)
{
    struct pid_script *script = script_of(server, worker);
    const struct span name = span_from(pid_names[script->name].text);
    struct node_request request;
    struct name other;

    callers_set_name(&other, step == DO_OPEN_GUARD ? 'g' : 't',
                     server->slot * PID_NAMES + script->name);
    if (pid_names[script->name].needs_pattern && (step == DO_CREATE || step == DO_RENAME))
        script->missed_pattern = !*lock_table_lockfile_patterns(node_table(node_of(server)));
    switch (step) {
    case DO_RMDIR:
    case DO_MKDIR:
        request =
            by_name(server, worker, step == DO_RMDIR ? NODE_OP_RMDIR : NODE_OP_MKDIR, other.span);
        break;
    case DO_REMOVE:
        request = by_name(server, worker, NODE_OP_UNLINK, name);
        break;
    case DO_LOCK_GUARD:
    case DO_LOCK:
    case DO_UNLOCK:
        request = by_handle(server, worker, NODE_OP_FLOCK,
                            step == DO_LOCK_GUARD ? GUARD_HANDLE : OWN_HANDLE);
        request.flock.how = step == DO_UNLOCK ? NODE_FLOCK_UNLOCK : NODE_FLOCK_EXCLUSIVE;
        request.flock.wait = step == DO_LOCK && callers_draw(server, 2) == 0;
        break;
    case DO_WRITE:
    case DO_APPEND:
    case DO_WRITE_MORE:
        request = by_handle(server, worker, NODE_OP_WRITE, OWN_HANDLE);
        request.write.append = step == DO_APPEND;
        request.write.offset = step == DO_WRITE_MORE ? strlen(script->text) : 0;
        request.write.data = span_from(step == DO_WRITE_MORE ? "rows\n" : script->text);
        break;
    case DO_RENAME:
        request = by_name(server, worker, NODE_OP_RENAME, other.span);
        request.rename.inode = request.inode;
        request.rename.name = name;
        break;
    case DO_OPEN_TEMPORARY:
    case DO_OPEN_GUARD:
        request = open_request(server, worker, step, other.span);
        break;
    default:
        request = open_request(server, worker, step, name);
        break;
    }
    if (pid_names[script->name].custom == BY_DIRECTORY && request.name.data == name.data) {
        const struct lock_table *table = node_table(node_of(server));
        const uint64_t directory = lock_table_look_up(table, files_top(table), other.span);
        if (directory == 0) {
            script->done += step == DO_REMOVE;
            worker->state = step == DO_REMOVE ? worker->state : WORKER_ENDED;
            return;
        }
        request.inode = directory | TREE_ORDINARY;
    }
    send(server, worker, request);
}

static void close_file(struct server *server, struct worker *worker, unsigned at)
{
    struct node_request release = by_handle(server, worker, NODE_OP_RELEASE, at);

    worker->handles[at] = 0;
    if (release.handle != 0)
        node_kind_ask(server, &release);
}

/* The life of a script */

static const struct pid_recipe *draw_recipe(struct server *server, enum pid_custom custom)
{
    const struct pid_recipe *drawn = recipes;
    unsigned sum = 0;

    for (size_t i = 0; i < sizeof(recipes) / sizeof(*recipes); i++) {
        if (!(recipes[i].customs & custom))
            continue;
        sum += recipes[i].weight;
        if (callers_draw(server, sum) < recipes[i].weight)
            drawn = &recipes[i];
    }
    return drawn;
}

/* No machine uses a PID twice, but a script often has that of its rival on another machine. */
static uint32_t next_pid(struct server *server, unsigned name)
{
    struct pid_world *world = pid_world_of(server->sim);
    const uint32_t rival = world->scripts[world->files[name].writer].pid;
    uint32_t *last = &world->last_pids[server->slot];

    *last = (*last ? *last : UNRELATED_PID) + PID_STEP;
    if (*last < rival)
        *last = rival;
    return *last;
}

static void make_text(const struct server *server, struct pid_script *script)
{
    const enum pid_text text = script->recipe->text;
    const uint32_t pid = text == TEXT_PID_1           ? 1
                         : text == TEXT_UNRELATED_PID ? UNRELATED_PID
                                                      : script->pid;

    if (text == TEXT_LABELLED)
        snprintf(script->text, PID_TEXT_BYTES, "{\"pid\": %u}\n", pid);
    else if (text == TEXT_AFTER_HOST)
        snprintf(script->text, PID_TEXT_BYTES, "host%u %u\n", server->slot, pid);
    else
        snprintf(script->text, PID_TEXT_BYTES, "%s%u%s\n", text == TEXT_DATA ? "rows " : "", pid,
                 text == TEXT_PID_AND_DATA ? " rows" : "");
}

/* Some times exceed the life of a lockfile whose node is away. */
static void begin_step(struct server *server, struct worker *worker, enum worker_step step,
                       unsigned long_one_in)
{
    const uint64_t ms = callers_draw(server, long_one_in) ? server->sim->plan.ttl_ms / 4
                                                          : 4 * LIMIT_LOCKFILE_GRACE_MS;

    worker->step = step;
    worker->until_us = server->sim->now_us + callers_draw(server, 1000 * ms);
}

static void begin(struct server *server, struct worker *worker)
{
    const uint32_t format = lock_table_get_settings(node_table(node_of(server))).format;
    struct pid_script script = {.name = (unsigned)callers_draw(server, PID_NAMES),
                                .node = server->id,
                                .began_upgraded = format > FORMAT_OLDEST};

    if (format == 0 ||
        server->sim->now_us < pid_world_of(server->sim)->unused_until_us[script.name])
        return;
    for (unsigned i = 0; i < WORKERS; i++)
        if (fencer_of(server)->workers[i].script != 0 &&
            fencer_of(server)->workers[i].file == script.name)
            return;
    if (callers_draw(server, 50) == 0)
        callers_set_lockfiles(server, callers_draw(server, 3) ? "*.run" : "");
    memcpy(script.boot_id, node_kind_of(server)->boot_id, BOOT_ID_BYTES);
    script.recipe = draw_recipe(server, pid_names[script.name].custom);
    script.pid = next_pid(server, script.name);
    script.has_container = script.recipe->text == TEXT_PID_1 || callers_draw(server, 4) == 0;
    script.has_helper = !pid_script_does(&script, DO_LOCK) && callers_draw(server, 3) == 0;
    if (pid_names[script.name].custom == BY_DIRECTORY && script.began_upgraded)
        script.spared_as = "has locked with a directory that would stay";
    make_text(server, &script);
    const size_t number = add_script(pid_world_of(server->sim), script);
    *worker = (struct worker){
        .state = WORKER_RUNS,
        .manner = pid_names[script.name].custom == BY_FLOCK ? WORKS_BY_FLOCK : WORKS_BY_LOCKFILE,
        .process = {script.pid, number, "script"},
        .file = script.name,
        .may_be_killed = node_kind_of(server)->stop_us != 0,
        .script = number};
    trace_say(server->sim, server, "script %llu on name %llu begins with recipe %llu", number,
              script.name, (uint64_t)(script.recipe - recipes));
}

/* Cuts a script's node off until its lockfiles have expired. The others leave its file alone, since
 * they would soon replace one that is not protected. */
static void outlast_lockfiles(struct server *server, struct worker *worker)
{
    struct sim *sim = server->sim;
    const uint64_t ttl_us = 1000 * (uint64_t)sim->plan.ttl_ms;

    if (sim->recovering || sim->plan.has_only_outages || sim->now_us < sim->absent_until_us)
        return;
    const uint64_t until_us = sim->now_us + 1000 * LIMIT_LOCKFILE_GRACE_MS + 3 * ttl_us;
    pid_world_of(sim)->unused_until_us[worker->file] = until_us;
    sim->absent_until_us = worker->until_us = until_us + ttl_us;
    adversary_isolate(server, until_us);
}

static void begin_work(struct server *server, struct worker *worker)
{
    struct sim *sim = server->sim;
    struct pid_script *script = script_of(server, worker);

    begin_step(server, worker, WORKER_HOLDS, 12);
    if (callers_draw(server, script->recipe->text == TEXT_DATA || script->is_in_doubt ? 2 : 30) ==
        0)
        outlast_lockfiles(server, worker);
    world_of(sim)->served |= sim->recovering;
    if (pid_names[script->name].custom == BY_DIRECTORY) {
        sim->stats->pid_files_in_directory++;
        return;
    }
    /* A kill that was ordered while the file was still a PID file may come a moment later. */
    if (script->promise == PROMISED_ORDINARY && !(script->was_holder && worker->may_be_killed))
        script->spared_as = "has written an ordinary file";
    sim->stats->pid_data_written += script->promise == PROMISED_ORDINARY;
    if (script->promise == PROMISED_LOCKFILE || worker->manner == WORKS_BY_FLOCK) {
        worker->modes[0] = NODE_FLOCK_EXCLUSIVE;
        sim->stats->pid_files_locked += pid_script_does(script, DO_LOCK);
        trace_say(sim, server, "script %llu on name %llu works as worker %llu", worker->script,
                  script->name, script->pid);
        oracle_works_alone(server, worker);
    }
    if (!pid_script_does(script, DO_LOCK) && callers_draw(server, 4) != 0)
        close_file(server, worker, OWN_HANDLE);
}

static bool is_directory_locked(struct server *server, const struct worker *worker)
{
    return kernel_has_locked(server, by_name(server, worker, NODE_OP_CREATE, span_from("")).inode);
}

static void go_on(struct server *server, struct worker *worker)
{
    const struct pid_script *script = script_of(server, worker);
    const enum pid_step step = script->recipe->steps[script->done];

    if (step == DO_WORK)
        begin_work(server, worker);
    else if (worker->handles[OWN_HANDLE] != 0 || !is_directory_locked(server, worker))
        take_step(server, worker, step);
}

/* Half of the holders leave a stale file behind. */
static void finish(struct server *server, struct worker *worker)
{
    if (worker_relies(worker) && callers_draw(server, 2) == 0) {
        worker->modes[0] = 0;
        worker->step = WORKER_LINGERS;
        take_step(server, worker, DO_REMOVE);
    } else {
        worker->state = WORKER_ENDED;
    }
}

/* Now and then, finds a file whose writer has exited on this server, and sets `worker->file`. */
static bool has_stale_file(struct server *server, struct worker *worker)
{
    const struct pid_world *world = pid_world_of(server->sim);

    worker->file = (unsigned)callers_draw(server, PID_NAMES);
    return world->files[worker->file].has_ended &&
           world->scripts[world->files[worker->file].writer].node == server->id &&
           callers_draw(server, 16) == 0;
}

void pid_script_act(struct server *server, struct worker *worker)
{
    const struct sim *sim = server->sim;

    if (callers_of(server)->ordinary.top == 0) {
        struct program *finder = callers_of(server)->ordinary.programs;
        if (!finder->asks)
            program_find_top(server, finder);
        return;
    }
    if (worker->state == WORKER_NONE && has_stale_file(server, worker))
        outlast_lockfiles(server, worker);
    if (worker->state == WORKER_NONE && !sim->callers.stopped)
        begin(server, worker);
    if (worker->slot != 0) {
        if (callers_draw(server, 24) == 0 && !callers_of(server)->asks[worker->slot].interrupted)
            callers_interrupt(server, worker->slot);
    } else if (worker->state == WORKER_RUNS && worker->step == WORKER_OPENS) {
        go_on(server, worker);
    } else if (worker->state == WORKER_RUNS) {
        if ((sim->callers.stopped || sim->now_us > worker->until_us) &&
            !is_directory_locked(server, worker))
            finish(server, worker);
    } else if (worker->state == WORKER_ENDED) {
        trace_say(server->sim, server, "script %llu on name %llu exits", worker->script,
                  worker->file, 0);
        close_file(server, worker, OWN_HANDLE);
        close_file(server, worker, GUARD_HANDLE);
        *worker = (struct worker){.state = WORKER_NONE};
        callers_tell_of_dead(server);
    }
}

static void retry_or_give_up(struct server *server, struct worker *worker, enum pid_step step,
                             int error)
{
    const bool puts_pid = step == DO_WRITE || step == DO_APPEND || step == DO_RENAME;
    /* Every second script tries again for as long as it gets no definite answer. */
    const bool insists = worker->script % 2 && (error == -ETIMEDOUT || error == -EINTR);

    if (puts_pid && error != -EBUSY && (insists || callers_draw(server, 3) == 0) &&
        !server->sim->recovering) {
        if (step == DO_RENAME) {
            close_file(server, worker, OWN_HANDLE);
            script_of(server, worker)->done = 0;
        }
        return;
    }
    if (puts_pid)
        script_of(server, worker)->spared_as = "has failed to write its PID";
    server->sim->stats->pid_writes_refused += puts_pid && error == -EBUSY;
    begin_step(server, worker, WORKER_LINGERS, puts_pid && error != -EBUSY ? 2 : 100);
}

void pid_script_reply(struct server *server, struct worker *worker, const struct node_reply *reply)
{
    struct pid_script *script = script_of(server, worker);
    const enum pid_step step = script->recipe->steps[script->done];
    const int error = reply->type == NODE_REPLY_ERROR ? reply->error : 0;

    trace_say(server->sim, server, "script %llu on name %llu is answered: error %llu",
              worker->script, script->name, (uint64_t)-error);
    worker->slot = 0;
    if (worker->step != WORKER_OPENS)
        return;
    if (error != 0 && step != DO_REMOVE && step != DO_RMDIR) {
        script->is_in_doubt |= error == -ETIMEDOUT || error == -EINTR;
        retry_or_give_up(server, worker, step, error);
        return;
    }
    if (reply->type == NODE_REPLY_CREATED)
        *(step == DO_OPEN_GUARD ? &script->guard : &worker->inode) = reply->inode;
    if (reply->type == NODE_REPLY_CREATED || reply->type == NODE_REPLY_OPENED)
        worker->handles[step == DO_OPEN_GUARD ? GUARD_HANDLE : OWN_HANDLE] = reply->handle;
    script->done++;
    if (worker->state == WORKER_RUNS && callers_draw(server, 3) != 0)
        go_on(server, worker);
}

/* Only the daemon that has reported a failure knows of it. If the PID was written all the same, the
 * next daemon takes the script for a holder (rule C30). */
void pid_script_daemon_gone(struct server *server, const struct worker *worker)
{
    struct pid_script *script = script_of(server, worker);

    if (script->is_in_doubt)
        script->spared_as = NULL;
}
