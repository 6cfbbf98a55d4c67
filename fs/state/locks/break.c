/*
 * Applies `lockfs break`, which marks claims as revoked, and `lockfs break --dead`, which ends a
 * revoked claim without waiting for its node to confirm (rule C4).
 */
#include <errno.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"

/* Revokes a claim and drops the waiters of its handle. Returns false if it was already revoked. */
static bool revoke(struct applying *applying, uint32_t slot)
{
    struct claim *claim = claim_at(applying->table, slot);
    lock_table__drop_waits_of(applying, claim->session, claim->handle, CAUSE_FORCED);
    if (claim->revoked)
        return false;
    if (claim->manual) { /* end a manual claim at once: it has no node that would have to confirm */
        lock_table__emit(applying, EFFECT_REVOKED, CAUSE_NONE, claim);
        lock_table__end_claim(applying, slot, CAUSE_FORCED);
        return true;
    }
    claim->revoked = true;
    lock_table__break_run(applying->table, claim->order);
    lock_table__count_loss(applying->table, claim);
    lock_table__emit(applying, EFFECT_REVOKED, CAUSE_NONE, claim);
    return true;
}

/* Whether the command's user may have a claim revoked. Fencing does not let an ordinary user kill
 * the processes of another, which would therefore run on without their lock. */
static bool may_revoke(const struct applying *applying, const struct claim *claim)
{
    const uint32_t uid = applying->command->uid;
    return !uid || claim->manual || uid == real_uid_or(claim->real_user, claim->uid) ||
           !lock_table_has_format(applying->table, FORMAT_REAL_USERS);
}

/* Whether a FORCE applies to a claim. `named` is the claim with its token, if it has one. */
static bool is_meant(const struct command *command, const struct claim *named,
                     const struct claim *claim)
{
    return !command->token || (claim->session == named->session && claim->handle == named->handle);
}

/* Revokes all claims on the command's file or, if a token is given, all claims of the handle that
 * has this token. All claims of a handle are on the same file, so scanning that file finds them. */
int lock_table__force(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t lock = lock_table__lock(table, command->lock);
    uint32_t file = lock ? lock_table__file(table, lock, command->name) : 0;
    uint32_t only = command->token ? lock_table__claim(table, command->token) : 0;
    if (!file || !file_at(table, file)->claims_count ||
        (command->token && (!only || claim_at(table, only)->file != file)))
        return -ENODATA;
    if (!only && file_at(table, file)->claims_count > LIMIT_FILE_RANGES)
        return -ENOLCK;

    const struct claim who = *claim_at(table, only);
    uint32_t next;
    for (uint32_t slot = file_at(table, file)->claims.head; slot && command->uid; slot = next) {
        const struct claim *claim = claim_at(table, slot);
        next = claim->in_file.next;
        if (is_meant(command, &who, claim) && !may_revoke(applying, claim))
            return -EPERM;
    }
    for (uint32_t slot = file_at(table, file)->claims.head; slot; slot = next) {
        const struct claim *claim = claim_at(table, slot);
        next = claim->in_file.next;
        if (is_meant(command, &who, claim))
            applying->result.forced += revoke(applying, slot);
    }
    return 0;
}

/* Ends a claim without waiting for its node, which has been declared dead. The claim must have been
 * revoked first, so that the node reports the loss to the holder as usual if it is alive after all.
 * The session's waiters are dropped so that the lock does not pass to the same dead machine
 * again. */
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
