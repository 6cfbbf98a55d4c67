/*
 * Decides the next change of the Raft configuration. It keeps no state, so a new leader continues
 * where the previous one stopped.
 */
#ifndef FS_SESSION_MEMBERS_H
#define FS_SESSION_MEMBERS_H

#include "fs/replica/replica.h"

enum member_wanted {
    MEMBER_UNKNOWN, /* it keeps its role for now, as while its claims drain */
    MEMBER_STAYS,
    MEMBER_LEAVES,
    MEMBER_LEARNS, /* it is to get the log, but no vote */
    /* A member in one of these two states gets no vote. If it has one, a spare takes it over. */
    MEMBER_STOPS,
    MEMBER_IS_DOWN, /* it is silent, or stores nothing */
};

enum member_role {
    MEMBER_ABSENT,   /* from the configuration */
    MEMBER_NONVOTER, /* a learner or a spare */
    MEMBER_VOTER,
};

struct member {
    uint64_t id;
    enum member_wanted wanted;
    enum member_role role;
    /* It answers the leader, and has caught up with the log. */
    bool ready;
    bool unstable; /* it may have gone down or come back within LIMIT_STABLE_MS */
    bool succeeds; /* it replaces a member, and gets a vote before other learners do */
    bool leads;
    uint64_t zone; /* equal for the members of one zone, and for those without one */
};

/* Finds the next change that brings the configuration closer to the members' records. Returns false
 * if there is none, or none that is safe now. If a majority of the voters was ready before the
 * change, a majority is ready after it. If it demotes the leader, another voter must lead first. */
bool members_next_change(const struct member *members, size_t count,
                         struct raft_change *ret_change);

#endif
