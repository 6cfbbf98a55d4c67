/*
 * Simulated callers that acquire, use and release claims with O_EXCL, flock and fcntl, and check
 * the replies. Each descriptor has at most one request in flight. A caller "relies on" a claim from
 * the grant until it asks to end the claim.
 */
#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node_kind.h"

enum {
    NAMES = 3, /* file names in use in each lock directory at a time */
};

static const struct caller_request no_ask = {.file = -1, .job = -1, .claim = -1, .read = -1};

static bool are_waits_watched(const struct server *server)
{
    return server->sim->plan.profile == PROFILE_WAITS;
}

/* Descriptors */

static int free_file(const struct node_callers *callers)
{
    for (int i = 0; i < CALLERS_FILES; i++)
        if (!callers->files[i].used)
            return i;
    return -1;
}

struct linear *callers_linear(struct server *server, unsigned observed, uint64_t number)
{
    struct observed *of = &world_of(server->sim)->observed[observed];

    if (number == 0 || of->number != number || server->sim->plan.clocks_beyond)
        return NULL;
    return &of->linear;
}

static void file_ends(struct server *server, const struct caller_file *file, bool closed)
{
    struct linear *linear = callers_linear(server, file->observed, file->observed_number);

    if (linear != NULL && file->claim >= 0)
        linear_ends(linear, file->claim, closed);
}

static void flush(struct server *server, const struct caller_file *file)
{
    struct caller_request asked = no_ask;
    struct node_event event = {.type = NODE_EVENT_REQUEST,
                               .request = {.slot = NODE_NO_SLOT,
                                           .op = NODE_OP_FLUSH,
                                           .process = callers_process(server, file->pid),
                                           .inode = file->inode,
                                           .handle = file->handle,
                                           .fcntl = {.owner = file->owner}}};

    asked.closes = file->kind == CLAIM_FCNTL && file->mode != 0 ? file->token : 0;
    asked.closed_handle = file->handle;
    if (callers_send(server, &asked, &event.request) == 0)
        node_kind_step(server, &event);
}

void callers_close(struct server *server, struct caller_file *file)
{
    const struct caller_file closed = *file;

    assert(file->used && file->slot == 0);
    file_ends(server, file, !file->lost);
    memset(file, 0, sizeof(*file));
    if (closed.handle == 0)
        return;
    if (closed.owner != 0)
        flush(server, &closed);
    callers_ask_handle(server, NODE_OP_RELEASE, closed.inode, closed.handle, closed.pid);
    callers_forget_inode(server, closed.inode);
    server->sim->stats->closes++;
}

void callers_file_lost(struct server *server, struct caller_file *file)
{
    struct linear *linear;

    if (!file->lost)
        server->sim->stats->claims_lost++;
    file->lost = true;
    file->mode = 0;
    linear = callers_linear(server, file->observed, file->observed_number);
    if (linear != NULL && file->claim >= 0)
        linear_lost(linear, file->claim);
}

/* Locking */

static void set_range(struct node_request *request, const struct place *place)
{
    request->fcntl.start = (uint64_t)PLACE_PART_BYTES * place->before;
    request->fcntl.end = place->behind == 0
                             ? UINT64_MAX
                             : (uint64_t)PLACE_PART_BYTES * (PLACE_PARTS - place->behind) - 1;
}

/* Returns true if callers may lock byte ranges here. They do not where an oracle or an attack
 * assumes that files are locked as a whole. */
static bool uses_ranges(const struct server *server, const struct place *place)
{
    const enum profile profile = server->sim->plan.profile;

    return profile != PROFILE_WAITS && profile != PROFILE_ATTACK && profile != PROFILE_EXPIRY &&
           world_limit(server->sim, place->dir) <= 1;
}

static void draw_range(struct server *server, struct place *place)
{
    if (!uses_ranges(server, place) || callers_draw(server, 2) == 0)
        return;
    place->before = (unsigned)callers_draw(server, PLACE_PARTS);
    place->behind = (unsigned)callers_draw(server, PLACE_PARTS - place->before);
    server->sim->stats->ranges_asked++;
}

/* Unlocks the first or the last part of the descriptor's byte range. The caller still relies on the
 * rest. */
static void unlock_part(struct server *server, int at)
{
    struct caller_file *file = &callers_of(server)->files[at];
    const unsigned parts = PLACE_PARTS - file->place.before - file->place.behind;
    struct caller_request asked = no_ask;
    struct node_request request = {.op = NODE_OP_SETLK,
                                   .process = callers_process(server, file->pid),
                                   .inode = file->inode,
                                   .handle = file->handle,
                                   .fcntl = {.how = NODE_FLOCK_UNLOCK, .owner = file->owner}};

    /* With two partial unlocks in flight, the node could not say at once what is still held. */
    if (parts < 2 || file->doubtful)
        return;
    asked.file = at;
    asked.how = NODE_FLOCK_UNLOCK;
    asked.place = file->place;
    if (callers_draw(server, 2) == 0) {
        asked.place.behind = PLACE_PARTS - 1 - file->place.before;
        file->place.before++;
    } else {
        asked.place.before = PLACE_PARTS - 1 - file->place.behind;
        file->place.behind++;
    }
    set_range(&request, &asked.place);
    server->sim->stats->parts_unlocked++;
    callers_send(server, &asked, &request);
}

/* Returns true if the file's fcntl owner may hold another claim. Requests count too, because a
 * claim can be granted and abandoned before the caller hears of it. */
static bool has_more(const struct node_callers *callers, const struct caller_file *file)
{
    for (int i = 0; i < CALLERS_FILES; i++) {
        const struct caller_file *other = &callers->files[i];
        if (other->used && other->owner == file->owner &&
            (other->token != 0 || other->given_up || (other != file && other->slot != 0)))
            return true;
    }
    return false;
}

void callers_lock(struct server *server, int at, enum node_flock how, bool wait)
{
    struct caller_file *file = &callers_of(server)->files[at];
    struct caller_request asked = no_ask;
    struct node_request request = {.process = callers_process(server, file->pid),
                                   .inode = file->inode,
                                   .handle = file->handle};

    if (file->kind == CLAIM_FCNTL && file->mode == 0 && how != NODE_FLOCK_UNLOCK)
        draw_range(server, &file->place);
    asked.file = at;
    asked.place = file->place;
    asked.how = how;
    asked.acquires = how != NODE_FLOCK_UNLOCK;
    asked.waits = wait && asked.acquires;
    asked.was = file->kind == CLAIM_FCNTL && asked.acquires ? file->mode : 0;
    /* F_SETLK conflicts only with holders, so it may overtake waiters. */
    asked.passes = asked.was != 0 || (file->kind == CLAIM_FCNTL && !wait);
    /* Now and then the caller is a child of process 1, which may hold the lock. */
    const struct process ancestors[] = {request.process, callers_process(server, 1)};
    if (asked.acquires && callers_draw(server, 8) == 0) {
        request.ancestors = ancestors;
        request.ancestors_count = 2;
        asked.passes = true;
    }
    asked.has_more = file->kind == CLAIM_FCNTL && has_more(callers_of(server), file);
    asked.contended = oracle_is_held(server->sim, &file->place);
    file->intent = INTENT_NOTHING;
    if (file->kind == CLAIM_FLOCK && file->mode == NODE_FLOCK_EXCLUSIVE && how == NODE_FLOCK_SHARED)
        asked.downgrades = file->token;
    /* The caller relies on its claim throughout a downgrade. Another conversion may lose the claim,
     * and the content with it. */
    file->mode = asked.downgrades != 0 ? NODE_FLOCK_SHARED : 0;
    file->marker = 0;
    if (file->owner == 0) {
        request.op = NODE_OP_FLOCK;
        request.flock.how = how;
        request.flock.wait = wait;
    } else {
        request.op = NODE_OP_SETLK;
        request.fcntl.how = how;
        request.fcntl.wait = wait;
        set_range(&request, &file->place);
        request.fcntl.owner = file->owner;
    }
    callers_send(server, &asked, &request);
}

void callers_create(struct server *server, struct caller_file file, uint64_t parent)
{
    struct node_callers *callers = callers_of(server);
    const int at = free_file(callers);
    const bool exclusive = file.kind == CLAIM_CREATE;
    struct node_request request = {.op = NODE_OP_CREATE,
                                   .process = callers_process(server, file.pid),
                                   .inode = parent,
                                   .mode = 0644,
                                   .open = {.exclusive = exclusive, .write = true}};
    struct caller_request asked = no_ask;
    struct name name = {.text = ""};
    struct linear *linear = callers_linear(server, file.observed, file.observed_number);

    if (parent == 0 || at < 0)
        return;
    asked.file = at;
    asked.place = file.place;
    asked.how = NODE_FLOCK_EXCLUSIVE;
    asked.acquires = exclusive;
    if (linear != NULL && exclusive) {
        asked.observed = file.observed;
        asked.observed_number = file.observed_number;
        asked.claim = linear_asks(linear, server->id);
        asked.read = -1;
        file.claim = asked.claim;
    }
    callers_file_name(&name, &file.place);
    request.name = name.span;
    file.used = true;
    callers->files[at] = file;
    if (callers_send(server, &asked, &request) == 0) {
        callers->files[at].used = false;
        if (asked.claim >= 0)
            linear_not_granted(linear, asked.claim);
    }
}

static uint64_t draw_name(struct server *server)
{
    return world_of(server->sim)->names_from +
           callers_draw(server, callers_keeps_locks(server->sim) ? 2 * NAMES : NAMES);
}

/* Makes a follower learn the result of its requests from a snapshot. Messages to it are dropped for
 * a while, and the other servers take snapshots in the meantime. */
void callers_lag(struct server *server)
{
    struct sim *sim = server->sim;
    const uint64_t election_us = 1000 * (uint64_t)sim->plan.election_ms;
    const uint64_t until_us =
        sim->now_us + rng_between(&sim->rng, election_us / 4, 2 * election_us);

    if (sim->recovering || server_leads(server))
        return;
    world_of(sim)->lag_until_us = until_us;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (slot != server->slot)
            network_cut(sim, slot, server->slot, until_us);
}

void callers_claim(struct server *server)
{
    const bool in_root = are_waits_watched(server) && callers_draw(server, 4) != 0;
    const bool are_kept = callers_keeps_locks(server->sim);
    const unsigned dir = in_root    ? 0
                         : are_kept ? 1 + (unsigned)callers_draw(server, 2)
                                    : (unsigned)callers_draw(server, WORLD_DIRS);
    const struct world_dir *of = &world_of(server->sim)->dirs[dir];
    const uint64_t parent = callers_dir(server, dir);
    struct caller_file file = {
        .place = {.dir = of->number, .name = draw_name(server)},
        .kind = (enum claim_kind)(CLAIM_CREATE + callers_draw(server, 3)),
        .pid = 1 + (uint32_t)callers_draw(server, CALLERS_PIDS),
        .intent = INTENT_LOCK,
        .wanted = callers_draw(server, 3) == 0 ? NODE_FLOCK_SHARED : NODE_FLOCK_EXCLUSIVE,
        .waits = callers_draw(server, 3) != 0,
        .claim = -1,
    };

    if (are_kept && parent != 0 && callers_draw(server, 60) == 0)
        callers_lag(server);
    if (callers_draw(server, 24) == 0) {
        file.kind = CLAIM_FLOCK;
        file.intent = INTENT_FORCE;
    }
    if (manual_is_wanted(server, 4)) {
        file.kind = CLAIM_FLOCK;
        file.intent = callers_draw(server, 4) == 0 ? INTENT_FORCE : INTENT_MANUAL;
    }
    callers_create(server, file, parent);
}

void callers_contend(struct server *server, const struct place *place)
{
    const struct world *world = world_of(server->sim);
    const unsigned dir = callers_dir_of(world, place);
    struct caller_file file = {
        .place = *place,
        .kind = CLAIM_FLOCK,
        .pid = 1,
        .intent = INTENT_LOCK,
        .wanted = NODE_FLOCK_EXCLUSIVE,
        .waits = true,
        .claim = -1,
    };

    if (dir == WORLD_DIRS || (place->name & PLACE_OBSERVED) != 0)
        return;
    for (int i = 0; i < CALLERS_FILES; i++) /* one waiting request per server is enough */
        if (callers_of(server)->files[i].used && callers_of(server)->files[i].slot != 0 &&
            place_is_same_resource(server->sim, &callers_of(server)->files[i].place, place))
            return;
    callers_create(server, file, callers_dir(server, dir));
}

/* Using a claim */

static void write_content(struct server *server, int at)
{
    struct caller_file *file = &callers_of(server)->files[at];
    struct caller_request asked = no_ask;
    struct node_request request = {.op = NODE_OP_WRITE,
                                   .process = callers_process(server, file->pid),
                                   .inode = file->inode,
                                   .handle = file->handle,
                                   .write = {.append = true}};
    char text[32];

    asked.file = at;
    asked.place = file->place;
    asked.marker = ++world_of(server->sim)->markers;
    request.write.data.len = (size_t)snprintf(text, sizeof(text), "%" PRIu64 ";", asked.marker);
    request.write.data.data = text;
    callers_send(server, &asked, &request);
}

static void read_content(struct server *server, int at)
{
    struct caller_file *file = &callers_of(server)->files[at];
    struct caller_request asked = no_ask;
    struct node_request request = {.op = NODE_OP_READ,
                                   .process = callers_process(server, file->pid),
                                   .inode = file->inode,
                                   .handle = file->handle,
                                   .read = {.size = LIMIT_CONTENT_BYTES}};

    asked.file = at;
    asked.place = file->place;
    callers_send(server, &asked, &request);
}

static void set_attr(struct server *server, int at, uint32_t valid)
{
    struct caller_file *file = &callers_of(server)->files[at];
    struct caller_request asked = no_ask;
    struct node_request request = {.op = NODE_OP_SETATTR,
                                   .process = callers_process(server, file->pid),
                                   .inode = file->inode,
                                   .handle = file->handle,
                                   .setattr = {.valid = valid}};

    asked.file = at;
    asked.place = file->place;
    if (valid == NODE_SET_MODE)
        request.mode = 0700 | (uint32_t)callers_draw(server, 0100);
    if (valid == NODE_SET_SIZE)
        file->marker = 0;
    callers_send(server, &asked, &request);
}

static bool mark_forced(struct server *server, struct caller_file *file, void *context)
{
    const struct caller_file *forcing = context;

    (void)server;
    if (file->place.dir == forcing->place.dir && file->place.name == forcing->place.name)
        file->forced = true;
    return true;
}

/* Breaks the descriptor's own claim or, if it has none, the claims of others on the file. */
static void force(struct server *server, int at)
{
    struct caller_file *file = &callers_of(server)->files[at];
    struct caller_request asked = no_ask;
    struct node_request request = {.op = NODE_OP_IOC_FORCE,
                                   .process = callers_process(server, file->pid),
                                   .inode = file->inode,
                                   .handle = file->handle,
                                   .force = {file->token}};

    if (are_waits_watched(server)) /* breaking a claim can delay waiters for a whole lease */
        return;
    asked.file = at;
    asked.place = file->place;
    oracle_each_claim(server->sim, mark_forced, file);
    file->mode = 0;
    file->ended = true;
    file_ends(server, file, false);
    callers_send(server, &asked, &request);
}

static void unlink_own(struct server *server, int at)
{
    struct node_callers *callers = callers_of(server);
    struct caller_file *file = &callers->files[at];
    const unsigned dir = callers_dir_of(world_of(server->sim), &file->place);
    struct caller_request asked = no_ask;
    struct node_request request = {.op = NODE_OP_UNLINK,
                                   .process = callers_process(server, file->pid)};
    struct name name = {.text = ""};

    if (dir == WORLD_DIRS || callers->unlinking)
        return;
    request.inode = callers_dir(server, dir);
    if (request.inode == 0)
        return;
    asked.file = at;
    asked.place = file->place;
    callers_file_name(&name, &file->place);
    request.name = name.span;
    callers->unlinking = callers_send(server, &asked, &request) != 0;
    if (!callers->unlinking)
        return;
    file->mode = 0;
    file->ended = true;
    file_ends(server, file, false);
}

void callers_use(struct server *server, int at)
{
    struct caller_file *file = &callers_of(server)->files[at];
    const uint64_t what = callers_draw(server, 20);
    bool known;

    if (file->slot != 0) {
        if (callers_of(server)->asks[file->slot].acquires && what < 3)
            callers_interrupt(server, file->slot);
        return;
    }
    if (server->sim->plan.profile == PROFILE_ATTACK && !server->sim->recovering &&
        file->mode != 0 && callers_draw(server, 16) != 0)
        return; /* hold claims for long, so that the attacks find some */
    if (file->mode != 0 && file->unsure && what < 14) {
        oracle_ask_held(server, file, &known);
        return;
    }
    if (file->mode != 0 && !file->unsure && callers_draw(server, 2) == 0)
        oracle_present(server, file);
    if (file->kind == CLAIM_FLOCK && file->mode == NODE_FLOCK_EXCLUSIVE &&
        manual_is_wanted(server, 2))
        manual_keep(server, at);
    else if (file->mode == 0 || file->unsure || what < 6)
        callers_close(server, file);
    else if (what < 9)
        write_content(server, at);
    else if (what == 9 && file->kind == CLAIM_CREATE && server->sim->plan.far_us != 0)
        set_attr(server, at, NODE_SET_MODE);
    else if (what == 9)
        read_content(server, at);
    else if (what == 10)
        set_attr(server, at, callers_draw(server, 8) == 0 ? NODE_SET_SIZE : NODE_SET_TIMES);
    else if (what == 11 && callers_draw(server, 3) == 0)
        force(server, at);
    else if (file->kind == CLAIM_CREATE && what == 12)
        unlink_own(server, at);
    else if (file->kind == CLAIM_FCNTL && what < 15 && uses_ranges(server, &file->place))
        unlock_part(server, at);
    else if (file->kind != CLAIM_CREATE && what < 17)
        callers_lock(server, at, NODE_FLOCK_UNLOCK, false);
    /* Convert the lock; two holders that both waited for an upgrade would deadlock. */
    else if (file->kind != CLAIM_CREATE)
        callers_lock(server, at,
                     file->mode == NODE_FLOCK_SHARED ? NODE_FLOCK_EXCLUSIVE : NODE_FLOCK_SHARED,
                     file->kind == CLAIM_FLOCK && callers_draw(server, 2) == 0);
    if (are_waits_watched(server) && file->slot != 0 &&
        callers_of(server)->asks[file->slot].was != 0 && callers_draw(server, 2) == 0)
        callers_interrupt(server, file->slot);
}

/* Handling replies */

/* Returns true if a caller on this server is unlinking the file. The claim is then about to end,
 * and cannot be checked. */
static bool is_being_unlinked(const struct server *server, const struct place *place)
{
    for (uint32_t slot = 1; slot < CALLERS_SLOTS; slot++) {
        const struct caller_request *ask = &callers_of(server)->asks[slot];
        if (ask->used && ask->op == NODE_OP_UNLINK && ask->place.dir == place->dir &&
            ask->place.name == place->name)
            return true;
    }
    return false;
}

static void on_claim_granted(struct server *server, const struct caller_request *asked,
                             const struct node_reply *reply)
{
    struct caller_file *file = &callers_of(server)->files[asked->file];
    struct linear *linear = callers_linear(server, asked->observed, asked->observed_number);
    const uint32_t pid = file->pid;
    struct node_request request = {.op = NODE_OP_IOC_TOKEN,
                                   .process = callers_process(server, pid)};
    struct node_reply number;

    if (asked->op == NODE_OP_CREATE) {
        file->handle = reply->handle;
        file->inode = reply->inode;
    }
    if (file->kind == CLAIM_CREATE && is_being_unlinked(server, &file->place)) {
        file->ended = file->doubtful = true;
        file_ends(server, file, false);
        if (asked->interrupted)
            callers_close(server, file);
        return;
    }
    request.inode = file->inode;
    request.handle = file->handle;
    number = node_kind_ask_now(server, &request);
    if (linear != NULL && asked->claim >= 0)
        callers_doubt_asks(server->sim, asked);
    if (callers_error(&number) == -ESTALE) { /* the claim was lost before the reply arrived */
        server->sim->stats->claims_reported_late++;
        callers_file_lost(server, file);
        return;
    }
    if (number.type != NODE_REPLY_NUMBER)
        sim_fail(server->sim, SIM_SAFETY,
                 "a caller of server %" PRIu64 " is told of a claim that has no number: error %d",
                 server->id, callers_error(&number));
    file->mode = asked->how;
    file->token = number.number;
    file->lost = file->woken = file->doubtful = false;
    if (asked->downgrades == 0)
        oracle_grant_reported(server, file, asked, number.number);
    else if (number.number != asked->downgrades)
        sim_fail(server->sim, SIM_SAFETY,
                 "server %" PRIu64 ": a downgrade has ended claim %" PRIu64, server->id,
                 asked->downgrades);
    if (linear != NULL && asked->claim >= 0)
        callers_check_linear(server, asked, linear_granted(linear, asked->claim));
    if (asked->interrupted) /* the calling process may have exited */
        callers_close(server, file);
}

static void refused_create(struct server *server, const struct caller_request *asked, int error)
{
    struct linear *linear = callers_linear(server, asked->observed, asked->observed_number);

    memset(&callers_of(server)->files[asked->file], 0, sizeof(struct caller_file));
    if (linear == NULL || asked->claim < 0)
        return;
    if (error == -ETIMEDOUT || error == -EINTR || error == -ESTALE) {
        /* The claim may have been granted. Its own node hides it, but others can see it until the
         * CANCEL is applied (rule C8). */
        linear_unanswered(linear, asked->claim);
        linear_lost(linear, asked->claim);
    } else {
        callers_check_linear(server, asked, linear_not_granted(linear, asked->claim));
    }
}

/* Updates the descriptor after a failed fcntl conversion. A refusal leaves the previous mode. After
 * a timeout or an interrupt, the caller can only rely on the weaker of the two modes. */
static void keep_older(struct server *server, struct caller_file *file,
                       const struct caller_request *asked, int error)
{
    const bool given_up = error == -ETIMEDOUT || error == -EINTR;

    if (error != -EAGAIN && error != -EDEADLK && !given_up)
        return;
    server->sim->stats->older_kept++;
    file->mode = given_up ? NODE_FLOCK_SHARED : asked->was;
    file->unsure = file->unsure || given_up;
}

/* Checks an EDEADLK: only a caller that waits while it holds another claim can be part of a
 * deadlock. */
static void check_deadlock(struct server *server, const struct caller_request *asked)
{
    server->sim->stats->deadlocks_reported++;
    if (!asked->waits || !asked->has_more)
        sim_fail(server->sim, SIM_SAFETY,
                 "a caller of server %" PRIu64 " who has nothing is told of a deadlock",
                 server->id);
}

static void refused(struct server *server, const struct caller_request *asked, int error)
{
    struct caller_file *file = &callers_of(server)->files[asked->file];

    if (asked->op == NODE_OP_CREATE) {
        refused_create(server, asked, error);
        return;
    }
    if (error == -ETIMEDOUT || error == -EINTR)
        file->given_up = true;
    if (error == -EDEADLK)
        check_deadlock(server, asked);
    if (asked->downgrades != 0)
        file->unsure = true; /* the claim may still be exclusive */
    if (asked->was != 0 && !file->lost)
        keep_older(server, file, asked, error);
    /* After a release has timed out or was interrupted, nobody knows whether the claim still
     * exists. */
    if (!asked->acquires && (error == -ETIMEDOUT || error == -EINTR) &&
        (asked->op == NODE_OP_UNLINK || asked->op == NODE_OP_IOC_FORCE ||
         asked->how == NODE_FLOCK_UNLOCK))
        file->ended = file->doubtful = true;
    if (error == -ESTALE)
        callers_file_lost(server, file);
}

/* Checks the content of a claim's file, which is a list of unique numbers (markers). None may
 * appear twice, and an exclusive holder must find its last successful write. */
static void check_content(struct server *server, struct caller_file *file, struct span data)
{
    struct sim *sim = server->sim;
    uint64_t seen[LIMIT_CONTENT_BYTES / 2];
    size_t count = 0;
    bool found = file->marker == 0;
    const char *at = data.data;

    sim->stats->contents_read++;
    while (at < data.data + data.len) {
        uint64_t marker = 0;
        for (; at < data.data + data.len && *at != ';'; at++)
            marker = 10 * marker + (uint64_t)(*at - '0');
        at++;
        for (size_t i = 0; i < count; i++)
            if (seen[i] == marker)
                sim_fail(sim, SIM_SAFETY, "server %" PRIu64 ": %" PRIu64 " was written twice",
                         server->id, marker);
        seen[count++] = marker;
        found = found || marker == file->marker;
    }
    if (!found && file->mode == NODE_FLOCK_EXCLUSIVE && !file->forced &&
        place_is_whole(&file->place) && world_limit(sim, file->place.dir) <= 1)
        sim_fail(sim, SIM_SAFETY, "server %" PRIu64 ": %" PRIu64 " was written and is not there",
                 server->id, file->marker);
}

/* Whether an owner may have this very file open already. */
static bool may_have_file(const struct server *server, uint64_t owner, const struct place *place)
{
    for (int i = 0; i < CALLERS_FILES; i++) {
        const struct caller_file *file = &callers_of(server)->files[i];
        if (file->used && file->owner == owner && file->place.dir == place->dir &&
            (file->place.name == place->name || world_limit(server->sim, place->dir) == 0))
            return true;
    }
    return false;
}

/* Chooses the fcntl owner for a descriptor. An owner may lock several files, but each through only
 * one descriptor, because its own locks on one file would not conflict. */
static uint64_t draw_owner(struct server *server, const struct caller_file *file)
{
    struct node_callers *callers = callers_of(server);

    for (int i = 0; i < CALLERS_FILES; i++) {
        const struct caller_file *other = &callers->files[i];
        if (other->used && other != file && other->owner != 0 && other->pid == file->pid &&
            !may_have_file(server, other->owner, &file->place))
            return other->owner;
    }
    return ++callers->owners;
}

static void opened(struct server *server, const struct caller_request *asked,
                   const struct node_reply *reply)
{
    struct caller_file *file = &callers_of(server)->files[asked->file];

    file->handle = reply->handle;
    file->inode = reply->inode;
    if (file->kind == CLAIM_FCNTL)
        file->owner = draw_owner(server, file);
    jobs_opened(server, file);
    if (asked->interrupted)
        callers_close(server, file);
    else if (file->intent == INTENT_LOCK)
        callers_lock(server, asked->file, file->wanted, file->waits);
    else if (file->intent == INTENT_FORCE)
        force(server, asked->file);
    else if (file->intent == INTENT_MANUAL)
        manual_renew_or_give_back(server, asked->file);
}

void callers_file_reply(struct server *server, const struct caller_request *asked,
                        const struct node_reply *reply)
{
    struct caller_file *file = &callers_of(server)->files[asked->file];
    const int error = callers_error(reply);

    file->slot = 0;
    if (asked->how == NODE_FLOCK_UNLOCK && reply->error == -ESTALE)
        sim_fail(server->sim, SIM_SAFETY, "an unlock on server %" PRIu64 " fails with ESTALE",
                 server->id);
    jobs_reply(server, asked, file, error);
    if (asked->op == NODE_OP_IOC_BEGIN_RUN)
        return;
    if (asked->op == NODE_OP_IOC_KEEP || asked->op == NODE_OP_IOC_GIVE_BACK)
        manual_reply(server, file, reply);
    else if (error != 0)
        refused(server, asked, error);
    else if (asked->acquires)
        on_claim_granted(server, asked, reply);
    else if (asked->op == NODE_OP_CREATE)
        opened(server, asked, reply);
    else if (asked->op == NODE_OP_READ)
        check_content(server, file, reply->data);
    else if (asked->op == NODE_OP_WRITE)
        file->marker = asked->marker;
}

void callers_give_back(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply)
{
    struct claim_view claim;

    /* The handle is closed, which has also released any late grant. Only check that a successful
     * close has really ended its fcntl claim. */
    if (asked->closes != 0 && callers_error(reply) == 0 && !reply->uncommitted &&
        lock_table_find_token(ledger_table(server->sim), asked->closes, &claim))
        sim_fail(server->sim, SIM_SAFETY,
                 "a close on server %" PRIu64 " has returned, and fcntl claim %" PRIu64
                 " is still held",
                 server->id, asked->closes);
}
