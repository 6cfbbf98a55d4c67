/*
 * Looks up unanswered requests by the sequence number of their command or by their fcntl owner, and
 * classifies them.
 */

#include <assert.h>

#include "inflight.h"

struct request *inflight__find_by_seq(const struct requests *requests, uint64_t seq)
{
    return local__linked(requests, index_find(&requests->inflight->requests_by_seq,
                                              offsetof(struct request, seq), seq));
}

bool inflight__may_become_claim(const struct request *request)
{
    return request->kind == KIND_CREATE || request->kind == KIND_FLOCK ||
           request->kind == KIND_FCNTL || request->kind == KIND_MKDIR;
}

void inflight__set_owner(struct requests *requests, struct request *request, uint64_t owner,
                         uint64_t start, uint64_t end)
{
    assert(request->state == REQUEST_COMMAND && !request->is_of_owner);
    request->owner = owner;
    request->range_start = start;
    request->range_end = end;
    request->is_of_owner = true;
    index_add(&requests->inflight->requests_by_owner,
              local__owner_hash(tree_slot(request->inode), owner),
              local__link_of(requests, request));
}

struct request *inflight__next_of_owner(const struct requests *requests, uint32_t inode,
                                        uint64_t owner, const struct request *after)
{
    const struct index *by_owner = &requests->inflight->requests_by_owner;
    uint32_t at = after ? index_next(by_owner, local__link_of(requests, after))
                        : index_first(by_owner, local__owner_hash(inode, owner));
    for (; at; at = index_next(by_owner, at)) {
        struct request *request = local__linked(requests, at);
        if (tree_slot(request->inode) == inode && request->owner == owner)
            return request;
    }
    return NULL;
}

bool inflight__get_change(struct requests *requests, const struct request *request,
                          struct command *ret_command)
{
    if (request->state != REQUEST_COMMAND || request->kind != KIND_OTHER ||
        request->seq <= session_applied_seq(requests->session))
        return false;
    session_get_command(requests->session, request->seq, ret_command);
    return true;
}
