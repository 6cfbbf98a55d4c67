/*
 * Repeats a change that completes a new lockfile, if it was proposed just as the quorum was lost.
 *
 * Had the node known of the loss, the request would have waited for a quorum before proposing
 * anything. So the request is rebuilt from its command, and waits now. The first command may still
 * be applied, and only changes for which that is harmless are repeated.
 */
#include "requests_internal.h"

static void rebuild_setattr(const struct attribute_change *set, struct node_request *request)
{
    static const uint32_t plain[] = {NODE_SET_MODE, NODE_SET_UID, NODE_SET_GID};
    uint32_t valid = set->attributes & ATTRIBUTE_SIZE ? NODE_SET_SIZE : 0;
    for (size_t i = 0; i < sizeof plain / sizeof *plain; i++)
        if (set->attributes & local__attributes_of(plain[i]))
            valid |= plain[i];
    if (set->attributes & ATTRIBUTE_MTIME)
        valid |= NODE_SET_TIMES |
                 (set->attributes & ATTRIBUTE_CHOSEN_MTIME ? NODE_SET_MTIME : NODE_SET_MTIME_NOW);
    request->mode = set->mode;
    request->setattr.valid = valid;
    request->setattr.uid = set->uid;
    request->setattr.gid = set->gid;
    request->setattr.size = set->size;
    request->setattr.mtime_ns = set->mtime_ns;
}

/* Fills in the arguments of the request's operation. Returns false if it cannot be repeated. */
static bool rebuild_arguments(const struct requests *requests, const struct command *command,
                              struct node_request *request)
{
    struct inode_view file;
    if (!(request->inode & TREE_ORDINARY) || !command_is_for_files(command->type) ||
        !lock_table_get_inode(requests->table, command->inode, &file))
        return false;
    request->verdict = &command->file.holder;
    request->ended_namespace = command->file.ended_namespace;
    switch (request->op) {
    case NODE_OP_SETATTR:
        rebuild_setattr(&command->file.set, request);
        return true;
    case NODE_OP_WRITE:
        /* Give an append a fixed offset, so that its data cannot appear twice. */
        request->write.offset = command->file.append ? file.size : command->file.offset;
        request->write.data = command->file.data;
        return true;
    case NODE_OP_OPEN:
        request->open.truncate = request->open.write = true;
        return true;
    case NODE_OP_CREATE:
        request->name = command->name;
        request->mode = command->file.mode;
        request->open.exclusive = command->file.exclusive;
        request->open.write = command->file.writes;
        request->open.truncate = command->file.truncates;
        return true;
    default:
        return false;
    }
}

bool requests__repeat_change(struct requests *requests, struct request *request)
{
    struct command command;
    if (request->written || request->must_not_wait ||
        !inflight__get_change(requests, request, &command))
        return false;
    struct node_request again = {.slot = local__slot_of(requests, request),
                                 .op = request->op,
                                 .process = request->process,
                                 .thread = request->thread,
                                 .uid = request->uid,
                                 .gid = command.gid,
                                 .account = request->account,
                                 .inode = request->inode,
                                 .handle = command.handle,
                                 .pid_namespace = command.pid_namespace};
    if (!rebuild_arguments(requests, &command, &again) ||
        !lockfiles_completes_new(requests, &again) ||
        !lockfiles_keep_waiting(requests, &again, requests->step->now_ms - request->asked_ms))
        return false;
    inflight__finish(requests, request);
    requests__wait_for_quorum(requests, &again);
    return true;
}
