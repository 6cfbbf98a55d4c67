/* lockfs set: changes the settings of a directory, or shows and changes those of the cluster. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/control/control_file.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/control/settings.h"
#include "client-tools/subcommands.h"

struct options {
    /* A missing LOCK does not select the cluster. Otherwise `lockfs set $LOCK fence=off` would turn
     * off all fencing if the variable were empty. */
    bool for_cluster;
    char mount[PATH_MAX];
};

static bool take_mount(const char *option, const char *value, void *target)
{
    return option_take_path(option, value, ((struct options *)target)->mount);
}

static const struct option_row option_rows[] = {
    {"cluster", 0, NULL, "show or change the settings of the whole cluster",
     SETS_FLAG(struct options, for_cluster)},
    {MOUNT_OPTION, .take = take_mount},
    {0},
};

#define LOCK_ROW(id, member, since, wire, control, name, value, meaning, ...)                      \
    {name "=", 0, value, .help = (meaning), .choices = (value)},
#define CLUSTER_ROW(id, member, since, wire, name, value, meaning, valid, ...)                     \
    {name "=", 0, value, .help = meaning ": " valid, .choices = (value)},
static const struct option_row setting_rows[] = {LOCK_SETTINGS(LOCK_ROW, LOCK_ROW){0}};
static const struct option_row cluster_rows[] = {CLUSTER_SETTINGS(CLUSTER_ROW, CLUSTER_ROW){0}};

const struct syntax set_syntax = {
    .usage = "Usage: lockfs set LOCK NAME=VALUE...\n"
             "       lockfs set --cluster [--mount DIR] [NAME=VALUE...]\n"
             "Change the settings of a lock directory, a directory for files, or the cluster.\n"
             "All names are checked first. The settings are then applied in order, and the\n"
             "command stops at the first one that fails.\n"
             "Without NAME=VALUE, --cluster shows the settings of the cluster.\n",
    .options = option_rows,
    .notes = "Example: lockfs set /locks/builds limit=5 ttl=30s\n"
             "         lockfs set --cluster ttl=20s 'lockfiles=*.NFSLock 00LOCK*'\n"
             "\n"
             "Exit status: 0 done, 64 usage error or invalid value, 66 no such lock, 69 lockfs\n"
             "unavailable, 77 permission denied (needs the owner or root).\n",
    .settings = setting_rows,
    .cluster_settings = cluster_rows,
};

/* Checks the name in each NAME=VALUE of a NULL-terminated list, and cuts the string after the name.
 * Returns 0 or an exit code. */
static int split_settings(const char *command, char **settings, bool for_cluster)
{
    for (char *name; (name = *settings) != NULL; settings++) {
        char *equals = strchr(name, '=');
        if (equals == NULL || (equals[1] == '\0' && !for_cluster))
            return refuse_usage(command, "'%s' is not of the form NAME=VALUE", name);
        *equals = '\0';
        if (setting_valid_values(for_cluster ? cluster_settings : lock_settings, name) == NULL)
            return refuse_usage(command, "%s has no setting '%s' that can be changed",
                                for_cluster ? "the cluster" : "a directory", name);
    }
    return 0;
}

/* Returns the value that split_settings() has left behind `name`. */
static const char *value_of(const char *name)
{
    return name + strlen(name) + 1;
}

static int set_directory(const char *lock, char **names)
{
    struct failure failure = {.code = 0};
    struct lock_path lock_path;

    if (lock_path_find(lock, &lock_path, &failure) != 0)
        return failure_print(&failure);
    if (lock_path.file[0] != '\0')
        return print_fatal(EXIT_NO_LOCK,
                           "%s has no settings of its own, and uses those of %s. 'lockfs create' "
                           "makes a lock directory or a directory for files, which has its own",
                           lock, lock_path.directory);
    for (; *names != NULL; names++) {
        if (setting_write(&lock_path, *names, value_of(*names), false, &failure) != 0)
            return failure_print(&failure);
    }
    return 0;
}

static int show_cluster(const char *mount)
{
    char *text;
    const int error = control_file_read(mount, "settings", &text);

    if (error != 0)
        return print_errno(mount, error == -ENOENT ? ENOTTY : -error);
    have_answers();
    for (char *rest = text, *line; (line = strsep(&rest, "\n")) != NULL;) {
        const char *name = strsep(&line, " ");
        if (line != NULL)
            printf("%s=%s\n", name, line);
    }
    free(text);
    return finish_output();
}

static const char *explain_refusal(int error)
{
    switch (error) {
    case EACCES:
    case EPERM:
        return "permission denied: only root on a voter or a spare may change the cluster's "
               "settings";
    case EOPNOTSUPP:
        return "some nodes are too old for this setting; upgrade them ('lockfs member' shows the "
               "versions)";
    default:
        return explain_change(error);
    }
}

static int set_cluster(const char *mount, char **names)
{
    const struct control_path path = control_file_path(mount, "settings");

    for (const char *name; (name = *names) != NULL; names++) {
        char line[LINE_MAX];
        const int length = snprintf(line, sizeof line, "%s %s\n", name, value_of(name));
        const int error = length < (int)sizeof line ? -write_file(path.text, line) : EINVAL;
        if (error == ENOENT)
            return print_errno(mount, ENOTTY);
        if (error == EINVAL)
            return print_fatal(EXIT_USAGE, "%s=%.80s: not accepted; valid values are %s", name,
                               value_of(name), setting_valid_values(cluster_settings, name));
        if (error != 0)
            return print_fatal(exit_code_of(error), "%s=%.80s: %s", name, value_of(name),
                               explain_refusal(error));
        expect_more_answers();
    }
    return 0;
}

int set_main(int argc, char *argv[])
{
    struct options options = {.for_cluster = false};
    struct failure failure = {.code = 0};
    const int code = syntax_parse(&set_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    if (!options.for_cluster && optind + 2 > argc)
        return refuse_usage(argv[0], "the lock or a setting is missing; for the settings of the "
                                     "whole cluster, give --cluster");
    if (!options.for_cluster && options.mount[0] != '\0')
        return refuse_usage(argv[0], "--mount needs --cluster");
    char **settings = &argv[options.for_cluster ? optind : optind + 1];
    /* All names are checked before the first setting is changed. */
    if (split_settings(argv[0], settings, options.for_cluster) != 0)
        return EXIT_USAGE;
    if (!options.for_cluster)
        return set_directory(argv[optind], settings);
    if (mount_path_choose(options.mount, &failure) != 0)
        return failure_print(&failure);
    return *settings == NULL ? show_cluster(options.mount) : set_cluster(options.mount, settings);
}
