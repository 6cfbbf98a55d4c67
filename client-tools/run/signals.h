/* A subcommand that acquires a lock blocks its signals, and reads them from a descriptor. */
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

/* Exits if it fails. */
void signals_catch(struct signals *ret_signals);
/* Returns the next pending signal, or 0. `ret_is_relayed` may be NULL. */
int signals_take(const struct signals *signals, bool *ret_is_relayed);
/* Sends a signal to a process that uses signals_take(). It does not merge with one that is pending
 * there. A signal handler may call this. */
void signal_relay(pid_t pid, int number);
/* Discards this blocked signal, and returns whether it was pending. */
bool signal_take_pending(int number);
void signals_await(const struct signals *signals, int64_t end_ms);
/* Sleeps until a child ends, or until `end_ms`. Other signals stay pending. */
void await_child(int64_t end_ms);
/* Reaps a child. Returns false if it has not ended by `end_ms`. SIGCHLD must be blocked. */
bool await_exit(pid_t child, int64_t end_ms);
/* The time left until `end_ms`, for poll(2). */
int timeout_until(int64_t end_ms);

/* Whether this signal ends a process that waits for a lock. */
bool signal_ends(int number);
/* Whether services take this signal for an order to read their configuration or reopen their logs.
 * A standby ignores it. */
bool signal_reloads(int number);
/* Whether it also asks a running command to end, as SIGUSR1 and SIGUSR2 do not. */
bool signal_terminates(int number);
_Noreturn void end_by_signal(int number);

/* Returns the set that contains only this signal. */
sigset_t signal_set_of(int number);

#endif
