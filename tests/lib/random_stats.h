/* Counts the cases that random commands reach, so that a test can check that it has covered all. */
#ifndef TESTS_RANDOM_STATS_H
#define TESTS_RANDOM_STATS_H

#include "naive_model.h"

enum random_stat {
    STAT_GRANTS,
    STAT_SHARED_GRANTS,
    STAT_PASSES,
    STAT_BESIDE,
    STAT_LOCK_TTL,
    STAT_AGAIN,
    STAT_EEXIST,
    STAT_EWOULDBLOCK,
    STAT_WAITS,
    STAT_HAND_OFFS,
    STAT_HAND_OFFS_PAST,
    STAT_HAND_OFFS_AGAIN,
    STAT_CONVERSIONS,
    STAT_RELEASES,
    STAT_CANCELLED_WAITS,
    STAT_CANCELLED_CLAIMS,
    STAT_CANCELLED_MKDIRS,
    STAT_CANCELLED_CONVERSIONS,
    STAT_FCNTL_GRANTS,
    STAT_FCNTL_AGAIN,
    STAT_UPGRADES,
    STAT_UPGRADES_PAST,
    STAT_DOWNGRADES,
    STAT_REFUSED_CONVERSIONS,
    STAT_WAITING_CONVERSIONS,
    STAT_WAITING_CONVERSIONS_BEHIND,
    STAT_WAITED_CONVERSIONS,
    STAT_FCNTL_UNLOCKS,
    STAT_UNLOCKS_ELSEWHERE,
    STAT_LIMITS_RAISED,
    STAT_RAISED_HAND_OFFS,
    STAT_LIMITS_LOWERED,
    STAT_LIMITS_HELD,
    STAT_LIMITS_WAITED_FOR,
    STAT_TO_UNLIMITED,
    STAT_TO_NUMBER,
    STAT_LIMITS_EINVAL,
    STAT_SETTINGS_EINVAL,
    STAT_FORCED_TOKENS,
    STAT_FORCED_FILES,
    STAT_FORCED_CLAIMS,
    STAT_FORCED_WAITS,
    STAT_ENODATA,
    STAT_DELAYS,
    STAT_DELAYS_ANEW,
    STAT_DELAYED_REFUSALS,
    STAT_DELAYED_WAITS,
    STAT_DELAYED_RMDIRS,
    STAT_DELAYS_ENDED,
    STAT_DELAYS_ENDED_HAND_OFFS,
    STAT_DELAYS_DEAD,
    STAT_DELAYS_WRONG,
    STAT_OBSTACLES,
    STAT_NO_OBSTACLES,
    STAT_MKDIRS,
    STAT_RMDIRS,
    STAT_UNLINKS,
    STAT_WRITES,
    STAT_INCARNATIONS,
    STAT_ENDED_BY_INCARNATION,
    STAT_ENOLCK,
    STAT_ENOSPC,
    STAT_ENOSPC_SESSIONS,
    STAT_EFBIG,
    STAT_ENAMETOOLONG,
    STAT_ENOTEMPTY,
    STAT_EBUSY,
    STAT_EPERM,
    STAT_EINVAL,
    STAT_ENOENT,
    STAT_ESTALE,
    STAT_EPROTO,
    STAT_RANGE_GRANTS,
    STAT_RANGE_WAITS,
    STAT_RANGE_UNLOCKS,
    STAT_EDEADLK,
    STAT_BYPASSES,
    STAT_LATE_BYPASSES,
    STAT_FREE_BYTES,
    STAT_DEADLOCKS,
    STAT_EALREADY,
    STAT_EAGAIN_SESSIONS,
    STAT_STAYED,
    STAT_LAPSED,
    STAT_LOST,
    STAT_LOST_CLEAN,
    STAT_REVOKED_LOST,
    STAT_EXPIRED,
    STAT_EXPIRED_OLD,
    STAT_EXPIRED_REVOKED,
    STAT_EXPIRED_VOID,
    STAT_EXPIRED_SESSIONS,
    STAT_EXPIRED_WAITS,
    STAT_SUSPECTS,
    STAT_SUSPECT_HAND_OFFS,
    STAT_SOUND_HAND_OFFS,
    STAT_PASSED_OVER,
    STAT_REVOKED_WRITES,
    STAT_SETTINGS,
    STAT_TTLS_SET,
    STAT_TTLS_EINVAL,
    STAT_FLOORS,
    STAT_REFUSED,
    STAT_FORCED_AGAIN,
    RANDOM_STATS,
};

struct random_stats {
    uint64_t counts[RANDOM_STATS];
    /* The model's state before the current command. */
    uint64_t token;
    uint64_t passes;
    size_t locks;
    size_t delays;
    uint64_t highest_delay;
    bool is_held; /* ACQUIRE: its owner already holds the file, in held_mode */
    enum claim_mode held_mode;
    bool is_delayed;   /* ACQUIRE: the resource is delayed */
    bool converted;    /* CANCEL: the target is an exclusive fcntl claim that replaced another */
    bool elsewhere;    /* UNLOCK: the fcntl claim was acquired through another handle */
    uint32_t limit;    /* SET_LOCK: the lock's previous limit */
    bool in_use;       /* SET_LOCK: the lock is held or waited for */
    bool waited_for;   /* SET_LOCK: the lock has waiters */
    bool only_delayed; /* RMDIR: the lock is empty except for a delay */
    bool is_revoked;   /* the claim of the command's handle or token is revoked */
    bool passed_over;  /* ACQUIRE: there are waiters, all on nodes suspected to be down */
    size_t sessions;
};

extern const char *const random_stat_names[RANDOM_STATS];

/* Call the first before the model applies a command, and the second afterwards. */
void random_stats_before(struct random_stats *stats, const struct naive_model *model,
                         const struct command *command);
void random_stats_after(struct random_stats *stats, const struct naive_model *model,
                        const struct command *command, const struct command_result *result,
                        const struct effect *effects, size_t effects_count);

#endif
