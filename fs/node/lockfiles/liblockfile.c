/*
 * Keeps dotlockfile(1) and lockfile-create(1) from removing another process's lockfile.
 *
 * These programs use liblockfile, which considers a lockfile stale if it disappears while being
 * examined. They then unlink the name, which may belong to the next holder by that time. If they do
 * find the lockfile, they open it first. Such a process is therefore allowed to unlink only the
 * inode that it has opened. It is recognized by its temporary file, whose name begins with `.lk`
 * and a PID.
 */
#include <string.h>

#include "lockfiles_internal.h"

/* Returns the record of a process that has a liblockfile temporary file, or NULL. */
static struct dotlocker *find(struct requests *requests, const struct process *process)
{
    return process->pid && recent_has(&requests->lockfiles->dotlockers,
                                      process_id_hash(process_id_of(process)))
               ? recent_put(&requests->lockfiles->dotlockers,
                            process_id_hash(process_id_of(process)))
               : NULL;
}

void lockfiles_watch_liblockfile(struct requests *requests, const struct node_request *request,
                                 uint64_t id)
{
    static const char prefix[] = ".lk";
    const struct span name = request->name;
    struct dotlocker *dotlocker = find(requests, &request->process);
    if (dotlocker && request->op == NODE_OP_OPEN)
        dotlocker->opened = id;
    if (name.len < sizeof prefix || name.len > sizeof dotlocker->name ||
        memcmp(name.data, prefix, sizeof prefix - 1) != 0 || name.data[sizeof prefix - 1] < '0' ||
        name.data[sizeof prefix - 1] > '9')
        return;
    if (dotlocker && request->op == NODE_OP_UNLINK)
        recent_forget(&requests->lockfiles->dotlockers,
                      process_id_hash(process_id_of(&request->process)));
    if (request->op != NODE_OP_CREATE || !request->open.exclusive || !request->process.pid)
        return;
    dotlocker = recent_put(&requests->lockfiles->dotlockers,
                           process_id_hash(process_id_of(&request->process)));
    dotlocker->directory = id;
    dotlocker->opened = UINT64_MAX;
    dotlocker->name_len = name.len;
    memcpy(dotlocker->name, name.data, name.len);
}

uint64_t lockfiles_only_inode_to_unlink(struct requests *requests, const struct process *process,
                                        uint64_t directory)
{
    const struct dotlocker *dotlocker = find(requests, process);
    return dotlocker && dotlocker->directory == directory ? dotlocker->opened : 0;
}

void lockfiles_clean_up_for_liblockfile(struct requests *requests, const struct request *refused)
{
    const struct dotlocker *dotlocker = find(requests, &refused->process);
    if (!dotlocker)
        return;
    struct command command = {.type = COMMAND_FILE_UNLINK,
                              .inode = dotlocker->directory,
                              .name = {dotlocker->name, dotlocker->name_len},
                              .uid = refused->uid};
    /* If this fails, the temporary file stays. */
    inflight__propose_for(requests, REQUESTER_OF(refused), &command, false, true);
}
