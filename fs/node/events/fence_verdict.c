/*
 * Decides when the processes that hold a lock are paused, resumed or killed, and describes the
 * reasons for messages (rule C30).
 */
#include "fence.h"

#include "fs/base/lease_timeline.h"

/* The descendants of a lockfile's holder must be known before its calls begin to fail, because it
 * may exit at such an error and leave them behind. */
static int64_t prepare_after_ms(const struct fence *fence)
{
    /* Scale the margin, not the lease, because that of a lockfile includes its grace period. */
    const int64_t margin_ms = fence->margin_ms;
    const int64_t half_ms = margin_ms * (LEASE_WHOLE - LEASE_PREPARE) / LEASE_PAUSE;
    if (fence->kind == FENCE_LOCKFILE)
        return half_ms < LIMIT_LOCKFILE_PREPARE_MS ? half_ms : LIMIT_LOCKFILE_PREPARE_MS;
    return fence->lease_ms - margin_ms - margin_ms * (LEASE_PREPARE - LEASE_PAUSE) / LEASE_PAUSE;
}

enum fence_verdict fence_verdict(const struct fence *fence, const struct fence_times *times,
                                 int64_t *ret_until_ms)
{
    const int64_t pause_ms = times->heard_ms + fence->lease_ms - fence->margin_ms;
    const int64_t prepare_ms = times->heard_ms + prepare_after_ms(fence);
    *ret_until_ms = INT64_MAX;
    if (fence->cause)
        return FENCE_KILL;
    if (times->now_ms < pause_ms) {
        *ret_until_ms = times->now_ms < prepare_ms ? prepare_ms : pause_ms;
        return times->now_ms < prepare_ms ? FENCE_RUN : FENCE_PREPARE;
    }
    /* A paused holder can do no harm, so it stays paused for as long as the cluster is
     * unreachable. */
    return FENCE_PAUSE;
}

static const struct {
    const char *name;
    const char *text;
} causes[] = {
    [FENCE_NO_CAUSE] = {"unknown", "the cause is not known"},
    [FENCE_LOCK_LOST] = {"lost", "the lock was lost"},
    [FENCE_LOCK_BROKEN] = {"broken", "the lock was broken"},
    [FENCE_DAEMON_STOPS] = {"stop", "lockfsd was stopped"},
    [FENCE_CANNOT_PAUSE] = {"untraceable", "the lock was in doubt, and ptrace(2) was refused"},
    [FENCE_DAEMON_DIED] = {"crash", "the lock ended with lockfsd"},
    [FENCE_FENCER_DIED] = {"fencer", "the lock was in doubt, and the fencer of lockfsd died"},
};

/* Maps an unknown cause, which may come from a newer version of lockfs, to FENCE_NO_CAUSE. */
static size_t known(enum fence_cause cause)
{
    return cause < sizeof causes / sizeof *causes ? cause : FENCE_NO_CAUSE;
}

const char *fence_cause_name(enum fence_cause cause)
{
    return causes[known(cause)].name;
}

const char *fence_cause_text(enum fence_cause cause)
{
    return causes[known(cause)].text;
}

static const struct {
    const char *name;
    const char *text;
} sparings[] = {
    [SPARED_NOT] = {"unknown", "the reason is not known"},
    [SPARED_RIGHTS] = {"rights", "the holder's user or lockfsd may not signal it"},
    [SPARED_SHELL] = {"shell", "fencing does not stop an interactive shell or a terminal server"},
    [SPARED_SYSTEM] = {"system", "fencing never stops lockfsd or process 1"},
    [SPARED_HIDDEN] = {"hidden", "/proc hides it from lockfsd (hidepid)"},
    [SPARED_NOT_FOUND] = {"not_found", "no process of the holder was found"},
};

const char *fence_spared_name(enum fence_spared why)
{
    return sparings[why <= SPARED_NOT_FOUND ? why : SPARED_NOT].name;
}

const char *fence_spared_text(enum fence_spared why)
{
    return sparings[why <= SPARED_NOT_FOUND ? why : SPARED_NOT].text;
}
