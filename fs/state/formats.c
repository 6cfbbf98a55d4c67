/* Says which format version and which batch size are in force in a lock table. */
#include "lock_table_internal.h"

bool lock_table_has_format(const struct lock_table *table, uint32_t format)
{
    /* Allow every format while none is recorded: the cluster has just been founded, and is about to
     * log the format of its only member. */
    return !table->settings.format || format <= table->settings.format;
}

uint32_t lock_table_batch(const struct lock_table *table)
{
    return table->limits.batch ? table->limits.batch : LIMIT_BATCH;
}
