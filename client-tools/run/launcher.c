/*
 * The launcher: a process that is forked before the lock is requested, waits for its environment
 * from `lockfs run`, and then executes the command.
 */
#include "launcher.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client-tools/base/tool.h"
#include "standby.h"

static _Noreturn void execute(const struct launch *launch)
{
    char **command = launch->command;

    /* Discard reload signals that arrived while the service was still a standby, which ignores
     * them. */
    for (int number = 1; launch->is_standby && number < SIGRTMIN; number++) {
        if (signal_reloads(number))
            signal_take_pending(number);
    }
    umask(launch->umask);
    sigaction(SIGCHLD, &launch->signals->sigchld_before, NULL);
    sigprocmask(SIG_SETMASK, &launch->signals->mask_before, NULL);
    standby_export(launch->run);
    execvp(command[0], command);
    const int error = errno;
    const bool may_be_lock = command[1] != NULL && strcmp(command[1], "--") == 0;
    print_message(
        "%s: %s%s", command[0], strerror(error),
        may_be_lock ? " (it was treated as the command; to take a second lock, use --also)" : "");
    _exit(error == ENOENT ? EXIT_NO_COMMAND : EXIT_CANNOT_EXECUTE);
}

/* Reads the command's environment from `socket`, and then executes the command. The environment
 * arrives as NUL-terminated strings, and an empty string marks its end. */
_Noreturn void launcher_main(const struct launch *launch, int socket)
{
    FILE *from_run = fdopen(socket, "r");
    size_t size;

    if (from_run == NULL)
        _exit(EXIT_SYSTEM);
    clearenv();
    for (char *entry = NULL; getdelim(&entry, &size, '\0', from_run) > 0; entry = NULL) {
        if (entry[0] == '\0')
            execute(launch);
        if (putenv(entry) != 0)
            break;
    }
    _exit(EXIT_SYSTEM);
}

static void send_entry(int socket, const char *entry)
{
    ssize_t sent = 0;

    for (size_t left = strlen(entry) + 1; left > 0 && sent >= 0; left -= (size_t)sent)
        sent = send(socket, entry += sent, left, MSG_NOSIGNAL);
}

void launcher_start(int socket, const char *override)
{
    for (char **entry = environ; *entry != NULL; entry++) {
        if (strchr(*entry, '=') != NULL && **entry != '=')
            send_entry(socket, *entry);
    }
    if (override[0] != '\0')
        send_entry(socket, override);
    send_entry(socket, "");
}
