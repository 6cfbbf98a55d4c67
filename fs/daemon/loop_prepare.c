/* `lockfsd --prepare`: the steps of `lockfs init` and `lockfs join` in the data directory. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/os/report.h"
#include "loop.h"
#include "loop_internal.h"

static int prepare_init(struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    int error = loop__lock_data(daemon);
    if (error)
        return error;
    error = cluster_load(daemon->data_dir.directory, &daemon->cluster);
    if (error && error != -ENOENT)
        return loop__refuse_unreadable(daemon, error);
    if (!error && cluster->removed)
        return loop__refuse_cluster(
            daemon, -EPERM,
            "this node was removed from its cluster, and can 'lockfs join' again. "
            "For a cluster of its own, stop lockfsd, empty the directory, and "
            "run 'lockfsd --remove-guard MOUNT' first");
    if (!error && !(daemon->data_dir.is_invited && cluster_can_be_left(cluster)))
        return loop__refuse_cluster(
            daemon, -EEXIST,
            "this node has a cluster already, and only needs its daemon: "
            "'systemctl start lockfsd', or without systemd 'lockfsd MOUNT'");
    if (!error)
        return loop__end_invitation(daemon);
    if (daemon->data_dir.has_log)
        return loop__refuse_cluster(daemon, -EBADMSG, "there is a log here, but no file 'cluster'");
    error = loop__begin_cluster(daemon);
    if (error)
        return error;
    error = loop__store_cluster(daemon, cluster);
    return error ? loop__refuse_cluster(daemon, error, strerror(-error))
                 : loop__end_invitation(daemon);
}

/* Whether this is a learner of the invitation's cluster that lacks the key, or has begun to join
 * anew for that reason. */
static bool check_locked_out(struct daemon *daemon, int directory)
{
    const struct cluster *cluster = &daemon->cluster;
    const struct invitation *invitation = &daemon->config->invitation;
    return invitation->number && invitation->cluster == cluster->number && !cluster->removed &&
           cluster_is_learner(cluster) && cluster_can_be_left(cluster) &&
           (data_dir_is_invited(directory) || loop__try_key(daemon) == -ENOKEY);
}

static int check_may_leave(const struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    const struct invitation *invitation = &daemon->config->invitation;
    if (!cluster->removed && cluster->members_count > 1)
        return loop__refuse_cluster(
            daemon, -EEXIST,
            "this node is a member of a cluster already: first 'lockfs member "
            "remove' it. If that cluster is gone, empty the directory");
    if (!cluster->removed && !invitation->number)
        return loop__refuse_cluster(
            daemon, -EINVAL,
            "this node keeps its cluster, since that is not a whole invitation: "
            "'lockfs member add' prints one on a machine of the other cluster");
    if (!cluster->removed && invitation->cluster == cluster->number)
        return loop__refuse_cluster(daemon, -EEXIST,
                                    "this node has made the invitation: use it on another machine");
    return 0;
}

static int leave_cluster(struct daemon *daemon, int directory)
{
    int error = check_locked_out(daemon, directory) ? 0 : check_may_leave(daemon);
    if (error)
        return error;
    error = data_dir_set_invited(directory, true);
    return error ? loop__refuse_cluster(daemon, error, strerror(-error)) : 0;
}

/* A daemon that serves the old cluster may still have the lock of the data directory. */
static int prepare_leave(struct daemon *daemon)
{
    const char *data = daemon->config->data;
    const int directory = open(data, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int error = directory < 0 ? -errno : cluster_load(directory, &daemon->cluster);
    if (!error)
        error = leave_cluster(daemon, directory);
    else if (error != -ENOENT)
        loop__refuse_unreadable(daemon, error);
    else if (directory >= 0 && data_dir_is_invited(directory))
        error = 0; /* another attempt to join may have the lock */
    else if ((error = loop__lock_data(daemon)) == 0 &&
             (error = data_dir_begin_join(&daemon->data_dir, data, daemon->message,
                                          sizeof daemon->message)) != 0)
        report_answer("%s", daemon->message);
    if (directory >= 0)
        close(directory);
    return error;
}

/* Whether the data directory is a member of the invitation's cluster. This needs no lock. */
static bool load_and_check_member(struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    const struct invitation *invitation = &daemon->config->invitation;
    const int directory = open(daemon->config->data, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return false;
    const bool is_it = cluster_load(directory, &daemon->cluster) == 0 && invitation->number &&
                       cluster->number == invitation->cluster && !cluster->removed &&
                       !(data_dir_is_invited(directory) && cluster_can_be_left(cluster));
    close(directory);
    return is_it;
}

static enum exit_code prepare_check(struct daemon *daemon)
{
    const int directory = open(daemon->config->data, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return EXIT_NOT_HELD;
    const bool lacks_key =
        cluster_load(directory, &daemon->cluster) == 0 && check_locked_out(daemon, directory);
    close(directory);
    return lacks_key ? EXIT_REMOVED : load_and_check_member(daemon) ? EXIT_DONE : EXIT_NOT_HELD;
}

/* `lockfs join` and a waiting daemon may try to join at the same time. The command waits for the
 * lock of the data directory; the daemon gives up and tries later. */
static int prepare_join(struct daemon *daemon)
{
    int error;
    while ((error = loop__try_data(daemon)) == -EBUSY) {
        if (load_and_check_member(daemon))
            return 0;
        if (daemon->config->prepare == CONFIG_STEP_TRY)
            return -EHOSTUNREACH;
        uv_sleep(PREDECESSOR_PAUSE_MS);
    }
    return loop__note_data(daemon, error) ? error : loop__find_cluster(daemon);
}

enum exit_code loop_prepare(const struct config *config)
{
    /* The struct is large, and a process that never gets here is not charged with it. */
    static struct daemon *daemon;
    if (!daemon && !(daemon = malloc(sizeof *daemon))) {
        report_error("there is not enough memory");
        return EXIT_UNAVAILABLE;
    }
    memset(daemon, 0, sizeof *daemon); /* a waiting daemon makes one attempt after another */
    daemon->config = config;
    signal(SIGPIPE, SIG_IGN);
    int error = uv_mutex_init(&daemon->cluster_writer.mutex);
    assert(!error);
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
    return error && !daemon->has_joined ? EXIT_UNAVAILABLE : EXIT_DONE;
}
