/*
 * Passes the mount's descriptors and the shared record from one lockfsd process to the next, either
 * across exec or through systemd's descriptor store. Also abandons the mount when nobody can take
 * over.
 */
#include "supervision.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/io/mount/proc_reader.h"
#include "fs/io/mount/process.h"
#include "fs/io/os/child.h"
#include "fs/io/os/mounts.h"
#include "fs/io/os/service.h"
#include "fs/node/node.h"

/* This environment variable holds space-separated numbers: the enum supervision_origin, each kept
 * descriptor, and the socket to the worker. */
#define HANDOVER "LOCKFSD_HANDOVER"

static const char *const store_names[KEPT_COUNT] = {"record", "lifeline",  "fuse",
                                                    "shared", "data-lock", "listener"};

/* Maps the shared record. The file is never shrunk, because its size depends on the limit on open
 * files, which may differ between versions. */
static int map_record(struct supervision *supervision)
{
    const int file = supervision->files[KEPT_RECORD];
    size_t size = sizeof *supervision->record +
                  (node_handle_slots(&node_limits_default) + 1) * sizeof(struct loss_signal);
    struct stat status;

    if (fstat(file, &status) < 0)
        return -errno;
    if ((size_t)status.st_size >= size)
        size = (size_t)MIN(status.st_size, FENCE_TABLE_OFFSET);
    else if (ftruncate(file, (off_t)size) < 0)
        return -errno;
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (memory == MAP_FAILED)
        return -errno;
    supervision->record = memory;
    /* If the fence table cannot be mapped, the worker reports that later. */
    supervision->fencer = (struct fencer_watch){.table = fence_table_map(file), .file = file};
    return 0;
}

/* Reopens a pipe for reading, and closes our write end. Only systemd's store may hold the write
 * end, or the pipe would never hang up. */
static int exchange_for_reading_end(int writing_end)
{
    char path[32];

    snprintf(path, sizeof path, "/proc/self/fd/%d", writing_end);
    const int reading_end = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    close(writing_end);
    return reading_end;
}

/* Parses the next descriptor number. Returns -1 at the end of the list, since another version may
 * pass fewer descriptors. */
static int next_handed_over(char **handover)
{
    return *handover && **handover ? (int)strtol(*handover, handover, 10) : -1;
}

int supervision_inherit(char **argv, struct supervision *ret_supervision)
{
    char *handover = getenv(HANDOVER);
    int *files = ret_supervision->files;

    *ret_supervision = (struct supervision){.origin = ORIGIN_FIRST, .argv = argv};
    if (handover) {
        ret_supervision->origin = (enum supervision_origin)strtol(handover, &handover, 10);
        /* Restore the process name, because fexecve(3) names a process after the descriptor. */
        prctl(PR_SET_NAME, "lockfsd");
    }
    for (int i = 0; i < KEPT_COUNT; i++) {
        files[i] = handover ? next_handed_over(&handover) : service_stored(store_names[i]);
        fcntl(files[i], F_SETFD, FD_CLOEXEC);
    }
    ret_supervision->channel = next_handed_over(&handover);
    fcntl(ret_supervision->channel, F_SETFD, FD_CLOEXEC);
    unsetenv(HANDOVER);
    if (files[KEPT_RECORD] < 0)
        return 0;
    if (ret_supervision->origin == ORIGIN_FIRST) {
        ret_supervision->origin = ORIGIN_STORE;
        files[KEPT_LIFELINE] = exchange_for_reading_end(files[KEPT_LIFELINE]);
    }
    return map_record(ret_supervision);
}

static int make_record(struct supervision *supervision)
{
    int ends[2];
    const int file = memfd_create("lockfs-supervision", MFD_CLOEXEC);

    if (file < 0)
        return -errno;
    supervision_keep(supervision, KEPT_RECORD, file);
    if (service_is_managed()) {
        if (pipe2(ends, O_CLOEXEC) < 0)
            return -errno;
        service_store(store_names[KEPT_LIFELINE], ends[1]);
        close(ends[1]);
        supervision->files[KEPT_LIFELINE] = ends[0];
    }
    return map_record(supervision);
}

int supervision_begin(struct supervision *supervision, const struct config *config)
{
    const int error = supervision->record ? 0 : make_record(supervision);
    struct supervision_record *record = supervision->record;

    if (!record)
        return error;
    supervision->join_token = config_handover(config);
    record->supervisor_pid = getpid();
    record->log_format = config->log_format;
    if (supervision->origin != ORIGIN_FIRST && supervision->origin != ORIGIN_STORE)
        return 0;
    record->in_background = !config->foreground;
    const ssize_t len = readlink("/proc/self/exe", record->program, sizeof record->program - 1);
    record->program[len > 0 ? len : 0] = '\0';
    if (!getcwd(record->directory, sizeof record->directory))
        strcpy(record->directory, "/");
    return 0;
}

void supervision_keep(struct supervision *supervision, enum kept_file which, int file)
{
    if (supervision->files[which] >= 0) {
        service_remove_stored(store_names[which]);
        close(supervision->files[which]);
    }
    supervision->files[which] = file;
    if (file >= 0)
        service_store(store_names[which], file);
}

void supervision_end(struct supervision *supervision)
{
    sigset_t none;

    if (supervision->fencer.table)
        supervision->fencer.table->supervisor = (struct process_id){0};
    for (int i = 0; i < KEPT_COUNT; i++)
        supervision_keep(supervision, (enum kept_file)i, -1);
    unsetenv("LISTEN_PID"); /* the descriptors that systemd has passed are closed now */
    signal(SIGUSR2, SIG_IGN);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
}

/* Executes `program` with the kept descriptors, and returns a negative errno if that fails. It
 * makes only system calls, because it may run in a fork of the multithreaded worker. */
static int execute(const struct supervision *supervision, int program, char **environment)
{
    for (int i = 0; i < KEPT_COUNT; i++)
        fcntl(supervision->files[i], F_SETFD, 0);
    fcntl(supervision->channel, F_SETFD, 0);
    /* Fall back to / if the original working directory is gone. That matters only if the options
     * have relative paths. */
    if (chdir(supervision->record->directory) == 0 || chdir("/") == 0)
        fexecve(program, supervision->argv, environment);
    return -errno;
}

int supervision_hand_over(const struct supervision *supervision, int program,
                          enum supervision_origin origin)
{
    const int *files = supervision->files;
    char handover[128];

    snprintf(handover, sizeof handover, HANDOVER "=%d %d %d %d %d %d %d %d", (int)origin,
             files[KEPT_RECORD], files[KEPT_LIFELINE], files[KEPT_FUSE], files[KEPT_SHARED],
             files[KEPT_DATA_LOCK], files[KEPT_LISTENER], supervision->channel);
    char **environment = child_environment(handover, supervision->join_token);
    if (!environment)
        return -ENOMEM;
    int result = origin == ORIGIN_RELOAD ? 0 : fork();
    if (result < 0) {
        result = -errno;
    } else if (result == 0) {
        result = execute(supervision, program, environment);
        if (origin != ORIGIN_RELOAD)
            _exit(EXIT_CANNOT_EXECUTE);
    }
    free(environment);
    return result;
}

static bool is_mounted(const struct supervision_record *record)
{
    if (!record->mount_source[0])
        return false;
    const struct mount_entry top = mounts_find_top(record->mount_point);
    return top.id == record->mount_id && strcmp(top.source, record->mount_source) == 0;
}

void supervision_signal_losses(struct supervision *supervision, uint64_t by_ms)
{
    struct supervision_record *record = supervision->record;

    /* Read /proc on separate threads, because such a read can block while the holder is waiting for
     * a mount that no worker serves. */
    proc_reader_enable();
    for (uint32_t i = 0; i < record->loss_signals_used; i++) {
        struct loss_signal *wanted = &record->loss_signals[i];
        int32_t number = wanted->number;
        const struct process holder = {.pid = wanted->pid, .start = wanted->start};
        const uint32_t sender = wanted->sender;
        const bool is_lost = record->lease_from_ms + wanted->lease_ms <= by_ms;
        if (number > 0 && is_lost &&
            atomic_compare_exchange_strong(&wanted->number, &number, LOSS_SIGNAL_SENT))
            process_signal(&holder, number, sender);
    }
    proc_reader_disable();
}

void supervision_give_up_mount(struct supervision *supervision)
{
    struct supervision_record *record = supervision->record;

    supervision_signal_losses(supervision, UINT64_MAX);
    fencer_watch_end_mount(&supervision->fencer, FENCE_DAEMON_DIED);
    supervision_keep(supervision, KEPT_FUSE, -1);
    supervision_keep(supervision, KEPT_SHARED, -1);
    /* MNT_FORCE aborts the blocked calls even if another process still has /dev/fuse open. */
    if (is_mounted(record) &&
        umount2(record->mount_point, MNT_FORCE | MNT_DETACH | UMOUNT_NOFOLLOW) < 0)
        mounts_detach(record->mount_point);
    /* Release the port first. The next daemon waits only for the data directory's lock, and then
     * expects the port to be free. */
    supervision_keep(supervision, KEPT_LISTENER, -1);
    supervision_keep(supervision, KEPT_DATA_LOCK, -1);
    record->mount_source[0] = '\0';
    record->lease_end_ms = 0;
}
