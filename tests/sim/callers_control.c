/*
 * Simulated callers that create and remove lock directories, change their settings and read control
 * files. An access to a control file takes several requests, and is tracked in a struct
 * control_job.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/node/local_state/tree.h"
#include "node_kind.h"

static const struct caller_request no_ask = {.file = -1, .job = -1, .claim = -1, .read = -1};

unsigned callers_dir_of(const struct world *world, const struct place *place)
{
    for (unsigned dir = 0; dir < WORLD_DIRS; dir++)
        if (world->dirs[dir].number == place->dir && (dir == 0) == (place->dir == 0))
            return dir;
    return WORLD_DIRS;
}

bool callers_keeps_locks(const struct sim *sim)
{
    return sim->plan.workload == PROFILE_NAMES;
}

uint64_t callers_dir(struct server *server, unsigned at)
{
    struct node_callers *callers = callers_of(server);
    const struct world_dir *dir = &world_of(server->sim)->dirs[at];
    struct node_request request = {
        .op = NODE_OP_LOOKUP, .process = callers_process(server, 1), .inode = NODE_ROOT_INODE};
    struct caller_request asked = no_ask;
    struct name name = {.text = ""};

    if (at == 0)
        return NODE_ROOT_INODE;
    if (!dir->usable)
        return 0;
    if (callers->numbers[at] == dir->number && callers->dirs[at] != 0)
        return callers->dirs[at];
    if (callers->looking_up[at])
        return 0;
    callers_set_name(&name, 'd', dir->number);
    request.name = name.span;
    asked.dir = at;
    asked.place.dir = dir->number;
    callers->looking_up[at] = callers_send(server, &asked, &request) != 0;
    return 0;
}

static bool is_kept(struct sim *sim, unsigned at)
{
    return (callers_keeps_locks(sim) || jobs_keep_lock(sim, at)) && world_of(sim)->dirs[at].usable;
}

void callers_remove_dir(struct server *server)
{
    struct world *world = world_of(server->sim);
    const unsigned at = 1 + (unsigned)callers_draw(server, WORLD_DIRS - 1);
    struct caller_request asked = no_ask;
    struct node_request request = {
        .op = NODE_OP_RMDIR, .process = callers_process(server, 1), .inode = NODE_ROOT_INODE};
    struct name name = {.text = ""};

    if (!world->dirs[at].usable || is_kept(server->sim, at))
        return;
    asked.dir = at;
    asked.place.dir = world->dirs[at].number;
    callers_set_name(&name, 'd', world->dirs[at].number);
    request.name = name.span;
    world->dirs[at].usable = false; /* stop using the lock even if the rmdir fails */
    world->dirs[at].removed = true;
    callers_send(server, &asked, &request);
}

void callers_make_dir(struct server *server)
{
    struct world *world = world_of(server->sim);
    const unsigned at = 1 + (unsigned)callers_draw(server, WORLD_DIRS - 1);
    struct caller_request asked = no_ask;
    struct node_request request = {
        .op = NODE_OP_MKDIR, .process = callers_process(server, 1), .inode = NODE_ROOT_INODE};
    struct name name = {.text = ""};

    if (is_kept(server->sim, at))
        return;
    /* Callers no longer use the lock that had this index before. */
    world->dirs[at] = (struct world_dir){.number = ++world->dirs_made};
    world->limits = sim_grow(world->limits, &world->limits_capacity, world->dirs_made + 1,
                             sizeof(*world->limits));
    world->limits[world->dirs_made] = 1;
    asked.dir = at;
    asked.place.dir = world->dirs[at].number;
    callers_set_name(&name, 'd', asked.place.dir);
    request.name = name.span;
    callers_send(server, &asked, &request);
}

/* Control files */

static const char lockfs[] = ".lockfs";

static void step(struct server *server, int at, enum node_op op)
{
    struct control_job *job = &callers_of(server)->jobs[at];
    /* A checked read must come from a process that holds no claim. */
    const struct process self =
        job->reads ? (struct process){.pid = CALLERS_PIDS + 1, .start = 1, .comm = "cat"}
                   : callers_process(server, 1);
    struct caller_request asked = no_ask;
    struct node_request request = {
        .op = op, .process = self, .inode = job->inode, .handle = job->handle};

    asked.job = at;
    switch (op) {
    case NODE_OP_LOOKUP:
        request.inode = job->dir == 0 ? NODE_ROOT_INODE : callers_of(server)->dirs[job->dir];
        request.name = (struct span){job->name, strlen(job->name)};
        if (job->of_cluster && job->lockfs == 0)
            request.name = (struct span){lockfs, strlen(lockfs)};
        else if (job->of_cluster)
            request.inode = job->lockfs;
        break;
    case NODE_OP_OPEN:
        request.open.write = job->writes;
        break;
    case NODE_OP_WRITE:
        request.write.data = (struct span){job->text, strlen(job->text)};
        break;
    default:
        request.read.size = job->reads ? 1 << 16 : 4096;
        request.ancestors = &self;
        request.ancestors_count = 1;
        if (job->reads && !callers_begin_read(server, &asked, job->observed, job->observed_number))
            job->reads = false;
        break;
    }
    if (callers_send(server, &asked, &request) != 0)
        return;
    if (asked.read >= 0)
        callers_cancel_read(server, &asked);
    job->used = false; /* this leaks an inode or a handle, as a hanging caller would */
}

static struct control_job *begin(struct server *server, unsigned dir, const char *name, bool writes)
{
    struct node_callers *callers = callers_of(server);

    for (int at = 0; at < CALLERS_JOBS; at++) {
        struct control_job *job = &callers->jobs[at];
        if (job->used)
            continue;
        *job = (struct control_job){.used = true,
                                    .writes = writes,
                                    .dir = dir,
                                    .number = world_of(server->sim)->dirs[dir].number,
                                    .name = name,
                                    .limit = UINT32_MAX};
        return job;
    }
    return NULL;
}

static void go(struct server *server, const struct control_job *job)
{
    struct world *world = world_of(server->sim);

    if (job->writes && !job->of_cluster)
        world->dirs[job->dir].setting = true;
    if (job->limit != UINT32_MAX && job->limit > world->limits[job->number])
        world->limits[job->number] = job->limit;
    step(server, (int)(job - callers_of(server)->jobs), NODE_OP_LOOKUP);
}

static uint64_t least_ttl_s(const struct server *server)
{
    return (10 * (uint64_t)server->sim->plan.election_ms + 999) / 1000;
}

/* Formats a random TTL for a lock, which usually differs from the TTL of the sessions. */
static void ttl_text(struct server *server, char text[24])
{
    const uint64_t least_s = least_ttl_s(server);

    uint64_t more_s = callers_draw(server, 4);

    if (server->sim->plan.profile == PROFILE_ATTACK)
        more_s += 10;
    snprintf(text, 24, "%" PRIu64 "\n", least_s + more_s);
}

static void set_ttl(struct server *server, unsigned at, bool last)
{
    struct control_job *job = begin(server, at, ".ttl", true);

    if (job == NULL)
        return;
    ttl_text(server, job->text);
    job->last = last;
    go(server, job);
}

/* Gives a new lock random settings (TTL, limit or delay) before callers use it. */
static void set_up_lock(struct server *server, unsigned at)
{
    struct world_dir *dir = &world_of(server->sim)->dirs[at];
    const uint64_t what = callers_keeps_locks(server->sim) ? 7 : callers_draw(server, 9);
    struct control_job *job;

    if ((server->sim->plan.profile == PROFILE_ATTACK ||
         server->sim->plan.profile == PROFILE_EXPIRY) &&
        what < 4) {
        set_ttl(server, at, true);
        return;
    }
    if (what < 5) {
        dir->usable = !dir->removed;
        return;
    }
    if (what == 5) {
        set_ttl(server, at, true);
        return;
    }
    job = begin(server, at, what < 8 ? ".limit" : ".delay", true);
    if (job == NULL)
        return;
    job->last = true;
    if (what < 8) {
        job->limit = 0;
        snprintf(job->text, sizeof(job->text), "unlimited\n");
    } else {
        snprintf(job->text, sizeof(job->text), "1\n");
    }
    go(server, job);
}

/* Sets the TTL of all sessions, either to the minimum or to a value so long that renewals are more
 * than one minimum TTL apart. Only used in runs without faults, because faults are timed by the
 * plan's TTL. */
static void set_cluster_ttl(struct server *server)
{
    struct control_job *job = begin(server, 0, "settings", true);

    if (job == NULL)
        return;
    job->of_cluster = true;
    snprintf(job->text, sizeof(job->text), "ttl %" PRIu64 "\n",
             least_ttl_s(server) * (callers_draw(server, 2) == 0 ? 1 : 40));
    go(server, job);
}

void callers_set_lockfiles(struct server *server, const char *patterns)
{
    struct control_job *job = begin(server, 0, "settings", true);

    if (job == NULL)
        return;
    job->of_cluster = true;
    snprintf(job->text, sizeof(job->text), "lockfiles %s\n", patterns);
    go(server, job);
}

void callers_change_setting(struct server *server)
{
    const unsigned at = 1 + (unsigned)callers_draw(server, WORLD_DIRS - 1);
    const struct world *world = world_of(server->sim);
    const struct world_dir *dir = &world->dirs[at];
    struct control_job *job;

    if (server->sim->plan.profile == PROFILE_CALM && callers_draw(server, 2) == 0) {
        set_cluster_ttl(server);
        return;
    }
    if (!dir->usable || dir->setting || callers_dir(server, at) == 0)
        return;
    if (callers_draw(server, 2) == 0) {
        set_ttl(server, at, false);
        return;
    }
    if (world->limits[dir->number] == 0)
        return;
    job = begin(server, at, ".limit", true);
    if (job == NULL)
        return;
    job->limit = 1 + (uint32_t)callers_draw(server, 3);
    snprintf(job->text, sizeof(job->text), "%" PRIu32 "\n", job->limit);
    go(server, job);
}

void callers_shorten(struct server *server, const struct place *place)
{
    const struct world *world = world_of(server->sim);
    const unsigned at = callers_dir_of(world, place);
    struct control_job *job;

    if (at == 0 || at == WORLD_DIRS || !world->dirs[at].usable || world->dirs[at].setting ||
        callers_dir(server, at) == 0)
        return;
    job = begin(server, at, ".ttl", true);
    if (job == NULL)
        return;
    snprintf(job->text, sizeof(job->text), "%" PRIu64 "\n", least_ttl_s(server));
    go(server, job);
}

/* Reads the root's `holders` or `token`. Both list every claim in the root, so the result can be
 * checked for linearizability. */
static void check_list(struct server *server)
{
    struct place place;
    const unsigned observed = callers_draw_observed(server, &place);
    struct control_job *job =
        begin(server, 0, callers_draw(server, 2) == 0 ? "holders" : "token", false);

    if (job == NULL)
        return;
    job->reads = true;
    job->observed = observed;
    job->observed_number = place.name & ~PLACE_OBSERVED;
    go(server, job);
}

void callers_read_control(struct server *server)
{
    static const char *const names[] = {"token", "last", "holders", "waiters"};
    const unsigned at = 1 + (unsigned)callers_draw(server, WORLD_DIRS - 1);
    struct control_job *job;

    if (callers_draw(server, 2) == 0) {
        check_list(server);
        return;
    }
    if (!world_of(server->sim)->dirs[at].usable || callers_dir(server, at) == 0)
        return;
    job = begin(server, at, names[callers_draw(server, 4)], false);
    if (job != NULL)
        go(server, job);
}

/* Returns true if a line of `text` has this file name. The name is in column 7 of `holders`, and in
 * column 2 of `token`. */
static bool is_listed(struct span text, const char *control, struct span name)
{
    const unsigned column = strcmp(control, "holders") == 0 ? 7 : 2;
    const char *const end = text.data + text.len;
    unsigned at = 1;

    for (const char *word = text.data; word < end;) {
        const char *after = word;
        while (after < end && *after != ' ' && *after != '\n')
            after++;
        if (at == column && (size_t)(after - word) == name.len &&
            memcmp(word, name.data, name.len) == 0)
            return true;
        at = after < end && *after == '\n' ? 1 : at + 1;
        word = after + 1;
    }
    return false;
}

static void saw_list(struct server *server, const struct control_job *job,
                     const struct caller_request *asked, const struct node_reply *reply)
{
    const int error = callers_error(reply);
    struct name name = {.text = ""};

    callers_file_name(&name, &asked->place);
    if (error != 0 && error != -ENODATA) {
        callers_cancel_read(server, asked);
        return;
    }
    server->sim->stats->lists_checked++;
    callers_end_read(server, asked, error == 0 && is_listed(reply->data, job->name, name.span));
}

static void end_job(struct server *server, struct control_job *job, int error)
{
    struct world *world = world_of(server->sim);
    struct world_dir *dir = &world->dirs[job->dir];
    struct sim_stats *stats = server->sim->stats;

    job->used = false;
    if (job->handle != 0)
        callers_ask_handle(server, NODE_OP_RELEASE, job->inode, job->handle, 1);
    if (job->inode != 0)
        callers_forget_inode(server, job->inode);
    if (job->lockfs != 0)
        callers_forget_inode(server, job->lockfs);
    if (!job->writes) {
        stats->controls_read += error == 0;
        return;
    }
    if (job->of_cluster) {
        stats->cluster_ttls_set += error == 0 && strncmp(job->text, "ttl", 3) == 0;
        return;
    }
    if (error != 0 || dir->number != job->number)
        return; /* the lock's settings are now unknown */
    stats->settings_changed++;
    dir->setting = false;
    if (job->limit != UINT32_MAX)
        world->limits[job->number] = job->limit;
    if (job->last)
        dir->usable = !dir->removed;
}

void callers_job_reply(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply)
{
    struct control_job *job = &callers_of(server)->jobs[asked->job];
    const int error = callers_error(reply);

    if (asked->read >= 0)
        saw_list(server, job, asked, reply);
    if (error != 0) {
        end_job(server, job, error);
        return;
    }
    switch (asked->op) {
    case NODE_OP_LOOKUP:
        if (job->of_cluster && job->lockfs == 0) {
            job->lockfs = reply->inode;
            step(server, asked->job, NODE_OP_LOOKUP);
            break;
        }
        job->inode = reply->inode;
        /* The oracle expects the root's own list, so open that file rather than the link. The two
         * share their lookup count. */
        if (tree_control(job->inode) == CONTROL_HOLDERS_LINK)
            job->inode = tree_number(TREE_ROOT, CONTROL_HOLDERS);
        step(server, asked->job, NODE_OP_OPEN);
        break;
    case NODE_OP_OPEN:
        job->handle = reply->handle;
        step(server, asked->job, job->writes ? NODE_OP_WRITE : NODE_OP_READ);
        break;
    default:
        end_job(server, job, 0);
        break;
    }
}

/* Replies to mkdir, rmdir and lookup of a lock */

static void found_dir(struct server *server, const struct caller_request *asked,
                      const struct node_reply *reply)
{
    struct node_callers *callers = callers_of(server);
    const struct world_dir *dir = &world_of(server->sim)->dirs[asked->dir];
    const bool current = dir->number == asked->place.dir;

    callers->looking_up[asked->dir] = false;
    if (callers_error(reply) == -ENOENT && current && dir->usable &&
        !server->sim->plan.clocks_beyond)
        sim_fail(server->sim, SIM_SAFETY,
                 "lock d%" PRIu64 " was made and is not there any more on server %" PRIu64,
                 dir->number, server->id);
    if (callers_error(reply) != 0)
        return;
    if (!current) {
        callers_forget_inode(server, reply->inode);
        return;
    }
    callers->dirs[asked->dir] = reply->inode;
    callers->numbers[asked->dir] = dir->number;
}

void callers_dir_reply(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply)
{
    struct node_callers *callers = callers_of(server);
    struct world_dir *dir = &world_of(server->sim)->dirs[asked->dir];

    if (asked->op == NODE_OP_LOOKUP) {
        found_dir(server, asked, reply);
        return;
    }
    if (callers_error(reply) != 0)
        return;
    if (asked->op == NODE_OP_RMDIR) {
        server->sim->stats->dirs_removed++;
        oracle_removed(server, asked->place.dir);
    } else if (dir->number == asked->place.dir) {
        callers->dirs[asked->dir] = reply->inode;
        callers->numbers[asked->dir] = dir->number;
        set_up_lock(server, asked->dir);
    }
}
