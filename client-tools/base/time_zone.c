/* Validates time zones for the periods of jobs, and determines the zone of this machine. */
#include "time_zone.h"

#include <errno.h>
#include <limits.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tool.h"

struct zone_file {
    ssize_t length;
    char bytes[16384]; /* as of 2025, the largest zone file is under 4 KiB */
};

/* Recognizes UTC by its name, without reading its zone file. In a container that file may contain
 * the host's zone: /etc/localtime is a link to the UTC file, so a bind mount of the host's
 * /etc/localtime ends up on top of the UTC file. */
static bool is_utc(const char *time_zone)
{
    return strcmp(time_zone, "UTC") == 0 || strcmp(time_zone, "Etc/UTC") == 0 ||
           strcmp(time_zone, "UTC0") == 0;
}

static bool matches(const char *pattern, const char *text)
{
    regex_t compiled;

    if (regcomp(&compiled, pattern, REG_EXTENDED | REG_NOSUB) != 0)
        return false;
    const bool is_match = regexec(&compiled, text, 0, NULL, 0) == 0;
    regfree(&compiled);
    return is_match;
}

#define ABBREVIATION "([A-Za-z]{3,}|<[-+A-Za-z0-9]{3,}>)"
#define OFFSET       "[-+]?[0-9]+(:[0-9]+)*"
#define CHANGE       ",(J?[0-9]+|M[0-9]+\\.[1-5]\\.[0-6])(/" OFFSET ")?"

/* Whether `time_zone` is a POSIX TZ rule. A rule with daylight saving time must include the dates,
 * or else each machine would guess them. */
static bool is_rule(const char *time_zone)
{
    return matches("^" ABBREVIATION OFFSET "(" ABBREVIATION "(" OFFSET ")?" CHANGE CHANGE ")?$",
                   time_zone);
}

static bool read_zone_file(const char *path, struct zone_file *ret_file)
{
    enum { HEADER_BYTES = 44 };

    ret_file->length = read_file(path, ret_file->bytes, sizeof ret_file->bytes);
    return ret_file->length > HEADER_BYTES && memcmp(ret_file->bytes, "TZif", 4) == 0;
}

static bool path_of_named(const char *time_zone, char ret_path[PATH_MAX])
{
    const char *directory = getenv("TZDIR");

    if (directory == NULL || directory[0] != '/')
        directory = "/usr/share/zoneinfo";
    /* Reject paths and "localtime", which could mean a different zone on each machine. */
    if (time_zone[0] == '/' || strchr(time_zone, '.') != NULL ||
        strcmp(time_zone, "localtime") == 0)
        return false;
    return snprintf(ret_path, PATH_MAX, "%s/%s", directory, time_zone) < PATH_MAX;
}

static bool read_named(const char *time_zone, struct zone_file *ret_file)
{
    char path[PATH_MAX];

    return path_of_named(time_zone, path) && read_zone_file(path, ret_file);
}

bool time_zone_is_known_name(const char *time_zone)
{
    struct zone_file file;

    return is_utc(time_zone) || read_named(time_zone, &file);
}

bool time_zone_use(const char *time_zone)
{
    char path[PATH_MAX];

    /* Set TZ to a path rather than a name, because musl ignores TZDIR and parses names such as
     * EST5EDT or W-SU as rules. */
    if (is_utc(time_zone))
        time_zone = "UTC0";
    else if (time_zone_is_known_name(time_zone) && path_of_named(time_zone, path))
        time_zone = path;
    else if (!is_rule(time_zone))
        return false;
    if (setenv("TZ", time_zone, 1) != 0)
        return false;
    tzset();
    return true;
}

static bool copy_zone(const char *time_zone, char *ret_time_zone, size_t size)
{
    return snprintf(ret_time_zone, size, "%s", is_utc(time_zone) ? "UTC" : time_zone) < (int)size;
}

/* Returns the zone name that follows "/zoneinfo/" in `path`, or NULL. */
static const char *name_in(const char *path)
{
    static const char directory[] = "/zoneinfo/";
    const char *found = strstr(path, directory);

    return found != NULL && strcmp(found, "/zoneinfo/localtime") != 0 ? found + strlen(directory)
                                                                      : NULL;
}

/* Identifies a copied zone file, which does not contain its own name. Uses the name in
 * /etc/timezone if that zone has the same contents. Otherwise uses the file's last line, which is
 * the zone's current POSIX TZ rule. */
static bool zone_of_copy(const char *etc, const char *path, char *ret_time_zone, size_t size)
{
    struct zone_file copy;
    struct zone_file named;
    char name_path[PATH_MAX];
    char name[NAME_MAX];

    if (!read_zone_file(path, &copy))
        return false;
    snprintf(name_path, sizeof name_path, "%s/timezone", etc);
    if (read_file(name_path, name, sizeof name) > 0) {
        name[strcspn(name, "\n")] = '\0';
        if (!is_utc(name) && read_named(name, &named) && named.length == copy.length &&
            memcmp(named.bytes, copy.bytes, (size_t)copy.length) == 0)
            return copy_zone(name, ret_time_zone, size);
    }
    copy.bytes[copy.length - 1] = '\0';
    const char *newline = memrchr(copy.bytes, '\n', (size_t)copy.length);
    return newline != NULL && is_rule(newline + 1) && copy_zone(newline + 1, ret_time_zone, size);
}

bool time_zone_of_machine(const char *etc, char *ret_time_zone, size_t size)
{
    const char *variable = getenv("TZ");
    char path[PATH_MAX];
    char target[PATH_MAX] = "";

    if (variable != NULL && variable[0] == ':')
        variable++;
    if (variable != NULL && variable[0] != '/')
        return copy_zone(variable[0] != '\0' ? variable : "UTC", ret_time_zone, size);
    snprintf(path, sizeof path, "%s%s", variable != NULL ? variable : etc,
             variable != NULL ? "" : "/localtime");
    if (readlink(path, target, sizeof target - 1) < 0 && errno == ENOENT && variable == NULL)
        return copy_zone("UTC", ret_time_zone, size);
    const char *name = name_in(path) != NULL ? name_in(path) : name_in(target);
    if (name != NULL && !is_utc(name))
        return copy_zone(name, ret_time_zone, size);
    /* Identify the zone by the file's contents, even if the file is named UTC. In a container it
     * may really contain another zone (see is_utc()), which cron and date then use. */
    return zone_of_copy(etc, path, ret_time_zone, size) ||
           (name != NULL && copy_zone(name, ret_time_zone, size));
}
