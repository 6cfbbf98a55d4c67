/* The exit codes of `lockfs` and `lockfsd`, from sysexits.h where one fits. lockfs(1) describes
 * them. */
#ifndef FS_BASE_EXIT_CODES_H
#define FS_BASE_EXIT_CODES_H

enum exit_code {
    EXIT_DONE = 0,
    EXIT_NOT_HELD = 1,       /* `lockfs check`: the claim with that token is not held */
    EXIT_WARNINGS = 1,       /* `lockfs doctor` has found no fault, but warns */
    EXIT_UNWELL = 1,         /* `lockfs jobs NAME`: the job is overdue, or has failed */
    EXIT_CLUSTER_KEPT = 2,   /* `lockfsd --prepare`: the node continues with its present data */
    EXIT_USAGE = 64,         /* wrong command line */
    EXIT_DAMAGED = 65,       /* a record cannot be read */
    EXIT_NO_LOCK = 66,       /* there is no such lock, or it cannot be named so */
    EXIT_UNAVAILABLE = 69,   /* lockfsd cannot start, does not run, or refuses */
    EXIT_LOST = 70,          /* the claim was lost while it was needed */
    EXIT_FAILED = EXIT_LOST, /* lockfsd had to stop, and all claims of its machine are lost */
    EXIT_SYSTEM = 71,        /* the machine is short of something, or a file cannot be written */
    EXIT_NOT_ACQUIRED = 75,  /* held by somebody else */
    EXIT_NOT_DONE = 76,      /* `lockfs run --once-per`: no success, and no attempt left */
    EXIT_NO_PERMISSION = 77, /* the permissions forbid it */
    EXIT_REMOVED = 78,       /* lockfsd is no longer a member: starting it again is of no use */
    EXIT_SICK = 79,          /* `lockfs run --check` has failed, and the command was ended */
    EXIT_FROZEN = 80,        /* `lockfs run --once-per`: not run, because of `lockfs lock` */
    EXIT_OVERTIME = 124,     /* `lockfs run --max-time`, as with timeout(1) */
    EXIT_CANNOT_EXECUTE = 126,
    EXIT_NO_COMMAND = 127,
    EXIT_SIGNAL_BASE = 128,
};

#endif
