/*
 * Tells the user of `lockfs break` which processes fencing has killed or left running. The holders
 * may be on other nodes, so the information comes from the events in `.lockfs/history`.
 */
#ifndef BREAK_REPORT_H
#define BREAK_REPORT_H

#include "client-tools/control/mount_path.h"

struct break_report {
    const char *name; /* the path as the user typed it; NULL disables the report */
    struct mount_path where;
    uint64_t seq; /* the sequence number of the last event that was read */
    int64_t began_ms;
    int64_t wait_ms;
};

/* break_report_begin() notes where the history ends, so that only later events are reported. Call
 * it before revoking the claims. Call break_report_revoked() afterwards, to set how long the report
 * will wait for events. An error only suppresses the report. */
void break_report_begin(const char *name, const struct lock_path *lock_path,
                        struct break_report *ret_report);
void break_report_revoked(struct break_report *report);
/* Prints the report. Call this after the holders have lost the lock. `holders` is their number, and
 * the function waits briefly until each has an event in the history. `tokens` identify the claims
 * in case their file has been renamed. */
void break_report_print(struct break_report *report, size_t holders, const uint64_t *tokens,
                        size_t token_count);

#endif
