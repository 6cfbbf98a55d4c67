/* lockfs lock: takes a lock by hand. It waits as `lockfs run` does, and leaves a manual claim. */
#include <getopt.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/control/manual.h"
#include "client-tools/run/acquire.h"
#include "client-tools/subcommands.h"

static const char help[] =
    "Usage: lockfs lock LOCK --reason TEXT [options]\n"
    "Takes LOCK by hand, and prints its token. It stays held when this\n"
    "command ends or machines reboot, until 'lockfs unlock LOCK'. LOCK is a file in\n"
    "the root of the mount, which need not exist, or a lock's directory. If the same\n"
    "user and holder repeat it, the token stays, and reason and time are replaced.\n"
    "\n"
    "      --reason TEXT      why; those who are kept out see it\n"
    "      --for TIME         unlock by itself after so long, such as 30m, 8h or 2d\n"
    "      --holder TEXT      whose it is (default: USER@MACHINE); with the same TEXT\n"
    "                         this user can renew or unlock it on any machine\n"
    "  -n, --try              if the lock is held, say by whom and exit with 75\n"
    "  -w, --timeout TIME     the same, after waiting for so long (default: for ever)\n"
    "      --slots N          N hold it at once; LOCK is a directory, made if missing\n"
    "      --retry-every TIME wait also for a lockfile, or for lockfsd to answer\n"
    "      --any-owner        use LOCK although it belongs to another ordinary user\n"
    "\n"
    "Example: lockfs lock /locks/deploy --reason 'release freeze' --for 2d\n"
    "If several users share it, root first runs: lockfs create --mode 1777 LOCK\n"
    "\n"
    "Exit status: 0 locked, 64 wrong usage, 66 no such lock, 69 no lockfs or daemon\n"
    "gone, 75 held by somebody else, 77 permission denied. If it fails or is\n"
    "interrupted, it has taken nothing unless it says so.\n";

enum { OPTION_REASON = 256, OPTION_FOR, OPTION_HOLDER, OPTION_OF_RUN };

static const struct option long_options[] = {
    {"reason", required_argument, NULL, OPTION_REASON},
    {"for", required_argument, NULL, OPTION_FOR},
    {"holder", required_argument, NULL, OPTION_HOLDER},
    {"try", no_argument, NULL, 'n'},
    {"timeout", required_argument, NULL, 'w'},
    {"slots", required_argument, NULL, OPTION_OF_RUN},
    {"retry-every", required_argument, NULL, OPTION_OF_RUN},
    {"any-owner", no_argument, NULL, OPTION_OF_RUN},
    {"help", no_argument, NULL, 'h'},
    {NULL, 0, NULL, 0},
};

/* A bare number is refused: a user who means 8 hours must not silently get 8 seconds. */
static bool parse_time(const char *value, struct lockfs_manual *claim)
{
    int64_t ms;

    if (!parse_duration("--for", value, &ms))
        return false;
    if (ms == 0) {
        tell("--for: '%s' is no time; without --for it is held until 'lockfs unlock'", value);
        return false;
    }
    if (strpbrk(value, "smhd") == NULL) {
        tell("--for: '%s' needs a unit, such as 90s, 30m, 8h or 2d", value);
        return false;
    }
    claim->duration_ms = (uint64_t)ms;
    return true;
}

/* Prints a message and returns false if the value is wrong. */
static bool take_option(int option, int index, struct options *options, struct lockfs_manual *claim)
{
    switch (option) {
    case OPTION_REASON:
        return manual_parse_text("--reason", optarg, claim->reason, sizeof claim->reason);
    case OPTION_HOLDER:
        return manual_parse_text("--holder", optarg, claim->holder, sizeof claim->holder);
    case OPTION_FOR:
        return parse_time(optarg, claim);
    case 'n':
        return run_options_take("--try", optarg, options);
    case 'w':
        return run_options_take("--timeout", optarg, options);
    default: {
        char name[32];
        snprintf(name, sizeof name, "--%s", long_options[index].name);
        return run_options_take(name, optarg, options);
    }
    }
}

/* Returns the exit code, or -1 to continue. */
static int parse(int argc, char *argv[], struct options *options, struct lockfs_manual *claim)
{
    int option;
    int index = 0;

    while ((option = getopt_long(argc, argv, "hnw:", long_options, &index)) != -1) {
        if (option == 'h' || option == '?')
            return help_or_usage_error(option, help, argv[0]);
        if (!take_option(option, index, options, claim))
            return usage_error(argv[0]);
    }
    const char *problem =
        optind == argc             ? "the lock is missing"
        : optind + 1 < argc        ? "one lock at a time; a reason of several words needs quotes"
        : claim->reason[0] == '\0' ? "--reason is missing: tell those who are kept out why"
                                   : run_options_clash(options);
    if (problem != NULL) {
        tell("%s", problem);
        return usage_error(argv[0]);
    }
    options->lock = argv[optind];
    return -1;
}

int lock_main(int argc, char *argv[])
{
    struct lockfs_manual claim = {.duration_ms = 0};
    struct signals signals;
    struct acquisition acquisition = {.options = run_options_default(), .signals = &signals};
    struct options *options = &acquisition.options;
    int code = parse(argc, argv, options, &claim);

    if (code >= 0)
        return code;
    options->manual = &claim;
    options->verbose = true;
    strcpy(options->label.command, MANUAL_COMMAND);
    snprintf(options->label.reason, sizeof options->label.reason, "%s", claim.reason);
    signal(SIGPIPE, SIG_IGN); /* a reader that has gone must not hide that the lock is held */
    signals_catch(&signals);
    code = acquire_or_retry(&acquisition);
    if (code >= 0)
        return code;
    printf("%" PRIu64 "\n", acquisition.token);
    code = finish_output();
    if (code != 0 || isatty(STDERR_FILENO))
        tell("%s: %s; 'lockfs unlock' gives it back%s", options->lock,
             acquisition.renewed ? "was yours already, and has the new reason and time" : "locked",
             claim.holder[0] != '\0' ? ", with the same --holder" : "");
    return code;
}
