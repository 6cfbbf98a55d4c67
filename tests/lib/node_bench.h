/*
 * A test bench for one node that is the only voter. Its log is in memory, its clock moves only
 * when the test moves it, and its replies are kept by slot. For several nodes, use
 * node_cluster.h.
 */
#ifndef TESTS_NODE_BENCH_H
#define TESTS_NODE_BENCH_H

#include "fs/node.h"

enum { BENCH_SLOTS = 64, BENCH_NOTICES = 16, BENCH_ENTRIES = 1 << 18, BENCH_INODES = 512 };

struct bench_entry {
    uint64_t term;
    uint32_t type;
    size_t len;
    char *data;
};

struct bench {
    struct node *node;
    void *memory;
    size_t memory_bytes;
    uint64_t incarnation;
    bool creates_default_directory; /* at the next start, as a daemon does */
    bool has_announcer;             /* likewise */
    bool log_grows;
    uint64_t now_ms;
    int64_t wall_ms;
    uint64_t log_room;
    uint64_t snapshot_room;
    /* The disk. */
    uint64_t term;
    uint64_t vote;
    struct bench_entry entries[BENCH_ENTRIES]; /* entry i has index i + 1 */
    size_t entries_count;
    size_t entries_durable;
    uint64_t write;   /* the number of the last write */
    uint64_t durable; /* the last write that was reported durable */
    bool urgent;      /* a write was urgent; the test resets this */
    bool auto_persist;
    uint64_t replay_first;
    uint64_t replay_last;
    /* What the node has produced. */
    void (*on_reply)(const struct node_reply *reply); /* NULL: replies are kept here */
    bool ready;
    bool drained;
    const char *failed;
    uint64_t timer_at_ms;
    bool answered[BENCH_SLOTS];
    struct node_reply replies[BENCH_SLOTS];
    char data[BENCH_SLOTS][8192]; /* of DATA, and the names of DIRENTS, each with a newline */
    uint64_t known[BENCH_INODES]; /* the kernel's lookup count of each of the first inodes */
    uint64_t lost_handle;
    int signal_sent;
    struct process watched; /* the last one */
    uint32_t watches;
    struct announcement announcement; /* the last one */
    uint32_t announcements;
    uint64_t pruned;
    uint32_t trims;
    enum node_notice_type notices[BENCH_NOTICES];
    size_t notices_count;
    uint32_t notice_pid; /* the process in the last notice */
    char notice_path[256];
};

/* Small limits, which tests can reach. */
extern const struct node_limits bench_limits;

/* Returns zeroed memory, to be freed by munmap(). */
void *bench_memory(size_t bytes);
/* Starts a node on an empty disk. It is ready on return. */
struct bench *bench_open(const struct node_limits *limits);
void bench_close(struct bench *bench);
/* Kills the daemon, drops the entries that are not durable, and starts a new one. */
void bench_restart(struct bench *bench, const struct node_limits *limits);

void bench_step(struct bench *bench, struct node_event *event);
/* Reports all that was written as durable. */
void bench_persist(struct bench *bench);
/* Reports the writes up to `write`, an earlier value of bench->write, as durable. */
void bench_persist_until(struct bench *bench, uint64_t write);

/* Sends a request from the process `pid`, whose start time is ten times its pid. Returns the
 * reply, or NULL if there is none yet. */
const struct node_reply *bench_request(struct bench *bench, struct node_request request,
                                       uint32_t slot, uint32_t pid);
const struct node_reply *bench_reply(const struct bench *bench, uint32_t slot);

/* These return 0, a negative errno, or -EINPROGRESS if there is no reply yet. They use slot 0. */
int bench_lookup(struct bench *bench, uint64_t parent, const char *name, uint64_t *ret_inode);
int bench_mkdir(struct bench *bench, uint64_t parent, const char *name, uint64_t *ret_inode);
int bench_create(struct bench *bench, uint64_t parent, const char *name, bool exclusive,
                 uint32_t pid, uint64_t *ret_inode, uint64_t *ret_handle);
int bench_flock(struct bench *bench, uint32_t slot, uint64_t inode, uint64_t handle,
                enum node_flock how, bool wait, uint32_t pid);
int bench_named(struct bench *bench, enum node_op op, uint64_t parent, const char *name,
                uint32_t pid);
void bench_release(struct bench *bench, uint64_t inode, uint64_t handle);
/* Sends FORGET for all lookups of an inode. */
void bench_forget(struct bench *bench, uint64_t inode);
int bench_write(struct bench *bench, uint64_t inode, uint64_t handle, const char *text);
/* Reads a control file of a lock as the process `pid`, whose parent is `parent_pid` (0: none).
 * After an error the text is empty. */
int bench_control(struct bench *bench, uint64_t lock, const char *name, uint32_t pid,
                  uint32_t parent_pid, char *ret_text, size_t size);
/* Gets the fencing token of a handle by ioctl. */
int bench_token(struct bench *bench, uint64_t inode, uint64_t handle, uint64_t *ret_token);

#endif
