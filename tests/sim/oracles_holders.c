/*
 * Checks how lockfs treats the holders of lockfiles. The oracle works out who holds a lockfile, and
 * whether it contains its holder's PID, from what the simulated scripts did. It does not trust the
 * verdicts that nodes put into commands. A "report" is a node's command saying that a holder has
 * exited.
 *
 * - lockfs itself discards no content, except that of a lockfile with a PID.
 * - A file with other data keeps its name. So does a file without a PID whose holders were
 *   reported.
 * - A file named `Lock` keeps its name, and is not protected, while it lacks its holder's PID.
 * - A report removes only a lockfile with a PID, and only after its container has ended.
 * - No other node changes a lockfile with a PID while its holder lives. After the report it may.
 * - While a script that has lost its lockfile and the next holder are both alive, the loser's node
 *   does not change the new file. If both are on one node, the loser itself does not.
 * - No living holder is reported, nor one that died with its machine and still has its lockfile. By
 *   the end all others are reported, and no holder record is left.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/base/hash.h"
#include "fs/state/files/lockfile_holders.h"
#include "members.h"
#include "node_kind.h"

/* An entry that has just been applied. */
struct applied {
    struct sim *sim;
    struct holders_world *world;
    const struct lock_table *table;
    const struct command *command;
    struct script_call call;
};

/* The sum of the hashes of a file, or of all files below a directory. */
static uint64_t sum_contents(const struct lock_table *table, uint64_t inode)
{
    char text[HOLDERS_TEXT_BYTES];
    const size_t len = lock_table_read_inode(table, inode, 0, text, sizeof(text));
    uint64_t sum = len != 0 ? hash_bytes(0, text, len) : 0;
    struct dentry_view dentry = {.id = 0};

    while (lock_table_next_dentry(table, inode, dentry.id, &dentry))
        sum += sum_contents(table, dentry.inode);
    return sum;
}

static struct name_state read_state(const struct lock_table *table, unsigned name)
{
    struct inode_view inode;

    if (!lock_table_get_inode(table, holders_look_up(table, name), &inode))
        return (struct name_state){.inode = 0};
    return (struct name_state){inode.id, sum_contents(table, inode.id), inode.mtime_ns};
}

static bool holder_lives(struct sim *sim, const struct script *script)
{
    return script_lives(sim, script, script->holders);
}

static bool is_ordinary(const struct holders_world *world, unsigned number)
{
    const struct held_name *name = &world->names[number];

    return name->type == HELD_ORDINARY ||
           (number >= HOLDERS_BARE && (name->type != HELD_WITH_PID || name->state.content == 0));
}

static bool is_change_by_program(const struct command *command)
{
    return command->type == COMMAND_FILE_UNLINK || command->type == COMMAND_FILE_RENAME ||
           command->type == COMMAND_FILE_WRITE || command->type == COMMAND_FILE_SETATTR;
}

/* Changes by programs */

static void check_losers(const struct applied *applied, unsigned number)
{
    const struct held_name *name = &applied->world->names[number];
    const struct script *creator = &applied->world->scripts[name->creator];
    struct session_view session = {.ended = true};

    lock_table_get_session(applied->table, creator->node, &session);
    if (is_ordinary(applied->world, number) && session.ended)
        return;
    for (size_t i = 1; i < applied->world->scripts_count; i++) {
        const struct script *loser = &applied->world->scripts[i];
        if (loser->has_lost && loser->name == number && loser->node == applied->command->node &&
            holder_lives(applied->sim, loser) &&
            (loser->node != creator->node ||
             (applied->call.script == i && loser->holders & SCRIPT_SHELL &&
              applied->call.found == name->state.inode)))
            sim_fail(applied->sim, SIM_SAFETY,
                     "server %" PRIu64 " has lost lockfile %u, and changes that of server %" PRIu64,
                     loser->node, number, creator->node);
    }
}

static void check_change(const struct applied *applied, unsigned number)
{
    const struct held_name *name = &applied->world->names[number];
    const struct script *creator = &applied->world->scripts[name->creator];
    /* Anybody may open an empty file with O_TRUNC, as a shell does for flock(1). */
    const bool only_opens = name->state.content == 0 &&
                            applied->command->type == COMMAND_FILE_SETATTR &&
                            applied->command->file.set.attributes & ATTRIBUTE_SIZE;
    const bool breaks = name->type == HELD_WITH_PID && !is_ordinary(applied->world, number) &&
                        !only_opens && applied->command->node != creator->node;

    applied->sim->stats->with_pid_broken += breaks;
    if (!holder_lives(applied->sim, creator))
        return;
    if (breaks)
        sim_fail(applied->sim, SIM_SAFETY,
                 "server %" PRIu64 " changes lockfile %u, whose signer lives on server %" PRIu64,
                 applied->command->node, number, creator->node);
    check_losers(applied, number);
}

static void check_refused_unlink(const struct applied *applied)
{
    const struct holders_world *world = applied->world;
    const struct held_name *name = &world->names[world->scripts[applied->call.script].name];

    if (applied->call.script == 0 || name->state.inode == 0 ||
        applied->call.found != name->state.inode)
        return;
    applied->sim->stats->with_pid_protected += name->type == HELD_WITH_PID;
    if (is_ordinary(world, world->scripts[applied->call.script].name))
        sim_fail(applied->sim, SIM_LIVENESS, "an ordinary file is protected");
    if (world->scripts[name->creator].is_reported)
        sim_fail(applied->sim, SIM_LIVENESS, "a lockfile is protected after its holder's end");
}

static void note_text(const struct applied *applied, struct held_name *name)
{
    struct script *creator = &applied->world->scripts[name->creator];
    const enum script_text text = applied->call.text;

    /* A lockfile becomes an ordinary file when another node writes to it. */
    if (applied->command->node != creator->node && creator->manner != MANNER_MKDIR)
        *name = (struct held_name){.state = name->state};
    if (name->type == HELD_ORDINARY)
        return;
    if (memcmp(applied->world->logged_boots[applied->command->node], creator->boot_id,
               BOOT_ID_BYTES) != 0) {
        name->type = HELD_ORDINARY;
    } else if (name->state.content == 0) {
        name->type = name->type == HELD_WITH_PID ? HELD_WITH_PID : HELD_WITHOUT_PID;
    } else if (text == SAYS_DATA) {
        name->type = creator->manner == MANNER_MKDIR ? HELD_DATA_DIRECTORY : HELD_ORDINARY;
    } else if (creator->is_visible && (text == SAYS_SHELL || text == SAYS_CHILD)) {
        name->type = HELD_WITH_PID;
        creator->holders = text == SAYS_SHELL ? SCRIPT_SHELL : SCRIPT_CHILD;
    } else {
        name->type = creator->is_reported ? HELD_ORDINARY : HELD_WITHOUT_PID;
    }
}

static void note_made(const struct applied *applied, struct held_name *name)
{
    struct script *creator = &applied->world->scripts[applied->call.script];

    name->is_symlink = creator->manner == MANNER_SYMLINK;
    creator->has_lost =
        false; /* a restarted system call creates the name again if it was removed */
    if (creator->name >= HOLDERS_BARE &&
        (creator->manner == MANNER_MKDIR || !creator->is_visible)) {
        applied->world->contents += name->state.content;
        return;
    }
    name->creator = applied->call.script;
    name->type = HELD_WITHOUT_PID;
    creator->made = name->state.inode;
    if (creator->is_visible)
        creator->holders = (creator->manner == MANNER_COPY ? 0U : SCRIPT_SHELL) |
                           (creator->manner == MANNER_ITSELF ? 0U : SCRIPT_CHILD);
    applied->sim->stats->creators_invisible += !creator->is_visible;
    applied->world->contents += name->state.content;
    note_text(applied, name);
}

/* Names that disappear */

static void check_expiry(const struct applied *applied, unsigned number)
{
    const struct held_name *name = &applied->world->names[number];
    struct sim_stats *stats = applied->sim->stats;

    if (is_ordinary(applied->world, number) || name->type == HELD_DATA_DIRECTORY)
        sim_fail(applied->sim, SIM_SAFETY, "name %u expires, although it is no lockfile", number);
    if (name->type == HELD_WITH_PID) {
        applied->world->contents -= name->state.content;
        stats->with_pid_expired++;
    } else if (name->state.content != 0) {
        stats->without_pid_set_aside++;
    } else {
        stats->empty_expired++;
    }
}

static void check_container(const struct applied *applied, unsigned number)
{
    const struct held_name *name = &applied->world->names[number];
    const struct script *creator = &applied->world->scripts[name->creator];

    if (is_ordinary(applied->world, number) || name->type != HELD_WITH_PID ||
        holder_lives(applied->sim, creator) || !creator->has_container || creator->running != 0)
        sim_fail(applied->sim, SIM_SAFETY, "name %u goes, but not with its container", number);
    applied->world->contents -= name->state.content;
    applied->sim->stats->containers_ended++;
}

static void note_gone(const struct applied *applied, unsigned number)
{
    const struct command *command = applied->command;
    const struct held_name *name = &applied->world->names[number];
    struct script *creator = &applied->world->scripts[name->creator];
    const bool expires = command->type == COMMAND_EXPIRE_LOCKFILES;

    if (expires)
        check_expiry(applied, number);
    if (command->type == COMMAND_HOLDER_ENDED)
        check_container(applied, number);
    /* The creator of this symlink got an error, so discarding its content is no loss. */
    if (command->type == COMMAND_FILE_UNDO && name->is_symlink)
        applied->world->contents -= name->state.content;
    creator->has_lost = name->creator != 0 && !is_ordinary(applied->world, number) &&
                        (expires || command->node != creator->node);
}

/* Handles a name that has survived the expiry of its creator's machine. A directory with data has
 * become an ordinary one, unless the command's batch was full before it got there. */
static void note_kept(const struct applied *applied, struct held_name *name)
{
    if (applied->world->scripts[name->creator].node != applied->command->session.node)
        return;
    if (name->type == HELD_DATA_DIRECTORY &&
        !lock_table_is_lockfile(applied->table, name->state.inode))
        *name = (struct held_name){.state = name->state};
    applied->sim->stats->data_kept += name->type == HELD_ORDINARY && name->state.content != 0;
}

static void follow_name(const struct applied *applied, unsigned number)
{
    struct held_name *name = &applied->world->names[number];
    const struct name_state before = name->state;
    const struct name_state now = read_state(applied->table, number);
    const enum command_type type = applied->command->type;

    if (is_change_by_program(applied->command) && memcmp(&before, &now, sizeof(now)) != 0)
        check_change(applied, number);
    if (now.inode != before.inode) {
        note_gone(applied, number);
        *name = (struct held_name){.state = now};
        if (now.inode != 0 && type == COMMAND_FILE_CREATE)
            note_made(applied, name);
        return;
    }
    name->state = now;
    if (type == COMMAND_EXPIRE_LOCKFILES)
        note_kept(applied, name);
    else if (now.content != before.content && type != COMMAND_FILE_UNLINK)
        note_text(applied, name);
    else if (now.content == 0 && name->type == HELD_DATA_DIRECTORY)
        name->type = HELD_WITHOUT_PID;
}

/* Reports that a holder has exited */

static void check_report(const struct applied *applied, size_t number)
{
    struct sim *sim = applied->sim;
    struct script *script = &applied->world->scripts[number];
    struct held_name *name = &applied->world->names[script->name];
    const bool has_lockfile = name->creator == number && !is_ordinary(applied->world, script->name);

    if (holder_lives(sim, script) || (has_lockfile && script->running & script->holders))
        sim_fail(sim, SIM_SAFETY, "server %" PRIu64 " reports a holder that has not exited",
                 script->node);
    script->is_reported = true;
    sim->stats->holders_reported++;
    sim->stats->losers_reported += script->has_lost;
    if (has_lockfile && name->type != HELD_WITH_PID &&
        (name->state.content != 0 || script->text == SAYS_NOTHING))
        name->type = HELD_ORDINARY;
}

/* Maps the lock table's new holder records to scripts, because a report identifies its holder by
 * the record's id. */
static void note_records(const struct applied *applied)
{
    struct holders_world *world = applied->world;
    struct holder_view holder;

    for (uint64_t id; (id = lock_table_next_holder(applied->table, world->last_record)) != 0;) {
        world->last_record = id;
        if (!lock_table_get_holder(applied->table, id, &holder))
            continue;
        for (size_t i = 1; i < world->scripts_count; i++)
            if (world->scripts[i].made == holder.inode)
                world->scripts[i].record = id;
    }
}

void oracle_holders_entry(struct sim *sim, const struct lock_table *table,
                          const struct command *command, int error, bool counts)
{
    if (sim->plan.profile != PROFILE_HOLDERS)
        return;
    struct holders_world *world = holders_of(sim);
    const uint32_t call =
        command->type == COMMAND_FILE_SETATTR ? command->file.set.gid : command->gid;
    const struct applied applied = {sim, world, table, command, world->calls[call]};
    const uint64_t contents =
        sum_contents(table, LOCK_TABLE_ROOT) + sum_contents(table, files_top(table));

    if (command->type == COMMAND_INCARNATION && error == 0)
        memcpy(world->logged_boots[command->node], command->start.boot_id, BOOT_ID_BYTES);
    if (counts && command->type == COMMAND_HOLDER_ENDED && error == 0)
        for (size_t i = 1; i < world->scripts_count; i++)
            if (world->scripts[i].record == command->holder_end.id)
                check_report(&applied, i);
    if (counts && command->type == COMMAND_FILE_UNLINK && error == -EBUSY)
        check_refused_unlink(&applied);
    for (unsigned i = 0; i < HOLDERS_NAMES; i++)
        follow_name(&applied, i);
    if (contents != world->contents && !is_change_by_program(command) &&
        command->type != COMMAND_FILE_BREAK)
        sim_fail(sim, SIM_SAFETY,
                 "command %d destroys bytes without a PID, or keeps a lockfile with one",
                 (int)command->type);
    world->contents = contents;
    note_records(&applied);
}

/* Counts the holder records of former members, or those of current ones. The records of a former
 * member stay until their space is needed, because its machine may join again. */
static uint64_t count_holders(struct sim *sim, bool of_former_members)
{
    const struct lock_table *table = ledger_table(sim);
    struct holder_view holder;
    uint64_t count = 0;

    for (uint64_t id = 0; (id = lock_table_next_holder(table, id)) != 0;) {
        if (!lock_table_get_holder(table, id, &holder))
            continue;
        const struct server *server = server_by_id(sim, holder.node);
        count +=
            of_former_members == (server == NULL || server->held_down || members_has_left(server));
    }
    return count;
}

bool oracle_holders_have_ended(struct sim *sim)
{
    return count_holders(sim, false) == 0;
}

bool oracle_no_holders_left(struct sim *sim, char *ret_why, size_t why_size)
{
    const uint64_t left =
        lock_table_used(ledger_table(sim), POOL_HOLDERS) - count_holders(sim, true);

    snprintf(ret_why, why_size, "%" PRIu64 " holders are left, and %" PRIu64 " are not reported",
             left, count_holders(sim, false));
    return left == 0;
}
