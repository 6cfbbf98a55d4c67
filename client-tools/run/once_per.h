/*
 * The decisions of `lockfs run --once-per`. A "start" is one invocation of that command on one
 * node. This module decides whether a start requests the lock, attempts to run the job, sleeps, or
 * gives up, and with which exit status. It does no I/O: times and facts arrive as arguments.
 *
 * The caller repeats these steps, and reports the result of each to once_per_decide():
 * 1. Find the lock, and read the job's record.
 * 2. Request the lock. Wait for it only if once_per_may_queue() allows that, and only until the
 *    period or the timeout ends; then go back to step 1.
 * 3. Ask the cluster's lock table to begin the run. Only this step prevents duplicate runs (rule
 *    C25).
 * 4. Run the command.
 *
 * Before it sleeps, the caller releases the lock. Afterwards it goes back to step 1.
 */
#ifndef ONCE_PER_H
#define ONCE_PER_H

#include "client-tools/base/period.h"

#define PAUSE_NOT_GIVEN (-1)

struct once_per_rules {
    uint32_t attempts;
    int64_t pause_ms; /* the delay between attempts, or PAUSE_NOT_GIVEN */
    /* How long to wait for the lock (--timeout); 0 for --try, and negative for no limit. */
    int64_t wait_ms;
    /* Delay between retries during an outage (--retry-every), or 0 if not given. */
    int64_t retry_ms;
    bool is_by_hand;
};

/* The cluster's record of the period in which the job was last attempted. All zero if it never
 * was. */
struct job_record {
    struct interval period;
    uint32_t attempts;
    /* Attempts that count toward the limit; runs with --by-hand do not count. */
    uint32_t attempts_used;
    uint32_t identity;    /* a hash that identifies the job's command; 0 if unknown */
    int64_t last_stop_ms; /* when the last attempt ended, by another node's clock, or 0 */
    int64_t last_success_ms;
    bool is_running;
    bool is_broken;
    bool is_done;
    bool is_done_early;    /* the current period was recorded as done before it began */
    bool has_other_length; /* the record is for a different value of --once-per */
    /* The record belongs to another user. Only the cluster can tell whether the recorded runs count
     * as runs of our job. */
    bool is_foreign;
};

/* Who holds the job's lock. HOLDER_SAME_JOB means that the holder has the same label (the program's
 * name, or --label) as we do, so it is probably another invocation of this job. */
enum job_holder {
    HOLDER_UNKNOWN, /* nobody holds the lock, or the holders were not read */
    HOLDER_SAME_JOB,
    HOLDER_MANUAL,
    HOLDER_LOCKFILE,
    HOLDER_OTHER,
};

struct job_facts {
    struct interval period; /* the period that this start belongs to */
    uint32_t identity;      /* a hash that identifies this start's command */
    struct job_record record;
    /* Who holds the lock, and whether a process with the same label as ours is waiting for it.
     * These two fields are needed only if the lock was refused or the period is over. */
    enum job_holder holder;
    bool same_job_waits;
};

enum once_per_event {
    /* These events come with a struct job_facts. */
    ONCE_PER_FOUND,
    ONCE_PER_GRANTED,
    ONCE_PER_HELD,    /* the lock was refused, or another run is in progress */
    ONCE_PER_DONE,    /* the cluster refused the run: the period already has a success */
    ONCE_PER_USED_UP, /* the cluster refused the run: no attempts are left */
    /* For these events, once_per_decide() ignores its `facts` argument. */
    ONCE_PER_OUTAGE,       /* the daemon is not running, or there is no quorum */
    ONCE_PER_FAILED,       /* the command has failed here, or has lost its lock */
    ONCE_PER_UNREPEATABLE, /* like ONCE_PER_FAILED, but we cannot retry the command */
};

enum once_per_action {
    ACTION_PROCEED, /* continue with the next step */
    ACTION_SLEEP,
    ACTION_GIVE_UP,
};

enum once_per_reason {
    REASON_NONE,
    REASON_DONE,
    REASON_RUNNING,
    REASON_SUPERSEDED, /* the run of a later period is in progress, or has succeeded */
    REASON_FROZEN,
    REASON_OTHER_JOB,
    REASON_OTHER_LENGTH,
    REASON_DONE_EARLY,
    REASON_USED_UP,
    REASON_BROKEN,
    REASON_PAUSE,
    REASON_HELD,
    REASON_TOO_LATE,
    REASON_OUTAGE,
};

/* A special value of `status` in struct decision: exit with the status of this invocation's own
 * failed attempt. */
#define STATUS_OF_ATTEMPT (-1)

struct decision {
    enum once_per_action action;
    enum once_per_reason reason;
    int64_t sleep_ms; /* for ACTION_SLEEP: how long */
    int status;       /* for ACTION_GIVE_UP: the exit status */
    bool is_silent;   /* for ACTION_GIVE_UP: print nothing, so that cron sends no mail */
};

struct moment {
    int64_t wall_ms;
    int64_t steady_ms; /* a monotonic clock */
};

/* The state of one invocation of `lockfs run --once-per`. */
struct once_per {
    struct once_per_rules rules;
    struct interval period; /* the period that this invocation belongs to; zero until it is known */
    /* The wall-clock time after which this invocation begins no new attempt. */
    int64_t last_chance_ms;
    int64_t timeout_ms; /* the --timeout deadline on the monotonic clock, or INT64_MAX */
    /* Another invocation of this job may hold the lock without having recorded its run yet. This is
     * the deadline, on the monotonic clock, until which we wait for that run to appear in the
     * record. 0 if the wait has not begun. */
    int64_t settled_ms;
    uint32_t attempts_begun; /* attempts in our period, as far as we have seen */
    uint32_t attempts_ended;
    int64_t pause_from_ms; /* when the last attempt ended, on the wall clock */
    uint32_t attempt;      /* the number that the next attempt would have */
    uint32_t failed;       /* the number of our latest failed attempt, or 0 */
    /* At the previous check, an invocation for a later period seemed to be waiting for the lock. */
    bool saw_successor;
};

/* Returns the initial state of an invocation. `latest_end` is the time at which to give up if an
 * outage prevents the invocation from finding out which period it belongs to. */
struct once_per once_per_begin(const struct once_per_rules *rules, time_t latest_end,
                               struct moment now);
/* Whether this invocation may wait in the lock's queue. If not, it may only try to take the lock
 * without waiting. */
bool once_per_may_queue(const struct once_per *start, struct moment now);
/* Decides what to do after `event`. `facts` is ignored for events that come without facts. */
struct decision once_per_decide(struct once_per *start, enum once_per_event event,
                                const struct job_facts *facts, struct moment now);

/* The pause between two attempts in a period. `given_ms` may be PAUSE_NOT_GIVEN. */
int64_t once_per_pause_ms(int64_t given_ms, struct interval period);

#endif
