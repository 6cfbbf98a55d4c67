/*
 * Serves the control files in each lock directory: reads of `token`, `holders` and `waiters`, and
 * writes to `token` and to the lock's settings. A holder's own token comes from local__own_token().
 */
#include <errno.h>

#include "control.h"
#include "fs/state/settings.h"
#include "fs/wire/format.h"

bool control__is_own(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    uint64_t own;
    if (request->op == NODE_OP_WRITE)
        return false;
    int found = local__own_token(requests, inode, request, &own);
    struct claim_view claim;
    if (found <= 0 || !lock_table_find_token(requests->table, own, &claim))
        return found != 0;
    const struct handle *holder = local__handle(requests, claim.handle);
    return session_lease_covers(requests->session, claim.ttl_ms) &&
           !(holder && local__may_be_releasing(requests, holder));
}

static bool next_visible_claim(const struct requests *requests, uint64_t lock, uint64_t after,
                               struct claim_view *ret_view)
{
    while (lock_table_next_claim(requests->table, lock, after, ret_view)) {
        if (local__visible_claim(requests, ret_view))
            return true;
        after = ret_view->token;
    }
    return false;
}

/* Finds the next waiter of a lock, skipping those whose request this node has already cancelled. */
static bool next_visible_waiter(const struct requests *requests, uint64_t lock, uint64_t after,
                                struct claim_view *ret_view)
{
    while (lock_table_next_waiter(requests->table, lock, after, ret_view)) {
        if (ret_view->node != requests->step->config.id ||
            inflight__find_by_seq(requests, ret_view->seq))
            return true;
        after = ret_view->position;
    }
    return false;
}

/* Renders `token` for a reader without a claim: the holder's token if the lock's limit is 1, and
 * otherwise one line per claim. */
static bool add_bystander_token(const struct requests *requests, const struct lock_view *lock,
                                uint64_t *key, struct text *line)
{
    char path[LIMIT_PATH_BYTES];
    struct claim_view view;
    uint64_t last = 0;
    if (lock->limit == 1) {
        if (*key)
            return false;
        view.token = 0;
        while (!last && lock_table_prev_claim(requests->table, lock->id, view.token, &view))
            last = local__visible_claim(requests, &view) ? view.token : 0;
        *key = UINT64_MAX;
        if (!last)
            return false;
        text_number(line, last);
        text_string(line, "\n");
        return true;
    }
    if (!next_visible_claim(requests, lock->id, *key, &view))
        return false;
    *key = view.token;
    text_number(line, view.token);
    text_string(line, " ");
    text_field(line, lock_table_shown_name(requests->table, (struct span){view.name, view.name_len},
                                           path));
    text_string(line, "\n");
    return true;
}

/* `holders` lists claims, then lockfiles, then delays. The high bits of the reader's key say which
 * section it has reached. */
#define LOCKFILE_KEY (UINT64_C(1) << 63)
#define DELAY_KEY    (UINT64_C(3) << 62)

static bool add_lockfile_line(const struct rendering *file, struct text *line)
{
    const struct requests *requests = file->requests;
    const struct lock_view *lock = file->lock;
    uint64_t *key = &file->reader->key;
    struct lockfile_view lockfile;
    if (lock->release != RELEASE_NEVER || *key >= DELAY_KEY ||
        !lock_table_next_lockfile(requests->table, lock->id,
                                  *key >= LOCKFILE_KEY ? *key - LOCKFILE_KEY : 0, &lockfile))
        return false;
    *key = LOCKFILE_KEY | lockfile.id;
    control__add_lockfile(file, line, &lockfile);
    return true;
}

static bool add_delay_line(const struct rendering *file, struct text *line)
{
    const struct requests *requests = file->requests;
    const struct lock_view *lock = file->lock;
    uint64_t *key = &file->reader->key;
    struct delay_view delay = {.id = *key >= DELAY_KEY ? *key - DELAY_KEY : 0};
    if (!lock->delays_count)
        return false; /* avoids a walk over the delays of other locks */
    if (!lock_table_next_delay_in(requests->table, lock->id, delay.id, &delay))
        return false;
    *key = DELAY_KEY | delay.id;
    control__add_delay(file, line, &delay);
    return true;
}

bool control__next_of_token(const struct rendering *file, struct text *line)
{
    if (!file->own_token)
        return add_bystander_token(file->requests, file->lock, &file->reader->key, line);
    if (file->reader->key)
        return false;
    file->reader->key = 1;
    text_number(line, file->own_token);
    text_string(line, "\n");
    return true;
}

bool control__next_holder(const struct rendering *file, struct text *line)
{
    uint64_t *key = &file->reader->key;
    struct claim_view view;
    if (*key >= LOCKFILE_KEY || !next_visible_claim(file->requests, file->lock->id, *key, &view))
        return add_lockfile_line(file, line) || add_delay_line(file, line);
    *key = view.token;
    control__add_claim(file, line, &view);
    return true;
}

bool control__next_waiter(const struct rendering *file, struct text *line)
{
    struct claim_view view;
    if (!next_visible_waiter(file->requests, file->lock->id, file->reader->key, &view))
        return false;
    file->reader->key = view.position;
    control__add_claim(file, line, &view);
    return true;
}

int control__write_setting(struct requests *requests, const struct node_request *request,
                           const struct handle *handle)
{
    const struct setting *setting = setting_of_control(handle->control.file);
    struct command command = {.lock = tree_at(&requests->tree, handle->inode)->lock};
    struct lock_view lock;
    if (!lock_table_get_lock(requests->table, command.lock, &lock))
        return -ESTALE;
    if (!lock_table_has_format(requests->table, setting->since))
        return -EOPNOTSUPP;
    if (setting->control == CONTROL_LIMIT && lock.id == LOCK_TABLE_ROOT)
        return -EPERM; /* a limit on the root would make all users block each other */
    if (!setting_parse(setting, text_trim(request->write.data), requests->step->config.ttl_min_ms,
                       &command))
        return -EINVAL;
    /* The owner may turn fencing off, but cannot turn it on against the cluster's setting. */
    if (setting->control == CONTROL_FENCE && command.cluster.fence == FENCE_ALL) {
        const enum fence_mode mode = session_settings(requests->session).fence;
        if (mode == FENCE_OFF)
            return -EINVAL;
        if (mode == FENCE_ON && !lock_table_has_format(requests->table, FORMAT_LOCKFILES_STAY))
            return -EOPNOTSUPP;
    }
    if (command.type == COMMAND_SET_LOCK)
        command.set.caller_uid = request->uid;
    return inflight__submit(requests, request, &command, 0, false);
}

/* Checks a token that was written to the file `token`. Returns 0 if its claim is still held,
 * -ESTALE if not, and -EINVAL if the text is not a number. */
static int check_token(const struct requests *requests, const struct handle *handle,
                       struct span text)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct claim_view claim;
    uint64_t token;
    if (text.len > LIMIT_CONTENT_BYTES || !text_parse_number(text, &token))
        return -EINVAL;
    if (!token)
        return -ESTALE;
    bool held = lock_table_get_claim(requests->table, inode->lock, token, &claim) &&
                (claim.node != requests->step->config.id || local__has_claim(requests, &claim));
    /* Also accept the token of an ended claim if a current holder still uses it. A handle or
     * process with two claims keeps using the larger token even after that token's claim has
     * ended. */
    return held || local__is_token_of_holder(requests, inode->lock, token) ? 0 : -ESTALE;
}

int control__check_token(struct requests *requests, const struct node_request *request,
                         const struct handle *handle)
{
    const int error = check_token(requests, handle, request->write.data);
    return error ? error : local__reply_written(requests, request->slot, request->write.data.len);
}
