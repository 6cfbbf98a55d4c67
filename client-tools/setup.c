/*
 * lockfs init and lockfs join: give this machine its cluster (rule B8).
 *
 * `lockfsd --prepare` changes the data directory, with the options of the daemon that serves the
 * mount point. A daemon that waits for a cluster notices that by itself. So nothing has to be
 * undone if this command is killed: the mount refuses until the data directory has a cluster.
 */
#include <errno.h>
#include <getopt.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "fs/base/no_cluster.h"
#include "local_daemon.h"
#include "tool.h"

static const char init_help[] =
    "Usage: lockfs init [--mount DIR]\n"
    "Begins a new cluster of this machine alone. Run it on the first machine only:\n"
    "the others use 'lockfs join'. After a failed join, it returns to the cluster\n"
    "that this machine had before, if there was one.\n"
    "\n"
    "      --mount DIR  where lockfsd waits for a cluster (default " SERVICE_MOUNT ")\n"
    "  -h, --help       print this, and exit\n"
    "\n"
    "Exit status: 0 done, 64 wrong usage, 69 refused or failed, 77 not root.\n";

static const char join_help[] =
    "Usage: lockfs join [options] INVITATION\n"
    "Lets this machine join the cluster in which 'lockfs member add' has printed\n"
    "INVITATION; '-' reads it from standard input. If that fails, the machine grants\n"
    "no locks until a join or 'lockfs init' succeeds. A cluster of this machine alone\n"
    "is given up, unless a lock is held.\n"
    "\n"
    "  -w, --timeout TIME  give up if not admitted in this time (default 60s)\n"
    "      --mount DIR     where lockfsd waits for a cluster (default " SERVICE_MOUNT ")\n"
    "  -h, --help          print this, and exit\n"
    "\n"
    "Exit status: 0 joined, 64 wrong usage, 69 refused or failed, 77 not root.\n";

enum {
    ADMISSION_MS_DEFAULT = 60 * 1000,
    /* How long the daemon may take to find a leader, once the data directory has a cluster. */
    LEADER_MS = 30 * 1000,
    /* A daemon that still waits after this time has read other options, and is reloaded. */
    NOTICE_MS = 2000,
};

struct options {
    const char *mount;
    int64_t timeout_ms;
};

/* Returns an exit code, or -1 if the command goes on. */
static int parse(int argc, char *argv[], bool joins, struct options *options)
{
    static const struct option known[] = {{"timeout", required_argument, NULL, 'w'},
                                          {"mount", required_argument, NULL, 'm'},
                                          {"help", no_argument, NULL, 'h'},
                                          {NULL, 0, NULL, 0}};
    int option;

    *options = (struct options){.mount = SERVICE_MOUNT, .timeout_ms = ADMISSION_MS_DEFAULT};
    while ((option = getopt_long(argc, argv, joins ? "w:h" : "h", known + !joins, NULL)) != -1) {
        if (option == 'm')
            options->mount = optarg;
        else if (option != 'w')
            return help_or_usage_error(option, joins ? join_help : init_help, argv[0]);
        else if (!parse_duration("--timeout", optarg, &options->timeout_ms))
            return usage_error(argv[0]);
    }
    if (argc - optind == (joins ? 1 : 0))
        return -1;
    if (joins)
        tell("one invitation is needed: 'lockfs member add' prints it on a machine of the cluster");
    else
        tell("unexpected argument '%s'", argv[optind]);
    return usage_error(argv[0]);
}

static bool reaches_leader(const struct local_daemon *daemon)
{
    const struct timespec pause = {.tv_nsec = 50 * 1000000L};
    const int64_t began_ms = now_ms();
    bool has_reloaded = false;
    char value[64];

    while (now_ms() - began_ms < LEADER_MS) {
        local_daemon_status(daemon, "leader", value, sizeof value);
        if (strcmp(value, "-") != 0)
            return true;
        local_daemon_status(daemon, "state", value, sizeof value);
        if (!has_reloaded && now_ms() - began_ms > NOTICE_MS &&
            strcmp(value, NO_CLUSTER_STATE) == 0)
            has_reloaded = local_daemon_reload(daemon);
        nanosleep(&pause, NULL);
    }
    return false;
}

/* A daemon lays no guard over a directory that has files in it. */
static void warn_if_unguarded(const struct local_daemon *daemon)
{
    struct statfs filesystem;

    if (statfs(daemon->mount, &filesystem) == 0 && filesystem.f_type != FUSE_SUPER_MAGIC &&
        access(daemon->mount, W_OK) == 0)
        tell("%s is a plain directory: locks in it exclude no other machine", daemon->mount);
}

int init_main(int argc, char *argv[])
{
    static struct local_daemon daemon;
    struct options options;
    struct failure failure;

    const int code = parse(argc, argv, false, &options);
    if (code >= 0)
        return code;
    if (local_daemon_find(options.mount, &daemon, &failure) != 0)
        return failure_tell(&failure);
    have_answers();
    if (daemon.state == DAEMON_SERVES) {
        tell("this machine belongs to a cluster already: 'lockfs member' shows it");
        return EXIT_UNAVAILABLE;
    }
    if (local_daemon_prepare(&daemon, "init", "", 0) != 0)
        return EXIT_UNAVAILABLE;
    if ((daemon.state == DAEMON_ABSENT && !local_daemon_start(&daemon)) ||
        !reaches_leader(&daemon)) {
        tell("this machine has its cluster, but lockfsd does not serve %s: its log says why",
             daemon.mount);
        warn_if_unguarded(&daemon);
        return EXIT_UNAVAILABLE;
    }
    printf("This machine is a cluster of its own, and grants locks in %s.\n"
           "'lockfs member add' invites other machines.\n",
           daemon.mount);
    return finish_output();
}

/* Why a daemon that serves must not be stopped for a join; NULL: it may. */
static const char *why_it_stays(const struct local_daemon *daemon)
{
    char path[PATH_MAX + 32];
    char claims[32];
    char *members = NULL;

    snprintf(path, sizeof path, "%s/.lockfs/members", daemon->mount);
    if (read_whole_file(path, &members) < 0)
        return "lockfsd does not say who its members are";
    const bool is_alone = strchr(members, '\n') == strrchr(members, '\n');
    free(members);
    if (!is_alone)
        return "this machine is a member of a cluster already, which 'lockfs member' shows. Before "
               "it can join another one, 'lockfs member remove' must remove it from that";
    local_daemon_status(daemon, "claims", claims, sizeof claims);
    if (strcmp(claims, "0") != 0)
        return "this machine is a cluster of its own, and locks are held: see 'lockfs ls'";
    if (daemon->has_relative_paths)
        return "lockfsd was started with a relative path: stop it, and use 'lockfsd --join'";
    return NULL;
}

/* Every user of the machine can read the command line, so the invitation is wiped from it. */
static void take_invitation(char *argument, char *ret_text, size_t size)
{
    if (strcmp(argument, "-") != 0)
        snprintf(ret_text, size, "%s", argument);
    else if (!fgets(ret_text, (int)size, stdin))
        ret_text[0] = '\0';
    memset(argument, 'x', strlen(argument));
}

int join_main(int argc, char *argv[])
{
    static struct local_daemon daemon;
    struct options options;
    struct failure failure;
    char invitation[PIPE_BUF];

    const int code = parse(argc, argv, true, &options);
    if (code >= 0)
        return code;
    if (strcmp(argv[optind], "-") == 0)
        have_answers(); /* somebody may be typing the invitation */
    take_invitation(argv[optind], invitation, sizeof invitation);
    if (local_daemon_find(options.mount, &daemon, &failure) != 0)
        return failure_tell(&failure);
    const char *why = daemon.state == DAEMON_SERVES ? why_it_stays(&daemon) : NULL;
    have_answers();
    if (why)
        tell("%s", why);
    if (why || local_daemon_prepare(&daemon, "leave", invitation, 0) != 0) {
        tell("the invitation was not used, and this machine stays as it was");
        return EXIT_UNAVAILABLE;
    }
    if (daemon.state != DAEMON_WAITS &&
        !(local_daemon_stop(&daemon) && local_daemon_start(&daemon))) {
        tell("this machine has not joined, since lockfsd cannot be started anew: its log says why");
        warn_if_unguarded(&daemon);
        return EXIT_UNAVAILABLE;
    }
    /* A timeout of 0 is the shortest one here, and none for local_daemon_prepare(). */
    const int status = local_daemon_prepare(&daemon, "join", invitation, options.timeout_ms + 1);
    if (status == EXIT_SIGNAL_BASE + SIGALRM)
        tell("the cluster has not admitted this machine in time");
    if (status != 0) {
        tell("this machine has not joined. It grants no locks until 'lockfs join' or 'lockfs init' "
             "succeeds");
        return EXIT_UNAVAILABLE;
    }
    if (!reaches_leader(&daemon)) {
        tell("this machine was admitted, but has not heard from a leader yet. The members must be "
             "able to connect to it: the log of lockfsd tells more");
        return EXIT_UNAVAILABLE;
    }
    printf("This machine has joined, and grants locks in %s. 'lockfs member' shows the cluster.\n",
           daemon.mount);
    return finish_output();
}
