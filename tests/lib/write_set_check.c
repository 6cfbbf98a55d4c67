/*
 * Checks that a command changes nothing outside its write set, the keys that it is predicted to
 * change. Everything that a read under a keyed read lease could show is listed as "facts", before
 * and after the command, and the two lists are compared.
 */
#include "write_set_check.h"

#include <assert.h>

#include "fs/base/hash.h"
#include "fs/state/files/inodes.h"
#include "fs/state/locks/conflict_queries.h"

enum { RECORDS_MAX = 40, FACTS_MAX = 8 * RECORDS_MAX };

enum subject { NAME, CLAIMED_NAME, LOCK, LOCK_ENTRIES, INODE, INODE_ENTRIES };

struct fact {
    uint64_t about; /* identifies the lock, inode or name that the fact is about */
    uint64_t value;
    uint32_t key;
    enum subject subject;
    bool is_awaited; /* a grant to a waiter may change this, so no keyed read lease covers it */
};

struct facts {
    size_t count;
    struct fact items[FACTS_MAX];
};

static struct write_set write_set;
static struct facts before;
static struct facts after;

#define HASH(...) hash_bytes(0, (uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__}))

static void add(struct facts *facts, struct fact fact)
{
    assert(facts->count < FACTS_MAX);
    facts->items[facts->count++] = fact;
}

static struct fact name_fact(enum subject subject, uint64_t directory, struct span name,
                             uint64_t value)
{
    return (struct fact){hash_bytes(hash_number(directory), name.data, name.len), value,
                         key_of_name(directory, name), subject, false};
}

static void add_inode(struct facts *facts, const struct lock_table *table, uint64_t id)
{
    struct inode_view inode;
    struct dentry_view dentry = {.id = 0};
    const bool exists = lock_table_get_inode(table, id, &inode);
    assert(exists);
    const uint64_t times = HASH((uint64_t)inode.mtime_ns, (uint64_t)inode.ctime_ms, inode.links);
    const bool is_directory = inode.type == FILE_DIRECTORY;
    const uint32_t key = lock_table_key_of(table, id);
    add(facts, (struct fact){id,
                             HASH(key, inode.mode, inode.uid, inode.gid, inode.size,
                                  lock_table_content_hash(table, id), is_directory ? 0 : times),
                             key, INODE, false});
    if (is_directory)
        add(facts, (struct fact){id, times, key_of_entries(id), INODE_ENTRIES, false});
    while (is_directory && lock_table_next_dentry(table, id, dentry.id, &dentry)) {
        add(facts, name_fact(NAME, id, (struct span){dentry.name, dentry.name_len}, dentry.inode));
        add_inode(facts, table, dentry.inode);
    }
}

static void add_claimed_names(struct facts *facts, const struct lock_table *table, uint64_t lock)
{
    struct claim_view waiter = {.token = 0};
    struct file_view file = {.id = 0};
    char content[LIMIT_CONTENT_BYTES];
    for (uint64_t position = 0; lock_table_next_waiter(table, lock, position, &waiter);
         position = waiter.position) {
        add(facts, name_fact(CLAIMED_NAME, lock, (struct span){waiter.name, waiter.name_len}, 0));
        facts->items[facts->count - 1].is_awaited = true;
    }
    while (lock_table_next_file(table, lock, file.id, &file)) {
        const struct span name = {file.name, file.name_len};
        struct claim_view newest = {.token = 0};
        const size_t len = lock_table_read(table, lock, name, 0, content, sizeof content);
        lock_table_prev_claim_on(table, lock, name, 0, &newest);
        if (!lock_table_is_waited_for(table, lock, name))
            add(facts, name_fact(CLAIMED_NAME, lock, name,
                                 HASH(file.claims_count, file.create_token, file.mode, file.uid,
                                      file.gid, newest.token, hash_bytes(0, content, len))));
    }
}

static void add_lock(struct facts *facts, const struct lock_table *table,
                     const struct lock_view *lock)
{
    struct lock_view child = {.id = 0};
    add(facts,
        (struct fact){lock->id,
                      HASH(lock->uid, lock->gid, lock->mode, lock->limit, lock->ttl_ms,
                           lock->delay_ms, lock->is_unfenced + 2 * lock->fences_all, lock->release),
                      lock_table_key_of(table, lock->id), LOCK, false});
    if (lock->release == RELEASE_NEVER) {
        add_inode(facts, table, lock->id);
    } else {
        add(facts, (struct fact){lock->id,
                                 HASH((uint64_t)lock->stamp_ms, (uint64_t)lock->mtime_ns,
                                      lock->locks_count, lock->waiters_count, lock->claims_count,
                                      lock->last_token),
                                 key_of_entries(lock->id), LOCK_ENTRIES, lock->waiters_count != 0});
        add_claimed_names(facts, table, lock->id);
    }
    while (lock_table_next_lock(table, lock->id, child.id, &child)) {
        add(facts, name_fact(NAME, lock->id, (struct span){child.name, child.name_len}, child.id));
        add_lock(facts, table, &child);
    }
}

static void list(struct facts *facts, const struct lock_table *table)
{
    struct lock_view root;
    facts->count = 0;
    if (lock_table_get_lock(table, LOCK_TABLE_ROOT, &root))
        add_lock(facts, table, &root);
}

static const struct fact *find(const struct facts *facts, enum subject subject, uint64_t about)
{
    for (size_t i = 0; i < facts->count; i++)
        if (facts->items[i].subject == subject && facts->items[i].about == about)
            return &facts->items[i];
    return NULL;
}

static bool has_key(uint32_t key)
{
    for (uint32_t i = 0; i < write_set.count; i++)
        if (write_set.keys[i] == key)
            return true;
    return false;
}

/* Returns true if the write set allows this fact to change. For a directory's entries the
 * directory's own key is enough, because their readers lease that key too. */
static bool may_change(const struct fact *fact)
{
    const bool is_entries = fact->subject == LOCK_ENTRIES || fact->subject == INODE_ENTRIES;
    const struct fact *directory =
        is_entries ? find(&before, fact->subject == LOCK_ENTRIES ? LOCK : INODE, fact->about)
                   : NULL;
    if (write_set.extent == WRITE_SET_CLAIMS)
        return (fact->subject == CLAIMED_NAME || fact->subject == LOCK_ENTRIES) &&
               has_key(fact->key);
    return has_key(fact->key) || (directory && has_key(directory->key));
}

void write_set_check_begin(struct lock_table *table, const struct command *command)
{
    const struct lock_table_counts counts = lock_table_get_counts(table);
    write_set.extent = WRITE_SET_UNBOUNDED;
    if (counts.locks + counts.claims + counts.waiters + counts.files <= RECORDS_MAX)
        write_set = lock_table_write_set(table, command);
    if (write_set.extent != WRITE_SET_UNBOUNDED)
        list(&before, table);
}

const char *write_set_check_end(const struct lock_table *table)
{
    static const char *const subjects[] = {"a name",           "a claimed name",
                                           "a lock",           "the entries of a lock",
                                           "an ordinary file", "the entries of a directory"};
    if (write_set.extent == WRITE_SET_UNBOUNDED)
        return NULL;
    list(&after, table);
    for (const struct fact *old = before.items; old < before.items + before.count; old++) {
        const struct fact *now = find(&after, old->subject, old->about);
        if (!old->is_awaited && (!now || now->value != old->value) && !may_change(old))
            return subjects[old->subject];
    }
    for (const struct fact *now = after.items; now < after.items + after.count; now++)
        if (now->subject <= CLAIMED_NAME && !find(&before, now->subject, now->about) &&
            !may_change(now))
            return "a free name";
    return NULL;
}
