/*
 * Receives a service's sd_notify(3) messages on a socket of `lockfs run`, filters them, and
 * forwards them to the service manager.
 */
#include "notify_relay.h"

#include <stdalign.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "fs/io/proc/proc.h"

/* The most descriptors that Linux passes in one message. */
#define FILES_MAX 253
/* Limits the messages per call, because anybody can send to the socket and could otherwise keep
 * `run` from its other work. */
#define MESSAGES_AT_ONCE 16

struct message {
    char text[DATAGRAM_TEXT_BYTES];
    struct ucred sender;
    int files[FILES_MAX];
    size_t files_count;
};

int notify_relay_open(void)
{
    const struct sockaddr_un address = {.sun_family = AF_UNIX};
    const int on = 1;

    if (getenv("NOTIFY_SOCKET") == NULL)
        return -1;
    const int relay = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    /* Bind without a name, so that the kernel chooses an unused abstract address. */
    if (relay >= 0 &&
        (setsockopt(relay, SOL_SOCKET, SO_PASSCRED, &on, sizeof on) != 0 ||
         bind(relay, (const struct sockaddr *)&address, sizeof address.sun_family) != 0)) {
        close(relay);
        return -1;
    }
    return relay;
}

void notify_relay_assignment(int relay, char *ret_text, size_t size)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    socklen_t length = sizeof address;

    ret_text[0] = '\0';
    if (relay >= 0 && getsockname(relay, (struct sockaddr *)&address, &length) == 0)
        snprintf(ret_text, size, "NOTIFY_SOCKET=@%.16s", address.sun_path + 1);
}

static bool receive(int relay, struct message *ret_message)
{
    alignas(struct cmsghdr) char
        control[CMSG_SPACE(sizeof ret_message->sender) + CMSG_SPACE(sizeof ret_message->files)];
    struct iovec part = {ret_message->text, sizeof ret_message->text - 1};
    struct msghdr received = {.msg_iov = &part,
                              .msg_iovlen = 1,
                              .msg_control = control,
                              .msg_controllen = sizeof control};

    *ret_message = (struct message){.sender.uid = (uid_t)-1};
    if (recvmsg(relay, &received, MSG_CMSG_CLOEXEC) < 0)
        return false;
    for (struct cmsghdr *header = CMSG_FIRSTHDR(&received); header != NULL;
         header = CMSG_NXTHDR(&received, header)) {
        const size_t size = header->cmsg_len - CMSG_LEN(0);
        if (header->cmsg_type == SCM_CREDENTIALS) {
            memcpy(&ret_message->sender, CMSG_DATA(header), sizeof ret_message->sender);
        } else if (header->cmsg_type == SCM_RIGHTS) {
            memcpy(ret_message->files, CMSG_DATA(header), size);
            ret_message->files_count = size / sizeof(int);
        }
    }
    return true;
}

/* Whether notifications from `sender` may be forwarded. The sender must either have our UID or be a
 * descendant of this process. Neither test is enough alone: a service may have changed its UID, and
 * a sender that has already exited cannot be recognized as a descendant. */
static bool is_trusted(const struct ucred *sender)
{
    struct proc_status process = {.parent = (uint32_t)sender->pid};

    if (sender->uid == geteuid())
        return true;
    while (proc_read_status(process.parent, &process) == 0) {
        if ((pid_t)process.parent == getpid())
            return true;
    }
    return false;
}

/* Stores a STATUS= line in `status`, and removes it from `text` if the status is hidden. Also
 * removes MAINPID lines. Returns whether there is a line READY=1. */
static bool filter(char *text, struct service_status *status)
{
    bool is_ready = false;

    while (*text != '\0') {
        const size_t length = strcspn(text, "\n");
        char *next = text + length + (text[length] == '\n');
        is_ready =
            is_ready || (length == strlen("READY=1") && memcmp(text, "READY=1", length) == 0);
        const size_t key = strlen("STATUS=");
        const bool is_status = strncmp(text, "STATUS=", key) == 0;
        if (is_status)
            snprintf(status->text, sizeof status->text, "%.*s", (int)(length - key), text + key);
        if ((is_status && status->is_hidden) || strncmp(text, "MAINPID", strlen("MAINPID")) == 0)
            memmove(text, next, strlen(next) + 1);
        else
            text = next;
    }
    return is_ready;
}

/* Forwards a message. If it has more than DATAGRAM_FILES_MAX descriptors, it is sent several times,
 * each time with some of them. */
static void send_on(const struct message *message)
{
    size_t sent = 0;

    do {
        const size_t count = MIN(message->files_count - sent, DATAGRAM_FILES_MAX);
        notify_send(message->text, message->files + sent, count);
        sent += count;
    } while (sent < message->files_count);
}

bool notify_relay_pass_on(int relay, struct service_status *status)
{
    struct message message;
    bool is_ready = false;

    for (int i = 0; i < MESSAGES_AT_ONCE && relay >= 0 && receive(relay, &message); i++) {
        if (is_trusted(&message.sender)) {
            is_ready = filter(message.text, status) || is_ready;
            if (message.text[0] != '\0')
                send_on(&message);
        }
        for (size_t file = 0; file < message.files_count; file++)
            close(message.files[file]);
    }
    return is_ready;
}
