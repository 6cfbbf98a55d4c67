/* The files in `.lockfs`. See control_file.h. */
#include "control_file.h"

#include <stdio.h>

#include "client-tools/base/tool.h"

struct control_path control_file_path(const char *mount, const char *name)
{
    struct control_path path;

    /* A path that is cut here is still too long for the kernel, which refuses it. */
    snprintf(path.text, sizeof path.text, "%s/.lockfs/%s", mount, name);
    return path;
}

int control_file_read(const char *mount, const char *name, char **ret_text)
{
    const struct control_path path = control_file_path(mount, name);
    const ssize_t length = read_whole_file(path.text, ret_text);

    return length < 0 ? (int)length : 0;
}
