/* The lock table: which rules are in force under the format of the cluster. */
#include "lock_table_internal.h"

bool lock_table_has_format(const struct lock_table *table, uint32_t format)
{
    /* A cluster without a format has just begun, and is about to log that of its only member. */
    return !table->settings.format || format <= table->settings.format;
}
