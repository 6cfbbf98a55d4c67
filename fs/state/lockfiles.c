/* The lock table: lockfiles, the ordinary names that go when their machine does (rule C21). When a
 * machine has been silent for long enough is decided in session/leader.c. */
#include <errno.h>
#include <string.h>

#include "lock_table_internal.h"

static const size_t in_lockfiles = offsetof(struct dentry, in_lockfiles);

static bool ends_with(struct span name, const char *lower_case)
{
    const size_t len = strlen(lower_case);
    if (name.len < len)
        return false;
    for (size_t i = 0; i < len; i++) {
        const char c = name.data[name.len - len + i];
        if ((c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c) != lower_case[i])
            return false;
    }
    return true;
}

bool lockfile_has_name(struct span name)
{
    static const char uucp[] = "LCK..";
    return ends_with(name, ".lock") || ends_with(name, ".lck") || ends_with(name, ".pid") ||
           (name.len >= sizeof uucp - 1 && memcmp(name.data, uucp, sizeof uucp - 1) == 0);
}

/* Which names are lockfiles */

void lock_table__put_lockfile(struct lock_table *table, uint32_t slot, const struct lockfile *from)
{
    dentry_at(table, slot)->lockfile = *from;
    list_append(&table->dentries, in_lockfiles, &table->lockfiles, slot);
    session_at(table, from->session)->lockfiles_count++;
    table->lockfiles_count++;
}

void lock_table__make_ordinary(struct lock_table *table, uint32_t slot)
{
    struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
    if (!lockfile->session)
        return;
    list_remove(&table->dentries, in_lockfiles, &table->lockfiles, slot);
    session_at(table, lockfile->session)->lockfiles_count--;
    table->has_spent_session |= !session_at(table, lockfile->session)->current;
    table->lockfiles_count--;
    *lockfile = (struct lockfile){.session = 0};
}

/* The name of the directory that a name is in; 0: that is a top directory. */
static uint32_t name_above(const struct lock_table *table, uint32_t slot)
{
    return inode_at(table, dentry_at(table, slot)->directory)->names.head;
}

/* A name that vanished under a locked inode would give two holders, and a large file is data. */
static bool must_stay(const struct inode *inode)
{
    return (inode->was_locked && !FS_MUTANT(LOCKED_LOCKFILE_EXPIRES)) ||
           inode->content_len > LIMIT_LOCKFILE_BYTES;
}

void lock_table__review_lockfiles(struct lock_table *table, const struct inode *inode)
{
    if (!table->lockfiles_count || !must_stay(inode))
        return;
    for (uint32_t slot = inode->names.head; slot; slot = dentry_at(table, slot)->in_inode.next) {
        lock_table__make_ordinary(table, slot);
        lock_table__make_ordinary(table, name_above(table, slot));
    }
}

void lock_table__name_added(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct inode *inode = inode_at(table, dentry_at(table, slot)->inode);
    const uint32_t above = name_above(table, slot);
    if (must_stay(inode) || inode->type == FILE_DIRECTORY ||
        dentry_at(table, above)->lockfile.session != applying->session)
        lock_table__make_ordinary(table, above);
    if (applying->session && command_can_be_undone(command) && lockfile_has_name(command->name) &&
        !must_stay(inode))
        lock_table__put_lockfile(table, slot,
                                 &(struct lockfile){.session = applying->session,
                                                    .stamp_ms = command->stamp_ms,
                                                    .process = command->process,
                                                    .pid_namespace = command->pid_namespace});
}

/* Protection */

/* Whether a program may test the process that an inode names, or will name in a moment. It finds
 * that process only on the maker's machine, and would take the lockfile for stale elsewhere. */
static bool names_process(const struct lock_table *table, const struct inode *inode, bool is_young)
{
    char text[64];
    const size_t len = lock_table_read_inode(table, inode->id, 0, text, sizeof text);
    size_t at = 0;
    while (at < len && (text[at] == ' ' || text[at] == '\t'))
        at++;
    if (len)
        return at < len && text[at] >= '0' && text[at] <= '9';
    /* A directory that is a lockfile contains no directories. */
    for (uint32_t slot = inode->dentries.head; slot; slot = dentry_at(table, slot)->siblings.next)
        if (names_process(table, inode_at(table, dentry_at(table, slot)->inode), is_young))
            return true;
    return is_young && !inode->dentries.head;
}

static bool is_protected(const struct applying *applying, uint32_t slot)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
    if (!lockfile->session || (session_at(table, lockfile->session)->node == command->node &&
                               lockfile->pid_namespace.pid == command->pid_namespace.pid &&
                               lockfile->pid_namespace.start == command->pid_namespace.start))
        return false;
    /* The two times are of different clocks, so the age may be negative. */
    const uint64_t age_ms = (uint64_t)command->stamp_ms - (uint64_t)lockfile->stamp_ms;
    return names_process(table, inode_at(table, dentry_at(table, slot)->inode),
                         age_ms < LIMIT_LOCKFILE_EMPTY_MS || -age_ms < LIMIT_LOCKFILE_EMPTY_MS);
}

bool lock_table__is_name_protected(const struct applying *applying, uint32_t slot)
{
    return is_protected(applying, slot) ||
           is_protected(applying, name_above(applying->table, slot));
}

bool lock_table__is_protected(const struct applying *applying, const struct inode *inode)
{
    const struct lock_table *table = applying->table;
    uint32_t slot = table->lockfiles_count ? inode->names.head : 0;
    while (slot && !lock_table__is_name_protected(applying, slot))
        slot = dentry_at(table, slot)->in_inode.next;
    return slot;
}

/* Ending */

void lock_table__pass_lockfiles_on(struct lock_table *table, uint32_t from, uint32_t to)
{
    for (uint32_t slot = table->lockfiles.head; slot && session_at(table, from)->lockfiles_count;
         slot = dentry_at(table, slot)->in_lockfiles.next) {
        struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
        if (lockfile->session != from)
            continue;
        lockfile->session = to;
        session_at(table, from)->lockfiles_count--;
        session_at(table, to)->lockfiles_count++;
    }
}

static void end_lockfile(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    const struct dentry *dentry = dentry_at(table, slot);
    const struct inode *inode = inode_at(table, dentry->inode);
    char buffer[LIMIT_PATH_BYTES];
    struct text path = {.data = buffer, .size = sizeof buffer};
    lock_table__add_path(table, slot, &path);
    applying->sink(applying->context,
                   &(struct effect){.type = EFFECT_LOCKFILE_REMOVED,
                                    .cause = cause,
                                    .node = session_at(table, dentry->lockfile.session)->node,
                                    .lock = inode->lock,
                                    .name = {buffer, path.len},
                                    .uid = inode->uid,
                                    .process = dentry->lockfile.process});
    while (inode->dentries.head)
        lock_table__withdraw_name(applying, inode->dentries.head,
                                  !FS_MUTANT(EXPIRED_CAN_BE_LOCKED));
    lock_table__withdraw_name(applying, slot, !FS_MUTANT(EXPIRED_CAN_BE_LOCKED));
}

/* The holder of a lockfile cannot be told of a loss, so it is given more time than a claim. */
static uint32_t lifetime_ms(const struct lock_table *table, uint32_t slot, uint32_t ttl_ms)
{
    const struct inode *inode = inode_at(table, dentry_at(table, slot)->inode);
    const struct lock *lock = lock_at(table, lock_table__lock(table, inode->lock));
    if (FS_MUTANT(LOCKFILES_END_WITH_LEASE))
        return ttl_ms;
    return (lock->ttl_ms ? lock->ttl_ms : ttl_ms) +
           (lock->delay_ms > LIMIT_LOCKFILE_GRACE_MS ? lock->delay_ms : LIMIT_LOCKFILE_GRACE_MS);
}

uint32_t lock_table_lockfiles_lifetime_ms(const struct lock_table *table, uint64_t node,
                                          uint64_t incarnation)
{
    const uint32_t session = lock_table__session_of(table, node, incarnation);
    uint32_t shortest_ms = UINT32_MAX;
    for (uint32_t slot = table->lockfiles.head; slot;
         slot = dentry_at(table, slot)->in_lockfiles.next) {
        if (dentry_at(table, slot)->lockfile.session != session)
            continue;
        const uint32_t ms = lifetime_ms(table, slot, table->settings.ttl_ms);
        shortest_ms = ms < shortest_ms ? ms : shortest_ms;
    }
    return shortest_ms;
}

int lock_table__expire_lockfiles(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const uint32_t session =
        lock_table__session_of(table, command->of_node, command->of_incarnation);
    if (!session)
        return -ESTALE;
    /* From the newest to the oldest: a directory takes the names in it along, which are newer. */
    for (uint32_t slot = table->lockfiles.tail, older; slot; slot = older) {
        older = dentry_at(table, slot)->in_lockfiles.prev;
        if (dentry_at(table, slot)->lockfile.session == session &&
            lifetime_ms(table, slot, table->settings.ttl_ms) <= command->ttl_ms)
            end_lockfile(applying, slot, CAUSE_EXPIRED);
    }
    return 0;
}

/* The name by which an inode is a lockfile; 0: there is none. */
static uint32_t lockfile_of(const struct lock_table *table, const struct inode *inode)
{
    uint32_t slot = table->lockfiles_count ? inode->names.head : 0;
    while (slot && !dentry_at(table, slot)->lockfile.session)
        slot = dentry_at(table, slot)->in_inode.next;
    return slot;
}

int lock_table__break_lockfile(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct inode *inode = inode_at(table, lock_table__ordinary(table, command->inode));
    const uint32_t slot = lockfile_of(table, inode);
    if (!slot || inode->lock != command->lock)
        return -ENODATA;
    if (command->uid != lock_at(table, lock_table__lock(table, inode->lock))->uid &&
        !lock_table__is_owner(inode->uid, inode->account, command->uid, command->account))
        return -EPERM;
    end_lockfile(applying, slot, CAUSE_FORCED);
    return 0;
}

/* Queries */

bool lock_table_is_lockfile(const struct lock_table *table, uint64_t id)
{
    return lockfile_of(table, inode_at(table, lock_table__ordinary(table, id)));
}

bool lock_table_get_lockfile_maker(const struct lock_table *table, uint64_t id, uint64_t node,
                                   struct pid_namespace *ret_namespace)
{
    const struct inode *inode = inode_at(table, lock_table__ordinary(table, id));
    uint32_t slot = lockfile_of(table, inode);
    if (!slot && inode->names.head)
        slot = name_above(table, inode->names.head);
    const struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
    if (!lockfile->session || session_at(table, lockfile->session)->node != node)
        return false;
    *ret_namespace = lockfile->pid_namespace;
    return true;
}

bool lock_table_next_lockfile(const struct lock_table *table, uint64_t lock, uint64_t after,
                              struct lockfile_view *ret_view)
{
    uint32_t slot = lock_table__dentry_by_id(table, after);
    if (!dentry_at(table, slot)->lockfile.session)
        slot = table->lockfiles.head;
    for (; slot; slot = dentry_at(table, slot)->in_lockfiles.next) {
        const struct dentry *dentry = dentry_at(table, slot);
        const struct inode *inode = inode_at(table, dentry->inode);
        if (dentry->id <= after || (lock && inode->lock != lock))
            continue;
        struct text path = {.data = ret_view->path, .size = sizeof ret_view->path};
        lock_table__add_path(table, slot, &path);
        ret_view->path_len = path.len;
        ret_view->id = dentry->id;
        ret_view->lock = inode->lock;
        ret_view->node = session_at(table, dentry->lockfile.session)->node;
        ret_view->uid = inode->uid;
        ret_view->stamp_ms = dentry->lockfile.stamp_ms;
        ret_view->process = dentry->lockfile.process;
        return true;
    }
    return false;
}
