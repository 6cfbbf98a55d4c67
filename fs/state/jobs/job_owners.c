/*
 * Decides whose job a run of `lockfs run` belongs to, and who may run it (rule C25).
 *
 * A path has at most two jobs: root's and one ordinary user's. The table cannot tell whether root
 * is only trying out a user's command line or has a job of its own. With two records it does not
 * need to, because neither job sees the other's attempts.
 */
#include <errno.h>
#include <string.h>

#include "fs/state/lock_table_internal.h"

uint32_t lock_table__job(const struct lock_table *table, struct span path, bool of_root)
{
    uint32_t slot = index_first(&table->jobs_by_path, job_path_hash(path));
    while (slot && (job_at(table, slot)->path_len != path.len ||
                    (job_at(table, slot)->uid == 0) != of_root ||
                    memcmp(job_at(table, slot)->path, path.data, path.len) != 0))
        slot = index_next(&table->jobs_by_path, slot);
    return slot;
}

uint32_t lock_table__job_for(const struct lock_table *table, struct span path, uint32_t uid,
                             bool any_owner)
{
    const uint32_t roots = lock_table__job(table, path, true);
    const uint32_t users = lock_table__job(table, path, false);
    if (job_at(table, roots)->is_shared && (any_owner || !users))
        return roots;
    return uid || (any_owner && users) ? users : roots;
}

uint32_t lock_table__job_of_run(const struct lock_table *table, const struct command *command,
                                const struct job_subject *subject)
{
    return lock_table__job_for(table, (struct span){subject->path, subject->path_len}, command->uid,
                               command->begin.flags & RUN_ANY_OWNER);
}

const struct job *lock_table_job_namesake(const struct lock_table *table, const struct job *job)
{
    const uint32_t slot =
        lock_table__job(table, (struct span){job->path, job->path_len}, job->uid != 0);
    return slot ? job_at(table, slot) : NULL;
}

bool lock_table_job_may_be_trial(const struct lock_table *table, const struct job *job)
{
    return !job->uid && (job->tallies_count == 1 || job->runs == 1) &&
           lock_table_job_namesake(table, job);
}

bool lock_table__is_for_group(const struct lock *lock)
{
    const uint32_t bits = MODE_SETGID | MODE_GROUP_WRITES;
    return !lock->uid && (lock->mode & (bits | MODE_OTHERS_WRITE)) == bits;
}

bool lock_table_job_is_of_group(const struct lock_table *table, const struct job *job)
{
    const uint32_t lock = lock_table__lock(table, job->lock);
    return job->uid && lock && lock_at(table, lock)->limit &&
           lock_table__is_for_group(lock_at(table, lock));
}

/* Whether the caller runs the job as a member of the group that shares its lock. The node has
 * checked the caller's write permission on the lock, which proves membership. */
static bool runs_for_group(const struct command *command, const struct job_subject *subject,
                           const struct job *job)
{
    return subject->group_lock && command->uid && job->uid && command->begin.flags & RUN_MAY_WRITE;
}

/* A user other than the job's owner needs the owner's consent: the owner has made the lock or file
 * writable, or has accepted other users in the latest run. So a user who creates a removed name
 * again does not gain its job. */
int lock_table__check_job_rights(const struct command *command, const struct job_subject *subject,
                                 const struct job *job)
{
    const uint32_t flags = command->begin.flags;
    const bool may_write = flags & RUN_MAY_WRITE || command->uid == subject->uid;
    if (runs_for_group(command, subject, job))
        return 0;
    if (command->uid == job->uid)
        return 0;
    if (!(flags & RUN_ANY_OWNER))
        return -EPERM;
    if (!command->uid)
        return 0;
    if (!may_write)
        return -EACCES;
    return subject->uid == job->uid || job->is_shared ? 0 : -EPERM;
}

/* The first user to run the job under the group's lock becomes the job's owner, because anybody may
 * have created the job's record before root created that lock. */
bool lock_table__passes_to_group(const struct command *command, const struct job_subject *subject,
                                 const struct job *job)
{
    return runs_for_group(command, subject, job) && job->lock != subject->group_lock;
}

bool lock_table__believes_period(const struct command *command, const struct job_subject *subject,
                                 const struct job *job, bool is_done, bool by_others)
{
    if (command->begin.flags & RUN_ANY_OWNER)
        return true;
    if (!runs_for_group(command, subject, job))
        return !by_others;
    return !is_done || !lock_table__passes_to_group(command, subject, job) ||
           (command->uid == job->uid && !by_others);
}
