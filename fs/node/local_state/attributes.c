/*
 * Computes the stat(2) attributes of lock directories, claims, control files and ordinary files,
 * and checks the permissions of callers.
 */
#include <errno.h>

#include "local.h"

static uint32_t control_mode(enum control control, uint32_t lock_mode)
{
    uint32_t readers = lock_mode & 0444;
    const uint32_t mode = names_mode_of_control(control);
    /* A user who may read the control file `token` may also write it, since a write only tests
     * whether a token is valid. */
    return readers | (mode == 0666 ? readers >> 1 : mode & 0200);
}

bool local__has_right(const struct lock_view *lock, const struct node_request *request,
                      enum node_right right)
{
    if (request->uid == 0)
        return true;
    if (request->uid == lock->uid)
        return lock->mode & right << 6;
    bool member = request->gid == lock->gid;
    for (size_t i = 0; i < request->groups_count && !member; i++)
        member = request->groups[i] == lock->gid;
    return lock->mode & right << (member ? 3 : 0);
}

bool local__may_claim(const struct lock_view *lock, const struct node_request *request)
{
    return local__has_right(lock, request, NODE_RIGHT_TO_CLAIM);
}

bool local__may_write(const struct requests *requests, const struct node_request *request,
                      const struct handle *handle)
{
    struct inode_view file;
    if (handle->may_write || !local__file_of_handle(requests, handle, &file))
        return true;
    return request->uid == file.uid ||
           local__may_claim(
               &(struct lock_view){.uid = file.uid, .gid = file.gid, .mode = file.mode}, request);
}

uint32_t local__lock_attr_valid_ms(const struct requests *requests, enum node_freshness freshness)
{
    const uint64_t end_ms = requests->seen_ms + NODE_LOCK_ATTR_VALID_MS;
    if (freshness == NODE_FRESHNESS_UNAFFECTED || local__is_fresh(requests))
        return NODE_LOCK_ATTR_VALID_MS;
    return session_has_begun(requests->session) && end_ms > requests->step->now_ms
               ? (uint32_t)(end_ms - requests->step->now_ms)
               : 0;
}

enum node_file_type local__node_type(enum file_type type)
{
    return type == FILE_PLAIN ? NODE_FILE : type == FILE_DIRECTORY ? NODE_DIRECTORY : NODE_SYMLINK;
}

struct handle *local__own_handle(const struct requests *requests, const struct file_view *file)
{
    return file->create_token && file->create_node == requests->step->config.id
               ? local__handle(requests, file->create_handle)
               : NULL;
}

/* Returns the time of the newest visible claim on a name. This is the mtime of a file that is held
 * only by flock or fcntl. */
static int64_t locked_ms(const struct requests *requests, uint64_t lock, struct span name)
{
    struct claim_view claim = {.token = 0};
    while (lock_table_prev_claim_on(requests->table, lock, name, claim.token, &claim))
        if (local__visible_claim(requests, &claim))
            return claim.stamp_ms;
    return 0;
}

/* The mtime of an O_EXCL claim is the current time, so that no program considers the lock stale
 * (rule A3). It stands still for up to a second while a reader has the file open, because GNU tar
 * 1.35 fails if the mtime changes while it copies a file. */
int64_t local__claim_mtime_ms(const struct requests *requests, const struct kernel_inode *file)
{
    const int64_t now_ms = requests->step->own_wall_ms;
    const bool is_being_read =
        file->opens > file->writers && (uint64_t)(now_ms - file->stamp_ms) < 1000;
    return is_being_read ? file->stamp_ms : now_ms;
}

/* Gets the attributes of a file in a lock directory. `known` is the inode of a file or of a name.
 * For a name, the result describes the file that currently has that name. A file whose claim has
 * ended has a link count of 0. The exception is a file whose name is still locked by flock or
 * fcntl, because other processes then find the same file under that name. */
static int file_attr(const struct requests *requests, const struct kernel_inode *known,
                     struct node_attr *ret_attr)
{
    const struct kernel_inode *inode =
        known->is_file ? tree_at(&requests->tree, known->parent) : known;
    struct lock_view lock;
    struct file_view file;
    struct span name = TREE_NAME(&requests->tree, inode);
    if (!lock_table_get_lock(requests->table, inode->lock, &lock)) {
        if (local__error_of_removed(requests, inode) == -ESTALE)
            return -ESTALE;
        *ret_attr = (struct node_attr){.ino = inode->ino,
                                       .type = NODE_FILE,
                                       .mode = 0666,
                                       .mtime_ms = known->stamp_ms,
                                       .ctime_ms = known->stamp_ms};
        return 0;
    }
    *ret_attr = (struct node_attr){
        .ino = inode->ino,
        .type = NODE_FILE,
        .mode = 0666, /* permission to lock is checked later, when flock is called */
        .uid = lock.uid,
        .gid = lock.gid,
        .nlink = 1,
        .mtime_ms = known->stamp_ms,
        .ctime_ms = known->stamp_ms,
    };
    const bool visible = local__visible_file(requests, inode->lock, name, &file);
    const uint64_t claim = visible ? file.create_token : 0;
    if (known->is_file && claim != known->claim) {
        const bool is_replaced = claim && known->claim;
        if (is_replaced || !visible)
            ret_attr->nlink = 0;
        if (is_replaced) {
            ret_attr->ino = local__replaced_ino(requests, known);
            return 0;
        }
    }
    if (!visible)
        return 0;
    ret_attr->size = file.content_len;
    if (!file.create_token) {
        ret_attr->mtime_ms = ret_attr->ctime_ms = locked_ms(requests, lock.id, name);
    } else {
        ret_attr->mtime_ms = local__claim_mtime_ms(requests, known);
        ret_attr->ctime_ms = file.stamp_ms;
        ret_attr->mode = file.mode;
        ret_attr->uid = file.uid;
        ret_attr->gid = file.gid;
        const struct handle *handle = local__own_handle(requests, &file);
        ret_attr->set_mtime_ns = handle ? handle->create.mtime_ns : 0;
    }
    return 0;
}

static int lockfs_attr(const struct requests *requests, enum control control,
                       struct node_attr *ret_attr)
{
    bool directory = control == CONTROL_LOCKFS;
    *ret_attr = (struct node_attr){
        .ino = local__control_ino(LOCK_TABLE_ROOT, control),
        .type = directory ? NODE_DIRECTORY : NODE_FILE,
        .mode = names_mode_of_control(control),
        .uid = requests->step->config.uid,
        .nlink = directory ? 2 : 1,
        .size = directory ? 0 : NODE_CONTROL_PAGE_BYTES,
        .mtime_ms = requests->step->own_wall_ms,
        .ctime_ms = requests->step->own_wall_ms,
    };
    if (control == CONTROL_EVENTS)
        ret_attr->mtime_ms = ret_attr->ctime_ms = requests->events.last_ms;
    return 0;
}

/* Whether the mtime equals the time of the inode's last change, and so was not set explicitly by a
 * program. */
static bool has_natural_mtime(const struct inode_view *inode)
{
    return (uint64_t)inode->mtime_ns == (uint64_t)inode->ctime_ms * 1000000;
}

/*
 * A busy directory gets an approximate mtime on a distant node, which answers reads locally under a
 * read lease. If the mtime were exact, every change of the directory's entries would have to wait
 * for that node. A directory does not count as busy in three cases:
 * - A program has set its mtime explicitly, and may be using the mtime as a lock.
 * - It is an idle lock, and programs use its mtime to decide that the lock is stale.
 * - It is open, and tar(1) compares the mtime before and after reading it.
 *
 * After a change, a lock counts as busy for as long as the leader would refuse a read lease for it.
 */
bool local__counts_as_busy(const struct requests *requests, const struct lock_view *lock)
{
    const uint64_t busy_ms = (uint64_t)step_election_ms(requests->step) * RAFT_BAR_ELECTIONS;
    const uint64_t now_ms = (uint64_t)requests->step->wall_ms;
    const uint32_t known = tree_find_lock(&requests->tree, lock->id);
    struct inode_view top;
    if (known && tree_at(&requests->tree, known)->opens)
        return false;
    if (!lock_table_get_inode(requests->table, lock->id, &top))
        return lock->mtime_ns == LOCK_MTIME_IS_STAMP &&
               now_ms + busy_ms - (uint64_t)lock->stamp_ms < 2 * busy_ms;
    return has_natural_mtime(&top) &&
           (lock->id == LOCK_TABLE_ROOT || now_ms + busy_ms - (uint64_t)top.ctime_ms < 2 * busy_ms);
}

/* Uses the current time as a directory's mtime, because other nodes may have applied a change to it
 * that this node has not. */
static void show_present(const struct requests *requests, struct node_attr *attr)
{
    attr->mtime_ms = attr->ctime_ms = requests->step->own_wall_ms;
    attr->set_mtime_ns = 0;
}

/* Whether the current time may be shown as the directory's mtime. The directory must be busy (local
 * callers queue to change its lockfiles), and no program may have set its mtime explicitly, since
 * such an mtime may serve as a lock. */
bool local__may_show_present(const struct requests *requests, uint64_t id)
{
    struct inode_view inode;
    return local__is_busy_directory(requests, ino_of_id(id)) &&
           lock_table_get_inode(requests->table, id, &inode) && has_natural_mtime(&inode);
}

static bool may_miss_entries(const struct requests *requests, const struct lock_view *lock)
{
    uint64_t index;
    return session_has_keyed_read_lease(requests->session) &&
           !session_knows_read_index(requests->session, &index) &&
           local__counts_as_busy(requests, lock);
}

/* Gets the attributes of a top-level directory for ordinary files. A request for the root
 * directory's attributes never waits for a change in flight, because every path leads through the
 * root. During such a change, the root shows the current time as its mtime and ctime instead. */
static int top_attr(const struct requests *requests, const struct lock_view *lock,
                    struct node_attr *ret_attr)
{
    const int error = local__ordinary_attr(requests, lock->id, ret_attr);
    if (lock->id == LOCK_TABLE_ROOT)
        ret_attr->nlink += lock->locks_count;
    if (local__inode_may_change(requests, lock->id) &&
        (lock->id == LOCK_TABLE_ROOT || local__may_show_present(requests, lock->id)))
        show_present(requests, ret_attr);
    return error;
}

static struct node_attr control_attr(const struct lock_view *lock, enum control control)
{
    return (struct node_attr){.ino = local__control_ino(lock->id, control),
                              .type = NODE_FILE,
                              .mode = control_mode(control, lock->mode),
                              .uid = lock->uid,
                              .gid = lock->gid,
                              .nlink = 1,
                              .size = NODE_CONTROL_PAGE_BYTES,
                              .mtime_ms = lock->stamp_ms,
                              .ctime_ms = lock->stamp_ms};
}

/* Returns the attributes of the symbolic link `holders`. The link has the same owner as the root
 * directory, because with fs.protected_symlinks the kernel would not follow it otherwise. */
static struct node_attr holders_link_attr(const struct lock_view *root)
{
    struct node_attr attr = control_attr(root, CONTROL_HOLDERS_LINK);
    attr.type = NODE_SYMLINK;
    attr.mode = names_mode_of_control(CONTROL_HOLDERS_LINK);
    attr.size = sizeof NAMES_HOLDERS_TARGET - 1;
    return attr;
}

static struct node_attr lock_attr(const struct requests *requests, const struct lock_view *lock)
{
    struct node_attr attr = {.ino = ino_of_id(lock->id),
                             .type = NODE_DIRECTORY,
                             .mode = lock->mode,
                             .uid = lock->uid,
                             .gid = lock->gid,
                             .nlink = 2 + lock->locks_count,
                             .mtime_ms = lock->stamp_ms,
                             .ctime_ms = lock->stamp_ms};
    if (lock->mtime_ns != LOCK_MTIME_IS_STAMP) {
        attr.mtime_ms = lock->mtime_ns / 1000000;
        attr.set_mtime_ns = lock->mtime_ns;
    } else if (local__lock_is_addressed(requests, lock)) {
        show_present(requests, &attr);
    }
    return attr;
}

static int directory_attr(const struct requests *requests, const struct lock_view *lock,
                          struct node_attr *ret_attr)
{
    int error = 0;
    if (lock->release == RELEASE_NEVER)
        error = top_attr(requests, lock, ret_attr);
    else
        *ret_attr = lock_attr(requests, lock);
    if (!error && may_miss_entries(requests, lock)) {
        show_present(requests, ret_attr);
        ret_attr->nlink = 1; /* find(1) and others read 1 as "subdirectories not counted" */
    }
    return error;
}

/* Returns the attributes of the symbolic link that redirects to a lock's file `flock`. It has the
 * owner of the parent directory, so that everybody may follow it under fs.protected_symlinks. */
static struct node_attr link_attr(const struct requests *requests, const struct lock_view *lock)
{
    struct lock_view parent = {.uid = 0};
    lock_table_get_lock(requests->table, lock->parent, &parent);
    return (struct node_attr){.ino = local__control_ino(lock->id, CONTROL_NONE),
                              .type = NODE_SYMLINK,
                              .mode = 0777,
                              .uid = parent.uid,
                              .gid = parent.gid,
                              .nlink = 1,
                              .size = lock->name_len + sizeof NAMES_LOCK_FILE};
}

int local__attr(const struct requests *requests, uint64_t number, struct node_attr *ret_attr)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, number);
    enum control control = tree_control(number);
    struct lock_view lock;
    if (number & TREE_ORDINARY)
        return local__ordinary_attr(requests, tree_ordinary_id(number), ret_attr);
    if (!inode)
        return -ESTALE;
    if (inode->parent)
        return file_attr(requests, inode, ret_attr);
    if (names_is_of_lockfs(control) && control != CONTROL_ALL_HOLDERS &&
        control != CONTROL_HOLDERS_LINK)
        return lockfs_attr(requests, control, ret_attr);
    if (!lock_table_get_lock(requests->table, inode->lock, &lock))
        return local__error_of_removed(requests, inode);
    if (!control && !(number & TREE_LINK))
        return directory_attr(requests, &lock, ret_attr);
    if (control == CONTROL_HOLDERS_LINK)
        *ret_attr = holders_link_attr(&lock);
    else
        *ret_attr = control ? control_attr(&lock, control) : link_attr(requests, &lock);
    return 0;
}

uint32_t local__attributes_of(uint32_t valid)
{
    return (valid & NODE_SET_MODE ? ATTRIBUTE_MODE : 0) |
           (valid & NODE_SET_UID ? ATTRIBUTE_UID : 0) | (valid & NODE_SET_GID ? ATTRIBUTE_GID : 0);
}

void local__describe_mtime(const struct requests *requests, const struct node_request *request,
                           struct attribute_change *change)
{
    const uint32_t valid = request->setattr.valid;
    change->attributes |= (valid & (NODE_SET_MTIME | NODE_SET_MTIME_NOW) ? ATTRIBUTE_MTIME : 0) |
                          (valid & NODE_SET_MTIME ? ATTRIBUTE_CHOSEN_MTIME : 0);
    change->mtime_ns =
        valid & NODE_SET_MTIME ? request->setattr.mtime_ns : requests->step->own_wall_ms * 1000000;
}

int local__ordinary_attr(const struct requests *requests, uint64_t id, struct node_attr *ret_attr)
{
    struct inode_view inode;
    if (!lock_table_get_readable(requests->table, id, &inode))
        return -ESTALE;
    *ret_attr = (struct node_attr){.ino = ino_of_id(id),
                                   .type = local__node_type(inode.type),
                                   .mode = inode.mode,
                                   .uid = inode.uid,
                                   .gid = inode.gid,
                                   .nlink = inode.links,
                                   .size = inode.size,
                                   .set_mtime_ns = inode.mtime_ns,
                                   .ctime_ms = inode.ctime_ms};
    return 0;
}
