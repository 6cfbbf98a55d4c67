/*
 * Simulates how the kernel retries open(2) with O_EXCL, or unlink(2), after the filesystem has
 * answered ESTALE.
 */
#ifndef TESTS_SIM_RETRIED_CALLS_H
#define TESTS_SIM_RETRIED_CALLS_H

#include "fs/node/node.h"
#include "sim.h"

/* The FUSE requests that make up one system call, in order. */
enum call_step {
    CALL_NONE = 0,
    CALL_FIRST_ATTEMPT,
    CALL_CHECKS_SEARCH,
    CALL_CHECKS_WRITE,
    CALL_REVALIDATES,
    CALL_LOOKS_UP,
    CALL_SECOND_ATTEMPT,
};

struct kernel_call {
    enum call_step step;
    uint64_t resumes_us;         /* when a paused call continues; 0: it is not paused */
    struct node_request request; /* its pointers refer to the next three members */
    char name[16];
    struct lineage lineage;
    struct process ancestors[LIMIT_ANCESTORS];
    uint64_t incarnation; /* this and `seq`: the node's last command before the call */
    uint64_t seq;
    uint64_t last_incarnation; /* the node's incarnation at the call's latest request */
    bool follows_deferred;     /* the removal of an earlier call may still be proposed */
    unsigned entries;          /* committed, successful log entries of this call */
};

/* Call this before the node gets a caller's request. */
void kernel_begin_call(struct server *server, const struct node_request *request);
/* Returns true if the system call continues with another request. Otherwise changes `reply` to the
 * result that the caller gets. */
bool kernel_continues_call(struct server *server, struct node_reply *reply);
void kernel_resume_calls(struct server *server);
/* Whether a call holds the kernel's lock on a directory, as it does from the lookup of a name until
 * the change is answered. No other process of that machine can add or remove a name there. */
bool kernel_has_locked(const struct server *server, uint64_t directory);
/* Whether the process is inside a system call that the kernel restarts, or may still restart. It
 * cannot end before that call returns. */
bool kernel_is_in_call(const struct server *server, uint32_t pid);
/* Counts a committed, successful command if it belongs to the system call in `slot`. */
void oracle_call_entry(struct server *server, uint32_t slot, const struct command *command);

#endif
