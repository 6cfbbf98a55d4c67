/*
 * Maintains the records of the processes that hold lockfiles. A record stays after its lockfile was
 * lost, so that the former holder can be killed, or kept from changing the next holder's file.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"

static const size_t in_order = offsetof(struct holder, in_order);

static uint64_t boot_of(const struct table_session *session)
{
    return hash_bytes(0, session->boot_id, BOOT_ID_BYTES);
}

static uint64_t data_file_of(const struct table_session *session)
{
    return session->file_inode ? hash_number(session->file_device) ^ session->file_inode : 0;
}

static const struct table_session *session_of_node(const struct lock_table *table, uint64_t node)
{
    return session_at(table, lock_table__session(table, node));
}

static bool is_of_last_boot(const struct lock_table *table, const struct holder *holder)
{
    return holder->boot == boot_of(session_of_node(table, holder->node));
}

static bool has_lockfile(const struct lock_table *table, const struct holder *holder)
{
    return is_lockfile(table, holder->dentry);
}

/* Returns a hash of a lockfile's path. Lost lockfiles are looked up by path rather than by id,
 * because programs remove directories and create them again. */
static uint64_t path_of(const struct lock_table *table, uint32_t dentry)
{
    char buffer[LIMIT_PATH_BYTES];
    struct text path = {.data = buffer, .size = sizeof buffer};
    lock_table__add_path(table, dentry, &path);
    return hash_keyed(0, inode_of_dentry(table, dentry)->lock, buffer, path.len);
}

static uint64_t loss_hash(const struct lock_table *table, uint64_t node, uint64_t path)
{
    return hash_number(secret_hash(table, path) + node);
}

static uint32_t next_lost_holder(const struct lock_table *table, uint64_t node, uint64_t path,
                                 uint32_t slot)
{
    const struct index *index = &table->losers_by_path;
    slot = slot ? index_next(index, slot) : index_first(index, loss_hash(table, node, path));
    while (slot && (holder_at(table, slot)->node != node || holder_at(table, slot)->path != path))
        slot = index_next(index, slot);
    return slot;
}

/* Records */

uint32_t lock_table__holder(const struct lock_table *table, uint64_t id)
{
    return index_find(&table->holders_by_id, offsetof(struct holder, id), id);
}

void lock_table__put_holder(struct lock_table *table, const struct holder *from)
{
    const uint32_t slot = slab_take(&table->holders);
    assert(slot && (from->state == HOLDER_LOST) == !from->dentry);
    *holder_at(table, slot) = *from;
    index_add(&table->holders_by_id, hash_number(from->id), slot);
    list_append(&table->holders, in_order, &table->holders_in_order, slot);
    if (from->fence.key)
        index_add(&table->holders_by_fence, hash_number(from->fence.key), slot);
    lock_table__note_fence_change(table, slot);
    if (from->dentry)
        dentry_at(table, from->dentry)->holder = slot;
    else
        index_add(&table->losers_by_path, loss_hash(table, from->node, from->path), slot);
    lock_table__charge(table, from->charged_user, POOL_HOLDERS, 1);
}

void lock_table__drop_holder(struct lock_table *table, uint32_t slot)
{
    struct holder *holder = holder_at(table, slot);
    if (!slot)
        return;
    index_remove(&table->holders_by_id, hash_number(holder->id), slot);
    list_remove(&table->holders, in_order, &table->holders_in_order, slot);
    if (holder->fence.key)
        index_remove(&table->holders_by_fence, hash_number(holder->fence.key), slot);
    lock_table__note_fence_change(table, slot);
    if (holder->dentry)
        dentry_at(table, holder->dentry)->holder = 0;
    else
        index_remove(&table->losers_by_path, loss_hash(table, holder->node, holder->path), slot);
    lock_table__refund(table, holder->charged_user, POOL_HOLDERS, 1);
    slab_give(&table->holders, slot);
}

/* Replaces a record by `changed`, under a new id. The node then starts watching the holder afresh,
 * and a report in flight for the old id is ignored. */
static void replace(struct lock_table *table, uint32_t slot, struct holder *changed)
{
    changed->id = table->next_id++;
    lock_table__drop_holder(table, slot);
    lock_table__put_holder(table, changed);
}

static bool names_holder(const struct applying *applying)
{
    return applying->session && applying->command->file.holder.processes[0].pid;
}

/* While a file is locked, that lock keeps others out, and a PID in it is only information. Before
 * FORMAT_LOCKFILES_STAY, any lock in the file's past had that effect. */
bool lock_table__may_be_taken(const struct lock_table *table, const struct inode *inode)
{
    const bool is_locked =
        inode->was_locked && (lock_table__locks_of(table, inode) ||
                              !lock_table_has_format(table, FORMAT_LOCKFILES_STAY));
    return lock_table_has_format(table, FORMAT_PID_FILES) && inode->id &&
           inode->type != FILE_DIRECTORY && inode->content_len <= LIMIT_LOCKFILE_BYTES &&
           !is_locked;
}

bool lock_table__takes_lockfile(const struct applying *applying, const struct inode *inode)
{
    const struct holder_verdict *verdict = &applying->command->file.holder;
    return applying->session && verdict->takes_lockfile && verdict->processes[0].pid &&
           lock_table__may_be_taken(applying->table, inode);
}

bool lock_table__names_same_holder(const struct applying *applying, const struct holder *holder)
{
    const struct process_id *named = &applying->command->file.holder.processes[0];
    return applying->command->file.holder.number && holder->processes[0].pid == named->pid &&
           holder->processes[0].start == named->start;
}

static int check_room(struct applying *applying)
{
    applying->over_quota = 0;
    if (applying->table->holders.used == applying->table->holders.capacity)
        return -ENOSPC;
    return lock_table__admit(applying, POOL_HOLDERS, 1) ? 0 : -EDQUOT;
}

/*
 * Whether a holder record may be evicted to make room for a new one.
 *
 * If a holder has lost its lockfile and must be killed, its node learns that only from the record.
 * Such a record therefore stays while the node is a member. A removed machine may join again, so
 * even its records of this kind are evicted only if they are charged to the sender or the table is
 * full.
 */
static bool gives_way(const struct lock_table *table, const struct holder *holder, uint64_t sender,
                      int error)
{
    const bool is_own = charged_user_number(holder->charged_user) == sender;
    if (has_lockfile(table, holder))
        return false;
    if (holder->state == HOLDER_LOST && holder->fence.key)
        return !lock_table__session(table, holder->node) && (is_own || error == -ENOSPC);
    return is_own || !lock_table__session(table, holder->node);
}

int lock_table__make_room_for_holder(struct applying *applying)
{
    struct lock_table *table = applying->table;
    if (!names_holder(applying))
        return 0;
    const uint64_t sender = charged_user_number(lock_table__sender(applying));
    int error = check_room(applying);
    for (uint32_t slot = table->holders_in_order.head, next; error && slot; slot = next) {
        const struct holder *holder = holder_at(table, slot);
        next = holder->in_order.next;
        if (!gives_way(table, holder, sender, error))
            continue;
        lock_table__drop_holder(table, slot);
        error = check_room(applying);
    }
    return error;
}

/* Deletes the records which say that the process of `holder` has earlier lost a lockfile at the
 * same path. They are no longer needed, because a process that creates the lockfile again knows
 * about the loss. */
static void forget_losses(struct lock_table *table, const struct holder *holder)
{
    const struct process_id *process = &holder->processes[0];
    for (uint32_t slot = next_lost_holder(table, holder->node, holder->path, 0), next; slot;
         slot = next) {
        const struct process_id *loser = &holder_at(table, slot)->processes[0];
        next = next_lost_holder(table, holder->node, holder->path, slot);
        if (loser->pid == process->pid && loser->start == process->start)
            lock_table__drop_holder(table, slot);
    }
}

void lock_table__set_holder(struct applying *applying, uint32_t dentry, struct holder_fence fence)
{
    struct lock_table *table = applying->table;
    if (!names_holder(applying))
        return;
    const struct holder_verdict *verdict = &applying->command->file.holder;
    const struct table_session *session = session_at(table, applying->session);
    const struct inode *inode = inode_of_dentry(table, dentry);
    const uint32_t old = dentry_at(table, dentry)->holder;
    struct holder holder = {.node = session->node,
                            .boot = boot_of(session),
                            .data_file = data_file_of(session),
                            .path = path_of(table, dentry),
                            .inode = inode->id,
                            .lock = inode->lock,
                            .lock_number = lock_number_of(inode),
                            .dentry = dentry,
                            .number = verdict->number,
                            .state = HOLDER_LIVES,
                            .fence = fence,
                            .charged_user = old ? holder_at(table, old)->charged_user
                                                : lock_table__sender(applying)};
    memcpy(holder.processes, verdict->processes, sizeof holder.processes);
    if (lock_table_has_format(table, FORMAT_REAL_USERS))
        holder.real_user = verdict->real_user;
    replace(table, old, &holder);
    forget_losses(table, &holder);
}

void lock_table__note_lost_lockfile(struct lock_table *table, uint32_t dentry)
{
    const uint32_t slot = dentry_at(table, dentry)->holder;
    struct holder loser = *holder_at(table, slot);
    if (loser.state != HOLDER_LIVES || !has_lockfile(table, &loser))
        return;
    if (!lock_table__is_fenced(table, dentry))
        loser.fence = (struct holder_fence){.key = 0};
    loser.state = HOLDER_LOST;
    loser.dentry = 0;
    replace(table, slot, &loser);
}

void lock_table__renew_holder(struct lock_table *table, uint32_t slot)
{
    struct holder holder = *holder_at(table, slot);
    replace(table, slot, &holder);
}

void lock_table__set_revoked(struct lock_table *table, uint32_t slot, bool is_revoked, uint32_t uid)
{
    struct holder holder = *holder_at(table, slot);
    holder.fence.is_broken = is_revoked;
    holder.fence.breaker = uid;
    replace(table, slot, &holder);
}

void lock_table__adopt_holders(struct lock_table *table, const struct table_session *session)
{
    const uint64_t data_file = data_file_of(session);
    for (uint32_t slot = data_file ? table->holders_in_order.head : 0, next; slot; slot = next) {
        struct holder holder = *holder_at(table, slot);
        next = holder.in_order.next;
        if (holder.data_file != data_file || holder.boot != boot_of(session) ||
            lock_table__session(table, holder.node))
            continue;
        holder.node = session->node;
        replace(table, slot, &holder);
    }
}

/* Queries */

bool lock_table__may_holder_live(const struct lock_table *table, uint32_t slot)
{
    const struct holder *holder = holder_at(table, slot);
    return holder->state == HOLDER_LIVES && is_of_last_boot(table, holder);
}

static bool view_holder(const struct lock_table *table, uint32_t slot, struct holder_view *ret_view)
{
    const struct holder *holder = holder_at(table, slot);
    const struct lockfile *lockfile = &dentry_at(table, holder->dentry)->lockfile;
    /* After a holder has exited, its node watches only the holder's container. Return false if
     * there is no container to watch. PID 1 stands for the daemon's own namespace, whose end the
     * daemon cannot observe. */
    if (!slot || (holder->state == HOLDER_ENDED &&
                  (lockfile->pid_namespace.pid <= 1 || !lockfile->daemon_namespace)))
        return false;
    *ret_view = (struct holder_view){.id = holder->id,
                                     .slot = slot,
                                     .node = holder->node,
                                     .is_of_last_boot = is_of_last_boot(table, holder),
                                     .has_lockfile = has_lockfile(table, holder),
                                     .is_revoked = is_revoked_lockfile(table, holder->dentry),
                                     .fence_key = holder->fence.key,
                                     .inode = holder->inode,
                                     .lock = holder->lock,
                                     .lock_number = holder->lock_number,
                                     .number = holder->number};
    if (holder->state == HOLDER_ENDED) {
        ret_view->daemon_namespace = lockfile->daemon_namespace;
        ret_view->processes[0] =
            (struct process_id){lockfile->pid_namespace.pid, lockfile->pid_namespace.start};
    } else {
        memcpy(ret_view->processes, holder->processes, sizeof holder->processes);
    }
    return true;
}

bool lock_table_get_holder(const struct lock_table *table, uint64_t id,
                           struct holder_view *ret_view)
{
    return view_holder(table, lock_table__holder(table, id), ret_view);
}

bool lock_table_get_holder_of(const struct lock_table *table, uint64_t inode,
                              struct holder_view *ret_view)
{
    const uint32_t first = inode_at(table, lock_table__inode(table, inode))->names.head;
    uint32_t slot = first;
    while (slot && !dentry_at(table, slot)->holder)
        slot = dentry_at(table, slot)->in_inode.next;
    slot = dentry_at(table, slot ? slot : name_above(table, first))->holder;
    return holder_at(table, slot)->state != HOLDER_ENDED && view_holder(table, slot, ret_view);
}

uint64_t lock_table_next_holder(const struct lock_table *table, uint64_t after)
{
    const struct holder *next = holder_at(table, table->holders_in_order.tail);
    if (next->id <= after)
        return 0;
    const uint32_t slot = lock_table__holder(table, after);
    if (slot)
        return holder_at(table, holder_at(table, slot)->in_order.next)->id;
    while (holder_at(table, next->in_order.prev)->id > after)
        next = holder_at(table, next->in_order.prev);
    return next->id;
}

/* Protecting the next holder's file from a holder that has lost the lockfile */

/* Returns the node on which the holder of a lockfile may still be running, or 0. If there is no
 * such node, the lockfile is stale, and even a process that has lost it earlier may remove it. */
static uint64_t node_at_work(const struct lock_table *table, const struct dentry *dentry)
{
    const struct holder *holder = holder_at(table, dentry->holder);
    if (holder->state == HOLDER_ENDED)
        return 0;
    if (phase_is_lockfile(dentry->lockfile.phase))
        return session_at(table, dentry->lockfile.session)->node;
    const struct table_session *session = session_of_node(table, holder->node);
    return session->state == TABLE_SESSION_LIVE ? session->node : 0;
}

/* Returns 0 if the caller is one of the holder's processes, 1 if the caller's parent is, and so on.
 * Returns SIZE_MAX if no ancestor is. */
static size_t generations_to(const struct file_changer *caller, const struct holder *holder)
{
    for (size_t i = 0; i < caller->ancestors_count; i++)
        if (process_is_among(&caller->ancestors[i], holder->processes))
            return i;
    return SIZE_MAX;
}

static enum lockfile_loss loss_of_name(const struct lock_table *table,
                                       const struct file_changer *caller, uint32_t slot)
{
    const struct dentry *dentry = dentry_at(table, slot);
    const uint64_t node = node_at_work(table, dentry);
    enum lockfile_loss loss = LOSS_NONE;
    if (!node)
        return loss;
    const uint64_t path = path_of(table, slot);
    const size_t to_holder = generations_to(caller, holder_at(table, dentry->holder));
    for (uint32_t loser = 0; (loser = next_lost_holder(table, caller->node, path, loser));) {
        if (node != caller->node)
            return LOSS_TO_OTHER_NODE;
        if (generations_to(caller, holder_at(table, loser)) < to_holder)
            return LOSS_OF_CALLER;
        loss = LOSS_OF_OTHER_PROCESS;
        if (!caller->ancestors_count)
            break;
    }
    return loss;
}

static bool is_among(uint32_t slot, const uint32_t *slots, size_t count)
{
    while (count && slots[count - 1] != slot)
        count--;
    return count;
}

unsigned lock_table_find_loss(const struct lock_table *table, const struct file_changer *caller,
                              uint64_t inode, struct span name)
{
    const uint32_t subject = table->losers_by_path.count ? lock_table__inode(table, inode) : 0;
    const uint32_t named = subject && name.len ? lock_table__dentry(table, subject, name) : 0;
    /* A directory may have many former holders, so remember which directories were checked instead
     * of checking them again for each hard link. */
    uint32_t visited[LIMIT_LINKS];
    size_t count = 0;
    unsigned losses = LOSS_NONE;
    for (uint32_t slot = named ? named : inode_at(table, subject)->names.head;
         slot && count < LIMIT_LINKS; slot = named ? 0 : dentry_at(table, slot)->in_inode.next) {
        const uint32_t above = name_above(table, slot);
        const unsigned of_directory =
            is_among(above, visited, count) ? LOSS_NONE : loss_of_name(table, caller, above);
        if (of_directory)
            visited[count++] = above;
        losses |= of_directory | loss_of_name(table, caller, slot);
    }
    return losses;
}
