/*
 * Renders the Prometheus metrics for `.lockfs/metrics` and the HTTP endpoint /metrics.
 * job_metrics.c adds the per-job samples.
 */
#include <assert.h>

#include "control.h"

static void add_seconds(struct text *text, const char *name, const char *help, const char *labels,
                        uint64_t us)
{
    control__begin_sample(text, "gauge", name, help, labels);
    text_micros(text, us);
    text_string(text, "\n");
}

static void add_signed(struct text *text, const char *name, const char *help, const char *labels,
                       int64_t value)
{
    control__begin_sample(text, "gauge", name, help, labels);
    text_string(text, value < 0 ? "-" : "");
    text_number(text, value < 0 ? -(uint64_t)value : (uint64_t)value);
    text_string(text, "\n");
}

static void add_counter(struct text *text, const char *name, const char *help, const char *labels,
                        uint64_t value)
{
    control__add_sample(text, "counter", name, help, labels, value);
}

static void add_gauge(struct text *text, const char *name, const char *help, uint64_t value)
{
    control__add_sample(text, "gauge", name, help, NULL, value);
}

static void add_claim_counters(const struct node_counts *counts, struct text *text)
{
    const char *grants = "lockfs_grants_total";
    add_counter(text, grants, "Claims granted, in the whole cluster.", "kind=\"create\"",
                counts->grants[CLAIM_CREATE]);
    add_counter(text, grants, NULL, "kind=\"flock\"", counts->grants[CLAIM_FLOCK]);
    add_counter(text, grants, NULL, "kind=\"fcntl\"", counts->grants[CLAIM_FCNTL]);
    add_counter(text, "lockfs_releases_total", "Claims released by their holders.", NULL,
                counts->releases);
    const char *losses = "lockfs_losses_total";
    add_counter(text, losses, "Claims that were taken from their holders.", "cause=\"unlinked\"",
                counts->lost_unlinked);
    add_counter(text, losses, NULL, "cause=\"forced\"", counts->lost_forced);
    add_counter(text, losses, NULL, "cause=\"restart\"", counts->lost_by_restart);
    add_counter(text, losses, NULL, "cause=\"lease\"", counts->lost_by_lease);
    add_counter(text, "lockfs_forces_total", "Requests that revoked claims by force.", NULL,
                counts->forces);
    add_counter(text, "lockfs_waits_total", "Requests that were queued.", NULL, counts->waits);
    add_counter(text, "lockfs_waits_granted_total", "Waits that ended with a claim.", NULL,
                counts->waits_granted);
    add_counter(text, "lockfs_waits_interrupted_total", "Waits that were given up.", NULL,
                counts->waits_interrupted);
}

static void add_refusals(const struct node_counts *counts, struct text *text)
{
    static const char *const reasons[REFUSAL_COUNT] = {
        [REFUSED_EEXIST] = "reason=\"EEXIST\"",
        [REFUSED_EWOULDBLOCK] = "reason=\"EWOULDBLOCK\"",
        [REFUSED_ENOLCK] = "reason=\"ENOLCK\"",
        [REFUSED_ENOSPC] = "reason=\"ENOSPC\"",
        [REFUSED_ETIMEDOUT] = "reason=\"ETIMEDOUT\"",
        [REFUSED_EINTR] = "reason=\"EINTR\"",
        [REFUSED_ESTALE] = "reason=\"ESTALE\"",
        [REFUSED_OTHER] = "reason=\"other\"",
    };
    const char *help = "Requests for a claim that this node refused. Excludes O_EXCL refused by "
                       "the kernel itself, for a name that it has just looked up.";
    for (enum refusal refusal = 0; refusal < REFUSAL_COUNT; refusal++)
        add_counter(text, "lockfs_refusals_total", refusal ? NULL : help, reasons[refusal],
                    counts->refusals[refusal]);
}

static void add_quota_refusals(const struct node_counts *counts, struct text *text)
{
    const char *help = "Requests refused because their user had reached a quota.";
    for (enum node_resource what = 0; what < NODE_RESOURCES; what++) {
        char buffer[64] = "";
        struct text labels = {.data = buffer, .size = sizeof buffer - 1};
        text_string(&labels, "what=\"");
        text_string(&labels, local__resource_label(what));
        text_string(&labels, "\"");
        add_counter(text, "lockfs_quota_refusals_total", what ? NULL : help, buffer,
                    counts->over_quota[what]);
    }
}

static void add_peer_counters(const struct node_io_counts *io, struct text *text)
{
    add_counter(text, "lockfs_peer_messages_sent_total", "Messages sent to other nodes.", NULL,
                io->peer_messages_sent);
    add_counter(text, "lockfs_peer_bytes_sent_total",
                "Bytes sent to other nodes, including framing.", NULL, io->peer_bytes_sent);
    add_counter(text, "lockfs_peer_writes_total",
                "System calls that sent messages; one call can carry several.", NULL,
                io->peer_writes);
    add_counter(text, "lockfs_peer_messages_dropped_total",
                "Messages dropped for lack of a connection or of buffer space.", NULL,
                io->peer_messages_dropped);
    add_counter(text, "lockfs_peer_messages_received_total", "Messages received from other nodes.",
                NULL, io->peer_messages_received);
    add_counter(text, "lockfs_peer_bytes_received_total",
                "Bytes received from other nodes, including framing.", NULL,
                io->peer_bytes_received);
    add_counter(text, "lockfs_peer_connects_total",
                "Connections that this node opened and other nodes accepted.", NULL,
                io->peer_connects);
}

static void add_io_counters(const struct requests *requests, struct text *text)
{
    static const struct node_io_counts nothing;
    const struct node_io_counts *io =
        requests->step->config.io_counts ? requests->step->config.io_counts : &nothing;
    add_counter(text, "lockfs_requests_total", "FUSE requests received from the kernel.", NULL,
                io->requests);
    add_peer_counters(io, text);
    add_counter(text, "lockfs_read_round_trips_total",
                "Round trips to the leader that a request had to wait for.", NULL,
                requests->counts.read_round_trips);
    add_counter(text, "lockfs_commands_applied_total", "Commands of the log that were applied.",
                NULL, requests->counts.commands);
    add_counter(text, "lockfs_state_differences_total",
                "Lock tables that differed from that of a quorum of nodes.", NULL,
                session_differences(requests->session));
    add_counter(text, "lockfs_log_entries_total", "Entries that were written to the log.", NULL,
                replica_status(requests->replica)->entries_written);
    add_counter(text, "lockfs_log_bytes_total", "Bytes written to the log, excluding framing.",
                NULL, replica_status(requests->replica)->bytes_written);
    add_counter(text, "lockfs_log_syncs_total",
                "Batches of the log that became durable, each by one fdatasync.", NULL,
                io->log_syncs);
    add_counter(text, "lockfs_snapshots_total", "Snapshots that were made.", NULL, io->snapshots);
    add_counter(text, "lockfs_snapshots_failed_total", "Snapshots that were abandoned.", NULL,
                io->snapshots_failed);
    add_gauge(text, "lockfs_log_disk_bytes", "Size of the log on disk.", io->log_disk_bytes);
    add_gauge(text, "lockfs_log_room_bytes", "Preallocated space that is left for the log.",
              requests->step->log_room);
    add_gauge(text, "lockfs_log_reserve_bytes",
              "The part of the preallocated log space that is reserved for releases.",
              session_log_reserve(requests->session));
}

enum voter_gauge { VOTER_ROUND_TRIP, VOTER_HEARTBEAT_AGE, VOTER_LAG, VOTER_CLOCK_OFFSET };

/* Adds one sample for each other voter. Learners are left out, because each reports its own
 * `lockfs_serving` and applied index. */
static void add_for_voters(const struct requests *requests, struct text *text,
                           enum voter_gauge gauge, const char *name, const char *help)
{
    for (size_t i = 0; i < requests->step->config.io_peers_count; i++) {
        const struct node_io_peer *peer = &requests->step->config.io_peers[i];
        char buffer[LIMIT_MEMBER_NAME_BYTES + 16];
        struct text labels = {.data = buffer, .size = sizeof buffer - 1};
        if (peer->id == requests->step->config.id ||
            !session_is_voter(requests->session, peer->id) ||
            (gauge != VOTER_HEARTBEAT_AGE && !peer->up) ||
            (gauge == VOTER_CLOCK_OFFSET && !peer->wall_received_ms) ||
            (gauge == VOTER_ROUND_TRIP && !peer->round_trip_us))
            continue;
        text_string(&labels, "peer=\"");
        control__add_node(requests, &labels, peer->id);
        text_string(&labels, "\"");
        buffer[labels.len] = '\0';
        if (gauge == VOTER_LAG)
            control__add_sample(text, "gauge", name, help, buffer, peer->behind);
        else if (gauge == VOTER_CLOCK_OFFSET)
            add_signed(text, name, help, buffer,
                       step_wall_clock_ahead_ms(requests->step, peer) / 1000);
        else
            add_seconds(text, name, help, buffer,
                        gauge == VOTER_HEARTBEAT_AGE
                            ? step_unheard_ms(requests->step, peer->id) * 1000
                            : peer->round_trip_us);
        help = NULL;
    }
}

static void add_peers(const struct requests *requests, struct text *text)
{
    add_for_voters(requests, text, VOTER_ROUND_TRIP, "lockfs_peer_round_trip_seconds",
                   "Round trip time to another voter, as recently measured by the kernel.");
    add_for_voters(requests, text, VOTER_HEARTBEAT_AGE, "lockfs_peer_down_seconds",
                   "Time since another voter that is down was last heard; 0 while it is up.");
    add_for_voters(
        requests, text, VOTER_LAG, "lockfs_peer_lag_entries",
        "Entries that this node had applied and another voter had not, at its last ping.");
    add_for_voters(requests, text, VOTER_CLOCK_OFFSET, "lockfs_peer_date_ahead_seconds",
                   "How far the clock of another voter is ahead of this node's.");
}

static void add_times(const struct requests *requests, struct text *text)
{
    const struct node_io_counts *io = requests->step->config.io_counts;
    histogram_write(&requests->counts.wait_times, "lockfs_wait_seconds",
                    "How long granted requests had been queued, in the whole cluster.", text);
    histogram_write(&requests->counts.hold_times, "lockfs_hold_seconds",
                    "How long finished claims were held, in the whole cluster.", text);
    if (!io)
        return;
    histogram_write(&io->acquire_times, "lockfs_acquire_seconds",
                    "From the request of a program on this node to its grant, waiting included.",
                    text);
    histogram_write(&io->commit_times, "lockfs_commit_seconds",
                    "Time from appending an entry to applying it, while this node leads. Only one "
                    "of several concurrent entries is measured.",
                    text);
    histogram_write(&io->log_sync_times, "lockfs_log_sync_seconds",
                    "Writes of the log, each with its fdatasync.", text);
    histogram_write(&io->round_trips, "lockfs_round_trip_seconds",
                    "The kernel's estimates of round trips to other nodes, sampled at each ping.",
                    text);
}

static uint64_t peers_up(const struct requests *requests)
{
    uint64_t count = 0;
    for (size_t i = 0; i < requests->step->config.io_peers_count; i++)
        count += requests->step->config.io_peers[i].id && requests->step->config.io_peers[i].up &&
                 requests->step->config.io_peers[i].id != requests->step->config.id;
    return count;
}

static void add_voters(const struct requests *requests, struct text *text)
{
    const struct voter_counts voters = control__count_voters(requests);
    add_gauge(text, "lockfs_voters", "Number of voters; a quorum of them must be up.", voters.all);
    add_gauge(text, "lockfs_failures_tolerated",
              "How many more voters may fail before locking stops, as this node sees it.",
              voters.working > voters.quorum ? voters.working - voters.quorum : 0);
    char zone[LIMIT_ZONE_BYTES + 1];
    const enum zone_loss loss = control__weigh_zone_loss(requests, zone);
    if (loss != ZONES_UNUSED)
        add_gauge(text, "lockfs_zone_loss_survived",
                  "1: a quorum of voters remains after the loss of any one zone.",
                  loss == ZONE_LOSS_SURVIVED);
    add_gauge(text, "lockfs_clocks_wrong",
              "Nodes whose clock rate differs from this node's; 0 unless it leads.",
              voters.wrong_clocks);
}

static void add_state(const struct requests *requests, struct text *text)
{
    add_gauge(text, "lockfs_serving", "1: this node can grant locks, as /healthz says.",
              !requests_problem(requests));
    add_voters(requests, text);
    add_gauge(text, "lockfs_applied_index", "The last entry of the log that was applied.",
              replica_applied(requests->replica));
    add_gauge(text, "lockfs_commit_index", "The last entry that is known to be committed.",
              raft_get_commit(replica_raft(requests->replica)));
    add_gauge(text, "lockfs_last_index", "The last entry of the log.",
              raft_get_last_index(replica_raft(requests->replica)));
    add_gauge(text, "lockfs_term", "The current Raft term.",
              raft_get_term(replica_raft(requests->replica)));
    add_counter(text, "lockfs_leader_changes_total",
                "Leaders that this daemon has seen, including the first.", NULL,
                session_leader_changes(requests->session));
    add_gauge(text, "lockfs_leader", "1: this node leads.", replica_is_leader(requests->replica));
    add_gauge(text, "lockfs_peers_up", "Other nodes that this one is connected to.",
              peers_up(requests));
    add_gauge(text, "lockfs_stalled", "1: writes to the log are stalled.",
              session_is_stalled(requests->session));
    add_gauge(text, "lockfs_full", "1: the leader has no disk space for new claims.",
              session_is_full(requests->session));
    add_gauge(text, "lockfs_draining", "1: this node is being stopped.", requests->draining);
}

static uint64_t lockfiles_of_down_nodes(const struct lock_table *table)
{
    struct session_view session;
    uint64_t count = 0;
    for (uint32_t cursor = 0; lock_table_walk_sessions(table, &cursor, &session);)
        count += session.ended || session.suspect ? session.lockfiles_count : 0;
    return count;
}

static void add_locks(const struct requests *requests, struct text *text)
{
    const char *name = "lockfs_locks";
    int64_t claim_ms;
    int64_t waiter_ms;
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    lock_table_get_oldest(requests->table, &claim_ms, &waiter_ms);
    control__add_sample(text, "gauge", name, "Locks by state; awaited: somebody waits there.",
                        "state=\"free\"",
                        counts.locks - 1 - counts.locks_held - counts.locks_awaited);
    control__add_sample(text, "gauge", name, NULL, "state=\"held\"", counts.locks_held);
    control__add_sample(text, "gauge", name, NULL, "state=\"awaited\"", counts.locks_awaited);
    add_gauge(
        text, "lockfs_lockfiles_of_down_nodes",
        "Lockfiles whose node is down. Those that are still there after the TTL plus 15 s stay.",
        lockfiles_of_down_nodes(requests->table));
    add_seconds(text, "lockfs_longest_hold_seconds", "Age of the oldest current claim.", NULL,
                control__us_since(requests, claim_ms));
    add_seconds(text, "lockfs_longest_wait_seconds",
                "The longest current wait, excluding standbys.", NULL,
                control__us_since(requests, waiter_ms));
}

/* Adds one sample of lockfs_used or, if `limit` is set, of lockfs_limit. */
static void add_use(struct text *text, const char *labels, bool first, bool limit, uint64_t value)
{
    const char *help = limit ? "Capacity, by kind." : "Amount in use, by kind.";
    control__add_sample(text, "gauge", limit ? "lockfs_limit" : "lockfs_used", first ? help : NULL,
                        labels, value);
}

static void add_uses(const struct requests *requests, struct text *text)
{
    const struct lock_table *table = requests->table;
    const struct lock_table_counts counts = lock_table_get_counts(table);
    const struct node_limits *limits = &requests->step->limits;
    const struct {
        const char *labels;
        uint64_t used;
        uint64_t limit;
    } uses[] = {
        {"what=\"locks\"", counts.locks - 1, limits->table.locks - 1},
        {"what=\"claims\"", counts.claims, limits->table.claims},
        {"what=\"waiters\"", counts.waiters, limits->table.waiters},
        {"what=\"names_bytes\"", counts.names_bytes, limits->table.names_bytes},
        {"what=\"contents_bytes\"", counts.contents_bytes, limits->table.contents_bytes},
        {"what=\"files\"", counts.files, limits->table.files},
        {"what=\"file_bytes\"", counts.file_bytes, limits->table.file_bytes},
        {"what=\"jobs\"", counts.jobs, limits->table.jobs},
        {"what=\"runs\"", counts.runs, lock_table_capacity(table, POOL_RUNS)},
        {"what=\"labels\"", lock_table_used(table, POOL_LABELS), limits->table.labels},
        {"what=\"manual_claims\"", lock_table_used(table, POOL_MANUAL_CLAIMS),
         lock_table_capacity(table, POOL_MANUAL_CLAIMS)},
        {"what=\"lockfile_holders\"", lock_table_used(table, POOL_HOLDERS),
         lock_table_capacity(table, POOL_HOLDERS)},
        {"what=\"members\"", counts.members, LIMIT_MEMBERS},
        {"what=\"open_handles\"", requests->open_files.used, limits->handles},
        {"what=\"control_readers\"", requests->readers.used, requests->readers.capacity},
        {"what=\"commands\"", session_commands(requests->session)->used,
         session_commands(requests->session)->capacity},
        {"what=\"inodes\"", requests->tree.inodes.used, requests->tree.inodes.capacity},
        {"what=\"pending_entries\"",
         replica_pending_last(requests->replica) - replica_applied(requests->replica),
         limits->pending_entries},
    };
    for (int limit = 0; limit < 2; limit++)
        for (size_t i = 0; i < sizeof uses / sizeof uses[0]; i++)
            add_use(text, uses[i].labels, i == 0, limit, limit ? uses[i].limit : uses[i].used);
    add_gauge(text, "lockfs_delays", "Resources that are granted to nobody for a while.",
              counts.delays);
    add_gauge(text, "lockfs_claims_of_this_node", "Claims that programs here hold.",
              session_claims_held(requests->session));
    add_gauge(text, "lockfs_token", "The highest token that was ever granted.", counts.token);
}

static void add_backup(const struct requests *requests, struct text *text)
{
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    add_gauge(text, "lockfs_backup_time_seconds",
              "When the last backup was saved on any node, Unix time; 0: never.",
              (uint64_t)counts.backup_ms / 1000);
    add_seconds(text, "lockfs_quarantine_seconds",
                "Time until a restored cluster starts granting locks.", NULL,
                (uint64_t)counts.quarantine_ms * 1000);
}

static void add_jobs(const struct requests *requests, struct text *text)
{
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    control__add_fence_metrics(requests, text);
    add_gauge(text, "lockfs_jobs_left_out",
              "Number of the newest jobs that did not fit into the metrics.",
              counts.jobs > LIMIT_METRICS_JOBS ? counts.jobs - LIMIT_METRICS_JOBS : 0);
}

static void add_counters(const struct requests *requests, struct text *text)
{
    text_string(text, "# HELP lockfs_info Version and identity of this daemon.\n"
                      "# TYPE lockfs_info gauge\n"
                      "lockfs_info{version=\"");
    text_string(text, requests->step->config.version);
    text_string(text, "\",node=\"");
    control__add_node(requests, text, requests->step->config.id);
    text_string(text, "\"} 1\n");
    add_gauge(text, "lockfs_start_time_seconds", "When this daemon started, Unix time.",
              requests->control->started_ms > 0 ? (uint64_t)requests->control->started_ms / 1000
                                                : 0);
    add_backup(requests, text);
    add_claim_counters(&requests->counts, text);
    add_refusals(&requests->counts, text);
    add_quota_refusals(&requests->counts, text);
    add_counter(text, "lockfs_short_claims_total",
                "O_EXCL claims that a program closed at once while it kept running.", NULL,
                requests->counts.short_claims);
    add_counter(text, "lockfs_events_total", "Lines written to .lockfs/events.", NULL,
                requests->events.count);
    add_io_counters(requests, text);
}

static void add_gauges(const struct requests *requests, struct text *text)
{
    add_state(requests, text);
    add_locks(requests, text);
    add_uses(requests, text);
    add_peers(requests, text);
}

/* The sections that precede the per-job metrics. With long names and large counters they would
 * together nearly fill LIMIT_CONTROL_LINE_BYTES, so they are rendered one at a time. */
static void (*const parts[NODE_METRICS_PARTS])(const struct requests *, struct text *) = {
    add_counters, add_gauges, add_times, add_jobs};

static void add_part(const struct requests *requests, uint64_t part, struct text *text)
{
    parts[part](requests, text);
    assert(text->len < text->size); /* a full buffer means that the text was truncated */
}

bool control__next_metric(const struct rendering *file, struct text *line)
{
    if (file->reader->key == NODE_METRICS_PARTS)
        return control__next_job_metric(file->requests, &file->reader->job_metrics, line);
    add_part(file->requests, file->reader->key++, line);
    return true;
}

size_t requests_write_metrics(const struct requests *requests, char *buffer)
{
    struct text text = {.data = buffer, .size = NODE_METRICS_BYTES};
    struct job_metrics_cursor cursor = {.family = 0};
    for (uint64_t part = 0; part < NODE_METRICS_PARTS; part++)
        add_part(requests, part, &text);
    while (control__next_job_metric(requests, &cursor, &text))
        assert(text.len < text.size); /* a full buffer means that the text was truncated */
    return text.len;
}
