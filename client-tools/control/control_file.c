/* Reads the control files in the directory `.lockfs`. */
#include "control_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "client-tools/base/tool.h"

struct control_path control_file_path(const char *mount, const char *name)
{
    struct control_path path;

    /* Truncation is harmless: such a path still exceeds PATH_MAX, so the kernel rejects it. */
    snprintf(path.text, sizeof path.text, "%s/.lockfs/%s", mount, name);
    return path;
}

int control_file_read(const char *mount, const char *name, char **ret_text)
{
    const ssize_t length = read_whole_file(control_file_path(mount, name).text, ret_text);

    return length < 0 ? (int)length : 0;
}

int control_file_read_from(const char *mount, const char *name, const char *word, uint64_t start,
                           char **ret_text)
{
    char request[32];

    if (start == 0)
        return control_file_read(mount, name, ret_text);
    const int fd = open(control_file_path(mount, name).text, O_RDWR | O_CLOEXEC | O_NOCTTY);
    if (fd < 0)
        return -errno;
    const int size = snprintf(request, sizeof request, "%s %" PRIu64 "\n", word, start);
    const ssize_t length =
        pwrite(fd, request, size, 0) >= 0 ? read_to_end(fd, false, ret_text) : -errno;
    close(fd);
    return length < 0 ? (int)length : 0;
}
