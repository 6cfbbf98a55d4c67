/*
 * Scripted faults against read leases, for the profile `read-leases`. A read lease lets a follower
 * answer reads locally; in return, the leader's commits wait for that follower. Most faults hit a
 * current leaseholder, and all are things that a real network, disk, scheduler or operator could
 * do. L1, L2 and so on are the rules in raft/read_leases.c that they test.
 */
#include "sim.h"

enum { LEARNERS_WANTED = 2 };

static uint64_t election_us(const struct sim *sim)
{
    return 1000 * (uint64_t)sim->plan.election_ms;
}

/* Returns a time by which the current read leases have ended, and often an election too. */
static uint64_t a_while_later_us(struct sim *sim)
{
    return sim->now_us + rng_between(&sim->rng, election_us(sim) * 2 / 3, 3 * election_us(sim));
}

static bool has_keyed_read_lease(const struct server *server)
{
    uint64_t index;

    return server_knows_keyed_index(server, NULL, 0, &index);
}

/* Returns a random server that holds a read lease, or NULL. */
static struct server *draw_leaseholder(struct sim *sim)
{
    struct server *leaseholders[SIM_SERVERS_MAX] = {NULL};
    size_t count = 0;
    uint64_t index;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (!server_leads(&sim->servers[slot]) &&
            (server_knows_read_index(&sim->servers[slot], &index) ||
             has_keyed_read_lease(&sim->servers[slot])))
            leaseholders[count++] = &sim->servers[slot];
    return count == 0 ? NULL : leaseholders[rng_below(&sim->rng, count)];
}

static bool is_voter(const struct server *server)
{
    const struct machine *newest = &server->sim->oracles.newest;

    for (uint32_t i = 0; i < newest->members_count; i++)
        if (newest->members[i].id == server->id)
            return newest->members[i].voter;
    return false;
}

/* Sets the end of the cuts between two servers, in both directions. */
static void set_cut(struct sim *sim, unsigned a, unsigned b, uint64_t until_us)
{
    sim->network.cut_until[a][b] = sim->network.cut_until[b][a] = until_us;
}

/*
 * Deposing a leader (L7). The aim is that a leader learns of a later term while a read lease that
 * it has granted is still valid, and is asked for its vote by a candidate with a complete log.
 *
 * This requires that the candidate wins a majority of pre-votes, and that the leader regains its
 * own lease afterwards. So the leader's messages are dropped for a while, and duplicated
 * acknowledgements keep it from stepping down. The first candidate is then isolated until the
 * leader has granted another read lease.
 */

static void deposal_continue_in(struct sim *sim)
{
    schedule_add(sim, sim->now_us + election_us(sim) / 30, (struct event){.type = EVENT_DEPOSAL});
}

static void deposal_go_on(struct sim *sim, int step, uint64_t us)
{
    trace_say(sim, &sim->servers[sim->deposal.leader], "step %llu of a deposal", (uint64_t)step, 0,
              0);
    sim->deposal.step = step;
    sim->deposal.until_us = sim->callers.quiet_until = sim->now_us + us;
}

static void deposal_begin(struct server *leader)
{
    struct sim *sim = leader->sim;

    sim->deposal.leader = leader->slot;
    deposal_go_on(sim, DEPOSAL_QUIET, election_us(sim) / 2);
    deposal_continue_in(sim);
}

void deposal_end(struct sim *sim)
{
    message_unref(sim->deposal.acknowledgement);
    message_unref(sim->deposal.vote);
    sim->deposal = (struct deposal){.step = DEPOSAL_NONE};
}

static void keep(struct message **kept, struct message *message)
{
    message_unref(*kept);
    *kept = message;
    message->refs++;
}

static void repeat(struct sim *sim, struct message *message)
{
    if (message == NULL)
        return;
    message->refs++;
    network_deliver_soon(sim, message);
}

void deposal_sees(struct server *server, struct message *message)
{
    struct sim *sim = server->sim;
    struct deposal *deposal = &sim->deposal;
    const bool is_to_leader = message->raft.to == sim->servers[deposal->leader].id;

    if (deposal->step == DEPOSAL_QUIET && message->raft.type == RAFT_MESSAGE_APPEND_REPLY &&
        is_to_leader && is_voter(server))
        keep(&deposal->acknowledgement, message);
    if (deposal->step != DEPOSAL_UNHEARD || message->raft.type != RAFT_MESSAGE_VOTE)
        return;
    adversary_cut_off(server, deposal->until_us + 2 * election_us(sim));
    if (!is_to_leader)
        return;
    keep(&deposal->vote, message);
    deposal->candidate = server->slot;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (slot != server->slot)
            set_cut(sim, deposal->leader, slot, 0);
    deposal_go_on(sim, DEPOSAL_HIDDEN, 2 * election_us(sim));
}

void deposal_event(struct sim *sim)
{
    struct deposal *deposal = &sim->deposal;
    struct server *leader = &sim->servers[deposal->leader];
    struct server *leaseholder = deposal->step == DEPOSAL_HIDDEN ? draw_leaseholder(sim) : NULL;

    if (deposal->step == DEPOSAL_NONE)
        return;
    if (!server_leads(leader) ||
        (deposal->step != DEPOSAL_QUIET && sim->now_us >= deposal->until_us)) {
        if (deposal->step == DEPOSAL_OPEN) {
            sim->stats->grantors_deposed += !server_leads(leader);
            repeat(sim, deposal->vote);
        }
        sim->callers.quiet_until = 0;
        deposal_end(sim);
        return;
    }
    if (deposal->step == DEPOSAL_QUIET &&
        sim->now_us + election_us(sim) / 10 >= deposal->until_us) {
        deposal_go_on(sim, DEPOSAL_UNHEARD, 3 * election_us(sim));
        for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
            network_cut(sim, deposal->leader, slot, deposal->until_us);
    } else if (deposal->step == DEPOSAL_UNHEARD) {
        repeat(sim, deposal->acknowledgement);
    } else if (leaseholder != NULL) {
        set_cut(sim, deposal->leader, deposal->candidate, 0);
        adversary_cut_off(leaseholder, a_while_later_us(sim));
        deposal_go_on(sim, DEPOSAL_OPEN, election_us(sim));
    }
    deposal_continue_in(sim);
}

/* Faults that take a single step */

/* Isolates the leader together with one leaseholder, which keeps asking it for read leases (L1). */
static void make_island(struct server *leader, struct server *leaseholder)
{
    struct sim *sim = leader->sim;
    const uint64_t until_us = sim->now_us + 3 * election_us(sim);

    adversary_cut_off(leader, until_us);
    adversary_cut_off(leaseholder, until_us);
    set_cut(sim, leader->slot, leaseholder->slot, 0);
}

/* Delays the leader's grants by about the length of a read lease, and then isolates the leaseholder
 * (L1). */
static void delay_answers(struct server *leaseholder)
{
    struct sim *sim = leaseholder->sim;

    sim->network.session_delay_us[leaseholder->slot] = rng_below(&sim->rng, election_us(sim));
    sim->network.session_delay_until[leaseholder->slot] = a_while_later_us(sim);
    schedule_add(sim, sim->network.session_delay_until[leaseholder->slot],
                 (struct event){.type = EVENT_STRIKE,
                                .slot = leaseholder->slot,
                                .boot = leaseholder->boot,
                                .strike = STRIKE_ISOLATE});
}

/* Restarts the leader before the read leases that it has granted end (L9). If it is the only voter,
 * and a snapshot covers all membership changes, it leads again at once. */
static void restart_grantor(struct server *leader, struct server *leaseholder)
{
    struct sim *sim = leader->sim;

    if (rng_below(&sim->rng, 2) == 0)
        adversary_cut_off(leaseholder, a_while_later_us(sim));
    server_crash(leader, sim->now_us + rng_skewed(&sim->rng, 100, election_us(sim) / 4));
}

/* Asks the leader to add a learner. Returns false if there are enough learners already. */
static bool add_learner(struct server *leader)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_last_index(raft), members);
    bool is_member[SIM_SERVERS_MAX] = {false};
    size_t learners = 0;

    for (size_t i = 0; i < count; i++) {
        const struct server *member = server_by_id(sim, members[i].id);
        learners += !members[i].voter;
        if (member != NULL)
            is_member[member->slot] = true;
    }
    if (learners >= LEARNERS_WANTED || sim->ids + 1 >= SIM_IDS_MAX)
        return false;
    faults_tidy_members(sim);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        /* A node that has left cannot join again. */
        if (is_member[slot] || (sim->options.nodes && server->was_member))
            continue;
        if (server->state == SERVER_UNUSED)
            server_create(sim, slot, false);
        faults_ask_change(leader, RAFT_CHANGE_ADD_LEARNER, server->id);
        return true;
    }
    return false;
}

/* Drops a second member while the read lease of a removed one is still valid (L9). The leader
 * accepts no second membership change before the first is committed, so the only way is to replace
 * that member with its clone. */
static void replace_another(struct server *leader, const struct server *removed)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_last_index(raft), members);
    const uint64_t id = members[rng_below(&sim->rng, count)].id;

    if (id != leader->id && id != removed->id)
        server_post(leader,
                    (struct item){.type = ITEM_CALL, .call = {.type = CALL_CLONED, .to = id}});
}

static void strike_leaseholder(struct server *leader, struct server *leaseholder)
{
    struct sim *sim = leader->sim;
    const bool is_only_voter = raft_is_only_voter(sim->kind->get_raft(leader));

    switch (rng_below(&sim->rng, 12)) {
    case 0: /* commits must wait until the read lease ends, but no longer (L1 to L3) */
        adversary_isolate(leaseholder, a_while_later_us(sim));
        break;
    case 1: /* the leaseholder keeps reading while its disk hangs */
        leaseholder->disk.stuck_until_us = a_while_later_us(sim);
        break;
    case 2:
        server_stop_clock(leaseholder, a_while_later_us(sim));
        break;
    case 3: /* only a node, not the plain core, distrusts its leader lease after a clock stop */
        server_stop_clock(sim->kind->trusts_clock != NULL ? leader : leaseholder,
                          a_while_later_us(sim));
        break;
    case 4:
        delay_answers(leaseholder);
        break;
    case 5: /* remove the leaseholder while its lease is valid (L9) */
        faults_ask_change(leader, RAFT_CHANGE_REMOVE, leaseholder->id);
        if (sim->kind == &server_raft)
            replace_another(leader, leaseholder);
        break;
    case 6:
        restart_grantor(leader, leaseholder);
        break;
    case 7: /* the leaseholder does not learn of the next leader (L6) */
        adversary_cut_off(leaseholder, a_while_later_us(sim));
        callers_transfer(leader);
        break;
    case 8:
    case 9:
        if (is_only_voter)
            restart_grantor(leader, leaseholder);
        else
            make_island(leader, leaseholder);
        break;
    default:
        if (is_only_voter)
            server_post(leader, (struct item){.type = ITEM_CALL, .call = {.type = CALL_SNAPSHOT}});
        else
            deposal_begin(leader);
        break;
    }
}

/* Hangs the disk of a server with a keyed read lease, while a member is removed and new commands
 * may write the leased keys (L9, L10). Removing an older member also moves the leaseholder's record
 * in the leader's array of peers. */
static void strike_keyed(struct server *leader, struct server *leaseholder)
{
    struct sim *sim = leader->sim;
    const struct server *other = &sim->servers[rng_below(&sim->rng, SIM_SERVERS_MAX / 2)];
    const bool moves =
        other->state != SERVER_UNUSED && other != leader && other->id < leaseholder->id;

    leaseholder->disk.stuck_until_us = a_while_later_us(sim);
    faults_ask_change(leader, RAFT_CHANGE_REMOVE, moves ? other->id : leaseholder->id);
    callers_propose(leader, 8);
}

void read_leases_strike(struct sim *sim)
{
    struct server *leader = sim_leader(sim);
    struct server *leaseholder = draw_leaseholder(sim);

    if (leader == NULL || sim->deposal.step != DEPOSAL_NONE)
        return;
    if ((leaseholder == NULL || rng_below(&sim->rng, 4) == 0) && add_learner(leader))
        return;
    if (leaseholder != NULL && has_keyed_read_lease(leaseholder) && rng_below(&sim->rng, 3) == 0)
        strike_keyed(leader, leaseholder);
    else if (leaseholder != NULL)
        strike_leaseholder(leader, leaseholder);
}
