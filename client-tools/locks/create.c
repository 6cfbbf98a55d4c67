/* lockfs create: makes a lock, with settings. */
#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client-tools/base/tool.h"
#include "client-tools/control/settings.h"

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

struct options {
    const char *lock;
    const char *settings[SETTINGS_KNOWN]; /* in the order of settings_names; NULL: as it is */
    mode_t mode;
    bool has_mode;
};

static int parse(int argc, char *argv[], struct options *ret_options);
static int make(const struct options *options, struct failure *ret_failure);

int lock_create(const char *path, const char *limit, struct failure *ret_failure)
{
    const struct options options = {.lock = path, .settings = {limit}};

    return make(&options, ret_failure);
}

struct lock_summary lock_summarize(const char *path)
{
    struct lock_summary summary = {""};
    struct failure failure;
    struct place place;
    struct stat status;
    char values[SETTINGS_COUNT][32];

    if (place_find(path, &place, &failure) != 0)
        return summary;
    for (size_t i = 0; i < SETTINGS_COUNT; i++)
        if (setting_read(&place, settings_names[i], values[i], sizeof values[i]) != 0)
            return summary;
    if (lstat(path, &status) == 0)
        snprintf(summary.text, sizeof summary.text, "%llu %o %u %u %lld.%ld %s %s %s %s",
                 (unsigned long long)status.st_ino, status.st_mode, status.st_uid, status.st_gid,
                 (long long)status.st_mtim.tv_sec, (long)status.st_mtim.tv_nsec, values[0],
                 values[1], values[2], values[3]);
    return summary;
}

bool lock_is_gone(const struct place *place)
{
    const int error = errno;
    const bool is_gone = access(place->directory, F_OK) != 0 && errno == ENOENT;

    errno = error;
    return is_gone;
}

int create_main(int argc, char *argv[])
{
    struct options options = {.lock = ""};
    struct failure failure = {.code = 0};
    int code = parse(argc, argv, &options);

    if (code >= 0)
        return code;
    return make(&options, &failure) == 0 ? 0 : failure_tell(&failure);
}

/* Returns the exit code, or -1 to continue. */
static int parse(int argc, char *argv[], struct options *ret_options)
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
    struct options options = {.lock = NULL};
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

static int set_all(const struct options *options, struct failure *ret_failure);

/* A directory for files must become a lock before it can be removed. */
static void remove_again(const char *path)
{
    struct failure ignored;
    struct place place;
    int error = rmdir(path) == 0 ? 0 : errno;

    if (error == EBUSY && place_find(path, &place, &ignored) == 0 &&
        setting_write(&place, "release", "close", true, &ignored) == 0)
        error = rmdir(path) == 0 ? 0 : errno;
    if (error != 0)
        tell("%s: cannot be removed again: %s", path, explain(error));
}

static int make(const struct options *options, struct failure *ret_failure)
{
    struct place place;
    char path[PATH_MAX];
    size_t length = strlen(options->lock);

    /* The path is first resolved like that of a file, to check that it is on a lockfs. */
    while (length > 1 && options->lock[length - 1] == '/')
        length--;
    if (length >= sizeof path)
        return fail(ret_failure, EXIT_NO_LOCK, "%s: %s", options->lock, explain(ENAMETOOLONG));
    memcpy(path, options->lock, length);
    path[length] = '\0';
    if (place_find(path, &place, ret_failure) != 0)
        return ret_failure->code;
    /* flock(1) and `lockfs run` leave their file behind. If another process locks it before the
     * unlink, the name stays, and mkdir fails (rule C22). */
    if (place.file[0] != '\0' && file_has_role(path, -1, "idle"))
        unlink(path);
    /* With --mode, only the owner has access until all settings are written. */
    if (mkdir(path, options->has_mode ? options->mode & 0700 : 0777) != 0) {
        int error = errno;
        return fail(ret_failure, exit_code_of(error), "%s: %s", path,
                    error == EEXIST ? "it exists, or the name is taken" : explain(error));
    }
    int code = set_all(options, ret_failure);
    if (code != 0)
        remove_again(path);
    return code;
}

static int set_all(const struct options *options, struct failure *ret_failure)
{
    struct place place;
    int code = place_find(options->lock, &place, ret_failure);

    if (code == 0 && place.file[0] != '\0')
        code = fail(ret_failure, EXIT_NO_LOCK, "%s: a directory for files has no locks in it",
                    options->lock);
    for (size_t i = 0; code == 0 && i < SETTINGS_KNOWN; i++) {
        if (options->settings[i] != NULL)
            code =
                setting_write(&place, settings_names[i], options->settings[i], true, ret_failure);
    }
    if (code == 0 && options->has_mode && chmod(place.directory, options->mode) != 0)
        code = fail(ret_failure, exit_code_of(errno), "--mode: %s", explain(errno));
    return code;
}
