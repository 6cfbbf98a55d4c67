/*
 * Keeps the server and the supervisor from hanging in a read of /proc.
 *
 * On some kernels /proc/PID/stat, /proc/PID/syscall and the links below /proc/PID wait while that
 * process is in execve(2). There it closes files, so it may itself be waiting for a filesystem,
 * even for this one. Only a fatal signal ends such a read.
 *
 * The server therefore hands these reads to another thread, and waits for as long as that thread
 * makes progress. It leaves the thread behind if both the thread and the process sleep while the
 * process is in execve(2), or if the thread has slept for LIMIT_PROC_WAIT_MS. Until the read ends,
 * the server treats the process like one that /proc hides.
 */
#ifndef FS_MOUNT_PROC_READER_H
#define FS_MOUNT_PROC_READER_H

/* Applies this to the calling thread's calls of proc_run_read(). Only one thread of a process may
 * call it, and must disable it before it forks a child that reads /proc. */
void proc_reader_enable(void);
void proc_reader_disable(void);

#endif
