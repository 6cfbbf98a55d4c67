/* Records and restores the position of standard input, so that a failed command can be retried. */
#include "stdin_rewind.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

/* How long to wait for the writer to close a pipe. cron closes its end only after it has started
 * the job. */
#define CLOSE_MS 100

static off_t bytes_left(void)
{
    int count = 0;

    return ioctl(STDIN_FILENO, FIONREAD, &count) == 0 ? count : -1;
}

struct input input_mark(void)
{
    struct pollfd hangup = {.fd = STDIN_FILENO, .events = POLLRDHUP};
    struct stat status;

    if (fstat(STDIN_FILENO, &status) != 0)
        return (struct input){.kind = INPUT_DEVICE};
    if (S_ISREG(status.st_mode) || S_ISBLK(status.st_mode))
        return (struct input){INPUT_FILE, lseek(STDIN_FILENO, 0, SEEK_CUR)};
    if (!S_ISFIFO(status.st_mode) && !S_ISSOCK(status.st_mode))
        return (struct input){.kind = INPUT_DEVICE};
    if (poll(&hangup, 1, CLOSE_MS) != 1)
        return (struct input){.kind = INPUT_STREAM};
    return (struct input){INPUT_CLOSED_PIPE, bytes_left()};
}

bool input_rewind(const struct input *mark)
{
    switch (mark->kind) {
    case INPUT_DEVICE:
        return true;
    case INPUT_FILE:
        return lseek(STDIN_FILENO, mark->position, SEEK_SET) >= 0;
    case INPUT_CLOSED_PIPE:
        return mark->position >= 0 && bytes_left() == mark->position;
    case INPUT_STREAM:
        break;
    }
    return false;
}
