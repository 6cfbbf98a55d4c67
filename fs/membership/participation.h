/*
 * How far a node may take part in its cluster, given how the other voters assess its data directory
 * when they connect (rule C15). Learners are not asked. Pure.
 *
 * A copy of a data directory takes the place of its original in these steps:
 *
 *     COPY_ASKS -> COPY_ACCEPTED -> COPY_ANNOUNCES -> COPY_CATCHES_UP -> ORIGINAL
 *
 * To leave COPY_ASKS or COPY_ANNOUNCES, the copy needs the consent of so many voters that the other
 * voters and the original are no majority. So an original that comes back cannot form a second
 * majority. A learner that was rolled back counts in no majority, and begins at COPY_CATCHES_UP.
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
    PARTICIPATION_COPY_ASKS,       /* asks whether it is outdated, or its original runs */
    PARTICIPATION_COPY_ACCEPTED,   /* waits for a leader, which may know of entries that it lacks */
    PARTICIPATION_COPY_ANNOUNCES,  /* sends a new generation, so voters refuse the original */
    PARTICIPATION_COPY_CATCHES_UP, /* follows a leader, but takes no part in elections */
    PARTICIPATION_REFUSED,         /* for good */
};

/* The latest assessment of this node's data directory by one voter. */
struct assessment {
    enum assessment_kind {
        ASSESSMENT_NONE,
        ASSESSMENT_ACCEPTS,       /* it accepts this node, but lacks its generation */
        ASSESSMENT_KNOWS,         /* it accepts this node, and has stored its generation */
        ASSESSMENT_OUTDATED,      /* it knows of a later start or generation of this node */
        ASSESSMENT_ORIGINAL_RUNS, /* it refuses this copy, since the original is connected */
    } kind;
    struct cluster_view view; /* of that voter, unless it has refused a hello */
    uint64_t at_ms;
};

/* All zeros describe an original that no voter has objected to. */
struct participation {
    enum participation_state state;
    /* The highest term of the voters that know of this copy. The copy sends nothing in a lower
     * term, because it does not know which terms its original has seen. Every majority of the
     * original included one of those voters. */
    uint64_t term_min;
    uint64_t abstains_until_ms;
    bool had_other_voters; /* at some time since this node started */
};

/* Whether the assessment of a voter or spare counts as that of a voter. Votes may have moved since
 * a copy was made, and the copy gets no newer log before it is accepted. So a copy believes a
 * member that claims to be a voter. */
bool participation_counts_as_voter(const struct participation *participation,
                                   const struct assessment *assessment, bool votes_by_log);

/* Call this after each new assessment, with one assessment for each voter. This node's own is
 * NONE. */
void participation_update(struct participation *participation, const struct assessment *voters,
                          size_t count);

/* Call this if this node is the only voter, and a spare calls its data outdated or also claims to
 * be the only voter. No other voter can decide the matter, and two clusters must not both continue.
 * So this node continues only if it has had other voters since it started, and the spare has no
 * later term. */
void participation_doubt_only_voter(struct participation *participation, bool spare_has_later_term);

/* Call it for each message that Raft wants to send. Returns true on the step to COPY_ANNOUNCES. The
 * caller then stores a new generation, forgets all assessments, and sends new hellos. */
bool participation_begin_announcing(struct participation *participation,
                                    const struct raft_message *message);

/* Whether this node may send messages of its session. */
bool participation_is_allowed(const struct participation *participation);
bool participation_may_send(const struct participation *participation,
                            const struct raft_message *message, uint64_t now_ms);

#endif
