/*
 * The naive model: a reference implementation of the lock table that is as simple as possible, with
 * lists, strings, linear scans and malloc. It was written only from fs/wire/command.h and
 * fs/state/lock_table.h, and shares nothing but their types with the real table, so a bug in either
 * one shows up as a difference.
 *
 * A "resource" is what claims compete for: a whole lock directory, or a single file if the lock is
 * unlimited. Tests may read all members. Only naive_apply() changes them, except for `mark`.
 */
#ifndef TESTS_NAIVE_MODEL_H
#define TESTS_NAIVE_MODEL_H

#include "fs/state/locks/conflict_queries.h"

/* A list of pointers, in order of insertion. */
struct naive_list {
    void **items;
    size_t count;
};

struct naive_lock {
    uint64_t id;
    uint64_t parent;
    char *name;
    uint32_t uid;
    uint32_t gid;
    uint32_t mode;
    uint32_t limit;
    uint32_t ttl_ms;
    uint32_t delay_ms;
    enum release_mode release;
    uint64_t last_token;
    int64_t stamp_ms;
    int64_t mtime_ns;
    /* Identifies the MKDIR command that created the lock. */
    uint64_t node;
    uint64_t incarnation;
    uint64_t seq;
};

/* The model's files have this many lockable bytes, and the last one represents all further bytes. A
 * range therefore ends either before the last byte or at UINT64_MAX. */
enum { NAIVE_BYTES = 16 };

/* One byte of a claim. `mode` is the mode that is held or requested; 0: the byte is not
 * included. */
struct naive_byte {
    uint8_t mode;
    uint8_t before; /* the mode in which the owner held this byte before */
    bool open;      /* a CANCEL would undo the change to this byte */
};

/* A claim, or a waiter if `token` is 0. */
struct naive_claim {
    uint64_t token;
    uint64_t lock;
    char *name;
    uint64_t node;
    uint64_t incarnation; /* together with `node`, identifies the session */
    uint64_t handle;
    uint64_t seq;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    uint64_t owner; /* the lock owner, for fcntl */
    struct naive_byte bytes[NAIVE_BYTES];
    uint64_t since; /* the owner's first token since it last held nothing of the file */
    uint64_t outer_token;
    bool yields;
    bool deadlock; /* waiters only: the wait closes a deadlock */
    bool standby;  /* waiters only: the request was marked as a standby */
    bool bypasses; /* the request or waiter bypasses the queue */
    bool stuck;    /* deadlock search: cannot make progress */
    bool assumed;  /* deadlock search: assumed to be stuck, not proved yet */
    bool excluded; /* deadlock search: known not to be stuck */
    uint32_t session_ttl_ms;
    uint32_t chosen_ttl_ms;   /* TTL that the caller chose; 0: none, or out of bounds */
    uint32_t replaced_ttl_ms; /* fcntl only: longest TTL of the claims that this one replaces */
    uint32_t ttl_ms;          /* effective TTL, once the claim is granted */
    uint32_t slot_number;
    struct process process;
    struct pid_namespace pid_namespace;
    int64_t stamp_ms;
    uint32_t uid;   /* the user who requested the claim */
    bool converted; /* fcntl only: the claim replaced bytes that its owner held */
    bool revoked;
    bool doomed;     /* ends with the command that is being applied */
    bool unreported; /* the claim ends before its grant was reported to the caller */
    uint64_t mark;   /* free for the test to use; initially 0 */
};

/* A file exists while it is claimed, waited for or delayed. It is visible only while it is
 * claimed. */
struct naive_file {
    uint64_t lock;
    char *name;
    uint32_t mode; /* this and the next three are valid for an O_EXCL claim */
    uint32_t uid;
    uint32_t gid;
    int64_t stamp_ms;
    char *content;
    size_t content_len;
    uint64_t mark; /* free for the test to use; initially 0 */
};

/* A resource that cannot be granted until its delay ends. */
struct naive_delay {
    uint64_t id; /* 0 until naive_set_delay_id() supplies the real table's id */
    uint64_t lock;
    char *name; /* the file; empty if the whole lock is delayed */
    uint32_t delay_ms;
    int64_t stamp_ms;
};

/* The result of a command. */
struct naive_result {
    uint64_t seq;
    struct command_result result;
};

struct naive_session {
    uint64_t node;
    uint64_t incarnation;
    uint64_t seq;
    uint64_t acked;
    uint8_t boot_id[BOOT_ID_BYTES];
    uint64_t file_device;
    uint64_t file_inode;
    bool current;
    bool ended;
    bool suspect;
    uint32_t silent_ms;
    struct naive_list results; /* retained command results, oldest first */
};

struct naive_model {
    struct lock_table_limits limits;
    struct naive_list locks;
    struct naive_list claims;  /* ordered by token */
    struct naive_list waiters; /* in order of arrival */
    struct naive_list files;   /* in order of creation */
    struct naive_list delays;  /* in the order in which they began */
    struct naive_list sessions;
    uint64_t highest_lock;  /* the highest id that a lock ever had */
    uint64_t highest_delay; /* the highest id that a delay ever had */
    struct settings_view settings;
    uint64_t token;
    uint64_t passes; /* counts the waiters that were granted ahead of another one */
    /* Counters of grants that skipped the queue: for new requests and for waiters that would
     * otherwise wait for their own owner, and for non-blocking fcntl requests for free bytes. */
    uint64_t bypasses;
    uint64_t late_bypasses;
    uint64_t free_bytes;
    effect_sink *sink;
    void *context;
    const struct effect *order;
    size_t order_count;
};

struct naive_model *naive_new(const struct lock_table_limits *limits);
void naive_free(struct naive_model *model);

/* Applies a command to the model. If it ends claims on several resources, the real table may serve
 * their queues in any order. So `order` holds the table's effects, and the model grants in the same
 * order. */
struct command_result naive_apply(struct naive_model *model, const struct command *command,
                                  effect_sink *sink, void *context, const struct effect *order,
                                  size_t order_count);

/* Gives the lock that MKDIR has just created the id that the real table has chosen for it. */
void naive_set_lock_id(struct naive_model *model, uint64_t lock, uint64_t id);
/* Does the same for the delay that has just begun on this resource, since delays that begin
 * together can be numbered in any order. Returns false if there is no such delay. */
bool naive_set_delay_id(struct naive_model *model, uint64_t lock, struct span name, uint64_t id);

/* Typed access to the lists. */
struct naive_lock *naive_lock_at(const struct naive_model *model, size_t i);
struct naive_claim *naive_claim_at(const struct naive_model *model, size_t i);
struct naive_claim *naive_waiter_at(const struct naive_model *model, size_t i);
struct naive_file *naive_file_at(const struct naive_model *model, size_t i);
struct naive_delay *naive_delay_at(const struct naive_model *model, size_t i);

/* These return NULL if nothing matches. */
struct naive_lock *naive_lock(const struct naive_model *model, uint64_t id);
struct naive_lock *naive_child(const struct naive_model *model, uint64_t parent, struct span name);
bool naive_is_claimed(const struct naive_model *model, uint64_t lock, const char *name);
/* Returns the file with this name if it has a claim. */
struct naive_file *naive_file(const struct naive_model *model, uint64_t lock, struct span name);
/* The current session of a node. */
struct naive_session *naive_session(const struct naive_model *model, uint64_t node);
struct naive_session *naive_session_of(const struct naive_model *model, uint64_t node,
                                       uint64_t incarnation);
struct naive_session *naive_session_at(const struct naive_model *model, size_t i);
/* Counts the items of a list of claims or waiters that belong to a session. */
size_t naive_count_of(const struct naive_list *claims, const struct naive_session *session);
/* The kept result of the session's command `seq`, or NULL. */
const struct command_result *naive_result(const struct naive_session *session, uint64_t seq);
/* How many results each session keeps at most. */
uint32_t naive_window(const struct naive_model *model);
/* Returns the O_EXCL claim on a file. */
struct naive_claim *naive_creator(const struct naive_model *model, uint64_t lock, struct span name);

bool naive_is_delayed(const struct naive_model *model, uint64_t lock, const char *name);
/* Returns an owner's fcntl claim on a file. */
struct naive_claim *naive_fcntl_claim(const struct naive_model *model, uint64_t lock,
                                      struct span name, uint64_t node, uint64_t owner);
/* Counts the owners with a claim on a file's resource. All shared owners together count as one. */
uint32_t naive_held(const struct naive_model *model, uint64_t lock, const char *name);
/* Whether the resource of a file has no room for a new owner. */
bool naive_is_taken(const struct naive_model *model, uint64_t lock, struct span name,
                    enum claim_mode mode);
/* A range that conflicts with an fcntl request, and the claim that holds its first conflicting
 * byte. naive_obstacle() finds the n-th one, and returns false if there are fewer. */
struct naive_obstacle {
    const struct naive_claim *claim;
    uint64_t start;
    uint64_t end;
    enum claim_mode mode;
};

bool naive_obstacle(const struct naive_model *model, uint64_t lock, struct span name,
                    const struct fcntl_request *request, size_t n,
                    struct naive_obstacle *ret_obstacle);
/* Returns true if an fcntl request could be granted when claims whose token is a multiple of `but`
 * are ignored. */
bool naive_fits_beside(const struct naive_model *model, uint64_t lock, struct span name,
                       const struct fcntl_request *request, uint64_t but);
/* Finds the first range of a claim from the byte `from` on. Returns false if there is none. */
bool naive_range(const struct naive_claim *claim, uint64_t from, struct range_view *ret_view);
/* Whether a claim or waiter covers less than a whole file, or has mixed modes. */
bool naive_is_partial(const struct naive_claim *claim);

/* Returns how many levels below the root a lock is. */
unsigned naive_depth(const struct naive_model *model, uint64_t lock);
uint64_t naive_contents_bytes(const struct naive_model *model);
bool naive_same_name(const char *name, struct span span);

/* Whether somebody holds something in a lock, or waits for it. */
bool naive_is_asked_for(const struct naive_model *model, uint64_t lock);

#endif
