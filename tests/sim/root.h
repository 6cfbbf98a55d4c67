/*
 * The profile `root`: simulated programs that use lockfiles, which lock by existing, and flock
 * files in the root of the mount, together with their oracles. They use struct program of files.h.
 */
#ifndef TESTS_SIM_ROOT_H
#define TESTS_SIM_ROOT_H

#include "files.h"

/* File names are numbered in this order: flock files in the root, lockfiles in the root, and
 * lockfiles in `files`. Names with higher numbers are in the root, and are used only once. */
enum {
    ROOT_FLOCK_NAMES = 3,
    ROOT_NAMES_IN_FILES = ROOT_FLOCK_NAMES + 4,
    ROOT_NAMES = ROOT_NAMES_IN_FILES + 4,
    ROOT_GRACE_MS = 15000, /* how long a lockfile outlasts the TTL of its node */
};

/* The name of the file that programs put into a directory which serves as a lockfile. */
#define ROOT_NAME_WITHIN ((struct span){"pid", 3})

struct name;

/* callers_root.c */
void root_set_name(struct name *name, uint64_t number);
bool root_is_in_files(uint64_t number);
void callers_root_act(struct server *server);
void callers_root_reply(struct server *server, unsigned at, enum node_op op,
                        const struct node_reply *reply);
/* Closes and removes all files, except for the lockfiles of dead machines. */
void callers_root_wind_down(struct server *server);

/* oracles_root.c */
struct root_oracle;
void root_oracle_destroy(struct root_oracle *oracle); /* accepts NULL */
/* Checks a command when the first server applies it. */
void oracle_root_entry(struct sim *sim, const struct lock_table *table,
                       const struct command *command, const struct command_result *result);
/* Called after each step. A valid lease shows that the node has reached the leader, which extends
 * the life of its lockfiles. */
void oracle_root_note_lease(struct server *server);
/* Carries out NODE_ACTION_NOTE_REMOVAL. From then on, the oracle expects that lockfile to be
 * removed. */
void root_note_removal(struct server *server, const struct node_removal *removal);
bool oracle_has_expired(struct sim *sim, uint64_t inode);
/* Whether an inode is a lockfile, or the file in one, whose machine has no lease. */
bool oracle_may_expire(struct sim *sim, uint64_t inode);
/* Returns true if the inode is a lockfile that must disappear without any further removal by a
 * program. */
bool oracle_is_abandoned(struct sim *sim, uint64_t inode);
/* Checks mutual exclusion when a program is granted its lock. */
void oracle_root_locked(struct server *server, const struct program *program);

#endif
