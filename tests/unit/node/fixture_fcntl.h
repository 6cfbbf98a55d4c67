/* Helpers that request fcntl locks on whole files, for the tests of a single node. */
#ifndef TESTS_UNIT_FIXTURE_FCNTL_H
#define TESTS_UNIT_FIXTURE_FCNTL_H

#include "fixture_calls.h"

static inline int setlk(struct fixture *fixture, uint32_t slot, uint64_t inode, uint64_t handle,
                        enum node_flock how, bool wait, uint64_t owner, uint32_t uid)
{
    struct node_request request = {
        .op = NODE_OP_SETLK, .inode = inode, .handle = handle, .uid = uid};
    request.fcntl.how = how;
    request.fcntl.wait = wait;
    request.fcntl.end = UINT64_MAX;
    request.fcntl.owner = owner;
    const struct node_reply *reply = fixture_request(fixture, request, slot, (uint32_t)owner);
    return error_of(reply);
}

static inline int result(struct fixture *fixture, uint32_t slot)
{
    const struct node_reply *reply = fixture_reply(fixture, slot);
    return error_of(reply);
}

static inline void flush(struct fixture *fixture, uint64_t inode, uint64_t handle, uint64_t owner)
{
    struct node_request request = {
        .slot = NODE_NO_SLOT, .op = NODE_OP_FLUSH, .inode = inode, .handle = handle};
    request.fcntl.owner = owner;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
}

static inline void interrupt(struct fixture *fixture, uint32_t slot)
{
    fixture_step(fixture,
                 &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = slot}});
}

#endif
