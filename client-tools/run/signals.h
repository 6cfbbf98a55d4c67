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

/* Blocks the signals and opens the signalfd. Exits on failure. */
void signals_catch(struct signals *ret_signals);
/* Returns the next pending signal, or 0. `ret_is_relayed`, unless NULL, is set to whether it came
 * from signal_relay(). */
int signals_take(const struct signals *signals, bool *ret_is_relayed);
/* Sends a signal to a process that uses signals_take(). It travels as a real-time signal, so it is
 * not merged with one that is already pending. Safe to call from a signal handler. */
void signal_relay(pid_t pid, int number);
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
/* Whether this signal asks a running command to terminate. SIGUSR1 and SIGUSR2, for example, do
 * not. */
bool signal_terminates(int number);
/* Terminates this process with the given signal, without a core dump. */
_Noreturn void end_by_signal(int number);

/* Returns the set that contains only this signal. */
sigset_t signal_set_of(int number);

#endif
