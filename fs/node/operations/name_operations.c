/*
 * Serves the requests on names and attributes in lock directories: lookup, getattr, setattr, mkdir,
 * rmdir, unlink, rename, readdir and statfs. If a lookup finds a claim, the kernel itself fails
 * O_EXCL with EEXIST.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "operations.h"

/* Finds or creates the inode of the file that is currently named `text` in the lock directory
 * `parent`. Returns its slot, or 0 if there is no room. */
static uint32_t make_file(struct requests *requests, struct requester requester, uint32_t parent,
                          struct span text)
{
    const uint32_t name = tree_make_name(&requests->tree, requester, parent, text);
    const uint32_t file = name ? local__make_file_inode(requests, requester, name) : 0;
    if (name && !file)
        tree_drop_unused(&requests->tree, name);
    return file;
}

/* Finds the lock directory that contains the request's name. Returns 0 or a negative errno. */
static int get_parent(const struct requests *requests, const struct node_request *request,
                      struct lock_view *ret_lock)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    if (!inode || !lock_table_get_lock(requests->table, inode->lock, ret_lock))
        return inode && !inode->parent && request->op == NODE_OP_LOOKUP
                   ? local__error_of_lookup_in_removed(requests, inode, request->name)
                   : local__error_of_removed(requests, inode);
    if (inode->parent)
        return -ENOTDIR;
    return request->name.len > LIMIT_NAME_BYTES ? -ENAMETOOLONG : 0;
}

int operations__lookup(struct requests *requests, const struct node_request *request)
{
    struct lock_view lock;
    struct file_view file;
    const int error = get_parent(requests, request, &lock);
    if (error)
        return error;
    enum names_place place = local__place(request->inode);
    enum control control = names_control(place, request->name);
    if (control)
        return control__lookup(requests, request, control);
    if (place == NAMES_LOCKFS)
        return -ENOENT;
    uint64_t child = lock_table_find(requests->table, lock.id, request->name);
    if (!child && !operations__shows_lock_file(requests, request, lock.id) &&
        !local__visible_file(requests, lock.id, request->name, &file))
        return -ENOENT;
    const struct requester requester = REQUESTER_OF(request);
    uint32_t slot = child
                        ? tree_make_lock(&requests->tree, requester, child)
                        : make_file(requests, requester, tree_slot(request->inode), request->name);
    if (!slot)
        return -ENOLCK;
    if (child && operations__shows_link(requests, request, child))
        return local__reply_entry(requests, request->slot,
                                  tree_number(slot, CONTROL_NONE) | TREE_LINK, 0,
                                  request->freshness);
    /* Clear the flag, because the reply below does not let the kernel cache the name of a file. */
    tree_at(&requests->tree, slot)->is_cached = false;
    return local__reply_entry(requests, request->slot, tree_number(slot, CONTROL_NONE),
                              child ? local__cache_lock_name(requests, requester, slot) : 0,
                              request->freshness);
}

int operations__getattr(struct requests *requests, const struct node_request *request)
{
    return tree_is_control(request->inode)
               ? control__getattr(requests, request)
               : local__reply_attr(requests, request->slot, request->inode, request->freshness);
}

static struct attribute_change change_of(const struct node_request *request)
{
    return (struct attribute_change){.attributes = local__attributes_of(request->setattr.valid),
                                     .mode = request->mode,
                                     .uid = request->setattr.uid,
                                     .gid = request->setattr.gid};
}

/* Truncates a file in a lock directory. That requires an open file that holds a claim, so
 * truncate(2) by path is always refused. */
static int truncate_claim(struct requests *requests, const struct node_request *request,
                          const struct kernel_inode *inode, const struct handle *handle)
{
    struct command command = {.type = COMMAND_TRUNCATE,
                              .handle = handle ? local__write_holder(requests, handle) : 0,
                              .set = change_of(request)};
    if (!command.handle)
        return local__refuse_write(requests, inode, &request->process);
    command.set.size = request->setattr.size;
    return inflight__submit(requests, request, &command, request->handle, false);
}

/* Serves chmod(2) and chown(2). Only a claim that was acquired with O_EXCL has its own mode and
 * owner. */
static int set_claim_attributes(struct requests *requests, const struct node_request *request,
                                const struct kernel_inode *inode, struct span name)
{
    struct file_view file = {0};
    local__visible_file(requests, inode->lock, name, &file);
    if (!file.create_token)
        return -EPERM;
    if (local__acts_on_lost_claim(requests, request, inode->lock, &file))
        return -ESTALE;
    struct command command = {.type = COMMAND_SET_CLAIM,
                              .lock = inode->lock,
                              .name = name,
                              .token = file.create_token,
                              .set = change_of(request)};
    command.set.caller_uid = request->uid;
    return inflight__submit(requests, request, &command, request->handle, false);
}

/* Serves utimens(2), with which many programs refresh their lockfile. The node's lease already
 * keeps the claim alive, so no command is needed. */
static int touch_claim(struct requests *requests, const struct node_request *request,
                       const struct kernel_inode *inode, struct span name)
{
    struct file_view file = {0};
    if (!local__visible_file(requests, inode->lock, name, &file) ||
        (file.create_token && local__is_foreign_claim(requests, request, &file)))
        return local__refuse_write(requests, inode, &request->process);
    /* Refuse the touch if the caller may be confusing this claim with an earlier claim that it has
     * lost. Otherwise a process may touch a claim by its path without being its holder. */
    if (local__acts_on_lost_claim(requests, request, inode->lock, &file))
        return -ESTALE;
    /* Remember the mtime, because some programs set one of their own choice and later check that it
     * is unchanged. Only this node shows that mtime. Other nodes always show the current time. */
    struct handle *claimed = local__own_handle(requests, &file);
    if (claimed)
        claimed->create.mtime_ns = request->setattr.mtime_ns;
    return local__reply_attr(requests, request->slot, request->inode, request->freshness);
}

static int setattr_file(struct requests *requests, const struct node_request *request,
                        const struct kernel_inode *inode)
{
    const struct span name = TREE_NAME(&requests->tree, inode);
    const struct handle *handle = request->handle ? local__handle(requests, request->handle) : NULL;
    struct lock_view lock;
    if ((handle && (handle_is_stale(handle) || local__shares_loss(requests, handle))) ||
        !lock_table_get_lock(requests->table, inode->lock, &lock))
        return -ESTALE;
    if (request->setattr.valid & NODE_SET_SIZE)
        return truncate_claim(requests, request, inode, handle);
    if (local__attributes_of(request->setattr.valid))
        return set_claim_attributes(requests, request, inode, name);
    return touch_claim(requests, request, inode, name);
}

int operations__setattr(struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    uint32_t attributes = local__attributes_of(request->setattr.valid);
    if (!inode)
        return -ESTALE;
    if (inode->parent)
        return setattr_file(requests, request, local__name_inode(requests, request->inode));
    if ((attributes && tree_control(request->inode)) || request->inode & TREE_LINK)
        return -EPERM;
    struct command command = {
        .type = COMMAND_SET_LOCK,
        .set.caller_uid = request->uid,
        .lock = inode->lock,
        .set.attributes = attributes,
        .set.mode = request->mode,
        .set.uid = request->setattr.uid,
        .set.gid = request->setattr.gid,
    };
    local__describe_mtime(requests, request, &command.set);
    /* O_TRUNC and utimens(2) have no effect on a control file. */
    if (!command.set.attributes || tree_control(request->inode))
        return local__reply_attr(requests, request->slot, request->inode, request->freshness);
    return inflight__submit(requests, request, &command, 0, false);
}

int operations__mkdir(struct requests *requests, const struct node_request *request)
{
    struct lock_view lock;
    int error = get_parent(requests, request, &lock);
    if (!error)
        error = local__check_name(requests, request, lock.limit != 0);
    if (error)
        return error;
    struct command command = {
        .type = COMMAND_MKDIR,
        .lock = lock.id,
        .name = request->name,
        .mkdir.mode = request->mode,
        .uid = request->uid,
        .gid = request->gid,
    };
    return inflight__submit(requests, request, &command, 0, false);
}

/* Checks an unlink of an O_EXCL claim by a caller that is not known to be its holder, and returns 0
 * or a negative errno. If the node cannot tell who the holder is, it is enough that the caller is
 * in the claim's PID namespace, or that this namespace no longer exists. */
static int check_remover(struct requests *requests, const struct node_request *request,
                         uint64_t lock, const struct file_view *file, enum unlinker unlinker)
{
    if (!local__is_foreign_claim(requests, request, file)) {
        if (local__acts_on_lost_claim(requests, request, lock, file))
            return -ESTALE;
        if (unlinker == UNLINKER_UNKNOWN)
            return 0;
    }
    const struct node_notice notice = {.type = NODE_NOTICE_NOT_HOLDER,
                                       .token = file->create_token,
                                       .process = request->process,
                                       .holder = file->process};
    local__notice(requests, &notice, lock, request->name);
    return -EBUSY;
}

/* Ends the O_EXCL claim of `handle` by unlink(2), and with it any other claim of that handle. */
static int remove_claim(struct requests *requests, const struct node_request *request,
                        uint64_t lock, struct handle *handle, bool by_holder)
{
    struct command command = {.type = COMMAND_UNLINK,
                              .lock = lock,
                              .name = request->name,
                              .token = handle->create.token,
                              .unlink.by_holder = by_holder};
    const int error = inflight__submit(requests, request, &command, 0, true);
    if (error)
        return error;
    handle->unlink_seq = session_seq(requests->session);
    local__leave_fences_of(requests, handle);
    if (by_holder)
        local__note_unlinked_claim(requests, request, handle);
    if (session_is_stalled(requests->session))
        inflight__abandon_unlink(requests, local__request_at(requests, request->slot));
    return 0;
}

int operations__rmdir(struct requests *requests, const struct node_request *request)
{
    struct lock_view lock;
    const int error = get_parent(requests, request, &lock);
    if (error)
        return error;
    if (local__place(request->inode) == NAMES_LOCKFS ||
        local__is_control_name(requests, request->inode, request->name))
        return -EPERM;
    struct command command = {.type = COMMAND_RMDIR, .lock = lock.id, .name = request->name};
    return inflight__submit(requests, request, &command, 0, false);
}

/* Whether a name has a claim that no running process will release. That is a manual claim, or one
 * that only its TTL will end because its node is down, has rebooted, or has not confirmed a
 * revocation. */
static bool is_abandoned(const struct requests *requests, uint64_t lock, struct span name)
{
    struct claim_view claim = {.token = 0};
    const struct claim_selection abandoned = {.is_abandoned = true};
    while (lock_table_prev_selected(requests->table, lock, name, abandoned, claim.token, &claim))
        if (local__visible_claim(requests, &claim))
            return true;
    return false;
}

int operations__unlink(struct requests *requests, const struct node_request *request)
{
    struct lock_view lock;
    struct file_view file;
    const int error = get_parent(requests, request, &lock);
    if (error)
        return error;
    if (local__is_control_name(requests, request->inode, request->name)) {
        /* Control files cannot be removed, but report success so that rm -rf of a free lock
         * works. */
        return local__reply_done(requests, request->slot);
    }
    const bool visible = local__visible_file(requests, lock.id, request->name, &file);
    struct handle *handle = visible ? local__own_handle(requests, &file) : NULL;
    const enum unlinker unlinker = local__judge_unlink(requests, request, lock.id, handle);
    if (unlinker == UNLINKER_LATE)
        return local__reply_done(requests, request->slot);
    if (!visible)
        return -ENOENT;
    if (!file.create_token) {
        /* unlink(2) does not release a flock or fcntl lock. The call succeeds anyway, because
         * scripts remove their lockfile while the next script holds it. The name disappears when
         * its holder unlocks. */
        if (is_abandoned(requests, lock.id, request->name))
            return -EBUSY;
        return local__reply_done(requests, request->slot);
    }
    if (unlinker == UNLINKER_HOLDER)
        return remove_claim(requests, request, lock.id, handle, true);
    const int refusal = check_remover(requests, request, lock.id, &file, unlinker);
    if (refusal)
        return refusal;
    return remove_claim(requests, request, lock.id, handle,
                        local__same_process(&request->process, &file.process));
}

/* Nothing in a lock can be renamed. The errno is not EXDEV: after that, mv(1) would copy the file
 * and remove the claim. */
int operations__rename(struct requests *requests, const struct node_request *request)
{
    const enum names_place place = local__place(request->inode);
    struct lock_view lock;
    struct file_view file;
    const int error = get_parent(requests, request, &lock);
    if (error)
        return error;
    if (place == NAMES_LOCKFS || local__is_control_name(requests, request->inode, request->name) ||
        lock_table_find(requests->table, lock.id, request->name))
        return -EPERM;
    if (!local__visible_file(requests, lock.id, request->name, &file))
        return -ENOENT; /* the claim has ended since the kernel's LOOKUP */
    local__notice_refused_name(requests, request, request->inode, request->name);
    return -EBUSY;
}

int operations__make_other(struct requests *requests, const struct node_request *request)
{
    /* A claim in a lock directory ends at close(2), and so needs a descriptor, which link, symlink
     * and mknod do not provide. The errno is not EPERM, which would mean that the filesystem has no
     * links at all. Programs that lock with link(2), such as ccache, would then continue without a
     * lock. */
    struct lock_view lock;
    const int error = get_parent(requests, request, &lock);
    if (error)
        return error;
    if (local__is_control_name(requests, request->inode, request->name))
        return -EEXIST;
    local__notice_refused_name(requests, request, request->inode, request->name);
    return -EOPNOTSUPP;
}

int operations__readlink(struct requests *requests, const struct node_request *request)
{
    static const char target[] = NAMES_HOLDERS_TARGET;
    if (tree_control(request->inode) != CONTROL_HOLDERS_LINK)
        return operations__readlink_redirect(requests, request);
    return local__reply_data(requests, request->slot, (struct span){target, sizeof target - 1});
}

/* A position in a directory identifies which entry was returned last: its kind, and its id or
 * number. */
enum dirent_kind {
    DIRENT_FIXED = 0, /* 1 is ".", 2 is "..", then come control files */
    DIRENT_LOCK,
    DIRENT_FILE,
};

static uint64_t position_of(enum dirent_kind kind, uint64_t id)
{
    return (uint64_t)kind << DIRENT_KIND_SHIFT | id;
}

void operations__add_dirent(struct requests *requests, size_t at, struct span name, uint64_t ino,
                            enum node_file_type type, uint64_t next)
{
    assert(at < LIMIT_DIRENTS && name.len <= LIMIT_NAME_BYTES);
    memcpy(requests->operations->dirent_names[at], name.data, name.len);
    requests->operations->dirents[at] =
        (struct node_dirent){{requests->operations->dirent_names[at], name.len}, ino, type, next};
}

/* Adds the next file after the file `id` to a READDIR reply, as entry number `at`. Returns false if
 * there is no further file with an id below `end`. */
static bool next_file_dirent(struct requests *requests, const struct lock_view *lock, size_t at,
                             uint64_t id, uint64_t end)
{
    if (lock->release == RELEASE_NEVER) {
        struct dentry_view dentry = {.id = id};
        do {
            if (!lock_table_next_dentry(requests->table, lock->id, dentry.id, &dentry) ||
                dentry.id >= end)
                return false;
        } while (lockfiles_is_removed(requests, dentry.id));
        operations__add_dirent(requests, at, (struct span){dentry.name, dentry.name_len},
                               ino_of_id(dentry.inode), local__node_type(dentry.type),
                               position_of(DIRENT_FILE, dentry.id));
        return true;
    }
    struct file_view file;
    struct file_view visible;
    while (lock_table_next_file(requests->table, lock->id, id, &file) && file.id < end) {
        struct span name = {file.name, file.name_len};
        id = file.id;
        if (local__visible_file(requests, lock->id, name, &visible)) {
            operations__add_dirent(requests, at, name,
                                   tree_ino_of_name(&requests->tree, lock->id, name), NODE_FILE,
                                   position_of(DIRENT_FILE, id));
            return true;
        }
    }
    return false;
}

/* Whether a control file appears in the listing. A free lock has no `token`. */
static bool is_listed(const struct requests *requests, enum names_place place,
                      const struct lock_view *lock, enum control control)
{
    return names_listed(place, lock->limit != 0, control) &&
           (control != CONTROL_TOKEN || local__may_be_held(requests, lock->id));
}

/* Adds the directory entry that follows `position` to a READDIR reply, as entry number `at`.
 * Entries with an id of `end` or higher are omitted. Returns false at the end of the directory. */
static bool next_dirent(struct requests *requests, uint64_t number, const struct lock_view *lock,
                        size_t at, uint64_t position, uint64_t end)
{
    enum names_place place = local__place(number);
    uint64_t id = position & ((UINT64_C(1) << DIRENT_KIND_SHIFT) - 1);
    enum dirent_kind kind = (enum dirent_kind)(position >> DIRENT_KIND_SHIFT);
    uint64_t self =
        place == NAMES_LOCKFS ? local__control_ino(lock->id, CONTROL_LOCKFS) : ino_of_id(lock->id);

    if (kind == DIRENT_FIXED && id < 2) {
        bool up = id == 1;
        uint64_t parent = place == NAMES_LOCKFS || !lock->parent ? LOCK_TABLE_ROOT : lock->parent;
        operations__add_dirent(requests, at, (struct span){"..", up ? 2 : 1},
                               up ? ino_of_id(parent) : self, NODE_DIRECTORY,
                               position_of(DIRENT_FIXED, id + 1));
        return true;
    }
    if (kind == DIRENT_FIXED) {
        for (uint64_t control = id - 1; control < CONTROL_COUNT; control++) {
            enum control found = (enum control)control;
            if (!is_listed(requests, place, lock, found))
                continue;
            operations__add_dirent(requests, at, names_of_control(found),
                                   local__control_ino(lock->id, found),
                                   found == CONTROL_HOLDERS_LINK ? NODE_SYMLINK : NODE_FILE,
                                   position_of(DIRENT_FIXED, control + 2));
            return true;
        }
        if (place == NAMES_LOCKFS)
            return false;
        kind = DIRENT_LOCK;
        id = 0;
    }
    if (kind == DIRENT_LOCK) {
        struct lock_view child;
        if (lock_table_next_lock(requests->table, lock->id, id, &child) && child.id < end) {
            operations__add_dirent(requests, at, (struct span){child.name, child.name_len},
                                   ino_of_id(child.id), NODE_DIRECTORY,
                                   position_of(DIRENT_LOCK, child.id));
            return true;
        }
        id = 0;
    }
    return next_file_dirent(requests, lock, at, id, end);
}

/* Returns the id at which a directory listing stops, so that it shows only entries that existed
 * when it began. Otherwise a program that renames each entry as it reads it would never come to the
 * end. */
uint64_t operations__end_of_list(const struct requests *requests,
                                 const struct node_request *request)
{
    struct handle *handle = local__handle(requests, request->handle);
    if (!handle)
        return UINT64_MAX;
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    if (!request->readdir.offset)
        handle->listing.end = counts.next_id;
    return handle->listing.end;
}

int operations__readdir(struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    struct lock_view lock;
    if (!inode || !lock_table_get_lock(requests->table, inode->lock, &lock))
        /* The lock was removed; readdir(3) treats ENOENT as the end of the directory. */
        return -ENOENT;
    size_t count = 0;
    uint64_t position = operations__list_position(requests, request, lock.id);
    const uint64_t end = operations__end_of_list(requests, request);
    while (count < LIMIT_DIRENTS &&
           next_dirent(requests, request->inode, &lock, count, position, end))
        position = requests->operations->dirents[count++].next;
    return operations__reply_dirents(requests, request, count);
}

int operations__statfs(struct requests *requests, const struct node_request *request)
{
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    uint64_t contents = requests->step->limits.table.contents_bytes;
    uint64_t used = counts.locks + counts.claims;
    struct node_statfs statfs = {
        .blocks = contents / LIMIT_CONTENT_BYTES,
        .blocks_free = (contents - counts.contents_bytes) / LIMIT_CONTENT_BYTES,
        .files = (uint64_t)requests->step->limits.table.locks + requests->step->limits.table.claims,
    };
    if (local__ordinary_inode(requests, request->inode)) {
        const struct lock_table_limits *limits = &requests->step->limits.table;
        statfs.blocks = limits->file_bytes / LIMIT_CONTENT_BYTES;
        statfs.blocks_free = (limits->file_bytes - counts.file_bytes) / LIMIT_CONTENT_BYTES;
        statfs.files = limits->files;
        used = counts.files;
    }
    statfs.files_free = statfs.files > used ? statfs.files - used : 0;
    return local__reply(
        requests,
        &(struct node_reply){.slot = request->slot, .type = NODE_REPLY_STATFS, .statfs = statfs});
}
