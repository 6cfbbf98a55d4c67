/* Parses the mount table in the format of /proc/PID/mountinfo. */
#include "mountinfo.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/text.h"

static const char *take_field(char **line)
{
    char *field = strsep(line, " ");

    if (field == NULL)
        return "";
    field_decode(field);
    return field;
}

/* Parses the number that follows `prefix`. Leaves `ret_number` unchanged if the field does not
 * begin with `prefix`. */
static void parse_number(const char *field, const char *prefix, int *ret_number)
{
    if (strncmp(field, prefix, strlen(prefix)) == 0)
        *ret_number = (int)strtol(field + strlen(prefix), NULL, 10);
}

static void parse_line(char *line, struct mount_line *mount)
{
    parse_number(take_field(&line), "", &mount->id);
    parse_number(take_field(&line), "", &mount->parent);
    mount->device = take_field(&line);
    mount->root = take_field(&line);
    mount->point = take_field(&line);
    mount->flags = take_field(&line);
    for (const char *tag; line != NULL && strcmp(tag = take_field(&line), "-") != 0;) {
        parse_number(tag, "shared:", &mount->peer_group);
        parse_number(tag, "master:", &mount->master);
    }
    mount->type = take_field(&line);
    mount->source = take_field(&line);
    mount->options = take_field(&line);
}

static int parse_text(struct mount_table *table)
{
    size_t lines = 1;
    char *line;

    for (const char *c = table->text; *c != '\0'; c++)
        lines += *c == '\n';
    table->lines = calloc(lines, sizeof *table->lines);
    if (table->lines == NULL)
        return -ENOMEM;
    for (char *rest = table->text; (line = strsep(&rest, "\n")) != NULL && *line != '\0';)
        parse_line(line, &table->lines[table->count++]);
    return 0;
}

int mountinfo_parse(FILE *file, struct mount_table *ret_table)
{
    size_t size = 0;

    *ret_table = (struct mount_table){.count = 0};
    /* The file contains no NUL, so getdelim() reads all of it. In a chroot the file may be
     * empty. */
    const ssize_t length = getdelim(&ret_table->text, &size, '\0', file);
    const int error = !feof(file) ? -errno : length > 0 ? parse_text(ret_table) : 0;
    if (error != 0)
        mountinfo_free(ret_table);
    return error;
}

int mountinfo_read(const char *path, struct mount_table *ret_table)
{
    FILE *file = fopen(path, "re");

    *ret_table = (struct mount_table){.count = 0};
    if (file == NULL)
        return -errno;
    const int error = mountinfo_parse(file, ret_table);
    fclose(file);
    return error;
}

void mountinfo_free(struct mount_table *table)
{
    free(table->text);
    free(table->lines);
    *table = (struct mount_table){.count = 0};
}

const struct mount_line *mountinfo_find(const struct mount_table *table, int id)
{
    for (size_t i = 0; i < table->count; i++)
        if (table->lines[i].id == id)
            return &table->lines[i];
    return NULL;
}
