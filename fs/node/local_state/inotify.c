/*
 * Decides which removals must be announced to inotify(7) watchers (rule C32). The kernel knows
 * nothing of changes by other nodes, so a process called the announcer repeats them on this
 * machine.
 *
 * The kernel does not say which files are watched. However, a watch begins with a lookup and keeps
 * the kernel from forgetting the inode, so each inode has a record here from its lookup until it is
 * forgotten. When such a file loses a name, the announcement is delayed by LIMIT_ANNOUNCE_DELAY_MS.
 * If the name is heavily used, the kernel looks it up again in that time and forgets the old inode,
 * unless somebody watches it.
 *
 * An announcement is repeated until a request from the announcer shows that the kernel has acted on
 * it. So no harm is done if the announcer or the daemon's worker dies, or if a message between them
 * is lost.
 */
#include <assert.h>

#include "local.h"

static const size_t in_list = offsetof(struct watchable, in_list);

void local__announcements_layout(struct announcements *all, struct arena *arena,
                                 const struct node_limits *limits)
{
    slab_layout(&all->files, arena, sizeof(struct watchable),
                limits->inodes < LIMIT_WATCHABLE_FILES ? limits->inodes : LIMIT_WATCHABLE_FILES);
    index_layout(&all->by_number, arena, &all->files, offsetof(struct watchable, by_number));
}

/* The records of inodes that may be watched */

static struct watchable *file_at(const struct requests *requests, uint32_t slot)
{
    return slab_at(&requests->announcements.files, slot);
}

static uint32_t find(const struct requests *requests, uint64_t number)
{
    const struct announcements *all = &requests->announcements;
    return all->files.used ? index_find(&all->by_number, offsetof(struct watchable, number), number)
                           : 0;
}

static struct list *list_of(struct announcements *all, enum watchable_state state)
{
    return state == WATCHABLE_DUE ? &all->due : state == WATCHABLE_SENT ? &all->sent : NULL;
}

/* Moves a record to the list of its new state. All records in a list have the same delay, so
 * appending keeps it sorted by `due_ms`. */
static void set_state(struct requests *requests, uint32_t slot, enum watchable_state state)
{
    struct announcements *all = &requests->announcements;
    struct watchable *file = file_at(requests, slot);
    assert(slot && (file->state != WATCHABLE_SENT || all->sent_count));
    assert(state != WATCHABLE_SENT || file->state == WATCHABLE_DUE);
    assert(state != WATCHABLE_ANNOUNCED || file->state == WATCHABLE_SENT);
    if (list_of(all, file->state))
        list_remove(&all->files, in_list, list_of(all, file->state), slot);
    all->sent_count -= file->state == WATCHABLE_SENT;
    all->sent_count += state == WATCHABLE_SENT;
    file->state = state;
    if (!list_of(all, state)) {
        file->change = ANNOUNCE_NOTHING;
        return;
    }
    list_append(&all->files, in_list, list_of(all, state), slot);
    file->due_ms = requests->step->now_ms +
                   (state == WATCHABLE_DUE ? LIMIT_ANNOUNCE_DELAY_MS : LIMIT_ANNOUNCE_AGAIN_MS);
}

/* Finds or creates the record of an inode that the kernel has just looked up. Returns NULL if there
 * is no room or no announcer. */
static struct watchable *note_found(struct requests *requests, uint64_t number)
{
    struct announcements *all = &requests->announcements;
    uint32_t slot = find(requests, number);
    if (!slot && requests->step->config.has_announcer) {
        all->wants_trim = all->files.used >= all->files.capacity - all->files.capacity / 4;
        slot = slab_take(&all->files);
        if (slot) {
            file_at(requests, slot)->number = number;
            index_add(&all->by_number, hash_number(number), slot);
        }
    }
    if (slot && file_at(requests, slot)->state == WATCHABLE_ANNOUNCED)
        set_state(requests, slot, WATCHABLE_IDLE);
    return slot ? file_at(requests, slot) : NULL;
}

void local__note_found(struct requests *requests, uint32_t inode, uint32_t cached_ms)
{
    struct watchable *file = note_found(requests, tree_number(inode, CONTROL_NONE));
    if (!file)
        return;
    file->type = tree_at(&requests->tree, inode)->is_file ? NODE_FILE : NODE_DIRECTORY;
    file->cached_until_ms = requests->step->now_ms + cached_ms;
}

void local__note_found_ordinary(struct requests *requests, const struct node_request *request,
                                const struct node_reply *reply)
{
    struct watchable *file = note_found(requests, reply->inode);
    if (!file)
        return;
    file->type = (uint8_t)reply->attr.type;
    file->size = (uint32_t)reply->attr.size;
    file->lookups++;
    file->name_id = lock_table_name_id(
        requests->table, local__ordinary_inode(requests, request->inode), request->name);
}

void local__note_forgotten(struct requests *requests, uint64_t number, uint64_t count)
{
    struct announcements *all = &requests->announcements;
    if (tree_is_control(number))
        /* References to a control file are counted in its lock's inode. */
        number = tree_number(tree_slot(number), CONTROL_NONE);
    const uint32_t slot = find(requests, number);
    if (!slot)
        return;
    struct watchable *file = file_at(requests, slot);
    const struct kernel_inode *inode = tree_inode(&requests->tree, number);
    file->lookups -= count < file->lookups ? count : file->lookups;
    if (inode ? inode->lookups : file->lookups)
        return;
    set_state(requests, slot, WATCHABLE_IDLE);
    index_remove(&all->by_number, hash_number(number), slot);
    slab_give(&all->files, slot);
}

/* Recording changes that may have to be announced */

/* Schedules an announcement for the file in `slot`, if `slot` is not 0. When it is due, `change` is
 * announced if the file still has a name. Otherwise the file's removal is announced. */
static void note_change(struct requests *requests, uint32_t slot, enum announcement_kind change)
{
    if (!slot)
        return;
    struct watchable *file = file_at(requests, slot);
    if (change && file->change != ANNOUNCE_MOVE && file->type != NODE_DIRECTORY)
        file->change = (uint8_t)change;
    if (file->state == WATCHABLE_IDLE || (file->state == WATCHABLE_SENT && change))
        set_state(requests, slot, WATCHABLE_DUE);
}

static void note_change_in_tree(struct requests *requests, uint32_t inode)
{
    if (inode)
        note_change(requests, find(requests, tree_number(inode, CONTROL_NONE)), ANNOUNCE_NOTHING);
}

void local__note_claim_gone(struct requests *requests, const struct effect *effect)
{
    const uint32_t name = requests->announcements.files.used
                              ? tree_find_name(&requests->tree, effect->lock, effect->name)
                              : 0;
    if (!name)
        return;
    note_change_in_tree(requests, tree_find_file(&requests->tree, name, effect->token));
    note_change_in_tree(requests, tree_find_file(&requests->tree, name, 0));
}

void local__note_name_gone(struct requests *requests, enum name_change change, uint64_t id,
                           bool kernel_knows)
{
    if (change == NAME_OF_LOCK_REMOVED) {
        note_change_in_tree(requests, tree_find_lock(&requests->tree, id));
        return;
    }
    const enum announcement_kind kind = change == NAME_MOVED ? ANNOUNCE_MOVE : ANNOUNCE_LINKS;
    const uint64_t numbers[] = {id | TREE_ORDINARY, id | TREE_ORDINARY | TREE_ALIAS};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        const uint32_t slot = find(requests, numbers[i]);
        if (slot)
            file_at(requests, slot)->name_id = 0;
        note_change(requests, slot, kernel_knows ? ANNOUNCE_NOTHING : kind);
    }
}

/* Repeats the announcement after a close, because some kernels hold IN_DELETE_SELF back while the
 * file is open under its old name. */
void local__note_closed(struct requests *requests, uint64_t number)
{
    const uint32_t slot = find(requests, number);
    if (slot && file_at(requests, slot)->state == WATCHABLE_ANNOUNCED)
        set_state(requests, slot, WATCHABLE_DUE);
}

void local__check_all_watchable(struct requests *requests)
{
    requests->announcements.unchecked = requests->announcements.files.touched;
}

/* After a snapshot has replaced the lock table, schedules an announcement if the file in `slot` was
 * moved or removed by a command that this node never applied. */
static void check_after_snapshot(struct requests *requests, uint32_t slot)
{
    if (!slab_has(&requests->announcements.files, slot))
        return;
    const struct watchable *file = file_at(requests, slot);
    struct dentry_view name;
    const bool has_moved =
        file->name_id && (!lock_table_get_dentry(requests->table, file->name_id, &name) ||
                          name.inode != tree_ordinary_id(file->number));
    note_change(requests, slot, has_moved ? ANNOUNCE_MOVE : ANNOUNCE_NOTHING);
}

/* Sending announcements */

static bool is_removed(const struct requests *requests, uint64_t number)
{
    struct inode_view ordinary;
    struct lock_view lock;
    struct file_view file;
    if (number & TREE_ORDINARY)
        return !lock_table_get_inode(requests->table, tree_ordinary_id(number), &ordinary) ||
               !ordinary.links;
    const struct kernel_inode *inode = tree_inode(&requests->tree, number);
    if (!inode || !inode->lookups)
        return false; /* the lookup that created this record has failed */
    if (!inode->is_file)
        return !lock_table_get_lock(requests->table, inode->lock, &lock);
    return !local__find_file(requests, inode->parent, &file) ||
           (inode->claim && inode->claim != file.create_token);
}

static enum announcement_kind kind_of(const struct requests *requests, const struct watchable *file)
{
    if (!is_removed(requests, file->number))
        return file->change;
    return file->type == NODE_DIRECTORY ? ANNOUNCE_DIRECTORY : ANNOUNCE_REMOVAL;
}

static void announce(struct requests *requests, uint32_t slot)
{
    const struct watchable *file = file_at(requests, slot);
    const enum announcement_kind kind = kind_of(requests, file);
    if (!kind) {
        set_state(requests, slot, WATCHABLE_IDLE);
    } else if (requests->step->now_ms < file->cached_until_ms ||
               local__kernel_will_unlink(requests, file->number)) {
        /* Postpone the announcement while the kernel may cache the name, because announcing would
         * evict the name from that cache. Also postpone it while the kernel is about to report
         * the removal by itself. */
        set_state(requests, slot, WATCHABLE_DUE);
    } else {
        struct node_action action = {.type = NODE_ACTION_ANNOUNCE, .announcement = {{(char)kind}}};
        *text_put_number(action.announcement.name + 1, file->number) = '\0';
        set_state(requests, slot, WATCHABLE_SENT);
        step_emit(requests->step, &action);
    }
}

/* When the first record of a list is due; UINT64_MAX if it has none. */
static uint64_t first_due_ms(const struct requests *requests, const struct list *list)
{
    return list->head ? file_at(requests, list->head)->due_ms : UINT64_MAX;
}

static uint64_t next_announcement_ms(const struct requests *requests)
{
    const struct announcements *all = &requests->announcements;
    return all->sent_count < LIMIT_ANNOUNCEMENTS ? first_due_ms(requests, &all->due) : UINT64_MAX;
}

void local__announcements_tick(struct requests *requests)
{
    struct announcements *all = &requests->announcements;
    const uint64_t now_ms = requests->step->now_ms;
    if (!all->due.head && !all->sent.head && !all->unchecked)
        return;
    while (first_due_ms(requests, &all->sent) <= now_ms)
        set_state(requests, all->sent.head, WATCHABLE_DUE);
    for (uint32_t steps = 0; steps < LIMIT_ANNOUNCE_STEPS; steps++) {
        if (next_announcement_ms(requests) <= now_ms)
            announce(requests, all->due.head);
        else if (all->unchecked)
            check_after_snapshot(requests, all->unchecked--);
        else
            break;
    }
    if (all->unchecked)
        step_arm_timer(requests->step, now_ms);
    if (all->sent.head)
        step_arm_timer(requests->step, first_due_ms(requests, &all->sent));
    if (next_announcement_ms(requests) != UINT64_MAX)
        step_arm_timer(requests->step, next_announcement_ms(requests));
}

/* If the file has changed again and now needs another kind of announcement, this returns NULL and
 * schedules the new announcement. The old one then stops counting towards LIMIT_ANNOUNCEMENTS. */
struct watchable *local__find_announced(struct requests *requests, uint64_t number,
                                        enum announcement_kind kind)
{
    const uint32_t slot = find(requests, number);
    if (!slot || file_at(requests, slot)->state != WATCHABLE_SENT)
        return NULL;
    if (kind_of(requests, file_at(requests, slot)) == kind)
        return file_at(requests, slot);
    set_state(requests, slot, WATCHABLE_DUE);
    return NULL;
}

void local__end_announcement(struct requests *requests, const struct watchable *file)
{
    set_state(requests, find(requests, file->number),
              is_removed(requests, file->number) ? WATCHABLE_ANNOUNCED : WATCHABLE_IDLE);
}
