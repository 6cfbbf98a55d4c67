/*
 * What the two processes of lockfsd share. The server does the work. The supervisor keeps the mount
 * alive while there is no server, and starts the next one. Either process can be replaced by one of
 * another version, so the numbers and fields here never change their meaning.
 */
#ifndef FS_SUPERVISOR_SUPERVISION_H
#define FS_SUPERVISOR_SUPERVISION_H

#include <limits.h>
#include <stdatomic.h>

#include "fs/config/config.h"
#include "fs/fencer/fencer_watch.h"
#include "fs/os/rtc.h"

/* The descriptors that outlive both processes. */
enum kept_file {
    KEPT_RECORD,    /* a memfd with the struct supervision_record and the table of fences */
    KEPT_LIFELINE,  /* a pipe that hangs up when systemd does not store these descriptors */
    KEPT_FUSE,      /* /dev/fuse */
    KEPT_SHARED,    /* the state that a server leaves to its successor */
    KEPT_DATA_LOCK, /* keeps other daemons out of the data directory (rule C5) */
    KEPT_LISTENER,  /* keeps other programs from the port for other nodes */
    KEPT_COUNT,
};

/* The process that has started this supervisor. */
enum supervision_origin {
    ORIGIN_FIRST,  /* a user or a service manager; nothing was handed over */
    ORIGIN_STORE,  /* systemd, with the descriptors from its store */
    ORIGIN_RELOAD, /* the last supervisor, in its own process */
    ORIGIN_SERVER, /* a server whose supervisor has died */
    ORIGIN_CHECK,  /* a supervisor that only asks whether this program could take over */
};

/* Why a server has ended. */
enum server_end {
    END_CRASHED,
    END_LEFT,        /* a successor is to take over */
    END_STARTS_OVER, /* it could not take over */
    END_FINAL,       /* it chose to end, and wants no successor */
};

/* The messages of a server to its supervisor. */
#define SERVER_KEEP    "keep" /* with KEPT_FUSE, KEPT_SHARED and KEPT_DATA_LOCK */
#define SERVER_READY   "ready"
#define SERVER_LISTENS "listens" /* with KEPT_LISTENER, at any time after SERVER_KEEP */

enum { LOSS_SIGNAL_SENT = -1 };

/* The request of a holder for a signal: see NODE_ACTION_ON_LOSS. */
struct loss_signal {
    uint64_t start;
    uint32_t pid;
    _Atomic int32_t number; /* 0: none; or LOSS_SIGNAL_SENT */
    _Atomic uint64_t lease_ms;
    uint64_t reserved;
    bool is_withdrawn; /* only the server uses this */
    _Atomic uint32_t sender;
};

/* What a server that leaves has done already, so that its successor need not wait for the disk. */
struct handover {
    bool is_durable;       /* all that it has written to the log and to the file `cluster` */
    bool start_is_counted; /* see struct membership_config */
    bool reserved[2];
};

struct supervision_record {
    _Atomic uint64_t lease_from_ms;
    _Atomic uint64_t lease_end_ms; /* by clock_ms(); 0: no claim depends on a lease */
    _Atomic uint32_t has_answered; /* the present server has answered a request */
    _Atomic uint32_t end;          /* enum server_end */
    uint64_t server_start;
    uint32_t server_pid;
    _Atomic int32_t supervisor_pid;
    int32_t reloader_pid; /* waits for the outcome of a reload; 0: nobody */
    uint32_t in_background;
    uint32_t log_format; /* for a successor that cannot read its options */
    /* Mount ids are used again, so the source must match, too. It is empty while there is no
     * mount. */
    int32_t mount_id;
    char mount_source[256];
    char mount_point[PATH_MAX];
    char data[PATH_MAX];
    char program[PATH_MAX];           /* where a newer version would be installed */
    char directory[PATH_MAX];         /* the working directory of the command line */
    _Atomic uint64_t takeover_due_ms; /* see struct node_lease; valid while `lease_end_ms` is set */
    _Atomic uint64_t shortest_lease_ms;
    _Atomic uint64_t step_due_ms; /* see supervised_next_step() */
    struct rtc_watch rtc;
    volatile uint64_t applying_index; /* the entry that the server is applying; 0: none */
    uint64_t hung_index; /* the entry at which a server was killed as hung; 0: none was */
    /* The server was told to leave, and goes on serving until its writes are durable. */
    _Atomic uint32_t waits_for_disk;
    struct handover handover; /* from a server that has left, until the next one takes it */
    /* When a successor was last alive and waiting for a leader, by clock_ms(). */
    _Atomic uint64_t waits_for_leader_ms;
    char reserved[4000]; /* zeros, for later versions */
    _Atomic uint32_t loss_signals_used;
    struct loss_signal loss_signals[]; /* one for each slot of a handle */
};

struct supervision {
    enum supervision_origin origin;
    int files[KEPT_COUNT]; /* -1: missing */
    int channel;           /* for the messages of a server that starts this supervisor; else -1 */
    struct supervision_record *record;
    struct fencer_watch fencer;
    char **argv;
    char *invitation; /* for the environment of the next supervisor: see config_handover() */
    /* The last worker has stopped although the supervisor did not ask it to. */
    bool worker_has_quit;
};

/* Takes what was handed to this process, if anything. Returns 0 or a negative errno. */
int supervision_inherit(char **argv, struct supervision *ret_supervision);

/* After supervisor_run(): drops all that is kept, so that this process can execute a daemon that
 * starts from the beginning. */
void supervision_end(struct supervision *supervision);

/* Makes the record if none was inherited, and notes this start in it. 0 or a negative errno. */
int supervision_begin(struct supervision *supervision, const struct config *config);

/* Keeps a descriptor, also in the store of systemd; -1 closes the one that is kept. */
void supervision_keep(struct supervision *supervision, enum kept_file which, int file);

/* Runs the open file `program` as a supervisor with the same command line: in this process for
 * ORIGIN_RELOAD, else in a child. Returns the child's pid, or a negative errno. */
int supervision_hand_over(const struct supervision *supervision, int program,
                          enum supervision_origin origin);

/* Sends the signals of those holders whose claims have run out by this time of clock_ms(). */
void supervision_signal_losses(struct supervision *supervision, uint64_t by_ms);

/* Gives the mount up when no server runs: holders get the signals that they have asked for, the
 * jobs of claims are killed, and all calls on its files fail from now on. */
void supervision_give_up_mount(struct supervision *supervision);

#endif
