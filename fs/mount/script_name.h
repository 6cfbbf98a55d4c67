/* Names the script that a shell runs, for messages. */
#ifndef FS_MOUNT_SCRIPT_NAME_H
#define FS_MOUNT_SCRIPT_NAME_H

#include "fs/wire/command.h"

bool script_is_shell(const struct process *process);

/* Writes the path of the script, or else the name of the process. Returns whether the process is a
 * shell. */
bool script_name(const struct process *process, char *ret_name, size_t size);

#endif
