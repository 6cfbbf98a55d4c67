/*
 * Simulated programs for the profile `files`. Most of them open a file, lock it, check with stat
 * and fstat that it still has its name, and are then "inside" their critical section, where they
 * write and read. Meanwhile others unlink, rename and link the same names, break locks, or lock by
 * creating a name of their own.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "node_kind.h"

enum { LONG_WRITE_BYTES = LIMIT_CONTENT_BYTES + 8 };

static void send_by_name(struct server *server, struct program *program, enum program_step step,
                         struct node_request request)
{
    struct name name = {.text = ""};

    callers_set_name(&name, 'g', program->name);
    request.inode = callers_of(server)->ordinary.top;
    request.name = name.span;
    const struct lock_table *table = node_table(node_of(server));
    if ((step == PROGRAM_MAKES || request.op == NODE_OP_LINK ||
         (step == PROGRAM_OPENS && request.open.exclusive)) &&
        lock_table_look_up(table, files_top(table), name.span) == 0)
        files_maybe_deafen(server, step == PROGRAM_MAKES);
    program_send(server, program, step, request);
}

/* Returns true if a program in its critical section has lost its lock, although the name still
 * leads to its file. */
static bool has_lost_its_file(struct server *server, const struct program *program)
{
    const struct lock_table *table = node_table(node_of(server));
    struct name name = {.text = ""};

    callers_set_name(&name, 'g', program->name);
    return program->step == PROGRAM_INSIDE && node_kind_can_be_asked(server) &&
           !oracle_program_holds(server, program) &&
           lock_table_look_up(table, files_top(table), name.span) ==
               tree_ordinary_id(program->inode);
}

static void remove_name(struct server *server, struct program *program)
{
    if (files_are_spared(server->sim))
        return;
    if (callers_draw(server, 2) == 0) {
        send_by_name(server, program, PROGRAM_FINDS_OLD_NAME,
                     (struct node_request){.op = NODE_OP_LOOKUP});
        return;
    }
    program->must_fail = has_lost_its_file(server, program);
    send_by_name(server, program, PROGRAM_ENDS, (struct node_request){.op = NODE_OP_UNLINK});
}

/* Sends the RENAME request. Like the kernel, skips it if both lookups have found the same inode. */
static void rename_name(struct server *server, struct program *program)
{
    struct name to = {.text = ""};

    if (program->replaced == program->renamed && program->name != program->old_name)
        sim_fail(server->sim, SIM_SAFETY,
                 "the kernel of server %" PRIu64 " lets a rename succeed that was never logged",
                 server->id);
    if (program->replaced == program->renamed || files_are_spared(server->sim)) {
        program_end(server, program);
        return;
    }
    callers_set_name(&to, 'g', program->name);
    program->name = program->old_name;
    send_by_name(server, program, PROGRAM_ENDS,
                 (struct node_request){
                     .op = NODE_OP_RENAME,
                     .rename = {.inode = callers_of(server)->ordinary.top, .name = to.span}});
}

/* The next request of a rename is sent in a later step, so other nodes can act in between. */
static void continue_rename(struct server *server, struct program *program)
{
    if (program->step == PROGRAM_FINDS_NEW_NAME) {
        rename_name(server, program);
        return;
    }
    program->old_name = program->name;
    program->name = callers_draw(server, FILES_NAMES);
    send_by_name(server, program, PROGRAM_FINDS_NEW_NAME,
                 (struct node_request){.op = NODE_OP_LOOKUP});
}

static void begin(struct server *server, struct program *program)
{
    const uint64_t what = callers_draw(server, 10);

    program->name = callers_draw(server, FILES_NAMES);
    if (what == 0) {
        remove_name(server, program);
    } else if (what == 1) {
        program->name = FILES_NAMES + world_of(server->sim)->markers++;
        send_by_name(server, program, PROGRAM_MAKES,
                     (struct node_request){.op = callers_draw(server, 2) == 0 ? NODE_OP_MKDIR
                                                                              : NODE_OP_SYMLINK,
                                           .symlink.target = {"owner", 5}});
    } else {
        send_by_name(
            server, program, PROGRAM_OPENS,
            (struct node_request){.op = NODE_OP_CREATE, .open = {.exclusive = what < 5, true}});
    }
}

static void work_inside(struct server *server, struct program *program);

/* Breaks the lock on the program's file. Holders on this node act immediately afterwards, so that
 * their writes race with the break. */
static void force(struct server *server, struct program *program)
{
    program_send_by_handle(server, program, PROGRAM_ENDS,
                           (struct node_request){.op = NODE_OP_IOC_FORCE});
    for (unsigned i = 0; i < FILES_PROGRAMS; i++) {
        struct program *other = &callers_of(server)->ordinary.programs[i];
        if (other->step == PROGRAM_INSIDE && !other->asks)
            work_inside(server, other);
    }
}

/* Locks, links or breaks the open file. A run uses either flock or fcntl throughout, because the
 * two do not exclude each other. */
static void use_open_file(struct server *server, struct program *program)
{
    const uint64_t what = callers_draw(server, 10);
    struct node_request request = {.op = NODE_OP_FLOCK, .flock = {NODE_FLOCK_EXCLUSIVE, what < 5}};

    if (server->sim->options.seed % 2 == 0)
        request = (struct node_request){
            .op = NODE_OP_SETLK, .fcntl = {NODE_FLOCK_EXCLUSIVE, what < 5, program->handle, 0, 9}};
    if (what == 0) {
        force(server, program);
    } else if (what == 1) {
        program->name = callers_draw(server, FILES_NAMES);
        send_by_name(server, program, PROGRAM_ENDS,
                     (struct node_request){.op = NODE_OP_LINK, .link.inode = program->inode});
    } else {
        program_send_by_handle(server, program, PROGRAM_LOCKS, request);
    }
}

/* Takes a random action in the critical section. Each write ends with a unique number, the marker,
 * which has the same file offset in short and long writes. */
static void work_inside(struct server *server, struct program *program)
{
    static char data[LONG_WRITE_BYTES];
    const uint64_t what = callers_draw(server, 8);
    const size_t offset = what == 2 ? 0 : LIMIT_CONTENT_BYTES;
    struct node_request request = {
        .op = NODE_OP_READ,
        .read = {.offset = LIMIT_CONTENT_BYTES, .size = sizeof program->marker}};

    if (what == 0) {
        program_end(server, program);
        return;
    }
    if (what == 1) {
        remove_name(server, program);
        return;
    }
    if (what < 6 && !files_are_spared(server->sim)) {
        program->marker = ++world_of(server->sim)->markers;
        memcpy(data + LIMIT_CONTENT_BYTES, &program->marker, sizeof program->marker);
        request = (struct node_request){
            .op = NODE_OP_WRITE,
            .write = {.offset = offset, .data = {data + offset, sizeof data - offset}}};
    }
    program_send_by_handle(server, program, PROGRAM_INSIDE, request);
}

static void enter(struct server *server, struct program *program)
{
    program->step = PROGRAM_INSIDE;
    oracle_program_enters(server, program);
    if (server->sim->recovering)
        world_of(server->sim)->served = true;
}

void callers_files_act(struct server *server)
{
    struct programs *callers = &callers_of(server)->ordinary;
    struct program *program = &callers->programs[callers_draw(server, FILES_PROGRAMS)];

    if (program->asks)
        return;
    if (callers->top == 0)
        program_find_top(server, program);
    else if (program->step == PROGRAM_IDLE)
        begin(server, program);
    else if (program->step == PROGRAM_OPENS)
        use_open_file(server, program);
    else if (program->step != PROGRAM_INSIDE)
        continue_rename(server, program);
    else
        work_inside(server, program);
}

static void on_reply_inside(struct server *server, struct program *program,
                            const struct node_reply *reply)
{
    if (reply->type == NODE_REPLY_WRITTEN && reply->number == LIMIT_CONTENT_BYTES)
        program->marker = 0; /* a partial write, which did not reach the marker */
    if (reply->type != NODE_REPLY_DATA || program->marker == 0)
        return;
    if (reply->data.len != sizeof program->marker ||
        memcmp(reply->data.data, &program->marker, sizeof program->marker) != 0)
        sim_fail(server->sim, SIM_SAFETY,
                 "a holder on server %" PRIu64 " does not read what it has written", server->id);
}

static void on_error_reply(struct server *server, struct program *program, int error)
{
    struct programs *callers = &callers_of(server)->ordinary;

    if (program->step == PROGRAM_FINDS_NEW_NAME && error == -ENOENT)
        return;
    if (program->step == PROGRAM_COMPARES && error == -ENOENT)
        oracle_name_seen(server, program, 0);
    if (program->step == PROGRAM_MAKES && error == -ETIMEDOUT &&
        callers->given_up_count < FILES_GIVEN_UP) {
        callers->given_up[callers->given_up_count++] = program->name;
        callers->given_up_us = server->sim->now_us;
    }
    if (program->step == PROGRAM_INSIDE && error == -ESTALE &&
        oracle_program_holds(server, program))
        sim_fail(server->sim, SIM_SAFETY,
                 "a holder on server %" PRIu64 " gets ESTALE, and has lost nothing", server->id);
    program_end(server, program);
}

void callers_files_reply(struct server *server, unsigned at, enum node_op op,
                         const struct node_reply *reply)
{
    struct programs *callers = &callers_of(server)->ordinary;
    struct program *program = &callers->programs[at - 1];

    program->asks = false;
    if (callers_error(reply) != 0) {
        on_error_reply(server, program, reply->error);
        return;
    }
    if (program->must_fail)
        sim_fail(server->sim, SIM_SAFETY,
                 "a program on server %" PRIu64 " removes the file whose lock it has lost",
                 server->id);
    switch (program->step) {
    case PROGRAM_OPENS:
        if (program->asked_us > callers->given_up_us)
            oracle_names_undone(server);
        program->inode = reply->inode;
        program->handle = reply->handle;
        program->epoch = oracle_name_seen(server, program, tree_ordinary_id(reply->inode));
        break;
    case PROGRAM_LOCKS:
        if (callers_draw(server, 2) == 0)
            enter(server, program); /* skip the comparison of stat and fstat */
        else
            send_by_name(server, program, PROGRAM_COMPARES,
                         (struct node_request){.op = NODE_OP_LOOKUP});
        break;
    case PROGRAM_COMPARES:
        program->epoch = oracle_name_seen(server, program, tree_ordinary_id(reply->inode));
        if (tree_ordinary_id(reply->inode) == tree_ordinary_id(program->inode))
            enter(server, program);
        else
            program_end(server, program);
        break;
    case PROGRAM_INSIDE:
        on_reply_inside(server, program, reply);
        break;
    case PROGRAM_FINDS_OLD_NAME:
        program->renamed = reply->inode;
        break;
    case PROGRAM_FINDS_NEW_NAME:
        program->replaced = reply->inode;
        break;
    case PROGRAM_MAKES:
        send_by_name(
            server, program, PROGRAM_ENDS,
            (struct node_request){.op = op == NODE_OP_MKDIR ? NODE_OP_RMDIR : NODE_OP_UNLINK});
        break;
    default:
        if (op == NODE_OP_LOOKUP)
            callers->top = reply->inode;
        program_end(server, program);
        break;
    }
}

void callers_files_wind_down(struct server *server)
{
    struct programs *callers = &callers_of(server)->ordinary;
    const struct lock_table *table = node_table(node_of(server));
    struct program *cleaner = &callers->programs[0];
    struct dentry_view dentry;

    programs_end_idle(server);
    if (cleaner->asks || !lock_table_next_dentry(table, files_top(table), 0, &dentry))
        return;
    const struct span name = {dentry.name, dentry.name_len};
    if (callers->top == 0)
        program_find_top(server, cleaner);
    else
        program_send(server, cleaner, PROGRAM_ENDS,
                     (struct node_request){.op = dentry.type == FILE_DIRECTORY ? NODE_OP_RMDIR
                                                                               : NODE_OP_UNLINK,
                                           .inode = callers->top,
                                           .name = name});
}
