/* Tells a waiting user who holds the lock, or why the node cannot grant it. */
#include "who.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "rows.h"

/* Returns why the node grants no locks, or NULL if no reason is known. */
static const char *find_problem(const struct lock_path *lock_path)
{
    struct node_status status;

    lock_path_read_status(lock_path, &status);
    return explain_state(status.state);
}

/* Describes the lock, after the words `if_free` if it has no holder. Returns 0 or a negative errno.
 */
static int find_holders(const struct lock_path *lock_path, const char *if_free, char *ret_text,
                        size_t size)
{
    struct lock_path lock = *lock_path;
    struct rows holders;
    struct rows waiters;

    if (!lock.unlimited)
        lock.file[0] = '\0'; /* read the whole lock: claims on all files count against its limit */
    const int error = rows_read_both(&lock, &holders, &waiters);
    if (error == 0) {
        struct presence presence = {.type = NULL};
        if (holders.count == 0)
            presence = lock_path_presence(&lock);
        char state[ROWS_WORDS_BYTES];
        rows_describe(&holders, &waiters, &presence, state, sizeof state);
        snprintf(ret_text, size, "%s%s", holders.count == 0 ? if_free : "", state);
        /* If the holder has exited, refer the user to `lockfs status` instead of searching for the
         * processes that still have the file open. On a busy machine, that search takes longer than
         * `lockfs run` waits for this message. */
        size_t used = strlen(ret_text);
        if (holders.count > 0 && holders.rows[0].ended && !row_is_lockfile(holders.rows))
            snprintf(ret_text + used, size - used, "; 'lockfs status' shows who has the file open");
    }
    rows_free(&waiters);
    rows_free(&holders);
    return error;
}

void who_describe(const struct lock_path *lock_path, char *ret_text, size_t size)
{
    const char *problem = find_problem(lock_path);
    const int error = problem == NULL ? find_holders(lock_path, "", ret_text, size) : 0;

    if (problem != NULL || error != 0)
        snprintf(ret_text, size, "%s", problem != NULL ? problem : explain(-error));
}

bool who_print_lasting(const char *words, const struct lock_path *lock_path)
{
    const struct rows none = {.text = NULL};
    const struct presence presence = {.type = NULL};
    char text[ROWS_WORDS_BYTES];
    struct rows holders;

    if (rows_read_holders(lock_path, &holders) != 0)
        return false;
    const bool found = rows_find_lasting(&holders) != NULL;
    if (found) {
        rows_describe(&holders, &none, &presence, text, sizeof text);
        print_message("%s: %s", words, text);
    }
    rows_free(&holders);
    return found;
}

int who_print(const char *words, const struct lock_path *lock_path, enum who_detail detail)
{
    char text[ROWS_WORDS_BYTES];
    const char *problem = find_problem(lock_path);

    if (problem != NULL)
        return print_fatal(EXIT_UNAVAILABLE, "%s: %s", words, problem);
    if (detail != WHO_ALL) {
        while (!who_print_lasting(words, lock_path) && detail == WHO_LASTING_LATER)
            sleep(REPORT_AGAIN_MS / 1000);
        return EXIT_NOT_ACQUIRED;
    }
    /* The holder may have gone by now, and "free" alone would not explain the refusal. */
    int error = find_holders(lock_path, "was held a moment ago, and is now ", text, sizeof text);
    if (error != 0)
        return print_errno(words, -error);
    return print_fatal(EXIT_NOT_ACQUIRED, "%s: %s", words, text);
}

pid_t who_print_in_child(const char *words, const struct lock_path *lock_path,
                         enum who_detail detail)
{
    sigset_t none;
    const pid_t pid = child_fork_tied(SIGKILL);

    if (pid != 0)
        return pid;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    _exit(who_print(words, lock_path, detail));
}
