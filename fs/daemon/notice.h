/* Formats the node's notices as log messages for the operator. */
#ifndef FS_DAEMON_NOTICE_H
#define FS_DAEMON_NOTICE_H

#include "fs/node/node.h"

/* Logs a notice. Notices that users can trigger at will are rate-limited. */
void notice_report(struct node *node, const struct node_notice *notice, const char *mount_point);

#endif
