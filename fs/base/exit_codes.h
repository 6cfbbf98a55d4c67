/*
 * The exit codes of `lockfs` and `lockfsd`, as documented in lockfs(1). They follow sysexits.h
 * where it has a suitable code.
 */
#ifndef FS_BASE_EXIT_CODES_H
#define FS_BASE_EXIT_CODES_H

enum exit_code {
    EXIT_DONE = 0,
    EXIT_NOT_HELD = 1,       /* `lockfs check`: the given token no longer holds the lock */
    EXIT_WARNINGS = 1,       /* `lockfs doctor` found warnings, but no faults */
    EXIT_JOB_FAILED = 1,     /* `lockfs jobs`: a job is overdue, or has failed */
    EXIT_CLUSTER_KEPT = 2,   /* `lockfsd --prepare`: the node continues with its present data */
    EXIT_RETIRED = 3,        /* from a worker to its daemon, which then waits for a new id */
    EXIT_USAGE = 64,         /* wrong command line */
    EXIT_DAMAGED = 65,       /* a record of jobs or of the history is damaged */
    EXIT_NO_LOCK = 66,       /* the lock does not exist, or its name is invalid */
    EXIT_UNAVAILABLE = 69,   /* lockfsd cannot start, is not running, or refused the request */
    EXIT_LOST = 70,          /* the lock was lost while it was still needed */
    EXIT_FAILED = EXIT_LOST, /* lockfsd had to stop, and the node's locks are lost */
    EXIT_SYSTEM = 71,        /* out of system resources, or a file cannot be written */
    EXIT_NOT_ACQUIRED = 75,  /* somebody else holds the lock */
    EXIT_NOT_DONE = 76,      /* `lockfs run --once-per`: no success, and no attempts left */
    EXIT_NO_PERMISSION = 77, /* permission denied */
    EXIT_REMOVED = 78,       /* the node is no longer a member, so do not restart lockfsd */
    EXIT_UNHEALTHY = 79,     /* `lockfs run --check` failed, and the command was terminated */
    EXIT_FROZEN = 80,        /* `lockfs run --once-per`: blocked by a manual lock */
    EXIT_OVERTIME = 124,     /* `lockfs run --max-time` was exceeded, as in timeout(1) */
    EXIT_CANNOT_EXECUTE = 126,
    EXIT_NO_COMMAND = 127,
    EXIT_SIGNAL_BASE = 128,
};

#endif
