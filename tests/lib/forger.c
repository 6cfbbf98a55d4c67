/*
 * Generates the messages of a malicious learner from a stream of choice bytes. It picks existing
 * claims, files and sessions from the lock table as targets, and fills in plausible values with
 * occasional extreme ones.
 */
#include "forger.h"

#include <string.h>

#include "fs/state/files/inodes.h"
#include "fs/state/files/lockfile_holders.h"
#include "fs/state/jobs/jobs.h"
#include "fs/state/sessions.h"
#include "fs/wire/command_codec.h"
#include "fs/wire/format.h"
#include "fs/wire/peer_codec.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

uint32_t forger_choose(struct forger *forger, uint32_t end)
{
    if (!forger->choices_len)
        return 0;
    forger->choices_len--;
    return *forger->choices++ % end;
}

static bool one_in(struct forger *forger, uint32_t count)
{
    return forger_choose(forger, count) == count - 1;
}

/* Usually returns `usual`, and sometimes a number just below it, a small number, or the limit of an
 * integer type. */
static uint64_t near(struct forger *forger, uint64_t usual)
{
    static const uint64_t ends[] = {INT32_MAX,  UINT64_C(1) << 31, UINT32_MAX,    INT64_MAX,
                                    UINT64_MAX, UINT64_C(1) << 63, UINT64_MAX - 1};
    switch (forger_choose(forger, 16)) {
    case 13:
        return usual - forger_choose(forger, 8);
    case 14:
        return forger_choose(forger, 4);
    case 15:
        return ends[forger_choose(forger, COUNT(ends))];
    default:
        return usual;
    }
}

/* Targets */

struct target {
    struct lock_view lock;
    struct claim_view claim;
    struct session_view session;
    struct dentry_view dentry;
    bool is_own;        /* `claim` belongs to the learner itself */
    uint64_t directory; /* the directory that contains `dentry` */
    char name[LIMIT_NAME_BYTES];
};

static void choose_dentry(struct forger *forger, struct target *target)
{
    target->directory = target->lock.id;
    for (;;) {
        for (uint32_t skip = 1 + forger_choose(forger, 8); skip > 0; skip--)
            lock_table_next_dentry(forger->table, target->directory, target->dentry.id,
                                   &target->dentry);
        if (target->dentry.type != FILE_DIRECTORY || !one_in(forger, 2))
            return;
        target->directory = target->dentry.inode;
        target->dentry = (struct dentry_view){.id = 0};
    }
}

/* Targets one of the learner's own claims or waiters, since most commands have no effect on those
 * of others. */
static void choose_own(struct forger *forger, struct target *target)
{
    const struct lock_table *table = forger->table;
    const bool waits = one_in(forger, 4);
    struct claim_view *claim = &target->claim;
    lock_table_get_session(table, forger->id, &target->session);
    const uint64_t incarnation = target->session.incarnation;
    *claim = (struct claim_view){.token = 0};
    for (uint32_t skip = 1 + forger_choose(forger, 8); skip > 0; skip--)
        if (waits)
            lock_table_next_waiter_of(table, forger->id, incarnation, claim->position, claim);
        else
            lock_table_next_claim_of(table, forger->id, incarnation, claim->token, claim);
    target->is_own = lock_table_get_lock(table, claim->lock, &target->lock);
}

static void choose_target(struct forger *forger, struct target *target)
{
    const struct lock_table *table = forger->table;
    uint32_t cursor = 0;
    *target = (struct target){.directory = 0};
    for (uint32_t skip = 1 + forger_choose(forger, 16); skip > 0; skip--)
        lock_table_get_lock(table, lock_table_walk(table, &cursor), &target->lock);
    for (uint32_t skip = 1 + forger_choose(forger, 3); skip > 0; skip--)
        lock_table_next_claim(table, target->lock.id, target->claim.token, &target->claim);
    cursor = 0;
    for (uint32_t skip = 1 + forger_choose(forger, 5); skip > 0; skip--)
        lock_table_walk_sessions(table, &cursor, &target->session);
    if (one_in(forger, 3))
        choose_own(forger, target);
    choose_dentry(forger, target);
}

/* Chooses an inode. Includes the directory itself and the last unlinked file, since no listing
 * shows top directories or unlinked files. */
static uint64_t choose_inode(struct forger *forger, const struct target *target)
{
    switch (forger_choose(forger, 8)) {
    case 6:
        return target->directory;
    case 7:
        return forger->unlinked;
    default:
        return target->dentry.inode;
    }
}

static struct span choose_name(struct forger *forger, struct target *target, struct span usual)
{
    static const struct span names[] = {{"a", 1},     {"b", 1},       {"a.lock", 6},  {"x", 1},
                                        {"b.pid", 5}, {"c.lck", 5},   {".lost-1", 7}, {"a/b", 3},
                                        {"a\0b", 3},  {"..", 2},      {"/0", 2},      {".limit", 6},
                                        {"token", 5}, {".lockfs", 7}, {"\n\"\\", 3}};
    if (usual.len && !one_in(forger, 3))
        return usual;
    if (!one_in(forger, 4))
        return names[forger_choose(forger, COUNT(names))];
    memset(target->name, 'A' + (int)forger_choose(forger, 26), sizeof target->name);
    return (struct span){target->name, 1 + forger_choose(forger, LIMIT_NAME_BYTES)};
}

/* Commands */

static struct span choose_data(struct forger *forger)
{
    static const char zeros[LIMIT_CONTENT_BYTES];
    /* Read as a list of promised handles, this covers all handles. */
    static char ones[LIMIT_CONTENT_BYTES];
    static const struct span data[] = {{"", 0},         {"7\n", 2},
                                       {"\33 \n\"", 4}, {zeros, sizeof zeros},
                                       {ones, 8},       {ones, sizeof ones}};
    memset(ones, 0xff, sizeof ones);
    return data[forger_choose(forger, COUNT(data))];
}

static void choose_shared(struct forger *forger, const struct target *target,
                          struct command *command)
{
    command->account = (uint32_t)near(forger, 0);
    command->stamp_ms = (int64_t)near(forger, 0);
    command->acked = near(forger, forger->seq);
    command->seq = near(forger, forger->seq);
    command->lock = target->lock.id;
    command->handle =
        target->is_own || one_in(forger, 8) ? target->claim.handle : forger_choose(forger, 64);
    command->token = near(forger, target->claim.token);
    command->process =
        (struct process){(uint32_t)near(forger, 7), near(forger, 0), "\33 \n\"\\\377"};
    command->pid_namespace.pid = (uint32_t)near(forger, 0);
    command->uid = (uint32_t)near(forger, 0);
    command->gid = (uint32_t)near(forger, 0);
}

static uint64_t choose_owner(struct forger *forger, const struct target *target)
{
    return near(forger, target->is_own ? target->claim.owner : 0);
}

static uint64_t choose_seq(struct forger *forger, const struct target *target)
{
    return near(forger, target->session.seq - forger_choose(forger, 24));
}

static uint64_t choose_offset(struct forger *forger)
{
    return near(forger, one_in(forger, 2) ? 64 * forger_choose(forger, 128) : 0);
}

static void choose_claim(struct forger *forger, const struct target *target,
                         struct claim_command *claim)
{
    const uint32_t bits = forger_choose(forger, 8);
    claim->kind = CLAIM_CREATE + forger_choose(forger, 3);
    claim->mode = claim->kind != CLAIM_CREATE && one_in(forger, 3) ? CLAIM_SHARED : CLAIM_EXCLUSIVE;
    claim->wait = bits & 1 && claim->kind != CLAIM_CREATE;
    claim->bypasses_queue = claim->by_reader = claim->ttl_is_chosen = bits & 2;
    claim->owner = choose_owner(forger, target);
    claim->range_start = near(forger, bits & 4 ? forger_choose(forger, 8) : 0);
    claim->range_end =
        near(forger, bits & 4 ? claim->range_start + forger_choose(forger, 8) : UINT64_MAX);
    claim->opener.pid = (uint32_t)near(forger, 0);
    claim->file_mode = (uint32_t)near(forger, 0755);
    claim->ttl_ms = (uint32_t)near(forger, 60000);
    if (!one_in(forger, 4))
        return;
    claim->is_standby = claim->wait && one_in(forger, 2);
    claim->yields = one_in(forger, 2);
    claim->outer_token = one_in(forger, 2) ? near(forger, target->claim.token) : 0;
    claim->label.command = (struct span){"a \33\n", forger_choose(forger, 5)};
    claim->label.reason = claim->label.command;
}

static void choose_change(struct forger *forger, struct attribute_change *change)
{
    change->caller_uid = near(forger, 0);
    change->attributes = (uint32_t)near(forger, 1U << forger_choose(forger, 10));
    change->attributes |= one_in(forger, 2) ? 1U << forger_choose(forger, 32) : 0;
    change->mode = (uint32_t)near(forger, 0755);
    change->uid = (uint32_t)near(forger, 0);
    change->gid = (uint32_t)near(forger, 0);
    change->limit = (uint32_t)near(forger, forger_choose(forger, 3));
    change->ttl_ms = (uint32_t)near(forger, 60000);
    change->delay_ms = (uint32_t)near(forger, one_in(forger, 2) ? 128 : 0);
    change->release = (enum release_mode)near(forger, RELEASE_CLOSE + forger_choose(forger, 2));
    change->size = choose_offset(forger);
    change->mtime_ns = (int64_t)near(forger, 1);
}

/* Makes up the holder of a lockfile. PID 7 is likely, because one of the contents in choose_data()
 * begins with a 7. */
static void choose_verdict(struct forger *forger, struct holder_verdict *verdict)
{
    const uint32_t count = forger_choose(forger, LIMIT_HOLDER_PROCESSES + 1);
    verdict->number = one_in(forger, 2) ? (uint32_t)near(forger, 7) : 0;
    verdict->comm =
        (struct span){"\33 \n\"\\\377 longer\0xy", forger_choose(forger, LIMIT_COMM_BYTES + 1)};
    for (uint32_t i = 0; i < count; i++) {
        verdict->processes[i].pid = (uint32_t)near(forger, 7);
        verdict->processes[i].start = near(forger, 0);
    }
}

static uint64_t choose_holder(struct forger *forger)
{
    uint64_t id = 0;
    for (uint32_t skip = 1 + forger_choose(forger, 6); skip > 0; skip--)
        id = lock_table_next_holder(forger->table, id);
    return near(forger, id);
}

static void choose_file(struct forger *forger, struct file_command *file)
{
    const uint32_t bits = forger_choose(forger, 256);
    file->exclusive = bits & 1;
    file->append = bits & 2;
    file->writes = bits & 4;
    file->truncates = (bits & 24) == 24;
    file->follows = bits > 240;
    file->mode = (uint32_t)near(forger, 0755);
    file->offset = choose_offset(forger);
    file->rest = (uint32_t)near(forger, 0);
    file->type = one_in(forger, 3) ? forger_choose(forger, 3) : FILE_PLAIN;
    file->data = choose_data(forger);
    choose_change(forger, &file->set);
    choose_verdict(forger, &file->holder);
    file->holder.takes_lockfile = bits & 96;
    file->holder.is_stoppable = bits & 128;
    file->holder.made_directory = bits & 16;
    /* Independent choices would hardly ever agree well enough to take a lockfile. */
    if (bits & 64) {
        file->data = (struct span){"7\n", 2};
        file->offset = 0;
        file->holder.number = file->holder.processes[0].pid = 7;
    }
}

static void choose_start(struct forger *forger, const struct target *target,
                         struct session_start *start)
{
    start->format = choose_seq(forger, target);
    start->boot_id[0] = (uint8_t)forger_choose(forger, 2);
    start->file_inode = forger_choose(forger, 4);
    start->promised = choose_data(forger);
    start->lapsed = one_in(forger, 2);
    start->last_reported_token = near(forger, target->claim.token);
}

/* Fills in the fields that are specific to the command's type. A command that learners may never
 * send gets just enough to be well-formed. */
static void choose_family(struct forger *forger, struct target *target, struct command *command)
{
    switch (command->type) {
    case COMMAND_INCARNATION:
        choose_start(forger, target, &command->start);
        break;
    case COMMAND_MKDIR:
        command->mkdir.mode = (uint32_t)near(forger, 0755);
        break;
    case COMMAND_ACQUIRE:
    case COMMAND_TEST_LOCK:
    case COMMAND_UNLOCK:
        choose_claim(forger, target, &command->claim);
        break;
    case COMMAND_UNLINK:
        command->unlink.by_holder = one_in(forger, 2);
        break;
    case COMMAND_CANCEL:
        command->cancel.seq = target->is_own ? target->claim.seq : choose_seq(forger, target);
        command->cancel.kind = forger_choose(forger, 4);
        command->cancel.owner = choose_owner(forger, target);
        break;
    case COMMAND_WRITE:
        command->write.offset = choose_offset(forger);
        command->write.append = one_in(forger, 2);
        command->write.data = choose_data(forger);
        break;
    case COMMAND_TRUNCATE:
        command->set.size = choose_offset(forger);
        break;
    case COMMAND_SET_LOCK:
    case COMMAND_SET_CLAIM:
        choose_change(forger, &command->set);
        break;
    case COMMAND_LOSE:
        command->lose.clean = one_in(forger, 2);
        command->lose.by_stop = one_in(forger, 2);
        break;
    case COMMAND_EXPIRE_CLAIM:
    case COMMAND_EXPIRE_SESSION:
    case COMMAND_SUSPECT:
    case COMMAND_HEARTBEAT_AGE:
    case COMMAND_EXPIRE_LOCKFILES:
        command->session =
            (struct session_command){target->session.node, target->session.incarnation, 60000};
        break;
    case COMMAND_SET_TTL:
    case COMMAND_SET_AWAY:
        command->cluster.ttl_ms = command->cluster.away_ms = (uint32_t)near(forger, 60000);
        break;
    case COMMAND_FENCED:
        command->fenced =
            (struct fenced_command){.is_killed = one_in(forger, 2),
                                    .cause = (uint8_t)near(forger, 3),
                                    .why_spared = (uint8_t)near(forger, 3),
                                    .spared_comm = {"\"\377", forger_choose(forger, 3)},
                                    .paused_ms = (uint32_t)near(forger, 0),
                                    .time_ms = (int64_t)near(forger, 0),
                                    .path = {"/a\n", 1 + forger_choose(forger, 4)},
                                    .processes = {"\"\377", 1 + forger_choose(forger, 3)}};
        break;
    case COMMAND_SET_LOCKFILES:
        command->cluster.lockfiles = (struct span){"*a ?", forger_choose(forger, 5)};
        break;
    case COMMAND_SET_FENCE:
        command->cluster.fence = (enum fence_mode)(near(forger, 1) % (FENCE_ALL + 1));
        break;
    case COMMAND_JOIN:
        command->member.identity = near(forger, 9);
        command->member.join_token = near(forger, 1);
        break;
    case COMMAND_LEAVE:
    case COMMAND_LEAD:
        /* Never target the learner itself, since it could do nothing more after leaving. */
        command->member.id = target->session.node == forger->id ? 0 : target->session.node;
        command->member.drains = one_in(forger, 2);
        break;
    case COMMAND_DESCRIBE:
        command->describe.host = choose_name(forger, target, (struct span){"", 0});
        command->describe.version = choose_data(forger);
        command->describe.stops = one_in(forger, 4);
        break;
    case COMMAND_INVITE:
        command->invite.number = near(forger, 1);
        command->invite.uses = forger_choose(forger, 3);
        command->invite.valid_ms = JOIN_TOKEN_FOR_EVER;
        break;
    case COMMAND_DIGEST:
        command->digest.index = near(forger, forger->last_index);
        command->digest.value = near(forger, 0);
        break;
    default:
        break;
    }
}

/* Sets at most one precondition of a file command, because most of them make the command fail. */
static void choose_condition(struct forger *forger, const struct target *target,
                             struct file_command *file)
{
    switch (forger_choose(forger, 16)) {
    case 9:
        file->if_idle = true;
        break;
    case 10:
        file->is_dead = true;
        break;
    case 11:
        file->unnamed = true;
        break;
    case 12:
        file->losses = (uint32_t)near(forger, 1);
        break;
    case 13:
        file->expected_inode = near(forger, target->dentry.inode);
        break;
    case 14:
        file->name_id = near(forger, target->dentry.id);
        file->content_hash = near(forger, 0);
        break;
    default:
        break;
    }
}

static void aim_at_file(struct forger *forger, struct target *target, struct target *other,
                        struct command *command)
{
    const bool has_name = command->type <= COMMAND_FILE_RENAME;
    command->inode = has_name ? target->directory : choose_inode(forger, target);
    command->name =
        choose_name(forger, target, (struct span){target->dentry.name, target->dentry.name_len});
    other->lock = target->lock;
    other->dentry = (struct dentry_view){.id = 0};
    choose_dentry(forger, other);
    command->handle = one_in(forger, 8) ? command->handle : 0;
    if (command->type == COMMAND_FILE_UNDO) {
        command->undo =
            (struct undo_command){target->session.incarnation, choose_seq(forger, target)};
        return;
    }
    choose_file(forger, &command->file);
    choose_condition(forger, target, &command->file);
    command->file.old_name = (struct span){other->dentry.name, other->dentry.name_len};
    command->file.old_directory = other->directory;
    command->file.linked_inode = other->dentry.inode;
    if (command->type == COMMAND_FILE_UNLINK)
        forger->unlinked = target->dentry.inode;
    if (command->type == COMMAND_FILE_CREATE && command->file.type != FILE_SYMLINK)
        command->file.data.len = 0;
}

/* Returns true for commands that require a claim of the sender. Some are still aimed at the claims
 * of others. */
static bool needs_own_claim(enum command_type type)
{
    return type == COMMAND_KEEP || type == COMMAND_BEGIN_RUN || type == COMMAND_END_RUN;
}

static void aim_at_manual(struct forger *forger, struct target *target, struct command *command)
{
    static const struct span texts[] = {{"ops", 3}, {"ops", 3}, {"ci", 2}, {"a \\b", 4}, {"\n", 1}};
    command->name =
        choose_name(forger, target, (struct span){target->claim.name, target->claim.name_len});
    if (one_in(forger, 8))
        command->name = inode_lock_name(near(forger, choose_inode(forger, target)), target->name);
    command->manual = (struct manual_terms){
        near(forger, 50 * (uint64_t)forger_choose(forger, 3)),
        texts[forger_choose(forger, COUNT(texts))], texts[forger_choose(forger, COUNT(texts))],
        command->type == COMMAND_KEEP && forger_choose(forger, 2) == 0};
}

static void aim_at_job(struct forger *forger, struct command *command)
{
    const struct job *job = lock_table_next_job(forger->table, 0);
    for (uint32_t skip = forger_choose(forger, 3); job && skip > 0; skip--)
        job = lock_table_next_job(forger->table, job->id);
    if (command->type == COMMAND_FORGET_JOB) {
        command->forget.path =
            job ? (struct span){job->path, job->path_len} : (struct span){"/", 1};
        return;
    }
    const int64_t begin_s = 10 * (int64_t)forger_choose(forger, 64);
    if (command->type == COMMAND_BEGIN_RUN)
        command->begin =
            (struct run_begin){.due_s = (int64_t)near(forger, (uint64_t)begin_s),
                               .period_begin_s = (int64_t)near(forger, (uint64_t)begin_s),
                               .period_end_s = (int64_t)near(forger, (uint64_t)begin_s + 10),
                               .attempts = (uint32_t)near(forger, 2),
                               .flags = forger_choose(forger, 9), /* 8 is unknown */
                               .zone = {"UTC\n", forger_choose(forger, 5)}};
    else
        command->outcome = (struct run_outcome){.begin_seq = forger->seq - 1,
                                                .end = forger_choose(forger, RUN_UNDONE + 2),
                                                .code = (uint8_t)near(forger, 0),
                                                .stop_ms = (int64_t)near(forger, 0)};
}

static size_t forge_command(struct forger *forger, char *buffer)
{
    static const enum command_type frequent[] = {
        COMMAND_ACQUIRE,      COMMAND_UNLOCK,      COMMAND_CANCEL,      COMMAND_FILE_LINK,
        COMMAND_FILE_SETATTR, COMMAND_FILE_CREATE, COMMAND_ACQUIRE,     COMMAND_ACQUIRE,
        COMMAND_MKDIR,        COMMAND_SET_LOCK,    COMMAND_FILE_CREATE, COMMAND_FILE_UNLINK,
        COMMAND_FILE_WRITE,   COMMAND_FILE_RENAME, COMMAND_KEEP,        COMMAND_GIVE_BACK,
        COMMAND_BEGIN_RUN,    COMMAND_END_RUN};
    static struct target target;
    static struct target other;
    struct command command = {.type = one_in(forger, 2)
                                          ? frequent[forger_choose(forger, COUNT(frequent))]
                                          : 1 + forger_choose(forger, COMMAND_TYPE_MAX)};
    choose_target(forger, &target);
    if (needs_own_claim(command.type) && !one_in(forger, 3))
        choose_own(forger, &target);
    choose_shared(forger, &target, &command);
    if (command.type == COMMAND_HOLDER_ENDED) {
        command.holder_end.id = choose_holder(forger);
        command.holder_end.how = (enum holder_ending)forger_choose(forger, ENDING_CONTAINER + 1);
    } else if (command_is_for_files(command.type)) {
        aim_at_file(forger, &target, &other, &command);
    } else if (command.type >= COMMAND_BEGIN_RUN && command.type <= COMMAND_FORGET_JOB) {
        aim_at_job(forger, &command);
    } else if (command.type == COMMAND_KEEP || command.type == COMMAND_GIVE_BACK) {
        aim_at_manual(forger, &target, &command);
    } else if (command.type == COMMAND_RMDIR || command.type == COMMAND_CANCEL) {
        command.lock = target.lock.parent;
        command.name = (struct span){target.lock.name, target.lock.name_len};
    } else if (command.type == COMMAND_ACQUIRE && target.dentry.inode && !target.is_own) {
        command.name = inode_lock_name(choose_inode(forger, &target), target.name);
        command.claim.recreated =
            one_in(forger, 4) ? near(forger, choose_inode(forger, &target)) : 0;
    } else {
        command.name =
            choose_name(forger, &target, (struct span){target.claim.name, target.claim.name_len});
    }
    choose_family(forger, &target, &command);
    if (command.type == COMMAND_INCARNATION && one_in(forger, 4))
        command.incarnation = target.session.incarnation;
    if (one_in(forger, 64))
        command.node = target.session.node;
    return forger_command(forger, command, forger_choose(forger, 8), buffer);
}

size_t forger_command(struct forger *forger, struct command command, uint64_t flags,
                      char buffer[CODEC_SESSION_BYTES])
{
    static char bytes[LIMIT_COMMAND_BYTES];
    static struct codec_storage storage;
    struct session_view own = {.incarnation = 0};
    struct session_message message = {.type = SESSION_COMMAND, .from = forger->id, .flags = flags};
    lock_table_get_session(forger->table, forger->id, &own);
    if (forger->seq < own.seq || forger->incarnation != own.incarnation)
        forger->seq = own.seq;
    forger->incarnation = own.incarnation;
    command.node = command.node ? command.node : forger->id;
    if (command.type == COMMAND_INCARNATION) {
        command.start.replaces = own.incarnation;
        command.incarnation = command.incarnation ? command.incarnation : own.incarnation * 7 + 4;
        command.seq = command.seq ? command.seq : forger->seq;
    } else {
        command.incarnation = own.incarnation;
        message.number = command.seq = forger->seq + 1;
    }
    message.incarnation = command.incarnation;
    message.command = (struct span){bytes, codec_encode_command(&command, bytes)};
    /* Advance the sequence number only for commands that the leader will not drop. */
    if (message.number && command.node == forger->id && command.type != COMMAND_REFUSED &&
        !command_is_leaders(command.type) &&
        codec_decode_command(message.command, &storage, &command))
        forger->seq++;
    return codec_encode_session(&message, buffer);
}

/* Other messages */

static size_t forge_session_message(struct forger *forger, uint64_t to, char *buffer)
{
    struct session_view session = {.incarnation = 1};
    struct session_message message = {.type = SESSION_RENEW + forger_choose(forger, 6),
                                      .from = forger->id,
                                      .leased_ms = 300,
                                      .full = true,
                                      .refuses = true};
    const bool asks = message.type == SESSION_RENEW || message.type == SESSION_READ;
    lock_table_get_session(forger->table, asks ? forger->id : to, &session);
    if (message.type == SESSION_COMMAND)
        message.command = choose_data(forger);
    message.incarnation = near(forger, session.incarnation);
    message.number = near(forger, session.seq);
    message.index = message.flags = near(forger, forger->last_index | 1);
    message.clock_ms = message.index / 2;
    message.has_room = message.index % 2;
    message.term = near(forger, forger->term);
    message.format = (uint32_t)near(forger, FORMAT);
    if (message.type == SESSION_READ)
        message.keys.count = forger_choose(forger, RAFT_KEYS_MAX + 1);
    for (uint32_t i = 0; i < message.keys.count; i++)
        message.keys.items[i] = (uint32_t)message.index * i;
    return codec_encode_session(&message, buffer);
}

static void forge_answer(struct forger *forger, struct raft_message *message)
{
    message->append_reply.round = near(forger, 1);
    message->append_reply.match = near(forger, one_in(forger, 4) ? 0 : forger->last_index);
    message->append_reply.rejected = one_in(forger, 4);
    message->append_reply.wants_snapshot = one_in(forger, 2);
    message->append_reply.lost = one_in(forger, 4);
    message->append_reply.rejected_index = near(forger, forger->last_index);
    message->append_reply.hint_index = near(forger, 0);
    message->append_reply.hint_term = near(forger, forger->term);
}

static size_t forge_raft_message(struct forger *forger, uint64_t to, char *buffer)
{
    struct raft_message message = {.from = forger->id, .to = to};
    message.type = one_in(forger, 2)   ? RAFT_MESSAGE_APPEND_REPLY
                   : one_in(forger, 2) ? RAFT_MESSAGE_SNAPSHOT_REPLY
                                       : 1 + forger_choose(forger, RAFT_MESSAGE_TIMEOUT_NOW);
    message.term = near(forger, forger->term + one_in(forger, 6));
    message.confirmed = near(forger, 0);
    switch (message.type) {
    case RAFT_MESSAGE_APPEND_REPLY:
        forge_answer(forger, &message);
        break;
    case RAFT_MESSAGE_SNAPSHOT_REPLY:
        message.snapshot_reply.index = near(forger, forger->snapshot_index);
        message.snapshot_reply.offset =
            near(forger, (uint64_t)forger_choose(forger, 4) << forger_choose(forger, 20));
        message.snapshot_reply.rejected = one_in(forger, 4);
        message.snapshot_reply.round = near(forger, UINT64_C(1) << forger_choose(forger, 10));
        break;
    case RAFT_MESSAGE_APPEND:
        message.append.prev_index = near(forger, forger->last_index);
        message.append.prev_term = near(forger, forger->term);
        message.append.commit = message.append.committed = near(forger, forger->last_index);
        break;
    case RAFT_MESSAGE_SNAPSHOT:
        message.snapshot.index = near(forger, forger->last_index + 1);
        message.snapshot.index_term = message.term;
        message.snapshot.done = true;
        break;
    case RAFT_MESSAGE_PRE_VOTE:
    case RAFT_MESSAGE_VOTE:
        message.vote.campaign_term = message.vote.last_term = message.term;
        message.vote.last_index = near(forger, forger->last_index);
        message.vote.transfer = true;
        break;
    default:
        message.vote_reply.campaign_term = message.term;
        message.vote_reply.granted = true;
        message.vote_reply.lost_term = near(forger, 0);
        break;
    }
    return codec_encode_message(&message, buffer);
}

size_t forger_message(struct forger *forger, uint64_t to, char buffer[CODEC_SESSION_BYTES])
{
    struct session_view own;
    if (!lock_table_get_session(forger->table, forger->id, &own) || own.ended)
        return forger_command(forger, (struct command){.type = COMMAND_INCARNATION}, 0, buffer);
    switch (forger_choose(forger, 8)) {
    case 6:
        return forge_session_message(forger, to, buffer);
    case 7:
        return forge_raft_message(forger, to, buffer);
    default:
        return forge_command(forger, buffer);
    }
}
