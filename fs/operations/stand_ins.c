/*
 * Makes flock(2) of a lock's directory a claim (rule A7).
 *
 * The kernel grants flock of a directory by itself. So a caller that opens a lock in order to flock
 * it gets a regular file instead, the stand-in: the name NAMES_STAND_IN in that lock. Its OPENDIR
 * is answered with ESTALE, after which the kernel walks the path once more. In that walk the name
 * of the lock leads to the stand-in, for this thread only. From its OPEN on, the stand-in is a file
 * like any other in the lock.
 *
 * Nothing here can grant a lock. Where a swap goes wrong, open(2) fails.
 */
#include <errno.h>
#include <string.h>

#include "operations.h"

static const struct span stand_in = {NAMES_STAND_IN, sizeof NAMES_STAND_IN - 1};

/* The kernel looks a name up twice if the first answer contradicts its cache. It does so more often
 * only while other threads put the directory back there. */
enum { LOOKUPS_OF_QUIET_WALK = 2 };

/* A swap names its lock by the path, since the lock may be made again before the second walk. */
static uint64_t name_hash(uint64_t parent, struct span name)
{
    return hash_bytes(hash_number(parent), name.data, name.len);
}

static struct swap *find_swap(struct requests *requests, uint32_t thread)
{
    struct recent_table *swaps = &requests->operations->swaps;
    return recent_has(swaps, thread) ? recent_put(swaps, thread) : NULL;
}

static uint32_t *other_lookups(struct requests *requests, uint64_t name)
{
    return &requests->operations->lock_lookups[name % SWAP_LOOKUP_COUNTS];
}

static void note_deadline(struct operations_part *part, const struct swap *swap)
{
    if (!part->swaps_due_ms || swap->until_ms < part->swaps_due_ms)
        part->swaps_due_ms = swap->until_ms;
}

static void keep_for(struct requests *requests, struct swap *swap, uint32_t ms)
{
    swap->until_ms = requests->step->now_ms + ms;
    note_deadline(requests->operations, swap);
    step_arm_timer(requests->step, swap->until_ms);
}

static void keep_for_a_request(struct requests *requests, struct swap *swap)
{
    keep_for(requests, swap, requests->step->config.op_timeout_ms + LIMIT_SWAP_IDLE_MS);
}

static int begin_swap(struct requests *requests, const struct node_request *request, uint64_t lock,
                      uint64_t name)
{
    struct swap *swap = recent_put(&requests->operations->swaps, request->thread);
    swap->lock = lock;
    swap->name = name;
    swap->process = request->process;
    swap->lookups = 0;
    swap->other_lookups = *other_lookups(requests, name);
    keep_for_a_request(requests, swap);
    return -ESTALE;
}

/* The kernel has cached the name of a lock that is gone. The ESTALE for that is the only one after
 * which it walks the path again, so it must begin the swap too. */
static int open_removed(struct requests *requests, const struct node_request *request,
                        const struct kernel_inode *inode)
{
    if (!inode->trusted_name)
        return requests__error_of_removed(requests, inode);
    const struct kernel_inode *name = tree_at(&requests->tree, inode->trusted_name);
    const struct copied_name copy = tree_name(&requests->tree, name);
    return begin_swap(requests, request, 0, name_hash(name->lock, span_of_name(&copy)));
}

static bool can_stand_in(const struct requests *requests, const struct lock_view *lock)
{
    return lock->release != RELEASE_NEVER && !lock_table_find(requests->table, lock->id, stand_in);
}

/* Whether a path in `submounts` begins with that of the lock. */
static bool has_submount(struct requests *requests, uint64_t lock, struct span submounts)
{
    struct text path = {.data = requests->data, .size = NODE_DATA_BYTES};
    requests__path_add(requests, lock, &path);
    for (size_t at = 0; at < submounts.len; at += strlen(submounts.data + at) + 1)
        if (submounts.len - at > path.len && memcmp(submounts.data + at, path.data, path.len) == 0)
            return true;
    return false;
}

int requests__open_to_flock(struct requests *requests, const struct node_request *request,
                            const struct kernel_inode *inode)
{
    struct lock_view lock;
    /* A path such as "." or the top of a bind mount reaches the directory without a lookup. */
    const bool has_failed = recent_has(&requests->operations->swaps, request->thread);
    recent_forget(&requests->operations->swaps, request->thread);
    if (!lock_table_get_lock(requests->table, inode->lock, &lock))
        return has_failed ? -ENOENT : open_removed(requests, request, inode);
    if (has_failed || !can_stand_in(requests, &lock))
        return requests__refuse_directory_lock(requests, request, lock.id, (struct span){NULL, 0});
    if (!requests__may_claim(&lock, request))
        return -EACCES;
    if (has_submount(requests, lock.id, request->open.submounts)) {
        const struct node_notice notice = {.type = NODE_NOTICE_SUBMOUNT,
                                           .process = request->process};
        requests__notice(requests, &notice, lock.id, (struct span){NULL, 0});
        return -EBUSY;
    }
    return begin_swap(requests, request, lock.id,
                      name_hash(lock.parent, (struct span){lock.name, lock.name_len}));
}

/* The kernel refuses the stand-in without a further request if the path ends with a slash. */
static void give_up(struct requests *requests, const struct swap *swap)
{
    const struct node_notice notice = {.type = NODE_NOTICE_DIRECTORY_LOCK,
                                       .process = swap->process};
    struct lock_view lock;
    if (swap->lookups && lock_table_get_lock(requests->table, swap->lock, &lock))
        requests__notice(requests, &notice, lock.id, (struct span){NULL, 0});
    recent_forget(&requests->operations->swaps, swap->recent.key);
}

/* Whether a further lookup of the name can belong to the open(2) that has begun the swap. */
static bool may_walk_on(struct requests *requests, const struct swap *swap)
{
    return swap->lookups < LOOKUPS_OF_QUIET_WALK ||
           (swap->lookups < LIMIT_SWAP_LOOKUPS &&
            swap->other_lookups != *other_lookups(requests, swap->name));
}

void requests__follow_swap(struct requests *requests, const struct node_request *request)
{
    struct swap *swap = find_swap(requests, request->thread);
    const struct kernel_inode *inode = swap ? tree_inode(&requests->tree, request->inode) : NULL;
    if (inode && inode->is_file) {
        recent_forget(&requests->operations->swaps, request->thread);
    } else if (inode && request->op == NODE_OP_LOOKUP &&
               swap->name == name_hash(inode->lock, request->name)) {
        if (may_walk_on(requests, swap))
            keep_for_a_request(requests, swap);
        else
            give_up(requests, swap);
    }
}

uint32_t requests__swap_lookup(struct requests *requests, const struct node_request *request,
                               uint32_t directory)
{
    const uint64_t name =
        name_hash(tree_inode(&requests->tree, request->inode)->lock, request->name);
    struct swap *swap = find_swap(requests, request->thread);
    struct lock_view lock;
    if (!swap || swap->name != name ||
        !lock_table_get_lock(requests->table, tree_at(&requests->tree, directory)->lock, &lock) ||
        !can_stand_in(requests, &lock)) {
        ++*other_lookups(requests, name);
        return directory;
    }
    swap->lock = lock.id;
    if (++swap->lookups >= LOOKUPS_OF_QUIET_WALK)
        keep_for(requests, swap, LIMIT_SWAP_IDLE_MS);
    return requests__make_named_file(requests, directory, stand_in);
}

void requests__swaps_tick(struct requests *requests)
{
    struct operations_part *part = requests->operations;
    if (part->swaps_due_ms && part->swaps_due_ms <= requests->step->now_ms) {
        part->swaps_due_ms = 0;
        for (uint32_t at = part->swaps.in_order.head; at;) {
            const struct swap *swap = slab_at(&part->swaps.items, at);
            at = swap->recent.in_order.next;
            if (swap->until_ms <= requests->step->now_ms)
                give_up(requests, swap);
            else
                note_deadline(part, swap);
        }
    }
    step_arm_timer(requests->step, part->swaps_due_ms);
}

void requests__resume_swaps(struct requests *requests)
{
    struct recent_table *swaps = &requests->operations->swaps;
    for (uint32_t at = swaps->in_order.head; at;) {
        struct swap *swap = slab_at(&swaps->items, at);
        swap->other_lookups = UINT32_MAX; /* the counts of the last server are lost */
        keep_for_a_request(requests, swap);
        at = swap->recent.in_order.next;
    }
}
