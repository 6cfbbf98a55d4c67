/*
 * Checks what lockfs(5) promises about PID files. The oracle judges a file by what its scripts did
 * and by its bytes. It asks neither the node nor the lock table whether it is a lockfile.
 *
 * - A script that was told that its PID is written works alone, and nobody changes its file while
 *   it works. oracles_fences.c makes the first check, and that no holder is killed without a cause.
 * - The PID file of a machine that has died is gone by the end of the run.
 * - lockfs never removes or protects an ordinary file, and never pauses or kills its writer. In
 *   format 15, every file that was not created exclusively is ordinary.
 * - A pattern applies to the files that get their name while it is set.
 * - Unless its machine has rebooted, a file does not expire if it has no PID, or if the exit of its
 *   writer was reported. A script that has locked with mkdir is never paused or killed.
 *   The holder of any other file with its PID has a fence, so that the file can expire.
 * - lockfs never pauses or kills a script for a PID that the script has failed to write. After a
 *   timeout or an interrupt, this holds only until the daemon ends.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/wire/format.h"
#include "pid_files.h"
#include "server_node.h"

/* An entry that has just been applied. */
struct applied {
    struct sim *sim;
    struct pid_world *world;
    const struct lock_table *table;
    const struct command *command;
    size_t script;
};

struct origin {
    bool has_matched; /* the inode got its name while the pattern was set */
    bool is_shared;   /* a node that has not created it with O_EXCL has written to it */
};

static void read_text(const struct lock_table *table, uint64_t inode, char *ret_text)
{
    memset(ret_text, 0, PID_TEXT_BYTES);
    lock_table_read_inode(table, inode, 0, ret_text, PID_TEXT_BYTES - 1);
}

static bool is_upgraded(const struct applied *applied)
{
    return lock_table_get_settings(applied->table).format > FORMAT_OLDEST;
}

/* Returns NULL if the script has exited. */
static struct worker *worker_of(struct sim *sim, size_t script)
{
    const struct server *server =
        script ? server_by_id(sim, pid_world_of(sim)->scripts[script].node) : NULL;

    for (unsigned i = 0; i < WORKERS && server != NULL; i++)
        if (fencer_of(server)->workers[i].script == script)
            return &fencer_of(server)->workers[i];
    return NULL;
}

static struct origin *origin_of(const struct applied *applied, uint64_t inode)
{
    return sparse_at(&applied->world->origins, inode, sizeof(struct origin));
}

static bool *was_locked(const struct applied *applied, uint64_t lock_number)
{
    return sparse_at(&applied->world->locked, lock_number, sizeof(bool));
}

/* In the root, a file may inherit the lock of an earlier one (rule C22). */
static bool may_have_been_locked(const struct applied *applied, uint64_t inode)
{
    struct inode_view view;

    return lock_table_get_inode(applied->table, inode, &view) &&
           *was_locked(applied, view.lock_number);
}

static bool is_exception(const struct pid_script *script)
{
    const enum pid_text text = script->recipe->text;

    return text == TEXT_PID_1 || text == TEXT_UNRELATED_PID || text == TEXT_DATA ||
           script->has_locked || pid_script_does(script, DO_APPEND) ||
           pid_script_does(script, DO_LOCK_GUARD);
}

/* Returns what is promised about a file into which the script has just written, or which it has
 * just renamed. */
static enum pid_promise promise_for(const struct applied *applied, const struct pid_file *file)
{
    const struct pid_script *script = &applied->world->scripts[applied->script];
    const enum pid_text text = script->recipe->text;
    const bool has_only_text = memcmp(file->text, script->text, PID_TEXT_BYTES) == 0;
    const enum pid_promise by_new_rule =
        script->began_upgraded ? PROMISED_LOCKFILE : PROMISED_NOTHING;

    /* A holder that renames a file onto its lockfile keeps that, even if the pattern is gone. */
    if (pid_names[script->name].needs_pattern && !origin_of(applied, file->inode)->has_matched)
        return script->was_holder ? PROMISED_NOTHING : PROMISED_ORDINARY;
    if (script->missed_pattern)
        return PROMISED_NOTHING;
    if (file->creator == script->node && pid_script_does(script, DO_CREATE) &&
        !origin_of(applied, file->inode)->is_shared)
        return text == TEXT_PID    ? PROMISED_LOCKFILE
               : text == TEXT_DATA ? PROMISED_NOTHING
                                   : by_new_rule;
    if (!is_upgraded(applied) || is_exception(script))
        return file->creator == script->node ? PROMISED_NOTHING : PROMISED_ORDINARY;
    if (text != TEXT_PID || !has_only_text)
        return file->was_exclusive ? PROMISED_NOTHING : PROMISED_ORDINARY;
    return may_have_been_locked(applied, file->inode) ? PROMISED_NOTHING : by_new_rule;
}

/* A lockfile whose holder has no fence would not pass on if its machine never came back. */
static void check_can_expire(const struct applied *applied, const struct pid_file *file)
{
    const struct pid_script *script = &applied->world->scripts[applied->script];
    struct holder_view holder;

    if (script->began_upgraded && pid_names[script->name].custom != BY_DIRECTORY &&
        lock_table_get_holder_of(applied->table, file->inode, &holder) && holder.has_lockfile &&
        holder.number == script->pid && holder.fence_key == 0)
        sim_fail(applied->sim, SIM_LIVENESS,
                 "name %u would stay, although script %zu can be stopped", script->name,
                 applied->script);
}

static void note_written(const struct applied *applied, struct pid_file *file)
{
    struct pid_script *script = &applied->world->scripts[applied->script];
    struct sim_stats *stats = applied->sim->stats;

    script->promise = file->promise = promise_for(applied, file);
    script->was_holder |= file->promise != PROMISED_ORDINARY;
    stats->pid_files_in_old_format += !is_upgraded(applied);
    if (file->promise == PROMISED_LOCKFILE) {
        check_can_expire(applied, file);
        stats->pid_files_renamed += pid_script_does(script, DO_RENAME);
        stats->pid_files_labelled += script->recipe->text != TEXT_PID;
        stats->pid_files_by_pattern += pid_names[script->name].needs_pattern;
        stats->pid_files_taken_over +=
            file->writer != 0 && applied->world->scripts[file->writer].node != script->node;
    }
    file->writer = applied->script;
    if (file->was_exclusive && file->promise != PROMISED_ORDINARY)
        file->creator = script->node;
}

/* A script cannot know that a rival has removed the file which it has open. If its write succeeds,
 * it relies on that file like any other. */
static void note_write(const struct applied *applied)
{
    const struct pid_script *script = &applied->world->scripts[applied->script];
    struct pid_file *named = &applied->world->files[script->name];
    struct pid_file removed = {.inode = applied->command->inode};

    if (pid_script_does(script, DO_RENAME))
        return;
    if (pid_script_does(script, DO_CREATE) && script->began_upgraded &&
        !may_have_been_locked(applied, removed.inode))
        removed.creator = script->node;
    read_text(applied->table, removed.inode, removed.text);
    note_written(applied, named->inode == removed.inode ? named : &removed);
}

/* A file that was not created exclusively becomes ordinary when its holder locks it. */
static void note_lock(const struct applied *applied, int error)
{
    struct pid_script *script = &applied->world->scripts[applied->script];
    struct pid_file *file = &applied->world->files[script->name];

    if (!pid_script_does(script, DO_LOCK))
        return;
    *was_locked(applied, inode_of_lock_name(applied->command->name)) = true;
    script->has_locked |= error == 0;
    if (file->writer == applied->script && origin_of(applied, file->inode)->is_shared &&
        file->promise != PROMISED_ORDINARY)
        script->promise = file->promise =
            error == 0 && !file->was_exclusive ? PROMISED_ORDINARY : PROMISED_NOTHING;
}

/* Whether an expiry concerns the session that its node still has, rather than one from before a
 * reboot or a removal. */
static bool is_of_present_boot(const struct applied *applied)
{
    struct session_view session;

    return lock_table_get_session(applied->table, applied->command->session.node, &session) &&
           session.incarnation == applied->command->session.incarnation;
}

static void follow_holder(const struct applied *applied, struct pid_file *file, bool counts)
{
    const struct command *command = applied->command;
    struct holder_view holder;

    if (counts && command->type == COMMAND_HOLDER_ENDED && command->holder_end.id == file->record)
        file->has_ended |= command->holder_end.how == ENDING_EXITED;
    if (lock_table_get_holder_of(applied->table, file->inode, &holder) &&
        holder.id != file->record) {
        file->record = holder.id;
        file->has_ended = false;
    }
}

static void check_change(const struct applied *applied, unsigned name)
{
    const struct pid_file *file = &applied->world->files[name];
    struct worker *holder = worker_of(applied->sim, file->writer);
    const enum command_type type = applied->command->type;

    if (holder != NULL && holder->manner == WORKS_BY_LOCKFILE && worker_relies(holder) &&
        oracle_is_working(applied->sim, holder))
        sim_fail(applied->sim, SIM_SAFETY, "command %d changes name %u while script %zu works",
                 (int)type, name, file->writer);
    /* A standby that has got the flock takes the lockfile too. */
    if (holder != NULL && holder->manner == WORKS_BY_FLOCK && applied->script != file->writer)
        holder->may_be_killed |= applied->world->scripts[applied->script].has_locked;
    if (type != COMMAND_EXPIRE_LOCKFILES && type != COMMAND_HOLDER_ENDED)
        return;
    if (file->promise == PROMISED_ORDINARY)
        sim_fail(applied->sim, SIM_SAFETY, "lockfs removes name %u, an ordinary file of script %zu",
                 name, file->writer);
    if (type == COMMAND_EXPIRE_LOCKFILES && is_upgraded(applied) && is_of_present_boot(applied) &&
        (file->writer == 0 || strncmp(file->text, "rows", 4) == 0 || file->has_ended))
        sim_fail(applied->sim, SIM_SAFETY, "name %u expires, although lockfs has stopped nobody",
                 name);
    applied->sim->stats->pid_files_expired +=
        type == COMMAND_EXPIRE_LOCKFILES && file->creator == 0;
}

static void follow_name(const struct applied *applied, unsigned name, bool has_written)
{
    const struct command *command = applied->command;
    struct pid_file *file = &applied->world->files[name];
    struct pid_file now = {.inode = pid_files_look_up(applied->table, name)};

    read_text(applied->table, now.inode, now.text);
    if (now.inode == file->inode && memcmp(now.text, file->text, PID_TEXT_BYTES) == 0 &&
        !(has_written && command->inode == now.inode))
        return;
    trace_say(applied->sim, &applied->sim->servers[0],
              "name %llu has inode %llu after command %llu", name, now.inode, command->type);
    check_change(applied, name);
    if (now.inode == file->inode) {
        memcpy(file->text, now.text, PID_TEXT_BYTES);
        if (file->creator != command->node) {
            file->creator = 0;
            origin_of(applied, now.inode)->is_shared = true;
        }
        if (file->promise == PROMISED_LOCKFILE)
            file->promise = PROMISED_NOTHING;
        return;
    }
    now.was_exclusive = file->was_exclusive && command->type == COMMAND_FILE_RENAME;
    *file = now;
    origin_of(applied, now.inode)->has_matched = applied->world->has_pattern;
    if (now.inode != 0 && command->type == COMMAND_FILE_RENAME) {
        note_written(applied, file);
    } else if (now.inode != 0 && command->file.exclusive) {
        file->was_exclusive = true;
        file->creator = command->node;
        file->promise = PROMISED_NOTHING;
    }
}

static void check_refusal(const struct applied *applied)
{
    const unsigned name = applied->world->scripts[applied->script].name;
    const struct pid_file *file = &applied->world->files[name];
    const struct pid_script *writer = &applied->world->scripts[file->writer];

    /* Whoever has written its PID before other bytes gets a moment to cut them off. */
    if (applied->command->file.holder.takes_lockfile && file->writer != 0 &&
        strlen(file->text) > strlen(writer->text))
        return;
    if (file->promise == PROMISED_ORDINARY && pid_names[name].custom != BY_DIRECTORY)
        sim_fail(applied->sim, SIM_LIVENESS,
                 "lockfs protects name %u, an ordinary file of script %zu", name, file->writer);
}

/* The expiry of a locked lockfile leaves its name in place, but is a cause to kill its holder. */
static void note_expiry(const struct applied *applied)
{
    for (unsigned name = 0; name < PID_NAMES && !applied->sim->plan.has_only_outages; name++) {
        const size_t writer = applied->world->files[name].writer;
        struct worker *holder = worker_of(applied->sim, writer);
        if (holder != NULL &&
            applied->world->scripts[writer].node == applied->command->session.node)
            holder->may_be_killed = true;
    }
}

void oracle_pid_files_entry(struct sim *sim, const struct lock_table *table,
                            const struct command *command, int error, bool counts)
{
    if (sim->plan.profile != PROFILE_PID_FILES)
        return;
    const bool locks = command->type == COMMAND_ACQUIRE;
    const bool has_written = counts && command->type == COMMAND_FILE_WRITE && error == 0;
    const struct applied applied = {sim, pid_world_of(sim), table, command,
                                    locks ? (size_t)command->process.start : command->gid};

    if (counts && command->type == COMMAND_SET_LOCKFILES && error == 0)
        applied.world->has_pattern = command->cluster.lockfiles.len != 0;
    if (command->type == COMMAND_EXPIRE_LOCKFILES)
        note_expiry(&applied);
    for (unsigned name = 0; name < PID_NAMES; name++) {
        follow_name(&applied, name, has_written);
        follow_holder(&applied, &applied.world->files[name], counts);
    }
    if (!counts || applied.script == 0)
        return;
    if (locks)
        note_lock(&applied, error);
    else if (has_written)
        note_write(&applied);
    else if (error == -EBUSY)
        check_refusal(&applied);
}

void oracle_stopped_for_lockfile(struct server *server, const struct worker *worker)
{
    const struct pid_script *script = &pid_world_of(server->sim)->scripts[worker->script];

    if (script->spared_as != NULL)
        sim_fail(server->sim, SIM_SAFETY, "script %zu is stopped for name %u, although it %s",
                 worker->script, script->name, script->spared_as);
}

bool oracle_pid_files_are_free(struct sim *sim, char *ret_why, size_t why_size)
{
    const struct pid_world *world = pid_world_of(sim);

    for (unsigned name = 0; name < PID_NAMES; name++) {
        const struct pid_script *writer = &world->scripts[world->files[name].writer];
        if (world->files[name].promise == PROMISED_LOCKFILE &&
            memcmp(node_kind_of(server_by_id(sim, writer->node))->boot_id, writer->boot_id,
                   BOOT_ID_BYTES) != 0) {
            snprintf(ret_why, why_size, "name %u outlasts the death of server %" PRIu64, name,
                     writer->node);
            return false;
        }
    }
    snprintf(ret_why, why_size, "the exit of a holder is not reported");
    return oracle_holders_have_ended(sim);
}
