/*
 * Carries out the verdict (prepare, pause or kill) on each lock holder's process tree, in rounds of
 * limited duration.
 *
 * A process tree consists of the holders, their descendants, and the process groups that any of
 * these lead. Once a process has been stopped for a tree, it remains a member of that tree. Running
 * processes can fork, so a tree counts as paused only when all members had stopped before /proc was
 * listed, and that listing shows no new member.
 */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ability.h"
#include "finder_internal.h"
#include "fs/io/os/clock.h"

struct finder *finder_new(void)
{
    struct finder *finder = calloc(1, sizeof *finder);

    if (finder) {
        finder->has_ptrace = ability_has_call(SYS_ptrace);
        finder->has_kcmp = ability_has_call(SYS_kcmp);
        finder->sees_all = ability_sees_all();
    }
    return finder;
}

static void dismiss(struct finder *finder, const struct proc_tree *tree, struct entry *entry)
{
    finder->member_count--;
    if (--entry->pauses == 0 && entry->has_sigstop) {
        finder__signal(finder, &tree->shown.fence, entry, SIGCONT);
        entry->has_sigstop = false;
    }
}

static void dismiss_all(struct finder *finder, struct proc_tree *tree)
{
    while (tree->member_count)
        dismiss(finder, tree, tree->members[--tree->member_count]);
    free(tree->members);
    tree->members = NULL;
}

static void end_wide_search(struct proc_tree *tree)
{
    free(tree->mappers);
    tree->mappers = NULL;
    tree->wide_round = tree->mapper_count = 0;
}

void finder_free(struct finder *finder)
{
    if (!finder)
        return;
    finder__stop_scanner(finder);
    for (size_t i = 0; i < finder->tree_count; i++) {
        free(finder->trees[i].members);
        free(finder->trees[i].mappers);
    }
    for (struct entry *entry; (entry = finder->entries); free(entry))
        finder->entries = entry->next;
    free(finder->trees);
    free(finder->rows);
    free(finder->descriptors);
    free(finder);
}

/* Finding and stopping the members of a process tree */

static bool is_pty_master(void *context, uint32_t pid, const char *name)
{
    char link[PATH_MAX];

    (void)context;
    return proc_read_link(pid, name, link) &&
           (!strcmp(link, "/dev/ptmx") || !strcmp(link, "/dev/pts/ptmx"));
}

/* Whether a process is a daemon with the master side of a pseudoterminal, as the servers of tmux
 * and screen are. Only its first descriptors are examined, so that no process can delay a round. */
static bool serves_terminals(const struct entry *entry)
{
    return entry->stat.session == entry->pid && !entry->stat.terminal &&
           !entry->status.is_in_exec &&
           proc_has_descriptor(entry->task, LIMIT_FINDER_PTY_DESCRIPTORS, is_pty_master, NULL);
}

/* Returns why a process is exempt from fencing, or SPARED_NOT. Interactive shells and terminal
 * servers such as tmux are exempt, because killing them would end the user's unrelated work. This
 * does not apply to the command of `lockfs run`, or to a daemon that has taken the lock itself. */
static enum fence_spared why_spared(const struct fence *fence, const struct entry *entry)
{
    const struct process *process = &entry->stat.process;
    const bool is_command = fence->kind == FENCE_COMMAND &&
                            entry->status.parent == fence->processes[FENCE_LOCKER_AT].pid;

    if (entry->pid == 1 || entry->pid == (uint32_t)getpid() || proc_is_lockfsd(process->comm))
        return SPARED_SYSTEM;
    if ((!is_command && proc_is_interactive(&entry->stat)) ||
        (!process_is_among(process, fence->processes) && serves_terminals(entry)))
        return SPARED_SHELL;
    return finder__users_may_signal(fence, entry) ? SPARED_NOT : SPARED_RIGHTS;
}

static void name_process(struct finder_tree *shown, const struct entry *entry)
{
    shown->count++;
    if (shown->named < LIMIT_FENCE_NAMED)
        shown->processes[shown->named++] = entry->stat.process;
}

/* Adds a process to the tree's members and stops it. Returns false if there is no room for another
 * member. */
static bool admit(struct finder *finder, struct proc_tree *tree, struct entry *entry)
{
    struct entry **members = NULL;

    if (finder->member_count < LIMIT_FINDER_MEMBERS || tree->member_count < LIMIT_FENCE_NAMED)
        members = array_grow(tree->members, tree->member_count, sizeof(struct entry *));
    if (!members)
        return false;
    tree->members = members;
    members[tree->member_count++] = entry;
    finder->member_count++;
    if (entry->pauses++ == 0)
        finder__stop(finder, entry);
    return true;
}

/* Adds a process's children, and optionally its process group, to the walk. Each child is checked
 * again, because the process table may be stale and a PID may have been reused. */
static void reach_relatives(const struct entry *entry, bool with_group, struct walk *walk)
{
    const uint64_t start = entry->stat.process.start;

    for (struct entry *child = entry->children; child; child = child->next_child)
        if (child->stat.process.start >= start && child->status.parent == entry->pid)
            finder__reach(walk, child);
    for (struct entry *other = entry->followers; other && with_group; other = other->next_follower)
        finder__reach(walk, other);
}

/* What the search for a process tree has not examined yet, in increasing order of importance. */
enum lack {
    LACKS_NOTHING,
    /* Only a second scan of some processes is outstanding. The result does not wait for it. */
    LACKS_REPETITION,
    /* Work is outstanding that other users can prolong, such as reading their processes. */
    LACKS_OTHERS,
    LACKS_OWN,
};

static enum lack lack_of_search(struct finder *finder, const struct proc_tree *tree)
{
    const struct fence *fence = &tree->shown.fence;
    const bool needs_descriptors = finder__needs_descriptors(fence);
    enum lack lack = finder->is_listed ? LACKS_NOTHING : LACKS_OWN;

    for (const struct entry *entry = finder->entries; entry && lack != LACKS_OWN;
         entry = entry->next) {
        const bool is_unread = !entry->read_round || entry->stat.process.start == START_UNKNOWN;
        const bool may_hold = needs_descriptors
                                  ? tree->wide_round || entry->named_round == finder->round ||
                                        !finder__is_older(entry, fence->processes[FENCE_OPENER_AT])
                                  : fence->kind == FENCE_LOCKER &&
                                        entry->pid == fence->processes[FENCE_LOCKER_AT].pid;
        const bool is_own = entry->status.real == fence->users[FENCE_HOLDER_AT];
        const bool lacks_mappings = tree->wide_round && (entry->mapped_round < tree->wide_round ||
                                                         entry->pid == finder->scanner.reads);
        if ((!is_unread && !lacks_mappings &&
             (!may_hold || entry->searched_round >= tree->verdict_round)) ||
            entry->is_gone || proc_has_ended(&entry->stat) ||
            (!is_unread && !finder__users_may_signal(fence, entry) &&
             entry->named_round != finder->round))
            continue;
        if (!is_unread && !lacks_mappings && entry->searched_round >= tree->first_round)
            lack = MAX(lack, LACKS_REPETITION);
        else
            lack = is_own && !entry->status.is_in_exec ? LACKS_OWN : LACKS_OTHERS;
    }
    return lack;
}

static bool is_enough(const struct proc_tree *tree, enum lack lack)
{
    return lack <= LACKS_REPETITION ||
           tree->round_ms - tree->verdict_ms >=
               (lack == LACKS_OWN ? LIMIT_FINDER_OWN_MS : LIMIT_FINDER_OTHERS_MS);
}

/* Starts a traversal of the tree with its existing members, and returns the state of the member
 * that is furthest from being stopped. A member that has become exempt from fencing is released; it
 * may have changed its UID just before it stopped. */
static enum hold reach_members(struct finder *finder, struct proc_tree *tree, struct walk *walk)
{
    enum hold hold = HOLD_STOPPED;
    size_t kept = 0;

    for (size_t i = 0; i < tree->member_count; i++) {
        struct entry *entry = tree->members[i];
        if (!entry->is_gone && why_spared(&tree->shown.fence, entry)) {
            dismiss(finder, tree, entry);
            continue;
        }
        tree->members[kept++] = entry;
        name_process(&tree->shown, entry);
        if (entry->is_gone)
            continue;
        entry->walk = walk->number;
        if (entry->hold != HOLD_REFUSED || tree->shown.verdict != FENCE_KILL) {
            hold = MAX(hold, entry->hold);
        } else if (!entry->has_sigstop || entry->status.state == 'R') {
            /* This process cannot be traced, so use SIGSTOP. That would leave it stopped if the
             * fencer died, so the signal is sent only just before SIGKILL. */
            entry->has_sigstop =
                tree->was_searched && finder__signal(finder, &tree->shown.fence, entry, SIGSTOP);
            hold = MAX(hold, HOLD_STOPPING);
        }
    }
    tree->member_count = kept;
    return hold;
}

/* Extends the walk from the holders to their descendants and process groups, and stops each new
 * process. Returns HOLD_NONE if there was nothing new to stop. */
static enum hold extend(struct finder *finder, struct proc_tree *tree, struct walk *walk)
{
    struct finder_tree *shown = &tree->shown;
    const bool stops = shown->verdict >= FENCE_PAUSE;
    const uint64_t end_ms = clock_ms() + LIMIT_FINDER_ROUND_MS;
    enum hold hold = HOLD_NONE;

    for (size_t i = 0; i < tree->member_count; i++)
        if (!tree->members[i]->is_gone)
            reach_relatives(tree->members[i], true, walk);
    for (struct entry *entry = walk->first; entry; entry = entry->next_in_walk) {
        if (hold && clock_ms() >= end_ms)
            break;
        if (stops ? !finder__refresh(finder, entry)
                  : !entry->read_round || proc_has_ended(&entry->stat))
            continue;
        enum fence_spared why = why_spared(&shown->fence, entry);
        if (!why &&
            (stops ? kill((pid_t)entry->pid, 0) != 0 && errno == EPERM
                   : finder->signals_only_root && entry->status.real && entry->status.saved))
            why = SPARED_RIGHTS;
        if (why <= SPARED_RIGHTS)
            reach_relatives(entry, !why, walk);
        if (why && !shown->why_spared && entry->pid != (uint32_t)getpid()) {
            shown->why_spared = why;
            shown->spared = entry->stat.process;
        }
        if (why)
            continue;
        name_process(shown, entry);
        if (stops && admit(finder, tree, entry))
            hold = MAX(hold, HOLD_STOPPING);
        else if (shown->verdict == FENCE_KILL)
            finder__signal(finder, &shown->fence, entry, SIGKILL);
        else if (stops)
            hold = HOLD_REFUSED;
    }
    return hold;
}

static void note_if_hidden(void *context, uint32_t pid)
{
    struct finder_tree *shown = context;

    if (shown->why_spared || !proc_hides(pid))
        return;
    shown->why_spared = SPARED_HIDDEN;
    shown->spared = (struct process){.pid = pid, .comm = "?"};
}

/* If /proc hides a process of the tree, reports that process as exempt from fencing
 * (SPARED_HIDDEN). Hidden processes are not stopped, because their owner cannot be verified, but
 * they must not be mistaken for having exited. */
static void note_hidden(struct finder_tree *shown)
{
    const struct fence *fence = &shown->fence;

    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++)
        note_if_hidden(shown, fence->processes[i].pid);
    if (fence->kind == FENCE_COMMAND)
        proc_visit_children(fence->processes[FENCE_LOCKER_AT].pid, note_if_hidden, shown);
    for (size_t i = 0; i < shown->named; i++)
        proc_visit_children(shown->processes[i].pid, note_if_hidden, shown);
}

/* Kills the members in reverse order. The holders die last, because their exit may release the
 * lock. */
static void kill_members(struct finder *finder, struct proc_tree *tree)
{
    for (size_t i = tree->member_count; i-- > 0;) {
        struct entry *entry = tree->members[i];
        entry->is_killed =
            entry->is_killed || finder__signal(finder, &tree->shown.fence, entry, SIGKILL);
    }
    dismiss_all(finder, tree);
    tree->shown.state = FINDER_KILLED;
    tree->due_ms = UINT64_MAX;
}

static void advance(struct finder *finder, struct proc_tree *tree, struct matching *matching)
{
    struct finder_tree *shown = &tree->shown;
    struct walk walk = {.number = ++finder->walks};
    enum lack lack = lack_of_search(finder, tree);

    *shown = (struct finder_tree){
        .fence = shown->fence, .verdict = shown->verdict, .state = shown->state};
    tree->was_searched |= is_enough(tree, lack);
    const enum hold hold = reach_members(finder, tree, &walk);
    if (!finder__reach_holders(finder, tree, matching, &walk) || hold >= HOLD_STOPPING)
        lack = MAX(lack, LACKS_OTHERS);
    if (walk.has_postponed)
        lack = LACKS_OWN;
    const bool has_found_nobody = !walk.first && !tree->member_count && is_enough(tree, lack) &&
                                  finder__is_file_open(finder, &shown->fence);
    if (has_found_nobody && !tree->wide_round && finder__needs_descriptors(&shown->fence)) {
        tree->wide_round = finder->round;
        tree->verdict_ms = tree->round_ms; /* restart the timeout for the search of all processes */
        lack = LACKS_OWN;
    } else if (has_found_nobody && !finder->has_mount_ended &&
               !shown->fence.processes[FENCE_CLOSER_AT].pid) {
        /* No holder was found, so treat the process that took the lock as the holder. It has not
         * closed the file, and must therefore still have it open in a way that /proc does not
         * show. */
        finder__reach(&walk, finder__find(finder, shown->fence.processes[FENCE_LOCKER_AT]));
    }
    const enum hold of_new = extend(finder, tree, &walk);
    const bool is_done = !of_new && is_enough(tree, lack);

    if (!finder->sees_all)
        note_hidden(shown);
    if (of_new || (lack && finder->is_behind))
        tree->due_ms = 0;
    else if (lack || hold > HOLD_STOPPED)
        tree->due_ms = clock_ms() + (is_done ? LIMIT_FINDER_WATCH_MS : LIMIT_FINDER_RETRY_MS);
    else
        tree->due_ms = UINT64_MAX;

    if (shown->verdict == FENCE_KILL) {
        if (is_done || is_enough(tree, LACKS_OWN))
            kill_members(finder, tree);
    } else if (hold == HOLD_REFUSED || of_new == HOLD_REFUSED) {
        shown->state = FINDER_UNTRACEABLE;
    } else if (is_done && hold != HOLD_BLOCKED) {
        shown->state = shown->verdict == FENCE_PAUSE ? FINDER_PAUSED : FINDER_FOUND;
    }
}

/* The table of process trees */

/* Sorts by inode first, so that the trees of one file are adjacent and can share one struct
 * matching. */
static int compare_trees(const void *left, const void *right)
{
    const struct fence *a = left; /* the fence is the first member of the struct */
    const struct fence *b = right;

    return a->inode != b->inode ? COMPARE(a->inode, b->inode) : COMPARE(a->id, b->id);
}

static struct proc_tree *find_tree(const struct finder *finder, size_t sorted,
                                   const struct fence *fence)
{
    return sorted ? bsearch(fence, finder->trees, sorted, sizeof *finder->trees, compare_trees)
                  : NULL;
}

static void take_verdict(struct finder *finder, size_t sorted, const struct finder_tree *wanted)
{
    struct proc_tree *tree = find_tree(finder, sorted, &wanted->fence);

    if (!tree) {
        struct proc_tree *trees = array_grow(finder->trees, finder->tree_count, sizeof *trees);
        if (!trees)
            return;
        finder->trees = trees;
        tree = &trees[finder->tree_count++];
        *tree = (struct proc_tree){.first_round = finder->round};
    }
    tree->asked_round = finder->round;
    tree->round_ms = clock_ms();
    tree->shown.fence = wanted->fence;
    if (tree->shown.verdict == wanted->verdict || tree->shown.state == FINDER_KILLED)
        return;
    if (wanted->verdict == FENCE_PREPARE)
        dismiss_all(finder, tree);
    end_wide_search(tree);
    tree->shown.verdict = wanted->verdict;
    tree->shown.state = FINDER_WORKING;
    tree->verdict_round = finder->round;
    tree->verdict_ms = tree->round_ms;
    tree->due_ms = 0;
}

/* Updates the table of process trees from the caller's verdicts. Returns whether any tree is due
 * for a search. */
static bool take_verdicts(struct finder *finder, const struct finder_tree *trees, size_t count)
{
    const size_t sorted = finder->tree_count;
    const uint64_t now_ms = clock_ms();
    bool is_any_active = false;
    size_t kept = 0;

    for (size_t i = 0; i < count; i++)
        if (trees[i].verdict != FENCE_RUN)
            take_verdict(finder, sorted, &trees[i]);
    if (finder->tree_count > sorted)
        qsort(finder->trees, finder->tree_count, sizeof *finder->trees, compare_trees);
    for (size_t i = 0; i < finder->tree_count; i++) {
        struct proc_tree *tree = &finder->trees[i];
        if (tree->asked_round != finder->round) {
            dismiss_all(finder, tree);
            end_wide_search(tree);
            continue;
        }
        tree->is_active = tree->due_ms <= now_ms;
        is_any_active |= tree->is_active;
        if (kept++ != i)
            finder->trees[kept - 1] = *tree;
    }
    finder->tree_count = kept;
    return is_any_active;
}

/* Searches for each process tree that is due. Trees that are skipped because their user's time
 * quota is used up go first in the next round. */
static void advance_trees(struct finder *finder)
{
    const size_t first = finder->first_turn;
    struct matching matching = {0};
    bool has_skipped = false;

    finder__renew_budgets(finder);
    for (size_t turn = 0; turn < finder->tree_count; turn++) {
        const size_t i = (first + turn) % finder->tree_count;
        struct proc_tree *tree = &finder->trees[i];
        if (!tree->is_active)
            continue;
        if (finder__may_work(finder, tree->shown.fence.users[FENCE_HOLDER_AT])) {
            advance(finder, tree, &matching);
        } else if (!has_skipped) {
            has_skipped = true;
            finder->first_turn = i;
        }
    }
    free(matching.descriptions);
}

/* The traced processes */

static void complete_stops(struct finder *finder)
{
    finder__renew_budgets(finder);
    /* Handle processes that are about to stop before those that may stay asleep or blocked for a
     * long time. */
    for (int is_urgent = 1; is_urgent >= 0; is_urgent--)
        for (struct entry *entry = finder->entries; entry; entry = entry->next) {
            if (!entry->pauses || entry->hold <= HOLD_STOPPED || entry->is_gone ||
                entry->read_round == finder->round || (entry->hold == HOLD_STOPPING) != is_urgent ||
                !finder__may_work(finder, entry->status.real))
                continue;
            /* Check that this is still the same process. Unless it is traced, its PID may have been
             * reused. */
            if (!finder__read(finder, entry) || entry->is_killed) {
                entry->hold = HOLD_STOPPED;
                continue;
            }
            finder__stop(finder, entry);
            finder__read(finder, entry);
        }
}

/* Resumes the processes that no longer need to be paused. Returns the time at which to call this
 * function again, or UINT64_MAX. */
static uint64_t release_unwanted(struct finder *finder)
{
    uint64_t wait_ms = UINT64_MAX;

    finder__renew_budgets(finder);
    for (struct entry *entry = finder->entries; entry; entry = entry->next) {
        if (!entry->hold)
            continue;
        const bool is_unwanted = !entry->pauses || entry->is_gone;
        if (is_unwanted)
            finder__release(finder, entry);
        wait_ms = MIN(wait_ms, is_unwanted || entry->hold >= HOLD_BY_OTHER ? LIMIT_FINDER_RETRY_MS
                                                                           : LIMIT_FINDER_WATCH_MS);
    }
    /* Reap traced processes that have exited. Their real parent is notified only after the tracer
     * has done so. */
    while (wait_ms != UINT64_MAX && waitpid(-1, NULL, WNOHANG | __WALL) > 0)
        if (!finder__may_work(finder, 0))
            return 0;
    return wait_ms == UINT64_MAX ? wait_ms : clock_ms() + wait_ms;
}

int finder_round(struct finder *finder, const struct finder_mount *mount, struct finder_tree *trees,
                 size_t count)
{
    finder->round++;
    finder->device = mount->device;
    finder->signals_only_root = mount->signals_only_root;
    finder->has_mount_ended = mount->has_ended;
    finder->is_behind = false;
    const bool searches = take_verdicts(finder, trees, count);
    complete_stops(finder);
    if (searches) {
        finder__scan_processes(finder);
        finder__search_descriptors(finder, mount);
        advance_trees(finder);
    }
    /* Search the memory mappings last. The next round then evaluates the results against a list of
     * open files that is newer than they are. */
    finder__search_mappings(finder);
    finder__sweep(finder, finder->tree_count == 0);
    uint64_t due_ms = release_unwanted(finder);
    const uint64_t now_ms = clock_ms();
    for (size_t i = 0; i < count; i++) {
        const struct proc_tree *tree = find_tree(finder, finder->tree_count, &trees[i].fence);
        const enum fence_verdict verdict = trees[i].verdict;
        if (tree)
            trees[i] = tree->shown;
        else
            trees[i] = (struct finder_tree){.fence = trees[i].fence};
        trees[i].verdict = verdict;
        if (verdict != FENCE_RUN)
            due_ms = MIN(due_ms, tree ? tree->due_ms : now_ms + LIMIT_FINDER_WATCH_MS);
    }
    return due_ms == UINT64_MAX ? -1 : (int)(MAX(due_ms, now_ms) - now_ms);
}
