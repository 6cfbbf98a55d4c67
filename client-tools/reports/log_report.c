/*
 * Filters the events of `.lockfs/history` for `lockfs log`, and formats them as sentences or JSON.
 */
#include "log_report.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client-tools/base/display.h"
#include "client-tools/base/tool.h"
#include "fs/base/limits.h"

/* Parsing --since */

static bool is_same_clock(const struct tm *a, const struct tm *b)
{
    return a->tm_year == b->tm_year && a->tm_mon == b->tm_mon && a->tm_mday == b->tm_mday &&
           a->tm_hour == b->tm_hour && a->tm_min == b->tm_min;
}

/* Parses UTC, Z, +02, +0200 or +02:00. The %z of strptime(3) would do that, but musl lacks it. */
static bool parse_offset(const char *zone, long *ret_offset_s)
{
    struct tm offset = {.tm_min = 0};

    *ret_offset_s = 0;
    if (zone[0] != '+' && zone[0] != '-')
        return strcmp(zone, "UTC") == 0 || strcmp(zone, "Z") == 0;
    const size_t digits = strspn(zone + 1, "0123456789");
    const char *format = digits == 4 ? "%H%M" : strlen(zone) == strlen("+02:00") ? "%H:%M" : "%H";
    const char *rest = strptime(zone + 1, format, &offset);
    if ((digits != 2 && digits != 4) || rest == NULL || rest[0] != '\0')
        return false;
    *ret_offset_s = (zone[0] == '-' ? -60L : 60L) * (offset.tm_hour * 60 + offset.tm_min);
    return true;
}

/* Converts a date and time to a Unix time. `zone` is empty for local time, an offset such as
 * +02:00, UTC, or the abbreviation of the local zone at that time. */
static bool time_of(const struct tm *wanted, const char *zone, time_t *ret_time)
{
    struct tm tried = *wanted;
    long offset_s;
    const time_t in_utc = timegm(&tried);

    if (!is_same_clock(&tried, wanted))
        return false;
    if (parse_offset(zone, &offset_s)) {
        *ret_time = in_utc - offset_s;
        return true;
    }
    /* The UTC offset may change on this date, so try those from the day before to the day after. */
    for (time_t near = in_utc - 86400; near <= in_utc + 86400; near += 86400) {
        if (localtime_r(&near, &tried) == NULL)
            return false;
        *ret_time = in_utc - tried.tm_gmtoff;
        if (localtime_r(ret_time, &tried) != NULL && is_same_clock(&tried, wanted) &&
            (zone[0] == '\0' || strcmp(zone, tried.tm_zone) == 0))
            return true;
    }
    /* No offset fits, as when the change to daylight saving time skips the wanted time. Unless a
     * zone was given, accept the last result, which is slightly earlier. */
    return zone[0] == '\0';
}

/* The beginning of the day that is `back` days before the local day of `now`. */
static struct tm day_of(time_t now, int back)
{
    struct tm day = {.tm_mday = 1};

    localtime_r(&now, &day);
    day = (struct tm){.tm_year = day.tm_year, .tm_mon = day.tm_mon, .tm_mday = day.tm_mday - back};
    timegm(&day);
    return day;
}

bool log_parse_since(const char *text, int64_t now_ms, int64_t *ret_ms)
{
    static const struct {
        const char *format;
        int back;
    } forms[] = {{"%Y-%m-%d %H:%M:%S", 0},
                 {"%Y-%m-%dT%H:%M:%S", 0},
                 {"%Y-%m-%d %H:%M", 0},
                 {"%Y-%m-%dT%H:%M", 0},
                 {"%Y-%m-%d", 0},
                 {"%H:%M:%S", 0},
                 {"%H:%M", 0},
                 {"today", 0},
                 {"yesterday", 1}};
    const time_t now = (time_t)(now_ms / 1000);
    uint64_t ms;

    /* A duration needs a unit, since a bare number might be meant as a year, an hour or a date. */
    if (strpbrk(text, "smhd") != NULL &&
        text_parse_duration((struct span){text, strlen(text)}, &ms)) {
        *ret_ms = now_ms - (int64_t)ms;
        return true;
    }
    for (size_t i = 0; i < sizeof forms / sizeof *forms; i++) {
        struct tm wanted = day_of(now, forms[i].back);
        const char *zone = strptime(text, forms[i].format, &wanted);
        time_t at;
        if (zone == NULL || wanted.tm_year < 70 || !time_of(&wanted, zone + strspn(zone, " "), &at))
            continue;
        /* A time of day that is still in the future today refers to yesterday. */
        if (forms[i].format[1] == 'H' && at > now) {
            wanted = day_of(now, 1);
            strptime(text, forms[i].format, &wanted);
            time_of(&wanted, zone + strspn(zone, " "), &at);
        }
        *ret_ms = (int64_t)at * 1000;
        return true;
    }
    return false;
}

/* Formatting events as sentences */

/* Templates for log lines. The first entry whose event and detail match supplies the keyword and
 * the sentence. In a sentence, {key} expands to the value of that key, or to a phrase that
 * print_phrase() computes. A part in brackets is omitted if its placeholder has no value. */
static const struct sentence {
    const char *event;
    const char *detail; /* must equal the event's cause, mode or value; NULL matches all */
    const char *word;
    const char *text;
} sentences[] = {
#define DETAILS  "[, token {token}][, reason \"{reason}\"]"
#define TOO_LATE "[, stopped {late_ms} ms TOO LATE]"
#define JOB      TOO_LATE DETAILS "[, processes {processes}][, {late} before this entry]"
#define HELD     "[ by {who}][ after {held}]"
    {"granted", NULL, "granted", "{path}[ to {who}][, {odd_mode}]" DETAILS},
    {"released", "time_over", "expired", "{path}[, held by {who}][ for {held}]" DETAILS},
    {"released", "manual", "unlocked", "{path}[ by {by}][, held by {who}][ for {held}]" DETAILS},
    {"released", NULL, "released", "{path}" HELD "[: {ordinary}]" DETAILS},
    {"lost", "forced", "LOST", "{path}" HELD ": it was broken[ by {by}]" DETAILS},
    {"lost", NULL, "LOST", "{path}" HELD "[: {why}][, by {by}]" DETAILS},
    {"revoked", NULL, "BROKEN", "{path}[ by {by}][, taken from {who}]" DETAILS},
    {"declared_dead", NULL, "DEAD",
     "{path}: its holder[ {who}] was declared dead[ by {by}]" DETAILS},
    {"lockfile_removed", "lease", "LOST",
     "{path}" HELD ", a lockfile: {why}[; set aside as {value}]"},
    {"lockfile_removed", "killed", "LOST",
     "{path}" HELD ", a lockfile: its processes were killed[; set aside as {value}]"},
    {"lockfile_removed", "container", "LOST",
     "{path}" HELD ", a lockfile: its container has ended"},
    {"lockfile_removed", NULL, "BROKEN", "{path}[ by {by}], a lockfile[ of {who}]"},
    {"refused", "unlinked", "REFUSED",
     "{path}: a write[ by {by}] to a lockfile that had just been removed"},
    {"refused", NULL, "REFUSED", "{path}: a write[ by {by}] to a lockfile that is held"},
    {"killed", NULL, "KILLED", "{path}:[ {who}][ after a pause of {value_ms}][: {why}]" JOB},
    {"spared", "not_found", "SPARED", "{path}: nobody was killed[ on {node}]: {why}" DETAILS},
    {"spared", NULL, "SPARED", "{path}:[ {who}] was not killed[: {why}]" DETAILS},
    {"resumed", NULL, "resumed", "{path}:[ {who}][ after a pause of {value_ms}]" JOB},
    {"kept", NULL, "locked", "{path} manually[ by {who}][ for {value_ms}]" DETAILS},
    {"ran", NULL, "ran", "{path}: {outcome}[ after {held}][, {who}]" DETAILS},
    {"forgot", NULL, "forgot", "the record of {path}[, by {actor}]"},
    {"mkdir", NULL, "created", "{path}[ by {actor}]"},
    {"rmdir", NULL, "removed", "{path}[ by {actor}]"},
    {"setting", NULL, "set", "[{setting_name}=][{value}] of {subject}[ by {actor}]"},
    {"restart", NULL, "restart", "lockfsd[ on {node}]"},
    {"member", "admitted", "member", "a new node[, {member},] was admitted[, by {by}]"},
    {"member", NULL, "member", "[{member} ]{change}[, by {by}]"},
    {"restored", NULL, "restored", "the cluster from a backup[ that was {held} old]"},
#undef DETAILS
#undef TOO_LATE
#undef JOB
#undef HELD
};

/* Prints "cp (root on web1, PID 7)" from the keys that begin with `prefix`, omitting missing parts.
 * Returns false if all are missing. If `out` is NULL, prints nothing. */
static bool print_actor(FILE *out, const struct fields *event, const char *prefix)
{
    enum { COMMAND, HOLDER, UID, NODE, PID, COUNT };
    static const char *const keys[COUNT] = {"command", "holder", "uid", "node", "pid"};
    const char *values[COUNT];
    const char *separator = "";
    uint64_t uid;

    for (size_t i = 0; i < COUNT; i++) {
        char key[FIELD_KEY_MAX + 1];
        snprintf(key, sizeof key, "%s%s", prefix, keys[i]);
        values[i] = fields_text(event, key, "");
    }
    /* If the action was done with the `lockfs` tool, omit the command and PID, which say nothing
     * about who did it. */
    if (prefix[0] != '\0' && strcmp(values[COMMAND], "lockfs") == 0)
        values[COMMAND] = values[PID] = "";
    const char *name = values[HOLDER][0] != '\0' ? values[HOLDER] : values[COMMAND];
    const bool has_user = parse_number(values[UID], &uid);
    const bool has_place = has_user || values[NODE][0] != '\0';
    if (out == NULL)
        return name[0] != '\0' || has_place;
    display_text(out, name);
    fputs(name[0] != '\0' && has_place ? " (" : "", out);
    if (has_user) {
        fputs(user_name((uid_t)uid), out);
        separator = " on ";
    }
    if (values[NODE][0] != '\0') {
        fputs(separator, out);
        display_text(out, values[NODE]);
    }
    if (has_place && values[PID][0] != '\0' && strcmp(values[PID], "0") != 0)
        fprintf(out, ", PID %s", values[PID]);
    fputs(name[0] != '\0' && has_place ? ")" : "", out);
    return true;
}

/* Explains the keyword for the cause of a loss or a kill, or for a membership change.
 * Self-explanatory keywords are returned unchanged. */
static const char *in_words(const char *value)
{
    static const char *const texts[][2] = {
        {"lease", "its node was down or cut off for too long"},
        {"restart", "its daemon was restarted"},
        {"unlinked", "its file was removed"},
        {"lost", "the lock was lost"},
        {"broken", "the lock was broken"},
        {"stop", "its daemon was stopped"},
        {"untraceable", "the lock was in doubt, and it could not be paused"},
        {"crash", "the lock ended with its daemon"},
        {"fencer", "the lock was in doubt, and the fencer of its daemon died"},
        {"join_token_created", "join token created"},
        {"join_token_revoked", "join token revoked"},
        {"leaves", "is leaving"},
        {"expired", "was down for too long, and is being removed"},
        {"replaced", "is being replaced"},
        {"moved", "has a new address"},
        {"lead", "was asked to become the leader"}};

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        if (strcmp(value, texts[i][0]) == 0)
            return texts[i][1];
    }
    return record_spared_text(value);
}

/* Returns the text for the placeholder `name`, or "" if it has no value. `words` serves as a
 * buffer. */
static const char *phrase_of(const struct fields *event, const char *name, struct words *words)
{
    const char *path = fields_text(event, "path", NULL);
    const char *setting = fields_text(event, "setting", "");
    const int64_t since = record_number(event, "since", -1);

    if (strcmp(name, "path") == 0 || strcmp(name, "subject") == 0) {
        if (path == NULL)
            return strcmp(name, "subject") == 0 ? "the cluster" : "?";
        return path[1] != '\0' ? path + 1 : path;
    }
    if (strcmp(name, "why") == 0)
        return in_words(fields_text(event, "cause", ""));
    if (strcmp(name, "change") == 0)
        return in_words(fields_text(event, "value", ""));
    if (strcmp(name, "odd_mode") == 0)
        return fields_has(event, "mode", "exclusive") ? "" : fields_text(event, "mode", "");
    if (strcmp(name, "ordinary") == 0 && fields_has(event, "mode", "lockfile") &&
        fields_has(event, "cause", "converted"))
        return "it stays as an ordinary file";
    if (strcmp(name, "setting_name") == 0)
        return setting + (setting[0] == '.');
    if (strcmp(name, "outcome") == 0)
        *words = display_end(event);
    else if (since >= 0 &&
             (strcmp(name, "held") == 0 ||
              (strcmp(name, "late") == 0 && record_number(event, "time", 0) - since >= 1000)))
        *words = display_duration(record_number(event, "time", 0) - since);
    else if (strcmp(name, "value_ms") == 0 && record_number(event, "value", 0) > 0)
        *words = display_duration(record_number(event, "value", 0));
    else
        return fields_text(event, name, "");
    return words->text;
}

/* Prints the placeholder that starts at `brace`, unless `out` is NULL. Returns whether it has a
 * value. */
static bool print_phrase(FILE *out, const struct fields *event, const char *brace)
{
    char name[FIELD_KEY_MAX + 1];
    struct words words;

    snprintf(name, sizeof name, "%.*s", (int)strcspn(brace + 1, "}"), brace + 1);
    if (strcmp(name, "who") == 0 || strcmp(name, "by") == 0)
        return print_actor(out, event, name[0] == 'b' ? "by_" : "");
    if (strcmp(name, "actor") == 0)
        return print_actor(out, event, print_actor(NULL, event, "by_") ? "by_" : "");
    return display_text(out, phrase_of(event, name, &words)) > 0;
}

static void print_sentence(FILE *out, const struct fields *event, const char *text)
{
    for (; *text != '\0'; text++) {
        if (*text == '[' && !print_phrase(NULL, event, strchr(text, '{'))) {
            text = strchr(text, ']');
        } else if (*text == '{') {
            print_phrase(out, event, text);
            text = strchr(text, '}');
        } else if (*text != '[' && *text != ']') {
            fputc(*text, out);
        }
    }
}

/* Prints the raw fields of an event that this version does not know. */
static void print_unknown(FILE *out, const struct fields *event)
{
    fputs("unknown  ", out);
    for (size_t i = 0; i < event->count; i++) {
        const char *key = event->fields[i].key;
        if (strcmp(key, "kind") == 0 || strcmp(key, "seq") == 0 || strcmp(key, "time") == 0)
            continue;
        fprintf(out, " %s=", key);
        display_text(out, event->fields[i].value);
    }
}

static bool fits(const struct sentence *sentence, const struct fields *event)
{
    const char *detail = sentence->detail;

    return fields_has(event, "event", sentence->event) &&
           (detail == NULL || fields_has(event, "cause", detail) ||
            fields_has(event, "mode", detail) || fields_has(event, "value", detail));
}

/* Prints the time column of a log line. It is padded for the longer of the time zone's two
 * abbreviations, such as CET and CEST, so that the lines stay aligned. */
static void print_time(FILE *out, int64_t ms)
{
    const struct words time = display_time(DISPLAY_SECOND, ms);
    const size_t zone = strlen(tzname[strlen(tzname[1]) > strlen(tzname[0])]);

    fprintf(out, "%-*s  ", (int)(strlen("2026-10-25 02:30:00 ") + zone), time.text);
}

static void print_words(FILE *out, const struct fields *event)
{
    const struct sentence *const end = sentences + sizeof sentences / sizeof *sentences;
    const struct sentence *sentence = sentences;

    while (sentence < end && !fits(sentence, event))
        sentence++;
    if (sentence == end) {
        print_unknown(out, event);
    } else {
        const bool has_failed = fields_has(event, "event", "ran") && !run_is_ok(event);
        fprintf(out, "%-8s  ", has_failed ? "FAILED" : sentence->word);
        print_sentence(out, event, sentence->text);
    }
}

static void print_event(FILE *out, const struct fields *event)
{
    print_time(out, record_number(event, "time", 0));
    print_words(out, event);
    fputc('\n', out);
}

static void print_words_json(struct json *json, const struct fields *event)
{
    char *words = NULL;
    size_t size;
    FILE *out = open_memstream(&words, &size);

    if (out == NULL)
        return;
    print_words(out, event);
    if (fclose(out) == 0)
        json_string(json, "words", words);
    free(words);
}

/* Selecting events */

static bool is_selected(const struct fields *event, const char *selected)
{
    char path[2 * PATH_MAX];
    const char *lock = fields_text(event, "path", NULL);

    if (strcmp(selected, "/") == 0 || lock == NULL)
        return strcmp(selected, "/") == 0;
    /* The cluster may have renamed a lost holder's lockfile to keep its data. Match that event by
     * the new file name alone, because the name is unique and its directory may have been renamed
     * since. */
    if (fields_has(event, "event", "lockfile_removed") &&
        fields_has(event, "value", strrchr(selected, '/') + 1))
        return true;
    /* A long path may be truncated in the event, so compare only its beginning. */
    const size_t known = strlen(lock);
    if (known > LIMIT_FENCE_PATH_BYTES && strcmp(lock + known - 3, "...") == 0 &&
        strncmp(lock, selected, known - 3) == 0)
        return true;
    /* Append the event's file name, because the user may have selected one file within a lock
     * directory. */
    snprintf(path, sizeof path, "%s/%s", lock[1] != '\0' ? lock : "",
             fields_text(event, "file", ""));
    return path_is_within(path, selected);
}

static void take_event(struct log_reader *reader, const struct fields *event, uint64_t seq,
                       int64_t ms)
{
    if (seq <= reader->seq && ms <= reader->time_ms)
        return;
    reader->seq = seq;
    reader->time_ms = ms > reader->time_ms ? ms : reader->time_ms;
    if (!is_selected(event, reader->path))
        return;
    reader->matches++;
    if (ms < reader->since_ms)
        return;
    reader->shown++;
    if (reader->json == NULL) {
        print_event(reader->out, event);
        return;
    }
    struct json json = *reader->json;
    json_open(&json, NULL, '{');
    record_print_json(&json, event);
    if (reader->adds_words)
        print_words_json(&json, event);
    json_close(&json, '}');
}

struct log_reading log_read(struct log_reader *reader, char *text)
{
    static const struct record_kind kinds[] = {{"event", {"seq", "time", "event"}},
                                               {.name = "begin"},
                                               {.name = "skipped"},
                                               {.name = NULL}};
    struct log_reading reading = {.lines = {.rest = text, .kinds = kinds}};
    struct fields line;

    while (record_lines_next(&reading.lines, &line)) {
        if (fields_has(&line, "kind", "begin")) {
            reading.plain_ms = record_number(&line, "plain", 0);
            reading.notable_ms = record_number(&line, "notable", 0);
        }
        if (!fields_has(&line, "kind", "event"))
            continue;
        fields_number(&line, "seq", &reading.last_seq);
        reading.last_ms = record_number(&line, "time", 0);
        if (reading.first_seq == 0) {
            reading.first_seq = reading.last_seq;
            reading.first_ms = reading.last_ms;
        }
        if (reader != NULL)
            take_event(reader, &line, reading.last_seq, reading.last_ms);
    }
    return reading;
}
