/* Where a lock is: what a path of the command line means. */
#ifndef LOCK_PATH_H
#define LOCK_PATH_H

#include "client-tools/base/tool.h"
#include "node_status.h"

/* An ordinary directory has no control files, so a bind mount of it does not show those of its
 * locks. */
enum place_route {
    ROUTE_DIRECT,
    ROUTE_BY_WHOLE, /* the path is in such a mount, and the place in a mount of the whole tree */
    ROUTE_IN_PART,  /* both are in such a mount: files can be locked, but not listed */
};

/* Where a lock is: either a directory whose limit is a number, or a file in a directory. */
struct place {
    char directory[PATH_MAX]; /* absolute, without symbolic links */
    char file[NAME_MAX + 1];  /* empty: the lock is the directory */
    bool unlimited;           /* each file of `directory` is a lock of its own */
    bool was_looked_up;       /* the lookup of the path has found it, or has failed with ENOENT */
    bool is_in_root;          /* `directory` is known to be the root of a lockfs */
    enum place_route route;
};

/* Resolves a path, which must be on a lockfs. A file need not exist. Returns 0 or an exit code. */
int place_find(const char *path, struct place *ret_place, struct failure *ret_failure);
/* Whether its file has a name that no claim can have. */
bool place_is_reserved(const struct place *place);
/* Returns an exit code if the file name is reserved, else 0. */
int place_refuse_reserved(const char *path, const struct place *place, struct failure *ret_failure);
/* Returns an exit code if the place is a directory in which each file is a lock of its own, else
 * 0. */
int place_refuse_many(const char *path, const struct place *place, struct failure *ret_failure);
/* Finds a mount point of the lockfs that contains the working directory, or else of the only
 * lockfs, and prefers one of the whole tree. Returns 0 or an exit code. If there are several
 * daemons, it fails, but writes the mount point of one. */
int place_find_mount(char *ret_path, size_t size, struct failure *ret_failure);
/* Reads `.lockfs/status` of the mount that contains the place, as node_status_read() does. */
int place_read_status(const struct place *place, struct node_status *ret_status);

/* The file that exists under the name of a place, so that mkdir(2) fails there. */
struct presence {
    const char *type; /* "directory", "symbolic link" or "file"; NULL: nothing */
    bool is_directory;
    char maker[80]; /* the node that made an ordinary file; empty: not known */
};

struct presence place_presence(const struct place *place);
/* What to do about an ordinary file that nobody holds, or NULL if the place has none. It may be the
 * unsigned lockfile of a killed program. `may_break` is false if `lockfs break` has failed on it.
 */
const char *place_advice(const struct place *place, bool may_break);
/* Whether the attribute user.lockfs.role has this value: that of `fd`, or of `path` if that is not
 * NULL. */
bool file_has_role(const char *path, int fd, const char *role);
/* Writes the path of `name` in the place's directory. Returns false if it is too long. */
bool place_join(const struct place *place, const char *name, char *ret_path, size_t size);

#endif
