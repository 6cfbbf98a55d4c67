/*
 * Tests changes to ordinary files that are committed while the node that requested them receives no
 * log entries, so that it learns the result late (rule C19).
 */
#include "interleavings.h"

enum { CALLER = 7 };

/* Lock `l` is a directory for files, and N has its file `old` open. */
static struct nodes *begin(struct nodes_file *ret_old)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, "l", ".limit", "unlimited\n");
    nodes_set(nodes, A, "l", ".release", "never\n");
    nodes_open_file(nodes, N, "l", "old", CALLER, ret_old);
    return nodes;
}

/* Returns the attributes of a file as node `at` reports them, or zeros on failure. */
static struct node_attr attr_at(struct nodes *nodes, uint32_t at, uint64_t inode)
{
    const struct node_request request = {.op = NODE_OP_GETATTR, .inode = inode};
    const uint32_t slot = nodes_ask(nodes, at, request, CALLER);
    if (nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS))
        return (struct node_attr){.nlink = 0};
    return nodes_reply(nodes, at, slot)->attr;
}

static const struct way {
    const char *name;
    struct node_request request;
} ways[] = {
    {"O_EXCL", {.op = NODE_OP_CREATE, .open.exclusive = true}},
    {"mknod", {.op = NODE_OP_MKNOD, .mknod.regular = true}},
    {"mkdir", {.op = NODE_OP_MKDIR}},
    {"symlink", {.op = NODE_OP_SYMLINK, .symlink.target = {"old", 3}}},
    {"link", {.op = NODE_OP_LINK}},
};

static void test_undone(const struct way *way, bool session_ends)
{
    const char *const when = session_ends ? "in the next session" : "in the same session";
    struct nodes_file old;
    struct nodes *nodes = begin(&old);
    struct node_request request = way->request;
    request.inode = nodes_lock(nodes, N, "l");
    request.name = (struct span){"new", 3};
    if (request.op == NODE_OP_LINK)
        request.link.inode = old.inode;
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    const uint32_t slot = nodes_ask(nodes, N, request, CALLER);
    nodes_run(nodes, 50);
    nodes_lose(nodes, N, 0, session_ends ? NODES_ALL : NODES_COMMANDS);
    nodes_run(nodes, session_ends ? 2 * NODES_TTL_MS : NODES_OP_TIMEOUT_MS);
    tap_ok(nodes_answer(nodes, N, slot) == -ETIMEDOUT &&
               nodes_lookup(nodes, A, nodes_lock(nodes, A, "l"), "new") == 0,
           "%s times out, although it has made its name", way->name);
    nodes_let_go(nodes, 0, N, NODES_ENTRIES);
    nodes_run(nodes, NODES_ELECTION_MS);
    tap_ok(attr_at(nodes, N, old.inode).nlink <= 1,
           "stat counts no link by %s that will be undone %s", way->name, when);
    nodes_let_go_all(nodes);
    nodes_reconnect(nodes, N, A);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    tap_equal(nodes_lookup(nodes, A, nodes_lock(nodes, A, "l"), "new"), -ENOENT, "%s is undone %s",
              way->name, when);
    nodes_close(nodes);
}

/* A long write is sent in batches of chunks. A snapshot delivers the results of the first batch
 * together with the loss of the lock. If the node sent another chunk, the lock table would assume
 * that the writer already knew of the loss. */
static void test_long_write(void)
{
    static const char data[LIMIT_WRITE_BATCH_BYTES + LIMIT_CONTENT_BYTES];
    struct nodes_file file;
    struct nodes *nodes = begin(&file);
    nodes_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, CALLER);
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
    const uint32_t slot = nodes_ask(nodes, N,
                                    (struct node_request){.op = NODE_OP_WRITE,
                                                          .inode = file.inode,
                                                          .handle = file.handle,
                                                          .write.data = {data, sizeof data}},
                                    CALLER);
    for (int i = 0; i < 2; i++) /* a second SIGTERM ends the lock */
        nodes_event(nodes, N, &(struct node_event){.type = NODE_EVENT_DRAIN});
    rows_give_snapshot(nodes);
    tap_ok(!nodes_answer(nodes, N, slot) &&
               nodes_reply(nodes, N, slot)->number == LIMIT_WRITE_BATCH_BYTES,
           "a long write is a short one if its lock is lost after the first batch");
    tap_equal(attr_at(nodes, A, file.inode).size, LIMIT_WRITE_BATCH_BYTES,
              "no chunk is written after the loss");
    nodes_close(nodes);
}

int main(void)
{
    for (const struct way *way = ways; way < ways + sizeof ways / sizeof *ways; way++) {
        test_undone(way, false);
        test_undone(way, true);
    }
    test_long_write();
    return tap_done();
}
