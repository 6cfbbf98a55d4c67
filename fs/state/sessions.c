/* The lock table: sessions, the order of their commands, and what happens to their claims. It only
 * applies expiries. When a lease is over is decided in session/leader.c and session/session.c. */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "lock_table_internal.h"

static const size_t in_order = offsetof(struct session, in_order);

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

static uint32_t next_of_node(const struct lock_table *table, uint64_t node, uint32_t slot)
{
    const struct index *index = &table->sessions_by_node;
    slot = slot ? index_next(index, slot) : index_first(index, hash_number(node));
    while (slot && session_at(table, slot)->node != node)
        slot = index_next(index, slot);
    return slot;
}

uint32_t lock_table__session(const struct lock_table *table, uint64_t node)
{
    uint32_t slot = next_of_node(table, node, 0);
    while (slot && !session_at(table, slot)->current)
        slot = next_of_node(table, node, slot);
    return slot;
}

uint32_t lock_table__session_of(const struct lock_table *table, uint64_t node, uint64_t incarnation)
{
    uint32_t slot = next_of_node(table, node, 0);
    while (slot && session_at(table, slot)->incarnation != incarnation)
        slot = next_of_node(table, node, slot);
    return slot;
}

uint32_t lock_table_count_claims_of(const struct lock_table *table, uint64_t node)
{
    uint32_t count = 0;
    for (uint32_t slot = 0; (slot = next_of_node(table, node, slot));)
        count += session_at(table, slot)->claims_count;
    return count;
}

uint32_t lock_table__put_session(struct lock_table *table, const struct session *from)
{
    uint32_t window = 0;
    if (table->sessions.used == table->sessions.capacity ||
        (from->current && !(window = slab_take(&table->windows))))
        return 0;
    uint32_t slot = slab_take(&table->sessions);
    assert(slot && from->node);
    struct session *session = session_at(table, slot);
    *session = *from;
    session->window = window;
    index_add(&table->sessions_by_node, hash_number(session->node), slot);
    list_append(&table->sessions, in_order, &table->sessions_in_order, slot);
    return slot;
}

void lock_table__drop_empty_sessions(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const bool is_due = applying->session_emptied || table->has_spent_session;
    uint32_t slot = is_due ? table->sessions_in_order.head : 0;
    table->has_spent_session = false;
    while (slot) {
        struct session *session = session_at(table, slot);
        uint32_t next = session->in_order.next;
        if (!session->current && !session->claims_count && !session->waiters_count &&
            !session->lockfiles_count) {
            index_remove(&table->sessions_by_node, hash_number(session->node), slot);
            list_remove(&table->sessions, in_order, &table->sessions_in_order, slot);
            session->node = 0;
            slab_give(&table->sessions, slot);
        }
        slot = next;
    }
}

/* Results: each session that is current has a ring of them, by their numbers. */

uint64_t lock_table__results_after(const struct lock_table *table, const struct session *session)
{
    uint32_t window = lock_table__window(&table->limits);
    uint64_t oldest = session->seq > window ? session->seq - window : 0;
    return oldest > session->acked ? oldest : session->acked;
}

static struct result *result_at(const struct lock_table *table, const struct session *session,
                                uint64_t seq)
{
    uint32_t window = lock_table__window(&table->limits);
    struct result *results = slab_at(&table->windows, session->window);
    return session->window && window ? &results[seq % window] : NULL;
}

struct result *lock_table__result(const struct lock_table *table, const struct session *session,
                                  uint64_t seq)
{
    if (seq <= lock_table__results_after(table, session) || seq > session->seq)
        return NULL;
    struct result *result = result_at(table, session, seq);
    return result && result->seq == seq ? result : NULL;
}

void lock_table__keep_result(struct lock_table *table, struct session *session,
                             const struct result *result)
{
    struct result *place = result_at(table, session, result->seq);
    if (place)
        *place = *result;
}

void lock_table__applied(struct applying *applying, const struct command_result *result)
{
    if (!applying->counts)
        return;
    const struct result kept = {
        .seq = applying->command->seq,
        .token = result->token,
        .lock = result->lock,
        .error = result->error,
        .ttl_ms = result->ttl_ms,
        .forced = result->forced,
        .queued = result->queued,
        .already_held = result->already_held,
        .converted = result->converted,
    };
    lock_table__keep_result(applying->table, session_at(applying->table, applying->session), &kept);
}

/* Whose command it is, and whether it is the next one */

static void acknowledge(struct session *session, uint64_t acked)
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
    struct session *session = session_at(table, applying->session);
    if (session->incarnation != command->incarnation) {
        uint32_t older = lock_table__session_of(table, command->node, command->incarnation);
        if (older)
            applying->session = older;
        return FS_MUTANT(OLD_INCARNATION_NOT_FENCED) ? 0 : -ESTALE;
    }
    if (session->ended)
        return -ESTALE;
    if (command->seq <= session->seq)
        return FS_MUTANT(APPLIED_TWICE) ? 0 : -EALREADY;
    if (command->seq > session->seq + 1)
        return -EPROTO;
    session->seq = command->seq;
    acknowledge(session, command->acked);
    applying->counts = true;
    return 0;
}

/* A new incarnation */

/* A daemon that has the lock of the same file, on the same boot of the machine, knows that the
 * older daemon has ended. */
static bool is_proof(const struct session *older, const struct command *command)
{
    return command->file_inode && older->file_inode == command->file_inode &&
           older->file_device == command->file_device &&
           memcmp(older->boot_id, command->boot_id, BOOT_ID_BYTES) == 0;
}

static struct session session_from(const struct command *command)
{
    struct session session = {
        .node = command->node,
        .incarnation = command->incarnation,
        .seq = command->seq,
        .acked = command->seq,
        .file_device = command->file_device,
        .file_inode = command->file_inode,
        .format = (uint32_t)command->target,
        .current = true,
    };
    memcpy(session.boot_id, command->boot_id, BOOT_ID_BYTES);
    return session;
}

/* The record of the older incarnation becomes that of the new one. Its claims have ended. */
static void take_over(struct lock_table *table, struct session *session,
                      const struct command *command)
{
    struct session anew = session_from(command);
    anew.window = session->window;
    anew.lockfiles_count = session->lockfiles_count;
    anew.by_node = session->by_node;
    anew.in_order = session->in_order;
    *session = anew;
    memset(slab_at(&table->windows, session->window), 0, table->windows.item_bytes);
}

/* Whether a claim of an incarnation that is dead or has lapsed stays until its lease runs out. */
static bool stays(const struct applying *applying, const struct claim *claim)
{
    const struct command *command = applying->command;
    return !command->lapsed && !FS_MUTANT(PROMISE_BROKEN) &&
           promised_has(command->data, claim->handle);
}

static bool any_stays(const struct applying *applying, const struct session *session)
{
    uint32_t slot = session->claims.head;
    while (slot && !stays(applying, claim_at(applying->table, slot)))
        slot = claim_at(applying->table, slot)->in_session.next;
    return slot;
}

/* From here on it is like that of an earlier incarnation: its claims stay until they expire. */
static void retire(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    struct session *session = session_at(applying->table, slot);
    lock_table__drop_waits(applying, slot, cause);
    session->current = session->ended = false;
    slab_give(&applying->table->windows, session->window);
    session->window = 0;
}

void lock_table__retire_node(struct applying *applying, uint64_t node)
{
    const uint32_t slot = lock_table__session(applying->table, node);
    if (!slot || FS_MUTANT(REMOVED_IS_RENEWED))
        return;
    retire(applying, slot, CAUSE_EXPIRED);
    while (FS_MUTANT(REMOVAL_ENDS_CLAIMS) && session_at(applying->table, slot)->claims.head)
        lock_table__end_unclean(applying, session_at(applying->table, slot)->claims.head,
                                CAUSE_EXPIRED, false);
    applying->session_emptied = true;
}

/* Ids of nodes are not used again. Returns false if no node with a session has left the cluster. */
static bool retire_one_that_left(struct applying *applying)
{
    struct lock_table *table = applying->table;
    uint32_t slot = table->members_count ? table->sessions_in_order.head : 0;
    while (slot && (!session_at(table, slot)->current ||
                    lock_table__member(table, session_at(table, slot)->node)))
        slot = session_at(table, slot)->in_order.next;
    if (slot)
        retire(applying, slot, CAUSE_EXPIRED);
    applying->session_emptied = applying->session_emptied || slot;
    return slot;
}

static int begin_session(struct applying *applying)
{
    struct lock_table *table = applying->table;
    if (table->windows.used == table->windows.capacity && !retire_one_that_left(applying))
        return -ENOSPC;
    struct session session = session_from(applying->command);
    return lock_table__put_session(table, &session) ? 0 : -EAGAIN;
}

/* `keeps_older`: some claims stay, so the new incarnation needs a record of its own. */
static void replace_dead(struct applying *applying, uint32_t slot, bool keeps_older)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    struct session *session = session_at(table, slot);
    bool same_boot = memcmp(session->boot_id, command->boot_id, BOOT_ID_BYTES) == 0;
    uint32_t next;
    for (uint32_t claim = session->claims.head; claim; claim = next) {
        next = claim_at(table, claim)->in_session.next;
        if (stays(applying, claim_at(table, claim)))
            continue;
        /* What nobody was told of begins no delay (rule C2), nor does a claim that it has replaced
         * by fcntl. */
        if (command->lapsed && lock_table__since_of(table, claim_at(table, claim)) > command->token)
            lock_table__end_claim(applying, claim, CAUSE_INCARNATION);
        else
            lock_table__end_unclean(applying, claim, CAUSE_INCARNATION, same_boot);
    }
    if (keeps_older) {
        retire(applying, slot, CAUSE_INCARNATION);
        const int error = begin_session(applying);
        assert(!error);
    } else {
        take_over(table, session, command);
    }
}

int lock_table__incarnation(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t slot = applying->session;
    if (lock_table__session_of(table, command->node, command->incarnation))
        return -ESTALE;
    if (command->replaces != (slot ? session_at(table, slot)->incarnation : 0) &&
        !FS_MUTANT(LATE_INCARNATION))
        return -ESTALE;
    if (!slot)
        return begin_session(applying);

    struct session *session = session_at(table, slot);
    bool dead = is_proof(session, command) || FS_MUTANT(INCARNATION_ENDS_LIVE);
    const bool keeps_lockfiles = memcmp(session->boot_id, command->boot_id, BOOT_ID_BYTES) == 0 &&
                                 !FS_MUTANT(LOCKFILES_STAY_BEHIND);
    const bool keeps_older =
        (dead ? any_stays(applying, session) : session->claims_count && !command->lapsed) ||
        (session->lockfiles_count && !keeps_lockfiles);
    if (keeps_older && table->sessions.used == table->sessions.capacity)
        return -EAGAIN;
    if (keeps_older && !dead && !command->lapsed) {
        retire(applying, slot, CAUSE_INCARNATION);
        const int error = begin_session(applying);
        assert(!error);
    } else {
        lock_table__drop_waits(applying, slot, CAUSE_INCARNATION);
        replace_dead(applying, slot, keeps_older);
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
    enum effect_cause cause = revoked ? CAUSE_FORCED : CAUSE_LOST;
    if (revoked || applying->command->clean)
        lock_table__end_claim(applying, slot, cause);
    else
        lock_table__end_unclean(applying, slot, cause, false);
}

/* Returns whether the claim was not revoked before. */
static bool revoke(struct applying *applying, uint32_t slot)
{
    struct claim *claim = claim_at(applying->table, slot);
    lock_table__drop_waits_of(applying, claim->session, claim->handle, CAUSE_FORCED);
    if (claim->revoked)
        return false;
    if (FS_MUTANT(FORCE_DOES_NOT_WAIT)) {
        lock_table__end_claim(applying, slot, CAUSE_FORCED);
        return true;
    }
    claim->revoked = true;
    lock_table__count_loss(applying->table, claim);
    lock_table__emit(applying, EFFECT_REVOKED, CAUSE_NONE, claim);
    return true;
}

/* All that a handle holds is on one file. */
struct command_result lock_table__force(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t lock = lock_table__lock(table, command->lock);
    uint32_t file = lock ? lock_table__file(table, lock, command->name) : 0;
    uint32_t only = command->token ? lock_table__claim(table, command->token) : 0;
    if (!file || !file_at(table, file)->claims_count ||
        (command->token && (!only || claim_at(table, only)->file != file)))
        return (struct command_result){.error = -ENODATA};

    struct command_result result = {0};
    const struct claim who = *claim_at(table, only);
    uint32_t next;
    for (uint32_t slot = file_at(table, file)->claims.head; slot; slot = next) {
        const struct claim *claim = claim_at(table, slot);
        next = claim->in_file.next;
        if (!only || (claim->session == who.session && claim->handle == who.handle))
            result.forced += revoke(applying, slot);
    }
    return result;
}

/* The claim must be revoked, so that a node that lives after all tells its holder as it does of any
 * revocation. The waits end so that the lock does not pass to the same machine again. */
int lock_table__declare_dead(struct applying *applying)
{
    const uint32_t slot = lock_table__claim(applying->table, applying->command->token);
    const struct claim *claim = claim_at(applying->table, slot);
    if (!slot)
        return -ENODATA;
    if (!claim->revoked)
        return -EBUSY;
    lock_table__drop_waits(applying, claim->session, CAUSE_FORCED);
    lock_table__end_claim(applying, slot, CAUSE_FORCED);
    return 0;
}

/* What a leader says */

int lock_table__expire_claim(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t slot = lock_table__claim(table, command->token);
    if (!slot)
        return -ESTALE;
    const struct claim *claim = claim_at(table, slot);
    const struct session *session = session_at(table, claim->session);
    if ((session->node != command->of_node || session->incarnation != command->of_incarnation) &&
        !FS_MUTANT(EXPIRY_NAMES_NOTHING))
        return -ESTALE;
    lock_table__end_unclean(applying, slot, claim->revoked ? CAUSE_FORCED : CAUSE_EXPIRED, false);
    return 0;
}

/* The session that a leader's command names, if it is the current one of its node and has not
 * ended. */
static uint32_t living_session(const struct applying *applying)
{
    const struct command *command = applying->command;
    uint32_t slot =
        lock_table__session_of(applying->table, command->of_node, command->of_incarnation);
    const struct session *session = session_at(applying->table, slot);
    return slot && session->current && !session->ended ? slot : 0;
}

int lock_table__expire_session(struct applying *applying)
{
    uint32_t slot = living_session(applying);
    struct session *session = session_at(applying->table, slot);
    if (!slot || (session->claims_count && !FS_MUTANT(EXPIRY_NAMES_NOTHING)))
        return -ESTALE;
    lock_table__drop_waits(applying, slot, CAUSE_EXPIRED);
    while (session->claims.head)
        lock_table__end_unclean(applying, session->claims.head, CAUSE_EXPIRED, false);
    session->ended = true;
    return 0;
}

int lock_table__set_suspect(struct applying *applying, bool suspect)
{
    uint32_t slot = living_session(applying);
    if (!slot)
        return -ESTALE;
    session_at(applying->table, slot)->suspect = suspect;
    /* In both cases other waiters, or its own, may now be next. */
    lock_table__unsettle_waits(applying, slot);
    return 0;
}
