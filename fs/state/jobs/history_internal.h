/*
 * The records of the event history, and the functions by which the rest of the lock table adds to
 * it.
 *
 * Events are stored in pages. Each event is charged to a *source*, which is a user or a group of
 * learners, and goes into one of that source's *lanes*. A lane is a list of pages with similar
 * events.
 */
#ifndef FS_STATE_JOBS_HISTORY_INTERNAL_H
#define FS_STATE_JOBS_HISTORY_INTERNAL_H

#include "fs/base/memory.h"
#include "fs/state/members.h"
#include "history.h"

enum { HISTORY_LANES = 16, HISTORY_TEXT_HEAD_BYTES = 3 };
/* The lane of the notable events for refused writes. Its number is free because runs are plain. */
enum { HISTORY_LANE_REFUSALS = EVENT_RAN };

/* The class, source and lane in which an event is stored. */
struct history_place {
    enum history_class kind;
    bool is_learner;
    uint32_t who; /* an account, or for learners a number below LIMIT_HISTORY_LEARNER_GROUPS */
    uint32_t lane;
};

/* A page with events of one lane, oldest first. Its data is in `bytes` of struct history. */
struct history_page {
    uint64_t last_seq; /* `last_seq` and `last_ms` are the number and time of its last event */
    int64_t last_ms;
    uint64_t day; /* the value of `days` in struct history when the page was started */
    struct history_place place;
    uint32_t source;
    uint32_t used;
    struct link in_lane;
    struct link in_order;
};

/* The pages of one class that are charged to one user or group of learners. */
struct history_source {
    uint64_t key;
    struct chain by_key;
    struct link in_class;
    uint32_t pages_count;
    struct {
        struct list pages;
        uint32_t count;
    } lanes[HISTORY_LANES];
};

struct history {
    uint64_t seq;   /* sequence number of the last event */
    uint64_t today; /* the date of a recent event, in days since 1970 */
    uint64_t days;  /* days elapsed, not counting large jumps of the clock */
    struct {
        struct list sources;
        uint32_t pages_count;
        uint32_t pages_max;
        uint64_t dropped_seq; /* with `dropped_ms`: the newest event that was dropped */
        int64_t dropped_ms;
    } classes[HISTORY_CLASSES];
    struct slab pages;
    struct list pages_in_order; /* oldest page first */
    char *bytes;                /* LIMIT_HISTORY_PAGE_BYTES for each slot of `pages` */
    struct slab sources;
    struct index sources_by_key;
    const struct command *command; /* the command being applied, or NULL */
};

static inline struct history_page *history_page_at(const struct history *history, uint32_t slot)
{
    return SLAB_ITEM(struct history_page, &history->pages, slot);
}

static inline char *history_bytes_at(const struct history *history, uint32_t slot)
{
    return history->bytes + (size_t)(slot - 1) * LIMIT_HISTORY_PAGE_BYTES;
}

/* history_pages.c */
void history__lay_out(struct history *history, struct arena *arena, uint32_t pages);
/* Appends an event that consists of the header `head` and the encoded `texts`, and assigns it the
 * next sequence number. */
void history__append(struct history *history, const struct history_place *place,
                     struct history_head *head, struct span texts);
/* Visits the events of one lane, beginning with its newest page. Returns false if `visit` has
 * stopped the walk. */
bool history__walk_lane(const struct history *history, const struct history_place *place,
                        history_visitor *visit, void *context);
/* Adds a page of a snapshot. Returns false if it is not valid, or if there is no room for it. */
bool history__restore_page(struct history *history, const struct history_place *place, uint64_t day,
                           struct span bytes);

/* history.c */
/* The lock table calls these three before a command, for each effect, and after the command has
 * succeeded. The first saves the record of the member that the command may change in `ret_member`,
 * and the last takes that copy as `member`. */
void history__begin_command(struct lock_table *table, const struct command *command,
                            struct member_view *ret_member);
void history__record_effect(struct lock_table *table, const struct effect *effect);
void history__record_result(struct lock_table *table, const struct command_result *result,
                            const struct member_view *member);
/* Records that a dentry has become a lockfile (with CAUSE_NONE), or is about to stop being one. */
void history__record_lockfile(struct lock_table *table, uint32_t slot, enum effect_cause cause);
/* Records that the command was not allowed to write a lockfile below the directory for files
 * `lock`. `slot` is the file's dentry, or 0 if its name is no longer known. */
void history__record_refusal(struct lock_table *table, uint64_t lock, uint32_t slot,
                             enum effect_cause cause);
void history__record_restore(struct lock_table *table, int64_t backup_ms, int64_t wall_ms);

#endif
