/*
 * Holds signals back for a moment before `lockfs run` forwards them.
 *
 * A supervisor that stops a whole job, as systemd does by default, signals one process after the
 * other. When the first copy arrives, nobody can tell whether the command is about to get its own.
 * `run` therefore waits, and then looks at who has received the signal:
 *
 *   `run`, the keeper, or both          It was sent to lockfs, and is forwarded.
 *   `run` and the signal probe          It was sent to the process group, and is forwarded only to
 *                                       processes outside that group.
 *   `run`, the probe and the keeper     If the sender is the same, and the probe's sentinel has it
 *                                       too, it was sent to every process, and is not forwarded.
 *
 * The signals that the keeper sends when the lock is lost do not pass through here.
 */
#ifndef CLIENT_TOOLS_RUN_SIGNAL_QUEUE_H
#define CLIENT_TOOLS_RUN_SIGNAL_QUEUE_H

#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* How long a supervisor may take to signal `run` and all of its helpers. */
#define SIGNAL_DELAY_MS 100

struct queued_signal {
    int number;
    int64_t due_ms;
    pid_t sender; /* who has sent it to `run` */
    bool is_from_outer_run;
    bool is_for_command; /* it arrived before the command had exited */
    bool reached_run;
    bool reached_keeper;
    bool ends_rest; /* `run` itself wants it sent to what a service's main process has left */
};

/* The signals in the order of their arrival. Each number occurs at most once. */
struct signal_queue {
    struct queued_signal signals[NSIG];
    size_t count;
};

/* Returns the entry for this signal, which is appended if there is none. */
struct queued_signal *signal_queue_add(struct signal_queue *queue, int number);
/* Returns when the oldest signal is due, or INT64_MAX. */
int64_t signal_queue_due_ms(const struct signal_queue *queue);
/* Removes and returns the oldest signal. */
struct queued_signal signal_queue_take(struct signal_queue *queue);

#endif
