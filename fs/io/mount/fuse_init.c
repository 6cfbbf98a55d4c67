/*
 * Negotiates features with the kernel by answering its first request, FUSE_INIT.
 *
 * libfuse 3.14 leaves FUSE_PARALLEL_DIROPS and all flags that it does not know out of the reply, so
 * this file patches them into the reply's bytes. It sets only what the kernel has offered, because
 * the other bits and fields are reserved in older kernels.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fuse_internal.h"

/* An old linux/fuse.h lacks these flags. */
#define OFFER_MORE_FLAGS      (UINT64_C(1) << 30) /* FUSE_INIT_EXT, Linux 5.17 */
#define OFFER_PASSTHROUGH     (UINT64_C(1) << 37) /* FUSE_PASSTHROUGH, Linux 6.9 */
#define OFFER_REQUEST_TIMEOUT (UINT64_C(1) << 42) /* FUSE_REQUEST_TIMEOUT, Linux 6.15 */

enum {
    /* The offsets of fields of the request and the reply that an old linux/fuse.h lacks. */
    OFFER_FLAGS2_AT = offsetof(struct fuse_init_in, flags) + 4,       /* 32 bits */
    ANSWER_FLAGS2_AT = offsetof(struct fuse_init_out, max_pages) + 4, /* 32 bits */
    ANSWER_STACK_DEPTH_AT = ANSWER_FLAGS2_AT + 4,                     /* 32 bits */
    ANSWER_REQUEST_TIMEOUT_AT = ANSWER_FLAGS2_AT + 8,                 /* 16 bits */
    /* The kernel's limit for stacking filesystems. */
    STACK_DEPTH_MAX = 2,
    /* The longest request timeout that the reply can express, in seconds. */
    REQUEST_TIMEOUT_MAX = UINT16_MAX,
};

static_assert((int)ANSWER_REQUEST_TIMEOUT_AT + 2 <= (int)sizeof(struct fuse_init_out),
              "the answer has room for them");

static const char default_timeout[] = "fs.fuse.default_request_timeout";
static const char max_timeout[] = "fs.fuse.max_request_timeout";

/*
 * libfuse calls this function when the kernel's FUSE_INIT arrives. It selects the FUSE features and
 * limits that lockfs uses.
 *
 * A kernel that is too old, or that would not pass flock and fcntl locks on to lockfs, must be
 * rejected. Since this callback cannot return an error, it then deliberately demands features that
 * the kernel does not have. That makes libfuse fail the handshake, so the mount never serves a
 * request.
 */
void fuse_io__init(void *userdata, struct fuse_conn_info *conn)
{
    struct fuse_io *io = userdata;
    const unsigned needed = FUSE_CAP_FLOCK_LOCKS | FUSE_CAP_POSIX_LOCKS;

    io->init_seen = true;
    io->init_refused = (conn->capable & needed) != needed || conn->proto_major != 7 ||
                       conn->proto_minor < FUSE_IO_PROTOCOL_MINOR;
    io->caches_names = conn->proto_minor >= FUSE_IO_FORGETS_SIZE_MINOR;
    conn->want = needed | (conn->capable & FUSE_CAP_ATOMIC_O_TRUNC);
    if (io->init_refused)
        conn->want |= ~conn->capable;

    conn->max_write = FUSE_IO_WRITE_BYTES;
    conn->max_background = LIMIT_MAX_BACKGROUND;
    conn->congestion_threshold = LIMIT_MAX_BACKGROUND;
}

static uint32_t flags_at(const char *bytes, size_t offset)
{
    uint32_t flags;

    memcpy(&flags, bytes + offset, sizeof flags);
    return flags;
}

static void read_offer(struct fuse_io *io, const char *request, size_t size)
{
    char init[OFFER_FLAGS2_AT + sizeof(uint32_t)] = {0};
    const size_t head = sizeof(struct fuse_in_header);

    if (size <= head)
        return;
    size -= head;
    memcpy(init, request + head, size < sizeof init ? size : sizeof init);
    io->offered = flags_at(init, offsetof(struct fuse_init_in, flags));
    if (io->offered & OFFER_MORE_FLAGS)
        io->offered |= (uint64_t)flags_at(init, OFFER_FLAGS2_AT) << 32;
}

/* Returns the value of a sysctl, or 0 if this kernel does not have it. */
static uint32_t read_sysctl(const char *name)
{
    char path[64] = "/proc/sys/";
    char text[16] = "";
    size_t len = strlen(path);

    for (; *name != '\0'; name++)
        path[len++] = *name == '.' ? '/' : *name;
    return proc_read_file(path, text, sizeof text) == 0 ? (uint32_t)strtoul(text, NULL, 10) : 0;
}

/* Returns the timeout that the kernel will apply to FUSE requests, given the sysctls for the
 * default and the maximum timeout (0 if unset). Sets `ret_ask` if the FUSE_INIT reply should ask
 * for the longest possible timeout. Asking overrides the default, but the maximum still applies. */
static struct fuse_request_timeout agree_on_timeout(uint32_t default_s, uint32_t max_s,
                                                    bool *ret_ask)
{
    /* Ask only if there is a default to override. If neither sysctl is set, asking would introduce
     * a timeout. */
    *ret_ask = default_s != 0;
    if (max_s)
        return (struct fuse_request_timeout){max_s, max_timeout};
    if (default_s)
        return (struct fuse_request_timeout){REQUEST_TIMEOUT_MAX, default_timeout};
    return (struct fuse_request_timeout){0, NULL};
}

/* Fills in the parts of the FUSE_INIT reply that libfuse leaves out. */
static void complete_answer(struct fuse_io *io, struct fuse_init_out *answer)
{
    char *bytes = (char *)answer;
    uint64_t flags = io->offered & FUSE_PARALLEL_DIROPS;
    bool ask;

    /* Declare that lockfs already uses the maximum depth of stacked filesystems, so that the kernel
     * refuses to mount overlayfs on top. overlayfs would grant flock and fcntl locks locally. */
    if (io->offered & OFFER_PASSTHROUGH) {
        const uint32_t depth = STACK_DEPTH_MAX;
        flags |= OFFER_PASSTHROUGH;
        memcpy(bytes + ANSWER_STACK_DEPTH_AT, &depth, sizeof depth);
    }
    if (io->offered & OFFER_REQUEST_TIMEOUT) {
        io->request_timeout =
            agree_on_timeout(read_sysctl(default_timeout), read_sysctl(max_timeout), &ask);
        if (ask) {
            const uint16_t timeout_s = REQUEST_TIMEOUT_MAX;
            flags |= OFFER_REQUEST_TIMEOUT;
            memcpy(bytes + ANSWER_REQUEST_TIMEOUT_AT, &timeout_s, sizeof timeout_s);
        }
    }
    answer->flags |= (uint32_t)flags;
    if (flags >> 32) {
        const uint32_t flags2 = flags_at(bytes, ANSWER_FLAGS2_AT) | (uint32_t)(flags >> 32);
        answer->flags |= OFFER_MORE_FLAGS;
        memcpy(bytes + ANSWER_FLAGS2_AT, &flags2, sizeof flags2);
    }
}

struct init_reply {
    struct fuse_out_header head;
    struct fuse_init_out answer; /* absent in an error reply */
};

/* Passes FUSE_INIT to libfuse and captures the reply, by temporarily replacing libfuse's /dev/fuse
 * descriptor with a pipe. Returns 0 or a negative errno. */
static int capture_reply(struct fuse_io *io, const struct fuse_buf *request,
                         struct init_reply *ret_reply)
{
    const int fd = fuse_session_fd(io->session);
    int ends[2];

    if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) == -1)
        return -errno;
    const int device = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    int error = device == -1 || dup3(ends[1], fd, O_CLOEXEC) == -1 ? -errno : 0;
    if (error == 0) {
        fuse_session_process_buf(io->session, request);
        const ssize_t got = read(ends[0], ret_reply, sizeof *ret_reply);
        if (dup3(device, fd, O_CLOEXEC) == -1)
            error = -errno;
        else if (got < (ssize_t)sizeof ret_reply->head || (size_t)got != ret_reply->head.len)
            error = -EPROTO;
    }
    if (device != -1)
        close(device);
    close(ends[0]);
    close(ends[1]);
    return error;
}

int fuse_io__answer_init(struct fuse_io *io)
{
    struct init_reply reply = {.head.len = 0};
    const int error = capture_reply(io, &io->buffer, &reply);

    if (error != 0)
        return error;
    read_offer(io, io->buffer.mem, io->buffer.size);
    if (reply.head.len == sizeof reply)
        complete_answer(io, &reply.answer);
    fuse_io__write(io, &(struct iovec){&reply, reply.head.len}, 1, FUSE_NO_SLOT);
    return 0;
}

int fuse_io__repeat_init(struct fuse_io *io)
{
    struct shared_mount *mount = &io->shared->header->mount;
    struct fuse_in_header init;
    struct init_reply unused;

    memcpy(&init, mount->init, sizeof init);
    snprintf(io->mount_point, PATH_MAX, "%s", mount->point);
    io->mount_id = mount->id;
    io->request_timeout = (struct fuse_request_timeout){mount->timeout_s, mount->timeout_sysctl};
    return capture_reply(io, &(struct fuse_buf){.mem = mount->init, .size = init.len}, &unused);
}
