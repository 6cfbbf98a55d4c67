/*
 * lockfs log: prints or follows the cluster's history, which records who held or lost each lock and
 * what was changed.
 */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client-tools/base/display.h"
#include "client-tools/control/cluster_time.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/control/rows.h"
#include "client-tools/subcommands.h"
#include "log_report.h"

struct options {
    const char *mount;
    const char *since;
    bool follows;
    bool as_json;
    bool for_web;
};

static const struct option_row option_rows[] = {
    {"since", 0, "TIME", "start at TIME: 30m, 1d, yesterday, 03:00, '2026-10-25 02:30'",
     SETS_STRING(struct options, since)},
    {"follow", 'f', NULL, "keep printing new events, even across restarts of lockfsd",
     SETS_FLAG(struct options, follows)},
    {"json", 0, NULL, "print one JSON object per line; times are Unix milliseconds",
     SETS_FLAG(struct options, as_json)},
    {"for-web", 0, NULL, NULL, SETS_FLAG(struct options, for_web)},
    {MOUNT_OPTION, SETS_STRING(struct options, mount)},
    {0},
};

const struct syntax log_syntax = {
    .usage = "Usage: lockfs log [--since TIME] [--follow] [--json] [--mount DIR] [LOCK]\n"
             "Show the history of the cluster, oldest first: who held, lost or broke each\n"
             "lock, how jobs ended, and changes to nodes and settings. With LOCK (a path, or a\n"
             "name from the output), show only that lock and those below it, even if it has\n"
             "been removed. When the history is full, grants and releases are dropped first.\n",
    .options = option_rows,
    .notes = "Times are local. Users other than root see only locks that they may read. A job\n"
             "ran only where the log says 'ran' or 'FAILED'; other nodes take its lock briefly\n"
             "to see whether it is done. 'REFUSED' names a program that was not allowed to\n"
             "write, truncate or replace a lockfile; check that it did not go on regardless.\n"
             "\n"
             "Example: lockfs log --since yesterday /locks/nightly.lock\n"
             "\n"
             "Exit status: 0 shown, 64 usage error, 65 damaged line, 66 no such lock in the\n"
             "mount or the history, 69 lockfs unavailable or no quorum (the output may be out\n"
             "of date), 77 permission denied.\n",
    .argument = "lock",
    .argument_is_optional = true,
};

enum { FOLLOW_EVERY_MS = 250 };

/* Reads the events after sequence number `after`, without printing them. The caller frees the text.
 * Returns 0 or a negative errno. */
static int fetch(const char *mount, uint64_t after, char **ret_text,
                 struct log_reading *ret_reading)
{
    char *text;
    const int error = control_file_read_from(mount, "history", "after", after, &text);

    if (error != 0)
        return error;
    *ret_text = strdup(text);
    *ret_reading = log_read(NULL, text);
    free(text);
    return *ret_text != NULL ? 0 : -ENOMEM;
}

static void print_reach(const struct log_reading *reading, int64_t since_ms)
{
    if (reading->plain_ms > 0 && reading->plain_ms > since_ms)
        print_message("the history of grants and releases is complete only since %s",
                      display_time(DISPLAY_SECOND, reading->plain_ms).text);
    if (reading->notable_ms > 0 && reading->notable_ms > since_ms)
        print_message("the history of losses, breaks and changes is complete only since %s",
                      display_time(DISPLAY_SECOND, reading->notable_ms).text);
}

/* Sleeps until the next poll. Returns false if the reader of our output has gone. */
static bool pause_while_read(void)
{
    struct pollfd output = {.fd = STDOUT_FILENO};

    return poll(&output, 1, FOLLOW_EVERY_MS) <= 0;
}

/* Returns the time of the event with sequence number 1, or 0 if it was dropped. Every user may see
 * that event, so its time serves to tell one cluster's history from another's. */
static int64_t origin_of(const struct log_reading *whole)
{
    return whole->first_seq == 1 ? whole->first_ms : 0;
}

/* Whether the history has been replaced by a different one, as after a restore. The caller has read
 * the whole history and not found the last event that it saw. That can also mean that the event was
 * merely dropped, or that it is no longer visible to this ordinary user. */
static bool is_another(const struct log_reading *whole, const struct log_reading *last,
                       int64_t origin_ms)
{
    const bool may_be_dropped =
        whole->plain_ms >= last->last_ms || whole->notable_ms >= last->last_ms;

    return (origin_of(whole) != 0 && origin_of(whole) != origin_ms) ||
           (geteuid() == 0 && !may_be_dropped);
}

/* Prints the events that are new since the last poll. The read starts at the last known event, to
 * verify that this is still the same history. If that event is gone, the cluster may have been
 * replaced, so the whole history is read. The file is reopened each time, so that it does not keep
 * the mount busy and always belongs to the current daemon. */
static int read_events(const char *mount, struct log_reader *reader, struct log_reading *last,
                       int64_t *origin_ms, struct log_reading *ret_reading)
{
    char *text;
    int error = fetch(mount, last->last_seq > 0 ? last->last_seq - 1 : 0, &text, ret_reading);

    if (error != 0)
        return error;
    const bool continues = last->last_seq == 0 || (ret_reading->first_seq == last->last_seq &&
                                                   ret_reading->first_ms == last->last_ms);
    if (!continues && !ret_reading->lines.is_stale) {
        free(text);
        if ((error = fetch(mount, 0, &text, ret_reading)) != 0)
            return error;
    }
    /* Ignore this read if the last known event is missing and the node has no quorum, since the
     * node may merely be lagging. */
    const bool is_usable = continues || !ret_reading->lines.is_stale;
    if (!continues && is_usable && is_another(ret_reading, last, *origin_ms)) {
        print_message(
            "%s: the history was replaced, probably by a restore; showing it from the beginning",
            mount);
        reader->seq = 0;
        reader->time_ms = 0;
        *origin_ms = origin_of(ret_reading);
        *last = *ret_reading;
    }
    if (is_usable)
        log_read(reader, text);
    free(text);
    return 0;
}

/* Warns if events newer than `known_ms` were dropped from the history before we read them.
 * `dropped_ms` is the time of the newest dropped event, and `before_ms` is the value that it had at
 * the previous poll. */
static void print_missed(int64_t before_ms, int64_t dropped_ms, int64_t known_ms)
{
    if (dropped_ms > before_ms && dropped_ms > known_ms)
        print_message("events up to %s were dropped from the history before they could be read",
                      display_time(DISPLAY_SECOND, dropped_ms).text);
}

static int follow(const char *mount, struct log_reader *reader, struct log_reading last)
{
    enum { CURRENT, STALE, GONE } state = last.lines.is_stale ? STALE : CURRENT;
    int64_t asked_ms = clock_wall_ms();
    int64_t origin_ms = origin_of(&last);
    int code = 0;

    while (code == 0 && pause_while_read()) {
        struct log_reading next;
        const int64_t now = clock_wall_ms();
        /* The time up to which we have missed no events. For root, that is the time of the latest
         * event read. Other users see only some events, the latest of which can be much older, so
         * use the time of the last poll. */
        const int64_t known_ms = geteuid() == 0 ? reader->time_ms : asked_ms;
        const int error = read_events(mount, reader, &last, &origin_ms, &next);
        code = finish_output();
        if (error == -EROFS) { /* asking for new events is a write; the guard has no such file */
            struct failure failure;
            mount_path_fail_read_only(mount, &failure);
            code = failure_print(&failure);
        } else if (error != 0) {
            if (state != GONE)
                print_message("%s: %s; waiting", mount,
                              explain(error == -ENOENT ? ENOTCONN : -error));
            state = GONE;
        } else if (next.lines.is_stale) {
            if (state != STALE)
                record_lines_print(&next.lines, "history");
            state = STALE;
        } else {
            if (state != CURRENT)
                print_message("the history is up to date again");
            if (next.last_seq != last.last_seq)
                record_lines_print(&next.lines, "history");
            print_missed(last.plain_ms, next.plain_ms, known_ms);
            print_missed(last.notable_ms, next.notable_ms, known_ms);
            state = CURRENT;
            asked_ms = now;
            last = next;
        }
    }
    return code;
}

/* Prints why nothing was shown, and returns the exit code. */
static int print_nothing(const struct mount_path *where, const struct log_reader *reader)
{
    char path[2 * PATH_MAX];
    struct stat status;

    snprintf(path, sizeof path, "%s%s", where->mount, where->path[1] != '\0' ? where->path : "");
    if (reader->matches == 0 && lstat(path, &status) != 0 && errno == ENOENT)
        return print_fatal(EXIT_NO_LOCK, "%s: no such lock, and no events for it in the history",
                           path);
    print_message("%s: the history has no events%s%s", path,
                  reader->matches > 0 ? " in that time" : "",
                  geteuid() == 0 ? "" : " that you may see");
    return 0;
}

static int show(const struct mount_path *where, struct log_reader *reader, bool follows)
{
    char *text;
    const int error = control_file_read(where->mount, "history", &text);

    have_answers();
    if (error != 0)
        return record_file_fail(where->mount, "history", error);
    const struct log_reading reading = log_read(reader, text);
    free(text);
    int code = finish_output();
    if (code != 0)
        return code;
    print_reach(&reading, reader->since_ms);
    code = record_lines_print(&reading.lines, "history");
    if (code == 0 && reader->shown == 0 && !follows)
        code = print_nothing(where, reader);
    return follows ? follow(where->mount, reader, reading) : code;
}

int log_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct mount_path where;
    struct log_reader reader = {.out = stdout, .path = where.path};
    struct json json = json_to_stdout();
    struct options options = {.mount = NULL};
    const int code = syntax_parse(&log_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    if (options.since != NULL && !log_parse_since(options.since, clock_wall_ms(), &reader.since_ms))
        return refuse_usage(
            argv[0],
            "--since takes a duration such as 30m or 1d, or a time such as yesterday, 03:00, "
            "2026-10-25 or '2026-10-25 02:30'");
    json.indents = false;
    reader.json = options.as_json ? &json : NULL;
    reader.adds_words = options.for_web;
    if (mount_path_find(options.mount, argv[optind], &where, &failure) != 0)
        return failure_print(&failure);
    /* Parse --since again now that the mount is known, relative to the cluster's clock, since the
     * timestamps of events come from that clock. */
    if (options.since != NULL)
        log_parse_since(options.since, clock_wall_ms() - cluster_time_ahead_ms(where.mount),
                        &reader.since_ms);
    return show(&where, &reader, options.follows);
}
