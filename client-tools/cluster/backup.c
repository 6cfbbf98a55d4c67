/*
 * lockfs backup: copies `.lockfs/backup` to a file, from which `lockfs restore` can start a new
 * cluster.
 */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client-tools/control/control_file.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/control/record_lines.h"
#include "client-tools/subcommands.h"

static const struct option_row option_rows[] = {
    {MOUNT_OPTION, .take = option_take_path},
    {0},
};

const struct syntax backup_syntax = {
    .usage = "Usage: lockfs backup [--mount DIR] FILE\n"
             "Saves all locks, their settings and the highest token to FILE ('-' is standard\n"
             "output). 'lockfs restore FILE' starts a new cluster from it. The backup\n"
             "includes job records and manual locks, but not the locks that programs hold,\n"
             "nor the history.\n",
    .options = option_rows,
    .notes = "Exit status: 0 done, 64 wrong usage, 69 no lockfs or daemon gone, 71 cannot\n"
             "write FILE, 77 permission denied (run it as root).\n",
    .argument = "file",
};

/* Waits until this node is up to date, because `.lockfs/backup` contains only what the node knows.
 * To do so it reads from `.lockfs/jobs`, whose first read blocks until the node has applied all
 * earlier commits. A path lookup would not be enough, since it waits only for the commits that
 * affect that name (rule C12). Returns 0 or a negative errno. */
static int catch_up(const char *mount)
{
    const struct control_path path = control_file_path(mount, "jobs");
    char start[256] = ""; /* enough for the first line of a node that has no quorum */
    struct fields first;

    const int fd = open(path.text, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    if (fd < 0)
        return -errno;
    const int error = read(fd, start, sizeof start - 1) < 0 ? -errno : 0;
    close(fd);
    start[strcspn(start, "\n")] = '\0';
    return record_parse(start, &first) && fields_has(&first, "kind", "stale") ? -ETIMEDOUT : error;
}

/* Like read_whole_file(), but does not time out as long as data keep arriving. */
static ssize_t read_backup(const char *path, char **ret_text)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);

    if (fd < 0)
        return -errno;
    const ssize_t length = read_to_end(fd, true, ret_text);
    close(fd);
    return length;
}

/* Whether `text` is a complete backup, that is, whether its last line is intact and begins with
 * "end ". */
static bool is_whole(const char *text, size_t length)
{
    if (text == NULL || length == 0 || text[length - 1] != '\n')
        return false;
    const char *newline = memrchr(text, '\n', length - 1);
    return strncmp(newline != NULL ? newline + 1 : text, "end ", 4) == 0;
}

/* Writes all `length` bytes to `fd`, continuing after short writes. Returns 0 or a negative
 * errno. */
static int write_all(int fd, const char *text, size_t length)
{
    while (length > 0) {
        ssize_t written = write(fd, text, length);
        if (written < 0 && errno != EINTR)
            return -errno;
        text += written > 0 ? written : 0;
        length -= written > 0 ? (size_t)written : 0;
    }
    return 0;
}

/* Syncs the parent directory, so that the file's name also survives a power failure. */
static int sync_directory_of(const char *file)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s", file);
    int fd = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int error = fd < 0 || fsync(fd) < 0 ? -errno : 0;
    if (fd >= 0)
        close(fd);
    return error;
}

/* Writes a temporary file and renames it, so that an older backup stays until this one is
 * complete. */
static int replace_file(const char *file, const char *text, size_t length)
{
    char path[PATH_MAX];

    if (snprintf(path, sizeof path, "%s.XXXXXX", file) >= (int)sizeof path)
        return -ENAMETOOLONG;
    int fd = mkostemp(path, O_CLOEXEC); /* creates the file with mode 0600 */
    if (fd < 0)
        return -errno;
    int error = write_all(fd, text, length);
    if (error == 0 && fsync(fd) < 0)
        error = -errno;
    if (close(fd) < 0 && error == 0)
        error = -errno;
    if (error == 0 && rename(path, file) < 0)
        error = -errno;
    if (error != 0)
        unlink(path);
    return error != 0 ? error : sync_directory_of(file);
}

/* Reports the backup to the cluster, which keeps the time of the last one for monitoring. */
static void note_saved(const char *mount)
{
    const struct control_path path = control_file_path(mount, "settings");

    const int error = write_file(path.text, "backup saved\n");
    if (error != 0)
        print_message("the backup was saved, but the cluster could not record its time: %s",
                      explain(-error));
}

static int save(const char *mount, const char *file)
{
    const struct control_path path = control_file_path(mount, "backup");
    char *text = NULL;
    struct stat status;

    /* Replace only regular files: renaming over /dev/stdout or /dev/null would break the
     * machine. */
    if (strcmp(file, "-") != 0 && lstat(file, &status) == 0 && !S_ISREG(status.st_mode))
        return print_fatal(
            EXIT_SYSTEM,
            "%s: not a regular file, so it is not replaced; use '-' for standard output", file);
    const int behind = catch_up(mount);
    const ssize_t length = behind < 0 ? behind : read_backup(path.text, &text);
    have_answers();
    if (length == -ESTALE)
        return print_fatal(
            EXIT_UNAVAILABLE,
            "the backup was interrupted: lockfsd restarted or dropped it; try again");
    if (length < 0)
        return print_errno(path.text, (int)-length);
    int error = 0;
    if (!is_whole(text, (size_t)length)) {
        print_message("%s: the backup is incomplete, so nothing was saved; try again", path.text);
        free(text);
        return EXIT_UNAVAILABLE;
    }
    if (strcmp(file, "-") == 0)
        error = write_all(STDOUT_FILENO, text, (size_t)length);
    else
        error = replace_file(file, text, (size_t)length);
    free(text);
    if (error == 0) {
        note_saved(mount);
        return 0;
    }
    return print_fatal(EXIT_SYSTEM, "%s: cannot write the backup: %s", file, strerror(-error));
}

int backup_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    char mount[PATH_MAX] = "";
    const int code = syntax_parse(&backup_syntax, argc, argv, mount);

    if (code >= 0)
        return code;
    if (mount_path_choose(mount, &failure) != 0)
        return failure_print(&failure);
    return save(mount, argv[optind]);
}
