/* lockfs set: changes settings of a lock. */
#include <getopt.h>
#include <stdio.h>
#include <string.h>

#include "client-tools/control/place.h"
#include "client-tools/control/settings.h"
#include "client-tools/subcommands.h"

static const char help[] =
    "Usage: lockfs set LOCK NAME=VALUE...\n"
    "Changes settings of LOCK, one after the other; the first failure ends it.\n"
    "\n"
    "  limit=N            so many may hold the lock at once (1: a mutex), or\n"
    "  limit=unlimited    each file name is a lock of its own\n"
    "  ttl=TIME           the length of the lease of later holders\n"
    "  release=close      creating a file takes the lock until it is closed, or\n"
    "  release=never      creating takes no lock: a directory of ordinary files\n"
    "  delay=TIME         so long nobody gets the lock after an unclean end\n"
    "  fence=off          later holders are never paused or killed, or\n"
    "  fence=on           they are, as far as the cluster's setting says\n"
    "\n"
    "  -h, --help  print this, and exit\n"
    "\n"
    "Exit status: 0 done, 64 wrong usage or value, 66 no such lock, 69 no lockfs or\n"
    "daemon gone, 77 permission denied (a lock's owner and root may).\n";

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
    static const struct option long_options[] = {{"help", no_argument, NULL, 'h'},
                                                 {NULL, 0, NULL, 0}};
    int option = getopt_long(argc, argv, "h", long_options, NULL);
    struct failure failure = {.code = 0};
    struct place place;

    if (option != -1)
        return help_or_usage_error(option, help, argv[0]);
    if (optind + 2 > argc) {
        tell("the lock or a setting is missing");
        return usage_error(argv[0]);
    }
    const char *lock = argv[optind++];
    /* All arguments are checked before the first setting is changed. */
    for (int i = optind; i < argc; i++) {
        char *equals = strchr(argv[i], '=');
        if (equals == NULL || equals[1] == '\0') {
            tell("'%s' is not of the form NAME=VALUE", argv[i]);
            return usage_error(argv[0]);
        }
        *equals = '\0';
        if (!is_setting(argv[i])) {
            tell("there is no setting '%s'", argv[i]);
            return usage_error(argv[0]);
        }
    }
    if (place_find(lock, &place, &failure) != 0)
        return failure_tell(&failure);
    if (place.file[0] != '\0') {
        tell("%s: settings belong to a lock that is a directory", lock);
        return EXIT_NO_LOCK;
    }
    for (int i = optind; i < argc; i++) {
        if (setting_write(&place, argv[i], argv[i] + strlen(argv[i]) + 1, false, &failure) != 0)
            return failure_tell(&failure);
    }
    return 0;
}
