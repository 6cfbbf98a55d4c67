/*
 * Reads that try to get a stale answer from a node with a read lease (rule C12). They are used in
 * the profile `read-leases` and on far nodes, which have a long network delay.
 *
 * The caller compares the node's lock table with the newest one in the cluster, and asks a
 * "question" about something that differs. The node must not answer that at once. If nothing
 * differs, the caller asks about anything, so that the node keeps its read lease. A far node nearly
 * always lags, so most of its questions are of the second kind.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "server_node.h"

struct question {
    enum question_type {
        QUESTION_LOOKUP,    /* look up a name in the lock directory */
        QUESTION_STAT_FILE, /* stat the file that has this name in the node's table */
        QUESTION_STAT_LOCK,
        QUESTION_LIST,
        QUESTION_TOKEN,
    } type;
    uint64_t lock;
    uint64_t inode; /* the inode to which the request is sent */
    size_t name_len;
    char name[LIMIT_NAME_BYTES];
};

/* Hashes of the state that an answer depends on. They are computed independently of the node's code
 * for answers. */

static uint64_t mix(uint64_t hash, uint64_t number)
{
    return rng_mix(hash + 1) ^ number;
}

static uint64_t hash_ordinary(const struct lock_table *table, uint64_t id)
{
    struct inode_view inode;

    if (!lock_table_get_inode(table, id, &inode))
        return 0;
    return mix(mix(mix(mix(id, inode.links), inode.size), inode.mode), (uint64_t)inode.mtime_ns);
}

/* Leaves out the lock's times and link count, which may be inexact. oracles_answers.c checks
 * those. */
static uint64_t hash_lock(const struct lock_table *table, uint64_t id)
{
    struct lock_view lock;

    return lock_table_get_lock(table, id, &lock) ? mix(id, lock.mode) : 0;
}

static uint64_t hash_name(const struct lock_table *table, uint64_t lock, struct span name)
{
    const uint64_t child = lock_table_find(table, lock, name);
    struct claim_view newest;
    struct file_view file;

    if (child != 0)
        return hash_lock(table, child);
    if (!lock_table_get_file(table, lock, name, &file) ||
        !lock_table_prev_claim_on(table, lock, name, 0, &newest))
        return hash_ordinary(table, lock_table_look_up(table, lock, name));
    return mix(mix(mix(file.create_token, newest.token), file.content_len), file.mode);
}

static uint64_t hash_contents(const struct lock_table *table, const struct lock_view *lock)
{
    struct dentry_view dentry = {.id = 0};
    struct claim_view claim = {.token = 0};
    uint64_t hash = lock->locks_count;

    if (lock->release == RELEASE_NEVER) {
        while (lock_table_next_dentry(table, lock->id, dentry.id, &dentry))
            hash = mix(mix(hash, dentry.id), dentry.inode);
        return hash;
    }
    while (lock_table_next_claim(table, lock->id, claim.token, &claim))
        hash = mix(hash, claim.token);
    return hash;
}

static uint64_t hash_answer(const struct lock_table *table, const struct question *question)
{
    struct lock_view lock;

    if (!lock_table_get_lock(table, question->lock, &lock))
        return 0;
    if (question->type == QUESTION_STAT_FILE && (question->inode & TREE_ORDINARY) != 0)
        return hash_ordinary(table, tree_ordinary_id(question->inode));
    switch (question->type) {
    case QUESTION_LOOKUP:
    case QUESTION_STAT_FILE:
        return hash_name(table, lock.id, (struct span){question->name, question->name_len});
    case QUESTION_STAT_LOCK:
        return hash_lock(table, lock.id);
    case QUESTION_LIST:
    case QUESTION_TOKEN:
        break;
    }
    return hash_contents(table, &lock);
}

/* Returns true if the node may answer from its own table even when it lags: if it holds the name
 * itself, or has the lock's attributes cached. */
static bool needs_nobody(const struct server *server, const struct question *question)
{
    const struct node *node = node_of(server);
    const struct span name = {question->name, question->name_len};
    struct claim_view claim = {.token = 0};

    if (question->type == QUESTION_STAT_LOCK)
        return node_inspect_caches_locks(node);
    while (name.len != 0 &&
           lock_table_prev_claim_on(node_table(node), question->lock, name, claim.token, &claim))
        if (claim.node == server->id)
            return true;
    return false;
}

static bool must_wait(const struct server *server, const struct question *question)
{
    return !server->sim->plan.clocks_beyond &&
           node_kind_of(server)->machine.applied < server->sim->oracles.applied_count &&
           hash_answer(node_table(node_of(server)), question) !=
               hash_answer(ledger_table(server->sim), question) &&
           !needs_nobody(server, question);
}

/* Choosing a question */

struct choice {
    struct server *server;
    bool wants_change;
    struct question question;
    bool must_wait;
    uint64_t count; /* number of equally good candidates seen so far */
};

static void offer(struct choice *choice, enum question_type type, uint64_t lock, uint64_t inode,
                  struct span name)
{
    struct question question = {.type = type, .lock = lock, .inode = inode, .name_len = name.len};

    if (inode == 0)
        return;
    memcpy(question.name, name.data, name.len);
    const bool waits = choice->wants_change && must_wait(choice->server, &question);
    if (waits && !choice->must_wait)
        choice->count = 0;
    choice->must_wait |= waits;
    if (waits == choice->must_wait && callers_draw(choice->server, ++choice->count) == 0)
        choice->question = question;
}

static void offer_names(struct choice *choice, const struct lock_table *table,
                        const struct lock_view *lock, uint64_t inode)
{
    const struct node *node = node_of(choice->server);
    const bool is_own = table == node_table(node);
    struct dentry_view dentry = {.id = 0};
    struct lock_view child = {.id = 0};
    struct file_view file = {.id = 0};

    while (lock_table_next_lock(table, lock->id, child.id, &child))
        offer(choice, QUESTION_LOOKUP, lock->id, inode, (struct span){child.name, child.name_len});
    if (lock->release == RELEASE_NEVER) {
        while (lock_table_next_dentry(table, lock->id, dentry.id, &dentry)) {
            const struct span name = {dentry.name, dentry.name_len};
            offer(choice, QUESTION_LOOKUP, lock->id, inode, name);
            if (is_own)
                offer(choice, QUESTION_STAT_FILE, lock->id, dentry.inode | TREE_ORDINARY, name);
        }
        return;
    }
    while (lock_table_next_file(table, lock->id, file.id, &file)) {
        const struct span name = {file.name, file.name_len};
        offer(choice, QUESTION_LOOKUP, lock->id, inode, name);
        if (is_own)
            offer(choice, QUESTION_STAT_FILE, lock->id,
                  node_inspect_file_inode(node, lock->id, name, file.create_token), name);
    }
}

/* Chooses a random question about an inode that the kernel has already looked up. */
static struct choice choose(struct server *server)
{
    const struct lock_table *table = node_table(node_of(server));
    const struct lock_table *newest = ledger_table(server->sim);
    const struct span no_name = {"", 0};
    struct choice choice = {
        .server = server, .wants_change = !network_is_far(server) || callers_draw(server, 8) == 0};
    struct lock_view lock;
    uint32_t cursor = 0;

    for (uint64_t id; (id = lock_table_walk(table, &cursor)) != 0;) {
        const uint64_t inode = node_inspect_lock_inode(node_of(server), id);
        if (inode == 0 || !lock_table_get_lock(table, id, &lock))
            continue;
        offer(&choice, QUESTION_STAT_LOCK, id, inode, no_name);
        offer(&choice, QUESTION_LIST, id, inode, no_name);
        if (lock.release != RELEASE_NEVER)
            offer(&choice, QUESTION_TOKEN, id, tree_number(tree_slot(inode), CONTROL_TOKEN),
                  no_name);
        offer_names(&choice, table, &lock, inode);
        if (lock_table_get_lock(newest, id, &lock))
            offer_names(&choice, newest, &lock, inode);
    }
    return choice;
}

/* Asking */

/* The process that asks the questions. It holds no claims. */
static const struct process bystander = {.pid = CALLERS_PIDS + 1, .start = 1, .comm = "cat"};

static void close_file(struct server *server, const struct caller_request *asked)
{
    if (asked->question.handle != 0)
        callers_ask_handle(server, NODE_OP_RELEASE, asked->question.inode, asked->question.handle,
                           1);
}

/* Sends the question. Returns the slot of the request, or 0 if it could not be sent. */
static uint32_t ask(struct server *server, const struct question *question)
{
    static const enum node_op ops[] = {[QUESTION_LOOKUP] = NODE_OP_LOOKUP,
                                       [QUESTION_STAT_FILE] = NODE_OP_GETATTR,
                                       [QUESTION_STAT_LOCK] = NODE_OP_GETATTR,
                                       [QUESTION_LIST] = NODE_OP_READDIR,
                                       [QUESTION_TOKEN] = NODE_OP_READ};
    struct caller_request asked = {
        .file = -1, .job = -1, .claim = -1, .read = -1, .question.inode = question->inode};
    struct node_request request = {
        .op = ops[question->type], .process = bystander, .inode = question->inode};

    if (must_wait(server, question))
        asked.question.needs = node_kind_of(server)->machine.applied + 1;
    if (question->type == QUESTION_LOOKUP)
        request.name = (struct span){question->name, question->name_len};
    if (question->type == QUESTION_TOKEN) {
        const struct node_reply opened =
            callers_ask_handle(server, NODE_OP_OPEN, question->inode, 0, 1);
        if (callers_error(&opened) != 0)
            return 0;
        request.handle = asked.question.handle = opened.handle;
        request.read.size = 4096;
        request.ancestors = &bystander;
        request.ancestors_count = 1;
    }
    const uint32_t slot = callers_send(server, &asked, &request);
    if (slot == 0)
        close_file(server, &asked);
    return slot;
}

/* Returns true if the node has queued a reply that reveals the state of its table: success or
 * ENOENT. */
static bool has_answered(const struct server *server, uint32_t slot)
{
    const struct node_server *own = node_kind_of(server);

    for (size_t i = own->next; i < own->actions_count; i++) {
        const struct node_action *action = &own->actions[i].action;
        if (action->type == NODE_ACTION_REPLY && action->reply.slot == slot)
            return callers_error(&action->reply) == 0 || callers_error(&action->reply) == -ENOENT;
    }
    return false;
}

/* Returns true if half of the request slots are in use. Questions leave the other half to callers
 * that write. */
static bool is_crowded(const struct node_callers *callers)
{
    return callers->asks[CALLERS_SLOTS / 2].used;
}

static void count_keyed_answer(struct server *server, const struct question *question)
{
    struct sim_stats *stats = server->sim->stats;
    const struct node *node = node_of(server);
    uint64_t index;

    if (server_knows_read_index(server, &index) ||
        !node_inspect_has_keyed_read_lease(node, server_clock_ms(server)) ||
        needs_nobody(server, question))
        return;
    if (lock_table_member(node_table(node), server->id)->learner)
        stats->keyed_answers_of_learners++;
    else
        stats->keyed_answers_of_voters++;
}

void callers_question(struct server *server)
{
    struct sim *sim = server->sim;

    if (!node_kind_can_be_asked(server) || is_crowded(callers_of(server)) || sim->callers.stopped)
        return;
    const struct choice choice = choose(server);
    const struct question *question = &choice.question;
    const uint32_t slot = choice.count != 0 ? ask(server, question) : 0;

    sim->stats->questions_of_changes += slot != 0 && choice.must_wait;
    /* A node without a quorum may resolve the path to a lost claim from its own table. */
    if (slot == 0 || !has_answered(server, slot) || node_inspect_is_stalled(node_of(server)))
        return;
    count_keyed_answer(server, question);
    sim->stats->answers_from_behind +=
        node_kind_of(server)->machine.applied < sim->oracles.applied_count;
    if (must_wait(server, question))
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " answers question %d about \"%.*s\" in lock %" PRIu64
                 " as of entry %" PRIu64 ", but the answer is another one as of entry %" PRIu64,
                 server->id, (int)question->type, (int)question->name_len, question->name,
                 question->lock, node_kind_of(server)->machine.applied, sim->oracles.applied_count);
}

void callers_question_others(struct server *server)
{
    struct sim *sim = server->sim;
    uint64_t index;

    for (unsigned slot = 0; sim->plan.profile == PROFILE_READ_LEASES && slot < SIM_SERVERS_MAX;
         slot++)
        if (slot != server->slot && server_knows_read_index(&sim->servers[slot], &index))
            server_post(&sim->servers[slot], (struct item){.type = ITEM_QUESTION});
}

void callers_question_answered(struct server *server, const struct caller_request *asked,
                               const struct node_reply *reply)
{
    const int error = callers_error(reply);

    if ((error == 0 || error == -ENOENT) && !node_inspect_is_stalled(node_of(server)) &&
        node_kind_of(server)->machine.applied < asked->question.needs)
        sim_fail(server->sim, SIM_SAFETY,
                 "server %" PRIu64
                 " answers a question about a change before it has applied entry %" PRIu64,
                 server->id, asked->question.needs);
    if (reply->type == NODE_REPLY_ENTRY)
        callers_forget_inode(server, reply->inode);
    close_file(server, asked);
}
