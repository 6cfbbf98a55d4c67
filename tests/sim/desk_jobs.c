/* Locks and their settings, and reads of control files: work of several requests. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node_kind.h"

static const struct desk_ask no_ask = {.file = -1, .job = -1, .claim = -1, .look = -1};

unsigned desk_dir_of(const struct world *world, const struct place *place)
{
    for (unsigned dir = 0; dir < WORLD_DIRS; dir++)
        if (world->dirs[dir].number == place->dir && (dir == 0) == (place->dir == 0))
            return dir;
    return WORLD_DIRS;
}

bool desk_keeps_locks(const struct sim *sim)
{
    return sim->plan.workload == PROFILE_NAMES;
}

uint64_t desk_dir(struct server *server, unsigned at)
{
    struct desk *desk = desk_of(server);
    const struct world_dir *dir = &world_of(server->sim)->dirs[at];
    struct node_request request = {
        .op = NODE_OP_LOOKUP, .process = desk_process(server, 1), .inode = NODE_ROOT_INODE};
    struct desk_ask asked = no_ask;
    struct name name = {.text = ""};

    if (at == 0)
        return NODE_ROOT_INODE;
    if (!dir->usable)
        return 0;
    if (desk->numbers[at] == dir->number && desk->dirs[at] != 0)
        return desk->dirs[at];
    if (desk->looking[at])
        return 0;
    desk_set_name(&name, 'd', dir->number);
    request.name = name.span;
    asked.dir = at;
    asked.place.dir = dir->number;
    desk->looking[at] = desk_send(server, &asked, &request) != 0;
    return 0;
}

static bool is_kept(struct sim *sim, unsigned at)
{
    return desk_keeps_locks(sim) && world_of(sim)->dirs[at].usable;
}

void desk_remove_dir(struct server *server)
{
    struct world *world = world_of(server->sim);
    const unsigned at = 1 + (unsigned)desk_draw(server, WORLD_DIRS - 1);
    struct desk_ask asked = no_ask;
    struct node_request request = {
        .op = NODE_OP_RMDIR, .process = desk_process(server, 1), .inode = NODE_ROOT_INODE};
    struct name name = {.text = ""};

    if (!world->dirs[at].usable || is_kept(server->sim, at))
        return;
    asked.dir = at;
    asked.place.dir = world->dirs[at].number;
    desk_set_name(&name, 'd', world->dirs[at].number);
    request.name = name.span;
    world->dirs[at].usable = false; /* whatever comes of it */
    world->dirs[at].removed = true;
    desk_send(server, &asked, &request);
}

void desk_make_dir(struct server *server)
{
    struct world *world = world_of(server->sim);
    const unsigned at = 1 + (unsigned)desk_draw(server, WORLD_DIRS - 1);
    struct desk_ask asked = no_ask;
    struct node_request request = {
        .op = NODE_OP_MKDIR, .process = desk_process(server, 1), .inode = NODE_ROOT_INODE};
    struct name name = {.text = ""};

    if (is_kept(server->sim, at))
        return;
    /* The one before it, if any, is left alone from now on. */
    world->dirs[at] = (struct world_dir){.number = ++world->dirs_made};
    world->limits = sim_grow(world->limits, &world->limits_capacity, world->dirs_made + 1,
                             sizeof(*world->limits));
    world->limits[world->dirs_made] = 1;
    asked.dir = at;
    asked.place.dir = world->dirs[at].number;
    desk_set_name(&name, 'd', asked.place.dir);
    request.name = name.span;
    desk_send(server, &asked, &request);
}

/* Control files */

static const char lockfs[] = ".lockfs";

static void step(struct server *server, int at, enum node_op op)
{
    struct desk_job *job = &desk_of(server)->jobs[at];
    /* Who looks at a file's claim is a bystander: this one has none. */
    const struct process self =
        job->looks ? (struct process){.pid = DESK_PIDS + 1, .start = 1, .comm = "cat"}
                   : desk_process(server, 1);
    struct desk_ask asked = no_ask;
    struct node_request request = {
        .op = op, .process = self, .inode = job->inode, .handle = job->handle};

    asked.job = at;
    switch (op) {
    case NODE_OP_LOOKUP:
        request.inode = job->dir == 0 ? NODE_ROOT_INODE : desk_of(server)->dirs[job->dir];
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
        request.read.size = job->looks ? 1 << 16 : 4096;
        request.ancestors = &self;
        request.ancestors_count = 1;
        if (job->looks && !desk_begin_look(server, &asked, job->looked, job->looked_number))
            job->looks = false;
        break;
    }
    if (desk_send(server, &asked, &request) != 0)
        return;
    if (asked.look >= 0)
        desk_did_not_see(server, &asked);
    job->used = false; /* an inode or a handle is left behind, as by a caller that hangs */
}

static struct desk_job *begin(struct server *server, unsigned dir, const char *name, bool writes)
{
    struct desk *desk = desk_of(server);

    for (int at = 0; at < DESK_JOBS; at++) {
        struct desk_job *job = &desk->jobs[at];
        if (job->used)
            continue;
        *job = (struct desk_job){.used = true,
                                 .writes = writes,
                                 .dir = dir,
                                 .number = world_of(server->sim)->dirs[dir].number,
                                 .name = name,
                                 .limit = UINT32_MAX};
        return job;
    }
    return NULL;
}

static void go(struct server *server, const struct desk_job *job)
{
    struct world *world = world_of(server->sim);

    if (job->writes && !job->of_cluster)
        world->dirs[job->dir].setting = true;
    if (job->limit != UINT32_MAX && job->limit > world->limits[job->number])
        world->limits[job->number] = job->limit;
    step(server, (int)(job - desk_of(server)->jobs), NODE_OP_LOOKUP);
}

static uint64_t least_ttl_s(const struct server *server)
{
    return (10 * (uint64_t)server->sim->plan.election_ms + 999) / 1000;
}

/* One that its session's TTL cannot be, mostly. */
static void ttl_text(struct server *server, char text[24])
{
    const uint64_t least_s = least_ttl_s(server);

    uint64_t more_s = desk_draw(server, 4);

    if (server->sim->plan.profile == PROFILE_SIEGE)
        more_s += 10;
    snprintf(text, 24, "%" PRIu64 "\n", least_s + more_s);
}

static void set_ttl(struct server *server, unsigned at, bool last)
{
    struct desk_job *job = begin(server, at, ".ttl", true);

    if (job == NULL)
        return;
    ttl_text(server, job->text);
    job->last = last;
    go(server, job);
}

/* What a new lock is for, before anybody uses it. */
static void set_up_lock(struct server *server, unsigned at)
{
    struct world_dir *dir = &world_of(server->sim)->dirs[at];
    const uint64_t what = desk_keeps_locks(server->sim) ? 7 : desk_draw(server, 9);
    struct desk_job *job;

    if ((server->sim->plan.profile == PROFILE_SIEGE ||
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

/* The TTL of all sessions, from the shortest one to one by which renewals are further apart than
 * that. Only where nothing is wrong: elsewhere what happens is timed by the TTL of the plan. */
static void set_cluster_ttl(struct server *server)
{
    struct desk_job *job = begin(server, 0, "settings", true);

    if (job == NULL)
        return;
    job->of_cluster = true;
    snprintf(job->text, sizeof(job->text), "ttl %" PRIu64 "\n",
             least_ttl_s(server) * (desk_draw(server, 2) == 0 ? 1 : 40));
    go(server, job);
}

void desk_change_setting(struct server *server)
{
    const unsigned at = 1 + (unsigned)desk_draw(server, WORLD_DIRS - 1);
    const struct world *world = world_of(server->sim);
    const struct world_dir *dir = &world->dirs[at];
    struct desk_job *job;

    if (server->sim->plan.profile == PROFILE_CALM && desk_draw(server, 2) == 0) {
        set_cluster_ttl(server);
        return;
    }
    if (!dir->usable || dir->setting || desk_dir(server, at) == 0)
        return;
    if (desk_draw(server, 2) == 0) {
        set_ttl(server, at, false);
        return;
    }
    if (world->limits[dir->number] == 0)
        return;
    job = begin(server, at, ".limit", true);
    if (job == NULL)
        return;
    job->limit = 1 + (uint32_t)desk_draw(server, 3);
    snprintf(job->text, sizeof(job->text), "%" PRIu32 "\n", job->limit);
    go(server, job);
}

void desk_shorten(struct server *server, const struct place *place)
{
    const struct world *world = world_of(server->sim);
    const unsigned at = desk_dir_of(world, place);
    struct desk_job *job;

    if (at == 0 || at == WORLD_DIRS || !world->dirs[at].usable || world->dirs[at].setting ||
        desk_dir(server, at) == 0)
        return;
    job = begin(server, at, ".ttl", true);
    if (job == NULL)
        return;
    snprintf(job->text, sizeof(job->text), "%" PRIu64 "\n", least_ttl_s(server));
    go(server, job);
}

/* `cat holders` and `cat token` of the root tell of each claim there. */
static void look_at_list(struct server *server)
{
    struct place place;
    const unsigned looked = desk_draw_looked(server, &place);
    struct desk_job *job = begin(server, 0, desk_draw(server, 2) == 0 ? "holders" : "token", false);

    if (job == NULL)
        return;
    job->looks = true;
    job->looked = looked;
    job->looked_number = place.name & ~PLACE_LOOKED;
    go(server, job);
}

void desk_read_control(struct server *server)
{
    static const char *const names[] = {"token", "last", "holders", "waiters"};
    const unsigned at = 1 + (unsigned)desk_draw(server, WORLD_DIRS - 1);
    struct desk_job *job;

    if (desk_draw(server, 2) == 0) {
        look_at_list(server);
        return;
    }
    if (!world_of(server->sim)->dirs[at].usable || desk_dir(server, at) == 0)
        return;
    job = begin(server, at, names[desk_draw(server, 4)], false);
    if (job != NULL)
        go(server, job);
}

/* Whether a line has this name: in `holders` in the seventh column, in `token` in the second. */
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

static void saw_list(struct server *server, const struct desk_job *job,
                     const struct desk_ask *asked, const struct node_reply *reply)
{
    const int error = desk_error(reply);
    struct name name = {.text = ""};

    desk_file_name(&name, &asked->place);
    if (error != 0 && error != -ENODATA) {
        desk_did_not_see(server, asked);
        return;
    }
    server->sim->stats->lists_checked++;
    desk_saw(server, asked, error == 0 && is_listed(reply->data, job->name, name.span));
}

static void end_job(struct server *server, struct desk_job *job, int error)
{
    struct world *world = world_of(server->sim);
    struct world_dir *dir = &world->dirs[job->dir];
    struct sim_stats *stats = server->sim->stats;

    job->used = false;
    if (job->handle != 0)
        desk_ask_handle(server, NODE_OP_RELEASE, job->inode, job->handle, 1);
    if (job->inode != 0)
        desk_forget_inode(server, job->inode);
    if (job->lockfs != 0)
        desk_forget_inode(server, job->lockfs);
    if (!job->writes) {
        stats->controls_read += error == 0;
        return;
    }
    if (job->of_cluster) {
        stats->cluster_ttls_set += error == 0;
        return;
    }
    if (error != 0 || dir->number != job->number)
        return; /* nobody knows */
    stats->settings_changed++;
    dir->setting = false;
    if (job->limit != UINT32_MAX)
        world->limits[job->number] = job->limit;
    if (job->last)
        dir->usable = !dir->removed;
}

void desk_job_told(struct server *server, const struct desk_ask *asked,
                   const struct node_reply *reply)
{
    struct desk_job *job = &desk_of(server)->jobs[asked->job];
    const int error = desk_error(reply);

    if (asked->look >= 0)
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

/* Answers of locks */

static void found_dir(struct server *server, const struct desk_ask *asked,
                      const struct node_reply *reply)
{
    struct desk *desk = desk_of(server);
    const struct world_dir *dir = &world_of(server->sim)->dirs[asked->dir];
    const bool current = dir->number == asked->place.dir;

    desk->looking[asked->dir] = false;
    if (desk_error(reply) == -ENOENT && current && dir->usable && !server->sim->plan.clocks_beyond)
        sim_fail(server->sim, SIM_SAFETY,
                 "lock d%" PRIu64 " was made and is not there any more on server %" PRIu64,
                 dir->number, server->id);
    if (desk_error(reply) != 0)
        return;
    if (!current) {
        desk_forget_inode(server, reply->inode);
        return;
    }
    desk->dirs[asked->dir] = reply->inode;
    desk->numbers[asked->dir] = dir->number;
}

void desk_dir_told(struct server *server, const struct desk_ask *asked,
                   const struct node_reply *reply)
{
    struct desk *desk = desk_of(server);
    struct world_dir *dir = &world_of(server->sim)->dirs[asked->dir];

    if (asked->op == NODE_OP_LOOKUP) {
        found_dir(server, asked, reply);
        return;
    }
    if (desk_error(reply) != 0)
        return;
    if (asked->op == NODE_OP_RMDIR) {
        server->sim->stats->dirs_removed++;
        oracle_removed(server, asked->place.dir);
    } else if (dir->number == asked->place.dir) {
        desk->dirs[asked->dir] = reply->inode;
        desk->numbers[asked->dir] = dir->number;
        set_up_lock(server, asked->dir);
    }
}
