/* The text of `.lockfs/members` as a table. See member_list.h. */
#include "member_list.h"

#include <string.h>

bool member_take_row(char **text, const char *ret_row[MEMBER_COLUMNS])
{
    char *line = strsep(text, "\n");

    if (line == NULL || *line == '\0')
        return false;
    for (size_t i = 0; i < MEMBER_COLUMNS; i++)
        ret_row[i] = line != NULL ? strsep(&line, " ") : "-";
    return true;
}

void member_list_parse(char *text, struct member_list *ret_list)
{
    ret_list->text = text;
    ret_list->count = 0;
    while (ret_list->count < LIMIT_MEMBERS &&
           member_take_row(&text, ret_list->rows[ret_list->count]))
        ret_list->count++;
}

bool member_has(const char *const *row, enum member_column column, const char *word)
{
    return strcmp(row[column], word) == 0;
}

bool member_is_away(const char *const *row)
{
    return member_has(row, MEMBER_STATE, "down") || member_has(row, MEMBER_STATE, "silent");
}

bool member_stores_nothing(const char *const *row)
{
    return member_has(row, MEMBER_STATE, "stuck") || member_has(row, MEMBER_STATE, "disk-full") ||
           member_has(row, MEMBER_STATE, "disk-hangs");
}
