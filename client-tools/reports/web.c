/* lockfs web: finds the mount and executes lockfs-web, the HTTP server in client-tools/web/. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/control/mount_path.h"
#include "client-tools/subcommands.h"

struct options {
    const char *listen;
    char mount[PATH_MAX];
};

static const struct option_row option_rows[] = {
    {"listen", 0, "HOST:PORT",
     "the address to listen on, such as [::1]:8080 (default: a free port on 127.0.0.1)",
     SETS_STRING(struct options, listen)},
    {MOUNT_OPTION, .take = option_take_path, .offset = offsetof(struct options, mount)},
    {0},
};

const struct syntax web_syntax = {
    .usage = "Usage: lockfs web [--listen HOST:PORT] [--mount DIR]\n"
             "Serve a live, read-only web page with the cluster's locks, queues, timeline,\n"
             "jobs and nodes. The command prints the URL, and runs until you interrupt it.\n",
    .options = option_rows,
    .notes = "The URL contains a secret that changes at each start. Anyone who has it can see\n"
             "everything that you can. Nothing is encrypted, so use ssh -L for remote access.\n"
             "\n"
             "Example: lockfs web --listen 127.0.0.1:8080\n"
             "\n"
             "Exit status: 64 usage error, 69 lockfs unavailable or cannot listen.\n",
};

/* Replaces this process with the web server, lockfs-web, or returns an exit code on failure. The
 * server is next to this program in the build directory, and in libexec once installed. */
static int execute_server(const struct options *options)
{
    static const char *const places[] = {"lockfs-web", "../libexec/lockfs/lockfs-web"};
    char tool[PATH_MAX];
    char server[2 * PATH_MAX];

    if (realpath("/proc/self/exe", tool) == NULL)
        return print_fatal(EXIT_SYSTEM, "/proc/self/exe: %s", strerror(errno));
    errno = ENOENT;
    for (size_t i = 0; i < sizeof places / sizeof *places && errno == ENOENT; i++) {
        snprintf(server, sizeof server, "%.*s/%s", (int)(strrchr(tool, '/') - tool), tool,
                 places[i]);
        execl(server, "lockfs-web", tool, options->mount, options->listen, (char *)NULL);
    }
    return print_fatal(EXIT_UNAVAILABLE, "cannot start the web server %s: %s", server,
                       strerror(errno));
}

int web_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct options options = {.listen = "127.0.0.1:0"};
    struct location location;
    const int code = syntax_parse(&web_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    if (optind < argc)
        return refuse_usage(argv[0], "unexpected argument '%s'; use --mount to choose a mount",
                            argv[optind]);
    if (mount_path_choose(options.mount, &failure) != 0)
        return failure_print(&failure);
    if (!mount_path_follow(options.mount, &location))
        return print_fatal(EXIT_UNAVAILABLE, "%s: no lockfs is mounted there", options.mount);
    return execute_server(&options);
}
