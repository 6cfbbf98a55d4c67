/*
 * Quotas: each user's share of a limited resource, such as open files. Pure.
 *
 * An ordinary user gets one more only while that user has fewer than are free (a dynamic threshold:
 * Choudhury and Hahne, IEEE/ACM Transactions on Networking, 1998). So a single greedy user gets
 * half, two get a third each, and the next user always finds some. The last sixteenth is reserved
 * for root, and does not count as free.
 */
#ifndef FS_BASE_QUOTA_H
#define FS_BASE_QUOTA_H

#include "mirror.h"

struct quota {
    uint32_t capacity;
    uint32_t used;          /* by everybody */
    uint32_t used_by_root;  /* uid 0, and the node itself */
    uint32_t used_by_crowd; /* by users for whom `users` had no room; they share as one user */
    struct slab users;      /* the users who have any */
    struct index by_uid;
};

/* One part in this many is reserved for root. */
enum { QUOTA_RESERVED_PART = 16 };

void quota_layout(struct quota *quota, struct arena *arena, uint32_t capacity);

/* The rule itself: whether an ordinary user may have `wanted` in all, while `used` are taken. */
bool quota_is_share(uint64_t capacity, uint64_t used, uint64_t wanted);

/* Whether a user may have `count` more. */
bool quota_allows(const struct quota *quota, uint32_t uid, uint32_t count);
uint32_t quota_used_by(const struct quota *quota, uint32_t uid);
/* The next user who has any, root first. `cursor` is 0 at first. False at the end. */
bool quota_walk(const struct quota *quota, uint32_t *cursor, uint32_t *ret_uid);

/* Counts `count` more for a user. This never fails, since ending something may need more than a
 * share. */
void quota_take(struct quota *quota, uint32_t uid, uint32_t count);
void quota_give(struct quota *quota, uint32_t uid, uint32_t count);

/* Forgets all users. */
void quota_clear(struct quota *quota);

/* Whether the users' counts add up to `used`. */
bool quota_is_sound(const struct quota *quota);

/* Adds the shares to a mirror. `name` is a string literal. */
#define QUOTA_MIRROR(quota, mirror, name)                                                          \
    quota__mirror(quota, mirror, name, name ".users", name ".by_uid")
void quota__mirror(struct quota *quota, struct mirror *mirror, const char *name, const char *users,
                   const char *by_uid);

#endif
