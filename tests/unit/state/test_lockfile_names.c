/* Tests the cluster setting `lockfiles`, whose patterns name further lockfiles (rule C21). */
#include <errno.h>
#include <fnmatch.h>
#include <string.h>

#include "fs/state/lock_table_internal.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { LIFETIME_MS = ROOT_TTL_MS + LIMIT_LOCKFILE_GRACE_MS, HOLDER = 7 };

static int set_patterns(const char *list)
{
    return (int)root_submit(
        (struct command){.type = COMMAND_SET_LOCKFILES, .cluster.lockfiles = span_of(list)});
}

static bool has_patterns(const char *list)
{
    return strcmp(lock_table_lockfile_patterns(root.fixture->table), list) == 0;
}

static void set_fence(enum fence_mode fence)
{
    root_submit((struct command){.type = COMMAND_SET_FENCE, .cluster.fence = fence});
}

static void begin(enum fence_mode fence, const char *list)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.files = 1024;
    root_begin(&limits);
    set_fence(fence);
    set_patterns(list);
    root.pid = HOLDER;
    root.holder = (struct holder_verdict){.processes = {{HOLDER, 0}}};
}

static void write_pid(int64_t inode)
{
    root.holder.number = HOLDER;
    root_write(inode, "7\n");
    root.holder.number = 0;
}

static bool has_lockfile_name(const char *name)
{
    const struct lock_table *table = root.fixture->table;
    return lock_table__has_lockfile_name(
        table, lock_table__dentry(table, lock_table__inode(table, LOCK_TABLE_ROOT), span_of(name)));
}

static void test_lists(void)
{
    static const char *const invalid[] = {"*",   "**",   "?*",        "???",  "a *",
                                          "a/b", "[ab]", "{a,b}",     "a\\*", "'a'",
                                          "a\1", "\377", "a \nttl 20"};
    char list[LIMIT_LOCKFILE_PATTERNS_BYTES + 2] = "";
    begin(FENCE_ON, " a* \t b ");
    tap_ok(has_patterns("a* b"), "patterns are stored with single spaces");
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        tap_ok(set_patterns(invalid[i]) == -EINVAL && has_patterns("a* b"),
               "invalid list %zu is refused, and changes nothing", i);
    for (size_t i = 0; i <= LIMIT_LOCKFILE_PATTERNS; i++)
        memcpy(list + 2 * i, "a ", sizeof "a ");
    tap_ok(set_patterns(list) == -EINVAL && !set_patterns(list + 2),
           "the number of patterns is limited");
    memset(list, 'a', sizeof list - 1);
    tap_ok(!lockfile_patterns_are_valid(span_of(list)) && !set_patterns(list + 1) &&
               has_patterns(list + 1),
           "the length of the list is limited");
    tap_ok(!set_patterns("") && has_patterns(""), "an empty list clears the setting");
}

/* Writes the word that has this number among all words of `letters`, shortest first. */
static void spell(size_t number, const char *letters, char *ret_word)
{
    for (; number; number = (number - 1) / strlen(letters))
        *ret_word++ = letters[(number - 1) % strlen(letters)];
    *ret_word = '\0';
}

static void test_matching(void)
{
    char pattern[8];
    char name[8];
    unsigned wrong = 0;
    begin(FENCE_ON, "");
    for (size_t p = 1; p < 1365; p++) {
        spell(p, "a.*?", pattern);
        if (!strpbrk(pattern, "a."))
            continue;
        lock_table__set_patterns(root.fixture->table, span_of(pattern));
        for (size_t n = 1; n < 1365; n++) {
            spell(n, "aA.*", name);
            wrong += lock_table_is_lockfile_name(root.fixture->table, span_of(name)) !=
                     !fnmatch(pattern, name, 0);
        }
    }
    tap_equal(wrong, 0, "patterns and names of up to five bytes match as in fnmatch(3)");
}

static void test_expiry(enum fence_mode fence)
{
    static const char *const without_pid[] = {
        "L-empty", "L-text",    "L-symlink", "L-link", "files/L-directory", "files/L-pid-removed",
        "lock",    "files/lock"};
    static const char *const expiring[] = {"L-pid", "files/L-pid", "L-built-in.lock"};
    tap_note("fence %d", fence);
    begin(fence, "lock L-* pid");
    root_create("L-empty");
    root_write(root_create("L-text"), "text");
    root_symlink("nowhere", "L-symlink");
    root_link(root_open("temporary"), "L-link");
    root_mkdir("files/L-directory");
    root_mkdir("files/L-pid-removed");
    write_pid(root_create("files/L-pid-removed/pid"));
    root_write(root_create("files/L-pid-removed/host"), "text");
    root_unlink("files/L-pid-removed/pid");
    root_create("lock");
    root_mkdir("files/lock");
    write_pid(root_create("L-pid"));
    root_mkdir("files/L-pid");
    write_pid(root_create("files/L-pid/pid"));
    root_create("L-built-in.lock");
    root_write(root_create("L-data"), "two\nlines\n");
    tap_ok(root_is_lockfile("files/L-pid") && !root_is_lockfile("files/L-pid/pid"),
           "`pid` is a part of its directory even if it matches a pattern");
    root.node = 2;
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    tap_equal(root_unlink("L-pid"), -EBUSY, "a matching file with a PID is protected");

    /* Only the settings at the time of creation count. */
    set_patterns("");
    if (fence != FENCE_OFF)
        set_fence(fence == FENCE_ALL ? FENCE_ON : FENCE_ALL);
    for (int batch = 0; batch < 16; batch++)
        root_expire(1, LIFETIME_MS);
    for (size_t i = 0; i < sizeof without_pid / sizeof *without_pid; i++)
        tap_equal(!root_find(without_pid[i]), fence == FENCE_ALL,
                  "%s expires only if its holder is fenced", without_pid[i]);
    for (size_t i = 0; i < sizeof expiring / sizeof *expiring; i++)
        tap_equal(root_find(expiring[i]) != 0, fence == FENCE_ON && strstr(expiring[i], "built-in"),
                  "%s goes with its node, unless fencing would not stop its holder", expiring[i]);
    tap_ok(root_find("L-data"), "a matching file with data stays");
    tap_ok(!lock_table_has_expiring_lockfile(root.fixture->table, 1),
           "no lockfile is left that would still expire");
}

static void test_late_pid(void)
{
    begin(FENCE_ON, "L-*");
    const int64_t inode = root_create("L-late");
    root_expire(1, LIFETIME_MS);
    write_pid(inode);
    tap_ok(root_is_lockfile("L-late"), "a holder can write its PID after a long cut");
}

static void test_changes(void)
{
    begin(FENCE_ALL, "");
    /* The command names a holder, as if its node still knew a pattern that has been removed. */
    const int64_t older = root_create("L-older");
    root_open("L-replaced");
    set_patterns("L-*");
    write_pid(older);
    tap_ok(!has_lockfile_name("L-older") && !root_is_lockfile("L-older"),
           "a pattern does not apply to an existing name");
    root.holder = (struct holder_verdict){.number = 0};
    root_write(root_create("L-raced"), "7\n");
    root_expire(1, LIFETIME_MS);
    tap_ok(root_find("L-raced"), "a file stays if its node did not know the pattern yet");
    root_open("L-plain");
    tap_ok(has_lockfile_name("L-plain"), "a pattern applies to a plain create");
    root_rename("L-plain", "other");
    tap_ok(!has_lockfile_name("other"), "the match does not move with the file");
    root_rename("other", "L-replaced");
    tap_ok(has_lockfile_name("L-replaced"), "a pattern applies to a rename over an older name");
    set_patterns("");
    root_rename("L-older", "L-replaced");
    tap_ok(!has_lockfile_name("L-replaced"), "a removed pattern does not apply to a rename");
}

static void test_backup(enum fence_mode fence)
{
    begin(fence, "L-* 100%");
    write_pid(root_create("L-pid"));
    root_create("L-empty");
    root_mkdir("files/L-directory");
    tap_ok(root_restore_backup() && has_patterns("L-* 100%"), "a backup has the patterns");
    tap_ok(!root_find("L-pid") && !root_find("L-empty") == (fence != FENCE_OFF) &&
               !root_find("files/L-directory") == (fence != FENCE_OFF),
           "a backup leaves out the files that are lockfiles until their node is gone");
}

int main(void)
{
    test_lists();
    test_matching();
    for (enum fence_mode fence = FENCE_OFF; fence <= FENCE_ALL; fence++) {
        test_expiry(fence);
        test_backup(fence);
    }
    test_late_pid();
    test_changes();
    tap_equal(root_wrong_snapshots, 0, "a snapshot after any of the commands gives the same table");
    root_end();
    return tap_done();
}
