/* The date of this machine and that of the cluster. See cluster_date.h. */
#include "cluster_date.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client-tools/base/display.h"
#include "fs/base/limits.h"

enum { STATUS_BYTES = 4096, POLL_MS = 20 };

static int64_t ahead_ms_of(const char *status)
{
    char value[32];

    status_value(status, "date_ahead_ms", value, sizeof value);
    return strtoll(value, NULL, 10);
}

int64_t cluster_date_ahead_ms(const char *mount)
{
    char path[PATH_MAX + 32];
    char status[STATUS_BYTES];

    snprintf(path, sizeof path, "%s/.lockfs/status", mount);
    return read_file(path, status, sizeof status) < 0 ? 0 : ahead_ms_of(status);
}

bool cluster_date_may_be_unknown(const struct place *place)
{
    char status[STATUS_BYTES];
    char verdict[16];

    if (place_read_status(place, status, sizeof status) < 0)
        return true;
    status_value(status, "date", verdict, sizeof verdict);
    return strcmp(verdict, "unknown") == 0;
}

bool cluster_date_check(const struct place *place, const char *path, struct failure *ret_failure)
{
    const int64_t end_ms = now_ms() + 3 * LIMIT_PING_MS / 2;
    char status[STATUS_BYTES];
    char node[LIMIT_MEMBER_NAME_BYTES + 1];
    char others[LIMIT_WRONG_DATES_SHOWN * sizeof node];
    char verdict[16];

    do {
        status_value(place_read_status(place, status, sizeof status) < 0 ? "" : status, "date",
                     verdict, sizeof verdict);
        if (strcmp(verdict, "right") == 0 || strcmp(verdict, "-") == 0)
            return true;
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
    } while (now_ms() < end_ms);
    if (strcmp(verdict, "unknown") == 0)
        return true;
    const int64_t ahead_ms = ahead_ms_of(status);
    status_value(status, "node", node, sizeof node);
    status_value(status, "wrong_dates", others, sizeof others);
    if (strcmp(verdict, "disputed") == 0)
        fail(ret_failure, EXIT_NOT_DONE,
             "%s: not run: the clocks of %s and %s disagree, and no majority of the voters tells "
             "which is right",
             path, node, others);
    else /* The time is rounded, since a day would be shown as 23h59m. */
        fail(ret_failure, EXIT_NOT_DONE,
             "%s: not run: the clock of this machine, %s, is %s %s the voters' median ('lockfs "
             "doctor' tells more)",
             path, node, display_duration(llabs(ahead_ms) + 500).text,
             ahead_ms > 0 ? "ahead of" : "behind");
    return false;
}
