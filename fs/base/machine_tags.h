/*
 * Tags distinguish machines with the same name when they hold manual claims (rule C27).
 *
 * A machine gets a new tag each time it joins, and remembers its earlier ones. The data directory
 * and `.lockfs/status` contain them as a comma-separated list, newest first, such as
 * "9f3c01aa,5be2d470,plain".
 */
#ifndef FS_BASE_MACHINE_TAGS_H
#define FS_BASE_MACHINE_TAGS_H

#include "limits.h"

/* The list entry for a holder name without a tag, which the first machine of a cluster uses. */
#define MACHINE_TAG_PLAIN "plain"

enum {
    MACHINE_TAG_DIGITS = 8,
    MACHINE_TAGS_BYTES = LIMIT_MACHINE_TAGS * (MACHINE_TAG_DIGITS + 1), /* including the NUL */
};

#endif
