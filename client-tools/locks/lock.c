/*
 * lockfs lock: takes a manual lock, which stays held after the command exits. It waits for the lock
 * with the same code as `lockfs run`.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/control/manual.h"
#include "client-tools/run/acquire.h"
#include "client-tools/subcommands.h"

struct request {
    struct options *options;
    struct lockfs_manual *claim;
};

static bool take_reason(const char *option, const char *value, void *target)
{
    struct lockfs_manual *claim = ((struct request *)target)->claim;

    return manual_parse_text(option, value, claim->reason, sizeof claim->reason);
}

static bool take_holder(const char *option, const char *value, void *target)
{
    struct lockfs_manual *claim = ((struct request *)target)->claim;

    return manual_parse_text(option, value, claim->holder, sizeof claim->holder);
}

/* Parses the value of --for. A number without a unit is refused: a user who means 8 hours must not
 * silently get 8 seconds. */
static bool take_duration(const char *option, const char *value, void *target)
{
    struct lockfs_manual *claim = ((struct request *)target)->claim;
    int64_t ms;

    if (!parse_duration(option, value, &ms))
        return false;
    if (ms == 0) {
        print_message("--for: '%s' is too short; omit --for to hold the lock until 'lockfs unlock'",
                      value);
        return false;
    }
    if (strpbrk(value, "smhd") == NULL) {
        print_message("--for: '%s' needs a unit, such as 90s, 30m, 8h or 2d", value);
        return false;
    }
    claim->duration_ms = (uint64_t)ms;
    return true;
}

static bool take_renew(const char *option, const char *value, void *target)
{
    (void)option, (void)value;
    ((struct request *)target)->options->renewal = RENEWAL_ONLY;
    return true;
}

static bool take_token(const char *option, const char *value, void *target)
{
    return manual_parse_token(option, value, ((struct request *)target)->claim);
}

static bool take_like_run(const char *option, const char *value, void *target)
{
    return run_options_take(option, value, ((struct request *)target)->options);
}

static const struct option_row option_rows[] = {
    {"reason", 0, "TEXT", "why you take the lock; shown to anyone who is blocked",
     .take = take_reason},
    {"for", 0, "TIME", "unlock automatically after TIME, such as 30m, 8h or 2d",
     .take = take_duration},
    {"holder", 0, "TEXT",
     "the holder's name (default: USER@NODE); with the same TEXT you can renew or unlock it from "
     "any node",
     .take = take_holder},
    {"renew", 0, NULL, "only update the reason and the time; exit with 70 if the lock was lost",
     .take = take_renew},
    {"token", 0, "TOKEN", "renew the claim with this token, from any node", .take = take_token},
    {"try", 'n', NULL, "if the lock is held, print by whom and exit with 75",
     .take = take_like_run},
    {"timeout", 'w', "TIME", "wait at most TIME, then exit with 75 (default: no limit)",
     .take = take_like_run},
    {"slots", 0, "N", "allow N holders; LOCK is a directory, created if missing",
     .take = take_like_run},
    {"retry-every", 0, "TIME",
     "keep trying while a lockfile is in the way or lockfsd is unavailable", .take = take_like_run},
    {"any-owner", 0, NULL, "use LOCK even if another ordinary user owns it", .take = take_like_run},
    {0},
};

const struct syntax lock_syntax = {
    .usage = "Usage: lockfs lock LOCK --reason TEXT [options]\n"
             "Take a manual lock, and print its token. The lock stays held after this command\n"
             "exits, and across reboots, until 'lockfs unlock LOCK'. A job that uses LOCK is\n"
             "paused meanwhile. LOCK is a lock directory, or a file in the top directory of\n"
             "the mount; the file need not exist.\n"
             "\n"
             "If the lock is held, even by you, the command waits. To change the reason or\n"
             "time of your own lock, use --renew or the same --holder.\n",
    .options = option_rows,
    .notes = "Example: lockfs lock /locks/deploy --reason 'release freeze' --for 2d\n"
             "To share a lock between users, first run as root: lockfs create --group G LOCK\n"
             "\n"
             "Exit status: 0 locked, 64 usage error, 66 no such lock, 69 lockfs unavailable,\n"
             "70 lock lost, 75 held by someone else, 77 permission denied. After a failure or\n"
             "an interruption you do not hold the lock, unless a message says otherwise.\n",
};

/* Parses the command line into `options` and `claim`. Returns the exit code, or -1 to continue. */
static int parse(int argc, char *argv[], struct options *options, struct lockfs_manual *claim)
{
    const int code = syntax_parse(&lock_syntax, argc, argv, &(struct request){options, claim});

    if (code >= 0)
        return code;
    const char *problem =
        optind == argc ? "the lock is missing"
        : optind + 1 < argc
            ? "too many arguments: give only one lock, and quote a reason of several words"
        : claim->reason[0] == '\0'
            ? "--reason is missing: say why you take the lock, so that others can see it"
        : claim->token != 0 && options->renewal != RENEWAL_ONLY ? "--token needs --renew"
                                                                : run_options_clash(options);
    if (problem != NULL)
        return refuse_usage(argv[0], "%s", problem);
    options->lock = argv[optind];
    if (options->renewal == RENEWAL_NEVER && claim->holder[0] != '\0')
        options->renewal = RENEWAL_ALLOWED;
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
    signal(SIGPIPE, SIG_IGN); /* a closed pipe must not kill us before we report the lock */
    signals_catch(&signals);
    code = acquire_or_retry(&acquisition);
    if (code >= 0)
        return code;
    printf("%" PRIu64 "\n", acquisition.token);
    code = finish_output();
    if (acquisition.slot != 0 && (options->slots > 1 || acquisition.slot > 1))
        print_message("%s: you hold slot %u", options->lock, acquisition.slot);
    if (code != 0 || isatty(STDERR_FILENO))
        print_message("%s: %s; release it with 'lockfs unlock'%s", options->lock,
                      acquisition.renewed ? "you already held it; the reason and time were updated"
                                          : "locked",
                      options->renewal == RENEWAL_ONLY && claim.token != 0 ? " and the same --token"
                      : claim.holder[0] != '\0' ? " and the same --holder"
                                                : "");
    return code;
}
