/*
 * Checks changes of the cluster key, and who gets which key (rule C24).
 *
 * Only a voter or spare generates a key, on the operator's command, and it is the first to use that
 * key. By then a quorum of the voters must have stored the key, and so must every member that is
 * not silent. The answer to the operator names the members that lack it. No daemon returns to an
 * earlier key, or keeps a connection that uses one.
 */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "daemons.h"

static struct known_key *find(const struct site *site, uint64_t number)
{
    for (size_t i = site->keys_count; i-- > 0;)
        if (site->keys[i].key.number == number)
            return &site->keys[i];
    return NULL;
}

const struct known_key *oracle_find_key(const struct site *site, uint64_t number)
{
    return find(site, number);
}

/* Checks that a key is the right one for the member `id`. A learner must only get a key derived for
 * itself. */
static void check_key_for(const struct host *host, const struct peer_key *key, uint64_t id)
{
    const struct site *site = host->sim->site;
    const struct known_key *known = find(site, key->number);

    require(host, known != NULL, "has key %" PRIu64 ", which no voter has drawn", key->number);
    if (known == NULL)
        return;
    struct peer_key due = known->key;
    if (site->members[id].is_learner)
        peers_derive_key(&known->key, id, &due);
    require(host, memcmp(key->bytes, due.bytes, PEER_KEY_BYTES) == 0,
            "has a key for %" PRIu64 " that is not meant for it", id);
}

void oracle_keys_handed_out(struct host *host, const struct cluster *cluster)
{
    const struct peer_keys *own = &host_cluster(host)->keys;

    require(host, cluster->keys.count == own->count, "keeps a key from a node that joins");
    for (size_t i = 0; i < cluster->keys.count; i++)
        check_key_for(host, &cluster->keys.items[i], cluster->id);
}

static void take_drawn_key(struct host *host, const struct peer_key *key)
{
    struct site *site = host->sim->site;
    struct observations *observed = &host->run.observed;
    const bool is_first = site->keys_count == 0;

    require(host, is_first || (strcmp(host->run.order, "rekey") == 0 && observed->offered_key == 0),
            "has a new key without an order");
    require(host, is_first || key->number < UINT64_MAX / 2, "uses up the numbers of keys");
    site->keys =
        sim_grow(site->keys, &site->keys_capacity, site->keys_count + 1, sizeof(*site->keys));
    site->keys[site->keys_count++] = (struct known_key){.key = *key, .is_adopted = is_first};
    if (is_first)
        return;
    EACH_HOST (other, host->sim)
        host->sim->stats->key_changes_overlapping += other->run.observed.offered_key != 0;
    observed->offered_key = key->number;
    observed->offered_ms = host_now_ms(host);
    observed->rekey_handle = host->run.order_handle;
}

/* Returns true if any member uses this key. The only one that had switched to it may have been
 * destroyed or removed since. */
static bool is_in_use(struct sim *sim, uint64_t number)
{
    const struct host *best = recovery_best_informed(sim);

    EACH_HOST (host, sim)
        if (host->data.has_file && !host_is_abandoned(host) &&
            host->data.file.keys.items[0].number == number &&
            !(best != NULL && node_member_has_left(best->base.node, host_id(host))))
            return true;
    return false;
}

void oracle_keys_stored(struct host *host, const struct cluster *cluster)
{
    struct site *site = host->sim->site;

    for (size_t i = 0; i < cluster->keys.count; i++) {
        const struct peer_key *key = &cluster->keys.items[i];
        if (find(site, key->number) == NULL && (!cluster_is_learner(cluster) || site->is_over))
            take_drawn_key(host, key);
        check_key_for(host, key, cluster->id);
        find(site, key->number)->stored_by |= bit(cluster->id);
    }
    if (!host->data.has_file || host->data.file.id != cluster->id)
        return;
    const struct peer_keys *before = &host->data.file.keys;
    require(host, cluster->keys.items[0].number >= before->items[0].number,
            "stores an earlier key");
    /* A key change does not wait for a learner, so one without room must give up its oldest offer.
     */
    const bool must_make_room = cluster_is_learner(cluster) && before->count == PEER_KEYS_MAX &&
                                peer_keys_newest(&cluster->keys) > peer_keys_newest(before);
    for (size_t i = must_make_room ? 2 : 1; i < before->count; i++)
        require(host,
                before->items[i].number < cluster->keys.items[0].number ||
                    peer_keys_find(&cluster->keys, before->items[i].number) != NULL ||
                    !is_in_use(host->sim, before->items[i].number),
                "drops key %" PRIu64 ", which is in use elsewhere", before->items[i].number);
}

/* Checks the conditions for switching to a new key. The switch is decided when the first write with
 * that key begins. */
void oracle_switch_begins(struct host *host, const struct cluster *cluster)
{
    const struct observations *observed = &host->run.observed;
    const struct known_key *key = find(host->sim->site, cluster->keys.items[0].number);

    if (key == NULL || key->is_adopted || host->run.is_dying || host->sim->site->is_over ||
        host->data.file.keys.items[0].number == key->key.number)
        return;
    require(host, key->key.number == observed->offered_key,
            "is the first to use a key that it does not offer");
    require(host,
            2 * __builtin_popcountll(key->stored_by & observed->voters) >
                __builtin_popcountll(observed->voters),
            "uses a key that no majority of the voters has");
    for (const struct cluster_member *member = cluster->members;
         member < cluster->members + cluster->members_count; member++) {
        uint64_t heard_ms = MAX(observed->heard_ms[member->id], observed->offered_ms);
        if (member->learner)
            heard_ms = observed->offered_ms;
        require(host,
                (key->stored_by & bit(member->id)) ||
                    host->sim->site->members[member->id].has_lied ||
                    host_now_ms(host) >= heard_ms + LIMIT_SILENT_MS,
                "locks out %" PRIu64 ", which is not silent", member->id);
    }
}

/* Accepts the key with which a daemon starts. The previous daemon may have died just after storing
 * the switch to it, and that switch was checked when its write began. */
void oracle_starts_with_key(struct host *host, uint64_t number)
{
    struct known_key *key = find(host->sim->site, number);

    host->run.observed.key = number;
    if (key != NULL)
        key->is_adopted = true;
}

void oracle_key_in_use(struct host *host)
{
    struct observations *observed = &host->run.observed;
    const uint64_t number = host_cluster(host)->keys.items[0].number;

    if (number == observed->key || host->run.is_dying || host->sim->site->is_over)
        return;
    struct known_key *key = find(host->sim->site, number);
    require(host, key != NULL && number > observed->key, "uses an earlier or unknown key");
    assert(key != NULL);
    if (!key->is_adopted) {
        require(host, host->data.file.keys.items[0].number == number,
                "is the first to use a key, and has not stored that");
        host->sim->stats->keys_changed++;
    }
    key->is_adopted = true;
    observed->key = number;
}

void oracle_keys_after_turn(struct host *host)
{
    const struct peers *peers = &host->run.peers;
    const struct observations *observed = &host->run.observed;

    oracle_key_in_use(host);
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        require(host,
                (peer->in == NULL || peer->in->key.number >= observed->key) &&
                    (peer->out == NULL || peer->out->key.number >= observed->key),
                "keeps a connection with an earlier key");
}

void oracle_ping(struct host *host, uint64_t to, const struct peer_ping *ping)
{
    struct member_view record;

    oracle_key_in_use(host);
    oracle_progress_sent(host, to, ping->progress);
    require(host, ping->key == host->run.observed.key, "names another key than it uses");
    require(host, ping->newest_key == peer_keys_newest(&host->data.file.keys),
            "confirms a key that is not the newest on its disk");
    for (size_t i = 0; i < ping->contacts_count; i++)
        require(host, node_has_voter(host->base.node, ping->contacts[i].id),
                "names a voter that is none");
    if (ping->offer.number == 0)
        return;
    require(host, ping->offer.number == host->run.observed.offered_key,
            "offers a key that is not its own");
    check_key_for(host, &ping->offer, to);
    require(host,
            !lock_table_get_member(node_table(host->base.node), to, &record) || record.learner ||
                !record.leaves,
            "offers a key to %" PRIu64 ", which is to leave", to);
}

static bool names(const struct host *host, const char *text, uint64_t id)
{
    const char *name = lock_table_member_name(node_table(host->base.node), id);
    char word[LIMIT_MEMBER_NAME_BYTES + 3];
    char words[1024];

    snprintf(words, sizeof(words), " %s ", text);
    if (name != NULL)
        snprintf(word, sizeof(word), " %s ", name);
    else
        snprintf(word, sizeof(word), " %" PRIu64 " ", id);
    return strstr(words, word) != NULL;
}

void oracle_rekey_answered(struct host *host, bool failed, const char *text)
{
    struct site *site = host->sim->site;
    struct observations *observed = &host->run.observed;
    const struct cluster *cluster = host_cluster(host);
    const struct known_key *key = find(site, observed->offered_key);

    oracle_key_in_use(host);
    trace_say(host->sim, host->server, "has ended its change to key %llu; failed: %llu",
              observed->offered_key, failed, 0);
    require(host, failed ? !key->is_adopted : observed->key >= observed->offered_key,
            "gives a wrong answer about its new key");
    /* If the change has failed because of the voter's own disk, the answer need not name any
     * members. */
    const bool blames_disk = failed && strstr(text, "cannot be written") != NULL;
    for (size_t i = 0; i < cluster->members_count && !blames_disk; i++) {
        const uint64_t id = cluster->members[i].id;
        require(host,
                (key->stored_by & bit(id)) || site->members[id].has_lied || names(host, text, id),
                "does not say that %" PRIu64 " lacks the new key", id);
    }
    host->sim->stats->key_changes_failed += failed;
    observed->rekey = failed ? REKEY_FAILED : REKEY_DONE;
    observed->offered_key = observed->rekey_handle = 0;
}

void oracle_no_key_in(struct host *host, struct span entry)
{
    const struct peer_keys *keys = &host_cluster(host)->keys;

    for (size_t i = 0; i < keys->count && entry.len >= PEER_KEY_BYTES; i++)
        require(host, memmem(entry.data, entry.len, keys->items[i].bytes, PEER_KEY_BYTES) == NULL,
                "logs a key");
}
