/* The lock table: the inodes of ordinary files, their room, their contents, and orphans. inodes.h
 * has the rules. */
#include "inodes.h"

#include <assert.h>
#include <errno.h>

#include "lock_table_internal.h"

static const size_t in_list = offsetof(struct inode, in_list);

struct span inode_lock_name(uint64_t id, char *buffer)
{
    struct text name = {.data = buffer, .size = INODE_LOCK_NAME_BYTES};
    text_string(&name, "/");
    text_number(&name, id);
    return (struct span){buffer, name.len};
}

uint64_t inode_of_lock_name(struct span name)
{
    uint64_t id = 0;
    /* Each id has one spelling, so that an inode has one queue. */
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

uint32_t lock_table__ordinary(const struct lock_table *table, uint64_t id)
{
    return index_find(&table->inodes_by_id, offsetof(struct inode, id), id);
}

uint32_t lock_table__inode_make(struct lock_table *table, uint64_t id)
{
    const uint32_t slot = slab_take(&table->inodes);
    assert(slot); /* there is one more than `files` */
    inode_at(table, slot)->id = id;
    index_add(&table->inodes_by_id, hash_number(id), slot);
    return slot;
}

uint32_t lock_table__locks_of(const struct lock_table *table, const struct inode *inode)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    const uint32_t lock = lock_table__lock(table, inode->lock);
    return lock ? lock_table__file(table, lock, inode_lock_name(inode->id, buffer)) : 0;
}

/* Room */

static uint32_t files_of(const struct inode *inode)
{
    return inode->links ? inode->links : 1;
}

void lock_table__list_inode(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    const bool in_use =
        inode->links || (lock_table__locks_of(table, inode) && !FS_MUTANT(LOCKED_ORPHAN_ENDED));
    inode->list = in_use               ? INODES_IN_USE
                  : inode->content_len ? INODES_ORPHANED
                                       : INODES_ORPHANED_EMPTY;
    struct inode_list *list = &table->inode_lists[inode->list];
    list_append(&table->inodes, in_list, &list->inodes, slot);
    list->count++;
    list->files += files_of(inode);
    list->bytes += inode->content_len;
    if (inode->list == INODES_IN_USE) {
        lock_table__charge(table, inode->account, POOL_FILES, files_of(inode));
        lock_table__charge(table, inode->account, POOL_FILE_BYTES, inode->content_len);
    }
    lock_table__list_if_idle(table, slot);
}

void lock_table__begin_change(struct lock_table *table, uint32_t slot)
{
    lock_table__unlist_if_idle(table, slot);
    const struct inode *inode = inode_at(table, slot);
    struct inode_list *list = &table->inode_lists[inode->list];
    list_remove(&table->inodes, in_list, &list->inodes, slot);
    list->count--;
    list->files -= files_of(inode);
    list->bytes -= inode->content_len;
    if (inode->list == INODES_IN_USE) {
        lock_table__refund(table, inode->account, POOL_FILES, files_of(inode));
        lock_table__refund(table, inode->account, POOL_FILE_BYTES, inode->content_len);
    }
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

uint32_t lock_table__next_ordinary(const struct lock_table *table, uint32_t slot)
{
    uint32_t list = slot ? inode_at(table, slot)->list + 1U : 0;
    slot = slot ? inode_at(table, slot)->in_list.next : 0;
    while (!slot && list < INODE_LISTS)
        slot = table->inode_lists[list++].inodes.head;
    return slot;
}

/* A content is a string for each page, since a place in a string is found by walking its chunks. */
enum { PAGE_BYTES = LIMIT_CONTENT_BYTES };

/* The bytes from `offset` up to `end` that are in the page of `offset`. */
static size_t in_page(size_t offset, size_t end)
{
    const size_t room = PAGE_BYTES - offset % PAGE_BYTES;
    return end <= offset ? 0 : end - offset < room ? end - offset : room;
}

/* The length of `pages` for a content of this size. */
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
    assert(fits); /* the store is laid out for the limit and one more file */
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

void lock_table__end_inode(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    assert(!inode->dentries.head);
    if (inode->former_name)
        lock_table__drop_dentry(table, inode->former_name);
    lock_table__begin_change(table, slot);
    lock_table__set_size(table, inode, 0);
    index_remove(&table->inodes_by_id, hash_number(inode->id), slot);
    slab_give(&table->inodes, slot);
}

static uint32_t oldest_orphan(const struct lock_table *table)
{
    const uint32_t full = table->inode_lists[INODES_ORPHANED].inodes.head;
    const uint32_t empty = table->inode_lists[INODES_ORPHANED_EMPTY].inodes.head;
    if (!full || !empty)
        return full ? full : empty;
    return inode_at(table, full)->last_use < inode_at(table, empty)->last_use ? full : empty;
}

void lock_table__end_change(struct lock_table *table, uint32_t slot)
{
    struct inode *inode = inode_at(table, slot);
    if (!inode->links)
        inode->last_use = table->next_id++;
    lock_table__list_inode(table, slot);
    while (lock_table__all_inodes(table).bytes > table->limits.file_bytes)
        lock_table__end_inode(table, table->inode_lists[INODES_ORPHANED].inodes.head);
    while (lock_table__all_inodes(table).files > table->limits.files)
        lock_table__end_inode(table, oldest_orphan(table));
}

int lock_table__check_file_room(struct applying *applying, uint32_t account, uint32_t files,
                                uint32_t bytes)
{
    const struct lock_table *table = applying->table;
    const struct inode_list *in_use = &table->inode_lists[INODES_IN_USE];
    if (files > table->limits.files - in_use->files ||
        bytes > table->limits.file_bytes - in_use->bytes)
        return -ENOSPC;
    /* Root may exceed anybody's share. Nobody else may use up the part that is reserved for root,
     * not even by links to root's files. */
    account = account ? account : applying->command->account;
    if (applying->command->account &&
        (!lock_table__is_in_share(applying, account, POOL_FILES, files) ||
         !lock_table__is_in_share(applying, account, POOL_FILE_BYTES, bytes)))
        return -EDQUOT;
    return 0;
}

uint64_t lock_table_oldest_orphan(const struct lock_table *table)
{
    const uint32_t slot = oldest_orphan(table);
    return slot ? inode_at(table, slot)->last_use : 0;
}

void lock_table__end_orphans(struct lock_table *table, uint64_t used_before)
{
    uint32_t slot;
    while ((slot = oldest_orphan(table)) && inode_at(table, slot)->last_use < used_before)
        lock_table__end_inode(table, slot);
}

/* Top directories */

int lock_table__make_top(struct applying *applying, struct lock *lock)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const int error = lock_table__check_file_room(applying, command->account, 1, 0);
    if (error)
        return error;
    const uint32_t slot = lock_table__inode_make(table, lock->id);
    struct inode *top = inode_at(table, slot);
    top->lock = lock->id;
    top->type = FILE_DIRECTORY;
    top->links = 1;
    top->account = command->account;
    lock_table__modified(top, command);
    lock_table__end_change(table, slot);
    lock->release = RELEASE_NEVER;
    lock->limit = 0;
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

/* Locks */

int lock_table__check_lockable(struct applying *applying, const struct lock *lock)
{
    const struct command *command = applying->command;
    const uint64_t id = inode_of_lock_name(command->name);
    if (!id)
        return lock->release == RELEASE_NEVER ? -ESTALE : 0;
    const uint32_t slot = lock_table__ordinary(applying->table, id);
    const struct inode *inode = inode_at(applying->table, slot);
    if (!slot || inode->lock != lock->id || lock->limit || command->kind == CLAIM_CREATE)
        return -ESTALE;
    if (inode->role == ROLE_SUPERSEDED && inode->list != INODES_IN_USE &&
        !FS_MUTANT(SUPERSEDED_CAN_BE_LOCKED))
        return -ESTALE;
    /* An orphan that is locked cannot give way, so it counts for its owner again. */
    if (inode->list != INODES_IN_USE &&
        lock_table__check_file_room(applying, inode->account, 1, inode->content_len))
        return -ENOLCK;
    return 0;
}

void lock_table__locks_changed(struct lock_table *table, struct span name)
{
    const uint32_t slot = lock_table__ordinary(table, inode_of_lock_name(name));
    if (!slot)
        return;
    lock_table__begin_change(table, slot);
    inode_at(table, slot)->was_locked = true;
    lock_table__review_lockfiles(table, inode_at(table, slot));
    lock_table__end_change(table, slot);
}

void lock_table__count_loss(struct lock_table *table, const struct claim *claim)
{
    const struct file *file = file_at(table, claim->file);
    char name[INODE_LOCK_NAME_BYTES];
    if (!file->locks_inode)
        return;
    chunks_read(&table->chunks, file->name, 0, name, file->name_len);
    const uint32_t slot =
        lock_table__ordinary(table, inode_of_lock_name((struct span){name, file->name_len}));
    if (slot && !FS_MUTANT(WRITE_AFTER_LOSS))
        inode_at(table, slot)->losses++;
}

/* Contents and attributes */

void lock_table__modified(struct inode *inode, const struct command *command)
{
    inode->stamp_ms = command->stamp_ms;
    inode->mtime_ns = (int64_t)((uint64_t)command->stamp_ms * 1000000);
}

static int check_size(struct applying *applying, const struct inode *inode, uint64_t size)
{
    if (inode->type != FILE_PLAIN)
        return inode->type == FILE_DIRECTORY ? -EISDIR : -EINVAL;
    if (size > LIMIT_FILE_BYTES)
        return -EFBIG;
    if (size <= inode->content_len)
        return 0;
    const uint32_t counted = inode->list == INODES_IN_USE ? inode->content_len : 0;
    return lock_table__check_file_room(applying, inode->account, 0, (uint32_t)size - counted);
}

int lock_table__truncate(struct applying *applying, uint32_t slot, uint64_t size)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    struct inode *inode = inode_at(table, slot);
    const int error = check_size(applying, inode, size);
    if (error)
        return error;
    if ((size || inode->content_len) && lock_table__is_protected(applying, inode))
        return -EBUSY;
    lock_table__begin_change(table, slot);
    lock_table__set_size(table, inode, (uint32_t)size);
    lock_table__review_lockfiles(table, inode);
    /* A user's bytes must not run with the owner's rights. With direct I/O the kernel leaves it to
     * the filesystem to clear these bits. */
    if (command->account)
        inode->mode &=
            ~(uint32_t)(MODE_SETUID | (inode->mode & MODE_GROUP_EXECUTES ? MODE_SETGID : 0));
    lock_table__modified(inode, command);
    lock_table__end_change(table, slot);
    return 0;
}

static int find_writable(const struct applying *applying, uint32_t *ret_slot)
{
    const struct command *command = applying->command;
    *ret_slot = lock_table__ordinary(applying->table, command->inode);
    if (!*ret_slot)
        return -ESTALE;
    if (!command->handle)
        return 0;
    return inode_at(applying->table, *ret_slot)->losses == command->losses ? 0 : -EAGAIN;
}

int lock_table__write_file(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t slot;
    int error = find_writable(applying, &slot);
    if (error || !command->data.len)
        return error;
    const struct inode *inode = inode_at(table, slot);
    const uint64_t offset = command->append ? inode->content_len : command->offset;
    if (offset > LIMIT_FILE_BYTES)
        return -EFBIG;
    const struct result *before =
        lock_table__result(table, session_at(table, applying->session), command->seq - 1);
    if (command->follows && (!before || before->error || offset > inode->content_len))
        return -EAGAIN;
    const uint64_t end = offset + command->data.len;
    error = check_size(applying, inode, end + command->rest);
    if (!error)
        error = lock_table__truncate(applying, slot,
                                     end > inode->content_len ? end : inode->content_len);
    if (!error)
        lock_table__write_pages(table, inode, (size_t)offset, command->data);
    return error;
}

bool lock_table__is_owner(uint32_t owner, uint32_t owner_account, uint64_t uid, uint32_t account)
{
    return uid == 0 || uid == owner || (owner_account && account == owner_account);
}

/* The kernel clears setuid and setgid in the name of any writer. */
bool lock_table__may_set(struct permissions file, uint32_t account, const struct command *command)
{
    const uint32_t cleared = file.mode & ~command->mode & (MODE_SETUID | MODE_SETGID);
    return lock_table__is_owner(file.uid, account, command->owner, command->account) ||
           (!(command->attributes & (ATTRIBUTE_UID | ATTRIBUTE_GID | ATTRIBUTE_CHOSEN_MTIME)) &&
            (!(command->attributes & ATTRIBUTE_MODE) || command->mode == (file.mode & ~cleared)));
}

int lock_table__set_file(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t slot;
    int error = find_writable(applying, &slot);
    if (error)
        return error;
    struct inode *inode = inode_at(table, slot);
    const struct permissions permissions = {inode->mode, inode->uid, inode->gid};
    if (!lock_table__may_set(permissions, inode->account, command))
        return -EPERM;
    if (!(command->attributes & ATTRIBUTE_SIZE) && lock_table__is_protected(applying, inode))
        return -EBUSY;
    if (command->attributes & ATTRIBUTE_SIZE)
        error = lock_table__truncate(applying, slot, command->offset);
    if (error)
        return error;
    lock_table__begin_change(table, slot);
    /* Only root gives a file to another user's share. The users of a container have one share. */
    if (command->attributes & ATTRIBUTE_UID && command->uid != inode->uid && !command->account)
        inode->account = command->uid;
    lock_table__set_attributes(command, &inode->mode, &inode->uid, &inode->gid);
    if (command->attributes & ATTRIBUTE_MTIME)
        inode->mtime_ns = command->mtime_ns;
    inode->stamp_ms = command->stamp_ms;
    lock_table__end_change(table, slot);
    return 0;
}

/* Queries */

bool lock_table_get_inode(const struct lock_table *table, uint64_t id, struct inode_view *ret_view)
{
    const uint32_t slot = lock_table__ordinary(table, id);
    if (!slot)
        return false;
    const struct inode *inode = inode_at(table, slot);
    const struct permissions permissions = lock_table__permissions(table, inode);
    const uint32_t parent = lock_table__parent(table, slot);
    *ret_view = (struct inode_view){
        .id = id,
        .lock = inode->lock,
        .parent = parent ? inode_at(table, parent)->id : 0,
        .maker = inode->maker,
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
    };
    return true;
}

size_t lock_table_read_inode(const struct lock_table *table, uint64_t id, uint64_t offset,
                             char *buffer, size_t size)
{
    const uint32_t slot = lock_table__ordinary(table, id);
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
