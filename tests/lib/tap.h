/* Lets C tests print their results in the Test Anything Protocol (TAP), which prove(1) reads. */
#ifndef TESTS_TAP_H
#define TESTS_TAP_H

#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static int tap__count;
static int tap__failed;

/* One test point: tap_ok(condition, label, ...). A failure also prints its file, line and function.
 * Returns the condition, so that a caller can give up. */
#define tap_ok(...) tap__point(__FILE__, __LINE__, __func__, __VA_ARGS__)

__attribute__((format(printf, 5, 6), unused)) static bool
tap__point(const char *file, int line, const char *function, bool ok, const char *format, ...)
{
    va_list args;
    tap__count++;
    if (!ok)
        tap__failed++;
    printf("%sok %d - ", ok ? "" : "not ", tap__count);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
    if (!ok)
        printf("# failed at %s:%d, in %s()\n", file, line, function);
    fflush(stdout);
    return ok;
}

/* Returns true, and reports that `what` is skipped, unless the test runs as root. */
__attribute__((unused)) static bool tap_skips_without_root(const char *what)
{
    return geteuid() != 0 && tap_ok(true, "# SKIP only root can test %s", what);
}

/* Prints a TAP comment line. */
__attribute__((format(printf, 1, 2), unused)) static void tap_note(const char *format, ...)
{
    va_list args;
    printf("# ");
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
    fflush(stdout);
}

/* Tests that two integers are equal, and prints both if they are not. */
#define tap_equal(actual, expected, ...)                                                           \
    do {                                                                                           \
        long long tap__a = (long long)(actual);                                                    \
        long long tap__e = (long long)(expected);                                                  \
        if (!tap_ok(tap__a == tap__e, __VA_ARGS__))                                                \
            tap_note("got %lld, expected %lld", tap__a, tap__e);                                   \
    } while (0)

/* Prints the number of tests, and returns the exit status. Call it at the end of main(). */
__attribute__((unused)) static int tap_done(void)
{
    printf("1..%d\n", tap__count);
    return tap__failed ? 1 : 0;
}

#endif
