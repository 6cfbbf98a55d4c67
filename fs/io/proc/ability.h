/*
 * Determines whether this process has the privileges to find, pause and kill lock holders. A fencer
 * process that it starts has the same privileges.
 */
#ifndef FS_IO_PROC_ABILITY_H
#define FS_IO_PROC_ABILITY_H

#include <stdbool.h>

/* Whether seccomp and the kernel configuration allow the system call `number`, which must be
 * SYS_ptrace or SYS_kcmp. */
bool ability_has_call(long number);
/* Whether seccomp and Yama allow this process to trace processes that are not its descendants. */
bool ability_can_pause(void);
/* Whether this process can see all processes and their descriptors in /proc, regardless of how
 * /proc is mounted. */
bool ability_sees_all(void);
/* Whether the hidepid option of /proc may hide some processes, for example non-dumpable ones of the
 * same user. */
bool ability_is_under_hidepid(void);
/* Returns the value of `fencer` in `.lockfs/status`: "ready", or "lacks:" followed by a list of
 * what is missing. The string is static. */
const char *ability_describe(bool has_supervisor);

/* Gives the calling process the highest scheduling priority, if permitted. The process must be in a
 * session of its own, because the session's priority is raised too. */
void ability_raise_priority(void);

#endif
