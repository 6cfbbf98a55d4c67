/* The summary that `lockfs status` prints for a node. */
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

/* The values name no lock and no job: scripts search the whole output for words like "leader". */
struct summary {
    char values[SUMMARY_LINES][256];
};

/* `status` has the text of `.lockfs/status`. It is replaced if the state turns out to be out of
 * date. */
void summary_read(const char *mount, char **status, struct summary *ret_summary);

#endif
