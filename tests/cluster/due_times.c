/*
 * Usage: due_times FROM UNTIL EXPRESSION...
 *
 * For each schedule expression, prints one line with the Unix times between FROM and UNTIL at which
 * its periods begin, in the time zone $TZ. Fails if a period does not begin where the previous one
 * ends.
 */
#include <stdio.h>
#include <stdlib.h>

#include "client-tools/base/period.h"

int main(int argc, char *argv[])
{
    for (int i = 3; i < argc; i++) {
        struct period period;
        if (!period_parse(argv[i], &period)) {
            fprintf(stderr, "'%s' %s\n", argv[i], period_problem(argv[i]));
            return 1;
        }
        struct interval last = period_around(&period, (time_t)strtoll(argv[1], NULL, 10));
        while (last.end != PERIOD_NEVER && last.end < strtoll(argv[2], NULL, 10)) {
            const struct interval next = period_around(&period, last.end);
            if (next.begin != last.end ||
                period_around(&period, last.end - 1).begin != last.begin) {
                fprintf(stderr, "'%s': two periods disagree at %lld\n", argv[i],
                        (long long)last.end);
                return 1;
            }
            printf("%lld ", (long long)next.begin);
            last = next;
        }
        putchar('\n');
    }
    return 0;
}
