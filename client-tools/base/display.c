/* Formats strings, times and the outcome of a job's run for human readers. */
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

struct words display_seconds(uint64_t seconds)
{
    const uint64_t minutes = seconds / 60, hours = minutes / 60;
    struct words words;
    const size_t size = sizeof words.text;

    if (minutes == 0)
        snprintf(words.text, size, "%" PRIu64 "s", seconds);
    else if (hours == 0)
        snprintf(words.text, size, "%" PRIu64 "m%02" PRIu64 "s", minutes, seconds % 60);
    else if (hours < 24)
        snprintf(words.text, size, "%" PRIu64 "h%02" PRIu64 "m", hours, minutes % 60);
    else
        snprintf(words.text, size, "%" PRIu64 "d%02" PRIu64 "h", hours / 24, hours % 24);
    return words;
}

struct words display_duration(int64_t ms)
{
    struct words words;

    if (ms >= 10 * 1000)
        return display_seconds((uint64_t)ms / 1000);
    snprintf(words.text, sizeof words.text, "%.1fs", ms < 0 ? 0.0 : (double)(ms - ms % 100) / 1000);
    return words;
}

bool run_is_ok(const struct fields *run)
{
    return fields_has(run, "end", "exit") && fields_has(run, "code", "0") &&
           !fields_has(run, "overtime", "1");
}

/* Returns a signal's name without "SIG", or NULL. sigabbrev_np(3) would require glibc 2.32 or
 * later. */
static const char *name_of_signal(uint64_t number)
{
#define NAMED(name) [SIG##name] = #name
    static const char *const names[] = {
        NAMED(HUP),    NAMED(INT),  NAMED(QUIT),  NAMED(ILL),  NAMED(TRAP), NAMED(ABRT),
        NAMED(BUS),    NAMED(FPE),  NAMED(KILL),  NAMED(USR1), NAMED(SEGV), NAMED(USR2),
        NAMED(PIPE),   NAMED(ALRM), NAMED(TERM),  NAMED(CHLD), NAMED(CONT), NAMED(STOP),
        NAMED(TSTP),   NAMED(TTIN), NAMED(TTOU),  NAMED(URG),  NAMED(XCPU), NAMED(XFSZ),
        NAMED(VTALRM), NAMED(PROF), NAMED(WINCH), NAMED(POLL), NAMED(PWR),  NAMED(SYS),
    };
#undef NAMED

    return number < sizeof names / sizeof names[0] ? names[number] : NULL;
}

struct words display_end(const struct fields *run)
{
    static const char *const plain_ends[][2] = {{"running", "running"},
                                                {"expired", "expired"},
                                                {"lock_lost", "lock lost"},
                                                {"node_lost", "node lost"},
                                                {"killed", "killed"}};
    struct words words = {"unknown"};
    uint64_t code = 0;
    const bool has_code = fields_number(run, "code", &code);
    const char *signal_name = name_of_signal(code);

    if (run_is_ok(run))
        strcpy(words.text, "ok");
    else if (fields_has(run, "overtime", "1"))
        strcpy(words.text, "timed out");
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
