/*
 * Tests how `lockfs jobs` and `lockfs log` present the daemon's records, including damaged records
 * and times around the end of daylight saving time.
 */
#include <string.h>

#include "client-tools/reports/job_report.h"
#include "client-tools/reports/log_report.h"
#include "tests/lib/tap.h"

#define HOUR INT64_C(3600)
#define DAY  (24 * HOUR)
/* Midnight in Berlin on Monday, 2026-10-19. The Sunday of that week has 25 hours. */
#define MONDAY INT64_C(1792360800)

static char input[1 << 15];
static char output[1 << 15];

__attribute__((format(printf, 1, 2))) static void add(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(input + strlen(input), sizeof input - strlen(input), format, args);
    va_end(args);
}

static long long midnight(int day)
{
    return MONDAY + day * DAY + (day > 6 ? HOUR : 0);
}

/* A run of 90 seconds at noon. */
static void add_run(int day, const char *end)
{
    const long long start = (midnight(day + 1) - 12 * HOUR) * 1000;

    add("kind=run node=web1 uid=0 period_begin=%lld period_end=%lld start=%lld stop=%lld %s\n",
        midnight(day), midnight(day + 1), start, start + 90000, end);
}

static void begin_job(const char *words, int runs, int day_of_success)
{
    input[0] = '\0';
    add("kind=job %s period_begin=%lld period_end=%lld first=%lld last_success=%lld runs=%d\n",
        words, midnight(0), midnight(1), midnight(0) * 1000,
        (midnight(day_of_success + 1) - 12 * HOUR) * 1000, runs);
}

static FILE *open_output(void)
{
    output[0] = '\0';
    return fmemopen(output, sizeof output, "w");
}

/* The tests write an object as words key=value, which is easier to read in C. A word without `=`
 * damages its line, which then lacks its end. The caller frees the result. */
static char *as_json(const char *words)
{
    static char buffer[2 * sizeof input];
    struct json json = {.text = {.data = buffer, .size = sizeof buffer}};
    char *copy = strdup(words);

    for (char *rest = copy, *line; (line = strsep(&rest, "\n")) != NULL && line[0] != '\0';) {
        bool is_whole = true;
        json = (struct json){.text = json.text};
        json_open(&json, NULL, '{');
        for (char *value; (value = strsep(&line, " ")) != NULL;) {
            const char *key = strsep(&value, "=");
            is_whole = is_whole && value != NULL;
            if (value != NULL && value[strspn(value, "0123456789")] == '\0')
                json_literal(&json, key, value);
            else if (value != NULL)
                json_string(&json, key, value);
        }
        text_string(&json.text, is_whole ? "}" : "");
        text_string(&json.text, rest != NULL ? "\n" : "");
    }
    free(copy);
    return strndup(buffer, json.text.len);
}

/* Prints the job /n, or with `lists` all jobs. Returns the number of damaged lines. */
static size_t report(bool lists, long long now)
{
    char *text = as_json(input);
    FILE *out = open_output();
    struct jobs jobs;
    struct period period;
    struct strip strip = {.count = 0};

    if (jobs_parse(text, lists ? "" : "/n", "", &jobs) && !lists) {
        const struct job *job = jobs_find(&jobs, "/n");
        const bool has_period = period_parse(fields_text(&job->line, "period", ""), &period);
        job_strip(job, has_period ? &period : NULL, now * 1000, &strip);
        job_print(out, job, &strip, now * 1000);
    } else {
        jobs_print(out, &jobs, now * 1000);
    }
    fclose(out);
    jobs_free(&jobs);
    free(text);
    return jobs.lines.damaged;
}

static void check(bool is_wanted, const char *part, const char *label)
{
    if (!tap_ok((strstr(output, part) != NULL) == is_wanted, "%s", label))
        fprintf(stderr, "'%s' in:\n%s", part, output);
}

static void shows(const char *part, const char *label)
{
    check(true, part, label);
}

static void a_week(void)
{
    begin_job("path=/n period=day", 7, 6);
    add_run(0, "end=exit code=0");
    add_run(1, "end=node_lost");
    add_run(1, "end=exit code=0");
    add_run(2, "end=exit code=3");
    add_run(2, "end=signal code=9");
    add_run(5, "end=exit code=0 overtime=1");
    add_run(6, "end=exit code=0");
    report(false, midnight(7) - 1);
    shows("  2026-10-19  #+X..X#  2026-10-25\n", "the 25th hour belongs to the Sunday");
    shows("signal KILL  -\n2026-10-22 to 2026-10-23: nothing ran\n2026-10-24 12:00:00 CEST",
          "gaps stand between the runs");
    shows("timed out", "a run that took too long is no success, whatever its status");
    report(false, midnight(7));
    shows("#+X..X#_  2026-10-26\n", "the present period is no gap");
    report(false, midnight(2));
    shows("#+X..X#  2026-10-25\n", "a clock that is behind hides no run");
    report(false, midnight(1000));
    shows("......_", "a job that has ceased shows its latest periods");
    report(true, midnight(7) + 13 * HOUR);
    shows("n    day  Oct 25 12:00 CET  web1  1m30s  ok   1d01h ago\n",
          "the list has the line of a job");
    add_run(7, "end=running");
    report(false, midnight(7) + 13 * HOUR);
    shows("#+X..X#>", "a running job has its mark");
    report(true, midnight(7) + 13 * HOUR);
    shows("1h00m  running", "the list shows how long a job has run");
}

static void due_times(void)
{
    const long long friday = midnight(4) + 3 * HOUR;
    const long long monday = midnight(7) + 3 * HOUR;

    input[0] = '\0';
    add("kind=job path=/n period=0\\0403\\040*\\040*\\0401-5 runs=1 deadline=%lld\n", monday + 300);
    add("kind=run period_begin=%lld period_end=%lld start=%lld end=exit code=0\n", friday, monday,
        friday * 1000);
    report(false, midnight(6));
    shows("Next due: 2026-10-26 03:00 CET\n", "on Sunday a weekday job is next due on Monday");
    shows("  2026-10-23 03:00 CEST  #  2026-10-23", "the weekend has no mark");
    report(false, monday + 299);
    check(false, "OVERDUE", "a job is not overdue before its deadline");
    shows("  #_  ", "a due time is no gap before the deadline");
    report(false, monday + 300);
    shows("  #.  ", "a missed due time is a gap");
    report(true, monday + 300);
    shows("OVERDUE\n", "a job is overdue from its deadline on");
}

static void a_short_day(void)
{
    /* Midnight in Berlin from Saturday, 2026-03-28, on. The Sunday has 23 hours. */
    const long long days[] = {1774652400, 1774738800, 1774821600, 1774908000};

    strcpy(input, "kind=job path=/n period=day runs=2\n");
    for (int day = 0; day < 3; day += 2)
        add("kind=run period_begin=%lld period_end=%lld start=%lld end=exit code=0\n", days[day],
            days[day + 1], days[day] * 1000);
    report(false, days[2]);
    shows("  2026-03-28  #.#  2026-03-30\n", "a day of 23 hours has one mark");
    shows("\n2026-03-29: nothing ran\n", "a day of 23 hours is named by its date");
}

static void other_strips(void)
{
    begin_job("path=/n period=day", 500, 5);
    for (int day = 3; day < 6; day++)
        add_run(day, "end=exit code=0");
    report(false, midnight(5));
    shows("  2026-10-23  ##  ", "periods whose runs were dropped, even in part, are not shown");
    begin_job("path=/n period=hour", 2, 0);
    add_run(0, "end=exit code=0");
    add("kind=run period_begin=%lld period_end=%lld start=1 end=killed\n", midnight(6) + 2 * HOUR,
        midnight(6) + 3 * HOUR);
    report(false, midnight(6) + 3 * HOUR);
    shows("  2026-10-25 02:00 CEST  X_  2026-10-25 02:00 CET\n",
          "an hour that is repeated has two marks, and a former period makes no gaps");
    strcpy(input, "kind=job path=/n\nkind=run start=1 end=exit code=0\n"
                  "kind=run start=2 end=running\nkind=run start=3 end=lock_lost\n");
    report(false, MONDAY);
    shows("#>X", "a job without a period has a mark for each run");
    report(true, MONDAY);
    shows("lock lost  never    1 running\n", "an earlier run that goes on is seen in the list");
}

static void damaged_jobs(void)
{
    begin_job("path=/n period=day", 3, 2);
    add_run(0, "end=exit code=0");
    add_run(1, "end=exit damage");
    add_run(2, "end=exit code=0 colour=blue command=\\033c\\302\\233\\303\\244");
    add("kind=later a=1\nkind=job path=/other damage\n");
    add_run(3, "end=exit code=7");
    add("kind=job path=/%080d\nkind=run start=99999999999999999 end=killed\nkind=job path=/cu", 0);
    tap_equal(report(false, midnight(2)), 3,
              "damaged lines are counted, but neither unknown ones nor absurd dates");
    shows("#?#", "a damaged run is no gap");
    shows("\\033c\\302\\233\303\244\n", "control characters are escaped, and letters are not");
    check(false, "exit 7", "the runs of a damaged job are not given to the one before it");
    report(true, midnight(2));
    shows("exit 7", "the runs of a damaged job are still listed");
    shows("0000\n   ", "a name that is too long has a line of its own");
}

static struct log_reading read_log(struct log_reader *reader, const char *text)
{
    char *lines = as_json(text);

    reader->out = open_output();
    const struct log_reading reading = log_read(reader, lines);
    free(lines);
    fclose(reader->out);
    return reading;
}

static void sentences(void)
{
#define HOLDER " path=/db token=7 node=a pid=9 uid=0 command=cp since=1792888135000"
#define CALLER " by_node=b by_uid=4000000 by_pid=5 by_command=lockfs"
    static const char *const cases[][2] = {
        {"granted mode=shared reason=a\\040\\033b" HOLDER,
         "2026-10-25 02:30:00 CEST  granted   db to cp (root on a, PID 9), shared, token 7, "
         "reason \"a \\033b\"\n"},
        {"released" HOLDER, "released  db by cp (root on a, PID 9) after 1m05s, token 7\n"},
        {"lost cause=lease" HOLDER, "after 1m05s: its node was down or cut off"},
        {"revoked" HOLDER CALLER, "BROKEN    db by 4000000 on b, taken from cp"},
        {"revoked by_node=b by_uid=0 by_pid=5 by_command=rm" HOLDER, "by rm (root on b, PID 5),"},
        {"killed cause=lost late_ms=250" HOLDER, ", stopped 250 ms TOO LATE, token 7"},
        {"resumed late_ms=250" HOLDER, "PID 9), stopped 250 ms TOO LATE, token 7"},
        {"ran end=exit code=2" HOLDER, "FAILED    db: exit 2 after 1m05s, cp (root"},
        {"kept path=/db holder=ann value=28800000", "locked    db manually by ann for 8h00m\n"},
        {"setting path=/db setting=.limit value=3 by_node=b", "set       limit=3 of db by b\n"},
        {"released cause=time_over" HOLDER,
         "expired   db, held by cp (root on a, PID 9) for 1m05s"},
        {"setting setting=ttl value=5", "set       ttl=5 of the cluster\n"},
        {"released mode=manual holder=ann" HOLDER CALLER,
         "unlocked  db by 4000000 on b, held by ann (root on a, PID 9) for 1m05s"},
        {"member member=10.0.0.9 value=admitted", "member    a new node, 10.0.0.9, was admitted\n"},
        {"member member=c value=left", "member    c left\n"},
        {"later x=\\033", "unknown   event=later x=\\033\n"},
    };
    char line[400];

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct log_reader reader = {.path = "/"};
        snprintf(line, sizeof line, "kind=event seq=1 time=1792888200000 event=%s\n", cases[i][0]);
        read_log(&reader, line);
        line[strcspn(line, "\\\n")] = '\0';
        shows(cases[i][1], line);
    }
    read_log(&(struct log_reader){.path = "/"},
             "kind=event seq=1 time=1792891800000 event=mkdir path=/db\n");
    shows("2026-10-25 02:30:00 CET   created   db\n",
          "the columns are the same in summer and in winter");
}

static void selection(void)
{
#define EVENT(seq, time, path) "kind=event seq=" #seq " time=" #time " event=mkdir path=" path "\n"
    struct log_reader reader = {.path = "/a", .since_ms = 20};
    const struct log_reading reading =
        read_log(&reader, "kind=stale age_ms=9\nkind=begin plain=5\nkind=skipped seq=1\n" //
                 EVENT(2, 10, "/a") EVENT(3, 20, "/ab") "damage\n" EVENT(4, 30, "/a/b"));

    tap_ok(reader.shown == 1 && strstr(output, " a/b\n"), "LOCK and --since select events");
    tap_ok(reading.lines.is_stale && reading.plain_ms == 5 && reading.lines.first_damaged == 6 &&
               reading.lines.unknown == 0,
           "a reading reports what is stale, dropped and damaged");
    read_log(&reader, EVENT(4, 30, "/a/b") EVENT(5, 25, "/a/c"));
    tap_ok(reader.shown == 2 && strstr(output, " a/c\n"), "only what is new is shown, by number");
    read_log(&reader, EVENT(4, 30, "/a/b") EVENT(5, 25, "/a/c"));
    tap_equal(reader.shown, 2, "a clock that was set back repeats nothing");
    read_log(&reader, EVENT(1, 40, "/a") EVENT(2, 40, "/a"));
    tap_equal(reader.shown, 4, "the events of a new cluster are new despite their numbers");

#define LOST(seq, rest)                                                                            \
    "kind=event seq=" #seq " time=1 event=lockfile_removed cause=lease " rest "\n"
    reader = (struct log_reader){.path = "/files/d/.lost-7"};
    read_log(&reader, LOST(1, "path=/files/d/a.lock value=.lost-70") //
             LOST(2, "path=/files/d/b.lock value=.lost-7") LOST(3, "path=/files/d/c.lock"));
    tap_ok(reader.shown == 1 && strstr(output, "b.lock"),
           "the name of a file that is set aside selects the loss of its lockfile");
}

static void since(void)
{
    static const char *const wrong[] = {
        "",         "soon",    "2026-02-30", "25:00", "-1d", "2026-10-19 x", "2026-10-19 1:00 CET",
        "26-10-19", "20261019"};
    static const struct {
        const char *text;
        int64_t after_monday;
    } cases[] = {{"1d", 6 * DAY + 2 * HOUR},
                 {"today", 7 * DAY + HOUR},
                 {"yesterday", 6 * DAY},
                 {"00:30", 7 * DAY + HOUR + 1800},
                 {"23:00", 7 * DAY},
                 {"2026-10-20", DAY},
                 {"2026-10-25 02:00", 6 * DAY + 2 * HOUR},
                 {"2026-10-25 02:00:01 CET", 6 * DAY + 3 * HOUR + 1},
                 {"2026-10-19T00:00Z", 2 * HOUR},
                 {"2026-10-19T05:30+0530", 2 * HOUR},
                 {"2026-10-19 03:00 +02", 3 * HOUR},
                 {"2026-10-19 00:00:00-01:00", 3 * HOUR}};
    const int64_t now_ms = (midnight(7) + HOUR) * 1000;
    int64_t ms;

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        tap_ok(log_parse_since(cases[i].text, now_ms, &ms) &&
                   ms == (MONDAY + cases[i].after_monday) * 1000,
               "--since %s is understood", cases[i].text);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        tap_ok(!log_parse_since(wrong[i], now_ms, &ms), "--since '%s' is refused", wrong[i]);
}

int main(void)
{
    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    setenv("LC_ALL", "C.UTF-8", 1);
    tzset();
    a_week();
    due_times();
    a_short_day();
    other_strips();
    damaged_jobs();
    sentences();
    selection();
    since();
    return tap_done();
}
