/* Unmounts the filesystem, closes the FUSE session, and frees the I/O layer's state. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <unistd.h>

#include "fs/io/os/lazy_memory.h"
#include "fs/io/os/mounts.h"
#include "fuse_internal.h"

void fuse_io__deallocate(struct fuse_io *io)
{
    process_cache_close(&io->processes);
    accounts_close(&io->accounts);
    lazy_memory_free(io->slots); /* also frees the other tables in this memory area */
    free(io->mount_point);
    free(io->own_buffer);
    free(io);
}

/* Unmounts, but only if this daemon's mount is still the topmost one. */
static void take_mount_away(struct fuse_io *io)
{
    /* With live restarts enabled, other processes have the /dev/fuse descriptor too. Closing ours
     * would not abort the connection, so MNT_FORCE is needed. */
    const bool is_kept = io->slots_checkpointed != NULL;

    if (!io->mounted)
        return;
    if (io->mount_id == FUSE_NO_MOUNT || mounts_find_top(io->mount_point).id != io->mount_id ||
        (is_kept && umount2(io->mount_point, MNT_FORCE | MNT_DETACH | UMOUNT_NOFOLLOW) == 0) ||
        mounts_detach(io->mount_point) == 0)
        io->mounted = false;
}

/* Replaces the descriptor with a pipe that has no reader. This closes the FUSE connection, and
 * makes the descriptor report an error. */
static bool break_descriptor(int fd)
{
    int ends[2];

    if (pipe2(ends, O_CLOEXEC) == -1)
        return false;
    close(ends[0]);
    int copy = dup3(ends[1], fd, O_CLOEXEC);
    close(ends[1]);
    return copy != -1;
}

/* Unmounts and destroys the libfuse session. fuse_session_unmount() must always be called, because
 * it frees memory. But it also unmounts whatever is on the mount point, unless the session's
 * descriptor reports an error. If our mount is already gone, break_descriptor() therefore runs
 * first, to protect the guard mount that was underneath. */
void fuse_io__close_session(struct fuse_io *io)
{
    if (io->session == NULL)
        return;
    take_mount_away(io);
    int fd = fuse_session_fd(io->session);
    if (fd != -1 && (io->mounted || break_descriptor(fd)))
        fuse_session_unmount(io->session);
    fuse_session_destroy(io->session);
    io->session = NULL;
}

static void on_closed(uv_handle_t *handle)
{
    struct fuse_io *io = handle->data;

    if (--io->handles_open == 0)
        fuse_io__deallocate(io);
}

/* libfuse keeps an interrupt whose request is already answered, as happens with the FLUSH of a
 * killed holder. It frees one such interrupt at each later request, but none when the session ends.
 * So this feeds it one fake request for each. */
static void free_late_interrupts(struct fuse_io *io)
{
    for (; io->late_interrupts > 0; io->late_interrupts--) {
        struct fuse_slot slot = {.request = NULL};

        fuse_io__make_request(io, &slot);
        if (slot.request)
            fuse_reply_none(slot.request);
    }
}

void fuse_io__unmount_now(struct fuse_io *io)
{
    fuse_io__end_sharing(io);
    uv_poll_stop(&io->readable);
    uv_idle_stop(&io->giving_back);
    announcer_close(&io->announcer);
    submounts_close(&io->submounts);
    take_mount_away(io);
    /* Mark the session as exited, or libfuse would write a message to stderr for each reply that
     * fails. */
    fuse_session_exit(io->session);
    for (uint32_t i = 0; i < io->slots_touched; i++) {
        if (fuse_io__is_unanswered(&io->slots[i]))
            fuse_reply_err(io->slots[i].request, ECONNABORTED);
    }
    free_late_interrupts(io);
    uv_close((uv_handle_t *)&io->readable, on_closed);
    uv_close((uv_handle_t *)&io->continuing, on_closed);
    uv_close((uv_handle_t *)&io->giving_back, on_closed);
    uv_close((uv_handle_t *)&io->rechecking, on_closed);
    fuse_io__end_blocker(io, on_closed);
    fuse_io__close_session(io);
}

void fuse_io_unmount(struct fuse_io *io)
{
    if (io == NULL)
        return;
    io->unmount_wanted = true;
    if (!io->working)
        fuse_io__unmount_now(io);
}
