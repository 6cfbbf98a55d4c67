/*
 * Decides which processes hold a lockfile, that is, an ordinary file such as job.lock that locks by
 * existing (rule C21).
 *
 * If the file's first word is the PID of the writer or of a closely related process, that process
 * is the holder. Otherwise the holders are *presumed* to be the file's creator and, in some cases,
 * the script that ran the creator.
 */
#include "lockfiles_internal.h"

/* Returns the id of the ordinary file that a request writes, or of the directory in which the
 * request creates a name. Returns 0 if that is not an ordinary file or directory. Sets `ret_name`
 * to the name being created. */
static uint64_t destination_of(const struct requests *requests, const struct node_request *request,
                               struct span *ret_name)
{
    const bool renames = request->op == NODE_OP_RENAME;
    *ret_name = renames ? request->rename.name : request->name;
    return local__ordinary_inode(requests, renames ? request->rename.inode : request->inode);
}

static bool makes_lockfile(const struct requests *requests, const struct node_request *request)
{
    struct pid_namespace creators;
    if (!node_makes_new_name(request))
        return false;
    if (!lockfile_has_bare_name(request->name))
        return lockfile_has_name(request->name) &&
               !(request->op == NODE_OP_MKDIR && request->inode == NODE_ROOT_INODE);
    return request->op != NODE_OP_MKDIR &&
           !lock_table_get_lockfile_creator(requests->table,
                                            local__ordinary_inode(requests, request->inode),
                                            requests->step->config.id, &creators);
}

/* Predicts the file's content after the request, and returns the number at the start of that
 * content, which is presumably a PID. */
static uint32_t number_after(const struct requests *requests, const struct node_request *request)
{
    char text[LIMIT_PID_TEXT_BYTES] = {0};
    uint64_t id = local__ordinary_inode(requests, request->inode);
    if (request->op == NODE_OP_SYMLINK)
        return lockfile_parse_pid(request->symlink.target);
    if (request->op == NODE_OP_LINK)
        id = local__ordinary_inode(requests, request->link.inode);
    if (request->op == NODE_OP_RENAME)
        id = lock_table_look_up(requests->table, id, request->name);
    const size_t len = lock_table_read_inode(requests->table, id, 0, text, sizeof text);
    if (request->op == NODE_OP_WRITE) {
        const uint64_t offset = request->write.append ? len : request->write.offset;
        for (size_t i = 0; i < request->write.data.len && offset + i < sizeof text; i++)
            text[offset + i] = request->write.data.data[i];
    }
    return lockfile_parse_pid((struct span){text, sizeof text});
}

bool lockfiles_needs_lineage(const struct requests *requests, const struct node_request *request,
                             uint32_t *ret_number)
{
    struct holder_view holder = {.number = 0};
    struct pid_namespace creators;
    struct span name;
    if (!node_makes_new_name(request) && request->op != NODE_OP_WRITE &&
        request->op != NODE_OP_RENAME)
        return false;
    const uint64_t id = destination_of(requests, request, &name);
    if (!id || (!makes_lockfile(requests, request) &&
                !lock_table_get_lockfile_creator(requests->table, id, requests->step->config.id,
                                                 &creators)))
        return false;
    lock_table_get_holder_of(requests->table, id, &holder);
    *ret_number = number_after(requests, request);
    return makes_lockfile(requests, request) || (*ret_number && *ret_number != holder.number);
}

/* Lists the presumed holders: the creator, and the ancestors on whose behalf it acts. If too many
 * subshells are nested, the innermost ones and the script are kept. */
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

/* Whether the number in the lockfile is accepted as its holder's PID. A 1 is accepted only if it
 * names a presumed holder, because much data begins with a 1, and in a container PID 1 is an
 * ancestor of nearly every writer. */
static bool is_holder_pid(const struct lineage *lineage, const struct process_id *presumed)
{
    const struct relative *named = &lineage->named;
    if (!named->process.pid || !lineage->may_signal)
        return false;
    if (process_is_among(&named->process, presumed))
        return true;
    for (size_t i = 0; lineage->number != 1 && i < lineage->count; i++) {
        const struct process *ancestor = &lineage->ancestors[i].process;
        if (local__same_process(ancestor, &named->process) ||
            (ancestor->pid == named->parent && process_is_among(ancestor, presumed)))
            return true;
    }
    return false;
}

/*
 * Decides whether fencing may stop the process whose PID is in the lockfile. If so, returns a PID
 * of 0, and otherwise the process to stop instead.
 *
 * The named process may be stopped only if it is the writer, the writer's parent (if the writer is
 * a subshell or uses link or symlink), or a child of these. In a background job, for example, $$ is
 * the PID of the main script, which is a bystander.
 */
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

/* Whether the process is already fenced as a presumed holder. With `fence all`, a script that has
 * run `mkdir DIR` thus stays fenced after `echo $$ | tee DIR/pid`. */
static bool is_fenced_already(const struct holder_view *holder, const struct process *process)
{
    const struct process_id fenced[LIMIT_HOLDER_PROCESSES] = {holder->processes[0],
                                                              holder->processes[1]};
    return holder->fence_key && !holder->number && process_is_among(process, fenced);
}

/* Whether the request shows that the lockfile's creator is only copying it. A tool that locks for
 * its script, such as mkdir(1), creates the lockfile and exits. cp(1) and tar(1) go on to fill the
 * directory or to set its mtime. */
static bool shows_copy(const struct requests *requests, const struct node_request *request)
{
    const bool adds_name = node_makes_new_name(request) || request->op == NODE_OP_CREATE;
    const bool sets_mtime =
        request->op == NODE_OP_SETATTR && request->setattr.valid & NODE_SET_MTIME;
    struct holder_view holder;
    return (adds_name || sets_mtime) &&
           lock_table_get_holder_of(requests->table,
                                    local__ordinary_inode(requests, request->inode), &holder) &&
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
    if (request->verdict)
        return *request->verdict;
    if (!lineage)
        return verdict;
    if (makes_lockfile(requests, request))
        presume(request, verdict.processes);
    else
        lock_table_get_holder_of(requests->table, destination_of(requests, request, &name),
                                 &present);
    if (!is_holder_pid(lineage,
                       makes_lockfile(requests, request) ? verdict.processes : present.processes))
        return verdict;
    const struct process *named = &lineage->named.process;
    struct process_id instead = {0};
    if (!is_fenced_already(&present, named))
        instead = fenced_instead(request);
    return (struct holder_verdict){.number = lineage->number,
                                   .processes = {{named->pid, named->start}, instead},
                                   .comm = {named->comm, strlen(named->comm)}};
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
                                         local__ordinary_inode(requests, request->inode),
                                         request->name);
}
