/*
 * The data directory of a node. One daemon at a time uses it. It has an identity, a random number
 * from when it was made, by which other nodes recognize it.
 *
 *     lock      locked by the running daemon, like the directory itself; contains its pid
 *     identity  format version and identity, with a checksum
 *     original  when the file `identity` was created and written, which differs in a copy
 *     invited   a join has begun and not succeeded, so it begins no cluster, and does not go on
 *               with one of this node alone
 *     cluster   see net/cluster.h
 *     promises  see daemon/promises.h
 *     restored, recovered   the backup with which the cluster began, see daemon/restore.c
 *     log-...   see wal.h
 *     snapshot-..., reserve   see snapshot_file.h
 */
#ifndef FS_STORE_DATA_DIR_H
#define FS_STORE_DATA_DIR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct data_dir {
    int directory;
    int lock_file;
    uint64_t identity; /* not 0 */
    bool made;         /* by this start, so tokens begin at 1 */
    bool has_log;
    bool is_invited;   /* the file `invited` is there */
    bool has_old_data; /* a join that succeeds must move them away */
    bool is_copy;      /* it was copied, or moved to another filesystem, and may be out of date */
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

/* Moves all files but the one named `keep` into a new folder "abandoned-...", and draws a new
 * identity. Returns 0, or a negative errno with a sentence in `message`. */
int data_dir_begin_anew(struct data_dir *data_dir, const char *path, const char *keep,
                        char *message, size_t size);

/* The same with a copy of the `lock_file` of the last server, which has stayed locked. -ESTALE if
 * that is not the file `lock` of this directory. The caller keeps its descriptor. */
int data_dir_inherit(const char *path, int lock_file, char *message, size_t size,
                     struct data_dir *ret_data_dir);

/* Before each attempt to join a cluster: makes the file `invited`, and draws a new identity, since
 * the machine may have been cloned after an earlier attempt. Refuses a directory with any data,
 * unless it has that file already. Changes nothing else, so a join that fails loses nothing.
 * Returns 0, or a negative errno with a sentence in `message`. */
int data_dir_begin_join(struct data_dir *data_dir, const char *path, char *message, size_t size);

/* When the node is admitted: moves old data into a new folder "abandoned-...", and stores the new
 * identity. Returns 0 or a negative errno. */
int data_dir_finish_join(struct data_dir *data_dir, const char *path);

/* The file `invited`. These two need no lock. The second returns 0 or a negative errno. */
bool data_dir_is_invited(int directory);
int data_dir_set_invited(int directory, bool is_invited);

/* From now on the directory does not count as a copy. If that cannot be written, the next start
 * finds it as this one did. */
void data_dir_mark_original(struct data_dir *data_dir);

/* For a process that will not serve: nobody may find its pid in `lock`, and signal it later. */
void data_dir_erase_pid(const struct data_dir *data_dir);

/* Unlocks the directory. */
void data_dir_close(struct data_dir *data_dir);

#endif
