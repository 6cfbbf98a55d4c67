/*
 * Tests that a file whose name lockfs has removed can be read under its former id, but neither
 * locked nor changed (rule C19).
 */
#include <errno.h>

#include "fs/state/files/lockfile_holders.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/tap.h"

enum { LIFETIME_MS = ROOT_TTL_MS + LIMIT_LOCKFILE_GRACE_MS };

static void begin(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.files = 256;
    root_begin(&limits);
    root.holder = (struct holder_verdict){.number = 42, .processes = {{42, 1}}};
}

static int64_t create_with(const char *path, const char *content)
{
    const int64_t inode = root_create(path);
    root_write(inode, content);
    return inode;
}

static bool reads(int64_t inode, const char *content)
{
    const struct lock_table *table = root.fixture->table;
    struct inode_view view;
    char buffer[16];
    if (!lock_table_get_readable(table, (uint64_t)inode, &view) || view.links)
        return false;
    const size_t len = lock_table_read_inode(table, view.id, 0, buffer, sizeof buffer);
    return text_equals((struct span){buffer, len}, content);
}

static void check(int64_t inode, const char *content, const char *what)
{
    const struct command touch = {.type = COMMAND_FILE_SETATTR,
                                  .inode = (uint64_t)inode,
                                  .file.set.attributes = ATTRIBUTE_MTIME};
    tap_ok(reads(inode, content), "%s can be read, and has no links", what);
    tap_ok(root_flock(inode, 1) == -ESTALE && root_write(inode, "x") == -ESTALE &&
               root_submit(touch) == -ESTALE && root_link(inode, "again") == -ENOENT,
           "%s cannot be locked, written, touched or linked", what);
}

static void test_expiry(void)
{
    begin();
    const int64_t plain = create_with("a.pid", "42");
    const int64_t linked = create_with("temporary", "42");
    root_link(linked, "a.lock");
    root_link(linked, "b.lock");
    const int64_t directory = root_mkdir("files/d.lock");
    const int64_t within = create_with("files/d.lock/pid", "42");
    root.holder.number = 0;
    const int64_t aside = create_with("words.lock", "mine");
    root_mkdir("files/e.lock");
    const int64_t within_aside = create_with("files/e.lock/owner", "mine");
    root_expire(1, LIFETIME_MS);
    check(plain, "42", "an expired lockfile");
    check(linked, "42", "a file that has lost two of three names");
    check(directory, "", "an expired directory");
    check(within, "42", "a file in an expired directory");
    check(aside, "mine", "a lockfile that was set aside");
    check(within_aside, "mine", "a file in a directory that was set aside");
    tap_ok(root_flock(root_find("temporary"), 1) > 0, "the remaining name can be locked");
    root.skips_snapshots = true;
    for (int i = 0; i < 3; i++)
        root_submit((struct command){.type = COMMAND_END_ORPHANS, .orphans.before_id = UINT64_MAX});
    tap_ok(!reads(plain, "42"), "the former id ends with the orphan");
}

static void report(enum holder_ending how)
{
    root_submit((struct command){
        .type = COMMAND_HOLDER_ENDED,
        .holder_end = {.id = lock_table_next_holder(root.fixture->table, 0), .how = how}});
}

static void test_other_ends(void)
{
    begin();
    int64_t inode = create_with("a.pid", "42");
    root_break("a.pid");
    check(inode, "42", "a broken lockfile");
    begin();
    inode = create_with("a.pid", "42");
    report(ENDING_KILLED);
    check(inode, "42", "the lockfile of a killed holder");
    begin();
    inode = create_with("a.pid", "42");
    report(ENDING_CONTAINER); /* the first report only ends the holder */
    report(ENDING_CONTAINER);
    check(inode, "42", "the lockfile of a container that has ended");
}

static void test_old_format(void)
{
    begin();
    root_submit((struct command){.type = COMMAND_FORMAT, .cluster.format = FORMAT_FORMER_IDS - 1});
    const int64_t inode = create_with("a.pid", "42");
    root_expire(1, LIFETIME_MS);
    tap_ok(!root_find("a.pid") && !reads(inode, "42"), "an older format keeps no former id");
}

int main(void)
{
    test_expiry();
    test_other_ends();
    test_old_format();
    root_end();
    tap_equal(root_wrong_snapshots, 0, "snapshots restore the same table");
    return tap_done();
}
