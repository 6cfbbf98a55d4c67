/*
 * The filesystem as the programs on this node (the *callers*) see it: inodes, open files
 * (*handles*), and replies to the kernel.
 *
 * - A *claim* is one holder's hold on a lock, and its *token* identifies it. An *O_EXCL claim* is
 *   acquired by creating a file in a lock directory. A name without a claim is *free*.
 * - A claim is *reported* from the reply that grants it until the caller releases or loses it. A
 *   claim of this node's session that is in the lock table but not reported is *hidden*.
 * - A command is *in flight* from its proposal until this node applies it.
 * - An *ordinary file* is one outside lock directories, which behaves as on a shared disk.
 * - The *announcer* is a process that repeats removals on this machine to trigger inotify events.
 * - A *fence* is a row in the table from which the fencer process pauses or kills a holder's
 *   process tree.
 */
#ifndef FS_NODE_LOCAL_STATE_LOCAL_H
#define FS_NODE_LOCAL_STATE_LOCAL_H

#include "entry_points.h"
#include "fs/state/locks/conflict_queries.h"
#include "records.h"

/* inotify.c */
void local__announcements_layout(struct announcements *all, struct arena *arena,
                                 const struct node_limits *limits);
/* Starts tracking a lock directory, or a file in it, for inotify. Call it when the kernel has
 * looked the inode up, since a program may then watch it. `cached_ms` is how long the kernel may
 * cache a free name. Creating a file needs no call, because adding a watch causes a lookup. */
void local__note_found(struct requests *requests, uint32_t inode, uint32_t cached_ms);
/* Starts tracking an ordinary file for inotify. Call it for each reply that gives the kernel a
 * reference to one. */
void local__note_found_ordinary(struct requests *requests, const struct node_request *request,
                                const struct node_reply *reply);
/* Stops tracking an inode for inotify once the kernel has dropped all references. Call it after
 * tree_forget(). */
void local__note_forgotten(struct requests *requests, uint64_t number, uint64_t count);
/* These schedule inotify events that may be due because a file was closed, or because a claim has
 * ended. */
void local__note_closed(struct requests *requests, uint64_t number);
void local__note_claim_gone(struct requests *requests, const struct effect *effect);
/* Schedules inotify events for a removed or moved name. `kernel_knows` means that this node's
 * kernel requested the change. Even then a removal is announced if the kernel keeps the inode,
 * because the kernel may also know the file under its second inode number (TREE_ALIAS). */
void local__note_name_gone(struct requests *requests, enum name_change change, uint64_t id,
                           bool kernel_knows);
/* Schedules a check of all tracked inodes for missed removals. Call it when a snapshot has replaced
 * the lock table. */
void local__check_all_watchable(struct requests *requests);
/* Passes the announcements that are due to the announcer. Call it at the end of each step. */
void local__announcements_tick(struct requests *requests);
/* Returns the record of an inode if an announcement of this `kind` is in progress for it, and NULL
 * otherwise. */
struct watchable *local__find_announced(struct requests *requests, uint64_t number,
                                        enum announcement_kind kind);
void local__end_announcement(struct requests *requests, const struct watchable *file);

/* announcer_directory.c */
/* If a request concerns `.lockfs/announcer`, answers it and returns true. */
bool local__serve_announcer(struct requests *requests, const struct node_request *request);

/* busy_directories.c */
/* Whether a restarted unlink(2) of the kernel's inode `number` is committed, but has yet to return.
 */
bool local__kernel_will_unlink(const struct requests *requests, uint64_t number);
/* Whether callers of this node queue up to change lockfiles in the directory with this st_ino. */
bool local__is_busy_directory(const struct requests *requests, uint64_t ino);
/* Records that a change in the directory `id` is being answered, after which the kernel unlocks the
 * directory for the next caller. */
void local__note_directory_unlocked(struct requests *requests, uint64_t id);
/* Records that a thread wants to create or remove a lockfile with `command`, in order to detect
 * contention for the directory. */
void local__note_directory_use(struct requests *requests, uint32_t thread,
                               const struct command *command);
/* Decides whether the request's command, which is about to be proposed, waits for those of the
 * other callers that queue for its directory. */
bool local__collect_if_queued(struct requests *requests, const struct node_request *request,
                              const struct command *command);
/* Tells the session whether the commands that it has collected should go on waiting. */
void local__collecting_tick(struct requests *requests);

/* retried_call_records.c */
/* If the request creates or removes a lockfile in a contended directory, and its system call can be
 * restarted, saves the command for the second attempt and returns true. The request must then fail
 * with ESTALE, which makes the kernel restart the call. */
bool local__restart_if_busy(struct requests *requests, const struct node_request *request,
                            const struct command *command);
/* Returns the command that local__restart_if_busy() has saved. Its type is 0 if it was lost in a
 * live restart. */
struct command *local__prepared_command(const struct requests *requests,
                                        const struct restarted_call *call);
/* Changes the state of a restarted system call, and resets its timeout. */
void local__set_restart_state(struct requests *requests, struct restarted_call *call,
                              enum restart_state state);
/* Adjusts a reply before it is sent, and must be called for every reply. It tracks the progress of
 * restarted system calls, rewrites their replies, and keeps the kernel from caching the attributes
 * of a contended directory. */
void local__adapt_reply(struct requests *requests, struct node_reply *reply);
/* Returns the reply to a GETATTR of a restarted call's directory, for use once the call's command
 * has succeeded. */
struct node_reply local__directory_for_call(const struct restarted_call *call, uint32_t slot);

/* replies.c. The reply functions return 0, so an operation can end with `return
 * local__reply_done(...)`. */
int local__reply(struct requests *requests, const struct node_reply *reply);
void local__reply_error(struct requests *requests, uint32_t slot, int error);
int local__reply_done(struct requests *requests, uint32_t slot);
int local__reply_data(struct requests *requests, uint32_t slot, struct span data);
int local__reply_number(struct requests *requests, uint32_t slot, uint64_t number);
int local__reply_written(struct requests *requests, uint32_t slot, uint64_t bytes);
/* Reports success for an unlock whose release may not be committed yet. */
int local__reply_unlocked(struct requests *requests, uint32_t slot);
/* Adds a blocking request that has just arrived to the list `waits`. Its reply removes it again. */
void local__begin_wait(struct requests *requests, uint32_t slot);
int local__reply_attr(struct requests *requests, uint32_t slot, uint64_t number,
                      enum node_freshness freshness);
/* Replies with a directory entry that the kernel may cache for `valid_ms`, and increments the
 * inode's lookup count. */
int local__reply_entry(struct requests *requests, uint32_t slot, uint64_t number, uint32_t valid_ms,
                       enum node_freshness freshness);
/* Answers a request that has found or created the ordinary file `id`. For OPEN, OPENDIR and CREATE
 * it also opens a handle. On failure it returns a negative errno without replying. */
int local__reply_ordinary(struct requests *requests, const struct node_request *request,
                          uint64_t id);

/* attributes.c */
/* Whether a directory changes so often that approximate attributes may be shown for it: the current
 * time as its mtime, and a link count of 1. A node shows these if its read lease covers only
 * particular parts of the lock table, so that the lease need not cover the directory's entries
 * (rule C12). */
bool local__counts_as_busy(const struct requests *requests, const struct lock_view *lock);
/* Whether a directory for files may show the current time as its mtime while files in it are being
 * created or removed, so that a GETATTR need not wait for those changes. */
bool local__may_show_present(const struct requests *requests, uint64_t id);
/* For how much longer the attributes of a lock may be served without a linearizable read. */
uint32_t local__lock_attr_valid_ms(const struct requests *requests, enum node_freshness freshness);
/* Returns the mtime that a file with an O_EXCL claim shows now. */
int64_t local__claim_mtime_ms(const struct requests *requests, const struct kernel_inode *file);
/* Whether the owner, group and mode of a lock give the caller this right to the files in it. */
bool local__has_right(const struct lock_view *lock, const struct node_request *request,
                      enum node_right right);
enum node_file_type local__node_type(enum file_type type);
/* Gets the attributes for a FUSE inode number. Returns 0, or -ESTALE or -ENOENT if the lock or file
 * no longer exists. */
int local__attr(const struct requests *requests, uint64_t number, struct node_attr *ret_attr);
/* Converts bits of enum node_setattr to bits of enum command_attributes. */
uint32_t local__attributes_of(uint32_t valid);
/* Copies the mtime of a SETATTR into its command. */
void local__describe_mtime(const struct requests *requests, const struct node_request *request,
                           struct attribute_change *change);
int local__ordinary_attr(const struct requests *requests, uint64_t id, struct node_attr *ret_attr);
/* Whether the caller has permission to acquire the lock. The kernel checks this only when a file is
 * created, so the daemon checks it for a caller that locks an existing file. */
bool local__may_claim(const struct lock_view *lock, const struct node_request *request);
/* Whether the caller may use the handle for something that outlasts it, such as choosing a TTL or
 * keeping the claim (rule C19). In a lock directory every holder may. An ordinary file can be
 * locked with read permission alone, so there the caller must own it or be allowed to write it. */
bool local__may_write(const struct requests *requests, const struct node_request *request,
                      const struct handle *handle);
/* Returns the handle that holds the O_EXCL claim on a file, or NULL if this node has no such
 * claim. */
struct handle *local__own_handle(const struct requests *requests, const struct file_view *file);

/* inode_numbers.c: the st_ino of files whose name now belongs to another claim, and of control
 * files. */
uint64_t local__replaced_ino(const struct requests *requests, const struct kernel_inode *file);
/* Returns the st_ino of a lock's control file. If `control` is CONTROL_NONE, returns the st_ino of
 * the symbolic link that redirects to the lock's file `flock`. */
uint64_t local__control_ino(uint64_t lock, enum control control);

/* cached_names.c */
/* Counts a CREATE that has just opened a file. Returns how many milliseconds the kernel may cache
 * the name, which is 0 unless it is opened often. */
uint32_t local__cache_name(struct requests *requests, const struct handle *handle);
/* Counts an OPEN of a cached name, for which the kernel may have skipped the LOOKUP. */
void local__note_cached_open(struct requests *requests, const struct kernel_inode *file);
/* Whether an OPEN of a cached name must fail with ESTALE, which makes the kernel look the name up.
 * There are two such cases:
 * - The name is free, and the caller has no permission to create it.
 * - The name now has an O_EXCL claim, and the kernel has to check the permission bits of that
 *   claim's file. */
bool local__must_look_up(const struct requests *requests, const struct kernel_inode *file,
                         bool may_claim);
/* Stops treating a name as cached if stat(2), chmod(2) or a similar call reaches it while nobody
 * has it open. Returns true if the name is free. The request must then fail with ESTALE, which
 * makes the kernel look the name up. */
bool local__forget_cached_name(struct requests *requests, const struct node_request *request);

/* unlink_rights.c */
/* Remembers which process opened an O_EXCL claim, so that a later unlink by that process does not
 * remove the next holder's claim. Call it when the handle is closed, before its claims are
 * released. */
void local__note_closed_claim(struct requests *requests, const struct handle *handle);
/* Remembers the thread that acquired an O_EXCL claim, so that a second unlink by that thread does
 * not remove the next holder's claim. Call it when the holder unlinks the claim. */
void local__note_unlinked_claim(struct requests *requests, const struct node_request *request,
                                const struct handle *handle);
/* Describes the handle's O_EXCL claim in `needs`, so that the I/O layer can find out how a caller
 * is related to it. `needs->openers` gets the processes that have opened its file again. */
void local__describe_claim(const struct requests *requests, const struct handle *handle,
                           struct node_needs *needs);

/* Who unlinks a name in a lock directory. */
enum unlinker {
    UNLINKER_HOLDER,
    UNLINKER_LATE, /* a former holder, whose unlink is meant for a claim that has already ended */
    UNLINKER_OTHER,
    /* The node cannot see the caller or the claim's creator, or release 0.11.0 granted the claim
     * and did not record its origin. */
    UNLINKER_UNKNOWN,
};

/* Classifies the caller of an UNLINK in `lock`. `handle` holds the O_EXCL claim that has the name
 * now. It is NULL if there is no such claim on this node. */
enum unlinker local__judge_unlink(const struct requests *requests,
                                  const struct node_request *request, uint64_t lock,
                                  const struct handle *handle);

/* file_identity.c */
/* Returns the id under which the lock table knows the fcntl lock owner of a request. If several
 * files share one lock (rule C22), the same process has a different id for each of those files. */
uint64_t local__fcntl_owner(const struct node_request *request, const struct handle *handle);
/* When a link or rename gives an open file the name of an unlinked file, it can inherit the
 * unlinked file's lock (rule C22). If a locking request concerns such a file, this function moves
 * the request's handle to the inherited lock. */
void local__follow_lock(struct requests *requests, const struct node_request *request);
/* Returns how many milliseconds the kernel may cache the name of the lock in this inode slot.
 * Unless the result is 0, the inode remembers that name from now on. */
uint32_t local__cache_lock_name(struct requests *requests, struct requester requester,
                                uint32_t slot);
/* These return the negative errno for a request on a removed lock, or on a name in it. It is ESTALE
 * if the kernel should resolve the path again, and ENOENT otherwise. */
int local__error_of_removed(const struct requests *requests, const struct kernel_inode *inode);
int local__error_of_lookup_in_removed(const struct requests *requests,
                                      const struct kernel_inode *lock, struct span name);
/* Finds or creates the inode of the file that currently has this name. Returns its slot, or 0 if
 * there is no room. */
uint32_t local__make_file_inode(struct requests *requests, struct requester requester,
                                uint32_t name);
/* Returns the inode with this number, or NULL if the number is unknown. A file in a lock directory
 * and its name have separate inodes (tree.h). For such a file, the inode of the name is
 * returned. */
const struct kernel_inode *local__name_inode(const struct requests *requests, uint64_t number);
/* Whether a handle's file was created by an O_EXCL claim, and another O_EXCL claim has since taken
 * the file's name. Always false while the handle holds a claim. */
bool local__handle_is_replaced(const struct requests *requests, const struct handle *handle);
/* Copies `request` to `ret_request`. A file in a lock directory and its name have separate inodes
 * (tree.h). If the operation acts on the name, the copy refers to the name's inode instead of the
 * file's. Returns 0, or a negative errno if another file has that name by now. */
int local__find_names(const struct requests *requests, const struct node_request *request,
                      struct node_request *ret_request);
/* Sets `handle->file` to the file that currently has the name under which the handle was opened.
 * Returns false if there is no room for that file's inode. */
bool local__handle_attach_file(struct requests *requests, struct handle *handle);
/* The id of the ordinary file, or of the top directory of ordinary files, that has this inode
 * number. Returns 0 for any other number. */
uint64_t local__ordinary_inode(const struct requests *requests, uint64_t number);
/* Returns which set of reserved names applies in the directory with this inode number. */
enum names_place local__place(uint64_t number);
bool local__is_control_name(const struct requests *requests, uint64_t directory, struct span name);
/* Returns the control file that a request is about, or CONTROL_NONE. LOOKUP and CREATE select it by
 * name, and other requests by inode. */
enum control local__control_of(const struct requests *requests, const struct node_request *request);
/* Validates the name that a request would create, using names_check(). Returns 0 or a negative
 * errno, which is EEXIST for the name of a control file. */
int local__check_name(const struct requests *requests, const struct node_request *request,
                      bool refuse_hidden);

/* lost_locks.c */
/* Whether the caller or an ancestor has lost a lock on a file, and still has that descriptor open.
 * The nearest process decides: for example, a parent's loss is ignored if the caller itself holds a
 * lock on the file. */
bool local__has_lost_lock(const struct requests *requests, const struct node_request *request,
                          uint64_t lock, struct span name);
/* Like local__has_lost_lock(), for the file of a handle. */
bool local__has_lost_lock_of(const struct requests *requests, const struct node_request *request,
                             const struct handle *handle);
/* Whether a handle holds no claim, and the process that opened it has lost a lock on the same file
 * through another descriptor. */
bool local__shares_loss(const struct requests *requests, const struct handle *handle);
/* Whether the caller may mistake the current O_EXCL claim on `file` for its own, because the caller
 * or an ancestor has lost a claim on that name and still has it open. If the caller removed the
 * current claim, a third process could acquire the name while the current holder is still
 * working. */
bool local__acts_on_lost_claim(const struct requests *requests, const struct node_request *request,
                               uint64_t lock, const struct file_view *file);
/* For an unlink or rename, returns the handle through which the caller or an ancestor holds a lock
 * on the file, or 0. The command has no effect if that lock is lost before the command is
 * applied. */
uint64_t local__holder_of_moved(const struct requests *requests,
                                const struct node_request *request);
/* Finds the token that the control file `token` shows to a caller if it or an ancestor has a claim
 * in the lock (rule A4). Returns 1 and sets `ret_token`, or 0 if none of them has a claim, or
 * -ESTALE if the claim was lost and its descriptor is still open. */
int local__own_token(const struct requests *requests, const struct kernel_inode *lock,
                     const struct node_request *request, uint64_t *ret_token);
/* For an unlink, a rename or a read of `token`, adds the openers of handles that have lost the lock
 * to `needs`. If such an opener has exited, the caller may have inherited its descriptor, and is
 * treated as having lost the lock. */
void local__list_openers(const struct requests *requests, const struct node_request *request,
                         struct node_needs *needs);

/* changed_files.c */
/* The ordinary files that a request would change, move or remove, identified by the names under
 * which they are locked. A file that a rename replaces comes first. A SQLite journal counts as a
 * part of its database. */
struct changed_files {
    size_t count;
    struct changed_file {
        uint64_t lock;
        size_t name_len;
        char name[INODE_LOCK_NAME_BYTES];
    } files[2];
};
struct changed_files local__changed_files(const struct requests *requests,
                                          const struct node_request *request);

/* rename_lookups.c */
/* Records a LOOKUP that has found the ordinary file `id`. Returns the inode number for its
 * reply. */
uint64_t local__note_lookup(struct requests *requests, const struct node_request *request,
                            uint64_t id);
/* Call this for each request when it arrives. Any request other than LOOKUP ends its thread's
 * sequence of consecutive lookups. */
void local__end_lookup_sequence(struct requests *requests, const struct node_request *request);

/* fcntl_bytes.c. All ranges include their last byte. */
/* These give a record all bytes of a range, take all its bytes, and take those of a range. */
void local__set_fcntl_bytes(struct requests *requests, struct fcntl_record *record, uint64_t start,
                            uint64_t end);
void local__clear_fcntl_bytes(struct requests *requests, struct fcntl_record *record);
void local__cut_fcntl_bytes(struct requests *requests, struct fcntl_record *record, uint64_t start,
                            uint64_t end);
/* Charges the holes of a handle's records to its user after a live restart. */
void local__recount_holes(struct requests *requests, const struct handle *handle);
/* Advances `byte` to the record's first byte that is not below it. Returns false if none is. */
bool local__next_fcntl_byte(const struct requests *requests, const struct fcntl_record *record,
                            uint64_t *byte);
/* Whether the record has some bytes of a range. */
bool local__has_fcntl_bytes(const struct requests *requests, const struct fcntl_record *record,
                            uint64_t start, uint64_t end);

/* held_files.c */
/* Whether the lock `lock` is the lock `above`, or lies below it. */
bool local__is_at_or_below(const struct requests *requests, uint64_t lock, uint64_t above);
/* Whether the lock or ordinary directory `id` is on the path to a file that has a reported
 * claim. */
bool local__leads_to_claim(const struct requests *requests, uint64_t id);
/* Whether a name has a reported claim that is not lost, and whose lease lasts beyond `at_ms`. With
 * an `at_ms` of 0, a claim that is in doubt counts too. */
bool local__held_at(const struct requests *requests, uint64_t lock, struct span name,
                    uint64_t at_ms);

/* ancestors.c */
/* Returns the calling process (generation 0), its parent (1), and so on, or NULL beyond the last
 * known ancestor. */
const struct process *local__ancestor(const struct node_request *request, size_t generation);
/* Returns 0 if `process` is the caller, 1 if it is the caller's parent, and so on, or SIZE_MAX if
 * it is no ancestor. */
size_t local__generations_to(const struct node_request *request, const struct process *process);

/* pid_namespaces.c */
/* Whether an O_EXCL claim was created on another node or in another PID namespace. The caller may
 * then neither remove nor change it. */
bool local__is_foreign_claim(const struct requests *requests, const struct node_request *request,
                             const struct file_view *file);

/* unapplied_entries.c */
/* Examines the unapplied log entries up to `index`, and marks what they may change. Returns false
 * if this node lacks one of them or cannot predict its effect. */
bool local__mark_up_to(struct requests *requests, uint64_t index);
/* These three functions return whether an unapplied log entry may change, respectively:
 * - the claims or waiters of a lock;
 * - the file with the given name;
 * - any ordinary file.
 * They consider only the entries that local__mark_up_to() has examined. */
bool local__lock_may_change(const struct requests *requests, const struct lock_view *lock);
bool local__name_may_change(const struct requests *requests, uint64_t lock, struct span name);
bool local__files_may_change(const struct requests *requests);
/* Like local__lock_may_change(), but ignores what entries for other locks may do to its waiters. */
bool local__lock_is_addressed(const struct requests *requests, const struct lock_view *lock);
/* Whether an unapplied log entry may change the ordinary file or directory `id`, one of its names,
 * or, for a directory, one of its entries. Only the log entries that local__mark_up_to() has
 * examined are considered. */
bool local__inode_may_change(const struct requests *requests, uint64_t id);
/* Like local__inode_may_change(), but ignores the creation and removal of known plain files in a
 * directory. These change only its listing and timestamps, and local__name_may_change() covers
 * their names. */
bool local__inode_itself_may_change(const struct requests *requests, uint64_t id);

/* visible_claims.c */
/* Whether this node knows, without asking others, that it has applied all that is committed. */
bool local__is_fresh(const struct requests *requests);
/* Whether a claim of this session is in the lock table although no caller has it. Either the caller
 * has released or lost it, or the grant has not been reported yet. */
bool local__is_hidden(const struct requests *requests, const struct claim_view *claim);
/* Whether a claim on the name, or anywhere in the lock if `name` is empty, may be hidden. False
 * positives are possible. */
bool local__may_hide(const struct requests *requests, uint64_t lock, struct span name);
/* Whether the lock may have a claim that is visible to callers. False positives are possible. */
bool local__may_be_held(const struct requests *requests, uint64_t lock);
/* Whether this node's commands in flight may release or downgrade a claim that competes with claims
 * on this name. False positives are possible. */
bool local__may_give_back(const struct requests *requests, uint64_t lock, struct span name);
/* Whether this node knows for certain that a claim on `name` in this mode cannot be granted now to
 * a caller that holds no claim. If so, an O_EXCL request is refused without proposing a command. */
bool local__is_taken(const struct requests *requests, uint64_t lock, struct span name,
                     enum claim_mode mode);
/* Whether the command may end a conflicting claim whose lease has expired, and which its holder
 * could otherwise still resume. Only the leader knows for certain (rule C3). */
bool local__may_end_expired(const struct requests *requests, const struct command *command);
/* Whether commands are in flight that may end all claims of the handle. Other nodes may apply them
 * before this node does. */
bool local__may_be_releasing(const struct requests *requests, const struct handle *handle);
/* Finds the file that has a name now, as callers of this node see it: hidden claims do not count.
 * Returns false if the name is free. */
bool local__visible_file(const struct requests *requests, uint64_t lock, struct span name,
                         struct file_view *ret_view);
/* Like local__visible_file(), for the name with this inode. If it returns false, it sets
 * `ret_file->create_token` to 0. */
bool local__find_file(const struct requests *requests, uint32_t name, struct file_view *ret_file);
/* Whether callers of this node see a claim of the lock table. */
bool local__visible_claim(const struct requests *requests, const struct claim_view *view);
/* Whether the claim was reported to a caller on this node, which has neither released nor lost
 * it. */
bool local__has_claim(const struct requests *requests, const struct claim_view *view);
/* Whether new claims and lockfiles are refused, because this node is being stopped or removed. */
bool local__refuses_claims(const struct requests *requests);
/* Whether reads may be served from this node's lock table: the session has begun, and the table is
 * not known to differ from that of the other nodes. */
bool local__may_show_table(const struct requests *requests);

/* reported_grants.c */
/* What has happened in the lock table to a handle's reported claims. A revoked claim ends when this
 * node confirms that it has notified the holder. */
struct losses {
    bool ended;
    bool revoked;
};
/* Records that a grant is being reported to the handle's caller. */
void local__note_reported(struct requests *requests, struct handle *handle,
                          const struct effect *claim);
/* The key of the indexes that find fcntl claims and fcntl requests by their file and owner. */
uint64_t local__owner_hash(uint32_t inode, uint64_t owner);
/* Returns the record of a reported fcntl claim, or NULL if there is none. */
struct fcntl_record *local__find_fcntl(const struct requests *requests, uint32_t inode,
                                       uint64_t owner, uint64_t token);
/* Whether this owner has any reported fcntl claim on the file. */
bool local__holds_fcntl(const struct requests *requests, uint32_t inode, uint64_t owner);
/* Whether the fcntl claim `token`, which results from a conversion, replaces all or part of a
 * claim that is still recorded as reported. */
bool local__knew_replaced(const struct requests *requests, const struct handle *handle,
                          uint64_t owner, uint64_t token);
/* Whether a struct fcntl_record is available, apart from those that unanswered requests have
 * reserved. */
bool local__has_room_for_fcntl(const struct requests *requests);
/* Finds a reported fcntl claim that an UNLOCK of this range would end, and that has not yet used
 * the log space reserved for its release. Returns NULL if there is none. */
struct fcntl_record *local__fcntl_within(const struct requests *requests, uint32_t inode,
                                         uint64_t owner, uint64_t start, uint64_t end);
/* Records a proposed UNLOCK in the struct fcntl_record of each claim that it affects. This is
 * needed because other nodes may apply the UNLOCK before this node does. */
void local__note_fcntl_unlock(struct requests *requests, uint32_t inode,
                              const struct command *unlock);
/* Whether an unlock of this range concerns bytes that the owner has not asked to unlock before. */
bool local__holds_fcntl_within(const struct requests *requests, uint32_t inode, uint64_t owner,
                               uint64_t start, uint64_t end);
/* Drops the records of the claims that an unlock of this range has left without bytes. Call it if
 * the unlock is answered before its commit. */
void local__forget_unlocked_fcntl(struct requests *requests, uint32_t inode, uint64_t owner,
                                  uint64_t start, uint64_t end);
/* After an fcntl UNLOCK was refused, restores the bytes, the fences and the reserved log space of
 * the claims that it would have changed. */
void local__note_unlock_refused(struct requests *requests, const struct command *unlock);
/* Whether the lock table has ended or revoked a claim that callers still rely on, because the loss
 * has not been reported to them. */
bool local__has_unreported_loss(const struct requests *requests, const struct handle *handle);
/* Whether the owner's reported claims still cover every byte of `record` in the lock table. */
bool local__holds_all_bytes(const struct requests *requests, const struct fcntl_record *record);
/* Whether the claim in an effect of the lock table is currently reported to the handle's caller. */
bool local__is_reported(const struct requests *requests, const struct handle *handle,
                        const struct effect *claim);
/* Whether the handle has claims whose lease has run out, so that this node cannot know whether they
 * are still valid. */
bool local__is_in_doubt(const struct requests *requests, const struct handle *handle);
/* Stores `token` in `member`, which is the handle's `create.token` or `flock.token`, and updates
 * the number of claims that are charged to the handle's user. */
void local__set_token(struct requests *requests, struct handle *handle, uint64_t *member,
                      uint64_t token);
/* Iterates over an owner's fcntl records on a file. Pass 0 as `slot` for the first. Returns the
 * next slot, or 0 at the end. */
uint32_t local__next_fcntl(const struct requests *requests, uint32_t inode, uint64_t owner,
                           uint32_t slot);
/* Frees the record of a reported fcntl claim. Call local__handle_changed() afterwards. */
void local__forget_fcntl(struct requests *requests, struct handle *handle, uint32_t slot);
/* Iterates over the fcntl records of a process for which the kernel may never send a FLUSH. Pass 0
 * as `after` for the first. Records with the same file and owner as `after` are skipped. Returns a
 * slot, or 0 at the end. */
uint32_t local__next_unflushed_of(const struct requests *requests, const struct process *process,
                                  uint32_t after);
/* Removes the record of a reported claim. Returns false if there was none, because the claim was
 * never reported or has already been released. */
bool local__forget_claim(struct requests *requests, struct handle *handle,
                         const struct effect *effect);
/* Checks whether the lock table has ended or revoked any reported claim of the handle. */
struct losses local__losses_of(const struct requests *requests, const struct handle *handle);
/* Returns the handle that holds the claims on which `handle` relies. Normally that is `handle`
 * itself. If a process used `handle` for an fcntl lock on bytes that it already held through
 * another handle, the result is that other handle. */
struct handle *local__holding_handle(const struct requests *requests, const struct handle *handle);
/* Returns the number of the handle whose claim protects a write through `handle`, as
 * local__holding_handle() finds it, or 0 if there is no such claim. */
uint64_t local__write_holder(const struct requests *requests, const struct handle *handle);

/* claims_by_process.c */
/* Records that this process asks for a claim through the handle. */
void local__handle_set_locker(struct requests *requests, struct handle *handle,
                              const struct process *process);
/* Returns a process's fencing token in a lock, or 0 if it has none. That is the largest token among
 * the claims that the process holds, or has lost without closing the file. Claims that the process
 * has released count too, as long as it has held some claim in the lock ever since. `ret_lost` says
 * whether the token's claim was lost. */
uint64_t local__token_of(const struct requests *requests, uint64_t lock,
                         const struct process *process, bool *ret_lost);
/* Iterates over those handles of a process that hold or have lost a claim in `lock`. USER_OPENER
 * selects the handles that the process opened, and USER_LOCKER those that it locked but did not
 * open. `last` is the previous result, or NULL to begin. Returns NULL at the end. */
const struct handle *local__next_handle_of(const struct requests *requests, uint64_t lock,
                                           const struct process *process, enum handle_user user,
                                           const struct handle *last);
/* Whether a process that holds a claim in the lock has this token. */
bool local__is_token_of_holder(const struct requests *requests, uint64_t lock, uint64_t token);
/* Updates the indexes by process, token and name. Call it whenever the claims of a handle have
 * changed. */
void local__handle_changed(struct requests *requests, struct handle *handle);
/* Emits NODE_ACTION_ON_LOSS, which registers with the I/O layer the signal to send if the handle
 * loses a claim. */
void local__emit_on_loss(struct requests *requests, const struct handle *handle);

/* open_files.c */
/* Gets the ordinary file that a handle has open. Returns false for any other kind of handle. */
bool local__file_of_handle(const struct requests *requests, const struct handle *handle,
                           struct inode_view *ret_file);
/* Returns the handle with this number, or NULL if it no longer exists. */
struct handle *local__handle(const struct requests *requests, uint64_t number);
/* Creates an open handle, which pins the inode. Returns NULL if there is no room, or if the quota
 * of the requester, who becomes the handle's opener, is used up. */
struct handle *local__handle_open(struct requests *requests, struct requester requester,
                                  enum handle_type type, uint32_t inode);
/* Returns the requester who has opened the handle. */
struct requester local__opener_of(const struct handle *handle);
/* Changes `handle->claims`, and asserts that the transition is allowed. */
void local__set_claims_state(struct handle *handle, enum claims_state state);
/* Moves a handle that holds nothing to HANDLE_CLOSED. It proposes nothing, and does not free the
 * handle. */
void local__handle_abandon(struct requests *requests, struct handle *handle);
/* Frees a handle if it is closed and not in use. */
void local__handle_drop_unused(struct requests *requests, struct handle *handle);
/* Like local__handle_drop_unused(), but ignores the claim `token`. This is needed in the callback
 * for the end of a claim, during which the claim is still in the lock table. */
void local__handle_drop_ignoring(struct requests *requests, struct handle *handle, uint64_t token);
/* Whether the lock table has a claim of the handle, hidden or not. */
bool local__holds_in_table(const struct requests *requests, const struct handle *handle);
/* Whether the lock table has a waiter of the handle. */
bool local__waits_in_table(const struct requests *requests, const struct handle *handle);
/* Whether the handle has a claim or a waiter in the lock table, or a command in flight. */
bool local__handle_in_use(const struct requests *requests, const struct handle *handle);
/* Whether the handle has a claim that was reported to its caller. */
bool local__handle_holds(const struct handle *handle);
/* Sets the inode by which the kernel knows an open file, and pins it. */
void local__handle_set_file(struct requests *requests, struct handle *handle, uint32_t file);
/* Wakes callers that poll the open file. */
void local__wake_pollers(struct requests *requests, const struct handle *handle);

/* quotas.c */
void local__quota_layout(struct requests *requests, struct arena *arena,
                         const struct node_limits *limits);
/* Logs the quota refusals that rate limiting has held back, once their time has come. */
void local__quota_tick(struct requests *requests);
/* Counts and logs that the lock table has refused a command of this node, because its user's quota
 * in `pool` is used up. */
void local__note_table_refusal(struct requests *requests, const struct command *command,
                               enum table_pool pool);
/* The name of a resource in control files and metrics. */
const char *local__resource_label(enum node_resource what);
/* Adds the lines of `.lockfs/users` that follow `key`, and advances the key. Returns false at the
 * end. */
bool local__next_user(const struct requests *requests, uint64_t *key, struct text *lines);
/* Asks the kernel to forget unused inodes if many inodes are allocated, if an attempt to
 * allocate an inode was refused, or if the number of open files has fallen from a peak. */
void local__trim_inodes(struct requests *requests);
/* Checks the requester's quota. Returns true if it allows `count` more of a resource, and
 * otherwise counts and logs the refusal. */
bool local__admit(struct requests *requests, struct requester requester, enum node_resource what,
                  uint32_t count);
/* Resets the users' quotas of commands after the session has ended. Only the requests that wait for
 * a linearizable read remain charged. */
void local__recount_commands(struct requests *requests);

/* lock_paths.c */
/* Returns a hash of an ordinary file's current path. `name` is the internal name under which the
 * file is locked. Returns 0 for any other kind of name. */
uint64_t local__path_hash(const struct requests *requests, uint64_t lock, struct span name);

/* notices.c */
/* Logs a notice about a file, with its path. Overwrites requests->data. */
void local__notice(struct requests *requests, const struct node_notice *notice, uint64_t lock,
                   struct span name);
/* Logs that a directory was opened as if to flock it, and returns the negative errno. */
int local__refuse_directory_lock(struct requests *requests, const struct node_request *request,
                                 uint64_t lock, struct span name);
/* Logs that a file was to be changed without a claim, and returns the negative errno. */
int local__refuse_write(struct requests *requests, const struct kernel_inode *name,
                        const struct process *process);
/* Logs that link, symlink, mknod or rename was refused, if `directory` is a lock that cannot have
 * ordinary files. */
void local__notice_refused_name(struct requests *requests, const struct node_request *request,
                                uint64_t directory, struct span name);

/* claim_fences.c */
/* Why a claim that is granted now gets no fence. */
enum fence_exemption {
    EXEMPT_NOT = 0,
    EXEMPT_NO_FENCER,
    EXEMPT_SETTING,
    EXEMPT_ON_LOSS,
    EXEMPT_INVISIBLE, /* the holder is outside the daemon's PID namespace */
};
enum fence_exemption local__fence_exemption(const struct requests *requests,
                                            const struct handle *handle);
/* Whether no fencer runs, although `caller` would be fenced as a holder in this lock. */
bool local__lacks_fencer(const struct requests *requests, uint64_t lock,
                         const struct process *caller);
/* The same for a claim that `caller` requests through an open file. */
bool local__handle_lacks_fencer(const struct requests *requests, const struct handle *handle,
                                const struct process *caller);
/* Logs that a lock is refused for that reason, and returns the error. */
int local__refuse_without_fencer(struct requests *requests);
struct fence_open_file local__describe_open_file(const struct requests *requests,
                                                 const struct handle *handle);
/* Updates the fencer's record of an open file. Call it when the file is opened or closed, or when
 * another process locks it. */
void local__publish_open_file(struct requests *requests, const struct handle *handle);
/* Takes a reference to a fence for a reported claim. Returns its row, or 0 if the claim is not
 * fenced. */
uint32_t local__fence_claim(struct requests *requests, const struct handle *handle, uint64_t token);
/* The cursor of local__next_fence_of(). Initialize it to zeros. */
struct fence_walk {
    uint32_t steps;
    uint32_t record;
};
/* Iterates over a handle's fenced claims. Returns a pointer to the next claim's fence row, or NULL
 * at the end. */
uint32_t *local__next_fence_of(const struct requests *requests, struct handle *handle,
                               struct fence_walk *walk);
/* Shortens the lease in all fences of a handle after the handle's TTL has decreased. Every fence is
 * affected, because a handle loses all its claims together. */
void local__shorten_fences_of(struct requests *requests, struct handle *handle);
/* Drops the references that a handle's claims have to their fences. */
void local__leave_fences_of(struct requests *requests, struct handle *handle);
/* Does the same for the one claim of the handle whose fence is in `*row`. */
void local__leave_fence(struct requests *requests, const struct handle *handle, uint32_t *row);
/* Recreates the fences of a handle. Call it after LOCKFS_IOC_ON_LOSS, which changes how the handle
 * is fenced. */
void local__renew_fences(struct requests *requests, struct handle *handle);
/* Orders the fencer to kill all holders of the handle's claims. Returns true if it has yet to
 * confirm a kill. */
bool local__kill_holders(struct requests *requests, struct handle *handle, enum fence_cause cause);

/* Finding the handles that need attention (handle_summaries.c) */

/* Includes the handle in the next review. Call this whenever its claims, fences or deadline change.
 * While any claim is in doubt or withheld, the next step begins with that review. */
void local__review_handle(struct requests *requests, const struct handle *handle);
/* Stores the result of a review for a slot that local__next_handle_where() has returned. */
void local__set_summary(struct requests *requests, uint32_t slot, struct handle_summary summary);
/* Returns the combined summary of all handles. */
struct handle_summary local__summary_of_all(const struct requests *requests);
/* A filter that accepts a summary must also accept its combination with any other. */
typedef bool summary_filter(const struct requests *requests, const struct handle_summary *summary);
/* Iterates over the slots of the handles that match or have changed, some of which may be free.
 * `after` is the previous result, or 0 to begin. Returns 0 at the end. */
uint32_t local__next_handle_where(const struct requests *requests, summary_filter *matches,
                                  uint32_t after);

#endif
