/* Splits a configuration file and its drop-ins in conf.d into option names and values. */
#include "config_file.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define BLANKS " \t\r\n"

static int is_drop_in(const struct dirent *entry)
{
    return fnmatch("*.conf", entry->d_name, FNM_PERIOD) == 0;
}

static int name_drop_in(struct config_file *file, const char *name)
{
    const size_t room = sizeof file->path - (size_t)file->folder_len;
    const int len = snprintf(file->path + file->folder_len, room, "conf.d/%s", name);
    return (size_t)len < room ? 0 : -ENAMETOOLONG;
}

/* Lists the files in conf.d. Its owner is checked, because any user could create a conf.d next to a
 * configuration file in a world-writable directory. */
static int list_drop_ins(struct config_file *file)
{
    struct stat first;
    struct stat folder;

    if (name_drop_in(file, "") != 0 || stat(file->path, &folder) < 0)
        return 0;
    if (fstat(fileno(file->file), &first) < 0 || (folder.st_uid && folder.st_uid != first.st_uid))
        return -EPERM;
    file->drop_ins_count = scandir(file->path, &file->drop_ins, is_drop_in, alphasort);
    return file->drop_ins_count < 0 ? -errno : 0;
}

int config_file_open(struct config_file *ret_file, const char *path)
{
    const char *slash = strrchr(path, '/');

    *ret_file = (struct config_file){.folder_len = slash ? (int)(slash + 1 - path) : 0};
    snprintf(ret_file->path, sizeof ret_file->path, "%s", path);
    ret_file->file = fopen(path, "re");
    const int error = ret_file->file ? list_drop_ins(ret_file) : -errno;
    if (!error)
        snprintf(ret_file->path, sizeof ret_file->path, "%s", path);
    return error;
}

void config_file_close(struct config_file *file)
{
    if (file->file)
        fclose(file->file);
    for (int i = 0; i < file->drop_ins_count; i++)
        free(file->drop_ins[i]);
    free((void *)file->drop_ins);
}

/* Reads the next line, moving on to the next drop-in file as needed. Returns 1 on success, 0 after
 * the last file, or a negative errno. */
static int read_line(struct config_file *file)
{
    while (!fgets(file->text, sizeof file->text, file->file)) {
        if (ferror(file->file))
            return -errno;
        if (file->drop_ins_opened == file->drop_ins_count)
            return 0;
        file->line = 0;
        const int error = name_drop_in(file, file->drop_ins[file->drop_ins_opened++]->d_name);
        if (error)
            return error;
        fclose(file->file);
        file->file = fopen(file->path, "re");
        if (!file->file)
            return -errno;
    }
    file->line++;
    return strchr(file->text, '\n') || feof(file->file) ? 1 : -E2BIG;
}

/* Removes a comment and trailing blanks. */
static void trim(char *text)
{
    for (char *hash = strchr(text, '#'); hash; hash = strchr(hash + 1, '#')) {
        if (hash == text || strchr(BLANKS, hash[-1])) {
            *hash = '\0';
            break;
        }
    }
    size_t len = strlen(text);
    while (len > 0 && strchr(BLANKS, text[len - 1]))
        text[--len] = '\0';
}

int config_file_next(struct config_file *file, const char **ret_name, char **ret_value)
{
    char *name;

    do {
        const int got = read_line(file);
        if (got <= 0)
            return got;
        trim(file->text);
        name = file->text + strspn(file->text, BLANKS);
    } while (!*name);

    if (strncmp(name, "--", 2) == 0)
        name += 2;
    char *end = name + strcspn(name, "=" BLANKS);
    char *value = end + strspn(end, BLANKS);
    if (*value == '=') {
        value++;
        value += strspn(value, BLANKS);
    }
    *ret_value = value > end ? value : NULL;
    *end = '\0';
    *ret_name = name;
    return 1;
}
