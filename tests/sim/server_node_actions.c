/*
 * Carries out a node's actions on the simulated network, disk and callers. The actions are queued
 * during the node's step and executed afterwards, so that the server can be paused between any two
 * of them.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "members.h"
#include "server_node.h"
#include "votes.h"

static void release_action(struct kept_action *kept)
{
    message_unref(kept->message);
    free(kept->data);
    kept->message = NULL;
    kept->data = NULL;
}

void node_kind_drop_actions(struct server *server, size_t first)
{
    struct node_server *own = node_kind_of(server);

    while (own->actions_count > first)
        release_action(&own->actions[--own->actions_count]);
}

void node_kind_forget_actions(struct server *server)
{
    struct node_server *own = node_kind_of(server);

    node_kind_drop_actions(server, 0);
    own->next = 0;
    for (size_t i = 0; i < own->lazy_count; i++)
        free(own->lazy[i].entries);
    own->lazy_count = 0;
}

static void keep_entry(struct server *server, struct kept_action *kept)
{
    struct sim *sim = server->sim;
    struct node_server *own = node_kind_of(server);
    const struct node_action *action = &kept->action;
    const uint64_t index = action->persist_entry.index;

    if (!node_kind_entry(sim, action->persist_entry.term, action->persist_entry.entry_type,
                         action->persist_entry.data, &kept->entry))
        sim_fail(sim, SIM_SAFETY, "server %u writes a change that is none", (unsigned)server->id);
    if (index <= own->log.base || index > own->log.last + 1 || index <= own->commit)
        sim_fail(
            sim, SIM_SAFETY, "server %u writes entry %llu, has %llu to %llu, %llu are committed",
            (unsigned)server->id, (unsigned long long)index, (unsigned long long)own->log.base + 1,
            (unsigned long long)own->log.last, (unsigned long long)own->commit);
    if (index <= own->log.last)
        sim->stats->entries_truncated += own->log.last - index + 1;
    oracle_member_entry(server, index, &kept->entry.raft);
    if (kept->entry.raft.type == RAFT_ENTRY_COMMAND)
        oracle_member_logged(server, action->persist_entry.data);
    kept->prev_term = entries_term_at(&own->log, index - 1);
    entries_write(&own->log, index, &kept->entry, 1);
}

/* Returns the names in a READDIR reply, one per line, in newly allocated memory. */
static struct span copy_names(const struct node_reply *reply)
{
    char *names = sim_alloc(reply->dirents_count * (LIMIT_NAME_BYTES + 1));
    size_t len = 0;

    for (size_t i = 0; i < reply->dirents_count; i++) {
        memcpy(names + len, reply->dirents[i].name.data, reply->dirents[i].name.len);
        len += reply->dirents[i].name.len;
        names[len++] = '\n';
    }
    return (struct span){names, len};
}

static char *copy(struct span data)
{
    char *bytes = sim_alloc(data.len);

    if (data.len > 0)
        memcpy(bytes, data.data, data.len);
    return bytes;
}

void node_kind_sink(void *context, const struct node_action *action)
{
    struct server *server = context;
    struct node_server *own = node_kind_of(server);
    struct kept_action *kept;

    if (fencer_takes(server, action))
        return;
    if (action->type == NODE_ACTION_TOOK_OVER) {
        live_restart_done(server);
        return;
    }
    if (action->type == NODE_ACTION_TIMER) {
        own->timer_at_ms = action->timer.at_ms;
        return;
    }
    if (action->type == NODE_ACTION_REPLY && action->reply.slot == 0) {
        own->answered_at_once = true;
        own->answer = action->reply;
        return;
    }
    if (action->type == NODE_ACTION_NOTICE &&
        (action->notice.type == NODE_NOTICE_DEADLOCK || action->notice.type == NODE_NOTICE_CLOCK ||
         action->notice.type == NODE_NOTICE_NAME_REFUSED ||
         action->notice.type == NODE_NOTICE_SECOND_NAME ||
         (action->notice.type == NODE_NOTICE_SHORT_CLAIM && !action->notice.token)))
        return; /* only for the operator; queueing it would consume random numbers */
    if (action->type == NODE_ACTION_NOTICE && action->notice.type == NODE_NOTICE_STATE_DIFFERS)
        sim_fail(server->sim, SIM_SAFETY, "server %u finds that states differ",
                 (unsigned)server->id);
    own->actions = sim_grow(own->actions, &own->actions_capacity, own->actions_count + 1,
                            sizeof(*own->actions));
    kept = &own->actions[own->actions_count++];
    *kept = (struct kept_action){.action = *action};
    switch (action->type) {
    case NODE_ACTION_PERSIST_ENTRY:
        keep_entry(server, kept);
        break;
    case NODE_ACTION_PERSIST_RESET:
        entries_reset(&own->log, action->persist_reset.index, action->persist_reset.term);
        break;
    case NODE_ACTION_SEND:
        kept->message = node_kind_message(server, action->send.message);
        break;
    case NODE_ACTION_SEND_SESSION:
        oracle_member_answer(server, action->send_session.to, action->send_session.bytes);
        kept->message =
            node_kind_session(server, action->send_session.to, action->send_session.bytes);
        break;
    case NODE_ACTION_BACKUP_TASK:
    case NODE_ACTION_DIGEST:
    case NODE_ACTION_MEMBER_TASK:
    case NODE_ACTION_ANNOUNCE:
    case NODE_ACTION_PRUNE:
    case NODE_ACTION_TRIM:
        break;
    case NODE_ACTION_SNAPSHOT_CHUNK:
        kept->data = copy(action->snapshot_chunk.data);
        break;
    case NODE_ACTION_REPLY:
        if (action->reply.type == NODE_REPLY_DATA) {
            kept->data = copy(action->reply.data);
            kept->action.reply.data.data = kept->data;
        }
        if (action->reply.type == NODE_REPLY_DIRENTS) {
            kept->action.reply.data = copy_names(&action->reply);
            kept->data = (char *)(uintptr_t)kept->action.reply.data.data;
        }
        break;
    case NODE_ACTION_NOTICE:
        kept->data = copy(action->notice.path);
        kept->action.notice.path.data = kept->data;
        break;
    case NODE_ACTION_RESTORED:
        own->restored = true;
        break;
    case NODE_ACTION_REPLAY:
        own->replay_first = action->replay.first;
        own->replay_last = action->replay.last;
        break;
    case NODE_ACTION_FAILED:
        own->failed = true;
        break;
    default:
        break;
    }
}

/* Carrying out actions */

void node_kind_flush(struct server *server)
{
    struct node_server *own = node_kind_of(server);

    for (size_t i = 0; i < own->lazy_count; i++)
        disk_write(server, own->lazy[i]);
    own->lazy_count = 0;
}

void node_kind_persist(struct server *server, struct disk_write write, bool urgent)
{
    struct node_server *own = node_kind_of(server);

    own->lazy = sim_grow(own->lazy, &own->lazy_capacity, own->lazy_count + 1, sizeof(*own->lazy));
    own->lazy[own->lazy_count++] = write;
    if (urgent)
        node_kind_flush(server);
}

static void persist_entry(struct server *server, const struct kept_action *kept)
{
    const struct node_action *action = &kept->action;
    struct entry *list = sim_alloc(sizeof(*list));

    *list = kept->entry;
    oracle_logged(server, action->persist_entry.index, list, kept->prev_term);
    node_kind_persist(server,
                      (struct disk_write){.type = DISK_ENTRIES,
                                          .number = action->persist_entry.write,
                                          .index = action->persist_entry.index,
                                          .entries = list,
                                          .count = 1},
                      action->persist_entry.urgent);
}

/* Begins to restore a snapshot. The real daemon uses a separate thread, so the records are restored
 * between the node's steps. */
static void begin_reading(struct server *server, struct blob *blob)
{
    struct machine machine;
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t count;

    node_kind_stop_reading(server);
    if (!machine_load(&machine, blob, members, &count))
        return; /* the snapshot is damaged, and will be refused */
    node_kind_of(server)->read = blob_ref(blob);
    node_begin_restore(node_kind_of(server)->node);
}

void node_kind_take_chunk(struct server *server, const struct node_action *action, const char *data)
{
    struct node_server *own = node_kind_of(server);
    const uint64_t offset = action->snapshot_chunk.offset;
    const size_t size = action->snapshot_chunk.data.len;
    struct blob *blob;

    if (offset != 0 &&
        (own->received_index != action->snapshot_chunk.index || offset != own->received_bytes)) {
        sim_broken(server->sim, server, "writes a chunk of a snapshot where none belongs");
        return;
    }
    own->received_index = action->snapshot_chunk.index;
    own->received =
        sim_grow(own->received, &own->received_capacity, offset + size, sizeof(*own->received));
    if (size > 0)
        memcpy(own->received + offset, data, size);
    own->received_bytes = offset + size;
    if (!action->snapshot_chunk.done)
        return;
    blob = blob_make((uint32_t)own->received_bytes);
    memcpy(blob->bytes, own->received, own->received_bytes);
    blob->index = action->snapshot_chunk.index;
    blob->term = action->snapshot_chunk.term;
    own->received_bytes = 0;
    own->received_index = 0;
    begin_reading(server, blob);
    disk_store_snapshot(server, blob, false);
}

void node_kind_replay(struct server *server)
{
    struct sim *sim = server->sim;
    struct node_server *own = node_kind_of(server);
    const uint64_t last = own->replay_last;
    const uint64_t boot = server->boot;

    for (uint64_t index = own->replay_first; index <= last && !own->failed && server->boot == boot;
         index++) {
        const struct entry *entry = entries_at(&own->log, index);
        char buffer[CODEC_CHANGE_BYTES];
        struct node_event event = {.type = NODE_EVENT_REPLAYED, .replayed = {.index = index}};
        if (entry == NULL)
            sim_fail(sim, SIM_SAFETY, "server %u wants entry %llu back and has %llu to %llu",
                     (unsigned)server->id, (unsigned long long)index,
                     (unsigned long long)own->log.base + 1, (unsigned long long)own->log.last);
        if (entries_term_at(&server->disk.log, index) != entry->raft.term)
            sim_fail(sim, SIM_SAFETY, "server %u wants entry %llu back, which is not on its disk",
                     (unsigned)server->id, (unsigned long long)index);
        event.replayed.entry_type = entry->raft.type;
        event.replayed.data = node_kind_entry_bytes(sim, entry, buffer);
        if (index == last)
            own->replay_first = own->replay_last = 0;
        node_kind_step(server, &event);
    }
}

static void send_kept(struct server *server, struct kept_action *kept)
{
    struct raft_action action = {.type = RAFT_ACTION_SEND, .send = kept->message->raft};
    struct message *message = kept->message;

    trace_action(server, &action);
    kept->message = NULL;
    oracle_send(server, message, &node_kind_of(server)->log);
    network_send(server, message);
}

static void send_session(struct server *server, struct kept_action *kept)
{
    struct message *message = kept->message;

    trace_say(server->sim, server, "  . says %llu bytes of a session to %llu", message->bytes_size,
              message->raft.to, 0);
    kept->message = NULL;
    server->sim->stats->session_messages++;
    network_send(server, message);
}

static void carry(struct server *server, struct kept_action *kept)
{
    struct sim *sim = server->sim;
    const struct node_action *action = &kept->action;

    switch (action->type) {
    case NODE_ACTION_PERSIST_STATE:
        trace_say(sim, server, "  . write %llu: term %llu, vote %llu", action->persist_state.write,
                  action->persist_state.term, action->persist_state.vote);
        oracle_persist_state(server, action->persist_state.term, action->persist_state.vote);
        node_kind_persist(server,
                          (struct disk_write){.type = DISK_STATE,
                                              .number = action->persist_state.write,
                                              .term = action->persist_state.term,
                                              .vote = action->persist_state.vote},
                          true);
        break;
    case NODE_ACTION_PERSIST_ENTRY:
        trace_say(sim, server, "  . write %llu: entry %llu/%llu", action->persist_entry.write,
                  action->persist_entry.index, action->persist_entry.term);
        persist_entry(server, kept);
        break;
    case NODE_ACTION_WRITE_DEFERRED:
        node_kind_flush(server);
        break;
    case NODE_ACTION_BACKUP_TASK:
    case NODE_ACTION_DIGEST:
    case NODE_ACTION_MEMBER_TASK:
    case NODE_ACTION_ANNOUNCE:
    case NODE_ACTION_PRUNE:
    case NODE_ACTION_TRIM: /* there is no kernel cache to shrink */
        break;
    case NODE_ACTION_PERSIST_RESET:
        trace_say(sim, server, "  . write %llu: the log begins behind %llu/%llu",
                  action->persist_reset.write, action->persist_reset.index,
                  action->persist_reset.term);
        sim->stats->log_resets++;
        node_kind_persist(server,
                          (struct disk_write){.type = DISK_RESET,
                                              .number = action->persist_reset.write,
                                              .index = action->persist_reset.index,
                                              .term = action->persist_reset.term},
                          true);
        break;
    case NODE_ACTION_SEND:
        if (kept->message != NULL)
            send_kept(server, kept);
        break;
    case NODE_ACTION_SEND_SESSION:
        send_session(server, kept);
        break;
    case NODE_ACTION_FORGET_PROMISES:
        node_kind_of(server)->promised.len = 0;
        break;
    case NODE_ACTION_NOTE_REMOVAL:
        root_note_removal(server, &action->removal);
        break;
    case NODE_ACTION_FORGET_REMOVALS:
        node_kind_of(server)->removals_count = 0;
        break;
    case NODE_ACTION_SNAPSHOT_CHUNK:
        node_kind_take_chunk(server, action, kept->data);
        break;
    case NODE_ACTION_REPLY:
        callers_reply(server, &action->reply);
        break;
    case NODE_ACTION_READY:
        callers_ready(server);
        break;
    case NODE_ACTION_LOST:
        callers_lost(server, action->lost.handle);
        break;
    case NODE_ACTION_WATCH:
        callers_watch(server, &action->watch);
        break;
    case NODE_ACTION_NOTICE:
        callers_notice(server, &action->notice);
        break;
    case NODE_ACTION_DRAINED:
        node_kind_of(server)->drained = true;
        break;
    case NODE_ACTION_FAILED:
        /* The reason is a static string without `%`, so it can serve as the format. */
        trace_say(sim, server, action->failed.reason, 0, 0, 0);
        break;
    case NODE_ACTION_REPLAY: /* handled after all other actions */
    case NODE_ACTION_SIGNAL: /* the remaining actions need no work here */
    case NODE_ACTION_RESTORED:
    case NODE_ACTION_TIMER:
    case NODE_ACTION_TOOK_OVER:
    case NODE_ACTION_ON_LOSS:
    case NODE_ACTION_FENCE:
    case NODE_ACTION_OPEN_FILE:
    case NODE_ACTION_FENCE_LEASE:
    case NODE_ACTION_PROMISE: /* promised leases are recorded when the simulated daemon ends */
    case NODE_ACTION_OUTDATED:
        break;
    }
}

void node_kind_save_log(struct server *server)
{
    struct node_server *own = node_kind_of(server);

    for (size_t i = own->next; i < own->actions_count; i++) {
        const enum node_action_type type = own->actions[i].action.type;
        if (type == NODE_ACTION_PERSIST_STATE || type == NODE_ACTION_PERSIST_ENTRY ||
            type == NODE_ACTION_PERSIST_RESET)
            carry(server, &own->actions[i]);
    }
    node_kind_flush(server);
    disk_recover(server);
}

void node_kind_drop_log(struct server *server)
{
    struct node_server *own = node_kind_of(server);
    const uint64_t base = raft_get_log_base(node_inspect_raft(own->node));

    if (base > own->log.base) {
        entries_drop(&own->log, base);
        disk_drop_log(server, base);
    }
}

/* Restarts a node that has failed. The only acceptable reasons are lost leadership and a failed
 * write to the log. */
static void stop_failed(struct server *server)
{
    struct sim *sim = server->sim;
    struct node_server *own = node_kind_of(server);

    for (size_t i = 0; i < own->actions_count; i++) {
        const struct node_action *action = &own->actions[i].action;
        if (action->type == NODE_ACTION_FAILED &&
            strcmp(action->failed.reason, "this node leads the cluster no more") != 0 &&
            strcmp(action->failed.reason, "a write to the log failed") != 0)
            sim_fail(sim, SIM_SAFETY, "server %u fails: %s", (unsigned)server->id,
                     action->failed.reason);
    }
    sim->stats->nodes_failed++;
    server_crash(server, sim->now_us + rng_skewed(&sim->rng, 100, 1000 * sim->plan.election_ms));
}

bool node_kind_carry_out(struct server *server)
{
    struct node_server *own = node_kind_of(server);
    const uint64_t boot = server->boot;

    if (own->node == NULL)
        return true;
    for (;;) {
        while (own->next < own->actions_count) {
            struct kept_action kept;
            if (server_stalls(server))
                return false;
            /* Work on a copy, because carry() may queue more actions and so reallocate the list. */
            kept = own->actions[own->next];
            own->actions[own->next].message = NULL;
            own->actions[own->next].data = NULL;
            own->next++;
            carry(server, &kept);
            release_action(&kept);
            if (server->boot != boot)
                return true;
        }
        if (own->failed) {
            stop_failed(server);
            return true;
        }
        if (own->replay_first == 0)
            break;
        node_kind_replay(server);
        if (server->boot != boot)
            return true;
    }
    if (own->actions_count > 0) {
        own->actions_count = own->next = 0;
        node_kind_drop_log(server);
        node_kind_maybe_begin_snapshot(server);
    }
    votes_end_stop(server);
    return true;
}
