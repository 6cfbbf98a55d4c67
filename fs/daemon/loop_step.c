/*
 * Drives the node. Each step passes one event to node_step() and performs the resulting actions.
 * Their network and log output is flushed once at the end of each event loop iteration, called a
 * turn.
 */
#include <assert.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "fs/daemon/supervisor/supervised.h"
#include "fs/io/os/clock.h"
#include "loop_internal.h"
#include "notice.h"

/* How much log space to preallocate beyond what the node requires, so that new commands do not have
 * to wait for it. */
enum { LOG_AHEAD_BYTES = 2 << 20 };

/* The kernel has no timer for the clock that clock_ns() reads, and a CLOCK_BOOTTIME timer can be
 * off by up to 10% while the system clock is being slewed. A long wait therefore sleeps for 90% of
 * the time and then rearms the timer. A wait of up to four election timeouts is not split, because
 * an error of 10% is within the margin of the shortest lease. It is extended by 0.1%, so that
 * ordinary slewing does not end it early. */
void loop__arm_timer(const struct daemon *daemon)
{
    const int64_t whole_ns = 4000000LL * daemon->cluster->settings.election_ms;
    const int64_t left_ns = (int64_t)(daemon->timer_at_ms * 1000000 - clock_ns());
    const int64_t wait_ns = left_ns > whole_ns ? left_ns / 10 * 9
                            : left_ns > 0      ? left_ns + left_ns / 1000
                                               : 1; /* 0 would disarm the timer */
    struct itimerspec when = {
        .it_value = {.tv_sec = wait_ns / 1000000000, .tv_nsec = wait_ns % 1000000000}};
    int error = timerfd_settime(daemon->timer_file, 0, &when, NULL);
    assert(!error);
}

static void carry_out(void *context, const struct node_action *action)
{
    struct daemon *daemon = context;
    switch (action->type) {
    case NODE_ACTION_PERSIST_STATE:
        wal_append_state(daemon->wal, action->persist_state.write, action->persist_state.term,
                         action->persist_state.vote);
        daemon->urgent = true;
        break;
    case NODE_ACTION_PERSIST_ENTRY:
        wal_append_entry(daemon->wal, action->persist_entry.write, action->persist_entry.index,
                         action->persist_entry.term, action->persist_entry.entry_type,
                         action->persist_entry.data.data, action->persist_entry.data.len);
        daemon->urgent = daemon->urgent || action->persist_entry.urgent;
        /* Flush after the last entry of a leader's message, so that the disk works while this step
         * applies the newly committed entries. */
        if (action->persist_entry.ends_message)
            wal_flush(daemon->wal);
        if (!daemon->timed_index && node_is_leader(daemon->node)) {
            daemon->timed_index = action->persist_entry.index;
            daemon->timed_ns = daemon->step_ns;
        }
        break;
    case NODE_ACTION_WRITE_DEFERRED:
        daemon->urgent = true;
        break;
    case NODE_ACTION_PERSIST_RESET:
        wal_append_reset(daemon->wal, action->persist_reset.write, action->persist_reset.index,
                         action->persist_reset.term);
        daemon->log_reset = daemon->urgent = true;
        break;
    case NODE_ACTION_SNAPSHOT_CHUNK:
        snapshot_receive_chunk(daemon->snapshots, action->snapshot_chunk.index,
                               action->snapshot_chunk.term, action->snapshot_chunk.offset,
                               action->snapshot_chunk.data.data, action->snapshot_chunk.data.len,
                               action->snapshot_chunk.done);
        break;
    case NODE_ACTION_RESTORED:
        daemon->restored = true;
        break;
    case NODE_ACTION_REPLAY:
        daemon->replay_first = action->replay.first;
        daemon->replay_last = action->replay.last;
        break;
    case NODE_ACTION_REPLY:
        fuse_io_reply(daemon->fuse, &action->reply);
        break;
    case NODE_ACTION_READY:
        membership_act(daemon->membership, action, daemon->step_ns / 1000000);
        daemon->has_session = true;
        uv_stop(&daemon->loop);
        break;
    case NODE_ACTION_TRIM:
        fuse_io_trim(daemon->fuse, &daemon->loop);
        break;
    case NODE_ACTION_ANNOUNCE:
        fuse_io_announce(daemon->fuse, &action->announcement);
        break;
    case NODE_ACTION_PRUNE:
        fuse_io_prune(daemon->fuse, action->pruned);
        break;
    case NODE_ACTION_LOST:
        fuse_io_lost(daemon->fuse, action->lost.handle);
        break;
    case NODE_ACTION_SIGNAL:
        if (!supervised_has_signalled(action->signal.handle_slot))
            fuse_io_signal(daemon->fuse, &action->signal.process, action->signal.number,
                           action->signal.sender);
        break;
    case NODE_ACTION_ON_LOSS:
        supervised_signal_on_loss(action);
        break;
    case NODE_ACTION_FENCE:
    case NODE_ACTION_OPEN_FILE:
    case NODE_ACTION_FENCE_LEASE:
    case NODE_ACTION_PROMISE:
    case NODE_ACTION_FORGET_PROMISES:
    case NODE_ACTION_NOTE_REMOVAL:
    case NODE_ACTION_FORGET_REMOVALS:
        fencer_link_carry_out(daemon->fencer_link, action);
        break;
    case NODE_ACTION_TOOK_OVER:
        fencer_link_carry_out(daemon->fencer_link, action);
        fuse_io_took_over(daemon->fuse);
        supervised_withdraw_signals();
        assert(daemon->sharing == SHARING_INHERITED);
        daemon->sharing = SHARING_OWN;
        break;
    case NODE_ACTION_TIMER:
        daemon->timer_at_ms = action->timer.at_ms;
        loop__arm_timer(daemon);
        break;
    case NODE_ACTION_WATCH:
        if (watches_add(daemon->watches, &action->watch) != 0)
            report_error("out of memory: cannot watch for the exit of process %" PRIu32,
                         action->watch.pid);
        break;
    case NODE_ACTION_NOTICE:
        notice_report(daemon->node, &action->notice, daemon->config->mount_point);
        break;
    case NODE_ACTION_BACKUP_TASK:
        daemon->backup_task = action->backup_task;
        break;
    case NODE_ACTION_DIGEST:
        digester_start(&daemon->digester, node_table(daemon->node), action->digest_index);
        break;
    case NODE_ACTION_DRAINED:
        if (daemon->leaves && daemon->serves && daemon->sharing == SHARING_OWN &&
            daemon->drain == DRAIN_NONE) {
            daemon->is_free_to_leave = true;
            uv_stop(&daemon->loop);
        } else {
            membership_act(daemon->membership, action, daemon->step_ns / 1000000);
        }
        break;
    case NODE_ACTION_SEND:
    case NODE_ACTION_SEND_SESSION:
    case NODE_ACTION_MEMBER_TASK:
    case NODE_ACTION_OUTDATED:
    case NODE_ACTION_FAILED:
        membership_act(daemon->membership, action, daemon->step_ns / 1000000);
        break;
    }
}

/* Returns how long the virtual machine was paused since the last check. That time is deducted from
 * the node's lease. During a live restart the check is postponed until the checkpoint is loaded,
 * because the node has no lease before then. */
static uint64_t check_pause(const struct daemon *daemon)
{
    static struct report_limit limit;
    if (daemon->sharing == SHARING_INHERITED)
        return 0;
    const uint64_t paused_ms = rtc_check_pause(supervised_rtc(), daemon->step_ns / 1000000);
    if (paused_ms)
        report_limited(&limit, REPORT_WARNING,
                       "the hardware clock jumped, so this machine may have been paused for up to "
                       "%.0f s; that time counts against its leases",
                       (double)paused_ms / 1000);
    return paused_ms;
}

/* Finishes a step: publishes the lease to the supervisor and the fencer, commits the checkpoint,
 * and then sends the replies. */
static void commit_step(struct daemon *daemon)
{
    /* Publish the lease before the replies are sent, so that no caller ever holds a claim whose
     * lease the supervisor does not know. */
    if (daemon->sharing != SHARING_INHERITED) {
        const struct node_lease lease = node_lease(daemon->node);
        supervised_lease(&lease);
        fencer_link_end_step(daemon->fencer_link, &lease, daemon->step_ns / 1000000);
    }
    if (daemon->serves && !daemon->stopping)
        supervised_next_step(MAX(daemon->step_ns / 1000000, daemon->timer_at_ms));
    fuse_io_commit(daemon->fuse);
}

void loop__step_once(struct daemon *daemon, struct node_event *event)
{
    daemon->step_ns = clock_ns();
    event->now_ms = daemon->step_ns / 1000000;
    event->wall_ms = clock_wall_ms();
    membership_before_step(daemon->membership, event);
    event->paused_ms = check_pause(daemon);
    event->log_room = daemon->wal ? wal_room(daemon->wal) : 0;
    event->log_grows = daemon->wal && !wal_is_short_of_room(daemon->wal);
    /* Report unlimited snapshot space until the snapshot writer exists, so that the node's startup
     * commands do not fail. The space is reserved before callers or other nodes are served. */
    event->snapshot_room = daemon->snapshots ? snapshot_writer_room(daemon->snapshots) : UINT64_MAX;
    event->snapshot_grows = daemon->snapshots && snapshot_writer_room_grows(daemon->snapshots);
    daemon->counts.log_write_ms = daemon->wal ? wal_write_ms(daemon->wal) : 0;
    node_step(daemon->node, event, carry_out, daemon);
    commit_step(daemon);
}

static bool replay_entry(void *context, uint64_t index, uint64_t term, uint32_t type,
                         const char *data, size_t len)
{
    struct daemon *daemon = context;
    (void)term;
    struct node_event event = {.type = NODE_EVENT_REPLAYED, .replayed = {index, type, {data, len}}};
    loop__step_once(daemon, &event);
    return !daemon->stopping;
}

static void replay(struct daemon *daemon)
{
    uint64_t first = daemon->replay_first;
    daemon->replay_first = 0;
    int error = wal_read(daemon->wal, first, daemon->replay_last, replay_entry, daemon,
                         daemon->message, sizeof daemon->message);
    if (error) {
        report_error("%s", daemon->message);
        loop__stop(daemon, EXIT_FAILED);
    }
}

/* Measures the commit latency of one entry at a time. The sample is dropped if leadership is
 * lost. */
static void time_commit(struct daemon *daemon, uint64_t applied)
{
    const bool leads = node_is_leader(daemon->node);
    if (!daemon->timed_index || (leads && applied < daemon->timed_index))
        return;
    if (leads)
        histogram_add(&daemon->counts.commit_times, (daemon->step_ns - daemon->timed_ns) / 1000);
    daemon->timed_index = 0;
}

static void consider_snapshot(struct daemon *daemon)
{
    uint64_t index;
    uint64_t term;
    node_get_applied(daemon->node, &index, &term);
    time_commit(daemon, index);
    snapshot_writer_consider(daemon->snapshots, daemon->node, wal_written_bytes(daemon->wal),
                             wal_is_short_of_room(daemon->wal));
}

/* Whether the log may allocate more disk space now. Writing a snapshot briefly frees the unused
 * part of its preallocated file before a new one is allocated. On a full disk, the log must not
 * grab that space in between. */
static bool may_log_grow(const struct daemon *daemon)
{
    return !wal_is_short_of_room(daemon->wal) || !daemon->snapshots ||
           snapshot_writer_is_idle(daemon->snapshots);
}

void loop__step(struct daemon *daemon, struct node_event *event)
{
    loop__step_once(daemon, event);
    while (daemon->replay_first && !daemon->stopping)
        replay(daemon);
    if (daemon->wal && may_log_grow(daemon))
        wal_want_room(daemon->wal, node_log_reserve(daemon->node) + LOG_AHEAD_BYTES);
    if (daemon->snapshots && !daemon->stopping)
        consider_snapshot(daemon);
}

void loop__on_recovered_entry(void *context, uint64_t index, uint64_t term, uint32_t type,
                              const char *data, size_t len)
{
    struct daemon *daemon = context;
    struct node_event event = {.type = NODE_EVENT_RECOVERED_ENTRY,
                               .now_ms = daemon->step_ns / 1000000,
                               .recovered_entry = {index, term, type, {data, len}}};
    /* Call node_step() directly. It only records the entry, which takes less time than loop__step()
     * would need to read the clocks. */
    node_step(daemon->node, &event, carry_out, daemon);
}

void loop__drop_log(struct daemon *daemon, uint64_t index)
{
    struct node_event event = {.type = NODE_EVENT_COMPACTED, .compacted = {index}};
    loop__step(daemon, &event);
    wal_drop_until(daemon->wal, index);
}

void loop__end_turn(struct daemon *daemon)
{
    while (node_wants_turn_end(daemon->node)) {
        struct node_event event = {.type = NODE_EVENT_TURN_END};
        loop__step(daemon, &event);
    }
    /* Send the messages before writing the local log. The followers cannot start their own writes
     * until the messages arrive, and the commit waits for those writes. */
    if (daemon->peers)
        peers_flush(daemon->peers);
    if (daemon->urgent)
        wal_flush(daemon->wal);
    else
        wal_resume(daemon->wal);
    daemon->urgent = false;
    membership_end_turn(daemon->membership, daemon->step_ns / 1000000);
}

void loop__stop(struct daemon *daemon, enum exit_code exit_code)
{
    if (daemon->exit_code == EXIT_DONE)
        daemon->exit_code = exit_code;
    /* After a failure, prevent a live restart. A new worker would not know about the failure, and
     * would continue from the step that failed. */
    if (exit_code != EXIT_DONE)
        supervised_end();
    daemon->stopping = true;
    membership_note_stop(daemon->membership);
    supervised_next_step(0);
    uv_stop(&daemon->loop);
}
