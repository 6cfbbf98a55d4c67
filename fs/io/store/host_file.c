/*
 * Reads and writes the file `host`, which records the machine that last opened the data directory.
 */
#include "host_file.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "disk.h"

void host_file_write(int directory)
{
    const struct machine machine = machine_identify();
    const int file =
        openat(directory, "host", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);

    if (file < 0)
        return;
    dprintf(file, "%s\n%s\n", machine.name, machine.boot);
    close(file);
}

struct last_host host_file_read(int directory)
{
    const struct machine machine = machine_identify();
    struct last_host host = {.is_this_boot = false};
    char text[MACHINE_NAME_BYTES + MACHINE_BOOT_BYTES + 1];
    char *rest = text;

    disk_read_file(directory, "host", text, sizeof text);
    const char *name = strsep(&rest, "\n");
    const char *boot = strsep(&rest, "\n");
    if (!rest || !boot[0])
        return host;
    snprintf(host.name, sizeof host.name, "%.*s", MACHINE_NAME_BYTES - 1, name);
    host.is_this_boot = strcmp(boot, machine.boot) == 0;
    return host;
}
