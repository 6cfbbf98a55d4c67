/*
 * Decides which servers get a read lease, and for how long. Commits wait for every leaseholder
 * (read_leases.c), so this policy limits how much readers can slow down writers. A delay of a
 * commit is called a stall.
 *
 * A leaseholder that stops acknowledging causes one stall, which ends when its lease expires. One
 * that stalls repeatedly but is fast in between pays for each stall from a token bucket, which lets
 * it block commits for at most a tenth of the time.
 *
 * A server is "far" if it takes much longer than a quorum to make an entry durable. A whole-state
 * read lease would slow down every commit, so a far server gets only keyed read leases, which cover
 * parts of the state. Few commits wait for those, and each such wait counts as a stall.
 *
 * An untrusted leaseholder can time its replies, and so choose whether it appears far. It therefore
 * pays for every delay beyond the quorum's own latency, and five times as much for a long one. All
 * untrusted leaseholders also pay from a shared bucket, so that any number of them can do no more
 * harm than two.
 */
#include "internal.h"

/* How many milliseconds a token bucket needs to refill after each millisecond of a stall.
 * UNTRUSTED_RATE applies to a long stall by an untrusted server, and STALL_RATE to all other
 * stalls. */
enum { STALL_RATE = 10, UNTRUSTED_RATE = 50 };

uint32_t raft__read_lease_ms(const struct raft *raft)
{
    return (uint32_t)((uint64_t)raft->election_ms * RAFT_READ_LEASE_PERCENT / 100);
}

/* Measuring latencies and stalls */

void raft__time_entry(struct raft *raft)
{
    if (raft->leases.timed_index != 0)
        return;
    raft->leases.timed_index = raft->log.last;
    raft->leases.timed_ms = raft->now_ms;
}

/* The latency of a quorum, plus one millisecond because times are rounded down. */
static uint64_t majority_ms(const struct raft *raft)
{
    return raft->leases.majority_ms + 1;
}

bool raft__is_far(const struct raft *raft, const struct raft__peer *peer)
{
    return peer->read_lease.answer_ms > majority_ms(raft) * 3 / 2;
}

/* A peer whose disk hangs sends no acknowledgement to measure, so the age of the oldest
 * unacknowledged message counts too. */
bool raft__is_slow(const struct raft *raft, const struct raft__peer *peer)
{
    const struct raft__sent *sent = raft__oldest_sent(raft, peer);

    return sent != NULL && raft__max(peer->read_lease.answer_ms, raft->now_ms - sent->sent_ms) >
                               2 * majority_ms(raft);
}

static void pay(const struct raft *raft, uint64_t *paid_until_ms, uint64_t cost_ms)
{
    if (*paid_until_ms < raft->now_ms)
        *paid_until_ms = raft->now_ms;
    *paid_until_ms += cost_ms;
}

/* Charges a stall by an untrusted leaseholder both to its own token bucket and to the shared
 * bucket. If the stalls of several leaseholders overlap, the shared bucket is charged only once for
 * that time. */
static void charge_untrusted(struct raft *raft, struct raft__read_lease *read_lease,
                             uint64_t stall_ms)
{
    const uint64_t rate = stall_ms > raft__read_lease_ms(raft) / 6 ? UNTRUSTED_RATE : STALL_RATE;
    const uint64_t new_ms = raft->now_ms - raft->leases.stall_ended_ms;

    pay(raft, &read_lease->stalls_paid_until_ms, rate * stall_ms);
    pay(raft, &raft->leases.stalls_paid_until_ms,
        rate / 2 * (stall_ms < new_ms ? stall_ms : new_ms));
    raft->leases.stall_ended_ms = raft->now_ms;
}

void raft__charge_clone(struct raft *raft, struct raft__peer *peer)
{
    if (peer->read_lease.is_untrusted && raft__has_read_lease(raft, peer))
        charge_untrusted(raft, &peer->read_lease, peer->read_lease.until_ms - raft->now_ms);
}

/* Charges a stall that has just ended to the peer's token bucket. A short stall is free, because
 * some server is always the last to reply. A keyed lease delays entries one after another, so its
 * holder gets this allowance only once for a whole backlog of entries. The time charged is capped
 * at one lease duration, since the stall may have begun in an earlier term. */
static void charge_stall(struct raft *raft, struct raft__peer *peer)
{
    struct raft__read_lease *read_lease = &peer->read_lease;
    const uint64_t read_lease_ms = raft__read_lease_ms(raft);
    const uint64_t held_ms = raft->now_ms - read_lease->held_ms;
    const uint64_t counted_ms = held_ms < read_lease_ms ? held_ms : read_lease_ms;
    const bool is_whole = raft__has_whole_read_lease(raft, peer);
    const uint64_t free_ms =
        is_whole || read_lease->held_index > read_lease->backlog_index ? majority_ms(raft) : 0;

    if (read_lease->is_untrusted && counted_ms > free_ms)
        charge_untrusted(raft, read_lease, counted_ms - free_ms);
    if (!read_lease->is_untrusted && held_ms > free_ms + (is_whole ? read_lease_ms / 6 : 0))
        pay(raft, &read_lease->stalls_paid_until_ms, STALL_RATE * counted_ms);
}

/* Returns the last entry up to `index` whose commit is known to wait for the peer, or 0. */
static uint64_t held_by(const struct raft *raft, const struct raft__peer *peer, uint64_t index)
{
    const uint64_t next = raft->leases.write_set.index;

    if (raft__has_whole_read_lease(raft, peer))
        return peer->match < index ? index : 0;
    return raft__has_read_lease(raft, peer) && peer->read_lease.is_affected && peer->match < next &&
                   raft->commit < next && next <= index
               ? next
               : 0;
}

/* Measures how long the commit of the entries up to `index` waits for a leaseholder. */
static void time_leaseholder(struct raft *raft, struct raft__peer *peer, uint64_t index)
{
    struct raft__read_lease *read_lease = &peer->read_lease;

    if (read_lease->held_index != 0 && held_by(raft, peer, read_lease->held_index) == 0) {
        charge_stall(raft, peer);
        read_lease->held_index = 0;
        read_lease->backlog_index = index;
    }
    if (read_lease->held_index == 0) {
        read_lease->held_index = held_by(raft, peer, index);
        read_lease->held_ms = raft->now_ms;
    }
}

void raft__note_majority_has(struct raft *raft, uint64_t index)
{
    if (raft->leases.timed_index != 0 && index >= raft->leases.timed_index) {
        raft->leases.majority_ms = raft->now_ms - raft->leases.timed_ms;
        raft->leases.timed_index = 0;
    }
    for (size_t i = 0; i < raft->peers_count; i++)
        time_leaseholder(raft, &raft->peers[i], index);
}

/* Deciding on a request for a read lease */

static bool is_in_debt(const struct raft *raft, uint64_t paid_until_ms)
{
    return paid_until_ms > raft->now_ms + (uint64_t)raft->election_ms * RAFT_STALL_BUCKET_ELECTIONS;
}

uint64_t raft__affordable_until_ms(const struct raft *raft, const struct raft__peer *peer)
{
    /* Grant no lease unless the entries still to be sent to the peer fit into one message.
     * Otherwise commits would wait while the peer catches up. */
    if (peer->progress != RAFT__REPLICATE || peer->next + RAFT_APPEND_ENTRIES_MAX <= raft->log.last)
        return 0;
    if (is_in_debt(raft, peer->read_lease.stalls_paid_until_ms))
        return 0;
    if (peer->read_lease.is_untrusted && is_in_debt(raft, raft->leases.stalls_paid_until_ms))
        return 0;
    /* A peer whose disk hangs must not be able to block commits forever by renewing its lease. So
     * grant no lease until the peer has acknowledged the entries that it was sent before
     * replication fell back to probing. Also, measure the lease's duration from when the oldest
     * unacknowledged message was sent. */
    if (peer->match < peer->read_lease.overdue)
        return 0;
    uint64_t from_ms = peer->sent_count > 0 ? raft__oldest_sent(raft, peer)->sent_ms : raft->now_ms;
    /* Count a far server's lease from now, unless a message has been unacknowledged for a whole
     * lease duration. Such a server nearly always has unacknowledged entries, and few of them delay
     * a commit. */
    if (raft__is_far(raft, peer) && from_ms + raft__read_lease_ms(raft) > raft->now_ms)
        from_ms = raft->now_ms;
    /* If the peer is delaying a commit, count its lease from the start of that delay. This is
     * needed for far servers, and for an untrusted server that acknowledges an entry and then
     * reports it lost, which leaves no message unacknowledged. */
    if (peer->read_lease.held_index != 0 && peer->read_lease.held_ms < from_ms)
        return peer->read_lease.held_ms + raft__read_lease_ms(raft);
    return from_ms + raft__read_lease_ms(raft);
}
