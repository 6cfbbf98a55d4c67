/*
 * Labels: the command and reason that tell people what a claim or a waiting request is for.
 *
 * A label is a separate record, so that claims without one need no space for it. It belongs to one
 * waiter or claim, and passes to the claim when the waiter is granted. Labels are only for display,
 * so if there is no room for one, the request continues without it.
 */
#include <string.h>

#include "fs/state/lock_table_internal.h"

uint32_t lock_table__put_label(struct lock_table *table, struct label label,
                               struct charged_user charged_user)
{
    const uint32_t slot = label_is_empty(label) ? 0 : slab_take(&table->labels);
    if (!slot)
        return 0;
    struct label_record *record = slab_at(&table->labels, slot);
    record->charged_user = charged_user;
    record->command_len = (uint8_t)label.command.len;
    record->reason_len = (uint8_t)label.reason.len;
    if (label.command.len)
        memcpy(record->command, label.command.data, label.command.len);
    if (label.reason.len)
        memcpy(record->reason, label.reason.data, label.reason.len);
    lock_table__charge(table, charged_user, POOL_LABELS, 1);
    return slot;
}

uint32_t lock_table__take_label(struct applying *applying)
{
    const struct command *command = applying->command;
    if (label_is_empty(command->claim.label) || !lock_table__admit(applying, POOL_LABELS, 1))
        return 0;
    return lock_table__put_label(applying->table, command->claim.label,
                                 lock_table__sender(applying));
}

struct label lock_table__label_of(const struct lock_table *table, const struct claim *claim)
{
    if (!claim->manual)
        return label_at(table, claim->label);
    const char *reason = manual_at(table, claim->manual)->view.reason;
    return (struct label){.reason = {reason, strlen(reason)}};
}

void lock_table__drop_label(struct lock_table *table, uint32_t slot)
{
    if (!slot)
        return;
    const struct label_record *record = slab_at(&table->labels, slot);
    lock_table__refund(table, record->charged_user, POOL_LABELS, 1);
    slab_give(&table->labels, slot);
}
