/*
 * Which users `lockfs run` trusts with its lock. The owner of a lock can raise its limit and break
 * it. The owner of a directory or symbolic link on its path can put another lock in its place, and
 * so can the owner of an ordinary file.
 *
 * So all of these must belong to the caller, to root, or to the owner of the mount.
 */
#ifndef TRUST_H
#define TRUST_H

#include "client-tools/control/lock_path.h"

enum trust {
    TRUST_OWN,
    /* Root locks by hand. The lock may belong to anybody, since its owner can then neither remove
     * it nor add a slot (rule C27). A symbolic link could still be made to lead elsewhere. */
    TRUST_TO_FREEZE,
};

/*
 * Checks the lock that lock_path_find() has found at the absolute `path`. Returns 0 or an exit
 * code.
 *
 * `held` is the descriptor by which the caller holds the lock, or -1. The caller has checked that
 * its file still has the name. Only a check with `held` is conclusive, since another user can
 * create a lock under a free name between an earlier check and the grant.
 */
int trust_check(enum trust trust, const char *path, const struct lock_path *lock_path, int held,
                struct failure *ret_failure);

#endif
