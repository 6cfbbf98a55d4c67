/*
 * Maintains a copy of the members' names outside the lock table, so that a restarted node can show
 * them even without a quorum.
 */
#include "member_names.h"

#include <string.h>

#include "fs/base/sorted.h"
#include "lock_table_internal.h"

bool member_names_update(struct member_names *names, const struct lock_table *table)
{
    const size_t count_before = names->count;
    bool has_changed = false;
    names->member_changes = table->member_changes;
    names->count = 0;
    for (uint32_t i = 0; i < table->members_count; i++) {
        const struct member_view *member = &table->members[i];
        const size_t len = strlen(member->name);
        if (!len)
            continue;
        struct member_name *name = &names->items[names->count++];
        has_changed = has_changed || names->count > count_before || name->id != member->id ||
                      !text_equals((struct span){member->name, len}, name->text);
        name->id = member->id;
        memcpy(name->text, member->name, len + 1);
    }
    return has_changed || names->count != count_before;
}

bool member_names_are_newer(const struct member_names *names, const struct lock_table *table)
{
    return names && names->member_changes > table->member_changes;
}

const char *member_names_get(const struct member_names *names, uint64_t id)
{
    const size_t at = sorted_lower_bound(names->items, names->count, sizeof *names->items, id);
    return at < names->count && names->items[at].id == id ? names->items[at].text : NULL;
}

uint64_t member_names_find(const struct member_names *names, struct span name)
{
    for (size_t i = 0; i < names->count; i++)
        if (text_equals(name, names->items[i].text))
            return names->items[i].id;
    return 0;
}
