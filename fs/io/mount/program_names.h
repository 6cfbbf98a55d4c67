/*
 * Recognizes programs by name. Only two rules do this, and in both cases the system calls alone do
 * not reveal what the program wants:
 *
 * - flock(1) and shells open a lock directory in order to flock it, while other programs open it to
 *   list or sync it.
 * - mv(1) creates a file in a lock directory just as a lock holder does, but then removes the only
 *   other copy of the data.
 */
#ifndef FS_IO_MOUNT_PROGRAM_NAMES_H
#define FS_IO_MOUNT_PROGRAM_NAMES_H

#include "fs/node/events/events.h"

/* Guesses from the name of its program whether a process that opens a directory without O_DIRECTORY
 * intends to flock it. So that the daemon cannot hang, files are read only on helper threads
 * (proc_reader.h), and never below `mount_point`. */
enum opener program_as_opener(const struct process *process, const char *mount_point);
bool program_is_mv(const struct process *process);

#endif
