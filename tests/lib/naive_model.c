/*
 * The naive model, a reference implementation of the lock table that puts obvious correctness
 * before speed. This file has its lists, locks and files, and dispatches the commands.
 */
#include "naive_internal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

void *naive__allocate(size_t size)
{
    void *memory = calloc(1, size ? size : 1);
    assert(memory);
    return memory;
}

char *naive__copy_name(const char *data, size_t len)
{
    char *name = naive__allocate(len + 1);
    memcpy(name, data, len);
    return name;
}

struct span naive__span(const char *name)
{
    return (struct span){name, strlen(name)};
}

void naive__append(struct naive_list *list, void *item)
{
    list->items = realloc(list->items, (list->count + 1) * sizeof(void *));
    assert(list->items);
    list->items[list->count++] = item;
}

void naive__remove(struct naive_list *list, const void *item)
{
    size_t i = 0;
    while (list->items[i] != item)
        i++;
    list->count--;
    for (; i < list->count; i++)
        list->items[i] = list->items[i + 1];
}

struct naive_lock *naive_lock_at(const struct naive_model *model, size_t i)
{
    return model->locks.items[i];
}

struct naive_claim *naive_claim_at(const struct naive_model *model, size_t i)
{
    return model->claims.items[i];
}

struct naive_claim *naive_waiter_at(const struct naive_model *model, size_t i)
{
    return model->waiters.items[i];
}

struct naive_file *naive_file_at(const struct naive_model *model, size_t i)
{
    return model->files.items[i];
}

struct naive_delay *naive_delay_at(const struct naive_model *model, size_t i)
{
    return model->delays.items[i];
}

static void free_lock(struct naive_lock *lock)
{
    free(lock->name);
    free(lock);
}

void naive__free_claim(struct naive_claim *claim)
{
    free(claim->name);
    free(claim);
}

static void free_file(struct naive_file *file)
{
    free(file->content);
    free(file->name);
    free(file);
}

void naive__free_delay(struct naive_delay *delay)
{
    free(delay->name);
    free(delay);
}

struct naive_model *naive_new(const struct lock_table_limits *limits)
{
    struct naive_model *model = naive__allocate(sizeof(*model));
    struct naive_lock *root = naive__allocate(sizeof(*root));
    model->limits = *limits;
    root->id = LOCK_TABLE_ROOT;
    root->name = naive__copy_name("", 0);
    root->mode = 01777;
    root->limit = 0;
    root->release = RELEASE_CLOSE;
    model->highest_lock = LOCK_TABLE_ROOT;
    naive__append(&model->locks, root);
    return model;
}

void naive_free(struct naive_model *model)
{
    for (size_t i = 0; i < model->locks.count; i++)
        free_lock(naive_lock_at(model, i));
    for (size_t i = 0; i < model->claims.count; i++)
        naive__free_claim(naive_claim_at(model, i));
    for (size_t i = 0; i < model->waiters.count; i++)
        naive__free_claim(naive_waiter_at(model, i));
    while (model->files.count > 0) {
        struct naive_file *file = naive_file_at(model, 0);
        naive__remove(&model->files, file);
        free_file(file);
    }
    for (size_t i = 0; i < model->delays.count; i++)
        naive__free_delay(naive_delay_at(model, i));
    for (size_t i = 0; i < model->sessions.count; i++)
        naive__free_session(naive_session_at(model, i));
    free(model->locks.items);
    free(model->claims.items);
    free(model->waiters.items);
    free(model->files.items);
    free(model->delays.items);
    free(model->sessions.items);
    free(model);
}

void naive_set_lock_id(struct naive_model *model, uint64_t lock, uint64_t id)
{
    for (size_t i = 0; i < model->sessions.count; i++) {
        const struct naive_session *session = naive_session_at(model, i);
        for (size_t j = 0; j < session->results.count; j++) {
            struct naive_result *kept = session->results.items[j];
            if (kept->result.lock == lock)
                kept->result.lock = id;
        }
    }
    naive_lock(model, lock)->id = id;
    model->highest_lock = id;
}

bool naive_set_delay_id(struct naive_model *model, uint64_t lock, struct span name, uint64_t id)
{
    for (size_t i = 0; i < model->delays.count; i++) {
        struct naive_delay *delay = naive_delay_at(model, i);
        if (delay->id != 0 || delay->lock != lock || !naive_same_name(delay->name, name))
            continue;
        delay->id = id;
        model->highest_delay = id;
        naive__remove(&model->delays, delay);
        naive__append(&model->delays, delay);
        return true;
    }
    return false;
}

bool naive_same_name(const char *name, struct span span)
{
    return strlen(name) == span.len && memcmp(name, span.data, span.len) == 0;
}

struct naive_lock *naive_lock(const struct naive_model *model, uint64_t id)
{
    for (size_t i = 0; i < model->locks.count; i++) {
        if (naive_lock_at(model, i)->id == id)
            return naive_lock_at(model, i);
    }
    return NULL;
}

struct naive_lock *naive_child(const struct naive_model *model, uint64_t parent, struct span name)
{
    for (size_t i = 0; i < model->locks.count; i++) {
        struct naive_lock *lock = naive_lock_at(model, i);
        if (lock->id != LOCK_TABLE_ROOT && lock->parent == parent &&
            naive_same_name(lock->name, name))
            return lock;
    }
    return NULL;
}

struct naive_claim *naive_creator(const struct naive_model *model, uint64_t lock, struct span name)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->kind == CLAIM_CREATE && claim->lock == lock &&
            naive_same_name(claim->name, name))
            return claim;
    }
    return NULL;
}

unsigned naive_depth(const struct naive_model *model, uint64_t lock)
{
    unsigned depth = 0;
    while (lock != LOCK_TABLE_ROOT) {
        lock = naive_lock(model, lock)->parent;
        depth++;
    }
    return depth;
}

uint64_t naive_contents_bytes(const struct naive_model *model)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < model->files.count; i++)
        sum += naive_file_at(model, i)->content_len;
    return sum;
}

bool naive__same_file(const struct naive_claim *claim, uint64_t lock, const char *name)
{
    return claim->lock == lock && strcmp(claim->name, name) == 0;
}

bool naive_is_claimed(const struct naive_model *model, uint64_t lock, const char *name)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        if (naive__same_file(naive_claim_at(model, i), lock, name))
            return true;
    }
    return false;
}

static bool is_waited_for(const struct naive_model *model, uint64_t lock, const char *name)
{
    for (size_t i = 0; i < model->waiters.count; i++) {
        if (naive__same_file(naive_waiter_at(model, i), lock, name))
            return true;
    }
    return false;
}

bool naive_is_delayed(const struct naive_model *model, uint64_t lock, const char *name)
{
    bool whole = naive_lock(model, lock)->limit != 0;
    for (size_t i = 0; i < model->delays.count; i++) {
        const struct naive_delay *delay = naive_delay_at(model, i);
        if (delay->lock == lock && (whole || strcmp(delay->name, name) == 0))
            return true;
    }
    return false;
}

/* Returns true if a delay needs this file's name. That happens only in an unlimited lock, where
 * each file is delayed separately. */
static bool is_delayed_file(const struct naive_model *model, uint64_t lock, const char *name)
{
    return naive_lock(model, lock)->limit == 0 && naive_is_delayed(model, lock, name);
}

struct naive_file *naive__find_file(const struct naive_model *model, uint64_t lock,
                                    struct span name)
{
    for (size_t i = 0; i < model->files.count; i++) {
        struct naive_file *file = naive_file_at(model, i);
        if (file->lock == lock && naive_same_name(file->name, name))
            return file;
    }
    return NULL;
}

struct naive_file *naive_file(const struct naive_model *model, uint64_t lock, struct span name)
{
    struct naive_file *file = naive__find_file(model, lock, name);
    return file && naive_is_claimed(model, lock, file->name) ? file : NULL;
}

/* Returns the total length of the names of all locks and files, each counted once. */
uint64_t naive__names_bytes(const struct naive_model *model)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < model->locks.count; i++)
        sum += strlen(naive_lock_at(model, i)->name);
    for (size_t i = 0; i < model->files.count; i++) {
        sum += strlen(naive_file_at(model, i)->name);
    }
    return sum;
}

bool naive__is_of_handle(const struct naive_claim *claim, const struct command *command)
{
    return naive__is_of(claim, command->node, command->incarnation) &&
           claim->handle == command->handle;
}

bool naive__same_handle(const struct naive_claim *a, const struct naive_claim *b)
{
    return naive__is_of(a, b->node, b->incarnation) && a->handle == b->handle;
}

void naive__forget_files(struct naive_model *model)
{
    for (size_t i = 0; i < model->files.count;) {
        struct naive_file *file = naive_file_at(model, i);
        if (naive_is_claimed(model, file->lock, file->name)) {
            i++;
            continue;
        }
        file->content_len = 0;
        if (is_waited_for(model, file->lock, file->name) ||
            is_delayed_file(model, file->lock, file->name)) {
            i++;
        } else {
            naive__remove(&model->files, file);
            free_file(file);
        }
    }
}

void naive__need_file(struct naive_model *model, uint64_t lock, const char *name)
{
    if (naive__find_file(model, lock, naive__span(name)))
        return;
    struct naive_file *file = naive__allocate(sizeof(*file));
    file->lock = lock;
    file->name = naive__copy_name(name, strlen(name));
    naive__append(&model->files, file);
}

static int apply_mkdir(struct naive_model *model, const struct command *command, uint64_t *ret_lock)
{
    if (!naive_lock(model, command->lock))
        return -ESTALE;
    char *name = naive__copy_name(command->name.data, command->name.len);
    int error = 0;
    if (naive_child(model, command->lock, command->name) ||
        naive__find_file(model, command->lock, command->name))
        error = -EEXIST;
    else if (naive_depth(model, command->lock) >= LIMIT_DEPTH)
        error = -ENAMETOOLONG;
    else if (model->locks.count >= model->limits.locks ||
             naive__names_bytes(model) + command->name.len > model->limits.names_bytes)
        error = -ENOSPC;
    if (error) {
        free(name);
        return error;
    }
    struct naive_lock *lock = naive__allocate(sizeof(*lock));
    lock->id = ++model->highest_lock;
    lock->parent = command->lock;
    lock->name = name;
    lock->uid = command->uid;
    lock->gid = command->gid;
    lock->mode = command->mkdir.mode;
    lock->limit = 1;
    lock->release = RELEASE_CLOSE;
    lock->stamp_ms = command->stamp_ms;
    lock->mtime_ns = command->stamp_ms * 1000000;
    lock->node = command->node;
    lock->incarnation = command->incarnation;
    lock->seq = command->seq;
    naive__append(&model->locks, lock);
    naive_lock(model, lock->parent)->stamp_ms = command->stamp_ms;
    naive_lock(model, lock->parent)->mtime_ns = LOCK_MTIME_IS_STAMP;
    *ret_lock = lock->id;
    return 0;
}

bool naive_is_asked_for(const struct naive_model *model, uint64_t lock)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        if (naive_claim_at(model, i)->lock == lock)
            return true;
    }
    for (size_t i = 0; i < model->waiters.count; i++) {
        if (naive_waiter_at(model, i)->lock == lock)
            return true;
    }
    return false;
}

static bool is_in_use(const struct naive_model *model, uint64_t lock)
{
    for (size_t i = 0; i < model->delays.count; i++) {
        if (naive_delay_at(model, i)->lock == lock)
            return true;
    }
    return naive_is_asked_for(model, lock);
}

static bool is_empty(const struct naive_model *model, uint64_t lock)
{
    for (size_t i = 0; i < model->locks.count; i++) {
        if (naive_lock_at(model, i)->parent == lock)
            return false;
    }
    return !is_in_use(model, lock);
}

static void remove_lock(struct naive_model *model, struct naive_lock *lock, int64_t stamp_ms)
{
    naive_lock(model, lock->parent)->stamp_ms = stamp_ms;
    naive_lock(model, lock->parent)->mtime_ns = LOCK_MTIME_IS_STAMP;
    naive__remove(&model->locks, lock);
    free_lock(lock);
}

static int apply_rmdir(struct naive_model *model, const struct command *command)
{
    if (!naive_lock(model, command->lock))
        return -ESTALE;
    struct naive_lock *lock = naive_child(model, command->lock, command->name);
    if (!lock)
        return -ENOENT;
    if (!is_empty(model, lock->id))
        return -ENOTEMPTY;
    remove_lock(model, lock, command->stamp_ms);
    return 0;
}

struct naive_claim *naive__named_creator(const struct naive_model *model,
                                         const struct command *command)
{
    struct naive_claim *claim = naive_creator(model, command->lock, command->name);
    return claim && claim->token == command->token ? claim : NULL;
}

static void apply_cancel(struct naive_model *model, const struct command *command)
{
    naive__cancel_claims(model, command);
    struct naive_lock *lock = naive_child(model, command->lock, command->name);
    if (lock && lock->node == command->node && lock->incarnation == command->incarnation &&
        lock->seq == command->cancel.seq && lock->last_token == 0 && is_empty(model, lock->id))
        remove_lock(model, lock, command->stamp_ms);
}

static int resize(struct naive_model *model, struct naive_file *file, size_t len)
{
    if (len > file->content_len &&
        naive_contents_bytes(model) - file->content_len + len > model->limits.contents_bytes)
        return -ENOSPC;
    char *content = naive__allocate(len);
    memcpy(content, file->content ? file->content : "",
           len < file->content_len ? len : file->content_len);
    free(file->content);
    file->content = content;
    file->content_len = len;
    return 0;
}

static struct naive_file *writable_file(const struct naive_model *model,
                                        const struct command *command)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (naive__is_of_handle(claim, command) && !claim->revoked)
            return naive_file(model, claim->lock, naive__span(claim->name));
    }
    return NULL;
}

static int apply_write(struct naive_model *model, const struct command *command)
{
    struct naive_file *file = writable_file(model, command);
    if (!file)
        return -EPERM;
    uint64_t offset = command->write.append ? file->content_len : command->write.offset;
    if (offset > LIMIT_CONTENT_BYTES || command->write.data.len > LIMIT_CONTENT_BYTES - offset)
        return -EFBIG;
    if (command->write.data.len == 0)
        return 0;
    if (offset + command->write.data.len > file->content_len) {
        const int error = resize(model, file, offset + command->write.data.len);
        if (error)
            return error;
    }
    memcpy(file->content + offset, command->write.data.data, command->write.data.len);
    return 0;
}

static int apply_truncate(struct naive_model *model, const struct command *command)
{
    struct naive_file *file = writable_file(model, command);
    if (!file)
        return -EPERM;
    if (command->set.size > LIMIT_CONTENT_BYTES)
        return -EFBIG;
    return resize(model, file, command->set.size);
}

static void set(const struct command *command, uint32_t *mode, uint32_t *uid, uint32_t *gid)
{
    if (command->set.attributes & ATTRIBUTE_MODE)
        *mode = command->set.mode;
    if (command->set.attributes & ATTRIBUTE_UID)
        *uid = command->set.uid;
    if (command->set.attributes & ATTRIBUTE_GID)
        *gid = command->set.gid;
}

static bool has_partial(const struct naive_model *model, uint64_t lock)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        if (naive_claim_at(model, i)->lock == lock && naive_is_partial(naive_claim_at(model, i)))
            return true;
    }
    for (size_t i = 0; i < model->waiters.count; i++) {
        if (naive_waiter_at(model, i)->lock == lock && naive_is_partial(naive_waiter_at(model, i)))
            return true;
    }
    return false;
}

static bool can_be_set(const struct naive_model *model, const struct naive_lock *lock,
                       const struct command *command)
{
    if (command->set.attributes & ATTRIBUTE_LIMIT) {
        if (command->set.limit > LIMIT_CLAIMS)
            return false;
        if ((command->set.limit == 0) != (lock->limit == 0) && is_in_use(model, lock->id))
            return false;
        if (command->set.limit != 0 && lock->limit != 0 && command->set.limit != lock->limit &&
            (command->set.limit < naive_held(model, lock->id, "") || has_partial(model, lock->id)))
            return false;
    }
    if (command->set.attributes & ATTRIBUTE_RELEASE)
        return command->set.release == RELEASE_CLOSE;
    return true;
}

static int apply_set_lock(struct naive_model *model, const struct command *command)
{
    struct naive_lock *lock = naive_lock(model, command->lock);
    if (!lock)
        return -ESTALE;
    if (!can_be_set(model, lock, command))
        return -EINVAL;
    set(command, &lock->mode, &lock->uid, &lock->gid);
    if (command->set.attributes & ATTRIBUTE_MTIME) {
        lock->stamp_ms = command->stamp_ms;
        lock->mtime_ns = command->set.mtime_ns;
    }
    if (command->set.attributes & ATTRIBUTE_TTL)
        lock->ttl_ms = command->set.ttl_ms;
    if (command->set.attributes & ATTRIBUTE_RELEASE)
        lock->release = command->set.release;
    if (command->set.attributes & ATTRIBUTE_DELAY)
        lock->delay_ms = command->set.delay_ms;
    if (command->set.attributes & ATTRIBUTE_LIMIT) {
        bool raised = lock->limit != 0 && command->set.limit > lock->limit;
        lock->limit = command->set.limit;
        if (raised)
            naive__let_in(model, lock->id, "", command->stamp_ms);
    }
    return 0;
}

static int apply_set_claim(struct naive_model *model, const struct command *command)
{
    struct naive_claim *claim = naive__named_creator(model, command);
    if (!claim)
        return -EPERM;
    struct naive_file *file = naive_file(model, command->lock, command->name);
    set(command, &file->mode, &file->uid, &file->gid);
    return 0;
}

static struct command_result apply(struct naive_model *model, const struct command *command)
{
    struct command_result result = {0};
    switch (command->type) {
    case COMMAND_INCARNATION:
        result.error = naive__incarnation(model, command);
        break;
    case COMMAND_MKDIR:
        result.error = apply_mkdir(model, command, &result.lock);
        break;
    case COMMAND_RMDIR:
        result.error = apply_rmdir(model, command);
        break;
    case COMMAND_ACQUIRE:
        result = naive__acquire(model, command);
        break;
    case COMMAND_RELEASE:
        naive__release(model, command);
        break;
    case COMMAND_UNLOCK:
        result.error = naive__unlock(model, command);
        break;
    case COMMAND_UNLINK:
        result.error = naive__unlink(model, command);
        break;
    case COMMAND_CANCEL:
        apply_cancel(model, command);
        break;
    case COMMAND_WRITE:
        result.error = apply_write(model, command);
        break;
    case COMMAND_TRUNCATE:
        result.error = apply_truncate(model, command);
        break;
    case COMMAND_SET_LOCK:
        result.error = apply_set_lock(model, command);
        break;
    case COMMAND_SET_CLAIM:
        result.error = apply_set_claim(model, command);
        break;
    case COMMAND_FORCE:
        result = naive__force(model, command);
        break;
    case COMMAND_END_DELAY:
        naive__end_delay(model, command);
        break;
    case COMMAND_LOSE:
        naive__lose(model, command);
        break;
    case COMMAND_REFUSED:
        result.error = command->refused.error;
        break;
    case COMMAND_SET_TTL:
        result.error = naive__set_ttl(model, command);
        break;
    case COMMAND_EXPIRE_CLAIM:
        result.error = naive__expire_claim(model, command);
        break;
    case COMMAND_EXPIRE_SESSION:
        result.error = naive__expire_session(model, command);
        break;
    case COMMAND_HEARTBEAT_AGE:
        result.error = naive__heartbeat_age(model, command);
        break;
    case COMMAND_SUSPECT:
    case COMMAND_SOUND:
        result.error = naive__suspect(model, command);
        break;
    case COMMAND_SETTINGS:
        result.error = naive__settings(model, command);
        break;
    case COMMAND_TOKEN_FLOOR:
        result.error = naive__token_floor(model, command);
        break;
    default: /* naive_files.c and tests/unit/state/test_members.c cover file and member commands */
        break;
    }
    return result;
}

struct command_result naive_apply(struct naive_model *model, const struct command *command,
                                  effect_sink *sink, void *context, const struct effect *order,
                                  size_t order_count)
{
    model->sink = sink;
    model->context = context;
    model->order = order;
    model->order_count = order_count;
    struct command_result result = {.error = naive__check_turn(model, command)};
    if (result.error)
        return result;
    result = apply(model, command);
    naive__keep_result(model, command, &result);
    naive__forget_sessions(model);
    return result;
}
