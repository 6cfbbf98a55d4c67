/*
 * Tests that the cost of a request does not grow with the number of objects that a user has
 * created. Otherwise one user could stall the node, which has a single thread.
 *
 * Instead of measuring time, the test uses a build of the node that counts executed basic blocks.
 * Each case creates n objects, then 10 n, and compares the cost of the same requests. Some requests
 * may visit every object once; LIMIT_READ_WORK limits how many of those are served in one step.
 */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/reserved_names.h"
#include "fs/lockfs.h"
#include "fs/node/node.h"
#include "fs/state/saving/backup.h"
#include "interleavings.h"
#include "tests/lib/tap.h"

void __sanitizer_cov_trace_pc(void);

static uint64_t blocks;

void __sanitizer_cov_trace_pc(void)
{
    blocks++;
}

enum {
    FEW = 400,
    MANY = 10 * FEW,
    SLOTS = MANY + 100,
    PROBE = SLOTS - 1, /* the slot of requests that are answered at once */
    USER = 1000,
    /* Trees and hash tables may take a little longer with more in them. */
    GROWTH_MAX = 3,
    LINEAR_GROWTH_MAX = 20,
    NOISE_BLOCKS = 3000,
    CROSSWISE = 50,
    /* A request that is about to wait, with the searches for a deadlock that it causes. */
    SEARCH_MAX = 100 * LIMIT_DEADLOCK_STEPS,
};

struct fixture {
    struct node *node;
    void *memory;
    uint64_t now_ms;
    uint64_t write;
    uint64_t durable;
    uint64_t longest; /* blocks of one step */
    bool failed;
    struct node_reply replies[SLOTS];
    bool answered[SLOTS];
    /* What the case made. */
    uint64_t lock;
    uint64_t inode;
    uint64_t handles[SLOTS];
    uint64_t holder; /* whom the others wait for */
    uint64_t crossing[2];
    uint32_t count; /* of things that will be made */
};

static void sink(void *context, const struct node_action *action)
{
    struct fixture *fixture = context;
    if (action->type == NODE_ACTION_PERSIST_STATE)
        fixture->write = action->persist_state.write;
    else if (action->type == NODE_ACTION_PERSIST_ENTRY)
        fixture->write = action->persist_entry.write;
    else if (action->type == NODE_ACTION_FAILED)
        fixture->failed = true;
    if (action->type == NODE_ACTION_REPLY) {
        fixture->replies[action->reply.slot] = action->reply;
        fixture->answered[action->reply.slot] = true;
    }
}

static void step_once(struct fixture *fixture, struct node_event *event)
{
    const uint64_t before = blocks;
    event->now_ms = fixture->now_ms;
    event->wall_ms = 1700000000000 + (int64_t)fixture->now_ms;
    event->log_room = event->snapshot_room = UINT64_MAX / 2;
    node_step(fixture->node, event, sink, fixture);
    if (blocks - before > fixture->longest)
        fixture->longest = blocks - before;
}

static void step(struct fixture *fixture, struct node_event event)
{
    step_once(fixture, &event);
    while (fixture->durable < fixture->write) {
        fixture->durable = fixture->write;
        step_once(fixture, &(struct node_event){.type = NODE_EVENT_PERSISTED,
                                                .persisted = {fixture->durable}});
    }
}

static struct fixture *fixture_open(void)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    const struct node_config config = {.id = 1,
                                       .incarnation = 1,
                                       .file_device = 1,
                                       .file_inode = 1,
                                       .ttl_ms = 3600 * 1000,
                                       .op_timeout_ms = 5000,
                                       .version = "test"};
    fixture->memory = calloc(1, node_size(&node_limits_default));
    fixture->now_ms = 1000000;
    fixture->node = node_init(fixture->memory, &node_limits_default, &config);
    step(fixture, (struct node_event){.type = NODE_EVENT_START});
    return fixture;
}

static void fixture_close(struct fixture *fixture)
{
    free(fixture->memory);
    free(fixture);
}

/* Requests */

static const struct node_reply *ask(struct fixture *fixture, uint32_t slot, uint32_t pid,
                                    struct node_request request)
{
    request.slot = slot;
    request.process = (struct process){.pid = pid, .start = pid, .comm = "test"};
    request.uid = request.account = USER;
    fixture->answered[slot] = false;
    step(fixture, (struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    return fixture->answered[slot] ? &fixture->replies[slot] : NULL;
}

static struct span numbered(char *buffer, uint32_t number)
{
    return (struct span){buffer, (size_t)snprintf(buffer, 16, "n%u", number)};
}

static uint64_t lookup(struct fixture *fixture, uint64_t parent, const char *name)
{
    const struct node_reply *reply = ask(
        fixture, PROBE, 1,
        (struct node_request){.op = NODE_OP_LOOKUP, .inode = parent, .name = {name, strlen(name)}});
    return reply->type == NODE_REPLY_ENTRY ? reply->inode : 0;
}

static uint64_t make_lock(struct fixture *fixture, uint64_t parent, const char *name, uint32_t mode)
{
    return ask(fixture, PROBE, 1,
               (struct node_request){.op = NODE_OP_MKDIR,
                                     .inode = parent,
                                     .name = {name, strlen(name)},
                                     .mode = mode})
        ->inode;
}

static uint64_t create(struct fixture *fixture, uint64_t lock, struct span name, bool exclusive,
                       uint32_t pid)
{
    const struct node_reply *reply =
        ask(fixture, PROBE, pid,
            (struct node_request){.op = NODE_OP_CREATE,
                                  .inode = lock,
                                  .name = name,
                                  .mode = 0666,
                                  .open = {.exclusive = exclusive, .write = true}});
    fixture->inode = reply->inode;
    return reply->type == NODE_REPLY_CREATED ? reply->handle : 0;
}

static void release(struct fixture *fixture, uint64_t handle)
{
    ask(fixture, PROBE, 1, (struct node_request){.op = NODE_OP_RELEASE, .handle = handle});
}

static int flock(struct fixture *fixture, uint32_t slot, uint64_t handle, enum node_flock how,
                 bool wait, uint32_t pid)
{
    const struct node_reply *reply = ask(
        fixture, slot, pid,
        (struct node_request){
            .op = NODE_OP_FLOCK, .inode = fixture->inode, .handle = handle, .flock = {how, wait}});
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int setlk(struct fixture *fixture, uint32_t slot, enum node_op op, uint64_t owner,
                 enum node_flock how, bool wait, uint64_t start, uint64_t end)
{
    const struct node_reply *reply =
        ask(fixture, slot, (uint32_t)owner,
            (struct node_request){.op = op,
                                  .inode = fixture->inode,
                                  .handle = fixture->handles[0],
                                  .fcntl = {how, wait, owner, start, end}});
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static void flush(struct fixture *fixture, uint64_t handle, uint64_t owner)
{
    ask(fixture, PROBE, (uint32_t)owner,
        (struct node_request){.op = NODE_OP_FLUSH,
                              .inode = fixture->inode,
                              .handle = handle,
                              .fcntl = {.owner = owner}});
}

/* Opens a control file, reads a page, and closes it. Returns 0 or a negative errno. */
static int read_control_at(struct fixture *fixture, uint64_t lock, const char *name, uint32_t pid,
                           uint64_t offset)
{
    const uint64_t inode = lookup(fixture, lock, name);
    const struct process reader = {.pid = pid, .start = pid};
    const uint64_t handle =
        ask(fixture, PROBE, pid, (struct node_request){.op = NODE_OP_OPEN, .inode = inode})->handle;
    const int error = ask(fixture, PROBE, pid,
                          (struct node_request){.op = NODE_OP_READ,
                                                .inode = inode,
                                                .handle = handle,
                                                .ancestors = &reader,
                                                .ancestors_count = 1,
                                                .read = {.offset = offset, .size = 4096}})
                          ->error;
    release(fixture, handle);
    return error;
}

static void read_control(struct fixture *fixture, uint64_t lock, const char *name, uint32_t pid)
{
    read_control_at(fixture, lock, name, pid, 0);
}

static void list(struct fixture *fixture, uint64_t inode)
{
    const uint64_t handle =
        ask(fixture, PROBE, 1, (struct node_request){.op = NODE_OP_OPENDIR, .inode = inode})
            ->handle;
    uint64_t offset = 0;
    /* Some pages, of which the later ones begin behind many names. */
    for (int page = 0; page < 4; page++) {
        const struct node_reply *reply =
            ask(fixture, PROBE, 1,
                (struct node_request){
                    .op = NODE_OP_READDIR, .inode = inode, .handle = handle, .readdir = {offset}});
        if (!reply->dirents_count)
            break;
        offset = reply->dirents[reply->dirents_count - 1].next;
    }
    ask(fixture, PROBE, 1, (struct node_request){.op = NODE_OP_RELEASEDIR, .handle = handle});
}

/* Cases: `make` makes the i-th thing, `use` asks for whatever may meet them. */

struct use {
    const char *what;
    void (*act)(struct fixture *fixture, uint32_t count);
};

struct work {
    const char *what;
    void (*begin)(struct fixture *fixture);
    void (*make)(struct fixture *fixture, uint32_t i);
    struct use uses[12];
};

static void begin_file(struct fixture *fixture)
{
    fixture->lock = make_lock(fixture, NODE_ROOT_INODE, "lock", 0777);
    fixture->handles[0] = create(fixture, fixture->lock, (struct span){"f", 1}, false, 1);
}

static void in_root(struct fixture *fixture)
{
    fixture->lock = NODE_ROOT_INODE;
}

static void lock_byte(struct fixture *fixture, uint32_t i)
{
    const int error =
        setlk(fixture, PROBE, NODE_OP_SETLK, 7, NODE_FLOCK_EXCLUSIVE, false, 2 * i, 2 * i);
    assert(!error);
}

static void lock_one_byte(struct fixture *fixture, uint32_t count)
{
    lock_byte(fixture, count);
}

static void unlock_byte(struct fixture *fixture, uint32_t count)
{
    setlk(fixture, PROBE, NODE_OP_SETLK, 7, NODE_FLOCK_UNLOCK, false, count, count);
}

static void getlk_byte(struct fixture *fixture, uint32_t count)
{
    setlk(fixture, PROBE, NODE_OP_GETLK, 8, NODE_FLOCK_EXCLUSIVE, false, count, count + 10);
}

static void wait_for_byte(struct fixture *fixture, uint32_t count)
{
    setlk(fixture, count, NODE_OP_SETLK, 8, NODE_FLOCK_EXCLUSIVE, true, count, count + 1);
    step(fixture, (struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = count}});
}

static void close_copy(struct fixture *fixture, uint32_t count)
{
    (void)count;
    flush(fixture, fixture->handles[0], 9);
}

static void end_process(struct fixture *fixture, uint32_t count)
{
    const struct process process = {.pid = 777, .start = 777};
    (void)count;
    step(fixture, (struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = process});
}

static void read_token(struct fixture *fixture, uint32_t count)
{
    read_control(fixture, fixture->lock, "token", count + 1);
}

static void read_token_of_own(struct fixture *fixture, uint32_t count)
{
    read_control(fixture, fixture->lock, "token", count / 2 + 10);
}

static void read_holders(struct fixture *fixture, uint32_t count)
{
    (void)count;
    read_control(fixture, fixture->lock, "holders", 1);
}

static void read_waiters(struct fixture *fixture, uint32_t count)
{
    (void)count;
    read_control(fixture, fixture->lock, "waiters", 1);
}

static void read_status(struct fixture *fixture, uint32_t count)
{
    (void)count;
    read_control(fixture, lookup(fixture, NODE_ROOT_INODE, ".lockfs"), "status", 1);
}

static void list_lock(struct fixture *fixture, uint32_t count)
{
    (void)count;
    list(fixture, fixture->lock);
}

static void share_file(struct fixture *fixture, uint32_t i)
{
    const uint64_t handle = create(fixture, fixture->lock, (struct span){"f", 1}, false, i + 10);
    const int error = flock(fixture, PROBE, handle, NODE_FLOCK_SHARED, false, i + 10);
    assert(!error);
    fixture->handles[i] = handle;
}

static void share_once_more(struct fixture *fixture, uint32_t count)
{
    share_file(fixture, count);
    release(fixture, fixture->handles[count]);
}

static void convert(struct fixture *fixture, uint32_t count)
{
    flock(fixture, PROBE, fixture->handles[count / 2], NODE_FLOCK_EXCLUSIVE, false, count / 2 + 10);
}

static void claim_in_vain(struct fixture *fixture, uint32_t count)
{
    (void)count;
    create(fixture, fixture->lock, (struct span){"f", 1}, true, 5);
}

static void close_one(struct fixture *fixture, uint32_t count)
{
    release(fixture, fixture->handles[count / 2]);
}

static void begin_held(struct fixture *fixture)
{
    begin_file(fixture);
    fixture->holder = create(fixture, fixture->lock, (struct span){"f", 1}, false, 1);
    const int error = flock(fixture, PROBE, fixture->holder, NODE_FLOCK_EXCLUSIVE, false, 1);
    assert(!error);
}

static void wait_for_file(struct fixture *fixture, uint32_t i)
{
    fixture->handles[i + 1] = create(fixture, fixture->lock, (struct span){"f", 1}, false, i + 10);
    const int error =
        flock(fixture, i + 1, fixture->handles[i + 1], NODE_FLOCK_EXCLUSIVE, true, i + 10);
    assert(error == -EINPROGRESS);
}

static void give_up_wait(struct fixture *fixture, uint32_t count)
{
    step(fixture,
         (struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = count / 2}});
}

static void let_next_in(struct fixture *fixture, uint32_t count)
{
    (void)count;
    flock(fixture, PROBE, fixture->holder, NODE_FLOCK_UNLOCK, false, 1);
}

static void wait_for_same_byte(struct fixture *fixture, uint32_t i)
{
    const int error =
        setlk(fixture, i + 1, NODE_OP_SETLK, i + 10, NODE_FLOCK_EXCLUSIVE, true, 5, 5);
    assert(error == (i < LIMIT_RANGE_WAITERS ? -EINPROGRESS : -ENOLCK));
}

static void wait_for_other_byte(struct fixture *fixture, uint32_t count)
{
    wait_for_byte(fixture, count + 20);
}

static void claim_name(struct fixture *fixture, uint32_t i)
{
    char name[16];
    fixture->handles[i] = create(fixture, fixture->lock, numbered(name, i), true, i + 10);
    assert(fixture->handles[i]);
}

static void claim_one_more(struct fixture *fixture, uint32_t count)
{
    claim_name(fixture, count);
    release(fixture, fixture->handles[count]);
}

static void make_child(struct fixture *fixture, uint32_t i)
{
    char name[16];
    numbered(name, i);
    const uint64_t made = make_lock(fixture, fixture->lock, name, 0777);
    assert(made);
}

static void make_and_remove(struct fixture *fixture, uint32_t count)
{
    make_child(fixture, count);
    ask(fixture, PROBE, 1,
        (struct node_request){.op = NODE_OP_RMDIR, .inode = fixture->lock, .name = {"n7", 2}});
}

static void set(struct fixture *fixture, const char *setting, const char *text)
{
    const size_t len = strlen(text);
    const uint64_t inode = lookup(fixture, fixture->lock, setting);
    const uint64_t handle =
        ask(fixture, PROBE, 1, (struct node_request){.op = NODE_OP_OPEN, .inode = inode})->handle;
    const struct node_reply *reply = ask(
        fixture, PROBE, 1,
        (struct node_request){
            .op = NODE_OP_WRITE, .inode = inode, .handle = handle, .write = {.data = {text, len}}});
    assert(reply->type == NODE_REPLY_WRITTEN);
    release(fixture, handle);
}

static void set_limit(struct fixture *fixture, uint32_t limit)
{
    char text[16];
    snprintf(text, sizeof text, "%u", limit);
    set(fixture, ".limit", text);
}

static void begin_semaphore(struct fixture *fixture)
{
    begin_file(fixture);
    set_limit(fixture, 100000);
}

/* Two semaphores that are full of processes of which each waits for the other one. */
static void begin_crossing(struct fixture *fixture)
{
    for (int i = 0; i < 2; i++) {
        const char name[2] = {(char)('a' + i), 0};
        fixture->lock = make_lock(fixture, NODE_ROOT_INODE, name, 0777);
        set_limit(fixture, fixture->count / 2);
        create(fixture, fixture->lock, (struct span){"f", 1}, false, 1);
        fixture->crossing[i] = fixture->lock;
    }
}

static void hold_one(struct fixture *fixture, uint32_t i)
{
    fixture->handles[i] =
        create(fixture, fixture->crossing[i % 2], (struct span){"f", 1}, false, i + 10);
    const int error =
        flock(fixture, PROBE, fixture->handles[i], NODE_FLOCK_EXCLUSIVE, false, i + 10);
    assert(!error);
}

static void wait_for_other(struct fixture *fixture, uint32_t i)
{
    const uint64_t handle =
        create(fixture, fixture->crossing[1 - i % 2], (struct span){"f", 1}, false, i + 10);
    const int error = flock(fixture, i + 1, handle, NODE_FLOCK_EXCLUSIVE, true, i + 10);
    assert(error == -EINPROGRESS);
}

static void wait_crosswise(struct fixture *fixture, uint32_t count)
{
    for (uint32_t i = 0; i < CROSSWISE; i++)
        wait_for_other(fixture, i);
    (void)count;
}

/* Each process holds a file, and waits for that of the one before. */
static void hold_and_wait(struct fixture *fixture, uint32_t i)
{
    char name[16];
    fixture->handles[i] = create(fixture, fixture->lock, numbered(name, i + 1), false, i + 10);
    int error = flock(fixture, PROBE, fixture->handles[i], NODE_FLOCK_EXCLUSIVE, false, i + 10);
    assert(!error);
    const uint64_t before = create(fixture, fixture->lock, numbered(name, i), false, i + 10);
    error = i ? flock(fixture, i + 1, before, NODE_FLOCK_EXCLUSIVE, true, i + 10) : 0;
    assert(!i || error == -EINPROGRESS);
}

static void close_cycle(struct fixture *fixture, uint32_t count)
{
    char name[16];
    const uint64_t handle = create(fixture, fixture->lock, numbered(name, count), false, 10);
    flock(fixture, count + 1, handle, NODE_FLOCK_EXCLUSIVE, true, 10);
}

static void getlk_file(struct fixture *fixture, uint32_t count)
{
    setlk(fixture, PROBE, NODE_OP_GETLK, count, NODE_FLOCK_EXCLUSIVE, false, 0, UINT64_MAX);
}

static void open_file(struct fixture *fixture, uint32_t i)
{
    fixture->handles[i] = create(fixture, fixture->lock, (struct span){"f", 1}, false, i + 10);
    assert(fixture->handles[i]);
}

/* Somebody else removes what its process has not closed. */
static void lose_name(struct fixture *fixture, uint32_t i)
{
    char name[16];
    claim_name(fixture, i);
    const struct node_reply *reply =
        ask(fixture, PROBE, 5,
            (struct node_request){
                .op = NODE_OP_UNLINK, .inode = fixture->lock, .name = numbered(name, i)});
    assert(reply->type == NODE_REPLY_DONE);
}

static void write_token(struct fixture *fixture, uint32_t count)
{
    const uint64_t inode = lookup(fixture, fixture->lock, "token");
    const uint64_t handle =
        ask(fixture, PROBE, 1, (struct node_request){.op = NODE_OP_OPEN, .inode = inode})->handle;
    (void)count;
    ask(fixture, PROBE, 1,
        (struct node_request){.op = NODE_OP_WRITE,
                              .inode = inode,
                              .handle = handle,
                              .write = {.data = {"999999", 6}}});
    release(fixture, handle);
}

static void lock_next_byte(struct fixture *fixture, uint32_t i)
{
    const int error = setlk(fixture, PROBE, NODE_OP_SETLK, 7, NODE_FLOCK_EXCLUSIVE, false, i, i);
    assert(!error);
}

static void getlk_adjacent(struct fixture *fixture, uint32_t count)
{
    getlk_byte(fixture, count / 2);
}

static void wait_often(struct fixture *fixture, uint32_t count)
{
    setlk(fixture, PROBE, NODE_OP_SETLK, 8, NODE_FLOCK_EXCLUSIVE, false, 1, 1);
    for (uint32_t i = 0; i < count / 50; i++)
        setlk(fixture, i, NODE_OP_SETLK, 7, NODE_FLOCK_EXCLUSIVE, true, 1, 1);
}

static void ask_lease(struct fixture *fixture, uint32_t count)
{
    (void)count;
    ask(fixture, PROBE, 7,
        (struct node_request){.op = NODE_OP_IOC_LEASE, .handle = fixture->handles[0]});
}

/* The older half of these locks end with their process, since a copy of their descriptor was
 * closed. */
static void lock_own_file(struct fixture *fixture, uint32_t i)
{
    char name[16];
    fixture->handles[0] = fixture->handles[i] =
        create(fixture, fixture->lock, numbered(name, i), false, 777);
    const int error = setlk(fixture, PROBE, NODE_OP_SETLK, 777, NODE_FLOCK_EXCLUSIVE, false, 0, 0);
    assert(!error);
    if (i < fixture->count / 2)
        flush(fixture, fixture->handles[i], 9);
}

static void end_locker(struct fixture *fixture, uint32_t count)
{
    end_process(fixture, count);
}

static void wait_by_fcntl(struct fixture *fixture, uint32_t count)
{
    setlk(fixture, count, NODE_OP_SETLK, 8, NODE_FLOCK_EXCLUSIVE, true, 0, UINT64_MAX);
    step(fixture, (struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = count}});
}

static void remove_file(struct fixture *fixture, uint32_t count)
{
    (void)count;
    ask(fixture, PROBE, 5,
        (struct node_request){.op = NODE_OP_UNLINK, .inode = fixture->lock, .name = {"f", 1}});
}

static void list_behind_removed(struct fixture *fixture, uint32_t count)
{
    (void)count;
    ask(fixture, PROBE, 1,
        (struct node_request){
            .op = NODE_OP_READDIR, .inode = fixture->lock, .readdir = {(UINT64_C(2) << 60) - 1}});
}

static void stat_backup(struct fixture *fixture, uint32_t count)
{
    const uint64_t inode = lookup(fixture, lookup(fixture, NODE_ROOT_INODE, ".lockfs"), "backup");
    (void)count;
    ask(fixture, PROBE, 1, (struct node_request){.op = NODE_OP_GETATTR, .inode = inode});
}

static void back_up_and_restore(struct fixture *fixture, uint32_t count)
{
    static char buffer[LIMIT_CONTROL_LINE_BYTES];
    const struct lock_table_limits *limits = &node_limits_default.table;
    struct lock_table *copy = lock_table_init(calloc(1, lock_table_size(limits)), limits);
    struct text line = {.data = buffer, .size = sizeof buffer};
    struct backup_cursor cursor = {0};
    struct backup_restoring restoring = {0};
    (void)count;
    while (backup_save(node_table(fixture->node), &cursor, 1, &line) &&
           backup_restore(copy, &restoring, (struct span){buffer, line.len}))
        line.len = 0;
    assert(restoring.is_whole && !restoring.left_out);
    free(copy);
}

static void begin_ordinary(struct fixture *fixture)
{
    fixture->lock = make_lock(fixture, NODE_ROOT_INODE, "files", 0777);
    set(fixture, ".release", "never");
}

/* Each file gets as many names as it may have, and half of them are lockfiles. */
static void add_name(struct fixture *fixture, uint32_t i)
{
    char buffer[32];
    const struct span name = {buffer,
                              (size_t)snprintf(buffer, sizeof buffer, "%u%s", i,
                                               i % LIMIT_LINKS < LIMIT_LINKS / 2 ? ".lock" : "")};
    const struct node_reply *reply =
        ask(fixture, PROBE, 1,
            i % LIMIT_LINKS
                ? (struct node_request){.op = NODE_OP_LINK,
                                        .inode = fixture->lock,
                                        .name = name,
                                        .link = {fixture->inode}}
                : (struct node_request){
                      .op = NODE_OP_MKNOD, .inode = fixture->lock, .name = name, .mknod = {true}});
    assert(!reply->error);
    fixture->inode = reply->inode;
}

static void begin_run(struct fixture *fixture, uint32_t i)
{
    static const struct lockfs_run run = {.due = 1700001000};
    share_file(fixture, i);
    const struct node_reply *reply =
        ask(fixture, PROBE, i + 10,
            (struct node_request){.op = NODE_OP_IOC_BEGIN_RUN,
                                  .handle = fixture->handles[i],
                                  .structure = {(const char *)&run, sizeof run}});
    assert(!reply->error);
}

static void read_jobs(struct fixture *fixture, uint32_t count)
{
    read_control_at(fixture, lookup(fixture, NODE_ROOT_INODE, ".lockfs"), "jobs", 1, 50 * count);
}

static const struct work works[] = {
    {"adjacent ranges", begin_file, lock_next_byte, {{"F_GETLK", getlk_adjacent}}},
    {"ranges and waits of one owner",
     begin_file,
     lock_byte,
     {{"some waits", wait_often}, {"LOCKFS_IOC_LEASE", ask_lease}}},
    {"locked files of one process", in_root, lock_own_file, {{"it ends", end_locker}}},
    {"readers of a file",
     begin_file,
     share_file,
     {{"a wait by fcntl", wait_by_fcntl}, {"rm", remove_file}}},
    {"links and lockfiles",
     begin_ordinary,
     add_name,
     {{"ls", list_lock},
      {"ls behind a removed name", list_behind_removed},
      {"stat backup", stat_backup},
      {"backup and restore", back_up_and_restore}}},
    {"runs of one job",
     begin_file,
     begin_run,
     {{"cat jobs", read_jobs}, {"backup and restore", back_up_and_restore}}},
    {"byte ranges of one owner",
     begin_file,
     lock_byte,
     {{"one more", lock_one_byte},
      {"unlock", unlock_byte},
      {"F_GETLK", getlk_byte},
      {"a wait", wait_for_byte},
      {"close of a copy", close_copy},
      {"a process ends", end_process},
      {"cat token", read_token},
      {"cat holders", read_holders}}},
    {"shared claims on a file",
     begin_file,
     share_file,
     {{"one more", share_once_more},
      {"O_EXCL", claim_in_vain},
      {"cat token", read_token},
      {"cat token of a holder", read_token_of_own},
      {"echo 9 >token", write_token},
      {"cat holders", read_holders},
      {"F_GETLK", getlk_file},
      {"a conversion", convert},
      {"close", close_one}}},
    {"waits for a file",
     begin_held,
     wait_for_file,
     {{"cat waiters", read_waiters},
      {"a wait is given up", give_up_wait},
      {"O_EXCL", claim_in_vain},
      {"rm", claim_in_vain},
      {"an unlock", let_next_in}}},
    {"waits for a byte",
     begin_held,
     wait_for_same_byte,
     {{"cat waiters", read_waiters},
      {"a wait for another one", wait_for_other_byte},
      {"close of a copy", close_copy},
      {"a wait is given up", give_up_wait},
      {"an unlock", let_next_in}}},
    {"claimed names",
     in_root,
     claim_name,
     {{"one more", claim_one_more},
      {"ls", list_lock},
      {"cat token", read_token},
      {"cat token of a holder", read_token_of_own},
      {"echo 9 >token", write_token},
      {"cat holders", read_holders},
      {"a process ends", end_process},
      {"close", close_one}}},
    {"locks in a lock",
     begin_file,
     make_child,
     {{"mkdir, rmdir", make_and_remove},
      {"ls", list_lock},
      {"cat status", read_status},
      {"ls behind a removed name", list_behind_removed},
      {"stat backup", stat_backup},
      {"backup and restore", back_up_and_restore}}},
    {"places of a semaphore",
     begin_semaphore,
     share_file,
     {{"one more", share_once_more},
      {"cat token", read_token},
      {"cat token of a holder", read_token_of_own},
      {"cat holders", read_holders},
      {"F_GETLK", getlk_file},
      {"close", close_one}}},
    {"holders of two semaphores",
     begin_crossing,
     hold_one,
     {{"some wait for the other one", wait_crosswise}, {"cat waiters", read_waiters}}},
    {"a chain of waits",
     in_root,
     hold_and_wait,
     {{"a cycle", close_cycle}, {"cat waiters", read_waiters}}},
    {"open files",
     begin_file,
     open_file,
     {{"one more", open_file},
      {"a process ends", end_process},
      {"close of a copy", close_copy},
      {"close", close_one}}},
    {"claims that were lost",
     in_root,
     lose_name,
     {{"one more", claim_one_more},
      {"cat token", read_token},
      {"cat token of a loser", read_token_of_own},
      {"close", close_one}}},
};

enum { USES = sizeof works[0].uses / sizeof works[0].uses[0] };

struct measured {
    uint64_t make; /* the last hundred, together */
    uint64_t uses[USES];
    uint64_t end; /* all is closed: for each thing */
};

static struct measured measure(const struct work *work, uint32_t count)
{
    struct fixture *fixture = fixture_open();
    struct measured measured = {0};
    uint64_t before = blocks;
    assert(count >= 100);
    fixture->count = count;
    work->begin(fixture);
    for (uint32_t i = 0; i < count; i++) {
        if (i == count - 100)
            before = blocks;
        work->make(fixture, i);
    }
    measured.make = blocks - before;
    for (int i = 0; i < USES && work->uses[i].act; i++) {
        before = blocks;
        work->uses[i].act(fixture, count);
        measured.uses[i] = blocks - before;
    }
    before = blocks;
    flush(fixture, fixture->handles[0], 7);
    for (uint32_t i = 0; i < count; i++)
        release(fixture, fixture->handles[i]);
    measured.end = (blocks - before) / (count / 100);
    if (fixture->failed)
        tap_ok(false, "%s: the node failed", work->what);
    fixture_close(fixture);
    return measured;
}

static void compare(const struct work *work, const char *use, uint64_t few, uint64_t many,
                    uint64_t most)
{
    tap_ok(many <= GROWTH_MAX * few + NOISE_BLOCKS || many <= most,
           "%s: %s: %llu blocks with %d, %llu with %d", work->what, use, (unsigned long long)few,
           FEW, (unsigned long long)many, MANY);
}

/* Until where the work may grow with what there is: a search for a deadlock has a limit. */
static uint64_t most_of(const struct use *use, uint64_t few)
{
    static void (*const linear[])(struct fixture *, uint32_t) = {
        getlk_adjacent,      ask_lease,   end_locker,          remove_file,
        list_behind_removed, stat_backup, back_up_and_restore, read_jobs};
    for (size_t i = 0; i < sizeof linear / sizeof *linear; i++)
        if (use->act == linear[i])
            return LINEAR_GROWTH_MAX * few;
    return use->act == wait_crosswise || use->act == wait_often ? CROSSWISE * (uint64_t)SEARCH_MAX
           : use->act == close_cycle                            ? SEARCH_MAX
                                                                : 0;
}

static void test_far_seek(void)
{
    struct fixture *fixture = fixture_open();
    char name[LIMIT_NAME_BYTES + 1] = "";
    const uint64_t lockfs = lookup(fixture, NODE_ROOT_INODE, ".lockfs");
    tap_equal(read_control_at(fixture, lockfs, "holders", 1, UINT32_MAX), 0,
              "a read far behind the end of a short control file succeeds");
    for (int i = 0; i < LIMIT_CONTROL_SEEK_BYTES / LIMIT_NAME_BYTES; i++)
        create(
            fixture, NODE_ROOT_INODE,
            (struct span){name, (size_t)snprintf(name, sizeof name, "%0*d", LIMIT_NAME_BYTES, i)},
            true, 1);
    tap_equal(read_control_at(fixture, lockfs, "locks", 1, UINT32_MAX), -ESTALE,
              "a seek renders no more than LIMIT_CONTROL_SEEK_BYTES");
    fixture_close(fixture);
}

/* The holders of each file directory are searched among the lockfiles of all. */
static uint64_t locks_beside_lockfiles(uint32_t directories)
{
    struct fixture *fixture = fixture_open();
    char name[16];
    for (uint32_t i = 0; i < directories; i++) {
        fixture->lock = make_lock(fixture, NODE_ROOT_INODE, numbered(name, i).data, 0777);
        set(fixture, ".release", "never");
    }
    for (uint32_t i = 0; i < 2 * MANY; i++)
        add_name(fixture, i);
    struct node_request request = {
        .op = NODE_OP_OPEN,
        .inode = lookup(fixture, lookup(fixture, NODE_ROOT_INODE, ".lockfs"), "locks")};
    request.handle = ask(fixture, PROBE, 1, request)->handle;
    request.op = NODE_OP_READ;
    request.read.size = 1 << 15;
    const uint64_t before = blocks;
    const struct node_reply *reply = ask(fixture, PROBE, 1, request);
    const uint64_t cost = blocks - before;
    assert(reply->type == NODE_REPLY_DATA);
    fixture_close(fixture);
    return cost;
}

static void test_locks_file(void)
{
    const uint64_t few = locks_beside_lockfiles(FEW / 10);
    const uint64_t many = locks_beside_lockfiles(FEW);
    tap_ok(many <= GROWTH_MAX * few,
           "a read of `locks` beside many lockfiles: %llu blocks with %d directories, %llu with %d",
           (unsigned long long)few, FEW / 10, (unsigned long long)many, FEW);
}

/* Reads the only holder, whose lock lies behind so many free ones. Returns the dearest step. */
static uint64_t all_holders_behind(uint32_t locks)
{
    struct fixture *fixture = fixture_open();
    char name[16];
    for (uint32_t i = 0; i <= locks; i++)
        fixture->lock = make_lock(fixture, NODE_ROOT_INODE, numbered(name, i).data, 0777);
    create(fixture, fixture->lock, (struct span){"x", 1}, true, 1);
    struct node_request request = {
        .op = NODE_OP_OPEN,
        .inode = lookup(fixture, lookup(fixture, NODE_ROOT_INODE, ".lockfs"), "all-holders")};
    request.handle = ask(fixture, PROBE, 1, request)->handle;
    request.op = NODE_OP_READ;
    request.read.size = 4096;
    uint64_t before = blocks;
    ask(fixture, PROBE, 1, request);
    uint64_t most = blocks - before;
    for (int steps = 0; steps < 100 && !fixture->answered[PROBE]; steps++) {
        fixture->now_ms++;
        before = blocks;
        step(fixture, (struct node_event){.type = NODE_EVENT_TIMER});
        most = blocks - before > most ? blocks - before : most;
    }
    tap_ok(fixture->answered[PROBE] && fixture->replies[PROBE].type == NODE_REPLY_DATA &&
               fixture->replies[PROBE].data.len,
           "the first read of `all-holders` finds a holder behind %u free locks", locks);
    fixture_close(fixture);
    return most;
}

static void test_all_holders(void)
{
    const uint64_t few = all_holders_behind(4 * LIMIT_LOCKS_STEPS);
    const uint64_t many = all_holders_behind(20 * LIMIT_LOCKS_STEPS);
    tap_ok(many <= 2 * few,
           "a step of that read takes %llu blocks, and %llu with five times the locks",
           (unsigned long long)few, (unsigned long long)many);
}

/* Requests that wait for the leader */

enum { CROWD = 1000 };

static struct nodes *roomy_cluster(void)
{
    struct nodes *nodes = nodes_open(3, 1, NODES_TTL_MS);
    for (uint32_t at = A; at <= N; at++)
        nodes_crash(nodes, at, false);
    nodes->limits = node_limits_default;
    nodes->limits.requests = NODES_SLOTS;
    for (uint32_t at = A; at <= N; at++)
        nodes_start(nodes, at);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    return nodes;
}

static uint32_t unanswered(const struct nodes *nodes)
{
    uint32_t count = 0;
    for (uint32_t slot = 0; slot < NODES_SLOTS; slot++)
        count += nodes_at(nodes, N)->slots[slot].asked && !nodes_at(nodes, N)->slots[slot].answered;
    return count;
}

static void test_crowd_of_readers(void)
{
    struct nodes *nodes = roomy_cluster();
    struct nodes_file file;
    nodes_open_file(nodes, A, "l", "f", 1, &file);
    for (uint32_t i = 1; i <= 200; i++)
        nodes_ask_fcntl(nodes, &file, NODE_FLOCK_SHARED, false, i, i);
    nodes_run(nodes, 100);
    const uint32_t found = nodes_ask_lookup(nodes, N, nodes_lock(nodes, N, "l"), "holders");
    struct node_request request = {.op = NODE_OP_OPEN,
                                   .inode = nodes_reply(nodes, N, found)->inode};
    request.handle = nodes_reply(nodes, N, nodes_ask(nodes, N, request, 1))->handle;
    request.op = NODE_OP_READ;
    request.read.size = 1 << 16;
    nodes_end_read_leases(nodes);
    nodes_hold(nodes, A, N, NODES_READ_INDEX);
    for (uint32_t i = 0; i < CROWD; i++)
        nodes_ask(nodes, N, request, 1);
    uint32_t most = 0;
    for (int round = 0; round < 2; round++) {
        nodes_run(nodes, 5);
        const uint32_t before = unanswered(nodes);
        struct nodes_message *answer = nodes_take(nodes, A, N, NODES_READ_INDEX);
        nodes_give(nodes, answer);
        nodes_free(answer);
        if (before - unanswered(nodes) > most)
            most = before - unanswered(nodes);
    }
    tap_ok(most > 1 && most < CROWD / 2,
           "one answer of the leader releases %u of %d expensive reads at once", most, CROWD);
    nodes_run(nodes, 100);
    tap_equal(unanswered(nodes), 0, "the other reads follow without a further answer");
    nodes_close(nodes);
}

/* The waiters share one open file. */
static struct nodes *cluster_with_waiters(uint32_t count, struct nodes_file *ret_held)
{
    struct nodes *nodes = roomy_cluster();
    struct nodes_file file;
    nodes_set(nodes, A, "l", ".ttl", "5");
    rows_hold(nodes, A, "f", CLAIM_FLOCK, 1, ret_held);
    nodes_open_file(nodes, N, "l", "f", 1, &file);
    for (uint32_t i = 1; i <= count; i++)
        nodes_ask_fcntl(nodes, &file, NODE_FLOCK_SHARED, true, i, i);
    nodes_run(nodes, 100);
    return nodes;
}

static uint64_t snapshot_beside_waiters(uint32_t count)
{
    struct nodes_file held;
    struct nodes *nodes = cluster_with_waiters(count, &held);
    nodes_lose(nodes, A, N, NODES_ENTRIES);
    nodes_mkdir(nodes, A, "missed");
    nodes_at(nodes, N)->holds_snapshots = true;
    rows_give_snapshot(nodes);
    const uint64_t before = blocks;
    nodes_install(nodes, N);
    const uint64_t cost = blocks - before;
    assert(unanswered(nodes) == count);
    nodes_close(nodes);
    return cost;
}

static uint64_t close_beside_pending_grants(uint32_t count)
{
    struct nodes_file held;
    struct nodes_file other;
    struct nodes *nodes = cluster_with_waiters(count, &held);
    nodes_mkdir(nodes, A, "other");
    nodes_open_file(nodes, N, "other", "f", 1, &other);
    for (uint32_t i = 1; i <= 300; i++)
        nodes_ask_fcntl(nodes, &other, NODE_FLOCK_SHARED, false, i, i);
    nodes_run(nodes, 100);
    nodes_lose(nodes, A, N, NODES_RENEWED);
    nodes_run(nodes, 5000);
    nodes_release(nodes, &held);
    nodes_run(nodes, 100);
    assert(unanswered(nodes) == count && nodes_claims(nodes, N, "l", N) == count);
    const uint64_t before = blocks;
    nodes_release(nodes, &other);
    nodes_run(nodes, 20);
    const uint64_t cost = blocks - before;
    nodes_close(nodes);
    return cost;
}

static void compare_crowds(const char *what, uint64_t (*cost)(uint32_t), uint64_t percent_max)
{
    const uint64_t percent = 100 * cost(CROWD) / cost(CROWD / 10);
    tap_ok(percent <= percent_max, "%s costs %llu %% with ten times as many", what,
           (unsigned long long)percent);
}

int main(void)
{
    test_far_seek();
    test_locks_file();
    test_all_holders();
    test_crowd_of_readers();
    compare_crowds("a snapshot beside waiters", snapshot_beside_waiters, 1200);
    compare_crowds("a close beside pending grants", close_beside_pending_grants, 130);
    for (size_t i = 0; i < sizeof works / sizeof works[0]; i++) {
        const struct measured few = measure(&works[i], FEW);
        const struct measured many = measure(&works[i], MANY);
        compare(&works[i], "a hundred more", few.make, many.make, 0);
        for (int use = 0; use < USES && works[i].uses[use].act; use++)
            compare(&works[i], works[i].uses[use].what, few.uses[use], many.uses[use],
                    most_of(&works[i].uses[use], few.uses[use]));
        compare(&works[i], "the end of a hundred", few.end, many.end, 0);
    }
    return tap_done();
}
