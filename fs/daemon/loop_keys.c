/*
 * What each member does in a change of the key: it stores an offered key, and later adopts it.
 * loop_rekey.c describes the protocol.
 */
#include <string.h>

#include "fs/net/peer.h"
#include "fs/os/report.h"
#include "loop_internal.h"

struct peer_key loop__rekey_offer(const struct daemon *daemon, const struct cluster_member *to)
{
    static const struct peer_key none;
    struct peer_key offer = daemon->rekey.key;
    struct member_view record;
    if (!offer.number)
        return none;
    if (to->learner)
        return peer_key_of_learner(&daemon->rekey.key, to->id, &offer) ? offer : none;
    /* A member that was removed stays connected for a moment, and must not learn a new key then. */
    return lock_table_get_member(node_table(daemon->node), to->id, &record) && record.leaves
               ? none
               : offer;
}

bool loop__rekey_take_offer(struct daemon *daemon, const struct peer_key *key)
{
    const struct peer_keys before = daemon->cluster.keys;
    if (!peer_keys_offer(&daemon->cluster.keys, key))
        return false;
    const int error = loop__store_cluster(daemon, &daemon->cluster);
    if (error) {
        report_warning("a new key cannot be written to %s/cluster: %s", daemon->config->data,
                       strerror(-error));
        daemon->cluster.keys = before;
    }
    return !error;
}

void loop__rekey_adopt(struct daemon *daemon, uint64_t number)
{
    if (!peer_keys_adopt(&daemon->cluster.keys, number))
        return;
    report_info("the cluster has a new key");
    if (loop__store_cluster(daemon, &daemon->cluster) != 0)
        loop__store_cluster_later(daemon);
    if (daemon->peers)
        peers_key_changed(daemon->peers);
}
