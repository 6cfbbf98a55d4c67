/*
 * `lockfs doctor` works in two steps. doctor_facts.c gathers facts about this machine and its
 * cluster. doctor_verdicts.c judges them without any I/O, so each verdict has a unit test.
 */
#ifndef DOCTOR_H
#define DOCTOR_H

#include <limits.h>

#include "client-tools/control/member_list.h"
#include "client-tools/control/node_status.h"

/* The kernel gives this inode to the pid namespace of the whole machine. */
#define FIRST_PID_NAMESPACE 0xEFFFFFFCU

struct kernel_facts {
    char release[72]; /* as `uname -r` prints it */
    bool is_gvisor;
    int fuse_device_error; /* the errno of opening /dev/fuse */
    bool has_strict_overcommit;
    int64_t commit_room_kib; /* how much more memory the kernel would promise */
    bool is_virtual;
    bool has_hardware_clock;
    bool is_container;
    bool is_in_first_namespace; /* this process is in the pid namespace of the whole machine */
    int ptrace_scope;           /* of Yama; 0 without it */
};

enum mount_state {
    MOUNT_UNKNOWN,    /* several lockfs are mounted, and the path is on none of them */
    MOUNT_NOT_WANTED, /* the service has the option no-mount */
    MOUNT_ABSENT,
    MOUNT_GUARD_ONLY,
    MOUNT_DEAD,
    MOUNT_HANGS,   /* statfs(2), which needs no leader, is not answered */
    MOUNT_STALLS,  /* statfs(2) is answered, but `.lockfs/status` is not */
    MOUNT_REFUSES, /* `.lockfs/status` cannot be read: see `error` */
    MOUNT_ANSWERS,
};

struct mount_facts {
    char point[PATH_MAX];
    enum mount_state state;
    int error;
    bool has_guard;
    bool is_personal; /* its lockfsd is, or would be, that of an ordinary user */
    bool is_read_only;
    bool is_subdirectory; /* a bind mount of a directory of the lockfs, so without `.lockfs` */
    bool is_of_service;   /* the configuration of the service names this mount point */
    int service_pid;      /* of the worker, or 0; known only for MOUNT_NOT_WANTED */
    bool lacks_systemd;
    bool is_off_at_boot;   /* systemd runs, and neither the service nor fstab would mount it */
    bool daemon_is_remote; /* lockfsd runs in another pid namespace, as outside a container */
    int pid_outside_unit;  /* the worker, if it runs in place of the installed unit; else 0 */
    bool default_port_is_taken;
    /* Whether lockfsd keeps the kernel from granting flock of a directory. */
    enum { GATES_UNKNOWN, GATES_SHUT, GATES_MISSING, GATES_HANG } gates;
    char directory_waiter[64]; /* a process that waits for flock of a directory; "": none */
};

struct disk_facts {
    char directory[PATH_MAX]; /* the data directory */
    enum { DISK_UNKNOWN, DISK_NO_ANSWER, DISK_MEASURED } state;
    uint64_t type; /* the magic number of statfs(2) */
    uint64_t free_bytes;
    bool is_replacing; /* a restore, recovery or forced join has marked the directory */
};

enum path_kind {
    PATH_NOT_EXAMINED,
    PATH_NO_ANSWER,
    PATH_ON_LOCKFS,       /* or on its guard */
    PATH_ON_CLOSED_GUARD, /* that of an ordinary user */
    PATH_ON_LAYER,        /* on another filesystem, which shows the files of a lockfs */
    PATH_ELSEWHERE,
    PATH_UNUSABLE, /* elsewhere, but missing or immutable, so that nobody can lock there */
};

struct path_facts {
    char name[PATH_MAX];
    enum path_kind kind;
    char type[64]; /* of its filesystem, such as "fuse.sshfs" */
};

enum port_state {
    PORT_NOT_PROBED,
    PORT_NAME_UNKNOWN, /* the host name does not resolve, or not in time */
    PORT_NO_ROUTE,
    PORT_REFUSES,
    PORT_SILENT,
    PORT_ACCEPTS,
};

/* So many lockfiles are named, and the others are counted. */
enum { ENDED_LOCKFILES_MAX = 3 };

/* The lockfiles whose holders have ended, on any machine. */
struct ended_lockfiles {
    size_t count;
    struct ended_lockfile {
        char path[256];   /* it may be cut short */
        char holder[200]; /* as row_describe() gives it */
    } first[ENDED_LOCKFILES_MAX];
};

enum { FACT_TEXT_BYTES = 128 * 1024 };

struct facts {
    struct kernel_facts kernel;
    struct mount_facts mount;
    struct disk_facts disk;
    struct ended_lockfiles ended;
    bool path_was_given;
    struct path_facts path; /* that of the command line, or else the mount point */
    struct path_facts working_directory;
    struct path_facts layer; /* any mount whose source or options lead to the mount point */
    char link[256]; /* a symbolic link into the mount, among the system's lock files; empty: none */
    /* The files of `.lockfs`. Only the beginning of `metrics` is kept: the rest is about jobs. */
    struct node_status status;
    struct node_settings settings;
    char metrics[FACT_TEXT_BYTES];
    char members_text[LIMIT_MEMBERS * 1024];
    struct member_list members;
    enum port_state ports[LIMIT_MEMBERS]; /* by the rows of `members` */
    char nfs_exports[FACT_TEXT_BYTES];    /* in the syntax of exports(5) */
    char samba_config[FACT_TEXT_BYTES];
    bool exports_are_hidden; /* one of their files cannot be read */
};

/* Gathers the facts about the lockfs of `path`, which may be NULL. It changes nothing, and returns
 * within seconds whatever hangs. The result is never freed. Returns NULL if memory is short. */
struct facts *doctor_gather(const char *path);

enum area {
    AREA_KERNEL,
    AREA_MOUNT,
    AREA_CLOCKS,
    AREA_DISK,
    AREA_PORTS,
    AREA_VOTES,
    AREA_FENCE,
    AREA_LAYERS
};

enum severity {
    SEVERITY_OK,
    SEVERITY_UNCHECKED,
    SEVERITY_WARNING, /* locks work, but the next failure may stop them or make them unsafe */
    SEVERITY_FAULT,   /* locks fail or are unsafe, or a voter is missing */
};

enum { VERDICTS_MAX = 96, VERDICT_BYTES = 640 };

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
    /* A healthy cluster also gets these verdicts for a moment: at a start, join or election. */
    bool may_be_transient;
};

/* Gives at least one verdict for each area, in their order. An area that is OK has no other. */
void doctor_judge(const struct facts *facts, struct verdicts *ret_verdicts);

#endif
