/*
 * Computes the digest of the lock table in a forked child, so that the event loop does not stall.
 */
#include "digester.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/os/child.h"
#include "fs/state/saving/snapshot.h"

void digester_start(struct digester *digester, const struct lock_table *table, uint64_t index)
{
    int ends[2];
    if (digester->pid || pipe2(ends, O_CLOEXEC | O_NONBLOCK) < 0)
        return;
    const pid_t pid = child_fork(fork, ends[1]);
    if (!pid) {
        const uint64_t digest = lock_table_digest(table);
        _exit(write(STDIN_FILENO, &digest, sizeof digest) < 0);
    }
    close(ends[1]);
    if (pid < 0)
        close(ends[0]);
    else
        *digester = (struct digester){pid, ends[0], index};
}

bool digester_take(struct digester *digester, uint64_t *ret_digest)
{
    if (!digester->pid || !waitpid(digester->pid, NULL, WNOHANG))
        return false;
    const ssize_t len = read(digester->pipe, ret_digest, sizeof *ret_digest);
    close(digester->pipe);
    digester->pid = 0;
    return len == (ssize_t)sizeof *ret_digest;
}

void digester_cancel(struct digester *digester)
{
    if (!digester->pid)
        return;
    kill(digester->pid, SIGKILL);
    waitpid(digester->pid, NULL, 0);
    close(digester->pipe);
    digester->pid = 0;
}
