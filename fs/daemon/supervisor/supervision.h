/*
 * The state shared by the two main processes of lockfsd. The worker serves requests. The supervisor
 * keeps the mount alive while no worker is running, and starts the next one. Either process can be
 * replaced by one from another version, so the meaning of these constants and fields must never
 * change.
 */
#ifndef FS_DAEMON_SUPERVISOR_SUPERVISION_H
#define FS_DAEMON_SUPERVISOR_SUPERVISION_H

#include <limits.h>
#include <stdatomic.h>

#include "fs/daemon/config/config.h"
#include "fs/daemon/fencer/fencer_watch.h"
#include "fs/io/os/rtc.h"

/* The "kept" descriptors, which stay open and are passed on when the worker or the supervisor is
 * replaced. */
enum kept_file {
    /* A memfd that holds struct supervision_record and the table shared with the fencer process. */
    KEPT_RECORD,
    /* A pipe that reports a hangup once systemd is no longer storing these descriptors. */
    KEPT_LIFELINE,
    KEPT_FUSE,      /* the mount's connection to /dev/fuse */
    KEPT_SHARED,    /* the in-memory file with the worker's checkpoint */
    KEPT_DATA_LOCK, /* keeps other daemons out of the data directory (rule C5) */
    /* The socket that listens for other nodes. It is kept so that no other program can take its
     * port between two workers. */
    KEPT_LISTENER,
    KEPT_COUNT,
};

/* The process that has started this supervisor. */
enum supervision_origin {
    ORIGIN_FIRST,  /* a user or a service manager; nothing was handed over */
    ORIGIN_STORE,  /* systemd, with the descriptors from its store */
    ORIGIN_RELOAD, /* the previous supervisor, by exec in the same process */
    ORIGIN_WORKER, /* a worker whose supervisor has died */
    /* A supervisor that is only testing, before a reload, whether this executable could take over
     * the mount. */
    ORIGIN_CHECK,
};

/* Why a worker has exited. */
enum worker_end {
    END_CRASHED,
    END_LEFT,        /* it exited for a live restart, and the next worker takes over */
    END_STARTS_OVER, /* the next worker must start over with a new mount */
    END_FINAL,       /* it exited on purpose, and must not be replaced */
};

/* The messages that a worker sends to its supervisor. */
#define WORKER_KEEP    "keep" /* carries KEPT_FUSE, KEPT_SHARED and KEPT_DATA_LOCK */
#define WORKER_READY   "ready"
#define WORKER_LISTENS "listens" /* carries KEPT_LISTENER; sent any time after WORKER_KEEP */

enum { LOSS_SIGNAL_SENT = -1 };

/* A holder's request to be signaled when it loses its lock (LOCKFS_IOC_ON_LOSS). */
struct loss_signal {
    uint64_t start;
    uint32_t pid;
    _Atomic int32_t number; /* the signal to send, 0 for none, or LOSS_SIGNAL_SENT */
    _Atomic uint64_t lease_ms;
    uint64_t reserved;
    /* The request has been withdrawn, and the worker will soon clear `number`. Until then the
     * supervisor, which ignores this flag, may still send the signal. */
    bool is_withdrawn;
    _Atomic uint32_t sender;
};

/* The disk work that a departing worker has already done, so that its successor can skip it. */
struct handover {
    bool is_durable; /* all writes to the log and to the file `cluster` are synced */
    /* The worker has taken part in its cluster. Only one of release 0.11.0 may not have done so,
     * because it ran on a copied data directory. */
    bool took_part;
    bool reserved[2];
};

/* The shared memory through which the worker and the supervisor exchange their state. */
struct supervision_record {
    _Atomic uint64_t lease_from_ms;
    _Atomic uint64_t lease_end_ms; /* clock_ms() at which the first claim expires; 0 if none can */
    _Atomic uint32_t has_answered; /* the current worker has answered a request */
    _Atomic uint32_t end;          /* enum worker_end */
    uint64_t worker_start;
    uint32_t worker_pid;
    _Atomic int32_t supervisor_pid;
    int32_t reloader_pid; /* process that waits for the outcome of a reload, or 0 */
    uint32_t in_background;
    /* The log format, stored here so that a new supervisor can log an error even if it cannot parse
     * its options. */
    uint32_t log_format;
    /* The next two fields identify our mount in the mount table. Both must match, because mount IDs
     * are reused. `mount_source` is empty while nothing is mounted. */
    int32_t mount_id;
    char mount_source[256];
    char mount_point[PATH_MAX];
    char data[PATH_MAX];
    char program[PATH_MAX];   /* path of the executable, which a reload runs again */
    char directory[PATH_MAX]; /* working directory in which the daemon was started */
    /* Deadline for a new worker to take over; valid while `lease_end_ms` is set. */
    _Atomic uint64_t live_restart_due_ms;
    _Atomic uint64_t shortest_lease_ms;
    _Atomic uint64_t step_due_ms; /* watchdog deadline for the worker's next step; 0 if none */
    struct rtc_watch rtc;
    volatile uint64_t applying_index; /* log entry that the worker is applying, or 0 */
    uint64_t hung_index;              /* log entry at which a hung worker was killed, or 0 */
    /* The worker was asked to exit, but keeps serving until its writes are durable. */
    _Atomic uint32_t waits_for_disk;
    /* The disk work that the next worker can skip. The departing worker sets this, and the next
     * worker clears it. */
    struct handover handover;
    /* The clock_ms() at which a new worker last reported that it is waiting for a leader. */
    _Atomic uint64_t waits_for_leader_ms;
    char reserved[4000]; /* zeros, for later versions */
    _Atomic uint32_t loss_signals_used;
    /* The holders' requests for loss signals, indexed by each handle's slot in the node's table of
     * open files. */
    struct loss_signal loss_signals[];
};

struct supervision {
    enum supervision_origin origin;
    int files[KEPT_COUNT]; /* indexed by enum kept_file; -1 if missing */
    int channel;           /* socket from the worker that started this supervisor, or -1 */
    struct supervision_record *record;
    struct fencer_watch fencer;
    char **argv;
    char *join_token; /* environment entry with the join token for the next supervisor, or NULL */
    /* The last worker has stopped although the supervisor did not ask it to. */
    bool worker_has_quit;
};

/* Picks up any descriptors that a previous lockfsd process or systemd has passed to this one.
 * Returns 0 or a negative errno. */
int supervision_inherit(char **argv, struct supervision *ret_supervision);

/* Closes all kept descriptors, so that this process can exec a daemon that starts from scratch.
 * Call this after supervisor_run(). */
void supervision_end(struct supervision *supervision);

/* Creates the shared record unless one was inherited, and registers this supervisor in it. Returns
 * 0 or a negative errno. */
int supervision_begin(struct supervision *supervision, const struct config *config);

/* Takes ownership of `file` as the kept descriptor `which`, and also puts it into systemd's
 * descriptor store. The previous descriptor is closed. Pass -1 to only close it. */
void supervision_keep(struct supervision *supervision, enum kept_file which, int file);

/* Starts a new supervisor with the same command line, and passes it the kept descriptors. `program`
 * is a descriptor of the executable. For ORIGIN_RELOAD the new supervisor replaces this process,
 * and otherwise it runs in a child. Returns the child's PID, or a negative errno. */
int supervision_hand_over(const struct supervision *supervision, int program,
                          enum supervision_origin origin);

/* Sends the requested loss signal to each holder whose lease has expired by `by_ms`, a value of
 * clock_ms(). */
void supervision_signal_losses(struct supervision *supervision, uint64_t by_ms);

/* Abandons the mount when no worker is running. Holders get their requested loss signals, the
 * process trees of fenced claims are killed, and all further calls on the mount's files fail. */
void supervision_give_up_mount(struct supervision *supervision);

#endif
