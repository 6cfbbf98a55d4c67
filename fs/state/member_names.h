/*
 * A copy of the members' names, which a node stores outside its log. After a start, the lock table
 * is only as recent as the last snapshot until a quorum has confirmed the log. But an operator
 * needs the names most when there is no quorum, so they are then taken from this copy.
 */
#ifndef FS_STATE_MEMBER_NAMES_H
#define FS_STATE_MEMBER_NAMES_H

#include "lock_table.h"

struct member_name {
    uint64_t id;
    char text[LIMIT_MEMBER_NAME_BYTES + 1];
};

struct member_names {
    uint64_t member_changes; /* lock_table_member_changes() when the copy was made */
    size_t count;
    struct member_name items[LIMIT_MEMBERS]; /* sorted by id */
};

/* Makes `names` a copy of those in the table. Returns whether any of them has changed. */
bool member_names_update(struct member_names *names, const struct lock_table *table);
/* Whether the saved copy `names` is more recent than the member names in the table. Returns false
 * if `names` is NULL. */
bool member_names_are_newer(const struct member_names *names, const struct lock_table *table);
/* Returns the name of the member `id`, or NULL if it has none. */
const char *member_names_get(const struct member_names *names, uint64_t id);
/* Returns the id of the member with this name, or 0. */
uint64_t member_names_find(const struct member_names *names, struct span name);

#endif
