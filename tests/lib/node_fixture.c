/*
 * A test fixture that runs one node as the only voter, with a log in memory and a clock that the
 * test controls.
 */
#include "node_fixture.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "node_invariants.h"
#include "raft/raft.h"
#include "span_of.h"

const struct node_limits fixture_limits = {
    .table =
        {
            .jobs = 4,
            .locks = 64,
            .claims = 48,
            .waiters = 16,
            .labels = 8,
            .sessions = 4,
            .files = 24,
            .file_bytes = 64 << 10,
            .names_bytes = 4096,
            .contents_bytes = 16384,
        },
    .handles = 64,
    .requests = FIXTURE_SLOTS,
    .inodes = 256,
    .pending_entries = 1024,
    .pending_bytes = 1 << 20,
};

static void sink(void *context, const struct node_action *action)
{
    struct fixture *fixture = context;
    switch (action->type) {
    case NODE_ACTION_PERSIST_STATE:
        fixture->term = action->persist_state.term;
        fixture->vote = action->persist_state.vote;
        fixture->write = action->persist_state.write;
        fixture->urgent = true;
        break;
    case NODE_ACTION_PERSIST_ENTRY: {
        assert(action->persist_entry.index == fixture->entries_count + 1);
        assert(fixture->entries_count < FIXTURE_ENTRIES);
        struct fixture_entry *entry = &fixture->entries[fixture->entries_count++];
        entry->term = action->persist_entry.term;
        entry->type = action->persist_entry.entry_type;
        entry->len = action->persist_entry.data.len;
        entry->data = malloc(entry->len + 1);
        if (entry->len)
            memcpy(entry->data, action->persist_entry.data.data, entry->len);
        fixture->write = action->persist_entry.write;
        fixture->urgent = fixture->urgent || action->persist_entry.urgent;
        break;
    }
    case NODE_ACTION_TOOK_OVER:
    case NODE_ACTION_ON_LOSS:
    case NODE_ACTION_PROMISE:
    case NODE_ACTION_NOTE_REMOVAL:
    case NODE_ACTION_FORGET_REMOVALS:
    case NODE_ACTION_FENCE:
    case NODE_ACTION_OPEN_FILE:
    case NODE_ACTION_FENCE_LEASE:
    case NODE_ACTION_FORGET_PROMISES:
    case NODE_ACTION_BACKUP_TASK:
    case NODE_ACTION_DIGEST:
    case NODE_ACTION_MEMBER_TASK:
        break;
    case NODE_ACTION_ANNOUNCE:
        fixture->announcement = action->announcement;
        fixture->announcements++;
        break;
    case NODE_ACTION_PRUNE:
        fixture->pruned = action->pruned;
        break;
    case NODE_ACTION_TRIM:
        fixture->trims++;
        break;
    case NODE_ACTION_PERSIST_RESET:
    case NODE_ACTION_SEND_SESSION:
    case NODE_ACTION_SEND:
    case NODE_ACTION_SNAPSHOT_CHUNK:
    case NODE_ACTION_RESTORED:
        assert(false); /* a sole voter has no peers */
        break;
    case NODE_ACTION_WRITE_DEFERRED:
        fixture->urgent = true;
        break;
    case NODE_ACTION_REPLAY:
        fixture->replay_first = action->replay.first;
        fixture->replay_last = action->replay.last;
        break;
    case NODE_ACTION_REPLY: {
        if (fixture->on_reply) {
            fixture->on_reply(&action->reply);
            break;
        }
        uint32_t slot = action->reply.slot;
        assert(slot < FIXTURE_SLOTS && !fixture->answered[slot]);
        fixture->answered[slot] = true;
        fixture->replies[slot] = action->reply;
        if ((action->reply.type == NODE_REPLY_ENTRY || action->reply.type == NODE_REPLY_CREATED) &&
            (uint32_t)action->reply.inode < FIXTURE_INODES)
            fixture->known[(uint32_t)action->reply.inode]++;
        char *text = fixture->data[slot];
        size_t size = sizeof fixture->data[slot];
        text[0] = 0;
        if (action->reply.type == NODE_REPLY_DATA) {
            assert(action->reply.data.len < size);
            memcpy(text, action->reply.data.data, action->reply.data.len);
            text[action->reply.data.len] = 0;
        }
        for (size_t i = 0, used = 0; i < action->reply.dirents_count; i++) {
            struct span name = action->reply.dirents[i].name;
            used += (size_t)snprintf(text + used, size - used, "%.*s\n", (int)name.len, name.data);
            fixture->replies[slot].number = action->reply.dirents[i].next;
        }
        break;
    }
    case NODE_ACTION_READY:
        fixture->ready = true;
        break;
    case NODE_ACTION_LOST:
        fixture->lost_handle = action->lost.handle;
        break;
    case NODE_ACTION_SIGNAL:
        fixture->signal_sent = action->signal.number;
        break;
    case NODE_ACTION_WATCH:
        fixture->watched = action->watch;
        fixture->watches++;
        break;
    case NODE_ACTION_TIMER:
        fixture->timer_at_ms = action->timer.at_ms;
        break;
    case NODE_ACTION_NOTICE:
        if (fixture->notices_count < FIXTURE_NOTICES)
            fixture->notices[fixture->notices_count++] = action->notice.type;
        fixture->notice_pid = action->notice.process.pid;
        snprintf(fixture->notice_path, sizeof fixture->notice_path, "%.*s",
                 (int)action->notice.path.len,
                 action->notice.path.len ? action->notice.path.data : "");
        break;
    case NODE_ACTION_DRAINED:
        fixture->drained = true;
        break;
    case NODE_ACTION_OUTDATED: /* a NODE_ACTION_FAILED follows */
        break;
    case NODE_ACTION_FAILED:
        fixture->failed = action->failed.reason;
        break;
    }
}

static void step_once(struct fixture *fixture, struct node_event *event)
{
    event->now_ms = fixture->now_ms;
    event->wall_ms = fixture->wall_ms;
    event->log_room = fixture->log_room;
    event->log_grows = fixture->log_grows;
    event->snapshot_room = fixture->snapshot_room;
    node_step(fixture->node, event, sink, fixture);
    node_require_invariants(fixture->node);
}

void fixture_step(struct fixture *fixture, struct node_event *event)
{
    step_once(fixture, event);
    if (fixture->replay_first) {
        uint64_t first = fixture->replay_first;
        fixture->replay_first = 0;
        for (uint64_t index = first; index <= fixture->replay_last; index++) {
            const struct fixture_entry *entry = &fixture->entries[index - 1];
            struct node_event replayed = {
                .type = NODE_EVENT_REPLAYED,
                .replayed = {index, entry->type, {entry->data, entry->len}}};
            step_once(fixture, &replayed);
        }
    }
    if (fixture->auto_persist)
        fixture_persist(fixture);
}

void fixture_persist(struct fixture *fixture)
{
    while (fixture->durable < fixture->write) {
        fixture->durable = fixture->write;
        fixture->entries_durable = fixture->entries_count;
        struct node_event event = {.type = NODE_EVENT_PERSISTED, .persisted = {fixture->durable}};
        step_once(fixture, &event);
        if (fixture->replay_first)
            fixture_step(fixture,
                         &(struct node_event){.type = NODE_EVENT_FORGET, .forget = {0, 0}});
    }
}

void fixture_persist_until(struct fixture *fixture, uint64_t write)
{
    assert(write > fixture->durable && write <= fixture->write);
    fixture->durable = write;
    step_once(fixture,
              &(struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {fixture->durable}});
}

/* Uses mmap(), so that untouched pages cost nothing even under a sanitizer. */
void *fixture_memory(size_t bytes)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    assert(memory != MAP_FAILED);
    return memory;
}

static void boot(struct fixture *fixture, const struct node_limits *limits)
{
    fixture->memory_bytes = node_size(limits);
    fixture->memory = fixture_memory(fixture->memory_bytes);
    struct node_config config = {
        .id = 1,
        .incarnation = ++fixture->incarnation,
        .boot_id = {1, 2, 3},
        .has_announcer = fixture->has_announcer,
        .file_device = 1,
        .file_inode = 1,
        .ttl_ms = 3600 * 1000,
        .op_timeout_ms = 5000,
        .version = "test",
        .creates_default_directory = fixture->creates_default_directory,
    };
    fixture->node = node_init(fixture->memory, limits, &config);
    assert(fixture->node);
    fixture->ready = fixture->drained = false;
    fixture->write = fixture->durable = 0;
    fixture->auto_persist = true;
    fixture->timer_at_ms = 0;
    memset(fixture->answered, 0, sizeof fixture->answered);
    if (fixture->term)
        step_once(fixture, &(struct node_event){.type = NODE_EVENT_RECOVERED_STATE,
                                                .recovered_state = {fixture->term, fixture->vote}});
    for (size_t i = 0; i < fixture->entries_count; i++)
        step_once(fixture, &(struct node_event){.type = NODE_EVENT_RECOVERED_ENTRY,
                                                .recovered_entry = {i + 1,
                                                                    fixture->entries[i].term,
                                                                    fixture->entries[i].type,
                                                                    {fixture->entries[i].data,
                                                                     fixture->entries[i].len}}});
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_START});
    assert(fixture->ready && !fixture->failed);
}

struct fixture *fixture_open(const struct node_limits *limits)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    assert(fixture);
    fixture->now_ms = 1000000;
    fixture->wall_ms = 1700000000000;
    fixture->log_room = fixture->snapshot_room = UINT64_MAX / 2;
    boot(fixture, limits);
    return fixture;
}

static void drop_entries(struct fixture *fixture, size_t keep)
{
    while (fixture->entries_count > keep)
        free(fixture->entries[--fixture->entries_count].data);
}

void fixture_restart(struct fixture *fixture, const struct node_limits *limits)
{
    munmap(fixture->memory, fixture->memory_bytes);
    drop_entries(fixture, fixture->entries_durable);
    memset(fixture->known, 0, sizeof fixture->known);
    boot(fixture, limits);
}

void fixture_close(struct fixture *fixture)
{
    drop_entries(fixture, 0);
    munmap(fixture->memory, fixture->memory_bytes);
    free(fixture);
}

static struct process process_of(uint32_t pid)
{
    return (struct process){.pid = pid, .start = (uint64_t)pid * 10, .comm = "test"};
}

const struct node_reply *fixture_reply(const struct fixture *fixture, uint32_t slot)
{
    return fixture->answered[slot] ? &fixture->replies[slot] : NULL;
}

const struct node_reply *fixture_request(struct fixture *fixture, struct node_request request,
                                         uint32_t slot, uint32_t pid)
{
    request.slot = slot;
    request.process = process_of(pid);
    fixture->answered[slot] = false;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    return fixture_reply(fixture, slot);
}

static int error_of(const struct node_reply *reply)
{
    if (!reply)
        return -EINPROGRESS;
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static int entry(struct fixture *fixture, enum node_op op, uint64_t parent, const char *name,
                 uint64_t *ret_inode)
{
    struct node_request request = {.op = op, .inode = parent, .name = span_of(name), .mode = 0755};
    const struct node_reply *reply = fixture_request(fixture, request, 0, 100);
    if (error_of(reply) == 0 && ret_inode)
        *ret_inode = reply->inode;
    return error_of(reply);
}

int fixture_lookup(struct fixture *fixture, uint64_t parent, const char *name, uint64_t *ret_inode)
{
    return entry(fixture, NODE_OP_LOOKUP, parent, name, ret_inode);
}

int fixture_mkdir(struct fixture *fixture, uint64_t parent, const char *name, uint64_t *ret_inode)
{
    return entry(fixture, NODE_OP_MKDIR, parent, name, ret_inode);
}

int fixture_create(struct fixture *fixture, uint64_t parent, const char *name, bool exclusive,
                   uint32_t pid, uint64_t *ret_inode, uint64_t *ret_handle)
{
    struct node_request request = {.op = NODE_OP_CREATE,
                                   .inode = parent,
                                   .name = span_of(name),
                                   .mode = 0644,
                                   .open = {.exclusive = exclusive, .write = true}};
    const struct node_reply *reply = fixture_request(fixture, request, 0, pid);
    if (error_of(reply) == 0) {
        if (ret_inode)
            *ret_inode = reply->inode;
        if (ret_handle)
            *ret_handle = reply->handle;
    }
    return error_of(reply);
}

int fixture_flock(struct fixture *fixture, uint32_t slot, uint64_t inode, uint64_t handle,
                  enum node_flock how, bool wait, uint32_t pid)
{
    struct node_request request = {
        .op = NODE_OP_FLOCK, .inode = inode, .handle = handle, .flock = {how, wait}};
    return error_of(fixture_request(fixture, request, slot, pid));
}

int fixture_named(struct fixture *fixture, enum node_op op, uint64_t parent, const char *name,
                  uint32_t pid)
{
    struct node_request request = {.op = op, .inode = parent, .name = span_of(name)};
    return error_of(fixture_request(fixture, request, 0, pid));
}

void fixture_release(struct fixture *fixture, uint64_t inode, uint64_t handle)
{
    struct node_request request = {.op = NODE_OP_RELEASE, .inode = inode, .handle = handle};
    int error = error_of(fixture_request(fixture, request, 0, 0));
    assert(!error); /* a RELEASE is answered at once, without waiting for the disk */
}

void fixture_forget(struct fixture *fixture, uint64_t inode)
{
    uint64_t *known = &fixture->known[inode];
    fixture_step(fixture,
                 &(struct node_event){.type = NODE_EVENT_FORGET, .forget = {inode, *known}});
    *known = 0;
}

int fixture_write(struct fixture *fixture, uint64_t inode, uint64_t handle, const char *text)
{
    struct node_request request = {
        .op = NODE_OP_WRITE, .inode = inode, .handle = handle, .write = {.data = span_of(text)}};
    return error_of(fixture_request(fixture, request, 0, 0));
}

int fixture_control(struct fixture *fixture, uint64_t lock, const char *name, uint32_t pid,
                    uint32_t parent_pid, char *ret_text, size_t size)
{
    const struct process ancestors[2] = {process_of(pid), process_of(parent_pid)};
    const struct node_request lookup = {.op = NODE_OP_LOOKUP,
                                        .inode = lock,
                                        .name = span_of(name),
                                        .ancestors = ancestors,
                                        .ancestors_count = parent_pid ? 2 : 1};
    ret_text[0] = 0;
    const struct node_reply *reply = fixture_request(fixture, lookup, 0, pid);
    int error = error_of(reply);
    if (error)
        return error;
    const uint64_t inode = reply->inode;
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode};
    reply = fixture_request(fixture, open, 0, pid);
    error = error_of(reply);
    if (!error) {
        uint64_t handle = reply->handle;
        struct node_request read = {.op = NODE_OP_READ,
                                    .inode = inode,
                                    .handle = handle,
                                    .ancestors = ancestors,
                                    .ancestors_count = parent_pid ? 2 : 1,
                                    .read.size = 4096};
        error = error_of(fixture_request(fixture, read, 0, pid));
        if (!error)
            snprintf(ret_text, size, "%s", fixture->data[0]);
        fixture_release(fixture, inode, handle);
    }
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_FORGET, .forget = {inode, 1}});
    return error;
}

int fixture_token(struct fixture *fixture, uint64_t inode, uint64_t handle, uint64_t *ret_token)
{
    struct node_request request = {.op = NODE_OP_IOC_TOKEN, .inode = inode, .handle = handle};
    const struct node_reply *reply = fixture_request(fixture, request, 0, 0);
    if (error_of(reply) == 0)
        *ret_token = reply->number;
    return error_of(reply);
}
