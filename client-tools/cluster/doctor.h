/*
 * `lockfs doctor` works in two phases. doctor_facts.c gathers facts about this machine and its
 * cluster. doctor_verdicts.c turns them into verdicts without any I/O, so that each verdict can be
 * unit-tested.
 *
 * The "guard" is what lockfsd leaves on its mount point so that locking fails while it is not
 * running. A "layer" is another filesystem, such as overlayfs or sshfs, that shows the files of a
 * lockfs but may not pass locks through to it.
 */
#ifndef DOCTOR_H
#define DOCTOR_H

#include <limits.h>

#include "client-tools/control/member_list.h"
#include "client-tools/control/node_status.h"

/* The inode number that the kernel assigns to the initial PID namespace. */
#define FIRST_PID_NAMESPACE 0xEFFFFFFCU

struct kernel_facts {
    char release[72]; /* as `uname -r` prints it */
    bool is_gvisor;
    int fuse_device_error; /* the errno from opening /dev/fuse, or 0 */
    bool has_strict_overcommit;
    int64_t commit_room_kib; /* CommitLimit minus Committed_AS in /proc/meminfo */
    bool is_virtual;
    bool has_hardware_clock;
    bool is_container;
    bool is_in_first_namespace; /* this process runs in the initial PID namespace */
    int ptrace_scope;           /* kernel.yama.ptrace_scope, or 0 without Yama */
};

enum mount_state {
    MOUNT_UNKNOWN,    /* several lockfs are mounted, and the path is on none of them */
    MOUNT_NOT_WANTED, /* the service has the option no-mount */
    MOUNT_ABSENT,
    MOUNT_GUARD_ONLY,
    MOUNT_DEAD,
    MOUNT_HANGS,   /* even statfs(2), which needs no leader, blocks */
    MOUNT_STALLS,  /* statfs(2) works, but reading `.lockfs/status` blocks */
    MOUNT_REFUSES, /* reading `.lockfs/status` fails; `error` has the errno */
    MOUNT_ANSWERS,
};

struct mount_facts {
    char point[PATH_MAX];
    enum mount_state state;
    int error;
    bool has_guard;
    bool is_personal; /* an ordinary user runs, or would run, this lockfsd */
    bool is_read_only;
    bool is_subdirectory; /* only a subdirectory is bind-mounted, so there is no `.lockfs` */
    bool is_of_service;   /* this is the mount point of the system service */
    int service_pid; /* the PID of lockfsd's worker process, or 0; set only for MOUNT_NOT_WANTED */
    bool lacks_systemd;
    /* Systemd is running, but neither the service nor fstab would mount lockfs at boot. */
    bool is_off_at_boot;
    bool daemon_is_remote; /* lockfsd is in another PID namespace, e.g. outside our container */
    /* The PID of lockfsd's worker process if it runs outside the installed systemd unit, else 0. */
    int pid_outside_unit;
    bool default_port_is_taken;
    /* Whether lockfsd succeeds in blocking flock(2) on directories. If not, the kernel grants such
     * a lock locally, and it does not exclude other nodes. */
    enum { BLOCKER_UNKNOWN, BLOCKER_WORKS, BLOCKER_MISSING, BLOCKER_HANGS } blocker;
    char directory_waiter[64]; /* a process that is blocked in flock of a directory, or "" */
};

struct disk_facts {
    char directory[PATH_MAX]; /* the data directory */
    enum { DISK_UNKNOWN, DISK_NO_ANSWER, DISK_MEASURED } state;
    uint64_t type; /* the filesystem type: f_type of statfs(2) */
    uint64_t free_bytes;
    bool is_replacing; /* a restore, recovery or forced join has not finished */
};

enum path_kind {
    PATH_NOT_EXAMINED,
    PATH_NO_ANSWER,
    PATH_ON_LOCKFS,       /* on a lockfs, or on its guard mount */
    PATH_ON_CLOSED_GUARD, /* on a directory without permissions: an ordinary user's guard */
    PATH_ON_LAYER,        /* on another filesystem, which shows the files of a lockfs */
    PATH_ELSEWHERE,
    PATH_UNUSABLE, /* outside any lockfs, and missing or immutable, so nobody can lock there */
};

struct path_facts {
    char name[PATH_MAX];
    enum path_kind kind;
    char type[64]; /* the filesystem type, such as "fuse.sshfs" */
};

enum port_state {
    PORT_NOT_PROBED,
    PORT_NAME_UNKNOWN, /* the host name does not resolve, or not in time */
    PORT_NO_ROUTE,
    PORT_REFUSES,
    PORT_SILENT,
    PORT_ACCEPTS,
};

/* This many stale lockfiles are listed, and the others are only counted. */
enum { ENDED_LOCKFILES_MAX = 3 };

/* Stale lockfiles on any node: those whose holders have exited, or which stay although their node
 * is down. */
struct ended_lockfiles {
    size_t count;
    struct ended_lockfile {
        char path[256];   /* may be truncated */
        char holder[200]; /* the former holder's command, user, PID and node */
    } first[ENDED_LOCKFILES_MAX];
};

/* This many failing jobs are listed, and the others are only counted. */
enum { FAILING_JOBS_MAX = 5 };

/* The jobs that are overdue or have failed, among those that this user may see. */
struct failing_jobs {
    bool is_incomplete; /* the records could not be read, or are out of date or damaged */
    size_t count;
    struct failing_job {
        char name[256]; /* may be truncated */
        bool is_overdue;
    } first[FAILING_JOBS_MAX];
};

enum { FACT_TEXT_BYTES = 128 * 1024 };

struct facts {
    struct kernel_facts kernel;
    struct mount_facts mount;
    struct disk_facts disk;
    struct ended_lockfiles ended;
    struct ended_lockfiles stranded;
    struct failing_jobs jobs;
    bool path_was_given;
    struct path_facts path; /* the path on the command line, or else the mount point */
    struct path_facts working_directory;
    struct path_facts layer; /* a mount whose source or options refer to our mount point */
    char link[256];          /* a symbolic link from /run/lock or /var/lock into the mount, or "" */
    /* The contents of the files in `.lockfs`. Only the beginning of `metrics` is kept, since the
     * rest is about jobs. */
    struct node_status status;
    struct node_settings settings;
    char metrics[FACT_TEXT_BYTES];
    char members_text[LIMIT_MEMBERS * 1024];
    struct member_list members;
    enum port_state ports[LIMIT_MEMBERS]; /* indexed like `members.rows` */
    char nfs_exports[FACT_TEXT_BYTES];    /* in the syntax of exports(5) */
    char samba_config[FACT_TEXT_BYTES];
    bool exports_are_hidden; /* an NFS or Samba configuration file is unreadable */
};

/* Gathers the facts about the lockfs that contains `path`, which may be NULL. Changes nothing, and
 * returns within seconds even if a filesystem hangs. The result is never freed. Returns NULL if
 * memory or processes run out. */
struct facts *doctor_gather(const char *path);

enum area {
    AREA_KERNEL,
    AREA_MOUNT,
    AREA_CLOCKS,
    AREA_DISK,
    AREA_PORTS,
    AREA_VOTES,
    AREA_FENCE,
    AREA_JOBS,
    AREA_LAYERS
};

enum severity {
    SEVERITY_OK,
    SEVERITY_UNCHECKED,
    SEVERITY_WARNING, /* locks work, but the next failure may stop them or make them unsafe */
    SEVERITY_FAULT,   /* locks fail or are unsafe, or a voter is missing */
};

enum { VERDICTS_MAX = 108, VERDICT_BYTES = 1024 };

struct verdict {
    enum area area;
    enum severity severity;
    /* One line. After a warning or a fault, a second line says what to do. */
    char text[VERDICT_BYTES];
};

struct verdicts {
    struct verdict items[VERDICTS_MAX];
    size_t count;
    enum severity worst;
    /* The problems found may go away by themselves: a healthy cluster also shows them briefly
     * during a start, a join or an election. */
    bool may_be_transient;
};

/* Produces at least one verdict for each area, in the order of enum area. An OK verdict is always
 * the only one in its area. */
void doctor_judge(const struct facts *facts, struct verdicts *ret_verdicts);

#endif
