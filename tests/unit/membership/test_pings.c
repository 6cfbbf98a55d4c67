/*
 * Tests the pings between members: what they contain, and what the receiver learns from them
 * (fs/membership/pings.c).
 */
#include <errno.h>
#include <string.h>

#include "lockfs.pb.h"
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static void hear(struct machine *machine, uint64_t from, struct peer_ping ping)
{
    membership_ping(machine->run.membership, from, &ping);
    machine_end_turn(machine);
}

static void name(struct machine *machine, struct peer_contact contact)
{
    hear(machine, 1, (struct peer_ping){.contacts = {contact}, .contacts_count = 1});
}

static void leap(struct machine *machine, int64_t wall_ms)
{
    memset(machine->run.peers.has_ping, 0, sizeof machine->run.peers.has_ping);
    membership_before_step(machine->run.membership, &(struct node_event){.wall_ms = wall_ms});
}

/* A leap of the wall clock makes it ping all members. */
static const struct peer_ping *next_ping(struct machine *machine, uint64_t to)
{
    static int64_t wall_ms;
    leap(machine, wall_ms += 10 * LIMIT_WALL_CLOCK_SLACK_MS);
    return &machine->run.peers.pings[to];
}

static bool is_at(struct machine *machine, uint64_t id, const char *address)
{
    return strcmp(cluster_member(machine_cluster(machine), id)->address, address) == 0;
}

static void test_wall_clocks(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *machine = site->machines[1];
    leap(machine, LIMIT_WALL_CLOCK_SLACK_MS);
    tap_ok(!machine->run.peers.has_ping[2], "a small step of the wall clock causes no ping");
    leap(machine, -1);
    tap_ok(machine->run.peers.has_ping[2], "the members learn at once that a wall clock was set");
    machine->run.peers.has_ping[2] = false;
    membership_connected(machine->run.membership, 2);
    tap_ok(machine->run.peers.has_ping[2], "a member gets the time as soon as it is connected");
    const struct node_io_peer *peer = machine_peer(machine, 2);
    hear(machine, 2, (struct peer_ping){.wall_ms = 5000});
    tap_ok(peer->wall_ms == 5000 && peer->wall_received_ms, "the node gets the time of a ping");
    tap_equal(peer->behind, nodes_applied(site->nodes, 1), "the node learns how far a member lags");
    hear(machine, 2, (struct peer_ping){.applied = 9999});
    tap_equal(peer->wall_received_ms, 0, "a ping without a time leaves the member's time unknown");
    tap_equal(peer->behind, 0, "a member that is ahead does not lag");
    site_close(site);
}

static void test_contacts_sent(void)
{
    struct site *site = site_open_running(3, 1, 1);
    struct machine **m = site->machines;
    site_run(site, 2 * LIMIT_PING_MS);
    tap_ok(!next_ping(m[1], 2)->seeks && !next_ping(m[5], 1)->seeks &&
               !next_ping(m[1], 2)->contacts_count && !next_ping(m[1], 2)->leader,
           "members that reach all whom they need neither seek nor name voters");
    machine_cut(m[5]);
    site_run(site, LIMIT_PING_MS);
    tap_ok(!next_ping(m[1], 2)->seeks, "a voter does not seek a learner");
    site_connect(site);
    site_run(site, 100);
    hear(m[2], 5, (struct peer_ping){.seeks = false});
    machine_dial(m[5], m[2]);
    tap_equal(m[2]->run.peers.pings[5].contacts_count, 3,
              "a learner that has connected is told all voters, and no spare");
    hear(m[5], 1, (struct peer_ping){.leader = 9, .seeks = true});
    tap_ok(next_ping(m[5], 1)->seeks, "a learner seeks a leader that it does not know");
    tap_equal(next_ping(m[5], 1)->contacts_count, 0, "a learner names no voters");
    hear(m[1], 5, (struct peer_ping){.leader = 9});
    hear(m[1], 2, (struct peer_ping){.leader = 9});
    tap_ok(!next_ping(m[1], 2)->seeks, "a voter does not seek a leader that a ping names");
    machine_cut(m[3]);
    machine_end_turn(m[1]);
    tap_ok(next_ping(m[1], 2)->seeks, "a voter seeks another one that it does not reach");
    hear(m[1], 2, (struct peer_ping){.seeks = true});
    const struct peer_ping *ping = next_ping(m[1], 2);
    tap_ok(ping->contacts_count == 2 && ping->contacts[0].id == 1 && ping->contacts[1].id == 2,
           "a member that seeks is told the sender, and the voters that the sender reaches");
    m[4]->is_mute = true;
    site_run(site, LIMIT_SILENT_MS + LIMIT_PING_MS);
    tap_ok(next_ping(m[1], 4)->contacts_count, "a silent member is told the voters unasked");
    site_close(site);
}

static void test_seeks_leader(void)
{
    struct site *site = site_open_running(3, 1, 0);
    struct machine *spare = site->machines[4];
    nodes_crash(site->nodes, 4, false);
    nodes_start(site->nodes, 4);
    machine_start(spare);
    for (size_t id = 1; id <= 3; id++)
        machine_dial(spare, site->machines[id]);
    tap_ok(spare->run.peers.pings[3].seeks,
           "a spare without a leader seeks, although it reaches all members that it knows");
    site_close(site);
}

static void test_contacts_taken(void)
{
    const struct peer_contact moved = {3, 103, "10.0.0.50:7101"};
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    name(m[2], (struct peer_contact){9, 109, "10.0.0.9:7101"});
    tap_equal(m[2]->file.members_count, 5, "a voter takes a voter whose join it has missed");
    hear(m[3], 4, (struct peer_ping){.contacts = {{9, 109, "10.0.0.9:7101"}}, .contacts_count = 1});
    tap_equal(m[3]->file.members_count, 4, "a voter takes no new member from a learner");
    name(m[4], (struct peer_contact){0, 109, "10.0.0.9:7101"});
    name(m[4], (struct peer_contact){9, 0, "10.0.0.9:7101"});
    name(m[4], (struct peer_contact){9, 109, "[:"});
    tap_equal(m[4]->file.members_count, 4,
              "a learner takes no voter without an id, an identity and an address");
    m[4]->run.peers.connect_error = -ENOMEM;
    name(m[4], (struct peer_contact){9, 109, "10.0.0.9:7101"});
    tap_equal(m[4]->file.members_count, 4, "a member that the network cannot take is left out");
    m[4]->run.peers.connect_error = 0;
    name(m[4], (struct peer_contact){9, 109, "10.0.0.9:7101"});
    name(m[4], (struct peer_contact){8, 108, "10.0.0.8:7101"});
    tap_equal(m[4]->file.members_count, 6, "a learner takes new voters from pings, in any order");
    hear(m[4], 1, (struct peer_ping){.leader = 4});
    tap_ok(!m[4]->run.peers.is_wanted[4], "a learner does not connect to itself");

    m[3]->is_mute = true;
    site_run(site, LIMIT_SILENT_MS + LIMIT_PING_MS);
    name(m[2], moved);
    tap_ok(is_at(m[2], 3, "10.0.0.3:7101"), "a connected voter is not moved by hearsay");
    machine_cut(m[3]);
    hear(m[2], 3, (struct peer_ping){.applied = 0});
    name(m[2], moved);
    tap_ok(is_at(m[2], 3, "10.0.0.3:7101"), "a voter that has just pinged is not moved by hearsay");
    site_run(site, LIMIT_SILENT_MS);
    const unsigned moves = m[2]->run.peers.moves;
    name(m[2], (struct peer_contact){3, 103, "10.0.0.3:7101"});
    name(m[2], (struct peer_contact){3, 103, "10.0.0.50:0"});
    name(m[2], (struct peer_contact){3, 103, "[:"});
    tap_equal(m[2]->run.peers.moves, moves, "a voter is moved only to a new and valid address");
    name(m[2], moved);
    tap_ok(is_at(m[2], 3, moved.address), "a voter that is away is moved by hearsay");
    machine_cut(m[4]);
    site_run(site, LIMIT_SILENT_MS);
    name(m[2], (struct peer_contact){4, 104, "10.0.0.50:7101"});
    tap_ok(is_at(m[2], 4, "10.0.0.4"), "a learner is never looked for at an address");
    site_close(site);
}

static void answer_search(struct machine *learner, struct peer_ping ping, size_t missing_bytes)
{
    char said[PEER_PING_BYTES];
    const size_t len = peer_encode_ping(&ping, said) - missing_bytes;
    membership_welcomed(learner->run.membership, PEER_ANYONE,
                        &(struct peer_welcome){.carried = {said, len}});
}

static void test_search(void)
{
    const struct peer_ping voters = {.contacts = {{9, 109, "10.0.0.9:7101"}}, .contacts_count = 1};
    struct site *site = site_open(3, 0, 1);
    struct machine *learner = site->machines[4];
    strcpy(learner->file.invited_at[learner->file.invited_at_count++], "[:");
    machine_start(learner);
    machine_hear_welcome(learner, &site->machines[2]->file);
    for (int ms = 0; ms < LIMIT_SILENT_MS + 2 * LIMIT_PING_MS; ms += LIMIT_PING_MS) {
        hear(learner, 2, (struct peer_ping){.key = SITE_FIRST_KEY});
        answer_search(learner, (struct peer_ping){.contacts_count = 0}, 0);
        answer_search(learner, voters, 1);
        site_run(site, LIMIT_PING_MS);
    }
    tap_ok(!strcmp(learner->run.peers.asked, "10.0.0.1 10.0.0.3 "),
           "a learner asks all members that it does not reach, until an answer names a voter");
    tap_ok(!machine_said(learner, "no member"), "a learner that reaches a member does not warn");
    membership_note_stop(learner->run.membership);
    answer_search(learner, voters, 0);
    tap_ok(!cluster_member(machine_cluster(learner), 9), "a learner that stops takes no new voter");
    site_close(site);
}

static bool is_pinged_with_session(struct machine *machine, uint64_t to)
{
    machine->run.peers.has_ping[to] = false;
    machine_act(machine, (struct node_action){.type = NODE_ACTION_SEND_SESSION,
                                              .send_session = {to, {"x", 1}}});
    return machine->run.peers.has_ping[to];
}

static void test_rate(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *machine = site->machines[2];
    tap_ok(is_pinged_with_session(machine, 1) && !is_pinged_with_session(machine, 1),
           "a ping goes with the first of two messages of a session");
    tap_ok(!is_pinged_with_session(machine, 9), "a member that was forgotten gets no ping");
    tap_ok(!machine_sends(machine, 9, RAFT_MESSAGE_VOTE),
           "a member that was forgotten gets no Raft message");
    membership_timer(machine->run.membership);
    machine->run.peers.has_ping[3] = false;
    tap_ok(!membership_timer(machine->run.membership) && !machine->run.peers.has_ping[3],
           "an early timer sends no ping");
    site_close(site);
}

static void test_node_down(void)
{
    struct site *site = site_open(3, 1, 1);
    struct machine **m = site->machines;
    machine_start(m[1]);
    machine_start(m[4]);
    machine_start(m[5]);
    const uint64_t since_ms = machine_peer(m[1], 5)->heard_ms;
    site_run(site, 2 * LIMIT_PING_MS);
    tap_ok(since_ms && machine_peer(m[1], 5)->heard_ms == since_ms &&
               machine_peer(m[4], 1)->heard_ms,
           "the heartbeat age of a member counts from the start of a node that expects it");
    tap_ok(!machine_peer(m[4], 5)->heard_ms && !machine_peer(m[5], 4)->heard_ms,
           "a spare and a learner do not track each other's heartbeat age");
    machine_dial(m[5], m[4]);
    m[5]->is_mute = true;
    site_run(site, LIMIT_PING_MS);
    tap_ok(machine_peer(m[4], 5)->up, "a learner that has connected to a spare is up there");
    machine_dial(m[4], m[1]);
    machine_cut(m[5]);
    machine_cut(m[1]);
    site_run(site, 100);
    tap_ok(!machine_peer(m[4], 5)->up && !machine_peer(m[4], 1)->up,
           "a member without a connection is not up");
    site_run(site, LIMIT_PING_MS);
    tap_equal(machine_peer(m[4], 5)->heard_ms, 0, "a spare forgets a learner that has gone again");
    site_close(site);
}

static int64_t time_after_encoding(int64_t wall_ms)
{
    char bytes[PEER_PING_BYTES];
    struct peer_ping ping = {.wall_ms = wall_ms};
    const size_t len = peer_encode_ping(&ping, bytes);
    return peer_decode_ping((struct span){bytes, len}, &ping) ? ping.wall_ms : -1;
}

static void test_bytes(void)
{
    char bytes[PEER_PING_BYTES];
    struct peer_ping ping = {.applied = 1000, .disk = DISK_HANGS};
    tap_equal(time_after_encoding(1234567), 1234567, "a time arrives to the millisecond");
    tap_equal(time_after_encoding(999), 0, "a time without seconds counts as not sent");
    tap_equal(time_after_encoding(INT64_MAX) / 1000, LIMIT_JOB_TIME_S, "a huge time is cut down");
    const char in_seconds[] = {0, 0, 'P', lockfs_Ping_wall_s_tag << 3, 7};
    struct peer_ping coarse;
    tap_ok(peer_decode_ping((struct span){in_seconds, sizeof in_seconds}, &coarse) &&
               coarse.wall_ms == 7500,
           "a time in whole seconds counts as the middle of its second");
    const size_t len = peer_encode_ping(&ping, bytes);
    tap_ok(peer_decode_ping((struct span){bytes, len}, &ping), "a whole ping is decoded");
    tap_ok(!peer_decode_ping((struct span){bytes, len - 1}, &ping) &&
               !peer_decode_ping((struct span){bytes, 2}, &ping),
           "a ping that is cut off is refused");
    bytes[0] = 1;
    tap_ok(!peer_decode_ping((struct span){bytes, len}, &ping), "a ping needs its mark");
    ping = (struct peer_ping){.disk = DISK_HANGS + 1};
    tap_ok(!peer_decode_ping((struct span){bytes, peer_encode_ping(&ping, bytes)}, &ping),
           "a ping with an unknown state of the disk is refused");
}

int main(void)
{
    test_wall_clocks();
    test_contacts_sent();
    test_seeks_leader();
    test_contacts_taken();
    test_search();
    test_rate();
    test_node_down();
    test_bytes();
    return tap_done();
}
