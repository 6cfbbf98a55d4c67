/*
 * Loads and stores the file `cluster` in the data directory, in which a node keeps its struct
 * cluster: which cluster it belongs to, and the keys for it.
 */
#ifndef FS_IO_STORE_CLUSTER_FILE_H
#define FS_IO_STORE_CLUSTER_FILE_H

#include "fs/membership/cluster.h"

/*
 * Read and write the file `cluster` in the directory with descriptor `directory`. Both functions
 * block, and return 0 or a negative errno.
 *
 * cluster_load() returns -ENOENT if the file is missing, -EBADMSG if it is damaged, and -EPROTO if
 * this daemon does not support its data format, whose number is then in `ret_cluster->format`. It
 * leaves syncing the directory to data_dir_open(). cluster_store() replaces the file atomically and
 * durably.
 */
int cluster_load(int directory, struct cluster *ret_cluster);
int cluster_store(int directory, const struct cluster *cluster);

/* The same for a file with another name. */
int cluster_load_from(int directory, const char *name, struct cluster *ret_cluster);
int cluster_store_as(int directory, const char *name, const struct cluster *cluster);

#endif
