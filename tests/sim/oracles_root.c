/*
 * Checks lockfiles, which lock by existing, and flock files. The oracle works out from the commands
 * which names are lockfiles and who owns them, instead of reading that from the lock table.
 *
 * - A name disappears only if it is removed or renamed, if its creation is undone, if it is a
 *   lockfile that expires, or if it is an unlocked flock file that is evicted to make room.
 * - No name expires while it is locked, or after its own node has locked it (no holder processes
 *   are known in this profile). No inode is locked after its name has expired. A lock by another
 *   node changes nothing else. For a directory, the same applies to the file in it.
 * - A lockfile stays for the TTL plus 15 seconds after its creator asked for it, and after any
 *   daemon of the same boot of its machine last reached the leader.
 * - No holder is stopped in this profile. So with fencing on, a lockfile expires only after a
 * reboot or the removal of its member. With fencing off, a member that has one is only removed by
 * force.
 * - By the end, the lockfiles that may expire are gone from dead machines, although no program has
 *   removed them.
 * - So are lockfiles that were removed without a quorum, unless they have changed since. Such a
 *   deferred removal never hits another inode, or one that has been locked.
 * - No node shows the real attributes of an expired lockfile.
 * - Two programs that opened a flock file by the same name never hold it together, even if it is
 *   unlinked in between. Only a hard link can separate the lock from the name.
 * - A newly created file has a new inode.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "server_node.h"

/* One boot of a machine. */
struct boot {
    uint64_t node;
    uint8_t id[BOOT_ID_BYTES];
    uint64_t kept_until_us; /* its lockfiles must not expire before this time */
};

struct known_name {
    uint64_t id;
    uint64_t inode;  /* 0: there is no such name */
    uint64_t within; /* for a directory: the inode of the file in it, or 0 */
    enum name_type {
        NAME_ORDINARY,
        NAME_FLOCK_FILE,
        NAME_LOCKFILE,
        /* A lockfile that its node failed to lock, or that was locked when due to expire. */
        NAME_IN_DOUBT,
    } type;
    size_t boot;
    bool was_locked;
    bool has_changed; /* a change of the file has cancelled a deferred removal */
    bool is_removed;  /* a node without a quorum has reported a removal as successful */
    uint64_t kept_until_us;
};

struct root_oracle {
    struct known_name names[ROOT_NAMES];
    uint64_t newest_inode;
    /* For each name: inodes up to this id need not share their lock with later inodes of that
     * name. */
    uint64_t diverted_up_to[ROOT_NAMES];
    struct boot *boots;
    size_t boots_count, boots_capacity;
    size_t logged_boots[SIM_IDS_MAX]; /* for each node: index in `boots` of its last logged start */
    uint64_t *expired;                /* inodes of the lockfiles that have expired */
    size_t expired_count, expired_capacity;
};

static struct root_oracle *oracle_of(struct sim *sim)
{
    struct world *world = world_of(sim);

    if (world->root == NULL) {
        world->root = sim_alloc(sizeof(*world->root));
        memset(world->root, 0, sizeof(*world->root));
    }
    return world->root;
}

void root_oracle_destroy(struct root_oracle *oracle)
{
    if (oracle == NULL)
        return;
    free(oracle->boots);
    free(oracle->expired);
    free(oracle);
}

static size_t find_boot(struct root_oracle *oracle, uint64_t node, const uint8_t *id)
{
    for (size_t i = oracle->boots_count; i > 0; i--)
        if (oracle->boots[i - 1].node == node &&
            memcmp(oracle->boots[i - 1].id, id, BOOT_ID_BYTES) == 0)
            return i - 1;
    oracle->boots = sim_grow(oracle->boots, &oracle->boots_capacity, oracle->boots_count + 1,
                             sizeof(*oracle->boots));
    oracle->boots[oracle->boots_count] = (struct boot){.node = node};
    memcpy(oracle->boots[oracle->boots_count].id, id, BOOT_ID_BYTES);
    return oracle->boots_count++;
}

/* Returns how long `ms` plus the grace period of lockfiles really takes on the fastest allowed
 * clock. */
static uint64_t with_grace_us(const struct sim *sim, uint64_t ms)
{
    return 1000 * (ms + ROOT_GRACE_MS - 2) * 1000000 / sim->plan.rate_max;
}

void oracle_root_note_lease(struct server *server)
{
    struct sim *sim = server->sim;

    if (sim->plan.workload != PROFILE_ROOT || !server->in_turn ||
        node_inspect_was_paused(node_of(server)) || server->stopped_clock_us != 0)
        return;
    struct root_oracle *oracle = oracle_of(sim);
    const uint64_t left_ms = node_inspect_lease_left_ms(node_of(server), sim->plan.ttl_ms);
    const uint64_t until_us = server->turn_us + with_grace_us(sim, left_ms);
    const size_t at = find_boot(oracle, server->id, node_kind_of(server)->boot_id);
    if (left_ms != 0 && !node_is_only_voter(node_of(server)) &&
        oracle->boots[at].kept_until_us < until_us)
        oracle->boots[at].kept_until_us = until_us;
}

bool oracle_has_expired(struct sim *sim, uint64_t inode)
{
    const struct root_oracle *oracle = oracle_of(sim);

    for (size_t i = 0; i < oracle->expired_count; i++)
        if (oracle->expired[i] == inode)
            return true;
    return false;
}

/* Returns the lockfile that is or contains this inode, or NULL. */
static struct known_name *find_lockfile(struct sim *sim, uint64_t inode)
{
    struct known_name *names = oracle_of(sim)->names;

    for (unsigned i = 0; i < ROOT_NAMES && inode != 0; i++)
        if ((names[i].inode == inode || names[i].within == inode) && names[i].type >= NAME_LOCKFILE)
            return &names[i];
    return NULL;
}

void root_note_removal(struct server *server, const struct node_removal *removal)
{
    struct node_server *own = node_kind_of(server);
    struct known_name *name = find_lockfile(server->sim, removal->inode);

    if (own->removals_count == sizeof own->removals / sizeof *own->removals)
        return;
    own->removals[own->removals_count++] = *removal;
    server->sim->stats->removals_deferred++;
    if (name != NULL && name->id == removal->name_id && !name->has_changed)
        name->is_removed = true;
}

bool oracle_may_expire(struct sim *sim, uint64_t inode)
{
    const struct known_name *name = find_lockfile(sim, inode);

    return name != NULL &&
           oracle_of(sim)->boots[name->boot].kept_until_us < sim->now_us + with_grace_us(sim, 0);
}

static bool has_fencing(struct sim *sim)
{
    return lock_table_get_settings(ledger_table(sim)).fence != FENCE_OFF;
}

/* Whether the cluster knows that a boot is over, or no longer has its machine as a member. */
static bool is_over(struct sim *sim, size_t boot)
{
    const uint64_t node = oracle_of(sim)->boots[boot].node;
    struct session_view session;

    return oracle_of(sim)->logged_boots[node] != boot ||
           !lock_table_get_session(ledger_table(sim), node, &session);
}

bool oracle_is_abandoned(struct sim *sim, uint64_t inode)
{
    const struct known_name *name = find_lockfile(sim, inode);

    if (name == NULL || name->type == NAME_IN_DOUBT)
        return false;
    const struct boot *boot = &oracle_of(sim)->boots[name->boot];
    const struct server *server = server_by_id(sim, boot->node);
    if (has_fencing(sim) && !name->is_removed && (server == NULL || server->held_down))
        return is_over(sim, name->boot);
    return name->is_removed || server == NULL || server->held_down ||
           memcmp(node_kind_of(server)->boot_id, boot->id, BOOT_ID_BYTES) != 0;
}

static void check_expiry(struct sim *sim, unsigned number)
{
    struct root_oracle *oracle = oracle_of(sim);
    const struct known_name *name = &oracle->names[number];

    if (name->type < NAME_LOCKFILE)
        sim_fail(sim, SIM_SAFETY, "name %u expires, although it was locked or never a lockfile",
                 number);
    const struct boot *boot = &oracle->boots[name->boot];
    const uint64_t until_us =
        boot->kept_until_us > name->kept_until_us ? boot->kept_until_us : name->kept_until_us;
    if (has_fencing(sim) && !is_over(sim, name->boot))
        sim_fail(sim, SIM_SAFETY, "lockfile %u expires, although its holder is not stopped",
                 number);
    if (sim->now_us < until_us)
        sim_fail(sim, SIM_SAFETY,
                 "lockfile %u of server %" PRIu64 " expires %" PRIu64 " ms too early", number,
                 boot->node, (until_us - sim->now_us) / 1000);
    oracle->expired = sim_grow(oracle->expired, &oracle->expired_capacity,
                               oracle->expired_count + 2, sizeof(*oracle->expired));
    oracle->expired[oracle->expired_count++] = name->inode;
    if (name->within != 0)
        oracle->expired[oracle->expired_count++] = name->within;
    sim->stats->lockfiles_expired++;
}

static bool is_locked(const struct lock_table *table, uint64_t inode)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    struct claim_view claim;
    struct inode_view file;

    return lock_table_get_inode(table, inode, &file) &&
           lock_table_prev_claim_on(table, file.lock, inode_lock_name(file.lock_number, buffer), 0,
                                    &claim);
}

static void check_gone(struct sim *sim, const struct lock_table *table,
                       const struct command *command, unsigned number)
{
    const struct known_name *name = &oracle_of(sim)->names[number];

    if (command->type == COMMAND_FILE_UNLINK && command->file.name_id != 0 &&
        (command->file.expected_inode != name->inode || name->was_locked))
        sim_fail(sim, SIM_SAFETY, "name %u goes by the removal of what it no longer is", number);
    if (command->type == COMMAND_EXPIRE_LOCKFILES &&
        (is_locked(table, name->inode) || is_locked(table, name->within)))
        sim_fail(sim, SIM_SAFETY, "name %u expires while it is locked", number);
    if (command->type == COMMAND_EXPIRE_LOCKFILES)
        check_expiry(sim, number);
    else if (command->type == COMMAND_FILE_CREATE && name->type == NAME_FLOCK_FILE &&
             !is_locked(table, name->inode))
        sim->stats->flock_files_evicted++;
    else if (command->type != COMMAND_FILE_UNLINK && command->type != COMMAND_FILE_UNDO &&
             command->type != COMMAND_FILE_RENAME && command->type != COMMAND_FILE_BREAK)
        sim_fail(sim, SIM_SAFETY, "name %u goes by command %d", number, (int)command->type);
}

static struct known_name name_made(struct sim *sim, const struct command *command, unsigned number,
                                   uint64_t inode)
{
    if (command->type == COMMAND_FILE_CREATE && !command->file.exclusive)
        return (struct known_name){.inode = inode, .type = NAME_FLOCK_FILE};
    if (number == 0 || command->type == COMMAND_FILE_RENAME)
        return (struct known_name){.inode = inode, .type = NAME_ORDINARY};
    sim->stats->lockfiles_made++;
    return (struct known_name){.inode = inode,
                               .type = NAME_LOCKFILE,
                               .boot = oracle_of(sim)->logged_boots[command->node],
                               .kept_until_us =
                                   command->process.start + with_grace_us(sim, sim->plan.ttl_ms)};
}

static void note_acquire(struct sim *sim, const struct command *command, int error)
{
    const uint64_t inode =
        command->claim.recreated ? command->claim.recreated : inode_of_lock_name(command->name);
    struct known_name *name = find_lockfile(sim, inode);

    if (error == 0 && oracle_has_expired(sim, inode))
        sim_fail(sim, SIM_SAFETY, "inode %" PRIu64 " is locked after its name has expired", inode);
    if (name == NULL || command->claim.by_reader ||
        oracle_of(sim)->boots[name->boot].node != command->node)
        return;
    name->type = error == 0 ? NAME_ORDINARY : NAME_IN_DOUBT;
    name->was_locked = error == 0 && name->inode == inode;
    sim->stats->lockfiles_locked += error == 0;
}

/* Tracks the file in a directory. The directory stops being a lockfile when another machine creates
 * a name in it. */
static void note_within(const struct root_oracle *oracle, const struct lock_table *table,
                        const struct command *command, struct known_name *name)
{
    const uint64_t within = lock_table_look_up(table, name->inode, ROOT_NAME_WITHIN);

    if (within != 0 && within != name->within && name->type >= NAME_LOCKFILE &&
        oracle->logged_boots[command->node] != name->boot)
        name->type = NAME_ORDINARY;
    name->within = within;
}

static void note_if_due(const struct root_oracle *oracle, const struct lock_table *table,
                        const struct command *command, struct known_name *name)
{
    if (command->type == COMMAND_EXPIRE_LOCKFILES && name->type == NAME_LOCKFILE &&
        oracle->boots[name->boot].node == command->session.node &&
        (is_locked(table, name->inode) || is_locked(table, name->within)))
        name->type = NAME_IN_DOUBT;
}

/* A file stops being a lockfile when another machine writes to it. */
static void note_write(struct sim *sim, const struct command *command)
{
    struct known_name *name = find_lockfile(sim, command->inode);

    if (name != NULL && oracle_of(sim)->logged_boots[command->node] != name->boot)
        name->type = NAME_ORDINARY;
}

static void note_unlink(struct sim *sim, const struct command *command, int error)
{
    struct known_name *name = find_lockfile(sim, command->file.expected_inode);

    if (name == NULL || (error != -EAGAIN && error != -ENOTEMPTY))
        return;
    name->has_changed = true;
    name->is_removed = false;
}

static void check_left(struct sim *sim, uint64_t node)
{
    const struct root_oracle *oracle = oracle_of(sim);

    for (unsigned i = 0; i < ROOT_NAMES; i++)
        if (oracle->names[i].type == NAME_LOCKFILE &&
            oracle->boots[oracle->names[i].boot].node == node)
            sim_fail(sim, SIM_SAFETY, "server %" PRIu64 " is removed, and has lockfile %u", node,
                     i);
}

/* Records that the name `number` now leads to `inode`, or to nothing if that is 0. */
static void note_succession(struct sim *sim, const struct lock_table *table,
                            const struct command *command, unsigned number, uint64_t inode)
{
    struct root_oracle *oracle = oracle_of(sim);
    struct inode_view before;

    if (inode != 0 && inode <= oracle->newest_inode && command->type == COMMAND_FILE_CREATE)
        sim_fail(sim, SIM_SAFETY, "name %u is created with the old inode %" PRIu64, number, inode);
    if (inode > oracle->newest_inode)
        oracle->newest_inode = inode;
    if (lock_table_get_inode(table, oracle->names[number].inode, &before) && before.links != 0)
        oracle->diverted_up_to[number] = oracle->newest_inode;
}

static bool must_exclude(struct sim *sim, const struct program *program)
{
    return program->is_flock_file &&
           (program->name >= ROOT_NAMES ||
            tree_ordinary_id(program->inode) > oracle_of(sim)->diverted_up_to[program->name]);
}

void oracle_root_entry(struct sim *sim, const struct lock_table *table,
                       const struct command *command, const struct command_result *result)
{
    if (sim->plan.workload != PROFILE_ROOT)
        return;
    struct root_oracle *oracle = oracle_of(sim);
    if (command->type == COMMAND_INCARNATION && result->error == 0)
        oracle->logged_boots[command->node] =
            find_boot(oracle, command->node, command->start.boot_id);
    /* Other profiles remove members by force. */
    if (command->type == COMMAND_LEFT && sim->plan.profile == PROFILE_ROOT && !has_fencing(sim))
        check_left(sim, command->member.id);
    if (command->type == COMMAND_FILE_UNLINK)
        note_unlink(sim, command, result->error);
    if (command->type == COMMAND_FILE_WRITE && result->error == 0)
        note_write(sim, command);
    if (command->type == COMMAND_ACQUIRE)
        note_acquire(sim, command, result->error);
    for (unsigned i = 0; i < ROOT_NAMES; i++) {
        struct name name = {.text = ""};
        root_set_name(&name, i);
        const uint64_t inode = lock_table_look_up(
            table, root_is_in_files(i) ? files_top(table) : LOCK_TABLE_ROOT, name.span);
        if (inode == oracle->names[i].inode) {
            note_within(oracle, table, command, &oracle->names[i]);
            note_if_due(oracle, table, command, &oracle->names[i]);
            continue;
        }
        note_succession(sim, table, command, i, inode);
        if (oracle->names[i].inode != 0)
            check_gone(sim, table, command, i);
        oracle->names[i] = (struct known_name){.inode = 0};
        if (inode != 0)
            oracle->names[i] = name_made(sim, command, i, inode);
        oracle->names[i].id = lock_table_name_id(table, command->inode, name.span);
    }
}

void oracle_root_locked(struct server *server, const struct program *program)
{
    struct sim *sim = server->sim;

    if (oracle_has_expired(sim, tree_ordinary_id(program->inode)))
        sim_fail(sim, SIM_SAFETY,
                 "a program on server %" PRIu64 " locks a file whose name has expired", server->id);
    sim->stats->flock_files_locked += program->is_flock_file;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX && must_exclude(sim, program); slot++) {
        struct server *there = &sim->servers[slot];
        for (unsigned i = 0; there->state == SERVER_UP && i < FILES_PROGRAMS; i++) {
            const struct program *other = &callers_of(there)->ordinary.programs[i];
            if (other != program && other->step == PROGRAM_INSIDE && must_exclude(sim, other) &&
                other->name == program->name && oracle_program_holds(there, other) &&
                oracle_program_holds(server, program))
                sim_fail(sim, SIM_SAFETY,
                         "programs on servers %" PRIu64 " and %" PRIu64
                         " both hold flock file %" PRIu64,
                         server->id, there->id, program->name);
        }
    }
}
