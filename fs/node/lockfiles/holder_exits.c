/*
 * Watches the processes that hold or have lost this node's lockfiles. When the last process of a
 * holder has exited, the node reports that with a HOLDER_ENDED command (rule C21). The same command
 * confirms that the holder of a revoked lockfile has been killed (rule C30). If the holder ran in a
 * container, the container's first process is watched next.
 *
 * The watches are derived from the lock table, so they are in neither checkpoints nor snapshots. A
 * holder's processes are watched one after another, beginning with the script, which usually exits
 * last.
 */
#include <assert.h>

#include "lockfiles_internal.h"

static const size_t in_list = offsetof(struct holder_watch, in_list);

static struct holder_watch *watch_at(const struct holder_watches *watches, uint32_t slot)
{
    return slab_at(&watches->slots, slot);
}

static void stop(struct holder_watches *watches, uint32_t slot)
{
    struct holder_watch *watch = watch_at(watches, slot);
    if (watch->state == WATCH_RUNNING)
        index_remove(&watches->by_process, watch->by_process.chain.hash, slot);
    if (watch->state == WATCH_DUE)
        list_remove(&watches->slots, in_list, &watches->due, slot);
    if (watch->state == WATCH_ENDED)
        list_remove(&watches->slots, in_list, &watches->ended, slot);
    watch->state = WATCH_FREE;
}

static void watch_next_process(struct requests *requests, const struct holder_view *holder)
{
    struct holder_watches *watches = &requests->lockfiles->watches;
    struct holder_watch *watch = watch_at(watches, holder->slot);
    assert(watch->state == WATCH_FREE && watch->holder == holder->id);
    while (watch->left && !holder->processes[watch->left - 1].pid)
        watch->left--;
    if (!watch->left) {
        watch->state = WATCH_ENDED;
        list_insert(&watches->slots, in_list, &watches->ended, 0, holder->slot);
        watches->report_ms = 0;
        return;
    }
    watch->state = WATCH_RUNNING;
    watch->process = holder->processes[--watch->left];
    const struct process process = {.pid = watch->process.pid, .start = watch->process.start};
    index_add(&watches->by_process, process_id_hash(watch->process), holder->slot);
    step_emit(requests->step, &(struct node_action){.type = NODE_ACTION_WATCH, .watch = process});
}

/* Limits the rate at which watches are started. Each costs the I/O layer system calls, and watching
 * a dead process triggers another step at once. The limit therefore applies per period of time
 * rather than per step (rule C28). */
static bool has_steps_left(struct requests *requests)
{
    struct holder_watches *watches = &requests->lockfiles->watches;
    if (watches->period_end_ms <= requests->step->now_ms) {
        watches->period_end_ms = requests->step->now_ms + LIMIT_HOLDER_PERIOD_MS;
        watches->steps = 0;
    }
    if (watches->steps == LIMIT_HOLDER_STEPS)
        step_arm_timer(requests->step, watches->period_end_ms);
    return watches->steps < LIMIT_HOLDER_STEPS;
}

static void continue_due_watches(struct requests *requests)
{
    struct holder_watches *watches = &requests->lockfiles->watches;
    struct holder_view holder;
    for (uint32_t slot; (slot = watches->due.head) && has_steps_left(requests); watches->steps++) {
        assert(watch_at(watches, slot)->state == WATCH_DUE);
        stop(watches, slot);
        if (lock_table_get_holder(requests->table, watch_at(watches, slot)->holder, &holder))
            watch_next_process(requests, &holder);
    }
}

/* Starts watching the holders that are new in the lock table. Lockfiles from an earlier boot are
 * left to expire, since their holders died with the machine. Containers that were recorded by a
 * daemon in another PID namespace are skipped, because this daemon cannot tell whether they have
 * ended. */
static void watch_new_holders(struct requests *requests)
{
    struct holder_watches *watches = &requests->lockfiles->watches;
    struct holder_view holder;
    for (uint64_t id; has_steps_left(requests) &&
                      (id = lock_table_next_holder(requests->table, watches->last_id));
         watches->steps++) {
        watches->last_id = id;
        if (!lock_table_get_holder(requests->table, id, &holder) ||
            holder.node != requests->step->config.id ||
            (holder.daemon_namespace &&
             holder.daemon_namespace != requests->step->config.pid_namespace) ||
            (!holder.is_of_last_boot && holder.has_lockfile))
            continue;
        while (watches->slots.used < holder.slot)
            slab_take(&watches->slots);
        stop(watches, holder.slot);
        *watch_at(watches, holder.slot) = (struct holder_watch){
            .holder = id,
            .confirms = holder.is_revoked,
            .left = holder.is_of_last_boot && !holder.is_revoked ? LIMIT_HOLDER_PROCESSES : 0};
        watch_next_process(requests, &holder);
    }
}

void lockfiles_holder_ended(struct requests *requests, const struct process *process)
{
    struct holder_watches *watches = &requests->lockfiles->watches;
    const uint64_t hash = process_id_hash(process_id_of(process));
    for (uint32_t slot = index_first(&watches->by_process, hash), next; slot; slot = next) {
        struct holder_watch *watch = watch_at(watches, slot);
        assert(watch->state == WATCH_RUNNING);
        next = index_next(&watches->by_process, slot);
        if (watch->process.pid != process->pid || watch->process.start != process->start)
            continue;
        stop(watches, slot);
        watch->state = WATCH_DUE;
        list_append(&watches->slots, in_list, &watches->due, slot);
    }
}

/* Whether a lockfile without a PID is still open on this node. Whoever has inherited its descriptor
 * is presumed to hold it too. A descriptor of an unlinked file with the same name and lock also
 * counts (rule C22). */
static bool is_kept_open(const struct requests *requests, const struct holder_view *holder)
{
    char name[INODE_LOCK_NAME_BYTES];
    return !holder->number && tree_find_name(&requests->tree, holder->lock,
                                             inode_lock_name(holder->lock_number, name));
}

void lockfiles_note_killed(struct requests *requests, const struct fence_report *report)
{
    if (report->count)
        requests->lockfiles->exits_due_ms = requests->step->now_ms + LIMIT_FENCE_EXIT_MS;
    requests->lockfiles->watches.report_ms = 0;
}

static enum holder_ending ending_of(const struct requests *requests,
                                    const struct holder_view *holder)
{
    if (watch_at(&requests->lockfiles->watches, holder->slot)->confirms)
        return ENDING_STOPPED;
    if (holder->daemon_namespace)
        return ENDING_CONTAINER;
    return fencing_was_killed(requests->fencing, holder->processes) ? ENDING_KILLED : ENDING_EXITED;
}

static bool may_report(const struct requests *requests, const struct holder_view *holder,
                       enum holder_ending how)
{
    const uint32_t row = fencing_lockfile_row(requests->fencing, holder->fence_key);
    if (how == ENDING_STOPPED)
        return !row || fencing_at(requests->fencing, row)->state == HOLDER_KILLED;
    return !is_kept_open(requests, holder) && (how == ENDING_KILLED || !holder->has_lockfile ||
                                               !fencing_may_kill_be_unreported(requests->fencing));
}

/* Proposes HOLDER_ENDED for the finished watches. The command may be refused, so a watch stays in
 * the list until the lock table has dropped its holder. */
static void report_ends(struct requests *requests)
{
    struct holder_watches *watches = &requests->lockfiles->watches;
    const uint32_t last = watches->ended.tail;
    struct holder_view holder;
    watches->report_ms = requests->step->now_ms + LIMIT_HOLDER_RETRY_MS;
    for (uint32_t slot = 0, count = 0; slot != last && count < LIMIT_HOLDER_STEPS; count++) {
        slot = watches->ended.head;
        assert(slot && watch_at(watches, slot)->state == WATCH_ENDED);
        if (!lock_table_get_holder(requests->table, watch_at(watches, slot)->holder, &holder)) {
            stop(watches, slot);
            continue;
        }
        list_remove(&watches->slots, in_list, &watches->ended, slot);
        list_append(&watches->slots, in_list, &watches->ended, slot);
        struct command report = {.type = COMMAND_HOLDER_ENDED,
                                 .holder_end = {holder.id, ending_of(requests, &holder)}};
        if (may_report(requests, &holder, report.holder_end.how) &&
            !lock_table_is_end_early(requests->table, &report.holder_end) &&
            !inflight__propose(requests, &report, false))
            watches->report_seq = report.seq;
    }
}

bool lockfiles_is_reporting_holders(const struct requests *requests)
{
    return requests->lockfiles->watches.report_seq > session_applied_seq(requests->session);
}

void lockfiles_holders_tick(struct requests *requests)
{
    const struct holder_watches *watches = &requests->lockfiles->watches;
    if (!local__may_show_table(requests))
        return;
    continue_due_watches(requests);
    watch_new_holders(requests);
    /* Report no exits while removals of lockfiles are waiting to be committed. A report may turn a
     * lockfile into an ordinary file, whose removal would not be resumed if the daemon
     * restarted. */
    if (!watches->ended.head || lockfiles_is_reporting_holders(requests) ||
        requests->lockfiles->removals.used || lockfiles__are_fences_behind(requests))
        return;
    if (watches->report_ms <= requests->step->now_ms)
        report_ends(requests);
    step_arm_timer(requests->step, watches->report_ms);
}

void lockfiles_watch_holders_again(struct requests *requests)
{
    struct holder_watches *watches = &requests->lockfiles->watches;
    for (uint32_t slot = 1; slot <= watches->slots.used; slot++)
        stop(watches, slot);
    watches->last_id = watches->report_seq = 0;
}
