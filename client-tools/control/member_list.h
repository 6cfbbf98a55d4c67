/* The text of `.lockfs/members` as a table. lockfs(7) describes the columns. No I/O. */
#ifndef MEMBER_LIST_H
#define MEMBER_LIST_H

#include <stdbool.h>
#include <stddef.h>

#include "fs/base/limits.h"

enum member_column {
    MEMBER_NAME,
    MEMBER_ROLE,
    MEMBER_LEADS,
    MEMBER_STATE,
    MEMBER_ADDRESS,
    MEMBER_BEHIND,
    MEMBER_CLAIMS,
    MEMBER_VERSION,
    MEMBER_SILENT,
    MEMBER_CLOCK,
    MEMBER_ZONE,
    MEMBER_ONLY,
    MEMBER_REFUSAL,
    MEMBER_COLUMNS
};

struct member_list {
    char *text; /* the rows point into it; the caller owns it */
    const char *rows[LIMIT_MEMBERS][MEMBER_COLUMNS];
    size_t count;
};

/* Takes the next line off `text`, and splits it in place. A column that the line lacks is "-".
 * Returns false at the end of the text. */
bool member_take_row(char **text, const char *ret_row[MEMBER_COLUMNS]);
/* Splits all lines of `text` in place. */
void member_list_parse(char *text, struct member_list *ret_list);

bool member_has(const char *const *row, enum member_column column, const char *word);
/* Whether this node should receive messages from the member, and does not. */
bool member_is_away(const char *const *row);
/* Whether the member sends messages, but does not store the log. */
bool member_stores_nothing(const char *const *row);

#endif
