/*
 * Applies the commands that create, link, rename and unlink ordinary files.
 *
 * A file that is unlinked from the root remembers its former name, and a file that is recreated
 * under that name shares its lock. The newest inode with that lock is the *current* one.
 */
#include <errno.h>

#include "lockfile_phases.h"

static const size_t in_inode = offsetof(struct dentry, in_inode);

/* Returns the number of directory levels in the tree that starts at `inode`; 0 for a file. */
static uint32_t height_of(const struct lock_table *table, const struct inode *inode)
{
    uint32_t height = 0;
    if (inode->type != FILE_DIRECTORY)
        return 0;
    for (uint32_t slot = inode->subdirectories ? inode->dentries.head : 0; slot;
         slot = dentry_at(table, slot)->siblings.next) {
        const uint32_t below =
            height_of(table, inode_of_dentry(table, slot)); /* at most LIMIT_DEPTH deep */
        height = below > height ? below : height;
    }
    return height + 1;
}

static bool is_at_or_below(const struct lock_table *table, uint32_t directory, uint32_t above)
{
    while (directory && directory != above)
        directory = lock_table__parent(table, directory);
    return directory != 0;
}

/* Adds an entry for `inode` to `directory`, under the name given in the command. */
static void add_name(struct applying *applying, uint32_t directory, uint32_t inode)
{
    const struct command *command = applying->command;
    struct dentry dentry = {
        .id = applying->table->next_id++, .directory = directory, .inode = inode};
    dentry.matches_only_pattern = lock_table__matches_only_pattern(applying->table, command->name);
    if (command_can_be_undone(command)) {
        dentry.creator_incarnation = command->incarnation;
        dentry.creator_seq = command->seq;
    }
    lock_table__name_added(applying,
                           lock_table__put_dentry(applying->table, &dentry, command->name));
    lock_table__touch_inode(inode_at(applying->table, directory), command);
}

static void count_link(struct applying *applying, uint32_t slot, int change)
{
    struct inode *inode = inode_at(applying->table, slot);
    lock_table__begin_change(applying->table, slot);
    inode->links += (uint32_t)change;
    if (change < 0)
        lock_table__report_name(applying->table, NAME_REMOVED, inode->id);
    inode->stamp_ms = applying->command->stamp_ms;
    lock_table__end_change(applying->table, slot);
}

static void remove_name(struct applying *applying, uint32_t slot, bool is_remembered)
{
    struct lock_table *table = applying->table;
    struct dentry *dentry = dentry_at(table, slot);
    const uint32_t inode = dentry->inode;
    lock_table__touch_inode(inode_at(table, dentry->directory), applying->command);
    lock_table__note_name_removed(table, slot);
    if (is_remembered) {
        lock_table__detach_dentry(table, slot);
        dentry->is_former = true;
        inode_at(table, inode)->former_name = slot;
    } else {
        lock_table__drop_dentry(table, slot);
    }
    count_link(applying, inode, -1);
}

static bool is_for_manual_claim(const struct inode *inode)
{
    return inode->role == ROLE_FLOCK_FILE && inode->mode & MODE_STICKY && inode->links == 1 &&
           !inode->content_len;
}

/* Whether a claim taken through the unlinked inode `opened` may become a manual claim (`lockfs
 * lock`) on the inode `current`. This is refused if `current` is a lockfile, because the lockfile's
 * holder could then not remove it. It is also refused for a symlink, because opening the path would
 * reach the target's lock and never the symlink's own. */
static bool may_keep_current(const struct applying *applying, uint32_t opened,
                             const struct inode *current)
{
    const struct lock_table *table = applying->table;
    return current->type == FILE_PLAIN && !lock_table__lockfile_of(table, current) &&
           (is_for_manual_claim(current) ||
            lock_table__may_access_current(applying->command, inode_at(table, opened), current, 2));
}

bool lock_table__ensure_name(struct applying *applying, uint32_t slot, uint32_t opened)
{
    struct lock_table *table = applying->table;
    const struct inode *inode = inode_at(table, slot);
    const struct dentry *former = dentry_at(table, inode->former_name);
    char buffer[LIMIT_NAME_BYTES];
    const struct span name = {buffer, former->name_len};
    if (!inode->former_name)
        return inode->links && (opened == slot || may_keep_current(applying, opened, inode));
    chunks_read(&table->chunks, former->name, 0, buffer, name.len);
    /* Only an empty file gets its name back. Data that somebody has removed must not reappear. */
    if (!opened || !lock_table__keeps_former_name(inode) || inode_at(table, opened)->content_len)
        return false;
    const struct dentry dentry = {.id = table->next_id++,
                                  .directory = former->directory,
                                  .inode = opened,
                                  .matches_only_pattern = former->matches_only_pattern};
    if (opened == slot) {
        lock_table__drop_dentry(table, inode->former_name);
    } else {
        lock_table__pass_lock(table, slot, opened);
        lock_table__relist(table, slot);
    }
    lock_table__put_dentry(table, &dentry, name);
    lock_table__touch_inode(inode_at(table, dentry.directory), applying->command);
    inode_at(table, opened)->awaits_name = false;
    count_link(applying, opened, 1);
    return true;
}

void lock_table__unlink_if_sticky(struct applying *applying, uint32_t slot)
{
    const struct inode *inode = inode_at(applying->table, slot);
    if (is_for_manual_claim(inode))
        remove_name(applying, inode->names.head, true);
}

void lock_table__renumber_inode(struct applying *applying, uint32_t inode)
{
    struct lock_table *table = applying->table;
    const uint64_t former_id = inode_at(table, inode)->id;
    /* Claims refer to the inode by its id, so a locked inode keeps the id. */
    if (lock_table__locks_of(table, inode_at(table, inode)))
        return;
    lock_table__report_name(table, NAME_REMOVED, former_id);
    /* One command may remove several names of the inode. No descriptor has the ids in between. */
    if (former_id < applying->first_id && lock_table_has_format(table, FORMAT_FORMER_IDS))
        lock_table__set_former_id(table, inode, former_id);
    lock_table__set_lock_number(table, inode, 0, inode_at(table, inode)->role);
    const uint64_t id = lock_table__new_inode_id(table);
    index_remove(&table->inodes_by_id, inode_at(table, inode)->by_id.hash, inode);
    inode_at(table, inode)->id = id;
    index_add(&table->inodes_by_id, lock_table__id_hash(inode_at(table, inode)->id), inode);
}

/* The inode gets a new id when it loses the name. Otherwise a process that has opened it could
 * still lock it, while another one creates the name again and locks the new inode. */
void lock_table__withdraw_name(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    const uint32_t inode = dentry_at(table, slot)->inode;
    const struct inode *file = inode_at(table, inode);
    /* If the file is locked and in the root, remember its name, so that the lock passes to the next
     * file of this name (rule C22). */
    remove_name(applying, slot,
                lock_table__locks_of(table, file) && lock_table__keeps_former_name(file));
    lock_table__renumber_inode(applying, inode);
}

/* The commands. The kernel has checked the caller's permissions, but against the inodes that it
 * looked up earlier. Another node may since have put different inodes under these names, so the
 * permissions are checked again here. */

static int find_directory(const struct applying *applying, uint64_t id, uint32_t *ret_slot)
{
    *ret_slot = lock_table__inode(applying->table, id);
    if (!*ret_slot)
        return -ENOENT;
    const struct inode *directory = inode_at(applying->table, *ret_slot);
    if (directory->type != FILE_DIRECTORY)
        return -ENOTDIR;
    return directory->links ? 0 : -ENOENT;
}

/* Whether the caller is certain to have permission to open the file. The caller's supplementary
 * groups are not known here, so the permission must not depend on them. */
static bool may_surely_open(const struct inode *inode, const struct command *command)
{
    const uint32_t wanted = command->file.writes ? 6 : 4;
    const uint32_t rights = command->uid == inode->uid   ? inode->mode >> 6
                            : command->gid == inode->gid ? inode->mode >> 3
                                                         : inode->mode >> 3 & inode->mode;
    return command->uid == 0 || (rights & wanted) == wanted;
}

static int open_existing(struct applying *applying, uint32_t slot)
{
    const struct command *command = applying->command;
    const struct inode *inode = inode_at(applying->table, slot);
    if (command->file.exclusive)
        return -EEXIST;
    if (inode->type == FILE_DIRECTORY)
        return -EISDIR;
    if (inode->type == FILE_SYMLINK || !may_surely_open(inode, command))
        return -ESTALE;
    return command->file.truncates ? lock_table__truncate(applying, slot, 0) : 0;
}

/* Initializes the type, mode, owner and other attributes of a new inode from the command and the
 * parent directory. */
static void describe_inode(struct applying *applying, struct inode *inode,
                           const struct inode *directory)
{
    const struct command *command = applying->command;
    const struct permissions above = lock_table__permissions(applying->table, directory);
    inode->type = (uint8_t)command->file.type;
    inode->mode = command->file.mode & 07777;
    inode->uid = command->uid;
    inode->gid = above.mode & MODE_SETGID ? above.gid : command->gid;
    if (inode->type == FILE_DIRECTORY)
        inode->mode |= above.mode & MODE_SETGID;
    inode->lock = directory->lock;
    inode->creator = command->node;
    inode->charged_user = lock_table__sender(applying);
}

static uint32_t make_inode(struct applying *applying, uint32_t directory)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t slot = lock_table__make_inode(table, lock_table__new_inode_id(table));
    struct inode *inode = inode_at(table, slot);
    describe_inode(applying, inode, inode_at(table, directory));
    if (inode->lock == LOCK_TABLE_ROOT && inode->type == FILE_PLAIN && !command->file.exclusive)
        inode->role = ROLE_FLOCK_FILE;
    inode->awaits_name = command->file.unnamed && inode->role == ROLE_FLOCK_FILE;
    lock_table__inherit(applying, directory, slot);
    inode->links = 1;
    lock_table__touch_inode(inode, command);
    lock_table__set_size(table, inode, (uint32_t)command->file.data.len);
    chunks_write(&table->chunks, inode->content, 0, command->file.data);
    lock_table__end_change(table, slot);
    return slot;
}

static int create(struct applying *applying, uint32_t directory, uint32_t *ret_inode)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t existing = lock_table__dentry(table, directory, command->name);
    if (existing) {
        *ret_inode = dentry_at(table, existing)->inode;
        return open_existing(applying, *ret_inode);
    }
    if (command->file.type == FILE_DIRECTORY && command->inode == LOCK_TABLE_ROOT)
        return -EPERM;
    if (command->file.type == FILE_DIRECTORY && lock_table__depth(table, directory) >= LIMIT_DEPTH)
        return -ENAMETOOLONG;
    int error = lock_table__check_former_name(applying, directory);
    if (error)
        return error;
    for (uint32_t idle, left = lock_table_batch(table);
         left && (idle = lock_table__idle_file_to_remove(applying)); left--)
        remove_name(applying, idle, true);
    error = lock_table__check_file_room(applying, 1, (uint32_t)command->file.data.len);
    if (error)
        return error;
    *ret_inode = make_inode(applying, directory);
    add_name(applying, directory, *ret_inode);
    struct inode *made = inode_at(table, *ret_inode);
    if (command->file.unnamed && made->role == ROLE_FLOCK_FILE) {
        /* Mark the file as locked from the start. It exists only to be locked, and so does any file
         * that inherits its lock. */
        made->was_locked = true;
        remove_name(applying, made->names.head, true);
    }
    return 0;
}

static int link_name(struct applying *applying, uint32_t directory, uint32_t *ret_inode)
{
    const struct lock_table *table = applying->table;
    const uint32_t slot = lock_table__inode(table, applying->command->file.linked_inode);
    const struct inode *inode = inode_at(table, slot);
    if (lock_table__dentry(table, directory, applying->command->name))
        return -EEXIST;
    if (!slot || !inode->links)
        return -ENOENT;
    if (inode->lock != inode_at(table, directory)->lock)
        return -EBUSY;
    if (inode->type == FILE_DIRECTORY)
        return -EPERM;
    const uint32_t account = applying->command->account;
    if (account && account != inode->charged_user.account && inode->links >= LIMIT_LINKS_BY_OTHERS)
        return -EDQUOT;
    /* Skip the limit while restoring a backup, which has no session. A backup from release 0.9.0
     * may have more links. */
    if (applying->session && inode->links + 1 > LIMIT_LINKS)
        return -EMLINK;
    int error = lock_table__admit_growth(applying, inode_at(table, slot), 1, 0);
    if (!error)
        error = lock_table__take_former_name(applying, directory, slot);
    if (error)
        return error;
    inode_at(table, slot)->role = ROLE_NONE;
    count_link(applying, slot, 1);
    add_name(applying, directory, slot);
    *ret_inode = slot;
    return 0;
}

/* In a directory with the sticky bit, only root and the owners of the file and the directory may
 * remove a name. */
static bool may_remove(const struct applying *applying, uint32_t slot)
{
    const struct lock_table *table = applying->table;
    const struct inode *inode = inode_of_dentry(table, slot);
    const struct permissions directory =
        lock_table__permissions(table, inode_at(table, dentry_at(table, slot)->directory));
    const uint32_t uid = applying->command->uid;
    return !(directory.mode & MODE_STICKY) || uid == directory.uid ||
           lock_table__is_owner(inode->uid, inode->charged_user.account, uid,
                                applying->command->account);
}

/* Whether a name may not be removed or moved, because it is somebody else's protected lockfile
 * (rule C21) or its file has a manual claim (rule C27). */
static bool must_stay(const struct applying *applying, uint32_t slot)
{
    return lock_table__is_name_protected(applying, slot) ||
           lock_table__has_manual_claim(applying->table, inode_of_dentry(applying->table, slot));
}

static int check_removal(const struct applying *applying, uint32_t slot, bool as_directory)
{
    const struct inode *inode = inode_of_dentry(applying->table, slot);
    if (!may_remove(applying, slot))
        return -EPERM;
    if (as_directory != (inode->type == FILE_DIRECTORY))
        return as_directory ? -ENOTDIR : -EISDIR;
    if (must_stay(applying, slot))
        return -EBUSY;
    return inode->dentries.head ? -ENOTEMPTY : 0;
}

/* Whether the name is no longer the lockfile that this FILE_UNLINK was meant for. That can happen
 * because a node may remove its lockfile locally long before the command is applied (rule C21). */
static bool has_changed(const struct applying *applying, uint32_t slot)
{
    const struct lock_table *table = applying->table;
    const struct file_command *file = &applying->command->file;
    const struct inode *inode = inode_of_dentry(table, slot);
    if (file->name_id != dentry_at(table, slot)->id ||
        (file->content_hash && file->content_hash != lock_table_content_hash(table, inode->id)))
        return true;
    return (!file->content_hash || is_locked_or_large(inode)) &&
           !lock_table__held_name(table, dentry_at(table, slot)->inode, applying->session);
}

int lock_table__check_unlink(const struct applying *applying, uint32_t slot)
{
    const struct lock_table *table = applying->table;
    const struct file_command *file = &applying->command->file;
    if (!slot || (file->expected_inode && file->expected_inode != inode_of_dentry(table, slot)->id))
        return -ENOENT;
    if (file->name_id && has_changed(applying, slot))
        return -EAGAIN;
    return check_removal(applying, slot, file->type == FILE_DIRECTORY);
}

static int unlink_name(struct applying *applying, uint32_t directory)
{
    const struct command *command = applying->command;
    const uint32_t slot = lock_table__dentry(applying->table, directory, command->name);
    const struct inode *inode = inode_of_dentry(applying->table, slot);
    const int error = lock_table__check_unlink(applying, slot);
    if (error)
        return error;
    lock_table__note_if_taken(applying, slot);
    remove_name(applying, slot, lock_table__keeps_former_name(inode));
    return 0;
}

/* Checks that the dentry `source` can move into `directory`, where it replaces `target` unless that
 * is 0. */
static int check_move(const struct applying *applying, uint32_t source, uint32_t directory,
                      uint32_t target)
{
    const struct lock_table *table = applying->table;
    const struct dentry *from = dentry_at(table, source);
    const struct inode *inode = inode_of_dentry(table, source);
    if (is_at_or_below(table, directory, from->inode))
        return -EINVAL;
    if (target && is_at_or_below(table, from->directory, dentry_at(table, target)->inode))
        return -ENOTEMPTY;
    if (!may_remove(applying, source))
        return -EPERM;
    if (must_stay(applying, source))
        return -EBUSY;
    const int error = target ? check_removal(applying, target, inode->type == FILE_DIRECTORY) : 0;
    const uint32_t depth = lock_table__depth(table, directory);
    if (!error && depth > lock_table__depth(table, from->directory) &&
        depth + height_of(table, inode) > LIMIT_DEPTH)
        return -ENAMETOOLONG;
    return error;
}

/* Points the existing dentry `target` at `inode`. The name keeps its place in the directory, so
 * that a listing in progress does not miss it. */
static void replace(struct applying *applying, uint32_t target, uint32_t inode)
{
    struct lock_table *table = applying->table;
    struct dentry *dentry = dentry_at(table, target);
    const uint32_t replaced = dentry->inode;
    lock_table__forget_creator(table, target);
    lock_table__note_name_removed(table, target);
    if (!lock_table__refresh_lockfile(applying, target, inode_at(table, inode)))
        lock_table__advance_lockfile(table, target, LOCKFILE_REMOVED, 0);
    list_remove(&table->dentries, in_inode, &inode_at(table, replaced)->names, target);
    dentry->inode = inode;
    dentry->matches_only_pattern = lock_table__matches_only_pattern(table, applying->command->name);
    /* Keep the inode's names sorted by id, which is the order in which a snapshot restores them.
     * The history records the first name, so that must be the same on every member. */
    uint32_t before = inode_at(table, inode)->names.tail;
    while (before && dentry_at(table, before)->id > dentry->id)
        before = dentry_at(table, before)->in_inode.prev;
    list_insert(&table->dentries, in_inode, &inode_at(table, inode)->names, before, target);
    lock_table__touch_inode(inode_at(table, dentry->directory), applying->command);
    lock_table__name_added(applying, target);
    count_link(applying, replaced, -1);
}

static int rename_name(struct applying *applying, uint32_t directory)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t from;
    int error = find_directory(applying, command->file.old_directory, &from);
    if (error)
        return error;
    if (inode_at(table, from)->lock != inode_at(table, directory)->lock)
        return -EBUSY;
    const uint32_t source = lock_table__dentry(table, from, command->file.old_name);
    const uint32_t target = lock_table__dentry(table, directory, command->name);
    if (!source)
        return -ENOENT;
    if (target && command->file.exclusive)
        return -EEXIST;
    const uint32_t inode = dentry_at(table, source)->inode;
    if (target && dentry_at(table, target)->inode == inode)
        return 0;
    error = check_move(applying, source, directory, target);
    if (!error)
        error = lock_table__check_taking(applying, inode_at(table, inode));
    if (!error)
        error = lock_table__take_former_name(applying, directory, inode);
    if (error)
        return error;
    lock_table__touch_inode(inode_at(table, from), command);
    lock_table__note_if_taken(applying, source);
    lock_table__note_if_taken(applying, target);
    lock_table__note_name_removed(applying->table, source);
    lock_table__drop_dentry(applying->table, source);
    lock_table__report_name(table, NAME_MOVED, inode_at(table, inode)->id);
    inode_at(table, inode)->stamp_ms = command->stamp_ms;
    if (target)
        replace(applying, target, inode);
    else
        add_name(applying, directory, inode);
    lock_table__take_lockfile(applying, lock_table__dentry(table, directory, command->name));
    return 0;
}

/* Whether the command is an unlink or rename that was sent under a claim which has since ended. It
 * must then not be applied (rule C20). */
static bool is_fenced(const struct applying *applying)
{
    const struct command *command = applying->command;
    return (command->type == COMMAND_FILE_UNLINK || command->type == COMMAND_FILE_RENAME) &&
           command->handle &&
           !lock_table__claim_of(applying->table, applying->session, command->handle, 0);
}

static int change_name(struct applying *applying, uint32_t *ret_inode)
{
    uint32_t directory;
    const int error = find_directory(applying, applying->command->inode, &directory);
    if (error)
        return error;
    /* During the quarantine after a restore, refuse the operations that programs use for locking,
     * because a holder in the old cluster may still be running (rule C14). */
    if (applying->session && applying->table->quarantine_ms &&
        (command_can_be_undone(applying->command) ||
         applying->command->type == COMMAND_FILE_RENAME))
        return -EBUSY;
    if (is_fenced(applying))
        return -EAGAIN;
    if (lock_table_find(applying->table, applying->command->inode, applying->command->name))
        /* The name belongs to a lock directory. */
        return command_can_be_undone(applying->command) ? -EEXIST : -EISDIR;
    switch (applying->command->type) {
    case COMMAND_FILE_CREATE:
        return create(applying, directory, ret_inode);
    case COMMAND_FILE_LINK:
        return link_name(applying, directory, ret_inode);
    case COMMAND_FILE_UNLINK:
        return unlink_name(applying, directory);
    default:
        return rename_name(applying, directory);
    }
}

/* Records a failed command in the history if it was refused a lockfile that it tried to write,
 * truncate or replace. Its script may ignore the error, and run beside the holder (rule C26). */
static void record_if_refused(const struct applying *applying, int error)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t slot = lock_table__inode(table, command->inode);
    const struct inode *inode = inode_at(table, slot);
    const bool writes = command->type == COMMAND_FILE_WRITE;
    uint32_t name = 0;
    if (!slot || (error != -EBUSY && error != -ESTALE))
        return;
    if (writes && !inode->links && command->file.holder.number) {
        /* Only the root remembers the name of an unlinked file (rule C22). */
        const struct inode *current =
            inode_at(table, lock_table__current_inode(table, lock_number_of(inode)));
        name = current->former_name ? current->former_name : current->names.head;
        history__record_refusal(table, inode->lock, name, CAUSE_UNLINKED);
        return;
    }
    if (writes ||
        (command->type == COMMAND_FILE_SETATTR && command->file.set.attributes & ATTRIBUTE_SIZE)) {
        name = inode->names.head;
        while (name && !lock_table__is_name_protected(applying, name))
            name = dentry_at(table, name)->in_inode.next;
    } else if (command->type == COMMAND_FILE_RENAME ||
               (command->type == COMMAND_FILE_CREATE && command->file.truncates)) {
        name = lock_table__dentry(table, slot, command->name);
    }
    if (name && lock_table__is_name_protected(applying, name))
        history__record_refusal(table, inode->lock, name, CAUSE_NONE);
}

int lock_table__change_file(struct applying *applying)
{
    const enum command_type type = applying->command->type;
    uint32_t inode = 0;
    int error = lock_table__check_holder(applying);
    if (!error)
        error = type == COMMAND_FILE_WRITE     ? lock_table__write_file(applying)
                : type == COMMAND_FILE_SETATTR ? lock_table__set_file(applying)
                                               : change_name(applying, &inode);
    if (!error && inode)
        applying->result.inode = inode_at(applying->table, inode)->id;
    if (error)
        record_if_refused(applying, error);
    return error;
}

/* Whether somebody else has begun to use a file whose creation is being undone. */
static bool is_adopted(const struct lock_table *table, const struct inode *inode)
{
    /* If the file has inherited its lock and has only this name, count only the claims taken
     * through this inode, because the lock stays with the name after the removal. Otherwise any use
     * of the lock counts. */
    const bool is_locked = inode->inherited_lock && inode->links == 1
                               ? inode->claims_count
                               : lock_table__locks_of(table, inode);
    return is_locked || inode->dentries.head ||
           (inode->type == FILE_PLAIN && inode->links == 1 && inode->content_len);
}

void lock_table__undo_name(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const uint32_t slot = lock_table__name_to_undo(applying);
    if (!slot)
        return;
    const uint32_t inode = dentry_at(table, slot)->inode;
    lock_table__forget_creator(table, slot);
    if (!is_adopted(table, inode_at(table, inode)))
        lock_table__withdraw_name(applying, slot);
}
