/* Where a lock is: what a path of the command line means. */
#ifndef LOCK_PATH_H
#define LOCK_PATH_H

#include "client-tools/base/tool.h"
#include "node_status.h"

/* An ordinary directory has no control files, so a bind mount of it does not show those of its
 * locks. */
enum lock_path_route {
    ROUTE_DIRECT,
    ROUTE_BY_WHOLE, /* the path is in such a mount, and the lock path in a mount of the whole tree
                     */
    ROUTE_IN_PART,  /* both are in such a mount: files can be locked, but not listed */
};

/* Where a lock is: either a directory whose limit is a number, or a file in a directory. */
struct lock_path {
    char directory[PATH_MAX]; /* absolute, without symbolic links */
    char file[NAME_MAX + 1];  /* empty: the lock is the directory */
    bool unlimited;           /* each file of `directory` is a lock of its own */
    bool was_looked_up;       /* the lookup of the path has found it, or has failed with ENOENT */
    bool is_in_root;          /* `directory` is known to be the root of a lockfs */
    enum lock_path_route route;
    uint64_t inode; /* of `directory` if the path has named it, else 0 */
};

/* Resolves a path, which must be on a lockfs. A file need not exist. Returns 0 or an exit code. */
int lock_path_find(const char *path, struct lock_path *ret_lock_path, struct failure *ret_failure);
/* Whether its file has a name that no claim can have. */
bool lock_path_is_reserved(const struct lock_path *lock_path);
/* Returns an exit code if the file name is reserved, else 0. */
int lock_path_refuse_reserved(const char *path, const struct lock_path *lock_path,
                              struct failure *ret_failure);
/* Returns an exit code if the lock path is a directory in which each file is a lock of its own,
 * else 0. */
int lock_path_refuse_many(const char *path, const struct lock_path *lock_path,
                          struct failure *ret_failure);
/* Finds a mount point of the lockfs that contains the working directory, or else of the only
 * lockfs, and prefers one of the whole tree. Returns 0 or an exit code. If there are several
 * daemons, it fails, but writes the mount point of one. */
int lock_path_find_mount(char *ret_path, size_t size, struct failure *ret_failure);
/* Reads `.lockfs/status` of the mount that contains the lock path, as node_status_read() does. */
int lock_path_read_status(const struct lock_path *lock_path, struct node_status *ret_status);

/* The file that exists under the name of a lock path, so that mkdir(2) fails there. */
struct presence {
    const char *type; /* "directory", "symbolic link" or "file"; NULL: nothing */
    bool is_directory;
    char maker[80]; /* the node that made an ordinary file; empty: not known */
};

struct presence lock_path_presence(const struct lock_path *lock_path);
/* What to do about an ordinary file that nobody holds, or NULL if the lock path has none. It may be
 * the unsigned lockfile of a killed program. `may_break` is false if `lockfs break` has failed on
 * it.
 */
const char *lock_path_advice(const struct lock_path *lock_path, bool may_break);
/* Whether the attribute user.lockfs.role has this value: that of `fd`, or of `path` if that is not
 * NULL. */
bool file_has_role(const char *path, int fd, const char *role);
/* Writes the path of `name` in the lock path's directory. Returns false if it is too long. */
bool lock_path_join(const struct lock_path *lock_path, const char *name, char *ret_path,
                    size_t size);
/* Opens `name` in the lock's directory for reading, with `flags` in addition, and without following
 * a symbolic link. Returns the descriptor or a negative errno. */
int lock_path_open(const struct lock_path *lock_path, const char *name, int flags);
/* Calls lstat(2) on `name` in the lock's directory. Returns 0 or a negative errno. */
int lock_path_stat(const struct lock_path *lock_path, const char *name, struct stat *ret_status);
/* Whether the lock's directory is the root of its lockfs. */
bool lock_path_is_root(const struct lock_path *lock_path);

#endif
