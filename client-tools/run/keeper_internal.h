/*
 * Declarations shared by the files of the keeper: the child process of `lockfs run` that holds the
 * lock and is the parent of the user's command (CMD). Unless noted otherwise, a function that fails
 * sends a message to `run` and exits the keeper.
 */
#ifndef KEEPER_INTERNAL_H
#define KEEPER_INTERNAL_H

#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "keeper.h"
#include "run_options.h"

enum order_type {
    ORDER_BEGIN = 1,
    ORDER_START,
    ORDER_EXPECT_SIGNAL,
    ORDER_SIGNAL,
    ORDER_RELEASE,
};

/* A message from `run` to the keeper. */
struct order {
    enum order_type type;
    struct keeper_signal signal; /* for ORDER_SIGNAL: what to send to CMD */
    uint32_t end;                /* for ORDER_RELEASE: how CMD ended */
};

enum phase {
    PHASE_HELD,
    PHASE_TERMINATED, /* the lock is lost or at risk, and CMD has been sent SIGTERM */
    PHASE_KILLED,
};

/* What the keeper knows about lockfsd pausing CMD (rule C30). Each lease renewal resets this. */
struct pause {
    bool has_begun;  /* at least one thread of CMD has been seen paused */
    int64_t safe_ms; /* until this time, CMD is either paused or covered by a new lease */
    /* If the keeper itself has stalled, it waits until this time for fresh news of the lease. */
    int64_t catch_up_ms;
};

/* The state of the keeper. */
struct watch {
    const struct options *options;
    int socket;
    pid_t run; /* our parent, `lockfs run` */
    int lock;
    int answers[2]; /* a pipe from the thread that queries the lease */
    int timer;
    int child_ends;     /* a signalfd for SIGCHLD */
    pid_t child;        /* the process that executes CMD */
    pid_t caller_group; /* the process group of `run` */
    enum progress progress;
    enum phase phase;
    uint32_t slot;  /* the slot number of a manual claim */
    int64_t ttl_ms; /* the longest lease seen so far */
    int64_t lease_end_ms;
    struct pause pause;
    int64_t acted_ms; /* when the keeper last compared the time with its deadlines */
    int64_t kill_ms;  /* a deadline for SIGKILL that is independent of the lease, or INT64_MAX */
    struct schedule schedule;
    struct lockfs_manual manual;
    size_t number; /* which lock this is: 0 for the main lock, N for the Nth --also */
    size_t also_count;
    int also[KEEPER_ALSO_MAX]; /* descriptors of the --also locks, once all are held */
    char path[PATH_MAX];       /* the requested path, made absolute */
    struct lock_path lock_path;
    struct order release;              /* the release order; its type is 0 if `run` has died */
    struct lock_path manual_lock_path; /* `lock_path` with the file of the manual claim */
    struct lock_summary new_lock;
    bool has_started;       /* `run` has ordered CMD to start */
    bool is_killing;        /* all processes of CMD get SIGKILL */
    bool may_pause;         /* lockfsd has agreed to pause CMD when the lease runs low */
    bool is_pause_reported; /* KEEPER_PAUSED was sent, and no KEEPER_RESUMED since */
};

/* The locks that the keeper already holds while it waits for another one. */
struct held_locks {
    int locks[KEEPER_ALSO_MAX + 1];
    size_t count;
    int64_t end_ms; /* when to release them if the keeper is still waiting */
};

static inline void notify_run(int socket, const struct keeper_message *message)
{
    /* Ignore errors: the keeper notices that `run` is gone when it next reads from the socket. */
    send(socket, message, sizeof *message, MSG_NOSIGNAL);
}

static inline _Noreturn void exit_with(const struct watch *watch, const struct keeper_message *last)
{
    notify_run(watch->socket, last);
    _exit(0);
}

/* Exits, and asks `run` to retry with a new keeper. */
static inline _Noreturn void keeper__begin_again(const struct watch *watch)
{
    exit_with(watch, &(struct keeper_message){.type = KEEPER_REPLACED});
}

/* Resolves the path of the main lock and of each --also lock, and receives an open descriptor for
 * each from `run`. Each --also lock gets its own struct watch, which is used only to acquire it.
 * This function and the next two are in keeper_also.c. */
void keeper__find_all(struct watch *watch, const struct keeper_request *request);
/* Acquires all locks, and stores their tokens in `ret_grant`. */
void keeper__lock_all(struct keeper_message *ret_grant);
void keeper__name_all(void);

/* keeper_wait.c: starts a thread that runs while the keeper is blocked in flock(2). It releases the
 * locks in `held_locks` at their deadline, and aborts a wait for a lock that an ancestor of `run`
 * holds. Returns false if the thread cannot be started. */
bool keeper__start_monitor(const struct watch *watch, const struct keeper_request *request,
                           struct held_locks *held_locks);
void keeper__stop_monitor(void);
/* Reports to lockfsd's deadlock detector which of our ancestors wait for this request. */
void keeper__declare(const struct watch *watch, const struct keeper_request *request);
/* Releases all locks in `held_locks`. */
void keeper__give_up(const struct watch *watch, struct held_locks *held_locks);

/* keeper_command.c */
void keeper__expect_signal(const struct watch *watch);
void keeper__signal(struct watch *watch, struct keeper_signal signal);
/* Reaps the processes of CMD, kills them if `is_killing` is set, and reports their exit to `run`.
 * Call this after each SIGCHLD. */
void keeper__reap_command(struct watch *watch);
/* Kills all processes of CMD, and waits until they are gone or until `end_ms`. */
void keeper__kill_command(struct watch *watch, int64_t end_ms);

/* Resolves the lock's path, determines the job's period, and sends KEEPER_FOUND. */
void keeper__find(struct watch *watch, const struct keeper_request *request);
uint32_t keeper__slot_of_claim(const struct watch *watch, const struct keeper_request *request);
/* Releases the locks and exits if `run` is suspended, as by Ctrl-Z. A suspended `run` cannot start
 * CMD, so holding the locks would only keep others waiting. `run` requests them again when it is
 * continued. */
void keeper__pass_if_suspended(const struct watch *watch);
/* Records the beginning of a job's run. */
void keeper__begin_run(struct watch *watch);
/* Starts watching the lease, and then tells `run` that the locks are held by sending it `message`.
 * The caller has stored the tokens in `message`. */
void keeper__grant(struct watch *watch, const struct keeper_request *request,
                   struct keeper_message message);
/* For `lockfs lock`: takes or renews the manual claim, reports the result, and exits. */
_Noreturn void keeper__acquire_manual(struct watch *watch, const struct keeper_request *request);
/* The steps of acquiring one lock, in order. keeper__confirm() returns the token. */
void keeper__prepare(const struct watch *watch, const struct keeper_request *request);
void keeper__wait(const struct watch *watch, const struct keeper_request *request,
                  struct held_locks *held_locks);
uint64_t keeper__confirm(const struct watch *watch, const struct keeper_request *request);
void keeper__give_name(const struct watch *watch);
_Noreturn void keeper__fail_to_lock(const struct watch *watch, const char *path, int error);
/* Sends KEEPER_FAILED with the formatted error message to `run`, and exits. `code` is the status
 * with which `run` should exit. */
_Noreturn void keeper__refuse(const struct watch *watch, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Asks lockfsd to signal the keeper if `lock` is lost. Returns 0 or an errno. Even without the
 * signal, poll(2) reports a loss. */
int keeper__ask_for_signal(int lock, int32_t flags);
/* Starts the thread that queries the lease. Returns 0 or an errno. */
int keeper__watch_lease(struct watch *watch);
/* Holds the lock while CMD runs, and releases it. */
void keeper__hold(struct watch *watch);

#endif
