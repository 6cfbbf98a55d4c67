/* `lockfsd --prepare`: the steps of `lockfs init` and `lockfs join` in the data directory. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "fs/os/report.h"
#include "loop.h"
#include "loop_internal.h"

static int prepare_init(struct daemon *daemon)
{
    const int error = loop__lock_data(daemon);
    return error ? error : loop__start_membership(daemon, MEMBERSHIP_BEGIN);
}

/* Opens the data directory without its lock, which a running daemon may have. Returns 0 or a
 * negative errno. */
static int peek_at_data(struct daemon *daemon)
{
    const int directory = open(daemon->config->data, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return -errno;
    daemon->data_dir = (struct data_dir){
        .directory = directory, .lock_file = -1, .is_invited = data_dir_is_invited(directory)};
    return 0;
}

static int prepare_leave(struct daemon *daemon)
{
    const char *data = daemon->config->data;
    int error = peek_at_data(daemon);
    if (!error) {
        error = loop__start_membership(daemon, MEMBERSHIP_LEAVE);
        data_dir_close(&daemon->data_dir);
    } else if (error != -ENOENT) {
        report_answer("%s: %s", data, strerror(-error));
    }
    if (error != -ENOENT)
        return error;
    if (daemon->data_dir.is_invited)
        return 0; /* another attempt to join may have the lock */
    error = loop__lock_data(daemon);
    if (error)
        return error;
    error = data_dir_begin_join(&daemon->data_dir, data, daemon->message, sizeof daemon->message);
    if (error)
        report_answer("%s", daemon->message);
    return error;
}

static bool check_joined(struct daemon *daemon)
{
    if (peek_at_data(daemon) != 0)
        return false;
    const bool has_joined = membership_check_joined(daemon->membership);
    data_dir_close(&daemon->data_dir);
    return has_joined;
}

static enum exit_code prepare_check(struct daemon *daemon)
{
    if (peek_at_data(daemon) != 0)
        return EXIT_NOT_HELD;
    const bool lacks_key = loop__start_membership(daemon, MEMBERSHIP_CHECK_KEY) == -ENOKEY;
    data_dir_close(&daemon->data_dir);
    return lacks_key ? EXIT_REMOVED : check_joined(daemon) ? EXIT_DONE : EXIT_NOT_HELD;
}

/* `lockfs join` and a waiting daemon may try to join at the same time. The command waits for the
 * lock of the data directory; the daemon gives up and tries later. */
static int prepare_join(struct daemon *daemon)
{
    const bool only_tries = daemon->config->prepare == CONFIG_STEP_TRY;
    int error;
    while ((error = loop__try_data(daemon)) == -EBUSY) {
        if (check_joined(daemon))
            return 0;
        if (only_tries)
            return -EHOSTUNREACH;
        uv_sleep(PREDECESSOR_PAUSE_MS);
    }
    if (loop__note_data(daemon, error) != 0)
        return error;
    return loop__start_membership(daemon, only_tries ? MEMBERSHIP_TRY_JOIN : MEMBERSHIP_JOIN);
}

enum exit_code loop_prepare(const struct config *config)
{
    struct daemon *daemon = &(struct daemon){.config = config};
    int error;
    signal(SIGPIPE, SIG_IGN);
    if (!loop__init_membership(daemon))
        return EXIT_UNAVAILABLE;
    if (config->prepare == CONFIG_STEP_CHECK)
        return prepare_check(daemon);
    if (config->prepare == CONFIG_STEP_INIT)
        error = prepare_init(daemon);
    else if (config->prepare == CONFIG_STEP_LEAVE)
        error = prepare_leave(daemon);
    else
        error = prepare_join(daemon);
    if (daemon->data_dir_is_open)
        data_dir_close(&daemon->data_dir);
    if (error == -EHOSTUNREACH)
        return LOOP_TRY_AGAIN;
    /* A node that was admitted is a member, even if a later check has failed. */
    return error && !membership_has_joined(daemon->membership) ? EXIT_UNAVAILABLE : EXIT_DONE;
}
