/*
 * Tests reads on a node that holds a read lease from the leader (rule C12): which reads need no
 * round trip, and that no read misses a change that has completed on another node (rule B6).
 */
#include <string.h>

#include "fs/base/reserved_names.h"
#include "interleavings.h"
#include "tests/lib/span_of.h"

enum { HOLDER = 7, READER = 8, RTT_MS = 40 };

static int lookup_at_once(struct nodes *nodes, uint32_t at, uint64_t lock, const char *name)
{
    return nodes_answer(nodes, at, nodes_ask_lookup(nodes, at, lock, name));
}

static void test_round_trips(uint32_t at)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes->latency_ms = RTT_MS / 2;
    const uint64_t begin_ms = nodes->true_ms;
    const uint64_t lock = nodes_lock(nodes, at, "l");
    tap_equal(nodes->true_ms - begin_ms, RTT_MS, "%u: the first read takes a round trip",
              (unsigned)at);
    bool at_once = true;
    for (int i = 0; i < 300; i++) {
        at_once = at_once && lookup_at_once(nodes, at, lock, "f") == -ENOENT;
        nodes_run(nodes, 10);
    }
    tap_ok(at_once, "%u: no read waits while reads keep the read lease alive", (unsigned)at);
    nodes_end_read_leases(nodes);
    tap_equal(lookup_at_once(nodes, at, lock, "f"), -EINPROGRESS, "%u: a read after a pause waits",
              (unsigned)at);
    nodes_close(nodes);
}

static void test_late_comers(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes->latency_ms = RTT_MS / 2;
    nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "f");
    nodes_run(nodes, 10);
    const uint32_t later = nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "g");
    tap_equal(nodes_wait(nodes, N, later, RTT_MS - 10), -ENOENT,
              "a read lease also serves reads that began after it was requested");
    nodes_close(nodes);
}

static void test_during_renewal(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_hold(nodes, 0, A, NODES_APPEND_REPLY);
    rows_renew(nodes, C, A);
    tap_equal(nodes_wait(nodes, B, nodes_ask_lookup(nodes, B, NODE_ROOT_INODE, "f"), 1), -ENOENT,
              "a read does not wait for the round of another node's renewal");
    nodes_close(nodes);
}

static void test_cut_off(uint32_t at)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, at, "l");
    nodes_cut(nodes, at);
    const uint64_t begin_ms = nodes->true_ms;
    const uint32_t claim = nodes_ask_create(nodes, A, nodes_lock(nodes, A, "l"), "f", true, HOLDER);
    tap_equal(nodes_wait(nodes, A, claim, NODES_TIMEOUT_MS), 0, "%u is cut off, and A claims",
              (unsigned)at);
    tap_equal(nodes->true_ms - begin_ms, 300, "the claim waits for the end of the read lease");
    tap_equal(lookup_at_once(nodes, at, lock, "f"), -EINPROGRESS,
              "a leaseholder whose read lease has ended must ask the leader");
    nodes_close(nodes);
}

static void test_paused(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_TIMER, .paused_ms = 3000});
    nodes_run(nodes, 10); /* its lease is renewed */
    tap_equal(lookup_at_once(nodes, N, lock, "f"), -EINPROGRESS,
              "a pause of its machine ends a read lease");
    nodes_close(nodes);
}

static void test_live_restart(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    rows_checkpoint(nodes, N);
    const uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_end_read_leases(nodes);
    nodes_hold(nodes, A, N, NODES_READ_INDEX);
    nodes_ask_lookup(nodes, N, lock, "f");
    nodes_end_read_leases(nodes);
    struct nodes_message *answer = nodes_take(nodes, A, N, NODES_READ_INDEX);
    nodes_take_over(nodes, N, 0);
    nodes_run(nodes, 10);
    nodes_give(nodes, answer);
    tap_ok(answer && lookup_at_once(nodes, N, lock, "f") == -EINPROGRESS,
           "the next worker takes no read lease that the last one has asked for");
    nodes_free(answer);
    nodes_close(nodes);
}

static void test_clone(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_cut(nodes, N);
    nodes_clone(nodes, N, CLONE);
    nodes_at(nodes, CLONE)->file_inode = 77;
    nodes_at(nodes, CLONE)->host = CLONE;
    nodes_start(nodes, CLONE);
    nodes_event(nodes, A, &(struct node_event){.type = NODE_EVENT_CLONED, .cloned = {N}});
    struct nodes_file file;
    tap_equal(nodes_claim(nodes, A, "l", "f", HOLDER, &file), 0,
              "a clone takes the place of a leaseholder, and A claims");
    tap_equal(lookup_at_once(nodes, N, lock, "f"), -EINPROGRESS,
              "the original does not call the name free");
    nodes_close(nodes);
}

/* Entries that cannot be committed */

static void leave_uncommitted(struct nodes *nodes)
{
    const uint64_t applied = nodes_applied(nodes, A);
    nodes_ask_create(nodes, A, NODE_ROOT_INODE, "f", true, HOLDER);
    nodes_run(nodes, 10);
    tap_equal(nodes_applied(nodes, A), applied, "a claim cannot be committed");
}

static int lookup_uncommitted(struct nodes *nodes, uint32_t at, uint64_t max_ms)
{
    return nodes_wait(nodes, at, nodes_ask_lookup(nodes, at, NODE_ROOT_INODE, "f"), max_ms);
}

static void test_voters_stall(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_lock(nodes, N, "l");
    rows_hold_disks(nodes);
    leave_uncommitted(nodes);
    tap_equal(lookup_uncommitted(nodes, N, NODES_ELECTION_MS), -ENOENT,
              "a leaseholder that has the entry asks the leader in the end");
    tap_equal(lookup_uncommitted(nodes, N, 1), -ENOENT,
              "the leaseholder asks the leader at once the next time");
    rows_let_disks_go(nodes);
    nodes_run(nodes, 10);
    tap_equal(lookup_at_once(nodes, N, NODE_ROOT_INODE, "f"), 0,
              "the leaseholder uses its read lease again after the commit");
    nodes_close(nodes);
}

static void test_full_reader(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_at(nodes, B)->log_room = nodes_at(nodes, C)->log_room = 0;
    rows_renew(nodes, B, A);
    nodes_lock(nodes, B, "l");
    leave_uncommitted(nodes);
    tap_equal(lookup_uncommitted(nodes, A, 1), -ENOENT,
              "a read on a full follower does not make the leader's reads wait for its disk");
    nodes_close(nodes);
}

/* Entries in flight */

struct scene {
    struct nodes *nodes;
    uint64_t lock;  /* `l` on N, in which A holds `held` */
    uint64_t token; /* its control file */
    uint64_t other; /* another lock, on N */
    struct nodes_file held;
    struct nodes_file free;
};

static uint64_t inode_of(struct nodes *nodes, uint64_t parent, const char *name)
{
    const uint32_t slot = nodes_ask_lookup(nodes, N, parent, name);
    return nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS) ? 0 : nodes_reply(nodes, N, slot)->inode;
}

static struct scene begin_scene(const char *limit)
{
    struct scene scene = {.nodes = rows_begin(NODES_TTL_MS)};
    nodes_set(scene.nodes, A, "l", ".limit", limit);
    nodes_mkdir(scene.nodes, A, "other");
    rows_hold(scene.nodes, A, "held", CLAIM_FLOCK, HOLDER, &scene.held);
    nodes_open_file(scene.nodes, A, "l", "free", HOLDER + 10, &scene.free);
    scene.lock = nodes_lock(scene.nodes, N, "l");
    scene.other = nodes_lock(scene.nodes, N, "other");
    scene.token = inode_of(scene.nodes, scene.lock, "token");
    return scene;
}

/* From now on N acknowledges entries, so that they are committed, but does not receive the commit
 * index. */
static void keep_commits_from_leaseholder(struct scene *scene)
{
    nodes_run(scene->nodes, 5);
    nodes_hold(scene->nodes, A, N, NODES_HEARTBEAT | NODES_READ_INDEX);
}

static void is_complete_elsewhere(struct scene *scene, const char *what)
{
    nodes_run(scene->nodes, 5);
    tap_equal(nodes_applied(scene->nodes, A) - nodes_applied(scene->nodes, N), 1,
              "%s is complete, and not applied on the leaseholder", what);
}

static uint32_t ask_stat(const struct scene *scene, uint64_t inode)
{
    return nodes_ask(scene->nodes, N, (struct node_request){.op = NODE_OP_GETATTR, .inode = inode},
                     READER);
}

/* Checks that a lookup of `name` waits, and returns `wanted` as soon as the leaseholder receives
 * the commit index. */
static void end_scene(struct scene *scene, const char *name, int wanted)
{
    struct nodes *nodes = scene->nodes;
    const uint32_t slot = nodes_ask_lookup(nodes, N, scene->lock, name);
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS, "a lookup of %s waits", name);
    nodes_let_go_all(nodes);
    nodes_hold(nodes, A, N, NODES_READ_INDEX);
    tap_equal(nodes_wait(nodes, N, slot, 0), wanted,
              "the lookup waits for the commit, not for the leader's answer");
    nodes_close(nodes);
}

static void test_acquire_in_flight(void)
{
    struct scene scene = begin_scene("unlimited\n");
    struct nodes *nodes = scene.nodes;
    const int64_t other_ms = nodes_reply(nodes, N, ask_stat(&scene, scene.other))->attr.mtime_ms;
    const int64_t lock_ms = nodes_reply(nodes, N, ask_stat(&scene, scene.lock))->attr.mtime_ms;
    keep_commits_from_leaseholder(&scene);
    nodes_run(nodes, 50); /* the kernel has forgotten the attributes */
    nodes_flock(nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    is_complete_elsewhere(&scene, "a grant");
    tap_equal(lookup_at_once(nodes, N, scene.lock, "held"), 0, "another claim is found at once");
    tap_equal(lookup_at_once(nodes, N, scene.lock, "none"), -ENOENT,
              "a free name is looked up at once");
    tap_equal(lookup_at_once(nodes, N, NODE_ROOT_INODE, "l"), 0, "the lock is looked up at once");
    const struct node_reply *reply = nodes_reply(nodes, N, ask_stat(&scene, scene.lock));
    tap_ok(reply && reply->attr.mtime_ms > lock_ms, "the lock's mtime shows the unapplied change");
    reply = nodes_reply(nodes, N, ask_stat(&scene, scene.other));
    tap_ok(reply && reply->attr.mtime_ms == other_ms, "the mtime of another lock is unchanged");
    tap_equal(nodes_answer(nodes, N, ask_stat(&scene, scene.token)), -EINPROGRESS,
              "stat of `token` waits for the unapplied grant");
    end_scene(&scene, "free", 0);
}

/* Does what `lockfs ls` does on node N. Returns the first read of a user in `group`. */
static struct node_request open_locks_below_root(struct nodes *nodes, const uint32_t *group)
{
    const uint32_t found = nodes_ask_lookup(nodes, N, nodes_lock(nodes, N, ".lockfs"), "locks");
    nodes_wait(nodes, N, found, NODES_TIMEOUT_MS);
    const uint64_t inode = nodes_reply(nodes, N, found)->inode;
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open.write = true};
    const uint32_t opened = nodes_ask(nodes, N, open, READER);
    nodes_wait(nodes, N, opened, NODES_TIMEOUT_MS);
    const uint64_t handle = nodes_reply(nodes, N, opened)->handle;
    const struct node_request write = {
        .op = NODE_OP_WRITE, .inode = inode, .handle = handle, .write.data = span_of("below 1\n")};
    tap_equal(nodes_answer(nodes, N, nodes_ask(nodes, N, write, READER)), 0,
              "choosing the first lock of `locks` needs no round trip");
    return (struct node_request){.op = NODE_OP_READ,
                                 .inode = inode,
                                 .handle = handle,
                                 .read.size = 16384,
                                 .uid = 1000,
                                 .gid = 1000,
                                 .groups = group,
                                 .groups_count = 1};
}

static void test_tree_in_flight(void)
{
    static const uint32_t group = 4242;
    struct scene scene = begin_scene("unlimited\n");
    struct nodes *nodes = scene.nodes;
    const struct node_request share = {
        .op = NODE_OP_SETATTR,
        .inode = nodes_lock(nodes, A, "other"),
        .mode = 0750,
        .setattr = {.valid = NODE_SET_MODE | NODE_SET_GID, .gid = group}};
    tap_equal(nodes_wait(nodes, A, nodes_ask(nodes, A, share, HOLDER), NODES_TIMEOUT_MS), 0,
              "a lock is given to a group");
    nodes_lock(nodes, N, "other");
    const struct node_request read = open_locks_below_root(nodes, &group);
    keep_commits_from_leaseholder(&scene);
    nodes_flock(nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    is_complete_elsewhere(&scene, "a grant in a lock below the root");
    const uint32_t slot = nodes_ask(nodes, N, read, READER);
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS,
              "a read of the locks below the root waits for that grant");
    nodes_let_go_all(nodes);
    nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS);
    const char *text = nodes_at(nodes, N)->slots[slot].text;
    tap_ok(text && strstr(text, " free "), "the read then shows the grant");
    tap_ok(text && strstr(text, "lock /other limited"),
           "a read that has waited still knows the groups of its reader");
    nodes_close(nodes);
}

static void test_set_mtime_in_flight(void)
{
    struct scene scene = begin_scene("unlimited\n");
    const struct node_request touch = {.op = NODE_OP_SETATTR,
                                       .inode = scene.lock,
                                       .setattr = {.valid = NODE_SET_MTIME, .mtime_ns = 7}};
    const uint32_t slot = nodes_ask(scene.nodes, N, touch, HOLDER);
    tap_equal(nodes_wait(scene.nodes, N, slot, 1000), 0, "utimens on a lock succeeds");
    keep_commits_from_leaseholder(&scene);
    nodes_flock(scene.nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    is_complete_elsewhere(&scene, "a grant");
    tap_equal(nodes_answer(scene.nodes, N, ask_stat(&scene, scene.lock)), -EINPROGRESS,
              "a time that utimens has set is not replaced by a guess: stat waits");
    end_scene(&scene, "free", 0);
}

static void test_release_in_flight(void)
{
    struct scene scene = begin_scene("unlimited\n");
    keep_commits_from_leaseholder(&scene);
    nodes_release(scene.nodes, &scene.held);
    is_complete_elsewhere(&scene, "a release");
    tap_equal(lookup_at_once(scene.nodes, N, scene.lock, "free"), -ENOENT,
              "another name is looked up at once");
    end_scene(&scene, "held", -ENOENT);
}

static void test_grant_to_waiter_in_flight(void)
{
    struct scene scene = begin_scene("1\n");
    nodes_ask_flock(scene.nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, true, HOLDER + 10);
    keep_commits_from_leaseholder(&scene);
    nodes_release(scene.nodes, &scene.held);
    is_complete_elsewhere(&scene, "a release that grants another name");
    end_scene(&scene, "free", 0);
}

/* tar(1) fails if the mtime of a directory changes while it is read. */
static void test_steady_time_with_waiter(void)
{
    struct scene scene = begin_scene("1\n");
    struct nodes *nodes = scene.nodes;
    struct nodes_file unrelated;
    nodes_mkdir(nodes, A, "unrelated");
    nodes_ask_flock(nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, true, HOLDER + 10);
    keep_commits_from_leaseholder(&scene);
    const int64_t before_ms = nodes_reply(nodes, N, ask_stat(&scene, scene.lock))->attr.mtime_ms;
    nodes_claim(nodes, A, "unrelated", "x", HOLDER + 11, &unrelated);
    const uint32_t slot = nodes_ask_lookup(nodes, N, NODE_ROOT_INODE, "l");
    nodes_let_go_all(nodes);
    nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS);
    tap_equal(nodes_reply(nodes, N, slot)->attr.mtime_ms, before_ms,
              "a grant elsewhere does not change the mtime of a lock with a waiter");
    nodes_close(nodes);
}

/* The table does not show yet which name the release is about. */
static void test_both_in_flight(void)
{
    struct scene scene = begin_scene("unlimited\n");
    struct nodes *nodes = scene.nodes;
    nodes_lock(nodes, C, "l"); /* commits must wait for this second leaseholder */
    keep_commits_from_leaseholder(&scene);
    nodes_hold(nodes, C, A, NODES_APPEND_REPLY);
    nodes_ask_flock(nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    nodes_settle(nodes);
    struct nodes_message *first = nodes_take(nodes, C, A, NODES_APPEND_REPLY);
    nodes_release(nodes, &scene.free);
    nodes_run(nodes, 5);
    lookup_at_once(nodes, N, scene.lock, "none"); /* the leaseholder examines both entries */
    nodes_give(nodes, first);
    nodes_free(first);
    nodes_let_go(nodes, A, N, NODES_HEARTBEAT | NODES_READ_INDEX);
    nodes_settle(nodes);
    tap_equal(nodes_claims(nodes, N, "l", A), 2,
              "the leaseholder applies a grant, and not its release");
    keep_commits_from_leaseholder(&scene);
    nodes_let_go(nodes, C, A, NODES_APPEND_REPLY);
    nodes_settle(nodes);
    end_scene(&scene, "free", -ENOENT);
}

static void test_other_command_in_flight(void)
{
    struct scene scene = begin_scene("unlimited\n");
    keep_commits_from_leaseholder(&scene);
    nodes_mkdir(scene.nodes, A, "new");
    is_complete_elsewhere(&scene, "a mkdir");
    scene.lock = NODE_ROOT_INODE;
    end_scene(&scene, "new", 0);
}

static void test_settings_in_flight(void)
{
    struct scene scene = begin_scene("unlimited\n");
    struct nodes *nodes = scene.nodes;
    const uint64_t delay = inode_of(nodes, scene.lock, ".delay");
    keep_commits_from_leaseholder(&scene);
    nodes_flock(nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    is_complete_elsewhere(&scene, "a grant");
    tap_equal(nodes_answer(nodes, N, ask_stat(&scene, delay)), 0,
              "a setting of that lock is shown at once");
    nodes_set(nodes, A, "l", ".delay", "100\n");
    is_complete_elsewhere(&scene, "a change of the setting");
    tap_equal(nodes_answer(nodes, N, ask_stat(&scene, delay)), -EINPROGRESS,
              "stat of a setting waits for its unapplied change");
    nodes_close(nodes);
}

static void test_file_in_flight(void)
{
    struct scene scene = begin_scene("unlimited\n");
    struct nodes *nodes = scene.nodes;
    nodes_set(nodes, A, "other", ".release", "never\n");
    const uint64_t files = nodes_lock(nodes, A, "other");
    keep_commits_from_leaseholder(&scene);
    nodes_flock(nodes, &scene.free, NODE_FLOCK_EXCLUSIVE, false, HOLDER);
    is_complete_elsewhere(&scene, "a grant");
    tap_equal(lookup_at_once(nodes, N, scene.other, "new"), -ENOENT,
              "an ordinary file is looked up at once");
    nodes_ask_create(nodes, A, files, "new", true, HOLDER);
    is_complete_elsewhere(&scene, "a new ordinary file");
    tap_equal(lookup_at_once(nodes, N, scene.lock, "held"), 0, "a claim is looked up at once");
    scene.lock = scene.other;
    end_scene(&scene, "new", 0);
}

int main(void)
{
    test_round_trips(B);
    test_round_trips(N);
    test_late_comers();
    test_during_renewal();
    test_cut_off(B);
    test_cut_off(N);
    test_paused();
    test_live_restart();
    test_clone();
    test_voters_stall();
    test_full_reader();
    test_acquire_in_flight();
    test_tree_in_flight();
    test_set_mtime_in_flight();
    test_release_in_flight();
    test_grant_to_waiter_in_flight();
    test_steady_time_with_waiter();
    test_both_in_flight();
    test_other_command_in_flight();
    test_settings_in_flight();
    test_file_in_flight();
    return tap_done();
}
