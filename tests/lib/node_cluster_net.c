/*
 * The message queue of the test cluster. Tests can hold back, drop, duplicate and reorder its
 * messages.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fs/wire/peer_codec.h"
#include "fs/wire/session_codec.h"
#include "node_cluster.h"

/* More deliveries than this, without time passing, mean that the nodes are in an endless
 * exchange. */
enum { SETTLE_MAX = 200000 };

static enum nodes_kind kind_of_raft(const struct raft_message *message)
{
    switch (message->type) {
    case RAFT_MESSAGE_PRE_VOTE:
    case RAFT_MESSAGE_PRE_VOTE_REPLY:
    case RAFT_MESSAGE_VOTE:
    case RAFT_MESSAGE_VOTE_REPLY:
        return NODES_VOTE;
    case RAFT_MESSAGE_APPEND:
        return message->append.count ? NODES_APPEND : NODES_HEARTBEAT;
    case RAFT_MESSAGE_APPEND_REPLY:
        return NODES_APPEND_REPLY;
    case RAFT_MESSAGE_SNAPSHOT:
    case RAFT_MESSAGE_SNAPSHOT_REPLY:
        return NODES_SNAPSHOT;
    case RAFT_MESSAGE_TIMEOUT_NOW:
        return NODES_GO_AHEAD;
    }
    return NODES_OTHER;
}

static enum nodes_kind kind_of_session(enum session_message_type type)
{
    switch (type) {
    case SESSION_RENEW:
        return NODES_RENEW;
    case SESSION_RENEWED:
        return NODES_RENEWED;
    case SESSION_COMMAND:
        return NODES_COMMANDS;
    case SESSION_WANT:
        return NODES_WANT;
    case SESSION_READ:
        return NODES_READ;
    case SESSION_READ_INDEX:
        return NODES_READ_INDEX;
    }
    return NODES_OTHER;
}

static enum nodes_kind kind_of(struct span bytes)
{
    static struct codec_peer_message message;
    struct session_message session;
    if (codec_is_session(bytes))
        return codec_decode_session(bytes, &session) ? kind_of_session(session.type) : NODES_OTHER;
    if (codec_decode_message(bytes, &message))
        return kind_of_raft(&message.message);
    return NODES_OTHER;
}

static bool matches(uint64_t from, uint64_t to, uint32_t kinds, const struct nodes_message *message)
{
    return (!from || from == message->from) && (!to || to == message->to) &&
           (kinds & message->kind);
}

static const struct nodes_rule *rule_of(const struct nodes *nodes,
                                        const struct nodes_message *message)
{
    for (size_t i = 0; i < nodes->rules_count; i++) {
        const struct nodes_rule *rule = &nodes->rules[i];
        if (matches(rule->from, rule->to, rule->kinds, message))
            return rule;
    }
    return NULL;
}

/* Returns the number of the running, reachable server with this node id, or 0. */
static uint32_t place_of(const struct nodes *nodes, uint64_t id)
{
    for (uint32_t at = 1; at <= NODES_MAX; at++) {
        const struct nodes_server *server = nodes->servers[at];
        if (server && server->id == id && server->node && !server->cut)
            return at;
    }
    return 0;
}

void nodes_free(struct nodes_message *message)
{
    if (!message)
        return;
    free(message->bytes);
    free(message);
}

static struct nodes_message *make(uint64_t from, uint64_t to, struct span bytes)
{
    struct nodes_message *message = calloc(1, sizeof *message);
    assert(message);
    *message = (struct nodes_message){.from = from,
                                      .to = to,
                                      .kind = kind_of(bytes),
                                      .bytes = malloc(bytes.len + 1),
                                      .len = bytes.len};
    assert(message->bytes);
    memcpy(message->bytes, bytes.data, bytes.len);
    return message;
}

struct nodes_message *nodes_duplicate(const struct nodes_message *message)
{
    if (!message)
        return NULL;
    struct nodes_message *copy =
        make(message->from, message->to, (struct span){message->bytes, message->len});
    copy->sent_ms = message->sent_ms;
    return copy;
}

static void count_traffic(struct nodes *nodes, uint64_t id, size_t bytes)
{
    const uint32_t at = place_of(nodes, id);
    if (!at)
        return;
    nodes_at(nodes, at)->messages++;
    nodes_at(nodes, at)->message_bytes += bytes;
}

void nodes_send(struct nodes *nodes, uint64_t from, uint64_t to, struct span bytes)
{
    char buffer[CODEC_SESSION_BYTES];
    struct session_message answer;
    if (nodes->loses_read_leases && codec_decode_session(bytes, &answer) && answer.term) {
        answer.leased_keys = answer.leased_ms = 0;
        bytes = (struct span){buffer, codec_encode_session(&answer, buffer)};
    }
    struct nodes_message *message = make(from, to, bytes);
    const struct nodes_rule *rule = rule_of(nodes, message);
    count_traffic(nodes, from, bytes.len);
    count_traffic(nodes, to, bytes.len);
    if ((rule && rule->lose) || !place_of(nodes, from) || !place_of(nodes, to)) {
        nodes_free(message);
        return;
    }
    message->sent_ms = nodes->true_ms;
    *nodes->last = message;
    nodes->last = &message->next;
}

static struct nodes_message *unlink_at(struct nodes *nodes, struct nodes_message **place)
{
    struct nodes_message *message = *place;
    *place = message->next;
    if (nodes->last == &message->next)
        nodes->last = place;
    message->next = NULL;
    return message;
}

void nodes_give(struct nodes *nodes, const struct nodes_message *message)
{
    uint32_t at = message ? place_of(nodes, message->to) : 0;
    if (at)
        nodes_event(nodes, at,
                    &(struct node_event){.type = NODE_EVENT_MESSAGE,
                                         .message = {message->bytes, message->len}});
}

static bool may_arrive(const struct nodes *nodes, const struct nodes_message *message)
{
    uint32_t at = place_of(nodes, message->to);
    const bool is_far = message->from == nodes->far || message->to == nodes->far;
    return nodes->true_ms >=
               message->sent_ms + (is_far ? nodes->far_latency_ms : nodes->latency_ms) &&
           !rule_of(nodes, message) && !(at && nodes_at(nodes, at)->stopped);
}

void nodes_settle(struct nodes *nodes)
{
    struct nodes_message **place = &nodes->first;
    for (uint32_t steps = 0; *place; steps++) {
        assert(steps < SETTLE_MAX);
        if (!may_arrive(nodes, *place)) {
            place = &(*place)->next;
            continue;
        }
        struct nodes_message *message = unlink_at(nodes, place);
        nodes_give(nodes, message);
        nodes_free(message);
        place = &nodes->first; /* start again, since the delivery may have changed the queue */
    }
}

static void add_rule(struct nodes *nodes, struct nodes_rule rule)
{
    assert(nodes->rules_count < NODES_RULES);
    nodes->rules[nodes->rules_count++] = rule;
}

void nodes_hold(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds)
{
    add_rule(nodes, (struct nodes_rule){from, to, kinds, false});
}

void nodes_lose(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds)
{
    nodes_drop(nodes, from, to, kinds);
    add_rule(nodes, (struct nodes_rule){from, to, kinds, true});
}

void nodes_let_go(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds)
{
    size_t kept = 0;
    for (size_t i = 0; i < nodes->rules_count; i++) {
        const struct nodes_rule rule = nodes->rules[i];
        if (rule.from != from || rule.to != to || rule.kinds != kinds)
            nodes->rules[kept++] = rule;
    }
    assert(kept < nodes->rules_count);
    nodes->rules_count = kept;
}

void nodes_let_go_all(struct nodes *nodes)
{
    nodes->rules_count = 0;
}

uint32_t nodes_count(const struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds)
{
    uint32_t count = 0;
    for (const struct nodes_message *message = nodes->first; message; message = message->next)
        count += matches(from, to, kinds, message);
    return count;
}

const struct nodes_message *nodes_first(const struct nodes *nodes, uint64_t from, uint64_t to,
                                        uint32_t kinds)
{
    const struct nodes_message *message = nodes->first;
    while (message && !matches(from, to, kinds, message))
        message = message->next;
    return message;
}

struct nodes_message *nodes_take(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds)
{
    for (struct nodes_message **place = &nodes->first; *place; place = &(*place)->next)
        if (matches(from, to, kinds, *place))
            return unlink_at(nodes, place);
    return NULL;
}

void nodes_drop(struct nodes *nodes, uint64_t from, uint64_t to, uint32_t kinds)
{
    struct nodes_message *message;
    while ((message = nodes_take(nodes, from, to, kinds)))
        nodes_free(message);
}

void nodes_cut(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    server->cut = true;
    nodes_drop(nodes, server->id, 0, NODES_ALL);
    nodes_drop(nodes, 0, server->id, NODES_ALL);
}

static void tell_connected(struct nodes *nodes, uint32_t at, uint64_t peer)
{
    const struct nodes_server *server = nodes_at(nodes, at);
    if (server->node && !server->stopped)
        nodes_event(nodes, at,
                    &(struct node_event){.type = NODE_EVENT_CONNECTED, .connected = {peer}});
}

void nodes_connect(struct nodes *nodes, uint32_t one, uint32_t other)
{
    const struct nodes_server *a = nodes_at(nodes, one);
    const struct nodes_server *b = nodes_at(nodes, other);
    if (!a->node || !b->node || a->cut || b->cut)
        return;
    tell_connected(nodes, one, b->id);
    tell_connected(nodes, other, a->id);
}

void nodes_heal(struct nodes *nodes, uint32_t at)
{
    struct nodes_server *server = nodes_at(nodes, at);
    server->cut = false;
    for (uint32_t other = 1; other <= NODES_MAX; other++)
        if (nodes->servers[other] && nodes->servers[other]->id != server->id)
            nodes_connect(nodes, at, other);
}

void nodes_reconnect(struct nodes *nodes, uint32_t one, uint32_t other)
{
    nodes_drop(nodes, nodes_at(nodes, one)->id, nodes_at(nodes, other)->id, NODES_ALL);
    nodes_drop(nodes, nodes_at(nodes, other)->id, nodes_at(nodes, one)->id, NODES_ALL);
    nodes_connect(nodes, one, other);
}
