/*
 * Tests manual claims (those of `lockfs lock`) in the lock table (rule C27). After each command,
 * the harness saves the table to a snapshot and restores it.
 */
#include <errno.h>
#include <string.h>

#include "fs/state/locks/manual_claims.h"
#include "fs/state/saving/backup.h"
#include "fs/state/sessions.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { HANDLE = 7, OTHER = 8 };

/* A command about a name in a lock, or about the ordinary file at a path. */
static struct command about(enum command_type type, const char *path)
{
    static char buffer[INODE_LOCK_NAME_BYTES];
    struct command command = root_naming(type, path);
    const struct inode_view inode = root_stat(root_find(path));
    if (inode.id) {
        command.lock = inode.lock;
        command.name = inode_lock_name(inode.lock_number, buffer);
        if (type == COMMAND_ACQUIRE)
            command.claim.recreated = inode.id;
    }
    return command;
}

static int64_t claim(const char *path, uint64_t handle, enum claim_kind kind, bool waits)
{
    struct command command = about(COMMAND_ACQUIRE, path);
    command.handle = command.claim.owner = handle;
    command.claim.kind = kind;
    command.claim.mode = CLAIM_EXCLUSIVE;
    command.claim.wait = waits;
    command.claim.range_end = UINT64_MAX;
    return root_submit(command);
}

static int64_t keep_as(struct command command, int64_t token, const char *holder, uint64_t ms)
{
    command.handle = HANDLE;
    command.token = (uint64_t)token;
    command.manual = (struct manual_terms){ms, span_of(holder), span_of("a reason"), false};
    return root_submit(command);
}

static int64_t keep(const char *path, int64_t token, const char *holder, uint64_t ms)
{
    return keep_as(about(COMMAND_KEEP, path), token, holder, ms);
}

/* As `lockfs lock` does it. */
static int64_t take(const char *path, const char *holder, uint64_t ms)
{
    int64_t token = claim(path, HANDLE, CLAIM_FLOCK, false);
    token = token > 0 ? keep(path, token, holder, ms) : token;
    root_close(HANDLE);
    return token;
}

static int64_t give_back(const char *path, const char *holder, int64_t token)
{
    return keep_as(about(COMMAND_GIVE_BACK, path), token, holder, 0);
}

static int64_t force(const char *path, int64_t token)
{
    struct command command = about(COMMAND_FORCE, path);
    command.token = (uint64_t)token;
    return root_submit(command);
}

static void count_time(uint64_t passed_ms, uint64_t before_id)
{
    root_submit((struct command){.type = COMMAND_COUNT_TIME, .count = {passed_ms, before_id}});
}

static const struct manual_view *manual(int64_t token)
{
    struct claim_view claim;

    return lock_table_find_token(root.fixture->table, (uint64_t)token, &claim) ? claim.manual
                                                                               : NULL;
}

static void begin(uint32_t limit)
{
    root_begin(&table_fixture_limits);
    root_submit((struct command){.type = COMMAND_SET_LOCK,
                                 .lock = (uint64_t)root_mkdir("db"),
                                 .set.attributes = ATTRIBUTE_LIMIT | ATTRIBUTE_DELAY,
                                 .set.limit = limit,
                                 .set.delay_ms = 1000});
}

static bool keeps_all_out(const char *path)
{
    return claim(path, OTHER, CLAIM_FLOCK, false) == -EWOULDBLOCK &&
           claim(path, OTHER, CLAIM_FCNTL, false) == -EWOULDBLOCK &&
           claim(path, HANDLE, CLAIM_FLOCK, false) == -EWOULDBLOCK;
}

static void test_life(void)
{
    begin(1);
    tap_equal(keep("db/a", 0, "ops", 0), -ENODATA, "without a claim there is nothing to keep");
    const int64_t token = claim("db/a", HANDLE, CLAIM_FLOCK, false);
    tap_equal(keep("db/a", token, "ops", 0), token, "a claim keeps its token");
    tap_equal(keep("db/a", token, "ops", 0), token, "the same command can be repeated");
    root_close(HANDLE);
    table_fixture_start(root.fixture, 1, 1);
    tap_ok(keeps_all_out("db/b") && claim("db/b", OTHER, CLAIM_CREATE, false) == -EEXIST,
           "a manual claim excludes flock, fcntl and O_EXCL after a close and a restart");
    tap_equal(lock_table_held_by(root.fixture->table, 1).claims, 0,
              "a manual claim is no claim of its node");
    tap_equal(root_submit((struct command){.type = COMMAND_EXPIRE_CLAIM, .token = (uint64_t)token}),
              -ESTALE, "a manual claim has no lease that could expire");
    tap_equal(root_rmdir("db"), -ENOTEMPTY, "the lock of a manual claim cannot be removed");
    root.node = 2;
    tap_equal(keep("db/b", 0, "ops", 0), token,
              "the holder renews a manual claim on any node, by any name");
    tap_equal(give_back("db/b", "dev", 0), -ENODATA,
              "another holder cannot give a manual claim back");
    root.user = 1001;
    tap_equal(give_back("db/b", "ops", token), -ENODATA,
              "another user cannot give a manual claim back");
    claim("db/b", OTHER, CLAIM_FLOCK, true);
    root.user = 0;
    tap_equal(give_back("db/b", "ops", 0), -ENODATA,
              "root cannot give a user's manual claim back without its token");
    tap_equal(give_back("db/b", "ops", token), token,
              "root can give a user's manual claim back by its token");
    tap_ok(table_fixture_effect(root.fixture, EFFECT_GRANTED),
           "the waiter is granted without a delay");
}

static void test_renewal_by_token(const char *path)
{
    struct claim_view view;

    begin(1);
    root_open("f");
    root_submit(
        (struct command){.type = COMMAND_FORMAT, .cluster.format = FORMAT_RENEW_BY_TOKEN - 1});
    const uint32_t user = root.user;
    const int64_t token = take(path, "ops", 1000);
    root.node = 2;
    tap_ok(keep(path, token, "dev", 2000) < 0 && manual(token)->left_ms == 1000,
           "%s: a token alone renews nothing in the old format", path);
    root.user = 0;
    tap_ok(keep(path, token, "ops", 2000) < 0,
           "%s: root cannot renew a user's claim in the old format", path);

    root_submit((struct command){.type = COMMAND_FORMAT, .cluster.format = FORMAT_RENEW_BY_TOKEN});
    root.user = user;
    tap_ok(keep(path, token, "dev", 2000) == token && manual(token)->left_ms == 2000,
           "%s: a token alone renews a claim in the new format", path);
    tap_ok(keep(path, token + 1, "ops", 1) < 0, "%s: another token renews nothing", path);
    root.user = user + 1;
    tap_ok(keep(path, token, "ops", 1) < 0, "%s: another user cannot renew by the token", path);
    root.user = 0;
    tap_ok(keep(path, token, "admin", 3000) == token && manual(token)->left_ms == 3000,
           "%s: root renews a user's claim by its token", path);
    tap_ok(lock_table_find_token(root.fixture->table, (uint64_t)token, &view) && view.uid == user &&
               !strcmp(view.manual->holder, "ops"),
           "%s: the renewed claim keeps its user and holder", path);
}

static void test_refusals(void)
{
    begin(1);
    int64_t token = claim("db/a", HANDLE, CLAIM_FLOCK, false);
    tap_equal(keep("db/b", token, "ops", 0), -ESTALE, "a claim on another file is not kept");
    claim("db/a", HANDLE, CLAIM_FCNTL, false);
    tap_equal(keep("db/a", token, "ops", 0), -EBUSY,
              "the claim of a handle that holds more is not kept");
    root_close(HANDLE);
    tap_equal(keep("db/a", token, "ops", 0), -ESTALE, "an ended claim is not kept");
    token = claim("db/a", HANDLE, CLAIM_FLOCK, false);
    force("db/a", token);
    tap_equal(keep("db/a", token, "ops", 0), -ESTALE, "a revoked claim is not kept");
    root_close(HANDLE);
    token = take("db/a", "ops", 0);
    tap_ok(force("db/a", 0) == 0 && !manual(token) && !root_counts().claims,
           "FORCE ends a manual claim at once");
    root_open("files/f");
    tap_equal(take("files/f", "ops", 0), -EOPNOTSUPP, "a directory for files has no manual claims");
}

static void test_limits(void)
{
    begin(2);
    const int64_t first = claim("db/a", OTHER, CLAIM_FLOCK, false);
    const int64_t second = take("db/a", "web2", 0);
    struct command command = about(COMMAND_KEEP, "db/a");
    command.handle = OTHER;
    command.token = (uint64_t)first;
    command.manual.holder = span_of("web1");
    tap_equal(root_submit(command), first, "an older claim is kept after a newer one");
    tap_equal(take("db/c", "web3", 0), -EWOULDBLOCK,
              "each manual claim takes one place of the limit");
    tap_ok(root_restore_backup() && keeps_all_out("db/c"),
           "manual claims keep their places after a restoration");
    give_back("db/c", "web1", 0);
    const int64_t third = take("db/a", "web2", 0);
    tap_ok(third > second && root_counts().claims == 2, "a holder can get a second place");
    give_back("db/c", "web2", third);
    tap_equal(keep("db/a", third, "web2", 0), -ESTALE,
              "a request whose claim has ended is not given that of its namesake");
    command.token = (uint64_t)claim("db/c", OTHER, CLAIM_FLOCK, false);
    command.name = span_of("c");
    command.manual = (struct manual_terms){.holder = span_of("web2"), .prefers_held = true};
    tap_ok(root_submit(command) == second && root_counts().claims == 1,
           "a holder that prefers its first place gives the second one up");

    begin(0);
    tap_ok(take("db/a", "ops", 0) < take("db/b", "ops", 0) && give_back("db/a", "ops", 0) > 0 &&
               keeps_all_out("db/b"),
           "each name has its own manual claim where the limit is unlimited");

    char path[] = "db/!!";
    int64_t result = 1;
    struct lock_table_limits limits = table_fixture_limits;
    limits.claims = 2 * LIMIT_MANUAL_CLAIMS;
    limits.names_bytes = 1 << 20;
    root_begin(&limits);
    root.skips_snapshots = true;
    root_submit((struct command){.type = COMMAND_SET_LOCK,
                                 .lock = (uint64_t)root_mkdir("db"),
                                 .set.attributes = ATTRIBUTE_LIMIT});
    for (unsigned i = 0; result != -ENOSPC && i < 75 * 75; i++) {
        path[3] = (char)('0' + i / 75);
        path[4] = (char)('0' + i % 75);
        result = take(path, "ops", 0);
        if (result == -EDQUOT && root.user) {
            tap_ok(root_counts().claims < LIMIT_MANUAL_CLAIMS / 2, "a user gets only a quota");
            root.user = 0;
        }
    }
    tap_ok(!root.user && result == -ENOSPC && root_counts().claims == LIMIT_MANUAL_CLAIMS,
           "root gets the rest, and then ENOSPC");
}

static void test_time(void)
{
    begin(2);
    const int64_t timed = take("db/a", "timed", 5000);
    const int64_t untimed = take("db/b", "untimed", 0);
    uint64_t before_id = root_counts().next_id;
    count_time(4999, before_id);
    tap_ok(manual(timed) && manual(timed)->left_ms == 1, "time that has passed is taken off");
    keep("db/a", 0, "timed", 5000);
    count_time(5000, before_id);
    tap_ok(manual(timed) && manual(timed)->left_ms == 5000, "a renewal voids a count in flight");
    tap_ok(lock_table_manual_times(root.fixture->table, before_id).has_later,
           "the leader sees that a claim was renewed during the count");
    count_time(1000, root_counts().next_id);
    tap_ok(root_restore_backup() && manual(timed) && manual(timed)->left_ms == 4000 &&
               !strcmp(manual(timed)->reason, "a reason") && !strcmp(manual(timed)->node, "1"),
           "a backup has a manual claim's token, reason, node and remaining time");
    count_time(4000, root_counts().next_id);
    const struct effect *ended = table_fixture_effect(root.fixture, EFFECT_ENDED);
    tap_ok(ended && ended->cause == CAUSE_TIME_OVER && !manual(timed) && manual(untimed) &&
               !root_counts().delays,
           "a manual claim ends with its time, without a delay; one without a time stays");
}

static void check_name_stays(const char *when)
{
    root_open("other");
    tap_ok(root_unlink("f") == -EBUSY && root_rename("f", "g") == -EBUSY &&
               root_rename("other", "f") == -EBUSY && keeps_all_out("f"),
           "%s, a file with a manual claim cannot be removed, moved, replaced or locked", when);
}

static void test_root(void)
{
    begin(1);
    const int64_t inode = root_open("f");
    int64_t token = claim("f", HANDLE, CLAIM_FLOCK, false);
    struct command command = about(COMMAND_KEEP, "f");
    root_unlink("f");
    tap_ok(keep_as(command, token, "ops", 0) == token && root_find("f") == inode,
           "a flock file that was unlinked before the KEEP gets its name back");
    check_name_stays("in the root");
    tap_ok(root_restore_backup(), "the backup is restored");
    check_name_stays("after a restoration");
    tap_ok(give_back("f", "ops", 0) == token && root_unlink("f") == 0,
           "the file can be removed when its manual claim is given back");

    root_open("f");
    token = claim("f", HANDLE, CLAIM_FLOCK, false);
    command = about(COMMAND_KEEP, "f");
    root_rename("other", "f");
    tap_equal(keep_as(command, token, "ops", 0), -ESTALE, "a file that was replaced is not kept");
}

static void test_made_file(void)
{
    begin(1);
    struct command create = root_naming(COMMAND_FILE_CREATE, "f");
    create.file.mode = 01644;
    const int64_t inode = root_submit(create);
    take("f", "ops", 0);
    claim("f", OTHER, CLAIM_FLOCK, true);
    tap_ok(give_back("f", "ops", 0) > 0 && root_find("f") == inode,
           "a sticky file keeps its name for its waiters");
    root_close(OTHER);
    tap_ok(!root_find("f"), "a sticky file goes when its waiters are done");
    root_submit(create);
    take("f", "ops", 0);
    tap_ok(give_back("f", "ops", 0) > 0 && !root_find("f"),
           "without waiters a sticky file goes with its manual claim");
    tap_ok(root_flock(inode, OTHER) > 0 && root_flock(root_open("f"), HANDLE) == -EWOULDBLOCK,
           "an earlier opener of the sticky file still locks the name");
    root_close(OTHER);

    create.name = span_of("g");
    root_submit(create);
    take("g", "ops", 1000);
    tap_ok(root_restore_backup() && root_find("g"), "a backup has the sticky file");
    count_time(1000, root_counts().next_id);
    tap_ok(root_create("g") > 0, "O_EXCL gets the sticky file's name when the time is over");
    create.name = span_of("h");
    root_write(root_submit(create), "data");
    tap_ok(force("h", take("h", "ops", 0)) >= 0 && root_find("h"), "a file with contents stays");
}

static void join_learner(uint64_t id, const char *only)
{
    root.node = 1;
    root_add_learner(id, only);
    table_fixture_start(root.fixture, id, (uint8_t)id);
}

static void test_learners(void)
{
    begin(3);
    root_submit((struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 11});
    join_learner(2, "");
    join_learner(3, "/db");
    join_learner(4, "/elsewhere");
    const int64_t freeze = take("db/a", "ops", 0);
    root.node = 2;
    tap_ok(give_back("db/a", "ops", 0) == -EPERM && keep("db/a", 0, "ops", 1) == -EPERM &&
               force("db/a", freeze) == -EPERM && force("db/a", 0) == -EPERM,
           "a learner can neither end nor shorten what a voter has kept");
    tap_equal(keep("db/a", freeze, "web2", 1), -EPERM,
              "a learner cannot renew a voter's claim by its token");
    const int64_t token = take("db/b", "web2", 0);
    take("db/c", "early", 0);
    root_submit((struct command){.type = COMMAND_LEFT, .member.id = 2});
    root.node = 4;
    tap_equal(give_back("db/b", "web2", 0), -EPERM,
              "a learner cannot change a manual claim outside its `only`");
    tap_equal(keep("db/b", token, "web4", 1), -EPERM,
              "a learner cannot renew by a token outside its `only`");
    struct command command = about(COMMAND_GIVE_BACK, "db/b");
    command.name = span_of("/999999");
    tap_ok(keep_as(command, 0, "web2", 0) < 0 && manual(token),
           "a learner cannot reach a manual claim by the name of a missing file");
    root.node = 3;
    tap_equal(keep("db/b", token, "web3", 0), token,
              "a learner renews another learner's claim by its token");
    tap_equal(give_back("db/b", "web2", 0), token,
              "a learner gives back what it took as another member");
    root.node = 1;
    keep("db/c", 0, "early", 0);
    root.node = 3;
    tap_equal(give_back("db/c", "early", 0), -EPERM,
              "a learner cannot give back what a voter has renewed");
}

static bool takes_line(const char *line)
{
    static const char *const lines[] = {"lockfs-backup 1\n", "time 1\n", "settings 1 1 1 1 0\n",
                                        "manual /db a 5 0 1 0 0 web1 ops \n"};
    struct table_fixture *fixture = table_fixture_open();
    struct backup_restoring restoring = {0};
    bool fine = true;
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++)
        fine = fine && backup_restore(fixture->table, &restoring, span_of(lines[i]));
    fine = fine && backup_restore(fixture->table, &restoring, span_of(line));
    table_fixture_close(fixture);
    return fine;
}

static void test_damage(void)
{
    static const char *const damaged[] = {"manual /x a 5 0 1 0 0 web1 ops why\n",
                                          "manual /x a 6 0 1 0 2 web1 ops why\n",
                                          "manual /x a 6 0 1 0 0 web1  why\n",
                                          "manual /x a 6 0 1 0 0 web1 ops \\033\n",
                                          "manual /x \\0571 6 0 1 0 0 web1 ops why\n",
                                          "manual /x a 6 0 1 0 0 web1 ops\n",
                                          "manual /x a 6 0 1 -1 0 web1 ops why\n",
                                          "token 4\n",
                                          "lock /db 755 0 0 0 0 never 0\n"};
    tap_ok(takes_line("manual /x a 6 0 1 0 0 web1 ops why\n"), "a sound line of a backup is taken");
    for (size_t i = 0; i < sizeof damaged / sizeof *damaged; i++)
        tap_ok(!takes_line(damaged[i]), "refused: %.*s", (int)strlen(damaged[i]) - 1, damaged[i]);
}

static void test_unnamed_file(void)
{
    begin(1);
    struct command create = root_naming(COMMAND_FILE_CREATE, "f");
    create.file.mode = 01644;
    create.file.unnamed = true;
    int64_t inode = root_submit(create);
    tap_ok(!root_find("f") && root_stat(root_submit(create)).lock_number == (uint64_t)inode,
           "two unnamed files have one lock");
    tap_ok(root_stat(root_create("f")).lock_number == (uint64_t)inode,
           "an idle unnamed file keeps nobody out, and cannot be locked beside its successor");
    tap_ok(root_submit(create) > 0 && root_unlink("f") == 0, "an existing file keeps its name");

    inode = root_submit(create);
    const int64_t token = root_flock(inode, HANDLE);
    char buffer[INODE_LOCK_NAME_BYTES];
    const struct command command = {.type = COMMAND_KEEP,
                                    .lock = LOCK_TABLE_ROOT,
                                    .name = inode_lock_name(root_stat(inode).lock_number, buffer)};
    tap_equal(root_create("f"), -EEXIST, "a locked unnamed file keeps O_EXCL out");
    tap_ok(keep_as(command, token, "ops", 0) == token && root_find("f") == inode,
           "a manual claim gives the file its name");
}

int main(void)
{
    test_unnamed_file();
    test_life();
    test_renewal_by_token("db/a");
    test_renewal_by_token("f");
    test_refusals();
    test_limits();
    test_time();
    test_root();
    test_made_file();
    test_learners();
    test_damage();
    tap_equal(root_wrong_snapshots, 0, "each snapshot gave an equal table, and had room");
    root_end();
    return tap_done();
}
