/*
 * The rounds of the finder. A round decides whom to stop (decide.h), stops them (stop.h), and then
 * reads the processes (read.h) for the next round. The holders that are already known are therefore
 * stopped before anything is read.
 *
 * Running processes can fork and close files, so the facts behind a decision may be out of date.
 * That is good enough for a pause, which can be undone. A tree is reported as paused or is killed
 * only when its members have been read again after they had stopped, and a decision on those facts
 * has added nobody.
 */
#include "pause_and_kill.h"

#include <assert.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/syscall.h>

#include "ability.h"
#include "fs/io/os/array.h"
#include "fs/io/os/clock.h"
#include "stop.h"

/* How far the members of a tree have been stopped and read again. */
struct progress {
    enum hold hold; /* of the member that is furthest from being stopped */
    enum lack lack;
    bool may_grow; /* /proc has not been listed since some member was stopped */
};

/* A process tree, which all fences with the same holders share. */
struct shared_tree {
    struct process_tree tree;
    enum fence_verdict verdict;
    uint32_t fences;
    uint64_t verdict_pass; /* the first pass after the latest verdict of those fences */
    uint64_t stopped_ms;
    uint64_t checked_round;
    struct progress progress; /* as of that round */
    bool is_killed;
    struct finder_result *result; /* made when the caller first asks for it */
};

/* The finder's state for one fence. */
struct fence_search {
    struct finder_tree *request; /* NULL between rounds */
    struct seen_file *file;      /* NULL unless the fence is about a file */
    struct shared_tree *shared;  /* NULL until the first decision */
    enum fence_verdict verdict;
    enum search_stage stage;
    uint64_t first_pass;
    uint64_t since_pass[FACT_KINDS]; /* the result waits for facts from these passes or later */
    uint64_t since_ms;               /* when that wait began */
    bool is_uncertain, is_file_open; /* from the last decision */
    bool is_decided;                 /* in this round */
    bool is_finished;                /* nothing is left to read or to decide */
};

struct finder {
    struct reader reader;
    struct stopper stopper;
    bool sees_all;
    bool has_put_off_resuming; /* in the last round */
    uint64_t round;
    uint64_t now_ms;  /* when this round began */
    uint64_t next_ms; /* when the search goes on; UINT64_MAX if all fences are finished */
    struct fence_search **searches;
    size_t count, capacity;
};

struct finder *finder_new(enum read_rights rights, uint32_t daemon)
{
    struct finder *finder = calloc(1, sizeof *finder);

    if (!finder)
        return NULL;
    finder->reader.rights = rights;
    finder->reader.daemon = daemon;
    finder->reader.has_kcmp = ability_has_call(SYS_kcmp);
    finder->stopper.reader = &finder->reader;
    finder->stopper.has_ptrace = ability_has_call(SYS_ptrace);
    finder->sees_all = ability_sees_all();
    return finder;
}

/* Returns the time for each part of a round. Every round visits all fences and processes, so this
 * grows with their number. The number of rounds then does not, and the total cost is linear. */
static uint64_t slice_ms(const struct finder *finder)
{
    return LIMIT_FINDER_SLICE_MS +
           (finder->count + finder->reader.facts.process_count) / LIMIT_FINDER_ITEMS_PER_MS;
}

/* Shared trees */

/* Returns the counter through which a tree tells stop.h what to do with a member. */
static uint32_t *counter_of(const struct shared_tree *shared, const struct tree_member *member)
{
    return &member->process->stopping.trees[member->why_spared ? FENCE_RUN : shared->verdict];
}

static void drop_members(struct shared_tree *shared, bool only_former)
{
    struct process_tree *tree = &shared->tree;

    while (tree->count && (!only_former || tree->members[tree->count - 1].role == MEMBER_FORMER)) {
        uint32_t *counter = counter_of(shared, &tree->members[--tree->count]);
        assert(*counter);
        (*counter)--;
    }
}

static void leave_tree(struct fence_search *search)
{
    struct shared_tree *shared = search->shared;

    search->shared = NULL;
    if (!shared || --shared->fences)
        return;
    drop_members(shared, false);
    free(shared->tree.members);
    free(shared->result);
    free(shared);
}

/* Takes over the members of `tree`. Returns NULL if memory runs out. */
static struct shared_tree *share_tree(struct process_tree *tree, enum fence_verdict verdict)
{
    struct shared_tree *shared = malloc(sizeof *shared);

    if (!shared)
        return NULL;
    *shared = (struct shared_tree){.tree = *tree, .verdict = verdict};
    for (uint32_t i = 0; i < tree->count; i++)
        (*counter_of(shared, &tree->members[i]))++;
    tree->members = NULL;
    return shared;
}

static void join_tree(struct fence_search *search, struct shared_tree *shared)
{
    leave_tree(search);
    search->shared = shared;
    shared->fences++;
    shared->verdict_pass = MAX(shared->verdict_pass, search->since_pass[FACT_STATUS]);
}

/* Taking the verdicts */

static struct fence_search *begin_search(struct finder *finder, const struct fence *fence)
{
    if (!array_reserve(&finder->searches, &finder->capacity, finder->count + 1,
                       sizeof(struct fence_search *)))
        return NULL;
    struct fence_search *search = calloc(1, sizeof *search);
    if (!search)
        return NULL;
    search->first_pass = finder->reader.facts.pass + 1;
    if (fence_is_about_file(fence)) {
        search->since_pass[FACT_DESCRIPTORS] = search->first_pass;
        search->file = read_watch_file(&finder->reader, fence->inode);
        if (!search->file) {
            free(search);
            return NULL;
        }
    }
    finder->searches[finder->count++] = search;
    return search;
}

/* Ends the searches that the caller has not asked for in this round. */
static void end_searches(struct finder *finder)
{
    size_t kept = 0;

    for (size_t i = 0; i < finder->count; i++) {
        struct fence_search *search = finder->searches[i];
        if (search->request) {
            finder->searches[kept++] = search;
            continue;
        }
        leave_tree(search);
        if (search->file)
            read_unwatch_file(&finder->reader, search->file);
        free(search);
        finder->next_ms = 0; /* a partial tree may have relied on this one */
    }
    finder->count = kept;
}

/* Makes the result wait for a new listing of /proc. A wide search starts over. */
static void await_new_facts(struct finder *finder, struct fence_search *search)
{
    const uint64_t pass = finder->reader.facts.pass + 1;

    search->since_pass[FACT_STATUS] = pass;
    if (search->stage >= SEARCH_WIDE)
        search->since_pass[FACT_DESCRIPTORS] = search->since_pass[FACT_MAPPINGS] = pass;
    search->since_ms = finder->now_ms;
    search->is_finished = false;
    finder->next_ms = 0;
}

/* Whether the next decision builds on the present tree. That is needed once its members are
 * stopped. For a lockfile it is needed earlier, since its holder may exit and leave orphans. */
static bool keeps_tree(const struct fence_search *search)
{
    return search->shared &&
           (search->verdict >= FENCE_PAUSE || search->request->fence.kind == FENCE_LOCKFILE);
}

/* Returns false if memory runs out. */
static bool take_verdict(struct finder *finder, struct finder_tree *request)
{
    if (request->verdict == FENCE_RUN) {
        request->search = NULL;
        request->state = FINDER_WORKING;
        return true;
    }
    if (!request->search && !(request->search = begin_search(finder, &request->fence)))
        return false;
    struct fence_search *search = request->search;
    search->request = request;
    search->is_decided = false;
    if (search->verdict == request->verdict || request->state == FINDER_KILLED)
        return true;
    if (request->verdict < FENCE_PAUSE || !keeps_tree(search))
        leave_tree(search);
    search->verdict = request->verdict;
    request->state = FINDER_WORKING;
    await_new_facts(finder, search);
    return true;
}

/* Deciding */

static enum lack lack_of_facts(const struct finder *finder, const struct fence_search *search)
{
    const struct fence *fence = &search->request->fence;
    const enum lack of_effective =
        read_lack(&finder->reader, fence->users.effective, search->since_pass);
    const enum lack of_real = read_lack(&finder->reader, fence_real_uid(fence), search->since_pass);
    const enum lack lack = MAX(of_effective, of_real);

    /* The locker of a command is no member of its tree, so nothing else would notice its death. */
    if (fence->kind == FENCE_COMMAND &&
        read_wants(facts_process(&finder->reader.facts, fence->processes[FENCE_LOCKER_AT]),
                   FACT_STATUS, search->since_pass[FACT_STATUS]))
        return LACKS_OWN;
    return MAX(lack, search->is_uncertain ? LACKS_OTHERS : LACKS_NOTHING);
}

/* Whether nothing is lacking, or the search has waited for it long enough. */
static bool is_enough(const struct finder *finder, const struct fence_search *search,
                      enum lack lack)
{
    return lack == LACKS_NOTHING ||
           finder->now_ms - search->since_ms >=
               (lack == LACKS_OWN ? LIMIT_FINDER_OWN_MS : LIMIT_FINDER_OTHERS_MS);
}

/* Advances the stage of a search if the facts allow that, and returns its question. */
static struct decision prepare_decision(const struct finder *finder, struct fence_search *search)
{
    const bool is_wanted = !search->is_finished && finder->reader.facts.pass >= search->first_pass;

    if (is_wanted && is_enough(finder, search, lack_of_facts(finder, search)))
        search->stage = search->stage < SEARCH_WIDE ? SEARCH_HEIRS_DONE : SEARCH_WIDE_DONE;
    return (struct decision){.fence = &search->request->fence,
                             .verdict = search->verdict,
                             .is_wanted = is_wanted,
                             .stage = search->stage,
                             .first_pass = search->first_pass,
                             .before = keeps_tree(search) ? &search->shared->tree : NULL};
}

static void take_decisions(struct finder *finder, const struct decision *decisions,
                           struct decided_trees *decided)
{
    struct shared_tree **shared = calloc(decided->count + 1, sizeof(struct shared_tree *));

    for (size_t i = 0; shared && i < finder->count; i++) {
        struct fence_search *search = finder->searches[i];
        const uint32_t at = decisions[i].tree;
        if (!decisions[i].is_wanted)
            continue;
        if (!shared[at] && !(shared[at] = share_tree(&decided->trees[at], search->verdict)))
            continue;
        join_tree(search, shared[at]);
        search->is_uncertain = decisions[i].is_uncertain;
        search->is_file_open = decisions[i].is_file_open;
        search->is_decided = true;
    }
    for (uint32_t i = 0; i < decided->count; i++)
        free(decided->trees[i].members);
    free(decided->trees);
    free(shared);
}

/* Gives each unfinished fence a new tree. If memory runs out, it keeps its old one. */
static void decide_whom_to_stop(struct finder *finder, const struct fenced_mount *mount)
{
    struct decision *decisions = calloc(finder->count + 1, sizeof *decisions);
    struct decided_trees decided;
    bool is_any_wanted = false;

    for (size_t i = 0; decisions && i < finder->count; i++) {
        decisions[i] = prepare_decision(finder, finder->searches[i]);
        is_any_wanted |= decisions[i].is_wanted;
    }
    if (is_any_wanted &&
        decide_trees(&finder->reader.facts, mount, decisions, finder->count, &decided))
        take_decisions(finder, decisions, &decided);
    free(decisions);
}

/* Checking the stopped trees, and killing them */

static bool is_target(const struct tree_member *member)
{
    return !member->why_spared && member->role != MEMBER_FORMER;
}

/* Asks the reader for the facts that have made a stopped process a member, unless they were read
 * after it had stopped. Returns what is lacking. */
static enum lack ask_for_proof(const struct fence_search *search, const struct tree_member *member)
{
    struct seen_process *process = member->process;
    bool lacks = read_wants(process, FACT_STATUS, process->stopping.next_pass);

    for (enum fact fact = FACT_DESCRIPTORS; fact < FACT_KINDS; fact++)
        if (member->role == MEMBER_HOLDER && search->since_pass[fact])
            lacks |= read_wants(process, fact, process->stopping.next_pass);
    return !lacks ? LACKS_NOTHING : process->is_in_exec ? LACKS_OTHERS : LACKS_OWN;
}

static struct progress check_member(const struct finder *finder, const struct fence_search *search,
                                    const struct tree_member *member)
{
    struct seen_process *process = member->process;
    const enum hold hold = process->stopping.hold;

    if (member->role == MEMBER_FORMER || process->stopping.is_killed)
        return (struct progress){0};
    if (process->life != LIFE_ALIVE) /* it may have left a child behind */
        return (struct progress){.may_grow = member->role != MEMBER_CONFIRMED};
    if (member->why_spared) { /* the reason may no longer be true */
        const bool lacks = read_wants(process, FACT_STATUS, search->shared->verdict_pass);
        return (struct progress){.lack = lacks ? LACKS_OTHERS : LACKS_NOTHING};
    }
    const uint64_t next_pass = process->stopping.next_pass;
    struct progress progress = {.hold = hold, .lack = LACKS_OWN, .may_grow = true};
    /* A process that has just been told to stop would have to be read twice. */
    if (hold == HOLD_NONE || (hold == HOLD_STOPPING && next_pass > finder->reader.facts.pass))
        return progress;
    progress.lack = ask_for_proof(search, member);
    progress.lack = MAX(progress.lack, hold >= HOLD_STOPPING ? LACKS_OTHERS : LACKS_NOTHING);
    progress.may_grow = next_pass > finder->reader.facts.pass;
    return progress;
}

/* Checks the members of a fence's tree, once in a round. If the decision of this round was made on
 * facts that can no longer change, they become confirmed members. */
static struct progress check_tree(const struct finder *finder, const struct fence_search *search)
{
    struct shared_tree *shared = search->shared;
    struct tree_member *members = shared->tree.members;
    struct progress all = {0};

    if (shared->verdict < FENCE_PAUSE || shared->checked_round == finder->round)
        return shared->progress;
    for (uint32_t i = 0; i < shared->tree.count; i++) {
        const struct progress one = check_member(finder, search, &members[i]);
        all.hold = MAX(all.hold, one.hold);
        all.lack = MAX(all.lack, one.lack);
        all.may_grow |= one.may_grow;
        if (is_target(&members[i]))
            shared->stopped_ms = MAX(shared->stopped_ms, members[i].process->stopped_ms);
    }
    const bool is_proven = search->is_decided && all.lack != LACKS_OWN && !all.may_grow;
    for (uint32_t i = 0; is_proven && i < shared->tree.count; i++)
        if (is_target(&members[i]))
            members[i].role = MEMBER_CONFIRMED;
    shared->checked_round = finder->round;
    return shared->progress = all;
}

/* Kills the members in reverse order. The holders die last, because their exit may release the
 * lock. Returns whether all are dead. */
static bool kill_tree(struct finder *finder, const struct fence_search *search)
{
    struct shared_tree *shared = search->shared;

    if (shared->is_killed)
        return true;
    shared->is_killed = true;
    for (uint32_t i = shared->tree.count; i-- > 0;)
        if (is_target(&shared->tree.members[i]))
            shared->is_killed &= kill_process(&finder->stopper, shared->tree.members[i].process,
                                              &search->request->fence);
    return shared->is_killed;
}

/* Whether somebody must hold the lock, but none of the processes that can have inherited it does.
 */
static bool needs_wide_search(const struct fence_search *search)
{
    const struct process_tree *tree = &search->shared->tree;

    return (!tree->count || tree->members[0].role == MEMBER_FORMER) && search->is_file_open &&
           search->stage < SEARCH_WIDE && fence_is_inherited(&search->request->fence);
}

/* Carries out the rest of the verdict on a fence that was decided in this round, if it is time. */
static void conclude(struct finder *finder, struct fence_search *search, uint64_t kill_until_ms)
{
    const struct progress progress = check_tree(finder, search);
    const enum lack of_facts = lack_of_facts(finder, search);
    const enum lack lack = MAX(of_facts, progress.lack);
    const bool is_searched =
        search->stage == SEARCH_HEIRS_DONE || search->stage == SEARCH_WIDE_DONE;
    const bool is_done = is_searched && !progress.may_grow && is_enough(finder, search, lack);
    enum finder_state *state = &search->request->state;

    if (is_done && needs_wide_search(search)) {
        search->stage = SEARCH_WIDE;
        await_new_facts(finder, search);
        return;
    }
    if (is_done)
        drop_members(search->shared, true);
    if (search->verdict == FENCE_KILL) {
        /* A tree that never stops growing is killed after the longer timeout. */
        const bool is_due = is_done || is_enough(finder, search, LACKS_OWN);
        search->is_finished = is_due && clock_ms() < kill_until_ms && kill_tree(finder, search);
        *state = search->is_finished ? FINDER_KILLED : FINDER_WORKING;
    } else if (progress.hold == HOLD_REFUSED) {
        *state = FINDER_UNTRACEABLE;
    } else if (is_done && progress.hold != HOLD_BLOCKED) {
        *state = search->verdict == FENCE_PAUSE ? FINDER_PAUSED : FINDER_FOUND;
        search->is_finished =
            !lack && !finder->reader.is_behind && !search->shared->tree.is_partial;
    }
}

static void check_trees(struct finder *finder, bool has_changes)
{
    const uint64_t kill_until_ms = clock_ms() + slice_ms(finder);

    for (size_t i = 0; i < finder->count; i++) {
        struct fence_search *search = finder->searches[i];
        if (search->is_decided)
            conclude(finder, search, kill_until_ms);
        else if (has_changes && search->request->state == FINDER_PAUSED)
            /* A member that was asleep in the kernel may have completed a fork. */
            search->is_finished &= !check_tree(finder, search).may_grow;
    }
}

/* Reading */

static void want_process(struct finder *finder, struct process_id id, const struct seen_file *file)
{
    struct seen_process *process = facts_pid(&finder->reader.facts, id.pid);

    read_wants(process, FACT_STATUS, 1);
    if (file)
        read_wants(process, FACT_DESCRIPTORS, file->watched_pass);
}

static void add_needs(struct finder *finder, const struct fence_search *search,
                      struct read_needs *needs)
{
    const struct fence *fence = &search->request->fence;

    facts_add_user(&finder->reader.facts, fence->users.effective);
    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++)
        want_process(finder, fence->processes[i], search->file);
    for (enum fact fact = 0; fact < FACT_KINDS; fact++)
        needs->since_pass[fact] = MAX(needs->since_pass[fact], search->since_pass[fact]);
    if (!search->file)
        return;
    search->file->needs_rereading |= search->is_uncertain;
    /* A descriptor may have been passed to another process since the search for the last verdict.
     */
    needs->refresh_pass = MAX(needs->refresh_pass, search->since_pass[FACT_STATUS]);
    if (search->stage >= SEARCH_WIDE)
        needs->oldest_start = 0;
    else if (fence_is_inherited(fence))
        needs->oldest_start = MIN(needs->oldest_start, fence->processes[FENCE_OPENER_AT].start);
}

/* Reads what the unfinished fences need. If processes have just been stopped, their new children
 * are more urgent than descriptors. */
static void read_processes(struct finder *finder, const struct fenced_mount *mount,
                           bool has_just_stopped, uint64_t next_verdict_ms)
{
    struct read_needs needs = {.oldest_start = UINT64_MAX};

    finder->reader.device = mount->device;
    read_begin_pass(&finder->reader);
    for (size_t i = 0; i < finder->count; i++)
        if (!finder->searches[i]->is_finished)
            add_needs(finder, finder->searches[i], &needs);
    /* The descriptors of waiters are needed to tell which description is the holder's. */
    for (size_t i = 0; i < mount->file_count; i++) {
        const struct seen_file *file = facts_file(&finder->reader.facts, mount->files[i].inode);
        if (!file || !mount->files[i].handle)
            continue;
        want_process(finder, mount->files[i].opener, file);
        want_process(finder, mount->files[i].locker, file);
    }
    const uint64_t now_ms = clock_ms();
    const uint64_t third_ms = (MAX(next_verdict_ms, now_ms) - now_ms) / 3;
    needs.status_ms = MAX(MIN(slice_ms(finder), third_ms), LIMIT_FINDER_SLICE_MS);
    needs.descriptors_ms = has_just_stopped ? LIMIT_FINDER_SLICE_MS : needs.status_ms;
    read_finish_pass(&finder->reader, &needs);
}

/* A round */

/* Returns how long to wait before the unfinished fences are decided again if nothing happens, or -1
 * if there are none. A round costs more on a larger machine, so the wait is longer there. */
static int64_t idle_wait_ms(const struct finder *finder)
{
    const int64_t scale = (int64_t)slice_ms(finder) / LIMIT_FINDER_SLICE_MS;
    int64_t wait_ms = -1;

    for (size_t i = 0; i < finder->count; i++) {
        if (finder->searches[i]->request->state == FINDER_WORKING)
            return scale * LIMIT_FINDER_RETRY_MS;
        if (!finder->searches[i]->is_finished)
            wait_ms = scale * LIMIT_FINDER_WATCH_MS;
    }
    return wait_ms;
}

/* Calls resume_processes(), but not in the round before the first decision on a new fence that must
 * be stopped. That fence may have replaced another one for the same holder. */
static int resume_unwanted(struct finder *finder)
{
    bool has_undecided = false;

    for (size_t i = 0; i < finder->count; i++)
        has_undecided |=
            finder->searches[i]->verdict >= FENCE_PAUSE && !finder->searches[i]->shared;
    finder->has_put_off_resuming = has_undecided && !finder->has_put_off_resuming;
    return finder->has_put_off_resuming ? 0 : resume_processes(&finder->stopper, slice_ms(finder));
}

int finder_round(struct finder *finder, const struct fenced_mount *mount, struct finder_tree *trees,
                 size_t count, uint64_t next_verdict_ms)
{
    const uint64_t changes = finder->stopper.changes;
    bool has_all = true;

    finder->round++;
    finder->now_ms = clock_ms();
    for (size_t i = 0; i < count; i++)
        has_all &= take_verdict(finder, &trees[i]);
    end_searches(finder);

    const bool is_due = finder->next_ms <= finder->now_ms;
    if (is_due)
        decide_whom_to_stop(finder, mount);
    const bool has_just_stopped = stop_processes(&finder->stopper, slice_ms(finder));
    const bool has_changes = finder->stopper.changes != changes;
    check_trees(finder, has_changes);
    const int stopper_ms = resume_unwanted(finder);

    const int64_t wait_ms = idle_wait_ms(finder);
    if (wait_ms < 0) {
        finder->next_ms = UINT64_MAX;
    } else if (is_due || has_changes) {
        const bool was_busy = !finder->next_ms || has_changes || finder->reader.is_behind;
        read_processes(finder, mount, has_just_stopped, next_verdict_ms);
        finder->next_ms = clock_ms() + (was_busy || finder->reader.is_behind ? 0 : wait_ms);
    }
    if (!finder->count)
        read_forget(&finder->reader);
    for (size_t i = 0; i < finder->count; i++)
        finder->searches[i]->request = NULL;

    const uint64_t now_ms = clock_ms();
    uint64_t due_ms = MIN(finder->next_ms, has_all ? UINT64_MAX : now_ms + LIMIT_FINDER_WATCH_MS);
    if (stopper_ms >= 0)
        due_ms = MIN(due_ms, now_ms + (uint64_t)stopper_ms);
    return due_ms == UINT64_MAX ? -1 : (int)(MAX(due_ms, now_ms) - now_ms);
}

void finder_free(struct finder *finder)
{
    if (!finder)
        return;
    end_searches(finder);
    read_forget(&finder->reader);
    facts_clear(&finder->reader.facts);
    free(finder->searches);
    free(finder);
}

/* Results */

/* Reports a process as spared if /proc hides it. Hidden processes are not stopped, because their
 * owner cannot be verified, but they must not be mistaken for having exited. */
static void note_if_hidden(void *context, uint32_t pid)
{
    struct finder_result *result = context;

    if (result->why_spared || !proc_hides(pid))
        return;
    result->why_spared = SPARED_HIDDEN;
    result->spared = (struct process){.pid = pid, .comm = "?"};
}

static struct finder_result describe_tree(const struct finder *finder, struct shared_tree *shared)
{
    struct finder_result result = {.stopped_ms = shared->stopped_ms};

    if (shared->result)
        return *shared->result;
    for (uint32_t i = 0; i < shared->tree.count; i++) {
        const struct tree_member *member = &shared->tree.members[i];
        if (is_target(member) && result.count++ < LIMIT_FENCE_NAMED)
            result.processes[result.named++] = member->process->process;
        if (member->why_spared && !result.why_spared) {
            result.why_spared = member->why_spared;
            result.spared = member->process->process;
        }
    }
    for (size_t i = 0; !finder->sees_all && i < result.named; i++)
        proc_visit_children(result.processes[i].pid, note_if_hidden, &result);
    if (shared->fences > 1 && (shared->result = malloc(sizeof result)))
        *shared->result = result;
    return result;
}

struct finder_result finder_result(const struct finder *finder, const struct finder_tree *tree)
{
    const struct process_id *named = tree->fence.processes;

    if (!tree->search || !tree->search->shared)
        return (struct finder_result){0};
    struct finder_result result = describe_tree(finder, tree->search->shared);
    for (size_t i = 0; !finder->sees_all && i < LIMIT_HOLDER_PROCESSES; i++)
        if (named[i].pid && !facts_process(&finder->reader.facts, named[i]))
            note_if_hidden(&result, named[i].pid);
    if (!finder->sees_all && tree->fence.kind == FENCE_COMMAND)
        proc_visit_children(named[FENCE_LOCKER_AT].pid, note_if_hidden, &result);
    return result;
}

uint64_t finder_reads(const struct finder *finder)
{
    return finder->reader.reads;
}
