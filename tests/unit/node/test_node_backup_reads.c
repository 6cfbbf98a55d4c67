/*
 * Tests that a read of `.lockfs/backup` waits for the I/O layer to produce the text, and gets
 * exactly one reply whatever happens in the meantime (rule C14).
 */
#include "interleavings.h"

static struct nodes *nodes;
static struct node_request request;
static uint64_t reads;

static struct node_backup_ticket begin_read(void)
{
    return (struct node_backup_ticket){++reads, nodes_ask(nodes, N, request, 1)};
}

static int answer(struct node_backup_ticket ticket, int error)
{
    nodes_event(nodes, N,
                &(struct node_event){.type = NODE_EVENT_BACKUP_ANSWER,
                                     .backup_answer = {ticket, error, {"text", 4}}});
    return nodes_answer(nodes, N, ticket.slot);
}

int main(void)
{
    nodes = rows_begin(NODES_TTL_MS);
    rows_checkpoint(nodes, N);
    const uint32_t found = nodes_ask_lookup(nodes, N, nodes_lock(nodes, N, ".lockfs"), "backup");
    request =
        (struct node_request){.op = NODE_OP_OPEN, .inode = nodes_reply(nodes, N, found)->inode};
    request.handle = nodes_reply(nodes, N, nodes_ask(nodes, N, request, 1))->handle;
    request.op = NODE_OP_READ;
    request.read.size = 100;

    tap_equal(answer(begin_read(), 0), 0, "a read gets the text of the I/O layer");
    tap_equal(answer(begin_read(), -EIO), -EIO, "a read gets the error of the I/O layer");

    struct node_backup_ticket ticket = begin_read();
    tap_equal(answer((struct node_backup_ticket){ticket.number - 1, ticket.slot}, 0), -EINPROGRESS,
              "the answer to an earlier read in the same slot is ignored");
    nodes_interrupt(nodes, N, ticket.slot);
    tap_equal(answer(ticket, 0), -EINTR, "a reader can be killed");

    tap_equal(nodes_wait(nodes, N, begin_read().slot, 2 * NODES_OP_TIMEOUT_MS), -ETIMEDOUT,
              "a read times out if the I/O layer does not answer");
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_STALLED),
           "the timeout of a backup does not stall the node");

    nodes_cut(nodes, N);
    nodes_run(nodes, NODES_TTL_MS * 7 / 10);
    ticket = begin_read();
    nodes_run(nodes, NODES_TTL_MS * 4 / 10);
    tap_ok(nodes_noticed(nodes, N, NODE_NOTICE_SESSION_LAPSED) && !answer(ticket, 0),
           "a read outlasts the session");
    nodes_heal(nodes, N);
    nodes_run(nodes, NODES_TTL_MS / 2);

    ticket = begin_read();
    nodes_take_over(nodes, N, 0);
    tap_equal(nodes_answer(nodes, N, ticket.slot), -ESTALE, "a read fails at a live restart");
    nodes_close(nodes);
    return tap_done();
}
