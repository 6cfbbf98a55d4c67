/*
 * What happens, and in which order, while a lease is not renewed. Safety depends on that order:
 * every holder must be stopped before the leader can give its lock away (rules C1, C3 and C30).
 *
 * A node renews ten times per TTL. Its lease is the TTL less the allowed clock drift. The times
 * below count from the last renewal, with the default TTL of 10 s and drift of 5 %. The keeper is
 * the process of `lockfs run` that holds the lock, and "the command" is what that runs.
 *
 *   time   left  name                  what happens
 *   4.8 s  1/2   LEASE_PREPARE         The fencer starts to search for the holder's processes.
 *   6.7 s  3/10  LEASE_STOP            With `--on-loss stop`, the command gets SIGTERM.
 *   6.8 s  2/7   LEASE_LOW             Requests that wait for a quorum time out early, so that none
 *                                      blocks a holder's release.
 *   6.8 s  1/4   LEASE_KILL_POSSIBLE   The node no longer assumes that a holder that has exited did
 *                                      so by itself. It allows for the drift twice here.
 *   7.6 s  1/5   LEASE_LOOK            The keeper starts to inspect the command, and sends SIGTERM
 *                                      if it cannot be paused.
 *   7.9 s  1/6   LEASE_EXIT_IN_DOUBT   If the command exits, the keeper asks whether it was killed.
 *   8.2 s  1/7   LEASE_PAUSE           The fencer pauses the holder, and the node reports no more
 *                                      grants. A command without fencing gets SIGTERM.
 *   8.7 s  1/12  LEASE_UNPAUSED        The command gets SIGTERM if its pause has not begun.
 *   9.0 s  1/20  LEASE_KILL            The command gets SIGKILL unless it is paused.
 *   9.5 s  0     LEASE_END             A claim whose holder is not paused is lost. Its descriptor
 *                                      gives ESTALE, and the signal of LOCKFS_IOC_ON_LOSS is sent,
 *                                      by the supervisor if the worker hangs. What LOCKFS_IOC_LEASE
 *                                      has promised ends, so it no longer delays a break.
 *   10 s                               The TTL is over, and the leader may give the lock away.
 *
 * A lockfile lasts LIMIT_LOCKFILE_GRACE_MS longer, and its holder is paused equally long before the
 * end. The search for its processes begins no later than LIMIT_LOCKFILE_PREPARE_MS.
 * lockfs(1) has the rows that users notice, under "When the lock is lost".
 */
#ifndef FS_BASE_LEASE_TIMELINE_H
#define FS_BASE_LEASE_TIMELINE_H

#include <assert.h>
#include <stdint.h>

/* A part of a lease. LEASE_WHOLE is a multiple of all denominators, so each part is exact. */
enum lease_part {
    LEASE_WHOLE = 2100,

    /* How much is left at each point of the timeline. */
    LEASE_PREPARE = LEASE_WHOLE / 2,
    LEASE_STOP = LEASE_WHOLE * 3 / 10,
    LEASE_LOW = LEASE_WHOLE * 2 / 7,
    LEASE_KILL_POSSIBLE = LEASE_WHOLE / 4,
    LEASE_LOOK = LEASE_WHOLE / 5,
    LEASE_EXIT_IN_DOUBT = LEASE_WHOLE / 6,
    LEASE_PAUSE = LEASE_WHOLE / 7,
    LEASE_UNPAUSED = LEASE_WHOLE / 12,
    LEASE_KILL = LEASE_WHOLE / 20,
    LEASE_END = 0,

    /* The leader passes over the waiters of a node from which it has not heard for this part of the
     * TTL, plus the drift and an election timeout: by default after 7.5 s (rule C9). */
    LEASE_SUSPECT = LEASE_WHOLE * 2 / 3,
    /* The supervisor replaces a busy worker that is this late, and an idle one in half the time. */
    LEASE_HANG = LEASE_WHOLE / 2,
    /* How often `lockfs run` checks that its keeper is alive. */
    LEASE_KEEPER_INTERVAL = LEASE_WHOLE / 20,
    /* How often the keeper queries the lease before LEASE_LOOK, and from then on. */
    LEASE_ASK_INTERVAL = LEASE_WHOLE / 20,
    LEASE_LOOK_INTERVAL = LEASE_WHOLE / 50,
};

static_assert(LEASE_WHOLE > LEASE_PREPARE, "the fencer sleeps while the lease is renewed");
static_assert(LEASE_PREPARE > LEASE_STOP, "an outage of half a lease ends no command");
static_assert(LEASE_STOP > LEASE_LOW, "a command that must clean up is told first");
static_assert(LEASE_LOW > LEASE_KILL_POSSIBLE, "requests time out before an exit is in doubt");
static_assert(LEASE_KILL_POSSIBLE > LEASE_LOOK, "the node doubts an exit before the keeper acts");
static_assert(LEASE_LOOK > LEASE_EXIT_IN_DOUBT, "the keeper queries often once it may doubt");
static_assert(LEASE_EXIT_IN_DOUBT > LEASE_PAUSE, "a kill by the fencer is not taken for an exit");
static_assert(LEASE_PAUSE > LEASE_UNPAUSED, "the fencer has time to begin the pause");
static_assert(LEASE_UNPAUSED > LEASE_KILL, "SIGTERM comes before SIGKILL");
static_assert(LEASE_KILL > LEASE_END, "the command is dead when the lease ends");

static_assert(LEASE_SUSPECT < LEASE_WHOLE, "a node is suspect before its locks are given away");
static_assert(LEASE_HANG < LEASE_WHOLE - LEASE_PAUSE, "a hung worker is replaced before the pause");
static_assert(LEASE_KEEPER_INTERVAL < LEASE_PAUSE, "a keeper's death is noticed within the lease");
static_assert(LEASE_ASK_INTERVAL < LEASE_LOOK - LEASE_PAUSE, "the keeper queries before the pause");
static_assert(LEASE_LOOK_INTERVAL < LEASE_PAUSE - LEASE_UNPAUSED, "the keeper sees a pause begin");

/* Returns the length of a part of a lease, rounded down. */
static inline int64_t lease_part_ms(int64_t lease_ms, enum lease_part part)
{
    return lease_ms * part / LEASE_WHOLE;
}

/* Returns how long before the end of a lease the fencer pauses its holder. */
static inline uint32_t lease_margin_ms(uint64_t lease_ms)
{
    return (uint32_t)lease_part_ms((int64_t)lease_ms, LEASE_PAUSE);
}

#endif
