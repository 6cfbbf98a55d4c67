/*
 * lockfs init and lockfs join: create a new cluster on this machine, or add the machine to an
 * existing one.
 *
 * Both run `lockfsd --prepare` to change the data directory, using the options of the daemon that
 * serves the mount point. A daemon that is waiting for a cluster notices the change by itself.
 * Nothing has to be undone if the command is killed, because the mount refuses all locks until the
 * data directory has a cluster (rule B8).
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/tool.h"
#include "client-tools/control/member_list.h"
#include "client-tools/control/node_status.h"
#include "client-tools/subcommands.h"
#include "fs/base/defaults.h"
#include "fs/base/no_cluster.h"
#include "fs/io/os/compat.h"
#include "local_daemon.h"
#include "replace_data.h"

struct options {
    const char *mount; /* NULL means the mount point of the system service */
    const char *file;
    int64_t timeout_ms;
    bool forces;
    bool is_confirmed;
};

static const struct option_row init_rows[] = {
    {"mount", 0, "DIR", "where lockfsd waits for a cluster (default " DEFAULT_MOUNT ")",
     SETS_STRING(struct options, mount)},
    {0},
};

const struct syntax init_syntax = {
    .usage = "Usage: lockfs init [--mount DIR]\n"
             "Starts a new cluster with this machine as its only node. Run it on the first\n"
             "machine only; the others use 'lockfs join'. After a failed join, it returns\n"
             "this machine to its previous cluster, if it had one.\n",
    .options = init_rows,
    .notes = "Exit status: 0 done, 64 wrong usage, 69 refused or failed, 77 not root.\n",
};

static const struct option_row join_rows[] = {
    {"file", 0, "FILE", "read the join token from FILE", SETS_STRING(struct options, file)},
    {"force", 0, NULL, "give up this machine's present cluster or damaged data",
     SETS_FLAG(struct options, forces)},
    {YES_OPTION, SETS_FLAG(struct options, is_confirmed)},
    {"timeout", 'w', "TIME", "give up if not admitted in this time (default 60s)",
     SETS_DURATION(struct options, timeout_ms)},
    {"mount", 0, "DIR", "where lockfsd waits for a cluster (default " DEFAULT_MOUNT ")",
     SETS_STRING(struct options, mount)},
    {0},
};

const struct syntax join_syntax = {
    .usage = "Usage: lockfs join [options] [JOIN_TOKEN]\n"
             "Adds this machine to a cluster. Get JOIN_TOKEN from 'lockfs member add' on one\n"
             "of its nodes; '-' reads it from standard input. Without it, the join token comes\n"
             "from $" JOIN_TOKEN_VARIABLE " or the configuration. If the join fails, this machine\n"
             "grants no locks until a join or 'lockfs init' succeeds. A single-node cluster\n"
             "here is given up, unless a lock is held. If already joined, nothing changes.\n",
    .options = join_rows,
    .notes = "Exit status: 0 a member, 64 wrong usage, 69 refused or failed, 77 not root.\n",
};

enum { ADMISSION_MS_DEFAULT = 60 * 1000 };

/* Parses the command line of `lockfs join` if `joins` is set, or else of `lockfs init`. Returns an
 * exit code, or -1 if the command continues. */
static int parse(int argc, char *argv[], bool joins, struct options *options)
{
    *options = (struct options){.timeout_ms = ADMISSION_MS_DEFAULT};
    const int code = syntax_parse(joins ? &join_syntax : &init_syntax, argc, argv, options);

    if (code >= 0)
        return code;
    if (argc - optind <= (joins && !options->file ? 1 : 0))
        return -1;
    if (joins)
        return refuse_usage(argv[0], "only one join token may be given");
    return refuse_usage(argv[0], "unexpected argument '%s'", argv[optind]);
}

static bool takes_data(const struct local_daemon *daemon, int64_t timeout_ms)
{
    const int64_t began_ms = now_ms();

    while (!local_daemon_worker(daemon) && now_ms() - began_ms < timeout_ms)
        pause_for(DAEMON_POLL_MS);
    return local_daemon_worker(daemon) != 0;
}

/* Makes sure that a daemon with the option no-mount is running, and prints the outcome. Such a
 * daemon has no status file, so it counts as running once it has locked the data directory. A
 * daemon may already be waiting for a cluster. So unless systemd manages the daemon, a new one is
 * started only if the directory is still unlocked after DAEMON_NOTICE_MS. */
static int finish_without_mount(const struct local_daemon *daemon, const char *outcome)
{
    if (daemon->is_service || !takes_data(daemon, DAEMON_NOTICE_MS))
        local_daemon_start(daemon);
    if (!takes_data(daemon, DAEMON_MEMBER_MS))
        return print_fatal(
            EXIT_UNAVAILABLE,
            "this machine has the data of a member, but lockfsd is not running; see its log");
    printf("This machine %s, and mounts nothing.\n"
           "'lockfs member' on another node shows whether it votes.\n",
           outcome);
    return finish_output();
}

/* Starts lockfsd, if necessary, on a node that already belongs to a cluster. Returns whether the
 * daemon is running, with or without a quorum. */
static bool runs_as_member(const struct local_daemon *daemon)
{
    struct node_status status;

    if ((daemon->state != DAEMON_ABSENT || local_daemon_start(daemon)) &&
        local_daemon_reaches_leader(daemon, DAEMON_MEMBER_MS))
        return true;
    if (node_status_read(daemon->mount, &status) != 0)
        return false;
    print_message("no leader can be reached at the moment; see 'lockfs member'");
    return true;
}

static int return_to_cluster(const struct local_daemon *daemon)
{
    if (!daemon->mount[0])
        return finish_without_mount(daemon, "has returned to its previous cluster");
    if (!runs_as_member(daemon))
        return local_daemon_report_absence(daemon, "this machine has its previous data again");
    printf("This machine has returned to its previous cluster. If that cluster has since been\n"
           "recovered or restored elsewhere, stop lockfsd now: both would grant the same locks.\n");
    return finish_output();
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
        return failure_print(&failure);
    have_answers();
    if (daemon.state == DAEMON_SERVES)
        return print_fatal(EXIT_UNAVAILABLE,
                           "this machine already belongs to a cluster; 'lockfs member' shows it");
    const int status = local_daemon_prepare(&daemon, "init", "", 0);
    if (status != 0 && status != EXIT_CLUSTER_KEPT)
        return EXIT_UNAVAILABLE;
    if (status == EXIT_CLUSTER_KEPT)
        return return_to_cluster(&daemon);
    if ((daemon.state == DAEMON_ABSENT && !local_daemon_start(&daemon)) ||
        !local_daemon_reaches_leader(&daemon, DAEMON_LEADER_MS))
        return local_daemon_report_absence(&daemon, "this machine has a cluster");
    printf("This machine is now a single-node cluster, and grants locks in %s.\n"
           "To add more nodes, run 'lockfs member add'.\n",
           daemon.mount);
    return finish_output();
}

/* Returns why a serving daemon must not give up its cluster, or NULL if it may. */
static const char *why_cluster_stays(const struct local_daemon *daemon)
{
    struct member_list members = {.text = NULL};
    struct node_status status;

    if (!daemon->mount[0])
        return "lockfsd is running here, and the join token is for another cluster. To switch, run "
               "'lockfs join --force'";
    if (member_list_read(daemon->mount, &members) != 0)
        return "cannot read the list of members from lockfsd; run 'lockfs doctor'";
    const bool is_alone = members.count <= 1;
    /* Look for held locks in two places: the count in the member list includes lockfiles, and the
     * count in the status (below) includes manual claims. */
    const bool holds = members.count > 0 && members.rows[0].claims != 0;
    free(members.text);
    if (!is_alone)
        return "this machine is already a member of a cluster, and the join token is for another "
               "one. To switch, run 'lockfs join --force'";
    if (holds || node_status_read(daemon->mount, &status) != 0 || status.claims != 0)
        return "this machine is a single-node cluster, and locks are held; release them first "
               "('lockfs ls' lists them)";
    return NULL;
}

static int read_join_token(const char *path, char ret_text[PATH_MAX])
{
    FILE *file = fopen(path, "re");

    ret_text[0] = '\0';
    const int error = !file || (!fgets(ret_text, PATH_MAX, file) && ferror(file)) ? errno : 0;
    if (file)
        fclose(file);
    if (error)
        print_message("%s: %s", path, strerror(error));
    return error ? EXIT_UNAVAILABLE : 0;
}

/* Gets the join token from `file`, `argument` (which may be NULL), the environment or the
 * configuration. The token is secret, so it is wiped from the command line and the environment,
 * where ps(1) and child processes would see it. Returns 0 or an exit code. */
static int take_join_token(char *argument, const char *file, char ret_text[PATH_MAX])
{
    char *variable = getenv(JOIN_TOKEN_VARIABLE);
    const char *text = argument ? argument : variable;
    const bool is_given = argument || (variable && *variable);
    struct configured configured;

    snprintf(ret_text, PATH_MAX, "%s", text ? text : "");
    unsetenv(JOIN_TOKEN_VARIABLE);
    if (variable)
        memset(variable, 'x', strlen(variable));
    if (argument)
        memset(argument, 'x', strlen(argument));
    if (file)
        return read_join_token(file, ret_text);
    if (strcmp(ret_text, "-") == 0) {
        have_answers(); /* stop the watchdog, since a person may be typing the token */
        if (!fgets(ret_text, PATH_MAX, stdin))
            ret_text[0] = '\0';
    }
    if (is_given)
        return 0;
    local_daemon_configured(SERVICE_CONFIG, &configured);
    strcpy(ret_text, configured.join_token);
    if (ret_text[0])
        return 0;
    return print_fatal(
        EXIT_USAGE,
        "a join token is needed; get one with 'lockfs member add' on a node of the cluster");
}

static bool is_member(const struct local_daemon *daemon, const char *join_token)
{
    return local_daemon_prepare(daemon, "check", join_token, 0) == 0;
}

/* Handles a join to the cluster that this node already belongs to. Returns an exit code, or -1 if
 * it turns out that the node was removed while it was down. */
static int stay(struct local_daemon *daemon, const char *join_token)
{
    if (!daemon->mount[0])
        return finish_without_mount(daemon, "is already a member of that cluster");
    if (runs_as_member(daemon)) {
        printf("This machine is already a member of that cluster.\n");
        return finish_output();
    }
    daemon->state = DAEMON_ABSENT;
    if (!is_member(daemon, join_token))
        return -1;
    local_daemon_report_absence(daemon, "this machine has the data of a member");
    return print_fatal(EXIT_UNAVAILABLE,
                       "if those data are damaged or out of date, " REJOIN_ADVICE);
}

/* Detaches the data directory from its current cluster, if that is allowed. Returns whether it
 * succeeded. */
static bool leave_cluster(struct local_daemon *daemon, const char *join_token, bool lacks_key)
{
    const char *why =
        daemon->state == DAEMON_SERVES && !lacks_key ? why_cluster_stays(daemon) : NULL;

    if (why)
        print_message("%s", why);
    if (!why && local_daemon_check_data(daemon) &&
        local_daemon_prepare(daemon, "leave", join_token, 0) == 0)
        return true;
    print_message("the join token was not used, and nothing has changed on this machine");
    return false;
}

static bool is_admitted(const struct local_daemon *daemon, const char *join_token,
                        int64_t timeout_ms)
{
    /* Add 1 ms, because local_daemon_prepare() would treat `--timeout 0` as no timeout at all. */
    const int status = local_daemon_prepare(daemon, "join", join_token, timeout_ms + 1);

    if (status == EXIT_SIGNAL_BASE + SIGALRM)
        print_message("the cluster has not admitted this machine in time. Run 'lockfs doctor' on "
                      "the node that created the join token, and allow TCP to the address at the "
                      "start of the join token");
    if (status != 0)
        print_message(
            "this machine has not joined, and grants no locks until 'lockfs join' succeeds");
    return status == 0;
}

/* Joins the cluster, and returns the exit code. The daemon must be waiting for a cluster, unless it
 * has no mount. */
static int join(const struct local_daemon *daemon, const char *join_token, int64_t timeout_ms)
{
    struct node_status status;

    if (!is_admitted(daemon, join_token, timeout_ms))
        return EXIT_UNAVAILABLE;
    if (!daemon->mount[0])
        return finish_without_mount(daemon, "has joined");
    if (!local_daemon_reaches_leader(daemon, DAEMON_LEADER_MS)) {
        if (node_status_read(daemon->mount, &status) != 0)
            return local_daemon_report_absence(daemon, "this machine was admitted");
        return print_fatal(
            EXIT_UNAVAILABLE,
            "this machine was admitted, but has not heard from a leader yet. Check that "
            "the other nodes can connect to it, and see the log of lockfsd");
    }
    printf("This machine has joined, and grants locks in %s. 'lockfs member' shows the cluster.\n",
           daemon->mount);
    return finish_output();
}

/* Returns true, with a message, if this node is already a working member of the join token's
 * cluster. Repeating a successful `lockfs join --force` then changes nothing. */
static bool keeps_membership(const struct local_daemon *daemon, const char *join_token)
{
    if (daemon->state == DAEMON_ABSENT || !is_member(daemon, join_token) ||
        (daemon->mount[0] && !local_daemon_reaches_leader(daemon, DAEMON_MEMBER_MS)))
        return false;
    printf("This machine is already a member of that cluster, so nothing has changed.\n"
           "To replace its data anyway, stop lockfsd first.\n");
    return true;
}

static int join_by_force(struct local_daemon *daemon, const char *join_token,
                         const struct options *options)
{
    have_answers();
    if (keeps_membership(daemon, join_token))
        return finish_output();
    if (replace_data_ask(daemon, join_token, options->is_confirmed) != 0)
        return EXIT_UNAVAILABLE;
    /* Check again, since another command may have joined while the confirmation prompt was open. */
    if (!options->is_confirmed && keeps_membership(daemon, join_token))
        return finish_output();
    if (!replace_data_begin(daemon) || join(daemon, join_token, options->timeout_ms) != 0)
        return EXIT_UNAVAILABLE;
    puts("Other machines that have the data of a lost cluster need 'lockfs join --force' too.");
    return finish_output();
}

int join_main(int argc, char *argv[])
{
    static struct local_daemon daemon;
    struct options options;
    struct failure failure;
    char join_token[PATH_MAX];

    int code = parse(argc, argv, true, &options);
    if (code >= 0)
        return code;
    code = take_join_token(argv[optind], options.file, join_token);
    if (code != 0)
        return code == EXIT_USAGE ? usage_error(argv[0]) : code;
    if (local_daemon_find(options.mount, &daemon, &failure) != 0)
        return failure_print(&failure);
    if (options.forces)
        return join_by_force(&daemon, join_token, &options);
    const int standing = local_daemon_prepare(&daemon, "check", join_token, 0);
    have_answers();
    if (standing == 0 && (code = stay(&daemon, join_token)) >= 0)
        return code;
    const bool has_mount = daemon.mount[0];
    if (!leave_cluster(&daemon, join_token, has_mount && standing == EXIT_REMOVED) ||
        (has_mount && daemon.state != DAEMON_WAITS && !local_daemon_make_wait(&daemon)))
        return EXIT_UNAVAILABLE;
    return join(&daemon, join_token, options.timeout_ms);
}
