/*
 * Helpers for the tests of read leases. They set up a single Raft server, either as a leader that
 * grants leases or as a follower that holds one.
 */
#ifndef TESTS_UNIT_RAFT_LONE_READ_LEASES_H
#define TESTS_UNIT_RAFT_LONE_READ_LEASES_H

#include "tests/lib/raft_lone.h"

enum {
    FOLLOWER = 2,
    OTHER = 3,
    LEARNER = 4,
    READ_LEASE_MS = LONE_ELECTION_MS * RAFT_READ_LEASE_PERCENT / 100
};
/* Response times of a nearby quorum and of a distant server, for new_timed_leader(). */
enum { NEAR_MS = 5, FAR_MS = 45 };

static inline uint64_t last_of(const struct lone *lone)
{
    return raft_get_last_index(lone->raft);
}

static inline void acknowledge(struct lone *lone, uint64_t from)
{
    lone_reply(lone, from, last_of(lone), lone->raft->round);
}

/* Returns the leader of three voters and `learners` learners. All have its committed no-op
 * entry. */
static inline struct lone *new_leader(size_t learners)
{
    struct lone *lone = lone_new_of(3, 3 + learners);
    lone_start(lone);
    lone_lead(lone);
    lone_turn_end(lone);
    lone_all_match(lone, 1);
    for (uint64_t id = LEARNER; id < LEARNER + learners; id++)
        acknowledge(lone, id);
    lone_turn_end(lone);
    return lone;
}

static inline uint32_t grant_lease(struct lone *lone, uint64_t to)
{
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_GRANT_LEASE, .grant_lease = {.to = to}});
    return raft_get_leased_ms(lone->raft, to);
}

static inline void propose(struct lone *lone)
{
    lone_propose(lone, 1, 8);
    lone_turn_end(lone);
    lone_persisted(lone);
}

/* Advances the clock by `ms`, while the other voters answer every heartbeat. */
static inline void pass(struct lone *lone, uint64_t ms)
{
    for (const uint64_t end_ms = lone->now_ms + ms; lone->now_ms < end_ms;) {
        const uint64_t deadline_ms = raft_get_deadline_ms(lone->raft);
        lone_tick(lone, deadline_ms < end_ms ? deadline_ms : end_ms);
        lone_turn_end(lone);
        acknowledge(lone, FOLLOWER);
        acknowledge(lone, OTHER);
    }
}

static inline bool all_is_committed(const struct lone *lone)
{
    return raft_get_commit(lone->raft) == last_of(lone);
}

static inline bool votes(struct lone *lone)
{
    const uint64_t term = raft_get_term(lone->raft);
    lone_message(lone, (struct raft_message){
                           .type = RAFT_MESSAGE_VOTE,
                           .from = OTHER,
                           .vote = {.campaign_term = term, .last_index = 9, .last_term = term}});
    lone_persisted(lone);
    const struct raft_message *reply = lone_sent(lone, RAFT_MESSAGE_VOTE_REPLY, OTHER);
    return reply && reply->vote_reply.granted;
}

/* Like new_leader(), but the leader has observed that a quorum takes `majority_ms` to store an
 * entry, and that each learner takes `learner_ms`. */
static inline struct lone *new_timed_leader(size_t learners, uint64_t majority_ms,
                                            uint64_t learner_ms)
{
    struct lone *lone = new_leader(learners);
    propose(lone);
    lone->now_ms += majority_ms;
    acknowledge(lone, FOLLOWER);
    acknowledge(lone, OTHER);
    lone->now_ms += learner_ms - majority_ms;
    for (uint64_t id = LEARNER; id < LEARNER + learners; id++)
        acknowledge(lone, id);
    return lone;
}

static inline void take_entries(struct lone *lone, uint32_t count)
{
    const struct raft_entry entries[] = {{.term = 1, .type = RAFT_ENTRY_COMMAND},
                                         {.term = 1, .type = RAFT_ENTRY_COMMAND}};
    lone_append(lone,
                (struct raft_message){.type = RAFT_MESSAGE_APPEND,
                                      .from = 2,
                                      .term = 1,
                                      .append = {.prev_index = last_of(lone),
                                                 .prev_term = last_of(lone) != 0,
                                                 .count = count}},
                entries);
}

/* Returns a follower that has one durable entry from the leader of term 1. */
static inline struct lone *new_follower(void)
{
    struct lone *lone = lone_new_of(3, 3);
    lone_start(lone);
    take_entries(lone, 1);
    lone_persisted(lone);
    lone->now_ms += 100;
    return lone;
}

static inline void accept_lease(struct lone *lone, uint64_t index, uint32_t ms,
                                uint64_t asked_ago_ms)
{
    lone_step(
        lone,
        (struct raft_event){
            .type = RAFT_EVENT_ACCEPT_LEASE,
            .accept_lease.read_lease = {
                .term = 1, .index = index, .ms = ms, .asked_ms = lone->now_ms - asked_ago_ms}});
}

/* Returns the index at which the server could serve a read `in_ms` from now, or 0 if it would have
 * to ask the leader. */
static inline uint64_t read_index(const struct lone *lone, uint64_t in_ms)
{
    uint64_t index;
    return raft_knows_read_index(lone->raft, lone->now_ms + in_ms, &index) ? index : 0;
}

#endif
