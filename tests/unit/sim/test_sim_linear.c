/*
 * Compares the simulator's linearizability checker with a naive one that tries every order. The
 * inputs are short random histories, some with correct answers and some with possibly wrong ones.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tests/lib/rng.h"
#include "tests/lib/tap.h"
#include "tests/sim/linear.h"
#include "tests/sim/sim.h"

enum {
    HISTORIES = 60000,
    OPS = 9,
    NODES = 2,
    EVENTS = 40,
};

enum kind { ACQUIRE, END, READ };

struct op {
    enum kind kind;
    uint64_t node;
    int claim;  /* of ACQUIRE and END */
    int number; /* as the checker has it */
    bool closed;
    int from, until; /* until: INT32_MAX: not answered */
    bool present;
    bool refused;    /* refused: it has no effect */
    bool unanswered; /* for ever */
};

struct history {
    struct op ops[OPS + 1];
    int count;
    int now;
};

static struct rng rng;

void *sim_alloc(size_t size)
{
    void *memory = malloc(size);

    if (memory == NULL)
        abort();
    return memory;
}

/* Whether a read may have its result while `holder` has the file (-1: nobody). */
static bool may_see(const struct history *history, const struct op *read, int holder)
{
    bool before = false;
    bool meanwhile = false;

    for (int i = 0; i < history->count && holder >= 0; i++) {
        const struct op *end = &history->ops[i];
        if (end->kind != END || end->claim != holder || !end->closed || end->node != read->node)
            continue;
        before = before || end->from < read->from;
        meanwhile = meanwhile || end->from < read->until;
    }
    if (read->present)
        return holder >= 0 && !before;
    return holder < 0 || meanwhile;
}

static bool try_all(const struct history *history, unsigned done, int holder)
{
    int first_answer = INT32_MAX;
    bool all = true;

    for (int i = 0; i < history->count; i++) {
        const struct op *op = &history->ops[i];
        if ((done & 1u << i) != 0 || op->refused || op->until == INT32_MAX)
            continue;
        all = false;
        if (op->until < first_answer)
            first_answer = op->until;
    }
    if (all)
        return true;
    for (int i = 0; i < history->count; i++) {
        const struct op *op = &history->ops[i];
        const unsigned with = done | 1u << i;
        if ((done & 1u << i) != 0 || op->refused || op->from > first_answer)
            continue;
        if (op->kind == ACQUIRE && holder < 0 && try_all(history, with, op->claim))
            return true;
        if (op->kind == END && holder == op->claim && try_all(history, with, -1))
            return true;
        if (op->kind == READ && op->until != INT32_MAX && may_see(history, op, holder) &&
            try_all(history, with, holder))
            return true;
    }
    return false;
}

static struct op *add(struct history *history, enum kind kind)
{
    struct op *op = &history->ops[history->count++];

    *op = (struct op){
        .kind = kind, .node = 1 + rng_below(&rng, NODES), .from = history->now, .until = INT32_MAX};
    return op;
}

static bool answer(struct history *history, struct linear *linear, struct op *op)
{
    const bool yes = rng_below(&rng, 2) == 0;

    if (op->kind == READ) {
        op->until = history->now;
        op->present = yes;
        return linear_seen(linear, op->number, yes);
    }
    if (yes) {
        op->until = history->now;
        return linear_granted(linear, op->claim);
    }
    op->refused = true;
    return linear_not_granted(linear, op->claim);
}

static void begin_op(struct history *history, struct linear *linear)
{
    struct op *op;
    int claims = 0;

    if (rng_below(&rng, 3) == 0) {
        op = add(history, READ);
        op->number = linear_begin_read(linear, op->node);
        return;
    }
    if (rng_below(&rng, 2) == 0) {
        op = add(history, ACQUIRE);
        op->claim = linear_asks(linear, op->node);
        if (rng_below(&rng, 2) == 0) {
            struct op *end = add(history, END);
            op->unanswered = true;
            end->node = op->node;
            end->claim = op->claim;
            linear_unanswered(linear, op->claim);
        }
        return;
    }
    for (int i = 0; i < history->count; i++) {
        const struct op *of = &history->ops[i];
        bool ends = of->kind != ACQUIRE || of->refused;
        for (int j = 0; j < history->count; j++)
            ends = ends || (history->ops[j].kind == END && history->ops[j].claim == of->claim);
        if (ends || rng_below(&rng, 2) == 0 || claims++ > 0)
            continue;
        op = add(history, END);
        op->node = of->node;
        op->claim = of->claim;
        op->closed = rng_below(&rng, 3) != 0;
        linear_ends(linear, op->claim, op->closed);
    }
}

/* 0: alike, and it can be; 1: alike, and it cannot; -1: not alike. */
static int compare(struct linear *linear)
{
    struct history history = {.count = 0};

    linear_begin(linear);
    for (int i = 0; i < EVENTS; i++) {
        bool good;
        struct op *op;
        history.now++;
        if (history.count < OPS && rng_below(&rng, 2) == 0) {
            begin_op(&history, linear);
            continue;
        }
        if (history.count == 0)
            continue;
        op = &history.ops[rng_below(&rng, (uint64_t)history.count)];
        if (op->kind == END || op->refused || op->unanswered || op->until != INT32_MAX)
            continue;
        good = answer(&history, linear, op);
        if (good != try_all(&history, 0, -1))
            return -1;
        if (!good)
            return 1;
    }
    return linear->skipped ? -1 : 0;
}

static void test_against_naive(void)
{
    struct linear linear = {.over = false};
    unsigned bad = 0;
    unsigned refused = 0;

    for (unsigned i = 0; i < HISTORIES && bad == 0; i++) {
        const uint64_t before = rng.state;
        const int result = compare(&linear);
        refused += result == 1;
        if (result < 0) {
            bad++;
            printf("# history %u differs, state %llu\n", i, (unsigned long long)before);
        }
    }
    linear_destroy(&linear);
    tap_note("%u histories, %u of them cannot have been", (unsigned)HISTORIES, refused);
    tap_ok(bad == 0, "the checker agrees with trying every order");
    tap_ok(refused > HISTORIES / 10 && refused < HISTORIES - HISTORIES / 10,
           "both valid and invalid histories were seen");
}

int main(void)
{
    const char *seed = getenv("SEED");

    rng.state = seed != NULL ? strtoull(seed, NULL, 10) : (uint64_t)time(NULL);
    printf("# SEED=%llu\n", (unsigned long long)rng.state);
    test_against_naive();
    return tap_done();
}
