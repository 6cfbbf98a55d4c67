/* What a daemon has promised to holders, for the next daemon. See promises_file.h. */
#include "promises_file.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "fs/mount/process.h"

#define FILE_NAME "promises"

/* The file has one of these for each slot of a handle. */
struct promise {
    uint64_t handle;        /* 0: none */
    uint64_t pid_namespace; /* of the daemon, in which the pids count */
    struct {
        uint64_t pid;
        uint64_t start;
    } holders[2];
};

static uint64_t own_namespace(void)
{
    static uint64_t inode;

    if (!inode)
        inode = process_namespace_inode((uint32_t)getpid());
    return inode;
}

static bool may_be_counted_on(const struct promise *promise)
{
    if (promise->pid_namespace != own_namespace())
        return true;
    for (size_t i = 0; i < sizeof promise->holders / sizeof *promise->holders; i++)
        if (!promise->holders[i].pid ||
            process_alive((uint32_t)promise->holders[i].pid, promise->holders[i].start))
            return true;
    return false;
}

void promises_load(int directory, struct promised_handles *list)
{
    const int file = openat(directory, FILE_NAME, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    struct promise promises[64];
    ssize_t len = -1;

    while (file >= 0 && (len = read(file, promises, sizeof promises)) > 0 &&
           (size_t)len % sizeof *promises == 0)
        for (size_t i = 0; i < (size_t)len / sizeof *promises; i++)
            if (promises[i].handle && may_be_counted_on(&promises[i]))
                promised_add(list, promises[i].handle);
    if (len != 0)
        promised_add(list, PROMISED_ALL);
    if (file >= 0)
        close(file);
}

int promises_note(int directory, const struct node_action *action)
{
    const struct process *asker = &action->promise.asker;
    const struct process *opener = &action->promise.opener;
    const struct promise promise = {action->promise.handle,
                                    own_namespace(),
                                    {{asker->pid, asker->start}, {opener->pid, opener->start}}};
    const off_t offset = (off_t)(action->promise.handle_slot * sizeof promise);
    const int file = openat(directory, FILE_NAME, O_WRONLY | O_CLOEXEC | O_NOFOLLOW);
    const bool is_noted =
        file >= 0 && pwrite(file, &promise, sizeof promise, offset) == (ssize_t)sizeof promise;

    if (file >= 0)
        close(file);
    return is_noted ? 0 : promises_protect_all(directory);
}

int promises_protect_all(int directory)
{
    return unlinkat(directory, FILE_NAME, 0) == 0 || errno == ENOENT ? 0 : -errno;
}

void promises_forget(int directory)
{
    const int file =
        openat(directory, FILE_NAME, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);

    if (file >= 0)
        close(file);
}
