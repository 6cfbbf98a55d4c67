/* Resolves a path from the command line to the lock that it names. */
#ifndef LOCK_PATH_H
#define LOCK_PATH_H

#include "client-tools/base/tool.h"
#include "node_status.h"

/* How the lock is reached. This matters for a bind mount of an ordinary directory, which does not
 * include the control files (such as `holders`) for the locks in it. */
enum lock_path_route {
    ROUTE_DIRECT,
    /* The path was in a bind mount without control files, and was translated to the same file in a
     * mount of the whole lockfs. */
    ROUTE_BY_WHOLE,
    /* The lock is reachable only through a bind mount without control files. Locking works, but
     * listing the holders does not. */
    ROUTE_IN_PART,
};

/* The location of a lock: either a lock directory with a numeric limit, or a file in a
 * directory. */
struct lock_path {
    char directory[PATH_MAX]; /* absolute, without symbolic links */
    char file[NAME_MAX + 1];  /* empty if the directory itself is the lock */
    bool unlimited;           /* each file of `directory` is a lock of its own */
    bool was_looked_up;       /* looking up the path succeeded, or failed with ENOENT */
    bool is_in_root;          /* `directory` is known to be the root of a lockfs */
    bool is_read_only;        /* `directory` is known to be on a read-only mount */
    enum lock_path_route route;
    uint64_t inode; /* the inode number of `directory` if the path named it, else 0 */
};

/* Resolves a path, which must be on a lockfs. A file need not exist. Returns 0 or an exit code. */
int lock_path_find(const char *path, struct lock_path *ret_lock_path, struct failure *ret_failure);
/* Whether the file has a name that cannot be locked, such as that of a control file. */
bool lock_path_is_reserved(const struct lock_path *lock_path);
/* Returns an exit code if the file name is reserved, else 0. */
int lock_path_refuse_reserved(const char *path, const struct lock_path *lock_path,
                              struct failure *ret_failure);
/* Returns an exit code if the lock path is a directory in which each file is a lock of its own,
 * else 0. */
int lock_path_refuse_many(const char *path, const struct lock_path *lock_path,
                          struct failure *ret_failure);
/* Finds the mount point of the lockfs that contains the working directory, or else of the only
 * lockfs. A mount of the whole tree is preferred. Returns 0 or an exit code. If there are several
 * daemons, it fails, but still stores one of their mount points in `ret_path`. */
int lock_path_find_mount(char *ret_path, size_t size, struct failure *ret_failure);
/* Reads `.lockfs/status` of the mount that contains the lock path, as node_status_read() does. */
int lock_path_read_status(const struct lock_path *lock_path, struct node_status *ret_status);

/* Describes the file, if any, that exists at a lock path. Such a file makes mkdir(2) of that path
 * fail even if nobody has locked it. */
struct presence {
    const char *type; /* "directory", "symbolic link", "file", or NULL if nothing exists */
    bool is_directory;
    bool is_lock;     /* it is a lock directory, or an idle file that was only used for locking */
    char creator[80]; /* the node that created an ordinary file; empty if unknown */
};

struct presence lock_path_presence(const struct lock_path *lock_path);
/* Returns advice for the user about an ordinary file that exists at the lock path but is not
 * locked, or NULL if there is no file. Such a file may be a lockfile without a PID, left by a
 * killed program. Pass false for `may_break` if `lockfs break` has already failed on the file. */
const char *lock_path_advice(const struct lock_path *lock_path, bool may_break);
/* Whether the extended attribute user.lockfs.role equals `role`. It is read from `path`, or from
 * `fd` if `path` is NULL. */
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
