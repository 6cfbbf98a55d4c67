/* Parses the five time fields of a crontab line, and finds the times that match them. */
#include "crontab.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { MINUTE_S = 60, HOUR_S = 3600, DAY_S = 24 * HOUR_S, NAME_LETTERS = 3, NUMBER_MAX = 9999 };

static const char blanks[] = " \t";

static const struct field {
    const char *title;
    int first;
    int last;
    const char *names; /* three-letter names for the values, starting at `first` */
} fields[CRONTAB_FIELDS] = {
    [CRONTAB_MINUTE] = {"minute", 0, 59, ""},
    [CRONTAB_HOUR] = {"hour", 0, 23, ""},
    [CRONTAB_DAY] = {"day of the month", 1, 31, ""},
    [CRONTAB_MONTH] = {"month", 1, 12, "janfebmaraprmayjunjulaugsepoctnovdec"},
    [CRONTAB_WEEKDAY] = {"day of the week", 0, 7, "sunmontuewedthufrisat"},
};

static const struct {
    const char *word;
    const char *fields;
} words[] = {{"@hourly", "0 * * * *"},  {"@daily", "0 0 * * *"},   {"@midnight", "0 0 * * *"},
             {"@weekly", "0 0 * * 0"},  {"@monthly", "0 0 1 * *"}, {"@yearly", "0 0 1 1 *"},
             {"@annually", "0 0 1 1 *"}};

/* Matching times against an expression */

static bool has(const struct crontab *crontab, enum crontab_field field, int number)
{
    return crontab->values[field] >> number & 1;
}

static bool has_date(const struct crontab *crontab, const struct tm *date)
{
    const bool has_day = has(crontab, CRONTAB_DAY, date->tm_mday);
    const bool has_weekday = has(crontab, CRONTAB_WEEKDAY, date->tm_wday);

    return has(crontab, CRONTAB_MONTH, date->tm_mon + 1) &&
           (crontab->takes_either_day ? has_day || has_weekday : has_day && has_weekday);
}

static time_t round_down(time_t reading, time_t unit_s)
{
    return reading - (reading % unit_s + unit_s) % unit_s;
}

time_t crontab_seek(const struct crontab *crontab, time_t reading, enum direction direction)
{
    reading = round_down(direction == FORWARD ? reading + MINUTE_S - 1 : reading, MINUTE_S);
    for (;;) {
        struct tm shown;
        gmtime_r(&reading, &shown);
        const time_t skipped_s = !has_date(crontab, &shown)                    ? DAY_S
                                 : !has(crontab, CRONTAB_HOUR, shown.tm_hour)  ? HOUR_S
                                 : !has(crontab, CRONTAB_MINUTE, shown.tm_min) ? MINUTE_S
                                                                               : 0;
        if (skipped_s == 0)
            return reading;
        reading = round_down(reading, skipped_s) + (direction == FORWARD ? skipped_s : -MINUTE_S);
    }
}

bool crontab_equals(const struct crontab *a, const struct crontab *b)
{
    return memcmp(a->values, b->values, sizeof a->values) == 0 &&
           a->takes_either_day == b->takes_either_day && a->has_fixed_time == b->has_fixed_time;
}

/* Returns the longest gap between consecutive dates that match the expression, in seconds, or 0 if
 * no date matches. The calendar repeats every 28 years, so a scan of two such cycles finds every
 * gap. */
static time_t longest_between_dates(const struct crontab *crontab)
{
    time_t longest_s = 0;
    time_t last = -1;

    for (time_t day = 0; day < (time_t)2 * 28 * 366 * DAY_S; day += DAY_S) {
        struct tm date;
        if (!has_date(crontab, gmtime_r(&day, &date)))
            continue;
        if (last >= 0 && day - last > longest_s)
            longest_s = day - last;
        last = day;
    }
    return longest_s;
}

/* Returns the longest interval between two matching times in seconds, or 0 if no date matches. */
static time_t longest_gap(const struct crontab *crontab)
{
    const time_t between_dates_s = longest_between_dates(crontab);
    time_t longest_s = 0;

    if (between_dates_s == 0)
        return 0;
    const time_t first = crontab_seek(crontab, 0, FORWARD);
    time_t last = first;
    for (time_t next; (next = crontab_seek(crontab, last + 1, FORWARD)) / DAY_S == first / DAY_S;
         last = next)
        longest_s = next - last > longest_s ? next - last : longest_s;
    const time_t overnight_s = between_dates_s - (last - first);
    return overnight_s > longest_s ? overnight_s : longest_s;
}

/* Parsing */

struct parser {
    const char *at;
    const struct field *field; /* the field being parsed, for error messages; may be NULL */
    char *problem;
    size_t size;
};

__attribute__((format(printf, 2, 3))) static bool refuse(const struct parser *parser,
                                                         const char *format, ...)
{
    char reason[160];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    if (parser->field != NULL)
        snprintf(parser->problem, parser->size, "in the %s, %s", parser->field->title, reason);
    else
        snprintf(parser->problem, parser->size, "%s", reason);
    return false;
}

static bool take_sign(struct parser *parser, char sign)
{
    const bool is_there = *parser->at == sign;

    parser->at += is_there;
    return is_there;
}

/* Consumes the text up to the next separator. Returns its value, or -1 if it is neither a number
 * nor one of `names`. */
static int take_number(struct parser *parser, const char *names)
{
    const char *word = parser->at;
    const size_t length = strcspn(word, ",-/ \t");

    parser->at += length;
    if (length > 0 && strspn(word, "0123456789") == length) {
        const long number = strtol(word, NULL, 10);
        return number <= NUMBER_MAX ? (int)number : -1;
    }
    for (size_t i = 0; length == NAME_LETTERS && i < strlen(names) / NAME_LETTERS; i++) {
        if (strncasecmp(word, names + i * NAME_LETTERS, NAME_LETTERS) == 0)
            return parser->field->first + (int)i;
    }
    return -1;
}

static bool take_value(struct parser *parser, int *ret_value)
{
    const struct field *field = parser->field;
    const char *word = parser->at;

    *ret_value = take_number(parser, field->names);
    if (*ret_value >= field->first && *ret_value <= field->last)
        return true;
    if (parser->at == word)
        return refuse(parser, "a number is missing");
    return refuse(parser, "'%.*s' is not a number from %d to %d%s%.3s", (int)(parser->at - word),
                  word, field->first, field->last,
                  field->names[0] != '\0' ? " or a name such as " : "", field->names);
}

/* Parses '*', a value or a range, with an optional step, and sets the matching bits in
 * `*values`. */
static bool take_range(struct parser *parser, uint64_t *values)
{
    const char *range = parser->at;
    int from = parser->field->first;
    int to = parser->field->last;
    int step = 1;

    if (!take_sign(parser, '*')) {
        if (!take_value(parser, &from))
            return false;
        if (*parser->at == '/')
            return refuse(parser, "a step needs a star or a range before it, such as %d-%d/", from,
                          to);
        to = from;
        if (take_sign(parser, '-') && !take_value(parser, &to))
            return false;
    }
    if (from > to)
        return refuse(parser, "the range '%.*s' runs backwards%s", (int)(parser->at - range), range,
                      parser->field == &fields[CRONTAB_WEEKDAY] ? " (Sunday is also 7)" : "");
    if (take_sign(parser, '/') && (step = take_number(parser, "")) < 1)
        return refuse(parser, "the step is not a number from 1 to %d", NUMBER_MAX);
    for (int value = from; value <= to; value += step)
        *values |= UINT64_C(1) << value;
    return true;
}

static bool take_list(struct parser *parser, uint64_t *values)
{
    do {
        if (!take_range(parser, values))
            return false;
    } while (take_sign(parser, ','));
    const int rest = (int)strcspn(parser->at, blanks);
    return rest == 0 || refuse(parser, "'%.*s' is not expected", rest, parser->at);
}

static int count_words(const char *text)
{
    int count = 0;

    for (; *(text += strspn(text, blanks)) != '\0'; text += strcspn(text, blanks))
        count++;
    return count;
}

static bool take_fields(struct parser *parser, struct crontab *crontab)
{
    const int count = count_words(parser->at);
    bool has_star[CRONTAB_FIELDS];

    if (count != CRONTAB_FIELDS)
        return refuse(parser,
                      "five fields are needed (minute, hour, day of the month, month, day of the "
                      "week), not %d%s",
                      count, count > CRONTAB_FIELDS ? ": no seconds, year, user or command" : "");
    for (int i = 0; i < CRONTAB_FIELDS; i++) {
        parser->field = &fields[i];
        parser->at += strspn(parser->at, blanks);
        has_star[i] = *parser->at == '*';
        if (!take_list(parser, &crontab->values[i]))
            return false;
    }
    uint64_t *weekdays = &crontab->values[CRONTAB_WEEKDAY];
    *weekdays = (*weekdays | *weekdays >> 7) & 0x7f;
    /* cron checks only the first character, so a '*' with a step also counts as a wildcard here. */
    crontab->takes_either_day = !has_star[CRONTAB_DAY] && !has_star[CRONTAB_WEEKDAY];
    crontab->has_fixed_time = !has_star[CRONTAB_MINUTE] && !has_star[CRONTAB_HOUR];
    return true;
}

bool crontab_parse(const char *text, struct crontab *ret_crontab, char *ret_problem, size_t size)
{
    struct parser parser = {.at = text, .problem = ret_problem, .size = size};
    struct crontab crontab = {.longest_gap_s = 0};

    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (strcmp(text, words[i].word) == 0)
            parser.at = words[i].fields;
    }
    if (*parser.at == '@')
        return refuse(&parser, "the only named schedules are @hourly, @daily, @midnight, @weekly, "
                               "@monthly, @yearly and @annually");
    if (!take_fields(&parser, &crontab))
        return false;
    crontab.longest_gap_s = longest_gap(&crontab);
    if (crontab.longest_gap_s == 0) {
        parser.field = &fields[CRONTAB_DAY];
        return refuse(&parser, "no day exists in the given months, so the job is never due");
    }
    *ret_crontab = crontab;
    return true;
}
