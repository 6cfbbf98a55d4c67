/*
 * Sends a node random requests for fcntl locks, forced releases, settings and delays, and checks
 * its replies and counters.
 *
 * Each process is one lock owner. Its threads use its own and inherited descriptors, and closing
 * any descriptor of a file releases the process's locks on that file. After each step the test
 * checks that:
 * - no byte has more holders than the highest limit that its lock has ever had;
 * - a lock that nobody can be holding is never reported as held;
 * - the node's counters match the lock table.
 *
 * From time to time everything is released, and the counters must return to zero.
 *
 * SEED repeats a run, and STEPS sets its length. A failure prints both.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/node_internal.h"
#include "fs/node/replicated_log/replica_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "fs/node/session/session_internal.h"
#include "tests/lib/random_node.h"
#include "tests/lib/tap.h"

enum {
    DIRS = 3,
    NAMES = 2,
    BYTES = 3,
    FILES = 10,
    PIDS = 4,
    SLOTS = FIXTURE_SLOTS,
    SETTLE_MS = 9000
};

static const struct node_limits limits = {
    .table =
        {
            .locks = 8,
            .claims = 10,
            .waiters = 6,
            .sessions = 2,
            .names_bytes = 256,
            .contents_bytes = 8192,
        },
    .handles = 16,
    .requests = SLOTS,
    .inodes = 24,
    .pending_entries = 256,
    .pending_bytes = 1 << 18,
};

/* What a process has by fcntl of a byte of a file. The last byte is all that follow. */
struct lock {
    uint64_t sent[4];
    uint64_t settled[4];
    int open[4];
    enum node_flock mode;
};

struct file {
    bool used;
    bool created; /* relies on its claim by creating */
    bool asked;
    uint64_t number;
    uint64_t inode;
    int dir;
    int name;
    int pid; /* its place */
    int requests;
};

struct asked {
    uint64_t sent;
    enum node_op op;
    enum node_flock how;
    int from; /* by fcntl: the first byte, and the last one */
    int to;
    int file;
    int dir;
    int name;
    int pid;
    uint32_t limit;
    bool used;
    bool tainted;
    bool free;
};

static const char *const names[NAMES] = {"one", "two"};
static const char *const dir_names[DIRS] = {"", "first", "second"};

static uint64_t dirs[DIRS];
static uint32_t limit_max[DIRS];
static struct lock locks[PIDS][DIRS][NAMES][BYTES];
static uint64_t taken_away[DIRS][NAMES];
static struct file files[FILES];
static struct asked slots[SLOTS];
static uint32_t pids[PIDS];
static uint32_t next_pid;
static uint64_t order;
static bool draining;
static uint64_t granted, refused, interrupted, ended, forced, restarts, quiets, parts;

static struct random_node run;

#define fail(...) random_node_fail(&run, __VA_ARGS__)

static uint32_t below(uint32_t bound)
{
    return random_node_below(&run, bound);
}

static bool one_in(uint32_t n)
{
    return random_node_one_in(&run, n);
}

/* What is counted */

static uint32_t unseen_claims(uint64_t lock, const char *name)
{
    struct claim_view view;
    uint32_t count = 0;
    for (uint64_t after = 0; lock_table_next_claim(run.fixture->node->table, lock, after, &view);
         after = view.token)
        count += (!name || strcmp(view.name, name) == 0) &&
                 !local__visible_claim(run.fixture->node->requests, &view);
    return count;
}

static void check_inode(uint32_t slot)
{
    const struct node *node = run.fixture->node;
    const struct kernel_inode *inode = tree_at(&node->requests->tree, slot);
    char buffer[LIMIT_NAME_BYTES + 1] = "";
    const struct span copy = TREE_NAME(&node->requests->tree, inode);
    memcpy(buffer, copy.data, copy.len);
    uint32_t unseen = unseen_claims(inode->lock, inode->parent ? buffer : NULL);
    if (unseen &&
        !local__may_hide(node->requests, inode->lock, (struct span){buffer, strlen(buffer)}))
        fail("%u claims on '%s' are hidden, and the node knows of none", unseen, buffer);
}

static void check_counts(void)
{
    const struct node *node = run.fixture->node;
    uint32_t open = 0, claims = 0, hidden = 0, slot;
    EACH_SLOT (i, &node->requests->handles) {
        const struct handle *handle = local__handle_at(node->requests, i);
        if (!handle->type)
            continue;
        open += handle_is_open(handle);
        claims += (handle->create.token != 0) + (handle->flock.token != 0);
    }
    claims += node->requests->fcntl_records.used;
    if (node->session->claims_reported != claims || open != node->requests->open_files.used)
        fail("claims %u %u, open %u %u", node->session->claims_reported, claims, open,
             node->requests->open_files.used);
    for (int dir = 0; dir < DIRS; dir++) {
        if (!tree_inode(&node->requests->tree, dirs[dir]))
            continue; /* the kernel does not know the directory at present */
        slot = tree_slot(dirs[dir]);
        check_inode(slot);
        uint64_t lock = tree_at(&node->requests->tree, slot)->lock;
        hidden += unseen_claims(lock, NULL);
        for (int name = 0; name < NAMES; name++) {
            struct span span = {names[name], strlen(names[name])};
            if ((slot = tree_find_name(&node->requests->tree, lock, span)))
                check_inode(slot);
        }
    }
    if (claims + hidden != session_claims_held(node->session))
        fail("callers have %u claims and %u are hidden, but the table has %u", claims, hidden,
             session_claims_held(node->session));
    if (run.fixture->failed)
        fail("the node gave up: %s", run.fixture->failed);
}

static void step(struct node_event event)
{
    random_node_step(&run, event);
}

/* What is relied on */

static bool is_at(int dir, int name, int other_name)
{
    return dir != 0 || name == other_name;
}

/* The mode in which a process relies on a byte of a file. */
static enum node_flock relies_on(int pid, int dir, int name, int byte)
{
    for (int i = 0; i < FILES; i++)
        if (files[i].used && files[i].created && files[i].pid == pid && files[i].dir == dir &&
            files[i].name == name)
            return NODE_FLOCK_EXCLUSIVE;
    return locks[pid][dir][name][byte].mode;
}

static void check_byte(int dir, int name, int byte)
{
    uint32_t exclusive = 0, shared = 0;
    for (int pid = 0; pid < PIDS; pid++) {
        for (int i = 0; i < NAMES; i++) {
            enum node_flock mode = is_at(dir, name, i) ? relies_on(pid, dir, i, byte) : 0;
            exclusive += mode == NODE_FLOCK_EXCLUSIVE;
            shared += mode == NODE_FLOCK_SHARED;
        }
    }
    if (exclusive + (shared != 0) > limit_max[dir])
        fail("%u hold byte %d of %s/%s exclusively, %u share it", exclusive, byte, dir_names[dir],
             names[name], shared);
}

static void check_exclusion(void)
{
    for (int dir = 0; dir < DIRS; dir++)
        for (int name = 0; name < (dir ? 1 : NAMES); name++)
            for (int byte = 0; byte < BYTES; byte++)
                check_byte(dir, name, byte);
}

static bool loss_is_in_flight(struct session *session)
{
    struct command command;
    for (uint64_t seq = session_applied_seq(session) + 1; seq <= session_seq(session); seq++) {
        session_get_command(session, seq, &command);
        if (command.type == COMMAND_LOSE)
            return true;
    }
    return false;
}

/* Whether there is a delay, or a loss is in flight that may begin one in this directory. */
static bool may_be_delayed(int dir)
{
    const struct node *node = run.fixture->node;
    const struct kernel_inode *inode = tree_at(&node->requests->tree, tree_slot(dirs[dir]));
    struct delay_view delay;
    struct lock_view lock;
    return lock_table_next_delay_in(node->table, 0, 0, &delay) ||
           (loss_is_in_flight(node->session) &&
            lock_table_get_lock(node->table, inode->lock, &lock) && lock.delay_ms);
}

static bool nobody_can_hold(int dir, int name)
{
    if (may_be_delayed(dir))
        return false;
    for (int i = 0; i < FILES; i++)
        if (files[i].used && files[i].asked && files[i].dir == dir &&
            is_at(dir, name, files[i].name))
            return false;
    for (int slot = 1; slot < SLOTS; slot++)
        if (slots[slot].used && slots[slot].dir == dir)
            return false;
    return true;
}

/* Answers */

/* Somebody else may have asked for the byte since, or been given it. */
static void byte_answered(const struct asked *asked, int byte, int error)
{
    struct lock *lock = &locks[asked->pid][asked->dir][asked->name][byte];
    lock->open[asked->how]--;
    if (error == -EINTR || error == -ETIMEDOUT)
        lock->settled[asked->how] = run.fixture->write;
    bool stands = !asked->tainted && asked->sent > taken_away[asked->dir][asked->name];
    for (int how = NODE_FLOCK_SHARED; how <= NODE_FLOCK_UNLOCK; how++)
        if (how != (int)asked->how && lock->sent[how] > asked->sent)
            stands = false;
    if (!error && stands && asked->how != NODE_FLOCK_UNLOCK) {
        lock->mode = asked->how;
        granted++;
    }
}

static void answered(int slot)
{
    struct asked asked = slots[slot];
    const struct node_reply *reply = fixture_reply(run.fixture, (uint32_t)slot);
    int error = reply->type == NODE_REPLY_ERROR ? reply->error : 0;
    if (reply->uncommitted)
        error = -ETIMEDOUT; /* like a command that timed out, the unlock is applied later */
    slots[slot].used = false;
    if (asked.file >= 0)
        files[asked.file].requests--;
    if ((error == -EEXIST || error == -EWOULDBLOCK) && asked.op != NODE_OP_MKDIR) {
        refused++;
        if (asked.free)
            fail("%s/%s is held, and nobody can hold it", dir_names[asked.dir], names[asked.name]);
    }
    interrupted += error == -EINTR;
    if (asked.op == NODE_OP_SETLK) {
        for (int byte = asked.from; byte <= asked.to; byte++)
            byte_answered(&asked, byte, error);
        parts += !error && asked.how != NODE_FLOCK_UNLOCK && asked.to - asked.from < BYTES - 1;
    } else if (asked.op == NODE_OP_CREATE && !error) {
        int at = 0;
        while (files[at].used)
            at++;
        bool exclusive = asked.how == NODE_FLOCK_EXCLUSIVE;
        files[at] =
            (struct file){.used = true,
                          .number = reply->handle,
                          .inode = reply->inode,
                          .dir = asked.dir,
                          .name = asked.name,
                          .pid = asked.pid,
                          .asked = exclusive,
                          .created = exclusive && asked.sent > taken_away[asked.dir][asked.name]};
        granted += exclusive;
    }
}

static void collect(void)
{
    for (int slot = 1; slot < SLOTS; slot++)
        if (slots[slot].used && run.fixture->answered[slot])
            answered(slot);
    check_exclusion();
}

/* Requests */

static void ask(int slot, struct asked asked, struct node_request request)
{
    asked.used = true;
    asked.op = request.op;
    asked.sent = ++order;
    slots[slot] = asked;
    if (asked.file >= 0)
        files[asked.file].requests++;
    fixture_request(run.fixture, request, (uint32_t)slot, pids[asked.pid]);
    check_counts();
    collect();
}

static struct file *some_file(void)
{
    for (int tries = 0; tries < 8; tries++) {
        struct file *file = &files[below(FILES)];
        if (file->used)
            return file;
    }
    return NULL;
}

static void do_create(int slot)
{
    struct asked asked = {.file = -1,
                          .dir = (int)below(DIRS),
                          .name = (int)below(NAMES),
                          .pid = (int)below(PIDS),
                          .how = one_in(3) ? NODE_FLOCK_EXCLUSIVE : 0};
    int count = 0;
    for (int i = 0; i < FILES; i++)
        count += files[i].used;
    for (int i = 1; i < SLOTS; i++)
        count += slots[i].used && slots[i].op == NODE_OP_CREATE;
    if (count >= FILES)
        return;
    asked.free = asked.how && nobody_can_hold(asked.dir, asked.name);
    struct node_request request = {.op = NODE_OP_CREATE,
                                   .inode = dirs[asked.dir],
                                   .name = {names[asked.name], strlen(names[asked.name])},
                                   .open = {.exclusive = asked.how != 0, .write = true},
                                   .mode = 0644};
    ask(slot, asked, request);
}

static void byte_asked(struct asked *asked, struct lock *lock)
{
    for (int how = NODE_FLOCK_SHARED; how <= NODE_FLOCK_UNLOCK; how++)
        if (how != (int)asked->how &&
            (lock->open[how] || lock->settled[how] > run.fixture->durable))
            asked->tainted = true;
    lock->sent[asked->how] = order + 1;
    lock->open[asked->how]++;
    if (asked->how != lock->mode)
        lock->mode = 0;
}

static void do_setlk(int slot)
{
    struct file *file = some_file();
    if (!file || file->requests >= 3)
        return;
    int pid = !file->created && one_in(8) ? (int)below(PIDS) : file->pid;
    struct asked asked = {.file = (int)(file - files),
                          .dir = file->dir,
                          .name = file->name,
                          .pid = pid,
                          .how = (enum node_flock)(1 + below(3))};
    asked.from = one_in(2) ? (int)below(BYTES) : 0;
    asked.to = one_in(2) ? asked.from + (int)below((uint32_t)(BYTES - asked.from)) : BYTES - 1;
    asked.free = asked.how != NODE_FLOCK_UNLOCK && nobody_can_hold(file->dir, file->name);
    for (int byte = asked.from; byte <= asked.to; byte++)
        byte_asked(&asked, &locks[pid][file->dir][file->name][byte]);
    struct node_request request = {
        .op = NODE_OP_SETLK, .inode = file->inode, .handle = file->number};
    request.fcntl.how = asked.how;
    request.fcntl.wait = one_in(2);
    request.fcntl.start = (uint64_t)asked.from;
    request.fcntl.end = asked.to == BYTES - 1 ? UINT64_MAX : (uint64_t)asked.to;
    request.fcntl.owner = pids[pid];
    file->asked = true;
    ask(slot, asked, request);
}

static void flush(const struct file *file, int pid)
{
    struct node_request request = {
        .slot = NODE_NO_SLOT, .op = NODE_OP_FLUSH, .inode = file->inode, .handle = file->number};
    request.fcntl.owner = pids[pid];
    order++;
    for (int byte = 0; byte < BYTES; byte++) {
        struct lock *lock = &locks[pid][file->dir][file->name][byte];
        lock->mode = 0;
        lock->sent[NODE_FLOCK_UNLOCK] = order;
        lock->settled[NODE_FLOCK_UNLOCK] = run.fixture->write + 1;
    }
    fixture_step(run.fixture, &(struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    check_counts();
}

static void close_file(struct file *file)
{
    for (int pid = 0; pid < PIDS; pid++)
        flush(file, pid);
    struct node_request request = {
        .op = NODE_OP_RELEASE, .slot = NODE_NO_SLOT, .inode = file->inode, .handle = file->number};
    file->used = false;
    step((struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    step((struct node_event){.type = NODE_EVENT_FORGET, .forget = {file->inode, 1}});
}

static bool is_busy(int pid)
{
    for (int slot = 1; slot < SLOTS; slot++)
        if (slots[slot].used && slots[slot].pid == pid)
            return true;
    return false;
}

static void end_process(int pid)
{
    if (is_busy(pid))
        return;
    for (int i = 0; i < FILES; i++) {
        if (!files[i].used)
            continue;
        flush(&files[i], pid);
        if (files[i].pid != pid)
            continue;
        if (!files[i].requests && one_in(2))
            close_file(&files[i]);
    }
    struct process process = {.pid = pids[pid], .start = (uint64_t)pids[pid] * 10};
    step((struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = process});
    for (int i = 0; i < FILES; i++) /* children have inherited what is open */
        if (files[i].used && files[i].pid == pid && files[i].created)
            return;
    memset(locks[pid], 0, sizeof locks[pid]);
    pids[pid] = ++next_pid;
    ended++;
}

static void take_away(int dir, int name)
{
    taken_away[dir][name] = ++order;
    for (int pid = 0; pid < PIDS; pid++) {
        for (int byte = 0; byte < BYTES; byte++)
            locks[pid][dir][name][byte].mode = 0;
    }
    for (int i = 0; i < FILES; i++)
        if (files[i].used && files[i].dir == dir && files[i].name == name)
            files[i].created = false;
}

static void do_force(int slot)
{
    struct file *file = some_file();
    if (!file || file->requests >= 3)
        return;
    struct asked asked = {
        .file = (int)(file - files), .dir = file->dir, .name = file->name, .pid = file->pid};
    take_away(file->dir, file->name);
    forced++;
    ask(slot, asked,
        (struct node_request){
            .op = NODE_OP_IOC_FORCE, .inode = file->inode, .handle = file->number});
}

static void do_unlink(int slot)
{
    struct asked asked = {
        .file = -1, .dir = (int)below(DIRS), .name = (int)below(NAMES), .pid = (int)below(PIDS)};
    const char *name = names[asked.name];
    take_away(asked.dir, asked.name);
    ask(slot, asked,
        (struct node_request){
            .op = NODE_OP_UNLINK, .inode = dirs[asked.dir], .name = {name, strlen(name)}});
}

static int set(int dir, const char *setting, const char *text)
{
    uint64_t inode;
    bool before = run.fixture->auto_persist;
    run.fixture->auto_persist = true;
    if (fixture_lookup(run.fixture, dirs[dir], setting, &inode))
        fail("%s is not there", setting);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    const struct node_reply *reply = fixture_request(run.fixture, open, 0, 1);
    if (reply->type != NODE_REPLY_OPENED)
        fail("%s cannot be opened", setting);
    uint64_t handle = reply->handle;
    int error = fixture_write(run.fixture, inode, handle, text);
    fixture_persist(run.fixture);
    fixture_release(run.fixture, inode, handle);
    step((struct node_event){.type = NODE_EVENT_FORGET, .forget = {inode, 1}});
    run.fixture->auto_persist = before;
    collect();
    return error;
}

static void do_set(void)
{
    int dir = 1 + (int)below(DIRS - 1);
    uint32_t limit = 1 + below(3);
    char text[8];
    snprintf(text, sizeof text, "%u", limit);
    if (limit_max[dir] < limit)
        limit_max[dir] = limit;
    if (one_in(2))
        set(dir, ".limit", text);
    else if (one_in(2))
        set(dir, ".delay", one_in(3) ? "2" : "0");
}

static void persist(bool all)
{
    uint64_t most = random_node_unwritten(&run);
    if (most)
        random_node_persist(&run, all ? most : 1 + below((uint32_t)most));
}

static bool is_used(uint32_t slot)
{
    return slots[slot].used;
}

static void find_dirs(void)
{
    dirs[0] = NODE_ROOT_INODE;
    for (int dir = 1; dir < DIRS; dir++)
        if (fixture_lookup(run.fixture, NODE_ROOT_INODE, dir_names[dir], &dirs[dir]))
            fail("%s is gone", dir_names[dir]);
}

static void forget_all(void)
{
    memset(files, 0, sizeof files);
    memset(slots, 0, sizeof slots);
    memset(locks, 0, sizeof locks);
    draining = false;
}

/* Records of a snapshot lead to an equal table. */
static void check_snapshot(void)
{
    struct node_config config = run.fixture->node->step.config;
    void *memory = calloc(1, node_size(&limits)); /* what is not touched costs nothing */
    struct node *other = node_init(memory, &limits, &config);
    struct node_cursor cursor = {0};
    struct node_restoring restoring = {0};
    static char buffer[LIMIT_SNAPSHOT_RECORD_BYTES];
    size_t len;
    while ((len = node_save(run.fixture->node, &cursor, buffer)))
        if (!node_restore(other, &restoring, (struct span){buffer, len}))
            fail("a record of a snapshot is refused");
    if (!node_is_restored(other, &restoring) ||
        lock_table_digest(other->table) != lock_table_digest(run.fixture->node->table))
        fail("a snapshot leads elsewhere");
    free(memory);
}

static void restart(void)
{
    forget_all();
    fixture_restart(run.fixture, &limits);
    run.fixture->auto_persist = false;
    find_dirs();
    check_counts();
    restarts++;
}

static void close_all(void)
{
    for (int turn = 0; turn < 2 * FILES; turn++) {
        persist(true);
        for (uint32_t slot = 1; slot < SLOTS; slot++)
            if (slots[slot].used)
                step(
                    (struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = slot}});
        collect();
        for (int i = 0; i < FILES; i++)
            if (files[i].used && !files[i].requests)
                close_file(&files[i]);
        for (int pid = 0; pid < PIDS; pid++)
            end_process(pid);
    }
    persist(true);
    random_node_let_time_pass(&run, SETTLE_MS);
    persist(true);
}

static void go_quiet(void)
{
    bool drain = one_in(4);
    if (drain)
        step((struct node_event){.type = NODE_EVENT_DRAIN});
    collect();
    close_all();
    for (int dir = 1; dir < DIRS; dir++)
        step((struct node_event){.type = NODE_EVENT_FORGET, .forget = {dirs[dir], 1}});
    random_node_check_quiet(&run, 1);
    find_dirs();
    if (drain && !run.fixture->drained)
        fail("drain does not end");
    quiets++;
    if (drain)
        restart();
}

/* How eager the disk is, so that much is in flight now and then. */
static uint32_t eagerness;

static void random_step(void)
{
    int slot = 1;
    uint32_t choice = below(100);
    if (one_in(100))
        eagerness = below(4);
    while (slot < SLOTS && slots[slot].used)
        slot++;
    if (slot == SLOTS)
        choice = 75 + below(25);
    if (choice < 14) {
        run.what = "create";
        do_create(slot);
    } else if (choice < 50) {
        run.what = "setlk";
        do_setlk(slot);
    } else if (choice < 60) {
        run.what = "close";
        struct file *file = some_file();
        if (file && !file->requests)
            close_file(file);
    } else if (choice < 64) {
        run.what = "flush";
        struct file *file = some_file();
        if (file)
            flush(file, one_in(2) ? file->pid : (int)below(PIDS));
        collect();
    } else if (choice < 66) {
        run.what = "force";
        do_force(slot);
    } else if (choice < 68) {
        run.what = "unlink";
        do_unlink(slot);
    } else if (choice < 71) {
        run.what = "end";
        end_process((int)below(PIDS));
    } else if (choice < 72) {
        run.what = "set";
        do_set();
    } else if (choice < 80) {
        run.what = "interrupt";
        random_node_interrupt(&run, is_used);
    } else if (choice < 84) {
        run.what = "time";
        random_node_let_time_pass(&run, one_in(4) ? 2500 : below(100));
    } else if (choice < 98) {
        run.what = "persist";
        if (below(4) <= eagerness)
            persist(one_in(4));
    } else if (one_in(8)) {
        run.what = "snapshot";
        check_snapshot();
    } else if (one_in(20)) {
        run.what = "restart";
        restart();
    } else if (one_in(20)) {
        run.what = "quiet";
        go_quiet();
    }
}

static void run_round(void)
{
    run.fixture = fixture_open(&limits);
    forget_all();
    memset(taken_away, 0, sizeof taken_away);
    for (int pid = 0; pid < PIDS; pid++)
        pids[pid] = ++next_pid;
    dirs[0] = NODE_ROOT_INODE;
    for (int dir = 0; dir < DIRS; dir++) {
        limit_max[dir] = 1;
        if (dir && fixture_mkdir(run.fixture, NODE_ROOT_INODE, dir_names[dir], &dirs[dir]))
            fail("mkdir");
    }
    run.fixture->auto_persist = false;
    for (int i = 0; i < 4000 && run.step_number < run.steps_max; i++, run.step_number++)
        random_step();
    run.what = "quiet";
    go_quiet();
    fixture_close(run.fixture);
}

int main(void)
{
    run.stepped = check_counts;
    run.collect = collect;
    random_node_begin(&run, 250000);
    while (run.step_number < run.steps_max)
        run_round();
    tap_ok(true, "%" PRIu64 " random steps", run.step_number);
    tap_ok(granted && refused && interrupted && ended && forced && restarts && quiets && parts,
           "granted %" PRIu64 ", refused %" PRIu64 ", interrupted %" PRIu64 ", ended %" PRIu64
           ", forced %" PRIu64 ", restarts %" PRIu64 ", quiet %" PRIu64 ", parts of files %" PRIu64,
           granted, refused, interrupted, ended, forced, restarts, quiets, parts);
    return tap_done();
}
