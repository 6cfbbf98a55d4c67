/*
 * Tests the phases of a lockfile (rule C21): a table of what each system call or failure does in
 * each phase, random commands that must keep the invariant, and the check of the invariant
 * itself. SEED=n repeats a run.
 */
#include <string.h>
#include <time.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"
#include "tests/lib/lockfile_invariants.h"
#include "tests/lib/random_below.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/run_length.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { HOLDER = 7, NEXT_HOLDER = 8, STRANGER = 9, PHASES = LOCKFILE_HELD + 1, GONE = PHASES };

static const char *const phase_names[] = {[LOCKFILE_ORDINARY] = "ordinary",
                                          [LOCKFILE_AWAITS_PID] = "awaiting a PID",
                                          [LOCKFILE_HELD] = "held",
                                          [LOCKFILE_OFFERED] = "offered",
                                          [LOCKFILE_LOCK_LOST] = "lock lost",
                                          [LOCKFILE_LOST] = "lost",
                                          [GONE] = "gone"};

static const char *path;
static int64_t holders_token;

static uint32_t name_slot(const char *of)
{
    const struct command name = root_naming(COMMAND_FILE_CREATE, of);
    return lock_table__dentry_by_id(root.fixture->table,
                                    lock_table_name_id(root.fixture->table, name.inode, name.name));
}

static int phase_at(const char *of)
{
    return name_slot(of) ? (int)phase_of(root.fixture->table, name_slot(of)) : GONE;
}

/* Steps. The holder runs on node 1, and a stranger on node 2. */

static void be(uint64_t node, uint32_t pid)
{
    root.node = node;
    root.pid = pid;
    root.holder = (struct holder_verdict){.processes = {{.pid = pid}}};
}

static void overwrite(const char *text)
{
    root_write(root_find(path), text);
}

static void creates(void)
{
    root_create(path);
}

static void opens(void)
{
    root_open(path);
}

static void writes_pid(void)
{
    root.holder.number = root.pid;
    root.holder.takes_lockfile = true;
    overwrite((char[]){(char)('0' + root.pid), '\n', '\0'});
}

static void new_pid(void)
{
    be(1, NEXT_HOLDER);
    writes_pid();
}

static void writes_lines(void)
{
    overwrite("a\nb\n");
}

static void grows(void)
{
    root_truncate(root_find(path), LIMIT_LOCKFILE_BYTES + 1);
}

static void unlinks(void)
{
    root_unlink(path);
}

static void locks(void)
{
    holders_token = root_flock(root_find(path), 1);
}

static void unlocks(void)
{
    root_close(1);
}

static void loses_lock(void)
{
    root_submit((struct command){.type = COMMAND_LOSE, .token = (uint64_t)holders_token});
}

static void revoke_claim(uint64_t token)
{
    struct claim_view claim = {.name_len = 0};
    lock_table_find_token(root.fixture->table, token, &claim);
    root_submit((struct command){.type = COMMAND_FORCE,
                                 .lock = claim.lock,
                                 .name = {claim.name, claim.name_len},
                                 .token = token});
}

static void lock_broken(void)
{
    revoke_claim((uint64_t)holders_token);
    loses_lock();
}

static void report_end(enum holder_ending how)
{
    const struct lock_table *table = root.fixture->table;
    const uint64_t id = holder_at(table, dentry_at(table, name_slot(path))->holder)->id;
    root_submit((struct command){.type = COMMAND_HOLDER_ENDED, .holder_end = {id, how}});
}

static void exits(void)
{
    report_end(ENDING_EXITED);
}

static void is_killed(void)
{
    report_end(ENDING_KILLED);
}

static void expires(void)
{
    root_expire(1, UINT32_MAX - 1);
}

static void other_locks(void)
{
    be(2, STRANGER);
    root_lock(root_find(path), 2, CLAIM_FLOCK, true);
}

static void other_unlocks(void)
{
    be(2, STRANGER);
    root_close(2);
}

static void other_writes(void)
{
    be(2, STRANGER);
    root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
    overwrite("x\n");
}

static void fencing_off(void)
{
    root_submit((struct command){.type = COMMAND_SET_FENCE, .cluster.fence = FENCE_OFF});
}

static void sets_pattern(void)
{
    root_submit(
        (struct command){.type = COMMAND_SET_LOCKFILES, .cluster.lockfiles = span_of("*.run")});
}

static void begin(enum fence_mode mode)
{
    root_begin(&table_fixture_limits);
    root_submit((struct command){.type = COMMAND_SET_FENCE, .cluster.fence = mode});
}

/* The table */

#define HOLDS   creates, writes_pid
#define OFFERS  HOLDS, locks, other_locks, unlocks
#define LOSES   HOLDS, locks, loses_lock
#define IS_LOST HOLDS, other_locks, expires
#define ROW(name, from, to, ...)                                                                   \
    {                                                                                              \
        name, #__VA_ARGS__, from, to,                                                              \
        {                                                                                          \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }

/* The last step of each row leads from one phase to the other. */
static const struct row {
    const char *name;
    const char *text;
    int from, to;
    void (*steps[8])(void);
} rows[] = {
    ROW("a.lock", GONE, LOCKFILE_HELD, creates),
    ROW("lock", GONE, LOCKFILE_AWAITS_PID, creates),
    ROW("a.txt", GONE, LOCKFILE_ORDINARY, creates),
    ROW("a.lock", GONE, LOCKFILE_ORDINARY, opens),
    ROW("a.lock", LOCKFILE_ORDINARY, LOCKFILE_HELD, opens, writes_pid),
    ROW("a.lock", LOCKFILE_ORDINARY, LOCKFILE_ORDINARY, opens, locks, writes_pid),
    ROW("lock", LOCKFILE_AWAITS_PID, LOCKFILE_HELD, creates, writes_pid),
    ROW("lock", LOCKFILE_AWAITS_PID, LOCKFILE_AWAITS_PID, creates, writes_lines),
    ROW("lock", LOCKFILE_AWAITS_PID, LOCKFILE_ORDINARY, creates, other_writes),
    ROW("lock", LOCKFILE_AWAITS_PID, LOCKFILE_ORDINARY, creates, grows),
    ROW("lock", LOCKFILE_AWAITS_PID, LOCKFILE_AWAITS_PID, creates, exits),
    ROW("a.lock", LOCKFILE_AWAITS_PID, LOCKFILE_ORDINARY, opens, writes_pid, locks, writes_pid),
    ROW("a.lock", LOCKFILE_AWAITS_PID, LOCKFILE_HELD, creates, locks, writes_pid),

    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_HELD, HOLDS),
    ROW("a.lock", LOCKFILE_HELD, GONE, HOLDS, unlinks),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_AWAITS_PID, creates, writes_lines),
    ROW("lock", LOCKFILE_HELD, LOCKFILE_AWAITS_PID, HOLDS, writes_lines),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_ORDINARY, HOLDS, grows),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_ORDINARY, creates, other_writes),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_HELD, HOLDS, other_writes),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_ORDINARY, creates, exits),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_HELD, HOLDS, exits),
    ROW("a.lock", LOCKFILE_HELD, GONE, HOLDS, is_killed),
    ROW("a.lock", LOCKFILE_HELD, GONE, HOLDS, expires),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_HELD, creates, expires),
    ROW("a.run", LOCKFILE_HELD, LOCKFILE_AWAITS_PID, fencing_off, sets_pattern, creates, expires),

    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_AWAITS_PID, creates, locks),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_AWAITS_PID, opens, writes_pid, locks),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_HELD, HOLDS, locks),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_HELD, HOLDS, locks, unlocks),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_OFFERED, OFFERS),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_LOCK_LOST, LOSES),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_LOCK_LOST, HOLDS, locks, lock_broken),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_ORDINARY, fencing_off, HOLDS, locks, lock_broken),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_LOST, IS_LOST),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_LOST, HOLDS, other_locks, is_killed),
    ROW("a.lock", LOCKFILE_HELD, LOCKFILE_ORDINARY, fencing_off, creates, other_locks, expires),

    ROW("a.lock", LOCKFILE_OFFERED, LOCKFILE_HELD, OFFERS, other_unlocks),
    ROW("a.lock", LOCKFILE_OFFERED, LOCKFILE_HELD, OFFERS, new_pid),
    ROW("a.lock", LOCKFILE_OFFERED, LOCKFILE_ORDINARY, OFFERS, other_writes),
    ROW("a.lock", LOCKFILE_OFFERED, LOCKFILE_LOST, OFFERS, expires),

    ROW("a.lock", LOCKFILE_LOCK_LOST, LOCKFILE_LOCK_LOST, LOSES, other_writes),
    ROW("a.lock", LOCKFILE_LOCK_LOST, LOCKFILE_ORDINARY, LOSES, other_locks, other_writes),
    ROW("a.lock", LOCKFILE_LOCK_LOST, LOCKFILE_LOCK_LOST, LOSES, other_locks, other_unlocks),
    ROW("a.lock", LOCKFILE_LOCK_LOST, LOCKFILE_HELD, LOSES, new_pid),
    ROW("a.lock", LOCKFILE_LOCK_LOST, GONE, LOSES, expires),

    ROW("a.lock", LOCKFILE_LOST, LOCKFILE_LOST, IS_LOST, other_unlocks),
    ROW("a.lock", LOCKFILE_LOST, LOCKFILE_LOST, IS_LOST, other_unlocks, locks, unlocks),
    ROW("a.lock", LOCKFILE_LOST, LOCKFILE_ORDINARY, IS_LOST, writes_lines),
    ROW("a.lock", LOCKFILE_LOST, LOCKFILE_ORDINARY, IS_LOST, other_writes),
    ROW("a.lock", LOCKFILE_LOST, LOCKFILE_LOST, IS_LOST, exits),
    ROW("a.lock", LOCKFILE_LOST, GONE, IS_LOST, other_unlocks, expires),
};

/* Returns the phase before the last step. */
static int follow(const struct row *row)
{
    int before = GONE;
    begin(FENCE_ON);
    path = row->name;
    for (void (*const *step)(void) = row->steps; *step; step++) {
        before = phase_at(path);
        be(1, HOLDER);
        (*step)();
    }
    return before;
}

static void test_table(void)
{
    for (const struct row *row = rows; row < rows + sizeof rows / sizeof *rows; row++) {
        const int before = follow(row);
        if (!tap_ok(before == row->from && phase_at(path) == row->to,
                    "%s goes from %s to %s by: %s", path, phase_names[row->from],
                    phase_names[row->to], row->text))
            tap_note("it went from %s to %s", phase_names[before], phase_names[phase_at(path)]);
    }
}

/* The check of the invariant */

static struct dentry *held_name(void)
{
    follow(&(struct row){.name = "a.lock", .steps = {HOLDS}});
    return dentry_at(root.fixture->table, name_slot(path));
}

#define DETECTED(damage)                                                                           \
    do {                                                                                           \
        struct dentry *name = held_name();                                                         \
        struct lock_table *table = root.fixture->table;                                            \
        struct holder *holder = holder_at(table, name->holder);                                    \
        const bool was_whole = holder->dentry && !lockfile_broken_invariant(table);                \
        damage;                                                                                    \
        tap_ok(was_whole &&lockfile_broken_invariant(table), "the invariant forbids %s", #damage); \
    } while (0)

static void test_invariant(void)
{
    DETECTED(name->lockfile.phase = LOCKFILE_ORDINARY);
    DETECTED(name->lockfile.phase = LOCKFILE_AWAITS_PID);
    DETECTED(name->lockfile.session = 0);
    DETECTED(name->lockfile.session++);
    DETECTED(name->lockfile.is_plain = true);
    DETECTED(name->holder = 0);
    DETECTED(holder->state = HOLDER_LOST);
    DETECTED((holder->state = HOLDER_ENDED, holder->number++));
    DETECTED(holder->number = 0);
    DETECTED(holder->node++);
    DETECTED(holder->boot++);
    DETECTED(holder->fence = (struct holder_fence){.is_broken = true});
    DETECTED(table->lockfiles_count++);
    DETECTED(table->lockfiles.head = 0);
}

/* Random commands */

enum { RUNS = 200, STEPS = 300, HANDLES = 4, PATHS = 7 };

static const char *const paths[PATHS] = {"a.lock",       "files/pid",        "files/a.run",
                                         "files/d.lock", "files/d.lock/pid", "files/d.lock/b.pid",
                                         "files/t"};
static unsigned entered[PHASES];

static void draw_caller(void)
{
    be(random_below(4) ? 1 : 2 + random_below(2), random_below(4) ? HOLDER : NEXT_HOLDER);
    root.user = random_below(8) ? 1000 : 1001 * (uint32_t)random_below(2);
    root.only_reads = !random_below(8);
    root.pid_namespace.pid = random_below(8) ? 1 : 2;
    root.now_ms += (int64_t)random_below(2000);
    root.holder.number = random_below(2) ? root.pid : 0;
    root.holder.takes_lockfile = random_below(2);
    root.is_spared = !random_below(4);
    root.holder.made_directory = !random_below(4);
    if (!random_below(16))
        root.holder.processes[0].pid = 0;
}

static void change_name(const char *other)
{
    static const char *const texts[] = {"7\n", "7\n", "7\n", "8\n", "8\n", "pid 7", "x", "a\nb\n"};
    const uint64_t what = random_below(24);
    if (what < 5 || (what < 17 && what >= 7 && !root_find(path)))
        strcmp(path, "files/d.lock") == 0 ? root_mkdir(path) : root_create(path);
    else if (what < 7)
        opens();
    else if (what < 15)
        overwrite(texts[random_below(sizeof texts / sizeof *texts)]);
    else if (what < 17)
        root_truncate(root_find(path), random_below(4) ? 0 : LIMIT_LOCKFILE_BYTES + 1);
    else if (what < 18)
        root_symlink(random_below(2) ? "7" : "t", path);
    else if (what < 19)
        root_link(root_find(other), path);
    else if (what < 21)
        root_rename(other, path);
    else if (root_unlink(path) != 0)
        root_rmdir(path);
}

static void change_lock(void)
{
    const uint64_t handle = 1 + random_below(HANDLES);
    const uint64_t what = random_below(8);
    struct claim_view claim = {.token = 0};
    lock_table_next_claim_of(root.fixture->table, root.node, root.fixture->incarnations[root.node],
                             0, &claim);
    if (what < 4)
        root_lock(root_find(path), handle, random_below(4) ? CLAIM_FLOCK : CLAIM_FCNTL, true);
    else if (what < 6)
        root_close(claim.handle ? claim.handle : handle);
    else if (claim.token && what == 6)
        root_submit((struct command){.type = COMMAND_LOSE, .token = claim.token});
    else if (claim.token)
        revoke_claim(claim.token);
}

static void disturb(void)
{
    const uint64_t what = random_below(64);
    if (what < 20)
        report_end((enum holder_ending)random_below(ENDING_CONTAINER + 1));
    else if (what < 40)
        expires();
    else if (what < 52)
        root_break(path);
    else if (what < 56)
        table_fixture_start(root.fixture, root.node, (uint8_t)(random_below(2) ? root.node : 9));
    else if (what < 60)
        sets_pattern();
    else if (what < 62)
        root_submit(
            (struct command){.type = COMMAND_SET_LOCKFILES, .cluster.lockfiles = span_of("")});
    else if (what < 63)
        root_submit((struct command){.type = COMMAND_FORMAT, .cluster.format = FORMAT});
    else
        root_submit((struct command){.type = COMMAND_LEAVE, .member.id = root.node});
}

/* Each step is one command, after which the fixture checks the invariant. */
static void step(void)
{
    const uint64_t what = random_below(10);
    draw_caller();
    path = paths[random_below(random_below(2) ? PATHS : 1)];
    const int before = phase_at(path);
    const int64_t inode = root_find(path);
    if (inode && !lock_table_is_lockfile(root.fixture->table, (uint64_t)inode) && !random_below(4))
        unlinks(); /* or most steps would concern ordinary files */
    else if (what < 5 || !inode)
        change_name(paths[random_below(PATHS)]);
    else if (what < 9)
        change_lock();
    else
        disturb();
    if (phase_at(path) != before && phase_at(path) != GONE)
        entered[phase_at(path)]++;
}

static void run(uint64_t seed)
{
    random_state = seed;
    begin((enum fence_mode)random_below(FENCE_ALL + 1));
    for (uint64_t id = ROOT_NODES; id; id--)
        root_submit((struct command){.type = COMMAND_MEMBER, .member = {id, .identity = 10 + id}});
    if (!random_below(4))
        root_submit((struct command){.type = COMMAND_FORMAT,
                                     .cluster.format = FORMAT_OLDEST + random_below(2)});
    root.skips_snapshots = seed % 16;
    for (int i = 0; i < STEPS; i++)
        step();
}

static void test_random(void)
{
    const uint64_t seed = from_environment("SEED", (uint64_t)time(NULL));
    tap_note("SEED=%llu", (unsigned long long)seed);
    for (uint64_t i = 0; i < from_environment("RUNS", RUNS); i++)
        run(seed * RUNS + i);
    for (int phase = 0; phase < PHASES; phase++)
        tap_ok(entered[phase], "random commands have made a name %s %u times", phase_names[phase],
               entered[phase]);
}

int main(void)
{
    test_table();
    test_invariant();
    test_random();
    tap_equal(root_wrong_snapshots, 0, "every snapshot restores the same table");
    root_end();
    return tap_done();
}
