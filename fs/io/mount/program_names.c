/*
 * Recognizes flock(1), shells and mv(1) by name, because their system calls alone do not reveal
 * what they want.
 *
 * Only the last component of the executable's path is compared. It therefore does not matter
 * whether the program is in /bin, in /usr/bin or in a container, or whether an upgrade has replaced
 * it since it started.
 */
#include "program_names.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/io/os/compat.h"
#include "fs/io/proc/proc.h"

static const struct {
    enum opener opener;
    const char *names[10]; /* terminated by NULL */
} programs[] = {
    /* The prefixed names come from configure's --program-prefix=g, OpenWrt, Ubuntu and uutils. */
    {OPENER_LOCKER, {"flock", "gflock", "util-linux-flock"}},
    {OPENER_MV, {"mv", "gmv", "gnumv", "uu-mv", "uu_mv"}},
    {OPENER_LOCKER, {"sh", "ash", "bash", "busybox", "dash", "ksh", "lksh", "mksh", "zsh"}},
    /* Debian lists these in /etc/shells, but they are not shells. */
    {OPENER_OTHER, {"tmux", "screen"}},
};

/* Arguments and result of read_shells(), which runs on a helper thread. */
struct program {
    char executable[NAME_MAX + 1];
    char mount_point[PATH_MAX / 2];
    bool is_listed;
};

/* Whether the file name `file` matches the program name `name`, allowing for the version numbers,
 * suffixes and leading dots that packagers add: ksh93, zsh-static, flock.util-linux,
 * .flock-wrapped. The suffix " (deleted)", which the kernel may append, is allowed too. */
static bool is_variant(const char *file, const char *name)
{
    file += strspn(file, ".");
    return strncmp(file, name, strlen(name)) == 0 && strchr(" -.0123456789", file[strlen(name)]);
}

/* Looks up a process in `programs` by its executable and by its process name, and returns false if
 * neither is there. The process name identifies a program started through a link to a multi-call
 * binary. It must match exactly, because a script such as mv-logs.sh runs under its own name. */
static bool find_in_table(const struct process *process, struct program *program,
                          enum opener *ret_opener)
{
    char path[PATH_MAX];

    /* Fall back to the process name if /proc hides the executable. */
    snprintf(program->executable, sizeof program->executable, "%.*s", NAME_MAX,
             proc_read_link(process->pid, "exe", path) ? base_name(path) : process->comm);
    for (size_t i = 0; i < sizeof programs / sizeof *programs; i++) {
        *ret_opener = programs[i].opener;
        for (const char *const *name = programs[i].names; *name; name++)
            if (strcmp(process->comm, *name) == 0 || is_variant(program->executable, *name))
                return true;
    }
    return false;
}

/* Checks whether /etc/shells lists the program. Symlinks are resolved, because the file may list
 * csh for bsd-csh, for example. */
static void read_shells(void *data)
{
    struct program *program = data;
    char real[PATH_MAX];

    setusershell();
    for (const char *shell; !program->is_listed && (shell = getusershell());) {
        const bool may_resolve =
            strncmp(shell, program->mount_point, strlen(program->mount_point)) != 0;
        program->is_listed =
            shell[0] == '/' && (is_variant(program->executable, base_name(shell)) ||
                                (may_resolve && realpath(shell, real) &&
                                 is_variant(program->executable, base_name(real))));
    }
    endusershell();
}

enum opener program_as_opener(const struct process *process, const char *mount_point)
{
    struct program program = {.is_listed = false};
    struct proc_stat status;
    enum opener opener;

    if (!process->pid)
        return OPENER_OTHER;
    if (find_in_table(process, &program, &opener))
        return opener == OPENER_LOCKER ? opener : OPENER_OTHER;
    /* Read /etc/shells every time, so that a newly installed shell works at once. proc_run_read()
     * allows only one read per PID at a time. Always passing PID 0 thus ensures that at most one
     * thread is in getusershell(3) or stuck on a hung filesystem. */
    snprintf(program.mount_point, sizeof program.mount_point, "%s/", mount_point);
    proc_run_read(0, read_shells, &program, sizeof program);
    /* Do not assume that an interactive shell wants to flock the directory. fish 3 also opens
     * directories without O_DIRECTORY for cd, and elvish for name completion, and at a prompt those
     * uses are far more likely. */
    return program.is_listed && proc_read_stat(process->pid, &status) == 0 &&
                   !proc_is_interactive(&status)
               ? OPENER_LISTED_SHELL
               : OPENER_OTHER;
}

bool program_is_mv(const struct process *process)
{
    enum opener opener;

    /* This runs for every CREATE, so read /proc only if the process name contains "mv". */
    return strstr(process->comm, "mv") &&
           find_in_table(process, &(struct program){.is_listed = false}, &opener) &&
           opener == OPENER_MV;
}
