/*
 * Simulated shell scripts for the profile `holders`. A script that succeeds in creating its
 * lockfile keeps it for a while, refreshes it by path, and then removes it or is killed. A script
 * that fails may try to break the lockfile. Scripts outlive the daemon, which learns that a process
 * has exited only if it has asked to watch that process.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "server_node.h"

/* PIDs are reused immediately, and are the same on all machines. All of these are charged to root's
 * quota. */
enum { UNRELATED_PID = 100, PID_STEP = 4, PIDS_OF_PLACE = 100 };

/* How long scripts hold a lockfile. The long time exceeds a simulated absence of the machine. */
enum { SHORT_HOLD_US = 3000000, LONG_HOLD_US = 90000000 };

static size_t add_script(struct holders_world *holders, struct script script)
{
    holders->scripts = sim_grow(holders->scripts, &holders->scripts_capacity,
                                holders->scripts_count + 1, sizeof(script));
    holders->scripts[holders->scripts_count] = script;
    return holders->scripts_count++;
}

static uint32_t add_call(struct holders_world *holders, struct script_call call)
{
    holders->calls =
        sim_grow(holders->calls, &holders->calls_capacity, holders->calls_count + 1, sizeof(call));
    holders->calls[holders->calls_count] = call;
    return (uint32_t)holders->calls_count++;
}

struct holders_world *holders_of(struct sim *sim)
{
    struct world *world = world_of(sim);

    if (world->holders == NULL) {
        world->holders = sim_alloc(sizeof(*world->holders));
        memset(world->holders, 0, sizeof(*world->holders));
        add_script(world->holders, (struct script){.node = 0});
        add_call(world->holders, (struct script_call){.script = 0});
    }
    return world->holders;
}

void holders_destroy(struct holders_world *holders)
{
    if (holders == NULL)
        return;
    free(holders->scripts);
    free(holders->calls);
    free(holders);
}

struct span holders_name(unsigned name)
{
    static const struct span names[HOLDERS_NAMES / 2] = {
        {"a.lock", 6}, {"b.pid", 5}, {"LCK..c", 6}, {"Lock", 4}};

    return names[name / 2];
}

uint64_t holders_look_up(const struct lock_table *table, unsigned name)
{
    return lock_table_look_up(table, name % 2 ? files_top(table) : LOCK_TABLE_ROOT,
                              holders_name(name));
}

/* Processes */

static struct script *script_at(struct server *server, unsigned place)
{
    return &holders_of(server->sim)->scripts[node_kind_of(server)->scripts[place]];
}

static size_t number_of(struct sim *sim, const struct script *script)
{
    return (size_t)(script - holders_of(sim)->scripts);
}

static uint32_t pid_of(const struct script *script, unsigned process)
{
    return UNRELATED_PID + PIDS_OF_PLACE * script->place + PID_STEP * process;
}

bool script_lives(struct sim *sim, const struct script *script, unsigned processes)
{
    const struct server *server =
        script->running & processes ? server_by_id(sim, script->node) : NULL;

    return server != NULL &&
           memcmp(node_kind_of(server)->boot_id, script->boot_id, BOOT_ID_BYTES) == 0;
}

bool holders_is_alive(struct sim *sim, const struct process *process)
{
    return script_lives(sim, &holders_of(sim)->scripts[process->start],
                        process->pid % PIDS_OF_PLACE / PID_STEP);
}

static struct relative describe(struct sim *sim, const struct script *script, unsigned process)
{
    const bool is_child = process == SCRIPT_CHILD;

    return (struct relative){.process = {pid_of(script, process), number_of(sim, script), "script"},
                             .parent = is_child ? pid_of(script, SCRIPT_SHELL) : 1,
                             .is_subshell = is_child && script->manner == MANNER_SUBSHELL};
}

/* Fills in the caller's ancestors, which the real daemon would read from /proc. */
static void find_lineage(struct sim *sim, const struct script *script, struct lineage *lineage)
{
    if (script->step == SCRIPT_MAKES && script->manner != MANNER_ITSELF)
        lineage->ancestors[lineage->count++] = describe(sim, script, SCRIPT_CHILD);
    lineage->ancestors[lineage->count++] = describe(sim, script, SCRIPT_SHELL);
}

static struct relative find_named(struct sim *sim, const struct script *script, uint32_t number)
{
    for (unsigned process = SCRIPT_SHELL; process <= SCRIPT_CHILD; process++)
        if (number == pid_of(script, process) && script->running & process)
            return describe(sim, script, process);
    return (struct relative){.process.pid = number == UNRELATED_PID ? number : 0, .parent = 1};
}

static void close_file(struct server *server, struct script *script)
{
    const uint64_t handle = script->handle;

    script->handle = 0;
    if (handle != 0)
        callers_ask_handle(server, NODE_OP_RELEASE, script->inode, handle, 1);
}

/* Lets some of a script's processes exit. The shell and its child share the descriptor, so it is
 * closed when both have exited. */
static void end_processes(struct server *server, struct script *script, unsigned processes)
{
    script->running &= ~processes;
    if (script->running == SCRIPT_INIT && callers_draw(server, 2) == 0)
        script->running = 0;
    callers_tell_of_dead(server);
    if (!(script->running & (SCRIPT_SHELL | SCRIPT_CHILD)))
        close_file(server, script);
}

/* Requests */

static enum script_text next_text(const struct script *script)
{
    return script->step == SCRIPT_MAKES ? script->text : SAYS_LINE;
}

static void send(struct server *server, struct script *script, struct node_request request)
{
    struct sim *sim = server->sim;
    const struct caller_request asked = {
        .file = -1, .job = -1, .claim = -1, .read = -1, .script = number_of(sim, script)};
    const struct script_call call = {asked.script, next_text(script),
                                     holders_look_up(node_table(node_of(server)), script->name)};
    struct lineage lineage = {.may_signal = true};

    if (script->is_visible)
        find_lineage(sim, script, &lineage);
    const struct process ancestors[] = {lineage.ancestors[0].process, lineage.ancestors[1].process};
    request.process = ancestors[0];
    request.thread = request.process.pid;
    if (script->running & SCRIPT_INIT)
        request.pid_namespace =
            (struct pid_namespace){pid_of(script, SCRIPT_INIT), number_of(sim, script)};
    request.gid = add_call(holders_of(sim), call);

    const struct node_needs needs = node_needs_of(node_of(server), &request);
    lineage.number = needs.number;
    lineage.named = find_named(sim, script, needs.number);
    request.lineage = needs.lineage && script->is_visible ? &lineage : NULL;
    request.ancestors = ancestors;
    request.ancestors_count = needs.ancestors ? lineage.count : 0;
    script->asks = true;
    callers_send(server, &asked, &request);
}

static uint64_t directory_of(struct server *server, const struct script *script)
{
    return script->name % 2 ? callers_of(server)->ordinary.top : NODE_ROOT_INODE;
}

static void send_by_name(struct server *server, struct script *script, struct node_request request)
{
    request.inode = directory_of(server, script);
    request.name = holders_name(script->name);
    send(server, script, request);
}

/* Builds the next content of a lockfile. All contents are unique and have the same length, so each
 * write replaces the previous one completely. */
static struct span make_text(struct server *server, const struct script *script, char *buffer)
{
    const enum script_text text = next_text(script);
    const uint32_t pid = text == SAYS_UNRELATED_PID
                             ? UNRELATED_PID
                             : pid_of(script, text == SAYS_SHELL ? SCRIPT_SHELL : SCRIPT_CHILD);

    snprintf(buffer, HOLDERS_TEXT_BYTES + 1, "%3u %012u", pid % 1000,
             (unsigned)holders_of(server->sim)->calls_count);
    if (text >= SAYS_LINE)
        buffer[0] = 'x';
    if (text == SAYS_DATA)
        buffer[1] = '\n';
    return (struct span){buffer, HOLDERS_TEXT_BYTES};
}

static void begin(struct server *server, unsigned place)
{
    struct script new = {
        .node = server->id, .place = place, .running = SCRIPT_SHELL | SCRIPT_CHILD};
    struct node_request request = {.op = NODE_OP_CREATE,
                                   .open = {.exclusive = true, .write = true}};
    char text[HOLDERS_TEXT_BYTES + 1];

    memcpy(new.boot_id, node_kind_of(server)->boot_id, BOOT_ID_BYTES);
    new.name = (unsigned)callers_draw(server, HOLDERS_NAMES);
    new.manner = (enum script_manner)callers_draw(server, new.name % 2 ? MANNERS : MANNER_MKDIR);
    new.text = (enum script_text)(new.manner == MANNER_SYMLINK
                                      ? SAYS_SHELL + callers_draw(server, SAYS_LINE)
                                      : callers_draw(server, SCRIPT_TEXTS));
    new.is_visible = callers_draw(server, 8) != 0;
    new.has_container = new.is_visible &&callers_draw(server, 3) == 0;
    if (new.has_container)
        new.running |= SCRIPT_INIT;
    script_at(server, place)->running &= ~(unsigned)SCRIPT_INIT;
    callers_tell_of_dead(server);
    node_kind_of(server)->scripts[place] = add_script(holders_of(server->sim), new);
    if (new.manner == MANNER_MKDIR)
        request = (struct node_request){.op = NODE_OP_MKDIR};
    if (new.manner == MANNER_SYMLINK)
        request = (struct node_request){.op = NODE_OP_SYMLINK,
                                        .symlink.target = make_text(server, &new, text)};
    send_by_name(server, script_at(server, place), request);
}

/* Whether a file begins with the PID of the script's shell. Renaming it would take a lockfile,
 * which is the subject of the profile `pid-files`. */
static bool has_own_pid(const struct lock_table *table, const struct script *script, uint64_t id)
{
    char text[HOLDERS_TEXT_BYTES + 1] = "";

    lock_table_read_inode(table, id, 0, text, HOLDERS_TEXT_BYTES);
    return strtoul(text, NULL, 10) == pid_of(script, SCRIPT_SHELL);
}

enum change { CHANGE_TOUCH, CHANGE_WRITE, CHANGE_RENAME, CHANGE_REMOVE };

/* Modifies whichever file now has the name of the script's lockfile or, if that is a directory, the
 * file in it. */
static void change(struct server *server, struct script *script, enum change how)
{
    const struct lock_table *table = node_table(node_of(server));
    struct inode_view found;

    close_file(server, script);
    if (!lock_table_get_inode(table, holders_look_up(table, script->name), &found))
        return;
    const uint64_t within = lock_table_look_up(table, found.id, ROOT_NAME_WITHIN);
    struct node_request request = {.op = NODE_OP_UNLINK, .inode = found.id | TREE_ORDINARY};
    if (how == CHANGE_TOUCH) {
        request.op = NODE_OP_SETATTR;
        request.setattr.valid = NODE_SET_TIMES | NODE_SET_MTIME;
        /* The oracle identifies a call by its group id, and SETATTR logs only this one. */
        request.setattr.gid = (uint32_t)holders_of(server->sim)->calls_count;
        request.setattr.mtime_ns = (int64_t)server->sim->now_us;
        send(server, script, request);
    } else if (how == CHANGE_WRITE && (within != 0 || found.type == FILE_PLAIN)) {
        request.op = NODE_OP_OPEN;
        request.inode = script->inode = (within != 0 ? within : found.id) | TREE_ORDINARY;
        request.open.write = true;
        request.open.truncate = callers_draw(server, 2) == 0;
        send(server, script, request);
    } else if (how == CHANGE_RENAME && !has_own_pid(table, script, found.id)) {
        request.op = NODE_OP_RENAME;
        request.rename.inode = directory_of(server, script);
        request.rename.name = holders_name((script->name + 2) % HOLDERS_NAMES);
        send_by_name(server, script, request);
    } else if (within != 0) {
        request.name = ROOT_NAME_WITHIN;
        send(server, script, request);
    } else {
        request.op = found.type == FILE_DIRECTORY ? NODE_OP_RMDIR : NODE_OP_UNLINK;
        send_by_name(server, script, request);
    }
}

static enum change draw_change(struct server *server)
{
    return callers_draw(server, 2) ? CHANGE_REMOVE
                                   : (enum change)callers_draw(server, CHANGE_REMOVE);
}

/* Decides at random whether to break a lockfile. Those of unavailable machines are rarely broken,
 * so that they get a chance to expire. */
static bool wants_to_break(struct server *server, const struct script *script)
{
    const struct holders_world *holders = holders_of(server->sim);
    const size_t creator = holders->names[script->name].creator;

    if (creator == 0 || server->sim->now_us > holders->scripts[creator].until_us + LONG_HOLD_US)
        return true;
    const struct server *there = server_by_id(server->sim, holders->scripts[creator].node);
    const bool is_away =
        there == NULL || !node_kind_can_be_asked(there) || node_leader(node_of(there)) == 0 ||
        memcmp(node_kind_of(there)->boot_id, holders->scripts[creator].boot_id, BOOT_ID_BYTES) != 0;
    return callers_draw(server, is_away ? 200 : 4) == 0;
}

static void hold(struct server *server, struct script *script)
{
    const uint64_t what = callers_draw(server, 24);

    if (server->sim->now_us >= script->until_us) {
        script->step = SCRIPT_BREAKS;
        if (what < 12)
            change(server, script, CHANGE_REMOVE);
    } else if (what < 3) {
        end_processes(server, script, SCRIPT_CHILD);
    } else if (what < 6) {
        change(server, script, script->has_lost ? draw_change(server) : CHANGE_TOUCH);
    } else if (what == 6 && script->has_lost) {
        script->until_us = 0;
    }
}

void callers_holders_act(struct server *server)
{
    const unsigned place = (unsigned)callers_draw(server, HOLDERS_SCRIPTS);
    struct script *script = script_at(server, place);

    if (script->asks)
        return;
    if (!script_lives(server->sim, script, SCRIPT_SHELL | SCRIPT_CHILD))
        begin(server, place);
    else if (script->step == SCRIPT_HOLDS && !server->sim->recovering)
        hold(server, script);
    else if (script->running & SCRIPT_SHELL && callers_draw(server, 4) == 0)
        end_processes(server, script, SCRIPT_SHELL);
    else
        end_processes(server, script, SCRIPT_SHELL | SCRIPT_CHILD);
}

static void begin_hold(struct server *server, struct script *script)
{
    script->step = SCRIPT_HOLDS;
    script->until_us = server->sim->now_us +
                       callers_draw(server, callers_draw(server, 2) ? SHORT_HOLD_US : LONG_HOLD_US);
    world_of(server->sim)->served |= server->sim->recovering;
    if (callers_draw(server, 2) == 0)
        close_file(server, script);
}

void callers_holders_reply(struct server *server, size_t number, enum node_op op,
                           const struct node_reply *reply)
{
    struct script *script = &holders_of(server->sim)->scripts[number];
    const int error = callers_error(reply);
    const bool has_opened = error == 0 && (op == NODE_OP_CREATE || op == NODE_OP_OPEN);
    char text[HOLDERS_TEXT_BYTES + 1];

    script->asks = false;
    server->sim->stats->losers_refused += error == -ESTALE && script->has_lost;
    if (has_opened) {
        script->inode = op == NODE_OP_CREATE ? reply->inode : script->inode;
        script->handle = reply->handle;
    }
    if (has_opened && next_text(script) != SAYS_NOTHING) {
        send(server, script,
             (struct node_request){.op = NODE_OP_WRITE,
                                   .inode = script->inode,
                                   .handle = script->handle,
                                   .write.data = make_text(server, script, text)});
    } else if (script->step != SCRIPT_MAKES) {
        close_file(server, script);
    } else if (error != 0) {
        script->step = SCRIPT_BREAKS;
        if (wants_to_break(server, script))
            change(server, script, draw_change(server));
    } else if (op == NODE_OP_MKDIR && script->text != SAYS_NOTHING) {
        send(server, script,
             (struct node_request){.op = NODE_OP_CREATE,
                                   .inode = reply->inode,
                                   .name = ROOT_NAME_WITHIN,
                                   .open.write = true});
    } else {
        begin_hold(server, script);
    }
}

void callers_holders_daemon_gone(struct server *server)
{
    for (unsigned place = 0; place < HOLDERS_SCRIPTS; place++) {
        struct script *script = script_at(server, place);
        script->asks = false;
        script->handle = 0;
        if (callers_draw(server, 4) == 0)
            script->running = 0;
    }
}

void callers_holders_wind_down(struct server *server)
{
    for (unsigned place = 0; place < HOLDERS_SCRIPTS; place++)
        if (!script_at(server, place)->asks)
            end_processes(server, script_at(server, place),
                          SCRIPT_SHELL | SCRIPT_CHILD | SCRIPT_INIT);
    if (oracle_holders_have_ended(server->sim))
        callers_root_wind_down(server);
}
