/*
 * The history: a record of past events on locks, members and settings, stored in a limited number
 * of pages (rule C26). It is part of the replicated lock table, but no command depends on it.
 * history.c decides what is recorded, and history_pages.c how long it is kept.
 */
#ifndef FS_STATE_JOBS_HISTORY_H
#define FS_STATE_JOBS_HISTORY_H

#include "event_names.h"

/* Each class of events has its own pages, so that no number of routine grants can displace the
 * record of a loss. */
enum history_class {
    HISTORY_PLAIN,
    HISTORY_NOTABLE, /* lost and broken locks, and changes to settings or members */
    HISTORY_CLASSES,
};

/* The texts that an event may have. These numbers are part of the snapshot format. */
enum history_key {
    HISTORY_PATH,
    HISTORY_FILE,
    HISTORY_NODE,
    HISTORY_COMMAND,
    HISTORY_REASON,
    HISTORY_HOLDER,
    HISTORY_END,
    HISTORY_CODE,
    HISTORY_OVERTIME,
    HISTORY_MEMBER,
    HISTORY_SETTING,
    HISTORY_VALUE,
    HISTORY_BY_NODE,
    HISTORY_BY_UID,
    HISTORY_BY_PID,
    HISTORY_BY_COMMAND,
    HISTORY_PROCESSES,
    HISTORY_LATE_MS,
    HISTORY_KEYS,
};

enum history_mode {
    HISTORY_NO_HOLDER,
    HISTORY_SHARED = CLAIM_SHARED,
    HISTORY_EXCLUSIVE = CLAIM_EXCLUSIVE,
    HISTORY_LOCKFILE,
    HISTORY_MANUAL,
    HISTORY_MODES,
};

/* The header of an event, as stored in pages and snapshots. Members that do not apply are 0. The
 * event's texts follow the header, each as a one-byte key, a two-byte length, and the bytes. */
struct history_head {
    uint64_t seq;
    int64_t time_ms;
    int64_t since_ms;
    uint64_t token;
    uint64_t lock; /* the id of the lock whose permissions decide who may see the event */
    uint32_t uid;  /* the holder's UID, or else that of the user who caused the event */
    uint32_t pid;
    uint32_t bytes;  /* size of the whole event, including its texts */
    uint8_t type;    /* enum event_type */
    uint8_t cause;   /* enum effect_cause; for a kill, enum fence_cause or fence_spared */
    uint8_t mode;    /* enum history_mode */
    uint8_t has_uid; /* set if `uid` is the holder's */
};

struct history_event {
    struct history_head head;
    struct span texts[HISTORY_KEYS];
};

/* The callback of history_walk(). Returns false to stop the walk. `event` is valid only during the
 * call. */
typedef bool history_visitor(void *context, const struct history_event *event);

/* Visits the events after `after_seq` in order. Each call costs at least one step for each page. */
void history_walk(const struct lock_table *table, uint64_t after_seq, history_visitor *visit,
                  void *context);

/* Returns the time of the newest event of this class that has been dropped, or 0. The history is
 * complete after that time. */
int64_t history_complete_after_ms(const struct lock_table *table, enum history_class kind);

/* The size of the pages that are in use. */
uint64_t history_bytes(const struct lock_table *table);

#endif
