/*
 * Determines which processes hold the lock that a fence refers to.
 *
 * A claim belongs to one open file, which the daemon knows as a handle and the kernel as an open
 * file description. Waiters have the same inode open through other descriptions, and must not be
 * stopped. kcmp(2) shows which descriptors share a description, but not which handle that is.
 *
 * For each handle the daemon provides a "row" with the process that opened it (the opener) and the
 * one that locked it (the locker). Descriptions are matched to rows by elimination. A row gets the
 * only unmatched description that its locker has. Failing that, it gets the only one that its
 * opener has, or the only one that no process older than its opener has. If several candidates
 * remain, a process counts as a holder only if it would be one whichever candidate is right.
 */
#include <linux/kcmp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "finder_internal.h"

/* An open file description. Descriptions are numbered from 1. */
struct description {
    const struct entry *oldest; /* the oldest process that has this description */
    bool is_matched;
    /* The description is not newer than the list of rows: it was found in an earlier round, or in a
     * process that a row names as its opener or locker. */
    bool is_known;
    bool is_possible; /* may belong to the fence that is being examined */
    /* The last process seen with this description. It keeps a process with duplicate descriptors
     * from counting the description twice. */
    const struct entry *counted;
};

enum evidence { BY_LOCKER, BY_OPENER, BY_AGE };

void finder__reach(struct walk *walk, struct entry *entry)
{
    if (!entry || entry->walk == walk->number)
        return;
    entry->walk = walk->number;
    entry->next_in_walk = NULL;
    *(walk->last ? &walk->last->next_in_walk : &walk->first) = entry;
    walk->last = entry;
}

/* Returns the index in the sorted array `all` of the first descriptor with this inode and PID, or
 * the index at which it would be inserted. */
static size_t count_before(const struct descriptor *all, size_t count, uint64_t inode, uint32_t pid)
{
    size_t low = 0;

    while (low < count) {
        const size_t middle = (low + count) / 2;
        if (all[middle].inode < inode ||
            (all[middle].inode == inode && all[middle].entry->pid < pid))
            low = middle + 1;
        else
            count = middle;
    }
    return low;
}

static bool is_process(const struct entry *entry, struct process_id id)
{
    return entry->pid == id.pid && entry->stat.process.start == id.start;
}

/* Iterates over the open descriptors of the process `id`. Returns the descriptor after `last`, or
 * the first descriptor if `last` is NULL. Returns NULL at the end. */
static const struct descriptor *next_of(const struct matching *matching, struct process_id id,
                                        const struct descriptor *last)
{
    const struct descriptor *all = matching->descriptors;
    size_t i = last ? (size_t)(last - all) + 1
                    : count_before(all, matching->count, matching->inode, id.pid);

    for (; i < matching->count && is_process(all[i].entry, id); i++)
        if (all[i].fd != FD_CLOSED)
            return &all[i];
    return NULL;
}

/* Compares the descriptions of two descriptors. Returns 0 if they are the same, 1 if `a` sorts
 * first, 2 if `b` does, and -1 on error. */
static long compare(const struct descriptor *a, const struct descriptor *b)
{
    // NOLINTNEXTLINE(clang-analyzer-core.NullDereference): only filled samples are compared
    return syscall(SYS_kcmp, a->entry->task, b->entry->task, KCMP_FILE, (unsigned long)a->fd,
                   (unsigned long)b->fd);
}

/* Assigns a description number to a descriptor by binary search. `samples` has one descriptor of
 * each known description, sorted by kcmp(2). */
static void describe(struct matching *matching, struct descriptor *descriptor,
                     struct descriptor *samples)
{
    const struct entry *entry = descriptor->entry;
    size_t low = 0;

    if (compare(descriptor, descriptor) != 0)
        return;
    for (size_t high = matching->description_count; low < high;) {
        const size_t middle = (low + high) / 2;
        const long order = compare(descriptor, &samples[middle]);
        if (order == 0) {
            descriptor->description = samples[middle].description;
            const struct entry **oldest = &matching->descriptions[descriptor->description].oldest;
            if (!finder__is_older(*oldest,
                                  (struct process_id){entry->pid, entry->stat.process.start}))
                *oldest = entry;
            return;
        }
        matching->is_split |= order < 0;
        if (order == 1)
            high = middle;
        else
            low = middle + 1;
    }
    memmove(samples + low + 1, samples + low,
            (matching->description_count - low) * sizeof *samples);
    descriptor->description = ++matching->description_count;
    matching->descriptions[descriptor->description].oldest = entry;
    samples[low] = *descriptor;
}

/* Returns the number of the only description that the process has open and that is not yet matched
 * to a row. Returns 0 if there is no such description, and UINT32_MAX if there are several. */
static uint32_t unmatched_of(const struct matching *matching, struct process_id id)
{
    uint32_t only = 0;

    for (const struct descriptor *at = NULL;
         only != UINT32_MAX && (at = next_of(matching, id, at));)
        if (!matching->descriptions[at->description].is_matched && at->description != only)
            only = only ? UINT32_MAX : at->description;
    return only;
}

static bool match_row(struct matching *matching, struct row *row, enum evidence evidence)
{
    uint32_t only = unmatched_of(matching, row->file.locker);

    if (evidence >= BY_OPENER && (!only || only == UINT32_MAX)) {
        const uint32_t of_opener = unmatched_of(matching, row->file.opener);
        only = of_opener ? of_opener : only;
    }
    if (evidence == BY_AGE && !only)
        for (uint32_t i = 1; i <= matching->description_count && only != UINT32_MAX; i++)
            if (!matching->descriptions[i].is_matched &&
                !finder__is_older(matching->descriptions[i].oldest, row->file.opener))
                only = only ? UINT32_MAX : i;
    if (!only || only == UINT32_MAX)
        return false;
    /* Reject the match if a process older than the opener also has this description. In that case
     * the opener has probably inherited the description. It is less likely to have opened it and
     * passed it to the older process. */
    if (evidence != BY_AGE &&
        finder__is_older(matching->descriptions[only].oldest, row->file.opener))
        return false;
    row->description = only;
    matching->descriptions[only].is_matched = true;
    return true;
}

/* Runs one pass of matching, and returns whether any row was matched. If two rows fit one
 * description, the row with the milder verdict wins, in the order run, prepare, pause, kill. */
static bool match_rows(struct matching *matching, enum evidence evidence)
{
    bool has_matched = false;

    for (enum fence_verdict verdict = FENCE_RUN; verdict <= FENCE_KILL; verdict++)
        for (size_t i = 0; i < matching->row_count; i++)
            if (matching->rows[i].verdict == verdict && !matching->rows[i].description)
                has_matched |= match_row(matching, &matching->rows[i], evidence);
    return has_matched;
}

static void match(struct finder *finder, uint64_t inode, struct matching *matching)
{
    const size_t first = count_before(finder->descriptors, finder->descriptor_count, inode, 0);
    const size_t count =
        count_before(finder->descriptors, finder->descriptor_count, inode, UINT32_MAX) - first;
    const size_t first_row = finder__first_row(finder, inode);
    struct descriptor *samples = calloc(count + 1, sizeof *samples);

    free(matching->descriptions);
    memset(matching, 0, sizeof *matching);
    matching->inode = inode;
    matching->descriptions = calloc(count + 1, sizeof *matching->descriptions);
    matching->is_unsteady = !samples || !matching->descriptions;
    if (!count || !samples || !matching->descriptions) {
        free(samples);
        return;
    }
    matching->descriptors = finder->descriptors + first;
    matching->count = count;
    matching->descriptions[0].is_matched = true;
    matching->rows = finder->rows + first_row;
    for (size_t i = first_row; i < finder->row_count && finder->rows[i].file.inode == inode; i++)
        matching->rows[matching->row_count++].description = 0;
    for (size_t i = 0; i < matching->count; i++) {
        struct descriptor *descriptor = &matching->descriptors[i];
        struct entry *entry = descriptor->entry;
        descriptor->description = 0;
        if (finder__refresh(finder, entry) && !entry->status.is_in_exec &&
            finder__is_still_open(finder, descriptor)) {
            if (finder->has_kcmp)
                describe(matching, descriptor, samples);
            if (descriptor->description &&
                (descriptor->found_round != finder->round || entry->named_round == finder->round))
                matching->descriptions[descriptor->description].is_known = true;
            continue;
        }
        /* The descriptor is gone. Search again, because the file may have moved to another
         * descriptor number or to a new child. */
        descriptor->fd = FD_CLOSED;
        entry->searched_round = entry->searching_round = 0;
        matching->is_unsteady = true;
    }
    free(samples);
    for (enum evidence evidence = BY_LOCKER; evidence <= BY_AGE; evidence++)
        for (int pass = 0; pass < LIMIT_FINDER_PASSES; pass++)
            if (!match_rows(matching, evidence))
                break;
}

/* Marks the descriptions that may belong to the row `own`. Returns how many of them a process must
 * have to count as a holder. */
static uint32_t mark_possible(struct matching *matching, const struct row *own)
{
    const struct process_id anchor =
        unmatched_of(matching, own->file.locker) ? own->file.locker : own->file.opener;
    const bool has_anchor = !own->description && unmatched_of(matching, anchor);
    uint32_t possible = 0;
    uint32_t alike = 0;

    for (uint32_t i = 0; i <= matching->description_count; i++) {
        struct description *description = &matching->descriptions[i];
        description->counted = NULL;
        description->is_possible =
            own->description ? i == own->description : !has_anchor && !description->is_matched;
    }
    for (const struct descriptor *at = NULL; has_anchor && (at = next_of(matching, anchor, at));)
        matching->descriptions[at->description].is_possible =
            !matching->descriptions[at->description].is_matched;
    for (uint32_t i = 1; i <= matching->description_count; i++)
        possible += matching->descriptions[i].is_possible;
    /* Normally a process counts as a holder only if it has all the candidate descriptions. A single
     * candidate is enough if all unmatched rows have the same verdict and there are at least as
     * many of these rows as candidates, as with the holders of a shared lock. */
    for (size_t i = 0; i < matching->row_count; i++) {
        if (!matching->rows[i].description && matching->rows[i].verdict != own->verdict)
            return possible;
        alike += !matching->rows[i].description;
    }
    return alike >= possible ? 1 : possible;
}

/* Adds the processes that share the fence's open file description to the walk. Returns false if
 * another round may give a more complete result. */
static bool reach_sharers(const struct proc_tree *tree, struct matching *matching,
                          struct walk *walk)
{
    const struct process_id opener = tree->shown.fence.processes[FENCE_OPENER_AT];
    const struct process_id locker = tree->shown.fence.processes[FENCE_LOCKER_AT];
    const struct row *own = NULL;
    size_t of_opener = 0;
    size_t unmatched = 0;
    uint32_t count = 0;

    for (size_t i = 0; i < matching->row_count; i++) {
        of_opener += matching->rows[i].file.opener.pid == opener.pid;
        if (matching->rows[i].file.handle == tree->shown.fence.handle)
            own = &matching->rows[i];
        else
            unmatched += !matching->rows[i].description;
    }
    if (!own)
        return true;
    /* Matching by elimination is reliable only once all descriptors have been found, or all other
     * rows have been matched. */
    const bool is_sound =
        (tree->was_searched || !unmatched) &&
        (!matching->is_split || next_of(matching, locker, NULL) || next_of(matching, opener, NULL));
    const uint32_t needed = mark_possible(matching, own);
    for (size_t i = 0; i < matching->count; i++) {
        const struct descriptor *descriptor = &matching->descriptors[i];
        struct description *description = &matching->descriptions[descriptor->description];
        struct entry *entry = descriptor->entry;
        const bool is_locker = is_process(entry, locker);
        const bool is_evident =
            is_locker || matching->row_count == 1 || (of_opener == 1 && is_process(entry, opener));
        if (i > 0 && entry != descriptor[-1].entry)
            count = 0;
        if (descriptor->fd == FD_CLOSED || (!is_locker && finder__is_older(entry, opener)))
            continue;
        count += description->is_possible && description->counted != entry;
        description->counted = entry;
        if (descriptor->description ? !count || count < needed || !(is_sound || is_evident)
                                    : !is_evident)
            continue;
        /* The rows were read before this round began, so a descriptor first seen in this round may
         * belong to a newer open file that has no row yet. Decide such a case in the next round. */
        if (is_locker || description->is_known || descriptor->found_round != tree->asked_round)
            finder__reach(walk, entry);
        else if (finder__users_may_signal(&tree->shown.fence, entry))
            walk->has_postponed = true;
    }
    return own->description || matching->description_count <= matching->row_count;
}

/* The wide search, which also covers processes that cannot have inherited the file */

static const struct row *row_of(const struct finder *finder, const struct fence *fence)
{
    for (size_t i = finder__first_row(finder, fence->inode);
         i < finder->row_count && finder->rows[i].file.inode == fence->inode; i++)
        if (finder->rows[i].file.handle == fence->handle)
            return &finder->rows[i];
    return NULL;
}

bool finder__is_file_open(const struct finder *finder, const struct fence *fence)
{
    const struct row *row = row_of(finder, fence);

    return (fence->kind == FENCE_OPEN_FILE || fence->kind == FENCE_LOCKER) && row && row->is_open;
}

/* Adds processes that received the descriptor from another process, even if they are older than the
 * opener. Suppose that N unmatched rows have a different verdict, such as those of waiters. They
 * can account for N unmatched descriptions, so only a process with more than N is certain to be a
 * holder. */
static void reach_receivers(const struct proc_tree *tree, const struct row *own,
                            const struct matching *matching, struct walk *walk)
{
    uint32_t rivals = 0;
    uint32_t count = 0;

    if (!matching->count || own->description || matching->is_split)
        return;
    for (size_t i = 0; i < matching->row_count; i++)
        rivals += !matching->rows[i].description && matching->rows[i].verdict != own->verdict;
    for (uint32_t i = 0; i <= matching->description_count; i++)
        matching->descriptions[i].counted = NULL;
    for (size_t i = 0; i < matching->count; i++) {
        const struct descriptor *descriptor = &matching->descriptors[i];
        struct description *description = &matching->descriptions[descriptor->description];
        struct entry *entry = descriptor->entry;
        if (i > 0 && entry != descriptor[-1].entry)
            count = 0;
        if (descriptor->fd == FD_CLOSED)
            continue;
        count += !description->is_matched && description->counted != entry;
        description->counted = entry;
        if (count <= rivals && matching->row_count > 1)
            continue;
        if (descriptor->found_round != tree->asked_round)
            finder__reach(walk, entry);
        else if (finder__users_may_signal(&tree->shown.fence, entry))
            walk->has_postponed = true;
    }
}

static bool has_used(const struct entry *entry, const struct row *row)
{
    return is_process(entry, row->file.opener) || is_process(entry, row->file.locker);
}

/* Adds to the walk the processes that hold the lock through a memory mapping. /proc does not show
 * through which handle a file was mapped. So if the file also has handles with a different verdict,
 * a process counts only if it has opened or locked the fenced handle, and has not opened or locked
 * any handle with a different verdict. */
static void reach_mappers(struct finder *finder, const struct proc_tree *tree,
                          const struct row *own, struct walk *walk)
{
    const struct row *end = finder->rows + finder->row_count;

    for (size_t i = 0; i < tree->mapper_count; i++) {
        struct entry *entry = finder__find(finder, tree->mappers[i]);
        for (const struct row *row = finder->rows + finder__first_row(finder, own->file.inode);
             entry && row < end && row->file.inode == own->file.inode; row++)
            if (row->verdict != own->verdict && (!has_used(entry, own) || has_used(entry, row)))
                entry = NULL;
        finder__reach(walk, entry);
    }
}

bool finder__reach_holders(struct finder *finder, const struct proc_tree *tree,
                           struct matching *matching, struct walk *walk)
{
    const struct fence *fence = &tree->shown.fence;
    const struct process_id locker_id = fence->processes[FENCE_LOCKER_AT];
    struct entry *opener = finder__find(finder, fence->processes[FENCE_OPENER_AT]);
    struct entry *locker = finder__find(finder, locker_id);

    switch (fence->kind) {
    case FENCE_LOCKFILE:
        /* Take the first of the lockfile's processes that is still alive. If the tool or subshell
         * that created the lockfile is still running, it is doing the work itself, and the script
         * that called it is spared. */
        for (size_t i = 1; i < LIMIT_HOLDER_PROCESSES && !opener; i++)
            opener = finder__find(finder, fence->processes[i]);
        finder__reach(walk, opener);
        return true;
    case FENCE_COMMAND:
        /* The opener and the locker only supervise the command, as in `lockfs run`. Mark them as
         * visited, so that they are not stopped as members of a process group. */
        if (locker)
            locker->walk = walk->number;
        if (opener)
            opener->walk = walk->number;
        /* If the locker has died, look for the command among the children of the opener, which
         * adopts the locker's orphans. */
        if (!locker || proc_has_ended(&locker->stat))
            locker = opener;
        for (struct entry *child = locker ? locker->children : NULL; child;
             child = child->next_child)
            if (!finder__is_older(child, locker_id))
                finder__reach(walk, child);
        return true;
    case FENCE_LOCKER:
    case FENCE_OPEN_FILE:
        if (matching->inode != fence->inode)
            match(finder, fence->inode, matching);
        if (locker && locker->is_opaque && !fence->processes[FENCE_CLOSER_AT].pid)
            finder__reach(walk, locker);
        if (tree->wide_round && finder__is_file_open(finder, fence)) {
            reach_receivers(tree, row_of(finder, fence), matching, walk);
            reach_mappers(finder, tree, row_of(finder, fence), walk);
        }
        if (!finder__needs_descriptors(fence))
            finder__reach(walk, next_of(matching, locker_id, NULL) ? locker : NULL);
        else if (!reach_sharers(tree, matching, walk))
            return false;
        return !matching->is_unsteady && !matching->is_split;
    default:
        return true; /* a later version may know more kinds */
    }
}
