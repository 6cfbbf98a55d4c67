/* Reads the processes of this machine from /proc. See processes.h. */
#include "processes.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tool.h"

/* The fields of /proc/PID/stat, counted from 1 as proc(5) does. */
enum { FIELD_PARENT = 4, FIELD_GROUP = 5, FIELD_THREADS = 20 };

bool process_read(pid_t pid, struct process *ret_process)
{
    char path[64];
    char text[2048];
    long long fields[FIELD_THREADS + 1];

    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    if (read_file(path, text, sizeof text) < 0)
        return false;
    /* The text is "PID (NAME) STATE PARENT ...", and the name may have any character. */
    const char *name = strchr(text, '(');
    char *end = strrchr(text, ')');
    if (name == NULL || end == NULL || strlen(end) < sizeof ") S 1" - 1)
        return false;
    char *rest = end + 3;
    for (int field = FIELD_PARENT; field <= FIELD_THREADS; field++)
        fields[field] = strtoll(rest, &rest, 10);

    /* A process whose first thread has ended looks like a zombie while its other threads work. */
    const bool is_zombie = end[2] == 'Z' || end[2] == 'X';
    *ret_process = (struct process){.pid = pid,
                                    .parent = (pid_t)fields[FIELD_PARENT],
                                    .group = (pid_t)fields[FIELD_GROUP],
                                    .ended = is_zombie && fields[FIELD_THREADS] <= 1};
    snprintf(ret_process->name, sizeof ret_process->name, "%.*s", (int)(end - name - 1), name + 1);
    /* A process chooses its own name, which must not control the terminal of root. */
    for (char *c = ret_process->name; *c != '\0'; c++) {
        if (*c < ' ' || *c > '~')
            *c = '?';
    }
    return true;
}

bool process_read_next(DIR *proc, struct process *ret_process)
{
    const struct dirent *entry;
    uint64_t pid;

    while ((entry = readdir(proc)) != NULL) {
        if (parse_number(entry->d_name, &pid) && process_read((pid_t)pid, ret_process))
            return true;
    }
    return false;
}

static bool has_open(pid_t pid, const char *path)
{
    char folder[64];
    char target[PATH_MAX];
    const struct dirent *entry;
    bool found = false;

    snprintf(folder, sizeof folder, "/proc/%d/fd", (int)pid);
    DIR *files = opendir(folder);
    while (files != NULL && !found && (entry = readdir(files)) != NULL) {
        ssize_t length = readlinkat(dirfd(files), entry->d_name, target, sizeof target - 1);
        if (length < 0)
            continue;
        target[length] = '\0';
        found = strcmp(target, path) == 0;
    }
    if (files != NULL)
        closedir(files);
    return found;
}

size_t openers_find(const char *path, char ret_names[OPENERS_MAX][40])
{
    DIR *proc = opendir("/proc");
    struct process process;
    size_t count = 0;

    while (proc != NULL && count < OPENERS_MAX && process_read_next(proc, &process)) {
        if (has_open(process.pid, path))
            snprintf(ret_names[count++], sizeof *ret_names, "%s (%d)", process.name,
                     (int)process.pid);
    }
    if (proc != NULL)
        closedir(proc);
    return count;
}
