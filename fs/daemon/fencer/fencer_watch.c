/* Keeps the fencer process running, wakes it for its work, and kills it if it hangs. */
#include "fencer_watch.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fencer.h"
#include "fs/io/mount/process.h"
#include "fs/io/os/child.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/logging.h"

void fencer_watch_start(struct fencer_watch *watch)
{
    static struct report_limit limit;
    char name[] = "lockfsd: fencer";
    char variable[64];

    snprintf(variable, sizeof variable, FENCER_VARIABLE "=%d %d", (int)report_lasting_target(),
             (int)report_line_format());
    if (watch->child)
        watch->older_child = watch->child;
    watch->child = 0;
    watch->start_at_ms = clock_ms() + LIMIT_FENCER_RESTART_MS;
    const int error = child_spawn_helper(name, variable, watch->file,
                                         report_lasting_target() == REPORT_STDERR, &watch->child);
    if (error)
        report_limited(&limit, REPORT_ERROR,
                       "programs may keep running without their locks: cannot start the fencer: %s",
                       strerror(error));
}

static pid_t find_fencer(struct fencer_watch *watch)
{
    struct flock lock = {.l_type = F_WRLCK};
    int status = -1;

    if (watch->older_child && waitpid(watch->older_child, NULL, WNOHANG) != 0)
        watch->older_child = 0;
    if (watch->child && waitpid(watch->child, &status, WNOHANG) != 0)
        watch->child = 0;
    /* Only a failure delays the next start, because the node refuses locks during that delay. A
     * fencer also exits to give way to a newer one, which may not have locked the table yet. */
    if (status == 0)
        watch->start_at_ms = 0;
    return fcntl(watch->file, F_GETLK, &lock) == 0 && lock.l_pid > 0 ? lock.l_pid : watch->child;
}

pid_t fencer_watch_ensure(struct fencer_watch *watch)
{
    const pid_t fencer = find_fencer(watch);

    if (fencer || clock_ms() < watch->start_at_ms)
        return fencer;
    fencer_watch_start(watch);
    return watch->child;
}

bool fencer_watch_is_idle(struct fencer_watch *watch)
{
    const pid_t fencer = find_fencer(watch);

    return watch->table->idle_fencer == (uint32_t)fencer;
}

static bool has_work(const struct fence_table *table, uint64_t now_ms)
{
    const struct fence_times times = fence_table_times(table, now_ms);

    if (!table->ended && fence_table_idle_ms(table, now_ms) > 0)
        return false;
    return times.heard_ms + fence_table_count_idle(table) <= times.now_ms ||
           (table->ended &&
            (fence_table_has_live_claims(table) || fence_table_has_exposed_lockfiles(table)));
}

/* Kills the fencer if its round counter has stalled. Only time during which this process was
 * running counts, because the whole machine may have been suspended. */
static void watch_rounds(struct fencer_watch *watch, pid_t fencer, uint64_t now_ms)
{
    const uint32_t rounds = watch->table->rounds;

    if (fencer == watch->watched && rounds == watch->rounds)
        watch->stalled_ms += MIN(now_ms - watch->checked_ms, LIMIT_FENCER_TIMEOUT_MS / 4);
    else
        watch->stalled_ms = 0;
    watch->watched = fencer;
    watch->rounds = rounds;
    watch->checked_ms = now_ms;
    if (!fencer || watch->stalled_ms < LIMIT_FENCER_TIMEOUT_MS ||
        (watch->stalled_ms < LIMIT_HANG_MS && process_is_busy((uint32_t)fencer)))
        return;
    kill(fencer, SIGKILL);
    report_error("the fencer, process %d, has hung for %.1f s, and is killed", (int)fencer,
                 (double)watch->stalled_ms / 1000);
    watch->stalled_ms = 0;
}

bool fencer_watch_check(struct fencer_watch *watch)
{
    const struct fence_table *table = watch->table;

    if (!table || !table->id)
        return false;
    const uint64_t now_ms = clock_ms();
    pid_t fencer = find_fencer(watch);
    const bool is_idle = table->idle_fencer == (uint32_t)fencer;
    /* Once the mount has ended, even an idle fencer has something to do: it must exit. */
    const bool is_needed = (fencer && (!is_idle || table->ended)) || has_work(table, now_ms);
    if (!fencer && (is_needed || (table->rows_end && !table->ended)))
        fencer = fencer_watch_ensure(watch);
    else if (fencer && is_idle && is_needed)
        kill(fencer, FENCER_WAKE_SIGNAL);
    watch_rounds(watch, is_needed ? fencer : 0, now_ms);
    return is_needed;
}

static bool has_trees_to_kill(const struct fence_table *table)
{
    struct fence fence;

    for (uint32_t row = 1; row < table->rows_end; row++)
        if (fence_table_get_live(table, row, &fence) &&
            (fence.cause || fence.kind != FENCE_LOCKFILE))
            return true;
    return false;
}

void fencer_watch_end_mount(struct fencer_watch *watch, enum fence_cause cause)
{
    const uint64_t end_ms = clock_ms() + LIMIT_FENCER_END_MS;

    if (!watch->table)
        return;
    if (!watch->table->ended)
        watch->table->ended = cause;
    /* Wait until the holders are killed and the fencer has started two more rounds. A fencer that
     * is about to exit may not have noticed yet that the mount has ended. */
    const uint32_t rounds = watch->table->rounds;
    while (fencer_watch_check(watch) &&
           (watch->table->rounds - rounds < 2 || has_trees_to_kill(watch->table))) {
        if (clock_ms() > end_ms) {
            report_error(
                "programs may keep running without their locks: the fencer has not killed them");
            return;
        }
        poll(NULL, 0, LIMIT_FENCER_TICK_MS);
    }
}
