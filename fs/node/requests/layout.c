/*
 * Allocates and initializes struct requests, including the part that each folder adds to it. All
 * tables are sized from the node's limits.
 */
#include "requests_internal.h"

/* Returns the number of slots for handles (open files). It exceeds the limit of open files, because
 * a closed handle stays in use until its last command is applied. */
uint32_t requests_handle_slots(const struct node_limits *limits)
{
    return limits->handles + limits->pending_entries;
}

static void lay_out_local(struct requests *requests, struct arena *arena,
                          const struct node_limits *limits)
{
    tree_layout(&requests->tree, arena, limits->inodes);
    slab_layout(&requests->handles, arena, sizeof(struct handle), requests_handle_slots(limits));
    slab_layout(&requests->labels, arena, sizeof(struct lockfs_label),
                requests_handle_slots(limits));
    slab_layout(&requests->summaries, arena, sizeof(struct summary_slot),
                requests_handle_slots(limits));
    event_ring_layout(&requests->events, arena);
    slab_layout(&requests->slots, arena, sizeof(struct request), limits->requests);
    slab_layout(&requests->fcntl_records, arena, sizeof(struct fcntl_record), limits->handles);
    slab_layout(&requests->fcntl_holes, arena, sizeof(struct fcntl_hole), limits->handles);
    /* Allocate two process records (claimants) per handle: one for the process that opened the
     * file, and one for the process that locked it. */
    slab_layout(&requests->claimants, arena, sizeof(struct claimant), 2 * limits->handles);
    index_layout(&requests->fcntl_by_token, arena, &requests->fcntl_records,
                 offsetof(struct fcntl_record, by_token));
    index_layout_shared(&requests->fcntl_by_owner, arena, &requests->fcntl_records,
                        offsetof(struct fcntl_record, by_owner));
    index_layout_shared(&requests->fcntl_by_process, arena, &requests->fcntl_records,
                        offsetof(struct fcntl_record, by_process));
    index_layout(&requests->claimants_by_process, arena, &requests->claimants,
                 offsetof(struct claimant, by_process));
    index_layout_shared(&requests->claimants_by_released, arena, &requests->claimants,
                        offsetof(struct claimant, by_released));
    local__quota_layout(requests, arena, limits);
    local__announcements_layout(&requests->announcements, arena, limits);
    index_layout_shared(&requests->handles_by_token, arena, &requests->handles,
                        offsetof(struct handle, by_token));
    index_layout_shared(&requests->lost_handles, arena, &requests->handles,
                        offsetof(struct handle, by_name));
    index_layout_shared(&requests->lost_by_path, arena, &requests->handles,
                        offsetof(struct handle, by_path));
    recent_layout(&requests->lookup_sequences, arena, sizeof(struct lookup_sequence),
                  LIMIT_LOOKUP_SEQUENCES);
    recent_layout(&requests->closed_claims, arena, sizeof(struct recent), LIMIT_CLOSED_CLAIMS);
    requests->data = arena_take(arena, LIMIT_FILE_BYTES);
}

static void lay_out_restarts(struct restarts *restarts, struct arena *arena,
                             const struct node_limits *limits)
{
    const uint32_t most =
        limits->requests < LIMIT_RESTARTED_CALLS ? limits->requests : LIMIT_RESTARTED_CALLS;
    recent_layout(&restarts->directories, arena, sizeof(struct directory_use),
                  LIMIT_BUSY_DIRECTORIES);
    recent_layout(&restarts->calls, arena, sizeof(struct restarted_call), most);
    recent_layout(&restarts->threads, arena, sizeof(struct recent), limits->requests);
    restarts->commands = arena_take(arena, sizeof *restarts->commands * (most + 1));
}

static void lay_out_inflight(struct requests *requests, struct arena *arena,
                             const struct node_limits *limits)
{
    slab_layout(&requests->inflight->undos, arena, sizeof(struct undo), limits->requests);
    index_layout(&requests->inflight->requests_by_seq, arena, &requests->slots,
                 offsetof(struct request, by_seq));
    index_layout_shared(&requests->inflight->requests_by_handle, arena, &requests->slots,
                        offsetof(struct request, by_handle));
    index_layout_shared(&requests->inflight->requests_by_owner, arena, &requests->slots,
                        offsetof(struct request, by_owner));
    index_layout_shared(&requests->inflight->granted_by_token, arena, &requests->slots,
                        offsetof(struct request, by_token));
    chunks_layout(&requests->inflight->saved_chunks, arena, CHUNK_DATA_BYTES,
                  limits->pending_bytes / CHUNK_DATA_BYTES);
    requests->inflight->run_ends =
        arena_take(arena, sizeof *requests->inflight->run_ends * limits->pending_entries);
}

static void lay_out_control(struct requests *requests, struct arena *arena)
{
    slab_layout(&requests->readers, arena, sizeof(struct reader), LIMIT_CONTROL_READERS);
    slab_layout(&requests->control->reader_lines, arena, LIMIT_CONTROL_LINE_BYTES,
                LIMIT_CONTROL_READERS);
    requests->control->line = arena_take(arena, LIMIT_CONTROL_LINE_BYTES);
}

static void lay_out_operations(struct requests *requests, struct arena *arena,
                               const struct node_limits *limits)
{
    recent_layout(&requests->operations->redirects, arena, sizeof(struct redirect),
                  limits->requests < LIMIT_REDIRECTS ? limits->requests : LIMIT_REDIRECTS);
    requests->operations->dirents =
        arena_take(arena, sizeof *requests->operations->dirents * LIMIT_DIRENTS);
    requests->operations->dirent_names =
        arena_take(arena, sizeof *requests->operations->dirent_names * LIMIT_DIRENTS);
}

struct requests *requests_layout(struct arena *arena, const struct node_limits *limits)
{
    struct parts {
        struct requests view;
        struct inflight_part inflight;
        struct control_part control;
        struct operations_part operations;
        struct linearizable_reads reads;
        struct drain drain;
    } counted = {.view = {.draining = false}};
    struct parts *taken = arena_take(arena, sizeof *taken);
    struct parts *parts = taken ? taken : &counted;
    memset(parts, 0, sizeof *parts);
    struct requests *requests = &parts->view;
    requests->inflight = &parts->inflight;
    requests->control = &parts->control;
    requests->operations = &parts->operations;
    requests->reads = &parts->reads;
    requests->drain = &parts->drain;
    lay_out_local(requests, arena, limits);
    lay_out_restarts(&requests->restarts, arena, limits);
    lay_out_inflight(requests, arena, limits);
    requests->lockfiles = lockfiles_layout(arena, limits);
    lay_out_control(requests, arena);
    lay_out_operations(requests, arena, limits);
    requests->reads->saved = arena_take(arena, NODE_SAVED_BYTES);
    return taken ? &taken->view : NULL;
}

void requests_init(struct requests *requests, struct step *step, struct lock_table *table,
                   struct replica *replica, struct session *session, struct fencing *fencing)
{
    requests->step = step;
    requests->table = table;
    requests->replica = replica;
    requests->session = session;
    requests->fencing = fencing;
    requests->reads->next_round = NODE_NUMBERS_BEGIN;
    requests->generation = NODE_GENERATIONS - 64;
    requests->handles.visits = requests->fcntl_records.visits = &requests->visits;
    requests->fcntl_holes.visits = &requests->visits;
    requests->slots.visits = requests->inflight->undos.visits = &requests->visits;
    tree_init(&requests->tree, LOCK_TABLE_ROOT);
}
