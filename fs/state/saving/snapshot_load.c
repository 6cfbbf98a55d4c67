/*
 * Reads the lock table from a sequence of records, see snapshot.c. It checks everything on which
 * the assertions of the table rely. It does not check whether claims conflict, because nothing here
 * relies on that.
 */
#include <string.h>

#include <pb_decode.h>

#include "fs/base/text.h"
#include "fs/wire/flat_codec.h"
#include "snapshot.h"

FLAT_MESSAGE(lock_message, lockfs_SnapshotLock);
FLAT_MESSAGE(file_message, lockfs_SnapshotFile);
FLAT_MESSAGE(claim_message, lockfs_SnapshotClaim);

/* The largest errno. */
enum { ERROR_MAX = 4095 };

static bool is_behind(uint32_t part, uint32_t other)
{
    while (other != part && other != PART_END)
        other = lock_table__part_after(other);
    return other == part;
}

static bool restore_member(struct lock_table *table, const lockfs_SnapshotMember *message)
{
    struct member_view *member = &table->members[table->members_count];
    if (table->members_count == LIMIT_MEMBERS || message->id > table->last_member ||
        !message->identity)
        return false;
    *member = (struct member_view){.id = message->id,
                                   .identity = message->identity,
                                   .leaves = message->leaves,
                                   .drains = message->drains,
                                   .learner = message->learner,
                                   .ephemeral = message->ephemeral,
                                   .expired = message->expired,
                                   .replaces = message->replaces,
                                   .invitation = message->invitation};
    memcpy(member->address, message->address.bytes, message->address.size);
    memcpy(member->name, message->name.bytes, message->name.size);
    member->stops = message->stops;
    memcpy(member->zone, message->zone.bytes, message->zone.size);
    memcpy(member->version, message->version.bytes, message->version.size);
    memcpy(member->only, message->only, strlen(message->only));
    table->members_count++;
    return true;
}

/* Sizes the indexes for twice the count, since the log after the snapshot may add more. */
static void expect_claims(struct lock_table *table, uint64_t count)
{
    index_expect(&table->files_by_id, 2 * count);
    index_expect(&table->files_by_name, 2 * count);
    index_expect(&table->claims_by_token, 2 * count);
    index_expect(&table->claims_by_handle, 2 * count);
    index_expect(&table->claims_by_actor, 2 * count);
}

static bool restore_table(struct lock_table *table, struct lock_table_restoring *restoring,
                          const lockfs_SnapshotTable *message)
{
    if (message->fence > FENCE_ALL)
        return false;
    expect_claims(table, message->claims);
    restoring->expected.sessions = message->sessions;
    restoring->expected.locks = message->locks;
    restoring->expected.files = message->files;
    restoring->expected.inodes = message->inodes;
    restoring->expected.claims = message->claims;
    restoring->expected.waiters = message->waiters;
    restoring->expected.delays = message->delays;
    restoring->expected.results = message->results;
    restoring->expected.members = message->members;
    restoring->expected.holders = message->holders;
    restoring->expected.jobs = message->jobs;
    restoring->expected.runs = message->runs;
    table->jobs_dropped_s = (int64_t)message->jobs_dropped_s;
    restoring->expected.history_pages = message->history.pages;
    table->settings =
        (struct settings_view){.ttl_ms = message->ttl_ms,
                               .election_ms = message->election_ms,
                               .heartbeat_ms = message->heartbeat_ms,
                               .max_drift_permille = message->max_drift_permille,
                               .away_ms = message->away_ms,
                               .fence = (enum fence_mode)message->fence,
                               .default_directory_created = message->default_directory_created,
                               .format = message->format};
    restoring->expected.more_pieces = message->more_pieces;
    table->token = message->token;
    table->quarantine_ms = message->quarantine_ms;
    table->backup_ms = (int64_t)message->backup_ms;
    table->next_id = message->next_id;
    table->last_member = message->last_member;
    table->member_changes = message->member_changes;
    table->invitations_count = message->invitations_count;
    for (uint32_t i = 0; i < table->invitations_count; i++) {
        const lockfs_SnapshotInvitation *terms = &message->invitations[i];
        table->invitations[i] = (struct invitation_terms){.number = terms->number,
                                                          .expires_ms = terms->expires_ms,
                                                          .replaces = terms->replaces,
                                                          .uses = terms->uses,
                                                          .learner = terms->learner,
                                                          .ephemeral = terms->ephemeral};
        memcpy(table->invitations[i].only, terms->only, strlen(terms->only));
    }
    return lock_table__restore_history(&table->history, &message->history) &&
           message->next_id > LOCK_TABLE_ROOT && !(message->token >> 63) &&
           message->claims <= table->claims.capacity &&
           message->waiters <= table->waiters.capacity &&
           message->claims + message->waiters <= table->claims.capacity;
}

static bool restore_session(struct lock_table *table, const lockfs_SnapshotSession *message)
{
    if (!message->node || message->boot_id.size != BOOT_ID_BYTES ||
        lock_table__session_of(table, message->node, message->incarnation) ||
        (message->current && lock_table__session(table, message->node)) ||
        (message->ended && !message->current) || message->acked > message->seq)
        return false;
    struct table_session session = {
        .node = message->node,
        .incarnation = message->incarnation,
        .seq = message->seq,
        .acked = message->acked,
        .file_device = message->file_device,
        .file_inode = message->file_inode,
        .format = message->format,
        .state = message->ended     ? TABLE_SESSION_EXPIRED
                 : message->current ? TABLE_SESSION_LIVE
                                    : TABLE_SESSION_RETIRED,
        .suspect = message->suspect,
        .silent_ms = message->silent_ms,
    };
    memcpy(session.boot_id, message->boot_id.bytes, BOOT_ID_BYTES);
    memcpy(session.former_name, message->former_name, strlen(message->former_name));
    return lock_table__put_session(table, &session) != 0;
}

static bool restore_result(struct lock_table *table, struct lock_table_restoring *restoring,
                           const lockfs_SnapshotResult *message)
{
    uint32_t slot = lock_table__session(table, message->node);
    if (!slot || !restoring->expected.results || message->error > ERROR_MAX)
        return false;
    struct table_session *session = session_at(table, slot);
    if (message->seq <= lock_table__results_after(table, session) || message->seq > session->seq ||
        lock_table__result(table, session, message->seq))
        return false;
    const struct result result = {
        .seq = message->seq,
        .token = message->token,
        .lock = message->lock,
        .error = -(int32_t)message->error,
        .ttl_ms = message->ttl_ms,
        .forced = message->forced,
        .queued = message->queued,
        .already_held = message->already_held,
        .converted = message->converted,
    };
    lock_table__keep_result(table, session, &result);
    restoring->expected.results--;
    return true;
}

/* Allocates a lock and inserts it into the tree. The root exists already, and is the first record.
 * Returns 0 if the lock cannot be placed. */
static uint32_t place_lock(struct lock_table *table, struct lock_table_restoring *restoring,
                           const lockfs_SnapshotLock *message)
{
    struct span name = {(const char *)message->name.bytes, message->name.size};
    uint32_t chunks;
    uint32_t root = lock_table__lock(table, LOCK_TABLE_ROOT);

    if (!restoring->last++)
        return message->id == LOCK_TABLE_ROOT && !message->parent && !name.len ? root : 0;
    uint32_t parent = lock_table__lock(table, message->parent);
    if (message->id <= LOCK_TABLE_ROOT || message->id >= table->next_id || !parent || !name.len ||
        lock_table__lock(table, message->id) || lock_table__child(table, parent, name) ||
        lock_at(table, parent)->depth >= LIMIT_DEPTH || table->locks.used == table->limits.locks ||
        !lock_table__store_name(table, name, &chunks))
        return 0;
    uint32_t last = lock_at(table, parent)->locks.tail;
    if (last && lock_at(table, last)->id >= message->id)
        return 0;
    uint32_t slot = slab_take(&table->locks);
    struct lock *lock = lock_at(table, slot);
    lock->id = message->id;
    lock->parent = parent;
    lock->depth = lock_at(table, parent)->depth + 1;
    lock->payer = payer_from_number(message->account);
    lock->name = chunks;
    lock->name_len = (uint32_t)name.len;
    lock_table__add_lock(table, slot, name);
    return slot;
}

static bool restore_lock(struct lock_table *table, struct lock_table_restoring *restoring,
                         const lockfs_SnapshotLock *message)
{
    uint32_t slot = place_lock(table, restoring, message);
    if (!slot || message->mode > 07777 || message->limit > LIMIT_CLAIMS ||
        message->last_token > table->token || message->release < RELEASE_CLOSE ||
        message->release > RELEASE_NEVER || (message->release == RELEASE_NEVER && message->limit))
        return false;
    struct lock *lock = lock_at(table, slot);
    lock->mode = message->mode;
    lock->uid = message->uid;
    lock->gid = message->gid;
    lock->limit = message->limit;
    lock->ttl_ms = message->ttl_ms;
    lock->release = message->release;
    lock->delay_ms = message->delay_ms;
    lock->is_unfenced = message->is_unfenced;
    lock->last_token = message->last_token;
    lock->stamp_ms = (int64_t)message->stamp_ms;
    lock->mtime_ns = (int64_t)message->mtime_ns;
    lock->learner = message->learner;
    lock->maker_incarnation = message->maker_incarnation;
    lock->maker_seq = message->maker_seq;
    return true;
}

/* Files of one lock come in the order of their ids. */
static bool restore_file(struct lock_table *table, const lockfs_SnapshotFile *message)
{
    struct span name = {(const char *)message->name.bytes, message->name.size};
    uint32_t lock = lock_table__lock(table, message->lock);
    struct span content = {(const char *)message->content.bytes, message->content.size};

    if (!lock || !name.len || message->mode > 07777 || message->id >= table->next_id ||
        table->files.used == table->files.capacity || lock_table__file(table, lock, name) ||
        lock_table__child(table, lock, name) || lock_table__file_by_id(table, message->id))
        return false;
    uint32_t last = lock_at(table, lock)->files.tail;
    if (message->id <= (last ? file_at(table, last)->id : 0))
        return false;
    uint32_t slot = lock_table__put_file(table, lock, name, message->id,
                                         payer_from_number(message->name_account));
    if (!slot || lock_table__resize_content(table, slot, content.len))
        return false;
    struct file *file = file_at(table, slot);
    chunks_write(&table->chunks, file->content, 0, content);
    lock_table__set_content_payer(table, slot, payer_from_number(message->content_account));
    file->permissions = (struct permissions){message->mode, message->uid, message->gid};
    file->stamp_ms = (int64_t)message->stamp_ms;
    file->had_manual_claim = message->had_manual_claim;
    return true;
}

static bool is_piece(const lockfs_SnapshotClaim *message, bool fcntl)
{
    return message->mode >= CLAIM_SHARED && message->mode <= CLAIM_EXCLUSIVE &&
           message->before <= CLAIM_EXCLUSIVE &&
           message->range_start <= UINT64_MAX - message->range_rest &&
           (fcntl || (message->range_start == 0 && message->range_rest == 0));
}

static bool restore_label(struct lock_table *table, const lockfs_SnapshotClaim *message,
                          struct claim *claim)
{
    const struct label label = {
        {(const char *)message->label_command.bytes, message->label_command.size},
        {(const char *)message->label_reason.bytes, message->label_reason.size}};
    if (label_is_empty(label))
        return true;
    if (!FLAT_BYTES_FIT(message->label_command) || !FLAT_BYTES_FIT(message->label_reason) ||
        !text_is_plain(label.command) || !text_is_plain(label.reason))
        return false;
    claim->label = lock_table__put_label(table, label, claim->payer);
    return claim->label != 0;
}

/* What claims and waiters have in common. */
static bool decode_claim(struct lock_table *table, const lockfs_SnapshotClaim *message,
                         struct claim *ret_claim)
{
    uint32_t session = lock_table__session_of(table, message->node, message->incarnation);
    uint32_t file = lock_table__file_by_id(table, message->file);
    const bool is_manual = !message->node && !message->incarnation &&
                           message->handle == message->order && message->kind == CLAIM_FLOCK &&
                           message->mode == CLAIM_EXCLUSIVE && !message->revoked;

    if (!(session || is_manual) || !file || message->kind < CLAIM_CREATE ||
        message->kind > CLAIM_FCNTL || message->mode < CLAIM_SHARED ||
        message->mode > CLAIM_EXCLUSIVE || !is_piece(message, message->kind == CLAIM_FCNTL))
        return false;
    *ret_claim = (struct claim){
        .order = message->order,
        .handle = message->handle,
        .seq = message->seq,
        .owner = message->owner,
        .process_start = message->process_start,
        .heir = message->heir,
        .opener_start = message->opener_start,
        .outer_token = message->outer_token,
        .yields = message->yields,
        .shows_opener = message->shows_opener,
        .pid_namespace = {message->namespace_pid, message->namespace_start},
        .stamp_ms = (int64_t)message->stamp_ms,
        .file = file,
        .pid = message->pid,
        .opener_pid = message->opener_pid,
        .uid = message->uid,
        .payer = payer_from_number(message->account),
        .ttl_ms = message->ttl_ms,
        .session = (uint16_t)session,
        .kind = (uint8_t)message->kind,
        .mode = (uint8_t)message->mode,
        .may_bypass_queue = message->may_bypass_queue,
        .ttl_is_chosen = message->ttl_is_chosen,
        .is_standby = message->is_standby,
        .bypasses_queue = message->bypasses_queue,
        .revoked = message->revoked,
        .deadlock = message->deadlock,
        .start = message->range_start,
        .end = UINT64_MAX - message->range_rest,
    };
    memcpy(ret_claim->comm, message->comm.bytes, message->comm.size);
    return restore_label(table, message, ret_claim);
}

/* Restores the next piece of a claim. It must not overlap another piece of the same owner. */
static bool restore_piece(struct lock_table *table, const lockfs_SnapshotClaim *message,
                          uint32_t slot)
{
    struct claim *claim = claim_at(table, slot);
    bool fcntl = claim->kind == CLAIM_FCNTL;
    struct piece piece = {.range = {.start = message->range_start,
                                    .end = UINT64_MAX - message->range_rest,
                                    .exclusive = message->mode == CLAIM_EXCLUSIVE},
                          .before = (uint8_t)message->before,
                          .open = fcntl && !message->settled};
    uint32_t last = claim->pieces.tail;
    if (!is_piece(message, fcntl) ||
        (last && piece_at(table, last)->range.end >= piece.range.start) ||
        lock_table__holds_some(table, claim->holding, piece.range.start, piece.range.end) ||
        !lock_table__can_cut(table, claim->holding, piece.range.start, piece.range.end, true))
        return false;
    lock_table__add_piece(table, slot, &piece);
    lock_table__update_mode(claim);
    return true;
}

static bool restore_claim(struct lock_table *table, struct lock_table_restoring *restoring,
                          const lockfs_SnapshotClaim *message)
{
    struct claim claim;
    if (!decode_claim(table, message, &claim) || claim.may_bypass_queue || claim.bypasses_queue ||
        claim.deadlock || claim.ttl_is_chosen || claim.is_standby || claim.yields ||
        table->claims.used == table->claims.capacity)
        return false;
    struct file *file = file_at(table, claim.file);
    uint32_t creator = file->create_claim;
    uint32_t limit = lock_at(table, file->lock)->limit;
    uint32_t holding = claim.kind == CLAIM_FCNTL
                           ? lock_table__holding(table, claim.session, claim.owner, claim.file)
                           : 0;
    uint64_t since = message->since ? message->since : claim.order;
    if (claim.order > lock_at(table, file->lock)->last_token || since > claim.order ||
        (holding && holding_at(table, holding)->since != since) ||
        (holding && holding_at(table, holding)->lost_at != message->lost_at) ||
        (!has_bytes(limit) && (holding || message->pieces || !is_whole(claim.start, claim.end))) ||
        (claim.kind == CLAIM_CREATE && claim.mode != CLAIM_EXCLUSIVE) ||
        (claim.kind != CLAIM_FCNTL && message->pieces) ||
        (message->created && (claim.kind != CLAIM_CREATE || creator)))
        return false;
    uint32_t slot = lock_table__put_claim(table, &claim, since);
    if (claim.kind == CLAIM_FCNTL)
        holding_at(table, claim_at(table, slot)->holding)->lost_at = message->lost_at;
    if (!message->created)
        file->create_claim = creator;
    restoring->pieces = message->pieces;
    return restore_piece(table, message, slot) &&
           lock_table__restore_number(table, slot, message->slot_number);
}

static bool restore_more(struct lock_table *table, struct lock_table_restoring *restoring,
                         const lockfs_SnapshotClaim *message)
{
    uint32_t slot = lock_table__claim(table, message->order);
    restoring->pieces--;
    return slot && message->order == restoring->last && restore_piece(table, message, slot);
}

static bool restore_waiter(struct lock_table *table, const lockfs_SnapshotClaim *message)
{
    struct claim waiter;
    if (!decode_claim(table, message, &waiter) || !waiter.session || waiter.kind == CLAIM_CREATE ||
        (waiter.bypasses_queue && !waiter.may_bypass_queue) || waiter.order >= table->next_id ||
        table->waiters.used == table->limits.waiters || !lock_table__can_restore_waiter(table))
        return false;
    if (!has_bytes(lock_at(table, file_at(table, waiter.file)->lock)->limit) &&
        !is_whole(waiter.start, waiter.end))
        return false;
    lock_table__put_waiter(table, &waiter);
    return true;
}

static bool restore_delay(struct lock_table *table, const lockfs_SnapshotDelay *message)
{
    uint32_t lock = lock_table__lock(table, message->lock);
    uint32_t file = message->file ? lock_table__file_by_id(table, message->file) : 0;

    if (!lock || message->id >= table->next_id || !file != !message->file ||
        (file && (lock_at(table, lock)->limit || file_at(table, file)->lock != lock)))
        return false;
    struct queue *queue = file ? &file_at(table, file)->queue : &lock_at(table, lock)->queue;
    if (queue->delay)
        return false;
    return lock_table__put_delay(table, &(struct delay){.id = message->id,
                                                        .stamp_ms = (int64_t)message->stamp_ms,
                                                        .delay_ms = message->delay_ms,
                                                        .lock = lock,
                                                        .file = file}) != 0;
}

static struct span span_of(const char *string)
{
    return (struct span){string, strlen(string)};
}

static bool restore_manual(struct lock_table *table, const lockfs_SnapshotManual *message)
{
    const uint32_t slot = lock_table__claim(table, message->token);
    struct manual manual = {.id = message->id,
                            .view = {.left_ms = message->left_ms,
                                     .counted_ms = (int64_t)message->counted_ms,
                                     .by_learner = message->by_learner}};
    lock_table__set_manual_texts(&manual.view, span_of(message->node), span_of(message->holder),
                                 span_of(message->reason));
    return slot && !claim_at(table, slot)->session && message->id < table->next_id &&
           message->left_ms <= LIMIT_MANUAL_MS && lock_table__put_manual(table, slot, &manual);
}

/* Checks that the numbers of a part increase. Sessions and files are not in such an order. */
static bool is_next_number(struct lock_table_restoring *restoring, uint64_t number)
{
    bool is_larger = number > restoring->last;
    restoring->last = number;
    return is_larger;
}

static bool bytes_fit(const lockfs_SnapshotRecord *record)
{
    switch (record->which_record) {
    case PART_LOCKS:
        return FLAT_BYTES_FIT(record->record.lock.name);
    case PART_FILES:
        return FLAT_BYTES_FIT(record->record.file.name);
    case PART_CLAIMS:
        return FLAT_BYTES_FIT(record->record.claim.comm);
    case PART_WAITERS:
        return FLAT_BYTES_FIT(record->record.waiter.comm);
    case PART_MEMBERS:
        return FLAT_BYTES_FIT(record->record.member.address) &&
               FLAT_BYTES_FIT(record->record.member.version) &&
               FLAT_BYTES_FIT(record->record.member.zone);
    case PART_DENTRIES:
        return FLAT_BYTES_FIT(record->record.dentry.name);
    default:
        return true;
    }
}

/* Callers wait while a server that takes over reads a snapshot (rule C18), so the records of which
 * there are many go to the faster codec. */
static bool decode_record(struct span bytes, lockfs_SnapshotRecord *ret_record)
{
    static const struct flat_message *const flat[UINT8_MAX + 1] = {
        [PART_LOCKS << 3 | PB_WT_STRING] = &lock_message,
        [PART_FILES << 3 | PB_WT_STRING] = &file_message,
        [PART_CLAIMS << 3 | PB_WT_STRING] = &claim_message};
    const uint8_t tag = bytes.len ? (uint8_t)bytes.data[0] : 0;

    if (flat[tag]) {
        const char *at = bytes.data + 1;
        const char *end = bytes.data + bytes.len;
        ret_record->which_record = tag >> 3;
        return flat_decode_delimited(flat[tag], &at, end, &ret_record->record) && at == end;
    }
    pb_istream_t stream = pb_istream_from_buffer((const pb_byte_t *)bytes.data, bytes.len);
    return pb_decode(&stream, lockfs_SnapshotRecord_fields, ret_record) && bytes_fit(ret_record);
}

bool lock_table_restore(struct lock_table *table, struct lock_table_restoring *restoring,
                        struct span bytes)
{
    lockfs_SnapshotRecord record;

    if (!decode_record(bytes, &record))
        return false;
    enum snapshot_part part = record.which_record;
    if (!is_behind(part, restoring->part) || (restoring->part == 0) != (part == PART_TABLE))
        return false;
    /* The root is always there. */
    if (is_behind(part, PART_FILES) && !is_behind(restoring->part, PART_LOCKS))
        return false;
    if (part != restoring->part)
        restoring->last = 0;
    restoring->part = part;
    switch (part) {
    case PART_TABLE:
        return is_next_number(restoring, 1) &&
               restore_table(table, restoring, &record.record.table);
    case PART_MEMBERS:
        return is_next_number(restoring, record.record.member.id) &&
               restore_member(table, &record.record.member);
    case PART_SESSIONS:
        return restore_session(table, &record.record.session);
    case PART_RESULTS:
        return restore_result(table, restoring, &record.record.result);
    case PART_LOCKS:
        return restore_lock(table, restoring, &record.record.lock);
    case PART_FILES:
        return restore_file(table, &record.record.file);
    case PART_CLAIMS:
        if (restoring->pieces)
            return restore_more(table, restoring, &record.record.claim);
        return is_next_number(restoring, record.record.claim.order) &&
               restore_claim(table, restoring, &record.record.claim);
    case PART_WAITERS:
        return is_next_number(restoring, record.record.waiter.order) &&
               restore_waiter(table, &record.record.waiter);
    case PART_DELAYS:
        return is_next_number(restoring, record.record.delay.id) &&
               restore_delay(table, &record.record.delay);
    case PART_MANUALS:
        return is_next_number(restoring, record.record.manual.token) &&
               restore_manual(table, &record.record.manual);
    case PART_INODES:
        return lock_table__restore_inode(table, restoring, &record.record.inode);
    case PART_DENTRIES:
        return is_next_number(restoring, record.record.dentry.id) &&
               lock_table__restore_dentry(table, &record.record.dentry);
    case PART_HOLDERS:
        return lock_table__restore_holder(table, &record.record.holder);
    case PART_JOBS:
        return is_next_number(restoring, record.record.job.id) &&
               lock_table__restore_job(table, &record.record.job);
    case PART_RUNS:
        return lock_table__restore_run(table, &record.record.run);
    case PART_HISTORY:
        return lock_table__restore_history_page(&table->history, &record.record.history_page);
    default:
        return false;
    }
}

/* A file must have a claim, a waiter or a delay. Only a file with a claim may have a content. */
static bool is_wanted(const struct file *file)
{
    return file->claims_count || ((file->waiters_count || file->queue.delay) && !file->content_len);
}

bool lock_table_is_restored(const struct lock_table *table,
                            const struct lock_table_restoring *restoring)
{
    if (!is_behind(restoring->part, PART_LOCKS) ||
        table->members_count != restoring->expected.members ||
        table->history.pages.used != restoring->expected.history_pages ||
        table->sessions.used != restoring->expected.sessions ||
        table->locks.used != restoring->expected.locks ||
        table->holders.used != restoring->expected.holders ||
        table->jobs.used != restoring->expected.jobs ||
        table->runs.used != restoring->expected.runs ||
        table->files.used != restoring->expected.files ||
        table->claims.used != restoring->expected.claims ||
        table->waiters.used != restoring->expected.waiters ||
        table->pieces.used - table->waiters.used - table->claims.used !=
            restoring->expected.more_pieces ||
        table->delays.used != restoring->expected.delays || restoring->expected.results)
        return false;
    for (uint32_t slot = 1; slot <= table->files.touched; slot++)
        if (!is_wanted(file_at(table, slot)))
            return false;
    for (uint32_t slot = table->manual_claims.head; slot;
         slot = claim_at(table, slot)->in_session.next)
        if (!claim_at(table, slot)->manual)
            return false;
    return lock_table__are_inodes_restored(table, restoring);
}
