/*
 * Helpers for the tests of individual Raft rules: servers in common states, and shorthands for
 * messages. The server under test has the ID 1.
 */
#ifndef TESTS_UNIT_RAFT_LONE_MESSAGES_H
#define TESTS_UNIT_RAFT_LONE_MESSAGES_H

#include "lone_read_leases.h"

#define DELIVER(lone, kind, sender, ...)                                                           \
    lone_message(lone,                                                                             \
                 (struct raft_message){.type = RAFT_MESSAGE_##kind, .from = sender, __VA_ARGS__})
#define STEP(lone, kind, ...)                                                                      \
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_##kind, __VA_ARGS__})

static inline bool has_role(const struct lone *lone, enum raft_role role)
{
    return raft_get_role(lone->raft) == role;
}

/* Returns a message of the given type that the last step sent, or all zeros if there is none. */
static inline struct raft_message sent(const struct lone *lone, enum raft_message_type type,
                                       uint64_t to)
{
    const struct raft_message *message = lone_sent(lone, type, to);
    return message ? *message : (struct raft_message){.to = 0};
}

/* Delivers an append message from server 2 in `term`. Its entry, if any, goes at the end of the
 * log. */
static inline void extend_log(struct lone *lone, uint64_t term, const struct raft_entry *entry,
                              uint64_t commit)
{
    lone_append(
        lone,
        (struct raft_message){.type = RAFT_MESSAGE_APPEND,
                              .from = 2,
                              .term = term,
                              .append = {.prev_index = last_of(lone),
                                         .prev_term = raft_get_term_at(lone->raft, last_of(lone)),
                                         .commit = commit,
                                         .round = 1,
                                         .count = entry != NULL}},
        entry);
}

/* Returns a follower of server 2 in term 2. It has `count` durable entries of term 1, of which the
 * first `commit` are committed. */
static inline struct lone *new_follower_with(uint64_t count, uint64_t commit)
{
    struct lone *lone = lone_new_of(3, 3);
    lone_start(lone);
    while (count--)
        extend_log(lone, 2, &(struct raft_entry){.term = 1, .type = RAFT_ENTRY_COMMAND}, commit);
    lone_persisted(lone);
    return lone;
}

/* Lets the election timeout expire, so that the server starts a pre-vote. */
static inline void time_out(struct lone *lone)
{
    lone_tick(lone, raft_get_deadline_ms(lone->raft));
}

#endif
