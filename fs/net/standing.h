/*
 * How far a node may take part in its cluster, by what the other voters say of its data directory
 * when they connect (rule C15). What a learner says counts for nothing here. Pure.
 *
 * A copy of a data directory takes the place of its original in these steps:
 *
 *     COPY_ASKS -> COPY_ACCEPTED -> COPY_ANNOUNCES -> COPY_CATCHES_UP -> ORIGINAL
 *
 * The first and the third step each need so many voters that the others are no majority, even with
 * the original. So an original that comes back finds no majority beside that of its copy.
 */
#ifndef FS_NET_STANDING_H
#define FS_NET_STANDING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cluster.h"
#include "fs/wire/peer_codec.h"

enum standing_state {
    STANDING_ORIGINAL,
    STANDING_COPY_ASKS,       /* whether it is out of date, and whether its original runs */
    STANDING_COPY_ACCEPTED,   /* waits for a leader, which may know of entries that it lacks */
    STANDING_COPY_ANNOUNCES,  /* its new generation, by which voters refuse the original */
    STANDING_COPY_CATCHES_UP, /* with a leader, but takes no part in elections */
    STANDING_REFUSED,         /* for good */
};

/* What one voter has said of this node last. */
struct testimony {
    enum testimony_kind {
        TESTIMONY_NONE,
        TESTIMONY_ACCEPTS,       /* but has not stored the generation of this node */
        TESTIMONY_KNOWS,         /* it accepts this node, and has stored its generation */
        TESTIMONY_OUTDATED,      /* it knows of a later start or generation of this node */
        TESTIMONY_ORIGINAL_RUNS, /* it refuses this copy, since it hears the original */
    } kind;
    struct cluster_view view; /* of that voter, for ACCEPTS and KNOWS */
    uint64_t at_ms;
};

/* A zeroed one is that of an original of which nothing bad is said. */
struct standing {
    enum standing_state state;
    /* A copy has forgotten the terms that its original has seen since. One of the voters that know
     * of the copy was in each majority of the original, so this is the highest of their terms. */
    uint64_t term_min;
    uint64_t abstains_until_ms;
};

/* Call it after each new testimony, with one for each voter. That of this node is NONE. */
void standing_weigh(struct standing *standing, const struct testimony *voters, size_t count);

/* Call it for each message that Raft wants to send. Returns true on the step to COPY_ANNOUNCES. The
 * caller then stores a new generation, forgets all testimonies, and says hello again. */
bool standing_begin_announcing(struct standing *standing, const struct raft_message *message);

/* Whether this node may send messages of its session. */
bool standing_takes_part(const struct standing *standing);
bool standing_may_send(const struct standing *standing, const struct raft_message *message,
                       uint64_t now_ms);

#endif
