/*
 * lockfs.h: ioctls with which a program queries and controls the locks of its own file descriptors,
 * without the races of going through a path.
 *
 * Each request is an ioctl(2) on a descriptor that was opened below the mount point. It fails with
 * ENOTTY if the descriptor does not belong to a lockfs. This header uses the following terms;
 * lockfs(7) has the full glossary.
 * - A handle is an open file, as created by one call of open(2).
 * - A claim is one holder's hold on a lock. Its token is larger than that of any earlier claim.
 * - The lease is the time for which a node keeps its claims without hearing from the cluster. The
 *   cluster keeps them for at least their TTL, and the lease is shorter than that to allow for
 *   clock drift.
 * - Fencing means that lockfsd pauses a holder whose lease is running out, and kills it if the
 *   claim is lost.
 * - The root is the top directory of the mount.
 */
#ifndef LOCKFS_H
#define LOCKFS_H

#include <linux/ioctl.h>
#include <linux/types.h>
#include <time.h>

/* Gets the fencing token of this handle's claim. Errors:
 * - ESTALE: the claim was lost.
 * - ENODATA: the handle never had a claim, or has released it.
 * - ETIMEDOUT: the lease has run out and the holder is paused, so only the cluster knows whether
 *   the claim is lost. The request has changed nothing; retry it later. */
#define LOCKFS_IOC_TOKEN _IOR('L', 1, __u64)

/* Gets the number of milliseconds for which this handle's claim remains valid if the node hears
 * nothing more from the cluster. Read lockfs_clock_ns() before the request, and count from that
 * time. The errors are those of LOCKFS_IOC_TOKEN. */
#define LOCKFS_IOC_LEASE _IOR('L', 2, __s64)

/* Asks lockfsd to send the given signal to the calling process when this handle's claim is lost.
 * Signal 0 cancels the request. A handle has one such signal, so a later request replaces an
 * earlier one. The signal is sent only if the requesting user still has permission to signal the
 * process at that time. Errors:
 * - EINVAL: there is no such signal.
 * - EOPNOTSUPP: the process is not visible in the PID namespace of lockfsd. It can poll(2) the
 *   descriptor for POLLERR instead. */
#define LOCKFS_IOC_ON_LOSS _IOW('L', 3, __s32)

/*
 * A flag to OR into the signal number of LOCKFS_IOC_ON_LOSS.
 *
 * Normally lockfsd neither pauses nor kills the holders of a handle that has a loss signal. This
 * flag declares that the processes that opened and locked the handle (the opener and the locker)
 * only supervise a command. lockfsd then does pause and kill the locker's children or, after the
 * locker has died, those children of the opener that started later than the locker. The request
 * fails with EOPNOTSUPP if fencing is off or cannot pause processes.
 *
 * Such a handle may report EBUSY instead of ESTALE. This means that the claim is lost, but that
 * nobody else gets the lock until the handle is unlocked or its promised lease ends.
 */
#define LOCKFS_ON_LOSS_PAUSE 0x100

/* Revokes the claim on this file that has the given token, or all claims on the file if the token
 * is 0, and waits until they have ended. On a lock's `holders` file, it revokes the lock's claim
 * with that token, whichever file the claim is on. Errors:
 * - EPERM: the caller is neither root nor the owner of the lock. The owner of an ordinary file may
 *   revoke their own claims on it by token. Only root may revoke a claim whose holder has another
 *   real user, unless it is a manual claim.
 * - ENODATA: there is no such claim.
 * - EINPROGRESS: the claims are revoked, but a holder's node has not confirmed that in time, so its
 *   claim remains until its TTL has passed.
 * - ENOLCK: the file has more than 4,096 claims, which must be revoked by their tokens. */
#define LOCKFS_IOC_FORCE _IOW('L', 4, __u64)

/* To remove a lockfile, call LOCKFS_IOC_FORCE on `holders` with this bit ORed into the lockfile's
 * inode number. The owner of the lockfile may do this, too. The request fails with ENODATA if the
 * inode is not a lockfile. A lockfile whose holder is subject to fencing is revoked first, like a
 * claim, so LOCKFS_IOC_REVOKE and LOCKFS_IOC_DEAD also accept this argument. */
#define LOCKFS_LOCKFILE ((__u64)1 << 63)
/* Used like LOCKFS_LOCKFILE, but removes an idle file: an empty file with a single name that is not
 * a lockfile and has no holder, no waiter and no lock delay. Outside the root, the file must also
 * have been locked before, or be named like a lockfile. Any other file yields ENODATA. */
#define LOCKFS_IDLE_FILE ((__u64)3 << 62)

/* Like LOCKFS_IOC_FORCE with a token, but does not wait for the claim to end. On return, the
 * argument contains the claim's TTL in milliseconds, or 0 if the claim has already ended. */
#define LOCKFS_IOC_REVOKE _IOWR('L', 5, __u64)

/* Declares that the machine holding the revoked claim with the given token is dead. The claim and
 * all waits of that machine end immediately, without a lock delay. If the machine is in fact alive,
 * the lock may then have two holders. Errors:
 * - EPERM: the caller is not root on a voting node.
 * - EBUSY: the claim has not been revoked. */
#define LOCKFS_IOC_DEAD _IOW('L', 6, __u64)

/* All strings in the structures below must be NUL-terminated and free of control characters.
 * Otherwise the request fails with EINVAL. */

/* LOCKFS_IOC_LABEL sets the label that other users see on this handle's future claims and waits.
 * Empty strings are omitted. The local node answers without a round trip to the cluster. */
struct lockfs_label {
    char command[64]; /* shown instead of the process name */
    char reason[256];
};

#define LOCKFS_IOC_LABEL _IOW('L', 7, struct lockfs_label)

/* Describes one run of a job. A job is a command whose runs the cluster records, and is identified
 * by the path of the handle's lock or file. Times are in seconds since the Unix epoch. */
struct lockfs_run {
    __s64 due; /* when the run was requested; must lie within the period, if any */
    /* The period in which the job should run once. Begin and end are both 0 if the run is only to
     * be recorded. */
    __s64 period_begin;
    __s64 period_end; /* the first second of the next period */
    __u32 attempts;   /* the maximum number of runs in the period */
    __u32 flags;
    char period[16]; /* the period's name, such as "day" or "15m"; stored with the job */
    char zone[64];   /* the period's time zone; stored with the job */
};

#define LOCKFS_RUN_SETS_ZONE 1 /* `zone` may replace the zone stored with the job */
#define LOCKFS_RUN_ANY_OWNER 2 /* the job may belong to another user */

/* A run started by hand. It begins even if the period has no attempts left or a run was ended by
 * `lockfs break`, and does not count as an attempt. It inherits the identity (see below) of the
 * job's previous attempt. */
#define LOCKFS_RUN_BY_HAND 0x80
/* The bits of `flags` from this position upwards hold the run's identity: a number that
 * distinguishes different jobs that use the same lock. 0 means no identity. */
#define LOCKFS_RUN_IDENTITY_SHIFT 8

/* Records that a run begins under this handle's claim. A failed request does not count as an
 * attempt. Besides ESTALE and ENODATA (see LOCKFS_IOC_TOKEN), the errors are:
 * - EALREADY: a run that was due in this period has succeeded.
 * - ECANCELED: the period has no attempts left, or one was ended by `lockfs break`.
 * - EBUSY: a run that was due in this period is in progress.
 * - ETIME: the period is too old to be on record or has not begun yet, or this machine's clock is
 *   not known to be correct.
 * - EXDEV: a different time zone is stored with the job.
 * - EPERM: the job, or a run in this period, belongs to another user.
 * - EACCES: the caller has only read permission for the file.
 * - EMLINK: the file has several hard links.
 * - ENOSPC, EDQUOT: there is no room for another job. */
#define LOCKFS_IOC_BEGIN_RUN _IOW('L', 8, struct lockfs_run)

/* LOCKFS_IOC_BEGIN_CRON_RUN works like LOCKFS_IOC_BEGIN_RUN, but also stores the job's schedule,
 * from which lockfs can tell when the job is overdue. */
struct lockfs_cron_run {
    struct lockfs_run run;
    __u32 retry_pause; /* the seconds between two attempts */
    /* Set the next two members only if the period lasts from one due time of a crontab expression
     * to the next. The job is then expected to start at the beginning of each period. Otherwise
     * leave them 0 and empty. */
    __u32 longest_gap;    /* the longest interval between two due times, in seconds */
    char expression[128]; /* the crontab expression; stored instead of `run.period` */
};

#define LOCKFS_IOC_BEGIN_CRON_RUN _IOW('L', 13, struct lockfs_cron_run)

/* Records how this handle's run ended. The argument is an exit status from 0 to 255, or
 * LOCKFS_END_SIGNAL ORed with a signal number. The request does not wait for the cluster. A
 * subsequent unlock of the handle waits until both are committed, unless the node has no quorum. To
 * tell the two cases apart, repeat the request after the unlock: it fails with ETIMEDOUT while the
 * unlock is not committed, and otherwise with ENODATA. If the claim ends without this request, the
 * run is recorded with the reason why the claim ended. */
#define LOCKFS_IOC_END_RUN _IOW('L', 9, __u32)

#define LOCKFS_END_SIGNAL   0x100
#define LOCKFS_END_OVERTIME 0x200 /* flag: the run took too long, so it counts as failed */
/* Flag: the run was stopped because its claim was about to be lost. */
#define LOCKFS_END_LOST 0x400

/* Describes a manual claim, as taken by `lockfs lock`. Such a claim is not tied to a process or a
 * node. It belongs to the calling user and the name in `holder`. */
struct lockfs_manual {
    __u64 duration_ms; /* how long the claim lasts; 0 means until it is unlocked */
    __u64 token;       /* in: the token of a specific claim, or 0; out: the claim's token */
    char holder[128];  /* the holder's name, which must not be empty */
    char reason[256];
};

/*
 * Converts the handle's exclusive flock claim into a manual claim with the same token.
 *
 * If this user and holder already have a manual claim on the handle's lock or file, and `token` is
 * 0, the existing claim is renewed instead: it gets the new reason and duration, and the handle's
 * own claim, if any, ends. To be sure of getting a separate claim, pass the token of the handle's
 * own claim.
 *
 * If the handle has no claim, a non-zero `token` selects the manual claim to renew, as it does for
 * LOCKFS_IOC_GIVE_BACK. The claim keeps its user and holder. While a member of the cluster still
 * runs lockfs 0.11, the caller's user and `holder` must be those of the claim.
 *
 * Once the request has been sent to the cluster, the handle no longer has a flock claim, whatever
 * the outcome. Errors:
 * - ENODATA: there is no such claim.
 * - ESTALE: the handle's claim was lost, or its file in the root was replaced.
 * - EBUSY: the handle holds other locks as well, or is waiting for one.
 * - EOPNOTSUPP: the file is in a directory for files.
 * - EACCES: the caller may not take locks there, or has only read permission for the file.
 * - EPERM: this node is a learner and is not allowed to make this change.
 * - ENOSPC, EDQUOT: there is no room for another manual claim.
 * - ETIMEDOUT: the outcome is unknown.
 */
#define LOCKFS_IOC_KEEP _IOWR('L', 10, struct lockfs_manual)

/* Releases the manual claim that this user and holder have on the handle's lock or file, or fails
 * with ENODATA if there is none. A non-zero `token` selects the claim regardless of its holder, and
 * for root also regardless of its user. EOPNOTSUPP, EACCES, EPERM and ETIMEDOUT mean the same as
 * for LOCKFS_IOC_KEEP. */
#define LOCKFS_IOC_GIVE_BACK _IOWR('L', 11, struct lockfs_manual)

/* Sets the TTL of this handle's future claims, in milliseconds; 0 restores the default. The request
 * does not change the lock's settings, and needs no round trip to the cluster. Errors:
 * - EINVAL: the value would not be valid for the lock's `.ttl` setting.
 * - EPERM: the lock's owner has set a different `.ttl`, which always takes precedence.
 * - EACCES: the caller has only read permission for the file. */
#define LOCKFS_IOC_TTL _IOW('L', 12, __u32)

/* The argument 1 marks this handle's future waits as those of a standby. A standby is expected to
 * wait for a long time, so reports of long waits omit it. 0 removes the mark, and any other value
 * yields EINVAL. The request needs no round trip to the cluster. */
#define LOCKFS_IOC_STANDBY _IOW('L', 18, __u32)

/* Gets the slot number of this handle's exclusive flock claim in a lock that has a limit. This is
 * the lowest number, starting at 1, that no other claim on the lock had at the time of the grant.
 * The claim keeps it until it ends or becomes shared. The result is 0 if the claim has no slot, for
 * example beyond 1,024 holders. Errors:
 * - ESTALE: the claim was lost.
 * - ENODATA: the handle has no flock claim. */
#define LOCKFS_IOC_SLOT _IOWR('L', 15, __u32)

/* The argument of LOCKFS_IOC_NESTING. It lets a wrapper such as `lockfs run` detect that it would
 * wait forever for a lock that one of its own ancestors holds. */
struct lockfs_nesting {
    __u32 generations; /* how many ancestors of the calling process wait for it to exit */
    __u32 flags;
};

#define LOCKFS_NESTING_SHARED 1 /* the request is for a shared claim */
#define LOCKFS_NESTING_ALONE  2 /* the caller waits until nobody holds the lock */
/* A flag for the deadlock detector. When this handle later waits in flock(2), the detector assumes
 * that the ancestors counted in `generations` keep their claims during the wait, and that the
 * calling process gives up its own claims. */
#define LOCKFS_NESTING_DECLARE 4

/* Fails with EDEADLK if a lock request on this handle could not be granted because of the claims on
 * files that the caller and its waiting ancestors have opened. The handle may also be a lock's
 * `holders` file. The request needs no round trip to the cluster. */
#define LOCKFS_IOC_NESTING _IOW('L', 17, struct lockfs_nesting)

/* Gets the role of this handle's file, as one of the LOCKFS_ROLE_ values. The local node answers
 * without asking the cluster, so the answer may date from the handle's open or its latest grant. */
#define LOCKFS_IOC_ROLE _IOWR('L', 19, __u32)

#define LOCKFS_ROLE_OTHER    0
#define LOCKFS_ROLE_LOCKFILE 1
#define LOCKFS_ROLE_UNNAMED  2 /* an empty, unlinked file whose locks still apply to its name */

/* A combination of open(2) flags that has no other use. In the root, it creates a file that behaves
 * like a flock file that has been unlinked: locking it locks the name, but the name appears in the
 * directory only after LOCKFS_IOC_KEEP or a plain O_CREAT. A caller that fails or dies therefore
 * leaves no file behind. In other directories, these flags create a file as usual. */
#define LOCKFS_O_UNNAMED (O_RDONLY | O_CREAT | O_APPEND | O_DSYNC)

#ifdef CLOCK_BOOTTIME /* undefined if the program restricts <time.h> to ISO C */

static __inline__ __s64 lockfs__read_clock(clockid_t clock)
{
    struct timespec now;

    clock_gettime(clock, &now);
    return (__s64)now.tv_sec * 1000000000 + now.tv_nsec;
}

/*
 * Returns the time in nanoseconds on the clock that measures leases.
 *
 * No single Linux clock is suitable. CLOCK_MONOTONIC_RAW stops while the machine is suspended, and
 * chrony may change the rate of CLOCK_BOOTTIME by up to 8.33 %. This function therefore returns
 * CLOCK_MONOTONIC_RAW plus the time spent in suspend, which is CLOCK_BOOTTIME minus
 * CLOCK_MONOTONIC.
 *
 * The three clocks cannot be read atomically, and the process may be stopped between two readings,
 * so a changed difference is accepted only when a second reading confirms it. The result is the
 * time at some moment during the call, accurate to 0.1 ms. Within a thread it never goes backwards.
 */
static __inline__ __s64 lockfs_clock_ns(void)
{
    static __thread __s64 slept_ns;
    const __s64 tolerance_ns = 100000;

    for (;;) {
        __s64 boottime_ns = lockfs__read_clock(CLOCK_BOOTTIME);
        __s64 difference_ns = boottime_ns - lockfs__read_clock(CLOCK_MONOTONIC);
        __s64 raw_ns = lockfs__read_clock(CLOCK_MONOTONIC_RAW);
        __s64 change_ns = difference_ns - slept_ns;
        if (change_ns > -tolerance_ns && change_ns < tolerance_ns)
            return raw_ns + slept_ns;
        slept_ns = difference_ns;
    }
}

#endif

#endif
