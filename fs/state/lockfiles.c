/* The lock table: lockfiles, the ordinary names that are removed when their machine is gone (rule
 * C21). This file decides which names are lockfiles, and from whom they are protected. */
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
    history__record_lockfile(table, slot, CAUSE_NONE);
}

void lock_table__make_ordinary(struct lock_table *table, uint32_t slot, enum effect_cause cause)
{
    struct lockfile *lockfile = &dentry_at(table, slot)->lockfile;
    if (!lockfile->session)
        return;
    history__record_lockfile(table, slot, cause);
    list_remove(&table->dentries, in_lockfiles, &table->lockfiles, slot);
    session_at(table, lockfile->session)->lockfiles_count--;
    lock_table__note_if_empty(table, session_at(table, lockfile->session));
    table->lockfiles_count--;
    *lockfile = (struct lockfile){.session = 0};
}

/* The name of the directory that a name is in; 0: that is a top directory. */
static uint32_t name_above(const struct lock_table *table, uint32_t slot)
{
    return inode_at(table, dentry_at(table, slot)->directory)->names.head;
}

/* Whether an inode must never expire. Removing the name of a locked inode would allow two holders,
 * and a large file is data. */
static bool must_stay(const struct inode *inode)
{
    return inode->was_locked || inode->content_len > LIMIT_LOCKFILE_BYTES;
}

void lock_table__review_lockfiles(struct lock_table *table, const struct inode *inode)
{
    if (!table->lockfiles_count || !must_stay(inode))
        return;
    for (uint32_t slot = inode->names.head; slot; slot = dentry_at(table, slot)->in_inode.next) {
        lock_table__make_ordinary(table, slot, CAUSE_CONVERTED);
        lock_table__make_ordinary(table, name_above(table, slot), CAUSE_CONVERTED);
    }
}

/* Whether a lockfile is a directory with so many names that it is data. */
static bool has_many_names(const struct lock_table *table, uint32_t slot)
{
    uint32_t count = 0;
    for (slot = inode_of_dentry(table, slot)->dentries.head; slot && count <= LIMIT_LOCKFILE_NAMES;
         slot = dentry_at(table, slot)->siblings.next)
        count++;
    return lock_table__exceeds(table, count, LIMIT_LOCKFILE_NAMES);
}

void lock_table__name_added(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    const struct inode *inode = inode_at(table, dentry_at(table, slot)->inode);
    const uint32_t above = name_above(table, slot);
    if (must_stay(inode) || inode->type == FILE_DIRECTORY ||
        dentry_at(table, above)->lockfile.session != applying->session ||
        has_many_names(table, above))
        lock_table__make_ordinary(table, above, CAUSE_CONVERTED);
    if (applying->session && command_may_make_lockfile(command) && !must_stay(inode))
        lock_table__put_lockfile(table, slot,
                                 &(struct lockfile){.session = applying->session,
                                                    .stamp_ms = command->stamp_ms,
                                                    .process = command->process,
                                                    .pid_namespace = command->pid_namespace});
}

/* Protection */

/* Whether an inode contains a process number, or is so young that one may still be written. A
 * program on another machine would not find that process, and would remove the lockfile as
 * stale. */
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
    struct inode *inode = inode_of_dentry(table, slot);
    if (inode->type == FILE_DIRECTORY && inode->unprotected_in == table->commands)
        return false;
    if (names_process(table, inode,
                      age_ms < LIMIT_LOCKFILE_EMPTY_MS || -age_ms < LIMIT_LOCKFILE_EMPTY_MS))
        return true;
    inode->unprotected_in = table->commands;
    return false;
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

static bool is_protected_from_node(const struct applying *applying, uint32_t slot)
{
    const uint32_t session = dentry_at(applying->table, slot)->lockfile.session;
    return session_at(applying->table, session)->node != applying->command->node &&
           is_protected(applying, slot);
}

bool lock_table__is_protected_from_node(const struct applying *applying, const struct inode *inode)
{
    const struct lock_table *table = applying->table;
    uint32_t slot = table->lockfiles_count ? inode->names.head : 0;
    while (slot && !is_protected_from_node(applying, slot) &&
           !is_protected_from_node(applying, name_above(table, slot)))
        slot = dentry_at(table, slot)->in_inode.next;
    return slot;
}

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

uint32_t lock_table__lockfile_of(const struct lock_table *table, const struct inode *inode)
{
    uint32_t slot = table->lockfiles_count ? inode->names.head : 0;
    while (slot && !dentry_at(table, slot)->lockfile.session)
        slot = dentry_at(table, slot)->in_inode.next;
    return slot;
}

/* Queries */

bool lock_table_is_lockfile(const struct lock_table *table, uint64_t id)
{
    return lock_table__lockfile_of(table, inode_at(table, lock_table__inode(table, id)));
}

bool lock_table_get_lockfile_maker(const struct lock_table *table, uint64_t id, uint64_t node,
                                   struct pid_namespace *ret_namespace)
{
    const struct inode *inode = inode_at(table, lock_table__inode(table, id));
    uint32_t slot = lock_table__lockfile_of(table, inode);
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
