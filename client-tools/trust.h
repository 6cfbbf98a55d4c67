/*
 * Whom `lockfs run` trusts with its lock. The owner of a lock can raise its limit, break it, and
 * forge the records of --once-per. The owner of a directory or symbolic link on the way to it can
 * put another lock in its place, and so can the owner of an ordinary file.
 *
 * So all of these must belong to the caller, to root, or to the owner of the mount.
 */
#ifndef TRUST_H
#define TRUST_H

#include "tool.h"

/*
 * Checks the lock that place_find() has found at the absolute `path`. Returns 0 or an exit code.
 *
 * `held` is the descriptor by which the caller holds the lock, or -1. The caller has checked that
 * its file still has the name. Only a check with it is
 * certain, since anybody can make a free name his lock between an earlier check and the grant.
 */
int trust_check(const char *path, const struct place *place, int held, struct failure *ret_failure);
/* Checks the maker of a record in a lock that is a directory. Returns 0 or an exit code. */
int trust_check_record(const char *record, const struct place *place, struct failure *ret_failure);

#endif
