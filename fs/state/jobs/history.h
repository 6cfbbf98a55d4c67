/*
 * The history: what has happened to locks, members and settings (rule C26). It is a part of the
 * lock table, but no command depends on it. history.c decides what is recorded, and history_pages.c
 * for how long.
 */
#ifndef FS_STATE_JOBS_HISTORY_H
#define FS_STATE_JOBS_HISTORY_H

#include "event_names.h"

/* Each class has pages of its own, so grants, however many, never displace a loss. */
enum history_class {
    HISTORY_PLAIN,
    HISTORY_NOTABLE, /* losses, breaks and changes */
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

/* The beginning of an event, as pages and snapshots have it. Each text follows as one byte for its
 * key, two for its length, and its bytes. Members that do not apply are 0. */
struct history_head {
    uint64_t seq;
    int64_t time_ms;
    int64_t since_ms;
    uint64_t token;
    uint64_t lock; /* the id of the lock whose permissions decide who may see the event */
    uint32_t uid;  /* of the holder, or else of the user who caused the event */
    uint32_t pid;
    uint32_t bytes;  /* of the whole event */
    uint8_t type;    /* enum event_type */
    uint8_t cause;   /* enum effect_cause; of a kill enum fence_cause or enum fence_spared */
    uint8_t mode;    /* enum history_mode */
    uint8_t has_uid; /* `uid` is that of a holder */
};

struct history_event {
    struct history_head head;
    struct span texts[HISTORY_KEYS];
};

/* Returns whether the walk continues. `event` is valid during the call. */
typedef bool history_visitor(void *context, const struct history_event *event);

/* Visits the events after `after_seq` in order. Each call costs at least one step for each page. */
void history_walk(const struct lock_table *table, uint64_t after_seq, history_visitor *visit,
                  void *context);

/* The time of the latest event of a class that was dropped; 0: none was. */
int64_t history_complete_after_ms(const struct lock_table *table, enum history_class kind);

/* The size of the pages that are in use. */
uint64_t history_bytes(const struct lock_table *table);

#endif
