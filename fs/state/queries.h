/* Looks up and lists the locks, claimed files, claims, waiters and delays of the lock table. */
#ifndef FS_STATE_QUERIES_H
#define FS_STATE_QUERIES_H

#include "lock_table.h"

/* Queries. Their results are copies, which stay valid. */

#define LOCK_MTIME_IS_STAMP INT64_MIN

struct lock_view {
    uint64_t id;
    uint64_t parent; /* 0 for the root */
    uint32_t uid;
    uint32_t gid;
    uint32_t mode;   /* permission bits */
    uint32_t limit;  /* how many claims; 0: unlimited */
    uint32_t ttl_ms; /* 0: the session's */
    uint32_t delay_ms;
    bool is_unfenced; /* its `.fence` is off */
    enum release_mode release;
    uint64_t last_token;
    /* When the lock was made or touched, or a lock or a claim in it was made or ended. */
    int64_t stamp_ms;
    int64_t mtime_ns; /* by mkdir or utimens; LOCK_MTIME_IS_STAMP once its entries have changed */
    uint32_t locks_count;
    uint32_t claims_count;
    uint32_t waiters_count;
    uint32_t delays_count;
    size_t name_len;
    char name[LIMIT_NAME_BYTES + 1];
};

struct file_view {
    uint64_t id;      /* increases in the order in which files were made */
    int64_t stamp_ms; /* of the claim by creating */
    uint32_t claims_count;
    uint64_t create_token; /* 0: no claim by creating */
    uint64_t create_node;
    uint64_t create_handle;
    uint32_t mode; /* of the claim by creating, and its owner */
    uint32_t uid;
    uint32_t gid;
    struct process process; /* that made it */
    struct pid_namespace pid_namespace;
    uint32_t content_len;
    size_t name_len;
    char name[LIMIT_NAME_BYTES + 1];
};

struct claim_view {
    uint64_t token; /* 0 for a waiter */
    uint64_t lock;
    uint64_t position; /* increases in the order in which claims were granted and waits began */
    uint64_t node;
    uint64_t handle;
    uint64_t seq;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    uint64_t owner; /* of fcntl */
    uint32_t uid;
    uint32_t ttl_ms;
    uint32_t slot_number; /* rule C31; 0: none */
    struct process process;
    uint32_t shown_pid; /* of `process` or of the opener, for lists and messages */
    struct label label; /* no copy: its texts are valid until the table changes */
    int64_t stamp_ms;   /* when granted, or queued */
    uint64_t incarnation;
    bool current; /* its session is its node's current one */
    bool suspect; /* its session is suspect */
    /* Its node has been silent for its TTL, so others can take the lock. Until somebody does, the
     * holder may still resume (rule C3). This is only for display, and lags behind the leader. */
    bool is_expired;
    bool revoked;
    /* NULL unless it is a manual claim, which has no session. Valid until the next command. */
    const struct manual_view *manual;
    /* For a waiter, the range that it asks for. For a claim, its first and its last byte; others
     * may hold bytes between them, see lock_table_next_range(). */
    uint64_t range_start;
    uint64_t range_end;
    /* The first token that the owner was granted on the file since it last held nothing there. For
     * a claim by creating or by flock, its own token. */
    uint64_t since;
    bool deadlock;   /* of a waiter: it closed a cycle when it was queued */
    bool is_standby; /* of a waiter: it is meant to wait for long */
    size_t name_len;
    char name[LIMIT_NAME_BYTES + 1];
};

/* A time during which a resource is granted to nobody. */
struct delay_view {
    uint64_t id;
    uint64_t lock;
    uint32_t delay_ms;
    int64_t stamp_ms; /* when it began */
    size_t name_len;  /* 0 where the resource is the whole lock */
    char name[LIMIT_NAME_BYTES + 1];
};

/* These return false and do not write `ret_view` if there is no such thing. */
bool lock_table_get_lock(const struct lock_table *table, uint64_t lock, struct lock_view *ret_view);
/* A file exists while it has a claim. Waiters alone do not make it exist. */
bool lock_table_get_file(const struct lock_table *table, uint64_t lock, struct span name,
                         struct file_view *ret_view);
/* The claim `token`, if it is in `lock`. */
bool lock_table_get_claim(const struct lock_table *table, uint64_t lock, uint64_t token,
                          struct claim_view *ret_view);
/* The id of lock `name` in `lock`; 0 if there is none. */
uint64_t lock_table_find(const struct lock_table *table, uint64_t lock, struct span name);
/* The name of the directory for files that every cluster has in its root (rule A6). */
#define DEFAULT_DIRECTORY_NAME ((struct span){"files", sizeof "files" - 1})

/* Iteration: the first lock, file, claim or waiter in `lock` after `after`, in order of id, token
 * or position; 0 begins at the start. This is fast if `after` still exists. */
bool lock_table_next_lock(const struct lock_table *table, uint64_t lock, uint64_t after,
                          struct lock_view *ret_view);
bool lock_table_next_file(const struct lock_table *table, uint64_t lock, uint64_t after,
                          struct file_view *ret_view);
bool lock_table_next_claim(const struct lock_table *table, uint64_t lock, uint64_t after_token,
                           struct claim_view *ret_view);
/* The latest claim before the one with `before_token`, which must be in the lock; 0: the latest of
 * all. */
bool lock_table_prev_claim(const struct lock_table *table, uint64_t lock, uint64_t before_token,
                           struct claim_view *ret_view);
bool lock_table_next_waiter(const struct lock_table *table, uint64_t lock, uint64_t after_position,
                            struct claim_view *ret_view);

/* The claim with this token, in any lock. */
bool lock_table_find_token(const struct lock_table *table, uint64_t token,
                           struct claim_view *ret_view);

/* The latest claim on file `name` of `lock` with a token below `before_token`, which must still
 * exist; 0: the latest of all. */
bool lock_table_prev_claim_on(const struct lock_table *table, uint64_t lock, struct span name,
                              uint64_t before_token, struct claim_view *ret_view);

/* Claims that a walk is to find. Members that are 0 select all. */
struct claim_selection {
    uint64_t node;
    const uint64_t *fcntl_owner;
    bool is_abandoned; /* manual, revoked, or of a session that is suspect or not current */
};

/* Like lock_table_prev_claim_on(). Skipping a claim here costs far less than viewing it. */
bool lock_table_prev_selected(const struct lock_table *table, uint64_t lock, struct span name,
                              struct claim_selection selection, uint64_t before_token,
                              struct claim_view *ret_view);
bool lock_table_is_oldest_revoked(const struct lock_table *table, uint64_t lock, struct span name);

/* The delays of a lock (0: of all locks), in the order in which they began. This is fast if `after`
 * still exists, or is one less than the next. */
bool lock_table_next_delay_in(const struct lock_table *table, uint64_t lock, uint64_t after,
                              struct delay_view *ret_view);
/* A delay keeps its slot, a small number that differs between nodes. These return the slot of a
 * delay (0: it has ended), the highest slot ever used, and the delay in a slot (id 0: none). */
struct delay_length {
    uint64_t id;
    uint32_t ms;
};
uint32_t lock_table_delay_slot(const struct lock_table *table, uint64_t id);
uint32_t lock_table_last_delay_slot(const struct lock_table *table);
struct delay_length lock_table_delay_in(const struct lock_table *table, uint32_t slot);
/* The id of the next lock of the table, in no particular order; 0 at the end. `cursor` is 0 at
 * first. */
uint64_t lock_table_walk(const struct lock_table *table, uint32_t *cursor);

/* Decides whether a claim counts. The caller may know more than the table. */
typedef bool claim_filter(const void *context, const struct claim_view *claim);

/* As lock_table_get_file(), but the file exists only if one of its claims counts. `counts` is
 * called for the claims of `node`; those of other nodes always count. */
bool lock_table_get_file_if(const struct lock_table *table, uint64_t lock, struct span name,
                            uint64_t node, claim_filter *counts, const void *context,
                            struct file_view *ret_view);

/* Copies up to `size` bytes of a claimed file's content, from `offset` on, and returns how many. */
size_t lock_table_read(const struct lock_table *table, uint64_t lock, struct span name,
                       uint64_t offset, char *buffer, size_t size);

struct lock_table_counts {
    uint32_t locks;   /* the root included */
    uint64_t next_id; /* larger than the id of any lock or file */
    uint32_t claims;
    uint32_t waiters;
    uint32_t locks_held;    /* with claims, and without waiters */
    uint32_t locks_awaited; /* with waiters */
    uint32_t delays;
    uint32_t members;
    uint32_t files; /* ordinary ones, and their bytes, without orphans */
    uint32_t file_bytes;
    uint32_t orphans;
    uint32_t set_aside; /* names `.lost-NUMBER` (rule C21) */
    uint32_t jobs;
    uint32_t runs;          /* that are under way */
    uint32_t pieces;        /* of claims and waiters, see locks/pieces.c */
    uint64_t token;         /* the highest that was ever granted */
    uint32_t quarantine_ms; /* for this long a restored cluster still grants nothing (rule C14) */
    int64_t backup_ms;      /* when the last backup was saved; 0: never */
    uint64_t names_bytes;
    uint64_t contents_bytes;
};

struct lock_table_counts lock_table_get_counts(const struct lock_table *table);

/* When the oldest claim was granted and the oldest waiter that is no standby was queued, by the
 * leaders' clocks, or INT64_MAX if there is none. The cost is linear in the number of sessions and
 * standbys. */
void lock_table_get_oldest(const struct lock_table *table, int64_t *ret_claim_ms,
                           int64_t *ret_waiter_ms);

#endif
