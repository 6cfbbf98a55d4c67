/*
 * Tests how a retired data directory replaces itself with a new member (rule C15), with the real
 * code of both that node and the voter that admits it.
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { VOTER = 3, SPARE = 4, LEARNER = 5, SUCCESSOR = 6, JOIN_TOKEN = 5 };

static const char *const first[] = {"10.0.0.1", NULL};
static struct site *site;

static void order(struct command command)
{
    nodes_event(
        site->nodes, 1,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_run(site->nodes, 100);
}

static void invite(uint64_t number, bool is_learner)
{
    order((struct command){
        .type = COMMAND_INVITE,
        .invite = {
            .number = number, .uses = 1, .valid_ms = JOIN_TOKEN_FOR_EVER, .learner = is_learner}});
}

static const struct lock_table *table(void)
{
    return node_table(nodes_at(site->nodes, 1)->node);
}

/* Opens a cluster whose members all have records. The member `silent`, if any, has stopped pinging.
 */
static void open_site(uint64_t silent)
{
    site = site_open_running(3, 1, 1);
    for (uint64_t id = 1; id <= SPARE; id++) {
        struct node_io_peer *peer = &nodes_at(site->nodes, 1)->peers[id - 1];
        peer->identity = 100 + id;
        peer->address = machine_stored(site->machines[1], id)->address;
    }
    site_run(site, LIMIT_PING_MS);
    invite(1, true);
    order((struct command){
        .type = COMMAND_JOIN,
        .member = {.join_token = 1, .identity = 100 + LEARNER, .address = {"10.0.0.5", 8}}});
    if (silent)
        site->machines[silent]->is_mute = true;
    site_run(site, LIMIT_SILENT_MS + LIMIT_PING_MS);
}

static struct machine *copy_of(uint64_t id)
{
    struct machine *copy = site_clone(site->machines[id]);
    copy->was_probed = true;
    return copy;
}

/* The machine sends one hello to the member `to`, and gets the answer. */
static enum peer_refusal knock(struct machine *machine, uint64_t to)
{
    struct peer_hello hello = {.from = PEER_JOINING,
                               .to = PEER_JOINING,
                               .credential = machine->run.peers.options.join_token->number};
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN, .welcome.from = to};
    membership_make_hello(machine->run.membership, &hello);
    hello.identity = machine->data.identity;
    membership_unknown_peer(site->machines[to]->run.membership, "10.0.0.8", &hello, &answer);
    if (answer.refusal == PEER_WELCOME)
        membership_welcomed(machine->run.membership, PEER_JOINING, &answer.welcome);
    else
        membership_refused(machine->run.membership, PEER_JOINING, answer.refusal, answer.reason);
    site_run(site, 100);
    return answer.refusal;
}

/* Runs a start in which the member `to` answers at every address, and returns its result. */
static int start_at(struct machine *machine, enum membership_purpose purpose, uint64_t to)
{
    int result = machine_begin(machine, purpose);
    for (int i = 0; i < 100 && result == MEMBERSHIP_ASKS; i++) {
        knock(machine, to);
        if (machine->run.has_hung_up)
            result = membership_continue(machine->run.membership);
    }
    return result;
}

static int start(struct machine *machine)
{
    return start_at(machine, MEMBERSHIP_SERVE, 1);
}

/* Whether the machine is the only new member, and takes the place of `former`, which may be 0. */
static bool succeeds(const struct machine *machine, uint64_t former)
{
    const struct member_view *record = lock_table_member(table(), SUCCESSOR);
    return machine->file.id == SUCCESSOR && lock_table_last_member(table()) == SUCCESSOR &&
           record->identity == machine->data.identity && record->replaces == former &&
           !machine->data.has_log && !machine->data.is_invited &&
           !cluster_retirement(&machine->file, machine->data.is_clone, false);
}

static void test_voter(void)
{
    open_site(VOTER);
    struct machine *copy = copy_of(VOTER);
    strcpy(copy->file.listen, "0.0.0.0:9");
    strcpy(copy->file.address, "10.0.0.50:9");
    tap_ok(start(copy) == 0 && succeeds(copy, VOTER),
           "a moved voter replaces itself under a new id");
    tap_ok(!strcmp(copy->file.listen, "0.0.0.0:9") && !strcmp(copy->file.address, "10.0.0.50:9"),
           "the successor keeps the stored port and address");
    tap_ok(!memcmp(copy->file.keys.items[0].bytes, site->machines[1]->file.keys.items[0].bytes,
                   PEER_KEY_BYTES),
           "the successor of a voter gets the cluster's key");
    tap_ok(!copy->successor && !machine_said(copy, "member remove"),
           "a replacement leaves nothing to clean up");
    struct machine *second = copy_of(VOTER);
    second->store_error = -ENOSPC;
    tap_equal(start(second), -EIO, "a refused copy fails if it cannot store its removal");
    second->store_error = 0;
    tap_ok(start(second) == -EIDRM && second->file.removed &&
               machine_said(second, "replaced already"),
           "a second copy counts as removed");

    site_run(site, 2 * LIMIT_SILENT_MS);
    copy->data.is_clone = true;
    tap_ok(start(copy) == -EAGAIN && machine_said(copy, "has not left yet"),
           "a successor cannot replace itself while its predecessor is a member");
    second = copy_of(VOTER);
    second->successor = lock_table_member(table(), SUCCESSOR)->identity;
    strcpy(machine_record(site->machines[1], SUCCESSOR)->name, "web");
    tap_equal(start(second), -EIDRM, "an attempt cannot be repeated after its successor has run");
    site_close(site);
}

static void test_learner(void)
{
    open_site(LEARNER);
    struct machine *copy = copy_of(LEARNER);
    strcpy(copy->file.invited_at[copy->file.invited_at_count++], "10.1.0.9:7101");
    tap_ok(start_at(copy, MEMBERSHIP_SERVE, SPARE) == -EAGAIN && machine_said(copy, "cannot tell"),
           "a spare admits no replacement");
    tap_ok(start(copy) == 0 && succeeds(copy, LEARNER) && cluster_is_learner(&copy->file),
           "the successor of a learner is a learner");
    tap_ok(copy->file.invited_at_count == 1 && !strcmp(copy->file.invited_at[0], "10.1.0.9:7101"),
           "the successor keeps the addresses of the first join token");
    site_close(site);
}

static bool refuse_key(const struct peer_key *key, uint64_t id, struct peer_key *ret_key)
{
    (void)id;
    *ret_key = *key;
    return false;
}

static bool signs_with(struct machine *machine, const struct peer_key *key)
{
    machine_begin(machine, MEMBERSHIP_SERVE);
    const struct join_token *own = machine->run.peers.options.join_token;
    return own->number == 2 * machine->id && memcmp(own->secret, key->bytes, PEER_KEY_BYTES) == 0;
}

static void test_own_token(void)
{
    struct peer_key key;
    site = site_open(3, 1, 1);
    struct machine *copy = copy_of(LEARNER);
    tap_ok(signs_with(copy, &copy->file.keys.items[0]),
           "a learner signs its join token with its own key");
    copy = copy_of(VOTER);
    copy->io.derive_learner_key(&copy->file.keys.items[0], VOTER, &key);
    tap_ok(signs_with(copy, &key),
           "a voter signs its join token with the learner's key for its id");
    copy->io.derive_learner_key = refuse_key;
    tap_equal(machine_begin(copy, MEMBERSHIP_SERVE), -ENOMEM,
              "a node that cannot sign its join token fails");
    site_close(site);
}

static void test_running_original(void)
{
    open_site(0);
    struct machine *copy = copy_of(LEARNER);
    machine_begin(copy, MEMBERSHIP_SERVE);
    int refusals = 0;
    while (refusals < 100 && !copy->run.has_hung_up && knock(copy, 1) == PEER_REFUSED_CLONE)
        refusals++;
    tap_equal(refusals, LIMIT_CLONE_REFUSALS,
              "the copy of a running member asks a limited number of times");
    tap_ok(membership_continue(copy->run.membership) == -EIDRM && copy->file.removed &&
               lock_table_last_member(table()) == LEARNER,
           "the copy of a running member counts as removed");
    tap_equal(start(copy_of(1)), -EIDRM, "a voter does not admit its own copy");
    copy = copy_of(LEARNER);
    invite(JOIN_TOKEN, true);
    machine_invite(copy, first);
    tap_ok(start(copy) == 0 && succeeds(copy, 0),
           "a copy with a join token joins beside its original");
    site_close(site);
}

static void test_interrupted_attempt(void)
{
    open_site(LEARNER);
    struct machine *copy = copy_of(LEARNER);
    machine_begin(copy, MEMBERSHIP_SERVE);
    knock(copy, 1);
    machine_ping(site->machines[LEARNER], site->machines[1]);
    tap_equal(knock(copy, 1), PEER_REFUSED_CLONE,
              "an original that returns stops a replacement whose join token is logged");
    site_run(site, LIMIT_OWN_JOIN_TOKEN_MS);
    tap_ok(start(copy) == 0 && succeeds(copy, LEARNER),
           "an own join token that has expired is renewed");
    order((struct command){.type = COMMAND_LEAVE, .member.id = SUCCESSOR});
    copy = copy_of(LEARNER);
    tap_ok(start(copy) == 0 && copy->file.id == SUCCESSOR + 1,
           "an own join token is renewed after its successor was removed");
    order((struct command){.type = COMMAND_LEAVE, .member.id = SPARE});
    tap_equal(start(copy_of(SPARE)), -EIDRM, "a removed member cannot return by replacing itself");
    site_close(site);
}

static void test_member_without_record(void)
{
    site = site_open(3, 1, 1);
    machine_start(site->machines[1]);
    site_run(site, LIMIT_SILENT_MS);
    struct machine *copy = copy_of(LEARNER);
    tap_ok(start(copy) == -EAGAIN && machine_said(copy, "cannot tell"),
           "a voter that has no record of a member lets its copy wait");
    site_close(site);
}

static void test_no_quorum(void)
{
    open_site(VOTER);
    struct machine *copy = copy_of(VOTER);
    nodes_cut(site->nodes, 1);
    site_run(site, 2 * NODES_TTL_MS);
    tap_ok(start(copy) == -EAGAIN && machine_said(copy, "lockfs recover"),
           "a retired node waits if the others have no quorum");
    tap_ok(start_at(copy, MEMBERSHIP_TRY_JOIN, 1) == -EHOSTUNREACH &&
               !machine_said(copy, "is retired"),
           "a further attempt ends after one round, without repeating the advice");
    tap_ok(copy->data.has_log && !copy->stores && !copy->data.is_invited,
           "a waiting node keeps its data for a recovery");
    machine_invite(copy, first);
    tap_equal(start_at(copy, MEMBERSHIP_JOIN, 1), MEMBERSHIP_PAUSES,
              "an operator's join goes on to another round");
    copy->data.is_clone = false;
    tap_ok(machine_start(copy) == 0 && machine_cluster(copy)->id == VOTER,
           "a moved node keeps its id if the operator declares it the original");
    site_close(site);
}

/* A start ends at its first failed write, so the disk is left as by a kill at that point. */
static void test_failed_writes(uint64_t id, const char *what)
{
    bool has_failed = true;
    for (unsigned write = 1; has_failed; write++) {
        open_site(id);
        struct machine *copy = copy_of(id);
        copy->failing_write = write;
        const int result = start(copy);
        has_failed = !copy->failing_write;
        if (has_failed)
            tap_ok(result == -EIO && !machine_said(copy, "member remove") && start(copy) == 0 &&
                       succeeds(copy, id),
                   "a %s completes its replacement after write %u has failed", what, write);
        else
            tap_equal(write - 1, 7, "each write of a %s was made to fail", what);
        site_close(site);
    }
}

/* A directory that has never had a log shows no loss of it when a replacement is cut short. */
static void test_copy_without_log(void)
{
    open_site(LEARNER);
    struct machine *copy = copy_of(LEARNER);
    copy->file.is_new = true;
    copy->failing_write = 6;
    tap_ok(start(copy) == -EIO && !copy->data.is_clone && start(copy) == 0 &&
               succeeds(copy, LEARNER),
           "a directory stays retired when it no longer looks like a copy");
    site_close(site);
}

static void test_operators_token(void)
{
    bool has_failed = true;
    for (unsigned write = 1; has_failed; write++) {
        open_site(0);
        struct machine *copy = copy_of(VOTER);
        invite(JOIN_TOKEN, false);
        machine_invite(copy, first);
        copy->failing_write = write;
        const int result = start_at(copy, MEMBERSHIP_JOIN, 1);
        has_failed = !copy->failing_write;
        copy->config.joins = false;
        if (has_failed)
            tap_ok(result == -EIO &&
                       (machine_begin(copy, MEMBERSHIP_SERVE) != 0 || succeeds(copy, 0)),
                   "a retired node neither founds a cluster nor uses its old id after write %u of "
                   "a join has failed",
                   write);
        else
            tap_ok(result == 0 && succeeds(copy, 0) && machine_said(copy, "member remove"),
                   "a retired node joins as a new one with an operator's join token");
        site_close(site);
    }
}

int main(void)
{
    test_voter();
    test_learner();
    test_own_token();
    test_running_original();
    test_interrupted_attempt();
    test_member_without_record();
    test_no_quorum();
    test_failed_writes(VOTER, "voter");
    test_failed_writes(LEARNER, "learner");
    test_copy_without_log();
    test_operators_token();
    return tap_done();
}
