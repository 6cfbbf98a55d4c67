/* The file `cluster` of a data directory. */
#ifndef FS_STORE_CLUSTER_FILE_H
#define FS_STORE_CLUSTER_FILE_H

#include "fs/membership/cluster.h"

/* Read and write the file `cluster` in the data directory `directory`. Both block, and return 0 or
 * a negative errno: -ENOENT if there is none, -EPROTO if this daemon does not know the format of
 * the data, which is then in `ret_cluster`, -EBADMSG if the file is damaged. A stored file survives
 * a loss of power, as a whole. Loading syncs nothing: see data_dir_open(). */
int cluster_load(int directory, struct cluster *ret_cluster);
int cluster_store(int directory, const struct cluster *cluster);

#endif
