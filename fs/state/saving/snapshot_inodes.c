/* Ordinary files as records of a snapshot, and back: first the inodes, in the order of their lists,
 * then all names, in the order of their ids. snapshot.c and snapshot_load.c have the other parts.
 */
#include <string.h>

#include "snapshot.h"

static_assert(sizeof(((lockfs_SnapshotInode *)0)->content.bytes) == LIMIT_CONTENT_BYTES &&
                  sizeof(((lockfs_SnapshotDentry *)0)->name.bytes) == LIMIT_NAME_BYTES,
              "wire/lockfs.options");

bool lock_table__save_inode(const struct lock_table *table, struct lock_table_cursor *cursor,
                            lockfs_SnapshotInode *ret_message)
{
    if (!cursor->offset && !(cursor->slot = lock_table__next_inode(table, cursor->slot)))
        return false;
    const struct inode *inode = inode_at(table, cursor->slot);
    ret_message->id = inode->id;
    ret_message->lock = inode->lock;
    ret_message->type = inode->type;
    ret_message->mode = inode->mode;
    ret_message->uid = inode->uid;
    ret_message->gid = inode->gid;
    ret_message->account = payer_number(inode->payer);
    ret_message->links = inode->links;
    ret_message->losses = inode->losses;
    ret_message->maker = inode->maker;
    ret_message->role = inode->role;
    ret_message->was_locked = inode->was_locked;
    ret_message->was_locked_by_reader = inode->was_locked_by_reader;
    ret_message->inherited_lock = inode->inherited_lock;
    ret_message->is_claimed = inode->role == ROLE_PREDECESSOR && inode->claims_count;
    ret_message->awaits_name = inode->awaits_name;
    ret_message->last_use = inode->last_use;
    ret_message->mtime_ns = (uint64_t)inode->mtime_ns;
    ret_message->ctime_ms = (uint64_t)inode->stamp_ms;
    ret_message->size = inode->content_len;
    ret_message->offset = cursor->offset;
    ret_message->content.size = (pb_size_t)lock_table_read_inode(
        table, inode->id, cursor->offset, (char *)ret_message->content.bytes, LIMIT_CONTENT_BYTES);
    cursor->offset += ret_message->content.size;
    if (cursor->offset == inode->content_len)
        cursor->offset = 0;
    return true;
}

bool lock_table__save_dentry(const struct lock_table *table, struct lock_table_cursor *cursor,
                             lockfs_SnapshotDentry *ret_message)
{
    cursor->slot = cursor->slot ? dentry_at(table, cursor->slot)->in_order.next
                                : table->dentries_in_order.head;
    if (!cursor->slot)
        return false;
    const struct dentry *dentry = dentry_at(table, cursor->slot);
    ret_message->id = dentry->id;
    ret_message->directory = inode_at(table, dentry->directory)->id;
    ret_message->inode = inode_at(table, dentry->inode)->id;
    ret_message->maker_incarnation = dentry->maker_incarnation;
    ret_message->maker_seq = dentry->maker_seq;
    ret_message->name.size = (pb_size_t)dentry->name_len;
    chunks_read(&table->chunks, dentry->name, 0, (char *)ret_message->name.bytes, dentry->name_len);
    ret_message->is_former = dentry->is_former;
    const struct lockfile *lockfile = &dentry->lockfile;
    ret_message->node = session_at(table, lockfile->session)->node;
    ret_message->incarnation = session_at(table, lockfile->session)->incarnation;
    ret_message->stamp_ms = (uint64_t)lockfile->stamp_ms;
    ret_message->pid = lockfile->process.pid;
    ret_message->comm.size = (pb_size_t)strlen(lockfile->process.comm);
    memcpy(ret_message->comm.bytes, lockfile->process.comm, ret_message->comm.size);
    ret_message->namespace_pid = lockfile->pid_namespace.pid;
    ret_message->namespace_start = lockfile->pid_namespace.start;
    return true;
}

static bool has_valid_role(const struct lock_table *table, const lockfs_SnapshotInode *message)
{
    const uint64_t inherited = message->inherited_lock;
    if (inherited && (inherited >= table->next_id || message->lock != LOCK_TABLE_ROOT ||
                      message->type == FILE_DIRECTORY))
        return false;
    if (message->role == ROLE_PREDECESSOR)
        return !message->links && message->type != FILE_DIRECTORY;
    return message->role <= ROLE_SUPERSEDED &&
           !lock_table__bearer(table, inherited ? inherited : message->id) &&
           (!message->role || ((message->type == FILE_PLAIN || inherited) && message->links <= 1));
}

static bool is_inode(const struct lock_table *table, const lockfs_SnapshotInode *message)
{
    const struct inode_list all = lock_table__all_inodes(table);
    const uint32_t lock = lock_table__lock(table, message->id);
    if ((message->id == message->lock) != (lock != 0) ||
        (lock && (lock_at(table, lock)->release != RELEASE_NEVER ||
                  message->type != FILE_DIRECTORY || !message->links)))
        return false;
    return message->id && message->id < table->next_id && message->lock &&
           message->last_use < table->next_id && !lock_table__inode(table, message->id) &&
           message->type <= FILE_DIRECTORY && message->mode <= 07777 &&
           has_valid_role(table, message) &&
           (message->type != FILE_DIRECTORY || message->links <= 1) &&
           message->size <= inode_size_max(message->type) && all.files < table->limits.files &&
           message->links <= table->limits.files - all.files &&
           message->size <= table->limits.file_bytes - all.bytes;
}

static void put_inode(struct lock_table *table, const lockfs_SnapshotInode *message)
{
    const uint32_t slot = lock_table__make_inode(table, message->id);
    struct inode *inode = inode_at(table, slot);
    inode->lock = message->lock;
    inode->type = (uint8_t)message->type;
    inode->mode = message->mode;
    inode->uid = message->uid;
    inode->gid = message->gid;
    inode->payer = payer_from_number(message->account);
    inode->links = message->links;
    inode->losses = message->losses;
    inode->maker = message->maker;
    lock_table__set_lock_number(table, slot, message->inherited_lock, message->role);
    inode->was_locked = message->was_locked;
    inode->was_locked_by_reader = message->was_locked_by_reader;
    inode->awaits_name = message->awaits_name;
    inode->last_use = message->last_use;
    inode->mtime_ns = (int64_t)message->mtime_ns;
    inode->stamp_ms = (int64_t)message->ctime_ms;
    lock_table__set_size(table, inode, message->size);
    /* The list depends on the claims, which are counted only when all inodes are there. */
    inode->claims_count = message->is_claimed;
    lock_table__list_inode(table, slot);
    inode->claims_count = 0;
}

static void count_claims(struct lock_table *table, const struct slab *claims)
{
    for (uint32_t slot = 1; slot <= claims->touched; slot++) {
        const struct claim *claim = slab_at(claims, slot);
        const uint32_t inode = claim->kind ? lock_table__inode_of_claim(table, claim) : 0;
        if (inode)
            inode_at(table, inode)->claims_count++;
    }
}

bool lock_table__restore_inode(struct lock_table *table, struct lock_table_restoring *restoring,
                               const lockfs_SnapshotInode *message)
{
    const struct span content = {(const char *)message->content.bytes, message->content.size};
    if (message->offset != restoring->offset ||
        !(message->offset ? message->id == restoring->last : is_inode(table, message)))
        return false;
    if (!message->offset)
        put_inode(table, message);
    if (!message->offset && lock_table__all_inodes(table).count == restoring->expected.inodes) {
        count_claims(table, &table->claims);
        count_claims(table, &table->waiters);
    }
    const struct inode *inode = inode_at(table, lock_table__inode(table, message->id));
    const uint32_t rest = inode->content_len - message->offset;
    if (content.len != (rest < LIMIT_CONTENT_BYTES ? rest : LIMIT_CONTENT_BYTES))
        return false;
    lock_table__write_pages(table, inode, message->offset, content);
    restoring->last = message->id;
    restoring->offset = content.len == rest ? 0 : message->offset + (uint32_t)content.len;
    return true;
}

bool lock_table__restore_dentry(struct lock_table *table, const lockfs_SnapshotDentry *message)
{
    const struct span name = {(const char *)message->name.bytes, message->name.size};
    const struct dentry dentry = {.id = message->id,
                                  .is_former = message->is_former,
                                  .maker_incarnation = message->maker_incarnation,
                                  .maker_seq = message->maker_seq,
                                  .directory = lock_table__inode(table, message->directory),
                                  .inode = lock_table__inode(table, message->inode)};
    const struct inode *directory = inode_at(table, dentry.directory);
    const struct inode *inode = inode_at(table, dentry.inode);
    if (!dentry.directory || !dentry.inode || !name.len || dentry.id >= table->next_id ||
        directory->type != FILE_DIRECTORY || !directory->links || inode->id == inode->lock ||
        inode->lock != directory->lock || table->dentries.used == table->dentries.capacity ||
        lock_table__dentry(table, dentry.directory, name) ||
        lock_table__former_name(table, dentry.directory, name))
        return false;
    struct lockfile lockfile = {
        .session = lock_table__session_of(table, message->node, message->incarnation),
        .stamp_ms = (int64_t)message->stamp_ms,
        .process = {.pid = message->pid},
        .pid_namespace = {message->namespace_pid, message->namespace_start}};
    memcpy(lockfile.process.comm, message->comm.bytes, message->comm.size);
    if (!message->node != !lockfile.session ||
        (dentry.is_former &&
         (message->node || inode->links || inode->former_name || directory->id != LOCK_TABLE_ROOT)))
        return false;
    const uint32_t slot = lock_table__put_dentry(table, &dentry, name);
    if (lockfile.session)
        lock_table__put_lockfile(table, slot, &lockfile);
    return true;
}

bool lock_table__are_inodes_restored(const struct lock_table *table,
                                     const struct lock_table_restoring *restoring)
{
    for (uint32_t slot = 0; (slot = lock_table__next_inode(table, slot));) {
        const struct inode *inode = inode_at(table, slot);
        uint32_t links = inode->id == inode->lock;
        for (uint32_t name = inode->names.head; name; name = dentry_at(table, name)->in_inode.next)
            links++;
        /* The check of the depth also refuses directories that contain each other. */
        if (links != inode->links ||
            (inode->role == ROLE_PREDECESSOR &&
             (inode->former_name || !inode->claims_count == (inode->list == INODES_IN_USE))) ||
            (inode->subdirectories && dentry_at(table, inode->names.head)->lockfile.session) ||
            (inode->type == FILE_DIRECTORY && lock_table__depth(table, slot) > LIMIT_DEPTH))
            return false;
    }
    for (uint32_t slot = 1; slot <= table->locks.touched; slot++) {
        const struct lock *lock = lock_at(table, slot);
        const uint32_t top = lock_table__inode(table, lock->id);
        if ((lock->release == RELEASE_NEVER) != (top != 0))
            return false;
    }
    return !restoring->offset && lock_table__all_inodes(table).count == restoring->expected.inodes;
}
