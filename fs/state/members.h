/* Queries about the nodes of the cluster and its join tokens, as the lock table records them.
 * Functions with a `ret_view` return false if there is no such node. */
#ifndef FS_STATE_MEMBERS_H
#define FS_STATE_MEMBERS_H

#include "lock_table.h"

/* The record of a member. The records describe the desired membership, and the leader changes the
 * Raft configuration until it matches them. */
struct member_view {
    uint64_t id;
    uint64_t identity; /* random number that identifies the member's data directory */
    /* Only release 0.11.0 sets and reads this. It is kept so that the nodes of both releases have
     * the same state. */
    uint64_t generation;
    bool leaves;  /* the member is marked for removal */
    bool drains;  /* removal waits until its claims have ended or its heartbeats stop */
    bool learner; /* the member never votes */
    /* A learner that is removed when it stops, or is down for longer than the setting `away`. */
    bool ephemeral;
    bool expired;        /* it is being removed because its heartbeats stopped, not on request */
    uint64_t replaces;   /* id of the member that this one replaces; 0: none */
    uint64_t join_token; /* number of the join token that it used; 0: none */
    /* If it has replaced itself, the join token that its first predecessor used, and otherwise 0.
     * It stays in the quota of that join token. */
    uint64_t first_join_token;
    char address[LIMIT_ADDRESS_BYTES + 1];  /* empty if it listens on no port */
    char name[LIMIT_MEMBER_NAME_BYTES + 1]; /* unique; empty if not known yet */
    char version[LIMIT_VERSION_BYTES + 1];
    /* The path to which a learner is confined: it may change nothing outside it. The path begins
     * with a slash and does not end with one. Empty if the learner is not confined. */
    char only[LIMIT_ONLY_BYTES + 1];
    char zone[LIMIT_ZONE_BYTES + 1]; /* empty if the member has reported no zone */
    bool stops;                      /* its daemon is stopping or has stopped */
};

/* The number of the join token to whose quota a learner's usage is charged. */
static inline uint64_t member_charged_join_token(const struct member_view *member)
{
    return member->first_join_token ? member->first_join_token : member->join_token;
}

/* What a join token allows. The token's secret is not stored in the table (fs/io/net/join_token.h).
 */
struct join_token_terms {
    uint64_t number;
    uint64_t expires_ms; /* Unix time, or JOIN_TOKEN_FOR_EVER */
    uint64_t replaces;
    uint32_t uses; /* remaining uses, or JOIN_TOKEN_ANY_USES */
    bool learner;
    bool ephemeral;
    char only[LIMIT_ONLY_BYTES + 1]; /* path to which the new learner is confined, or empty */
};

/* Returns the record of a member, which is valid until the next command. For an unknown id it
 * returns a zeroed record, never NULL. */
const struct member_view *lock_table_member(const struct lock_table *table, uint64_t id);
/* Gets a copy of a member's record. */
bool lock_table_get_member(const struct lock_table *table, uint64_t id,
                           struct member_view *ret_view);
/* Finds the member whose data directory has this identity. */
bool lock_table_find_member(const struct lock_table *table, uint64_t identity,
                            struct member_view *ret_view);
/* Finds a member by its name. A member that has no name yet is found by its id in decimal. */
bool lock_table_find_member_named(const struct lock_table *table, struct span name,
                                  struct member_view *ret_view);
/* The name of the member with this id, valid until the next command; NULL if it has none. */
const char *lock_table_member_name(const struct lock_table *table, uint64_t id);
/* Appends a member's name to `text`, or its id if it has no name. */
void lock_table_add_member_name(const struct lock_table *table, uint64_t id, struct text *text);
/* Like lock_table_member_name(), but also for a node that has left and still has a session. */
const char *lock_table_node_name(const struct lock_table *table, uint64_t id);
/* Gets the member with the lowest id above `after`. */
bool lock_table_next_member(const struct lock_table *table, uint64_t after,
                            struct member_view *ret_view);
/* Returns the highest id that a member has ever had. A node whose id is not above this one, and
 * which has no record, has left the cluster. */
uint64_t lock_table_last_member(const struct lock_table *table);
/*
 * Checks whether the member `id` may replace itself with a new member (fs/base/own_join_token.h).
 * Returns 0, or:
 *   -EIDRM   it was removed, is leaving, or already has such a successor
 *   -EBUSY   its own predecessor has not left yet; a learner could otherwise collect ids and quotas
 *   -ENOENT  the id was never assigned, as far as this table knows
 */
int lock_table_check_self_replacement(const struct lock_table *table, uint64_t id);
/* Returns the join token at index `place`, oldest first, or NULL after the last one. The token may
 * be used up or expired. */
const struct join_token_terms *lock_table_join_token(const struct lock_table *table,
                                                     uint32_t place);
/* Checks whether the node whose data directory has `identity` can join with this join token at the
 * Unix time `wall_ms`. Returns 0 or a negative errno: EALREADY (it has already joined with this
 * token), ENOKEY (unknown token), EKEYEXPIRED, EKEYREVOKED (the token is used up), ENOSPC (the
 * cluster has LIMIT_MEMBERS members), EBUSY (no member is recorded yet), EEXIST (the token is for
 * learners, and the node is already a member with different rights). */
int lock_table_check_join(const struct lock_table *table, uint64_t join_token, uint64_t identity,
                          int64_t wall_ms);
/* Whether the node whose data directory has `identity` is a learner, or would become one by using
 * this join token. */
bool lock_table_joins_as_learner(const struct lock_table *table, uint64_t join_token,
                                 uint64_t identity);
/* Whether a member is ephemeral, is not leaving yet, and has neither claims nor lockfiles. */
bool lock_table_member_can_expire(const struct lock_table *table, uint64_t id);
/* Returns a counter that increases whenever a member's record changes. */
uint64_t lock_table_member_changes(const struct lock_table *table);

#endif
