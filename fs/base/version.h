/* The version of `lockfs` and `lockfsd`. */
#ifndef FS_BASE_VERSION_H
#define FS_BASE_VERSION_H

#define LOCKFS_VERSION "0.12.0"

#endif
