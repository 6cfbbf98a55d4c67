/*
 * No request takes longer because of how much one user has made: that would let him stop the node,
 * which has one thread.
 *
 * The pure part of the daemon is built so that it counts the basic blocks it goes through. Each
 * case makes `n` things, then `10 n`, and compares what the same requests cost; time is not
 * measured.
 */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node.h"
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
    NOISE_BLOCKS = 3000,
    CROSSWISE = 50,
    /* A request that is about to wait, with the searches for a deadlock that it causes. */
    SEARCH_MAX = 100 * LIMIT_DEADLOCK_STEPS,
};

struct desk {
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
    struct desk *desk = context;
    if (action->type == NODE_ACTION_PERSIST_STATE)
        desk->write = action->persist_state.write;
    else if (action->type == NODE_ACTION_PERSIST_ENTRY)
        desk->write = action->persist_entry.write;
    else if (action->type == NODE_ACTION_FAILED)
        desk->failed = true;
    if (action->type == NODE_ACTION_REPLY) {
        desk->replies[action->reply.slot] = action->reply;
        desk->answered[action->reply.slot] = true;
    }
}

static void step_once(struct desk *desk, struct node_event *event)
{
    const uint64_t before = blocks;
    event->now_ms = desk->now_ms;
    event->wall_ms = 1700000000000 + (int64_t)desk->now_ms;
    event->log_room = event->snapshot_room = UINT64_MAX / 2;
    node_step(desk->node, event, sink, desk);
    if (blocks - before > desk->longest)
        desk->longest = blocks - before;
}

static void step(struct desk *desk, struct node_event event)
{
    step_once(desk, &event);
    while (desk->durable < desk->write) {
        desk->durable = desk->write;
        step_once(desk,
                  &(struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {desk->durable}});
    }
}

static struct desk *desk_open(void)
{
    struct desk *desk = calloc(1, sizeof *desk);
    const struct node_config config = {.id = 1,
                                       .incarnation = 1,
                                       .file_device = 1,
                                       .file_inode = 1,
                                       .ttl_ms = 3600 * 1000,
                                       .op_timeout_ms = 5000,
                                       .version = "test"};
    desk->memory = calloc(1, node_size(&node_limits_default));
    desk->now_ms = 1000000;
    desk->node = node_init(desk->memory, &node_limits_default, &config);
    step(desk, (struct node_event){.type = NODE_EVENT_START});
    return desk;
}

static void desk_close(struct desk *desk)
{
    free(desk->memory);
    free(desk);
}

/* Requests */

static const struct node_reply *ask(struct desk *desk, uint32_t slot, uint32_t pid,
                                    struct node_request request)
{
    request.slot = slot;
    request.process = (struct process){.pid = pid, .start = pid, .comm = "test"};
    request.uid = request.account = USER;
    desk->answered[slot] = false;
    step(desk, (struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    return desk->answered[slot] ? &desk->replies[slot] : NULL;
}

static struct span numbered(char *buffer, uint32_t number)
{
    return (struct span){buffer, (size_t)snprintf(buffer, 16, "n%u", number)};
}

static uint64_t lookup(struct desk *desk, uint64_t parent, const char *name)
{
    const struct node_reply *reply = ask(
        desk, PROBE, 1,
        (struct node_request){.op = NODE_OP_LOOKUP, .inode = parent, .name = {name, strlen(name)}});
    return reply->type == NODE_REPLY_ENTRY ? reply->inode : 0;
}

static uint64_t make_lock(struct desk *desk, uint64_t parent, const char *name, uint32_t mode)
{
    return ask(desk, PROBE, 1,
               (struct node_request){.op = NODE_OP_MKDIR,
                                     .inode = parent,
                                     .name = {name, strlen(name)},
                                     .mode = mode})
        ->inode;
}

static uint64_t create(struct desk *desk, uint64_t lock, struct span name, bool exclusive,
                       uint32_t pid)
{
    const struct node_reply *reply =
        ask(desk, PROBE, pid,
            (struct node_request){.op = NODE_OP_CREATE,
                                  .inode = lock,
                                  .name = name,
                                  .mode = 0666,
                                  .open = {.exclusive = exclusive, .write = true}});
    desk->inode = reply->inode;
    return reply->type == NODE_REPLY_CREATED ? reply->handle : 0;
}

static void release(struct desk *desk, uint64_t handle)
{
    ask(desk, PROBE, 1, (struct node_request){.op = NODE_OP_RELEASE, .handle = handle});
}

static int flock(struct desk *desk, uint32_t slot, uint64_t handle, enum node_flock how, bool wait,
                 uint32_t pid)
{
    const struct node_reply *reply =
        ask(desk, slot, pid,
            (struct node_request){
                .op = NODE_OP_FLOCK, .inode = desk->inode, .handle = handle, .flock = {how, wait}});
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int setlk(struct desk *desk, uint32_t slot, enum node_op op, uint64_t owner,
                 enum node_flock how, bool wait, uint64_t start, uint64_t end)
{
    const struct node_reply *reply =
        ask(desk, slot, (uint32_t)owner,
            (struct node_request){.op = op,
                                  .inode = desk->inode,
                                  .handle = desk->handles[0],
                                  .fcntl = {how, wait, owner, start, end}});
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static void flush(struct desk *desk, uint64_t handle, uint64_t owner)
{
    ask(desk, PROBE, (uint32_t)owner,
        (struct node_request){.op = NODE_OP_FLUSH,
                              .inode = desk->inode,
                              .handle = handle,
                              .fcntl = {.owner = owner}});
}

/* Opens a control file, reads its first page, and closes it. */
static void read_control(struct desk *desk, uint64_t lock, const char *name, uint32_t pid)
{
    const uint64_t inode = lookup(desk, lock, name);
    const struct process reader = {.pid = pid, .start = pid};
    const uint64_t handle =
        ask(desk, PROBE, pid, (struct node_request){.op = NODE_OP_OPEN, .inode = inode})->handle;
    ask(desk, PROBE, pid,
        (struct node_request){.op = NODE_OP_READ,
                              .inode = inode,
                              .handle = handle,
                              .ancestors = &reader,
                              .ancestors_count = 1,
                              .read = {0, 4096}});
    release(desk, handle);
}

static void list(struct desk *desk, uint64_t inode)
{
    const uint64_t handle =
        ask(desk, PROBE, 1, (struct node_request){.op = NODE_OP_OPENDIR, .inode = inode})->handle;
    uint64_t offset = 0;
    /* Some pages, of which the later ones begin behind many names. */
    for (int page = 0; page < 4; page++) {
        const struct node_reply *reply =
            ask(desk, PROBE, 1,
                (struct node_request){
                    .op = NODE_OP_READDIR, .inode = inode, .handle = handle, .readdir = {offset}});
        if (!reply->dirents_count)
            break;
        offset = reply->dirents[reply->dirents_count - 1].next;
    }
    ask(desk, PROBE, 1, (struct node_request){.op = NODE_OP_RELEASEDIR, .handle = handle});
}

/* Cases: `make` makes the i-th thing, `use` asks for whatever may meet them. */

struct use {
    const char *what;
    void (*act)(struct desk *desk, uint32_t count);
};

struct work {
    const char *what;
    void (*begin)(struct desk *desk);
    void (*make)(struct desk *desk, uint32_t i);
    struct use uses[12];
};

static void begin_file(struct desk *desk)
{
    desk->lock = make_lock(desk, NODE_ROOT_INODE, "lock", 0777);
    desk->handles[0] = create(desk, desk->lock, (struct span){"f", 1}, false, 1);
}

static void in_root(struct desk *desk)
{
    desk->lock = NODE_ROOT_INODE;
}

static void lock_byte(struct desk *desk, uint32_t i)
{
    const int error =
        setlk(desk, PROBE, NODE_OP_SETLK, 7, NODE_FLOCK_EXCLUSIVE, false, 2 * i, 2 * i);
    assert(!error);
}

static void lock_one_byte(struct desk *desk, uint32_t count)
{
    lock_byte(desk, count);
}

static void unlock_byte(struct desk *desk, uint32_t count)
{
    setlk(desk, PROBE, NODE_OP_SETLK, 7, NODE_FLOCK_UNLOCK, false, count, count);
}

static void look_at_byte(struct desk *desk, uint32_t count)
{
    setlk(desk, PROBE, NODE_OP_GETLK, 8, NODE_FLOCK_EXCLUSIVE, false, count, count + 10);
}

static void wait_for_byte(struct desk *desk, uint32_t count)
{
    setlk(desk, count, NODE_OP_SETLK, 8, NODE_FLOCK_EXCLUSIVE, true, count, count + 1);
    step(desk, (struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = count}});
}

static void close_copy(struct desk *desk, uint32_t count)
{
    (void)count;
    flush(desk, desk->handles[0], 9);
}

static void end_process(struct desk *desk, uint32_t count)
{
    const struct process process = {.pid = 777, .start = 777};
    (void)count;
    step(desk, (struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = process});
}

static void read_token(struct desk *desk, uint32_t count)
{
    read_control(desk, desk->lock, "token", count + 1);
}

static void read_token_of_own(struct desk *desk, uint32_t count)
{
    read_control(desk, desk->lock, "token", count / 2 + 10);
}

static void read_holders(struct desk *desk, uint32_t count)
{
    (void)count;
    read_control(desk, desk->lock, "holders", 1);
}

static void read_waiters(struct desk *desk, uint32_t count)
{
    (void)count;
    read_control(desk, desk->lock, "waiters", 1);
}

static void read_status(struct desk *desk, uint32_t count)
{
    (void)count;
    read_control(desk, lookup(desk, NODE_ROOT_INODE, ".lockfs"), "status", 1);
}

static void list_lock(struct desk *desk, uint32_t count)
{
    (void)count;
    list(desk, desk->lock);
}

static void share_file(struct desk *desk, uint32_t i)
{
    const uint64_t handle = create(desk, desk->lock, (struct span){"f", 1}, false, i + 10);
    const int error = flock(desk, PROBE, handle, NODE_FLOCK_SHARED, false, i + 10);
    assert(!error);
    desk->handles[i] = handle;
}

static void share_once_more(struct desk *desk, uint32_t count)
{
    share_file(desk, count);
    release(desk, desk->handles[count]);
}

static void convert(struct desk *desk, uint32_t count)
{
    flock(desk, PROBE, desk->handles[count / 2], NODE_FLOCK_EXCLUSIVE, false, count / 2 + 10);
}

static void claim_in_vain(struct desk *desk, uint32_t count)
{
    (void)count;
    create(desk, desk->lock, (struct span){"f", 1}, true, 5);
}

static void close_one(struct desk *desk, uint32_t count)
{
    release(desk, desk->handles[count / 2]);
}

static void begin_held(struct desk *desk)
{
    begin_file(desk);
    desk->holder = create(desk, desk->lock, (struct span){"f", 1}, false, 1);
    const int error = flock(desk, PROBE, desk->holder, NODE_FLOCK_EXCLUSIVE, false, 1);
    assert(!error);
}

static void wait_for_file(struct desk *desk, uint32_t i)
{
    desk->handles[i + 1] = create(desk, desk->lock, (struct span){"f", 1}, false, i + 10);
    const int error = flock(desk, i + 1, desk->handles[i + 1], NODE_FLOCK_EXCLUSIVE, true, i + 10);
    assert(error == -EINPROGRESS);
}

static void give_up_wait(struct desk *desk, uint32_t count)
{
    step(desk, (struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = count / 2}});
}

static void let_next_in(struct desk *desk, uint32_t count)
{
    (void)count;
    flock(desk, PROBE, desk->holder, NODE_FLOCK_UNLOCK, false, 1);
}

static void wait_for_same_byte(struct desk *desk, uint32_t i)
{
    const int error = setlk(desk, i + 1, NODE_OP_SETLK, i + 10, NODE_FLOCK_EXCLUSIVE, true, 5, 5);
    assert(error == (i < LIMIT_RANGE_WAITERS ? -EINPROGRESS : -ENOLCK));
}

static void wait_for_other_byte(struct desk *desk, uint32_t count)
{
    wait_for_byte(desk, count + 20);
}

static void claim_name(struct desk *desk, uint32_t i)
{
    char name[16];
    desk->handles[i] = create(desk, desk->lock, numbered(name, i), true, i + 10);
    assert(desk->handles[i]);
}

static void claim_one_more(struct desk *desk, uint32_t count)
{
    claim_name(desk, count);
    release(desk, desk->handles[count]);
}

static void make_child(struct desk *desk, uint32_t i)
{
    char name[16];
    numbered(name, i);
    const uint64_t made = make_lock(desk, desk->lock, name, 0777);
    assert(made);
}

static void make_and_remove(struct desk *desk, uint32_t count)
{
    make_child(desk, count);
    ask(desk, PROBE, 1,
        (struct node_request){.op = NODE_OP_RMDIR, .inode = desk->lock, .name = {"n7", 2}});
}

static void set_limit(struct desk *desk, uint32_t limit)
{
    char text[16];
    const size_t len = (size_t)snprintf(text, sizeof text, "%u", limit);
    const uint64_t inode = lookup(desk, desk->lock, ".limit");
    const uint64_t handle =
        ask(desk, PROBE, 1, (struct node_request){.op = NODE_OP_OPEN, .inode = inode})->handle;
    const struct node_reply *reply = ask(
        desk, PROBE, 1,
        (struct node_request){
            .op = NODE_OP_WRITE, .inode = inode, .handle = handle, .write = {.data = {text, len}}});
    assert(reply->type == NODE_REPLY_WRITTEN);
    release(desk, handle);
}

static void begin_semaphore(struct desk *desk)
{
    begin_file(desk);
    set_limit(desk, 100000);
}

/* Two semaphores that are full of processes of which each waits for the other one. */
static void begin_crossing(struct desk *desk)
{
    for (int i = 0; i < 2; i++) {
        const char name[2] = {(char)('a' + i), 0};
        desk->lock = make_lock(desk, NODE_ROOT_INODE, name, 0777);
        set_limit(desk, desk->count / 2);
        create(desk, desk->lock, (struct span){"f", 1}, false, 1);
        desk->crossing[i] = desk->lock;
    }
}

static void hold_one(struct desk *desk, uint32_t i)
{
    desk->handles[i] = create(desk, desk->crossing[i % 2], (struct span){"f", 1}, false, i + 10);
    const int error = flock(desk, PROBE, desk->handles[i], NODE_FLOCK_EXCLUSIVE, false, i + 10);
    assert(!error);
}

static void wait_for_other(struct desk *desk, uint32_t i)
{
    const uint64_t handle =
        create(desk, desk->crossing[1 - i % 2], (struct span){"f", 1}, false, i + 10);
    const int error = flock(desk, i + 1, handle, NODE_FLOCK_EXCLUSIVE, true, i + 10);
    assert(error == -EINPROGRESS);
}

static void wait_crosswise(struct desk *desk, uint32_t count)
{
    for (uint32_t i = 0; i < CROSSWISE; i++)
        wait_for_other(desk, i);
    (void)count;
}

/* Each process holds a file, and waits for that of the one before. */
static void hold_and_wait(struct desk *desk, uint32_t i)
{
    char name[16];
    desk->handles[i] = create(desk, desk->lock, numbered(name, i + 1), false, i + 10);
    int error = flock(desk, PROBE, desk->handles[i], NODE_FLOCK_EXCLUSIVE, false, i + 10);
    assert(!error);
    const uint64_t before = create(desk, desk->lock, numbered(name, i), false, i + 10);
    error = i ? flock(desk, i + 1, before, NODE_FLOCK_EXCLUSIVE, true, i + 10) : 0;
    assert(!i || error == -EINPROGRESS);
}

static void close_cycle(struct desk *desk, uint32_t count)
{
    char name[16];
    const uint64_t handle = create(desk, desk->lock, numbered(name, count), false, 10);
    flock(desk, count + 1, handle, NODE_FLOCK_EXCLUSIVE, true, 10);
}

static void look_at_file(struct desk *desk, uint32_t count)
{
    setlk(desk, PROBE, NODE_OP_GETLK, count, NODE_FLOCK_EXCLUSIVE, false, 0, UINT64_MAX);
}

static void open_file(struct desk *desk, uint32_t i)
{
    desk->handles[i] = create(desk, desk->lock, (struct span){"f", 1}, false, i + 10);
    assert(desk->handles[i]);
}

/* Somebody else removes what its process has not closed. */
static void lose_name(struct desk *desk, uint32_t i)
{
    char name[16];
    claim_name(desk, i);
    const struct node_reply *reply =
        ask(desk, PROBE, 5,
            (struct node_request){
                .op = NODE_OP_UNLINK, .inode = desk->lock, .name = numbered(name, i)});
    assert(reply->type == NODE_REPLY_DONE);
}

static void write_token(struct desk *desk, uint32_t count)
{
    const uint64_t inode = lookup(desk, desk->lock, "token");
    const uint64_t handle =
        ask(desk, PROBE, 1, (struct node_request){.op = NODE_OP_OPEN, .inode = inode})->handle;
    (void)count;
    ask(desk, PROBE, 1,
        (struct node_request){.op = NODE_OP_WRITE,
                              .inode = inode,
                              .handle = handle,
                              .write = {.data = {"999999", 6}}});
    release(desk, handle);
}

static const struct work works[] = {
    {"byte ranges of one owner",
     begin_file,
     lock_byte,
     {{"one more", lock_one_byte},
      {"unlock", unlock_byte},
      {"F_GETLK", look_at_byte},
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
      {"F_GETLK", look_at_file},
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
     {{"mkdir, rmdir", make_and_remove}, {"ls", list_lock}, {"cat status", read_status}}},
    {"places of a semaphore",
     begin_semaphore,
     share_file,
     {{"one more", share_once_more},
      {"cat token", read_token},
      {"cat token of a holder", read_token_of_own},
      {"cat holders", read_holders},
      {"F_GETLK", look_at_file},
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
    struct desk *desk = desk_open();
    struct measured measured = {0};
    uint64_t before = blocks;
    desk->count = count;
    work->begin(desk);
    for (uint32_t i = 0; i < count; i++) {
        if (i == count - 100)
            before = blocks;
        work->make(desk, i);
    }
    measured.make = blocks - before;
    for (int i = 0; i < USES && work->uses[i].act; i++) {
        before = blocks;
        work->uses[i].act(desk, count);
        measured.uses[i] = blocks - before;
    }
    before = blocks;
    flush(desk, desk->handles[0], 7);
    for (uint32_t i = 0; i < count; i++)
        release(desk, desk->handles[i]);
    measured.end = (blocks - before) / (count / 100);
    if (desk->failed)
        tap_ok(false, "%s: the node failed", work->what);
    desk_close(desk);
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
static uint64_t most_of(const struct use *use)
{
    return use->act == wait_crosswise ? CROSSWISE * (uint64_t)SEARCH_MAX
           : use->act == close_cycle  ? SEARCH_MAX
                                      : 0;
}

int main(void)
{
    for (size_t i = 0; i < sizeof works / sizeof works[0]; i++) {
        const struct measured few = measure(&works[i], FEW);
        const struct measured many = measure(&works[i], MANY);
        compare(&works[i], "a hundred more", few.make, many.make, 0);
        for (int use = 0; use < USES && works[i].uses[use].act; use++)
            compare(&works[i], works[i].uses[use].what, few.uses[use], many.uses[use],
                    most_of(&works[i].uses[use]));
        compare(&works[i], "the end of a hundred", few.end, many.end, 0);
    }
    return tap_done();
}
