/*
 * Tests complete joins, with the real code of both the new node (fs/membership/join.c) and the
 * member that admits it (fs/membership/admit.c).
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static const char *const first[] = {"10.0.0.1", NULL};

/* Starts the only member of a cluster, whose log then has this join token, under the number that
 * machine_invite() uses. */
static struct site *open_inviting(bool is_for_learner, uint32_t uses, uint64_t valid_ms)
{
    struct site *site = site_open_running(1, 0, 0);
    const struct command command = {
        .type = COMMAND_INVITE,
        .invite = {.number = 5, .uses = uses, .valid_ms = valid_ms, .learner = is_for_learner}};
    nodes_at(site->nodes, 1)->peers[0] =
        (struct node_io_peer){.id = 1, .up = true, .identity = 101, .address = "10.0.0.1:7101"};
    site_run(site, LIMIT_PING_MS);
    nodes_event(
        site->nodes, 1,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    site_run(site, 100);
    return site;
}

static struct machine *begin_joining(struct site *site, const char *const *hosts,
                                     enum membership_purpose purpose)
{
    struct machine *machine = site_add(site);
    machine_invite(machine, hosts);
    machine_begin(machine, purpose);
    return machine;
}

static bool asks(const struct machine *machine, const char *host)
{
    return strcmp(machine->run.peers.first.address.host, host) == 0;
}

/* The machine sends one hello to node 1, and gets the answer. */
static enum peer_refusal knock(struct machine *machine)
{
    struct peer_hello hello = {
        .from = PEER_JOINING, .to = PEER_JOINING, .credential = machine->join_token.number};
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN, .welcome.from = 1};
    membership_make_hello(machine->run.membership, &hello);
    hello.identity = machine->data.identity;
    membership_unknown_peer(machine->site->machines[1]->run.membership, "::ffff:10.0.0.8", &hello,
                            &answer);
    if (answer.refusal == PEER_WELCOME)
        membership_welcomed(machine->run.membership, PEER_JOINING, &answer.welcome);
    else
        membership_refused(machine->run.membership, PEER_JOINING, answer.refusal, answer.reason);
    site_run(machine->site, 100);
    return answer.refusal;
}

/* Knocks until the machine hangs up. Returns the result of its start. */
static int persist(struct machine *machine)
{
    for (int i = 0; i < 1000 && !machine->run.has_hung_up; i++)
        knock(machine);
    return membership_continue(machine->run.membership);
}

/* These end the present question, and return what follows. */
static int refuse(const struct machine *machine, enum peer_refusal refusal, const char *reason)
{
    membership_refused(machine->run.membership, machine->run.peers.first.id, refusal, reason);
    return membership_continue(machine->run.membership);
}

static int time_out(const struct machine *machine)
{
    membership_unreachable(machine->run.membership, "no answer");
    return membership_continue(machine->run.membership);
}

static void test_voter(void)
{
    struct site *site = open_inviting(false, 1, 60000);
    const struct machine *member = site->machines[1];
    struct machine *machine = begin_joining(site, first, MEMBERSHIP_JOIN);
    tap_ok(persist(machine) == -EIO &&
               machine_said(machine, "cannot connect to this machine at 10.0.0.8:7101") &&
               strcmp(member->run.probed, "10.0.0.8:7101") == 0,
           "a machine that may vote and gets no probe is refused, and told why");
    tap_equal(member->file.members_count, 1, "a machine without a probe has not become a member");
    machine_begin(machine, MEMBERSHIP_JOIN);
    machine->was_probed = true;
    tap_equal(knock(machine), PEER_REFUSED_UNREACHED, "a machine is first told to open a port");
    tap_ok(knock(machine) == PEER_REFUSED_YET && !machine->file.id,
           "a machine gets no key before its record is committed");
    tap_ok(persist(machine) == 0 && machine->file.id == 2 && machine->file.is_new &&
               !machine->data.is_invited && strcmp(machine->file.listen, "0.0.0.0:7101") == 0 &&
               !machine->file.keys.learner,
           "the same join token then makes it a member with a port and the cluster's key");
    machine = begin_joining(site, first, MEMBERSHIP_JOIN);
    tap_ok(persist(machine) == -EKEYREJECTED && machine_said(machine, "used up"),
           "a join token is refused after its last use");
    site_close(site);
}

static void test_learner(void)
{
    struct site *site = open_inviting(true, 9, 5000);
    const struct peer_key *key = &site->machines[1]->file.keys.items[0];
    struct machine *machine = begin_joining(site, first, MEMBERSHIP_JOIN);
    tap_ok(persist(machine) == 0 && cluster_is_learner(&machine->file) &&
               !machine->run.listens[0] &&
               memcmp(machine->file.keys.items[0].bytes, key->bytes, PEER_KEY_BYTES) != 0,
           "a learner joins without a port, and gets a key of its own");
    machine = begin_joining(site, first, MEMBERSHIP_JOIN);
    machine->store_error = -ENOSPC;
    tap_ok(persist(machine) == -EIO && machine_said(machine, "lockfs member remove 3"),
           "a machine that cannot store its cluster says how its record is removed");
    site_run(site, 5000);
    machine = begin_joining(site, first, MEMBERSHIP_JOIN);
    tap_ok(persist(machine) == -EKEYREJECTED && machine_said(machine, "has expired"),
           "a join token that has expired is refused");
    site_close(site);
}

static void test_rounds(void)
{
    static const char *const hosts[] = {"none", "two", "10.0.0.3", NULL};
    struct site *site = site_open(1, 0, 0);
    struct machine *machine = begin_joining(site, hosts, MEMBERSHIP_JOIN);
    tap_ok(asks(machine, "10.2.0.1") && machine_said(machine, "none:7101 cannot be reached"),
           "a name without an address is reported, and passed over");
    tap_ok(time_out(machine) == MEMBERSHIP_ASKS && asks(machine, "10.2.0.2"),
           "each address of a name is asked");
    refuse(machine, PEER_REFUSED_KEY, "has another key");
    tap_equal(refuse(machine, PEER_REFUSED_YET, "It has no majority."), MEMBERSHIP_PAUSES,
              "a member that says 'wait' outweighs one with another key");
    machine->run.log[0] = '\0';
    membership_continue(machine->run.membership);
    time_out(machine);
    refuse(machine, PEER_REFUSED_KEY, "has another key");
    tap_ok(!machine->run.log[0], "the next round repeats no warning");
    tap_ok(time_out(machine) == -ENOKEY && machine_said(machine, "mistyped"),
           "a join fails if only members with another key answer");

    machine = begin_joining(site, first, MEMBERSHIP_JOIN);
    tap_equal(time_out(machine), MEMBERSHIP_PAUSES, "a join waits for a cluster that is down");
    machine = begin_joining(site, first, MEMBERSHIP_TRY_JOIN);
    tap_equal(time_out(machine), -EHOSTUNREACH,
              "a daemon that waits for a cluster gives up after one round");
    site_close(site);
}

static void test_former_member(void)
{
    static const char *const gone[] = {"10.1.0.1", NULL};
    struct site *site = site_open(1, 1, 1);
    struct machine *machine = site->machines[3];
    machine->file.removed = true;
    machine_invite(machine, gone);
    for (int waits = 0; waits <= 1; waits++) {
        machine->config.waits_for_cluster = waits;
        machine_begin(machine, MEMBERSHIP_SERVE);
        tap_ok(time_out(machine) == MEMBERSHIP_ASKS && asks(machine, "10.0.0.2") &&
                   time_out(machine) == MEMBERSHIP_ASKS,
               "a former member also asks the members that it has known, the latest first");
        tap_equal(refuse(machine, PEER_REFUSED_JOIN_TOKEN, "it is used up"),
                  waits ? -EKEYREJECTED : -EIDRM, "after a refusal, another start is %s",
                  waits ? "of use to a service that reads a new join token" : "of no use");
    }
    site_close(site);
}

static void test_trial_of_key(void)
{
    struct site *site = site_open(1, 0, 1);
    struct machine *machine = site->machines[2];
    machine_invite(machine, first);
    machine_begin(machine, MEMBERSHIP_CHECK_KEY);
    tap_equal(refuse(machine, PEER_REFUSED_KEY, ""), -ENOKEY,
              "a learner finds out that it lacks the key");

    machine->data.is_invited = true;
    machine_begin(machine, MEMBERSHIP_SERVE);
    tap_ok(refuse(machine, PEER_REFUSED_CLUSTER, "") == 0 && machine->data.identity == 102 &&
               !machine->data.is_invited,
           "a learner whose key is good after all keeps its identity");
    machine->data.is_invited = true;
    machine_begin(machine, MEMBERSHIP_SERVE);
    tap_equal(refuse(machine, PEER_REFUSED_HANDSHAKE, "has another key"), 0,
              "a learner that reaches no lockfs node keeps its place");

    machine->data.is_invited = true;
    machine_begin(machine, MEMBERSHIP_SERVE);
    tap_ok(refuse(machine, PEER_REFUSED_KEY, "") == MEMBERSHIP_ASKS &&
               machine->run.peers.options.id == PEER_JOINING,
           "a learner whose key all refuse asks to join anew");
    tap_ok(refuse(machine, PEER_REFUSED_KEY, "") == -ENOKEY &&
               machine_said(machine, "lacks the key") && machine->file.id == 2 &&
               machine->data.has_log,
           "a learner with a void join token stops, says why, and keeps its data");
    site_close(site);
}

int main(void)
{
    test_voter();
    test_learner();
    test_rounds();
    test_former_member();
    test_trial_of_key();
    return tap_done();
}
