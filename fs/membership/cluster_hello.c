/*
 * Checks identities when two members connect. Each sends its own record, and the record that it has
 * stored for the other. This detects a node that runs on a different or outdated data directory,
 * and so has forgotten how it voted (rule C15). It also restricts clones, which are nodes that run
 * on a copy of a data directory.
 */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "cluster.h"

size_t cluster_encode_hello(struct cluster *scratch, const struct cluster *cluster,
                            struct cluster_view view, uint64_t to,
                            char buffer[LIMIT_PEER_CARRIED_BYTES])
{
    struct cluster *description = scratch;
    cluster_begin_excerpt(cluster, cluster->id, description);
    description->is_clone = cluster->is_clone;
    description->view = view;
    for (size_t i = 0; i < cluster->members_count; i++)
        if (cluster->members[i].id == cluster->id || cluster->members[i].id == to)
            description->members[description->members_count++] = cluster->members[i];
    strcpy(description->members[cluster_index(description, description->id)].address,
           cluster->address[0] ? cluster->address : cluster->listen);
    const size_t len = cluster_encode(description, buffer, LIMIT_PEER_CARRIED_BYTES);
    assert(len);
    return len;
}

static bool is_other(const struct cluster_member *sent, const struct cluster_member *known)
{
    return known && sent->identity != known->identity;
}

static bool is_older(const struct cluster_member *sent, const struct cluster_member *known)
{
    if (known && sent->generation != known->generation)
        return sent->generation < known->generation;
    return known && (sent->starts < known->starts ||
                     (sent->starts == known->starts && sent->last_start != known->last_start));
}

enum cluster_verdict cluster_check_hello(struct cluster *scratch, const struct cluster *cluster,
                                         uint64_t from, bool original_runs, struct span description,
                                         struct cluster_sender *ret_sender, char *message,
                                         size_t size)
{
    const struct cluster_name own = cluster_name(cluster, cluster->id);
    const struct cluster_name its = cluster_name(cluster, from);
    struct cluster *theirs = scratch;
    if (!cluster_decode(description, theirs) || theirs->id != from || from == cluster->id) {
        snprintf(message, size, "node %s sent an invalid description of its cluster", its.text);
        return CLUSTER_REFUSED;
    }
    if (theirs->number != cluster->number) {
        snprintf(message, size, "node %s belongs to another cluster", its.text);
        return CLUSTER_REFUSED;
    }
    const struct cluster_member *self = cluster_member(cluster, cluster->id);
    const struct cluster_member *other = cluster_member(theirs, from);
    const struct cluster_member *self_as_known = cluster_member(theirs, self->id);
    const bool self_is_other = is_other(self, self_as_known);
    if (self_is_other || is_other(other, cluster_member(cluster, from))) {
        snprintf(message, size,
                 "node %s has a different data directory from the one that it joined with",
                 self_is_other ? own.text : its.text);
        return CLUSTER_REFUSED;
    }
    *ret_sender = (struct cluster_sender){
        .member = *other,
        .is_clone = theirs->is_clone,
        .view = theirs->view,
        .knows_generation = self_as_known && self_as_known->generation == self->generation};
    if (self_as_known)
        ret_sender->receiver_progress = self_as_known->progress;
    if (is_older(self, self_as_known)) {
        snprintf(message, size,
                 "node %s reports that the data directory of node %s is an older copy", its.text,
                 own.text);
        return CLUSTER_OUTDATED;
    }
    if (is_older(other, cluster_member(cluster, from))) {
        snprintf(message, size, "node %s has an older copy of its data directory, and is refused",
                 its.text);
        return CLUSTER_REFUSED_OUTDATED;
    }
    /* Refuse a connection between two clones. Neither can tell whether the other is outdated:
     * copies that were made at the same moment agree with each other, however old they are. */
    if (cluster->is_clone && theirs->is_clone) {
        snprintf(message, size,
                 "the data directories of nodes %s and %s are both clones, and may be out of date; "
                 "see 'Move a node' in the lockfs guide",
                 own.text, its.text);
        return CLUSTER_REFUSED;
    }
    /* Refuse a clone while its original is running. The two have the same start count, and would
     * keep displacing each other's connections. */
    if (theirs->is_clone && original_runs) {
        snprintf(message, size, "node %s is still running, so its clone is refused", its.text);
        return CLUSTER_REFUSED_CLONE;
    }
    return CLUSTER_FINE;
}
