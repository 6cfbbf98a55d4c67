/* The switch that tests/conditions/mutate puts around each condition, in copies of the sources. */
#ifndef TESTS_CONDITIONS_SWITCH_H
#define TESTS_CONDITIONS_SWITCH_H

/* This header precedes each source, so it includes nothing. */
extern int condition_mutated;         /* its number; -1: none */
extern int condition_results[2];      /* what it yields in place of false and of true */
extern unsigned (*condition_seen)[2]; /* by number: how often it was false and true; or NULL */

static inline int condition_switch(int number, int value)
{
    if (condition_seen)
        condition_seen[number][value]++;
    return number == condition_mutated ? condition_results[value] : value;
}

#endif
