/* The answers that a node could give now without asking anybody: see possible_answers.c. */
#ifndef TESTS_SIM_POSSIBLE_ANSWERS_H
#define TESTS_SIM_POSSIBLE_ANSWERS_H

#include "fs/node.h"
#include "fs/state/footprint.h"

/* A lock or an ordinary file, or a name in one. */
struct subject {
    uint64_t id;
    struct span name; /* empty: the lock or the file itself */
};

/* Why the node would not wait. */
enum answer_ground {
    GROUND_LEASE,      /* it has the lease or a loan (rule C12) */
    GROUND_KEYS,       /* it would not if it had borrowed the keys, which no later footprint has */
    GROUND_OWN_CLAIM,  /* it holds the name */
    GROUND_ATTRIBUTES, /* it has just seen the lock (rule B6) */
};

struct possible_answer {
    const struct subject *subject;
    const char *question;
    enum answer_ground ground;
    bool is_stale;           /* the committed table gives another answer */
    bool is_existence_stale; /* one of the two tables gives an error that the other does not give */
};

typedef void answer_sink(void *context, const struct possible_answer *answer);
/* Whether the entries that the node has not applied have a key in their footprints. */
enum key_state {
    KEY_UNTOUCHED,
    KEY_OF_OWN_COMMAND, /* only those for which the leader does not wait for this node (L11) */
    KEY_AWAITED,
};

typedef enum key_state key_test(void *context, uint32_t key);

enum questions {
    QUESTIONS_ALL,
    QUESTIONS_OF_PATHS, /* what the kernel asks on its way: lookups, and the attributes of locks */
};

struct inquiry;

/* The node for which a commit of this command does not wait; 0: none. */
uint64_t inquiry_known_to(const struct command *command, const struct footprint *footprint);

struct inquiry *inquiry_make(const struct node_limits *limits, answer_sink *sink,
                             key_test *test_key);
void inquiry_destroy(struct inquiry *inquiry); /* NULL is fine */
/* Questions are then asked as if they reached `node` at `now_ms`. They must all be asked before
 * its next step. */
void inquiry_begin(struct inquiry *inquiry, struct node *node, uint64_t now_ms,
                   const struct lock_table *committed, void *context);
/* Asks about a subject, and reports what the node would answer at once. */
void inquiry_ask(struct inquiry *inquiry, const struct subject *subject, enum questions questions);
/* With `keeps_marks`, the node remembers which entries under way it has examined, as it would after
 * real reads. */
void inquiry_end(struct inquiry *inquiry, bool keeps_marks);

#endif
