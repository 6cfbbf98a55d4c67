/*
 * Simulates how the kernel retries open(2) with O_EXCL, or unlink(2), after ESTALE (rule C34). The
 * second attempt may pause before any request, may find the directory's attributes in its cache,
 * and may end early as if the caller were killed.
 *
 * The oracle counts the committed log entries of each system call. A successful call must have one.
 * An unlink must not have two, and must not fail with ENOENT for a file that it has removed itself.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "server_node.h"

enum { LONG_PAUSE_US = 3 * LIMIT_RESTART_MS * 1000 };

void kernel_begin_call(struct server *server, const struct node_request *request)
{
    struct kernel_call *call = &callers_of(server)->calls[request->slot];

    call->step = CALL_NONE;
    if (request->thread == 0 || request->name.len > sizeof(call->name) ||
        !(request->op == NODE_OP_UNLINK ||
          (request->op == NODE_OP_CREATE && request->open.exclusive)) ||
        !lock_table_is_lockfile_name(node_table(node_of(server)), request->name))
        return;
    *call = (struct kernel_call){.step = CALL_FIRST_ATTEMPT,
                                 .request = *request,
                                 .incarnation = node_inspect_incarnation(node_of(server)),
                                 .seq = node_inspect_seq(node_of(server)),
                                 .follows_deferred =
                                     node_inspect_has_deferred_removals(node_of(server))};
    call->request.name.data = memcpy(call->name, request->name.data, request->name.len);
    if (request->lineage != NULL)
        call->request.lineage = memcpy(&call->lineage, request->lineage, sizeof(call->lineage));
    for (size_t i = 0; i < request->ancestors_count; i++)
        call->ancestors[i] = request->ancestors[i];
    call->request.ancestors = call->ancestors;
    /* Nodes force a retry only in busy directories, which the few simulated callers seldom produce
     * by themselves. */
    if (callers_draw(server, 2) == 0)
        node_inspect_make_busy(node_of(server), request->inode, callers_draw(server, 4));
}

bool kernel_has_locked(const struct server *server, uint64_t directory)
{
    const struct node_callers *callers = callers_of(server);

    for (uint32_t slot = 1; slot < CALLERS_SLOTS; slot++) {
        const struct kernel_call *call = &callers->calls[slot];
        if (callers->asks[slot].used && call->request.inode == directory &&
            (call->step == CALL_FIRST_ATTEMPT || call->step == CALL_SECOND_ATTEMPT ||
             (call->step == CALL_LOOKS_UP && call->resumes_us == 0)))
            return true;
    }
    return false;
}

static void send_step(struct server *server, struct kernel_call *call)
{
    const struct node_request *change = &call->request;
    const bool looks_up = call->step == CALL_REVALIDATES || call->step == CALL_LOOKS_UP;
    struct node_event event = {.type = NODE_EVENT_REQUEST, .request = *change};

    if (call->step != CALL_SECOND_ATTEMPT)
        event.request =
            (struct node_request){.op = looks_up ? NODE_OP_LOOKUP : NODE_OP_GETATTR,
                                  .slot = change->slot,
                                  .thread = change->thread,
                                  .uid = change->uid,
                                  .account = change->account,
                                  .inode = change->inode,
                                  .name = {call->name, looks_up ? change->name.len : 0}};
    call->resumes_us = 0;
    call->last_incarnation = node_inspect_incarnation(node_of(server));
    trace_say(server->sim, server, "the kernel goes on: operation %llu, slot %llu",
              event.request.op, change->slot, 0);
    node_kind_step(server, &event);
}

void kernel_resume_calls(struct server *server)
{
    for (uint32_t slot = 1; slot < CALLERS_SLOTS; slot++) {
        struct kernel_call *call = &callers_of(server)->calls[slot];
        if (call->resumes_us != 0 &&
            (call->resumes_us <= server->sim->now_us || server->sim->recovering))
            send_step(server, call);
    }
}

bool kernel_is_in_call(const struct server *server, uint32_t pid)
{
    const struct node_callers *callers = callers_of(server);

    for (uint32_t slot = 1; slot < CALLERS_SLOTS; slot++)
        if (callers->asks[slot].used && callers->calls[slot].step != CALL_NONE &&
            callers->calls[slot].request.process.pid == pid)
            return true;
    return false;
}

/* Returns true if the command was proposed during this system call. One of an earlier call may be
 * committed late, even after its session has lapsed. */
static bool is_proposed_during(const struct server *server, const struct kernel_call *call,
                               const struct command *command)
{
    if (command->incarnation == call->incarnation)
        return command->seq > call->seq;
    return command->incarnation == call->last_incarnation ||
           (node_of(server) != NULL &&
            command->incarnation == node_inspect_incarnation(node_of(server)));
}

void oracle_call_entry(struct server *server, uint32_t slot, const struct command *command)
{
    struct kernel_call *call = &callers_of(server)->calls[slot];
    const struct node_request *request = &call->request;

    call->entries +=
        call->step != CALL_NONE && command->node == server->id &&
        command->type ==
            (request->op == NODE_OP_CREATE ? COMMAND_FILE_CREATE : COMMAND_FILE_UNLINK) &&
        is_proposed_during(server, call, command) && command->process.pid == request->process.pid &&
        command->name.len == request->name.len &&
        memcmp(command->name.data, call->name, command->name.len) == 0;
}

static void judge(struct server *server, const struct kernel_call *call, int error)
{
    const bool unlinks = call->request.op == NODE_OP_UNLINK;

    server->sim->stats->creates_restarted += error == 0 && !unlinks;
    server->sim->stats->unlinks_restarted += error == 0 && unlinks;
    if ((error == 0 && call->entries == 0) ||
        (unlinks && !call->follows_deferred && call->entries > (error == -ENOENT ? 0u : 1u)))
        sim_fail(server->sim, SIM_SAFETY,
                 "server %" PRIu64 " ends a restarted %s with the error %d after %u changes",
                 server->id, unlinks ? "unlink" : "open", -error, call->entries);
}

/* The error with which the kernel ends the call after this reply, or 0 if it goes on. */
static int error_of_step(struct server *server, const struct kernel_call *call,
                         const struct node_reply *reply)
{
    const bool creates = call->request.op == NODE_OP_CREATE;
    const int error = callers_error(reply);

    if (reply->type == NODE_REPLY_ENTRY)
        callers_forget_inode(server, reply->inode);
    if (call->step == CALL_LOOKS_UP && creates)
        return error == -ENOENT ? 0 : error != 0 ? error : -EEXIST;
    return call->step == CALL_FIRST_ATTEMPT || call->step == CALL_REVALIDATES ? 0 : error;
}

bool kernel_continues_call(struct server *server, struct node_reply *reply)
{
    struct kernel_call *call = &callers_of(server)->calls[reply->slot];

    if (call->step == CALL_NONE ||
        (call->step == CALL_FIRST_ATTEMPT && callers_error(reply) != -ESTALE))
        return false;
    int error = error_of_step(server, call, reply);
    if (call->step == CALL_SECOND_ATTEMPT) {
        judge(server, call, error);
        return false;
    }
    if (error == 0 && !server->sim->recovering && callers_draw(server, 64) == 0)
        error = -EINTR;
    if (error != 0) {
        judge(server, call, error);
        *reply = (struct node_reply){.slot = reply->slot, .type = NODE_REPLY_ERROR, .error = error};
        return false;
    }
    do
        call->step++;
    while (call->step < CALL_LOOKS_UP && callers_draw(server, 3) == 0);
    if (callers_draw(server, 4) != 0)
        send_step(server, call);
    else
        call->resumes_us = server->sim->now_us +
                           (callers_draw(server, 8) ? 0 : callers_draw(server, LONG_PAUSE_US));
    return true;
}
