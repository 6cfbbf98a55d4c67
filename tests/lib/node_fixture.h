/*
 * A test fixture for one node that is the only voter. Its log is in memory, its clock moves only
 * when the test moves it, and its replies are kept by slot. For several nodes, use
 * node_cluster.h.
 */
#ifndef TESTS_NODE_FIXTURE_H
#define TESTS_NODE_FIXTURE_H

#include "fs/node/node.h"

enum { FIXTURE_SLOTS = 64, FIXTURE_NOTICES = 16, FIXTURE_ENTRIES = 1 << 18, FIXTURE_INODES = 512 };

struct fixture_entry {
    uint64_t term;
    uint32_t type;
    size_t len;
    char *data;
};

struct fixture {
    struct node *node;
    void *memory;
    size_t memory_bytes;
    uint64_t incarnation;
    bool creates_default_directory; /* create `files` at the next start, as the daemon does */
    bool has_announcer;             /* from the next start on, the node emits announcements */
    bool log_grows;
    uint64_t now_ms;
    int64_t wall_ms;
    uint64_t log_room;
    uint64_t snapshot_room;
    /* The disk. */
    uint64_t term;
    uint64_t vote;
    struct fixture_entry entries[FIXTURE_ENTRIES]; /* entry i has index i + 1 */
    size_t entries_count;
    size_t entries_durable;
    uint64_t write;   /* the number of the last write */
    uint64_t durable; /* the last write that was reported durable */
    bool urgent;      /* a write was urgent; the test resets this */
    bool auto_persist;
    uint64_t replay_first;
    uint64_t replay_last;
    /* What the node has produced. */
    void (*on_reply)(const struct node_reply *reply); /* if NULL, replies are stored in `replies` */
    bool ready;
    bool drained;
    const char *failed;
    uint64_t timer_at_ms;
    bool answered[FIXTURE_SLOTS];
    struct node_reply replies[FIXTURE_SLOTS];
    /* Payload of a DATA reply, or the names of DIRENTS, one per line. */
    char data[FIXTURE_SLOTS][8192];
    uint64_t known[FIXTURE_INODES]; /* the kernel's lookup count, by inode number */
    uint64_t lost_handle;
    int signal_sent;
    struct process watched; /* the last process whose exit the node asked to watch */
    uint32_t watches;
    struct announcement announcement; /* the node's latest announcement */
    uint32_t announcements;
    uint64_t pruned;
    uint32_t trims;
    enum node_notice_type notices[FIXTURE_NOTICES];
    size_t notices_count;
    uint32_t notice_pid; /* the process in the last notice */
    char notice_path[256];
};

/* Small limits, which tests can reach. */
extern const struct node_limits fixture_limits;

/* Returns zeroed memory, to be freed by munmap(). */
void *fixture_memory(size_t bytes);
/* Starts a node on an empty disk. It is ready on return. */
struct fixture *fixture_open(const struct node_limits *limits);
void fixture_close(struct fixture *fixture);
/* Kills the daemon, drops the entries that are not durable, and starts a new one. */
void fixture_restart(struct fixture *fixture, const struct node_limits *limits);

void fixture_step(struct fixture *fixture, struct node_event *event);
/* Reports all that was written as durable. */
void fixture_persist(struct fixture *fixture);
/* Reports the writes up to `write`, an earlier value of fixture->write, as durable. */
void fixture_persist_until(struct fixture *fixture, uint64_t write);

/* Sends a request from the process `pid`, whose start time is ten times its pid. Returns the
 * reply, or NULL if there is none yet. */
const struct node_reply *fixture_request(struct fixture *fixture, struct node_request request,
                                         uint32_t slot, uint32_t pid);
const struct node_reply *fixture_reply(const struct fixture *fixture, uint32_t slot);

/* These return 0, a negative errno, or -EINPROGRESS if there is no reply yet. They use slot 0. */
int fixture_lookup(struct fixture *fixture, uint64_t parent, const char *name, uint64_t *ret_inode);
int fixture_mkdir(struct fixture *fixture, uint64_t parent, const char *name, uint64_t *ret_inode);
int fixture_create(struct fixture *fixture, uint64_t parent, const char *name, bool exclusive,
                   uint32_t pid, uint64_t *ret_inode, uint64_t *ret_handle);
int fixture_flock(struct fixture *fixture, uint32_t slot, uint64_t inode, uint64_t handle,
                  enum node_flock how, bool wait, uint32_t pid);
int fixture_named(struct fixture *fixture, enum node_op op, uint64_t parent, const char *name,
                  uint32_t pid);
void fixture_release(struct fixture *fixture, uint64_t inode, uint64_t handle);
/* Sends FORGET for all lookups of an inode. */
void fixture_forget(struct fixture *fixture, uint64_t inode);
int fixture_write(struct fixture *fixture, uint64_t inode, uint64_t handle, const char *text);
/* Reads a control file of a lock as the process `pid`, whose parent is `parent_pid` (0: none).
 * After an error the text is empty. */
int fixture_control(struct fixture *fixture, uint64_t lock, const char *name, uint32_t pid,
                    uint32_t parent_pid, char *ret_text, size_t size);
/* Gets the fencing token of a handle by ioctl. */
int fixture_token(struct fixture *fixture, uint64_t inode, uint64_t handle, uint64_t *ret_token);

#endif
