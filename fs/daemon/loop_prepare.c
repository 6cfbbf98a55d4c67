/*
 * Implements `lockfsd --prepare STEP`, through which `lockfs init` and `lockfs join` modify the
 * data directory.
 */
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "fs/io/store/cluster_file.h"
#include "loop.h"
#include "loop_internal.h"

/* Opens the data directory without locking it, since a running daemon may hold the lock. Returns 0
 * or a negative errno. */
static int peek_at_data(struct daemon *daemon)
{
    const int error = data_dir_peek(daemon->config->data, daemon->message, sizeof daemon->message,
                                    &daemon->data_dir);
    return !error && daemon->data_dir.directory < 0 ? -ENOENT : error;
}

/* Whether the node can still go back to its previous cluster: a replacement of its data has begun,
 * but the previous cluster's data is still intact. */
static bool can_return(const struct data_dir *data_dir)
{
    static struct cluster previous;

    return data_dir->is_replacing && cluster_load(data_dir->directory, &previous) == 0 &&
           !previous.removed;
}

static const char *why_no_init(const struct config *config)
{
    if (config->join_token.number)
        return "this machine is configured to join a cluster; to start one instead, remove the "
               "join token from the options of lockfsd";
    return config->no_mount
               ? "a node with the option no-mount cannot start a cluster; use 'lockfs join'"
               : NULL;
}

static enum exit_code prepare_init(struct daemon *daemon)
{
    struct data_dir *data_dir = &daemon->data_dir;
    bool returns = false;

    if (peek_at_data(daemon) == 0) {
        returns = can_return(data_dir);
        data_dir_close(data_dir);
    }
    if (!returns && why_no_init(daemon->config))
        return report_fatal(EXIT_UNAVAILABLE, "%s", why_no_init(daemon->config));
    if (loop__lock_data(daemon) != 0 ||
        (!returns && loop__start_membership(daemon, MEMBERSHIP_BEGIN) != 0))
        return EXIT_UNAVAILABLE;
    int error = data_dir_set_invited(data_dir->directory, false);
    if (!error)
        error = data_dir_end_replacing(data_dir);
    if (error)
        report_answer("%s: %s", daemon->config->data, strerror(-error));
    return error ? EXIT_UNAVAILABLE : returns ? EXIT_CLUSTER_KEPT : EXIT_DONE;
}

static int prepare_leave(struct daemon *daemon)
{
    const char *data = daemon->config->data;
    int error = peek_at_data(daemon);
    if (!error) {
        error = loop__start_membership(daemon, MEMBERSHIP_LEAVE);
        data_dir_close(&daemon->data_dir);
    } else if (error != -ENOENT) {
        report_answer("%s", daemon->message);
    }
    if (error != -ENOENT)
        return error;
    if (daemon->data_dir.is_invited)
        /* The data directory is already marked for a join. Return without locking it, because
         * another join attempt may be holding the lock. */
        return 0;
    error = loop__lock_data(daemon);
    if (error)
        return error;
    error = data_dir_begin_join(&daemon->data_dir, data, daemon->message, sizeof daemon->message);
    if (error)
        report_answer("%s%s", daemon->message,
                      error == -EBADMSG ? "; run 'lockfs join --force'" : "");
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

/* Locks the data directory and joins the cluster. `lockfs join` and a daemon that is waiting for a
 * cluster may try this at the same time. If the directory is already locked, `lockfs join` waits,
 * whereas the daemon gives up and tries again later. */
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
    if (daemon->data_dir.is_replacing && only_tries)
        return -EHOSTUNREACH;
    if (daemon->data_dir.is_replacing) {
        /* Note that a join has begun. `--prepare leave` normally does so, but `lockfs join --force`
         * skips that step. */
        daemon->data_dir.is_invited = true;
        fencer_link_end_old_cluster(daemon->config, daemon->data_dir.directory);
    }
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
        return prepare_init(daemon);
    if (config->prepare == CONFIG_STEP_LEAVE)
        error = prepare_leave(daemon);
    else
        error = prepare_join(daemon);
    if (daemon->data_dir_is_open)
        data_dir_close(&daemon->data_dir);
    if (error == -EHOSTUNREACH)
        return LOOP_TRY_AGAIN;
    /* Report success if the node was admitted, even if a later check has failed: it is a member
     * now. */
    return error && !membership_has_joined(daemon->membership) ? EXIT_UNAVAILABLE : EXIT_DONE;
}
