/*
 * Decides which processes hold the lock that a fence refers to.
 *
 * The holders of an open file are the processes that share its description. If the matching has
 * left several candidates for that description, a process counts as a holder only if it would be
 * one whichever candidate is right.
 */
#include <string.h>

#include "decide_internal.h"
#include "fs/base/hash.h"
#include "fs/io/os/array.h"

static const struct process_set nobody;

struct seen_process *decide__parent_of(const struct facts *facts, const struct seen_process *child)
{
    struct seen_process *parent = facts_pid(facts, child->parent);

    /* A parent that seems younger than its child has only reused the PID of the real parent. */
    return parent && parent->life == LIFE_ALIVE && parent->process.start <= child->process.start
               ? parent
               : NULL;
}

/* Sets of holders */

static void push(struct decider *decider, struct seen_process *process)
{
    if (array_reserve(&decider->pool, &decider->pool_capacity, decider->pool_count + 1,
                      sizeof(struct seen_process *)))
        decider->pool[decider->pool_count++] = process;
    else
        decider->has_failed = true;
}

/* Whether a process is certain to be stopped as the child of a marked process. */
static bool follows_parent(const struct decider *decider, const struct seen_process *process)
{
    const struct seen_process *parent = decide__parent_of(decider->facts, process);

    return parent && decider->notes[parent->index].mark == decider->marks && !parent->is_self &&
           !parent->is_system && !parent->is_interactive && !parent->serves_terminals;
}

/* Makes a set of the processes that were pushed from `first` on. It leaves out the children of
 * other holders. A program that passes each of its locks to a different child then has the same
 * holders for all of them, and needs only one process tree. */
static struct process_set close_set(struct decider *decider, size_t first)
{
    struct process_set set = {.first = (uint32_t)first};
    size_t end = first;

    decider->marks++;
    for (size_t i = first; i < decider->pool_count; i++)
        if (decider->pool[i]->life == LIFE_ALIVE && decide__mark(decider, decider->pool[i]))
            decider->pool[end++] = decider->pool[i];
    for (size_t i = first; i < end; i++) {
        if (follows_parent(decider, decider->pool[i]))
            continue;
        set.hash = hash_number(set.hash + decider->pool[i]->process.pid);
        decider->pool[first + set.count++] = decider->pool[i];
    }
    decider->pool_count = first + set.count;
    return set;
}

/* Returns a set with one more process, which may be NULL. */
static struct process_set with(struct decider *decider, struct process_set set,
                               struct seen_process *process)
{
    const size_t first = decider->pool_count;

    if (!process)
        return set;
    for (uint32_t i = 0; i < set.count; i++)
        push(decider, decider->pool[set.first + i]);
    push(decider, process);
    return close_set(decider, first);
}

/* The processes that share a description */

/* Counts a description for each process that has it, and pushes those that have `needed`. */
static void count_sharers(struct decider *decider, const struct sharer_query *query,
                          uint32_t description, uint32_t needed)
{
    const struct matching *matching = &decider->matching;
    const struct process_id oldest = {(uint32_t)query->oldest_pid, query->oldest_start};

    for (uint32_t at = matching->descriptions[description].sharers; at != LIST_END;
         at = matching->next_sharer[at - 1]) {
        struct seen_process *process = matching->file->descriptors[at - 1].process;
        uint32_t *candidates = &decider->notes[process->index].candidates;
        *candidates = decide__mark(decider, process) ? 1 : *candidates + 1;
        if (*candidates >= needed && !decide__is_older(process_id_of(&process->process), oldest))
            push(decider, process);
    }
}

/* Answers a query. If `anchor` is set, only its own unmatched descriptions are candidates. */
static struct process_set find_sharers(struct decider *decider, const struct sharer_query *query,
                                       const struct file_use *anchor, struct sharer_cache *cache)
{
    const struct matching *matching = &decider->matching;
    const size_t first = decider->pool_count;

    if (memcmp(&cache->query, query, sizeof *query) == 0)
        return cache->answer;
    decider->marks++;
    if (query->description) {
        count_sharers(decider, query, query->description, query->needed);
    } else if (anchor) {
        for (uint32_t at = anchor->first; at < anchor->first + anchor->count; at++) {
            const uint32_t number = matching->file->descriptors[at].description;
            if (matching->descriptions[number].is_unmatched &&
                matching->next_sharer[at] != DUPLICATE)
                count_sharers(decider, query, number, query->needed);
        }
    } else {
        for (uint32_t i = 0; i < matching->file->count; i++)
            if (matching->descriptions[DESCRIPTION_FIRST + i].is_unmatched)
                count_sharers(decider, query, DESCRIPTION_FIRST + i, query->needed);
    }
    if (query->with_unknown)
        count_sharers(decider, query, DESCRIPTION_UNKNOWN, 1);
    if (query->with_mappings)
        count_sharers(decider, query, DESCRIPTION_MAPPING, 1);
    *cache = (struct sharer_cache){*query, close_set(decider, first)};
    return cache->answer;
}

/* The holders of an open file */

/* A fence of the file that has just been matched. */
struct claim {
    const struct decision *decision;
    const struct row *row;
    struct verdict_rows *alike; /* the rows with the same verdict, including this one */
    uint32_t rivals;            /* the unmatched rows with another verdict, as of waiters */
    struct seen_process *opener, *locker; /* NULL if they have ended */
    /* If the row is unmatched, this is its locker or else its opener, provided that this process
     * has unmatched descriptions. One of those must then be the right one. */
    struct seen_process *anchor;
};

static bool has_descriptor(struct decider *decider, const struct seen_process *process)
{
    return process && decide__use_of(decider, process)->has_descriptor;
}

static bool has_unmatched(struct decider *decider, const struct seen_process *process)
{
    return process && decide__use_of(decider, process)->unmatched;
}

static bool has_unknown(struct decider *decider, const struct seen_process *process)
{
    return process && decide__use_of(decider, process)->has_unknown;
}

/* Whether the opener or the locker still has the description of the claim. */
static bool has_description(const struct matching *matching, const struct claim *claim,
                            const struct seen_process *process)
{
    if (!claim->row->description)
        return process == claim->anchor;
    uint32_t at = matching->descriptions[claim->row->description].sharers;
    while (at != LIST_END && matching->file->descriptors[at - 1].process != process)
        at = matching->next_sharer[at - 1];
    return at != LIST_END;
}

/* Whether the matching can be trusted for processes other than the opener and the locker.
 * Elimination works only once all descriptors have been found, or all other rows are matched. */
static bool is_reliable(struct decider *decider, const struct claim *claim)
{
    const struct matching *matching = &decider->matching;
    const uint32_t other_unmatched =
        matching->row_count - matching->matched - !claim->row->description;

    if (matching->row_count == 1)
        return true;
    if (claim->decision->stage == SEARCH_HEIRS && other_unmatched)
        return false;
    return !matching->file->is_split || has_descriptor(decider, claim->locker) ||
           has_descriptor(decider, claim->opener);
}

/* Returns the processes that have the description of the claim, and are not older than its
 * opener. */
static struct process_set find_heirs(struct decider *decider, const struct claim *claim)
{
    const struct matching *matching = &decider->matching;
    const uint32_t description = claim->row->description;
    struct file_use *anchor = claim->anchor ? decide__use_of(decider, claim->anchor) : NULL;
    const struct process_id oldest =
        description || anchor ? claim->row->file.opener : claim->alike->oldest_opener;
    struct sharer_query query = {.oldest_start = oldest.start,
                                 .oldest_pid = oldest.pid,
                                 .description = description,
                                 .needed = 1,
                                 .with_unknown = matching->row_count == 1};

    if (description)
        return find_sharers(decider, &query, NULL, &(struct sharer_cache){0});
    /* A process needs all the candidates, unless each of them must belong to a row with this
     * verdict, as with the holders of a shared lock. */
    const uint32_t candidates =
        anchor ? anchor->unmatched : matching->description_count - matching->matched;
    if (candidates && (claim->rivals || claim->alike->unmatched < candidates))
        query.needed = candidates;
    return find_sharers(decider, &query, anchor, anchor ? &anchor->cache : &claim->alike->heirs);
}

/* Returns the processes that have opened, locked or inherited the open file, and still have it. */
static struct process_set find_sharing_holders(struct decider *decider, const struct claim *claim)
{
    const struct matching *matching = &decider->matching;
    const bool has_heirs = is_reliable(decider, claim);
    struct process_set holders = has_heirs ? find_heirs(decider, claim) : nobody;
    struct seen_process *opener = claim->opener;
    struct seen_process *locker = claim->locker;

    /* The opener and the locker need less proof, but the opener only if it has no second row. */
    if (opener && decide__use_of(decider, opener)->opened == 1 &&
        (has_unknown(decider, opener) || (!has_heirs && has_description(matching, claim, opener))))
        holders = with(decider, holders, opener);
    if (!locker)
        return holders;
    const bool may_be_heir =
        has_heirs && !decide__is_older(process_id_of(&locker->process), claim->row->file.opener);
    if (has_unknown(decider, locker) || (!may_be_heir && has_description(matching, claim, locker)))
        holders = with(decider, holders, locker);
    return holders;
}

/* Returns the opener or locker if it maps the file, and has used no row with another verdict. */
static struct seen_process *if_mapping(struct decider *decider, const struct claim *claim,
                                       struct seen_process *process)
{
    const struct file_use *use = process ? decide__use_of(decider, process) : NULL;

    return use && use->has_mapping && use->verdicts == 1U << claim->row->verdict ? process : NULL;
}

/* Returns the processes of any age that have received the descriptor or have mapped the file.
 *
 * Each rival row can account for one unmatched description, so only a process that has more of them
 * is certain to be a holder. /proc does not show through which handle a file was mapped, so a
 * mapping alone is proof only if all rows have the same verdict. */
static struct process_set find_distant_holders(struct decider *decider, const struct claim *claim)
{
    const struct matching *matching = &decider->matching;
    const bool seeks_receivers = !claim->row->description && !matching->file->is_split;
    const struct sharer_query query = {.needed = seeks_receivers ? claim->rivals + 1 : UINT32_MAX,
                                       .with_unknown = seeks_receivers && matching->row_count == 1,
                                       .with_mappings = claim->alike->count == matching->row_count};
    struct process_set holders = find_sharers(decider, &query, NULL, &claim->alike->receivers);

    if (query.with_mappings)
        return holders;
    holders = with(decider, holders, if_mapping(decider, claim, claim->opener));
    return with(decider, holders, if_mapping(decider, claim, claim->locker));
}

/* Whether the locker counts as a holder although no descriptor shows that. The daemon sees each of
 * its calls of close(2). If there was none, the locker must still have the file. */
static bool presumes_locker(const struct decider *decider, const struct claim *claim,
                            bool has_found_nobody)
{
    const struct decision *decision = claim->decision;
    const enum search_stage last_stage =
        fence_is_inherited(decision->fence) ? SEARCH_WIDE_DONE : SEARCH_HEIRS_DONE;

    if (!claim->locker || decision->fence->processes[FENCE_CLOSER_AT].pid)
        return false;
    if (claim->locker->is_opaque)
        return true;
    if (!claim->row->is_open || decider->mount->has_ended)
        return false;
    const bool is_unread = claim->locker->read_pass[FACT_DESCRIPTORS] < decision->first_pass;
    return is_unread || (has_found_nobody && decision->stage == last_stage);
}

static struct process_set holders_of_file(struct decider *decider, struct decision *decision)
{
    struct matching *matching = &decider->matching;
    const struct fence *fence = decision->fence;
    const struct row *row = decide__row(matching, fence->handle);
    struct verdict_rows *alike = &matching->with_verdict[row->verdict];
    struct claim claim = {
        .decision = decision,
        .row = row,
        .alike = alike,
        .rivals = matching->row_count - matching->matched - alike->unmatched,
        .opener = facts_process(decider->facts, fence->processes[FENCE_OPENER_AT]),
        .locker = facts_process(decider->facts, fence->processes[FENCE_LOCKER_AT])};
    struct process_set holders = nobody;

    if (!row->description && has_unmatched(decider, claim.locker))
        claim.anchor = claim.locker;
    else if (!row->description && has_unmatched(decider, claim.opener))
        claim.anchor = claim.opener;
    decision->is_file_open = row->is_open;
    decision->is_uncertain = matching->file->is_unsteady || matching->file->is_split;
    if (fence_is_inherited(fence)) {
        holders = find_sharing_holders(decider, &claim);
        /* A description without a row has been closed since it was read. */
        decision->is_uncertain |=
            !row->description && matching->description_count > matching->row_count;
    } else if (has_descriptor(decider, claim.locker)) {
        holders = with(decider, holders, claim.locker);
    }
    if (!holders.count && decision->stage >= SEARCH_WIDE && row->is_open)
        holders = find_distant_holders(decider, &claim);
    if (presumes_locker(decider, &claim, !holders.count))
        holders = with(decider, holders, claim.locker);
    return holders;
}

/* The holders of lockfiles and commands */

/* Returns the first of the lockfile's processes that is still alive. If the tool or subshell that
 * created the lockfile is running, it does the work itself, and the calling script is spared. */
static struct process_set holder_of_lockfile(struct decider *decider, const struct fence *fence)
{
    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++) {
        const struct seen_process *listed = facts_pid(decider->facts, fence->processes[i].pid);
        struct seen_process *holder = facts_process(decider->facts, fence->processes[i]);
        if (holder || (listed && listed->life == LIFE_UNREAD))
            return with(decider, nobody, holder);
    }
    return nobody;
}

/* Returns the children of the locker. If that has died, the opener has adopted them. */
static struct process_set holders_of_command(struct decider *decider, const struct fence *fence)
{
    const struct process_id locker = fence->processes[FENCE_LOCKER_AT];
    const struct seen_process *parent = facts_process(decider->facts, locker);
    const size_t first = decider->pool_count;

    if (!parent)
        parent = facts_process(decider->facts, fence->processes[FENCE_OPENER_AT]);
    for (struct seen_process *child = parent ? decider->notes[parent->index].children : NULL; child;
         child = decider->notes[child->index].next_child)
        if (!decide__is_older(process_id_of(&child->process), locker))
            push(decider, child);
    return close_set(decider, first);
}

struct process_set decide__holders(struct decider *decider, struct decision *decision)
{
    decision->is_uncertain = decision->is_file_open = false;
    switch (decision->fence->kind) {
    case FENCE_OPEN_FILE:
    case FENCE_LOCKER:
        return holders_of_file(decider, decision);
    case FENCE_LOCKFILE:
        return holder_of_lockfile(decider, decision->fence);
    case FENCE_COMMAND:
        return holders_of_command(decider, decision->fence);
    default:
        return nobody; /* a later version may know more kinds */
    }
}
