/*
 * Stores the inodes of ordinary files, with their attributes and contents, and checks quotas and
 * ownership for them.
 */
#include "inodes.h"

#include <assert.h>
#include <errno.h>

#include "fs/state/lock_table_internal.h"

struct span inode_lock_name(uint64_t lock_number, char *buffer)
{
    struct text name = {.data = buffer, .size = INODE_LOCK_NAME_BYTES};
    text_string(&name, "/");
    text_number(&name, lock_number);
    return (struct span){buffer, name.len};
}

uint64_t inode_of_lock_name(struct span name)
{
    uint64_t id = 0;
    /* Reject leading zeros. Each id must have only one spelling, or an inode could have two lock
     * queues. */
    if (name.len < 2 || name.len >= INODE_LOCK_NAME_BYTES || name.data[0] != '/' ||
        name.data[1] == '0')
        return 0;
    for (size_t i = 1; i < name.len; i++) {
        if (name.data[i] < '0' || name.data[i] > '9')
            return 0;
        id = 10 * id + (uint64_t)(name.data[i] - '0');
    }
    return id;
}

uint64_t inode_owner_mask(uint64_t recreated)
{
    return recreated ? hash_number(recreated) : 0;
}

uint32_t lock_table__inode(const struct lock_table *table, uint64_t id)
{
    return id ? lock_table__find_id(table, &table->inodes_by_id, id) : 0;
}

uint32_t lock_table__current_inode(const struct lock_table *table, uint64_t lock_number)
{
    const uint32_t first = lock_table__inode(table, lock_number);
    const struct inode *inode = inode_at(table, first);
    if (!lock_number || (first && !inode->inherited_lock && inode->role != ROLE_UNLINKED))
        return first;
    return index_find(&table->inodes_by_inherited_lock, offsetof(struct inode, inherited_lock),
                      lock_number);
}

void lock_table__set_lock_number(struct lock_table *table, uint32_t slot, uint64_t lock_number,
                                 enum inode_role role)
{
    struct inode *inode = inode_at(table, slot);
    if (inode->inherited_lock && inode->role != ROLE_UNLINKED)
        index_remove(&table->inodes_by_inherited_lock, hash_number(inode->inherited_lock), slot);
    inode->inherited_lock = lock_number == inode->id ? 0 : lock_number;
    inode->role = (uint8_t)role;
    if (inode->inherited_lock && inode->role != ROLE_UNLINKED)
        index_add(&table->inodes_by_inherited_lock, hash_number(inode->inherited_lock), slot);
}

void lock_table__set_former_id(struct lock_table *table, uint32_t slot, uint64_t id)
{
    struct inode *inode = inode_at(table, slot);
    if (inode->former_id)
        index_remove(&table->inodes_by_former_id, hash_number(inode->former_id), slot);
    inode->former_id = id;
    if (id)
        index_add(&table->inodes_by_former_id, hash_number(id), slot);
}

uint32_t lock_table__make_inode(struct lock_table *table, uint64_t id)
{
    const uint32_t slot = slab_take(&table->inodes);
    assert(slot); /* the slab has one more inode than the limit `files` allows */
    inode_at(table, slot)->id = id;
    index_add(&table->inodes_by_id, lock_table__id_hash(id), slot);
    return slot;
}

struct inode_list lock_table__all_inodes(const struct lock_table *table)
{
    struct inode_list all = {.count = 0};
    for (size_t i = 0; i < INODE_LISTS; i++) {
        all.count += table->inode_lists[i].count;
        all.files += table->inode_lists[i].files;
        all.bytes += table->inode_lists[i].bytes;
    }
    return all;
}

uint32_t lock_table__next_inode(const struct lock_table *table, uint32_t slot)
{
    uint32_t list = slot ? inode_at(table, slot)->list + 1U : 0;
    slot = slot ? inode_at(table, slot)->in_list.next : 0;
    while (!slot && list < INODE_LISTS)
        slot = table->inode_lists[list++].inodes.head;
    return slot;
}

/* A file's content is divided into pages, each with its own chain of chunks, because seeking within
 * a chain takes linear time. */
enum { PAGE_BYTES = LIMIT_CONTENT_BYTES };

/* Returns how many of the bytes from `offset` up to `end` lie in the same page as `offset`. */
static size_t in_page(size_t offset, size_t end)
{
    const size_t room = PAGE_BYTES - offset % PAGE_BYTES;
    return end <= offset ? 0 : end - offset < room ? end - offset : room;
}

/* Returns the size in bytes of the list `inode->pages` for a file of this size. It has an entry for
 * each page but the first. */
static size_t heads_len(size_t size)
{
    return size ? (size - 1) / PAGE_BYTES * sizeof(uint32_t) : 0;
}

static uint32_t page_at(const struct lock_table *table, const struct inode *inode, size_t offset)
{
    uint32_t head = inode->content;
    if (offset >= PAGE_BYTES)
        chunks_read(&table->chunks, inode->pages, heads_len(offset + 1) - sizeof head,
                    (char *)&head, sizeof head);
    return head;
}

void lock_table__set_size(struct lock_table *table, struct inode *inode, uint32_t size)
{
    const size_t old = inode->content_len;
    const size_t most = old > size ? old : size;
    bool fits = chunks_resize(&table->chunks, &inode->pages, heads_len(old), heads_len(most));
    for (size_t at = (old + size - most) / PAGE_BYTES * PAGE_BYTES; at < most; at += PAGE_BYTES) {
        uint32_t head = page_at(table, inode, at);
        fits &= chunks_resize(&table->chunks, &head, in_page(at, old), in_page(at, size));
        if (at)
            chunks_write(&table->chunks, inode->pages, heads_len(at),
                         (struct span){(const char *)&head, sizeof head});
        else
            inode->content = head;
    }
    assert(fits); /* there are enough chunks for the limit plus one more file */
    chunks_resize(&table->chunks, &inode->pages, heads_len(most), heads_len(size));
    inode->content_len = size;
}

void lock_table__write_pages(struct lock_table *table, const struct inode *inode, size_t offset,
                             struct span data)
{
    for (size_t at = offset, len; (len = in_page(at, offset + data.len)); at += len)
        chunks_write(&table->chunks, page_at(table, inode, at), at % PAGE_BYTES,
                     (struct span){data.data + (at - offset), len});
}

static bool has_room(const struct lock_table *table, uint32_t files, uint32_t bytes)
{
    const struct inode_list *in_use = &table->inode_lists[INODES_IN_USE];
    return files <= table->limits.files - in_use->files &&
           bytes <= table->limits.file_bytes - in_use->bytes;
}

static bool admit(struct applying *applying, uint32_t account, uint32_t files, uint32_t bytes)
{
    return lock_table__admit_for(applying, account, POOL_FILES, files) &&
           lock_table__admit_for(applying, account, POOL_FILE_BYTES, bytes);
}

int lock_table__check_file_room(struct applying *applying, uint32_t files, uint32_t bytes)
{
    if (!has_room(applying->table, files, bytes))
        return -ENOSPC;
    return admit(applying, applying->command->account, files, bytes) ? 0 : -EDQUOT;
}

int lock_table__admit_growth(struct applying *applying, struct inode *inode, uint32_t files,
                             uint32_t bytes)
{
    struct lock_table *table = applying->table;
    const struct charged_user charged_user =
        lock_table__sender_as(applying, inode->charged_user.account);
    const bool moves = inode->list == INODES_IN_USE && charged_user_number(charged_user) !=
                                                           charged_user_number(inode->charged_user);
    const uint32_t moved_files = moves ? files_of(inode) : 0;
    const uint32_t moved_bytes = moves ? inode->content_len : 0;
    /* Choose whose quota to check: normally that of the file's account. A caller who is root may
     * exceed that quota, except on a learner. For root's files the caller's own quota is checked,
     * so that nobody can use root's reserved part of the pool by creating links to them. */
    const uint32_t caller = applying->command->account;
    const uint32_t account =
        charged_user.account && (caller || charged_user.learner) ? charged_user.account : caller;
    if (!has_room(table, files, bytes))
        return -ENOSPC;
    if (!admit(applying, account, files, bytes) ||
        (charged_user.learner && !admit(applying, 0, files + moved_files, bytes + moved_bytes)))
        return -EDQUOT;
    /* Charge before refunding. If the account's usage dropped to 0, its record would be freed
     * together with its list of idle files. */
    lock_table__charge(table, charged_user, POOL_FILES, moved_files);
    lock_table__charge(table, charged_user, POOL_FILE_BYTES, moved_bytes);
    lock_table__refund(table, inode->charged_user, POOL_FILES, moved_files);
    lock_table__refund(table, inode->charged_user, POOL_FILE_BYTES, moved_bytes);
    inode->charged_user = charged_user;
    return 0;
}

struct permissions lock_table__permissions(const struct lock_table *table,
                                           const struct inode *inode)
{
    if (inode->id != inode->lock)
        return (struct permissions){inode->mode, inode->uid, inode->gid};
    const struct lock *lock = lock_at(table, lock_table__lock(table, inode->lock));
    return (struct permissions){lock->mode, lock->uid, lock->gid};
}

void lock_table__touch_inode(struct inode *inode, const struct command *command)
{
    inode->stamp_ms = command->stamp_ms;
    inode->mtime_ns = (int64_t)((uint64_t)command->stamp_ms * 1000000);
}

bool lock_table__is_owner(uint32_t owner, uint32_t owner_account, uint64_t uid, uint32_t account)
{
    return uid == 0 || uid == owner || (owner_account && account == owner_account);
}

/* Anybody may clear setuid and setgid, because the kernel does that on behalf of any writer. */
bool lock_table__may_set(struct permissions file, uint32_t file_account,
                         const struct attribute_change *change, uint32_t caller_account)
{
    const uint32_t cleared = file.mode & ~change->mode & (MODE_SETUID | MODE_SETGID);
    return lock_table__is_owner(file.uid, file_account, change->caller_uid, caller_account) ||
           (!(change->attributes & (ATTRIBUTE_UID | ATTRIBUTE_GID | ATTRIBUTE_CHOSEN_MTIME)) &&
            (!(change->attributes & ATTRIBUTE_MODE) || change->mode == (file.mode & ~cleared)));
}

/* Queries */

bool lock_table_get_inode(const struct lock_table *table, uint64_t id, struct inode_view *ret_view)
{
    const uint32_t slot = lock_table__inode(table, id);
    if (!slot)
        return false;
    const struct inode *inode = inode_at(table, slot);
    const struct permissions permissions = lock_table__permissions(table, inode);
    const uint32_t parent = lock_table__parent(table, slot);
    *ret_view = (struct inode_view){
        .id = id,
        .lock = inode->lock,
        .lock_number = lock_number_of(inode),
        .parent = parent ? inode_at(table, parent)->id : 0,
        .creator = inode->creator,
        .losses = inode->losses,
        .type = (enum file_type)inode->type,
        .mode = permissions.mode,
        .uid = permissions.uid,
        .gid = permissions.gid,
        .links = inode->type == FILE_DIRECTORY && inode->links ? 2 + inode->subdirectories
                                                               : inode->links,
        .size = inode->content_len,
        .mtime_ns = inode->mtime_ns,
        .ctime_ms = inode->stamp_ms,
        .is_for_manual_claim =
            inode->role != ROLE_NONE && inode->mode & MODE_STICKY && !inode->content_len,
    };
    return true;
}

bool lock_table_get_readable(const struct lock_table *table, uint64_t id,
                             struct inode_view *ret_view)
{
    if (lock_table_get_inode(table, id, ret_view))
        return true;
    const uint32_t slot =
        index_find(&table->inodes_by_former_id, offsetof(struct inode, former_id), id);
    if (!lock_table_get_inode(table, inode_at(table, slot)->id, ret_view))
        return false;
    ret_view->lock_number = id;
    ret_view->parent = ret_view->links = 0;
    return true;
}

bool lock_table_current_inode(const struct lock_table *table, struct span lock_name,
                              struct inode_view *ret_view)
{
    const uint32_t slot = lock_table__current_inode(table, inode_of_lock_name(lock_name));
    return lock_table_get_inode(table, inode_at(table, slot)->id, ret_view);
}

size_t lock_table_read_inode(const struct lock_table *table, uint64_t id, uint64_t offset,
                             char *buffer, size_t size)
{
    const uint32_t slot = lock_table__inode(table, id);
    const struct inode *inode = inode_at(table, slot);
    if (!slot || offset >= inode->content_len)
        return 0;
    if (size > inode->content_len - offset)
        size = (size_t)(inode->content_len - offset);
    for (size_t at = offset, len; (len = in_page(at, offset + size)); at += len)
        chunks_read(&table->chunks, page_at(table, inode, at), at % PAGE_BYTES,
                    buffer + (at - offset), len);
    return size;
}

uint64_t lock_table_content_hash(const struct lock_table *table, uint64_t id)
{
    char content[LIMIT_LOCKFILE_BYTES];
    const size_t len = lock_table_read_inode(table, id, 0, content, sizeof content);
    return hash_bytes(hash_number(len), content, len) | 1;
}

void lock_table__set_attributes(const struct attribute_change *change, uint32_t *mode,
                                uint32_t *uid, uint32_t *gid)
{
    if (change->attributes & ATTRIBUTE_MODE)
        *mode = change->mode & 07777;
    if (change->attributes & ATTRIBUTE_UID)
        *uid = change->uid;
    if (change->attributes & ATTRIBUTE_GID)
        *gid = change->gid;
}

uint32_t lock_table__parent(const struct lock_table *table, uint32_t inode)
{
    const uint32_t name = inode_at(table, inode)->names.head;
    return name ? dentry_at(table, name)->directory : 0;
}
