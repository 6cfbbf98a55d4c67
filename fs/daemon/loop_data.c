/*
 * Opens the data directory at a start, and decides whether this node begins a cluster, joins one,
 * continues in its own, or must not start.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "fs/base/no_cluster.h"
#include "fs/mount/guard.h"
#include "fs/os/report.h"
#include "fs/wire/format.h"
#include "loop_internal.h"

int loop__retry_while_busy(struct daemon *daemon, int (*step)(struct daemon *daemon))
{
    const struct timespec pause = {.tv_nsec = PREDECESSOR_PAUSE_MS * 1000000L};
    int error = step(daemon);
    for (int i = 0; error == -EBUSY && i < PREDECESSOR_PAUSES; i++) {
        nanosleep(&pause, NULL);
        error = step(daemon);
    }
    return error;
}

/* A node that is alone has no peer that would notice the loss of its data. */
static const char not_first[] =
    "lockfsd has been started on this mount point before, so its disk may be lost or not mounted. "
    "A node of a cluster must not start without its data: see lockfs(7). To begin a new cluster of "
    "this node alone, whose tokens begin at 1 again, first run 'lockfsd --remove-guard "
    "MOUNT'";

/* The file `cluster` records that the log was created, so a missing log was lost. */
static const char log_gone[] =
    "the log is gone. This node no longer knows how it has voted, and must not vote again: put the "
    "old data directory back, or see lockfs(7)";
static const char lone_log_gone[] =
    "the log is gone, and with it the last token: put the old data directory back, or "
    "begin a new cluster with an empty one";

static const char not_joined[] =
    "this node was to join a cluster, and has not: use --join or 'lockfs join'. For a cluster of "
    "its own instead, use 'lockfs init' or empty the directory";

static const char outdated[] =
    "what this node has confirmed to the others is missing: this is an older copy, or the disk "
    "loses writes. This node no longer knows how it has voted, and must not vote again: put the "
    "newest data directory back, or see lockfs(7)";

static const char cloned[] =
    "these are the data of a member on another machine. A machine image must have none: empty the "
    "directory, and this machine joins by its invitation. If the disk was only moved here, remove "
    "the file 'original' there";

static const char refused_clone[] = "this is a copy of the data of a learner that was still "
                                    "running: empty the directory, and join by an invitation";

int loop__refuse_cluster(const struct daemon *daemon, int error, const char *why)
{
    report_answer("%s: %s", daemon->config->data, why);
    return error;
}

static int refuse_format(const struct daemon *daemon)
{
    const uint32_t format = daemon->cluster.format;
    const bool is_new = format > format_latest;
    report_answer("%s: these data have format %" PRIu32 ", and lockfsd " LOCKFS_VERSION
                  " knows no format %s %" PRIu32 ": install %s version",
                  daemon->config->data, format, is_new ? "above" : "below",
                  is_new ? format_latest : format_oldest, is_new ? "a newer" : "an older");
    return -EPROTO;
}

/* Returns why an empty data directory must not begin a cluster, or NULL if it may. */
static const char *why_not_new(const struct config *config)
{
    if (config->joins)
        return NULL;
    if (config->no_mount)
        return "a node without a mount begins no cluster: give it the invitation of 'lockfs member "
               "add' by --join or --join-file";
    if (guard_has_served(config->mount_point))
        return not_first;
    return config->waits_for_cluster && !config->prepare ? NO_CLUSTER_REASON : NULL;
}

int loop__begin_cluster(struct daemon *daemon)
{
    const struct config *config = daemon->config;
    struct cluster *cluster = &daemon->cluster;
    const char *why_not = daemon->data_dir.has_log ? NULL : why_not_new(config);
    if (config->joins)
        why_not = "--join: there is a log here, but no file 'cluster': empty the directory";
    if (why_not)
        return loop__refuse_cluster(daemon, -ENOENT, why_not);
    if (!config_check_settings(&config->cluster.settings, daemon->message, sizeof daemon->message))
        return loop__refuse_cluster(daemon, -EINVAL, daemon->message);
    config_get_cluster(config, cluster);
    struct cluster_seed seed;
    if (getrandom(&seed, sizeof seed, 0) < 0)
        return loop__refuse_cluster(daemon, -errno, strerror(errno));
    cluster_begin(cluster, daemon->data_dir.identity, &seed);
    return 0;
}

int loop__store_begun_cluster(struct daemon *daemon)
{
    struct cluster *cluster = &daemon->cluster;
    if (!cluster->is_new)
        return 0;
    cluster->is_new = false;
    if (cluster->id != CLUSTER_FIRST_ID)
        return loop__count_start(daemon);
    int error = loop__store_cluster(daemon, cluster);
    return error ? loop__refuse_cluster(daemon, error, strerror(-error)) : 0;
}

/* Checks the contents of the file `cluster`, and updates them with the addresses of the command
 * line. */
static int continue_cluster(struct daemon *daemon)
{
    struct cluster *cluster = &daemon->cluster;
    static struct cluster before;
    cluster_copy(&before, cluster);
    if (cluster->removed) {
        daemon->exit_code = EXIT_REMOVED;
        return loop__refuse_cluster(daemon, -EPERM, loop__removed);
    }
    if (!config_merge(daemon->config, cluster, daemon->message, sizeof daemon->message))
        return loop__refuse_cluster(daemon, -EINVAL, daemon->message);
    if (daemon->config->joins && daemon->data_dir.is_of_other_machine)
        return loop__refuse_cluster(daemon, -ESTALE, cloned);
    if (cluster->outdated)
        return loop__refuse_cluster(daemon, -EBADMSG,
                                    cluster_is_learner(cluster) ? refused_clone : outdated);
    if (loop__drop_old_log(daemon) != 0)
        return -EIO;
    if (!daemon->data_dir.has_log && !cluster->is_new)
        return loop__refuse_cluster(daemon, -EBADMSG,
                                    cluster->members_count > 1 ? log_gone : lone_log_gone);
    if (cluster_member(cluster, cluster->id)->identity != daemon->data_dir.identity)
        return loop__refuse_cluster(
            daemon, -EBADMSG, "the files 'identity' and 'cluster' are not of one data directory");
    loop__note_invitation(daemon);
    const bool is_unchanged =
        memcmp(&before, cluster,
               (size_t)((char *)&cluster->members[cluster->members_count] - (char *)cluster)) == 0;
    const int error = is_unchanged ? 0 : loop__store_cluster(daemon, cluster);
    return error ? loop__refuse_cluster(daemon, error, strerror(-error)) : 0;
}

int loop__refuse_unreadable(const struct daemon *daemon, int error)
{
    if (error == -EPROTO)
        return refuse_format(daemon);
    return loop__refuse_cluster(
        daemon, error, error == -EBADMSG ? "the file 'cluster' is damaged" : strerror(-error));
}

int loop__end_invitation(struct daemon *daemon)
{
    const int error = data_dir_set_invited(daemon->data_dir.directory, false);
    daemon->data_dir.is_invited = error != 0;
    return error ? loop__refuse_cluster(daemon, error, strerror(-error)) : 0;
}

/* Joins again after a removal. If the invitation is refused, the daemon exits with EXIT_REMOVED,
 * because a restart would not help. A service with --wait-for-cluster is the exception: its next
 * start reads the invitation again, and waits for a valid one. */
static int join_anew(struct daemon *daemon)
{
    int error = data_dir_set_invited(daemon->data_dir.directory, true);
    if (error)
        return loop__refuse_cluster(daemon, error, strerror(-error));
    daemon->data_dir.is_invited = true;
    error = loop__join(daemon);
    if ((error == -ENOKEY || error == -EKEYREJECTED) && !daemon->config->waits_for_cluster) {
        daemon->exit_code = EXIT_REMOVED;
        return loop__refuse_cluster(daemon, error, loop__removed);
    }
    if (!error)
        error = loop__end_invitation(daemon);
    return error ? error : continue_cluster(daemon);
}

/* A learner gives up its place only if no member accepts its key, and a member admits it as a new
 * node. */
static int join_if_locked_out(struct daemon *daemon)
{
    const uint64_t former_id = daemon->cluster.id;
    const int answer = loop__try_key(daemon);
    daemon->has_good_key = answer == 0;
    if (answer != -ENOKEY)
        return 0;
    const int error = daemon->config->invitation.number ? loop__join(daemon) : answer;
    if (error)
        return loop__refuse_cluster(daemon, error, loop__lacks_key);
    report_warning("this machine lacked the key, and has joined anew. Unless it was ephemeral, run "
                   "'lockfs member remove %" PRIu64 "' on a voter, for its former place",
                   former_id);
    return 0;
}

int loop__find_cluster(struct daemon *daemon)
{
    const struct data_dir *data_dir = &daemon->data_dir;
    int error = cluster_load(data_dir->directory, &daemon->cluster);
    if (error && error != -ENOENT)
        return loop__refuse_unreadable(daemon, error);
    if (!error && daemon->cluster.removed)
        return daemon->config->invitation.number ? join_anew(daemon) : continue_cluster(daemon);
    const bool is_joining =
        data_dir->is_invited && (error || cluster_can_be_left(&daemon->cluster));
    if (is_joining && !error && cluster_is_learner(&daemon->cluster))
        error = join_if_locked_out(daemon);
    else if (daemon->config->joins && (is_joining || (error && !data_dir->has_log)))
        error = loop__join(daemon);
    else if (is_joining)
        return loop__refuse_cluster(daemon, -ENOENT, not_joined);
    else if (error)
        return loop__begin_cluster(daemon);
    if (!error && data_dir->is_invited)
        error = loop__end_invitation(daemon);
    return error ? error : continue_cluster(daemon);
}

int loop__try_data(struct daemon *daemon)
{
    if (daemon->inherits)
        return data_dir_inherit(daemon->config->data, daemon->inherited.data_lock, daemon->message,
                                sizeof daemon->message, &daemon->data_dir);
    return data_dir_open(daemon->config->data, why_not_new(daemon->config), daemon->message,
                         sizeof daemon->message, &daemon->data_dir);
}

int loop__note_data(struct daemon *daemon, int error)
{
    if (error)
        report_answer("%s", daemon->message);
    else if (daemon->config->prepare)
        data_dir_erase_pid(&daemon->data_dir);
    daemon->data_dir_is_open = !error;
    return error;
}

int loop__lock_data(struct daemon *daemon)
{
    return loop__note_data(daemon, loop__retry_while_busy(daemon, loop__try_data));
}

int loop__open_data(struct daemon *daemon)
{
    int error = loop__lock_data(daemon);
    if (error)
        return error;
    error = loop__find_cluster(daemon);
    daemon->cluster.is_copy = daemon->data_dir.is_copy;
    daemon->participation.state = daemon->data_dir.is_rolled_back ? PARTICIPATION_COPY_CATCHES_UP
                                  : daemon->data_dir.is_copy      ? PARTICIPATION_COPY_ASKS
                                                                  : PARTICIPATION_ORIGINAL;
    if (!error && daemon->cluster.id == CLUSTER_FIRST_ID && !daemon->data_dir.has_log)
        report_info("%s is new: this node begins a cluster of its own, whose tokens begin "
                    "at 1. Its locks exclude only the machines that join it",
                    daemon->config->data);
    return error;
}
