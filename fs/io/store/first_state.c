/*
 * Writes an initial snapshot and an empty log into a data directory, for example when a backup is
 * restored.
 */
#include "first_state.h"

#include <stdio.h>
#include <string.h>

#include "snapshot_file_internal.h"
#include "wal.h"

static void on_failed(void *ret_error, int error, const char *file)
{
    (void)file;
    *(int *)ret_error = error;
}

static int write_log(const char *directory, uint64_t index, uint64_t term, char *message,
                     size_t size)
{
    static const struct wal_handler handler = {.failed = on_failed};
    struct wal *wal;
    uv_loop_t loop;
    int error = uv_loop_init(&loop);
    if (error)
        return error;
    error = wal_open(&loop, &disk_real, directory, NULL, &handler, &error, message, size, &wal);
    if (!error) {
        wal_append_state(wal, 1, term, 0);
        wal_append_reset(wal, 2, index, term);
        wal_settle(wal);
        wal_close(wal);
    }
    uv_run(&loop, UV_RUN_DEFAULT);
    uv_loop_close(&loop);
    return error;
}

int first_state_store(const char *directory, const struct node *node, uint64_t index, uint64_t term,
                      char *message, size_t size)
{
    static struct snapshot_file__output output;
    const struct snapshot_file__path path =
        snapshot_file__path(directory, index, SNAPSHOT__RECEIVED);
    int error = write_log(directory, index, term, message, size);
    if (!error)
        error = snapshot_file__write(&output, &disk_real, path.text, node, index, term);
    if (!error)
        error = disk_real.sync_directory(disk_real.context, directory);
    if (error)
        snprintf(message, size, "the data directory %s cannot be written: %s", directory,
                 strerror(-error));
    return error;
}
