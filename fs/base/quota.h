/*
 * Per-user quotas for a limited resource, such as open files.
 *
 * An ordinary user may take another unit only while that user has fewer units than are still free
 * (a dynamic threshold: Choudhury and Hahne, IEEE/ACM Transactions on Networking, 1998). One greedy
 * user therefore gets half, two get a third each, and the next user always finds some left. The
 * last sixteenth is reserved for root, and does not count as free.
 */
#ifndef FS_BASE_QUOTA_H
#define FS_BASE_QUOTA_H

#include "checkpoint.h"

struct quota {
    uint32_t capacity;
    uint32_t used;          /* units in use by all users together */
    uint32_t used_by_root;  /* units in use by UID 0 and by the node itself */
    uint32_t used_by_crowd; /* units of users who did not fit into `users`, and share one quota */
    struct slab users;      /* a counter for each user who currently has units */
    struct index by_uid;
};

/* 1/QUOTA_RESERVED_PART of the capacity is reserved for root. */
enum { QUOTA_RESERVED_PART = 16 };

void quota_layout(struct quota *quota, struct arena *arena, uint32_t capacity);

/* The quota formula: whether an ordinary user may have a total of `wanted` units while all users
 * together have `used`. */
bool quota_fits(uint64_t capacity, uint64_t used, uint64_t wanted);

/* Whether the user may take `count` more units. */
bool quota_allows(const struct quota *quota, uint32_t uid, uint32_t count);
uint32_t quota_used_by(const struct quota *quota, uint32_t uid);
/* Iterates over the users who have units, starting with root. Set `*cursor` to 0 before the first
 * call. Returns false at the end. */
bool quota_walk(const struct quota *quota, uint32_t *cursor, uint32_t *ret_uid);

/* Charges `count` units to a user; quota_give() refunds them. This never fails, because releasing
 * something may temporarily need more than the user's quota. */
void quota_take(struct quota *quota, uint32_t uid, uint32_t count);
void quota_give(struct quota *quota, uint32_t uid, uint32_t count);

/* Forgets all users. */
void quota_clear(struct quota *quota);

/* Whether the users' counts add up to `used`. */
bool quota_is_sound(const struct quota *quota);

/* Registers the quota with a checkpoint. `name` must be a string literal. */
#define QUOTA_CHECKPOINT(quota, checkpoint, name)                                                  \
    quota__checkpoint(quota, checkpoint, name, name ".users", name ".by_uid")
void quota__checkpoint(struct quota *quota, struct checkpoint *checkpoint, const char *name,
                       const char *users, const char *by_uid);

#endif
