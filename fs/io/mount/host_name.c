/*
 * Reads the host name of another process. No file in /proc shows it, so a thread enters the UTS
 * namespace of that process. The thread then ends, because it may not be allowed to return.
 */
#include "host_name.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <unistd.h>

#include "fs/io/os/background.h"
#include "fs/io/proc/proc.h"

struct query {
    uint32_t pid;
    struct host_names names;
};

static void read_in_namespace(void *data)
{
    struct query *query = data;
    char path[PROC_PATH_BYTES];

    proc_path(query->pid, "ns/uts", path);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        proc_note_failure();
        return;
    }
    if (setns(fd, CLONE_NEWUTS) == 0)
        gethostname(query->names.caller, sizeof query->names.caller);
    close(fd);
}

static void read_on_new_thread(void *data)
{
    uv_thread_t thread;

    if (thread_start(&thread, read_in_namespace, data) == 0) {
        uv_thread_join(&thread);
    } else {
        errno = ENOMEM;
        proc_note_failure();
    }
}

struct host_names host_names_of(uint32_t pid)
{
    struct query query = {.pid = pid};

    gethostname(query.names.daemon, sizeof query.names.daemon);
    proc_run_read(pid, read_on_new_thread, &query, sizeof query);
    return query.names;
}
