/*
 * What each system call means for names, open files and ordinary files.
 *
 * An operation returns 0 if it has replied, or has submitted a command whose result will answer the
 * request. Otherwise it returns a negative errno, which requests__serve() sends as the reply.
 */
#ifndef FS_OPERATIONS_H
#define FS_OPERATIONS_H

#include "fs/control/control.h"
#include "fs/lockfiles/lockfiles.h"

/* A swap goes through these states in their order. */
enum swap_state {
    SWAP_NEW = 0,
    SWAP_SHOWS_LINK, /* the name of the lock is a symbolic link to its stand-in */
    SWAP_SHOWS_FILE, /* the kernel has read that link */
    SWAP_FOUND,      /* the kernel has looked up the stand-in, and has not used it yet */
};

/* A thread for which the name of a lock leads to its stand-in: directory_flock.c. */
struct swap {
    struct recent recent;
    enum swap_state state;
    uint64_t name; /* a hash of the lock above and of the name */
    uint64_t lock; /* from SWAP_SHOWS_FILE on */
    uint64_t until_ms;
    struct process process;
};

struct operations_part {
    struct recent_table swaps;
    uint64_t swaps_due_ms;       /* no swap ends earlier; 0: there is none */
    struct node_dirent *dirents; /* LIMIT_DIRENTS */
    char (*dirent_names)[LIMIT_NAME_BYTES];
};

/* An operation on a lock, a name in a lock, or a control file. */
typedef int operation_in_lock(struct requests *requests, const struct node_request *request);
/* An operation on the ordinary file `id`, or on a name in the ordinary directory `id`. */
typedef int operation_on_ordinary(struct requests *requests, const struct node_request *request,
                                  uint64_t id);

/* operations/ordinary_files.c */
operation_on_ordinary operations__lookup_ordinary;
operation_on_ordinary operations__getattr_ordinary;
operation_on_ordinary operations__getxattr_ordinary;
operation_on_ordinary operations__listxattr_ordinary;
operation_on_ordinary operations__readlink_ordinary;
operation_on_ordinary operations__read_ordinary;
operation_on_ordinary operations__open_ordinary;
operation_on_ordinary operations__rename_ordinary;
operation_on_ordinary operations__readdir_ordinary;
bool operations__is_closed_or_lost(const struct requests *requests, uint64_t number);

/* operations/restarted_calls.c */
/* Serves a request if it belongs to the second attempt of a call. Returns whether it did. */
bool operations__serve_restarted(struct requests *requests, const struct node_request *request);
/* Whether a request is the second CREATE of a call whose lockfile exists already. Such a request
 * needs no facts about its caller. */
bool operations__has_created(const struct requests *requests, const struct node_request *request);
void operations__restarts_tick(struct requests *requests);

/* operations/ordinary_changes.c */
/* Proposes a command for ordinary files, whose result answers the request. */
int operations__submit_change(struct requests *requests, const struct node_request *request,
                              struct command *command);
operation_on_ordinary operations__change_ordinary;
int operations__break_lockfile(struct requests *requests, const struct node_request *request,
                               uint64_t lock);
void operations__ordinary_applied(struct requests *requests, const struct command *command,
                                  const struct command_result *result, struct request *request);

/* operations/file_operations.c */
operation_in_lock operations__create;
operation_in_lock operations__open;
operation_in_lock operations__read;
operation_in_lock operations__write;
operation_in_lock operations__release;
operation_in_lock operations__flock;
operation_in_lock operations__setlk;
/* Whether one of these two would fail with EWOULDBLOCK by this node's lock table alone. */
bool operations__is_futile_try(const struct requests *requests, const struct node_request *request);
operation_in_lock operations__getlk;
/* Answers the F_GETLK that a TEST_LOCK describes. */
int operations__answer_test(struct requests *requests, uint32_t slot, const struct command *test);
operation_in_lock operations__fsync;
/* LOCKFS_IOC_FORCE, LOCKFS_IOC_REVOKE and LOCKFS_IOC_DEAD. */
operation_in_lock operations__force;
operation_in_lock operations__choose_signal;
operation_in_lock operations__get_token;
operation_in_lock operations__get_lease;
operation_in_lock operations__get_slot;
operation_in_lock operations__choose_ttl;
operation_in_lock operations__label;
operation_in_lock operations__stand_by;
/* Copies the structure of an ioctl, which has `size` bytes, and finds its open file. Fails with
 * ESTALE if the file has lost its claim, and with EOPNOTSUPP for a control file. The caller checks
 * the texts in the structure by text_from_array(). */
int operations__take_structure(struct requests *requests, const struct node_request *request,
                               void *ret_structure, size_t size, struct handle **ret_handle);
operation_in_lock operations__poll;

/* directory_flock.c */
/* Answers an OPENDIR of a lock whose caller wants to flock it. Returns a negative errno:
 * -ESTALE if a swap begins, and -ERESTART if the request lacks its submounts. */
int operations__open_to_flock(struct requests *requests, const struct node_request *request,
                              const struct lock_view *lock);
/* Whether a LOOKUP that has found `lock` is answered with the link to its stand-in. */
bool operations__shows_link(struct requests *requests, const struct node_request *request,
                            uint64_t lock);
/* Reads that link. Any other inode gets EINVAL. */
operation_in_lock operations__readlink_to_stand_in;
/* Whether a LOOKUP in `lock` is for its stand-in, and finds it even if it is free. */
bool operations__shows_stand_in(struct requests *requests, const struct node_request *request,
                                uint64_t lock);
/* Call this for each request that arrives. It ends a swap that has reached its file. */
void operations__follow_swap(struct requests *requests, const struct node_request *request);
void operations__swaps_tick(struct requests *requests);
/* Call this after a takeover, whose duration must not end a swap. */
void operations__resume_swaps(struct requests *requests);

/* operations/nesting.c */
operation_in_lock operations__nesting;

/* job_runs.c */
operation_in_lock operations__begin_run;
operation_in_lock operations__end_run;

/* operations/xattr.c */
operation_in_lock operations__getxattr;
operation_in_lock operations__listxattr;
operation_in_lock operations__get_role; /* LOCKFS_IOC_ROLE */
/* Whether a request is a GETXATTR for a job or for fences. It is answered without a linearizable
 * read, and so may be out of date. Only BEGIN_RUN decides whether a job runs. */
bool operations__asks_for_records(const struct node_request *request);

/* operations/manual_claims.c: LOCKFS_IOC_KEEP and LOCKFS_IOC_GIVE_BACK. */
operation_in_lock operations__manual;

/* operations/name_operations.c */
operation_in_lock operations__lookup;
operation_in_lock operations__getattr;
operation_in_lock operations__setattr;
operation_in_lock operations__mkdir;
operation_in_lock operations__rmdir;
operation_in_lock operations__unlink;
operation_in_lock operations__rename;
operation_in_lock operations__make_other;
operation_in_lock operations__readlink;
operation_in_lock operations__readdir;
/* Sets entry `at` of the reply to a READDIR. `next` is the position behind it. */
void operations__add_dirent(struct requests *requests, size_t at, struct span name, uint64_t ino,
                            enum node_file_type type, uint64_t next);
/* Entries with this id or a higher one were made after the listing began. */
uint64_t operations__end_of_list(const struct requests *requests,
                                 const struct node_request *request);
operation_in_lock operations__statfs;

/* operations/dirent_offsets.c */
/* A position in a directory is the id of the entry before it, with its kind from this bit on. */
enum { DIRENT_KIND_SHIFT = 60 };
/* The position at which a READDIR of the lock or ordinary directory with this id begins. */
uint64_t operations__list_position(const struct requests *requests,
                                   const struct node_request *request, uint64_t directory);
/* Answers a READDIR with the first `count` entries that were added, or with some of them. */
int operations__reply_dirents(struct requests *requests, const struct node_request *request,
                              size_t count);

#endif
