/*
 * Tests the new node's side of a join (fs/membership/join.c): which addresses it asks, how long it
 * keeps trying, and which answers it accepts. The test acts as the existing member.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { RECORD_WAIT_MS = 30000, NEW_ID = 9 };

static const char *const numeric[] = {"10.1.0.1", NULL};
static const char *const named[] = {"two", NULL};

static struct cluster offered;
static struct membership_io usual;
static bool has_discarded;

/* Each machine has a site of its own, with a voter, a spare and two learners. */
static struct machine *invited(uint64_t id, const char *const *hosts)
{
    struct site *site = site_open(1, 1, 2);
    struct machine *machine = id ? site->machines[id] : site_add(site);
    machine_invite(machine, hosts);
    usual = machine->io;
    return machine;
}

static struct machine *removed(uint64_t id)
{
    struct machine *machine = invited(id, numeric);
    machine->file.removed = true;
    return machine;
}

static void pass(const struct machine *machine, uint64_t ms)
{
    nodes_pass(machine->site->nodes, ms);
}

static void refuse(const struct machine *machine, enum peer_refusal refusal, const char *reason)
{
    membership_refused(machine->run.membership, machine->run.peers.first.id, refusal, reason);
}

static int go_on(const struct machine *machine)
{
    return membership_continue(machine->run.membership);
}

/* Nobody answers until the round is over. Returns what follows it. */
static int silent_round(const struct machine *machine, int result)
{
    for (; result == MEMBERSHIP_ASKS; result = go_on(machine))
        membership_unreachable(machine->run.membership, "no answer");
    return result;
}

/* Whom it asks */

/* Returns the addresses of a start's first round, each with a blank after it. */
static const char *asked_by(struct machine *machine)
{
    static char asked[1024];
    size_t len = 0;
    asked[0] = '\0';
    for (int result = machine_begin(machine, MEMBERSHIP_SERVE); result == MEMBERSHIP_ASKS;
         result = go_on(machine)) {
        const struct peer_address *address = &machine->run.peers.first.address;
        len += (size_t)snprintf(asked + len, sizeof asked - len, "%s:%d ", address->host,
                                address->port);
        membership_unreachable(machine->run.membership, "no answer");
    }
    return asked;
}

static void check_asked(struct machine *machine, const char *addresses, const char *label)
{
    const char *asked = asked_by(machine);
    if (!tap_ok(strcmp(asked, addresses) == 0, "%s", label))
        printf("# asked: %s\n", asked);
    site_close(machine->site);
}

static void test_addresses(void)
{
    struct machine *machine = removed(2);
    strcpy(machine_stored(machine, 3)->address, "10.0.0.3:7101");
    check_asked(machine, "10.1.0.1:7101 10.0.0.1:7101 ",
                "a former member asks neither itself nor a learner");
    machine = removed(2);
    machine->join_token.cluster++;
    check_asked(machine, "10.1.0.1:7101 ", "the members of another cluster are not asked");
    machine = removed(3);
    strcpy(machine_stored(machine, 1)->address, "10.1.0.1:7102");
    strcpy(machine_stored(machine, 2)->address, "10.0.0.2:0");
    check_asked(machine, "10.1.0.1:7101 10.1.0.1:7102 ",
                "another port of the same host is asked, and an address without a port is not");

    machine = removed(2);
    for (uint64_t id = 5; id < 50; id++) {
        struct cluster_member *member = &machine->file.members[machine->file.members_count++];
        *member = (struct cluster_member){.id = id, .identity = id};
        snprintf(member->address, sizeof member->address, "10.0.0.%d:7101", (int)id);
    }
    const char *asked = asked_by(machine);
    tap_ok(strstr(asked, "10.0.0.35:") && !strstr(asked, "10.0.0.34:"),
           "a round has sixteen addresses at most");
    site_close(machine->site);
}

static int refuse_open(void *context, const struct peers_options *options, char *message,
                       size_t size, struct peers **ret_peers)
{
    usual.open(context, options, message, size, ret_peers);
    snprintf(message, size, "too many files");
    return -EMFILE;
}

static void test_questions(void)
{
    struct machine *machine = invited(3, numeric);
    const struct peers *peers = &machine->run.peers;
    tap_ok(machine_begin(machine, MEMBERSHIP_CHECK_KEY) == MEMBERSHIP_ASKS &&
               peers->options.id == 3 && peers->options.keys && peers->first.id == PEER_ANYONE,
           "a learner tries its own key, under its id, on whoever has the address");
    tap_ok(silent_round(machine, MEMBERSHIP_ASKS) == 0 && !machine->run.log[0],
           "a trial of the key that reaches nobody is silent");
    machine_begin(machine, MEMBERSHIP_CHECK_KEY);
    refuse(machine, PEER_REFUSED_KEY, "");
    go_on(machine);
    refuse(machine, PEER_REFUSED_CLUSTER, "");
    tap_equal(go_on(machine), 0, "one member that accepts a key outweighs one that refuses it");
    machine->io.open = refuse_open;
    tap_ok(machine_begin(machine, MEMBERSHIP_CHECK_KEY) == 0 && !machine->run.log[0],
           "a key that cannot be tried counts as good");
    machine->file.removed = true;
    tap_ok(machine_begin(machine, MEMBERSHIP_SERVE) == -EIO &&
               machine_said(machine, "cannot join: too many files"),
           "a join fails if no connection can be begun");
    site_close(machine->site);
}

/* For how long */

static void test_patience(void)
{
    struct machine *machine = invited(0, numeric);
    nodes_at(machine->site->nodes, 1)->now_ms = 1;
    tap_equal(silent_round(machine, machine_begin(machine, MEMBERSHIP_TRY_JOIN)), -EHOSTUNREACH,
              "a single attempt that nobody answers ends at once, also just after a boot");
    machine_begin(machine, MEMBERSHIP_TRY_JOIN);
    refuse(machine, PEER_REFUSED_YET, "It is busy.");
    tap_ok(go_on(machine) == MEMBERSHIP_PAUSES && machine_said(machine, "says: It is busy."),
           "even a single attempt waits for a member that has answered");
    machine->run.log[0] = '\0';
    go_on(machine);
    refuse(machine, PEER_REFUSED_YET, "It is busy.");
    tap_ok(go_on(machine) == MEMBERSHIP_PAUSES && !machine->run.log[0],
           "the reason for a wait is reported once");
    pass(machine, RECORD_WAIT_MS + 1);
    tap_equal(silent_round(machine, go_on(machine)), -EHOSTUNREACH,
              "a single attempt ends when the member has been gone for 30 s");
    site_close(machine->site);

    for (uint64_t id = 0; id <= 3; id += 3) {
        machine = id ? removed(id) : invited(0, numeric);
        const int result = machine_begin(machine, MEMBERSHIP_SERVE);
        pass(machine, RECORD_WAIT_MS + 1);
        tap_equal(silent_round(machine, result), MEMBERSHIP_PAUSES,
                  "a %s machine waits for its cluster without a limit", id ? "removed" : "new");
        site_close(machine->site);
    }

    machine = invited(3, numeric);
    machine->data.is_invited = true;
    machine_begin(machine, MEMBERSHIP_SERVE);
    while (machine->run.peers.options.id != PEER_JOINING) {
        refuse(machine, PEER_REFUSED_KEY, "");
        go_on(machine);
    }
    tap_equal(silent_round(machine, MEMBERSHIP_ASKS), MEMBERSHIP_PAUSES,
              "a learner without the key waits for its cluster");
    pass(machine, RECORD_WAIT_MS + 1);
    tap_equal(silent_round(machine, go_on(machine)), -EHOSTUNREACH,
              "a learner without the key gives up after 30 s, so that its key is tried again");
    site_close(machine->site);
}

/* The port */

static bool announces(const struct machine *machine, const char *address)
{
    struct peer_hello hello = {.from = PEER_JOINING, .to = PEER_JOINING};
    membership_make_hello(machine->run.membership, &hello);
    return hello.carried.len == strlen(address) &&
           memcmp(hello.carried.data, address, hello.carried.len) == 0 &&
           hello.was_reached == (address[0] && machine->was_probed);
}

static const struct {
    const char *label;
    const char *member;
    const char *listen_option;
    const char *address_option;
    const char *listens;
    const char *announces;
} ports[] = {
    {"a member on the network gets a port on all addresses", "10.1.0.1", "", "", "0.0.0.0:7101",
     "0.0.0.0:7101"},
    {"a member on this machine gets a port that the network does not reach", "127.0.0.1", "", "",
     "127.0.0.1:7101", "127.0.0.1:7101"},
    {"--listen chooses the port", "10.1.0.1", "10.0.0.8:9", "", "10.0.0.8:9", "10.0.0.8:9"},
    {"--address opens the port to the network, though the join token leads into a tunnel",
     "127.0.0.1", "", "10.0.0.8:9", "0.0.0.0:7101", "10.0.0.8:9"},
    {"--address does not change the family of the port", "10.1.0.1", "", "[2001:db8::8]:9",
     "0.0.0.0:7101", "[2001:db8::8]:9"},
};

static const char *refuse_port(void *context, const char *address)
{
    (void)context;
    (void)address;
    return "the port is taken";
}

static void test_ports(void)
{
    for (size_t i = 0; i < sizeof ports / sizeof *ports; i++) {
        struct machine *machine = invited(0, (const char *const[]){ports[i].member, NULL});
        machine->config.listen = ports[i].listen_option;
        machine->config.address = ports[i].address_option;
        machine_begin(machine, MEMBERSHIP_JOIN);
        refuse(machine, PEER_REFUSED_UNREACHED, "");
        tap_ok(strcmp(machine->run.listens, ports[i].listens) == 0 &&
                   announces(machine, ports[i].announces),
               "%s", ports[i].label);
        site_close(machine->site);
    }

    struct machine *machine = invited(0, numeric);
    machine->was_probed = true;
    machine_begin(machine, MEMBERSHIP_JOIN);
    tap_ok(announces(machine, ""), "a node without a port announces none, and claims no probe");
    machine->was_probed = false;
    refuse(machine, PEER_REFUSED_UNREACHED, "");
    pass(machine, LIMIT_PEER_PROBE_MS - 1);
    refuse(machine, PEER_REFUSED_UNREACHED, "");
    tap_ok(!machine->run.has_hung_up, "a node waits for a slow probe");
    machine->was_probed = true;
    pass(machine, 1);
    refuse(machine, PEER_REFUSED_UNREACHED, "");
    tap_ok(!machine->run.has_hung_up, "a probe that arrives at the last moment counts");
    machine->io.listen_for_probe = refuse_port;
    machine_begin(machine, MEMBERSHIP_JOIN);
    refuse(machine, PEER_REFUSED_UNREACHED, "");
    tap_ok(go_on(machine) == -EIO &&
               machine_said(machine, "the port is taken; choose another address"),
           "a join fails if the port cannot be opened");
    site_close(machine->site);
}

/* The welcome */

/* Begins a join, and makes `offered` a valid answer of node 1 to it. */
static struct machine *ask_to_join(struct machine *machine)
{
    machine_begin(machine, MEMBERSHIP_JOIN);
    cluster_copy(&offered, &machine->site->machines[1]->file);
    offered.id = NEW_ID;
    offered.listen[0] = '\0';
    offered.members[offered.members_count++] =
        (struct cluster_member){.id = NEW_ID, .identity = machine->data.identity};
    return machine;
}

static int welcome(const struct machine *machine, uint64_t from)
{
    static char carried[LIMIT_PEER_CARRIED_BYTES];
    const struct peer_welcome answer = {
        .from = from, .carried = {carried, cluster_encode(&offered, carried, sizeof carried)}};
    membership_welcomed(machine->run.membership, PEER_JOINING, &answer);
    return go_on(machine);
}

static void check_nonsense(const struct machine *machine, const char *what)
{
    tap_ok(welcome(machine, 1) == -EIO && machine_said(machine, "invalid description") &&
               !machine->stores && machine->data.has_log,
           "a welcome %s is refused, and the old data stay", what);
}

static void test_nonsense(void)
{
    struct machine *machine = ask_to_join(removed(2));
    offered.settings.ttl_ms = 0;
    check_nonsense(machine, "with invalid settings");
    ask_to_join(machine);
    offered.keys.count = 0;
    check_nonsense(machine, "without a key");
    ask_to_join(machine);
    offered.id = CLUSTER_FIRST_ID;
    offered.members[0].identity = machine->data.identity;
    check_nonsense(machine, "as the first node");
    ask_to_join(machine);
    offered.id = 2;
    check_nonsense(machine, "as another member");
    site_close(machine->site);
}

static void check_address(const char *const *hosts, uint64_t from, const char *known,
                          const char *stored, const char *label)
{
    struct machine *machine = ask_to_join(invited(0, hosts));
    snprintf(offered.members[0].address, CLUSTER_ADDRESS_BYTES, "%s", known);
    tap_ok(welcome(machine, from) == 0 && strcmp(machine_stored(machine, 1)->address, stored) == 0,
           "%s", label);
    site_close(machine->site);
}

static void test_address_of_member(void)
{
    check_address(numeric, 1, "web1:7101", "10.1.0.1:7101",
                  "a dialled address replaces the name that the member has for itself");
    check_address(named, 1, "10.0.0.1:7101", "10.2.0.1:7101",
                  "the address behind a dialled name replaces the member's own address");
    check_address(named, 1, "", "10.2.0.1:7101",
                  "a member without an address gets the dialled one");
    check_address(named, 1, "web1:7101", "web1:7101", "a member that a name led to keeps its name");
    check_address(numeric, 7, "10.0.0.1:7101", "10.0.0.1:7101",
                  "the welcome of a member that it does not list moves no other member");
}

static int note_change(void *context, enum membership_change change)
{
    has_discarded = has_discarded || change == MEMBERSHIP_FINISH_JOIN_AND_DISCARD;
    return usual.change_data(context, change);
}

static void test_old_data(void)
{
    struct machine *machine = removed(2);
    machine->file.number++;
    machine->io.change_data = note_change;
    tap_ok(welcome(ask_to_join(machine), 1) == 0 && !has_discarded && !machine->run.log[0],
           "the data of another cluster are set aside, and not deleted");
    tap_ok(!machine->file.listen[0], "a node that was asked for no port stores none");
    machine->file.removed = true;
    tap_ok(welcome(ask_to_join(machine), 1) == 0 && has_discarded,
           "old data of the same cluster are deleted");
    site_close(machine->site);

    machine = ask_to_join(removed(2));
    machine->change_error = -EROFS;
    tap_ok(welcome(machine, 1) == -EIO && machine->file.id == 2,
           "a new id is not stored beside an old log");
    site_close(machine->site);
}

static void test_anew(void)
{
    struct machine *machine = invited(3, numeric);
    machine->data.is_invited = true;
    ask_to_join(machine);
    while (machine->run.peers.options.id != PEER_JOINING) {
        refuse(machine, PEER_REFUSED_KEY, "");
        go_on(machine);
    }
    offered.members[offered.members_count - 1].identity = machine->data.identity;
    tap_ok(welcome(machine, 1) == 0 && machine->file.id == NEW_ID &&
               machine_said(machine, "'lockfs member remove 3'"),
           "a learner without the key joins anew, and names its former place");
    site_close(machine->site);
}

int main(void)
{
    test_addresses();
    test_questions();
    test_patience();
    test_ports();
    test_nonsense();
    test_address_of_member();
    test_old_data();
    test_anew();
    return tap_done();
}
