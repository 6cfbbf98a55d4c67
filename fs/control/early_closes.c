/* The programs that have closed a lockfile in a lock at once and run on (rule A3), as lines of
 * `.lockfs/status` for `lockfs doctor`. They decide nothing, so they are not mirrored. */
#include <string.h>

#include "control.h"

static bool is_shown(const struct requests *requests, const struct early_close *entry)
{
    struct lock_view lock;
    return requests->step->now_ms < entry->shown_until_ms &&
           lock_table_get_lock(requests->table, entry->lock, &lock) &&
           lock.release == RELEASE_CLOSE;
}

static bool is_same(const struct early_close *a, const struct early_close *b)
{
    return a->lock == b->lock && a->uid == b->uid &&
           memcmp(a->program, b->program, sizeof a->program) == 0;
}

static struct early_close *older(struct early_close *a, struct early_close *b)
{
    return a && a->shown_until_ms <= b->shown_until_ms ? a : b;
}

static struct early_close *find_place(struct early_close *entries, const struct early_close *added)
{
    struct early_close *oldest = entries;
    struct early_close *oldest_of_user = NULL;
    uint32_t of_user = 0;
    for (struct early_close *entry = entries; entry < entries + LIMIT_EARLY_CLOSES; entry++) {
        if (is_same(entry, added))
            return entry;
        oldest = older(oldest, entry);
        if (entry->lock && entry->uid == added->uid) {
            oldest_of_user = older(oldest_of_user, entry);
            of_user++;
        }
    }
    return of_user < LIMIT_EARLY_CLOSES_OF_USER ? oldest : oldest_of_user;
}

bool requests_early_close(struct requests *requests, const struct node_notice *notice,
                          const char *program)
{
    struct early_close added = {.lock = notice->early_in_lock,
                                .shown_until_ms =
                                    requests->step->now_ms + LIMIT_EARLY_CLOSE_SHOWN_MS,
                                .uid = notice->uid};
    text_string(&(struct text){added.program, LIMIT_EARLY_CLOSE_PATH_BYTES, 0}, program);
    text_add(&(struct text){added.path, LIMIT_EARLY_CLOSE_PATH_BYTES, 0}, notice->path);
    struct early_close *place = find_place(requests->control->early_closes, &added);
    const bool is_new = !is_same(place, &added) || !is_shown(requests, place);
    *place = added;
    return is_new;
}

/* The paths may be private. If no read is under way, only the size of the text is wanted. */
static bool may_see(const struct requests *requests, const struct early_close *entry)
{
    const struct node_request *read = requests->control->read;
    return !read || read->uid == 0 || read->uid == requests->step->config.uid ||
           read->uid == entry->uid;
}

void control__add_early_closes(const struct requests *requests, struct text *text)
{
    for (uint32_t i = 0; i < LIMIT_EARLY_CLOSES; i++) {
        const struct early_close *entry = &requests->control->early_closes[i];
        if (!is_shown(requests, entry) || !may_see(requests, entry))
            continue;
        text_string(text, "early_close_");
        text_number(text, i);
        text_string(text, " uid=");
        text_number(text, entry->uid);
        text_string(text, " program=");
        text_field(text, (struct span){entry->program, strlen(entry->program)});
        text_string(text, " file=");
        text_field(text, (struct span){entry->path, strlen(entry->path)});
        text_string(text, "\n");
    }
}
