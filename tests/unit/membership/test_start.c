/*
 * Tests how a starting daemon interprets its data directory, and when it refuses to start
 * (fs/membership/start.c).
 */
#include <errno.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static const char *const elsewhere[] = {"10.1.0.1", NULL};

/* Returns a machine that has the data of member `id`, but is not detected as a clone. */
static struct machine *twin_of(const struct site *site, uint64_t id)
{
    struct machine *twin = site_clone(site->machines[id]);
    twin->data.is_clone = false;
    return twin;
}

static bool is_refused(struct machine *machine, const char *words)
{
    const unsigned before = machine->stores;
    return machine_start(machine) < 0 && machine_said(machine, words) && machine->stores == before;
}

static void test_refusals(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine *machine = twin_of(site, 2);
    tap_ok(machine_start(machine) == 0 && !machine->stores, "an ordinary start writes nothing");
    machine->data.identity++;
    tap_ok(is_refused(machine, "different data directories"),
           "the files of two data directories are refused");
    machine = twin_of(site, 2);
    machine->load_error = -EBADMSG;
    tap_ok(is_refused(machine, "is damaged"), "a damaged file begins no new cluster");
    machine = twin_of(site, 1);
    machine->file.id = 0;
    tap_ok(is_refused(machine, "the file 'cluster' is gone"),
           "the log of a cluster does not begin another one");
    machine = site_add(site);
    machine->data.is_invited = true;
    tap_ok(is_refused(machine, "has not finished joining"),
           "a machine whose join is unfinished begins no cluster");
    site_close(site);
}

static void test_first_node(void)
{
    struct site *site = site_open(1, 0, 0);
    struct machine *machine = site_add(site);
    tap_ok(machine_start(machine) == 0 && machine->file.id == CLUSTER_FIRST_ID &&
               machine->file.number && !machine->file.is_new,
           "an empty data directory begins a cluster");
    tap_ok(!machine->run.peers.options.id, "a node that is alone opens no port");
    machine_do_task(machine, (struct node_member_task){
                                 .type = MEMBER_TASK_INVITE, .number = 3, .address = {"", 0}});
    tap_ok(machine->run.task == TASK_DONE && machine->file.listen[0],
           "the first join token opens the port for good");
    tap_ok(is_refused(site_clone(machine), "remove the file 'original'"),
           "the only voter does not start on a copy");
    site_close(site);
}

static void test_steps_by_hand(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine *member = site->machines[2];
    struct machine *machine = site_add(site);
    machine_invite(member, elsewhere);
    tap_equal(machine_begin(member, MEMBERSHIP_BEGIN), -EEXIST, "a member begins no other cluster");
    tap_ok(machine_begin(member, MEMBERSHIP_LEAVE) == -EEXIST && !member->data.is_invited,
           "a member on which others depend cannot leave for another cluster");
    tap_ok(membership_check_joined(member->run.membership),
           "a member of the join token's cluster counts as joined");

    tap_ok(machine_begin(machine, MEMBERSHIP_BEGIN) == 0 && machine->file.is_new,
           "a cluster is begun without a node");
    machine_invite(machine, elsewhere);
    tap_ok(machine_begin(machine, MEMBERSHIP_LEAVE) == 0 && machine->data.is_invited &&
               !membership_check_joined(machine->run.membership),
           "a node that is alone can leave for another cluster");
    const uint64_t number = machine->file.number;
    tap_ok(machine_begin(machine, MEMBERSHIP_BEGIN) == 0 && !machine->data.is_invited &&
               machine->file.number == number,
           "a node that was to leave can keep its cluster after all");
    site_close(site);
}

/* Returns whether a member with a join token joins anew when it is told of its removal. */
static bool rejoins(struct machine *original, bool has_session, bool drains)
{
    struct machine *machine = twin_of(original->site, original->id);
    machine_invite(machine, elsewhere);
    machine_start(machine);
    if (has_session)
        machine_act(machine, (struct node_action){.type = NODE_ACTION_READY});
    if (drains)
        membership_note_drain(machine->run.membership);
    membership_refused(machine->run.membership, 1, PEER_REFUSED_REMOVED, "");
    return membership_rejoins(machine->run.membership);
}

static void test_after_removal(void)
{
    struct site *site = site_open(1, 0, 1);
    struct machine *learner = site->machines[2];
    tap_ok(rejoins(learner, false, false),
           "a member that was removed while it was down joins anew");
    tap_ok(!rejoins(learner, true, false), "a member that is removed while it serves stays away");
    tap_ok(!rejoins(learner, false, true), "a member that is stopping does not join anew");
    site_close(site);
}

int main(void)
{
    test_refusals();
    test_first_node();
    test_steps_by_hand();
    test_after_removal();
    return tap_done();
}
