/* lockfs status: shows the state of this node, or the settings, holders and waiters of one lock. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/table.h"
#include "client-tools/control/control_file.h"
#include "client-tools/control/lock_path.h"
#include "client-tools/control/rows.h"
#include "client-tools/control/settings.h"
#include "client-tools/subcommands.h"
#include "fence_forecast.h"
#include "fs/base/json.h"
#include "fs/base/no_cluster.h"
#include "summary.h"

struct status_options {
    bool as_json;
    bool verbose;
    bool is_for_web; /* the page shows the state itself, and takes a failure for no answer */
};

static const struct option_row option_rows[] = {
    {"verbose", 0, NULL, "also show the node's internal counters, from .lockfs/status",
     SETS_FLAG(struct status_options, verbose)},
    {"json", 0, NULL, "print the lock, or the node's counters, as a JSON object",
     SETS_FLAG(struct status_options, as_json)},
    {"for-web", 0, NULL, NULL, SETS_FLAG(struct status_options, is_for_web)},
    {0},
};

const struct syntax status_syntax = {
    .usage = "Usage: lockfs status [--verbose] [--json] [PATH]\n"
             "Without PATH, or with the mount point, show whether locking works on this node,\n"
             "and summarize the nodes, holders, waiters and jobs.\n"
             "With the path of a lock, show its settings, holders and waiters, and which\n"
             "processes fencing would stop.\n",
    .options = option_rows,
    .notes = "Unprintable characters are shown as \\ooo, also in JSON.\n"
             "\n"
             "Example: lockfs status /locks/nightly.lock\n"
             "\n"
             "Exit status: 0 shown, 64 usage error, 66 no such lock, 69 lockfs unavailable,\n"
             "77 permission denied.\n",
    .argument = "path",
    .argument_is_optional = true,
};

/* Prints the node's status. `text` has the "KEY VALUE" lines of .lockfs/status. If `summary` is
 * NULL, the output is JSON. */
static int show_node(const char *path, char *text, const struct summary *summary, bool verbose)
{
    const bool as_json = summary == NULL;
    struct json json = json_to_stdout();
    char *line;

    have_answers();
    if (as_json) {
        json_open(&json, NULL, '{');
        json_string(&json, "mount", path);
    } else {
        printf("%-20s %s\n", "mount", path);
        for (size_t i = 0; i < SUMMARY_LINES; i++)
            printf("%-20s %s\n", summary_keys[i], summary->values[i]);
    }
    while ((line = strsep(&text, "\n")) != NULL) {
        const char *key = strsep(&line, " ");
        if (line == NULL)
            continue;
        if (as_json)
            json_number_or_string(&json, key, line);
        else if (verbose)
            printf("%-20s %s\n", key, line);
    }
    if (as_json)
        json_close(&json, '}');
    return finish_output();
}

struct lock {
    char path[PATH_MAX];
    /* The lock's settings as text, in the order of `lock_settings`. Empty strings are not shown.
     * For a file that is a lock of its own, the limit and `last` are left empty, because they
     * describe its whole directory. */
    char settings[SETTINGS_COUNT][64];
    char last[32];
    char token[32]; /* the holder's token, for a file or a lock with limit 1 */
    struct presence presence;
    const char *advice; /* what to do about an ordinary file that nobody holds, or NULL */
    struct rows holders;
    struct rows waiters;
};

static int read_lock(const struct lock_path *lock_path, struct lock *lock,
                     struct failure *ret_failure)
{
    char path[PATH_MAX];
    int error = 0;
    bool is_own_lock = lock_path->file[0] != '\0' && lock_path->unlimited;

    if (lock_path->file[0] == '\0')
        strcpy(lock->path, lock_path->directory);
    else if (!lock_path_join(lock_path, lock_path->file, lock->path, sizeof lock->path))
        error = -ENAMETOOLONG;
    if (error == 0)
        error = settings_read(lock_path, lock->settings);
    if (is_own_lock)
        lock->settings[SETTING_LIMIT][0] = '\0';
    if (error == 0 && !is_own_lock && lock_path_join(lock_path, "last", path, sizeof path)) {
        ssize_t length = read_file(path, lock->last, sizeof lock->last);
        lock->last[strcspn(lock->last, "\n")] = '\0';
        error = length < 0 ? (int)length : 0;
    }
    if (error == 0)
        error = rows_read_both(lock_path, &lock->holders, &lock->waiters);
    if (error != 0)
        return fail_by_errno(ret_failure, lock->path, -error);
    lock->presence = lock_path_presence(lock_path);
    if (is_own_lock && lock->holders.count == 0 && setting_keeps_files(lock_path))
        lock->advice = lock_path_advice(lock_path, true);
    /* Take the token from `holders`, because the content of the `token` file depends on who reads
     * it. With shared claims, the last one's token is shown. */
    for (size_t i = 0; i < lock->holders.count; i++) {
        const struct row *row = &lock->holders.rows[i];
        bool single = lock_path->file[0] != '\0' || strcmp(lock->settings[SETTING_LIMIT], "1") == 0;
        if (single && row->token != 0)
            snprintf(lock->token, sizeof lock->token, "%s", row->columns[COLUMN_TOKEN]);
    }
    return 0;
}

static void print_ended(const struct row *row)
{
    printf("    PID %s has exited; ", row->columns[COLUMN_PID]);
    if (row_is_lockfile(row))
        fputs(ENDED_ADVICE, stdout);
    else if (row->openers_count == 0)
        fputs(geteuid() == 0 ? "no process was found that has the file open"
                             : "root can see who has the file open",
              stdout);
    for (size_t i = 0; i < row->openers_count; i++)
        printf("%s%s", i == 0 ? "the file is open in " : ", ", row->openers[i]);
    putchar('\n');
}

static void print_manual(const struct row *row)
{
    char words[ROWS_WORDS_BYTES];
    struct text text = {words, sizeof words, 0};

    row_describe_times(row, &text);
    printf("    holder: %s, held manually%.*s\n", row->holder, (int)text.len, words);
}

/* Adds a holder or waiter to the table, or the column headings if `row` is NULL. */
static void list_row(struct table *table, const struct row *row)
{
    const char *cells[COLUMN_COUNT + 1];

    for (size_t column = 0; column < COLUMN_COUNT; column++)
        cells[column] = row != NULL ? row->columns[column] : column_names[column];
    cells[COLUMN_UID] = row != NULL ? row_user(row) : "user";
    cells[COLUMN_COUNT] = row == NULL     ? ""
                          : row->deadlock ? "deadlock"
                          : row->standby  ? "standby"
                          : row->expired  ? "expired"
                                          : "";
    table_line(table, cells, sizeof cells / sizeof *cells);
}

static void print_rows(const char *title, const struct rows *rows)
{
    struct table table = {.indent = 2, .is_escaped = true};

    printf("\n%s:%s\n", title, rows->count == 0 ? " none" : "");
    if (rows->count == 0)
        return;
    list_row(&table, NULL);
    for (size_t i = 0; i < rows->count; i++)
        list_row(&table, &rows->rows[i]);
    table.out = stdout;
    list_row(&table, NULL);
    for (size_t i = 0; i < rows->count; i++) {
        const struct row *row = &rows->rows[i];
        list_row(&table, row);
        if (row_is_manual(row))
            print_manual(row);
        if (row->reason != NULL)
            printf("    reason: %s\n", row->reason);
        if (row->stranded)
            puts("    " STRANDED_ADVICE);
        else if (row->down)
            puts("    its node is down");
        if (row->ended && !row->stranded)
            print_ended(row);
        if (row->forecast != NULL)
            forecast_print(row->forecast);
    }
}

static void print_lock(const struct lock *lock)
{
    printf("%-8s %s\n", "lock", lock->path);
    if (lock->presence.type != NULL)
        printf("%-8s as a %s\n", "exists", lock->presence.type);
    if (lock->presence.creator[0] != '\0')
        printf("%-8s %s\n", "creator", lock->presence.creator);
    if (lock->advice != NULL)
        printf("%-8s %s\n", "note", lock->advice);
    for (size_t i = 0; i < SETTINGS_COUNT; i++)
        if (lock->settings[i][0] != '\0')
            printf("%-8s %s\n", lock_settings[i].name, lock->settings[i]);
    if (lock->last[0] != '\0')
        printf("%-8s %s\n", "last", lock->last);
    printf("%-8s %s\n", "token", lock->token[0] != '\0' ? lock->token : "-");
    print_rows("holders", &lock->holders);
    print_rows("waiters", &lock->waiters);
}

static void print_lock_json(const struct lock *lock)
{
    struct json json = json_to_stdout();

    json_open(&json, NULL, '{');
    json_string(&json, "lock", lock->path);
    presence_print_json(&json, &lock->presence);
    for (size_t i = 0; i < SETTINGS_COUNT; i++)
        if (lock->settings[i][0] != '\0')
            json_number_or_string(&json, lock_settings[i].name, lock->settings[i]);
    if (lock->last[0] != '\0')
        json_number_or_string(&json, "last", lock->last);
    if (lock->token[0] != '\0')
        json_number_or_string(&json, "token", lock->token);
    else
        json_literal(&json, "token", "null");
    rows_print_json(&json, "holders", &lock->holders);
    rows_print_json(&json, "waiters", &lock->waiters);
    json_close(&json, '}');
}

static int show_lock(const char *path, bool as_json, struct failure *ret_failure)
{
    struct lock lock = {.last = ""};
    struct lock_path lock_path;
    int code = lock_path_find(path, &lock_path, ret_failure);

    if (code == 0)
        code = lock_path_refuse_reserved(path, &lock_path, ret_failure);
    if (code == 0)
        code = read_lock(&lock_path, &lock, ret_failure);
    struct node_status status = {.state = NODE_UNREAD};
    char *fences = code == 0 && lock.holders.count > 0 ? forecast_read(&lock_path) : NULL;
    if (fences != NULL)
        lock_path_read_status(&lock_path, &status);
    const bool is_off = fences != NULL && !setting_may_fence(&lock_path);
    have_answers();
    forecast_make(&lock_path, fences, is_off, &status, &lock.holders);
    free(fences);
    for (size_t i = 0; i < lock.holders.count; i++)
        row_find_openers(&lock_path, &lock.holders.rows[i]);
    if (code == 0 && as_json)
        print_lock_json(&lock);
    else if (code == 0)
        print_lock(&lock);
    rows_free(&lock.holders);
    rows_free(&lock.waiters);
    return code;
}

int status_main(int argc, char *argv[])
{
    char mount[PATH_MAX];
    struct failure failure = {.code = 0};
    struct status_options options = {.as_json = false};
    int code = syntax_parse(&status_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    if (optind == argc && lock_path_find_mount(mount, sizeof mount, &failure) != 0)
        return failure_print(&failure);
    const char *given = optind < argc ? argv[optind] : mount;
    char *text = NULL;
    const int error = control_file_read(given, "status", &text);
    if (error == -ENOLCK)
        return print_fatal(EXIT_UNAVAILABLE,
                           "%s: too many control files are open: this user's quota or a limit of "
                           "lockfsd is reached; close some, and try again",
                           given);
    if (error == 0) {
        struct node_status status;
        struct summary summary;
        if (!options.as_json)
            summary_read(given, &text, &summary);
        node_status_parse(text, &status);
        code = show_node(given, text, options.as_json ? NULL : &summary, options.verbose);
        free(text);
        if (status.retirement)
            return print_fatal(EXIT_UNAVAILABLE, RETIRED_FORMAT,
                               retirement_text(status.retirement)->reason,
                               retirement_text(status.retirement)->advice);
        if ((status.state == NODE_NO_DESCRIPTORS || status.state == NODE_NO_FENCER) &&
            !options.is_for_web)
            return print_fatal(EXIT_UNAVAILABLE, "%s", explain_state(status.state));
        if (status.state != NODE_NO_CLUSTER)
            return code;
        return print_fatal(EXIT_UNAVAILABLE, NO_CLUSTER_REASON);
    }
    return show_lock(given, options.as_json, &failure) == 0 ? finish_output()
                                                            : failure_print(&failure);
}
