/* Finds the processes that a command leaves behind: descendants that still run after it has ended,
 * including those that have detached themselves, as daemons do. */
#ifndef LEFTOVER_PROCESSES_H
#define LEFTOVER_PROCESSES_H

#include <stddef.h>
#include <sys/types.h>

/* Makes this process a subreaper, so that orphaned descendants become its children. */
void leftovers_adopt(void);
/* From now on the functions below leave this child and its descendants alone; 0: none. */
void leftovers_pass_over(pid_t child);
/* Counts the running descendants other than `command` and `keeper`, and never reaps those two.
 * Names one of the others in `ret_name`, such as "git (1234)". */
size_t leftovers_count(pid_t command, pid_t keeper, char *ret_name, size_t size);
/* Sends a signal to each process that leftovers_count() counts. */
void leftovers_signal(pid_t command, pid_t keeper, int number);
/* Like leftovers_signal(), but spares the process group of `command`. */
void leftovers_signal_outside_group(pid_t command, pid_t keeper, int number);
/* Like leftovers_signal(), and also signals the whole process group of `command`. */
void leftovers_signal_with_group(pid_t command, pid_t keeper, int number);
/* Like leftovers_signal(), but only for the children of this process, such as a daemon's master. */
void leftovers_signal_children(pid_t command, pid_t keeper, int number);
/* Reaps the descendants that have ended while the command runs. */
void leftovers_reap(pid_t command, pid_t keeper);

#endif
