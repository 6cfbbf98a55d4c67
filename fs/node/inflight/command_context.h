/*
 * What the request handling knows about a command while the lock table applies it. The context
 * lives on the stack of apply() in fs/node/node.c, and is passed with the command's result and with
 * each of its effects.
 */
#ifndef FS_NODE_INFLIGHT_COMMAND_CONTEXT_H
#define FS_NODE_INFLIGHT_COMMAND_CONTEXT_H

#include "fs/node/local_state/entry_points.h"

/* Who has asked to unlink or revoke claims, so that messages and events can say so. */
struct initiator {
    struct process process; /* its PID is 0 if it is unknown */
    uint32_t uid;
    uint64_t node;  /* the node on which the process runs; 0 if it is unknown */
    bool is_holder; /* the command is an UNLINK by which the holder releases its claim */
};

#define INITIATOR_UNKNOWN (&(const struct initiator){.node = 0})

/* An fcntl conversion first ends the old claims, and then grants a new one. This says what the new
 * claim inherits from the old ones. Of several old claims, the one with the highest value counts.
 */
enum replaced_claims {
    REPLACED_NONE,
    REPLACED_REPORTED, /* an old claim had been reported to its owner */
    REPLACED_FENCED,   /* it also had a fence */
};

struct command_context {
    struct requests *requests;
    const struct command *command;
    struct initiator initiator;
    enum replaced_claims replaced; /* what the next grant to this node replaces */
    uint64_t events_start;         /* the position in the event ring at which the command began */
};

#endif
