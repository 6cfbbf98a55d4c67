/*
 * Fuzzes one node with filesystem requests, which the input bytes select. The requests respect what
 * the kernel and the I/O layer guarantee: inodes are looked up before use, handles are open, and a
 * handle is released only when it has no request in flight. Names come from a fixed list of locks,
 * files and control files, or from the input, which also supplies all written data.
 */
#include <assert.h>
#include <string.h>

#include "fs/lockfs.h"
#include "fuzz.h"
#include "node_fixture.h"

enum { SLOTS = 16, HANDLES = 16, TEXT_BYTES = 512 };

struct open_file {
    uint64_t handle; /* 0 if this entry is unused */
    uint64_t inode;
    bool is_directory;
};

struct input {
    const uint8_t *data;
    size_t size;
};

struct asked {
    bool waits;
    enum node_op op;
    uint64_t inode;
    uint64_t handle;
};

struct run {
    struct fixture *fixture;
    struct input input;
    struct open_file files[HANDLES];
    struct asked asked[SLOTS];
    bool is_file[FIXTURE_INODES];  /* the kernel sends OPEN only for regular files */
    char texts[SLOTS][TEXT_BYTES]; /* buffers for the requests in flight */
    struct lineage lineages[SLOTS];
};

static uint8_t next(struct input *input)
{
    if (!input->size)
        return 0;
    input->size--;
    return *input->data++;
}

static struct span next_text(struct run *run, uint32_t slot)
{
    const size_t wanted = next(&run->input);
    const size_t len = wanted < run->input.size ? wanted : run->input.size;
    memcpy(run->texts[slot], run->input.data, len);
    run->input.data += len;
    run->input.size -= len;
    return (struct span){run->texts[slot], len};
}

static struct span next_name(struct run *run, uint32_t slot)
{
    const uint8_t which = next(&run->input);
    if (which < 224) {
        const char *name = fuzz_file_name(which);
        return (struct span){name, strlen(name)};
    }
    struct span name = next_text(run, slot);
    for (size_t i = 0; i < name.len; i++)
        if (name.data[i] == '\0' || name.data[i] == '/')
            name.len = i;
    const bool is_dots = (name.len == 1 || name.len == 2) && memcmp(name.data, "..", name.len) == 0;
    return name.len && !is_dots ? name : (struct span){"c", 1};
}

static uint64_t next_inode(struct run *run)
{
    const uint64_t first = next(&run->input);
    for (uint64_t i = 0; i < FIXTURE_INODES; i++)
        if (first + i == NODE_ROOT_INODE || run->fixture->known[(first + i) % FIXTURE_INODES])
            return (first + i) % FIXTURE_INODES;
    return NODE_ROOT_INODE;
}

static bool is_on_handle(enum node_op op)
{
    switch (op) {
    case NODE_OP_READ:
    case NODE_OP_WRITE:
    case NODE_OP_FLUSH:
    case NODE_OP_FSYNC:
    case NODE_OP_RELEASE:
    case NODE_OP_READDIR:
    case NODE_OP_RELEASEDIR:
    case NODE_OP_FLOCK:
    case NODE_OP_SETLK:
    case NODE_OP_GETLK:
    case NODE_OP_IOC_TOKEN:
    case NODE_OP_IOC_LEASE:
    case NODE_OP_IOC_ON_LOSS:
    case NODE_OP_IOC_FORCE:
    case NODE_OP_IOC_REVOKE:
    case NODE_OP_IOC_DEAD:
    case NODE_OP_IOC_LABEL:
    case NODE_OP_IOC_TTL:
    case NODE_OP_IOC_STANDBY:
    case NODE_OP_IOC_NESTING:
    case NODE_OP_IOC_ROLE:
    case NODE_OP_IOC_BEGIN_RUN:
    case NODE_OP_IOC_END_RUN:
    case NODE_OP_IOC_KEEP:
    case NODE_OP_IOC_GIVE_BACK:
    case NODE_OP_POLL:
        return true;
    default:
        return false;
    }
}

/* Picks an open file. Returns NULL if the kernel could not send `op` for it now. */
static struct open_file *next_file(struct run *run, enum node_op op)
{
    struct open_file *file = &run->files[next(&run->input) % HANDLES];
    const bool wants_directory = op == NODE_OP_READDIR || op == NODE_OP_RELEASEDIR;
    const bool ends = op == NODE_OP_RELEASE || op == NODE_OP_RELEASEDIR;
    if (!file->handle || file->is_directory != wants_directory)
        return NULL;
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        if (ends && run->asked[slot].waits && run->asked[slot].handle == file->handle)
            return NULL;
    return file;
}

/* Processes the replies that have arrived, and records newly opened files. */
static void collect(struct run *run)
{
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct asked *asked = &run->asked[slot];
        const struct node_reply *reply = asked->waits ? fixture_reply(run->fixture, slot) : NULL;
        if (!reply)
            continue;
        asked->waits = false;
        if ((reply->type == NODE_REPLY_ENTRY || reply->type == NODE_REPLY_CREATED) &&
            reply->inode < FIXTURE_INODES)
            run->is_file[reply->inode] = reply->attr.type == NODE_FILE;
        if (reply->type != NODE_REPLY_OPENED && reply->type != NODE_REPLY_CREATED)
            continue;
        const uint64_t inode = reply->type == NODE_REPLY_CREATED ? reply->inode : asked->inode;
        size_t at = 0;
        while (at < HANDLES && run->files[at].handle)
            at++;
        if (at == HANDLES)
            fixture_release(run->fixture, inode, reply->handle);
        else
            run->files[at] = (struct open_file){reply->handle, inode, asked->op == NODE_OP_OPENDIR};
    }
}

static void fill_in(struct run *run, uint32_t slot, struct node_request *request)
{
    const uint8_t choice = next(&run->input);
    const bool wait = choice & 4;
    const enum node_flock how = NODE_FLOCK_SHARED + choice % 3;
    switch (request->op) {
    case NODE_OP_SETATTR:
        request->setattr.valid = choice & 31;
        request->setattr.size = next(&run->input);
        break;
    case NODE_OP_CREATE:
    case NODE_OP_OPEN:
        request->open.exclusive = choice & 1;
        request->open.write = choice & 2;
        request->open.truncate = choice & 4;
        break;
    case NODE_OP_OPENDIR:
        request->open.opener = choice & 1   ? OPENER_LOCKER
                               : choice & 2 ? OPENER_LISTED_SHELL
                                            : OPENER_OTHER;
        request->open.submounts = (struct span){"", 0};
        break;
    case NODE_OP_READ:
        request->read.offset = choice & 1 ? next(&run->input) : 0;
        request->read.size = 4096;
        break;
    case NODE_OP_WRITE:
        request->write.append = choice & 1;
        request->write.offset = choice & 2 ? next(&run->input) : 0;
        request->write.data = next_text(run, slot);
        break;
    case NODE_OP_FLOCK:
        request->flock.how = how;
        request->flock.wait = wait;
        break;
    case NODE_OP_FLUSH:
    case NODE_OP_SETLK:
    case NODE_OP_GETLK:
        request->fcntl.how = how;
        request->fcntl.wait = wait;
        request->fcntl.owner = 1 + (choice >> 6);
        request->fcntl.start = next(&run->input);
        request->fcntl.end = choice & 8 ? UINT64_MAX : request->fcntl.start + next(&run->input);
        break;
    case NODE_OP_IOC_ON_LOSS:
        request->signal.number = choice % 65;
        break;
    case NODE_OP_IOC_FORCE:
    case NODE_OP_IOC_REVOKE:
    case NODE_OP_IOC_DEAD:
        request->force.token = choice;
        break;
    case NODE_OP_IOC_BEGIN_RUN: {
        static const struct lockfs_run runs[] = {{.due = 5},
                                                 {5, 0, 10, 2, 0, "10s", "UTC"},
                                                 {15, 10, 20, 1, 3, "10s", "CET"},
                                                 {.due = -1}};
        request->structure = (struct span){(const char *)&runs[choice % 4], sizeof *runs};
        break;
    }
    case NODE_OP_IOC_END_RUN: {
        static const uint32_t ends[] = {0, 1, LOCKFS_END_LOST, UINT32_MAX};
        request->structure = (struct span){(const char *)&ends[choice % 4], sizeof *ends};
        break;
    }
    case NODE_OP_RENAME:
        request->rename.inode = next_inode(run);
        request->rename.name =
            (struct span){fuzz_file_name(choice % 3), strlen(fuzz_file_name(choice % 3))};
        break;
    case NODE_OP_LINK:
        request->link.inode = next_inode(run);
        break;
    case NODE_OP_SYMLINK:
        request->symlink.target = (struct span){"target", 6};
        break;
    default:
        break;
    }
}

/* Supplies what the I/O layer would read from /proc. Every number names a process, and that process
 * is a child of the one with the number before it. */
static void add_lineage(struct run *run, uint32_t slot, struct node_request *request, uint32_t pid)
{
    request->process = (struct process){.pid = pid, .start = 10 * (uint64_t)pid};
    const struct node_needs needs = node_needs_of(run->fixture->node, request);
    run->lineages[slot] = (struct lineage){
        .ancestors[0].process = request->process,
        .count = 1,
        .number = needs.number,
        .named.process = {.pid = needs.number, .start = 10 * (uint64_t)needs.number},
        .named.parent = needs.number - 1,
        .may_signal = true};
    request->lineage = needs.lineage ? &run->lineages[slot] : NULL;
}

static void ask(struct run *run, enum node_op op)
{
    struct node_request request = {.op = op, .mode = 0644};
    struct open_file *file = NULL;
    uint32_t slot = 1; /* slot 0 is reserved for fixture_release() */
    while (slot < SLOTS && run->asked[slot].waits)
        slot++;
    if (slot == SLOTS || (is_on_handle(op) && !(file = next_file(run, op))))
        return;
    if (file) {
        request.inode = file->inode;
        request.handle = file->handle;
    } else {
        request.inode = next_inode(run);
        request.name = next_name(run, slot);
        if (op == NODE_OP_OPEN && !run->is_file[request.inode])
            return;
    }
    if (file && (op == NODE_OP_RELEASE || op == NODE_OP_RELEASEDIR))
        *file = (struct open_file){.handle = 0};
    fill_in(run, slot, &request);
    const uint32_t pid = 100 + next(&run->input) % 4;
    run->asked[slot] = (struct asked){true, op, request.inode, request.handle};
    add_lineage(run, slot, &request, pid);
    fixture_request(run->fixture, request, slot, pid);
}

/* Causes an event other than a request: time passes, a request is interrupted, a process exits, or
 * writes become durable. */
static void happen(struct run *run, uint8_t what)
{
    const uint32_t number = next(&run->input);
    struct node_event event = {.type = NODE_EVENT_TIMER};
    switch (what % 4) {
    case 0:
        run->fixture->now_ms += (uint64_t)number * 100;
        run->fixture->wall_ms += (int64_t)number * 100;
        break;
    case 1:
        event.type = NODE_EVENT_INTERRUPT;
        event.interrupt.slot = number % SLOTS;
        break;
    case 2:
        event.type = NODE_EVENT_PROCESS_ENDED;
        event.process_ended = (struct process){.pid = 100 + number % 4};
        event.process_ended.start = 10 * (uint64_t)event.process_ended.pid;
        break;
    default:
        run->fixture->auto_persist = number % 2;
        fixture_persist(run->fixture);
        return;
    }
    fixture_step(run->fixture, &event);
}

void fuzz_requests(const uint8_t *data, size_t size)
{
    struct run run = {.fixture = fixture_open(&fixture_limits), .input = {data, size}};
    if (size % 2) { /* let the root hold ordinary files, as in the daemon, rather than claims */
        run.fixture->creates_default_directory = true;
        fixture_restart(run.fixture, &fixture_limits);
    }
    while (run.input.size && !run.fixture->failed) {
        const uint8_t what = next(&run.input);
        if (what % 64 >= NODE_OP_LOOKUP && what % 64 <= NODE_OP_IOC_ROLE)
            ask(&run, what % 64);
        else
            happen(&run, what);
        collect(&run);
    }
    assert(!run.fixture->failed);
    fixture_close(run.fixture);
}
