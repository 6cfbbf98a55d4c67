/*
 * The data directory of a node. One daemon at a time uses it. It has an identity, a random number
 * from when it was made, by which other nodes recognize it.
 *
 *     lock      locked by the running daemon, like the directory itself; contains its pid
 *     host      see host_file.h
 *     identity  format version and identity, with a checksum
 *     original  when the file `identity` was created and written, which differs in a copy; and the
 *               machine-id(5), which differs in a clone of the whole disk. Or it says that the
 *               directory was rolled back
 *     tags      see base/machine_tags.h
 *     invited   a join has begun and not succeeded, so it begins no cluster, and does not go on
 *               with one of this node alone
 *     replacing `lockfs restore`, `recover` or `join --force` was confirmed and has not finished.
 *               A daemon that starts does not use the data, and waits for that command
 *     left-...  the cluster with this number was left by such a command, so a join token for it in
 *               the options is ignored
 *     abandoned-...   a folder with the data of an earlier cluster; nothing reads it
 *     unserved  a cluster has begun here and has not served yet, so its data may be deleted
 *     cluster   see membership/cluster.h
 *     holders   see fencer/fence_file.h
 *     restored, recovered   the backup with which the cluster began, see daemon/restore.c
 *     log-...   see wal.h
 *     snapshot-..., reserve   see snapshot_file.h
 */
#ifndef FS_STORE_DATA_DIR_H
#define FS_STORE_DATA_DIR_H

#include <stdbool.h>
#include <stddef.h>

#include "fs/base/machine_tags.h"

struct data_dir {
    int directory;
    int lock_file;
    uint64_t identity; /* not 0 */
    bool made;         /* created by this start, so tokens begin at 1 */
    bool has_log;
    bool is_invited;          /* the file `invited` is there */
    bool is_replacing;        /* the file `replacing` is there */
    bool is_in_use;           /* only after data_dir_peek(): another process has locked it */
    bool has_old_data;        /* a join that succeeds must move them away */
    bool discards_old_data;   /* set by the caller: delete lockfs's old files instead */
    bool is_of_other_machine; /* then it also counts as a copy */
    bool is_copy;        /* it was copied, or moved to another filesystem, and may be out of date */
    bool is_rolled_back; /* a copy whose log is known to be out of date */
    /* The locked file, if it is on a local filesystem, where its lock keeps other daemons out; else
     * 0. */
    uint64_t file_device;
    uint64_t file_inode;
};

/* Opens the directory, locks it, and reads its identity. Creates it, with its parents, if it does
 * not exist. Blocks. Returns 0, or a negative errno with a sentence in `message`: -EBUSY if another
 * daemon has locked it, -ENOTEMPTY if it has no identity but has foreign files. Unless
 * `why_not_new` is NULL, a new directory is refused with -ENOENT and that reason. */
int data_dir_open(const char *path, const char *why_not_new, char *message, size_t size,
                  struct data_dir *ret_data_dir);

/* Like data_dir_open(), but locks and changes nothing. A directory that is missing, or whose
 * identity is damaged, is no error: `identity` is then 0, and `directory` may be -1. */
int data_dir_peek(const char *path, char *message, size_t size, struct data_dir *ret_data_dir);

/* Makes the file `replacing`, and the directory if it is missing. It needs no lock. Returns 0, or a
 * negative errno with a sentence in `message`. */
int data_dir_begin_replacing(const char *path, char *message, size_t size);
bool data_dir_is_replacing(int directory);
/* Returns 0 or a negative errno. */
int data_dir_end_replacing(struct data_dir *data_dir);

/* The files `left-...`. These two need no lock. The first returns 0 or a negative errno. */
int data_dir_note_left(int directory, uint64_t cluster);
bool data_dir_has_left(int directory, uint64_t cluster);

/* Moves all files but the one named `keep` into a new folder "abandoned-...", and draws a new
 * identity. Returns 0, or a negative errno with a sentence in `message`. */
int data_dir_begin_anew(struct data_dir *data_dir, const char *path, const char *keep,
                        char *message, size_t size);

/* Like data_dir_open(), with a copy of the last server's `lock_file`, which has stayed locked.
 * Returns -ESTALE if that is not the file `lock` of this directory. The caller keeps its
 * descriptor. */
int data_dir_inherit(const char *path, int lock_file, char *message, size_t size,
                     struct data_dir *ret_data_dir);

/* Before each attempt to join a cluster: makes the file `invited`. The caller then sets a new
 * identity, since the machine may have been cloned after an earlier attempt. Refuses a directory
 * that cannot be written, and one that has data but no file `invited` yet. Changes nothing else, so
 * a join that fails loses nothing. Returns 0, or a negative errno with a sentence in `message`. */
int data_dir_begin_join(struct data_dir *data_dir, const char *path, char *message, size_t size);

/* Lets a forced join that was interrupted ask again as the same node, because the cluster may have
 * admitted that node and used the join token up. Replaces `attempt` by the one that the file
 * `invited` has for the same join token, or else stores it there. Other joins keep theirs. Returns
 * 0 or a negative errno. */
struct join_attempt {
    uint64_t cluster;
    uint64_t invitation;
    unsigned char secret[32]; /* the identity is its hash */
};
int data_dir_resume_join(const struct data_dir *data_dir, struct join_attempt *attempt);

/* When the node is admitted: moves old data into a new folder "abandoned-...", and stores the new
 * identity. Returns 0 or a negative errno. */
int data_dir_finish_join(struct data_dir *data_dir, const char *path);

/* Reads the tags of this machine. `is_first` says that it is the first node of its cluster. */
void data_dir_read_tags(const struct data_dir *data_dir, bool is_first,
                        char ret_tags[MACHINE_TAGS_BYTES]);

/* Deletes all files of lockfs, as far as it can. Only data_dir_close() may follow. */
void data_dir_discard(const struct data_dir *data_dir, const char *path);

/* While this is set, data_dir_open() deletes the data, and finds the directory new. Returns 0 or a
 * negative errno. */
int data_dir_set_unserved(const struct data_dir *data_dir, bool is_unserved);

/* The file `invited`. These two need no lock. The second returns 0 or a negative errno. */
bool data_dir_is_invited(int directory);
int data_dir_set_invited(int directory, bool is_invited);

/* The next start will not take the directory for a copy, unless this cannot be written. It changes
 * no field, so any thread may call it. */
void data_dir_store_original(const struct data_dir *data_dir);

/* Until data_dir_store_original(), each start finds the directory rolled back. Returns 0 or a
 * negative errno. */
int data_dir_mark_rolled_back(struct data_dir *data_dir);
/* Deletes the log and the snapshots. Returns 0 or a negative errno. */
int data_dir_drop_log(struct data_dir *data_dir, const char *path);

/* A process that will not serve calls this, so that nobody finds its pid in `lock` and signals it
 * later. */
void data_dir_erase_pid(const struct data_dir *data_dir);

/* Unlocks the directory. */
void data_dir_close(struct data_dir *data_dir);

#endif
