/*
 * Turns applied commands into lines of `.lockfs/events` and counts for `.lockfs/metrics`. Entries
 * that are replayed at startup are skipped, because an earlier worker process has reported them.
 */
#include <string.h>

#include "control.h"
#include "fs/state/jobs/event_names.h"
#include "fs/state/settings.h"

static bool is_news(const struct requests *requests)
{
    return requests->control->took_over ||
           replica_applied(requests->replica) > replica_status(requests->replica)->started_last;
}

struct path {
    char bytes[LIMIT_DEPTH * (LIMIT_NAME_BYTES + 1) + LIMIT_NAME_BYTES + 2];
};

/* Builds the path of a lock, or of `name` in it, with "/" for the mount point. */
static struct span path_of(const struct requests *requests, uint64_t lock, struct span name,
                           struct path *path)
{
    struct text text = {.data = path->bytes, .size = sizeof path->bytes};
    text_string(&text, "/");
    lock_table_add_lock_path(requests->table, lock, &text);
    text_add(&text, name);
    if (!name.len && text.len > 1)
        text.len--;
    return (struct span){text.data, text.len};
}

static const struct span no_name = {NULL, 0};

static struct event event_of(const struct requests *requests, const struct command *command,
                             const char *what)
{
    return (struct event){
        .time_ms = command->stamp_ms, .index = replica_applied(requests->replica), .what = what};
}

static void add(struct requests *requests, const struct event *event)
{
    char path[LIMIT_PATH_BYTES];
    struct event shown = *event;
    if (requests->step->catches_up)
        return; /* the worker before the live restart has written this line */
    if (event->node)
        shown.node_name = lock_table_node_name(requests->table, event->node);
    shown.file = lock_table_shown_name(requests->table, event->file, path);
    event_ring_add(&requests->events, &shown);
}

/* Whether the command being applied may add another line to `.lockfs/events`. A command stops
 * adding lines once it has filled the whole ring buffer. Further lines would only overwrite its
 * earlier lines, and are expensive to format if paths are long (rule C28). */
static bool has_room(const struct command_context *context)
{
    const struct requests *requests = context->requests;
    return !requests->step->catches_up &&
           requests->events.end - context->events_start < LIMIT_EVENTS_BYTES;
}

/* Claims and waits */

/* Returns the process that ends a claim, if it is on this node. A PID from another node would be
 * confused with a local one. */
static struct event_actor local_initiator(const struct command_context *context)
{
    const struct initiator *by = &context->initiator;
    const bool is_known = by->process.pid && by->node == context->requests->step->config.id;
    return (struct event_actor){is_known ? &by->process : NULL, by->uid};
}

static void record_effect(const struct command_context *context, const char *what,
                          const struct effect *effect)
{
    struct requests *requests = context->requests;
    if (!has_room(context))
        return;
    bool taken = effect->cause == CAUSE_UNLINKED || effect->type == EFFECT_REVOKED ||
                 context->command->type == COMMAND_DECLARE_DEAD ||
                 context->command->type == COMMAND_GIVE_BACK;
    struct path path;
    struct event event = event_of(requests, context->command, what);
    event.lock = path_of(requests, effect->lock, no_name, &path);
    event.file = effect->name;
    event.token = effect->token;
    event.kind = effect->kind;
    event.claim_mode = effect->claim_mode;
    event.cause = event_cause_name(effect->cause);
    event.node = effect->node;
    if (effect->manual)
        event.node_name = effect->manual->node;
    const struct process shown = effect_shown_process(effect);
    event.actor = (struct event_actor){&shown, effect->uid};
    event.label = effect->label;
    event.value = effect->set_aside;
    if (taken)
        event.by = local_initiator(context);
    add(requests, &event);
}

static void record_delay(struct requests *requests, const struct command *command, const char *what,
                         const struct delay_view *delay)
{
    struct path path;
    char seconds[24];
    struct text value = {.data = seconds, .size = sizeof seconds};
    text_seconds(&value, delay->delay_ms);
    struct event event = event_of(requests, command, what);
    event.lock = path_of(requests, delay->lock, no_name, &path);
    event.file = (struct span){delay->name, delay->name_len};
    event.value = (struct span){value.data, value.len};
    add(requests, &event);
}

static void record_job(const struct command_context *context, const struct effect *effect)
{
    struct requests *requests = context->requests;
    if (!has_room(context))
        return;
    struct event event =
        event_of(requests, context->command, event_name(effect->run ? EVENT_RAN : EVENT_FORGOT));
    event.lock = (struct span){effect->job->path, effect->job->path_len};
    if (effect->run) {
        event.token = effect->run->token;
        event.cause = run_has_succeeded(effect->run) ? "success" : run_end_name(effect->run->end);
    }
    add(requests, &event);
}

/* Records a `lockfs break --dead`, which ends a claim without waiting for its holder (an exception
 * to promises B1 and B3). Every node logs it, since the holder's node may never do so. */
static void record_declared_dead(const struct command_context *context, const struct effect *effect)
{
    struct requests *requests = context->requests;
    const struct node_notice notice = {.type = NODE_NOTICE_DECLARED_DEAD,
                                       .token = effect->token,
                                       .process = context->initiator.process,
                                       .node = context->initiator.node,
                                       .holder = effect->process,
                                       .command = effect->label.command,
                                       .holder_node = effect->node};
    record_effect(context, event_name(EVENT_DECLARED_DEAD), effect);
    if (!requests->step->catches_up)
        local__notice(requests, &notice, effect->lock, effect->name);
}

/* Logs a lost claim or lockfile for the operator. The holder's node logs its own lost claims
 * elsewhere (fs/node/inflight/releases_and_losses.c), but that node may be dead, and that code does
 * not cover lockfiles. Every member therefore logs the loss here, except that a learner does so
 * only if it is the holder's node or sent the command. */
static void notify_operator(const struct command_context *context, const struct effect *effect)
{
    struct requests *requests = context->requests;
    const struct command *command = context->command;
    const uint64_t id = requests->step->config.id;
    const bool is_own = effect->node == id && effect->kind &&
                        (session_was_incarnation(requests->session, effect->incarnation) ||
                         effect->incarnation == session_incarnation(requests->session));
    const bool is_break = effect->type == EFFECT_REVOKED || effect->cause == CAUSE_FORCED;
    const bool is_restart = effect->cause == CAUSE_INCARNATION && !command_is_lapse(command);
    if (is_own || requests->step->catches_up ||
        (effect->node != id && command->node != id &&
         lock_table_member(requests->table, id)->learner))
        return;
    const char *name = effect->manual ? effect->manual->holder : "";
    const struct span holder = {name, strlen(name)};
    const struct node_notice notice = {.type = is_break     ? NODE_NOTICE_BROKEN
                                               : is_restart ? NODE_NOTICE_RESTARTED
                                               : effect->cause == CAUSE_STOPPED
                                                   ? NODE_NOTICE_STOPPED
                                                   : NODE_NOTICE_EXPIRED,
                                       .token = effect->token,
                                       .process = command->process,
                                       .uid = command->caller.uid,
                                       .node = command->node,
                                       .holder = effect->process,
                                       .command = effect->manual ? holder : effect->label.command,
                                       .set_aside = effect->set_aside,
                                       .holder_node = effect->node};
    local__notice(requests, &notice, effect->lock, effect->name);
}

static void count_end(struct requests *requests, const struct effect *effect, bool lost)
{
    struct node_counts *counts = &requests->counts;
    if (!lost)
        counts->releases++;
    else if (effect->cause == CAUSE_UNLINKED)
        counts->lost_unlinked++;
    else if (effect->cause == CAUSE_FORCED)
        counts->lost_forced++;
    else if (effect->cause == CAUSE_INCARNATION || effect->cause == CAUSE_STOPPED)
        counts->lost_by_restart++;
    else
        counts->lost_by_lease++;
}

/* Adds the duration of a wait or a claim to a histogram. It counts as 0 if a leader's clock was set
 * back in the meantime. */
static void count_time(const struct command *command, struct histogram *times,
                       const struct effect *effect)
{
    const int64_t ms = command->stamp_ms - effect->since_ms;
    histogram_add(times, ms > 0 ? (uint64_t)ms * 1000 : 0);
}

void control__record_effect(const struct command_context *context, const struct effect *effect)
{
    struct requests *requests = context->requests;
    struct delay_view delay;
    if (!is_news(requests))
        return;
    switch (effect->type) {
    case EFFECT_GRANTED:
        requests->counts.waits_granted++;
        if (effect->already_held)
            break; /* the claim was held already, so nothing new was granted */
        requests->counts.grants[effect->kind]++;
        count_time(context->command, &requests->counts.wait_times, effect);
        record_effect(context, event_name(EVENT_GRANTED), effect);
        break;
    case EFFECT_DROPPED:
        requests->counts.waits_interrupted += effect->cause == CAUSE_CANCELLED;
        record_effect(context, "unqueued", effect);
        break;
    case EFFECT_ENDED: {
        bool lost = event_is_loss(context->command, effect);
        if (context->command->type == COMMAND_DECLARE_DEAD)
            record_declared_dead(context, effect);
        /* Log the loss, with two exceptions: a `lockfs break` was already logged when the claim was
         * revoked, and an unlink concerns only the claim's own node. */
        if (lost && effect->cause != CAUSE_FORCED && effect->cause != CAUSE_UNLINKED)
            notify_operator(context, effect);
        count_end(requests, effect, lost);
        count_time(context->command, &requests->counts.hold_times, effect);
        record_effect(context, lost ? event_name(EVENT_LOST) : event_name(EVENT_RELEASED), effect);
        break;
    }
    case EFFECT_DELAYED:
        if (has_room(context) &&
            lock_table_next_delay_in(requests->table, 0, effect->delay - 1, &delay))
            record_delay(requests, context->command, "delay_begun", &delay);
        break;
    case EFFECT_REVOKED:
        record_effect(context, event_name(EVENT_REVOKED), effect);
        notify_operator(context, effect);
        break;
    case EFFECT_LOCKFILE_REMOVED:
        record_effect(context, event_name(EVENT_LOCKFILE_REMOVED), effect);
        /* Log only an expiry or a direct `lockfs break`. If the removal follows a revocation or the
         * kill of the holder, that cause has already been logged. */
        if (effect->cause == CAUSE_EXPIRED || context->command->type == COMMAND_FILE_BREAK)
            notify_operator(context, effect);
        break;
    case EFFECT_DEADLOCK:
        record_effect(context, "deadlock", effect);
        break;
    case EFFECT_KEPT:
        record_effect(context, event_name(EVENT_KEPT), effect);
        break;
    case EFFECT_DOWNGRADED:
        record_effect(context, "downgraded", effect);
        break;
    case EFFECT_RUN_ENDED:
    case EFFECT_FORGOT:
        record_job(context, effect);
        break;
    }
}

/* Commands */

/* The process that asked for a command, if it is on this node. */
static struct event_actor sender_of(const struct requests *requests, const struct command *command)
{
    bool own = command->node == requests->step->config.id &&
               command->incarnation == session_incarnation(requests->session);
    const struct request *request = own ? inflight__find_by_seq(requests, command->seq) : NULL;
    if (!request)
        return (struct event_actor){NULL, 0};
    return (struct event_actor){&request->process, request->uid};
}

static void record_acquire(struct requests *requests, const struct command *command,
                           const struct command_result *result)
{
    struct path path;
    struct event event =
        event_of(requests, command, result->queued ? "queued" : event_name(EVENT_GRANTED));
    if (result->already_held)
        return;
    enum claim_kind kind = command->claim.kind;
    if (result->queued)
        requests->counts.waits++;
    else
        requests->counts.grants[kind]++;
    event.lock = path_of(requests, command->lock, no_name, &path);
    event.file = command->name;
    event.token = result->token;
    event.kind = kind;
    event.claim_mode = command->claim.mode;
    event.node = command->node;
    event.actor = (struct event_actor){&command->process, command->uid};
    event.label = command->claim.label;
    add(requests, &event);
}

/* Records that a lock directory was created or removed. */
static void record_lock(struct requests *requests, const char *what, const struct command *command)
{
    struct path path;
    struct event event = event_of(requests, command, what);
    event.lock = path_of(requests, command->lock, command->name, &path);
    event.node = command->node;
    event.actor = sender_of(requests, command);
    add(requests, &event);
}

static void record_settings(struct requests *requests, const struct command *command)
{
    struct path path;
    struct event event = event_of(requests, command, event_name(EVENT_SETTING));
    if (event_sets_lock(command))
        event.lock = path_of(requests, command->lock, no_name, &path);
    event.node = command->node;
    event.actor = sender_of(requests, command);
    for (struct event_setting setting = {.place = 0};
         event_next_setting(requests->table, command, &setting);) {
        requests->control->settings_ms = requests->step->wall_ms;
        event.setting = setting.name;
        event.value = setting.value;
        add(requests, &event);
    }
}

static void record_fenced(struct requests *requests, const struct command *command)
{
    const struct fenced_command *fenced = &command->fenced;
    char seconds[EVENT_VALUE_BYTES];
    struct text value = {.data = seconds, .size = sizeof seconds};
    text_seconds(&value, fenced->paused_ms);
    struct event event =
        event_of(requests, command, event_name(fenced->is_killed ? EVENT_KILLED : EVENT_RESUMED));
    event.lock = fenced->path;
    event.file = command->name;
    event.token = command->token;
    event.cause = fenced->is_killed ? fence_cause_name(fenced->cause) : NULL;
    event.value = (struct span){value.data, value.len};
    event.node = command->node;
    event.actor = (struct event_actor){&command->process, command->uid};
    event.processes = fenced->processes;
    add(requests, &event);
    control__count_fenced(requests, command);
}

static void record_spared(struct requests *requests, const struct command *command)
{
    const struct fenced_command *fenced = &command->fenced;
    struct process spared = {.pid = fenced->spared_pid};
    text_add(&(struct text){.data = spared.comm, .size = sizeof spared.comm - 1},
             fenced->spared_comm);
    struct event event = event_of(requests, command, event_name(EVENT_SPARED));
    event.lock = fenced->path;
    event.file = command->name;
    event.token = command->token;
    event.cause = fence_spared_name(fenced->why_spared);
    event.node = command->node;
    event.actor = (struct event_actor){&spared, command->uid};
    add(requests, &event);
}

static void record_restart(struct requests *requests, const struct command *command)
{
    char digits[16];
    for (int i = 0; i < 16; i++)
        digits[i] = "0123456789abcdef"[command->incarnation >> (60 - 4 * i) & 15];
    struct event event = event_of(requests, command, event_name(EVENT_RESTART));
    event.value = (struct span){digits, sizeof digits};
    event.node = command->node;
    add(requests, &event);
}

/* Records the end of a delay, during which a lock was granted to nobody. This runs before the
 * command is applied, so that the event appears before the resulting grants. */
static void record_end_of_delay(struct requests *requests, const struct command *command)
{
    struct delay_view delay;
    if (lock_table_next_delay_in(requests->table, 0, command->delay.id - 1, &delay) &&
        delay.id == command->delay.id)
        record_delay(requests, command, "delay_ended", &delay);
}

void control__record_command(struct requests *requests, const struct command *command)
{
    if (!is_news(requests))
        return;
    requests->counts.commands++;
    if (command->type == COMMAND_END_DELAY)
        record_end_of_delay(requests, command);
}

void control__record_result(struct requests *requests, const struct command *command,
                            const struct command_result *result)
{
    if (command->type == COMMAND_FENCED)
        fencing_report_applied(requests->fencing, command, result->error);
    if (!is_news(requests) || result->error)
        return;
    switch (command->type) {
    case COMMAND_ACQUIRE:
        record_acquire(requests, command, result);
        break;
    case COMMAND_MKDIR:
        record_lock(requests, event_name(EVENT_MKDIR), command);
        break;
    case COMMAND_RMDIR:
        record_lock(requests, event_name(EVENT_RMDIR), command);
        break;
    case COMMAND_INCARNATION:
        record_restart(requests, command);
        break;
    case COMMAND_FENCED:
        if (command->fenced.processes.len)
            record_fenced(requests, command);
        if (command->fenced.why_spared)
            record_spared(requests, command);
        break;
    case COMMAND_FORCE:
        requests->counts.forces++;
        break;
    default:
        if (event_sets_lock(command) || setting_of_type(command->type))
            record_settings(requests, command);
        break;
    }
}

/* Events that come from no command */

void requests_short_claim(struct requests *requests, const struct node_notice *notice)
{
    struct span path = notice->path;
    size_t slash = path.len;
    while (slash && path.data[slash - 1] != '/')
        slash--;
    struct path lock = {{'/'}};
    if (slash)
        memcpy(lock.bytes + 1, path.data, slash - 1);
    struct event event = {
        .time_ms = requests->step->wall_ms,
        .index = replica_applied(requests->replica),
        .what = "short_claim",
        .lock = {lock.bytes, slash ? slash : 1},
        .file = {path.data + slash, path.len - slash},
        .token = notice->token,
        .node = requests->step->config.id,
        .actor = {&notice->process, notice->uid},
    };
    requests->counts.short_claims++;
    add(requests, &event);
}
