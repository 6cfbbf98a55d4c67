/*
 * Builds the actions that a step returns: messages, commits and disk writes. This file also tracks
 * the writes in flight, because no message may be sent until the current term and vote are durable.
 */
#include "internal.h"

struct raft_action *raft__add_action(struct raft_actions *actions, enum raft_action_type type)
{
    struct raft_action *action;

    assert(actions->count < RAFT_ACTIONS_MAX);
    action = &actions->items[actions->count++];
    action->type = type;
    return action;
}

struct raft_message *raft__send(struct raft *raft, enum raft_message_type type, uint64_t to,
                                struct raft_actions *actions)
{
    struct raft_message *message = &raft__add_action(actions, RAFT_ACTION_SEND)->send;

    assert(raft__may_send(raft));
    *message = (struct raft_message){.type = type, .from = raft->id, .to = to, .term = raft->term};
    return message;
}

/* Returns the last entry that will be durable once all writes in flight have completed. */
static uint64_t covered_by_all(const struct raft *raft)
{
    const struct raft__writes *writes = &raft->writes;

    return writes->issued == writes->durable ? raft->durable
                                             : writes->covers[writes->issued % RAFT_WRITES_MAX];
}

static uint64_t issue_write(struct raft *raft, uint64_t covers)
{
    uint64_t write;

    assert(!raft__writes_full(raft));
    write = ++raft->writes.issued;
    raft->writes.covers[write % RAFT_WRITES_MAX] = covers;
    return write;
}

bool raft__writes_full(const struct raft *raft)
{
    return raft->writes.issued - raft->writes.durable == RAFT_WRITES_MAX;
}

bool raft__may_send(const struct raft *raft)
{
    return !raft->state_changed && raft->writes.durable >= raft->state_write;
}

void raft__persist_state(struct raft *raft, struct raft_actions *actions)
{
    struct raft_action *action;

    if (!raft->state_changed)
        return;
    raft->state_changed = false;
    /* Record that this write of term and vote makes no additional entries durable. The log in
     * memory may already have new entries, but they get their own write afterwards. */
    raft->state_write = issue_write(raft, covered_by_all(raft));
    action = raft__add_action(actions, RAFT_ACTION_PERSIST_STATE);
    action->persist_state.write = raft->state_write;
    action->persist_state.term = raft->term;
    action->persist_state.vote = raft->vote;
}

void raft__persist_entries(struct raft *raft, uint64_t first, const struct raft_entry *entry,
                           struct raft_actions *actions)
{
    struct raft_action *action;

    assert(first >= 1 && first <= raft->log.last && first > raft->commit);
    /* A term must reach the disk before any of its entries. */
    raft__persist_state(raft, actions);
    action = raft__add_action(actions, RAFT_ACTION_PERSIST_ENTRIES);
    action->persist_entries.write = issue_write(raft, raft->log.last);
    action->persist_entries.first = first;
    action->persist_entries.last = raft->log.last;
    action->persist_entries.entry = *entry;
}

void raft__persist_reset(struct raft *raft, struct raft_actions *actions)
{
    struct raft_action *action = raft__add_action(actions, RAFT_ACTION_PERSIST_RESET);

    action->persist_reset.write = issue_write(raft, raft->log.base);
    action->persist_reset.index = raft->log.base;
    action->persist_reset.term = raft->log.base_term;
}

/* Writes of the removed entries may still be in flight. Their completion must not mark those
 * indexes as durable, because different entries may have taken their place. */
void raft__truncate(struct raft *raft, uint64_t last)
{
    assert(last >= raft->commit);
    raft__log_truncate(&raft->log, last);
    raft__members_truncate(raft, last);
    if (raft->durable > last)
        raft->durable = last;
    for (uint64_t write = raft->writes.durable + 1; write <= raft->writes.issued; write++) {
        uint64_t *covers = &raft->writes.covers[write % RAFT_WRITES_MAX];
        if (*covers > last)
            *covers = last;
    }
}

void raft__commit(struct raft *raft, uint64_t index, struct raft_actions *actions)
{
    struct raft_action *action = raft__add_action(actions, RAFT_ACTION_COMMIT);

    assert(index > raft->commit && index <= raft->log.last);
    raft->commit = index;
    action->commit.index = index;
}
