/*
 * Creates, renews and ends manual claims. `lockfs lock` takes a flock claim, and the command KEEP
 * then detaches it from its session, so that it outlasts the process and the node.
 */
#include "manual_claims.h"

#include <assert.h>
#include <errno.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"

static uint32_t next_manual(const struct lock_table *table, uint32_t slot)
{
    return slot ? claim_at(table, slot)->in_session.next : table->manual_claims.head;
}

static struct manual *manual_of(const struct lock_table *table, uint32_t claim)
{
    return manual_at(table, claim_at(table, claim)->manual);
}

uint32_t lock_table__find_manual(const struct lock_table *table, const struct command *command)
{
    const uint32_t lock = lock_table__lock(table, command->lock);
    const uint32_t file = lock ? lock_table__file(table, lock, command->name) : 0;
    const bool is_exact = command->token && !command->manual.prefers_held;
    const bool is_by_token = command->type == COMMAND_GIVE_BACK
                                 ? command->token != 0
                                 : is_exact && lock_table_has_format(table, FORMAT_RENEW_BY_TOKEN);
    /* A name that stands for an ordinary file's inode matches nothing unless that file is claimed
     * or waited for. Any other name need not exist: in a lock with a limit, the loop below matches
     * the claims on all its files. */
    if (!lock || (!file && inode_of_lock_name(command->name)))
        return 0;
    for (uint32_t slot = 0; (slot = next_manual(table, slot));) {
        const struct claim *claim = claim_at(table, slot);
        const bool is_there = lock_at(table, lock)->limit
                                  ? file_at(table, claim->file)->lock == lock
                                  : claim->file == file;
        if (!is_there || (is_exact && claim->order != command->token))
            continue;
        if (is_by_token
                ? claim->uid == command->uid || command->uid == 0
                : claim->uid == command->uid &&
                      text_equals(command->manual.holder, manual_of(table, slot)->view.holder))
            return slot;
    }
    return 0;
}

bool lock_table__put_manual(struct lock_table *table, uint32_t claim, const struct manual *from)
{
    const uint32_t slot = slab_take(&table->manuals);
    if (!slot)
        return false;
    claim_at(table, claim)->manual = slot;
    *manual_at(table, slot) = *from;
    manual_at(table, slot)->view.token = claim_at(table, claim)->order;
    lock_table__charge(table, claim_at(table, claim)->charged_user, POOL_MANUAL_CLAIMS, 1);
    return true;
}

/* Creating and renewing (KEEP) */

/* The flock claim that the command names, if the sender's handle still has it on the command's
 * file. */
static uint32_t own_claim(const struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t lock = lock_table__lock(table, command->lock);
    const uint32_t slot = lock_table__flock_of(table, applying->session, command->handle);
    return lock && slot && claim_at(table, slot)->order == command->token &&
                   claim_at(table, slot)->file == lock_table__file(table, lock, command->name)
               ? slot
               : 0;
}

/* Whether the claim's handle has another claim or a waiting request. Claims of one handle do not
 * conflict, but they would once this claim is manual and no longer belongs to the handle. */
static bool has_more(const struct lock_table *table, const struct claim *claim, uint32_t slot)
{
    return lock_table__claim_of(table, claim->session, claim->handle, 0) != slot ||
           lock_table__claim_of(table, claim->session, claim->handle, slot) ||
           lock_table__waiter_of(table, claim->session, claim->handle, 0);
}

static int make_manual(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t inode = lock_table__current_inode(table, inode_of_lock_name(command->name));
    struct claim *claim = claim_at(table, slot);
    if (!slot)
        return command->handle && command->token ? -ESTALE : -ENODATA;
    if (claim->mode != CLAIM_EXCLUSIVE)
        return -ENODATA;
    if (has_more(table, claim, slot))
        return -EBUSY;
    if (table->manuals.used == table->manuals.capacity)
        return -ENOSPC;
    if (!lock_table__admit_for(applying, claim->charged_user.account, POOL_MANUAL_CLAIMS, 1))
        return -EDQUOT;
    if (inode &&
        !lock_table__ensure_name(applying, inode, lock_table__inode_of_claim(table, claim)))
        return -ESTALE;
    lock_table__close_run(applying, claim->order, CAUSE_RELEASED);
    lock_table__detach_from_session(applying, slot);
    claim->uid = command->uid;
    struct manual manual = {.view.by_learner = true};
    lock_table__set_text(manual.view.holder, sizeof manual.view.holder, command->manual.holder);
    const bool fits = lock_table__put_manual(table, slot, &manual);
    assert(fits);
    return 0;
}

static void set_terms(struct applying *applying, struct manual *manual)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    char buffer[LIMIT_MEMBER_NAME_BYTES];
    struct text node = {.data = buffer, .size = sizeof buffer};
    lock_table_add_member_name(table, command->node, &node);
    struct manual_view *view = &manual->view;
    lock_table__set_text(view->node, sizeof view->node, (struct span){buffer, node.len});
    lock_table__set_text(view->reason, sizeof view->reason, command->manual.reason);
    manual->id = table->next_id++;
    manual->view.left_ms = command->manual.duration_ms;
    manual->view.counted_ms = command->stamp_ms;
    /* Once a trusted node has renewed the claim, learners may no longer change it. Otherwise a
     * learner could take a claim under an operator's holder name, and end it after the operator has
     * renewed it. */
    manual->view.by_learner = manual->view.by_learner && applying->learner;
}

int lock_table__keep(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t own = own_claim(applying);
    const uint32_t held = lock_table__find_manual(table, command);
    const uint32_t slot = held ? held : own;
    int error = 0;
    if (inode_of_lock_name(command->name) && command->lock != LOCK_TABLE_ROOT)
        error = -EOPNOTSUPP;
    else if (claim_at(table, own)->revoked)
        error = -ESTALE;
    else if (!held)
        error = make_manual(applying, own);
    else if (own)
        lock_table__end_claim(applying, own, CAUSE_RELEASED);
    if (error)
        return error;
    set_terms(applying, manual_of(table, slot));
    lock_table__emit(applying, EFFECT_KEPT, CAUSE_NONE, claim_at(table, slot));
    applying->result.token = claim_at(table, slot)->order;
    applying->result.already_held = held;
    return 0;
}

/* Releasing and expiring */

int lock_table__give_back(struct applying *applying)
{
    const uint32_t slot = lock_table__find_manual(applying->table, applying->command);
    if (!slot)
        return -ENODATA;
    applying->result.token = claim_at(applying->table, slot)->order;
    lock_table__end_claim(applying, slot, CAUSE_RELEASED);
    return 0;
}

void lock_table__count_time(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t next;
    for (uint32_t slot = next_manual(table, 0); slot; slot = next) {
        struct manual *manual = manual_of(table, slot);
        next = next_manual(table, slot);
        if (!manual->view.left_ms || manual->id >= command->count.before_id)
            continue;
        if (manual->view.left_ms <= command->count.passed_ms) {
            lock_table__end_claim(applying, slot, CAUSE_TIME_OVER);
            continue;
        }
        manual->view.left_ms -= command->count.passed_ms;
        manual->view.counted_ms = command->stamp_ms;
    }
}

/* Queries */

bool lock_table__is_frozen_by_root(const struct lock_table *table, uint32_t lock)
{
    for (uint32_t slot = 0; (slot = next_manual(table, slot));)
        if (!claim_at(table, slot)->uid &&
            file_at(table, claim_at(table, slot)->file)->lock == lock)
            return true;
    return false;
}

const struct manual_view *lock_table_manual_for(const struct lock_table *table,
                                                const struct command *command)
{
    const uint32_t slot = lock_table__find_manual(table, command);
    return slot ? &manual_of(table, slot)->view : NULL;
}

struct manual_times lock_table_manual_times(const struct lock_table *table, uint64_t before_id)
{
    struct manual_times times = {0, false};
    for (uint32_t slot = 0; (slot = next_manual(table, slot));) {
        const struct manual *manual = manual_of(table, slot);
        if (!manual->view.left_ms)
            continue;
        if (manual->id >= before_id)
            times.has_later = true;
        else if (!times.shortest_ms || manual->view.left_ms < times.shortest_ms)
            times.shortest_ms = manual->view.left_ms;
    }
    return times;
}
