/* Tests how soon a fencer that has exited is replaced. The node refuses locks until then. */
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/daemon/fencer/fencer.h"
#include "fs/daemon/fencer/fencer_watch.h"
#include "tests/lib/tap.h"

static bool is_replaced_at_once(void)
{
    struct fencer_watch watch = {.file = memfd_create("table", MFD_CLOEXEC)};
    siginfo_t status;

    const pid_t first = fencer_watch_ensure(&watch);
    tap_ok(waitid(P_PID, (id_t)first, &status, WEXITED | WNOWAIT) == 0, "the first fencer exits");
    watch.start_at_ms = UINT64_MAX; /* so that the delay cannot run out on a slow machine */
    const pid_t second = fencer_watch_ensure(&watch);
    close(watch.file);
    return second && waitpid(second, NULL, 0) == second;
}

int main(void)
{
    /* The watch executes this program again as its fencer. */
    if (getenv(FENCER_VARIABLE))
        _exit(getenv("FENCER_FAILS") ? EXIT_UNAVAILABLE : EXIT_DONE);

    tap_ok(is_replaced_at_once(), "a fencer that has given way to another is replaced at once");
    setenv("FENCER_FAILS", "1", 1);
    tap_ok(!is_replaced_at_once(), "a fencer that has failed is replaced only after a delay");
    return tap_done();
}
