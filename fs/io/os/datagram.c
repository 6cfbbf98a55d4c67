/* Sends and receives text messages with SCM_RIGHTS descriptors on AF_UNIX sockets. */
#include "datagram.h"

#include <assert.h>
#include <errno.h>
#include <stdalign.h>
#include <string.h>
#include <sys/socket.h>

#define CONTROL_BYTES CMSG_SPACE(DATAGRAM_FILES_MAX * sizeof(int))

int datagram_send(int socket, const char *text, const int *files, size_t count)
{
    alignas(struct cmsghdr) char control[CONTROL_BYTES] = {0};
    char copy[DATAGRAM_TEXT_BYTES];
    struct iovec part = {copy, strlen(text)};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};

    assert(count <= DATAGRAM_FILES_MAX && part.iov_len < sizeof copy);
    strcpy(copy, text);
    if (count) {
        message.msg_control = control;
        message.msg_controllen = (socklen_t)CMSG_SPACE(count * sizeof *files);
        struct cmsghdr *header = CMSG_FIRSTHDR(&message);
        header->cmsg_level = SOL_SOCKET;
        header->cmsg_type = SCM_RIGHTS;
        header->cmsg_len = (socklen_t)CMSG_LEN(count * sizeof *files);
        memcpy(CMSG_DATA(header), files, count * sizeof *files);
    }
    return sendmsg(socket, &message, MSG_NOSIGNAL) < 0 ? -errno : 0;
}

int datagram_receive(int socket, char *ret_text, size_t size, int ret_files[DATAGRAM_FILES_MAX])
{
    alignas(struct cmsghdr) char control[CONTROL_BYTES];
    struct iovec part = {ret_text, size - 1};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};

    const ssize_t len = recvmsg(socket, &message, MSG_CMSG_CLOEXEC);
    if (len < 0)
        return -errno;
    ret_text[len] = '\0';
    const struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    if (!header || header->cmsg_type != SCM_RIGHTS)
        return 0;
    const size_t bytes = header->cmsg_len - CMSG_LEN(0);
    memcpy(ret_files, CMSG_DATA(header), bytes);
    return (int)(bytes / sizeof *ret_files);
}
