/*
 * PIDs in lockfiles: where a file's content may have one, and in which files it counts (rule C21).
 *
 * Whoever puts its own PID under a lockfile's name holds that lockfile. The writer's node decides
 * whose PID a number is, because only that node can see the processes
 * (fs/node/lockfiles/holder_detection.c). The lock table checks the name and the content.
 */
#ifndef FS_STATE_FILES_PID_FILES_H
#define FS_STATE_FILES_PID_FILES_H

#include "fs/state/lock_table.h"

/* Where a PID is accepted in a file. */
enum pid_syntax {
    PID_NOWHERE,
    PID_ALONE,      /* "4711", with nothing but white space around it */
    PID_FIRST_WORD, /* "4711 backup"; the only syntax before FORMAT_PID_FILES */
    PID_IN_TEXT,    /* the first word, "pid: 4711" anywhere, or "web1 4711" at the start */
};

struct found_pid {
    uint32_t number; /* 0 if the text has no PID */
    /* Unless this is empty, the number is a PID only if this word is the writer's host name. It
     * points into the text. */
    struct span host;
};

/* Finds the number in `text` that may be a PID. If there are several, `expected` is preferred, and
 * then the first in the order that PID_IN_TEXT lists. */
struct found_pid lockfile_find_pid(struct span text, enum pid_syntax syntax, uint32_t expected);

/* Returns the syntax for a lockfile that was created exclusively. */
enum pid_syntax lock_table_exclusive_syntax(const struct lock_table *table);
/* Returns the syntax in which a process must write its own PID into the inode `id` to become the
 * holder. If `name` is not empty, the inode is being renamed to that name in `directory`. */
enum pid_syntax lock_table_syntax_to_take(const struct lock_table *table, uint64_t id,
                                          uint64_t directory, struct span name);

#endif
