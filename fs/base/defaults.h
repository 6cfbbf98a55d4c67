/* Default values and well-known names that lockfsd and the `lockfs` tool must agree on. */
#ifndef FS_BASE_DEFAULTS_H
#define FS_BASE_DEFAULTS_H

/* The mount point that is used if none is configured. */
#define DEFAULT_MOUNT "/locks"

/* The TCP port on which a node listens if none is configured. */
enum { DEFAULT_PORT = 7101 };

/* The timeouts and intervals that are used unless options override them. */
enum {
    DEFAULT_ELECTION_MS = 500,
    DEFAULT_HEARTBEAT_MS = 100,
    DEFAULT_TTL_MS = 10 * 1000,
    DEFAULT_AWAY_MS = 5 * 60 * 1000,
    DEFAULT_OP_TIMEOUT_MS = 5 * 1000,
};

/* The source name of the guard in /proc/self/mountinfo and mount(8). The guard is a mount
 * underneath the real one, which makes locking fail while lockfsd is not running. */
#define GUARD_SOURCE "lockfs-guard"
/* When an ordinary user runs lockfsd, the guard is a directory without permissions instead of a
 * mount. The source name of such a lockfs mount ends with this suffix. */
#define CLOSED_SOURCE_SUFFIX ":guarded"
/* The mode of a directory that serves as a guard. The sticky bit distinguishes it from a directory
 * whose permissions the user has removed. */
#define CLOSED_GUARD_MODE 01000

/* The file from which the hardware clock is read. Everybody can read it, whereas /dev/rtc0 can be
 * opened by only one program at a time, and hwclock needs that device. */
#define RTC_PATH "/sys/class/rtc/rtc0/since_epoch"

/* The environment variable in which a join token can be passed. */
#define JOIN_TOKEN_VARIABLE "LOCKFS_JOIN_TOKEN"

#endif
