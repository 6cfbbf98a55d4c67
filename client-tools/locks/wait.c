/* lockfs wait: polls until nobody holds the lock, without acquiring it. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "client-tools/control/lock_path.h"
#include "client-tools/control/nesting.h"
#include "client-tools/control/rows.h"
#include "client-tools/control/who.h"
#include "client-tools/subcommands.h"
#include "fs/lockfs.h"

static const struct option_row option_rows[] = {
    {"timeout", 'w', "TIME", "wait at most TIME, such as 10s; with 0, only check",
     .take = option_take_duration},
    {0},
};

const struct syntax wait_syntax = {
    .usage = "Usage: lockfs wait [--timeout TIME] LOCK\n"
             "Wait until LOCK is free, without taking it. Someone else may take it right\n"
             "afterwards, so use 'lockfs run' for a command that needs the lock.\n",
    .options = option_rows,
    .notes = "Example: lockfs wait --timeout 10m /locks/backup.lock\n"
             "\n"
             "Exit status: 0 free, 64 usage error, 66 no such lock, 69 lockfs unavailable,\n"
             "75 still held after the timeout, 77 permission denied.\n",
    .argument = "lock",
};

/* Each check costs a round trip to the leader, so the pause between checks doubles up to a
 * limit. */
enum { PAUSE_MS_MIN = 20, PAUSE_MS_MAX = 500 };

/* Calls F_GETLK on the file, to make the cluster drop an expired claim. When a node is down, its
 * claim on an ordinary file remains beyond the TTL until somebody asks for the lock, and F_GETLK
 * counts as asking. */
static void ask_for(const char *path)
{
    struct flock whole = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    const int file = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (file < 0)
        return;
    fcntl(file, F_GETLK, &whole);
    close(file);
}

/* Returns the number of lines in `holders` for this lock, or a negative errno. */
static int count_holders(const struct lock_path *lock_path)
{
    struct rows rows;
    int error = rows_read(lock_path, "holders", &rows);

    if (error != 0)
        return error;
    int count = rows.count < INT_MAX ? (int)rows.count : INT_MAX;
    rows_free(&rows);
    return count;
}

/* Checks whether an ancestor of this process holds the lock. The file is opened only for the
 * duration of the check, because an open descriptor would keep some files from disappearing. */
static enum nesting_verdict check_nesting(const struct lock_path *lock_path,
                                          struct nesting *nesting)
{
    nesting->fd =
        lock_path_open(lock_path, lock_path->file[0] ? lock_path->file : "holders", O_NONBLOCK);
    if (nesting->fd < 0)
        return NESTING_NONE;
    const enum nesting_verdict verdict = nesting_check(nesting);
    close(nesting->fd);
    return verdict;
}

static int wait_until_free(const char *path, const struct lock_path *lock_path, int64_t end_ms)
{
    int64_t pause_ms = PAUSE_MS_MIN;
    int64_t report_ms = now_ms() + REPORT_FIRST_MS;
    struct nesting nesting = {.flags = LOCKFS_NESTING_ALONE, .process = getpid()};
    enum nesting_verdict verdict = NESTING_BLOCKED;

    for (;;) {
        int count = count_holders(lock_path);
        if (count > 0 && lock_path->file[0]) {
            ask_for(path);
            count = count_holders(lock_path);
        }
        have_answers();
        int64_t left_ms = end_ms - now_ms();
        /* Like flock(2), keep waiting while there is no quorum. */
        if (count < 0 && (count != -ETIMEDOUT || left_ms <= 0))
            return print_errno(path, -count);
        if (count == 0)
            return 0;
        if (left_ms <= 0) {
            who_print_lasting(path, lock_path);
            return EXIT_NOT_ACQUIRED;
        }
        if (verdict == NESTING_BLOCKED && pause_ms >= NESTING_CHECK_MS)
            verdict = check_nesting(lock_path, &nesting);
        if (verdict == NESTING_ENDLESS) {
            print_message("%s: " NESTING_HELD, path);
            return end_ms == INT64_MAX ? EXIT_USAGE : EXIT_NOT_ACQUIRED;
        }
        if (now_ms() >= report_ms) {
            char words[PATH_MAX + 32];
            snprintf(words, sizeof words, "waiting for %s", path);
            report_ms = now_ms() + REPORT_AGAIN_MS;
            if (isatty(STDERR_FILENO))
                who_print(words, lock_path, WHO_ALL);
            else if (count > 0 && who_print_lasting(words, lock_path))
                report_ms = INT64_MAX;
        }
        pause_ms = pause_ms < left_ms ? pause_ms : left_ms;
        pause_for(pause_ms);
        pause_ms = 2 * pause_ms < PAUSE_MS_MAX ? 2 * pause_ms : PAUSE_MS_MAX;
    }
}

int wait_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct lock_path lock_path;
    int64_t timeout_ms = -1;
    const int code = syntax_parse(&wait_syntax, argc, argv, &timeout_ms);

    if (code >= 0)
        return code;
    const int64_t end_ms = timeout_ms < 0 ? INT64_MAX : now_ms() + timeout_ms;
    if (lock_path_find(argv[optind], &lock_path, &failure) != 0 ||
        lock_path_refuse_reserved(argv[optind], &lock_path, &failure) != 0 ||
        lock_path_refuse_many(argv[optind], &lock_path, &failure) != 0)
        return failure_print(&failure);
    return wait_until_free(argv[optind], &lock_path, end_ms);
}
