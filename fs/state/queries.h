/* Looks up and lists the locks, claimed files, claims, waiters and delays of the lock table. */
#ifndef FS_STATE_QUERIES_H
#define FS_STATE_QUERIES_H

#include "lock_table.h"

/* Queries. Unless noted otherwise, the results are copies that stay valid when the table
 * changes. */

#define LOCK_MTIME_IS_STAMP INT64_MIN

struct lock_view {
    uint64_t id;
    uint64_t parent; /* id of the parent lock; 0 for the root */
    uint32_t uid;
    uint32_t gid;
    uint32_t mode;   /* permission bits */
    uint32_t limit;  /* how many holders the lock admits; 0: unlimited */
    uint32_t ttl_ms; /* the lock's own TTL; 0 if it has none */
    uint32_t delay_ms;
    bool is_unfenced; /* the lock's `.fence` is off, so its holders are not paused or killed */
    bool fences_all;  /* its `.fence` is `all` */
    enum release_mode release;
    uint64_t last_token;
    /* When the lock was created or touched, or a child lock or claim in it was last added or
     * removed. */
    int64_t stamp_ms;
    /* The mtime as set by mkdir or utimens. Once the lock's entries have changed, this is
     * LOCK_MTIME_IS_STAMP, and `stamp_ms` applies. */
    int64_t mtime_ns;
    uint32_t locks_count;
    uint32_t claims_count;
    uint32_t waiters_count;
    uint32_t delays_count;
    size_t name_len;
    char name[LIMIT_NAME_BYTES + 1];
};

/* A claimed file in a lock directory. */
struct file_view {
    uint64_t id;      /* increases in the order in which files were created */
    int64_t stamp_ms; /* when the O_EXCL claim created the file */
    uint32_t claims_count;
    uint64_t create_token; /* token of the O_EXCL claim; 0 if there is none */
    uint64_t create_node;
    uint64_t create_handle;
    /* Permission bits; with `uid` and `gid`, as given when the file was created by O_EXCL. */
    uint32_t mode;
    uint32_t uid;
    uint32_t gid;
    struct process process; /* the process that took the O_EXCL claim */
    struct pid_namespace pid_namespace;
    uint32_t content_len;
    size_t name_len;
    char name[LIMIT_NAME_BYTES + 1];
};

/* A claim or a waiter. */
struct claim_view {
    uint64_t token; /* 0 for a waiter */
    uint64_t lock;
    uint64_t position; /* increases in the order in which claims were granted and waits began */
    uint64_t node;
    uint64_t handle;
    uint64_t seq;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    uint64_t owner; /* the lock owner of an fcntl claim */
    uint32_t uid;
    uint32_t real_user; /* see real_uid_or() */
    uint32_t ttl_ms;
    uint32_t slot_number; /* the holder's number in a lock with a limit, from 1; 0: none */
    struct process process;
    /* The PID to display: `process.pid`, or the PID of the process that opened the file. */
    uint32_t shown_pid;
    struct label label; /* not a copy: the texts are valid only until the table changes */
    int64_t stamp_ms;   /* when the claim was granted, or the waiter queued */
    uint64_t incarnation;
    bool current; /* the claim's session is its node's current one */
    bool suspect; /* the leader has not heard from the claim's session for a while */
    bool is_down; /* the claim's node is down; only for display */
    /* The claim's node has sent no heartbeat for one TTL, so others can take the lock. Until
     * somebody does, the holder may still resume (rule C3). This flag is only for display, and lags
     * behind what the leader knows. */
    bool is_expired;
    bool revoked;
    /* NULL unless this is a manual claim (`lockfs lock`), which has no session. Valid until the
     * next command. */
    const struct manual_view *manual;
    /* For a waiter, the requested range. For a claim, its first and last byte. A claim may have
     * gaps that others hold; lock_table_next_range() returns its exact ranges. */
    uint64_t range_start;
    uint64_t range_end;
    /* The token of the grant since which the owner has held some part of the file without
     * interruption. For an O_EXCL or flock claim, this is the claim's own token. */
    uint64_t since;
    bool deadlock;   /* waiters only: it closed a cycle of waits when it was queued */
    bool is_standby; /* waiters only: the caller expects to wait for a long time */
    size_t name_len;
    char name[LIMIT_NAME_BYTES + 1];
};

/* A delay: a period during which a resource is granted to nobody, usually after an unclean end of a
 * claim. */
struct delay_view {
    uint64_t id;
    uint64_t lock;
    uint32_t delay_ms;
    int64_t stamp_ms; /* when the delay began */
    size_t name_len;  /* 0 if the whole lock is delayed, and not a single file */
    char name[LIMIT_NAME_BYTES + 1];
};

/* The queries with a `ret_view` return false and leave it unchanged if the item does not exist. */
bool lock_table_get_lock(const struct lock_table *table, uint64_t lock, struct lock_view *ret_view);
/* Gets the file `name` in a lock. Such a file exists only while it has a claim; waiters alone do
 * not count. */
bool lock_table_get_file(const struct lock_table *table, uint64_t lock, struct span name,
                         struct file_view *ret_view);
/* Gets the claim `token`, provided that it is in `lock`. */
bool lock_table_get_claim(const struct lock_table *table, uint64_t lock, uint64_t token,
                          struct claim_view *ret_view);
/* The id of lock `name` in `lock`; 0 if there is none. */
uint64_t lock_table_find(const struct lock_table *table, uint64_t lock, struct span name);
/* The name of the directory for files that every cluster has in its root (rule A6). */
#define DEFAULT_DIRECTORY_NAME ((struct span){"files", sizeof "files" - 1})

/* These iterators get the next child lock, file, claim or waiter in `lock`, in order of id, token
 * or position. Pass 0 as `after` to get the first. They are fast if the item `after` still
 * exists. */
bool lock_table_next_lock(const struct lock_table *table, uint64_t lock, uint64_t after,
                          struct lock_view *ret_view);
bool lock_table_next_file(const struct lock_table *table, uint64_t lock, uint64_t after,
                          struct file_view *ret_view);
bool lock_table_next_claim(const struct lock_table *table, uint64_t lock, uint64_t after_token,
                           struct claim_view *ret_view);
/* Iterates backwards over the claims of a lock. `before_token` must be a claim in that lock, or 0
 * to get the newest one. */
bool lock_table_prev_claim(const struct lock_table *table, uint64_t lock, uint64_t before_token,
                           struct claim_view *ret_view);
bool lock_table_next_waiter(const struct lock_table *table, uint64_t lock, uint64_t after_position,
                            struct claim_view *ret_view);

/* The claim with this token, in any lock. */
bool lock_table_find_token(const struct lock_table *table, uint64_t token,
                           struct claim_view *ret_view);

/* Iterates backwards over the claims on the file `name` in `lock`. `before_token` must be an
 * existing claim, or 0 to get the newest one. */
bool lock_table_prev_claim_on(const struct lock_table *table, uint64_t lock, struct span name,
                              uint64_t before_token, struct claim_view *ret_view);

/* A filter for lock_table_prev_selected(). A member that is 0 or NULL matches all claims. */
struct claim_selection {
    uint64_t node;
    const uint64_t *fcntl_owner;
    /* Match only claims that are manual or revoked, or whose session is suspect (out of contact
     * with the leader) or no longer current. */
    bool is_abandoned;
};

/* Like lock_table_prev_claim_on(), but skips claims that do not match. This is much faster than
 * filtering in the caller, which needs a copy of each claim. */
bool lock_table_prev_selected(const struct lock_table *table, uint64_t lock, struct span name,
                              struct claim_selection selection, uint64_t before_token,
                              struct claim_view *ret_view);
/* Whether the oldest claim on the file `name` in `lock` is revoked. */
bool lock_table_is_oldest_revoked(const struct lock_table *table, uint64_t lock, struct span name);

/* Iterates over the delays in `lock`, or in all locks if `lock` is 0, in the order in which they
 * began. This is fast if a delay with the id `after` or `after` + 1 exists. */
bool lock_table_next_delay_in(const struct lock_table *table, uint64_t lock, uint64_t after,
                              struct delay_view *ret_view);
/* Each delay occupies a slot, a small index that is fixed while the delay lasts but differs between
 * nodes. The three functions below return the slot of a delay (0 if it has ended), the highest slot
 * ever used, and the delay in a slot (with id 0 if there is none). */
struct delay_length {
    uint64_t id;
    uint32_t ms;
};
uint32_t lock_table_delay_slot(const struct lock_table *table, uint64_t id);
uint32_t lock_table_last_delay_slot(const struct lock_table *table);
struct delay_length lock_table_delay_in(const struct lock_table *table, uint32_t slot);
/* Iterates over all locks, in no particular order. Start with `*cursor` set to 0. Returns the next
 * id, or 0 at the end. */
uint64_t lock_table_walk(const struct lock_table *table, uint32_t *cursor);

/* Returns whether a query should take `claim` into account. This lets the caller use knowledge that
 * the table does not have. */
typedef bool claim_filter(const void *context, const struct claim_view *claim);

/* Like lock_table_get_file(), but ignores the claims of `node` for which the filter `counts`
 * returns false. If the file has no other claims, it is treated as nonexistent. */
bool lock_table_get_file_if(const struct lock_table *table, uint64_t lock, struct span name,
                            uint64_t node, claim_filter *counts, const void *context,
                            struct file_view *ret_view);

/* Copies up to `size` bytes of a claimed file's content, from `offset` on, and returns how many. */
size_t lock_table_read(const struct lock_table *table, uint64_t lock, struct span name,
                       uint64_t offset, char *buffer, size_t size);

struct lock_table_counts {
    uint32_t locks;   /* including the root */
    uint64_t next_id; /* larger than the id of any lock or file */
    uint32_t claims;
    uint32_t waiters;
    uint32_t locks_held;    /* locks that have claims but no waiters */
    uint32_t locks_awaited; /* locks that have waiters */
    uint32_t delays;
    uint32_t members;
    /* `files` and `file_bytes` count the ordinary files that have a name or are locked. The others
     * are counted in `orphans`. */
    uint32_t files;
    uint32_t file_bytes;
    uint32_t orphans;
    uint32_t set_aside; /* expired lockfiles that were renamed to `.lost-NUMBER` */
    uint32_t jobs;
    uint32_t runs;          /* runs of jobs that are in progress */
    uint32_t ranges;        /* byte range records of claims and waiters */
    uint64_t token;         /* the highest token ever granted */
    uint32_t quarantine_ms; /* remaining time for which a restored cluster grants nothing */
    int64_t backup_ms;      /* when the last backup was saved; 0: never */
    uint64_t names_bytes;
    uint64_t contents_bytes;
};

struct lock_table_counts lock_table_get_counts(const struct lock_table *table);

/* Gets the wall-clock times at which the oldest claim was granted and the oldest waiter was queued,
 * or INT64_MAX if there is none. Standby waiters, which expect a long wait, are ignored. The cost
 * is linear in the number of sessions and standby waiters. */
void lock_table_get_oldest(const struct lock_table *table, int64_t *ret_claim_ms,
                           int64_t *ret_waiter_ms);

#endif
