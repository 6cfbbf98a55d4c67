/*
 * Tests races between the renewal of a lease, its confirmation and its expiry. The functions are
 * named after the rows of the table in README.md.
 */
#include "interleavings.h"

#include "fs/wire/peer_codec.h"

static bool a_logged_expiry(struct nodes *nodes, const void *context)
{
    (void)context;
    return nodes_logged(nodes, A, COMMAND_EXPIRE_CLAIM, N) > 0;
}

/* How many messages of these kinds are held back is at least this. */
struct held {
    uint32_t from;
    uint32_t to;
    uint32_t kinds;
    uint32_t count;
};

static bool are_held(struct nodes *nodes, const void *context)
{
    const struct held *held = context;
    return nodes_count(nodes, held->from, held->to, held->kinds) >= held->count;
}

/* A receives nothing from N, and no node receives anything from A. B leads and acknowledges N's
 * renewals. A gets old answers late and so still considers itself the leader; it logs the expiry of
 * N's claim when its own count has run out. B dies, and A can be elected. */
static void row_01_woken_leader_logs_expiry(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_claim(nodes, N, "web", 7, &file);
    rows_renew(nodes, N, A);
    uint64_t begin_ms = nodes->true_ms;
    nodes_lose(nodes, N, A, NODES_RENEW);
    nodes_run(nodes, 7700);
    nodes_hold(nodes, B, A, NODES_APPEND_REPLY);
    nodes_run(nodes, 2 * NODES_HEARTBEAT_MS);
    struct nodes_message *answer = nodes_take(nodes, B, A, NODES_APPEND_REPLY);
    nodes_cut(nodes, A);
    uint32_t second = 0;
    bool renewed = true;
    while (nodes->true_ms < begin_ms + NODES_TTL_MS + 300) {
        struct nodes_server *old = nodes_at(nodes, A);
        nodes_run(nodes, 50);
        old->cut = false;
        nodes_give(nodes, answer);
        old->cut = true;
        if (!second && raft_get_role(nodes_raft(nodes, B)) == RAFT_LEADER)
            second = B;
        if (!second && raft_get_role(nodes_raft(nodes, C)) == RAFT_LEADER)
            second = C;
        renewed = renewed && rows_token(nodes, &file) == 0;
    }
    nodes_free(answer);
    tap_ok(second != 0, "node %u is the second leader", (unsigned)second);
    tap_ok(renewed, "the second leader renews the lease");
    tap_note("A logs %u expiries", (unsigned)nodes_logged(nodes, A, COMMAND_EXPIRE_CLAIM, N));

    nodes_let_go_all(nodes);
    nodes_heal(nodes, A);
    nodes_crash(nodes, second, false);
    uint32_t third = nodes_elect(nodes, 0);
    tap_ok(third && third != second, "node %u is the third leader", (unsigned)third);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), 0, "the claim was not touched by the old expiry");
    tap_equal(nodes_claims(nodes, third, "l", N), 1,
              "the table keeps the claim despite the old expiry");
    struct nodes_file other;
    tap_equal(nodes_claim(nodes, third, "l", "other", 8, &other), -EEXIST,
              "nobody else gets the lock after the old expiry");
    nodes_close(nodes);
}

/* A former leader is elected again. It knows only the renewals that N sent to it directly, so it
 * must assume that the other leader has acknowledged later ones in the meantime. */
static void row_01_leads_again(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    rows_claim(nodes, N, "web", 7, &file);
    rows_renew(nodes, N, A);
    nodes_lead(nodes, B);
    nodes_run(nodes, 8000);
    nodes_hold(nodes, N, A, NODES_RENEW);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    nodes_lead(nodes, A);
    tap_equal(rows_token(nodes, &file), 0, "B has acknowledged N's lease, and A leads again");
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 20000, &other);
    tap_ok(took_ms > NODES_TTL_MS / 2 && took_ms < 20000, "the unrenewed claim ends after %llu ms",
           (unsigned long long)took_ms);
    tap_equal(rows_token(nodes, &file), -ESTALE,
              "the holder's node reports the loss before the next grant");
    nodes_close(nodes);
}

/* A renewal arrives while an expiry is in the leader's log, not yet applied. */
static void row_01_expiry_in_flight(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_claim(nodes, N, "web", 7, &file);
    rows_renew(nodes, N, A);
    nodes_hold(nodes, N, A, NODES_RENEW);
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    nodes_run(nodes, 9000);
    tap_equal(rows_token(nodes, &file), 0, "the lease is still good");
    rows_hold_disks(nodes);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    tap_ok(nodes_run_until(nodes, a_logged_expiry, NULL, 3000), "the leader logs an expiry");
    tap_equal(rows_token(nodes, &file), -ESTALE,
              "the node reports the loss before the expiry is applied");
    nodes_let_go(nodes, N, A, NODES_RENEW);
    nodes_run(nodes, 350);
    tap_equal(nodes_count(nodes, A, N, NODES_RENEWED), 0,
              "no renewal is acknowledged while an expiry is in the log");
    rows_let_disks_go(nodes);
    nodes_let_go_all(nodes);
    struct nodes_file other;
    tap_ok(rows_claim_at_last(nodes, C, "other", 8, 5000, &other) < 5000, "somebody else claims");
    tap_equal(rows_token(nodes, &file), -ESTALE, "a lost claim stays lost");
    nodes_close(nodes);
}

/* The acknowledgement of a renewal says nothing of a later transmission. */
static void row_03_renewal_sent_again(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    uint64_t lease_ms = 0;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 500);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    struct held held = {A, N, NODES_RENEWED, 1};
    tap_ok(nodes_run_until(nodes, are_held, &held, 5000), "a renewal is acknowledged");
    uint64_t sent_ms = nodes_at(nodes, N)->now_ms;
    nodes_run(nodes, 1000);
    nodes_connect(nodes, N, A);
    nodes_settle(nodes);
    held.count = 2;
    tap_ok(nodes_run_until(nodes, are_held, &held, 500), "a reconnect causes a second renewal");
    struct nodes_message *first = nodes_take(nodes, A, N, NODES_RENEWED);
    nodes_give(nodes, first);
    tap_equal(nodes_lease(nodes, &file, &lease_ms), 0,
              "a late acknowledgement leaves the lease valid");
    uint64_t most_ms = NODES_TTL_MS * 1000 / 1050 - (nodes_at(nodes, N)->now_ms - sent_ms);
    tap_ok(lease_ms <= most_ms,
           "the lease counts from the sending of the acknowledged renewal: %llu of %llu",
           (unsigned long long)lease_ms, (unsigned long long)most_ms);
    tap_ok(lease_ms + 50 > most_ms, "the lease is no shorter than the acknowledged renewal allows");
    nodes_free(first);

    /* Once more it arrives, when a later one has been acknowledged long since. */
    struct nodes_message *second = nodes_duplicate(nodes_first(nodes, A, N, NODES_RENEWED));
    nodes_let_go_all(nodes);
    nodes_hold(nodes, N, A, NODES_RENEW);
    nodes_run(nodes, 1000);
    uint64_t before_ms = 0;
    uint64_t after_ms = 0;
    nodes_lease(nodes, &file, &before_ms);
    nodes_give(nodes, second);
    nodes_lease(nodes, &file, &after_ms);
    tap_equal(after_ms, before_ms, "a copy of an acknowledgement prolongs nothing");
    nodes_free(second);
    nodes_close(nodes);
}

/* What the node's count has ended is lost, and given back, whatever is acknowledged later. */
static void row_11_late_acknowledgement(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    nodes_hold(nodes, N, A, NODES_COMMANDS);
    tap_ok(nodes_run_until(nodes, rows_is_lost, &file, NODES_TTL_MS),
           "the lease runs out on the node");
    tap_equal(nodes_at(nodes, N)->lost_handle, file.handle, "pollers of the lost handle are woken");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the table has the claim still");
    nodes_let_go_all(nodes);
    nodes_settle(nodes);
    tap_equal(rows_token(nodes, &file), -ESTALE, "an acknowledgement that comes now is too late");
    tap_ok(rows_claim_at_last(nodes, C, "other", 8, 1000, &other) < 1000,
           "the claim goes at once, and not with a lease that is renewed for ever");
    nodes_run(nodes, 15000);
    tap_equal(rows_token(nodes, &file), -ESTALE, "a lost claim stays lost");
    nodes_release(nodes, &other);
    nodes_release(nodes, &file);
    nodes_run(nodes, 100);
    tap_equal(nodes_claim(nodes, N, "l", "web", 7, &file), 0, "the node can claim anew");
    nodes_close(nodes);
}

/* A renewal is far from due when a claim with a short TTL is granted. */
static void row_19_grant_under_short_ttl(void)
{
    struct nodes *nodes = rows_begin(60000);
    struct nodes_file file;
    uint64_t lease_ms = 0;
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is set to 5 s");
    nodes_hold(nodes, N, A, NODES_RENEW);
    struct held held = {N, A, NODES_RENEW, 1};
    tap_ok(nodes_run_until(nodes, are_held, &held, 15000), "a renewal is sent");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 5000);
    rows_claim(nodes, N, "web", 7, &file);
    tap_equal(nodes_lease(nodes, &file, &lease_ms), 0, "a claim with a short TTL has a lease");
    tap_ok(lease_ms > 4000 && lease_ms <= 4762, "the lease follows the short TTL: %llu ms",
           (unsigned long long)lease_ms);
    bool alive = true;
    for (uint32_t i = 0; i < 150; i++) {
        nodes_run(nodes, 100);
        alive = alive && rows_token(nodes, &file) == 0;
    }
    tap_ok(alive, "a claim with a short TTL stays valid");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the table keeps the claim with the short TTL");
    nodes_close(nodes);
}

/* The renewal that the grant needs is slow: a leader counts from applying the grant. */
static void row_19_renewal_is_slow(void)
{
    struct nodes *nodes = rows_begin(60000);
    struct nodes_file file;
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is set to 5 s");
    uint64_t lock = nodes_lock(nodes, N, "l");
    rows_renew(nodes, N, A);
    nodes_run(nodes, 5000);
    nodes_hold(nodes, N, A, NODES_RENEW);
    uint32_t slot = nodes_ask_create(nodes, N, lock, "web", true, 7);
    nodes_run(nodes, 50);
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the table grants the claim");
    nodes_run(nodes, 4500);
    tap_equal(nodes_answer(nodes, N, slot), -EINPROGRESS, "the create waits for a renewal");
    tap_equal(nodes_claims(nodes, A, "l", N), 1, "the grant has not run out");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, slot, 100), 0, "the create succeeds after the slow renewal");
    nodes_file_of(nodes, N, slot, &file);
    nodes_run(nodes, 10000);
    tap_equal(rows_token(nodes, &file), 0, "the claim stays valid after the slow renewal");
    nodes_close(nodes);
}

/* `.ttl` is lowered while a request waits for the lock. */
static void row_19_ttl_lowered_while_waiting(void)
{
    struct nodes *nodes = rows_begin(60000);
    struct nodes_file holder;
    struct nodes_file waiter;
    nodes_open_file(nodes, C, "l", "f", 8, &holder);
    nodes_open_file(nodes, N, "l", "f", 7, &waiter);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_EXCLUSIVE, true, 8), 0, "C gets the flock");
    uint32_t slot = nodes_ask_flock(nodes, &waiter, NODE_FLOCK_EXCLUSIVE, true, 7);
    nodes_run(nodes, 100);
    nodes_hold(nodes, N, A, NODES_RENEW);
    struct held held = {N, A, NODES_RENEW, 1};
    tap_ok(nodes_run_until(nodes, are_held, &held, 15000), "the waiter's node sends a renewal");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 500);
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is made shorter");
    nodes_run(nodes, 5000);
    nodes_watch(nodes, &holder);
    nodes_watch(nodes, &waiter);
    tap_equal(nodes_flock(nodes, &holder, NODE_FLOCK_UNLOCK, false, 8), 0, "the holder unlocks");
    tap_equal(nodes_wait(nodes, N, slot, 1000), 0, "the waiter is granted under the shorter TTL");
    bool alive = true;
    for (uint32_t i = 0; i < 100; i++) {
        nodes_run(nodes, 100);
        alive = alive && rows_token(nodes, &waiter) == 0;
    }
    tap_ok(alive, "the waiter's claim stays valid under the shorter TTL");
    nodes_close(nodes);
}

/* `.ttl` is lowered before a conversion by fcntl. The node never gets the result, and so keeps
 * counting with the old TTL. */
static void row_19_ttl_lowered_before_conversion(void)
{
    struct nodes *nodes = rows_begin(30000);
    struct nodes_file file;
    struct nodes_file other;
    nodes_open_file(nodes, N, "l", "f", 7, &file);
    uint32_t slot = nodes_ask_fcntl(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, 7, 7);
    tap_equal(nodes_wait(nodes, N, slot, 1000), 0, "N gets an fcntl lock");
    nodes_watch(nodes, &file);
    tap_equal(nodes_set(nodes, A, "l", ".ttl", "5\n"), 0, ".ttl is made shorter");
    nodes_run(nodes, 1000);
    nodes_lose(nodes, A, N, NODES_ALL);
    nodes_ask_fcntl(nodes, &file, NODE_FLOCK_SHARED, false, 7, 7);
    nodes_run(nodes, 100);
    tap_equal(nodes_logged(nodes, A, COMMAND_ACQUIRE, 0), 2,
              "the conversion is logged before N is cut off");
    nodes_cut(nodes, N);
    tap_ok(rows_claim_at_last(nodes, C, "other", 8, 40000, &other) < 40000,
           "another node gets the lock after N has lost it");
    nodes_close(nodes);
}

/* The leader dies just before it acknowledges; renewals that are sent during the election are lost.
 */
static void row_20_election_revokes_nothing(void)
{
    struct nodes *nodes = rows_begin(10 * NODES_ELECTION_MS);
    struct nodes_file file;
    rows_claim(nodes, N, "web", 7, &file);
    for (uint32_t round = 0; round < 6; round++) {
        uint32_t leader = nodes_elect(nodes, 0);
        nodes_run(nodes, 2500 + 270 * round);
        nodes_hold(nodes, leader, N, NODES_RENEWED);
        struct held held = {leader, N, NODES_RENEWED, 1};
        nodes_run_until(nodes, are_held, &held, 2000);
        nodes_drop(nodes, leader, N, NODES_RENEWED);
        nodes_crash(nodes, leader, round % 2);
        nodes_let_go_all(nodes);
        nodes_lose(nodes, N, 0, NODES_RENEW);
        uint32_t next = nodes_elect(nodes, leader);
        nodes_let_go_all(nodes);
        nodes_start(nodes, leader);
        nodes_run(nodes, 300);
        tap_ok(next && rows_token(nodes, &file) == 0, "round %u: %u leads, nothing is lost",
               (unsigned)round, (unsigned)next);
    }
    nodes_run(nodes, 10000);
    tap_equal(rows_token(nodes, &file), 0, "the claim survives the elections");
    tap_equal(nodes_at(nodes, N)->losses, 0, "no loss is reported during the elections");
    tap_equal(nodes_claims(nodes, nodes_leader(nodes), "l", N), 1,
              "the table keeps the claim over the elections");
    nodes_close(nodes);
}

/* There is always an unapplied entry that ends something of this session. */
static void row_33_releases_without_end(void)
{
    enum { FILES = LIMIT_BATCH_COMMANDS - 1 }; /* more would go in batches, with pauses between */
    struct nodes *nodes = rows_begin(10 * NODES_ELECTION_MS);
    struct nodes_file held;
    struct nodes_file files[FILES];
    uint32_t slots[FILES];
    bool locked[FILES] = {false};
    uint32_t releases = 0;
    uint32_t idle_ms = 0;
    rows_claim(nodes, N, "web", 7, &held);
    for (uint32_t i = 0; i < FILES; i++) {
        char name[8];
        snprintf(name, sizeof name, "f%u", (unsigned)i);
        nodes_open_file(nodes, N, "", name, 10 + i, &files[i]);
        slots[i] = nodes_ask_flock(nodes, &files[i], NODE_FLOCK_UNLOCK, true, 10 + i);
    }
    nodes->latency_ms = 3;
    bool alive = true;
    for (uint32_t ms = 0; ms < 12000; ms++) {
        nodes_run(nodes, 1);
        alive = alive && rows_token(nodes, &held) == 0;
        idle_ms += ms > 100 && nodes_applied(nodes, A) == raft_get_last_index(nodes_raft(nodes, A));
        for (uint32_t i = 0; i < FILES; i++) {
            if (nodes_answer(nodes, N, slots[i]) == -EINPROGRESS || ms < 2 * i)
                continue; /* one begins after the other, and each takes as long */
            releases += locked[i];
            slots[i] =
                nodes_ask_flock(nodes, &files[i],
                                locked[i] ? NODE_FLOCK_UNLOCK : NODE_FLOCK_EXCLUSIVE, true, 10 + i);
            locked[i] = !locked[i];
        }
    }
    tap_ok(releases > 3000, "many releases were made: %u", (unsigned)releases);
    tap_equal(idle_ms, 0, "the log always had an unapplied entry");
    tap_ok(alive, "the session is renewed despite unapplied releases");
    nodes_close(nodes);
}

/* A node that holds nothing renews its session, and keeps it. */
static void row_37_idle_node(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    nodes_run(nodes, 6 * NODES_TTL_MS);
    tap_equal(nodes_logged(nodes, A, COMMAND_EXPIRE_SESSION, 0), 0, "no idle session expires");
    tap_equal(nodes_logged(nodes, A, COMMAND_INCARNATION, N), 1, "no idle session begins anew");
    tap_equal(nodes_logged(nodes, A, COMMAND_SUSPECT, 0), 0, "no idle session is suspected");
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 2 * NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), 0, "the first claim of an idle node stays valid");
    nodes_close(nodes);
}

/* The leader stands still between two readings of its clock, and a renewal comes in between: it
 * counts as arrived when it was taken, not when the clock was last read. */
static void row_42_stopped_before_reading(void)
{
    struct nodes *nodes = rows_begin(10 * NODES_ELECTION_MS);
    struct nodes_file file;
    struct nodes_file other;
    /* The drift leaves no margin between the leader's count and the node's. */
    nodes_at(nodes, A)->drift_permille = NODE_MAX_DRIFT_PERMILLE_DEFAULT;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 1000);
    const struct nodes_server *leader = nodes_at(nodes, A);
    while (leader->timer_at_ms < leader->now_ms + NODES_HEARTBEAT_MS - 10)
        nodes_run(nodes, 1);
    nodes_stop(nodes, A);
    nodes_pass(nodes, NODES_HEARTBEAT_MS - 20);
    nodes_connect(nodes, N, A); /* the reconnect makes N renew at once */
    tap_equal(nodes_count(nodes, N, A, NODES_RENEW), 1, "a renewal is on its way");
    nodes_continue(nodes, A);
    tap_ok(leader->timer_at_ms > leader->now_ms, "the leader takes the renewal before its timer");
    nodes_settle(nodes);
    nodes_cut(nodes, N);
    uint64_t begin_ms = nodes->true_ms;
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 10000, &other);
    tap_ok(took_ms < 10000, "somebody else claims after %llu ms", (unsigned long long)took_ms);
    tap_ok((nodes->true_ms - begin_ms + 2) * 1050 / 1000 >= 10 * NODES_ELECTION_MS,
           "the lease counts from the arrival");
    nodes_close(nodes);
}

/* The round that the first heartbeat of A's to another one names, which waits; 0: none does. */
static uint64_t round_of_heartbeat(const struct nodes *nodes, uint32_t to)
{
    static struct codec_peer_message decoded;
    const struct nodes_message *message = nodes_first(nodes, A, to, NODES_HEARTBEAT);
    if (!message || !codec_decode_message((struct span){message->bytes, message->len}, &decoded))
        return 0;
    return decoded.message.append.round;
}

/* Heartbeats of an old term, answered in a new one, say nothing in the new one, whose rounds begin
 * anew. */
static void row_43_answer_to_old_heartbeat(void)
{
    enum { OLD = 30 };
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_message *old[OLD][2] = {{NULL}};
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 5000);
    nodes_hold(nodes, A, 0, NODES_HEARTBEAT);
    uint64_t last_round = 0;
    for (uint32_t i = 0; i < OLD; i++) {
        nodes_run(nodes, NODES_HEARTBEAT_MS);
        last_round = round_of_heartbeat(nodes, B);
        for (uint32_t to = B; to <= C; to++) {
            old[i][to - B] = nodes_duplicate(nodes_first(nodes, A, to, NODES_HEARTBEAT));
            /* It arrives, too. */
            for (struct nodes_message *it; (it = nodes_take(nodes, A, to, NODES_HEARTBEAT));) {
                nodes_give(nodes, it);
                nodes_free(it);
            }
        }
    }
    tap_ok(last_round > OLD, "%u heartbeats are in flight, up to round %llu", (unsigned)OLD,
           (unsigned long long)last_round);
    nodes_let_go_all(nodes);
    nodes_lead(nodes, B);
    nodes_lead(nodes, A);

    /* In the new term, a round that some of them name. */
    uint64_t round = 0;
    while (round + OLD / 2 < last_round && nodes_leader(nodes) == A) {
        nodes_hold(nodes, A, 0, NODES_HEARTBEAT);
        nodes_run(nodes, NODES_HEARTBEAT_MS);
        round = round_of_heartbeat(nodes, B);
        nodes_let_go_all(nodes);
        nodes_settle(nodes);
    }
    tap_ok(round < last_round, "heartbeat rounds restart in a new term: round %llu",
           (unsigned long long)round);
    nodes_hold(nodes, A, 0, NODES_HEARTBEAT | NODES_ENTRIES);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    nodes_connect(nodes, N, A);
    nodes_settle(nodes);
    for (uint32_t i = 0; i < OLD; i++) {
        for (uint32_t to = 0; to < 2; to++) {
            nodes_give(nodes, old[i][to]);
            nodes_free(old[i][to]);
        }
    }
    nodes_settle(nodes);
    tap_equal(nodes_count(nodes, A, N, NODES_RENEWED), 0,
              "answers to old heartbeats confirm no renewal");
    nodes_let_go(nodes, A, 0, NODES_HEARTBEAT | NODES_ENTRIES);
    nodes_run(nodes, 2 * NODES_HEARTBEAT_MS);
    tap_ok(nodes_count(nodes, A, N, NODES_RENEWED) > 0,
           "answers to new heartbeats confirm the renewal");
    nodes_close(nodes);
}

/* A node renews, and cannot apply: it never learns that its claim is revoked. */
static void row_17_renews_but_cannot_apply(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    struct nodes_file control;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 500);
    nodes_hold(nodes, A, N, NODES_ENTRIES);
    nodes_open_file(nodes, B, "l", "web", 9, &control);
    uint32_t force = nodes_ask_force(nodes, &control, 0);
    nodes_run(nodes, 100);
    tap_equal(nodes_logged(nodes, A, COMMAND_FORCE, B), 1, "the claim is revoked");
    tap_equal(nodes_claim(nodes, C, "l", "other", 8, &other), -EEXIST,
              "a revoked claim stays until its node confirms");
    tap_equal(rows_token(nodes, &file), 0, "the node that cannot apply still holds the claim");
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 30000, &other);
    tap_ok(took_ms < 30000, "the revoked claim ends by its lease after %llu ms",
           (unsigned long long)took_ms);
    tap_equal(rows_token(nodes, &file), -ESTALE,
              "the holder's node reports the loss before the next grant");
    tap_equal(nodes_answer(nodes, B, force), -EINPROGRESS,
              "the force request reports EINPROGRESS at its timeout");
    nodes_close(nodes);
}

/* The node learns of the revocation by a snapshot, and says what it was. */
static void row_17_revoked_in_snapshot(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file control;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 500);
    nodes_lose(nodes, A, N, NODES_ENTRIES);
    nodes_open_file(nodes, B, "l", "web", 9, &control);
    uint32_t force = nodes_ask_force(nodes, &control, 0);
    nodes_run(nodes, 100);
    nodes_make_snapshot(nodes, A);
    nodes_let_go_all(nodes);
    nodes_run(nodes, 500);
    tap_equal(rows_token(nodes, &file), -ESTALE, "a claim revoked in a snapshot is lost");
    tap_ok(nodes_noticed(nodes, N, NODE_NOTICE_FORCED), "the notice names the revocation");
    tap_ok(!nodes_noticed(nodes, N, NODE_NOTICE_LEASE_RAN_OUT), "no notice blames the lease");
    tap_equal(nodes_answer(nodes, B, force), 0, "the force request succeeds");
    nodes_close(nodes);
}

/* An acknowledgement comes so late that the node has sent many renewals since, all of them lost. It
 * remembers when it sent the last 64, and must not take the time of another one for that of a
 * renewal that it has forgotten. */
static void acknowledged_many_renewals_later(int renewals)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 100);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    rows_renew(nodes, N, A); /* the one that is acknowledged */
    nodes_lose(nodes, N, A, NODES_ALL);
    for (int i = 0; i < renewals; i++) { /* and some by itself */
        nodes_connect(nodes, N, A);
        nodes_run(nodes, 109);
    }
    nodes_let_go(nodes, A, N, NODES_RENEWED);
    nodes_run(nodes, 5);
    uint64_t took_ms = rows_claim_at_last(nodes, C, "other", 8, 30000, &other);
    tap_ok(took_ms != UINT64_MAX, "acknowledged %d renewals later: another node gets the lock",
           renewals);
    tap_equal(rows_token(nodes, &file), -ESTALE,
              "the holder's node reports the loss before the next grant");
    nodes_close(nodes);
}

/* The session's TTL has passed without a confirmation, but a claim with a longer TTL keeps the
 * session alive. A timer in the past would make the daemon spin. */
static void sleeps_under_longer_ttl(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    nodes_set(nodes, A, "l", ".ttl", "60\n");
    rows_hold(nodes, N, "web", CLAIM_CREATE, 7, &file);
    nodes_cut(nodes, N);
    nodes_run(nodes, 2 * (uint64_t)NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), 0, "a claim with a longer TTL outlasts the session's TTL");
    tap_ok(nodes_at(nodes, N)->timer_at_ms > nodes_at(nodes, N)->now_ms,
           "a node that is past its session's TTL sets its timer to the future");
    nodes_close(nodes);
}

int main(void)
{
    row_01_woken_leader_logs_expiry();
    row_01_leads_again();
    row_01_expiry_in_flight();
    row_03_renewal_sent_again();
    row_11_late_acknowledgement();
    row_17_renews_but_cannot_apply();
    row_17_revoked_in_snapshot();
    row_19_grant_under_short_ttl();
    row_19_renewal_is_slow();
    row_19_ttl_lowered_while_waiting();
    row_19_ttl_lowered_before_conversion();
    row_20_election_revokes_nothing();
    row_33_releases_without_end();
    row_37_idle_node();
    row_42_stopped_before_reading();
    row_43_answer_to_old_heartbeat();
    sleeps_under_longer_ttl();
    for (int renewals = 60; renewals <= 68; renewals++)
        acknowledged_many_renewals_later(renewals);
    return tap_done();
}
