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

static const struct option_row option_rows[] = {
    {"files", 0, NULL, "create a directory of ordinary files instead of a lock",
     SETS_FLAG(struct options, files)},
    {"limit", 0, "N|unlimited", "the number of holders allowed at once (default 1)",
     SETS_STRING(struct options, lock.settings[0])},
    {"ttl", 0, "TIME", "the length of a holder's lease",
     SETS_STRING(struct options, lock.settings[1])},
    {"delay", 0, "TIME", "how long the lock stays unavailable after a holder is lost",
     SETS_STRING(struct options, lock.settings[3])},
    {"fence", 0, "off|on", "with off, holders are never paused or killed",
     SETS_STRING(struct options, lock.settings[4])},
    {"mode", 0, "MODE", "permissions in octal; the umask is ignored", .take = take_mode},
    {"group", 0, "GROUP", "share the lock and its job with a group (needs root)",
     SETS_STRING(struct options, lock.group)},
    /* `--release never` is the older spelling of --files. */
    {"release", 0, "MODE", SETS_STRING(struct options, lock.settings[2])},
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
    if (options.files && (lock->settings[0] != NULL || lock->settings[2] != NULL))
        return refuse_usage(argv[0], "--files cannot be combined with --limit or --release");
    if (options.files)
        lock->settings[2] = "never";
    if (lock->group != NULL && (lock->settings[2] != NULL || lock->has_mode))
        return refuse_usage(argv[0],
                            "--group cannot be combined with --files, --release or --mode");
    lock->lock = argv[optind];
    return lock_create(lock, &failure) == 0 ? 0 : failure_print(&failure);
}
