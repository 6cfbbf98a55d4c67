/* See waiting.h. */
#include "waiting.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "fs/base/no_cluster.h"
#include "fs/mount/guard.h"
#include "fs/mount/refusing_mount.h"
#include "fs/os/report.h"
#include "fs/os/service.h"
#include "fs/store/data_dir.h"
#include "reload.h"

/* How often the data directory is read. It may not exist yet, or get a disk mounted on it, so
 * inotify(7) would not do. */
enum { POLL_MS = 250 };

enum outcome { WAITS, STARTS_ANEW, STOPPED, UNMOUNTED };

static char message[PATH_MAX + 512];

static bool has_begun_join(const struct config *config)
{
    const int directory = open(config->data, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return false;
    const bool is_invited = data_dir_is_invited(directory);
    close(directory);
    return is_invited;
}

bool waiting_is_needed(const struct config *config)
{
    static struct cluster cluster;

    if (!config->waits_for_cluster || config->joins)
        return false;
    const int directory = open(config->data, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const int error = directory < 0 ? -errno : cluster_load(directory, &cluster);
    const bool is_invited = directory >= 0 && data_dir_is_invited(directory);
    if (directory >= 0)
        close(directory);
    /* Data that were lost are another matter, which the usual start reports. */
    if (error == -ENOENT)
        return is_invited || !guard_has_served(config->mount_point);
    return !error && is_invited && cluster_can_be_left(&cluster);
}

static bool has_valid_options(char *argv[])
{
    static struct config config;
    int argc = 0;

    while (argv[argc])
        argc++;
    if (config_parse(argc, argv, &config, message, sizeof message) == CONFIG_RUN)
        return true;
    report_error("not reloading: %s", message);
    return false;
}

static enum outcome on_signal(int signals, const struct config *config, char *argv[])
{
    struct signalfd_siginfo info;

    if (read(signals, &info, sizeof info) != sizeof info ||
        (info.ssi_signo == SIGHUP && !config->foreground))
        return WAITS;
    if (info.ssi_signo != SIGUSR2)
        return STOPPED;
    const bool is_valid = has_valid_options(argv);
    reload_answer(info.ssi_code == SI_QUEUE ? info.ssi_int : 0,
                  is_valid ? EXIT_DONE : EXIT_UNAVAILABLE);
    return is_valid ? STARTS_ANEW : WAITS;
}

static enum outcome turn(struct fuse_session *mount, int signals, const struct config *config,
                         char *argv[])
{
    struct pollfd sources[] = {{.fd = signals, .events = POLLIN},
                               {.fd = refusing_mount_fd(mount), .events = POLLIN}};

    poll(sources, sizeof sources / sizeof *sources, POLL_MS);
    if (sources[0].revents)
        return on_signal(signals, config, argv);
    if (!refusing_mount_answer(mount))
        return UNMOUNTED;
    return waiting_is_needed(config) ? WAITS : STARTS_ANEW;
}

static int open_signals(sigset_t *ret_before)
{
    static const int numbers[] = {SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2};
    sigset_t signals;

    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        sigaddset(&signals, numbers[i]);
    sigprocmask(SIG_BLOCK, &signals, ret_before);
    return signalfd(-1, &signals, SFD_CLOEXEC);
}

static struct fuse_session *mount_refusing(const struct config *config)
{
    if (mount_point_prepare(config->mount_point, message, sizeof message) ||
        (!config->unguarded && guard_lay_early(config->mount_point, message, sizeof message))) {
        report_answer("%s", message);
        return NULL;
    }
    struct fuse_session *mount = refusing_mount_open(config->mount_point);
    if (!mount)
        report_answer("cannot mount on %s", config->mount_point);
    return mount;
}

enum exit_code waiting_run(const struct config *config, char *argv[], void (*ready)(void *context))
{
    char program[PATH_MAX] = "";
    sigset_t before;
    const int signals = open_signals(&before);

    /* The name is read now, since an upgrade may replace the file. */
    if (signals < 0 || readlink("/proc/self/exe", program, sizeof program - 1) < 0) {
        report_answer("cannot start: %s", strerror(errno));
        return EXIT_UNAVAILABLE;
    }
    struct fuse_session *mount = mount_refusing(config);
    if (!mount)
        return EXIT_UNAVAILABLE;
    /* `lockfs join` shows this line, and its user must not be advised to begin a cluster. */
    report_warning("%s: %s", config->mount_point,
                   has_begun_join(config) ? "no locks are granted until 'lockfs join' has succeeded"
                                          : NO_CLUSTER_REASON);
    service_notify("READY=1\nSTATUS=No cluster, so no locks: run 'lockfs init' or 'lockfs join'");
    ready(NULL);

    enum outcome outcome = WAITS;
    while (outcome == WAITS)
        outcome = turn(mount, signals, config, argv);
    refusing_mount_close(mount);
    if (outcome != STARTS_ANEW) {
        report_info("stopped%s", outcome == UNMOUNTED ? ", since the mount is gone" : "");
        return outcome == STOPPED ? EXIT_DONE : EXIT_FAILED;
    }
    service_notify("STATUS=");
    report_finish();
    signal(SIGUSR2, SIG_IGN); /* a reload must not kill the program before that expects one */
    sigprocmask(SIG_SETMASK, &before, NULL);
    execv(program, argv);
    report_answer("cannot execute %s: %s", program, strerror(errno));
    return EXIT_UNAVAILABLE;
}
