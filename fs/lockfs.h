/*
 * lockfs.h: what a program can ask about its own descriptor in a lockfs mount, exactly and without
 * races.
 *
 * Each request is an ioctl on a descriptor that was opened below the mount point. ENOTTY means that
 * the descriptor does not belong to a lockfs.
 */
#ifndef LOCKFS_H
#define LOCKFS_H

#include <linux/ioctl.h>
#include <linux/types.h>
#include <time.h>

/* The fencing number of this handle's claim. ESTALE: the claim was lost. ENODATA: this handle never
 * held one, or has released it. */
#define LOCKFS_IOC_TOKEN _IOR('L', 1, __u64)

/* Milliseconds for which this node still counts the claim of this handle as valid without hearing
 * from the cluster. ESTALE and ENODATA as above. Read lockfs_clock_ns() before asking, and count
 * from there. */
#define LOCKFS_IOC_LEASE _IOR('L', 2, __s64)

/* Send this signal to the calling process when the claim of this handle is lost; 0 cancels. EINVAL:
 * there is no such signal. EOPNOTSUPP: lockfsd runs in a pid namespace that does not contain the
 * process, which can poll for POLLERR instead. Each handle has one such signal; a later request
 * replaces it. It is sent only if the user who asked may then still send signals to the process. */
#define LOCKFS_IOC_ON_LOSS _IOW('L', 3, __s32)

/* Revoke every claim on this file, or the one with this number if it is not 0. Only for root and
 * the owner of the lock, else EPERM. ENODATA: there is no such claim. On the file `holders` of a
 * lock: revoke the claim of that lock with this number, whatever its file. It returns when the
 * claims have ended. EINPROGRESS: they are revoked, but a holder's node has not confirmed that in
 * time, so its claim stays until its TTL has passed. */
#define LOCKFS_IOC_FORCE _IOW('L', 4, __u64)

/* On `holders`, LOCKFS_IOC_FORCE with this bit and an inode number removes that lockfile. Its owner
 * may do so, too. ENODATA: it is no lockfile. */
#define LOCKFS_LOCKFILE ((__u64)1 << 63)

/* Like LOCKFS_IOC_FORCE for one number, but it does not wait for the end of the claim. The number
 * is replaced by the claim's TTL in milliseconds, or by 0 if the claim has ended already. */
#define LOCKFS_IOC_REVOKE _IOWR('L', 5, __u64)

/* Declare the machine that holds the revoked claim with this number dead. The claim and all waits
 * of that machine end at once, and no delay follows. If the machine lives, two may hold the lock.
 * Only for root on a node that votes, else EPERM. EBUSY: the claim is not revoked. */
#define LOCKFS_IOC_DEAD _IOW('L', 6, __u64)

#ifdef CLOCK_BOOTTIME /* not where a program restricts <time.h> to the C standard */

static __inline__ __s64 lockfs__read_clock(clockid_t clock)
{
    struct timespec now;

    clock_gettime(clock, &now);
    return (__s64)now.tv_sec * 1000000000 + now.tv_nsec;
}

/*
 * Nanoseconds on the clock by which leases are counted. It runs while the machine sleeps, unlike
 * CLOCK_MONOTONIC_RAW, and its rate is not adjusted, unlike that of CLOCK_BOOTTIME, which chrony
 * may change by 8.33 %: it is CLOCK_MONOTONIC_RAW and the time that the machine has slept, which is
 * the difference of CLOCK_BOOTTIME and CLOCK_MONOTONIC.
 *
 * The three clocks cannot be read at once, and the process may be stopped between two readings. So
 * a new difference counts only when the next one confirms it. The result is the time at a moment
 * between the call and its return, to a tenth of a millisecond, and never goes back within a
 * thread.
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
