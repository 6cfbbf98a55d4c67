/*
 * A model of the lock table that is as plain as it can be: lists, strings, linear scans, malloc. It
 * was written from fs/wire/command.h and fs/state/lock_table.h alone, and shares the types of these
 * headers and nothing else, so that a mistake in one of the two shows as a difference.
 *
 * Tests may read all members. Only naive_apply() changes them, except for `mark`.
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
    /* The MKDIR that made it. */
    uint64_t node;
    uint64_t incarnation;
    uint64_t seq;
};

/* A file has this many bytes, of which the last stands for all further ones. So a range ends
 * before the last byte, or at UINT64_MAX. */
enum { NAIVE_BYTES = 16 };

/* One byte of a claim. `mode` is the mode that is held or requested; 0: the byte is not
 * included. */
struct naive_byte {
    uint8_t mode;
    uint8_t before; /* what its owner had there before */
    bool open;      /* a CANCEL gives it back */
};

/* A claim, or a waiter if `token` is 0. */
struct naive_claim {
    uint64_t token;
    uint64_t lock;
    char *name;
    uint64_t node;
    uint64_t incarnation; /* with the node: its session */
    uint64_t handle;
    uint64_t seq;
    enum claim_kind kind;
    enum claim_mode claim_mode;
    uint64_t owner; /* of fcntl */
    struct naive_byte bytes[NAIVE_BYTES];
    uint64_t since; /* the first token of its owner since it held nothing of the file */
    uint64_t outer_token;
    bool yields;
    bool deadlock; /* of a waiter */
    bool standby;  /* of a waiter */
    bool bypasses; /* the request or waiter bypasses the queue */
    bool stuck;    /* a mark of the current deadlock search */
    bool assumed;  /* likewise: assumed to be stuck, not proved yet */
    bool excluded; /* likewise: known not to be stuck */
    uint32_t session_ttl_ms;
    uint32_t chosen_ttl_ms;   /* 0: none, or one out of bounds */
    uint32_t replaced_ttl_ms; /* the longest of what it replaces, fcntl only */
    uint32_t ttl_ms;          /* of a claim */
    uint32_t slot_number;
    struct process process;
    struct pid_namespace pid_namespace;
    int64_t stamp_ms;
    uint32_t uid;   /* of the requester */
    bool converted; /* by fcntl: it replaced something of its owner's */
    bool revoked;
    bool doomed;   /* ends with the command that is being applied */
    bool untold;   /* it ends before its caller received the grant */
    uint64_t mark; /* the caller's own note, 0 at first */
};

/* A file exists while it is claimed, waited for or delayed. It is visible only while it is
 * claimed. */
struct naive_file {
    uint64_t lock;
    char *name;
    uint32_t mode; /* this and the next three are valid for a claim by creating */
    uint32_t uid;
    uint32_t gid;
    int64_t stamp_ms;
    char *content;
    size_t content_len;
    uint64_t mark; /* the caller's own note, 0 at first */
};

/* A resource that cannot be granted until its delay ends. */
struct naive_delay {
    uint64_t id; /* 0 until the table's choice is known */
    uint64_t lock;
    char *name; /* empty where the resource is the whole lock */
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
    struct naive_list results; /* that are kept, the oldest first */
};

struct naive_model {
    struct lock_table_limits limits;
    struct naive_list locks;
    struct naive_list claims;  /* in order of token */
    struct naive_list waiters; /* first come first */
    struct naive_list files;   /* in the order in which they came to be */
    struct naive_list delays;  /* in the order in which they began */
    struct naive_list sessions;
    uint64_t highest_lock;  /* the highest id that a lock ever had */
    uint64_t highest_delay; /* likewise */
    struct settings_view settings;
    uint64_t token;
    uint64_t passes; /* counts the waiters that were granted ahead of another one */
    /* These count grants out of turn: to requests and to waiters that would have waited for
     * their own owner, and to non-blocking fcntl requests for free bytes. */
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

/* If one command ends claims on several resources, the table may serve their queues in any
 * order. `order` holds the table's effects, and the model follows the order of the grants there. */
struct command_result naive_apply(struct naive_model *model, const struct command *command,
                                  effect_sink *sink, void *context, const struct effect *order,
                                  size_t order_count);

/* The table chooses ids. This gives `id` to the lock that MKDIR has just made. */
void naive_set_lock_id(struct naive_model *model, uint64_t lock, uint64_t id);
/* The same for the delay that has just begun on this resource, since delays that begin together
 * may do so in any order. Returns false if there is no such delay. */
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
/* A claimed file. */
struct naive_file *naive_file(const struct naive_model *model, uint64_t lock, struct span name);
/* The current session of a node. */
struct naive_session *naive_session(const struct naive_model *model, uint64_t node);
struct naive_session *naive_session_of(const struct naive_model *model, uint64_t node,
                                       uint64_t incarnation);
struct naive_session *naive_session_at(const struct naive_model *model, size_t i);
/* How many of the claims, or of the waiters, are a session's. */
size_t naive_count_of(const struct naive_list *claims, const struct naive_session *session);
/* The kept result of the session's command `seq`, or NULL. */
const struct command_result *naive_result(const struct naive_session *session, uint64_t seq);
/* How many results each session keeps at most. */
uint32_t naive_window(const struct naive_model *model);
/* The claim by creating on a file. */
struct naive_claim *naive_creator(const struct naive_model *model, uint64_t lock, struct span name);

bool naive_is_delayed(const struct naive_model *model, uint64_t lock, const char *name);
/* The claim by fcntl of an owner on a file. */
struct naive_claim *naive_fcntl_claim(const struct naive_model *model, uint64_t lock,
                                      struct span name, uint64_t node, uint64_t owner);
/* How many owners hold something on the resource of a file, all shared ones counted as one. */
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
/* Whether such a request would fit beside those claims whose token is no multiple of `but`. */
bool naive_fits_beside(const struct naive_model *model, uint64_t lock, struct span name,
                       const struct fcntl_request *request, uint64_t but);
/* Finds the first range of a claim from the byte `from` on. Returns false if there is none. */
bool naive_range(const struct naive_claim *claim, uint64_t from, struct range_view *ret_view);
/* Whether a claim or waiter covers less than a whole file, or has mixed modes. */
bool naive_is_partial(const struct naive_claim *claim);

/* Levels below the root. */
unsigned naive_depth(const struct naive_model *model, uint64_t lock);
uint64_t naive_contents_bytes(const struct naive_model *model);
bool naive_same_name(const char *name, struct span span);

/* Whether somebody holds something in a lock, or waits for it. */
bool naive_is_asked_for(const struct naive_model *model, uint64_t lock);

#endif
