/*
 * Compares everything that queries can show of a lock table with the naive model, its reference
 * implementation. Iterators are checked twice: over the whole sequence, and for one step from a
 * random position (`anywhere`), which need not exist any more.
 */
#include "naive_compare.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/sessions.h"
#include "naive_internal.h"
#include "span_of.h"

#define UNTOUCHED 0x5a5a5a5a5a5a5a5a

static uint64_t below(struct naive_compare *c, uint64_t n)
{
    c->random = c->random * 6364136223846793005u + 1442695040888963407u;
    return (c->random >> 33) % n;
}

static bool same(struct naive_compare *c, const char *what, uint64_t got, uint64_t expected)
{
    char name[41] = "";
    if (got == expected)
        return true;
    if (c->query_name)
        snprintf(name, sizeof(name), "%s", c->query_name);
    for (char *byte = name; *byte; byte++)
        *byte = *byte > ' ' && *byte < 127 ? *byte : '?';
    snprintf(c->message, sizeof(c->message),
             "%s of lock %" PRIu64 " \"%s\": %s is %" PRIu64 " (0x%" PRIx64
             ") and should be %" PRIu64 " (0x%" PRIx64 ")",
             c->query, c->query_lock, name, what, got, got, expected, expected);
    return false;
}

static bool same_process(struct naive_compare *c, const struct process *got,
                         const struct process *expected)
{
    return same(c, "pid", got->pid, expected->pid) &&
           same(c, "start", got->start, expected->start) &&
           same(c, "comm", strncmp(got->comm, expected->comm, sizeof(got->comm)) == 0, true);
}

static bool same_string(struct naive_compare *c, const char *got, size_t got_len,
                        const char *expected)
{
    return same(c, "name_len", got_len, strlen(expected)) &&
           same(c, "name", memcmp(got, expected, got_len) == 0 && got[got_len] == 0, true);
}

static void begin_query(struct naive_compare *c, const char *query, uint64_t lock, const char *name)
{
    c->query = query;
    c->query_lock = lock;
    c->query_name = name;
}

/* Each check compares one query, and returns false at the first difference. */

static bool check_counts(struct naive_compare *c)
{
    const struct naive_model *model = c->model;
    const struct lock_table_counts counts = lock_table_get_counts(c->table);
    begin_query(c, "counts", 0, NULL);
    return same(c, "locks", counts.locks, model->locks.count) &&
           same(c, "claims", counts.claims, model->claims.count) &&
           same(c, "waiters", counts.waiters, model->waiters.count) &&
           same(c, "token", counts.token, model->token) &&
           same(c, "contents_bytes", counts.contents_bytes, naive_contents_bytes(model));
}

static bool check_session_view(struct naive_compare *c, const struct session_view *view,
                               const struct naive_session *session)
{
    return same(c, "node", view->node, session->node) &&
           same(c, "incarnation", view->incarnation, session->incarnation) &&
           same(c, "seq", view->seq, session->seq) &&
           same(c, "acked", view->acked, session->acked) &&
           same(c, "boot_id", memcmp(view->boot_id, session->boot_id, BOOT_ID_BYTES) == 0, true) &&
           same(c, "file_device", view->file_device, session->file_device) &&
           same(c, "file_inode", view->file_inode, session->file_inode) &&
           same(c, "current", view->current, session->current) &&
           same(c, "ended", view->ended, session->ended) &&
           same(c, "suspect", view->suspect, session->suspect) &&
           same(c, "silent_ms", view->silent_ms, session->silent_ms) &&
           same(c, "claims_count", view->claims_count,
                naive_count_of(&c->model->claims, session)) &&
           same(c, "waiters_count", view->waiters_count,
                naive_count_of(&c->model->waiters, session));
}

static bool check_results(struct naive_compare *c, const struct naive_session *session)
{
    uint32_t window = naive_window(c->model);
    uint64_t seq = session->seq > window + 2 ? session->seq - window - 2 : 0;
    for (; seq <= session->seq + 1; seq++) {
        const struct command_result *kept = naive_result(session, seq);
        struct command_result result;
        memset(&result, 0x5a, sizeof(result));
        begin_query(c, "result (of node)", session->node, NULL);
        bool found = lock_table_get_result(c->table, session->node, seq, &result);
        if (!same(c, "found", found, kept != NULL))
            return false;
        if (!kept && !same(c, "an untouched result", result.token, UNTOUCHED))
            return false;
        if (kept && !(same(c, "error", result.error, kept->error) &&
                      same(c, "queued", result.queued, kept->queued) &&
                      same(c, "again", result.already_held, kept->already_held) &&
                      same(c, "converted", result.converted, kept->converted) &&
                      same(c, "token", result.token, kept->token) &&
                      same(c, "ttl_ms", result.ttl_ms, kept->ttl_ms) &&
                      same(c, "lock", result.lock, kept->lock) &&
                      same(c, "forced", result.forced, kept->forced)))
            return false;
    }
    return true;
}

/* Checks the walk over all sessions, whose order is unspecified, and the cluster's settings. */
static bool check_all_sessions(struct naive_compare *c)
{
    struct session_view view;
    uint32_t cursor = 0;
    size_t current = 0;
    size_t count = 0;
    begin_query(c, "walk_sessions", 0, NULL);
    while (lock_table_walk_sessions(c->table, &cursor, &view)) {
        const struct naive_session *session =
            naive_session_of(c->model, view.node, view.incarnation);
        if (session == NULL)
            return same(c, "a session that is there", false, true);
        if (!check_session_view(c, &view, session))
            return false;
        count++;
        current += view.current;
    }
    const struct settings_view settings = lock_table_get_settings(c->table);
    const struct settings_view *expected = &c->model->settings;
    return same(c, "sessions", count, c->model->sessions.count) &&
           same(c, "all within the limit", current <= c->model->limits.sessions / 2, true) &&
           same(c, "settings' ttl_ms", settings.ttl_ms, expected->ttl_ms) &&
           same(c, "election_ms", settings.election_ms, expected->election_ms) &&
           same(c, "heartbeat_ms", settings.heartbeat_ms, expected->heartbeat_ms) &&
           same(c, "max_drift_permille", settings.max_drift_permille,
                expected->max_drift_permille) &&
           same(c, "default_directory_created", settings.default_directory_created,
                expected->default_directory_created);
}

static bool check_sessions(struct naive_compare *c)
{
    for (uint64_t node = 0; node <= c->nodes + 1; node++) {
        const struct naive_session *session = naive_session(c->model, node);
        struct session_view view;
        memset(&view, 0x5a, sizeof(view));
        begin_query(c, "session (of node)", node, NULL);
        bool found = lock_table_get_session(c->table, node, &view);
        if (!same(c, "found", found, session != NULL))
            return false;
        if (!session && !same(c, "an untouched view", view.seq, UNTOUCHED))
            return false;
        if (session && !(check_session_view(c, &view, session) && check_results(c, session)))
            return false;
        struct command_result result;
        if (!session && !same(c, "a result", lock_table_get_result(c->table, node, 1, &result), 0))
            return false;
    }
    return check_all_sessions(c);
}

static bool check_lock_view(struct naive_compare *c, const struct lock_view *view,
                            const struct naive_lock *lock)
{
    const struct naive_model *model = c->model;
    uint32_t locks = 0;
    uint32_t claims = 0;
    uint32_t waiters = 0;
    for (size_t i = 0; i < model->locks.count; i++)
        locks += naive_lock_at(model, i)->parent == lock->id;
    for (size_t i = 0; i < model->claims.count; i++)
        claims += naive_claim_at(model, i)->lock == lock->id;
    for (size_t i = 0; i < model->waiters.count; i++)
        waiters += naive_waiter_at(model, i)->lock == lock->id;
    return same(c, "id", view->id, lock->id) && same(c, "parent", view->parent, lock->parent) &&
           same(c, "uid", view->uid, lock->uid) && same(c, "gid", view->gid, lock->gid) &&
           same(c, "mode", view->mode, lock->mode) && same(c, "limit", view->limit, lock->limit) &&
           same(c, "ttl_ms", view->ttl_ms, lock->ttl_ms) &&
           same(c, "delay_ms", view->delay_ms, lock->delay_ms) &&
           same(c, "release", view->release, lock->release) &&
           same(c, "last_token", view->last_token, lock->last_token) &&
           same(c, "stamp_ms", view->stamp_ms, lock->stamp_ms) &&
           same(c, "mtime_ns", view->mtime_ns, lock->mtime_ns) &&
           same(c, "locks_count", view->locks_count, locks) &&
           same(c, "claims_count", view->claims_count, claims) &&
           same(c, "waiters_count", view->waiters_count, waiters) &&
           same_string(c, view->name, view->name_len, lock->name);
}

static bool check_file_view(struct naive_compare *c, const struct file_view *view,
                            struct naive_file *file)
{
    const struct naive_model *model = c->model;
    struct span name = span_of(file->name);
    const struct naive_claim *creator = naive_creator(model, file->lock, name);
    uint32_t claims = 0;
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        claims += claim->lock == file->lock && naive_same_name(claim->name, name);
    }
    if (!file->mark)
        file->mark = view->id;
    if (file->mark > c->highest_file)
        c->highest_file = file->mark;
    if (!(same(c, "id", view->id, file->mark) &&
          same(c, "claims_count", view->claims_count, claims) &&
          same(c, "create_token", view->create_token, creator ? creator->token : 0) &&
          same(c, "content_len", view->content_len, file->content_len) &&
          same_string(c, view->name, view->name_len, file->name)))
        return false;
    if (!creator)
        return true;
    return same(c, "create_node", view->create_node, creator->node) &&
           same(c, "create_handle", view->create_handle, creator->handle) &&
           same(c, "mode", view->mode, file->mode) && same(c, "uid", view->uid, file->uid) &&
           same(c, "gid", view->gid, file->gid) &&
           same(c, "stamp_ms", view->stamp_ms, file->stamp_ms) &&
           same(c, "namespace", view->pid_namespace.pid, creator->pid_namespace.pid) &&
           same(c, "its start", view->pid_namespace.start, creator->pid_namespace.start) &&
           same_process(c, &view->process, &creator->process);
}

/* Returns the range from the first to the last byte that a claim or waiter covers. */
static struct range_view hull_of(const struct naive_claim *claim)
{
    struct range_view hull = {0};
    struct range_view range;
    for (uint64_t from = 0; from < NAIVE_BYTES && naive_range(claim, from, &range);
         from = range.end + 1) {
        hull.start = from ? hull.start : range.start;
        hull.end = range.end;
        if (range.end == UINT64_MAX)
            break;
    }
    return hull;
}

static bool check_ranges(struct naive_compare *c, const struct naive_claim *claim)
{
    uint64_t from = 0;
    struct range_view range;
    struct range_view got;
    begin_query(c, "next_range", claim->lock, claim->name);
    while (naive_range(claim, from, &range)) {
        if (!same(c, "found", lock_table_next_range(c->table, claim->token, from, &got), true) ||
            !same(c, "start", got.start, range.start) || !same(c, "end", got.end, range.end) ||
            !same(c, "mode", got.mode, range.mode))
            return false;
        if (range.end == UINT64_MAX)
            return true;
        from = range.end + 1;
    }
    return same(c, "one more", lock_table_next_range(c->table, claim->token, from, &got), false);
}

static bool check_claim_view(struct naive_compare *c, const struct claim_view *view,
                             const struct naive_claim *claim)
{
    struct range_view hull = hull_of(claim);
    const struct naive_session *session =
        naive_session_of(c->model, claim->node, claim->incarnation);
    return same(c, "token", view->token, claim->token) &&
           same(c, "node", view->node, claim->node) &&
           same(c, "handle", view->handle, claim->handle) &&
           same(c, "seq", view->seq, claim->seq) && same(c, "kind", view->kind, claim->kind) &&
           same(c, "claim_mode", view->claim_mode, claim->claim_mode) &&
           same(c, "owner", claim->kind == CLAIM_FCNTL ? view->owner : 0, claim->owner) &&
           same(c, "uid", view->uid, claim->uid) &&
           same(c, "ttl_ms", claim->token ? view->ttl_ms : 0, claim->ttl_ms) &&
           same(c, "stamp_ms", view->stamp_ms, claim->stamp_ms) &&
           same(c, "incarnation", view->incarnation, claim->incarnation) &&
           same(c, "current", view->current, session->current) &&
           same(c, "suspect", view->suspect, session->suspect) &&
           same(c, "revoked", view->revoked, claim->revoked) &&
           same(c, "slot_number", view->slot_number, claim->slot_number) &&
           same(c, "range_start", view->range_start, hull.start) &&
           same(c, "range_end", view->range_end, hull.end) &&
           same(c, "since", view->since, claim->token ? claim->since : 0) &&
           same(c, "deadlock", view->deadlock, claim->deadlock) &&
           same(c, "is_standby", view->is_standby, claim->standby) &&
           same_process(c, &view->process, &claim->process) &&
           same_string(c, view->name, view->name_len, claim->name);
}

static bool check_content(struct naive_compare *c, const struct naive_file *file)
{
    uint64_t offset = below(c, 2) ? 0 : below(c, file->content_len + 3);
    size_t size = below(c, 2) ? file->content_len : (size_t)below(c, file->content_len + 3);
    size_t left = offset < file->content_len ? file->content_len - (size_t)offset : 0;
    size_t expected = size < left ? size : left;
    char *buffer = malloc(size); /* no larger, so that a sanitizer catches an overrun */
    begin_query(c, "content", file->lock, file->name);
    size_t got = lock_table_read(c->table, file->lock, span_of(file->name), offset, buffer, size);
    bool ok = same(c, "bytes read", got, expected) &&
              (expected == 0 ||
               same(c, "content", memcmp(buffer, file->content + offset, expected) == 0, true));
    free(buffer);
    return ok;
}

/* Checks the iteration over a lock's child locks: all in order, and then one step from a random
 * id. */

static bool check_child_locks(struct naive_compare *c, uint64_t lock)
{
    const struct naive_model *model = c->model;
    uint64_t after = 0;
    uint64_t anywhere = below(c, model->highest_lock + 2);
    uint64_t from_anywhere = 0; /* expected result of a step from `anywhere` */
    struct lock_view view;
    for (size_t i = 0; i < model->locks.count; i++) {
        const struct naive_lock *child = naive_lock_at(model, i);
        if (child->parent != lock)
            continue;
        begin_query(c, "next_lock", lock, child->name);
        if (!same(c, "found", lock_table_next_lock(c->table, lock, after, &view), true) ||
            !check_lock_view(c, &view, child))
            return false;
        after = child->id;
        if (child->id > anywhere && !from_anywhere)
            from_anywhere = child->id;
    }
    begin_query(c, "next_lock", lock, "");
    if (!same(c, "one more", lock_table_next_lock(c->table, lock, after, &view), false))
        return false;
    begin_query(c, "next_lock from anywhere", lock, "");
    bool found = lock_table_next_lock(c->table, lock, anywhere, &view);
    return same(c, "id", found ? view.id : 0, from_anywhere);
}

static bool check_files(struct naive_compare *c, uint64_t lock)
{
    const struct naive_model *model = c->model;
    uint64_t after = 0;
    uint64_t anywhere = below(c, c->highest_file + 2);
    uint64_t from_anywhere = 0; /* expected result of a step from `anywhere` */
    struct file_view view;
    for (size_t i = 0; i < model->files.count; i++) {
        struct naive_file *file = naive_file_at(model, i);
        if (file->lock != lock || !naive_is_claimed(model, lock, file->name))
            continue;
        begin_query(c, "next_file", lock, file->name);
        if (!same(c, "found", lock_table_next_file(c->table, lock, after, &view), true) ||
            !check_file_view(c, &view, file) || !check_content(c, file))
            return false;
        after = view.id;
        if (view.id > anywhere && !from_anywhere)
            from_anywhere = view.id;
    }
    begin_query(c, "next_file", lock, "");
    if (!same(c, "one more", lock_table_next_file(c->table, lock, after, &view), false))
        return false;
    begin_query(c, "next_file from anywhere", lock, "");
    bool found = lock_table_next_file(c->table, lock, anywhere, &view);
    return same(c, "id", found ? view.id : 0, from_anywhere);
}

static bool check_claims(struct naive_compare *c, uint64_t lock)
{
    const struct naive_model *model = c->model;
    uint64_t after = 0;
    uint64_t anywhere = below(c, model->token + 2);
    uint64_t from_anywhere = 0; /* expected result of a step from `anywhere` */
    struct claim_view view;
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->lock != lock)
            continue;
        begin_query(c, "next_claim", lock, claim->name);
        if (!same(c, "found", lock_table_next_claim(c->table, lock, after, &view), true) ||
            !check_claim_view(c, &view, claim))
            return false;
        begin_query(c, "get_claim", lock, claim->name);
        if (!same(c, "found", lock_table_get_claim(c->table, lock, claim->token, &view), true) ||
            !check_claim_view(c, &view, claim) || !check_ranges(c, claim))
            return false;
        after = view.token;
        if (view.token > anywhere && !from_anywhere)
            from_anywhere = claim->token;
    }
    begin_query(c, "next_claim", lock, "");
    if (!same(c, "one more", lock_table_next_claim(c->table, lock, after, &view), false))
        return false;
    begin_query(c, "next_claim from anywhere", lock, "");
    bool found = lock_table_next_claim(c->table, lock, anywhere, &view);
    return same(c, "token", found ? view.token : 0, from_anywhere);
}

static bool check_waiters(struct naive_compare *c, uint64_t lock)
{
    const struct naive_model *model = c->model;
    uint64_t after = 0;
    uint64_t anywhere = below(c, c->highest_position + 2);
    uint64_t from_anywhere = 0; /* expected result of a step from `anywhere` */
    struct claim_view view;
    for (size_t i = 0; i < model->waiters.count; i++) {
        struct naive_claim *waiter = naive_waiter_at(model, i);
        if (waiter->lock != lock)
            continue;
        begin_query(c, "next_waiter", lock, waiter->name);
        if (!same(c, "found", lock_table_next_waiter(c->table, lock, after, &view), true) ||
            !check_claim_view(c, &view, waiter))
            return false;
        struct claim_view by_token;
        if (!same(c, "a waiter as a claim", lock_table_get_claim(c->table, lock, 0, &by_token),
                  false))
            return false;
        if (!waiter->mark)
            waiter->mark = view.position;
        if (!same(c, "position", view.position, waiter->mark))
            return false;
        after = view.position;
        if (view.position > anywhere && !from_anywhere)
            from_anywhere = view.position;
    }
    begin_query(c, "next_waiter", lock, "");
    if (!same(c, "one more", lock_table_next_waiter(c->table, lock, after, &view), false))
        return false;
    begin_query(c, "next_waiter from anywhere", lock, "");
    bool found = lock_table_next_waiter(c->table, lock, anywhere, &view);
    return same(c, "position", found ? view.position : 0, from_anywhere);
}

/* Checks that a claim can also be found by its handle and by its token. */
static bool check_found(struct naive_compare *c, const struct naive_claim *claim)
{
    const struct naive_session *session =
        naive_session_of(c->model, claim->node, claim->incarnation);
    struct claim_view view;
    if (!claim->token)
        return true;
    begin_query(c, "find_claim", claim->lock, claim->name);
    bool found = lock_table_find_claim(c->table, claim->node, claim->handle, claim->seq, &view);
    if (session->current && (!same(c, "found", found, claim->seq != 0) ||
                             (found && !check_claim_view(c, &view, claim))))
        return false;
    begin_query(c, "find_token", claim->lock, claim->name);
    return same(c, "found", lock_table_find_token(c->table, claim->token, &view), true) &&
           check_claim_view(c, &view, claim);
}

static bool next_of(struct naive_compare *c, const struct naive_session *session, bool waits,
                    uint64_t after, struct claim_view *ret_view)
{
    return waits ? lock_table_next_waiter_of(c->table, session->node, session->incarnation, after,
                                             ret_view)
                 : lock_table_next_claim_of(c->table, session->node, session->incarnation, after,
                                            ret_view);
}

/* Checks the iteration over a session's claims or, with `waits`, its waiters. */
static bool check_walk_of(struct naive_compare *c, const struct naive_session *session, bool waits)
{
    const struct naive_list *list = waits ? &c->model->waiters : &c->model->claims;
    uint64_t after = 0;
    uint64_t anywhere = below(c, (waits ? c->highest_position : c->model->token) + 2);
    uint64_t from_anywhere = 0; /* expected result of a step from `anywhere` */
    struct claim_view view;
    for (size_t i = 0; i < list->count; i++) {
        const struct naive_claim *claim = list->items[i];
        if (claim->node != session->node || claim->incarnation != session->incarnation)
            continue;
        begin_query(c, waits ? "next_waiter_of" : "next_claim_of", claim->lock, claim->name);
        if (!same(c, "found", next_of(c, session, waits, after, &view), true) ||
            !check_claim_view(c, &view, claim) || !check_found(c, claim))
            return false;
        after = view.position;
        if (view.position > anywhere && !from_anywhere)
            from_anywhere = view.position;
    }
    begin_query(c, waits ? "next_waiter_of" : "next_claim_of", session->node, "");
    if (!same(c, "one more", next_of(c, session, waits, after, &view), false))
        return false;
    bool found = next_of(c, session, waits, anywhere, &view);
    return same(c, "from anywhere", found ? view.position : 0, from_anywhere);
}

static bool check_walks_of(struct naive_compare *c)
{
    for (size_t i = 0; i < c->model->sessions.count; i++) {
        const struct naive_session *session = naive_session_at(c->model, i);
        if (!check_walk_of(c, session, false) || !check_walk_of(c, session, true))
            return false;
    }
    struct claim_view view;
    begin_query(c, "what never was", 0, "");
    return same(c, "next_claim_of", lock_table_next_claim_of(c->table, 1, 1, 0, &view), false) &&
           same(c, "next_waiter_of", lock_table_next_waiter_of(c->table, 1, 1, 0, &view), false) &&
           same(c, "find_token", lock_table_find_token(c->table, c->model->token + 1, &view),
                false) &&
           same(c, "find_claim", lock_table_find_claim(c->table, 1, 1, UINT64_MAX, &view), false);
}

static bool check_delay_view(struct naive_compare *c, const struct delay_view *view,
                             const struct naive_delay *delay)
{
    return same(c, "id", view->id, delay->id) && same(c, "lock", view->lock, delay->lock) &&
           same(c, "delay_ms", view->delay_ms, delay->delay_ms) &&
           same(c, "stamp_ms", view->stamp_ms, delay->stamp_ms) &&
           same_string(c, view->name, view->name_len, delay->name);
}

static bool check_delays(struct naive_compare *c)
{
    const struct naive_model *model = c->model;
    uint64_t after = 0;
    uint64_t anywhere = below(c, model->highest_delay + 2);
    uint64_t from_anywhere = 0; /* expected result of a step from `anywhere` */
    struct delay_view view;
    for (size_t i = 0; i < model->delays.count; i++) {
        const struct naive_delay *delay = naive_delay_at(model, i);
        begin_query(c, "next_delay", delay->lock, delay->name);
        if (!same(c, "found", lock_table_next_delay_in(c->table, 0, after, &view), true) ||
            !check_delay_view(c, &view, delay))
            return false;
        after = view.id;
        if (view.id > anywhere && !from_anywhere)
            from_anywhere = view.id;
    }
    begin_query(c, "next_delay", 0, "");
    memset(&view, 0x5a, sizeof(view));
    if (!same(c, "one more", lock_table_next_delay_in(c->table, 0, after, &view), false) ||
        !same(c, "an untouched view", view.id, UNTOUCHED))
        return false;
    begin_query(c, "next_delay from anywhere", 0, "");
    bool found = lock_table_next_delay_in(c->table, 0, anywhere, &view);
    return same(c, "id", found ? view.id : 0, from_anywhere);
}

/* Checks that the walk visits each lock exactly once, in any order. */
static bool check_walk(struct naive_compare *c)
{
    const struct naive_model *model = c->model;
    bool *seen = calloc(model->locks.count, sizeof(*seen));
    uint32_t cursor = 0;
    uint64_t id;
    size_t count = 0;
    bool ok = true;
    while (ok && (id = lock_table_walk(c->table, &cursor)) != 0) {
        size_t i = 0;
        begin_query(c, "walk", id, "");
        while (i < model->locks.count && naive_lock_at(model, i)->id != id)
            i++;
        ok = same(c, "a lock that is there", i < model->locks.count, true) &&
             same(c, "seen before", seen[i], false);
        if (ok)
            seen[i] = true;
        count++;
    }
    free(seen);
    return ok && same(c, "locks", count, model->locks.count);
}

/* An arbitrary filter for the conflict queries: it rejects claims whose token is a multiple of
 * `*context`. */
static bool is_no_multiple(const void *context, const struct claim_view *claim)
{
    const uint64_t *but = context;
    return claim->token % *but != 0;
}

static bool check_obstacles_of(struct naive_compare *c, uint64_t lock, struct span name,
                               const struct fcntl_request *request)
{
    struct claim_view before = {0};
    for (size_t n = 0;; n++) {
        struct naive_obstacle obstacle;
        struct claim_view view;
        bool expected = naive_obstacle(c->model, lock, name, request, n, &obstacle);
        memset(&view, 0x5a, sizeof(view));
        begin_query(c, "get_obstacle", lock, expected ? obstacle.claim->name : "(none)");
        bool found =
            lock_table_get_obstacle(c->table, lock, name, request, n ? &before : NULL, &view);
        c->obstacles += expected;
        c->free_ways += !expected && n == 0;
        if (!same(c, "found", found, expected))
            return false;
        if (!expected)
            return same(c, "an untouched view", view.token, UNTOUCHED);
        if (!same(c, "token", view.token, obstacle.claim->token) ||
            !same(c, "range_start", view.range_start, obstacle.start) ||
            !same(c, "range_end", view.range_end, obstacle.end) ||
            !same(c, "claim_mode", view.claim_mode, obstacle.mode))
            return false;
        before = view;
        view.claim_mode = obstacle.claim->claim_mode;
        view.range_start = hull_of(obstacle.claim).start;
        view.range_end = hull_of(obstacle.claim).end;
        if (!check_claim_view(c, &view, obstacle.claim))
            return false;
    }
}

static bool check_obstacle(struct naive_compare *c)
{
    const struct naive_model *model = c->model;
    uint64_t lock = naive_lock_at(model, below(c, model->locks.count))->id;
    struct span name = c->names[below(c, c->names_count)];
    uint64_t node = below(c, c->nodes) + 1;
    uint64_t handle = below(c, 5);
    uint64_t owner = below(c, 5);
    enum claim_mode mode = below(c, 2) ? CLAIM_SHARED : CLAIM_EXCLUSIVE;
    if (model->claims.count && below(c, 10)) {
        const struct naive_claim *at = naive_claim_at(model, below(c, model->claims.count));
        const struct naive_claim *by = naive_claim_at(model, below(c, model->claims.count));
        if (below(c, 2)) /* often ask as an owner that already has a claim there */
            by = at;
        lock = at->lock;
        name = span_of(at->name);
        node = by->node;
        if (below(c, 2))
            handle = by->handle;
        if (below(c, 2))
            owner = by->owner;
    }
    if (below(c, 50) == 0)
        lock = model->highest_lock + 1;
    begin_query(c, "is_taken", lock, "");
    if (!same(c, mode == CLAIM_SHARED ? "shared" : "exclusive",
              lock_table_is_taken(c->table, lock, name, mode),
              naive_is_taken(model, lock, name, mode)))
        return false;
    struct fcntl_request request = {
        .node = node, .handle = handle, .owner = owner, .mode = mode, .end = UINT64_MAX};
    if (below(c, 2)) {
        request.start = below(c, NAIVE_BYTES);
        request.end = request.start + below(c, NAIVE_BYTES - request.start);
        if (request.end == NAIVE_BYTES - 1)
            request.end = UINT64_MAX;
    }
    const struct naive_lock *in = naive_lock(model, lock);
    uint64_t but = 2 + below(c, 3);
    begin_query(c, "fits_beside", lock, "");
    if (in && in->limit &&
        !same(c, mode == CLAIM_SHARED ? "shared" : "exclusive",
              lock_table_fits_beside(c->table, lock, name, &request, is_no_multiple, &but),
              naive_fits_beside(model, lock, name, &request, but)))
        return false;
    return check_obstacles_of(c, lock, name, &request);
}

/* Checks that file ids increase in order of creation, across all locks. */
static bool check_file_ids(struct naive_compare *c)
{
    uint64_t before = 0;
    begin_query(c, "files", 0, "");
    for (size_t i = 0; i < c->model->files.count; i++) {
        uint64_t id = naive_file_at(c->model, i)->mark;
        if (id == 0)
            continue; /* the file has only had waiters, so its id is not known yet */
        if (!same(c, "an id above the one before", id > before, true))
            return false;
        before = id;
    }
    return true;
}

/* Checks that queue positions increase in order of arrival, across all locks. */
static bool check_positions(struct naive_compare *c)
{
    uint64_t before = 0;
    begin_query(c, "waiters", 0, "");
    for (size_t i = 0; i < c->model->waiters.count; i++) {
        uint64_t position = naive_waiter_at(c->model, i)->mark;
        if (!same(c, "a position above the one before", position > before, true))
            return false;
        before = position;
    }
    if (before > c->highest_position)
        c->highest_position = before;
    return true;
}

/* Lookups of a name, which may find a lock, a file or nothing. */
/* Checks the iteration over the claims on one file, newest first. */
static bool check_claims_on(struct naive_compare *c, uint64_t lock, struct span name)
{
    uint64_t before = 0;
    struct claim_view view;
    for (size_t i = c->model->claims.count; i-- > 0;) {
        const struct naive_claim *claim = naive_claim_at(c->model, i);
        if (claim->lock != lock || strlen(claim->name) != name.len ||
            memcmp(claim->name, name.data, name.len) != 0)
            continue;
        begin_query(c, "prev_claim_on", lock, claim->name);
        if (!same(c, "found", lock_table_prev_claim_on(c->table, lock, name, before, &view),
                  true) ||
            !check_claim_view(c, &view, claim))
            return false;
        before = view.token;
    }
    begin_query(c, "prev_claim_on", lock, "");
    return same(c, "one more", lock_table_prev_claim_on(c->table, lock, name, before, &view),
                false);
}

static bool check_name(struct naive_compare *c, uint64_t lock, struct span name)
{
    const struct naive_lock *child = naive_child(c->model, lock, name);
    struct naive_file *file = naive_file(c->model, lock, name);
    struct file_view view;
    memset(&view, 0x5a, sizeof(view));
    begin_query(c, "find", lock, NULL);
    if (!same(c, "id", lock_table_find(c->table, lock, name), child ? child->id : 0))
        return false;
    if (!check_claims_on(c, lock, name))
        return false;
    begin_query(c, "get_file", lock, file ? file->name : "(none)");
    if (!same(c, "found", lock_table_get_file(c->table, lock, name, &view), file != NULL))
        return false;
    if (file)
        return check_file_view(c, &view, file);
    char byte;
    return same(c, "an untouched view", view.id, UNTOUCHED) &&
           same(c, "bytes read", lock_table_read(c->table, lock, name, 0, &byte, 1), 0);
}

/* Checks that no query finds anything in a lock that does not exist. */
static bool check_no_lock(struct naive_compare *c, uint64_t lock)
{
    struct lock_view view;
    struct file_view file;
    struct claim_view claim;
    memset(&view, 0x5a, sizeof(view));
    begin_query(c, "absence", lock, "");
    return same(c, "get_lock", lock_table_get_lock(c->table, lock, &view), false) &&
           same(c, "an untouched view", view.id, UNTOUCHED) &&
           same(c, "next_lock", lock_table_next_lock(c->table, lock, 0, &view), false) &&
           same(c, "next_file", lock_table_next_file(c->table, lock, 0, &file), false) &&
           same(c, "next_claim", lock_table_next_claim(c->table, lock, 0, &claim), false) &&
           same(c, "next_waiter", lock_table_next_waiter(c->table, lock, 0, &claim), false) &&
           check_name(c, lock, span_of("a"));
}

static bool check_lock(struct naive_compare *c, const struct naive_lock *lock)
{
    struct lock_view view;
    begin_query(c, "get_lock", lock->id, lock->name);
    if (!same(c, "found", lock_table_get_lock(c->table, lock->id, &view), true) ||
        !check_lock_view(c, &view, lock) || !check_child_locks(c, lock->id) ||
        !check_claims(c, lock->id) || !check_waiters(c, lock->id))
        return false;
    for (uint32_t i = 0; i < 3; i++) {
        uint64_t n = below(c, c->names_count);
        if (!check_name(c, lock->id, c->names[n]))
            return false;
    }
    return true;
}

bool naive_compare(struct naive_compare *c)
{
    const struct naive_model *model = c->model;
    if (!check_counts(c) || !check_sessions(c))
        return false;
    for (size_t i = 0; i < model->locks.count; i++) {
        if (!check_lock(c, naive_lock_at(model, i)) || !check_files(c, naive_lock_at(model, i)->id))
            return false;
    }
    uint64_t id = below(c, model->highest_lock + 3);
    if (!naive_lock(model, id) && !check_no_lock(c, id))
        return false;
    for (int i = 0; i < 2; i++) {
        if (!check_obstacle(c))
            return false;
    }
    return check_walks_of(c) && check_delays(c) && check_walk(c) && check_file_ids(c) &&
           check_positions(c);
}
