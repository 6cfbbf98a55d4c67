/*
 * Tests that no kind of read is answered from a lock table that lacks a committed entry (rule B6):
 * not on a follower, a learner or a deposed leader, and not at any offset.
 */
#include <assert.h>

#include "interleavings.h"
#include "tests/lib/span_of.h"

enum { QUESTIONS_MAX = 96, READER = 7, HOLDER = 8 };

struct questions {
    struct nodes *nodes;
    uint32_t at;
    size_t count;
    struct question {
        char what[64];
        struct node_request request;
        int refusal;          /* the error that is a right answer, beside ENOENT and ENODATA */
        bool is_shown_anyway; /* without a majority, once a claim is lost (rule A4) */
        uint32_t slot;
    } items[QUESTIONS_MAX];
};

/* Makes a request that must succeed. */
static struct node_reply ask(struct nodes *nodes, uint32_t at, struct node_request request)
{
    const uint32_t slot = nodes_ask(nodes, at, request, READER);
    const int error = nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS);
    if (!error)
        return *nodes_reply(nodes, at, slot);
    tap_equal(error, 0, "operation %d on node %u prepares the test", (int)request.op, (unsigned)at);
    return (struct node_reply){.inode = 0};
}

static uint64_t find(const struct questions *questions, uint64_t parent, const char *name)
{
    return ask(questions->nodes, questions->at,
               (struct node_request){.op = NODE_OP_LOOKUP, .inode = parent, .name = span_of(name)})
        .inode;
}

static struct node_request opened(const struct questions *questions, enum node_op op,
                                  uint64_t inode)
{
    const struct node_request open = {.op = op, .inode = inode};
    return (struct node_request){.inode = inode,
                                 .handle = ask(questions->nodes, questions->at, open).handle};
}

static struct question *add(struct questions *questions, const char *call, const char *of,
                            enum node_op op, struct node_request request)
{
    assert(questions->count < QUESTIONS_MAX);
    struct question *question = &questions->items[questions->count++];
    snprintf(question->what, sizeof question->what, "%s of %s", call, of);
    question->request = request;
    question->request.op = op;
    return question;
}

static void add_reads(struct questions *questions, const char *of, uint64_t inode)
{
    struct node_request request = opened(questions, NODE_OP_OPEN, inode);
    request.read.size = 100;
    add(questions, "read", of, NODE_OP_READ, request);
}

static void add_file(struct questions *questions, const char *of, uint64_t parent, const char *name)
{
    const uint64_t inode = find(questions, parent, name);
    const struct node_request open = opened(questions, NODE_OP_OPEN, inode);
    struct node_request request = open;
    add(questions, "lookup", of, NODE_OP_LOOKUP,
        (struct node_request){.inode = parent, .name = span_of(name)});
    add(questions, "stat", of, NODE_OP_GETATTR, (struct node_request){.inode = inode});
    add(questions, "fstat", of, NODE_OP_GETATTR, open);
    add(questions, "getxattr", of, NODE_OP_GETXATTR,
        (struct node_request){.inode = inode, .name = span_of("user.lockfs.token")});
    add_reads(questions, of, inode);
    for (uint64_t offset = 1; offset <= 1000; offset *= 1000) {
        request.read.offset = offset;
        request.read.size = 1;
        add(questions, offset == 1 ? "read in the middle" : "read behind the end", of, NODE_OP_READ,
            request);
    }
    request = open;
    request.fcntl.how = NODE_FLOCK_EXCLUSIVE;
    request.fcntl.end = UINT64_MAX;
    add(questions, "F_GETLK", of, NODE_OP_GETLK, request);
    request = open;
    request.force.token = UINT64_MAX; /* which only a claim that the node has missed could have */
    add(questions, "LOCKFS_IOC_FORCE", of, NODE_OP_IOC_FORCE, request);
    add(questions, "LOCKFS_IOC_REVOKE", of, NODE_OP_IOC_REVOKE, request);
    add(questions, "LOCKFS_IOC_DEAD", of, NODE_OP_IOC_DEAD, request)->refusal = -EPERM;
}

static void add_directory(struct questions *questions, const char *of, uint64_t inode,
                          bool is_shown_anyway)
{
    struct node_request request = opened(questions, NODE_OP_OPENDIR, inode);
    add(questions, "readdir", of, NODE_OP_READDIR, request);
    request.readdir.offset = 2;
    add(questions, "continued readdir", of, NODE_OP_READDIR, request);
    add(questions, "stat", of, NODE_OP_GETATTR, (struct node_request){.inode = inode})
        ->is_shown_anyway = is_shown_anyway;
    add(questions, "lookup of a free name", of, NODE_OP_LOOKUP,
        (struct node_request){.inode = inode, .name = span_of("free")});
}

static void collect(struct questions *questions)
{
    static const char *const controls[] = {"token",  "holders", "waiters",
                                           ".limit", ".ttl",    ".release"};
    const uint64_t lock = find(questions, NODE_ROOT_INODE, "l");
    const uint64_t files = find(questions, NODE_ROOT_INODE, "f");
    add_directory(questions, "the root", NODE_ROOT_INODE, true);
    add_directory(questions, "a lock", lock, true);
    add_directory(questions, "an unused lock", find(questions, NODE_ROOT_INODE, "unused"), false);
    add_directory(questions, "a directory for files", files, true);
    add_directory(questions, "an ordinary directory", find(questions, files, "directory"), false);
    add_file(questions, "a claim", lock, "claim");
    add_file(questions, "a claim by flock", lock, "flocked");
    add_file(questions, "an ordinary file", files, "file");
    for (size_t i = 0; i < sizeof controls / sizeof *controls; i++)
        add_reads(questions, controls[i], find(questions, lock, controls[i]));
    add(questions, "lookup", "an unused lock", NODE_OP_LOOKUP,
        (struct node_request){.inode = NODE_ROOT_INODE, .name = span_of("unused")});
    add(questions, "listxattr", "a claim", NODE_OP_LISTXATTR,
        (struct node_request){.inode = find(questions, lock, "claim")});
    add(questions, "unlink", "a claim", NODE_OP_UNLINK,
        (struct node_request){.inode = lock, .name = span_of("claim")})
        ->refusal = -EBUSY;
    add(questions, "unlink", "a free name", NODE_OP_UNLINK,
        (struct node_request){.inode = lock, .name = span_of("free")});
}

/* Own claims do not answer these: a write of `token` may name any claim, and the lock on an
 * ordinary file does not keep others from writing it. */
static void collect_as_holder(struct questions *questions)
{
    struct nodes_file own;
    const uint64_t token = find(questions, find(questions, NODE_ROOT_INODE, "l"), "token");
    const struct node_request open = {.op = NODE_OP_OPEN, .inode = token, .open.write = true};
    add(questions, "write", "token", NODE_OP_WRITE,
        (struct node_request){.inode = token,
                              .handle = ask(questions->nodes, questions->at, open).handle,
                              .write.data = span_of("1000000\n")})
        ->refusal = -ESTALE;
    nodes_open_file(questions->nodes, questions->at, "f", "locked", HOLDER, &own);
    tap_equal(nodes_flock(questions->nodes, &own, NODE_FLOCK_EXCLUSIVE, false, HOLDER), 0,
              "node %u locks an ordinary file", (unsigned)questions->at);
    add(questions, "read", "a locked file", NODE_OP_READ,
        (struct node_request){.inode = own.inode, .handle = own.handle, .read.size = 100})
        ->refusal = -ESTALE;
}

static void ask_all(struct questions *questions)
{
    for (struct question *it = questions->items; it < questions->items + questions->count; it++)
        it->slot = nodes_ask(questions->nodes, questions->at, it->request, READER);
}

/* C holds two claims, and has made a file and a directory. The node `at` holds another name of the
 * same lock, which tells it nothing about those of C. */
static struct nodes *begin(uint32_t at)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file files[2];
    nodes_set(nodes, C, "l", ".limit", "3\n");
    rows_hold(nodes, at, "own", CLAIM_CREATE, HOLDER, &files[0]);
    rows_hold(nodes, C, "flocked", CLAIM_FLOCK, HOLDER, &files[0]);
    nodes_mkdir(nodes, C, "unused");
    nodes_mkdir(nodes, C, "f");
    nodes_set(nodes, C, "f", ".limit", "unlimited\n");
    nodes_set(nodes, C, "f", ".release", "never\n");
    nodes_claim(nodes, C, "l", "claim", HOLDER, &files[0]);
    nodes_open_file(nodes, C, "f", "file", HOLDER, &files[1]);
    for (size_t i = 0; i < 2; i++)
        ask(nodes, C,
            (struct node_request){.op = NODE_OP_WRITE,
                                  .inode = files[i].inode,
                                  .handle = files[i].handle,
                                  .write.data = span_of("text")});
    ask(nodes, C,
        (struct node_request){
            .op = NODE_OP_MKDIR, .inode = nodes_lock(nodes, C, "f"), .name = span_of("directory")});
    return nodes;
}

/* The node `at` misses the messages of these kinds, while C commits a change. */
static void test_reads(const char *who, uint32_t at, uint32_t missed)
{
    static struct questions questions;
    struct nodes *nodes = begin(at);
    questions = (struct questions){.nodes = nodes, .at = at};
    collect(&questions);
    collect_as_holder(&questions);
    nodes_lose(nodes, 0, at, missed);
    if (at == A) {
        nodes_lose(nodes, A, 0, missed);
        nodes_elect(nodes, A);
    }
    nodes_run(nodes, 50);
    tap_equal(nodes_mkdir(nodes, C, "missed"), 0, "the others commit without %s", who);
    ask_all(&questions);
    nodes_run(nodes, 200);
    for (struct question *it = questions.items; it < questions.items + questions.count; it++)
        tap_equal(nodes_answer(nodes, at, it->slot), -EINPROGRESS, "%s waits on %s", it->what, who);
    nodes_let_go_all(nodes);
    for (struct question *it = questions.items; it < questions.items + questions.count; it++) {
        const int error = nodes_wait(nodes, at, it->slot, NODES_TIMEOUT_MS);
        tap_ok(!error || error == -ENOENT || error == -ENODATA || error == it->refusal,
               "%s is answered when %s has caught up (%d)", it->what, who, error);
    }
    nodes_close(nodes);
}

/* A node that has given up waiting for the leader answers no more than the way to `token`. */
static void test_without_majority(void)
{
    static struct questions questions;
    struct nodes *nodes = begin(B);
    questions = (struct questions){.nodes = nodes, .at = B};
    collect(&questions);
    collect_as_holder(&questions);
    nodes_cut(nodes, B);
    nodes_run(nodes, NODES_TTL_MS);
    for (int round = 1; round <= 2; round++) {
        ask_all(&questions);
        nodes_run(nodes, NODES_OP_TIMEOUT_MS + 10);
        for (struct question *it = questions.items; it < questions.items + questions.count; it++) {
            const int error = nodes_answer(nodes, B, it->slot);
            tap_ok(it->is_shown_anyway ? !error : error == -ETIMEDOUT || error == -ESTALE,
                   "%s %s without a majority, in round %d (%d)", it->what,
                   it->is_shown_anyway ? "is answered" : "fails", round, error);
        }
    }
    nodes_close(nodes);
}

int main(void)
{
    test_reads("a follower that is cut off", B, NODES_ALL);
    test_reads("a follower that gets no entries", B, NODES_ENTRIES);
    test_reads("a learner that gets no entries", N, NODES_ENTRIES);
    test_reads("a deposed leader", A, NODES_ALL);
    test_without_majority();
    return tap_done();
}
