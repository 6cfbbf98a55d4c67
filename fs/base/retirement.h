/*
 * A data directory that may have forgotten what its node has promised is retired: it never serves
 * under its id again, and asks the cluster to replace it with a new member (rule C15). These are
 * the causes, and the words in which the daemon and the tool explain them.
 */
#ifndef FS_BASE_RETIREMENT_H
#define FS_BASE_RETIREMENT_H

enum retirement {
    RETIREMENT_NONE,
    RETIREMENT_COPIED,
    RETIREMENT_OUTDATED,
    RETIREMENT_LOG_LOST,
    RETIREMENTS,
};

/* The value of `state` in .lockfs/status while a retired node waits for its replacement. */
#define RETIRED_STATE "retired"

struct retirement_text {
    const char *name;   /* the value of `cause` in .lockfs/status */
    const char *reason; /* completes "this node is retired, because" */
    const char *advice; /* what to do if no quorum of other voters can replace the node */
};

/* `cause` must not be RETIREMENT_NONE. */
const struct retirement_text *retirement_text(enum retirement cause);

/* A printf(3) format for a whole explanation. Its arguments are `reason` and `advice`. */
#define RETIRED_FORMAT                                                                             \
    "this node is retired, because %s. It rejoins as a new member once it reaches a quorum of "    \
    "other voters. If there is no such quorum, %s"

#endif
