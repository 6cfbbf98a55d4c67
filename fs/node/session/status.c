/*
 * Accessors for this node's session, and the flag that records that the cluster has stopped
 * responding.
 */
#include "fs/state/settings.h"
#include "session_internal.h"

uint64_t session_incarnation(const struct session *session)
{
    return session->incarnation;
}

uint64_t session_previous_incarnation(const struct session *session)
{
    return session->own.predecessor;
}

bool session_has_begun(const struct session *session)
{
    return session->own.begun;
}

uint64_t session_seq(const struct session *session)
{
    return session->seq;
}

uint64_t session_applied_seq(const struct session *session)
{
    return session->own.applied;
}

bool session_leads(const struct session *session)
{
    return session->leader.state == LEADER_SERVING;
}

bool session_is_stalled(const struct session *session)
{
    return session->stalled;
}

uint32_t session_claims_held(const struct session *session)
{
    return lock_table_count_held(session->table, session->step->config.id, session->incarnation);
}

uint32_t session_claims_reported(const struct session *session)
{
    return session->claims_reported;
}

uint32_t session_claims_hidden(const struct session *session)
{
    const uint32_t held = session_claims_held(session);
    return held > session->claims_reported ? held - session->claims_reported : 0;
}

uint32_t session_requests_counted(const struct session *session)
{
    return session->acquires;
}

const struct quota *session_commands(const struct session *session)
{
    return &session->commands;
}

struct settings_view session_settings(const struct session *session)
{
    const struct node_config *config = &session->step->config;
    struct settings_view settings = lock_table_get_settings(session->table);
    if (!settings.ttl_ms)
        settings = (struct settings_view){
            .ttl_ms = config->ttl_ms,
            .election_ms = step_election_ms(session->step),
            .heartbeat_ms = step_heartbeat_ms(session->step),
            .max_drift_permille = step_max_drift_permille(session->step),
            /* If the default directory exists before there are settings, the cluster was restored
             * from a backup, and keeps its fencing setting. */
            .fence = settings.default_directory_created ? settings.fence : config->fence,
        };
    for (const struct setting *setting = settings_of_cluster; setting->name; setting++)
        if (setting->initial && !setting_stored(setting, &settings))
            setting_store(setting, &settings, setting->initial);
    return settings;
}

uint32_t session_ttl_ms(const struct session *session)
{
    return session_settings(session).ttl_ms;
}

uint64_t session_leader_changes(const struct session *session)
{
    return session->leader_changes;
}

void session_note_stall(struct session *session)
{
    if (!session->stalled)
        step_notice(session->step, (struct node_notice){.type = NODE_NOTICE_STALLED});
    session->stalled = true;
}

void session_note_response(struct session *session)
{
    if (session->stalled)
        step_notice(session->step, (struct node_notice){.type = NODE_NOTICE_ANSWERED});
    session->stalled = false;
}

bool session__is_due(const struct session *session, uint64_t at_ms)
{
    return at_ms && session->step->now_ms >= at_ms;
}
