/*
 * The profile `jobs`: callers also choose labels and TTLs, and run jobs with a period of one
 * second, as `lockfs run --once-per` does (rule C25). The oracles check that:
 *
 * - No more runs begin in a period than the job has attempts.
 * - No run begins if it was requested after a success was acknowledged, or while another run is in
 *   progress.
 * - EALREADY is returned only if a run has succeeded.
 * - A run is recorded as in progress only while its claim exists.
 * - At the end, the records match what the callers did. A refused run is not recorded and an
 *   accepted outcome is, unless the daemon that knew of it has died.
 * - A claim has the label and the TTL that its caller chose. The general oracles then check mutual
 *   exclusion with that TTL (promises B1 and B3).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/lockfs.h"
#include "fs/state/jobs/jobs.h"
#include "node_kind.h"

enum {
    BUSY_DIRS = 3, /* most runs are in the root and in the first locks */
    LATE_PERIODS = 4,
};

static const struct ending {
    uint32_t how;
    enum run_end end;
} endings[] = {
    {0, RUN_EXITED}, /* the only outcome that counts as a success */
    {1, RUN_EXITED},
    {LOCKFS_END_SIGNAL | 9, RUN_SIGNALLED},
    {LOCKFS_END_OVERTIME, RUN_EXITED},
    {LOCKFS_END_LOST, RUN_LOCK_LOST},
};

static bool is_on(const struct sim *sim)
{
    return sim->plan.profile == PROFILE_JOBS;
}

static struct asked_run *run_of(struct server *server, size_t number)
{
    return &world_of(server->sim)->runs[number - 1];
}

static struct asked_run *find(struct world *world, uint64_t token, int64_t due_s)
{
    for (size_t i = world->runs_count; i > 0; i--)
        if (world->runs[i - 1].token == token && world->runs[i - 1].due_s == due_s)
            return &world->runs[i - 1];
    return NULL;
}

static struct node_request request_of(struct server *server, const struct caller_file *file,
                                      enum node_op op, const void *structure, size_t size)
{
    return (struct node_request){.op = op,
                                 .process = callers_process(server, file->pid),
                                 .inode = file->inode,
                                 .handle = file->handle,
                                 .structure = {structure, size}};
}

static bool is_accepted(struct server *server, const struct caller_file *file, enum node_op op,
                        const void *structure, size_t size)
{
    struct node_request request = request_of(server, file, op, structure, size);
    const struct node_reply reply = node_kind_ask_now(server, &request);

    return callers_error(&reply) == 0;
}

/* Labels and TTLs */

void jobs_opened(struct server *server, struct caller_file *file)
{
    struct sim *sim = server->sim;
    struct lockfs_label label = {.reason = "why"};

    if (!is_on(sim))
        return;
    const uint32_t ttl_ms =
        (uint32_t)rng_between(&sim->rng, LIMIT_TTL_ELECTIONS * (uint64_t)sim->plan.election_ms,
                              2 * (uint64_t)sim->plan.ttl_ms);
    if (callers_draw(server, 2) == 0 &&
        is_accepted(server, file, NODE_OP_IOC_TTL, &ttl_ms, sizeof(ttl_ms)))
        file->ttl_ms = ttl_ms;
    snprintf(label.command, sizeof(label.command), "%" PRIu64, ++world_of(sim)->markers);
    if (callers_draw(server, 2) == 0 &&
        is_accepted(server, file, NODE_OP_IOC_LABEL, &label, sizeof(label)))
        file->label = world_of(sim)->markers;
}

void jobs_check_claim(struct server *server, const struct caller_file *file)
{
    struct sim *sim = server->sim;
    struct claim_view claim;
    char label[24];

    if (!is_on(sim) || !lock_table_find_token(node_table(node_of(server)), file->token, &claim))
        return;
    snprintf(label, sizeof(label), "%" PRIu64, file->label);
    /* The label may be missing, because the table drops labels when it has no room for them. */
    if (claim.label.command.len != 0 && !text_equals(claim.label.command, label))
        sim_fail(sim, SIM_SAFETY, "claim %" PRIu64 " has the label of another", file->token);
    sim->stats->labels_checked += claim.label.command.len != 0;
    /* Check only claims in the root, because a lock directory's `.ttl` overrides the caller's
     * choice. */
    if (file->ttl_ms == 0 || file->place.dir != 0)
        return;
    if (claim.ttl_ms != file->ttl_ms)
        sim_fail(sim, SIM_SAFETY,
                 "claim %" PRIu64 " has a TTL of %" PRIu32 " ms, and its caller chose %" PRIu32,
                 file->token, claim.ttl_ms, file->ttl_ms);
    sim->stats->own_ttls_checked++;
}

/* Callers */

bool jobs_keep_lock(const struct sim *sim, unsigned at)
{
    return is_on(sim) && at < BUSY_DIRS;
}

static void begin(struct server *server, int at)
{
    struct world *world = world_of(server->sim);
    struct node_callers *callers = callers_of(server);
    struct caller_file *file = &callers->files[at];
    const uint64_t late = callers_draw(server, 2) == 0 ? callers_draw(server, LATE_PERIODS) : 0;
    const int64_t due_s = (int64_t)(server->sim->now_us / 1000000 + LATE_PERIODS - late);
    const struct asked_run *before = find(world, file->token, due_s);
    struct asked_run run = {
        .dir = file->place.dir,
        .name = world_limit(server->sim, file->place.dir) == 0 ? file->place.name : 0,
        .due_s = due_s,
        .token = file->token,
        .slot = server->slot,
        .asked = world->asked + 1};
    struct lockfs_run structure = {.due = due_s};
    const struct caller_request asked = {
        .file = at, .job = -1, .claim = -1, .read = -1, .place = file->place};

    /* Two runs with the same token and period would look alike in the records. */
    if (before != NULL && before->told != 0)
        return;
    if (callers_draw(server, 8) != 0) {
        run.attempts = 1 + (uint32_t)((run.dir + run.name + (uint64_t)due_s) % 3);
        structure = (struct lockfs_run){due_s, due_s, due_s + 1, run.attempts, 0, "1s", "UTC"};
    }
    const struct node_request request =
        request_of(server, file, NODE_OP_IOC_BEGIN_RUN, &structure, sizeof(structure));
    if (callers_send(server, &asked, &request) == 0)
        return;
    trace_say(server->sim, server, "  a run under claim %llu, due at %llu, of %llu attempts",
              run.token, (uint64_t)due_s, run.attempts);
    if (callers->daemon == 0)
        callers->daemon = run.asked;
    run.daemon = callers->daemon;
    world->runs =
        sim_grow(world->runs, &world->runs_capacity, world->runs_count + 1, sizeof(*world->runs));
    world->runs[world->runs_count++] = run;
    file->run = world->runs_count;
    if (callers_draw(server, 12) == 0)
        callers_interrupt(server, file->slot);
}

static void end(struct server *server, int at)
{
    struct caller_file *file = &callers_of(server)->files[at];
    const size_t number = file->run;
    const struct ending *ending =
        &endings[callers_draw(server, 4) == 0
                     ? 0
                     : callers_draw(server, sizeof(endings) / sizeof(endings[0]))];

    file->run = 0;
    if (!is_accepted(server, file, NODE_OP_IOC_END_RUN, &ending->how, sizeof(ending->how)))
        return;
    run_of(server, number)->ending = ending;
    trace_say(server->sim, server, "the run under claim %llu ends with %llu", file->token,
              ending->how, 0);
    if (file->kind == CLAIM_CREATE || file->mode == 0 || callers_draw(server, 4) == 0)
        return;
    callers_lock(server, at, NODE_FLOCK_UNLOCK, false);
    if (file->slot != 0)
        callers_of(server)->asks[file->slot].acknowledges = number;
}

/* Takes the next step on a descriptor. Beginning or ending a run is preferred to other uses of the
 * claim. */
static void go_on(struct server *server, int at)
{
    struct caller_file *file = &callers_of(server)->files[at];

    if (file->run != 0 && run_of(server, file->run)->token != file->token)
        file->run = 0; /* a lock conversion has ended the run */
    if (file->run != 0)
        end(server, at);
    else if (file->mode != 0 && !file->unsure && !file->doubtful && callers_draw(server, 4) != 0)
        begin(server, at);
    else
        callers_use(server, at);
}

bool jobs_act(struct server *server)
{
    const struct node_callers *callers = callers_of(server);

    if (!is_on(server->sim) || callers_draw(server, 2) == 0)
        return false;
    const int first = (int)callers_draw(server, CALLERS_FILES);
    for (int i = 0; i < CALLERS_FILES; i++) {
        const int at = (first + i) % CALLERS_FILES;
        const struct caller_file *file = &callers->files[at];
        if (file->used && file->slot == 0 &&
            (jobs_keep_lock(server->sim, callers_dir_of(world_of(server->sim), &file->place)) ||
             i == 0)) {
            go_on(server, at);
            return true;
        }
    }
    return false;
}

/* Checking replies */

static bool is_same_period(const struct asked_run *a, const struct asked_run *b)
{
    return a->attempts != 0 && b->attempts != 0 && a->dir == b->dir && a->name == b->name &&
           a->due_s == b->due_s;
}

static void fail(struct sim *sim, const struct asked_run *run, const char *what)
{
    sim_fail(sim, SIM_SAFETY,
             "job f%" PRIu64 " in d%" PRIu64 ", period %" PRId64 ": the caller with claim %" PRIu64
             " is told %s",
             run->name, run->dir, run->due_s, run->token, what);
}

static void check_begun(struct sim *sim, const struct asked_run *run)
{
    const struct world *world = world_of(sim);
    struct claim_view claim;
    uint32_t begun = 0;

    for (const struct asked_run *other = world->runs; other < world->runs + world->runs_count;
         other++) {
        if (other->told == 0 || !is_same_period(run, other))
            continue;
        if (++begun > run->attempts)
            fail(sim, run, "to begin when all attempts are used up");
        if (other->acknowledged != 0 && other->acknowledged < run->asked)
            fail(sim, run, "to begin after a success");
        if (other->told < run->asked && other->ending == NULL &&
            lock_table_find_token(ledger_table(sim), other->token, &claim))
            fail(sim, run, "to begin while another one runs");
    }
    sim->stats->runs_begun++;
    sim->stats->runs_tried_again += begun > 1;
}

static void check_done(struct sim *sim, const struct asked_run *run)
{
    const struct world *world = world_of(sim);

    sim->stats->runs_found_done++;
    for (size_t i = 0; i < world->runs_count; i++)
        if (is_same_period(run, &world->runs[i]) && world->runs[i].ending == &endings[0])
            return;
    fail(sim, run, "of a success that nobody had");
}

void jobs_reply(struct server *server, const struct caller_request *asked, struct caller_file *file,
                int error)
{
    struct sim *sim = server->sim;
    const uint64_t now = world_of(sim)->asked;

    /* The unlock of a lost claim does not wait for a commit, so it acknowledges nothing. */
    if (asked->acknowledges != 0 && error == 0 && !file->lost &&
        run_of(server, asked->acknowledges)->ending == &endings[0]) {
        run_of(server, asked->acknowledges)->acknowledged = now;
        sim->stats->runs_acknowledged++;
    }
    if (asked->op != NODE_OP_IOC_BEGIN_RUN)
        return;
    struct asked_run *run = run_of(server, file->run);
    if (error == 0) {
        run->told = now;
        check_begun(sim, run);
        return;
    }
    file->run = 0;
    if (error == -EALREADY)
        check_done(sim, run);
    sim->stats->runs_used_up += error == -ECANCELED;
    sim->stats->runs_too_old += error == -ETIME;
    sim->stats->runs_given_up += error == -EINTR || error == -ETIMEDOUT;
}

/* Records */

void jobs_check_running(struct sim *sim, const struct lock_table *table)
{
    struct claim_view claim;

    for (const struct job *job = lock_table_next_job(table, 0); job != NULL;
         job = lock_table_next_job(table, job->id))
        for (const struct run *run = lock_table_previous_run(table, job, NULL); run != NULL;
             run = lock_table_previous_run(table, job, run))
            if (run->end == RUN_IN_PROGRESS && !lock_table_find_token(table, run->token, &claim))
                sim_fail(sim, SIM_SAFETY, "a run is in progress whose claim %" PRIu64 " has ended",
                         run->token);
}

/* Returns how the record of a run contradicts what its caller did, or NULL if it is correct. */
static const char *untruth_of(struct sim *sim, const struct run *run)
{
    const struct asked_run *asked = find(world_of(sim), run->token, run->due_s);

    if (asked == NULL)
        return "nobody has asked for it";
    if (run_has_succeeded(run) && asked->ending != &endings[0])
        return "it has not succeeded";
    if (callers_of(&sim->servers[asked->slot])->daemon != asked->daemon)
        return NULL;
    if (asked->told == 0)
        return "its caller was not told to begin";
    if (asked->ending != NULL &&
        (run->end != asked->ending->end || run->code != (uint8_t)asked->ending->how))
        return "its caller has told another end";
    return NULL;
}

bool jobs_are_true(struct sim *sim, char *ret_why, size_t why_size)
{
    const struct lock_table *table = ledger_table(sim);

    for (const struct job *job = lock_table_next_job(table, 0); job != NULL;
         job = lock_table_next_job(table, job->id))
        for (const struct run *run = lock_table_previous_run(table, job, NULL); run != NULL;
             run = lock_table_previous_run(table, job, run)) {
            const char *untruth = untruth_of(sim, run);
            if (untruth == NULL)
                continue;
            snprintf(ret_why, why_size, "the run under claim %" PRIu64 " is recorded as %s, but %s",
                     run->token, run_end_name(run->end), untruth);
            return false;
        }
    return true;
}
