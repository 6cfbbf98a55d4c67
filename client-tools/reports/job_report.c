/*
 * Formats the output of `lockfs jobs`: the table of jobs, a job's runs, and its "strip", which is a
 * timeline with one cell for each period.
 */
#include "job_report.h"

#include <inttypes.h>
#include <string.h>

#include "client-tools/base/display.h"
#include "client-tools/base/table.h"
#include "client-tools/base/tool.h"

enum { LINE_COLUMNS = 100, NAME_COLUMNS_MIN = 12, MARKS_IN_A_ROW = 28 };

static const struct {
    char sign;
    const char *key;
    const char *meaning;
} marks[MARK_COUNT] = {
    [MARK_SUCCESS] = {'#', "success", "ok"},
    [MARK_LATER_SUCCESS] = {'+', "later_success", "ok at a later attempt"},
    [MARK_FAILURE] = {'X', "failure", "failed"},
    [MARK_RUNNING] = {'>', "running", "running"},
    [MARK_GAP] = {'.', "gap", "nothing ran"},
    [MARK_NOT_YET] = {'_', "not_yet", "not yet"},
    [MARK_UNKNOWN] = {'?', "unknown", "record damaged"},
};

static const struct {
    const char *key;
    const char *note; /* shown after the job in the table, unless NULL */
} states[] = {[JOB_OK] = {"ok", NULL},
              [JOB_PAUSED] = {"paused", "paused"},
              [JOB_OVERDUE] = {"overdue", "OVERDUE"},
              [JOB_FAILED] = {"failed", NULL}};

static struct words duration_of(const struct fields *run, int64_t now_ms)
{
    const int64_t stop =
        fields_has(run, "end", "running") ? now_ms : record_number(run, "stop", -1);
    const struct words unknown = {"-"};

    return stop < 0 ? unknown : display_duration(stop - record_number(run, "start", stop));
}

static struct words last_success_of(const struct job *job, int64_t now_ms)
{
    const int64_t ms = record_number(&job->line, "last_success", -1);
    struct words words = {"never"};

    if (ms >= 0)
        snprintf(words.text, sizeof words.text, "%.40s ago", display_duration(now_ms - ms).text);
    else if (job->line.count == 0)
        strcpy(words.text, "-");
    return words;
}

static void list_job(struct table *table, const struct job *job, int64_t now_ms)
{
    static const struct fields no_run = {.count = 0};
    const int64_t half_a_year_ms = INT64_C(183) * 86400 * 1000;
    const struct fields *run = job->runs_count > 0 ? &job->runs[job->runs_count - 1] : &no_run;
    const int64_t start = record_number(run, "start", -1);
    const struct words started =
        display_time(now_ms - start < half_a_year_ms ? "%b %d %H:%M %Z" : DISPLAY_DATE, start);
    const struct words took = duration_of(run, now_ms);
    const struct words end = display_end(run);
    const struct words success = last_success_of(job, now_ms);
    const size_t shown_running = fields_has(run, "end", "running");
    struct words note = {""};

    if (job_is_trial(job))
        strcpy(note.text, "tried by root");
    else if (job->running > shown_running)
        snprintf(note.text, sizeof note.text, "%zu running", job->running);
    const char *state = states[job_state_at(job, now_ms)].note;
    if (state != NULL)
        snprintf(note.text + strlen(note.text), sizeof ", OVERDUE", "%s%s",
                 note.text[0] != '\0' ? ", " : "", state);
    const char *const cells[] = {job->path + 1,
                                 fields_text(&job->line, "period", "-"),
                                 start < 0 ? "-" : started.text,
                                 fields_text(run, "node", "-"),
                                 took.text,
                                 start < 0 ? "-" : end.text,
                                 success.text,
                                 note.text};
    table_line(table, cells, sizeof cells / sizeof *cells);
}

static void list_jobs(struct table *table, const struct jobs *jobs, int64_t now_ms)
{
    static const char *const heads[] = {"JOB",  "PER", "LAST START", "NODE",
                                        "TOOK", "END", "LAST OK"};

    table_line(table, heads, sizeof heads / sizeof *heads);
    for (size_t i = 0; i < jobs->count; i++)
        list_job(table, &jobs->jobs[i], now_ms);
}

void jobs_print(FILE *out, const struct jobs *jobs, int64_t now_ms)
{
    struct table table = {.out = NULL};
    size_t others = 0;

    list_jobs(&table, jobs, now_ms);
    for (size_t i = 1; i < TABLE_COLUMNS_MAX; i++)
        others += table.widths[i] > 0 ? table.widths[i] + 2 : 0;
    const size_t room =
        others + NAME_COLUMNS_MIN < LINE_COLUMNS ? LINE_COLUMNS - others : NAME_COLUMNS_MIN;
    table.widths[0] = table.widths[0] < room ? table.widths[0] : room;
    table.out = out;
    list_jobs(&table, jobs, now_ms);
}

/* Formats the start time of a cell as a date, or to the minute or second, depending on the length
 * of its period. */
static struct words label_of(const struct strip_cell *cell)
{
    const int64_t length = cell->end - cell->begin;
    const struct words clock = display_time("%H%M%S", cell->begin * 1000);
    const char *format = length > 0 && length % 60 == 0 ? DISPLAY_MINUTE : DISPLAY_SECOND;

    if (length >= 23 * 3600 && strcmp(clock.text, "000000") == 0)
        format = DISPLAY_DATE;
    return display_time(format, cell->begin * 1000);
}

/* Prints a line for each sequence of periods without a run, starting at cell `*next` and up to the
 * time `until`. */
static void print_gaps(FILE *out, const struct strip *strip, int64_t until, size_t *next)
{
    while (*next < strip->count && strip->cells[*next].end <= until) {
        const struct strip_cell *first = &strip->cells[(*next)++];
        const struct strip_cell *last = first;
        if (first->mark != MARK_GAP)
            continue;
        while (*next < strip->count && strip->cells[*next].mark == MARK_GAP)
            last = &strip->cells[(*next)++];
        fputs(label_of(first).text, out);
        if (last != first)
            fprintf(out, " to %s", label_of(last).text);
        fputs(": nothing ran\n", out);
    }
}

static void list_run(struct table *table, const struct fields *run, int64_t now_ms)
{
    const struct words started = display_time(DISPLAY_SECOND, record_number(run, "start", 0));
    const struct words took = duration_of(run, now_ms);
    const struct words end = display_end(run);
    const int64_t uid = record_number(run, "uid", -1);
    const char *const cells[] = {started.text,
                                 fields_text(run, "node", "-"),
                                 uid < 0 ? "-" : user_name((uid_t)uid),
                                 took.text,
                                 end.text,
                                 fields_text(run, "command", "-")};
    const char *reason = fields_text(run, "reason", NULL);

    table_row(table, cells, sizeof cells / sizeof *cells);
    if (table->out == NULL)
        return;
    if (reason != NULL) {
        fputs(", reason \"", table->out);
        display_text(table->out, reason);
        fputc('"', table->out);
    }
    fputc('\n', table->out);
}

static void print_runs(FILE *out, const struct job *job, const struct strip *strip, int64_t now_ms)
{
    static const char *const heads[] = {"START", "NODE", "USER", "TOOK", "END", "COMMAND"};
    struct table table = {.out = NULL};
    size_t next = 0;

    table_line(&table, heads, sizeof heads / sizeof *heads);
    for (size_t i = 0; i < job->runs_count; i++)
        list_run(&table, &job->runs[i], now_ms);
    table.out = out;
    table_line(&table, heads, sizeof heads / sizeof *heads);
    for (size_t i = 0; i < job->runs_count; i++) {
        print_gaps(out, strip, record_number(&job->runs[i], "start", 0) / 1000, &next);
        list_run(&table, &job->runs[i], now_ms);
    }
    print_gaps(out, strip, INT64_MAX, &next);
}

static void print_strip(FILE *out, const struct job *job, const struct strip *strip)
{
    int width = 0;

    for (size_t i = 0; i < strip->count; i += MARKS_IN_A_ROW) {
        const int own = (int)strlen(label_of(&strip->cells[i]).text);
        width = own > width ? own : width;
    }
    for (size_t i = 0; i < strip->count; i++) {
        if (i % MARKS_IN_A_ROW == 0)
            fprintf(out, "  %-*s  ", width, label_of(&strip->cells[i]).text);
        fputc(marks[strip->cells[i].mark].sign, out);
        if ((i + 1) % MARKS_IN_A_ROW == 0 || i + 1 == strip->count)
            fprintf(out, "  %s\n", label_of(&strip->cells[i]).text);
    }
    for (enum mark mark = 0; mark < MARK_COUNT; mark++) {
        const bool is_of_run = mark == MARK_SUCCESS || mark == MARK_FAILURE || mark == MARK_RUNNING;
        if (is_of_run || (strip->has_periods && (mark != MARK_UNKNOWN || job->is_damaged)))
            fprintf(out, "  %c %s", marks[mark].sign, marks[mark].meaning);
    }
    fputc('\n', out);
}

static void print_summary(FILE *out, const struct job *job, int64_t now_ms)
{
    const struct fields *line = &job->line;
    const int64_t runs = record_number(line, "runs", 0);
    const int64_t success = record_number(line, "last_success", -1);

    display_text(out, job->path + 1);
    if (fields_text(line, "uid", NULL) != NULL)
        fprintf(out, " of %s", user_name((uid_t)record_number(line, "uid", 0)));
    if (fields_text(line, "period", NULL) != NULL) {
        const bool is_expression = strpbrk(fields_text(line, "period", ""), " @") != NULL;
        fputs(is_expression ? ": at '" : ": once per ", out);
        display_text(out, fields_text(line, "period", ""));
        fputs(is_expression ? "'" : "", out);
    }
    if (fields_text(line, "zone", NULL) != NULL) {
        fputs(" in ", out);
        display_text(out, fields_text(line, "zone", ""));
    }
    fputc('\n', out);
    if (runs > 0)
        fprintf(out, "%" PRId64 " run%s since %s, %" PRId64 " failed\n", runs, text_plural(runs),
                display_time(DISPLAY_DATE, record_number(line, "first", 0)).text,
                record_number(line, "failures", 0));
    fprintf(out, "Last success: %s", last_success_of(job, now_ms).text);
    if (success >= 0)
        fprintf(out, ", %s", display_time(DISPLAY_SECOND, success).text);
    const enum job_state state = job_state_at(job, now_ms);
    fputs(state == JOB_OVERDUE ? ". OVERDUE\n" : "\n", out);
    if (state == JOB_PAUSED)
        fputs("Paused by a manual lock; 'lockfs status' shows who took it, and why\n", out);
}

void job_print(FILE *out, const struct job *job, const struct strip *strip, int64_t now_ms)
{
    print_runs(out, job, strip, now_ms);
    fputc('\n', out);
    print_summary(out, job, now_ms);
    if (strip->next_due > 0)
        fprintf(out, "Next due: %s\n", display_time(DISPLAY_MINUTE, strip->next_due * 1000).text);
    fprintf(out, "\nOne mark for each %s:\n",
            strip->next_due > 0  ? "due time"
            : strip->has_periods ? "period"
                                 : "run");
    print_strip(out, job, strip);
}

static void print_run_json(struct json *json, const char *key, const struct fields *run)
{
    json_open(json, key, '{');
    record_print_json(json, run);
    json_literal(json, "ok", run_is_ok(run) ? "true" : "false");
    json_close(json, '}');
}

static void print_summary_json(struct json *json, const struct job *job, const struct strip *strip,
                               int64_t now_ms)
{
    record_print_json(json, &job->line);
    json_literal(json, "running", job->running > 0 ? "true" : "false");
    json_literal(json, "overdue", job_state_at(job, now_ms) == JOB_OVERDUE ? "true" : "false");
    json_string(json, "state", states[job_state_at(job, now_ms)].key);
    if (strip != NULL && strip->next_due > 0)
        json_number(json, "next_due", (uint64_t)strip->next_due);
    if (job->runs_count > 0)
        print_run_json(json, "last_run", &job->runs[job->runs_count - 1]);
}

void job_print_brief_json(struct json *json, const struct job *job, const struct strip *strip,
                          int64_t now_ms)
{
    json_open(json, NULL, '{');
    print_summary_json(json, job, strip, now_ms);
    if (job->runs_count > 0)
        json_string(json, "last_end", display_end(&job->runs[job->runs_count - 1]).text);
    json_open(json, "strip", '[');
    for (size_t i = 0; i < strip->count; i++) {
        json_open(json, NULL, '[');
        json_number(json, NULL, (uint64_t)strip->cells[i].begin);
        json_string(json, NULL, marks[strip->cells[i].mark].key);
        json_close(json, ']');
    }
    json_close(json, ']');
    json_close(json, '}');
}

void job_print_json(struct json *json, const struct job *job, const struct strip *strip,
                    int64_t now_ms)
{
    json_open(json, NULL, '{');
    print_summary_json(json, job, strip, now_ms);
    if (strip != NULL) {
        json_open(json, "last_runs", '[');
        for (size_t i = 0; i < job->runs_count; i++)
            print_run_json(json, NULL, &job->runs[i]);
        json_close(json, ']');
        json_open(json, "periods", '[');
        for (size_t i = 0; strip->has_periods && i < strip->count; i++) {
            json_open(json, NULL, '{');
            json_number(json, "period_begin", (uint64_t)strip->cells[i].begin);
            json_number(json, "period_end", (uint64_t)strip->cells[i].end);
            json_string(json, "outcome", marks[strip->cells[i].mark].key);
            json_close(json, '}');
        }
        json_close(json, ']');
    }
    json_close(json, '}');
}
