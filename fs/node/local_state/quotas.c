/*
 * Enforces the per-user quotas on this node's limited resources (fs/base/quota.h), and counts and
 * logs the refusals.
 *
 * Commands, requests that wait for a linearizable read, and claims are all charged to one quota,
 * because each claim, and each request for one, reserves room for the commands that will release
 * it.
 */

#include "local.h"

enum { TRIM_EVERY_MS = 1000 };

void local__quota_layout(struct requests *requests, struct arena *arena,
                         const struct node_limits *limits)
{
    quota_layout(&requests->open_files, arena, limits->handles);
    quota_layout(&requests->fcntl_hole_quota, arena, limits->handles);
    quota_layout(&requests->control_files, arena, LIMIT_CONTROL_READERS);
}

static const struct quota *quota_of(const struct requests *requests, enum node_resource what)
{
    return what == NODE_OPEN_FILES      ? &requests->open_files
           : what == NODE_CONTROL_FILES ? &requests->control_files
           : what == NODE_COMMANDS      ? session_commands(requests->session)
                                        : &requests->tree.quota;
}

const char *local__resource_label(enum node_resource what)
{
    static const char *const labels[NODE_TABLE_POOL] = {
        [NODE_OPEN_FILES] = "open_handles", [NODE_CONTROL_FILES] = "control_readers",
        [NODE_COMMANDS] = "commands",       [NODE_INODES] = "inodes",
        [NODE_REQUESTS] = "requests",
    };
    return what < NODE_TABLE_POOL ? labels[what]
                                  : lock_table_pool_names(what - NODE_TABLE_POOL)->label;
}

/* The content of .lockfs/users */

static void add_use(struct text *lines, uint32_t account, enum node_resource what, uint32_t used)
{
    if (!used)
        return;
    text_number(lines, account);
    text_string(lines, what < NODE_TABLE_POOL ? " node " : " cluster ");
    text_string(lines, local__resource_label(what));
    text_string(lines, " ");
    text_number(lines, used);
    text_string(lines, "\n");
}

/* `*key` is the position in the listing. Its upper 32 bits select the resource, and its lower 32
 * bits are a cursor over the users of that resource. */
bool local__next_user(const struct requests *requests, uint64_t *key, struct text *lines)
{
    uint32_t what = (uint32_t)(*key >> 32);
    uint32_t cursor = (uint32_t)*key;
    uint32_t account;
    while (what < NODE_REQUESTS && !quota_walk(quota_of(requests, what), &cursor, &account)) {
        what++;
        cursor = 0;
    }
    if (what < NODE_REQUESTS)
        add_use(lines, account, what, quota_used_by(quota_of(requests, what), account));
    else if (!lock_table_walk_accounts(requests->table, &cursor, &account))
        return false;
    else
        for (uint32_t pool = 0; pool < TABLE_POOLS; pool++)
            add_use(lines, account, NODE_TABLE_POOL + pool,
                    lock_table_used_by(requests->table, account, pool));
    *key = (uint64_t)what << 32 | cursor;
    return true;
}

/* Counting and logging refusals */

static void log_refusal(struct requests *requests)
{
    step_notice(requests->step, requests->refused);
    requests->refused.refusals = 0;
    requests->refusal_logged_ms = requests->step->now_ms;
}

static bool logged_refusal_lately(const struct requests *requests)
{
    return requests->refusal_logged_ms &&
           requests->step->now_ms < requests->refusal_logged_ms + LIMIT_QUOTA_NOTICE_MS;
}

void requests_refused(struct requests *requests, enum node_resource what, uint32_t account,
                      uint32_t used, const struct process *process)
{
    requests->counts.over_quota[what]++;
    requests->refused = (struct node_notice){.type = NODE_NOTICE_OVER_QUOTA,
                                             .process = *process,
                                             .uid = account,
                                             .what = what,
                                             .used = used,
                                             .refusals = requests->refused.refusals + 1};
    if (!logged_refusal_lately(requests))
        log_refusal(requests);
}

void local__note_table_refusal(struct requests *requests, const struct command *command,
                               enum table_pool pool)
{
    requests_refused(requests, NODE_TABLE_POOL + (int)pool, command->account,
                     lock_table_used_by(requests->table, command->account, pool),
                     &command->process);
}

void local__quota_tick(struct requests *requests)
{
    if (!requests->refused.refusals)
        return;
    if (logged_refusal_lately(requests))
        step_arm_timer(requests->step, requests->refusal_logged_ms + LIMIT_QUOTA_NOTICE_MS);
    else
        log_refusal(requests);
}

bool local__admit(struct requests *requests, struct requester requester, enum node_resource what,
                  uint32_t count)
{
    const struct quota *quota = quota_of(requests, what);
    if (quota_allows(quota, requester.account, count))
        return true;
    requests_refused(requests, what, requester.account, quota_used_by(quota, requester.account),
                     requester.process);
    return false;
}

/* The quota of commands */

void local__recount_commands(struct requests *requests)
{
    session_clear_room(requests->session);
    EACH_REQUEST (request, requests, requests->reading, in_list)
        session_take_room(requests->session, request->account, request->saved_len);
}

/* Limiting the number of inodes */

/* Whether it is time to have the kernel forget the inodes of the files that were closed after a
 * peak. It keeps them until it runs short of memory, and the node must keep their records (rule
 * C35). */
static bool wants_trim_after_peak(struct requests *requests)
{
    const uint32_t open = requests->handles.used;
    const uint64_t due_ms = requests->trimmed_ms + LIMIT_RECLAIM_EVERY_MS;
    if (requests->peak_handles < open)
        requests->peak_handles = open;
    if (requests->peak_handles - open < open / 8 + LIMIT_CLOSED_UNTRIMMED)
        return false;
    if (!requests->trimmed_ms || requests->step->now_ms >= due_ms)
        return true;
    step_arm_timer(requests->step, due_ms);
    return false;
}

void local__trim_inodes(struct requests *requests)
{
    const uint64_t used = requests->tree.inodes.used;
    const struct tree_refusal refused = requests->tree.refused;
    const bool is_wanted =
        wants_trim_after_peak(requests) || refused.account || requests->announcements.wants_trim;
    const uint64_t most = requests->tree.inodes.capacity - requests->tree.inodes.capacity / 4;
    if (2 * used < requests->trim_from)
        /* Lower the threshold after the kernel forgot many inodes. */
        requests->trim_from = 2 * used;
    if (requests->trim_from < LIMIT_INODES_UNTRIMMED)
        requests->trim_from = LIMIT_INODES_UNTRIMMED;
    if (refused.account)
        requests_refused(requests, NODE_INODES, refused.account,
                         quota_used_by(&requests->tree.quota, refused.account), &refused.process);
    requests->tree.refused.account = 0;
    if ((used < requests->trim_from && !is_wanted) ||
        (requests->trimmed_ms && requests->step->now_ms < requests->trimmed_ms + TRIM_EVERY_MS))
        return;
    const struct node_action action = {.type = NODE_ACTION_TRIM};
    step_emit(requests->step, &action);
    requests->trimmed_ms = requests->step->now_ms;
    requests->peak_handles = requests->handles.used;
    requests->announcements.wants_trim = false;
    requests->trim_from = 2 * used < most ? 2 * used : most;
}
