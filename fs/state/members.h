/* Queries about the nodes of the cluster and its join tokens, as the lock table records them.
 * Functions with a `ret_view` return false if there is no such node. */
#ifndef FS_STATE_MEMBERS_H
#define FS_STATE_MEMBERS_H

#include "lock_table.h"

/* The record of a member. The records describe the desired membership, and the leader changes the
 * Raft configuration until it matches them. */
struct member_view {
    uint64_t id;
    uint64_t identity;   /* of its data directory */
    bool leaves;         /* it is to leave */
    bool drains;         /* it leaves only after its claims have ended, or when it is silent */
    bool learner;        /* it never votes */
    bool ephemeral;      /* a learner that leaves when it stops, or has been silent for `away` */
    bool expired;        /* it leaves because it was silent, not on request */
    uint64_t replaces;   /* the member whose successor it is; 0: none */
    uint64_t invitation; /* with which it has joined; 0: none */
    char address[LIMIT_ADDRESS_BYTES + 1];  /* empty: it has no port */
    char name[LIMIT_MEMBER_NAME_BYTES + 1]; /* no other member's; empty: not known yet */
    char version[LIMIT_VERSION_BYTES + 1];
    /* A learner changes nothing but this path and what is below it. It begins with a slash and does
     * not end with one. Empty: the learner is not confined. */
    char only[LIMIT_ONLY_BYTES + 1];
    char zone[LIMIT_ZONE_BYTES + 1]; /* empty: it has named none */
    bool stops;                      /* its latest incarnation is stopping or has stopped */
};

/* What an invitation allows. Its secret is not here: see net/invitation.h. */
struct invitation_terms {
    uint64_t number;
    uint64_t expires_ms; /* Unix time, or INVITATION_FOR_EVER */
    uint64_t replaces;
    uint32_t uses; /* that are left, or INVITATION_ANY_USES */
    bool learner;
    bool ephemeral;
    char only[LIMIT_ONLY_BYTES + 1]; /* as in struct member_view */
};

/* The record of a member, valid until the next command. If there is none, all of it is 0. */
const struct member_view *lock_table_member(const struct lock_table *table, uint64_t id);
/* The same as a copy. */
bool lock_table_get_member(const struct lock_table *table, uint64_t id,
                           struct member_view *ret_view);
/* The member that has this data directory. */
bool lock_table_find_member(const struct lock_table *table, uint64_t identity,
                            struct member_view *ret_view);
/* The member that has this name; or, if it has none yet, this id as a decimal number. */
bool lock_table_find_member_named(const struct lock_table *table, struct span name,
                                  struct member_view *ret_view);
/* The name of the member with this id, valid until the next command; NULL if it has none. */
const char *lock_table_member_name(const struct lock_table *table, uint64_t id);
/* Adds that name to a text, or the id if the member has none. */
void lock_table_add_member_name(const struct lock_table *table, uint64_t id, struct text *text);
/* Like lock_table_member_name(), but also for a node that has left and still has a session. */
const char *lock_table_node_name(const struct lock_table *table, uint64_t id);
/* The member with the next higher id. */
bool lock_table_next_member(const struct lock_table *table, uint64_t after,
                            struct member_view *ret_view);
/* The highest id that a member ever had: a node with an id up to this one and without a record has
 * left. */
uint64_t lock_table_last_member(const struct lock_table *table);
/* The invitation with this index, oldest first; NULL after the last one. It may be used up or
 * expired. */
const struct invitation_terms *lock_table_invitation(const struct lock_table *table,
                                                     uint32_t place);
/* Whether the node with this data directory can join by this invitation at the Unix time `wall_ms`.
 * Returns 0, or a negative errno: EALREADY (it has done so), ENOKEY (the invitation is unknown),
 * EKEYEXPIRED, EKEYREVOKED (it is used up), ENOSPC (there are LIMIT_MEMBERS), EBUSY (there is no
 * record yet), EEXIST (it is a member with other rights than the invitation gives to learners). */
int lock_table_check_join(const struct lock_table *table, uint64_t invitation, uint64_t identity,
                          int64_t wall_ms);
/* Whether the data directory `identity` is a learner, or would be one by this invitation. */
bool lock_table_joins_as_learner(const struct lock_table *table, uint64_t invitation,
                                 uint64_t identity);
/* Whether a member is ephemeral, is not leaving yet, and has neither claims nor lockfiles. */
bool lock_table_member_can_expire(const struct lock_table *table, uint64_t id);
/* How often a record of a member was changed. */
uint64_t lock_table_member_changes(const struct lock_table *table);

#endif
