/*
 * Helpers for the set of all peers (struct peers): lookup by id, state transitions, shared timeouts
 * and reference counting.
 */
#include <assert.h>
#include <stdlib.h>
#include <sys/param.h>

#include "fs/base/sorted.h"
#include "peer_internal.h"

size_t peer__lower_bound(const struct peers *peers, uint64_t id)
{
    return sorted_lower_bound(peers->ids, peers->peers_count, sizeof *peers->ids, id);
}

struct peer *peer__find(struct peers *peers, uint64_t id)
{
    const size_t at = peer__lower_bound(peers, id);
    return at < peers->peers_count && peers->ids[at] == id ? peers->peers[at] : NULL;
}

void peer__set_state(struct peer *peer, enum peer__state state)
{
    const enum peer__state from = peer->state;
    switch (state) {
    case PEER__IDLE:
        break;
    case PEER__WAITING:
        assert(!from || from == PEER__IDLE);
        break;
    case PEER__RESOLVING:
        assert(from == PEER__WAITING);
        break;
    case PEER__CONNECTING: /* also entered when moving on to the peer's next address */
        assert(from != PEER__IDLE && from != PEER__CONNECTED);
        break;
    case PEER__GREETING:
        assert(from == PEER__CONNECTING);
        break;
    case PEER__CONNECTED:
        assert(from == (peer->learner ? PEER__IDLE : PEER__GREETING));
        break;
    }
    peer->state = state;
}

uint32_t peer__timeout_ms(const struct peers *peers)
{
    const uint32_t twice =
        2 * (peers->id == PEER_JOINING ? LIMIT_PEER_JOIN_MS : peers->election_ms);
    return twice > LIMIT_PEER_TIMEOUT_MS ? twice : LIMIT_PEER_TIMEOUT_MS;
}

uint32_t peer__greeting_limit_ms(const struct peers *peers)
{
    return MAX(peer__timeout_ms(peers), (uint32_t)LIMIT_PEER_GREETING_MS);
}

void peer__end_turn(struct peers *peers)
{
    if (!peers->in_turn || peers->closed)
        return;
    peers->in_turn = false;
    peers->handler->turn_end(peers->context);
}

void peer__release(struct peers *peers)
{
    assert(peers->alive > 0);
    if (--peers->alive > 0)
        return;
    peer__tls_context_free(peers->tls);
    for (size_t i = 0; i < peers->peers_count; i++)
        free(peers->peers[i]);
    while (peers->removed) {
        struct peer *next = peers->removed->next_removed;
        free(peers->removed);
        peers->removed = next;
    }
    free(peers);
}
