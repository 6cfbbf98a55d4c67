/*
 * LD_PRELOAD: makes SIGPWR trigger a failed assertion. Send it only to an idle daemon, or the
 * failure could be reported in the middle of another message.
 */
#include <assert.h>
#include <signal.h>

static void on_signal(int number)
{
    assert(number != SIGPWR); /* NOLINT(bugprone-signal-handler,cert-sig30-c) */
}

__attribute__((constructor)) static void prepare(void)
{
    signal(SIGPWR, on_signal);
}
