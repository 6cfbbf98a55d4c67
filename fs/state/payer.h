/*
 * The charged user of a record in the lock table: whose quota the record counts against (rule C17).
 * A record created through a learner, which is not trusted, also counts against the quotas of that
 * learner and of its join token (rule C24).
 */
#ifndef FS_STATE_PAYER_H
#define FS_STATE_PAYER_H

#include <stdint.h>

struct payer {
    uint32_t account;
    /* Identify the quotas of the requesting learner and of the join token that it used. Each is a
     * number from 1 to LIMIT_LEARNER_SHARES. Both are 0 if the node is not a learner. */
    uint16_t learner;
    uint16_t invitation;
};

/* Packs the struct into one number, as snapshots store it. Without a learner, this equals
 * `account`. */
static inline uint64_t payer_number(struct payer payer)
{
    return (uint64_t)payer.invitation << 48 | (uint64_t)payer.learner << 32 | payer.account;
}

static inline struct payer payer_from_number(uint64_t number)
{
    return (struct payer){(uint32_t)number, (uint16_t)(number >> 32), (uint16_t)(number >> 48)};
}

#endif
