/*
 * Asks for confirmation and takes the daemon out of service, before `lockfs restore`, `recover` or
 * `join --force` replaces this node's data.
 */
#include "replace_data.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

static bool user_agrees(void)
{
    char answer[16];

    fputs("Continue? [y/N] ", stderr);
    if (!fgets(answer, sizeof answer, stdin))
        answer[0] = '\0';
    if (!answer[0] || !isatty(STDIN_FILENO))
        fputc('\n', stderr);
    answer[strcspn(answer, "\r\n")] = '\0';
    return strcasecmp(answer, "y") == 0 || strcasecmp(answer, "yes") == 0;
}

int replace_data_ask(struct local_daemon *daemon, const char *join_token, bool is_confirmed)
{
    if (!local_daemon_check_data(daemon))
        return EXIT_UNAVAILABLE;
    const int status = local_daemon_prepare(daemon, "plan", join_token, 0);
    if (status == EXIT_CLUSTER_KEPT || (status == 0 && (is_confirmed || user_agrees())))
        return status;
    return print_fatal(EXIT_UNAVAILABLE, "nothing has changed%s",
                       status == 0 ? "; to go ahead, answer 'y' or pass --yes" : "");
}

bool replace_data_begin(struct local_daemon *daemon)
{
    if (local_daemon_prepare(daemon, "mark", "", 0) != 0 || !local_daemon_make_wait(daemon))
        return false;
    daemon->state = DAEMON_WAITS;
    return true;
}
