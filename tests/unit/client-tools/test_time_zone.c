/*
 * Tests which time zones `lockfs run` accepts, and how it determines the name of the machine's
 * zone.
 */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client-tools/base/time_zone.h"
#include "client-tools/base/tool.h"
#include "tests/lib/tap.h"

#define BERLIN      "/usr/share/zoneinfo/Europe/Berlin"
#define BERLIN_RULE "CET-1CEST,M3.5.0,M10.5.0/3"

static char etc[] = "/tmp/lockfs-zone.XXXXXX";

static void machine_is_in(const char *wanted, const char *label)
{
    char zone[64] = "";

    if (!time_zone_of_machine(etc, zone, sizeof zone))
        strcpy(zone, "none");
    tap_ok(strcmp(zone, wanted) == 0, "%s: the machine is in %s", label, zone);
}

static void put(const char *name, const char *bytes, size_t length)
{
    FILE *file = fopen(name, "we");

    if (file == NULL || fwrite(bytes, 1, length, file) != length || fclose(file) != 0)
        abort();
}

static void files(void)
{
    static char bytes[16384];
    const ssize_t length = read_file(BERLIN, bytes, sizeof bytes);

    unsetenv("TZ");
    machine_is_in("UTC", "no localtime");
    if (length <= 0 || symlink(BERLIN, "localtime") != 0)
        abort();
    machine_is_in("Europe/Berlin", "localtime is a link");
    unlink("localtime");
    put("localtime", bytes, (size_t)length);
    machine_is_in(BERLIN_RULE, "localtime is a copy");
    put("timezone", "Asia/Tokyo\n", 11);
    machine_is_in(BERLIN_RULE, "a copy, and a wrong name");
    put("timezone", "Europe/Berlin\n", 14);
    machine_is_in("Europe/Berlin", "a copy, and its name");
    put("localtime", bytes, 100);
    machine_is_in("none", "a damaged copy");
    unlink("localtime");
    unlink("timezone");
}

/* In a container, localtime is a link to the file of UTC, over which the host's zone is mounted. */
static void link_to_utc(void)
{
    static char bytes[16384];
    const ssize_t length = read_file(BERLIN, bytes, sizeof bytes);
    char target[PATH_MAX];

    snprintf(target, sizeof target, "%s/zoneinfo/UTC", etc);
    if (length <= 0 || mkdir("zoneinfo", 0700) != 0 || symlink(target, "localtime") != 0)
        abort();
    machine_is_in("UTC", "a link to UTC, without zone files");
    if (symlink("/usr/share/zoneinfo/UTC", target) != 0)
        abort();
    machine_is_in("UTC", "a link to UTC");
    unlink(target);
    put(target, bytes, (size_t)length);
    machine_is_in(BERLIN_RULE, "a link to UTC, whose file is another zone");
    put("timezone", "UTC\n", 4);
    setenv("TZDIR", "zoneinfo", 1);
    machine_is_in(BERLIN_RULE, "a link to a replaced UTC file, and the name UTC");
    unsetenv("TZDIR");
    unlink("timezone");
    unlink("localtime");
    unlink(target);
    rmdir("zoneinfo");
}

int main(void)
{
    static const char *const variables[][2] = {{"", "UTC"},
                                               {"Etc/UTC", "UTC"},
                                               {":Asia/Tokyo", "Asia/Tokyo"},
                                               {":" BERLIN, "Europe/Berlin"},
                                               {"/nowhere", "none"}};
    static const char *const wrong[] = {"",
                                        "Europe",
                                        "Europe/Berlinn",
                                        "Berlin",
                                        "localtime",
                                        "zone.tab",
                                        "leapseconds",
                                        BERLIN,
                                        "../zoneinfo/Asia/Tokyo",
                                        "CET-1CEST",
                                        "UTC0\n"};

    if (mkdtemp(etc) == NULL || chdir(etc) != 0)
        return 1;
    files();
    link_to_utc();
    for (size_t i = 0; i < sizeof variables / sizeof *variables; i++) {
        setenv("TZ", variables[i][0], 1);
        machine_is_in(variables[i][1], variables[i][0]);
    }
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        tap_ok(!time_zone_use(wrong[i]), "wrong zone %zu is refused", i);
    tap_ok(time_zone_use("Europe/Berlin"), "a zone name is accepted");
    tap_ok(time_zone_use("NZ-CHAT") && localtime(&(time_t){0})->tm_gmtoff == (12 * 60 + 45) * 60,
           "a zone name that looks like a rule is read from its file");
    setenv("TZDIR", etc, 1);
    tap_ok(!time_zone_use("Europe/Berlin"), "without zone files a name is refused");
    tap_ok(time_zone_use("UTC") && time_zone_use(BERLIN_RULE) && time_zone_use("<+0545>-5:45"),
           "UTC and rules need no zone files");
    rmdir(etc);
    return tap_done();
}
