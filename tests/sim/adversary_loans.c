/*
 * Profile `loans`: faults that aim at the rules of raft/loans.c. Most of them hit a server that has
 * a loan just now. As in adversary.c, nothing is done that a network, a disk, a scheduler or an
 * operator could not do.
 */
#include "sim.h"

enum { LEARNERS_WANTED = 2 };

static uint64_t election_us(const struct sim *sim)
{
    return 1000 * (uint64_t)sim->plan.election_ms;
}

/* A time by which a loan of now is over, and often an election, too. */
static uint64_t a_while_later_us(struct sim *sim)
{
    return sim->now_us + rng_between(&sim->rng, election_us(sim) * 2 / 3, 3 * election_us(sim));
}

static bool has_keyed_loan(const struct server *server)
{
    uint64_t index;

    return server_knows_keyed_index(server, NULL, 0, &index);
}

/* NULL: nobody has a loan. */
static struct server *draw_borrower(struct sim *sim)
{
    struct server *borrowers[SIM_SERVERS_MAX] = {NULL};
    size_t count = 0;
    uint64_t index;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (!server_leads(&sim->servers[slot]) &&
            (server_knows_read_index(&sim->servers[slot], &index) ||
             has_keyed_loan(&sim->servers[slot])))
            borrowers[count++] = &sim->servers[slot];
    return count == 0 ? NULL : borrowers[rng_below(&sim->rng, count)];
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
 * The deposal (L7). A leader learns of a later term while its loan runs, and is asked for its vote
 * by a candidate that has all of its entries. For that the candidate must have had a majority of
 * pre-votes, and the leader must have got its lease back afterwards. So the leader is muted for
 * a while, and repeated acknowledgements keep it from stepping down. The first candidate is cut
 * off until the leader has lent again.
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
    struct server *borrower = deposal->step == DEPOSAL_HIDDEN ? draw_borrower(sim) : NULL;

    if (deposal->step == DEPOSAL_NONE)
        return;
    if (!server_leads(leader) ||
        (deposal->step != DEPOSAL_QUIET && sim->now_us >= deposal->until_us)) {
        if (deposal->step == DEPOSAL_OPEN) {
            sim->stats->lenders_deposed += !server_leads(leader);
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
    } else if (borrower != NULL) {
        set_cut(sim, deposal->leader, deposal->candidate, 0);
        adversary_cut_off(borrower, a_while_later_us(sim));
        deposal_go_on(sim, DEPOSAL_OPEN, election_us(sim));
    }
    deposal_continue_in(sim);
}

/* Single strikes */

/* L1: the leader goes on lending to the one server that it still reaches. */
static void make_island(struct server *leader, struct server *borrower)
{
    struct sim *sim = leader->sim;
    const uint64_t until_us = sim->now_us + 3 * election_us(sim);

    adversary_cut_off(leader, until_us);
    adversary_cut_off(borrower, until_us);
    set_cut(sim, leader->slot, borrower->slot, 0);
}

/* L1: answers take about as long as a loan, and then the borrower receives nothing at all. */
static void delay_answers(struct server *borrower)
{
    struct sim *sim = borrower->sim;

    sim->network.session_delay_us[borrower->slot] = rng_below(&sim->rng, election_us(sim));
    sim->network.session_delay_until[borrower->slot] = a_while_later_us(sim);
    schedule_add(sim, sim->network.session_delay_until[borrower->slot],
                 (struct event){.type = EVENT_STRIKE,
                                .slot = borrower->slot,
                                .boot = borrower->boot,
                                .strike = STRIKE_ISOLATE});
}

/* L9: the leader is back before its loans are over. The only voter then leads at once, if a
 * snapshot has taken the place of all changes of the members. */
static void restart_lender(struct server *leader, struct server *borrower)
{
    struct sim *sim = leader->sim;

    if (rng_below(&sim->rng, 2) == 0)
        adversary_cut_off(borrower, a_while_later_us(sim));
    server_crash(leader, sim->now_us + rng_skewed(&sim->rng, 100, election_us(sim) / 4));
}

/* Returns false if there are learners enough. */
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

/* L9: a second member goes while the loan of a removed one runs. The leader accepts no second
 * change before the first is committed, so that member can only go by being replaced with its
 * clone. */
static void replace_another(struct server *leader, const struct server *removed)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(raft, raft_get_last_index(raft), members);
    const uint64_t id = members[rng_below(&sim->rng, count)].id;

    if (id != leader->id && id != removed->id)
        server_post(leader,
                    (struct item){.type = ITEM_CALL, .call = {.type = CALL_COPIED, .to = id}});
}

static void strike_borrower(struct server *leader, struct server *borrower)
{
    struct sim *sim = leader->sim;
    const bool is_only_voter = raft_is_only_voter(sim->kind->get_raft(leader));

    switch (rng_below(&sim->rng, 12)) {
    case 0: /* L1 to L3: commits wait until the loan is over, and no longer */
        adversary_isolate(borrower, a_while_later_us(sim));
        break;
    case 1: /* its disk hangs, and it goes on reading */
        borrower->disk.stuck_until_us = a_while_later_us(sim);
        break;
    case 2:
        server_stop_clock(borrower, a_while_later_us(sim));
        break;
    case 3: /* the core leaves it to its caller to distrust the lease after that */
        server_stop_clock(sim->kind->trusts_clock != NULL ? leader : borrower,
                          a_while_later_us(sim));
        break;
    case 4:
        delay_answers(borrower);
        break;
    case 5: /* L9 */
        faults_ask_change(leader, RAFT_CHANGE_REMOVE, borrower->id);
        if (sim->kind == &server_raft)
            replace_another(leader, borrower);
        break;
    case 6:
        restart_lender(leader, borrower);
        break;
    case 7: /* L6: the borrower does not learn of the next leader */
        adversary_cut_off(borrower, a_while_later_us(sim));
        callers_transfer(leader);
        break;
    case 8:
    case 9:
        if (is_only_voter)
            restart_lender(leader, borrower);
        else
            make_island(leader, borrower);
        break;
    default:
        if (is_only_voter)
            server_post(leader, (struct item){.type = ITEM_CALL, .call = {.type = CALL_SNAPSHOT}});
        else
            deposal_begin(leader);
        break;
    }
}

/* L9 and L10: the disk of a keyed borrower hangs while the members change and its keys may. The
 * removal of an older member moves what the leader knows of that borrower. */
static void strike_keyed(struct server *leader, struct server *borrower)
{
    struct sim *sim = leader->sim;
    const struct server *other = &sim->servers[rng_below(&sim->rng, SIM_SERVERS_MAX / 2)];
    const bool moves = other->state != SERVER_UNUSED && other != leader && other->id < borrower->id;

    borrower->disk.stuck_until_us = a_while_later_us(sim);
    faults_ask_change(leader, RAFT_CHANGE_REMOVE, moves ? other->id : borrower->id);
    callers_propose(leader, 8);
}

void loans_strike(struct sim *sim)
{
    struct server *leader = sim_leader(sim);
    struct server *borrower = draw_borrower(sim);

    if (leader == NULL || sim->deposal.step != DEPOSAL_NONE)
        return;
    if ((borrower == NULL || rng_below(&sim->rng, 4) == 0) && add_learner(leader))
        return;
    if (borrower != NULL && has_keyed_loan(borrower) && rng_below(&sim->rng, 3) == 0)
        strike_keyed(leader, borrower);
    else if (borrower != NULL)
        strike_borrower(leader, borrower);
}
