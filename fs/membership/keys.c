/*
 * Each member's part in a key change. A voter offers a new key in its pings. The member stores it
 * next to the current one, and adopts it once it sees the key in use. rekey.c describes the whole
 * protocol.
 */
#include "membership_internal.h"

struct peer_key membership__offer_for(const struct membership *membership, const struct member *to)
{
    const struct peer_key none = {.number = 0};
    struct peer_key offer = membership->rekey.key;
    struct member_view record;
    if (!offer.number || membership->rekey.stage == REKEY_STORES_KEY)
        return none;
    if (to->stored->learner)
        return membership->io->derive_learner_key(&membership->rekey.key, to->id, &offer) ? offer
                                                                                          : none;
    /* Offer no key to a member that has been removed, although it stays connected for a moment. */
    return lock_table_get_member(node_table(membership->node), to->id, &record) && record.leaves
               ? none
               : offer;
}

/* Whether the voter that offered this key may be using it, or may still switch to it. If the
 * voter's pings neither offer the key any more nor name it as current, the voter has abandoned it.
 * A key that was stored before this daemon started counts as possibly used until every voter and
 * spare has pinged. */
static bool may_be_used(const struct membership *membership, uint64_t number)
{
    const bool is_from_earlier_start = !membership->first_offer || number < membership->first_offer;
    for (const struct member *member = membership->members; member < members_end(membership);
         member++)
        if (!member->stored->learner && member->id != membership->cluster.id &&
            (member->newest_key ? member->offered_key == number : is_from_earlier_start))
            return true;
    return number == membership->rekey.key.number;
}

/* Returns the index of an offered key that can be dropped to make room, or 0 if there is none. On a
 * learner this always finds a key to drop: key changes do not wait for learners, and a learner
 * without the newest key would be locked out. */
static size_t spare_offer(const struct membership *membership)
{
    const struct peer_keys *keys = &membership->cluster.keys;
    for (size_t i = 1; i < keys->count; i++)
        if (!may_be_used(membership, keys->items[i].number))
            return i;
    return cluster_is_learner(&membership->cluster) ? 1 : 0;
}

bool membership__has_room_for_key(const struct membership *membership)
{
    return membership->cluster.keys.count < PEER_KEYS_MAX || spare_offer(membership);
}

void membership__take_offer(struct membership *membership, const struct peer_key *key)
{
    if (key->number <= peer_keys_newest(&membership->cluster.keys) || membership->next_offer.number)
        return;
    if (!membership__has_room_for_key(membership)) {
        membership__report(membership, MEMBERSHIP_FREQUENT_WARNING,
                           "there is no room for a new key, because " KEYS_ARE_OPEN);
        return;
    }
    membership->next_offer = *key;
    membership->spare_offer = spare_offer(membership);
    membership__store_later(membership);
}

void membership__adopt_key(struct membership *membership, uint64_t number)
{
    if (!peer_keys_adopt(&membership->cluster.keys, number))
        return;
    membership__store_later(membership);
    membership__report(membership, MEMBERSHIP_INFO, "the cluster has a new key");
    if (membership->peers)
        membership->io->key_changed(membership->peers);
}
