/*
 * Tests what a stopping daemon stores for its next start, and whether it restarts immediately
 * (fs/membership/stop.c).
 */
#include <errno.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { JOB = 7 };

static const char *const elsewhere[] = {"10.1.0.1", NULL};

static unsigned drain_events;

/* Starts the learner of a site of its own. */
static struct machine *start_learner(bool takes_over)
{
    struct machine *machine = site_open(1, 0, 1)->machines[2];
    machine->config.takes_over = takes_over;
    machine_invite(machine, elsewhere);
    machine_start(machine);
    return machine;
}

static void act(struct machine *machine, enum node_action_type type)
{
    machine_act(machine, (struct node_action){.type = type});
    machine_end_turn(machine);
}

static void tell_of_removal(struct machine *machine)
{
    membership_refused(machine->run.membership, 1, PEER_REFUSED_REMOVED, "");
    machine_end_turn(machine);
}

static void test_outdated(void)
{
    struct machine *machine = start_learner(false);
    membership_note_stop(machine->run.membership);
    act(machine, NODE_ACTION_OUTDATED);
    tap_ok(!membership_starts_over(machine->run.membership) && machine->file.outdated,
           "a learner that was told to stop stores its retirement, but does not start over");
    site_close(machine->site);

    struct site *site = site_open_running(3, 0, 0);
    machine = site->machines[2];
    act(machine, NODE_ACTION_OUTDATED);
    tap_ok(machine->file.outdated && machine->run.exit_code == EXIT_UNAVAILABLE &&
               !machine_said(machine, "cannot be written"),
           "an outdated voter marks its data, and stops");
    machine = site->machines[3];
    machine->store_error = -ENOSPC;
    act(machine, NODE_ACTION_OUTDATED);
    tap_ok(machine->run.has_stopped && machine_said(machine, "cannot be written"),
           "an outdated voter stops, and says so if it cannot mark its data");
    site_close(site);
}

static void count_drains(void *context, struct node_event *event)
{
    struct machine *machine = context;
    machine->run.events |= UINT64_C(1) << event->type;
    drain_events += event->type == NODE_EVENT_DRAIN;
}

static const struct node_reply *call(struct nodes *nodes, uint32_t at, struct node_request request)
{
    const struct relative job = {.process = {.pid = JOB, .start = 10 * (uint64_t)JOB}};
    const struct node_needs needs = node_needs_of(nodes_at(nodes, at)->node, &request);
    const struct lineage lineage = {
        .ancestors = {job}, .count = 1, .named = job, .number = needs.number, .may_signal = true};
    request.lineage = needs.lineage ? &lineage : NULL;
    const uint32_t slot = nodes_ask(nodes, at, request, JOB);
    nodes_wait(nodes, at, slot, NODES_TIMEOUT_MS);
    return nodes_reply(nodes, at, slot);
}

/* A job makes a lockfile, and writes its pid into that. */
static void make_lockfile(struct nodes *nodes, uint32_t at)
{
    nodes_set(nodes, 1, ".lockfs", "settings", "fence on");
    nodes_mkdir(nodes, 1, "l");
    nodes_set(nodes, 1, "l", ".release", "never");
    const struct node_reply *reply =
        call(nodes, at,
             (struct node_request){.op = NODE_OP_CREATE,
                                   .inode = nodes_lock(nodes, at, "l"),
                                   .name = {"j.lock", 6},
                                   .mode = 0644,
                                   .open = {.exclusive = true, .write = true}});
    const struct nodes_file file = {at, reply->inode, reply->handle};
    call(nodes, at,
         (struct node_request){.op = NODE_OP_WRITE,
                               .inode = file.inode,
                               .handle = file.handle,
                               .write.data = {"7\n", 2}});
    nodes_release(nodes, &file);
    nodes_run(nodes, NODES_ELECTION_MS);
}

static void test_removal(void)
{
    struct machine *machine = start_learner(false);
    machine->io.step = count_drains;
    tap_ok(!membership_rejoins(machine->run.membership), "a member does not join anew");
    tell_of_removal(machine);
    tap_ok(drain_events == 2 && !machine_stepped(machine, NODE_EVENT_QUIT),
           "a removed node ends its waits and its claims by two drains");
    machine_begin(machine, MEMBERSHIP_CHECK_KEY);
    tap_ok(!membership_rejoins(machine->run.membership),
           "a start that has ended before it had a node is not repeated");
    site_close(machine->site);

    machine = start_learner(false);
    make_lockfile(machine->site->nodes, 2);
    tell_of_removal(machine);
    tap_ok(machine_stepped(machine, NODE_EVENT_QUIT),
           "a removed node ends the jobs that hold lockfiles");
    site_close(machine->site);
}

static const struct {
    const char *label;
    struct member_view record;
    bool rejoins;
} removals[] = {
    {"an ordinary member stays away", {.leaves = true}, false},
    {"an ephemeral member that has not heard why it was removed joins anew",
     {.ephemeral = true},
     true},
    {"an ephemeral member that was removed for being down joins anew",
     {.ephemeral = true, .leaves = true, .expired = true},
     true},
    {"an ephemeral member that the operator has removed stays away",
     {.ephemeral = true, .leaves = true},
     false},
};

static void set_record(const struct machine *machine, struct member_view record)
{
    record.id = machine->id;
    *machine_record(machine, machine->id) = record;
}

/* After a live restart, the new worker continues the session of the previous one. */
static void test_joining_anew(void)
{
    for (size_t i = 0; i < sizeof removals / sizeof *removals; i++) {
        struct machine *machine = start_learner(true);
        set_record(machine, removals[i].record);
        tell_of_removal(machine);
        tap_equal(membership_rejoins(machine->run.membership), removals[i].rejoins, "%s",
                  removals[i].label);
        site_close(machine->site);
    }
}

static const struct {
    const char *label;
    struct member_view record;
    bool drains; /* otherwise it hands over */
    bool has_left;
} stops[] = {
    {"an ephemeral member that has left by its stop stores that",
     {.ephemeral = true, .leaves = true},
     true,
     true},
    {"an ephemeral member that could not leave keeps its place", {.ephemeral = true}, true, false},
    {"a reload does not store a removal", {.ephemeral = true, .leaves = true}, false, false},
    {"an ordinary member that is to leave can start again", {.leaves = true}, true, false},
};

static void test_drained(void)
{
    for (size_t i = 0; i < sizeof stops / sizeof *stops; i++) {
        struct machine *machine = start_learner(false);
        set_record(machine, stops[i].record);
        if (stops[i].drains)
            membership_note_drain(machine->run.membership);
        act(machine, NODE_ACTION_DRAINED);
        tap_ok(machine->run.exit_code == EXIT_DONE && machine->file.removed == stops[i].has_left,
               "%s", stops[i].label);
        site_close(machine->site);
    }
}

static void fail(struct machine *machine, bool fenced)
{
    machine_act(machine, (struct node_action){.type = NODE_ACTION_FAILED,
                                              .failed = {.reason = "broken", .fenced = fenced}});
}

static void test_failures(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    fail(m[1], true);
    tap_ok(m[1]->file.outdated && membership_starts_over(m[1]->run.membership) &&
               !machine_said(m[1], "stopping"),
           "a node that finds another daemon under its id retires");
    const unsigned stores = m[1]->stores;
    fail(m[1], true);
    tap_equal(m[1]->stores, stores, "a node retires only once");
    fail(m[2], false);
    tap_ok(m[2]->run.exit_code == EXIT_FAILED && !m[2]->file.outdated,
           "a node that fails for another reason only stops");
    tell_of_removal(m[3]);
    fail(m[3], true);
    tap_ok(!m[3]->file.outdated, "a removed node does not retire");
    site_close(site);
}

int main(void)
{
    test_outdated();
    test_removal();
    test_joining_anew();
    test_drained();
    test_failures();
    return tap_done();
}
