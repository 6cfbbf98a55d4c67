/*
 * The fencer is the process that pauses, resumes and kills jobs: see step/fence.h. It runs only
 * while it has work, and shares nothing with the server and the supervisor but the table of fences,
 * so it outlasts both. A lock on the table's file admits one fencer at a time.
 */
#ifndef FS_FENCER_FENCER_H
#define FS_FENCER_FENCER_H

#include "fs/config/config.h"

/* lockfsd is the fencer if it has this variable, with the target and the format of its messages.
 * Its standard input is then the file of the table. */
#define FENCER_VARIABLE "LOCKFSD_FENCER"

enum exit_code fencer_run(const char *variable);

#endif
