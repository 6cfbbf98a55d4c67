/*
 * Decides whether a node may take part in its cluster, based on how the voters assess its data
 * directory when they connect (rule C15). The opinions of learners do not count. This module does
 * no I/O.
 *
 * A clone is a node that runs on a copy of a member's data directory. It replaces its original by
 * announcing a higher generation number, and passes through these states:
 *
 *     PARTICIPATION_CLONE_ASKS -> PARTICIPATION_CLONE_ACCEPTED -> PARTICIPATION_CLONE_ANNOUNCES
 *         -> PARTICIPATION_CLONE_CATCHES_UP -> PARTICIPATION_ORIGINAL
 *
 * To leave the first and the third state, the clone needs the consent of so many voters that the
 * rest, together with the original, are not a quorum. An original that comes back therefore cannot
 * form a second quorum. A rolled-back learner is part of no quorum, so it starts by catching up.
 */
#ifndef FS_MEMBERSHIP_PARTICIPATION_H
#define FS_MEMBERSHIP_PARTICIPATION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cluster.h"
#include "fs/wire/peer_codec.h"

enum participation_state {
    PARTICIPATION_ORIGINAL,
    /* The clone asks the voters whether its data is outdated or its original is still running. */
    PARTICIPATION_CLONE_ASKS,
    /* Waits for a leader, which may know of entries that the clone lacks. */
    PARTICIPATION_CLONE_ACCEPTED,
    PARTICIPATION_CLONE_ANNOUNCES,  /* sends a new generation, so voters refuse the original */
    PARTICIPATION_CLONE_CATCHES_UP, /* follows a leader, but takes no part in elections */
    PARTICIPATION_REFUSED,          /* permanently excluded */
};

/* The latest assessment of this node's data directory by one voter. */
struct assessment {
    enum assessment_kind {
        ASSESSMENT_NONE,
        /* The voter accepts this node, but has not stored the node's current generation. */
        ASSESSMENT_ACCEPTS,
        ASSESSMENT_KNOWS,         /* the voter accepts this node, and has stored its generation */
        ASSESSMENT_OUTDATED,      /* the voter knows of a later start or generation of this node */
        ASSESSMENT_ORIGINAL_RUNS, /* the voter refuses this clone, as the original is connected */
    } kind;
    struct cluster_view view; /* the voter's term and voter count, unless it has refused a hello */
    uint64_t at_ms;
};

/* This node's standing in the cluster. A zeroed struct describes an original that no voter has
 * objected to. */
struct participation {
    enum participation_state state;
    /* The highest term among the voters that have stored this clone's generation. The clone sends
     * nothing in a lower term, because it does not know which terms its original has seen. Every
     * quorum that the original was part of included one of those voters. */
    uint64_t term_min;
    uint64_t abstains_until_ms;
    bool had_other_voters; /* there has been another voter since this node started */
};

/* Whether the member that gave `assessment` should be counted as a voter. `votes_by_log` says
 * whether this node's log lists it as a voter. A clone cannot rely on its log, because the voters
 * may have changed since the copy was made, and the log is not updated until the clone is accepted.
 * So a clone believes any member, other than a learner, that claims to be a voter. */
bool participation_counts_as_voter(const struct participation *participation,
                                   const struct assessment *assessment, bool votes_by_log);

/* Updates the state from the latest assessment by each voter. If this node is a voter itself, its
 * element of `voters` is ASSESSMENT_NONE. Call this after each new assessment. */
void participation_update(struct participation *participation, const struct assessment *voters,
                          size_t count);

/* Decides whether this node, the only voter, may continue after a spare has called the node's data
 * outdated or has claimed to be the only voter itself. No other voter can decide the matter, and
 * two clusters must not both continue. So this node continues only if there have been other voters
 * since it started, and the spare does not have a later term. Otherwise the state becomes
 * PARTICIPATION_REFUSED. */
void participation_doubt_only_voter(struct participation *participation, bool spare_has_later_term);

/* Advances an accepted clone to PARTICIPATION_CLONE_ANNOUNCES if `message` is not part of an
 * election. Call this for each message that Raft wants to send. Returns true if the state has
 * changed. The caller must then store a new generation, forget all assessments, and send new
 * hellos. */
bool participation_begin_announcing(struct participation *participation,
                                    const struct raft_message *message);

/* Whether this node may send session messages, such as commands and lease renewals. */
bool participation_is_allowed(const struct participation *participation);
bool participation_may_send(const struct participation *participation,
                            const struct raft_message *message, uint64_t now_ms);

#endif
