/*
 * Builds and reports effects. An effect tells the caller of lock_table_apply() what a command has
 * done to a claim, a waiter or a lockfile.
 */
#include <string.h>

#include "lock_table_internal.h"

/* This function runs whenever a claim is granted or ends, so it assigns the members one by one. An
 * initializer would be built in a temporary and then copied, which takes twice as long. */
void lock_table__effect_of(const struct lock_table *table, enum effect_type type,
                           enum effect_cause cause, const struct claim *claim, char *name,
                           struct effect *ret_effect)
{
    static const struct effect blank;
    const struct file *file = file_at(table, claim->file);
    chunks_read(&table->chunks, file->name, 0, name, file->name_len);
    *ret_effect = blank;
    ret_effect->type = type;
    ret_effect->cause = cause;
    ret_effect->node = session_at(table, claim->session)->node;
    ret_effect->incarnation = session_at(table, claim->session)->incarnation;
    ret_effect->handle = claim->handle;
    ret_effect->seq = claim->seq;
    ret_effect->token = type == EFFECT_DROPPED || type == EFFECT_DEADLOCK ? 0 : claim->order;
    ret_effect->owner = claim->owner;
    ret_effect->since_ms = claim->stamp_ms;
    ret_effect->ttl_ms = claim->ttl_ms;
    ret_effect->lock = lock_at(table, file->lock)->id;
    ret_effect->name = (struct span){name, file->name_len};
    ret_effect->uid = claim->uid;
    ret_effect->account = claim->charged_user.account;
    ret_effect->kind = claim->kind;
    ret_effect->claim_mode = claim->mode;
    ret_effect->process.pid = claim->pid;
    ret_effect->process.start = claim->process_start;
    ret_effect->label = lock_table__label_of(table, claim);
    ret_effect->manual = claim->manual ? &manual_at(table, claim->manual)->view : NULL;
    memcpy(ret_effect->process.comm, claim->comm, sizeof ret_effect->process.comm);
    ret_effect->shown_pid = claim->shows_opener ? claim->opener_pid : 0;
}

void lock_table__emit(struct applying *applying, enum effect_type type, enum effect_cause cause,
                      const struct claim *claim)
{
    char name[LIMIT_NAME_BYTES];
    struct effect effect;
    lock_table__effect_of(applying->table, type, cause, claim, name, &effect);
    applying->sink(applying->context, &effect);
}

struct effect lock_table__lockfile_effect(const struct lock_table *table, uint32_t slot,
                                          enum effect_cause cause, char *path)
{
    const struct dentry *dentry = dentry_at(table, slot);
    const struct inode *inode = inode_at(table, dentry->inode);
    struct text text = {.data = path, .size = LIMIT_PATH_BYTES};
    lock_table__add_path(table, slot, &text);
    return (struct effect){.type = EFFECT_LOCKFILE_REMOVED,
                           .cause = cause,
                           .node = session_at(table, dentry->lockfile.session)->node,
                           .lock = inode->lock,
                           .name = {path, text.len},
                           .uid = inode->uid,
                           .account = inode->charged_user.account,
                           .process = dentry->lockfile.process,
                           .since_ms = dentry->lockfile.stamp_ms};
}

void lock_table_report_names(struct lock_table *table, name_sink *sink, void *context)
{
    table->on_name = sink;
    table->on_name_context = context;
}

void lock_table__report_name(const struct lock_table *table, enum name_change change, uint64_t id)
{
    if (table->on_name)
        table->on_name(table->on_name_context, change, id);
}
