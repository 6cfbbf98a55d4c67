/*
 * Makes the system calls of an old 32-bit program. 32_bits.t builds this for i386, without
 * large-file support.
 *
 *   old_program walk DIRECTORY   lists, seeks in, stats, opens and prints the whole tree
 *   old_program empty DIRECTORY  removes each entry as it reads it, and prints their number
 *   old_program hold FILE        locks the bytes 5 to 14, prints the token, and waits
 *   old_program test FILE        prints the range that F_GETLK finds
 *   old_program send FILE        copies the file to standard output with sendfile(2)
 */
#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "fs/lockfs.h"

/* An ioctl's number includes the size of its structure, so the sizes must not depend on the
 * architecture. */
static_assert(sizeof(struct lockfs_label) == 320 && sizeof(struct lockfs_run) == 112 &&
                  sizeof(struct lockfs_cron_run) == 248 && sizeof(struct lockfs_manual) == 400 &&
                  sizeof(struct lockfs_nesting) == 8,
              "the structures are the same for 32 and 64 bits");

static void require(bool is_done, const char *call, const char *path)
{
    if (is_done)
        return;
    fprintf(stderr, "%s of %s: %s\n", call, path, strerror(errno));
    exit(1);
}

static const struct dirent *next(DIR *directory, const char *path)
{
    errno = 0;
    const struct dirent *entry = readdir(directory);
    require(entry != NULL || errno == 0, "readdir", path);
    return entry;
}

static DIR *open_directory(const char *path)
{
    DIR *directory = opendir(path);
    require(directory != NULL, "opendir", path);
    return directory;
}

static void walk(const char *path);

static void visit(const char *above, const struct dirent *entry)
{
    char path[4096];
    struct stat named = {0};
    struct stat opened = {0};

    snprintf(path, sizeof path, "%s/%s", above, entry->d_name);
    require(lstat(path, &named) == 0 && named.st_ino == entry->d_ino, "lstat", path);
    if (strcmp(entry->d_name, ".") == 0)
        return;
    printf("%lu %s\n", (unsigned long)named.st_ino, path);
    if (S_ISDIR(named.st_mode))
        walk(path);
    if (!S_ISREG(named.st_mode))
        return;
    const int file = open(path, O_RDONLY);
    require(file >= 0 && fstat(file, &opened) == 0 && opened.st_ino == named.st_ino, "fstat", path);
    close(file);
}

static void walk(const char *path)
{
    DIR *directory = open_directory(path);
    struct statfs room;
    struct statvfs portable;
    long place = 0;
    ino_t behind = 0;

    require(statfs(path, &room) == 0 && statvfs(path, &portable) == 0, "statfs", path);
    for (const struct dirent *entry; (entry = next(directory, path)) != NULL;)
        if (strcmp(entry->d_name, "..") != 0)
            visit(path, entry);
    rewinddir(directory);
    for (int count = 0; count < 14; count++) {
        const long here = telldir(directory);
        const struct dirent *entry = next(directory, path);
        if (entry == NULL)
            break;
        place = here;
        behind = entry->d_ino;
    }
    while (next(directory, path) != NULL)
        continue;
    seekdir(directory, place);
    const struct dirent *entry = next(directory, path);
    require(entry != NULL && entry->d_ino == behind, "seekdir", path);
    closedir(directory);
}

static void empty(const char *path)
{
    DIR *directory = open_directory(path);
    int count = 0;

    for (const struct dirent *entry; (entry = next(directory, path)) != NULL;)
        count += unlinkat(dirfd(directory), entry->d_name, 0) == 0;
    closedir(directory);
    printf("%d\n", count);
}

static void hold(int file, const char *path)
{
    struct flock range = {.l_type = F_WRLCK, .l_start = 5, .l_len = 10};
    __u64 token = 0;

    require(fcntl(file, F_SETLKW, &range) == 0, "F_SETLKW", path);
    require(ioctl(file, LOCKFS_IOC_TOKEN, &token) == 0, "ioctl", path);
    printf("%llu\n", (unsigned long long)token);
    fflush(stdout);
    pause();
}

static void test(int file, const char *path)
{
    struct flock range = {.l_type = F_WRLCK};

    require(fcntl(file, F_GETLK, &range) == 0, "F_GETLK", path);
    printf("%ld %ld\n", (long)range.l_start, (long)range.l_len);
}

int main(int argc, char **argv)
{
    if (argc != 3)
        return 2;
    const char *path = argv[2];
    if (strcmp(argv[1], "walk") == 0)
        walk(path);
    else if (strcmp(argv[1], "empty") == 0)
        empty(path);
    else if (strcmp(argv[1], "hold") == 0)
        hold(open(path, O_RDWR | O_CREAT, 0666), path);
    else if (strcmp(argv[1], "test") == 0)
        test(open(path, O_RDWR), path);
    else
        require(sendfile(STDOUT_FILENO, open(path, O_RDONLY), NULL, 100) >= 0, "sendfile", path);
    return 0;
}
