/*
 * The implementations of the filesystem operations, both for lock directories and for ordinary
 * files.
 *
 * An operation returns 0 if it has replied, or has submitted a command whose result will answer the
 * request. Otherwise it returns a negative errno, which requests__serve() sends as the reply.
 *
 * A *redirect* makes a program that opens a lock directory in order to flock it get the regular
 * file `flock` in that directory instead. A *restarted call* is an open(2) or unlink(2) that the
 * node makes the kernel attempt twice, so that it waits for its commit without locking the
 * directory.
 */
#ifndef FS_NODE_OPERATIONS_OPERATIONS_H
#define FS_NODE_OPERATIONS_OPERATIONS_H

#include "fs/node/control/control.h"
#include "fs/node/lockfiles/lockfiles.h"

/* A redirect goes through these states in order. */
enum redirect_state {
    REDIRECT_NEW = 0,
    REDIRECT_LINK,  /* the lock's name appears as a symbolic link to its file `flock` */
    REDIRECT_FILE,  /* the kernel has read the symbolic link */
    REDIRECT_FOUND, /* the kernel has looked up `flock`, but has not used it yet */
};

/* A redirect in progress. For one thread, the name of a lock directory leads to the file `flock` in
 * it. */
struct redirect {
    struct recent recent;
    enum redirect_state state;
    uint64_t name; /* a hash of the parent's id and the lock's name */
    uint64_t lock; /* the lock's id, once the symbolic link has been read */
    uint64_t until_ms;
    struct process process;
};

struct operations_part {
    struct recent_table redirects;
    uint64_t redirects_due_ms;   /* no redirect times out before this; 0 if there is none */
    struct node_dirent *dirents; /* buffer for a READDIR reply of up to LIMIT_DIRENTS entries */
    char (*dirent_names)[LIMIT_NAME_BYTES];
};

/* An operation on a lock, a name in a lock, or a control file. */
typedef int operation_in_lock(struct requests *requests, const struct node_request *request);
/* An operation on the ordinary file `id`, or on a name in the ordinary directory `id`. */
typedef int operation_on_ordinary(struct requests *requests, const struct node_request *request,
                                  uint64_t id);

/* ordinary_files.c */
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

/* retried_calls.c */
/* If a request belongs to the second attempt of a restarted call, serves it and returns true. */
bool operations__serve_restarted(struct requests *requests, const struct node_request *request);
/* Whether a request is the second CREATE of a restarted call whose lockfile has already been
 * created. Such a request needs no facts from /proc about its caller. */
bool operations__has_created(const struct requests *requests, const struct node_request *request);
void operations__restarts_tick(struct requests *requests);

/* ordinary_changes.c */
/* Proposes a command for ordinary files, whose result answers the request. */
int operations__submit_change(struct requests *requests, const struct node_request *request,
                              struct command *command);
operation_on_ordinary operations__change_ordinary;
int operations__break_lockfile(struct requests *requests, const struct node_request *request,
                               uint64_t lock);
/* Handles the result of this node's command for ordinary files. `request` is NULL if nobody waits
 * for it. */
void operations__ordinary_applied(struct requests *requests, const struct command *command,
                                  const struct command_result *result, struct request *request);

/* file_operations.c */
operation_in_lock operations__create;
operation_in_lock operations__open;
operation_in_lock operations__read;
operation_in_lock operations__write;
operation_in_lock operations__release;
operation_in_lock operations__flock;
operation_in_lock operations__setlk;
/* Whether a non-blocking FLOCK or SETLK would fail with EWOULDBLOCK according to this node's lock
 * table alone. */
bool operations__is_futile_try(const struct requests *requests, const struct node_request *request);
operation_in_lock operations__getlk;
/* Answers an F_GETLK from the lock table. The TEST_LOCK command `test` describes the lock that is
 * asked about. */
int operations__answer_test(struct requests *requests, uint32_t slot, const struct command *test);
operation_in_lock operations__fsync;
/* Breaks claims or lockfiles: LOCKFS_IOC_FORCE, LOCKFS_IOC_REVOKE and LOCKFS_IOC_DEAD. */
operation_in_lock operations__force;
/* These serve the following ioctls on an open file, in this order: LOCKFS_IOC_ON_LOSS chooses the
 * signal to send when the claim is lost. _TOKEN, _LEASE and _SLOT return the claim's token,
 * remaining lease and slot number. _TTL and _LABEL set the TTL and the label of future claims.
 * _STANDBY excludes future waits from reports of long waits. */
operation_in_lock operations__choose_signal;
operation_in_lock operations__get_token;
operation_in_lock operations__get_lease;
operation_in_lock operations__get_slot;
operation_in_lock operations__choose_ttl;
operation_in_lock operations__label;
operation_in_lock operations__stand_by;
/* Copies the argument of an ioctl, a struct of `size` bytes, and finds the handle on which the
 * ioctl was called. Fails with ESTALE if the handle has lost its claim, and with EOPNOTSUPP for a
 * control file. The caller must validate any strings in the struct with text_from_array(). */
int operations__take_structure(struct requests *requests, const struct node_request *request,
                               void *ret_structure, size_t size, struct handle **ret_handle);
operation_in_lock operations__poll;

/* directory_flock.c */
/* Handles an OPENDIR of a lock directory that the caller wants to flock. Always returns a negative
 * errno. -ESTALE starts a redirect, and -ERESTART asks the I/O layer to retry with the list of
 * submounts. */
int operations__open_to_flock(struct requests *requests, const struct node_request *request,
                              const struct lock_view *lock);
/* Whether a LOOKUP that has found `lock` must be answered with the symbolic link of a redirect. */
bool operations__shows_link(struct requests *requests, const struct node_request *request,
                            uint64_t lock);
/* Serves READLINK for the symbolic link of a redirect. Any other inode gets EINVAL. */
operation_in_lock operations__readlink_redirect;
/* Whether a LOOKUP in `lock` is a redirected thread's lookup of `flock`, which must succeed even if
 * nobody holds that name. */
bool operations__shows_lock_file(struct requests *requests, const struct node_request *request,
                                 uint64_t lock);
/* Call this for each request that arrives. It ends the calling thread's redirect once the thread
 * uses the file `flock`. */
void operations__follow_redirect(struct requests *requests, const struct node_request *request);
void operations__redirects_tick(struct requests *requests);
/* Restarts the timeouts of all redirects after a live restart, whose duration must not count
 * against them. */
void operations__resume_redirects(struct requests *requests);

/* nesting.c */
operation_in_lock operations__nesting;

/* job_runs.c */
operation_in_lock operations__begin_run;
operation_in_lock operations__end_run;

/* xattr.c */
operation_in_lock operations__getxattr;
operation_in_lock operations__listxattr;
/* LOCKFS_IOC_ROLE: is the file a lockfile, unnamed, or neither? */
operation_in_lock operations__get_role;
/* Whether a request is a GETXATTR that asks for the state of a job or of fencing. It is answered
 * without a linearizable read, and so may be out of date. That cannot make a job run twice, because
 * only the BEGIN_RUN command decides whether a job runs. */
bool operations__asks_for_records(const struct node_request *request);

/* manual_claims.c: creates or renews a manual claim (LOCKFS_IOC_KEEP), or releases it
 * (LOCKFS_IOC_GIVE_BACK). */
operation_in_lock operations__manual;

/* name_operations.c */
operation_in_lock operations__lookup;
operation_in_lock operations__getattr;
operation_in_lock operations__setattr;
operation_in_lock operations__mkdir;
operation_in_lock operations__rmdir;
operation_in_lock operations__unlink;
operation_in_lock operations__rename;
/* Refuses link, symlink and mknod, which a lock directory does not support. */
operation_in_lock operations__make_other;
operation_in_lock operations__readlink;
operation_in_lock operations__readdir;
/* Sets entry `at` of the reply to a READDIR. `next` is the directory position after that entry. */
void operations__add_dirent(struct requests *requests, size_t at, struct span name, uint64_t ino,
                            enum node_file_type type, uint64_t next);
/* Returns the id at which a listing stops. Entries with this id or a higher one were created after
 * the listing began. */
uint64_t operations__end_of_list(const struct requests *requests,
                                 const struct node_request *request);
operation_in_lock operations__statfs;

/* dirent_offsets.c */
/* A position in a directory is the id of the preceding entry, with the kind of that entry stored
 * from this bit upwards. */
enum { DIRENT_KIND_SHIFT = 60 };
/* The position at which a READDIR of the lock or ordinary directory with this id begins. */
uint64_t operations__list_position(const struct requests *requests,
                                   const struct node_request *request, uint64_t directory);
/* Answers a READDIR with the first `count` entries that were added, or with fewer if their offsets
 * cannot share one reply. */
int operations__reply_dirents(struct requests *requests, const struct node_request *request,
                              size_t count);

#endif
