/*
 * Signal handling for `lockfs run` and `lockfs lock`, which block signals and read them from a
 * signalfd(2).
 */
#ifndef SIGNALS_H
#define SIGNALS_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct signals {
    int fd;
    sigset_t mask_before;
    struct sigaction sigchld_before;
};

struct signal_origin {
    pid_t sender;
    bool is_relayed; /* the signal was sent to `sender`, which has called signals_relay_to() */
};

/* Blocks the signals and opens the signalfd. Exits on failure. */
void signals_catch(struct signals *ret_signals);
/* Returns the next pending signal, or 0. `ret_origin` may be NULL. */
int signals_take(const struct signals *signals, struct signal_origin *ret_origin);
/* Makes a helper process relay all signals that `run` forwards to its parent, which reads them with
 * signals_take(). Of the other signals, those in `blocked` are blocked. */
void signals_relay_to(pid_t parent, sigset_t blocked);
/* Returns who has sent this helper the signal since the last call, or -1 if nobody has. A sender
 * outside our PID namespace is 0. */
pid_t signal_take_relayed(int number);
/* Discards this blocked signal, and returns whether it was pending. */
bool signal_take_pending(int number);
/* Sleeps until a signal is pending, or until `end_ms`. */
void signals_await(const struct signals *signals, int64_t end_ms);
/* Sleeps until a child ends, or until `end_ms`. Other signals stay pending. */
void await_child(int64_t end_ms);
/* Reaps a child. Returns false if it has not ended by `end_ms`. SIGCHLD must be blocked. */
bool await_exit(pid_t child, int64_t end_ms);
/* The time left until `end_ms`, for poll(2). */
int timeout_until(int64_t end_ms);

/* Whether this signal should make the tool exit while it is still waiting for a lock. */
bool signal_ends(int number);
/* Whether services treat this signal as a request to reload their configuration or reopen their
 * logs. A waiting standby ignores such signals. */
bool signal_reloads(int number);
/* Like signal_ends(), but without the signals that a standby ignores. */
bool signal_ends_wait(int number, bool is_standby);
/* Whether this signal asks a --standby service to stop. What the others mean is up to the service.
 */
bool signal_stops_service(int number);
/* Whether this signal asks a running command to terminate. SIGUSR1 and SIGUSR2, for example, do
 * not. */
bool signal_terminates(int number);
/* Terminates this process with the given signal, without a core dump. */
_Noreturn void end_by_signal(int number);

/* Returns the set that contains only this signal. */
sigset_t signal_set_of(int number);

#endif
