/*
 * Applies random system calls on lockfiles and flock files to a lock table with small limits.
 * SEED=n repeats a run.
 */
#include <string.h>
#include <time.h>

#include "fs/base/hash.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/state/quotas.h"
#include "fs/state/saving/snapshot.h"
#include "fs/state/sessions.h"
#include "tests/lib/random_below.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/run_length.h"
#include "tests/lib/tap.h"

enum { RUNS = 40, STEPS = 400, DIGEST_STEPS = 10, HANDLES = 6 };

/* The first ones are only opened, locked and removed, or taken by O_EXCL, rename or mkdir. */
enum { FLOCK_PATHS = 2, PATHS = 13 };
static const char *const paths[PATHS] = {"f",
                                         "g",
                                         "a",
                                         "a.lock",
                                         "b.pid",
                                         "lock",
                                         "files/d.lock/pid",
                                         "files/a",
                                         "files/a.lock",
                                         "files/d.lock",
                                         "files/d.lock/a",
                                         "files/d.lock/b.pid",
                                         "files/d.lock/a/c"};

/* What a descriptor was opened as. Each belongs to the node of its number. */
struct descriptor {
    size_t path;
    int64_t inode;
    int64_t token;
    bool has_written;
};

static struct descriptor descriptors[HANDLES];
static uint64_t earlier[ROOT_NODES + 1]; /* the incarnation that each node had before */
static struct {
    unsigned lockfiles_removed;
    unsigned unlinked_holders;
    unsigned ends_reported;
    unsigned without_lockfile;
    unsigned taken_by_write;
    unsigned taken_by_rename;
} seen;

static bool holds(const struct descriptor *descriptor)
{
    struct claim_view claim;
    return descriptor->token > 0 &&
           lock_table_find_token(root.fixture->table, (uint64_t)descriptor->token, &claim);
}

static void use_descriptor(size_t handle)
{
    struct descriptor *descriptor = &descriptors[handle];
    if (descriptor->inode > 0 && descriptor->token <= 0 && random_below(4)) {
        if (!root_stat(descriptor->inode).id)
            descriptor->inode = 0;
        else
            descriptor->token = root_lock(descriptor->inode, handle + 1,
                                          random_below(2) ? CLAIM_FLOCK : CLAIM_FCNTL, false);
        return;
    }
    root_close(handle + 1);
    const size_t path = random_below(random_below(2) ? FLOCK_PATHS : PATHS);
    *descriptor = (struct descriptor){.path = path, .inode = root_open(paths[path])};
    descriptor->has_written =
        path < FLOCK_PATHS && random_below(2) && !root_write(descriptor->inode, "text");
}

static void change_flock_path(const char *path)
{
    if (random_below(3) || (random_below(2) && root_create(path) > 0))
        root_unlink(path);
    else if (!root_find(path) && random_below(2) && root_create("moved") > 0)
        root_rename("moved", path);
    else if (root_mkdir(path) > 0)
        root_rmdir(path);
}

static const char *draw_path(void)
{
    return paths[FLOCK_PATHS + random_below(PATHS - FLOCK_PATHS)];
}

static const char *temporary_for(const char *path)
{
    return strchr(path, '/') ? "files/new" : "new";
}

/* Gives a file one more name, as programs replace a name atomically. Independent draws seldom
 * rename one of several links over an older name. */
static void replace_by_link(int64_t inode, const char *path)
{
    const char *temporary = temporary_for(path);
    if (root_link(inode, temporary) > 0 && root_rename(temporary, path) != 0)
        root_unlink(temporary);
}

/* Writes a PID without O_EXCL, either in place or into a file that is then renamed. */
static void write_pid_file(const char *path, bool renames)
{
    const char *written = renames ? temporary_for(path) : path;
    const bool is_new = !root_find(path) && !root_find(written);
    const int64_t inode = root_open(written);
    if (inode <= 0)
        return;
    root_truncate(inode, 0);
    root_write(inode, "42\n");
    if (renames && root_rename(written, path) != 0)
        root_unlink(written);
    if (is_new && lock_table_is_lockfile(root.fixture->table, (uint64_t)inode))
        ++*(renames ? &seen.taken_by_rename : &seen.taken_by_write);
}

static void change_path(const char *path)
{
    static const char *const texts[] = {"42 ", "42 ", "43 ", "web", "pid 42", "a\nb"};
    switch (random_below(16)) {
    case 0:
    case 1:
        root_create(path);
        break;
    case 2:
        root_mkdir(random_below(2) ? path : "files/d.lock");
        break;
    case 3:
        root_symlink(random_below(2) ? "42" : "host", path);
        break;
    case 4:
        root_link(root_find(draw_path()), path);
        break;
    case 5:
        root_rename(draw_path(), path);
        break;
    case 6:
        root_write(root_find(path), texts[random_below(sizeof texts / sizeof *texts)]);
        break;
    case 7:
        root_truncate(root_find(path), random_below(2) * (LIMIT_LOCKFILE_BYTES + 1));
        break;
    case 8:
        root_break(path);
        break;
    case 9:
    case 10:
        replace_by_link(root_find(draw_path()), path);
        break;
    case 11:
    case 12:
        write_pid_file(path, random_below(2));
        break;
    default:
        if (root_unlink(path) != 0)
            root_rmdir(path);
    }
}

static void disturb(void)
{
    const uint64_t *incarnation = random_below(2) ? root.fixture->incarnations : earlier;
    struct command command = {.type = COMMAND_EXPIRE_LOCKFILES,
                              .session.node = root.node,
                              .session.incarnation = incarnation[root.node],
                              .session.silent_ms = UINT32_MAX};
    switch (random_below(5)) {
    case 0:
        earlier[root.node] = root.fixture->incarnations[root.node];
        table_fixture_start(root.fixture, root.node, (uint8_t)random_below(2));
        return;
    case 1:
        command = (struct command){.type = COMMAND_END_ORPHANS, .orphans.before_id = UINT64_MAX};
        break;
    case 2:
        command = (struct command){
            .type = COMMAND_FILE_UNDO,
            .undo = {incarnation[root.node],
                     table_fixture_seq(root.fixture, root.node) - random_below(3)}};
        break;
    default:
        break;
    }
    root_submit(command);
    seen.lockfiles_removed += table_fixture_effect(root.fixture, EFFECT_LOCKFILE_REMOVED) != NULL;
}

/* The holder may be that of another node. */
static void report_end(void)
{
    struct holder_view holder = {.node = 0};
    uint64_t id = 0;
    for (uint64_t skip = 1 + random_below(3); skip > 0; skip--)
        id = lock_table_next_holder(root.fixture->table, id);
    lock_table_get_holder(root.fixture->table, id, &holder);
    const enum holder_ending how = (enum holder_ending)random_below(ENDING_CONTAINER + 1);
    root_submit((struct command){.type = COMMAND_HOLDER_ENDED, .holder_end = {id, how}});
    seen.ends_reported += holder.node == root.node;
    seen.without_lockfile += holder.node == root.node && !holder.has_lockfile;
}

/* Process 0 is invisible. The number need not be in the file. */
static void draw_verdict(void)
{
    root.holder.processes[0].pid = (uint32_t)random_below(4);
    root.pid = (uint32_t)random_below(4);
    root.pid_namespace.pid = random_below(4) ? 2 : 1;
    root.holder.processes[1].pid = (uint32_t)random_below(2);
    root.holder.number = random_below(3) ? 42 : 43 * (uint32_t)random_below(2);
    root.holder.takes_lockfile = random_below(4);
    root.is_spared = !random_below(4);
    root.holder.made_directory = random_below(2);
}

/* Ends the remaining claims, as a leader does after the TTL. Closing a descriptor does not end a
 * claim that was granted before its daemon restarted. */
static void expire_claims(void)
{
    struct session_view session;
    struct claim_view claim;
    for (uint32_t cursor = 0; lock_table_walk_sessions(root.fixture->table, &cursor, &session);)
        for (uint64_t token = 0; lock_table_next_claim_of(root.fixture->table, session.node,
                                                          session.incarnation, token, &claim);) {
            token = claim.token;
            root_submit((struct command){.type = COMMAND_EXPIRE_CLAIM,
                                         .session.node = session.node,
                                         .session.incarnation = session.incarnation,
                                         .token = token});
        }
}

/* Reports all ends. Returns whether only lockfiles still have the records of their holders. */
static bool holders_are_freed(void)
{
    root.user = 0;
    /* A revoked directory waits for the lockfiles in it. */
    for (int round = 0; round < 2; round++)
        for (uint64_t id = 0; (id = lock_table_next_holder(root.fixture->table, id));)
            for (root.node = 1; root.node <= ROOT_NODES; root.node++)
                root_submit((struct command){.type = COMMAND_HOLDER_ENDED, .holder_end.id = id});
    for (size_t handle = 0; handle < HANDLES; handle++) { /* a locked lockfile may not be listed */
        root.node = 1 + handle % ROOT_NODES;
        root_close(handle + 1);
    }
    root.node = 1;
    expire_claims();
    struct lockfile_view lockfile = {.id = 0};
    uint64_t ended = 0;
    while (lock_table_next_lockfile(root.fixture->table, 0, lockfile.id, &lockfile))
        ended += lockfile.has_ended;
    return lock_table_used(root.fixture->table, POOL_HOLDERS) == ended;
}

static void step(void)
{
    const size_t handle = random_below(HANDLES);
    const uint64_t what = random_below(11);
    root.node = 1 + handle % ROOT_NODES;
    root.user = random_below(4) ? 1000 : 1001 * (uint32_t)random_below(2);
    root.now_ms += (int64_t)random_below(500);
    draw_verdict();
    if (what < 3)
        use_descriptor(handle);
    else if (what < 4)
        change_flock_path(paths[random_below(FLOCK_PATHS)]);
    else if (what < 9)
        change_path(draw_path());
    else if (what < 10)
        report_end();
    else
        disturb();
}

static const char *check_holders(void)
{
    unsigned holders[PATHS] = {0};
    for (const struct descriptor *one = descriptors; one < descriptors + HANDLES; one++) {
        if (one->has_written && root_stat(one->inode).id && !root_stat(one->inode).size)
            return "a descriptor has lost its content";
        if (!holds(one))
            continue;
        if (!root_stat(one->inode).id)
            return "a locked inode has lost its id";
        if (one->path < FLOCK_PATHS && holders[one->path]++)
            return "a flock file has two holders";
        seen.unlinked_holders += one->path < FLOCK_PATHS && !root_stat(one->inode).links;
    }
    return NULL;
}

/* Adds the names by which the history would record the files. They depend on the order of each
 * inode's names, which the digest does not cover. */
static uint64_t mix_shown_names(uint64_t sum)
{
    char claimed[INODE_LOCK_NAME_BYTES], buffer[LIMIT_PATH_BYTES];
    for (size_t i = 0; i < PATHS; i++) {
        const struct span name = lock_table_shown_name(
            root.fixture->table, inode_lock_name((uint64_t)root_find(paths[i]), claimed), buffer);
        sum = hash_bytes(sum, name.data, name.len);
    }
    return sum;
}

/* Returns what went wrong, or NULL. `ret_digest` covers the states along the way, since a
 * difference may be gone at the end: files are removed, and the history drops its pages. */
static const char *run(uint64_t seed, bool skips_snapshots, uint64_t *ret_digest)
{
    struct lock_table_limits limits = table_fixture_limits;
    const char *wrong = NULL;
    random_state = seed;
    limits.files = 8 + (uint32_t)random_below(16);
    limits.idle_files = 1 + (uint32_t)random_below(3);
    root_begin(&limits);
    root_submit((struct command){.type = COMMAND_SET_FENCE,
                                 .cluster.fence = (enum fence_mode)random_below(FENCE_ALL + 1)});
    root.skips_snapshots = skips_snapshots;
    memset(descriptors, 0, sizeof descriptors);
    memset(earlier, 0, sizeof earlier);
    *ret_digest = 0;
    for (int i = 1; i <= STEPS && !wrong; i++) {
        step();
        *ret_digest = mix_shown_names(*ret_digest);
        if (i % DIGEST_STEPS == 0)
            *ret_digest ^= lock_table_digest(root.fixture->table);
        wrong = root_wrong_snapshots ? "a snapshot gives another table" : check_holders();
    }
    if (!wrong && seed % 2 && !holders_are_freed())
        wrong = "the record of a holder is left";
    if (!wrong && !(root_restore_backup() && table_fixture_restore(root.fixture)))
        wrong = "a backup is not restored";
    return wrong;
}

int main(void)
{
    const char *text = getenv("SEED");
    const uint64_t seed = text ? strtoull(text, NULL, 10) : (uint64_t)time(NULL);
    const char *wrong = NULL;
    tap_note("SEED=%llu", (unsigned long long)seed);
    for (uint64_t i = 1; i <= run_length("RUNS", RUNS) && !wrong; i++) {
        uint64_t digests[2];
        wrong = run(seed * RUNS + i, true, &digests[0]);
        if (!wrong)
            wrong = run(seed * RUNS + i, false, &digests[1]);
        if (!wrong && digests[0] != digests[1])
            wrong = "a table goes on differently after a snapshot";
    }
    tap_ok(!wrong, "random calls: %s", wrong ? wrong : "no rule is broken");
    tap_ok(seen.lockfiles_removed && seen.unlinked_holders,
           "lockfiles expired %u times, and an unlinked file was held after %u steps",
           seen.lockfiles_removed, seen.unlinked_holders);
    tap_ok(seen.ends_reported > seen.without_lockfile && seen.without_lockfile,
           "%u holders ended, %u of them without their lockfile", seen.ends_reported,
           seen.without_lockfile);
    tap_ok(seen.taken_by_write && seen.taken_by_rename,
           "%u lockfiles were taken by a plain write, and %u by a rename", seen.taken_by_write,
           seen.taken_by_rename);
    root_end();
    return tap_done();
}
