/* lockfs web: finds the mount, and executes the server, which is in client-tools/web/. */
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
    {"listen", 0, "HOST:PORT", "listen there, such as [::1]:8080; else on a free port of 127.0.0.1",
     SETS_STRING(struct options, listen)},
    {MOUNT_OPTION, .take = option_take_path, .offset = offsetof(struct options, mount)},
    {0},
};

const struct syntax web_syntax = {
    .usage = "Usage: lockfs web [--listen HOST:PORT] [--mount DIR]\n"
             "Serves a page that follows the cluster live: holders and their queues, a\n"
             "timeline, jobs and machines. It prints the address of the page, and runs until a\n"
             "signal ends it. The page changes nothing.\n",
    .options = option_rows,
    .notes = "The address has a secret, which is new at each start. Whoever knows it sees all\n"
             "that you may see. Nothing is encrypted: from another machine, use ssh -L.\n"
             "\n"
             "Exit status: 64 wrong usage, 69 no lockfs, or it cannot listen there.\n",
};

/* The server lies beside the tool where both were built, and in libexec where they are installed.
 */
static int execute_server(const struct options *options)
{
    static const char *const places[] = {"lockfs-web", "../libexec/lockfs/lockfs-web"};
    char tool[PATH_MAX];
    char server[2 * PATH_MAX];

    if (realpath("/proc/self/exe", tool) == NULL) {
        print_message("/proc/self/exe: %s", strerror(errno));
        return EXIT_SYSTEM;
    }
    errno = ENOENT;
    for (size_t i = 0; i < sizeof places / sizeof *places && errno == ENOENT; i++) {
        snprintf(server, sizeof server, "%.*s/%s", (int)(strrchr(tool, '/') - tool), tool,
                 places[i]);
        execl(server, "lockfs-web", tool, options->mount, options->listen, (char *)NULL);
    }
    print_message("cannot start the server of the page, %s: %s", server, strerror(errno));
    return EXIT_UNAVAILABLE;
}

int web_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct options options = {.listen = "127.0.0.1:0"};
    struct location location;
    const int code = syntax_parse(&web_syntax, argc, argv, &options);

    if (code >= 0)
        return code;
    if (optind < argc) {
        print_message("unexpected argument '%s'; --mount names the mount", argv[optind]);
        return usage_error(argv[0]);
    }
    if (mount_path_choose(options.mount, &failure) != 0)
        return failure_print(&failure);
    if (!mount_path_follow(options.mount, &location)) {
        print_message("%s: no lockfs is mounted there", options.mount);
        return EXIT_UNAVAILABLE;
    }
    return execute_server(&options);
}
