/* Prints aligned tables in two passes: one to measure the columns, and one to print them. */
#include "table.h"

#include <assert.h>
#include <sys/param.h>

#include "display.h"

enum { GAP = 2 };

/* Prints a cell and returns its width in characters. If `table->out` is NULL, only measures it. */
static size_t print_cell(const struct table *table, const char *cell)
{
    size_t count = 0;

    if (!table->is_escaped)
        return display_text(table->out, cell);
    if (table->out != NULL)
        fputs(cell, table->out);
    for (; *cell != '\0'; cell += MAX(printable_length(cell), 1))
        count++;
    return count;
}

void table_row(struct table *table, const char *const cells[], size_t count)
{
    size_t begin = table->indent; /* the position at which the current column starts */
    size_t printed = 0;

    assert(count <= TABLE_COLUMNS_MAX);
    for (size_t i = 0; i < count; i++) {
        if (table->out == NULL) {
            const size_t width = print_cell(table, cells[i]);
            table->widths[i] = MAX(width, table->widths[i]);
        } else if (cells[i][0] != '\0') {
            if (printed > 0 && printed + GAP > begin) {
                fputc('\n', table->out);
                printed = 0;
            }
            fprintf(table->out, "%*s", (int)(begin - printed), "");
            printed = begin + print_cell(table, cells[i]);
        }
        begin += table->widths[i] > 0 ? table->widths[i] + GAP : 0;
    }
}

void table_line(struct table *table, const char *const cells[], size_t count)
{
    table_row(table, cells, count);
    if (table->out != NULL)
        fputc('\n', table->out);
}
