/*
 * Checks that no untrusted user controls the lock of `lockfs run`. The owner of a lock can raise
 * its limit and break it. The owner of a directory or symbolic link on its path can substitute
 * another lock, and so can the owner of an ordinary file.
 *
 * All of these must therefore belong to the caller, to root, or to the owner of the mount.
 */
#ifndef CLIENT_TOOLS_RUN_TRUSTED_OWNERS_H
#define CLIENT_TOOLS_RUN_TRUSTED_OWNERS_H

#include "client-tools/control/lock_path.h"

enum trust {
    TRUST_OWN,
    /* The relaxed check that is used when root takes a manual lock (`lockfs lock`). The lock may
     * belong to any user, because while root holds it, the owner can neither remove it nor raise
     * its limit (rule C27). The owners of symbolic links are still checked, because a link could be
     * redirected. */
    TRUST_TO_FREEZE,
};

/*
 * Checks the lock that lock_path_find() has found at the absolute `path`. Returns 0 or an exit
 * code.
 *
 * `held` is the descriptor by which the caller holds the lock, or -1. The caller must have verified
 * that the held file was not removed or replaced. Only a check with `held` is conclusive, since
 * another user can create a lock under a free name between an earlier check and the grant.
 */
int trust_check(enum trust trust, const char *path, const struct lock_path *lock_path, int held,
                struct failure *ret_failure);

#endif
