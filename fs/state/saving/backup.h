/*
 * A backup: what a new cluster needs of an old one, as lines of text. It has the settings of the
 * cluster, the locks and their settings, and the counter of tokens (rule C14). Of the claims, it
 * has only the manual ones. It has no history. The columns behind a path are the members that
 * description.h marks as kept, in the order of its rows.
 *
 *     lockfs-backup 1                                  the version of this format
 *     time 1766484000000                               when it was made, in ms since 1970
 *     settings 10000 500 100 50 1 60000 1              as struct settings_view; `away` and `fence`
 *                                                      come last, and may be missing if they are 0
 *     lock /backup 755 0 0 1 0 close 0                 path, mode, uid, gid, limit, ttl_ms,
 *                                                      release, delay_ms, and perhaps `unfenced`
 *     token 4711                                       the highest that was granted
 *     end 8c73e7a9a2a1b0cd                             a checksum of all that is above
 *
 * A backup shows the state after one entry of the log. One that release 0.9.0 has written may mix
 * several states, so its lines may contradict each other, and a lock may come before its parent.
 *
 * What is in file directories follows the locks:
 *
 *     file /files/d/pid plain 644 0 0 17664840000      path, type, mode, uid, gid, mtime in ns
 *     data 42\012                                      up to 4 KiB more of its content
 *     link /files/lock                                 a further name of it
 *
 * Manual claims follow these, in the order of their tokens:
 *
 *     manual /db web1.77 7 0 1766484000000 0 0 web1 ops freeze
 *         lock, file, token, uid, time of the grant, ms that are left (0: it has no time),
 *         whether it is a learner's, node, holder, reason, and its slot number if it has one
 *
 * Jobs come last, each followed by its runs:
 *
 *     job /nightly.lock 1 0 0 ... :day :UTC ...        path, whether its lock exists, numbers,
 *                                                      texts, and the numbers of each tally
 *     run 7 0 ... :web1 :nightly.sh :                  a run of that job: numbers, texts
 *     dropped 1766448000                               when the periods of dropped jobs had ended
 */
#ifndef FS_STATE_SAVING_BACKUP_H
#define FS_STATE_SAVING_BACKUP_H

#include "fs/base/text.h"
#include "fs/state/lock_table.h"

/* Where a backup is being written or read. All zeros at first. */
struct backup_cursor {
    uint32_t part;
    uint32_t lock; /* the slots of the last `lock`, `file`, `link` and `manual` lines */
    uint32_t file;
    uint32_t link;
    uint32_t manual;
    uint32_t offset; /* in the content of that file */
    uint64_t sum;    /* of the lines so far */
    uint64_t job;    /* the ids of the last `job` line, and of the last `run` line behind it */
    uint64_t run;
};

/* Adds the next line of a backup. False after the last one. The table must not change between
 * the first line and the last. */
bool backup_save(const struct lock_table *table, struct backup_cursor *cursor, int64_t wall_ms,
                 struct text *line);

/* The line that backup_read() has rendered last. All zeros at first. */
struct backup_reader {
    struct backup_cursor cursor;
    uint64_t offset;
    size_t len;
    char line[LIMIT_CONTROL_LINE_BYTES];
};

/* Fills `text` with the bytes of a backup from `offset` on, as far as there are any. */
void backup_read(const struct lock_table *table, struct backup_reader *reader, int64_t wall_ms,
                 uint64_t offset, struct text *text);

/* What was read of a backup. All zeros at first. */
struct backup_restoring {
    struct backup_cursor cursor;
    int64_t time_ms;   /* when it was made */
    uint64_t inode;    /* of the last `file` line; 0: it was left out */
    uint64_t left_out; /* lines that contradict earlier ones */
    bool is_whole;     /* the last line was read */
};

/* Restores the next line, with its newline, into a table that began empty. Returns false if the
 * line is not valid at this point; the table cannot be used then. */
bool backup_restore(struct lock_table *table, struct backup_restoring *restoring, struct span line);

/* The time, in ms since 1970, from which the clock is far enough above the tokens of a table. A
 * cluster that begins earlier must ignore the clock, and its tokens are ahead of it. */
int64_t backup_earliest_ms(const struct lock_table *table);

/* Makes a restored table the first state of a new cluster (rule C14). `ttl_max_ms` is the longest
 * time for which a node of the old cluster may still hold a claim; 0: none of them runs. The first
 * leader logs its own settings, as in any new cluster. */
void backup_begin_cluster(struct lock_table *table, const struct backup_restoring *restoring,
                          int64_t wall_ms, bool ignores_clock, uint32_t ttl_max_ms);
/* Records that `token` was granted after the backup was made. */
void backup_note_token(struct lock_table *table, uint64_t token);
/* Overrides the setting `fence`, which the new cluster otherwise keeps. */
void backup_set_fence(struct lock_table *table, enum fence_mode fence);

#endif
