/*
 * Sets up a cluster of three voters and a malicious learner, sends the learner's forged messages,
 * and checks that they do not affect the voters' locks and files (rule C24).
 */
#include "learner_scene.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/memory.h"
#include "fs/lockfs.h"
#include "fs/state/files/inodes.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/state/jobs/jobs.h"
#include "fs/state/locks/manual_claims.h"
#include "fs/state/saving/backup.h"
#include "node_fixture.h"
#include "span_of.h"

enum { PID = 7 };
/* A check costs more than a message, and damage almost always persists, so it is enough to check
 * now and then. */
enum { MESSAGES_PER_CHECK = 8 };

static const struct lock_table *table_of(const struct scene *scene)
{
    return node_table(nodes_at(scene->nodes, SCENE_LEADER)->node);
}

uint64_t scene_find(const struct scene *scene, const char *path)
{
    uint64_t id = LOCK_TABLE_ROOT;
    while (id && *path == '/') {
        const struct span name = {path + 1, strcspn(path + 1, "/")};
        const uint64_t lock = lock_table_find(table_of(scene), id, name);
        id = lock ? lock : lock_table_look_up(table_of(scene), id, name);
        path += 1 + name.len;
    }
    return id;
}

/* Setting up the cluster */

static const struct node_reply *ask(struct scene *scene, uint32_t at, struct node_request request)
{
    static const struct lineage lineage = {.ancestors[0].process.pid = PID,
                                           .count = 1,
                                           .number = PID,
                                           .named.process.pid = PID,
                                           .may_signal = true};
    if (node_needs_of(nodes_at(scene->nodes, at)->node, &request).lineage)
        request.lineage = &lineage;
    const uint32_t slot = nodes_ask(scene->nodes, at, request, PID);
    return nodes_wait(scene->nodes, at, slot, NODES_TIMEOUT_MS) == 0
               ? nodes_reply(scene->nodes, at, slot)
               : NULL;
}

static const struct node_reply *must(struct scene *scene, uint32_t at, struct node_request request)
{
    const struct node_reply *reply = ask(scene, at, request);
    assert(reply);
    return reply;
}

static uint64_t reach(struct scene *scene, uint32_t at, enum node_op op, uint64_t parent,
                      const char *name)
{
    const struct node_request request = {
        .op = op, .inode = parent, .name = span_of(name), .mode = 0755};
    return must(scene, at, request)->inode;
}

static struct nodes_file create(struct scene *scene, uint32_t at, uint64_t parent, const char *name,
                                bool exclusive)
{
    const struct node_request request = {.op = NODE_OP_CREATE,
                                         .inode = parent,
                                         .name = span_of(name),
                                         .mode = 0644,
                                         .open = {.exclusive = exclusive, .write = true}};
    const struct node_reply *reply = must(scene, at, request);
    return (struct nodes_file){at, reply->inode, reply->handle};
}

static void write_text(struct scene *scene, struct nodes_file file, const char *text)
{
    must(scene, file.at,
         (struct node_request){.op = NODE_OP_WRITE,
                               .inode = file.inode,
                               .handle = file.handle,
                               .write = {.data = span_of(text)}});
}

static struct nodes_file create_locked(struct scene *scene, uint64_t parent, const char *name)
{
    const struct nodes_file file = create(scene, SCENE_HOLDER, parent, name, false);
    const int error = nodes_flock(scene->nodes, &file, NODE_FLOCK_EXCLUSIVE, false, PID);
    assert(!error);
    (void)error;
    return file;
}

static void control(struct scene *scene, struct nodes_file file, enum node_op op,
                    struct span structure)
{
    must(scene, file.at,
         (struct node_request){
             .op = op, .inode = file.inode, .handle = file.handle, .structure = structure});
}

static void make_manual_claims_and_job(struct scene *scene, uint64_t ci)
{
    static const struct lockfs_manual manual = {.holder = "ops"};
    static const struct lockfs_run run = {.due = 0};
    const struct span terms = {(const char *)&manual, sizeof manual};
    const uint64_t kept = reach(scene, SCENE_HOLDER, NODE_OP_MKDIR, ci, "kept");
    control(scene, create_locked(scene, kept, "x"), NODE_OP_IOC_KEEP, terms);
    control(scene, create_locked(scene, NODE_ROOT_INODE, "kept"), NODE_OP_IOC_KEEP, terms);
    control(scene, scene->held[2], NODE_OP_IOC_BEGIN_RUN,
            (struct span){(const char *)&run, sizeof run});
}

static void make_claims(struct scene *scene)
{
    const uint32_t at = SCENE_HOLDER;
    const uint64_t ci = reach(scene, at, NODE_OP_MKDIR, NODE_ROOT_INODE, "ci");
    const uint64_t files = reach(scene, at, NODE_OP_MKDIR, ci, "files");
    struct nodes_file release = {at, reach(scene, at, NODE_OP_LOOKUP, files, ".release"), 0};
    const struct node_request open = {
        .op = NODE_OP_OPEN, .inode = release.inode, .open = {.write = true}};
    release.handle = must(scene, at, open)->handle;
    write_text(scene, release, "never");
    scene->held[0] = create(scene, at, reach(scene, at, NODE_OP_MKDIR, ci, "held"), "x", true);
    scene->held[1] = create_locked(scene, reach(scene, at, NODE_OP_MKDIR, files, "db"), "locked");
    scene->held[2] = create_locked(scene, NODE_ROOT_INODE, "flock");
    write_text(scene, create(scene, at, files, "job.pid", true), "7\n");
    write_text(scene, create(scene, at, files, "plain.pid", false), "7\n");
    /* A learner may take these two, unless they are outside its path. */
    create(scene, at, files, "free.pid", false);
    create(scene, at, NODE_ROOT_INODE, "free.pid", false);
    write_text(scene,
               create(scene, at, reach(scene, at, NODE_OP_MKDIR, files, "d.lock"), "pid", false),
               "7\n");
    create(scene, at, reach(scene, at, NODE_OP_LOOKUP, NODE_ROOT_INODE, "files"), "plain", true);
    reach(scene, at, NODE_OP_MKDIR, ci, "idle");
    make_manual_claims_and_job(scene, ci);
    reach(scene, at, NODE_OP_MKDIR, NODE_ROOT_INODE, "other");

    const uint64_t held = reach(scene, SCENE_WAITER, NODE_OP_LOOKUP,
                                nodes_lock(scene->nodes, SCENE_WAITER, "ci"), "held");
    const struct nodes_file waiting = create(scene, SCENE_WAITER, held, "y", false);
    nodes_ask_flock(scene->nodes, &waiting, NODE_FLOCK_EXCLUSIVE, true, PID);
}

static void change_members(struct scene *scene, struct command command)
{
    nodes_event(
        scene->nodes, SCENE_LEADER,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_run(scene->nodes, 20);
}

static uint64_t digest_guarded(const struct scene *scene);

void scene_open(struct scene *scene, const char *only)
{
    struct nodes *nodes = nodes_open(3, 1, NODES_TTL_MS);
    *scene = (struct scene){.nodes = nodes, .only = only, .forger = {.id = SCENE_LEARNER}};
    for (uint32_t at = 1; at <= SCENE_LEARNER; at++) {
        struct nodes_server *server = nodes_at(nodes, at);
        nodes_crash(nodes, at, false);
        server->creates_default_directory = true;
        for (uint32_t voter = 0; voter < nodes->voters; voter++) {
            server->peers[voter].identity = voter + 1;
            server->peers[voter].address = "";
        }
        nodes_start(nodes, at);
    }
    nodes_lead(nodes, SCENE_LEADER);
    nodes_run(nodes, 20);
    change_members(scene, (struct command){.type = COMMAND_INVITE,
                                           .invite.number = 1,
                                           .invite.uses = 1,
                                           .invite.valid_ms = INT32_MAX,
                                           .invite.learner = true,
                                           .invite.only = span_of(only)});
    change_members(scene, (struct command){.type = COMMAND_JOIN,
                                           .member.join_token = 1,
                                           .member.identity = SCENE_LEARNER});
    assert(lock_table_member(table_of(scene), SCENE_LEARNER)->learner);
    nodes_set(nodes, SCENE_LEADER, ".lockfs", "settings", "fence all");
    make_claims(scene);
    nodes_end_read_leases(nodes);
    scene->forger.table = table_of(scene);
    scene->guarded = digest_guarded(scene);
}

void scene_take_learner_over(struct scene *scene)
{
    nodes_crash(scene->nodes, SCENE_LEARNER, false);
}

void scene_close(struct scene *scene)
{
    nodes_close(scene->nodes);
}

void scene_send(struct scene *scene, uint64_t to, struct span bytes)
{
    char copy[CODEC_SESSION_BYTES];
    memcpy(copy, bytes.data, bytes.len);
    nodes_give(scene->nodes, &(struct nodes_message){.to = to, .bytes = copy, .len = bytes.len});
    nodes_settle(scene->nodes);
}

/* Checks for damage */

static uint64_t mix(uint64_t digest, uint64_t number)
{
    return hash_number(digest ^ hash_number(number));
}

static uint64_t mix_settings(const struct scene *scene, uint64_t digest, const char *path)
{
    struct lock_view lock = {.id = 0};
    lock_table_get_lock(table_of(scene), scene_find(scene, path), &lock);
    const uint64_t numbers[] = {lock.id,       lock.mode,    lock.uid,
                                lock.gid,      lock.limit,   lock.ttl_ms,
                                lock.delay_ms, lock.release, lock.is_unfenced};
    return hash_bytes(digest, numbers, sizeof numbers);
}

static uint64_t mix_file(const struct scene *scene, uint64_t digest, const char *path)
{
    struct inode_view inode = {.id = 0};
    struct holder_view holder = {.id = 0};
    lock_table_get_inode(table_of(scene), scene_find(scene, path), &inode);
    lock_table_get_holder_of(table_of(scene), inode.id, &holder);
    digest = mix(digest, holder.id);
    const uint64_t numbers[] = {inode.id,    inode.mode,
                                inode.links, inode.uid,
                                inode.size,  lock_table_is_lockfile(table_of(scene), inode.id)};
    return hash_bytes(digest, numbers, sizeof numbers);
}

static uint64_t mix_names(const struct scene *scene, uint64_t digest, const char *path)
{
    const uint64_t id = scene_find(scene, path);
    struct lock_view lock = {.id = 0};
    struct dentry_view dentry = {.id = 0};
    struct claim_view claim = {.token = 0};
    while (lock_table_next_lock(table_of(scene), id, lock.id, &lock))
        digest = mix(digest, lock.id);
    while (lock_table_next_dentry(table_of(scene), id, dentry.id, &dentry))
        digest = mix(digest, dentry.inode);
    while (lock_table_next_claim(table_of(scene), id, claim.token, &claim))
        digest = mix(digest, claim.token);
    return digest;
}

static uint64_t mix_cluster(const struct scene *scene, uint64_t digest)
{
    struct member_view member = {.id = 0};
    const struct settings_view settings = lock_table_get_settings(table_of(scene));
    const struct lock_table_counts counts = lock_table_get_counts(table_of(scene));
    digest = mix(mix(mix(digest, settings.ttl_ms), settings.away_ms), (uint64_t)counts.backup_ms);
    digest = mix(digest, settings.fence);
    while (lock_table_next_member(table_of(scene), member.id, &member))
        digest = mix(mix(mix(digest, member.id), member.leaves), member.learner);
    for (uint32_t at = 1; at < SCENE_LEARNER; at++)
        digest = mix(digest, raft_get_term(nodes_raft(scene->nodes, at)));
    return digest;
}

/* Adds the voter's job and manual claims to the digest. They were created first, so they are the
 * first in their lists. */
static uint64_t mix_manual_claims_and_job(const struct scene *scene, uint64_t digest)
{
    const struct lock_table *table = table_of(scene);
    const struct job *job = lock_table_next_job(table, 0);
    const struct run *run = job ? lock_table_next_run(table, job, 0) : NULL;
    struct claim_view claims[2] = {{.token = 0}, {.token = 0}};
    lock_table_next_claim(table, scene_find(scene, "/ci/kept"), 0, &claims[0]);
    lock_table_next_claim(table, LOCK_TABLE_ROOT, claims[0].token, &claims[1]);
    for (size_t i = 0; i < 2; i++)
        if (claims[i].manual)
            digest = mix(mix(digest, claims[i].token), claims[i].manual->left_ms);
    digest = mix(digest, scene_find(scene, "/kept"));
    return run ? mix(mix(mix(digest, job->id), job->runs), run->end) : digest;
}

static uint64_t digest_guarded(const struct scene *scene)
{
    static const char *const outside[] = {"", "/other", "/files"};
    static const char *const locks[] = {"",         "/other",   "/files",   "/ci",
                                        "/ci/idle", "/ci/held", "/ci/files"};
    struct file_view file = {.id = 0};
    struct claim_view waiter = {.position = 0};
    lock_table_get_file(table_of(scene), scene_find(scene, "/ci/held"), span_of("x"), &file);
    lock_table_next_waiter(table_of(scene), scene_find(scene, "/ci/held"), 0, &waiter);
    uint64_t digest = mix(mix(mix(file.create_token, file.mode), file.uid), waiter.position);
    for (size_t i = 0; i < sizeof locks / sizeof *locks; i++)
        digest = mix_settings(scene, digest, locks[i]);
    digest = mix_file(scene, mix_file(scene, digest, "/ci/files/job.pid"), "/ci/files/d.lock/pid");
    digest = mix_file(scene, mix_file(scene, digest, "/ci/files/d.lock"), "/ci/files/plain.pid");
    digest = mix(digest, scene_find(scene, "/ci/files/db/locked"));
    for (size_t i = 0; scene->only[0] && i < sizeof outside / sizeof *outside; i++)
        digest = mix_names(scene, digest, outside[i]);
    if (scene->only[0]) {
        digest = mix_file(scene, mix_file(scene, digest, "/files/plain"), "/flock");
        digest = mix_file(scene, digest, "/free.pid");
    }
    return mix_cluster(scene, mix_manual_claims_and_job(scene, digest));
}

/* Returns true if the name /flock now leads to a different lock. The learner may unlink that name,
 * but must not cause this. */
static bool has_second_flock_file(const struct scene *scene)
{
    struct claim_view claim = {.token = 0};
    const uint64_t id = scene_find(scene, "/flock");
    lock_table_next_claim(table_of(scene), LOCK_TABLE_ROOT, 0, &claim);
    struct inode_view file;
    return id &&
           (!lock_table_get_inode(table_of(scene), id, &file) ||
            file.lock_number != inode_of_lock_name((struct span){claim.name, claim.name_len}));
}

const char *scene_harm(struct scene *scene)
{
    uint64_t token;
    for (uint32_t at = 1; at < SCENE_LEARNER; at++)
        if (!nodes_at(scene->nodes, at)->node)
            return "a voter has stopped";
    for (size_t i = 0; i < SCENE_HELD; i++)
        if (nodes_token(scene->nodes, &scene->held[i], &token) != 0)
            return "a claim of a voter has ended";
    if (has_second_flock_file(scene))
        return "the name of a locked flock file leads to another lock";
    return digest_guarded(scene) == scene->guarded
               ? NULL
               : "a setting, a member, a term, a wait, a manual claim, a job or a file has changed";
}

static bool can_restore(const struct scene *scene)
{
    static char bytes[LIMIT_CONTROL_LINE_BYTES];
    const struct lock_table_limits *limits = &scene->nodes->limits.table;
    static struct lock_table *copy;
    if (!copy)
        copy = lock_table_init(fixture_memory(lock_table_size(limits)), limits);
    lock_table_clear(copy);
    struct lock_table_cursor cursor = {.part = 0};
    struct lock_table_restoring restoring = {.part = 0};
    bool fine = true;
    for (size_t len; fine && (len = lock_table_save(table_of(scene), &cursor, bytes));)
        fine = lock_table_restore(copy, &restoring, (struct span){bytes, len});
    fine = fine && restoring.is_complete &&
           lock_table_digest(copy) == lock_table_digest(table_of(scene));

    struct backup_cursor saving = {.part = 0};
    struct backup_restoring reading = {.time_ms = 0};
    struct text line = {.data = bytes, .size = sizeof bytes};
    lock_table_clear(copy);
    for (; fine && backup_save(table_of(scene), &saving, 1, &line); line.len = 0)
        fine = backup_restore(copy, &reading, (struct span){line.data, line.len});
    return fine && reading.is_whole && !reading.left_out;
}

static bool can_lock(struct scene *scene)
{
    struct nodes_file file;
    return nodes_mkdir(scene->nodes, SCENE_WAITER, "afterwards") == 0 &&
           nodes_claim(scene->nodes, SCENE_WAITER, "afterwards", "x", PID, &file) == 0;
}

const char *scene_lasting_harm(struct scene *scene)
{
    static char metrics[NODE_METRICS_BYTES];
    nodes_end_read_leases(scene->nodes);
    const char *harm = scene_harm(scene);
    if (harm)
        return harm;
    node_write_metrics(nodes_at(scene->nodes, SCENE_HOLDER)->node, metrics);
    if (!can_restore(scene))
        return "a snapshot or a backup cannot be restored";
    return can_lock(scene) ? NULL : "a voter gets no new lock";
}

static void note_sights(struct scene *scene)
{
    scene->seen |=
        (lock_table_used(table_of(scene), POOL_HOLDERS) > 3 ? SCENE_SAW_HOLDER : 0) |
        (lock_table_used(table_of(scene), POOL_MANUAL_CLAIMS) > 2 ? SCENE_SAW_MANUAL : 0) |
        (lock_table_used(table_of(scene), POOL_JOBS) > 1 ? SCENE_SAW_JOB : 0);
}

const char *scene_attack(struct scene *scene, const uint8_t *choices, size_t len)
{
    struct forger *forger = &scene->forger;
    char bytes[CODEC_SESSION_BYTES] = "";
    const char *harm = NULL;
    forger->choices = choices;
    forger->choices_len = len;
    for (uint32_t sent = 1; forger->choices_len && !harm; sent++) {
        const uint32_t choice = forger_choose(forger, 256);
        const uint64_t to = choice % 8 == 7 ? SCENE_HOLDER : SCENE_LEADER;
        const struct forger before = *forger;
        forger->term = raft_get_term(nodes_raft(scene->nodes, SCENE_LEADER));
        forger->last_index = raft_get_last_index(nodes_raft(scene->nodes, SCENE_LEADER));
        forger->snapshot_index = nodes_at(scene->nodes, SCENE_LEADER)->snapshot.index;
        scene_send(scene, to, (struct span){bytes, forger_message(forger, to, bytes)});
        if (to != SCENE_LEADER) { /* a follower drops commands */
            forger->incarnation = before.incarnation;
            forger->seq = before.seq;
        }
        if (choice % 16 == 0)
            forger->seq = 0; /* the leader may have dropped a command */
        if (choice >= 240)
            nodes_run(scene->nodes, 1U << (choice - 240) / 2);
        if (choice == 255 && nodes_applied(scene->nodes, SCENE_LEADER) >
                                 nodes_at(scene->nodes, SCENE_LEADER)->snapshot.index)
            nodes_make_snapshot(scene->nodes, SCENE_LEADER);
        note_sights(scene);
        if (sent % MESSAGES_PER_CHECK == 0 || !forger->choices_len)
            harm = scene_harm(scene);
    }
    return harm;
}
