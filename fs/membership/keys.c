/*
 * What each member does in a change of the key: it stores an offered key, and later adopts it.
 * rekey.c describes the protocol.
 */
#include <string.h>

#include "membership_internal.h"

struct peer_key membership__offer_for(const struct membership *membership, const struct member *to)
{
    const struct peer_key none = {.number = 0};
    struct peer_key offer = membership->rekey.key;
    struct member_view record;
    if (!offer.number)
        return none;
    if (to->stored->learner)
        return membership->edge->derive_learner_key(&membership->rekey.key, to->id, &offer) ? offer
                                                                                            : none;
    /* A member that was removed stays connected for a moment, and must not learn a new key then. */
    return lock_table_get_member(node_table(membership->node), to->id, &record) && record.leaves
               ? none
               : offer;
}

bool membership__take_offer(struct membership *membership, const struct peer_key *key)
{
    const struct peer_keys before = membership->cluster.keys;
    if (!peer_keys_offer(&membership->cluster.keys, key))
        return false;
    const int error = membership__store(membership);
    if (error) {
        membership__report(membership, MEMBERSHIP_WARNING,
                           "a new key cannot be written to %s/cluster: %s", membership->config.data,
                           strerror(-error));
        membership->cluster.keys = before;
    }
    return !error;
}

void membership__adopt_key(struct membership *membership, uint64_t number)
{
    if (!peer_keys_adopt(&membership->cluster.keys, number))
        return;
    membership__report(membership, MEMBERSHIP_INFO, "the cluster has a new key");
    if (membership__store(membership) != 0)
        membership__store_later(membership);
    if (membership->peers)
        membership->edge->key_changed(membership->peers);
}
