/*
 * Tracks the keys of keyed read leases on the leader. Such a lease lets a distant server read some
 * parts of the state locally. If the write set of the next entry contains a leased key, its commit
 * must wait for the leaseholder (rules L10 to L12 in read_leases.c).
 *
 * A key that has delayed a commit is barred: it is not leased again until other servers have
 * stopped changing it for a while. So if a distant server and another one use the same key, the
 * distant one asks the leader for each read, and the other one's writes stay fast.
 */
#include "internal.h"

static struct raft__leased_key *row_of(struct raft *raft, const struct raft__peer *peer)
{
    return raft->leased_keys[peer - raft->peers];
}

/* Returns the position of `key` among the peer's leased keys, or `keys_count` if it is not
 * there. */
static uint32_t find(const struct raft *raft, const struct raft__peer *peer, uint32_t key)
{
    const struct raft__leased_key *row = raft->leased_keys[peer - raft->peers];
    uint32_t at = 0;

    while (at < peer->read_lease.keys_count && row[at].key != key)
        at++;
    return at;
}

uint64_t raft__key_lease_end_ms(const struct raft *raft, const struct raft__peer *peer,
                                uint32_t key)
{
    const uint32_t at = find(raft, peer, key);

    return at < peer->read_lease.keys_count ? raft->leased_keys[peer - raft->peers][at].until_ms
                                            : 0;
}

/* Barred keys */

static struct raft__bar *bar_of(struct raft *raft, uint32_t key)
{
    return &raft->bars[key % RAFT_BARS_MAX];
}

static bool is_barred(struct raft *raft, uint32_t key)
{
    return bar_of(raft, key)->key == key && raft->now_ms < bar_of(raft, key)->until_ms;
}

static void bar(struct raft *raft, uint32_t key, uint64_t leaseholder)
{
    const uint64_t until_ms = raft->now_ms + (uint64_t)raft->election_ms * RAFT_BAR_ELECTIONS;

    *bar_of(raft, key) = (struct raft__bar){until_ms, leaseholder, key};
}

/* For each barred key that the entry changes, restarts the period during which the key is not
 * leased. Changes by the key's former leaseholder do not count. Otherwise that server could never
 * again lease a key that no other server uses. */
static void extend_bars(struct raft *raft, const struct raft_write_set *write_set)
{
    for (uint32_t i = 0; i < write_set->count; i++) {
        const uint64_t leaseholder = bar_of(raft, write_set->keys[i])->leaseholder;
        if (is_barred(raft, write_set->keys[i]) && leaseholder != write_set->known_to)
            bar(raft, write_set->keys[i], leaseholder);
    }
}

/* Comparing the write set with the leased keys */

static void compare(struct raft *raft, struct raft__peer *peer)
{
    const struct raft_write_set *write_set = &raft->leases.write_set;
    const bool may_be_of_original = write_set->index <= peer->read_lease.cloned_index;
    const bool matters = peer->match < write_set->index && raft->commit < write_set->index &&
                         (may_be_of_original || peer->member.id != write_set->known_to);

    peer->read_lease.is_affected = matters && write_set->is_unbounded;
    for (uint32_t i = 0; matters && i < write_set->count; i++) {
        if (raft__key_lease_end_ms(raft, peer, write_set->keys[i]) <= raft->now_ms)
            continue;
        peer->read_lease.is_affected = true;
        bar(raft, write_set->keys[i], peer->member.id);
    }
}

bool raft_wants_write_set(const struct raft *raft)
{
    return raft->role == RAFT_LEADER && raft->now_ms < raft->leases.keyed_until_ms &&
           raft->commit < raft->log.last && raft->leases.write_set.index <= raft->commit;
}

void raft__take_write_set(struct raft *raft, const struct raft_write_set *write_set)
{
    assert(write_set->index == raft->commit + 1 && write_set->count <= RAFT_WRITE_SET_KEYS_MAX);

    raft->leases.write_set = *write_set;
    extend_bars(raft, write_set);
    for (size_t i = 0; i < raft->peers_count; i++)
        if (raft__has_read_lease(raft, &raft->peers[i]))
            compare(raft, &raft->peers[i]);
}

/* Granting keys */

static void forget_expired(struct raft *raft, struct raft__peer *peer)
{
    struct raft__leased_key *row = row_of(raft, peer);
    uint32_t kept = 0;

    for (uint32_t at = 0; at < peer->read_lease.keys_count; at++)
        if (row[at].until_ms > raft->now_ms)
            row[kept++] = row[at];
    peer->read_lease.keys_count = kept;
}

/* The keys of earlier leases are kept until they expire, because the leaseholder uses them until
 * the new lease arrives. */
bool raft__grant_keys(struct raft *raft, struct raft__peer *peer, const struct raft_keys *keys,
                      uint64_t until_ms)
{
    struct raft__leased_key *row = row_of(raft, peer);
    bool has_leased = false;

    assert(keys->count <= RAFT_KEYS_MAX);

    forget_expired(raft, peer);
    for (uint32_t i = 0; i < keys->count; i++) {
        const uint32_t at = find(raft, peer, keys->items[i]);
        if (at == RAFT_LEASED_KEYS_MAX || is_barred(raft, keys->items[i]))
            continue;
        if (at == peer->read_lease.keys_count)
            row[peer->read_lease.keys_count++] = (struct raft__leased_key){.key = keys->items[i]};
        row[at].until_ms = raft__max(row[at].until_ms, until_ms);
        has_leased = true;
    }
    compare(raft, peer);
    return has_leased;
}
