/*
 * The summary at the top of `lockfs status`: whether locking works, and an overview of nodes, locks
 * and jobs.
 */
#ifndef SUMMARY_H
#define SUMMARY_H

enum summary_line {
    SUMMARY_LOCKING,
    SUMMARY_NODES,
    SUMMARY_HELD,
    SUMMARY_WAITING,
    SUMMARY_JOBS,
    SUMMARY_LINES,
};

extern const char *const summary_keys[SUMMARY_LINES];

/* The text of each line of the summary. It never contains the names of locks or jobs, because
 * scripts search the whole output for words such as "leader", and a name could match by
 * accident. */
struct summary {
    char values[SUMMARY_LINES][256];
};

/* Builds the summary. `*status` is the text of `.lockfs/status`, and is replaced by a newer one if
 * it turns out to be out of date. */
void summary_read(const char *mount, char **status, struct summary *ret_summary);

#endif
