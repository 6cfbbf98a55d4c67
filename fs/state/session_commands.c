/*
 * Applies the commands that replace or end a session, or take claims away from it. A session
 * belongs to one incarnation of a node's daemon, and is replaced when the daemon restarts or its
 * lease expires.
 *
 * This file only applies expiries. When a lease expires is decided in
 * fs/node/session/leader_expiry.c and fs/node/session/lease.c.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "fs/base/own_join_token.h"
#include "fs/wire/format.h"
#include "lock_table_internal.h"

/* Whether the command proves that the node's previous daemon is dead. It does if the new daemon has
 * locked the same file in the data directory that the previous daemon kept locked, and the machine
 * has not rebooted in between. */
static bool proves_dead(const struct table_session *older, const struct command *command)
{
    return command->start.file_inode && older->file_inode == command->start.file_inode &&
           older->file_device == command->start.file_device &&
           memcmp(older->boot_id, command->start.boot_id, BOOT_ID_BYTES) == 0;
}

static struct table_session session_from(const struct command *command)
{
    struct table_session session = {
        .node = command->node,
        .incarnation = command->incarnation,
        .seq = command->seq,
        .acked = command->seq,
        .file_device = command->start.file_device,
        .file_inode = command->start.file_inode,
        .format = (uint32_t)command->start.format,
        .state = TABLE_SESSION_LIVE,
    };
    memcpy(session.boot_id, command->start.boot_id, BOOT_ID_BYTES);
    return session;
}

/* Reuses the session record of the previous incarnation for the new incarnation. All claims of the
 * previous incarnation must have ended. */
static void take_over(struct lock_table *table, struct table_session *session,
                      const struct command *command)
{
    assert(is_current(session) && !session->claims_count && !session->waiters_count);
    struct table_session fresh = session_from(command);
    fresh.window = session->window;
    fresh.lockfiles_count = session->lockfiles_count;
    fresh.by_node = session->by_node;
    fresh.in_order = session->in_order;
    *session = fresh;
    memset(slab_at(&table->windows, session->window), 0, table->windows.item_bytes);
}

/* Whether a claim of the previous incarnation must stay until it expires, because its holder was
 * promised a lease (LOCKFS_IOC_LEASE) before the restart. */
static bool stays(const struct applying *applying, const struct claim *claim)
{
    const struct command *command = applying->command;
    return !command->start.lapsed && promised_has(command->start.promised, claim->handle);
}

static bool any_stays(const struct applying *applying, const struct table_session *session)
{
    uint32_t slot = session->claims.head;
    while (slot && !stays(applying, claim_at(applying->table, slot)))
        slot = claim_at(applying->table, slot)->in_session.next;
    return slot;
}

/* Makes a session no longer current. Its waiters are dropped, and its claims stay until they
 * expire. */
static void retire(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    struct table_session *session = session_at(applying->table, slot);
    lock_table__drop_waits(applying, slot, cause);
    lock_table__set_session_state(applying->table, session, TABLE_SESSION_RETIRED);
}

/* Retires the session of a node that has left the cluster. The session's waiters are dropped. Its
 * claims stay until they expire, and the session is deleted once it holds nothing. */
static void retire_node(struct applying *applying, uint64_t node)
{
    const uint32_t slot = lock_table__session(applying->table, node);
    const struct member_view *member = lock_table__member(applying->table, node);
    for (uint32_t at = 0; (at = lock_table__next_session_of(applying->table, node, at));)
        memcpy(session_at(applying->table, at)->former_name, member->name,
               strlen(member->name) + 1);
    if (!slot)
        return;
    for (uint32_t i = 0; i < applying->table->members_count; i++)
        if (applying->table->members[i].join_token == own_join_token_number(node) &&
            lock_table_has_format(applying->table, FORMAT_LOCKFILES_STAY))
            session_at(applying->table, slot)->is_replaced = true;
    retire(applying, slot, CAUSE_EXPIRED);
}

/* Makes room by retiring the session of a node that has left the cluster. Node ids are never
 * reused, so nobody needs that session again. Returns false if there is none. */
static bool retire_one_that_left(struct applying *applying)
{
    struct lock_table *table = applying->table;
    uint32_t slot = table->members_count ? table->sessions_in_order.head : 0;
    while (slot && (!is_current(session_at(table, slot)) ||
                    lock_table__member(table, session_at(table, slot)->node)))
        slot = session_at(table, slot)->in_order.next;
    if (slot)
        retire(applying, slot, CAUSE_EXPIRED);
    return slot;
}

static int begin_session(struct applying *applying)
{
    struct lock_table *table = applying->table;
    if (table->windows.used == table->windows.capacity && !retire_one_that_left(applying))
        return -ENOSPC;
    struct table_session session = session_from(applying->command);
    if (!lock_table__put_session(table, &session))
        return -EAGAIN;
    if (!applying->session)
        lock_table__adopt_holders(table, &session);
    return 0;
}

/* Cleans up after an incarnation whose daemon is dead or whose lease has expired. Drops all its
 * waiters, but ends only one batch of its claims, so that the work of one command is bounded (rule
 * C28). Returns false if more claims remain to be ended. */
static bool end_batch(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct table_session *session = session_at(table, slot);
    uint32_t ranges = 0;
    uint32_t next;
    lock_table__drop_waits(applying, slot, CAUSE_INCARNATION);
    for (uint32_t claim = session->claims.head; claim; claim = next) {
        next = claim_at(table, claim)->in_session.next;
        if (stays(applying, claim_at(table, claim)))
            continue;
        if (ranges >= lock_table_batch(table))
            return false;
        ranges += claim_at(table, claim)->ranges_count;
        /* End the claim without the lock's `.delay` if its grant was never reported to the caller,
         * who therefore never used it (rule C2). For fcntl, the earlier claims that this one has
         * replaced must be unreported too. */
        if (command->start.lapsed && lock_table__since_of(table, claim_at(table, claim)) >
                                         command->start.last_reported_token)
            lock_table__end_claim(applying, claim, CAUSE_INCARNATION);
        else
            lock_table__end_unclean(applying, claim, CAUSE_INCARNATION);
    }
    return true;
}

int lock_table__incarnation(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t slot = applying->session;
    if (lock_table__session_of(table, command->node, command->incarnation))
        return -ESTALE;
    if (command->start.replaces != (slot ? session_at(table, slot)->incarnation : 0))
        return -ESTALE;
    if (!slot)
        return begin_session(applying);

    struct table_session *session = session_at(table, slot);
    bool dead = proves_dead(session, command);
    const bool keeps_lockfiles =
        memcmp(session->boot_id, command->start.boot_id, BOOT_ID_BYTES) == 0;
    const bool keeps_older =
        (dead ? any_stays(applying, session) : session->claims_count && !command->start.lapsed) ||
        (session->lockfiles_count && !keeps_lockfiles);
    if (keeps_older && !lock_table__may_keep_session(applying))
        return -EAGAIN;
    if ((!keeps_older || dead || command->start.lapsed) && !end_batch(applying, slot))
        return -EINPROGRESS;
    if (keeps_older) {
        retire(applying, slot, CAUSE_INCARNATION);
        const int error = begin_session(applying);
        assert(!error);
    } else {
        take_over(table, session, command);
    }
    if (keeps_older && keeps_lockfiles)
        lock_table__pass_lockfiles_on(table, slot, lock_table__session(table, command->node));
    return 0;
}

/* The claims of a session */

void lock_table__lose(struct applying *applying)
{
    uint32_t slot = lock_table__claim(applying->table, applying->command->token);
    if (!slot || claim_at(applying->table, slot)->session != applying->session)
        return;
    bool revoked = claim_at(applying->table, slot)->revoked;
    const bool by_stop = applying->command->lose.by_stop;
    enum effect_cause cause = revoked ? CAUSE_FORCED : by_stop ? CAUSE_STOPPED : CAUSE_LOST;
    if (revoked || applying->command->lose.clean)
        lock_table__end_claim(applying, slot, cause);
    else
        lock_table__end_unclean(applying, slot, cause);
}

/* The commands of a leader */

int lock_table__expire_claim(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t slot = lock_table__claim(table, command->token);
    if (!slot || claim_at(table, slot)->manual)
        return -ESTALE;
    const struct claim *claim = claim_at(table, slot);
    const struct table_session *session = session_at(table, claim->session);
    if (session->node != command->session.node ||
        session->incarnation != command->session.incarnation)
        return -ESTALE;
    lock_table__end_unclean(applying, slot, claim->revoked ? CAUSE_FORCED : CAUSE_EXPIRED);
    return 0;
}

/* Returns the slot of the session that a leader's command refers to. Returns 0 unless that session
 * is its node's current session and has not ended. */
static uint32_t living_session(const struct applying *applying)
{
    const struct command *command = applying->command;
    uint32_t slot = lock_table__session_of(applying->table, command->session.node,
                                           command->session.incarnation);
    const struct table_session *session = session_at(applying->table, slot);
    return slot && session->state == TABLE_SESSION_LIVE ? slot : 0;
}

int lock_table__expire_session(struct applying *applying)
{
    uint32_t slot = living_session(applying);
    struct table_session *session = session_at(applying->table, slot);
    if (!slot || session->claims_count)
        return -ESTALE;
    lock_table__drop_waits(applying, slot, CAUSE_EXPIRED);
    lock_table__set_session_state(applying->table, session, TABLE_SESSION_EXPIRED);
    return 0;
}

int lock_table__set_suspect(struct applying *applying, bool suspect)
{
    uint32_t slot = living_session(applying);
    if (!slot)
        return -ESTALE;
    session_at(applying->table, slot)->suspect = suspect;
    /* Recheck every queue in which this session has a waiter. The waiters of a suspect session,
     * from which the leader has not heard for some time, are skipped, so a different waiter may now
     * be next in line. */
    lock_table__unsettle_waits(applying, slot);
    return 0;
}

int lock_table__set_heartbeat_age(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t slot =
        lock_table__session_of(table, command->session.node, command->session.incarnation);
    if (!slot)
        return -ESTALE;
    struct table_session *silent = session_at(table, slot);
    const bool has_later_grant =
        silent->claims.tail && claim_at(table, silent->claims.tail)->order > command->token;
    silent->silent_ms = has_later_grant ? 0 : command->session.silent_ms;
    return 0;
}

void lock_table__remove_member(struct applying *applying, uint64_t id)
{
    struct lock_table *table = applying->table;
    struct member_view *member = lock_table__member(table, id);
    if (!member)
        return;
    retire_node(applying, id);
    table->members_count--;
    for (; member < &table->members[table->members_count]; member++)
        *member = member[1];
    table->member_changes++;
}
