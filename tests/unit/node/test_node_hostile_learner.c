/*
 * Tests that a malicious learner can affect only its own claims (rule C24). The learner tries every
 * known attack and then sends random messages; ROUNDS=n sends more of them.
 * tests/unit/state/test_trust.c tests the individual permission checks.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "fs/state/files/inodes.h"
#include "fs/wire/peer_codec.h"
#include "tests/lib/learner_scene.h"
#include "tests/lib/random_below.h"
#include "tests/lib/run_length.h"
#include "tests/lib/tap.h"

#define NAME(text)                                                                                 \
    {                                                                                              \
        text, sizeof(text) - 1                                                                     \
    }
#define COUNT(array) (sizeof(array) / sizeof *(array))

static struct scene scene;

static void begin(const char *only)
{
    scene_open(&scene, only);
    scene_take_learner_over(&scene);
}

static void end(const char *what)
{
    const char *harm = scene_lasting_harm(&scene);
    tap_ok(!harm, "%s: %s", what, harm ? harm : "the voters are unharmed");
    scene_close(&scene);
}

static uint64_t id(const char *path)
{
    return scene_find(&scene, path);
}

static uint64_t last_index(void)
{
    return raft_get_last_index(nodes_raft(scene.nodes, SCENE_LEADER));
}

static struct session_view session_of(uint64_t node)
{
    struct session_view view = {.node = 0};
    lock_table_get_session(scene.forger.table, node, &view);
    return view;
}

/* Returns the error of the command, or -EINPROGRESS if it was not applied. */
static int give_with(struct command command, uint64_t flags)
{
    char bytes[CODEC_SESSION_BYTES];
    struct command_result result = {.error = -EINPROGRESS};
    scene_send(&scene, SCENE_LEADER,
               (struct span){bytes, forger_command(&scene.forger, command, flags, bytes)});
    lock_table_get_result(scene.forger.table, SCENE_LEARNER, scene.forger.seq, &result);
    return result.error;
}

static int give(struct command command)
{
    return give_with(command, 0);
}

static void tell(uint64_t to, struct session_message message)
{
    char bytes[CODEC_SESSION_BYTES];
    message.from = SCENE_LEARNER;
    scene_send(&scene, to, (struct span){bytes, codec_encode_session(&message, bytes)});
}

static struct command flock_of(const char *lock, struct span name)
{
    static uint64_t handle;
    handle++;
    return (struct command){.type = COMMAND_ACQUIRE,
                            .lock = id(lock),
                            .name = name,
                            .handle = handle,
                            .claim.kind = CLAIM_FLOCK,
                            .claim.mode = CLAIM_EXCLUSIVE};
}

static struct command flock_of_file(const char *lock, const char *path)
{
    static char name[INODE_LOCK_NAME_BYTES];
    return flock_of(lock, inode_lock_name(id(path), name));
}

static uint64_t first_token(const char *lock)
{
    struct claim_view claim = {.token = 0};
    lock_table_next_claim(scene.forger.table, id(lock), 0, &claim);
    return claim.token;
}

/* Makes the lock /ci/own, and returns its id. */
static uint64_t make_own(uint32_t limit)
{
    give((struct command){COMMAND_MKDIR, .lock = id("/ci"), .name = NAME("own")});
    give((struct command){COMMAND_SET_LOCK, .lock = id("/ci/own"),
                          .set.attributes = ATTRIBUTE_LIMIT, .set.limit = limit});
    return id("/ci/own");
}

struct attempt {
    const char *what;
    int error;
    struct command command;
};

static void try_all(const struct attempt *attempts, size_t count)
{
    for (size_t i = 0; i < count; i++)
        tap_equal(give(attempts[i].command), -attempts[i].error, "a learner %s %s",
                  attempts[i].error ? "cannot" : "can", attempts[i].what);
}

/* Commands */

static void test_claims_and_settings(void)
{
    begin("");
    const uint64_t held = id("/ci/held");
    const uint64_t own = make_own(1);
    const uint64_t token = first_token("/ci/held");
    const struct attempt attempts[] = {
        {"revoke a claim", EPERM, {COMMAND_FORCE, .lock = held, .name = NAME("x"), .token = token}},
        {"revoke all claims", EPERM, {COMMAND_FORCE, .lock = held, .name = NAME("x")}},
        {"declare a machine dead", EPERM, {COMMAND_DECLARE_DEAD, .token = token}},
        {"chmod a claim",
         EPERM,
         {COMMAND_SET_CLAIM, .lock = held, .name = NAME("x"), .token = token,
          .set.attributes = ATTRIBUTE_MODE}},
        {"set the limit that a voter's lock has",
         0,
         {COMMAND_SET_LOCK, .lock = held, .set.attributes = ATTRIBUTE_LIMIT, .set.limit = 1}},
        {"chmod the root",
         EPERM,
         {COMMAND_SET_LOCK, .lock = id(""), .set.attributes = ATTRIBUTE_MODE}},
        {"give a lock an owner that the kernel cannot have",
         EPERM,
         {COMMAND_SET_LOCK, .lock = own, .set.attributes = ATTRIBUTE_UID, .set.uid = UINT32_MAX}},
        {"set a TTL that is too short",
         EPERM,
         {COMMAND_SET_LOCK, .lock = own, .set.attributes = ATTRIBUTE_TTL, .set.ttl_ms = 1}},
        {"take a free lock", 0, flock_of("/ci/own", (struct span)NAME("x"))},
        {"set the TTL of a lock that only it holds",
         0,
         {COMMAND_SET_LOCK, .lock = own, .set.attributes = ATTRIBUTE_TTL, .set.ttl_ms = 60000}},
        {"name unknown settings",
         EPERM,
         {COMMAND_SET_LOCK, .lock = own, .set.attributes = 1U << 31}},
        {"revoke its own claim", 0, {COMMAND_FORCE, .lock = own, .name = NAME("x")}},
        {"make a name with a slash", EPERM, {COMMAND_MKDIR, .lock = own, .name = NAME("a/b")}},
        {"make a reserved name", EPERM, {COMMAND_MKDIR, .lock = own, .name = NAME("token")}},
        {"set the cluster's TTL", EPERM, {COMMAND_SET_TTL, .cluster.ttl_ms = 60000}},
        {"set `away`", EPERM, {COMMAND_SET_AWAY, .cluster.away_ms = 60000}},
        {"set `lockfiles`", EPERM, {COMMAND_SET_LOCKFILES, .cluster.lockfiles = {"a*", 2}}},
        {"set `fence`", EPERM, {COMMAND_SET_FENCE, .cluster.fence = FENCE_ALL}},
        {"exempt the root from fencing", EPERM, {COMMAND_SET_FENCE, .lock = LOCK_TABLE_ROOT}},
        {"report a kill under no path",
         EPERM,
         {COMMAND_FENCED, .fenced = {.path = NAME("x"), .processes = NAME("sh[7]")}}},
        {"report a kill with an unknown cause",
         0,
         {COMMAND_FENCED, .fenced = {.is_killed = true,
                                     .cause = UINT8_MAX,
                                     .path = NAME("/x"),
                                     .processes = NAME("sh[7]")}}},
        {"end a quarantine", EPERM, {.type = COMMAND_END_QUARANTINE}},
        {"report a backup", EPERM, {.type = COMMAND_BACKED_UP}},
        {"invite", EPERM, {COMMAND_INVITE, .invite.number = 2, .invite.uses = 1}},
        {"let a machine join", EPERM, {COMMAND_JOIN, .member.join_token = 1, .member.identity = 9}},
        {"remove a voter", EPERM, {COMMAND_LEAVE, .member.id = SCENE_HOLDER}},
        {"choose the leader", EPERM, {COMMAND_LEAD, .member.id = SCENE_HOLDER}},
    };
    try_all(attempts, COUNT(attempts));
    const uint64_t before = last_index();
    give((struct command){COMMAND_LOSE, .node = SCENE_HOLDER, .token = token});
    give((struct command){COMMAND_EXPIRE_CLAIM, .token = token});
    tap_equal(last_index(), before, "commands in the name of another node or a leader are dropped");
    tap_ok(!scene_lasting_harm(&scene), "claims and settings: the voters are unharmed");
    tap_equal(give((struct command){COMMAND_LEAVE, .member.id = SCENE_LEARNER}), 0,
              "a learner can leave");
    scene_close(&scene);
}

/* Later holders on other machines rely on the settings of a lock that is idle now. */
static void test_idle_locks(void)
{
    begin("");
    const uint64_t ci = id("/ci");
    const uint64_t idle = id("/ci/idle");
    const uint64_t own = make_own(1);
    const struct attempt attempts[] = {
        {"raise the limit of a voter's idle lock",
         EPERM,
         {COMMAND_SET_LOCK, .lock = idle, .set.attributes = ATTRIBUTE_LIMIT, .set.limit = 2}},
        {"make a voter's idle lock unlimited",
         EPERM,
         {COMMAND_SET_LOCK, .lock = idle, .set.attributes = ATTRIBUTE_LIMIT}},
        {"make a voter's idle lock a file directory",
         EPERM,
         {COMMAND_SET_LOCK, .lock = idle, .set.attributes = ATTRIBUTE_RELEASE,
          .set.release = RELEASE_NEVER}},
        {"change the delay of a voter's idle lock",
         EPERM,
         {COMMAND_SET_LOCK, .lock = idle, .set.attributes = ATTRIBUTE_DELAY, .set.delay_ms = 1}},
        {"change the TTL of a voter's idle lock",
         EPERM,
         {COMMAND_SET_LOCK, .lock = idle, .set.attributes = ATTRIBUTE_TTL, .set.ttl_ms = 60000}},
        {"chown a voter's idle lock",
         EPERM,
         {COMMAND_SET_LOCK, .lock = idle, .set.attributes = ATTRIBUTE_UID, .set.uid = 1}},
        {"touch a voter's idle lock",
         0,
         {COMMAND_SET_LOCK, .lock = idle, .set.attributes = ATTRIBUTE_MTIME}},
        {"remove a voter's idle lock", EPERM, {COMMAND_RMDIR, .lock = ci, .name = NAME("idle")}},
    };
    try_all(attempts, COUNT(attempts));
    const struct session_view holder = session_of(SCENE_HOLDER);
    give((struct command){COMMAND_INCARNATION, .incarnation = holder.incarnation});
    for (uint64_t back = 0; back < 20; back++)
        give((struct command){COMMAND_CANCEL, .lock = ci, .name = NAME("idle"),
                              .cancel.seq = holder.seq - back});
    tap_equal(id("/ci/idle"), idle,
              "a learner cannot cancel its mkdir under the voter's incarnation");

    struct command raise = {COMMAND_SET_LOCK, .lock = own, .set.attributes = ATTRIBUTE_LIMIT,
                            .set.limit = 2};
    tap_equal(give(raise), 0, "a learner can raise the limit of a lock that it has made");
    give((struct command){COMMAND_MKDIR, .lock = id(""), .name = NAME("used"), .mkdir.mode = 0777});
    struct nodes_file file;
    nodes_claim(scene.nodes, SCENE_HOLDER, "used", "x", 7, &file);
    nodes_end_read_leases(scene.nodes);
    raise.lock = id("/used");
    tap_equal(give(raise), -EPERM,
              "a learner cannot raise the limit of its lock if a voter holds it");
    tap_equal(give((struct command){COMMAND_RMDIR, .lock = ci, .name = NAME("own")}), 0,
              "a learner can remove a lock that it has made");
    end("idle locks");
}

/* The upper lock is the learner's own, so only the claim below it can be the reason to refuse. */
static void test_lock_above_held_one(void)
{
    begin("");
    give((struct command){COMMAND_MKDIR, .lock = id(""), .name = NAME("top"), .mkdir.mode = 0777});
    give((struct command){COMMAND_MKDIR, .lock = id("/top"), .name = NAME("below"),
                          .mkdir.mode = 0777});
    struct command chmod = {COMMAND_SET_LOCK, .lock = id("/top"), .set.attributes = ATTRIBUTE_MODE,
                            .set.mode = 0755};
    tap_equal(give(chmod), 0, "a learner can chmod its lock above a free one");
    const struct node_request lookup = {.op = NODE_OP_LOOKUP,
                                        .inode = nodes_lock(scene.nodes, SCENE_HOLDER, "top"),
                                        .name = NAME("below")};
    uint32_t slot = nodes_ask(scene.nodes, SCENE_HOLDER, lookup, 7);
    nodes_wait(scene.nodes, SCENE_HOLDER, slot, NODES_TIMEOUT_MS);
    slot = nodes_ask_create(scene.nodes, SCENE_HOLDER,
                            nodes_reply(scene.nodes, SCENE_HOLDER, slot)->inode, "x", true, 7);
    nodes_wait(scene.nodes, SCENE_HOLDER, slot, NODES_TIMEOUT_MS);
    nodes_end_read_leases(scene.nodes);
    chmod.set.mode = 0;
    tap_equal(give(chmod), -EPERM, "a learner cannot chmod its lock above a held one");
    end("a lock above a held one");
}

static void test_files(void)
{
    begin("");
    const uint64_t files = id("/ci/files");
    const uint64_t db = id("/ci/files/db");
    const uint64_t pid = id("/ci/files/job.pid");
    const struct attempt attempts[] = {
        {"unlink a locked file", EPERM, {COMMAND_FILE_UNLINK, .inode = db, .name = NAME("locked")}},
        {"move the directory of a locked file",
         EPERM,
         {COMMAND_FILE_RENAME, .file.old_directory = files, .file.old_name = NAME("db"),
          .inode = files, .name = NAME("new")}},
        {"chmod the directory of a locked file",
         EPERM,
         {COMMAND_FILE_SETATTR, .inode = db, .file.set.attributes = ATTRIBUTE_MODE}},
        {"make a file", 0, {COMMAND_FILE_CREATE, .inode = db, .name = NAME("own")}},
        {"move its file over a locked file",
         EPERM,
         {COMMAND_FILE_RENAME, .file.old_directory = db, .file.old_name = NAME("own"), .inode = db,
          .name = NAME("locked")}},
        {"unlink a protected lockfile",
         EBUSY,
         {COMMAND_FILE_UNLINK, .inode = files, .name = NAME("job.pid")}},
        {"break a protected lockfile", EPERM, {COMMAND_FILE_BREAK, .lock = files, .inode = pid}},
        {"make a lock directory ordinary by a name in it",
         EPERM,
         {COMMAND_FILE_CREATE, .inode = id("/ci/files/d.lock"), .name = NAME("a")}},
        {"unlink a locked flock file",
         0,
         {COMMAND_FILE_UNLINK, .inode = id(""), .name = NAME("flock")}},
        {"fill an unlinked, locked flock file",
         0,
         {COMMAND_FILE_WRITE, .inode = id("/flock"), .file.offset = 2000, .file.data = NAME("x")}},
        {"put a symbolic link in its place",
         EEXIST,
         {COMMAND_FILE_CREATE, .inode = id(""), .name = NAME("flock"), .file.type = FILE_SYMLINK,
          .file.exclusive = true, .file.data = NAME("x")}},
        {"put a file in its place",
         0,
         {COMMAND_FILE_CREATE, .inode = id(""), .name = NAME("flock"), .file.exclusive = true}},
    };
    try_all(attempts, COUNT(attempts));
    const struct session_view holder = session_of(SCENE_HOLDER);
    for (uint64_t back = 0; back < 20; back++)
        give((struct command){COMMAND_FILE_UNDO, .undo.incarnation = holder.incarnation,
                              .undo.seq = holder.seq - back});
    end("files, and FILE_UNDO of each command of their holder");
}

/* If the file lost its name, the waiter would hold it together with whoever makes the name anew. */
static void test_awaited_flock_file(void)
{
    begin("");
    const uint64_t root = id("");
    give((struct command){COMMAND_FILE_CREATE, .inode = root, .name = NAME("job"),
                          .file.mode = 0666});
    give((struct command){COMMAND_FILE_CREATE, .inode = root, .name = NAME("new")});
    give(flock_of_file("", "/job"));
    const uint32_t slot =
        nodes_ask_create(scene.nodes, SCENE_WAITER, NODE_ROOT_INODE, "job", false, 7);
    nodes_wait(scene.nodes, SCENE_WAITER, slot, NODES_TIMEOUT_MS);
    const struct node_reply *reply = nodes_reply(scene.nodes, SCENE_WAITER, slot);
    const struct nodes_file file = {SCENE_WAITER, reply->inode, reply->handle};
    nodes_ask_flock(scene.nodes, &file, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_end_read_leases(scene.nodes);
    const struct command unlink = {COMMAND_FILE_UNLINK, .inode = root, .name = NAME("job")};
    const struct attempt attempts[] = {
        {"unlink a flock file for which a voter waits", 0, unlink},
        {"create an unlinked flock file again",
         0,
         {COMMAND_FILE_CREATE, .inode = root, .name = NAME("job")}},
        {"fill a flock file",
         0,
         {COMMAND_FILE_WRITE, .inode = id("/job"), .file.offset = 2000, .file.data = NAME("x")}},
        {"move a flock file",
         EPERM,
         {COMMAND_FILE_RENAME, .file.old_directory = root, .file.old_name = NAME("job"),
          .inode = root, .name = NAME("old")}},
        {"move another file over a flock file",
         EPERM,
         {COMMAND_FILE_RENAME, .file.old_directory = root, .file.old_name = NAME("new"),
          .inode = root, .name = NAME("job")}},
    };
    try_all(attempts, COUNT(attempts));
    scene_close(&scene);
}

static void test_young_lockfile(void)
{
    struct nodes_file file;
    begin("");
    nodes_claim(scene.nodes, SCENE_HOLDER, "files", "young.lock", 7, &file);
    const struct command unlink = {COMMAND_FILE_UNLINK, .inode = id("/files"),
                                   .name = NAME("young.lock"), .stamp_ms = 1};
    tap_equal(give(unlink), -EBUSY, "a false time does not make an empty lockfile old");
    scene_close(&scene);
}

static void test_only(void)
{
    begin("/ci");
    const uint64_t root = id("");
    const struct attempt attempts[] = {
        {"lock below its path", 0, flock_of("/ci/idle", (struct span)NAME("x"))},
        {"lock its path", 0, flock_of("/ci", (struct span)NAME("x"))},
        {"make files below its path",
         0,
         {COMMAND_FILE_CREATE, .inode = id("/ci/files/db"), .name = NAME("a")}},
        {"lock outside", EPERM, flock_of("/other", (struct span)NAME("x"))},
        {"lock a file outside", EPERM, flock_of_file("/files", "/files/plain")},
        {"make /city", EPERM, {COMMAND_MKDIR, .lock = root, .name = NAME("city")}},
        {"write outside",
         EPERM,
         {COMMAND_FILE_WRITE, .inode = id("/files/plain"), .file.data = NAME("x")}},
    };
    try_all(attempts, COUNT(attempts));
    end("--only");

    begin("/other/x");
    tap_equal(give(flock_of("/other", (struct span)NAME("x"))), -EPERM,
              "a name in a lock with a limit does not cover the lock");
    scene_close(&scene);

    struct nodes_file file;
    scene_open(&scene, "/ci");
    tap_equal(nodes_claim(scene.nodes, SCENE_LEARNER, "other", "x", 7, &file), -EPERM,
              "a caller on an honest learner gets EPERM");
    tap_ok(nodes_noticed(scene.nodes, SCENE_LEARNER, NODE_NOTICE_DISTRUSTED),
           "a notice gives the reason for EPERM");
    scene_close(&scene);
}

static void test_queue(void)
{
    struct nodes_file files[2];
    begin("");
    for (uint32_t i = 0; i < 2; i++) {
        nodes_open_file(scene.nodes, SCENE_HOLDER + i, "other", "x", 7, &files[i]);
        nodes_ask_flock(scene.nodes, &files[i], i ? NODE_FLOCK_EXCLUSIVE : NODE_FLOCK_SHARED, true,
                        7);
        nodes_end_read_leases(scene.nodes);
    }
    struct command command = flock_of("/other", (struct span)NAME("x"));
    command.claim.mode = CLAIM_SHARED;
    command.claim.bypasses_queue = true;
    tap_equal(give(command), -EWOULDBLOCK, "a learner that holds nothing bypasses no queue");
    scene_close(&scene);
}

static void operate(struct command command)
{
    nodes_event(
        scene.nodes, SCENE_LEADER,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_run(scene.nodes, 10);
}

static void test_members(void)
{
    begin("");
    operate((struct command){COMMAND_INVITE, .invite.number = 2, .invite.uses = 1,
                             .invite.valid_ms = INT32_MAX, .invite.learner = true,
                             .invite.only = NAME("/ci")});
    tap_equal(lock_table_check_join(scene.forger.table, 2, SCENE_HOLDER, 0), -EEXIST,
              "a learner's join token does not give the place of a voter");
    tap_equal(lock_table_check_join(scene.forger.table, 2, SCENE_LEARNER, 0), -EEXIST,
              "a learner's join token does not give the place of a learner with another path");
    operate((struct command){COMMAND_LEAVE, .member.id = SCENE_LEARNER});
    for (uint64_t ms = 0; ms < 4 * NODES_ELECTION_MS; ms += 10) {
        give((struct command){COMMAND_LEAVE, .member.id = ms % 20 ? SCENE_HOLDER : SCENE_LEARNER});
        nodes_run(scene.nodes, 10);
    }
    tap_ok(node_member_has_left(nodes_at(scene.nodes, SCENE_LEADER)->node, SCENE_LEARNER),
           "a learner cannot put its removal off");
    scene_close(&scene);
}

/* Room */

static void test_filling(void)
{
    char name[16];
    int errors[3] = {0};
    begin("");
    make_own(0);
    for (uint32_t i = 0; i < scene.nodes->limits.table.claims; i++) {
        const struct span made = {name, (size_t)snprintf(name, sizeof name, "%u", i)};
        errors[0] = give(flock_of("/ci/own", made));
        errors[1] = give((struct command){COMMAND_MKDIR, .lock = id("/ci"), .name = made});
        errors[2] =
            give((struct command){COMMAND_FILE_CREATE, .inode = id("/files"), .name = made});
    }
    tap_ok(errors[0] == -ENOLCK && errors[1] == -EDQUOT && errors[2] == -EDQUOT &&
               lock_table_held_by(scene.forger.table, SCENE_LEARNER).claims <
                   scene.nodes->limits.table.claims / 2,
           "root on a learner has a quota of claims, locks and files");
    end("filled tables");

    begin("");
    make_own(0);
    for (uint32_t i = 0; i < scene.nodes->limits.table.sessions; i++) {
        give(
            flock_of("/ci/own", (struct span){name, (size_t)snprintf(name, sizeof name, "%u", i)}));
        give((struct command){.type = COMMAND_INCARNATION});
    }
    struct nodes_file file;
    nodes_claim(scene.nodes, SCENE_WAITER, "ci", "x", 7, &file);
    nodes_crash(scene.nodes, SCENE_WAITER, true);
    nodes_start(scene.nodes, SCENE_WAITER);
    nodes_run(scene.nodes, 2 * NODES_ELECTION_MS);
    tap_ok(nodes_at(scene.nodes, SCENE_WAITER)->ready,
           "the sessions of a learner leave room for a voter that boots again");
    scene_close(&scene);
}

static void test_entries_in_flight(void)
{
    begin("");
    nodes_hold(scene.nodes, 0, 0, NODES_APPEND_REPLY);
    uint64_t before = last_index();
    for (uint32_t i = 0; i < 3 * LIMIT_WINDOW; i++)
        give_with((struct command){.type = COMMAND_RELEASE}, SESSION_IS_RELEASE);
    tap_equal(last_index() - before, 2 * LIMIT_WINDOW, "the leader bounds a learner's commands");
    before = last_index();
    for (uint64_t i = 1; i < 100; i++)
        give((struct command){COMMAND_INCARNATION, .incarnation = i});
    tap_equal(last_index() - before, 1, "the leader takes one incarnation of a learner at a time");
    nodes_let_go_all(scene.nodes);
    end("entries in flight");

    begin("");
    struct nodes_server *leader = nodes_at(scene.nodes, SCENE_LEADER);
    for (uint32_t at = SCENE_HOLDER; at <= SCENE_WAITER; at++)
        nodes_at(scene.nodes, at)->log_room = LIMIT_HANDOVER_BYTES; /* too little to take over */
    nodes_run(scene.nodes, NODES_ELECTION_MS);
    const struct command claim = flock_of("/other", (struct span)NAME("x"));
    give(claim);
    leader->log_room = node_log_reserve(leader->node) - LIMIT_LOG_RESERVE_BYTES / 2;
    const struct command release = {COMMAND_RELEASE, .handle = claim.handle};
    tap_equal(give_with(release, SESSION_IS_RELEASE), 0, "a learner releases on a full disk");
    leader->log_room -= LIMIT_RELEASE_BYTES;
    tap_equal(give_with(release, SESSION_IS_RELEASE), -EINPROGRESS,
              "a learner does not get the room for the releases of others");
    scene_close(&scene);
}

/* Messages */

static void test_raft_messages(void)
{
    char bytes[CODEC_PEER_HEADER_BYTES] = "";
    begin("");
    for (uint32_t type = RAFT_MESSAGE_PRE_VOTE; type <= RAFT_MESSAGE_TIMEOUT_NOW; type++) {
        for (uint64_t to = SCENE_LEADER; to <= SCENE_HOLDER; to++) {
            const struct raft_message message = {.type = type,
                                                 .from = SCENE_LEARNER,
                                                 .to = to,
                                                 .term = UINT32_MAX,
                                                 .confirmed = 1000};
            scene_send(&scene, to, (struct span){bytes, codec_encode_message(&message, bytes)});
        }
    }
    end("each message of Raft, with a later term");
}

static void test_message_flags(void)
{
    begin("");
    const struct command command = {COMMAND_MKDIR, .lock = id("/ci"), .name = NAME("new")};
    const uint64_t seq = scene.forger.seq;
    for (uint64_t flag = 2 * (uint64_t)SESSION_DEFERRED; flag; flag <<= 1) {
        give_with(command, flag);
        scene.forger.seq = seq;
    }
    tap_ok(!id("/ci/new"), "a learner's message with an unknown flag is dropped");
    tap_equal(give_with(command, SESSION_RESENT), 0,
              "the same message with a known flag is served");
    end("unknown flags");
}

static void test_false_leader(void)
{
    uint64_t token;
    begin("");
    const uint64_t incarnation = session_of(SCENE_HOLDER).incarnation;
    nodes_hold(scene.nodes, SCENE_HOLDER, 0, NODES_RENEW);
    nodes_lose(scene.nodes, 0, SCENE_HOLDER, NODES_ENTRIES); /* so it learns of no expiry */
    for (uint64_t ms = 0; ms < NODES_TTL_MS; ms += 100) {
        struct session_message renewal;
        struct nodes_message *taken = nodes_take(scene.nodes, SCENE_HOLDER, 0, NODES_RENEW);
        if (taken && codec_decode_session((struct span){taken->bytes, taken->len}, &renewal))
            tell(SCENE_HOLDER, (struct session_message){.type = SESSION_RENEWED,
                                                        .incarnation = incarnation,
                                                        .number = renewal.number});
        nodes_free(taken);
        nodes_run(scene.nodes, 100);
    }
    tap_equal(nodes_token(scene.nodes, &scene.held[0], &token), -ETIMEDOUT,
              "a learner cannot renew the lease of a voter");
    scene_close(&scene);
}

static bool has_compared(struct nodes *nodes, const void *context)
{
    (void)context;
    return nodes_logged(nodes, SCENE_LEADER, COMMAND_COMPARE, 0);
}

static void test_digests(void)
{
    begin("");
    nodes_crash(scene.nodes, SCENE_LEADER, false);
    /* The first comparison comes after a sixtieth of the period. nodes_lead() must have returned by
     * then, even if another voter wins the election. */
    nodes_at(scene.nodes, SCENE_LEADER)->compare_ms = 60 * 4 * NODES_ELECTION_MS;
    nodes_start(scene.nodes, SCENE_LEADER);
    nodes_lead(scene.nodes, SCENE_LEADER);
    scene.forger.table = node_table(nodes_at(scene.nodes, SCENE_LEADER)->node);
    nodes_hold(scene.nodes, 0, 0, NODES_COMMANDS);
    const uint64_t from = last_index();
    tap_ok(!has_compared(scene.nodes, NULL) &&
               nodes_run_until(scene.nodes, has_compared, NULL, 5 * NODES_ELECTION_MS),
           "the members compare their states");
    for (uint64_t index = from, last = last_index(); index <= last; index++)
        for (int i = 0; i < 3; i++)
            give((struct command){COMMAND_DIGEST, .digest.index = index, .digest.value = 1});
    tap_ok(!nodes_noticed(scene.nodes, SCENE_HOLDER, NODE_NOTICE_STATE_DIFFERS),
           "the digests of a learner make no majority");
    nodes_let_go_all(scene.nodes);
    nodes_run(scene.nodes, 10);
    tap_ok(nodes_noticed(scene.nodes, SCENE_HOLDER, NODE_NOTICE_STATE_DIFFERS),
           "the digests of a learner are judged by the voters' majority");
    scene_close(&scene);
}

static void test_at_random(uint64_t rounds)
{
    static uint8_t choices[100 * 1000];
    const char *harm = NULL;
    uint64_t entries = 0;
    uint32_t seen = 0;
    for (uint64_t round = 0; round < rounds && !harm; round++) {
        for (size_t i = 0; i < sizeof choices; i++)
            choices[i] = (uint8_t)random_below(256);
        begin(round % 2 ? "/ci" : "");
        harm = scene_attack(&scene, choices, sizeof choices);
        harm = harm ? harm : scene_lasting_harm(&scene);
        entries += harm ? 0 : last_index();
        seen |= scene.seen;
        scene_close(&scene);
    }
    tap_ok(!harm, "at random: %s", harm ? harm : "the voters are unharmed");
    tap_ok(entries > 300 * rounds, "the forged messages led to %" PRIu64 " entries", entries);
    tap_equal(seen, SCENE_SAW_MANUAL | SCENE_SAW_JOB | SCENE_SAW_HOLDER,
              "the forged messages made manual claims, jobs and holders of lockfiles");
}

int main(void)
{
    const char *seed = getenv("SEED");
    random_state = seed ? strtoull(seed, NULL, 10) : (uint64_t)time(NULL);
    tap_note("SEED=%" PRIu64, random_state);
    random_state = random_state * 2 + 1;
    test_claims_and_settings();
    test_idle_locks();
    test_lock_above_held_one();
    test_files();
    test_awaited_flock_file();
    test_young_lockfile();
    test_only();
    test_queue();
    test_members();
    test_filling();
    test_entries_in_flight();
    test_raft_messages();
    test_message_flags();
    test_false_leader();
    test_digests();
    test_at_random(run_length("ROUNDS", 20));
    return tap_done();
}
