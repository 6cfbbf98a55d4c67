/*
 * Lets the kernel cache frequently opened names in lock directories, even while they are free
 * (nobody holds them).
 *
 * open(2) with O_CREAT of a free name costs a LOOKUP and a CREATE, and the kernel locks the
 * directory during both. Programs that open, flock and close files in one directory would therefore
 * wait for each other. To avoid that, a free name that is opened repeatedly stays in the kernel's
 * cache for a while. Open, flock and close then cost four requests, and callers wait for each other
 * only if they want the same lock.
 *
 * The cache never decides who gets a lock. flock and fcntl lock the name, whichever inode the
 * caller has open. O_EXCL, mkdir, link, symlink and the target of a rename always make the kernel
 * ask the daemon. The only visible effect is that access(2), and open(2) without O_CREAT, may find
 * a free name. stat(2) finds it only while somebody has it open, because
 * fs/io/mount/fuse_requests.c invalidates the cached size, which makes the kernel request the
 * attributes. local__must_look_up() ensures that the cached mode does not let a caller open
 * somebody else's claim.
 */
#include "local.h"

/* Which entry is evicted from a full set of `opened_names`, the set-associative table that counts
 * opens. A new directory evicts the first entry and a new name the second, so a busy name always
 * gets in. The other entries stay as long as they are used. If every entry could be evicted, none
 * might last long enough to count several opens. */
enum spare_way { WAY_OF_DIRECTORIES, WAY_OF_NAMES };

/* Finds or creates the entry for a hash. An entry that has been unused for NODE_NAME_CACHED_MS
 * counts as free. */
static struct opened_name *find_opened(struct requests *requests, uint64_t hash,
                                       enum spare_way spare)
{
    struct opened_name *set =
        &requests->opened_names[hash % (NODE_OPENED_NAMES / NODE_OPENED_WAYS) * NODE_OPENED_WAYS];
    uint32_t chosen = spare;

    for (uint32_t way = 0; way < NODE_OPENED_WAYS; way++) {
        if (!set[way].opens || requests->step->now_ms >= set[way].last_ms + NODE_NAME_CACHED_MS)
            chosen = way;
        else if (set[way].hash == hash)
            return &set[way];
    }
    set[chosen] = (struct opened_name){.hash = hash};
    return &set[chosen];
}

static void count_open(struct opened_name *opened, bool after_pause, uint64_t now_ms)
{
    if (after_pause || !opened->opens)
        *opened = (struct opened_name){.hash = opened->hash, .first_ms = now_ms};
    opened->last_ms = now_ms;
    opened->opens += opened->opens < NODE_OPENED_OFTEN;
}

/* Counts an open of a free name. Returns whether the name has now been opened NODE_OPENED_OFTEN
 * times. The count starts again when NODE_OPENED_AGAIN_MS pass without an open in the whole
 * directory. That limit is not applied to the opens of each single name, because the gaps between
 * them grow when callers queue for the kernel's lock on the directory. */
static bool count_open_of_name(struct requests *requests, const struct kernel_inode *name)
{
    const struct span text = TREE_NAME(&requests->tree, name);
    const uint64_t now_ms = requests->step->now_ms;
    struct opened_name *directory =
        find_opened(requests, hash_number(name->lock), WAY_OF_DIRECTORIES);

    count_open(directory, now_ms >= directory->last_ms + NODE_OPENED_AGAIN_MS, now_ms);
    const uint64_t busy_since_ms = directory->first_ms;
    struct opened_name *opened =
        find_opened(requests, hash_bytes(directory->hash, text.data, text.len), WAY_OF_NAMES);
    count_open(opened, opened->last_ms < busy_since_ms, now_ms);
    return opened->opens == NODE_OPENED_OFTEN;
}

uint32_t local__cache_name(struct requests *requests, const struct handle *handle)
{
    const struct kernel_inode *name = tree_at(&requests->tree, handle->inode);
    struct kernel_inode *file = tree_at(&requests->tree, handle->file);
    struct lock_view lock;

    if (!count_open_of_name(requests, name) || file->claim ||
        !lock_table_get_lock(requests->table, name->lock, &lock) || lock.release != RELEASE_CLOSE)
        return 0;
    file->is_cached = true;
    local__note_found(requests, handle->file, NODE_NAME_CACHED_MS);
    return NODE_NAME_CACHED_MS;
}

void local__note_cached_open(struct requests *requests, const struct kernel_inode *file)
{
    if (file->is_cached)
        count_open_of_name(requests, tree_at(&requests->tree, file->parent));
}

bool local__must_look_up(const struct requests *requests, const struct kernel_inode *file,
                         bool may_claim)
{
    struct file_view view;

    return file->is_cached &&
           (local__find_file(requests, file->parent, &view) ? view.create_token != 0 : !may_claim);
}

bool local__forget_cached_name(struct requests *requests, const struct node_request *request)
{
    const bool is_of_path = request->op == NODE_OP_GETATTR || request->op == NODE_OP_SETATTR ||
                            request->op == NODE_OP_GETXATTR || request->op == NODE_OP_LISTXATTR;
    struct kernel_inode *file = is_of_path ? tree_inode(&requests->tree, request->inode) : NULL;
    struct file_view view;

    if (!file || !file->is_cached || file->opens)
        return false;
    /* Make sure that ESTALE is returned only once. The kernel retries only once, so stat(2) would
     * fail with a second ESTALE. */
    file->is_cached = false;
    return !local__find_file(requests, file->parent, &view);
}
