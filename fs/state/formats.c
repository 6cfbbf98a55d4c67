/* The lock table: which rules are in force under the format of the cluster. */
#include "lock_table_internal.h"

bool lock_table_has_format(const struct lock_table *table, uint32_t format)
{
    /* A cluster without a format has just begun, and is about to log that of its only member. */
    return !table->settings.format || format <= table->settings.format;
}

bool lock_table__exceeds(const struct lock_table *table, uint64_t count, uint64_t limit)
{
    return count > limit && lock_table_has_format(table, FORMAT_0_10);
}

uint32_t lock_table_batch(const struct lock_table *table)
{
    if (!lock_table_has_format(table, FORMAT_0_10))
        return UINT32_MAX;
    return table->limits.batch ? table->limits.batch : LIMIT_BATCH;
}
