/*
 * lockfs restore and lockfs recover: turn this node into a new single-node cluster that replaces a
 * lost one. `restore` starts from a backup, and `recover` from the node's own data. The daemon is
 * made to wait while fs/daemon/restore.c rewrites the data directory.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/control/member_list.h"
#include "client-tools/control/node_status.h"
#include "client-tools/subcommands.h"
#include "fs/base/defaults.h"
#include "replace_data.h"

struct options {
    const char *mount; /* NULL means the mount point of the system service */
    bool is_confirmed;
    bool others_stopped;
    bool ignores_clock;
};

static const struct option_row rows[] = {
    {"others-stopped", 0, NULL, "all other nodes and their lock holders have stopped",
     SETS_FLAG(struct options, others_stopped)},
    {"ignore-clock", 0, NULL, "go ahead although tokens will be ahead of the clock",
     SETS_FLAG(struct options, ignores_clock)},
    {YES_OPTION, SETS_FLAG(struct options, is_confirmed)},
    {"mount", 0, "DIR", "the mount point of lockfsd (default " DEFAULT_MOUNT ")",
     SETS_STRING(struct options, mount)},
    {0},
};

static const char notes[] =
    "The command says what will be lost, and asks before it changes anything. If it\n"
    "is interrupted, run it again. Without --others-stopped, the new cluster grants\n"
    "no locks for an hour. A quorum of the old cluster must never run again.\n"
    "Exit status: 0 done, 64 wrong usage, 69 refused or failed, 77 not root.\n";

const struct syntax restore_syntax = {
    .usage = "Usage: lockfs restore [options] FILE\n"
             "Starts a new cluster on this machine from a file that 'lockfs backup' wrote.\n"
             "Use it when no node has survived.\n",
    .options = rows,
    .notes = notes,
    .argument = "backup file",
};

const struct syntax recover_syntax = {
    .usage = "Usage: lockfs recover [options]\n"
             "Starts a new cluster from the data of this node. Use it on one surviving node\n"
             "when half of the voters or more are lost for good.\n",
    .options = rows,
    .notes = notes,
};

/* Returns the name of another node that is connected to this one, or NULL. */
static const char *find_running_node(const struct member_list *members)
{
    for (const struct member *row = members->rows; row < members->rows + members->count; row++)
        if (row->state != STATE_SELF && row->state != STATE_UNKNOWN && !member_is_down(row))
            return row->name;
    return NULL;
}

/* Whether this node sees a leader and a quorum. Knowing a leader is not enough: a learner or spare
 * starts no election, so it keeps reporting a leader that is gone. */
static bool sees_quorum(const struct node_status *status, const struct member_list *members)
{
    size_t voters = 0;
    size_t down = 0;

    for (const struct member *row = members->rows; row < members->rows + members->count; row++) {
        voters += row->role == ROLE_VOTER;
        down += row->role == ROLE_VOTER && member_is_down(row);
    }
    return status->leader[0] && (down == 0 || 2 * down < voters);
}

/* Checks that the old cluster has stopped, as far as this node can see. Prints a message and
 * returns false if another node is running, and either the cluster still has a quorum or the user
 * gave --others-stopped. A node that has only just stopped may still be listed, so the check is
 * retried briefly. */
static bool is_old_cluster_gone(const struct local_daemon *daemon, const struct options *options)
{
    const int64_t began_ms = now_ms();
    static struct member_list members;
    struct node_status status;
    bool has_quorum;
    const char *other;

    do {
        node_status_read(daemon->mount, &status);
        if (member_list_read(daemon->mount, &members) != 0)
            return true; /* a daemon that is absent or waiting knows nothing of other nodes */
        has_quorum = sees_quorum(&status, &members);
        other = find_running_node(&members);
        if (!other || (!has_quorum && !options->others_stopped))
            return true;
        pause_for(DAEMON_POLL_MS);
    } while (now_ms() - began_ms < DAEMON_MEMBER_MS);
    if (has_quorum)
        print_message(
            "the cluster of this node has a quorum, and a second cluster would grant the "
            "same locks. To replace it anyway, first stop lockfsd on %s and all other nodes",
            other);
    else
        print_message("--others-stopped is not true: lockfsd is running on %s. Stop it, or leave "
                      "that option out",
                      other);
    return false;
}

static int print_next_steps(const struct local_daemon *daemon, bool was_done)
{
    struct node_status status;

    node_status_read(daemon->mount, &status);
    puts(was_done ? "This node has already been recovered, and is a single-node cluster."
                  : "This node is now a new single-node cluster.");
    if (status.quarantine_ms)
        printf("It grants no locks for %d minutes, because an old node may still hold one.\n"
               "Once all old nodes have stopped or joined, you can end this quarantine:\n"
               "    lockfs set --cluster --mount %s quarantine=0\n",
               (int)((status.quarantine_ms + 59999) / 60000), daemon->mount);
    else
        printf("It grants locks in %s.\n", daemon->mount);
    puts("For each other node, run 'lockfs member add' here, with --learner for a learner.\n"
         "Then run 'lockfs join --force JOIN_TOKEN' on that node. If its lockfsd was started\n"
         "by hand and has stopped as removed, start it again with '--join JOIN_TOKEN' instead.");
    return finish_output();
}

/* Implements `lockfs recover` and `lockfs restore`, which make this node a new single-node cluster.
 * `source` is the lockfsd option that selects the data: "--recover" or "--restore=FILE". Returns
 * the exit code. */
static int replace_cluster(const char *source, const struct options *options)
{
    static struct local_daemon daemon;
    const char **option = daemon.step_options;
    struct failure failure;

    if (local_daemon_find(options->mount, &daemon, &failure) != 0)
        return failure_print(&failure);
    have_answers();
    if (!daemon.mount[0])
        return print_fatal(
            EXIT_UNAVAILABLE,
            "a node without a mount cannot add other nodes. Remove 'no-mount' from its "
            "options, stop lockfsd, and repeat this command");
    *option++ = source;
    if (options->others_stopped)
        *option++ = "--others-stopped";
    if (options->ignores_clock)
        *option = "--ignore-clock";
    if (!is_old_cluster_gone(&daemon, options))
        return EXIT_UNAVAILABLE;
    const int answer = replace_data_ask(&daemon, "", options->is_confirmed);
    if (answer != EXIT_CLUSTER_KEPT) {
        /* Check again, since the other nodes may have come back while the confirmation prompt was
         * open. */
        if (answer != 0 || !is_old_cluster_gone(&daemon, options) || !replace_data_begin(&daemon))
            return EXIT_UNAVAILABLE;
        if (local_daemon_prepare(&daemon, "replace", "", 0) != 0)
            return print_fatal(EXIT_UNAVAILABLE, "this command has not finished; run it again");
    }
    if ((daemon.state == DAEMON_ABSENT && !local_daemon_start(&daemon)) ||
        !local_daemon_reaches_leader(&daemon, DAEMON_LEADER_MS))
        return local_daemon_report_absence(&daemon, "this node has its new cluster");
    return print_next_steps(&daemon, answer == EXIT_CLUSTER_KEPT);
}

int restore_main(int argc, char *argv[])
{
    static char source[PATH_MAX + 16] = "--restore=";
    struct options options = {.mount = NULL};
    struct stat file;

    const int code = syntax_parse(&restore_syntax, argc, argv, &options);
    if (code >= 0)
        return code;
    /* lockfsd reads the backup twice, from another working directory, so it needs a regular file
     * and an absolute path. */
    const char *path = argv[optind];
    if (stat(path, &file) == 0 && !S_ISREG(file.st_mode))
        return refuse_usage(argv[0], "%s: the backup must be a regular file", path);
    if (!realpath(path, source + strlen(source)))
        return print_fatal(EXIT_UNAVAILABLE, "cannot read the backup %s: %s", path,
                           strerror(errno));
    return replace_cluster(source, &options);
}

int recover_main(int argc, char *argv[])
{
    struct options options = {.mount = NULL};

    const int code = syntax_parse(&recover_syntax, argc, argv, &options);
    if (code >= 0)
        return code;
    if (optind < argc)
        return refuse_usage(argv[0], "unexpected argument '%s'", argv[optind]);
    return replace_cluster("--recover", &options);
}
