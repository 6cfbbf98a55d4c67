/* Texts, times and the end of a run, for people. See display.h. */
#include "display.h"

#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <time.h>

size_t display_text(FILE *out, const char *text)
{
    size_t count = 0;

    while (*text != '\0') {
        const size_t length = printable_length(text);
        const bool is_odd = length == 0;
        if (out != NULL && is_odd)
            fprintf(out, "\\%03o", (unsigned char)*text);
        else if (out != NULL)
            fwrite(text, 1, length, out);
        count += is_odd ? 4 : 1;
        text += is_odd ? 1 : length;
    }
    return count;
}

struct words display_time(const char *format, int64_t ms)
{
    const time_t seconds = (time_t)(ms / 1000);
    struct words words;
    struct tm local;

    if (localtime_r(&seconds, &local) == NULL ||
        strftime(words.text, sizeof words.text, format, &local) == 0)
        strcpy(words.text, "?");
    return words;
}

struct words display_duration(int64_t ms)
{
    const int64_t s = ms / 1000;
    struct words words;
    const size_t size = sizeof words.text;

    if (s < 10)
        snprintf(words.text, size, "%.1fs", ms < 0 ? 0.0 : (double)(ms - ms % 100) / 1000);
    else if (s < 60)
        snprintf(words.text, size, "%" PRId64 "s", s);
    else if (s < 3600)
        snprintf(words.text, size, "%" PRId64 "m%02" PRId64 "s", s / 60, s % 60);
    else if (s < 86400)
        snprintf(words.text, size, "%" PRId64 "h%02" PRId64 "m", s / 3600, s / 60 % 60);
    else
        snprintf(words.text, size, "%" PRId64 "d%02" PRId64 "h", s / 86400, s / 3600 % 24);
    return words;
}

bool run_has_succeeded(const struct fields *run)
{
    return fields_has(run, "end", "exit") && fields_has(run, "code", "0") &&
           !fields_has(run, "overtime", "1");
}

struct words display_end(const struct fields *run)
{
    static const char *const plain_ends[][2] = {{"running", "running"},
                                                {"lock_lost", "lock lost"},
                                                {"machine_lost", "machine lost"},
                                                {"killed", "killed"}};
    struct words words = {"unknown"};
    uint64_t code = 0;
    const bool has_code = fields_number(run, "code", &code);
    const char *signal_name = code < NSIG ? sigabbrev_np((int)code) : NULL;

    if (run_has_succeeded(run))
        strcpy(words.text, "ok");
    else if (fields_has(run, "overtime", "1"))
        strcpy(words.text, "too long");
    else if (has_code && fields_has(run, "end", "exit"))
        snprintf(words.text, sizeof words.text, "exit %" PRIu64, code);
    else if (fields_has(run, "end", "signal") && signal_name != NULL)
        snprintf(words.text, sizeof words.text, "signal %s", signal_name);
    else if (has_code && fields_has(run, "end", "signal"))
        snprintf(words.text, sizeof words.text, "signal %" PRIu64, code);
    for (size_t i = 0; i < sizeof plain_ends / sizeof *plain_ends; i++) {
        if (fields_has(run, "end", plain_ends[i][0]))
            strcpy(words.text, plain_ends[i][1]);
    }
    return words;
}
