/* lockfs set: changes settings of a lock. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/control/lock_path.h"
#include "client-tools/control/settings.h"
#include "client-tools/subcommands.h"

static const struct option_row setting_rows[] = {
    {"limit=", 0, "N", .help = "so many may hold the lock at once (1: a mutex)"},
    {"limit=unlimited", .help = "each file name is a lock of its own"},
    {"ttl=", 0, "TIME", .help = "the length of the lease of later holders"},
    {"release=close", .help = "creating a file takes the lock until it is closed"},
    {"release=never", .help = "creating takes no lock: a directory of ordinary files"},
    {"delay=", 0, "TIME", .help = "so long nobody gets the lock after an unclean end"},
    {"fence=off", .help = "later holders are never paused or killed"},
    {"fence=on", .help = "they are, as far as the cluster's setting says"},
    {0},
};

const struct syntax set_syntax = {
    .usage = "Usage: lockfs set LOCK NAME=VALUE...\n"
             "Changes settings of LOCK, one after the other; the first failure ends it.\n",
    .notes = "Exit status: 0 done, 64 wrong usage or value, 66 no such lock, 69 no lockfs or\n"
             "daemon gone, 77 permission denied (a lock's owner and root may).\n",
    .settings = setting_rows,
};

static bool is_setting(const char *name)
{
    for (size_t i = 0; i < SETTINGS_KNOWN; i++) {
        if (strcmp(name, settings_names[i]) == 0)
            return true;
    }
    return false;
}

int set_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct lock_path lock_path;
    const int code = syntax_parse(&set_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (optind + 2 > argc) {
        print_message("the lock or a setting is missing");
        return usage_error(argv[0]);
    }
    const char *lock = argv[optind++];
    /* All arguments are checked before the first setting is changed. */
    for (int i = optind; i < argc; i++) {
        char *equals = strchr(argv[i], '=');
        if (equals == NULL || equals[1] == '\0') {
            print_message("'%s' is not of the form NAME=VALUE", argv[i]);
            return usage_error(argv[0]);
        }
        *equals = '\0';
        if (!is_setting(argv[i])) {
            print_message("there is no setting '%s'", argv[i]);
            return usage_error(argv[0]);
        }
    }
    if (lock_path_find(lock, &lock_path, &failure) != 0)
        return failure_print(&failure);
    if (lock_path.file[0] != '\0') {
        print_message("%s: settings belong to a lock that is a directory", lock);
        return EXIT_NO_LOCK;
    }
    for (int i = optind; i < argc; i++) {
        if (setting_write(&lock_path, argv[i], argv[i] + strlen(argv[i]) + 1, false, &failure) != 0)
            return failure_print(&failure);
    }
    return 0;
}
