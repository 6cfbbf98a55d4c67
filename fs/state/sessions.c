/*
 * The records of the nodes' sessions. A node begins a new session when its daemon restarts or its
 * lease has expired. This file makes sure that a session's commands are applied in order and only
 * once, and stores their results until the node acknowledges them.
 */
#include <assert.h>
#include <errno.h>

#include "lock_table_internal.h"

static const size_t in_order = offsetof(struct table_session, in_order);

uint32_t lock_table__nodes_max(const struct lock_table_limits *limits)
{
    return limits->sessions / 2 < LIMIT_NODES ? limits->sessions / 2 : LIMIT_NODES;
}

uint32_t lock_table__window(const struct lock_table_limits *limits)
{
    uint32_t window = limits->results / lock_table__nodes_max(limits);
    return window < LIMIT_WINDOW ? window : LIMIT_WINDOW;
}

/* Sessions */

uint32_t lock_table__next_session_of(const struct lock_table *table, uint64_t node, uint32_t slot)
{
    const struct index *index = &table->sessions_by_node;
    slot = slot ? index_next(index, slot) : index_first(index, hash_number(node));
    while (slot && session_at(table, slot)->node != node)
        slot = index_next(index, slot);
    return slot;
}

uint32_t lock_table__session(const struct lock_table *table, uint64_t node)
{
    uint32_t slot = lock_table__next_session_of(table, node, 0);
    while (slot && !is_current(session_at(table, slot)))
        slot = lock_table__next_session_of(table, node, slot);
    return slot;
}

uint32_t lock_table__session_of(const struct lock_table *table, uint64_t node, uint64_t incarnation)
{
    uint32_t slot = lock_table__next_session_of(table, node, 0);
    while (slot && session_at(table, slot)->incarnation != incarnation)
        slot = lock_table__next_session_of(table, node, slot);
    return slot;
}

bool lock_table_has_session(const struct lock_table *table, uint64_t node, uint64_t incarnation)
{
    return lock_table__session_of(table, node, incarnation) != 0;
}

uint32_t lock_table__count_sessions(const struct lock_table *table, uint64_t node)
{
    uint32_t count = 0;
    for (uint32_t slot = 0; (slot = lock_table__next_session_of(table, node, slot));)
        count++;
    return count;
}

struct held_counts lock_table_held_by(const struct lock_table *table, uint64_t node)
{
    struct held_counts held = {.all = 0};
    for (uint32_t slot = 0; (slot = lock_table__next_session_of(table, node, slot));) {
        held.claims += session_at(table, slot)->claims_count;
        held.lockfiles += session_at(table, slot)->lockfiles_count;
    }
    held.all = held.claims + held.lockfiles;
    return held;
}

uint32_t lock_table__put_session(struct lock_table *table, const struct table_session *from)
{
    uint32_t window = 0;
    if (table->sessions.used == table->sessions.capacity ||
        (is_current(from) && !(window = slab_take(&table->windows))))
        return 0;
    uint32_t slot = slab_take(&table->sessions);
    assert(slot && from->node);
    struct table_session *session = session_at(table, slot);
    *session = *from;
    session->window = window;
    index_add(&table->sessions_by_node, hash_number(session->node), slot);
    list_append(&table->sessions, in_order, &table->sessions_in_order, slot);
    return slot;
}

void lock_table__set_session_state(struct lock_table *table, struct table_session *session,
                                   enum table_session_state state)
{
    assert(!session->waiters_count);
    if (state == TABLE_SESSION_EXPIRED) {
        assert(session->state == TABLE_SESSION_LIVE && !session->claims_count);
    } else {
        assert(state == TABLE_SESSION_RETIRED && is_current(session));
        slab_give(&table->windows, session->window);
        session->window = 0;
    }
    session->state = state;
    lock_table__note_if_empty(table, session);
}

static bool is_deletable(const struct table_session *session)
{
    return !is_current(session) && !session->claims_count && !session->waiters_count &&
           !session->lockfiles_count;
}

void lock_table__note_if_empty(struct lock_table *table, const struct table_session *session)
{
    table->may_have_empty_session |= is_deletable(session);
}

void lock_table__drop_empty_sessions(struct lock_table *table)
{
    uint32_t slot = table->may_have_empty_session ? table->sessions_in_order.head : 0;
    table->may_have_empty_session = false;
    while (slot) {
        struct table_session *session = session_at(table, slot);
        uint32_t next = session->in_order.next;
        if (is_deletable(session)) {
            index_remove(&table->sessions_by_node, hash_number(session->node), slot);
            list_remove(&table->sessions, in_order, &table->sessions_in_order, slot);
            slab_give(&table->sessions, slot);
        }
        slot = next;
    }
}

/* Results. Each current session stores them in a ring that is indexed by sequence number. */

uint64_t lock_table__results_after(const struct lock_table *table,
                                   const struct table_session *session)
{
    uint32_t window = lock_table__window(&table->limits);
    uint64_t oldest = session->seq > window ? session->seq - window : 0;
    return oldest > session->acked ? oldest : session->acked;
}

static struct result *result_at(const struct lock_table *table, const struct table_session *session,
                                uint64_t seq)
{
    uint32_t window = lock_table__window(&table->limits);
    struct result *results = slab_at(&table->windows, session->window);
    return session->window && window ? &results[seq % window] : NULL;
}

struct result *lock_table__result(const struct lock_table *table,
                                  const struct table_session *session, uint64_t seq)
{
    if (seq <= lock_table__results_after(table, session) || seq > session->seq)
        return NULL;
    struct result *result = result_at(table, session, seq);
    return result && result->seq == seq ? result : NULL;
}

void lock_table__keep_result(struct lock_table *table, struct table_session *session,
                             const struct result *result)
{
    struct result *place = result_at(table, session, result->seq);
    if (place)
        *place = *result;
}

void lock_table__record_result(struct applying *applying, const struct command_result *result)
{
    if (!applying->is_numbered)
        return;
    struct result kept = {applying->command->seq, *result};
    kept.of.over_quota = 0; /* Clear the two members that snapshots do not store. */
    kept.of.distrusted = false;
    lock_table__keep_result(applying->table, session_at(applying->table, applying->session), &kept);
}

/* The order of commands */

static void acknowledge(struct table_session *session, uint64_t acked)
{
    if (acked >= session->seq)
        acked = session->seq - 1;
    if (acked > session->acked)
        session->acked = acked;
}

int lock_table__check_session(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    if (command_is_leaders(command->type))
        return 0;
    applying->session = lock_table__session(table, command->node);
    if (command->type == COMMAND_INCARNATION)
        return 0;
    if (!applying->session)
        return -ESTALE;
    struct table_session *session = session_at(table, applying->session);
    if (session->incarnation != command->incarnation) {
        uint32_t older = lock_table__session_of(table, command->node, command->incarnation);
        if (older)
            applying->session = older;
        return -ESTALE;
    }
    if (session->state == TABLE_SESSION_EXPIRED)
        return -ESTALE;
    if (command->seq <= session->seq)
        return -EALREADY;
    if (command->seq > session->seq + 1)
        return -EPROTO;
    session->seq = command->seq;
    acknowledge(session, command->acked);
    applying->is_numbered = true;
    return 0;
}
