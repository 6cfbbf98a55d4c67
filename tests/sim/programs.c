/*
 * Helpers that send requests for the simulated programs of the profiles `files` and `root`, and end
 * these programs.
 */
#include "node_kind.h"

unsigned program_pid(const struct server *server, const struct program *program)
{
    return 1 + (unsigned)(program - callers_of(server)->ordinary.programs);
}

void program_end(struct server *server, struct program *program)
{
    const struct program ended = *program;

    *program = (struct program){.step = PROGRAM_IDLE};
    if (ended.handle != 0)
        callers_ask_handle(server, NODE_OP_RELEASE, ended.inode, ended.handle,
                           program_pid(server, program));
}

void program_send(struct server *server, struct program *program, enum program_step step,
                  struct node_request request)
{
    const unsigned at = program_pid(server, program);
    const struct caller_request asked = {
        .file = -1, .job = -1, .claim = -1, .read = -1, .program = at};

    request.process = callers_process(server, at);
    request.thread = at;
    program->step = step;
    program->asks = true;
    if (server->sim->plan.workload == PROFILE_ROOT) {
        /* Each name is created by a new process. Its start time is logged, and shows the oracle
         * when the request was made. */
        if (step == PROGRAM_MAKES)
            request.process.start = server->sim->now_us;
        request.uid = at == FILES_PROGRAMS ? 1000 : 0;
    } else {
        program->asked_us = server->sim->now_us;
        if (program->name < FILES_NAMES)
            program->since = oracle_name_version(server->sim, program->name);
    }
    callers_send(server, &asked, &request);
}

void program_send_by_handle(struct server *server, struct program *program, enum program_step step,
                            struct node_request request)
{
    request.inode = program->inode;
    request.handle = program->handle;
    program_send(server, program, step, request);
}

void program_find_top(struct server *server, struct program *program)
{
    program_send(server, program, PROGRAM_ENDS,
                 (struct node_request){
                     .op = NODE_OP_LOOKUP, .inode = NODE_ROOT_INODE, .name = {"files", 5}});
}

void programs_end_idle(struct server *server)
{
    struct programs *callers = &callers_of(server)->ordinary;

    for (unsigned i = 0; i < FILES_PROGRAMS; i++)
        if (!callers->programs[i].asks)
            program_end(server, &callers->programs[i]);
}
