/* Names a script by the links in /proc. The command line is not used: it lies in the memory of the
 * process, and reading that can block for as long as its user likes. */
#include "script_name.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/os/compat.h"
#include "fs/proc/proc.h"

struct link {
    char path[40];
    char target[PATH_MAX];
};

static void fill_target(void *data)
{
    struct link *link = data;
    const ssize_t len = readlink(link->path, link->target, sizeof link->target - 1);

    link->target[len > 0 ? len : 0] = '\0';
}

static bool read_link(const struct process *process, struct link *link)
{
    return proc_run_read(process->pid, fill_target, link, sizeof *link) && link->target[0] == '/';
}

bool script_is_shell(const struct process *process)
{
    static const char *const shells[] = {"sh",  "ash",  "bash", "busybox", "dash",
                                         "ksh", "lksh", "mksh", "zsh"};
    struct link link;

    snprintf(link.path, sizeof link.path, "/proc/%u/exe", process->pid);
    const char *name = read_link(process, &link) ? base_name(link.target) : process->comm;
    const size_t len = strcspn(name, " -.0123456789"); /* as in ksh93 and zsh-static */
    for (size_t i = 0; i < sizeof shells / sizeof *shells; i++)
        if (strlen(shells[i]) == len && memcmp(name, shells[i], len) == 0)
            return true;
    return false;
}

bool script_name(const struct process *process, char *ret_name, size_t size)
{
    /* bash reads its script from the first of these, and other shells from a free one above 9. */
    static const int descriptors[] = {255, 10, 11, 12, 13, 14};
    struct link link;
    struct stat status;

    snprintf(ret_name, size, "%s", process->comm);
    if (!script_is_shell(process))
        return false;
    for (size_t i = 0; i < sizeof descriptors / sizeof *descriptors; i++) {
        snprintf(link.path, sizeof link.path, "/proc/%u/fd/%d", process->pid, descriptors[i]);
        if (lstat(link.path, &status) != 0 || status.st_mode & S_IWUSR ||
            !read_link(process, &link) || strcmp(link.target, "/dev/null") == 0)
            continue;
        snprintf(ret_name, size, "%.*s", (int)size - 1,
                 strlen(link.target) < size ? link.target : base_name(link.target));
        break;
    }
    return true;
}
