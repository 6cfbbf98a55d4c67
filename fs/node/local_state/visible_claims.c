/*
 * Decides which claims in the lock table the programs on this node see (rule C7). A claim of this
 * node is *hidden* before its grant is reported to the caller, and from the moment the caller
 * releases or loses it. So a program that closes a lock finds it free at once, even before the
 * release is committed.
 */
#include "fs/state/locks/resumable_claims.h"
#include "local.h"

/* may_find() examines at most this many claims. If there are more, it assumes a match. */
enum { SEARCHED_CLAIMS = 32 };

bool local__is_hidden(const struct requests *requests, const struct claim_view *claim)
{
    return claim->node == requests->step->config.id &&
           claim->incarnation == session_incarnation(requests->session) &&
           !local__has_claim(requests, claim);
}

/* Whether a claim on the name, or anywhere in the lock if `name` is empty, may satisfy the
 * predicate `counts`. */
static bool may_find(const struct requests *requests, uint64_t lock, struct span name,
                     bool (*counts)(const struct requests *, const struct claim_view *))
{
    struct claim_view claim = {.token = 0};
    for (uint32_t seen = 0; seen < SEARCHED_CLAIMS; seen++) {
        if (name.len ? !lock_table_prev_claim_on(requests->table, lock, name, claim.token, &claim)
                     : !lock_table_next_claim(requests->table, lock, claim.token, &claim))
            return false;
        if (counts(requests, &claim))
            break;
    }
    return true;
}

bool local__may_hide(const struct requests *requests, uint64_t lock, struct span name)
{
    /* Shortcut: nothing is hidden if the session has as many claims in the table as it has reported
     * to callers. That does not hold while a snapshot is being restored, when callers may have
     * claims that the table lacks. */
    if (!session_claims_hidden(requests->session) && !replica_is_restoring(requests->replica))
        return false;
    return may_find(requests, lock, name, local__is_hidden);
}

/* Whether a claim of this session is hidden, or a command in flight may release or downgrade it.
 * The caller of such a command may already have received its reply (rules C7 and C8). */
static bool is_changing(const struct requests *requests, const struct claim_view *claim)
{
    if (!local__has_claim(requests, claim))
        return local__is_hidden(requests, claim);
    const struct handle *handle = local__handle(requests, claim->handle);
    const struct fcntl_record *record =
        local__find_fcntl(requests, handle->inode, claim->owner, claim->token);
    return handle->commands || (record && record->cut_seq > session_applied_seq(requests->session));
}

bool local__may_give_back(const struct requests *requests, uint64_t lock, struct span name)
{
    struct lock_view view;
    if (!session_claims_held(requests->session) ||
        session_seq(requests->session) == session_applied_seq(requests->session) ||
        !lock_table_get_lock(requests->table, lock, &view))
        return false;
    const struct span whole_lock = {NULL, 0};
    return may_find(requests, lock, view.limit ? whole_lock : name, is_changing);
}

bool local__is_taken(const struct requests *requests, uint64_t lock, struct span name,
                     enum claim_mode mode)
{
    /* The local lock table is not conclusive if it may be out of date, or may still contain claims
     * that this node's callers have released. In those cases a command must go through the log. */
    return local__is_fresh(requests) && lock_table_is_taken(requests->table, lock, name, mode) &&
           !local__may_hide(requests, lock, (struct span){0});
}

bool local__may_end_expired(const struct requests *requests, const struct command *command)
{
    uint64_t tokens[LIMIT_RESUMABLE_CLAIMS];
    return lock_table_find_wanted(requests->table, command, tokens) != 0;
}

bool local__refuses_claims(const struct requests *requests)
{
    return requests->draining || requests->leaving;
}

bool local__may_show_table(const struct requests *requests)
{
    return session_has_begun(requests->session) && !session_state_is_wrong(requests->session);
}

bool local__is_fresh(const struct requests *requests)
{
    uint64_t index;
    return local__may_show_table(requests) && session_knows_read_index(requests->session, &index) &&
           replica_applied(requests->replica) >= index;
}

bool local__has_claim(const struct requests *requests, const struct claim_view *view)
{
    if (view->node != requests->step->config.id)
        return false;
    const struct handle *handle = local__handle(requests, view->handle);
    if (!handle)
        return false;
    if (view->kind == CLAIM_FCNTL)
        return local__find_fcntl(requests, handle->inode, view->owner, view->token) != NULL;
    return handle->create.token == view->token || handle->flock.token == view->token;
}

bool local__visible_claim(const struct requests *requests, const struct claim_view *view)
{
    /* A claim of an earlier daemon of this node stays visible until its lease has run out. */
    bool ours = view->node == requests->step->config.id &&
                (view->incarnation == session_incarnation(requests->session) ||
                 view->incarnation == session_previous_incarnation(requests->session));
    return !ours || local__has_claim(requests, view);
}

bool local__may_be_held(const struct requests *requests, uint64_t lock)
{
    return may_find(requests, lock, (struct span){NULL, 0}, local__visible_claim);
}

static bool is_shown(const void *requests, const struct claim_view *claim)
{
    return !local__is_hidden(requests, claim);
}

bool local__visible_file(const struct requests *requests, uint64_t lock, struct span name,
                         struct file_view *ret_view)
{
    if (!lock_table_get_file_if(requests->table, lock, name, requests->step->config.id, is_shown,
                                requests, ret_view))
        return false;
    if (ret_view->create_token && ret_view->create_node == requests->step->config.id) {
        const struct handle *handle = local__handle(requests, ret_view->create_handle);
        if (!handle || handle->create.token != ret_view->create_token)
            ret_view->create_token = 0;
    }
    return true;
}

bool local__find_file(const struct requests *requests, uint32_t name, struct file_view *ret_file)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, name);
    if (local__visible_file(requests, inode->lock, TREE_NAME(&requests->tree, inode), ret_file))
        return true;
    ret_file->create_token = 0;
    return false;
}

bool local__may_be_releasing(const struct requests *requests, const struct handle *handle)
{
    const uint64_t applied = session_applied_seq(requests->session);
    if (handle->unlink_seq > applied)
        return true;
    if (handle->create.token || (handle->flock.token && handle->flock.unlock_seq <= applied))
        return false;
    EACH_FCNTL_RECORD (record, requests, handle)
        if (record->unlock_seq <= applied)
            return false;
    return local__handle_holds(handle);
}
