/*
 * What makes lockfsd-hostile of lockfsd: it takes the place of node_step(). The honest node only
 * follows the log. Its session is silent, and forged messages go to all voters in its place.
 * FORGED_PER_MS says how many, and SEED which.
 */
#include <stdlib.h>

#include "fs/node.h"
#include "fs/wire/peer_codec.h"
#include "tests/lib/forger.h"
#include "tests/lib/random_below.h"

enum { VOTERS = 3, PAUSE_MS_MAX = 50 };

void honest_node_step(struct node *node, const struct node_event *event, node_sink *sink,
                      void *context);

static struct forger forger;
static uint64_t leader;
static node_sink *edge;

static void pass_on(void *context, const struct node_action *action)
{
    if (action->type == NODE_ACTION_SEND &&
        action->send.message->type == RAFT_MESSAGE_APPEND_REPLY) {
        forger.id = action->send.message->from;
        forger.term = action->send.message->term;
        leader = action->send.message->to;
    }
    if (action->type != NODE_ACTION_SEND_SESSION)
        edge(context, action);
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
    /* Other voters also get messages in the leader's name. A false or unreadable sender ends the
     * connection, so the leader gets none of these. */
    struct forger aside = forger;
    aside.id = random_below(16) ? forger.id : leader;
    const struct span message = {bytes, forger_message(to == leader ? &forger : &aside, to, bytes)};
    if (to == leader && codec_sender(message) != forger.id)
        return;
    edge(context,
         &(struct node_action){.type = NODE_ACTION_SEND_SESSION, .send_session = {to, message}});
}

/* Whether the commands that were sent are applied here. Until then the forger aims badly. */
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
    edge = sink;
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
