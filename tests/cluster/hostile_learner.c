/*
 * Turns lockfsd into lockfsd-hostile, a malicious learner, by replacing node_step(). The real node
 * still follows the log, but its session messages are suppressed, and forged ones go to all voters
 * instead. $FORGED_PER_MS sets their rate, and $SEED their random seed.
 */
#include <stdlib.h>

#include "fs/node/node.h"
#include "fs/wire/peer_codec.h"
#include "tests/lib/forger.h"
#include "tests/lib/random_below.h"

enum { VOTERS = 3, PAUSE_MS_MAX = 50 };

void honest_node_step(struct node *node, const struct node_event *event, node_sink *sink,
                      void *context);

static struct forger forger;
static uint64_t leader;
static node_sink *io;

static void pass_on(void *context, const struct node_action *action)
{
    if (action->type == NODE_ACTION_SEND &&
        action->send.message->type == RAFT_MESSAGE_APPEND_REPLY) {
        forger.id = action->send.message->from;
        forger.term = action->send.message->term;
        leader = action->send.message->to;
    }
    if (action->type != NODE_ACTION_SEND_SESSION)
        io(context, action);
}

static uint64_t number_in(const char *variable)
{
    const char *text = getenv(variable);
    return text ? strtoull(text, NULL, 10) : 1;
}

static void forge(void *context)
{
    static char bytes[CODEC_SESSION_BYTES];
    static uint8_t choices[256];
    for (size_t i = 0; i < sizeof choices; i++)
        choices[i] = (uint8_t)random_below(256);
    forger.choices = choices;
    forger.choices_len = sizeof choices;
    const uint64_t to = random_below(8) ? leader : 1 + random_below(VOTERS);
    /* Followers also get messages that claim to come from the leader. The leader gets none with a
     * false or unreadable sender, because it would close the connection. */
    struct forger aside = forger;
    aside.id = random_below(16) ? forger.id : leader;
    const struct span message = {bytes, forger_message(to == leader ? &forger : &aside, to, bytes)};
    if (to == leader && codec_sender(message) != forger.id)
        return;
    io(context,
       &(struct node_action){.type = NODE_ACTION_SEND_SESSION, .send_session = {to, message}});
}

/* Returns true once this node has applied the forged commands sent so far. Until then, the forger
 * would choose targets from an outdated table. */
static bool has_caught_up(void)
{
    struct session_view own;
    return lock_table_get_session(forger.table, forger.id, &own) &&
           (own.incarnation != forger.incarnation || own.seq >= forger.seq);
}

void node_step(struct node *node, const struct node_event *event, node_sink *sink, void *context)
{
    static uint64_t last_ms;
    uint64_t term;
    io = sink;
    honest_node_step(node, event, pass_on, context);
    if (event->type != NODE_EVENT_MESSAGE || !leader)
        return;
    if (!random_state)
        random_state = 2 * number_in("SEED") + 1;
    const uint64_t ms = event->now_ms - last_ms;
    forger.table = node_table(node);
    if (!ms || (ms < PAUSE_MS_MAX && !has_caught_up()))
        return;
    last_ms = event->now_ms;
    forger.seq = 0; /* the leader may have dropped a command */
    node_get_applied(node, &forger.last_index, &term);
    for (uint64_t n = (ms < PAUSE_MS_MAX ? ms : PAUSE_MS_MAX) * number_in("FORGED_PER_MS"); n; n--)
        forge(context);
}
