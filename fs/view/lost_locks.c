/*
 * Keeps a process that has lost a lock by flock or fcntl from doing harm by other ways than the
 * descriptor that held it (rule C20).
 *
 * While that descriptor is open, the process and its descendants can neither lock nor change the
 * file. For an ordinary file this includes whichever file has its path by now, because the next
 * holder may have made it anew.
 *
 * If the opener has ended, nobody knows who has the descriptor. Then no process of that user may
 * remove or move the file, unless it holds a lock there.
 *
 * SQLite opens and removes its journal by name, and locks only the database. So a change of the
 * journal counts as one of the database.
 */
#include <assert.h>
#include <string.h>

#include "view.h"

/* A hash of the path that an ordinary file has now, by the name under which it is locked. Returns 0
 * for any other name. */
static uint64_t path_of(const struct requests *requests, uint64_t lock, struct span name)
{
    char buffer[LIMIT_PATH_BYTES];
    if (!inode_of_lock_name(name))
        return 0;
    const struct span path = lock_table_shown_name(requests->table, name, buffer);
    return hash_bytes(lock, path.data, path.len);
}

void requests__note_path(const struct requests *requests, struct handle *handle)
{
    const struct inode *inode = tree_at(&requests->tree, handle->inode);
    char buffer[LIMIT_NAME_BYTES];
    if (!handle->lost) /* the path of a lost handle is its key in an index */
        handle->path = path_of(requests, inode->lock, tree_name(&requests->tree, inode, buffer));
}

static size_t min_of(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* How many generations lie between the caller and a process that has opened or locked the handle;
 * SIZE_MAX if none of them is the caller or its ancestor. */
static size_t generations_to_user(const struct node_request *request, const struct handle *handle)
{
    return min_of(requests__generations_to(request, &handle->opener),
                  requests__generations_to(request, &handle->locker));
}

/* The distance of a caller that is no descendant, but is of the same user as the opener. It may
 * have inherited the descriptor from a process that has ended. */
static const size_t maybe_heir = SIZE_MAX - 1;

/* The descriptor that has lost a lock on a file and is nearest to the caller. */
struct loser {
    const struct handle *handle;
    size_t generations; /* or maybe_heir; SIZE_MAX: there is none */
};

static void consider(struct loser *nearest, const struct node_request *request,
                     const struct handle *handle)
{
    size_t generations = generations_to_user(request, handle);
    if (generations == SIZE_MAX && handle->opener.pid && handle->account == request->account)
        generations = maybe_heir;
    if (generations < nearest->generations)
        *nearest = (struct loser){handle, generations};
}

static struct loser nearest_loser(const struct requests *requests,
                                  const struct node_request *request, uint64_t lock,
                                  struct span name)
{
    struct loser nearest = {NULL, SIZE_MAX};
    if (!requests->lost_handles.count)
        return nearest;
    const uint32_t inode = tree_find_name(&requests->tree, lock, name);
    for (uint32_t slot = 0; inode && (slot = requests__next_lost_on(requests, inode, slot));) {
        const struct handle *handle = requests__handle_at(requests, slot);
        if (!handle->created) /* lost_claims.c has the rules for a claim by creating */
            consider(&nearest, request, handle);
    }
    const uint64_t path = path_of(requests, lock, name);
    for (uint32_t slot = path ? index_first(&requests->lost_by_path, path) : 0; slot;
         slot = index_next(&requests->lost_by_path, slot)) {
        const struct handle *handle = requests__handle_at(requests, slot);
        if (handle->path == path)
            consider(&nearest, request, handle);
    }
    return nearest;
}

bool requests__may_inherit_loss(const struct requests *requests, const struct node_request *request,
                                struct process *ret_opener)
{
    if (request->op != NODE_OP_UNLINK && request->op != NODE_OP_RENAME)
        return false;
    const struct changed_files changed = requests__changed_files(requests, request);
    for (const struct changed_file *file = changed.files; file < changed.files + changed.count;
         file++) {
        const struct loser loser =
            nearest_loser(requests, request, file->lock, (struct span){file->name, file->name_len});
        if (loser.generations == maybe_heir) {
            *ret_opener = loser.handle->opener;
            return true;
        }
    }
    return false;
}

const struct handle *requests__nearest_holder(const struct requests *requests,
                                              const struct node_request *request, uint64_t lock,
                                              struct span name)
{
    const struct handle *nearest = NULL;
    size_t generations = SIZE_MAX;
    struct claim_view claim = {.token = 0};
    while (generations &&
           lock_table_prev_claim_on(requests->table, lock, name, claim.token, &claim)) {
        const struct handle *handle =
            requests__has_claim(requests, &claim) ? requests__handle(requests, claim.handle) : NULL;
        if (handle && generations_to_user(request, handle) < generations) {
            nearest = handle;
            generations = generations_to_user(request, handle);
        }
    }
    return nearest;
}

bool requests__has_lost_lock(const struct requests *requests, const struct node_request *request,
                             uint64_t lock, struct span name)
{
    const size_t loser = nearest_loser(requests, request, lock, name).generations;
    if (loser == SIZE_MAX || (loser == maybe_heir && !request->holder_ended) ||
        FS_MUTANT(LOSER_CHANGES_FILE))
        return false;
    const struct handle *holder = requests__nearest_holder(requests, request, lock, name);
    return !holder || loser <= generations_to_user(request, holder);
}

bool requests__takes_from_next_holder(const struct requests *requests,
                                      const struct node_request *request, uint64_t lock,
                                      struct span name)
{
    struct claim_view claim = {.token = 0};
    bool is_held = false;
    if (!lost_processes_next_in(requests->lost, lock, 0))
        return false;
    while (!is_held && lock_table_prev_claim_on(requests->table, lock, name, claim.token, &claim))
        is_held = requests__visible_claim(requests, &claim);
    const struct handle *handle = requests__nearest_holder(requests, request, lock, name);
    const size_t holder = handle ? generations_to_user(request, handle) : SIZE_MAX;
    const struct process *ancestor;
    for (size_t i = 0; is_held && i < holder && (ancestor = requests__ancestor(request, i)); i++)
        if (lost_processes_next_on(requests->lost, lock, requests__hash_name(name), ancestor, 0))
            return true;
    return false;
}

bool requests__has_not_locked_again(const struct requests *requests,
                                    const struct node_request *request, uint64_t lock,
                                    struct span name)
{
    if (!lost_processes_next_on(requests->lost, lock, requests__hash_name(name), &request->process,
                                0))
        return false;
    const struct handle *holder = requests__nearest_holder(requests, request, lock, name);
    return !holder || generations_to_user(request, holder) != 0;
}

bool requests__may_have_losers(const struct requests *requests)
{
    return requests->lost_handles.count || lost_processes_last_slot(requests->lost);
}

bool requests__has_lost_lock_of(const struct requests *requests, const struct node_request *request,
                                const struct handle *handle)
{
    const struct inode *inode = tree_at(&requests->tree, handle->inode);
    char buffer[LIMIT_NAME_BYTES];
    return requests->lost_handles.count && handle->type == HANDLE_FILE &&
           requests__has_lost_lock(requests, request, inode->lock,
                                   tree_name(&requests->tree, inode, buffer));
}

bool requests__shares_loss(const struct requests *requests, const struct handle *handle)
{
    return !requests__handle_holds(handle) &&
           requests__has_lost_lock_of(requests, &(struct node_request){.process = handle->opener},
                                      handle);
}

struct handle *requests__holding_handle(const struct requests *requests,
                                        const struct handle *handle)
{
    const uint32_t slot =
        handle->shares_with && !requests__handle_holds(handle)
            ? requests__next_fcntl(requests, handle->inode, handle->shares_with, 0)
            : 0;
    const struct fcntl_record *record = slot ? slab_at(&requests->fcntl_records, slot) : NULL;
    return requests__handle(requests, record ? record->handle : handle->number);
}

/* The database whose journal would have this name in a directory; 0: none. */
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
    const struct span path = lock_table_shown_name(table, inode_lock_name(id, lock_name), buffer);
    size_t start = path.len;
    while (start && path.data[start - 1] != '/')
        start--;
    return database_of_name(table, inode.parent,
                            (struct span){path.data + start, path.len - start});
}

static void add_changed(const struct lock_table *table, struct changed_files *files, uint64_t id,
                        bool is_database)
{
    struct inode_view inode;
    if (!id || !lock_table_get_inode(table, id, &inode))
        return;
    assert(files->count < sizeof files->files / sizeof *files->files);
    struct changed_file *file = &files->files[files->count++];
    file->lock = inode.lock;
    file->name_len = inode_lock_name(inode.id, file->name).len;
    file->is_database = is_database;
}

struct changed_files requests__changed_files(const struct requests *requests,
                                             const struct node_request *request)
{
    const uint64_t id = requests__ordinary_inode(requests, request->inode);
    const struct lock_table *table = requests->table;
    const enum node_op op = request->op;
    struct changed_files files = {.count = 0};
    if (op == NODE_OP_RENAME) {
        const uint64_t to = requests__ordinary_inode(requests, request->rename.inode);
        add_changed(table, &files, lock_table_look_up(table, to, request->rename.name), false);
    }
    if (op == NODE_OP_RENAME || op == NODE_OP_UNLINK ||
        (op == NODE_OP_CREATE && request->open.truncate && !request->open.exclusive))
        add_changed(table, &files, lock_table_look_up(table, id, request->name), false);
    if (op == NODE_OP_UNLINK || op == NODE_OP_CREATE)
        add_changed(table, &files, database_of_name(table, id, request->name), true);
    if (op == NODE_OP_WRITE || op == NODE_OP_SETATTR ||
        (op == NODE_OP_OPEN && request->open.truncate)) {
        add_changed(table, &files, id, false);
        add_changed(table, &files, database_of_file(table, id), true);
    }
    return files;
}
