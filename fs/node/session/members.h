/*
 * Decides which member to add, promote, demote or remove next in the Raft configuration. The
 * decision uses no stored state, so a new leader continues where the previous one stopped. A spare
 * is a member that may vote but currently does not.
 */
#ifndef FS_NODE_SESSION_MEMBERS_H
#define FS_NODE_SESSION_MEMBERS_H

#include "fs/node/replicated_log/replica.h"

/* What should happen to a member, according to its record and its health. */
enum member_wanted {
    MEMBER_UNKNOWN, /* keep the member's role, for example while it releases its locks */
    MEMBER_STAYS,
    MEMBER_LEAVES,
    MEMBER_LEARNS, /* it should receive the log, but not vote */
    /* A member that is stopping or down is not promoted. If it is a voter, a spare replaces it. */
    MEMBER_STOPS,
    MEMBER_IS_DOWN, /* it does not answer, or does not store what it is sent */
};

enum member_role {
    MEMBER_ABSENT,   /* not in the Raft configuration */
    MEMBER_NONVOTER, /* a learner or a spare */
    MEMBER_VOTER,
};

struct member {
    uint64_t id;
    enum member_wanted wanted;
    enum member_role role;
    /* The member answers the leader, and has caught up with the log. */
    bool ready;
    bool unstable; /* it may have gone down or come back within LIMIT_STABLE_MS */
    bool succeeds; /* it replaces another member, so it is preferred for promotion */
    bool leads;
    uint64_t zone; /* hash of the zone's name; 0 for members without a zone */
};

/* Finds the next change that brings the configuration closer to what is wanted. Returns false if
 * there is none, or none that is safe now. If a majority of the voters is ready before the change,
 * a majority is also ready after it. If the change demotes the leader, the caller must transfer
 * leadership first. */
bool members_next_change(const struct member *members, size_t count,
                         struct raft_change *ret_change);

#endif
