/*
 * Tests races that could make a read stale: which node may answer a linearizable read, and from
 * what moment. The functions are named after the rows of the table in README.md.
 */
#include "interleavings.h"

#include "fs/wire/peer_codec.h"

/* A is deposed without knowing it, and must not answer from its old state. Reads on A continue
 * until the other leader has granted a claim to B, and for a while longer. Returns whether that
 * grant happened, and no later read on A found the name free. */
static bool reads_are_fresh(struct nodes *nodes, const uint64_t *locks, uint64_t max_ms)
{
    uint32_t claim = UINT32_MAX;
    uint64_t granted_ms = 0;
    uint64_t end_ms = nodes->true_ms + max_ms;
    while (nodes->true_ms < end_ms && !(granted_ms && nodes->true_ms > granted_ms + 1500)) {
        uint32_t lookup = nodes_ask_lookup(nodes, A, locks[A], "web");
        if (nodes_answer(nodes, A, lookup) == -ENOENT && granted_ms)
            return false;
        if (nodes_answer(nodes, A, lookup) == -EINPROGRESS)
            nodes_interrupt(nodes, A, lookup);
        if (claim == UINT32_MAX && nodes_leader(nodes) != A)
            claim = nodes_ask_create(nodes, B, locks[B], "web", true, 8);
        nodes_settle(nodes);
        if (claim != UINT32_MAX && !granted_ms && nodes_answer(nodes, B, claim) == 0)
            granted_ms = nodes->true_ms;
        else
            nodes_run(nodes, 1);
    }
    return granted_ms != 0;
}

/* The go-ahead of a transfer arrives when the transfer was given up. */
static void row_08_late_go_ahead(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t locks[] = {[A] = nodes_lock(nodes, A, "l"), [B] = nodes_lock(nodes, B, "l")};
    nodes_run(nodes, 500);
    nodes_hold(nodes, A, B, NODES_GO_AHEAD);
    nodes_transfer(nodes, B);
    nodes_run(nodes, 2 * NODES_ELECTION_MS);
    tap_equal(nodes_leader(nodes), A, "the transfer was given up");
    struct nodes_message *go_ahead = nodes_take(nodes, A, B, NODES_GO_AHEAD);
    tap_ok(go_ahead != NULL, "the go-ahead of the transfer is in progress");
    /* Until now B and C receive the messages of A, and A receives none from them. */
    nodes_lose(nodes, B, A, NODES_ALL);
    nodes_lose(nodes, C, A, NODES_ALL);
    nodes_lose(nodes, A, B, NODES_ALL);
    nodes_lose(nodes, A, C, NODES_ALL);
    nodes_give(nodes, go_ahead);
    nodes_free(go_ahead);
    tap_ok(reads_are_fresh(nodes, locks, 5000), "no read at A misses the other leader's grant");
    nodes_close(nodes);
}

/* A voter restarts, and forgets that it has just had a message from the leader. */
static void row_08_restarted_voter(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t locks[] = {[A] = nodes_lock(nodes, A, "l"), [B] = nodes_lock(nodes, B, "l")};
    nodes_run(nodes, 500);
    /* B receives nothing, and wants to lead. A relies on C until C restarts. */
    nodes_lose(nodes, A, B, NODES_ALL);
    nodes_lose(nodes, B, A, NODES_ALL);
    nodes_hold(nodes, B, C, NODES_ALL);
    nodes_run(nodes, 2 * NODES_ELECTION_MS + 100);
    tap_equal(nodes_leader(nodes), A, "A leads with C");
    nodes_lose(nodes, A, C, NODES_ALL);
    nodes_lose(nodes, C, A, NODES_ALL);
    nodes_crash(nodes, C, false);
    nodes_start(nodes, C);
    nodes_let_go(nodes, B, C, NODES_ALL);
    tap_ok(reads_are_fresh(nodes, locks, 8000), "no read at A misses the other leader's grant");
    nodes_close(nodes);
}

/* A read must not join a round trip that was sent before it began. */
static void row_09_read_joins_sent_round(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 300);
    nodes_hold(nodes, A, N, NODES_ENTRIES); /* N's own state is an old one */
    nodes_hold(nodes, A, N, NODES_READ_INDEX);
    uint32_t first = nodes_ask_lookup(nodes, N, lock, "web");
    nodes_run(nodes, 200);
    tap_ok(nodes_count(nodes, A, N, NODES_READ_INDEX) > 0,
           "the leader's answer to a read is held back");
    tap_equal(nodes_answer(nodes, N, first), -EINPROGRESS,
              "the lookup waits for the leader's answer");
    rows_claim(nodes, C, "web", 8, &file);
    uint32_t second = nodes_ask_lookup(nodes, N, lock, "web");
    struct nodes_message *answer = nodes_take(nodes, A, N, NODES_READ_INDEX);
    nodes_give(nodes, answer);
    nodes_free(answer);
    tap_equal(nodes_answer(nodes, N, first), -ENOENT,
              "a lookup from before the grant may find the name free");
    tap_equal(nodes_answer(nodes, N, second), -EINPROGRESS,
              "a lookup from after the grant does not use the earlier answer");
    nodes_run(nodes, 300);
    tap_equal(nodes_answer(nodes, N, second), -EINPROGRESS,
              "the second lookup waits until the grant is applied");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, second, 1000), 0, "the second lookup finds the claim");
    nodes_close(nodes);
}

/* A claim is closed, and the next read on the same node does not see it. */
static void row_22_close_then_read(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    char text[256];
    rows_claim(nodes, N, "web", 7, &file);
    tap_equal(nodes_read(nodes, N, "l", "holders", 7, 0, text, sizeof text), 0,
              "`holders` is readable");
    tap_ok(strstr(text, " web ") != NULL, "`holders` lists the claim: %s", text);
    nodes_hold(nodes, N, A, NODES_COMMANDS); /* the release is on its way */
    nodes_release(nodes, &file);
    tap_equal(nodes_read(nodes, N, "l", "holders", 7, 0, text, sizeof text), 0,
              "`holders` is readable right after the close");
    tap_ok(!text[0], "`holders` is empty right after the close: %s", text);
    tap_equal(nodes_lookup(nodes, N, nodes_lock(nodes, N, "l"), "web"), -ENOENT,
              "the name is gone right after the close");
    tap_equal(nodes_read(nodes, N, "l", "token", 7, 0, text, sizeof text), -ENOENT,
              "`token` has no number right after the close");
    tap_equal(nodes_lookup(nodes, C, nodes_lock(nodes, C, "l"), "web"), 0,
              "other nodes see the claim until the release commits");

    /* What is asked for behind the release comes behind it. */
    uint32_t slot = nodes_ask_create(nodes, N, nodes_lock(nodes, N, "l"), "again", true, 7);
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, slot, 2000), 0, "an acquire right behind the release succeeds");
    nodes_close(nodes);
}

/* The last message of this type that waits; all others of its kind are lost. */
static struct nodes_message *take_vote(struct nodes *nodes, uint32_t from, uint32_t to,
                                       enum raft_message_type type, bool *ret_granted)
{
    static struct codec_peer_message decoded;
    struct nodes_message *last = NULL;
    struct nodes_message *message;
    while ((message = nodes_take(nodes, from, to, NODES_VOTE))) {
        bool is_one = codec_decode_message((struct span){message->bytes, message->len}, &decoded) &&
                      decoded.message.type == type;
        struct nodes_message *other = is_one ? last : message;
        if (is_one) {
            last = message;
            *ret_granted =
                (type == RAFT_MESSAGE_PRE_VOTE_REPLY || type == RAFT_MESSAGE_VOTE_REPLY) &&
                decoded.message.vote_reply.granted;
        }
        if (other)
            nodes_free(other);
    }
    return last;
}

/* One step of an election that a test makes itself. False: there is no such message. */
static bool give_vote(struct nodes *nodes, uint32_t from, uint32_t to, enum raft_message_type type,
                      bool *ret_granted)
{
    struct nodes_message *message = take_vote(nodes, from, to, type, ret_granted);
    if (!message)
        return false;
    nodes_give(nodes, message);
    nodes_free(message);
    return true;
}

/* A voter receives a heartbeat between its pre-vote and its vote. */
static void row_32_heard_between_votes(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t locks[] = {[A] = nodes_lock(nodes, A, "l"), [B] = nodes_lock(nodes, B, "l")};
    bool granted = false;
    nodes_run(nodes, 500);
    nodes_hold(nodes, B, C, NODES_VOTE);
    nodes_hold(nodes, C, B, NODES_VOTE);
    nodes_lose(nodes, A, B, NODES_ALL);
    nodes_lose(nodes, B, A, NODES_ALL);
    nodes_run(nodes, 2 * NODES_ELECTION_MS + 100);
    tap_equal(nodes_leader(nodes), A, "A leads with C while B is cut off from A");

    /* C has the faster clock, and has had no message from A for so long that it grants a
     * pre-vote. */
    nodes_hold(nodes, A, C, NODES_ALL);
    nodes_pass(nodes, NODES_ELECTION_MS * 1000 / 1050 - 1);
    nodes_pass_at(nodes, C, NODES_ELECTION_MS * 50 / 1050 + 10);
    nodes_timer(nodes, A);
    tap_ok(give_vote(nodes, B, C, RAFT_MESSAGE_PRE_VOTE, &granted), "B asks for a pre-vote");
    tap_ok(give_vote(nodes, C, B, RAFT_MESSAGE_PRE_VOTE_REPLY, &granted) && granted,
           "C grants the pre-vote");
    struct nodes_message *ask = take_vote(nodes, B, C, RAFT_MESSAGE_VOTE, &granted);
    tap_ok(ask != NULL, "B asks for the vote");
    struct nodes_message *heartbeat = nodes_take(nodes, A, C, NODES_HEARTBEAT | NODES_APPEND);
    tap_ok(heartbeat != NULL, "a heartbeat from A is in flight to C");
    if (heartbeat && ask) {
        nodes_give(nodes, heartbeat);
        nodes_settle(nodes);
        nodes_give(nodes, ask);
    }
    tap_equal(nodes_leader(nodes), A, "A still leads after the vote request");
    granted = false;
    struct nodes_message *reply = take_vote(nodes, C, B, RAFT_MESSAGE_VOTE_REPLY, &granted);
    tap_ok(!granted, "C refuses its vote after a heartbeat from A");

    /* Whatever comes of it, reads on A are not stale. */
    nodes_give(nodes, reply);
    nodes_free(reply);
    nodes_let_go_all(nodes);
    nodes_lose(nodes, A, 0, NODES_ALL);
    nodes_lose(nodes, 0, A, NODES_ALL);
    tap_ok(reads_are_fresh(nodes, locks, 5000), "no read at A misses the other leader's grant");
    nodes_free(heartbeat);
    nodes_free(ask);
    nodes_close(nodes);
}

/* A caller of N removes its claim; before N has applied that, another node has claimed the name.
 * N's own claim proves nothing about the name any more. */
static void read_past_own_unlink(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    struct nodes_file other;
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 300);
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 1000);
    nodes_hold(nodes, A, N, NODES_ENTRIES | NODES_HEARTBEAT);
    struct node_request request = {.op = NODE_OP_UNLINK, .inode = lock, .name = {"web", 3}};
    uint32_t unlink = nodes_ask(nodes, N, request, 7);
    nodes_run(nodes, 100);
    nodes->watched_count = 0;
    tap_equal(nodes_answer(nodes, N, unlink), -EINPROGRESS,
              "the unlink on N is not applied there yet");
    tap_equal(nodes_claim(nodes, C, "l", "web", 8, &other), 0, "C has the name already");
    uint32_t lookup = nodes_ask_lookup(nodes, N, lock, "web");
    tap_equal(nodes_answer(nodes, N, lookup), -EINPROGRESS,
              "a lookup on N does not show the old claim");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, lookup, 2000), 0, "a lookup on N finds the new claim");
    nodes_close(nodes);
}

/* The answer to a read names what must be applied first, and only a part of that is. */
static void read_waits_for_its_index(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file files[2];
    nodes_set(nodes, N, "l", ".limit", "unlimited\n");
    uint64_t lock = nodes_lock(nodes, N, "l");
    nodes_run(nodes, 300);
    nodes_hold(nodes, A, N, NODES_ENTRIES | NODES_HEARTBEAT);
    tap_equal(nodes_claim(nodes, C, "l", "one", 8, &files[0]), 0, "C claims the first name");
    const uint64_t before = nodes_applied(nodes, N);
    nodes_run(nodes, NODES_HEARTBEAT_MS); /* so that the two go to N in different messages */
    tap_equal(nodes_claim(nodes, C, "l", "two", 8, &files[1]), 0, "C claims the second name");
    uint32_t lookup = nodes_ask_lookup(nodes, N, lock, "two");
    nodes_run(nodes, 10);
    while (nodes_applied(nodes, N) == before) {
        struct nodes_message *message = nodes_take(nodes, A, N, NODES_APPEND);
        if (!message)
            break;
        nodes_give(nodes, message);
        nodes_free(message);
        nodes_persist(nodes, N);
    }
    tap_ok(nodes_applied(nodes, N) > before && nodes_applied(nodes, N) < nodes_applied(nodes, A),
           "N has applied only some of the entries");
    tap_equal(nodes_answer(nodes, N, lookup), -EINPROGRESS,
              "a lookup of the second name waits for the other entries");
    nodes_let_go_all(nodes);
    tap_equal(nodes_wait(nodes, N, lookup, 2000), 0, "the lookup finds the second claim");
    nodes_close(nodes);
}

/* A follower saves what is written to `token` until the leader has answered. */
static void long_write_to_token(void)
{
    static char text[128 << 10];
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    nodes_claim(nodes, A, "l", "x", 7, &file);
    memset(text, '0', sizeof text - 1);
    tap_equal(nodes_set(nodes, N, "l", "token", text), -EINVAL,
              "an oversized write to `token` fails with EINVAL");
    text[LIMIT_CONTENT_BYTES] = 0;
    tap_equal(nodes_set(nodes, N, "l", "token", text), -ESTALE,
              "the longest write to `token` is checked by the leader");
    nodes_close(nodes);
}

int main(void)
{
    row_08_late_go_ahead();
    row_08_restarted_voter();
    row_09_read_joins_sent_round();
    row_22_close_then_read();
    row_32_heard_between_votes();
    read_past_own_unlink();
    read_waits_for_its_index();
    long_write_to_token();
    return tap_done();
}
