/*
 * main() of the `lockfs` tool: finds the subcommand and runs it, or prints the help. Except for
 * init, join, restore, recover and doctor, the subcommands work through the mount alone.
 */
#include <ctype.h>
#include <getopt.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "client-tools/base/fields.h"
#include "client-tools/base/processes.h"
#include "client-tools/base/tool.h"
#include "fs/base/version.h"
#include "fs/io/os/kernel.h"
#include "subcommands.h"

static subcommand_main help_main, version_main;

static const struct syntax help_syntax = {
    .usage = "Usage: lockfs help [COMMAND]\n"
             "List all commands, or show the options of COMMAND.\n",
    .notes = "Example: lockfs help run\n",
};

static const struct syntax version_syntax = {
    .usage = "Usage: lockfs version\n"
             "Print the version of this program.\n",
    .notes = "Example: lockfs version\n",
};

static const struct subcommand commands[] = {
    {"run", run_main, &run_syntax, "run a command while holding a lock",
     .heading = "Use locks:", .synonyms = "exec flock"},
    {"lock", lock_main, &lock_syntax, "take a manual lock, which stays held until you unlock it",
     .synonyms = "acquire take hold"},
    {"unlock", unlock_main, &unlock_syntax, .summary = "release a manual lock"},
    {"wait", wait_main, &wait_syntax, .summary = "wait until a lock is free, without taking it"},
    {"token", token_main, &token_syntax,
     .summary = "print the fencing token of an open file descriptor"},
    {"check", check_main, &check_syntax, .summary = "check whether a token still holds its lock"},

    {"status", status_main, &status_syntax,
     "show whether locking works, or the details of one lock",
     .heading = "See what is happening:", .synonyms = "info show state"},
    {"ls", ls_main, &ls_syntax, "list locks and their holders", .synonyms = "list locks holders"},
    {"jobs", jobs_main, &jobs_syntax, "show when and where jobs ran, and how they ended",
     .synonyms = "cron"},
    {"log", log_main, &log_syntax, "show who held, lost or broke each lock, and when",
     .synonyms = "logs history events"},
    {"top", top_main, &top_syntax, "watch locks and the cluster in the terminal",
     .synonyms = "watch"},
    {"web", web_main, &web_syntax, "watch locks, jobs and nodes in a browser",
     .synonyms = "ui dashboard"},

    {"create", create_main, &create_syntax, "create a lock directory with settings",
     .heading = "Manage locks:", .synonyms = "mkdir new"},
    {"set", set_main, &set_syntax, "change the settings of a directory or of the cluster",
     .synonyms = "config settings"},
    {"break", break_main, &break_syntax, "take a lock away from its holders",
     .synonyms = "revoke steal"},
    {"release", release_main, &break_syntax, .summary = NULL},

    {"init", init_main, &init_syntax, "start a new cluster on this machine",
     .heading = "Manage the cluster:", .synonyms = "setup bootstrap"},
    {"join", join_main, &join_syntax,
     .summary = "add this machine to a cluster, using a join token"},
    {"member", member_main, &member_syntax, "list, add, replace or remove nodes",
     .synonyms = "node nodes cluster invite"},
    {"doctor", doctor_main, &doctor_syntax, "check this node and the cluster, and suggest fixes",
     .synonyms = "health diagnose"},
    {"backup", backup_main, &backup_syntax, "save all locks and their settings to a file",
     .synonyms = "snapshot dump"},
    {"restore", restore_main, &restore_syntax, .summary = "start a new cluster from a backup"},
    {"recover", recover_main, &recover_syntax,
     .summary = "start a new cluster from this node after the quorum is lost"},

    {"help", help_main, &help_syntax, "show this list, or the options of a command",
     .heading = "Get help:"},
    {"version", version_main, &version_syntax, .summary = "print the version"},
    {0},
};

static int print_help(void)
{
    printf("Usage: lockfs COMMAND [ARGUMENT...]\n"
           "lockfs provides locks that work across machines, through a FUSE filesystem.\n");
    for (const struct subcommand *each = commands; each->name != NULL; each++) {
        if (each->heading != NULL)
            printf("\n%s\n", each->heading);
        if (each->summary != NULL)
            printf("  %-8s %s\n", each->name, each->summary);
    }
    printf("\n"
           "Example: lockfs run --once-per day /locks/nightly.lock -- ./nightly.sh\n"
           "\n"
           "Run 'lockfs help COMMAND' for the options of a command, or 'man lockfs' for the\n"
           "manual. The guide is in /usr/share/doc/lockfs/docs.\n");
    return finish_output();
}

static int print_version(void)
{
    puts("lockfs " LOCKFS_VERSION);
    return finish_output();
}

/* Returns the edit distance between `a` and `b`: the fewest insertions, deletions, replacements and
 * swaps of adjacent letters. A distance above `limit` is returned as `limit` + 1. */
static int count_typos(const char *a, const char *b, int limit)
{
    while (*a != '\0' && tolower((unsigned char)*a) == *b)
        a++, b++;
    if (*a == '\0' || *b == '\0')
        return (int)MIN(strlen(a) + strlen(b), (size_t)limit + 1);
    if (limit == 0)
        return 1;
    const size_t skip = a[0] == b[1] && a[1] == b[0] ? 2 : 1;
    const int changed = count_typos(a + skip, b + skip, limit - 1);
    const int added = count_typos(a + 1, b, limit - 1);
    const int dropped = count_typos(a, b + 1, limit - 1);
    return 1 + MIN(changed, MIN(added, dropped));
}

/* Returns the listed command that the user most likely meant by `word`, or NULL. */
static const char *suggest_command(const char *word)
{
    const size_t length = strlen(word);
    int fewest = length <= 4 ? 2 : 3; /* a suggestion must have fewer typos than this */
    const char *best = NULL;

    for (const struct subcommand *each = commands; each->name != NULL; each++) {
        if ((each->synonyms != NULL && word_position(word, each->synonyms) != 0) ||
            (length >= 3 && each->summary != NULL && strncmp(each->name, word, length) == 0))
            return each->name;
        const int typos = count_typos(word, each->name, fewest - 1);
        if (each->summary != NULL && typos < fewest) {
            fewest = typos;
            best = each->name;
        }
    }
    return best;
}

/* Looks up a subcommand by name. Prints a message and returns NULL if there is none. */
static const struct subcommand *find_command(const char *name)
{
    for (const struct subcommand *each = commands; each->name != NULL; each++) {
        if (strcmp(name, each->name) == 0)
            return each;
    }
    const char *kind = name[0] == '-' ? "option" : "command";
    const char *suggestion = suggest_command(name + strspn(name, "-"));
    if (suggestion != NULL)
        print_message("unknown %s '%s'; did you mean 'lockfs %s'?", kind, name, suggestion);
    else
        print_message("unknown %s '%s'", kind, name);
    return NULL;
}

/* Implements `lockfs help [COMMAND]`. Arguments after COMMAND are ignored, so that `lockfs help
 * member add` shows the help of `member`. */
static int help_main(int argc, char *argv[])
{
    const int code = syntax_parse(&help_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (optind == argc)
        return print_help();
    const struct subcommand *command = find_command(argv[optind]);
    return command != NULL ? syntax_print_help(command->syntax) : usage_error("lockfs");
}

static int version_main(int argc, char *argv[])
{
    const int code = syntax_parse(&version_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (optind == argc)
        return print_version();
    return refuse_usage(argv[0], "too many arguments");
}

/* Whether a subcommand cannot work without ioctls. This is checked in advance, because `run` would
 * mistake failing ioctls for an outage. */
static bool needs_ioctls(const struct subcommand *command)
{
    return command->main == run_main || command->main == lock_main ||
           command->main == unlock_main || command->main == token_main ||
           command->main == break_main || command->main == release_main;
}

int main(int argc, char *argv[])
{
    char name[32];

    if (argc < 2 || strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0)
        return print_help();
    if (strcmp(argv[1], "--version") == 0)
        return print_version();
    if (strcmp(argv[1], "--complete") == 0)
        return complete_main(commands, argc - 2, argv + 2);
    const struct subcommand *command = find_command(argv[1]);
    if (command == NULL)
        return usage_error("lockfs");
    if (command->main == run_main && !process_prepare_title(argc, argv))
        return print_fatal(EXIT_SYSTEM, "out of memory");
    snprintf(name, sizeof name, "lockfs %s", command->name);
    argv[1] = name; /* getopt_long() prefixes its messages with this */
    /* `help` and `version` work on any kernel, so skip the check. */
    if (command->main == help_main || command->main == version_main)
        return command->main(argc - 1, argv + 1);
    const char *obstacle =
        kernel_obstacle(KERNEL_FOR_TOOL | (needs_ioctls(command) ? KERNEL_FOR_IOCTLS : 0));
    if (obstacle != NULL)
        return print_fatal(EXIT_SYSTEM, "%s", obstacle);
    /* Start the watchdog for a hung daemon, except in subcommands that have their own deadlines. */
    if (command->main != run_main && command->main != lock_main && command->main != doctor_main)
        expect_answers();
    return command->main(argc - 1, argv + 1);
}
