/*
 * Makes flock(2) of a lock directory acquire the cluster-wide lock (rule A7).
 *
 * The kernel grants flock of a directory by itself, without asking the daemon. A caller that opens
 * a lock directory in order to flock it is therefore *redirected* to a regular file in that
 * directory, named `flock`.
 *
 * The caller's OPENDIR is answered with ESTALE, after which the kernel resolves the path once more.
 * For this thread only, a lock such as `backup` then appears as a symbolic link to `backup/flock`.
 * Once the link is read, `backup` is the directory again, and `flock` exists in it even if nobody
 * holds it. The detour through a link puts the directory back into the kernel's cache at once.
 * Until then it would count as removed for processes that use it as their working directory or
 * through a bind mount.
 *
 * Nothing here can grant a lock. If a redirect goes wrong, open(2) fails.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "operations.h"

static const struct span flock_name = {NAMES_LOCK_FILE, sizeof NAMES_LOCK_FILE - 1};

/* A redirect identifies its lock by name rather than by id, because the lock may be recreated
 * before the kernel resolves the path again. */
static uint64_t name_hash(uint64_t parent, struct span name)
{
    return hash_bytes(hash_number(parent), name.data, name.len);
}

/* Returns the thread's redirect if it is in this state, and NULL otherwise. */
static struct redirect *find_redirect(struct requests *requests, uint32_t thread,
                                      enum redirect_state state)
{
    struct recent_table *redirects = &requests->operations->redirects;
    struct redirect *redirect =
        recent_has(redirects, thread) ? recent_put(redirects, thread) : NULL;
    return redirect && redirect->state == state ? redirect : NULL;
}

static void note_deadline(struct operations_part *part, const struct redirect *redirect)
{
    if (!part->redirects_due_ms || redirect->until_ms < part->redirects_due_ms)
        part->redirects_due_ms = redirect->until_ms;
}

/* Restarts the timeout of a redirect. Until the file has been found, the timeout includes the time
 * that a lookup may have to wait. */
static void renew(struct requests *requests, struct redirect *redirect)
{
    redirect->until_ms =
        requests->step->now_ms + LIMIT_REDIRECT_IDLE_MS +
        (redirect->state == REDIRECT_FOUND ? 0 : requests->step->config.op_timeout_ms);
    note_deadline(requests->operations, redirect);
    step_arm_timer(requests->step, redirect->until_ms);
}

static void advance(struct requests *requests, struct redirect *redirect, enum redirect_state state)
{
    assert(state == redirect->state + 1);
    redirect->state = state;
    renew(requests, redirect);
}

static bool can_redirect(const struct requests *requests, const struct lock_view *lock)
{
    return lock->release != RELEASE_NEVER &&
           !lock_table_find(requests->table, lock->id, flock_name);
}

/* Whether something is mounted under the lock's directory. `submounts` lists the mount points
 * inside lockfs, as NUL-terminated paths. */
static bool has_submount(struct requests *requests, uint64_t lock, struct span submounts)
{
    struct text path = {.data = requests->data, .size = NODE_DATA_BYTES};
    lock_table_add_lock_path(requests->table, lock, &path);
    for (size_t at = 0; at < submounts.len; at += strlen(submounts.data + at) + 1)
        if (submounts.len - at > path.len && memcmp(submounts.data + at, path.data, path.len) == 0)
            return true;
    return false;
}

int operations__open_to_flock(struct requests *requests, const struct node_request *request,
                              const struct lock_view *lock)
{
    /* If the thread repeats its OPENDIR without having followed the link, the redirect has failed,
     * and the open is refused. That happens with a path such as "." or the top of a bind mount,
     * which reaches the directory without a lookup. */
    const bool has_failed = find_redirect(requests, request->thread, REDIRECT_LINK) != NULL;
    recent_forget(&requests->operations->redirects, request->thread);
    if (has_failed || !can_redirect(requests, lock))
        return local__refuse_directory_lock(requests, request, lock->id, (struct span){NULL, 0});
    if (!local__may_claim(lock, request))
        return -EACCES;
    if (!request->open.submounts.data)
        return -ERESTART;
    if (has_submount(requests, lock->id, request->open.submounts)) {
        const struct node_notice notice = {.type = NODE_NOTICE_SUBMOUNT,
                                           .process = request->process};
        local__notice(requests, &notice, lock->id, (struct span){NULL, 0});
        return -EBUSY;
    }
    struct redirect *redirect = recent_put(&requests->operations->redirects, request->thread);
    redirect->name = name_hash(lock->parent, (struct span){lock->name, lock->name_len});
    redirect->process = request->process;
    advance(requests, redirect, REDIRECT_LINK);
    return -ESTALE;
}

bool operations__shows_link(struct requests *requests, const struct node_request *request,
                            uint64_t lock)
{
    const struct redirect *redirect = find_redirect(requests, request->thread, REDIRECT_LINK);
    struct lock_view view;
    return redirect && lock_table_get_lock(requests->table, lock, &view) &&
           redirect->name == name_hash(view.parent, request->name) && can_redirect(requests, &view);
}

int operations__readlink_redirect(struct requests *requests, const struct node_request *request)
{
    struct text target = {.data = requests->data, .size = NODE_DATA_BYTES};
    struct redirect *redirect = find_redirect(requests, request->thread, REDIRECT_LINK);
    struct lock_view lock;
    if (!(request->inode & TREE_LINK))
        return -EINVAL;
    if (!lock_table_get_lock(requests->table, tree_inode(&requests->tree, request->inode)->lock,
                             &lock))
        return -ENOENT;
    if (redirect) {
        redirect->lock = lock.id;
        advance(requests, redirect, REDIRECT_FILE);
    }
    text_add(&target, (struct span){lock.name, lock.name_len});
    text_string(&target, "/" NAMES_LOCK_FILE);
    return local__reply_data(requests, request->slot, (struct span){target.data, target.len});
}

bool operations__shows_lock_file(struct requests *requests, const struct node_request *request,
                                 uint64_t lock)
{
    struct redirect *redirect = find_redirect(requests, request->thread, REDIRECT_FILE);
    /* Also accept a repeated lookup of `flock`. The kernel looks a name up again if the first
     * answer contradicts its cache. */
    if (!redirect)
        redirect = find_redirect(requests, request->thread, REDIRECT_FOUND);
    if (!redirect || redirect->lock != lock || !text_equals(request->name, NAMES_LOCK_FILE))
        return false;
    if (redirect->state == REDIRECT_FILE)
        advance(requests, redirect, REDIRECT_FOUND);
    return true;
}

void operations__follow_redirect(struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = find_redirect(requests, request->thread, REDIRECT_FOUND)
                                           ? tree_inode(&requests->tree, request->inode)
                                           : NULL;
    if (inode && inode->is_file)
        recent_forget(&requests->operations->redirects, request->thread);
}

/* Drops a redirect that has timed out, and logs a notice if the file was found but never opened.
 * That happens if the path ends with a slash, because the kernel then rejects a regular file
 * without a further request. */
static void give_up(struct requests *requests, const struct redirect *redirect)
{
    const struct node_notice notice = {.type = NODE_NOTICE_DIRECTORY_LOCK,
                                       .process = redirect->process};
    struct lock_view lock;
    if (redirect->state == REDIRECT_FOUND &&
        lock_table_get_lock(requests->table, redirect->lock, &lock))
        local__notice(requests, &notice, lock.id, (struct span){NULL, 0});
    recent_forget(&requests->operations->redirects, redirect->recent.key);
}

void operations__redirects_tick(struct requests *requests)
{
    struct operations_part *part = requests->operations;
    if (part->redirects_due_ms && part->redirects_due_ms <= requests->step->now_ms) {
        part->redirects_due_ms = 0;
        EACH_IN_LIST (struct redirect, redirect, &part->redirects.items, part->redirects.in_order,
                      recent.in_order) {
            if (redirect->until_ms <= requests->step->now_ms)
                give_up(requests, redirect);
            else
                note_deadline(part, redirect);
        }
    }
    step_arm_timer(requests->step, part->redirects_due_ms);
}

void operations__resume_redirects(struct requests *requests)
{
    struct recent_table *redirects = &requests->operations->redirects;
    EACH_IN_LIST (struct redirect, redirect, &redirects->items, redirects->in_order,
                  recent.in_order)
        renew(requests, redirect);
}
