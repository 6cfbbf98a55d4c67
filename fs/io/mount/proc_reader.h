/*
 * Prevents the worker and the supervisor from hanging in a read of /proc.
 *
 * On some kernels, reading /proc/PID/stat, /proc/PID/syscall or a symlink in /proc/PID blocks while
 * that process is in execve(2). Since execve(2) closes files, the process may itself be waiting for
 * a filesystem, even for lockfs. Only a fatal signal interrupts such a read.
 *
 * These reads therefore run on a helper thread, and the caller waits as long as that thread makes
 * progress. It abandons the read if both the thread and the process are asleep while the process is
 * in execve(2), or if the thread has slept for LIMIT_PROC_WAIT_MS. Until the read finishes, the
 * process is treated as if /proc were hiding it.
 */
#ifndef FS_IO_MOUNT_PROC_READER_H
#define FS_IO_MOUNT_PROC_READER_H

#include <stdint.h>

/* These turn the use of helper threads on and off for the calling thread's calls to
 * proc_run_read(). Only one thread per process may turn it on, and that thread must turn it off
 * before forking a child that reads /proc. */
void proc_reader_enable(void);
void proc_reader_disable(void);

/* Names a thread that waits for the reply to a request which execve(2) never sends, or none if
 * `tid` is 0. Not even SIGKILL ends that wait once the request has been read. If its process has no
 * other thread, it is read without a helper thread. Pass 0 before the request is answered. */
void proc_reader_set_waiting(uint32_t tid);

#endif
