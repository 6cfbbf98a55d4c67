/*
 * Tests accepted and dialled connections to a peer that has the key but breaks the protocol or
 * stays silent. Node 1 is the node under test, and node 2 is a plain socket. All tests run a second
 * time in plaintext. test_peer_tls.c tests peers without the key.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fs/base/memory.h"
#include "fs/io/net/peer_frame.h"
#include "fs/io/store/disk_format.h"
#include "fs/wire/format.h"
#include "lockfs.pb.h"
#include "tests/lib/peer_rig.h"
#include "tests/lib/tap.h"

static struct rig_node node;
static uint16_t ports[2];
static int listener; /* of node 2 */
static char frame[RIG_FRAME_BYTES];

static void begin(void)
{
    memset(&node, 0, sizeof node);
    rig_ports(ports, 2);
    listener = rig_listen(ports[1]);
    if (peer_rig_open(&node, 1, ports, 2))
        abort();
}

static void end(const char *what)
{
    peer_rig_close(&node);
    close(listener);
    tap_ok(rig_end(), "%s: nothing is left on the loop", what);
    tap_ok(!node.wrong && !node.gaps && !node.calls_after_close, "%s: nothing wrong was taken",
           what);
}

/* The bytes received on a connection until it ended. */
struct heard {
    char bytes[LIMIT_PEER_HELLO_BYTES + PEER_FRAME_HEADER_BYTES];
    size_t len;
    bool ended;
};

static struct heard heard;

static bool listen_to(int file)
{
    heard.ended = rig_read(file, heard.bytes, sizeof heard.bytes, &heard.len);
    return heard.ended;
}

static bool is_answered(int file, struct peer_answer *ret_answer)
{
    static struct peer_carried carried;
    struct peer_frame read;
    listen_to(file);
    return peer_frame_read(heard.bytes, heard.len, LIMIT_PEER_HELLO_BYTES, &read) ==
               PEER_FRAME_WHOLE &&
           peer_decode_answer(read.payload, &carried, ret_answer);
}

static int connect_from(uint32_t host)
{
    const int file = rig_connect_from(host, ports[0]);
    heard = (struct heard){.len = 0};
    rig_encrypt(file, 2, 1);
    return file;
}

static int connect_anew(void)
{
    return connect_from(rig_other_host());
}

/* A connection of node 2, welcomed. */
static int connect_welcome(void)
{
    struct peer_answer answer = {.refusal = PEER_REFUSED_CLUSTER};
    int file = connect_anew();
    rig_write(file, frame, rig_frame_hello(frame, 2, 1));
    if (!rig_until(is_answered(file, &answer)) || answer.refusal != PEER_WELCOME ||
        answer.welcome.from != 1)
        tap_ok(false, "node 2 is welcome");
    return file;
}

static void expect_end(int file, const char *what)
{
    tap_ok(rig_until(listen_to(file)), "%s: the connection is closed", what);
    close(file);
}

/* From unidentified connections */

static void test_no_hello(void)
{
    static char zeros[64];
    size_t len;
    begin();
    int file = connect_anew();
    rig_write(file, "GET / HTTP/1.1\r\nHost: a\r\n\r\n", 28);
    expect_end(file, "another protocol");
    file = connect_anew();
    rig_write(file, zeros, sizeof zeros);
    expect_end(file, "zeros");
    file = connect_anew();
    memset(frame, 0, sizeof frame);
    peer_frame_seal(frame, 100);
    rig_write(file, frame, 108);
    expect_end(file, "a frame without a hello");
    file = connect_anew();
    rig_write(file, frame, rig_frame_message(frame, 2, 1, 0, 10));
    expect_end(file, "a message before the hello");
    file = connect_anew();
    len = rig_frame_hello(frame, 2, 1);
    frame[len - 1]++;
    rig_write(file, frame, len);
    expect_end(file, "a damaged hello");
    file = connect_anew();
    put32(frame, LIMIT_PEER_HELLO_BYTES + 1);
    rig_write(file, frame, PEER_FRAME_HEADER_BYTES);
    expect_end(file, "a hello that will be too long");
    file = connect_anew();
    put32(frame, UINT32_MAX);
    rig_write(file, frame, PEER_FRAME_HEADER_BYTES);
    expect_end(file, "a hello of a huge length");
    tap_equal(rig_counts(&node).faults, 7, "each bad opening is counted as a fault");
    tap_ok(heard.len == 0 && node.hellos == 0 && node.messages == 0,
           "no bad opening reaches the callbacks or gets an answer");

    rig_frame_hello(frame, 2, 1);
    for (size_t cut = 0; cut < len; cut += 3) {
        file = connect_anew();
        rig_write(file, frame, cut);
        close(file);
    }
    rig_until(rig_counts(&node).accepted == 7 + (len + 2) / 3);
    tap_ok(node.hellos == 0, "nothing comes of hellos that break off");
    end("no hello");
}

static void expect_refusal(size_t len, enum peer_refusal refusal, const char *what)
{
    struct peer_answer answer = {.refusal = PEER_WELCOME};
    int file = connect_anew();
    rig_write(file, frame, len);
    tap_ok(rig_until(is_answered(file, &answer)) && answer.refusal == refusal, "%s: \"%s\"", what,
           answer.reason);
    expect_end(file, what);
}

static size_t frame_other_version(void)
{
    /* Field 1: the magic number, field 2: the version, and what ours does not know. */
    static const char hello[] = "\x0dlckP\x10\x7f\xfa\x01\x02hi";
    memcpy(frame + PEER_FRAME_HEADER_BYTES, hello, sizeof hello - 1);
    peer_frame_seal(frame, sizeof hello - 1);
    return PEER_FRAME_HEADER_BYTES + sizeof hello - 1;
}

static void test_refused(void)
{
    begin();
    expect_refusal(frame_other_version(), PEER_REFUSED_VERSION, "another version");
    expect_refusal(rig_frame_hello(frame, 2, 3), PEER_REFUSED_NOT_ME, "another node is meant");
    expect_refusal(rig_frame_hello(frame, 7, 1), PEER_REFUSED_UNKNOWN, "an unknown node");
    expect_refusal(rig_frame_hello(frame, 1, 1), PEER_REFUSED_UNKNOWN,
                   "a hello with the node's own id");
    tap_equal(node.unknown_hellos, 1,
              "a hello with the node's own id is reported as an unknown peer's");
    tap_ok(node.hellos == 0 && rig_counts(&node).refusals == 4,
           "no refused hello reaches the hello callback");
    node.refuses = PEER_REFUSED_CLUSTER;
    expect_refusal(rig_frame_hello(frame, 2, 1), PEER_REFUSED_CLUSTER, "the owner refuses");
    tap_ok(node.hellos == 1 && !rig_status(&node, 0).receives,
           "a hello that the owner refuses leaves no connection");
    /* What comes behind a refused hello. */
    int file = connect_anew();
    size_t len = rig_frame_hello(frame, 2, 1);
    len += rig_frame_message(frame + len, 2, 1, 0, 10);
    rig_write(file, frame, len);
    expect_end(file, "a message behind a refused hello");
    tap_equal(node.messages, 0, "a message behind a refused hello is not taken");
    end("refused");
}

/* How many lines of the file have these words, and in `ret_all` how many there are. */
static int lines_with(FILE *file, const char *words, int *ret_all)
{
    char line[1024];
    int count = 0;
    *ret_all = 0;
    rewind(file);
    while (fgets(line, sizeof line, file)) {
        count += strstr(line, words) != NULL;
        ++*ret_all;
    }
    return count;
}

/* An operator is to find who it is, and nobody is to fill the log. */
static void test_told(void)
{
    FILE *log = tmpfile();
    int before = dup(STDERR_FILENO);
    int all;
    int all_after;
    begin();
    dup2(fileno(log), STDERR_FILENO);
    for (uint32_t turn = 0; turn < 4; turn++) {
        int file = connect_from(0x7f090000);
        rig_write(file, "GET / HTTP/1.1\r\nHost: a\r\n\r\n", 28);
        rig_until(rig_counts(&node).faults == turn + 1);
        close(file);
    }
    int file = connect_from(0x7f090001);
    rig_write(file, frame, rig_frame_hello(frame, 7, 1));
    rig_until(rig_counts(&node).refusals == 1);
    close(file);
    int garbled = lines_with(log, "from 127.9.0.0 ", &all);
    int refused = lines_with(log, "from 127.9.0.1 is refused", &all);
    for (uint32_t i = 0; i < 2 * LIMIT_PEER_LOGGED; i++) {
        file = connect_from(0x7f090100 + i);
        rig_write(file, "GET / HTTP/1.1\r\nHost: a\r\n\r\n", 28);
        rig_until(rig_counts(&node).faults == 5 + i);
        close(file);
    }
    const int after = lines_with(log, "a connection from", &all_after);
    dup2(before, STDERR_FILENO);
    close(before);
    fclose(log);
    tap_equal(garbled, 1, "a sender of garbage is logged once, with its address");
    tap_equal(refused, 1, "a refused caller is logged once");
    tap_equal(all, 2, "no other connection is logged");
    tap_equal(after, LIMIT_PEER_LOGGED, "however many addresses there are, the log is not filled");
    end("logging");
}

static void test_silent(void)
{
    begin();
    const uint64_t start_ms = rig_now_ms();
    int silent = rig_connect(ports[0]);
    int half = connect_anew();
    rig_write(half, frame, rig_frame_hello(frame, 2, 1) - 1);
    tap_ok(rig_until(rig_counts(&node).silent == 2), "a connection without a hello is closed");
    tap_ok(rig_now_ms() - start_ms >= LIMIT_PEER_GREETING_MS - 50 &&
               rig_now_ms() - start_ms < 2 * LIMIT_PEER_GREETING_MS,
           "a silent connection is closed after its timeout: %u ms",
           (unsigned)(rig_now_ms() - start_ms));
    close(half);
    expect_end(silent, "silent");

    static int files[LIMIT_PEER_UNIDENTIFIED + 20];
    for (size_t i = 0; i < LIMIT_PEER_UNIDENTIFIED + 20; i++) {
        files[i] = rig_connect(ports[0]);
        rig_turn();
    }
    tap_ok(rig_until(rig_counts(&node).accepted == 2 + LIMIT_PEER_UNIDENTIFIED + 20),
           "many silent connections are accepted");
    int welcome = connect_welcome();
    tap_ok(rig_counts(&node).crowded > 0 && rig_status(&node, 0).receives,
           "silent connections keep no node out: %u of the oldest were closed",
           (unsigned)rig_counts(&node).crowded);
    size_t len = 0;
    tap_ok(rig_read(files[0], heard.bytes, 1, &len), "the oldest silent connection is closed");
    for (size_t i = 0; i < LIMIT_PEER_UNIDENTIFIED + 20; i++)
        close(files[i]);
    close(welcome);
    end("silent");
}

/* Learners behind one NAT begin their handshakes while another address has filled the table. */
static void test_full_of_old_connections(void)
{
    static int files[LIMIT_PEER_UNIDENTIFIED];
    begin();
    for (size_t i = 0; i < LIMIT_PEER_UNIDENTIFIED; i++) {
        files[i] = rig_connect(ports[0]);
        rig_turn();
    }
    const uint64_t old_ms = rig_now_ms() + LIMIT_PEER_TIMEOUT_MS;
    rig_until(rig_now_ms() > old_ms);
    const uint32_t nat = rig_other_host();
    const int first = rig_connect_from(nat, ports[0]);
    const int second = rig_connect_from(nat, ports[0]);
    size_t len = 0;
    tap_ok(rig_until(rig_counts(&node).accepted == LIMIT_PEER_UNIDENTIFIED + 2) &&
               !rig_read(first, heard.bytes, 1, &len),
           "old unidentified connections are displaced before a new one of the same address");
    for (size_t i = 0; i < LIMIT_PEER_UNIDENTIFIED; i++)
        close(files[i]);
    close(first);
    close(second);
    end("old unidentified connections");
}

/* While libuv accepted one connection after another, the node would do nothing else. */
static void test_many_at_once(void)
{
    enum { CALLERS = 100, ACCEPTED_MAX = 10 };
    int files[CALLERS];
    begin();
    for (size_t i = 0; i < CALLERS; i++)
        files[i] = rig_connect(ports[0]);
    uv_run(rig_loop(), UV_RUN_NOWAIT);
    const uint64_t accepted = rig_counts(&node).accepted;
    tap_ok(accepted > 0 && accepted <= ACCEPTED_MAX, "of %d connections, %u are accepted at once",
           CALLERS, (unsigned)accepted);
    tap_ok(rig_until(rig_counts(&node).accepted == CALLERS),
           "the other connections are accepted soon");
    for (size_t i = 0; i < CALLERS; i++)
        close(files[i]);
    end("many at once");
}

/* From a node that was welcome */

static void test_bad_frames(void)
{
    static const struct {
        const char *what;
        size_t from;
        int damage; /* of the byte at this place; -1: none */
    } cases[] = {
        {"a message of another node", 3, -1},
        {"a damaged payload", 2, 50},
        {"a wrong checksum", 2, 4},
        {"a length that is too large", 2, 3},
    };
    begin();
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        int file = connect_welcome();
        size_t len = rig_frame_message(frame, 2, 1, node.next[2], 100);
        rig_write(file, frame, len);
        rig_frame_message(frame, cases[i].from, 1, node.next[2] + 1, 100);
        if (cases[i].damage >= 0)
            frame[cases[i].damage] ^= 0x40;
        rig_write(file, frame, len);
        rig_write(file, frame, rig_frame_message(frame, 2, 1, 99, 100));
        expect_end(file, cases[i].what);
        tap_equal(node.messages, i + 1, "only messages before the bad frame are taken");
        tap_equal(rig_status(&node, 0).counts.faults, i + 1, "the bad frame is counted as a fault");
    }
    int file = connect_welcome();
    rig_write(file, frame, rig_frame_hello(frame, 2, 1));
    expect_end(file, "a second hello");
    tap_equal(node.hellos, 5, "a second hello does not reach the callback");
    end("bad frames");
}

static void test_pieces(void)
{
    begin();
    int file = connect_anew();
    size_t len = rig_frame_hello(frame, 2, 1);
    for (uint64_t number = 0; number < 3; number++)
        len += rig_frame_message(frame + len, 2, 1, number, 10);
    len += rig_frame_message(frame + len, 2, 1, 3, 1000);
    for (size_t i = 0; i < len; i++) {
        rig_write(file, frame + i, 1);
        if (i % 3 == 0)
            uv_run(rig_loop(), UV_RUN_NOWAIT);
    }
    tap_ok(rig_until(node.messages == 4), "frames that come in pieces are whole");
    /* Send the bytes slowly, split at random positions. */
    uint64_t random = 5;
    uint32_t messages = 4;
    for (int round = 0; round < 30; round++) {
        len = rig_frame_message(frame, 2, 1, messages, hash_number(++random) % 100000);
        for (int more = 0; more < 3; more++) {
            messages++;
            len += rig_frame_message(frame + len, 2, 1, messages, hash_number(++random) % 10000);
        }
        messages++;
        for (size_t at = 0; at < len;) {
            size_t piece = hash_number(++random) % 30000;
            piece = piece < len - at ? piece : len - at;
            rig_write(file, frame + at, piece);
            at += piece;
            uv_run(rig_loop(), UV_RUN_NOWAIT);
        }
    }
    tap_ok(rig_until(node.messages == messages) && !node.gaps,
           "%u messages arrive in random pieces", messages);
    rig_write(file, frame, rig_frame_message(frame, 2, 1, messages, 5000) - 1);
    close(file);
    tap_ok(rig_until(!rig_status(&node, 0).receives),
           "the connection ends in the middle of a frame");
    tap_equal(node.messages, messages, "a frame that breaks off gives no message");
    end("pieces");
}

static void test_replaced(void)
{
    begin();
    int older = connect_welcome();
    rig_write(older, frame, rig_frame_message(frame, 2, 1, 0, 100));
    tap_ok(rig_until(node.messages == 1), "a message arrives on the older connection");
    const size_t len = rig_frame_message(frame, 2, 1, 77, 1000);
    rig_write(older, frame, len - 10);
    int newer = connect_welcome();
    rig_write(older, frame + len - 10, 10);
    heard.len = 0;
    expect_end(older, "a replaced connection");
    rig_write(newer, frame, rig_frame_message(frame, 2, 1, 1, 100));
    tap_ok(rig_until(node.messages == 2) && !node.gaps,
           "only the newer connection delivers messages");
    tap_ok(rig_status(&node, 0).receives && rig_status(&node, 0).counts.accepts == 2,
           "both connections were accepted");

    node.refuses = PEER_REFUSED_CLUSTER;
    expect_refusal(rig_frame_hello(frame, 2, 1), PEER_REFUSED_CLUSTER,
                   "a refused second connection");
    rig_write(newer, frame, rig_frame_message(frame, 2, 1, 2, 100));
    tap_ok(rig_until(node.messages == 3), "a refused connection does not replace the current one");
    close(newer);
    end("replaced");
}

/* Random damage of a stream: whatever comes of it, no message that was not sent. */
static void test_noise(void)
{
    uint64_t random = 11;
    begin();
    for (int round = 0; round < 300; round++) {
        int file = connect_anew();
        size_t len = rig_frame_hello(frame, 2, 1);
        for (uint64_t n = 0; n < 5; n++)
            len += rig_frame_message(frame + len, 2, 1, n, hash_number(++random) % 500);
        for (uint64_t flips = hash_number(++random) % 3; flips; flips--) {
            const uint64_t bit = hash_number(++random) % (8 * len);
            frame[bit / 8] = (char)(frame[bit / 8] ^ 1 << bit % 8);
        }
        node.next[2] = 0;
        rig_write(file, frame, hash_number(++random) % 4 ? len : random % len);
        shutdown(file, SHUT_WR);
        if (!rig_until(listen_to(file)))
            tap_ok(false, "the connection of round %d ends", round);
        close(file);
    }
    tap_ok(node.messages > 300 && node.hellos > 100, "noise: %u messages of 1500 were taken",
           node.messages);
    end("noise");
}

/* What is dialled */

static int accept_hello(struct peer_hello *ret_hello)
{
    static struct peer_carried carried;
    struct peer_frame read = {.bytes = 0};
    uint32_t version;
    int file = -1;
    heard = (struct heard){.len = 0};
    if (!rig_until((file = rig_accept(listener)) >= 0))
        abort();
    rig_encrypt(file, 2, 0);
    if (!rig_until(listen_to(file) ||
                   peer_frame_read(heard.bytes, heard.len, LIMIT_PEER_HELLO_BYTES, &read) ==
                       PEER_FRAME_WHOLE) ||
        peer_decode_hello(read.payload, FORMAT, &carried, ret_hello, &version) != PEER_DECODED)
        tap_ok(false, "a hello comes");
    heard.len = 0;
    return file;
}

static size_t frame_welcome(uint64_t from)
{
    struct peer_answer answer = {.welcome = {.from = from}};
    answer.welcome.identity = 2;
    return rig_frame_answer(frame, &answer);
}

static void expect_given_up(uint32_t timeout_ms, const char *what)
{
    struct peer_hello hello;
    const int file = accept_hello(&hello);
    const uint64_t start_ms = rig_now_ms();
    expect_end(file, "no answer");
    const uint64_t took_ms = rig_now_ms() - start_ms;
    tap_ok(took_ms > timeout_ms * 3 / 4 && took_ms < timeout_ms * 7 / 2,
           "%s is given up after %u ms", what, (unsigned)took_ms);
}

static void test_bad_answers(void)
{
    struct peer_hello hello;
    begin();
    int file = accept_hello(&hello);
    tap_ok(hello.from == 1 && hello.to == 2, "node 1 sends its hello");
    rig_write(file, "SSH-2.0-OpenSSH_9.2p1\r\n", 23);
    expect_end(file, "another protocol");
    file = accept_hello(&hello);
    rig_write(file, frame, rig_frame_message(frame, 2, 1, 0, 10));
    expect_end(file, "a message instead of an answer");
    file = accept_hello(&hello);
    rig_write(file, frame, frame_welcome(3));
    expect_end(file, "the welcome of another node");
    file = accept_hello(&hello);
    size_t len = frame_welcome(2);
    frame[len - 1]++;
    rig_write(file, frame, len);
    expect_end(file, "a damaged welcome");
    tap_equal(rig_status(&node, 0).counts.faults, 4, "each bad answer is counted as a fault");
    file = accept_hello(&hello);
    close(file);
    tap_ok(node.connects == 0 && node.messages == 0, "no bad answer makes a connection");

    expect_given_up(LIMIT_PEER_TIMEOUT_MS, "a hello without an answer");
    expect_given_up(2 * LIMIT_PEER_TIMEOUT_MS, "a second hello without an answer");

    struct peer_answer refusal = {.refusal = PEER_REFUSED_VERSION, .reason = "too \033[1mold"};
    file = accept_hello(&hello);
    rig_write(file, frame, rig_frame_answer(frame, &refusal));
    tap_ok(rig_until(node.refusals == 1) && node.refusal == PEER_REFUSED_VERSION &&
               strcmp(node.reason, refusal.reason) == 0,
           "a refusal by a node of another version is understood");
    close(file);
    expect_given_up(LIMIT_PEER_TIMEOUT_MS, "the first hello after an answer");

    file = accept_hello(&hello);
    rig_write(file, frame, frame_welcome(2));
    tap_ok(rig_until(node.connects == 1), "a welcome after the bad answers makes a connection");
    rig_write(file, frame, rig_frame_message(frame, 2, 1, 0, 10));
    expect_end(file, "a message on the connection that it dialled");
    tap_equal(node.messages, 0, "a message on a dialled connection is not taken");
    file = accept_hello(&hello);
    len = frame_welcome(2);
    memcpy(frame + len, frame, len);
    rig_write(file, frame, 2 * len);
    tap_ok(rig_until(node.connects == 2), "the first of two welcomes makes a connection");
    expect_end(file, "two welcomes");
    end("bad answers");
}

/* A peer that does not read fills a bounded queue and then loses its connection. No message is
 * skipped on a connection. */
static void test_slow_reader(void)
{
    struct peer_hello hello;
    const size_t bytes = LIMIT_PEER_FRAME_BYTES / 2;
    begin();
    int file = accept_hello(&hello);
    rig_write(file, frame, frame_welcome(2));
    tap_ok(rig_until(node.connects == 1), "a peer that does not read is connected");
    uint64_t queued_max = 0;
    uint32_t sent = 0;
    while (rig_status(&node, 0).counts.overflows == 0 && sent < 1000) {
        rig_send(&node, 2, bytes);
        peers_flush(node.peers);
        sent++;
        const uint64_t queued = rig_status(&node, 0).queued_bytes;
        queued_max = queued > queued_max ? queued : queued_max;
    }
    tap_ok(queued_max > LIMIT_PEER_QUEUE_BYTES - 2 * bytes && queued_max <= LIMIT_PEER_QUEUE_BYTES,
           "the queue for a slow reader is bounded: %u bytes", (unsigned)queued_max);
    tap_ok(!rig_status(&node, 0).sends && rig_status(&node, 0).queued_bytes == 0,
           "a full queue ends the connection and is freed");
    rig_send(&node, 2, bytes);
    tap_equal(rig_status(&node, 0).counts.messages_dropped, 2,
              "messages after the overflow are dropped");
    heard.len = 0;
    expect_end(file, "slow reader");
    file = accept_hello(&hello);
    rig_write(file, frame, frame_welcome(2));
    tap_ok(rig_until(node.connects == 2), "the slow reader is dialled anew");

    node.numbers[2] = 0;
    for (int i = 0; i < 20; i++)
        rig_send(&node, 2, bytes);
    peers_flush(node.peers);
    static char all[21 * (LIMIT_PEER_FRAME_BYTES / 2 + 300)];
    size_t len = 0;
    size_t used = 0;
    uint32_t whole = 0;
    struct peer_frame read;
    rig_until((rig_read(file, all, sizeof all, &len), len >= 20 * bytes + 20));
    for (int i = 0; i < 3; i++) {
        rig_turn();
        rig_read(file, all, sizeof all, &len);
    }
    while (peer_frame_read(all + used, len - used, LIMIT_PEER_FRAME_BYTES, &read) ==
           PEER_FRAME_WHOLE) {
        used += read.bytes;
        whole++;
    }
    tap_ok(whole == 20 && used == len, "a late reader gets all messages: %u frames", whole);
    close(file);
    end("slow reader");
}

/* No file can be opened: connections end, and later ones are taken again. */
static void test_no_descriptors(void)
{
    struct rlimit before;
    struct peer_answer answer = {.refusal = PEER_REFUSED_VERSION};
    begin();
    const int known = connect_anew();
    rig_until(rig_counts(&node).accepted == 1);
    const int late = rig_connect(ports[0]); /* the kernel has taken it, nobody else */
    const int next = dup(late);
    close(next);
    getrlimit(RLIMIT_NOFILE, &before);
    const struct rlimit none = {.rlim_cur = (rlim_t)next, .rlim_max = before.rlim_max};
    tap_equal(setrlimit(RLIMIT_NOFILE, &none), 0, "no file can be opened");
    expect_end(late, "without a descriptor");
    tap_equal(setrlimit(RLIMIT_NOFILE, &before), 0, "files can be opened again");
    const size_t len = rig_frame_hello(frame, 2, 1);
    heard = (struct heard){.len = 0};
    rig_write(known, frame, len);
    tap_ok(rig_until(is_answered(known, &answer)) && answer.refusal == PEER_WELCOME,
           "a connection from before the shortage of descriptors is welcome");
    const int file = connect_anew();
    rig_write(file, frame, len);
    tap_ok(rig_until(is_answered(file, &answer)) && answer.refusal == PEER_WELCOME,
           "a connection after the shortage of descriptors is welcome");
    close(known);
    close(file);
    end("no descriptors");
}

/* A user on the machine of a member connects from the same address as its daemon. */
static void test_user_of_member(void)
{
    struct sockaddr_in from = {.sin_port = UINT16_MAX};
    struct peer_answer answer;
    begin();
    for (int i = 0; i < 10 && ntohs(from.sin_port) >= IPPORT_RESERVED; i++) {
        int file = -1;
        rig_until((file = rig_accept(listener)) >= 0);
        getpeername(file, (struct sockaddr *)&from, &(socklen_t){sizeof from});
        close(file);
    }
    tap_ok(ntohs(from.sin_port) < IPPORT_RESERVED,
           "a node that was hung up on dials from a port that users cannot have");

    const uint32_t host = ntohl(inet_addr(rig_host()));
    while (!rig_counts(&node).crowded) {
        close(rig_connect_from(host, ports[0]));
        rig_turn();
    }
    const int file = rig_connect_from_port(host, IPPORT_RESERVED - 1, ports[0]);
    heard = (struct heard){.len = 0};
    rig_encrypt(file, 2, 1);
    rig_write(file, frame, rig_frame_hello(frame, 2, 1));
    tap_ok(rig_until(is_answered(file, &answer)) && answer.refusal == PEER_WELCOME,
           "a privileged port is welcome although its address has connected too often");
    close(file);
    end("a user of a member");
}

static enum peer_refusal answer_to_other_version(uint64_t from)
{
    struct peer_answer answer = {.refusal = PEER_WELCOME};
    const int file = rig_connect_from(rig_other_host(), ports[0]);
    heard.len = 0;
    rig_encrypt(file, from, 1);
    rig_write(file, frame, frame_other_version());
    rig_until(is_answered(file, &answer));
    close(file);
    return answer.refusal;
}

static void test_removed_with_other_version(void)
{
    begin();
    tap_equal(answer_to_other_version(7), PEER_REFUSED_VERSION,
              "an unknown node is told that its version does not fit");
    node.refuses = PEER_REFUSED_REMOVED;
    tap_ok(answer_to_other_version(8) == PEER_REFUSED_REMOVED && node.hello.from == 8,
           "a removed node is told of its removal, whatever its version");
    tap_equal(answer_to_other_version(2), PEER_REFUSED_VERSION,
              "a member with another version is not taken for a removed node");
    end("removed with another version");
}

int main(void)
{
    signal(SIGPIPE, SIG_IGN);
    test_no_descriptors();
    test_no_hello();
    test_refused();
    test_told();
    test_silent();
    test_full_of_old_connections();
    test_many_at_once();
    test_bad_frames();
    test_pieces();
    test_replaced();
    test_noise();
    test_bad_answers();
    test_slow_reader();
    if (geteuid() == 0)
        test_user_of_member();
    test_removed_with_other_version();
    return tap_done();
}
