/*
 * Formats a claim, a waiter, a lockfile or a delay as a line of `holders` or `waiters`, and decides
 * who may see such lines. A *delay* is a period in which a lock is granted to nobody.
 */
#include <string.h>

#include "control.h"

const char *control__claim_mode(const struct claim_view *view)
{
    return view->manual ? "manual" : view->claim_mode == CLAIM_SHARED ? "shared" : "exclusive";
}

bool control__may_read_holders(const struct requests *requests, const struct node_request *request,
                               uint64_t id)
{
    struct lock_view lock;
    bool may = lock_table_get_lock(requests->table, id, &lock) &&
               local__has_right(&lock, request, NODE_RIGHT_TO_READ);
    for (; may && id; id = lock.parent)
        may = lock_table_get_lock(requests->table, id, &lock) &&
              local__has_right(&lock, request, NODE_RIGHT_TO_SEARCH);
    return may;
}

bool control__may_see(const struct requests *requests, const struct node_request *request,
                      uint32_t uid, uint64_t lock)
{
    return !request->uid || request->uid == requests->step->config.uid || request->uid == uid ||
           control__may_read_holders(requests, request, lock);
}

const char *control__node_name(const struct requests *requests, uint64_t id)
{
    const struct member_names *stored = requests->step->config.stored_names;
    const char *name =
        member_names_are_newer(stored, requests->table) ? member_names_get(stored, id) : NULL;
    return name ? name : lock_table_member_name(requests->table, id);
}

void control__add_node(const struct requests *requests, struct text *text, uint64_t id)
{
    const char *name = control__node_name(requests, id);
    if (name)
        text_string(text, name);
    else
        text_number(text, id);
}

void control__add_claim_node(const struct requests *requests, struct text *text,
                             const struct claim_view *view)
{
    if (view->manual)
        text_field(text, (struct span){view->manual->node, strlen(view->manual->node)});
    else
        control__add_node(requests, text, view->node);
}

void control__add_place(const struct rendering *file, struct text *line, const char *word)
{
    char buffer[LIMIT_DEPTH * (LIMIT_NAME_BYTES + 1) + 1];
    struct text path = {.data = buffer, .size = sizeof buffer};
    if (file->naming != NAMING_LISTED)
        return;
    lock_table_add_lock_path(file->requests->table, file->lock->id, &path);
    if (path.len)
        path.len--; /* drop the trailing slash */
    text_string(line, word);
    text_string(line, " /");
    text_field(line, (struct span){path.data, path.len});
    text_string(line, " ");
}

/* Adds the column with the file name. `name` is empty for a delay that applies to a whole lock. */
static void add_file(const struct rendering *file, struct text *line, struct span name)
{
    char shown[LIMIT_PATH_BYTES];
    char buffer[LIMIT_PATH_BYTES];
    struct text path = {.data = buffer, .size = sizeof buffer};
    if (file->naming == NAMING_FROM_ROOT)
        lock_table_add_lock_path(file->requests->table, file->lock->id, &path);
    if (name.len)
        text_add(&path, lock_table_shown_name(file->requests->table, name, shown));
    if (!path.len)
        text_string(&path, "-");
    text_field(line, (struct span){path.data, path.len});
    text_string(line, " ");
}

/* Adds the columns with the UID and the age in seconds. */
static void add_user_and_age(const struct requests *requests, struct text *line, uint32_t uid,
                             int64_t since_ms)
{
    const int64_t held_ms = requests->step->wall_ms - since_ms;
    text_next_number(line, uid);
    text_next_number(line, held_ms > 0 ? (uint64_t)held_ms / 1000 : 0);
    text_string(line, " ");
}

static void add_command(struct text *line, const struct process *process, struct span command)
{
    if (command.len)
        text_field(line, command);
    else if (process->comm[0])
        text_field(line, (struct span){process->comm, strlen(process->comm)});
    else
        text_string(line, "-");
}

void control__add_lockfile(const struct rendering *file, struct text *line,
                           const struct lockfile_view *view)
{
    const struct requests *requests = file->requests;
    control__add_place(file, line, "holder");
    text_string(line, "- lockfile ");
    control__add_node(requests, line, view->node);
    text_next_number(line, view->process.pid);
    add_user_and_age(requests, line, view->uid, view->stamp_ms);
    add_file(file, line, (struct span){view->path, view->path_len});
    add_command(line, &view->process, (struct span){NULL, 0});
    const bool is_fenced = view->is_fenced && (view->node != requests->step->config.id ||
                                               requests->step->config.has_fencer);
    text_string(line, view->is_down ? " down" : "");
    text_string(line, view->is_lost ? " lost" : "");
    text_string(line, view->stays ? " stays" : "");
    text_string(line, view->is_stranded ? " stranded" : "");
    text_string(line, view->has_ended ? " ended\n" : is_fenced ? "\n" : " unfenced\n");
}

/* Estimates the remaining time of a manual claim. The lock table has the time that was left at the
 * leader's last update, and the wall clock gives the time since then. */
static uint64_t seconds_left(const struct requests *requests, const struct manual_view *manual)
{
    const int64_t wall_ms = requests->step->wall_ms;
    const uint64_t since_ms =
        wall_ms > manual->counted_ms ? (uint64_t)wall_ms - (uint64_t)manual->counted_ms : 0;
    const uint64_t passed_ms = since_ms < LIMIT_MANUAL_STEP_MS ? since_ms : LIMIT_MANUAL_STEP_MS;
    return manual->left_ms > passed_ms ? (manual->left_ms - passed_ms + 999) / 1000 : 1;
}

static void add_terms(const struct requests *requests, struct text *line,
                      const struct manual_view *manual)
{
    text_string(line, " holder=");
    text_field(line, (struct span){manual->holder, strlen(manual->holder)});
    if (manual->left_ms) {
        text_string(line, " left=");
        text_number(line, seconds_left(requests, manual));
    }
}

void control__add_claim(const struct rendering *file, struct text *line,
                        const struct claim_view *view)
{
    const struct requests *requests = file->requests;
    control__add_place(file, line, view->token ? "holder" : "waiter");
    if (view->token)
        text_number(line, view->token);
    else
        text_string(line, "-");
    text_string(line, " ");
    text_string(line, control__claim_mode(view));
    text_string(line, " ");
    control__add_claim_node(requests, line, view);
    text_string(line, " ");
    if (view->manual)
        text_string(line, "-");
    else
        text_number(line, view->shown_pid);
    add_user_and_age(requests, line, view->uid, view->stamp_ms);
    add_file(file, line, (struct span){view->name, view->name_len});
    add_command(line, &view->process, view->label.command);
    if (view->is_down)
        text_string(line, " down");
    if (!view->token && lock_table_is_in_deadlock(requests->table, view->position))
        text_string(line, " deadlock");
    if (view->is_expired)
        text_string(line, " expired");
    if (view->is_standby)
        text_string(line, " standby");
    if (view->label.reason.len) {
        text_string(line, " reason=");
        text_field(line, view->label.reason);
    }
    if (view->manual)
        add_terms(requests, line, view->manual);
    if (view->manual && view->slot_number) {
        text_string(line, " slot=");
        text_number(line, view->slot_number);
    }
    text_string(line, "\n");
}

void control__add_delay(const struct rendering *file, struct text *line,
                        const struct delay_view *delay)
{
    int64_t since_ms = file->requests->step->wall_ms - delay->stamp_ms;
    control__add_place(file, line, "holder");
    text_string(line, "- delay - - - ");
    text_number(line, since_ms > 0 ? (uint64_t)since_ms / 1000 : 0);
    text_string(line, " ");
    add_file(file, line, (struct span){delay->name, delay->name_len});
    text_string(line, "-\n");
}
