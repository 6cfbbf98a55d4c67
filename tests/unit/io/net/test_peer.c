/*
 * Tests connections between nodes that follow the protocol. test_peer_hostile.c tests peers that
 * break it.
 */
#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "fs/base/memory.h"
#include "tests/lib/peer_rig.h"
#include "tests/lib/tap.h"

enum { NODES_MAX = 4 };

static struct rig_node nodes[NODES_MAX + 1]; /* by id */
static uint16_t ports[NODES_MAX];
static size_t count;

static void begin(size_t nodes_count)
{
    memset(nodes, 0, sizeof nodes);
    count = nodes_count;
    rig_ports(ports, count);
}

static void open_node(uint64_t id)
{
    if (peer_rig_open(&nodes[id], id, ports, count))
        abort();
}

static bool all_connected(void)
{
    for (size_t id = 1; id <= count; id++)
        for (size_t i = 0; i < count - 1; i++) {
            struct peer_status status = rig_status(&nodes[id], i);
            if (!status.sends || !status.receives)
                return false;
        }
    return true;
}

static void begin_connected(size_t nodes_count)
{
    begin(nodes_count);
    for (uint64_t id = 1; id <= count; id++)
        open_node(id);
    if (!rig_until(all_connected()))
        abort();
}

static void end(const char *what)
{
    uint32_t wrong = 0;
    for (size_t id = 1; id <= count; id++) {
        if (nodes[id].peers)
            peer_rig_close(&nodes[id]);
    }
    tap_ok(rig_end(), "%s: nothing is left on the loop", what);
    for (size_t id = 1; id <= count; id++)
        wrong += nodes[id].wrong + nodes[id].calls_after_close;
    tap_equal(wrong, 0, "%s: no wrong message arrived, and none after the close", what);
}

static void test_disconnected(void)
{
    begin_connected(2);
    peer_rig_close(&nodes[2]);
    tap_ok(rig_until(nodes[1].disconnected == 2), "a node learns that its peer has hung up");
    end("hanging up");
}

static void test_connect(void)
{
    begin_connected(3);
    struct peer_status status = rig_status(&nodes[1], 1);
    tap_ok(nodes[1].connects == 2 && nodes[2].connects == 2 && nodes[3].connects == 2,
           "three nodes are all connected");
    tap_ok(status.id == 3 && status.counts.connects == 1 && status.counts.accepts == 1 &&
               status.heard_ms > 0 && strstr(status.address, rig_host()),
           "the status shows the connections to node %u at %s", (unsigned)status.id,
           status.address);
    tap_ok(!peers_get_status(nodes[1].peers, 2, &status), "the status lists only two peers");
    tap_ok(peers_is_connected(nodes[1].peers, 2) && !peers_is_connected(nodes[1].peers, 1) &&
               !peers_is_connected(nodes[1].peers, 9),
           "only the peers count as connected");
    tap_equal(peers_port(nodes[2].peers), ports[1], "a node listens on its port");
    const struct peer_hello *hello = &nodes[2].hello;
    tap_ok((hello->from == 1 || hello->from == 3) && hello->to == 2 &&
               hello->identity == hello->from && strncmp(nodes[2].heard_carried, "of ", 3) == 0,
           "the hello is whole");
    tap_ok(strncmp(nodes[2].welcome_carried, "of ", 3) == 0, "the welcome carries something");
    tap_ok(nodes[1].turn_ends >= 2, "each new connection ends a turn of the loop");
    end("connect");
}

static void test_one_turn(void)
{
    begin_connected(2);
    uint32_t turn_ends = nodes[2].turn_ends;
    for (int i = 0; i < 100; i++)
        rig_send(&nodes[1], 2, 100);
    rig_turn();
    rig_turn();
    tap_ok(nodes[2].messages == 0 && rig_status(&nodes[1], 0).queued_bytes > 0,
           "nothing leaves before the flush");
    peers_flush(nodes[1].peers);
    tap_ok(rig_until(nodes[2].messages == 100), "a hundred messages of one turn arrive");
    tap_equal(nodes[2].turn_ends, turn_ends + 1, "the hundred messages arrive in one turn");

    rig_send(&nodes[1], 2, 5);
    peers_flush(nodes[1].peers);
    tap_ok(rig_until(nodes[2].messages == 101) && !nodes[2].wrong && !nodes[2].gaps,
           "a message of the next turn arrives");
    tap_ok(!peers_begin(nodes[1].peers, 9), "no message can be begun to an unknown node");

    struct peer_status sent = rig_status(&nodes[1], 0);
    struct peer_status received = rig_status(&nodes[2], 0);
    tap_ok(sent.counts.messages_sent == 101 && sent.counts.messages_dropped == 0 &&
               received.counts.messages_received == 101 &&
               received.counts.bytes_received == sent.counts.bytes_sent &&
               sent.counts.bytes_sent > 10000,
           "sent and received messages are counted");
    end("one turn");
}

/* Mostly small, some as large as a frame can be. */
static size_t random_bytes(uint64_t *random)
{
    const uint64_t draw = hash_number(++*random);
    const size_t max = LIMIT_PEER_FRAME_BYTES - CODEC_PEER_HEADER_BYTES;
    if (draw % 100 == 0)
        return draw / 100 % 7 == 0 ? max : draw / 100 % max;
    return draw / 100 % (draw % 10 == 0 ? 9000 : 300);
}

static void exchange(uint32_t messages, uint64_t *random)
{
    const uint32_t before[3] = {0, nodes[1].messages, nodes[2].messages};
    for (uint32_t sent = 0; sent < messages;) {
        for (uint64_t burst = hash_number(++*random) % 30; burst && sent < messages; burst--) {
            rig_send(&nodes[1], 2, random_bytes(random));
            rig_send(&nodes[2], 1, random_bytes(random));
            sent++;
        }
        peers_flush(nodes[1].peers);
        peers_flush(nodes[2].peers);
        rig_turn();
    }
    if (!rig_until(nodes[1].messages == before[1] + messages &&
                   nodes[2].messages == before[2] + messages))
        tap_ok(false, "all messages arrive");
}

static void test_many_messages(void)
{
    uint64_t random = 1;
    begin_connected(2);
    exchange(5000, &random);
    const size_t memory = mallinfo2().uordblks;
    exchange(5000, &random);
    const size_t later = mallinfo2().uordblks;
    tap_ok(later <= memory + LIMIT_PEER_READ_BYTES, "memory does not grow: %zu bytes, then %zu",
           memory, later);
    tap_ok(!nodes[1].gaps && !nodes[2].gaps && !nodes[1].wrong && !nodes[2].wrong,
           "2 x %u messages, %u MB, arrive whole and in order", nodes[1].messages,
           (unsigned)((nodes[1].message_bytes + nodes[2].message_bytes) >> 20));
    tap_ok(nodes[1].connects == 1 && nodes[2].connects == 1,
           "all messages use one connection in each direction");
    tap_equal(rig_status(&nodes[1], 0).queued_bytes, 0, "the send queue is empty in the end");

    const size_t before = mallinfo2().uordblks;
    for (int i = 0; i < 40; i++)
        rig_send(&nodes[1], 2, LIMIT_PEER_FRAME_BYTES - CODEC_PEER_HEADER_BYTES);
    peers_flush(nodes[1].peers);
    tap_ok(rig_until(nodes[2].messages == 10040) && !nodes[2].gaps, "a burst of 12 MB arrives");
    rig_turn();
    tap_ok(mallinfo2().uordblks <= before + 2 * LIMIT_PEER_READ_BYTES,
           "the memory of the burst is freed");
    end("many messages");
}

static void test_restart(void)
{
    begin_connected(2);
    for (int round = 0; round < 5; round++) {
        uint32_t connects = nodes[1].connects;
        uint64_t dropped = rig_status(&nodes[1], 0).counts.messages_dropped;
        peer_rig_close(&nodes[2]);
        if (!rig_until(!rig_status(&nodes[1], 0).sends && !rig_status(&nodes[1], 0).receives))
            tap_ok(false, "the loss is noticed");
        rig_send(&nodes[1], 2, 10);
        peers_flush(nodes[1].peers);
        tap_equal(rig_status(&nodes[1], 0).counts.messages_dropped, dropped + 1,
                  "a message to nobody is dropped, and counted");
        nodes[2].sends_when_connected = true;
        uint32_t messages = nodes[1].messages;
        memset(nodes[2].next, 0, sizeof nodes[2].next);
        open_node(2);
        tap_ok(rig_until(nodes[1].connects == connects + 1 && nodes[1].messages == messages + 1),
               "a restarted node is connected both ways, and its first message arrives");
    }
    end("restart");
}

static void test_pauses(void)
{
    begin(2);
    open_node(1);
    const uint64_t start_ms = rig_now_ms();
    while (rig_now_ms() < start_ms + 300)
        rig_turn();
    open_node(2);
    const uint64_t open_ms = rig_now_ms();
    tap_ok(rig_until(all_connected()), "a node that comes later is found");
    /* Ten times, for slow machines. */
    tap_ok(rig_now_ms() - open_ms < 10 * RIG_ELECTION_MS, "the late node is connected in %u ms",
           (unsigned)(rig_now_ms() - open_ms));
    end("pauses");
}

static void test_refusal(void)
{
    begin(2);
    nodes[2].refuses = PEER_REFUSED_CLUSTER;
    open_node(1);
    open_node(2);
    tap_ok(rig_until(nodes[1].refusals == 2), "a refused node tries again");
    tap_ok(nodes[1].refusal == PEER_REFUSED_CLUSTER &&
               strcmp(nodes[1].reason, "not with node 2") == 0,
           "a refused node gets the reason: %s", nodes[1].reason);
    tap_ok(nodes[2].hello_pause_ms >= LIMIT_PEER_REFUSED_MS - 50 &&
               nodes[2].hello_pause_ms < 3 * LIMIT_PEER_REFUSED_MS,
           "a refused node pauses before it tries again: %u ms", (unsigned)nodes[2].hello_pause_ms);
    tap_ok(nodes[1].connects == 0 && !rig_status(&nodes[1], 0).sends &&
               rig_status(&nodes[1], 0).receives && nodes[2].connects == 1,
           "a refusal does not affect the other direction");
    tap_ok(rig_status(&nodes[1], 0).counts.refusals == 2 &&
               rig_status(&nodes[2], 0).counts.accept_refusals == 2,
           "both nodes count the refusals");
    nodes[2].refuses = PEER_WELCOME;
    tap_ok(rig_until(nodes[1].connects == 1), "a node connects once it is no longer refused");
    end("refusal");

    begin(2);
    nodes[1].refuses_welcome = true;
    open_node(1);
    open_node(2);
    tap_ok(rig_until(nodes[1].welcomes == 2), "a node that refuses the welcome tries again");
    tap_ok(nodes[1].connects == 0 && rig_status(&nodes[1], 0).counts.refusals == 2 &&
               nodes[2].hello_pause_ms >= LIMIT_PEER_REFUSED_MS - 50,
           "a node that refuses the welcome pauses, and is not connected");
    nodes[1].refuses_welcome = false;
    peers_reconnect(nodes[1].peers);
    const uint64_t start_ms = rig_now_ms();
    tap_ok(rig_until(nodes[1].connects == 1) && rig_now_ms() - start_ms < LIMIT_PEER_REFUSED_MS,
           "peers_reconnect() skips the pause after a refusal");
    end("refused welcome");
}

static void test_hello_again(void)
{
    begin_connected(3);
    strcpy(nodes[1].carried, "something else");
    uint32_t hellos = nodes[2].hellos + nodes[3].hellos;
    peers_reconnect(nodes[1].peers);
    tap_ok(!rig_status(&nodes[1], 0).sends, "the old connections have ended");
    tap_ok(rig_until(nodes[1].connects == 4 && all_connected()), "all peers are dialled anew");
    tap_ok(strcmp(nodes[2].heard_carried, "something else") == 0 &&
               strcmp(nodes[3].heard_carried, "something else") == 0 &&
               nodes[2].hellos + nodes[3].hellos == hellos + 2,
           "each peer gets the new hello once");
    tap_equal(nodes[2].connects, 2, "connections that others have dialled stay");
    end("hello again");

    for (uint32_t call = RIG_MAKE_HELLO; call <= RIG_TURN_END; call *= 2) {
        begin(2);
        nodes[1].hello_again_in = call;
        nodes[1].sends_when_connected = true;
        nodes[2].sends_when_connected = true;
        nodes[2].refuses = call == RIG_REFUSED ? PEER_REFUSED_CLUSTER : PEER_WELCOME;
        open_node(1);
        open_node(2);
        rig_until(nodes[1].hello_again_in == 0);
        nodes[2].refuses = PEER_WELCOME;
        tap_ok(rig_until(all_connected() && strcmp(nodes[2].heard_carried, "of 1'") == 0),
               "peers_reconnect() works from within callback %u", call);
        end("hello again");
    }
}

/* All that can be asked for from within: nothing is touched that is gone. */
static void test_close_within(void)
{
    for (uint32_t call = RIG_MAKE_HELLO; call <= RIG_TURN_END; call *= 2) {
        begin(2);
        nodes[1].closes_in = call;
        nodes[2].refuses = call == RIG_REFUSED ? PEER_REFUSED_CLUSTER : PEER_WELCOME;
        nodes[2].sends_when_connected = true;
        open_node(1);
        open_node(2);
        tap_ok(rig_until(nodes[1].closed), "the node closes from within callback %u", call);
        end("close within");
    }
}

static void test_close_anywhere(void)
{
    uint32_t connected = 0;
    for (int turns = 0; turns < 60; turns++) {
        begin(3);
        for (uint64_t id = 1; id <= 3; id++) {
            nodes[id].sends_when_connected = true;
            open_node(id);
        }
        for (int i = 0; i < turns; i++)
            uv_run(rig_loop(), UV_RUN_NOWAIT);
        connected += all_connected();
        for (uint64_t id = 1; id <= 3; id++)
            peer_rig_close(&nodes[id]);
        if (!rig_end() || nodes[1].calls_after_close || nodes[2].wrong)
            tap_ok(false, "the nodes close cleanly after %d turns", turns);
    }
    tap_ok(connected > 0 && connected < 60,
           "the closes covered states before and after connecting (%u connected)", connected);
}

/* An older and a newer daemon that both call themselves node 2 push each other out: not in a tight
 * loop. */
static void test_two_of_a_name(void)
{
    struct rig_node twin = {.carried = "the other"};
    struct peer_endpoint peer = {.id = 1};
    struct peers_options options = {.id = 2,
                                    .peers = &peer,
                                    .peers_count = 1,
                                    .election_ms = RIG_ELECTION_MS,
                                    .heartbeat_ms = RIG_HEARTBEAT_MS,
                                    .seed = 99};
    char message[512];
    begin_connected(2);
    strcpy(peer.address.host, rig_host());
    strcpy(options.listen.host, rig_host());
    peer.address.port = ports[0];
    if (rig_open_with(&twin, &options, message, sizeof message))
        abort();
    tap_ok(peers_port(twin.peers) != 0, "port 0 lets the kernel pick a port");
    const uint64_t start_ms = rig_now_ms();
    const uint32_t before = nodes[1].hellos;
    while (rig_now_ms() < start_ms + 2000)
        rig_turn();
    const uint32_t hellos = nodes[1].hellos - before;
    tap_ok(hellos >= 3 && hellos < 60,
           "two nodes with one id replace each other slowly: %u times in 2 s", hellos);
    peer_rig_close(&twin);
    tap_ok(rig_until(all_connected()) && !twin.wrong,
           "all are connected when the duplicate node ends");
    end("two of a name");
}

static void set(struct peer_address *address, const char *host, uint16_t port)
{
    strcpy(address->host, host);
    address->port = port;
}

/* Opens node 1, which listens at `listens`, and node 2, which dials it as `dialled`. */
static bool open_pair(const char *listens, const char *dialled)
{
    struct peer_endpoint peer = {.id = 2};
    struct peers_options options = {.id = 1,
                                    .peers = &peer,
                                    .peers_count = 1,
                                    .election_ms = RIG_ELECTION_MS,
                                    .heartbeat_ms = RIG_HEARTBEAT_MS};
    char message[512];
    begin(2);
    set(&options.listen, listens, 0);
    set(&peer.address, rig_host(), ports[1]);
    int error = rig_open_with(&nodes[1], &options, message, sizeof message);
    if (error) {
        tap_note("%s", message);
        nodes[1].closed = true;
        return false;
    }
    options.id = 2;
    peer.id = 1;
    set(&options.listen, rig_host(), ports[1]);
    set(&peer.address, dialled, peers_port(nodes[1].peers));
    if (rig_open_with(&nodes[2], &options, message, sizeof message))
        abort();
    return true;
}

static bool reaches(const char *listens, const char *dialled)
{
    return open_pair(listens, dialled) && rig_until(all_connected());
}

static void test_addresses(void)
{
    tap_ok(reaches("127.0.0.1", "localhost"),
           "a peer is reached by a name, although one of its addresses may refuse");
    end("a name");
    tap_ok(reaches("localhost", "localhost"), "a peer is reached when both sides use names");
    end("names");
    const bool has_ipv6 = access("/proc/net/if_inet6", F_OK) == 0;
    if (has_ipv6) {
        tap_ok(reaches("::1", "::1"), "a peer is reached over IPv6");
        end("IPv6");
        tap_ok(reaches("::", "127.0.0.1"), "a peer that listens on :: is reached over IPv4");
        end("IPv4 to IPv6");
    } else {
        tap_note("no IPv6 here");
    }
}

static bool is_connected_after_slow_turn(void)
{
    usleep(LIMIT_PEER_TIMEOUT_MS * 1000 * 2 / 5);
    return all_connected();
}

/* On an overloaded machine one turn of the loop outlasts the election timeout, and the turns of one
 * handshake outlast the time for its answer. */
static void test_overloaded(void)
{
    tap_ok(open_pair("127.0.0.1", "localhost") && rig_until(is_connected_after_slow_turn()),
           "nodes connect although their loops turn slowly");
    end("overloaded");
}

static void test_cannot_open(void)
{
    struct rig_node other = {.closed = true};
    struct peer_endpoint peer = {.id = 2};
    struct peers_options options = {
        .id = 1, .election_ms = RIG_ELECTION_MS, .heartbeat_ms = RIG_HEARTBEAT_MS};
    char message[512] = "";
    begin(1);
    open_node(1);
    set(&options.listen, rig_host(), ports[0]);
    int error = rig_open_with(&other, &options, message, sizeof message);
    tap_ok(error == -EADDRINUSE && strstr(message, "in use"), "a port in use is reported: %s",
           message);
    set(&options.listen, "198.51.100.1", 7);
    error = rig_open_with(&other, &options, message, sizeof message);
    tap_ok(error < 0 && message[0], "a foreign listen address is reported: %s", message);
    set(&options.listen, "no-host.invalid", 7);
    error = rig_open_with(&other, &options, message, sizeof message);
    tap_ok(error < 0 && strstr(message, "no-host.invalid:7"),
           "an unknown listen host is reported: %s", message);
    set(&options.listen, rig_host(), 0);
    set(&peer.address, rig_host(), 0);
    options.peers = &peer;
    options.peers_count = 1;
    error = rig_open_with(&other, &options, message, sizeof message);
    tap_ok(error == -EINVAL && message[0], "an invalid peer is reported: %s", message);
    end("cannot open");
}

/* Nothing else suffers from a name that nobody knows, and closing waits for no more than it. */
static void test_unknown_name(void)
{
    struct peer_endpoint peer = {.id = 2};
    struct peers_options options = {.id = 1,
                                    .peers = &peer,
                                    .peers_count = 1,
                                    .election_ms = RIG_ELECTION_MS,
                                    .heartbeat_ms = RIG_HEARTBEAT_MS};
    char message[512] = "";
    begin(1);
    set(&options.listen, rig_host(), ports[0]);
    set(&peer.address, "no-host.invalid", 7);
    if (rig_open_with(&nodes[1], &options, message, sizeof message))
        abort();
    const uint64_t start_ms = rig_now_ms();
    while (rig_now_ms() < start_ms + 200)
        rig_turn();
    tap_ok(!rig_status(&nodes[1], 0).sends, "an unresolvable name gives no connection");
    peers_reconnect(nodes[1].peers);
    end("unknown name");

    begin(1);
    if (rig_open_with(&nodes[1], &options, message, sizeof message))
        abort();
    uv_run(rig_loop(), UV_RUN_NOWAIT);
    end("closed while it resolves");
}

int main(void)
{
    signal(SIGPIPE, SIG_IGN);
    /* Names that nobody knows are to be unknown soon. */
    setenv("RES_OPTIONS", "timeout:1 attempts:1", 1);
    test_connect();
    test_disconnected();
    test_one_turn();
    test_many_messages();
    test_restart();
    test_pauses();
    test_refusal();
    test_hello_again();
    test_close_within();
    test_close_anywhere();
    test_two_of_a_name();
    test_addresses();
    test_overloaded();
    test_cannot_open();
    test_unknown_name();
    return tap_done();
}
