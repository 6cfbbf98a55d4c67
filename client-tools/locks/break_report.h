/* Tells the user of `lockfs break` whom fencing has killed or spared. The holder's node may be
 * another one, so this reads its reports from the history. */
#ifndef BREAK_REPORT_H
#define BREAK_REPORT_H

#include "client-tools/control/mount_path.h"

struct break_report {
    const char *name; /* the path as the user has written it; NULL: there will be no report */
    struct mount_path where;
    uint64_t seq; /* of the last event that was read */
    int64_t began_ms;
    int64_t wait_ms;
};

/* Call these before the holders are revoked, and after that. Errors only suppress the report. */
void break_report_begin(const char *name, const struct lock_path *lock_path,
                        struct break_report *ret_report);
void break_report_revoked(struct break_report *report);
/* Call this when the holders have lost the lock. It waits briefly for the reports about `holders`
 * of them. `tokens` identify claims whose file has been renamed. */
void break_report_print(struct break_report *report, size_t holders, const uint64_t *tokens,
                        size_t token_count);

#endif
