/* lockfs set: changes the settings of a lock directory. */
#include <string.h>
#include <unistd.h>

#include "client-tools/control/lock_path.h"
#include "client-tools/control/settings.h"
#include "client-tools/subcommands.h"

static const struct option_row setting_rows[] = {
    {"limit=", 0, "N", .help = "the number of holders allowed at once (1: a mutex)"},
    {"limit=unlimited", .help = "each file in the directory is a separate lock"},
    {"ttl=", 0, "TIME", .help = "the length of the lease, for future holders"},
    {"release=close", .help = "creating a file takes the lock; closing releases it"},
    {"release=never", .help = "make it a directory of ordinary files"},
    {"delay=", 0, "TIME", .help = "how long it stays unavailable after a holder is lost"},
    {"fence=off", .help = "future holders are never paused or killed"},
    {"fence=on", .help = "future holders are fenced as the cluster's setting says"},
    {0},
};

const struct syntax set_syntax = {
    .usage = "Usage: lockfs set LOCK NAME=VALUE...\n"
             "Change the settings of a lock directory. They are applied in order, and the\n"
             "command stops at the first one that fails.\n",
    .notes = "Example: lockfs set /locks/builds limit=5 ttl=30s\n"
             "\n"
             "Exit status: 0 done, 64 usage error or invalid value, 66 no such lock, 69 lockfs\n"
             "unavailable, 77 permission denied (needs the owner or root).\n",
    .settings = setting_rows,
};

int set_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct lock_path lock_path;
    const int code = syntax_parse(&set_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (optind + 2 > argc)
        return refuse_usage(argv[0], "the lock or a setting is missing");
    const char *lock = argv[optind++];
    /* All arguments are checked before the first setting is changed. */
    for (int i = optind; i < argc; i++) {
        char *equals = strchr(argv[i], '=');
        if (equals == NULL || equals[1] == '\0')
            return refuse_usage(argv[0], "'%s' is not of the form NAME=VALUE", argv[i]);
        *equals = '\0';
        if (setting_index(argv[i]) < 0)
            return refuse_usage(argv[0], "there is no setting '%s'", argv[i]);
    }
    if (lock_path_find(lock, &lock_path, &failure) != 0)
        return failure_print(&failure);
    if (lock_path.file[0] != '\0')
        return print_fatal(
            EXIT_NO_LOCK, "%s: only a lock directory has settings; create one with 'lockfs create'",
            lock);
    for (int i = optind; i < argc; i++) {
        if (setting_write(&lock_path, argv[i], argv[i] + strlen(argv[i]) + 1, false, &failure) != 0)
            return failure_print(&failure);
    }
    return 0;
}
