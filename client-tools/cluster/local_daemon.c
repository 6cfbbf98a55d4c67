/*
 * Finds the lockfsd on this machine, starts and stops it, and runs `lockfsd --prepare` with its
 * options. "The service" is the system-wide daemon, and the worker is the daemon's process that
 * serves requests and locks the data directory.
 */
#include "local_daemon.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "client-tools/control/node_status.h"
#include "fs/base/defaults.h"
#include "fs/io/os/compat.h"

#define UNIT "lockfsd.service"

enum {
    /* How long to wait for a concurrent `lockfs init`, `join`, `restore` or `recover` to finish. */
    TURN_MS = 8000,
    /* How long the mount may be gone while the daemon re-executes itself. */
    EXECUTE_MS = 15 * 1000,
};

pid_t local_daemon_worker(const struct local_daemon *daemon)
{
    char path[PATH_MAX + 32];
    char text[64];

    /* Trust the PID in the file only while the file is locked. Otherwise it may have been
     * reused. */
    snprintf(path, sizeof path, "%s/lock", daemon->data);
    const int file = open(path, O_RDONLY | O_CLOEXEC);
    const bool is_locked = file >= 0 && flock(file, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK;
    if (file >= 0)
        close(file);
    if (!is_locked || read_file(path, text, sizeof text) <= 0)
        return 0;
    const long pid = strtol(text, NULL, 10);
    snprintf(path, sizeof path, "/proc/%ld/comm", pid);
    return read_file(path, text, sizeof text) > 0 && strstr(text, "lockfsd") ? (pid_t)pid : 0;
}

/* Returns the path of the lockfsd that was built or installed with this program. $PATH often lacks
 * its directory. */
static const char *daemon_program(void)
{
    static const char *const places[] = {"lockfsd", "../sbin/lockfsd"};
    static char path[PATH_MAX + 32];
    char own[PATH_MAX] = "";

    if (readlink("/proc/self/exe", own, sizeof own - 1) < 0)
        return "lockfsd";
    for (size_t i = 0; i < sizeof places / sizeof *places; i++) {
        snprintf(path, sizeof path, "%.*s%s", (int)(base_name(own) - own), own, places[i]);
        if (access(path, X_OK) == 0)
            return path;
    }
    return "lockfsd";
}

/* Reads one line without its newline. At end of file, `ret_line` is left unchanged. */
static void read_line(FILE *lines, char ret_line[PATH_MAX])
{
    if (fgets(ret_line, PATH_MAX, lines))
        ret_line[strcspn(ret_line, "\n")] = '\0';
}

/* Runs lockfsd with the NULL-terminated `options` to learn which mount point, data directory and
 * join token they select. Returns 0, or a negative errno if lockfsd cannot be run. */
static int read_options(const char *const *options, struct configured *ret_configured)
{
    const char *argv[2 + DAEMON_ARGUMENTS_MAX] = {daemon_program(), "--prepare=show"};
    char *const *arguments;
    posix_spawn_file_actions_t actions;
    int ends[2];
    pid_t child = 0;

    for (size_t i = 0; options[i]; i++)
        argv[2 + i] = options[i];
    *ret_configured = (struct configured){.mount = DEFAULT_MOUNT};
    if (pipe2(ends, O_CLOEXEC) < 0)
        return -errno;
    memcpy(&arguments, &(const char *const *){argv}, sizeof arguments); /* drops const */
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    const int error = -posix_spawnp(&child, argv[0], &actions, NULL, arguments, environ);
    posix_spawn_file_actions_destroy(&actions);
    close(ends[1]);
    FILE *lines = fdopen(ends[0], "r");
    if (lines) {
        read_line(lines, ret_configured->mount);
        read_line(lines, ret_configured->data);
        read_line(lines, ret_configured->join_token);
        fclose(lines);
    }
    if (error == 0)
        waitpid(child, NULL, 0);
    return error;
}

void local_daemon_configured(const char *config, struct configured *ret_configured)
{
    read_options((const char *[]){"--config", config, NULL}, ret_configured);
}

bool local_daemon_check_data(struct local_daemon *daemon)
{
    static struct configured configured;
    struct node_status status;

    if (daemon->state != DAEMON_SERVES || !daemon->mount[0])
        return true;
    const int error = read_options(daemon->arguments, &configured);
    if (error != 0) {
        print_message("cannot run %s: %s. This command needs lockfsd beside lockfs, or in PATH",
                      daemon_program(), strerror(-error));
        return false;
    }
    strcpy(daemon->data, configured.data);
    if (node_status_read(daemon->mount, &status) == 0 && local_daemon_worker(daemon) == status.pid)
        return true;
    print_message(
        "cannot find the data of the running lockfsd. It was started with a relative path "
        "or another environment, or its options have changed. Start it again with "
        "absolute paths and --data, and repeat this command");
    return false;
}

/* Like realpath(3), but a mount point that does not exist yet is copied unchanged. */
static void resolve(const char *mount, char ret_path[PATH_MAX])
{
    if (!realpath(mount, ret_path))
        snprintf(ret_path, PATH_MAX, "%s", mount);
}

static const char *configured_mount(const char *config)
{
    static struct configured configured;

    local_daemon_configured(config, &configured);
    return configured.mount;
}

static const char *proc_path(const struct local_daemon *daemon, const char *name)
{
    static char path[64];

    snprintf(path, sizeof path, "/proc/%d/%s", (int)daemon->pid, name);
    return path;
}

static bool read_arguments(struct local_daemon *daemon)
{
    char *const line = daemon->command_line;
    const ssize_t len = read_file(proc_path(daemon, "cmdline"), line, sizeof daemon->command_line);
    size_t count = 0;

    if (len <= 0 || !strstr(base_name(line), "lockfsd"))
        return false;
    for (char *word = line + strlen(line) + 1; word < line + len; word += strlen(word) + 1) {
        if (count == DAEMON_ARGUMENTS_MAX - 1)
            return false;
        if (strcmp(word, "-f") != 0 && strcmp(word, "--foreground") != 0 && strcmp(word, "--") != 0)
            daemon->arguments[count++] = word;
    }
    return true;
}

static int find_running(struct local_daemon *daemon, struct failure *ret_failure)
{
    char text[4096];
    struct stat process;

    if (stat(proc_path(daemon, ""), &process) == 0 && process.st_uid != geteuid())
        return fail(ret_failure, EXIT_NO_PERMISSION, "only %s may do this",
                    process.st_uid == 0 ? "root" : "the user who runs lockfsd");
    if (!read_arguments(daemon) || chdir(proc_path(daemon, "cwd")) != 0)
        return fail(ret_failure, EXIT_UNAVAILABLE, "%s: its lockfsd runs outside this container",
                    daemon->mount);
    daemon->is_service = read_file(proc_path(daemon, "cgroup"), text, sizeof text) > 0 &&
                         strstr(text, "/" UNIT "\n");
    return 0;
}

static int take_service(struct local_daemon *daemon, struct failure *ret_failure)
{
    if (geteuid() != 0)
        return fail(ret_failure, EXIT_NO_PERMISSION,
                    "only root may do this for the service; to use your own lockfsd, pass --mount");
    daemon->is_service = access("/run/systemd/system", F_OK) == 0;
    daemon->arguments[0] = "--config";
    daemon->arguments[1] = SERVICE_CONFIG;
    return 0;
}

static int find_absent(struct local_daemon *daemon, struct failure *ret_failure)
{
    char service_mount[PATH_MAX];
    struct statfs filesystem;

    /* Fail if a FUSE filesystem is mounted there, even though its status is unreadable. Treating
     * the daemon as absent could lead to stopping it, which would end its locks. */
    if (statfs(daemon->mount, &filesystem) == 0 && filesystem.f_type == FUSE_SUPER_MAGIC)
        return fail(ret_failure, EXIT_UNAVAILABLE,
                    "%s is mounted, but its .lockfs/status cannot be read", daemon->mount);
    resolve(configured_mount(SERVICE_CONFIG), service_mount);
    if (strcmp(daemon->mount, service_mount) != 0)
        return fail(ret_failure, EXIT_UNAVAILABLE,
                    "%s: no lockfsd is running there; mount it first, or start 'lockfsd "
                    "--wait-for-cluster' on it. If it cannot start with its data, start it with "
                    "--recover or --restore FILE, or move the data away and use --join",
                    daemon->mount);
    return take_service(daemon, ret_failure);
}

/* Serializes commands with a flock on the configuration file, held until this process exits. Two
 * concurrent commands would both start the service, and one would report a failure. Any user can
 * take that lock, so the wait is limited. */
static void await_turn(void)
{
    const int64_t began_ms = now_ms();
    const int file = open(SERVICE_CONFIG, O_RDONLY | O_CLOEXEC);

    while (file >= 0 && flock(file, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK &&
           now_ms() - began_ms < TURN_MS)
        pause_for(DAEMON_POLL_MS);
}

/* Reads the status, and retries briefly. The mount fails all requests while the daemon re-executes
 * itself, as it does after an interrupted command. */
static void await_status(const char *mount, struct node_status *ret_status)
{
    const int64_t began_ms = now_ms();
    int error;

    while ((error = node_status_read(mount, ret_status)) != 0 && error != -ENOENT &&
           now_ms() - began_ms < DAEMON_NOTICE_MS)
        pause_for(DAEMON_POLL_MS);
}

int local_daemon_find(const char *mount, struct local_daemon *daemon, struct failure *ret_failure)
{
    static struct configured service;
    struct node_status status;

    if (!mount) {
        await_turn();
        local_daemon_configured(SERVICE_CONFIG, &service);
    }
    if (!mount && !service.mount[0]) {
        strcpy(daemon->data, service.data);
        daemon->state = local_daemon_worker(daemon) ? DAEMON_SERVES : DAEMON_ABSENT;
        return take_service(daemon, ret_failure);
    }
    resolve(mount ? mount : service.mount, daemon->mount);
    await_status(daemon->mount, &status);
    daemon->state = status.state == NODE_UNREAD    ? DAEMON_ABSENT
                    : is_placeholder(status.state) ? DAEMON_WAITS
                                                   : DAEMON_SERVES;
    daemon->pid = (pid_t)status.pid;
    return daemon->state == DAEMON_ABSENT ? find_absent(daemon, ret_failure)
                                          : find_running(daemon, ret_failure);
}

_Noreturn static void become(const char *const argv[], int input, int64_t timeout_ms)
{
    const struct itimerval timer = {.it_value = {timeout_ms / 1000, timeout_ms % 1000 * 1000}};
    char **arguments;

    memcpy(&arguments, &argv, sizeof arguments); /* drops const; execvp(3) changes nothing */
    signal(SIGALRM, SIG_DFL);
    if (dup2(input, STDIN_FILENO) >= 0 && setitimer(ITIMER_REAL, &timer, NULL) == 0)
        execvp(argv[0], arguments);
    print_message("%s: %s", argv[0], strerror(errno));
    _exit(EXIT_CANNOT_EXECUTE);
}

/* Runs a program, and returns its status as a shell would. `input` is its standard input, and must
 * fit into a pipe's buffer. The child dies with this process, so that a join cannot continue after
 * it was reported as failed. */
static int run_program(const char *const argv[], const char *input, int64_t timeout_ms)
{
    int ends[2] = {-1, -1};
    int status = 0;
    pid_t child = -1;

    signal(SIGCHLD, SIG_DFL); /* if SIGCHLD were ignored, the exit status would be lost */
    if (pipe2(ends, O_CLOEXEC) == 0 && write(ends[1], input, strlen(input)) >= 0)
        child = child_fork_tied(SIGKILL);
    if (child == 0)
        become(argv, ends[0], timeout_ms);
    if (child < 0)
        print_message("%s: %s", argv[0], strerror(errno));
    close(ends[0]);
    close(ends[1]);
    if (child < 0 || waitpid(child, &status, 0) < 0)
        return EXIT_SYSTEM;
    return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNAL_BASE + WTERMSIG(status);
}

/* Runs lockfsd with the daemon's arguments, followed by `option` and the NULL-terminated list
 * `more`. */
static int run_daemon(const struct local_daemon *daemon, const char *option,
                      const char *const *more, const char *input, int64_t timeout_ms)
{
    const char *argv[2 * DAEMON_ARGUMENTS_MAX] = {daemon_program()};
    size_t count = 1;

    for (const char *const *each = daemon->arguments; *each; each++)
        argv[count++] = *each;
    argv[count++] = option;
    while (*more)
        argv[count++] = *more++;
    return run_program(argv, input, timeout_ms);
}

int local_daemon_prepare(const struct local_daemon *daemon, const char *step, const char *input,
                         int64_t timeout_ms)
{
    char option[32];

    snprintf(option, sizeof option, "--prepare=%s", step);
    return run_daemon(daemon, option, daemon->step_options, input, timeout_ms);
}

bool local_daemon_start(const struct local_daemon *daemon)
{
    if (daemon->is_service)
        return run_program((const char *[]){"systemctl", "enable", "--now", UNIT, NULL}, "", 0) ==
               0;
    return run_daemon(daemon, "--wait-for-cluster", (const char *[]){NULL}, "", 0) == 0;
}

static bool reload(int64_t pid)
{
    char text[32];

    snprintf(text, sizeof text, "%lld", (long long)pid);
    return pid > 0 &&
           run_program((const char *[]){daemon_program(), "--reload", text, NULL}, "", 0) == 0;
}

/* Reads the daemon's status. A daemon without a mount has no status file, and counts as waiting for
 * a cluster if no worker has locked its data directory. */
static void read_state(const struct local_daemon *daemon, struct node_status *ret_status)
{
    if (daemon->mount[0]) {
        node_status_read(daemon->mount, ret_status);
        return;
    }
    const pid_t worker = local_daemon_worker(daemon);
    *ret_status =
        (struct node_status){.state = worker ? NODE_SERVING : NODE_NO_CLUSTER, .pid = worker};
}

/* Terminates lockfsd's worker process, which serves the cluster, so that the daemon goes back to
 * waiting for a cluster. Any worker that replaces it after a reload or a crash is terminated too.
 * Returns false if the daemon has exited instead of waiting. */
static bool stop_worker(const struct local_daemon *daemon)
{
    struct node_status status;
    int64_t seen_ms = now_ms();
    int64_t stopped = 0;
    int64_t insist_ms = INT64_MAX;

    for (; now_ms() - seen_ms < EXECUTE_MS; pause_for(DAEMON_POLL_MS)) {
        read_state(daemon, &status);
        if (is_placeholder(status.state))
            return true;
        if (status.pid <= 0)
            continue;
        seen_ms = now_ms();
        /* Signal each worker once, which lets it wait for the lock holders to finish. If there is
         * no leader, the holders are paused and cannot finish, so send a second SIGTERM at
         * `insist_ms` to end that wait. */
        if (status.pid == stopped && (status.leader[0] || seen_ms < insist_ms))
            continue;
        if (kill((pid_t)status.pid, SIGTERM) < 0 && errno != ESRCH)
            return false;
        insist_ms = status.pid == stopped ? INT64_MAX : seen_ms + DAEMON_NOTICE_MS;
        stopped = status.pid;
    }
    return false;
}

bool local_daemon_make_wait(const struct local_daemon *daemon)
{
    struct node_status status;

    /* Read the state again, since it may have changed while the user was asked for confirmation. */
    read_state(daemon, &status);
    if (daemon->state == DAEMON_WAITS && status.join == NODE_JOIN_REPLACING)
        reload(status.pid); /* stops the daemon's own attempts to join */
    if ((daemon->state != DAEMON_ABSENT || status.state != NODE_UNREAD) && stop_worker(daemon))
        return true;
    /* Stop the systemd unit first, because it may be in the middle of a start that is going to
     * fail. */
    if (daemon->is_service)
        run_program((const char *[]){"systemctl", "stop", UNIT, NULL}, "", 0);
    if (local_daemon_start(daemon))
        return true;
    local_daemon_report_absence(daemon, "this command can be repeated");
    return false;
}

bool local_daemon_reaches_leader(const struct local_daemon *daemon, int64_t timeout_ms)
{
    const int64_t began_ms = now_ms();
    bool has_reloaded = false;
    struct node_status status;

    while (now_ms() - began_ms < timeout_ms) {
        node_status_read(daemon->mount, &status);
        if (status.leader[0] != '\0')
            return true;
        /* If the daemon still waits for a cluster, it was started with outdated options, so reload
         * it. */
        if (!has_reloaded && now_ms() - began_ms > DAEMON_NOTICE_MS && is_placeholder(status.state))
            has_reloaded = reload(status.pid);
        pause_for(DAEMON_POLL_MS);
    }
    return false;
}

int local_daemon_report_absence(const struct local_daemon *daemon, const char *what)
{
    struct statfs filesystem;

    print_message("%s, but lockfsd does not serve %s; see its log", what, daemon->mount);
    /* Warn if the mount point is a plain writable directory, in which locks would only be local.
     * lockfsd normally prevents that with a placeholder mount (the guard), but not on a non-empty
     * directory. */
    if (statfs(daemon->mount, &filesystem) == 0 && filesystem.f_type != FUSE_SUPER_MAGIC &&
        access(daemon->mount, W_OK) == 0)
        print_message("%s is a plain directory: locks in it do not exclude other machines",
                      daemon->mount);
    return EXIT_UNAVAILABLE;
}
