/*
 * Tests, one at a time, the conditions under which the lock table refuses a learner's command (rule
 * C24).
 *
 * A refusal proves little if the command is wrong in two ways. Each refusal here must therefore
 * come from the rules for learners, and is paired with a successful command that differs in only
 * one respect.
 */
#include <errno.h>

#include "fs/state/settings.h"
#include "fs/wire/command_types.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { VOTER = 1, LEARNER };
enum { DAY_S = 24 * 3600, TODAY = 20000 };

#define can(call, what)          tap_ok((call) >= 0, "a learner can " what)
#define cannot(call, what)       tap_ok(is_distrusted(call), "a learner cannot " what)
#define fails(call, error, what) tap_equal(call, -(error), "a learner gets " #error " " what)

static uint64_t handles; /* the last one */

static bool is_distrusted(int64_t result)
{
    return result == -EPERM && root.fixture->was_distrusted;
}

/* A step that sets the scene. */
#define must(call) must_succeed(call, __LINE__)

static int64_t must_succeed(int64_t result, int line)
{
    if (result < 0) {
        printf("Bail out! the step in line %d has failed with %d\n", line, (int)-result);
        exit(1);
    }
    return result;
}

static void be(uint64_t node)
{
    root.node = node;
}

static void begin_with(const char *only, const struct lock_table_limits *limits)
{
    root_begin(limits);
    root.skips_snapshots = true;
    root.user = 0;
    root.now_ms = (int64_t)TODAY * DAY_S * 1000;
    root.holder.processes[0].pid = 7;
    must(root_submit((struct command){COMMAND_MEMBER, .member = {.id = VOTER, .identity = 1}}));
    root_add_learner(LEARNER, only);
}

/* The voter makes the first calls. */
static void begin(const char *only)
{
    begin_with(only, &table_fixture_limits);
}

/* Unlike root_submit(), this leaves users and groups as they are. */
static int64_t give(struct command command)
{
    command.stamp_ms = root.now_ms;
    const struct command_result result = table_fixture_submit(root.fixture, root.node, command);
    return result.error ? result.error : (int64_t)(result.lock | result.token);
}

static int64_t make_lock(int64_t parent, struct span name)
{
    return give((struct command){COMMAND_MKDIR, .lock = (uint64_t)parent, .name = name,
                                 .mkdir.mode = 0755});
}

static int64_t set_lock(int64_t lock, struct attribute_change change)
{
    return give((struct command){COMMAND_SET_LOCK, .lock = (uint64_t)lock, .set = change});
}

#define SET(lock, attribute, ...)                                                                  \
    set_lock(lock, (struct attribute_change){.attributes = ATTRIBUTE_##attribute, __VA_ARGS__})

static int64_t set_file(int64_t inode, struct attribute_change change)
{
    return give(
        (struct command){COMMAND_FILE_SETATTR, .inode = (uint64_t)inode, .file.set = change});
}

#define SET_FILE(inode, attribute, ...)                                                            \
    set_file(inode, (struct attribute_change){.attributes = ATTRIBUTE_##attribute, __VA_ARGS__})

/* Each call is a change. */
static int64_t chmod_lock(int64_t lock)
{
    struct lock_view view = {.mode = 0};
    lock_table_get_lock(root.fixture->table, (uint64_t)lock, &view);
    return SET(lock, MODE, .mode = view.mode ^ 1);
}

static int64_t exempt(int64_t lock)
{
    return give(
        (struct command){COMMAND_SET_FENCE, .lock = (uint64_t)lock, .cluster.fence = FENCE_OFF});
}

/* Each request comes from another process, so that none waits for itself. */
static struct command flock_of(int64_t lock, const char *name, enum claim_mode mode, bool waits)
{
    struct command command =
        table_fixture_acquire((uint64_t)lock, name, ++handles, CLAIM_FLOCK, mode, waits);
    command.process.pid = (uint32_t)handles;
    return command;
}

static int64_t share(int64_t lock, const char *name)
{
    return give(flock_of(lock, name, CLAIM_SHARED, false));
}

static int64_t wait_for(int64_t lock, const char *name)
{
    return give(flock_of(lock, name, CLAIM_EXCLUSIVE, true));
}

static int64_t lock_file(const char *path, enum claim_kind kind)
{
    return root_lock(root_find(path), ++handles, kind, true);
}

static int64_t make_lockfile(const char *path)
{
    const int64_t inode = must(root_create(path));
    root.holder.number = root.holder.processes[0].pid;
    must(root_write(inode, "7\n"));
    root.holder.number = 0;
    return inode;
}

/* Names and paths */

static void test_names(void)
{
    begin("");
    be(LEARNER);
    const int64_t own = must(root_mkdir("own"));
    can(make_lock(own, span_of("...")), "make a lock with an odd name");
    cannot(make_lock(own, span_of("a/b")), "make a name with a slash");
    cannot(make_lock(own, (struct span){"a\0b", 3}), "make a name with a NUL");
    cannot(make_lock(own, span_of(".")), "make the name `.`");
    cannot(make_lock(own, span_of("..")), "make the name `..`");
    cannot(make_lock(own, span_of("token")), "hide a control file");
    cannot(make_lock(own, span_of(".fence")), "hide the file .fence");
    cannot(root_mkdir(".lockfs"), "hide the directory .lockfs");
    can(make_lock(own, span_of(".lockfs")), "make the name .lockfs below the root");
    cannot(share(own, "token"), "claim a reserved name");
    can(share(own, "tokens"), "claim another name");
    cannot(root_open("files/token"), "create a file with a reserved name in a lock");
    must(root_mkdir("files/d"));
    can(root_open("files/d/token"), "use a reserved name in an ordinary directory");
    cannot(root_link(root_find("files/d/token"), "files/token"), "link to a reserved name");
    cannot(root_rename("files/d/token", "files/token"), "rename to a reserved name");
    can(root_symlink("ab", "files/link"), "make a symbolic link");
    struct command link = root_naming(COMMAND_FILE_CREATE, "files/broken");
    link.file = (struct file_command){.type = FILE_SYMLINK, .exclusive = true, .data = {"a\0b", 3}};
    cannot(give(link), "make a symbolic link with a NUL");
}

static void test_missing_things(void)
{
    enum { GONE = 9999 };
    char name[INODE_LOCK_NAME_BYTES];
    begin("/in");
    be(LEARNER);
    fails(make_lock(GONE, span_of("x")), ESTALE, "for a mkdir in a removed lock");
    fails(root_rmdir("in"), ENOENT, "for the rmdir of a missing lock");
    fails(share(GONE, "x"), ESTALE, "for a claim in a removed lock");
    fails(chmod_lock(GONE), ESTALE, "for the chmod of a removed lock");
    fails(give((struct command){COMMAND_FORCE, .lock = GONE, .name = span_of("x")}), ENODATA,
          "for a break in a removed lock");
    fails(give((struct command){COMMAND_SET_CLAIM, .lock = GONE, .token = GONE}), EPERM,
          "for the chmod of a claim that has ended");
    tap_ok(!root.fixture->was_distrusted, "a claim that has ended belongs to no other node");
    struct command claim = flock_of(LOCK_TABLE_ROOT, "", CLAIM_SHARED, false);
    claim.name = inode_lock_name(GONE, name);
    fails(give(claim), ESTALE, "for a lock on a removed file");
    fails(give((struct command){COMMAND_FILE_CREATE, .inode = GONE, .name = span_of("x")}), ENOENT,
          "for a name in a removed directory");
    fails(root_unlink("out"), ENOENT, "for the unlink of a missing name");
    fails(root_rename("out", "in"), ENOENT, "for the rename of a missing name");
    fails(root_write(GONE, "x"), ESTALE, "for a write to a removed file");
    fails(SET_FILE(GONE, MODE, .mode = 1), ESTALE, "for the chmod of a removed file");
    fails(give((struct command){COMMAND_FILE_BREAK, .inode = GONE}), ENODATA,
          "for the break of a removed file");
    can(give((struct command){COMMAND_FILE_UNDO, .undo.seq = GONE}), "undo what is gone");
    fails(give((struct command){COMMAND_BEGIN_RUN, .token = GONE}), ESTALE,
          "for a run under a claim that has ended");
}

static int64_t report_kill(struct span path, struct span name, struct span processes)
{
    return give(
        (struct command){COMMAND_FENCED, .name = name,
                         .fenced = {.is_killed = true, .path = path, .processes = processes}});
}

static void test_reports_of_kills(void)
{
    const struct span none = {"", 0};
    const struct span sh = span_of("sh[7]");
    begin("/ci");
    be(LEARNER);
    can(report_kill(span_of("/ci"), none, sh), "report a kill at its path");
    can(report_kill(span_of("/ci/a"), span_of("x"), sh), "report a kill below its path");
    cannot(report_kill(span_of("/co/a"), none, sh), "report a kill beside its path");
    cannot(report_kill(span_of("/city"), none, sh), "report a kill at a longer name");
    cannot(report_kill((struct span){"/ci/a", 2}, none, sh), "report a kill at a shorter name");
    cannot(report_kill((struct span){"/ci/\0", 5}, none, sh), "report a path with a NUL");
    cannot(report_kill(span_of("/ci"), span_of("a/b"), sh), "report a name with a slash");
    cannot(report_kill(span_of("/ci"), none, (struct span){"s\0", 2}),
           "report processes with a NUL");
    begin("");
    be(LEARNER);
    can(report_kill(span_of("/x"), none, sh), "report a kill anywhere without `only`");
    cannot(report_kill(span_of("x"), none, sh), "report a relative path");
}

static void test_only_for_locks(void)
{
    begin("/pool/x");
    const int64_t pool = must(root_mkdir("pool"));
    be(LEARNER);
    cannot(share(pool, "x"), "take a whole lock by the name that its path covers");
    cannot(SET(pool, MTIME, .mtime_ns = 1), "touch the lock above its path");
    cannot(make_lock(pool, span_of("y")), "make a lock beside its path");
    be(VOTER);
    must(SET(pool, LIMIT, .limit = 0));
    be(LEARNER);
    cannot(share(pool, "y"), "claim another name in an unlimited lock");
    can(share(pool, "x"), "claim its name in an unlimited lock");
}

static void test_only_for_files(void)
{
    char name[INODE_LOCK_NAME_BYTES];
    begin("/files/in");
    must(root_mkdir("files/in"));
    const int64_t inside = must(root_open("files/in/a"));
    const int64_t outside = must(root_create("files/a"));
    const struct command undo = {
        COMMAND_FILE_UNDO,
        .undo = {root.fixture->incarnations[VOTER], table_fixture_seq(root.fixture, VOTER)}};
    be(LEARNER);
    cannot(give(undo), "undo the making of a name outside its path");
    can(root_open("files/in/a"), "open a file inside its path");
    cannot(root_open("files/a"), "open a file outside its path by O_CREAT");
    cannot(root_open("files/b"), "create a file outside its path");
    cannot(root_unlink("files/a"), "unlink a file outside its path");
    cannot(root_rename("files/a", "files/in/b"), "move a file into its path");
    cannot(root_rename("files/in/a", "files/b"), "move a file out of its path");
    cannot(root_link(outside, "files/in/b"), "link a file into its path");
    cannot(root_link(inside, "files/b"), "link a file out of its path");
    fails(root_link(inside, "files/a"), EEXIST, "for a link to a name that exists");
    cannot(root_write(outside, "x"), "write outside its path");
    cannot(root_truncate(outside, 1), "truncate a file outside its path");
    cannot(root_break("files/a"), "break a file outside its path");

    struct command claim = flock_of(root_find("files"), "", CLAIM_SHARED, false);
    claim.name = inode_lock_name((uint64_t)outside, name);
    claim.claim.recreated = (uint64_t)inside;
    cannot(give(claim), "lock a file outside its path by claiming that one inside recreates it");
    claim.name = inode_lock_name((uint64_t)inside, name);
    claim.claim.recreated = (uint64_t)outside;
    cannot(give(claim), "claim that a file outside its path recreates one inside");
    claim.claim.recreated = 0;
    can(give(claim), "lock a file inside its path");
    can(root_link(inside, "files/in/b"), "link a file within its path");

    be(VOTER);
    must(root_link(outside, "files/in/second"));
    be(LEARNER);
    can(root_write(outside, "x"), "write a file whose second name is inside its path");
}

static void test_only_without_names(void)
{
    begin("/files/in");
    must(root_mkdir("files/in"));
    const int64_t of_voter = must(root_open("files/in/a"));
    be(LEARNER);
    const int64_t own = must(root_open("files/in/b"));
    be(VOTER);
    must(root_unlink("files/in/a"));
    must(root_rename("files/in/b", "files/b"));
    be(LEARNER);
    cannot(root_write(own, "x"), "write its own file that was moved out of its path");
    cannot(root_write(of_voter, "x"), "write a voter's unlinked file above its path");
    be(VOTER);
    must(root_unlink("files/b"));
    be(LEARNER);
    can(root_write(own, "x"), "write its own unlinked file");

    begin("/job");
    const int64_t removed = must(root_open("job"));
    must(lock_file("job", CLAIM_FLOCK));
    must(root_unlink("job"));
    be(LEARNER);
    can(root_write(removed, "x"), "write a removed file whose former name is its path");
    be(VOTER);
    must(root_open("job"));
    be(LEARNER);
    can(root_write(removed, "x"), "write the predecessor of the file at its path");

    begin("/job");
    be(LEARNER);
    const int64_t moved = must(root_open("job"));
    be(VOTER);
    must(root_rename("job", "other"));
    must(lock_file("other", CLAIM_FLOCK));
    must(root_unlink("other"));
    be(LEARNER);
    cannot(root_write(moved, "x"), "write its own file whose former name is outside its path");
    be(VOTER);
    must(root_open("other"));
    be(LEARNER);
    cannot(root_write(moved, "x"), "write its own predecessor of a file outside its path");
}

/* Locks */

static void test_locks_of_voters(void)
{
    begin("");
    const int64_t idle = must(root_mkdir("idle"));
    must(SET(idle, TTL, .ttl_ms = 60000));
    must(SET(idle, DELAY, .delay_ms = 5));
    be(LEARNER);
    cannot(chmod_lock(idle), "chmod a voter's lock");
    cannot(SET(idle, UID, .uid = 1), "chown a voter's lock");
    cannot(SET(idle, GID, .gid = 1), "chgrp a voter's lock");
    cannot(SET(idle, LIMIT, .limit = 2), "change the limit of a voter's lock");
    cannot(SET(idle, TTL, .ttl_ms = 50000), "change the TTL of a voter's lock");
    cannot(SET(idle, DELAY, .delay_ms = 6), "change the delay of a voter's lock");
    cannot(SET(idle, RELEASE, .release = RELEASE_NEVER), "make a voter's lock a file directory");
    cannot(exempt(idle), "exempt a voter's lock from fencing");
    cannot(root_rmdir("idle"), "remove a voter's lock");
    can(SET(idle, MODE, .mode = 0666), "set the mode that a voter's lock has");
    can(SET(idle, LIMIT, .limit = 1), "set the limit that a voter's lock has");
    can(SET(idle, TTL, .ttl_ms = 60000), "set the TTL that a voter's lock has");
    can(SET(idle, DELAY, .delay_ms = 5), "set the delay that a voter's lock has");
    can(SET(root_find("files"), RELEASE, .release = RELEASE_NEVER),
        "set the release that a voter's lock has");
    can(SET(root_find("files"), MTIME, .limit = 2, .ttl_ms = 50000, .delay_ms = 6),
        "touch a voter's lock, whatever the unused members say");
    cannot(exempt(0), "set fencing for the cluster");
}

static void test_own_locks(void)
{
    begin("");
    be(LEARNER);
    const int64_t own = must(root_mkdir("own"));
    can(SET(own, TTL, .ttl_ms = 60000), "set the TTL of its lock");
    cannot(SET(own, TTL, .ttl_ms = LIMIT_TTL_MS + 1), "set too long a TTL");
    can(SET(own, DELAY, .delay_ms = LIMIT_DELAY_MS), "set the longest delay");
    cannot(SET(own, DELAY, .delay_ms = LIMIT_DELAY_MS + 1), "set too long a delay");
    must(share(own, "x"));
    must(wait_for(own, "x"));
    can(chmod_lock(own), "chmod its lock while only it holds and waits");
    can(SET(own, DELAY, .delay_ms = 1), "change its lock while only it holds and waits");
    can(exempt(own), "exempt its lock while only it holds and waits");
    be(VOTER);
    must(wait_for(own, "x"));
    be(LEARNER);
    cannot(chmod_lock(own), "chmod its lock while a voter waits");
    cannot(SET(own, DELAY, .delay_ms = 2), "change its lock while a voter waits");
    cannot(exempt(own), "exempt its lock while a voter waits");

    const int64_t shared = must(root_mkdir("shared"));
    must(share(shared, "x"));
    be(VOTER);
    must(share(shared, "x"));
    be(LEARNER);
    cannot(chmod_lock(shared), "chmod its lock while a voter holds it, too");
    must(root_mkdir("idle"));
    can(root_rmdir("idle"), "remove its lock");
}

static void test_locks_below(void)
{
    begin("");
    be(LEARNER);
    const int64_t top = must(root_mkdir("top"));
    const int64_t first = must(make_lock(top, span_of("first")));
    const int64_t second = must(make_lock(top, span_of("second")));
    const int64_t deep = must(make_lock(second, span_of("deep")));
    must(share(deep, "x"));
    can(chmod_lock(top), "chmod its lock above one that only it holds");
    be(VOTER);
    must(share(deep, "x"));
    be(LEARNER);
    cannot(chmod_lock(second), "chmod its lock above one that a voter holds");
    cannot(chmod_lock(top), "chmod its lock two levels above one that a voter holds");
    can(chmod_lock(first), "chmod its lock beside one that a voter holds");
    can(SET(second, DELAY, .delay_ms = 1), "set the delay above a lock that a voter holds");
}

static void test_lockfiles_in_own_lock(void)
{
    begin("");
    make_lockfile("files/elsewhere.lock");
    be(LEARNER);
    const int64_t own = must(root_mkdir("own"));
    must(SET(own, RELEASE, .release = RELEASE_NEVER));
    make_lockfile("own/own.lock");
    can(SET(own, TTL, .ttl_ms = 60000), "set the TTL of its directory with its own lockfile");
    be(VOTER);
    make_lockfile("own/other.lock");
    be(LEARNER);
    cannot(SET(own, TTL, .ttl_ms = 50000), "shorten the life of a voter's lockfile");
}

static int64_t begin_incarnation(uint64_t incarnation, uint64_t replaces)
{
    const struct command command = {COMMAND_INCARNATION, .node = LEARNER,
                                    .incarnation = incarnation, .start.replaces = replaces};
    root.fixture->incarnations[LEARNER] = incarnation;
    root.fixture->seqs[LEARNER] = 0;
    return table_fixture_apply(root.fixture, &command).error;
}

static int64_t cancel_mkdir(const char *name, uint64_t seq)
{
    return give((struct command){COMMAND_CANCEL, .lock = LOCK_TABLE_ROOT, .name = span_of(name),
                                 .cancel.seq = seq});
}

static void test_cancel(void)
{
    begin("");
    must(root_mkdir("idle"));
    const uint64_t seq = table_fixture_seq(root.fixture, VOTER);
    be(LEARNER);
    can(cancel_mkdir("idle", seq), "cancel a command whose number a voter's mkdir has, too");
    must(begin_incarnation(root.fixture->incarnations[VOTER], root.fixture->incarnations[LEARNER]));
    cannot(cancel_mkdir("idle", seq), "cancel a voter's mkdir under the voter's incarnation");
    can(cancel_mkdir("idle", seq + 1), "cancel another command under the voter's incarnation");
    can(cancel_mkdir("missing", seq), "cancel a mkdir that has failed");
    must(root_mkdir("own"));
    can(cancel_mkdir("own", table_fixture_seq(root.fixture, LEARNER)), "cancel its own mkdir");
    tap_ok(root_find("idle") && !root_find("own"), "a learner's cancels remove only its own lock");
}

/* Claims */

static int64_t revoke_claim(int64_t lock, int64_t token)
{
    return give((struct command){COMMAND_FORCE, .lock = (uint64_t)lock, .name = span_of("x"),
                                 .token = (uint64_t)token});
}

static void test_force(void)
{
    begin("");
    const int64_t lock = must(root_mkdir("lock"));
    be(LEARNER);
    const int64_t own = must(share(lock, "x"));
    can(revoke_claim(lock, 0), "revoke all claims if they are its own");
    be(VOTER);
    const int64_t of_voter = must(share(lock, "x"));
    be(LEARNER);
    cannot(revoke_claim(lock, 0), "revoke all claims if a later one is a voter's");
    cannot(revoke_claim(lock, of_voter), "revoke a voter's claim");
    can(revoke_claim(lock, own), "revoke its own claim beside a voter's");
}

static struct command chmod_of_new_claim(const char *lock_name)
{
    struct command claim = flock_of(must(root_mkdir(lock_name)), "x", CLAIM_EXCLUSIVE, false);
    claim.claim.kind = CLAIM_CREATE;
    return (struct command){COMMAND_SET_CLAIM, .lock = claim.lock, .name = claim.name,
                            .token = (uint64_t)must(give(claim)), .set.attributes = ATTRIBUTE_MODE};
}

static void test_chmod_of_claims(void)
{
    begin("");
    const struct command of_voter = chmod_of_new_claim("first");
    be(LEARNER);
    cannot(give(of_voter), "chmod a voter's claim");
    can(give(chmod_of_new_claim("second")), "chmod its own claim");
}

static int64_t keep(int64_t lock)
{
    const int64_t token = must(wait_for(lock, "x"));
    return must(give((struct command){COMMAND_KEEP, .lock = (uint64_t)lock, .name = span_of("x"),
                                      .handle = handles, .token = (uint64_t)token,
                                      .manual.holder = span_of("me")}));
}

static void test_force_of_manual_claims(void)
{
    begin("");
    const int64_t first = must(root_mkdir("first"));
    const int64_t second = must(root_mkdir("second"));
    const int64_t of_voter = keep(first);
    be(LEARNER);
    cannot(revoke_claim(first, of_voter), "revoke a voter's manual claim");
    can(revoke_claim(second, keep(second)), "revoke a learner's manual claim");
}

static int64_t bypass(int64_t lock, bool bypasses_queue)
{
    struct command claim = flock_of(lock, "x", CLAIM_SHARED, false);
    claim.claim.bypasses_queue = bypasses_queue;
    return give(claim);
}

static void test_bypass(void)
{
    begin("");
    const int64_t with = must(root_mkdir("with"));
    const int64_t without = must(root_mkdir("without"));
    const int64_t other = must(root_mkdir("other"));
    be(LEARNER);
    must(share(with, "x"));
    must(share(other, "x"));
    be(ROOT_NODES);
    must(share(without, "x"));
    must(wait_for(with, "x"));
    must(wait_for(without, "x"));
    be(LEARNER);
    fails(bypass(without, true), EWOULDBLOCK, "at a queue if it holds only other locks");
    fails(bypass(with, false), EWOULDBLOCK, "at a queue that it does not ask to bypass");
    can(bypass(with, true), "bypass the queue of a lock that it holds");
    be(VOTER);
    tap_ok(bypass(without, true) > 0, "a voter is believed that it may bypass a queue");
}

static void ignore(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

/* This leaves out the fixture's check of write sets, which reads the whole table. */
static void share_quickly(int64_t lock, uint32_t count)
{
    char name[16];
    while (count--) {
        snprintf(name, sizeof name, "%d", (int)handles);
        struct command claim = flock_of(lock, name, CLAIM_SHARED, false);
        claim.node = LEARNER;
        claim.incarnation = root.fixture->incarnations[LEARNER];
        claim.acked = root.fixture->seqs[LEARNER]++;
        claim.seq = claim.acked + 1;
        must(lock_table_apply(root.fixture->table, &claim, ignore, NULL).error);
    }
}

/* Rule C28. test_work_per_command.c does the same with locks and names. */
static void test_too_many_claims(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.claims = 6 * LIMIT_WALK_STEPS;
    limits.names_bytes = 100 * (uint64_t)limits.claims;
    begin_with("", &limits);
    const int64_t queued = must(root_mkdir("queued"));
    be(LEARNER);
    must(share(queued, "x"));
    const int64_t own = must(root_mkdir("own"));
    must(SET(own, LIMIT, .limit = 0));
    be(VOTER);
    must(wait_for(queued, "x"));
    be(LEARNER);
    share_quickly(own, LIMIT_WALK_STEPS);
    can(SET(own, MODE, .mode = 0700), "chmod its lock with LIMIT_WALK_STEPS claims");
    share_quickly(own, 1);
    cannot(SET(own, MODE, .mode = 0755), "chmod its lock with more claims than can be examined");
    fails(bypass(queued, true), EWOULDBLOCK, "at a queue if its claim there is too far to find");
}

/* Ordinary files */

static void test_held_files(void)
{
    begin("");
    const int64_t top = must(root_mkdir("files/top"));
    must(root_open("files/top/first"));
    must(root_mkdir("files/top/d"));
    const int64_t file = must(root_open("files/top/d/f"));
    must(root_open("files/spare"));
    be(LEARNER);
    must(lock_file("files/top/d/f", CLAIM_FLOCK));
    can(SET_FILE(top, MODE, .mode = 0700), "chmod a directory above a file that it holds");
    be(VOTER);
    must(lock_file("files/top/d/f", CLAIM_FLOCK));
    be(LEARNER);
    can(root_rename("files/top/d/f", "files/top/d/g"),
        "move a file outside the root for which a voter only waits");
    root_close(handles - 1);
    cannot(root_rename("files/top/d/g", "files/top/d/f"), "move a file that a voter holds");
    cannot(root_rename("files/top", "files/new"), "move a directory above a voter's file");
    cannot(root_rename("files/spare", "files/top/d/g"), "replace a file that a voter holds");
    cannot(root_unlink("files/top/d/g"), "unlink a file that a voter holds");
    cannot(SET_FILE(top, MODE, .mode = 0755), "chmod a directory above a voter's file");
    cannot(SET_FILE(file, UID, .uid = 1), "chown a file that a voter holds");
    can(SET_FILE(file, MTIME, .mtime_ns = 1), "touch a file that a voter holds");
    can(root_write(file, "x"), "write a file that a voter holds");
    must(root_link(file, "files/second"));
    fails(root_break("files/second"), ENODATA, "for the break of a file that is no lockfile");
    struct command rename = root_naming(COMMAND_FILE_RENAME, "files/top/d/g");
    rename.file = (struct file_command){
        .exclusive = true, .old_directory = root_find("files"), .old_name = span_of("spare")};
    fails(give(rename), EEXIST, "for a rename that would not replace a voter's file");
}

static void test_awaited_files_in_root(enum claim_kind kind)
{
    begin("");
    must(root_link(must(root_open("job")), "second"));
    be(LEARNER);
    must(lock_file("job", kind));
    must(lock_file("job", kind));
    can(root_rename("job", "moved"), "move a file in the root for which only it waits");
    can(root_unlink("moved"), "unlink a name of a file in the root for which only it waits");
    must(root_link(root_find("second"), "job"));
    be(VOTER);
    must(lock_file("job", kind));
    be(LEARNER);
    cannot(root_rename("job", "moved"), "move a file in the root for which a voter waits");
    cannot(root_unlink("job"), "unlink one of two names of a file for which a voter waits");
    be(VOTER);
    must(root_unlink("second"));
    be(LEARNER);
    can(root_unlink("job"), "unlink the last name of a file in the root, which keeps its lock");
}

static void test_lockfiles(void)
{
    begin("");
    const int64_t pid = make_lockfile("files/job.lock");
    const struct command undo = {
        COMMAND_FILE_UNDO,
        .undo = {root.fixture->incarnations[VOTER], table_fixture_seq(root.fixture, VOTER) - 1}};
    const int64_t directory = must(root_mkdir("files/d.lock"));
    make_lockfile("files/d.lock/pid");
    be(LEARNER);
    cannot(give(undo), "undo the making of a voter's lockfile");
    cannot(root_break("files/job.lock"), "break a voter's lockfile");
    can(root_flock(pid, ++handles), "lock a voter's lockfile");
    tap_equal(root_unlink("files/job.lock"), -EBUSY,
              "the lock lets no learner remove the lockfile");
    cannot(root_link(pid, "files/second"), "give a voter's lockfile a second name");
    cannot(root_rename("files/job.lock", "files/moved"), "move a voter's lockfile");
    cannot(SET_FILE(directory, MODE, .mode = 0700), "chmod a voter's lock directory");
    cannot(root_open("files/d.lock/more"), "add a name to a voter's lock directory");
    can(root_open("files/d.lock/pid"), "open a file in a voter's lock directory");
    make_lockfile("files/own.lock");
    can(root_break("files/own.lock"), "break its own lockfile");
    must(root_create("files/undone"));
    can(give((struct command){COMMAND_FILE_UNDO,
                              .undo = {root.fixture->incarnations[LEARNER],
                                       table_fixture_seq(root.fixture, LEARNER)}}),
        "undo the making of its own name");
}

static int64_t break_lockfile(int64_t inode, bool is_dead)
{
    return give((struct command){COMMAND_FILE_BREAK, .lock = root_stat(inode).lock,
                                 .inode = (uint64_t)inode, .file.is_dead = is_dead});
}

/* An empty lockfile loses its protection with time, but its holder keeps its fence. */
static void test_fenced_lockfiles(void)
{
    begin("");
    const int64_t unfenced = must(root_create("files/unfenced.lock"));
    must(give((struct command){COMMAND_SET_FENCE, .cluster.fence = FENCE_ALL}));
    const int64_t fenced = must(root_create("files/fenced.lock"));
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    be(LEARNER);
    can(break_lockfile(unfenced, false), "break a voter's lockfile that is not protected");
    cannot(break_lockfile(fenced, false), "have a process on a voter killed");
    const int64_t own = make_lockfile("files/own.lock");
    can(break_lockfile(own, false), "have a process on its own machine killed");
    cannot(break_lockfile(own, true), "declare its own machine dead");
}

/* Makes `job.lock` a lockfile of the learner. Returns the handle that locks its predecessor. */
static uint64_t inherit_lock(bool has_second_name)
{
    begin("");
    must(root_open("job.lock"));
    must(lock_file("job.lock", CLAIM_FLOCK));
    must(root_unlink("job.lock"));
    be(LEARNER);
    const int64_t recreated = make_lockfile("job.lock");
    be(VOTER);
    if (has_second_name)
        must(root_link(recreated, "second"));
    return handles;
}

static void test_inherited_locks(void)
{
    inherit_lock(true);
    be(LEARNER);
    cannot(root_break("job.lock"), "break one of two names of a file with a voter's lock");
    inherit_lock(false);
    be(LEARNER);
    tap_ok(!is_distrusted(root_break("job.lock")),
           "a learner may break the only name of a file with an inherited lock");
    root_close(inherit_lock(true));
    be(LEARNER);
    tap_ok(!is_distrusted(root_break("job.lock")),
           "a learner may break a file whose inherited lock is free");
}

static void test_owners(void)
{
    begin("");
    be(LEARNER);
    struct command command = root_naming(COMMAND_MKDIR, "own");
    command.gid = UINT32_MAX;
    cannot(give(command), "make a lock whose group is -1");
    command.gid = 0;
    command.uid = UINT32_MAX;
    cannot(give(command), "make a lock whose owner is -1");
    command.uid = UINT32_MAX - 1;
    can(give(command), "make a lock whose owner is -2");
    cannot(SET(root_find("own"), GID, .gid = UINT32_MAX), "give its lock the group -1");
    const int64_t file = must(root_open("files/own"));
    cannot(SET_FILE(file, UID, .uid = UINT32_MAX), "give its file the owner -1");
    can(SET_FILE(file, UID, .uid = UINT32_MAX - 1), "give its file the owner -2");
}

/* Jobs and members */

/* A run of today that fails, so that another attempt may follow. */
static int64_t run(const char *path, const char *zone, uint32_t flags)
{
    const int64_t today_s = (int64_t)TODAY * DAY_S;
    const int64_t token = must(root_flock(must(root_open(path)), ++handles));
    const int64_t result = give(
        (struct command){COMMAND_BEGIN_RUN, .token = (uint64_t)token,
                         .begin = {today_s, today_s, today_s + DAY_S, 100, RUN_MAY_WRITE | flags,
                                   span_of("day"), .zone = span_of(zone)}});
    const bool was_distrusted = root.fixture->was_distrusted;
    root_close(handles);
    root.fixture->was_distrusted = was_distrusted;
    return result;
}

static void test_zones(void)
{
    begin("");
    must(run("common", "UTC", 0));
    be(LEARNER);
    cannot(run("common", "Asia/Tokyo", RUN_SETS_ZONE), "change the zone of a voter's job");
    tap_ok(!is_distrusted(run("common", "Asia/Tokyo", 0)),
           "a learner in another zone gets the answer that a voter would");
    can(run("common", "UTC", RUN_SETS_ZONE), "set the zone that a voter's job has");
    must(run("own", "UTC", 0));
    tap_ok(!is_distrusted(run("own", "Asia/Tokyo", RUN_SETS_ZONE)),
           "a learner may change the zone of its own job");
}

/* Each restart on another machine leaves a session behind, which still has its claim. */
static uint32_t count_restarts(uint64_t node)
{
    uint32_t count = 0;
    begin("");
    const int64_t lock = must(root_mkdir("lock"));
    be(node);
    while (share(lock, "x") > 0 && !table_fixture_start(root.fixture, node, (uint8_t)(10 + count)))
        count++;
    return count;
}

static void test_sessions(void)
{
    const uint32_t half = table_fixture_limits.sessions / 2;
    tap_ok(count_restarts(LEARNER) < half, "a learner's old sessions take less than half the room");
    tap_ok(count_restarts(VOTER) > half, "a voter's old sessions may take more");
}

static void test_after_leaving(void)
{
    begin("");
    be(LEARNER);
    cannot(give((struct command){COMMAND_LEAVE, .member.id = VOTER}), "remove a voter");
    const int64_t lock = must(root_mkdir("own"));
    must(share(lock, "x"));
    can(give((struct command){COMMAND_LEAVE, .member.id = LEARNER}), "leave");
    must(root_submit((struct command){COMMAND_LEFT, .member.id = LEARNER}));
    can(begin_incarnation(1, 0), "begin a session after it has left");
    cannot(root_mkdir("more"), "act as a voter after it has left");
    fails(give((struct command){COMMAND_REFUSED, .refused.error = -ENOSPC}), ENOSPC,
          "from a full leader after it has left");
}

/* What the checks do not know */

static void use_format(uint32_t format)
{
    must(root_submit((struct command){COMMAND_FORMAT, .cluster.format = format}));
}

/* Sends the command with each single bit in its member `flags`, and returns the bits that the rules
 * for learners let pass. */
static uint32_t accepted_flags(struct command *command, uint32_t *flags)
{
    uint32_t accepted = 0;
    for (*flags = 1; *flags; *flags <<= 1)
        accepted |= is_distrusted(give(*command)) ? 0 : *flags;
    return accepted;
}

static void check_flags(struct command *command, uint32_t *flags, uint32_t known, const char *type)
{
    use_format(FORMAT_KNOWN_FLAGS - 1);
    tap_equal(accepted_flags(command, flags), UINT32_MAX,
              "in the old format, a learner's %s may have any flag", type);
    use_format(FORMAT);
    tap_equal(accepted_flags(command, flags), known, "a learner's %s may have only known flags",
              type);
}

static void test_unknown_flags(void)
{
    const uint32_t permissions = ATTRIBUTE_MODE | ATTRIBUTE_UID | ATTRIBUTE_GID;
    const uint32_t times = ATTRIBUTE_MTIME | ATTRIBUTE_CHOSEN_MTIME;
    uint32_t settings = 0;
    for (const struct setting *setting = settings_of_lock; setting->name; setting++)
        settings |= setting->attribute;
    begin("");
    be(LEARNER);
    struct command command = {COMMAND_SET_LOCK, .lock = (uint64_t)must(root_mkdir("own")),
                              .name = span_of("x")};
    check_flags(&command, &command.set.attributes, permissions | times | settings, "SET_LOCK");
    command.type = COMMAND_SET_CLAIM;
    check_flags(&command, &command.set.attributes, permissions, "SET_CLAIM");
    command.type = COMMAND_TRUNCATE;
    check_flags(&command, &command.set.attributes, permissions, "TRUNCATE");
    command =
        (struct command){COMMAND_FILE_SETATTR, .inode = (uint64_t)must(root_open("files/own"))};
    check_flags(&command, &command.file.set.attributes, permissions | times | ATTRIBUTE_SIZE,
                "FILE_SETATTR");
    command = (struct command){.type = COMMAND_BEGIN_RUN};
    check_flags(&command, &command.begin.flags, ~UINT32_C(0x78), "BEGIN_RUN");
}

/* The types that a learner may send, each with the number of fields in its payload, not counting
 * the settings of a lock. Before you raise a number, make sure in fs/state/trust.c that a false
 * value in the new field cannot harm other nodes. */
static const struct {
    enum command_type type;
    int fields;
} reviewed[] = {
    {COMMAND_INCARNATION, 8},  {COMMAND_MKDIR, 1},        {COMMAND_RMDIR, 0},
    {COMMAND_ACQUIRE, 21},     {COMMAND_RELEASE, 0},      {COMMAND_UNLOCK, 7},
    {COMMAND_UNLINK, 1},       {COMMAND_CANCEL, 3},       {COMMAND_WRITE, 3},
    {COMMAND_TRUNCATE, 6},     {COMMAND_SET_LOCK, 6},     {COMMAND_SET_CLAIM, 5},
    {COMMAND_FORCE, 0},        {COMMAND_LOSE, 2},         {COMMAND_REFUSED, 1},
    {COMMAND_FILE_CREATE, 24}, {COMMAND_FILE_LINK, 20},   {COMMAND_FILE_UNLINK, 10},
    {COMMAND_FILE_RENAME, 21}, {COMMAND_FILE_WRITE, 24},  {COMMAND_FILE_SETATTR, 14},
    {COMMAND_FILE_UNDO, 2},    {COMMAND_FILE_BREAK, 3},   {COMMAND_LEAVE, 2},
    {COMMAND_DESCRIBE, 5},     {COMMAND_DIGEST, 2},       {COMMAND_BEGIN_RUN, 10},
    {COMMAND_END_RUN, 5},      {COMMAND_FORGET_JOB, 1},   {COMMAND_KEEP, 4},
    {COMMAND_GIVE_BACK, 3},    {COMMAND_HOLDER_ENDED, 2}, {COMMAND_SET_FENCE, 1},
    {COMMAND_TEST_LOCK, 7},    {COMMAND_FENCED, 10},
};

static int count_fields(enum command_type type)
{
    int count = 0;
    while (command_layout_of(type)->fields[count].kind != FIELD_END)
        count++;
    for (const struct setting *setting = settings_of_lock; setting->name; setting++)
        count -= setting->type == type && setting->attribute;
    return count;
}

static void test_unknown_commands(void)
{
    bool is_reviewed[COMMAND_TYPE_MAX + 1] = {false};
    for (size_t i = 0; i < sizeof reviewed / sizeof *reviewed; i++) {
        is_reviewed[reviewed[i].type] = true;
        tap_equal(count_fields(reviewed[i].type), reviewed[i].fields,
                  "all fields of command %d were reviewed for learners", reviewed[i].type);
    }
    begin("");
    be(LEARNER);
    for (enum command_type type = 1; type <= COMMAND_TYPE_MAX; type++)
        if (!is_reviewed[type] && !command_is_leaders(type))
            tap_ok(is_distrusted(give((struct command){type, .member.identity = 1})),
                   "a learner cannot send command %d", type);
}

static void test_every_setting(void)
{
    for (const struct setting *setting = settings_of_lock; setting->name; setting++) {
        char buffer[32];
        struct text text = {.data = buffer, .size = sizeof buffer};
        begin("");
        use_format(FORMAT);
        struct command command = {.lock = (uint64_t)must(root_mkdir("voters"))};
        uint32_t largest = setting->kind == VALUE_WORD ? SETTING_WORDS : setting->max;
        while (!setting_is_valid(setting, largest))
            largest--;
        setting_show(setting, largest, &text);
        tap_ok(setting_parse(setting, (struct span){buffer, text.len}, 0, &command),
               "%s accepts the text that it shows", setting->name);
        be(LEARNER);
        tap_ok(is_distrusted(give(command)), "a learner cannot change %s of a voter's lock",
               setting->name);
        command.lock = (uint64_t)must(root_mkdir("own"));
        tap_equal(give(command), 0, "a learner can change %s of its own lock", setting->name);
    }
}

int main(void)
{
    test_names();
    test_missing_things();
    test_reports_of_kills();
    test_only_for_locks();
    test_only_for_files();
    test_only_without_names();
    test_locks_of_voters();
    test_own_locks();
    test_locks_below();
    test_lockfiles_in_own_lock();
    test_cancel();
    test_force();
    test_chmod_of_claims();
    test_force_of_manual_claims();
    test_bypass();
    test_held_files();
    test_awaited_files_in_root(CLAIM_FLOCK);
    test_awaited_files_in_root(CLAIM_FCNTL);
    test_lockfiles();
    test_fenced_lockfiles();
    test_inherited_locks();
    test_owners();
    test_zones();
    test_unknown_flags();
    test_unknown_commands();
    test_every_setting();
    test_sessions();
    test_after_leaving();
    test_too_many_claims();
    root_end();
    return tap_done();
}
