/*
 * The fencer is the process that pauses a holder's process tree when its lease is about to expire,
 * and later resumes or kills it. fs/node/events/fence.h defines when.
 *
 * It runs for as long as the mount exists, because a machine in trouble may be unable to start a
 * process. It shares nothing with the worker and the supervisor except the fence table, so it can
 * outlive both. A lock on the table's file ensures that only one fencer works at a time.
 */
#ifndef FS_DAEMON_FENCER_FENCER_H
#define FS_DAEMON_FENCER_FENCER_H

#include "fs/daemon/config/config.h"

/* If this environment variable is set, lockfsd runs as the fencer. The value gives the target and
 * format of log messages, and standard input is the file that contains the fence table. */
#define FENCER_VARIABLE "LOCKFSD_FENCER"

/* Wakes an idle fencer. Any process that does not expect this signal ignores it. */
#define FENCER_WAKE_SIGNAL SIGURG

/* The fencer's main function. `variable` is the value of FENCER_VARIABLE. */
enum exit_code fencer_run(const char *variable);

#endif
