/* lockfs token: prints the fencing token of the lock held through an inherited file descriptor. */
#include <errno.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "client-tools/control/lock_path.h"
#include "client-tools/subcommands.h"
#include "fs/lockfs.h"

const struct syntax token_syntax = {
    .usage = "Usage: lockfs token FD\n"
             "Print the fencing token of the lock that is held through file descriptor FD.\n",
    .notes = "Example: set -C; exec 9>/locks/backup/web1 || exit; token=$(lockfs token 9)\n"
             "\n"
             "Exit status: 0 printed, 64 usage error, 66 FD holds no lock, 69 FD is not on a\n"
             "lockfs, 70 the lock was lost (for example because lockfsd was stopped).\n",
    .argument = "descriptor",
};

int token_main(int argc, char *argv[])
{
    uint64_t fd;
    uint64_t token;
    const int code = syntax_parse(&token_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (!parse_number(argv[optind], &fd) || fd > INT_MAX)
        return refuse_usage(argv[0], "'%s' is not a file descriptor number", argv[optind]);
    if (ioctl((int)fd, LOCKFS_IOC_TOKEN, &token) != 0) {
        int error = errno;
        if (error == EBADF)
            return print_fatal(EXIT_USAGE, "descriptor %s is not open", argv[optind]);
        if (error == ENODATA && file_has_role(NULL, (int)fd, "lockfile")) {
            return print_fatal(
                EXIT_NO_LOCK,
                "descriptor %s refers to a lockfile, which has no token; use flock or a "
                "lock directory",
                argv[optind]);
        }
        if (error == EINVAL || error == ENOSYS)
            error = ENOTTY; /* how other filesystems and devices reject the ioctl */
        if (error == ENOTCONN || error == ECONNABORTED)
            return print_fatal(
                EXIT_LOST,
                "descriptor %s: the lock was lost, because lockfsd has stopped or was restarted",
                argv[optind]);
        return print_fatal(exit_code_of(error), "descriptor %s: %s", argv[optind], explain(error));
    }
    printf("%llu\n", (unsigned long long)token);
    return finish_output();
}
