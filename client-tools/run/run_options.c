/* Parses and checks the command line of `lockfs run`. */
#include "run_options.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/time_zone.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/subcommands.h"
#include "fs/base/text.h"
#include "fs/io/os/compat.h"
#include "standby.h"

#define RETRY_MS_MIN     100
#define ATTEMPTS_DEFAULT 2
#define ATTEMPTS_MAX     1000000
#define TIME_NOT_GIVEN   (-1)

static bool parse_at_least(const char *option, const char *value, int64_t least_ms, int64_t *ret_ms)
{
    if (!parse_duration(option, value, ret_ms))
        return false;
    if (*ret_ms < least_ms)
        print_message("%s: '%s' is shorter than %lldms", option, value, (long long)least_ms);
    return *ret_ms >= least_ms;
}

static bool take_try(const char *option, const char *value, void *target)
{
    struct options *options = target;

    (void)option, (void)value;
    options->wait_ms = WAIT_NOT;
    return true;
}

static bool take_exclusive(const char *option, const char *value, void *target)
{
    struct options *options = target;

    (void)option, (void)value;
    options->shared = false;
    return true;
}

static bool take_held_code(const char *option, const char *value, void *target)
{
    struct options *options = target;
    uint64_t number;

    if (!parse_number(value, &number) || number > UINT8_MAX)
        return option_refuse(option, value, "is not an exit status from 0 to 255");
    options->held_code = (int)number;
    return true;
}

static bool take_period(const char *option, const char *value, void *target)
{
    struct schedule_request *schedule = &((struct options *)target)->schedule;

    schedule->records = schedule->has_period = true;
    return period_parse(value, &schedule->period) ||
           option_refuse(option, value, period_problem(value));
}

static bool take_attempts(const char *option, const char *value, void *target)
{
    struct schedule_request *schedule = &((struct options *)target)->schedule;
    uint64_t number;

    if (!parse_number(value, &number) || number == 0 || number > ATTEMPTS_MAX)
        return option_refuse(option, value, "is not a number from 1 to 1000000");
    schedule->attempts = (uint32_t)number;
    return true;
}

static bool take_time_zone(const char *option, const char *value, void *target)
{
    struct schedule_request *schedule = &((struct options *)target)->schedule;

    schedule->time_zone = value;
    return (strlen(value) < sizeof((struct lockfs_run *)NULL)->zone &&
            time_zone_is_known_name(value)) ||
           option_refuse(option, value,
                         "is not UTC or a name in /usr/share/zoneinfo, such as Europe/Berlin (is "
                         "tzdata installed?)");
}

static bool take_max_time(const char *option, const char *value, void *target)
{
    struct options *options = target;

    return parse_at_least(option, value, 1, &options->max_ms);
}

static bool take_on_loss(const char *option, const char *value, void *target)
{
    struct options *options = target;

    if (strcmp(value, "pause") == 0)
        options->on_loss = ON_LOSS_PAUSE;
    else if (strcmp(value, "stop") == 0)
        options->on_loss = ON_LOSS_STOP;
    else
        return option_refuse(option, value, "must be pause or stop");
    return true;
}

static bool take_ttl(const char *option, const char *value, void *target)
{
    struct options *options = target;

    return parse_at_least(option, value, 1, &options->ttl_ms) &&
           (options->ttl_ms <= LIMIT_TTL_MS || option_refuse(option, value, "is longer than 1h"));
}

static bool take_label(const char *option, const char *value, void *target)
{
    struct options *options = target;

    options->has_label = true;
    if (value[0] == '\0')
        return option_refuse(option, value, "is empty");
    return parse_text(option, value, options->label.command, sizeof options->label.command);
}

static bool take_reason(const char *option, const char *value, void *target)
{
    struct options *options = target;

    return parse_text(option, value, options->label.reason, sizeof options->label.reason);
}

static bool take_slots(const char *option, const char *value, void *target)
{
    struct options *options = target;

    return (parse_number(value, &options->slots) && options->slots > 0) ||
           option_refuse(option, value, "is not a positive number");
}

static bool take_retry_every(const char *option, const char *value, void *target)
{
    struct options *options = target;

    return parse_at_least(option, value, RETRY_MS_MIN, &options->retry_ms);
}

static bool take_check(const char *option, const char *value, void *target)
{
    struct options *options = target;

    options->check.command = value;
    return value[0] != '\0' || option_refuse(option, value, "is empty");
}

static bool take_check_every(const char *option, const char *value, void *target)
{
    struct options *options = target;

    return parse_at_least(option, value, HEALTH_EVERY_MS_MIN, &options->check.every_ms);
}

static bool take_name(const char *option, const char *value, void *target)
{
    struct options *options = target;

    options->name = value;
    return (value[0] != '\0' && strchr(value, '/') == NULL && strlen(value) <= NAME_MAX) ||
           option_refuse(option, value, "is not a valid file name");
}

static bool take_also(const char *option, const char *value, void *target)
{
    struct also_locks *also = &((struct options *)target)->also;

    if (also->count == KEEPER_ALSO_MAX) {
        print_message("%s may be given at most %d times", option, KEEPER_ALSO_MAX);
        return false;
    }
    also->paths[also->count++] = value;
    return true;
}

static const struct option_row option_rows[] = {
    {"try", 'n', NULL, "exit with 75 if the lock is held, instead of waiting", .take = take_try,
     .heading = "Taking the lock:"},
    {"timeout", 'w', "TIME", "wait at most TIME, such as 10s, then exit with 75",
     SETS_DURATION(struct options, wait_ms)},
    {NULL, 'E', "STATUS", "exit with STATUS for 75 (held) and 80 (paused job)",
     .take = take_held_code},
    {"retry-every", 0, "TIME", "retry during an outage, or if a lockfile is in the way",
     .take = take_retry_every},
    {"shared", 's', NULL, "take a shared lock instead of an exclusive one",
     SETS_FLAG(struct options, shared)},
    {"slots", 0, "N", "allow N holders at a time, each with a slot number", .take = take_slots},
    {"also", 0, "LOCK", "take this lock too; either all are taken or none", .take = take_also},
    {"any-owner", 0, NULL, "use LOCK even if another ordinary user owns it",
     SETS_FLAG(struct options, any_owner)},
    {"verbose", 0, NULL, "explain waits and skipped runs (default on a terminal)",
     SETS_FLAG(struct options, verbose)},

    {"max-time", 0, "TIME", "stop COMMAND and its descendants after TIME", .take = take_max_time,
     .heading = "While the lock is held:"},
    {"grace", 0, "TIME", "SIGTERM to SIGKILL (default 10s; less if lock is lost)",
     SETS_DURATION(struct options, grace_ms)},
    {"on-loss", 0, "ACTION", "in an outage: pause (default), or stop with SIGTERM",
     .take = take_on_loss, .choices = "pause|stop"},
    {"wait-all", 0, NULL, "keep the lock until background processes exit, too",
     SETS_FLAG(struct options, wait_all)},
    {"ttl", 0, "TIME", "how long the lock stays held if this node goes down", .take = take_ttl},
    {"label", 0, "TEXT", "the name that others see (default: the program's)", .take = take_label},
    {"reason", 0, "TEXT", "tell others why the lock is held", .take = take_reason},
    {"name", 0, "NAME", "the file to create if LOCK is a lock directory", .take = take_name},

    {"once-per", 0, "PERIOD", "succeed once per hour, day, week, 15m, '0 3 * * 1-5'",
     .take = take_period, .choices = "minute|hour|day|week|month",
     .heading = "Cron jobs (list them with 'lockfs jobs', pause one with 'lockfs lock'):"},
    {"time-zone", 0, "ZONE", "the time zone of the periods, such as Europe/Berlin",
     .take = take_time_zone},
    {"attempts", 0, "N", "tries per period (default 2); makes this run retry too",
     .take = take_attempts},
    {"pause", 0, "TIME", "the time between attempts (default 1m for a day)",
     SETS_DURATION(struct options, schedule.pause_ms)},
    {"by-hand", 0, NULL, "run now, unless the job is done for this period",
     SETS_FLAG(struct options, schedule.is_by_hand)},
    {"record", 0, NULL, "record this run for 'lockfs jobs', without a period",
     SETS_FLAG(struct options, schedule.records)},

    {"standby", 0, NULL, "wait as a standby, and report the state to systemd",
     SETS_FLAG(struct options, standby),
     .heading = "Services (see \"A service with standbys\" in the lockfs guide):"},
    {"check", 0, "SCRIPT", "stop COMMAND if SCRIPT fails 3 times in a row", .take = take_check},
    {"check-every", 0, "TIME", "the interval and time limit of checks (default 10s)",
     .take = take_check_every},
    {"start-up", 0, "TIME", "ignore failed checks for TIME at first (default 90s)",
     SETS_DURATION(struct options, check.start_up_ms)},

    /* The remaining options are unlisted aliases, for compatibility with flock(1). */
    {"nonblock", .take = take_try},
    {"nb", .take = take_try},
    {"wait", 0, "TIME", SETS_DURATION(struct options, wait_ms)},
    {"conflict-exit-code", 0, "STATUS", .take = take_held_code},
    {"exclusive", 'x', .take = take_exclusive},
    {NULL, 'e', .take = take_exclusive},
    {"close", 'o', .take = NULL}, /* no effect: the command never inherits the lock anyway */
    {0},
};

const struct syntax run_syntax = {
    .usage = "Usage: lockfs run [options] LOCK -- COMMAND [ARGUMENT...]\n"
             "       lockfs run [options] LOCK -c 'SHELL COMMAND'\n"
             "Wait for LOCK, and run COMMAND while holding it. Stop COMMAND if LOCK is lost.\n"
             "Example: to run a job once a day, put this line in the crontab of every node:\n"
             "  0 3 * * *  lockfs run --once-per day /locks/nightly.lock -- ./nightly.sh\n"
             "Put pipes and redirections inside -c, or they also run where COMMAND is skipped:\n"
             "  SHELL=/bin/bash lockfs run ... LOCK -c 'set -o pipefail; dump | gzip >dump.gz'\n",
    .options = option_rows,
    .notes = "COMMAND gets LOCKFS_LOCK and the fencing token LOCKFS_TOKEN. In addition:\n"
             "  --slots     LOCKFS_SLOT, from 1 to N\n"
             "  --also      LOCKFS_LOCK_1, LOCKFS_TOKEN_1, and so on\n"
             "  --once-per  LOCKFS_ATTEMPT; LOCKFS_DUE and LOCKFS_LAST_SUCCESS in Unix seconds\n"
             "Exit status: that of COMMAND (128 + N if signal N ended it), or\n"
             "  64 usage error   71 out of resources            79 --check failed\n"
             "  66 no such lock  75 lock held, or job done      80 job paused\n"
             "  69 unavailable   76 job not done in its period  124 --max-time exceeded\n"
             "  70 lock lost     77 permission denied           126, 127 COMMAND cannot be run\n",
    .options_come_first = true,
};

struct options run_options_default(void)
{
    return (struct options){.wait_ms = WAIT_FOREVER,
                            .grace_ms = GRACE_NOT_GIVEN,
                            .check = {.every_ms = TIME_NOT_GIVEN, .start_up_ms = TIME_NOT_GIVEN},
                            .held_code = EXIT_NOT_ACQUIRED,
                            .schedule.pause_ms = PAUSE_NOT_GIVEN,
                            .verbose = isatty(STDERR_FILENO) != 0};
}

bool run_options_take(const char *option, const char *value, struct options *options)
{
    return option_apply(syntax_find(&run_syntax, option), value, options);
}

const char *run_options_clash(const struct options *options)
{
    if (options->retry_ms > 0 && options->wait_ms == WAIT_NOT)
        return "--retry-every cannot be combined with --try; use --timeout instead";
    if (!options->schedule.has_period &&
        (options->schedule.attempts > 0 || options->schedule.time_zone != NULL ||
         options->schedule.pause_ms != PAUSE_NOT_GIVEN))
        return "--attempts, --pause and --time-zone need --once-per";
    if (options->schedule.has_period && (options->slots > 1 || options->shared))
        return "--once-per cannot be combined with --slots or --shared";
    if (options->standby && (options->wait_ms == WAIT_NOT || options->schedule.has_period))
        return "--standby cannot be combined with --try or --once-per";
    if (options->check.command == NULL && options->check.every_ms != TIME_NOT_GIVEN)
        return "--check-every needs --check";
    if (options->check.command == NULL && !options->standby &&
        options->check.start_up_ms != TIME_NOT_GIVEN)
        return "--start-up needs --check or --standby";
    return NULL;
}

/* Sets the label, which others see as the lock's holder, to the program's base name. The arguments
 * are left out, since they may contain secrets. Control characters and invalid UTF-8 become '?',
 * and a long name is truncated at a character boundary. */
static void label_by_program(const char *program, struct lockfs_label *label)
{
    size_t used = 0;

    for (const char *name = base_name(program); *name != '\0';) {
        uint32_t character;
        const size_t length = text_utf8_length(name, &character);
        const bool is_plain = length > 0 && !text_is_control(character);
        const size_t taken = is_plain ? length : 1;
        if (used + taken >= sizeof label->command)
            break;
        memcpy(label->command + used, is_plain ? name : "?", taken);
        used += taken;
        name += length > 0 ? length : 1;
    }
    label->command[used] = '\0';
}

static void complete_service(struct options *options)
{
    const bool is_default =
        options->on_loss == ON_LOSS_STOP && options->grace_ms == GRACE_NOT_GIVEN;

    options->loss_grace_ms = is_default ? DEFAULT_GRACE_MS : options->grace_ms;
    if (options->standby && options->retry_ms == 0)
        options->retry_ms = STANDBY_RETRY_MS;
    if (options->check.every_ms == TIME_NOT_GIVEN)
        options->check.every_ms = HEALTH_EVERY_MS;
    if (options->check.start_up_ms == TIME_NOT_GIVEN)
        options->check.start_up_ms = HEALTH_START_UP_MS;
}

/* Warns about an unquoted crontab expression. `--once-per 30 3 * * *` parses without error, as a
 * period of 30 seconds and a lock named "3". */
static void warn_of_missing_quotes(const struct options *options, int words_left)
{
    const time_t seconds = options->schedule.period.seconds;

    if (seconds > 0 && seconds < 60 && words_left > CRONTAB_FIELDS - 2 &&
        options->lock[strspn(options->lock, "0123456789*,-/")] == '\0')
        print_message("a crontab schedule needs quotes, as in --once-per '0 3 * * 1-5'");
}

static bool is_shell_option(const char *word)
{
    return strcmp(word, "-c") == 0 || strcmp(word, "--command") == 0;
}

/* Whether the command line lacks the lock, as in `lockfs run -- cmd`. getopt(3) has consumed such a
 * leading "--". The word after it still counts as the lock if a command follows, as in `lockfs run
 * -- LOCK cmd`. */
static bool is_lock_missing(int argc, char *argv[])
{
    if (optind == argc || strcmp(argv[optind - 1], "--") != 0)
        return optind == argc;
    const char *next = argv[optind + 1];
    return next == NULL || (next[0] == '-' && strcmp(next, "--") != 0 && !is_shell_option(next));
}

int run_options_parse(int argc, char *argv[], struct options *ret_options)
{
    struct options options = run_options_default();
    const int code = syntax_parse(&run_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    if (options.schedule.is_by_hand && !options.schedule.has_period)
        options.schedule.takes_period = options.schedule.has_period = options.schedule.records =
            true;
    const char *clash = run_options_clash(&options);
    if (clash != NULL)
        return refuse_usage(argv[0], "%s", clash);
    options.repeats = options.schedule.attempts != 0;
    if (!options.repeats)
        options.schedule.attempts = ATTEMPTS_DEFAULT;
    complete_service(&options);
    options.schedule.started = period_now();
    if (is_lock_missing(argc, argv))
        return refuse_usage(argv[0], "the lock is missing");
    options.lock = argv[optind++];
    if (optind < argc && strcmp(argv[optind], "--") != 0)
        warn_of_missing_quotes(&options, argc - optind);
    if (optind + 2 == argc && is_shell_option(argv[optind])) {
        static char shell_option[] = "-c";
        static char default_shell[] = "/bin/sh";
        char *shell = getenv("SHELL");
        argv[optind] = shell_option;
        argv[--optind] = shell != NULL && shell[0] != '\0' ? shell : default_shell;
    } else if (optind < argc && strcmp(argv[optind], "--") == 0) {
        optind++;
    } else if (optind < argc && argv[optind][0] == '-') {
        return refuse_usage(
            argv[0], "unexpected '%s': put options before the lock, and '--' before the command",
            argv[optind]);
    }
    if (optind == argc)
        return refuse_usage(argv[0], "the command is missing");
    options.command = argv + optind;
    options.schedule.arguments = options.has_label ? NULL : options.command;
    if (!options.has_label)
        label_by_program(options.command[0], &options.label);
    *ret_options = options;
    return -1;
}

int run_options_check_mounts(const struct options *options, struct failure *ret_failure)
{
    struct location location;

    for (size_t i = 0; i <= options->also.count; i++) {
        const char *path = i == 0 ? options->lock : options->also.paths[i - 1];
        if (mount_path_follow(path, &location) && location.is_read_only)
            return mount_path_fail_read_only(path, ret_failure);
    }
    return 0;
}
