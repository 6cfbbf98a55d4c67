/*
 * Prints tables whose columns are as wide as their contents. The caller passes all rows twice:
 * first with `out` set to NULL to measure them, and then with `out` set to print them.
 */
#ifndef TABLE_H
#define TABLE_H

#include <stdbool.h>
#include <stdio.h>

enum { TABLE_COLUMNS_MAX = 12 };

struct table {
    FILE *out;
    size_t indent;
    bool is_escaped; /* unprintable characters in the cells are already escaped as \ooo */
    size_t widths[TABLE_COLUMNS_MAX];
};

/* Measures or prints one row, without a newline. A column whose cells are all empty takes no space.
 * If the caller has narrowed a column after measuring, the row continues on the next line after a
 * cell that is too wide. */
void table_row(struct table *table, const char *const cells[], size_t count);
/* Like table_row(), followed by a newline. */
void table_line(struct table *table, const char *const cells[], size_t count);

#endif
