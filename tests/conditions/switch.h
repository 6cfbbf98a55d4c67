/*
 * Support for mutation testing. In copies of the sources, tests/conditions/mutate wraps each
 * condition in condition_switch(), which can count its values or override its result.
 */
#ifndef TESTS_CONDITIONS_SWITCH_H
#define TESTS_CONDITIONS_SWITCH_H

/* This header is inserted before each source file's own includes, so it includes nothing itself. */
extern int condition_mutated;         /* number of the condition to override, or -1 */
extern int condition_results[2];      /* what that condition yields instead of false and true */
extern unsigned (*condition_seen)[2]; /* how often each condition was false and true; may be NULL */

static inline int condition_switch(int number, int value)
{
    if (condition_seen)
        condition_seen[number][value]++;
    return number == condition_mutated ? condition_results[value] : value;
}

#endif
