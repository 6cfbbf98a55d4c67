/*
 * Polls `.lockfs/history` after `lockfs break`, and prints which processes fencing has killed or
 * left running.
 */
#include "break_report.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client-tools/control/record_lines.h"

/* The exit of a killed process can free the lock before its node has logged the kill, so we wait
 * for the event. The wait must be short, because there is no event for a holder that is not fenced
 * or that `lockfs run` terminates. */
enum { WAIT_MS = 1000, PAUSE_MS = 20 };

static const struct record_kind kinds[] = {{"event", {"seq", "event"}}, {0}};

/* Returns the events after the last one that was read, or NULL. The caller frees the text. */
static char *read_events(const struct break_report *report)
{
    char *text;
    const int error =
        control_file_read_from(report->where.mount, "history", "after", report->seq, &text);

    return error == 0 ? text : NULL;
}

static bool next_event(struct break_report *report, struct record_lines *lines,
                       struct fields *ret_event)
{
    return record_lines_next(lines, ret_event) && fields_number(ret_event, "seq", &report->seq);
}

void break_report_begin(const char *name, const struct lock_path *lock_path,
                        struct break_report *ret_report)
{
    struct failure failure = {.code = 0};
    struct fields event;
    char path[PATH_MAX];

    *ret_report = (struct break_report){.name = NULL};
    if (!lock_path_join(lock_path, lock_path->file, path, sizeof path) ||
        mount_path_find(NULL, path, &ret_report->where, &failure) != 0)
        return;
    char *text = read_events(ret_report);
    for (struct record_lines lines = {.rest = text, .kinds = kinds};
         next_event(ret_report, &lines, &event);)
        continue;
    ret_report->name = text != NULL ? name : NULL;
    ret_report->began_ms = now_ms();
    free(text);
}

/* Sets how long to wait for the events about killed processes. The wait grows with the time that
 * the revocation took, because a slow cluster needs about as long again to log an event. */
void break_report_revoked(struct break_report *report)
{
    report->wait_ms = WAIT_MS + 2 * (now_ms() - report->began_ms);
}

static bool is_about_path(const struct break_report *report, const struct fields *event)
{
    const char *path = fields_text(event, "path", "");
    char whole[2 * PATH_MAX];

    snprintf(whole, sizeof whole, "%s/%s", path, fields_text(event, "file", ""));
    return strcmp(report->where.path, path) == 0 || strcmp(report->where.path, whole) == 0;
}

static bool is_among(uint64_t token, const uint64_t *tokens, size_t count)
{
    while (count > 0 && tokens[count - 1] != token)
        count--;
    return count > 0;
}

static void print_event(const struct break_report *report, const struct fields *event)
{
    const char *node = fields_text(event, "node", "its node");
    const char *why = record_spared_text(fields_text(event, "cause", ""));
    char words[1024];

    if (fields_has(event, "event", "killed"))
        snprintf(words, sizeof words, "killed %s on %s", fields_text(event, "processes", ""), node);
    else if (fields_has(event, "cause", "not_found"))
        snprintf(words, sizeof words, "killed nobody on %s: %s", node, why);
    else
        snprintf(words, sizeof words, "spared %s[%s] on %s: %s", fields_text(event, "command", ""),
                 fields_text(event, "pid", ""), node, why);
    /* Replace control characters, since a process can choose any name for itself. */
    for (char *c = words; *c != '\0'; c += printable_length(c))
        if (printable_length(c) == 0)
            *c = '?';
    print_message("%s: %s", report->name, words);
}

void break_report_print(struct break_report *report, size_t holders, const uint64_t *tokens,
                        size_t token_count)
{
    const int64_t end_ms = now_ms() + report->wait_ms;
    uint64_t last_token = UINT64_MAX;
    size_t reported = 0;
    struct fields event;

    for (char *text; report->name != NULL && holders > 0 && (text = read_events(report)) != NULL;) {
        for (struct record_lines lines = {.rest = text, .kinds = kinds};
             next_event(report, &lines, &event);) {
            const uint64_t token = fields_value(&event, "token");
            if (word_position(fields_text(&event, "event", ""), "killed spared") == 0 ||
                !(is_about_path(report, &event) || is_among(token, tokens, token_count)))
                continue;
            print_event(report, &event);
            /* Count a holder once, even if it has both a "killed" and a "spared" event. */
            reported += token != last_token;
            last_token = token;
        }
        free(text);
        if (reported >= holders || now_ms() >= end_ms)
            return;
        poll(NULL, 0, PAUSE_MS);
    }
}
