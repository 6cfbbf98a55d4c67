/*
 * The decisions of `lockfs run --once-per`: whether one start of a job requests the lock, begins an
 * attempt, sleeps, or gives up, and with which status. Pure: times and facts arrive as arguments.
 *
 * The caller repeats these steps, and reports the result of each to once_per_decide():
 * 1. Find the lock, and read the job's record.
 * 2. Request the lock. Wait for it only if once_per_may_queue() allows that, and only until the
 *    period or the timeout ends; then go back to step 1.
 * 3. Ask the lock table to begin the run. Only the table keeps runs apart (rule C25).
 * 4. Run the command.
 * Before it sleeps, the caller releases the lock. Afterwards it goes back to step 1.
 */
#ifndef ONCE_PER_H
#define ONCE_PER_H

#include "client-tools/base/period.h"

#define PAUSE_NOT_GIVEN (-1)

struct once_per_rules {
    uint32_t attempts;
    int64_t pause_ms; /* between attempts, or PAUSE_NOT_GIVEN */
    int64_t wait_ms;  /* 0: --try; negative: there is no --timeout */
    int64_t retry_ms; /* 0: there is no --retry-every */
    bool is_by_hand;
};

/* What the cluster knows of the period of the job's latest attempt. All is 0 if there was none. */
struct job_record {
    struct interval period;
    uint32_t attempts;
    uint32_t attempts_used; /* without the runs by hand */
    uint32_t identity;      /* 0: it is not known */
    int64_t last_stop_ms;   /* by the clock of another machine; 0: it is not known */
    int64_t last_success_ms;
    bool is_running;
    bool is_broken;
    bool is_done;
    bool is_done_early;    /* the present period was done before it began */
    bool has_other_length; /* it was made with another --once-per */
    bool is_foreign;       /* another user has made it, so only the table can judge it */
};

/* A namesake has the label of this start. */
enum job_holder {
    HOLDER_UNKNOWN, /* there is none, or the holders were not read */
    HOLDER_NAMESAKE,
    HOLDER_MANUAL,
    HOLDER_LOCKFILE,
    HOLDER_OTHER,
};

struct job_facts {
    struct interval period; /* of this start */
    uint32_t identity;      /* of this start */
    struct job_record record;
    /* These two are needed only when the lock was refused, or the period is over. */
    enum job_holder holder;
    bool namesake_waits;
};

enum once_per_event {
    /* These come with facts. */
    ONCE_PER_FOUND,
    ONCE_PER_GRANTED,
    ONCE_PER_HELD,    /* the lock was refused, or the table knows of a run under way */
    ONCE_PER_DONE,    /* the table has refused the run, since the period is done */
    ONCE_PER_USED_UP, /* the table has refused the run, since no attempt is left */
    /* These come without. */
    ONCE_PER_OUTAGE,       /* no daemon runs, or no majority answers */
    ONCE_PER_FAILED,       /* the command has failed here, or has lost its lock */
    ONCE_PER_UNREPEATABLE, /* the same, and it cannot be run here again */
};

enum once_per_action {
    ACTION_PROCEED, /* to the next step */
    ACTION_SLEEP,
    ACTION_GIVE_UP,
};

enum once_per_reason {
    REASON_NONE,
    REASON_DONE,
    REASON_RUNNING,
    REASON_SUPERSEDED, /* the run of a later period is under way, or has succeeded */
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

/* The status of a start whose own attempt has failed is that of the attempt. */
#define STATUS_OF_ATTEMPT (-1)

struct decision {
    enum once_per_action action;
    enum once_per_reason reason;
    int64_t sleep_ms; /* ACTION_SLEEP */
    int status;       /* ACTION_GIVE_UP */
    bool is_silent;   /* ACTION_GIVE_UP: cron has nothing to mail */
};

struct moment {
    int64_t wall_ms;
    int64_t steady_ms; /* never leaps */
};

/* One start of a job. */
struct once_per {
    struct once_per_rules rules;
    struct interval period;  /* all 0 until the first facts come */
    int64_t last_chance_ms;  /* on the wall clock; no attempt begins later */
    int64_t timeout_ms;      /* on the steady clock; INT64_MAX: there is none */
    int64_t settled_ms;      /* on the steady clock, see ONCE_PER_HELD; 0: not set */
    uint32_t attempts_begun; /* in its period, as far as this start has seen */
    uint32_t attempts_ended;
    int64_t pause_from_ms; /* on the wall clock; when the last of them has ended */
    uint32_t attempt;      /* the number of the attempt that the latest facts allow */
    uint32_t failed;       /* the number of this start's latest failed attempt; 0: none */
    bool saw_successor;    /* in the facts before */
};

/* `latest_end` bounds an outage that keeps the start from learning its period. */
struct once_per once_per_begin(const struct once_per_rules *rules, time_t latest_end,
                               struct moment now);
bool once_per_may_queue(const struct once_per *start, struct moment now);
/* `facts` is not read for an event that comes without. */
struct decision once_per_decide(struct once_per *start, enum once_per_event event,
                                const struct job_facts *facts, struct moment now);

/* The pause between two attempts in a period. `given_ms` may be PAUSE_NOT_GIVEN. */
int64_t once_per_pause_ms(int64_t given_ms, struct interval period);

#endif
