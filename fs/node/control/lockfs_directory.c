/* Serves the files `events`, `settings` and `status` in the directory `.lockfs`. */
#include <errno.h>
#include <string.h>

#include "control.h"
#include "fs/state/jobs/event_names.h"
#include "fs/state/settings.h"

/* The file .lockfs/events */

size_t control__take_events(const struct requests *requests, struct reader *reader, uint64_t offset,
                            char *buffer, size_t size)
{
    /* A line that was read in part is completed from the reader's copy, because the ring may have
     * overwritten it. */
    if (!reader->started || offset != reader->offset)
        *reader = (struct reader){.started = true, .offset = offset, .key = offset};
    size_t rest = reader->line_len - reader->line_used;
    size_t got = rest < size ? rest : size;
    memcpy(buffer, control__line_of(requests, reader) + reader->line_used, got);
    reader->line_used += got;
    if (reader->line_used == reader->line_len) {
        got += event_ring_read(&requests->events, &reader->key, buffer + got, size - got);
        reader->line_len = event_ring_read_rest(&requests->events, &reader->key,
                                                control__line_of(requests, reader));
        reader->line_used = 0;
    }
    reader->offset += got;
    return got;
}

int control__read_events(struct requests *requests, const struct node_request *request,
                         struct reader *reader)
{
    const size_t size = request->read.size < NODE_DATA_BYTES ? request->read.size : NODE_DATA_BYTES;
    const size_t len =
        control__take_events(requests, reader, request->read.offset, requests->data, size);
    return local__reply_data(requests, request->slot, (struct span){requests->data, len});
}

/* The lines of `settings` and `status` */

static void add_word(struct text *text, const char *key, const char *word)
{
    text_string(text, key);
    text_string(text, " ");
    text_string(text, word);
    text_string(text, "\n");
}

static void add_pair(struct text *text, const char *key, uint64_t number)
{
    text_string(text, key);
    text_next_number(text, number);
    text_string(text, "\n");
}

/* The file .lockfs/settings */

/* Shows the values that were chosen when the cluster was founded, and cannot be changed. */
static void add_fixed_settings(struct text *text, struct settings_view settings)
{
    add_pair(text, "election_ms", settings.election_ms);
    add_pair(text, "heartbeat_ms", settings.heartbeat_ms);
    text_string(text, "max_drift "); /* shown in percent */
    text_number(text, settings.max_drift_permille / 10);
    if (settings.max_drift_permille % 10) {
        text_string(text, ".");
        text_number(text, settings.max_drift_permille % 10);
    }
    text_string(text, "\n");
}

void control__show_settings(const struct rendering *file, struct text *text)
{
    const struct settings_view settings = session_settings(file->requests->session);
    const char *patterns = lock_table_lockfile_patterns(file->requests->table);
    for (const struct setting *setting = settings_of_cluster; setting->name; setting++) {
        if (setting->kind == VALUE_PATTERNS && *patterns)
            add_word(text, setting->name, patterns);
        if (setting->kind == VALUE_PATTERNS || setting->is_write_only)
            continue;
        text_string(text, setting->name);
        text_string(text, " ");
        setting_show(setting, setting_stored(setting, &settings), text);
        text_string(text, "\n");
        if (setting->type == COMMAND_SET_TTL)
            add_fixed_settings(text, settings);
    }
}

/* Proposes a new value for a setting. The writer gets only an errno, so the daemon's log explains
 * the refusals that are not obvious. */
static int change_setting(struct requests *requests, const struct node_request *request,
                          const struct setting *setting, struct span value)
{
    struct command command = {.lock = 0};
    if (!setting_parse(setting, value, requests->step->config.ttl_min_ms, &command)) {
        if (setting->kind == VALUE_PATTERNS)
            step_notice(requests->step, (struct node_notice){.type = NODE_NOTICE_BAD_PATTERNS});
        return -EINVAL;
    }
    const int error = inflight__submit(requests, request, &command, 0, false);
    if (error == -EOPNOTSUPP)
        step_notice(requests->step, (struct node_notice){.type = NODE_NOTICE_NOT_UPGRADED});
    return error;
}

int control__write_settings(struct requests *requests, const struct node_request *request,
                            const struct handle *handle)
{
    (void)handle;
    const struct span line = text_trim(request->write.data);
    struct span value = {"", 0};
    for (const struct setting *setting = settings_of_cluster; setting->name; setting++)
        if (text_equals(line, setting->name) || text_begins_with_word(line, setting->name, &value))
            return change_setting(requests, request, setting, text_trim(value));
    /* `lockfs backup` reports its success through this file too. */
    struct command command = {.type = COMMAND_BACKED_UP};
    if (!text_equals(line, "backup saved"))
        return -EINVAL;
    return inflight__submit(requests, request, &command, 0, false);
}

/* The file .lockfs/status */

static void add_zone_loss(const struct requests *requests, struct text *text)
{
    char zone[LIMIT_ZONE_BYTES + 1];
    const enum zone_loss loss = control__weigh_zone_loss(requests, zone);
    if (loss != ZONES_UNUSED)
        add_word(text, "zone_loss", loss == ZONE_LOSS_FATAL ? "fatal" : "survived");
    if (loss == ZONE_LOSS_FATAL)
        add_word(text, "critical_zone", zone[0] ? zone : "-");
}

static void add_wall_clocks(const struct requests *requests, struct text *text)
{
    static const char *const verdicts[] = {[WALL_CLOCK_UNKNOWN] = "unknown",
                                           [WALL_CLOCK_RIGHT] = "right",
                                           [WALL_CLOCK_WRONG] = "wrong",
                                           [WALL_CLOCK_DISPUTED] = "disputed"};
    const struct step *step = requests->step;
    const int64_t ahead_ms = step->own_wall_ms - step->wall_ms;
    size_t shown = 0;
    if (!step->config.compares_wall_clocks)
        return;
    add_word(text, "date", verdicts[session_wall_clock_verdict(requests->session)]);
    text_string(text, ahead_ms < 0 ? "date_ahead_ms -" : "date_ahead_ms ");
    text_number(text, (uint64_t)(ahead_ms < 0 ? -ahead_ms : ahead_ms));
    for (size_t i = 0; i < step->config.io_peers_count && shown < LIMIT_WRONG_CLOCKS_SHOWN; i++) {
        const uint64_t id = step->config.io_peers[i].id;
        if (!id || !session_wall_clock_error_s(requests->session, id))
            continue;
        text_string(text, shown++ ? "," : "\nwrong_dates ");
        control__add_node(requests, text, id);
    }
    text_string(text, "\n");
}

/* In a cluster restored from a backup of release 0.9.0, `files` may be a lock directory. Programs
 * may be using it as one, so it is only reported, not converted. */
static bool is_default_directory_a_lock(const struct lock_table *table)
{
    struct lock_view lock;
    const uint64_t id = lock_table_find(table, LOCK_TABLE_ROOT, DEFAULT_DIRECTORY_NAME);
    return id && lock_table_get_lock(table, id, &lock) && lock.release != RELEASE_NEVER;
}

void control__show_status(const struct rendering *file, struct text *text)
{
    const struct requests *requests = file->requests;
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    static const char *const roles[] = {
        [RAFT_FOLLOWER] = "follower",   [RAFT_PRE_CANDIDATE] = "candidate",
        [RAFT_CANDIDATE] = "candidate", [RAFT_LEADER] = "leader",
        [RAFT_FAILED] = "failed",
    };
    add_word(text, "version", requests->step->config.version);
    add_word(text, "role", roles[raft_get_role(replica_raft(requests->replica))]);
    add_word(text, "state",
             requests->step->failed                             ? "failed"
             : local__refuses_claims(requests)                  ? "draining"
             : control__waits_for_room(requests)                ? "disk_full"
             : control__is_stalled(requests)                    ? "stalled"
             : session_is_full(requests->session)               ? "full"
             : control__disks_stop_commits(requests, DISK_FULL) ? "voters_full"
             : counts.quarantine_ms                             ? "quarantined"
             : control__lacks_descriptors(requests)             ? "no_descriptors"
             : control__needs_fencer(requests)                  ? "no_fencer"
                                                                : "serving");
    if (counts.quarantine_ms)
        add_pair(text, "quarantine_ms", counts.quarantine_ms);
    if (session_is_stuck(requests->session, requests->step->config.id))
        add_pair(text, "stuck", 1);
    if (counts.backup_ms)
        add_pair(text, "backup_age_s", control__us_since(requests, counts.backup_ms) / 1000000);
    if (!control__node_name(requests, requests->step->config.id))
        add_pair(text, "unnamed", 1);
    if (is_default_directory_a_lock(requests->table))
        add_pair(text, "files_is_lock", 1);
    if (counts.set_aside)
        add_pair(text, "set_aside", counts.set_aside);
    text_string(text, "node ");
    control__add_node(requests, text, requests->step->config.id);
    text_string(text, "\nleader ");
    if (raft_get_leader(replica_raft(requests->replica)))
        control__add_node(requests, text, raft_get_leader(replica_raft(requests->replica)));
    else
        text_string(text, "-");
    text_string(text, "\n");
    add_zone_loss(requests, text);
    add_wall_clocks(requests, text);
    add_pair(text, "format", session_settings(requests->session).format);
    add_word(text, "fence", fence_mode_name(session_settings(requests->session).fence));
    add_pair(text, "term", raft_get_term(replica_raft(requests->replica)));
    add_pair(text, "last_index", raft_get_last_index(replica_raft(requests->replica)));
    add_pair(text, "commit_index", raft_get_commit(replica_raft(requests->replica)));
    add_pair(text, "applied_index", replica_applied(requests->replica));
    add_pair(text, "token", counts.token);
    add_pair(text, "locks", counts.locks - 1);
    add_pair(text, "claims", counts.claims);
    add_pair(text, "waiters", counts.waiters);
    add_pair(text, "claims_of_this_node", session_claims_held(requests->session));
    add_pair(text, "open_handles", requests->open_files.used);
    add_pair(text, "pid", requests->step->config.pid);
    add_pair(text, "pid_namespace", requests->step->config.pid_namespace);
    if (requests->step->config.fencer_ability)
        add_word(text, "fencer",
                 requests->step->config.has_fencer && !step_lacks_fencer(requests->step)
                     ? requests->step->config.fencer_ability
                     : "none");
    add_pair(text, "contents_bytes", counts.contents_bytes);
    add_pair(text, "ttl_ms", session_ttl_ms(requests->session));
    add_pair(text, "op_timeout_ms", requests->step->config.op_timeout_ms);
    if (requests->request_timeout_s) {
        add_pair(text, "wait_max_ms", local__wait_max_ms(requests));
        add_word(text, "wait_max_ms_follows_from", requests->request_timeout_by);
    }
    add_pair(text, "log_room_bytes", requests->step->log_room);
    add_pair(text, "log_reserve_bytes", session_log_reserve(requests->session));
    add_pair(text, "snapshot_room_bytes", requests->step->snapshot_room);
    add_pair(text, "snapshot_bytes_max", replica_snapshot_bytes(requests->replica));
    if (requests->step->config.machine_tags[0])
        add_word(text, "machine_tags", requests->step->config.machine_tags);
}
