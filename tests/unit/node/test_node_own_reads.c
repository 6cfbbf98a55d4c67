/*
 * Tests that a node answers questions about its own claim by itself, but only while its lease
 * covers the claim and it has sent nothing that may have ended it (rules B6 and C12).
 */
#include "interleavings.h"

enum { HOLDER = 7, NEXT_HOLDER = 8 };

enum ending { BY_UNLOCK, BY_UNLINK, BY_CLOSE, BY_LOSS };

static const struct way {
    const char *name;
    enum claim_kind kind;
    enum ending ending;
} ways[] = {
    {"unlink", CLAIM_CREATE, BY_UNLINK},
    {"close of a created file", CLAIM_CREATE, BY_CLOSE},
    {"loss of a created file", CLAIM_CREATE, BY_LOSS},
    {"LOCK_UN", CLAIM_FLOCK, BY_UNLOCK},
    {"close after flock", CLAIM_FLOCK, BY_CLOSE},
    {"loss after flock", CLAIM_FLOCK, BY_LOSS},
    {"F_UNLCK", CLAIM_FCNTL, BY_UNLOCK},
    {"close after fcntl", CLAIM_FCNTL, BY_CLOSE},
    {"loss after fcntl", CLAIM_FCNTL, BY_LOSS},
};

/* The holder's questions about the claim `a` on N. */
static const char *const calls[] = {"lookup",           "stat",         "read", "LOCKFS_IOC_TOKEN",
                                    "LOCKFS_IOC_LEASE", "read of token"};
enum { CALLS = sizeof calls / sizeof *calls };

static uint64_t find(struct nodes *nodes, uint64_t lock, const char *name)
{
    const uint32_t slot = nodes_ask_lookup(nodes, N, lock, name);
    return nodes_wait(nodes, N, slot, NODES_TIMEOUT_MS) ? 0 : nodes_reply(nodes, N, slot)->inode;
}

static void prepare(struct nodes *nodes, const struct nodes_file *file,
                    struct node_request *ret_requests)
{
    const uint64_t lock = nodes_lock(nodes, N, "l");
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = find(nodes, lock, "token")};
    struct nodes_file token;
    nodes_file_of(nodes, N, nodes_ask(nodes, N, open, HOLDER), &token);
    const struct node_request requests[CALLS] = {
        {.op = NODE_OP_LOOKUP, .inode = lock, .name = {"a", 1}},
        {.op = NODE_OP_GETATTR, .inode = file->inode},
        {.op = NODE_OP_READ, .inode = file->inode, .handle = file->handle, .read.size = 100},
        {.op = NODE_OP_IOC_TOKEN, .inode = file->inode, .handle = file->handle},
        {.op = NODE_OP_IOC_LEASE, .inode = file->inode, .handle = file->handle},
        {.op = NODE_OP_READ, .inode = open.inode, .handle = token.handle, .read.size = 100},
    };
    memcpy(ret_requests, requests, sizeof requests);
}

static int ask(struct nodes *nodes, struct node_request request)
{
    static const struct process holder = {.pid = HOLDER, .start = 10 * (uint64_t)HOLDER};
    request.ancestors = &holder;
    request.ancestors_count = 1;
    return nodes_wait(nodes, N, nodes_ask(nodes, N, request, HOLDER), 20);
}

static void end_claim(struct nodes *nodes, const struct way *way, const struct nodes_file *file,
                      uint64_t lock)
{
    struct node_request request = {.inode = file->inode, .handle = file->handle};
    switch (way->ending) {
    case BY_UNLOCK:
        if (way->kind == CLAIM_FLOCK)
            nodes_ask_flock(nodes, file, NODE_FLOCK_UNLOCK, false, HOLDER);
        else
            nodes_ask_fcntl(nodes, file, NODE_FLOCK_UNLOCK, false, HOLDER, HOLDER);
        break;
    case BY_UNLINK:
        request = (struct node_request){.op = NODE_OP_UNLINK, .inode = lock, .name = {"a", 1}};
        nodes_ask(nodes, N, request, HOLDER);
        break;
    case BY_CLOSE:
        request.op = way->kind == CLAIM_FCNTL ? NODE_OP_FLUSH : NODE_OP_RELEASE;
        request.fcntl.owner = HOLDER;
        nodes_ask(nodes, N, request, HOLDER);
        break;
    case BY_LOSS: /* a second SIGTERM ends the claim while the lease still runs */
        for (int i = 0; i < 2; i++)
            nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_DRAIN});
        break;
    }
}

/* N's commands are committed, but N receives neither their results nor the next grant. */
static void test_ended(const struct way *way, bool with_live_restart)
{
    const char *const where = with_live_restart ? "the next worker" : "the node";
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file, next;
    struct node_request requests[CALLS];
    rows_checkpoint(nodes, N);
    rows_hold(nodes, N, "a", way->kind, HOLDER, &file);
    prepare(nodes, &file, requests);
    nodes_lose(nodes, 0, N, NODES_ALL);
    for (size_t i = 0; i < CALLS && !with_live_restart; i++)
        if (way->ending != BY_LOSS ||
            requests[i].op != NODE_OP_IOC_LEASE) /* a promise would keep the claim */
            tap_equal(ask(nodes, requests[i]), 0, "before %s, %s needs no leader", way->name,
                      calls[i]);
    end_claim(nodes, way, &file, requests[0].inode);
    nodes_run(nodes, 50);
    rows_hold(nodes, C, "a", CLAIM_CREATE, NEXT_HOLDER, &next);
    if (with_live_restart)
        nodes_take_over(nodes, N, 0);
    for (size_t i = 0; i < CALLS; i++) {
        const int error = ask(nodes, requests[i]);
        tap_ok(error && error != -ENOENT, "after %s, %s gives no old answer to %s (%d)", way->name,
               where, calls[i], error);
    }
    nodes_close(nodes);
}

/* F_UNLCK ends the claims of its process through whichever descriptor they were made. */
static void test_unlocked_through_other_descriptor(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file, other, next;
    struct node_request requests[CALLS];
    rows_hold(nodes, N, "a", CLAIM_FCNTL, HOLDER, &file);
    prepare(nodes, &file, requests);
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = file.inode, .open.write = true};
    nodes_file_of(nodes, N, nodes_ask(nodes, N, open, HOLDER), &other);
    other.inode = file.inode;
    nodes_lose(nodes, 0, N, NODES_ALL);
    nodes_ask_fcntl(nodes, &other, NODE_FLOCK_UNLOCK, false, HOLDER, HOLDER);
    nodes_run(nodes, 50);
    rows_hold(nodes, C, "a", CLAIM_CREATE, NEXT_HOLDER, &next);
    for (size_t i = 0; i < CALLS; i++) {
        const int error = ask(nodes, requests[i]);
        tap_ok(error && error != -ENOENT,
               "after F_UNLCK through another descriptor, the node gives no old answer to %s (%d)",
               calls[i], error);
    }
    nodes_close(nodes);
}

int main(void)
{
    test_unlocked_through_other_descriptor();
    for (const struct way *way = ways; way < ways + sizeof ways / sizeof *ways; way++) {
        test_ended(way, false);
        test_ended(way, true);
    }
    return tap_done();
}
