/*
 * Read leases. The leader briefly shares its leader lease with another server, the leaseholder,
 * which can then answer reads without asking the leader. This is a quorum lease (Moraru, Andersen
 * and Kaminsky, "Paxos Quorum Leases", 2014) that is granted on demand. These rules make it safe:
 *
 * - L1 A read lease ends no later than the leader lease. It expires on the leaseholder's clock
 *   before it does on the leader's.
 * - L2 During a read lease, the leader commits only entries that the leaseholder has acknowledged.
 * - L3 The same condition applies to entries that the leader lets another follower commit early.
 * - L4 Before it answers a read, the leaseholder applies the log up to the read index that the
 *   leader had when it granted the lease.
 * - L5 The leaseholder also applies all entries that are durable on its own disk, because it may
 *   have acknowledged them.
 * - L6 A leadership transfer waits until all read leases have expired.
 * - L7 The leader lease relies on the leader not voting for another server. So the leader does not
 *   vote until its read leases have expired, even if it has stepped down.
 * - L8 A read lease is valid only in its term. Reads would be safe without this rule, because the
 *   other rules keep a later leader from committing during the lease. So no mutant tests it.
 * - L9 Nothing is committed while a read lease is held by a server that was removed, or replaced by
 *   a clone. A sole voter leads immediately after a restart, so it assumes that it has just granted
 *   a read lease to every member.
 *
 * A keyed read lease covers only some parts of the state, which the caller names by keys. The same
 * rules apply, with these changes:
 *
 * - L10 L2 and L3 do not apply to an entry whose write set (the keys that it may change) has none
 *   of the leased keys. The write set depends on the state, so it is known only for the first
 *   uncommitted entry, and only in the leader's current term.
 * - L11 L2 and L3 do not apply to an entry that the leaseholder proposed, because its caller does
 *   not use the lease for keys that its own unapplied entries may change. A clone does not know the
 *   original's entries, so they get no such exemption.
 * - L12 A keyed read lease replaces the leaseholder's previous one and has a new read index,
 *   because entries may have been committed without the leaseholder meanwhile. The leader honours
 *   each old key until it expires.
 *
 * read_lease_policy.c decides who gets a read lease and for how long. Safety does not depend on
 * that file.
 */
#include "internal.h"

/* The leader's side */

static void extend(struct raft *raft, struct raft__peer *peer, uint64_t until_ms)
{
    peer->read_lease.until_ms = raft__max(peer->read_lease.until_ms, until_ms);
    raft->leases.until_ms = raft__max(raft->leases.until_ms, until_ms);
}

static void grant_whole(struct raft *raft, struct raft__peer *peer, uint64_t until_ms)
{
    peer->read_lease.whole_until_ms = raft__max(peer->read_lease.whole_until_ms, until_ms);
    extend(raft, peer, until_ms);
}

static void grant_keyed(struct raft *raft, struct raft__peer *peer, const struct raft_keys *keys,
                        uint64_t until_ms)
{
    if (keys == NULL || !raft__grant_keys(raft, peer, keys, until_ms))
        return;
    raft->leases.keyed_until_ms = raft__max(raft->leases.keyed_until_ms, until_ms);
    extend(raft, peer, until_ms);
}

enum raft_error raft__grant_lease(struct raft *raft, uint64_t to, bool is_untrusted,
                                  const struct raft_keys *keys)
{
    struct raft__peer *peer = raft__peer(raft, to);

    if (raft->role != RAFT_LEADER)
        return RAFT_ERR_NOT_LEADER;
    if (peer == NULL || to == raft->id)
        return RAFT_ERR_MEMBER;
    peer->read_lease.is_untrusted = is_untrusted;
    uint64_t until_ms = raft__affordable_until_ms(raft, peer);
    until_ms = raft__min(until_ms, raft__lease_until_ms(raft));
    if (until_ms <= raft->now_ms || raft->transfer_to != 0)
        return RAFT_OK;
    if (raft__is_far(raft, peer))
        grant_keyed(raft, peer, keys, until_ms);
    else
        grant_whole(raft, peer, until_ms);
    raft__note_leaseholder_waits(raft, peer);
    return RAFT_OK;
}

bool raft__has_leased(const struct raft *raft)
{
    return raft->now_ms < raft->leases.until_ms;
}

static uint32_t left_ms(const struct raft *raft, uint64_t until_ms)
{
    /* The current time was rounded down, so up to one more millisecond may have passed. */
    const uint64_t from_ms = raft->now_ms + 1;

    if (raft->role != RAFT_LEADER || !raft__knows_commit(raft))
        return 0;
    return until_ms > from_ms ? (uint32_t)(until_ms - from_ms) : 0;
}

uint32_t raft_get_leased_ms(const struct raft *raft, uint64_t id)
{
    const struct raft__peer *peer = raft__find_peer(raft, id);

    return peer != NULL ? left_ms(raft, peer->read_lease.whole_until_ms) : 0;
}

uint32_t raft_get_keyed_ms(const struct raft *raft, uint64_t id, const struct raft_keys *keys,
                           uint64_t *ret_leased_keys)
{
    const struct raft__peer *peer = raft__find_peer(raft, id);
    const uint32_t ms = peer != NULL ? left_ms(raft, peer->read_lease.until_ms) : 0;

    *ret_leased_keys = 0;
    for (uint32_t i = 0; ms != 0 && i < keys->count; i++)
        if (raft__key_lease_end_ms(raft, peer, keys->items[i]) == peer->read_lease.until_ms)
            *ret_leased_keys |= UINT64_C(1) << i;
    return *ret_leased_keys != 0 ? ms : 0;
}

void raft__note_leaseholder_waits(const struct raft *raft, struct raft__peer *peer)
{
    if (raft__has_read_lease(raft, peer))
        peer->awaited_commit = raft__max(peer->awaited_commit, peer->next - 1);
}

/* Returns the last entry that this peer's read leases allow to be committed. */
static uint64_t allowed_by(const struct raft *raft, const struct raft__peer *peer)
{
    if (raft__has_whole_read_lease(raft, peer) || peer->read_lease.is_affected)
        return peer->match;
    return raft__max(peer->match, raft->leases.write_set.index);
}

uint64_t raft__allowed_by_leases(const struct raft *raft, uint64_t index,
                                 const struct raft__peer *except)
{
    if (!raft__has_leased(raft))
        return index;
    if (raft->now_ms < raft->leases.removed_until_ms)
        return 0;
    for (size_t i = 0; i < raft->peers_count; i++)
        if (&raft->peers[i] != except && raft__has_read_lease(raft, &raft->peers[i]))
            index = raft__min(index, allowed_by(raft, &raft->peers[i]));
    return index;
}

void raft__remove_leaseholder(struct raft *raft, const struct raft__peer *peer)
{
    if (peer != NULL)
        raft->leases.removed_until_ms =
            raft__max(raft->leases.removed_until_ms, peer->read_lease.until_ms);
}

void raft__replace_leaseholder(struct raft *raft, struct raft__peer *peer)
{
    if (peer == NULL)
        return;
    raft__remove_leaseholder(raft, peer);
    raft__charge_clone(raft, peer);
    peer->read_lease.cloned_index = raft->log.last;
}

void raft__assume_read_leases(struct raft *raft)
{
    for (size_t i = 0; i < raft->peers_count; i++)
        if (i != raft->self)
            grant_whole(raft, &raft->peers[i], raft->now_ms + raft__read_lease_ms(raft));
}

/* Returns when the leader must next check for expired read leases. Leases that have already expired
 * count too, until raft__end_read_leases() clears them. Otherwise another event could advance the
 * time past the deadline, and the tick that commits the waiting entries would never come. */
uint64_t raft__read_leases_deadline_ms(const struct raft *raft)
{
    uint64_t deadline_ms = raft->leases.until_ms;

    if (deadline_ms == 0 || (raft->commit == raft->log.last && raft->transfer_to == 0))
        return UINT64_MAX;
    if (raft->leases.removed_until_ms != 0)
        return raft->leases.removed_until_ms;
    for (size_t i = 0; i < raft->peers_count; i++) {
        const struct raft__read_lease *read_lease = &raft->peers[i].read_lease;
        if (read_lease->until_ms != 0 && raft->peers[i].match < raft->log.last)
            deadline_ms =
                raft__min(deadline_ms, read_lease->whole_until_ms != 0 ? read_lease->whole_until_ms
                                                                       : read_lease->until_ms);
    }
    return deadline_ms;
}

static void end_if_over(const struct raft *raft, uint64_t *until_ms)
{
    if (*until_ms <= raft->now_ms)
        *until_ms = 0;
}

void raft__end_read_leases(struct raft *raft)
{
    end_if_over(raft, &raft->leases.until_ms);
    end_if_over(raft, &raft->leases.removed_until_ms);
    for (size_t i = 0; i < raft->peers_count; i++) {
        end_if_over(raft, &raft->peers[i].read_lease.until_ms);
        end_if_over(raft, &raft->peers[i].read_lease.whole_until_ms);
    }
    struct raft__peer *transferee = raft__peer(raft, raft->transfer_to);
    if (transferee != NULL && !raft__has_leased(raft))
        transferee->beat_due = true; /* the target's reply resumes the leadership transfer */
}

/* The leaseholder's side */

/* Whether the read lease is still valid. Times are rounded down, so its last millisecond is not
 * used. */
static bool runs(const struct raft *raft, const struct raft__held_lease *read_lease,
                 uint64_t now_ms)
{
    return now_ms + 1 < read_lease->until_ms && raft->role == RAFT_FOLLOWER &&
           read_lease->term == raft->term;
}

static void accept_whole(struct raft *raft, const struct raft__held_lease *taken)
{
    struct raft__held_lease *whole = &raft->held.whole;

    /* If the previous lease is still valid, the leader has only extended it, and its read index
     * still applies. */
    if (runs(raft, whole, raft->now_ms))
        whole->until_ms = raft__max(whole->until_ms, taken->until_ms);
    else
        *whole = *taken;
}

static void accept_keyed(struct raft *raft, const struct raft__held_lease *taken,
                         const struct raft_keys *asked, uint64_t leased_keys)
{
    struct raft_keys *keys = &raft->held.keys;

    assert(asked->count <= RAFT_KEYS_MAX);

    raft->held.keyed = *taken;
    keys->count = 0;
    for (uint32_t i = 0; i < asked->count; i++)
        if (leased_keys >> i & 1)
            keys->items[keys->count++] = asked->items[i];
}

void raft__accept_lease(struct raft *raft, const struct raft_read_lease *read_lease,
                        const struct raft_keys *keys)
{
    const uint64_t from_ms = read_lease->asked_ms;
    const uint64_t ms = raft__min(read_lease->ms, raft__read_lease_ms(raft));
    const uint64_t own_ms = ms * raft->lease_ms / raft->election_ms;
    const struct raft__held_lease taken = {read_lease->term, read_lease->index, from_ms + own_ms};

    assert(read_lease->asked_ms <= raft->now_ms);

    /* Ignore an outdated lease. Also ignore the lease if this server has lost the end of its log:
     * it may have acknowledged more in this term than is now durable, and reads would miss those
     * entries. */
    if (read_lease->term != raft->term || read_lease->asked_ms < raft->held.void_before_ms ||
        raft_lacks_tail(raft) ||
        (raft->high_water_term == raft->term && raft->durable < raft->high_water_index))
        return;
    if (read_lease->leased_keys != 0)
        accept_keyed(raft, &taken, keys, read_lease->leased_keys);
    else
        accept_whole(raft, &taken);
}

void raft__drop_read_lease(struct raft *raft)
{
    raft->held = (struct raft__held){.void_before_ms = raft->now_ms + 1};
}

static bool reads_by(const struct raft *raft, const struct raft__held_lease *read_lease,
                     uint64_t now_ms, uint64_t *ret_index)
{
    if (!runs(raft, read_lease, now_ms) || raft->discards)
        return false;
    *ret_index = raft__max(read_lease->index, raft->durable);
    return true;
}

bool raft__reads_by_read_lease(const struct raft *raft, uint64_t now_ms, uint64_t *ret_index)
{
    return reads_by(raft, &raft->held.whole, now_ms, ret_index);
}

static bool has_key(const struct raft_keys *keys, uint32_t key)
{
    uint32_t at = 0;

    while (at < keys->count && keys->items[at] != key)
        at++;
    return at < keys->count;
}

bool raft_knows_keyed_index(const struct raft *raft, uint64_t now_ms, const uint32_t *keys,
                            size_t count, uint64_t *ret_index)
{
    for (size_t i = 0; i < count; i++)
        if (!has_key(&raft->held.keys, keys[i]))
            return false;
    return reads_by(raft, &raft->held.keyed, now_ms, ret_index);
}

static bool holds_lease(const struct raft *raft, uint64_t now_ms)
{
    return runs(raft, &raft->held.whole, now_ms) || runs(raft, &raft->held.keyed, now_ms);
}

bool raft_read_lease_ends_soon(const struct raft *raft, uint64_t now_ms)
{
    return holds_lease(raft, now_ms) && !holds_lease(raft, now_ms + raft__read_lease_ms(raft) / 2);
}
