/* The functions that the files of the reader (read.h) call in each other. */
#ifndef FS_IO_PROC_READ_INTERNAL_H
#define FS_IO_PROC_READ_INTERNAL_H

#include <sys/param.h>

#include "fair_queue.h"
#include "proc.h"
#include "read.h"

/* read_status.c */

/* Reads the status of a process, at most once in a pass. Returns whether its other facts can be
 * read now: it is alive, and not in execve(2). */
bool read__status(struct reader *reader, struct seen_process *process);
/* Whether a fact cannot have changed, because the process was already stopped when it was read. */
bool read__is_frozen(const struct seen_process *process, enum fact fact);

/* read_descriptors.c */

/* Continues the scan of /proc/PID/fd. This is a fair_work whose context is the reader. */
bool read__descriptors(void *context, struct seen_process *process);
/* Drops the descriptors that are closed, are listed twice, or exceed their user's quota. */
void read__drop_old_descriptors(struct reader *reader);
/* Finds out which descriptors share an open file description, for each file that has changed. */
void read__number_descriptions(struct reader *reader);

/* read_mappings.c */

/* Collects the mappings that the scanner has found, and starts it for those that are wanted or from
 * before `since_pass`. If `since_pass` is 0, ends the scanner instead. */
void read__mappings(struct reader *reader, uint64_t since_pass);

#endif
