/* What saving and restoring a lock table share. */
#ifndef FS_STATE_SAVING_SNAPSHOT_H
#define FS_STATE_SAVING_SNAPSHOT_H

#include "fs/state/lock_table_internal.h"
#include "lockfs.pb.h"

/* The parts of a snapshot. */
enum snapshot_part {
    PART_TABLE = lockfs_SnapshotRecord_table_tag,
    PART_SESSIONS = lockfs_SnapshotRecord_session_tag,
    PART_LOCKS = lockfs_SnapshotRecord_lock_tag,
    PART_FILES = lockfs_SnapshotRecord_file_tag,
    PART_CLAIMS = lockfs_SnapshotRecord_claim_tag,
    PART_WAITERS = lockfs_SnapshotRecord_waiter_tag,
    PART_DELAYS = lockfs_SnapshotRecord_delay_tag,
    PART_RESULTS = lockfs_SnapshotRecord_result_tag,
    PART_MEMBERS = lockfs_SnapshotRecord_member_tag,
    PART_INODES = lockfs_SnapshotRecord_inode_tag,
    PART_DENTRIES = lockfs_SnapshotRecord_dentry_tag,
    PART_JOBS = lockfs_SnapshotRecord_job_tag,
    PART_RUNS = lockfs_SnapshotRecord_run_tag,
    PART_HISTORY = lockfs_SnapshotRecord_history_page_tag,
    PART_MANUALS = lockfs_SnapshotRecord_manual_tag,
    PART_HOLDERS = lockfs_SnapshotRecord_holder_tag,
    PART_END,
};

/* Parts come in the order of their numbers, with four exceptions: members follow the table,
 * results follow the sessions, manual claims the delays, and holders the dentries. */
uint32_t lock_table__part_after(uint32_t part);

/* snapshot_inodes.c. Saving returns false at the end of the part, restoring if the record is not
 * valid. */
bool lock_table__save_inode(const struct lock_table *table, struct lock_table_cursor *cursor,
                            lockfs_SnapshotInode *ret_message);
bool lock_table__save_dentry(const struct lock_table *table, struct lock_table_cursor *cursor,
                             lockfs_SnapshotDentry *ret_message);
bool lock_table__restore_inode(struct lock_table *table, struct lock_table_restoring *restoring,
                               const lockfs_SnapshotInode *message);
bool lock_table__restore_dentry(struct lock_table *table, const lockfs_SnapshotDentry *message);
/* After the last record: whether the inodes are complete, and form trees. */
bool lock_table__are_inodes_restored(const struct lock_table *table,
                                     const struct lock_table_restoring *restoring);

/* snapshot_holders.c, likewise. */
bool lock_table__save_holder(const struct lock_table *table, struct lock_table_cursor *cursor,
                             lockfs_SnapshotHolder *ret_message);
bool lock_table__restore_holder(struct lock_table *table, const lockfs_SnapshotHolder *message);

/* saved_jobs.c, likewise. */
bool lock_table__save_job(const struct lock_table *table, struct lock_table_cursor *cursor,
                          lockfs_SnapshotJob *to);
bool lock_table__save_run(const struct lock_table *table, struct lock_table_cursor *cursor,
                          lockfs_SnapshotRun *to);
bool lock_table__restore_job(struct lock_table *table, const lockfs_SnapshotJob *from);
bool lock_table__restore_run(struct lock_table *table, const lockfs_SnapshotRun *from);

/* snapshot_history.c, likewise. */
void lock_table__save_history(const struct history *history, lockfs_SnapshotHistory *ret_message);
bool lock_table__save_history_page(const struct history *history, struct lock_table_cursor *cursor,
                                   lockfs_SnapshotHistoryPage *ret_message);
bool lock_table__restore_history(struct history *history, const lockfs_SnapshotHistory *message);
bool lock_table__restore_history_page(struct history *history,
                                      const lockfs_SnapshotHistoryPage *message);

#endif
