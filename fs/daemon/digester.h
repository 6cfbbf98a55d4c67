/* Takes the digest of a large lock table in a child process, since that may take seconds (rule
 * C16). */
#ifndef FS_DAEMON_DIGESTER_H
#define FS_DAEMON_DIGESTER_H

#include <sys/types.h>

#include "fs/state/lock_table.h"

struct digester {
    pid_t pid; /* 0: there is no child */
    int pipe;
    uint64_t index; /* the entry that the child's table has applied last */
};

/* Does nothing if there is a child already, or none can be made. The node then misses a comparison.
 */
void digester_start(struct digester *digester, const struct lock_table *table, uint64_t index);
/* Returns true, once, when the child has ended with a result. It never waits. */
bool digester_take(struct digester *digester, uint64_t *ret_digest);
void digester_cancel(struct digester *digester);

#endif
