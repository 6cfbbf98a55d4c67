/* Tables of text whose columns are as wide as their contents. The caller gives all rows twice:
 * without `out` to measure them, and then with `out` to print them. */
#ifndef TABLE_H
#define TABLE_H

#include <stdbool.h>
#include <stdio.h>

enum { TABLE_COLUMNS_MAX = 12 };

struct table {
    FILE *out;
    size_t indent;
    bool is_escaped; /* the cells have \ooo for odd characters already, as control files do */
    size_t widths[TABLE_COLUMNS_MAX];
};

/* Does not end the line. A column of empty cells takes no room. If the caller has narrowed a column
 * after measuring, the row continues on the next line after a cell that is too wide. */
void table_row(struct table *table, const char *const cells[], size_t count);
/* The same, and ends the line. */
void table_line(struct table *table, const char *const cells[], size_t count);

#endif
