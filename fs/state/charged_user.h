/*
 * The charged user of a record in the lock table: whose quota the record counts against (rule C17).
 * A record created through a learner, which is not trusted, also counts against the quotas of that
 * learner and of its join token (rule C24).
 */
#ifndef FS_STATE_CHARGED_USER_H
#define FS_STATE_CHARGED_USER_H

#include <stdint.h>

struct charged_user {
    uint32_t account;
    /* Identify the quotas of the requesting learner and of the join token that it used. Each is a
     * number from 1 to LIMIT_LEARNER_QUOTAS. Both are 0 if the node is not a learner. */
    uint16_t learner;
    uint16_t join_token;
};

/* Packs the struct into one number, as snapshots store it. Without a learner, this equals
 * `account`. */
static inline uint64_t charged_user_number(struct charged_user charged_user)
{
    return (uint64_t)charged_user.join_token << 48 | (uint64_t)charged_user.learner << 32 |
           charged_user.account;
}

static inline struct charged_user charged_user_from_number(uint64_t number)
{
    return (struct charged_user){(uint32_t)number, (uint16_t)(number >> 32),
                                 (uint16_t)(number >> 48)};
}

#endif
