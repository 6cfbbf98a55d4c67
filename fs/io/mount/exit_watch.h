/*
 * Reports when processes exit, by polling their pidfds on the event loop. Once the daemon has used
 * half of its descriptor limit, further processes are checked once per second instead.
 */
#ifndef FS_IO_MOUNT_EXIT_WATCH_H
#define FS_IO_MOUNT_EXIT_WATCH_H

#include <uv.h>

#include "fs/wire/command.h"

struct watches;

/* Reports that a process has exited. Called from the event loop, never from within
 * watches_add(). */
typedef void watch_handler(void *context, const struct process *process);

int watches_open(uv_loop_t *loop, watch_handler *handler, void *context,
                 struct watches **ret_watches);

/* Starts watching a process. Its exit is reported once, even if it has already happened. Returns 0
 * or -ENOMEM. */
int watches_add(struct watches *watches, const struct process *process);

/* Stops all watches, so that the handler is not called again. The memory is freed in later
 * iterations of the event loop. NULL is allowed. */
void watches_close(struct watches *watches);

#endif
