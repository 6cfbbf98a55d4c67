/*
 * lockfs doctor: checks this machine and its cluster, and suggests fixes. This file handles the
 * command line and prints the verdicts.
 */
#include "doctor.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/fields.h"
#include "client-tools/control/lock_path.h"
#include "client-tools/control/rows.h"
#include "client-tools/subcommands.h"

/* The seconds that a starting node needs to connect, find a leader and get a session. */
enum { SETTLE_S = 3 };

static const struct option_row options[] = {
    {"json", 0, NULL, "print a JSON array with one object per finding", .take = option_take_flag},
    {0},
};

const struct syntax doctor_syntax = {
    .usage = "Usage: lockfs doctor [--json] [PATH]\n"
             "Checks this machine and its cluster, and says how to fix each problem. It looks\n"
             "at the kernel, mount, clocks, disk, ports, votes, fencing and any layers above\n"
             "the mount, and lists stale lockfiles and failing jobs. It changes nothing.\n"
             "PATH is where a program takes its locks; the default is the mount point.\n"
             "Any user may run it, but only root can check the data directory.\n",
    .options = options,
    .notes = "Exit status: 0 nothing found, 1 only warnings, 64 wrong usage, 69 a fault.\n",
};

static const char *const areas[] = {
    [AREA_KERNEL] = "kernel", [AREA_MOUNT] = "mount", [AREA_CLOCKS] = "clocks",
    [AREA_DISK] = "disk",     [AREA_PORTS] = "ports", [AREA_VOTES] = "votes",
    [AREA_FENCE] = "fence",   [AREA_JOBS] = "jobs",   [AREA_LAYERS] = "layers"};
static const char *const severities[] = {[SEVERITY_OK] = "ok",
                                         [SEVERITY_UNCHECKED] = "unchecked",
                                         [SEVERITY_WARNING] = "warning",
                                         [SEVERITY_FAULT] = "fault"};

static void print_verdict(const struct verdict *verdict)
{
    const int indent =
        printf("%-6s  %-9s  ", areas[verdict->area],
               verdict->severity == SEVERITY_FAULT ? "FAULT" : severities[verdict->severity]);

    /* Escape control characters, because the text may contain mount names chosen by other users. */
    for (const char *rest = verdict->text; *rest != '\0';) {
        const size_t length = printable_length(rest);
        if (*rest == '\n')
            printf("\n%*s-> ", indent, "");
        else if (length == 0)
            printf("\\%03o", (unsigned char)*rest);
        else
            fwrite(rest, 1, length, stdout);
        rest += length > 0 ? length : 1;
    }
    putchar('\n');
}

static void print_json(const struct verdicts *verdicts)
{
    struct json json = json_to_stdout();

    json_open(&json, NULL, '[');
    for (size_t i = 0; i < verdicts->count; i++) {
        struct verdict verdict = verdicts->items[i];
        char *advice = verdict.severity >= SEVERITY_WARNING ? strrchr(verdict.text, '\n') : NULL;
        if (advice != NULL)
            *advice++ = '\0';
        json_open(&json, NULL, '{');
        json_string(&json, "area", areas[verdict.area]);
        json_string(&json, "severity", severities[verdict.severity]);
        json_string(&json, "message", verdict.text);
        if (advice != NULL)
            json_string(&json, "advice", advice);
        else
            json_literal(&json, "advice", "null");
        json_close(&json, '}');
    }
    json_close(&json, ']');
}

/* Runs the checks, and repeats them once if the problems may be transient. Repeating until all is
 * well would hide intermittent faults. Returns false if the facts cannot be gathered. */
static bool examine(const char *path, struct verdicts *ret_verdicts)
{
    struct facts *facts = doctor_gather(path);

    if (facts == NULL)
        return false;
    doctor_judge(facts, ret_verdicts);
    if (!ret_verdicts->may_be_transient)
        return true;
    print_message("a node may be starting, or an election in progress; checking again in %d s",
                  SETTLE_S);
    sleep(SETTLE_S);
    facts = doctor_gather(path);
    if (facts == NULL)
        return false;
    doctor_judge(facts, ret_verdicts);
    return true;
}

int doctor_main(int argc, char *argv[])
{
    static struct verdicts verdicts;
    struct failure failure;
    char mount[PATH_MAX];
    bool as_json = false;
    const int code = syntax_parse(&doctor_syntax, argc, argv, &as_json);

    if (code >= 0)
        return code;
    const char *path = argv[optind];
    if (path != NULL && (path[0] == '\0' || optind + 1 < argc))
        return refuse_usage(argv[0], "too many arguments: give at most one path");
    if (path == NULL && lock_path_find_mount(mount, sizeof mount, &failure) == EXIT_USAGE)
        return failure_print(&failure);
    if (!examine(path, &verdicts))
        return print_fatal(EXIT_SYSTEM,
                           "cannot run the checks: this machine is short of memory or processes");
    if (as_json)
        print_json(&verdicts);
    else
        for (size_t i = 0; i < verdicts.count; i++)
            print_verdict(&verdicts.items[i]);
    if (finish_output() != 0)
        return EXIT_SYSTEM;
    return verdicts.worst == SEVERITY_FAULT     ? EXIT_UNAVAILABLE
           : verdicts.worst == SEVERITY_WARNING ? EXIT_WARNINGS
                                                : EXIT_DONE;
}
