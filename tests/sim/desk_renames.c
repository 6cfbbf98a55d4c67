/*
 * Claims that go on under another name, in directories for old programs: of who has the file open,
 * and of names that nobody has open. Others want the new name at the same time, and the old one at
 * once; some have opened the file under its old name, to lock it.
 *
 * While a rename is under way nobody relies on the claim. One that is given up ends it, under both
 * names, unless it never began: so its caller removes what may be left under the old one, and
 * nothing may be left under the new one.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node_kind.h"

static const struct desk_ask no_ask = {.file = -1, .job = -1, .claim = -1, .look = -1};

bool desk_renames(const struct sim *sim)
{
    return sim->plan.workload == PROFILE_NAMES;
}

static bool is_given_up(int error)
{
    return error == -EINTR || error == -ETIMEDOUT;
}

/* Asking */

/* What becomes of the request comes to its server inside a snapshot: what it is sent meanwhile is
 * lost, and others make snapshots of that. */
static void lag(struct server *server)
{
    struct sim *sim = server->sim;
    const uint64_t election_us = 1000 * (uint64_t)sim->plan.election_ms;
    const uint64_t until_us =
        sim->now_us + rng_between(&sim->rng, election_us / 4, 2 * election_us);

    if (sim->recovering || server_leads(server))
        return;
    sim->stats->lags++;
    world_of(sim)->lag_until_us = until_us;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (slot != server->slot)
            network_cut(sim, slot, server->slot, until_us);
}

/* The directory of `from` gets another name for it. 0: not now. */
static uint32_t ask(struct server *server, struct desk_ask *asked, uint32_t pid)
{
    const struct world *world = world_of(server->sim);
    const unsigned dir = desk_dir_of(world, &asked->from);
    const uint64_t parent = dir != WORLD_DIRS && world->dirs[dir].names ? desk_dir(server, dir) : 0;
    struct node_request request = {.op = NODE_OP_RENAME,
                                   .process = desk_process(server, pid),
                                   .inode = parent,
                                   .rename = {.inode = parent}};
    struct name from = {.text = ""};
    struct name to = {.text = ""};

    asked->place = asked->from;
    asked->place.name = desk_draw_name(server);
    if (parent == 0 || asked->place.name == asked->from.name)
        return 0;
    desk_file_name(&from, &asked->from);
    desk_file_name(&to, &asked->place);
    request.name = from.span;
    request.rename.name = to.span;
    if (desk_draw(server, 12) == 0)
        lag(server);
    return desk_send(server, asked, &request);
}

static void rename_file(struct server *server, int at)
{
    struct desk_file *file = &desk_of(server)->files[at];
    const enum node_flock mode = file->mode;
    struct desk_ask asked = no_ask;

    asked.file = at;
    asked.from = file->place;
    asked.how = NODE_FLOCK_EXCLUSIVE;
    asked.acquires = true;
    file->mode = 0;
    file->doubtful = true;
    if (ask(server, &asked, file->pid) != 0)
        return;
    file->mode = mode;
    file->doubtful = false;
}

static void rename_left(struct server *server)
{
    struct desk *desk = desk_of(server);
    struct desk_ask asked = no_ask;
    uint32_t at;

    if (desk->left_count == 0)
        return;
    at = (uint32_t)desk_draw(server, desk->left_count);
    asked.left = desk->left[at];
    asked.from = asked.left.place;
    if (asked.left.handle == 0) /* it may be anybody's */
        return;
    desk->left[at] = desk->left[--desk->left_count];
    if (ask(server, &asked, desk_passer_by(server)) == 0)
        desk->left[desk->left_count++] = asked.left;
}

/* Whether whoever works with the file may go on meanwhile. */
static bool is_no_hindrance(const struct server *server, uint32_t slot)
{
    const enum node_op op = desk_of(server)->asks[slot].op;

    return slot == 0 || op == NODE_OP_WRITE || op == NODE_OP_READ || op == NODE_OP_SETATTR ||
           op == NODE_OP_LOOKUP || op == NODE_OP_GETATTR;
}

/* Another process renames what somebody has claimed and has open. */
static void rename_anothers(struct server *server)
{
    struct desk_file *file = &desk_of(server)->files[desk_draw(server, DESK_FILES)];
    struct desk_ask asked = no_ask;

    if (!file->used || file->kind != CLAIM_CREATE || !file->outlives || file->mode == 0 ||
        file->unsure || !is_no_hindrance(server, file->slot))
        return;
    asked.holder = file->handle;
    asked.from = file->place;
    asked.how = NODE_FLOCK_EXCLUSIVE;
    asked.acquires = true;
    if (ask(server, &asked, desk_passer_by(server)) == 0)
        return;
    file->mode = 0;
    file->doubtful = true;
}

/* Whether the file at the descriptor is the one that is found by its name. */
static void compare_stat(struct server *server, int at)
{
    struct desk_file *file = &desk_of(server)->files[at];
    const unsigned dir = desk_dir_of(world_of(server->sim), &file->place);
    struct desk_ask asked = no_ask;
    struct node_request request = {.op = NODE_OP_LOOKUP,
                                   .process = desk_process(server, file->pid)};
    struct name name = {.text = ""};

    if (dir == WORLD_DIRS || (request.inode = desk_dir(server, dir)) == 0)
        return;
    asked.file = at;
    asked.place = file->place;
    asked.stat = file->token;
    desk_file_name(&name, &file->place);
    request.name = name.span;
    desk_send(server, &asked, &request);
}

/* Whether the descriptor knows that the claim is lost, or a rename of it given up. */
static void ask_for_lost(struct server *server, int at)
{
    const struct desk_file *file = &desk_of(server)->files[at];
    const struct node_request request = {.op = NODE_OP_IOC_TOKEN,
                                         .process = desk_process(server, file->pid),
                                         .inode = file->inode,
                                         .handle = file->handle};
    struct desk_ask asked = no_ask;

    asked.file = at;
    asked.stat = file->token;
    asked.may_have = file->lost ? 0 : file->token;
    desk_send(server, &asked, &request);
}

/* What it has claimed is not in its own way. */
static void lock_own(struct server *server, int at)
{
    struct desk_file *file = &desk_of(server)->files[at];

    file->relocked = file->doubtful = true;
    file->owner = desk_draw(server, 2) == 0 ? ++desk_of(server)->owners : 0;
    desk_lock(server, at, NODE_FLOCK_EXCLUSIVE, false);
}

bool desk_locks_later(struct server *server)
{
    return desk_renames(server->sim) && desk_draw(server, 2) == 0;
}

bool desk_use_name(struct server *server, int at)
{
    struct desk_file *file = &desk_of(server)->files[at];

    if (!desk_renames(server->sim))
        return false;
    if (file->kind != CLAIM_CREATE && file->wish == WISH_LOCK) {
        desk_lock(server, at, file->wanted, file->waits);
        return true;
    }
    if (file->kind != CLAIM_CREATE || !file->outlives || file->unsure || desk_draw(server, 2) == 0)
        return false;
    if (file->lost || file->given_up) {
        ask_for_lost(server, at);
        return true;
    }
    if (file->mode == 0)
        return false;
    if (desk_draw(server, 4) == 0)
        compare_stat(server, at);
    else if (!file->relocked && desk_draw(server, 4) == 0)
        lock_own(server, at);
    else
        rename_file(server, at);
    return true;
}

static void use_some(struct server *server)
{
    const int from = (int)desk_draw(server, DESK_FILES);

    for (int i = 0; i < DESK_FILES; i++) {
        const int at = (from + i) % DESK_FILES;
        if (!desk_of(server)->files[at].used)
            continue;
        desk_use(server, at);
        return;
    }
}

bool desk_act_on_names(struct server *server)
{
    const struct world_dir *dirs = world_of(server->sim)->dirs;
    uint64_t what;

    if (!desk_renames(server->sim))
        return false;
    if (!dirs[1].usable && !dirs[2].usable) {
        if (desk_draw(server, 8) == 0)
            desk_make_dir(server);
        return true;
    }
    what = desk_draw(server, 20);
    if (what == 0)
        rename_left(server);
    else if (what == 1)
        rename_anothers(server);
    else if (what < 6)
        desk_unlink_left(server);
    else if (what < 9)
        desk_work_within(server);
    else if (what < 14)
        use_some(server);
    else if (what < 17)
        desk_claim(server);
    else if (what == 17)
        desk_visit_directory(server);
    else if (what == 18)
        desk_change_setting(server);
    return what < 19;
}

/* Answers */

void desk_find_place(struct server *server, struct desk_file *file)
{
    struct claim_view claim;

    if (!desk_renames(server->sim) || file->place.dir == 0 ||
        !lock_table_find_token(node_table(node_of(server)), file->token, &claim))
        return;
    const uint64_t name = strtoull(claim.name + 1, NULL, 10);
    if (name == file->place.name)
        return;
    if (file->kind == CLAIM_CREATE)
        sim_fail(server->sim, SIM_SAFETY,
                 "claim %" PRIu64 " of server %" PRIu64 " is on f%" PRIu64
                 ", and its caller is told that it is on f%" PRIu64,
                 file->token, server->id, name, file->place.name);
    server->sim->stats->locked_elsewhere++;
    file->place.name = name;
}

void desk_rename_refused(struct server *server, const struct desk_ask *asked, int error)
{
    struct desk_file *file = &desk_of(server)->files[asked->file];
    const bool renames = asked->op == NODE_OP_RENAME;

    if (renames && is_given_up(error)) {
        server->sim->stats->renames_given_up++;
        file->given_up = true;
    } else if (renames) {
        server->sim->stats->renames_refused++;
    }
    if (error == -ESTALE) {
        desk_file_lost(server, file);
        return;
    }
    if (file->lost || (renames && is_given_up(error)) ||
        desk_is_being_unlinked(server, &file->place))
        return;
    /* It has what it had, or its node says that it is lost. */
    file->mode = NODE_FLOCK_EXCLUSIVE;
    file->unsure = !renames && is_given_up(error);
    file->doubtful = false;
}

/* Who has it open is told, as it were. False: nobody has any more. */
static bool tell_holder(struct server *server, const struct desk_ask *asked,
                        const struct node_reply *reply)
{
    struct desk_ask told = *asked;

    for (int i = 0; i < DESK_FILES && asked->holder != 0; i++) {
        struct desk_file *file = &desk_of(server)->files[i];
        const uint32_t slot = file->slot;
        if (!file->used || file->handle != asked->holder)
            continue;
        server->sim->stats->renamed_by_others += desk_error(reply) == 0;
        told.file = i;
        told.interrupted = false;
        desk_file_told(server, &told, reply);
        file->slot = slot;
        return true;
    }
    return false;
}

void desk_left_renamed(struct server *server, const struct desk_ask *asked,
                       const struct node_reply *reply)
{
    const int error = desk_error(reply);
    const bool renamed = error == 0 && reply->handle != 0; /* else both may be names of one file */
    const bool ends = desk_is_being_unlinked(server, &asked->place) ||
                      desk_is_being_unlinked(server, &asked->from);
    struct claimed_name *left;

    if (tell_holder(server, asked, reply))
        return;
    if (renamed && asked->interrupted && desk_draw(server, 2) == 0) {
        struct node_request request = {.op = NODE_OP_GIVE_BACK, .handle = reply->handle};
        node_kind_ask(server, &request);
        return;
    }
    left = desk_leave(server, renamed ? &asked->place : &asked->from, asked->left.by_mkdir);
    if (left == NULL || ends || is_given_up(error) || asked->left.handle == 0)
        return;
    if (renamed) {
        server->sim->stats->names_renamed++;
        left->handle = desk_handle_on(server, &left->place);
    } else {
        left->handle = asked->left.handle;
    }
    const struct place place = left->place;
    oracle_place(server->sim, &place);
}

void desk_untouched(struct server *server, uint64_t token)
{
    const struct sim *sim = server->sim;
    struct claim_view claim;

    for (int i = 0; i < DESK_FILES && desk_renames(sim); i++) {
        const struct desk_file *file = &desk_of(server)->files[i];
        if (!file->used || file->token != token || file->touched_us == 0 || file->relocked ||
            !lock_table_find_token(node_table(node_of(server)), token, &claim))
            continue;
        /* By its node's count, on the fastest clock there may be, but for some milliseconds. */
        const uint64_t drift = sim->plan.max_drift_permille != 0 ? sim->plan.max_drift_permille
                                                                 : NODE_MAX_DRIFT_PERMILLE_DEFAULT;
        const uint64_t counted_ms = (uint64_t)claim.ttl_ms * 1000 / (1000 + drift);
        const uint64_t ends_us =
            file->touched_us + (counted_ms - 5) * 1000 * 1000000 / sim->plan.rate_max;
        if (sim->now_us < ends_us)
            sim_fail(server->sim, SIM_SAFETY,
                     "claim %" PRIu64 " of server %" PRIu64 " ends for lack of a touch, %" PRIu64
                     " ms after one, where its TTL is %" PRIu32 " ms",
                     token, server->id, (sim->now_us - file->touched_us) / 1000, claim.ttl_ms);
    }
}

void desk_leave_untold(struct server *server, struct span path)
{
    struct place place = {.dir = 0};
    char text[64] = "";

    if (!desk_renames(server->sim) || path.len >= sizeof(text))
        return;
    memcpy(text, path.data, path.len);
    if (sscanf(text, "d%" SCNu64 "/f%" SCNu64, &place.dir, &place.name) == 2)
        desk_leave(server, &place, false);
}

static void ask_by_descriptor(struct server *server, const struct desk_ask *asked, uint64_t ino)
{
    const struct desk_file *file = &desk_of(server)->files[asked->file];
    const struct node_request request = {.op = NODE_OP_GETATTR,
                                         .process = desk_process(server, file->pid),
                                         .inode = file->inode,
                                         .handle = file->handle};
    struct desk_ask next = no_ask;

    next.file = asked->file;
    next.place = asked->place;
    next.stat = asked->stat;
    next.ino = ino;
    desk_send(server, &next, &request);
}

/* A rename that was given up may not have begun, and then it has what it had. */
static void check_lost(struct server *server, const struct desk_ask *asked,
                       const struct node_reply *reply)
{
    server->sim->stats->losses_asked_for += desk_error(reply) == -ESTALE;
    if (desk_error(reply) == 0 && reply->number != asked->may_have)
        sim_fail(server->sim, SIM_SAFETY,
                 "claim %" PRIu64 " of server %" PRIu64
                 " was lost or given up, and its descriptor has number %" PRIu64,
                 asked->stat, server->id, reply->number);
}

void desk_stat_told(struct server *server, const struct desk_ask *asked,
                    const struct node_reply *reply)
{
    struct desk_file *file = &desk_of(server)->files[asked->file];
    const int error = desk_error(reply);
    bool known;

    if (asked->op == NODE_OP_IOC_TOKEN) {
        check_lost(server, asked, reply);
        return;
    }

    if (asked->op == NODE_OP_LOOKUP && error == 0)
        desk_forget_inode(server, reply->inode);
    if (file->mode == 0 || is_given_up(error) || !oracle_ask_held(server, file, &known) || !known ||
        file->token != asked->stat)
        return;
    /* It was held all the time. */
    if (error != 0)
        sim_fail(server->sim, SIM_SAFETY,
                 "claim %" PRIu64 " on f%" PRIu64 " is held, and server %" PRIu64
                 " does not find it: operation %d, error %d",
                 file->token, file->place.name, server->id, (int)asked->op, error);
    if (asked->op == NODE_OP_LOOKUP) {
        ask_by_descriptor(server, asked, reply->attr.ino);
        return;
    }
    server->sim->stats->stats_compared++;
    if (reply->attr.ino != asked->ino)
        sim_fail(server->sim, SIM_SAFETY,
                 "claim %" PRIu64 " of server %" PRIu64 " is on f%" PRIu64
                 ", and its descriptor is another file's",
                 file->token, server->id, file->place.name);
}
