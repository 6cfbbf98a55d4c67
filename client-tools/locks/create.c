/* lockfs create: makes a lock, with settings. */
#include <getopt.h>
#include <stdlib.h>

#include "client-tools/base/tool.h"
#include "client-tools/control/new_lock.h"
#include "client-tools/subcommands.h"

static const char help[] =
    "Usage: lockfs create [options] LOCK\n"
    "Makes the lock LOCK, a directory, as mkdir does, and sets what the options say.\n"
    "An empty file that flock or 'lockfs run' has left under that name makes way.\n"
    "Where a setting is refused, the lock is removed again.\n"
    "To remove a directory for files: lockfs set LOCK release=close; rmdir LOCK\n"
    "\n"
    "      --files               a directory of ordinary files, as on a local disk\n"
    "      --limit N|unlimited   so many may hold the lock at once (default 1)\n"
    "      --ttl TIME            the length of a holder's lease\n"
    "      --release MODE        close (default), or never, which is --files\n"
    "      --delay TIME          so long nobody gets it after an unclean end\n"
    "      --fence off|on        off: its holders are never paused or killed\n"
    "      --mode MODE           permissions, in octal, whatever the umask\n"
    "  -h, --help                print this, and exit\n"
    "\n"
    "Exit status: 0 done, 64 wrong usage or value, 66 LOCK cannot be named so, 69 no\n"
    "lockfs or daemon gone, 75 LOCK exists, 77 permission denied.\n";

static int parse(int argc, char *argv[], struct new_lock *ret_options);

int create_main(int argc, char *argv[])
{
    struct new_lock options = {.lock = ""};
    struct failure failure = {.code = 0};
    int code = parse(argc, argv, &options);

    if (code >= 0)
        return code;
    return lock_create(&options, &failure) == 0 ? 0 : failure_tell(&failure);
}

/* Returns the exit code, or -1 to continue. */
static int parse(int argc, char *argv[], struct new_lock *ret_options)
{
    enum { OPTION_SETTING = 256, OPTION_MODE = 300, OPTION_FILES };
    static const struct option long_options[] = {
        {"limit", required_argument, NULL, OPTION_SETTING},
        {"ttl", required_argument, NULL, OPTION_SETTING + 1},
        {"release", required_argument, NULL, OPTION_SETTING + 2},
        {"delay", required_argument, NULL, OPTION_SETTING + 3},
        {"fence", required_argument, NULL, OPTION_SETTING + 4},
        {"mode", required_argument, NULL, OPTION_MODE},
        {"files", no_argument, NULL, OPTION_FILES},
        {"help", no_argument, NULL, 'h'},
        {NULL, 0, NULL, 0},
    };
    struct new_lock options = {.lock = NULL};
    bool files = false;
    char *end;
    int option;

    while ((option = getopt_long(argc, argv, "h", long_options, NULL)) != -1) {
        switch (option) {
        case OPTION_SETTING:
        case OPTION_SETTING + 1:
        case OPTION_SETTING + 2:
        case OPTION_SETTING + 3:
        case OPTION_SETTING + 4:
            options.settings[option - OPTION_SETTING] = optarg;
            break;
        case OPTION_MODE: {
            unsigned long mode = strtoul(optarg, &end, 8);
            if (optarg[0] < '0' || optarg[0] > '7' || *end != '\0' || mode > 07777) {
                tell("--mode: '%s' is not an octal number such as 1777", optarg);
                return usage_error(argv[0]);
            }
            options.mode = (mode_t)mode;
            options.has_mode = true;
            break;
        }
        case OPTION_FILES:
            files = true;
            break;
        default:
            return help_or_usage_error(option, help, argv[0]);
        }
    }
    if (optind + 1 != argc) {
        tell(optind == argc ? "the lock is missing" : "one lock at a time");
        return usage_error(argv[0]);
    }
    if (files && (options.settings[0] != NULL || options.settings[2] != NULL)) {
        tell("--files cannot be combined with --limit or --release");
        return usage_error(argv[0]);
    }
    if (files)
        options.settings[2] = "never";
    options.lock = argv[optind];
    *ret_options = options;
    return -1;
}
