/*
 * Decides which processes hold a lockfile (rule C21).
 *
 * A lockfile is *signed* if its first word is the number of the writer or of a close relative.
 * Otherwise its holders are *presumed*: its maker, and perhaps the script that has called it.
 */
#include "lockfiles_internal.h"

/* The inode into which a request puts bytes or a name, and the name; 0: none. */
static uint64_t destination_of(const struct requests *requests, const struct node_request *request,
                               struct span *ret_name)
{
    const bool renames = request->op == NODE_OP_RENAME;
    *ret_name = renames ? request->rename.name : request->name;
    return view__ordinary_inode(requests, renames ? request->rename.inode : request->inode);
}

static bool makes_lockfile(const struct requests *requests, const struct node_request *request)
{
    struct pid_namespace makers;
    if (!node_makes_new_name(request))
        return false;
    if (!lockfile_has_bare_name(request->name))
        return lockfile_has_name(request->name) &&
               !(request->op == NODE_OP_MKDIR && request->inode == NODE_ROOT_INODE);
    return request->op != NODE_OP_MKDIR &&
           !lock_table_get_lockfile_maker(requests->table,
                                          view__ordinary_inode(requests, request->inode),
                                          requests->step->config.id, &makers);
}

/* The number with which a file will begin after the request. */
static uint32_t number_after(const struct requests *requests, const struct node_request *request)
{
    char text[LIMIT_SIGNATURE_BYTES] = {0};
    uint64_t id = view__ordinary_inode(requests, request->inode);
    if (request->op == NODE_OP_SYMLINK)
        return lockfile_first_number(request->symlink.target);
    if (request->op == NODE_OP_LINK)
        id = view__ordinary_inode(requests, request->link.inode);
    if (request->op == NODE_OP_RENAME)
        id = lock_table_look_up(requests->table, id, request->name);
    const size_t len = lock_table_read_inode(requests->table, id, 0, text, sizeof text);
    if (request->op == NODE_OP_WRITE) {
        const uint64_t offset = request->write.append ? len : request->write.offset;
        for (size_t i = 0; i < request->write.data.len && offset + i < sizeof text; i++)
            text[offset + i] = request->write.data.data[i];
    }
    return lockfile_first_number((struct span){text, sizeof text});
}

bool lockfiles_needs_lineage(const struct requests *requests, const struct node_request *request,
                             uint32_t *ret_number)
{
    struct holder_view holder = {.number = 0};
    struct pid_namespace makers;
    struct span name;
    if (!node_makes_new_name(request) && request->op != NODE_OP_WRITE &&
        request->op != NODE_OP_RENAME)
        return false;
    const uint64_t id = destination_of(requests, request, &name);
    if (!id ||
        (!makes_lockfile(requests, request) &&
         !lock_table_get_lockfile_maker(requests->table, id, requests->step->config.id, &makers)))
        return false;
    lock_table_get_holder_of(requests->table, id, &holder);
    *ret_number = number_after(requests, request);
    return makes_lockfile(requests, request) || (*ret_number && *ret_number != holder.number);
}

/* Of several nested subshells, the innermost ones are named beside the script. */
static void presume(const struct node_request *request, struct process_id *ret_processes)
{
    const struct lineage *lineage = request->lineage;
    for (size_t i = 0; i < lineage->count; i++) {
        const struct relative *relative = &lineage->ancestors[i];
        if (i && relative->is_interactive)
            break;
        ret_processes[i < LIMIT_HOLDER_PROCESSES ? i : LIMIT_HOLDER_PROCESSES - 1] =
            process_id_of(&relative->process);
        if (!lineage_acts_for_parent(lineage, i, request->op))
            break;
    }
}

/* A 1 counts only if it names a presumed holder: many data begin with a 1, and in a container that
 * process is an ancestor of nearly every writer. */
static bool is_signature(const struct lineage *lineage, const struct process_id *presumed)
{
    const struct relative *named = &lineage->named;
    if (!named->process.pid || !lineage->may_signal)
        return false;
    if (process_is_among(&named->process, presumed))
        return true;
    for (size_t i = 0; lineage->number != 1 && i < lineage->count; i++) {
        const struct process *ancestor = &lineage->ancestors[i].process;
        if (view__same_process(ancestor, &named->process) ||
            (ancestor->pid == named->parent && process_is_among(ancestor, presumed)))
            return true;
    }
    return false;
}

/* Returns the process that fencing stops in place of the one whose PID is written, or a PID of 0 if
 * it stops the latter. That PID is trusted only if it belongs to the writer, to its parent if the
 * writer is a subshell or signs by a link, or to a child of these. In a background job, for
 * example, $$ is the PID of the main script, which is a bystander. */
static struct process_id fenced_instead(const struct node_request *request)
{
    const struct lineage *lineage = request->lineage;
    const bool acts_for_parent = lineage->ancestors[0].is_subshell || request->op == NODE_OP_LINK ||
                                 request->op == NODE_OP_SYMLINK;
    struct process_id worker = {.pid = 0};
    for (size_t i = 0; i < (acts_for_parent ? 2U : 1U) && i < lineage->count; i++) {
        const struct process *process = &lineage->ancestors[i].process;
        if (process->pid == lineage->named.process.pid || process->pid == lineage->named.parent)
            return (struct process_id){.pid = 0};
        worker = process_id_of(process);
    }
    return worker;
}

/* Under `fence all`, the script of `mkdir DIR` stays fenced after `echo $$ | tee DIR/pid`. */
static bool is_fenced_already(const struct holder_view *holder, const struct process *process)
{
    const struct process_id fenced[LIMIT_HOLDER_PROCESSES] = {holder->processes[0],
                                                              holder->processes[1]};
    return holder->fence_key && !holder->number && process_is_among(process, fenced);
}

/* A tool that locks for its script, such as mkdir(1), makes the lockfile and ends. One that goes on
 * to fill the directory or to choose its mtime, as cp(1) and tar(1) do, is making a copy. */
static bool shows_copy(const struct requests *requests, const struct node_request *request)
{
    const bool adds_name = node_makes_new_name(request) || request->op == NODE_OP_CREATE;
    const bool sets_mtime =
        request->op == NODE_OP_SETATTR && request->setattr.valid & NODE_SET_MTIME;
    struct holder_view holder;
    return (adds_name || sets_mtime) &&
           lock_table_get_holder_of(requests->table, view__ordinary_inode(requests, request->inode),
                                    &holder) &&
           holder.fence_key && !holder.number && holder.processes[1].pid &&
           holder.processes[0].pid == request->process.pid &&
           holder.processes[0].start == request->process.start;
}

struct holder_verdict lockfiles_judge_holder(const struct requests *requests,
                                             const struct node_request *request)
{
    const struct lineage *lineage = request->lineage;
    struct holder_verdict verdict = {.is_copy = shows_copy(requests, request)};
    struct holder_view present = {.number = 0};
    struct span name;
    if (!lineage)
        return verdict;
    if (makes_lockfile(requests, request))
        presume(request, verdict.processes);
    else
        lock_table_get_holder_of(requests->table, destination_of(requests, request, &name),
                                 &present);
    if (!is_signature(lineage,
                      makes_lockfile(requests, request) ? verdict.processes : present.processes))
        return verdict;
    const struct process *signer = &lineage->named.process;
    struct process_id instead = {0};
    if (!is_fenced_already(&present, signer))
        instead = fenced_instead(request);
    return (struct holder_verdict){.number = lineage->number,
                                   .processes = {{signer->pid, signer->start}, instead},
                                   .comm = {signer->comm, strlen(signer->comm)}};
}

unsigned lockfiles_find_loss(const struct requests *requests, const struct node_request *request)
{
    const struct file_changer caller = {requests->step->config.id, request->ancestors,
                                        request->ancestors_count};
    const enum node_op op = request->op;
    struct span name;
    if (op != NODE_OP_UNLINK && op != NODE_OP_RMDIR && op != NODE_OP_RENAME &&
        op != NODE_OP_WRITE && op != NODE_OP_SETATTR &&
        !(op == NODE_OP_OPEN && request->open.truncate))
        return LOSS_NONE;
    const uint64_t id = destination_of(requests, request, &name);
    const unsigned losses = lock_table_find_loss(requests->table, &caller, id, name);
    if (op != NODE_OP_RENAME)
        return losses;
    return losses | lock_table_find_loss(requests->table, &caller,
                                         view__ordinary_inode(requests, request->inode),
                                         request->name);
}
