/*
 * Tests that a peer with no key, a wrong key or a replayed handshake is refused at little cost, and
 * the reason is logged. Node 1 is the node under test; node 2 is a plain socket or a second node.
 */
#include <fcntl.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#include <openssl/ssl.h>
#include <openssl/x509.h>

#include "fs/base/own_join_token.h"
#include "fs/io/net/peer_internal.h"
#include "fs/io/net/peer_key.h"
#include "tests/lib/peer_rig.h"
#include "tests/lib/tap.h"

static const struct peer_keys other_key = {{{"the key of some other cluster ..", 1}}, 1, 0};

static struct rig_node node;
static struct rig_node other; /* node 2, where it is one */
static uint16_t ports[2];
static int listener; /* of node 2, where it is a socket */
static char frame[RIG_FRAME_BYTES];
static FILE *reports;
static int terminal;

static void begin(void)
{
    memset(&node, 0, sizeof node);
    memset(&other, 0, sizeof other);
    other.closed = true;
    reports = tmpfile();
    terminal = dup(STDERR_FILENO);
    dup2(fileno(reports), STDERR_FILENO);
    rig_ports(ports, 2);
    listener = rig_listen(ports[1]);
    if (peer_rig_open(&node, 1, ports, 2))
        abort();
}

static void open_other(const struct peer_keys *key)
{
    rig_key = key;
    if (peer_rig_open(&other, 2, ports, 2))
        abort();
    rig_key = &rig_common_key;
}

static void end(const char *what)
{
    peer_rig_close(&node);
    peer_rig_close(&other);
    close(listener);
    tap_ok(rig_end(), "%s: nothing is left on the loop", what);
    tap_ok(!node.messages && !node.wrong && !node.calls_after_close, "%s: nothing was taken", what);
    dup2(terminal, STDERR_FILENO);
    close(terminal);
    fclose(reports);
}

static void expect_report(const char *words)
{
    char line[1024];
    bool found = false;
    rewind(reports);
    while (!found && fgets(line, sizeof line, reports))
        found = strstr(line, words) != NULL;
    tap_ok(found, "reported: \"%s\"", words);
}

/* The bytes received on a connection. */
static char heard[4096];
static size_t heard_len;

static bool is_closed(int file)
{
    return rig_read(file, heard, sizeof heard, &heard_len);
}

/* Each from an address of its own, so that it is reported. */
static int connect_anew(void)
{
    static uint32_t host = 0x7f0a0000;
    heard_len = 0;
    return rig_connect_from(++host, ports[0]);
}

static void expect_refusal(const void *bytes, size_t len, const char *what)
{
    const uint64_t refusals = rig_counts(&node).refusals;
    const int file = connect_anew();
    rig_write(file, bytes, len);
    tap_ok(rig_until(is_closed(file)) && rig_counts(&node).refusals == refusals + 1,
           "%s: refused, and closed", what);
    close(file);
}

static void test_no_tls(void)
{
    static const char http[] = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    static const char zeros[64];
    static const char alert[] = "\x15\x03\x03\x00\x02\x02\x28";
    static const char oversized[] = "\x16\x03\x01\xff\xff\x01\x00\xff\xfb";
    /* A ClientHello of 60,000 bytes, in records of 4,000. */
    static const unsigned char record[] = {0x16, 3, 1, 4000 >> 8, 4000 & 0xff};
    static const unsigned char client_hello[] = {1, 0, 60000 >> 8, 60000 & 0xff, 3, 3};
    begin();
    expect_refusal(frame, rig_frame_hello(frame, 2, 1), "a hello in plaintext");
    expect_report("refused: it does not speak TLS");
    expect_refusal(http, sizeof http - 1, "another protocol");
    expect_refusal(zeros, sizeof zeros, "zeros");
    expect_refusal(alert, sizeof alert - 1, "an alert");
    expect_refusal(oversized, sizeof oversized - 1, "an oversized record");
    memset(frame, 0, sizeof frame);
    for (size_t at = 0; at < 3 * 4005; at += 4005)
        memcpy(frame + at, record, sizeof record);
    memcpy(frame + sizeof record, client_hello, sizeof client_hello);
    expect_refusal(frame, 3 * 4005, "a handshake that does not end");
    expect_report("refused: it sends a handshake that is too long");
    tap_ok(!node.hellos && !rig_counts(&node).faults,
           "no connection without TLS reaches the callback or counts as a fault");
    end("no TLS");
}

/* Somebody else's handshakes */

/* What node `from` sends first to node `to`. */
static struct peer__buffer make_client_hello(uint64_t from, uint64_t to)
{
    struct peer__tls_context *context = peer__tls_context_new(from, &rig_common_key, NULL);
    struct peer__buffer hello = {.data = NULL};
    struct peer__tls *tls = peer__tls_new(context, to, &hello);
    size_t taken;
    if (!peer__tls_put(tls, (struct span){NULL, 0}, &taken) || !hello.len)
        abort();
    peer__tls_free(tls);
    peer__tls_context_free(context);
    return hello;
}

static void test_recorded(void)
{
    begin();
    struct peer__buffer hello = make_client_hello(1, 2);
    tap_ok(hello.len < LIMIT_PEER_HANDSHAKE_BYTES / 4, "a node's ClientHello is small: %zu bytes",
           hello.len);
    expect_refusal(hello.data, hello.len, "the node's own ClientHello");
    expect_report("refused: it looks for node 2 here, and this is node 1");
    free(hello.data);

    hello = make_client_hello(2, 1);
    for (int turn = 0; turn < 2; turn++) {
        const uint64_t silent = rig_counts(&node).silent;
        const int file = connect_anew();
        rig_write(file, hello.data, hello.len);
        rig_until(is_closed(file));
        tap_ok(heard_len > 0 && rig_counts(&node).silent == silent + 1,
               "a replayed ClientHello is answered, and gets no further");
        close(file);
    }
    hello.data[hello.len - 1] ^= 1;
    expect_refusal(hello.data, hello.len, "a changed ClientHello");
    free(hello.data);
    tap_ok(!node.hellos && !rig_status(&node, 0).receives,
           "no replayed handshake makes a connection");
    end("recorded");
}

/* Other users of TLS */

static SSL *foreign_tls(SSL_CTX *context, int file)
{
    SSL *tls = SSL_new(context);
    fcntl(file, F_SETFL, O_NONBLOCK);
    if (!tls || !SSL_set_fd(tls, file))
        abort();
    return tls;
}

/* Whether the handshake has come to an end, and how. */
static bool is_over(SSL *tls, int *ret_result)
{
    *ret_result = SSL_do_handshake(tls);
    return *ret_result > 0 || SSL_get_error(tls, *ret_result) != SSL_ERROR_WANT_READ;
}

static void test_foreign_clients(void)
{
    static const int versions[] = {TLS1_2_VERSION, TLS1_3_VERSION};
    begin();
    for (size_t i = 0; i < sizeof versions / sizeof *versions; i++) {
        SSL_CTX *context = SSL_CTX_new(TLS_client_method());
        SSL_CTX_set_max_proto_version(context, versions[i]);
        const int file = connect_anew();
        SSL *tls = foreign_tls(context, file);
        int result = 1;
        SSL_set_connect_state(tls);
        tap_ok(rig_until(is_over(tls, &result)) && result <= 0, "TLS 1.%zu without a key: refused",
               i + 2);
        SSL_free(tls);
        SSL_CTX_free(context);
        close(file);
    }
    tap_equal(rig_counts(&node).refusals, 2, "both foreign clients are counted as refusals");
    end("foreign clients");
}

static SSL_CTX *make_server(void)
{
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *certificate = X509_new();
    X509_gmtime_adj(X509_getm_notBefore(certificate), 0);
    X509_gmtime_adj(X509_getm_notAfter(certificate), 3600);
    X509_set_pubkey(certificate, key);
    X509_sign(certificate, key, EVP_sha256());
    if (!SSL_CTX_use_certificate(context, certificate) || !SSL_CTX_use_PrivateKey(context, key))
        abort();
    X509_free(certificate);
    EVP_PKEY_free(key);
    return context;
}

/* Where node 2 should be. */
static void test_foreign_server(void)
{
    SSL_CTX *context = make_server();
    int file = -1;
    int result = 1;
    begin();
    rig_until((file = rig_accept(listener)) >= 0);
    SSL *tls = foreign_tls(context, file);
    SSL_set_accept_state(tls);
    rig_until(is_over(tls, &result) && (result <= 0 || node.refusals));
    tap_ok(rig_until(node.refusals == 1) && node.refusal == PEER_REFUSED_HANDSHAKE &&
               !node.connects,
           "a server with a certificate is no node: it %s", node.reason);
    SSL_free(tls);
    SSL_CTX_free(context);
    close(file);
    end("foreign server");
}

/* Nodes that do not fit each other */

static void test_keys(void)
{
    begin();
    close(listener);
    listener = -1;
    open_other(&other_key);
    tap_ok(rig_until(node.refusals && other.refusals),
           "two nodes with different keys refuse each other");
    tap_ok(node.refusal == PEER_REFUSED_KEY && strcmp(node.reason, "has another key") == 0,
           "each node reports that the other %s", node.reason);
    expect_report("refused: it has another key, and says that it is node 2");
    peer_rig_close(&other);

    memset(&other, 0, sizeof other);
    open_other(&rig_common_key);
    tap_ok(rig_until(node.connects == 1 && other.connects == 1),
           "two nodes with the same key connect");
    end("keys");
}

/* Says hello as the node `from`, with a join token, or if that is NULL, with the key. */
static void greet(const struct join_token *join_token, uint64_t from)
{
    const int file = connect_anew();
    if (join_token)
        rig_encrypt_invited(file, join_token);
    else
        rig_encrypt(file, 2, 1);
    rig_write(file, frame, rig_frame_hello(frame, from, 1));
    rig_until(is_closed(file) || node.hellos);
    close(file);
}

static void test_join_tokens(void)
{
    struct join_token join_token = {.number = 7};
    begin();
    join_token_sign(&join_token, &rig_common_key.items[0]);
    greet(&join_token, PEER_JOINING);
    tap_ok(node.unknown_hellos == 1 && node.hello.credential == 7,
           "the handshake proves a join token");
    tap_ok(node.hello.identity == join_token_identity(node.hello.secret),
           "a joining node's identity follows from its secret, whichever it names");
    greet(&join_token, 2);
    greet(&join_token, 9);
    tap_ok(!node.hellos && node.unknown_hellos == 1,
           "a join token does not let a node speak as a member");
    greet(NULL, PEER_JOINING);
    tap_equal(node.unknown_hellos, 1, "the key is no join token");
    join_token.number = 9;
    greet(&join_token, PEER_JOINING);
    tap_equal(node.unknown_hellos, 1, "the secret of one join token does not prove another one");
    end("join tokens");
}

static void test_next_key(void)
{
    static struct peer_keys keys[2];
    struct peer_key next;
    keys[0] = rig_common_key;
    next = peer_key_after(1, (struct peer_key){"next", 7});
    tap_ok(peer_keys_offer(&keys[0], &next), "a key is offered");
    keys[1] = keys[0];
    rig_key = &keys[0];
    begin();
    close(listener);
    listener = -1;
    open_other(&keys[1]);
    rig_until(other.connects == 1);
    peer_keys_adopt(&keys[0], next.number);
    peers_key_changed(node.peers);
    tap_ok(!rig_status(&node, 0).receives, "adopting a key closes connections with the old key");
    tap_ok(rig_until(other.refusals) && other.refusal == PEER_REFUSED_KEY,
           "a node with the new key refuses the old key");
    tap_ok(rig_until(other.hellos && other.hello.credential == next.number),
           "the new key is accepted by a node that only has the offer");
    end("next key");
}

/* Learners */

/* Returns whether node 1 considers a hello of the node `from`, after a handshake as the node `as`.
 */
static bool is_heard_with(const struct peer_keys *keys, uint64_t as, uint64_t from)
{
    const uint32_t before = node.hellos + node.unknown_hellos;
    const int file = connect_anew();
    rig_key = keys;
    rig_encrypt(file, as, 1);
    rig_key = &rig_common_key;
    rig_write(file, frame, rig_frame_hello(frame, from, 1));
    rig_until(is_closed(file) || node.hellos + node.unknown_hellos > before);
    close(file);
    return node.hellos + node.unknown_hellos > before;
}

static void test_learner_poses(void)
{
    enum { VOTER = 2, LEARNER = 3, OTHER_LEARNER = 4 };
    static struct peer_keys own, as_cluster, as_other, of_voter;
    peer_keys_of_learner(&rig_common_key, LEARNER, peer_key_of_learner, &own);
    peer_keys_of_learner(&rig_common_key, VOTER, peer_key_of_learner, &of_voter);
    as_cluster = as_other = own;
    as_cluster.learner = 0;
    as_other.learner = OTHER_LEARNER;
    begin();
    tap_ok(is_heard_with(&own, LEARNER, LEARNER) && node.hello.learner,
           "the handshake proves the role of a learner");
    tap_ok(is_heard_with(&rig_common_key, VOTER, VOTER) && !node.hello.learner,
           "the handshake proves the role of a voter");
    tap_ok(!is_heard_with(&own, LEARNER, VOTER), "a learner cannot send a voter's hello");
    tap_ok(!is_heard_with(&own, LEARNER, OTHER_LEARNER),
           "a learner cannot send another learner's hello");
    tap_ok(!is_heard_with(&own, LEARNER, PEER_JOINING),
           "a learner cannot send the hello of a joining node");
    tap_ok(!is_heard_with(&own, VOTER, VOTER), "a learner's key fails in a voter's handshake");
    tap_ok(!is_heard_with(&as_other, OTHER_LEARNER, OTHER_LEARNER),
           "a learner's key fails in another learner's handshake");
    tap_ok(!is_heard_with(&as_cluster, LEARNER, LEARNER) &&
               !is_heard_with(&as_cluster, VOTER, VOTER),
           "a learner's key fails in place of the cluster's key");
    tap_ok(!is_heard_with(&of_voter, VOTER, VOTER), "a known voter is never taken for a learner");
    end("a learner poses");
}

/* Node 2 is a learner. */
static void begin_with_learner(const struct peer_keys *of_cluster, const struct peer_keys *own)
{
    rig_key = of_cluster;
    rig_learner = 2;
    begin();
    close(listener);
    listener = -1;
    open_other(own);
    rig_learner = 0;
}

static void test_learner_connects(void)
{
    static struct peer_keys cluster, own;
    struct peer_key next;
    struct peer_keys offered = rig_common_key;
    next = peer_key_after(1, (struct peer_key){"next", 7});
    peer_keys_offer(&offered, &next);
    peer_keys_of_learner(&offered, 2, peer_key_of_learner, &own);

    begin_with_learner(&rig_common_key, &own);
    tap_ok(rig_until(other.connects) && !other.refusals,
           "a learner connects at once though it has an offer that the voter lacks");
    end("a learner with an offer");

    cluster = offered;
    peer_keys_adopt(&cluster, next.number);
    begin_with_learner(&cluster, &own);
    tap_ok(rig_until(other.connects) && !other.refusals,
           "a learner connects at once though the cluster has gone over to the offered key");
    end("a learner that is behind");

    peer_keys_of_learner(&rig_common_key, 2, peer_key_of_learner, &own);
    own.learner = 0;
    begin_with_learner(&own, &own);
    tap_ok(rig_until(other.refusals + rig_counts(&node).faults) && !node.hellos,
           "a known learner is never taken for a voter");
    end("a learner without its role");
}

static void test_both_directions(void)
{
    static struct peer_keys own;
    peer_keys_of_learner(&rig_common_key, 2, peer_key_of_learner, &own);
    begin_with_learner(&rig_common_key, &own);
    tap_ok(rig_until(other.connects && node.connects),
           "a learner's connection is reported at both ends");
    tap_equal(peers_listener(other.peers), -1, "the learner has no port");
    rig_send(&node, 2, 200000);
    rig_send(&other, 1, LIMIT_LEARNER_FRAME_BYTES - CODEC_PEER_HEADER_BYTES);
    peers_flush(node.peers);
    peers_flush(other.peers);
    tap_ok(rig_until(node.messages && other.messages) && !other.wrong,
           "large messages pass in both directions");
    node.messages = 0;

    const uint32_t connects = node.connects;
    peers_reconnect(node.peers);
    tap_ok(rig_until(node.connects > connects && peers_is_connected(other.peers, 1)),
           "the learner comes back when the voter has a new hello");
    peers_set_wanted(other.peers, 1, false);
    tap_ok(rig_until(!peers_is_connected(node.peers, 2)),
           "a learner disconnects from a member that it does not want");
    peers_set_wanted(other.peers, 1, true);
    tap_ok(rig_until(peers_is_connected(node.peers, 2)),
           "a learner dials a member that it wants again");
    end("both directions");
}

static void test_learners_of_one_address(void)
{
    enum { LEARNERS = 120, FIRST = 10, NAT = 0x7f0d0001 };
    static struct peer_keys own;
    begin();
    for (uint64_t id = FIRST; id < FIRST + LEARNERS; id++) {
        const uint64_t accepted = rig_counts(&node).accepted;
        peers_connect(node.peers, &(struct peer_endpoint){.id = id, .learner = true});
        peer_keys_of_learner(&rig_common_key, id, peer_key_of_learner, &own);
        const int file = rig_connect_from(NAT, ports[0]);
        rig_until(rig_counts(&node).accepted > accepted);
        if (rig_counts(&node).crowded) {
            close(file);
            break;
        }
        rig_key = &own;
        rig_encrypt(file, id, 1);
        rig_key = &rig_common_key;
        rig_write(file, frame, rig_frame_hello(frame, id, 1));
        heard_len = 0;
        rig_until(peers_is_connected(node.peers, id) || is_closed(file));
        close(file);
    }
    tap_equal(rig_counts(&node).crowded, 0, "learners behind one NAT do not connect too often");
    end("learners of one address");
}

/* Learner 3 listens where learner 2 expects a voter. */
static void test_learner_as_voter(void)
{
    static struct peer_keys own, of_impostor;
    peer_keys_of_learner(&rig_common_key, 2, peer_key_of_learner, &own);
    peer_keys_of_learner(&rig_common_key, 3, peer_key_of_learner, &of_impostor);
    of_impostor.learner = 0;
    begin_with_learner(&of_impostor, &own);
    tap_ok(rig_until(other.refusals) && other.refusal == PEER_REFUSED_KEY && !other.hellos,
           "a learner cannot pose as a voter towards another learner");
    end("a learner as a voter");
}

static void check_turns(int file)
{
    enum { MESSAGES = 32, BYTES = 1000 };
    size_t len = 0;
    uint64_t most = 0;
    for (uint64_t number = 0; number < MESSAGES; number++)
        len += rig_frame_message(frame + len, 2, 1, number, BYTES);
    rig_write(file, frame, len);
    for (uint64_t end_ms = rig_now_ms() + RIG_WAIT_MS;
         node.messages < MESSAGES && rig_now_ms() < end_ms;) {
        const uint64_t before = node.message_bytes;
        rig_turn();
        most = MAX(most, node.message_bytes - before);
    }
    tap_ok(node.messages == MESSAGES && !node.wrong && !node.gaps,
           "all that a learner sends arrives");
    /* TLS gives out whole records. */
    tap_ok(most <= SSL3_RT_MAX_PLAIN_LENGTH + 2 * BYTES,
           "one turn of the loop reads little from a learner: %u bytes", (unsigned)most);
}

/* Neither learner reads. */
static void check_backlog(void)
{
    enum { ROOM = 8 << 20, BYTES = 100 << 10 };
    tap_equal(node.peers->learners_room, LIMIT_LEARNERS_QUEUE_BYTES,
              "learners share one limit for their queues");
    node.peers->learners_room = ROOM;
    while (rig_status(&node, 0).sends && rig_status(&node, 0).queued_bytes < ROOM * 3 / 4) {
        rig_send(&node, 2, BYTES);
        peers_flush(node.peers);
    }
    while (rig_status(&node, 1).sends && rig_status(&node, 1).queued_bytes < ROOM / 2) {
        rig_send(&node, 3, BYTES);
        peers_flush(node.peers);
    }
    tap_ok(rig_status(&node, 0).counts.overflows == 1 && rig_status(&node, 1).sends,
           "only the learner with the longest queue is cut off at the shared limit");
    peers_disconnect(node.peers, 3);
    tap_equal(node.peers->learners_room, ROOM, "closed connections give their room back");
}

static void test_learners_quota(void)
{
    static struct peer_keys keys[4];
    uint16_t three[3];
    int files[4];
    memset(&node, 0, sizeof node);
    rig_ports(three, 3);
    rig_learner = 2;
    peer_rig_open(&node, 1, three, 3);
    node.peers->election_ms = RIG_WAIT_MS; /* or the kernel gives up on those who do not read */
    rig_learner = 0;
    for (uint64_t id = 2; id <= 3; id++) {
        peer_keys_of_learner(&rig_common_key, id, peer_key_of_learner, &keys[id]);
        rig_key = &keys[id];
        files[id] = rig_connect(three[0]);
        rig_encrypt(files[id], id, 1);
        rig_write(files[id], frame, rig_frame_hello(frame, id, 1));
    }
    rig_key = &rig_common_key;
    rig_until(node.connects == 2);
    check_turns(files[2]);
    check_backlog();
    close(files[2]);
    close(files[3]);
    peer_rig_close(&node);
    tap_ok(rig_end(), "learners that do not read: nothing is left on the loop");
}

/* Changed on the way, after all that was right. */
static void test_damaged_record(void)
{
    begin();
    for (int turn = 0; turn < 3; turn++) {
        const int file = connect_anew();
        rig_encrypt(file, 2, 1);
        rig_write(file, frame, rig_frame_hello(frame, 2, 1));
        rig_until(rig_status(&node, 0).receives);
        const struct span sealed = rig_seal(file, frame, rig_frame_message(frame, 2, 1, 0, 20000));
        memcpy(frame, sealed.data, sealed.len);
        frame[turn * (sealed.len - 1) / 2] ^= 4;
        rig_write_raw(file, frame, sealed.len);
        tap_ok(rig_until(is_closed(file) && !rig_status(&node, 0).receives),
               "a changed record ends the connection");
        tap_equal(rig_status(&node, 0).counts.faults, turn + 1,
                  "a changed record is counted as a fault");
        close(file);
    }
    end("damaged record");
}

/* Many, and slow ones */

static void test_dribble(void)
{
    begin();
    const struct peer__buffer hello = make_client_hello(2, 1);
    const int file = connect_anew();
    const uint64_t start_ms = rig_now_ms();
    for (size_t at = 0; at < hello.len && !is_closed(file); at++) {
        rig_write(file, hello.data + at, 1);
        for (const uint64_t next_ms = rig_now_ms() + 100; rig_now_ms() < next_ms;)
            rig_turn();
    }
    tap_ok(rig_now_ms() - start_ms < 2 * LIMIT_PEER_GREETING_MS && rig_counts(&node).silent == 1,
           "a connection that sends single bytes is closed after %u ms",
           (unsigned)(rig_now_ms() - start_ms));
    free(hello.data);
    close(file);
    end("dribble");
}

static void test_flood(void)
{
    enum { CALLERS = 4 * LIMIT_PEER_UNIDENTIFIED, ATTACKERS = 32, ATTACKER = 0x7f0b0001 };
    static int files[CALLERS];
    begin();
    close(listener);
    listener = -1;
    const struct peer__buffer hello = make_client_hello(2, 1);
    const size_t before = mallinfo2().uordblks;
    size_t most = 0;
    for (size_t i = 0; i < CALLERS; i++) {
        files[i] = rig_connect_from(ATTACKER + i % ATTACKERS, ports[0]);
        rig_write(files[i], hello.data, hello.len);
        if (i == CALLERS / 2)
            open_other(&rig_common_key);
        uv_run(rig_loop(), UV_RUN_NOWAIT);
        const size_t memory = mallinfo2().uordblks - before;
        most = memory > most ? memory : most;
    }
    tap_ok(rig_until(node.connects == 1 && other.connects == 1),
           "a node connects while %d handshakes are begun elsewhere", CALLERS);
    tap_ok(rig_counts(&node).crowded + rig_counts(&node).silent >=
               CALLERS - LIMIT_PEER_UNIDENTIFIED,
           "most handshakes of the flood were closed");
    tap_ok(most < LIMIT_PEER_UNIDENTIFIED * 64 * 1024,
           "the flood of handshakes takes bounded memory: %zu KiB", most >> 10);
    for (size_t i = 0; i < CALLERS; i++)
        close(files[i]);
    free(hello.data);
    end("flood");
}

/* The time of a node is for its locks. */
static void test_frequent(void)
{
    enum { CALLS = 300, ATTACKER = 0x7f0c0001 };
    begin();
    const struct peer__buffer hello = make_client_hello(2, 1);
    const uint64_t start_ms = rig_now_ms();
    for (size_t i = 0; i < CALLS; i++) {
        const int file = rig_connect_from(ATTACKER, ports[0]);
        rig_write(file, hello.data, hello.len);
        rig_until(rig_counts(&node).accepted == i + 1);
        close(file);
    }
    const uint64_t seconds = (rig_now_ms() - start_ms) / 1000 + 1;
    tap_ok(rig_counts(&node).crowded >= CALLS - 50 * seconds,
           "of %d connections from one address in %u s, %u are closed unread", CALLS,
           (unsigned)seconds, (unsigned)rig_counts(&node).crowded);
    close(listener);
    listener = -1;
    open_other(&rig_common_key);
    tap_ok(rig_until(other.connects == 1), "a node from another address connects during the flood");
    free(hello.data);
    end("frequent");
}

/* What an administrator has set for other programs must not weaken this one, nor end it. */
static void set_openssl_conf(void)
{
    char path[] = "/tmp/lockfs-openssl-XXXXXX";
    const int file = mkstemp(path);
    dprintf(file, "openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\n"
                  "MaxProtocol = TLSv1.2\nOptions = AllowNoDHEKEX\n");
    close(file);
    setenv("OPENSSL_CONF", path, 1);
    peer_key_ignore_openssl_conf();
    peer__tls_context_free(peer__tls_context_new(1, &rig_common_key, NULL));
    unlink(path);
}

static bool can_sign(const struct peer_key *key, uint64_t number)
{
    struct join_token join_token = {.number = number};
    const uint32_t before = node.unknown_hellos;
    join_token_sign(&join_token, key);
    greet(&join_token, PEER_JOINING);
    return node.unknown_hellos > before;
}

static void test_own_join_tokens(void)
{
    enum { VOTER = 2, LEARNER = 3 };
    const uint64_t number = own_join_token_number(LEARNER);
    struct peer_key own;
    struct peer_key foreign;
    peer_key_of_learner(&rig_common_key.items[0], LEARNER, &own);
    peer_key_of_learner(&(struct peer_key){"another cluster", own.number}, LEARNER, &foreign);
    begin();
    tap_ok(can_sign(&own, number) && node.hello.credential == number,
           "a learner's key signs its own join token");
    tap_ok(!can_sign(&own, own_join_token_number(VOTER)) &&
               !can_sign(&own, own_join_token_number(LEARNER + 1)),
           "a learner's key signs no other member's join token");
    tap_ok(!can_sign(&own, number + 1) && !can_sign(&own, LEARNER),
           "a learner's key signs no operator's join token");
    tap_ok(!can_sign(&foreign, number), "an outsider's key signs no member's join token");
    end("own join tokens");
}

int main(void)
{
    signal(SIGPIPE, SIG_IGN);
    set_openssl_conf();
    test_no_tls();
    test_recorded();
    test_foreign_clients();
    test_foreign_server();
    test_keys();
    test_join_tokens();
    test_next_key();
    test_learner_poses();
    test_learner_connects();
    test_both_directions();
    test_learners_of_one_address();
    test_learner_as_voter();
    test_learners_quota();
    test_damaged_record();
    test_dribble();
    test_flood();
    test_frequent();
    test_own_join_tokens();
    return tap_done();
}
