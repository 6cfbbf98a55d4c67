/*
 * Works out which descriptors of a file belong to which of the daemon's open files.
 *
 * A claim belongs to one open file, which the daemon knows as a handle and the kernel as an open
 * file description. Waiters have the same inode open through other descriptions, and must not be
 * stopped. kcmp(2) shows which descriptors share a description, but not which handle that is.
 *
 * For each handle the daemon provides a row with its opener and its locker. Descriptions are
 * matched to rows by elimination. A row gets the only unmatched description that its locker has.
 * Failing that, it gets the only one that its opener has, or the only one that no process older
 * than its opener has.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "decide_internal.h"
#include "fs/base/sorted.h"

enum evidence { BY_LOCKER, BY_OPENER, BY_AGE };

/* What a search for a single description returns if it does not find exactly one. */
#define NONE    0
#define SEVERAL UINT32_MAX

bool decide__is_older(struct process_id process, struct process_id than)
{
    /* Start times have a resolution of 10 ms. Within one tick the lower PID is older, unless the
     * PIDs have wrapped around. */
    const int64_t half_of_least_pid_max = 16384;
    const int64_t ahead = (int64_t)than.pid - process.pid;

    if (process.start != than.start)
        return process.start < than.start;
    return ahead > 0 ? ahead < half_of_least_pid_max : ahead < -half_of_least_pid_max;
}

struct file_use *decide__use_of(struct decider *decider, const struct seen_process *process)
{
    struct file_use *use = &decider->notes[process->index].use;

    decider->steps++;
    if (use->file != decider->matching.file)
        *use = (struct file_use){.file = decider->matching.file};
    return use;
}

const struct row *decide__row(const struct matching *matching, uint64_t handle)
{
    const size_t at =
        sorted_lower_bound(matching->rows, matching->row_count, sizeof *matching->rows, handle);

    assert(at < matching->row_count && matching->rows[at].file.handle == handle);
    return &matching->rows[at];
}

/* Preparing the rows and the descriptions */

static int compare_rows(const void *left, const void *right)
{
    const struct row *a = left;
    const struct row *b = right;

    if (a->file.handle != b->file.handle)
        return a->file.handle < b->file.handle ? -1 : 1;
    return (int)b->verdict - (int)a->verdict;
}

/* Keeps one row for each handle: the one with the strictest verdict. */
static void merge_rows(struct matching *matching, uint32_t count)
{
    struct row *rows = matching->rows;
    uint32_t kept = 0;

    qsort(rows, count, sizeof *rows, compare_rows);
    for (uint32_t i = 0; i < count; i++)
        if (kept && rows[i].file.handle == rows[kept - 1].file.handle)
            rows[kept - 1].is_open |= rows[i].is_open;
        else
            rows[kept++] = rows[i];
    matching->row_count = kept;
}

static void add_descriptor(struct decider *decider, uint32_t at)
{
    struct matching *matching = &decider->matching;
    const struct seen_descriptor *all = matching->file->descriptors;
    const struct process_id id = process_id_of(&all[at].process->process);
    const uint32_t number = all[at].description;
    struct description *description = &matching->descriptions[number];
    struct file_use *use = decide__use_of(decider, all[at].process);

    assert(number < DESCRIPTION_FIRST + matching->file->count);
    use->first = at;
    use->count++;
    use->has_descriptor |= number != DESCRIPTION_MAPPING;
    use->has_mapping |= number == DESCRIPTION_MAPPING;
    use->has_unknown |= number == DESCRIPTION_UNKNOWN;
    if (description->sharers && all[description->sharers - 1].process == all[at].process) {
        matching->next_sharer[at] = DUPLICATE;
        return;
    }
    if (!description->sharers || decide__is_older(id, description->oldest))
        description->oldest = id;
    matching->next_sharer[at] = description->sharers;
    description->sharers = at + 1;
    if (number < DESCRIPTION_FIRST)
        return;
    if (!description->is_unmatched)
        matching->by_age[matching->description_count++] = description;
    description->is_unmatched = true;
    use->unmatched++;
    use->unmatched_sum += number;
}

static int compare_ages(const void *left, const void *right)
{
    const struct description *a = *(struct description *const *)left;
    const struct description *b = *(struct description *const *)right;

    return decide__is_older(a->oldest, b->oldest) - decide__is_older(b->oldest, a->oldest);
}

/* Matching them */

/* Returns the only unmatched description that a process has. */
static uint32_t only_one_of(struct decider *decider, struct process_id id)
{
    const struct seen_process *process = facts_process(decider->facts, id);

    if (!process)
        return NONE;
    const struct file_use *use = decide__use_of(decider, process);
    return use->unmatched > 1 ? SEVERAL : use->unmatched_sum;
}

static uint32_t skip_matched(const struct matching *matching, uint32_t at)
{
    while (at < matching->description_count && !matching->by_age[at]->is_unmatched)
        at++;
    return at;
}

static bool is_young_enough(const struct matching *matching, uint32_t at, struct process_id opener)
{
    return at < matching->description_count &&
           !decide__is_older(matching->by_age[at]->oldest, opener);
}

/* Returns the only unmatched description that no process older than `opener` has. */
static uint32_t only_one_since(struct matching *matching, struct process_id opener)
{
    matching->youngest = skip_matched(matching, matching->youngest);
    if (matching->second_youngest <= matching->youngest)
        matching->second_youngest = matching->youngest + 1;
    matching->second_youngest = skip_matched(matching, matching->second_youngest);
    if (!is_young_enough(matching, matching->youngest, opener))
        return NONE;
    if (is_young_enough(matching, matching->second_youngest, opener))
        return SEVERAL;
    return (uint32_t)(matching->by_age[matching->youngest] - matching->descriptions);
}

static void match_row(struct decider *decider, struct row *row, enum evidence evidence)
{
    struct matching *matching = &decider->matching;
    uint32_t only = only_one_of(decider, row->file.locker);

    decider->steps++;
    if (evidence >= BY_OPENER && (only == NONE || only == SEVERAL)) {
        const uint32_t of_opener = only_one_of(decider, row->file.opener);
        only = of_opener != NONE ? of_opener : only;
    }
    if (evidence == BY_AGE && only == NONE)
        only = only_one_since(matching, row->file.opener);
    if (only == NONE || only == SEVERAL)
        return;
    /* Reject the match if a process older than the opener also has this description. In that case
     * the opener has probably inherited the description. It is less likely to have opened it and
     * passed it to the older process. */
    struct description *description = &matching->descriptions[only];
    if (evidence != BY_AGE && decide__is_older(description->oldest, row->file.opener))
        return;
    row->description = only;
    description->is_unmatched = false;
    matching->matched++;
    for (uint32_t at = description->sharers; at != LIST_END; at = matching->next_sharer[at - 1]) {
        struct file_use *use = decide__use_of(decider, matching->file->descriptors[at - 1].process);
        use->unmatched--;
        use->unmatched_sum -= only;
    }
}

/* Tries each unmatched row once, and returns whether any was matched. If two rows fit one
 * description, the row with the milder verdict wins. */
static bool match_rows(struct decider *decider, enum evidence evidence)
{
    struct matching *matching = &decider->matching;
    const uint32_t before = matching->matched;

    for (enum fence_verdict verdict = FENCE_RUN; verdict <= FENCE_KILL; verdict++)
        for (uint32_t i = 0; i < matching->row_count; i++)
            if (matching->rows[i].verdict == verdict && !matching->rows[i].description)
                match_row(decider, &matching->rows[i], evidence);
    return matching->matched != before;
}

/* Adds a row to the totals, so that no fence has to visit the rows of the others. */
static void count_row(struct decider *decider, const struct row *row)
{
    struct verdict_rows *alike = &decider->matching.with_verdict[row->verdict];
    const struct seen_process *opener = facts_process(decider->facts, row->file.opener);
    const struct seen_process *locker = facts_process(decider->facts, row->file.locker);

    if (opener) {
        struct file_use *use = decide__use_of(decider, opener);
        use->opened++;
        use->verdicts |= 1U << row->verdict;
    }
    if (locker)
        decide__use_of(decider, locker)->verdicts |= 1U << row->verdict;
    alike->count++;
    if (row->description)
        return;
    if (!alike->unmatched || decide__is_older(row->file.opener, alike->oldest_opener))
        alike->oldest_opener = row->file.opener;
    alike->unmatched++;
}

void decide__match(struct decider *decider, const struct seen_file *file, uint32_t row_count)
{
    struct matching *matching = &decider->matching;

    *matching = (struct matching){.file = file,
                                  .rows = matching->rows,
                                  .descriptions = matching->descriptions,
                                  .next_sharer = matching->next_sharer,
                                  .by_age = matching->by_age};
    memset(matching->descriptions, 0,
           (DESCRIPTION_FIRST + file->count) * sizeof *matching->descriptions);
    merge_rows(matching, row_count);
    for (uint32_t at = file->count; at-- > 0;)
        add_descriptor(decider, at);
    qsort(matching->by_age, matching->description_count, sizeof(struct description *),
          compare_ages);
    for (enum evidence evidence = BY_LOCKER; evidence <= BY_AGE; evidence++)
        for (int pass = 0; pass < LIMIT_FINDER_PASSES; pass++)
            if (!match_rows(decider, evidence))
                break;
    for (uint32_t i = 0; i < matching->row_count; i++)
        count_row(decider, &matching->rows[i]);
}
