/*
 * Finds the reads that a node would answer right now without contacting the leader, and checks
 * whether the answers are stale. The node's own code decides whether a synthetic request would
 * wait. If not, that code serves the request twice: from the node's table, and from the committed
 * one. This file therefore need not know what an answer depends on, or which claims a node hides
 * from its callers (rule C7).
 *
 * The requests go to a copy of `struct requests` with separate inodes. They do not affect the run,
 * unless inquiry_end() is called with `keeps_marks`.
 */
#include "possible_answers.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "fs/node/session/session_internal.h"

/* The wall clock during a question. This odd value makes answers that show the current time easy to
 * recognize. */
static const int64_t present_ms = 777;

/* The process that asks the questions. It holds no claims. */
static const struct process bystander = {.pid = 1 << 30, .start = 1};

struct answer {
    int error;
    struct node_attr attr;
    uint64_t rest; /* hash of the rest of the reply */
};

struct inquiry {
    struct requests copy;
    struct tree tree;
    struct recent_table lookup_sequences;
    void *memory;
    answer_sink *sink;
    key_test *test_key;

    struct node *node;
    struct step step; /* saved copy of the node's step state */
    struct lock_table *committed;
    void *context;
    const struct subject *subject;
    enum questions questions;
    struct answer answer;
    uint64_t found; /* the inode of the last reply; 0: none */
};

static void lay_out(struct inquiry *inquiry, struct arena *arena, uint32_t inodes)
{
    tree_layout(&inquiry->tree, arena, inodes);
    recent_layout(&inquiry->lookup_sequences, arena, sizeof(struct lookup_sequence), 4);
}

struct inquiry *inquiry_make(const struct node_limits *limits, answer_sink *sink,
                             key_test *test_key)
{
    struct inquiry *inquiry = calloc(1, sizeof(*inquiry));
    struct arena arena = {.base = NULL};

    assert(inquiry != NULL);
    lay_out(inquiry, &arena, limits->inodes);
    arena = (struct arena){.base = inquiry->memory = calloc(1, arena.used)};
    assert(inquiry->memory != NULL);
    lay_out(inquiry, &arena, limits->inodes);
    tree_init(&inquiry->tree, LOCK_TABLE_ROOT);
    inquiry->sink = sink;
    inquiry->test_key = test_key;
    return inquiry;
}

void inquiry_destroy(struct inquiry *inquiry)
{
    if (inquiry != NULL)
        free(inquiry->memory);
    free(inquiry);
}

/* Answers */

static uint64_t mix(uint64_t hash, uint64_t number)
{
    return hash_number(hash + 1) ^ number;
}

static void take_reply(void *context, const struct node_action *action)
{
    struct inquiry *inquiry = context;
    const struct node_reply *reply = &action->reply;

    assert(action->type == NODE_ACTION_REPLY);
    uint64_t hash = mix(mix(mix(reply->number, reply->pid), reply->range_start), reply->range_end);
    if (reply->data.len != 0)
        hash = hash_bytes(hash, reply->data.data, reply->data.len);
    for (size_t i = 0; i < reply->dirents_count; i++)
        hash = hash_bytes(mix(hash, reply->dirents[i].ino), reply->dirents[i].name.data,
                          reply->dirents[i].name.len);
    inquiry->answer = (struct answer){.error = reply->error, .attr = reply->attr, .rest = hash};
    inquiry->found = reply->inode;
}

/* Answers F_GETLK from the table. Avoids operations__getlk(), which might propose a command. */
static void test_lock(struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode =
        tree_at(&requests->tree, local__handle(requests, request->handle)->inode);
    const struct command test = {.lock = inode->lock,
                                 .name = TREE_NAME(&requests->tree, inode),
                                 .handle = request->handle,
                                 .claim.mode = CLAIM_EXCLUSIVE,
                                 .claim.range_end = UINT64_MAX};

    operations__answer_test(requests, request->slot, &test);
}

static struct answer serve_from(struct inquiry *inquiry, struct lock_table *table,
                                const struct node_request *request)
{
    struct requests *requests = &inquiry->copy;
    struct target target;

    requests->table = requests->session->table = table;
    requests__find_target(requests, request, &target);
    if (request->op == NODE_OP_GETLK)
        test_lock(requests, request);
    else
        requests__serve(requests, &target, NODE_FRESHNESS_DEFAULT);
    if (inquiry->found != 0)
        tree_forget(&requests->tree, inquiry->found, 1);
    requests->table = requests->session->table = inquiry->node->table;
    return inquiry->answer;
}

static bool has_chosen_mtime(const struct inquiry *inquiry, const struct node_attr *attr)
{
    struct inode_view top;

    const uint64_t id = lock_table_id_of_ino(inquiry->committed, attr->ino);
    return attr->set_mtime_ns != 0 && (!lock_table_get_inode(inquiry->committed, id, &top) ||
                                       top.mtime_ns != top.ctime_ms * 1000000);
}

/* Compares the node's answer with the committed one. A lock directory may show the current time
 * instead of its real times, and then also a link count of 1. Except in the root, that is not
 * allowed if mkdir or utimens has set its mtime (rule C12). */
static bool is_right(const struct inquiry *inquiry, const struct answer *shown,
                     const struct answer *committed)
{
    const struct node_attr *a = &shown->attr;
    const struct node_attr *b = &committed->attr;

    if (shown->error != committed->error || shown->rest != committed->rest || a->ino != b->ino ||
        a->type != b->type || a->mode != b->mode || a->uid != b->uid || a->gid != b->gid ||
        a->size != b->size)
        return false;
    if (a->type == NODE_DIRECTORY && a->ctime_ms == present_ms)
        return (a->nlink == 1 || a->nlink == b->nlink) &&
               (a->ino == LOCK_TABLE_ROOT || !has_chosen_mtime(inquiry, b));
    return a->nlink == b->nlink && a->mtime_ms == b->mtime_ms && a->ctime_ms == b->ctime_ms &&
           a->set_mtime_ns == b->set_mtime_ns;
}

/* Questions */

/* Returns true if the leader would have committed all later entries without waiting for this node,
 * even if the node had a read lease for the request's keys. */
static bool is_missed_by_write_sets(struct inquiry *inquiry, const struct target *target)
{
    struct read_keys keys;

    if (!requests__keys_of(&inquiry->copy, target, &keys))
        return false;
    for (uint32_t i = 0; i < keys.count; i++) {
        const enum key_state state = inquiry->test_key(inquiry->context, keys.items[i]);
        if (state == KEY_AWAITED || (state == KEY_OF_OWN_COMMAND &&
                                     (!local__may_show_table(&inquiry->copy) ||
                                      session_may_be_changing(inquiry->copy.session, &keys))))
            return false;
    }
    return true;
}

uint64_t inquiry_known_to(const struct command *command, const struct write_set *write_set)
{
    return session__is_known_to_sender(command, write_set) ? command->node : 0;
}

/* Adjusts the attributes as the node would under a keyed read lease. */
static void show_as_leaseholder(const struct inquiry *inquiry, struct node_attr *attr)
{
    struct lock_view lock;

    if (attr->type == NODE_DIRECTORY &&
        lock_table_get_lock(inquiry->copy.table,
                            lock_table_id_of_ino(inquiry->copy.table, attr->ino), &lock) &&
        local__counts_as_busy(&inquiry->copy, &lock)) {
        attr->ctime_ms = present_ms;
        attr->nlink = 1;
    }
}

static void compare(struct inquiry *inquiry, const char *question,
                    const struct node_request *request, enum answer_ground ground)
{
    struct answer shown = serve_from(inquiry, inquiry->node->table, request);

    /* Pretend that the machine was paused. That disables the read lease, so the committed state is
     * shown exactly. */
    inquiry->copy.session->own.paused_ms++;
    const struct answer committed = serve_from(inquiry, inquiry->committed, request);
    inquiry->copy.session->own.paused_ms--;
    if (ground == GROUND_KEYS)
        show_as_leaseholder(inquiry, &shown.attr);
    inquiry->sink(inquiry->context,
                  &(struct possible_answer){.subject = inquiry->subject,
                                            .question = question,
                                            .ground = ground,
                                            .is_stale = !is_right(inquiry, &shown, &committed),
                                            .is_existence_stale = shown.error != committed.error});
}

static void ask(struct inquiry *inquiry, const char *question, struct node_request request)
{
    struct requests *requests = &inquiry->copy;
    const bool is_of_attributes = request.op == NODE_OP_GETATTR &&
                                  inquiry->subject->name.len == 0 &&
                                  !tree_is_control(request.inode);
    struct target target;

    request.process = bystander;
    request.ancestors = &bystander;
    request.ancestors_count = 1;
    requests__find_target(requests, &request, &target);
    if (local__is_fresh(requests) || requests__is_unaffected(requests, &target))
        compare(inquiry, question, &request, GROUND_LEASE);
    else if (!requests__needs_read(requests, &target))
        compare(inquiry, question, &request,
                is_of_attributes ? GROUND_ATTRIBUTES : GROUND_OWN_CLAIM);
    else if (is_missed_by_write_sets(inquiry, &target))
        compare(inquiry, question, &request, GROUND_KEYS);
}

/* Asks a question through a temporary handle, whose type and inode are taken from `like`. */
static void ask_by_handle(struct inquiry *inquiry, const char *question,
                          struct node_request request, struct handle like)
{
    struct requests *requests = &inquiry->copy;
    const uint32_t slot = slab_take(&requests->handles);
    const uint32_t reader = slab_take(&requests->readers);
    struct handle *handle = slab_at(&requests->handles, slot);

    *handle = like;
    handle->state = HANDLE_OPEN;
    handle->control.reader = reader;
    request.handle = handle->number = slot;
    if (request.op == NODE_OP_READ)
        request.read.size = NODE_DATA_BYTES;
    ask(inquiry, question, request);
    slab_give(&requests->handles, slot);
    slab_give(&requests->readers, reader);
}

static void ask_for_attribute(struct inquiry *inquiry, uint64_t inode, const char *name)
{
    ask(inquiry, name,
        (struct node_request){
            .op = NODE_OP_GETXATTR, .inode = inode, .name = {name, strlen(name)}});
}

/* Tries stat, getxattr, read and F_GETLK on a file. `name` is the inode of the name under which the
 * file is locked. */
static void ask_about_file(struct inquiry *inquiry, uint64_t inode, uint32_t name)
{
    const struct handle handle = {
        .type = HANDLE_FILE, .inode = name, .file = inode & TREE_ORDINARY ? 0 : tree_slot(inode)};

    ask(inquiry, "stat", (struct node_request){.op = NODE_OP_GETATTR, .inode = inode});
    ask_for_attribute(inquiry, inode, NAMES_XATTR_PREFIX "token");
    ask_by_handle(inquiry, "read", (struct node_request){.op = NODE_OP_READ, .inode = inode},
                  handle);
    ask_by_handle(inquiry, "F_GETLK", (struct node_request){.op = NODE_OP_GETLK, .inode = inode},
                  handle);
}

static uint32_t pin(struct tree *tree, uint32_t slot)
{
    assert(slot != 0);
    tree_pin(tree, slot);
    return slot;
}

static void ask_about_claimed_name(struct inquiry *inquiry, uint32_t lock, struct span text)
{
    struct tree *tree = &inquiry->copy.tree;
    const uint32_t name = tree_make_name(tree, REQUESTER_NODE, lock, text);
    const uint32_t file = pin(tree, local__make_file_inode(&inquiry->copy, REQUESTER_NODE, name));

    ask_about_file(inquiry, file, name);
    ask(inquiry, "listxattr", (struct node_request){.op = NODE_OP_LISTXATTR, .inode = file});
    tree_unpin(tree, file);
}

static void ask_about_contents(struct inquiry *inquiry, uint32_t lock)
{
    ask(inquiry, "readdir", (struct node_request){.op = NODE_OP_READDIR, .inode = lock});
    for (enum control control = CONTROL_TOKEN; control < CONTROL_COUNT; control++) {
        if (names_is_of_lockfs(control))
            continue;
        const uint64_t inode = tree_number(lock, control);
        const char *name = names_of_control(control).data;
        if (control == CONTROL_TOKEN)
            ask(inquiry, "lookup of token",
                (struct node_request){
                    .op = NODE_OP_LOOKUP, .inode = lock, .name = names_of_control(control)});
        if (control <= CONTROL_LIMIT) /* the other settings behave like this one */
            ask(inquiry, "stat of a control file",
                (struct node_request){.op = NODE_OP_GETATTR, .inode = inode});
        ask_by_handle(
            inquiry, name, (struct node_request){.op = NODE_OP_READ, .inode = inode},
            (struct handle){.type = HANDLE_CONTROL, .inode = lock, .control.file = control});
    }
}

static void ask_in_lock(struct inquiry *inquiry, const struct lock_view *view, struct span name)
{
    struct tree *tree = &inquiry->copy.tree;
    const uint32_t lock = pin(tree, tree_make_lock(tree, REQUESTER_NODE, view->id));

    if (name.len == 0)
        ask(inquiry, "stat", (struct node_request){.op = NODE_OP_GETATTR, .inode = lock});
    else
        ask(inquiry, "lookup",
            (struct node_request){.op = NODE_OP_LOOKUP, .inode = lock, .name = name});
    if (inquiry->questions == QUESTIONS_ALL && name.len == 0)
        ask_about_contents(inquiry, lock);
    else if (inquiry->questions == QUESTIONS_ALL && view->release != RELEASE_NEVER &&
             lock_table_find(inquiry->copy.table, view->id, name) == 0)
        ask_about_claimed_name(inquiry, lock, name);
    tree_unpin(tree, lock);
}

static void ask_in_ordinary(struct inquiry *inquiry, const struct inode_view *view,
                            struct span name)
{
    struct tree *tree = &inquiry->copy.tree;
    const uint64_t inode = view->id | TREE_ORDINARY;
    char buffer[INODE_LOCK_NAME_BYTES];

    if (name.len != 0) {
        ask(inquiry, "lookup",
            (struct node_request){.op = NODE_OP_LOOKUP, .inode = inode, .name = name});
    } else if (inquiry->questions != QUESTIONS_ALL) {
        return;
    } else if (view->type == FILE_DIRECTORY) {
        ask(inquiry, "stat", (struct node_request){.op = NODE_OP_GETATTR, .inode = inode});
        ask(inquiry, "readdir", (struct node_request){.op = NODE_OP_READDIR, .inode = inode});
    } else {
        const uint32_t locked =
            pin(tree, tree_make_name(tree, REQUESTER_NODE,
                                     tree_make_lock(tree, REQUESTER_NODE, view->lock),
                                     inode_lock_name(view->lock_number, buffer)));
        ask_about_file(inquiry, inode, locked);
        ask_for_attribute(inquiry, inode, NAMES_XATTR_PREFIX "role");
        tree_unpin(tree, locked);
    }
}

void inquiry_begin(struct inquiry *inquiry, struct node *node, uint64_t now_ms,
                   const struct lock_table *committed, void *context)
{
    struct requests *requests = &inquiry->copy;

    inquiry->node = node;
    inquiry->committed = (struct lock_table *)(uintptr_t)committed;
    inquiry->context = context;
    inquiry->step = node->step;
    node->step.now_ms = now_ms;
    node->step.own_wall_ms = present_ms;
    node->step.sink = take_reply;
    node->step.context = inquiry;
    *requests = *node->requests;
    requests->tree = inquiry->tree;
    requests->lookup_sequences = inquiry->lookup_sequences;
    requests->handles.checkpointed = requests->readers.checkpointed = requests->slots.checkpointed =
        NULL;
    requests->handles.in_use_checkpointed = requests->readers.in_use_checkpointed = NULL;
}

void inquiry_ask(struct inquiry *inquiry, const struct subject *subject, enum questions questions)
{
    const struct requests *requests = &inquiry->copy;
    struct lock_view lock;
    struct inode_view inode;

    if (requests->handles.used == requests->handles.capacity ||
        requests->readers.used == requests->readers.capacity)
        return;
    inquiry->subject = subject;
    inquiry->questions = questions;
    /* The kernel can only ask about inodes that exist in the node's own table. */
    if (lock_table_get_lock(requests->table, subject->id, &lock))
        ask_in_lock(inquiry, &lock, subject->name);
    else if (lock_table_get_inode(requests->table, subject->id, &inode))
        ask_in_ordinary(inquiry, &inode, subject->name);
}

void inquiry_end(struct inquiry *inquiry, bool keeps_marks)
{
    struct in_flight *marks = &inquiry->node->requests->in_flight;

    if (keeps_marks && (marks->marked != inquiry->copy.in_flight.marked ||
                        marks->term != inquiry->copy.in_flight.term))
        *marks = inquiry->copy.in_flight;
    inquiry->tree = inquiry->copy.tree;
    inquiry->lookup_sequences = inquiry->copy.lookup_sequences;
    inquiry->node->step = inquiry->step;
}
