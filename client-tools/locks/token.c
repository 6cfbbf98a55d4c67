/* lockfs token: the token of a descriptor that this process has inherited. */
#include <errno.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "client-tools/control/lock_path.h"
#include "client-tools/subcommands.h"
#include "fs/lockfs.h"

const struct syntax token_syntax = {
    .usage = "Usage: lockfs token FD\n"
             "Prints the token of the lock that the open descriptor FD holds:\n"
             "\n"
             "    command exec 9> /locks/backup/web1 && token=$(lockfs token 9)\n",
    .notes = "Exit status: 0 printed, 64 wrong usage, 66 FD holds nothing, 69 FD is on no\n"
             "lockfs, 70 the lock was lost, also because lockfsd was stopped.\n",
    .argument = "descriptor",
};

int token_main(int argc, char *argv[])
{
    uint64_t fd;
    uint64_t token;
    const int code = syntax_parse(&token_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (!parse_number(argv[optind], &fd) || fd > INT_MAX) {
        print_message("'%s' is not the number of a descriptor", argv[optind]);
        return usage_error(argv[0]);
    }
    if (ioctl((int)fd, LOCKFS_IOC_TOKEN, &token) != 0) {
        int error = errno;
        if (error == EBADF) {
            print_message("descriptor %s is not open", argv[optind]);
            return EXIT_USAGE;
        }
        if (error == ENODATA && file_has_role(NULL, (int)fd, "lockfile")) {
            print_message("descriptor %s is of a lockfile, which has no token: use flock, or a "
                          "lock that mkdir has made",
                          argv[optind]);
            return EXIT_NO_LOCK;
        }
        if (error == EINVAL || error == ENOSYS)
            error = ENOTTY; /* the error of other filesystems and devices */
        if (error == ENOTCONN || error == ECONNABORTED) {
            print_message(
                "descriptor %s is of a lockfsd that has ended, or was restarted since: its claim "
                "is lost",
                argv[optind]);
            return EXIT_LOST;
        }
        print_message("descriptor %s: %s", argv[optind], explain(error));
        return exit_code_of(error);
    }
    printf("%llu\n", (unsigned long long)token);
    return finish_output();
}
