/*
 * Sends filesystem requests to the nodes of the test cluster, collects their replies, and inspects
 * the nodes' logs and lock tables.
 */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/wire/command_codec.h"
#include "node_cluster.h"
#include "span_of.h"

static struct process process_of(uint32_t pid)
{
    return (struct process){.pid = pid, .start = (uint64_t)pid * 10, .comm = "test"};
}

/* Requests and answers */

static bool is_free(const struct nodes_slot *slot)
{
    return !slot->asked || slot->answered;
}

uint32_t nodes_ask(struct nodes *nodes, uint32_t at, struct node_request request, uint32_t pid)
{
    struct nodes_server *server = nodes_at(nodes, at);
    uint32_t slot = server->next_slot;
    while (!is_free(&server->slots[slot]))
        slot = (slot + 1) % NODES_SLOTS;
    server->next_slot = (slot + 1) % NODES_SLOTS;
    server->slots[slot].asked = true;
    server->slots[slot].answered = false;
    request.slot = slot;
    request.process = process_of(pid);
    nodes_event(nodes, at, &(struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    return slot;
}

const struct node_reply *nodes_reply(const struct nodes *nodes, uint32_t at, uint32_t slot)
{
    const struct nodes_slot *it = &nodes_at(nodes, at)->slots[slot];
    return it->answered ? &it->reply : NULL;
}

int nodes_answer(const struct nodes *nodes, uint32_t at, uint32_t slot)
{
    const struct node_reply *reply = nodes_reply(nodes, at, slot);
    if (!reply)
        return -EINPROGRESS;
    return reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

struct asked {
    uint32_t at;
    uint32_t slot;
};

static bool is_answered(struct nodes *nodes, const void *context)
{
    const struct asked *asked = context;
    return nodes_reply(nodes, asked->at, asked->slot);
}

int nodes_wait(struct nodes *nodes, uint32_t at, uint32_t slot, uint64_t max_ms)
{
    struct asked asked = {at, slot};
    nodes_run_until(nodes, is_answered, &asked, max_ms);
    return nodes_answer(nodes, at, slot);
}

void nodes_interrupt(struct nodes *nodes, uint32_t at, uint32_t slot)
{
    nodes_event(nodes, at,
                &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = slot}});
}

void nodes_file_of(const struct nodes *nodes, uint32_t at, uint32_t slot,
                   struct nodes_file *ret_file)
{
    const struct node_reply *reply = nodes_reply(nodes, at, slot);
    assert(reply && reply->type != NODE_REPLY_ERROR);
    *ret_file = (struct nodes_file){at, reply->inode, reply->handle};
}

uint32_t nodes_ask_lookup(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name)
{
    return nodes_ask(
        nodes, at,
        (struct node_request){.op = NODE_OP_LOOKUP, .inode = parent, .name = span_of(name)}, 99);
}

uint32_t nodes_ask_create(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name,
                          bool exclusive, uint32_t pid)
{
    struct node_request request = {.op = NODE_OP_CREATE,
                                   .inode = parent,
                                   .name = span_of(name),
                                   .mode = 0644,
                                   .open = {.exclusive = exclusive, .write = true}};
    return nodes_ask(nodes, at, request, pid);
}

uint32_t nodes_ask_flock(struct nodes *nodes, const struct nodes_file *file, enum node_flock how,
                         bool wait, uint32_t pid)
{
    struct node_request request = {
        .op = NODE_OP_FLOCK, .inode = file->inode, .handle = file->handle, .flock = {how, wait}};
    return nodes_ask(nodes, file->at, request, pid);
}

uint32_t nodes_ask_fcntl(struct nodes *nodes, const struct nodes_file *file, enum node_flock how,
                         bool wait, uint64_t owner, uint32_t pid)
{
    struct node_request request = {
        .op = NODE_OP_SETLK,
        .inode = file->inode,
        .handle = file->handle,
        .fcntl = {.how = how, .wait = wait, .end = UINT64_MAX, .owner = owner}};
    return nodes_ask(nodes, file->at, request, pid);
}

/* Calls that wait for their reply */

static int wait_for(struct nodes *nodes, uint32_t at, uint32_t slot)
{
    return nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS);
}

int nodes_mkdir(struct nodes *nodes, uint32_t at, const char *name)
{
    struct node_request request = {
        .op = NODE_OP_MKDIR, .inode = NODE_ROOT_INODE, .name = span_of(name), .mode = 0777};
    return wait_for(nodes, at, nodes_ask(nodes, at, request, 99));
}

static int look_up(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name,
                   uint64_t *ret_inode)
{
    uint32_t slot = nodes_ask_lookup(nodes, at, parent, name);
    int error = wait_for(nodes, at, slot);
    if (!error)
        *ret_inode = nodes_reply(nodes, at, slot)->inode;
    return error;
}

static void forget(struct nodes *nodes, uint32_t at, uint64_t inode)
{
    nodes_event(nodes, at, &(struct node_event){.type = NODE_EVENT_FORGET, .forget = {inode, 1}});
}

uint64_t nodes_lock(struct nodes *nodes, uint32_t at, const char *name)
{
    uint64_t inode = 0;
    if (!name[0])
        return NODE_ROOT_INODE;
    look_up(nodes, at, NODE_ROOT_INODE, name, &inode);
    return inode;
}

int nodes_lookup(struct nodes *nodes, uint32_t at, uint64_t parent, const char *name)
{
    uint64_t inode;
    int error = look_up(nodes, at, parent, name, &inode);
    if (!error)
        forget(nodes, at, inode);
    return error;
}

static int create(struct nodes *nodes, uint32_t at, const char *lock, const char *name,
                  bool exclusive, uint32_t pid, struct nodes_file *ret_file)
{
    uint64_t parent = nodes_lock(nodes, at, lock);
    if (!parent)
        return -ENOENT;
    uint32_t slot = nodes_ask_create(nodes, at, parent, name, exclusive, pid);
    int error = wait_for(nodes, at, slot);
    if (!error)
        nodes_file_of(nodes, at, slot, ret_file);
    return error;
}

int nodes_claim(struct nodes *nodes, uint32_t at, const char *lock, const char *name, uint32_t pid,
                struct nodes_file *ret_file)
{
    return create(nodes, at, lock, name, true, pid, ret_file);
}

int nodes_open_file(struct nodes *nodes, uint32_t at, const char *lock, const char *name,
                    uint32_t pid, struct nodes_file *ret_file)
{
    return create(nodes, at, lock, name, false, pid, ret_file);
}

int nodes_flock(struct nodes *nodes, const struct nodes_file *file, enum node_flock how, bool wait,
                uint32_t pid)
{
    return wait_for(nodes, file->at, nodes_ask_flock(nodes, file, how, wait, pid));
}

int nodes_unlink(struct nodes *nodes, uint32_t at, const char *lock, const char *name, uint32_t pid)
{
    struct node_request request = {
        .op = NODE_OP_UNLINK, .inode = nodes_lock(nodes, at, lock), .name = span_of(name)};
    return wait_for(nodes, at, nodes_ask(nodes, at, request, pid));
}

static void release(struct nodes *nodes, uint32_t at, uint64_t inode, uint64_t handle)
{
    struct node_request request = {.op = NODE_OP_RELEASE, .inode = inode, .handle = handle};
    uint32_t slot = nodes_ask(nodes, at, request, 0);
    assert(!nodes_answer(nodes, at, slot)); /* a RELEASE is always answered in the same step */
}

void nodes_release(struct nodes *nodes, const struct nodes_file *file)
{
    release(nodes, file->at, file->inode, file->handle);
}

uint32_t nodes_ask_force(struct nodes *nodes, const struct nodes_file *file, uint64_t token)
{
    struct node_request request = {
        .op = NODE_OP_IOC_FORCE, .inode = file->inode, .handle = file->handle, .force = {token}};
    return nodes_ask(nodes, file->at, request, 98);
}

/* Sends an ioctl that returns a number. If it is not answered at once, interrupts it and returns
 * -EINPROGRESS. */
static int ask_number(struct nodes *nodes, const struct nodes_file *file, enum node_op op,
                      uint64_t *ret_number)
{
    struct node_request request = {.op = op, .inode = file->inode, .handle = file->handle};
    uint32_t slot = nodes_ask(nodes, file->at, request, 97);
    int error = nodes_answer(nodes, file->at, slot);
    if (!error)
        *ret_number = nodes_reply(nodes, file->at, slot)->number;
    if (error == -EINPROGRESS)
        nodes_interrupt(nodes, file->at, slot);
    return error;
}

int nodes_token(struct nodes *nodes, const struct nodes_file *file, uint64_t *ret_token)
{
    return ask_number(nodes, file, NODE_OP_IOC_TOKEN, ret_token);
}

int nodes_lease(struct nodes *nodes, const struct nodes_file *file, uint64_t *ret_ms)
{
    return ask_number(nodes, file, NODE_OP_IOC_LEASE, ret_ms);
}

/* Opens a control file. On success, the caller owns one lookup of its inode. */
/* Opens a control file for the caller of `use`, which is the READ or WRITE that will follow. */
static int open_control(struct nodes *nodes, uint32_t at, const char *lock, const char *control,
                        const struct node_request *use, struct nodes_file *ret_file)
{
    uint64_t parent = nodes_lock(nodes, at, lock);
    if (!parent)
        return -ENOENT;
    const struct node_request lookup = {.op = NODE_OP_LOOKUP,
                                        .inode = parent,
                                        .name = span_of(control),
                                        .ancestors = use->ancestors,
                                        .ancestors_count = use->ancestors_count};
    uint32_t slot = nodes_ask(nodes, at, lookup, 99);
    int error = wait_for(nodes, at, slot);
    if (error)
        return error;
    const uint64_t inode = nodes_reply(nodes, at, slot)->inode;
    struct node_request open = {
        .op = NODE_OP_OPEN, .inode = inode, .open.write = use->op == NODE_OP_WRITE};
    slot = nodes_ask(nodes, at, open, 99);
    error = wait_for(nodes, at, slot);
    if (!error)
        *ret_file = (struct nodes_file){at, inode, nodes_reply(nodes, at, slot)->handle};
    else
        forget(nodes, at, inode);
    return error;
}

static void close_control(struct nodes *nodes, const struct nodes_file *file)
{
    nodes_release(nodes, file);
    forget(nodes, file->at, file->inode);
}

int nodes_read(struct nodes *nodes, uint32_t at, const char *lock, const char *control,
               uint32_t pid, uint32_t parent_pid, char *ret_text, size_t size)
{
    struct nodes_file file;
    ret_text[0] = 0;
    struct process ancestors[2] = {process_of(pid), process_of(parent_pid)};
    struct node_request read = {.op = NODE_OP_READ,
                                .ancestors = ancestors,
                                .ancestors_count = parent_pid ? 2 : 1,
                                .read.size = 16384};
    int error = open_control(nodes, at, lock, control, &read, &file);
    if (error)
        return error;
    read.inode = file.inode;
    read.handle = file.handle;
    uint32_t slot = nodes_ask(nodes, at, read, pid);
    error = wait_for(nodes, at, slot);
    if (!error)
        snprintf(ret_text, size, "%s", nodes_at(nodes, at)->slots[slot].text);
    close_control(nodes, &file);
    return error;
}

int nodes_set(struct nodes *nodes, uint32_t at, const char *lock, const char *control,
              const char *value)
{
    struct nodes_file file;
    int error =
        open_control(nodes, at, lock, control, &(struct node_request){.op = NODE_OP_WRITE}, &file);
    if (error)
        return error;
    struct node_request write = {.op = NODE_OP_WRITE,
                                 .inode = file.inode,
                                 .handle = file.handle,
                                 .write = {.data = span_of(value)}};
    error = wait_for(nodes, at, nodes_ask(nodes, at, write, 99));
    close_control(nodes, &file);
    return error;
}

void nodes_process_ended(struct nodes *nodes, uint32_t at, uint32_t pid)
{
    nodes_event(
        nodes, at,
        &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED, .process_ended = process_of(pid)});
}

/* Watching files for mutual exclusion */

void nodes_watch(struct nodes *nodes, const struct nodes_file *file)
{
    assert(nodes->watched_count < NODES_WATCHED);
    nodes->watched[nodes->watched_count++] = *file;
}

void nodes_check_watched(struct nodes *nodes)
{
    uint32_t valid = 0;
    uint64_t tokens[NODES_WATCHED];
    for (size_t i = 0; i < nodes->watched_count; i++) {
        const struct nodes_file *file = &nodes->watched[i];
        const struct nodes_server *server = nodes_at(nodes, file->at);
        if (!server->node || server->stopped || server->stale_ms)
            continue;
        valid += nodes_token(nodes, file, &tokens[valid]) == 0;
    }
    nodes->valid_ms += valid > 0;
    if (valid > 1) {
        fprintf(stderr, "at %llu ms two claims are valid at once: %llu and %llu\n",
                (unsigned long long)nodes->true_ms, (unsigned long long)tokens[0],
                (unsigned long long)tokens[1]);
        abort();
    }
}

/* Inspection */

/* Finds the next command of this type and node from `*at_entry` on, and advances `*at_entry` past
 * it. */
static bool next_logged(const struct nodes_log *log, enum command_type type, uint64_t node,
                        size_t *at_entry, struct command *ret_command)
{
    static struct codec_storage storage;
    while (*at_entry < log->count) {
        const struct nodes_entry *entry = &log->entries[(*at_entry)++];
        if (entry->type == RAFT_ENTRY_COMMAND &&
            codec_decode_command((struct span){entry->data, entry->len}, &storage, ret_command) &&
            ret_command->type == type &&
            (!node ||
             node == (command_is_leaders(type) ? ret_command->session.node : ret_command->node)))
            return true;
    }
    return false;
}

uint32_t nodes_logged(const struct nodes *nodes, uint32_t at, enum command_type type, uint64_t node)
{
    struct command command;
    size_t entry = 0;
    uint32_t count = 0;
    while (next_logged(&nodes_at(nodes, at)->log, type, node, &entry, &command))
        count++;
    return count;
}

bool nodes_last_logged(const struct nodes *nodes, uint32_t at, enum command_type type,
                       uint64_t node, struct command *ret_command)
{
    struct command command;
    size_t entry = 0;
    bool found = false;
    while (next_logged(&nodes_at(nodes, at)->log, type, node, &entry, &command)) {
        *ret_command = command;
        found = true;
    }
    return found;
}

static uint64_t find_lock(const struct lock_table *table, const char *lock)
{
    return lock[0] ? lock_table_find(table, LOCK_TABLE_ROOT, span_of(lock)) : LOCK_TABLE_ROOT;
}

uint32_t nodes_claims(const struct nodes *nodes, uint32_t at, const char *lock, uint64_t node)
{
    const struct lock_table *table = node_table(nodes_at(nodes, at)->node);
    uint64_t id = find_lock(table, lock);
    struct claim_view view = {.token = 0};
    uint32_t count = 0;
    while (id && lock_table_next_claim(table, id, view.token, &view))
        count += !node || view.node == node;
    return count;
}

uint32_t nodes_waiters(const struct nodes *nodes, uint32_t at, const char *lock, uint64_t node)
{
    const struct lock_table *table = node_table(nodes_at(nodes, at)->node);
    uint64_t id = find_lock(table, lock);
    struct claim_view view = {.position = 0};
    uint32_t count = 0;
    while (id && lock_table_next_waiter(table, id, view.position, &view))
        count += !node || view.node == node;
    return count;
}

uint64_t nodes_applied(const struct nodes *nodes, uint32_t at)
{
    uint64_t index;
    uint64_t term;
    node_get_applied(nodes_at(nodes, at)->node, &index, &term);
    return index;
}

bool nodes_noticed(const struct nodes *nodes, uint32_t at, enum node_notice_type type)
{
    const struct nodes_server *server = nodes_at(nodes, at);
    for (size_t i = 0; i < server->notices_count; i++)
        if (server->notices[i] == type)
            return true;
    return false;
}
