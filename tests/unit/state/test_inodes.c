/*
 * Tests ordinary files in the lock table. Random commands are compared with a naive filesystem
 * model, and separate cases cover the rules of fs/state/files/inodes.h that the model lacks. SEED=n
 * repeats the random commands.
 */
#include <errno.h>
#include <string.h>
#include <time.h>

#include "fs/base/memory.h"
#include "fs/state/queries.h"
#include "fs/state/quotas.h"
#include "fs/state/saving/backup.h"
#include "fs/state/saving/snapshot.h"
#include "tests/lib/naive_files.h"
#include "tests/lib/random_below.h"
#include "tests/lib/span_of.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

enum { LARGE_BYTES = 64 << 10 }; /* two thirds of what the fixture has */

static struct table_fixture *fixture;
static uint64_t top;
static uint32_t user;

/* The inode or the token of the result, or its negative errno. */
static int64_t say(uint64_t node, struct command command)
{
    command.account = user;
    command.uid = command.uid ? command.uid : user;
    command.gid = user;
    const struct command_result result = table_fixture_submit(fixture, node, command);
    return result.error ? result.error : (int64_t)(result.lock | result.token);
}

static void begin(void)
{
    if (fixture)
        table_fixture_close(fixture);
    fixture = table_fixture_open();
    user = 0;
    table_fixture_start(fixture, 1, 1);
    table_fixture_start(fixture, 2, 2);
    top = table_fixture_mkdir(fixture, "files");
    say(1, (struct command){.type = COMMAND_SET_LOCK,
                            .lock = top,
                            .set.attributes = ATTRIBUTE_RELEASE | ATTRIBUTE_LIMIT | ATTRIBUTE_MODE,
                            .set.mode = 01777,
                            .set.release = RELEASE_NEVER});
}

static struct command on_name(enum command_type type, const char *name)
{
    return (struct command){.type = type,
                            .inode = top,
                            .name = span_of(name),
                            .file.mode = 0644,
                            .file.exclusive = true};
}

static int64_t make(const char *name)
{
    return say(1, on_name(COMMAND_FILE_CREATE, name));
}

static int64_t drop(const char *name)
{
    return say(1, on_name(COMMAND_FILE_UNLINK, name));
}

static int64_t make_orphan(void)
{
    const int64_t inode = make("orphan");
    drop("orphan");
    return inode;
}

static int64_t resize(int64_t inode, uint64_t size)
{
    return say(1, (struct command){.type = COMMAND_FILE_SETATTR,
                                   .inode = (uint64_t)inode,
                                   .file.set.attributes = ATTRIBUTE_SIZE,
                                   .file.set.size = size});
}

static struct command locking(int64_t inode, uint64_t handle, enum claim_kind kind)
{
    static char buffer[INODE_LOCK_NAME_BYTES];
    struct command command = table_fixture_acquire(top, "", handle, kind, CLAIM_EXCLUSIVE, false);
    command.name = inode_lock_name((uint64_t)inode, buffer);
    command.claim.owner = handle;
    return command;
}

static bool exists(int64_t inode)
{
    struct inode_view view;
    return lock_table_get_inode(fixture->table, (uint64_t)inode, &view);
}

static struct lock_table_counts counts(void)
{
    const struct lock_table_counts now = lock_table_get_counts(fixture->table);
    return now;
}

/* Makes files until that is refused, and returns the errno. */
static int64_t fill(void)
{
    static unsigned number;
    char name[16];
    int64_t made;
    do
        snprintf(name, sizeof name, "f%u", number++);
    while ((made = make(name)) > 0);
    return made;
}

static void test_orphans(void)
{
    begin();
    const int64_t locked = make_orphan();
    const int64_t used = make_orphan();
    const int64_t idle = make_orphan();
    tap_ok(say(2, locking(locked, 1, CLAIM_FLOCK)) > 0, "an unlinked file can be locked");
    const struct command end = {.type = COMMAND_END_ORPHANS, .orphans.before_id = counts().next_id};
    resize(used, 1);
    say(0, end);
    tap_ok(exists(locked) && exists(used) && !exists(idle), "only an unused orphan ends");
    tap_equal(say(2, locking(idle, 2, CLAIM_FLOCK)), -ESTALE, "an ended orphan cannot be locked");
    say(2, (struct command){.type = COMMAND_RELEASE, .handle = 1});
    say(0, end);
    tap_ok(exists(locked), "a lock counts as a use of an orphan until its release");

    resize(used, LARGE_BYTES);
    tap_equal(resize(make("large"), LARGE_BYTES), 0, "an orphan's bytes give way to a new file");
    tap_ok(!exists(used) && exists(locked), "no empty orphan ends to make room for bytes");
    tap_equal(resize(make("more"), LARGE_BYTES), -ENOSPC,
              "the bytes of a named file do not give way");
    say(2, locking(locked, 1, CLAIM_FLOCK));
    make_orphan();
    tap_equal(fill(), -ENOSPC, "the number of files is limited");
    tap_ok(!counts().orphans && exists(locked), "orphans have given way, unless they are locked");
    tap_ok(say(1, table_fixture_acquire(LOCK_TABLE_ROOT, "x", 9, CLAIM_CREATE, CLAIM_EXCLUSIVE,
                                        false)) > 0,
           "locks have room of their own");
}

static void test_locks(void)
{
    begin();
    const int64_t file = make("f");
    struct command elsewhere = locking(file, 9, CLAIM_FLOCK);
    elsewhere.lock = LOCK_TABLE_ROOT;
    tap_equal(say(1, elsewhere), -ESTALE, "a lock by inode in another directory is refused");
    tap_equal(say(1, table_fixture_acquire(top, "f", 9, CLAIM_FLOCK, CLAIM_SHARED, false)), -ESTALE,
              "a lock by name in a file directory is refused");
    const int64_t token = say(1, locking(file, 1, CLAIM_FLOCK));
    tap_ok(say(2, locking(file, 2, CLAIM_FCNTL)) > 0, "fcntl does not conflict with flock");
    tap_equal(say(1, locking(file, 1, CLAIM_FCNTL)), -EWOULDBLOCK, "fcntl conflicts with fcntl");

    struct command write = {
        .type = COMMAND_FILE_WRITE, .inode = (uint64_t)file, .handle = 1, .file.data = {"x", 1}};
    say(1, (struct command){.type = COMMAND_SET_LOCK,
                            .lock = top,
                            .set.attributes = ATTRIBUTE_DELAY,
                            .set.delay_ms = 9});
    say(0, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                            .token = (uint64_t)token,
                            .session.node = 1,
                            .session.incarnation = fixture->incarnations[1]});
    tap_ok(table_fixture_restore(fixture), "a snapshot is restored after a loss");
    tap_equal(say(1, write), -EAGAIN, "a write that was under way changes nothing");
    write.file.losses = 1;
    tap_equal(say(2, write), 0, "a write that knows of the loss succeeds");
    say(2, (struct command){.type = COMMAND_RELEASE, .handle = 2});
    tap_equal(say(2, locking(file, 3, CLAIM_FCNTL)), -EWOULDBLOCK,
              "a delay holds for flock and fcntl");
}

/* Every change through an open file is void after the loss of any lock on it (rule C19). */
static void test_void_changes(const char *lock, enum claim_kind kind, enum claim_mode mode)
{
    static const struct {
        const char *name;
        struct command command;
    } changes[] = {
        {"write", {.type = COMMAND_FILE_WRITE, .file.data = {"x", 1}}},
        {"append", {.type = COMMAND_FILE_WRITE, .file.data = {"x", 1}, .file.append = true}},
        {"ftruncate", {.type = COMMAND_FILE_SETATTR, .file.set.attributes = ATTRIBUTE_SIZE}},
        {"fchmod", {.type = COMMAND_FILE_SETATTR, .file.set.attributes = ATTRIBUTE_MODE}},
    };
    begin();
    const int64_t file = make("f");
    struct command acquire = locking(file, 1, kind);
    acquire.claim.mode = mode;
    say(1, (struct command){.type = COMMAND_LOSE, .token = (uint64_t)say(1, acquire)});
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
        struct command change = changes[i].command;
        change.inode = (uint64_t)file;
        change.handle = 1;
        tap_equal(say(1, change), -EAGAIN, "%s is void after the loss of %s", changes[i].name,
                  lock);
        change.file.losses = 1;
        tap_equal(say(1, change), 0, "%s succeeds if it knows of the loss of %s", changes[i].name,
                  lock);
    }
}

enum use { UNUSED, BY_FLOCK, BY_FCNTL, BY_WRITE, BY_FILLING, BY_REPLACING };

static struct command use_of(int64_t inode, enum use use)
{
    switch (use) {
    case BY_WRITE:
        return (struct command){
            .type = COMMAND_FILE_WRITE, .inode = (uint64_t)inode, .file.data = {"x", 1}};
    case BY_FILLING:
        return (struct command){
            .type = COMMAND_FILE_CREATE, .inode = (uint64_t)inode, .name = {"x", 1}};
    case BY_REPLACING:
        return (struct command){.type = COMMAND_FILE_RENAME,
                                .inode = top,
                                .name = {"f", 1},
                                .file.old_directory = top,
                                .file.old_name = {"other", 5}};
    default:
        return locking(inode, 1, use == BY_FLOCK ? CLAIM_FLOCK : CLAIM_FCNTL);
    }
}

/* A name whose creator got an error goes, unless another node has begun to use it (rule C19). */
static void test_undo(const char *what, enum use use)
{
    begin();
    make("other");
    struct command create = on_name(COMMAND_FILE_CREATE, "f");
    create.file.type = use == BY_FILLING ? FILE_DIRECTORY : FILE_PLAIN;
    const int64_t inode = say(1, create);
    const struct command undo = {.type = COMMAND_FILE_UNDO,
                                 .undo.incarnation = fixture->incarnations[1],
                                 .undo.seq = table_fixture_seq(fixture, 1)};
    if (use != UNUSED)
        say(2, use_of(inode, use));
    table_fixture_start(fixture, 1, 1); /* the undo outlasts the session that made the name */
    say(1, undo);
    tap_equal(lock_table_look_up(fixture->table, top, span_of("f")) != 0, use != UNUSED,
              "an undo %s a name that is %s", use == UNUSED ? "removes" : "leaves", what);
    if (use == UNUSED)
        tap_equal(say(2, use_of(inode, BY_FLOCK)), -ESTALE, "an undone file cannot be locked");
    tap_ok(lock_table_get_readable(fixture->table, inode, &(struct inode_view){.id = 0}),
           "an undone file can be read");
}

/* Another node has made the name since the kernel looked. */
static void test_rights(void)
{
    begin();
    user = 1000;
    const int64_t file = make("f");
    struct command open = on_name(COMMAND_FILE_CREATE, "f");
    open.file.exclusive = false;
    user = 1001;
    tap_equal(say(2, open), file, "O_CREAT opens a file that the caller may read");
    open.file.writes = true;
    tap_equal(say(2, open), -ESTALE,
              "O_CREAT leaves a file that the caller may not write to the kernel");
    tap_equal(drop("f"), -EPERM, "the sticky bit protects another user's file");
}

static uint32_t quota_of_user(uint32_t account)
{
    return lock_table_used_by(fixture->table, account, POOL_FILES) +
           lock_table_used_by(fixture->table, account, POOL_FILE_BYTES);
}

static void test_user_quotas(void)
{
    begin();
    user = 1000;
    make("given up");
    say(1, (struct command){.type = COMMAND_FILE_UNDO,
                            .undo.incarnation = fixture->incarnations[1],
                            .undo.seq = table_fixture_seq(fixture, 1)});
    const int64_t orphan = make_orphan();
    resize(orphan, 10);
    tap_equal(quota_of_user(1000), 0, "orphans and what was undone count for nobody");
    say(1, locking(orphan, 1, CLAIM_FLOCK));
    tap_equal(quota_of_user(1000), 11, "an unlinked file counts while it is locked");
    say(1, (struct command){.type = COMMAND_RELEASE, .handle = 1});
    const int64_t file = make("f");
    resize(file, 40000);
    tap_equal(resize(file, LARGE_BYTES), -EDQUOT, "a user has a quota of the bytes");
    resize(file, 5);
    user = 0;
    say(1, (struct command){.type = COMMAND_FILE_SETATTR,
                            .inode = (uint64_t)file,
                            .file.set.attributes = ATTRIBUTE_UID,
                            .file.set.uid = 1001});
    tap_ok(quota_of_user(1000) == 0 && quota_of_user(1001) == 6,
           "chown moves a file to another share");
    user = 1000;
    tap_equal(fill(), -EDQUOT, "a user has a quota of the files");
    tap_equal(say(1, locking(orphan, 1, CLAIM_FLOCK)), -ENOLCK,
              "locking an orphan does not get around the quota");
    user = 1001;
    tap_ok(make("next") > 0, "the next user finds room");
}

/* Names count for the owner of their file, and many lock files are root's and open to all. */
static void test_links_of_others(void)
{
    char name[16];
    begin();
    struct command link = on_name(COMMAND_FILE_LINK, "");
    link.file.linked_inode = (uint64_t)make("root's");
    user = 1000;
    do {
        snprintf(name, sizeof name, "l%u", counts().files);
        link.name = span_of(name);
    } while (say(1, link) > 0);
    user = 1001;
    tap_ok(make("next") > 0, "a user's links to root's file leave room for the next user");
    user = 0;
    tap_ok(say(1, link) > 0, "the owner of a file can give it more names");
}

/* The history and the records of jobs store this name, so all members must agree on it. */
static void test_shown_name(void)
{
    char claimed[INODE_LOCK_NAME_BYTES], before[LIMIT_PATH_BYTES], after[LIMIT_PATH_BYTES];
    begin();
    make("old");
    const uint64_t inode = (uint64_t)make("first");
    struct command link = on_name(COMMAND_FILE_LINK, "second");
    link.file.linked_inode = inode;
    const struct command rename = {.type = COMMAND_FILE_RENAME,
                                   .inode = top,
                                   .name = span_of("old"),
                                   .file.old_directory = top,
                                   .file.old_name = span_of("first")};
    tap_ok(say(1, link) > 0 && say(1, rename) >= 0, "one of two links replaces an older name");

    const struct span name = inode_lock_name(inode, claimed);
    const size_t len = lock_table_shown_name(fixture->table, name, before).len;
    tap_ok(table_fixture_restore(fixture) &&
               lock_table_shown_name(fixture->table, name, after).len == len &&
               memcmp(before, after, len) == 0,
           "a table that is restored from a snapshot shows the file by the same name");
}

static int64_t write_part(int64_t inode, uint64_t offset, uint32_t rest, bool follows)
{
    return say(1, (struct command){.type = COMMAND_FILE_WRITE,
                                   .inode = (uint64_t)inode,
                                   .file.offset = offset,
                                   .file.data = span_of("ab"),
                                   .file.rest = rest,
                                   .file.follows = follows});
}

static void test_long_writes(void)
{
    begin();
    user = 1000;
    const int64_t file = make("f");
    tap_equal(write_part(file, 0, LIMIT_FILE_BYTES - 1, false), -EFBIG,
              "a write past the size limit gets EFBIG");
    tap_equal(write_part(file, 0, 2 * LARGE_BYTES, false), -ENOSPC,
              "a write that exceeds the pool gets ENOSPC");
    tap_equal(write_part(file, 0, 95 << 10, false), -EDQUOT,
              "a write that exceeds the user's quota gets EDQUOT");
    tap_equal(write_part(file, 0, 0, true), -EAGAIN, "no chunk follows one that has failed");
    tap_equal(counts().file_bytes, 0, "the failed writes store nothing");
    write_part(file, 0, 4, false);
    tap_equal(write_part(file, 2, 2, true), 0, "a chunk follows one that was written");
    tap_equal(write_part(file, 5, 0, true), -EAGAIN, "a chunk that would leave a hole is refused");
}

/* Backups */

/* A number for all that a backup keeps of an inode and what is below it. */
static uint64_t tree_sum(const struct lock_table *table, uint64_t id)
{
    static char content[LIMIT_FILE_BYTES];
    struct inode_view inode;
    lock_table_get_inode(table, id, &inode);
    const uint64_t numbers[] = {inode.type, inode.mode,  inode.uid,
                                inode.gid,  inode.links, inode.parent ? inode.mtime_ns : 0};
    uint64_t sum = hash_bytes(hash_bytes(0, numbers, sizeof numbers), content,
                              lock_table_read_inode(table, id, 0, content, sizeof content));
    for (struct dentry_view name = {0}; lock_table_next_dentry(table, id, name.id, &name);)
        sum += hash_bytes(tree_sum(table, name.inode), name.name, name.name_len);
    return sum;
}

static bool survives_backup(void)
{
    static char buffer[LIMIT_CONTROL_LINE_BYTES];
    struct table_fixture *copy = table_fixture_open();
    struct backup_cursor cursor = {0};
    struct backup_restoring restoring = {0};
    struct text line = {.data = buffer, .size = sizeof buffer};
    while (backup_save(fixture->table, &cursor, 1, &line) &&
           backup_restore(copy->table, &restoring, (struct span){buffer, line.len}))
        line.len = 0;
    const uint64_t files = lock_table_find(copy->table, LOCK_TABLE_ROOT, span_of("files"));
    const bool same = restoring.is_whole && table_fixture_restore(copy) &&
                      tree_sum(copy->table, files) == tree_sum(fixture->table, top);
    table_fixture_close(copy);
    return same;
}

/* Random commands */

static uint64_t draw_directory(void)
{
    static const char *const names[] = {"a", "b", "c"};
    uint64_t inode = top;
    uint64_t below;
    while (random_below(3) &&
           (below = lock_table_look_up(fixture->table, inode, span_of(names[random_below(3)]))))
        inode = below;
    return inode;
}

static struct command draw_command(const uint64_t *known, size_t count)
{
    static char data[LIMIT_CONTENT_BYTES];
    const uint64_t any = known[random_below(count)];
    const unsigned what = (unsigned)random_below(14);
    struct command command = {.type = what < 7 ? COMMAND_FILE_CREATE + what : COMMAND_FILE_CREATE};
    if (command.type == COMMAND_FILE_UNDO)
        return (struct command){
            .type = COMMAND_FILE_UNDO,
            .undo = {fixture->incarnations[1], table_fixture_seq(fixture, 1) - random_below(20)}};
    struct file_command *file = &command.file;
    command.inode = random_below(5) ? draw_directory() : any;
    file->linked_inode = file->old_directory = random_below(5) ? draw_directory() : any;
    command.name = (struct span){&"abc"[random_below(3)], 1};
    file->old_name = (struct span){&"abc"[random_below(3)], 1};
    file->type = (enum file_type)random_below(3);
    file->exclusive = random_below(3) == 0;
    file->append = random_below(2);
    file->truncates = random_below(2);
    file->set.attributes = file->truncates ? ATTRIBUTE_SIZE : 0;
    file->offset = file->set.size = random_below(random_below(4) ? 100 : LARGE_BYTES);
    data[random_below(sizeof data)]++;
    if (file->type == FILE_SYMLINK || command.type == COMMAND_FILE_WRITE)
        file->data = (struct span){data, 1 + random_below(sizeof data)};
    if (what == 7)
        return locking((int64_t)any, 1 + random_below(4),
                       random_below(2) ? CLAIM_FLOCK : CLAIM_FCNTL);
    if (what == 8)
        return (struct command){.type = COMMAND_RELEASE, .handle = 1 + random_below(4)};
    if (what == 9)
        command.type = COMMAND_FILE_UNLINK;
    if (command.type == COMMAND_FILE_UNLINK && !random_below(4))
        file->expected_inode = file->linked_inode;
    return command;
}

static uint64_t saved_bytes(void)
{
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    struct lock_table_cursor cursor = {0};
    uint64_t bytes = 0;
    for (size_t len; (len = lock_table_save(fixture->table, &cursor, record));)
        bytes += len + LIMIT_SNAPSHOT_FRAME_BYTES;
    return bytes;
}

static const char *run_randomly(unsigned *done)
{
    begin();
    uint64_t known[] = {top, top, top, top, top, top, top, top};
    struct naive_files *naive = naive_files_open(top);
    const char *wrong = NULL;
    for (int i = 0; i < 1000 && !wrong; i++) {
        struct command command = draw_command(known, 8);
        const uint64_t room =
            lock_table_snapshot_bytes(fixture->table) + lock_table_snapshot_growth(&command);
        command.account = (uint32_t)random_below(3);
        command.stamp_ms = i;
        const uint32_t mode = (uint32_t)random_below(010000);
        if (command.type == COMMAND_FILE_CREATE)
            command.file.mode = mode;
        const struct command_result result = table_fixture_submit(fixture, 1, command);
        command.incarnation = fixture->incarnations[1];
        command.seq = table_fixture_seq(fixture, 1);
        done[command.type] += !result.error;
        if (result.inode)
            known[random_below(8)] = result.inode;
        wrong = naive_files_follow(naive, fixture->table, &command, &result);
        if (lock_table_snapshot_bytes(fixture->table) > room)
            wrong = "a snapshot grows by more than was said";
        if (i % 50 == 0 && (saved_bytes() > room || !table_fixture_restore(fixture)))
            wrong = "a snapshot is too large, or does not give the same table";
        if (i % 100 == 0 && !survives_backup())
            wrong = "a backup does not give the same files";
    }
    naive_files_close(naive);
    return wrong;
}

static void test_random(void)
{
    const char *seed = getenv("SEED");
    unsigned done[COMMAND_TYPE_MAX + 1] = {0};
    const char *wrong = NULL;
    random_state = seed ? strtoull(seed, NULL, 10) : (uint64_t)time(NULL);
    tap_note("SEED=%llu", (unsigned long long)random_state);
    for (int run = 0; run < 20 && !wrong; run++)
        wrong = run_randomly(done);
    tap_ok(!wrong, "random commands: %s", wrong ? wrong : "the table is like a naive filesystem");
    for (int type = COMMAND_FILE_CREATE; type <= COMMAND_FILE_UNDO; type++)
        tap_ok(done[type] > 0, "%u commands of type %d have succeeded", done[type], type);
}

int main(void)
{
    test_orphans();
    test_long_writes();
    test_locks();
    test_void_changes("an exclusive flock", CLAIM_FLOCK, CLAIM_EXCLUSIVE);
    test_void_changes("a shared flock", CLAIM_FLOCK, CLAIM_SHARED);
    test_void_changes("a write lock", CLAIM_FCNTL, CLAIM_EXCLUSIVE);
    test_void_changes("a read lock", CLAIM_FCNTL, CLAIM_SHARED);
    test_undo("unused", UNUSED);
    test_undo("locked by flock", BY_FLOCK);
    test_undo("locked by fcntl", BY_FCNTL);
    test_undo("written to", BY_WRITE);
    test_undo("a directory with a file", BY_FILLING);
    test_undo("replaced by a rename", BY_REPLACING);
    test_rights();
    test_user_quotas();
    test_links_of_others();
    test_shown_name();
    test_random();
    table_fixture_close(fixture);
    return tap_done();
}
