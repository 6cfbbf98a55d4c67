/* The command line of `lockfs run`. See run_options.h. */
#include "run_options.h"

#include <getopt.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/zone.h"
#include "command_name.h"
#include "fs/base/limits.h"
#include "keeper.h"

#define RETRY_MS_MIN     100
#define ATTEMPTS_DEFAULT 2
#define ATTEMPTS_MAX     1000000

static const char help[] =
    "Usage: lockfs run [options] LOCK -- COMMAND [ARGUMENT...]\n"
    "       lockfs run [options] LOCK -c 'SHELL COMMAND'\n"
    "Runs COMMAND under LOCK, such as /locks/job.lock, and ends it if the lock is\n"
    "lost. COMMAND finds its token in LOCKFS_TOKEN. lockfs(1) has the details.\n"
    "\n"
    "  -n, --try              exit with 75 if the lock is held, instead of waiting\n"
    "  -w, --timeout TIME     the same, after waiting for so long, such as 10s\n"
    "  -E STATUS              exit with STATUS instead of 75\n"
    "  -s, --shared           share the lock with others that do the same\n"
    "      --once-per PERIOD  succeed once per minute, hour, day, week, month, TIME\n"
    "      --attempts N       start at most N times in a period (default 2)\n"
    "      --time-zone ZONE   the zone of the periods, such as Europe/Berlin\n"
    "      --record           record this run for 'lockfs jobs', without a period\n"
    "      --max-time TIME    end COMMAND and all that it has started after so long\n"
    "      --grace TIME       the time from SIGTERM to SIGKILL; never pause COMMAND\n"
    "      --ttl TIME         if this machine dies, the lock is free after so long\n"
    "      --reason TEXT      tell others why the lock is held\n"
    "      --slots N          let N run at a time; LOCK is made a directory\n"
    "      --retry-every TIME wait also for a lockfile, or for lockfsd to answer\n"
    "      --wait-all         hold the lock for COMMAND's background processes, too\n"
    "      --any-owner        use LOCK although it belongs to another ordinary user\n"
    "      --verbose          say who holds the lock, as on a terminal\n"
    "      --name NAME        the file that is created in a directory LOCK\n"
    "\n"
    "Exit status: that of COMMAND (128 + N if signal N ended it), or\n"
    "  64 wrong usage    70 lock lost          75 lock held, or job done elsewhere\n"
    "  66 no such lock   71 out of resources   76 job not done in its period\n"
    "  69 no service     77 permission denied  124 --max-time has passed\n"
    "  126 and 127 COMMAND cannot be run\n";

enum {
    OPTION_NAME = 256,
    OPTION_ONCE_PER,
    OPTION_ATTEMPTS,
    OPTION_TIME_ZONE,
    OPTION_RECORD,
    OPTION_MAX_TIME,
    OPTION_GRACE,
    OPTION_TTL,
    OPTION_REASON,
    OPTION_SLOTS,
    OPTION_RETRY_EVERY,
    OPTION_WAIT_ALL,
    OPTION_ANY_OWNER,
    OPTION_VERBOSE,
};

/* The short options, and the long ones from --nonblock to --verbose, are those of flock(1). */
static const struct option long_options[] = {
    {"try", no_argument, NULL, 'n'},
    {"nonblock", no_argument, NULL, 'n'},
    {"nb", no_argument, NULL, 'n'},
    {"wait", required_argument, NULL, 'w'},
    {"timeout", required_argument, NULL, 'w'},
    {"conflict-exit-code", required_argument, NULL, 'E'},
    {"shared", no_argument, NULL, 's'},
    {"exclusive", no_argument, NULL, 'x'},
    {"close", no_argument, NULL, 'o'},
    {"verbose", no_argument, NULL, OPTION_VERBOSE},
    {"name", required_argument, NULL, OPTION_NAME},
    {"once-per", required_argument, NULL, OPTION_ONCE_PER},
    {"attempts", required_argument, NULL, OPTION_ATTEMPTS},
    {"time-zone", required_argument, NULL, OPTION_TIME_ZONE},
    {"record", no_argument, NULL, OPTION_RECORD},
    {"max-time", required_argument, NULL, OPTION_MAX_TIME},
    {"grace", required_argument, NULL, OPTION_GRACE},
    {"ttl", required_argument, NULL, OPTION_TTL},
    {"reason", required_argument, NULL, OPTION_REASON},
    {"slots", required_argument, NULL, OPTION_SLOTS},
    {"retry-every", required_argument, NULL, OPTION_RETRY_EVERY},
    {"wait-all", no_argument, NULL, OPTION_WAIT_ALL},
    {"any-owner", no_argument, NULL, OPTION_ANY_OWNER},
    {"help", no_argument, NULL, 'h'},
    {NULL, 0, NULL, 0},
};

static bool refuse(const char *option, const char *value, const char *why)
{
    tell("%s: '%.80s' %s", option, value, why);
    return false;
}

static bool parse_at_least(const char *option, const char *value, int64_t least_ms, int64_t *ret_ms)
{
    if (!parse_duration(option, value, ret_ms))
        return false;
    if (*ret_ms < least_ms)
        tell("%s: '%s' is shorter than %lldms", option, value, (long long)least_ms);
    return *ret_ms >= least_ms;
}

static bool take_job_option(int option, const char *value, struct schedule_request *schedule)
{
    uint64_t number;

    switch (option) {
    case OPTION_ONCE_PER:
        schedule->records = schedule->has_period = true;
        return period_parse(value, &schedule->period) ||
               refuse("--once-per", value,
                      "is not minute, hour, day, week, month, or a time such as 15m");
    case OPTION_ATTEMPTS:
        if (!parse_number(value, &number) || number == 0 || number > ATTEMPTS_MAX)
            return refuse("--attempts", value, "is not a number from 1 to 1000000");
        schedule->attempts = (uint32_t)number;
        return true;
    case OPTION_TIME_ZONE:
        schedule->zone = value;
        return (strlen(value) < sizeof((struct lockfs_run *)NULL)->zone &&
                zone_is_known_name(value)) ||
               refuse("--time-zone", value,
                      "is not UTC or a name in /usr/share/zoneinfo, such as Europe/Berlin (is "
                      "tzdata installed?)");
    default:
        schedule->records = true;
        return true;
    }
}

/* Prints a message and returns false if the value is wrong. */
static bool take_option(int option, const char *value, struct options *options)
{
    uint64_t number;

    switch (option) {
    case 'n':
        options->wait_ms = WAIT_NOT;
        return true;
    case 'w':
        return parse_duration("--timeout", value, &options->wait_ms);
    case 's':
    case 'x':
    case 'e':
        options->shared = option == 's';
        return true;
    case 'E':
        if (!parse_number(value, &number) || number > UINT8_MAX)
            return refuse("-E", value, "is not an exit status from 0 to 255");
        options->held_code = (int)number;
        return true;
    case OPTION_NAME:
        options->name = value;
        return (value[0] != '\0' && strchr(value, '/') == NULL && strlen(value) <= NAME_MAX) ||
               refuse("--name", value, "is no name for a file");
    case OPTION_ONCE_PER:
    case OPTION_ATTEMPTS:
    case OPTION_TIME_ZONE:
    case OPTION_RECORD:
        return take_job_option(option, value, &options->schedule);
    case OPTION_MAX_TIME:
        return parse_at_least("--max-time", value, 1, &options->max_ms);
    case OPTION_GRACE:
        return parse_duration("--grace", value, &options->grace_ms) &&
               (options->grace_ms * KEEPER_GRACE_PARTS <= LIMIT_TTL_MS ||
                refuse("--grace", value, "is longer than a third of the longest TTL, which is 1h"));
    case OPTION_TTL:
        return parse_at_least("--ttl", value, 1, &options->ttl_ms) &&
               (options->ttl_ms <= LIMIT_TTL_MS || refuse("--ttl", value, "is longer than 1h"));
    case OPTION_REASON:
        return parse_text("--reason", value, options->label.reason, sizeof options->label.reason);
    case OPTION_SLOTS:
        return (parse_number(value, &options->slots) && options->slots > 0) ||
               refuse("--slots", value, "is not a number from 1 on");
    case OPTION_RETRY_EVERY:
        return parse_at_least("--retry-every", value, RETRY_MS_MIN, &options->retry_ms);
    case OPTION_WAIT_ALL:
        options->wait_all = true;
        return true;
    case OPTION_ANY_OWNER:
        options->any_owner = true;
        return true;
    case OPTION_VERBOSE:
        options->verbose = true;
        return true;
    default:
        return true; /* -o: the command never inherits the lock's descriptor */
    }
}

struct options run_options_default(void)
{
    return (struct options){.wait_ms = WAIT_FOREVER,
                            .grace_ms = GRACE_NOT_GIVEN,
                            .held_code = EXIT_NOT_ACQUIRED,
                            .verbose = isatty(STDERR_FILENO) != 0};
}

bool run_options_take(const char *name, const char *value, struct options *options)
{
    const struct option *option = long_options;

    while (strcmp(option->name, name) != 0)
        option++;
    return take_option(option->val, value, options);
}

const char *run_options_clash(const struct options *options)
{
    if (options->retry_ms > 0 && options->wait_ms == WAIT_NOT)
        return "--retry-every and --try do not go together: try --timeout";
    if (!options->schedule.has_period &&
        (options->schedule.attempts > 0 || options->schedule.zone != NULL))
        return "--attempts and --time-zone are for the periods of --once-per, which is missing";
    if (options->schedule.has_period && (options->slots > 1 || options->shared))
        return "with --once-per only one runs at a time: no --slots, no --shared";
    return NULL;
}

int run_options_parse(int argc, char *argv[], struct options *ret_options)
{
    struct options options = run_options_default();
    int option;

    while ((option = getopt_long(argc, argv, "+hnw:sxeoE:", long_options, NULL)) != -1) {
        if (option == 'h' || option == '?')
            return help_or_usage_error(option, help, argv[0]);
        if (!take_option(option, optarg, &options))
            return usage_error(argv[0]);
    }
    const char *clash = run_options_clash(&options);
    if (clash != NULL) {
        tell("%s", clash);
        return usage_error(argv[0]);
    }
    if (options.schedule.attempts == 0)
        options.schedule.attempts = ATTEMPTS_DEFAULT;
    options.schedule.started = period_now();
    /* getopt takes a "--" that stands where the lock should. */
    if (optind == argc || (optind + 1 == argc && strcmp(argv[optind - 1], "--") == 0)) {
        tell("the lock is missing");
        return usage_error(argv[0]);
    }
    options.lock = argv[optind++];
    if (optind + 2 == argc &&
        (strcmp(argv[optind], "-c") == 0 || strcmp(argv[optind], "--command") == 0)) {
        static char shell_option[] = "-c";
        static char default_shell[] = "/bin/sh";
        char *shell = getenv("SHELL");
        argv[optind] = shell_option;
        argv[--optind] = shell != NULL && shell[0] != '\0' ? shell : default_shell;
    } else if (optind < argc && strcmp(argv[optind], "--") == 0) {
        optind++;
    } else if (optind < argc && argv[optind][0] == '-') {
        tell("options stand before the lock, and '--' before the command: '%s'", argv[optind]);
        return usage_error(argv[0]);
    }
    if (optind == argc) {
        tell("the command is missing");
        return usage_error(argv[0]);
    }
    options.command = argv + optind;
    command_name(options.command, options.label.command, sizeof options.label.command);
    *ret_options = options;
    return -1;
}
