/* lockfs create: creates a lock directory with the given settings. */
#include <stdlib.h>
#include <unistd.h>

#include "client-tools/base/tool.h"
#include "client-tools/control/new_lock.h"
#include "client-tools/subcommands.h"

struct options {
    struct new_lock lock;
    bool files;
};

static bool take_mode(const char *option, const char *value, void *target)
{
    struct new_lock *lock = &((struct options *)target)->lock;
    char *end;
    const unsigned long mode = strtoul(value, &end, 8);

    if (value[0] < '0' || value[0] > '7' || *end != '\0' || mode > 07777)
        return option_refuse(option, value, "is not an octal number such as 1777");
    lock->mode = (mode_t)mode;
    lock->has_mode = true;
    return true;
}

/* --help omits --release, because `--release never` is the older spelling of --files. */
#define OPTION(id, member, since, wire, control, name, value, help, ...)                           \
    {name, 0, value, SETTING_##id == SETTING_RELEASE ? NULL : (help),                              \
     SETS_STRING(struct options, lock.settings[SETTING_##id])},

static const struct option_row option_rows[] = {
    {"files", 0, NULL, "create a directory of ordinary files instead of a lock",
     SETS_FLAG(struct options, files)},
    LOCK_SETTINGS(OPTION, OPTION) /* --limit, --ttl and so on */
    {"mode", 0, "MODE", "permissions in octal; the umask is ignored", .take = take_mode},
    {"group", 0, "GROUP", "share the lock and its job with a group (needs root)",
     SETS_STRING(struct options, lock.group)},
    {0},
};

const struct syntax create_syntax = {
    .usage = "Usage: lockfs create [options] LOCK\n"
             "Create the lock directory LOCK, like mkdir, and apply the given settings. If a\n"
             "setting is refused, the lock is removed again. An empty file of the same name,\n"
             "as left by flock or 'lockfs run', is replaced.\n"
             "To remove a --files directory: lockfs set LOCK release=close; rmdir LOCK\n",
    .options = option_rows,
    .notes = "Example: lockfs create --limit 3 /locks/builds\n"
             "\n"
             "Exit status: 0 done, 64 usage error or invalid value, 66 invalid name, 69 lockfs\n"
             "unavailable, 75 LOCK exists, 77 permission denied.\n",
    .argument = "lock",
};

int create_main(int argc, char *argv[])
{
    struct options options = {.files = false};
    struct new_lock *lock = &options.lock;
    struct failure failure = {.code = 0};
    const int code = syntax_parse(&create_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    if (options.files &&
        (lock->settings[SETTING_LIMIT] != NULL || lock->settings[SETTING_RELEASE] != NULL))
        return refuse_usage(argv[0], "--files cannot be combined with --limit or --release");
    if (options.files)
        lock->settings[SETTING_RELEASE] = "never";
    if (lock->group != NULL && (lock->settings[SETTING_RELEASE] != NULL || lock->has_mode))
        return refuse_usage(argv[0],
                            "--group cannot be combined with --files, --release or --mode");
    lock->lock = argv[optind];
    return lock_create(lock, &failure) == 0 ? 0 : failure_print(&failure);
}
