/*
 * The invariant of lockfiles: how a name's phase relates to its session, its holder record and its
 * content (rule C21). Nothing about the file's locks distinguishes the four phases of a lockfile,
 * because a claim may end or be granted without any move.
 */
#include "lockfile_invariants.h"

#include <stdio.h>
#include <stdlib.h>

#include "fs/base/hash.h"
#include "fs/state/lock_table_internal.h"

/* Calls are skipped as needed to examine at most this many records per command on average. */
enum { RECORDS_PER_CALL = 256 };

struct audit {
    const struct lock_table *table;
    const char *broken;
    uint32_t lockfiles;
    uint32_t holders;                        /* those that a name refers to */
    uint32_t of_session[LIMIT_SESSIONS + 1]; /* lockfiles, by the slot of their session */
};

#define TEXT_OF(line) #line
#define PLACE(line)   __FILE__ ":" TEXT_OF(line) ": "
#define REQUIRE(condition)                                                                         \
    (void)((condition) || audit->broken || (audit->broken = PLACE(__LINE__) #condition))

static void check_holder(struct audit *audit, uint32_t slot)
{
    const struct lock_table *table = audit->table;
    const struct dentry *name = dentry_at(table, slot);
    const struct holder *holder = holder_at(table, name->holder);
    audit->holders++;
    REQUIRE(holder->dentry == slot && holder->processes[0].pid);
    REQUIRE(holder->state == HOLDER_LIVES ||
            (holder->state == HOLDER_ENDED && is_lockfile(table, slot)));
    REQUIRE(holder->state != HOLDER_ENDED || holder->number);
    REQUIRE(holder->fence.key || !holder->fence.is_broken);
    REQUIRE(!holder->fence.key || !holder->fence.needs_pid || holder->number);
    REQUIRE(holder->lock == inode_of_dentry(table, slot)->lock);
    REQUIRE(!holder->fence.is_broken || holder->state == HOLDER_LIVES);
}

/* A lockfile is small, and so is a lockfile directory, which has no subdirectories. */
static void check_size(struct audit *audit, const struct inode *inode)
{
    uint32_t names = 0;
    REQUIRE(inode->content_len <= LIMIT_LOCKFILE_BYTES && !inode->subdirectories);
    for (uint32_t in = inode->dentries.head; in; in = dentry_at(audit->table, in)->siblings.next) {
        REQUIRE(inode_of_dentry(audit->table, in)->content_len <= LIMIT_LOCKFILE_BYTES);
        names++;
    }
    REQUIRE(names <= LIMIT_LOCKFILE_NAMES);
}

static void check_lockfile(struct audit *audit, uint32_t slot)
{
    const struct lock_table *table = audit->table;
    const struct dentry *name = dentry_at(table, slot);
    const struct inode *inode = inode_of_dentry(table, slot);
    const struct holder *holder = holder_at(table, name->holder);
    const uint32_t session = name->lockfile.session;
    REQUIRE(slab_has(&table->sessions, session));
    if (audit->broken)
        return;
    audit->lockfiles++;
    audit->of_session[session]++;
    check_size(audit, inode);
    /* The record goes to the new member if its machine joins again without a reboot. */
    REQUIRE(!name->holder || holder->node == session_at(table, session)->node ||
            !is_current(session_at(table, session)));
    /* A lockfile never passes to a session of a later boot. */
    REQUIRE(!name->holder ||
            holder->boot == hash_bytes(0, session_at(table, session)->boot_id, BOOT_ID_BYTES));
    if (lock_table__has_pid(table, slot))
        return;
    /* Only its name and its exclusive creation can show that a file without a PID is a lock. A
     * directory may also have lost the file with the PID since its holder has exited. */
    REQUIRE(!name->lockfile.is_plain && lock_table__has_full_lockfile_name(table, slot));
    REQUIRE(holder->state != HOLDER_ENDED || inode->type == FILE_DIRECTORY);
}

static void check_name(struct audit *audit, uint32_t slot)
{
    const struct dentry *name = dentry_at(audit->table, slot);
    const struct inode *inode = inode_of_dentry(audit->table, slot);
    REQUIRE(name->lockfile.phase <= LOCKFILE_HELD);
    REQUIRE(!name->is_former || (name->lockfile.phase == LOCKFILE_ORDINARY && !name->holder));
    REQUIRE(!name->lockfile.is_plain || !name->was_exclusive);
    REQUIRE(!name->lockfile.is_plain || inode->type != FILE_DIRECTORY);
    REQUIRE(!name->keeps_name || inode->type != FILE_DIRECTORY);
    if (name->holder)
        check_holder(audit, slot);
    if (is_lockfile(audit->table, slot))
        check_lockfile(audit, slot);
    else
        REQUIRE(!name->lockfile.session);
}

/* Compares what check_name() has counted with the table's own list and counters. */
static void check_totals(struct audit *audit)
{
    const struct lock_table *table = audit->table;
    uint32_t listed = 0;
    uint64_t last_id = 0;
    for (uint32_t slot = table->lockfiles.head; slot && !audit->broken; listed++) {
        REQUIRE(is_lockfile(table, slot) && dentry_at(table, slot)->id > last_id);
        last_id = dentry_at(table, slot)->id;
        slot = dentry_at(table, slot)->in_lockfiles.next;
    }
    REQUIRE(listed == audit->lockfiles && table->lockfiles_count == audit->lockfiles);
    EACH_SLOT (slot, &table->sessions)
        REQUIRE(session_at(table, slot)->lockfiles_count == audit->of_session[slot]);
    uint32_t lost = 0;
    EACH_SLOT (slot, &table->holders) {
        const struct holder *holder = holder_at(table, slot);
        REQUIRE((holder->state == HOLDER_LOST) == !holder->dentry);
        lost += holder->state == HOLDER_LOST;
    }
    REQUIRE(table->losers_by_path.count == lost && table->holders.used == audit->holders + lost);
}

const char *lockfile_broken_invariant(const struct lock_table *table)
{
    if (table->commands %
        (1 + (table->dentries.touched + table->holders.touched) / RECORDS_PER_CALL))
        return NULL;
    const uint64_t work = *table->work;
    struct audit audit = {.table = table};
    EACH_SLOT (slot, &table->dentries)
        check_name(&audit, slot);
    check_totals(&audit);
    *table->work = work;
    return audit.broken;
}

void lockfile_require_invariants(const struct lock_table *table)
{
    const char *broken = lockfile_broken_invariant(table);
    if (!broken)
        return;
    printf("Bail out! a lockfile has broken an invariant: %s\n", broken);
    fflush(stdout);
    abort();
}
