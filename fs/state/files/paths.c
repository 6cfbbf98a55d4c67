/*
 * Looks up the names of ordinary files and builds their paths. A *former name* is a dentry that an
 * unlinked file in the root keeps, so that the next file of that name can inherit its lock.
 */
#include <string.h>

#include "fs/state/lock_table_internal.h"

uint64_t lock_table__dentry_hash(const struct lock_table *table, uint32_t directory,
                                 struct span name)
{
    return hash_keyed(table->limits.secret, directory, name.data, name.len);
}

/* Finds either an existing name or a former name. A name is never both, so the first match
 * decides. */
static uint32_t find(const struct lock_table *table, uint32_t directory, struct span name,
                     bool is_former)
{
    uint32_t slot =
        index_first(&table->dentries_by_name, lock_table__dentry_hash(table, directory, name));
    for (; slot; slot = index_next(&table->dentries_by_name, slot)) {
        const struct dentry *dentry = dentry_at(table, slot);
        if (dentry->directory == directory &&
            chunks_equal(&table->chunks, dentry->name, dentry->name_len, name))
            return dentry->is_former == is_former ? slot : 0;
    }
    return 0;
}

uint32_t lock_table__dentry(const struct lock_table *table, uint32_t directory, struct span name)
{
    return find(table, directory, name, false);
}

uint32_t lock_table__former_name(const struct lock_table *table, uint32_t directory,
                                 struct span name)
{
    return find(table, directory, name, true);
}

uint32_t lock_table__dentry_by_id(const struct lock_table *table, uint64_t id)
{
    return index_find(&table->dentries_by_id, offsetof(struct dentry, id), id);
}

uint32_t lock_table__depth(const struct lock_table *table, uint32_t inode)
{
    const uint32_t lock = lock_table__lock(table, inode_at(table, inode)->lock);
    uint32_t depth = lock ? lock_at(table, lock)->depth : 0;
    while (depth <= LIMIT_DEPTH && (inode = lock_table__parent(table, inode)))
        depth++;
    return depth;
}

uint64_t lock_table_look_up(const struct lock_table *table, uint64_t directory, struct span name)
{
    const uint32_t in = lock_table__inode(table, directory);
    const uint32_t slot = in ? lock_table__dentry(table, in, name) : 0;
    return slot ? inode_of_dentry(table, slot)->id : 0;
}

uint64_t lock_table_name_id(const struct lock_table *table, uint64_t directory, struct span name)
{
    const uint32_t in = lock_table__inode(table, directory);
    return in ? dentry_at(table, lock_table__dentry(table, in, name))->id : 0;
}

static bool view_dentry(const struct lock_table *table, uint32_t slot, struct dentry_view *ret_view)
{
    if (!slot)
        return false;
    const struct dentry *dentry = dentry_at(table, slot);
    ret_view->id = dentry->id;
    ret_view->inode = inode_of_dentry(table, slot)->id;
    ret_view->type = (enum file_type)inode_of_dentry(table, slot)->type;
    ret_view->name_len = dentry->name_len;
    chunks_read(&table->chunks, dentry->name, 0, ret_view->name, dentry->name_len);
    return true;
}

bool lock_table_get_dentry(const struct lock_table *table, uint64_t id,
                           struct dentry_view *ret_view)
{
    const uint32_t slot = lock_table__dentry_by_id(table, id);
    return !dentry_at(table, slot)->is_former && view_dentry(table, slot, ret_view);
}

struct span lock_table_name_of(const struct lock_table *table, uint64_t id, char *buffer)
{
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    const struct dentry *dentry = dentry_at(table, inode->names.head);
    chunks_read(&table->chunks, dentry->name, 0, buffer, dentry->name_len);
    return (struct span){buffer, dentry->name_len};
}

bool lock_table_next_dentry(const struct lock_table *table, uint64_t directory, uint64_t after,
                            struct dentry_view *ret_view)
{
    const uint32_t in = lock_table__inode(table, directory);
    uint32_t slot = lock_table__dentry_by_id(table, after);
    /* Start from the directory's first entry if `after` is no longer in its list. That includes a
     * former name, which can still be found by its id. */
    if (!slot || dentry_at(table, slot)->directory != in || dentry_at(table, slot)->is_former)
        slot = in ? inode_at(table, in)->dentries.head : 0;
    while (slot && dentry_at(table, slot)->id <= after)
        slot = dentry_at(table, slot)->siblings.next;
    return view_dentry(table, slot, ret_view);
}

void lock_table__add_path(const struct lock_table *table, uint32_t slot, struct text *path)
{
    const struct dentry *dentry = dentry_at(table, slot);
    const struct inode *directory = inode_at(table, dentry->directory);
    char name[LIMIT_NAME_BYTES];
    if (directory->names.head) {
        lock_table__add_path(table, directory->names.head, path); /* at most LIMIT_DEPTH deep */
        text_string(path, "/");
    }
    chunks_read(&table->chunks, dentry->name, 0, name, dentry->name_len);
    text_add(path, (struct span){name, dentry->name_len});
}

static void add_lock_path(const struct lock_table *table, uint32_t slot, struct text *path)
{
    const struct lock *lock = lock_at(table, slot);
    char name[LIMIT_NAME_BYTES];
    if (!lock->parent)
        return;
    add_lock_path(table, lock->parent, path); /* the recursion is at most LIMIT_DEPTH deep */
    chunks_read(&table->chunks, lock->name, 0, name, lock->name_len);
    text_string(path, "/");
    text_add(path, (struct span){name, lock->name_len});
}

void lock_table__add_whole_path(const struct lock_table *table, uint32_t lock, uint32_t dentry,
                                struct span name, struct text *path)
{
    add_lock_path(table, lock, path);
    if (dentry) {
        text_string(path, "/");
        lock_table__add_path(table, dentry, path);
    }
    if (name.len) {
        text_string(path, "/");
        text_add(path, name);
    }
}

struct span lock_table_shown_name(const struct lock_table *table, struct span name, char *buffer)
{
    const uint64_t id = inode_of_lock_name(name);
    const uint32_t current = lock_table__current_inode(table, id);
    const uint32_t slot = current ? current : lock_table__inode(table, id);
    struct text path = {.data = buffer, .size = LIMIT_PATH_BYTES};
    if (!id)
        return name;
    const struct inode *inode = inode_at(table, slot);
    if (inode->names.head || inode->former_name) {
        lock_table__add_path(table, inode->names.head ? inode->names.head : inode->former_name,
                             &path);
    } else {
        text_string(&path, "#");
        text_number(&path, id);
    }
    return (struct span){buffer, path.len};
}

struct span lock_table__take_name(struct span *path)
{
    const char *name = path->data + 1;
    const char *slash = memchr(name, '/', path->len - 1);
    const size_t len = slash ? (size_t)(slash - name) : path->len - 1;
    *path = (struct span){name + len, path->len - len - 1};
    return (struct span){name, len};
}

bool lock_table__keeps_former_name(const struct inode *inode)
{
    return inode->lock == LOCK_TABLE_ROOT && inode->links <= 1 &&
           (inode->type == FILE_PLAIN || inode->inherited_lock);
}
