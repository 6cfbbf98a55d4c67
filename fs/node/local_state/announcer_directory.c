/*
 * Serves the hidden directory `.lockfs/announcer` (rule C32).
 *
 * The kernel sends inotify(7) events only for its own system calls. So a file that was removed or
 * renamed in another way briefly gets a second name here, on which a process called the announcer
 * repeats the operation. Nothing in this directory changes the lock table.
 */
#include <errno.h>

#include "local.h"

/* The directory's inode number. It cannot collide with another, because no inode has the slot 0. */
#define DIRECTORY_NUMBER tree_number(0, CONTROL_LOCKFS)

enum { DIRECTORY_ATTR_VALID_MS = 3600 * 1000 };

static struct node_reply directory_reply(const struct requests *requests, uint32_t slot,
                                         enum node_reply_type type)
{
    return (struct node_reply){.slot = slot,
                               .type = type,
                               .inode = DIRECTORY_NUMBER,
                               .attr_valid_ms = DIRECTORY_ATTR_VALID_MS,
                               .attr = {.ino = ANNOUNCER_DIRECTORY_INO,
                                        .type = NODE_DIRECTORY,
                                        .mode = 0700,
                                        .uid = requests->step->config.uid,
                                        .nlink = 2}};
}

/* Parses the inode number in a name such as "r42". Returns 0 if the name has none. */
static uint64_t number_in(struct span name)
{
    uint64_t number;
    return text_parse_number((struct span){name.data + 1, name.len - 1}, &number) ? number : 0;
}

/* Replies with an entry for the announced file. The kernel applies these attributes to the real
 * inode, so they must be accurate if the file still exists. A different size would make the kernel
 * drop mapped pages. */
static int reply_file(struct requests *requests, uint32_t slot, struct watchable *file,
                      enum announcement_kind kind)
{
    struct node_reply reply = {.slot = slot, .type = NODE_REPLY_ENTRY, .inode = file->number};
    if (local__attr(requests, file->number, &reply.attr))
        reply.attr = (struct node_attr){.ino = ino_of_id(tree_ordinary_id(file->number)),
                                        .type = file->type,
                                        .size = file->size};
    if (kind == ANNOUNCE_REMOVAL)
        reply.attr.nlink = 1; /* the announcer's unlink will reduce this to 0 */
    if (kind == ANNOUNCE_DIRECTORY)
        reply.attr.nlink = 0;
    if (file->number & TREE_ORDINARY)
        file->lookups++;
    else
        tree_at(&requests->tree, tree_slot(file->number))->lookups++;
    return local__reply(requests, &reply);
}

static int look_up(struct requests *requests, const struct node_request *request)
{
    const enum announcement_kind kind = (enum announcement_kind)request->name.data[0];
    struct watchable *file = local__find_announced(
        requests, number_in(request->name), kind == ANNOUNCE_DONE ? ANNOUNCE_DIRECTORY : kind);
    if (file && kind != ANNOUNCE_DONE)
        return reply_file(requests, request->slot, file, kind);
    if (file)
        local__end_announcement(requests, file);
    return -ENOENT;
}

/* Serves the announcer's unlink, link or rename. Its success makes the kernel send the inotify
 * event, which completes the announcement. */
static int confirm(struct requests *requests, const struct node_request *request,
                   enum announcement_kind kind)
{
    const uint64_t number = kind == ANNOUNCE_LINKS ? request->link.inode : number_in(request->name);
    struct watchable *file = local__find_announced(requests, number, kind);
    if (!file)
        return -ENOENT;
    local__end_announcement(requests, file);
    if (kind == ANNOUNCE_LINKS)
        return reply_file(requests, request->slot, file, kind);
    if (kind == ANNOUNCE_REMOVAL)
        step_emit(requests->step,
                  &(struct node_action){.type = NODE_ACTION_PRUNE, .pruned = number});
    return local__reply_done(requests, request->slot);
}

static int serve_in_directory(struct requests *requests, const struct node_request *request)
{
    const struct node_reply attr = directory_reply(requests, request->slot, NODE_REPLY_ATTR);
    switch (request->op) {
    case NODE_OP_GETATTR:
        return local__reply(requests, &attr);
    case NODE_OP_LOOKUP:
        return look_up(requests, request);
    case NODE_OP_UNLINK:
        return confirm(requests, request, ANNOUNCE_REMOVAL);
    case NODE_OP_LINK:
        return confirm(requests, request, ANNOUNCE_LINKS);
    case NODE_OP_RENAME:
        return request->rename.inode == DIRECTORY_NUMBER ? confirm(requests, request, ANNOUNCE_MOVE)
                                                         : -EPERM;
    default:
        return -EPERM;
    }
}

bool local__serve_announcer(struct requests *requests, const struct node_request *request)
{
    if (request->op == NODE_OP_LOOKUP && request->inode == tree_number(TREE_ROOT, CONTROL_LOCKFS) &&
        text_equals(request->name, ANNOUNCER_DIRECTORY)) {
        const struct node_reply entry = directory_reply(requests, request->slot, NODE_REPLY_ENTRY);
        local__reply(requests, &entry);
        return true;
    }
    if (request->inode != DIRECTORY_NUMBER)
        return false;
    const int error = serve_in_directory(requests, request);
    if (error)
        local__reply_error(requests, request->slot, error);
    return true;
}
