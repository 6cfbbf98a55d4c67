/*
 * Decides which processes hold a lockfile, that is, an ordinary file such as job.lock that locks by
 * existing (rule C21).
 *
 * If a process puts its own PID under a lockfile's name, it is the holder. A lockfile that this
 * node has created exclusively is known to be a lock, so there the PID of a more distant relative
 * counts too. Without a PID, its holders are *presumed* to be its creator and, in some cases, the
 * script that ran the creator.
 */
#include "fs/state/files/pid_files.h"
#include "fs/wire/format.h"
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
    if (request->op == NODE_OP_MKDIR)
        return request->inode != NODE_ROOT_INODE &&
               lock_table_is_full_lockfile_name(requests->table, request->name);
    if (!lockfile_has_bare_name(request->name))
        return lock_table_is_full_lockfile_name(requests->table, request->name);
    return !lock_table_get_lockfile_creator(requests->table,
                                            local__ordinary_inode(requests, request->inode),
                                            requests->step->config.id, &creators);
}

/* What a request means for a lockfile, as far as that is known without looking at processes. */
struct change {
    bool creates;               /* it creates a lockfile exclusively */
    bool fills;                 /* it creates or changes one of this node's lockfiles */
    bool may_take;              /* it takes a lockfile, provided that `pid` is the caller's own */
    struct holder_view present; /* the running holder on this node, if any */
    uint64_t file;              /* the inode that is written, linked or renamed */
    uint64_t directory;         /* the directory in which the lockfile is */
    struct found_pid pid;       /* points into `buffer` or into the request */
    char buffer[LIMIT_LOCKFILE_BYTES];
};

static uint64_t file_of(const struct requests *requests, const struct node_request *request)
{
    const uint64_t id = local__ordinary_inode(
        requests, request->op == NODE_OP_LINK ? request->link.inode : request->inode);
    return request->op == NODE_OP_RENAME ? lock_table_look_up(requests->table, id, request->name)
                                         : id;
}

static bool writes_lone_number(const struct node_request *request)
{
    return request->op == NODE_OP_WRITE && request->inode & TREE_ORDINARY &&
           request->write.data.len <= LIMIT_LOCKFILE_BYTES &&
           lockfile_find_pid(request->write.data, PID_ALONE, 0).number;
}

/* Predicts the file's content after the request. A lone number that is written at the start counts
 * as the whole content, because some programs cut off the rest of a longer PID only afterwards. */
static struct span content_after(const struct requests *requests,
                                 const struct node_request *request, struct change *change)
{
    if (request->op == NODE_OP_SYMLINK)
        return request->symlink.target;
    size_t len = lock_table_read_inode(requests->table, change->file, 0, change->buffer,
                                       sizeof change->buffer);
    if (request->op != NODE_OP_WRITE)
        return (struct span){change->buffer, len};
    const struct span data = request->write.data;
    const uint64_t offset = request->write.append ? len : request->write.offset;
    if (offset + data.len > sizeof change->buffer)
        return (struct span){NULL, 0};
    if (!offset && writes_lone_number(request))
        return data;
    for (size_t i = 0; i < data.len; i++)
        change->buffer[offset + i] = data.data[i];
    return (struct span){change->buffer, len > offset + data.len ? len : (size_t)offset + data.len};
}

/* Returns the syntax in which the caller's own PID would take a lockfile. An append never does,
 * because the file may be a list of processes. */
static enum pid_syntax syntax_to_take(const struct requests *requests,
                                      const struct node_request *request,
                                      const struct change *change)
{
    struct span name;
    const uint64_t directory = destination_of(requests, request, &name);
    if (request->op == NODE_OP_WRITE ? request->write.append
                                     : request->op != NODE_OP_RENAME || name.len > LIMIT_NAME_BYTES)
        return PID_NOWHERE;
    return lock_table_syntax_to_take(requests->table, change->file, directory, name);
}

/* Fills in `change`. Returns whether the request may give a lockfile a new holder. */
static bool examine(const struct requests *requests, const struct node_request *request,
                    struct change *change)
{
    const struct lock_table *table = requests->table;
    struct pid_namespace creators;
    struct span name;
    if (!node_makes_new_name(request) && request->op != NODE_OP_WRITE &&
        request->op != NODE_OP_RENAME)
        return false;
    const uint64_t id = destination_of(requests, request, &name);
    if (!id)
        return false;
    *change = (struct change){.creates = makes_lockfile(requests, request),
                              .file = file_of(requests, request)};
    change->fills = change->creates || lock_table_get_lockfile_creator(
                                           table, id, requests->step->config.id, &creators);
    if (change->fills && !change->creates)
        lock_table_get_holder_of(table, id, &change->present);
    const enum pid_syntax syntax = syntax_to_take(requests, request, change);
    if (!change->fills && syntax == PID_NOWHERE)
        return false;
    struct inode_view inode = {.id = 0};
    lock_table_get_inode(table, id, &inode);
    change->directory = request->op == NODE_OP_WRITE ? inode.parent : id;
    const struct span content = content_after(requests, request, change);
    const uint32_t expected = request->lineage ? request->lineage->number : request->process.pid;
    change->pid = lockfile_find_pid(content, syntax, expected);
    /* Much data is just a 1, and in a container that is often the writer's PID. */
    change->may_take = change->pid.number > 1;
    if (change->fills && !change->may_take)
        change->pid = lockfile_find_pid(content, lock_table_exclusive_syntax(table), expected);
    return change->creates || change->may_take ||
           (change->fills && change->pid.number && change->pid.number != change->present.number);
}

void lockfiles_add_needs(const struct requests *requests, const struct node_request *request,
                         struct node_needs *needs)
{
    struct change change;
    /* lockfiles_note_change() needs the script that runs mkdir(1). */
    needs->ancestors |= request->op == NODE_OP_MKDIR && request->inode != NODE_ROOT_INODE &&
                        local__ordinary_inode(requests, request->inode);
    if (!examine(requests, request, &change))
        return;
    needs->lineage = needs->pid_namespace = true;
    needs->number = change.pid.number;
    needs->real_user = change.creates;
    needs->host_names = change.pid.host.len;
    /* The creator of a lockfile holds it even under a claim. */
    const bool completes = request->op == NODE_OP_WRITE && change.present.has_lockfile &&
                           !change.present.number &&
                           request->process.pid == change.present.processes[0].pid;
    needs->ancestors |= change.may_take && !completes && requests->handles_by_token.count;
}

static uint64_t writer_key(uint64_t file, const struct process *writer)
{
    return hash_number(file) ^ process_id_hash(process_id_of(writer));
}

static uint64_t maker_key(uint64_t parent, struct span name, uint32_t pid)
{
    return hash_number(hash_bytes(parent, name.data, name.len) + pid);
}

void lockfiles_note_change(struct requests *requests, const struct node_request *request)
{
    if (writes_lone_number(request))
        recent_put(&requests->lockfiles->pid_writes,
                   writer_key(file_of(requests, request), &request->process));
    const size_t makers = request->op == NODE_OP_MKDIR ? request->ancestors_count : 0;
    for (size_t i = 0; i < makers && i < LIMIT_DIRECTORY_MAKERS; i++)
        recent_put(&requests->lockfiles->pid_writes,
                   maker_key(file_of(requests, request), request->name, request->ancestors[i].pid));
}

/* Whether a process or one of its descendants has lately made a directory. */
static bool has_made(const struct requests *requests, uint32_t pid, uint64_t directory)
{
    char buffer[LIMIT_NAME_BYTES];
    struct inode_view inode;
    return lock_table_get_inode(requests->table, directory, &inode) &&
           recent_has(&requests->lockfiles->pid_writes,
                      maker_key(inode.parent,
                                lock_table_name_of(requests->table, directory, buffer), pid));
}

/* Whether the lockfile's directory may be the real lock. That is so if the holder has made it. The
 * holder's parent, unless that is init, counts too if it writes the PID, or if only the directory's
 * name says what is locked. A wrong yes only makes the file stay, as on a disk. */
static bool holder_has_made(const struct requests *requests, const struct node_request *request,
                            const struct change *change)
{
    const struct lineage *lineage = request->lineage;
    char buffer[LIMIT_NAME_BYTES];
    struct span name;
    destination_of(requests, request, &name);
    if (request->op == NODE_OP_WRITE)
        name = lock_table_name_of(requests->table, change->file, buffer);
    size_t at = 0;
    while (at < lineage->count && lineage->ancestors[at].process.pid != lineage->named.process.pid)
        at++;
    return has_made(requests, lineage->named.process.pid, change->directory) ||
           ((at == lineage->count || lockfile_has_bare_name(name)) && lineage->named.parent != 1 &&
            has_made(requests, lineage->named.parent, change->directory));
}

/* Whether a running process of this node holds a lockfile, or the directory that contains it. */
static bool is_held_here(const struct requests *requests, uint64_t id)
{
    struct holder_view holder;
    return lock_table_get_holder_of(requests->table, id, &holder) && holder.has_lockfile &&
           holder.node == requests->step->config.id;
}

bool lockfiles_prepares_pid_file(const struct requests *requests,
                                 const struct node_request *request)
{
    const struct lock_table *table = requests->table;
    const uint64_t id = local__ordinary_inode(requests, request->inode);
    if (request->op == NODE_OP_OPEN)
        return request->open.truncate && !is_held_here(requests, id) &&
               lock_table_syntax_to_take(table, id, 0, (struct span){NULL, 0}) != PID_NOWHERE;
    return id && request->op == NODE_OP_CREATE && request->open.write && !request->open.exclusive &&
           !request->open.unnamed && request->name.len <= LIMIT_NAME_BYTES &&
           lock_table_is_lockfile_name(table, request->name) &&
           !lock_table_look_up(table, id, request->name) && !lock_table_is_lockfile(table, id) &&
           !has_made(requests, request->process.pid, id);
}

bool lockfiles_adds_holder(const struct requests *requests, const struct node_request *request,
                           const struct holder_verdict *verdict)
{
    struct inode_view file;
    struct span name;
    if (!verdict->takes_lockfile)
        return false;
    const uint64_t id = destination_of(requests, request, &name);
    if (request->op == NODE_OP_WRITE)
        return lock_table_get_inode(requests->table, id, &file) && file.size &&
               !is_held_here(requests, id);
    const uint64_t target = lock_table_look_up(requests->table, id, name);
    return !is_held_here(requests, target ? target : id);
}

/* Whether the PID is that of the caller, of a script for which it acts as a subshell or as mv(1),
 * or of a child of these. A program such as cat(1) that writes its parent's PID is making a copy.
 * So is a script that renames a file with a child's PID, unless it has written that file itself. */
static bool is_own_pid(const struct requests *requests, const struct node_request *request,
                       uint64_t file)
{
    const struct lineage *lineage = request->lineage;
    const bool renames = request->op == NODE_OP_RENAME;
    for (size_t i = 0; i < lineage->count; i++) {
        const struct process *process = &lineage->ancestors[i].process;
        if (local__same_process(process, &lineage->named.process))
            return true;
        if (process->pid == lineage->named.parent &&
            (!renames || recent_has(&requests->lockfiles->pid_writes, writer_key(file, process))))
            return true;
        if (!lineage->ancestors[i].is_subshell && (i || !renames))
            break;
    }
    return false;
}

/* Compares host names without regard to case. Either may have a domain that the other lacks. */
static bool is_same_host(struct span word, const char *host)
{
    size_t at = 0;
    while (at < word.len && host[at] && (word.data[at] | ' ') == (host[at] | ' '))
        at++;
    return at &&
           (at == word.len ? !host[at] || host[at] == '.' : !host[at] && word.data[at] == '.');
}

/* Whether the number names a process on this machine that the caller may signal. */
static bool names_process(const struct requests *requests, const struct lineage *lineage,
                          struct span host)
{
    return lineage->named.process.pid && lineage->may_signal &&
           (!host.len || is_same_host(host, requests->step->config.host) ||
            is_same_host(host, lineage->host_names.daemon) ||
            is_same_host(host, lineage->host_names.caller));
}

/* Lists the presumed holders: the creator, and the ancestors on whose behalf it acts. If too many
 * subshells are nested, the innermost ones and the script are kept. */
static void presume(const struct node_request *request, struct holder_verdict *verdict)
{
    const struct lineage *lineage = request->lineage;
    verdict->real_user = request->real_user;
    for (size_t i = 0; i < lineage->count; i++) {
        const struct relative *relative = &lineage->ancestors[i];
        if (i && relative->is_interactive)
            break;
        verdict->processes[i < LIMIT_HOLDER_PROCESSES ? i : LIMIT_HOLDER_PROCESSES - 1] =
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
    struct change change;
    if (request->verdict)
        return *request->verdict;
    if (!lineage || !examine(requests, request, &change))
        return verdict;
    if (change.creates)
        presume(request, &verdict);
    if (!names_process(requests, lineage, change.pid.host))
        return verdict;
    const struct process *named = &lineage->named.process;
    const struct process_id *presumed =
        change.creates ? verdict.processes : change.present.processes;
    const bool is_own = change.may_take && is_own_pid(requests, request, change.file);
    if (!is_own && !(change.fills && is_holder_pid(lineage, presumed)))
        return verdict;
    verdict = (struct holder_verdict){.number = lineage->number,
                                      .processes = {process_id_of(named)},
                                      .real_user = lineage->real_user,
                                      .comm = {named->comm, strlen(named->comm)}};
    verdict.is_stoppable = requests->step->config.has_fencer && !lineage->is_spared &&
                           lock_table_has_format(requests->table, FORMAT_LOCKFILES_STAY);
    verdict.made_directory = holder_has_made(requests, request, &change);
    /* Under a lock that admits nobody else, a PID file is only information, and must not keep
     * the next holder out. */
    verdict.takes_lockfile =
        is_own && !lock_table_has_mutex_of(requests->table, requests->step->config.id,
                                           request->ancestors, request->ancestors_count);
    return verdict;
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
