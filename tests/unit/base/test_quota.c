/*
 * Tests quotas: how much one, two or many greedy users get, how much is left for others, and that
 * the counters stay consistent under random use.
 */
#include <stdlib.h>
#include <string.h>

#include "fs/base/limits.h"
#include "fs/base/quota.h"
#include "tests/lib/random_below.h"
#include "tests/lib/tap.h"

enum { CAPACITY = 1600, OPEN = CAPACITY - CAPACITY / QUOTA_RESERVED_PART };

static struct quota quota;

static void *begin(uint32_t capacity)
{
    struct arena arena = {NULL, 0};
    memset(&quota, 0, sizeof quota);
    quota_layout(&quota, &arena, capacity);
    arena = (struct arena){calloc(1, arena.used), 0};
    quota_layout(&quota, &arena, capacity);
    return arena.base;
}

/* Takes one after another, as long as that is allowed. Returns how many. */
static uint32_t take_all(uint32_t uid)
{
    uint32_t count = 0;
    for (; quota_allows(&quota, uid, 1); count++)
        quota_take(&quota, uid, 1);
    return count;
}

static void test_greedy(void)
{
    void *memory = begin(CAPACITY);
    tap_equal(take_all(7), OPEN / 2, "one greedy user gets half");
    tap_equal(take_all(8), OPEN / 4, "a second greedy user gets half of the rest");
    tap_ok(quota_allows(&quota, 9, OPEN / 8), "a third user still gets a quota");
    tap_equal(quota_used_by(&quota, 7), OPEN / 2, "each user has a separate count");
    quota_give(&quota, 7, OPEN / 2);
    quota_give(&quota, 8, OPEN / 4);
    bool more = true;
    while (more) {
        more = false;
        for (uint32_t uid = 7; uid <= 8; uid++)
            if (quota_allows(&quota, uid, 1)) {
                quota_take(&quota, uid, 1);
                more = true;
            }
    }
    tap_equal(quota_used_by(&quota, 7), OPEN / 3, "the first of two competing users gets a third");
    tap_equal(quota_used_by(&quota, 8), OPEN / 3, "the second of two competing users gets a third");
    tap_equal(take_all(0), CAPACITY - 2 * (OPEN / 3), "root gets all that is left");
    tap_ok(!quota_allows(&quota, 9, 1), "no user gets more when root has taken the rest");
    quota_take(&quota, 9, 3);
    tap_ok(quota.used > CAPACITY && quota_is_sound(&quota),
           "forced use is counted beyond the capacity");
    free(memory);
}

/* Ordinary users leave a part to root, however many they are. */
static void test_reserve(void)
{
    void *memory = begin(CAPACITY);
    for (uint32_t uid = 1; uid <= 3 * CAPACITY; uid++)
        take_all(uid);
    tap_equal(quota.used, OPEN, "very many users get all but root's part");
    tap_ok(quota_allows(&quota, 0, CAPACITY / QUOTA_RESERVED_PART),
           "root can use the reserved part");
    free(memory);
}

/* More users than can be counted apart. */
static void test_crowd(void)
{
    void *memory = begin(100 * LIMIT_USERS);
    for (uint32_t uid = 1; uid <= LIMIT_USERS + 2; uid++)
        quota_take(&quota, uid, 1);
    tap_equal(quota.used_by_crowd, 2, "users beyond LIMIT_USERS share one count");
    tap_equal(quota_used_by(&quota, LIMIT_USERS + 2), 2,
              "a user in the crowd is charged with the shared count");
    quota_give(&quota, 1, 1);
    quota_take(&quota, LIMIT_USERS + 1, 5);
    tap_equal(quota_used_by(&quota, LIMIT_USERS + 1), 5,
              "a user in the crowd gets a separate count when there is room");
    quota_give(&quota, LIMIT_USERS + 1, 6);
    tap_equal(quota.used_by_crowd, 1,
              "a return is taken from the user's count and from the crowd's");
    tap_ok(quota_is_sound(&quota), "the counts add up after the crowd");
    free(memory);
}

static void test_random(void)
{
    enum { USERS = 2 * LIMIT_USERS, STEPS = 300000 };
    static uint32_t held[USERS];
    void *memory = begin(USERS * 4);
    bool sound = true;
    random_state = 1;
    for (uint32_t step = 0; step < STEPS; step++) {
        const uint32_t uid = (uint32_t)random_below(USERS);
        const uint32_t count = (uint32_t)random_below(4);
        if (random_below(2) && quota_allows(&quota, uid, count)) {
            quota_take(&quota, uid, count);
            held[uid] += count;
        } else if (held[uid] >= count) {
            quota_give(&quota, uid, count);
            held[uid] -= count;
        }
        sound = sound && (step % 1000 || quota_is_sound(&quota));
    }
    tap_ok(sound, "the counts add up after random steps");
    for (uint32_t uid = 0; uid < USERS; uid++)
        quota_give(&quota, uid, held[uid]);
    tap_equal(quota.used + quota.users.used + quota.used_by_crowd, 0,
              "all counts are zero in the end");
    free(memory);
}

int main(void)
{
    test_greedy();
    test_reserve();
    test_crowd();
    test_random();
    return tap_done();
}
