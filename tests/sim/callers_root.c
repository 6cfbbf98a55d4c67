/*
 * Simulated programs for the profile `root`.
 *
 * Some create lockfiles in the root or in `files`, with O_EXCL, link, symlink or mkdir, and usually
 * leave them behind. They put a file into each directory, and rename some lockfiles. Others use
 * flock files: they open a name with O_CREAT, lock it without comparing stat and fstat, and unlink
 * it at any time. Occasionally such a name is created in another way. In runs with far nodes, some
 * programs also take manual claims on other names.
 */
#include <inttypes.h>
#include <stdio.h>

#include "fs/lockfs.h"
#include "fs/node/local_state/tree.h"
#include "node_kind.h"

/* A program can tell from a file's mode how the file was created. */
enum { MODE_OF_FLOCK_FILE = 0666, MODE_OF_OTHERS = 0755 };

enum { CLEAN_US = 20000 }; /* time between two removals in the final cleanup */

/* Formats a file name. All contended names end in `.lock`, except for that of the first flock
 * file. */
void root_set_name(struct name *name, uint64_t number)
{
    const int len = snprintf(name->text, sizeof(name->text), "n%" PRIu64 "%s", number,
                             number == 0 || number >= ROOT_NAMES ? "" : ".lock");

    name->span = (struct span){name->text, (size_t)len};
}

bool root_is_in_files(uint64_t number)
{
    return number >= ROOT_NAMES_IN_FILES && number < ROOT_NAMES;
}

static void send_by_name(struct server *server, struct program *program, enum program_step step,
                         struct node_request request)
{
    struct name name = {.text = ""};

    root_set_name(&name, program->name);
    request.inode =
        root_is_in_files(program->name) ? callers_of(server)->ordinary.top : NODE_ROOT_INODE;
    request.name = name.span;
    program_send(server, program, step, request);
}

static uint64_t new_name(struct server *server)
{
    return ROOT_NAMES + world_of(server->sim)->markers++;
}

static void open_name(struct server *server, struct program *program, bool exclusive)
{
    send_by_name(server, program, exclusive ? PROGRAM_MAKES : PROGRAM_OPENS,
                 (struct node_request){.op = NODE_OP_CREATE,
                                       .mode = exclusive ? MODE_OF_OTHERS : MODE_OF_FLOCK_FILE,
                                       .open = {.exclusive = exclusive, .write = true}});
}

/* Removes the file in a directory that is a lockfile. Returns false if there is none. */
static bool remove_within(struct server *server, struct program *program, enum program_step step,
                          uint64_t directory)
{
    if (lock_table_look_up(node_table(node_of(server)), directory, ROOT_NAME_WITHIN) == 0)
        return false;
    program_send(server, program, step,
                 (struct node_request){.op = NODE_OP_UNLINK,
                                       .inode = directory | TREE_ORDINARY,
                                       .name = ROOT_NAME_WITHIN});
    return true;
}

/* Removes the program's name, or first the file in it if it is a directory. The program continues
 * in `step`. */
static void remove_name(struct server *server, struct program *program, enum program_step step)
{
    const struct lock_table *table = node_table(node_of(server));
    const uint64_t directory = root_is_in_files(program->name) ? files_top(table) : LOCK_TABLE_ROOT;
    struct inode_view inode = {.type = FILE_PLAIN};
    struct name name = {.text = ""};

    root_set_name(&name, program->name);
    lock_table_get_inode(table, lock_table_look_up(table, directory, name.span), &inode);
    if (remove_within(server, program, step, inode.id))
        return;
    const bool is_directory =
        inode.type == FILE_DIRECTORY || lock_table_find(table, directory, name.span) != 0;
    send_by_name(server, program, step,
                 (struct node_request){.op = is_directory ? NODE_OP_RMDIR : NODE_OP_UNLINK});
}

static void rename_lockfile(struct server *server, struct program *program)
{
    const bool in_files = root_is_in_files(program->name);
    struct name to = {.text = ""};

    root_set_name(&to, in_files ? ROOT_NAMES - 1 : ROOT_NAMES_IN_FILES - 1);
    send_by_name(
        server, program, PROGRAM_ENDS,
        (struct node_request){
            .op = NODE_OP_RENAME,
            .rename = {.inode = in_files ? callers_of(server)->ordinary.top : NODE_ROOT_INODE,
                       .name = to.span}});
}

static void make_name(struct server *server, struct program *program)
{
    const uint64_t how = callers_draw(server, 5);

    if (how == 0) {
        send_by_name(
            server, program, PROGRAM_MAKES,
            (struct node_request){.op = NODE_OP_SYMLINK,
                                  .symlink.target = {callers_draw(server, 2) ? "7" : "x", 1}});
    } else if (how == 1 && (root_is_in_files(program->name) || program->name < ROOT_FLOCK_NAMES)) {
        send_by_name(server, program, PROGRAM_MAKES, (struct node_request){.op = NODE_OP_MKDIR});
    } else if (how == 2 && !root_is_in_files(program->name)) {
        program->old_name = program->name;
        program->name = new_name(server);
        program->links = true;
        open_name(server, program, true);
    } else {
        open_name(server, program, true);
    }
}

/* Returns true for the first program of a node. It keeps the lockfile of an unreachable machine
 * open, and locks that file after it has expired. */
static bool is_patient(const struct server *server, const struct program *program)
{
    return program_pid(server, program) == 1 && !server->sim->recovering;
}

/* Opens an unnamed file for a manual claim. Its name is visible only while it has a manual claim,
 * or the claims that follow one (rule C27). */
static void open_for_manual_claim(struct server *server, struct program *program)
{
    struct name name = {.text = ""};

    callers_set_name(&name, 'm', callers_draw(server, 2));
    program_send(server, program, PROGRAM_KEEPS,
                 (struct node_request){.op = NODE_OP_CREATE,
                                       .inode = NODE_ROOT_INODE,
                                       .name = name.span,
                                       .mode = 01666,
                                       .open = {.write = true, .unnamed = true}});
}

static void go_on_with_manual_claim(struct server *server, struct program *program, enum node_op op,
                                    const struct node_reply *reply)
{
    const struct lockfs_manual manual = {.duration_ms = server->sim->plan.ttl_ms / 4,
                                         .holder = "a"};
    struct node_request request = {.op = op == NODE_OP_CREATE ? NODE_OP_IOC_GIVE_BACK
                                                              : NODE_OP_IOC_KEEP,
                                   .structure = {(const char *)&manual, sizeof(manual)}};

    if (op != NODE_OP_CREATE && (op != NODE_OP_FLOCK || callers_draw(server, 2) == 0)) {
        program_end(server, program);
        return;
    }
    if (op == NODE_OP_CREATE) {
        program->inode = reply->inode;
        program->handle = reply->handle;
    }
    if (op == NODE_OP_CREATE && callers_draw(server, 3) != 0)
        request = (struct node_request){
            .op = NODE_OP_FLOCK, .flock = {NODE_FLOCK_EXCLUSIVE, callers_draw(server, 2) == 0}};
    program_send_by_handle(server, program, PROGRAM_KEEPS, request);
}

static void begin(struct server *server, struct program *program)
{
    const uint64_t what =
        is_patient(server, program) ? 5 + callers_draw(server, 4) : callers_draw(server, 40);

    program->name = what < 10
                        ? ROOT_FLOCK_NAMES + callers_draw(server, ROOT_NAMES - ROOT_FLOCK_NAMES)
                        : callers_draw(server, ROOT_FLOCK_NAMES);
    const bool removes_in_cut = what < 2 && node_leader(node_of(server)) == 0;
    if (!removes_in_cut && (what < 6 || what == 10 || what == 11)) {
        make_name(server, program);
    } else if (!removes_in_cut && what < 9) {
        send_by_name(server, program, PROGRAM_COMPARES,
                     (struct node_request){.op = NODE_OP_LOOKUP});
    } else if (what == 9 && callers_draw(server, 4) == 0) {
        rename_lockfile(server, program);
    } else if (what < 18) {
        remove_name(server, program, PROGRAM_ENDS);
    } else {
        if (what < 21)
            /* New names push older flock files towards eviction. */
            program->name = new_name(server);
        open_name(server, program, false);
    }
}

static void use_open_file(struct server *server, struct program *program)
{
    const bool waits = callers_draw(server, 2) == 0;

    if (is_patient(server, program)) {
        const uint64_t inode = tree_ordinary_id(program->inode);
        server->sim->stats->expired_asked_for += oracle_has_expired(server->sim, inode);
        if (oracle_may_expire(server->sim, inode))
            return;
    }
    if (program->name >= ROOT_FLOCK_NAMES && !program->is_flock_file &&
        !oracle_has_expired(server->sim, tree_ordinary_id(program->inode)) &&
        callers_draw(server, 8) != 0) {
        program_end(server, program);
        return;
    }
    if (program->name < ROOT_FLOCK_NAMES && callers_draw(server, 4) == 0) {
        remove_name(server, program, PROGRAM_OPENS);
        return;
    }
    if (callers_draw(server, 4) == 0)
        program_send_by_handle(
            server, program, PROGRAM_LOCKS,
            (struct node_request){.op = NODE_OP_SETLK,
                                  .fcntl = {NODE_FLOCK_EXCLUSIVE, waits, program->handle, 0, 9}});
    else
        program_send_by_handle(
            server, program, PROGRAM_LOCKS,
            (struct node_request){.op = NODE_OP_FLOCK, .flock = {NODE_FLOCK_EXCLUSIVE, waits}});
}

static void work_inside(struct server *server, struct program *program)
{
    const uint64_t what = callers_draw(server, 6);

    if (what < 2)
        program_end(server, program);
    else if (what == 2)
        program_send_by_handle(
            server, program, PROGRAM_INSIDE,
            (struct node_request){.op = NODE_OP_WRITE, .write.data = {"7\n", 2}});
    else if (what < 5 && program->name < ROOT_NAMES)
        remove_name(server, program, PROGRAM_INSIDE);
}

void callers_root_act(struct server *server)
{
    struct programs *callers = &callers_of(server)->ordinary;
    struct program *program = &callers->programs[callers_draw(server, FILES_PROGRAMS)];

    if (program->asks)
        return;
    if (callers->top == 0)
        program_find_top(server, program);
    else if (program->step == PROGRAM_IDLE && server->sim->plan.far_us != 0 &&
             callers_draw(server, 6) == 0)
        open_for_manual_claim(server, program);
    else if (program->step == PROGRAM_IDLE)
        begin(server, program);
    else if (program->step == PROGRAM_OPENS)
        use_open_file(server, program);
    else
        work_inside(server, program);
}

static void made(struct server *server, struct program *program, enum node_op op,
                 const struct node_reply *reply)
{
    if (op == NODE_OP_CREATE) {
        program->inode = reply->inode;
        program->handle = reply->handle;
        program->step = PROGRAM_OPENS;
    }
    if (!program->links && program->name < ROOT_FLOCK_NAMES && op != NODE_OP_CREATE) {
        remove_name(server, program, PROGRAM_ENDS);
    } else if (op == NODE_OP_MKDIR && callers_draw(server, 4) != 0) {
        program_send(server, program, PROGRAM_OPENS,
                     (struct node_request){.op = NODE_OP_CREATE,
                                           .inode = reply->inode,
                                           .name = ROOT_NAME_WITHIN,
                                           .mode = MODE_OF_OTHERS,
                                           .open.write = true});
    } else if (!program->links && op != NODE_OP_CREATE) {
        program_end(server, program);
    } else if (program->links) {
        const uint64_t temporary = program->name;
        program->name = program->old_name;
        program->old_name = temporary;
        send_by_name(server, program, PROGRAM_MAKES,
                     (struct node_request){.op = NODE_OP_LINK, .link.inode = program->inode});
    } else if (program->name >= ROOT_FLOCK_NAMES && callers_draw(server, 2) == 0) {
        /* Write some content, because an expired lockfile with content is set aside rather than
         * deleted. */
        program_send_by_handle(server, program, PROGRAM_ENDS,
                               (struct node_request){.op = NODE_OP_WRITE, .write.data = {"x", 1}});
    }
}

/* Removes the temporary name, whether or not link(2) has succeeded. */
static void linked(struct server *server, struct program *program)
{
    program->name = program->old_name;
    remove_name(server, program, PROGRAM_OPENS);
}

void callers_root_reply(struct server *server, unsigned at, enum node_op op,
                        const struct node_reply *reply)
{
    struct programs *callers = &callers_of(server)->ordinary;
    struct program *program = &callers->programs[at - 1];
    const int error = callers_error(reply);

    program->asks = false;
    if (op == NODE_OP_LINK) {
        linked(server, program);
    } else if ((op == NODE_OP_UNLINK || op == NODE_OP_RMDIR) && program->step != PROGRAM_ENDS) {
        return;
    } else if (error != 0) {
        program_end(server, program);
    } else if (program->step == PROGRAM_KEEPS) {
        go_on_with_manual_claim(server, program, op, reply);
    } else if (program->step == PROGRAM_MAKES) {
        made(server, program, op, reply);
    } else if (op == NODE_OP_GETATTR) {
        if (program->must_fail && reply->attr.ino == ino_of_id(tree_ordinary_id(program->inode)))
            sim_fail(server->sim, SIM_SAFETY,
                     "server %" PRIu64 " shows a lockfile that has expired", server->id);
        program_end(server, program);
    } else if (program->step == PROGRAM_COMPARES &&
               (reply->attr.type != NODE_FILE || callers_draw(server, 4) == 0)) {
        program->inode = reply->inode;
        program->must_fail = oracle_has_expired(server->sim, tree_ordinary_id(reply->inode));
        program_send_by_handle(server, program, PROGRAM_ENDS,
                               (struct node_request){.op = NODE_OP_GETATTR});
    } else if (program->step == PROGRAM_COMPARES) {
        program->inode = reply->inode;
        program_send_by_handle(
            server, program, PROGRAM_OPENS,
            (struct node_request){.op = NODE_OP_OPEN,
                                  .open.write = program_pid(server, program) != FILES_PROGRAMS});
    } else if (op == NODE_OP_OPEN) {
        program->handle = reply->handle;
    } else if (op == NODE_OP_CREATE) {
        program->inode = reply->inode;
        program->handle = reply->handle;
        program->is_flock_file = reply->attr.mode == MODE_OF_FLOCK_FILE;
    } else if (program->step == PROGRAM_LOCKS) {
        program->step = PROGRAM_INSIDE;
        oracle_root_locked(server, program);
        world_of(server->sim)->served |= server->sim->recovering;
    } else if (program->step != PROGRAM_INSIDE) {
        if (op == NODE_OP_LOOKUP && program->step == PROGRAM_ENDS)
            callers->top = reply->inode;
        program_end(server, program);
    }
}

/* Removes one name from a directory. The choice is random, because this node is not allowed to
 * remove some of them. */
/* Breaks a lockfile that stays although its machine will never return, as an operator would. */
static bool break_if_stranded(struct server *server, const struct dentry_view *name)
{
    const struct lock_table *table = node_table(node_of(server));
    struct lockfile_view lockfile;
    struct inode_view inode;

    if (name->id == 0 || !lock_table_next_lockfile(table, 0, name->id - 1, &lockfile) ||
        lockfile.id != name->id || !lockfile.is_stranded ||
        !lock_table_get_inode(table, name->inode, &inode))
        return false;
    const struct server *owner = server_by_id(server->sim, lockfile.node);
    const struct command command = {
        .type = COMMAND_FILE_BREAK, .lock = inode.lock, .inode = inode.id};
    if (owner != NULL && !owner->held_down)
        return false;
    node_kind_step(server, &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND,
                                                .member_command = &command});
    return true;
}

static void clean(struct server *server, struct program *cleaner, uint64_t directory,
                  uint64_t inode)
{
    const struct lock_table *table = node_table(node_of(server));
    struct dentry_view dentry = {.id = 0};
    struct dentry_view chosen = {.id = 0};
    uint64_t count = 0;

    while (lock_table_next_dentry(table, directory, dentry.id, &dentry))
        if (!oracle_is_abandoned(server->sim, dentry.inode) && callers_draw(server, ++count) == 0)
            chosen = dentry;
    if (count != 0 && !break_if_stranded(server, &chosen) &&
        !remove_within(server, cleaner, PROGRAM_ENDS, chosen.inode))
        program_send(server, cleaner, PROGRAM_ENDS,
                     (struct node_request){.op = chosen.type == FILE_DIRECTORY ? NODE_OP_RMDIR
                                                                               : NODE_OP_UNLINK,
                                           .inode = inode,
                                           .name = {chosen.name, chosen.name_len}});
}

void callers_root_wind_down(struct server *server)
{
    struct programs *callers = &callers_of(server)->ordinary;
    struct program *cleaner = &callers->programs[0];

    programs_end_idle(server);
    if (cleaner->asks || server->sim->now_us < callers->cleaned_us + CLEAN_US)
        return;
    callers->cleaned_us = server->sim->now_us;
    if (callers->top == 0)
        callers_root_act(server);
    else if (callers_draw(server, 2) == 0)
        clean(server, cleaner, LOCK_TABLE_ROOT, NODE_ROOT_INODE);
    else
        clean(server, cleaner, files_top(node_table(node_of(server))), callers->top);
}
