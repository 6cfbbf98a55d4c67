/*
 * Finds the ordinary files that a request would change, move or remove, so that a process which has
 * lost its lock on one of them can be refused (rule C20).
 *
 * SQLite locks only the database, but opens and removes its journal by name. A change to the
 * journal therefore counts as a change to the database.
 */
#include <assert.h>
#include <string.h>

#include "local.h"

/* If `name` looks like the journal of a SQLite database in `directory`, returns the database's
 * inode id. Otherwise returns 0. */
static uint64_t database_of_name(const struct lock_table *table, uint64_t directory,
                                 struct span name)
{
    static const char *const suffixes[] = {"-journal", "-wal"};
    for (size_t i = 0; i < sizeof suffixes / sizeof *suffixes; i++) {
        const size_t len = strlen(suffixes[i]);
        if (name.len > len && memcmp(name.data + name.len - len, suffixes[i], len) == 0)
            return lock_table_look_up(table, directory, (struct span){name.data, name.len - len});
    }
    return 0;
}

static uint64_t database_of_file(const struct lock_table *table, uint64_t id)
{
    char lock_name[INODE_LOCK_NAME_BYTES];
    char buffer[LIMIT_PATH_BYTES];
    struct inode_view inode;
    if (!lock_table_get_inode(table, id, &inode) || !inode.parent)
        return 0;
    const struct span path =
        lock_table_shown_name(table, inode_lock_name(inode.lock_number, lock_name), buffer);
    size_t start = path.len;
    while (start && path.data[start - 1] != '/')
        start--;
    return database_of_name(table, inode.parent,
                            (struct span){path.data + start, path.len - start});
}

static void add_changed(const struct lock_table *table, struct changed_files *files, uint64_t id)
{
    struct inode_view inode;
    if (!id || !lock_table_get_inode(table, id, &inode))
        return;
    assert(files->count < sizeof files->files / sizeof *files->files);
    struct changed_file *file = &files->files[files->count++];
    file->lock = inode.lock;
    file->name_len = inode_lock_name(inode.lock_number, file->name).len;
}

struct changed_files local__changed_files(const struct requests *requests,
                                          const struct node_request *request)
{
    const uint64_t id = local__ordinary_inode(requests, request->inode);
    const struct lock_table *table = requests->table;
    const enum node_op op = request->op;
    struct changed_files files = {.count = 0};
    if (op == NODE_OP_RENAME) {
        const uint64_t to = local__ordinary_inode(requests, request->rename.inode);
        add_changed(table, &files, lock_table_look_up(table, to, request->rename.name));
    }
    if (op == NODE_OP_RENAME || op == NODE_OP_UNLINK ||
        (op == NODE_OP_CREATE && request->open.truncate && !request->open.exclusive))
        add_changed(table, &files, lock_table_look_up(table, id, request->name));
    if (op == NODE_OP_UNLINK || op == NODE_OP_CREATE)
        add_changed(table, &files, database_of_name(table, id, request->name));
    if (op == NODE_OP_WRITE || op == NODE_OP_SETATTR ||
        (op == NODE_OP_OPEN && request->open.truncate)) {
        add_changed(table, &files, id);
        add_changed(table, &files, database_of_file(table, id));
    }
    return files;
}
