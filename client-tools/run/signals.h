/* A subcommand that acquires a lock blocks its signals, and reads them from a descriptor. */
#ifndef SIGNALS_H
#define SIGNALS_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

struct signals {
    int fd;
    sigset_t mask_before;
    struct sigaction sigchld_before;
};

/* Exits if it fails. */
void signals_catch(struct signals *ret_signals);
/* Returns the next pending signal, or 0. */
int signals_take(const struct signals *signals);
void signals_await(const struct signals *signals, int64_t end_ms);
/* Sleeps until a child ends, or until `end_ms`. Other signals stay pending. */
void await_child(int64_t end_ms);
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
/* Stops this process group as Ctrl-Z would. Returns after SIGCONT, or at once if the group is
 * orphaned. */
void stop_ourselves(void);

#endif
