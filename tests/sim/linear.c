/*
 * The linearizability checker for the history of one lock file. It keeps the set of states that the
 * file could be in. Open operations add states, and each reply removes those that contradict it. If
 * none is left, the history is not linearizable.
 */
#include "linear.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "sim.h"

void linear_begin(struct linear *linear)
{
    struct linear_state *states = linear->states;
    struct linear_state *more = linear->more;

    if (states == NULL) {
        states = sim_alloc(LINEAR_STATES * sizeof(*states));
        more = sim_alloc(LINEAR_STATES * sizeof(*more));
    }
    memset(linear, 0, sizeof(*linear));
    linear->states = states;
    linear->more = more;
    linear->states[0] = (struct linear_state){.holder = 0};
    linear->count = 1;
}

void linear_destroy(struct linear *linear)
{
    free(linear->states);
    free(linear->more);
}

static uint64_t bit_of(unsigned at)
{
    return UINT64_C(1) << at;
}

static void give_up(struct linear *linear)
{
    linear->over = linear->skipped = true;
}

/* Records in `state` which results the open reads could return in it. */
static void note_readable(const struct linear *linear, struct linear_state *state)
{
    const uint64_t holder = state->holder == 0 ? 0 : UINT64_C(1) << (unsigned)(state->holder - 1);

    for (unsigned i = 0; i < LINEAR_READS; i++) {
        const struct linear_read *read = &linear->reads[i];
        if (!read->used)
            continue;
        if (holder != 0 && (read->gone & holder) == 0)
            state->present |= 1u << i;
        if (holder == 0 || ((read->gone | read->going) & holder) != 0)
            state->absent |= 1u << i;
    }
}

/* Returns true if `state` makes `other` redundant, because it allows every future that `other`
 * allows. */
static bool stands_for(const struct linear *linear, const struct linear_state *state,
                       const struct linear_state *other)
{
    return state->holder == other->holder && (state->done & ~other->done) == 0 &&
           (other->done & ~state->done & ~linear->free) == 0 &&
           (other->present & ~state->present) == 0 && (other->absent & ~state->absent) == 0;
}

static int find_change(const struct linear *linear, int claim, bool ends)
{
    for (int at = 0; at < LINEAR_CHANGES; at++)
        if (linear->changes[at].used && linear->changes[at].ends == ends &&
            linear->changes[at].claim == claim)
            return at;
    return -1;
}

/* Whether reads cannot tell one claim from another. */
static bool are_alike(const struct linear *linear, unsigned a, unsigned b)
{
    if (linear->claim_node[a] != linear->claim_node[b] ||
        linear->claim_closed[a] != linear->claim_closed[b] ||
        linear->claim_lost[a] != linear->claim_lost[b])
        return false;
    for (unsigned i = 0; i < LINEAR_READS; i++) {
        const struct linear_read *read = &linear->reads[i];
        if (read->used && (((read->gone >> a ^ read->gone >> b) & 1) != 0 ||
                           ((read->going >> a ^ read->going >> b) & 1) != 0))
            return false;
    }
    return true;
}

/* Returns the stage of an unanswered claim in this state: 0 not granted, 1 held, 2 ended. */
static unsigned progress(const struct linear_state *state, unsigned claim, uint64_t granted)
{
    if ((state->done & granted) == 0)
        return 0;
    return state->holder == claim + 1 ? 1 : 2;
}

/* Normalizes a state, so that the earlier of two interchangeable claims is granted first. */
static void put_in_order(const struct linear *linear, struct linear_state *state)
{
    for (unsigned i = 0; i < linear->pairs_count; i++) {
        const struct linear_pair *late = &linear->pairs[i];
        const uint64_t late_bits = late->granted | late->ended;
        if (late->earlier < 0)
            continue;
        const struct linear_pair *early = &linear->pairs[late->earlier];
        const uint64_t early_bits = early->granted | early->ended;
        const unsigned late_progress = progress(state, late->claim, late->granted);
        const unsigned early_progress = progress(state, early->claim, early->granted);
        if (early_progress >= late_progress)
            continue;
        state->done &= ~(late_bits | early_bits);
        state->done |= late_progress == 2 ? early_bits : early->granted;
        if (late_progress == 1)
            state->holder = early->claim + 1;
        if (early_progress == 1) {
            state->done |= late->granted;
            state->holder = late->claim + 1;
        }
        i = UINT_MAX; /* restart the loop */
    }
}

/* Lists the claims that are never answered, and links each to an earlier one that is
 * interchangeable with it. */
static void find_pairs(struct linear *linear)
{
    linear->pairs_count = 0;
    for (unsigned at = 0; at < LINEAR_CHANGES; at++) {
        const struct linear_change *change = &linear->changes[at];
        struct linear_pair *pair = &linear->pairs[linear->pairs_count];
        if (!change->used || change->ends || (linear->free & bit_of(at)) == 0)
            continue;
        const int end = find_change(linear, change->claim, true);
        if (end < 0)
            continue;
        *pair = (struct linear_pair){change->claim, bit_of(at), bit_of((unsigned)end), -1};
        for (unsigned i = 0; i < linear->pairs_count; i++)
            if (are_alike(linear, linear->pairs[i].claim, change->claim))
                pair->earlier = (int)i;
        linear->pairs_count++;
    }
}

static void add_state(struct linear *linear, struct linear_state state)
{
    note_readable(linear, &state);
    put_in_order(linear, &state);
    for (size_t i = 0; i < linear->count; i++)
        if (stands_for(linear, &linear->states[i], &state))
            return;
    if (linear->count == LINEAR_STATES)
        give_up(linear);
    else
        linear->states[linear->count++] = state;
}

/* Adds every state that can be reached by letting open grants and releases take effect. */
static void come_to_pass(struct linear *linear)
{
    const size_t before = linear->count;

    find_pairs(linear);
    for (size_t i = 0; i < before; i++)
        note_readable(linear, &linear->states[i]);
    for (size_t i = 0; i < linear->count && !linear->over; i++) {
        for (unsigned at = 0; at < LINEAR_CHANGES && !linear->over; at++) {
            const struct linear_change *change = &linear->changes[at];
            struct linear_state state = linear->states[i];
            const uint8_t before_it = change->ends ? change->claim + 1 : 0;
            if (!change->used || (state.done & bit_of(at)) != 0 || state.holder != before_it)
                continue;
            state.holder = change->ends ? 0 : change->claim + 1;
            state.done |= bit_of(at);
            add_state(linear, state);
        }
    }
}

typedef bool wanted_state(const struct linear_state *state, uint64_t bit);

/* Keeps only the states that `wanted` accepts. Returns false if none is left. */
static bool keep(struct linear *linear, wanted_state *wanted, uint64_t bit)
{
    size_t kept = 0;

    for (size_t i = 0; i < linear->count; i++)
        if (wanted(&linear->states[i], bit))
            linear->states[kept++] = linear->states[i];
    linear->count = kept;
    if (kept == 0)
        linear->over = true;
    return kept > 0;
}

static bool is_done(const struct linear_state *state, uint64_t bit)
{
    return (state->done & bit) != 0;
}

static bool is_not_done(const struct linear_state *state, uint64_t bit)
{
    return (state->done & bit) == 0;
}

static bool may_be_present(const struct linear_state *state, uint64_t bit)
{
    return (state->present & bit) != 0;
}

static bool may_be_absent(const struct linear_state *state, uint64_t bit)
{
    return (state->absent & bit) != 0;
}

/* Clears the given bits in all states, and merges the states that become equal. */
static void forget_bits(struct linear *linear, uint64_t changes, uint32_t reads)
{
    struct linear_state *states = linear->states;
    const size_t count = linear->count;

    linear->states = linear->more;
    linear->more = states;
    linear->count = 0;
    find_pairs(linear);
    for (size_t i = 0; i < count; i++) {
        states[i].done &= ~changes;
        states[i].present &= ~reads;
        states[i].absent &= ~reads;
        add_state(linear, states[i]);
    }
}

static void forget_change(struct linear *linear, unsigned at)
{
    linear->changes[at].used = false;
    forget_bits(linear, bit_of(at), 0);
}

/* Frees the changes that have taken effect in every state, unless they still wait for a reply. */
static void forget_certain(struct linear *linear)
{
    uint64_t all = UINT64_MAX;

    for (size_t i = 0; i < linear->count; i++)
        all &= linear->states[i].done;
    for (unsigned at = 0; at < LINEAR_CHANGES; at++)
        if (linear->changes[at].used && (all & linear->free & bit_of(at)) != 0)
            forget_change(linear, at);
}

static void add_change(struct linear *linear, int claim, bool ends)
{
    for (unsigned at = 0; at < LINEAR_CHANGES; at++) {
        if (linear->changes[at].used)
            continue;
        linear->changes[at] =
            (struct linear_change){.used = true, .ends = ends, .claim = (uint8_t)claim};
        linear->free = ends ? linear->free | bit_of(at) : linear->free & ~(bit_of(at));
        return;
    }
    give_up(linear);
}

int linear_asks(struct linear *linear, uint64_t node)
{
    int claim;

    if (linear->over)
        return -1;
    if (linear->claims == LINEAR_CLAIMS) {
        linear->over = true;
        return -1;
    }
    claim = (int)linear->claims++;
    linear->claim_node[claim] = node;
    add_change(linear, claim, false);
    return linear->over ? -1 : claim;
}

bool linear_granted(struct linear *linear, int claim)
{
    int at;

    if (linear->over)
        return true;
    at = find_change(linear, claim, false);
    come_to_pass(linear);
    if (linear->over)
        return true;
    if (!keep(linear, is_done, bit_of((unsigned)at)))
        return false;
    forget_change(linear, (unsigned)at);
    forget_certain(linear);
    return true;
}

bool linear_not_granted(struct linear *linear, int claim)
{
    int at;

    if (linear->over)
        return true;
    at = find_change(linear, claim, false);
    if (!keep(linear, is_not_done, bit_of((unsigned)at)))
        return false;
    forget_change(linear, (unsigned)at);
    return true;
}

void linear_ends(struct linear *linear, int claim, bool closed)
{
    if (linear->over)
        return;
    if (find_change(linear, claim, true) < 0)
        add_change(linear, claim, true);
    if (!closed || linear->over)
        return;
    linear->claim_closed[claim] = true;
    for (unsigned i = 0; i < LINEAR_READS; i++)
        if (linear->reads[i].used && linear->reads[i].node == linear->claim_node[claim])
            linear->reads[i].going |= UINT64_C(1) << (unsigned)claim;
}

void linear_unanswered(struct linear *linear, int claim)
{
    int at;

    linear_ends(linear, claim, false);
    if (linear->over)
        return;
    at = find_change(linear, claim, false);
    if (at >= 0)
        linear->free |= bit_of((unsigned)at);
}

void linear_lost(struct linear *linear, int claim)
{
    linear_ends(linear, claim, false);
    if (linear->over)
        return;
    linear->claim_lost[claim] = true;
    for (unsigned i = 0; i < LINEAR_READS; i++)
        if (linear->reads[i].used && linear->reads[i].node == linear->claim_node[claim])
            linear->reads[i].going |= UINT64_C(1) << (unsigned)claim;
}

void linear_node_gone(struct linear *linear, uint64_t node)
{
    for (unsigned claim = 0; claim < linear->claims; claim++)
        if (linear->claim_node[claim] == node)
            linear->claim_closed[claim] = false;
}

int linear_begin_read(struct linear *linear, uint64_t node)
{
    for (int i = 0; i < LINEAR_READS && !linear->over; i++) {
        struct linear_read *read = &linear->reads[i];
        if (read->used)
            continue;
        /* First add the states that could be reached before this read began. */
        come_to_pass(linear);
        *read = (struct linear_read){.used = true, .node = node};
        for (unsigned claim = 0; claim < linear->claims; claim++) {
            if (linear->claim_closed[claim] && linear->claim_node[claim] == node)
                read->gone |= UINT64_C(1) << claim;
            if (linear->claim_lost[claim] && linear->claim_node[claim] == node)
                read->going |= UINT64_C(1) << claim;
        }
        return linear->over ? -1 : i;
    }
    return -1;
}

bool linear_seen(struct linear *linear, int read, bool present)
{
    if (linear->over)
        return true;
    come_to_pass(linear);
    if (linear->over)
        return true;
    if (!keep(linear, present ? may_be_present : may_be_absent, UINT64_C(1) << read))
        return false;
    linear_not_seen(linear, read);
    forget_certain(linear);
    return true;
}

void linear_not_seen(struct linear *linear, int read)
{
    if (linear->over)
        return;
    linear->reads[read].used = false;
    forget_bits(linear, 0, 1u << read);
}
