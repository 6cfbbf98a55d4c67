/*
 * Detects whether a signal was sent to `lockfs run` alone, or to its whole process group.
 *
 * The command is in that group, so it has already received a signal sent to the group, and `run`
 * must not forward it a second time. Linux does not report how a signal was addressed. `run`
 * therefore starts a "signal probe" (lockfs-probe in ps(1)): one more process in the group, which
 * nobody signals by PID. If the probe has received the signal too, it was sent to the group.
 *
 * A sender that selects the children of `run`, or all that execute lockfs, hits the probe and the
 * keeper but misses the command. To tell that from a signal to every process, the probe has a
 * child, the "sentinel". Like the command, it is a grandchild of `run` and executes another
 * program.
 */
#ifndef CLIENT_TOOLS_RUN_SIGNAL_PROBE_H
#define CLIENT_TOOLS_RUN_SIGNAL_PROBE_H

#include <stdbool.h>
#include <sys/types.h>

struct signal_probe {
    pid_t pid; /* 0 if there is no probe; all signals then count as sent to `run` alone */
    int socket;
};

struct probe_answer {
    bool reached_probe;
    bool reached_sentinel; /* false if that is unknown */
};

struct signal_probe signal_probe_start(void);
/* Returns who has received signal `number` too. The probe then forgets it. */
struct probe_answer signal_probe_saw(const struct signal_probe *signal_probe, int number);
void signal_probe_end(struct signal_probe *signal_probe);

#endif
