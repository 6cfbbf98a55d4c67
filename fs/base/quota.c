/* Counts how much of a limited resource each user has, and decides whether a user may take more. */
#include "quota.h"

#include <assert.h>

#include "limits.h"

struct user {
    uint32_t uid;
    uint32_t used; /* the entry is freed when this drops to 0 */
    struct chain by_uid;
};

static struct user *user_at(const struct quota *quota, uint32_t slot)
{
    return slab_at(&quota->users, slot);
}

static uint32_t find(const struct quota *quota, uint32_t uid)
{
    uint32_t slot = index_first(&quota->by_uid, hash_number(uid));
    while (slot && user_at(quota, slot)->uid != uid)
        slot = index_next(&quota->by_uid, slot);
    return slot;
}

void quota_layout(struct quota *quota, struct arena *arena, uint32_t capacity)
{
    quota->capacity = capacity;
    slab_layout(&quota->users, arena, sizeof(struct user), LIMIT_USERS);
    index_layout(&quota->by_uid, arena, &quota->users, offsetof(struct user, by_uid));
}

uint32_t quota_used_by(const struct quota *quota, uint32_t uid)
{
    const uint32_t slot = uid ? find(quota, uid) : 0;
    if (!uid)
        return quota->used_by_root;
    if (slot)
        return user_at(quota, slot)->used;
    return quota->users.used < quota->users.capacity ? 0 : quota->used_by_crowd;
}

bool quota_walk(const struct quota *quota, uint32_t *cursor, uint32_t *ret_uid)
{
    if (*cursor == 0 && quota->used_by_root) {
        *cursor = 1;
        *ret_uid = 0;
        return true;
    }
    /* The cursor is the next slot to look at, and 0 stands for root. */
    const uint32_t slot = slab_next(&quota->users, *cursor ? *cursor - 1 : 0);
    if (!slot)
        return false;
    *cursor = slot + 1;
    *ret_uid = user_at(quota, slot)->uid;
    return true;
}

bool quota_fits(uint64_t capacity, uint64_t used, uint64_t wanted)
{
    const uint64_t open = capacity - capacity / QUOTA_RESERVED_PART;
    return wanted <= (open > used ? open - used : 0);
}

bool quota_allows(const struct quota *quota, uint32_t uid, uint32_t count)
{
    if (!uid)
        return !count || (uint64_t)quota->used + count <= quota->capacity;
    return quota_fits(quota->capacity, quota->used, (uint64_t)quota_used_by(quota, uid) + count);
}

void quota_take(struct quota *quota, uint32_t uid, uint32_t count)
{
    uint32_t slot = uid && count ? find(quota, uid) : 0;
    if (uid && count && !slot && (slot = slab_take(&quota->users))) {
        user_at(quota, slot)->uid = uid;
        index_add(&quota->by_uid, hash_number(uid), slot);
    }
    if (slot)
        user_at(quota, slot)->used += count;
    else if (uid)
        quota->used_by_crowd += count;
    else
        quota->used_by_root += count;
    quota->used += count;
}

void quota_give(struct quota *quota, uint32_t uid, uint32_t count)
{
    const uint32_t slot = uid ? find(quota, uid) : 0;
    assert(quota->used >= count);
    quota->used -= count;
    if (!uid) {
        assert(quota->used_by_root >= count);
        quota->used_by_root -= count;
        return;
    }
    /* Anything that the user allocated while the `users` table was full was charged to the shared
     * counter `used_by_crowd`, so the remainder is subtracted there. */
    const uint32_t own = slot ? user_at(quota, slot)->used : 0;
    const uint32_t of_own = own < count ? own : count;
    assert(quota->used_by_crowd >= count - of_own);
    quota->used_by_crowd -= count - of_own;
    if (!slot)
        return;
    user_at(quota, slot)->used -= of_own;
    if (!user_at(quota, slot)->used) {
        index_remove(&quota->by_uid, hash_number(uid), slot);
        slab_give(&quota->users, slot);
    }
}

void quota_clear(struct quota *quota)
{
    index_clear(&quota->by_uid);
    EACH_SLOT (slot, &quota->users)
        slab_give(&quota->users, slot);
    quota->used = quota->used_by_root = quota->used_by_crowd = 0;
}

bool quota_is_sound(const struct quota *quota)
{
    uint64_t sum = (uint64_t)quota->used_by_root + quota->used_by_crowd;
    EACH_SLOT (slot, &quota->users)
        sum += user_at(quota, slot)->used;
    return sum == quota->used;
}

void quota__checkpoint(struct quota *quota, struct checkpoint *checkpoint, const char *name,
                       const char *users, const char *by_uid)
{
    CHECKPOINT_VALUE(checkpoint, name, quota, used);
    CHECKPOINT_VALUE(checkpoint, name, quota, used_by_root);
    CHECKPOINT_VALUE(checkpoint, name, quota, used_by_crowd);
    checkpoint_add_slab(checkpoint, users, &quota->users, NULL);
    checkpoint_add_index(checkpoint, by_uid, &quota->by_uid);
}
