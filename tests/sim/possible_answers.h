/*
 * Finds the reads that a node would answer from its own lock table right now, without contacting
 * the leader, and compares each answer with that of the committed state.
 */
#ifndef TESTS_SIM_POSSIBLE_ANSWERS_H
#define TESTS_SIM_POSSIBLE_ANSWERS_H

#include "fs/node/node.h"
#include "fs/state/write_set.h"

/* What a read is about: a lock directory or an ordinary file, or a name in a directory. */
struct subject {
    uint64_t id;
    struct span name; /* empty: the lock or the file itself */
};

/* The reason why the node would answer without waiting. */
enum answer_ground {
    GROUND_LEASE,      /* it has the leader lease or a read lease (rule C12) */
    GROUND_KEYS,       /* a keyed read lease would allow it: no later entry writes these keys */
    GROUND_OWN_CLAIM,  /* the node itself holds a claim on the name */
    GROUND_ATTRIBUTES, /* the lock's attributes are still cached (promise B6) */
};

struct possible_answer {
    const struct subject *subject;
    const char *question;
    enum answer_ground ground;
    bool is_stale;           /* the committed table gives another answer */
    bool is_existence_stale; /* one of the two tables gives an error that the other does not give */
};

typedef void answer_sink(void *context, const struct possible_answer *answer);
/* Whether a key is in the write set of any entry that the node has not applied yet. */
enum key_state {
    KEY_UNTOUCHED,
    /* Only in the node's own commands, whose commit does not wait for it (L11). */
    KEY_OF_OWN_COMMAND,
    KEY_AWAITED,
};

typedef enum key_state key_test(void *context, uint32_t key);

enum questions {
    QUESTIONS_ALL,
    QUESTIONS_OF_PATHS, /* only what a path walk needs: lookups, and attributes of locks */
};

struct inquiry;

/* Returns the node whose read lease need not delay the commit of this command, or 0. */
uint64_t inquiry_known_to(const struct command *command, const struct write_set *write_set);

struct inquiry *inquiry_make(const struct node_limits *limits, answer_sink *sink,
                             key_test *test_key);
void inquiry_destroy(struct inquiry *inquiry); /* accepts NULL */
/* Begins a series of questions, which are treated as if they reached `node` at `now_ms`. The series
 * must end before the node's next step. */
void inquiry_begin(struct inquiry *inquiry, struct node *node, uint64_t now_ms,
                   const struct lock_table *committed, void *context);
/* Tries reads of `subject`, and passes each one that the node would answer at once to the sink. */
void inquiry_ask(struct inquiry *inquiry, const struct subject *subject, enum questions questions);
/* Ends the series. With `keeps_marks`, the node remembers which entries in flight it has examined,
 * as it would after real reads. */
void inquiry_end(struct inquiry *inquiry, bool keeps_marks);

#endif
